//! The faults of other nodes.

use super::driver_state::DriverState;
use crate::admin::{Fault, FaultCode};
use crate::node::Node;

const NO_GOSSIP: &str =
    "no gossip arrives from it: the node is down, has no speaker or another gossip key, or its gossip port is blocked";
const UNSELECTED: &str = "it has no speaker pod, so it announces nothing and gets no routes from ferrolb; to change that, compare its \
                          taints and labels with speaker.tolerations and speaker.nodeSelector";

pub(super) fn check(node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    let view = &snapshot.view;
    for (name, object) in snapshot.cluster.nodes.iter().filter(|(name, _)| !view.members.contains_key(name.as_str())) {
        let (code, message) = if object.labels.get("kubernetes.io/os").is_some_and(|system| system != "linux") {
            (FaultCode::WithoutSpeaker, "it does not run Linux, so it has no speaker")
        } else if drivers.unselected_nodes.contains(name) {
            (FaultCode::WithoutSpeaker, UNSELECTED)
        } else {
            (FaultCode::NoSpeaker, NO_GOSSIP)
        };
        faults.push(Fault::new(code, "Node", name, message));
    }
    if view.members.len() < snapshot.timers.expected_members {
        for name in view.lost.keys().filter(|name| snapshot.node(name).is_none()) {
            faults.push(Fault::new(FaultCode::NoSpeaker, "Node", name, NO_GOSSIP));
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
