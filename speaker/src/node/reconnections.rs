//! The members that have lately lost the API server. Their kube-proxy has lost it too, and may resume its watches later than the speaker.

use std::collections::BTreeMap;
use std::time::Duration;

use ferrolb_gossip::{ImpairmentCause, NodeName};

use super::time::Time;
use crate::plan::Snapshot;

/// Time in which kube-proxy catches up. client-go needs 45 s to notice a dead connection, and pauses up to a minute between attempts.
const CATCHES_UP_WITHIN: Duration = Duration::from_secs(90);

/// The state of each such member.
#[derive(Debug, Default)]
pub(crate) struct Reconnections(BTreeMap<NodeName, Connection>);

#[derive(Debug, Clone, Copy)]
enum Connection {
    /// The member does not reach the API server.
    Lost,
    /// The member has reached the API server again since this time.
    Restored(Time),
}

impl Reconnections {
    /// Follows the impairments of the members.
    pub(super) fn follow(&mut self, now: Time, snapshot: &Snapshot) {
        let members = &snapshot.view.members;
        self.0.retain(|name, connection| {
            members.contains_key(name)
                || matches!(connection, Connection::Restored(since) if now < *since + CATCHES_UP_WITHIN)
        });

        for name in members.keys() {
            let impairments = snapshot.impairments(name);
            let outage = impairments.iter().find(|found| found.cause == ImpairmentCause::API_SERVER_UNREACHABLE);
            let is_stuck = || {
                let mut failures = impairments.iter().filter(|found| found.cause == ImpairmentCause::NOT_TRANSLATED);
                failures.any(|found| snapshot.is_fault_of(name, found))
            };

            let connection = match (self.0.get(name), outage) {
                (None, None) => continue,
                // An outage explains no failure that has come before it.
                (None, Some(_)) if is_stuck() => continue,
                (_, Some(outage)) if outage.is_confirmed => Connection::Lost,
                // A member that was cut off from this node too shows only the hold-down of its outage.
                (None | Some(Connection::Lost), _) => Connection::Restored(now),
                (Some(Connection::Restored(since)), None) if *since + CATCHES_UP_WITHIN <= now => {
                    self.0.remove(name);
                    continue;
                }
                (Some(Connection::Restored(_)), _) => continue,
            };
            self.0.insert(name.clone(), connection);
        }
    }

    /// Whether the kube-proxy of a member may not have had the chance to learn of the latest changes.
    /// The outage must have hit half of the members: a node whose kube-proxy has lost its rules loses the API server for that reason.
    pub(crate) fn may_lag(&self, now: Time, name: &NodeName, members: usize) -> bool {
        if self.0.len() * 2 < members {
            return false;
        }
        match self.0.get(name) {
            Some(Connection::Lost) => true,
            Some(Connection::Restored(since)) => now < *since + CATCHES_UP_WITHIN,
            None => false,
        }
    }
}
