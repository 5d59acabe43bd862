//! What a reboot of a node would break, for `ferrolb wait`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The traffic of load balancers that still depends on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Drain {
    /// The node.
    pub node: String,
    /// Whether the node is draining.
    pub draining: bool,
    /// Number of addresses that the node announces, without those in `staying`.
    pub addresses: usize,
    /// The addresses that the draining node keeps until its speaker stops, because a move would end their sessions. Those sessions are
    /// neither counted nor reset. Releases up to 0.5.0 lack this.
    #[serde(default)]
    pub staying: Vec<IpAddr>,
    /// The Services whose endpoints on the node get connections from other nodes, as `namespace/name`.
    pub services: Vec<String>,
    /// The addresses of those endpoints, by Service. Releases before 0.5.0 lack them.
    #[serde(default)]
    pub endpoints: BTreeMap<String, Vec<IpAddr>>,
    /// Number of connections that the node carries, and that have had a packet in the last 10 s.
    pub active: u64,
    /// Number of the other connections that the node carries.
    pub idle: u64,
    /// Whether these connections were ended.
    pub reset: bool,
    /// Number of UDP flows that the node carries besides, by Service. Such a flow may never end, so it counts as a connection only where the
    /// Service's annotation asks for that.
    #[serde(default)]
    pub udp_flows: BTreeMap<String, u64>,
}
