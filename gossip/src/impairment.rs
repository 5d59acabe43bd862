//! The results of the checks of a node. A check that is neither an impairment nor a pass has no result.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// A kind of check, and the addresses for which it is made.
pub type Check = (ImpairmentCause, Scope);

/// A check that fails on a node, or has failed a moment ago.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Impairment {
    /// The check.
    pub cause: ImpairmentCause,
    /// The addresses that the check concerns.
    pub scope: Scope,
    /// Whether the node hands these addresses over. Otherwise the failure is new or has just ended, and the node only ranks lower as a
    /// successor.
    pub is_confirmed: bool,
}

/// A kind of check, by its number on the wire. Numbers of later versions rank a node too, so that all members agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImpairmentCause(pub u8);

/// A set of addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Scope {
    /// All addresses.
    All,
    /// A family, a subnet or one address, depending on the length of the prefix.
    Prefix(IpNet),
    /// One address, for which only this TCP port was tried.
    Tcp(IpAddr, u16),
    /// The same for a UDP port.
    Udp(IpAddr, u16),
}

// === impl Impairment ===

impl Impairment {
    /// The check that fails.
    pub const fn check(&self) -> Check {
        (self.cause, self.scope)
    }
}

// === impl ImpairmentCause ===

impl ImpairmentCause {
    /// The API server on the node is not ready.
    pub const API_SERVER_NOT_READY: Self = Self(1);

    /// The kernel does not forward packets.
    pub const FORWARDING_OFF: Self = Self(2);
    /// No neighbour answers on a link.
    pub const LINK_DEAD: Self = Self(3);
    /// kube-proxy does not translate a packet to an endpoint.
    pub const NOT_TRANSLATED: Self = Self(4);
    /// Strict reverse path filtering drops the requests that need a return path.
    pub const REVERSE_PATH: Self = Self(5);
    /// The gateway of a link does not answer, although other neighbours do.
    pub const GATEWAY_SILENT: Self = Self(6);
    /// A link loses frames.
    pub const LINK_LOSSY: Self = Self(7);
    /// The speaker does not reach the API server, so the node's kube-proxy may be stale too.
    pub const API_SERVER_UNREACHABLE: Self = Self(8);
    /// kube-proxy has not written its rules yet.
    pub const NO_PROXY: Self = Self(9);
    /// The node has no route to the pods of any other node.
    pub const NO_POD_ROUTES: Self = Self(10);
    /// A filter drops packets that it has passed before.
    pub const FILTERED: Self = Self(11);
    /// The node has no route to distant clients.
    pub const NO_DEFAULT_ROUTE: Self = Self(12);
    /// Probes through the pod network reach no other node.
    pub const POD_NETWORK: Self = Self(13);
    /// Only small probes do.
    pub const SMALL_MTU: Self = Self(14);
}

/// A clause about the node.
impl fmt::Display for ImpairmentCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::API_SERVER_NOT_READY => f.write_str("its API server is not ready"),
            Self::FORWARDING_OFF => f.write_str("its IP forwarding is off"),
            Self::LINK_DEAD => f.write_str("no neighbour answers on its link"),
            Self::NOT_TRANSLATED => f.write_str("it cannot forward clients to pods"),
            Self::REVERSE_PATH => f.write_str("its rp_filter drops requests"),
            Self::GATEWAY_SILENT => f.write_str("its gateway does not answer"),
            Self::LINK_LOSSY => f.write_str("its link loses frames"),
            Self::API_SERVER_UNREACHABLE => f.write_str("it does not reach the API server"),
            Self::NO_PROXY => f.write_str("its kube-proxy has no rules"),
            Self::NO_POD_ROUTES => f.write_str("it has no route to the pods of other nodes"),
            Self::FILTERED => f.write_str("its firewall drops what it has passed before"),
            Self::NO_DEFAULT_ROUTE => f.write_str("it has no default route"),
            Self::POD_NETWORK => f.write_str("its packets to the pods of other nodes get lost"),
            Self::SMALL_MTU => f.write_str("its large packets to the pods of other nodes get lost"),
            Self(number) => write!(f, "it fails check {number} of a later version"),
        }
    }
}

// === impl Scope ===

impl Scope {
    /// All addresses of the family of an address.
    pub fn family_of(address: IpAddr) -> Self {
        Self::Prefix(IpNet::new_assert(address, 0).trunc())
    }

    /// Whether the scope is one port.
    pub const fn is_port(self) -> bool {
        matches!(self, Self::Tcp(..) | Self::Udp(..))
    }

    /// Whether the set contains an address.
    pub fn contains(self, address: IpAddr) -> bool {
        match self {
            Self::All => true,
            Self::Prefix(prefix) => prefix.contains(&address),
            Self::Tcp(own, _) | Self::Udp(own, _) => own == address,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::All => f.write_str("all addresses"),
            Self::Prefix(prefix) => prefix.fmt(f),
            Self::Tcp(address, port) => SocketAddr::new(address, port).fmt(f),
            Self::Udp(address, port) => write!(f, "{}/UDP", SocketAddr::new(address, port)),
        }
    }
}
