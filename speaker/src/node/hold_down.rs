//! The hold-down, which turns the failed checks of this node into its impairments.
//!
//! ```text
//! the check fails    ├───────────────┤
//! held down          ├───────────────────────────┤    the node ranks lower as a successor
//! confirmed                ├─────────┤                the node hands over to one that is not held down
//! ```
//!
//! Nodes notice a common fault, and its repair, at slightly different times. The margins before and after the confirmation cover that
//! difference, so such a fault moves nothing. The second margin doubles with each relapse, which slows down a fault that follows an
//! address from node to node.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_gossip::{Facts, Impairment, ImpairmentCause};
use serde::{Deserialize, Serialize};

use super::time::Time;
use crate::plan::{Snapshot, confirm_after};

/// Time for which a check passes until the impairment ends; doubles with each confirmed relapse.
const INITIAL_HOLD: Duration = Duration::from_secs(10);
const MAX_HOLD: Duration = Duration::from_secs(600);
/// The same time for an API server. It does not grow: an upgrade restarts the servers in turn, and each needs a successor.
const API_SERVER_HOLD: Duration = Duration::from_secs(3);
/// The same time for a node whose kube-proxy or network plugin has started after its speaker.
const BOOT_HOLD: Duration = Duration::from_secs(2);
/// Time from the end of an impairment after which a failure is no relapse.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// The checks that fail, or have failed lately.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct HoldDown(Vec<CheckHistory>);

/// The state of one check in one scope.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct CheckHistory {
    impairment: Impairment,
    fails: bool,
    /// Time at which the impairment is confirmed if the check fails, and at which it ends otherwise.
    deadline: Time,
    /// Number of earlier failures that were this node's own. Each doubles the hold-down.
    recoveries: u32,
    /// Whether the present failure is this node's own: another member has passed the check while the failure was confirmed. `None`: not so
    /// far. `Some(false)`: the node has lost all members during the failure. It then fails many checks, and none counts as a relapse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    is_own: Option<bool>,
    /// Whether the check has not passed since the speaker's start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_booting: bool,
    /// Whether the failure is only reported, as with `--checks=report`. It is published, but never as confirmed, so it moves nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_passive: bool,
}

// === impl HoldDown ===

impl HoldDown {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows the failed checks of a snapshot.
    pub(super) fn update(&mut self, now: Time, snapshot: &Snapshot) {
        let mut failures: Vec<Impairment> = snapshot.host.failed_checks.iter().flatten().copied().collect();
        failures.retain(|failure| harms_clients(snapshot, failure));

        self.0.retain(|check| check.fails || now < check.deadline + FORGET_AFTER);
        for failure in &failures {
            if !self.0.iter().any(|check| check.is_of(failure)) {
                // A speaker that starts has no clients to keep, and should attract none. So its failures are confirmed at once.
                let deadline = if snapshot.is_ready() || failure.scope.is_port() {
                    now + confirm_after(failure.cause)
                } else {
                    now
                };
                self.0.push(CheckHistory {
                    impairment: *failure,
                    fails: true,
                    deadline,
                    recoveries: 0,
                    is_own: None,
                    is_booting: (failure.is_confirmed || failure.scope.is_port()) && now.elapsed() < INITIAL_HOLD,
                    is_passive: !snapshot.options.checks.is_move()
                        && failure.cause != ImpairmentCause::API_SERVER_NOT_READY,
                });
            }
        }

        for check in &mut self.0 {
            match failures.iter().find(|failure| check.is_of(failure)) {
                Some(failure) => check.fail(now, failure.is_confirmed),
                None => check.pass(now),
            }

            if check.fails && snapshot.view.members.len() <= 1 {
                check.is_own = Some(false);
            } else if check.impairment.is_confirmed && snapshot.passes_somewhere(check.impairment.check()) {
                check.is_own.get_or_insert(true);
            }
        }
    }

    pub(super) fn impairments(&self, now: Time) -> BTreeSet<Impairment> {
        let mut impairments = Vec::new();
        for CheckHistory { impairment, is_passive, .. } in self.0.iter().filter(|it| it.fails || now < it.deadline) {
            impairments.push(Impairment { is_confirmed: impairment.is_confirmed && !is_passive, ..*impairment });
        }

        // Gossip carries a limited number of impairments. This node keeps no more, so that it ranks itself as the other members do.
        impairments.sort_by_key(|impairment| (impairment.scope.is_port(), !impairment.is_confirmed));
        impairments.into_iter().take(Facts::MAX_IMPAIRMENTS).collect()
    }

    /// The confirmed failures, also those that are only reported.
    pub(super) fn confirmed(&self) -> impl Iterator<Item = Impairment> {
        self.0.iter().map(|check| check.impairment).filter(|impairment| impairment.is_confirmed)
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.iter().map(|check| check.deadline)
    }
}

/// Whether a failed check matters on this node. Disabled forwarding is harmless in a family without Services, and on a plain host, which
/// has their addresses on an interface and serves them itself.
fn harms_clients(snapshot: &Snapshot, failure: &Impairment) -> bool {
    if failure.cause != ImpairmentCause::FORWARDING_OFF {
        return true;
    }

    let class = snapshot.options.class.as_deref();
    let services = snapshot.cluster.services.values().filter(|service| service.is_ours(class));
    let addresses = services.flat_map(|service| &service.ingress);
    let mut addresses = addresses.filter(|address| failure.scope.contains(**address)).peekable();
    addresses.peek().is_some() && !addresses.any(|address| snapshot.host.local_addresses.contains(address))
}

// === impl CheckHistory ===

impl CheckHistory {
    fn is_of(&self, failure: &Impairment) -> bool {
        self.impairment.cause == failure.cause && self.impairment.scope == failure.scope
    }

    fn fail(&mut self, now: Time, is_certain: bool) {
        if !self.fails {
            self.fails = true;
            self.deadline = now + confirm_after(self.impairment.cause);
        }
        self.impairment.is_confirmed |= is_certain || self.deadline <= now;
    }

    fn pass(&mut self, now: Time) {
        if !self.fails {
            return;
        }

        let hold = if self.impairment.cause == ImpairmentCause::API_SERVER_NOT_READY {
            API_SERVER_HOLD
        } else if self.is_booting {
            BOOT_HOLD
        } else {
            INITIAL_HOLD.saturating_mul(2_u32.saturating_pow(self.recoveries)).min(MAX_HOLD)
        };
        self.fails = false;
        self.deadline = now + hold;
        let was_own_fault = self.is_own.take() == Some(true);
        if was_own_fault && !self.is_booting {
            self.recoveries = self.recoveries.saturating_add(1);
        }

        self.is_booting = false;
        self.impairment.is_confirmed = false;
    }
}
