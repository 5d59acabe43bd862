//! The faults that one speaker sees. The command line merges those of all speakers.

mod return_path;

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_api::annotations::KEEP_UDP_FLOWS;
use ferrolb_config::{Config, Interfaces, Pool};
use ferrolb_fib::links::Link;
use ferrolb_source::Protocol;
use ipnet::IpNet;

pub(crate) use self::return_path::ReturnRoutes;
use crate::admin::{Bgp, BgpPeer, Fault, FaultCode};
use crate::control_plane::CONFLICTING_HOST;
use crate::node::{Cause, Node};
use crate::plan::{Snapshot, Verdict, Wait, assumed_release, competing_pools, subnets, unannounced_addresses};

/// The device on which kube-proxy in IPVS mode puts every Service's address. The check of kernel settings covers it.
const IPVS_DEVICE: &str = "kube-ipvs0";

/// The faults of the configuration, of Services, of other nodes and of this node's interfaces.
pub fn of_node(node: &Node) -> Vec<Fault> {
    let snapshot = node.snapshot();
    let mut faults: Vec<Fault> = node.problems().iter().map(Fault::from).collect();
    if node.is_stale() && faults.is_empty() {
        let message = "the newest configuration waits until the controller has removed the addresses that are no longer in any pool";
        faults.push(Fault::new(FaultCode::Configuration, "Namespace", &snapshot.cluster.namespace, message));
    }

    faults.extend(competing_pools(snapshot).iter().map(Fault::from));
    if let Some(assumption) = assumed_release(snapshot) {
        faults.push(Fault::new(FaultCode::NotChecked, "ClusterInformation", "default", assumption));
    }
    for wait in &node.plan().bgp.waits {
        faults.push(match wait {
            Wait::Bird(port) | Wait::Mesh(port) => Fault::new(FaultCode::OtherDaemon, "Port", port, wait.to_string()),
            Wait::Router(router) => Fault::new(FaultCode::OtherDaemon, "Router", router, wait.to_string()),
            Wait::Felix => Fault::new(FaultCode::Waiting, "Node", &snapshot.me, wait.to_string()),
            Wait::Tunnel(_) => Fault::new(FaultCode::PodsUnreachable, "Node", &snapshot.me, wait.to_string()),
        });
    }

    pending_services(snapshot, &mut faults);
    invalid_annotations(snapshot, &mut faults);
    for setting in node.kernel_settings() {
        faults.push(Fault::new(FaultCode::KernelSetting, "Setting", &setting.kind, setting.to_string()));
    }

    pod_routes(node, &mut faults);

    // A speaker that is not ready does not know the other members, nor what they announce.
    if let Some(awaited) = node.waits_for() {
        faults.push(waiting(snapshot.me.as_str(), awaited));
        return faults;
    }
    if let Some(awaited) = node.awaited_sessions() {
        faults.push(waiting(snapshot.me.as_str(), &awaited));
    }
    if node.links().layer2().stalled {
        faults.push(waiting(snapshot.me.as_str(), "the confirmation of its claims after a stall"));
    }

    other_nodes(snapshot, &mut faults);
    for unannounced in unannounced_addresses(snapshot, node.plan(), node.established()) {
        let message = format!("no node announces {}: {}", unannounced.address, unannounced.reason);
        let fault = Fault::new(FaultCode::NotAnnounced, "Service", &unannounced.service, message);
        faults.push(Fault { address: Some(unannounced.address), ..fault });
    }
    services_at_control_plane(node, &mut faults);
    faults.extend(of_interfaces(node));
    if let Some((config, subnets)) = snapshot.config.as_ref().zip(subnets::of_members(&snapshot.view)) {
        faults.extend(config.unused_gateways(subnets.iter()).iter().map(Fault::from));
    }
    faults
}

/// The faults that the addresses of this node's interfaces show.
pub(crate) fn of_interfaces(node: &Node) -> Vec<Fault> {
    let mut faults = Vec::new();
    addresses_on_interfaces(node, &mut faults);
    lost_subnets(node, &mut faults);
    for (service, message) in &node.plan().outside_subnet {
        faults.push(Fault::new(FaultCode::OutsideSubnet, "Service", service, message));
    }
    if let Some(config) = &node.snapshot().config {
        pools_outside_subnets(node, config, &mut faults);
    }
    faults
}

/// Every node reports these: the one that also has the API server's address does not receive its own frames.
fn services_at_control_plane(node: &Node, faults: &mut Vec<Fault>) {
    let addresses = &node.snapshot().links.control_plane_addresses;
    for verdict in node.plan().verdicts.iter().filter(|verdict| addresses.contains(&verdict.address)) {
        let fault =
            of_address(FaultCode::AddressInUse, verdict, format!("{} belongs to {CONFLICTING_HOST}", verdict.address));
        if !faults.contains(&fault) {
            faults.push(fault);
        }
    }
}

fn invalid_annotations(snapshot: &Snapshot, faults: &mut Vec<Fault>) {
    for (key, service) in snapshot.cluster.services.iter() {
        if service.is_ours(snapshot.options.class.as_deref())
            && let Err(value) = service.keeps_udp_flows()
        {
            let message = format!("annotation {KEEP_UDP_FLOWS}: {value:?} is ignored; write \"true\" or \"false\"");
            faults.push(Fault::new(FaultCode::Configuration, "Service", key, message));
        }
    }
}

/// The fault of a speaker that is not ready; `awaited` completes "waits for".
pub(crate) fn waiting(node: &str, awaited: &str) -> Fault {
    Fault::new(FaultCode::Waiting, "Node", node, format!("the speaker waits for {awaited}"))
}

/// A fault of the address of a verdict.
pub(crate) fn of_address(code: FaultCode, verdict: &Verdict, message: String) -> Fault {
    Fault { address: Some(verdict.address), ..Fault::new(code, "Service", &verdict.service, message) }
}

fn pending_services(snapshot: &Snapshot, faults: &mut Vec<Fault>) {
    for (key, service) in snapshot.cluster.services.iter() {
        if service.is_ours(snapshot.options.class.as_deref()) && service.ingress.is_empty() {
            // Only the controller knows the reason; the command line adds it from the Service's events.
            faults.push(Fault::new(FaultCode::Pending, "Service", key, "no address is assigned"));
        }
    }
}

fn pod_routes(node: &Node, faults: &mut Vec<Fault>) {
    for (name, pods) in node.plan().pod_networks.all() {
        for fault in &pods.faults {
            faults.push(Fault::new(FaultCode::NodeObject, "Node", name, fault.to_string()));
        }
    }
    if let Some(fault) = node.own_object_fault() {
        faults.push(Fault::new(FaultCode::NodeObject, "Node", &node.snapshot().me, fault));
    }
    // The other causes are faults of their own.
    for without in node.nodes_without_route() {
        if !matches!(without.cause, Cause::NodeDown | Cause::NodeObject) {
            faults.push(Fault::new(FaultCode::PodsUnreachable, "Node", without.node, without.message));
        }
    }
}

fn other_nodes(snapshot: &Snapshot, faults: &mut Vec<Fault>) {
    const NO_GOSSIP: &str =
        "no gossip arrives from it: the node is down, has no speaker, or its gossip port is blocked";
    for name in snapshot.cluster.nodes.keys() {
        if !snapshot.view.members.contains_key(name.as_str()) {
            faults.push(Fault::new(FaultCode::NoSpeaker, "Node", name, NO_GOSSIP));
        }
    }
    if snapshot.view.members.len() < snapshot.timers.expected_members {
        for name in snapshot.view.lost.keys() {
            faults.push(Fault::new(FaultCode::NoSpeaker, "Node", name, NO_GOSSIP));
        }
    }
    for name in &snapshot.view.flapping {
        let message = "it was declared down repeatedly: its link drops packets, or its CPUs are overloaded";
        faults.push(Fault::new(FaultCode::Flapping, "Node", name, message));
    }
}

/// Finds addresses that another node owns and that are configured on this node, whose kernel then answers for them too.
fn addresses_on_interfaces(node: &Node, faults: &mut Vec<Fault>) {
    let mut local: BTreeMap<IpAddr, &Link> = BTreeMap::new();
    for link in node.links().all().iter().filter(|link| link.name != IPVS_DEVICE) {
        for network in &link.addresses {
            // Linux answers ARP for an address of any interface, and NDP only on the interface that has the address.
            if network.addr().is_ipv4() || link.arp && !link.loopback {
                local.insert(network.addr(), link);
            }
        }
    }

    let me = &node.snapshot().me;
    for verdict in node.plan().verdicts.iter().filter(|verdict| verdict.protocol == Protocol::Layer2) {
        let (Some(link), Some(owner)) = (local.get(&verdict.address), &verdict.owner) else { continue };
        if owner != me {
            let message = format!(
                "{owner} owns {}, but the address is also on interface {} of {me}, so clients may reach either node; remove it there",
                verdict.address, link.name
            );
            faults.push(of_address(FaultCode::AddressOnInterface, verdict, message));
        }
    }
}

/// Finds the subnets of announced addresses that this node still publishes, although its own address there is gone.
fn lost_subnets(node: &Node, faults: &mut Vec<Fault>) {
    let Snapshot { me, view, links, .. } = node.snapshot();
    for subnet in view.facts.get(me).iter().flat_map(|facts| facts.subnets.iter().flatten()) {
        let is_used = node.plan().l2.iter().any(|announcement| subnet.contains(&announcement.vip));
        if is_used && links.subnets.iter().all(|(_, present)| present != subnet) {
            let message = format!(
                "its address in {subnet} is gone; it keeps the Services there for 30 s, and they may not answer"
            );
            faults.push(Fault::new(FaultCode::OutsideSubnet, "Node", me, message));
        }
    }
}

/// Finds layer 2 pools for which no host sends ARP or NDP requests to this node.
fn pools_outside_subnets(node: &Node, config: &Config, faults: &mut Vec<Fault>) {
    let of_members = subnets::in_elections(node.snapshot());
    for pool in config.pools.values() {
        // Routers learn such a pool by BGP, wherever it is.
        if config.bgp_advertisements.iter().any(|ad| ad.pools.contains(&pool.name)) {
            continue;
        }
        let Some(mut subnets) = subnets_for(pool, node, config) else { continue };
        // The nodes inside are elected, or the owner reports why not.
        if config.l2_advertisements.iter().filter(|ad| ad.pools.contains(&pool.name)).all(subnets::count_for) {
            subnets.extend(&of_members);
        }

        let mut outside = Vec::new();
        for range in &pool.ranges {
            if !subnets.iter().any(|subnet| subnet.contains(&range.first()) && subnet.contains(&range.last())) {
                outside.push(range.to_string());
            }
        }
        if !outside.is_empty() {
            let message = format!(
                "{} is not within a subnet of the interfaces that announce it, so clients do not ask for it by ARP or NDP; \
                 use addresses of the nodes' subnet, or give the router an on-link route",
                outside.join(", ")
            );
            faults.push(Fault::new(FaultCode::PoolOutsideSubnet, "IPAddressPool", &pool.name, message));
        }
    }
}

/// The subnets of the interfaces on which this node may announce a pool; `None`: there is no such interface.
fn subnets_for(pool: &Pool, node: &Node, config: &Config) -> Option<Vec<IpNet>> {
    let snapshot = node.snapshot();
    let me = snapshot.node(&snapshot.me).filter(|me| !snapshot.is_excluded(me))?;
    let links = node.links().all();

    let mut subnets: Option<Vec<IpNet>> = None;
    for ad in &config.l2_advertisements {
        if !ad.pools.contains(&pool.name) || !ad.covers_node(&me.labels) {
            continue;
        }
        for link in node.links().usable().filter_map(|interface| links.get(interface.index)) {
            let is_allowed = match &ad.interfaces {
                Interfaces::All => true,
                Interfaces::Named(names) => names.contains(&link.name),
            };
            if is_allowed {
                subnets.get_or_insert_default().extend(&link.addresses);
            }
        }
    }
    subnets
}

/// The faults of BGP and BFD.
pub fn of_sessions(bgp: &Bgp) -> Vec<Fault> {
    let mut faults: Vec<Fault> = bgp.peers.iter().filter_map(of_peer).collect();
    for listener in &bgp.listeners {
        if let Some(error) = &listener.error {
            let vrf = listener.device.as_ref().map(|device| format!(" in VRF {device}")).unwrap_or_default();
            let message = format!("passive sessions{vrf} cannot be accepted: {error}");
            faults.push(Fault::new(FaultCode::SessionDown, "Port", listener.port, message));
        }
    }
    faults
}

fn of_peer(peer: &BgpPeer) -> Option<Fault> {
    if peer.session.is_none() {
        let cause = with_colon(peer.problem.as_ref().or(peer.last_error.as_ref()));
        return Some(if let Some(node) = &peer.node {
            let message = format!("the BGP session with it is down{cause}");
            Fault::new(FaultCode::SessionDown, "Node", node, message)
        } else {
            let message = format!("the session with {} is down{cause}", peer.remote);
            Fault::new(FaultCode::SessionDown, "BGPPeer", &peer.name, message)
        });
    }

    let bfd = peer.bfd.as_ref().filter(|bfd| bfd.state != "Up")?;
    let cause = with_colon(bfd.problem.as_ref().or(bfd.cause.as_ref()));
    let message = format!("BFD with {} is down, so only the hold timer detects a failure{cause}", peer.remote);
    Some(Fault::new(FaultCode::BfdDown, "BGPPeer", &peer.name, message))
}

fn with_colon(cause: Option<&String>) -> String {
    cause.map(|cause| format!(": {cause}")).unwrap_or_default()
}
