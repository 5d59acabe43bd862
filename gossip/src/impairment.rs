//! Impairments: the checks that fail on a node, so that it should not serve some addresses.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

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

/// A check, by its number on the wire. A lower number is graver. Numbers of later versions rank a node too, so that all members agree.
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
}

// === impl ImpairmentCause ===

impl ImpairmentCause {
    /// The API server on the node is not ready.
    pub const API_SERVER_NOT_READY: Self = Self(1);

    /// The kernel does not forward packets.
    pub const FORWARDING_OFF: Self = Self(2);
    /// No neighbour answers on a link.
    pub const LINK_DEAD: Self = Self(3);
    /// A packet for a Service would not reach an endpoint.
    pub const DRY_RUN_FAILS: Self = Self(4);
    /// Strict reverse path filtering drops the requests that need a return path.
    pub const REVERSE_PATH: Self = Self(5);
    /// The gateway of a link does not answer, although other neighbours do.
    pub const GATEWAY_SILENT: Self = Self(6);
    /// A link loses frames.
    pub const LINK_LOSSY: Self = Self(7);
    /// The speaker does not reach the API server, so the node's kube-proxy may be stale too.
    pub const API_SERVER_UNREACHABLE: Self = Self(8);
}

/// A clause about the node.
impl fmt::Display for ImpairmentCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::API_SERVER_NOT_READY => f.write_str("its API server is not ready"),
            Self::FORWARDING_OFF => f.write_str("its IP forwarding is off"),
            Self::LINK_DEAD => f.write_str("no neighbour answers on its link"),
            Self::DRY_RUN_FAILS => f.write_str("a dry run through its kernel fails"),
            Self::REVERSE_PATH => f.write_str("its rp_filter drops requests"),
            Self::GATEWAY_SILENT => f.write_str("its gateway does not answer"),
            Self::LINK_LOSSY => f.write_str("its link loses frames"),
            Self::API_SERVER_UNREACHABLE => f.write_str("it does not reach the API server"),
            Self(number) => write!(f, "it fails check {number} of a later version"),
        }
    }
}

// === impl Scope ===

impl Scope {
    /// Whether the set contains an address.
    pub fn contains(self, address: IpAddr) -> bool {
        match self {
            Self::All => true,
            Self::Prefix(prefix) => prefix.contains(&address),
        }
    }
}
