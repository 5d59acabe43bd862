//! Earlier releases, which tests run beside this build.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde::Deserialize;

use crate::error::{Error, system};
use crate::image::PROGRAMS;

/// The reason to skip a test without the variable `FERROLB_RELEASED`.
pub const NOT_AT_HAND: &str = "FERROLB_RELEASED names no folder with the earlier releases: run `make released`";
/// The first bytes of a gzip stream (RFC 1952 section 2.3.1).
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// The image of a release.
#[derive(Debug)]
struct Release {
    /// Tag of the image, such as `0.1.0`.
    version: String,
    image: PathBuf,
    /// Paths of the layers in the image's archive.
    layers: Vec<String>,
}

/// An entry of `manifest.json` in an image's archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    repo_tags: Vec<String>,
    layers: Vec<String>,
}

/// The releases in `folder` and in its subfolders, in order of folder. Each has one image (`*.tar`) and one chart (`*.tgz`).
fn find(folder: &Path) -> Result<Vec<Release>, Error> {
    let folder = folder.canonicalize().map_err(system(format!("find {}", folder.display())))?;
    let mut folders = vec![folder.clone()];
    folders.extend(entries(&folder)?.into_iter().filter(|path| path.is_dir()));

    let mut releases = Vec::new();
    for folder in folders {
        let files = entries(&folder)?;
        let with = |extension: &str| files.iter().find(|path| path.extension().is_some_and(|it| it == extension));
        if let (Some(image), Some(_)) = (with("tar"), with("tgz")) {
            releases.push(Release::read(image).map_err(system(format!("read {}", image.display())))?);
        }
    }

    if releases.is_empty() {
        let reason = format!("{} has no release: an image (*.tar) beside a chart (*.tgz)", folder.display());
        return Err(Error::Refused { reason });
    }
    Ok(releases)
}

/// Unpacks a release of the folder `releases` into `folder`, and returns the path of its speaker.
///
/// # Errors
/// There is no such release, or it cannot be read.
pub fn speaker(releases: &Path, version: &str, folder: &Path) -> Result<PathBuf, Error> {
    let missing = || Error::Refused { reason: format!("{} has no release {version}", releases.display()) };
    let release = find(releases)?.into_iter().find(|release| release.version == version).ok_or_else(missing)?;
    release.unpack("ferrolb-speaker", folder)
}

// === impl Release ===

impl Release {
    fn read(image: &Path) -> io::Result<Self> {
        let manifests: Vec<Manifest> = serde_json::from_slice(&member(File::open(image)?, "manifest.json")?)?;
        let manifest = manifests.into_iter().next().ok_or_else(|| io::Error::other("it has no image"))?;
        let tag = manifest.repo_tags.first().and_then(|name| name.rsplit_once(':'));
        let (_, version) = tag.ok_or_else(|| io::Error::other("its image has no tag"))?;
        Ok(Self { version: version.to_owned(), image: image.into(), layers: manifest.layers })
    }

    /// Unpacks the image into `folder`, and returns the path of its program `name`.
    fn unpack(&self, name: &str, folder: &Path) -> Result<PathBuf, Error> {
        let root = folder.join(&self.version);
        for layer in &self.layers {
            self.unpack_layer(layer, &root).map_err(system(format!("unpack {}", self.image.display())))?;
        }
        Ok(root.join(PROGRAMS).join(name))
    }

    fn unpack_layer(&self, layer: &str, root: &Path) -> io::Result<()> {
        let bytes = member(File::open(&self.image)?, layer)?;
        if bytes.starts_with(&GZIP) {
            tar::Archive::new(GzDecoder::new(bytes.as_slice())).unpack(root)
        } else {
            tar::Archive::new(bytes.as_slice()).unpack(root)
        }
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

/// The entries of a folder, sorted.
fn entries(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let listed = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = listed.map_err(system(format!("list {}", folder.display())))?;
    paths.sort();
    Ok(paths)
}
