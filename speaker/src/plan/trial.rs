//! A trial of a plan: a RIB in which all BGP sessions are up, which shows how routes would be imported and exported.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Instant;

use ferrolb_bgp::rib::{
    self, AdvertisedRoute, BestPath, ExportRejection, Interfaces, LearnedRoute, LocalAddresses, PeerId, ReceivedRoute,
    Rib,
};
use ferrolb_bgp::wire::{
    Attributes, EncodeError, Family, Message, Packer, Parameters, PerFamily, Template, decode, encode_end_of_rib,
};
use ferrolb_config::{Peer, PeerEndpoint, RemoteAsn};
use ferrolb_source::Family as IpFamily;
use ipnet::IpNet;
use tokio_util::bytes::BytesMut;

use super::{BgpPlan, Snapshot, sources};

/// Octets that are written to a peer at a time.
const BATCH: usize = 1 << 16;

/// A RIB with the sessions of a plan.
#[derive(Debug)]
pub struct Trial {
    rib: Rib,
    peers: BTreeMap<Arc<str>, (PeerId, Parameters)>,
}

// === impl Trial ===

impl Trial {
    /// A RIB in which all sessions of a plan have just come up. `now` is any time.
    pub fn new(snapshot: &Snapshot, plan: &BgpPlan, interfaces: Interfaces, now: Instant) -> Self {
        let (mut rib, mut peers) = (Rib::new(), BTreeMap::new());
        let router_id = plan.identity.router_id.address();
        rib.set_interfaces(interfaces);
        for (name, session) in &plan.sessions {
            let id = rib.add(session.policy.clone());
            let parameters = parameters(&session.peer);
            let up = established(snapshot, &session.peer, session.node.as_deref(), parameters.clone(), router_id);
            rib.established(now, id, up);
            peers.insert(Arc::clone(name), (id, parameters));
        }
        Self { rib, peers }
    }

    /// Receives a route from a peer.
    ///
    /// # Errors
    /// The attributes do not fit into a message.
    pub fn receive(&mut self, peer: &str, prefix: &IpNet, attributes: &Attributes) -> Result<(), EncodeError> {
        let Some((id, parameters)) = self.peers.get(peer) else { return Ok(()) };
        let template = Template::new(attributes, Family::of(prefix), parameters)?;
        let mut octets = BytesMut::new();
        let mut packer = Packer::announce(&template, parameters, &mut octets);
        packer.push(prefix, 0);
        packer.finish();
        if let Ok(Some((Message::Update(update), _))) = decode(&octets, parameters) {
            // Ignore the prefix limit: there is no real session to close.
            self.rib.receive(*id, &update).unwrap_or_default();
        }
        Ok(())
    }

    /// Receives End-of-RIB from every peer, then advertises the routes of a plan and the re-advertised ones.
    pub fn advertise(&mut self, plan: &BgpPlan) {
        for (name, (id, parameters)) in &self.peers {
            let mut octets = BytesMut::new();
            for family in Family::ALL {
                encode_end_of_rib(family, &mut octets);
            }
            while let Ok(Some((message, length))) = decode(&octets, parameters) {
                if let Message::Update(update) = message {
                    self.rib.receive(*id, &update).unwrap_or_default();
                }
                drop(octets.split_to(length));
            }
            if let Some(session) = plan.sessions.get(name) {
                self.rib.set_routes(*id, Arc::clone(&session.routes));
            }
        }
        for (id, _) in self.peers.values() {
            let mut octets = BytesMut::new();
            while self.rib.pull(*id, &mut octets, BATCH) {
                octets.clear();
            }
        }
    }

    /// The routes that a peer receives, by prefix.
    pub fn advertised(&self, peer: &str) -> Vec<AdvertisedRoute> {
        self.peers.get(peer).map_or_default(|(id, _)| self.rib.advertised(*id))
    }

    /// The route to a prefix that a peer advertises.
    pub fn received(&self, peer: &str, prefix: &IpNet) -> Option<ReceivedRoute> {
        self.rib.received_to(self.peers.get(peer)?.0, prefix).pop()
    }

    /// The best of the learned routes to a prefix.
    pub fn best_path(&self, prefix: &IpNet) -> Option<&BestPath> {
        self.rib.best_path(prefix)
    }

    /// The reason why the best path to a prefix is not advertised to a peer.
    pub fn rejection(&self, prefix: &IpNet, peer: &str) -> Option<ExportRejection> {
        self.rib.export(prefix, self.peers.get(peer)?.0).err()
    }

    /// The learned routes that are in use.
    pub fn learned(&mut self) -> Vec<LearnedRoute> {
        self.rib.mark_all_changed();
        self.rib.changed_routes(usize::MAX)
    }
}

fn parameters(peer: &Peer) -> Parameters {
    Parameters {
        four_octet_as: true,
        external: !peer.is_internal(),
        families: PerFamily { ipv4: peer.carries_ipv4(), ipv6: peer.carries_ipv6() },
        ..Parameters::default()
    }
}

/// A simulated session with a peer. Addresses that only a real connection would provide are unspecified.
fn established(
    snapshot: &Snapshot,
    peer: &Peer,
    node: Option<&str>,
    parameters: Parameters,
    router_id: Ipv4Addr,
) -> rib::Session {
    let own = |family| sources::address_of(snapshot, snapshot.me.as_str(), family);
    let remote = match peer.endpoint {
        PeerEndpoint::Address(address) => address,
        PeerEndpoint::Interface(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let unspecified = || if remote.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let local = peer.source_address.or_else(|| own(IpFamily::of(remote))).unwrap_or_else(unspecified);
    let asn = peer.local_asn.unwrap_or(peer.my_asn);
    let ipv4_of = |address: Option<IpAddr>| match address {
        Some(IpAddr::V4(address)) => Some(address),
        Some(IpAddr::V6(_)) | None => None,
    };
    let ipv6 = match own(IpFamily::V6) {
        Some(IpAddr::V6(address)) => Some(address),
        Some(IpAddr::V4(_)) | None => None,
    };
    let peer_node = node.and_then(|name| sources::address_of(snapshot, name, IpFamily::V4));
    rib::Session {
        parameters,
        enhanced_refresh: false,
        asn,
        router_asn: peer.my_asn,
        router_id,
        peer_asn: match peer.remote_asn {
            RemoteAsn::Fixed(asn) => asn,
            RemoteAsn::Internal => asn,
            RemoteAsn::External => 0,
        },
        peer_router_id: ipv4_of(peer_node.or(Some(remote))).unwrap_or(Ipv4Addr::UNSPECIFIED),
        peer_address: remote,
        role: None,
        addresses: LocalAddresses { local, ipv4: ipv4_of(own(IpFamily::V4)), ipv6, link_local: None, interface: None },
        keeps_stale: PerFamily::default(),
        notification_restart: false,
    }
}
