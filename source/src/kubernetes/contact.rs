//! The check of the API server. At rest it costs no request: the answers to HTTP/2 PING frames show that the connection works.
//!
//! A silent connection may lead to one crashed server of several. So new connections are tried, and if one works, the old ones are closed.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, Client, Config};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::retry;
use crate::source::Source;

/// Interval of PING frames on a connection that is checked.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Silence after which a request is sent, as it has to be behind a proxy that speaks HTTP/1.1; and the timeout of that request.
const SILENCE: Duration = Duration::from_millis(2500);
const TIMEOUT: Duration = Duration::from_millis(1500);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// New connections in one attempt. Each may reach the crashed server again, which stays an endpoint for up to 25 s.
const NEW_CONNECTIONS: usize = 4;

/// The contact of a client with the API server.
#[derive(Debug, Clone)]
pub struct LastContact {
    config: Arc<Config>,
    /// Makes a client with a connection of its own.
    new_client: fn(Config) -> kube::Result<Client>,
    /// The time at which the client has last received anything.
    received: Arc<Mutex<Instant>>,
    /// Closes the connections that the client has now.
    close: Arc<Mutex<CancellationToken>>,
}

/// A connection that keeps a [`LastContact`] up to date, and that the check can close.
pub(super) struct Monitored<T>(T, Option<(LastContact, Pin<Box<WaitForCancellationFutureOwned>>)>);

impl LastContact {
    pub(super) fn new(config: Config, new_client: fn(Config) -> kube::Result<Client>) -> Self {
        Self {
            config: Arc::new(config),
            new_client,
            received: Arc::new(Mutex::new(Instant::now())),
            close: Arc::default(),
        }
    }

    /// Publishes why the source cannot follow the endpoints, or `None`, until the future is dropped.
    pub async fn check(self, client: Client, source: Source, failure: watch::Sender<Option<String>>) {
        let slices = Api::<EndpointSlice>::namespaced(client.clone(), &source.cluster.borrow().namespace);
        let mut refusal = None;
        let mut is_silent = false;
        loop {
            if self.silence() >= SILENCE {
                if is_silent {
                    self.reconnect().await;
                } else if answers(client.clone()).await {
                    self.renew();
                }
            }
            is_silent = self.silence() >= SILENCE;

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

    /// Closes the silent connections if a new one works.
    async fn reconnect(&self) {
        let clients = (0..NEW_CONNECTIONS).filter_map(|_| (self.new_client)(Config::clone(&self.config)).ok());
        let attempts: FuturesUnordered<_> = clients.map(answers).collect();
        if attempts.any(std::future::ready).await && self.silence() >= SILENCE {
            tracing::info!("the connection to the API server is silent, and a new one works; reconnecting");
            std::mem::take(&mut *self.close.lock()).cancel();
            self.renew();
        }
    }

    fn renew(&self) {
        *self.received.lock() = Instant::now();
    }

    fn silence(&self) -> Duration {
        self.received.lock().elapsed()
    }
}

/// Whether the server answers a request in time, with any status.
async fn answers(client: Client) -> bool {
    match timeout(TIMEOUT, client.apiserver_version()).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => retry::status(&error).is_some(),
        Err(_elapsed) => false,
    }
}

impl<T> Monitored<T> {
    pub(super) fn new(connection: T, contact: Option<LastContact>) -> Self {
        let Some(contact) = contact else { return Self(connection, None) };
        let closed = Box::pin(contact.close.lock().clone().cancelled_owned());
        Self(connection, Some((contact, closed)))
    }
}

impl<T: Read + Unpin> Read for Monitored<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.0).poll_read(cx, buffer);
        let Some((contact, closed)) = &mut self.1 else { return result };
        if matches!(result, Poll::Ready(Ok(()))) {
            contact.renew();
        } else if closed.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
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
