//! The configuration of a [`Fabric`]'s routers. `docs/racks.md` shows that of the leaves.
//!
//! The spine sends each leaf a default route, which the leaves pass on. They accept the pool, the pod networks and the nodes' addresses.

use std::fmt::Write as _;
use std::net::IpAddr;

use crate::fabric::FIRST_PASSWORD;
use crate::layout::fabric::{Downlink, OF_NODES, addresses};
use crate::layout::{Fabric, Host, Layout, NODES_ASN, router_asn};

/// BFD interval on all links: a silent neighbour is down after 600 ms.
pub(super) const BFD_INTERVAL_MS: u16 = 200;
const SPINE_ASN: u32 = 64_600;

/// The prefixes of one address family at a leaf.
struct Prefixes {
    family: &'static str,
    /// The word for the family in FRR's prefix lists.
    list: &'static str,
    default: &'static str,
    /// The subnet of the leaf's nodes; `None`: their links have none.
    subnet: Option<String>,
    /// What nodes may advertise, each with the length of its longest routes.
    accepted: Vec<(String, u8)>,
}

fn prefixes(layout: &Layout, links: &[Downlink<'_>]) -> Vec<Prefixes> {
    let mut all = Vec::new();
    let of_nodes = addresses(layout.family(), OF_NODES, 0, 0);
    for (index, ((pool, pods), nodes)) in
        layout.routed().into_iter().zip(layout.pod_networks()).zip(of_nodes).enumerate()
    {
        let (family, list, default, subnet, host) =
            if nodes.is_ipv4() { ("ipv4", "ip", "0.0.0.0/0", 24, 32) } else { ("ipv6", "ipv6", "::/0", 64, 128) };
        let mut accepted = vec![(pool.to_owned(), host), (pods.to_owned(), subnet)];
        if layout.fabric() != Some(Fabric::Racks) {
            accepted.push((format!("{nodes}/{subnet}"), host));
        }
        let own = links.first().and_then(|link| link.leaf_addresses.get(index));
        let subnet = own.map(|own| format!("{}/{subnet}", network(*own)));
        all.push(Prefixes { family, list, default, subnet, accepted });
    }
    all
}

/// The subnet of a leaf's address, which is the first in it.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(address) => IpAddr::V4((address.to_bits() - 1).into()),
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() - 1).into()),
    }
}

fn links_of<'a>(leaf: &Host, layout: &'a Layout) -> Vec<Downlink<'a>> {
    layout.downlinks().into_iter().filter(|link| link.leaf == leaf.number()).collect()
}

/// Configuration of a leaf's `bgpd`.
pub(super) fn frr(leaf: &Host, layout: &Layout) -> String {
    let links = links_of(leaf, layout);
    let spine = layout.gateways().first().map_or_default(ToString::to_string);
    let mut text = format!(
        "router bgp {asn}
 bgp router-id {id}
 no bgp ebgp-requires-policy
 bgp suppress-fib-pending
 bgp bestpath as-path multipath-relax
 neighbor {spine} remote-as {SPINE_ASN}
 neighbor {spine} timers connect 1
 neighbor {spine} bfd
 neighbor {spine} bfd profile nodes
 neighbor nodes peer-group
 neighbor nodes remote-as {NODES_ASN}
 neighbor nodes password {FIRST_PASSWORD}
 neighbor nodes passive
 neighbor nodes bfd
 neighbor nodes bfd profile nodes
",
        asn = router_asn(&leaf.name),
        id = leaf.address(),
    );
    for link in &links {
        let node = link
            .node_addresses
            .first()
            .map_or_else(|| format!("{} interface", link.leaf_interface), ToString::to_string);
        writeln!(text, " neighbor {node} peer-group nodes").ok();
    }

    let mut lists = String::new();
    for Prefixes { family, list, default, subnet, accepted } in prefixes(layout, &links) {
        writeln!(text, " address-family {family} unicast").ok();
        if family == "ipv6" {
            writeln!(text, "  neighbor {spine} activate\n  neighbor nodes activate").ok();
        }
        text.extend(subnet.map(|subnet| format!("  network {subnet}\n")));
        text.push_str("  neighbor nodes prefix-list from-nodes in\n  neighbor nodes prefix-list to-nodes out\n exit-address-family\n");
        for (prefix, longest) in accepted {
            writeln!(lists, "{list} prefix-list from-nodes permit {prefix} le {longest}").ok();
        }
        writeln!(lists, "{list} prefix-list to-nodes permit {default}").ok();
    }
    format!("{text}exit\n{lists}")
}

/// The part of BIRD's configuration that all routers have.
fn bird_base(router: &Host, families: &[Prefixes]) -> String {
    let mut text = format!(
        "router id {};
protocol device {{ }}
protocol bfd {{ interface \"*\" {{ interval {BFD_INTERVAL_MS} ms; multiplier 3; }}; }}
",
        router.address()
    );
    for Prefixes { family, .. } in families {
        writeln!(text, "protocol kernel {{ merge paths on; {family} {{ export where source = RTS_BGP; }}; }}").ok();
    }
    text
}

/// Configuration of a leaf's BIRD.
pub(super) fn bird(leaf: &Host, layout: &Layout) -> String {
    let links = links_of(leaf, layout);
    let families = prefixes(layout, &links);
    let is_unnumbered = layout.fabric() == Some(Fabric::Unnumbered);
    let mut text = bird_base(leaf, &families);
    if is_unnumbered {
        text.push_str("protocol radv { interface \"swp*\" { max ra interval 10; }; }\n");
    }

    let (mut to_spine, mut to_nodes) = (String::new(), String::new());
    for Prefixes { family, subnet, accepted, .. } in families {
        text.extend(subnet.map(|_| format!("protocol direct {{ {family}; interface \"rack\"; }}\n")));
        let accepted: Vec<String> = accepted.iter().map(|(prefix, _)| format!("{prefix}+")).collect();
        writeln!(
            text,
            "filter from_nodes_{family} {{
  if net !~ [ {} ] then reject;
  if (65535, 0) ~ bgp_community then bgp_local_pref = 0;
  accept;
}}",
            accepted.join(", ")
        )
        .ok();
        let next_hop = if is_unnumbered && family == "ipv4" { " extended next hop on;" } else { "" };
        writeln!(to_spine, "  {family} {{ import all; export all; }};").ok();
        writeln!(to_nodes, "  {family} {{ import filter from_nodes_{family}; export where net.len = 0;{next_hop} }};")
            .ok();
    }

    let asn = router_asn(&leaf.name);
    let spine = layout.gateways().first().map_or_default(ToString::to_string);
    write!(
        text,
        "protocol bgp spine {{
  local as {asn}; neighbor {spine} as {SPINE_ASN};
  bfd on; error wait time 1, 5; connect delay time 1;
{to_spine}}}
template bgp nodes {{
  local as {asn}; passive on; password \"{FIRST_PASSWORD}\";
  bfd graceful; error wait time 1, 5;
{to_nodes}}}
"
    )
    .ok();
    for link in links {
        let link_local = || format!("{}%{}", link.node_mac().link_local(), link.leaf_interface);
        let node = link.node_addresses.first().map_or_else(link_local, ToString::to_string);
        writeln!(text, "protocol bgp node{} from nodes {{ neighbor {node} as {NODES_ASN}; }}", link.node.number()).ok();
    }
    text
}

/// Configuration of the spine's BIRD.
pub(super) fn spine(spine: &Host, layout: &Layout) -> String {
    let families = prefixes(layout, &[]);
    let mut text = bird_base(spine, &families);
    text.push_str("filter graceful_shutdown { if (65535, 0) ~ bgp_community then bgp_local_pref = 0; accept; }\n");
    let mut channels = String::new();
    for Prefixes { family, default, .. } in families {
        writeln!(text, "protocol static {{ {family}; route {default} unreachable; }}").ok();
        write!(channels, " {family} {{ import filter graceful_shutdown; export where net.len = 0; }};").ok();
    }
    for leaf in layout.routers() {
        let (address, asn) = (leaf.address(), router_asn(&leaf.name));
        let session =
            format!("local as {SPINE_ASN}; neighbor {address} as {asn}; passive on; bfd on; error wait time 1, 2;");
        writeln!(text, "protocol bgp {{ {session}{channels} }}").ok();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fabric::MANUAL;
    use crate::layout::{Family, Router};

    #[test]
    fn the_leaves_have_the_configuration_of_the_manual() {
        let layout =
            |nodes, fabric| Layout::new(nodes, Family::Ipv4).with_routers(&[Router::Frr; 2]).with_fabric(Some(fabric));
        let (racks, two_leaves) = (layout(4, Fabric::Racks), layout(2, Fabric::Numbered));
        for text in [
            frr(racks.host("tor-1").unwrap(), &racks),
            frr(two_leaves.host("tor-1").unwrap(), &two_leaves),
            bird(two_leaves.host("tor-2").unwrap(), &two_leaves),
        ] {
            assert!(MANUAL.contains(&text), "{text}");
        }
    }
}
