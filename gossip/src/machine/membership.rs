//! SWIM, seeds and the list of members.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use foca::{Identity as _, Member, OwnedNotification, State, Timer};

use super::restart::CERTAINLY_DOWN;
use super::timers::Task;
use super::{Gossip, is_alive, readiness};
use crate::claim::Claim;
use crate::identity::{Identity, canonical};
use crate::swim::{Broadcast, split_header};
use crate::wire::Message;

/// Interval at which this node announces itself to seeds that are not members.
pub(super) const SEED_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum number of members remembered as down; far more than a cluster has nodes.
const MAX_DOWN: usize = 65_536;

/// Maximum number of known members, alive or down; more than a cluster has. Further ones are refused.
pub(super) const MAX_KNOWN: usize = 8_192;

/// Number of seeds to which this node announces itself as soon as it knows them.
const FIRST_ANNOUNCEMENTS: usize = 3;

/// Number of seeds to which a node without members announces itself in each round.
const ANNOUNCEMENTS_ALONE: usize = 16;

/// Time for which a member that went down still gets claims directly: a leaving node waits for its successors, and one
/// that was declared down by mistake should learn of new claims.
const RECENTLY_DOWN_FOR: Duration = Duration::from_secs(2);

/// Maximum number of members remembered as recently down.
const MAX_RECENTLY_DOWN: usize = 256;

impl Gossip {
    /// Hands a datagram to foca.
    pub(super) fn receive_swim(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        let Some((header, updates)) = split_header(datagram) else {
            self.counters.unreadable += 1;
            return;
        };
        let sender = self.swim.iter_membership_state().map(Member::id).find(|known| known.addr == header.src.addr);
        // foca would answer "you are down", and the sender would renew its identity step by step for as long as its
        // clock was set back. With the newest identity it can catch up in one step.
        if let Some(newest) = sender.filter(|known| known.win_addr_conflict(&header.src)) {
            let stale = Message::StaleIdentity(newest.clone());
            self.send(from, &stale);
            return;
        }
        let accepted = match (self.is_full(), sender.is_some()) {
            (false, _) => datagram,
            // The header alone brings no new member.
            (true, true) => datagram.get(..datagram.len().saturating_sub(updates.len())).unwrap_or_default(),
            (true, false) => &[],
        };
        let boot = self.me.boot;
        let was_member = self.members.contains_key(&header.src.name);
        self.call_swim(|swim, effects| swim.handle_data(accepted, effects));
        self.apply_effects(now);
        // The gossip of a member that leaves arrives before its direct message.
        if was_member && self.me.boot == boot {
            self.view_changed |= self.contacts.left(&header.src);
        }
        if self.me.boot != boot && !self.is_member(from) {
            // The member that declared this node down is the first to learn of its fresh start.
            self.announce(now, from);
        }
        let mut claims = Vec::new();
        for broadcast in self.broadcasts.try_iter().collect::<Vec<_>>() {
            match broadcast {
                Broadcast::Claim(claim) => claims.push((claim, 0)),
                Broadcast::Facts(fragment) => self.receive_facts(fragment),
                Broadcast::CompactSupported if header.src.addr == from => {
                    self.compact_peers.insert(&header.dst, &header.src);
                }
                Broadcast::CompactSupported | Broadcast::Reserved => {}
            }
        }
        self.receive_claims(now, from, claims, true);
    }

    /// Applies updates about members that were sent directly.
    pub(super) fn receive_members(
        &mut self,
        now: Instant,
        from: SocketAddr,
        updates: Vec<Member<Identity>>,
        contact_age: Option<u32>,
    ) {
        if let ([down], Some(age_ms)) = (updates.as_slice(), contact_age) {
            self.contacts.record_age(now, down.id().addr, age_ms);
        }

        let leaves = |update: &&Member<Identity>| update.state() == State::Down && update.id().addr == from;
        let leaving: Vec<_> = updates.iter().filter(leaves).map(|update| update.id().clone()).collect();
        if !leaving.is_empty() {
            self.partition.member_left(from);
        }
        let members = self.swim.num_members();
        self.apply_updates(updates, true);
        if contact_age.is_some() && self.swim.num_members() < members {
            // A member that missed the verdict would otherwise wait for the next beat, since all members gossip only then. The pause lets
            // the verdict itself arrive first, because only that has the age of the last contact.
            self.schedule(now, self.profile.probe_period / 20, Task::SpreadVerdict);
        }
        self.apply_effects(now);
        for member in leaving {
            self.discount_down(now, &member.name);
            self.view_changed |= self.facts.retain_lost(|lost| *lost != member.name);
            self.view_changed |= self.contacts.left(&member);
        }
    }

    pub(super) fn spread_verdict(&mut self, now: Instant) {
        self.call_swim(|swim, effects| swim.gossip(effects));
        self.apply_effects(now);
    }

    fn is_full(&self) -> bool {
        self.swim.iter_membership_state().len() >= MAX_KNOWN
    }

    /// Applies updates about members; `disseminate` gossips them on to other members.
    ///
    /// The update that an unknown member is down is dropped: it has no use, and would never die out between nodes that
    /// forget at different times.
    pub(super) fn apply_updates(&mut self, mut updates: Vec<Member<Identity>>, disseminate: bool) {
        updates.retain(|update| {
            let addr = update.id().addr;
            let admissible = update.state() != State::Down && !self.is_full();
            admissible || addr == self.me.addr || self.swim.iter_membership_state().any(|known| known.id().addr == addr)
        });
        let revives =
            |update: &&Member<Identity>| update.state() != State::Down && self.is_unconfirmed_down(update.id());
        for member in updates.iter().filter(revives).map(|update| update.id().clone()).collect::<Vec<_>>() {
            // Otherwise "down" is final for an identity.
            self.call_swim(|swim, effects| swim.handle_timer(Timer::RemoveDown(member), effects));
        }
        self.call_swim(|swim, effects| swim.apply_many(updates.into_iter(), disseminate, effects));
    }

    /// Whether the member went down while this node was isolated, so that no other member has confirmed it.
    pub(super) fn is_unconfirmed_down(&self, member: &Identity) -> bool {
        self.unconfirmed_down.get(&member.addr) == Some(member)
    }

    /// Whether this node has just declared a member down while it was [isolated](Self::is_isolated), and still lists most of the
    /// others. It would have declared those down next, so its takeovers are as unfounded as after a longer outage.
    fn is_losing_members(&self, now: Instant) -> bool {
        let is_recent = |at: Instant| now.saturating_duration_since(at) < self.profile.stall_tolerance();
        !self.partition.is_cut_off(now)
            && !self.partition.is_in_half()
            && self.recently_down.iter().any(|(addr, at)| is_recent(*at) && self.unconfirmed_down.contains_key(addr))
    }

    /// Handles a timer of foca.
    pub(super) fn handle_swim_timer(&mut self, now: Instant, timer: Timer<Identity>) {
        let mut suspect = None;
        if let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = &timer {
            let since = now.checked_sub(self.profile.suspect).unwrap_or(now);
            // foca would notify the member that it is down even when it has refuted the suspicion in time.
            if !self.is_suspect(member_id, *incarnation) || self.suspects.contact_since(member_id.addr, since) {
                self.counters.stale_suspicions += 1;
                return;
            }
            suspect = Some(member_id.clone());
        }
        self.call_swim(|swim, effects| swim.handle_timer(timer, effects));
        if let Some(suspect) = suspect
            && !self.swim.iter_members().any(|member| *member.id() == suspect)
            && !self.is_isolated(now)
        {
            let contact_age = self.contacts.age_ms(now, suspect.addr);
            self.send_to_each(&self.other_members(), &Message::Members(vec![Member::down(suspect)], contact_age));
        }
        self.apply_effects(now);
    }

    /// Carries out what foca requested, until it requests nothing more.
    pub(super) fn apply_effects(&mut self, now: Instant) {
        while self.effects.backlog() > 0 {
            let mut effects = std::mem::take(&mut self.effects);
            let notifications: Vec<_> = std::iter::from_fn(|| effects.to_notify()).filter(is_relevant).collect();
            let rejoined = notifications.iter().any(|event| matches!(event, OwnedNotification::Rejoin(_)));
            self.counters.rejoins += u64::from(rejoined);
            let healed = rejoined || notifications.iter().any(|event| self.partition_healed(event));
            let member_up = notifications.iter().any(|event| matches!(event, OwnedNotification::MemberUp(_)));
            let was_losing_members = rejoined && self.is_losing_members(now);
            if was_losing_members {
                self.claims.undo_takeovers(&self.me.name);
            }
            if was_losing_members
                || healed && self.partition.is_cut_off(now)
                || member_up && self.partition.is_returning(now)
                || rejoined && !self.readiness.is_ready()
            {
                self.review_downs(now);
                // The larger part of the cluster is back, or this node was declared down during a stall: others own its
                // addresses. A renewed identity would still have the boot stamp under which this node's claims are
                // valid: no member may see it.
                self.fresh_start(now, self.me.boot);
                continue;
            }
            while let Some((to, datagram)) = effects.to_send() {
                if let Some(datagram) = self.without_suspicions(now, to.addr, &datagram) {
                    self.send_swim(&to, &datagram);
                }
            }
            while let Some((after, timer)) = effects.to_schedule() {
                let at = now.checked_add(after).unwrap_or(now);
                let at = match timer {
                    Timer::PeriodicGossip(_) => at.min(self.next_beat(now)),
                    Timer::ProbeRandomMember(_) | Timer::SendIndirectProbe { .. } | Timer::PeriodicAnnounce(_) => {
                        self.nearest_beat(at)
                    }
                    Timer::ChangeSuspectToDown { .. } | Timer::PeriodicAnnounceDown(_) | Timer::RemoveDown(_) => at,
                };
                self.timers.add(at, Task::Swim(timer));
            }
            let has_notifications = !notifications.is_empty();
            if has_notifications {
                self.follow_members(now, &notifications);
            }
            for notification in notifications {
                self.handle_notification(now, notification);
            }
            if has_notifications {
                self.forget_former_members(now);
            }
        }
        self.check_readiness(now);
    }

    fn handle_notification(&mut self, now: Instant, notification: OwnedNotification<Identity>) {
        match notification {
            OwnedNotification::MemberUp(member) => {
                self.recently_down.retain(|(addr, _)| *addr != member.addr);
                self.greet_member(now, &member);
            }
            OwnedNotification::MemberDown(member) => {
                self.counters.members_down += 1;
                // Claims lost before the winner went down are irrelevant to a conflict after its return.
                self.lost_claims.retain(|lost| lost.winner != member.name);
                self.count_down(now, &member);
                if !self.members.contains_key(&member.name) {
                    self.facts.node_lost(now, &member.name, member.boot);
                }
                if self.recently_down.len() >= MAX_RECENTLY_DOWN {
                    self.recently_down.pop_front();
                }
                self.recently_down.push_back((member.addr, now));
                if self.down.len() < MAX_DOWN {
                    self.down.insert(member.addr, member.boot);
                    if self.is_isolated(now) {
                        self.unconfirmed_down.insert(member.addr, member);
                    }
                }
            }
            OwnedNotification::Rename(old, new) => {
                self.counters.members_restarted += u64::from(old.boot != new.boot && self.is_listed(&new));
                self.greet_member(now, &new);
            }
            OwnedNotification::Active => {
                self.readiness.member_joined(now);
                self.schedule(now, readiness::SEED_TIMEOUT, Task::CheckReadiness);
                self.pull_missing_state(now);
            }
            OwnedNotification::Idle => {
                self.readiness.all_members_gone(now);
                // This node may be able to send, but not to receive. With a slow profile, its announcements would then keep the others
                // from ever declaring it down.
                let tolerance = self.profile.stall_tolerance();
                if tolerance + self.profile.probe_period >= SEED_INTERVAL {
                    self.quiet_until = now + tolerance * CERTAINLY_DOWN;
                }
                self.schedule(now, readiness::ALONE_TIMEOUT, Task::CheckReadiness);
            }
            OwnedNotification::Rejoin(_) => self.rejoined(now),
            OwnedNotification::ProbeFailed(_, suspect) => {
                self.counters.probes_failed += 1;
                self.suspects.insert(now, suspect.addr);
                self.remind_suspect(now, suspect, super::suspicion::REMINDERS);
            }
            OwnedNotification::Defunct | OwnedNotification::DataReceived(_) | OwnedNotification::DataSent(_) => {}
        }
    }

    /// Whether a member that was down is back without a restart, which means that the network had failed, not the
    /// member. A member whose down state was unconfirmed does not count: another member's update about it proves
    /// nothing.
    fn partition_healed(&self, notification: &OwnedNotification<Identity>) -> bool {
        matches!(notification, OwnedNotification::MemberUp(member) | OwnedNotification::Rename(_, member)
            if self.down.get(&member.addr) == Some(&member.boot) && !self.is_unconfirmed_down(member))
    }

    /// Sends this node's identity, claims and facts to a new or restarted member. A node that restarted thus reaches
    /// all members at once, before gossip does.
    fn greet_member(&mut self, now: Instant, member: &Identity) {
        // Addresses that this node took over from the member go back to it, if it turns out to still own them.
        let mut claims = self.own_claims();
        claims.retain(|claim| !self.took_over(now, claim.vip, member));
        self.unconfirmed_down.remove(&member.addr);
        // A member that was only cut off announced this node's addresses until a moment ago, and hosts may have learned
        // its MAC address: this node has to announce all of them again.
        if self.down.remove(&member.addr).is_some() && !self.left {
            for claim in &claims {
                self.claims.reassert(claim.vip);
                self.view_changed = true;
            }
        }
        if self.is_listed(member) {
            self.introduce(&[member.addr], &claims);
            self.count_return(now, member);
        }
    }

    fn is_listed(&self, member: &Identity) -> bool {
        self.members.get(&member.name) == Some(member)
    }

    /// Sends the given members the identity, the claims and the facts of this node.
    pub(super) fn introduce_self(&mut self, to: &[SocketAddr]) {
        self.introduce(to, &self.own_claims());
    }

    fn introduce(&mut self, to: &[SocketAddr], claims: &[Claim]) {
        self.send_to_each(to, &Message::Members(vec![Member::alive(self.me.clone())], None));
        self.send_claims(to, claims);
        self.send_own_facts(to);
    }

    pub(super) fn set_seeds(&mut self, now: Instant, seeds: Vec<SocketAddr>) {
        let seeds = seeds.into_iter().map(canonical).filter(|seed| *seed != self.me.addr).collect();
        let before = std::mem::replace(&mut self.seeds, seeds);
        self.partition.update_nodes(&before, &self.seeds);
        self.partition.update_members(now, self.members.values());
        let mut missing = self.missing_seeds();
        missing.retain(|seed| !before.contains(seed));
        self.announce_to_some(now, missing, FIRST_ANNOUNCEMENTS);
    }

    /// Announces this node to a seed that is not a member: foca itself never tries again once it has no members.
    ///
    /// A node without members announces itself to more of them. Otherwise it could miss the one that is alive among
    /// many that are not, and assume that it is the only node.
    pub(super) fn announce_to_seeds(&mut self, now: Instant) {
        self.schedule_on_beat(now, SEED_INTERVAL, Task::AnnounceToSeeds);
        let is_alone = self.other_members().is_empty();
        if is_alone && now < self.quiet_until {
            return;
        }
        let count = if is_alone { ANNOUNCEMENTS_ALONE } else { 1 };
        self.announce_to_some(now, self.missing_seeds(), count);
    }

    /// Announces this node to up to `count` of the addresses, chosen at random.
    fn announce_to_some(&mut self, now: Instant, mut addresses: Vec<SocketAddr>, count: usize) {
        for _ in 0..count {
            if let Some(chosen) = self.pick(&addresses) {
                addresses.retain(|addr| *addr != chosen);
                self.announce(now, chosen);
            }
        }
    }

    /// Announces this node to an address: asks the node there to join.
    pub(super) fn announce(&mut self, now: Instant, addr: SocketAddr) {
        self.announce_to_each(now, &[addr]);
    }

    /// Announces this node to each of the addresses.
    pub(super) fn announce_to_each(&mut self, now: Instant, to: &[SocketAddr]) {
        if self.left {
            return;
        }
        let me = self.me.addr;
        for addr in to.iter().copied().filter(|addr| *addr != me) {
            // foca compares the address only.
            self.call_swim(|swim, effects| swim.announce(Identity::new("", addr, 0), effects));
        }
        self.apply_effects(now);
    }

    /// Updates the list of members. While a cluster forms, they arrive one by one, and copying the list for each would take seconds.
    fn follow_members(&mut self, now: Instant, notifications: &[OwnedNotification<Identity>]) {
        for notification in notifications {
            let OwnedNotification::MemberUp(member) = notification else { return self.update_members(now) };
            if self.left || self.members.contains_key(&member.name) || !self.partition.add_newcomer(member) {
                return self.update_members(now);
            }
            self.members.insert(member.name.clone(), member.clone());
            self.contacts.add(member);
        }
        self.members_changed(now);
    }

    /// Copies the list of live members from foca.
    pub(super) fn update_members(&mut self, now: Instant) {
        self.me = self.swim.identity().clone();
        self.members.clear();
        for member in self.swim.iter_members().map(Member::id) {
            // A node that moved to another address is listed at both until the old one is declared down.
            let known = self.members.entry(member.name.clone()).or_insert_with(|| member.clone());
            if (member.boot, member.rejoins) > (known.boot, known.rejoins) {
                *known = member.clone();
            }
        }
        if self.left {
            self.members.remove(&self.me.name);
        } else {
            self.members.insert(self.me.name.clone(), self.me.clone());
        }
        self.contacts.update(now, &self.members);
        self.partition.update_members(now, self.members.values());
        self.members_changed(now);
    }

    fn members_changed(&mut self, now: Instant) {
        self.update_ring(now);
        self.suspects.retain(|addr| self.members.values().any(|member| member.addr == addr));
        self.facts.retain_lost(|lost| !self.members.contains_key(lost));
        self.claims.update_owners(now, |claim| is_alive(&self.members, &claim.owner, claim.boot));
        self.state_changed();
    }

    pub(super) fn check_readiness(&mut self, now: Instant) {
        if !self.readiness.is_ready() {
            let complete = self.swim.num_members() >= self.seeds.len() && self.missing_seeds().is_empty();
            if self.readiness.update(now, complete) {
                self.confirmed = self.confirm;
                self.view_changed = true;
            }
        }
    }

    /// Seeds that are not members.
    fn missing_seeds(&self) -> Vec<SocketAddr> {
        let members: BTreeSet<SocketAddr> = self.other_members().into_iter().collect();
        self.seeds.difference(&members).copied().collect()
    }

    /// Addresses that get claims directly: the other members, and those that went down a moment ago.
    pub(super) fn claim_recipients(&mut self, now: Instant) -> Vec<SocketAddr> {
        self.forget_recently_down(now);
        let mut recipients = self.other_members();
        recipients.extend(self.recently_down.iter().map(|(addr, _)| *addr));
        recipients.sort_unstable();
        recipients.dedup();
        recipients
    }

    pub(super) fn forget_recently_down(&mut self, now: Instant) {
        self.recently_down.retain(|(_, since)| now.saturating_duration_since(*since) <= RECENTLY_DOWN_FOR);
    }
}

/// Whether a notification of foca is of interest. `Defunct` follows this node's own leave only, because its identity
/// can always be renewed.
const fn is_relevant(notification: &OwnedNotification<Identity>) -> bool {
    !matches!(
        notification,
        OwnedNotification::Defunct | OwnedNotification::DataReceived(_) | OwnedNotification::DataSent(_)
    )
}
