//! The faults of the routes to pods, and of the pod network.

use super::driver_state::DriverState;
use crate::admin::{Fault, FaultCode};
use crate::node::{Cause, Node};
use crate::plan::PodNetworkPlan;

const NOT_READY: &str = "the Node is not Ready although its CNI configuration is written; if its kubelet finds none, set \
                         routeDistribution.podNetwork.cniConfDir to the container runtime's directory";

pub(super) fn check(node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    pod_routes(node, faults);

    let snapshot = node.snapshot();
    let mut add = |code, message: &str| faults.push(Fault::new(code, "Node", &snapshot.me, message));
    if let Some(report) = node.kernel_report() {
        const LIST: &str = "`ferrolb bgp fib` lists them with the reasons";
        if let count @ 1.. = report.refused_to_pods {
            add(FaultCode::PodsUnreachable, &format!("its kernel rejects {count} routes to pods; {LIST}"));
        }
        if let count @ 1.. = report.counts.refused.saturating_sub(report.refused_to_pods) {
            add(
                FaultCode::RouteRejected,
                &format!("its kernel rejects {count} learned routes that lead to no pods; {LIST}"),
            );
        }
    }

    if let Some(other) = node.behind_router_without_routes().filter(|_| node.plan().bgp.disabled.is_empty()) {
        let message = format!(
            "a router is between its pods and those of {other}, and learns no route to them from this node; give the routers a \
             static route to each podCIDR, or make them BGPPeers without advertisePodNetworks: false"
        );
        add(FaultCode::PodsBehindRouter, &message);
    }

    for problem in drivers.pod_network.iter().flatten() {
        add(FaultCode::PodNetwork, problem);
    }
    if drivers.has_cni_file && snapshot.node(&snapshot.me).is_some_and(|node| node.ready == Some(false)) {
        add(FaultCode::PodNetwork, NOT_READY);
    }
    if drivers.pod_network.is_none() && matches!(node.plan().pod_network, PodNetworkPlan::Present(_)) {
        add(FaultCode::PodNetwork, "routeDistribution.podNetwork is not active until the speaker has --cni-conf-dir");
    }
}

fn pod_routes(node: &Node, faults: &mut Vec<Fault>) {
    for (name, pods) in node.plan().pod_networks.all() {
        for fault in &pods.faults {
            faults.push(Fault::new(FaultCode::NodeObject, "Node", name, fault.to_string()));
        }
    }
    if let Some(fault) = node.own_object_fault() {
        faults.push(Fault::new(FaultCode::NodeObject, "Node", &node.snapshot().me, fault));
    }
    // The other causes are faults of their own.
    for without in node.nodes_without_route() {
        if !matches!(without.cause, Cause::NodeDown | Cause::NodeObject) {
            faults.push(Fault::new(FaultCode::PodsUnreachable, "Node", without.node, without.message));
        }
    }
}
