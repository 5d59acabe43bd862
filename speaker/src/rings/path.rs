//! The probes on the way to one node, in one address family.

use std::time::{Duration, Instant};

use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::NextHop;

/// Time between two probes while the answer is missing, at first.
const RETRY: Duration = Duration::from_millis(50);
/// Number of probes that an answer outlasts: a second of silence. Counting probes, not time, makes a stall of this process harmless.
const ATTEMPTS: u8 = 20;
/// The same for a node that gossip has just declared down.
const ATTEMPTS_WHEN_LOST: u8 = 4;
/// Number of unanswered probes after which no quick change is expected: half a minute of silence.
const ATTEMPTS_UNTIL_STABLE: u32 = 100;
/// Least interval of probes to a node with a speaker, whose failure gossip detects. Also the longest interval of unanswered probes.
const WITH_SPEAKER: Duration = Duration::from_secs(30);
/// Interval of probes to a node without a speaker.
const WITHOUT_SPEAKER: Duration = Duration::from_millis(500);

/// The state of the probes.
#[derive(Debug)]
pub(super) struct Path {
    pub(super) next_hop: NextHop,
    /// The hardware address in the kernel's neighbour table, at the last answer.
    pub(super) mac: Option<[u8; 6]>,
    /// Number of probes for which the last [`Answer::TwoWay`] still counts.
    two_way: u8,
    /// The same for that answer or [`Answer::OneWay`].
    one_way: u8,
    /// The same for [`Answer::Lost`].
    lost: u8,
    /// Number of other answers for which the last [`Answer::TwoWay`] still counts, however long the silence between them.
    unrefuted: u8,
    /// Number of probes since the last satisfying answer.
    unanswered: u32,
    /// Time of the first of them.
    pub(super) unanswered_since: Instant,
    pub(super) next_probe: Instant,
    /// Whether the next probe is expected to end like the last one.
    pub(super) is_stable: bool,
}

impl Path {
    pub(super) const fn new(now: Instant, next_hop: NextHop) -> Self {
        Self {
            next_hop,
            mac: None,
            two_way: 0,
            one_way: 0,
            lost: 0,
            unrefuted: 0,
            unanswered: 0,
            unanswered_since: now,
            next_probe: now,
            is_stable: false,
        }
    }

    /// The best answer that still counts.
    pub(super) const fn answer(&self) -> Option<Answer> {
        match (self.two_way, self.one_way, self.lost) {
            (0, 0, 0) => None,
            (0, 0, _) => Some(Answer::Lost),
            (0, _, _) => Some(Answer::OneWay),
            _ => Some(Answer::TwoWay),
        }
    }

    /// Whether the way has worked, and only silence speaks against it. A node whose conntrack table is full drops the probes, and so does
    /// a lossy link now and then, but both still carry their connections.
    pub(super) const fn is_unrefuted(&self) -> bool {
        self.unrefuted > 0
    }

    /// Probes at once, and at short intervals.
    pub(super) const fn restart(&mut self, now: Instant) {
        self.unanswered = 0;
        self.is_stable = false;
        self.next_probe = now;
    }

    /// Shortens the wait for a node that is probably dead, since it swallows the packets that would tell its clients.
    pub(super) fn suspect(&mut self) {
        self.two_way = self.two_way.min(ATTEMPTS_WHEN_LOST);
        self.one_way = self.one_way.min(ATTEMPTS_WHEN_LOST);
    }

    /// Notes that a probe is sent. The interval doubles with each round of attempts.
    pub(super) fn sent(&mut self, now: Instant) {
        self.two_way = self.two_way.saturating_sub(1);
        self.one_way = self.one_way.saturating_sub(1);
        self.lost = self.lost.saturating_sub(1);

        if self.unanswered == 0 {
            self.unanswered_since = now;
        }
        let rounds = self.unanswered / u32::from(ATTEMPTS);
        self.unanswered = self.unanswered.saturating_add(1);
        self.is_stable = self.unanswered >= ATTEMPTS_UNTIL_STABLE;
        self.next_probe = now + RETRY.saturating_mul(2_u32.saturating_pow(rounds)).min(WITH_SPEAKER);
    }

    pub(super) fn answered(&mut self, now: Instant, answer: Answer, has_speaker: bool) {
        self.unrefuted = if answer == Answer::TwoWay { ATTEMPTS } else { self.unrefuted.saturating_sub(1) };

        // This counts as silence, since the echo request may only have overtaken the segment.
        if answer == Answer::Lost {
            self.lost = ATTEMPTS;
            // Switches count the segments that they drop for their source. So on a way that is given up, each ends a round of attempts.
            if !self.is_unrefuted() && self.answer() == Some(Answer::Lost) {
                self.unanswered = self.unanswered.checked_next_multiple_of(ATTEMPTS.into()).unwrap_or(u32::MAX);
            }
            return;
        }

        self.one_way = ATTEMPTS;
        if answer == Answer::TwoWay {
            self.two_way = ATTEMPTS;
        } else if has_speaker {
            // The speaker is about to learn this node's hardware address.
            return;
        } else {
            self.two_way = 0;
        }
        self.unanswered = 0;
        self.is_stable = true;
        self.next_probe = now + if has_speaker { WITH_SPEAKER } else { WITHOUT_SPEAKER };
    }
}
