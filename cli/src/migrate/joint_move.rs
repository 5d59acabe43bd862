//! The move of the nodes that own layer 2 addresses. Layer 2 pauses meanwhile, so that the new speakers elect each owner once.
//!
//! kube-proxy on the former owner keeps serving the clients that know its MAC address. If these nodes have all paths of a BGP route, they
//! move in several groups.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_speaker::admin::Status;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::LogParams;
use kube::{Api, Client, ResourceExt};

use super::advertisements::{self, Restriction, lift};
use super::bgp;
use super::inventory::Inventory;
use super::label::Product;
use super::objects::{Change, is_node_ready, number};
use super::wait::{clock, wait_often_until, wait_until};
use crate::output::{Failure, remark};
use crate::speakers::{Answers, Speaker, ask_each, speaker, unavailable};

/// The longest wait for one group of nodes, since nothing answers ARP meanwhile.
const GROUP_LIMIT: Duration = Duration::from_secs(45);
/// Time after which layer 2 goes on with the speakers that have started.
const STRAGGLERS_LIMIT: Duration = Duration::from_secs(20);
/// Time in which the DaemonSets create and delete their pods.
const PODS_APPEAR_WITHIN: Duration = Duration::from_secs(1);
/// Time after its start from which a speaker of MetalLB counts as a member, if its log level hides that.
const METALLB_JOINS_WITHIN: jiff::SignedDuration = jiff::SignedDuration::from_secs(5);
/// Time for a speaker to answer. The next check asks again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct JointMove<'a> {
    pub(super) client: &'a Client,
    pub(super) inventory: Inventory,
    pub(super) to: Product,
    pub(super) timeout: Duration,
}

/// The note that says what clients notice of a joint move in this many groups.
pub(super) fn note(inventory: &Inventory, to: Product, groups: usize) -> String {
    let seconds = 5 + (groups.saturating_sub(1) as u64) * bgp::seconds_to_advertise(inventory, to);
    let mut note = format!(
        "no node answers ARP or NDP for about {seconds} to {} s; clients that know an address's MAC address keep being served",
        2 * seconds
    );
    if !inventory.can_pause() {
        note += ". With legacy configuration, open connections can be reset";
        if inventory.advertises() {
            note += ", and the routers have no path for as long";
        }
    }
    note
}

impl JointMove<'_> {
    /// Moves the nodes. If the new speakers fail, their nodes return, unless the former speakers had failed too.
    pub(super) async fn run(mut self, names: &[String]) -> Result<(), Failure> {
        let from = self.to.other();
        let can_return =
            self.inventory.workloads(from).speaker.iter().any(|all| number(all, "/status/numberReady") > 0);
        let groups = bgp::groups(self.client, &self.inventory, names).await?;

        self.restrict(Some(Restriction::Paused)).await?;
        let began = clock();
        let mut result = Ok(());
        for (index, group) in groups.iter().enumerate() {
            let nodes = if group.is_empty() { "no further node".to_owned() } else { group.join(", ") };
            remark(format_args!("Layer 2 is paused; moving to {}: {nodes} ...", self.to.name()));
            let is_last = index + 1 == groups.len();
            let Err(missing) = self.move_group(group, self.to, is_last).await else { continue };
            if can_return {
                let outcome = match self.move_group(group, from, true).await {
                    Ok(()) => format!("these nodes are back with {}", from.name()),
                    Err(missing) => format!("their return to {} is not complete:{missing}", from.name()),
                };
                let to = self.to.name();
                result = Err(Failure::Failed(format!("{nodes} cannot move to {to}:{missing}\n{outcome}")));
                break;
            }
        }

        let is_mixed = result.is_err() && self.inventory.nodes.iter().any(|node| Product::of(node) == self.to);
        self.restrict(is_mixed.then_some(Restriction::To(from))).await?;
        remark(format_args!("Layer 2 is announced again, after {:.1} s", began.elapsed().as_secs_f64()));
        result
    }

    /// Changes all L2Advertisements, again and again while the API server is away or a user edits them.
    async fn restrict(&self, restriction: Option<Restriction>) -> Result<(), Failure> {
        if self.inventory.l2_advertisements.is_empty() {
            return Ok(());
        }
        let change_all = async || {
            for advertisement in &advertisements::read(self.client, &self.inventory.namespace).await? {
                let change = restriction.map_or_else(|| lift(advertisement), |to| to.impose(advertisement));
                change.apply(self.client).await?;
            }
            Ok(Vec::new())
        };
        wait_until(self.timeout, change_all).await.map_err(|reasons| {
            Failure::Failed(format!("layer 2 may be paused until you repeat this command:{reasons}"))
        })
    }

    async fn apply(&self, changes: &[Change]) -> Result<(), String> {
        for change in changes {
            wait_until(self.timeout, async || change.apply(self.client).await.map(|()| Vec::new())).await?;
        }
        Ok(())
    }

    /// Gives nodes to a product. Waits until its speakers have found each other, or before a further group, until they have their routes.
    async fn move_group(&mut self, group: &[String], to: Product, is_last: bool) -> Result<(), String> {
        let is_in_group = |node: &&Node| group.contains(&node.name_any());
        let changes: Vec<_> = self.inventory.nodes.iter().filter(is_in_group).map(|node| to.take(node, "")).collect();
        self.apply(&changes).await?;
        let began = clock();
        tokio::time::sleep(PODS_APPEAR_WITHIN).await;

        let limit = self.timeout.min(GROUP_LIMIT);
        let check = async || {
            self.inventory.read_nodes_and_pods(self.client).await?;
            if is_last {
                return Ok(self.absent_members(to, began.elapsed() < STRAGGLERS_LIMIT).await);
            }
            bgp::missing_routes(self.client, &self.inventory, group, to).await
        };
        wait_often_until(limit, check).await
    }

    /// The reasons why a product's speakers cannot elect owners yet.
    async fn absent_members(&self, product: Product, needs_all: bool) -> Vec<String> {
        let mut reasons = Vec::new();
        let mut running = Vec::new();
        let is_given = |node: &&Node| is_node_ready(node) && Product::of(node) == product;
        for name in self.inventory.nodes.iter().filter(is_given).map(ResourceExt::name_any) {
            let Some(pod) = self.inventory.speaker_on(&name, product) else { continue };
            match unavailable(pod) {
                Some(state) => reasons.push(format!("{name}: the pod {} {state}", pod.name_any())),
                None => running.push(pod),
            }
        }
        if running.is_empty() && reasons.is_empty() {
            reasons.push(format!("no node has a speaker of {}", product.name()));
        }
        if running.is_empty() || (needs_all && !reasons.is_empty()) {
            return reasons;
        }

        let joined = match product {
            Product::Metallb => self.members_of_metallb(&running).await,
            Product::Ferrolb => self.members_of_ferrolb(&running, needs_all).await,
        };
        if !needs_all && !joined.is_empty() {
            return Vec::new();
        }
        let absent = running.iter().map(|pod| speaker(pod).node).filter(|node| !joined.contains(node));
        reasons.extend(absent.map(|node| format!("{node}: its speaker is not ready, or does not see all others")));
        reasons
    }

    /// The nodes whose speakers are ready.
    async fn members_of_ferrolb(&self, pods: &[&Pod], needs_all: bool) -> BTreeSet<String> {
        let speakers = pods.iter().copied().map(speaker).collect();
        let all = ask_each(self.client, speakers, &["status".to_owned()], ANSWER_TIMEOUT).await;
        let statuses: Answers<Status> = Answers::of_cluster(all).parse();
        let rows = statuses.rows(std::slice::from_ref);
        let joined = rows.filter(|(_, status)| status.ready && (!needs_all || status.members.len() >= pods.len()));
        joined.map(|(_, status)| status.node.clone()).collect()
    }

    /// The nodes whose speakers have logged all others as members (`memberlistWatchEvents` in MetalLB 0.16.2), or are old enough.
    async fn members_of_metallb(&self, pods: &[&Pod]) -> BTreeSet<String> {
        let events: Vec<String> = pods.iter().map(|pod| format!(r#""node name":"{}""#, speaker(pod).node)).collect();
        let mut joined = BTreeSet::new();
        for each in pods {
            let Speaker { node, namespace, pod, container, .. } = speaker(each);
            if !has_run_for(each, METALLB_JOINS_WITHIN) {
                let params = LogParams { container: Some(container), ..LogParams::default() };
                let log = Api::<Pod>::namespaced(self.client.clone(), &namespace).logs(&pod, &params).await;
                if !log.is_ok_and(|log| events.iter().all(|event| log.contains(event))) {
                    continue;
                }
            }
            joined.insert(node);
        }
        joined
    }
}

/// Whether all containers of a pod have run for this long.
fn has_run_for(pod: &Pod, time: jiff::SignedDuration) -> bool {
    let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    containers.all(|container| {
        let started = container.state.as_ref().and_then(|state| state.running.as_ref()?.started_at.as_ref());
        started.is_some_and(|started| jiff::Timestamp::now().duration_since(started.0) > time)
    })
}
