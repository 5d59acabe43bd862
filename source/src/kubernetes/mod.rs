//! The Kubernetes API as a source: one reflector for each kind, whose objects are transformed as they arrive.
//!
//! An API server that restarts, expires its history (410 Gone), stalls or lacks a CRD only causes delay: the last known objects
//! stay until newer ones are known. An object that cannot be read is reported as a problem and does not affect the others.

mod calico;
pub(crate) mod client;
mod cluster_id;
mod contact;
mod daemon_set;
mod history;
mod identity;
mod node_summaries;
mod node_watch;
mod own_statuses;
mod partial_service;
mod proxy;
mod publisher;
pub mod readyz;
mod reflector;
mod retry;
mod secret;
mod store;
mod transform;
pub(crate) mod writer;

use std::sync::Arc;

pub use calico::resource as calico_resource;
pub use client::{AccessError, client, client_in_context, monitored_client, own_namespace};
pub use contact::LastContact;
pub use daemon_set::OwnDaemonSet;
use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_config::Kind;
pub use identity::Identity;
use kube::Client;
pub use secret::follow_secret;
use store::Store;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use writer::KubernetesWriter;

use crate::cluster::Cluster;
use crate::component::Component;
use crate::refresh::Refresh;
use crate::source::Source;
use crate::writer::Writer;

/// Capacity of the queue of changes: two pages of a list. Reflectors wait while it is full.
const QUEUE_CAPACITY: usize = 1024;

/// The namespace of the configuration: the given one, else that of this pod, else the default.
pub fn namespace(given: Option<String>) -> String {
    given.or_else(own_namespace).unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned())
}

/// Opens the Kubernetes API: watches it until `shutdown`. The first state is [`reading`](Cluster::reading); an API server
/// that cannot be reached is waited for. `namespace` is that of the configuration.
pub fn open(
    client: &Client,
    component: Component,
    identity: Identity,
    namespace: String,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> Source {
    let first = Cluster { reading: true, namespace: namespace.clone(), ..Cluster::default() };
    let (sender, cluster) = tokio::sync::watch::channel(Arc::new(first));
    let (changes, received) = mpsc::channel(QUEUE_CAPACITY);
    let (refresh, requested) = tokio::sync::watch::channel(0);
    let kinds = component.kinds();
    let failures = Arc::default();
    let history = Arc::new(history::History::default());
    let reflector = reflector::Reflector {
        client: client.clone(),
        namespace: namespace.clone(),
        component,
        changes,
        refresh: requested,
        failures: Arc::clone(&failures),
        history: Arc::clone(&history),
        shutdown: shutdown.clone(),
    };
    for kind in &kinds {
        if *kind == Kind::Node && identity.node_summaries && component.runs_on_every_node() {
            tasks.spawn(node_summaries::follow(
                reflector.clone(),
                identity.node.clone(),
                node_summaries::reflect(&reflector, tasks),
            ));
        } else {
            tasks.spawn(reflector.clone().reflect(*kind));
        }
    }
    let writes_summaries = identity.node_summaries && component == Component::Controller;
    let summaries = writes_summaries.then(|| node_summaries::cache(&reflector, tasks));
    let statuses = own_statuses::OwnStatuses::default();
    statuses.follow(&identity, &reflector, tasks);
    drop(reflector);
    let store = Store::new(&namespace, &kinds, |kind| component.needs(kind));
    tasks.spawn(publisher::publish(store, received, sender, shutdown.clone()));
    // Only speakers gossip, so only they have to tell clusters apart.
    let cluster_id = component.runs_on_every_node().then(|| cluster_id::find(client.clone(), tasks, shutdown.clone()));
    let writer = KubernetesWriter::new(client.clone(), namespace, identity, cluster.clone(), statuses, summaries);
    let writer = Writer::kubernetes(writer, tasks, shutdown.clone());
    let refresh = Refresh::new(refresh);
    if kinds.contains(&Kind::Node) {
        tasks.spawn(history.check(client.clone(), refresh.clone(), shutdown));
    }
    Source { cluster, writer, refresh, failures, cluster_id }
}
