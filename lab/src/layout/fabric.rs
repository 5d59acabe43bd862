//! The addresses of a routed network: the gateway is its spine, and the routers `tor-1` and `tor-2` are its leaves.
//!
//! | | InternalIP of `node-3` | its links |
//! |---|---|---|
//! | racks | 10.11.2.13 | `eth0` in the second rack, whose leaf is 10.11.2.1 |
//! | numbered | 10.11.0.13 on `lo` | `up1` with 10.12.1.13, `up2` with 10.12.2.13; the leaves end in 1 |
//! | unnumbered | the same | `up1` and `up2` without an address; `eth0` with 10.10.0.13 leads only to the API server |

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Family, Host, HostKind, Layout, Mac, hexadecimal};

/// The numbers of the leaves.
pub(crate) const LEAVES: [u8; 2] = [1, 2];
/// The second octet of the Nodes' addresses, and of the numbered uplinks.
pub(crate) const OF_NODES: u8 = 11;
const OF_UPLINKS: u8 = 12;

/// The way in which nodes are connected to two leaves below a spine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Fabric {
    /// Two racks. Each has half of the nodes, a subnet and one leaf.
    Racks,
    /// Each node has its address on lo, and a link into the subnet of each leaf.
    Numbered,
    /// The same, with links that have no address.
    Unnumbered,
}

/// The link between a node and a leaf.
#[derive(Debug, Clone)]
pub(crate) struct Downlink<'a> {
    pub(crate) node: &'a Host,
    pub(crate) leaf: u8,
    /// The bridge in the switch that stands for the cable, or for the leaf's own bridge.
    pub(crate) bridge: String,
    pub(crate) node_interface: String,
    pub(crate) leaf_interface: String,
    /// The addresses of the two ends; none on an unnumbered link.
    pub(crate) node_addresses: Vec<IpAddr>,
    pub(crate) leaf_addresses: Vec<IpAddr>,
}

/// The addresses 10.`group`.`leaf`.`host` and fd00:10:`group`:`leaf`::`host`.
pub(crate) fn addresses(family: Family, group: u8, leaf: u8, host: u8) -> Vec<IpAddr> {
    let ipv6 = [0xfd00, 0x10, hexadecimal(group), leaf.into(), 0, 0, 0, hexadecimal(host)];
    family.of([10, group, leaf, host].into(), ipv6.into())
}

impl Host {
    /// The number at the end of the host's name.
    pub(crate) fn number(&self) -> u8 {
        self.name.rsplit('-').next().and_then(|number| number.parse().ok()).unwrap_or_default()
    }

    /// The number of a node's rack, for its label `rack`; `None`: the host is in no fabric.
    pub(crate) fn rack(&self) -> Option<u8> {
        let IpAddr::V4(address) = self.address() else { return None };
        let [10, OF_NODES, rack, _] = address.octets() else { return None };
        Some(rack.max(1))
    }
}

impl Downlink<'_> {
    /// The node's port at the switch.
    pub(crate) fn node_port(&self) -> String {
        match self.node_interface.as_str() {
            super::INTERFACE => self.node.name.clone(),
            interface => format!("{}-{interface}", self.node.name),
        }
    }

    /// The hardware address of the node's end, if that is a further link.
    pub(crate) const fn node_mac(&self) -> Mac {
        let mut mac = self.node.mac;
        mac.0[2] = 0x10 + self.leaf;
        mac
    }
}

impl Layout {
    /// Moves the nodes behind the routers.
    #[must_use]
    pub(crate) fn with_fabric(mut self, fabric: Option<Fabric>) -> Self {
        let Some(shape) = fabric else { return self };
        let count = self.nodes().count();
        for node in self.hosts.iter_mut().filter(|host| host.kind == HostKind::Node) {
            let rack = match shape {
                Fabric::Racks if usize::from(node.number()) <= count.div_ceil(2) => 1,
                Fabric::Racks => 2,
                Fabric::Numbered | Fabric::Unnumbered => 0,
            };
            node.addresses = addresses(self.family, OF_NODES, rack, node.number() + 10);
        }
        Self { fabric, ..self }
    }

    /// The routed network of the nodes; `None`: they are on the LAN.
    pub const fn fabric(&self) -> Option<Fabric> {
        self.fabric
    }

    /// All links between nodes and leaves.
    pub(crate) fn downlinks(&self) -> Vec<Downlink<'_>> {
        let Some(fabric) = self.fabric else { return Vec::new() };
        let mut links = Vec::new();
        for node in self.nodes() {
            for leaf in LEAVES.into_iter().filter(|leaf| fabric != Fabric::Racks || node.rack() == Some(*leaf)) {
                let group = if fabric == Fabric::Racks { OF_NODES } else { OF_UPLINKS };
                let mut link = Downlink {
                    node,
                    leaf,
                    bridge: format!("leaf{leaf}"),
                    node_interface: format!("up{leaf}"),
                    leaf_interface: "rack".to_owned(),
                    node_addresses: addresses(self.family, group, leaf, node.number() + 10),
                    leaf_addresses: addresses(self.family, group, leaf, 1),
                };
                match fabric {
                    Fabric::Racks => super::INTERFACE.clone_into(&mut link.node_interface),
                    Fabric::Numbered => {}
                    Fabric::Unnumbered => {
                        link.bridge = format!("leaf{leaf}-{}", node.number());
                        link.leaf_interface = format!("swp{}", node.number());
                        link.node_addresses.clear();
                        link.leaf_addresses.clear();
                    }
                }
                links.push(link);
            }
        }
        links
    }
}
