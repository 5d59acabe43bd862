//! The node's own address, for routers with `advertiseNodeAddress`.
//!
//! It follows from the Node and the BGPPeers alone. Gossip and the checks need that route themselves, and a drained node needs it too.

use std::net::IpAddr;

use ferrolb_config::{Config, PeerEndpoint};
use ferrolb_fib::preferred_source::PreferredSource;

use crate::plan::Snapshot;

/// The first InternalIP of each family that some router receives, with all routers that ask for it.
///
/// A disabled peer counts too. Otherwise the source of new connections would change with each maintenance.
pub(in crate::plan) fn preferred_source(snapshot: &Snapshot, config: &Config) -> PreferredSource {
    let mut source = PreferredSource::default();
    let Some(me) = snapshot.node(&snapshot.me) else { return source };

    let (mut has_ipv4, mut has_ipv6) = (false, false);
    for peer in config.peers.values() {
        if !peer.options.advertise_node_address || !peer.covers_node(&me.labels) {
            continue;
        }
        has_ipv4 |= peer.carries_ipv4();
        has_ipv6 |= peer.carries_ipv6();
        match &peer.endpoint {
            PeerEndpoint::Address(router) => source.routers.push(*router),
            PeerEndpoint::Interface(name) => source.interfaces.push(name.clone()),
        }
    }

    let own = me.internal_ips.iter().copied();
    source.addresses.extend(own.clone().find(IpAddr::is_ipv4).filter(|_| has_ipv4));
    source.addresses.extend(own.clone().find(IpAddr::is_ipv6).filter(|_| has_ipv6));
    source
}
