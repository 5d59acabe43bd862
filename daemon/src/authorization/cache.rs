//! Cache of access decisions, and the rate limit of new ones. The caller passes the time in.

use std::collections::HashMap;
use std::time::Duration;

use ring::digest::{Context, SHA256};
use tokio::time::Instant;

use super::Access;

/// Lifetime of a granted decision: monitoring sends requests every few seconds, to every node.
const GRANTED_TTL: Duration = Duration::from_secs(60);
/// Lifetime of a refused decision: short, so that a new permission has an effect soon.
const REFUSED_TTL: Duration = Duration::from_secs(10);
/// Time for which a token counts as known after a granted decision. Known tokens are exempt from the rate limit.
const KNOWN_TTL: Duration = Duration::from_secs(3600);
/// Largest number of granted decisions. The oldest is dropped first.
const MAX_GRANTED: usize = 32;
/// Largest number of refused decisions, which never replace granted ones.
const MAX_REFUSED: usize = 256;
/// Burst size: number of decisions that may be requested at once.
const BURST: u32 = 20;
/// Time between two decisions after the burst.
const INTERVAL: Duration = Duration::from_millis(100);

/// Hash of a token and a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Key([u8; 32]);

impl Key {
    pub(super) fn new(token: &str, path: &str) -> Self {
        let mut context = Context::new(&SHA256);
        context.update(token.as_bytes());
        // Neither a header nor a path has this byte, so no other pair results in the same input.
        context.update(&[0]);
        context.update(path.as_bytes());
        let mut key = [0; 32];
        key.iter_mut().zip(context.finish().as_ref()).for_each(|(to, from)| *to = *from);
        Self(key)
    }
}

/// Recent access decisions.
#[derive(Debug, Default)]
pub(super) struct AccessCache {
    granted: HashMap<Key, Instant>,
    refused: HashMap<Key, (Instant, Access)>,
}

// === impl AccessCache ===

impl AccessCache {
    /// The decision, if it is still valid.
    pub(super) fn get(&self, key: &Key, now: Instant) -> Option<Access> {
        if self.granted.get(key).is_some_and(|since| now.duration_since(*since) < GRANTED_TTL) {
            return Some(Access::Granted);
        }
        let (since, access) = self.refused.get(key)?;
        (now.duration_since(*since) < REFUSED_TTL).then_some(*access)
    }

    /// Whether access was granted within the last hour.
    pub(super) fn is_known(&self, key: &Key) -> bool {
        self.granted.contains_key(key)
    }

    /// Adds a decision. [`Access::Unanswered`] is not cached.
    pub(super) fn insert(&mut self, key: Key, access: Access, now: Instant) {
        self.granted.retain(|_, since| now.duration_since(*since) < KNOWN_TTL);
        self.refused.retain(|_, (since, _)| now.duration_since(*since) < REFUSED_TTL);
        match access {
            Access::Granted => {
                self.refused.remove(&key);
                evict_oldest(&mut self.granted, MAX_GRANTED, |since| *since);
                self.granted.insert(key, now);
            }
            Access::Unauthenticated | Access::Forbidden => {
                self.granted.remove(&key);
                evict_oldest(&mut self.refused, MAX_REFUSED, |(since, _)| *since);
                self.refused.insert(key, (now, access));
            }
            Access::Unanswered => {}
        }
    }
}

fn evict_oldest<V>(map: &mut HashMap<Key, V>, capacity: usize, since: impl Fn(&V) -> Instant) {
    if map.len() >= capacity {
        let oldest = map.iter().min_by_key(|(_, value)| since(value)).map(|(key, _)| *key);
        oldest.and_then(|oldest| map.remove(&oldest));
    }
}

/// Rate limiter with a burst (generic cell rate algorithm).
#[derive(Debug, Default)]
pub(super) struct RateLimit {
    /// Theoretical arrival time: when the next decision is due if all are evenly spaced.
    arrival: Option<Instant>,
}

// === impl RateLimit ===

impl RateLimit {
    /// Reserves the next decision, and returns the time for it.
    pub(super) fn next(&mut self, now: Instant) -> Instant {
        let arrival = self.arrival.map_or(now, |arrival| arrival.max(now));
        self.arrival = Some(arrival + INTERVAL);
        // The burst may run ahead of the even spacing.
        arrival.checked_sub(INTERVAL * (BURST - 1)).map_or(now, |time| time.max(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(token: &str) -> Key {
        Key::new(token, "/metrics")
    }

    #[test]
    fn a_decision_is_valid_for_its_lifetime() {
        let began = Instant::now();
        for (access, lifetime) in
            [(Access::Granted, GRANTED_TTL), (Access::Unauthenticated, REFUSED_TTL), (Access::Forbidden, REFUSED_TTL)]
        {
            let mut cache = AccessCache::default();
            cache.insert(key("a"), access, began);
            let last = began + lifetime - Duration::from_millis(1);
            assert_eq!(cache.get(&key("a"), last), Some(access));
            assert_eq!(cache.get(&key("a"), began + lifetime), None);
            assert_eq!(cache.get(&key("b"), began), None);
            assert_eq!(cache.get(&Key::new("a", "/debug"), began), None);
        }
    }

    #[test]
    fn an_unanswered_request_is_no_decision() {
        let mut cache = AccessCache::default();
        cache.insert(key("a"), Access::Unanswered, Instant::now());
        assert_eq!(cache.get(&key("a"), Instant::now()), None);
    }

    #[test]
    fn a_revoked_token_is_refused() {
        let began = Instant::now();
        let mut cache = AccessCache::default();
        cache.insert(key("a"), Access::Granted, began);
        cache.insert(key("a"), Access::Unauthenticated, began + GRANTED_TTL);
        assert_eq!(cache.get(&key("a"), began + GRANTED_TTL), Some(Access::Unauthenticated));
        assert!(!cache.is_known(&key("a")));
    }

    #[test]
    fn refused_tokens_replace_no_granted_ones_and_are_limited() {
        let began = Instant::now();
        let mut cache = AccessCache::default();
        cache.insert(key("granted"), Access::Granted, began);
        for number in 0..10_000_u32 {
            cache.insert(
                key(&number.to_string()),
                Access::Unauthenticated,
                began + Duration::from_micros(number.into()),
            );
        }
        assert_eq!(cache.get(&key("granted"), began + REFUSED_TTL), Some(Access::Granted));
        assert_eq!(cache.refused.len(), MAX_REFUSED);
        assert_eq!(cache.get(&key("9999"), began), Some(Access::Unauthenticated), "the newest are kept");
        for number in 0..1000_u32 {
            cache.insert(key(&format!("granted-{number}")), Access::Granted, began + Duration::from_secs(1));
        }
        assert_eq!(cache.granted.len(), MAX_GRANTED);
    }

    #[test]
    fn decisions_are_requested_in_a_burst_and_then_evenly() {
        let began = Instant::now();
        let mut limit = RateLimit::default();
        let turns: Vec<Instant> = (0..BURST + 3).map(|_| limit.next(began)).collect();
        let after = |turns: &[Instant]| turns.iter().map(|time| *time - began).collect::<Vec<_>>();
        let (burst, rest) = turns.split_at(BURST as usize);
        assert!(after(burst).iter().all(Duration::is_zero));
        assert_eq!(after(rest), [INTERVAL, INTERVAL * 2, INTERVAL * 3]);
        let later = began + Duration::from_secs(3600);
        assert_eq!(limit.next(later), later, "no wait after a pause");
    }
}
