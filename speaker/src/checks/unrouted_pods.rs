//! The pods to which this node has no route, and that miss its pings. New connections avoid them, as they avoid those of a sick node.
//!
//! Neither sign is enough alone: the default route may lead to the pods, and policies drop pings. A route covers a block, so a few pods
//! stand for each block. One answer clears it, which keeps a tenant from making others' pods silent with an unused address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_netfilter::echo::Echo;
use ipnet::IpNet;

use super::ping_series::{CONCURRENT, PingSeries, Silence};
use super::pods::{Echoes, PODS};
use super::report::{CheckReport, PodsByNode};
use super::route_samples::block_of;

/// The blocks that have pods without a route, each with those pods and the pings to them.
#[derive(Debug, Default)]
pub(super) struct UnroutedPods(BTreeMap<IpNet, (BTreeSet<IpAddr>, PingSeries)>);

impl UnroutedPods {
    /// Follows the pods without a route, which come by namespace, and adds the silent ones to a report.
    pub(super) fn report(&mut self, mut unrouted: BTreeMap<Arc<str>, PodsByNode>, report: &mut CheckReport) {
        for (pods, _) in self.0.values_mut() {
            pods.clear();
        }
        for &pod in unrouted.values().flat_map(BTreeMap::values).flatten() {
            self.0.entry(block_of(pod)).or_default().0.insert(pod);
        }
        self.0.retain(|_, (pods, _)| !pods.is_empty());

        let is_silent =
            |pod: &IpAddr| self.0.get(&block_of(*pod)).is_some_and(|(_, pings)| pings.silence == Silence::Total);
        for by_node in unrouted.values_mut() {
            for pods in by_node.values_mut() {
                pods.retain(is_silent);
            }
            by_node.retain(|_, pods| !pods.is_empty());
        }
        unrouted.retain(|_, by_node| !by_node.is_empty());
        report.unrouted_pods = unrouted;
    }

    /// The pings that are due.
    pub(super) fn begin(&mut self, now: Instant) -> Vec<Echo> {
        let due =
            self.0.values_mut().map(|(pods, pings)| pings.begin(now, || pods.iter().copied().take(PODS).collect()));
        due.filter(|pings| !pings.is_empty()).take(CONCURRENT).flatten().collect()
    }

    /// Handles the results of a round.
    pub(super) fn handle(&mut self, echoes: &Echoes) {
        for (_, pings) in self.0.values_mut() {
            pings.handle(echoes);
        }
    }
}
