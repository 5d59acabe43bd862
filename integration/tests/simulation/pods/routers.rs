//! What holds whichever resources name a peer: it has a session, and the verdicts say what it was sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrolb_bgp::driver::{PeerConfig, Remote};
use ferrolb_source::ObjectKey;
use ferrolb_speaker::plan::explain;
use ferrolb_speaker::{NodePlan, Snapshot};

use super::checker::{installs_routes, is_working};
use crate::checker::{Invariant, Violation, violation};
use crate::process::Process;
use crate::{Node, Simulation};

/// What `explain` says on one node. It plans anew, so it is asked only when the node's verdicts or routes have changed.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    plan: Arc<NodePlan>,
    /// The peers to which each Service is said to be advertised.
    peers: BTreeMap<ObjectKey, BTreeSet<String>>,
}

// === impl Verdicts ===

impl Verdicts {
    /// Checks [`Invariant::Verdict`] for the peers with which a node has a session.
    pub(super) fn check(&mut self, simulation: &Simulation, node: Node) -> Result<(), Violation> {
        let Some(process) = simulation.processes.get(&node).filter(|process| is_working(process)) else {
            return Ok(());
        };
        let (snapshot, plan) = (process.node().snapshot(), process.node().plan());
        // There are no verdicts before the first valid configuration.
        if snapshot.config.is_none() {
            return Ok(());
        }
        self.update(snapshot, plan);

        for PeerConfig { name, .. } in process.bgp().established() {
            let routes = process.bgp().advertised(name);
            for (key, service) in snapshot.cluster.services.iter() {
                let covered = service.ingress.iter().any(|address| routes.iter().any(|route| route.contains(address)));
                let explained = self.peers.get(key).is_some_and(|peers| peers.contains(name.as_str()));
                // The status of a Service lists only the peers of its BGPAdvertisements.
                let status = plan.bgp.services.get(key);
                let in_status = status.is_some_and(|status| status.peers.iter().any(|peer| **peer == *name.as_str()));
                if explained != covered || (in_status && !covered) {
                    let what = format!(
                        "{node} has sent {routes:?} to {name}; for {key} at {:?}, named by explain: {explained}, by the status: {in_status}",
                        service.ingress
                    );
                    return Err(violation(simulation, Invariant::Verdict, what));
                }
            }
        }
        Ok(())
    }

    fn update(&mut self, snapshot: &Snapshot, plan: &Arc<NodePlan>) {
        let before = std::mem::replace(&mut self.plan, Arc::clone(plan));
        if Arc::ptr_eq(&before, plan) || (before.verdicts == plan.verdicts && before.bgp == plan.bgp) {
            return;
        }
        for key in snapshot.cluster.services.keys() {
            let verdicts = explain(snapshot, key).unwrap().bgp.map_or_default(|bgp| bgp.peers);
            let peers = verdicts.into_iter().filter(|verdict| verdict.announced).map(|verdict| verdict.peer);
            self.peers.insert(key.clone(), peers.collect());
        }
    }
}

/// Checks [`Invariant::Session`] in a cluster in which nothing has happened for a while.
pub(super) fn check_settled(simulation: &Simulation) -> Result<(), Violation> {
    for (node, process) in simulation.processes.iter().filter(|(_, process)| is_working(process)) {
        check_sessions(simulation, *node, process)?;
    }
    Ok(())
}

/// Checks that every complete BGPPeer of a node has a session, and that the speaker has none with a router of the node's BIRD.
fn check_sessions(simulation: &Simulation, node: Node, process: &Process) -> Result<(), Violation> {
    let Some(objects) = process.distribution() else { return Ok(()) };
    // Without route distribution, a speaker does nothing before its first valid configuration.
    if !objects.invalid.is_empty() && !installs_routes(simulation, node) {
        return Ok(());
    }

    let peers = || objects.peers.iter().filter(|peer| peer.node.is_none_or(|only| only == node));
    for peer in peers() {
        let is_calicos =
            peer.vrf.is_none() && peers().any(|other| other.name.is_none() && other.address == peer.address);
        let is_birds = is_calicos && objects.has_bird(node);
        let is_its = |session: &PeerConfig| {
            session.transport.remote == Remote::Address(peer.address) && session.transport.device.as_deref() == peer.vrf
        };
        if is_birds == process.bgp().established().any(is_its) {
            let session = if is_birds { "BIRD's session" } else { "no session" };
            return Err(violation(simulation, Invariant::Session, format!("{node} has {session} for {peer:?}")));
        }
    }
    Ok(())
}
