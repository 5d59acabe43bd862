//! The time before the main loop, while a speaker waits for the API server or for its links: `/readyz` and the admin socket say what for.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_daemon::Readiness;
use ferrolb_fib::links::Links;
use ferrolb_source::Source;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::args::SpeakerArgs;
use super::responses::{json, send};
use crate::admin::{PendingRequest, Reply, Request, Response, Status};
use crate::faults;

/// Time for which requests wait for the main loop. A speaker that reaches its API server has started by then.
const REQUESTS_WAIT_FOR: Duration = Duration::from_secs(2);
/// Interval at which the text of `/readyz` takes over the last error.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// A speaker whose main loop does not run yet.
pub(super) struct Startup<'a> {
    pub(super) node: &'a str,
    pub(super) source: &'a Source,
    pub(super) ready: &'a Readiness,
    pub(super) requests: &'a mut mpsc::Receiver<PendingRequest>,
    pub(super) shutdown: &'a CancellationToken,
}

impl Startup<'_> {
    /// Waits for the first state of the source. Returns the cluster ID, which keeps the gossip of different clusters apart; `None` if
    /// the shutdown came first.
    pub(super) async fn wait(&mut self, given_id: Option<String>) -> Option<String> {
        let mut source = self.source.clone();
        self.wait_for("the first list of objects from the API server", source.read()).await?;
        if given_id.is_some() {
            return given_id;
        }

        // All nodes must have the same ID, so this waits for the API server instead of using a default.
        let found = self.wait_for("the UID of the namespace kube-system", source.cluster_id()).await?;
        Some(found.unwrap_or_else(|| "default".to_owned()))
    }

    /// Waits until the node can take part in the control plane, if that is its source. Returns its addresses there; `None` if the shutdown came first.
    pub(super) async fn wait_for_links(
        &mut self,
        args: &SpeakerArgs,
        mut links: watch::Receiver<Arc<Links>>,
    ) -> Option<Vec<IpAddr>> {
        let Some(control_plane) = args.options().control_plane else { return Some(Vec::new()) };
        links.wait_for(|links| !links.is_empty()).await.ok()?;
        let find = |links: &Links| control_plane.node_addresses(links, args.ml_bindaddr.as_slice());
        loop {
            let obstacle = match find(&links.borrow()) {
                Ok(own) => return Some(own),
                Err(obstacle) => obstacle,
            };
            tracing::warn!("the speaker waits for {obstacle}");
            let is_over = async { links.wait_for(|links| find(links).as_ref() != Err(&obstacle)).await.map(drop) };
            self.wait_for(&obstacle.to_string(), is_over).await?.ok()?;
        }
    }

    /// Waits for `result`, which `what` names, and answers requests meanwhile; `None` if the shutdown came first.
    async fn wait_for<T>(&mut self, what: &str, result: impl Future<Output = T>) -> Option<T> {
        let mut result = pin!(result);
        let mut pause = REQUESTS_WAIT_FOR;
        let mut answers = false;
        loop {
            let awaited = match self.source.current_failure() {
                Some(error) => format!("{what}: {error}"),
                None => what.to_owned(),
            };
            self.ready.wait_for(&awaited);

            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => return None,
                result = &mut result => return Some(result),
                () = tokio::time::sleep(pause) => (pause, answers) = (UPDATE_INTERVAL, true),
                Some((request, client)) = self.requests.recv(), if answers => {
                    let fault = faults::waiting(self.node, &awaited);
                    if request == Request::Status {
                        send(client, json(Status { faults: Some(vec![fault]), ..Status::new(self.node) }));
                    } else {
                        send(client, Ok(Reply::Ready(Response::Unavailable(fault.message))));
                    }
                }
            }
        }
    }
}
