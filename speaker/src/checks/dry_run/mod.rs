//! The schedule of [dry runs](ferrolb_netfilter::dry_run), the check of routes, and the probe through the pod network.
//! Uses no clock and no sockets.
//!
//! At rest, a round has one packet, for all targets in turn. A target is tried out of turn when it has changed, when it begins to fail on
//! another node, and when another target fails or recovers here. So all nodes know of a common failure before any of them hands over.

mod entry;
pub mod targets;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ferrolb_gossip::{Check, ImpairmentCause, Scope, View};
use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};
use ferrolb_source::ObjectKey;

pub(super) use self::entry::TraceContext;
use self::entry::{Entry, SETTLES_IN, fails};
use self::targets::{Target, Targets};
use super::report::{self, FailedRun, MAX_PORTS, Report};

/// Interval of the rounds.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// Interval in which a filter is asked again after it has dropped a packet. Such filters log.
pub(super) const FILTER_INTERVAL: Duration = Duration::from_secs(60);
/// The most batches in a round, and the most packets in a batch.
pub(super) const BATCHES: usize = 16;
const BATCH: usize = 64;

/// The state machine.
#[derive(Debug, Default)]
pub(super) struct DryRuns {
    entries: BTreeMap<Packet, Entry>,
    /// The ports that fail on other members or have failed lately, each with the number of confirmed failures.
    failed_elsewhere: BTreeMap<Check, usize>,
    last_drop: Option<Instant>,
    started: Option<Instant>,
    /// Whether all targets are being tried, since one has failed or recovered.
    is_sweeping: bool,
}

impl DryRuns {
    /// Replaces the targets. kube-proxy must know those of the first call already.
    pub(super) fn set_targets(&mut self, now: Instant, targets: Targets) {
        self.entries.retain(|packet, _| targets.contains_key(packet));
        for (packet, target) in targets {
            match self.entries.get_mut(&packet) {
                Some(entry) => entry.update(now, target),
                None => drop(self.entries.insert(packet, Entry::new(now, target, self.started.is_none()))),
            }
        }
        self.started.get_or_insert(now);
    }

    /// Chooses the targets of the next round.
    pub(super) fn begin_round(&mut self, now: Instant, view: &View) {
        self.is_sweeping &= self.entries.values().any(|entry| entry.packets > 0);
        self.follow_members(view);
        for entry in self.entries.values_mut().filter(|entry| entry.due.is_some_and(|at| at <= now)) {
            entry.attempt_when_due();
        }

        if self.last_drop.take_if(|at| *at + FILTER_INTERVAL <= now).is_some() {
            let dropped = self.entries.values_mut().filter(|entry| entry.dropped_at.is_some());
            if let Some(entry) = dropped.min_by_key(|entry| (!fails(entry.filter), entry.asked)) {
                entry.attempt(true);
                entry.asked = Some(now);
                self.last_drop = Some(now);
            }
        }

        // A failed target has a turn of its own, so that a recovery shows at once.
        for has_failed in [false, true] {
            let open = self.entries.values_mut().filter(|entry| entry.dropped_at.is_none() || entry.can_end_early());
            if let Some(entry) = open.filter(|it| fails(it.translation) == has_failed).min_by_key(|it| it.tried) {
                entry.take_turn();
            }
        }
    }

    /// The next packets of the round; none: it is over.
    pub(super) fn batch(&self, has_policies: bool) -> Vec<Packet> {
        let running = self.entries.iter().filter(|(_, entry)| entry.packets > 0);
        running.take(BATCH).map(|(packet, entry)| entry.packet(*packet, has_policies)).collect()
    }

    /// Handles the traces of a batch.
    pub(super) fn handle(&mut self, now: Instant, traces: &[(Packet, Option<Trace>)], known: TraceContext) {
        let mut has_failed = false;
        let mut translates_again = false;
        let mut passes_again = false;
        for &(packet, trace) in traces {
            let Some(entry) = self.entries.get_mut(&Packet { last_stage: Stage::Passed, ..packet }) else { continue };
            let Entry { translation, filter, dropped_at, .. } = *entry;
            entry.handle(now, packet, trace, known);

            for (before, after) in [(translation, entry.translation), (filter, entry.filter)] {
                has_failed |= before == Some(Ok(())) && fails(after);
            }
            translates_again |= fails(translation) && !fails(entry.translation);
            passes_again |= dropped_at.is_some() && entry.dropped_at.is_none();
            if entry.dropped_at.is_some() {
                self.last_drop.get_or_insert(now);
            }
        }

        // What has happened to one target may have happened to all.
        if !(has_failed || translates_again || passes_again) || std::mem::replace(&mut self.is_sweeping, true) {
            return;
        }
        for entry in self.entries.values_mut() {
            let may_have_changed =
                if fails(entry.translation) { translates_again } else { has_failed && !fails(entry.filter) };
            if may_have_changed || passes_again && entry.dropped_at.is_some() {
                entry.attempt(passes_again);
            }
        }
    }

    /// Adds the results to those of the routes. Only the ports that fail elsewhere have passes of their own, since facts have no room for all.
    pub(super) fn report(&self, now: Instant, view: &View, report: &mut Report) {
        let is_starting = self.started.is_none_or(|at| now < at + SETTLES_IN);
        let room = report.passes.len() + MAX_PORTS;
        let mut failed = Vec::new();
        let mut working = BTreeSet::new();
        for (packet, entry) in &self.entries {
            let Some((service, port)) = entry.target.service_port(*packet) else {
                // A reverse path filter may drop this packet earlier, which comes from the wrong interface.
                if let (Target::Pods(network), Some(Stage::Routed)) = (&entry.target, entry.dropped_at) {
                    report.filtered_pods.push(*network);
                }
                continue;
            };
            if entry.dropped_at.is_some() && entry.filter.is_none() {
                report.is_refused = true;
            }

            let family = Scope::family_of(packet.destination);
            let steps =
                [(ImpairmentCause::NOT_TRANSLATED, entry.translation), (ImpairmentCause::FILTERED, entry.filter)];
            for (cause, verdict) in steps {
                match verdict {
                    Some(Ok(())) => {
                        working.insert((cause, family));
                        // A packet that takes the default route says nothing about the filters on the right one.
                        if self.failed_elsewhere.contains_key(&(cause, port))
                            && !(cause == ImpairmentCause::FILTERED && entry.has_endpoint_on(&report.unrouted_nodes))
                            && report.passes.len() < room
                        {
                            report.passes.insert((cause, port));
                        }
                    }
                    Some(Err(failure)) => failed.push((family, FailedRun { service: service.clone(), port, failure })),
                    None => {}
                }
            }
        }
        report.add_failures(failed, &working, is_starting, view);
    }

    /// The Services that have new targets, all of which kube-proxy translates already.
    pub(super) fn newly_translated(&self, now: Instant) -> impl Iterator<Item = &ObjectKey> {
        let mut services = BTreeMap::new();
        for entry in self.entries.values().filter(|entry| now < entry.since) {
            if let Target::Service(key, _) = &entry.target {
                *services.entry(key).or_insert(true) &= entry.translation == Some(Ok(()));
            }
        }
        services.into_iter().filter_map(|(key, is_translated)| is_translated.then_some(key))
    }

    /// Tries the ports whose state on other members has changed. Their filters may have been opened together.
    fn follow_members(&mut self, view: &View) {
        let before = std::mem::take(&mut self.failed_elsewhere);
        for found in report::other_facts(view).flat_map(|facts| facts.impairments.iter().flatten()) {
            *self.failed_elsewhere.entry(found.check()).or_default() += usize::from(found.is_confirmed);
        }
        if before == self.failed_elsewhere {
            return;
        }

        for (packet, entry) in &mut self.entries {
            let Some((_, port)) = entry.target.service_port(*packet) else { continue };
            for check in [(ImpairmentCause::NOT_TRANSLATED, port), (ImpairmentCause::FILTERED, port)] {
                let (before, after) = (before.get(&check), self.failed_elsewhere.get(&check));
                if after.is_some() && before != after {
                    entry.attempt(fails(entry.filter) && after < before);
                }
            }
        }
    }
}
