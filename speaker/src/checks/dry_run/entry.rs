//! The results of one target.
//!
//! kube-proxy chooses an endpoint at random, so an *attempt* has several packets. They are sent one after the other, and the first failure
//! ends the attempt.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};
use ferrolb_source::Endpoint;

use super::INTERVAL;
use super::targets::Target;
use super::verdict::{self, Verdict};
use crate::checks::report::Failure;

/// Time for kube-proxy to follow a change, and for a firewall to reload. kube-proxy's default `minSyncPeriod` is 1 s.
pub(super) const SETTLES_IN: Duration = Duration::from_millis(2500);
/// Packets of an attempt for each endpoint, and the number of endpoints that count.
const PACKETS: usize = 4;
const ENDPOINTS: usize = 4;
/// Packets that must pass after a failure that depends on kube-proxy's choice.
const RECOVERY: usize = 32;
/// Number of the admitted destinations that are remembered.
const ADMITTED: usize = 256;

/// What a trace does not show.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::checks) struct TraceContext {
    /// Whether a program enforces policies in netfilter. These may refuse the invented client anywhere, so filters are not judged.
    pub(in crate::checks) has_policies: bool,
    /// Whether kube-proxy may know newer Services and endpoints than the speaker.
    pub(in crate::checks) may_be_stale: bool,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) target: Target,
    pub(super) translation: Verdict,
    pub(super) filter: Verdict,
    /// The last stage of a packet that a filter has dropped, until an attempt passes.
    pub(super) dropped_at: Option<Stage>,
    /// Whether that filter precedes the translation.
    is_blind: bool,
    /// Whether the filter is asked once more before its failure is confirmed.
    is_drop_new: bool,
    /// The destinations that the filters have passed. Any other may be closed to the invented client on purpose.
    admitted: Vec<IpAddr>,
    /// The endpoints that were removed within [`SETTLES_IN`], each with the end of that time.
    former: Vec<(IpAddr, Instant)>,
    /// Time from which kube-proxy must know the target.
    pub(super) since: Instant,
    /// Time of the attempt that follows a change or a new failure.
    pub(super) due: Option<Instant>,
    /// Time of the last packet, and of the last turn to ask a filter that drops it.
    pub(super) tried: Option<Instant>,
    pub(super) asked: Option<Instant>,
    /// The packets that the running attempt still has, and whether they go on to the filters.
    pub(super) packets: usize,
    asks_filter: bool,
}

impl Entry {
    pub(super) fn new(now: Instant, target: Target, is_from_start: bool) -> Self {
        let since = if is_from_start { now } else { now + SETTLES_IN };
        Self {
            target,
            translation: None,
            filter: None,
            dropped_at: None,
            is_blind: false,
            is_drop_new: false,
            admitted: Vec::new(),
            former: Vec::new(),
            since,
            due: Some(now),
            tried: None,
            asked: None,
            packets: 0,
            asks_filter: false,
        }
    }

    pub(super) fn update(&mut self, now: Instant, target: Target) {
        if self.target == target {
            return;
        }

        let usable = |endpoint: &Endpoint| endpoint.address.filter(|_| endpoint.usable);
        let after: BTreeSet<IpAddr> = target.endpoints().iter().filter_map(usable).collect();
        self.former.retain(|(_, until)| now < *until);
        for address in self.target.endpoints().iter().filter_map(usable).filter(|address| !after.contains(address)) {
            self.former.push((address, now + SETTLES_IN));
        }

        self.target = target;
        self.due.get_or_insert(now + SETTLES_IN);
    }

    /// Begins an attempt. A filter that has dropped the target is asked only with `retries_filter`.
    pub(super) fn attempt(&mut self, retries_filter: bool) {
        let endpoints = self.target.endpoints().len() + self.former.len();
        let needs_recovery = matches!(self.translation, Some(Err(Failure::NoEndpoint(_))))
            || retries_filter && self.dropped_at.is_some() && endpoints > 1;
        self.begin(if needs_recovery { RECOVERY } else { PACKETS * endpoints.clamp(1, ENDPOINTS) }, retries_filter);
    }

    /// Begins the attempt that is due.
    pub(super) fn attempt_when_due(&mut self) {
        self.due = None;
        let retries_filter = std::mem::take(&mut self.is_drop_new);
        self.attempt(retries_filter);
    }

    /// Begins the target's turn, unless an attempt is still running. One packet confirms that nothing has changed.
    pub(super) fn take_turn(&mut self) {
        if self.packets > 0 {
            return;
        }
        if fails(self.translation) { self.attempt(false) } else { self.begin(1, false) }
    }

    fn begin(&mut self, packets: usize, retries_filter: bool) {
        self.asks_filter = self.dropped_at.is_none() || retries_filter || self.asks_filter && self.packets > 0;
        if self.asks_filter || self.can_end_early() {
            self.packets = self.packets.max(packets);
        }
    }

    /// Whether a packet shows something, although it ends before a filter that would drop it.
    pub(super) fn can_end_early(&self) -> bool {
        matches!(self.target, Target::Service(..)) && !self.is_blind
    }

    /// The next packet of the attempt.
    pub(super) fn packet(&self, packet: Packet, has_policies: bool) -> Packet {
        let goes_on = self.asks_filter && !has_policies && !fails(self.translation);
        Packet { last_stage: if goes_on { Stage::Passed } else { Stage::Translated }, ..packet }
    }

    /// Handles the trace of a packet; `None`: the table has not seen it.
    pub(super) fn handle(&mut self, now: Instant, packet: Packet, trace: Option<Trace>, known: TraceContext) {
        self.tried = Some(now);
        self.packets = self.packets.saturating_sub(1);
        self.former.retain(|(_, until)| now < *until);
        self.due = self.due.or(self.former.last().map(|(_, until)| *until));
        let Some(trace) = trace else { return };

        let translation = verdict::translation(packet, trace, &self.target, &self.former);
        self.is_blind = trace.stage == Stage::Arrived && (self.is_blind || packet.last_stage == Stage::Translated);
        if fails(translation) {
            return self.fail_translation(now, translation, known);
        }

        self.judge_filter(now, packet, trace);
        if known.has_policies {
            self.filter = None;
            self.dropped_at.take_if(|stage| *stage == Stage::Routed);
        }
        if self.packets == 0 {
            self.translation = translation;
        }
    }

    fn fail_translation(&mut self, now: Instant, failure: Verdict, known: TraceContext) {
        self.packets = 0;
        if now < self.since {
            self.due = Some(now + INTERVAL);
        } else if !known.may_be_stale && !fails(self.translation) {
            // The message stays the same while kube-proxy chooses among several pods.
            self.translation = failure;
            self.due = Some(now + SETTLES_IN);
        }
    }

    /// Whether an endpoint is on one of these nodes.
    pub(super) fn has_endpoint_on(&self, nodes: &BTreeSet<Arc<str>>) -> bool {
        self.target.endpoints().iter().filter_map(|endpoint| endpoint.node.as_ref()).any(|node| nodes.contains(node))
    }

    /// A drop is a failure only where the same destination has passed. Either way, the attempt goes on without the filter.
    fn judge_filter(&mut self, now: Instant, packet: Packet, trace: Trace) {
        let filter = verdict::filter(trace);
        if filter == Some(Ok(())) && !self.admitted.contains(&trace.destination) {
            self.admitted.truncate(ADMITTED - 1);
            self.admitted.insert(0, trace.destination);
        }
        if !fails(filter) {
            if self.asks_filter && self.packets == 0 && (filter.is_some() || !fails(self.filter)) {
                self.filter = filter.or(self.filter);
                self.dropped_at = None;
            }
            return;
        }

        let had_passed = self.filter == Some(Ok(()));
        if had_passed && self.dropped_at.is_none() {
            self.attempt(false);
        }
        self.dropped_at = Some(trace.stage);

        let was_admitted = trace.destination == packet.destination || self.admitted.contains(&trace.destination);
        if had_passed && was_admitted {
            self.filter = filter;
            self.due = Some(now + SETTLES_IN);
            self.is_drop_new = true;
        } else if had_passed && self.packets > 0 {
            // Another endpoint may have passed before.
            return;
        } else if had_passed {
            self.filter = None;
        }

        self.asks_filter = false;
        if !self.can_end_early() {
            self.packets = 0;
        }
    }
}

pub(super) const fn fails(verdict: Verdict) -> bool {
    matches!(verdict, Some(Err(_)))
}
