//! Which daemon speaks BGP for Calico on this node: the Node's label decides, but a BIRD that has the port is never displaced.

use std::sync::Arc;

use ferrolb_api::labels::{BGP_DAEMON, DAEMON_BIRD, DAEMON_TAKING_OVER, names_speaker};
use ferrolb_config::calico::Calico;
use ferrolb_config::{Peer, PeerEndpoint};

use super::{Local, addresses, peering};
use crate::plan::{Snapshot, Wait, other_daemon};

/// Whether BIRD speaks BGP on this node, or is meant to.
pub(super) fn has_bird(snapshot: &Snapshot, calico: &Calico) -> bool {
    is_left_to_bird(snapshot) || is_port_taken(snapshot, calico)
}

/// The reason why a speaker that is meant to speak BGP does not.
pub(super) fn wait(snapshot: &Snapshot, calico: &Calico) -> Option<Wait> {
    let waits = !is_left_to_bird(snapshot) && is_port_taken(snapshot, calico);
    waits.then(|| Wait::Bird(calico.port(snapshot.me.as_str())))
}

/// Whether the session with the router of a MetalLB `BGPPeer` is BIRD's, even while BIRD is not connected.
pub(in crate::plan) fn is_peer_of_bird(snapshot: &Snapshot, calico: &Calico, peer: &Peer) -> bool {
    let Some(local) = Local::with_any_daemon(snapshot, calico) else { return false };
    let is_same_source = peer.source_address.is_none_or(|source| addresses(local.bgp).any(|own| own == source));
    if !has_bird(snapshot, calico) || !is_same_source || peer.vrf.is_some() {
        return false;
    }
    let peerings = peering::peerings(&local);
    peerings.iter().any(|peering| peer.endpoint == PeerEndpoint::Address(peering.address) && peer.port == peering.port)
}

/// Whether this node has peers and is left to a BIRD that does not listen.
pub(crate) fn lacks_daemon(snapshot: &Snapshot) -> bool {
    let Some(calico) = snapshot.routing().and_then(|config| config.calico.as_deref()) else { return false };
    let Some(local) = Local::with_any_daemon(snapshot, calico) else { return false };
    is_left_to_bird(snapshot) && !is_port_taken(snapshot, calico) && !peering::peerings(&local).is_empty()
}

/// Whether the label of this Node names the speaker.
pub(crate) fn is_given_to_speaker(snapshot: &Snapshot) -> bool {
    label(snapshot).is_some_and(names_speaker)
}

/// Whether this node may still return to BIRD, because its move has not been verified.
pub(crate) fn is_taking_over(snapshot: &Snapshot) -> bool {
    label(snapshot) == Some(DAEMON_TAKING_OVER)
}

/// The snapshot as it will be once this node has moved to the speaker.
pub(crate) fn without_bird(mut snapshot: Snapshot) -> Snapshot {
    snapshot.options.labelled_nodes_only = false;
    snapshot.host.other_sockets.clear();
    if let Some(node) = Arc::make_mut(&mut snapshot.cluster).nodes.get_mut(snapshot.me.as_str()) {
        let labels = node.labels.iter().filter(|(key, _)| *key != BGP_DAEMON);
        Arc::make_mut(node).labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    }
    snapshot
}

fn label(snapshot: &Snapshot) -> Option<&str> {
    snapshot.node(&snapshot.me)?.labels.get(BGP_DAEMON)
}

fn is_left_to_bird(snapshot: &Snapshot) -> bool {
    label(snapshot) == Some(DAEMON_BIRD) || (snapshot.options.labelled_nodes_only && !is_given_to_speaker(snapshot))
}

fn is_port_taken(snapshot: &Snapshot, calico: &Calico) -> bool {
    let Some(local) = Local::with_any_daemon(snapshot, calico) else { return false };
    other_daemon::has_port(snapshot, calico.port(local.name()), &local.listen_addresses())
}
