//! MetalLB's resources as a source: each `BGPPeer` is a neighbour, and `BGPAdvertisement`s make origins of Services.

mod advertiser;
mod conditions;
mod node_address;
mod other_nodes;

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_bgp::rib::Policy;
use ferrolb_config::addresses::AddressRange;
use ferrolb_config::{Config, Peer, PeerEndpoint};
use ferrolb_source::{ObjectKey, Service};

use self::advertiser::Advertiser;
pub(in crate::plan) use self::node_address::preferred_source;
pub(in crate::plan) use self::other_nodes::OtherNodes;
use super::calico::is_peer_of_bird;
use crate::plan::router::{Advertisements, Exports, InactivePeer, Inactivity, Neighbor, Origin, OriginCause, Router};
use crate::plan::{Demotion, DrainPhase, PeerType, Reason, Snapshot, Wait, other_daemon};

/// The result of evaluating Services against the BGPAdvertisements.
#[derive(Debug)]
pub(in crate::plan) struct Evaluation {
    /// For each Service in turn, why this node advertises it or not; `None`: its pool has no BGPAdvertisement.
    pub(in crate::plan) reasons: Vec<Option<Reason>>,
    /// While this node is draining: the Services that other nodes advertise too, with the phase of their withdrawal.
    pub(in crate::plan) draining: BTreeMap<ObjectKey, DrainPhase>,
    /// The Services that this node would leave to others if that ended no sessions, with the reason.
    pub(in crate::plan) staying: BTreeMap<ObjectKey, Demotion>,
}

/// Adds the BGPPeers, and the routes of `services`. `need_pods`: whether routers get the pod networks without asking.
pub(super) fn add<'a>(
    router: &mut Router<'a>,
    snapshot: &'a Snapshot,
    config: &'a Config,
    need_pods: bool,
    services: impl Iterator<Item = (&'a ObjectKey, &'a Service)>,
) -> Evaluation {
    router.advertisements = &config.bgp_advertisements;
    router.local_networks.extend(config.pools.values().flat_map(|pool| &pool.ranges).flat_map(AddressRange::cidrs));

    for peer in config.peers.values() {
        let inactivity = inactivity(snapshot, config, peer);
        if let Some(Inactivity::OtherDaemon(address)) = inactivity {
            router.waits.insert(Wait::Router(address));
        }
        match inactivity {
            Some(cause) => router.inactive.push(InactivePeer { peer, cause }),
            None => router.add_neighbor(neighbor(config, peer, need_pods)),
        }
    }

    for address in preferred_source(snapshot, config).addresses {
        router.origins.push(Origin { prefix: address.into(), cause: OriginCause::NodeAddress });
    }

    let mut advertiser = Advertiser::new(snapshot, config, router);
    let mut reasons = Vec::new();
    for (key, service) in services {
        reasons.push(advertiser.evaluate(key, service));
    }
    Evaluation { reasons, draining: advertiser.draining, staying: advertiser.staying }
}

/// Reason why this node has no session with a peer.
fn inactivity(snapshot: &Snapshot, config: &Config, peer: &Peer) -> Option<Inactivity> {
    let Some(me) = snapshot.node(&snapshot.me) else { return Some(Inactivity::NodeUnknown) };
    if !peer.covers_node(&me.labels) {
        return Some(Inactivity::OtherNodes);
    }
    if peer.options.disabled {
        return Some(Inactivity::Disabled);
    }
    if !peer.is_complete() {
        return Some(Inactivity::Incomplete);
    }
    if !snapshot.view.members.contains_key(&snapshot.me) {
        return Some(Inactivity::NotAMember);
    }

    let PeerEndpoint::Address(router) = peer.endpoint else { return None };
    let is_birds = config.calico.as_ref().is_some_and(|calico| is_peer_of_bird(snapshot, calico, peer));
    (is_birds || other_daemon::has_session(snapshot, peer)).then_some(Inactivity::OtherDaemon(router))
}

fn neighbor(config: &Config, peer: &Arc<Peer>, need_pods: bool) -> Neighbor {
    let mut advertisements = Advertisements::new();
    for (index, advertisement) in config.bgp_advertisements.iter().enumerate() {
        if advertisement.peers.contains(&peer.name) {
            advertisements.push(index);
        }
    }
    let pod_networks = peer.options.advertise_pod_networks.unwrap_or(need_pods);
    let exports = Exports { advertisements: Some(advertisements), pod_networks, ..Exports::default() };

    let policy = Policy {
        // The clients of a route reflector accept only routes to pods, but those of a router would count towards their prefix limit.
        no_advertise: true,
        allowed_local_asns: peer.options.allowed_local_asns,
        graceful_shutdown: peer.options.drain,
        ..Policy::default()
    };
    let peer_type = if peer.node_selectors.is_empty() { PeerType::GlobalPeer } else { PeerType::NodePeer };
    Neighbor::new(Arc::clone(peer), None, peer_type, policy, exports)
}
