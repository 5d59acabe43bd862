//! The interfaces of a network namespace, for a driver that runs there.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_bgp::driver::Interface;
use nix::ifaddrs::getifaddrs;
use nix::net::if_::{InterfaceFlags, if_nametoindex};

/// The interfaces of the namespace of this thread.
pub(crate) fn interfaces() -> Vec<Interface> {
    let mut found = BTreeMap::<String, Interface>::new();
    for entry in getifaddrs().expect("interfaces") {
        let name = entry.interface_name;
        let interface = found.entry(name.clone()).or_insert_with(|| Interface {
            index: if_nametoindex(name.as_str()).expect("an interface"),
            up: entry.flags.contains(InterfaceFlags::IFF_UP),
            carrier: entry.flags.contains(InterfaceFlags::IFF_RUNNING),
            addresses: Vec::new(),
            name,
        });
        let Some(address) = entry.address else { continue };
        let ipv4 = address.as_sockaddr_in().map(|address| IpAddr::from(address.ip()));
        let ipv6 = address.as_sockaddr_in6().map(|address| IpAddr::from(address.ip()));
        interface.addresses.extend(ipv4.or(ipv6));
    }
    found.into_values().collect()
}
