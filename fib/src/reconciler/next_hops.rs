//! Next hops, and the routes of the kernel that lead to them (RFC 4271 section 9.1.2.1).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::{Failure, SLICE};
use crate::Fib;
use crate::links::Links;
use crate::plan::{KernelPlan, ROUTE_METRIC, Tunnel};
use crate::routes::{BgpNextHop, Hop, PROTOCOL, RouteEntry};

/// The next hops of static and learned routes.
#[derive(Debug, Default)]
pub(super) struct NextHops {
    resolved: BTreeMap<IpAddr, Resolution>,
    /// Next hops that come with their interface, and need no route.
    link_local: BTreeSet<(IpAddr, u32)>,
    /// Addresses that have never been looked up. No route is selected while there are some.
    unknown: BTreeSet<IpAddr>,
    /// Addresses whose covering route may have changed.
    outdated: BTreeSet<IpAddr>,
    /// Addresses whose routes have to be selected again.
    changed: BTreeSet<IpAddr>,
    /// [`Resolution::through`] has to be computed again.
    dependencies_changed: bool,
}

/// How a next hop is reached.
#[derive(Debug, Default)]
struct Resolution {
    /// The route that the kernel uses; `None`: it has none.
    covering: Option<RouteEntry>,
    /// The prefixes of this program that the next hop is reached through, directly or by their own next hops.
    ///
    /// A route counts if it would win once installed. Otherwise one that was left out as a loop would be no loop any more, and come back.
    through: BTreeSet<IpNet>,
}

// === impl NextHops ===

impl NextHops {
    /// Follows a next hop from now on. Returns whether it is resolved already.
    pub(super) fn track(&mut self, address: IpAddr, interface: Option<u32>) -> bool {
        if let Some(interface) = interface {
            let is_new = self.link_local.insert((address, interface));
            if is_new {
                self.changed.insert(address);
            }
            return !is_new;
        }

        let is_resolved = self.resolved.contains_key(&address);
        if !is_resolved {
            self.unknown.insert(address);
        }
        is_resolved
    }

    /// Forgets the next hops that no route has. Those that do not work stay, since the RIB avoids them only as long as it is told to.
    pub(super) fn retain(&mut self, used: &BTreeSet<IpAddr>, links: &Links) {
        let unusable = self.unusable(links);
        self.resolved.retain(|address, _| used.contains(address) || unusable.contains(address));
        self.link_local.retain(|(address, _)| used.contains(address) || unusable.contains(address));
        self.outdated.retain(|address| self.resolved.contains_key(address));
    }

    /// Whether a prefix contains a next hop.
    pub(super) fn is_covered_by(&self, prefix: &IpNet) -> bool {
        self.resolved.range(prefix.network()..=prefix.broadcast()).next().is_some()
    }

    /// Whether the route to a next hop leads through an interface.
    pub(super) fn uses(&self, interface: u32) -> bool {
        self.behind(interface).next().is_some()
    }

    /// Notes that the kernel's route to a prefix has changed.
    pub(super) fn route_changed(&mut self, prefix: &IpNet) {
        let covered = self.resolved.range(prefix.network()..=prefix.broadcast());
        self.outdated.extend(covered.map(|(address, _)| *address));
    }

    /// Notes that any route of the kernel may have changed.
    pub(super) fn all_routes_changed(&mut self) {
        self.outdated.extend(self.resolved.keys());
    }

    /// Notes that this program wants other routes to prefixes that contain next hops.
    pub(super) const fn dependencies_changed(&mut self) {
        self.dependencies_changed = true;
    }

    /// Notes that an interface has lost or gained its carrier.
    pub(super) fn carrier_changed(&mut self, interface: u32) {
        let behind: Vec<IpAddr> = self.behind(interface).collect();
        self.outdated.extend(behind.iter().filter(|address| self.resolved.contains_key(address)));
        self.changed.extend(behind);
    }

    pub(super) fn has_unknown(&self) -> bool {
        !self.unknown.is_empty()
    }

    /// The addresses to look up next. They stay due until they are [`found`](Self::found).
    pub(super) fn due(&self) -> Vec<IpAddr> {
        self.unknown.iter().chain(&self.outdated).take(SLICE).copied().collect()
    }

    /// Takes the result of a lookup.
    pub(super) fn found(&mut self, address: IpAddr, covering: Option<RouteEntry>) {
        self.outdated.remove(&address);
        let is_new = self.unknown.remove(&address);
        let resolution = self.resolved.entry(address).or_default();
        if is_new || resolution.covering != covering {
            resolution.covering = covering;
            self.changed.insert(address);
            self.dependencies_changed = true;
        }
    }

    /// Takes the addresses whose routes have to be selected again.
    pub(super) fn take_changed(&mut self, plan: &KernelPlan, fib: &Fib) -> BTreeSet<IpAddr> {
        if std::mem::take(&mut self.dependencies_changed) {
            let through: Vec<_> = self.resolved.keys().map(|address| self.through(*address, plan, fib)).collect();
            for ((address, resolution), through) in self.resolved.iter_mut().zip(through) {
                if resolution.through != through {
                    resolution.through = through;
                    self.changed.insert(*address);
                }
            }
        }
        std::mem::take(&mut self.changed)
    }

    /// The paths to a next hop, for a route to `prefix`. A path without a gateway means that the next hop is on the link.
    pub(super) fn paths(&self, next_hop: &BgpNextHop, prefix: &IpNet) -> Result<Vec<Hop>, Failure> {
        let address = next_hop.address;
        if let Some(interface) = next_hop.interface {
            return Ok(vec![Hop { interface, gateway: None, weight: 1, on_link: false }]);
        }

        match self.resolved.get(&address) {
            Some(resolution) if resolution.through.contains(prefix) => Err(Failure::Loop(address)),
            Some(Resolution { covering: Some(route), .. }) => Ok(route.hops.clone()),
            Some(_) | None => Err(Failure::Unresolvable(address)),
        }
    }

    /// The next hops without any path that has a carrier.
    pub(super) fn unusable(&self, links: &Links) -> BTreeSet<IpAddr> {
        let mut unusable: BTreeSet<IpAddr> = self.link_local.iter().map(|(address, _)| *address).collect();
        // Routers on different links may have the same link-local address, and the RIB cannot tell them apart.
        for (address, interface) in &self.link_local {
            if has_carrier(links, *interface) {
                unusable.remove(address);
            }
        }

        for (address, resolution) in &self.resolved {
            if !resolution.hops().iter().any(|hop| has_carrier(links, hop.interface)) {
                unusable.insert(*address);
            }
        }
        unusable
    }

    /// The next hops with a path through an interface.
    fn behind(&self, interface: u32) -> impl Iterator<Item = IpAddr> {
        let routed = self.resolved.iter().filter(move |(_, to)| to.hops().iter().any(|hop| hop.interface == interface));
        let link_local = self.link_local.iter().filter(move |(_, index)| *index == interface);
        routed.map(|(address, _)| *address).chain(link_local.map(|(address, _)| *address))
    }

    /// Computes [`Resolution::through`].
    fn through(&self, address: IpAddr, plan: &KernelPlan, fib: &Fib) -> BTreeSet<IpNet> {
        let mut through = BTreeSet::new();
        let mut addresses = vec![address];
        while let Some(address) = addresses.pop() {
            let covering = self.resolved.get(&address).and_then(|resolution| resolution.covering.as_ref());
            let shortest = covering.map_or(0, |route| route.prefix.prefix_len());
            let prefixes = std::iter::successors(Some(IpNet::from(address)), IpNet::supernet);

            for prefix in prefixes.take_while(|prefix| prefix.prefix_len() >= shortest) {
                let Some((metric, next_hops)) = wanted(&prefix, plan, fib) else { continue };
                let loses = covering.is_some_and(|route| {
                    route.prefix == prefix && route.protocol != PROTOCOL && route.metric <= metric
                });
                if !loses && through.insert(prefix) {
                    addresses.extend(next_hops);
                }
            }
        }
        through
    }
}

// === impl Resolution ===

impl Resolution {
    fn hops(&self) -> &[Hop] {
        self.covering.as_ref().map_or(&[], |route| &route.hops)
    }
}

/// The metric of the route that this program wants for a prefix, and the addresses that it may have to resolve for it.
fn wanted(prefix: &IpNet, plan: &KernelPlan, fib: &Fib) -> Option<(u32, Vec<IpAddr>)> {
    let mut wanted = plan.static_routes.get(prefix).map(|route| (ROUTE_METRIC, Vec::from_iter(route.address())));
    if let Some(learned) = fib.get(prefix).and_then(|entry| entry.learned.as_deref())
        && let Ok((metric, tunnel)) = plan.installation(prefix, learned)
    {
        let (lowest, addresses) = wanted.get_or_insert((metric, Vec::new()));
        *lowest = metric.min(*lowest);
        if tunnel == Tunnel::None {
            addresses.extend(learned.next_hops.iter().filter(|hop| hop.interface.is_none()).map(|hop| hop.address));
        }
    }
    wanted
}

/// Whether an interface can send. The kernel's routes may name one before its link is reported.
pub(super) fn has_carrier(links: &Links, interface: u32) -> bool {
    links.get(interface).is_none_or(|link| link.up && link.carrier)
}
