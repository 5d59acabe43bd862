//! The links of this node: interfaces that can announce, the gossip address, and what the kernel routes to them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use ferrolb_fib::links::{Link, Links};
use ferrolb_fib::routes::OtherRoute;
use ferrolb_gossip::{Impairment, ImpairmentCause, NodeName, Scope};
use ferrolb_l2::driver::ObservedState as Layer2Status;
use ferrolb_l2::{IPVS_DEVICE, Interface, MacAddr, SysctlKind};
use ferrolb_source::{Family, NodeNetwork};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::interfaces::{self, NodeInterface};
use super::observation::Observation;
use crate::control_plane::{CONFLICTING_HOST, LocalState, NOT_READY};
use crate::network::HostLinks;
use crate::plan::{ForeignOrigin, ForeignRoute, HostState, OtherSocket, Snapshot, TUNNELS};

/// The observed state of the links of this node.
#[derive(Debug)]
pub struct LocalLinks {
    pub(super) host: HostLinks,
    /// The gossip address.
    pub(super) address: SocketAddr,
    interfaces: Vec<NodeInterface>,
    macvlans: BTreeSet<(u32, [u8; 6])>,
    other_routes: Arc<BTreeSet<OtherRoute>>,
    pub(super) other_sockets: BTreeSet<OtherSocket>,
    /// Whether the rules of Calico's Felix have been seen; `None`: Felix is not observed.
    felix_rules: Option<bool>,
    pub(super) dead_nodes: BTreeSet<NodeName>,
    forwarding_off: BTreeSet<Family>,
    pub(super) control_plane: Option<LocalState>,
    control_plane_addresses: Vec<IpAddr>,
    layer2: Arc<Layer2Status>,
    /// Whether the thread of ARP and NDP hangs.
    hangs: bool,
    /// Number of the last stall of ARP and NDP.
    stall: u64,
    /// Whether kube-proxy runs in IPVS mode without strict ARP here, and so presumably on all nodes.
    lacks_strict_arp: bool,
}

// === impl LocalLinks ===

impl Default for LocalLinks {
    fn default() -> Self {
        Self {
            host: HostLinks::default(),
            address: (Ipv4Addr::UNSPECIFIED, 0).into(),
            interfaces: Vec::new(),
            macvlans: BTreeSet::new(),
            other_routes: Arc::default(),
            other_sockets: BTreeSet::new(),
            felix_rules: None,
            dead_nodes: BTreeSet::new(),
            forwarding_off: BTreeSet::new(),
            control_plane: None,
            control_plane_addresses: Vec::new(),
            layer2: Arc::default(),
            hangs: false,
            stall: 0,
            lacks_strict_arp: false,
        }
    }
}

impl LocalLinks {
    /// Applies an observation. Returns whether it concerns links.
    pub(super) fn observe(&mut self, observation: &Observation) -> bool {
        match observation {
            Observation::Links(links) => self.host.links = Arc::clone(links),
            Observation::Gateways(gateways) => self.host.gateways = Arc::clone(gateways),
            Observation::LinksToPeers(links) if *links == self.host.to_distant_peers => return false,
            Observation::LinksToPeers(links) => self.host.to_distant_peers.clone_from(links),
            Observation::Macvlans(macvlans) if *macvlans == self.macvlans => return false,
            Observation::Macvlans(macvlans) => self.macvlans.clone_from(macvlans),
            Observation::OtherRoutes(routes) => self.other_routes = Arc::clone(routes),
            Observation::OtherSockets(_) => {}
            Observation::FelixRules(seen) => self.felix_rules = Some(*seen),
            Observation::ForwardingOff(families) => self.forwarding_off.clone_from(families),
            Observation::ControlPlane(state) => self.control_plane = Some(*state),
            Observation::ControlPlaneAddresses(addresses) => self.control_plane_addresses.clone_from(addresses),
            Observation::Layer2(status) => self.layer2 = Arc::clone(status),
            Observation::Layer2Hangs(hangs) => self.hangs = *hangs,
            Observation::KernelSettings(settings) => {
                let strict_arp = SysctlKind::StrictArp.to_string();
                self.lacks_strict_arp = settings.iter().any(|setting| setting.kind == strict_arp);
                return false;
            }
            Observation::AddressSeen(_)
            | Observation::Bgp(_)
            | Observation::Bfd(_)
            | Observation::SessionStatuses(_)
            | Observation::KernelRoutes(_)
            | Observation::Rings(_)
            | Observation::CheckReport(_)
            | Observation::ApiServerFailure(_)
            | Observation::FailedSettings(_)
            | Observation::OtherSpeakers(_)
            | Observation::Unwritten(_) => return false,
        }
        true
    }

    /// Selects the interfaces that can announce, with the members of VRFs and the macvlans that are listed, and the bridges of containers that are
    /// listed or uplinks. Returns whether they have changed.
    pub(super) fn select_interfaces(
        &mut self,
        is_listed: impl Fn(&Link) -> bool,
        is_uplink: impl Fn(&Link) -> bool,
    ) -> bool {
        let before: Vec<Interface> = self.for_announcer().cloned().collect();
        self.interfaces =
            interfaces::interfaces(&self.host.links, &self.host.excluded, &self.macvlans, is_listed, is_uplink);
        self.for_announcer().ne(&before)
    }

    /// The interfaces that could announce, and the macvlans that only answer their siblings.
    pub(super) fn for_announcer(&self) -> impl Iterator<Item = &Interface> {
        self.usable().chain(self.interfaces.iter().filter_map(|interface| interface.for_siblings.as_ref()))
    }

    /// The state of the host that follows `before`. Interfaces are known once each usable one was tried; none works while the ARP and NDP thread
    /// hangs.
    pub(super) fn state(&self, before: &HostState) -> HostState {
        let status = |interface: &Interface| self.layer2.interfaces.get(&interface.name);
        let tried = |interface| status(interface).is_some_and(|status| status.open || status.error.is_some());
        let works = |interface: &&Interface| {
            !self.hangs && status(interface).is_some_and(|status| status.open && status.error.is_none())
        };
        let known = !self.host.links.is_empty() && self.usable().all(tried);
        let working = self.usable().filter(works).map(|interface| interface.name.clone()).collect();
        HostState {
            interfaces: (known || before.interfaces.is_some()).then_some(working),
            gossip_address_gone: self.is_gone(self.address.ip()),
            macs: self.usable().map(|interface| (interface.name.clone(), interface.mac.octets())).collect(),
            subnets: self.subnets(),
            pods_unreachable: before.pods_unreachable,
            foreign_routes: self.foreign_routes(),
            networks: self.connected_networks(),
            gateways: self.global_gateways(),
            dead_nodes: self.dead_nodes.clone(),
            other_sockets: self.other_sockets.clone(),
            lacks_felix_rules: self.felix_rules == Some(false),
            missing_tunnels: self.missing_tunnels(),
            control_plane: self.control_plane,
            control_plane_addresses: self.control_plane_addresses(),
            failed_checks: Some(self.failed_checks()),
            local_addresses: self.local_addresses(),
            ..HostState::default()
        }
    }

    /// The observations that may impair this node.
    fn failed_checks(&self) -> BTreeSet<Impairment> {
        let mut failed = BTreeSet::new();
        if let Some(state) = self.control_plane.filter(|state| !state.is_ready) {
            failed.insert(Impairment { is_confirmed: state.is_stopped, ..NOT_READY });
        }

        for family in &self.forwarding_off {
            let scope = match family {
                Family::V4 => Scope::Prefix(Ipv4Net::default().into()),
                Family::V6 => Scope::Prefix(Ipv6Net::default().into()),
            };
            failed.insert(Impairment { cause: ImpairmentCause::FORWARDING_OFF, scope, is_confirmed: false });
        }
        failed
    }

    fn local_addresses(&self) -> BTreeSet<IpAddr> {
        // IPVS has the addresses of all Services on its device, but the replies of pods are forwarded.
        let links = self.host.links.iter().filter(|link| link.name != IPVS_DEVICE);
        let addresses = links.flat_map(|link| &link.addresses).map(IpNet::addr);
        addresses
            .filter(|address| self.forwarding_off.contains(&Family::of(*address)) && !is_link_local(*address))
            .collect()
    }

    fn missing_tunnels(&self) -> BTreeSet<String> {
        if self.felix_rules.is_none() || self.host.links.is_empty() {
            return BTreeSet::new();
        }

        // The module ipip creates tunl0 by itself, but leaves it down.
        let missing = TUNNELS.into_iter().filter(|name| self.host.links.by_name(name).is_none_or(|link| !link.up));
        missing.map(str::to_owned).collect()
    }

    fn control_plane_addresses(&self) -> BTreeSet<IpAddr> {
        self.control_plane_addresses.iter().chain(&self.layer2.control_plane_addresses).copied().collect()
    }

    fn subnets(&self) -> BTreeSet<(String, IpNet)> {
        let mut subnets = BTreeSet::new();
        for link in self.usable().filter_map(|interface| self.host.links.get(interface.index)) {
            subnets.extend(link.on_link().into_keys().map(|subnet| (link.name.clone(), subnet)));
        }
        subnets
    }

    /// The networks of the links outside of VRFs. Link-local and single addresses are left out: they come and go with pods and Services.
    fn connected_networks(&self) -> BTreeSet<IpNet> {
        let mut networks = BTreeSet::new();
        for link in self.host.links.iter().filter(|link| !link.loopback && self.host.links.vrf_of(link).is_none()) {
            networks.extend(link.subnets());
            for network in &link.addresses {
                if network.prefix_len() < network.max_prefix_len() && !is_link_local(network.addr()) {
                    networks.insert(*network);
                }
            }
        }
        networks
    }

    /// The default gateways. One that is an address of this node is left out: Cilium has such a route to its proxy.
    fn global_gateways(&self) -> BTreeSet<IpAddr> {
        let addresses = self.host.gateways.iter().map(|gateway| gateway.address);
        addresses.filter(|address| !is_link_local(*address) && self.is_gone(*address)).collect()
    }

    /// The number of a new stall of ARP and NDP; each is returned once.
    pub(super) fn next_stall(&mut self) -> Option<u64> {
        let Layer2Status { stalled, stalls, .. } = *self.layer2;
        (stalled && std::mem::replace(&mut self.stall, stalls) != stalls).then_some(stalls)
    }

    /// The interfaces that could announce.
    pub fn usable(&self) -> impl Iterator<Item = &Interface> {
        self.interfaces.iter().filter_map(|interface| interface.usable.as_ref().ok())
    }

    /// The kernel's links, with their addresses.
    pub fn all(&self) -> &Links {
        &self.host.links
    }

    /// The interfaces that could announce, by the index of their VRF; `None`: the default VRF.
    pub fn usable_by_vrf(&self) -> BTreeMap<Option<u32>, Vec<Interface>> {
        let mut by_vrf = BTreeMap::<_, Vec<_>>::new();
        for interface in self.usable() {
            let vrf = self.host.links.get(interface.index).and_then(|link| self.host.links.vrf_of(link));
            by_vrf.entry(vrf.map(|vrf| vrf.index)).or_default().push(interface.clone());
        }
        by_vrf
    }

    /// Describes the host `mac`, which uses `vip`, with the remedy if it may be another node.
    pub fn host(&self, vip: IpAddr, mac: MacAddr, snapshot: &Snapshot) -> String {
        if self.layer2.control_plane_addresses.contains(&vip) {
            return format!("{mac}, {CONFLICTING_HOST}");
        }
        // Linux answers NDP only for the addresses of the interface that was asked.
        if self.lacks_strict_arp && vip.is_ipv4() {
            return interfaces::host_under_ipvs(mac, snapshot);
        }
        interfaces::host(mac, snapshot, self.address.port())
    }

    /// All Ethernet interfaces.
    pub fn interfaces(&self) -> &[NodeInterface] {
        &self.interfaces
    }

    /// The status of ARP and NDP.
    pub const fn layer2(&self) -> &Arc<Layer2Status> {
        &self.layer2
    }

    /// Whether an address is on no link of this node. False while the links are not known.
    pub fn is_gone(&self, address: IpAddr) -> bool {
        interfaces::is_gone(&self.host.links, address)
    }

    /// The networks of this node, from which the controller detects addresses that would be unreachable.
    pub(super) fn network(&self) -> NodeNetwork {
        let mut network = interfaces::network(&self.host.links, &self.interfaces, &self.host.gateways);
        network.addresses.extend(self.control_plane_addresses().into_iter().map(IpNet::from));
        network
    }

    /// The kernel routes that ferrolb did not install, on known links.
    fn foreign_routes(&self) -> Vec<ForeignRoute> {
        let route = |route: &OtherRoute| {
            let OtherRoute { prefix, interface, metric, connected } = *route;
            let origin = if connected { ForeignOrigin::Connected } else { ForeignOrigin::Kernel { metric } };
            Some(ForeignRoute { prefix, interface: self.host.links.get(interface)?.name.clone(), origin })
        };
        self.other_routes.iter().filter_map(route).collect()
    }
}

pub(super) fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

#[cfg(test)]
mod tests {
    use ferrolb_fib::links::{Change, Kind, Link};
    use ferrolb_gossip::{Facts, LostMember};
    use ferrolb_source::{Cluster, KernelSetting};

    use super::*;
    use crate::plan::Options;

    #[test]
    fn a_member_of_a_vrf_counts_only_if_it_is_listed_and_apart_from_other_vrfs() {
        let changes = [
            Change::Link(Link::ethernet(2, "eth0")),
            Change::Link(Link { kind: Kind::Vrf, ..Link::ethernet(3, "red") }),
            Change::Link(Link { master: Some(3), ..Link::ethernet(4, "eth1") }),
            Change::Address { index: 4, address: "192.0.2.10/24".parse().unwrap() },
        ];
        let mut links = LocalLinks::default();
        links.observe(&Observation::Links(Arc::new(changes.into_iter().collect())));
        links.select_interfaces(|_| false, |_| true);
        assert_eq!(links.usable().map(|interface| interface.name.as_str()).collect::<Vec<_>>(), ["eth0"]);

        links.select_interfaces(|link| link.name == "eth1", |_| false);
        assert_eq!(links.network().addresses, ["192.0.2.10/24".parse().unwrap()]);
        let by_vrf = links.usable_by_vrf();
        assert_eq!((by_vrf[&None].len(), by_vrf[&Some(3)].len()), (1, 1));
    }

    #[test]
    fn without_strict_arp_the_remedy_for_an_ipv4_conflict_is_strict_arp() {
        let [lost, unknown] = [2, 3].map(|last| MacAddr::from([2, 0, 0, 0, 0, last]));
        let [ipv4, ipv6] = ["192.0.2.100", "2001:db8::100"].map(|vip| vip.parse::<IpAddr>().unwrap());
        let me = NodeName::from("node-1");
        let nodes = ["node-1", "node-2"].map(|node| (node.to_owned(), Arc::default())).into_iter().collect();
        let cluster = Arc::new(Cluster { nodes, ..Cluster::default() });
        let mut snapshot = Snapshot::offline(me.clone(), Options::default(), Arc::default(), cluster, &[me]);
        let facts = Facts { interfaces: [("eth0".to_owned(), lost.octets())].into(), ..Facts::default() };
        let member = LostMember { boot: 1, facts: facts.into() };
        Arc::make_mut(&mut snapshot.view).lost.insert(NodeName::from("node-2"), member);

        let mut links = LocalLinks::default();
        let setting = KernelSetting { interface: "eth0".into(), kind: "StrictArp".into(), message: String::new() };
        links.observe(&Observation::KernelSettings(vec![setting]));
        for mac in [lost, unknown] {
            let text = links.host(ipv4, mac, &snapshot);
            assert!(text.contains("set ipvs.strictARP: true") && !text.contains("UDP"), "{text}");
            assert_eq!(text.starts_with("node node-2"), mac == lost, "{text}");
            assert!(links.host(ipv6, mac, &snapshot).contains("open UDP port"));
        }

        links.observe(&Observation::KernelSettings(Vec::new()));
        assert!(links.host(ipv4, lost, &snapshot).contains("open UDP port"));
    }
}
