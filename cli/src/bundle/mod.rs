//! `ferrolb support-bundle`: one file with what a maintainer needs to find a fault, without secrets.
//!
//! `missing.txt` in the bundle names the parts that could not be collected, with the reason. The API server is asked for no Secret.

mod answers;
mod api_reader;
mod archive;
mod cluster;
mod directory;
mod logs;
mod patterns;
mod redact;
mod saved;
mod sensitive_names;

use std::collections::{BTreeSet, VecDeque};
use std::io::Write;
use std::path::{Path, PathBuf};

use archive::Bundle;
use ferrolb_source::Location;
use ferrolb_speaker::admin::{DownNodes, Request, Status};
use jiff::Timestamp;
pub(crate) use saved::SavedBundle;
use serde::Deserialize as _;
use serde_json::json;

use crate::checks::Checks;
use crate::output::{Failure, counted, remark};
use crate::pending::PendingReasons;
use crate::speakers::{Invocation, SpeakerArgs, Speakers};
use crate::{admin_socket, faults};

/// Maximum number of reasons in the error of an empty bundle.
const MAX_REASONS: usize = 3;

/// Writes a support bundle to `file`, by default `ferrolb-support-TIME.tar.gz` in the working directory, and prints its size.
///
/// # Errors
/// The file cannot be written, the source is invalid, or nothing could be collected. Some missing parts are no error.
pub fn support_bundle(
    source: &str,
    args: &SpeakerArgs,
    invocation: &Invocation,
    file: Option<&Path>,
) -> Result<(), Failure> {
    let failed = |error: &dyn std::error::Error| Failure::Failed(error.to_string());
    let location: Location =
        source.parse().map_err(|error: ferrolb_source::SourceError| Failure::BadInput(error.to_string()))?;
    let now = Timestamp::now();
    let folder = format!("ferrolb-support-{}", now.strftime("%Y%m%d-%H%M%S"));
    let file = file.map_or_else(|| PathBuf::from(format!("{folder}.tar.gz")), Path::to_owned);
    let mut bundle = Bundle::new().map_err(|error| failed(&error))?;
    let origin = match &location {
        Location::Directory(path) => {
            directory::collect(path, &mut bundle)?;
            local_speaker(&invocation.socket, &mut bundle);
            let pending = Some(PendingReasons::read(Speakers::Local(&invocation.socket)));
            bundle.add_data(answers::CHECKS, json!(Checks { pending, ..Checks::default() }));
            format!("the directory {}", path.display())
        }
        Location::Kubernetes => {
            let down = down_nodes(Speakers::Cluster(args, invocation.namespace.as_deref()));
            if let Some(namespace) = cluster::collect(args, invocation, &down, &mut bundle)? {
                let pending = Some(PendingReasons::read(Speakers::Cluster(args, None)));
                bundle.add_data(
                    answers::CHECKS,
                    json!(Checks { pending, ..Checks::of_api_server(args, &namespace, &down) }),
                );
            }
            if invocation.socket.exists() {
                local_speaker(&invocation.socket, &mut bundle);
            }
            "the API server".to_owned()
        }
    };
    let about = format!(
        "A support bundle of ferrolb, created by ferrolb {} at {now} from {origin}.\n\
         Passwords, keys, tokens and values of environment variables were replaced by [removed]; no Secret was read.\n\
         missing.txt names the parts that could not be collected. Read the files before you share them: they contain names and addresses.\n",
        env!("CARGO_PKG_VERSION"),
    );
    // Anyone may read the version, and the checks have a result even if they could not run.
    let is_empty = bundle.names().all(|name| [cluster::VERSION, answers::CHECKS].contains(&name));
    let archive = bundle.finish(&about);
    let unwritable = |error: std::io::Error| Failure::Failed(format!("cannot write {}: {error}", file.display()));
    archive.write(&file, &folder, u64::try_from(now.as_second()).unwrap_or(0)).map_err(unwritable)?;
    let (count, size) = (archive.files.len(), std::fs::metadata(&file).map_or(0, |metadata| metadata.len()));
    writeln!(std::io::stdout().lock(), "{}: {count} files, {size} bytes", file.display())?;
    if is_empty {
        let reasons = archive.files.get("missing.txt").map_or("", String::as_str);
        let first: Vec<&str> = reasons.lines().take(MAX_REASONS).collect();
        return Err(Failure::Failed(format!(
            "nothing could be collected; missing.txt in the bundle has all reasons:\n  {}",
            first.join("\n  ")
        )));
    }
    if archive.missing > 0 {
        remark(format_args!(
            "{} could not be collected; missing.txt in the bundle has the reasons",
            counted(archive.missing, "part", "parts")
        ));
    }
    Ok(())
}

/// The nodes whose pods are not asked. The later requests report any error.
fn down_nodes(speakers: Speakers<'_>) -> DownNodes {
    speakers.ask(&Request::Status).map_or_default(|answers| faults::down_nodes(&answers.parse()))
}

/// Adds the answers of the speaker at the admin socket.
fn local_speaker(socket: &Path, bundle: &mut Bundle) {
    let mut requests = VecDeque::from([Request::Status]);
    while let Some(request) = requests.pop_front() {
        let name = answers::file_name(answers::HERE, &request);
        match admin_socket::request(socket, &request) {
            Ok(answer) => {
                requests.extend(answers::next_requests(&request, &answer));
                if request == Request::Status {
                    let status = Status::deserialize(&answer).unwrap_or_default();
                    let services: BTreeSet<String> =
                        status.services.into_iter().map(|verdict| verdict.service).collect();
                    let explained = services.into_iter().take(cluster::MAX_EXPLAINED);
                    requests.extend(explained.map(|service| Request::Explain { service }));
                }
                bundle.add_data(name, answer);
            }
            Err(failure) if request == Request::Status => {
                bundle.add_missing("answers of the speaker of this machine", failure.to_string());
            }
            Err(failure) => bundle.add_missing(name, failure.to_string()),
        }
    }
}
