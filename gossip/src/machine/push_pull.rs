//! Push-pull: members compare digests and transfer their whole state page by page when those differ.
//!
//! The receiver of a transfer keeps the position and requests one page after the other; the sender keeps nothing. A
//! page that does not arrive is requested again.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use foca::{Member, State};

use super::timers::Task;
use super::{Gossip, is_alive};
use crate::channel::MAX_BODY;
use crate::claim::Claim;
use crate::crypto;
use crate::identity::Identity;
use crate::wire::{Batch, Cursor, Digest, Message, Page};

/// Interval at which the digest of the whole state is compared with that of one random member.
pub(super) const DIGEST_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of concurrent transfers, each from another member.
const MAX_PULLS: usize = 3;

/// Number of requests for one page before the transfer is given up.
const MAX_TRIES: u8 = 8;

/// Number of requests for the facts of all nodes, which a node needs after its start.
const FACTS_TRIES: u8 = 4;

/// Bytes of a page other than members and claims: two cursors with an IPv6 address and a port each, and a TLV item.
const PAGE_OVERHEAD: usize = 48;

/// More members than fit a page: each takes at least eleven bytes.
const MORE_THAN_A_PAGE: usize = MAX_BODY / 11;

/// Transfers under way, by sender.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    open: BTreeMap<SocketAddr, Pull>,
    requests: u64,
}

/// A running transfer of a member's state.
#[derive(Debug)]
struct Pull {
    after: Cursor,
    /// Number of requests for the current page that got no answer in time.
    tries: u8,
    /// Number of answers that came before the facts which belong to the current page.
    without_facts: u8,
    /// Serial number of the last request.
    serial: u64,
}

// === impl Pulls ===

impl Pulls {
    pub(super) fn clear(&mut self) {
        self.open.clear();
    }
}

// === impl Gossip ===

impl Gossip {
    /// Sends the digest of this node's state to one random member.
    pub(super) fn compare_digests(&mut self, now: Instant) {
        self.schedule_on_beat(now, DIGEST_INTERVAL, Task::CompareDigests);
        if let Some(peer) = self.pick(&self.other_members()) {
            let digest = Digest { state: self.digest(), answer: true, facts: Some(self.facts_digest()) };
            self.send(peer, &Message::Digest(digest));
        }
    }

    pub(super) fn receive_digest(&mut self, now: Instant, from: SocketAddr, theirs: &Digest) {
        if theirs.answer && theirs.facts.is_some_and(|facts| facts != self.facts_digest()) {
            self.send_inventory(from);
        }
        let state = self.digest();
        if theirs.state == state {
            return;
        }
        if theirs.answer {
            self.send(from, &Message::Digest(Digest { state, answer: false, facts: None }));
        }
        self.pull(now, from);
    }

    /// Begins a transfer if this node has not received the state of any member since its start.
    pub(super) fn pull_missing_state(&mut self, now: Instant) {
        if self.readiness.needs_state() && self.pulls.open.is_empty() {
            self.pull_from_any(now);
        }
    }

    /// Begins a transfer from a random member.
    pub(super) fn pull_from_any(&mut self, now: Instant) {
        if let Some(peer) = self.pick(&self.other_members()) {
            self.pull(now, peer);
        }
    }

    /// Begins a transfer, unless one from that member is under way.
    fn pull(&mut self, now: Instant, peer: SocketAddr) {
        if peer == self.me.addr || self.pulls.open.len() >= MAX_PULLS || self.pulls.open.contains_key(&peer) {
            return;
        }
        self.pulls.open.insert(peer, Pull { after: Cursor::Start, tries: 0, without_facts: 0, serial: 0 });
        self.request_page(now, peer);
    }

    /// Requests the next page of a transfer that is under way.
    pub(super) fn request_page(&mut self, now: Instant, peer: SocketAddr) {
        let Some(pull) = self.pulls.open.get_mut(&peer) else { return };
        self.pulls.requests = self.pulls.requests.wrapping_add(1);
        pull.serial = self.pulls.requests;
        let (after, serial) = (pull.after, pull.serial);
        self.send(peer, &Message::Pull(after));
        // A round trip, and time for the challenge that a restarted node needs first.
        let timeout = self.profile.probe_rtt.max(Duration::from_millis(10));
        self.schedule(now, timeout, Task::RetryPull { peer, serial });
    }

    /// Requests a page again that did not arrive, or gives the transfer up.
    pub(super) fn retry_pull(&mut self, now: Instant, peer: SocketAddr, serial: u64) {
        let Some(pull) = self.pulls.open.get_mut(&peer).filter(|pull| pull.serial == serial) else { return };
        pull.tries = pull.tries.saturating_add(1);
        if pull.tries < MAX_TRIES {
            self.request_page(now, peer);
        } else {
            self.pulls.open.remove(&peer);
            self.pull_missing_state(now);
        }
    }

    pub(super) fn receive_page(&mut self, now: Instant, from: SocketAddr, page: Page) {
        let Some(pull) = self.pulls.open.get_mut(&from).filter(|pull| pull.after == page.after) else { return };
        // A new node needs the facts of members as well as of lost nodes: a member may be lost at any moment, and still
        // announce its addresses.
        let known = |member: &&Member<Identity>| {
            let Identity { name, boot, .. } = member.id();
            member.state() == State::Down || self.facts.facts(name, *boot).is_some()
        };
        let lacks_lost_nodes = self.facts.lost_count() < page.lost_nodes;
        let lacks_facts = lacks_lost_nodes || !page.members.iter().all(|member| known(&member));
        // A slow member answers all repeated requests at once, before it can have sent any facts. Those answers do not count.
        if self.readiness.needs_state() && lacks_facts && pull.without_facts < FACTS_TRIES + pull.tries {
            pull.without_facts += 1;
            self.send(from, &Message::LostNodesRequest);
            self.send_inventory(from);
            // Request the page again, so that it arrives after the facts.
            return self.request_page(now, from);
        }
        // A node that is just joining learns what all members know already.
        let disseminate = self.readiness.is_ready();
        pull.tries = 0;
        pull.without_facts = 0;
        if let Some(next) = page.next {
            pull.after = next;
        } else {
            self.pulls.open.remove(&from);
            self.readiness.state_received();
        }
        if !self.left {
            self.probe_unlisted(now, &page);
            self.apply_updates(page.members, disseminate);
            self.apply_effects(now);
        }
        self.receive_claims(now, from, page.claims, disseminate);
        if page.next.is_some() {
            self.request_page(now, from);
        }
        self.check_readiness(now);
    }

    /// Probes a random member that the page does not list, although its address lies in the page's range.
    ///
    /// This node may have missed every update that the member is down. Pages list it as down [for a moment
    /// only](Self::members_after), and SWIM's own probes take minutes to come round in a large cluster.
    fn probe_unlisted(&mut self, now: Instant, page: &Page) {
        let in_range = |addr| page.after.precedes(addr) && !page.next.is_some_and(|next| next.precedes(addr));
        let mut unlisted = self.other_members();
        unlisted.retain(|addr| in_range(*addr) && page.members.iter().all(|member| member.id().addr != *addr));
        let chosen = self.pick(&unlisted);
        let member = self.swim.iter_members().map(Member::id).find(|member| Some(member.addr) == chosen).cloned();
        if let Some(member) = member {
            self.probe(now, member);
        }
    }

    /// Sends as much of the state after the cursor `after` as one datagram holds.
    pub(super) fn send_page(&mut self, now: Instant, to: SocketAddr, after: Cursor) {
        self.forget_recently_down(now);
        let mut members = Batch::new(MAX_BODY.saturating_sub(PAGE_OVERHEAD));
        let mut next = None;
        let mut last = after;
        for member in self.members_after(now, to, after) {
            let cursor = Cursor::Member(member.id().addr);
            if !members.push(member) {
                next = Some(last);
                break;
            }
            last = cursor;
        }
        let mut claims = Batch::new(members.room());
        if next.is_none() {
            let vip = if let Cursor::Claim(vip) = after { Some(vip) } else { None };
            for (claim, unowned_secs) in self.claims.claims_after(now, vip) {
                let cursor = Cursor::Claim(claim.vip);
                if !claims.push((claim, unowned_secs)) {
                    next = Some(last);
                    break;
                }
                last = cursor;
            }
        }
        let lost_nodes = if next.is_none() { self.facts.lost_count() } else { 0 };
        let (members, claims) = (members.records, claims.records);
        self.send(to, &Message::Page(Page { after, next, members, claims, lost_nodes }));
    }

    /// The next members after the cursor, by address, this node included. Down members are included only if they
    /// went down recently, which others may have missed: an older down state may stem from a partition, and would
    /// spread to members that have newer state.
    fn members_after(&self, now: Instant, to: SocketAddr, after: Cursor) -> Vec<Member<Identity>> {
        let recently_down = |addr| self.recently_down.iter().any(|(down, _)| *down == addr);
        let me = Member::new(self.me.clone(), 0, State::Alive);
        let mut members: Vec<&Member<Identity>> = self
            .swim
            .iter_membership_state()
            .filter(|member| member.id().addr != self.me.addr)
            .filter(|member| member.state() != State::Down || recently_down(member.id().addr))
            .chain([&me])
            .filter(|member| after.precedes(member.id().addr) && !self.withholds(now, member, to))
            .collect();

        if members.len() > MORE_THAN_A_PAGE {
            members.select_nth_unstable_by_key(MORE_THAN_A_PAGE, |member| member.id().addr);
            members.truncate(MORE_THAN_A_PAGE);
        }
        members.sort_unstable_by_key(|member| member.id().addr);
        members.into_iter().cloned().collect()
    }

    /// The first 16 bytes of SHA-256 over the members that are alive and the claims that they hold, in order.
    fn digest(&mut self) -> [u8; 16] {
        if let Some(digest) = self.digest {
            return digest;
        }
        let mut alive: Vec<&Identity> = self.swim.iter_members().map(Member::id).chain([&self.me]).collect();
        alive.sort_unstable();
        let is_held = |claim: &&Claim| !claim.released && is_alive(&self.members, &claim.owner, claim.boot);
        let held: Vec<_> = self.claims.claims().filter(is_held).collect();
        let bytes = postcard::to_allocvec(&(alive, held)).unwrap_or_default();
        let digest = crypto::sha256(&[&bytes]).first_chunk().copied().unwrap_or_default();
        *self.digest.insert(digest)
    }
}
