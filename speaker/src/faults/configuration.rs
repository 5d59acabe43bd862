//! The faults of the configuration, and of Services that have no address or a wrong annotation.

use ferrolb_api::annotations::KEEP_UDP_FLOWS;

use crate::admin::{Fault, FaultCode};
use crate::node::Node;
use crate::plan::{assumed_release, competing_pools};

pub(super) fn check(node: &Node, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    faults.extend(node.problems().iter().map(Fault::from));
    if node.is_stale() && node.problems().is_empty() {
        let message = "the newest configuration waits until the controller has removed the addresses that are no longer in any pool";
        faults.push(Fault::new(FaultCode::Configuration, "Namespace", &snapshot.cluster.namespace, message));
    }

    faults.extend(competing_pools(snapshot).iter().map(Fault::from));
    if let Some(assumption) = assumed_release(snapshot) {
        faults.push(Fault::new(FaultCode::AssumedRelease, "ClusterInformation", "default", assumption));
    }

    let class = snapshot.options.class.as_deref();
    for (key, service) in snapshot.cluster.services.iter().filter(|(_, service)| service.is_ours(class)) {
        if service.ingress.is_empty() {
            // Only the controller knows the reason; the command line adds it from the Service's events.
            faults.push(Fault::new(FaultCode::Pending, "Service", key, "no address is assigned"));
        }
        if let Err(value) = service.keeps_udp_flows() {
            let message = format!("annotation {KEEP_UDP_FLOWS}: {value:?} is ignored; write \"true\" or \"false\"");
            faults.push(Fault::new(FaultCode::Configuration, "Service", key, message));
        }
    }
}
