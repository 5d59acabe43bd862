//! The cluster as a source of objects and a place for status: the Kubernetes API, or a directory of manifests without any API
//! server.
//!
//! Readers get the latest [`Cluster`] on a `watch` channel: the full state, never single changes. Status and events go to the
//! [`Writer`].
//!
//! | Noun | What it is | From |
//! | --- | --- | --- |
//! | [`Source`] | an open API server or directory: states, writer, refresh | |
//! | [`Cluster`] | Services, endpoints, nodes and configuration at one moment | |
//! | [`Service`], [`Endpoint`], [`Node`] | the parts of these objects that ferrolb uses | `v1`, `discovery.k8s.io/v1` |
//! | [`NodeNetwork`] | the networks that a node is in, which speakers report to the controller | |
//! | [`Component`] | controller, speaker or command line: the reader, and the kinds that it reads | |
//! | [`Writer`], [`Event`], [`ConfigurationState`] | status of Services and pools, events, whether a configuration is in force | Kubernetes, MetalLB |
//! | reflector, transform, store, publisher | the path of an object from a watch to a state (`kubernetes`) | client-go |
//! | manifest, files | the path of an object from a file to a state (`directory`) | |

mod calico;
mod cluster;
mod component;
mod configuration_state;
pub mod directory;
mod endpoint;
mod event;
mod failures;
mod families;
mod hash;
mod interner;
mod kube_proxy;
pub mod kubernetes;
mod location;
mod node_network;
mod object;
pub mod permission;
mod refresh;
mod request;
mod service_status;
mod source;
mod status_objects;
mod writer;

pub use calico::{Block, CalicoNode, StatusRequest};
pub use cluster::{ByKey, Cluster, EndpointChange, Endpoints, SkippedObject, endpoint_changes};
pub use component::Component;
pub use configuration_state::{ConfigurationState, KernelSetting};
pub use directory::open as open_directory;
pub use endpoint::{Endpoint, TopologyHints, project_endpoints};
pub use event::{Event, EventType, WriteError, WriteErrorClass};
pub use families::{Families, Family, FamilyPolicy};
pub use kube_proxy::{Choices, KubeProxy};
pub use kubernetes::open as open_kubernetes;
pub use location::{Location, SourceError, configured_namespace};
pub use node_network::{NetworkCondition, NodeNetwork};
pub use object::{
    Addresses, Age, ClusterIps, Node, ObjectKey, Port, PortNames, Service, TrafficPolicy, Version, ingress,
};
pub use refresh::Refresh;
pub use request::RequestError;
pub use service_status::ServiceStatus;
pub use source::Source;
pub use status_objects::Protocol;
pub use writer::Writer;
