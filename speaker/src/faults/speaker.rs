//! The faults of the speaker itself: what it waits for, its key, its sockets, and its access to the API server.

use super::driver_state::DriverState;
use crate::admin::{Fault, FaultCode};
use crate::node::Node;

pub(super) fn check(node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    let me = node.snapshot().me.as_str();
    match (&drivers.key_error, node.waits_for()) {
        // The node sees only that gossip is not ready.
        (Some(error), _) if !drivers.has_key => {
            faults.push(waiting(me, &format!("the gossip encryption key: {error}")));
        }
        (_, Some(awaited)) => faults.push(waiting(me, awaited)),
        (_, None) if node.links().layer2().stalled => {
            faults.push(waiting(me, "the confirmation of its claims after a stall"));
        }
        (_, None) => {
            let awaited = node.awaited_reference().or_else(|| node.awaited_sessions());
            faults.extend(awaited.map(|awaited| waiting(me, &awaited)));
        }
    }

    if let Some(error) = drivers.key_error.as_ref().filter(|_| drivers.has_key) {
        let message = format!("{error}; the last valid keys remain active, so correct this before a speaker restarts");
        faults.push(Fault::new(FaultCode::GossipKey, "Key", "of gossip", message));
    }
    if let Some(error) = &drivers.watch_error {
        let message = format!("a watch has failed within the last minute, so changes may be missed: {error}");
        faults.push(Fault::new(FaultCode::WatchFailed, "API", "server", message));
    }
    for error in &drivers.write_errors {
        faults.push(Fault::new(FaultCode::WriteFailed, "Node", me, error));
    }

    for (name, status) in &node.links().layer2().interfaces {
        if let Some(error) = &status.error {
            let message = format!("interface {name} cannot announce: {}", ferrolb_daemon::error_chain(error.as_ref()));
            faults.push(Fault::new(FaultCode::InterfaceFailed, "Node", me, message));
        }
    }
}

/// The fault of a speaker that is not ready; `awaited` completes "waits for".
pub(crate) fn waiting(node: &str, awaited: &str) -> Fault {
    Fault::new(FaultCode::Waiting, "Node", node, format!("the speaker waits for {awaited}"))
}
