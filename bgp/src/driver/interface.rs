//! The network interfaces of this node, and the choice of local next hops among their addresses.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6};

use crate::rib::LocalAddresses;
use crate::session::Endpoints;

/// A network interface of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interface {
    /// Name, for example `eth0`.
    pub name: String,
    /// Index in the kernel; unique while the interface exists.
    pub index: u32,
    /// Administratively up (`IFF_UP`). The addresses of an interface that is down are not used.
    pub up: bool,
    /// Frames can pass: the interface and its lower layer are up.
    pub carrier: bool,
    /// All addresses, link-local ones too.
    pub addresses: Vec<IpAddr>,
}

// === impl Interface ===

impl Interface {
    /// The first link-local address, with the interface as its scope; none while the interface is down.
    pub(super) fn link_local(&self) -> Option<SocketAddrV6> {
        let address = self.addresses.iter().filter(|_| self.up).find_map(|address| match address {
            IpAddr::V6(address) if address.is_unicast_link_local() => Some(*address),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        });
        address.map(|address| SocketAddrV6::new(address, 0, 0, self.index))
    }
}

pub(super) fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

/// The interface of this name.
pub(super) fn named<'a>(interfaces: &'a [Interface], name: &str) -> Option<&'a Interface> {
    interfaces.iter().find(|interface| interface.name == name)
}

/// The local addresses that a session may advertise as next hops, taken from the interface that has its local address. `preferred`
/// addresses rank first, then the `current` ones, so that a next hop changes only for a better one or when its address is removed.
/// `on_link`: the peer is on the link of that interface and can use a link-local next hop (RFC 2545 section 3).
pub(super) fn local_addresses(
    interfaces: &[Interface],
    preferred: &[IpAddr],
    current: Option<&LocalAddresses>,
    endpoints: &Endpoints,
    on_link: bool,
) -> LocalAddresses {
    let local = endpoints.local.ip();
    let interface = interfaces.iter().filter(|interface| interface.up).find(|interface| match endpoints.local {
        // Several interfaces may have the same link-local address.
        SocketAddr::V6(local) if local.ip().is_unicast_link_local() => interface.index == local.scope_id(),
        SocketAddr::V4(_) | SocketAddr::V6(_) => interface.addresses.contains(&local),
    });
    let index = interface.map(|interface| interface.index);
    let mut addresses: Vec<IpAddr> = interface.map_or_default(|interface| interface.addresses.clone());
    // The loopback interface may have addresses that others reach, but ::1 and 127.0.0.0/8 are never among them.
    addresses.retain(|address| !address.is_loopback());
    let is_current = |address: &IpAddr| {
        current.is_some_and(|current| match address {
            IpAddr::V4(address) => current.ipv4 == Some(*address),
            IpAddr::V6(address) => [current.ipv6, current.link_local].contains(&Some(*address)),
        })
    };
    addresses.sort_by_key(|address| {
        let rank = preferred.iter().position(|preferred| preferred == address).unwrap_or(usize::MAX);
        (rank, !is_current(address))
    });
    let ipv4 = addresses.iter().find_map(|address| match address {
        IpAddr::V4(address) => Some(*address),
        IpAddr::V6(_) => None,
    });
    let ipv6 = |link_local: bool| -> Option<Ipv6Addr> {
        addresses.iter().find_map(|address| match address {
            IpAddr::V6(ipv6) if is_link_local(*address) == link_local => Some(*ipv6),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        })
    };
    LocalAddresses { local, ipv4, ipv6: ipv6(false), link_local: ipv6(true).filter(|_| on_link), interface: index }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(index: u32, addresses: &[&str]) -> Interface {
        let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
        Interface { name: format!("eth{index}"), index, up: true, carrier: true, addresses }
    }

    fn endpoints(local: &str, remote: &str) -> Endpoints {
        Endpoints { local: local.parse().unwrap(), remote: remote.parse().unwrap() }
    }

    #[test]
    fn next_hops_are_those_of_the_interface_of_the_session() {
        let all = [
            interface(1, &["127.0.0.1"]),
            interface(2, &["192.0.2.1", "2001:db8::1", "fe80::1"]),
            interface(3, &["198.51.100.1", "2001:db8:1::1", "fe80::1"]),
        ];
        let found = local_addresses(&all, &[], None, &endpoints("198.51.100.1:179", "198.51.100.2:40000"), true);
        assert_eq!(found.ipv6, Some("2001:db8:1::1".parse().unwrap()));
        assert_eq!(found.link_local, Some("fe80::1".parse().unwrap()));
        let found = local_addresses(&all, &[], None, &endpoints("[fe80::1%2]:179", "[fe80::2%2]:40000"), true);
        assert_eq!(found.ipv4, Some("192.0.2.1".parse().unwrap()));
        assert_eq!(found.ipv6, Some("2001:db8::1".parse().unwrap()));
        let found = local_addresses(&all, &[], None, &endpoints("[2001:db8::1]:179", "[2001:db8:9::1]:40000"), false);
        assert_eq!((found.ipv4, found.link_local), (Some("192.0.2.1".parse().unwrap()), None));
    }

    #[test]
    fn an_interface_that_is_down_has_no_address_to_offer() {
        let mut all = [interface(2, &["192.0.2.1", "2001:db8::1", "fe80::1"])];
        assert_eq!(all[0].link_local(), Some("[fe80::1%2]:0".parse().unwrap()));
        all[0].up = false;
        assert_eq!(all[0].link_local(), None);
        assert_eq!(local_addresses(&all, &[], None, &endpoints("192.0.2.1:179", "192.0.2.2:40000"), true).ipv6, None);
    }

    #[test]
    fn a_session_from_the_loopback_interface_uses_no_loopback_address_as_next_hop() {
        let mut all = [interface(1, &["127.0.0.1", "::1", "2001:db8::1"]), interface(2, &["192.0.2.1"])];
        let endpoints = endpoints("[2001:db8::1]:179", "[2001:db8:9::1]:40000");
        assert_eq!(local_addresses(&all, &[], None, &endpoints, false).ipv4, None);
        all[0].addresses.push("198.51.100.1".parse().unwrap());
        assert_eq!(local_addresses(&all, &[], None, &endpoints, false).ipv4, Some("198.51.100.1".parse().unwrap()));
    }

    #[test]
    fn a_permanent_address_is_preferred_to_a_temporary_one() {
        let all = [interface(2, &["192.0.2.1", "2001:db8::f10a", "2001:db8::1"]), interface(3, &["2001:db8:1::1"])];
        let permanent = ["2001:db8:1::1", "2001:db8::1"].map(|address| address.parse().unwrap());
        let endpoints = endpoints("192.0.2.1:179", "192.0.2.2:40000");
        assert_eq!(
            local_addresses(&all, &permanent, None, &endpoints, true).ipv6,
            Some("2001:db8::1".parse().unwrap())
        );
    }

    #[test]
    fn a_next_hop_stays_until_its_address_is_removed_or_a_permanent_one_is_added() {
        let endpoints = endpoints("192.0.2.1:179", "192.0.2.2:40000");
        let mut current = None;
        let mut named = |addresses: &[&str], permanent: &[IpAddr]| {
            let all = [interface(2, &[&["192.0.2.1"], addresses].concat())];
            let found = local_addresses(&all, permanent, current.as_ref(), &endpoints, true);
            current = Some(found);
            (found.ipv6.map(|address| address.to_string()), found.link_local.map(|address| address.to_string()))
        };
        let is =
            |global: Option<&str>, link_local: Option<&str>| (global.map(str::to_owned), link_local.map(str::to_owned));
        assert_eq!(named(&["2001:db8::5", "fe80::5"], &[]), is(Some("2001:db8::5"), Some("fe80::5")));
        let more = ["2001:db8::4", "2001:db8::5", "fe80::4", "fe80::5"];
        assert_eq!(named(&more, &[]), is(Some("2001:db8::5"), Some("fe80::5")));
        let permanent = ["2001:db8::4".parse().unwrap()];
        assert_eq!(named(&more, &permanent), is(Some("2001:db8::4"), Some("fe80::5")));
        assert_eq!(named(&["2001:db8::6", "fe80::6"], &permanent), is(Some("2001:db8::6"), Some("fe80::6")));
        assert_eq!(named(&[], &permanent), is(None, None));
    }
}
