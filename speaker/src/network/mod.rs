//! The one description of a node's network. The [`Node`](crate::Node) derives it, and the checks, the faults, the rings and the avoidance
//! of endpoints read it.

mod local_node;
mod obstacle;
mod uplinks;

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::Gateway;
use ferrolb_gossip::{NodeName, View};
use ferrolb_source::Cluster;

pub use self::local_node::LocalNode;
pub use self::obstacle::Obstacle;
pub(crate) use self::uplinks::{Uplinks, peers};
use crate::excluded_interfaces::ExcludedInterfaces;
use crate::plan::Snapshot;

/// What the kernel and the flags say about the links.
#[derive(Debug, Default)]
pub(crate) struct HostLinks {
    pub(crate) links: Arc<Links>,
    pub(crate) gateways: Arc<Vec<Gateway>>,
    /// The indexes of the links by which the kernel reaches BGP peers outside its subnets.
    pub(crate) to_distant_peers: BTreeSet<u32>,
    /// The interfaces that do not announce.
    pub(crate) excluded: ExcludedInterfaces,
}

/// The description.
#[derive(Debug, Default)]
pub struct Network {
    pub(crate) links: Arc<Links>,
    pub(crate) uplinks: Uplinks,
    /// The node when it last had its gossip address; `None`: it never had.
    pub local: Option<LocalNode>,
}

impl Network {
    pub(crate) fn new(snapshot: &Snapshot, host: &HostLinks, before: &Self) -> Self {
        let uplinks = Uplinks::new(snapshot, host);
        let last = before.local.clone().map(|last| LocalNode { has_lost_link: true, is_unplugged: false, ..last });
        let local = LocalNode::new(snapshot, &host.links, &uplinks).or(last);
        Self { links: Arc::clone(&host.links), uplinks, local }
    }
}

/// Whether the members are no more than the `missing` nodes, so that they may be the ones that are cut off. A node does not count if
/// Kubernetes too has given it up.
pub(crate) fn is_outnumbered<'a>(view: &View, cluster: &Cluster, missing: impl Iterator<Item = &'a NodeName>) -> bool {
    let counts = |name: &&NodeName| match cluster.nodes.get(name.as_str()) {
        Some(node) => node.ready != Some(false),
        None => cluster.nodes.is_empty(),
    };
    missing.filter(counts).count() >= view.members.len()
}
