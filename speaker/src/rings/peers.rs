//! The other nodes that have the rules of rings, or may have them.
//!
//! Each peer is probed when it joins, so that a move need not wait for an answer. Afterwards only the peers in use and those without a
//! speaker are probed regularly. All others take turns, so the cost at rest does not depend on their number.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use ferrolb_fib::tunnel::{Neighbor, Tunnel};
use ferrolb_gossip::{Identity, NodeName, RingFacts, UdpFlows};
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::{LEASE, NextHop};
use ferrolb_netfilter::table::Family;

use super::path::Path;
use super::spec::Spec;
use crate::network::LocalNode;

/// Time for a speaker that starts or rejoins to count its connections and publish their addresses.
const FACTS_WITHIN: Duration = Duration::from_secs(20);
/// The speakers that have started within this time stop being new together, since that changes all rings.
const TOGETHER_WITHIN: Duration = Duration::from_secs(3);
/// Time for which a Node that gossip does not know is probed in vain.
const UNKNOWN_NODE_PROBES: Duration = Duration::from_secs(5);
/// Time between the probes of two peers that take turns.
const TURN: Duration = Duration::from_secs(5);
/// The same after a change, since firewalls tend to change on all nodes at once.
const TURN_AFTER_CHANGE: Duration = Duration::from_secs(1);

/// Whether packets can be passed to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// The node takes packets and returns them.
    TwoWay(NextHop),
    /// The node takes packets, and has no speaker that could learn how to return them.
    OneWay(NextHop),
    /// The node's speaker runs, and this node's frames come from another hardware address than it has published.
    UnknownSender,
    /// The node answers probes, but packets like those of clients are lost on the way there or back.
    Filtered,
    /// The node does not answer probes.
    Silent,
    /// The node is neither on the link nor at the other end of the tunnel.
    OffLink,
    /// The node's speaker keeps no connections.
    NoRules,
}

/// All peers.
#[derive(Debug)]
pub(super) struct Peers {
    pub(super) by_name: BTreeMap<NodeName, Peer>,
    next_turn: Instant,
}

/// Another node.
#[derive(Debug)]
pub(super) struct Peer {
    /// The last facts.
    pub(super) facts: RingFacts,
    presence: Presence,
    paths: Vec<Path>,
    /// Whether the peer is in the ring of an address that this node announces.
    is_in_use: bool,
}

/// The state of a peer's speaker.
#[derive(Debug)]
enum Presence {
    /// The speaker is a member of gossip. Its facts may lack addresses until the time.
    Member(Identity, Option<Instant>),
    /// Gossip has no facts of the node, which is forgotten at this time unless it answers.
    Absent(Instant),
}

// === impl Peers ===

impl Peers {
    pub(super) const fn new(now: Instant) -> Self {
        Self { by_name: BTreeMap::new(), next_turn: now }
    }

    /// Adds all Nodes. One whose speaker stopped before this one started may still have rules and connections.
    pub(super) fn add_nodes(&mut self, now: Instant, spec: &Spec) {
        for (name, internal_ips) in spec.nodes.iter().filter(|(name, _)| **name != spec.view.me.name) {
            let mut addresses = Vec::new();
            for own in &spec.local.addresses {
                addresses.extend(internal_ips.iter().find(|address| address.is_ipv4() == own.is_ipv4()));
            }
            let tunnel_port = spec.local.tunnel_port;
            let facts = RingFacts { addresses, tunnel_port, udp_flows: UdpFlows::Uncounted, ..RingFacts::default() };
            self.by_name.entry(name.clone()).or_insert_with(|| Peer::new(now, facts));
        }
    }

    /// Follows gossip and the links of this node.
    pub(super) fn follow(&mut self, now: Instant, spec: &Spec) {
        let Spec { view, local, .. } = spec;
        for (name, facts) in view.facts.iter().filter(|(name, _)| **name != view.me.name) {
            if let Some(facts) = &facts.ring {
                self.by_name.entry(name.clone()).or_insert_with(|| Peer::new(now, facts.clone()));
            } else {
                self.by_name.remove(name);
            }
        }

        for (name, peer) in &mut self.by_name {
            let facts = view.facts.get(name).and_then(|facts| facts.ring.as_ref());
            match view.members.get(name).zip(facts.filter(|facts| !facts.addresses.is_empty())) {
                Some((identity, facts)) => peer.set_member(now, identity, facts),
                None => peer.set_absent(now, view.lost.contains_key(name)),
            }
            peer.set_paths(now, local);
        }
        self.forget_former_nodes(spec);
    }

    /// Removes the peers that neither gossip nor Kubernetes knows any more, and those whose address another node has. An answer does
    /// not show which node has sent it, so it would keep them for ever.
    fn forget_former_nodes(&mut self, Spec { view, nodes, local, .. }: &Spec) {
        if self.by_name.values().all(Peer::has_speaker) {
            return;
        }

        let mut taken: BTreeSet<IpAddr> = view.members.values().map(|member| member.addr.ip()).collect();
        taken.extend(&local.addresses);
        taken.extend(self.by_name.values().filter(|peer| peer.has_speaker()).flat_map(|peer| &peer.facts.addresses));
        self.by_name.retain(|name, peer| {
            if view.members.contains_key(name) {
                return true;
            }
            let is_known =
                view.lost.contains_key(name) || view.departures.contains_key(name) || nodes.contains_key(name);
            let stays = is_known && peer.facts.addresses.iter().all(|address| !taken.contains(address));
            if stays {
                taken.extend(&peer.facts.addresses);
            }
            stays
        });
    }

    /// Sets the peers in use. The last answer of a new one may be old, so it is probed at once.
    pub(super) fn set_in_use(&mut self, now: Instant, names: &BTreeSet<&NodeName>) {
        for (name, peer) in &mut self.by_name {
            let is_in_use = names.contains(name);
            if is_in_use && peer.takes_turns() {
                peer.probe(now);
            }
            peer.is_in_use = is_in_use;
        }
    }

    /// Brings the next turn forward, after a change.
    pub(super) fn shorten_turn(&mut self, now: Instant) {
        self.next_turn = self.next_turn.min(now + TURN_AFTER_CHANGE);
    }

    pub(super) fn probe_all(&mut self, now: Instant) {
        for peer in self.by_name.values_mut() {
            peer.probe(now);
        }
    }

    /// Handles the answer to a probe. Returns whether anything has changed.
    pub(super) fn answered(&mut self, now: Instant, next_hop: NextHop, answer: Answer) -> bool {
        let mut is_changed = false;
        for peer in self.by_name.values_mut() {
            let has_speaker = peer.has_speaker();
            let Some(path) = peer.paths.iter_mut().find(|path| path.next_hop == next_hop) else { continue };
            let before = (path.answer(), path.is_unrefuted());
            path.answered(now, answer, has_speaker);
            is_changed |= (path.answer(), path.is_unrefuted()) != before;

            if !has_speaker {
                peer.presence = Presence::Absent(now + LEASE);
            }
        }
        is_changed
    }

    /// Notes the hardware address of a next hop. Returns whether the senders may have changed.
    pub(super) fn set_neighbour(&mut self, next_hop: NextHop, mac: [u8; 6]) -> bool {
        let mut is_changed = false;
        for peer in self.by_name.values_mut() {
            let Some(path) = peer.paths.iter_mut().find(|path| path.next_hop == next_hop) else { continue };
            is_changed |= path.mac.replace(mac) != Some(mac) && !peer.has_speaker();
        }
        is_changed
    }

    /// Handles deadlines, and adds the probes to send to `due`. Returns whether anything has changed.
    pub(super) fn expire(&mut self, now: Instant, due: &mut Vec<NextHop>) -> bool {
        let count = self.by_name.len();
        self.by_name.retain(|_, peer| !matches!(peer.presence, Presence::Absent(until) if until <= now));
        let mut is_changed = self.by_name.len() < count;

        let turn = self.next_in_turn().filter(|(at, _)| *at <= now).map(|(_, name)| name.clone());
        if turn.is_some() {
            self.next_turn = now + TURN;
        }

        let is_due = |peer: &Peer| matches!(peer.presence, Presence::Member(_, Some(until)) if until <= now);
        let has_due_member = self.by_name.values().any(is_due);
        is_changed |= has_due_member;

        for (name, peer) in &mut self.by_name {
            if has_due_member && let Presence::Member(_, until) = &mut peer.presence {
                until.take_if(|until| *until <= now + TOGETHER_WITHIN);
            }

            let takes_turns = peer.takes_turns();
            for path in &mut peer.paths {
                let is_due =
                    if takes_turns && path.is_stable { turn.as_ref() == Some(name) } else { path.next_probe <= now };
                if !is_due {
                    continue;
                }

                let before = path.answer();
                path.sent(now);
                is_changed |= path.answer() != before;
                due.push(path.next_hop);
            }
        }
        is_changed
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let probes = self.by_name.values().flat_map(|peer| {
            peer.paths.iter().filter(|path| !(peer.takes_turns() && path.is_stable)).map(|path| path.next_probe)
        });
        let presence = self.by_name.values().filter_map(|peer| match peer.presence {
            Presence::Member(_, until) => until,
            Presence::Absent(until) => Some(until),
        });
        probes.chain(presence).chain(self.next_in_turn().map(|(at, _)| at)).min()
    }

    /// The time of the next turn, and the peer that has waited longest for one.
    fn next_in_turn(&self) -> Option<(Instant, &NodeName)> {
        let waiting = self.by_name.iter().filter(|(_, peer)| peer.takes_turns()).flat_map(|(name, peer)| {
            peer.paths.iter().filter(|path| path.is_stable).map(move |path| (path.next_probe, name))
        });
        let (due, name) = waiting.min()?;
        Some((due.max(self.next_turn), name))
    }

    /// The ways back to the peers, by the hardware addresses that their packets come from.
    pub(super) fn senders(&self, spec: &Spec) -> BTreeSet<([u8; 6], NextHop)> {
        let mut senders = BTreeSet::new();
        for (name, peer) in &self.by_name {
            for &address in &peer.facts.addresses {
                if let Some(mac) = peer.facts.mac.filter(|_| spec.local.is_on_link(address)) {
                    senders.insert((mac, NextHop { address, in_tunnel: false }));
                }
                if peer.remote(&spec.local).is_some() {
                    senders.insert((tunnel_mac(name), NextHop { address, in_tunnel: true }));
                }
            }

            // A node outside gossip may still get the packets of clients. Its facts are missing after a restart here, or are old.
            for path in peer.paths.iter().filter(|_| !peer.has_speaker()) {
                senders.extend(path.mac.map(|mac| (mac, path.next_hop)));
            }
        }
        senders
    }

    /// The tunnel to the peers; `None`: it is turned off.
    pub(super) fn tunnel(&self, Spec { view, local, .. }: &Spec) -> Option<Tunnel> {
        let address = SocketAddr::new(*local.addresses.first()?, local.tunnel_port?);
        let mut neighbors = BTreeSet::new();
        for (name, peer) in &self.by_name {
            let Some(remote) = peer.remote(local) else { continue };
            for path in &peer.paths {
                neighbors.insert(Neighbor { address: path.next_hop.address, mac: tunnel_mac(name), remote });
            }
        }
        Some(Tunnel { local: address, mac: tunnel_mac(&view.me.name), mtu: local.mtu, neighbors })
    }

    /// The peers with a speaker that cannot be used in one of their address families.
    pub(super) fn unusable(&self, local: &LocalNode) -> BTreeMap<NodeName, Reach> {
        let mut unusable = BTreeMap::new();
        for (name, peer) in self.by_name.iter().filter(|(_, peer)| peer.has_speaker()) {
            let common = peer.facts.addresses.iter().filter(|address| local.address_like(**address).is_some());
            let worst = common.map(|address| peer.reach(Family::of(*address))).max();
            if !matches!(worst, Some(Reach::TwoWay(_))) {
                unusable.insert(name.clone(), worst.unwrap_or(Reach::OffLink));
            }
        }
        unusable
    }
}

// === impl Peer ===

impl Peer {
    fn new(now: Instant, facts: RingFacts) -> Self {
        Self { facts, presence: Presence::Absent(now + UNKNOWN_NODE_PROBES), paths: Vec::new(), is_in_use: false }
    }

    /// Whether the probes of stable paths wait for the peer's turn.
    const fn takes_turns(&self) -> bool {
        self.has_speaker() && !self.is_in_use
    }

    pub(super) const fn has_speaker(&self) -> bool {
        matches!(self.presence, Presence::Member(..))
    }

    /// Whether the facts name all addresses that the node has connections to.
    pub(super) const fn has_complete_facts(&self) -> bool {
        matches!(self.presence, Presence::Member(_, None))
    }

    pub(super) fn path(&self, family: Family) -> Option<&Path> {
        self.paths.iter().find(|path| Family::of(path.next_hop.address) == family)
    }

    pub(super) fn reach(&self, family: Family) -> Reach {
        let Some(path) = self.path(family) else { return Reach::OffLink };
        match path.answer() {
            Some(Answer::TwoWay) => Reach::TwoWay(path.next_hop),
            Some(Answer::OneWay) if self.has_speaker() => Reach::UnknownSender,
            Some(Answer::OneWay) => Reach::OneWay(path.next_hop),
            Some(Answer::Lost) => Reach::Filtered,
            None => Reach::Silent,
        }
    }

    /// The way to a node that still gossips, if that way has worked and no answers say otherwise.
    pub(super) fn unrefuted_way(&self, family: Family) -> Option<NextHop> {
        let path = self.path(family)?;
        (self.has_speaker() && path.is_unrefuted()).then_some(path.next_hop)
    }

    fn set_member(&mut self, now: Instant, identity: &Identity, facts: &RingFacts) {
        if !matches!(&self.presence, Presence::Member(known, _) if known == identity) {
            self.presence = Presence::Member(identity.clone(), Some(now + FACTS_WITHIN));
            self.probe(now);
        } else if self.facts.mac != facts.mac {
            self.probe(now);
        }
        self.facts.clone_from(facts);
    }

    fn set_absent(&mut self, now: Instant, is_lost: bool) {
        if self.has_speaker() {
            self.presence = Presence::Absent(now + LEASE);
            self.probe(now);
            if is_lost {
                self.paths.iter_mut().for_each(Path::suspect);
            }
        }
    }

    fn probe(&mut self, now: Instant) {
        for path in &mut self.paths {
            path.restart(now);
        }
    }

    fn set_paths(&mut self, now: Instant, local: &LocalNode) {
        let in_tunnel = self.remote(local).is_some();
        let mut before = std::mem::take(&mut self.paths);
        for &address in &self.facts.addresses {
            if local.address_like(address).is_some() && (in_tunnel || local.is_on_link(address)) {
                let next_hop = NextHop { address, in_tunnel };
                let known = before.extract_if(.., |path| path.next_hop == next_hop).next();
                self.paths.push(known.unwrap_or_else(|| Path::new(now, next_hop)));
            }
        }
    }

    /// The peer's end of the tunnel; `None`: the two nodes have none in common.
    fn remote(&self, local: &LocalNode) -> Option<IpAddr> {
        let remote = *self.facts.addresses.first()?;
        let has_same_family = remote.is_ipv4() == local.addresses.first()?.is_ipv4();
        (has_same_family && self.facts.tunnel_port? == local.tunnel_port?).then_some(remote)
    }
}

/// The hardware address of a node's tunnel device. All versions have to compute the same.
pub fn tunnel_mac(node: &NodeName) -> [u8; 6] {
    let [a, b, c, d] = crc32fast::hash(node.as_str().as_bytes()).to_be_bytes();
    [0x02, 0xfe, a, b, c, d]
}

// === impl Reach ===

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TwoWay(_) => "probes are answered",
            Self::OneWay(_) => "the speaker there stopped before this node joined",
            Self::UnknownSender => {
                "probes arrive from an unknown hardware address; speaker.tunnel.enabled avoids that"
            }
            Self::Filtered => {
                "probes are dropped on the way; firewalls must accept untracked packets, switches must accept foreign source addresses, and all links need the same MTU"
            }
            Self::Silent => "probes get no answer; allow ICMP echo between the nodes, and the tunnel's port if there is one",
            Self::OffLink => "the nodes share no subnet; set speaker.tunnel.enabled",
            Self::NoRules => "the speaker there keeps no connections",
        })
    }
}
