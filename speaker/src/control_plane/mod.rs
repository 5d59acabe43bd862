//! The address of the API server. A speaker with `--source control-plane=ADDRESS` announces it, without any API server or objects.
//!
//! ```text
//! /readyz ──> Health ──> an impairment ────────┐
//! discovery through the address ──> gossip ────┴─> the election ──> ARP and NDP, a local route, resets of old connections
//! ```

mod args;
mod health;
pub mod listeners;

use std::net::IpAddr;
use std::sync::LazyLock;

use ferrolb_config::addresses::parse_ip;
use ferrolb_fib::links::Links;
use ferrolb_gossip::{Impairment, ImpairmentCause, Scope};
use ferrolb_source::ObjectKey;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use self::args::ControlPlaneArgs;
pub(crate) use self::health::Health;

/// The beginning of the value of `--source`.
pub const SOURCE: &str = "control-plane=";
/// Default port of `/healthz`, `/readyz` and `/addresses`.
pub const HEALTH_PORT: u16 = 17_474;
/// Default port of gossip and discovery.
pub const GOSSIP_PORT: u16 = 7947;
/// Default admin socket.
pub const SOCKET: &str = "/run/ferrolb/control-plane.sock";
/// Default file with the gossip encryption keys.
pub const KEY_FILE: &str = "/etc/kubernetes/ferrolb/gossip.key";
/// The user of an address that a Service has too, with the remedy.
pub(crate) const CONFLICTING_HOST: &str =
    "the speaker of an API server (remove the address from its pool, or request another one)";
/// The impairment of a node whose API server is not ready.
pub(crate) const NOT_READY: Impairment =
    Impairment { cause: ImpairmentCause::API_SERVER_NOT_READY, scope: Scope::All, is_confirmed: true };
/// The name under which logs, metrics and commands show the address.
pub(crate) static NAME: LazyLock<ObjectKey> = LazyLock::new(|| ObjectKey::new("kube-system", "kube-apiserver"));

/// The addresses of the API server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlPlane {
    /// One address, or one of each family with IPv4 first.
    pub addresses: Vec<IpAddr>,
    /// The interface that announces them; `None`: all do.
    pub interface: Option<String>,
}

/// The facts about the control plane that a node finds out for itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LocalState {
    /// The node's API server has passed its last check.
    pub is_ready: bool,
    /// The node's API server does not listen or is shutting down, so waiting for another check is useless.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopped: bool,
    /// A member has been seen to serve the address. Until then, another program such as kube-vip may have it.
    pub is_served: bool,
}

/// The reason why a node cannot take part. The text completes "waits for".
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Obstacle {
    /// The kernel answers ARP for the address, and members never count each other's answers as a conflict.
    #[error(
        "{0} to be removed from the interface {1}, where kube-vip, keepalived or the node's configuration has put it"
    )]
    OnInterface(IpAddr, String),
    /// The node has no address to translate to.
    #[error("an address of this node in the subnet of {0}, on {interface}", interface = .1.as_deref().unwrap_or("any interface"))]
    NoSubnet(IpAddr, Option<String>),
    /// Hosts do not ask for the address by ARP.
    #[error("an address other than {0}, which is the network or broadcast address of {1}")]
    Reserved(IpAddr, IpNet),
}

impl ControlPlane {
    /// Reads `A` or `A,B`.
    ///
    /// # Errors
    /// A sentence that says what would be right.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut addresses: Vec<IpAddr> = Vec::new();
        for part in text.split(',').map(str::trim) {
            let Some(address) = parse_ip(part) else {
                return Err(format!(
                    "{part:?} is not an IP address; write one without port or prefix length, such as 192.0.2.5"
                ));
            };
            let is_link_local = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
            if address.is_unspecified() || address.is_loopback() || address.is_multicast() || is_link_local {
                return Err(format!("{address} cannot be announced; choose a free address of the nodes' subnet"));
            }
            if addresses.iter().any(|other| other.is_ipv4() == address.is_ipv4()) {
                return Err("at most one IPv4 address and one IPv6 address are possible".to_owned());
            }
            addresses.push(address);
        }

        // Nodes that list them in another order have to meet.
        addresses.sort_unstable();
        Ok(Self { addresses, interface: None })
    }

    /// The address by which the nodes find each other.
    pub(crate) fn first(&self) -> IpAddr {
        self.addresses.first().copied().unwrap_or(IpAddr::from([0; 4]))
    }

    /// The node's own address in the subnet of each address; a `preferred` one where it has several. The second may be missing: a lost
    /// IPv6 prefix must not take the IPv4 address down.
    pub(crate) fn node_addresses(&self, links: &Links, preferred: &[IpAddr]) -> Result<Vec<IpAddr>, Obstacle> {
        let mut found = Vec::new();
        for &address in &self.addresses {
            if let Some(link) = links.iter().find(|link| link.addresses.iter().any(|net| net.addr() == address)) {
                return Err(Obstacle::OnInterface(address, link.name.clone()));
            }

            let allowed = links.iter().filter(|link| self.interface.as_ref().is_none_or(|name| *name == link.name));
            let mut subnets = Vec::new();
            for link in allowed.filter(|link| link.is_on_link(address)) {
                let is_second = links.to_neighbour(address) != Some(link);
                let of_family = link.subnets().filter(|net| net.addr().is_ipv4() == address.is_ipv4());
                subnets.extend(
                    of_family.map(|net| (!preferred.contains(&net.addr()), !net.contains(&address), is_second, net)),
                );
            }
            let Some((.., own)) = subnets.into_iter().min() else {
                if !found.is_empty() {
                    break;
                }
                return Err(Obstacle::NoSubnet(address, self.interface.clone()));
            };
            if address == own.network() || (address.is_ipv4() && address == own.broadcast()) {
                return Err(Obstacle::Reserved(address, own.trunc()));
            }
            found.push(own.addr());
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use ferrolb_fib::links::{Change, Link};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_order_and_spaces_do_not_matter(one: IpAddr, other: IpAddr, junk in "[^0-9:]*") {
            let parse = |text: String| ControlPlane::parse(&text).ok();
            prop_assert_eq!(parse(format!("{one},{other}")), parse(format!(" {other}, {one}")));
            prop_assert_eq!(parse(format!("{one},{junk}")), None);
        }
    }

    #[test]
    fn a_node_needs_another_address_in_the_same_subnet() {
        let address = |text: &str| Change::Address { index: 2, address: text.parse().unwrap() };
        let changes = [Change::Link(Link::ethernet(2, "eth0")), address("192.0.2.11/24"), address("192.0.2.12/24")];
        let links: Links = changes.into_iter().collect();
        let second = vec![IpAddr::from([192, 0, 2, 12])];
        let own = |text| ControlPlane::parse(text).unwrap().node_addresses(&links, &second);

        assert_eq!(own("192.0.2.5").unwrap(), second);
        assert!(matches!(own("192.0.2.11"), Err(Obstacle::OnInterface(..))));
        assert!(matches!(own("192.0.2.255"), Err(Obstacle::Reserved(..))));
        assert!(matches!(own("2001:db8::5"), Err(Obstacle::NoSubnet(..))));
        assert_eq!(own("192.0.2.5,2001:db8::5").unwrap(), second);
    }
}
