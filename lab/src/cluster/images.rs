//! Container images for the nodes of a lab cluster, made from the programs of an ordinary build, so that tests need no
//! second, static build.
//!
//! An image contains the shared libraries of its programs, at the paths where the dynamic linker looks for them.
//! [`Setup::image`] replaces ferrolb's image by an archive that `make image` has written.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Setup;
use crate::binaries;
use crate::error::{Error, system};
use crate::image::{Compression, Contents, NAMES, PROGRAMS, Platform, Source, archive};
use crate::libraries::libraries;

/// Image with the program `lab`: the sandbox ("pause") container of every pod, and the backend of test Services.
pub(crate) const PAUSE_IMAGE: &str = "ferrolb-lab:latest";
/// Programs of MetalLB, each with an image of its own: `metallb-controller:test` and `metallb-speaker:test`.
const METALLB: [&str; 2] = ["controller", "speaker"];
/// Image of the Deployment in `docs/install.md`. The lab has no registry: its image of this name is a backend on port 80.
const WEB_IMAGE: &str = "nginx:1.29";
/// Image of ferrolb.
const FERROLB: &str = concat!("ferrolb:", env!("CARGO_PKG_VERSION"));

/// Writes the archives of all images into `folder`.
pub(crate) fn write(setup: &Setup, folder: &Path) -> Result<(), Error> {
    let lab = binaries::lab()?;
    let command = vec![format!("/{PROGRAMS}/lab"), "hold-pod".to_owned()];
    write_image(folder, "ferrolb-lab.tar", PAUSE_IMAGE, &[("lab", &lab)], Some(command))?;
    let command = ["backend", "--listen", "[::]:80", "--answer", "web"].map(str::to_owned);
    let command = [format!("/{PROGRAMS}/lab")].into_iter().chain(command).collect();
    write_image(folder, "web.tar", WEB_IMAGE, &[("lab", &lab)], Some(command))?;
    if let Some(metallb) = &setup.metallb {
        for program in METALLB {
            let (file, name) = (format!("metallb-{program}.tar"), format!("metallb-{program}:test"));
            write_image(folder, &file, &name, &[(program, &metallb.join(program))], None)?;
        }
    }
    if let Some(image) = &setup.frr_k8s {
        symlink(image, folder.join("frr-k8s.tar")).map_err(system(format!("link {}", image.display())))?;
    }
    if let Some(image) = &setup.image {
        let target = folder.join("ferrolb.tar");
        return fs::copy(image, &target).map(drop).map_err(system(format!("copy {}", image.display())));
    }
    let binaries = &setup.binaries;
    let programs = [&binaries.cli, &binaries.controller, &binaries.speaker];
    let programs: Vec<(&str, &Path)> = NAMES.into_iter().zip(programs.map(PathBuf::as_path)).collect();
    write_image(folder, "ferrolb.tar", FERROLB, &programs, None)
}

/// The path of a shared library in an image. An image has no `ld.so.cache`, so a library from a folder that only the cache knows, such
/// as that of a newer compiler, goes to `/lib`.
fn library_in_image(library: &Path) -> String {
    if ["/lib", "/lib64", "/usr/lib", "/usr/lib64"].iter().any(|folder| library.starts_with(folder)) {
        library.strip_prefix("/").unwrap_or(library).display().to_string()
    } else {
        format!("lib/{}", library.file_name().unwrap_or_default().display())
    }
}

/// Writes an archive with one image, which contains the programs and their shared libraries.
pub(super) fn write_image(
    folder: &Path,
    file: &str,
    name: &str,
    programs: &[(&str, &Path)],
    command: Option<Vec<String>>,
) -> Result<(), Error> {
    let platform =
        Platform::of(&format!("{}-unknown-linux-gnu", std::env::consts::ARCH)).map_err(|error| refused(&error))?;
    // Debug information is most of a debug build.
    let stripped = tempfile::tempdir().map_err(system("make a temporary folder"))?;
    let mut files = BTreeMap::new();
    for (program, path) in programs {
        for library in libraries(path)? {
            files.insert(library_in_image(&library), Source::Program(library));
        }
        let bare = stripped.path().join(program);
        let source = if strip(path, &bare) { bare } else { path.to_path_buf() };
        files.insert(format!("{PROGRAMS}/{program}"), Source::Program(source));
    }
    let mut contents = Contents::new(stripped.path(), name, platform);
    contents.files = files;
    contents.compression = Compression::None;
    if let Some(command) = command {
        contents.command = command;
    }
    if name != FERROLB {
        // Root, as in most images: the programs listen on ports below 1024 and use files of the node.
        "0:0".clone_into(&mut contents.user);
    }
    let written = archive(&contents).map_err(|error| refused(&error))?;
    let path = folder.join(file);
    fs::write(&path, written.archive).map_err(system(format!("write {}", path.display())))
}

fn refused(error: &crate::image::Error) -> Error {
    Error::Refused { reason: crate::error::chain(error) }
}

/// Copies a program without its debug information. Returns false if that failed, as where `strip` is not installed.
fn strip(from: &Path, to: &Path) -> bool {
    Command::new("strip").arg("-o").arg(to).arg(from).output().is_ok_and(|output| output.status.success())
}
