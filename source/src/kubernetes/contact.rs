//! The check of the API server. At rest it costs no request: the answers to HTTP/2 PING frames show that the connection works.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, Client};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::retry;
use crate::source::Source;

/// Interval of PING frames on a connection that is checked.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Silence after which a request is sent, as it has to be behind a proxy that speaks HTTP/1.1; and the timeout of that request.
const SILENCE: Duration = Duration::from_millis(2500);
const TIMEOUT: Duration = Duration::from_millis(1500);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The time at which a client has last received anything.
#[derive(Debug, Clone)]
pub struct LastContact(Arc<Mutex<Instant>>);

/// A connection that keeps a [`LastContact`] up to date.
pub(super) struct Monitored<T>(pub(super) T, pub(super) Option<LastContact>);

impl Default for LastContact {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }
}

impl LastContact {
    /// Publishes why the source cannot follow the endpoints, or `None`, until the future is dropped.
    pub async fn check(self, client: Client, source: Source, failure: watch::Sender<Option<String>>) {
        let slices = Api::<EndpointSlice>::namespaced(client.clone(), &source.cluster.borrow().namespace);
        let mut refusal = None;
        loop {
            if self.silence() >= SILENCE
                && let Ok(result) = timeout(TIMEOUT, client.apiserver_version()).await
                && result.as_ref().err().is_none_or(|error| retry::status(error).is_some())
            {
                self.renew();
            }
            let is_silent = self.silence() >= SILENCE;

            // A watch may back off for half a minute, and all nodes have to notice a common recovery sooner.
            if !is_silent && (source.failures.take_refusal() || refusal.is_some()) {
                let listed = timeout(TIMEOUT, slices.list_metadata(&ListParams::default().match_any())).await;
                let error = listed.ok().and_then(Result::err);
                let status = error.as_ref().and_then(retry::status).filter(|status| status.code != 429);
                refusal = status.map(|status| format!("the server refuses EndpointSlices with status {}", status.code));
            }

            let current = if is_silent { Some("the server does not answer".to_owned()) } else { refusal.clone() };
            let pause = if current.is_some() { RETRY_INTERVAL } else { SILENCE.saturating_sub(self.silence()) };
            failure.send_if_modified(|before| std::mem::replace(before, current.clone()) != current);
            sleep(pause).await;
        }
    }

    fn renew(&self) {
        *self.0.lock() = Instant::now();
    }

    fn silence(&self) -> Duration {
        self.0.lock().elapsed()
    }
}

impl<T: Read + Unpin> Read for Monitored<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.0).poll_read(cx, buffer);
        if let (Poll::Ready(Ok(())), Some(contact)) = (&result, &self.1) {
            contact.renew();
        }
        result
    }
}

impl<T: Write + Unpin> Write for Monitored<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl<T: Connection> Connection for Monitored<T> {
    fn connected(&self) -> Connected {
        self.0.connected()
    }
}
