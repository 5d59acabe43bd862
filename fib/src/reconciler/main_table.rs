//! The static and learned routes in the main table. `repair` deals with what others do to them.

mod repair;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_table::PrefixSet;
use ipnet::IpNet;

use self::repair::Repair;
use super::next_hops::{NextHops, has_carrier};
use super::selection::{Choice, Selector, Sources};
use super::{Failure, Output, Part, Report, SLICE};
use crate::Fib;
use crate::fib::{Entry, Refusal};
use crate::kernel::{Answer, Change, Notification, Request};
use crate::links::Links;
use crate::plan::{Desired, IPIP_INTERFACE, KernelPlan, ROUTE_METRIC, StaticRoute};
use crate::routes::{BgpRoute, EXISTS, Installation, MAIN_TABLE, PROTOCOL, Route, RouteEntry};

/// Time after which stale routes are removed, even if a peer has not sent End-of-RIB.
const SWEEP_AFTER: Duration = Duration::from_secs(120);
/// The same where peers may be BIRDs. A BIRD that has restarted while one of its peers is down sends nothing for 240 s
/// (`graceful restart wait`).
const SWEEP_BESIDE_BIRD_AFTER: Duration = Duration::from_secs(300);

/// The reconciler of the main table.
#[derive(Debug)]
pub(super) struct MainTable {
    plan: Arc<KernelPlan>,
    links: Arc<Links>,
    fib: Fib,
    next_hops: NextHops,
    sources: Sources,
    /// Prefixes whose route has to be selected again.
    dirty: PrefixSet,
    /// Prefixes whose route only lacks further next hops. Packets arrive meanwhile, so these come after all other changes.
    widened: PrefixSet,
    /// Changes that `fib` has and the kernel has not been sent yet.
    changes: Vec<Change>,
    /// The last output was a lookup. Other work comes next, or a route that keeps changing would hold it up for ever.
    looked_up: bool,
    rib: RibState,
    sweep: Sweep,
    repair: Repair,
}

/// What is to be done about the RIB.
#[derive(Debug)]
struct RibState {
    /// The RIB has been told to hand out all of its routes.
    is_marked: bool,
    /// It may have changed routes.
    has_changes: bool,
    /// These come before other work, since they replace paths that do not work.
    is_urgent: bool,
    /// The next hops that it was told to avoid; `None`: it has not been told.
    unresolvable: Option<BTreeSet<IpAddr>>,
}

/// The removal of stale routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sweep {
    /// When all peers have sent their routes, or at this time.
    At(Instant),
    /// When the routes that the RIB has now are installed.
    Due,
    Done,
}

// === impl MainTable ===

impl MainTable {
    pub(super) fn new(now: Instant, plan: &KernelPlan) -> Self {
        let sweep_after = if plan.take_over_from_bird { SWEEP_BESIDE_BIRD_AFTER } else { SWEEP_AFTER };
        Self {
            plan: Arc::default(),
            links: Arc::default(),
            fib: Fib::default(),
            next_hops: NextHops::default(),
            sources: Sources::default(),
            dirty: PrefixSet::default(),
            widened: PrefixSet::default(),
            changes: Vec::new(),
            looked_up: false,
            rib: RibState::new(),
            sweep: Sweep::At(now + sweep_after),
            repair: Repair::default(),
        }
    }

    pub(super) fn fib(&self) -> Option<&Fib> {
        self.repair.has_read().then_some(&self.fib)
    }

    pub(super) const fn rib_changed(&mut self) {
        self.rib.has_changes = true;
    }

    pub(super) fn rib_replaced(&mut self) {
        self.rib = RibState::new();
    }

    /// Takes a slice of the RIB's changes.
    pub(super) fn learned(&mut self, routes: Vec<(IpNet, BgpRoute)>) {
        self.rib.has_changes = routes.len() >= SLICE;
        self.rib.is_urgent = false;

        // The prefixes of one UPDATE have the same next hops, and so the same route.
        let mut last: Option<Entry> = None;
        for (prefix, learned) in routes {
            let prefix = prefix.trunc();
            let is_covering = self.next_hops.is_covered_by(&prefix);
            let is_plain =
                !is_covering && self.plan.install_rules.is_none() && !self.plan.static_routes.contains_key(&prefix);
            if let Some(entry) = &last
                && is_plain
                && entry.learned.as_deref() == Some(&learned)
            {
                match self.route_to_widen(&prefix, entry) {
                    Some(route) => {
                        self.fib.set(prefix, Entry { learned: entry.learned.clone(), route: Some(route) });
                        self.widened.insert(prefix);
                    }
                    None => self.install(prefix, entry.clone()),
                }
                continue;
            }

            let mut is_resolved = true;
            for next_hop in &learned.next_hops {
                is_resolved &= self.next_hops.track(next_hop.address, next_hop.interface);
            }
            let learned = (!learned.next_hops.is_empty()).then(|| Arc::new(learned));
            if is_resolved && !is_covering {
                let entry = self.select(prefix, learned);
                if is_plain {
                    last = entry;
                }
            } else {
                let route = self.fib.route(&prefix).cloned();
                self.fib.set(prefix, Entry { learned, route });
                self.dirty.insert(prefix);
                self.next_hops.dependencies_changed();
            }
        }
    }

    /// The installed route of a prefix, if a new entry only adds next hops to it.
    fn route_to_widen(&self, prefix: &IpNet, entry: &Entry) -> Option<Arc<Route>> {
        let new = entry.route.as_ref().filter(|route| route.next_hops().len() > 1)?;
        let old = self
            .fib
            .route(prefix)
            .filter(|old| old.metric == new.metric && (1..new.next_hops().len()).contains(&old.next_hops().len()))?;
        let is_kept = old.next_hops().iter().all(|next_hop| new.next_hops().contains(next_hop));
        (is_kept && self.fib.state(prefix) == Installation::Installed).then(|| Arc::clone(old))
    }

    fn select_again(&mut self, prefixes: Vec<IpNet>) {
        for prefix in prefixes {
            let learned = self.fib.get(&prefix).and_then(|entry| entry.learned.clone());
            self.select(prefix, learned);
        }
    }

    /// Whether the static routes have been selected and written, although other work may be left.
    pub(super) fn can_report(&self) -> bool {
        self.repair.has_read()
            && self.changes.is_empty()
            && !self.plan.static_routes.keys().any(|prefix| self.dirty.contains(prefix))
    }

    pub(super) fn report(&self) -> Report {
        let mut failures = BTreeMap::new();
        for prefix in self.plan.static_routes.keys() {
            if let Some(failure) = self.failure(prefix) {
                failures.insert(*prefix, failure);
            }
        }
        for prefix in &self.plan.expected_routes {
            let failure = match self.fib.lookup(prefix) {
                Some((covering, ..)) => self.failure(&covering),
                None => Some(Failure::NotLearned),
            };
            failures.extend(failure.map(|failure| (*prefix, failure)));
        }
        Report {
            plan: Arc::clone(&self.plan),
            counts: self.fib.counts(),
            inherited: self.repair.inherited,
            failures,
            refused_to_pods: self.fib.refused().filter(|prefix| self.plan.has_pods_in(prefix)).count(),
            refused_tables: BTreeMap::new(),
        }
    }

    /// The reason why a static route does not work.
    fn failure(&self, prefix: &IpNet) -> Option<Failure> {
        let route = self.fib.route(prefix).map(|route| &**route);
        let metric = route.map_or(ROUTE_METRIC, |route| route.metric);
        let mut is_stood_in_for = false;
        for other in self.repair.others_within(prefix) {
            if other.prefix == *prefix && other.metric > metric {
                continue;
            }
            if !route.is_some_and(|route| leads_the_same_way(other, route)) {
                return Some(Failure::Overridden(other.clone()));
            }
            is_stood_in_for |= other.prefix == *prefix;
        }

        let learned = self.fib.get(prefix).and_then(|entry| entry.learned.as_deref());
        match self.selector().select(prefix, learned) {
            Choice::Last(Failure::NoAddress) if route.is_some() => {}
            Choice::Last(failure) | Choice::Impossible(failure) => return Some(failure),
            Choice::Route(_) | Choice::Nothing => {}
        }
        if let Installation::Refused(error) = self.fib.state(prefix)
            && !is_stood_in_for
        {
            return Some(Failure::Refused(error));
        }

        let route = route?;
        let first = route.next_hops().first()?;
        (!self.selector().has_carrier(route)).then_some(Failure::NoCarrier(first.interface))
    }

    fn selector(&self) -> Selector<'_> {
        Selector { plan: &self.plan, links: &self.links, next_hops: &self.next_hops, sources: &self.sources }
    }

    fn set_plan(&mut self, now: Instant, plan: &Arc<KernelPlan>) {
        let before = std::mem::replace(&mut self.plan, Arc::clone(plan));
        self.next_hops.dependencies_changed();
        if before.install_rules != plan.install_rules {
            self.mark_all();
        }

        let gone = before.static_routes.keys().filter(|prefix| !plan.static_routes.contains_key(prefix));
        self.dirty.extend(gone.copied());
        for (prefix, route) in &plan.static_routes {
            let before = before.static_routes.get(prefix);
            if before == Some(route) {
                continue;
            }
            self.dirty.insert(*prefix);
            if let Some(address) = route.address() {
                self.next_hops.track(address, None);
            }
            // Only a dump tells whether another program has a route into a new pod network.
            if matches!(route, StaticRoute::Node(_)) && !matches!(before, Some(StaticRoute::Node(_))) {
                self.repair.request(now);
            }
        }
    }

    fn set_links(&mut self, links: &Arc<Links>) {
        let before = std::mem::replace(&mut self.links, Arc::clone(links));
        let indices: BTreeSet<u32> = before.iter().chain(links.iter()).map(|link| link.index).collect();
        for index in indices {
            if has_carrier(&before, index) != has_carrier(links, index) {
                self.next_hops.carrier_changed(index);
            }
        }

        let tunnel = |links: &Links| links.by_name(IPIP_INTERFACE).map(|link| link.index);
        if self.plan.install_rules.is_some() && tunnel(&before) != tunnel(links) {
            self.mark_all();
        }
    }

    fn mark_all(&mut self) {
        self.dirty.extend(self.fib.entries().map(|(prefix, _)| prefix));
    }

    /// Marks the prefixes that have one of these next hops.
    fn mark_routes_via(&mut self, addresses: &BTreeSet<IpAddr>) {
        for (prefix, route) in &self.plan.static_routes {
            if route.address().is_some_and(|address| addresses.contains(&address)) {
                self.dirty.insert(*prefix);
            }
        }
        for (prefix, entry) in self.fib.entries() {
            let next_hops = entry.learned.as_ref().map_or(&[][..], |learned| &learned.next_hops);
            if next_hops.iter().any(|next_hop| addresses.contains(&next_hop.address)) {
                self.dirty.insert(prefix);
            }
        }
    }

    /// Selects and installs the route of a prefix. Returns its entry; `None`: a stale route stays.
    fn select(&mut self, prefix: IpNet, learned: Option<Arc<BgpRoute>>) -> Option<Entry> {
        let route = match self.selector().select(&prefix, learned.as_deref()) {
            Choice::Route(route) => Some(Arc::new(route)),
            // A blackhole is left from the time when the network was this node's.
            Choice::Last(_) => self.fib.route(&prefix).filter(|last| !last.next_hops().is_empty()).cloned(),
            Choice::Nothing => match (&learned, self.fib.route(&prefix)) {
                (None, _) if self.fib.stale.contains(&prefix) => return None,
                (Some(learned), Some(last)) if self.selector().keeps(&prefix, learned, last) => Some(Arc::clone(last)),
                _ => None,
            },
            Choice::Impossible(_) => None,
        };
        if let Some(route) = &route {
            self.repair.watch_interfaces_of(route);
        }

        let entry = Entry { learned, route };
        self.install(prefix, entry.clone());
        Some(entry)
    }

    /// Sets the entry of a prefix, and queues the changes that give the kernel its route.
    fn install(&mut self, prefix: IpNet, entry: Entry) {
        let route = entry.route.clone();
        let before = self.fib.set(prefix, entry);
        self.fib.stale.remove(&prefix);
        let refusal = self.fib.refused.remove(&prefix);
        let is_missing = self.repair.retry(prefix, refusal);

        // After another refusal the kernel may still have the route that was to be replaced. An IPv6 removal could take along the route
        // of the other program that is in the way.
        let is_in_the_way = matches!(refusal, Some(Refusal { error: EXISTS, .. }));
        let removal = before.as_ref().filter(|_| !is_in_the_way).map(|before| Change::Remove(prefix, before.metric));
        let Some(route) = route else { return self.changes.extend(removal) };
        let Some(before) = before else { return self.changes.push(Change::Add(prefix, route)) };

        if before.metric != route.metric {
            // The new one first: packets always find one.
            self.changes.push(Change::Add(prefix, route));
            self.changes.extend(removal);
        } else if before.next_hops().is_empty() != route.next_hops().is_empty() {
            // IPv6 replaces a route only by one of the same kind, and adds any other.
            self.changes.extend(removal);
            self.changes.push(Change::Add(prefix, route));
        } else if is_missing || refusal.is_some() {
            // Another program may have a route there by now, which must not be replaced.
            self.changes.push(Change::Add(prefix, route));
        } else if before != route {
            self.changes.push(Change::Replace(prefix, route));
        }
    }

    fn write(&mut self) -> Output {
        let changes = std::mem::take(&mut self.changes);
        for change in &changes {
            self.next_hops.route_changed(&change.prefix());
        }
        Output::Kernel(Request::Write { table: MAIN_TABLE, protocol: PROTOCOL, changes })
    }

    /// Passes on what has changed about next hops: to the routes that have them, and to the RIB.
    fn follow_next_hops(&mut self) -> Option<Output> {
        let changed = self.next_hops.take_changed(&self.plan, &self.fib);
        if changed.is_empty() && self.rib.unresolvable.is_some() {
            return None;
        }
        self.mark_routes_via(&changed);

        let unusable = self.next_hops.unusable(&self.links);
        if self.rib.unresolvable.as_ref() == Some(&unusable) {
            return None;
        }
        self.rib.unresolvable = Some(unusable.clone());
        self.rib.has_changes = true;
        self.rib.is_urgent = true;
        Some(Output::Unresolvable(unusable))
    }

    fn sweep(&mut self) {
        self.sweep = Sweep::Done;
        self.dirty = std::mem::take(&mut self.fib.stale);
        if !self.dirty.is_empty() {
            tracing::info!(removed = self.dirty.len(), "removed stale routes that no peer advertises any more");
        }
    }
}

impl Part for MainTable {
    fn configure(&mut self, now: Instant, desired: &Desired, links: &Arc<Links>) {
        if !Arc::ptr_eq(&self.plan, &desired.plan) {
            self.set_plan(now, &desired.plan);
        }
        if !Arc::ptr_eq(&self.links, links) {
            self.set_links(links);
        }
        let sources = Sources::new(&self.plan, &self.links);
        if sources != self.sources {
            self.sources = sources;
            self.mark_all();
        }
        if desired.complete && matches!(self.sweep, Sweep::At(_)) {
            self.sweep = Sweep::Due;
            self.rib.has_changes = true;
        }
    }

    fn notified(&mut self, now: Instant, notification: &Notification) {
        self.follow(now, notification);
    }

    fn answered(&mut self, now: Instant, answer: Option<Answer>) {
        match answer {
            Some(Answer::Write(refused)) => self.written(now, refused),
            Some(Answer::Dump(dump)) => self.compare(now, *dump),
            Some(Answer::Lookup(routes)) => {
                for (address, covering) in routes {
                    self.next_hops.found(address, covering);
                }
            }
            Some(Answer::DumpRules(_) | Answer::WriteRule(_)) => {}
            None => self.repair.begin(),
        }
    }

    fn handle_deadline(&mut self, now: Instant) {
        if matches!(self.sweep, Sweep::At(at) if at <= now) {
            self.sweep = Sweep::Due;
            self.rib.has_changes = true;
        }
        if self.repair.handle_deadline(now) {
            self.next_hops.all_routes_changed();
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        let sweep = if let Sweep::At(at) = self.sweep { Some(at) } else { None };
        sweep.into_iter().chain(self.repair.next_deadline()).min()
    }

    fn poll(&mut self) -> Option<Output> {
        if !self.repair.has_read() {
            return Some(self.repair.dump(&self.plan));
        }
        if !self.rib.is_marked {
            self.rib.is_marked = true;
            return Some(Output::MarkAllChanged);
        }

        loop {
            if !self.changes.is_empty() {
                return Some(self.write());
            }

            let due = self.next_hops.due();
            let looked_up = std::mem::take(&mut self.looked_up);
            if !due.is_empty() && (!looked_up || self.next_hops.has_unknown()) {
                self.looked_up = true;
                return Some(Output::Kernel(Request::Lookup(due)));
            }
            if let Some(output) = self.follow_next_hops() {
                return Some(output);
            }

            if self.rib.is_urgent {
                return Some(Output::Learn(SLICE));
            } else if !self.dirty.is_empty() {
                let prefixes = self.dirty.take(SLICE);
                self.select_again(prefixes);
            } else if let Some(missing) = self.repair.take_missing() {
                self.restore(missing);
            } else if self.repair.is_due(self.rib.has_changes || !self.widened.is_empty()) {
                return Some(self.repair.dump(&self.plan));
            } else if self.rib.has_changes {
                return Some(Output::Learn(SLICE));
            } else if !self.widened.is_empty() {
                let prefixes = self.widened.take(SLICE);
                self.select_again(prefixes);
            } else if self.sweep == Sweep::Due {
                self.sweep();
            } else if due.is_empty() {
                return None;
            }
        }
    }
}

// === impl RibState ===

impl RibState {
    const fn new() -> Self {
        Self { is_marked: false, has_changes: true, is_urgent: false, unresolvable: None }
    }
}

/// Whether another program's route sends packets only where this program's would.
fn leads_the_same_way(other: &RouteEntry, route: &Route) -> bool {
    let own = route.next_hops();
    !other.hops.is_empty()
        && other
            .hops
            .iter()
            .all(|hop| own.iter().any(|own| hop.gateway == Some(own.gateway) && hop.interface == own.interface))
}
