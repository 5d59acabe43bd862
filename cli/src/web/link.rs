//! The connection to one speaker.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_speaker::admin::{Bgp, Details, Fault, FaultCode, Overview, Request, Response, Status};
use kube::Client;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;

use crate::bundle::SavedBundle;
use crate::speakers::{ExecError, MAX_ANSWER, Relay, Speaker};

/// The way to a speaker's answers.
pub(super) enum Link {
    Socket(PathBuf),
    /// The relay is `None` before the first request and after an error.
    Pod {
        client: Client,
        speaker: Box<Speaker>,
        relay: Box<Mutex<Option<Relay>>>,
    },
    Bundle {
        bundle: Arc<SavedBundle>,
        folder: String,
    },
}

impl Link {
    pub(super) fn pod(&self) -> Option<&Speaker> {
        if let Self::Pod { speaker, .. } = self { Some(speaker) } else { None }
    }

    /// The overview. For a bundle it is assembled from other answers, and has no revision.
    pub(super) async fn overview(&self, known: String, all: bool, timeout: Duration) -> Result<Overview, ExecError> {
        if !matches!(self, Self::Bundle { .. }) {
            return self.ask(&Request::Overview { known, all }, timeout).await;
        }

        let mut status: Status = self.ask(&Request::Status, timeout).await?;
        let bgp: Bgp = match self.ask(&Request::Bgp, timeout).await {
            Err(error @ ExecError::Failed(_)) if status.ready => return Err(error),
            result => result.unwrap_or_default(),
        };
        let moves = self.ask(&Request::Moves, timeout).await;
        // A version that reports no faults has no journal either.
        if let (Err(ExecError::Failed(reason)), Some(faults)) = (&moves, &mut status.faults) {
            faults.push(Fault::new(FaultCode::NotChecked, "Journal", format!("of {}", status.node), reason));
        }
        let moves = moves.unwrap_or_default();

        status.members.retain(|member| member.me);
        let details = Some(Details { addresses: std::mem::take(&mut status.services), moves });
        Ok(Overview { details, ..Overview::new(status, bgp.peers) })
    }

    pub(super) async fn ask<T: DeserializeOwned>(&self, request: &Request, timeout: Duration) -> Result<T, ExecError> {
        let answer = tokio::time::timeout(timeout, self.exchange(request)).await;
        answer.unwrap_or_else(|_elapsed| Err(ExecError::timed_out(timeout)))
    }

    async fn exchange<T: DeserializeOwned>(&self, request: &Request) -> Result<T, ExecError> {
        let text = serde_json::to_string(request)? + "\n";
        let line = match self {
            Self::Bundle { bundle, folder } => return bundle.answer(folder, request),
            Self::Socket(path) => through_socket(path, &text).await?,
            Self::Pod { client, speaker, relay } => through_relay(client, speaker, relay, &text).await?,
        };

        match serde_json::from_str(&line)? {
            Response::Ok(answer) => Ok(answer),
            Response::Error(message) => Err(ExecError::Refused(message)),
            Response::Unavailable(message) => Err(ExecError::Failed(message)),
        }
    }
}

async fn through_socket(path: &Path, request: &str) -> Result<String, ExecError> {
    let failed = |error: std::io::Error| {
        let is_stopped = [ErrorKind::NotFound, ErrorKind::ConnectionRefused].contains(&error.kind());
        ExecError::Failed(if is_stopped {
            "its speaker is not running".to_owned()
        } else {
            format!("its admin socket failed: {error}")
        })
    };
    let mut stream = UnixStream::connect(path).await.map_err(failed)?;
    stream.write_all(request.as_bytes()).await.map_err(failed)?;

    let mut line = String::new();
    BufReader::new(stream).take(MAX_ANSWER).read_line(&mut line).await.map_err(failed)?;
    if line.ends_with('\n') { Ok(line) } else { Err(ExecError::incomplete(&line)) }
}

async fn through_relay(
    client: &Client,
    speaker: &Speaker,
    relay: &Mutex<Option<Relay>>,
    request: &str,
) -> Result<String, ExecError> {
    let mut slot = relay.lock().await;
    // Taken out, so that a cancelled request cannot leave its response to the next one.
    let relay = match slot.take() {
        Some(relay) => relay,
        None => Relay::open(client, speaker).await?,
    };
    let (relay, line) = relay.exchange(request).await?;
    *slot = Some(relay);
    Ok(line)
}
