//! The routes that this node originates, each with its cause.

use std::fmt;

use ipnet::IpNet;

/// A prefix that this node originates. A prefix may have several origins; of those that a neighbour is offered, the first counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) struct Origin<'a> {
    pub(in crate::plan) prefix: IpNet,
    pub(in crate::plan) cause: OriginCause<'a>,
}

/// Reason why a prefix is originated, with the attributes that follow from it; in order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) enum OriginCause<'a> {
    /// A Service. The route goes to the neighbours that its BGPAdvertisement names, and no filter applies.
    Service(ServiceRoute),
    /// A pod network of this Node. The route has the attributes of each neighbour's options.
    PodNetwork,
    /// An InternalIP of this Node. The route goes to the neighbours whose options ask for it, with their attributes.
    NodeAddress,
    /// Another network. The route goes to the neighbours whose export filter accepts it.
    Network(Network<'a>),
}

/// The contribution of one Service and one BGPAdvertisement to the route of a prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) struct ServiceRoute {
    /// Index of the advertisement.
    pub(in crate::plan) advertisement: usize,
    /// Index of the Service.
    pub(in crate::plan) service: usize,
    /// Whether this node is draining and others advertise the Service too.
    pub(in crate::plan) draining: bool,
    /// The endpoints behind this node; 0 where no advertisement has a link bandwidth.
    pub(in crate::plan) endpoints: u16,
}

/// A route as an export filter sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) struct Network<'a> {
    pub(in crate::plan) kind: NetworkKind,
    pub(in crate::plan) local_pref: u32,
    /// Outgoing interface; `None`: there is none.
    pub(in crate::plan) interface: Option<&'a str>,
}

/// The kind of a network that this node originates without a BGPAdvertisement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkKind {
    /// The network of an interface.
    Connected,
    /// An IPAM block of this node.
    PodBlock,
    /// A range of Service addresses, or one address of such a range.
    ServiceRange,
    /// The address of a peer that is reached through a gateway.
    Peer,
    /// A route that another program has installed.
    Kernel,
}

// === impl Origin ===

impl Origin<'_> {
    /// The Service that causes this origin, if one does.
    pub(in crate::plan) const fn service(&self) -> Option<&ServiceRoute> {
        match &self.cause {
            OriginCause::Service(route) => Some(route),
            OriginCause::PodNetwork | OriginCause::NodeAddress | OriginCause::Network(_) => None,
        }
    }
}

// === impl NetworkKind ===

impl fmt::Display for NetworkKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connected => "a connected network",
            Self::PodBlock => "a block of pods",
            Self::ServiceRange => "a service range of the BGPConfiguration",
            Self::Peer => "a peer behind a gateway",
            Self::Kernel => "a route of the kernel",
        })
    }
}
