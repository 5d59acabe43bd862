//! Compact headers on foca's datagrams: used for the members that decode them and know this node's identity.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Instant;

use super::Gossip;
use crate::identity::Identity;
use crate::wire::{BootTag, CompactSwim, Message, announce_compact_support};

/// Members that decode compact headers, and the identity of this node that they know.
#[derive(Debug, Default)]
pub(super) struct CompactPeers {
    me: Option<Identity>,
    members: BTreeMap<SocketAddr, Identity>,
}

// === impl CompactPeers ===

impl CompactPeers {
    /// Adds a member that decodes compact headers and addressed this node as `me`.
    pub(super) fn insert(&mut self, me: &Identity, member: &Identity) {
        if self.me.as_ref() != Some(me) {
            self.members.clear();
            self.me = Some(me.clone());
        }
        if self.members.get(&member.addr) != Some(member) {
            self.members.insert(member.addr, member.clone());
        }
    }

    fn contains(&self, me: &Identity, member: &Identity) -> bool {
        self.me.as_ref() == Some(me) && self.members.get(&member.addr) == Some(member)
    }

    /// Removes the peers that are no longer members.
    pub(super) fn retain(&mut self, is_member: impl Fn(SocketAddr) -> bool) {
        self.members.retain(|addr, _| is_member(*addr));
    }
}

// === impl Gossip ===

impl Gossip {
    /// Sends a datagram of foca, with a compact header if the member decodes that.
    pub(super) fn send_swim(&mut self, to: &Identity, datagram: &[u8]) {
        let me = self.swim.identity();
        let compact = if self.compact_peers.contains(me, to) { CompactSwim::new(datagram, me, to) } else { None };
        let message = compact.map_or_else(|| Message::Swim(announce_compact_support(datagram)), Message::CompactSwim);
        self.send(to.addr, &message);
    }

    /// Completes the header of a datagram and hands it to foca.
    pub(super) fn receive_compact_swim(&mut self, now: Instant, from: SocketAddr, compact: CompactSwim) {
        // For an earlier identity of this node; foca would not accept it either.
        if compact.dst != BootTag::of(&self.me) {
            return;
        }
        let known = self.swim.iter_membership_state().map(foca::Member::id).find(|known| known.addr == from);
        let Some(src) = known.filter(|known| compact.src == BootTag::of(known)).cloned() else {
            // The sender is unknown, or has restarted: its answer begins with its identity.
            self.announce(now, from);
            return;
        };
        let Some(datagram) = compact.expand(src.clone(), self.me.clone()) else { return };
        self.compact_peers.insert(&self.me, &src);
        self.receive_swim(now, from, &datagram);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(last: u8) -> Identity {
        Identity::new(format!("n{last}"), SocketAddr::from(([192, 0, 2, last], 7946)), 1)
    }

    #[test]
    fn compact_headers_end_with_the_identity_of_either_member() {
        let (me, member) = (node(1), node(2));
        let mut peers = CompactPeers::default();
        peers.insert(&me, &member);
        assert!(peers.contains(&me, &member));
        assert!(!peers.contains(&me, &Identity { boot: 2, ..member.clone() }));
        let renewed = Identity { rejoins: 1, ..me.clone() };
        assert!(!peers.contains(&renewed, &member));
        peers.insert(&renewed, &node(3));
        assert!(!peers.contains(&renewed, &member), "it knows the former identity");
        peers.retain(|addr| addr != node(3).addr);
        assert!(!peers.contains(&renewed, &node(3)));
    }
}
