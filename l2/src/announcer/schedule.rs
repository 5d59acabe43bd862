//! Times of the gratuitous frames of one interface.
//!
//! Each address goes through a burst of rounds and is refreshed from time to time after that. A round is an ARP
//! Announcement and a gratuitous reply for IPv4, one unsolicited advertisement for IPv6, and one frame more for each
//! gateway:
//!
//! ```text
//! gained ─> first frame ─> rest of the round ─> rounds at 50, 200, 500 ms, 1.1, 2.2, 5 s ─> refreshes, every 60 s ± 10 %
//! ```
//!
//! The repeats make up for lost frames; those after 1 s also for stacks that lock a new neighbour entry for a second.
//!
//! There are three queues, in order of priority: first frames (every address gets its own before any gets a second
//! frame), bursts, refreshes. A queue holds an address once; rounds that became due while an address waited for its
//! turn are sent as one, so that the work that can pile up is bounded by the number of addresses.
//!
//! The families share the queues, and so the rate limits, of an interface.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::Config;
use super::rate_limit::RateLimits;
use super::timers::Timers;

/// Start of each round after the first frame was sent.
const ROUNDS: [Duration; 7] = [
    Duration::ZERO,
    Duration::from_millis(50),
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_millis(1_100),
    Duration::from_millis(2_200),
    Duration::from_secs(5),
];

/// The last round of a burst, after which the refreshes begin.
const LAST_ROUND: Stage = Stage::Round(6);

/// Time before an address is reasserted. Clients may be with a node that has just returned from a partition, and that goes on serving
/// them. They must not come here before this node has probed it, and passes their packets on to it: a UDP session would change its pod.
/// On a busy node, the probe and the new rules take half a second.
const BEFORE_REASSERTION: Duration = Duration::from_secs(1);

/// Time from a probe to the refresh that waits for its answer.
const AFTER_PROBE: Duration = Duration::from_millis(25);

/// Frames that are sent next for an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The first frame of the first round.
    First,
    /// The rest of the first round.
    Rest,
    /// The round at this index in [`ROUNDS`].
    Round(u8),
    /// A round after the burst.
    Refresh,
    /// None: the burst is over and refreshes are off.
    Done,
}

/// An announced address. There may be thousands.
#[derive(Debug)]
struct Entry {
    due: Instant,
    /// [`Announcement::reasserted`](super::Announcement::reasserted); the burst starts again when it changes.
    reasserted: u32,
    stage: Stage,
    /// Whether the first frame has been sent.
    announced: bool,
}

/// Queues, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    First,
    Burst,
    Refresh,
}

// === impl Entry ===

impl Entry {
    fn timer(&self) -> Option<(Queue, Instant)> {
        let queue = match self.stage {
            Stage::First => Queue::First,
            Stage::Rest | Stage::Round(_) => Queue::Burst,
            Stage::Refresh => Queue::Refresh,
            Stage::Done => return None,
        };
        Some((queue, self.due))
    }

    /// The round of the burst that is due, and when the burst began.
    fn round(&self) -> (usize, Instant) {
        let number = match self.stage {
            Stage::Round(number) => usize::from(number),
            Stage::First | Stage::Rest | Stage::Refresh | Stage::Done => 0,
        };
        let offset = ROUNDS.get(number).copied().unwrap_or_default();
        (number, self.due.checked_sub(offset).unwrap_or(self.due))
    }
}

/// Announced addresses of one interface and the times of their gratuitous frames.
#[derive(Debug)]
pub(super) struct Schedule {
    refresh: Duration,
    /// Whether a node that has lost an address serves its clients no longer, so that a reassertion must not wait.
    reasserts_at_once: bool,
    addresses: Timers<Queue, Entry>,
}

impl Schedule {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            refresh: config.refresh,
            reasserts_at_once: config.is_control_plane,
            addresses: Timers::new(Entry::timer),
        }
    }

    /// Announces exactly the addresses of `desired`, each with its number [`Entry::reasserted`]: starts a burst for the new
    /// and the reasserted ones. Returns whether anything changed.
    pub(super) fn assign(&mut self, now: Instant, desired: &BTreeMap<IpAddr, u32>) -> bool {
        let mut changed = self.retain(|vip| desired.contains_key(&vip));
        for (&vip, &reasserted) in desired {
            let known = self.addresses.get(vip);
            let announced = known.is_some_and(|entry| entry.announced);
            let (stage, due) = match known {
                Some(entry) if entry.reasserted == reasserted => continue,
                Some(entry) if entry.stage == Stage::Round(0) => (entry.stage, entry.due),
                Some(_) if announced && !self.reasserts_at_once => (Stage::Round(0), now + BEFORE_REASSERTION),
                Some(_) | None => (Stage::First, now),
            };
            self.addresses.insert(vip, Entry { due, reasserted, stage, announced });
            changed = true;
        }
        changed
    }

    /// Starts a burst for `vip` unless the address is announced already.
    pub(super) fn add(&mut self, now: Instant, vip: IpAddr, reasserted: u32) {
        if !self.addresses.contains(vip) {
            self.addresses.insert(vip, Entry { due: now, reasserted, stage: Stage::First, announced: false });
        }
    }

    /// Stops announcing `vip`.
    pub(super) fn remove(&mut self, vip: IpAddr) {
        self.addresses.remove(vip);
    }

    /// Restarts every burst, as if all addresses were just gained.
    pub(super) fn restart(&mut self, now: Instant) {
        let desired = self.addresses.iter().map(|(vip, entry)| (vip, entry.reasserted)).collect();
        self.retain(|_| false);
        self.assign(now, &desired);
    }

    /// Removes all addresses but those of `keep`. Returns whether there were any.
    pub(super) fn retain(&mut self, keep: impl Fn(IpAddr) -> bool) -> bool {
        !self.addresses.retain(keep).is_empty()
    }

    pub(super) fn contains(&self, vip: IpAddr) -> bool {
        self.addresses.contains(vip)
    }

    /// Whether the first frame for `vip` has been sent.
    pub(super) fn is_announced(&self, vip: IpAddr) -> bool {
        self.addresses.get(vip).is_some_and(|entry| entry.announced)
    }

    /// Notes that the first frame of a round for `vip` has been sent. Returns whether it was the first of all.
    pub(super) fn confirm(&mut self, vip: IpAddr) -> bool {
        self.addresses.change(vip, |entry| !std::mem::replace(&mut entry.announced, true)).unwrap_or(false)
    }

    /// The next address whose turn it is, and its frames, if the rate limits allow some now. `round`: frames in a round.
    pub(super) fn next(
        &mut self,
        now: Instant,
        limits: &mut RateLimits,
        round: impl Fn(IpAddr) -> u32,
        rng: &mut StdRng,
    ) -> Option<(IpAddr, Stage)> {
        let (vip, (next, at)) = if let Some((_, vip)) = self.addresses.first(Queue::First) {
            if !limits.take_first(now) {
                return None;
            }
            (vip, if round(vip) > 1 { (Stage::Rest, now) } else { self.after((0, now), now, rng) })
        } else if let Some(vip) = self.addresses.expired(Queue::Burst, now).filter(|_| limits.ready(now)) {
            let entry = self.addresses.get(vip)?;
            limits.take(now, round(vip).saturating_sub(u32::from(entry.stage == Stage::Rest)));
            (vip, self.after(entry.round(), now, rng))
        } else {
            let vip = self.addresses.expired(Queue::Refresh, now).filter(|_| limits.refresh_ready(now))?;
            limits.take_refresh(now, round(vip));
            (vip, self.refresh_after(now, rng))
        };
        let stage = self.addresses.change(vip, |entry| {
            entry.due = at;
            std::mem::replace(&mut entry.stage, next)
        });
        Some((vip, stage?))
    }

    /// Postpones a refresh that is due by [`AFTER_PROBE`]. Returns the address and its number [`Entry::reasserted`].
    pub(super) fn postpone_refresh(&mut self, now: Instant) -> Option<(IpAddr, u32)> {
        let vip = self.addresses.expired(Queue::Refresh, now)?;
        let reasserted = self.addresses.change(vip, |entry| {
            (entry.stage, entry.due) = (LAST_ROUND, now + AFTER_PROBE);
            entry.reasserted
        });
        Some((vip, reasserted?))
    }

    /// Time at which [`next`](Self::next) returns something.
    pub(super) fn next_deadline(&self, limits: &RateLimits) -> Option<Instant> {
        [(Queue::First, limits.first_at()), (Queue::Burst, limits.burst_at()), (Queue::Refresh, limits.refresh_at())]
            .into_iter()
            .filter_map(|(queue, ready)| self.addresses.first(queue).map(|(due, _)| Some(due).max(ready)))
            .flatten()
            .min()
    }

    /// Stage after round `number` of a burst that began at `origin`, with its time.
    fn after(&self, (number, origin): (usize, Instant), now: Instant, rng: &mut StdRng) -> (Stage, Instant) {
        // If several rounds are overdue, only the last one is sent.
        let mut following = (0u8..).zip(ROUNDS).skip(number + 1).map(|(number, offset)| (number, origin + offset));
        let Some(mut next) = following.next() else { return self.refresh_after(now, rng) };
        for later in following.take_while(|(_, at)| *at <= now) {
            next = later;
        }
        (Stage::Round(next.0), next.1)
    }

    fn refresh_after(&self, now: Instant, rng: &mut StdRng) -> (Stage, Instant) {
        if self.refresh.is_zero() {
            return (Stage::Done, now);
        }
        (Stage::Refresh, now + self.refresh.mul_f64(rng.random_range(0.9..=1.1)))
    }
}
