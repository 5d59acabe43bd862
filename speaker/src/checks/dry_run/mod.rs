//! The schedule of [dry runs](ferrolb_netfilter::dry_run), which send a client's first packet through this node's kernel. Its two steps
//! are judged apart: kube-proxy's `translation`, and the `filter` of the firewall.
//!
//! At rest, a round has one packet, for all targets in turn. A target is tried out of turn when it has changed, when it begins to fail on
//! another node, and when another target fails or recovers here. So all nodes know of a common failure before any of them hands over.

mod entry;
mod filter;
mod results;
pub mod targets;
#[cfg(test)]
mod tests;
mod translation;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use ferrolb_gossip::{Check, ImpairmentCause, View};
use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};
use ferrolb_source::ObjectKey;

use self::entry::Entry;
pub(super) use self::entry::TraceContext;
use self::targets::{Target, Targets};
use self::translation::{SETTLES_IN, StepResult};
use super::inputs::FILTER_INTERVAL;
use super::report::other_facts;

/// The most batches in a round, and the most packets in a batch.
pub(super) const BATCHES: usize = 16;
const BATCH: usize = 64;

/// The dry runs of all targets.
#[derive(Debug, Default)]
pub(super) struct DryRuns {
    entries: BTreeMap<Packet, Entry>,
    /// The checks that fail on other members or have failed lately, each with the number of confirmed failures.
    failed_elsewhere: BTreeMap<Check, usize>,
    /// Time of the drop after which no filter is retried for [`FILTER_INTERVAL`].
    last_drop: Option<Instant>,
    /// Time of the first targets.
    started: Option<Instant>,
    /// Whether all targets are being tried, since one has failed or recovered.
    is_sweeping: bool,
}

impl DryRuns {
    /// Replaces the targets. kube-proxy must know those of the first call already.
    pub(super) fn set_targets(&mut self, now: Instant, targets: Targets) {
        let known_from = if self.started.is_some() { now + SETTLES_IN } else { now };
        self.started.get_or_insert(now);

        self.entries.retain(|packet, _| targets.contains_key(packet));
        for (packet, target) in targets {
            match self.entries.get_mut(&packet) {
                Some(entry) => entry.update(now, target),
                None => drop(self.entries.insert(packet, Entry::new(now, target, known_from))),
            }
        }
    }

    /// Chooses the targets of the next round.
    pub(super) fn begin_round(&mut self, now: Instant, view: &View) {
        if !self.entries.values().any(Entry::is_running) {
            self.is_sweeping = false;
        }
        self.follow_members(view);
        for entry in self.entries.values_mut() {
            entry.begin_if_due(now);
        }
        if self.last_drop.is_some_and(|at| at + FILTER_INTERVAL <= now) {
            self.retry_filter(now);
        }

        // The failed targets take turns among themselves, so that a recovery need not wait for all healthy ones.
        for has_failed in [false, true] {
            let entries = self.entries.values_mut().filter(|entry| entry.translation.has_failed() == has_failed);
            let useful = entries.filter(|entry| !entry.filter.is_dropping() || entry.can_try_translation_alone());
            if let Some(entry) = useful.min_by_key(|entry| entry.tried) {
                entry.take_turn();
            }
        }
    }

    /// Chooses the targets of some Services that kube-proxy is not known to translate yet.
    pub(super) fn begin_for(&mut self, services: &BTreeSet<ObjectKey>) {
        for entry in self.entries.values_mut() {
            if matches!(&entry.target, Target::Service(key, _) if services.contains(key)) {
                entry.try_new_translation();
            }
        }
    }

    /// The next packet of each running attempt. The round is over when there is none.
    pub(super) fn batch(&self, has_policies: bool) -> Vec<Packet> {
        let running = self.entries.iter().filter(|(_, entry)| entry.is_running()).take(BATCH);
        running.map(|(packet, entry)| Packet { last_stage: entry.last_stage(has_policies), ..*packet }).collect()
    }

    /// Handles the traces of a batch.
    pub(super) fn handle(&mut self, now: Instant, traces: &[(Packet, Option<Trace>)], context: TraceContext) {
        let mut has_failed = false;
        let mut translates_again = false;
        let mut passes_again = false;
        for &(packet, trace) in traces {
            let Some(entry) = self.entries.get_mut(&Packet { last_stage: Stage::Passed, ..packet }) else { continue };
            let (translation, filter) = (entry.translation, entry.filter.result());
            let was_dropping = entry.filter.is_dropping();
            entry.handle(now, packet, trace, context);

            has_failed |= translation == StepResult::Passed && entry.translation.has_failed();
            has_failed |= filter == StepResult::Passed && entry.filter.result().has_failed();
            translates_again |= translation.has_failed() && !entry.translation.has_failed();
            passes_again |= was_dropping && !entry.filter.is_dropping();
            if entry.filter.is_dropping() {
                self.last_drop.get_or_insert(now);
            }
        }

        let has_changed = has_failed || translates_again || passes_again;
        if !has_changed || self.is_sweeping {
            return;
        }

        // kube-proxy and the firewall usually change for all targets at once. So every target that may share the change is tried.
        self.is_sweeping = true;
        for entry in self.entries.values_mut() {
            let is_working = !entry.translation.has_failed() && !entry.filter.result().has_failed();
            if has_failed && is_working
                || translates_again && entry.translation.has_failed()
                || passes_again && entry.filter.is_dropping()
            {
                entry.begin_attempt(passes_again);
            }
        }
    }

    /// Asks the filters again for one of the targets that they drop. Those with a failure come first, and take turns.
    fn retry_filter(&mut self, now: Instant) {
        self.last_drop = None;
        let dropped = self.entries.values_mut().filter(|entry| entry.filter.is_dropping());
        if let Some(entry) = dropped.min_by_key(|entry| (!entry.filter.result().has_failed(), entry.filter.retried)) {
            entry.begin_attempt(true);
            entry.filter.retried = Some(now);
            self.last_drop = Some(now);
        }
    }

    /// Tries the ports that have begun to fail on another member, or whose number of confirmed failures there has changed.
    fn follow_members(&mut self, view: &View) {
        let before = std::mem::take(&mut self.failed_elsewhere);
        for found in other_facts(view).flat_map(|facts| facts.impairments.iter().flatten()) {
            *self.failed_elsewhere.entry(found.check()).or_default() += usize::from(found.is_confirmed);
        }
        if before == self.failed_elsewhere {
            return;
        }

        for (packet, entry) in &mut self.entries {
            let Some((_, port)) = entry.target.service_port(*packet) else { continue };
            for check in [(ImpairmentCause::NOT_TRANSLATED, port), (ImpairmentCause::FILTERED, port)] {
                let Some(count) = self.failed_elsewhere.get(&check) else { continue };
                let earlier = before.get(&check);
                if earlier != Some(count) {
                    // If another node has recovered, the firewalls of all nodes may have been opened together.
                    let has_recovered_elsewhere = earlier.is_some_and(|earlier| count < earlier);
                    entry.begin_attempt(has_recovered_elsewhere && entry.filter.result().has_failed());
                }
            }
        }
    }
}
