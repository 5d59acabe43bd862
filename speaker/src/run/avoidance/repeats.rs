//! Finds out whether repeated packets arrive. A firewall that drops them would turn every repeat into a loss.

use std::time::{Duration, Instant};

/// Copies lost in a row at which the speaker stands back: two for each of four SYNs. A client sends seven (`tcp_syn_retries`).
const LOSSES: u64 = 8;
/// Time after which the speaker tries again.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// Time for which a loss is reported, unless a packet arrives. It outlasts the outage, so that a person sees it.
const REPORTED_FOR: Duration = Duration::from_secs(3600);

/// The repeats of one address family.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// The packets that were sent since the last arrival.
    missing: u64,
    lost_at: Option<Instant>,
}

impl Repeats {
    /// Handles the numbers of packets since the last call. Returns whether the speaker stands back from now on.
    pub(super) fn counted(&mut self, now: Instant, sent: u64, arrived: u64) -> bool {
        if arrived > 0 {
            *self = Self::default();
            return false;
        }

        // The newest packets may still be on their way.
        let is_lost = self.missing >= LOSSES;
        self.missing += sent;
        if is_lost {
            *self = Self { lost_at: Some(now), ..Self::default() };
        }
        is_lost
    }

    /// Notes that nothing is repeated. The firewall may change before the next outage.
    pub(super) const fn rest(&mut self) {
        self.missing = 0;
    }

    pub(super) fn is_suspended(&self, now: Instant) -> bool {
        self.lost_at.is_some_and(|at| now < at + RETRY_AFTER)
    }

    pub(super) fn were_lost(&self, now: Instant) -> bool {
        self.lost_at.is_some_and(|at| now < at + REPORTED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::clock::now;

    #[test]
    fn only_losses_in_a_row_make_the_speaker_stand_back_and_an_arrival_ends_the_report() {
        let now = now();
        let mut repeats = Repeats::default();
        for (sent, arrived) in [(500, 0), (0, 500), (2, 0), (2, 0), (1, 1)] {
            assert!(!repeats.counted(now, sent, arrived));
        }

        repeats.rest();
        assert!(!repeats.counted(now, LOSSES, 0) && repeats.counted(now, 0, 0) && repeats.is_suspended(now));
        let later = now + RETRY_AFTER;
        assert!(!repeats.is_suspended(later) && repeats.were_lost(later));
        repeats.counted(later, 1, 1);
        assert!(!repeats.were_lost(later));
    }
}
