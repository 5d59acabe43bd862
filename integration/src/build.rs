//! Static, reproducible builds of the programs.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::error::{Error, file};

/// Static linking, and packed relative relocations (RELR), which shrink the relocation table to a tenth: all of it is read at
/// the start and would count as resident memory.
const FLAGS: [&str; 2] = ["-Ctarget-feature=+crt-static", "-Clink-arg=-Wl,-z,pack-relative-relocs"];

/// Settings of a build.
#[derive(Debug, Clone)]
pub(crate) struct Build {
    /// The workspace.
    pub(crate) root: PathBuf,
    /// Cargo's target directory, for these programs alone, as their flags differ from those of other builds.
    pub(crate) directory: PathBuf,
    /// Target of the compiler, e.g. `x86_64-unknown-linux-gnu`.
    pub(crate) target: String,
    /// Packages whose programs are built.
    pub(crate) packages: Vec<String>,
}

/// Cargo, as the one that runs this process where there is one.
fn cargo() -> OsString {
    env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Builds the programs and returns the folder that they are in.
///
/// # Errors
/// Cargo cannot be run or fails; it says why.
pub(crate) fn build(build: &Build) -> Result<PathBuf, Error> {
    let root = build.root.canonicalize().map_err(file(&build.root))?;
    std::fs::create_dir_all(&build.directory).map_err(file(&build.directory))?;
    let directory = build.directory.canonicalize().map_err(file(&build.directory))?;
    let remappings = remappings(&root, &directory);
    let mut command = Command::new(cargo());
    command.args(["build", "--release", "--locked", "--target", &build.target]);
    command.args(build.packages.iter().flat_map(|package| ["--package", package]));
    // The user's flags would make the build irreproducible.
    command.current_dir(&root).env_remove("RUSTFLAGS").env("CARGO_TARGET_DIR", &directory);
    command.env("CARGO_ENCODED_RUSTFLAGS", rust_flags(&remappings)).env("CARGO_INCREMENTAL", "0");
    command.env(format!("CFLAGS_{}", build.target.replace('-', "_")), c_flags(&remappings));
    let status = command.status().map_err(|source| Error::Run { program: "cargo build".to_owned(), source })?;
    if !status.success() {
        return Err(Error::Failed { program: "cargo build".to_owned(), status });
    }
    Ok(directory.join(&build.target).join("release"))
}

/// Path prefixes of this machine that end up in programs (in panic messages), and their replacements. Of two that match, the
/// compiler takes the last.
fn remappings(root: &Path, directory: &Path) -> Vec<(PathBuf, &'static str)> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cargo")));
    let mut remappings = vec![(root.to_owned(), "/ferrolb"), (directory.to_owned(), "/target")];
    remappings.extend(home.map(|home| (home.canonicalize().unwrap_or(home), "/cargo")));
    remappings
}

/// The value of `CARGO_ENCODED_RUSTFLAGS`. With `--target`, none of the flags reaches build scripts and macros, which cannot be static.
fn rust_flags(remappings: &[(PathBuf, &str)]) -> String {
    let cut = remappings.iter().map(|(from, to)| format!("--remap-path-prefix={}={to}", from.display()));
    FLAGS.map(str::to_owned).into_iter().chain(cut).collect::<Vec<_>>().join("\x1f")
}

fn c_flags(remappings: &[(PathBuf, &str)]) -> String {
    let cut = remappings.iter().map(|(from, to)| format!("-ffile-prefix-map={}={to}", from.display()));
    cut.collect::<Vec<_>>().join(" ")
}
