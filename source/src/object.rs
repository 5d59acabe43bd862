//! Services and nodes, reduced to the fields that ferrolb uses.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::net::IpAddr;
use std::slice;
use std::sync::Arc;

use ferrolb_api::{CONTROLLER, SmallMap, annotations};
use ferrolb_config::Labels;
use ferrolb_config::addresses::parse_ip;
use ipnet::IpNet;
use jiff::Timestamp;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;

use crate::calico::CalicoNode;
use crate::families::{Families, Family, FamilyPolicy};

/// Addresses of a Service, usually one.
pub type Addresses = SmallVec<IpAddr, 1>;

/// Namespace and name of a namespaced object; prints as `namespace/name`. Copies share the text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey {
    /// `metadata.namespace`.
    pub namespace: Arc<str>,
    /// `metadata.name`.
    pub name: Arc<str>,
}

impl ObjectKey {
    /// The key `namespace/name`.
    pub fn new(namespace: impl Into<Arc<str>>, name: impl Into<Arc<str>>) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }

    /// Returns the key with its namespace string shared with `other`, if the two namespaces are equal.
    pub(crate) fn sharing_namespace(mut self, other: Option<&Self>) -> Self {
        if let Some(other) = other.filter(|other| other.namespace == self.namespace) {
            self.namespace = Arc::clone(&other.namespace);
        }
        self
    }
}

/// `namespace/name`: keys of maps are strings in JSON.
impl Serialize for ObjectKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ObjectKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let (namespace, name) = text.split_once('/').ok_or_else(|| D::Error::custom("write namespace/name"))?;
        Ok(Self::new(namespace, name))
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// Age of an object. Objects with a creation time come first, the oldest first; the others follow in the order of their
/// positions.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Age {
    /// `metadata.creationTimestamp`.
    pub created: Option<Timestamp>,
    /// Position in a directory; `None`: from an API server.
    pub position: Option<Box<Position>>,
}

/// Position of an object in a directory of manifests. Prints as `file`, or `file, document 2`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    /// Path of the file. Copies share the text.
    pub file: Arc<str>,
    /// Number of the document in the file, from 0.
    pub document: usize,
    /// Number of the object in the document's list, from 0.
    pub item: usize,
}

impl Default for Position {
    fn default() -> Self {
        Self { file: Arc::from(""), document: 0, item: 0 }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.document {
            0 => f.write_str(&self.file),
            number => write!(f, "{}, document {}", self.file, number + 1),
        }
    }
}

impl Age {
    /// Age of an object without creation time.
    pub fn read_at(file: impl Into<Arc<str>>, document: usize, item: usize) -> Self {
        Self { created: None, position: Some(Box::new(Position { file: file.into(), document, item })) }
    }
}

impl Ord for Age {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |age: &Self| (age.created.is_none(), age.created);
        rank(self).cmp(&rank(other)).then_with(|| self.position.cmp(&other.position))
    }
}

impl PartialOrd for Age {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// `spec.externalTrafficPolicy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum TrafficPolicy {
    /// Nodes forward traffic to all endpoints.
    #[default]
    Cluster,
    /// Nodes forward traffic to their own endpoints only.
    Local,
}

/// Port of a Service. Services that share an address need different ones.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Port {
    /// `TCP`, `UDP` or `SCTP`.
    pub protocol: Cow<'static, str>,
    /// Port number.
    pub port: i32,
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.protocol, self.port)
    }
}

/// The names and protocols by which the ports of a Service match those of its EndpointSlices, such as `http/TCP dns/UDP`.
///
/// One text, which thousands of endpoints can share.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortNames(pub(crate) Arc<str>);

impl PortNames {
    pub(crate) fn new<'a>(ports: impl Iterator<Item = (Option<&'a str>, Option<&'a str>)>) -> Self {
        let names = ports.map(|(name, protocol)| format!("{}/{}", name.unwrap_or_default(), protocol.unwrap_or("TCP")));
        Self(names.collect::<Vec<_>>().join(" ").into())
    }

    /// The names, in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.split_whitespace()
    }

    /// Whether there is no name.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// UID and version of an object; empty without an API server.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    /// `metadata.uid`.
    pub uid: Box<str>,
    /// `metadata.resourceVersion`.
    pub resource_version: Box<str>,
}

/// A Service, as far as ferrolb uses it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of the Service")]
pub struct Service {
    /// UID and version.
    pub version: Version,
    /// Age: the older Service wins a conflict over an address.
    pub age: Age,
    /// `metadata.labels`.
    pub labels: Labels,
    /// `metadata.annotations` that are for load balancers.
    #[serde(serialize_with = "without_sharing_keys")]
    pub annotations: SmallMap,
    /// Whether `spec.type` is `LoadBalancer`.
    pub load_balancer: bool,
    /// `spec.loadBalancerClass`.
    pub class: Option<Box<str>>,
    /// `spec.loadBalancerIP`.
    pub requested_ip: Option<Box<str>>,
    /// `spec.clusterIPs` as written.
    pub cluster_ips: Addresses,
    /// Families of the cluster IPs; empty while there are none.
    pub cluster_families: Families,
    /// `spec.ipFamilies`.
    pub families: Families,
    /// `spec.ipFamilyPolicy`.
    pub family_policy: FamilyPolicy,
    /// `spec.externalTrafficPolicy`.
    pub traffic_policy: TrafficPolicy,
    /// `spec.selector`, only with traffic policy [`Local`](TrafficPolicy::Local).
    pub selector: SmallMap,
    /// `spec.ports`.
    pub ports: Box<[Port]>,
    /// Their names, in the same order; none if kube-proxy ignores the Service.
    #[serde(default, skip_serializing_if = "PortNames::is_empty")]
    pub port_names: PortNames,
    /// `spec.externalIPs`.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub external_ips: Box<[IpAddr]>,
    /// `status.loadBalancer.ingress[].ip`, in order.
    pub ingress: Addresses,
    /// Whether the ingress has more than addresses: names, modes or ports that another load balancer wrote.
    pub ingress_has_more: bool,
    /// Whether only some clients are admitted, by `spec.loadBalancerSourceRanges`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_source_ranges: bool,
    /// Whether `spec.sessionAffinity` is `ClientIP`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_session_affinity: bool,
    /// `metadata.finalizers` of a Service that is being deleted, with commas between them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited_finalizers: Option<Box<str>>,
    /// The field manager that wrote the status last, unless that is ferrolb's controller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_manager: Option<Box<str>>,
}

/// Writes annotations without the value of any that may be a sharing key, also under a misspelt name. Speakers only ask whether there is one.
fn without_sharing_keys<S: Serializer>(annotations: &SmallMap, serializer: S) -> Result<S::Ok, S::Error> {
    let is_secret = |key: &str| key.to_ascii_lowercase().contains("shar");
    serializer
        .collect_map(annotations.iter().map(|(key, value)| (key, if is_secret(key) { "(kept back)" } else { value })))
}

impl Service {
    /// Whether the Service is a load balancer of class `class` (`None`: without a class).
    pub fn is_ours(&self, class: Option<&str>) -> bool {
        self.load_balancer && self.class.as_deref() == class
    }

    /// Whether the Service's UDP flows are to survive a move; `None`: it has no annotation that says so.
    ///
    /// # Errors
    /// The value of its annotation, if that is neither `true` nor `false`.
    pub fn keeps_udp_flows(&self) -> Result<Option<bool>, &str> {
        let Some(value) = self.annotations.get(annotations::KEEP_UDP_FLOWS) else { return Ok(None) };
        value.trim().to_ascii_lowercase().parse().map(Some).or(Err(value))
    }
}

/// Meaning of missing cluster IPs: on an API server a Service still waits for them, in a directory nothing assigns them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterIps {
    /// Cluster IPs as written.
    AsWritten,
    /// Missing cluster IPs have the families that a dual-stack API server would choose.
    Defaulted,
}

impl Service {
    /// The used fields of a Service of the API.
    pub fn project(service: &core::Service, age: Age, cluster_ips: ClusterIps) -> Self {
        let nothing = core::ServiceSpec::default();
        let spec = service.spec.as_ref().unwrap_or(&nothing);
        let families: Families = spec.ip_families.iter().flatten().filter_map(|name| family(name)).collect();
        let family_policy = match spec.ip_family_policy.as_deref() {
            Some("PreferDualStack") => FamilyPolicy::PreferDualStack,
            Some("RequireDualStack") => FamilyPolicy::RequireDualStack,
            _ => FamilyPolicy::SingleStack,
        };
        let written: &[String] = match (spec.cluster_ips.as_deref(), &spec.cluster_ip) {
            (Some(list), _) if !list.is_empty() => list,
            (_, Some(ip)) if !ip.is_empty() => slice::from_ref(ip),
            _ => &[],
        };
        let own: Addresses = written.iter().filter_map(|ip| parse_ip(ip)).collect();
        let cluster_families = if written.is_empty() && cluster_ips == ClusterIps::Defaulted {
            defaulted(families, family_policy)
        } else {
            own.iter().copied().map(Family::of).collect()
        };
        let families = if families.is_empty() { cluster_families } else { families };
        let traffic_policy = match spec.external_traffic_policy.as_deref() {
            Some("Local") => TrafficPolicy::Local,
            _ => TrafficPolicy::Cluster,
        };
        let selector = spec.selector.as_ref().filter(|_| traffic_policy == TrafficPolicy::Local);
        let annotations = service.metadata.annotations.iter().flatten();
        let annotations = annotations.filter(|(key, _)| annotations::is_for_load_balancer(key));
        // kube-vip's cloud provider writes an address into its annotation and into `spec.loadBalancerIP`, which has effect here.
        let annotations = annotations.filter(|(key, value)| {
            !(annotations::is_of_another_product(key) && spec.load_balancer_ip.as_ref() == Some(*value))
        });
        let proxied = spec.ports.iter().flatten().filter(|_| is_for_kube_proxy(&service.metadata));
        Self {
            port_names: PortNames::new(proxied.map(|port| (port.name.as_deref(), port.protocol.as_deref()))),
            version: Version {
                uid: service.metadata.uid.as_deref().unwrap_or_default().into(),
                resource_version: service.metadata.resource_version.as_deref().unwrap_or_default().into(),
            },
            age,
            labels: service.metadata.labels.as_ref().map_or_default(Labels::from),
            annotations: annotations.map(|(key, value)| (key.as_str(), value.as_str())).collect(),
            load_balancer: spec.type_.as_deref() == Some("LoadBalancer"),
            class: spec.load_balancer_class.as_deref().map(Box::from),
            requested_ip: spec.load_balancer_ip.as_deref().filter(|ip| !ip.is_empty()).map(Box::from),
            cluster_ips: own,
            cluster_families,
            families,
            family_policy,
            traffic_policy,
            selector: selector.map_or_default(SmallMap::from),
            ports: spec.ports.as_deref().unwrap_or_default().iter().map(port).collect(),
            external_ips: spec.external_ips.iter().flatten().filter_map(|ip| parse_ip(ip)).collect(),
            ingress: service.status.as_ref().map_or_default(ingress),
            ingress_has_more: service.status.as_ref().is_some_and(has_more),
            has_session_affinity: spec.session_affinity.as_deref() == Some("ClientIP"),
            has_source_ranges: spec.load_balancer_source_ranges.as_ref().is_some_and(|ranges| !ranges.is_empty()),
            awaited_finalizers: awaited_finalizers(&service.metadata),
            status_manager: status_manager(&service.metadata),
        }
    }
}

fn awaited_finalizers(metadata: &ObjectMeta) -> Option<Box<str>> {
    metadata.deletion_timestamp.as_ref()?;
    Some(metadata.finalizers.as_deref().unwrap_or_default().join(", ").into())
}

/// The times of `managedFields` have whole seconds. Of two writes in one second, that of the other program counts.
fn status_manager(metadata: &ObjectMeta) -> Option<Box<str>> {
    let of_status = metadata.managed_fields.iter().flatten().filter(|it| it.subresource.as_deref() == Some("status"));
    let last = of_status.max_by_key(|entry| (&entry.time, entry.manager.as_deref() != Some(CONTROLLER)))?;
    last.manager.as_deref().filter(|manager| *manager != CONTROLLER).map(Box::from)
}

/// Whether kube-proxy watches a Service or an EndpointSlice (`ProxyServer.Run` in `cmd/kube-proxy/app/server.go`).
pub(crate) fn is_for_kube_proxy(metadata: &ObjectMeta) -> bool {
    let ignored = ["service.kubernetes.io/service-proxy-name", "service.kubernetes.io/headless"];
    metadata.labels.iter().flatten().all(|(label, _)| !ignored.contains(&label.as_str()))
}

fn is_empty(list: &[IpAddr]) -> bool {
    list.is_empty()
}

fn port(port: &core::ServicePort) -> Port {
    let protocol = match port.protocol.as_deref() {
        None | Some("TCP") => Cow::Borrowed("TCP"),
        Some("UDP") => Cow::Borrowed("UDP"),
        Some(other) => Cow::Owned(other.to_owned()),
    };
    Port { protocol, port: port.port }
}

/// Addresses in the status of a Service, without names.
pub fn ingress(status: &core::ServiceStatus) -> Addresses {
    entries(status).iter().filter_map(|ingress| parse_ip(ingress.ip.as_ref()?)).collect()
}

/// Whether any ingress entry is more than a plain address. The API server itself adds the mode `VIP` to every address.
fn has_more(status: &core::ServiceStatus) -> bool {
    entries(status).iter().any(|entry| {
        entry.ip.as_deref().and_then(parse_ip).is_none()
            || entry.hostname.as_ref().is_some_and(|name| !name.is_empty())
            || entry.ip_mode.as_ref().is_some_and(|mode| mode != "VIP")
            || entry.ports.as_ref().is_some_and(|ports| !ports.is_empty())
    })
}

fn entries(status: &core::ServiceStatus) -> &[core::LoadBalancerIngress] {
    status.load_balancer.as_ref().and_then(|balancer| balancer.ingress.as_deref()).unwrap_or_default()
}

fn family(name: &str) -> Option<Family> {
    match name {
        "IPv4" => Some(Family::V4),
        "IPv6" => Some(Family::V6),
        _ => None,
    }
}

fn defaulted(families: Families, policy: FamilyPolicy) -> Families {
    let first = families.first().copied().unwrap_or(Family::V4);
    match (policy, families.len()) {
        (FamilyPolicy::SingleStack, _) | (FamilyPolicy::PreferDualStack, 1) => Families::only(first),
        (FamilyPolicy::RequireDualStack | FamilyPolicy::PreferDualStack, _) => Families::both(first),
    }
}

/// Keys and effects of the taints that mark a departing or departed node. Other taints only control which pods may run there.
const DRAIN_TAINTS: [(&str, &str); 4] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/out-of-service", "NoExecute"),
    // The cluster autoscaler's; kube-proxy's health check fails with it, too.
    ("ToBeDeletedByClusterAutoscaler", "NoSchedule"),
];

/// A Node, as far as ferrolb uses it.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Node {
    /// `metadata.labels`.
    pub labels: Labels,
    /// `status.addresses` of type `InternalIP`, in order.
    pub internal_ips: Vec<IpAddr>,
    /// `status.addresses` of other types, such as `ExternalIP`, in order. Host names are skipped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_ips: Vec<IpAddr>,
    /// `spec.podCIDRs`, or `spec.podCIDR` where there is only that.
    pub pod_cidrs: Vec<IpNet>,
    /// Whether the condition `NetworkUnavailable` is true.
    pub network_unavailable: bool,
    /// Whether the node is draining: cordoned (`spec.unschedulable`), or tainted as a departing node.
    pub drained: bool,
    /// Whether the condition `Ready` is true; `None`: the Node has no such condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<bool>,
    /// `metadata.creationTimestamp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<Timestamp>,
    /// Whether `status.nodeInfo.containerRuntimeVersion` names containerd.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_containerd: bool,
    /// The node's BGP properties from Calico's annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calico: Option<Box<CalicoNode>>,
}

impl Node {
    /// All addresses of the node that its Node object names.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.internal_ips.iter().chain(&self.other_ips).copied()
    }

    /// The used fields of a Node of the API.
    pub fn project(node: &core::Node) -> Self {
        let status = node.status.clone().unwrap_or_default();
        let addresses = status.addresses.unwrap_or_default();
        let (internal, others): (Vec<_>, Vec<_>) = addresses.iter().partition(|address| address.type_ == "InternalIP");
        let ips =
            |addresses: Vec<&core::NodeAddress>| addresses.iter().filter_map(|it| parse_ip(&it.address)).collect();
        let conditions = status.conditions.unwrap_or_default();
        let spec = node.spec.as_ref();
        let cidrs = spec.and_then(|spec| spec.pod_cidrs.as_deref()).filter(|list| !list.is_empty());
        let cidrs = cidrs.or_else(|| spec.and_then(|spec| spec.pod_cidr.as_ref()).map(slice::from_ref));
        Self {
            labels: node.metadata.labels.as_ref().map_or_default(Labels::from),
            internal_ips: ips(internal),
            other_ips: ips(others),
            pod_cidrs: cidrs.into_iter().flatten().filter_map(|cidr| cidr.parse().ok()).collect(),
            has_containerd: status
                .node_info
                .is_some_and(|info| info.container_runtime_version.starts_with("containerd:")),
            network_unavailable: conditions.iter().any(|c| c.type_ == "NetworkUnavailable" && c.status == "True"),
            drained: spec.is_some_and(|spec| {
                let mut taints = spec.taints.iter().flatten();
                spec.unschedulable == Some(true)
                    || taints.any(|taint| DRAIN_TAINTS.contains(&(&*taint.key, &*taint.effect)))
            }),
            ready: conditions.iter().find(|c| c.type_ == "Ready").map(|ready| ready.status == "True"),
            created: node.metadata.creation_timestamp.as_ref().map(|time| time.0),
            calico: CalicoNode::of(node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(yaml: &str, cluster_ips: ClusterIps) -> Service {
        Service::project(&serde_yaml::from_str(yaml).unwrap(), Age::default(), cluster_ips)
    }

    #[test]
    fn families_come_from_the_cluster_ips() {
        let dual = service("spec: {clusterIPs: [fd00::1, 10.0.0.1]}", ClusterIps::AsWritten);
        assert_eq!(*dual.cluster_families, [Family::V6, Family::V4]);
        assert_eq!(*dual.families, [Family::V6, Family::V4]);
        let old = service("spec: {clusterIP: 10.0.0.1}", ClusterIps::AsWritten);
        assert_eq!(*old.cluster_families, [Family::V4]);
        assert!(service("spec: {clusterIP: None}", ClusterIps::Defaulted).cluster_families.is_empty());
    }

    #[test]
    fn without_an_api_server_open_cluster_ips_are_what_it_would_choose() {
        let families = |yaml: &str| service(yaml, ClusterIps::Defaulted).cluster_families;
        assert_eq!(*families("spec: {type: LoadBalancer}"), [Family::V4]);
        assert_eq!(*families("spec: {ipFamilies: [IPv6]}"), [Family::V6]);
        assert_eq!(*families("spec: {ipFamilyPolicy: RequireDualStack}"), [Family::V4, Family::V6]);
        assert!(service("spec: {type: LoadBalancer}", ClusterIps::AsWritten).cluster_families.is_empty());
    }

    #[test]
    fn a_node_is_drained_when_it_is_cordoned_or_goes_and_not_when_it_is_dedicated() {
        for (spec, drained) in [
            ("{}", false),
            ("{unschedulable: true}", true),
            ("{taints: [{key: a, effect: NoSchedule}]}", false),
            ("{taints: [{key: node-role.kubernetes.io/infra, value: reserved, effect: NoExecute}]}", false),
            ("{taints: [{key: CriticalAddonsOnly, value: 'true', effect: NoExecute}]}", false),
            (
                "{taints: [{key: a, effect: NoSchedule}, {key: node.kubernetes.io/out-of-service, effect: NoExecute}]}",
                true,
            ),
            ("{taints: [{key: node.kubernetes.io/unreachable, effect: NoExecute}]}", true),
            ("{taints: [{key: ToBeDeletedByClusterAutoscaler, effect: NoSchedule}]}", true),
        ] {
            let node: core::Node = serde_yaml::from_str(&format!("spec: {spec}")).unwrap();
            assert_eq!(Node::project(&node).drained, drained, "{spec}");
        }
    }

    #[test]
    fn dated_objects_come_before_undated_ones() {
        let age = |created: Option<&str>, file: &str| Age {
            created: created.map(|text| text.parse().unwrap()),
            position: Age::read_at(file, 0, 0).position,
        };
        let mut ages = [
            age(None, "a"),
            age(Some("2026-01-02T00:00:00Z"), "b"),
            age(Some("2026-01-01T00:00:00Z"), "c"),
            age(None, "0"),
        ];
        ages.sort();
        assert_eq!(ages.map(|age| age.position.unwrap().file.to_string()), ["c", "b", "0", "a"]);
    }
}
