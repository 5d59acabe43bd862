//! Makes the kernel hold a [`Policy`]. Its tables and rules are small, so each comparison begins with a dump.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::pacer::Pacer;
use super::{Output, Part, REPAIR_EVERY};
use crate::kernel::{Answer, Change, Dump, Notification, Request, Rule, RuleChange, Selection};
use crate::links::Links;
use crate::plan::{Desired, Owner};
use crate::policy::Policy;
use crate::routes::{EXISTS, NO_SUCH_RULE, NOT_THERE};
use crate::tunnel::TunnelRoutes;

/// The reconciler of policy rules and their tables.
#[derive(Debug, Default)]
pub(super) struct PolicyRouting {
    /// `None`: the tunnel's rules are left alone.
    pub(super) tunnel: Option<TunnelRoutes>,
    policy: Policy,
    /// Whether this program installs routes.
    is_owner: bool,
    return_path: ReturnPathState,
    /// A comparison is to begin.
    is_due: bool,
    /// The rest of the comparison: each request with its table.
    requests: VecDeque<(u32, Request)>,
    /// The table of the last request.
    table: u32,
    repair_at: Option<Instant>,
    pacer: Pacer,
    /// The error numbers of the running comparison, by table.
    refusals: BTreeMap<u32, i32>,
    /// Those of the last complete comparison.
    pub(super) refused: BTreeMap<u32, i32>,
}

/// A return path that is turned off is removed only once: another installation may want it later.
#[derive(Debug, Default, PartialEq, Eq)]
enum ReturnPathState {
    #[default]
    NotOff,
    Removing,
    Removed,
}

// === impl PolicyRouting ===

impl PolicyRouting {
    /// Whether there is anything to repair. Otherwise notifications are not read.
    pub(super) fn is_active(&self) -> bool {
        !self.policy.rules.is_empty()
    }

    fn compare_routes(&mut self, dump: &Dump) {
        let table = self.table;
        let Some(desired) = self.policy.tables.get(&table) else { return };

        let mut removals = Vec::new();
        let further = dump.further.iter().map(|(prefix, route)| (*prefix, route));
        for (prefix, route) in dump.routes.iter().chain(further) {
            if desired.get(&prefix).is_none_or(|desired| desired.metric != route.metric) {
                removals.push(Change::Remove(prefix, route.metric));
            }
        }

        // A refused replacement leaves the last route. The default route comes last, after the subnet of its gateway.
        let mut replacements = Vec::new();
        for (prefix, route) in desired.iter().rev() {
            if dump.routes.get(prefix) != Some(route) {
                replacements.push(Change::Replace(*prefix, Arc::new(route.clone())));
            }
        }

        for (protocol, changes) in
            [(Policy::covered_protocol(table), removals), (Policy::protocol(table), replacements)]
        {
            if !changes.is_empty() {
                self.requests.push_back((table, Request::Write { table, protocol, changes }));
            }
        }
    }

    fn compare_rules(&mut self, found: &BTreeSet<Rule>) {
        for rule in self.policy.rules.difference(found) {
            self.requests.push_back((rule.table, Request::WriteRule(RuleChange::Add(rule.clone()))));
        }
        for rule in found.difference(&self.policy.rules).filter(|rule| self.policy.covers(rule)) {
            self.requests.push_back((rule.table, Request::WriteRule(RuleChange::Remove(rule.clone()))));
        }
    }

    fn refuse(&mut self, error: i32) {
        if ![EXISTS, NOT_THERE, NO_SUCH_RULE].contains(&error) {
            self.refusals.entry(self.table).or_insert(error);
        }
    }
}

impl Part for PolicyRouting {
    fn configure(&mut self, _: Instant, desired: &Desired, links: &Arc<Links>) {
        let mut policy = Policy::new(&desired.plan, self.tunnel.as_ref(), links);
        if desired.plan.return_path.as_ref().is_none_or(|path| !path.gateways.is_empty()) {
            self.return_path = ReturnPathState::NotOff;
        } else if self.return_path == ReturnPathState::Removed {
            policy.leave_return_path();
        } else {
            self.return_path = ReturnPathState::Removing;
        }

        let is_owner = desired.plan.owner == Owner::Ferrolb;
        self.is_due |= policy != self.policy || is_owner != self.is_owner;
        self.policy = policy;
        self.is_owner = is_owner;
    }

    fn notified(&mut self, now: Instant, notification: &Notification) {
        let is_concerned = match notification {
            Notification::RouteAdded(route) | Notification::RouteRemoved(route) => {
                self.policy.tables.contains_key(&route.table)
            }
            Notification::Rule | Notification::Overrun | Notification::Link(_) => true,
        };
        if is_concerned && self.is_active() {
            self.pacer.request(now, Duration::ZERO);
        }
    }

    fn answered(&mut self, now: Instant, answer: Option<Answer>) {
        match answer {
            Some(Answer::Dump(dump)) if !dump.broken => self.compare_routes(&dump),
            Some(Answer::DumpRules(Some(rules))) => self.compare_rules(&rules),
            Some(Answer::Write(refused)) => {
                for (_, error) in refused {
                    self.refuse(error);
                }
            }
            Some(Answer::WriteRule(Some(error))) => self.refuse(error),
            Some(Answer::WriteRule(None) | Answer::Lookup(_)) => {}
            Some(Answer::Dump(_) | Answer::DumpRules(None)) | None => self.pacer.request(now, Duration::ZERO),
        }

        if self.requests.is_empty() {
            self.refused = std::mem::take(&mut self.refusals);
            let goes_on = self.is_active() || self.is_owner || !self.refused.is_empty();
            self.repair_at = goes_on.then(|| now + REPAIR_EVERY);

            if self.return_path == ReturnPathState::Removing && self.refused.is_empty() && self.pacer.due().is_none() {
                self.return_path = ReturnPathState::Removed;
                self.policy.leave_return_path();
            }
        }
    }

    fn handle_deadline(&mut self, now: Instant) {
        self.is_due |= self.pacer.begins(now);
        self.is_due |= self.repair_at.take_if(|at| *at <= now).is_some();
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.repair_at.into_iter().chain(self.pacer.due()).min()
    }

    fn poll(&mut self) -> Option<Output> {
        if std::mem::take(&mut self.is_due) {
            self.requests.clear();
            for &table in self.policy.tables.keys() {
                let selection = Selection { table, protocol: Policy::covered_protocol(table), others: None };
                self.requests.push_back((table, Request::Dump(selection)));
            }
            self.requests.push_back((0, Request::DumpRules));
        }

        let (table, request) = self.requests.pop_front()?;
        self.table = table;
        Some(Output::Kernel(request))
    }
}
