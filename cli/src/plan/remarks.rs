//! What a plan does not show: unknown names, what it has left out, and why it is empty.

use ferrolb_source::Cluster;
use ferrolb_speaker::plan::{Strategy, assumed_release, competing_pools, distributes_routes, has_peers, unused_source};
use ferrolb_speaker::{NodePlan, Snapshot};
use strsim::levenshtein;

use crate::output::{Failure, remark};

/// Number of Nodes that a message suggests.
const SUGGESTED: usize = 5;

/// Refuses a node that has no Node object, and warns of members that have none. Without any Node objects, every name is a plain host.
pub(super) fn check_names(cluster: &Cluster, node: &str, members: &[String]) -> Result<(), Failure> {
    let is_unknown = |name: &str| !cluster.nodes.is_empty() && !cluster.nodes.contains_key(name);
    // A speaker may run where there is no Node object; `--members` says that this is meant.
    if is_unknown(node) && !members.iter().any(|member| member == node) {
        return Err(Failure::BadInput(format!("--node: {}", no_such_node(cluster, node))));
    }
    for member in members.iter().filter(|member| is_unknown(member)) {
        remark(format_args!("warning: --members: {}", no_such_node(cluster, member)));
    }
    Ok(())
}

fn no_such_node(cluster: &Cluster, name: &str) -> String {
    let wanted = name.to_lowercase();
    let mut names: Vec<&str> = cluster.nodes.keys().map(String::as_str).collect();
    // The host names count first, since the domain is often left out or added.
    names.sort_by_cached_key(|name| (levenshtein(host_name(name), host_name(&wanted)), levenshtein(name, &wanted)));
    names.truncate(SUGGESTED);
    format!("there is no Node {name:?}; the nearest names are {}", names.join(", "))
}

fn host_name(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

/// Sentences about what is in the manifests and has no row in the plan.
pub(super) fn omissions(snapshot: &Snapshot, plan: &NodePlan) -> Vec<String> {
    let Snapshot { cluster, options, .. } = snapshot;
    let mut sentences = Vec::new();

    let services = cluster.services.iter().filter(|(_, service)| service.is_ours(options.class.as_deref()));
    let mut pending = services.filter(|(_, service)| service.ingress.is_empty());
    if let Some((first, _)) = pending.next() {
        sentences.push(format!(
            "{} Services have no address yet, such as {first}; `ferrolb-controller --source dir=PATH --once` assigns addresses",
            pending.count() + 1
        ));
    }

    if !plan.owners.is_empty() && snapshot.view.members.len() > 1 && options.strategy == Strategy::Balanced {
        sentences.push(
            "the nodes' subnets are not known here; speakers elect the nodes in an address's subnet first".to_owned(),
        );
    }
    sentences.extend(plan.bgp.disabled.iter().map(|peer| format!("{peer} is disabled by its BGPPeerOptions")));
    for (peer, _) in plan.bgp.sessions.iter().filter(|(_, session)| session.peer.options.drain) {
        sentences
            .push(format!("{peer} is drained by its BGPPeerOptions, and receives all routes with GRACEFUL_SHUTDOWN"));
    }
    sentences.extend(unused_source(snapshot));
    sentences.extend(assumed_release(snapshot));
    sentences.extend(competing_pools(snapshot).iter().map(ToString::to_string));

    for (name, node) in plan.pod_networks.all() {
        sentences.extend(node.faults.iter().map(|fault| format!("Node {name}: {fault}")));
    }

    let Some(config) = &snapshot.config else { return sentences };
    if cluster.nodes.is_empty() && config.route_distribution.is_some() {
        sentences.push("routeDistribution creates no routes: there are no Node objects".to_owned());
    }
    if cluster.nodes.is_empty() && config.peers.values().any(|peer| !peer.node_selectors.is_empty()) {
        sentences
            .push("there are no Node objects, so the nodeSelectors of BGPPeers see a node without labels".to_owned());
    }
    sentences
}

/// Sentences about why a plan has no Service, no session and no route.
pub(super) fn why_empty(snapshot: &Snapshot) -> Vec<String> {
    let Snapshot { cluster, me, options, .. } = snapshot;
    let mut sentences = Vec::new();

    let class = options.class.as_deref();
    if !cluster.services.values().any(|service| service.load_balancer) {
        sentences.push("there is no Service of type LoadBalancer".to_owned());
    } else if !cluster.services.values().any(|service| service.is_ours(class)) {
        sentences.push(match class {
            Some(class) => format!("no Service of type LoadBalancer has loadBalancerClass {class:?}"),
            None => "every Service of type LoadBalancer has a loadBalancerClass; choose one with --lb-class".to_owned(),
        });
    }

    let Some(config) = &snapshot.config else { return sentences };
    sentences.push(if !has_peers(config) {
        "there is no BGPPeer".to_owned()
    } else if snapshot.view.members.contains_key(me) {
        format!("no BGPPeer applies to {me}")
    } else {
        format!("{me} is not among the members, so it has no sessions with routers")
    });

    sentences.push(if distributes_routes(config) {
        format!("{me} has no pod network, and no other node to exchange routes with")
    } else {
        "routeDistribution is not enabled".to_owned()
    });
    sentences
}
