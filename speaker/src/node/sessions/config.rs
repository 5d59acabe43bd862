//! The driver's configuration of each BGP peer: a validated `BGPPeer` plus the properties of this node.

use std::net::IpAddr;
use std::time::Duration;

use ferrolb_api::v1alpha1::{BGPRole, ConnectionMode};
use ferrolb_bgp::driver::{Password as Key, PeerConfig, Remote, Transport, Ttl};
use ferrolb_bgp::rib::{PeerName, Policy, PrefixLimit};
use ferrolb_bgp::session::{Config, DownReason, FamilyConfig, GracefulRestart, LongLived, Mode, RemoteAs, Retry};
use ferrolb_bgp::wire::notification::{cease, code, open};
use ferrolb_bgp::wire::{AddPathMode, PerFamily, Role};
use ferrolb_config::{Password, Peer, PeerEndpoint, RemoteAsn};
use ferrolb_fib::links::Links;

use crate::node::links::is_link_local;

use crate::plan::RouterId;

/// Delay before a session restarts after the peer has exceeded its prefix limit.
const PREFIX_LIMIT_RESTART: Duration = Duration::from_secs(300);

/// Default prefix limit per address family for a peer whose routes are imported: more than the blocks of 5,000 nodes, less than the IPv4
/// table of the Internet.
const DEFAULT_PREFIX_LIMIT: u32 = 250_000;

/// Percentage of the prefix limit at which a warning is logged.
const PREFIX_WARNING: u8 = 75;

/// Properties of this node on which the configuration of its peers depends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalNode {
    /// Name of the node.
    pub(super) name: String,
    /// The InternalIPs of the node, in order.
    pub(super) internal_ips: Vec<IpAddr>,
    /// Uptime of the node at the start of this speaker; `None`: not known.
    pub(super) uptime: Option<Duration>,
    /// The BGP Identifier for peers without `routerID`; `None`: there has been no session yet.
    pub(super) router_id: Option<RouterId>,
}

/// The uptime in whole seconds, from the text of `/proc/uptime`.
pub fn uptime(text: &str) -> Option<Duration> {
    text.split(['.', ' ']).next().and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs)
}

// === impl LocalNode ===

impl LocalNode {
    /// Whether the forwarding state survived the restart of the speaker (F bit, RFC 4724 section 3). False if the speaker started within
    /// `restart_time` of a reboot of the node, when a peer may still keep the routes from before the reboot.
    fn preserves_forwarding(&self, restart_time: Duration) -> bool {
        self.uptime.is_none_or(|uptime| uptime > restart_time)
    }

    /// The source address of a session: the sourceAddress of the `BGPPeer`, else the InternalIP for a peer that is not directly connected.
    /// `None`: the driver chooses.
    pub(super) fn source(&self, peer: &Peer, links: &Links) -> Option<IpAddr> {
        let PeerEndpoint::Address(remote) = peer.endpoint else { return peer.source_address };
        if peer.source_address.is_some() || is_on_link(links, remote) || is_link_local(remote) {
            return peer.source_address;
        }
        let is_local =
            |address: &&IpAddr| links.iter().flat_map(|link| &link.addresses).any(|net| net.addr() == **address);
        self.internal_ips.iter().filter(|address| address.is_ipv4() == remote.is_ipv4()).find(is_local).copied()
    }
}

/// Whether an address is in the prefix of a link of this node. False while the links are not known.
fn is_on_link(links: &Links, address: IpAddr) -> bool {
    links.iter().filter(|link| !link.loopback).flat_map(|link| &link.addresses).any(|net| net.contains(&address))
}

/// Whether a single-hop session has a peer address that is not directly connected. Such a session may still work, for example with the
/// loopback address of an adjacent router.
pub(super) fn needs_multi_hop(peer: &PeerConfig, links: &Links) -> bool {
    let Remote::Address(remote) = peer.transport.remote else { return false };
    peer.transport.ttl == Ttl::Adjacent && !is_on_link(links, remote) && !is_link_local(remote)
}

/// The setting to correct after one side has refused the other's OPEN, or the number of its routes.
pub(super) fn remedy(session: &Config, reason: &DownReason) -> Option<String> {
    if matches!(reason, DownReason::PrefixLimit(_)) {
        return Some("raise maximumPrefixes of the peer's BGPPeerOptions, or let the peer advertise less".to_owned());
    }
    let (DownReason::Sent(notification) | DownReason::Received(notification)) = reason else { return None };
    let inner = notification.inner();
    let notification = inner.as_ref().unwrap_or(notification);

    match (reason, notification.code, notification.subcode) {
        (DownReason::Received(_), code::OPEN, open::HOLD_TIME) => {
            let offered = session.hold_time.as_secs();
            Some(format!("raise holdTime above {offered}s, or lower the router's minimum hold time"))
        }
        (DownReason::Received(_), code::OPEN, open::PEER_AS) => {
            let field = match session.local_asn {
                Some(_) => "localASN (Calico: localASNumber)",
                None => "myASN (Calico: the node's asNumber)",
            };
            Some(format!("the peer does not expect AS {}: correct {field}", session.own_asn()))
        }
        (DownReason::Sent(_), code::OPEN, open::PEER_AS) => {
            let received = u32::from_be_bytes(*notification.data.first_chunk()?);
            Some(match session.remote_as {
                RemoteAs::Exactly(asn) => {
                    format!("the peer is in AS {received}, not in AS {asn}: correct peerASN (Calico: asNumber)")
                }
                RemoteAs::Internal | RemoteAs::External => format!("the peer is in AS {received}: correct dynamicASN"),
            })
        }
        (DownReason::Received(_), code::CEASE, cease::MAX_PREFIXES) => {
            Some("raise the router's prefix limit for this node".to_owned())
        }
        _ => None,
    }
}

/// The planned policy of a peer, with its prefix limit.
pub(super) fn policy(peer: &Peer, planned: &Policy) -> Policy {
    let limit = peer.options.maximum_prefixes.or(planned.import.is_open().then_some(DEFAULT_PREFIX_LIMIT));
    let limit = limit.map(|max| PrefixLimit { max, warning: PREFIX_WARNING, close: true });
    Policy { limits: PerFamily::from_fn(|_| limit), ..planned.clone() }
}

/// The configuration of a peer, without its [`policy`].
pub(super) fn peer(peer: &Peer, node: &LocalNode, links: &Links) -> PeerConfig {
    let name = PeerName::from(peer.name.as_str());
    PeerConfig {
        preferred_addresses: node.internal_ips.clone(),
        ..PeerConfig::new(name, transport(peer, node, links), session(peer, node))
    }
}

fn transport(peer: &Peer, node: &LocalNode, links: &Links) -> Transport {
    let remote = match &peer.endpoint {
        PeerEndpoint::Address(address) => Remote::Address(*address),
        PeerEndpoint::Interface(interface) => Remote::Interface(interface.clone()),
    };
    let text = match &peer.password {
        Password::None | Password::Missing(_) => "",
        Password::Inline(text) => text,
        Password::Secret { text, .. } => text.expose(),
    };
    let ttl = match peer.options.ttl_security_hops {
        Some(hops) => Ttl::Security(hops),
        // Without `ebgpMultiHop`, external peers must be directly connected.
        None if peer.is_multihop() => Ttl::Multihop(u8::MAX),
        None => Ttl::Adjacent,
    };
    Transport {
        port: peer.port,
        source: node.source(peer, links),
        device: peer.vrf.clone(),
        // The length was checked with the configuration; an empty password counts as none.
        password: Key::new(text.as_bytes()).ok(),
        ttl,
        ..Transport::new(remote)
    }
}

fn session(peer: &Peer, node: &LocalNode) -> Config {
    let remote_as = match peer.remote_asn {
        RemoteAsn::Fixed(asn) => RemoteAs::Exactly(asn),
        RemoteAsn::Internal => RemoteAs::Internal,
        RemoteAsn::External => RemoteAs::External,
    };
    // Sessions over IPv6 may carry IPv4 routes with IPv6 next hops (RFC 8950).
    let over_ipv6 = !matches!(peer.endpoint, PeerEndpoint::Address(IpAddr::V4(_)));
    let add_path = match (peer.options.add_path, peer.options.add_path_receive) {
        (true, true) => Some(AddPathMode::Both),
        (true, false) => Some(AddPathMode::Send),
        (false, true) => Some(AddPathMode::Receive),
        (false, false) => None,
    };
    let families = PerFamily {
        ipv4: FamilyConfig {
            enabled: peer.carries_ipv4(),
            extended_next_hop: peer.carries_ipv4() && over_ipv6,
            add_path,
        },
        ipv6: FamilyConfig { enabled: peer.carries_ipv6(), add_path, ..FamilyConfig::default() },
    };
    let retry = Retry::default();
    Config {
        mode: match peer.options.connection_mode {
            ConnectionMode::Active => Mode::Active,
            ConnectionMode::Passive => Mode::Passive,
            ConnectionMode::Both => Mode::Both,
        },
        local_asn: peer.local_asn,
        hold_time: peer.timers.hold,
        keepalive: Some(peer.timers.keepalive).filter(|keepalive| *keepalive >= Duration::from_secs(1)),
        connect_retry: peer.connect_retry.map_or(retry, |max| Retry::between(retry.first.min(max), max)),
        families,
        graceful_restart: Some(graceful_restart(peer, families, node)),
        role: peer.options.role.map(role),
        strict_role: peer.options.strict_role,
        prefix_limit_restart: Some(PREFIX_LIMIT_RESTART),
        host: Some(node.name.clone()),
        ..Config::new(peer.my_asn, remote_as, peer.router_id.unwrap_or(node.router_id.unwrap_or_default().address()))
    }
}

/// The graceful restart parameters of a session, for the address families of a peer that has it enabled.
fn graceful_restart(peer: &Peer, families: PerFamily<FamilyConfig>, node: &LocalNode) -> GracefulRestart {
    let default = GracefulRestart::default();
    let configured = peer.options.graceful_restart_time.filter(|_| peer.has_graceful_restart());
    let restart_time = configured.unwrap_or(default.restart_time);
    let stale_time = peer.options.long_lived_stale_time;
    let kept = PerFamily::from_fn(|family| peer.has_graceful_restart() && families.get(family).enabled);
    let long_lived = stale_time.map(|stale_time| LongLived { stale_time, max_stale_time: Duration::ZERO });
    GracefulRestart {
        families: kept,
        restart_time,
        forwarding: node.preserves_forwarding(restart_time),
        long_lived: PerFamily::from_fn(|family| long_lived.filter(|_| *kept.get(family))),
        ..default
    }
}

fn role(role: BGPRole) -> Role {
    match role {
        BGPRole::Customer => Role::Customer,
        BGPRole::Provider => Role::Provider,
        BGPRole::Peer => Role::Peer,
        BGPRole::RouteServer => Role::RouteServer,
        BGPRole::RouteServerClient => Role::RouteServerClient,
    }
}

#[cfg(test)]
pub(super) mod tests;
