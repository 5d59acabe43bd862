//! The identity of a node as a BGP speaker.

use std::net::{IpAddr, Ipv4Addr};

use super::{BgpPlan, Identity, Snapshot, calico};

/// The identity of this node.
pub fn identity(snapshot: &Snapshot, plan: &BgpPlan) -> Identity {
    let config = snapshot.routing().map(AsRef::as_ref);
    if let Some(identity) = config.and_then(|config| calico::identity(snapshot, config.calico.as_deref()?)) {
        return identity;
    }
    let mut asns = plan.sessions.values().map(|session| session.peer.my_asn);
    let first = asns.next();
    let internal = snapshot.node(&snapshot.me).into_iter().flat_map(|me| &me.internal_ips);
    let ipv4 = internal.copied().find_map(|address| match address {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    });
    let mesh = config.and_then(|config| config.route_distribution.as_ref()).filter(|routes| routes.has_mesh());
    Identity {
        asn: first.filter(|first| asns.all(|asn| asn == *first)),
        router_id: ipv4.unwrap_or_else(|| hashed_router_id(snapshot.me.as_str())),
        listen_address: None,
        listen_port: mesh.map(ferrolb_config::RouteDistribution::port),
    }
}

/// The BGP Identifier of a node without IPv4 address: the CRC-32 of its name, as in MetalLB.
pub(crate) fn hashed_router_id(name: &str) -> Ipv4Addr {
    // 0.0.0.0 is not a valid identifier.
    Ipv4Addr::from(crc32fast::hash(name.as_bytes()).max(1).to_le_bytes())
}
