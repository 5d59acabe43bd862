//! The inputs of a node as records contain them: states of the cluster and views as deltas.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use ferrolb_config::{CopyOnWrite, Labels, Problem, Resources};
use ferrolb_gossip::{BgpFamilies, Departure, Facts, Identity, LostMember, NodeName, View, WinningClaim};
use ferrolb_source::{Block, Cluster, Endpoint, Node, ObjectKey, Service, SkippedObject, endpoint_changes};
use serde::{Deserialize, Serialize};

use super::delta::MapDelta;
use crate::node::{Input, Time};
use crate::plan::HostState;

/// An [`Input`], or an expired deadline.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::large_enum_variant, reason = "inputs are handled one at a time")]
pub(super) enum RecordedInput {
    Cluster(Box<ClusterDelta>),
    View(Box<ViewDelta>),
    #[serde(rename = "ground")]
    Host(HostState),
    #[serde(rename = "heard")]
    AddressSeen {
        vip: IpAddr,
        mac: [u8; 6],
    },
    Established(BTreeMap<String, BgpFamilies>),
    PodsUnreachable(bool),
    Stalled(u64),
    Departures(BTreeMap<NodeName, Departure<Time>>),
    FirstFrames(BTreeMap<IpAddr, Time>),
    Shutdown,
    #[serde(rename = "time")]
    Deadline,
}

/// The difference between two states of the cluster, without the fields that only status writers use.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ClusterDelta {
    #[serde(skip_serializing_if = "Option::is_none")]
    reading: Option<bool>,
    #[serde(skip_serializing_if = "MapDelta::is_empty")]
    services: MapDelta<ObjectKey, Arc<Service>>,
    #[serde(skip_serializing_if = "MapDelta::is_empty")]
    endpoints: MapDelta<ObjectKey, Arc<Vec<Endpoint>>>,
    #[serde(skip_serializing_if = "MapDelta::is_empty")]
    nodes: MapDelta<String, Arc<Node>>,
    #[serde(skip_serializing_if = "MapDelta::is_empty")]
    namespaces: MapDelta<String, Labels>,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resources: Option<CopyOnWrite<Resources>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    problems: Option<Problems>,
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<Vec<SkippedObject>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    authoritative: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    blocks: Option<Vec<Block>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    awaits_bgp: Option<bool>,
}

/// Problems with all fields, for a record.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Problems(#[serde(with = "ferrolb_config::recorded::problems")] Vec<Problem>);

/// The difference between two views.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct ViewDelta {
    version: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    me: Option<Identity>,
    #[serde(default, skip_serializing_if = "MapDelta::is_empty")]
    members: MapDelta<NodeName, Identity>,
    #[serde(default, skip_serializing_if = "MapDelta::is_empty")]
    claims: MapDelta<IpAddr, Arc<WinningClaim>>,
    #[serde(default, skip_serializing_if = "MapDelta::is_empty")]
    facts: MapDelta<NodeName, Arc<Facts>>,
    #[serde(default, skip_serializing_if = "MapDelta::is_empty")]
    lost: MapDelta<NodeName, LostMember>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    flapping: Option<BTreeSet<NodeName>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ready: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    confirmed: Option<u64>,
}

/// The last inputs, which the deltas of the next ones refer to.
#[derive(Debug, Clone)]
pub(super) struct Baseline {
    pub(super) cluster: Arc<Cluster>,
    pub(super) view: Arc<View>,
}

// === impl Baseline ===

impl Default for Baseline {
    fn default() -> Self {
        let unnamed = Identity::new("", SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), 0);
        let view = View { members: [].into(), ..View::new(unnamed) };
        Self { cluster: Arc::default(), view: Arc::new(view) }
    }
}

impl Baseline {
    /// Encodes an input; `None` stands for an expired deadline.
    pub(super) fn encode(&mut self, input: Option<Input>) -> RecordedInput {
        match input {
            None => RecordedInput::Deadline,
            Some(Input::Cluster(cluster)) => {
                let delta = ClusterDelta::between(&self.cluster, &cluster);
                self.cluster = cluster;
                RecordedInput::Cluster(Box::new(delta))
            }
            Some(Input::View(view)) => {
                let delta = ViewDelta::between(&self.view, &view);
                self.view = view;
                RecordedInput::View(Box::new(delta))
            }
            Some(Input::Host(host)) => RecordedInput::Host(host),
            Some(Input::AddressSeen { vip, mac }) => RecordedInput::AddressSeen { vip, mac },
            Some(Input::Established(peers)) => RecordedInput::Established(peers),
            Some(Input::PodsUnreachable(unreachable)) => RecordedInput::PodsUnreachable(unreachable),
            Some(Input::Stalled(number)) => RecordedInput::Stalled(number),
            Some(Input::Departures(departures)) => RecordedInput::Departures(departures),
            Some(Input::FirstFrames(frames)) => RecordedInput::FirstFrames(frames),
            Some(Input::Shutdown) => RecordedInput::Shutdown,
        }
    }

    /// Decodes an input; `None` stands for an expired deadline.
    pub(super) fn decode(&mut self, recorded: RecordedInput) -> Option<Input> {
        Some(match recorded {
            RecordedInput::Deadline => return None,
            RecordedInput::Cluster(delta) => {
                self.cluster = Arc::new(delta.apply((*self.cluster).clone()));
                Input::Cluster(Arc::clone(&self.cluster))
            }
            RecordedInput::View(delta) => {
                self.view = Arc::new(delta.apply((*self.view).clone()));
                Input::View(Arc::clone(&self.view))
            }
            RecordedInput::Host(host) => Input::Host(host),
            RecordedInput::AddressSeen { vip, mac } => Input::AddressSeen { vip, mac },
            RecordedInput::Established(peers) => Input::Established(peers),
            RecordedInput::PodsUnreachable(unreachable) => Input::PodsUnreachable(unreachable),
            RecordedInput::Stalled(number) => Input::Stalled(number),
            RecordedInput::Departures(departures) => Input::Departures(departures),
            RecordedInput::FirstFrames(frames) => Input::FirstFrames(frames),
            RecordedInput::Shutdown => Input::Shutdown,
        })
    }
}

// === impl ClusterDelta ===

fn changed<T: PartialEq + Clone>(before: &T, after: &T) -> Option<T> {
    (before != after).then(|| after.clone())
}

/// Compares pointers first: successive states share most of their objects.
fn same<T: PartialEq>(before: &Arc<T>, after: &Arc<T>) -> bool {
    Arc::ptr_eq(before, after) || before == after
}

impl ClusterDelta {
    pub(super) fn between(before: &Cluster, after: &Cluster) -> Self {
        Self {
            reading: changed(&before.reading, &after.reading),
            services: MapDelta::between(&before.services, &after.services, same),
            endpoints: MapDelta::of(
                endpoint_changes(&before.endpoints, &after.endpoints).map(|it| (it.service, it.after)),
            ),
            nodes: MapDelta::between(&before.nodes, &after.nodes, same),
            namespaces: MapDelta::between(&before.namespaces, &after.namespaces, PartialEq::eq),
            namespace: changed(&before.namespace, &after.namespace),
            resources: changed(&before.resources, &after.resources),
            problems: changed(&before.problems, &after.problems).map(Problems),
            skipped: changed(&before.skipped, &after.skipped),
            authoritative: changed(&before.authoritative, &after.authoritative),
            blocks: changed(&before.blocks, &after.blocks),
            awaits_bgp: changed(&before.awaits_bgp, &after.awaits_bgp),
        }
    }

    pub(super) fn apply(self, before: Cluster) -> Cluster {
        let mut cluster = before;
        self.services.apply(&mut cluster.services);
        let (gone, set) = self.endpoints.into_parts();
        for service in &gone {
            cluster.endpoints.remove(service);
        }
        cluster.endpoints.extend(set);
        self.nodes.apply(&mut cluster.nodes);
        self.namespaces.apply(&mut cluster.namespaces);
        Cluster {
            reading: self.reading.unwrap_or(cluster.reading),
            namespace: self.namespace.unwrap_or(cluster.namespace),
            resources: self.resources.unwrap_or(cluster.resources),
            problems: self.problems.map_or(cluster.problems, |Problems(problems)| problems),
            skipped: self.skipped.unwrap_or(cluster.skipped),
            authoritative: self.authoritative.unwrap_or(cluster.authoritative),
            blocks: self.blocks.unwrap_or(cluster.blocks),
            awaits_bgp: self.awaits_bgp.unwrap_or(cluster.awaits_bgp),
            ..cluster
        }
    }

    /// A summary of the difference for display.
    pub(super) fn summary(&self, before: &Cluster) -> Vec<String> {
        let services = self.services.summary(|key| before.services.contains_key(key), ToString::to_string);
        let endpoints = self.endpoints.summary(|key| before.endpoints.contains_key(key), ToString::to_string);
        let nodes = self.nodes.summary(|key| before.nodes.contains_key(key), String::clone);
        let namespaces = self.namespaces.summary(|key| before.namespaces.contains_key(key), String::clone);
        let lists = [("services", services), ("endpoints", endpoints), ("nodes", nodes), ("namespaces", namespaces)];
        let configuration = self.resources.is_some().then(|| "configuration changed".to_owned());
        let problems = self.problems.as_ref();
        let problems = problems.map(|Problems(problems)| format!("unreadable objects: {}", problems.len()));
        listed(&lists).chain(configuration).chain(problems).collect()
    }
}

// === impl ViewDelta ===

impl ViewDelta {
    pub(super) fn between(before: &View, after: &View) -> Self {
        Self {
            version: after.version,
            me: changed(&before.me, &after.me),
            members: MapDelta::between(&before.members, &after.members, PartialEq::eq),
            claims: MapDelta::between(&before.claims, &after.claims, PartialEq::eq),
            facts: MapDelta::between(&before.facts, &after.facts, same),
            lost: MapDelta::between(&before.lost, &after.lost, PartialEq::eq),
            flapping: changed(&before.flapping, &after.flapping),
            ready: changed(&before.ready, &after.ready),
            confirmed: changed(&before.confirmed, &after.confirmed),
        }
    }

    pub(super) fn apply(self, before: View) -> View {
        let mut view = before;
        self.members.apply(&mut view.members);
        self.claims.apply(&mut view.claims);
        self.facts.apply(&mut view.facts);
        self.lost.apply(&mut view.lost);
        View {
            version: self.version,
            me: self.me.unwrap_or(view.me),
            flapping: self.flapping.unwrap_or(view.flapping),
            ready: self.ready.unwrap_or(view.ready),
            confirmed: self.confirmed.unwrap_or(view.confirmed),
            ..view
        }
    }

    /// A summary of the difference for display.
    pub(super) fn summary(&self, before: &View) -> Vec<String> {
        let members = self.members.summary(|node| before.members.contains_key(node), ToString::to_string);
        let facts = self.facts.summary(|node| before.facts.contains_key(node), ToString::to_string);
        let claims = self.claims.set().values().map(|held| {
            let claim = &held.claim;
            let verb = if claim.released { "released" } else { "claimed" };
            format!("{} {verb} by {} (epoch {})", claim.vip, claim.owner, claim.epoch)
        });
        let lists = [("members", members), ("facts", facts), ("claims", claims.collect())];
        let me = self.me.as_ref().map(|me| format!("this speaker was started at {}", me.boot));
        let flapping = self.flapping.as_ref().map(|nodes| format!("flapping: {nodes:?}"));
        let ready = self.ready.map(|ready| if ready { "ready" } else { "not ready" }.to_owned());
        listed(&lists).chain(me).chain(flapping).chain(ready).collect()
    }
}

/// Formats each non-empty list as one sentence, truncated after a few names.
fn listed(lists: &[(&str, Vec<String>)]) -> impl Iterator<Item = String> {
    const MAX_NAMES: usize = 8;
    lists.iter().filter(|(_, names)| !names.is_empty()).map(|(what, names)| {
        let shown: Vec<&str> = names.iter().take(MAX_NAMES).map(String::as_str).collect();
        let more = names.len().saturating_sub(MAX_NAMES);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{what} {}{more}", shown.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_the_blocks_of_calico() {
        let block = Block { node: "node-1".to_owned(), network: "10.65.0.0/26".parse().unwrap(), kept: true };
        let cluster = Cluster { blocks: vec![block], awaits_bgp: true, ..Cluster::default() };
        let line = serde_json::to_string(&ClusterDelta::between(&Cluster::default(), &cluster)).unwrap();
        assert_eq!(serde_json::from_str::<ClusterDelta>(&line).unwrap().apply(Cluster::default()), cluster);
    }
}
