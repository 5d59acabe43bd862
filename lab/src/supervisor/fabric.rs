//! The links of a [`Fabric`], and what its hosts have at boot. Each link passes a bridge in the switch, so the faults of cables apply.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::IpAddr;

use crate::layout::fabric::Downlink;
use crate::layout::{Fabric, Host, HostKind, INTERFACE, Layout};

/// The metric of the routes that a node needs before its speaker runs. Learned routes have a lower one.
const BOOT_METRIC: u32 = 4_000;

/// The script that adds the bridges. An API server in the switch reaches the nodes through the spine.
pub(super) fn switch_script(layout: &Layout, has_api_server: bool) -> String {
    let mut script = String::new();
    for bridge in layout.downlinks().into_iter().map(|link| link.bridge).collect::<BTreeSet<_>>() {
        writeln!(script, "link add {bridge} up type bridge stp_state 0 forward_delay 0 mcast_snooping 0").ok();
    }
    for spine in layout.gateways().iter().filter(|_| has_api_server) {
        writeln!(script, "route add {} via {spine}", default(*spine)).ok();
    }
    script
}

/// The links of a node, or of a leaf.
fn links_of<'a>(host: &Host, layout: &'a Layout) -> Vec<Downlink<'a>> {
    let mut links = layout.downlinks();
    if matches!(host.kind, HostKind::Router(_)) {
        links.retain(|link| link.leaf == host.number());
        links.dedup_by(|one, other| one.bridge == other.bridge);
    } else {
        links.retain(|link| link.node.name == host.name);
    }
    links
}

fn port(host: &Host, link: &Downlink<'_>) -> String {
    if host.kind == HostKind::Node { link.node_port() } else { format!("{}-{}", host.name, link.leaf_interface) }
}

/// A host's ports at the switch, beside that of `eth0`.
pub(super) fn ports(host: &Host, layout: &Layout) -> Vec<String> {
    links_of(host, layout).iter().map(|link| port(host, link)).filter(|port| *port != host.name).collect()
}

/// The script for the switch that connects a host which has only its `eth0`.
pub(super) fn cables(host: &Host, layout: &Layout) -> String {
    let mut script = String::new();
    for link in links_of(host, layout) {
        let (name, port, bridge) = (&host.name, port(host, &link), &link.bridge);
        let (interface, mut mac) = (&link.leaf_interface, host.mac);
        mac.0[2] = link.node.number();
        let (interface, mac) =
            if host.kind == HostKind::Node { (&link.node_interface, link.node_mac()) } else { (interface, mac) };
        if port != *name {
            writeln!(script, "link add {port} type veth peer name {interface} netns {name} address {mac}").ok();
        }
        writeln!(script, "link set {port} master {bridge} up").ok();
    }
    script
}

/// The addresses and routes of a node whose `eth0` is called `first`.
pub(super) fn node_script(node: &Host, layout: &Layout, first: &str) -> String {
    let mut script = String::new();
    for address in node.addresses.iter().filter(|_| layout.fabric() != Some(Fabric::Racks)) {
        writeln!(script, "addr replace {address} dev lo").ok();
    }
    for link in links_of(node, layout) {
        let interface = if link.node_interface == INTERFACE { first } else { &link.node_interface };
        script.push_str(&configure(interface, &link.node_addresses));
        for leaf in link.leaf_addresses {
            writeln!(
                script,
                "route replace {} via {leaf} metric {}",
                default(leaf),
                BOOT_METRIC + u32::from(link.leaf)
            )
            .ok();
        }
    }

    // The management network. It leads only to the API server, so that no reply to a client avoids the leaves.
    if layout.fabric() == Some(Fabric::Unnumbered) {
        writeln!(script, "addr replace 10.10.0.{} dev {first}", node.number() + 10).ok();
        writeln!(script, "route replace 10.10.0.2/31 dev {first}").ok();
        writeln!(script, "route replace 10.96.0.1 via 10.10.0.2").ok();
    }
    script
}

/// The further addresses and routes of a leaf or the spine. `control` has no leaf, so the spine has static routes to its pods.
pub(super) fn router_script(host: &Host, layout: &Layout) -> String {
    let mut script = String::new();
    if matches!(host.kind, HostKind::Router(_)) {
        for link in links_of(host, layout) {
            script.push_str(&configure(&link.leaf_interface, &link.leaf_addresses));
        }
    } else if host.kind == HostKind::Gateway && layout.fabric().is_some() {
        for control in layout.machines().filter(|machine| machine.kind == HostKind::Control) {
            for (cidr, address) in control.pod.iter().flat_map(|pod| &pod.cidrs).zip(&control.addresses) {
                writeln!(script, "route replace {cidr} via {address}").ok();
            }
        }
    }
    script
}

fn configure(interface: &str, addresses: &[IpAddr]) -> String {
    let mut script = format!("link set {interface} up\n");
    for address in addresses {
        let length = if address.is_ipv4() { "24" } else { "64 nodad" };
        writeln!(script, "addr replace {address}/{length} dev {interface}").ok();
    }
    script
}

/// `default` alone would be the route of IPv4.
const fn default(gateway: IpAddr) -> &'static str {
    if gateway.is_ipv4() { "default" } else { "::/0" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fabric::MANUAL;
    use crate::layout::Family;

    #[test]
    fn a_node_boots_as_the_manual_says() {
        let layout = Layout::new(2, Family::Ipv4).with_fabric(Some(Fabric::Numbered));
        let script = node_script(layout.node("node-1").unwrap(), &layout, INTERFACE);
        let commands: Vec<String> = script.lines().map(|line| format!("ip {line}\n")).collect();
        assert!(MANUAL.contains(&commands.concat()), "{}", commands.concat());
    }
}
