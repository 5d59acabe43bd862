//! Interfaces on which addresses are announced, and the routers behind them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use pnet_base::MacAddr;
use smallvec::SmallVec;

/// An interface on which addresses may be announced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interface {
    /// Name in this network namespace, for example `eth0`.
    pub name: String,
    /// Kernel index, positive and unique while the interface exists.
    pub index: u32,
    /// Hardware address that neighbours learn for the announced addresses.
    pub mac: MacAddr,
    /// Whether frames can be sent and received: administratively up, with carrier.
    pub up: bool,
    /// Link-local IPv6 address, from which unsolicited advertisements are sent. Without one they are sent from the address
    /// that they are about, which neighbours accept as well.
    pub link_local: Option<Ipv6Addr>,
    /// The prefixes that the kernel reaches through the interface, with their metrics: those on the link, and default routes.
    pub routes: BTreeMap<IpNet, u32>,
    /// Whether the interface announces only the addresses that list it: it is a member of a VRF, or a macvlan or ipvlan whose parent
    /// announces.
    pub needs_listing: bool,
    /// The other macvlans of its parent, if the interface is a macvlan of the node itself.
    pub siblings: Option<Siblings>,
}

/// The macvlans of pods and machines on one parent. Linux passes no frame between a macvlan and its parent, so they reach the node only by
/// a macvlan of its own. That one repeats the parent's answers and announcements for them alone, by unicast.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Siblings {
    /// Index of the parent.
    pub parent: u32,
    /// Their hardware addresses.
    pub macs: BTreeSet<MacAddr>,
    /// Whether the node's macvlan has no other task, since no address may list it.
    pub are_only_neighbours: bool,
}

impl Interface {
    /// The rank of the interface for an address; the smallest is the one that replies would take.
    pub(crate) fn rank(&self, vip: IpAddr) -> impl Ord + use<> {
        let matching = self.routes.iter().filter(|(prefix, _)| prefix.contains(&vip));
        let best = matching.map(|(prefix, metric)| (prefix.prefix_len(), Reverse(*metric))).max();
        let has_family = self.routes.keys().any(|prefix| prefix.addr().is_ipv4() == vip.is_ipv4());
        Reverse((best, has_family))
    }
}

/// Selection of the interfaces on which an address is announced. Copies share the names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Interfaces {
    /// One interface on each segment, but none that [needs listing](Interface::needs_listing).
    All,
    /// The same, and the interfaces that have these names.
    AllAnd(Arc<BTreeSet<String>>),
    /// Interfaces of exactly these names. A name without an interface is no error.
    Named(Arc<BTreeSet<String>>),
}

impl Interfaces {
    /// Whether the interface is selected.
    pub fn contains(&self, interface: &Interface) -> bool {
        self.lists(interface) || self.is_one_per_segment() && !interface.needs_listing
    }

    /// Whether the interface is selected by its name.
    pub(crate) fn lists(&self, interface: &Interface) -> bool {
        match self {
            Self::All => false,
            Self::AllAnd(names) | Self::Named(names) => names.contains(&interface.name),
        }
    }

    /// Whether one interface of each segment announces, beside the listed ones.
    pub(crate) const fn is_one_per_segment(&self) -> bool {
        matches!(self, Self::All | Self::AllAnd(_))
    }

    /// Adds the interfaces that `other` selects.
    pub(crate) fn merge(&mut self, other: &Self) {
        let is_all = self.is_one_per_segment() || other.is_one_per_segment();
        let mut all = BTreeSet::new();
        for interfaces in [&*self, other] {
            if let Self::AllAnd(names) | Self::Named(names) = interfaces {
                all.extend(names.iter().cloned());
            }
        }
        *self = match (is_all, all.is_empty()) {
            (true, true) => Self::All,
            (true, false) => Self::AllAnd(Arc::new(all)),
            (false, _) => Self::Named(Arc::new(all)),
        };
    }
}

/// Names of interfaces, in order. Small, since there is one list for each of thousands of addresses and most lists have one
/// name. Copies share the names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InterfaceNames(SmallVec<Arc<str>, 1>);

impl InterfaceNames {
    /// The names.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.iter().map(AsRef::as_ref)
    }

    /// Whether `name` is among the names.
    pub fn contains(&self, name: &str) -> bool {
        self.names().any(|known| known == name)
    }

    /// Whether there is no name.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<Arc<str>> for InterfaceNames {
    fn from_iter<I: IntoIterator<Item = Arc<str>>>(names: I) -> Self {
        let mut names: SmallVec<_, _> = names.into_iter().collect();
        names.sort_unstable();
        Self(names)
    }
}

/// A router behind an interface. Routers keep entries for hours, and some ignore broadcasts and multicasts. So each
/// round of an announcement goes to the routers of its family as well: by ARP as a request for the router's own address
/// from the VIP, which every implementation learns from (RFC 826, packet reception); by NDP as a unicast advertisement
/// (RFC 4861 §7.2.6). No solicitation is sent: its answer would go to the VIP, which the kernel does not have, and a
/// node that forwards would try to resolve the VIP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gateway {
    /// Index of the interface that leads to the router.
    pub index: u32,
    /// IP address of the router.
    pub address: IpAddr,
    /// Hardware address. Without one the ARP request is broadcast, and no advertisement is sent.
    pub mac: Option<MacAddr>,
}
