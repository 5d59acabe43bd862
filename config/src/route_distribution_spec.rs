//! `routeDistribution` of the Helm values as written.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// Key of the Helm values, and of the data of the chart's ConfigMap.
pub(crate) const KEY: &str = "routeDistribution";

/// Default AS number of the nodes: the same as Calico's, from the private range (RFC 6996).
pub(crate) const DEFAULT_ASN: u32 = 64_512;
pub(crate) const DEFAULT_PORT: u16 = 179;

/// The `routeDistribution` as written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RouteDistributionSpec {
    /// How routes are distributed.
    pub mode: RouteMode,
    /// AS number of the nodes.
    pub as_number: u32,
    /// TCP port of the sessions between nodes.
    pub port: u16,
    /// Secret with the password of these sessions; empty: none.
    pub password_secret: String,
    /// The labels that route reflectors have; empty: they have the label `ferrolb.io/route-reflector`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reflector_node_selector: BTreeMap<String, String>,
    /// The rest of the pod network; `None`: another program provides it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_network: Option<PodNetworkSpec>,
    /// Whether the values say `podNetwork.enabled: false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pod_network_disabled: bool,
    /// Whether the values say `compat: ""`, and so have not merely lost `compat`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub compat_disabled: bool,
}

/// `routeDistribution.podNetwork`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodNetworkSpec {
    /// MTU of the pods; `None`: that of the node's link.
    pub mtu: Option<u16>,
    /// Whether connections that leave the pod networks get the address of their node.
    pub masquerade: bool,
    /// Further destinations that see the addresses of pods.
    pub masquerade_exceptions: Vec<IpNet>,
}

/// The way in which routes to pods are distributed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteMode {
    /// By BGP sessions between all nodes.
    #[serde(rename = "mesh")]
    Mesh,
    /// Without BGP, from the Node objects: for nodes on one link.
    #[serde(rename = "host-gw")]
    HostGateway,
}
