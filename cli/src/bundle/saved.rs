//! Reads the answers of the speakers back from a support bundle. Nothing is unpacked to disk.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use ferrolb_speaker::admin::{Fault, FaultCode, Request, Status};
use flate2::read::GzDecoder;
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::answers::{CHECKS, HERE, explanation_file, file_name};
use super::archive::MAX_SIZE;
use crate::checks::Checks;
use crate::output::Failure;
use crate::speakers::ExecError;

/// The first octets of a gzip file (RFC 1952).
const GZIP: [u8; 2] = [0x1f, 0x8b];
/// Largest unpacked bundle. The limit of the writer counts data as JSON, which is shorter than YAML.
const MAX_UNPACKED: u64 = 2 * MAX_SIZE as u64;

/// The files of a bundle that hold answers, by name.
#[derive(Debug)]
pub(crate) struct SavedBundle {
    /// Time at which the bundle was created.
    pub(crate) time: Timestamp,
    files: BTreeMap<String, String>,
}

/// The content of an [`explanation_file`].
#[derive(Deserialize)]
struct Explained<T> {
    asked: String,
    answer: T,
}

impl SavedBundle {
    pub(crate) fn open(path: &Path) -> Result<Self, Failure> {
        let rejected = |why: String| {
            Failure::BadInput(format!(
                "--bundle {}: {why}; expected a file of `ferrolb support-bundle`",
                path.display()
            ))
        };
        let file = File::open(path).map_err(|error| rejected(error.to_string()))?;
        let bundle = Self::read(BufReader::new(file)).map_err(|error| rejected(error.to_string()))?;
        if bundle.nodes().is_empty() {
            if bundle.missing().next().is_some() {
                let why = "no speaker answered when the bundle was created; its missing.txt has the reason";
                return Err(Failure::BadInput(format!("--bundle {}: {why}", path.display())));
            }
            return Err(rejected("it contains no answer from a speaker".to_owned()));
        }
        Ok(bundle)
    }

    fn read(mut file: impl BufRead) -> io::Result<Self> {
        // Safari decompresses a download.
        let is_compressed = file.fill_buf()?.starts_with(&GZIP);
        let unpacked: Box<dyn Read> = if is_compressed { Box::new(GzDecoder::new(file)) } else { Box::new(file) };
        let mut archive = tar::Archive::new(unpacked.take(MAX_UNPACKED));
        // The library's messages quote the file's octets.
        let damaged = |_| io::Error::other("it is not a tar archive, or is damaged");

        let mut bundle = Self { time: Timestamp::MAX, files: BTreeMap::new() };
        for entry in archive.entries()? {
            let mut entry = entry.map_err(damaged)?;
            if entry.raw_file_position().saturating_add(entry.size()) >= MAX_UNPACKED {
                return Err(io::Error::other(format!("it unpacks to more than {} MiB", MAX_UNPACKED >> 20)));
            }
            let path = entry.path()?.to_string_lossy().into_owned();
            let Some((_folder, name)) = path.trim_start_matches("./").split_once('/') else { continue };
            let is_answer =
                ["speakers/", "explain/", "missing.txt", CHECKS].iter().any(|start| name.starts_with(start));
            // The tar of macOS adds a file `._NAME` with the attributes of each file.
            if !is_answer || name.contains("/._") || !entry.header().entry_type().is_file() {
                continue;
            }

            let seconds = entry.header().mtime().ok().and_then(|seconds| i64::try_from(seconds).ok());
            bundle.time = bundle.time.min(Timestamp::from_second(seconds.unwrap_or(0)).unwrap_or_default());
            let mut text = Vec::new();
            entry.read_to_end(&mut text).map_err(damaged)?;
            bundle.files.insert(name.to_owned(), String::from_utf8_lossy(&text).into_owned());
        }
        Ok(bundle)
    }

    /// The folder of each node that was asked, by the node's name.
    pub(crate) fn nodes(&self) -> BTreeMap<String, String> {
        let mut nodes = BTreeMap::new();
        for name in self.files.keys().map(String::as_str).chain(self.missing().map(|(name, _)| name)) {
            let folder = name.strip_prefix("speakers/").and_then(|rest| rest.strip_suffix("/status.yaml"));
            nodes.extend(folder.filter(|folder| *folder != HERE).map(|node| (node.to_owned(), node.to_owned())));
        }
        if let Ok(Status { node, .. }) = self.answer(HERE, &Request::Status) {
            nodes.entry(node).or_insert_with(|| HERE.to_owned());
        }
        nodes
    }

    /// Whether the speakers of a cluster were asked, and not only the speaker of one host.
    pub(crate) fn is_of_cluster(&self) -> bool {
        self.nodes().values().any(|folder| folder != HERE)
    }

    /// The results of the checks. A bundle of an earlier version has none.
    pub(crate) fn checks(&self) -> Checks {
        match self.parse(CHECKS) {
            Err(ExecError::Failed(reason)) => Checks {
                faults: vec![Fault::new(FaultCode::NotChecked, "Checks", "of the cluster", reason)],
                ..Checks::default()
            },
            result => result.unwrap_or_default(),
        }
    }

    /// The answer in a node's folder; [`ExecError::Refused`]: the node was not asked.
    pub(crate) fn answer<T: DeserializeOwned>(&self, folder: &str, request: &Request) -> Result<T, ExecError> {
        if let Request::Explain { service } = request
            && let Ok(Explained { asked, answer }) = self.parse(&explanation_file(service))
            && asked == folder
        {
            return Ok(answer);
        }
        self.parse(&file_name(folder, request))
    }

    fn parse<T: DeserializeOwned>(&self, name: &str) -> Result<T, ExecError> {
        let Some(text) = self.files.get(name) else {
            return Err(match self.missing().find(|(missing, _)| *missing == name) {
                Some((_, reason)) => ExecError::Failed(reason.to_owned()),
                None => ExecError::Refused("the support bundle does not contain this answer".to_owned()),
            });
        };
        // The files were JSON values, whose enums differ from those of YAML.
        let value: Value = serde_yaml::from_str(text).map_err(|error| ExecError::Failed(format!("{name}: {error}")))?;
        T::deserialize(value).map_err(|error| ExecError::Failed(format!("{name}: {error}")))
    }

    /// The parts that could not be collected, each with the reason.
    fn missing(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.get("missing.txt").into_iter().flat_map(|text| text.lines()).filter_map(|line| line.split_once(": "))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::bundle::archive::Bundle;

    /// A bundle as it is written, and the same decompressed.
    fn written() -> [Vec<u8>; 2] {
        let mut bundle = Bundle::new().unwrap();
        bundle.add_data(file_name("a", &Request::Status), json!({"node": "a", "ready": true}));
        bundle.add_missing(file_name("b", &Request::Status), "no answer: timed out");
        let file = tempfile::NamedTempFile::new().unwrap();
        bundle.finish("").write(file.path(), "support", 1_800_000_000).unwrap();

        let compressed = std::fs::read(file.path()).unwrap();
        let mut plain = Vec::new();
        GzDecoder::new(&compressed[..]).read_to_end(&mut plain).unwrap();
        [compressed, plain]
    }

    #[test]
    fn answers_and_the_reasons_for_missing_ones_are_read_back() {
        for file in written() {
            let bundle = SavedBundle::read(&file[..]).unwrap();
            assert_eq!((bundle.nodes().len(), bundle.time.as_second()), (2, 1_800_000_000));
            assert!(bundle.answer::<Status>("a", &Request::Status).unwrap().ready);
            assert_eq!(bundle.answer::<Status>("b", &Request::Status).unwrap_err().message(), "no answer: timed out");
        }
    }

    #[test]
    fn a_bundle_past_the_limit_is_rejected_by_its_header() {
        let mut header = tar::Header::new_gnu();
        header.set_size(MAX_UNPACKED);
        header.set_cksum();
        let error = SavedBundle::read(&header.as_bytes()[..]).unwrap_err();
        assert_eq!(error.to_string(), "it unpacks to more than 512 MiB");
    }

    #[test]
    fn fuzz_a_damaged_bundle_never_panics_and_its_error_is_printable() {
        let files = written();
        proptest!(|(which in 0..2_usize, changes in prop::collection::vec(any::<(usize, u8)>(), 1..8))| {
            let mut file = files[which].clone();
            for (index, octet) in changes {
                file[index % files[which].len()] = octet;
            }
            match SavedBundle::read(&file[..]) {
                Ok(bundle) => bundle.nodes().values().for_each(|node| drop(bundle.answer::<Status>(node, &Request::Status))),
                Err(error) => prop_assert!(error.to_string().starts_with("it "), "{error}"),
            }
        });
    }
}
