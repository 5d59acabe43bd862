//! Paths of the executables, which cargo puts beside the running `lab`.

use std::env;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::missing::Missing;

/// Folders of administrators' commands, which an ordinary user's PATH often lacks.
const ADMINISTRATORS_PATH: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];
/// The commands that `lab/setup.sh` unpacks for a user who cannot install them.
const UNPACKED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/tools/packages/commands");

/// The binaries of ferrolb that a lab runs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Binaries {
    /// `ferrolb-controller`.
    pub(crate) controller: PathBuf,
    /// `ferrolb-speaker`.
    pub(crate) speaker: PathBuf,
    /// `ferrolb`, the command line tool.
    pub(crate) cli: PathBuf,
}

/// The binary `lab`: this very program, or the one beside it (a test executable lies deeper, in `build/PACKAGE/HASH/out`).
///
/// # Errors
/// [`Missing::Lab`] when neither is there.
pub fn lab() -> Result<PathBuf, Missing> {
    let own = env::current_exe().unwrap_or_default();
    if own.file_name().is_some_and(|name| name == "lab") {
        return Ok(own);
    }
    let folders = own.ancestors().skip(1).take(5).map(Path::to_owned);
    folders
        .map(|folder| folder.join("lab"))
        .find(|candidate| candidate.is_file())
        .ok_or_else(|| Missing::Lab { beside: own.clone() })
}

/// The command line tool `ferrolb`, beside `lab`.
///
/// # Errors
/// [`Missing::Daemon`] when it is not there.
pub(crate) fn ferrolb() -> Result<PathBuf, Missing> {
    let lab = lab()?;
    Ok(Binaries::in_folder(lab.parent().unwrap_or(Path::new(".")))?.cli)
}

/// The PATH of everything in the lab: the caller's, where `ip` and `nft` are, and where `lab` and `ferrolb` are.
pub(crate) fn search_path() -> String {
    let own = env::var("PATH").unwrap_or_default();
    let mut folders: Vec<&str> = own.split(':').filter(|folder| !folder.is_empty()).collect();
    let lab = lab().ok();
    let built = lab.as_deref().and_then(Path::parent).and_then(Path::to_str);
    for folder in ADMINISTRATORS_PATH.into_iter().chain([UNPACKED]).chain(built) {
        if !folders.contains(&folder) {
            folders.push(folder);
        }
    }
    folders.join(":")
}

impl Binaries {
    /// The binaries in `folder`.
    ///
    /// # Errors
    /// [`Missing::Daemon`] for the first that is not there.
    pub(crate) fn in_folder(folder: &Path) -> Result<Self, Missing> {
        let folder = folder.canonicalize().unwrap_or_else(|_missing| folder.to_owned());
        let find = |name: &str, package: &'static str| {
            let path = folder.join(name);
            if path.is_file() { Ok(path) } else { Err(Missing::Daemon { path, package }) }
        };
        Ok(Self {
            controller: find("ferrolb-controller", "ferrolb-controller")?,
            speaker: find("ferrolb-speaker", "ferrolb-speaker")?,
            cli: find("ferrolb", "ferrolb-cli")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn administrators_commands_are_found_without_an_administrators_path() {
        let path = search_path();
        for folder in ADMINISTRATORS_PATH {
            assert!(path.split(':').any(|entry| entry == folder), "{path}");
        }
    }
}
