//! The command `image`, which `make image` runs: builds the programs and writes them as a container image.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use crate::image::{Contents, ImageArchive, Platform, Source, archive};
use clap::Parser;

use super::PACKAGES;
use super::build::{Build, build, check_programs, is_native};
use super::error::{Error, file};
use super::sbom::sbom;

/// Path of the software bill of materials (SBOM) in the image.
const SBOM: &str = "usr/local/share/doc/ferrolb/sbom.cdx.json";
/// Path of the licence in the image.
const LICENSE: &str = "usr/local/share/doc/ferrolb/LICENSE";
const MEBIBYTE: usize = 1024 * 1024;

/// Builds static programs and writes them as a container image.
#[derive(Debug, Parser)]
#[command(name = "image")]
struct Arguments {
    /// Target triple to build for.
    #[arg(long, env = "CARGO_BUILD_TARGET", default_value_t = default_target())]
    target: String,
    /// Folder with programs to use instead of building them.
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
    /// Folder for the archive and the software bill of materials.
    #[arg(long, value_name = "FOLDER", default_value = "target/image")]
    output: PathBuf,
    /// Name and tag of the image.
    #[arg(long, default_value = concat!("ferrolb:", env!("CARGO_PKG_VERSION")))]
    name: String,
    /// Check that the build is reproducible: build again from a copy of the last commit in another folder, and fail unless
    /// both archives are identical.
    #[arg(long, conflicts_with = "programs")]
    twice: bool,
}

/// Target triple for this machine's architecture.
fn default_target() -> String {
    format!("{}-unknown-linux-gnu", env::consts::ARCH)
}

/// Runs the command.
pub(crate) fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let mut text = format!("image: {error}");
            let mut cause = std::error::Error::source(&error);
            while let Some(error) = cause {
                text = format!("{text}: {error}");
                cause = error.source();
            }
            print_error(&text);
            ExitCode::FAILURE
        }
    }
}

/// Prints a line to standard error.
fn print_error(text: &str) {
    use std::io::Write;
    // Without a standard error there is no reader.
    writeln!(std::io::stderr().lock(), "{text}").ok();
}

/// Prints to standard output.
fn print(text: &str) -> Result<(), Error> {
    use std::io::Write;
    std::io::stdout().lock().write_all(text.as_bytes()).map_err(|_gone| Error::Gone)
}

fn run(arguments: &Arguments) -> Result<(), Error> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let root = root.canonicalize().map_err(file(&root))?;
    let written = image(arguments, &root, &arguments.output.join("build"))?;
    let platform = Platform::of(&arguments.target)?;
    let variant = platform.variant.unwrap_or_default();
    let file_name = format!("{}-linux-{}{variant}.tar", arguments.name.replace([':', '/'], "-"), platform.architecture);
    let path = arguments.output.join(file_name);
    fs::write(&path, &written.archive).map_err(file(&path))?;
    let text = format!(
        "{}\n  image   {} {}\n  layer   {} compressed, {} of files\n",
        path.display(),
        arguments.name,
        written.digest,
        mebibytes(written.compressed),
        mebibytes(written.size),
    );
    print(&text)?;
    if arguments.twice {
        let again = tempfile::tempdir().map_err(file(env::temp_dir()))?;
        let copy = again.path().join("copy-of-the-source");
        command(Command::new("git").args(["clone", "--quiet"]).arg(&root).arg(&copy))?;
        let second = image(arguments, &copy, &again.path().join("build"))?;
        if second != written {
            return Err(Error::Different { first: written.digest, second: second.digest });
        }
        print("  reproducible: a second build in another folder gave the same archive\n")?;
    }
    Ok(())
}

/// Builds the programs from the source at `root`, unless they are given, and puts the image together.
fn image(arguments: &Arguments, root: &Path, directory: &Path) -> Result<ImageArchive, Error> {
    let programs = match &arguments.programs {
        Some(folder) => folder.clone(),
        None => build(&Build {
            root: root.to_owned(),
            directory: directory.to_owned(),
            target: arguments.target.clone(),
            packages: PACKAGES.map(str::to_owned).into(),
        })?,
    };
    if is_native(&arguments.target) {
        check_programs(&programs)?;
    } else {
        print_error(&format!("image: the programs were not run: this machine is no {}", arguments.target));
    }

    let bill = sbom(root, &PACKAGES, &arguments.target)?;
    let bill = format!("{bill:#}\n").into_bytes();
    fs::create_dir_all(&arguments.output).map_err(file(&arguments.output))?;
    let path = arguments.output.join("sbom.cdx.json");
    fs::write(&path, &bill).map_err(file(&path))?;
    let license = root.join("LICENSE");
    let license = fs::read(&license).map_err(file(license))?;
    let mut contents = Contents::new(&programs, &arguments.name, Platform::of(&arguments.target)?);
    contents.files.insert(SBOM.to_owned(), Source::Document(bill));
    contents.files.insert(LICENSE.to_owned(), Source::Document(license));
    contents.created = created(root);
    contents.labels = labels(root);
    Ok(archive(&contents)?)
}

/// Creation time of the image in seconds since 1970: `SOURCE_DATE_EPOCH`, else the time of the last commit, else 0.
fn created(root: &Path) -> i64 {
    let epoch = env::var("SOURCE_DATE_EPOCH").ok();
    let seconds = epoch.or_else(|| git(root, &["log", "-1", "--format=%ct"]));
    seconds.and_then(|seconds| seconds.parse().ok()).unwrap_or_default()
}

/// Labels of the image, as the OCI image specification defines them.
fn labels(root: &Path) -> BTreeMap<String, String> {
    let label = |name: &str, value: String| (format!("org.opencontainers.image.{name}"), value);
    let mut labels: BTreeMap<String, String> = [
        label("title", "ferrolb".to_owned()),
        label("description", "External addresses for Services of type LoadBalancer on bare metal".to_owned()),
        label("version", env!("CARGO_PKG_VERSION").to_owned()),
        label("licenses", env!("CARGO_PKG_LICENSE").to_owned()),
    ]
    .into();
    labels.extend(git(root, &["rev-parse", "HEAD"]).map(|commit| label("revision", commit)));
    labels
}

/// Output of a git command; `None` if it fails, as without git or outside a repository.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("-C").arg(root).args(arguments).stderr(Stdio::null()).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    Some(text).filter(|text| output.status.success() && !text.is_empty())
}

/// Runs a command; fails unless its exit status is 0.
fn command(command: &mut Command) -> Result<(), Error> {
    let program = command.get_program().to_string_lossy().into_owned();
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(Error::Failed { program, status }),
        Err(source) => Err(Error::Run { program, source }),
    }
}

/// Formats a size in MiB, rounded up to a tenth.
fn mebibytes(bytes: usize) -> String {
    let tenths = bytes.saturating_mul(10).div_ceil(MEBIBYTE);
    format!("{}.{} MiB", tenths / 10, tenths % 10)
}
