//! The gossip encryption keys: read from a file or from the Secret behind it, and reloaded when they change.

use std::error::Error as StdError;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use ferrolb_daemon::error_chain;
use ferrolb_gossip::driver::KeyFileError;
use ferrolb_gossip::{Key, KeyError, KeyRing};
use thiserror::Error;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Interval at which the file is polled. It is not watched, since a mounted Secret changes through a symbolic link higher up the path.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Error of reading the gossip encryption keys.
#[derive(Debug, Error)]
pub enum KeysError {
    /// The key file cannot be used.
    #[error(transparent)]
    File(#[from] KeyFileError),
    /// The Secret of a MetalLB installation cannot be used.
    #[error("{path}: the secret cannot be used", path = .0.display())]
    Secret(PathBuf, #[source] KeyError),
    /// The entry of the Secret that `--gossip-secret` names cannot be used.
    #[error("the entry {entry:?} of the Secret {name} holds no usable keys")]
    Entry {
        /// Name of the Secret.
        name: String,
        /// Key in the Secret's data.
        entry: String,
        /// Cause.
        #[source]
        source: Box<dyn StdError + Send + Sync>,
    },
    /// The Secret that `--gossip-secret` names does not exist, or lacks the entry.
    #[error("there is no Secret {name} with the entry {entry:?}")]
    NoEntry {
        /// Name of the Secret.
        name: String,
        /// Key in the Secret's data.
        entry: String,
    },
    /// No file was specified.
    #[error(
        "there is no key for gossip; set --gossip-key-file to a file with the encryption key, for example from \
         `(umask 077; head -c 32 /dev/urandom | base64 > FILE)`"
    )]
    None,
}

/// The keys of a speaker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Keys {
    /// The last valid keys; `None`: there have been none since the start.
    pub(super) ring: Option<KeyRing>,
    /// The error of the last reading.
    pub(super) error: Option<String>,
}

/// The format of a file or of a Secret's entry.
#[derive(Debug, Clone, Copy)]
enum Format {
    /// A key on each line.
    Lines,
    /// The random text of MetalLB's memberlist Secret.
    Memberlist,
}

/// The Secret that is mounted as the key file, as the API server has it.
#[derive(Debug, Clone)]
pub(super) struct Secret {
    pub(super) name: String,
    /// `None`: the entry has not been seen.
    pub(super) content: watch::Receiver<Option<Vec<u8>>>,
}

/// The file with the keys, and the Secret behind it.
#[derive(Debug, Clone)]
pub(super) struct KeySource {
    path: PathBuf,
    format: Format,
    /// `None` without `--gossip-secret`.
    pub(super) secret: Option<Secret>,
}

// === impl Keys ===

impl Keys {
    /// The keys after a reading.
    pub(super) fn after(&self, reading: Result<KeyRing, KeysError>) -> Self {
        match reading {
            Ok(ring) => Self { ring: Some(ring), error: None },
            Err(error) => Self { ring: self.ring.clone(), error: Some(error_chain(&error)) },
        }
    }

    fn log(&self, previous: &Self) {
        let Some(ring) = self.ring.as_ref().filter(|_| self.ring != previous.ring) else { return };
        let keys = ring.len();
        let encrypts = KeyRing::STEP.as_secs();
        let accepted = 2 * encrypts;
        match &previous.ring {
            None => tracing::info!(keys, "gossip encryption keys read; joining the other speakers"),
            Some(previous) if ring.contains_primary_of(previous) => {
                tracing::info!(
                    keys,
                    "gossip encryption keys replaced; removed ones are accepted for {accepted} s more"
                );
            }
            Some(_) => tracing::info!(
                keys,
                "gossip encryption keys replaced; the old one encrypts for {encrypts} s more and \
                 is accepted for {accepted} s, so that all nodes get the new one meanwhile"
            ),
        }
    }
}

// === impl KeysError ===

impl KeysError {
    /// Whether there are no keys at all, rather than invalid ones.
    fn is_absence(&self) -> bool {
        match self {
            Self::File(KeyFileError::Read { source, .. }) => source.kind() == io::ErrorKind::NotFound,
            Self::NoEntry { .. } | Self::None => true,
            Self::File(KeyFileError::Ring { .. }) | Self::Secret(..) | Self::Entry { .. } => false,
        }
    }
}

// === impl KeySource ===

impl KeySource {
    pub(super) fn new(file: Option<&PathBuf>, memberlist: Option<&PathBuf>) -> Result<Self, KeysError> {
        let (path, format) = match (file, memberlist) {
            (Some(file), _) => (file.clone(), Format::Lines),
            (None, Some(folder)) => (folder.join("secretkey"), Format::Memberlist),
            (None, None) => return Err(KeysError::None),
        };
        Ok(Self { path, format, secret: None })
    }

    /// The key in the Secret's data: a kubelet names the file after it.
    pub(super) fn entry(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Reads the keys. The Secret comes first, since a kubelet updates the file only about once a minute.
    pub(super) fn read(&self) -> Result<KeyRing, KeysError> {
        let Some(secret) = &self.secret else { return self.read_file() };
        let name = secret.name.clone();

        let content = secret.content.borrow().clone();
        if let Some(content) = content {
            return self.parse(content).map_err(|source| KeysError::Entry { name, entry: self.entry(), source });
        }
        match self.read_file() {
            Err(error) if error.is_absence() => Err(KeysError::NoEntry { name, entry: self.entry() }),
            result => result,
        }
    }

    fn read_file(&self) -> Result<KeyRing, KeysError> {
        let path = &self.path;
        match self.format {
            Format::Lines => Ok(KeyRing::from_file(path)?),
            Format::Memberlist => {
                let secret = fs::read(path).map_err(|source| KeyFileError::Read { path: path.clone(), source })?;
                Ok(Key::derive(&secret).map_err(|error| KeysError::Secret(path.clone(), error))?.into())
            }
        }
    }

    fn parse(&self, content: Vec<u8>) -> Result<KeyRing, Box<dyn StdError + Send + Sync>> {
        match self.format {
            Format::Lines => Ok(KeyRing::from_lines(&String::from_utf8_lossy(&ferrolb_text::to_utf8(content)))?),
            Format::Memberlist => Ok(Key::derive(&content)?.into()),
        }
    }

    /// Publishes each change after `first`, until `shutdown`. If the keys become invalid or are deleted, the last valid ones stay.
    pub(super) fn follow(self, first: Keys, tasks: &TaskTracker, shutdown: CancellationToken) -> watch::Receiver<Keys> {
        let (sender, receiver) = watch::channel(first);
        tasks.spawn(shutdown.run_until_cancelled_owned(self.publish(sender)));
        receiver
    }

    async fn publish(mut self, sender: watch::Sender<Keys>) {
        loop {
            self.wait().await;
            let source = self.clone();
            let Ok(result) = tokio::task::spawn_blocking(move || source.read()).await else { return };

            let previous = sender.borrow().clone();
            let keys = previous.after(result);
            if keys != previous {
                keys.log(&previous);
                sender.send_replace(keys);
            }
        }
    }

    /// Waits until the Secret has changed, or the file may have.
    async fn wait(&mut self) {
        let mut poll = std::pin::pin!(tokio::time::sleep(POLL_INTERVAL));
        let Some(secret) = &mut self.secret else { return poll.await };
        tokio::select! {
            Ok(()) = secret.content.changed() => {}
            () = &mut poll => {}
        }
    }
}
