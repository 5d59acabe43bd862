//! `routeDistribution` of the Helm values as written.

use std::collections::BTreeMap;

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
