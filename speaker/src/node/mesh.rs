//! The sessions with other nodes as a whole: whether a new speaker has those that its predecessor could have.
//!
//! Pods do not need these sessions, so a speaker that cannot make them would look healthy, and an update would spread it to all nodes.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_bgp::driver::PeerConfig;
use ferrolb_bgp::session::State;
use ferrolb_fib::plan::Owner;
use ferrolb_gossip::MeshState;

use super::Node;
use crate::plan::{PeerType, Wait, lacks_mesh_password};

/// Maximum number of nodes that a message names.
const MAX_NAMED: usize = 3;

/// The history of the other speakers since this one started.
#[derive(Debug, Default)]
pub(super) struct Mesh {
    /// This speaker has had the sessions that it waited for. A session that fails later does not make it unready.
    joined: bool,
    /// The nodes on which a speaker has run. A node that dies may come back without one.
    speakers_seen: BTreeSet<String>,
}

/// The best state of the sessions with one node.
#[derive(Debug, Clone, Copy, Default)]
struct NodeSessions {
    is_established: bool,
    was_established: bool,
    /// The node has a session with every other. Calico's `BGPPeer` may name a node that has no session in return.
    is_mutual: bool,
}

// === impl Node ===

impl Node {
    /// The sessions that this speaker waits for before it reports that it is ready; `None`: it has had them.
    pub fn awaited_sessions(&self) -> Option<String> {
        if self.mesh.joined {
            return None;
        }
        if self.lacks_password() {
            return Some("the Secret with the password of the sessions between nodes".to_owned());
        }
        if self.lacks_port() {
            return Some("the port of the sessions between nodes, which another process uses".to_owned());
        }
        if self.links.all().is_empty() && !self.plan.bgp.sessions.is_empty() {
            return Some("the list of the node's interfaces".to_owned());
        }

        let view = &self.snapshot.view;
        let mut members = self.sessions_by_node();
        let state = |node: &str| view.facts.get(node).map_or(MeshState::Up, |facts| facts.mesh);
        // While an update changes the source of the sessions, the old speakers may have none.
        members.retain(|node, _| view.members.contains_key(*node) && state(node) != MeshState::Off);
        let has_any = members.values().any(|sessions| sessions.was_established);
        let mut missing = Vec::new();
        for (node, sessions) in members {
            // A node that has no session at all had none with the predecessor either. That proves nothing while this one has none.
            let is_excused = has_any && (state(node) == MeshState::Down || !sessions.is_mutual);
            if !sessions.was_established && !is_excused {
                missing.push(node);
            }
        }
        if missing.is_empty() {
            return None;
        }

        let more = missing.len().saturating_sub(MAX_NAMED);
        missing.truncate(MAX_NAMED);
        let more = if more > 0 { format!(" and {more} more nodes") } else { String::new() };
        Some(format!("its BGP sessions with {}{more}", missing.join(", ")))
    }

    /// The state of the session with a node, with its last error unless it is Established; `None`: there is no such session.
    pub fn session_with(&self, node: &str) -> Option<String> {
        let mut state = None;
        for (_, peer) in self.node_peers().filter(|(name, _)| *name == node) {
            let status = self.sessions.status().peers.get(&peer.name);
            let now = status.map_or(State::Idle, |status| status.session.state);
            if now == State::Established {
                return Some(now.to_string());
            }
            state = Some(match self.sessions.last_error(peer) {
                Some(error) => format!("{now}: {error}"),
                None => now.to_string(),
            });
        }
        state
    }

    /// The numbers of sessions with other nodes that are Established, and that are not. Those that lack their password or port count as down.
    pub fn mesh_sessions(&self) -> (usize, usize) {
        if self.lacks_password() || self.lacks_port() {
            return (0, self.plan.pod_networks.others().filter(|(_, node)| node.is_peer).count());
        }
        let (all, established) = self.sessions.mesh();
        (established, all.saturating_sub(established))
    }

    /// The state of this node's sessions with other nodes.
    pub(super) fn mesh_state(&self) -> MeshState {
        match self.mesh_sessions() {
            (0, 0) => MeshState::Off,
            (0, _) => MeshState::Down,
            (_, _) => MeshState::Up,
        }
    }

    /// Whether a speaker has run on a node since this one started, and since that node was last dead.
    pub(super) fn has_seen_speaker(&self, node: &str) -> bool {
        self.mesh.speakers_seen.contains(node)
    }

    /// Whether a session with a node is Established.
    pub(super) fn has_session_with(&self, node: &str) -> bool {
        let mut peers = self.node_peers().filter(|(name, _)| *name == node);
        peers.any(|(_, peer)| {
            self.sessions.status().peers.get(&peer.name).is_some_and(|it| it.session.state == State::Established)
        })
    }

    /// Updates the history after a change of members or sessions.
    pub(super) fn follow_mesh(&mut self) {
        if !self.mesh.joined && self.waits_for().is_none() {
            self.mesh.joined = self.awaited_sessions().is_none();
        }

        let mut seen = std::mem::take(&mut self.mesh.speakers_seen);
        let sessions = self.sessions_by_node();
        for (node, _) in self.plan.pod_networks.all() {
            let has_session = sessions.get(node).is_some_and(|sessions| sessions.is_established);
            if !seen.contains(node) && (has_session || self.snapshot.view.members.contains_key(node)) {
                seen.insert(node.to_owned());
            }
        }
        seen.retain(|node| self.plan.pod_networks.get(node).is_some() && !self.snapshot.is_dead(node));
        self.mesh.speakers_seen = seen;
    }

    fn lacks_password(&self) -> bool {
        self.plan.kernel.owner != Owner::Bird
            && self.snapshot.routing().is_some_and(|config| lacks_mesh_password(config))
    }

    fn lacks_port(&self) -> bool {
        self.plan.bgp.waits.iter().any(|wait| matches!(wait, Wait::Mesh(_)))
    }

    /// The peers that are nodes, each with the name of its node.
    fn node_peers(&self) -> impl Iterator<Item = (&str, &PeerConfig)> {
        self.sessions.peers().iter().filter_map(|peer| Some((&**self.sessions.node_of(&peer.name)?, peer)))
    }

    fn sessions_by_node(&self) -> BTreeMap<&str, NodeSessions> {
        let mut nodes = BTreeMap::<&str, NodeSessions>::new();
        for (node, peer) in self.node_peers() {
            let sessions = nodes.entry(node).or_default();
            sessions.is_mutual |= self.sessions.type_of(&peer.name) == Some(PeerType::NodeMesh);
            if let Some(status) = self.sessions.status().peers.get(&peer.name) {
                sessions.is_established |= status.session.state == State::Established;
                sessions.was_established |= status.session.established > 0;
            }
        }
        nodes
    }
}
