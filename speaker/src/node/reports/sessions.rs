//! The statuses of BGP sessions: each is written when it changes, with a rate limit for flapping sessions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::BGPSessionStatusStatus;

use super::rate_limit::RateLimit;
use super::report::Report;
use crate::node::Time;

/// Statuses of BGP sessions by name of the peer.
pub type SessionStatuses = BTreeMap<String, Arc<BGPSessionStatusStatus>>;

/// Minimum interval between writes that change only route counts. The counts change with every Service, on all nodes at once.
const COUNTS_INTERVAL: Duration = Duration::from_secs(60);

/// The desired and the written statuses.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    desired: SessionStatuses,
    /// The written status of each peer, with its namespace; `None`: must be written again.
    written: BTreeMap<String, (Arc<str>, Option<Arc<BGPSessionStatusStatus>>)>,
    limits: BTreeMap<String, RateLimit>,
    /// Time from which a change of counts alone may be written again.
    counts: BTreeMap<String, Time>,
    /// The last peer whose status was written again.
    reasserted: Option<String>,
}

// === impl Sessions ===

impl Sessions {
    /// Sets the desired statuses. Returns whether they have changed.
    pub(super) fn set(&mut self, desired: SessionStatuses) -> bool {
        let changed = self.desired != desired;
        self.desired = desired;
        changed
    }

    /// Marks the status of this peer for another write or removal.
    pub(super) fn repeat(&mut self, namespace: &Arc<str>, peer: String) {
        self.written.insert(peer, (Arc::clone(namespace), None));
    }

    /// Marks the status of the next peer for another write.
    pub(super) fn reassert(&mut self) {
        let after = self.reasserted.take();
        let next = self.desired.keys().find(|peer| after.as_ref().is_none_or(|after| *peer > after)).cloned();
        if let Some((_, written)) = next.as_ref().and_then(|peer| self.written.get_mut(peer)) {
            *written = None;
        }
        self.reasserted = next;
    }

    /// Reports every difference. Returns the time at which a rate-limited change may be written.
    pub(super) fn flush(&mut self, now: Time, namespace: &Arc<str>, reports: &mut VecDeque<Report>) -> Option<Time> {
        self.written.retain(|peer, (written, _)| {
            let stays = self.desired.contains_key(peer) && **written == **namespace;
            if !stays {
                reports.push_back(Report::SessionGone { namespace: Arc::clone(written), peer: peer.clone() });
            }
            stays
        });
        self.limits.retain(|_, limit| !limit.is_idle(now));
        self.counts.retain(|_, at| *at > now);
        let mut later = None;
        for (peer, session) in &self.desired {
            let written = self.written.get(peer).and_then(|(_, written)| written.as_ref());
            if written == Some(session) {
                continue;
            }
            let counts = written.is_some_and(|written| only_counts(written, session));
            let permitted = match self.counts.get(peer) {
                Some(at) if counts => Err(*at),
                _ => self.limits.entry(peer.clone()).or_default().permit(now),
            };
            match permitted {
                Ok(()) => {
                    if counts {
                        self.counts.insert(peer.clone(), now + COUNTS_INTERVAL);
                    }
                    reports
                        .push_back(Report::Session { namespace: Arc::clone(namespace), session: Arc::clone(session) });
                    self.written.insert(peer.clone(), (Arc::clone(namespace), Some(Arc::clone(session))));
                }
                Err(at) => later = later.into_iter().chain([at]).min(),
            }
        }
        later
    }
}

/// Whether two statuses differ in the number of routes only.
fn only_counts(written: &BGPSessionStatusStatus, session: &BGPSessionStatusStatus) -> bool {
    BGPSessionStatusStatus { families: written.families.clone(), ..session.clone() } == *written
}
