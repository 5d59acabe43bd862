//! The Nodes whose pods have no working route from this node, each with the cause.

use ferrolb_fib::plan::Owner;
use ferrolb_fib::reconciler::Failure;
use ipnet::IpNet;

use super::Node;
use crate::plan::{Liveness, NodeFault, PodNode};

/// A Node whose pods have no working route from this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeWithoutRoute {
    /// Name of the Node.
    pub node: String,
    /// The kind of cause.
    pub cause: Cause,
    /// The cause as a sentence about the Node.
    pub message: String,
}

/// The Node of the pods at an address, and how they are reached.
#[derive(Debug, Clone)]
pub(crate) struct PodsAt {
    pub(crate) node: String,
    /// The state of the BGP session with the node; `None`: there is none.
    pub(crate) session: Option<String>,
    /// The reason why the pods have no working route.
    pub(crate) fault: Option<(Cause, String)>,
}

/// The kinds of cause for which pods have no working route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The machine is down, or gone.
    NodeDown,
    /// The Node object has a mistake.
    NodeObject,
    /// The address of the Node is no usable next hop.
    NextHop,
    /// The kernel refuses the route, or prefers that of another program.
    Kernel,
    /// Only BGP can give the route, and has none.
    NotLearned,
    /// The node has no speaker, so its own kernel or the routers before it may lack routes.
    NoSpeaker,
}

// === impl Cause ===

impl Cause {
    /// All kinds.
    pub const ALL: [Self; 6] =
        [Self::NodeDown, Self::NodeObject, Self::NextHop, Self::Kernel, Self::NotLearned, Self::NoSpeaker];

    /// The value of the label `reason`.
    pub const fn code(self) -> &'static str {
        match self {
            Self::NodeDown => "nodeDown",
            Self::NodeObject => "nodeObject",
            Self::NextHop => "nextHop",
            Self::Kernel => "kernel",
            Self::NotLearned => "notLearned",
            Self::NoSpeaker => "noSpeaker",
        }
    }
}

// === impl Node ===

impl Node {
    /// The other Nodes whose pods have no working route from this node, by name.
    pub fn nodes_without_route(&self) -> Vec<NodeWithoutRoute> {
        let mut found = Vec::new();
        for (name, node) in self.plan.pod_networks.others() {
            if let Some((cause, message)) = self.route_fault(name, node, None) {
                found.push(NodeWithoutRoute { node: name.to_owned(), cause, message });
            }
        }
        found
    }

    /// The mistake of this node's own Node object that only this node can see.
    pub(crate) fn own_object_fault(&self) -> Option<String> {
        if !self.plan.kernel.has_pod_routes() {
            return None;
        }
        let Some(me) = self.plan.pod_networks.me() else {
            return Some(
                "it has a speaker and no Node object, so its pods have no route; restart its kubelet".to_owned(),
            );
        };
        let missing =
            me.networks.iter().filter_map(|network| me.next_hop(network)).find(|ip| self.links.is_gone(*ip))?;
        Some(format!(
            "its InternalIP {missing} is on none of its interfaces, and routes to its pods lead there; add it, or correct the kubelet's --node-ip"
        ))
    }

    /// The Nodes with a pod network that contains a destination. One whose network is routed comes first.
    pub(crate) fn pods_at(&self, destination: &IpNet) -> Vec<PodsAt> {
        let mut found = Vec::new();
        for (name, node) in self.plan.pod_networks.all() {
            let routed = node.networks.iter().find(|network| network.contains(destination));
            let listed = self.snapshot.cluster.nodes.get(name).filter(|_| !node.faults.is_empty());
            let listed =
                listed.and_then(|object| object.pod_cidrs.iter().find(|network| network.contains(destination)));
            let Some(network) = routed.or(listed) else { continue };

            let fault = self.route_fault(name, node, Some(network.trunc()));
            let pods = PodsAt { node: name.to_owned(), session: self.session_with(name), fault };
            found.insert(if routed.is_some() { 0 } else { found.len() }, pods);
        }
        found
    }

    /// The reason why a pod network of a Node has no working route from this node; `network` is `None` for any of them.
    fn route_fault(&self, name: &str, node: &PodNode, network: Option<IpNet>) -> Option<(Cause, String)> {
        let concerns = |other: IpNet| network.is_none_or(|network| network == other);
        let liveness = self.snapshot.liveness(name);
        let fault = node.faults.iter().find(|fault| fault.costs_route() && fault.network().is_none_or(concerns));
        if let Some(fault) = fault {
            let is_gone = liveness == Liveness::NotReady || matches!(fault, NodeFault::Stale { .. });
            return Some((if is_gone { Cause::NodeDown } else { Cause::NodeObject }, fault.to_string()));
        }
        if self.snapshot.is_dead(name) {
            return Some((Cause::NodeDown, "its speaker has left gossip, and its machine does not answer".to_owned()));
        }
        if liveness == Liveness::NotReady {
            return Some((Cause::NodeDown, "it is not ready, and has no speaker".to_owned()));
        }

        for network in node.networks.iter().filter(|network| concerns(**network)) {
            if let Some(failure) = self.kernel_failure(network) {
                return Some(failure);
            }
        }

        // A route that only BGP can give shows that the node has a BGP daemon.
        let is_static = node.networks.iter().any(|network| self.plan.kernel.static_routes.contains_key(network));
        if !is_static || !self.snapshot.is_ready() || liveness == Liveness::Member {
            return None;
        }
        if !self.has_seen_speaker(name) {
            let message =
                "it is down or has no speaker, so its pods may have no route back; see the speaker's pod on that node";
            return Some((Cause::NoSpeaker, message.to_owned()));
        }
        if self.is_behind_router(node) && !self.has_session_with(name) {
            let message =
                "it has no speaker and is behind routers, which lose the routes to its pods if they learn them by BGP";
            return Some((Cause::NoSpeaker, message.to_owned()));
        }
        None
    }

    /// The first Node that is behind a router, if no session with a router carries this node's pod networks.
    pub(crate) fn behind_router_without_routes(&self) -> Option<&str> {
        let kernel = &self.plan.kernel;
        let is_routed = |node: &PodNode| node.networks.iter().any(|network| kernel.static_routes.contains_key(network));
        let (name, _) =
            self.plan.pod_networks.others().find(|(_, node)| is_routed(node) && self.is_behind_router(node))?;

        let own = self.plan.pod_networks.own();
        let mut routers = self.plan.bgp.sessions.values().filter(|session| session.node.is_none());
        (!routers.any(|session| session.routes.iter().any(|(prefix, _)| own.contains(&prefix)))).then_some(name)
    }

    fn is_behind_router(&self, node: &PodNode) -> bool {
        let mut addresses = node.addresses.iter().filter_map(|(_, address)| *address);
        addresses.any(|address| !self.snapshot.host.networks.iter().any(|network| network.contains(&address)))
    }

    /// The reason why the kernel does not forward to a pod network.
    fn kernel_failure(&self, network: &IpNet) -> Option<(Cause, String)> {
        let Some(report) = self.kernel_report().filter(|report| report.plan.owner == Owner::Ferrolb) else {
            return Some((Cause::Kernel, "the speaker has not written the kernel's routes yet".to_owned()));
        };
        let failure = report.failures.get(network)?;
        let cause = match failure {
            Failure::NotLearned => Cause::NotLearned,
            Failure::Refused(_) | Failure::Overridden(_) => Cause::Kernel,
            Failure::NoAddress
            | Failure::Unresolvable(_)
            | Failure::Loop(_)
            | Failure::NotOnLink(_)
            | Failure::NoCarrier(_) => Cause::NextHop,
        };
        Some((
            cause,
            format!("the route to its pods in {network} does not work: {}", failure.describe(self.links.all())),
        ))
    }
}
