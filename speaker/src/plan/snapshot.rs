//! The inputs of a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ferrolb_api::EXCLUDE_LABEL;
use ferrolb_config::{Config, Interfaces, PartitionPolicy};
use ferrolb_fib::return_path::Gateways;
use ferrolb_gossip::{Check, Identity, Impairment, NodeName, Scope, View};
use ferrolb_source::{Cluster, Node, ObjectKey};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{AddressFamilies, AvoidanceScope, CheckMode, Strategy};
use crate::control_plane::{ControlPlane, LocalState, NOT_READY};

/// The flags that decisions depend on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct Options {
    /// The loadBalancerClass of the Services to announce; `None`: those without one.
    pub class: Option<String>,
    /// Announce also from nodes with the label `node.kubernetes.io/exclude-from-external-load-balancers`.
    pub ignore_exclude_label: bool,
    /// Strategy that elects the owner of an address.
    pub strategy: Strategy,
    /// Whether a partition without a quorum announces.
    pub partition_policy: PartitionPolicy,
    /// Under [`Strategy::Balanced`]: while the cluster is stable, move addresses one at a time from nodes that own more than
    /// their share to nodes that own less.
    pub rebalance: bool,
    /// With Calico's resources: ferrolb speaks BGP only on nodes labelled `ferrolb.io/bgp-daemon: ferrolb`, and BIRD on the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub labelled_nodes_only: bool,
    /// Keep established connections when an address moves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_connections: bool,
    /// Time for which a silent node is awaited where replacing it would end sessions, at most 5 s. Zero: no node is awaited, and
    /// cordons, hints and rebalancing move every address.
    #[serde(default, skip_serializing_if = "Duration::is_zero")]
    pub move_after: Duration,
    /// The connections that avoid the endpoints of a dead node.
    #[serde(default, skip_serializing_if = "AvoidanceScope::is_none")]
    pub avoid_endpoints: AvoidanceScope,
    /// Seconds after which all clients of a dead node's endpoints are reset, 0 for never; `None`: idle ones wait for Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset_after: Option<u64>,
    /// The effect of the checks of this node.
    #[serde(default, skip_serializing_if = "CheckMode::is_move")]
    pub checks: CheckMode,
    /// Answer ping for the addresses of Services.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ping: bool,
    /// The addresses of the API server, if this speaker announces them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_plane: Option<ControlPlane>,
}

/// Everything that this node knows at one moment.
#[derive(Debug, Clone)]
pub struct Snapshot {
    /// This node.
    pub me: NodeName,
    /// The flags.
    pub options: Options,
    /// The configuration in force; `None` before the first valid one.
    pub config: Option<Arc<Config>>,
    /// Before the first valid configuration: its part that routes to pods depend on; `None`: routes are not distributed.
    pub routing_only: Option<Arc<Config>>,
    /// Services, endpoints and nodes.
    pub cluster: Arc<Cluster>,
    /// Members and claims.
    pub view: Arc<View>,
    /// The state of this node's host.
    pub host: HostState,
    /// State of the node's timers.
    pub timers: TimerState,
    /// The gateways of the return path in the last plan, or at first in the kernel.
    pub return_gateways: Gateways,
}

/// What the speaker has observed on its host, as far as plans depend on it: links, routes, other programs, and the results of checks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "each is an observation of its own")]
pub struct HostState {
    /// Names of the interfaces that can announce; `None`: not known yet, so any may.
    pub interfaces: Option<BTreeSet<String>>,
    /// The gossip address of this node is on none of its links any more: the node receives nothing, and others take over.
    #[serde(rename = "cutOff")]
    pub gossip_address_gone: bool,
    /// Hardware addresses of all interfaces.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub macs: BTreeMap<String, [u8; 6]>,
    /// The subnets of the interfaces that could announce, each with the name of its interface.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub subnets: BTreeSet<(String, IpNet)>,
    /// Whether the kernel still lacks the routes to the pods of other nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pods_unreachable: bool,
    /// Routes that ferrolb did not install, sorted by prefix; only where Calico's resources are in force.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_routes: Vec<ForeignRoute>,
    /// The connected networks of the main table, each with this node's address in it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub networks: BTreeSet<IpNet>,
    /// The default gateways that are not link-local.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub gateways: BTreeSet<IpAddr>,
    /// The nodes that have left gossip, and whose machines do not answer probes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub dead_nodes: BTreeSet<NodeName>,
    /// The nodes whose pods are avoided because their machines are silent or have only just booted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub silent_nodes: BTreeSet<NodeName>,
    /// The other avoided pods, as in [`Facts::unreachable_pods`](ferrolb_gossip::Facts::unreachable_pods).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unreachable_pods: BTreeSet<IpNet>,
    /// Those of them that are on sick nodes, as in [`Facts::sick_nodes`](ferrolb_gossip::Facts::sick_nodes).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub sick_nodes: BTreeSet<IpNet>,
    /// The sockets of another BGP daemon on this node, also while that daemon may only be restarting.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other_sockets: BTreeSet<OtherSocket>,
    /// Whether the rules of Calico's Felix were looked for, and have not been seen since this process started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_felix_rules: bool,
    /// The tunnel devices of Felix that are known to be missing or down, needed or not.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_tunnels: BTreeSet<String>,
    /// The state of the node's API server, with [`Options::control_plane`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_plane: Option<LocalState>,
    /// The addresses that the speaker of an API server announces, on this node or on its links.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub control_plane_addresses: BTreeSet<IpAddr>,
    /// The checks that fail at this moment, before the hold-down; confirmed ones need no time to tell. `None`: the links are not known yet,
    /// or the record is of a release up to 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_checks: Option<BTreeSet<Impairment>>,
    /// The addresses that the node serves itself, in the families in which it does not forward.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub local_addresses: BTreeSet<IpAddr>,
    /// The checks that pass at this moment, unless they are among the failed ones.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub passes: BTreeSet<Check>,
    /// Some routes to the pods of other nodes, with which the other members compare theirs.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub pod_routes: BTreeSet<IpNet>,
    /// The addresses of this node in the tunnels that lead to the pods of other nodes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub tunnel_addresses: BTreeSet<IpAddr>,
    /// Whether the speaker can tell when this node's kube-proxy serves a Service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub observes_proxy: bool,
    /// The [awaited Services](crate::Node::awaited_services) that this node's kube-proxy serves already.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub newly_translated: BTreeSet<ObjectKey>,
    /// Whether the link to the other nodes is dead, and the node leaves its traffic to them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
    /// Whether neither the link to the other nodes nor any that the addresses of Services depend on has a carrier.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unplugged: bool,
    /// The addresses by which other members check their links.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub witness_addresses: BTreeSet<IpAddr>,
    /// The addresses of this node that hosts outside the cluster use.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_use: BTreeSet<IpAddr>,
}

/// A socket of another process on a BGP port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum OtherSocket {
    /// A listening socket.
    Listener(SocketAddr),
    /// An established connection.
    Connection {
        /// The address on this node.
        local: IpAddr,
        /// The address of the peer.
        remote: IpAddr,
        /// The port of the peer; `None`: the peer has opened the connection.
        port: Option<u16>,
    },
}

/// The evidence that a machine runs behind a Node object, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    /// The condition `Ready` is false or unknown, and no speaker of the node is a member.
    NotReady,
    /// The Node has no condition `Ready`, and no speaker of the node is a member.
    Unknown,
    /// The condition `Ready` is true.
    Ready,
    /// A speaker of the node is a member.
    Member,
}

/// A kernel route that another program or the kernel itself installed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ForeignRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// The outgoing interface.
    pub interface: String,
    /// The source of the route.
    pub origin: ForeignOrigin,
}

/// The source of a foreign route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ForeignOrigin {
    /// A connected route: the interface has an address in the network.
    Connected,
    /// Another program, such as the network plugin for a Pod.
    Kernel {
        /// The metric.
        metric: u32,
    },
}

impl HostState {
    /// Whether this node can announce and receive gossip, as far as is known.
    pub fn is_connected(&self) -> bool {
        !self.gossip_address_gone && self.interfaces.as_ref().is_none_or(|interfaces| !interfaces.is_empty())
    }

    /// The interfaces that can announce, with their hardware addresses; `None`: not known yet.
    pub(crate) fn with_macs(&self) -> Option<BTreeMap<String, [u8; 6]>> {
        let usable = self.interfaces.as_ref()?;
        Some(
            self.macs
                .iter()
                .filter(|(name, _)| usable.contains(*name))
                .map(|(name, mac)| (name.clone(), *mac))
                .collect(),
        )
    }
}

/// State of the timers of a [`Node`](crate::Node): deadlines that have passed, and moves that are under way.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TimerState {
    /// Vacant addresses, and how many successors of each did not claim in time.
    pub skipped: BTreeMap<IpAddr, usize>,
    /// Addresses whose preferred node has been eligible for long enough to take over.
    pub preference_due: BTreeSet<IpAddr>,
    /// Addresses of this node that may move for balance at once, since it claimed them recently.
    pub releasable: BTreeSet<IpAddr>,
    /// The cluster was stable for long enough to move an address for balance.
    pub rebalance_due: bool,
    /// Addresses that another node has claimed, and that this node announces until the new owner does.
    pub handing_over: BTreeMap<IpAddr, NodeName>,
    /// Addresses in backoff: a live node that this node considers ineligible has taken them.
    pub disputed: BTreeSet<IpAddr>,
    /// Number of members that have joined. Under [`Strategy::Metallb`], which has no claims, any of them may have announced any address:
    /// all are announced again.
    pub joins: u32,
    /// Whether this node has reconnected and still waits for other members.
    pub rejoining: bool,
    /// Services that the node has begun to drain, withdrawn or not.
    pub draining: BTreeSet<ObjectKey>,
    /// Services that a draining node has advertised with GRACEFUL_SHUTDOWN for long enough.
    pub withdrawn: BTreeSet<ObjectKey>,
    /// With [`Options::control_plane`]: the highest number of members so far, without those that have left on purpose.
    pub expected_members: usize,
    /// The impairments of this node.
    pub impairments: BTreeSet<Impairment>,
    /// The addresses that another host used when their last owner probed, or that no Service has had since.
    pub in_use: BTreeSet<IpAddr>,
    /// The addresses whose last claim is this node's, and that it does not announce.
    pub idle: BTreeSet<IpAddr>,
    /// The nodes that have just got their first endpoint of a Service with the policy `Local`.
    pub first_endpoints: BTreeMap<ObjectKey, BTreeSet<Arc<str>>>,
    /// The new Services that this node does not announce yet, since its kube-proxy may have no rules for them.
    pub new_services: BTreeSet<ObjectKey>,
    /// The nodes that have been silent for less than [`Options::move_after`].
    pub silent: Vec<SilentNode>,
}

/// A node that gossip has just lost, or whose claims a fresh start has just voided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SilentNode {
    /// The node.
    pub name: NodeName,
    /// The boot stamp of its claims.
    pub boot: u64,
    /// Whether its last facts said that a move keeps connections.
    pub keeps_connections: bool,
    /// Whether it has just become a member again, so that its facts may still be those of its outage.
    pub has_returned: bool,
    /// Under [`Strategy::Metallb`], which has no claims: the addresses that it owned, in order.
    pub addresses: Vec<IpAddr>,
}

impl Snapshot {
    /// Whether this node knows the owners of all addresses.
    pub fn is_ready(&self) -> bool {
        self.view.ready && !self.timers.rejoining
    }

    /// The configuration that sessions and kernel routes follow.
    pub(crate) fn routing(&self) -> Option<&Arc<Config>> {
        self.config.as_ref().or(self.routing_only.as_ref())
    }

    /// Whether the label that control plane nodes have keeps every Node from announcing.
    pub(crate) fn are_all_nodes_excluded(&self) -> bool {
        !self.cluster.nodes.is_empty() && self.cluster.nodes.values().all(|node| self.is_excluded(node))
    }

    /// Whether this node is the first member by name, which sends the events that concern all.
    pub(crate) fn is_first_member(&self) -> bool {
        self.view.members.keys().next() == Some(&self.me)
    }

    /// Whether there should be other members.
    pub(crate) fn expects_members(&self) -> bool {
        self.cluster.nodes.len() > 1 || self.timers.expected_members > 1
    }

    pub(super) fn control_plane(&self) -> LocalState {
        self.host.control_plane.unwrap_or_default()
    }

    /// The impairments of a member, whether or not they count in elections.
    pub fn impairments(&self, name: &NodeName) -> &BTreeSet<Impairment> {
        static NONE: BTreeSet<Impairment> = BTreeSet::new();
        static UNREADY: LazyLock<BTreeSet<Impairment>> = LazyLock::new(|| [NOT_READY].into());

        let (known, is_ready) = match self.view.facts.get(name) {
            _ if *name == self.me => {
                (self.host.failed_checks.as_ref().map(|_| &self.timers.impairments), self.control_plane().is_ready)
            }
            Some(facts) => (facts.impairments.as_ref(), !facts.draining),
            None => (None, false),
        };
        match known {
            Some(impairments) => impairments,
            // The speaker has not checked yet, or the record is of release 0.3.0.
            None if self.options.control_plane.is_some() && !is_ready => &UNREADY,
            None => &NONE,
        }
    }

    /// The passes of a member; `None`: its facts have not arrived.
    pub(crate) fn passes(&self, name: &NodeName) -> Option<&BTreeSet<Check>> {
        if *name == self.me { Some(&self.host.passes) } else { self.view.facts.get(name)?.passes.as_ref() }
    }

    /// Whether a check passes on a member, unless that has an impairment.
    pub(crate) fn has_passed(&self, name: &NodeName, (cause, scope): Check) -> bool {
        // An API server is not ready until it has passed.
        cause == NOT_READY.cause
            || self.passes(name).is_some_and(|all| all.contains(&(cause, scope)) || all.contains(&(cause, Scope::All)))
    }

    /// Whether a check passes on some member, and has not failed there lately.
    pub(crate) fn passes_somewhere(&self, check: Check) -> bool {
        let mut passing = self.view.members.keys().filter(|name| self.has_passed(name, check));
        passing.any(|name| self.impairments(name).iter().all(|found| found.check() != check))
    }

    /// Whether an impairment is confirmed, and the member's own fault. A port that passes nowhere while others pass is its Service's.
    pub(crate) fn is_fault_of(&self, name: &NodeName, found: &Impairment) -> bool {
        let (Scope::Tcp(address, _) | Scope::Udp(address, _)) = found.scope else { return found.is_confirmed };
        let do_others_pass = self.has_passed(name, (found.cause, Scope::family_of(address)));
        found.is_confirmed && (!do_others_pass || self.passes_somewhere(found.check()))
    }

    /// Whether a node's kube-proxy may not know yet of the node's first endpoint of a Service.
    pub(super) fn awaits_proxy(&self, name: &str, service: &ObjectKey) -> bool {
        let is_new = self.timers.first_endpoints.get(service).is_some_and(|nodes| nodes.contains(name));
        is_new && !(name == self.me.as_str() && self.host.newly_translated.contains(service))
    }

    /// Whether a member keeps the connections of addresses that move, in these families.
    pub(crate) fn keeps_connections(&self, name: &str, families: AddressFamilies) -> bool {
        let Some(facts) = self.view.facts.get(name) else {
            return name == self.me.as_str() && self.options.keep_connections;
        };
        let Some(ring) = &facts.ring else { return false };
        // A ring that is just starting has no addresses.
        ring.reaches_all && (ring.addresses.is_empty() || AddressFamilies::of(&ring.addresses).is_superset(families))
    }

    /// Whether the Node object marks this node as drained.
    pub(crate) fn is_drained(&self) -> bool {
        self.cluster.nodes.get(self.me.as_str()).is_some_and(|node| node.drained)
    }

    /// A snapshot without gossip: `members` are alive, and no address is claimed.
    pub fn offline(
        me: NodeName,
        options: Options,
        config: Arc<Config>,
        cluster: Arc<Cluster>,
        members: &[NodeName],
    ) -> Self {
        let identity = |name: &NodeName| Identity::new(name.clone(), SocketAddr::from(([0, 0, 0, 0], 0)), 1);
        let view = View {
            members: members.iter().map(|name| (name.clone(), identity(name))).collect(),
            ready: true,
            ..View::new(identity(&me))
        };
        Self {
            me,
            options,
            config: Some(config),
            routing_only: None,
            return_gateways: Gateways::new(),
            cluster,
            view: Arc::new(view),
            host: HostState::default(),
            timers: TimerState::default(),
        }
    }

    /// The Node object of a member. Where there are no Node objects at all (plain hosts), every member is a node without labels.
    pub(crate) fn node(&self, name: &NodeName) -> Option<&Node> {
        static PLAIN: LazyLock<Node> = LazyLock::new(Node::default);
        let nodes = &self.cluster.nodes;
        if nodes.is_empty() { Some(&PLAIN) } else { nodes.get(name.as_str()).map(AsRef::as_ref) }
    }

    /// The evidence that the node with this name runs.
    pub(crate) fn liveness(&self, name: &str) -> Liveness {
        if self.view.members.contains_key(name) {
            return Liveness::Member;
        }
        match self.cluster.nodes.get(name).and_then(|node| node.ready) {
            Some(true) => Liveness::Ready,
            Some(false) => Liveness::NotReady,
            None => Liveness::Unknown,
        }
    }

    /// Whether a node is known to be dead. One that is a member again is alive, whatever its last probe said.
    pub(crate) fn is_dead(&self, name: &str) -> bool {
        self.host.dead_nodes.contains(name) && !self.view.members.contains_key(name)
    }

    /// Whether a node has the label that excludes it from load balancers.
    pub(crate) fn is_excluded(&self, node: &Node) -> bool {
        !self.options.ignore_exclude_label && node.labels.contains_key(EXCLUDE_LABEL)
    }

    /// Whether a node is draining, according to its Node object or its gossip facts.
    pub(super) fn is_draining(&self, name: &NodeName, node: &Node) -> bool {
        node.drained || self.view.facts.get(name).is_some_and(|facts| facts.draining)
    }

    /// Whether a node has one of the interfaces to announce on. A node that does not report all interfaces counts as having one.
    pub(super) fn can_announce_on(&self, node: &NodeName, allowed: &Interfaces) -> bool {
        let is_allowed = |name: &String| match allowed {
            Interfaces::All | Interfaces::AllAnd(_) => true,
            Interfaces::Named(names) => names.contains(name),
        };
        if *node == self.me {
            self.host.interfaces.as_ref().is_none_or(|usable| usable.iter().any(is_allowed))
        } else {
            let facts = self.view.facts.get(node);
            facts.is_none_or(|facts| !facts.lists_all_interfaces() || facts.interfaces.keys().any(is_allowed))
        }
    }

    /// Whether a hardware address may be one of a node's. A node that does not report all interfaces may have any.
    pub(crate) fn may_have_mac(&self, node: &NodeName, mac: [u8; 6]) -> bool {
        let facts = self.view.facts.get(node);
        let is_mac = |address: &[u8; 6]| *address == mac;
        facts.is_none_or(|facts| !facts.lists_all_interfaces() || facts.interfaces.values().any(is_mac))
    }
}
