//! The interfaces of this node: those that can announce, and the networks that they are in.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_fib::links::{Exclusion, Link, LinkEligibility, Links, announcing, inability};
use ferrolb_fib::routes::Gateway;
use ferrolb_gossip::{NodeName, View};
use ferrolb_l2::{Interface, MacAddr, Siblings};
use ferrolb_source::NodeNetwork;
use ipnet::IpNet;

use crate::excluded_interfaces::ExcludedInterfaces;
use crate::plan::Snapshot;

/// An interface of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInterface {
    /// Name of the interface.
    pub name: String,
    /// Hardware address; empty if it is not an Ethernet address.
    pub mac: String,
    /// The interface for ARP and NDP, or why it cannot announce.
    pub usable: Result<Interface, String>,
    /// The interface for ARP and NDP if it is not usable, and still answers the other macvlans of its parent.
    pub(super) for_siblings: Option<Interface>,
}

/// The interfaces of this node. `macvlans` are the hardware addresses of all macvlans, each with the index of its parent.
pub(super) fn interfaces(
    links: &Links,
    excluded: &ExcludedInterfaces,
    macvlans: &BTreeSet<(u32, [u8; 6])>,
    is_listed: impl Fn(&Link) -> bool,
    is_uplink: impl Fn(&Link) -> bool,
) -> Vec<NodeInterface> {
    let interface = |LinkEligibility { link, exclusion }: LinkEligibility<'_>| {
        let shares_segment = matches!(exclusion, Some(Exclusion::SharesSegment { .. }));
        let is_in_vrf = links.vrf_of(link).is_some();
        let mut routes = link.on_link();
        routes.extend(link.routes.iter().rev().copied());
        let interface = Interface {
            name: link.name.clone(),
            index: link.index,
            mac: link.mac.map_or_default(MacAddr::from),
            up: true,
            link_local: link.link_local(),
            routes,
            needs_listing: is_in_vrf || shares_segment,
            siblings: siblings(links, link, macvlans, is_listed(link)).filter(|_| shares_segment),
        };

        let mut for_siblings = None;
        let usable = match exclusion {
            Some(Exclusion::SharesSegment { .. }) if is_listed(link) => match inability(link) {
                Some(inability) => Err(inability.to_string()),
                None => Ok(interface),
            },
            Some(exclusion) if interface.siblings.is_some() => {
                for_siblings = Some(interface);
                Err(format!("{exclusion}, and answers only pods and machines on macvlans"))
            }
            Some(exclusion) => Err(exclusion.to_string()),
            None if is_in_vrf && !is_listed(link) => Err("it is in a VRF, and no advertisement lists it".to_owned()),
            None if links.is_container_bridge(link) && !is_listed(link) && !is_uplink(link) => {
                Err("it leads only to containers".to_owned())
            }
            None => Ok(interface),
        };
        let mac = link.mac.map_or_default(|mac| MacAddr::from(mac).to_string());
        NodeInterface { name: link.name.clone(), mac, usable, for_siblings }
    };
    announcing(links, |name| excluded.contains(name)).into_iter().map(interface).collect()
}

/// The siblings of a link; `None`: it is no working macvlan of the node itself.
fn siblings(links: &Links, link: &Link, macvlans: &BTreeSet<(u32, [u8; 6])>, is_listed: bool) -> Option<Siblings> {
    let parent = link.parent.filter(|_| link.is_own_macvlan() && inability(link).is_none())?;
    let is_own = |mac: [u8; 6]| links.iter().any(|own| own.mac == Some(mac) && own.is_own_macvlan());
    let macs = macvlans.iter().filter(|(index, mac)| *index == parent && !is_own(*mac));
    Some(Siblings { parent, macs: macs.map(|(_, mac)| MacAddr::from(*mac)).collect(), are_only_neighbours: !is_listed })
}

/// Describes another host by its hardware address. If the host may be a node from which no gossip arrives, the text names the port to open.
pub(super) fn host(mac: MacAddr, Snapshot { view, cluster, options, .. }: &Snapshot, port: u16) -> String {
    let remedy = format!("open UDP port {port} between the nodes, and give them the same gossip key");
    match lost_node(mac, view) {
        Some(node) => format!("node {node} ({mac}; no gossip arrives from it: {remedy})"),
        None if view.members.len() <= 1 && cluster.nodes.len() > 1 => {
            format!("{mac} (perhaps another node: no gossip arrives from any; {remedy})")
        }
        None if options.control_plane.is_some() => {
            format!(
                "{mac} (not a gossip member: another host or program, or a node with another key or a closed port {port})"
            )
        }
        None => mac.to_string(),
    }
}

/// Describes another host where the kernel of every node answers ARP for all Services, whether a speaker runs there or not.
pub(super) fn host_under_ipvs(mac: MacAddr, snapshot: &Snapshot) -> String {
    let cause =
        "kernel answers ARP for the addresses on kube-ipvs0: set ipvs.strictARP: true in kube-proxy's configuration";
    match lost_node(mac, &snapshot.view) {
        Some(node) => format!("node {node} ({mac}; its {cause})"),
        None => format!("{mac} (perhaps another node, whose {cause})"),
    }
}

/// The node with this hardware address among those that were declared down.
fn lost_node(mac: MacAddr, view: &View) -> Option<&NodeName> {
    for (node, lost) in &view.lost {
        if lost.facts.interfaces.values().any(|known| *known == mac.octets()) {
            return Some(node);
        }
    }
    None
}

/// The networks in which this node can announce, and its default gateways. Host addresses (/32, /128) are left out: another program may
/// move them between nodes.
pub(super) fn network(links: &Links, interfaces: &[NodeInterface], gateways: &[Gateway]) -> NodeNetwork {
    let is_link_local = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let usable = interfaces.iter().filter_map(|interface| interface.usable.as_ref().ok());
    let addresses = usable.filter_map(|interface| links.get(interface.index)).flat_map(Link::subnets);
    let gateways = gateways.iter().map(|gateway| gateway.address).filter(|address| !is_link_local(*address));
    let (addresses, gateways): (BTreeSet<IpNet>, BTreeSet<IpAddr>) = (addresses.collect(), gateways.collect());
    NodeNetwork { addresses: addresses.into_iter().collect(), gateways: gateways.into_iter().collect() }
}

/// Whether an address is on no link of this node. False while the links are not known.
pub(super) fn is_gone(links: &Links, address: IpAddr) -> bool {
    let has_address = |link: &Link| {
        // The whole prefix of the loopback interface is local.
        link.addresses.iter().any(|net| net.addr() == address || (link.loopback && net.contains(&address)))
    };
    !address.is_unspecified() && !links.is_empty() && !links.iter().any(has_address)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ferrolb_fib::links::{Change, Kind};
    use ferrolb_gossip::{Facts, LostMember};
    use ferrolb_source::Cluster;

    use super::*;
    use crate::plan::Options;

    #[test]
    fn another_host_that_is_a_node_without_gossip_is_named_with_the_port() {
        let [other, unknown] = [2, 3].map(|last| MacAddr::from([2, 0, 0, 0, 0, last]));
        let me = NodeName::from("node-1");
        let cluster = |nodes: &[&str]| {
            let nodes = nodes.iter().map(|node| ((*node).to_owned(), Arc::default())).collect();
            Arc::new(Cluster { nodes, ..Cluster::default() })
        };
        let mut snapshot =
            Snapshot::offline(me.clone(), Options::default(), Arc::default(), cluster(&["node-1"]), &[me]);
        assert_eq!(host(other, &snapshot, 7946), "02:00:00:00:00:02");
        snapshot.cluster = cluster(&["node-1", "node-2"]);
        let expected = "02:00:00:00:00:03 (perhaps another node: no gossip arrives from any; open UDP port 7946 between the nodes, and give them the same gossip key)";
        assert_eq!(host(unknown, &snapshot, 7946), expected);
        let facts = Facts { interfaces: [("eth0".to_owned(), other.octets())].into(), ..Facts::default() };
        let lost = LostMember { boot: 1, facts: facts.into() };
        Arc::make_mut(&mut snapshot.view).lost.insert(NodeName::from("node-2"), lost);
        assert!(
            host(other, &snapshot, 7946)
                .starts_with("node node-2 (02:00:00:00:00:02; no gossip arrives from it: open UDP")
        );
    }

    #[test]
    fn the_networks_of_a_node_are_those_in_which_it_can_announce() {
        let mut links = Links::default();
        for (index, name, addresses) in [
            (2, "eth0", &["192.0.2.10/24", "192.0.2.99/32", "fd00::a/64", "fe80::a/64"][..]),
            (3, "docker0", &["172.17.0.1/16"]),
        ] {
            let (name, mac) = (name.to_owned(), Some([2, 0, 0, 0, 0, 1]));
            let [up, carrier, arp, broadcast] = [true; 4];
            let (loopback, master, kind, parent, mtu) = (false, None, Kind::Device, None, 1500);
            let link = Link {
                index,
                name,
                mac,
                up,
                carrier,
                arp,
                broadcast,
                loopback,
                master,
                kind,
                parent,
                mtu,
                addresses: Vec::new(),
                routes: BTreeSet::new(),
            };
            links.apply(Change::Link(link));
            for address in addresses {
                links.apply(Change::Address { index, address: address.parse().unwrap() });
            }
        }
        let interface = |index: u32, name: &str, excluded: bool| {
            let mac = MacAddr::from([2, 0, 0, 0, 0, 1]);
            let usable = Interface { name: name.to_owned(), index, mac, up: true, ..Interface::default() };
            let usable = if excluded { Err("excluded".to_owned()) } else { Ok(usable) };
            NodeInterface { name: name.to_owned(), mac: mac.to_string(), usable, for_siblings: None }
        };
        let interfaces = [interface(2, "eth0", false), interface(3, "docker0", true)];
        let gateway = |address: &str| Gateway { index: 2, address: address.parse().unwrap(), mac: None };
        let gateways = ["192.0.2.1", "192.0.2.1", "fe80::1"].map(gateway);
        let NodeNetwork { addresses, gateways } = network(&links, &interfaces, &gateways);
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["192.0.2.10/24", "fd00::a/64"]);
        assert_eq!(gateways, ["192.0.2.1".parse::<IpAddr>().unwrap()]);
    }
}
