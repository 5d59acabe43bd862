//! The state of a node that `ferrolb migrate calico` compares before and after it replaces the node's BGP daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The sessions and routes of a node, beside the plan that the speaker has without BIRD.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Takeover {
    /// The daemon that speaks BGP now.
    pub daemon: Daemon,
    /// Reasons why the speaker cannot take over, such as a route or a session that would be lost.
    pub problems: Vec<String>,
    /// Whether there are problems, and all are missing Secrets with passwords.
    #[serde(default)]
    pub lacks_only_secrets: bool,
    /// Differences that cost no packet.
    pub notes: Vec<String>,
    /// The peers of the plan.
    pub peers: BTreeMap<IpAddr, TakeoverPeer>,
    /// The kernel's routes of BIRD, of the speaker, and of Felix to other nodes.
    pub routes: BTreeMap<IpNet, TakeoverRoute>,
    /// The nodes that the speaker knows to be down, with their blocks.
    pub down: BTreeMap<String, Vec<IpNet>>,
    /// The addresses of Services whose endpoints for this node are all unready, each with the Service's name.
    #[serde(default)]
    pub unready: BTreeMap<IpNet, String>,
}

/// The program that speaks BGP for Calico on a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Daemon {
    /// No program.
    #[default]
    None,
    /// Another process has the port, or the node is left to BIRD and has no peer.
    Bird,
    /// The speaker.
    Ferrolb,
}

/// A peer of the plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TakeoverPeer {
    /// The node that has the peer's address; `None`: the peer is a router.
    pub node: Option<String>,
    /// AS number of the peer; `None`: any.
    pub asn: Option<u32>,
    /// Seconds for which the peer keeps this node's routes without a session.
    pub restart_time: u64,
    /// BIRD is connected to the peer, or the speaker has sent it all routes.
    pub up: bool,
    /// The speaker's last attempt to connect has found no host at the address.
    pub unreachable: bool,
    /// The last error of the speaker's session.
    pub last_error: Option<String>,
    /// The prefixes that this node originates for a router.
    pub prefixes: BTreeSet<IpNet>,
}

/// A route of the kernel.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TakeoverRoute {
    /// The node whose block the prefix is.
    pub node: Option<String>,
    /// The first next hop; `None` for a route of Felix.
    pub gateway: Option<IpAddr>,
    /// The route is left from an earlier daemon, and no peer has advertised it to the speaker yet.
    pub stale: bool,
}
