//! Durations of timers.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;

pub(super) use super::config::OPEN_HOLD;
use super::{Config, Retry};

/// Longest TCP handshake. The kernel sends three more SYNs in this time.
pub(super) const CONNECT: Duration = Duration::from_secs(10);

/// The likely causes of an unanswered handshake without a password.
pub(crate) const UNANSWERED: &str = "a firewall, or a peer that expects a TCP MD5 password";

/// Time after which the kernel takes the first SYN for lost (RFC 6298 section 2.1).
pub(super) const SYN_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a session outlives the carrier of its link. A card that is reset, or negotiates its speed again, is back sooner.
pub(super) const CARRIER_DELAY: Duration = Duration::from_secs(5);

/// How long this side does not connect after the peer has connected: that would only cause a collision.
pub(super) const COLLISION_AVOIDANCE: Duration = Duration::from_secs(5);

/// How long after its start an unanswered outgoing connection delays the peer's connection.
pub(super) const OPEN_ANSWER: Duration = Duration::from_secs(1);

/// How long a second connection beside an established session may take to send its OPEN.
pub(super) const SECOND_OPEN: Duration = Duration::from_secs(10);

/// Uptime after which the end of a session restarts the failure count.
pub(super) const STABLE: Duration = Duration::from_secs(60);

/// Uptime after which a new connection cannot be a simultaneous open that collides with the session.
pub(super) const SETTLED: Duration = Duration::from_secs(30);

/// Shortest default of the send hold time (RFC 9687 section 4).
const SEND_HOLD: Duration = Duration::from_secs(480);

/// A random duration of 75 to 100 percent of `time` (RFC 4271 section 10).
pub(super) fn jitter(random: &mut StdRng, time: Duration) -> Duration {
    time.mul_f64(random.random_range(0.75..=1.0))
}

/// The pause before the next attempt to connect, with jitter. `errors` counts the last failures that were errors.
pub(super) fn pause(retry: Retry, failures: u32, errors: u32, random: &mut StdRng) -> Duration {
    let (count, max) = if errors > 0 { (errors, retry.max_after_errors) } else { (failures, retry.max) };
    let doublings = count.saturating_sub(1).min(16);
    jitter(random, retry.first.saturating_mul(1 << doublings).min(max))
}

/// Time between KEEPALIVEs, before jitter; `None` without a hold time (RFC 4271 section 4.4).
pub(super) fn keepalive(config: &Config, hold_time: Duration) -> Option<Duration> {
    let max = (!hold_time.is_zero()).then_some(hold_time / 3)?;
    Some(config.keepalive.map_or(max, |configured| configured.min(max)))
}

/// SendHoldTime: how long the peer may read nothing; `None` without a hold time (RFC 9687 section 3).
pub(crate) fn send_hold(config: &Config, hold_time: Duration) -> Option<Duration> {
    (!hold_time.is_zero()).then(|| config.send_hold_time.unwrap_or(SEND_HOLD.max(hold_time * 2)).max(hold_time))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use rand::SeedableRng as _;

    use super::*;
    use crate::session::RemoteAs;

    const S: fn(u64) -> Duration = Duration::from_secs;

    fn config() -> Config {
        Config::new(64_512, RemoteAs::External, Ipv4Addr::new(192, 0, 2, 1))
    }

    #[test]
    fn pauses_double_up_to_their_bound_with_a_quarter_of_jitter() {
        let mut random = StdRng::seed_from_u64(1);
        for (failures, whole) in [(0, 1), (1, 1), (2, 2), (3, 4), (7, 64), (8, 120), (9, 120), (u32::MAX, 120)] {
            let drawn: Vec<_> = (0..200).map(|_| pause(Retry::default(), failures, failures, &mut random)).collect();
            assert!(drawn.iter().all(|pause| S(whole).mul_f64(0.75) <= *pause && *pause <= S(whole)), "{failures}");
            assert!(drawn.iter().any(|pause| *pause < S(whole).mul_f64(0.8)), "{failures}: no jitter");
            assert!(drawn.iter().any(|pause| *pause > S(whole).mul_f64(0.95)), "{failures}: no jitter");
        }
    }

    #[test]
    fn a_keepalive_is_sent_three_times_in_the_hold_time_at_least() {
        let mut config = config();
        assert_eq!(keepalive(&config, S(90)), Some(S(30)));
        assert_eq!(keepalive(&config, S(3)), Some(S(1)));
        assert_eq!(keepalive(&config, S(0)), None);
        config.keepalive = Some(S(10));
        assert_eq!(keepalive(&config, S(90)), Some(S(10)));
        assert_eq!(
            keepalive(&config, S(9)),
            Some(S(3)),
            "the smaller one of both sides may be shorter than configured"
        );
    }

    #[test]
    fn the_send_hold_time_is_eight_minutes_or_twice_the_hold_time() {
        let mut config = config();
        assert_eq!(send_hold(&config, S(90)), Some(S(480)));
        assert_eq!(send_hold(&config, S(300)), Some(S(600)));
        assert_eq!(send_hold(&config, S(0)), None);
        config.send_hold_time = Some(S(20));
        assert_eq!(send_hold(&config, S(9)), Some(S(20)));
        assert_eq!(send_hold(&config, S(90)), Some(S(90)), "never below the hold time");
    }
}
