//! The gossip encryption keys: read from a file, and reloaded when it changes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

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
    /// No file was specified.
    #[error(
        "there is no key for gossip; set --gossip-key-file to a file with the encryption key, for example from \
         `head -c 32 /dev/urandom | base64`"
    )]
    None,
}

/// The file with the keys.
#[derive(Debug, Clone)]
pub(super) enum KeySource {
    /// A file with a key on each line.
    File(PathBuf),
    /// The file `secretkey` of MetalLB's memberlist Secret.
    Secret(PathBuf),
}

// === impl KeySource ===

impl KeySource {
    pub(super) fn new(file: Option<&PathBuf>, secret: Option<&PathBuf>) -> Result<Self, KeysError> {
        match (file, secret) {
            (Some(file), _) => Ok(Self::File(file.clone())),
            (None, Some(folder)) => Ok(Self::Secret(folder.join("secretkey"))),
            (None, None) => Err(KeysError::None),
        }
    }

    fn path(&self) -> &Path {
        match self {
            Self::File(path) | Self::Secret(path) => path,
        }
    }

    /// Reads the keys.
    pub(super) fn read(&self) -> Result<KeyRing, KeysError> {
        match self {
            Self::File(path) => Ok(KeyRing::from_file(path)?),
            Self::Secret(path) => {
                let failed = |source| KeysError::File(KeyFileError::Read { path: path.clone(), source });
                let secret = fs::read(path).map_err(failed)?;
                Ok(Key::derive(&secret).map_err(|error| KeysError::Secret(path.clone(), error))?.into())
            }
        }
    }

    /// Publishes new keys until `shutdown`. If the file becomes invalid, the last valid keys stay.
    pub(super) fn follow(self, tasks: &TaskTracker, shutdown: CancellationToken) -> watch::Receiver<Option<KeyRing>> {
        let (sender, receiver) = watch::channel(None);
        tasks.spawn(async move {
            let mut known = tokio::fs::read(self.path()).await.ok();
            let mut previous = self.read().ok();
            let mut reported = false;
            loop {
                tokio::select! {
                    biased;
                    () = shutdown.cancelled() => return,
                    () = tokio::time::sleep(POLL_INTERVAL) => {}
                }
                let found = tokio::fs::read(self.path()).await.ok();
                if found.is_none() || found == known {
                    continue;
                }
                match self.read() {
                    Ok(ring) => {
                        let (encrypts, accepted) = (KeyRing::STEP.as_secs(), 2 * KeyRing::STEP.as_secs());
                        if previous.is_none_or(|previous| ring.contains_primary_of(&previous)) {
                            tracing::info!(
                                keys = ring.len(),
                                "gossip encryption keys replaced; removed ones are accepted for {accepted} s more"
                            );
                        } else {
                            tracing::info!(
                                keys = ring.len(),
                                "gossip encryption keys replaced; the old one encrypts for {encrypts} s more and \
                                 is accepted for {accepted} s, so that all nodes get the new one meanwhile"
                            );
                        }
                        (known, reported, previous) = (found, false, Some(ring.clone()));
                        if sender.send(Some(ring)).is_err() {
                            return;
                        }
                    }
                    // The file may be half written.
                    Err(error) if !reported => {
                        reported = true;
                        tracing::error!(
                            error = ferrolb_daemon::error_chain(&error),
                            "the gossip keys cannot be read; the last valid ones stay"
                        );
                    }
                    Err(_) => {}
                }
            }
        });
        receiver
    }
}
