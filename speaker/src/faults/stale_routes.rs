//! The faults of addresses that a router may still route to a failed node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::admin::{Bgp, Fault, FaultCode, listed};
use crate::node::{Node, Retention, Time};
use crate::plan::former_routes;

/// Maximum number of failed nodes whose routes are derived. Each costs the main loop a pass over all Services.
const MAX_NODES: usize = 16;

/// The stale routes of one address.
#[derive(Default)]
struct StaleRoutes<'a> {
    routers: BTreeSet<&'a str>,
    nodes: BTreeSet<&'a str>,
    longest: Duration,
}

pub(super) fn check(now: Time, node: &Node, bgp: &Bgp, faults: &mut Vec<Fault>) {
    let mut failed = Vec::new();
    for (name, sessions) in node.sessions_of_failed_nodes() {
        let mut times = BTreeMap::new();
        for (peer, configured) in &sessions.peers {
            let time = negotiated(bgp, peer).unwrap_or(*configured).time(sessions.are_closed);
            if now < sessions.since + time {
                times.insert(peer.as_str(), time);
            }
        }
        if !times.is_empty() {
            failed.push((name, sessions, times));
        }
    }

    let mut by_address = BTreeMap::<_, StaleRoutes<'_>>::new();
    for (name, sessions, times) in failed.into_iter().take(MAX_NODES) {
        for (key, address, peer) in former_routes(&sessions.snapshot, &node.plan().bgp) {
            let Some(&time) = times.get(peer) else { continue };
            let routes = by_address.entry((key, address)).or_default();
            routes.routers.insert(peer);
            routes.nodes.insert(name.as_str());
            routes.longest = time.max(routes.longest);
        }
    }

    for ((key, address), StaleRoutes { routers, nodes, longest }) in by_address {
        if node.snapshot().cluster.services.get(key).is_none_or(|service| !service.ingress.contains(&address)) {
            continue;
        }
        let noun = if routers.len() == 1 { "router" } else { "routers" };
        let [routers, nodes] = [routers, nodes].map(|names| listed(&Vec::from_iter(names)));
        let time = if longest == Duration::MAX {
            "without a time limit".to_owned()
        } else {
            format!("for up to {} s after the failure", longest.as_secs())
        };
        let message = format!("{noun} {routers} may still route {address} to the failed {nodes}, {time}");
        faults.push(Fault { address: Some(address), ..Fault::new(FaultCode::StaleRoute, "Service", key, message) });
    }
}

/// The parameters of this node's own session with a router, which has probably agreed on the same with the failed node.
fn negotiated(bgp: &Bgp, name: &str) -> Option<Retention> {
    let peer = bgp.peers.iter().find(|peer| peer.name == name)?;
    let session = peer.session.as_ref()?;
    Some(Retention {
        hold_time: Duration::from_secs(session.hold_time),
        stale_time: Duration::from_secs(session.stale_time),
        has_bfd: peer.bfd.as_ref().is_some_and(|bfd| bfd.state == "Up"),
    })
}
