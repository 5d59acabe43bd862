//! The Kubernetes objects of a cluster that distributes routes: values, Secret, peers, and what the Node objects say about pods.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use ferrolb_api::labels::{BGP_DAEMON, DAEMON_FERROLB};
use ferrolb_bgp::wire::Family;
use ferrolb_config::{Labels, Resources, UnknownFields, legacy, secret_texts};
use ferrolb_source::{CalicoNode, Node as KubernetesNode};
use ipnet::IpNet;
use k8s_openapi::jiff::Timestamp;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use serde_json::{Value, json};

use super::Node;
use super::checker::list;
use super::fault::pick;
use super::kubernetes::{NAMESPACE, ROUTER_ASN};

/// AS number of the nodes.
pub(crate) const ASN: u32 = 64_512;

/// The networks of the Services' addresses.
const POOL: [&str; 2] = ["198.51.100.0/24", "2001:db8::/120"];

/// The number in the address and the pod network of a stale Node, unless it has those of a live one.
const NO_MACHINE: Node = Node(99);

/// Names of MetalLB's BGPPeers. Some are addresses, by which sessions with nodes and with Calico's peers are named.
const PEER_NAMES: [&str; 6] = ["a", "m", "z", "10.0.255.1", "10.0.255.2", "10.0.0.2"];

/// The objects that route distribution depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Distribution {
    /// The families of the machines, the pods and the Services.
    pub(crate) families: Vec<Family>,
    /// The nodes of a dual stack whose kubelet reports the IPv4 address only.
    pub(crate) with_one_address: BTreeSet<Node>,
    /// `routeDistribution`; `None`: the values are missing.
    pub(crate) values: Option<Values>,
    /// `None`: Calico's resources are not in force.
    pub(crate) calico: Option<Calico>,
    /// The password in the Secret; `None`: the Secret is missing.
    pub(crate) secret: Option<u8>,
    pub(crate) reflectors: BTreeSet<Node>,
    pub(crate) peers: Vec<RouterPeer>,
    /// The `spec` of the BGPAdvertisement, if there is one.
    advertisement: Option<Value>,
    has_l2_advertisement: bool,
    pub(crate) invalid: BTreeSet<Invalid>,
    pub(crate) stale: Option<StaleNode>,
    /// The nodes whose condition `Ready` is not true.
    pub(crate) not_ready: BTreeSet<Node>,
}

/// The values of `routeDistribution`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Values {
    pub(crate) enabled: bool,
    pub(crate) host_gateway: bool,
    /// Whether the Secret is named.
    pub(crate) password: bool,
}

/// The state of a cluster with Calico's resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Calico {
    /// The nodes on which BIRD is to speak BGP; `None`: speakers run without `labelledNodesOnly`.
    pub(crate) with_bird: Option<BTreeSet<Node>>,
    /// Whether `nodeMeshPassword` names the Secret.
    pub(crate) password: bool,
    /// `serviceLoadBalancerAggregation`; `None`: `serviceLoadBalancerIPs` is empty.
    aggregation: Option<&'static str>,
}

/// A complete BGPPeer for a router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RouterPeer {
    /// The name of a BGPPeer of MetalLB; `None`: it is one of Calico.
    pub(crate) name: Option<&'static str>,
    pub(crate) address: IpAddr,
    pub(crate) vrf: Option<&'static str>,
    /// The only node that the BGPPeer selects; `None`: all.
    pub(crate) node: Option<Node>,
}

/// An object that makes the configuration invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Invalid {
    /// A pool that overlaps the other one.
    Pool,
    /// A BGPAdvertisement whose routes are wider than the pool.
    Advertisement,
    /// A BGPPeer whose address is none.
    Peer,
}

/// The Node object of a machine that is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StaleNode {
    /// The name, which sorts before or after those of the live nodes.
    pub(crate) name: &'static str,
    /// The nodes whose addresses and pod networks the object has.
    pub(crate) addresses_of: Node,
    pub(crate) networks_of: Node,
}

// === impl Distribution ===

impl Distribution {
    /// A valid configuration for these nodes.
    pub(crate) fn random(rng: &mut StdRng, nodes: &BTreeSet<Node>) -> Self {
        let families = match rng.random_range(0..4_u32) {
            0 => vec![Family::Ipv4],
            1 => vec![Family::Ipv6],
            _ => Family::ALL.to_vec(),
        };
        let mut distribution = Self {
            families,
            with_one_address: BTreeSet::new(),
            values: Some(Values { enabled: true, host_gateway: false, password: rng.random_bool(0.4) }),
            calico: None,
            secret: Some(0),
            reflectors: BTreeSet::new(),
            peers: Vec::new(),
            advertisement: None,
            has_l2_advertisement: rng.random_bool(0.2),
            invalid: BTreeSet::new(),
            stale: None,
            not_ready: BTreeSet::new(),
        };
        if distribution.families.len() == 2 && rng.random_bool(0.4) {
            distribution.with_one_address = some_of(rng, nodes, 0.7);
        }

        match rng.random_range(0..10_u32) {
            0..3 => {}
            3..6 => distribution.reflectors = [pick(rng, nodes), pick(rng, nodes)].into_iter().flatten().collect(),
            6 => distribution.values = Some(Values { enabled: true, host_gateway: true, password: false }),
            _ => {
                let with_bird = rng.random_bool(0.5).then(|| some_of(rng, nodes, 0.5));
                let password = with_bird.is_none() && rng.random_bool(0.4);
                let aggregation = *[None, Some("Enabled"), Some("Disabled")].choose(rng).unwrap();
                distribution.calico = Some(Calico { with_bird, password, aggregation });
            }
        }

        distribution.draw_peers(rng, nodes);
        distribution
    }

    /// Draws BGPPeers of both kinds, often for the same router, and the BGPAdvertisement.
    fn draw_peers(&mut self, rng: &mut StdRng, nodes: &BTreeSet<Node>) {
        let mut names = PEER_NAMES.to_vec();
        names.shuffle(rng);
        for _ in 0..rng.random_range(0..=4_u32) {
            let number = rng.random_range(1..=2_u8);
            let address = match self.families.choose(rng).unwrap() {
                Family::Ipv4 => IpAddr::from([10, 0, 255, number]),
                Family::Ipv6 => IpAddr::from([0xfd10, 0xff, 0, 0, 0, 0, 0, number.into()]),
            };
            let mut peer = RouterPeer { name: None, address, vrf: None, node: None };
            if self.calico.is_none() || rng.random_bool(0.5) {
                peer.name = names.pop();
                peer.vrf = rng.random_bool(0.3).then_some("red");
            }
            if rng.random_bool(0.2) {
                peer.node = pick(rng, nodes);
            }
            let key = |peer: &RouterPeer| (peer.name.is_some(), peer.address, peer.vrf);
            if self.peers.iter().all(|other| key(other) != key(&peer)) {
                self.peers.push(peer);
            }
        }

        if rng.random_bool(0.7) {
            let names = self.peers.iter().filter_map(|peer| peer.name);
            let peers: Vec<&str> = names.filter(|_| rng.random_bool(0.3)).collect();
            let (ipv4, ipv6) = if rng.random_bool(0.2) { (24, 120) } else { (32, 128) };
            self.advertisement =
                Some(json!({ "peers": peers, "aggregationLength": ipv4, "aggregationLengthV6": ipv6 }));
        }
    }

    /// The addresses of the Service with this number.
    pub(crate) fn service_addresses(&self, number: u8) -> Vec<IpAddr> {
        let address = |family: &Family| match family {
            Family::Ipv4 => IpAddr::from([198, 51, 100, number]),
            Family::Ipv6 => IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, number.into()]),
        };
        self.families.iter().map(address).collect()
    }

    /// Whether the Node object has an InternalIP of the family.
    pub(crate) fn has_internal_ip(&self, node: Node, family: Family) -> bool {
        self.families.contains(&family) && (family == Family::Ipv4 || !self.with_one_address.contains(&node))
    }

    /// Whether BIRD is to speak BGP on a node.
    pub(crate) fn has_bird(&self, node: Node) -> bool {
        self.calico.as_ref().and_then(|calico| calico.with_bird.as_ref()).is_some_and(|nodes| nodes.contains(&node))
    }

    /// Whether speakers run with `labelledNodesOnly`.
    pub(crate) fn is_migrating(&self) -> bool {
        self.calico.as_ref().is_some_and(|calico| calico.with_bird.is_some())
    }

    /// The Node objects, by name.
    pub(crate) fn node_objects(&self, nodes: &BTreeSet<Node>) -> Vec<(String, KubernetesNode)> {
        let mut objects = Vec::new();
        for node in nodes {
            let mut labels = vec![("kubernetes.io/hostname".to_owned(), node.to_string())];
            if self.reflectors.contains(node) {
                labels.push(("ferrolb.io/route-reflector".to_owned(), String::new()));
            }
            if self.is_migrating() && !self.has_bird(*node) {
                labels.push((BGP_DAEMON.to_owned(), DAEMON_FERROLB.to_owned()));
            }
            let object = self.node_object(*node, *node, labels.into_iter().collect(), !self.not_ready.contains(node));
            objects.push((node.to_string(), KubernetesNode { created: created(1 + node.0), ..object }));
        }
        if let Some(StaleNode { name, addresses_of, networks_of }) = self.stale {
            let object = self.node_object(addresses_of, networks_of, Labels::new(), false);
            objects.push((name.to_owned(), KubernetesNode { created: created(0), ..object }));
        }
        objects
    }

    fn node_object(&self, addresses_of: Node, networks_of: Node, labels: Labels, ready: bool) -> KubernetesNode {
        let mut object = KubernetesNode { labels, ready: Some(ready), ..KubernetesNode::default() };
        let mut annotations = CalicoNode::default();
        for family in &self.families {
            if self.has_internal_ip(addresses_of, *family) {
                object.internal_ips.push(addresses_of.address(*family).addr());
            }
            object.pod_cidrs.push(networks_of.pod_network(*family));
            match family {
                Family::Ipv4 => annotations.ipv4 = Some(addresses_of.address(*family)),
                Family::Ipv6 => annotations.ipv6 = Some(addresses_of.address(*family)),
            }
        }
        object.calico = self.calico.is_some().then(|| annotations.into());
        object
    }

    /// The configuration, read as a source reads it.
    pub(crate) fn resources(&self) -> Resources {
        let mut resources = Resources { calico: self.calico.is_some(), ..Resources::default() };
        if let Some(values) = self.values {
            let values = json!({ "routeDistribution": {
                "enabled": values.enabled,
                "mode": if values.host_gateway { "host-gw" } else { "mesh" },
                "passwordSecret": if values.password { "mesh" } else { "" },
                "compat": if self.calico.is_some() { "calico" } else { "" },
            }});
            resources.extend(legacy::from_values(&values, "values.yaml").unwrap());
        }

        let mut objects = self.metallb_objects();
        objects.extend(self.calico_objects());
        if let Some(password) = self.secret {
            let secret = json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": { "name": "mesh", "namespace": NAMESPACE },
                "type": "kubernetes.io/basic-auth",
                "stringData": { "password": format!("password-{password}") },
            });
            resources.calico_secrets.0.insert((NAMESPACE.to_owned(), "mesh".to_owned()), secret_texts(&secret));
            objects.push(secret);
        }
        for object in objects {
            let kind = object["kind"].as_str().unwrap();
            resources.extend(ferrolb_config::read(kind, &object, UnknownFields::Refuse).unwrap());
        }
        resources
    }

    fn metallb_objects(&self) -> Vec<Value> {
        let mut objects = vec![metallb("IPAddressPool", "all", &json!({ "addresses": POOL }))];
        if let Some(spec) = &self.advertisement {
            objects.push(metallb("BGPAdvertisement", "all", spec));
        }
        if self.has_l2_advertisement {
            objects.push(metallb("L2Advertisement", "all", &json!({})));
        }

        for peer in &self.peers {
            let Some(name) = peer.name else { continue };
            let mut spec = json!({ "myASN": ASN, "peerASN": ROUTER_ASN, "peerAddress": peer.address });
            spec["dualStackAddressFamily"] = (self.families.len() == 2 && name.len() == 1).into();
            if let Some(vrf) = peer.vrf {
                spec["vrf"] = vrf.into();
            }
            if let Some(node) = peer.node {
                spec["nodeSelectors"] = json!([{ "matchLabels": { "kubernetes.io/hostname": node.to_string() } }]);
            }
            objects.push(metallb("BGPPeer", name, &spec));
        }

        for invalid in &self.invalid {
            let (kind, spec) = match invalid {
                Invalid::Pool => ("IPAddressPool", json!({ "addresses": ["198.51.100.128/25"] })),
                Invalid::Advertisement => ("BGPAdvertisement", json!({ "aggregationLength": 16 })),
                Invalid::Peer => ("BGPPeer", json!({ "myASN": ASN, "peerASN": ROUTER_ASN, "peerAddress": "10.0.255" })),
            };
            objects.push(metallb(kind, "invalid", &spec));
        }
        objects
    }

    fn calico_objects(&self) -> Vec<Value> {
        let Some(state) = &self.calico else { return Vec::new() };
        let mut configuration = json!({ "asNumber": ASN });
        if let Some(aggregation) = state.aggregation {
            configuration["serviceLoadBalancerIPs"] = json!(POOL.map(|network| json!({ "cidr": network })));
            configuration["serviceLoadBalancerAggregation"] = aggregation.into();
        }
        if state.password {
            configuration["nodeMeshPassword"] = json!({ "secretKeyRef": { "name": "mesh", "key": "password" } });
        }
        let mut objects = vec![calico("BGPConfiguration", "default", &configuration)];

        for (number, family) in self.families.iter().enumerate() {
            let network = Node(0).pod_network(*family);
            let pods = IpNet::new(network.addr(), network.prefix_len() - 8).unwrap().trunc();
            objects.push(calico("IPPool", &format!("pods-{number}"), &json!({ "cidr": pods })));
        }
        for (number, peer) in self.peers.iter().enumerate().filter(|(_, peer)| peer.name.is_none()) {
            let mut spec = json!({ "peerIP": peer.address, "asNumber": ROUTER_ASN });
            if let Some(node) = peer.node {
                spec["node"] = node.to_string().into();
            }
            objects.push(calico("BGPPeer", &format!("router-{number}"), &spec));
        }
        objects
    }
}

impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.calico, self.values) {
            (Some(Calico { with_bird: Some(nodes), .. }), _) => write!(f, "Calico with BIRD on [{}]", list(nodes))?,
            (Some(_), _) => f.write_str("Calico")?,
            (None, Some(Values { host_gateway: true, .. })) => f.write_str("host-gw")?,
            (None, _) => write!(f, "mesh with reflectors [{}]", list(&self.reflectors))?,
        }
        write!(f, ", {:?}, one InternalIP on [{}]", self.families, list(&self.with_one_address))
    }
}

// === impl StaleNode ===

impl StaleNode {
    /// An object with the addresses of a live node, with its pod networks, or with both.
    pub(crate) fn random(rng: &mut StdRng, live: Node) -> Self {
        let (addresses_of, networks_of) = *[(live, NO_MACHINE), (NO_MACHINE, live), (live, live)].choose(rng).unwrap();
        Self { name: ["a-stale", "z-stale"].choose(rng).unwrap(), addresses_of, networks_of }
    }
}

/// Each of the nodes with this probability.
pub(crate) fn some_of(rng: &mut StdRng, nodes: &BTreeSet<Node>, probability: f64) -> BTreeSet<Node> {
    nodes.iter().copied().filter(|_| rng.random_bool(probability)).collect()
}

/// The creation time of a Node, which is this many seconds younger than the cluster.
fn created(seconds: u8) -> Option<Timestamp> {
    Timestamp::from_second(seconds.into()).ok()
}

fn metallb(kind: &str, name: &str, spec: &Value) -> Value {
    let version = if kind == "BGPPeer" { "metallb.io/v1beta2" } else { "metallb.io/v1beta1" };
    json!({ "apiVersion": version, "kind": kind, "metadata": { "name": name, "namespace": NAMESPACE }, "spec": spec })
}

fn calico(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "crd.projectcalico.org/v1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}
