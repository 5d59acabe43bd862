//! The previous release, which tests run beside this build.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde::Deserialize;

use crate::error::{Error, system};
use crate::image::PROGRAMS;

/// Version of the previous release, whose commit `lab/released.sh` names.
const PREVIOUS: &str = "0.5.0";
/// The first bytes of a gzip stream (RFC 1952 section 2.3.1).
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// The archives of a release.
#[derive(Debug)]
pub struct Release {
    /// The image (`*.tar`).
    pub image: PathBuf,
    /// The chart (`*.tgz`).
    pub chart: PathBuf,
}

/// An entry of `manifest.json` in an image's archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    layers: Vec<String>,
}

// === impl Release ===

impl Release {
    /// The previous release, from its folder below `FERROLB_RELEASED`; `None`: the test is skipped, since that folder lacks it.
    pub fn previous() -> Option<Self> {
        let release = std::env::var_os("FERROLB_RELEASED").and_then(|all| Self::find(&Path::new(&all).join(PREVIOUS)));
        if release.is_none() {
            crate::skip(format!("FERROLB_RELEASED names no folder with the release {PREVIOUS}: run `make released`"));
        }
        release
    }

    fn find(folder: &Path) -> Option<Self> {
        let files: Vec<PathBuf> = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path()).collect();
        let with = |extension: &str| files.iter().find(|path| path.extension() == Some(extension.as_ref())).cloned();
        Some(Self { image: with("tar")?, chart: with("tgz")? })
    }

    /// Unpacks the image into `folder`, and returns the path of its speaker.
    ///
    /// # Errors
    /// The image cannot be read.
    pub fn speaker(&self, folder: &Path) -> Result<PathBuf, Error> {
        self.unpack(folder).map_err(system(format!("unpack {}", self.image.display())))?;
        Ok(folder.join(PROGRAMS).join("ferrolb-speaker"))
    }

    fn unpack(&self, root: &Path) -> io::Result<()> {
        let manifests: Vec<Manifest> = serde_json::from_slice(&member(File::open(&self.image)?, "manifest.json")?)?;
        for layer in manifests.iter().flat_map(|manifest| &manifest.layers) {
            let bytes = member(File::open(&self.image)?, layer)?;
            if bytes.starts_with(&GZIP) {
                tar::Archive::new(GzDecoder::new(bytes.as_slice())).unpack(root)?;
            } else {
                tar::Archive::new(bytes.as_slice()).unpack(root)?;
            }
        }
        Ok(())
    }
}

/// The content of a file in an archive.
fn member(archive: File, name: &str) -> io::Result<Vec<u8>> {
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        if entry.path()? == Path::new(name) {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            return Ok(bytes);
        }
    }
    Err(io::Error::other(format!("it has no {name}")))
}
