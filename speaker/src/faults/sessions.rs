//! The faults of BGP and BFD, and of other BGP daemons on the node.

use ferrolb_source::Protocol;

use super::driver_state::DriverState;
use super::speaker::waiting;
use crate::admin::{Bgp, BgpPeer, Fault, FaultCode};
use crate::node::Node;
use crate::plan::{Snapshot, Wait, is_given_to_speaker, lacks_daemon};

/// The hold time that the manual recommends without BFD, in seconds.
const SHORT_HOLD_TIME: u64 = 9;

pub(super) fn check(node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    faults.extend(of_sessions(&drivers.bgp));

    let advertises = node.plan().verdicts.iter().any(|verdict| verdict.protocol == Protocol::Bgp && verdict.announce);
    if advertises && snapshot.cluster.nodes.len() != 1 {
        faults.extend(drivers.bgp.peers.iter().filter_map(without_bfd));
    }
    for name in &node.plan().bgp.disabled {
        let message = "there is no session, because its BGPPeerOptions have disabled: true";
        faults.push(Fault::new(FaultCode::PeerMaintenance, "BGPPeer", name, message));
    }
    faults.extend(drivers.bgp.peers.iter().filter_map(|peer| without_graceful_restart(node, peer)));

    for wait in &node.plan().bgp.waits {
        faults.push(match wait {
            Wait::Bird(port) | Wait::Mesh(port) => Fault::new(FaultCode::OtherDaemon, "Port", port, wait.to_string()),
            Wait::Router(router) => Fault::new(FaultCode::OtherDaemon, "Router", router, wait.to_string()),
            Wait::Felix => Fault::new(FaultCode::Waiting, "Node", &snapshot.me, wait.to_string()),
            Wait::Tunnel(_) => Fault::new(FaultCode::PodsUnreachable, "Node", &snapshot.me, wait.to_string()),
        });
    }

    if let Some(awaited) = awaited_compat(snapshot, drivers.has_compat) {
        faults.push(Fault { code: FaultCode::NoDaemon, ..waiting(snapshot.me.as_str(), awaited) });
    } else if let Some(error) = &drivers.socket_error {
        let message = format!("another BGP daemon would not be noticed; load the kernel module tcp_diag: {error}");
        faults.push(Fault::new(FaultCode::NotChecked, "Node", &snapshot.me, message));
    } else if lacks_daemon(snapshot) {
        let message = "it has no BGP daemon: the speaker leaves it to Calico's BIRD, which does not listen; see the node's \
            calico-node pod, and `ferrolb migrate calico`";
        faults.push(Fault::new(FaultCode::NoDaemon, "Node", &snapshot.me, message));
    }
}

/// What the speaker lacks on a node that has moved to it from BIRD. It is not ready then, so the update that has dropped the values stops.
pub(crate) fn awaited_compat(snapshot: &Snapshot, has_compat: bool) -> Option<&'static str> {
    let is_needed = is_given_to_speaker(snapshot) && snapshot.cluster.resources.route_distribution.is_empty();
    (is_needed && !has_compat).then_some(
        "routeDistribution.compat=calico: its node has moved from Calico's BIRD, and has no BGP daemon now; restore the values \
         with `helm rollback`, or remove the Node's label ferrolb.io/bgp-daemon if it needs no BGP",
    )
}

/// The faults of BGP and BFD.
pub fn of_sessions(bgp: &Bgp) -> Vec<Fault> {
    let mut faults: Vec<Fault> = bgp.peers.iter().filter_map(of_peer).collect();
    for peer in &bgp.peers {
        let mut add = |code, message| faults.push(Fault::new(code, "BGPPeer", &peer.name, message));
        for sentence in peer.maintenance() {
            add(FaultCode::PeerMaintenance, sentence);
        }
        if let Some(problem) = peer.problem.as_ref().filter(|_| peer.has_former_password) {
            add(FaultCode::FormerPassword, problem.clone());
        }
    }
    for listener in &bgp.listeners {
        if let Some(error) = &listener.error {
            let vrf = listener.device.as_ref().map_or_default(|device| format!(" in VRF {device}"));
            let message = format!("passive sessions{vrf} cannot be accepted: {error}");
            faults.push(Fault::new(FaultCode::SessionDown, "Port", listener.port, message));
        }
    }
    faults
}

fn of_peer(peer: &BgpPeer) -> Option<Fault> {
    if peer.session.is_none() {
        let cause = with_colon(peer.problem.as_ref().or(peer.last_error.as_ref()));
        return Some(if let Some(node) = &peer.node {
            let message = format!("the BGP session with it is down{cause}");
            Fault::new(FaultCode::SessionDown, "Node", node, message)
        } else {
            let down = format!("the session with {} is down", peer.remote);
            let mut fault = Fault::new(FaultCode::SessionDown, "BGPPeer", &peer.name, format!("{down}{cause}"));
            if let (None, Some(error)) = (&peer.problem, &peer.error)
                && !error.sources.is_empty()
            {
                fault.summary = Some(format!("{down}: {}", error.cause));
                fault.sources.clone_from(&error.sources);
            }
            fault
        });
    }

    let bfd = peer.bfd.as_ref().filter(|bfd| bfd.state != "Up")?;
    let cause = with_colon(bfd.problem.as_ref().or(bfd.cause.as_ref()));
    let message = format!(
        "BFD is down, so only the hold timer detects a failure of the session with {}{cause}; configure BFD for this node on the \
         router, and open UDP port 3784 (4784 for multihop)",
        peer.remote
    );
    Some(Fault::new(FaultCode::BfdDown, "BGPPeer", &peer.name, message))
}

/// The fault of a router that would lose the node's address with the next restart of the speaker.
fn without_graceful_restart(node: &Node, peer: &BgpPeer) -> Option<Fault> {
    let planned = node.plan().bgp.sessions.get(peer.name.as_str())?;
    let is_unhelped = peer.session.as_ref()?.stale_time == 0 && peer.reset_awaits.is_none();
    let message = "the router is no graceful restart helper, so it drops the node's address while the speaker restarts; enable \
        graceful restart on it";
    (planned.peer.options.advertise_node_address && is_unhelped)
        .then(|| Fault::new(FaultCode::WithoutGracefulRestart, "BGPPeer", &peer.name, message))
}

/// The remark on a router that only the hold timer tells of a crash.
fn without_bfd(peer: &BgpPeer) -> Option<Fault> {
    let session = peer.session.as_ref()?;
    if peer.node.is_some() || peer.bfd.is_some() || peer.families.iter().all(|family| family.sent == 0) {
        return None;
    }

    let time = match session.hold_time {
        0 => "without a time limit".to_owned(),
        seconds => format!("for up to {} s", seconds + session.stale_time),
    };
    let remedy = if session.stale_time > 0 {
        format!(" ({} s by graceful restart); set a bfdProfile, or turn graceful restart off", session.stale_time)
    } else if (1..=SHORT_HOLD_TIME).contains(&session.hold_time) {
        "; if the router has BFD, set a bfdProfile".to_owned()
    } else {
        format!("; set a bfdProfile, or holdTime: {SHORT_HOLD_TIME}s")
    };
    let message = format!("the session has no BFD, so the router sends clients to a crashed node {time}{remedy}");
    Some(Fault::new(FaultCode::WithoutBfd, "BGPPeer", &peer.name, message))
}

fn with_colon(cause: Option<&String>) -> String {
    cause.map_or_default(|cause| format!(": {cause}"))
}
