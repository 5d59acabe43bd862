//! The pod network of the host kind `calico`: Calico's addressing with VXLAN, in static routes.
//!
//! | block of node N | what it has |
//! |---|---|
//! | 10.244.N.0/26, fd00:10:244:N::/122 | the pod's address 10.244.N.2. That of `node-1` is borrowed: this block belongs to `node-2` |
//! | 10.244.N.64/26, fd00:10:244:N::40/122 | a second address of the pod, 10.244.N.66, which no Service lists at first |
//! | 10.244.N.128/26, fd00:10:244:N::80/122 | the tunnel address 10.244.N.128 alone |

use std::fmt::Write as _;
use std::net::IpAddr;

use crate::layout::{Host, INTERFACE, Layout, Mac};

const TUNNEL: &str = "vxlan.calico";
/// The hardware address of the node's end of each pod's link.
const GATEWAY_MAC: &str = "ee:ee:ee:ee:ee:ee";
/// The MTU of the tunnel and the pods, which leaves room for VXLAN in IPv6.
const MTU: u32 = 1_430;
/// The last octets of a node's three blocks, and of its pod's addresses.
const BLOCKS: [u8; 3] = [0, 64, 128];
const POD_ADDRESSES: [u8; 2] = [2, 66];
const TUNNEL_ADDRESS: u8 = 128;

/// The scripts that make a node's tunnel and connect its pod: one for the node, and one for the pod.
pub(super) fn pod_scripts(node: &Host, link: &str, pod: &str) -> (String, String) {
    let mut in_node = format!(
        "link add {TUNNEL} address {} mtu {MTU} up type vxlan external udp6zerocsumrx dstport 4789\n\
         link add {link} address {GATEWAY_MAC} mtu {MTU} up type veth peer name {INTERFACE} mtu {MTU} netns {pod}\n",
        tunnel_mac(node)
    );
    let mut in_pod = format!("link set lo up\nlink set {INTERFACE} up\n");
    for &first in pod_addresses(node) {
        let (gateway, default, nodad) =
            if first.is_ipv4() { ("169.254.1.1", "default", "") } else { ("fe80::1", "::/0", "nodad") };
        writeln!(in_node, "addr add {} dev {TUNNEL} {nodad}", with_last_octet(first, TUNNEL_ADDRESS)).ok();
        for address in POD_ADDRESSES.map(|octet| with_last_octet(first, octet)) {
            writeln!(in_node, "route add {address} dev {link}").ok();
            writeln!(in_pod, "addr add {address} dev {INTERFACE} {nodad}").ok();
        }
        writeln!(in_pod, "neigh add {gateway} lladdr {GATEWAY_MAC} dev {INTERFACE}").ok();
        writeln!(in_pod, "route add {default} via {gateway} dev {INTERFACE} onlink").ok();
    }
    (in_node, in_pod)
}

/// The script that applies `verb` of `ip route` to a node's routes to all blocks, and to the borrowed address.
pub(super) fn routes(verb: &str, host: &Host, layout: &Layout) -> String {
    let nodes: Vec<&Host> = layout.machines().collect();
    let mut script = String::new();
    let mut route = |prefix: String, first: IpAddr, owner: &Host| {
        let Some(&of_owner) = pod_addresses(owner).iter().find(|own| own.is_ipv4() == first.is_ipv4()) else { return };
        if owner.name == host.name {
            writeln!(script, "route {verb} blackhole {prefix}").ok();
            return;
        }

        let gateway = with_last_octet(of_owner, TUNNEL_ADDRESS);
        let encapsulation = if owner.address().is_ipv4() { "ip" } else { "ip6" };
        writeln!(script, "neigh replace {gateway} lladdr {} dev {TUNNEL}", tunnel_mac(owner)).ok();
        writeln!(
            script,
            "route {verb} {prefix} encap {encapsulation} id 4096 dst {} via {gateway} dev {TUNNEL} onlink",
            owner.address()
        )
        .ok();
    };

    for (index, &node) in nodes.iter().enumerate() {
        let lender = nodes.get(1).copied().filter(|_| index == 0);
        for &first in pod_addresses(node) {
            for octet in BLOCKS {
                let block = format!("{}/{}", with_last_octet(first, octet), if first.is_ipv4() { 26 } else { 122 });
                route(block, first, lender.filter(|_| octet == 0).unwrap_or(node));
            }
            if lender.is_some() && node.name != host.name {
                route(first.to_string(), first, node);
            }
        }
    }
    script
}

fn pod_addresses(node: &Host) -> &[IpAddr] {
    node.pod.as_ref().map_or_default(|pod| &pod.addresses[..])
}

/// A tunnel's hardware address follows the pods' addresses, which a replaced node keeps.
fn tunnel_mac(node: &Host) -> Mac {
    let number = node.name.strip_prefix("node-").and_then(|number| number.parse().ok());
    Mac([0x66, 0, 0, 0, 0, number.unwrap_or_default()])
}

fn with_last_octet(address: IpAddr, last: u8) -> IpAddr {
    match address {
        IpAddr::V4(address) => IpAddr::V4((address.to_bits() & !0xff | u32::from(last)).into()),
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() & !0xff | u128::from(last)).into()),
    }
}
