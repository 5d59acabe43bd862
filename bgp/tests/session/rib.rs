//! RIB of a node, with one peer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;
use ferrolb_bgp::rib::{Import, LocalAddresses, PeerFailure, PeerId, Policy, Retention, Rib, Route, RouteSet};
use ferrolb_bgp::session::{Refresh, Session};
use ferrolb_bgp::wire::{Attributes, Community, Family, PerFamily, Update};
use ipnet::IpNet;
use rand::RngExt as _;
use rand::rngs::StdRng;

/// Octets of UPDATEs that are encoded at a time.
const CHUNK: usize = 4096;

#[derive(Debug)]
pub(crate) struct PeerRib {
    pub(crate) inner: Rib,
    peer: PeerId,
}

/// Attributes by prefix and path identifier.
pub(crate) type Routes = BTreeMap<(IpNet, u32), Attributes>;

impl PeerRib {
    pub(crate) fn new(random: &mut StdRng) -> Self {
        let mut rib = Rib::new();
        let policy = Policy { import: Import::Everything, ..Policy::default() };
        let peer = rib.add(policy);
        let mut rib = Self { inner: rib, peer };
        rib.change(random);
        rib
    }

    /// Replaces the routes; some stay the same.
    pub(crate) fn change(&mut self, random: &mut StdRng) {
        let count = [0, 1, 10, 300][random.random_range(0..4)];
        let routes =
            (0..3_u32).map(|number| Arc::new(Route { communities: vec![Community(number)], ..Route::default() }));
        let routes: Vec<_> = routes.collect();
        let prefix = |random: &mut StdRng| -> IpNet {
            let host = random.random_range(0..400_u16);
            let text = if random.random() {
                format!("10.1.{}.{}/32", host >> 8, host & 255)
            } else {
                format!("2001:db8::{host:x}/128")
            };
            text.parse().unwrap()
        };
        let set: RouteSet =
            (0..count).map(|_| (prefix(random), Arc::clone(&routes[random.random_range(0..3)]))).collect();
        self.inner.set_routes(self.peer, Arc::new(set));
    }

    pub(crate) fn established(&mut self, now: Instant, session: &Session) {
        let local: IpAddr = session.endpoints.local.ip();
        let last = if local.to_string().ends_with('1') { 1 } else { 2 };
        let addresses = LocalAddresses {
            local,
            ipv4: Some([10, 0, 1, last].into()),
            ipv6: Some(format!("fd00::{last}").parse().unwrap()),
            link_local: None,
            interface: None,
        };
        self.inner.established(now, self.peer, session.for_rib(addresses));
    }

    pub(crate) fn down(&mut self, now: Instant, keep: PerFamily<Retention>) {
        self.inner.down(now, self.peer, keep);
    }

    pub(crate) fn set_failure(&mut self, failure: Option<PeerFailure>) {
        self.inner.set_failure(self.peer, failure);
    }

    pub(crate) fn refresh(&mut self, now: Instant, family: Family, refresh: Refresh) {
        match refresh {
            Refresh::Request => self.inner.refresh(self.peer, family),
            Refresh::Begin => self.inner.refresh_begins(now, self.peer, family),
            Refresh::End => self.inner.refresh_ends(self.peer, family),
        }
    }

    pub(crate) fn receive(&mut self, update: &Update<'_>) {
        self.inner.receive(self.peer, update).unwrap();
    }

    pub(crate) fn pull(&mut self, out: &mut BytesMut) {
        if out.is_empty() {
            self.inner.pull(self.peer, out, CHUNK);
        }
        while self.inner.poll().is_some() {}
    }

    /// Whether all routes are advertised.
    pub(crate) fn is_synchronized(&self) -> bool {
        !self.inner.pending(self.peer)
    }

    pub(crate) fn advertised(&self) -> Routes {
        let advertised = self.inner.advertised(self.peer).into_iter();
        advertised.map(|route| ((route.prefix, route.path_id), comparable(&route.attributes))).collect()
    }

    pub(crate) fn received(&self) -> Routes {
        let received = self.inner.received(self.peer).into_iter();
        received
            .map(|route| {
                assert!(!route.stale, "{} is stale at rest", route.prefix);
                assert_eq!(route.failure, None, "{} is the last choice at rest", route.prefix);
                ((route.prefix, route.path_id), comparable(&route.attributes))
            })
            .collect()
    }
}

/// Attributes without those that the receiver adds: LOCAL_PREF of external routes, and Only To Customer (RFC 9234).
fn comparable(attributes: &Attributes) -> Attributes {
    Attributes { local_pref: None, otc: None, ..attributes.clone() }
}
