//! The network: one bridge, one namespace per host, one cable each. A second network has another bridge and more cables.

use std::fmt::Write as _;
use std::net::IpAddr;

use super::command::Runner;
use super::{blocks, fabric, sysctls, variants};
use crate::error::Error;
use crate::layout::{
    API_MAC, BRIDGE, Host, HostKind, INTERFACE, Layout, SWITCH, lan_prefix, second_network, second_port,
};
use crate::namespaces;
use crate::variant::HostVariant;

/// Whether something in the switch has an address on the LAN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Uplink {
    /// The switch only forwards frames.
    None,
    /// The API server has one: nodes reach it over the bridge.
    ApiServer,
}

/// The interface of a node to its pod.
const POD_LINK: &str = "pod0";

/// The rules of the second network's router, which forwards only connections of which it sees both directions.
const STATEFUL: &str =
    "table inet firewall { chain forward { type filter hook forward priority 0; ct state invalid drop; }; }";
/// The client's rules, which stand for its being behind that router: it takes the second network's packets from no other host.
const BEHIND_ROUTER: &str = "table inet behind { chain input { type filter hook input priority 0
    ether saddr ROUTER accept; ip saddr 10.30.0.0/24 drop; ip6 saddr fd00:10:30::/64 drop; }; }";

/// Builds the network. The supervisor runs in the switch.
pub(super) async fn build(runner: &Runner, layout: &Layout, uplink: Uplink) -> Result<(), Error> {
    sysctls::set(&[sysctls::SWITCH])?;
    runner.ip_batch(SWITCH, &switch_script(layout, uplink)).await?;
    if layout.fabric().is_some() {
        runner.ip_batch(SWITCH, &fabric::switch_script(layout, uplink == Uplink::ApiServer)).await?;
    }
    for node in layout.nodes() {
        if let Some(pod) = layout.pod_of(&node.name) {
            namespaces::create_netns(&pod, || sysctls::set(sysctls::OF_POD))?;
        }
    }
    for host in layout.hosts() {
        add_host(runner, layout, host, INTERFACE).await?;
    }

    if let Some(router) = layout.firewall() {
        runner.nft(&router.name, STATEFUL).await?;
        runner.nft("client", &BEHIND_ROUTER.replace("ROUTER", &router.mac.to_string())).await?;
    }
    Ok(())
}

/// Makes a host's network namespace and its cable, and configures the host as its boot would.
pub(super) async fn add_host(runner: &Runner, layout: &Layout, host: &Host, interface: &str) -> Result<(), Error> {
    let Host { name, mac, .. } = host;
    namespaces::create_netns(name, || {
        sysctls::set(&[sysctls::of_host(host), sysctls::in_fabric(host, layout.fabric())].concat())
    })?;

    let cable = format!(
        "link add {name} type veth peer name {interface} netns {name} address {mac}\n\
         link set {name} master {BRIDGE} up\n"
    );
    runner.ip_batch(SWITCH, &cable).await?;
    if !host.second_addresses.is_empty() {
        let port = second_port(name);
        let peer = format!("name eth1 netns {name} address {}", host.second_mac());
        runner.ip_batch(SWITCH, &format!("link add {port} master br1 up type veth peer {peer}\n")).await?;
    }
    if layout.fabric().is_some() {
        runner.ip_batch(SWITCH, &fabric::cables(host, layout)).await?;
    }
    runner.ip_batch(name, &host_script(host, layout, interface)).await?;

    if let Some(pod) = layout.pod_of(name) {
        let (in_node, in_pod) = pod_scripts(host, &pod);
        runner.ip_batch(name, &in_node).await?;
        runner.ip_batch(&pod, &in_pod).await?;
    }
    variants::set_up(runner, layout, host).await
}

/// Removes a host's cables and its network namespace, and with that all the state of its kernel.
pub(super) async fn remove_host(runner: &Runner, layout: &Layout, host: &str) -> Result<(), Error> {
    // The kernel destroys a namespace some time after its last use; the cables' names must be free at once.
    for port in ports(layout, host) {
        runner.ip_batch(SWITCH, &format!("link delete {port}\n")).await?;
    }
    if let Some(pod) = layout.pod_of(host) {
        runner.ip_batch(&pod, &format!("link delete {INTERFACE}\n")).await?;
    }
    namespaces::remove_netns(host)
}

/// All ports of a host at the switch.
pub(super) fn ports(layout: &Layout, host: &str) -> Vec<String> {
    let mut ports = main_ports(layout, host);
    ports.extend(layout.host(host).into_iter().flat_map(variants::ports));
    ports
}

/// The ports that lose their carrier when a host loses its power.
pub(super) fn powered_ports(layout: &Layout, host: &str) -> Vec<String> {
    let below = layout.downlinks().into_iter().filter(|link| host == format!("tor-{}", link.leaf));
    ports(layout, host).into_iter().chain(below.map(|link| link.node_port())).collect()
}

/// A host's first port in each network.
pub(super) fn main_ports(layout: &Layout, host: &str) -> Vec<String> {
    let has_second = layout.host(host).is_some_and(|host| !host.second_addresses.is_empty());
    let in_fabric = layout.host(host).map_or_default(|host| fabric::ports(host, layout));
    [host.to_owned()].into_iter().chain(has_second.then(|| second_port(host))).chain(in_fabric).collect()
}

/// Scripts that connect a pod with its node, as a CNI plugin does: the node has the first address of the pods' network.
fn pod_scripts(node: &Host, pod: &str) -> (String, String) {
    if node.variants.contains(&HostVariant::Calico) {
        return blocks::pod_scripts(node, POD_LINK, pod);
    }

    let mut in_node =
        format!("link add {POD_LINK} type veth peer name {INTERFACE} netns {pod}\nlink set {POD_LINK} up\n");
    let mut in_pod = format!("link set lo up\nlink set {INTERFACE} up\n");
    for (cidr, address) in node.pod.iter().flat_map(|pod| pod.cidrs.iter().zip(&pod.addresses)) {
        let (network, length) = cidr.split_once('/').unwrap_or((cidr, ""));
        let nodad = if address.is_ipv4() { "" } else { " nodad" };
        let gateway = network.strip_suffix('0').map_or_else(|| format!("{network}1"), |network| format!("{network}1"));
        writeln!(in_node, "addr add {gateway}/{length} dev {POD_LINK}{nodad}").ok();
        writeln!(in_pod, "addr add {address}/{length} dev {INTERFACE}{nodad}").ok();
        let default = if address.is_ipv4() { "default" } else { "::/0" };
        writeln!(in_pod, "route add {default} via {gateway}").ok();
    }
    (in_node, in_pod)
}

/// The bridge forwards from the first frame on: no spanning tree, no delay, multicast like a simple switch.
fn switch_script(layout: &Layout, uplink: Uplink) -> String {
    let mut script = format!(
        "link set lo up\n\
         link add {BRIDGE} type bridge stp_state 0 forward_delay 0 mcast_snooping 0\n\
         link set {BRIDGE} up\n"
    );
    if layout.firewall().is_some() {
        script.push_str("link add br1 up type bridge stp_state 0 forward_delay 0 mcast_snooping 0\n");
    }
    if uplink == Uplink::ApiServer {
        writeln!(script, "link set {BRIDGE} address {API_MAC}").ok();
        for address in layout.api_addresses() {
            writeln!(script, "{}", addr(address, BRIDGE)).ok();
        }
    }
    script
}

/// Script that sets a host's addresses and routes. It can be run again after the interface was down.
pub(super) fn host_script(host: &Host, layout: &Layout, interface: &str) -> String {
    let mut script = String::from("link set lo up\n");
    writeln!(script, "link set {interface} up").ok();
    if host.rack().is_some() {
        return script + &fabric::node_script(host, layout, interface);
    }
    for address in &host.addresses {
        if address.is_ipv6() && host.variants.contains(&HostVariant::Dhcpv6) {
            // DHCPv6 has no prefix length; the router advertises what is on the link (RFC 5942).
            writeln!(script, "addr replace {address}/128 nodad dev {interface}").ok();
            writeln!(script, "route replace {address}/64 dev {interface} proto ra metric 100").ok();
        } else {
            writeln!(script, "{}", addr(*address, interface)).ok();
        }
    }
    for address in &host.second_addresses {
        let rest = if address.is_ipv4() { "24" } else { "64 nodad" };
        writeln!(script, "link set eth1 up\naddr replace {address}/{rest} dev eth1").ok();
    }
    if matches!(host.kind, HostKind::Gateway | HostKind::Router(_))
        || host.variants.contains(&HostVariant::RouterClient)
    {
        script.push_str(&sysctls::keep_neighbours(interface));
        if !host.second_addresses.is_empty() {
            script.push_str(&sysctls::keep_neighbours("eth1"));
        }
    }
    script.push_str(&fabric::router_script(host, layout));
    let is_leaf = layout.fabric().is_some() && matches!(host.kind, HostKind::Router(_));
    if host.kind != HostKind::Gateway && !is_leaf {
        for gateway in layout.gateways() {
            // `default` alone would be IPv4's.
            let default = if gateway.is_ipv4() { "default" } else { "::/0" };
            writeln!(script, "route replace {default} via {gateway}").ok();
        }
    }
    if host.kind == HostKind::Client && layout.fabric().is_none() {
        let hops = layout.firewall().into_iter().flat_map(|router| &router.addresses);
        for (prefix, hop) in second_network(layout.family()).into_iter().zip(hops) {
            writeln!(script, "route replace {prefix} via {hop}").ok();
        }
        for prefix in layout.routed() {
            let hops = layout.routers().flat_map(|router| &router.addresses);
            let hops: Vec<String> = hops
                .filter(|address| address.is_ipv6() == prefix.contains(':'))
                .map(|address| format!(" nexthop via {address}"))
                .collect();
            if !hops.is_empty() {
                writeln!(script, "route replace {prefix}{}", hops.concat()).ok();
            }
        }
    }
    if layout.pod_of(&host.name).is_none() {
        for address in host.pod.iter().flat_map(|pod| &pod.addresses) {
            writeln!(script, "addr replace {address}/{} dev lo", if address.is_ipv4() { 32 } else { 128 }).ok();
        }
    }
    script
}

/// Script that applies `verb` of `ip route` to a host's static routes to the pods of all other nodes.
pub(super) fn static_pod_routes(verb: &str, host: &Host, layout: &Layout) -> String {
    if host.variants.contains(&HostVariant::Calico) {
        return blocks::routes(verb, host, layout);
    }

    let mut script = String::new();
    for other in layout.machines() {
        if other.name == host.name {
            continue;
        }
        let cidrs = other.pod.iter().flat_map(|pod| &pod.cidrs);
        for (cidr, gateway) in cidrs.zip(&other.addresses) {
            writeln!(script, "route {verb} {cidr} via {gateway} proto static").ok();
        }
    }
    script
}

/// Gives an interface an address on the LAN, without duplicate address detection (RFC 4862, 5.4): addresses are unique here.
fn addr(address: IpAddr, interface: &str) -> String {
    let options = if address.is_ipv4() { "broadcast + " } else { "nodad " };
    format!("addr replace {address}/{} {options}dev {interface}", lan_prefix(address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{Family, RouteMode};

    #[test]
    fn every_node_has_its_own_pods_and_a_route_to_every_other_nodes_pods() {
        let layout = Layout::new(3, Family::Dual);
        let node = layout.node("node-2").unwrap();
        let script = host_script(node, &layout, INTERFACE) + &static_pod_routes("replace", node, &layout);
        let lines: Vec<&str> = script.lines().collect();
        for line in [
            "addr replace 10.10.0.12/16 broadcast + dev eth0",
            "addr replace fd00:10:10::12/64 nodad dev eth0",
            "addr replace 10.244.2.2/32 dev lo",
            "addr replace fd00:10:244:2::2/128 dev lo",
            "route replace 10.244.1.0/24 via 10.10.0.11 proto static",
            "route replace fd00:10:244:3::/64 via fd00:10:10::13 proto static",
            "route replace default via 10.10.0.1",
            "route replace ::/0 via fd00:10:10::1",
        ] {
            assert!(lines.contains(&line), "{line}: {script}");
        }
        assert!(!script.contains("10.244.2.0/24"), "{script}");
    }

    #[test]
    fn a_pod_that_is_a_host_of_its_own_is_behind_its_node_and_other_nodes_learn_the_way() {
        let layout = Layout::new(2, Family::Dual).with_learned_routes(Some(RouteMode::Mesh));
        let node = layout.node("node-2").unwrap();
        let (in_node, in_pod) = pod_scripts(node, "pod-2");
        assert!(
            in_node.contains("addr add 10.244.2.1/24 dev pod0\naddr add fd00:10:244:2::1/64 dev pod0 nodad"),
            "{in_node}"
        );
        assert!(
            in_pod.contains("addr add fd00:10:244:2::2/64") && in_pod.contains("route add ::/0 via fd00:10:244:2::1")
        );
        assert!(!host_script(node, &layout, INTERFACE).contains("10.244."));
        assert!(!host_script(layout.host("control").unwrap(), &layout, INTERFACE).contains("10.244."));
        assert_eq!(layout.places().last().map(String::as_str), Some(SWITCH));
        assert!(layout.places().contains(&"pod-1".to_owned()));
    }

    #[test]
    fn the_switch_has_an_address_only_with_an_api_server() {
        let layout = Layout::new(1, Family::Ipv4);
        assert!(!switch_script(&layout, Uplink::None).contains("addr replace"));
        let with = switch_script(&layout, Uplink::ApiServer);
        assert!(with.contains("addr replace 10.10.0.3/16 broadcast + dev br0\n"), "{with}");
    }

    #[test]
    fn the_gateway_has_no_default_route() {
        let layout = Layout::new(1, Family::Dual);
        let script = host_script(layout.host("gateway").unwrap(), &layout, INTERFACE);
        assert!(!script.contains("default") && !script.contains("::/0"), "{script}");
    }
}
