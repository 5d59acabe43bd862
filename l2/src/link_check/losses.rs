//! The random losses of a link. Those of the worst witness are left out, since its own link may cause them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;

use super::CheckResult;

/// Number of requests that are remembered.
const HISTORY: usize = 150;
/// Losses among the last requests that make a link bad: 30 % of frames are found within seconds, 10 % within a minute.
const BAD: [(usize, usize); 2] = [(5, 30), (10, HISTORY)];
/// Losses with which a link cannot vouch for itself.
const SOME: usize = 4;
/// Answers in a row that end a bad result.
const RECOVERY: u32 = 30;

/// Evidence that this link is better than that of a lossy node: so many misses of that node in a row with none of another witness, or so
/// many answers in a row since its report.
const MISSES_OF_LOSSY: u32 = 5;
const CLEAN_ANSWERS: u32 = 40;
/// Requests after which the comparison goes on at the normal rate.
const COMPARISON: u32 = 300;

/// The state machine.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The last requests, the newest first. A lost one has its witness.
    history: VecDeque<Option<IpAddr>>,
    result: CheckResult,
    answers_in_a_row: u32,
    lossy_nodes: BTreeSet<IpAddr>,
    /// The witness of the last miss, and its misses since that of any other.
    last_missed: Option<(IpAddr, u32)>,
    clean_answers: u32,
    comparisons_left: u32,
}

impl Losses {
    pub(super) const fn result(&self) -> CheckResult {
        self.result
    }

    pub(super) fn has_some(&self) -> bool {
        self.own(HISTORY) >= SOME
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
                self.clean_answers = 0;
                self.result = CheckResult::Unknown;
            }
        } else if BAD.into_iter().any(|(losses, requests)| self.own(requests) >= losses) {
            self.result = CheckResult::Bad;
        } else if !self.lossy_nodes.is_empty() && !self.has_some() {
            let has_seen_losses = self
                .last_missed
                .is_some_and(|(witness, misses)| misses >= MISSES_OF_LOSSY && self.lossy_nodes.contains(&witness));
            if has_seen_losses && self.own(HISTORY) <= 1 || self.clean_answers >= CLEAN_ANSWERS {
                self.result = CheckResult::Good;
            }
        }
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
