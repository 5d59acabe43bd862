//! The part of a migration from MetalLB that concerns BGP. Where nothing is announced in layer 2, one node moves at a time, while the
//! routers have paths through the others.

mod checks;
mod routes;
mod sessions;

use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::{Client, ResourceExt};

pub(super) use self::checks::{check, rejected_by_metallb};
use self::routes::{Routes, Speakers};
use super::inventory::Inventory;
use super::label::{Product, needs_label};
use super::objects::{Change, Verb, is_node_ready, reference};
use super::wait::wait_until;
use crate::output::{Failure, remark};

/// Time for routers to install and pass on the routes of a node, before the next node withdraws its own.
const CONVERGES_WITHIN: Duration = Duration::from_secs(3);

/// Waits for the speakers of the nodes that have moved to a product, since an earlier run may have been interrupted.
pub(super) async fn await_earlier_moves(
    client: &Client,
    namespace: &str,
    to: Product,
    timeout: Duration,
) -> Result<(), Failure> {
    let check = async || {
        let inventory = Inventory::read(client, Some(namespace)).await?;
        let speakers = Speakers::read(client, &inventory).await?;
        let mut failures = Vec::new();
        for node in inventory.nodes.iter().filter(|node| is_node_ready(node) && Product::of(node) == to) {
            let name = node.name_any();
            if let Some(reason) = speakers.failure(&name, to).await {
                failures.push(format!("{name}: {reason}; mend that, or run --rollback --apply --node {name}"));
            }
        }
        Ok(failures)
    };
    wait_until(timeout, check)
        .await
        .map_err(|failures| Failure::Failed(format!("an earlier move is not complete:{failures}")))
}

/// The move of one node to a product.
pub(super) struct Move<'a> {
    pub(super) client: &'a Client,
    pub(super) namespace: &'a str,
    pub(super) node: &'a Node,
    pub(super) to: Product,
    pub(super) allows_gaps: bool,
    pub(super) timeout: Duration,
}

impl Move<'_> {
    /// Moves the node, and waits until it advertises what it did before. If it does not, the node returns.
    pub(super) async fn run(&self, inventory: &Inventory) -> Result<(), Failure> {
        let name = self.node.name_any();
        if !is_node_ready(self.node) || inventory.pods_on(&name, Product::of(self.node)).is_empty() {
            remark(format_args!("Node {name}: not compared, because it is not ready or has no speaker"));
            return self.to.take(self.node, "").apply(self.client).await;
        }

        remark(format_args!("Node {name}: moving to {} ...", self.to.name()));
        let mut before = Routes::new();
        let check = async || {
            let inventory = Inventory::read(self.client, Some(self.namespace)).await?;
            let mut speakers = Speakers::read(self.client, &inventory).await?;
            before.clone_from(speakers.advertised(self.node).await);
            Ok(if self.allows_gaps { Vec::new() } else { speakers.last_paths(self.node).await })
        };
        let checked = wait_until(self.timeout, check).await;
        checked.map_err(|reasons| {
            Failure::Failed(format!("{name} and further nodes were not moved:{reasons}\n--allow-gaps accepts a gap"))
        })?;

        let from = Product::of(self.node);
        self.to.take(self.node, "").apply(self.client).await?;
        if from == self.to {
            for pod in inventory.pods_on(&name, from).into_iter().filter(|pod| needs_label(pod)) {
                Change::new(&reference(pod), "", Verb::Delete).apply(self.client).await?;
            }
        }

        let Err(missing) = self.await_routes(self.to, &before).await else {
            tokio::time::sleep(CONVERGES_WITHIN).await;
            remark(format_args!("Node {name}: done (routes compared: {})", before.len()));
            return Ok(());
        };
        from.take(self.node, "").apply(self.client).await?;
        let outcome = match self.await_routes(from, &before).await {
            Ok(()) => format!("the node is back with {}", from.name()),
            Err(missing) => format!("its return to {} is not complete:{missing}", from.name()),
        };
        Err(Failure::Failed(format!(
            "{name} cannot move to {}:{missing}\n{outcome}\nno further node was moved",
            self.to.name()
        )))
    }

    async fn await_routes(&self, product: Product, before: &Routes) -> Result<(), String> {
        let check = async || {
            let inventory = Inventory::read(self.client, Some(self.namespace)).await?;
            let speakers = Speakers::read(self.client, &inventory).await?;
            Ok(speakers.missing(&self.node.name_any(), product, before).await)
        };
        wait_until(self.timeout, check).await
    }
}
