//! Makes the Pods of a node not ready, as the node lifecycle controller does later.
//!
//! kube-proxy follows the first EndpointSlice that changes at once, and all others a second later (`minSyncPeriod`). So
//! the Pods that clients outside the cluster reach come first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_api::{ConditionReason, ConditionType};
use futures::stream::{self, StreamExt, TryStreamExt};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use tokio::sync::watch;

use super::replacement::has_replacement;
use crate::COMPONENT;
use crate::call::timed;
use crate::clock::now;
use crate::lease::Tenure;

/// Timeout of the calls in each attempt. The first is short: an open connection may lead to an API server on the failed node. The
/// last is shorter than the time by which a Lease outlasts its holder's tenure.
const TIMEOUTS: [Duration; 3] = [Duration::from_millis(800), Duration::from_secs(2), Duration::from_secs(4)];
/// Pause between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Patches in flight at a time.
const CONCURRENCY: usize = 16;

/// The reason why this controller may fail endpoints.
#[derive(Debug, Clone)]
pub(super) enum Authority {
    /// This controller is the leader, as long as its tenure lasts.
    Leader(watch::Receiver<Tenure>),
    /// The leader is on a node that is down. No other controller can be the leader before this time.
    VacantUntil(Instant),
}

/// Result of updating the Pods of a node.
#[derive(Debug, Default)]
pub(super) struct PodUpdate {
    /// Number of Pods that were made not ready.
    pub(super) updated: usize,
    /// Number of Pods that stay ready.
    pub(super) spared: usize,
    /// The error that remained after all attempts, if some Pods could not be updated.
    pub(super) error: Option<String>,
}

// === impl Authority ===

impl Authority {
    fn is_valid(&self) -> bool {
        match self {
            Self::Leader(tenure) => tenure.borrow().is_valid(now()),
            Self::VacantUntil(until) => now() < *until,
        }
    }
}

/// Makes the Pods of one node not ready.
pub(super) struct PodUpdater {
    pub(super) client: Client,
    pub(super) authority: Authority,
    pub(super) node: String,
    /// All nodes that are down, this one included.
    pub(super) down: BTreeSet<String>,
    /// Namespaces with load balancers: their Pods come first.
    pub(super) served: BTreeSet<Arc<str>>,
}

// === impl PodUpdater ===

impl PodUpdater {
    /// Makes the Pods of the node that have a replacement not ready, as long as this controller may.
    pub(super) async fn run(&self) -> PodUpdate {
        let mut update = PodUpdate::default();
        for limit in TIMEOUTS {
            update.error = self.patch_all(limit, &mut update).await.err();
            if update.error.is_none() {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        update
    }

    async fn patch_all(&self, limit: Duration, update: &mut PodUpdate) -> Result<(), String> {
        // From the API server's cache, which has an index of this field.
        let of_node = ListParams::default().fields(&format!("spec.nodeName={}", self.node)).match_any();
        let pods = Api::<Pod>::all(self.client.clone());
        let pods = self.call(format!("list Pods of Node {}", self.node), limit, pods.list(&of_node)).await?;
        let is_served = |pod: &Pod| pod.metadata.namespace.as_deref().is_some_and(|name| self.served.contains(name));
        let (served, others): (Vec<Pod>, Vec<Pod>) = pods.items.into_iter().filter(is_ready).partition(is_served);

        let mut outcome = Ok(());
        update.spared = 0;
        for mut pods in [served, others] {
            let slices = self.slices(&pods, limit).await?;
            update.spared += pods.extract_if(.., |pod| !has_replacement(pod, &slices, &self.down)).count();

            let patches = stream::iter(pods.into_iter().map(|pod| self.patch(pod, limit)));
            for result in patches.buffer_unordered(CONCURRENCY).collect::<Vec<_>>().await {
                update.updated += usize::from(result.is_ok());
                outcome = outcome.and(result);
            }
        }
        outcome
    }

    /// The EndpointSlices in the namespaces of some Pods, from the API server's cache.
    async fn slices(&self, pods: &[Pod], limit: Duration) -> Result<Vec<EndpointSlice>, String> {
        let namespaces: BTreeSet<String> = pods.iter().filter_map(ResourceExt::namespace).collect();
        let lists = stream::iter(namespaces).map(|namespace| async move {
            let slices = Api::<EndpointSlice>::namespaced(self.client.clone(), &namespace);
            let call = format!("list EndpointSlices of namespace {namespace}");
            Ok(self.call(call, limit, slices.list(&ListParams::default().match_any())).await?.items)
        });
        lists.buffer_unordered(CONCURRENCY).try_concat().await
    }

    /// Patches a Pod at its listed version. A Pod that has changed since is checked again in the next attempt: its kubelet may be alive.
    async fn patch(&self, pod: Pod, limit: Duration) -> Result<(), String> {
        let patch = json!({
            "metadata": { "uid": pod.metadata.uid, "resourceVersion": pod.metadata.resource_version },
            "status": { "conditions": [{
                "type": ConditionType::Ready,
                "status": "False",
                "reason": ConditionReason::NodeFailed,
                "message": format!("{COMPONENT}: most speakers report that node {} is unreachable", self.node),
                "lastTransitionTime": Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            }] },
        });
        let (name, namespace) = (pod.name_any(), pod.namespace().unwrap_or_default());
        let params = PatchParams { field_manager: Some(COMPONENT.to_owned()), ..PatchParams::default() };
        let pods = Api::<Pod>::namespaced(self.client.clone(), &namespace);
        let call = format!("patch the status of Pod {namespace}/{name}");
        self.call(call, limit, pods.patch_status(&name, &params, &Patch::Strategic(&patch))).await.map(drop)
    }

    /// Makes a call, if this controller may act.
    async fn call<T>(
        &self,
        call: String,
        limit: Duration,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Result<T, String> {
        if !self.authority.is_valid() {
            return Err("another controller is the leader now".to_owned());
        }
        timed(call, limit, request).await.map_err(|error| ferrolb_daemon::error_chain(&error))
    }
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions
        .into_iter()
        .any(|condition| condition.type_ == ConditionType::Ready.as_str() && condition.status == "True")
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::{Method, Request, Response};
    use kube::client::Body;
    use parking_lot::Mutex;
    use serde_json::Value;

    use super::*;
    use crate::failure::replacement::tests::slice;

    fn pod(namespace: &str) -> Value {
        json!({
            "metadata": { "name": "web", "namespace": namespace, "resourceVersion": "1" },
            "status": { "conditions": [{ "type": ConditionType::Ready, "status": "True" }] },
        })
    }

    /// A client of a mock API server that never answers the first request, and records the paths of patched Pods in `patched`.
    fn client(patched: &Arc<Mutex<Vec<String>>>) -> Client {
        let (patched, calls) = (Arc::clone(patched), Arc::new(Mutex::new(0)));
        let service = tower::service_fn(move |request: Request<Body>| {
            let (patched, calls) = (Arc::clone(&patched), Arc::clone(&calls));
            async move {
                *calls.lock() += 1;
                if *calls.lock() == 1 {
                    std::future::pending::<()>().await;
                }
                let answer = if request.uri().path().ends_with("endpointslices") {
                    let namespace = request.uri().path().rsplit('/').nth(1).unwrap();
                    json!({ "metadata": {}, "items": [slice(namespace, "web", &["n1", "n2"])] })
                } else if request.method() == Method::GET {
                    json!({ "metadata": {}, "items": [pod("kube-system"), pod("shop")] })
                } else {
                    patched.lock().push(request.uri().path().to_owned());
                    pod("any")
                };
                Ok::<_, Infallible>(Response::new(Body::from(serde_json::to_vec(&answer).unwrap())))
            }
        });
        Client::new(service, "default")
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_died_with_the_node_costs_less_than_a_second_and_served_pods_come_first() {
        let patched = Arc::default();
        let start = now();
        let updater = PodUpdater {
            client: client(&patched),
            authority: Authority::VacantUntil(start + Duration::from_secs(15)),
            node: "n1".to_owned(),
            down: ["n1".to_owned()].into(),
            served: BTreeSet::from(["shop".into()]),
        };
        let update = updater.run().await;
        assert_eq!((update.updated, update.error), (2, None));
        assert_eq!(
            *patched.lock(),
            ["shop", "kube-system"].map(|name| format!("/api/v1/namespaces/{name}/pods/web/status"))
        );
        assert!(now() - start < Duration::from_secs(1), "{:?}", now() - start);
    }
}
