//! The blocks of Calico's IPAM.

use ipnet::IpNet;

use crate::plan::Snapshot;

/// The blocks with their nodes. If there is no `BlockAffinity` at all, the podCIDRs of the Nodes are the blocks.
pub(crate) fn all_blocks(snapshot: &Snapshot) -> Vec<(&String, IpNet)> {
    let cluster = &snapshot.cluster;
    let mut blocks: Vec<_> = cluster.blocks.iter().map(|block| (&block.node, block.network)).collect();
    if blocks.is_empty() {
        for (name, node) in &cluster.nodes {
            blocks.extend(node.pod_cidrs.iter().map(|network| (name, *network)));
        }
    }
    blocks
}
