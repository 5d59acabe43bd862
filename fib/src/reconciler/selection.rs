//! The one route that the kernel should have for a prefix, from its static route, its learned route, and the paths to their next hops.

use std::net::IpAddr;

use ipnet::IpNet;

use super::Failure;
use super::next_hops::{NextHops, has_carrier};
use crate::links::Links;
use crate::plan::{IPIP_INTERFACE, KernelPlan, NodeAddress, ROUTE_METRIC, StaticRoute, Tunnel};
use crate::routes::{BgpNextHop, BgpRoute, Hop, NextHop, Route};

/// Highest weight of a next hop in the kernel.
const MAX_WEIGHT: u16 = 256;
/// What a weight is multiplied by before it is split among paths: the numbers up to 16 divide it.
const SHARES: u64 = 720_720;

/// What a route is selected from.
pub(super) struct Selector<'a> {
    pub(super) plan: &'a KernelPlan,
    pub(super) links: &'a Links,
    pub(super) next_hops: &'a NextHops,
    pub(super) sources: &'a Sources,
}

/// The plan's preferred source, as far as the links allow it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sources {
    addresses: Vec<IpAddr>,
    uplinks: Vec<u32>,
}

/// What the kernel should have for a prefix.
pub(super) enum Choice {
    /// This route.
    Route(Route),
    /// The last route that it had, since there is no better one.
    Last(Failure),
    /// No route, although there is a static one.
    Impossible(Failure),
    /// No route.
    Nothing,
}

// === impl Selector ===

impl Selector<'_> {
    pub(super) fn select(&self, prefix: &IpNet, learned: Option<&BgpRoute>) -> Choice {
        match self.select_paths(prefix, learned) {
            Choice::Route(route) => Choice::Route(Route { source: self.sources.of(prefix, &route), ..route }),
            other @ (Choice::Last(_) | Choice::Impossible(_) | Choice::Nothing) => other,
        }
    }

    fn select_paths(&self, prefix: &IpNet, learned: Option<&BgpRoute>) -> Choice {
        let learned = learned.and_then(|learned| self.learned_route(prefix, learned));
        let Some(static_route) = self.plan.static_routes.get(prefix) else {
            return learned.map_or(Choice::Nothing, Choice::Route);
        };

        match (learned, self.static_route(prefix, *static_route)) {
            (Some(learned), Ok(own)) if !self.has_carrier(&learned) && self.has_carrier(&own) => Choice::Route(own),
            (Some(route), _) | (None, Ok(route)) => Choice::Route(route),
            // The node lives, and its address may be back in a moment. Without the route, packets would leave by the default route.
            (None, Err(failure @ (Failure::NoAddress | Failure::Unresolvable(_))))
                if matches!(static_route, StaticRoute::Node(_)) =>
            {
                Choice::Last(failure)
            }
            (None, Err(failure)) => Choice::Impossible(failure),
        }
    }

    /// Whether the last route to a prefix stays in place of a learned one that waits for Calico's agent. It has to lead to the same node.
    pub(super) fn keeps(&self, prefix: &IpNet, learned: &BgpRoute, last: &Route) -> bool {
        if !self.plan.awaits_agent(prefix, learned) {
            return false;
        }

        let mut gateways = Vec::new();
        for next_hop in &learned.next_hops {
            gateways.push(next_hop.address);
            gateways.extend(self.next_hops.paths(next_hop, prefix).iter().flatten().filter_map(|path| path.gateway));
        }
        last.next_hops().iter().any(|next_hop| gateways.contains(&next_hop.gateway))
    }

    /// Whether a route has a next hop that can send.
    pub(super) fn has_carrier(&self, route: &Route) -> bool {
        route.next_hops().iter().any(|next_hop| has_carrier(self.links, next_hop.interface))
    }

    fn static_route(&self, prefix: &IpNet, route: StaticRoute) -> Result<Route, Failure> {
        if route == StaticRoute::Blackhole {
            return Ok(Route::blackhole(ROUTE_METRIC));
        }

        let address = route.address().ok_or(Failure::NoAddress)?;
        let next_hop = BgpNextHop { address, interface: None, weight: 1 };
        let mut paths = self.next_hops.paths(&next_hop, prefix)?;
        if matches!(route, StaticRoute::Node(NodeAddress::OnLink(_))) {
            paths.retain(|path| path.gateway.is_none_or(|gateway| gateway == address));
            if paths.is_empty() {
                return Err(Failure::NotOnLink(address));
            }
        }
        self.route(vec![(next_hop, paths)], ROUTE_METRIC).ok_or(Failure::Unresolvable(address))
    }

    fn learned_route(&self, prefix: &IpNet, learned: &BgpRoute) -> Option<Route> {
        let (metric, tunnel) = self.plan.installation(prefix, learned).ok()?;
        let mut resolved = Vec::with_capacity(learned.next_hops.len());
        for next_hop in &learned.next_hops {
            let paths = match tunnel {
                Tunnel::None => self.next_hops.paths(next_hop, prefix).unwrap_or_default(),
                Tunnel::Ipip => {
                    let interface = self.links.by_name(IPIP_INTERFACE)?.index;
                    vec![Hop { interface, gateway: None, weight: 1, on_link: true }]
                }
            };
            resolved.push((*next_hop, paths));
        }
        self.route(resolved, metric)
    }

    /// The route along the paths to some next hops; `None`: there is no path.
    fn route(&self, mut resolved: Vec<(BgpNextHop, Vec<Hop>)>, metric: u32) -> Option<Route> {
        // Linux sends through a link without carrier too. If all paths lack one, they stay: the route works again as soon as a link does.
        let is_alive = |path: &Hop| has_carrier(self.links, path.interface);
        if resolved.iter().any(|(_, paths)| paths.iter().any(is_alive)) {
            for (_, paths) in &mut resolved {
                paths.retain(is_alive);
            }
        }

        // The paths to a next hop divide its weight among them, and next hops behind the same router add theirs up.
        let mut shares: Vec<(NextHop, u64)> = Vec::new();
        let mut is_divided = false;
        for (next_hop, paths) in &resolved {
            let total: u64 = paths.iter().map(|path| u64::from(path.weight)).sum();
            is_divided |= paths.len() > 1;
            for path in paths {
                let share = u64::from(next_hop.weight) * u64::from(path.weight) * SHARES / total.max(1);
                let direct = direct(next_hop.address, path, next_hop.weight);
                let is_same = |other: &NextHop| (other.gateway, other.interface) == (direct.gateway, direct.interface);
                if let Some((_, sum)) = shares.iter_mut().find(|(other, _)| is_same(other)) {
                    *sum += share;
                    is_divided = true;
                } else {
                    shares.push((direct, share));
                }
            }
        }

        if is_divided {
            weigh(&mut shares);
        }
        Route::to(shares.into_iter().map(|(next_hop, _)| next_hop).collect(), metric)
    }
}

// === impl Sources ===

impl Sources {
    pub(super) fn new(plan: &KernelPlan, links: &Links) -> Self {
        let addresses = plan.preferred_source.present(links);
        if addresses.is_empty() {
            return Self::default();
        }
        Self { addresses, uplinks: plan.preferred_source.uplinks(links).iter().map(|link| link.index).collect() }
    }

    fn of(&self, prefix: &IpNet, route: &Route) -> Option<IpAddr> {
        let address = self.addresses.iter().find(|address| address.is_ipv4() == prefix.addr().is_ipv4())?;
        route.next_hops().iter().any(|next_hop| self.uplinks.contains(&next_hop.interface)).then_some(*address)
    }
}

/// The neighbour that a path to an address leads to.
fn direct(address: IpAddr, path: &Hop, weight: u16) -> NextHop {
    NextHop { gateway: path.gateway.unwrap_or(address), interface: path.interface, weight, on_link: path.on_link }
}

/// Gives next hops the smallest weights that are in the proportion of their shares, as far as the kernel's range allows.
fn weigh(shares: &mut [(NextHop, u64)]) {
    let divisor = shares.iter().fold(0, |divisor, (_, share)| greatest_common_divisor(divisor, *share));
    let largest = shares.iter().map(|(_, share)| *share).max().unwrap_or_default();
    let unit = divisor.max(largest.div_ceil(MAX_WEIGHT.into())).max(1);
    for (next_hop, share) in shares {
        next_hop.weight = u16::try_from(*share / unit).unwrap_or(MAX_WEIGHT).max(1);
    }
}

const fn greatest_common_divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}
