//! Files of a support bundle and the archive that is made of them.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;
use tar::{Builder, Header};

use super::redact::Redactor;

/// Maximum total size of the files in bytes, in memory and on disk. The bundle names the files that do not fit.
pub(super) const MAX_SIZE: usize = 256 << 20;

/// A file of a bundle.
#[derive(Debug)]
enum File {
    /// Structured data, written as YAML.
    Data(Value),
    /// Text, written unchanged.
    Text(String),
}

/// A support bundle that is being collected. Secrets are removed from each file when it is added, and from all files at the end.
#[derive(Debug)]
pub(super) struct Bundle {
    redactor: Redactor,
    files: BTreeMap<String, File>,
    /// Names of missing parts, and the reason of each.
    missing: Vec<(String, String)>,
    size: usize,
}

/// The files of a finished bundle.
#[derive(Debug)]
pub(super) struct Archive {
    pub(super) files: BTreeMap<String, String>,
    /// Number of missing parts.
    pub(super) missing: usize,
}

// === impl Bundle ===

impl Bundle {
    pub(super) fn new() -> Result<Self, regex::Error> {
        Ok(Self { redactor: Redactor::new()?, files: BTreeMap::new(), missing: Vec::new(), size: 0 })
    }

    /// Adds a file of data.
    pub(super) fn add_data(&mut self, name: impl Into<String>, mut value: Value) {
        self.redactor.tree(&mut value);
        let size = value.to_string().len();
        self.add(name.into(), File::Data(value), size);
    }

    /// Adds a file of lines.
    pub(super) fn add_text(&mut self, name: impl Into<String>, text: String) {
        let size = text.len();
        self.add(name.into(), File::Text(text), size);
    }

    /// Adds a file of YAML or JSON.
    pub(super) fn add_document(&mut self, name: impl Into<String>, text: &str) {
        let text = self.redactor.document(text);
        self.add_text(name, text);
    }

    /// The names of the files so far.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.files.keys().map(String::as_str)
    }

    /// Names a part that could not be collected, with the reason.
    pub(super) fn add_missing(&mut self, name: impl Into<String>, reason: impl Into<String>) {
        self.missing.push((name.into(), reason.into()));
    }

    fn add(&mut self, name: String, file: File, size: usize) {
        if self.size.saturating_add(size) > MAX_SIZE {
            self.add_missing(name, format!("the bundle would be larger than {} MiB", MAX_SIZE >> 20));
            return;
        }
        self.size += size;
        self.files.insert(name, file);
    }

    /// Removes every known secret from all files. The index begins with `about`.
    pub(super) fn finish(self, about: &str) -> Archive {
        let Self { redactor, files, missing, size: _ } = self;
        let mut finished = BTreeMap::new();
        for (name, file) in files {
            let text = match file {
                File::Text(text) => text,
                File::Data(mut data) => {
                    redactor.finish_tree(&mut data);
                    serde_yaml::to_string(&data).unwrap_or_else(|error| format!("# cannot be printed: {error}\n"))
                }
            };
            finished.insert(redactor.finish(&name), redactor.finish(&text));
        }
        let line = |(name, text): (&String, &String)| format!("  {name} ({} bytes)\n", text.len());
        let index = format!("{about}\nFiles:\n{}", finished.iter().map(line).collect::<String>());
        finished.insert("README.txt".to_owned(), index);
        if !missing.is_empty() {
            let line = |(name, reason): &(String, String)| {
                redactor.finish(&format!("{name}: {reason}")).replace('\n', " ") + "\n"
            };
            finished.insert("missing.txt".to_owned(), missing.iter().map(line).collect());
        }
        Archive { files: finished, missing: missing.len() }
    }
}

// === impl Archive ===

impl Archive {
    /// Writes a tar.gz with all files in `folder`, readable by its owner only: it has addresses and names of a whole cluster. The
    /// file appears at `path` when it is complete.
    pub(super) fn write(&self, path: &Path, folder: &str, modified: u64) -> io::Result<()> {
        let mut partial = path.as_os_str().to_owned();
        partial.push(".part");
        let partial = Path::new(&partial);
        let written = self.write_to(partial, folder, modified).and_then(|()| fs::rename(partial, path));
        if written.is_err() {
            // The error of the write is the one to report.
            drop(fs::remove_file(partial));
        }
        written
    }

    fn write_to(&self, path: &Path, folder: &str, modified: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let mut archive = Builder::new(GzEncoder::new(io::BufWriter::new(file), Compression::default()));
        for (name, text) in &self.files {
            let mut header = Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(modified);
            archive.append_data(&mut header, format!("{folder}/{name}"), text.as_bytes())?;
        }
        archive.into_inner()?.finish()?.flush()
    }
}
