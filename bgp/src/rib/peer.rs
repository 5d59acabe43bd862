//! A peer as the RIB knows it: name, policy, and the negotiated parameters of its session.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use super::OwnedPrefixes;
use crate::policy::{Filter, Networks};
use crate::wire::{Attributes, NextHop, Parameters, PerFamily, Role};

/// Name of a peer in the configuration; unique.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerName(Arc<str>);

/// Identifier of a peer in one [`Rib`](super::Rib); never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId(pub(super) u32);

/// Configuration of a peer's routes. All of it may change while the session is up.
#[expect(clippy::struct_excessive_bools, reason = "each stands for a command of a router")]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// Import policy for the routes that the peer advertises.
    pub import: Import,
    /// Limits on the prefixes that the peer may advertise, by family; `None`: no limit.
    pub limits: PerFamily<Option<PrefixLimit>>,
    /// The peer is a client of this route reflector (RFC 4456).
    pub reflector_client: bool,
    /// Cluster ID of this route reflector (RFC 4456); `None`: its BGP Identifier.
    pub cluster_id: Option<Ipv4Addr>,
    /// Learned routes are re-advertised to the peer, where RFC 4271 section 9.1.3 and RFC 4456 allow it.
    pub readvertise: bool,
    /// The routes of the peer are re-advertised to no other peer, as if they had NO_ADVERTISE (RFC 1997).
    pub no_advertise: bool,
    /// Export filter for re-advertised routes; `None` accepts all.
    pub export: Option<Filter>,
    /// Next hop of re-advertised routes.
    pub next_hop: NextHopMode,
    /// How often this router's AS may be in the AS_PATH of a route that is used (FRR `allowas-in`).
    pub allowed_local_asns: u8,
    /// eBGP routes are accepted whichever AS their AS_PATH begins with (FRR `no bgp enforce-first-as`).
    pub any_first_as: bool,
    /// Announce everything with GRACEFUL_SHUTDOWN, and LOCAL_PREF 0 to internal peers, and prefer the routes of other peers (RFC 8326):
    /// the session is drained.
    pub graceful_shutdown: bool,
}

/// Import policy: which of the routes received from a peer are accepted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Import {
    /// The import is closed: prefixes are counted and routes dropped (RFC 8212: no import without a policy).
    #[default]
    Nothing,
    /// Routes to these prefixes, and to more specific ones, take part in the selection of the best path.
    Within(Networks),
    /// Routes to exactly these prefixes take part in the selection of the best path, each only with its owner as next hop.
    Owned(Arc<OwnedPrefixes>),
    /// All routes take part in the selection of the best path.
    Everything,
    /// Routes that this filter accepts take part in the selection of the best path, with the filter's changes.
    Filtered(Filter),
}

/// Next hop of re-advertised routes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum NextHopMode {
    /// Unchanged over iBGP, this router's address over eBGP (RFC 4271 section 5.1.3).
    #[default]
    Auto,
    /// Always this router's address (FRR `next-hop-self force`).
    Own,
    /// Always unchanged (FRR `attribute-unchanged next-hop`).
    Keep,
}

/// Limit on the prefixes of a family that a peer may advertise (FRR `maximum-prefix`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PrefixLimit {
    /// Number of prefixes that are allowed.
    pub max: u32,
    /// Warning threshold in percent of `max`, 1 to 100.
    pub warning: u8,
    /// Whether exceeding `max` closes the session (Cease 6/1) or only warns.
    pub close: bool,
}

/// The negotiated parameters and the identifiers of a session that the RIB needs; constant while the session is up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// The negotiated parameters.
    pub parameters: Parameters,
    /// Enhanced route refresh was negotiated (RFC 7313).
    pub enhanced_refresh: bool,
    /// AS number of the OPEN that this router sends: the local AS where one is configured for the peer. It is the only
    /// local number in the AS_PATH that is sent ("no-prepend replace-as").
    pub asn: u32,
    /// AS number of this router, which differs from `asn` where a local AS is configured; a path with either is a loop.
    pub router_asn: u32,
    /// Local BGP Identifier in this session; also the default cluster ID for route reflection.
    pub router_id: Ipv4Addr,
    /// AS number of the peer.
    pub peer_asn: u32,
    /// BGP Identifier of the peer.
    pub peer_router_id: Ipv4Addr,
    /// Address of the peer.
    pub peer_address: IpAddr,
    /// Configured role of this router towards the peer, whether or not the peer sent one (RFC 9234 section 5).
    pub role: Option<Role>,
    /// The local addresses that may be advertised as next hop.
    pub addresses: LocalAddresses,
    /// Families whose stale routes wait for the peer's End-of-RIB: graceful restart was negotiated again and its F bit is set (RFC 4724
    /// section 4.2). Stale routes of other families are removed at once.
    pub keeps_stale: PerFamily<bool>,
    /// Both speakers set the N bit: stale routes survive the end of this session (RFC 8538 section 4.1).
    pub notification_restart: bool,
}

/// Local addresses towards a peer, which may be advertised as next hop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LocalAddresses {
    /// Local end of the session.
    pub local: IpAddr,
    /// IPv4 address of the interface that leads to the peer; for IPv4 routes on an IPv6 session.
    pub ipv4: Option<Ipv4Addr>,
    /// Global IPv6 address of that interface; for IPv6 routes on an IPv4 or link-local session.
    pub ipv6: Option<Ipv6Addr>,
    /// Link-local address of that interface, when the peer is on the link (RFC 2545 section 3).
    pub link_local: Option<Ipv6Addr>,
    /// Index of that interface, which a link-local next hop needs; `None`: not known.
    pub interface: Option<u32>,
}

/// Retention of a family's learned routes when the session is down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Retention {
    /// Routes are dropped at once.
    #[default]
    Drop,
    /// Routes stay as stale (RFC 4724), and then as long-lived stale (RFC 9494).
    Stale {
        /// Time as stale; may be zero.
        restart_time: Duration,
        /// Time after that as long-lived stale.
        long_lived: Duration,
    },
}

/// A failure that makes the paths of a peer the last choice, for as long as its session or graceful restart keeps them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum PeerFailure {
    /// The BFD session has failed, which may be a restart of the peer.
    Bfd,
    /// The link to the directly connected peer has lost its carrier.
    Carrier,
    /// The peer's machine is down. Paths through that machine are removed; those that the peer has reflected lead elsewhere, and stay.
    Unreachable,
}

/// Whether an IPv6 next hop is valid beyond its link. Routers without a global address send `::`, the link-local address, or their IPv4
/// address in mapped form.
pub(super) fn is_global(address: Ipv6Addr) -> bool {
    !address.is_unspecified() && !address.is_unicast_link_local() && address.to_ipv4_mapped().is_none()
}

// === impl Policy ===

impl Policy {
    /// Whether both policies re-advertise learned routes in the same way.
    pub(super) fn has_same_export(&self, other: &Self) -> bool {
        let of = |policy: &Self| (policy.reflector_client, policy.cluster_id, policy.readvertise, policy.next_hop);
        of(self) == of(other) && self.no_advertise == other.no_advertise && self.export == other.export
    }
}

// === impl Import ===

impl Import {
    /// Whether the peer's routes are kept.
    pub fn is_open(&self) -> bool {
        *self != Self::Nothing
    }
}

// === impl PeerFailure ===

impl fmt::Display for PeerFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bfd => "BFD has failed",
            Self::Carrier => "the link has lost its carrier",
            Self::Unreachable => "the peer is unreachable",
        })
    }
}

// === impl PeerName ===

impl PeerName {
    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<&str> for PeerName {
    fn from(name: &str) -> Self {
        Self(name.into())
    }
}

impl From<String> for PeerName {
    fn from(name: String) -> Self {
        Self(name.into())
    }
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The address that packets of a path are sent to, and the interface of a link-local one.
///
/// Of two addresses (RFC 2545 section 3) the global one is used, as in BIRD (`bgp_apply_next_hop`): beside the global address of a third
/// router, FRR sends its own link-local one. On an unnumbered link only the link-local address is known to be a neighbour.
pub(super) fn next_hop(attributes: &Attributes, session: Option<&Session>) -> (IpAddr, Option<u32>) {
    let addresses = session.map(|session| session.addresses);
    let interface = addresses.and_then(|addresses| addresses.interface);
    let is_link_local = |address| matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
    let unnumbered =
        interface.is_some() && addresses.is_some_and(|ours| ours.ipv6.is_none() || is_link_local(ours.local));
    let address = match attributes.next_hop {
        NextHop::Address(address) => address,
        NextHop::LinkLocal { global, link_local } if unnumbered || !is_global(global) => link_local.into(),
        NextHop::LinkLocal { global, .. } => global.into(),
    };
    (address, interface.filter(|_| is_link_local(address)))
}
