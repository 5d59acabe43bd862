//! The rings of datagrams.
//!
//! Every new UDP flow visits the ring, so a member that has died swallows flows that it never had. Only nodes that may have flows to the
//! address are members, and only while they answer probes or gossip. When one falls silent, datagrams wait for it for a few seconds: once another
//! node has made an entry for a flow, its pod and its source address have changed for good.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_gossip::{NodeName, UdpFlows};
use ferrolb_netfilter::ring::{DatagramRing, MAX_MEMBERS, NextHop};
use ferrolb_netfilter::table::Family;

use super::doubt::History;
use super::members::{Member, Members, Role};
use super::peers::{Peers, Reach};
use super::spec::Spec;

/// The places of each address that has a kept UDP port.
#[derive(Debug, Default)]
pub(super) struct Datagrams {
    places: BTreeMap<IpAddr, Vec<Option<Place>>>,
    /// The next time at which a wait ends.
    pub(super) next_deadline: Option<Instant>,
}

/// A node that may have flows, and has answered probes.
#[derive(Debug)]
struct Place {
    node: NodeName,
    /// Time at which it has fallen silent.
    silent_since: Option<Instant>,
}

impl Datagrams {
    /// Brings the places up to date, and returns the rings.
    pub(super) fn follow(
        &mut self,
        now: Instant,
        spec: &Spec,
        peers: &Peers,
        history: &History,
        members: &BTreeMap<IpAddr, Arc<Members>>,
    ) -> BTreeMap<IpAddr, DatagramRing> {
        let kept = &spec.kept_connections;
        let mut before = std::mem::take(self).places;
        let mut rings = BTreeMap::new();
        for (&address, members) in
            members.iter().filter(|(address, it)| !it.is_too_large && kept.has_udp_port(**address))
        {
            let mut places = before.remove(&address).unwrap_or_default();
            let mut holders: Vec<&Member> =
                members.nodes.iter().filter(|member| may_have_flows(peers, member)).collect();
            holders.retain(|holder| !has_given_up(spec, &holder.node, address));
            assign(&mut places, peers, &holders);

            let mut ring = DatagramRing { ports: kept.udp_ports_of(address).collect(), ..DatagramRing::default() };
            for place in &mut places {
                ring.places.push(follow_probes(now, place, spec, peers, Family::of(address)));

                let Some(Place { silent_since: Some(since), .. }) = *place else { continue };
                let until = history.reconnected.map_or(since, |at| at.max(since)) + kept.udp_wait;
                // Without a carrier, dropping costs nothing. It must be in force before that returns, since clients come at once.
                ring.awaits_member |= spec.local.is_unplugged && !kept.udp_wait.is_zero();
                if now < until {
                    ring.awaits_member = true;
                    self.next_deadline = Some(self.next_deadline.map_or(until, |other| other.min(until)));
                }
            }

            rings.insert(address, ring);
            self.places.insert(address, places);
        }
        rings
    }
}

/// Frees the places of nodes that have no flows, and gives free ones to the nodes that may have some.
fn assign(places: &mut Vec<Option<Place>>, peers: &Peers, holders: &[&Member]) {
    for place in places.iter_mut() {
        // A node without a speaker cannot say that its flows have ended.
        place.take_if(|Place { node, .. }| {
            peers.by_name.get(node).is_none_or(|peer| peer.has_speaker() && holders.iter().all(|it| it.node != *node))
        });
    }
    while places.pop_if(|place| place.is_none()).is_some() {}

    for holder in holders.iter().filter(|holder| matches!(holder.reach, Reach::TwoWay(_))) {
        if places.iter().flatten().any(|place| place.node == holder.node) {
            continue;
        }
        let place = Some(Place { node: holder.node.clone(), silent_since: None });
        if let Some(free) = places.iter_mut().find(|place| place.is_none()) {
            *free = place;
        } else if places.len() < MAX_MEMBERS - 1 {
            places.push(place);
        }
    }
}

/// Notes whether the node at a place has fallen silent, and returns the way to it otherwise.
fn follow_probes(
    now: Instant,
    place: &mut Option<Place>,
    spec: &Spec,
    peers: &Peers,
    family: Family,
) -> Option<NextHop> {
    let Place { node, silent_since } = place.as_mut()?;
    let peer = peers.by_name.get(node)?;
    let way =
        if let Reach::TwoWay(next_hop) = peer.reach(family) { Some(next_hop) } else { peer.unrefuted_way(family) };
    if way.is_some() {
        *silent_since = None;
        return way;
    }

    if spec.view.members.contains_key(node) || spec.view.lost.contains_key(node) {
        silent_since.get_or_insert(peer.path(family).map_or(now, |path| path.unanswered_since));
    } else {
        // A node that has said goodbye, and then falls silent, is rebooting.
        *place = None;
    }
    None
}

/// Whether an address has left a node that fails a proof for all of its ports.
fn has_given_up(spec: &Spec, node: &NodeName, address: IpAddr) -> bool {
    spec.owners.get(&address) != Some(node)
        && spec
            .kept_connections
            .udp_ports_of(address)
            .all(|port| spec.failed_proofs.include(node, (address, port).into()))
}

fn may_have_flows(peers: &Peers, member: &Member) -> bool {
    let Some(peer) = peers.by_name.get(&member.node) else { return false };
    match (member.role, peer.facts.udp_flows) {
        (Role::Owner, _) | (Role::Holder, UdpFlows::InRanges) | (_, UdpFlows::Uncounted) => true,
        (Role::Holder | Role::Unknown, _) => false,
    }
}
