//! The invariants that hold at every version of every Service, checked in the order of resourceVersions.
//!
//! The controller writes a status for exactly one version of its Service (the API server refuses it for any other), so that
//! version is the controller's input. Of *other* Services it may have seen an older version, though none older than their own
//! last status. Hence these invariants hold regardless of timing:
//!
//! * [`Invariant::NoDoubleAssignment`]: a Service is assigned an address that another one holds only if it may share it with one of
//!   the versions that the other one has had since its own last status.
//! * [`Invariant::Eligible`]: addresses match the requested pool and addresses, and have the right families.
//! * [`Invariant::NoLossWithoutCause`]: a Service loses an address only if, since the assignment, there was a version that the
//!   address did not fit, or another holder that it could not be shared with. When a Service changes its sharing key, another one
//!   may just have been assigned its address, with the status update still in flight. Each family counts by itself, and a pool that
//!   is renamed, split or merged is no cause. An address may give way to the one that the Service had before a mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use super::service::ServiceVersion;

/// An invariant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Invariant {
    /// Services that may not share do not hold the same address.
    NoDoubleAssignment,
    /// A Service is assigned only addresses that it is eligible for.
    Eligible,
    /// A Service keeps its addresses unless there is a cause.
    NoLossWithoutCause,
    /// Without further changes, every Service that can get an address has one, and the pool counters are right.
    Convergence,
}

/// A violated invariant, and the history of the Services and addresses concerned.
#[derive(Debug, Clone)]
pub struct Violation {
    /// The invariant.
    pub rule: Invariant,
    /// The violation in a sentence.
    pub what: String,
    /// The related versions of Services, in order.
    pub history: Vec<String>,
}

/// Statistics of a run; they show that the checker had something to check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Versions of Services.
    pub versions: usize,
    /// Addresses assigned to a Service.
    pub given: usize,
    /// Addresses assigned to a Service that shares them with another one.
    pub shared: usize,
    /// Addresses removed, with cause, from a Service that is still a load balancer.
    pub taken: usize,
    /// Restarts of the watch, which show only the outcome of what happened meanwhile.
    pub gaps: usize,
}

/// Checker of the invariants, with the history of all Services.
#[derive(Debug, Default)]
pub(super) struct Checker {
    pub(super) services: BTreeMap<String, History>,
    history: Vec<Line>,
    pub(super) statistics: Statistics,
    violation: Option<Violation>,
}

/// The current version of a Service, and its versions since its addresses were assigned.
#[derive(Debug)]
pub(super) struct History {
    pub(super) now: ServiceVersion,
    since: Vec<ServiceVersion>,
    /// Whether a loss has a cause: versions may have been missed, or there was another holder that it could not share with.
    excused: bool,
}

/// A line in the history of a Service.
#[derive(Debug)]
struct Line {
    name: String,
    ips: Vec<IpAddr>,
    text: String,
}

// === impl Checker ===

impl Checker {
    /// The first violation.
    pub(super) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Handles a new version of a Service.
    pub(super) fn applied(&mut self, seen: ServiceVersion) {
        let name = seen.name.clone();
        if let Some(change) = self.record(seen) {
            self.check(&name, &change);
        }
    }

    /// Handles the deletion of a Service.
    pub(super) fn deleted(&mut self, seen: &ServiceVersion) {
        self.note(&seen.name, seen.ingress.clone(), format!("{:>7}  {} deleted", seen.revision, seen.name));
        self.services.remove(&seen.name);
    }

    /// Handles a relist: `all` are the Services that exist now.
    pub(super) fn listed(&mut self, all: Vec<ServiceVersion>) {
        if !self.services.is_empty() {
            self.statistics.gaps += 1;
            self.note("", Vec::new(), "         the watch begins anew".to_owned());
        }
        let names: BTreeSet<String> = all.iter().map(|seen| seen.name.clone()).collect();
        let gone: Vec<ServiceVersion> = self
            .services
            .values()
            .map(|history| &history.now)
            .filter(|now| !names.contains(&now.name))
            .cloned()
            .collect();
        for seen in &gone {
            self.deleted(seen);
        }
        let before: BTreeMap<String, (String, u64)> = self
            .services
            .iter()
            .map(|(name, history)| (name.clone(), (history.now.uid.clone(), history.now.edit)))
            .collect();
        // Record all versions before checking any: a list does not show the order of the changes.
        let mut changes = Vec::new();
        for seen in all {
            let name = seen.name.clone();
            let unseen = before.get(&name) != Some(&(seen.uid.clone(), seen.edit));
            if let Some(change) = self.record(seen) {
                changes.push((name.clone(), change));
            }
            if let Some(history) = self.services.get_mut(&name).filter(|_| unseen) {
                history.excused = true;
            }
        }
        for (name, change) in changes {
            self.check(&name, &change);
        }
    }

    /// Records a version; returns what it changed, if it is new.
    fn record(&mut self, seen: ServiceVersion) -> Option<Change> {
        let before = self.services.remove(&seen.name).filter(|history| history.now.uid == seen.uid);
        if let Some(history) = before.as_ref().filter(|history| history.now.revision >= seen.revision) {
            debug_assert_eq!(history.now.revision, seen.revision, "the watch goes back");
            self.services.extend(before.map(|history| (seen.name.clone(), history)));
            return None;
        }
        self.statistics.versions += 1;
        let mut concerned = seen.ingress.clone();
        concerned.extend(before.iter().flat_map(|history| history.now.ingress.iter().copied()));
        self.note(&seen.name, concerned, seen.to_string());
        let mut next = History { now: seen.clone(), since: vec![seen], excused: false };
        let change = match before {
            None => Change { given: next.now.holds().to_vec(), lost: None },
            Some(mut before) => {
                let (old, new) = (before.now.ingress.as_slice(), next.now.ingress.as_slice());
                if old == new {
                    before.since.append(&mut next.since);
                    next.since = before.since;
                    next.excused = before.excused;
                    Change { given: Vec::new(), lost: None }
                } else {
                    let given = next.now.holds().iter().copied().filter(|ip| !old.contains(ip)).collect();
                    let lost = before.now.holds().iter().any(|ip| !new.contains(ip)) && next.now.load_balancer;
                    Change { given, lost: lost.then_some(before) }
                }
            }
        };
        self.services.insert(next.now.name.clone(), next);
        Some(change)
    }

    fn check(&mut self, name: &str, Change { given, lost }: &Change) {
        self.statistics.given += given.len();
        let Some(History { now, excused, .. }) = self.services.get(name) else { return };
        let (now, blind) = (now.clone(), *excused);
        if let Some(before) = lost {
            let has_cause = |ip: &IpAddr| {
                before.now.undoes(&now, *ip)
                    || before.since.iter().any(|version| !version.load_balancer || version.objection(*ip).is_some())
            };
            let mut gone = before.now.ingress.iter().filter(|ip| !now.ingress.contains(ip));
            let overtaken = before.since.windows(2).any(|pair| matches!(pair, [was, is] if was.shuts_out(is)));
            if !before.excused && !blind && !overtaken && !gone.all(has_cause) {
                let what = format!("{name} had {:?} and has {:?}", before.now.ingress, now.ingress);
                return self.violate(Invariant::NoLossWithoutCause, what, name, &before.now.ingress);
            }
            self.statistics.taken += 1;
        }
        if !blind && let Some(objection) = now.objection_to_any(given) {
            let what = format!("{name} was given {:?}: {objection}", now.ingress);
            return self.violate(Invariant::Eligible, what, name, &now.ingress);
        }
        for ip in now.holds() {
            let others =
                self.services.values().filter(|other| other.now.name != name && other.now.holds().contains(ip));
            let (partners, conflicting): (Vec<&History>, Vec<&History>) =
                others.partition(|other| other.now.may_share(&now));
            let shared = given.contains(ip) && !partners.is_empty();
            let knew = |other: &&&History| !other.excused && !other.since.iter().any(|version| version.may_share(&now));
            let twice = conflicting.iter().find(knew).filter(|_| given.contains(ip) && !blind);
            if let Some(other) = twice {
                let what = format!("{name} was given {ip}, which {} holds", other.now.name);
                return self.violate(Invariant::NoDoubleAssignment, what, name, &[*ip]);
            }
            let concerned: Vec<String> = conflicting.iter().map(|other| other.now.name.clone()).collect();
            self.statistics.shared += usize::from(shared);
            // One of the conflicting Services will have to give the address up.
            for name in concerned.iter().map(String::as_str).chain((!concerned.is_empty()).then_some(name)) {
                if let Some(history) = self.services.get_mut(name) {
                    history.excused = true;
                }
            }
        }
    }

    fn note(&mut self, name: &str, ips: Vec<IpAddr>, text: String) {
        self.history.push(Line { name: name.to_owned(), ips, text });
    }

    fn violate(&mut self, rule: Invariant, what: String, name: &str, ips: &[IpAddr]) {
        let history = self.history_of(name, ips);
        self.violation.get_or_insert(Violation { rule, what, history });
    }

    /// Every version of a Service, and of all Services that held one of the addresses.
    pub(super) fn history_of(&self, name: &str, ips: &[IpAddr]) -> Vec<String> {
        let concerned =
            |line: &&Line| line.name.is_empty() || line.name == name || line.ips.iter().any(|ip| ips.contains(ip));
        self.history.iter().filter(concerned).map(|line| line.text.clone()).collect()
    }
}

/// Change of a Service from one version to the next.
#[derive(Debug)]
struct Change {
    given: Vec<IpAddr>,
    /// The Service's previous history, if it lost an address.
    lost: Option<History>,
}

// === impl Violation ===

impl Violation {
    /// The Services and addresses that the violation mentions.
    pub(super) fn words(&self) -> Vec<String> {
        let apart = |c: char| !c.is_ascii_alphanumeric() && !".:-".contains(c);
        let named = |word: &&str| word.starts_with("s-") || word.parse::<IpAddr>().is_ok();
        self.what.split(apart).map(|word| word.trim_end_matches(':')).filter(named).map(str::to_owned).collect()
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.what)?;
        for line in &self.history {
            write!(f, "\n  {line}")?;
        }
        Ok(())
    }
}
