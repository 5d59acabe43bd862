//! The schedule of [dry runs](ferrolb_netfilter::dry_run). Uses no clock and no sockets.
//!
//! At rest, a round has one packet, for all targets in turn. A target gets more when it has changed, fails here, or fails on another node.
//! So a Service that fails everywhere is known to all nodes before any of them hands it over.

mod report;
pub mod targets;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{ImpairmentCause, Scope, View};
use ferrolb_netfilter::dry_run::{Packet, Trace};
use ferrolb_source::Endpoint;

use self::report::MAX_FAILED;
pub use self::report::{FailedRun, Failure, Report};
use self::targets::{Target, Targets};
pub use self::verdict::Host;
use self::verdict::KnownRoutes;
use crate::control_plane::NAME;

/// Interval of the rounds.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// Time for kube-proxy to follow a change: twice its default `minSyncPeriod`.
const SYNC_TIME: Duration = Duration::from_secs(2);
/// Longest interval in which the pod network is tried.
const PODS_INTERVAL: Duration = Duration::from_secs(5);

/// Targets in one round: of those that are due, and of those that fail.
const DUE_TARGETS: usize = 50;
const FAILED_TARGETS: usize = 16;
/// Packets for each endpoint of a target that is tried closely, and for all of them. kube-proxy chooses one at random.
const PACKETS: (usize, usize) = (4, 16);
/// Rounds in a row after which a target has failed, or has recovered.
const ROUNDS: u32 = 2;
/// Rounds after which a failure of all nodes is tried no more often than other targets.
const COMMON_AFTER: u32 = 40;

/// The dry runs of the other members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OtherResults {
    /// The addresses that fail there.
    pub failed: BTreeSet<Scope>,
    /// Whether they pass on some member.
    pub any_passes: bool,
}

/// The state machine.
#[derive(Debug, Default)]
pub struct DryRuns {
    entries: BTreeMap<Packet, Entry>,
    routes: KnownRoutes,
    others: OtherResults,
    has_started: bool,
    /// Whether all targets are being tried, since one has failed.
    is_sweeping: bool,
}

#[derive(Debug)]
struct Entry {
    target: Target,
    /// The endpoints that were removed within [`SYNC_TIME`], each with the end of that time.
    former: Vec<(IpAddr, Instant)>,
    /// Time from which the target is tried, and that from which it is tried out of turn.
    since: Instant,
    due: Option<Instant>,
    tried: Option<Instant>,
    /// The first failure since the last recovery.
    failure: Option<Failure>,
    failed_rounds: u32,
    passed_rounds: u32,
    /// Whether no packet of the last round has passed.
    fails_wholly: bool,
    has_passed: bool,
    is_from_start: bool,
}

impl OtherResults {
    /// The results in the facts of a view.
    pub fn of(view: &View) -> Self {
        let cause = ImpairmentCause::DRY_RUN_FAILS;
        let mut results = Self::default();
        for (_, facts) in view.facts.iter().filter(|(name, _)| **name != view.me.name) {
            let mut failed = facts.impairments.iter().flatten().filter(|impairment| impairment.cause == cause);
            results.failed.extend(failed.clone().map(|impairment| impairment.scope));
            results.any_passes |=
                !facts.unchecked.contains(&cause) && !failed.any(|impairment| impairment.is_confirmed);
        }
        results
    }
}

impl DryRuns {
    /// Replaces the targets. Those of the first call are tried at once.
    pub fn set_targets(&mut self, now: Instant, targets: Targets) {
        self.entries.retain(|packet, _| targets.contains_key(packet));
        for (packet, target) in targets {
            match self.entries.get_mut(&packet) {
                Some(entry) => entry.update(now, target),
                None => drop(self.entries.insert(packet, Entry::new(now, target, !self.has_started))),
            }
        }
        self.has_started = true;
    }

    /// Sets the results of the other members.
    pub fn set_others(&mut self, now: Instant, others: OtherResults) {
        if others.failed.contains(&Scope::All) && !self.others.failed.contains(&Scope::All) {
            self.try_all(now, |_| true);
        }
        self.others = others;
    }

    /// The packets of the next round.
    pub fn round(&mut self, now: Instant) -> Vec<Packet> {
        let mut due = Vec::new();
        let mut suspects = Vec::new();
        let mut next = None;
        for (packet, entry) in self.entries.iter().filter(|(_, entry)| entry.since <= now) {
            let turn = (entry.tried, *packet);
            let fails_elsewhere = self.others.failed.contains(&Scope::Prefix(entry.address(*packet).into()));
            let is_common = entry.failed_rounds >= COMMON_AFTER && entry.passed_rounds == 0 && !self.others.any_passes;

            if (entry.failure.is_some() || fails_elsewhere) && !is_common {
                suspects.push(turn);
            }
            if entry.due.is_some_and(|at| at <= now) {
                // A first failure is repeated before other targets are tried.
                due.push(if entry.failure.is_some() && !entry.fails() { (None, *packet) } else { turn });
            } else if next.is_none_or(|next| turn < next) {
                next = Some(turn);
            }
        }

        due.sort_unstable();
        self.is_sweeping &= due.len() > DUE_TARGETS;
        suspects.sort_unstable();
        let chosen = due.iter().take(DUE_TARGETS).chain(suspects.iter().take(FAILED_TARGETS));
        let chosen: BTreeSet<Packet> = chosen.map(|(_, packet)| *packet).collect();

        let mut packets = Vec::new();
        for (packet, entry) in chosen.iter().filter_map(|packet| self.entries.get_key_value(packet)) {
            packets.extend(std::iter::repeat_n(*packet, entry.packets()));
        }
        packets.extend(next.map(|(_, packet)| packet).filter(|packet| due.is_empty() && !chosen.contains(packet)));
        packets
    }

    /// Handles the traces of a round's packets.
    pub fn handle(&mut self, now: Instant, traces: &[(Packet, Option<Trace>)], host: &impl Host) {
        let mut has_new_failure = false;
        let mut has_recovered = false;
        for traces in traces.chunk_by(|one, other| one.0 == other.0) {
            let Some(&(packet, _)) = traces.first() else { continue };
            let Some(entry) = self.entries.get_mut(&packet) else { continue };
            entry.former.retain(|(_, until)| now < *until);
            let former: Vec<IpAddr> = entry.former.iter().map(|(address, _)| *address).collect();

            let of_reply = self.routes.judge_reply(packet, &entry.target, host);
            let mut verdicts = Vec::new();
            for trace in traces.iter().filter_map(|(_, trace)| *trace) {
                verdicts.push(self.routes.judge(packet, &entry.target, &former, trace, host).or(of_reply));
            }
            let has_failed = entry.fails();
            entry.count(now, &verdicts);
            has_new_failure |= !has_failed && entry.fails();
            has_recovered |= has_failed && entry.passed_rounds > 0;
        }

        if has_new_failure && !self.is_sweeping {
            self.is_sweeping = self.try_all(now, |entry| !entry.fails()) > DUE_TARGETS;
        }
        if has_recovered {
            self.try_all(now, Entry::fails);
        }
    }

    /// The results.
    pub fn report(&self) -> Report {
        let mut report = Report { is_incomplete: self.is_sweeping, ..Report::default() };
        for (packet, entry) in &self.entries {
            let Some(failure) = entry.failure.filter(|_| entry.fails()) else { continue };
            let address = entry.address(*packet);
            let service = match &entry.target {
                Target::Pods(network) => {
                    report.filtered_pods.push(*network);
                    continue;
                }
                // The firewall may open the port for the virtual address alone.
                Target::ApiServer(_) if address != packet.destination && !entry.has_passed => {
                    report.is_incomplete = true;
                    continue;
                }
                Target::ApiServer(_) => &NAME,
                Target::Service(key, _) => key,
            };

            if report.failed.len() <= MAX_FAILED && report.failed.iter().all(|run| run.address != address) {
                let Entry { has_passed, is_from_start, .. } = *entry;
                report.failed.push(FailedRun {
                    service: service.clone(),
                    address,
                    port: packet.port,
                    failure,
                    has_passed,
                    is_from_start,
                });
            }
        }
        report
    }

    /// Makes some targets due, and returns their number.
    fn try_all(&mut self, now: Instant, which: impl Fn(&Entry) -> bool) -> usize {
        let mut count = 0;
        for entry in self.entries.values_mut().filter(|entry| which(entry)) {
            entry.due.get_or_insert(now);
            count += 1;
        }
        count
    }
}

impl Entry {
    fn new(now: Instant, target: Target, is_from_start: bool) -> Self {
        let since = if is_from_start { now } else { now + SYNC_TIME };
        Self {
            target,
            former: Vec::new(),
            since,
            due: Some(since),
            tried: None,
            failure: None,
            failed_rounds: 0,
            passed_rounds: 0,
            fails_wholly: false,
            has_passed: false,
            is_from_start,
        }
    }

    fn update(&mut self, now: Instant, target: Target) {
        if self.target == target {
            return;
        }

        if let (Target::Service(_, before), Target::Service(_, after)) = (&self.target, &target) {
            let usable = |endpoints: &[Endpoint]| -> BTreeSet<IpAddr> {
                endpoints.iter().filter(|endpoint| endpoint.usable).filter_map(|endpoint| endpoint.address).collect()
            };
            self.former.retain(|(_, until)| now < *until);
            self.former.extend(usable(before).difference(&usable(after)).map(|address| (*address, now + SYNC_TIME)));
        }
        self.target = target;
        self.due.get_or_insert(now + SYNC_TIME);
    }

    /// The address of clients that the packet stands for.
    const fn address(&self, packet: Packet) -> IpAddr {
        if let Target::ApiServer(address) = self.target { address } else { packet.destination }
    }

    fn packets(&self) -> usize {
        match &self.target {
            Target::Service(_, endpoints) if !self.fails_wholly => (endpoints.len() * PACKETS.0).min(PACKETS.1),
            Target::Service(..) | Target::ApiServer(_) | Target::Pods(_) => 1,
        }
    }

    /// Whether the failure is certain. kube-proxy may have been ahead of the speaker in a single round.
    fn fails(&self) -> bool {
        self.failed_rounds >= if self.is_from_start { 1 } else { ROUNDS }
    }

    /// Counts a round. Without any verdict, the table has not seen its packets.
    fn count(&mut self, now: Instant, verdicts: &[Option<Failure>]) {
        self.tried = Some(now);
        self.due = self.due.filter(|at| now < *at).or(self.former.last().map(|(_, until)| *until));
        if matches!(self.target, Target::Pods(_)) {
            self.due = Some(now + PODS_INTERVAL);
        }
        if verdicts.is_empty() {
            return;
        }

        self.fails_wholly = verdicts.iter().all(Option::is_some);
        if let Some(&failure) = verdicts.iter().flatten().next() {
            // The message stays the same while kube-proxy chooses among several endpoints.
            let is_same_kind =
                |known: &Failure| verdicts.iter().flatten().any(|new| discriminant(known) == discriminant(new));
            self.failure = self.failure.filter(is_same_kind).or(Some(failure));
            self.failed_rounds = self.failed_rounds.saturating_add(1);
            self.passed_rounds = 0;
            if !self.fails() {
                self.fails_wholly = false;
                self.due = Some(now);
            }
            return;
        }

        self.passed_rounds = self.passed_rounds.saturating_add(1);
        if self.passed_rounds >= ROUNDS || !self.fails() {
            self.failure = None;
            self.failed_rounds = 0;
            self.has_passed = true;
            self.is_from_start = false;
        }
    }
}
