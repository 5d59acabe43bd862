//! The packet rules of a node: the return path, ping, routing loops, its own address, and the pod network.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::Config;
use ferrolb_fib::links::Links;
use ferrolb_fib::preferred_source::PreferredSource;
use ferrolb_fib::return_path::ReturnPath;
use ferrolb_netfilter::node_address::{self, NodeAddress};
use ferrolb_netfilter::numbers::RETURN_PATH_MASK;
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::table::{Tables, Translation};
use ferrolb_netfilter::{loops, ping, return_path};
use ipnet::IpNet;

use super::NodePlan;
use super::pod_networks::PodNetworks;
use super::snapshot::Snapshot;
use super::sources::preferred_source;

/// The gossip port whose tables and device have no number of their own.
pub(crate) const DEFAULT_INSTANCE: u16 = 7946;
/// The features whose rules stay until an uninstallation. The chart gives the DaemonSet an annotation with each name.
pub(crate) const KEEP_CONNECTIONS: &str = "ferrolb.io/keep-connections";
pub(crate) const RETURN_PATH: &str = "ferrolb.io/return-path";

/// The tables that follow from the plan and the links alone. Their thread builds the rules, so that no takeover waits for that.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TablePlan {
    /// The addresses that answer ping.
    pub ping: Ping,
    /// The addresses and aggregates that this node announces for Services.
    pub announced: BTreeSet<IpNet>,
    /// The gateways of replies; `None`: no values mention them.
    pub return_path: Option<ReturnPath>,
    /// The source of what kube-proxy would masquerade; `None`: there is no configuration yet.
    pub preferred_source: Option<PreferredSource>,
    /// Whether rules that keep connections stay while the speaker restarts.
    pub keeps_connections: bool,
}

/// The addresses of Services that a node answers ping for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ping {
    /// The addresses.
    pub addresses: Arc<BTreeSet<IpAddr>>,
    /// Addresses of the node. The first of each family answers in their place.
    pub node_addresses: Vec<IpAddr>,
}

/// The desired state of `routeDistribution.podNetwork`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum PodNetworkPlan {
    /// No values say so. Everything stays as it is.
    #[default]
    Unknown,
    /// The values turn it off.
    Absent,
    /// This program provides it.
    Present(PodNetwork),
}

/// What the pods of a node need besides routes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodNetwork {
    /// The usable podCIDRs of the node.
    pub networks: Vec<IpNet>,
    /// The InternalIPs of the node.
    pub node_addresses: Vec<IpAddr>,
    /// MTU of the pods; `None`: that of the links with those addresses.
    pub mtu: Option<u16>,
    /// The destinations that see the addresses of pods; `None`: all do.
    pub unmasqueraded: Option<Vec<IpNet>>,
    /// The source of masqueraded connections on the links to routers that receive the node's address.
    pub preferred_source: PreferredSource,
    /// Whether the container runtime is containerd.
    pub has_containerd: bool,
}

impl TablePlan {
    pub(super) fn new(snapshot: &Snapshot, plan: &NodePlan) -> Self {
        Self {
            ping: ping(snapshot, plan),
            announced: announced(plan),
            return_path: plan.kernel.return_path.clone(),
            preferred_source: Some(plan.kernel.preferred_source.clone()),
            keeps_connections: snapshot.options.keep_connections,
        }
    }

    /// The tables of the installation with this gossip port. `uplinks` are the links to routers. `has_proxy`: a proxy of Services uses
    /// the host's conntrack. `translation` asks the kernel, and is called only if a table needs it.
    pub fn tables(
        &self,
        instance: u16,
        links: &Links,
        uplinks: &BTreeSet<String>,
        has_proxy: bool,
        translation: impl Fn() -> Translation,
    ) -> Vec<Desired> {
        // Without kube-proxy no packet has its mark, and the rules would only turn on conntrack.
        let of_node = |source| if has_proxy { node_address(source, links).tables() } else { Tables::new() };
        vec![
            Desired {
                name: table_name(ping::TABLE, instance),
                lifetime: Lifetime::Process,
                tables: Some(Arc::new(ping_tables(&self.ping, links, translation))),
            },
            Desired {
                name: table_name(loops::TABLE, instance),
                lifetime: Lifetime::Process,
                tables: Some(Arc::new(loop_tables(&self.announced, links, uplinks, has_proxy))),
            },
            Desired {
                name: return_path::TABLE.to_owned(),
                lifetime: Lifetime::Installation(RETURN_PATH),
                tables: self.return_path.as_ref().map(|path| Arc::new(return_path_tables(path, links))),
            },
            Desired {
                name: table_name(node_address::TABLE, instance),
                lifetime: if self.keeps_connections {
                    Lifetime::Installation(KEEP_CONNECTIONS)
                } else {
                    Lifetime::Process
                },
                tables: self.preferred_source.as_ref().map(|source| Arc::new(of_node(source))),
            },
        ]
    }
}

/// The name of a table for the installation with this gossip port.
pub(crate) fn table_name(table: &str, instance: u16) -> String {
    if instance == DEFAULT_INSTANCE { table.to_owned() } else { format!("{table}-{instance}") }
}

/// The addresses and uplinks of a preferred source that the node has.
pub(crate) fn node_address(source: &PreferredSource, links: &Links) -> NodeAddress {
    let mut own = NodeAddress { addresses: source.present(links), ..NodeAddress::default() };
    for link in source.uplinks(links) {
        own.uplinks.push(link.name.clone());
        own.link_addresses.extend(link.addresses.iter().map(IpNet::addr).filter(|it| !source.addresses.contains(it)));
    }
    own
}

fn ping_tables(plan: &Ping, links: &Links, translation: impl Fn() -> Translation) -> Tables {
    let local: BTreeSet<IpAddr> = links.iter().flat_map(|link| &link.addresses).map(IpNet::addr).collect();
    // The kernel answers for an address on an interface, as on plain hosts and with IPVS.
    let addresses = &*plan.addresses - &local;
    if addresses.is_empty() {
        return Tables::new();
    }

    let own: Vec<IpAddr> = plan.node_addresses.iter().copied().filter(|address| local.contains(address)).collect();
    ping::tables(&addresses, &own, translation())
}

fn loop_tables(announced: &BTreeSet<IpNet>, links: &Links, uplinks: &BTreeSet<String>, has_proxy: bool) -> Tables {
    // A packet for an address on a link goes to no router, and an aggregate may cover other hosts there.
    let on_link: Vec<IpNet> =
        uplinks.iter().filter_map(|name| links.by_name(name)).flat_map(|link| link.on_link().into_keys()).collect();
    let is_routed = |prefix: &IpNet| !on_link.iter().any(|subnet| subnet.contains(prefix) || prefix.contains(subnet));
    let routed: Vec<IpNet> = announced.iter().copied().filter(is_routed).collect();
    loops::tables(&routed, uplinks, has_proxy)
}

fn return_path_tables(path: &ReturnPath, links: &Links) -> Tables {
    let (routes, _) = path.routes(links);
    let gateways: Vec<_> = routes.iter().map(|route| (route.gateway, route.interface.as_str(), route.mark)).collect();
    return_path::tables(&gateways, path.mask, &path.pools)
}

pub(super) fn return_path(snapshot: &Snapshot, config: &Config) -> Option<ReturnPath> {
    let spec = &config.return_path.as_ref()?.spec;
    let ranges = config.pools.values().flat_map(|pool| &pool.ranges);
    let path = ReturnPath {
        gateways: spec.gateways.clone(),
        earlier: snapshot.return_gateways.clone(),
        mask: spec.mask.unwrap_or(RETURN_PATH_MASK),
        pools: ranges.map(|range| range.first()..=range.last()).collect(),
    };
    // The next plan is then equal to this one.
    Some(ReturnPath { earlier: path.by_place(), ..path })
}

/// The addresses that this node announces or stands by for. A running ping whose first packet came before the rule would never be answered,
/// since conntrack keeps it untranslated.
fn ping(snapshot: &Snapshot, plan: &NodePlan) -> Ping {
    if !snapshot.options.ping {
        return Ping::default();
    }

    let mut addresses = Arc::clone(&plan.watched);
    for verdict in &plan.verdicts {
        if verdict.announce && !addresses.contains(&verdict.address) {
            Arc::make_mut(&mut addresses).insert(verdict.address);
        }
    }

    let mut node_addresses = snapshot.node(&snapshot.me).map_or_default(|node| node.internal_ips.clone());
    node_addresses.extend(snapshot.host.networks.iter().map(IpNet::addr));
    Ping { addresses, node_addresses }
}

fn announced(plan: &NodePlan) -> BTreeSet<IpNet> {
    let addresses = plan.verdicts.iter().filter(|verdict| verdict.announce).map(|verdict| verdict.address.into());
    addresses.chain(plan.bgp.aggregates.iter().copied()).collect()
}

pub(super) fn pod_network(snapshot: &Snapshot, config: &Config, pods: &PodNetworks) -> PodNetworkPlan {
    if config.calico.is_some() {
        return PodNetworkPlan::Unknown;
    }
    let distribution = config.route_distribution.as_ref();
    let Some(spec) = distribution.and_then(|distribution| distribution.pod_network.as_ref()) else {
        let is_off = distribution.map_or(config.routes_disabled, |distribution| distribution.pod_network_disabled);
        return if is_off { PodNetworkPlan::Absent } else { PodNetworkPlan::Unknown };
    };

    let exceptions = pods.all().flat_map(|(_, node)| &node.networks).chain(&spec.masquerade_exceptions);
    PodNetworkPlan::Present(PodNetwork {
        networks: pods.own().to_vec(),
        node_addresses: snapshot.node(&snapshot.me).map_or_default(|node| node.internal_ips.clone()),
        mtu: spec.mtu,
        preferred_source: preferred_source(snapshot, config),
        has_containerd: snapshot.node(&snapshot.me).is_some_and(|node| node.has_containerd),
        unmasqueraded: spec.masquerade.then(|| exceptions.copied().collect()),
    })
}
