//! Table of network interfaces (links), kept up to date by the kernel's rtnetlink notifications.

mod announcing;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;

pub use self::announcing::{Exclusion, LinkEligibility, announcing, inability, same_segment};

/// A network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, each with a name in the kernel")]
pub struct Link {
    /// Interface index, positive and unique while the link exists. The kernel may give it to another link later.
    pub index: u32,
    /// Name, for example `eth0`; may change.
    pub name: String,
    /// Ethernet address; `None` for a link without one, or with a hardware address of another length.
    pub mac: Option<[u8; 6]>,
    /// Administratively up (`IFF_UP`).
    pub up: bool,
    /// Frames can pass: the lower layer is up (`IFF_LOWER_UP`), and the operational state is "up", or "unknown" as with
    /// drivers that do not report it (RFC 2863 §3.1.12, Linux `Documentation/networking/operstates.rst`).
    pub carrier: bool,
    /// Resolves addresses by ARP (no `IFF_NOARP`).
    pub arp: bool,
    /// Supports broadcast (`IFF_BROADCAST`).
    pub broadcast: bool,
    /// Is the loopback interface (`IFF_LOOPBACK`).
    pub loopback: bool,
    /// Index of the bridge, bond, team or VRF that the link belongs to.
    pub master: Option<u32>,
    /// Kind of link.
    pub kind: Kind,
    /// Index of the parent (`IFLA_LINK`), if that is in this network namespace: the link that a VLAN or macvlan is
    /// configured on, or the other end of a veth pair.
    pub parent: Option<u32>,
    /// MTU in bytes.
    pub mtu: u32,
    /// Addresses with their prefix lengths, in order.
    pub addresses: Vec<IpNet>,
    /// Prefixes and metrics of the link's default routes and on-link routes in the main table.
    pub routes: BTreeSet<(IpNet, u32)>,
}

/// Kind of a link (`IFLA_INFO_KIND`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Kind {
    /// A network card, or another device that was not created by netlink.
    #[default]
    Device,
    /// A bridge.
    Bridge,
    /// A bond: several links aggregated into one.
    Bond,
    /// A VLAN on its parent: a network segment of its own.
    Vlan,
    /// A second interface on the parent's network segment, with a hardware address of its own (`macvlan`, `macvtap`).
    MacVlan,
    /// A second interface on the parent's network segment, with the parent's hardware address (`ipvlan`, `ipvtap`).
    IpVlan,
    /// A VRF: a routing table of its own for its members, each of which stays on its own network segment.
    Vrf,
    /// Another kind, by the kernel's name.
    Other(String),
}

impl Link {
    /// The addresses that give the link a subnet. One without a prefix, as from DHCPv6, has that of its on-link route (RFC 5942).
    pub fn subnets(&self) -> impl Iterator<Item = IpNet> {
        let mut subnets: Vec<IpNet> = self.addresses.iter().copied().filter(is_subnet).collect();
        for (prefix, _) in self.routes.iter().rev().filter(|(prefix, _)| is_subnet(prefix)) {
            for address in self.addresses.iter().map(IpNet::addr).filter(|address| prefix.contains(address)) {
                if !subnets.iter().any(|subnet| subnet.contains(&address)) {
                    subnets.extend(IpNet::new(address, prefix.prefix_len()));
                }
            }
        }
        subnets.into_iter()
    }

    /// The prefixes of the link's subnets and on-link routes, each with its lowest metric.
    pub fn on_link(&self) -> BTreeMap<IpNet, u32> {
        let mut prefixes: BTreeMap<IpNet, u32> = self.subnets().map(|subnet| (subnet.trunc(), u32::MAX)).collect();
        prefixes.extend(self.routes.iter().rev().copied().filter(|(prefix, _)| is_subnet(prefix)));
        prefixes
    }

    /// Whether the link is a macvlan by which the node talks to the other macvlans of its parent. That of a virtual machine has no address.
    pub fn is_own_macvlan(&self) -> bool {
        let is_routable = |own: &IpNet| !matches!(own.addr(), IpAddr::V6(address) if address.is_unicast_link_local());
        self.kind == Kind::MacVlan && self.addresses.iter().any(is_routable)
    }

    /// Whether a host with this address would be a neighbour on the link.
    pub fn is_on_link(&self, address: IpAddr) -> bool {
        let routes = self.routes.iter().map(|(prefix, _)| prefix);
        self.addresses.iter().chain(routes).any(|prefix| is_subnet(prefix) && prefix.contains(&address))
    }

    /// The lowest metric of the link's default routes.
    pub fn default_metric(&self) -> Option<u32> {
        self.routes.iter().filter(|(prefix, _)| prefix.prefix_len() == 0).map(|(_, metric)| *metric).min()
    }

    /// An Ethernet device that is up and has no address yet.
    pub fn ethernet(index: u32, name: &str) -> Self {
        let [a, b, c, d] = index.to_be_bytes();
        Self {
            index,
            name: name.to_owned(),
            mac: Some([2, 0, a, b, c, d]),
            up: true,
            carrier: true,
            arp: true,
            broadcast: true,
            loopback: false,
            master: None,
            kind: Kind::Device,
            parent: None,
            mtu: 1500,
            addresses: Vec::new(),
            routes: BTreeSet::new(),
        }
    }

    /// First link-local IPv6 address (RFC 4291 §2.5.6).
    pub fn link_local(&self) -> Option<Ipv6Addr> {
        self.addresses.iter().find_map(|address| match address.addr() {
            IpAddr::V6(address) => address.is_unicast_link_local().then_some(address),
            IpAddr::V4(_) => None,
        })
    }
}

/// A change of a link or of its addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// A link was added or has new properties. Its addresses and routes are ignored: they have changes of their own.
    Link(Link),
    /// The link of this index was removed.
    LinkRemoved(u32),
    /// A link got an address.
    Address {
        /// Index of the link.
        index: u32,
        /// The address.
        address: IpNet,
    },
    /// A link got one of its [routes](Link::routes), or lost it.
    Route {
        /// Index of the link.
        index: u32,
        /// Prefix and metric.
        route: (IpNet, u32),
        /// Whether the route exists now.
        exists: bool,
    },
    /// A link lost an address.
    AddressRemoved {
        /// Index of the link.
        index: u32,
        /// The address.
        address: IpNet,
    },
}

/// All links of a network namespace. Empty only before the first dump: there is always a loopback interface.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Links {
    by_index: BTreeMap<u32, Link>,
}

impl Links {
    /// The link of this index.
    pub fn get(&self, index: u32) -> Option<&Link> {
        self.by_index.get(&index)
    }

    /// The name of the link of this index; the index as text while the link is unknown.
    pub fn name(&self, index: u32) -> String {
        self.get(index).map_or_else(|| index.to_string(), |link| link.name.clone())
    }

    /// The link of this name.
    pub fn by_name(&self, name: &str) -> Option<&Link> {
        self.iter().find(|link| link.name == name)
    }

    /// The VRF that `link` is a member of; `None`: the default VRF.
    pub fn vrf_of(&self, link: &Link) -> Option<&Link> {
        self.get(link.master?).filter(|master| master.kind == Kind::Vrf)
    }

    /// Whether `link` is a bridge without a default route, all of whose ports are those of containers.
    pub fn is_container_bridge(&self, link: &Link) -> bool {
        let is_of_container =
            |port: &Link| matches!(&port.kind, Kind::Other(kind) if kind == "veth" || kind == "netkit");
        link.kind == Kind::Bridge
            && link.default_metric().is_none()
            && self.iter().filter(|port| port.master == Some(link.index)).all(is_of_container)
    }

    /// The link by which the kernel reaches a neighbour with this address, with or without carrier.
    pub fn to_neighbour(&self, address: IpAddr) -> Option<&Link> {
        let mut found = Vec::new();
        for link in self.iter().filter(|link| link.up && !link.loopback) {
            for (prefix, metric) in link.on_link().into_iter().filter(|(prefix, _)| prefix.contains(&address)) {
                found.push((Reverse(prefix.prefix_len()), metric, link.index));
            }
        }
        self.get(found.into_iter().min()?.2)
    }

    /// All links, by index.
    pub fn iter(&self) -> impl Iterator<Item = &Link> {
        self.by_index.values()
    }

    /// Number of links.
    pub fn len(&self) -> usize {
        self.by_index.len()
    }

    /// Whether there is no link, as before the first dump.
    pub fn is_empty(&self) -> bool {
        self.by_index.is_empty()
    }

    /// Applies a change. Returns whether the table has changed. An address of an unknown link is ignored: the kernel
    /// reports a link before its addresses.
    pub fn apply(&mut self, change: Change) -> bool {
        match change {
            Change::Link(link) => self.set(link),
            Change::Route { index, route, exists } => match self.by_index.get_mut(&index) {
                Some(link) if exists => link.routes.insert(route),
                Some(link) => link.routes.remove(&route),
                None => false,
            },
            Change::LinkRemoved(index) => self.by_index.remove(&index).is_some(),
            Change::Address { index, address } => self.by_index.get_mut(&index).is_some_and(|link| {
                let at = link.addresses.binary_search(&address);
                if let Err(at) = at {
                    link.addresses.insert(at, address);
                }
                at.is_err()
            }),
            Change::AddressRemoved { index, address } => self.by_index.get_mut(&index).is_some_and(|link| {
                let at = link.addresses.binary_search(&address);
                if let Ok(at) = at {
                    link.addresses.remove(at);
                }
                at.is_ok()
            }),
        }
    }

    fn set(&mut self, mut link: Link) -> bool {
        let known = self.by_index.get_mut(&link.index);
        link.addresses = known.as_ref().map_or_else(Vec::new, |known| known.addresses.clone());
        // The kernel removes the IPv4 routes of a link that goes down, and does not notify of them.
        link.routes = known.as_ref().filter(|_| link.up).map_or_default(|known| known.routes.clone());
        match known {
            Some(known) if *known == link => false,
            Some(known) => {
                *known = link;
                true
            }
            None => self.by_index.insert(link.index, link).is_none(),
        }
    }
}

impl FromIterator<Change> for Links {
    /// The table after these changes.
    fn from_iter<T: IntoIterator<Item = Change>>(changes: T) -> Self {
        let mut links = Self::default();
        for change in changes {
            links.apply(change);
        }
        links
    }
}

/// Whether a prefix is that of a subnet: neither a default route, nor one host, nor link-local.
pub(crate) fn is_subnet(prefix: &IpNet) -> bool {
    let is_link_local = match prefix.addr() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    (1..prefix.max_prefix_len()).contains(&prefix.prefix_len()) && !is_link_local && !prefix.addr().is_multicast()
}

#[cfg(test)]
mod tests;
