//! The state of a speaker, its members and its layer 2 addresses. A field that an earlier version lacks has its default.

use std::net::IpAddr;

use ferrolb_config::{ObjectRef, Problem};
use ferrolb_source::Protocol;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Connections, DownNodes, Fault};
use crate::plan::Explanation;

/// The state of a speaker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    /// The node.
    pub node: String,
    /// Version of the speaker.
    pub version: String,
    /// Whether the speaker is ready.
    pub ready: bool,
    /// The faults that this speaker sees; `None`: its version reports none.
    pub faults: Option<Vec<Fault>>,
    /// What works or was chosen, but may surprise.
    pub remarks: Vec<Fault>,
    /// The directory of manifests, below which the events are; `None`: the source is an API server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// Whether the newest configuration is not in force.
    pub config_stale: bool,
    /// Problems of the newest configuration.
    pub problems: Vec<ConfigurationProblem>,
    /// The members that are alive.
    pub members: Vec<Member>,
    /// The nodes that are down.
    pub down: DownNodes,
    /// Whether the node has BGP sessions with routers, and all are down.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub routers_down: bool,
    /// Every address of every Service.
    pub services: Vec<AddressStatus>,
    /// Every interface of the node.
    pub interfaces: Vec<Interface>,
    /// Whether connections survive a move, and those that the node still carries.
    pub connections: Connections,
}

/// The response to [`Request::Explain`](super::Request::Explain).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ServiceStatus {
    /// The nodes that announce the Service, with reasons.
    #[serde(flatten)]
    pub explanation: Explanation,
    /// The connections to the Service's addresses.
    #[serde(default)]
    pub connections: Connections,
    /// What a move of each address would do to its sessions. Releases up to 0.5.0 lack this.
    #[serde(default)]
    pub moves: Vec<super::MoveEffect>,
}

impl Status {
    /// The state of a speaker that knows nothing yet.
    pub(crate) fn new(node: &str) -> Self {
        Self { node: node.to_owned(), version: env!("CARGO_PKG_VERSION").to_owned(), ..Self::default() }
    }

    /// Whether the node is draining.
    pub fn is_draining(&self) -> bool {
        self.members.iter().any(|member| member.me && member.draining)
    }
}

/// A problem of one field of the configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigurationProblem {
    /// The object.
    #[serde(flatten)]
    pub object: ObjectRef,
    /// Path of the field.
    pub field: String,
    /// Value of the field.
    pub value: String,
    /// The problem and its remedy.
    pub message: String,
}

impl From<Problem> for ConfigurationProblem {
    fn from(Problem { object, field, value, message, .. }: Problem) -> Self {
        Self { object, field, value, message }
    }
}

/// Whether a node announces one address of one Service over one protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressStatus {
    /// `namespace/name`.
    pub service: String,
    /// The address.
    pub address: IpAddr,
    /// The protocol.
    pub protocol: Protocol,
    /// Whether the node announces the address.
    pub announce: bool,
    /// The reason, as `CODE: SENTENCE`.
    pub reason: String,
    /// The node that announces the address in layer 2.
    pub owner: Option<String>,
    /// Time of the first gratuitous frame, if the node announces the address in layer 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// Epoch of the claim, if the node announces the address in layer 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// A check that the node fails for the address, or that the nodes of all its pods fail, if it announces the address all the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impairment: Option<String>,
}

impl AddressStatus {
    /// The code of the reason.
    pub fn code(&self) -> &str {
        self.reason.split(':').next().unwrap_or_default()
    }

    /// The sentence that the address is announced by a node that may not serve it.
    pub fn harm(&self, node: &str) -> Option<String> {
        Some(format!("clients may fail at {node}: {}", self.impairment.as_ref()?))
    }

    /// The reason without its code, and with the name of the node that gave it.
    pub fn sentence(&self, node: &str) -> String {
        self.reason.split_once(": ").map_or(&*self.reason, |(_, sentence)| sentence).replace("this node", node)
    }
}

/// A live member of the gossip cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Member {
    /// Name of the node.
    pub name: String,
    /// Gossip address.
    pub address: String,
    /// Start of the speaker, RFC 3339.
    pub started: String,
    /// Number of times that the member was declared down since then although it was alive.
    pub rejoins: u32,
    /// Number of addresses that the node owns.
    pub owns: usize,
    /// Whether this is the responding node.
    pub me: bool,
    /// Version of the speaker; `None`: not reported.
    pub version: Option<String>,
    /// The interfaces that can announce; `None`: not reported.
    pub interfaces: Option<Vec<String>>,
    /// Whether the node is draining.
    pub draining: bool,
    /// The confirmed impairments of the node, as sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub impairments: Vec<String>,
    /// Whether the node was declared down repeatedly in the last minutes.
    pub flapping: bool,
}

/// Addresses that a speaker announces by ARP and NDP.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Layer2 {
    /// The node.
    pub node: String,
    /// The addresses to announce.
    pub addresses: Vec<Address>,
    /// The addresses that are not announced because other hosts use them.
    pub in_use: Vec<InUse>,
    /// Every interface of the node.
    pub interfaces: Vec<Interface>,
    /// Whether nothing is announced because the process has stalled and its claims are not confirmed yet.
    pub stalled: bool,
    /// Kernel settings that prevent or misdirect traffic.
    pub conditions: Vec<Condition>,
}

/// A kernel setting to change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// The interface.
    pub interface: String,
    /// The kind of condition as one word.
    pub kind: String,
    /// The effect, and the remedy.
    pub message: String,
}

/// An address to announce.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Address {
    /// The address.
    pub address: IpAddr,
    /// The Services with this address, as `namespace/name`.
    pub services: Vec<String>,
    /// The interfaces on which the address is announced at present.
    pub interfaces: Vec<String>,
    /// ARP requests and neighbour solicitations for the address.
    pub requests_received: u64,
    /// ARP replies and neighbour advertisements sent in response.
    pub responses_sent: u64,
    /// Gratuitous ARP frames and unsolicited neighbour advertisements.
    pub gratuitous_sent: u64,
    /// Requests to default gateways.
    pub gateway_sent: u64,
    /// Frames that could not be sent.
    pub dropped: u64,
    /// Frames by which other hosts claimed the address.
    pub conflicts: u64,
}

/// An address that another host uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InUse {
    /// The address.
    pub address: IpAddr,
    /// Hardware address of the host.
    pub mac: String,
    /// The interface through which the host is reached.
    pub interface: String,
}

/// An interface of the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Interface {
    /// Name of the interface.
    pub name: String,
    /// Hardware address.
    pub mac: String,
    /// Whether the interface can announce addresses.
    pub announces: bool,
    /// Reason why the interface cannot announce addresses; empty if it can.
    pub reason: String,
    /// Whether the interface is the node's end of a pod's veth pair.
    pub of_pod: bool,
    /// The gateways of the return path.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replies_via: Vec<IpAddr>,
}
