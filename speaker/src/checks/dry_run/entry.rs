//! The attempts and results of one target.
//!
//! kube-proxy chooses an endpoint at random, so an *attempt* has several packets. They are sent one after the other. A failed translation
//! ends the attempt. After a filter's drop, the remaining packets end before the filters, and only try the translation.

use std::time::Instant;

use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};

use super::filter::{DropPoint, Filter, State};
use super::targets::Target;
use super::translation::{self, FormerEndpoints, SETTLES_IN, StepResult};
use crate::checks::inputs::ROUND_INTERVAL;
use crate::checks::report::Failure;

/// Packets of an attempt for each endpoint, and the number of endpoints that count.
const PACKETS: usize = 4;
const ENDPOINTS: usize = 4;
/// Packets of an attempt after a failure that depends on kube-proxy's choice, so that luck does not look like a recovery.
const RECOVERY: usize = 32;

/// What a trace does not show.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::checks) struct TraceContext {
    /// Whether a program enforces policies in netfilter. These may refuse the invented client anywhere, so filters are not judged.
    pub(in crate::checks) has_policies: bool,
    /// Whether kube-proxy may know newer Services and endpoints than the speaker.
    pub(in crate::checks) may_be_stale: bool,
}

/// The state of one target.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) target: Target,
    /// Time from which kube-proxy must know the target.
    pub(super) known_from: Instant,
    former: FormerEndpoints,
    pub(super) translation: StepResult,
    pub(super) filter: Filter,
    attempt: Attempt,
    /// Time of the attempt that follows a change or a new failure.
    due: Option<Instant>,
    /// Time of the last packet.
    pub(super) tried: Option<Instant>,
}

/// The running attempt, or else the last one.
#[derive(Debug, Default)]
struct Attempt {
    /// Number of the packets that are still to be sent.
    packets: usize,
    /// Whether these packets go on to the filters.
    asks_filter: bool,
}

impl Entry {
    pub(super) fn new(now: Instant, target: Target, known_from: Instant) -> Self {
        Self {
            target,
            known_from,
            former: FormerEndpoints::default(),
            translation: StepResult::Unknown,
            filter: Filter::default(),
            attempt: Attempt::default(),
            due: Some(now),
            tried: None,
        }
    }

    /// Replaces the target. A changed one is tried as soon as kube-proxy must know the change.
    pub(super) fn update(&mut self, now: Instant, target: Target) {
        if self.target != target {
            self.former.follow(now, &self.target, &target);
            self.target = target;
            self.due.get_or_insert(now + SETTLES_IN);
        }
    }

    /// Whether an attempt has packets left.
    pub(super) const fn is_running(&self) -> bool {
        self.attempt.packets > 0
    }

    /// Begins a full attempt. Its packets go on to a filter that drops them only with `retries_filter`.
    pub(super) fn begin_attempt(&mut self, retries_filter: bool) {
        let endpoints = self.target.endpoints().len() + self.former.len();
        let depends_on_choice = matches!(self.translation, StepResult::Failed(Failure::NoEndpoint(_)))
            || retries_filter && self.filter.is_dropping() && endpoints > 1;
        let packets = if depends_on_choice { RECOVERY } else { PACKETS * endpoints.clamp(1, ENDPOINTS) };
        self.begin(packets, retries_filter);
    }

    /// Begins the attempt that follows a change or a new failure, if its time has come.
    pub(super) fn begin_if_due(&mut self, now: Instant) {
        if self.due.is_some_and(|at| at <= now) {
            self.due = None;
            let was_closing = self.filter.close();
            self.begin_attempt(was_closing);
        }
    }

    /// Begins the target's regular turn. One packet confirms that nothing has changed, but only a full attempt ends a failure.
    pub(super) fn take_turn(&mut self) {
        if self.is_running() {
            return;
        }
        if self.translation.has_failed() { self.begin_attempt(false) } else { self.begin(1, false) }
    }

    /// Sends one packet that ends before the filters, unless the translation has a result already.
    pub(super) fn try_new_translation(&mut self) {
        if self.translation == StepResult::Unknown && !self.is_running() && self.can_try_translation_alone() {
            self.attempt = Attempt { packets: 1, asks_filter: false };
        }
    }

    fn begin(&mut self, packets: usize, retries_filter: bool) {
        let is_asking = self.is_running() && self.attempt.asks_filter;
        self.attempt.asks_filter = !self.filter.is_dropping() || retries_filter || is_asking;
        if self.attempt.asks_filter || self.can_try_translation_alone() {
            self.attempt.packets = self.attempt.packets.max(packets);
        }
    }

    /// Whether a packet that ends before the filters still gives a result.
    pub(super) fn can_try_translation_alone(&self) -> bool {
        matches!(self.target, Target::Service(..)) && self.filter.drop_point() != Some(DropPoint::BeforeTranslation)
    }

    /// The stage at which the next packet ends.
    pub(super) const fn last_stage(&self, has_policies: bool) -> Stage {
        let goes_on = self.attempt.asks_filter && !has_policies && !self.translation.has_failed();
        if goes_on { Stage::Passed } else { Stage::Translated }
    }

    /// Handles the trace of a packet; `None`: the table has not seen the packet.
    pub(super) fn handle(&mut self, now: Instant, packet: Packet, trace: Option<Trace>, context: TraceContext) {
        self.tried = Some(now);
        self.attempt.packets = self.attempt.packets.saturating_sub(1);
        self.former.expire(now);
        if self.due.is_none() {
            self.due = self.former.deadline();
        }

        let Some(trace) = trace else { return };
        if trace.stage != Stage::Arrived {
            self.filter.reached_translation();
        }

        let translation = translation::judge(packet, trace, &self.target, &self.former);
        if translation.has_failed() {
            self.fail_translation(now, translation, context);
            return;
        }

        match trace.stage {
            Stage::Arrived | Stage::Routed => self.handle_drop(now, packet, trace),
            Stage::Translated | Stage::Passed => self.handle_no_drop(trace),
        }
        if context.has_policies {
            self.filter.discard_result();
        }
        if !self.is_running() {
            self.translation = translation;
        }
    }

    fn fail_translation(&mut self, now: Instant, failure: StepResult, context: TraceContext) {
        self.attempt.packets = 0;
        if now < self.known_from {
            self.due = Some(now + ROUND_INTERVAL);
        } else if !context.may_be_stale && !self.translation.has_failed() {
            // The first failure stays, so that the fault's message does not change with each choice of kube-proxy.
            self.translation = failure;
            self.due = Some(now + SETTLES_IN);
        }
    }

    fn handle_no_drop(&mut self, trace: Trace) {
        let has_passed = trace.stage == Stage::Passed;
        if has_passed {
            self.filter.admit(trace.destination);
        }
        if self.attempt.asks_filter && !self.is_running() {
            self.filter.end_attempt(has_passed);
        }
    }

    fn handle_drop(&mut self, now: Instant, packet: Packet, trace: Trace) {
        // A regular turn has one packet, and kube-proxy may have chosen a destination that has never passed.
        if self.filter.state == State::Open {
            self.begin_attempt(false);
        }

        let had_failed = self.filter.result().has_failed();
        self.filter.dropped(packet, trace, self.is_running());
        if matches!(self.filter.state, State::InDoubt(_)) {
            return;
        }
        if !had_failed && self.filter.result().has_failed() {
            self.due = Some(now + SETTLES_IN);
        }

        self.attempt.asks_filter = false;
        if !self.can_try_translation_alone() {
            self.attempt.packets = 0;
        }
    }
}
