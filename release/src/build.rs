//! Static, reproducible builds of the programs.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::image::NAMES;

use super::error::{Error, file};

/// Static linking.
const STATIC: &str = "-Ctarget-feature=+crt-static";
/// By default `getrandom` 0.4 looks its function up with `dlsym`. That fails in a static program, which then needs `/dev/urandom`.
const RANDOM_BY_SYSTEM_CALL: &str = r#"--cfg=getrandom_backend="linux_getrandom""#;
/// Packed relative relocations (RELR), which shrink the relocation table to a tenth: all of it is read at the start and would count as
/// resident memory.
const PACKED_RELOCATIONS: &str = "-Clink-arg=-Wl,-z,pack-relative-relocs";
/// The first glibc that applies packed relocations (its NEWS for 2.36). With an older one the link succeeds, and the program crashes.
const FIRST_GLIBC_WITH_RELR: (u32, u32) = (2, 36);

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
    let flags = rust_flags(&remappings, glibc_version(&build.target));
    command.env("CARGO_ENCODED_RUSTFLAGS", flags).env("CARGO_INCREMENTAL", "0");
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
fn rust_flags(remappings: &[(PathBuf, &str)], glibc: Option<(u32, u32)>) -> String {
    let mut flags = vec![STATIC.to_owned(), RANDOM_BY_SYSTEM_CALL.to_owned()];
    if glibc.is_some_and(|version| version >= FIRST_GLIBC_WITH_RELR) {
        flags.push(PACKED_RELOCATIONS.to_owned());
    }
    for (from, to) in remappings {
        flags.push(format!("--remap-path-prefix={}={to}", from.display()));
    }
    flags.join("\x1f")
}

/// Major and minor version of the glibc that programs for this target are linked with; `None`: it is unknown, or another C library.
fn glibc_version(target: &str) -> Option<(u32, u32)> {
    let variable = format!("CARGO_TARGET_{}_LINKER", target.to_uppercase().replace('-', "_"));
    let linker = match env::var_os(variable) {
        Some(linker) => linker,
        None if is_native(target) && target.contains("-gnu") => "cc".into(),
        None => return None,
    };

    let output = Command::new(linker).args(["-E", "-dM", "-include", "features.h", "-x", "c", "/dev/null"]).output();
    let macros = String::from_utf8(output.ok()?.stdout).ok()?;
    Some((macro_value(&macros, "__GLIBC__")?, macro_value(&macros, "__GLIBC_MINOR__")?))
}

/// The number that a line `#define NAME NUMBER` defines.
fn macro_value(macros: &str, name: &str) -> Option<u32> {
    let (_, rest) = macros.split_once(&format!("#define {name} "))?;
    rest.lines().next()?.parse().ok()
}

/// Whether programs for this target run on this machine.
pub(crate) fn is_native(target: &str) -> bool {
    target.starts_with(env::consts::ARCH)
}

/// Runs `--version` of each program in the folder.
///
/// # Errors
/// A program does not start.
pub(crate) fn check_programs(folder: &Path) -> Result<(), Error> {
    for name in NAMES {
        let path = folder.join(name);
        let program = format!("{} --version", path.display());
        match Command::new(path).arg("--version").stdout(Stdio::null()).status() {
            Ok(status) if status.success() => {}
            Ok(status) => return Err(Error::Failed { program, status }),
            Err(source) => return Err(Error::Run { program, source }),
        }
    }
    Ok(())
}

fn c_flags(remappings: &[(PathBuf, &str)]) -> String {
    let cut = remappings.iter().map(|(from, to)| format!("-ffile-prefix-map={}={to}", from.display()));
    cut.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relocations_are_packed_only_for_a_glibc_that_applies_them() {
        for (glibc, is_packed) in [(None, false), (Some((2, 35)), false), (Some((2, 36)), true), (Some((3, 0)), true)] {
            assert_eq!(rust_flags(&[], glibc).contains("pack-relative-relocs"), is_packed, "{glibc:?}");
        }
    }

    #[test]
    fn the_version_of_glibc_is_that_of_the_target() {
        let printed = Command::new("getconf").arg("GNU_LIBC_VERSION").output().unwrap().stdout;
        let (major, minor) = glibc_version(&format!("{}-unknown-linux-gnu", env::consts::ARCH)).unwrap();
        assert!(String::from_utf8(printed).unwrap().starts_with(&format!("glibc {major}.{minor}")));
        assert_eq!(glibc_version("m68k-unknown-linux-gnu"), None, "no linker is named for it");
    }
}
