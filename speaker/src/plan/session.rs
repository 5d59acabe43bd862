//! BGP sessions of this node.

use std::fmt;
use std::sync::Arc;

use ferrolb_bgp::rib::{Policy, RouteSet};
use ferrolb_config::Peer;

/// The type of a BGP peer, in Calico's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerType {
    /// All nodes are peers of each other.
    NodeMesh,
    /// A `BGPPeer` for some nodes.
    NodePeer,
    /// A `BGPPeer` for all nodes.
    GlobalPeer,
}

/// A BGP session of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// The peer and the parameters of the session. While this stays equal, the session stays up.
    pub peer: Arc<Peer>,
    /// All routes to advertise. The peers of an update group share one set, and a plan shares with the one before it what has not
    /// changed.
    pub routes: Arc<RouteSet>,
    /// Name of the peer's node; `None`: the peer is a router.
    pub node: Option<Arc<str>>,
    /// The type of the peer.
    pub peer_type: PeerType,
    /// Import and export policy: which received routes are used, and whether learned routes are re-advertised to the peer.
    pub policy: Policy,
}

// === impl PeerType ===

impl fmt::Display for PeerType {
    /// Formats the type as `calicoctl node status` does.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NodeMesh => "node-to-node mesh",
            Self::NodePeer => "node specific",
            Self::GlobalPeer => "global",
        })
    }
}
