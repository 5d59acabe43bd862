//! The part of a migration from MetalLB that concerns BGP. A node moves while the routers have paths through the others.

mod checks;
mod groups;
mod judgement;
mod routes;
mod sessions;

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::{Client, ResourceExt};

pub(super) use self::checks::{check, rejected_by_metallb, seconds_to_advertise};
use self::judgement::Observation;
use self::routes::Speakers;
use super::baseline::SessionBaseline;
use super::inventory::Inventory;
use super::label::Product;
use super::objects::is_node_ready;
use super::wait::wait_until;
use crate::output::{Failure, remark};

/// Time for routers to install and pass on the routes of a node, before the next node withdraws its own.
const CONVERGES_WITHIN: Duration = Duration::from_secs(3);

/// The stored baseline, with the sessions that MetalLB has now.
pub(super) async fn baseline(client: &Client, inventory: &Inventory) -> Result<SessionBaseline, Failure> {
    let mut baseline = inventory.baseline.sessions.clone();
    let speakers = Speakers::read(client, inventory).await?;
    for node in inventory.nodes.iter().filter(|node| is_node_ready(node)) {
        let name = node.name_any();
        match speakers.observe(&name, Product::Metallb).await {
            Observation::Sessions(sessions) => {
                let known = baseline.0.entry(name).or_default().get_or_insert_default();
                for (peer, state) in sessions {
                    *known.entry(peer).or_default() |= state.is_ok();
                }
            }
            Observation::Absent if inventory.backup.is_none() || Product::of(node) == Product::Metallb => {
                baseline.0.entry(name).or_insert(None);
            }
            Observation::Absent | Observation::Unknown(_) => {}
        }
    }
    Ok(baseline)
}

/// The selected nodes that are ready and have not moved to a product, each with the reason.
pub(super) async fn unmoved(
    client: &Client,
    inventory: &Inventory,
    to: Product,
    is_selected: impl Fn(&Node) -> bool,
) -> Result<Vec<String>, Failure> {
    let mut failures = Vec::new();
    if !inventory.advertises() || inventory.metallb.speaker.is_none() {
        return Ok(failures);
    }

    let speakers = Speakers::read(client, inventory).await?;
    for node in inventory.nodes.iter().filter(|node| is_node_ready(node) && is_selected(node)) {
        let name = node.name_any();
        for reason in speakers.missing(&name, to).await {
            failures.push(if to == Product::Ferrolb && inventory.moves_by_node() {
                format!("{name}: {reason}; mend that, or run --rollback --apply --node {name}")
            } else {
                format!("{name}: {reason}")
            });
        }
    }
    Ok(failures)
}

/// The groups in which nodes move during a pause of layer 2; at least one.
pub(super) async fn groups(
    client: &Client,
    inventory: &Inventory,
    nodes: &[String],
) -> Result<Vec<Vec<String>>, Failure> {
    // Without a pause, both products would answer ARP between two groups.
    if nodes.is_empty() || !inventory.advertises() || !inventory.can_pause() {
        return Ok(vec![nodes.to_vec()]);
    }

    let mut speakers = Speakers::read(client, inventory).await?;
    let config = speakers.config.clone();
    let mut routes = BTreeMap::new();
    for name in inventory.nodes.iter().map(ResourceExt::name_any) {
        let own = speakers.current(&name).await.routes();
        routes.insert(name, own.iter().map(|(peer, prefix)| (judgement::router(&config, peer), *prefix)).collect());
    }
    Ok(groups::divide(nodes, &routes))
}

/// The reasons why the ready nodes of a group do not advertise their routes with a product.
pub(super) async fn missing_routes(
    client: &Client,
    inventory: &Inventory,
    group: &[String],
    to: Product,
) -> Result<Vec<String>, Failure> {
    unmoved(client, inventory, to, |node| group.contains(&node.name_any())).await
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
    /// Moves the node, and waits until it advertises its routes. If it does not, the node returns, but not to a ferrolb without routes.
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let name = self.node.name_any();
        if !is_node_ready(self.node) {
            remark(format_args!("Node {name}: not compared, because it is not ready"));
            return self.label(self.to).await;
        }

        remark(format_args!("Node {name}: moving to {} ...", self.to.name()));
        let mut routes = 0;
        let check = async || {
            let inventory = Inventory::read(self.client, Some(self.namespace)).await?;
            let mut speakers = Speakers::read(self.client, &inventory).await?;
            routes = speakers.current(&name).await.routes().len();
            Ok(if self.allows_gaps { Vec::new() } else { speakers.last_paths(&name).await.mendable })
        };
        let checked = wait_until(self.timeout, check).await;
        checked.map_err(|reasons| {
            Failure::Failed(format!("{name} and further nodes were not moved:{reasons}\n--allow-gaps accepts a gap"))
        })?;

        let from = Product::of(self.node);
        self.label(self.to).await?;

        let Err(missing) = self.await_routes(self.to).await else {
            tokio::time::sleep(CONVERGES_WITHIN).await;
            remark(format_args!("Node {name}: done (routes compared: {routes})"));
            return Ok(());
        };
        if self.to == Product::Metallb && routes == 0 {
            return Err(Failure::Failed(format!(
                "the return of {name} to MetalLB is not complete:{missing}\nno further node was moved"
            )));
        }

        self.label(from).await?;
        let outcome = match self.await_routes(from).await {
            Ok(()) => format!("the node is back with {}", from.name()),
            Err(missing) => format!("its return to {} is not complete:{missing}", from.name()),
        };
        Err(Failure::Failed(format!(
            "{name} cannot move to {}:{missing}\n{outcome}\nno further node was moved",
            self.to.name()
        )))
    }

    /// Gives the node to a product, again and again while the API server is away.
    async fn label(&self, product: Product) -> Result<(), Failure> {
        let change = product.take(self.node, "");
        let written = wait_until(self.timeout, async || change.apply(self.client).await.map(|()| Vec::new())).await;
        written.map_err(|reasons| Failure::Failed(reasons.trim().to_owned()))
    }

    async fn await_routes(&self, product: Product) -> Result<(), String> {
        let check = async || {
            let inventory = Inventory::read(self.client, Some(self.namespace)).await?;
            let speakers = Speakers::read(self.client, &inventory).await?;
            Ok(speakers.missing(&self.node.name_any(), product).await)
        };
        wait_until(self.timeout, check).await
    }
}
