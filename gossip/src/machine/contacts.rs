//! The last contact with each member, and the departures of members. No decision depends on them: they tell how long a move took.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::identity::{Identity, NodeName};
use crate::view::Departure;

/// Maximum number of departures that are kept.
const MAX_DEPARTURES: usize = 256;

/// The members with the time of their last contact, and the former members.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    members: BTreeMap<SocketAddr, (Identity, Option<Instant>)>,
    departures: BTreeMap<NodeName, Departure>,
}

impl Contacts {
    /// Records contact with a member, by this node or by another one.
    pub(super) fn record(&mut self, at: Instant, member: SocketAddr) {
        if let Some((_, last)) = self.members.get_mut(&member) {
            *last = Some(at).max(*last);
        }
    }

    /// Milliseconds since the last contact with a member, rounded up.
    pub(super) fn age_ms(&self, now: Instant, member: SocketAddr) -> Option<u32> {
        let (_, last) = self.members.get(&member)?;
        u32::try_from(now.saturating_duration_since((*last)?).as_micros().div_ceil(1000)).ok()
    }

    /// Records the contact that another member had `age_ms` ago.
    pub(super) fn record_age(&mut self, now: Instant, member: SocketAddr, age_ms: u32) {
        if let Some(at) = now.checked_sub(Duration::from_millis(age_ms.into())) {
            self.record(at, member);
        }
    }

    pub(super) fn add(&mut self, member: &Identity) {
        self.members.insert(member.addr, (member.clone(), None));
        self.departures.retain(|name, departure| *name != member.name || departure.boot != member.boot);
    }

    /// Follows the list of members.
    pub(super) fn update(&mut self, now: Instant, members: &BTreeMap<NodeName, Identity>) {
        let mut before = std::mem::take(&mut self.members);
        for member in members.values() {
            // A process that was replaced at once has no departure: its last contact cannot be told from its successor's first.
            let last = before.remove(&member.addr).and_then(|(_, last)| last);
            self.members.insert(member.addr, (member.clone(), last));
        }
        for (Identity { name, boot, .. }, last_contact) in before.into_values() {
            self.departures.insert(name, Departure { boot, left: false, last_contact, down: now });
        }

        self.departures.retain(|name, departure| members.get(name).is_none_or(|member| member.boot != departure.boot));
        while self.departures.len() > MAX_DEPARTURES
            && let Some((oldest, _)) = self.departures.iter().min_by_key(|(_, departure)| departure.down)
        {
            self.departures.remove(&oldest.clone());
        }
    }

    /// Notes that a member has itself said that it is down. Returns whether that is new.
    pub(super) fn left(&mut self, member: &Identity) -> bool {
        let departure = self.departures.get_mut(&member.name).filter(|departure| departure.boot == member.boot);
        departure.is_some_and(|departure| !std::mem::replace(&mut departure.left, true))
    }

    /// Removes the departure of a node.
    pub(super) fn forget(&mut self, name: &NodeName) {
        self.departures.remove(name);
    }

    pub(super) const fn departures(&self) -> &BTreeMap<NodeName, Departure> {
        &self.departures
    }
}
