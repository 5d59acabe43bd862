//! Reflectors: one for each kind lists its objects and watches them, from the start again after a failure or a refresh.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::NodeNetwork;
use ferrolb_config::{Kind, KindOrigin};
use futures::StreamExt;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, PartialObjectMeta};
use kube::core::Status;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::calico;
use super::history::History;
use super::partial_service::PartialService;
use super::retry::{self, INITIAL_BACKOFF, MAX_SERVER_BACKOFF, jittered, retrying};
use super::store::Change;
use super::transform::{self, Object};
use crate::component::Component;
use crate::failures::Failures;
use crate::interner::Interner;

/// Timeout of a watch in seconds. Random, as in client-go, so that thousands of watches that begin together do not end together.
const WATCH_SECONDS: RangeInclusive<u32> = 300..=600;
/// Maximum backoff after a failure without an answer from the API server.
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// Delay before a kind that the API server does not know is listed again.
const UNKNOWN_KIND_RETRY: Duration = Duration::from_secs(2);
/// Delay before an unknown or forbidden kind of another product is listed again; it may never be installed.
const FOREIGN_KIND_RETRY: Duration = Duration::from_secs(300);
/// Objects on a page of a list. A page is in memory as text and as objects.
const PAGE_SIZE: u32 = 200;
/// Label selector for the EndpointSlices of Services that are not headless, the same as kube-proxy's.
const SLICE_SELECTOR: &str = "kubernetes.io/service-name,!service.kubernetes.io/headless";

/// Reflector of any kind; all kinds share the fields. Objects are reduced to `T`.
#[derive(Clone)]
pub(super) struct Reflector<T = Object> {
    pub(super) client: Client,
    pub(super) namespace: String,
    /// The component that the objects are for.
    pub(super) component: Component,
    /// Changes for the store. When the queue is full, reflectors wait, and the API server with them.
    pub(super) changes: mpsc::Sender<(Kind, Change<T>)>,
    /// Number of the last refresh: all kinds are listed again when it rises.
    pub(super) refresh: watch::Receiver<u64>,
    pub(super) failures: Arc<Failures>,
    pub(super) history: Arc<History>,
    pub(super) shutdown: CancellationToken,
}

/// The form of a reflector's list request. If an API server rejects one form, the reflector falls back to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    /// A watch that begins with all objects, from the API server's cache (Kubernetes 1.32 and, by default, 1.34).
    StreamingList,
    /// A list from the cache, then a watch. Services by type (1.31).
    ListByType,
    /// A list from the cache, then a watch.
    List,
    /// A paginated list of the most recent state, then a watch: for components with few replicas.
    RecentList,
}

// === impl Request ===

impl Request {
    fn first(component: Component) -> Self {
        if component.runs_on_every_node() { Self::StreamingList } else { Self::RecentList }
    }

    /// The fallback after an error answer to the list; `None`: the error has another cause, or no fallback is left.
    fn after(self, error: Option<&Status>) -> Option<Self> {
        let code = error?.code;
        match self {
            // A plain list would get these answers, too. Others are 422 where the feature is off, and 500 where etcd cannot
            // report the progress of a watch (Kubernetes 1.34, `Watch` in apiserver/pkg/storage/cacher/cacher.go).
            Self::StreamingList if ![401, 403, 404, 410, 429].contains(&code) => Some(Self::ListByType),
            // BadRequest or Invalid: a field that cannot be selected by.
            Self::ListByType if [400, 422].contains(&code) => Some(Self::List),
            Self::StreamingList | Self::ListByType | Self::List | Self::RecentList => None,
        }
    }

    pub(super) fn config(self) -> watcher::Config {
        let config = watcher::Config::default().timeout(rand::random_range(WATCH_SECONDS));
        match self {
            Self::StreamingList => config.streaming_lists(),
            // The cache has no pages: with a limit, the list would be read from etcd.
            Self::ListByType | Self::List => watcher::Config { page_size: None, ..config }.any_semantic(),
            Self::RecentList => config.page_size(PAGE_SIZE),
        }
    }
}

// === impl Reflector ===

impl Reflector {
    /// Reflects one kind until shutdown.
    #[expect(clippy::wildcard_enum_match_arm, reason = "custom resources of all kinds are followed alike")]
    pub(super) async fn reflect(self, kind: Kind) {
        let client = retrying(&self.client);
        match kind {
            Kind::Service => {
                let api = Api::<PartialService>::all(client);
                let component = self.component;
                let used = move |request: Request| {
                    let by_type = [Request::StreamingList, Request::ListByType].contains(&request);
                    // Calico announces the other types, too.
                    let selects = by_type && component == Component::Speaker;
                    if selects { request.config().fields("spec.type=LoadBalancer") } else { request.config() }
                };
                self.run(kind, api, used, |object| Some(transform::service(&object.0, component))).await;
            }
            Kind::EndpointSlice => {
                let api = Api::<EndpointSlice>::all(client);
                let mut interner = Interner::default();
                let used = |request: Request| request.config().labels(SLICE_SELECTOR);
                self.run(kind, api, used, |object| transform::slice(&object, &mut interner)).await;
            }
            Kind::Node => self.reflect_nodes(None).await,
            Kind::Namespace => {
                let api = Api::<PartialObjectMeta<core::Namespace>>::all(client);
                let labels = |object: PartialObjectMeta<core::Namespace>| object.metadata.labels.unwrap_or_default();
                let stored = |object| Object::Namespace(Box::new(labels(object).into()));
                self.run(kind, api, Request::config, |object| Some(stored(object))).await;
            }
            Kind::NodeNetwork => {
                let api = Api::<NodeNetwork>::namespaced(client, &self.namespace);
                let stored = |object: NodeNetwork| Object::Network(Arc::new((&object.spec).into()));
                self.run(kind, api, Request::config, |object| Some(stored(object))).await;
            }
            Kind::ConfigMap => {
                let api = Api::<core::ConfigMap>::namespaced(client, &self.namespace);
                // MetalLB before 0.13 read one of any name.
                let others = |request: Request| request.config().fields("metadata.name!=kube-root-ca.crt");
                self.run(kind, api, others, |object| transform::config_map(&object)).await;
            }
            Kind::Secret => {
                let api = Api::<core::Secret>::namespaced(client, &self.namespace);
                // Helm stores its releases in the same namespace, up to a megabyte each.
                let others = |request: Request| request.config().fields("type!=helm.sh/release.v1");
                let component = self.component;
                self.run(kind, api, others, |object| Some(transform::secret(&object, component))).await;
            }
            _ if kind.is_calico() => {
                let shutdown = self.shutdown.clone();
                // If the API group disappears, Calico may have moved to the other one.
                while !shutdown.is_cancelled() && !self.changes.is_closed() {
                    let resource = calico::resource(&client, kind).await;
                    let api: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
                    let read = |object: DynamicObject| match kind {
                        Kind::CalicoBlockAffinity => transform::block(&object),
                        Kind::CalicoNodeStatus => transform::status_request(&object),
                        _ => Some(transform::custom(kind, &object, false)),
                    };
                    self.clone().run(kind, api, Request::config, read).await;
                }
            }
            _ => {
                let (info, counters) = (kind.info(), self.component.uses_pool_counters());
                let api = |version: &&str| -> Api<DynamicObject> {
                    let gvk = GroupVersionKind::gvk(info.group, version, info.kind);
                    let resource = ApiResource::from_gvk_with_plural(&gvk, info.plural);
                    if info.namespaced {
                        Api::namespaced_with(client.clone(), &self.namespace, &resource)
                    } else {
                        Api::all_with(client.clone(), &resource)
                    }
                };
                // The CRDs of ferrolb serve the first version; that of another product may serve any.
                let versions = if info.origin == KindOrigin::Foreign { info.versions.len() } else { 1 };
                let apis = info.versions.iter().take(versions).map(api).collect();
                let read = |object| Some(transform::custom(kind, &object, counters));
                self.run_versions(kind, apis, Request::config, read).await;
            }
        }
    }

    /// Reflects the Node of this name, or all Nodes, until shutdown.
    pub(super) async fn reflect_nodes(self, name: Option<&str>) {
        let api = Api::<core::Node>::all(retrying(&self.client));
        let history = Arc::clone(&self.history);
        let read = |object: core::Node| {
            history.observe(&object.metadata);
            Some(transform::node(&object))
        };
        let fields = name.map(|name| format!("metadata.name={name}"));
        let config = |request: Request| watcher::Config { field_selector: fields.clone(), ..request.config() };
        self.run(Kind::Node, api, config, read).await;
    }
}

impl<T> Reflector<T> {
    /// A reflector with the same fields that sends its changes elsewhere.
    pub(super) fn with_changes<U>(&self, changes: mpsc::Sender<(Kind, Change<U>)>) -> Reflector<U> {
        Reflector {
            client: self.client.clone(),
            namespace: self.namespace.clone(),
            component: self.component,
            changes,
            refresh: self.refresh.clone(),
            failures: Arc::clone(&self.failures),
            history: Arc::clone(&self.history),
            shutdown: self.shutdown.clone(),
        }
    }

    /// Reflects one kind until shutdown, or a Calico kind until its API group is gone. `config` builds the watch for a form of request.
    pub(super) async fn run<K>(
        self,
        kind: Kind,
        api: Api<K>,
        config: impl Fn(Request) -> watcher::Config + Send,
        transform: impl FnMut(K) -> Option<T> + Send,
    ) where
        K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
    {
        self.run_versions(kind, vec![api], config, transform).await;
    }

    /// Reflects one kind in any of its versions, one for each of `apis`. The kind is unknown only if none of them is served.
    async fn run_versions<K>(
        mut self,
        kind: Kind,
        mut apis: Vec<Api<K>>,
        config: impl Fn(Request) -> watcher::Config + Send,
        mut transform: impl FnMut(K) -> Option<T> + Send,
    ) where
        K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
    {
        let mut pause = INITIAL_BACKOFF;
        let mut request = Request::first(self.component);
        // Versions that were not found since the last success.
        let mut not_found = 0;
        while let Some(api) = apis.first().cloned() {
            let refresh = *self.refresh.borrow_and_update();
            let mut events = std::pin::pin!(watcher(api, config(request)));
            // An error of the watch after the list says nothing about the form of the list.
            let mut is_listed = false;
            loop {
                let event = tokio::select! {
                    biased;
                    () = self.shutdown.cancelled() => return,
                    changed = self.refresh.changed() => if changed.is_err() { return } else { break },
                    event = events.next() => event,
                };
                let Some(event) = event else { break };
                let change = match event {
                    Ok(event) => {
                        // The start of a list does not count as a success.
                        if !matches!(event, Event::Init) {
                            (pause, not_found) = (INITIAL_BACKOFF, 0);
                        }
                        is_listed = !matches!(event, Event::Init | Event::InitApply(_));
                        change(event, refresh, &mut transform)
                    }
                    Err(error) => {
                        if !is_listed && let Some(next) = request.after(status(&error)) {
                            tracing::debug!(kind = kind.info().plural, %error, ?next, "list request rejected; trying another form");
                            request = next;
                            break;
                        }
                        let (change, wait) = self.failed(kind, &error, &mut pause);
                        // After 410 (Gone) the watcher lists again.
                        is_listed &= status(&error).is_none_or(|status| status.code != 410);
                        let unknown = matches!(change, Some(Change::Unknown));
                        if unknown {
                            apis.rotate_left(1);
                            not_found = (not_found + 1) % apis.len();
                            if not_found > 0 {
                                break;
                            }
                        }
                        if let Some(change) = change
                            && self.changes.send((kind, change)).await.is_err()
                        {
                            return;
                        }
                        tokio::select! {
                            biased;
                            () = self.shutdown.cancelled() => return,
                            // The objects of an unknown kind were dropped, so a new list is needed.
                            () = tokio::time::sleep(wait) => match (unknown, kind.is_calico()) {
                                (true, true) => return,
                                (true, false) => break,
                                (false, _) => continue,
                            },
                        }
                    }
                };
                if let Some(change) = change
                    && self.changes.send((kind, change)).await.is_err()
                {
                    return;
                }
            }
        }
    }

    /// The change that a failure means for the kind, and the pause after it.
    fn failed(&self, kind: Kind, error: &watcher::Error, pause: &mut Duration) -> (Option<Change<T>>, Duration) {
        let status = status(error);
        let is_foreign = kind.info().origin == KindOrigin::Foreign;
        if kind.info().origin != KindOrigin::Kubernetes && status.is_some_and(|status| status.code == 404) {
            return (Some(Change::Unknown), if is_foreign { jittered(FOREIGN_KIND_RETRY) } else { UNKNOWN_KIND_RETRY });
        }
        // With 410 (Gone) the API server asks for a new list.
        if status.is_some_and(|status| status.code == 410) {
            return (None, Duration::ZERO);
        }
        // A masqueraded connection is reset when it changes its link. The watch resumes at once, or else fails again.
        let cause = describe(error);
        let is_one_reset = *pause == INITIAL_BACKOFF && cause == std::io::ErrorKind::ConnectionReset.to_string();
        self.failures.add((!is_foreign && !is_one_reset).then_some(cause));
        if kind == Kind::EndpointSlice && status.is_some_and(|status| status.code != 429) {
            self.failures.add_refusal();
        }
        let wait = jittered(*pause);
        let longest = if status.is_some() { MAX_SERVER_BACKOFF } else { MAX_BACKOFF };
        *pause = (*pause * 2).min(longest);
        let plural = kind.info().plural;
        if status.is_some_and(|status| status.code == 403) {
            tracing::error!(kind = plural, error = error as &dyn std::error::Error, "not allowed to watch; check RBAC");
            return (Some(Change::Denied), if is_foreign { jittered(FOREIGN_KIND_RETRY) } else { wait });
        }
        tracing::warn!(kind = plural, error = error as &dyn std::error::Error, ?wait, "watch failed");
        self.history.interrupted();
        (None, wait)
    }
}

/// The message of the API server, or else the root cause of the error.
fn describe(error: &watcher::Error) -> String {
    if let Some(status) = status(error) {
        return format!("the API server answers {}: {}", status.code, status.message);
    }
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// The answer of the API server; `None`: there was none.
fn status(error: &watcher::Error) -> Option<&Status> {
    match error {
        watcher::Error::InitialListFailed(error)
        | watcher::Error::WatchStartFailed(error)
        | watcher::Error::WatchFailed(error) => retry::status(error),
        watcher::Error::WatchError(status) => Some(status),
        watcher::Error::NoResourceVersion => None,
    }
}

fn change<K: Resource, T>(
    event: Event<K>,
    refresh: u64,
    transform: &mut impl FnMut(K) -> Option<T>,
) -> Option<Change<T>> {
    let key = |object: &K| transform::key(object.meta());
    Some(match event {
        Event::Init => Change::Begin(refresh),
        Event::InitApply(object) => Change::Listed(key(&object), transform(object)?),
        Event::InitDone => Change::Complete,
        Event::Apply(object) => {
            let key = key(&object);
            transform(object).map_or(Change::Gone(key.clone()), |stored| Change::Applied(key, stored))
        }
        Event::Delete(object) => Change::Gone(key(&object)),
    })
}

#[cfg(test)]
#[path = "reflector_tests.rs"]
mod tests;
