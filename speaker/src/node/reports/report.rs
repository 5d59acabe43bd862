//! The objects that a node writes to the API server or directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_api::v1alpha1::BGPSessionStatusStatus;
use ferrolb_gossip::NodeName;
use ferrolb_source::{ConfigurationState, Event, NodeNetwork, ObjectKey, Protocol};

use crate::checks::reachability::Unreachable;

/// A status object or event to write.
#[derive(Debug, Clone)]
pub enum Report {
    /// Writes an event.
    Event(Event),
    /// Writes the status of a Service that this node announces.
    Announced {
        /// The namespace of status objects.
        namespace: Arc<str>,
        /// The Service and the protocol.
        key: Key,
        /// Names of the interfaces (L2) or of the peers (BGP).
        via: Arc<[String]>,
    },
    /// Removes the status of a Service that this node no longer announces.
    Withdrawn {
        /// The namespace of status objects.
        namespace: Arc<str>,
        /// The Service and the protocol.
        key: Key,
    },
    /// Writes the status of a BGP session.
    Session {
        /// The namespace of status objects.
        namespace: Arc<str>,
        /// The status.
        session: Arc<BGPSessionStatusStatus>,
    },
    /// Removes the status of a BGP session that is no longer configured.
    SessionGone {
        /// The namespace of status objects.
        namespace: Arc<str>,
        /// Name of the peer.
        peer: String,
    },
    /// Writes whether the configuration is in force on this node.
    State(ConfigurationState),
    /// Writes the nodes whose machines are dead.
    Health(BTreeMap<NodeName, Unreachable>),
    /// Writes the networks that this node is in.
    Network {
        /// The namespace of status objects.
        namespace: Arc<str>,
        /// The networks.
        network: NodeNetwork,
    },
}

/// A Service and the protocol that announces it.
pub type Key = (ObjectKey, Protocol);
