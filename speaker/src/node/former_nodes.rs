//! The Nodes that exist. Gossip forgets the other former members, and the rings, the checks and the faults follow its view.

use std::collections::BTreeSet;

use ferrolb_gossip::{self as gossip, NodeName};

use super::{Node, Output};

impl Node {
    /// Sends gossip the names of the Nodes, if they have changed.
    pub(super) fn publish_node_names(&mut self) {
        let cluster = &self.snapshot.cluster;
        // Plain hosts may have no Node objects, or each only its own. Without the API server, the list lacks the nodes that have joined since.
        let least = if cluster.authoritative { 1 } else { 2 };
        let is_complete = cluster.nodes.len() >= least && self.checks.api_server_failure.is_none();
        let is_same = match &self.known_nodes {
            Some(names) => is_complete && names.iter().map(NodeName::as_str).eq(cluster.nodes.keys()),
            None => !is_complete,
        };
        if is_same {
            return;
        }

        let names: BTreeSet<NodeName> = cluster.nodes.keys().map(|name| name.as_str().into()).collect();
        self.known_nodes = is_complete.then_some(names);
        self.outputs.push_back(Output::Gossip(gossip::Input::Nodes(self.known_nodes.clone())));
    }
}
