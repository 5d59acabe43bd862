//! The addresses and ports whose sessions the [rings](crate::rings) carry over a move.
//!
//! A node cannot tell a new UDP flow from a moved one, so the first datagram of each visits the ring. In layer 2 the owner's ring is empty
//! at rest, and that costs nothing. With BGP it never is, so only Services that ask for it pay.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ferrolb_config::Config;
use ferrolb_gossip::{ImpairmentCause, NodeName, Scope};
use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::ring::DNS_PORT;
use ferrolb_source::{Cluster, Port, Service};
use ipnet::IpNet;

use super::causes::Evidence;
use super::scopes::Scopes;
use super::snapshot::{Options, Snapshot};

/// Addresses and ports of Services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Destinations {
    /// The addresses, with all their TCP ports.
    pub addresses: BTreeSet<IpAddr>,
    /// The UDP ports.
    pub udp_ports: BTreeSet<(IpAddr, u16)>,
    /// Longest time for which their datagrams wait for a silent node that may have their flows.
    pub udp_wait: Duration,
}

/// The nodes that fail a proof, each with its scope. Such a node gives up the UDP flows of the addresses that leave it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailedProofs(pub Vec<(NodeName, Scope)>);

/// The reason why the rings do not carry the sessions of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NotKept {
    /// The protocol is SCTP.
    Sctp,
    /// The protocol is UDP, and the annotation `keep-udp-flows` is `"false"`.
    Annotation,
    /// The protocol is UDP, BGP advertises the address, and the Service lacks that annotation.
    Bgp,
    /// The port is that of DNS, which has no sessions.
    Dns,
}

impl Destinations {
    /// Whether a node carries a connection to one of these for another host. `local` has the addresses of the node and of its pods.
    pub fn is_carried(&self, connection: &Connection, local: &[IpNet]) -> bool {
        let destination = connection.destination;
        let is_selected = if connection.is_tcp {
            // A single ACK of a port scan makes an established entry without a reply.
            connection.has_reply && self.addresses.contains(&destination.ip())
        } else {
            self.udp_ports.contains(&(destination.ip(), destination.port()))
        };
        is_selected && !local.iter().any(|network| network.contains(&connection.source.ip()))
    }

    /// Whether an address has a UDP port.
    pub fn has_udp_port(&self, address: IpAddr) -> bool {
        self.udp_ports_of(address).next().is_some()
    }

    /// The UDP ports of one address.
    pub fn udp_ports_of(&self, address: IpAddr) -> impl Iterator<Item = u16> {
        self.udp_ports.range((address, u16::MIN)..=(address, u16::MAX)).map(|(_, port)| *port)
    }
}

/// The destinations whose connections survive a move. A node without a configuration announces nothing, but may carry sessions.
pub(super) fn kept_connections(options: &Options, config: Option<&Config>, cluster: &Cluster) -> Destinations {
    if !options.keep_connections {
        return Destinations::default();
    }

    let mut addresses = Vec::new();
    let mut udp_ports = BTreeSet::new();
    for (_, service) in cluster.services.iter().filter(|(_, service)| service.is_ours(options.class.as_deref())) {
        addresses.extend_from_slice(&service.ingress);
        for port in &service.ports {
            if port.protocol == "UDP"
                && not_kept(config, service, port).is_none()
                && let Ok(port) = u16::try_from(port.port)
            {
                udp_ports.extend(service.ingress.iter().map(|address| (*address, port)));
            }
        }
    }
    Destinations { addresses: addresses.into_iter().collect(), udp_ports, udp_wait: options.move_after }
}

impl FailedProofs {
    /// Those of all members. A dead link does not count, since a node that is cut off ends nothing.
    pub(super) fn of_members(snapshot: &Snapshot) -> Self {
        let counting = Scopes::of_members(snapshot);
        let mut failed = Vec::new();
        for name in snapshot.view.members.keys() {
            for found in snapshot.impairments(name).iter().filter(|found| found.is_confirmed) {
                if Evidence::of(found.cause) == Evidence::Proof
                    && ![ImpairmentCause::LINK_DEAD, ImpairmentCause::API_SERVER_NOT_READY].contains(&found.cause)
                    && counting.checks.contains(&found.check())
                {
                    failed.push((name.clone(), found.scope));
                }
            }
        }
        Self(failed)
    }

    /// Whether a node cannot serve a UDP port.
    pub fn include(&self, node: &NodeName, port: SocketAddr) -> bool {
        self.0.iter().filter(|(name, _)| name == node).any(|(_, scope)| match *scope {
            Scope::All | Scope::Prefix(_) => scope.contains(port.ip()),
            Scope::Udp(address, number) => port == (address, number).into(),
            Scope::Tcp(..) => false,
        })
    }
}

/// The first port of a Service whose sessions a move ends even where the rings work, with the reason. That is never [`NotKept::Dns`].
pub(crate) fn port_that_resets<'a>(config: &Config, service: &'a Service) -> Option<(&'a Port, NotKept)> {
    for port in &service.ports {
        match not_kept(Some(config), service, port) {
            None | Some(NotKept::Dns) => {}
            Some(reason) => return Some((port, reason)),
        }
    }
    None
}

/// The addresses that have such a port, of whichever Service.
pub(super) fn addresses_that_reset(config: &Config, cluster: &Cluster) -> BTreeSet<IpAddr> {
    let services = cluster.services.values().filter(|service| port_that_resets(config, service).is_some());
    services.flat_map(|service| &service.ingress).copied().collect()
}

fn not_kept(config: Option<&Config>, service: &Service, port: &Port) -> Option<NotKept> {
    match &*port.protocol {
        "TCP" => None,
        "UDP" => match service.keeps_udp_flows().unwrap_or_default() {
            Some(true) => None,
            Some(false) | None if port.port == i32::from(DNS_PORT) => Some(NotKept::Dns),
            Some(false) => Some(NotKept::Annotation),
            None => config.is_some_and(|config| is_routed(config, service)).then_some(NotKept::Bgp),
        },
        _ => Some(NotKept::Sctp),
    }
}

/// Whether a range of Calico's or a BGPAdvertisement covers a Service, from whichever nodes.
fn is_routed(config: &Config, service: &Service) -> bool {
    let mut ranges = config.calico.iter().flat_map(|calico| &calico.services.load_balancer);
    if ranges.any(|range| service.ingress.iter().any(|address| range.contains(address))) {
        return true;
    }

    let mut selecting = config.bgp_advertisements.iter().filter(|ad| ad.matches_service(&service.labels)).peekable();
    if selecting.peek().is_none() {
        return false;
    }
    let Some(pool) = config.pool_of(&service.ingress) else { return false };
    selecting.any(|ad| ad.pools.contains(&pool.name))
}
