//! Watch of a directory. A change is read at once; changes that arrive meanwhile are batched.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use ferrolb_config::{ObjectRef, Problem};
use ferrolb_text::yaml;
use notify::event::{AccessKind, AccessMode, CreateKind, ModifyKind, RenameMode};
use notify::{EventKind, RecursiveMode, Watcher};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::files::{FileEvents, Files, is_read};
use super::load::{canonical, combine, files};
use crate::cluster::Cluster;
use crate::component::Component;
use crate::location::SourceError;

/// Capacity of the queue of events. When it is full all files are scanned, so no change is lost.
const PENDING_EVENTS: usize = 4096;
/// Symbolic link that the kubelet swaps to update a mounted ConfigMap or Secret atomically.
const DATA_LINK: &str = "..data";

/// Publishes the states of the directory until `shutdown`. The first state is read before this function returns.
///
/// # Errors
/// The directory cannot be read or watched.
pub(super) fn watch(
    path: &Path,
    namespace: Option<String>,
    component: Component,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> Result<watch::Receiver<Arc<Cluster>>, SourceError> {
    let (events, mut pending) = mpsc::channel(PENDING_EVENTS);
    let overflow = Arc::new(AtomicBool::new(false));
    let (root, counters) = (canonical(path)?, component.uses_pool_counters());
    let watcher =
        watcher(&root, counters, events, Arc::clone(&overflow)).map_err(|e| SourceError::Watch(path.to_owned(), e))?;
    let mut files = files(path, component)?;
    let mut seen = FileEvents { all: true, ..FileEvents::default() };
    // The watcher starts before the first read, so no change is missed.
    files.refresh(now(), &seen).map_err(|error| SourceError::Directory(path.to_owned(), error))?;
    seen.all = false;
    let (sender, receiver) = watch::channel(Arc::new(combine(std::slice::from_ref(&files), namespace.as_deref())));
    let mut publisher = Publisher { files, namespace, sender, root: root.clone(), failure: None };
    tasks.spawn(async move {
        let _watcher = watcher;
        loop {
            let deadline = publisher.files.next_deadline();
            let first = tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                event = pending.recv() => match event {
                    Some(event) => Some(event),
                    None => return,
                },
                () = sleep_until(deadline), if deadline.is_some() => None,
            };
            let mut relevant = first.is_none();
            for event in first.into_iter().chain(std::iter::from_fn(|| pending.try_recv().ok())) {
                relevant |= record_event(&mut seen, &event, &root, counters);
            }
            if overflow.swap(false, Ordering::SeqCst) {
                // Close events may be lost too, so open files are read once they have been unchanged for a while.
                seen.open.clear();
                (relevant, seen.scan) = (true, true);
            }
            if !relevant {
                continue;
            }

            // Not on this thread: a network file system blocks for as long as its server is away.
            let refreshing = tokio::task::spawn_blocking(move || {
                publisher.refresh(&seen);
                (publisher, seen.open)
            });
            let Some(Ok((refreshed, open))) = shutdown.run_until_cancelled(refreshing).await else { return };
            publisher = refreshed;
            seen = FileEvents { open, scan: publisher.failure.is_some(), ..FileEvents::default() };
        }
    });
    Ok(receiver)
}

/// The files of a directory, and the channel of their states.
struct Publisher {
    files: Files,
    root: PathBuf,
    namespace: Option<String>,
    sender: watch::Sender<Arc<Cluster>>,
    /// Reason why the last refresh failed.
    failure: Option<Problem>,
}

// === impl Publisher ===

impl Publisher {
    /// Reads the changed files and publishes the state if it is different. If they cannot be read, the last state stays, with a problem.
    fn refresh(&mut self, seen: &FileEvents) {
        match self.files.refresh(now(), seen) {
            Ok(false) => {}
            Ok(true) => {
                self.failure = None;
                self.publish(combine(std::slice::from_ref(&self.files), self.namespace.as_deref()));
            }
            Err(error) => {
                let folder = ObjectRef::new("Folder", "", self.root.display().to_string());
                let problem =
                    Problem::new(folder, "", "", format!("cannot be read: {error}; the last state stays active"));
                if self.failure.as_ref() == Some(&problem) {
                    return;
                }
                tracing::error!(
                    error = &error as &dyn std::error::Error,
                    "manifests not read; the last state stays active"
                );
                let mut cluster = Cluster::clone(&self.sender.borrow());
                cluster.problems.retain(|known| Some(known) != self.failure.as_ref());
                cluster.problems.push(problem.clone());
                self.failure = Some(problem);
                self.publish(cluster);
            }
        }
    }

    fn publish(&self, mut cluster: Cluster) {
        self.sender.send_if_modified(|current| {
            // Share an unchanged configuration with the previous state, so that it is not parsed again.
            if cluster.resources == current.resources {
                cluster.resources = current.resources.clone();
            }
            let changed = **current != cluster;
            if changed {
                *current = Arc::new(cluster);
            }
            changed
        });
    }
}

fn watcher(
    root: &Path,
    counters: bool,
    events: mpsc::Sender<notify::Event>,
    overflow: Arc<AtomicBool>,
) -> notify::Result<notify::RecommendedWatcher> {
    let below = root.to_owned();
    let mut watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
        let event = event.unwrap_or_else(|_lost| notify::Event::new(EventKind::Other));
        // Events of files that ferrolb only writes are dropped here.
        let general = event.paths.is_empty() || event.need_rescan();
        let relevant = (general || event.paths.iter().any(|path| is_relevant(path, &below, counters)))
            && match event.kind {
                EventKind::Access(kind) => kind == AccessKind::Close(AccessMode::Write),
                // Both names had events of their own before.
                EventKind::Modify(ModifyKind::Name(RenameMode::Both)) => false,
                EventKind::Any
                | EventKind::Create(_)
                | EventKind::Modify(_)
                | EventKind::Remove(_)
                | EventKind::Other => true,
            };
        if relevant && events.try_send(event).is_err() {
            overflow.store(true, Ordering::SeqCst);
        }
    })?;
    watcher.watch(root, RecursiveMode::Recursive)?;
    Ok(watcher)
}

/// Whether a change at `path` can be relevant.
fn is_relevant(path: &Path, root: &Path, counters: bool) -> bool {
    is_data_link(path) || is_watched(path, root, counters)
}

fn is_data_link(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name == DATA_LINK)
}

/// Whether the file or folder is read.
fn is_watched(path: &Path, root: &Path, counters: bool) -> bool {
    let name = path.strip_prefix(root).unwrap_or(path);
    let hidden = |part: &OsStr| part.to_str().is_some_and(|part| part.starts_with('.'));
    is_read(name, counters) && !name.iter().any(hidden)
}

/// Records an event in `seen`; returns whether the files have to be refreshed.
fn record_event(seen: &mut FileEvents, event: &notify::Event, root: &Path, counters: bool) -> bool {
    if event.need_rescan() || event.paths.is_empty() {
        seen.open.clear();
        seen.scan = true;
        return true;
    }
    let mut relevant = false;
    for path in &event.paths {
        if is_data_link(path) {
            seen.all = true;
            relevant = true;
        }
        if !is_watched(path, root, counters) {
            continue;
        }
        if yaml::is_named(path) {
            let counts = record_manifest_event(seen, event.kind, path);
            if counts {
                seen.touched.insert(path.clone());
            }
            relevant |= counts;
        } else {
            // Most likely a folder.
            (relevant, seen.scan) = (true, true);
        }
    }
    relevant
}

/// Records an event of a manifest file; returns whether the file may be ready to read.
fn record_manifest_event(seen: &mut FileEvents, kind: EventKind, path: &Path) -> bool {
    match kind {
        EventKind::Access(AccessKind::Close(AccessMode::Write))
        | EventKind::Modify(ModifyKind::Name(RenameMode::To)) => settle(seen, path),
        EventKind::Modify(ModifyKind::Data(_)) => {
            seen.open.insert(path.to_owned());
            seen.settled.remove(path);
            false
        }
        // A link is complete when it appears, and has no close event.
        EventKind::Create(CreateKind::File) if is_linked(path) => settle(seen, path),
        EventKind::Create(CreateKind::File) => {
            seen.open.insert(path.to_owned());
            false
        }
        EventKind::Remove(_) | EventKind::Modify(ModifyKind::Name(_)) => {
            seen.open.remove(path);
            true
        }
        EventKind::Any
        | EventKind::Access(_)
        | EventKind::Create(_)
        | EventKind::Modify(ModifyKind::Any | ModifyKind::Metadata(_) | ModifyKind::Other)
        | EventKind::Other => true,
    }
}

fn settle(seen: &mut FileEvents, path: &Path) -> bool {
    seen.open.remove(path);
    seen.settled.insert(path.to_owned());
    true
}

fn is_linked(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_symlink() || metadata.nlink() > 1)
}

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
fn now() -> Instant {
    Instant::now()
}

async fn sleep_until(deadline: Option<Instant>) {
    if let Some(deadline) = deadline {
        tokio::time::sleep_until(deadline.into()).await;
    }
}
