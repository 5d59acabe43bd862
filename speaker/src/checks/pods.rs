//! The pods that stand for all pods of a node.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_source::Cluster;

/// Pods of one node that stand for all.
const PODS: usize = 4;

/// Some ready pods of a node that are outside the host's network, each of another namespace.
pub(super) fn pods_of(cluster: &Cluster, node: &str, is_wanted: impl Fn(IpAddr) -> bool) -> Vec<IpAddr> {
    let mut pods = BTreeMap::new();
    for (key, endpoints) in cluster.endpoints.iter() {
        let ready = endpoints.iter().filter(|it| it.usable && !it.terminating && it.node.as_deref() == Some(node));
        for address in ready.filter_map(|endpoint| endpoint.address) {
            if pods.len() < PODS && is_wanted(address) && !cluster.is_address_of(node, address) {
                pods.entry(&key.namespace).or_insert(address);
            }
        }
    }
    pods.into_values().collect()
}
