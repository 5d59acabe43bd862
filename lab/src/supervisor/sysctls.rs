//! The kernel settings of the lab's hosts. A setting that users do not have hides their faults, so each one has its reason here.
//!
//! They are written before the interfaces exist, which inherit `default`.

use std::fs;
use std::path::Path;

use crate::error::{Error, system};
use crate::layout::{Fabric, Host, HostKind};

/// Paths below `/proc/sys/net`, with their values.
type Settings = &'static [(&'static str, u32)];

/// Linux's defaults. A new namespace copies the machine's `ipv4/conf`, where these are often changed.
const LINUX: Settings = &[
    ("ipv4/ip_forward", 0),
    ("ipv4/conf/all/arp_announce", 0),
    ("ipv4/conf/all/arp_ignore", 0),
    ("ipv4/conf/all/rp_filter", 0),
    ("ipv4/conf/default/rp_filter", 0),
];

/// What a network manager would do. The lab has none.
const NETWORK_MANAGER: Settings = &[
    // It waits for duplicate address detection before it reports the network as online.
    ("ipv6/conf/default/accept_dad", 0),
    // It turns off the kernel's own handling of router advertisements.
    ("ipv6/conf/default/accept_ra", 0),
    // It restores the addresses of a link that was down.
    ("ipv6/conf/all/keep_addr_on_down", 1),
    // It announces the addresses of a link that comes up or gets another hardware address.
    ("ipv4/conf/default/arp_notify", 1),
    ("ipv6/conf/default/ndisc_notify", 1),
];

/// `50-default.conf` of Debian 13's `linux-sysctl-defaults`. Its `default_qdisc` is the whole machine's, and a user namespace refuses its
/// `ping_group_range`.
const DEBIAN: Settings = &[
    ("ipv4/conf/default/accept_source_route", 0),
    ("ipv4/conf/default/promote_secondaries", 1),
    ("ipv4/conf/default/rp_filter", 2),
];

/// What a router needs, and what kubeadm's preflight checks demand of a node.
const FORWARDING: Settings = &[("ipv4/ip_forward", 1), ("ipv6/conf/all/forwarding", 1)];

/// The lab has one client, so only the ports can spread its connections over next hops.
const HASH_PORTS: Settings = &[("ipv4/fib_multipath_hash_policy", 1), ("ipv6/fib_multipath_hash_policy", 1)];

/// The client stands for hosts behind the routers, but shares the nodes' link. A redirect to one node would bypass ECMP (RFC 4861, 8.2).
const IGNORE_REDIRECTS: Settings = &[
    ("ipv4/conf/all/accept_redirects", 0),
    ("ipv4/conf/default/accept_redirects", 0),
    ("ipv6/conf/default/accept_redirects", 0),
];

/// Spine and leaves share the LAN with the client, and the nodes of a leaf share its subnet. Real routers have links of their own.
const NO_REDIRECTS: Settings = &[("ipv4/conf/all/send_redirects", 0), ("ipv4/conf/default/send_redirects", 0)];

/// What `docs/racks.md` asks of a node with two leaves, and with unnumbered links.
const TWO_LEAVES: Settings = &[("ipv4/conf/all/ignore_routes_with_linkdown", 1), ("ipv4/conf/all/arp_announce", 2)];
const UNNUMBERED: Settings = &[("ipv4/conf/default/rp_filter", 0)];

/// The API server listens on the switch at once, also on a machine without IPv6.
pub(super) const SWITCH: Settings = &[("ipv6/conf/all/disable_ipv6", 0), ("ipv6/conf/default/accept_dad", 0)];

/// A pod's namespace copies its node's settings.
pub(super) const OF_POD: &[Settings] = &[LINUX, NETWORK_MANAGER, DEBIAN];

pub(super) fn of_host(host: &Host) -> &'static [Settings] {
    match host.kind {
        HostKind::Control if host.pod.is_none() => &[LINUX, NETWORK_MANAGER, DEBIAN],
        HostKind::Node | HostKind::Control => &[LINUX, NETWORK_MANAGER, DEBIAN, FORWARDING],
        HostKind::Client => &[LINUX, NETWORK_MANAGER, HASH_PORTS, IGNORE_REDIRECTS],
        HostKind::Gateway | HostKind::Router(_) => &[LINUX, NETWORK_MANAGER, HASH_PORTS, FORWARDING],
    }
}

/// The further settings of a host in a fabric.
pub(super) fn in_fabric(host: &Host, fabric: Option<Fabric>) -> &'static [Settings] {
    match (host.kind, fabric) {
        (HostKind::Gateway | HostKind::Router(_), Some(_)) => &[NO_REDIRECTS],
        (HostKind::Node, Some(Fabric::Numbered)) => &[TWO_LEAVES],
        (HostKind::Node, Some(Fabric::Unnumbered)) => &[TWO_LEAVES, UNNUMBERED],
        _ => &[],
    }
}

/// The commands of `ip` by which an interface keeps its ARP and NDP entries for about four hours, as Cisco IOS keeps those of ARP.
pub(super) fn keep_neighbours(interface: &str) -> String {
    let change = |table| format!("ntable change name {table} dev {interface} base_reachable 14400000\n");
    change("arp_cache") + &change("ndisc_cache")
}

/// Writes settings of the calling thread's network namespace. A kernel without IPv6 has none of its settings.
pub(super) fn set(groups: &[Settings]) -> Result<(), Error> {
    for (name, value) in groups.concat() {
        let path = Path::new("/proc/sys/net").join(name);
        if path.exists() {
            fs::write(&path, value.to_string()).map_err(system(format!("set {}", path.display())))?;
        }
    }
    Ok(())
}
