//! The Kubernetes objects of the simulated cluster: Nodes, Services, endpoints and configuration, as every speaker's source delivers them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use ferrolb_api::v1beta1::{IPAddressPoolSpec, L2AdvertisementSpec};
use ferrolb_api::{EXCLUDE_LABEL, labels};
use ferrolb_bgp::wire;
use ferrolb_config::{Labels, Origin, PartitionPolicy, Resource, Resources};
use ferrolb_gossip::Profile;
use ferrolb_source::{Cluster, Family, Node as KubernetesNode, ObjectKey, TrafficPolicy};
use ferrolb_speaker::control_plane::ControlPlane;
use ipnet::IpNet;
use rand::RngExt;
use rand::rngs::StdRng;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Node;
use super::distribution::Distribution;
use super::service::LoadBalancer;

/// Namespace of the configuration.
pub(crate) const NAMESPACE: &str = "ferrolb-system";

/// Name of the router that every node has a BGP session with.
pub(crate) const ROUTER: &str = "router";

/// Address of the router.
pub(crate) const ROUTER_ADDRESS: [u8; 4] = [10, 0, 255, 254];

/// AS number of the router.
pub(crate) const ROUTER_ASN: u32 = 64513;

/// The pool that BGP does not advertise.
pub(crate) const LAYER2_POOL: IpNet = IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(192, 168, 0, 0)), 16);

/// Options of the router.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RouterOptions {
    /// The sessions have a BFD profile.
    pub(crate) bfd: bool,
    /// The router accepts BGP only while BFD is up (BFD strict mode).
    pub(crate) strict: bool,
}

/// The reason why a check fails on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    ForwardingOff(Family),
    FlushedProxy,
    ApiServerUnreachable,
    ApiServerUnready,
    ApiServerStopped,
}

/// Whether connections are kept when an address moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Connections {
    #[default]
    Kept,
    /// `keepConnections: false`.
    TurnedOff,
    /// The speakers are asked to keep them, and the nodes have an obstacle.
    Obstructed,
}

/// The resources of the simulated cluster.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub(crate) struct KubernetesState {
    nodes: BTreeSet<Node>,
    excluded: BTreeSet<Node>,
    drained: BTreeSet<Node>,
    /// The partition policy of the pool.
    partition_policy: PartitionPolicy,
    pub(crate) services: BTreeMap<ObjectKey, LoadBalancer>,
    /// The number of rolling updates, each of which gives all pods new addresses.
    pub(crate) revision: u8,
    router: RouterOptions,
    /// `None`: routes are not distributed, and each node has one session, with [`ROUTER`].
    pub(crate) distribution: Option<Arc<Distribution>>,
    /// The nodes that have a second address, in the subnet of the pool.
    pub(crate) in_pool_subnet: BTreeSet<Node>,
    /// `None`: the speakers announce Services. Otherwise they see no objects, and the only Service stands for the API server.
    pub(crate) control_plane: Option<ControlPlane>,
    /// The nodes that are expected to hand over because of a defect.
    pub(crate) impaired: BTreeMap<Node, Defect>,
    /// Whether the nodes have a default route, kube-proxy and another network plugin, and so make dry runs.
    pub(crate) has_data_plane: bool,
    /// Whether that plugin uses the Nodes' podCIDRs.
    pub(crate) has_pod_cidrs: bool,
    /// Whether it has Calico's addressing instead: blocks, borrowed addresses and a tunnel. Its pods drop pings.
    pub(crate) has_blocks: bool,
    /// Whether routers are between the pods of different racks.
    pub(crate) has_racks: bool,
    /// The speakers' gossip profile.
    pub(crate) profile: Profile,
    /// Whether the nodes of such a data plane have rings.
    pub(crate) connections: Connections,
    /// The nodes that Kubernetes has given up, with their endpoints.
    pub(crate) not_ready: BTreeSet<Node>,
}

// === impl KubernetesState ===

impl KubernetesState {
    /// Services with one or two addresses each, a third of them with `externalTrafficPolicy: Local`.
    pub(crate) fn random(rng: &mut StdRng, nodes: u8, services: u8) -> Self {
        let nodes: BTreeSet<Node> = (0..nodes).map(Node).collect();
        let [a, b] = rng.random::<[u8; 2]>();
        let bfd = rng.random_bool(0.5);
        let router = RouterOptions { bfd, strict: bfd && rng.random_bool(0.3) };
        let mut kubernetes = Self { nodes: nodes.clone(), router, ..Self::default() };
        for number in 0..services {
            let mut addresses = vec![IpAddr::V4(Ipv4Addr::new(10, a, b, number))];
            if rng.random_bool(0.2) {
                let [a, b, number] = [a, b, number].map(u16::from);
                addresses.push(IpAddr::V6(Ipv6Addr::new(0xfd00, 0, 0, 0, 0, a, b, number)));
            }
            let policy = if rng.random_bool(0.33) { TrafficPolicy::Local } else { TrafficPolicy::Cluster };
            let mut endpoints: BTreeSet<Node> =
                nodes.iter().copied().filter(|_| policy == TrafficPolicy::Cluster || rng.random_bool(0.7)).collect();
            if endpoints.is_empty() {
                endpoints.clone_from(&nodes);
            }
            let key = ObjectKey::new("default", format!("s{number}"));
            kubernetes
                .services
                .insert(key, LoadBalancer { addresses, number, policy, endpoints, ..LoadBalancer::default() });
        }
        kubernetes
    }

    /// Services of one address each that every node may announce.
    pub(crate) fn plain(rng: &mut StdRng, nodes: u8, services: u8) -> Self {
        let mut kubernetes = Self::random(rng, nodes, services);
        for service in kubernetes.services.values_mut() {
            service.addresses.truncate(1);
            service.policy = TrafficPolicy::Cluster;
        }
        kubernetes
    }

    /// The nodes of a control plane, with one address for their API servers.
    pub(crate) fn of_control_plane(rng: &mut StdRng, nodes: u8) -> Self {
        let kubernetes = Self::plain(rng, nodes, 1);
        let addresses = kubernetes.addresses().map(|(address, _)| address).collect();
        Self { control_plane: Some(ControlPlane { addresses, interface: None }), ..kubernetes }
    }

    /// Sets the pool's partition policy to quorum: only a part of the cluster that sees most of the nodes announces.
    #[must_use]
    pub(crate) fn with_quorum(self) -> Self {
        Self { partition_policy: PartitionPolicy::Quorum, ..self }
    }

    /// Lets the speakers distribute routes, with a random configuration.
    #[must_use]
    pub(crate) fn with_distribution(mut self, rng: &mut StdRng) -> Self {
        let distribution = Distribution::random(rng, &self.nodes);
        for (service, number) in self.services.values_mut().zip(1..) {
            service.addresses = distribution.service_addresses(number);
            if service.addresses.len() == 2 && rng.random_bool(0.6) {
                service.addresses.remove(rng.random_range(0..2));
            }
        }
        Self { router: RouterOptions::default(), distribution: Some(Arc::new(distribution)), ..self }
    }

    /// The families in which the machines have addresses. Gossip uses the first.
    pub(crate) fn families(&self) -> &[wire::Family] {
        self.distribution.as_ref().map_or(&[wire::Family::Ipv4], |distribution| &distribution.families)
    }

    /// The gossip address of a node.
    pub(crate) fn gossip_address(&self, node: Node) -> SocketAddr {
        node.gossip_address(self.families()[0])
    }

    /// All nodes, whether they run or not.
    pub(crate) const fn nodes(&self) -> &BTreeSet<Node> {
        &self.nodes
    }

    /// Options of the router.
    pub(crate) const fn router(&self) -> RouterOptions {
        self.router
    }

    /// Every address, and the nodes that may announce it if they live.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (IpAddr, BTreeSet<Node>)> {
        self.services.values().flat_map(|service| {
            let eligible = self.eligible(service);
            service.addresses.iter().map(move |address| (*address, eligible.clone()))
        })
    }

    fn eligible(&self, service: &LoadBalancer) -> BTreeSet<Node> {
        self.able(service).filter(|node| !self.drained.contains(node) && !self.is_impaired(*node, service)).collect()
    }

    fn is_impaired(&self, node: Node, service: &LoadBalancer) -> bool {
        match self.impaired.get(&node) {
            Some(Defect::ForwardingOff(family)) => {
                service.addresses.iter().any(|address| Family::of(*address) == *family)
            }
            Some(_) => true,
            None => false,
        }
    }

    /// The nodes that may announce a Service, drained and impaired ones too.
    pub(crate) fn able(&self, service: &LoadBalancer) -> impl Iterator<Item = Node> {
        let may = |node: &Node| match service.policy {
            TrafficPolicy::Cluster => !service.endpoints.is_empty(),
            TrafficPolicy::Local => service.endpoints.contains(node),
        };
        self.nodes.iter().copied().filter(move |node| !self.excluded.contains(node) && may(node))
    }

    /// Every address that one of these nodes has to announce, if no other does.
    pub(crate) fn served_by(&self, nodes: &BTreeSet<Node>) -> BTreeSet<IpAddr> {
        let reachable = self.services.values().filter(|service| self.able(service).any(|node| nodes.contains(&node)));
        reachable.flat_map(|service| service.addresses.iter().copied()).collect()
    }

    /// Drains a node (`kubectl drain`), or returns it to service.
    pub(crate) fn drain(&mut self, node: Node, drained: bool) {
        if drained {
            self.drained.insert(node);
        } else {
            self.drained.remove(&node);
        }
    }

    /// The drained nodes.
    pub(crate) const fn drained(&self) -> &BTreeSet<Node> {
        &self.drained
    }

    /// Sets or removes the label that excludes a node from load balancers; whether that changed anything.
    pub(crate) fn exclude(&mut self, node: Node, excluded: bool) -> bool {
        if excluded { self.excluded.insert(node) } else { self.excluded.remove(&node) }
    }

    /// Adds or removes the endpoints on a node of all Services with `externalTrafficPolicy: Local`; returns the affected addresses.
    pub(crate) fn endpoints(&mut self, node: Node, present: bool) -> BTreeSet<IpAddr> {
        let mut concerned = BTreeSet::new();
        for service in self.services.values_mut().filter(|service| service.policy == TrafficPolicy::Local) {
            let changed = if present { service.endpoints.insert(node) } else { service.endpoints.remove(&node) };
            if changed {
                concerned.extend(service.addresses.iter().copied());
            }
        }
        concerned
    }

    /// Nodes with the exclude label.
    pub(crate) const fn excluded(&self) -> &BTreeSet<Node> {
        &self.excluded
    }

    /// All objects, as a source delivers them.
    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        let mut cluster = Cluster { namespace: NAMESPACE.to_owned(), ..Cluster::default() };
        if self.control_plane.is_some() {
            return Arc::new(cluster);
        }
        for node in &self.nodes {
            let excluded = self.excluded.contains(node).then(|| (EXCLUDE_LABEL.to_owned(), String::new()));
            let zone = self.has_data_plane.then(|| ("topology.kubernetes.io/zone".to_owned(), node.zone()));
            let object = KubernetesNode {
                labels: excluded.into_iter().chain(zone).collect(),
                internal_ips: vec![node.address(wire::Family::Ipv4).addr()],
                pod_cidrs: self.has_pod_cidrs.then(|| node.pod_network(wire::Family::Ipv4)).into_iter().collect(),
                drained: self.drained.contains(node),
                ready: self.has_data_plane.then(|| !self.not_ready.contains(node)),
                ..KubernetesNode::default()
            };
            cluster.nodes.insert(node.to_string(), Arc::new(object));
        }
        if let Some(distribution) = &self.distribution {
            let mut resources = distribution.resources();
            for (name, object) in distribution.node_objects(&self.nodes) {
                resources.nodes.insert(name.clone(), object.labels.clone());
                cluster.nodes.insert(name, Arc::new(object));
            }
            cluster.resources = resources.into();
        } else {
            cluster.resources = self.resources().into();
        }
        for (key, service) in &self.services {
            cluster.services.insert(key.clone(), Arc::new(service.object()));
            cluster.endpoints.insert(key.clone(), Arc::new(service.endpoint_objects(self.revision, &self.not_ready)));
        }
        Arc::new(cluster)
    }

    fn resources(&self) -> Resources {
        let pool = IPAddressPoolSpec {
            addresses: vec!["10.0.0.0/8".to_owned(), "fd00::/64".to_owned()],
            auto_assign: true,
            avoid_buggy_ips: false,
            service_allocation: None,
        };
        let policy = [(labels::PARTITION_POLICY.to_owned(), self.partition_policy.to_string())].into_iter().collect();
        let router = json!({
            "myASN": 64512,
            "peerASN": ROUTER_ASN,
            "peerAddress": Ipv4Addr::from(ROUTER_ADDRESS),
            "dualStackAddressFamily": true,
            "bfdProfile": self.router.bfd.then_some("default"),
        });
        let layer2 = IPAddressPoolSpec { addresses: vec![LAYER2_POOL.to_string()], ..pool.clone() };
        let mut pools = vec![Resource { labels: policy, ..resource("IPAddressPool", "all", pool) }];
        if self.addresses().any(|(address, _)| LAYER2_POOL.contains(&address)) {
            pools.push(resource("IPAddressPool", "layer2", layer2));
        }
        Resources {
            pools,
            l2_advertisements: vec![resource("L2Advertisement", "all", L2AdvertisementSpec::default())],
            bgp_advertisements: from_json("BGPAdvertisement", "all", json!({ "ipAddressPools": ["all"] })),
            bgp_peers: from_json("BGPPeer", ROUTER, router),
            bfd_profiles: from_json("BFDProfile", "default", json!({})),
            ..Resources::default()
        }
    }
}

/// Whether an address is that of a router: these are in 10.0.255.0/24 and fd10:ff::/32.
pub(crate) const fn is_router(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => matches!(address.octets(), [10, 0, 255, _]),
        IpAddr::V6(address) => matches!(address.segments(), [0xfd10, 0xff, ..]),
    }
}

fn resource<S>(kind: &'static str, name: &str, spec: S) -> Resource<S> {
    Resource { origin: Origin::resource(kind, NAMESPACE, name), name: name.to_owned(), labels: Labels::new(), spec }
}

fn from_json<S: DeserializeOwned>(kind: &'static str, name: &str, spec: Value) -> Vec<Resource<S>> {
    serde_json::from_value(spec).map(|spec| resource(kind, name, spec)).into_iter().collect()
}
