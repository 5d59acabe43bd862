//! `BGPSessionStatus`: state of the BGP session between a node and a router.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Empty: this kind has only a status.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[kube(
    group = "ferrolb.io",
    version = "v1alpha1",
    kind = "BGPSessionStatus",
    doc = "State of the BGP session between a node and a peer. Written by speakers, one for each node and peer.",
    plural = "bgpsessionstatuses",
    singular = "bgpsessionstatus",
    namespaced,
    status = "BGPSessionStatusStatus",
    derive = "PartialEq",
    printcolumn(name = "Node", type_ = "string", json_path = ".status.node"),
    printcolumn(name = "Peer", type_ = "string", json_path = ".status.peer"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(name = "Since", type_ = "date", json_path = ".status.since"),
    printcolumn(name = "BFD", type_ = "string", json_path = ".status.bfd"),
    printcolumn(name = "Address", type_ = "string", json_path = ".status.address", priority = 1),
    printcolumn(name = "Last Error", type_ = "string", json_path = ".status.lastError", priority = 1)
)]
pub struct BGPSessionStatusSpec {}

/// State of the BGP session between a node and a peer.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BGPSessionStatusStatus {
    /// Name of the node.
    pub node: String,
    /// Name of the `BGPPeer`.
    pub peer: String,
    /// Address of the router: `ADDRESS:PORT`, `[ADDRESS]:PORT` for IPv6, `INTERFACE:PORT` unnumbered.
    pub address: String,
    /// `Established`; `Active` while the speaker tries to connect; `Idle` while a problem prevents that.
    pub state: String,
    /// Time of the last change of the state, by the node's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// Problem that prevents the session, else the last error; kept when the session is up again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Routes, by address family of the session.
    pub families: Vec<BGPSessionFamily>,
    /// State of the BFD session with the peer: `Up`, `Down`, `Init` or `AdminDown`. Absent: no BFD.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bfd: Option<String>,
}

/// Routes of one family in a session.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BGPSessionFamily {
    /// `ipv4` or `ipv6`.
    pub family: String,
    /// Number of prefixes advertised to the peer.
    pub sent: i64,
    /// Number of prefixes received from the peer.
    pub received: i64,
}
