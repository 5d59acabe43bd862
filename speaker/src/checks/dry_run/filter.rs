//! The second step of a dry run: whether the node's filters, such as its firewall, let the packet pass.
//!
//! The packet comes from an invented client, which a filter may refuse on purpose. So a drop is a failure only if the filters have passed
//! a packet to the same destination before.
//!
//! A firewall that is closed by mistake takes the [`State`] from `Open` through `Closing` to `Closed`. An attempt whose last packet passes
//! leads from every state to `Open`.
//!
//! Filters log what they drop. So once they drop a target's packets, its further packets end before them, except in these *retries*:
//!
//! * once, 2.5 s after a new failure;
//! * once a minute for the whole node, for one of its dropped targets in turn;
//! * when another target gets through again;
//! * when the same port recovers on another node, if it has failed here.

use std::net::IpAddr;
use std::time::Instant;

use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};

use super::translation::StepResult;
use crate::checks::report::Failure;

/// Number of the passed destinations that are remembered.
const ADMITTED: usize = 256;

/// What is known about the filters on the way to one target.
#[derive(Debug, Default)]
pub(super) struct Filter {
    pub(super) state: State,
    /// The destinations that have passed, the newest first.
    admitted: Vec<IpAddr>,
    /// Time of the target's last turn to ask a filter that drops its packets.
    pub(super) retried: Option<Instant>,
}

/// The state of the filters for one target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum State {
    /// No attempt has shown what the filters do. There is no result.
    #[default]
    Unknown,
    /// The filters let the packets pass.
    Open,
    /// The filters were open, and have dropped a packet to a destination that has never passed. They still count as open, and the
    /// attempt goes on, since kube-proxy may choose a destination that has passed.
    InDoubt(DropPoint),
    /// The filters drop the packets, perhaps on purpose. There is no result.
    Refusing(DropPoint),
    /// The filters have just dropped a packet to this destination, which has passed before. That is a failure. The firewall may only be
    /// reloading, so it is asked once more before the failure is confirmed.
    Closing(DropPoint, IpAddr),
    /// The same after that second attempt has begun.
    Closed(DropPoint, IpAddr),
}

/// The place at which a filter drops a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DropPoint {
    /// After routing, as in the chain FORWARD.
    AfterRouting,
    /// Before routing. A packet that ends after the translation may still get through.
    BeforeRouting,
    /// Before the translation: even a packet that ends there was dropped. So no packet shows anything about kube-proxy.
    BeforeTranslation,
}

impl Filter {
    pub(super) const fn result(&self) -> StepResult {
        match self.state {
            State::Unknown | State::Refusing(_) => StepResult::Unknown,
            State::Open | State::InDoubt(_) => StepResult::Passed,
            State::Closing(_, destination) | State::Closed(_, destination) => {
                StepResult::Failed(Failure::Filtered(destination))
            }
        }
    }

    /// The place of the last drop; `None`: there was none, or an attempt has got through since.
    pub(super) const fn drop_point(&self) -> Option<DropPoint> {
        match self.state {
            State::Unknown | State::Open => None,
            State::InDoubt(at) | State::Refusing(at) | State::Closing(at, _) | State::Closed(at, _) => Some(at),
        }
    }

    /// Whether the last attempt has met a drop, whether or not that is a failure.
    pub(super) const fn is_dropping(&self) -> bool {
        self.drop_point().is_some()
    }

    /// Notes that a packet has got as far as the translation.
    pub(super) fn reached_translation(&mut self) {
        if let State::InDoubt(at) | State::Refusing(at) | State::Closing(at, _) | State::Closed(at, _) = &mut self.state
            && *at == DropPoint::BeforeTranslation
        {
            *at = DropPoint::BeforeRouting;
        }
    }

    /// Notes that a packet to this destination has passed all filters.
    pub(super) fn admit(&mut self, destination: IpAddr) {
        if !self.admitted.contains(&destination) {
            self.admitted.truncate(ADMITTED - 1);
            self.admitted.insert(0, destination);
        }
    }

    /// Ends an attempt whose last packet was not dropped. One that has not passed either, for lack of a route, ends no failure.
    pub(super) fn end_attempt(&mut self, has_passed: bool) {
        self.state = match self.state {
            _ if has_passed => State::Open,
            State::Unknown | State::Refusing(_) => State::Unknown,
            State::Open | State::InDoubt(_) => State::Open,
            State::Closing(..) | State::Closed(..) => self.state,
        };
    }

    /// Handles a dropped packet. With `has_more`, its attempt has further packets.
    pub(super) fn dropped(&mut self, packet: Packet, trace: Trace, has_more: bool) {
        let at = if trace.stage == Stage::Routed {
            DropPoint::AfterRouting
        } else if packet.last_stage == Stage::Translated || self.drop_point() == Some(DropPoint::BeforeTranslation) {
            DropPoint::BeforeTranslation
        } else {
            DropPoint::BeforeRouting
        };

        // A packet that is dropped with its original destination would be dropped for every endpoint, so any earlier pass counts.
        let has_passed_before = trace.destination == packet.destination || self.admitted.contains(&trace.destination);
        self.state = match self.state {
            State::Open | State::InDoubt(_) if has_passed_before => State::Closing(at, trace.destination),
            State::Open | State::InDoubt(_) if has_more => State::InDoubt(at),
            State::Open | State::InDoubt(_) | State::Unknown | State::Refusing(_) => State::Refusing(at),
            State::Closing(_, destination) => State::Closing(at, destination),
            State::Closed(_, destination) => State::Closed(at, destination),
        };
    }

    /// Leaves the state `Closing`. Returns whether the filters were in that state, and so must be asked once more.
    pub(super) const fn close(&mut self) -> bool {
        let State::Closing(at, destination) = self.state else { return false };
        self.state = State::Closed(at, destination);
        true
    }

    /// Discards the result, since a program enforces policies. Packets end before routing from now on, so only an earlier drop matters.
    pub(super) const fn discard_result(&mut self) {
        self.state = match self.drop_point() {
            None | Some(DropPoint::AfterRouting) => State::Unknown,
            Some(at) => State::Refusing(at),
        };
    }
}
