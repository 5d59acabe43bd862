//! Finds out whether Calico's Felix has programmed this node since it booted.
//!
//! The evidence is the chain through which Felix sends packets to pods. It outlasts Felix and the speaker, and needs neither pods nor
//! tunnels. Felix writes it with its first complete update, also in eBPF mode, and for IPv4 even in an IPv6 cluster (Calico's
//! `felix/dataplane/linux/int_dataplane.go`: `setUpIptablesNormal`, `setUpIptablesBPF`, `apply`). Devices and other rules come earlier.

use std::io;
use std::time::Duration;

use ferrolb_netfilter::driver::{has_chain, has_legacy_chain};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::args::SpeakerArgs;
use super::clock::now;
use super::speaker::Speaker;
use crate::node::Observation;
use crate::plan::awaits_felix;

/// `ChainToWorkloadDispatch` in `felix/rules/rule_defs.go`.
const CHAIN: &str = "cali-to-wl-dispatch";
const INTERVAL: Duration = Duration::from_millis(500);

/// Whether Felix has programmed the node; `None` without `--compat`. The first value is a reading already, so that a speaker that
/// restarts withdraws nothing. `true` is final.
pub(super) async fn follow(
    args: &SpeakerArgs,
    tasks: &TaskTracker,
    end: CancellationToken,
) -> Option<watch::Receiver<bool>> {
    args.compat?;
    let first = has_rules().await;
    if let Err(error) = &first {
        tracing::warn!(%error, "cannot look for the rules of Calico's Felix, which needs NET_ADMIN");
    }

    let (sender, receiver) = watch::channel(first.unwrap_or(false));
    tasks.spawn(async move {
        while !*sender.borrow() {
            if tokio::time::timeout(INTERVAL, end.cancelled()).await.is_ok() {
                return;
            }
            if has_rules().await.unwrap_or(false) {
                sender.send_replace(true);
            }
        }
        tracing::info!("Calico's Felix has programmed the node");
    });
    Some(receiver)
}

async fn has_rules() -> io::Result<bool> {
    tokio::task::spawn_blocking(|| {
        // A kernel may lack either backend, so an error of one must not hide the other.
        let legacy = has_legacy_chain("filter", CHAIN);
        if matches!(legacy, Ok(true)) {
            return legacy;
        }

        // In nftables mode, the name of iptables' table is a prefix (`felix/nftables/table_layer.go`).
        Ok(has_chain("filter", CHAIN)? || has_chain("calico", &format!("filter-{CHAIN}"))? || legacy?)
    })
    .await?
}

impl Speaker {
    /// What the speaker waits for before it is ready, so that an update stops at a node that advertises nothing.
    pub(super) fn awaited_felix(&self) -> Option<&'static str> {
        awaits_felix(self.node.snapshot()).then_some("Calico's Felix to program the node")
    }

    pub(super) fn observe_felix(&mut self) {
        if let Some(rules) = &self.felix_rules {
            self.node.observe(now(), Observation::FelixRules(*rules.borrow()));
        }
    }
}
