//! The folder of the container runtime's CNI configuration.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read as _, Write as _};
use std::path::Path;

use serde_json::Value;

use crate::cni::{EXTENSIONS, FILE, Files};

/// The file while it is written. No runtime reads this extension.
const UNFINISHED: &str = ".ferrolb.new";
/// The file that says that the node has had a [firewall](super::firewall).
pub(super) const HAD_FIREWALL: &str = ".ferrolb.firewall";
/// A longer file counts as one that is no JSON.
const MAX_LEN: u64 = 1 << 20;

pub(super) fn read(folder: &Path) -> io::Result<Files> {
    let mut files = Files::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if EXTENSIONS.iter().any(|extension| name.ends_with(extension)) && !entry.path().is_dir() {
            files.insert(name, parse(&entry.path()).unwrap_or_default());
        }
    }
    Ok(files)
}

fn parse(path: &Path) -> Option<Value> {
    // Opening a named pipe would wait for ever.
    let file = path.is_file().then(|| File::open(path))?.ok()?;
    serde_json::from_reader(BufReader::new(file.take(MAX_LEN))).ok()
}

/// Replaces the file at once, so that neither the runtime nor the next boot finds half of it.
pub(super) fn write(folder: &Path, content: &Value) -> io::Result<()> {
    let mut file = File::create(folder.join(UNFINISHED))?;
    file.write_all(format!("{content:#}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(folder.join(UNFINISHED), folder.join(FILE))
}

pub(super) fn remove(folder: &Path) -> io::Result<()> {
    for name in [FILE, UNFINISHED, HAD_FIREWALL] {
        if let Err(error) = fs::remove_file(folder.join(name))
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    Ok(())
}
