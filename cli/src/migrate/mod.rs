//! `ferrolb migrate`: replaces another load balancer in place, with no address changed and no resource lost.
//!
//! Only the cluster stores the progress: each run reads its state, plans the next changes, and applies them with `--apply`. An interrupted
//! run can be repeated.

mod advertisements;
mod backup;
mod baseline;
mod bgp;
mod calico;
mod checks;
mod configuration;
mod interruption;
mod inventory;
mod joint_move;
mod label;
mod moves;
mod objects;
mod plan;
mod release;
mod removal;
mod restore;
mod rollback;
mod wait;
mod workloads;

use std::time::Duration;

use advertisements::Restriction;
use baseline::Baseline;
use clap::{Args, Subcommand};
use inventory::Inventory;
use joint_move::JointMove;
use k8s_openapi::api::core::v1::Node;
use kube::{Client, ResourceExt};
use label::Product;
pub(crate) use label::nodes_of_metallb;
use objects::Verb;
use plan::{Options, Plan};
use tokio::sync::Mutex;
use wait::wait_until;

use crate::api_server::{ApiServerArgs, block_on};
use crate::output::{Failure, Printer, remark};

/// The load balancer to replace.
#[derive(Debug, Clone, Subcommand)]
pub enum Migrate {
    /// Replace MetalLB: print its state and the next changes; with --apply, apply them.
    ///
    /// Run it with --apply before ferrolb is installed in MetalLB's namespace, again afterwards, and last with --uninstall.
    Metallb(Metallb),
    /// Replace Calico's BIRD node by node: print the state and the next changes; with --apply, apply them.
    ///
    /// Calico keeps Felix, IPAM and policies. Run with --apply, then run the `helm upgrade` that it prints. Repeat until done.
    Calico(calico::Calico),
}

/// Options for the replacement of MetalLB.
#[derive(Debug, Clone, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct Metallb {
    #[command(flatten)]
    api_server: ApiServerArgs,
    /// Apply the changes.
    #[arg(long)]
    apply: bool,
    /// Return to MetalLB; with --apply, apply the changes.
    #[arg(long)]
    rollback: bool,
    /// Remove MetalLB after its speakers are replaced, and keep the CRDs and the configuration; with --apply, apply the changes.
    #[arg(long, conflicts_with_all = ["rollback", "node"])]
    uninstall: bool,
    /// Create the pools, peers and other configuration that only the backup still has; with --apply, apply the changes.
    #[arg(long, conflicts_with_all = ["rollback", "uninstall", "node", "allow_gaps"])]
    restore: bool,
    /// Continue even if routers lose routes, such as those of an FRRConfiguration.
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

/// Writes the backup again if the sessions or the configuration have changed.
async fn update_backup(client: &Client, inventory: &Inventory) -> Result<(), Failure> {
    let updated = inventory.updated_backup();
    if let Some(backup) = updated.filter(|backup| inventory.backup.as_ref() != Some(backup)) {
        for change in backup.changes(&inventory.namespace, "", &Verb::Put)? {
            change.apply(client).await?;
        }
    }
    Ok(())
}

// === impl Metallb ===

impl Metallb {
    async fn run(&self, namespace: Option<&str>, printer: Printer) -> Result<(), Failure> {
        let client = &self.api_server.client().await?;
        if self.apply && self.restore {
            Box::pin(restore::await_deletions(client, Duration::from_secs(self.timeout))).await?;
        }
        let mut inventory = Inventory::read(client, namespace).await?;
        let is_paused = inventory.restriction() == Some(Restriction::Paused);
        if self.apply && !self.restore && !is_paused && inventory.metallb.daemon_sets().any(label::is_confined) {
            Box::pin(self.await_earlier_moves(client, &inventory.namespace)).await?;
            inventory = Inventory::read(client, namespace).await?;
        }
        if !self.rollback && !self.restore && inventory.advertises() {
            inventory.baseline.sessions = Box::pin(bgp::baseline(client, &inventory)).await?;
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
        if self.restore {
            Box::pin(self.restore(client, &inventory, &plan)).await?;
        } else {
            update_backup(client, &inventory).await?;
            let pause = Mutex::new(());
            interruption::outside_of(&pause, Box::pin(self.change(client, &inventory, &plan, &pause))).await?;
        }
        remark(format_args!("Next: {}", plan.next));
        Ok(())
    }

    /// Applies the changes of a plan, and verifies the result.
    async fn change(
        &self,
        client: &Client,
        inventory: &Inventory,
        plan: &Plan,
        pause: &Mutex<()>,
    ) -> Result<(), Failure> {
        // Days may pass between the runs for single nodes. An edit between any two runs is the user's, and the plan has named it.
        let backup = inventory.backup.as_ref().filter(|_| !inventory.moves_by_node());
        let mut before = backup.map_or(&inventory.baseline, |backup| &backup.baseline).clone();
        before.resources.clone_from(&inventory.baseline.resources);
        before.sessions.clone_from(&inventory.baseline.sessions);
        // Days may also pass before the removal, in which Services get other addresses or lose their pods.
        if self.uninstall {
            before.addresses.clone_from(&inventory.baseline.addresses);
            before.announced.retain(|service| !self.allow_gaps || inventory.baseline.announced.contains(service));
        }

        for (index, change) in plan.changes.iter().enumerate() {
            if plan.removals.clone().next() == Some(index) {
                self.verify(client, &inventory.namespace, &before).await?;
            }
            if plan.first_restore == Some(index) {
                let now = Inventory::read(client, Some(&inventory.namespace)).await?;
                Box::pin(rollback::keep_pods(client, &now)).await?;
            }
            if plan.moves.contains(&index) {
                Box::pin(self.move_node(client, &inventory.namespace, &change.object.name_any())).await?;
            } else if plan.joint_move.contains(&index) {
                if index == plan.joint_move.start {
                    let _paused = pause.lock().await;
                    Box::pin(self.move_together(client, &inventory.namespace, &plan.joint_nodes())).await?;
                }
            } else {
                change.apply(client).await?;
                remark(format_args!("{}: done", objects::display_name(&change.object)));
            }
        }
        self.verify(client, &inventory.namespace, &before).await
    }

    async fn restore(&self, client: &Client, inventory: &Inventory, plan: &Plan) -> Result<(), Failure> {
        restore::apply(client, &plan.changes, Duration::from_secs(self.timeout)).await?;
        let unrestorable = inventory.unrestorable();
        if !unrestorable.is_empty() {
            return Err(Failure::Failed(format!(
                "an earlier release has written the backup, with only the names of these objects; apply them from your own files:{}",
                wait::indented(&unrestorable)
            )));
        }
        update_backup(client, &Inventory::read(client, Some(&inventory.namespace)).await?).await
    }

    const fn target(&self) -> Product {
        if self.rollback { Product::Metallb } else { Product::Ferrolb }
    }

    /// The reasons why nodes that have been given to the target have not moved there.
    async fn unmoved(&self, client: &Client, inventory: &Inventory) -> Result<Vec<String>, Failure> {
        let is_confined = inventory.metallb.daemon_sets().any(label::is_confined);
        let is_given = |node: &Node| match self.target() {
            Product::Ferrolb => Product::of(node) == Product::Ferrolb && (is_confined || plan::has_no_node(inventory)),
            Product::Metallb if self.node.as_ref().is_some_and(|only| *only != node.name_any()) => false,
            Product::Metallb => Product::of(node) == Product::Metallb || !is_confined,
        };
        Box::pin(bgp::unmoved(client, inventory, self.target(), is_given)).await
    }

    /// Waits for the nodes that an earlier run has moved, since it may have been interrupted.
    async fn await_earlier_moves(&self, client: &Client, namespace: &str) -> Result<(), Failure> {
        let check = async || self.unmoved(client, &Inventory::read(client, Some(namespace)).await?).await;
        match wait_until(Duration::from_secs(self.timeout), check).await {
            Err(failures) if !self.rollback => {
                Err(Failure::Failed(format!("an earlier move is not complete:{failures}")))
            }
            // A broken speaker must not bar the way back. The last check names it.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    async fn plan(&self, client: &Client, inventory: &Inventory) -> Result<Plan, Failure> {
        let options = Options { release: &self.release, node: self.node.as_deref() };
        let mut plan = if self.restore {
            restore::plan(inventory, &options)
        } else if self.uninstall {
            Box::pin(removal::plan(client, inventory, &options)).await
        } else if self.rollback {
            rollback::plan(inventory, &options)
        } else {
            moves::forward(inventory, &options)
        }?;

        if let Some(name) = inventory.ferrolb.release_name().filter(|name| !self.rollback && **name != self.release) {
            plan.problems
                .push(format!("ferrolb's Helm release is {name}, not {}; pass --release {name}", self.release));
        }
        if self.restore {
            let gone = inventory.unrestorable().into_iter();
            plan.notes.extend(gone.map(|name| format!("{name} is gone, and the backup has only its name")));
            return Ok(plan);
        }

        if let Some(name) = options.node {
            if inventory.nodes.iter().all(|node| node.name_any() != name) {
                plan.problems.push(format!("--node: there is no Node {name}"));
            } else if inventory.ferrolb.speaker.is_none() {
                plan.problems.push("--node needs ferrolb installed; leave it out".to_owned());
            } else if !inventory.moves_by_node() {
                plan.problems
                    .push("--node needs Services that use only BGP, and none in layer 2; leave it out".to_owned());
            } else if inventory.metallb.speaker.as_ref().is_none_or(label::is_stopped) {
                plan.problems.push("--node: MetalLB's speakers are stopped on all nodes; leave it out".to_owned());
            }
        }

        if let Some(backup) = &inventory.backup {
            let edits = backup.baseline.edits(&inventory.baseline);
            plan.notes.extend(edits.iter().map(|edit| format!("since the migration began, {edit}")));
        }

        // Without changes, a dry run would advise the next step, which is to uninstall a product.
        if !self.apply && plan.changes.is_empty() {
            plan.problems.extend(self.unmoved(client, inventory).await?);
        }

        if !self.apply && inventory.restriction() == Some(Restriction::Paused) {
            plan.notes.push(crate::paused::MESSAGE.to_owned());
        }
        if !plan.joint_move.is_empty() && inventory.uses_layer_2() {
            let groups = Box::pin(bgp::groups(client, inventory, &plan.joint_nodes())).await?;
            plan.notes.push(joint_move::note(inventory, self.target(), groups.len()));
        }

        let mut losses = bgp::rejected_by_metallb(inventory);
        if !self.rollback {
            plan.notes.append(&mut losses);
        }
        let is_moving = !plan.moves.is_empty() || !plan.joint_move.is_empty();
        let has_sessions = if self.rollback { is_moving } else { !plan::has_no_node(inventory) };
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
        bgp::Move { client, namespace, node, to: self.target(), allows_gaps: self.allow_gaps, timeout }.run().await
    }

    async fn move_together(&self, client: &Client, namespace: &str, nodes: &[String]) -> Result<(), Failure> {
        let inventory = Inventory::read(client, Some(namespace)).await?;
        JointMove { client, inventory, to: self.target(), timeout: Duration::from_secs(self.timeout) }.run(nodes).await
    }

    /// Waits until every check succeeds, at most `--timeout`.
    async fn verify(&self, client: &Client, namespace: &str, before: &Baseline) -> Result<(), Failure> {
        let check = async || {
            let mut now = Inventory::read(client, Some(namespace)).await?;
            // A rollback has deleted the backup.
            now.baseline.sessions.clone_from(&before.sessions);
            // Users may have deleted Services meanwhile.
            let before = &mut before.clone();
            before.addresses.retain(|service, _| now.load_balancers.contains(service));

            let is_replaced = now.ferrolb.speaker.is_some() && plan::has_no_node(&now);
            let mut failures = if is_replaced {
                checks::failures(client, before, &now).await
            } else {
                before.differences(&now.baseline)
            };
            failures.extend(self.unmoved(client, &now).await?);
            Ok(failures)
        };
        let Err(failures) = wait_until(Duration::from_secs(self.timeout), check).await else { return Ok(()) };

        let advice = if self.rollback {
            "the changes of the rollback are applied"
        } else if self.uninstall {
            "mend that and repeat this command; --allow-gaps accepts Services that are no longer announced"
        } else {
            "do not uninstall MetalLB; mend that and repeat this command, or go back with --rollback"
        };
        Err(Failure::Failed(format!("checks still fail after {} s:{failures}\n{advice}", self.timeout)))
    }
}
