//! Calico's objects, reduced to the fields that ferrolb uses.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use ferrolb_api::calico::v1::{BlockAffinitySpec, CalicoNodeStatusSpec};
use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;
use serde::{Deserialize, Serialize};

use crate::families::Family;

/// BGP properties of a node, from the annotations of Calico.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CalicoNode {
    /// IPv4 address with the length of its subnet.
    pub ipv4: Option<IpNet>,
    /// IPv6 address with the length of its subnet.
    pub ipv6: Option<IpNet>,
    /// AS number; `None`: the cluster-wide default.
    pub asn: Option<u32>,
    /// Cluster ID (RFC 4456), which makes the node a route reflector.
    pub cluster_id: Option<Ipv4Addr>,
    /// Families in which the node is reached through WireGuard.
    pub wireguard: Vec<Family>,
}

/// A request for the status of a node: a `CalicoNodeStatus`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatusRequest {
    /// Name of the object.
    pub name: String,
    /// The node.
    pub node: String,
    /// The requested parts of the status: `Agent`, `BGP`, `Routes`.
    pub classes: Vec<String>,
    /// Interval of status updates; `None`: no updates.
    pub period: Option<Duration>,
}

impl StatusRequest {
    pub(crate) fn of(name: String, spec: CalicoNodeStatusSpec) -> Self {
        let CalicoNodeStatusSpec { classes, node, update_period_seconds } = spec;
        let seconds = u64::from(update_period_seconds.unwrap_or(10));
        Self { name, node, classes, period: Some(Duration::from_secs(seconds)).filter(|period| !period.is_zero()) }
    }
}

/// A block of Pod addresses that Calico has given to a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Block {
    /// The node.
    pub node: String,
    /// The block.
    pub network: IpNet,
    /// Whether the affinity is confirmed, as opposed to pending deletion.
    pub kept: bool,
}

impl Block {
    /// The block of a `BlockAffinity`; `None`: the block is not assigned to a node.
    pub(crate) fn of(affinity: &BlockAffinitySpec) -> Option<Self> {
        let is_of_a_node = affinity.type_.as_deref().is_none_or(|of| of.is_empty() || of == "host");
        let is_assigned = is_of_a_node && affinity.state != "pending" && !affinity.deleted;
        let network = affinity.cidr.parse::<IpNet>().ok().filter(|_| is_assigned)?.trunc();
        let kept = ["", "confirmed"].contains(&&*affinity.state);
        Some(Self { node: affinity.node.clone(), network, kept })
    }
}

impl CalicoNode {
    /// The properties in a node's annotations; `None`: there are none. A malformed annotation counts as absent, as in Calico.
    pub(crate) fn of(node: &core::Node) -> Option<Box<Self>> {
        let annotations = node.metadata.annotations.as_ref()?;
        let text = |name: &str| annotations.get(&format!("projectcalico.org/{name}")).map(String::as_str);
        let address = |name: &str, ipv4: bool| {
            let text = text(name)?;
            let network = text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
            network.filter(|network| network.addr().is_ipv4() == ipv4)
        };
        let asn = |text: &str| match text.split_once('.') {
            Some((high, low)) => Some(u32::from(high.parse::<u16>().ok()?) << 16 | u32::from(low.parse::<u16>().ok()?)),
            None => text.parse().ok(),
        };
        let found = Self {
            ipv4: address("IPv4Address", true),
            ipv6: address("IPv6Address", false),
            asn: text("ASNumber").and_then(asn),
            cluster_id: text("RouteReflectorClusterID").and_then(|text| text.parse().ok()),
            wireguard: [(Family::V4, "IPv4WireguardInterfaceAddr"), (Family::V6, "IPv6WireguardInterfaceAddr")]
                .into_iter()
                .filter(|(_, name)| text(name).is_some_and(|text| !text.is_empty()))
                .map(|(family, _)| family)
                .collect(),
        };
        (found != Self::default()).then(|| found.into())
    }
}
