//! The members of each address's ring.
//!
//! A node is a member if it announces the address, did so in the last minute, or still has connections to it. A node whose speaker is down,
//! or has just started, is a member of every ring. Silent probes remove a node only if it holds nothing, or gossip has lost it too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_gossip::NodeName;
use ferrolb_netfilter::ring::{MAX_MEMBERS, Ring};
use ferrolb_netfilter::table::Family;

use super::holdings::LINGER;
use super::peers::{Peers, Reach};
use super::spec::Spec;

/// The other nodes that may have a connection to one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Members {
    /// The nodes, the likeliest first.
    pub nodes: Vec<Member>,
    /// Whether they are more than a ring can have.
    pub is_too_large: bool,
    /// Those that packets are passed to.
    pub ring: Arc<Ring>,
}

/// A node that may have a connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The reason why it may have one.
    pub role: Role,
    /// Its name.
    pub node: NodeName,
    /// Whether packets can be passed to it.
    pub reach: Reach,
}

/// The reasons for being a member, the strongest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The node owns the address in layer 2, or did within a minute.
    Owner,
    /// The node's facts name the address: it advertises it by BGP, did within a minute, or still has connections.
    Holder,
    /// The node's speaker does not run, is cut off from gossip, or has just started.
    Unknown,
}

/// The former owners of addresses, each with the time at which it is forgotten; oldest first. Their own facts come too late for a move.
#[derive(Debug, Default)]
pub(super) struct Owners(VecDeque<(Instant, IpAddr, NodeName)>);

// === impl Owners ===

impl Owners {
    pub(super) fn follow(&mut self, now: Instant, before: &Spec, after: &Spec) {
        for (address, owner) in &before.owners {
            if after.owners.get(address) != Some(owner) {
                self.0.push_back((now + LINGER, *address, owner.clone()));
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.0.front().map(|(until, ..)| *until)
    }

    /// Forgets old owners. Returns whether there were any.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let count = self.0.partition_point(|(until, ..)| *until <= now);
        self.0.drain(..count);
        count > 0
    }
}

/// The members of all addresses. Addresses with the same members share one value.
pub(super) fn of_addresses(spec: &Spec, peers: &Peers, former: &Owners) -> BTreeMap<IpAddr, Arc<Members>> {
    let mut owners: BTreeMap<IpAddr, Vec<&NodeName>> = BTreeMap::new();
    for (_, address, node) in &former.0 {
        owners.entry(*address).or_default().push(node);
    }
    let holders: Vec<_> = peers.by_name.iter().filter(|(_, peer)| !peer.facts.ranges.is_empty()).collect();
    let mut unknown: Vec<_> = peers.by_name.iter().filter(|(_, peer)| !peer.has_complete_facts()).collect();
    // After its own start a node doubts the facts of all others. Those without a speaker are the likelier ones.
    unknown.sort_by_key(|(_, peer)| peer.has_speaker());

    let mut shared: BTreeMap<(Family, Vec<Member>), Arc<Members>> = BTreeMap::new();
    let mut members = BTreeMap::new();
    for &address in &spec.kept_connections.addresses {
        let owners = spec.owners.get(&address).into_iter().chain(owners.remove(&address).unwrap_or_default());
        let holders = holders.iter().filter(|(_, peer)| peer.facts.covers(address));
        let candidates = owners
            .map(|node| (Role::Owner, node))
            .chain(holders.map(|(node, _)| (Role::Holder, *node)))
            .chain(unknown.iter().map(|(node, _)| (Role::Unknown, *node)));

        let family = Family::of(address);
        let nodes = select(spec, peers, family, candidates);
        let of_address = shared
            .entry((family, nodes))
            .or_insert_with_key(|(_, nodes)| Arc::new(Members::new(nodes.clone(), peers, family)));
        members.insert(address, Arc::clone(of_address));
    }
    members
}

/// The owners and holders in the rings of the addresses that this node announces; at most [`MAX_MEMBERS`].
pub(super) fn in_use<'a>(spec: &Spec, members: &'a BTreeMap<IpAddr, Arc<Members>>) -> BTreeSet<&'a NodeName> {
    let mut names = BTreeSet::new();
    for members in spec.announced.iter().filter_map(|address| members.get(address)) {
        for member in &members.nodes {
            if !members.is_too_large && member.role != Role::Unknown && names.len() < MAX_MEMBERS {
                names.insert(&member.node);
            }
        }
    }
    names
}

/// Each candidate once, with its strongest role, until there are too many. Unknown nodes only fill free places.
fn select<'a>(
    spec: &Spec,
    peers: &Peers,
    family: Family,
    candidates: impl Iterator<Item = (Role, &'a NodeName)>,
) -> Vec<Member> {
    let mut members: Vec<Member> = Vec::new();
    for (role, node) in candidates {
        let places = if role == Role::Unknown { MAX_MEMBERS - 1 } else { MAX_MEMBERS };
        if members.len() >= places {
            break;
        }

        let reach = peers.by_name.get(node).map_or(Reach::NoRules, |peer| peer.reach(family));
        let is_usable = matches!(reach, Reach::TwoWay(_) | Reach::OneWay(_));
        // A live node that cannot be used is listed, so that the reason can be shown.
        let is_listed = is_usable || (role != Role::Unknown && spec.view.members.contains_key(node));
        if is_listed && *node != spec.view.me.name && members.iter().all(|member| member.node != *node) {
            members.push(Member { role, node: node.clone(), reach });
        }
    }
    members.sort_unstable();
    members
}

// === impl Members ===

impl Members {
    fn new(nodes: Vec<Member>, peers: &Peers, family: Family) -> Self {
        let is_too_large = nodes.len() >= MAX_MEMBERS;
        let mut ring = Ring::default();
        let mut silent = Vec::new();
        for member in nodes.iter().filter(|_| !is_too_large) {
            if let Reach::TwoWay(next_hop) = member.reach {
                ring.members.push(next_hop);
            } else if let Reach::OneWay(next_hop) = member.reach {
                ring.last.get_or_insert(next_hop);
            } else if let Some(peer) = peers.by_name.get(&member.node) {
                silent.extend(peer.unrefuted_way(family));
            }
        }
        // These may swallow the packets that they do not have.
        ring.members.append(&mut silent);
        Self { nodes, is_too_large, ring: Arc::new(ring) }
    }
}
