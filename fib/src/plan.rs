//! What the kernel should hold, as plain data.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use crate::preferred_source::PreferredSource;
use crate::return_path::ReturnPath;
use crate::routes::BgpRoute;

/// Metric of the routes in the kernel. Connected networks, and routes that were added by hand, have a lower one.
pub const ROUTE_METRIC: u32 = 1790;
/// The interface of IP-in-IP, which Calico's agent makes.
pub const IPIP_INTERFACE: &str = "tunl0";

/// Metric that the kernel gives an IPv6 route without one (Linux `IP6_RT_PRIO_USER`).
pub(crate) const DEFAULT_IPV6_METRIC: u32 = 1024;

/// What the kernel should hold besides the routes that BGP learns, and how those are installed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KernelPlan {
    /// The program that installs routes. The fields about routes count only if that is [`Owner::Ferrolb`].
    pub owner: Owner,
    /// The routes that need no BGP.
    pub static_routes: BTreeMap<IpNet, StaticRoute>,
    /// The pod networks that only BGP gives a route to. The report names those that have none.
    pub expected_routes: BTreeSet<IpNet>,
    /// The rules by which learned routes are installed; `None`: all are, with [`ROUTE_METRIC`].
    pub install_rules: Option<InstallRules>,
    /// The source address of the routes that lead through routers.
    pub preferred_source: PreferredSource,
    /// The policy rules against loops with a router.
    pub loop_prevention: Option<LoopPrevention>,
    /// Whether the routes that BIRD has left become this program's.
    pub take_over_from_bird: bool,
    /// The gateways of replies; `None`: no values mention them.
    pub return_path: Option<ReturnPath>,
}

/// A plan, and whether BGP has learned all that there is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    /// The plan.
    pub plan: Arc<KernelPlan>,
    /// All peers have sent their initial routes, so a route that is still stale is of no use.
    pub complete: bool,
}

/// The program that installs the routes of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Owner {
    /// Nothing says so. The kernel is left alone, with any routes of an earlier process.
    #[default]
    Unknown,
    /// None: this program's routes are removed.
    Nobody,
    /// This program.
    Ferrolb,
    /// BIRD, which inherits this program's routes.
    Bird,
}

/// A route that this node installs without BGP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StaticRoute {
    /// Packets to a pod that is not there are dropped, and do not leave the node again by its default route.
    Blackhole,
    /// Packets go to this router, whatever BGP learns.
    Gateway(IpAddr),
    /// Packets go to the node that has the pods of this network, unless BGP has learned a usable route to it.
    Node(NodeAddress),
}

/// The address of another node, and how it may be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeAddress {
    /// By any route that covers it.
    Routed(IpAddr),
    /// On a link of this node only.
    OnLink(IpAddr),
    /// The node has no address of the family, so the last route that the kernel had stays.
    Unknown,
}

/// The rules by which learned routes are installed beside Calico's own agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstallRules {
    /// Networks of Services, which kube-proxy handles.
    pub services: Vec<IpNet>,
    /// The pools of pods. The first that contains a prefix counts.
    pub pools: Vec<(IpNet, PoolRoutes)>,
    /// Next hops that the agent routes to over WireGuard.
    pub tunneled: BTreeSet<IpAddr>,
    /// The networks that this node's BGP addresses are in.
    pub subnets: Vec<IpNet>,
    /// The prefixes in pools that the agent has a route to.
    pub routed_by_agent: BTreeSet<IpNet>,
    /// The sum of a route's LOCAL_PREF and its metric; 0: routes have no metric.
    pub preference_and_metric: u32,
}

/// How the routes into a pool are installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PoolRoutes {
    /// Not by this program.
    OfAgent,
    /// Without encapsulation.
    Plain,
    /// Through the IP-in-IP device.
    Ipip,
    /// Through the IP-in-IP device where a next hop is in another subnet.
    IpipAcrossSubnets,
}

/// The encapsulation of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tunnel {
    /// No encapsulation.
    None,
    /// Through the IP-in-IP device.
    Ipip,
}

/// Reason why a learned route is not installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotInstalled {
    /// A static route to the prefix wins.
    StaticRoute,
    /// Calico's agent or kube-proxy handles the prefix.
    OtherProgram,
}

/// Networks of Services to which packets are refused if a router sends them back.
///
/// A router sends packets to such a network here. kube-proxy gives those to existing Services another destination before the kernel routes
/// them, and the default route would lead all others back to the router. So what the interface to the router receives meets a table of
/// unreachable networks first (`ip rule`: `from all iif eth0 lookup 179`). Packets of Pods and of the node itself do not: kube-proxy refuses
/// those to Services without endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoopPrevention {
    /// This node's BGP addresses. Routers send packets to the interface that has one.
    pub addresses: Vec<IpAddr>,
    /// The networks.
    pub networks: Vec<IpNet>,
}

// === impl KernelPlan ===

impl KernelPlan {
    /// Metric and tunnel of a learned route in the kernel.
    ///
    /// # Errors
    /// The route is not installed.
    pub fn installation(&self, prefix: &IpNet, route: &BgpRoute) -> Result<(u32, Tunnel), NotInstalled> {
        if matches!(self.static_routes.get(prefix), Some(StaticRoute::Blackhole | StaticRoute::Gateway(_))) {
            return Err(NotInstalled::StaticRoute);
        }
        match &self.install_rules {
            Some(rules) => rules.installation(prefix, route).ok_or(NotInstalled::OtherProgram),
            None => Ok((ROUTE_METRIC, Tunnel::None)),
        }
    }

    /// Whether a learned route is not installed only because Calico's agent is to make the route, or the tunnel for it, and has not yet.
    pub(crate) fn awaits_agent(&self, prefix: &IpNet, route: &BgpRoute) -> bool {
        let Some(rules) = &self.install_rules else { return false };
        !rules.is_handled(prefix, route) && rules.pool_routes(prefix) != PoolRoutes::Plain
    }

    /// The pod network of another node that contains a prefix.
    pub(crate) fn pod_network_of(&self, prefix: &IpNet) -> Option<IpNet> {
        // Pod networks do not overlap, so only the one before the prefix can contain it.
        let (network, route) = self.static_routes.range(..=*prefix).next_back()?;
        (matches!(route, StaticRoute::Node(_)) && network.contains(prefix)).then_some(*network)
    }

    /// Whether a prefix lies in a pod network, a block or a pool.
    pub(crate) fn has_pods_in(&self, prefix: &IpNet) -> bool {
        let mut pools = self.install_rules.iter().flat_map(|rules| &rules.pools);
        self.static_routes.contains_key(prefix)
            || self.expected_routes.contains(prefix)
            || self.pod_network_of(prefix).is_some()
            || pools.any(|(pool, _)| pool.contains(prefix))
    }

    /// Whether a static route leads to the pods of another node.
    pub fn has_pod_routes(&self) -> bool {
        self.static_routes.values().any(|route| matches!(route, StaticRoute::Node(_)))
    }
}

// === impl StaticRoute ===

impl StaticRoute {
    /// The address that the route leads to.
    pub const fn address(self) -> Option<IpAddr> {
        match self {
            Self::Gateway(address) | Self::Node(NodeAddress::Routed(address) | NodeAddress::OnLink(address)) => {
                Some(address)
            }
            Self::Blackhole | Self::Node(NodeAddress::Unknown) => None,
        }
    }
}

// === impl InstallRules ===

impl InstallRules {
    fn installation(&self, prefix: &IpNet, route: &BgpRoute) -> Option<(u32, Tunnel)> {
        if self.is_handled(prefix, route) {
            return None;
        }

        let tunnel = match self.pool_routes(prefix) {
            PoolRoutes::OfAgent => return None,
            PoolRoutes::Plain => Tunnel::None,
            PoolRoutes::IpipAcrossSubnets if route.next_hops.iter().all(|hop| self.is_in_subnet(hop.address)) => {
                Tunnel::None
            }
            PoolRoutes::Ipip | PoolRoutes::IpipAcrossSubnets => Tunnel::Ipip,
        };

        let metric = match (self.preference_and_metric.saturating_sub(route.local_pref), prefix) {
            (0, IpNet::V6(_)) => DEFAULT_IPV6_METRIC,
            (metric, _) => metric,
        };
        Some((metric, tunnel))
    }

    /// Whether another program takes care of packets to a prefix already.
    fn is_handled(&self, prefix: &IpNet, route: &BgpRoute) -> bool {
        self.services.iter().any(|network| network.contains(prefix))
            || route.next_hops.iter().any(|hop| self.tunneled.contains(&hop.address))
            || self.routed_by_agent.contains(prefix)
    }

    fn pool_routes(&self, prefix: &IpNet) -> PoolRoutes {
        let pool = self.pools.iter().find(|(network, _)| network.contains(prefix));
        pool.map_or(PoolRoutes::Plain, |(_, routes)| *routes)
    }

    fn is_in_subnet(&self, address: IpAddr) -> bool {
        self.subnets.iter().any(|subnet| subnet.contains(&address))
    }
}
