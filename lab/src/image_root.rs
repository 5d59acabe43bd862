//! The root of a lab's daemon. As in a container of the image, it is read-only and has no `/etc`, no trust store and no other program.

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::chroot;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use crate::error::{Error, system};
use crate::image::PROGRAMS;
use crate::libraries::libraries;
use crate::namespaces::IMAGE_ROOT;

/// The folders that a container runtime adds, and the lab's own `/run`.
const RUNTIME: [&str; 4] = ["/dev", "/proc", "/run", "/sys"];
/// Folders that are never mounted as a whole.
const SYSTEM: [&str; 3] = ["/", "/etc", "/usr"];
/// Prefixes of the environment variables that are passed on.
const VARIABLES: [&str; 3] = ["FERROLB_", "METALLB_", "RUST_"];
const NONE: Option<&str> = None;

/// The hidden verb `in-image`: becomes `program` in such a root. Returns only when that fails.
pub(crate) fn exec(program: &Path, arguments: &[String]) -> Result<u8, Error> {
    let failed = || system(format!("run {}", program.display()));
    let mut magic = [0; 2];
    File::open(program).and_then(|mut file| file.read_exact(&mut magic)).map_err(failed())?;
    // A script among `--binaries` needs the host's interpreter.
    if magic == *b"#!" {
        return Err(failed()(Command::new(program).args(arguments).exec()));
    }

    let programs = Path::new("/").join(PROGRAMS);
    let installed = programs.join(program.file_name().unwrap_or_default());
    let working_folder = env::current_dir().unwrap_or_else(|_removed| "/".into());
    let libraries = libraries(program)?;
    let library_path = env::join_paths(libraries.iter().filter_map(|library| library.parent())).unwrap_or_default();

    let mut paths = BTreeSet::from(RUNTIME.map(PathBuf::from));
    paths.extend(libraries);
    paths.extend(volumes(arguments, &working_folder));
    enter(&paths, program, &installed, &working_folder).map_err(system("make the root of a daemon"))?;

    let mut command = Command::new(installed);
    // The command line in `ps` stays one that can be run on the host.
    command.arg0(program).args(arguments);
    command.env_clear().env("PATH", programs).env("LD_LIBRARY_PATH", library_path);
    for (name, value) in env::vars_os() {
        if VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env(name, value);
        }
    }
    Err(failed()(command.exec()))
}

/// The host's paths that the arguments may name, which a pod would have as volumes. A file may be replaced or made later, so its folder
/// stands for it.
fn volumes(arguments: &[String], working_folder: &Path) -> BTreeSet<PathBuf> {
    let mut volumes = BTreeSet::new();
    for argument in arguments {
        let value = argument.split_once('=').map_or(argument.as_str(), |(_, value)| value);
        let path = working_folder.join(value);
        // A symbolic link or `..` leads to another folder.
        let resolved = path.ancestors().find_map(|path| path.canonicalize().ok());

        for path in resolved.into_iter().chain([path]) {
            let folder = path.ancestors().find(|path| path.is_dir()).unwrap_or(&path);
            if !SYSTEM.map(Path::new).contains(&folder) {
                volumes.insert(folder.to_owned());
            } else if path.is_file() {
                volumes.insert(path);
            }
        }
    }
    volumes
}

/// Moves this process into a root with these paths of the host, and with `program` as `installed`.
fn enter(paths: &BTreeSet<PathBuf>, program: &Path, installed: &Path, working_folder: &Path) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(Some("image"), IMAGE_ROOT, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))?;
    // Or the copy of `/run` would contain this mount again.
    mount(NONE, IMAGE_ROOT, NONE, MsFlags::MS_UNBINDABLE, NONE)?;

    fs::create_dir_all(below_root(working_folder))?;
    bind(program, installed)?;
    for path in paths {
        // A second mount below a folder would hide later changes of that folder.
        if !path.ancestors().skip(1).any(|folder| paths.contains(folder)) {
            bind(path, path)?;
        }
    }

    mount(NONE, IMAGE_ROOT, NONE, MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY, NONE)?;
    chroot(IMAGE_ROOT)?;
    env::set_current_dir(working_folder)
}

fn bind(source: &Path, target: &Path) -> io::Result<()> {
    let target = below_root(target);
    if source.is_dir() {
        fs::create_dir_all(&target)?;
    } else {
        fs::create_dir_all(target.with_file_name(""))?;
        File::options().create(true).append(true).open(&target)?;
    }
    Ok(mount(Some(source), &target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?)
}

fn below_root(path: &Path) -> PathBuf {
    Path::new(IMAGE_ROOT).join(path.strip_prefix("/").unwrap_or(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_brings_its_folder_but_never_all_of_etc() {
        let folder = tempfile::tempdir().unwrap();
        let later = format!("--record={}/made/later", folder.path().display());
        let arguments = [&later, "--key", "/etc/passwd", "--file=/etc/missing", "node-1"].map(str::to_owned);
        assert_eq!(volumes(&arguments, Path::new("/")), [folder.path().into(), "/etc/passwd".into()].into());
    }

    #[test]
    fn a_symbolic_link_brings_its_target() {
        let folder = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/etc/passwd", folder.path().join("link")).unwrap();
        assert!(volumes(&["--file=link".to_owned()], folder.path()).contains(Path::new("/etc/passwd")));
    }
}
