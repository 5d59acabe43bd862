//! Routes of this node.

use std::fmt::{self, Write as _};
use std::net::IpAddr;

use ipnet::IpNet;

use crate::links::Links;

/// Protocol number of the routes of this program (`proto 179`).
pub const PROTOCOL: u8 = 179;
/// Protocol number of BIRD's routes, which this program takes over where it replaces BIRD.
pub const BIRD: u8 = 12;
/// `RTPROT_UNSPEC`, which matches every protocol in a dump or a removal.
pub(crate) const ANY_PROTOCOL: u8 = 0;
/// Number of the main table.
pub const MAIN_TABLE: u32 = 254;

/// `ENOENT`: there is no such rule.
pub(crate) const NO_SUCH_RULE: i32 = 2;
/// `ESRCH`: there is no such route.
pub(crate) const NOT_THERE: i32 = 3;
/// `EEXIST`: the table has a route with the same prefix and metric.
pub(crate) const EXISTS: i32 = 17;

/// The route that the kernel chooses for an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MatchedRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// The indexes of the outgoing links.
    pub links: Vec<u32>,
    /// Whether the route has a next hop other than the address itself.
    pub has_gateway: bool,
}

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

/// A route of the kernel, without its prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Route {
    /// Metric: of several routes to a prefix the kernel uses the one with the lowest.
    pub metric: u32,
    /// Type and next hops.
    pub target: Target,
    /// Source address of the node's own packets (`src`); `None`: that of the outgoing link.
    pub source: Option<IpAddr>,
}

/// The type of a route, with the next hops of a unicast route.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Target {
    /// Packets go to one of the next hops, which are sorted; never empty.
    Unicast(Vec<NextHop>),
    /// The destinations are on the link with this index. Only tables of policy rules have such routes.
    Link(u32),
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

/// A route of any program in any table, as the kernel reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteEntry {
    /// Number of the table.
    pub table: u32,
    /// Protocol number: names the program that made the route.
    pub protocol: u8,
    /// The prefix.
    pub prefix: IpNet,
    /// Metric; 0 if the route has none.
    pub metric: u32,
    /// Type.
    pub kind: RouteKind,
    /// The paths of a unicast route.
    pub hops: Vec<Hop>,
    /// As [`Route::source`].
    pub source: Option<IpAddr>,
}

/// The type of a [`RouteEntry`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteKind {
    /// Packets are forwarded.
    Unicast,
    /// Packets are dropped silently.
    Blackhole,
    /// Packets are refused.
    Unreachable,
    /// Another type, by its name in `ip route`.
    Other(&'static str),
}

/// One path of a [`RouteEntry`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hop {
    /// Index of the interface.
    pub interface: u32,
    /// `None`: the destination is on the link.
    pub gateway: Option<IpAddr>,
    /// Share of the packets, 1 to 256.
    pub weight: u16,
    /// As [`NextHop::on_link`].
    pub on_link: bool,
}

/// The route that BGP has selected for a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BgpRoute {
    /// The next hops of all paths that are equally good; empty: the route is withdrawn.
    pub next_hops: Vec<BgpNextHop>,
    /// LOCAL_PREF of the best path; 0: it has none.
    pub local_pref: u32,
}

/// A next hop as BGP has it: it may be behind routers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BgpNextHop {
    /// The address.
    pub address: IpAddr,
    /// Index of the interface, for a link-local address.
    pub interface: Option<u32>,
    /// Share of the packets, 1 to 256.
    pub weight: u16,
}

/// A version of IP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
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
        (!next_hops.is_empty()).then_some(Self { metric, target: Target::Unicast(next_hops), source: None })
    }

    /// A route that drops packets.
    pub const fn blackhole(metric: u32) -> Self {
        Self { metric, target: Target::Blackhole, source: None }
    }

    /// The next hops; none unless the route is a unicast one.
    pub fn next_hops(&self) -> &[NextHop] {
        match &self.target {
            Target::Unicast(next_hops) => next_hops,
            Target::Link(_) | Target::Blackhole | Target::Unreachable => &[],
        }
    }
}

// === impl RouteEntry ===

impl RouteEntry {
    /// A route of the main table to one router, without a metric.
    pub fn via(protocol: u8, prefix: IpNet, gateway: IpAddr, interface: u32) -> Self {
        let hops = vec![Hop { interface, gateway: Some(gateway), weight: 1, on_link: false }];
        Self { table: MAIN_TABLE, protocol, prefix, metric: 0, kind: RouteKind::Unicast, hops, source: None }
    }

    /// The route as this program would write it; `None`: it writes no route of this kind.
    pub fn route(&self) -> Option<Route> {
        let target = match self.kind {
            RouteKind::Blackhole => Target::Blackhole,
            RouteKind::Unreachable => Target::Unreachable,
            RouteKind::Other(_) => return None,
            RouteKind::Unicast => {
                if let [Hop { interface, gateway: None, .. }] = self.hops[..]
                    && self.table != MAIN_TABLE
                {
                    return Some(Route { metric: self.metric, target: Target::Link(interface), source: None });
                }

                let mut next_hops = Vec::with_capacity(self.hops.len());
                for &Hop { interface, gateway, weight, on_link } in &self.hops {
                    next_hops.push(NextHop { gateway: gateway?, interface, weight, on_link });
                }
                return Some(Route { source: self.source, ..Route::to(next_hops, self.metric)? });
            }
        };
        Some(Route { metric: self.metric, target, source: None })
    }

    /// The route in the words of `ip route`. `links` name the interfaces.
    pub fn describe(&self, links: &Links) -> String {
        let mut text = format!("{} ", self.prefix);
        match self.kind {
            RouteKind::Unicast => {
                for hop in &self.hops {
                    if let Some(gateway) = hop.gateway {
                        write!(text, "via {gateway} ").ok();
                    }
                    write!(text, "dev {} ", links.name(hop.interface)).ok();
                }
            }
            RouteKind::Blackhole => text.push_str("blackhole "),
            RouteKind::Unreachable => text.push_str("unreachable "),
            RouteKind::Other(name) => text.extend([name, " "]),
        }

        let protocol = protocol_name(self.protocol).map_or_else(|| self.protocol.to_string(), str::to_owned);
        format!("{text}proto {protocol} metric {}", self.metric)
    }
}

/// The name of a protocol number (`RTPROT_*` in Linux `include/uapi/linux/rtnetlink.h`).
const fn protocol_name(protocol: u8) -> Option<&'static str> {
    Some(match protocol {
        2 => "kernel",
        3 => "boot",
        4 => "static",
        9 => "ra",
        11 => "zebra",
        BIRD => "bird",
        16 => "dhcp",
        18 => "keepalived",
        42 => "babel",
        186 => "bgp",
        187 => "isis",
        188 => "ospf",
        189 => "rip",
        _ => return None,
    })
}

// === impl Family ===

impl Family {
    /// The family of a prefix.
    pub const fn of(prefix: &IpNet) -> Self {
        match prefix {
            IpNet::V4(_) => Self::V4,
            IpNet::V6(_) => Self::V6,
        }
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
