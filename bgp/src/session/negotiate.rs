//! Negotiation of a session: a function of both OPENs and of the configured bounds.

use std::sync::Arc;
use std::time::Duration;

use super::open::{families, other_afi};
use super::{Config, ConnectionId, Endpoints};
use crate::rib::{self, Retention};
use crate::wire::{
    AddPath, AddPathMode, AfiSafi, Capability, Family, GracefulRestart, LongLived, MAX_EXTENDED_MESSAGE, MAX_MESSAGE,
    Open, Parameters, PerFamily, Role,
};

/// A negotiated session; constant while it is established.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is the result of a negotiation of its own")]
pub struct Session {
    /// Connection of the session.
    pub connection: ConnectionId,
    /// Addresses of the connection.
    pub endpoints: Endpoints,
    /// Negotiated parameters that encoding and decoding depend on.
    pub parameters: Arc<Parameters>,
    /// OPEN of this speaker.
    pub sent: Arc<Open>,
    /// OPEN of the peer.
    pub received: Arc<Open>,
    /// AS number of this router. The number in the sent OPEN differs where a local AS is configured.
    pub router_asn: u32,
    /// Configured role of this router, whether or not the peer advertised one; external peers only (RFC 9234).
    pub role: Option<Role>,
    /// The smaller one of both hold times; zero: none.
    pub hold_time: Duration,
    /// The peer answers ROUTE-REFRESH (RFC 2918).
    pub route_refresh: bool,
    /// Enhanced route refresh: BoRR and EoRR surround the answer to a ROUTE-REFRESH (RFC 7313).
    pub enhanced_refresh: bool,
    /// Families whose routes the peer keeps while this speaker restarts (RFC 4724).
    pub peer_helps: PerFamily<bool>,
    /// How long the routes of a restarting peer are kept.
    pub retention: PerFamily<Retention>,
    /// Graceful restart applies to NOTIFICATION and an expired hold timer, and both speakers support Hard Reset (RFC 8538).
    pub notification_restart: bool,
    /// R bit of the peer: it has restarted.
    pub peer_restarted: bool,
    /// Families whose stale routes are kept until the End-of-RIB of the peer; stale routes of others are removed now (F bit, RFC
    /// 4724 section 4.2).
    pub keeps_stale: PerFamily<bool>,
    /// Host name of the peer, as advertised.
    pub peer_host: Option<String>,
}

/// The capabilities of an OPEN.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a capability of its own")]
struct Capabilities<'a> {
    route_refresh: bool,
    enhanced_refresh: bool,
    extended_message: bool,
    four_octet_as: bool,
    next_hops: Vec<&'a (AfiSafi, u16)>,
    add_path: Vec<&'a (AfiSafi, AddPathMode)>,
    graceful: Option<&'a GracefulRestart>,
    long_lived: &'a [LongLived],
    host: Option<&'a str>,
}

// === impl Session ===

impl Session {
    /// Negotiates the session of two OPENs.
    pub(super) fn negotiate(
        config: &Config,
        sent: &Arc<Open>,
        received: Open,
        connection: ConnectionId,
        endpoints: Endpoints,
    ) -> Self {
        let (local, peer) = (Capabilities::of(sent), Capabilities::of(&received));
        let (sent_families, received_families) = (families(sent), families(&received));
        let families = PerFamily::from_fn(|family| *sent_families.get(family) && *received_families.get(family));
        let extended = local.extended_message && peer.extended_message;
        let parameters = Parameters {
            four_octet_as: local.four_octet_as && peer.four_octet_as,
            external: sent.asn != received.asn,
            max_send: if extended && config.send_extended_messages { MAX_EXTENDED_MESSAGE } else { MAX_MESSAGE },
            // RFC 8654 section 4: a speaker may send extended messages to a peer that has advertised the capability.
            max_receive: if extended { MAX_EXTENDED_MESSAGE } else { MAX_MESSAGE },
            families,
            // RFC 7911 section 4: used where one speaker sends and the other receives.
            add_path: PerFamily::from_fn(|family| match (local.add_path(family), peer.add_path(family)) {
                (Some(local), Some(peer)) if *families.get(family) => {
                    AddPath { receive: local.receives() && peer.sends(), send: local.sends() && peer.receives() }
                }
                _ => AddPath::default(),
            }),
            extended_next_hop: PerFamily::from_fn(|family| {
                *families.get(family) && local.extended_next_hop(family) && peer.extended_next_hop(family)
            }),
        };
        let retention = PerFamily::from_fn(|family| match local.graceful {
            Some(_) if *families.get(family) => peer.retention(config, family),
            _ => Retention::Drop,
        });
        Self {
            connection,
            endpoints,
            parameters: Arc::new(parameters),
            router_asn: config.asn,
            role: config.own_role(),
            hold_time: Duration::from_secs(sent.hold_time.min(received.hold_time).into()),
            route_refresh: local.route_refresh && peer.route_refresh,
            enhanced_refresh: local.enhanced_refresh && peer.enhanced_refresh,
            peer_helps: PerFamily::from_fn(|family| {
                *families.get(family) && peer.graceful.is_some() && local.forwarding(family).is_some()
            }),
            retention,
            notification_restart: local.graceful.is_some_and(|local| local.notification)
                && peer.graceful.is_some_and(|peer| peer.notification),
            peer_restarted: has_restarted(&received),
            keeps_stale: PerFamily::from_fn(|family| {
                let forwards = peer.forwarding(family) == Some(true)
                    || peer.long_lived(family).is_some_and(|long_lived| long_lived.forwarding);
                *retention.get(family) != Retention::Drop && forwards
            }),
            peer_host: peer.host.map(str::to_owned),
            sent: Arc::clone(sent),
            received: Arc::new(received),
        }
    }

    /// Whether routes of the peer are kept while it restarts.
    pub(super) fn retains_routes(&self) -> bool {
        self.retention.iter().any(|(_, retention)| *retention != Retention::Drop)
    }

    /// The session as the RIB needs it. `addresses` are those of this node that may be next hops.
    pub fn for_rib(&self, addresses: rib::LocalAddresses) -> rib::Session {
        rib::Session {
            parameters: Parameters::clone(&self.parameters),
            enhanced_refresh: self.enhanced_refresh,
            asn: self.sent.asn,
            router_asn: self.router_asn,
            router_id: self.sent.router_id,
            peer_asn: self.received.asn,
            peer_router_id: self.received.router_id,
            peer_address: self.endpoints.remote.ip(),
            role: self.role,
            addresses,
            keeps_stale: self.keeps_stale,
            notification_restart: self.notification_restart,
        }
    }
}

/// Whether an OPEN has the R bit (RFC 4724 section 3).
pub(super) fn has_restarted(open: &Open) -> bool {
    Capabilities::of(open).graceful.is_some_and(|graceful| graceful.restarting)
}

// === impl Capabilities ===

impl<'a> Capabilities<'a> {
    fn of(open: &'a Open) -> Self {
        let mut capabilities = Self::default();
        for capability in &open.capabilities {
            match capability {
                Capability::RouteRefresh => capabilities.route_refresh = true,
                Capability::EnhancedRouteRefresh => capabilities.enhanced_refresh = true,
                Capability::ExtendedMessage => capabilities.extended_message = true,
                Capability::FourOctetAs(_) => capabilities.four_octet_as = true,
                Capability::ExtendedNextHop(next_hops) => capabilities.next_hops.extend(next_hops),
                Capability::AddPath(modes) => capabilities.add_path.extend(modes),
                // RFC 4724 section 3: all but the last are ignored.
                Capability::GracefulRestart(graceful) => capabilities.graceful = Some(graceful),
                Capability::LongLivedGracefulRestart(families) => capabilities.long_lived = families,
                Capability::Fqdn { host, .. } => capabilities.host = Some(host),
                Capability::MultiProtocol(_) | Capability::Role(_) | Capability::Unknown { .. } => {}
            }
        }
        capabilities
    }

    // Where a capability names a family more than once, the last entry wins.

    fn add_path(&self, family: Family) -> Option<AddPathMode> {
        self.add_path.iter().rev().find(|(named, _)| *named == family.afi_safi()).map(|(_, mode)| *mode)
    }

    fn extended_next_hop(&self, family: Family) -> bool {
        self.next_hops.contains(&&(family.afi_safi(), other_afi(family)))
    }

    /// F bit of a family; `None` if the Graceful Restart Capability does not name the family.
    fn forwarding(&self, family: Family) -> Option<bool> {
        let mut families = self.graceful?.families.iter().rev();
        families.find(|(named, _)| *named == family.afi_safi()).map(|(_, forwarding)| *forwarding)
    }

    fn long_lived(&self, family: Family) -> Option<&LongLived> {
        self.long_lived.iter().rev().find(|long_lived| long_lived.family == family.afi_safi())
    }

    /// How long the routes of the peer with these capabilities are kept: as long as it asks for (RFC 4724 section 3, RFC 9494
    /// section 4.1), within the configured bounds.
    fn retention(&self, config: &Config, family: Family) -> Retention {
        let (Some(bounds), Some(graceful)) = (&config.graceful_restart, self.graceful) else { return Retention::Drop };
        // A family that only the long-lived capability names has no first phase (RFC 9494 section 4.2).
        let restart_time = match self.forwarding(family) {
            Some(_) => Duration::from_secs(graceful.restart_time.into()).min(bounds.max_restart_time),
            None => Duration::ZERO,
        };
        let long_lived = match (bounds.long_lived.get(family), self.long_lived(family)) {
            (Some(bounds), Some(peer)) => Duration::from_secs(peer.stale_time.into()).min(bounds.max_stale_time),
            (Some(_) | None, _) => Duration::ZERO,
        };
        let none = restart_time.is_zero() && long_lived.is_zero();
        if none { Retention::Drop } else { Retention::Stale { restart_time, long_lived } }
    }
}

#[cfg(test)]
#[path = "negotiate_tests.rs"]
mod tests;
