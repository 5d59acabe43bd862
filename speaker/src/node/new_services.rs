//! The new Services, which this node announces only when its kube-proxy serves them. Otherwise the node would refuse the first client,
//! or send its packets back to the network. In layer 2, that client just waits a moment longer for the answer to its ARP request.
//!
//! A Service is new from getting addresses at which no Service had a pod until its first endpoint. One that has had clients never waits, since the
//! wait may last longer than kube-proxy takes, and would then prolong an outage.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_source::{Cluster, ObjectKey, Service};
use serde::{Deserialize, Serialize};

use super::first_endpoints::PROXY_WITHIN;
use super::time::Time;
use crate::plan::Snapshot;

/// The longest wait for a test packet to pass. kube-proxy pauses for a second between two syncs, and a change may just miss one.
const SERVED_WITHIN: Duration = Duration::from_secs(5);

/// The new Services, each with the end of its wait; `None`: it has had no endpoint yet.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct NewServices(BTreeMap<ObjectKey, Option<Time>>);

impl NewServices {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows a change of the cluster. The Services that a starting speaker finds are not new.
    pub(super) fn follow(&mut self, now: Time, snapshot: &Snapshot, after: &Cluster) {
        if snapshot.config.is_none() || !snapshot.host.observes_proxy {
            self.0.clear();
            return;
        }

        let before = &snapshot.cluster.services;
        let known = LazyCell::new(|| {
            let served = before.iter().filter(|(key, _)| has_pod(&snapshot.cluster, key));
            served.flat_map(|(_, service)| &service.ingress).collect::<BTreeSet<&IpAddr>>()
        });
        for (key, service) in after.services.iter().filter(|(_, service)| !service.ingress.is_empty()) {
            let has_changed = before.get(key).is_none_or(|earlier| earlier.ingress != service.ingress);
            if has_changed && service.ingress.iter().all(|address| !known.contains(address)) {
                self.0.insert(key.clone(), None);
            }
        }

        self.0.retain(|key, _| after.services.get(key).is_some_and(|service| !service.ingress.is_empty()));
        for (key, until) in &mut self.0 {
            if has_pod(after, key) {
                // Without a test packet the wait always runs out, so it must be short.
                let is_tested = after.services.get(key).is_some_and(|service| gets_test_packets(service));
                until.get_or_insert(now + if is_tested { SERVED_WITHIN } else { PROXY_WITHIN });
            }
        }
    }

    /// Ends the wait for Services that kube-proxy serves.
    pub(super) fn served(&mut self, services: &BTreeSet<ObjectKey>) {
        self.0.retain(|key, until| until.is_none() || !services.contains(key));
    }

    /// The Services whose wait has run out.
    pub(super) fn expired(&self, now: Time) -> BTreeSet<ObjectKey> {
        self.0.iter().filter(|(_, until)| until.is_some_and(|until| until <= now)).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, until| until.is_none_or(|until| now < until));
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.values().flatten().copied()
    }

    pub(super) fn waiting(&self) -> BTreeSet<ObjectKey> {
        self.0.iter().filter(|(_, until)| until.is_some()).map(|(key, _)| key.clone()).collect()
    }
}

fn gets_test_packets(service: &Service) -> bool {
    let is_for_kube_proxy = !service.port_names.is_empty();
    is_for_kube_proxy && !service.has_source_ranges && service.ports.iter().any(|port| port.protocol != "SCTP")
}

fn has_pod(cluster: &Cluster, service: &ObjectKey) -> bool {
    cluster.endpoints_of(service).iter().any(|endpoint| endpoint.usable)
}
