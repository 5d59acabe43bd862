//! containerd's data with all images of a cluster. The first node imports them, and each node gets hard links: an import takes
//! more processor time and memory than all the rest of a node's start.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use super::configuration::CONTAINERD_SOCKET;
use super::tools::successful;
use super::{disk, image_folder};
use crate::error::{Error, system};

/// Gives a node the images, unless its disk has them from an earlier boot. On the first node, `fill` has to [`import`] them and to
/// stop containerd.
pub(super) fn install(node_folder: &Path, fill: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
    let data = node_folder.join("lib/containerd");
    if data.exists() {
        return Ok(());
    }

    let store = disk().join("containerd");
    let lock = File::create(store.with_extension("lock")).map_err(system("make the lock of the images"))?;
    lock.lock().map_err(system("wait for the images"))?;
    if !store.exists() {
        fill()?;
        fs::rename(&data, &store).map_err(system(format!("make {}", store.display())))?;
    }

    run("cp", &["--archive", "--link", &store.to_string_lossy(), &data.to_string_lossy()])?;
    unshare_databases(&data).map_err(system(format!("copy the databases in {}", data.display())))
}

/// Imports all image archives into the node's running containerd.
pub(super) fn import() -> Result<(), Error> {
    for archive in fs::read_dir(image_folder()).map_err(system("list the image archives"))?.flatten() {
        let archive = archive.path().display().to_string();
        run("ctr", &["--address", CONTAINERD_SOCKET, "--namespace", "k8s.io", "images", "import", &archive])?;
    }
    Ok(())
}

/// Replaces the links to the files that containerd changes in place with copies. Those lie directly in the folders of its plugins;
/// blobs and layers lie deeper, and never change.
fn unshare_databases(data: &Path) -> io::Result<()> {
    for plugin in fs::read_dir(data)? {
        for entry in fs::read_dir(plugin?.path())? {
            let path = entry?.path();
            if path.is_file() {
                let copy = path.with_extension("copy");
                fs::copy(&path, &copy)?;
                fs::rename(&copy, &path)?;
            }
        }
    }
    Ok(())
}

fn run(program: &str, arguments: &[&str]) -> Result<(), Error> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output();
    successful(program, arguments, &output.map_err(system(format!("run {program}")))?).map(drop)
}
