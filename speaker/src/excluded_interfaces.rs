//! Interfaces that do not announce, as in MetalLB's `excludel2.yaml`.

use std::io;
use std::path::{Path, PathBuf};

use ferrolb_text::yaml;
use regex::RegexSet;
use serde::Deserialize;
use thiserror::Error;

/// Path at which MetalLB's manifests mount the list.
pub(crate) const DEFAULT_PATH: &str = "/etc/metallb/excludel2.yaml";

/// Default where there is no file: interfaces of containers and tunnels, which never lead to a LAN. MetalLB's list plus `vxlan`.
const DEFAULT: [&str; 15] = [
    "^docker.*",
    "^cbr.*",
    "^dummy.*",
    "^virbr.*",
    "^lxcbr.*",
    "^veth.*",
    "^lo$",
    "^cali.*",
    "^tunl.*",
    "^flannel.*",
    "^kube-ipvs.*",
    "^cni.*",
    "^nodelocaldns.*",
    "^lxc.*",
    "^vxlan.*",
];

/// The content of the file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    #[serde(default)]
    announced_interfaces_to_exclude: Vec<String>,
}

/// Error in the list of excluded interfaces.
#[derive(Debug, Error)]
pub enum ExclusionError {
    /// The file cannot be read.
    #[error("the list of interfaces to exclude, {path}, cannot be read", path = .0.display())]
    Read(PathBuf, #[source] io::Error),
    /// The file does not have the expected format.
    #[error("{path}: expected announcedInterfacesToExclude: [REGEX, ...]", path = .0.display())]
    Content(PathBuf, #[source] Box<dyn std::error::Error + Send + Sync>),
    /// An expression is invalid.
    #[error("an interface to exclude is not a valid regular expression")]
    Expression(#[source] regex::Error),
}

/// The names of interfaces that do not announce. An expression may match any part of a name.
#[derive(Debug, Clone, Default)]
pub(crate) struct ExcludedInterfaces(RegexSet);

// === impl ExcludedInterfaces ===

impl ExcludedInterfaces {
    /// Reads the list in the file at `path` and appends `more`. Without a `path`, a missing file means the default list.
    pub(crate) fn read(path: Option<&Path>, more: &[String]) -> Result<Self, ExclusionError> {
        let at = path.unwrap_or(Path::new(DEFAULT_PATH));
        let listed = match ferrolb_text::read(at) {
            Ok(text) => {
                let invalid = |error| ExclusionError::Content(at.to_owned(), error);
                let content = yaml::document(&text).map_err(|error| invalid(error.into()))?;
                let file: Option<File> = serde_json::from_value(content).map_err(|error| invalid(error.into()))?;
                file.map_or_default(|file| file.announced_interfaces_to_exclude)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.is_none() => {
                DEFAULT.map(str::to_owned).to_vec()
            }
            Err(error) => return Err(ExclusionError::Read(at.to_owned(), error)),
        };
        RegexSet::new(listed.iter().chain(more)).map(Self).map_err(ExclusionError::Expression)
    }

    /// Whether the named interface is excluded.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn without_a_list_containers_and_tunnels_are_excluded() {
        let excluded = ExcludedInterfaces::read(None, &["^wg".to_owned()]).unwrap();
        for name in ["lo", "docker0", "veth12ab", "cali0", "kube-ipvs0", "wg0"] {
            assert!(excluded.contains(name), "{name}");
        }
        for name in ["eth0", "bond0.100", "lo0x", "br-lan"] {
            assert!(!excluded.contains(name), "{name}");
        }
    }

    #[test]
    fn a_list_replaces_the_default_and_matches_anywhere_in_the_name() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("excludel2.yaml");
        fs::write(&path, "announcedInterfacesToExclude:\n- ^docker.*\n- storage\n").unwrap();
        let excluded = ExcludedInterfaces::read(Some(&path), &[]).unwrap();
        assert!(excluded.contains("docker0") && excluded.contains("my-storage0"));
        assert!(!excluded.contains("veth0"));
        fs::write(&path, "\u{feff}announcedInterfacesToExclude:\r\n- ^docker.*\r\n").unwrap();
        assert!(ExcludedInterfaces::read(Some(&path), &[]).unwrap().contains("docker0"));
        fs::write(&path, "").unwrap();
        assert!(
            !ExcludedInterfaces::read(Some(&path), &[]).unwrap().contains("docker0"),
            "an empty list excludes nothing"
        );
        fs::write(&path, "announcedInterfacesToExclude: ['(']\n").unwrap();
        assert!(matches!(ExcludedInterfaces::read(Some(&path), &[]), Err(ExclusionError::Expression(_))));
        fs::write(&path, "interfaces: []\n").unwrap();
        assert!(matches!(ExcludedInterfaces::read(Some(&path), &[]), Err(ExclusionError::Content(..))));
        let missing = folder.path().join("nothing");
        assert!(matches!(ExcludedInterfaces::read(Some(&missing), &[]), Err(ExclusionError::Read(..))));
    }
}
