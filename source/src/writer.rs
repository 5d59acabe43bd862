//! Writer of status and events, to an API server or a directory.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::{BGPSessionStatusStatus, NodeNetworkSpec, UnreachableNode};
use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::Kind;
use ferrolb_text::{LONGEST_MESSAGE, excerpt, printable};
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::configuration_state::ConfigurationState;
use crate::directory::status::StatusDirectory;
use crate::event::{Event, WriteError};
use crate::kubernetes::writer::{EventQueue, KubernetesWriter};
use crate::node_network::{NetworkCondition, NodeNetwork};
use crate::object::{ObjectKey, Version};
use crate::service_status::ServiceStatus;
use crate::status_objects::{Protocol, ServiceAnnouncement};

/// Writer of status and events; cheap to clone.
#[derive(Debug, Clone)]
pub struct Writer(Backend);

/// The destination of statuses and events.
#[derive(Debug, Clone)]
enum Backend {
    Nowhere,
    Directory(Arc<StatusDirectory>),
    Kubernetes(Arc<KubernetesWriter>, EventQueue),
}

// === impl Writer ===

impl Writer {
    /// A writer that discards everything.
    pub(crate) const NOWHERE: Self = Self(Backend::Nowhere);

    /// A writer below `PATH/status/`. Removes unfinished files of killed writers there.
    pub fn directory(path: &Path) -> Self {
        let directory = StatusDirectory::new(path);
        directory.sweep();
        Self(Backend::Directory(Arc::new(directory)))
    }

    pub(crate) fn kubernetes(writer: KubernetesWriter, tasks: &TaskTracker, shutdown: CancellationToken) -> Self {
        let writer = Arc::new(writer);
        tasks.spawn(Arc::clone(&writer).keep_node_bgp_status(shutdown.clone()));
        let events = EventQueue::start(Arc::clone(&writer), tasks, shutdown);
        Self(Backend::Kubernetes(writer, events))
    }

    /// Number of writes that may be in flight at a time: 1 for a directory, 16 for an API server.
    pub fn concurrency(&self) -> usize {
        match self.0 {
            Backend::Nowhere | Backend::Directory(_) => 1,
            Backend::Kubernetes(..) => 16,
        }
    }

    /// Locks the directory, so that one controller at a time assigns addresses in it, until the process ends. On an API server a
    /// Lease does that.
    ///
    /// # Errors
    /// Another controller has the lock, or the directory cannot be opened.
    pub fn become_controller(&self) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Directory(directory) => directory.lock("controller"),
            Backend::Nowhere | Backend::Kubernetes(..) => Ok(()),
        }
    }

    /// Writes a Service's addresses (none: they are removed) and annotations, if the Service is still at `version`.
    ///
    /// # Errors
    /// The write failed; the previous status is unchanged.
    pub async fn service_status(
        &self,
        key: &ObjectKey,
        version: &Version,
        status: &ServiceStatus,
    ) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.write_service(key, status),
            Backend::Kubernetes(api, _) => api.write_service(key, version, status).await,
        }
    }

    /// Writes the counters of a pool.
    ///
    /// # Errors
    /// The write failed; the previous status is unchanged.
    pub async fn pool_status(&self, key: &ObjectKey, status: IPAddressPoolStatus) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.write_pool(key, status),
            Backend::Kubernetes(api, _) => api.write_pool(key, status).await,
        }
    }

    /// Writes whether the configuration is in force. With a directory only the log shows that.
    ///
    /// # Errors
    /// The write failed; the previous status is unchanged.
    pub async fn configuration_state(&self, state: &ConfigurationState) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Nowhere | Backend::Directory(_) => Ok(()),
            Backend::Kubernetes(api, _) => api.write_configuration_state(state).await,
        }
    }

    /// Writes that `node` announces a Service: on interfaces `places` by L2 (empty: all), to peers `places` over BGP. By L2 this
    /// replaces the status of another node; over BGP each node has its own.
    ///
    /// # Errors
    /// The write failed; the previous status is unchanged.
    pub async fn announcement(
        &self,
        protocol: Protocol,
        namespace: &str,
        service: &ObjectKey,
        node: &str,
        places: &[String],
    ) -> Result<(), WriteError> {
        let announcement = ServiceAnnouncement { protocol, namespace, service, node };
        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.write_announcement(&announcement, places),
            Backend::Kubernetes(api, _) => api.write_announcement(&announcement, places).await,
        }
    }

    /// Removes the status of [`Writer::announcement`], if it still names `node`.
    ///
    /// # Errors
    /// The status could not be removed.
    pub async fn remove_announcement(
        &self,
        protocol: Protocol,
        namespace: &str,
        service: &ObjectKey,
        node: &str,
    ) -> Result<(), WriteError> {
        let announcement = ServiceAnnouncement { protocol, namespace, service, node };
        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.remove_announcement(&announcement),
            Backend::Kubernetes(api, _) => api.remove_announcement(&announcement).await,
        }
    }

    /// Writes the state of a BGP session, into an object in `namespace`.
    ///
    /// # Errors
    /// The write failed; the previous status is unchanged.
    pub async fn bgp_session(&self, namespace: &str, session: &BGPSessionStatusStatus) -> Result<(), WriteError> {
        // The error may quote the peer's NOTIFICATION.
        let last_error = session.last_error.as_deref().map(|error| excerpt(error, LONGEST_MESSAGE).into_owned());
        let session = BGPSessionStatusStatus { last_error, ..session.clone() };
        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.write_bgp_session(namespace, &session),
            Backend::Kubernetes(api, _) => api.write_bgp_session(namespace, &session).await,
        }
    }

    /// Writes the status of a `CalicoNodeStatus`. In a directory there are none.
    ///
    /// # Errors
    /// The write failed; the previous status is unchanged.
    pub async fn calico_node_status(&self, name: &str, status: &Value) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Nowhere | Backend::Directory(_) => Ok(()),
            Backend::Kubernetes(api, _) => api.write_calico_node_status(name, status).await,
        }
    }

    /// Removes the state of a BGP session.
    ///
    /// # Errors
    /// The status could not be removed.
    pub async fn remove_bgp_session(&self, namespace: &str, node: &str, peer: &str) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.remove_bgp_session(namespace, node, peer),
            Backend::Kubernetes(api, _) => api.remove_bgp_session(namespace, node, peer).await,
        }
    }

    /// Writes the nodes that the speaker of `node` cannot reach, for the controller to act on. A directory has no pods to act
    /// on.
    ///
    /// # Errors
    /// The write failed; the previous report is unchanged.
    pub async fn node_health(&self, node: &str, unreachable: &[UnreachableNode]) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Nowhere | Backend::Directory(_) => Ok(()),
            Backend::Kubernetes(api, _) => api.write_node_health(node, unreachable).await,
        }
    }

    /// Writes the networks that `node` is in, into an object in `namespace`.
    ///
    /// # Errors
    /// The write failed; the previous object is unchanged.
    pub async fn node_network(&self, namespace: &str, node: &str, network: &NodeNetwork) -> Result<(), WriteError> {
        let spec = NodeNetworkSpec::from(network);
        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.write_node_network(&ObjectKey::new(namespace, node), &spec),
            Backend::Kubernetes(api, _) => api.write_node_network(node, &spec).await,
        }
    }

    /// Writes the condition `NetworkUnavailable` of a Node. The Nodes of a directory stay as they are.
    ///
    /// # Errors
    /// The write failed; the previous condition is unchanged.
    pub async fn network_condition(&self, node: &str, condition: &NetworkCondition) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Nowhere | Backend::Directory(_) => Ok(()),
            Backend::Kubernetes(api, _) => api.write_network_condition(node, condition).await,
        }
    }

    /// Keeps a `NodeSummary` of each Node whenever `is_leader`, until the future is dropped. Returns at once where the source was opened
    /// without [summaries](crate::kubernetes::Identity::node_summaries).
    pub async fn keep_node_summaries(self, is_leader: impl Fn() -> bool) {
        if let Backend::Kubernetes(api, _) = self.0 {
            api.keep_node_summaries(is_leader).await;
        }
    }

    /// Removes the status of Services that have been missing for the time `grace`; an API server does so itself.
    ///
    /// # Errors
    /// A file could not be removed.
    pub fn retain_services(&self, grace: Duration, exists: &dyn Fn(&ObjectKey) -> bool) -> Result<(), WriteError> {
        self.retain(Kind::Service, grace, exists)
    }

    /// Removes the status of deleted pools; an API server does so itself.
    ///
    /// # Errors
    /// A file could not be removed.
    pub fn retain_pools(&self, exists: &dyn Fn(&ObjectKey) -> bool) -> Result<(), WriteError> {
        self.retain(Kind::IpAddressPool, Duration::ZERO, exists)
    }

    fn retain(&self, kind: Kind, grace: Duration, exists: &dyn Fn(&ObjectKey) -> bool) -> Result<(), WriteError> {
        match &self.0 {
            Backend::Directory(directory) => directory.retain(kind, grace, exists),
            Backend::Nowhere | Backend::Kubernetes(..) => Ok(()),
        }
    }

    /// Publishes an event, with an excerpt of a long message; on an API server it is queued.
    ///
    /// # Errors
    /// The event is lost.
    pub fn event(&self, event: &Event) -> Result<(), WriteError> {
        let mut event = event.clone();
        event.message = excerpt(&printable(&event.message), LONGEST_MESSAGE).into_owned();
        // Nothing limits the name of an invalid object in a directory.
        if event.object.name.len() > LONGEST_MESSAGE {
            event.object.name = excerpt(&event.object.name, LONGEST_MESSAGE).into();
        }

        match &self.0 {
            Backend::Nowhere => Ok(()),
            Backend::Directory(directory) => directory.append_event(&event),
            Backend::Kubernetes(_, events) => events.send(event),
        }
    }
}
