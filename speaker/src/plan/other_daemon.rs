//! Another BGP daemon on this node. A peer keeps one session with each address, and with graceful restart it drops the old one for the new
//! one (RFC 4724 section 4.2). So the speaker opens no session that the other daemon has.

use std::net::IpAddr;

use ferrolb_config::{Peer, PeerEndpoint};
use ipnet::IpNet;

use super::{OtherSocket, Snapshot};

/// Whether another process listens on a port, on one of these addresses; empty: on any.
pub(super) fn has_port(snapshot: &Snapshot, port: u16, addresses: &[IpAddr]) -> bool {
    snapshot.host.other_sockets.iter().any(|socket| {
        let OtherSocket::Listener(local) = socket else { return false };
        let overlaps = addresses.is_empty() || local.ip().is_unspecified() || addresses.contains(&local.ip());
        local.port() == port && overlaps
    })
}

/// Whether another process is connected to a router from the address that the speaker would use.
pub(super) fn has_session(snapshot: &Snapshot, peer: &Peer) -> bool {
    // In a VRF the same address may be another router's.
    let (PeerEndpoint::Address(router), None) = (&peer.endpoint, &peer.vrf) else { return false };
    let on_link = snapshot.host.networks.iter().filter(|network| network.contains(router));
    let sources: Vec<IpAddr> = match peer.source_address {
        Some(source) => vec![source],
        None => on_link.map(IpNet::addr).collect(),
    };

    snapshot.host.other_sockets.iter().any(|socket| {
        let OtherSocket::Connection { local, remote, port } = socket else { return false };
        remote == router && port.is_none_or(|port| port == peer.port) && (sources.is_empty() || sources.contains(local))
    })
}
