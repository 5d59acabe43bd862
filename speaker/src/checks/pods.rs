//! Echo requests to the pods of other nodes, which several checks send.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_netfilter::echo::{Echo, EchoResult};
use ferrolb_source::Cluster;

/// Interval of the requests to a silent pod. Linux sends one ICMP error a second to each host (`icmp_ratelimit` in `icmp(7)`).
pub(super) const ECHO_INTERVAL: Duration = Duration::from_secs(1);
/// Number of the pods that stand for all pods of their node.
pub(super) const PODS: usize = 4;

/// The echo requests of a round, with their results.
pub type Echoes = BTreeMap<Echo, EchoResult>;

/// Some ready pods of a node that are outside the host's network. Each is of another namespace, since a tenant may write any address into
/// its own EndpointSlices.
pub(super) fn pods_of(cluster: &Cluster, node: &str, is_wanted: impl Fn(IpAddr) -> bool) -> Vec<IpAddr> {
    let mut pods = BTreeMap::new();
    for (key, endpoints) in &cluster.endpoints {
        if pods.len() == PODS {
            break;
        }
        if pods.contains_key(&key.namespace) {
            continue;
        }

        let ready = endpoints.iter().filter(|it| it.usable && !it.terminating && it.node.as_deref() == Some(node));
        let mut addresses = ready.filter_map(|endpoint| endpoint.address);
        if let Some(address) = addresses.find(|it| is_wanted(*it) && !cluster.is_address_of(node, *it)) {
            pods.insert(&key.namespace, address);
        }
    }
    pods.into_values().collect()
}
