//! The nodes that have just got their first endpoint of a Service with `externalTrafficPolicy: Local`. Their kube-proxy drops the
//! Service's packets until its next sync, so planned moves to them wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_source::{Cluster, Endpoint, ObjectKey, TrafficPolicy};
use serde::{Deserialize, Serialize};

use super::time::Time;

/// The longest wait for kube-proxy, whose default `minSyncPeriod` is 1 s.
pub(super) const PROXY_WITHIN: Duration = Duration::from_secs(2);

/// The nodes of each Service, with the end of the wait.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct FirstEndpoints(BTreeMap<ObjectKey, BTreeMap<Arc<str>, Time>>);

impl FirstEndpoints {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows a change of the cluster. A Service without endpoints has no traffic that could stay where it is.
    pub(super) fn follow(&mut self, now: Time, before: &Cluster, after: &Cluster) {
        for (key, _) in after.services.iter().filter(|(_, it)| it.traffic_policy == TrafficPolicy::Local) {
            let (Some(before), Some(after)) = (before.endpoints.get(key), after.endpoints.get(key)) else { continue };
            if Arc::ptr_eq(before, after) {
                continue;
            }

            let known: BTreeSet<&Arc<str>> = nodes(before).collect();
            for node in nodes(after).filter(|node| !known.is_empty() && !known.contains(node)) {
                self.0.entry(key.clone()).or_default().insert(Arc::clone(node), now + PROXY_WITHIN);
            }
        }
    }

    pub(super) fn expire(&mut self, now: Time) {
        for nodes in self.0.values_mut() {
            nodes.retain(|_, until| now < *until);
        }
        self.0.retain(|_, nodes| !nodes.is_empty());
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.values().flat_map(BTreeMap::values).copied()
    }

    /// The time at which no node waits for a Service any more.
    pub(super) fn last_deadline(&self, service: &ObjectKey) -> Option<Time> {
        self.0.get(service)?.values().copied().max()
    }

    pub(super) fn by_service(&self) -> BTreeMap<ObjectKey, BTreeSet<Arc<str>>> {
        self.0.iter().map(|(key, nodes)| (key.clone(), nodes.keys().cloned().collect())).collect()
    }
}

fn nodes(endpoints: &[Endpoint]) -> impl Iterator<Item = &Arc<str>> {
    endpoints.iter().filter(|endpoint| endpoint.usable).filter_map(|endpoint| endpoint.node.as_ref())
}
