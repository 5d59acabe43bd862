//! The random losses of a link. Those of the worst witness are left out, since its own link may cause them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;

use super::CheckResult;

/// Number of requests that are remembered.
const HISTORY: usize = 150;
/// Losses among them that make a link bad: in all, and without the worst witness. This finds 10 % of lost frames within a minute.
const LASTING: (usize, usize) = (15, 8);
/// Number of the requests of the last seconds.
const RECENT: usize = 32;
/// The same limits for these. They find 30 % within seconds. Lower ones would report light losses before other nodes have seen theirs.
const SUDDEN: (usize, usize) = (9, 3);
/// Losses with which a link cannot vouch for itself.
const SOME: usize = 4;
/// Answers in a row that end a bad result.
const RECOVERY: u32 = 30;

/// Answers in a row since a node's report of losses which show that this link is better.
const CLEAN_ANSWERS: usize = 40;
/// The same number if only one node reports, and no other witness has missed a request before either.
const CLEAN_ANSWERS_OF_CLEAN_LINK: usize = 20;
/// Answers that a loss of that node counts for.
const LOSS_WEIGHT: usize = 2;
/// Requests after which the comparison goes on at the normal rate.
const COMPARISON: u32 = 300;

/// The state machine.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The last requests, the newest first. A lost one has its witness.
    history: VecDeque<Option<IpAddr>>,
    result: CheckResult,
    /// Whether a bad result has ended. With light losses, that happens by chance.
    has_recovered: bool,
    answers_in_a_row: u32,
    lossy_nodes: BTreeSet<IpAddr>,
    /// The witness of the last miss, and its misses since that of any other.
    last_missed: Option<(IpAddr, usize)>,
    clean_answers: usize,
    comparisons_left: u32,
}

impl Losses {
    pub(super) const fn result(&self) -> CheckResult {
        self.result
    }

    pub(super) fn has_some(&self) -> bool {
        self.own(HISTORY) >= SOME
    }

    /// Whether several witnesses have lost requests in the last seconds.
    pub(super) fn has_recent(&self) -> bool {
        self.own(RECENT) > 0
    }

    /// Whether the result waits for more requests.
    pub(super) fn needs_requests(&self) -> bool {
        self.result == CheckResult::Bad || self.result == CheckResult::Unknown && self.comparisons_left > 0
    }

    /// Sets the nodes that report losses. A new one needs new evidence.
    pub(super) fn compare_with(&mut self, lossy_nodes: &BTreeSet<IpAddr>) {
        if lossy_nodes.is_empty() || !lossy_nodes.is_subset(&self.lossy_nodes) {
            self.clean_answers = 0;
            self.comparisons_left = if lossy_nodes.is_empty() { 0 } else { COMPARISON };
            if self.result == CheckResult::Good {
                self.result = CheckResult::Unknown;
            }
        }

        self.lossy_nodes.clone_from(lossy_nodes);
        self.judge();
    }

    pub(super) fn missed(&mut self, witness: IpAddr) {
        let before = self.last_missed.filter(|(last, _)| *last == witness).map_or(0, |(_, misses)| misses);
        self.last_missed = Some((witness, before.saturating_add(1)));
        if !self.lossy_nodes.contains(&witness) {
            self.clean_answers = 0;
        }
        self.judge();
    }

    /// Handles the answer of a witness that has `lost` so many requests before.
    pub(super) fn answered(&mut self, witness: IpAddr, lost: u32) {
        for _ in 0..lost {
            self.history.push_front(Some(witness));
            self.answers_in_a_row = 0;
        }
        self.history.push_front(None);
        self.history.truncate(HISTORY);

        self.answers_in_a_row = self.answers_in_a_row.saturating_add(1);
        self.comparisons_left = self.comparisons_left.saturating_sub(1);
        self.clean_answers = self.clean_answers.saturating_add((!self.lossy_nodes.contains(&witness)).into());
        self.judge();
    }

    fn judge(&mut self) {
        if self.result == CheckResult::Bad {
            // The second condition is for a link that has recovered beside a lossy witness.
            if self.answers_in_a_row >= RECOVERY || self.own(HISTORY / 2) == 0 {
                self.history.clear();
                self.has_recovered = true;
                self.clean_answers = 0;
                self.result = CheckResult::Unknown;
            }
        } else if self.are_lasting() || self.are_sudden() {
            self.result = CheckResult::Bad;
        } else if !self.lossy_nodes.is_empty() && !self.has_some() && self.is_better() {
            self.result = CheckResult::Good;
        }
    }

    fn are_lasting(&self) -> bool {
        self.history.iter().flatten().count() >= LASTING.0 && self.own(HISTORY) >= LASTING.1
    }

    /// Whether heavy losses have just begun. Witnesses that were lossy before do not count.
    fn are_sudden(&self) -> bool {
        let was_lossy = |witness: &IpAddr| {
            self.lossy_nodes.contains(witness)
                || self.history.iter().skip(RECENT).flatten().filter(|lost| *lost == witness).count() >= SOME
        };
        let losses = self.history.iter().take(RECENT).flatten().filter(|witness| !was_lossy(witness));
        losses.count() >= SUDDEN.0 && self.own(RECENT) >= SUDDEN.1
    }

    /// Whether this link lacks the losses that others report.
    fn is_better(&self) -> bool {
        if self.has_recovered && self.history.len() < HISTORY {
            return false;
        }

        let mut recent = self.history.iter().take(HISTORY / 2).flatten();
        let is_clean = self.own(HISTORY) <= 1 && recent.all(|witness| self.lossy_nodes.contains(witness));
        if !is_clean || self.lossy_nodes.len() > 1 {
            return self.clean_answers >= CLEAN_ANSWERS;
        }

        let misses = self.last_missed.filter(|(witness, _)| self.lossy_nodes.contains(witness));
        self.clean_answers + misses.map_or(0, |(_, misses)| misses * LOSS_WEIGHT) >= CLEAN_ANSWERS_OF_CLEAN_LINK
    }

    /// The losses among the last requests, without those of the worst witness.
    fn own(&self, requests: usize) -> usize {
        let mut by_witness = BTreeMap::<IpAddr, usize>::new();
        for witness in self.history.iter().take(requests).flatten() {
            *by_witness.entry(*witness).or_default() += 1;
        }
        by_witness.values().sum::<usize>() - by_witness.values().max().unwrap_or(&0)
    }
}
