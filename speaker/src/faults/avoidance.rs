//! The nodes whose endpoints are avoided, and the reasons why this node cannot avoid them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_netfilter::table::Family;

use crate::admin::{Fault, FaultCode};
use crate::checks::Loss;
use crate::network::Obstacle;
use crate::node::Node;
use crate::plan::Avoidance;

/// The observations of the thread that avoids dead endpoints.
#[derive(Debug, Clone, Default)]
pub struct AvoidanceState {
    /// Whether the speaker has `--avoid-endpoints`.
    pub is_requested: bool,
    /// The avoidance in force.
    pub avoidance: Arc<Avoidance>,
    /// What keeps the node from avoiding any endpoint.
    pub obstacle: Option<Obstacle>,
    /// The families in which repeated packets were lost at the last attempt.
    pub lost: Vec<Family>,
    /// The endpoints that should be avoided, and whose packets the kernel refuses before any rule sees them.
    pub without_route: BTreeSet<IpAddr>,
    /// The error of the last attempt to end connections.
    pub reset_error: Option<String>,
}

pub(super) fn check(node: &Node, state: &AvoidanceState, faults: &mut Vec<Fault>) {
    if let Some(doubt @ Obstacle::PerhapsEbpf(_)) = &state.obstacle {
        let message = format!("new connections may still reach a dead node's endpoints: {doubt}");
        return faults.push(Fault::new(FaultCode::AvoidanceLimited, "Node", &node.snapshot().me, message));
    }

    for (name, count) in state.avoidance.nodes(&state.without_route) {
        let endpoints = if count == 1 { "its endpoint".to_owned() } else { format!("its {count} endpoints") };
        faults.push(Fault::new(
            FaultCode::EndpointsAvoided,
            "Node",
            name,
            format!("new connections avoid {endpoints}"),
        ));
    }

    let options = &node.snapshot().options;
    if options.checks.is_move() && !options.avoid_endpoints.is_none() {
        let outages = node.outages();
        let mut sick = BTreeSet::new();
        if let Some(report) = &node.checks().report {
            sick.extend(report.sick_nodes.keys().chain(report.unrouted_pods.values().flat_map(BTreeMap::keys)));
        }
        for name in sick.into_iter().filter(|name| !outages.contains_key(*name)) {
            let message = "its endpoints are not avoided, since more than a third of the nodes are impaired, dead or without a route";
            faults.push(Fault::new(FaultCode::AvoidanceLimited, "Node", name, message));
        }
        let lost = node.checks().report.iter().flat_map(|report| &report.lost_at_routers);
        let without_session = lost.filter(|(_, losses)| losses.values().any(|loss| *loss == Loss::NoSession));
        for (name, _) in without_session.filter(|(name, _)| !outages.contains_key(*name)) {
            let message = "its endpoints are not avoided, since more than half of the nodes are out of reach";
            faults.push(Fault::new(FaultCode::AvoidanceLimited, "Node", name, message));
        }
    }

    let mut reasons: Vec<String> = state.obstacle.iter().map(ToString::to_string).collect();
    for family in &state.lost {
        reasons.push(format!(
            "repeated {} packets were lost at the last attempt; the firewall must let untracked packets leave by ferrolb-out, and not filter them by MAC address",
            family.select("IPv4", "IPv6"),
        ));
    }

    let code = if state.is_requested { FaultCode::EndpointsNotAvoided } else { FaultCode::AvoidanceLimited };
    let mut add = |message| faults.push(Fault::new(code, "Node", &node.snapshot().me, message));
    for reason in reasons {
        add(format!("new connections cannot avoid a dead node's endpoints: {reason}"));
    }
    if let Some(address) = state.without_route.first() {
        add(format!(
            "new connections cannot avoid the endpoint {address}, since its route is a blackhole or there is no default route"
        ));
    }
    if let Some(error) = &state.reset_error {
        add(format!("connections to a dead node's endpoints were not reset; load nf_conntrack_netlink: {error}"));
    }
}
