//! The Services of an ordinary cluster, as the background of chaos runs and of the shared test cluster. None is a reason to blame a node.

use std::net::IpAddr;

use serde_json::{Value, json};

use crate::layout::{BACKEND_PORT, Family, Layout};

/// Their namespace.
pub const NAMESPACE: &str = "ordinary";

/// Each Service's name, its backends, and what its `spec` has beyond one port 80.
const SERVICES: [(&str, Backends, &str); 10] = [
    ("unused-port", Backends::Pods, UNUSED_PORT),
    ("no-pod", Backends::None, ""),
    ("one-pod", Backends::OnePod, ""),
    ("host-network", Backends::HostNetwork, ""),
    ("outside", Backends::Outside, ""),
    ("source-ranges", Backends::Pods, "loadBalancerSourceRanges: [10.10.0.100/32, 'fd00:10:10::100/128']"),
    ("affinity", Backends::Pods, "sessionAffinity: ClientIP"),
    ("shared-a", Backends::Pods, ""),
    ("shared-b", Backends::Pods, "ports: [{name: http, port: 81, targetPort: http}]"),
    ("local", Backends::Pods, "externalTrafficPolicy: Local"),
];
const UNUSED_PORT: &str =
    "ports: [{name: http, port: 80, targetPort: http}, {name: metrics, port: 9100, targetPort: metrics}]";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Backends {
    None,
    /// A pod on each node.
    Pods,
    /// That of `node-1`.
    OnePod,
    /// A pod in the network of `node-1`.
    HostNetwork,
    /// The gateway.
    Outside,
}

/// The manifests for a cluster, with pods.
pub fn with_pods(layout: &Layout) -> String {
    let mut objects = services(layout);
    objects.extend(endpoint_slices(layout, "outside", Backends::Outside));
    objects.extend([Backends::Pods, Backends::OnePod, Backends::HostNetwork].map(daemon_set));
    json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string()
}

/// The manifests for a lab, with the EndpointSlices that Kubernetes would write.
pub(crate) fn with_endpoints(layout: &Layout) -> String {
    let mut objects = services(layout);
    for (name, backends, _) in SERVICES {
        objects.extend(endpoint_slices(layout, name, backends));
    }
    json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string()
}

/// The names of the Services that have pods.
pub fn served() -> impl Iterator<Item = &'static str> {
    let served =
        SERVICES.into_iter().filter(|(_, backends, _)| !matches!(backends, Backends::None | Backends::Outside));
    served.map(|(name, ..)| name)
}

/// Whether `namespace/name` is one of these Services.
pub(crate) fn contains(service: &str) -> bool {
    service.split('/').next() == Some(NAMESPACE)
}

impl Backends {
    /// The label `app` of the pods.
    const fn app(self) -> Option<&'static str> {
        match self {
            Self::None => Some("absent"),
            Self::Pods => Some("pods"),
            Self::OnePod => Some("one-pod"),
            Self::HostNetwork => Some("host-network"),
            Self::Outside => None,
        }
    }

    /// The addresses in a lab, with their nodes.
    fn endpoints(self, layout: &Layout) -> Vec<(IpAddr, Option<&str>)> {
        let nodes = match self {
            Self::None => 0,
            Self::Pods => usize::MAX,
            Self::OnePod | Self::HostNetwork => 1,
            Self::Outside => return layout.gateways().iter().map(|address| (*address, None)).collect(),
        };

        let mut endpoints = Vec::new();
        for node in layout.nodes().take(nodes) {
            let addresses = match &node.pod {
                Some(pod) if self != Self::HostNetwork => &pod.addresses,
                _ => &node.addresses,
            };
            endpoints.extend(addresses.iter().map(|address| (*address, Some(node.node_name()))));
        }
        endpoints
    }
}

fn services(layout: &Layout) -> Vec<Value> {
    let policy = if layout.family() == Family::Dual { "RequireDualStack" } else { "SingleStack" };
    let mut objects = vec![json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } })];
    for (name, backends, more) in SERVICES {
        let mut spec: serde_json::Map<String, Value> = serde_yaml::from_str(more).unwrap_or_default();
        spec.entry("ports").or_insert(json!([{ "name": "http", "port": 80, "targetPort": "http" }]));
        spec.insert("type".into(), json!("LoadBalancer"));
        spec.insert("ipFamilies".into(), json!(layout.family().of("IPv4", "IPv6")));
        spec.insert("ipFamilyPolicy".into(), json!(policy));
        if let Some(app) = backends.app() {
            spec.insert("selector".into(), json!({ "app": app }));
        }

        let annotations =
            if name.starts_with("shared") { json!({ "metallb.io/allow-shared-ip": NAMESPACE }) } else { json!({}) };
        let metadata = json!({ "name": name, "namespace": NAMESPACE, "annotations": annotations });
        objects.push(json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec }));
    }
    objects
}

fn endpoint_slices(layout: &Layout, service: &str, backends: Backends) -> Vec<Value> {
    let mut slices = Vec::new();
    for family in layout.family().of("IPv4", "IPv6") {
        let mut endpoints = Vec::new();
        for (address, node) in backends.endpoints(layout) {
            if address.is_ipv4() == (family == "IPv4") {
                endpoints.push(json!({ "addresses": [address], "nodeName": node }));
            }
        }

        let name = format!("{service}-{family}").to_lowercase();
        slices.push(json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": { "name": name, "namespace": NAMESPACE, "labels": { "kubernetes.io/service-name": service } },
            "addressType": family, "ports": [{ "name": "http", "port": BACKEND_PORT }], "endpoints": endpoints,
        }));
    }
    slices
}

fn daemon_set(backends: Backends) -> Value {
    let labels = json!({ "app": backends.app() });
    let nodes = if backends == Backends::Pods { json!({}) } else { json!({ "kubernetes.io/hostname": "node-1" }) };
    let container = json!({
        "name": "backend", "image": "ferrolb-lab:latest", "imagePullPolicy": "Never",
        "command": ["lab", "backend", "--listen", format!("[::]:{BACKEND_PORT}"), "--answer", NAMESPACE],
        "ports": [{ "name": "http", "containerPort": BACKEND_PORT }], "resources": { "requests": { "cpu": "50m" } },
    });
    let pod = json!({
        "hostNetwork": backends == Backends::HostNetwork, "nodeSelector": nodes, "terminationGracePeriodSeconds": 0,
        "containers": [container],
    });
    json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": { "name": backends.app(), "namespace": NAMESPACE },
        "spec": { "selector": { "matchLabels": labels }, "template": { "metadata": { "labels": labels }, "spec": pod } },
    })
}
