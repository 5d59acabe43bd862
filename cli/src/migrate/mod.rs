//! `ferrolb migrate`: replaces another load balancer in place, with no address changed and no resource lost.
//!
//! Only the cluster stores the progress: each run reads its state, plans the next changes, and applies them with `--apply`. An interrupted
//! run can be repeated.

mod backup;
mod baseline;
mod bgp;
mod calico;
mod checks;
mod configuration;
mod inventory;
mod label;
mod objects;
mod plan;
mod release;
mod wait;

use std::time::Duration;

use baseline::Baseline;
use clap::{Args, Subcommand};
use inventory::Inventory;
use kube::{Client, ResourceExt};
use label::Product;
pub(crate) use label::nodes_of_metallb;
use plan::{Options, Plan};
use wait::wait_until;

use crate::api_server::{ApiServerArgs, block_on};
use crate::output::{Failure, Printer, remark};

/// The load balancer to replace.
#[derive(Debug, Clone, Subcommand)]
pub enum Migrate {
    /// Replace MetalLB: print its state and the next changes; with --apply, apply them.
    ///
    /// Run it with --apply before ferrolb is installed in MetalLB's namespace, and again afterwards.
    Metallb(Metallb),
    /// Replace Calico's BIRD node by node: print the state and the next changes; with --apply, apply them.
    ///
    /// Calico keeps Felix, IPAM and policies. Run with --apply, then run the `helm upgrade` that it prints. Repeat until done.
    Calico(calico::Calico),
}

/// Options for the replacement of MetalLB.
#[derive(Debug, Clone, Args)]
pub struct Metallb {
    #[command(flatten)]
    api_server: ApiServerArgs,
    /// Apply the changes.
    #[arg(long)]
    apply: bool,
    /// Return to MetalLB; with --apply, apply the changes.
    #[arg(long)]
    rollback: bool,
    /// Continue even if routers lose routes, such as those of a Service that only one node advertises.
    #[arg(long, visible_alias = "without-bgp")]
    allow_gaps: bool,
    /// Move only this node. Possible where Services use only BGP.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Name of ferrolb's Helm release.
    #[arg(long, value_name = "NAME", default_value = "ferrolb")]
    release: String,
    /// Seconds to wait for each node, and until ferrolb announces every address.
    #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(1..=3600))]
    timeout: u64,
}

/// Replaces a load balancer in `namespace`, by default the one where it is installed.
///
/// # Errors
/// There are problems, the API server refuses a change, or a check fails afterwards.
pub fn migrate(product: &Migrate, namespace: Option<&str>, printer: Printer) -> Result<(), Failure> {
    match product {
        Migrate::Metallb(options) => block_on(Box::pin(options.run(namespace, printer))),
        Migrate::Calico(options) => block_on(Box::pin(options.run(namespace, printer))),
    }
}

// === impl Metallb ===

impl Metallb {
    async fn run(&self, namespace: Option<&str>, printer: Printer) -> Result<(), Failure> {
        let client = &self.api_server.client().await?;
        let mut inventory = Inventory::read(client, namespace).await?;
        if self.apply && inventory.metallb.daemon_sets().any(label::is_confined) {
            let timeout = Duration::from_secs(self.timeout);
            let earlier =
                Box::pin(bgp::await_earlier_moves(client, &inventory.namespace, self.target(), timeout)).await;
            // A broken speaker must not bar the way back.
            if !self.rollback {
                earlier?;
            }
            inventory = Inventory::read(client, namespace).await?;
        }

        let plan = self.plan(client, &inventory).await?;
        printer.print(&plan, |printer| plan.tables(printer))?;
        if !plan.problems.is_empty() {
            return Err(Failure::BadInput("nothing was changed: there are problems".to_owned()));
        }
        if !self.apply {
            if plan.changes.is_empty() {
                remark(format_args!("\nNext: {}", plan.next));
            } else {
                remark(format_args!("\nNothing was changed; --apply applies these changes."));
            }
            return Ok(());
        }
        for (index, change) in plan.changes.iter().enumerate() {
            if plan.moves.contains(&index) {
                Box::pin(self.move_node(client, &inventory.namespace, &change.object.name_any())).await?;
            } else {
                change.apply(client).await?;
                remark(format_args!("{}: done", objects::display_name(&change.object)));
            }
        }
        // Days may pass between the runs for single nodes. An edit between any two runs is the user's, and the plan has named it.
        let backup = inventory.backup.as_ref().filter(|_| !inventory.moves_by_node());
        let mut before = backup.map_or(&inventory.baseline, |backup| &backup.baseline).clone();
        before.resources.clone_from(&inventory.baseline.resources);
        self.verify(client, &inventory.namespace, &before).await?;
        remark(format_args!("Next: {}", plan.next));
        Ok(())
    }

    const fn target(&self) -> Product {
        if self.rollback { Product::Metallb } else { Product::Ferrolb }
    }

    async fn plan(&self, client: &Client, inventory: &Inventory) -> Result<Plan, Failure> {
        let options = Options { release: &self.release, node: self.node.as_deref() };
        let mut plan =
            if self.rollback { Plan::rollback(inventory, &options) } else { Plan::forward(inventory, &options) }?;

        if let Some(name) = options.node {
            if inventory.nodes.iter().all(|node| node.name_any() != name) {
                plan.problems.push(format!("--node: there is no Node {name}"));
            } else if !inventory.moves_by_node() || inventory.ferrolb.speaker.is_none() {
                plan.problems
                    .push("--node needs ferrolb installed, and Services that use only BGP; leave it out".to_owned());
            }
        }

        if let Some(backup) = &inventory.backup {
            let edits = backup.baseline.edits(&inventory.baseline);
            plan.notes.extend(edits.iter().map(|edit| format!("since the migration began, {edit}")));
        }

        let mut losses = bgp::rejected_by_metallb(inventory);
        if !self.rollback {
            plan.notes.append(&mut losses);
        }
        let has_sessions = if self.rollback { !plan.moves.is_empty() } else { !plan::has_no_node(inventory) };
        if has_sessions && !inventory.configuration.resources.bgp_peers.is_empty() {
            losses.extend(Box::pin(bgp::check(client, inventory, self.target(), options.node, &mut plan.notes)).await?);
        }
        if self.allow_gaps {
            plan.notes.extend(losses);
        } else {
            plan.problems.extend(losses.into_iter().map(|loss| loss + "; --allow-gaps accepts this"));
        }
        Ok(plan)
    }

    async fn move_node(&self, client: &Client, namespace: &str, name: &str) -> Result<(), Failure> {
        let inventory = Inventory::read(client, Some(namespace)).await?;
        let Some(node) = inventory.nodes.iter().find(|node| node.name_any() == name) else { return Ok(()) };
        let timeout = Duration::from_secs(self.timeout);
        bgp::Move { client, namespace, node, to: self.target(), allows_gaps: self.allow_gaps, timeout }
            .run(&inventory)
            .await
    }

    /// Waits until every check succeeds, at most `--timeout`.
    async fn verify(&self, client: &Client, namespace: &str, before: &Baseline) -> Result<(), Failure> {
        let check = async || {
            let now = Inventory::read(client, Some(namespace)).await?;
            // Users may have deleted Services meanwhile.
            let before = &mut before.clone();
            before.addresses.retain(|service, _| now.load_balancers.contains(service));

            let is_replaced = now.ferrolb.speaker.is_some() && plan::has_no_node(&now);
            Ok(if is_replaced {
                checks::failures(client, before, &now).await
            } else {
                before.differences(&now.baseline)
            })
        };
        let checked = wait_until(Duration::from_secs(self.timeout), check).await;
        checked.map_err(|failures| Failure::Failed(format!("checks still fail after {} s:{failures}", self.timeout)))
    }
}
