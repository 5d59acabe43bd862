//! The reason why an address is announced from this node, or why not: one type for logs, events, status and the command line.

use std::fmt;

use ferrolb_config::{Conflict, Interfaces};
use ferrolb_gossip::{ImpairmentCause, NodeName};
use ipnet::IpNet;
use serde::{Serialize, Serializer};

use super::{DrainPhase, NetworkKind};

/// A route that covers the address of a Service, and that no BGPAdvertisement causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoveringRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// The kind of the network.
    pub kind: NetworkKind,
}

/// Communities that a BGPAdvertisement names and no `Community` object defines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndefinedCommunity {
    /// Name of the BGPAdvertisement.
    pub advertisement: String,
    /// Names of the communities.
    pub communities: Vec<String>,
}

/// Reason why this node announces an address or does not. Prints as a sentence; [`Reason::code`] is for programs. There are thousands of
/// values, so large and rare variants are boxed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// This node owns the address.
    Owner,
    /// This node announces the address until its successor does.
    HandingOver {
        /// The successor.
        to: NodeName,
    },
    /// This node would announce the address, and another host uses it.
    InUse {
        /// Hardware address of the host.
        by: Box<str>,
    },
    /// Another node owns the address.
    OwnedBy {
        /// The owner.
        owner: NodeName,
    },
    /// No node owns the address yet.
    Vacant {
        /// The node that is expected to claim it.
        expected: NodeName,
    },
    /// The owner is silent, and a move would end sessions.
    AwaitingOwner {
        /// The owner.
        owner: NodeName,
    },
    /// A node that this node considers ineligible has taken the address.
    Disputed {
        /// The other node.
        owner: NodeName,
    },
    /// This speaker has not learned yet which node owns what.
    NotReady,
    /// The node is not a live member.
    NotAMember,
    /// The node has no Node object.
    NodeUnknown,
    /// No pool holds all addresses of the Service.
    IpNotAllowed,
    /// No L2Advertisement is for the pool.
    NotAdvertised {
        /// The pool.
        pool: String,
    },
    /// The L2Advertisements of the pool select other Services.
    NoMatchingAdvertisement,
    /// The L2Advertisements of the Service select other nodes.
    NodeNotSelected,
    /// The Service has no endpoint that can serve.
    NoEndpoints,
    /// `externalTrafficPolicy: Local`, and no endpoint on the node can serve.
    NoLocalEndpoints,
    /// The Service shares its address, and an L2Advertisement has serviceSelectors.
    SharedIpWithServiceSelector,
    /// The condition NetworkUnavailable of the node is true.
    NodeNetworkUnavailable,
    /// Calico's Felix has not programmed this node since it booted.
    WaitingForFelix,
    /// The kernel of this node has no routes to the pods of other nodes yet.
    PodsUnreachable,
    /// The node has the label `node.kubernetes.io/exclude-from-external-load-balancers`.
    NodeLabeledExcludeBalancers,
    /// None of the allowed interfaces of the node can announce.
    NoUsableInterface {
        /// The interfaces that the advertisements allow.
        allowed: Interfaces,
    },
    /// This partition of the cluster has no quorum.
    NoQuorum {
        /// Number of live nodes that could announce.
        seen: usize,
        /// Number of all nodes that could announce.
        of: usize,
    },
    /// At most half of the control plane's nodes are alive as seen from here, and none has a ready API server.
    Minority {
        /// Number of live members.
        seen: usize,
        /// Number of members before the failure.
        of: usize,
    },
    /// The gossip address of this node is on none of its links any more.
    GossipAddressGone,
    /// No node may announce the Service, for different reasons.
    NoEligibleNode,
    /// BGP: this node advertises the address, as others may.
    Eligible,
    /// BGP: this node has no endpoint, and advertises as a fallback because no router receives a route from the nodes that have one.
    StandingIn,
    /// BGP: this node is draining, and advertises with GRACEFUL_SHUTDOWN.
    Draining,
    /// BGP: this node is draining, and has withdrawn the address.
    Drained,
    /// BGP: this node is impaired, and leaves the address to other nodes as a draining node does.
    Impaired(ImpairmentCause, DrainPhase),
    /// BGP: the endpoints on this node are terminating, with the same effect.
    Terminating(DrainPhase),
    /// BGP: this node has withdrawn the address, since only other nodes can choose a living pod.
    NoLivingEndpoint,
    /// This node's kube-proxy has no rules yet for a new Service, or with BGP for the node's first endpoint while other nodes serve.
    WaitingForProxy,
    /// BGP: this node advertises a route that covers the address, without a BGPAdvertisement.
    Covered(Box<CoveringRoute>),
    /// BGP: the address is in a service range, but no peer receives a route to it from this node.
    NotCovered,
    /// The address is in a range of Calico's resources, and BIRD speaks BGP on this node.
    LeftToBird,
    /// BGP: the BGPAdvertisements of the pool select other nodes.
    NotOnThisNode,
    /// BGP: no BGPAdvertisement of the pool on this node selects the Service.
    NoMatchingBgpAdvertisement,
    /// BGP: the BGPAdvertisement of the Service names undefined communities.
    UndefinedCommunity(Box<UndefinedCommunity>),
    /// BGP: two BGPAdvertisements of the Service have different attributes for the same route to the same peer.
    ConflictingAdvertisements {
        /// The attribute.
        conflict: Conflict,
        /// Names of the two BGPAdvertisements.
        advertisements: Box<[String; 2]>,
    },
}

impl Reason {
    /// Whether the address is announced from this node.
    pub fn announces(&self) -> bool {
        matches!(
            self,
            Self::Owner
                | Self::HandingOver { .. }
                | Self::Eligible
                | Self::StandingIn
                | Self::Draining
                | Self::Impaired(_, DrainPhase::GracefulShutdown)
                | Self::Terminating(DrainPhase::GracefulShutdown)
                | Self::Covered(_)
        )
    }

    /// The reason as one word; MetalLB's word where MetalLB logs the same reason.
    pub fn code(&self) -> &'static str {
        self.code_and_subject().0
    }

    /// The node, pool, interfaces or count that [`Reason::code`] is about; empty where the code says everything.
    pub fn subject(&self) -> String {
        self.code_and_subject().1
    }

    fn code_and_subject(&self) -> (&'static str, String) {
        let code = match self {
            Self::HandingOver { to } => return ("handingOver", to.to_string()),
            Self::InUse { by } => return ("inUse", by.to_string()),
            Self::OwnedBy { owner } => return ("notOwner", owner.to_string()),
            Self::Vacant { expected } => return ("vacant", expected.to_string()),
            Self::AwaitingOwner { owner } => return ("awaitingOwner", owner.to_string()),
            Self::Disputed { owner } => return ("disputed", owner.to_string()),
            Self::NotAdvertised { pool } => return ("notAdvertised", pool.clone()),
            Self::NoUsableInterface { allowed: Interfaces::Named(names) } => {
                let names: Vec<&str> = names.iter().map(String::as_str).collect();
                return ("noUsableInterface", names.join(","));
            }
            Self::NoQuorum { seen, of } | Self::Minority { seen, of } => return ("noQuorum", format!("{seen}/{of}")),
            Self::UndefinedCommunity(undefined) => return ("undefinedCommunity", undefined.communities.join(",")),
            Self::ConflictingAdvertisements { advertisements, .. } => {
                return ("conflictingAdvertisements", advertisements.join(","));
            }
            Self::Covered(route) => return ("coveredByRoute", route.prefix.to_string()),
            Self::NotCovered | Self::LeftToBird => "noCoveringRoute",
            Self::Owner => "owner",
            Self::NotReady => "notReady",
            Self::NotAMember => "notAMember",
            Self::NodeUnknown => "nodeUnknown",
            Self::IpNotAllowed => "ipNotAllowed",
            Self::NoMatchingAdvertisement | Self::NoMatchingBgpAdvertisement => "noMatchingAdvertisement",
            Self::NodeNotSelected => "nodeNotSelected",
            Self::NoEndpoints => "noEndpoints",
            Self::NoLocalEndpoints => "noLocalEndpoints",
            Self::SharedIpWithServiceSelector => "sharedIPWithServiceSelector",
            Self::NodeNetworkUnavailable => "nodeNetworkUnavailable",
            Self::WaitingForFelix => "waitingForFelix",
            Self::PodsUnreachable => "podsUnreachable",
            Self::NodeLabeledExcludeBalancers => "nodeLabeledExcludeBalancers",
            Self::NoUsableInterface { allowed: Interfaces::All | Interfaces::AllAnd(_) } => "noUsableInterface",
            Self::GossipAddressGone => "cutOff",
            Self::NoEligibleNode => "noEligibleNode",
            Self::Eligible => "eligible",
            Self::StandingIn => "standingIn",
            Self::Draining
            | Self::Impaired(_, DrainPhase::GracefulShutdown)
            | Self::Terminating(DrainPhase::GracefulShutdown) => "draining",
            Self::Drained | Self::Impaired(_, DrainPhase::Withdrawn) | Self::Terminating(DrainPhase::Withdrawn) => {
                "drained"
            }
            Self::NoLivingEndpoint => "noLivingEndpoint",
            Self::WaitingForProxy => "waitingForProxy",
            Self::NotOnThisNode => "notOwner",
        };
        (code, String::new())
    }
}

impl fmt::Display for Reason {
    #[expect(clippy::too_many_lines, reason = "a sentence for each reason")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Owner => f.write_str("this node owns the address"),
            Self::HandingOver { to } => write!(f, "announced from here until {to} takes over"),
            Self::InUse { by } => write!(f, "another host uses the address: {by}"),
            Self::OwnedBy { owner } => write!(f, "{owner} owns the address"),
            Self::Vacant { expected } => write!(f, "no node owns the address yet; {expected} is expected to claim it"),
            Self::AwaitingOwner { owner } => {
                write!(f, "{owner} is silent, and is awaited for some seconds because a move would end sessions")
            }
            Self::Disputed { owner } => write!(
                f,
                "{owner} has taken the address, although this node considers it ineligible; one of the two has a stale \
                 state of the cluster, and this node waits before it claims the address again"
            ),
            Self::NotReady => f.write_str("this speaker is still learning address owners from the other nodes"),
            Self::NotAMember => f.write_str("the node is not a live gossip member"),
            Self::NodeUnknown => f.write_str("there is no Node object for this member"),
            Self::IpNotAllowed => f.write_str("no pool holds all of the Service's addresses"),
            Self::NotAdvertised { pool } => write!(f, "no L2Advertisement selects pool {pool:?}"),
            Self::NoMatchingAdvertisement => f.write_str("no L2Advertisement of the pool selects this Service"),
            Self::NodeNotSelected => f.write_str("no L2Advertisement of the Service selects this node"),
            Self::NoEndpoints => f.write_str("the Service has no endpoint that can serve"),
            Self::NoLocalEndpoints => {
                f.write_str("externalTrafficPolicy is Local and no endpoint on this node can serve")
            }
            Self::SharedIpWithServiceSelector => f.write_str(
                "a Service that shares its address is not announced by an L2Advertisement with serviceSelectors",
            ),
            Self::NodeNetworkUnavailable => {
                f.write_str("the node's network is unavailable (condition NetworkUnavailable)")
            }
            Self::WaitingForFelix => f.write_str("Calico's Felix has not programmed this node since it booted"),
            Self::PodsUnreachable => f.write_str("this node has not learned the routes to the pods of other nodes yet"),
            Self::NodeLabeledExcludeBalancers => write!(f, "the node carries the label {}", ferrolb_api::EXCLUDE_LABEL),
            Self::NoUsableInterface { allowed: Interfaces::All | Interfaces::AllAnd(_) } => {
                f.write_str("the node has no interface that can announce")
            }
            Self::NoUsableInterface { allowed: Interfaces::Named(names) } => {
                let names: Vec<&str> = names.iter().map(String::as_str).collect();
                write!(f, "the node cannot announce on {}", names.join(", "))
            }
            Self::NoQuorum { seen: 0, of: 0 } => f.write_str(
                "the partition policy is quorum, and there are no Node objects to count; see --partition-policy",
            ),
            Self::NoQuorum { seen, of } => write!(
                f,
                "only {seen} of the {of} nodes that could announce are alive as seen from here: no quorum (partition policy quorum)"
            ),
            Self::Minority { seen, of } => {
                write!(f, "only {seen} of {of} nodes are members, and no API server is ready")
            }
            Self::GossipAddressGone => f.write_str("the gossip address of this speaker is not on the node any more"),
            Self::NoEligibleNode => f.write_str("no live node may announce the Service"),
            Self::Eligible => f.write_str("this node is one of the nodes that announce the address"),
            Self::StandingIn => f.write_str(
                "no node with an endpoint has a session with a router, so this node announces instead \
                 (fallbackToAllNodes)",
            ),
            Self::Draining => {
                f.write_str("this node is draining: announced with GRACEFUL_SHUTDOWN until routers use other nodes")
            }
            Self::Drained => {
                f.write_str("this node is draining and has withdrawn the address, which other nodes announce")
            }
            Self::Impaired(cause, DrainPhase::GracefulShutdown) => {
                write!(f, "this node announces with GRACEFUL_SHUTDOWN until routers use other nodes, because {cause}")
            }
            Self::Impaired(cause, DrainPhase::Withdrawn) => {
                write!(f, "this node has withdrawn the address, which other nodes announce, because {cause}")
            }
            Self::Terminating(DrainPhase::GracefulShutdown) => f.write_str(
                "the endpoints on this node are terminating: announced with GRACEFUL_SHUTDOWN until routers use other nodes",
            ),
            Self::Terminating(DrainPhase::Withdrawn) => {
                f.write_str("the endpoints on this node are terminating, and other nodes announce the address")
            }
            Self::NoLivingEndpoint => f.write_str(
                "kube-proxy on this node chooses only pods that are dead or out of reach, and other nodes announce the address",
            ),
            Self::WaitingForProxy => f.write_str("kube-proxy on this node does not know the new Service or endpoint yet"),
            Self::Covered(route) => write!(f, "this node advertises {route}, which covers the address"),
            Self::LeftToBird => f.write_str("this node is left to Calico's BIRD, which advertises the address's range"),
            Self::NotCovered => f.write_str(
                "the address is in a service range, but no peer receives a route to it from this node; check the \
                 endpoints, the exclude label and the export filters",
            ),
            Self::NotOnThisNode => f.write_str("no BGPAdvertisement of the pool selects this node"),
            Self::NoMatchingBgpAdvertisement => {
                f.write_str("no BGPAdvertisement of the pool for this node selects this Service")
            }
            Self::UndefinedCommunity(undefined) => write!(
                f,
                "BGPAdvertisement {:?} waits for a Community object that defines {}",
                undefined.advertisement,
                undefined.communities.join(", ")
            ),
            Self::ConflictingAdvertisements { conflict, advertisements } => {
                let [first, second] = &**advertisements;
                write!(
                    f,
                    "BGPAdvertisements {first:?} and {second:?} announce the same route to a common peer with different \
                     {conflict}; give both the same value, or let them differ in peers, nodes or Services"
                )
            }
        }
    }
}

impl fmt::Display for CoveringRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.prefix, self.kind)
    }
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}: {self}", self.code()))
    }
}
