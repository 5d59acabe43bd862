//! The status, the overview and the moves of a speaker. Lists that grow with the Services are built outside the main loop.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_gossip::Impairment;
use ferrolb_source::{Location, Protocol};

use super::clock::now;
use super::speaker::Speaker;
use crate::admin::{AddressStatus, Details, DownNodes, Interface, Move, Overview, Reply, Status};
use crate::faults;
use crate::node::{JournalEntry, Time};
use crate::plan::Verdict;

impl Speaker {
    pub(super) fn status(&self, interfaces: Vec<Interface>) -> Reply {
        let summary = self.summary();
        let members = self.members();
        let addresses = self.addresses(true);
        let routers_down = self.node.sessions().routers().next().is_some() && self.node.established().is_empty();
        Reply::deferred(move || Status { members, interfaces, routers_down, services: addresses(), ..summary })
    }

    pub(super) fn overview(&self, known: &str, all: bool) -> Reply {
        let bgp = self.bgp.describe(self.node.sessions());
        let status = Status { members: vec![self.member(&self.node.snapshot().view.me)], ..self.summary() };

        let layer2 = self.node.links().layer2();
        let sent = layer2.vips.values().filter(|vip| vip.first_frame.is_some()).count();
        let harmed = (self.impairments().len(), faults::without_serving_pod(&self.node).len());
        let counts = (self.last.plans, self.node.journal().revision(), sent, layer2.in_use.len(), harmed);
        // The reading of the clock tells one process from the next.
        let revision = format!("{} {counts:?} {all}", self.last.clock.time);

        let lists = (revision != known).then(|| (self.addresses(all), self.moves()));
        Reply::deferred(move || {
            let details = lists.map(|(addresses, moves)| Details { addresses: addresses(), moves: moves() });
            Overview { revision, details, ..Overview::new(status, bgp.peers) }
        })
    }

    pub(super) fn down_nodes(&self) -> DownNodes {
        DownNodes(self.node.down_nodes().map(|(name, since)| (name.to_string(), self.last.clock.at(since))).collect())
    }

    /// A function that lists the moves.
    pub(super) fn moves(&self) -> impl FnOnce() -> Vec<Move> + use<> {
        let entries = self.node.journal().moves().clone();
        let node = self.args.node_name.clone();
        let origin = self.node.origin().unwrap_or_else(now);
        let clock = self.last.clock;

        let time = move |time: Time| clock.at(origin + time.elapsed());
        let describe = move |entry: Arc<JournalEntry>| Move {
            id: u64::try_from(entry.first_frame.elapsed().as_micros()).unwrap_or(u64::MAX),
            address: entry.address,
            services: entry.services.iter().map(ToString::to_string).collect(),
            epoch: entry.epoch,
            from: entry.from.to_string(),
            to: node.clone(),
            cause: entry.cause,
            last_contact: entry.last_contact.map(time),
            down: entry.down.map(time),
            vacated: entry.vacated.map(time),
            claim: time(entry.claim),
            first_frame: time(entry.first_frame),
            gap_seconds: entry.gap().map(|gap| gap.as_secs_f64()),
        };
        move || entries.into_iter().map(describe).collect()
    }

    /// A function that lists all addresses, or those that this node owns or announces.
    pub(super) fn addresses(&self, all: bool) -> impl FnOnce() -> Vec<AddressStatus> + use<> {
        let plan = Arc::clone(self.node.plan());
        let view = Arc::clone(&self.node.snapshot().view);
        let layer2 = Arc::clone(self.node.links().layer2());
        let in_use: BTreeMap<_, _> = layer2
            .in_use
            .iter()
            .filter_map(|other| Some((other.vip, faults::in_use(&self.node, other.vip)?)))
            .collect();
        let clock = self.last.clock;
        let impairments = self.impairments();
        let without_pod = faults::without_serving_pod(&self.node);

        move || {
            let mut addresses = Vec::new();
            for verdict in &plan.verdicts {
                if !all && !verdict.announce && verdict.owner.as_ref() != Some(&view.me.name) {
                    continue;
                }
                let index = plan.l2.binary_search_by_key(&verdict.address, |announcement| announcement.vip).ok();
                let own = index.and_then(|index| plan.l2.get(index)).filter(|_| is_announced_in_layer2(verdict));
                let conflict = own.and_then(|own| in_use.get(&own.vip));
                let reason = conflict.unwrap_or(&verdict.reason);
                let impairment = match impairments.iter().find(|it| it.scope.contains(verdict.address)) {
                    _ if !verdict.announce => None,
                    Some(own) => Some(own.cause.to_string()),
                    None => without_pod.get(&(verdict.service.clone(), verdict.address)).cloned(),
                };
                addresses.push(AddressStatus {
                    service: verdict.service.to_string(),
                    address: verdict.address,
                    protocol: verdict.protocol,
                    announce: verdict.announce && conflict.is_none(),
                    reason: format!("{}: {reason}", reason.code()),
                    owner: verdict.owner.as_ref().map(ToString::to_string),
                    since: own.and_then(|own| layer2.vips.get(&own.vip)?.first_frame).map(|at| clock.at(at)),
                    epoch: own.and_then(|own| view.claims.get(&own.claim)).map(|held| held.claim.epoch),
                    impairment,
                });
            }
            addresses
        }
    }

    /// The checks that this node fails by its own fault.
    fn impairments(&self) -> Vec<Impairment> {
        let snapshot = self.node.snapshot();
        self.node.confirmed_failures().filter(|found| snapshot.is_fault_of(&snapshot.me, found)).collect()
    }

    /// The status without members, addresses and interfaces.
    fn summary(&self) -> Status {
        let (faults, remarks) = self.faults.iter().cloned().partition(|fault| fault.code.is_fault());
        Status {
            ready: self.ready.get(),
            faults: Some(faults),
            remarks,
            down: self.down_nodes(),
            directory: self.directory(),
            config_stale: self.node.is_stale(),
            problems: self.node.problems().iter().cloned().map(Into::into).collect(),
            connections: self.connections(None),
            ..Status::new(&self.args.node_name)
        }
    }

    fn directory(&self) -> Option<String> {
        let Ok(Location::Directory(path)) = self.args.source.parse() else { return None };
        Some(std::path::absolute(path).ok()?.display().to_string())
    }
}

fn is_announced_in_layer2(verdict: &Verdict) -> bool {
    verdict.protocol == Protocol::Layer2 && verdict.announce
}
