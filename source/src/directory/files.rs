//! The files below a directory and their manifests, read again only when a file has changed.
//!
//! A file that is being written is incomplete until its writer has closed it, and a deleted file may be replaced in a moment. So
//! a change takes effect after a close or a rename, or when the file has been unchanged for [`DEBOUNCE`]; a deleted file stays in
//! effect for another [`DELETION_GRACE`].

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_config::{Kind, ObjectRef, Problem};
use ferrolb_text::yaml::{self, MAX_OBJECTS, YamlError};

use super::manifest::{Manifest, Reader};
use super::status::STATUS;
use crate::cluster::SkippedObject;
use crate::component::Component;

/// Time for which a changed file has to stay unchanged before it is read, if no open writer is known.
pub(super) const DEBOUNCE: Duration = Duration::from_millis(200);
/// Time for which a deleted file stays in effect: programs that save by removing and creating take less.
pub(super) const DELETION_GRACE: Duration = Duration::from_secs(1);
/// Interval of full scans while symbolic links point out of the directory: their targets cause no events.
pub(super) const SCAN_OUTSIDE: Duration = Duration::from_secs(2);
/// Delay of a full scan after a partial refresh, or after a new folder was found: not every change causes an event.
const SCAN_AFTER: Duration = Duration::from_secs(1);
/// Deepest level of folders that is read.
const MAX_DEPTH: usize = 16;

/// Events of files since the last refresh.
#[derive(Debug, Clone, Default)]
pub(super) struct FileEvents {
    /// Files that were closed or renamed into place, so that their content is complete.
    pub(super) settled: HashSet<PathBuf>,
    /// Files that are open for writing, so that their content is incomplete.
    pub(super) open: HashSet<PathBuf>,
    /// Files with any event; the others are unchanged.
    pub(super) touched: HashSet<PathBuf>,
    /// Whether any file may have changed, so that a full scan is needed.
    pub(super) scan: bool,
    /// Whether all files are read without delay: at the start, and when a mounted ConfigMap was swapped as a whole.
    pub(super) all: bool,
}

/// Version of a file, by its metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FileVersion {
    device: u64,
    inode: u64,
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl From<&Metadata> for FileVersion {
    fn from(metadata: &Metadata) -> Self {
        Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            size: metadata.size(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        }
    }
}

/// A file as it was last read.
#[derive(Debug, Default)]
struct File {
    /// Version that was read; `None`: not yet read.
    version: Option<FileVersion>,
    /// A newer version and the time of its last change. Boxed, as it is rare and files are many.
    candidate: Option<Box<(FileVersion, Instant)>>,
    /// Time at which the file was found to be deleted.
    gone: Option<Instant>,
    manifests: Box<[Manifest]>,
    problem: Option<Box<Problem>>,
}

/// Versions of files by name; `None`: the file does not exist.
type FileVersions = BTreeMap<String, Option<FileVersion>>;

/// All files below a directory.
#[derive(Debug)]
pub(super) struct Files {
    root: PathBuf,
    reader: Reader,
    /// Files by name. Their manifests share the names.
    by_name: BTreeMap<Arc<str>, File>,
    /// Names of files that are changing or deleted. All others cost nothing.
    waiting: BTreeSet<String>,
    /// Names of the folders that were read; the root's is empty.
    folders: BTreeSet<String>,
    /// Time of the next scan without an event.
    scan_at: Option<Instant>,
    unreadable: Vec<Problem>,
    /// Files that are not read because their names lack a manifest's extension.
    misnamed: Vec<String>,
    /// Earliest next refresh after the directory could not be read.
    not_before: Option<Instant>,
}

// === impl Files ===

impl Files {
    /// The component that the files are read for.
    pub(super) const fn component(&self) -> Component {
        self.reader.component
    }

    pub(super) fn new(root: &Path, component: Component) -> Self {
        Self {
            root: root.to_owned(),
            reader: Reader::new(component),
            by_name: BTreeMap::new(),
            waiting: BTreeSet::new(),
            folders: BTreeSet::new(),
            scan_at: None,
            unreadable: Vec::new(),
            misnamed: Vec::new(),
            not_before: None,
        }
    }

    /// Reads new and changed files that are complete, and drops deleted files whose grace period has expired.
    pub(super) fn refresh(&mut self, now: Instant, events: &FileEvents) -> io::Result<()> {
        let found = if let Some(found) = self.changed(now, events) {
            let scan_at = now + SCAN_AFTER;
            self.scan_at = Some(self.scan_at.map_or(scan_at, |earlier| earlier.min(scan_at)));
            found
        } else {
            let found = self.scan(now);
            self.not_before = found.is_err().then(|| now + DELETION_GRACE);
            found?
        };
        let Self { root, reader, by_name, waiting, .. } = self;
        if by_name.is_empty() {
            // Built at once: a B-tree that grows in order is half empty.
            let existing = found.iter().filter(|(_, version)| version.is_some());
            *by_name = existing.map(|(name, _)| (Arc::from(name.as_str()), File::default())).collect();
        }
        for (name, version) in &found {
            if let (None, Some(file)) = (version, by_name.get_mut(name.as_str())) {
                file.gone.get_or_insert(now);
                waiting.insert(name.clone());
            }
        }
        waiting.retain(|name| {
            let dropped = by_name
                .get(name.as_str())
                .is_none_or(|file| file.gone.is_some_and(|since| now >= since + DELETION_GRACE));
            if dropped {
                by_name.remove(name.as_str());
            }
            !dropped
        });
        let counted = by_name.iter().filter(|(name, _)| !is_status(name));
        let mut objects: usize = counted.map(|(_, file)| file.manifests.len()).sum();
        for (name, version) in found {
            let Some(version) = version else { continue };
            let path = root.join(&name);
            let entry = by_name.entry(Arc::from(name.as_str()));
            let shared = Arc::clone(entry.key());
            let file = entry.or_default();
            file.gone = None;
            let before = file.manifests.len();
            file.update(now, events, &path, &shared, version, reader);
            if !is_status(&name) {
                objects = objects + file.manifests.len() - before;
            }
            if objects > MAX_OBJECTS {
                return Err(too_many_objects());
            }
            if file.candidate.is_some() {
                waiting.insert(name);
            } else {
                waiting.remove(&name);
            }
        }
        self.set_service_statuses();
        Ok(())
    }

    /// Gives every Service the status in its file below `status/`.
    fn set_service_statuses(&mut self) {
        let (mut statuses, mut files) = (HashMap::new(), Vec::new());
        for (name, file) in &mut self.by_name {
            if !is_status(name) {
                files.push(file);
            } else if file.gone.is_none() {
                statuses.extend(file.manifests.iter().filter_map(Manifest::service_status));
            }
        }
        for manifest in files.into_iter().flat_map(|file| &mut file.manifests) {
            manifest.set_service_status(statuses.get(&manifest.key()).copied());
        }
    }

    /// Present versions of the files with events and of those that are changing; `None`: a scan of all is needed.
    fn changed(&self, now: Instant, events: &FileEvents) -> Option<FileVersions> {
        if events.all || events.scan || self.scan_at.is_some_and(|at| at <= now) {
            return None;
        }
        let mut changed: BTreeMap<String, PathBuf> =
            self.waiting.iter().map(|name| (name.clone(), self.root.join(name))).collect();
        for path in &events.touched {
            let name = path.strip_prefix(&self.root).ok()?.to_str()?;
            let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
            // A file that became a folder or the other way round, or a folder that is reached in two ways, needs a scan.
            if self.folders.contains(name) || !self.folders.contains(folder) {
                return None;
            }
            changed.insert(name.to_owned(), path.clone());
        }
        let stat = |(name, path): (String, PathBuf)| match fs::metadata(path) {
            Ok(metadata) if metadata.is_file() => Some((name, Some(FileVersion::from(&metadata)))),
            Ok(_) => None,
            // An inaccessible file counts as deleted.
            Err(_) => Some((name, None)),
        };
        changed.into_iter().map(stat).collect()
    }

    /// Present versions of all files, deleted ones included.
    fn scan(&mut self, now: Instant) -> io::Result<FileVersions> {
        let mut scan = Scan::new(&self.root, self.reader.component.uses_pool_counters());
        scan.folder(&self.root, "", 0)?;
        let outside = scan.leads_outside.then(|| now + SCAN_OUTSIDE);
        // inotify has no events of what appears in a new folder before that is watched.
        let new = !self.folders.is_empty() && !scan.folders.is_subset(&self.folders);
        self.scan_at = new.then(|| now + SCAN_AFTER).into_iter().chain(outside).min();
        if scan.found.keys().filter(|name| !is_status(name)).count() > MAX_OBJECTS {
            return Err(too_many_objects());
        }
        (self.unreadable, self.misnamed, self.folders) = (scan.unreadable, scan.misnamed, scan.folders);
        let mut found = scan.found;
        for name in self.by_name.keys() {
            if !found.contains_key(&**name) {
                found.insert(name.to_string(), None);
            }
        }
        Ok(found)
    }

    /// Time of the next [`Files::refresh`] without an event.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let waiting = self.waiting.iter().filter_map(|name| self.by_name.get(name.as_str()));
        let deadlines = waiting.flat_map(|file| {
            let rest = file.candidate.as_ref().map(|candidate| candidate.1 + DEBOUNCE);
            [rest, file.gone.map(|since| since + DELETION_GRACE)]
        });
        let first = deadlines.flatten().chain(self.scan_at).min()?;
        Some(self.not_before.map_or(first, |earliest| first.max(earliest)))
    }

    /// Manifests in order of file name and document; those of just deleted files come last.
    pub(super) fn manifests(&self) -> impl Iterator<Item = (&Manifest, Presence)> {
        let of = |presence: Presence| {
            let is_deleted = presence == Presence::Gone;
            let files =
                self.by_name.iter().filter(move |(name, file)| !is_status(name) && file.gone.is_some() == is_deleted);
            files.flat_map(|(_, file)| file.manifests.iter()).map(move |manifest| (manifest, presence))
        };
        of(Presence::Present).chain(of(Presence::Gone))
    }

    /// Manifests below `status/`.
    pub(super) fn statuses(&self) -> impl Iterator<Item = &Manifest> {
        let files = self.by_name.iter().filter(|(name, file)| is_status(name) && file.gone.is_none());
        files.flat_map(|(_, file)| file.manifests.iter())
    }

    /// Problems of files and folders that cannot be read.
    pub(super) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.by_name.values().filter_map(|file| file.problem.as_deref()).chain(&self.unreadable)
    }

    /// Files whose names resemble those of manifests.
    pub(super) fn misnamed(&self) -> impl Iterator<Item = SkippedObject> {
        self.misnamed.iter().map(|name| SkippedObject {
            object: ObjectRef::new("File", "", name.as_str()),
            place: name.clone(),
            reason: "not read: names of manifests end in .yaml, .yml or .json; rename it if it is one".to_owned(),
        })
    }
}

/// Whether a file exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The file exists.
    Present,
    /// The file was just deleted. An object in it is used only if no other file has the object.
    Gone,
}

// === impl File ===

impl File {
    fn update(
        &mut self,
        now: Instant,
        events: &FileEvents,
        path: &Path,
        name: &Arc<str>,
        version: FileVersion,
        reader: &mut Reader,
    ) {
        let settled = events.all || events.settled.contains(path);
        // A file can change twice within the resolution of its times, so one that was just closed is read again.
        if self.version == Some(version) && !events.settled.contains(path) {
            self.candidate = None;
            return;
        }
        let since = match self.candidate.as_deref() {
            Some((known, since)) if *known == version => *since,
            _ => now,
        };
        self.candidate = Some(Box::new((version, since)));
        if events.open.contains(path) && !events.all {
            // Closing the file will cause another event.
            self.candidate = None;
            return;
        }
        let is_stable = now >= since + DEBOUNCE;
        // A file is empty between the opening and the first write of a program that replaces its content.
        let emptied = version.size == 0 && !self.manifests.is_empty();
        if events.all || is_stable || (settled && !emptied) {
            self.read(path, name, version, reader);
        }
    }

    fn read(&mut self, path: &Path, name: &Arc<str>, version: FileVersion, reader: &mut Reader) {
        let result = read(path, name, &self.manifests, reader);
        // The file changed while it was read: the next refresh decides.
        if fs::metadata(path).map_or(true, |metadata| FileVersion::from(&metadata) != version) {
            return;
        }
        self.candidate = None;
        let before = self.version.replace(version);
        match result {
            Ok(manifests) => {
                self.manifests = manifests;
                self.problem = None;
            }
            // A status file that another program corrupted is rewritten.
            Err(_) if is_status(name) && before.is_some() => {
                self.manifests = Box::default();
                self.problem = None;
            }
            Err(error) => self.problem = Some(Box::new(error.problem(name))),
        }
    }
}

fn too_many_objects() -> io::Error {
    io::Error::other(format!(
        "it has more than {MAX_OBJECTS} objects; ferrolb supports that many only with an API server"
    ))
}

fn is_status(name: &str) -> bool {
    name.strip_prefix(STATUS).is_some_and(|rest| rest.starts_with('/'))
}

/// A scan of all folders.
#[derive(Debug)]
struct Scan<'a> {
    root: &'a Path,
    counters: bool,
    found: FileVersions,
    visited: BTreeSet<(u64, u64)>,
    folders: BTreeSet<String>,
    unreadable: Vec<Problem>,
    /// Files whose names resemble those of manifests, but which are not read.
    misnamed: Vec<String>,
    /// Whether a link leads out of the directory, or to a missing target.
    leads_outside: bool,
}

// === impl Scan ===

impl<'a> Scan<'a> {
    fn new(root: &'a Path, counters: bool) -> Self {
        let (found, visited, folders) = (FileVersions::new(), BTreeSet::new(), BTreeSet::new());
        let (unreadable, misnamed) = (Vec::new(), Vec::new());
        Self { root, counters, found, visited, folders, unreadable, misnamed, leads_outside: false }
    }

    fn folder(&mut self, folder: &Path, prefix: &str, depth: usize) -> io::Result<()> {
        let metadata = fs::metadata(folder)?;
        if !self.visited.insert((metadata.dev(), metadata.ino())) {
            return Ok(());
        }
        self.folders.insert(prefix.to_owned());
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let file_name = entry.file_name();
            let Some(name) = file_name.to_str().filter(|name| !name.starts_with('.')) else { continue };
            let name = if prefix.is_empty() { name.to_owned() } else { format!("{prefix}/{name}") };
            if !is_read(Path::new(&name), self.counters) {
                continue;
            }
            if entry.file_type().is_ok_and(|kind| kind.is_symlink()) {
                let inside = |target: PathBuf| target.starts_with(self.root);
                self.leads_outside |= !fs::canonicalize(entry.path()).is_ok_and(inside);
            }
            // Follows links. An entry may have been deleted in between.
            let Ok(metadata) = fs::metadata(entry.path()) else { continue };
            if metadata.is_dir() && depth < MAX_DEPTH {
                match self.folder(&entry.path(), &name, depth + 1) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => {
                        let message = format!("cannot be read: {error}; give access, or move it out of the directory");
                        let object = ObjectRef::new("Folder", "", name);
                        self.unreadable.push(Problem::new(object, "", "", message));
                    }
                    Ok(()) => {}
                }
            } else if metadata.is_file() && yaml::is_named(Path::new(&name)) {
                self.found.insert(name, Some(FileVersion::from(&metadata)));
            } else if metadata.is_file() && yaml::has_misplaced_extension(Path::new(&name)) && !is_status(&name) {
                self.misnamed.push(name);
            }
        }
        Ok(())
    }
}

/// Whether a file or folder of this name is read. Below `status/` that applies only to the statuses of Services, which other
/// programs may change, and with `counters` to those of pools and node networks.
pub(super) fn is_read(name: &Path, counters: bool) -> bool {
    let mut parts = name.iter();
    let status = parts.next().is_some_and(|first| first == STATUS);
    let is_of = |folder: &OsStr, kind: Kind| folder == kind.info().plural;
    let counted = |folder| is_of(folder, Kind::IpAddressPool) || is_of(folder, Kind::NodeNetwork);
    let read = |folder| is_of(folder, Kind::Service) || (counters && counted(folder));
    !status || parts.next().is_none_or(read)
}

/// Error that prevents reading a file.
#[derive(Debug)]
enum ReadError {
    Io(io::Error),
    Syntax(YamlError),
}

impl ReadError {
    fn problem(&self, name: &str) -> Problem {
        let remedy = if is_status(name) { "; repair or delete it: its addresses are then assigned again" } else { "" };
        let message = match self {
            Self::Io(error) => format!("cannot be read: {error}{remedy}"),
            Self::Syntax(error) => format!("{error}{remedy}"),
        };
        Problem::new(ObjectRef::new("File", "", name), "", "", message)
    }
}

fn read(path: &Path, name: &Arc<str>, before: &[Manifest], reader: &mut Reader) -> Result<Box<[Manifest]>, ReadError> {
    let text = ferrolb_text::read(path).map_err(ReadError::Io)?;
    let mut all = Vec::new();
    for (number, document) in yaml::documents(&text).enumerate() {
        all.extend(reader.manifests(&document.map_err(ReadError::Syntax)?, name, number));
    }
    // Fall back to the last valid version of the same object, else to the last valid manifest at the same position.
    let objects: HashMap<_, _> = before.iter().map(|known| (&known.object, known)).collect();
    let positions: HashMap<_, _> = before.iter().map(|known| (&known.position, known)).collect();
    for manifest in &mut all {
        if let Some(valid) = objects.get(&manifest.object).or_else(|| positions.get(&manifest.position)) {
            manifest.fall_back_to(valid);
        }
    }
    Ok(all.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_appears_in_a_new_folder_before_that_is_watched_is_read_a_moment_later() {
        let root = tempfile::tempdir().unwrap();
        let namespace = |name: &str| format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}\n");
        fs::write(root.path().join("first.yaml"), namespace("first")).unwrap();
        let mut files = Files::new(root.path(), Component::Speaker);
        #[expect(clippy::disallowed_methods, reason = "the start of virtual time")]
        let now = Instant::now();
        files.refresh(now, &FileEvents { all: true, ..FileEvents::default() }).unwrap();
        assert_eq!(files.next_deadline(), None, "all folders are watched");
        fs::create_dir(root.path().join("more")).unwrap();
        files.refresh(now, &FileEvents { scan: true, ..FileEvents::default() }).unwrap();
        fs::write(root.path().join("more/second.yaml"), namespace("second")).unwrap();
        while let Some(due) = files.next_deadline() {
            files.refresh(due, &FileEvents::default()).unwrap();
        }
        assert_eq!(files.manifests().count(), 2);
    }
}
