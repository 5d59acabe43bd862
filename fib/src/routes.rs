//! Routes of this node.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;

/// `EEXIST`: the table has a route with the same prefix and metric.
pub(crate) const EXISTS: i32 = 17;

/// A router that a default route leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gateway {
    /// Index of the interface that leads to the router.
    pub index: u32,
    /// Address of the router. An IPv4 route may have an IPv6 gateway (`via inet6`).
    pub address: IpAddr,
    /// Hardware address in the kernel's neighbour table; `None` while that has none, or none of Ethernet's size.
    pub mac: Option<[u8; 6]>,
}

/// A route of the kernel's main table, without its prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Route {
    /// Metric: of several routes to a prefix the kernel uses the one with the lowest.
    pub metric: u32,
    /// Type and next hops.
    pub target: Target,
}

/// The type of a route, with the next hops of a unicast route.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Target {
    /// Packets go to one of the next hops, which are sorted; never empty.
    Unicast(Vec<NextHop>),
    /// Packets are dropped silently.
    Blackhole,
    /// Packets are refused (ICMP: host unreachable).
    Unreachable,
}

/// A route of the main table that another program made, or the kernel itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OtherRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// Index of the outgoing interface.
    pub interface: u32,
    /// Metric; 0 if the route has none.
    pub metric: u32,
    /// Whether the kernel made the route for an address of the interface.
    pub connected: bool,
}

/// A router on a link of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NextHop {
    /// Address of the router. An IPv4 route may have an IPv6 gateway (RFC 8950).
    pub gateway: IpAddr,
    /// Index of the interface.
    pub interface: u32,
    /// Share of the packets, 1 to 256.
    pub weight: u16,
    /// Whether the router counts as a neighbour on the interface although that has no address in its network (`onlink`), as behind a
    /// tunnel.
    pub on_link: bool,
}

/// State of a route that this program installs in the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Installation {
    /// The kernel has the route.
    Installed,
    /// An earlier process installed the route, and this one has not confirmed it yet.
    Stale,
    /// The kernel refused the route, with this error number.
    Refused(i32),
}

/// Numbers of routes by [`Installation`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RouteCounts {
    /// Installed routes.
    pub installed: usize,
    /// Stale routes.
    pub stale: usize,
    /// Refused routes.
    pub refused: usize,
}

// === impl Route ===

impl Route {
    /// The route to these next hops; `None`: there are none.
    pub fn to(mut next_hops: Vec<NextHop>, metric: u32) -> Option<Self> {
        next_hops.sort_unstable();
        next_hops.dedup_by_key(|next_hop| (next_hop.gateway, next_hop.interface));
        // The kernel keeps no weight for a single one.
        if let [only] = &mut *next_hops {
            only.weight = 1;
        }
        (!next_hops.is_empty()).then_some(Self { metric, target: Target::Unicast(next_hops) })
    }

    /// A route that drops packets.
    pub const fn blackhole(metric: u32) -> Self {
        Self { metric, target: Target::Blackhole }
    }
}

impl fmt::Display for Installation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Installed => f.write_str("installed"),
            Self::Stale => f.write_str("stale"),
            Self::Refused(EXISTS) => {
                f.write_str("refused: another program has a route to the prefix with the same metric")
            }
            // ENETUNREACH, EHOSTUNREACH.
            Self::Refused(101 | 113) => f.write_str("refused: a next hop is on no link of this node"),
            Self::Refused(error) => write!(f, "refused: {}", std::io::Error::from_raw_os_error(*error)),
        }
    }
}
