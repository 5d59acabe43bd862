//! The policy rules and routing tables that a plan asks for: loop prevention, the return path and the tunnel.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

use crate::kernel::{Rule, Selector};
use crate::links::Links;
use crate::numbers::{LOOP_TABLE, RETURN_PATH_TABLES, TUNNEL_TABLES};
use crate::plan::{DEFAULT_IPV6_METRIC, KernelPlan, LoopPrevention, Owner};
use crate::return_path::ReturnPath;
use crate::routes::{ANY_PROTOCOL, Family, NextHop, PROTOCOL, Route, Target};
use crate::tunnel::TunnelRoutes;

/// `RTPROT_STATIC`, which the tunnel's routes have in all releases.
const STATIC: u8 = 4;

/// The desired rules and tables. What is not mentioned is left alone.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) rules: BTreeSet<Rule>,
    /// The routes of each table. An empty table is cleared, and loses its rules.
    pub(crate) tables: BTreeMap<u32, BTreeMap<IpNet, Route>>,
    /// The selector of this installation's tunnel, whose table changes with its port.
    tunnel: Option<Selector>,
}

impl Policy {
    pub(crate) fn new(plan: &KernelPlan, tunnel: Option<&TunnelRoutes>, links: &Links) -> Self {
        let mut policy = Self::default();
        if plan.owner != Owner::Unknown {
            policy.tables.entry(LOOP_TABLE).or_default();
        }
        if let Some(prevention) = plan.loop_prevention.as_ref().filter(|_| plan.owner == Owner::Ferrolb) {
            policy.add_loop_prevention(prevention, links);
        }
        if let Some(path) = &plan.return_path {
            policy.add_return_path(path, links);
        }
        if let Some(tunnel) = tunnel {
            policy.add_tunnel(tunnel, links);
        }
        policy
    }

    /// The protocol number of the routes in a table.
    pub(crate) const fn protocol(table: u32) -> u8 {
        if table >= TUNNEL_TABLES { STATIC } else { PROTOCOL }
    }

    /// The protocol of the routes that are removed from a table unless they are desired. An administrator may use a low number too.
    pub(crate) const fn covered_protocol(table: u32) -> u8 {
        if table == LOOP_TABLE { PROTOCOL } else { ANY_PROTOCOL }
    }

    /// Whether a rule of the kernel is removed unless it is desired.
    pub(crate) fn covers(&self, rule: &Rule) -> bool {
        self.tables.contains_key(&rule.table) || self.tunnel.as_ref() == Some(&rule.selector)
    }

    pub(crate) fn leave_return_path(&mut self) {
        self.tables.retain(|table, _| !RETURN_PATH_TABLES.contains(table));
    }

    fn add_loop_prevention(&mut self, prevention: &LoopPrevention, links: &Links) {
        let is_own = |own: &IpNet| prevention.addresses.contains(&own.addr());
        let Some(link) = links.iter().find(|link| link.addresses.iter().any(is_own)) else { return };
        for network in &prevention.networks {
            let route = Route { metric: 1, target: Target::Unreachable, source: None };
            self.add(Selector::Input(link.name.clone()), LOOP_TABLE, network.trunc(), route);
        }
    }

    fn add_return_path(&mut self, path: &ReturnPath, links: &Links) {
        for table in RETURN_PATH_TABLES {
            self.tables.entry(table).or_default();
        }

        for route in path.routes(links).0 {
            let selector = Selector::Mark { value: route.mark, mask: path.mask };
            let family = Family::of(&route.gateway.into());
            for subnet in route.subnets {
                self.add(selector.clone(), route.table, subnet, without_metric(family, Target::Link(route.index)));
            }

            let gateway = NextHop { gateway: route.gateway, interface: route.index, weight: 1, on_link: false };
            self.add(selector, route.table, default(family), without_metric(family, Target::Unicast(vec![gateway])));
        }
    }

    fn add_tunnel(&mut self, tunnel: &TunnelRoutes, links: &Links) {
        let selector = Selector::Output(tunnel.device.clone());
        if let Some(link) = links.by_name(&tunnel.device).filter(|link| link.up) {
            let table = TUNNEL_TABLES + u32::from(tunnel.port);
            for &family in &tunnel.families {
                self.add(selector.clone(), table, default(family), without_metric(family, Target::Link(link.index)));
            }
        }
        self.tunnel = Some(selector);
    }

    fn add(&mut self, selector: Selector, table: u32, prefix: IpNet, route: Route) {
        self.rules.insert(Rule { family: Family::of(&prefix), selector, table });
        self.tables.entry(table).or_default().insert(prefix, route);
    }
}

fn default(family: Family) -> IpNet {
    match family {
        Family::V4 => IpNet::new_assert(Ipv4Addr::UNSPECIFIED.into(), 0),
        Family::V6 => IpNet::new_assert(Ipv6Addr::UNSPECIFIED.into(), 0),
    }
}

fn without_metric(family: Family, target: Target) -> Route {
    Route { metric: if family == Family::V4 { 0 } else { DEFAULT_IPV6_METRIC }, target, source: None }
}
