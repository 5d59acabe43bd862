//! The results of the dry runs as passes and failures: for single ports, and for all addresses of a family.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_gossip::{Check, ImpairmentCause, Scope, View};
use ferrolb_source::ObjectKey;

use super::DryRuns;
use super::filter::{DropPoint, State};
use super::targets::Target;
use super::translation::{SETTLES_IN, StepResult};
use crate::checks::report::{CheckReport, FailedRun, Failure, passes_elsewhere};

/// Number of the ports that a node names as failed, and of those that it names as passed.
const MAX_PORTS: usize = 64;

impl DryRuns {
    /// Adds the results to a report that has those of the routes.
    ///
    /// A step passes in a family if it passes for any port. Gossip has no room for the passes of all ports, so a port gets a pass of its
    /// own only while it fails on another member.
    pub(in crate::checks) fn report(&self, now: Instant, view: &View, report: &mut CheckReport) {
        let max_passes = report.passes.len() + MAX_PORTS;
        let mut failed = Vec::new();
        let mut working = BTreeSet::new();
        for (packet, entry) in &self.entries {
            // An earlier drop says nothing about the pods' traffic: this packet arrives at the wrong interface for `rp_filter`.
            if let (Target::Pods(network), Some(DropPoint::AfterRouting)) = (&entry.target, entry.filter.drop_point()) {
                report.filtered_pods.push(*network);
            }
            let Some((service, port)) = entry.target.service_port(*packet) else { continue };
            report.is_refused |= matches!(entry.filter.state, State::Refusing(_));

            let family = Scope::family_of(packet.destination);
            for (cause, result) in [
                (ImpairmentCause::NOT_TRANSLATED, entry.translation),
                (ImpairmentCause::FILTERED, entry.filter.result()),
            ] {
                match result {
                    StepResult::Unknown => {}
                    StepResult::Failed(failure) => {
                        failed.push((family, FailedRun { service: service.clone(), port, failure }));
                    }
                    StepResult::Passed => {
                        working.insert((cause, family));
                        if !self.failed_elsewhere.contains_key(&(cause, port)) || report.passes.len() >= max_passes {
                            continue;
                        }
                        // A packet to a pod without a route takes the default route, and meets other filters than a client's would.
                        if cause != ImpairmentCause::FILTERED || !entry.target.has_endpoint_on(&report.unrouted_nodes) {
                            report.passes.insert((cause, port));
                        }
                    }
                }
            }
        }

        let is_starting = self.started.is_none_or(|at| now < at + SETTLES_IN);
        report.passes.extend(&working);
        add_failures(failed, &working, is_starting, view, report);
    }

    /// For each tried address of some Services, whether kube-proxy translates all its ports.
    pub(in crate::checks) fn translations(
        &self,
        services: &BTreeSet<ObjectKey>,
    ) -> BTreeMap<(&ObjectKey, IpAddr), bool> {
        let mut addresses = BTreeMap::new();
        for (packet, entry) in &self.entries {
            if let Target::Service(key, _) = &entry.target
                && services.contains(key)
            {
                *addresses.entry((key, packet.destination)).or_insert(true) &= entry.translation == StepResult::Passed;
            }
        }
        addresses
    }
}

/// Adds the failed ports, each with its family. `working` are the steps that some port of a family passes.
fn add_failures(
    mut failed: Vec<(Scope, FailedRun)>,
    working: &BTreeSet<Check>,
    is_starting: bool,
    view: &View,
    report: &mut CheckReport,
) {
    // Namespaces and families take turns, so that the failures of one cannot hide those of another.
    let mut counts = BTreeMap::<_, usize>::new();
    failed.sort_by_cached_key(|(family, run)| {
        let count = counts.entry((*family, Arc::clone(&run.service.namespace))).or_default();
        *count += 1;
        *count
    });

    for (family, run) in failed.into_iter().take(MAX_PORTS) {
        // The whole family fails if no port passes here while this port passes on another node, since a broken Service cannot cause
        // both. A speaker that starts assumes that the port passes elsewhere, so that it draws no traffic before the others have answered.
        let of_family = (run.check().0, family);
        if !working.contains(&of_family) && (is_starting || passes_elsewhere(view, run.check())) {
            report.failures.insert(of_family);
        } else if matches!(run.failure, Failure::NoEndpoint(_)) {
            // kube-proxy does translate, if only to a former pod. It may be as slow on all nodes.
            report.passes.insert(of_family);
        }
        report.failures.insert(run.check());
        report.failed_runs.push(run);
    }
}
