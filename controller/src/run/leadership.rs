//! Whether this controller is the leader, the one that assigns addresses.

use std::time::Instant;

use ferrolb_source::{Cluster, Refresh};
use tokio::sync::watch;

use crate::clock::now;
use crate::lease::Tenure;

/// Leadership of one process. With an API server, the process leads once it holds the Lease and has listed all objects again: it
/// must see the last writes of the previous leader before it assigns an address. With a directory, it always leads.
#[derive(Debug)]
pub(super) struct Leadership {
    /// `None`: there is no other candidate.
    tenure: Option<watch::Receiver<Tenure>>,
    refresh: Refresh,
    state: State,
    /// End of the tenure as it was last seen.
    until: Option<Instant>,
}

/// The role of this controller in the leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Following,
    /// Holds the Lease and waits for a state that is at least this recent ([`Cluster::refreshed`]).
    Reading(u64),
    Leading,
}

/// A change of the leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transition {
    StartedLeading,
    StoppedLeading,
}

// === impl Leadership ===

impl Leadership {
    /// Starts as a follower. A process that already holds the Lease needs no refresh: its first list is recent enough.
    pub(super) fn new(tenure: Option<watch::Receiver<Tenure>>, refresh: Refresh) -> Self {
        let mut leadership = Self { tenure, refresh, state: State::Following, until: None };
        if leadership.holds_lease(now()) {
            leadership.state = State::Reading(0);
        }
        leadership
    }

    /// Whether a write may begin at this moment.
    pub(super) fn may_write(&self) -> bool {
        self.is_leading() && self.holds_lease(now())
    }

    pub(super) fn is_leading(&self) -> bool {
        self.state == State::Leading
    }

    /// Updates the role from the Lease and the state of the cluster. Returns the transition, if any.
    pub(super) fn update(&mut self, cluster: &Cluster) -> Option<Transition> {
        let at = now();
        // The Lease may have been lost and won again since the last update, and another leader may have written in
        // between.
        let lapsed = self.until.is_some_and(|until| at >= until);
        self.until = self.tenure.as_ref().and_then(|tenure| tenure.borrow().deadline());
        match (self.holds_lease(at) && !lapsed, self.state) {
            (false, State::Following) | (true, State::Leading) => None,
            (false, State::Reading(_)) => {
                self.state = State::Following;
                None
            }
            (false, State::Leading) => {
                tracing::warn!("leadership lost; another controller may assign addresses now");
                self.state = State::Following;
                Some(Transition::StoppedLeading)
            }
            (true, State::Following) => {
                self.state = State::Reading(self.refresh.request());
                self.update(cluster)
            }
            (true, State::Reading(required)) if cluster.reading || cluster.refreshed < required => None,
            (true, State::Reading(_)) => {
                tracing::info!("this controller is the leader and assigns addresses");
                self.state = State::Leading;
                Some(Transition::StartedLeading)
            }
        }
    }

    fn holds_lease(&self, now: Instant) -> bool {
        self.tenure.as_ref().is_none_or(|tenure| tenure.borrow().is_valid(now))
    }

    /// Waits until [`update`](Self::update) has to be called again.
    pub(super) async fn changed(&mut self) {
        let Some(tenure) = &mut self.tenure else { return std::future::pending().await };
        let deadline = tenure.borrow_and_update().deadline();
        let expired = async {
            match deadline {
                Some(deadline) if deadline > now() => tokio::time::sleep_until(deadline.into()).await,
                Some(_) | None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = tenure.changed() => if changed.is_err() {
                // The elector has ended, so this process is shutting down.
                std::future::pending::<()>().await;
            },
            () = expired => {}
        }
    }
}
