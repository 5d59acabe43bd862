//! Status of objects where the source is a directory: one YAML file for each object below `PATH/status/`, replaced
//! atomically, and events as lines of JSON.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::iter;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ferrolb_api::v1alpha1::{BGPSessionStatusStatus, NodeNetworkSpec};
use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::Kind;
use jiff::Timestamp;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};

use super::remote::unmounted;
use crate::event::{Event, WriteError};
use crate::object::ObjectKey;
use crate::service_status::ServiceStatus;
use crate::status_objects::{ServiceAnnouncement, session_name};

/// Name of the folder for status files, below the directory of the manifests.
pub(super) const STATUS: &str = "status";
/// Size in bytes at which `events.jsonl` is renamed to `events.jsonl.1`.
const EVENTS_LIMIT: u64 = 1 << 20;

/// Number of attempts to lock `events.jsonl`. A line is then written without the lock, which a stopped process may hold for ever.
const LOCK_ATTEMPTS: usize = 100;

/// Suffix of temporary files, which are renamed when they are complete.
const TEMPORARY: &str = ".tmp";
/// Age at which a temporary file is considered a leftover of a killed process, and removed.
const ABANDONED: Duration = Duration::from_secs(3600);

/// Suffix of the empty file whose time says since when the object of a status file is missing. Like temporary files it is hidden.
const MISSING: &str = ".gone";

/// Writes status files and events into a directory.
#[derive(Debug)]
pub(crate) struct StatusDirectory {
    root: PathBuf,
    /// Device of the directory of the manifests at the start.
    device: Option<u64>,
    /// Open handles of locked directories. The kernel releases the locks when the process ends, after a crash too.
    locks: Mutex<Vec<File>>,
}

// === impl StatusDirectory ===

impl StatusDirectory {
    pub(crate) fn new(path: &Path) -> Self {
        let device = fs::metadata(path).ok().map(|metadata| metadata.dev());
        Self { root: path.join(STATUS), device, locks: Mutex::new(Vec::new()) }
    }

    /// Fails if the directory has become a bare mount point. Status there would be lost, and FUSE mounts nothing on a folder with files.
    fn check_mounted(&self) -> io::Result<()> {
        let Some(directory) = self.root.parent().filter(|_| !self.root.exists()) else { return Ok(()) };
        let Ok(metadata) = fs::metadata(directory) else { return Ok(()) };
        let has_moved = self.device.is_some_and(|device| device != metadata.dev());
        if has_moved && fs::read_dir(directory)?.next().is_none() { Err(unmounted()) } else { Ok(()) }
    }

    /// Removes temporary files that killed processes have left. Failures are logged.
    pub(crate) fn sweep(&self) {
        #[expect(clippy::disallowed_methods, reason = "compares the age of files with the clock")]
        let now = SystemTime::now();
        match sweep(&self.root, now) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::debug!(
                    error = &error as &dyn std::error::Error,
                    "temporary status files could not be removed"
                );
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// Locks the directory against another `component`, such as a second controller. The lock is on the directory of the
    /// manifests, as `status/` may be removed.
    ///
    /// # Errors
    /// Another process has the lock.
    pub(crate) fn lock(&self, component: &str) -> Result<(), WriteError> {
        let path = self.root.parent().unwrap_or(&self.root);
        let failed = |source: io::Error| WriteError::io(path.display().to_string(), source);
        let taken = || {
            let message = format!("another {component} works on this directory; stop one of them");
            failed(io::Error::new(io::ErrorKind::AddrInUse, message))
        };

        let directory = File::open(path).map_err(failed)?;
        match directory.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(taken()),
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }

        // NFS and SMB show a lock to other hosts only if it is on a file that is open for writing (flock(2)). The directory itself may be
        // read-only, or its file system without locks.
        let file = OpenOptions::new().create(true).append(true).open(path.join(format!(".{component}.lock")));
        if let Ok(file) = &file
            && let Err(TryLockError::WouldBlock) = file.try_lock()
        {
            return Err(taken());
        }
        self.locks.lock().extend(iter::once(directory).chain(file));
        Ok(())
    }

    pub(crate) fn write_service(&self, key: &ObjectKey, status: &ServiceStatus) -> Result<(), WriteError> {
        let mut annotations = BTreeMap::from(status.annotations());
        annotations.retain(|_, value| value.is_some());
        let ips = &status.ips;
        let balancer = if ips.is_empty() {
            json!({})
        } else {
            json!({ "ingress": ips.iter().map(|ip| json!({ "ip": ip })).collect::<Vec<_>>() })
        };
        let status = json!({ "loadBalancer": balancer });
        self.write(Kind::Service, key, &json!(annotations), ("status", &status))
    }

    pub(crate) fn write_pool(&self, key: &ObjectKey, status: IPAddressPoolStatus) -> Result<(), WriteError> {
        self.write(Kind::IpAddressPool, key, &json!({}), ("status", &json!(status)))
    }

    pub(crate) fn write_node_network(&self, key: &ObjectKey, spec: &NodeNetworkSpec) -> Result<(), WriteError> {
        self.write(Kind::NodeNetwork, key, &json!({}), ("spec", &json!(spec)))
    }

    /// Writes the status of a Service that a node announces; `places` are the interfaces or the BGP peers.
    pub(crate) fn write_announcement(
        &self,
        announcement: &ServiceAnnouncement<'_>,
        places: &[String],
    ) -> Result<(), WriteError> {
        let key = ObjectKey::new(announcement.namespace, announcement.name());
        self.write(announcement.kind(), &key, &json!({}), ("status", &announcement.status(places)))
    }

    /// Removes the status of an announced Service, unless another node has written it since.
    pub(crate) fn remove_announcement(&self, announcement: &ServiceAnnouncement<'_>) -> Result<(), WriteError> {
        let file = format!("{}.yaml", announcement.name());
        let path = self.folder(announcement.kind()).join(announcement.namespace).join(file);
        let remove = || -> io::Result<()> {
            let status = ferrolb_text::yaml::document(&ferrolb_text::read(&path)?).map_err(io::Error::other)?;
            if status.pointer("/status/node").and_then(Value::as_str) == Some(announcement.node) {
                fs::remove_file(&path)?;
            }
            Ok(())
        };
        match remove() {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(WriteError::io(path.display().to_string(), source))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn write_bgp_session(
        &self,
        namespace: &str,
        session: &BGPSessionStatusStatus,
    ) -> Result<(), WriteError> {
        let key = ObjectKey::new(namespace, session_name(&session.node, &session.peer));
        self.write(Kind::BgpSessionStatus, &key, &json!({}), ("status", &json!(session)))
    }

    pub(crate) fn remove_bgp_session(&self, namespace: &str, node: &str, peer: &str) -> Result<(), WriteError> {
        let file = format!("{}.yaml", session_name(node, peer));
        let path = self.folder(Kind::BgpSessionStatus).join(namespace).join(file);
        remove(&path).map_err(|source| WriteError::io(path.display().to_string(), source))
    }

    fn folder(&self, kind: Kind) -> PathBuf {
        self.root.join(kind.info().plural)
    }

    /// Writes an object with one part: its status, or its spec.
    fn write(
        &self,
        kind: Kind,
        key: &ObjectKey,
        annotations: &Value,
        (part, content): (&str, &Value),
    ) -> Result<(), WriteError> {
        let mut metadata = json!({ "name": key.name, "namespace": key.namespace });
        if annotations.as_object().is_some_and(|map| !map.is_empty())
            && let Some(map) = metadata.as_object_mut()
        {
            map.insert("annotations".to_owned(), annotations.clone());
        }
        let (version, name) = (kind.api_version(), kind.info().kind);
        let object = json!({ "apiVersion": version, "kind": name, "metadata": metadata, part: content });
        self.check_mounted()
            .and_then(|()| replace(&self.folder(kind).join(&*key.namespace), &key.name, &object))
            .map_err(|source| WriteError::io(format!("the status of {name} {key}"), source))
    }

    /// Removes the status files of this kind for which `exists` has returned false for the time `grace`.
    pub(crate) fn retain(
        &self,
        kind: Kind,
        grace: Duration,
        exists: &dyn Fn(&ObjectKey) -> bool,
    ) -> Result<(), WriteError> {
        let folder = self.folder(kind);
        retain(&folder, grace, exists).map_err(|source| WriteError::io(folder.display().to_string(), source))
    }

    /// Appends an event as one line in one write, so that lines of several processes do not mix.
    pub(crate) fn append_event(&self, event: &Event) -> Result<(), WriteError> {
        #[derive(Serialize)]
        struct Line<'a> {
            time: String,
            #[serde(flatten)]
            event: &'a Event,
        }
        let path = self.root.join("events.jsonl");
        let append = || -> io::Result<()> {
            self.check_mounted()?;
            fs::create_dir_all(&self.root)?;
            if fs::metadata(&path).is_ok_and(|metadata| metadata.len() >= EVENTS_LIMIT) {
                match fs::rename(&path, self.root.join("events.jsonl.1")) {
                    // Another process has renamed it.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    other => other?,
                }
            }
            let time = Timestamp::now().to_string();
            let mut line = serde_json::to_vec(&Line { time, event })?;
            line.push(b'\n');
            let mut file = OpenOptions::new().create(true).append(true).open(&path)?;
            // NFS cannot append atomically (open(2)), so hosts would overwrite each other's lines without a lock.
            for _ in 0..LOCK_ATTEMPTS {
                if !matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
                    break;
                }
            }
            file.write_all(&line)
        };
        append().map_err(|source| WriteError::io(path.display().to_string(), source))
    }
}

/// Writes `object` as `NAME.yaml`. The file is replaced by a rename, so readers see the old content or the new one.
fn replace(folder: &Path, name: &str, object: &Value) -> io::Result<()> {
    create_folder(folder)?;
    // Random, since hosts that share the directory may have equal process IDs, and short enough for any file system.
    let prefix: String = name.chars().take(100).collect();
    let temporary = folder.join(format!(".{prefix}.{:08x}{TEMPORARY}", rand::random::<u32>()));
    let text = serde_yaml::to_string(object).map_err(io::Error::other)?;
    let written =
        write_synced(&temporary, &text).and_then(|()| fs::rename(&temporary, folder.join(format!("{name}.yaml"))));
    if written.is_err() {
        // The next attempt has another name.
        drop(fs::remove_file(&temporary));
    }
    written?;
    sync(folder)
}

fn write_synced(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(text.as_bytes())?;
    // An assigned address has to survive a power failure.
    file.sync_all()
}

/// Creates a folder and its missing parents, and syncs them to disk.
fn create_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let missing: Vec<&Path> = folder.ancestors().take_while(|folder| !folder.is_dir()).collect();
    fs::create_dir_all(folder)?;
    missing.into_iter().filter_map(Path::parent).try_for_each(sync)
}

/// Syncs a folder to disk, so that new and renamed files in it survive a power failure.
fn sync(folder: &Path) -> io::Result<()> {
    match File::open(folder)?.sync_all() {
        // Some network file systems cannot sync a folder.
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => Ok(()),
        other => other,
    }
}

/// Removes temporary files older than [`ABANDONED`] below `folder`.
fn sweep(folder: &Path, now: SystemTime) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            sweep(&entry.path(), now)?;
            continue;
        }
        let name = entry.file_name();
        let temporary = name.to_str().is_some_and(|name| name.starts_with('.') && name.ends_with(TEMPORARY));
        let age = now.duration_since(metadata.modified()?).unwrap_or_default();
        if temporary && age > ABANDONED {
            // Another process may have removed the file already.
            drop(fs::remove_file(entry.path()));
        }
    }
    Ok(())
}

fn retain(folder: &Path, grace: Duration, exists: &dyn Fn(&ObjectKey) -> bool) -> io::Result<()> {
    let namespaces = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    for namespace in namespaces {
        let namespace = namespace?;
        let Ok(files) = fs::read_dir(namespace.path()) else { continue };
        for file in files {
            let file = file?;
            let (file_name, namespace) = (file.file_name(), namespace.file_name());
            let (Some(file_name), Some(namespace)) = (file_name.to_str(), namespace.to_str()) else { continue };
            let path = file.path();
            if let Some(name) = file_name.strip_prefix('.').and_then(|name| name.strip_suffix(MISSING)) {
                if exists(&ObjectKey::new(namespace, name)) || !path.with_file_name(format!("{name}.yaml")).exists() {
                    remove(&path)?;
                }
            } else if let Some(name) = file_name.strip_suffix(".yaml").filter(|name| !name.starts_with('.'))
                && !exists(&ObjectKey::new(namespace, name))
            {
                let marker = path.with_file_name(format!(".{name}{MISSING}"));
                if grace.is_zero() || age(&marker)? >= grace {
                    remove(&path)?;
                    remove(&marker)?;
                }
            }
        }
    }
    Ok(())
}

/// The age of a marker, which is created if it is missing.
fn age(marker: &Path) -> io::Result<Duration> {
    let metadata = fs::metadata(marker).or_else(|_| File::create(marker)?.metadata())?;
    #[expect(clippy::disallowed_methods, reason = "compares the age of files with the clock")]
    let now = SystemTime::now();
    Ok(now.duration_since(metadata.modified()?).unwrap_or_default())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
