//! `ferrolb migrate calico`: moves one node at a time from BIRD to the speaker of ferrolb, or back. Felix, IPAM and policies are unchanged.
//!
//! ```text
//! label of the node   none or "bird" ──> "taking-over" ──────────> "ferrolb"
//! agent of Calico     with BIRD          without BIRD              without BIRD
//! speaker             no BGP             BGP once BIRD has ended   BGP
//! ```
//!
//! The kernel keeps the routes all the time, and the peers keep them by graceful restart.

mod agent;
mod baseline;
mod bird;
mod checks;
mod inventory;
mod node;
mod operator;
mod plan;
mod resources;
#[cfg(test)]
mod tests;

use std::time::Duration;

use clap::Args;
use ferrolb_speaker::admin::{Daemon, Takeover};
use kube::{Client, ResourceExt};

use self::baseline::Baseline;
use self::checks::Cluster;
use self::inventory::{Compat, Inventory, has_left_bird};
use self::node::Move;
use self::plan::Steps;
use self::resources::Configuration;
use super::wait::{apply, wait_until};
use crate::api_server::ApiServerArgs;
use crate::migrate::objects::is_node_ready;
use crate::output::{Failure, Printer, remark};

/// Time for a difference to pass: a speaker reads a copied Secret, or BIRD a new block.
const SETTLES_WITHIN: Duration = Duration::from_secs(30);

/// Options for the replacement of Calico's BIRD.
#[derive(Debug, Clone, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct Calico {
    #[command(flatten)]
    api_server: ApiServerArgs,
    /// Apply the changes.
    #[arg(long)]
    apply: bool,
    /// Return to BIRD, from any step; with --apply, apply the changes.
    #[arg(long)]
    rollback: bool,
    /// Move only this node.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Only copy the Secrets with BGP passwords, so that a dry run can compare the nodes.
    #[arg(long, conflicts_with_all = ["rollback", "node", "without_graceful_restart"])]
    only_secrets: bool,
    /// Continue even if a router has no graceful restart: it loses the routes of each node for some seconds.
    #[arg(long, conflicts_with = "rollback")]
    without_graceful_restart: bool,
    /// Seconds to wait for each node. A node that lacks sessions or routes is rolled back after half the graceful restart time.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=3600))]
    timeout: u64,
}

// === impl Calico ===

impl Calico {
    pub(super) async fn run(&self, namespace: Option<&str>, printer: Printer) -> Result<(), Failure> {
        let client = &self.api_server.client().await?;
        if self.apply {
            Box::pin(self.finish_interrupted(client, namespace)).await?;
        }

        let steps = Box::pin(self.plan(client, namespace, printer)).await?;
        if !steps.problems.is_empty() {
            return Err(Failure::BadInput("nothing was changed: there are problems".to_owned()));
        }
        let has_changes = !steps.before.is_empty() || !steps.nodes.is_empty() || !steps.after.is_empty();
        if has_changes && !self.apply {
            remark(format_args!("\nNothing was changed; --apply applies these changes."));
            return Ok(());
        }

        apply(client, &steps.before).await?;
        if self.rollback {
            Box::pin(self.return_unserved(client, namespace, &steps.nodes)).await?;
        }
        for node in &steps.nodes {
            if !self.rollback {
                self.await_agents(client, namespace).await?;
            }
            let inventory = &Inventory::read(client, namespace).await?;
            self.move_node(Cluster { client, inventory, options: self }, node).await?;
        }
        if !steps.after.is_empty() {
            self.await_agents(client, namespace).await?;
            apply(client, &steps.after).await?;
        }
        remark(format_args!("\nNext: {}", steps.next));
        Ok(())
    }

    /// Plans the steps, checks their nodes, and prints the result.
    async fn plan(&self, client: &Client, namespace: Option<&str>, printer: Printer) -> Result<Steps, Failure> {
        let inventory = &Inventory::read(client, namespace).await?;
        let cluster = Cluster { client, inventory, options: self };
        let of_speakers = inventory.speaker.as_ref().and_then(ResourceExt::namespace);
        let configuration = Configuration::read(client, &inventory.namespace(), of_speakers.as_deref()).await;

        let mut steps;
        let plan = if self.rollback {
            steps = Steps::rollback(inventory, self.node.as_deref());
            // No other fault of Calico's resources closes the way back.
            if let Ok(configuration) = configuration
                && !steps.nodes.is_empty()
                && inventory.compat() != Compat::Nowhere
            {
                steps.problems.extend(configuration.differing_secrets);
            }
            steps.plan(inventory, None, "BIRD starts, and takes its sessions and routes back")
        } else {
            let configuration = configuration?;
            steps = if self.only_secrets {
                Steps::copy_secrets(inventory, &configuration)
            } else {
                Steps::forward(inventory, &configuration, self.node.as_deref())
            };
            cluster.check_forward(&mut steps, !configuration.secrets.is_empty()).await;
            steps.plan(
                inventory,
                Some(&configuration),
                "BIRD stops, and the speaker takes over its sessions and routes",
            )
        };
        printer.print(&plan, |printer| plan.tables(printer))?;
        Ok(steps)
    }

    /// Verifies the moves that an earlier run has begun. Such a node may have no daemon, so no problem elsewhere holds this up.
    async fn finish_interrupted(&self, client: &Client, namespace: Option<&str>) -> Result<(), Failure> {
        let inventory = &Inventory::read(client, namespace).await?;
        let cluster = Cluster { client, inventory, options: self };
        for node in inventory.nodes.iter().filter(|node| Baseline::of(node).is_some() && is_node_ready(node)) {
            if self.rollback && has_left_bird(node) {
                continue;
            }
            remark(format_args!("{}: finishing the move that an earlier run has begun", node.name_any()));
            let moving = Move::new(cluster, node, &Takeover::default()).await;
            if has_left_bird(node) {
                moving.leave_bird().await?;
            } else {
                moving.return_to_bird(false).await?;
            }
        }
        Ok(())
    }

    /// Starts BIRD on all of these nodes at once if no speaker serves them. One after the other, each BIRD would wait for the rest.
    async fn return_unserved(&self, client: &Client, namespace: Option<&str>, nodes: &[String]) -> Result<(), Failure> {
        let inventory = &Inventory::read(client, namespace).await?;
        if inventory.compat() != Compat::Nowhere {
            return Ok(());
        }

        let cluster = Cluster { client, inventory, options: self };
        let states = cluster.states(nodes.iter().cloned()).await;
        for node in nodes.iter().filter_map(|name| inventory.node(name)) {
            // The update that has dropped the values stops at its first speaker.
            if states.get(&node.name_any()).is_none_or(|state| state.daemon != Daemon::Ferrolb) {
                Move::new(cluster, node, &Takeover::default()).await.begin_return().await?;
            }
        }
        Ok(())
    }

    async fn move_node(&self, cluster: Cluster<'_>, name: &str) -> Result<(), Failure> {
        let Some(node) = cluster.inventory.node(name).filter(|node| self.rollback || is_node_ready(node)) else {
            remark(format_args!("Node {name}: skipped, because it is gone or not ready"));
            return Ok(());
        };

        remark(format_args!("Node {name}: moving ..."));
        let mut state = Takeover::default();
        if self.rollback {
            if is_node_ready(node) {
                state = cluster.state(name).await.unwrap_or_default();
            }
            let had_speaker = state.daemon == Daemon::Ferrolb && state.peers.values().any(|peer| peer.up);
            Move::new(cluster, node, &state).await.return_to_bird(had_speaker).await?;
        } else {
            let compare = async || {
                state = cluster.compare(name).await;
                Ok(state.problems.clone())
            };
            let compared = wait_until(SETTLES_WITHIN, compare).await;
            compared
                .map_err(|problems| Failure::BadInput(format!("{name} and further nodes were not moved:{problems}")))?;
            Move::new(cluster, node, &state).await.leave_bird().await?;
        }
        remark(format_args!("Node {name}: done"));
        Ok(())
    }

    /// Waits until no agent is starting.
    async fn await_agents(&self, client: &Client, namespace: Option<&str>) -> Result<(), Failure> {
        let mut is_said = false;
        let check = async || {
            let inventory = &Inventory::read(client, namespace).await?;
            let starting = Cluster { client, inventory, options: self }.starting_agents().await;
            if let Some(first) = starting.first().filter(|_| !is_said) {
                remark(format_args!("waiting: {first}"));
                is_said = true;
            }
            Ok(starting)
        };
        let waited = wait_until(self.timeout(), check).await;
        waited.map_err(|starting| {
            Failure::Failed(format!("stopped after {} s; run the command again later:{starting}", self.timeout))
        })
    }

    const fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }
}
