//! Certificate from the files `tls.crt` and `tls.key`, such as a mounted Secret, reloaded when they change.

use std::path::{Path, PathBuf};
use std::time::Duration;

use thiserror::Error;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::tls::identity::{Identity, IdentityError};

/// Time between two reads of the files. The kubelet takes up to a minute to update a mounted Secret.
const INTERVAL: Duration = Duration::from_secs(10);

/// Reason why the certificate and its key cannot be loaded from the files.
#[derive(Debug, Error)]
enum FileError {
    #[error("cannot read {}", path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("{} and {} are not a valid certificate and private key", dir.join("tls.crt").display(), dir.join("tls.key").display())]
    Identity {
        dir: PathBuf,
        #[source]
        source: IdentityError,
    },
}

/// Reloads the certificate when the files change.
#[derive(Debug)]
pub struct Reloader {
    dir: PathBuf,
    identity: watch::Sender<Option<Identity>>,
    /// Last error that was logged.
    logged: String,
}

/// A reloader of `tls.crt` and `tls.key` (PEM) in `dir`, and the channel with its newest certificate; `None` until the first one is loaded.
pub fn follow(dir: &Path) -> (Reloader, watch::Receiver<Option<Identity>>) {
    let (identity, receiver) = watch::channel(None);
    (Reloader { dir: dir.to_owned(), identity, logged: String::new() }, receiver)
}

// === impl Reloader ===

impl Reloader {
    /// Runs until `shutdown`. An error is logged once, and the last certificate stays in use.
    pub async fn run(mut self, shutdown: CancellationToken) {
        loop {
            match read(&self.dir).await {
                Ok(identity) => self.publish(identity),
                Err(error) => self.log(&error),
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(INTERVAL) => {}
            }
        }
    }

    fn publish(&mut self, identity: Identity) {
        self.logged.clear();
        let changed = self.identity.send_if_modified(|current| {
            let changed = current.as_ref() != Some(&identity);
            *current = Some(identity);
            changed
        });
        if changed {
            tracing::info!(dir = %self.dir.display(), "certificate loaded");
        }
    }

    fn log(&mut self, error: &FileError) {
        let text = crate::error_chain(error);
        if text != self.logged {
            tracing::warn!(error = error as &dyn std::error::Error, "cannot load a new certificate");
            self.logged = text;
        }
    }
}

async fn read(dir: &Path) -> Result<Identity, FileError> {
    let file = async |name: &str| {
        let path = dir.join(name);
        tokio::fs::read(&path).await.map(ferrolb_text::to_utf8).map_err(|source| FileError::Read { path, source })
    };
    let (chain, key) = (file("tls.crt").await?, file("tls.key").await?);
    Identity::from_pem(&chain, &key).map_err(|source| FileError::Identity { dir: dir.to_owned(), source })
}
