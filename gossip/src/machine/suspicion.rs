//! Suspicions: reminders, refutation, and isolation.
//!
//! foca revokes a suspicion only for a refutation, which may get lost again and again although the member is alive. Any
//! contact with the member after the suspicion began counts as a refutation here. If the member is down after all, the
//! next probe of it fails and starts a new suspicion.
//!
//! **Isolation.** A node that cannot receive finds that no member answers, and considers all others down and their
//! addresses free. The state "down" is final for an identity, so an isolated node does not spread its suspicions: it
//! goes on probing, but with bare headers, and sends no claims. If the others really are down, no member needs the
//! update. Push-pull spreads the rest once the node receives again.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use foca::{Member, State};

use super::Gossip;
use super::timers::Task;
use crate::identity::Identity;
use crate::swim::{split_header, without_updates};
use crate::wire::Message;

/// Number of reminders to a suspect while the suspicion stands.
pub(super) const REMINDERS: u8 = 12;

/// Last contact with each suspect, at first the time of the suspicion.
#[derive(Debug, Default)]
pub(super) struct SuspectContacts(BTreeMap<SocketAddr, Instant>);

// === impl SuspectContacts ===

impl SuspectContacts {
    /// Adds a suspect.
    pub(super) fn insert(&mut self, now: Instant, suspect: SocketAddr) {
        self.0.entry(suspect).or_insert(now);
    }

    /// Records contact with a member, directly or through another one.
    fn record(&mut self, now: Instant, member: SocketAddr) {
        if let Some(last) = self.0.get_mut(&member) {
            *last = now;
        }
    }

    /// Whether there was contact with the suspect after `since`, at which the suspicion began or later.
    pub(super) fn contact_since(&self, suspect: SocketAddr, since: Instant) -> bool {
        self.0.get(&suspect).is_some_and(|last| *last > since)
    }

    /// Removes the suspects that are no longer members.
    pub(super) fn retain(&mut self, is_member: impl Fn(SocketAddr) -> bool) {
        self.0.retain(|addr, _| is_member(*addr));
    }
}

// === impl Gossip ===

impl Gossip {
    /// Records contact with a member, directly or through another one.
    pub(super) fn record_contact(&mut self, now: Instant, member: SocketAddr) {
        self.ring.record_contact(now, member, &self.profile);
        self.suspects.record(now, member);
        self.contacts.record(now, member);
    }

    /// Notifies a member that this node suspects it, and reminds it until the suspicion is refuted or over.
    pub(super) fn remind_suspect(&mut self, now: Instant, suspect: Identity, left: u8) {
        let Some(member) = self.swim.iter_members().find(|member| *member.id() == suspect).cloned() else { return };
        if member.state() != State::Suspect {
            return;
        }
        self.send(suspect.addr, &Message::Suspicion { accuser: self.me.clone(), suspect: member });
        self.request_probe(suspect.addr);
        if let Some(left) = left.checked_sub(1) {
            let pause = self.profile.suspect / (u32::from(REMINDERS) + 1);
            self.schedule(now, pause.max(Duration::from_millis(5)), Task::RemindSuspect { suspect, left });
        }
    }

    /// Refutes a suspicion against this node with a higher incarnation, which the accuser receives first.
    pub(super) fn refute(&mut self, now: Instant, accuser: Identity, suspect: Member<Identity>) {
        if *suspect.id() != self.me || suspect.state() != State::Suspect || accuser.addr == self.me.addr {
            return;
        }
        self.counters.suspicions_refuted += 1;
        self.call_swim(|swim, effects| swim.apply_many(std::iter::once(suspect), true, effects));
        self.call_swim(|swim, effects| swim.announce(accuser, effects));
        self.apply_effects(now);
    }

    /// Whether the member is suspected in this incarnation, and has not refuted that.
    pub(super) fn is_suspect(&self, suspect: &Identity, incarnation: u16) -> bool {
        self.swim.iter_members().any(|member| {
            member.id() == suspect && member.incarnation() == incarnation && member.state() == State::Suspect
        })
    }

    /// Whether this node has received nothing for so long that something is wrong, but not so long that a suspicion of
    /// its own could have ended.
    pub(super) fn is_isolated(&self, now: Instant) -> bool {
        let limit = self.profile.probe_period.saturating_add(self.profile.suspect / 2);
        now.saturating_duration_since(self.last_contact) >= limit
    }

    /// Whether an update must not be sent to the member `to`: the update is about a member whose down state is
    /// [unconfirmed](Self::is_unconfirmed_down), or it accuses a member in `to`'s own half of a split cluster.
    pub(super) fn withholds(&self, now: Instant, update: &Member<Identity>, to: SocketAddr) -> bool {
        self.is_unconfirmed_down(update.id())
            || update.state() != State::Alive && self.partition.lost_together(now, update.id().addr, to)
    }

    /// The part of a datagram of foca that this node may send: all of it but what it [withholds](Self::withholds). An
    /// isolated node sends only the headers of probes.
    pub(super) fn without_suspicions<'a>(
        &self,
        now: Instant,
        to: SocketAddr,
        datagram: &'a [u8],
    ) -> Option<Cow<'a, [u8]>> {
        if !self.is_isolated(now) {
            let to_filter =
                (!self.unconfirmed_down.is_empty() || self.partition.lost_at(now, to).is_some()).then_some(datagram);
            let filtered =
                to_filter.and_then(|datagram| without_updates(datagram, |update| self.withholds(now, update, to)));
            return Some(filtered.map_or(Cow::Borrowed(datagram), Cow::Owned));
        }
        let (header, updates) = split_header(datagram)?;
        // The other message types declare their receiver down, or only carry updates.
        let is_probe = !matches!(
            header.message,
            foca::Message::TurnUndead | foca::Message::Gossip | foca::Message::Feed | foca::Message::Broadcast
        );
        datagram.strip_suffix(updates).filter(|_| is_probe).map(Cow::Borrowed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::origin;

    #[test]
    fn contact_after_a_suspicion_began_refutes_it() {
        let (suspect, other) = (SocketAddr::from(([10, 0, 0, 1], 7946)), SocketAddr::from(([10, 0, 0, 2], 7946)));
        let start = origin();
        let at = |ms| start + Duration::from_millis(ms);
        let mut suspects = SuspectContacts::default();
        suspects.record(at(0), suspect);
        suspects.insert(at(1), suspect);
        assert!(!suspects.contact_since(suspect, at(1)), "the contact was before");
        suspects.record(at(2), other);
        assert!(!suspects.contact_since(suspect, at(1)), "the contact was with another member");
        suspects.record(at(2), suspect);
        assert!(suspects.contact_since(suspect, at(1)));
        suspects.insert(at(2), suspect);
        assert!(suspects.contact_since(suspect, at(1)), "a second suspicion takes nothing back");
        assert!(!suspects.contact_since(suspect, at(2)), "for the second one the contact was too early");
        suspects.retain(|addr| addr == other);
        assert!(!suspects.contact_since(suspect, at(1)));
    }
}
