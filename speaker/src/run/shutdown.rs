//! Shutdown of a speaker: the node hands over its addresses while the BGP sessions close.

use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use super::args::RunError;
use super::clock::{now, sleep_until};
use super::daemon_set::END_TIMEOUT;
use super::routes;
use super::speaker::Speaker;
use crate::faults::Feature;
use crate::node::{Input, Observation, Phase};
use crate::plan::{KEEP_CONNECTIONS, RETURN_PATH};

/// Timeout for writing the end of the record.
const RECORD_END_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for closing the BGP sessions once the addresses are handed over. A peer that does not read must not delay the exit beyond the
/// chart's grace period of 5 s.
const BGP_END_TIMEOUT: Duration = Duration::from_millis(2500);

// === impl Speaker ===

impl Speaker {
    /// Hands over all addresses and routes. Returns `false` if a second signal interrupted that.
    pub(super) async fn hand_over(&mut self) -> bool {
        self.ready.set(false);
        tracing::info!(addresses = self.node.plan().l2.len(), "handing over");
        let second_signal = async {
            match signal(SignalKind::terminate()) {
                Ok(mut signal) => drop(signal.recv().await),
                Err(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = second_signal => {
                tracing::warn!("second signal to stop: the remaining addresses are not handed over");
                false
            }
            () = self.hand_over_both() => true,
        }
    }

    async fn hand_over_both(&mut self) {
        // Before BGP: closing its sessions would remove the learned routes from the kernel.
        self.routes.end().await;
        if let Err(error) = self.hand_over_addresses().await {
            tracing::error!(error = ferrolb_daemon::error_chain(&error), "the remaining addresses are not handed over");
        }
        if let Some(end) = self.bgp_end.take()
            && tokio::time::timeout(BGP_END_TIMEOUT, end).await.is_err()
        {
            tracing::warn!("a BGP session did not close in time");
        }
    }

    /// Waits until the node has handed over. If gossip stops meanwhile, successors are no longer seen; BGP peers still get their time.
    async fn hand_over_addresses(&mut self) -> Result<(), RunError> {
        self.handle(Some(Input::Shutdown));
        let mut result = self.carry_out().await;
        while let Phase::HandingOver { .. } = self.node.phase() {
            tokio::select! {
                biased;
                changed = self.gossip.view.changed(), if result.is_ok() => match changed {
                    Ok(()) => {
                        let view = self.gossip.view.borrow_and_update().clone();
                        self.handle(Some(Input::View(view)));
                    }
                    Err(_closed) => result = Err(RunError::Ended("gossip")),
                },
                Some(seen) = self.addresses_seen.recv() => {
                    self.node.observe(now(), Observation::AddressSeen(seen));
                }
                () = sleep_until(self.node.next_deadline()) => self.handle(None),
            }
            result = result.and(self.carry_out().await);
        }
        result?;
        let addresses = self.node.plan().l2.len();
        if addresses > 0 && self.node.snapshot().view.members.len() > 1 {
            tracing::warn!(addresses, "no other node took over in time");
        }
        Ok(())
    }

    /// Stops all threads.
    pub(super) async fn end(self) {
        let Self {
            gossip,
            l2,
            reports,
            recorder,
            routes,
            avoidance,
            check_thread,
            rings,
            tables,
            leftovers,
            links,
            daemon_set,
            endpoint,
            address,
            ..
        } = self;
        // Before BGP, also after an error.
        drop(routes);
        routes::use_link_addresses(address.port());
        l2.shutdown().await;
        drop(endpoint);
        if let Err(error) = gossip.shutdown().await {
            tracing::error!(error = ferrolb_daemon::error_chain(&error), "gossip ended with an error");
        }
        drop(reports);

        tokio::time::timeout(END_TIMEOUT, async { tokio::join!(avoidance.end(), check_thread.end()) }).await.ok();

        let mut uninstalled = match daemon_set {
            Some(daemon_set) => Box::pin(daemon_set.uninstalled()).await,
            None => Vec::new(),
        };
        uninstalled.retain(|feature| *feature != RETURN_PATH || !leftovers.is_of_other_speaker(Feature::ReturnPath));
        let removal = async {
            if !uninstalled.is_empty() {
                tracing::info!(?uninstalled, "the DaemonSet was deleted or lacks these features; removing their rules");
            }
            // The tunnel goes before the rules that guard it.
            let tunnel = if uninstalled.contains(&KEEP_CONNECTIONS) { rings.uninstall().await } else { None };
            routes::uninstall(Arc::clone(&links.borrow()), uninstalled.contains(&RETURN_PATH), tunnel);
            tables.end(uninstalled).await;
        };
        tokio::time::timeout(END_TIMEOUT, removal).await.ok();

        if let Some(recorder) = recorder {
            recorder.end(RECORD_END_TIMEOUT).await;
        }
    }
}
