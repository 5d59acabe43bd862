//! Leader election among controllers by a Lease (`coordination.k8s.io/v1`), as client-go does it.
//!
//! [`Candidate`] decides and knows no API server; [`Elector`] asks the API server and publishes the [`Tenure`]. Two
//! rules keep two controllers from acting at one instant, whatever happens to the network and however long a process is
//! stopped:
//!
//! * A leader acts until [`RENEW_DEADLINE`] after the *beginning* of its last successful write, and checks the clock
//!   before it acts. No message has to reach it to end its tenure.
//! * Others take over only when the Lease has been unchanged for [`LEASE_DURATION`] by their own monotonic clock,
//!   which began no earlier than that write. No candidate compares the time in the Lease with a clock.
//!   The write carries the `resourceVersion` that was read, so of several that try one succeeds.
//!
//! There are three exceptions. If the Lease is deleted by hand, a candidate that never saw its holder takes it at once, up to one
//! retry period before the holder notices. A holder whose pod is deleted counts as ended once it has missed a renewal. And monotonic
//! clocks stop while a machine is suspended; do not suspend control plane machines.
//!
//! ```text
//!   Create ──────┐                      ┌── Renew (every retry period)
//!   TakeOver ────┴─ write succeeded ──> leader ── renew deadline passed, or another holder seen ──> no leader
//! ```

mod candidate;
mod elector;

use std::time::{Duration, Instant};

pub use candidate::{Candidate, Step};
pub use elector::Elector;

/// How long other candidates wait for a renewal before they take over the Lease. Kubernetes' own components use the same timings.
pub const LEASE_DURATION: Duration = Duration::from_secs(15);
/// How long a leader acts after its last renewal. The margin to [`LEASE_DURATION`] covers actions in flight and clock drift
/// between machines.
pub const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// Interval at which the leader renews the Lease and other candidates read it, plus up to 20 % of jitter.
pub const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// Period of leadership of a process: its end, or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tenure(Option<Instant>);

// === impl Tenure ===

impl Tenure {
    /// A tenure until `deadline`, unless the Lease is renewed.
    pub fn until(deadline: Instant) -> Self {
        Self(Some(deadline))
    }

    /// No tenure: another process may be the leader.
    pub fn none() -> Self {
        Self(None)
    }

    /// The end of the tenure; `None`: there is none.
    pub fn deadline(&self) -> Option<Instant> {
        self.0
    }

    /// Whether this process may act as the leader at `now`. Check before every action: a process may be stopped at any point.
    pub fn is_valid(&self, now: Instant) -> bool {
        self.0.is_some_and(|deadline| now < deadline)
    }
}
