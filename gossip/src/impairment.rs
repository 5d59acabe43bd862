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

/// A check, by its number on the wire. Numbers of later versions rank a node like the known ones, so that all members agree.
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
}

/// A clause about the node.
impl fmt::Display for ImpairmentCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::API_SERVER_NOT_READY => f.write_str("its API server is not ready"),
            Self::FORWARDING_OFF => f.write_str("its IP forwarding is off"),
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
