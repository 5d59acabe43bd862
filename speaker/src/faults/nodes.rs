//! The faults of other nodes, and of the Services that have all their pods there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_source::{Endpoint, Family, KubeProxy, ObjectKey};

use super::driver_state::DriverState;
use crate::admin::{Fault, FaultCode, listed};
use crate::checks::reachability::MachineState;
use crate::node::Node;
use crate::plan::Snapshot;

const UNSELECTED: &str = "it has no speaker pod, so it announces nothing and gets no routes from ferrolb; to change that, compare its \
                          taints and labels with speaker.tolerations and speaker.nodeSelector";

pub(super) fn check(node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    let view = &snapshot.view;
    let down: BTreeSet<&str> = node.down_nodes().map(|(name, _)| name.as_str()).collect();
    for (name, object) in snapshot.cluster.nodes.iter().filter(|(name, _)| !view.members.contains_key(name.as_str())) {
        let (code, message) = if object.labels.get("kubernetes.io/os").is_some_and(|system| system != "linux") {
            (FaultCode::WithoutSpeaker, "it does not run Linux, so it has no speaker")
        } else if drivers.unselected_nodes.contains(name) {
            (FaultCode::WithoutSpeaker, UNSELECTED)
        } else {
            (FaultCode::NoSpeaker, no_gossip(node, name, &down))
        };
        faults.push(Fault::new(code, "Node", name, message));
    }
    if view.members.len() < snapshot.timers.expected_members {
        for name in view.lost.keys().filter(|name| snapshot.node(name).is_none()) {
            faults.push(Fault::new(FaultCode::NoSpeaker, "Node", name, no_gossip(node, name.as_str(), &down)));
        }
    }

    for (key, service) in snapshot.cluster.services.iter().take_while(|_| !down.is_empty()) {
        if service.is_ours(snapshot.options.class.as_deref())
            && let Some(message) = endpoints_down(snapshot.cluster.endpoints_of(key), &down)
        {
            faults.push(Fault::new(FaultCode::EndpointsDown, "Service", key, message));
        }
    }

    for name in node.machines().silent_members() {
        let code = if node.reports_health() { FaultCode::Unverifiable } else { FaultCode::Unprobed };
        let message = "it answers no probe, so its crash cannot be told from the end of its speaker; allow ping between the nodes";
        faults.push(Fault::new(code, "Node", name, message));
    }
    for name in &view.flapping {
        let message = "it was declared down repeatedly: its link drops packets, or its CPUs are overloaded";
        faults.push(Fault::new(FaultCode::Flapping, "Node", name, message));
    }
}

fn no_gossip(node: &Node, name: &str, down: &BTreeSet<&str>) -> &'static str {
    if down.contains(name) {
        "it is down: it answers neither gossip nor probes"
    } else if node.machines().state(name) == MachineState::WithoutSpeaker {
        "it runs, but no gossip arrives from it: it has no speaker or another gossip key, or its gossip port is blocked"
    } else {
        "no gossip arrives from it: the node is down, has no speaker or another gossip key, or its gossip port is blocked"
    }
}

/// The addresses for which this node's kube-proxy chooses no pod that serves, although the Service has living pods. They come by
/// Service, each with a sentence.
pub(crate) fn without_serving_pod(node: &Node) -> BTreeMap<(ObjectKey, IpAddr), String> {
    let mut found = BTreeMap::new();
    let down: BTreeSet<&str> = node.down_nodes().map(|(name, _)| name.as_str()).collect();
    let report = node.checks().report.clone().unwrap_or_default();
    if down.is_empty() && report.sick_nodes.is_empty() && report.unrouted_pods.is_empty() {
        return found;
    }

    let Snapshot { me, cluster, .. } = node.snapshot();
    let unrouted: BTreeSet<&IpAddr> = report.unrouted_pods.values().flat_map(BTreeMap::values).flatten().collect();
    let is_living = |pod: &Endpoint| pod.usable && !pod.node.as_deref().is_some_and(|name| down.contains(name));
    for (key, service) in cluster.services.iter().filter(|(key, _)| cluster.endpoints_of(key).iter().any(is_living)) {
        let endpoints = cluster.endpoints_of(key);
        let whose = if endpoints.iter().any(|pod| pod.hints.is_some()) {
            "that its kube-proxy chooses"
        } else {
            "of the Service"
        };

        for ((family, _), mut pods) in KubeProxy::on(cluster, me.as_str()).choices(endpoints, service.traffic_policy) {
            let Some(&address) = service.ingress.iter().find(|address| Family::of(**address) == family) else {
                continue;
            };
            let is_sick = |pod: &&Endpoint| {
                let scopes = pod.node.as_deref().and_then(|name| report.sick_nodes.get(name));
                scopes.into_iter().flatten().any(|scope| scope.contains(address))
            };
            let is_unrouted = |pod: &&Endpoint| pod.address.is_some_and(|pod| unrouted.contains(&pod));

            let all = place(&pods);
            pods.retain(|pod| is_living(pod));
            let sentence = if pods.is_empty() {
                format!("its kube-proxy chooses only pods {all} down")
            } else if pods.iter().all(is_sick) {
                format!("all living pods {whose} are {} impaired", place(&pods))
            } else if pods.iter().all(|pod| is_sick(pod) || is_unrouted(pod)) {
                format!("it lacks the route to the living pods {whose}")
            } else {
                continue;
            };
            found.insert((key.clone(), address), sentence);
        }
    }
    found
}

/// The nodes of some pods, in a clause that an adjective completes.
fn place(pods: &[&Endpoint]) -> String {
    let nodes: BTreeSet<&str> = pods.iter().filter_map(|pod| pod.node.as_deref()).collect();
    let verb = if nodes.len() == 1 { "is" } else { "are" };
    format!("on {}, which {verb}", listed(&nodes.into_iter().collect::<Vec<_>>()))
}

/// The message for a Service that has endpoints on nodes that are down, and no usable one elsewhere.
fn endpoints_down(endpoints: &[Endpoint], down: &BTreeSet<&str>) -> Option<String> {
    let mut nodes = BTreeSet::new();
    let mut has_others = false;
    for endpoint in endpoints {
        match endpoint.node.as_deref() {
            Some(name) if down.contains(name) => drop(nodes.insert(name)),
            _ if endpoint.usable => return None,
            _ => has_others = true,
        }
    }

    let verb = if nodes.len() == 1 { "is" } else { "are" };
    let place = format!("on {}, which {verb} down", listed(&nodes.iter().copied().collect::<Vec<_>>()));
    match Endpoint::count_pods(endpoints.iter()) {
        _ if nodes.is_empty() => None,
        _ if has_others => Some(format!("its pods are not ready, or are {place}")),
        1 => Some(format!("its only pod is {place}")),
        _ => Some(format!("all its pods are {place}")),
    }
}
