//! State of the cluster at one moment.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::{CopyOnWrite, Labels, ObjectRef, Problem, Resources, Scope};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use crate::calico::{Block, StatusRequest};
use crate::endpoint::Endpoint;
use crate::node_network::NodeNetwork;
use crate::object::{Node, ObjectKey, Service};

/// Objects by key. Copies share them, as a state of all objects is published after each change.
pub type ByKey<T> = CopyOnWrite<BTreeMap<ObjectKey, Arc<T>>>;

/// Endpoints by Service. They change all the time, so a changed copy still shares the rest of the map.
pub type Endpoints = OrdMap<ObjectKey, Arc<Vec<Endpoint>>>;

/// The endpoints of one Service in two states; `None`: it has no EndpointSlice.
#[derive(Debug, Clone, Copy)]
pub struct EndpointChange<'a> {
    /// The Service.
    pub service: &'a ObjectKey,
    /// The earlier endpoints.
    pub before: Option<&'a Arc<Vec<Endpoint>>>,
    /// The later endpoints.
    pub after: Option<&'a Arc<Vec<Endpoint>>>,
}

/// The Services whose endpoints differ. The time does not depend on the part that both states share.
pub fn endpoint_changes<'a>(before: &'a Endpoints, after: &'a Endpoints) -> impl Iterator<Item = EndpointChange<'a>> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(service, after) => EndpointChange { service, before: None, after: Some(after) },
        DiffItem::Remove(service, before) => EndpointChange { service, before: Some(before), after: None },
        DiffItem::Update { old: (service, before), new: (_, after) } => {
            EndpointChange { service, before: Some(before), after: Some(after) }
        }
    })
}

/// Services, endpoints, nodes and configuration at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Cluster {
    /// Whether the first read is still in progress; the other fields are meaningless until it ends.
    pub reading: bool,
    /// Services of every type, with the fields that the component uses.
    pub services: ByKey<Service>,
    /// The addresses in the stored statuses of Services that are in no manifest any more; empty with an API server.
    pub vanished: BTreeMap<IpAddr, ObjectKey>,
    /// Endpoints by Service.
    pub endpoints: Endpoints,
    /// Nodes by name.
    pub nodes: BTreeMap<String, Arc<Node>>,
    /// The networks that nodes are in, by name of the node, as far as speakers have reported them. Only the controller uses them.
    pub node_networks: BTreeMap<String, Arc<NodeNetwork>>,
    /// Labels of the known namespaces, by name.
    pub namespaces: BTreeMap<String, Labels>,
    /// Blocks of Pod addresses that Calico has given to nodes, in order; read only where its resources are in force.
    pub blocks: Vec<Block>,
    /// Requests for the status of nodes, in order; read only where Calico's resources are in force.
    pub status_requests: Vec<StatusRequest>,
    /// Counters of pools, from their statuses.
    pub pool_statuses: BTreeMap<ObjectKey, IPAddressPoolStatus>,
    /// Namespace of the configuration.
    pub namespace: String,
    /// The configuration, not yet checked: for [`InForce::offer`](ferrolb_config::InForce::offer).
    pub resources: CopyOnWrite<Resources>,
    /// Problems of objects that cannot be read. Their last valid version stays in this state; see
    /// [`Cluster::is_complete_for_allocation`].
    pub problems: Vec<Problem>,
    /// Problems of what may or may not hold pools: a ConfigMap that may belong to another product, a kind that RBAC forbids. They
    /// count only while a Service has an address that is in no pool.
    pub suspects: Vec<Problem>,
    /// Objects that ferrolb does not use.
    pub skipped: Vec<SkippedObject>,
    /// Whether BGP configuration is missing from this state because it has not been read completely yet.
    pub awaits_bgp: bool,
    /// UIDs of the configuration objects; empty without an API server.
    pub uids: BTreeMap<ObjectRef, String>,
    /// Whether a Service that is missing here is certainly deleted, even if other objects could not be read.
    pub authoritative: bool,
    /// Number of the last [refresh](crate::Refresh::request) that this state is at least as recent as.
    pub refreshed: u64,
}

impl Cluster {
    /// Whether all objects that the controller uses could be read. If not, the configuration in force stays and nothing is
    /// cleaned up, because an address may depend on the unreadable object.
    pub fn is_complete_for_allocation(&self) -> bool {
        !self.reading && self.problems.iter().all(|problem| problem.scope == Scope::Announcement)
    }

    /// Whether this state differs from an earlier one only in the endpoints of Services that it does not have. A speaker reads only
    /// LoadBalancers, but the EndpointSlices of all Services.
    pub fn differs_only_in_unknown_services(&self, before: &Self) -> bool {
        let mut changes = endpoint_changes(&before.endpoints, &self.endpoints).peekable();
        changes.peek().is_some()
            && changes.all(|change| !self.services.contains_key(change.service))
            && Self { endpoints: before.endpoints.clone(), ..self.clone() } == *before
    }

    /// Whether a Node has an address, which its pods in the host's network share.
    pub fn is_address_of(&self, node: &str, address: IpAddr) -> bool {
        self.nodes.get(node).is_some_and(|node| node.addresses().any(|own| own == address))
    }

    /// The endpoints of a Service.
    pub fn endpoints_of(&self, service: &ObjectKey) -> &[Endpoint] {
        self.endpoints.get(service).map_or_default(|endpoints| endpoints.as_slice())
    }
}

/// An object that ferrolb does not use.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SkippedObject {
    /// The object.
    pub object: ObjectRef,
    /// File and document that it is in.
    pub place: String,
    /// Reason, as a sentence.
    pub reason: String,
}

impl fmt::Display for SkippedObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.object, self.place, self.reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_endpoints_without_a_service_is_one_of_unknown_services() {
        let [known, unknown] = ["known", "unknown"].map(|name| ObjectKey::new("default", name));
        let mut before = Cluster::default();
        before.services.insert(known.clone(), Arc::default());
        assert!(!before.differs_only_in_unknown_services(&before));

        let mut after = before.clone();
        after.endpoints.insert(unknown, Arc::default());
        assert!(after.differs_only_in_unknown_services(&before) && before.differs_only_in_unknown_services(&after));
        assert!(!Cluster { awaits_bgp: true, ..after.clone() }.differs_only_in_unknown_services(&before));

        after.endpoints.insert(known, Arc::default());
        assert!(!after.differs_only_in_unknown_services(&before));
    }
}
