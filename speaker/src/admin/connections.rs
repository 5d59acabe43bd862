//! Whether connections survive a move, for `ferrolb status` and `ferrolb explain`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_netfilter::ring::MAX_MEMBERS;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{Fault, FaultCode};
use crate::network::Obstacle;
use crate::node::Node;
use crate::rings::{Reach, Status};

/// The connections of one node, to all Services or to one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Connections {
    /// Whether the node has the rules that keep connections.
    pub kept: bool,
    /// Number of connections to addresses that the node no longer announces; `None`: not counted.
    pub held: Option<u64>,
    /// The nodes that this node passes the packets of unknown connections to.
    pub ring: BTreeSet<String>,
    /// The reasons why some or all connections are reset by a move, as sentences.
    pub limits: BTreeSet<String>,
}

impl Connections {
    /// The connections to these addresses; `None`: to all.
    pub(crate) fn of(state: Result<&Status, &Obstacle>, addresses: Option<&[IpAddr]>) -> Self {
        let status = match state {
            Ok(status) => status,
            // A choice of the operator is no fault of the node.
            Err(Obstacle::TurnedOff) if addresses.is_none() => return Self::default(),
            Err(obstacle) => return Self { limits: [obstacle.to_string()].into(), ..Self::default() },
        };
        let is_selected = |address: &IpAddr| addresses.is_none_or(|addresses| addresses.contains(address));

        let mut connections = Self { kept: true, ..Self::default() };
        if let Some(held) = &status.held {
            connections.held =
                Some(held.iter().filter(|(address, _)| is_selected(address)).map(|(_, count)| count).sum());
        }

        let mut unusable = status.unusable.clone();
        for (address, members) in status.members.iter().filter(|(address, _)| is_selected(address)) {
            if status.facts.addresses.iter().all(|own| own.is_ipv4() != address.is_ipv4()) {
                let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
                connections.limits.insert(format!("the link of the gossip address has no {family} address"));
                continue;
            }
            if members.is_too_large {
                connections.limits.insert(format!("an address of more than {MAX_MEMBERS} nodes has no ring"));
                continue;
            }
            for member in &members.nodes {
                if matches!(member.reach, Reach::TwoWay(_))
                    || Some(member.reach) == members.ring.last.map(Reach::OneWay)
                {
                    connections.ring.insert(member.node.to_string());
                } else {
                    unusable.insert(member.node.clone(), member.reach);
                }
            }
        }

        let mut by_reason: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (node, reach) in &unusable {
            by_reason.entry(reach.to_string()).or_default().push(node.as_str());
        }
        for (reason, nodes) in by_reason {
            connections.limits.insert(format!("no packets are passed to {}: {reason}", listed(&nodes)));
        }
        connections
    }

    /// Adds the VRFs in which the node attracts clients of these addresses; `None`: of any.
    pub(crate) fn with_vrfs(mut self, node: &Node, addresses: Option<&[IpAddr]>) -> Self {
        let has_selected =
            |prefix: IpNet| addresses.is_none_or(|addresses| addresses.iter().any(|address| prefix.contains(address)));
        let links = node.links().all();

        let mut vrfs = BTreeSet::new();
        for session in node.plan().bgp.sessions.values() {
            vrfs.extend(
                session.peer.vrf.as_deref().filter(|_| session.routes.iter().any(|(prefix, _)| has_selected(prefix))),
            );
        }
        for link in node.links().usable().filter_map(|interface| links.get(interface.index)) {
            let Some(vrf) = links.vrf_of(link) else { continue };
            let mut announced = node.plan().l2.iter().map(|announcement| announcement.vip);
            if announced.any(|vip| has_selected(vip.into()) && link.subnets().any(|subnet| subnet.contains(&vip))) {
                vrfs.insert(&vrf.name);
            }
        }

        if self.kept {
            self.limits
                .extend(vrfs.into_iter().map(|vrf| format!("packets that arrive in the VRF {vrf} are not passed on")));
        }
        self
    }

    /// The limits, as remarks on a node.
    pub fn remarks(&self, node: &str) -> Vec<Fault> {
        let mut remarks = Vec::new();
        for limit in &self.limits {
            let message = format!("a move can reset connections: {limit}");
            remarks.push(Fault::new(FaultCode::ConnectionsLimited, "Node", node, message));
        }
        remarks
    }
}

pub(crate) fn listed(nodes: &[&str]) -> String {
    match nodes {
        [first, second, others @ ..] if others.len() > 1 => format!("{first}, {second} and {} more", others.len()),
        _ => nodes.join(", "),
    }
}
