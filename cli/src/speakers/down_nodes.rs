//! Ends the wait for a node that other speakers know to be down. The API server would wait for its kubelet much longer.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use ferrolb_speaker::admin::DownNodes;
use futures::future::{Either, join_all, select};
use kube::Client;
use serde::Deserialize as _;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::sleep;

use super::exec::{ExecError, exec};
use super::pods::Speaker;

/// Time that each node has in any case, since it may be cut off only from the other nodes. Also the pause between two questions.
const GRACE: Duration = Duration::from_millis(500);
/// Number of speakers that are asked. Some may be down themselves.
const POLLED_SPEAKERS: usize = 3;

/// The speakers that are asked which nodes are down, and their verdicts.
#[derive(Default)]
pub(super) struct DownNodePoller {
    speakers: Vec<Speaker>,
    /// Number of all speakers of the cluster.
    cluster_size: usize,
    down: watch::Sender<DownNodes>,
}

impl DownNodePoller {
    /// Chooses from all parts of a list, since neighbours in it often share a rack.
    pub(super) fn among(speakers: &[Speaker]) -> Self {
        let running: Vec<_> = speakers.iter().filter(|it| it.unavailable.is_none() && !it.node_not_ready).collect();
        let step = (running.len() / POLLED_SPEAKERS).max(1);
        Self {
            speakers: running.into_iter().step_by(step).take(POLLED_SPEAKERS).cloned().collect(),
            cluster_size: speakers.len(),
            ..Self::default()
        }
    }

    /// Runs the command that prints the [`DownNodes`] again and again. If all nodes answer at once, it is never run.
    pub(super) async fn poll(&self, client: &Client, command: &[String], timeout: Duration) -> Infallible {
        let poll = async |speaker| {
            loop {
                sleep(GRACE).await;
                // Releases before 0.5.0 lack the command.
                let Ok(answer) = exec(client, speaker, command, timeout).await else { return };
                let Ok(down) = DownNodes::deserialize(answer) else { return };
                // A speaker that misses most nodes may be cut off itself.
                if down.0.len() * 2 <= self.cluster_size {
                    self.down.send_modify(|known| *known = DownNodes::merge([&*known, &down]));
                }
            }
        };
        join_all(self.speakers.iter().map(poll)).await;
        std::future::pending().await
    }

    /// The answer of a node, unless a speaker says before that the node is down.
    pub(super) async fn unless_down(
        &self,
        node: &str,
        answer: impl Future<Output = Result<Value, ExecError>>,
    ) -> Result<Value, ExecError> {
        let verdict = async {
            sleep(GRACE).await;
            let mut down = self.down.subscribe();
            drop(down.wait_for(|down| down.contains(node)).await);
        };
        match select(pin!(answer), pin!(verdict)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(ExecError::Failed(self.down.borrow().sentence(node).unwrap_or_default())),
        }
    }

    /// The verdicts so far.
    pub(super) fn down(&self) -> DownNodes {
        self.down.borrow().clone()
    }
}
