//! The kernel's routes for the admin socket: `ferrolb bgp fib` and `ferrolb explain-route`.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::rib::PeerName;
use ferrolb_fib::Fib;
use ferrolb_fib::driver::{CompetingRoutes, read_fib};
use ferrolb_fib::links::Links;
use ferrolb_fib::plan::{Owner, StaticRoute};
use ferrolb_fib::routes::{Installation, NextHop, PROTOCOL, Route, Target};
use ipnet::IpNet;
use serde::{Serialize, Serializer};

use super::bgp::received_row;
use super::speaker::Speaker;
use crate::admin::{KernelNextHop, KernelRoute, RouteExplanation, RoutePath};
use crate::node::{Cause, PodsAt};

/// The kernel's main table at one moment.
pub(super) struct MainTable {
    pub(super) own: Fib,
    others: CompetingRoutes,
    pub(super) links: Arc<Links>,
}

// === impl MainTable ===

impl MainTable {
    /// The routes of ferrolb, by prefix.
    pub(super) fn rows(&self) -> impl Iterator<Item = KernelRoute> {
        self.own.iter().map(|route| self.row(route))
    }

    fn row(&self, (prefix, route, state): (IpNet, &Route, Installation)) -> KernelRoute {
        let (kind, next_hops) = match &route.target {
            Target::Blackhole => ("blackhole", &[][..]),
            Target::Unreachable => ("unreachable", &[][..]),
            Target::Link(_) => ("unicast", &[][..]),
            Target::Unicast(next_hops) => ("unicast", &next_hops[..]),
        };
        let state = match (state, self.others.competing_with(&prefix, route.metric)) {
            (Installation::Refused(_), Some(other)) => format!("{state}; conflicts with {other}"),
            // The network of the node's pods is meant to win over its blackhole.
            (_, Some(other)) if !next_hops.is_empty() => format!("{state}, but overridden by {other}"),
            _ => state.to_string(),
        };
        let next_hop = |next_hop: &NextHop| KernelNextHop {
            gateway: next_hop.gateway.to_string(),
            interface: self.links.name(next_hop.interface),
            weight: next_hop.weight,
        };
        let next_hops = next_hops.iter().map(next_hop).collect();
        KernelRoute { prefix: prefix.to_string(), kind: kind.to_owned(), next_hops, metric: route.metric, state }
    }
}

/// The list of [`rows`](MainTable::rows).
impl Serialize for MainTable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.rows())
    }
}

// === impl Speaker ===

impl Speaker {
    /// Reads the kernel's main table. A speaker that installs no routes finds those that an earlier one has left.
    pub(super) fn main_table(&self) -> impl Future<Output = io::Result<MainTable>> + Send + use<> {
        let (installed, links) = (self.routes.fib(), Arc::clone(&self.links.borrow()));
        async move {
            let own = match installed.await {
                Some(own) => own,
                None => tokio::task::spawn_blocking(|| read_fib(PROTOCOL)).await??,
            };
            Ok(MainTable { own, others: CompetingRoutes::read(PROTOCOL, &links).await?, links })
        }
    }

    /// Returns the function that explains the route to a destination. That function may run on another thread.
    pub(super) fn route_explainer(&self, destination: IpNet) -> impl FnOnce(&MainTable) -> RouteExplanation + use<> {
        let (sessions, rib, plan) = (self.node.sessions(), self.bgp.rib(), Arc::clone(&self.node.plan().kernel));
        let peers = sessions.peers().iter().map(|peer| (peer.name.clone(), sessions.node_of(&peer.name).cloned()));
        let peers: Vec<(PeerName, Option<Arc<str>>)> = peers.collect();
        let pods = self.node.pods_at(&destination);
        let has_config = self.node.snapshot().config.is_some();
        let paths_to = move |prefix: &IpNet| {
            let mut paths = Vec::new();
            for (peer, node) in &peers {
                for route in rib.as_ref().and_then(|rib| rib.received_to(peer, prefix)).unwrap_or_default() {
                    let node = node.as_deref().map(str::to_owned);
                    paths.push(RoutePath { peer: peer.to_string(), node, route: received_row(&route) });
                }
            }
            paths
        };
        move |table| {
            let installed = table.own.lookup(&destination);
            let is_installed = |prefix: &IpNet| installed.is_some_and(|(own, ..)| own == *prefix);
            // The longest prefix that is installed or advertised: the reason why a route is missing stands with its paths.
            let covering = std::iter::successors(Some(destination.trunc()), IpNet::supernet);
            let mut covering = covering.map(|prefix| (prefix, paths_to(&prefix)));
            let found = covering.find(|(prefix, paths)| !paths.is_empty() || is_installed(prefix));
            let (prefix, paths) = found.unwrap_or((destination, Vec::new()));
            let kernel = installed.map(|route| table.row(route));
            let is_plain = installed.is_some_and(|(_, route, state)| {
                state == Installation::Installed && table.others.competing_with(&prefix, route.metric).is_none()
            });
            // The clause about the Node says what is wrong in the kernel.
            let omits_state = is_plain || pods.iter().any(|pods| matches!(pods.fault, Some((Cause::Kernel, _))));
            let static_routes = (plan.owner == Owner::Ferrolb).then_some(&plan.static_routes);
            let mut summary = match (static_routes, kernel.as_ref().filter(|_| is_installed(&prefix))) {
                (None, None) => format!("this speaker installs no routes: {}", why_no_routes(plan.owner, has_config)),
                (None, Some(_)) => {
                    let reason = why_no_routes(plan.owner, has_config);
                    format!(
                        "{prefix}: the route is left from an earlier speaker, and this one installs no routes: {reason}"
                    )
                }
                (Some(own), Some(route)) => describe(route, own.get(&prefix), &paths, omits_state),
                (Some(_), None) if !paths.is_empty() => {
                    format!("{prefix}: no route is installed, as no path can be used")
                }
                (Some(_), None) if !pods.is_empty() => format!("{prefix}: no route is installed"),
                (Some(_), None) => {
                    format!(
                        "{prefix}: no Node has this address among its pods, no node advertises a route, and none is installed"
                    )
                }
            };
            let is_longer = |other: &IpNet| installed.is_none_or(|(own, ..)| other.prefix_len() > own.prefix_len());
            let other = table.others.lookup(&destination).filter(|(other, _)| is_longer(other));
            let covering = kernel.as_ref().filter(|_| !is_installed(&prefix)).map(|route| route.prefix.clone());
            if let Some(used) = other.map(|(_, text)| text).or(covering) {
                summary = format!("{summary}; the kernel uses {used}");
            }
            for each in &pods {
                summary += &describe_pods(each);
            }

            let (node, session, cause) = match pods.into_iter().next() {
                Some(PodsAt { node, session, fault }) => {
                    (Some(node), session, fault.map(|(cause, _)| cause.code().to_owned()))
                }
                None => (None, None, None),
            };
            RouteExplanation { summary, kernel, paths, node, session, cause }
        }
    }
}

const fn why_no_routes(owner: Owner, has_config: bool) -> &'static str {
    match owner {
        Owner::Bird => "BIRD installs them on this node",
        Owner::Unknown if !has_config => "it has no valid configuration; `ferrolb status` lists the problems",
        Owner::Unknown | Owner::Nobody | Owner::Ferrolb => "routeDistribution is not enabled",
    }
}

/// The clauses about the Node of the pods at a destination.
fn describe_pods(PodsAt { node, session, fault }: &PodsAt) -> String {
    let session = session.as_ref().map_or_default(|state| format!(" (session {state})"));
    match fault {
        Some((_, cause)) => format!("; Node {node}{session}: {cause}"),
        None => format!("; Node {node}{session}"),
    }
}

/// Parses an address or a prefix.
pub(super) fn parse_destination(text: &str) -> Result<IpNet, String> {
    text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).map_err(|_neither| {
        format!("{text:?} is neither an address such as 10.244.2.7 nor a network such as 10.244.2.0/24")
    })
}

/// One sentence about an installed route and its origin.
fn describe(route: &KernelRoute, own: Option<&StaticRoute>, paths: &[RoutePath], omits_state: bool) -> String {
    let prefix = &route.prefix;
    let best = paths.iter().find(|path| path.route.remarks.iter().any(|remark| remark == "best"));
    let origin = match (own, best) {
        (Some(StaticRoute::Blackhole), _) => {
            return format!("{prefix}: pods of this node; packets to unused addresses in it are dropped");
        }
        (Some(StaticRoute::Gateway(_)), _) | (Some(StaticRoute::Node(_)), None) => "by its Node object".to_owned(),
        (Some(StaticRoute::Node(_)) | None, Some(best)) => {
            format!("advertised by {}", best.node.as_ref().unwrap_or(&best.peer))
        }
        (None, None) => "from before a restart".to_owned(),
    };
    let next_hops: Vec<String> =
        route.next_hops.iter().map(|hop| format!("{} dev {}", hop.gateway, hop.interface)).collect();
    let state = if omits_state { String::new() } else { format!("; {}", route.state) };
    format!("{prefix}: via {}, {origin}{state}", next_hops.join(" and "))
}
