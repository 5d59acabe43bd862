//! A rate limit for reports: a small burst, then one report per interval.

use std::time::Duration;

use crate::node::Time;

/// Permits of a full bucket.
const BURST: u32 = 3;
/// Time until a permit is replaced.
const REFILL: Duration = Duration::from_secs(10);

/// A token bucket.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RateLimit {
    /// Time at which the bucket is full again.
    full_at: Time,
}

// === impl RateLimit ===

impl RateLimit {
    /// Takes a permit.
    ///
    /// # Errors
    /// The time of the next permit.
    pub(super) fn permit(&mut self, now: Time) -> Result<(), Time> {
        let full_at = self.full_at.max(now) + REFILL;
        if full_at > now + REFILL * BURST {
            return Err(Time::default() + full_at.elapsed().saturating_sub(REFILL * BURST));
        }
        self.full_at = full_at;
        Ok(())
    }

    /// Whether the bucket is full, so that the limit can be dropped.
    pub(super) fn is_idle(self, now: Time) -> bool {
        self.full_at <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_permits_come_at_once_and_then_one_every_ten_seconds() {
        let (start, mut limit) = (Time::default(), RateLimit::default());
        for _ in 0..BURST {
            assert_eq!(limit.permit(start), Ok(()));
        }
        assert_eq!(limit.permit(start), Err(start + REFILL));
        assert_eq!(limit.permit(start + REFILL), Ok(()));
        assert_eq!(limit.permit(start + REFILL), Err(start + REFILL * 2));
        assert!(!limit.is_idle(start + REFILL) && limit.is_idle(start + REFILL * 4));
    }
}
