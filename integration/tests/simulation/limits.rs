//! Bounds of the times in which the cluster must converge, for each probability of loss. Measured values:
//! `docs/benchmarks.md`.

use std::time::Duration;

/// A successor that does not claim is passed over after this time.
pub(crate) const SKIP: Duration = Duration::from_millis(300);

/// A stall of less than this is tolerated by the default profile.
pub(crate) const STALL_TOLERANCE: Duration = Duration::from_millis(250);

/// A speaker that shuts down goes on answering for this time while no successor has claimed its addresses.
pub(crate) const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);

/// A node without contact to others is ready after this time.
pub(crate) const READY_ALONE: Duration = Duration::from_secs(3);

/// An owner hands over after a check has failed for this time.
pub(crate) const CONFIRM_AFTER: Duration = Duration::from_secs(5);

/// A node takes addresses again after its API server has been ready for this time.
pub(crate) const API_SERVER_HOLD: Duration = Duration::from_secs(3);

/// A node takes addresses again after it has forwarded for this time.
pub(crate) const FORWARDING_HOLD: Duration = Duration::from_secs(10);

/// Bounds that every run must keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// Time from a crash until the first successor in line answers.
    pub(crate) detection: Duration,
    /// Time from the return of a node, a link or a label until all nodes agree.
    pub(crate) repair: Duration,
}

// === impl Limits ===

impl Limits {
    /// The limits at a probability of loss.
    pub(crate) fn at(loss: f64) -> Self {
        let (detection, repair) = match loss {
            loss if loss <= 0.0 => (1_000, 2_500),
            loss if loss <= 0.01 => (1_200, 3_000),
            loss if loss <= 0.05 => (1_600, 4_000),
            _ => (4_000, 8_000),
        };
        Self { detection: Duration::from_millis(detection), repair: Duration::from_millis(repair) }
    }
}
