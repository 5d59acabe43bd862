//! Which nodes are down, by the reports of speakers and by the Leases of the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

/// How long a report counts after it was written. Speakers write it again every 5 s while they report a node.
const REPORT_TTL: Duration = Duration::from_secs(15);
/// Time after the start without decisions: until then it is not known which nodes renew their Lease.
const STARTUP: Duration = Duration::from_secs(20);
/// A node is unavailable if it has not renewed its Lease for the Lease's duration divided by this. Kubelets renew four times per duration.
const LEASE_DURATION_DIVISOR: u32 = 2;

/// A change that the API server reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// The Lease of a node.
    Lease {
        /// Name of the node.
        node: String,
        /// `resourceVersion`, which changes with every renewal.
        version: String,
        /// `leaseDurationSeconds`; 40 s by default.
        duration: Duration,
    },
    /// The Lease of this node was deleted, and the node with it.
    LeaseGone(String),
    /// The `NodeHealthReport` of a speaker.
    Report {
        /// Name of the speaker's node.
        speaker: String,
        /// `resourceVersion`.
        version: String,
        /// Names of the nodes that the speaker cannot reach.
        unreachable: BTreeSet<String>,
    },
    /// The report of this speaker was deleted, and the speaker with it.
    ReportGone(String),
}

/// A node that most speakers report as unreachable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFailure {
    /// Name of the node.
    pub node: String,
    /// Number of speakers that report it.
    pub votes: usize,
    /// Number of all speakers, that of the node included.
    pub speakers: usize,
    /// Reason not to fail the node's endpoints; `None`: fail them.
    pub guard: Option<Guard>,
}

/// Reason not to fail the endpoints of a node although most speakers report it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guard {
    /// This controller has just started.
    Starting,
    /// The node has renewed its Lease since it was reported.
    Lease,
    /// Too many nodes are unavailable.
    Share,
}

/// Decides by a majority of speakers, and by Leases, which nodes are down.
#[derive(Debug)]
pub struct Quorum {
    started: Instant,
    /// Percent of the nodes that may be unavailable, including the node to fail. One node is always allowed.
    max_unavailable: usize,
    nodes: BTreeMap<String, Node>,
    reports: BTreeMap<String, Report>,
    /// The last decision on each node that most speakers report.
    decided: BTreeMap<String, Option<Guard>>,
}

/// A node, as known from its Lease.
#[derive(Debug)]
struct Node {
    version: String,
    duration: Duration,
    /// When the Lease was seen to be renewed, or seen for the first time.
    renewed: Instant,
    /// When the endpoints were failed.
    failed: Option<Instant>,
}

/// A speaker's report of unreachable nodes.
#[derive(Debug)]
struct Report {
    version: String,
    /// When the report was seen.
    written: Instant,
    /// Unreachable nodes, each with the time at which it was reported first.
    unreachable: BTreeMap<String, Instant>,
}

// === impl Quorum ===

impl Quorum {
    /// `max_unavailable`: percent of the nodes that may be unavailable, 1 to 100.
    pub fn new(now: Instant, max_unavailable: u8) -> Self {
        let (nodes, reports, decided) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { started: now, max_unavailable: max_unavailable.into(), nodes, reports, decided }
    }

    /// Applies a change. A repeated version is ignored.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Lease { node, version, duration } => match self.nodes.get_mut(&node) {
                Some(known) if known.version == version => {}
                known => {
                    let failed = known.and_then(|known| known.failed);
                    self.nodes.insert(node, Node { version, duration, renewed: now, failed });
                }
            },
            Input::LeaseGone(node) => drop(self.nodes.remove(&node)),
            Input::Report { speaker, version, unreachable } => {
                let known = self.reports.get(&speaker);
                if known.is_some_and(|known| known.version == version) {
                    return;
                }
                let since = |node: &String| known.and_then(|known| known.unreachable.get(node)).copied().unwrap_or(now);
                let with_time = |node: String| {
                    let since = since(&node);
                    (node, since)
                };
                let unreachable = unreachable.into_iter().map(with_time).collect();
                self.reports.insert(speaker, Report { version, written: now, unreachable });
            }
            Input::ReportGone(speaker) => drop(self.reports.remove(&speaker)),
        }
    }

    /// The nodes that most speakers report, each with the number of reports and the time of the first, and the number
    /// of speakers.
    fn majority(&self, now: Instant) -> (BTreeMap<String, (usize, Instant)>, usize) {
        let fresh = || self.reports.iter().filter(|(_, report)| report.is_fresh(now));
        // A reported node was a member, so it has a speaker, whether that has written a report or not.
        let reported = fresh().flat_map(|(_, report)| report.unreachable.keys());
        let speakers: BTreeSet<&String> =
            self.reports.keys().chain(reported).filter(|speaker| self.nodes.contains_key(*speaker)).collect();
        let speakers = speakers.len();
        let mut nodes: BTreeMap<String, (usize, Instant)> = BTreeMap::new();
        // A node without a Lease does not exist (any more): its speaker has no vote, and nothing is known about it.
        for (speaker, report) in fresh().filter(|(speaker, _)| self.nodes.contains_key(*speaker)) {
            for (node, since) in report.unreachable.iter().filter(|(node, _)| *node != speaker) {
                let (votes, first) = nodes.entry(node.clone()).or_insert((0, *since));
                (*votes, *first) = (*votes + 1, (*first).min(*since));
            }
        }
        // More than half of all speakers, dead ones included: at most one side of a partition has such a majority.
        nodes.retain(|node, (votes, _)| *votes * 2 > speakers && self.nodes.contains_key(node));
        (nodes, speakers)
    }

    /// The nodes that most speakers report.
    pub fn reported(&self, now: Instant) -> BTreeSet<String> {
        self.majority(now).0.into_keys().collect()
    }

    /// The decisions of a controller that is not the leader: none, unless the leader is on one of the nodes to fail.
    pub fn decide_as_standby(&mut self, now: Instant, node_of_leader: &str) -> Vec<NodeFailure> {
        let (reported, _) = self.majority(now);
        self.decided.retain(|node, _| reported.contains_key(node));
        let fails = |(node, (_, since)): (&String, &(usize, Instant))| {
            self.decided.get(node) != Some(&None) && self.guard(now, node, *since).is_none()
        };
        if reported.get_key_value(node_of_leader).is_some_and(fails) {
            return self.decide(now);
        }
        let is_reported = |report: &Report| report.is_fresh(now) && report.unreachable.contains_key(node_of_leader);
        if reported.iter().any(fails) && !self.reports.values().any(is_reported) {
            // The leader acts. A standby records the decision too, because the guards apply across all controllers.
            drop(self.decide(now));
        }
        Vec::new()
    }

    /// Whether a node whose endpoints were failed is still down: most speakers report it, and it has not renewed its
    /// Lease since.
    pub fn is_still_down(&self, now: Instant, node: &str) -> bool {
        let silent = |node: &Node| node.failed.is_some_and(|at| node.renewed <= at);
        self.nodes.get(node).is_some_and(silent) && self.majority(now).0.contains_key(node)
    }

    /// New decisions about the nodes that most speakers report. The caller acts on them, and must be allowed to.
    pub fn decide(&mut self, now: Instant) -> Vec<NodeFailure> {
        let (reported, speakers) = self.majority(now);
        self.decided.retain(|node, _| reported.contains_key(node));
        let mut failures = Vec::new();
        for (node, (votes, since)) in reported {
            let guard = self.guard(now, &node, since);
            if self.decided.get(&node) == Some(&None) || self.decided.insert(node.clone(), guard) == Some(guard) {
                continue;
            }
            if let Some(node) = self.nodes.get_mut(&node).filter(|_| guard.is_none()) {
                node.failed = Some(now);
            }
            failures.push(NodeFailure { node, votes, speakers, guard });
        }
        failures
    }

    /// The guard that prevents failing the endpoints of a node, which has been reported as unreachable from `since` on.
    fn guard(&self, now: Instant, name: &str, since: Instant) -> Option<Guard> {
        let node = self.nodes.get(name)?;
        let unavailable = self.nodes.iter().filter(|(other, node)| *other != name && node.is_unavailable(now)).count();
        let max = (self.nodes.len() * self.max_unavailable / 100).max(1);
        if now.duration_since(self.started) < STARTUP {
            Some(Guard::Starting)
        } else if node.renewed > since {
            Some(Guard::Lease)
        } else {
            (unavailable >= max).then_some(Guard::Share)
        }
    }
}

// === impl Node ===

impl Node {
    /// Whether the node is late with its Lease, or has not renewed it since its endpoints were failed. After a renewal the node
    /// counts as unavailable a while longer: its endpoints return only when the kubelet has updated the Pods.
    fn is_unavailable(&self, now: Instant) -> bool {
        let late = self.duration / LEASE_DURATION_DIVISOR;
        let failed = |at| self.renewed <= at || now.duration_since(at) <= late;
        now.duration_since(self.renewed) > late || self.failed.is_some_and(failed)
    }
}

// === impl Report ===

impl Report {
    fn is_fresh(&self, now: Instant) -> bool {
        now.duration_since(self.written) < REPORT_TTL
    }
}

// === impl Guard ===

impl Guard {
    /// Value of the label `guard` of metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Lease => "lease",
            Self::Share => "share",
        }
    }
}

impl fmt::Display for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Starting => "this controller has just started",
            Self::Lease => "its kubelet has renewed the node's Lease since the node was reported",
            Self::Share => "too many other nodes are unavailable (nodeFailure.maxUnavailable)",
        })
    }
}

#[cfg(test)]
mod tests;
