//! What holds for the plan of any snapshot, whichever resources configure BGP. The simulation includes this file, too.

use std::collections::BTreeSet;

use ferrolb_source::Protocol;
use ferrolb_speaker::plan::explain;
use ferrolb_speaker::{NodePlan, Snapshot};

/// Checks that every complete BGPPeer of the node has a session, and that the verdicts of a Service name a peer exactly if the routes of
/// that peer cover one of its addresses.
pub(crate) fn check(snapshot: &Snapshot, plan: &NodePlan) -> Result<(), String> {
    let Some(config) = &snapshot.config else { return Ok(()) };
    let sessions = &plan.bgp.sessions;

    if let Some(me) = snapshot.cluster.nodes.get(snapshot.me.as_str()) {
        for peer in config.peers.values().filter(|peer| peer.is_complete() && peer.covers_node(&me.labels)) {
            let key = (&peer.endpoint, peer.port, &peer.vrf);
            let found = sessions.values().filter(|it| (&it.peer.endpoint, it.peer.port, &it.peer.vrf) == key).count();
            if found != 1 {
                return Err(format!("BGPPeer {} has {found} sessions", peer.name));
            }
        }
    }

    for (key, service) in snapshot.cluster.services.iter() {
        if !service.is_ours(snapshot.options.class.as_deref()) {
            continue;
        }
        let mut covered = BTreeSet::new();
        for (name, session) in sessions {
            if session.routes.iter().any(|(prefix, _)| service.ingress.iter().any(|address| prefix.contains(address))) {
                covered.insert(name.to_string());
            }
        }

        let peers = explain(snapshot, key).and_then(|explanation| explanation.bgp).map(|bgp| bgp.peers);
        let named = peers.into_iter().flatten().filter(|verdict| verdict.announced);
        let named: BTreeSet<String> = named.map(|verdict| verdict.peer).collect();
        if named != covered {
            return Err(format!("{key}: explain names {named:?}, but the routes of {covered:?} cover it"));
        }

        // The status object names the peers of the Service's own advertisements.
        let mut of_status = plan.bgp.services.get(key).into_iter().flat_map(|service| service.peers.iter());
        if let Some(peer) = of_status.find(|peer| !covered.contains(&***peer)) {
            return Err(format!("{key}: its status names {peer}, which has no route to it"));
        }

        // A peer with a route to a Service that is not announced has that route for the sake of another Service.
        let mut verdicts = plan.verdicts.iter().filter(|it| it.service == *key && it.protocol == Protocol::Bgp);
        let is_announced = verdicts.any(|verdict| verdict.announce);
        let serves_another =
            |peer: &String| plan.bgp.services.values().any(|other| other.peers.iter().any(|name| **name == **peer));
        if !is_announced && !covered.iter().all(serves_another) {
            return Err(format!("{key}: no verdict announces it, but the routes of {covered:?} cover it"));
        }
    }
    Ok(())
}
