//! Hosts of the lab's network with their names and addresses: the plan that topology, manifests and
//! processes are made from.
//!
//! Everything follows from the name, so that a packet dump reads without a table: `node-3` is 10.10.0.13 and
//! fd00:10:10::13, 02:00:00:00:00:03, and its pods are 10.244.3.0/24 and fd00:10:244:3::/64.

pub(crate) mod fabric;
mod mac;
mod replacement;

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

pub use self::fabric::Fabric;
pub use self::mac::Mac;
pub(crate) use self::replacement::host_of;
use crate::variant::HostVariant;

/// Most nodes a lab can have: their addresses end before the client's.
pub(crate) const MAX_NODES: u8 = 80;
/// Most services a lab can start with: as many as there are node ports for.
pub(crate) const MAX_SERVICES: u16 = 2_000;
/// Name of the bridge's network namespace: not a host, but commands can run there.
pub(crate) const SWITCH: &str = "switch";
/// The bridge in the switch.
pub(crate) const BRIDGE: &str = "br0";
/// The interface of every host on the LAN.
pub(crate) const INTERFACE: &str = "eth0";
/// The last octet of the bridge's own address, on which the API server listens, if there is one.
const API_NUMBER: u8 = 3;
/// The bridge's fixed hardware address; by default it would take that of a port, and change with the ports.
pub(crate) const API_MAC: Mac = Mac([2, 0, 0, 0, 0xee, 3]);
/// The AS of the nodes, in a lab with routers.
pub(crate) const NODES_ASN: u32 = 64_512;
/// Most routers a lab can have.
pub(crate) const MAX_ROUTERS: usize = 4;
/// Router N has this number plus N as the last octet of its address.
const ROUTER_BASE: u8 = API_NUMBER;
/// The network of all pods, for IPv4 and for IPv6.
pub(crate) const POD_NETWORKS: [&str; 2] = ["10.244.0.0/16", "fd00:10:244::/48"];
/// The port that every backend listens on.
pub(crate) const BACKEND_PORT: u16 = 8080;
/// Port on which the routers listen.
pub(crate) const BGP_PORT: u16 = 179;

/// The address families of a lab: of its hosts, pods and the service that it starts with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Family {
    /// IPv4 alone.
    #[default]
    Ipv4,
    /// IPv6 alone.
    Ipv6,
    /// Both, IPv4 first.
    Dual,
}

/// The BGP daemon of a router.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Router {
    /// FRR's zebra, bgpd and bfdd.
    Frr,
    /// BIRD 2.
    Bird,
}

/// The way in which the speakers of a lab distribute routes to pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum RouteMode {
    /// By BGP between all nodes.
    Mesh,
    /// By BGP with `node-1`, which is a route reflector.
    Reflector,
    /// From the Node objects.
    HostGw,
}

/// Role of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostKind {
    /// A router that the nodes speak BGP with (`tor-1`, ...): forwards what the client sends to the routed pool.
    Router(Router),
    /// The default gateway of all hosts.
    Gateway,
    /// The host of the controller.
    Control,
    /// A Kubernetes node: a speaker, a backend and kube-proxy's rules.
    Node,
    /// The host of probes and `curl`: an ordinary neighbour on the LAN.
    Client,
}

/// The pods of a node; its backend listens on one of their addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pod {
    /// The node's podCIDRs, one of each family of the lab.
    pub cidrs: Vec<String>,
    /// Addresses of the backend, in the podCIDRs and in their order; none in a cluster, where pods have their own.
    pub addresses: Vec<IpAddr>,
}

/// One host of the lab: a network namespace with an interface `eth0` on the LAN.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// Name of the host, of its namespace and of its port at the switch.
    pub name: String,
    /// Role of the host.
    pub kind: HostKind,
    /// The host's addresses in 10.10.0.0/16 and fd00:10:10::/64, one of each family of the lab, IPv4 first.
    pub addresses: Vec<IpAddr>,
    /// Hardware address of the host's `eth0`.
    pub mac: Mac,
    /// The host's pods, if it is a node.
    pub pod: Option<Pod>,
    /// The addresses of the host's `eth1` in the second network, 10.30.0.0/24 and fd00:10:30::/64; empty: it has no such link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub second_addresses: Vec<IpAddr>,
    /// The host's kinds, in the order in which they are set up.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub variants: BTreeSet<HostVariant>,
    /// The name of the host's Node, if the host has replaced another; `None`: the Node has the host's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_name: Option<String>,
}

/// All hosts of a lab.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    #[serde(default)]
    family: Family,
    hosts: Vec<Host>,
    /// How speakers distribute the routes to pods; `None`: nodes have static routes. With distribution, outside of clusters,
    /// each node's pod is a separate host: `pod-1` behind `node-1`.
    #[serde(default)]
    learned_routes: Option<RouteMode>,
    #[serde(default)]
    fabric: Option<Fabric>,
}

/// The AS of the router of that name: `tor-2` is in 64602.
pub(crate) fn router_asn(name: &str) -> u32 {
    64_600 + name.strip_prefix("tor-").and_then(|number| number.parse::<u32>().ok()).unwrap_or(0)
}

// === impl Family ===

impl Family {
    /// Whether addresses of that family exist in the lab.
    pub fn includes(self, address: IpAddr) -> bool {
        match self {
            Self::Ipv4 => address.is_ipv4(),
            Self::Ipv6 => address.is_ipv6(),
            Self::Dual => true,
        }
    }

    /// Selects `v4`, `v6` or both, by the lab's families; IPv4 first.
    pub(crate) fn of<T>(self, v4: T, v6: T) -> Vec<T> {
        match self {
            Self::Ipv4 => vec![v4],
            Self::Ipv6 => vec![v6],
            Self::Dual => vec![v4, v6],
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ipv4 => "ipv4",
            Self::Ipv6 => "ipv6",
            Self::Dual => "dual",
        })
    }
}

// === impl Router ===

impl Router {
    /// The daemon's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Frr => "frr",
            Self::Bird => "bird",
        }
    }
}

// === impl Host ===

impl Host {
    /// The host's first address.
    pub fn address(&self) -> IpAddr {
        // Every host is made with one.
        self.addresses.first().copied().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED))
    }

    /// Hardware address of the host's `eth1`.
    pub const fn second_mac(&self) -> Mac {
        let mut mac = self.mac;
        mac.0[2] = 0x30;
        mac
    }

    /// The names and hardware addresses of the host's interfaces on the LAN beside `eth0`.
    pub(crate) fn further_interfaces(&self) -> impl Iterator<Item = (&'static str, Mac)> {
        let [.., group, number] = self.mac.0;
        let names = self.variants.iter().filter_map(|variant| variant.row().interface);
        names.zip((1..).map(move |position| Mac([2, 0, 0, position, group, number])))
    }

    fn infrastructure(name: &str, kind: HostKind, number: u8, family: Family) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            addresses: family.of(v4(number), v6(number)),
            mac: Mac([2, 0, 0, 0, 0xee, decimal_digits(number)]),
            pod: None,
            second_addresses: Vec::new(),
            variants: BTreeSet::new(),
            new_name: None,
        }
    }

    fn node(number: u8, family: Family) -> Self {
        let on_lan = number.saturating_add(10);
        let group = hexadecimal(number);
        let pod = Pod {
            cidrs: family.of(format!("10.244.{number}.0/24"), format!("fd00:10:244:{number}::/64")),
            addresses: family.of(
                Ipv4Addr::new(10, 244, number, 2).into(),
                Ipv6Addr::new(0xfd00, 0x10, 0x244, group, 0, 0, 0, 2).into(),
            ),
        };
        Self {
            name: format!("node-{number}"),
            kind: HostKind::Node,
            addresses: family.of(v4(on_lan), v6(on_lan)),
            mac: Mac([2, 0, 0, 0, 0, decimal_digits(number)]),
            pod: Some(pod),
            second_addresses: Vec::new(),
            variants: BTreeSet::new(),
            new_name: None,
        }
    }
}

/// The pool of addresses that are announced to routers, in each family.
pub(crate) fn routed(family: Family) -> Vec<&'static str> {
    family.of("10.20.0.0/24", "fd00:10:20::/112")
}

/// The addresses with this number in the second network.
pub(crate) fn in_second_network(family: Family, number: u8) -> Vec<IpAddr> {
    family.of([10, 30, 0, number].into(), [0xfd00, 0x10, 0x30, 0, 0, 0, 0, hexadecimal(number)].into())
}

/// The second network, in each family.
pub(crate) fn second_network(family: Family) -> Vec<&'static str> {
    family.of("10.30.0.0/24", "fd00:10:30::/64")
}

/// The port of a host's second cable at the switch.
pub(crate) fn second_port(host: &str) -> String {
    format!("{host}-b")
}

/// The prefix length of an address on the LAN.
pub(crate) fn lan_prefix(address: IpAddr) -> u8 {
    if address.is_ipv4() { 16 } else { 64 }
}

fn v4(number: u8) -> IpAddr {
    Ipv4Addr::new(10, 10, 0, number).into()
}

fn v6(number: u8) -> IpAddr {
    Ipv6Addr::new(0xfd00, 0x10, 0x10, 0, 0, 0, 0, hexadecimal(number)).into()
}

/// The number that reads in hexadecimal as `number` does in decimal: 12 becomes 0x12, 100 becomes 0x100.
fn hexadecimal(number: u8) -> u16 {
    let (hundreds, rest) = (u16::from(number / 100), u16::from(decimal_digits(number)));
    hundreds * 0x100 + rest
}

/// The byte that reads in hexadecimal as `number` does in decimal: 12 becomes 0x12, 100 (which does not fit) 0x00.
fn decimal_digits(number: u8) -> u8 {
    let two = number % 100;
    (two / 10) * 16 + two % 10
}

// === impl Layout ===

impl Layout {
    /// A network with `nodes` nodes (at most [`MAX_NODES`] are made).
    pub(crate) fn new(nodes: u8, family: Family) -> Self {
        let mut hosts = vec![
            Host::infrastructure("gateway", HostKind::Gateway, 1, family),
            Host::infrastructure("control", HostKind::Control, 2, family),
        ];
        hosts.extend((1..=nodes.min(MAX_NODES)).map(|number| Host::node(number, family)));
        hosts.push(Host::infrastructure("client", HostKind::Client, 100, family));
        Self { family, hosts, learned_routes: None, fabric: None }
    }

    /// A network for a cluster, which assigns the addresses of its pods itself. `control` is a Node, with the pod networks of
    /// number 0.
    pub(crate) fn for_cluster(nodes: u8, family: Family) -> Self {
        let mut layout = Self::new(nodes, family);
        for host in layout.hosts.iter_mut().filter(|host| host.kind == HostKind::Control) {
            host.pod = Host::node(0, family).pod;
        }
        for pod in layout.hosts.iter_mut().filter_map(|host| host.pod.as_mut()) {
            pod.addresses.clear();
        }
        layout
    }

    /// A network for a cluster on kind, which assigns the podCIDRs itself.
    pub(crate) fn for_kind(nodes: u8, family: Family) -> Self {
        let mut layout = Self::new(nodes, family);
        for host in &mut layout.hosts {
            host.pod = None;
        }
        layout
    }

    /// The node that can join a cluster later: the one after the last. It is not among the layout's hosts.
    pub(crate) fn spare_node(&self) -> Host {
        let number = u8::try_from(self.nodes().count()).unwrap_or(MAX_NODES).saturating_add(1);
        let node = Host::node(number, self.family);
        Host { pod: node.pod.map(|pod| Pod { addresses: Vec::new(), ..pod }), ..node }
    }

    /// The hosts with pod networks: the nodes, and `control` of a cluster in namespaces.
    pub(crate) fn machines(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| host.pod.is_some())
    }

    /// Adds routers beside the gateway: `tor-1`, `tor-2`, ... (at most [`MAX_ROUTERS`] are made).
    #[must_use]
    pub(crate) fn with_routers(mut self, routers: &[Router]) -> Self {
        let family = self.family;
        let router = |(number, router): (u8, &Router)| {
            let kind = HostKind::Router(*router);
            Host::infrastructure(&format!("tor-{number}"), kind, ROUTER_BASE.saturating_add(number), family)
        };
        // Behind gateway and control.
        let place = self.hosts.len().min(2);
        self.hosts.splice(place..place, (1..).zip(routers).take(MAX_ROUTERS).map(router));
        self
    }

    /// With 2, puts the nodes on a second network too. Its router is the first one that speaks BGP, or else the new host `firewall`.
    #[must_use]
    pub(crate) fn with_networks(mut self, networks: u8) -> Self {
        if networks < 2 {
            return self;
        }
        if self.routers().next().is_none() {
            self.hosts.push(Host::infrastructure("firewall", HostKind::Gateway, 9, self.family));
        }

        for router in self.hosts.iter_mut().filter(|host| host.name == "tor-1" || host.name == "firewall") {
            router.second_addresses = in_second_network(self.family, 1);
        }
        for (node, number) in self.hosts.iter_mut().filter(|host| host.kind == HostKind::Node).zip(11..) {
            node.second_addresses = in_second_network(self.family, number);
        }
        self
    }

    /// Makes the nodes hosts of these kinds. The kind of a client goes to the hosts that resolve the Services' addresses for it.
    #[must_use]
    pub(crate) fn with_variants(mut self, variants: &[HostVariant]) -> Self {
        let (of_clients, of_nodes) = variants.iter().partition(|variant| **variant == HostVariant::RouterClient);
        for host in &mut self.hosts {
            if host.kind == HostKind::Node {
                host.variants.clone_from(&of_nodes);
            } else if host.kind == HostKind::Client || !host.second_addresses.is_empty() {
                host.variants.clone_from(&of_clients);
            }
        }
        self
    }

    /// The stateful router between the client and the second network, if there is one.
    pub fn firewall(&self) -> Option<&Host> {
        self.hosts.iter().find(|host| host.kind != HostKind::Node && !host.second_addresses.is_empty())
    }

    /// Sets how nodes learn the routes to pods.
    #[must_use]
    pub(crate) fn with_learned_routes(self, learned_routes: Option<RouteMode>) -> Self {
        Self { learned_routes, ..self }
    }

    /// How nodes learn the routes to the pods of others; `None`: they have static ones.
    pub const fn learned_routes(&self) -> Option<RouteMode> {
        self.learned_routes
    }

    /// Whether a node is a route reflector: the first one, where there are any.
    pub fn is_reflector(&self, node: &str) -> bool {
        self.learned_routes == Some(RouteMode::Reflector) && self.nodes().next().is_some_and(|first| first.name == node)
    }

    /// Whether nodes learn the routes to the pods of others.
    pub const fn has_learned_routes(&self) -> bool {
        self.learned_routes.is_some()
    }

    /// Name of the separate host that is a node's pod; `None`: the node itself has the pod's addresses.
    pub fn pod_of(&self, node: &str) -> Option<String> {
        let own = |node: &&Host| node.pod.as_ref().is_some_and(|pod| !pod.addresses.is_empty());
        let is_apart = |node: &&Host| self.has_learned_routes() || node.variants.contains(&HostVariant::Calico);
        let number = self.node(node).filter(own).filter(is_apart)?.name.strip_prefix("node-")?;
        Some(format!("pod-{number}"))
    }

    /// Where commands can run: the hosts, pods that are hosts of their own, and the switch.
    pub fn places(&self) -> Vec<String> {
        let hosts = self.hosts.iter().map(|host| host.name.clone());
        let pods = self.nodes().filter_map(|node| self.pod_of(&node.name));
        hosts.chain(pods).chain([SWITCH.to_owned()]).collect()
    }

    /// A network of the given hosts.
    pub(crate) fn of(family: Family, hosts: Vec<Host>, learned_routes: Option<RouteMode>) -> Self {
        Self { family, hosts, learned_routes, fabric: None }
    }

    /// The routers, in order of their number.
    pub fn routers(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| matches!(host.kind, HostKind::Router(_)))
    }

    /// The LAN, in each family.
    pub(crate) fn lans(&self) -> Vec<&'static str> {
        self.family.of("10.10.0.0/16", "fd00:10:10::/64")
    }

    /// The network of all pods, in each family.
    pub(crate) fn pod_networks(&self) -> Vec<&'static str> {
        let [ipv4, ipv6] = POD_NETWORKS;
        self.family.of(ipv4, ipv6)
    }

    /// The network in which a router takes the nodes' sessions, in each family: the second one if it is there.
    pub(crate) fn peering_networks(&self, router: &Host) -> Vec<&'static str> {
        if router.second_addresses.is_empty() { self.lans() } else { second_network(self.family) }
    }

    /// Prefixes that the nodes may announce to the routers: the routed pool, in each family.
    pub(crate) fn routed(&self) -> Vec<&'static str> {
        routed(self.family)
    }

    /// Prefixes that the nodes may advertise to the routers: the routed pool and, with route distribution, the pod networks.
    pub(crate) fn advertised(&self) -> Vec<Vec<&'static str>> {
        let both = self.routed().into_iter().zip(self.pod_networks());
        both.map(|(routed, pods)| if self.has_learned_routes() { vec![routed, pods] } else { vec![routed] }).collect()
    }

    /// The address families of the hosts.
    pub fn family(&self) -> Family {
        self.family
    }

    /// An observer on the LAN, which is no host of the lab.
    pub(crate) fn observer(number: u8) -> Host {
        let host = Host::infrastructure("observer", HostKind::Client, number, Family::Dual);
        Host { mac: Mac([2, 0, 0, 0, 0xfe, decimal_digits(number)]), ..host }
    }

    /// All hosts: gateway, control, routers, the nodes, client.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// The nodes, in order of their number.
    pub fn nodes(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| host.kind == HostKind::Node)
    }

    /// The names of the nodes, in order of their number.
    pub fn node_names(&self) -> Vec<String> {
        self.nodes().map(|node| node.name.clone()).collect()
    }

    /// The host of that name.
    pub fn host(&self, name: &str) -> Option<&Host> {
        self.hosts.iter().find(|host| host.name == name)
    }

    /// The node of that name.
    pub fn node(&self, name: &str) -> Option<&Host> {
        self.nodes().find(|host| host.name == name)
    }

    /// The host with that hardware address.
    pub fn by_mac(&self, mac: Mac) -> Option<&Host> {
        self.hosts.iter().find(|host| host.mac == mac || host.further_interfaces().any(|(_, other)| other == mac))
    }

    /// The gateway's addresses.
    pub fn gateways(&self) -> &[IpAddr] {
        self.host("gateway").map_or_default(|host| host.addresses.as_slice())
    }

    /// The bridge's own addresses, where there is an API server.
    pub(crate) fn api_addresses(&self) -> Vec<IpAddr> {
        self.family.of(v4(API_NUMBER), v6(API_NUMBER))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_addresses_and_hardware_addresses_follow_from_the_number() {
        let layout = Layout::new(12, Family::Dual);
        let node = layout.node("node-12").unwrap();
        let text = |addresses: &[IpAddr]| addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(text(&node.addresses), ["10.10.0.22", "fd00:10:10::22"]);
        assert_eq!(node.mac.to_string(), "02:00:00:00:00:12");
        let pod = node.pod.as_ref().unwrap();
        assert_eq!(pod.cidrs, ["10.244.12.0/24", "fd00:10:244:12::/64"]);
        assert_eq!(text(&pod.addresses), ["10.244.12.2", "fd00:10:244:12::2"]);
        assert_eq!(layout.by_mac(node.mac), Some(node));
        assert_eq!(text(&layout.host("client").unwrap().addresses), ["10.10.0.100", "fd00:10:10::100"]);
        assert_eq!(layout.node("client"), None);
    }

    #[test]
    fn a_lab_of_one_family_has_no_address_of_the_other() {
        for (family, other) in [(Family::Ipv4, "fd00::"), (Family::Ipv6, "10.0.0.0")] {
            let layout = Layout::new(3, family);
            assert!(!family.includes(other.parse().unwrap()));
            assert!(layout.hosts().iter().all(|host| host.addresses.len() == 1 && family.includes(host.address())));
            assert!(layout.nodes().all(|node| node.pod.as_ref().unwrap().addresses.len() == 1));
        }
    }

    #[test]
    fn the_largest_lab_has_no_address_twice() {
        let layout = Layout::new(u8::MAX, Family::Dual).with_routers(&[Router::Bird; 9]);
        assert_eq!(layout.routers().count(), MAX_ROUTERS);
        let expected = layout.hosts().len();
        assert_eq!(layout.nodes().count(), usize::from(MAX_NODES));
        let addresses: BTreeSet<_> = layout.hosts().iter().flat_map(|host| &host.addresses).collect();
        assert_eq!(addresses.len(), 2 * expected);
        assert_eq!(layout.hosts().iter().map(|host| host.mac).collect::<BTreeSet<_>>().len(), expected);
        assert!(layout.api_addresses().iter().all(|address| !addresses.contains(address)));
        assert!(layout.hosts().iter().all(|host| host.mac != API_MAC));
        assert!(layout.hosts().iter().all(|host| host.name.len() < 16), "names are interface names at the switch");
    }
}
