//! The files below a directory and their manifests, read again only when a file has changed.
//!
//! A file that is being written is incomplete until its writer has closed it, and a deleted file may be replaced in a moment. So
//! a change takes effect after a close or a rename, or when the file has been unchanged for [`DEBOUNCE`]; a deleted file stays in
//! effect for another [`DELETION_GRACE`].
//!
//! inotify does not report what other hosts write to a network file system. So every [`POLL`] the folders are compared, which shows files
//! that were added, replaced or removed, and [`POLLED_FILES`] of the files, which shows those that were written in place.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_config::{Kind, ObjectRef, Problem};
use ferrolb_text::yaml::{self, MAX_OBJECTS};

use super::manifest::{Manifest, Reader};
use super::read::{ReadError, Totals, is_status, read, too_many_objects};
use super::remote::{fresh_metadata, is_outage, unmounted};
use super::status::STATUS;
use crate::cluster::SkippedObject;
use crate::component::Component;

/// Time for which a changed file has to stay unchanged before it is read, if no open writer is known.
pub(super) const DEBOUNCE: Duration = Duration::from_millis(200);
/// The same for a change without an event, such as another host's: nothing tells whether its writer has finished.
const DEBOUNCE_UNREPORTED: Duration = Duration::from_secs(1);
/// Interval of the search for changes without an event. Also the coarsest resolution of the times of files.
const POLL: Duration = Duration::from_secs(2);
/// Number of files that one poll compares, so that a large directory costs no more at rest than a small one.
const POLLED_FILES: usize = 500;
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

impl FileVersion {
    /// Whether the times are whole seconds, so that another change may follow without a new version.
    const fn is_coarse(&self) -> bool {
        self.modified.1 == 0 && self.changed.1 == 0
    }
}

/// A file as it was last read.
#[derive(Debug, Default)]
struct File {
    /// Version that was read; `None`: not yet read.
    version: Option<FileVersion>,
    /// A version that is still to be read, and the time from which it counts as complete. Boxed, as it is rare and files are many.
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
    pub(super) reader: Reader,
    /// Files and folders below the root that are not read.
    pub(super) excluded: Vec<PathBuf>,
    /// Files by name. Their manifests share the names.
    by_name: BTreeMap<Arc<str>, File>,
    /// Names of files that are changing or deleted. All others cost nothing.
    waiting: BTreeSet<String>,
    /// Versions of the folders that were read, by name; the root's is empty.
    folders: BTreeMap<String, FileVersion>,
    /// Time of the next poll; `None`: nothing was read yet.
    poll_at: Option<Instant>,
    /// Name of the file after which the next poll goes on; empty: it begins with the first.
    polled: Arc<str>,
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
            excluded: Vec::new(),
            by_name: BTreeMap::new(),
            waiting: BTreeSet::new(),
            folders: BTreeMap::new(),
            poll_at: None,
            polled: Arc::from(""),
            scan_at: None,
            unreadable: Vec::new(),
            misnamed: Vec::new(),
            not_before: None,
        }
    }

    /// Reads one file, whatever its name, in place of a directory. It may be a pipe.
    pub(super) fn read_single(&mut self, path: &Path) -> io::Result<()> {
        let name: Arc<str> = path.file_name().unwrap_or_default().to_string_lossy().into();
        let file = match read(path, &name, &[], &mut self.reader) {
            Ok(manifests) => File { manifests, ..File::default() },
            Err(ReadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => return Err(error),
            Err(error) => {
                File { problem: Some(Box::new(error.problem(&self.reader.qualified(&name)))), ..File::default() }
            }
        };
        self.by_name.insert(name, file);
        Ok(())
    }

    /// Adds the manifest of some layers of Helm values.
    pub(super) fn add_values(&mut self, layers: Vec<(String, serde_json::Value)>) {
        let manifests = [self.reader.merged_values(layers)].into();
        self.by_name.insert(Arc::from(""), File { manifests, ..File::default() });
    }

    /// Reads new and changed files that are complete, and drops deleted files whose grace period has expired. Returns `false` if a poll
    /// has found nothing to do.
    pub(super) fn refresh(&mut self, now: Instant, events: &FileEvents) -> io::Result<bool> {
        if self.poll_at.is_none_or(|at| at <= now) {
            self.poll_at = Some(now + POLL);
            if self.poll() {
                self.scan_at = Some(now);
            }
        }
        let has_events = events.all || events.scan || !events.touched.is_empty();
        if !has_events && self.waiting.is_empty() && self.scan_at.is_none_or(|at| at > now) {
            return Ok(false);
        }

        let result = self.read_changes(now, events);
        self.not_before = result.is_err().then(|| now + DELETION_GRACE);
        result.map(|()| true)
    }

    /// Compares the folders and the next files with their known versions; returns whether one differs.
    fn poll(&mut self) -> bool {
        let version_of = |name: &str| fresh_metadata(&self.root.join(name)).ok().map(|found| FileVersion::from(&found));
        let mut differs = false;
        for (name, known) in &self.folders {
            differs |= version_of(name) != Some(*known);
        }

        // No early end: the scan that follows sees only what has been fetched from the server here.
        let mut next = self.by_name.range::<str, _>((Bound::Excluded(&*self.polled), Bound::Unbounded));
        let mut last = None;
        for (name, file) in next.by_ref().take(POLLED_FILES) {
            differs |= version_of(name) != file.version;
            last = Some(name);
        }
        self.polled = match (last, next.next()) {
            (Some(last), Some(_)) => Arc::clone(last),
            _ => Arc::from(""),
        };
        differs
    }

    fn read_changes(&mut self, now: Instant, events: &FileEvents) -> io::Result<()> {
        let found = if let Some(found) = self.changed(now, events) {
            let scan_at = now + SCAN_AFTER;
            self.scan_at = Some(self.scan_at.map_or(scan_at, |earlier| earlier.min(scan_at)));
            found
        } else {
            self.scan(now)?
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
        let mut totals = Totals::of(counted.flat_map(|(_, file)| &file.manifests));
        for (name, version) in found {
            let Some(version) = version else { continue };
            let path = root.join(&name);
            let entry = by_name.entry(Arc::from(name.as_str()));
            let shared = Arc::clone(entry.key());
            let file = entry.or_default();
            file.gone = None;
            let before = Totals::of(&file.manifests);
            file.update(now, events, &path, &shared, version, reader);
            if !is_status(&name) {
                totals.replace(before, Totals::of(&file.manifests));
            }
            totals.check()?;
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
        // A Service that is deleted together with its status keeps that, or the controller would write it again.
        for (name, file) in self.by_name.iter_mut().filter(|(_, file)| file.gone.is_none()) {
            if is_status(name) {
                statuses.extend(file.manifests.iter().filter_map(Manifest::service_status));
            } else {
                files.push(file);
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
            if self.folders.contains_key(name) || !self.folders.contains_key(folder) {
                return None;
            }
            changed.insert(name.to_owned(), path.clone());
        }
        let stat = |(name, path): (String, PathBuf)| match fresh_metadata(&path) {
            Ok(metadata) if metadata.is_file() => Some((name, Some(FileVersion::from(&metadata)))),
            Ok(_) => None,
            Err(error) if is_outage(&error) => None,
            // An inaccessible file counts as deleted.
            Err(_) => Some((name, None)),
        };
        changed.into_iter().map(stat).collect()
    }

    /// Present versions of all files, deleted ones included.
    fn scan(&mut self, now: Instant) -> io::Result<FileVersions> {
        let mut scan = Scan::new(&self.root, self.reader.component.uses_pool_counters());
        scan.folder(&self.root, "", 0)?;
        // A mount point without its file system is an empty folder.
        let device = |folders: &BTreeMap<String, FileVersion>| folders.get("").map(|root| root.device);
        let is_empty = scan.found.keys().all(|name| is_status(name));
        if is_empty && !self.by_name.is_empty() && device(&scan.folders) != device(&self.folders) {
            return Err(unmounted());
        }

        let outside = scan.leads_outside.then(|| now + SCAN_OUTSIDE);
        // inotify has no events of what appears in a new folder before that is watched.
        let new = !self.folders.is_empty() && scan.folders.keys().any(|name| !self.folders.contains_key(name));
        // A folder can change again within the resolution of its times.
        let mut changed = scan.folders.iter().filter(|(name, version)| self.folders.get(*name) != Some(version));
        let again = changed.any(|(_, version)| version.is_coarse()).then(|| now + POLL);
        self.scan_at = new.then(|| now + SCAN_AFTER).into_iter().chain(outside).chain(again).min();
        if scan.found.keys().filter(|name| !is_status(name)).count() > MAX_OBJECTS {
            return Err(too_many_objects());
        }
        (self.unreadable, self.misnamed, self.folders) = (scan.unreadable, scan.misnamed, scan.folders);
        let mut found = scan.found;
        found.retain(|name, _| !self.excluded.iter().any(|path| self.root.join(name).starts_with(path)));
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
            let rest = file.candidate.as_ref().map(|candidate| candidate.1);
            [rest, file.gone.map(|since| since + DELETION_GRACE)]
        });
        let first = deadlines.flatten().chain(self.scan_at).chain(self.poll_at).min()?;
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
            object: ObjectRef::new("File", "", self.reader.prefix.clone() + name),
            place: self.reader.prefix.clone() + name,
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
        let known = self.candidate.as_deref().filter(|(known, _)| *known == version);
        // A file can change twice within the resolution of its times, so one that was just closed is read again.
        if self.version == Some(version) && !events.settled.contains(path) && known.is_none() {
            self.candidate = None;
            return;
        }
        // Status files are renamed into place, so they are always complete.
        let is_reported = events.scan || events.touched.contains(path) || is_status(name);
        let debounce = if is_reported { DEBOUNCE } else { DEBOUNCE_UNREPORTED };
        let due = known.map_or(now + debounce, |(_, due)| *due);
        self.candidate = Some(Box::new((version, due)));
        if events.open.contains(path) && !events.all {
            // Closing the file will cause another event.
            self.candidate = None;
            return;
        }
        // A file is empty between the opening and the first write of a program that replaces its content.
        let emptied = version.size == 0 && !self.manifests.is_empty();
        if events.all || now >= due || (settled && !emptied) {
            self.read(now, events, path, name, version, reader);
        }
    }

    fn read(
        &mut self,
        now: Instant,
        events: &FileEvents,
        path: &Path,
        name: &Arc<str>,
        version: FileVersion,
        reader: &mut Reader,
    ) {
        let result = read(path, name, &self.manifests, reader);
        if let Err(error @ ReadError::Io(cause)) = &result
            && is_outage(cause)
        {
            self.problem = Some(Box::new(error.problem(name)));
            self.candidate = Some(Box::new((version, now + POLL)));
            return;
        }
        // The next refresh reads a file that has changed since the scan. Until then the last content stays. At the start there is none,
        // and a first state without the file would look as if its objects did not exist.
        let Ok(metadata) = fs::metadata(path) else { return };
        let is_first_state = events.all && self.version.is_none();
        if FileVersion::from(&metadata) != version && !is_first_state {
            return;
        }

        let before = self.version.replace(version);
        // Read once more when a change of the same size can no longer have the same times.
        let again = version.is_coarse() && before != Some(version);
        self.candidate = again.then(|| Box::new((version, now + POLL)));
        match result {
            Ok(manifests) => {
                self.manifests = manifests;
                self.problem = None;
            }
            // A status file that another program corrupted is rewritten.
            Err(_) if is_status(name) && before.is_some() && (before != Some(version) || self.problem.is_none()) => {
                self.manifests = Box::default();
                self.problem = None;
            }
            Err(error) => self.problem = Some(Box::new(error.problem(&reader.qualified(name)))),
        }
    }
}

/// A scan of all folders.
#[derive(Debug)]
struct Scan<'a> {
    root: &'a Path,
    counters: bool,
    found: FileVersions,
    visited: BTreeSet<(u64, u64)>,
    folders: BTreeMap<String, FileVersion>,
    unreadable: Vec<Problem>,
    /// Files whose names resemble those of manifests, but which are not read.
    misnamed: Vec<String>,
    /// Whether a link leads out of the directory, or to a missing target.
    leads_outside: bool,
}

// === impl Scan ===

impl<'a> Scan<'a> {
    fn new(root: &'a Path, counters: bool) -> Self {
        let (found, visited, folders) = (FileVersions::new(), BTreeSet::new(), BTreeMap::new());
        let (unreadable, misnamed) = (Vec::new(), Vec::new());
        Self { root, counters, found, visited, folders, unreadable, misnamed, leads_outside: false }
    }

    fn folder(&mut self, folder: &Path, prefix: &str, depth: usize) -> io::Result<()> {
        let metadata = fresh_metadata(folder)?;
        if !self.visited.insert((metadata.dev(), metadata.ino())) {
            return Ok(());
        }
        self.folders.insert(prefix.to_owned(), FileVersion::from(&metadata));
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
            let metadata = match fs::metadata(entry.path()) {
                Ok(metadata) => metadata,
                Err(error) if is_outage(&error) => return Err(error),
                Err(_) => continue,
            };
            if metadata.is_dir() && depth < MAX_DEPTH {
                match self.folder(&entry.path(), &name, depth + 1) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) if is_outage(&error) => return Err(error),
                    Err(error) => {
                        let message =
                            format!("cannot be read: {error}; fix its permissions, or move it out of the directory");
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

#[cfg(test)]
#[path = "files_tests.rs"]
mod tests;
