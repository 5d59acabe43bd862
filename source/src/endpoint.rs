//! EndpointSlices, reduced to the fields that ferrolb uses.

use std::net::IpAddr;
use std::num::NonZeroU64;
use std::sync::Arc;

use ferrolb_config::addresses::parse_ip;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde::{Deserialize, Serialize};

use crate::families::Family;
use crate::object::{ObjectKey, PortNames, is_for_kube_proxy};

/// An endpoint of a Service, as far as ferrolb uses it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Endpoint {
    /// Node of the endpoint. Copies share the text.
    pub node: Option<Arc<str>>,
    /// Whether the endpoint is ready, or terminating and still serving.
    pub usable: bool,
    /// Whether the endpoint is usable only because it still serves while it terminates.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub terminating: bool,
    /// Family of the addresses; `None`: they are names.
    pub family: Option<Family>,
    /// The first address, which identifies an endpoint across slices. Records up to 0.3.0 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The hash of the address in those records. A replay must be able to write their lines again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<NonZeroU64>,
    /// The ports for which kube-proxy uses the endpoint. A named `targetPort` that the pod does not declare is missing.
    #[serde(default, skip_serializing_if = "PortNames::is_empty")]
    pub ports: PortNames,
    /// The nodes whose kube-proxy should prefer the endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hints: Option<Arc<TopologyHints>>,
}

/// The `hints` of an endpoint, which follow from the Service's `trafficDistribution` or `topology-mode`.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TopologyHints {
    /// The names in `forNodes`.
    pub nodes: Vec<String>,
    /// The names in `forZones`.
    pub zones: Vec<String>,
}

impl Endpoint {
    /// The number of pods behind some endpoints. A dual-stack pod has an endpoint in each family.
    pub fn count_pods<'a>(endpoints: impl Iterator<Item = &'a Self>) -> usize {
        let (ipv6, others): (Vec<_>, Vec<_>) = endpoints.partition(|endpoint| endpoint.family == Some(Family::V6));
        ipv6.len().max(others.len())
    }

    /// Whether the endpoint is usable for one of the [`PortNames`] of its Service.
    pub fn serves(&self, port: &str) -> bool {
        self.usable && self.ports.iter().any(|own| own == port)
    }
}

/// Adds the endpoints of another slice of a Service. While Kubernetes rearranges slices, and where each port has a slice, an
/// endpoint appears in several; it counts once, and as ready if it is ready in any.
pub(crate) fn merge_endpoints(endpoints: &mut Vec<Endpoint>, more: &[Endpoint]) {
    endpoints.extend_from_slice(more);
    endpoints.sort_by_key(|endpoint| (endpoint.address, !endpoint.usable, endpoint.terminating));
    endpoints.dedup_by(|next, first| {
        let is_same = next.address == first.address && first.address.is_some();
        if is_same && next.usable && next.ports != first.ports {
            first.ports = PortNames(format!("{} {}", first.ports.0, next.ports.0).into());
        }
        is_same
    });
}

/// The Service that an EndpointSlice belongs to, and its endpoints.
pub fn project_endpoints(slice: &EndpointSlice) -> Option<(ObjectKey, Vec<Endpoint>)> {
    let service = slice.metadata.labels.as_ref()?.get("kubernetes.io/service-name")?;
    let namespace = slice.metadata.namespace.as_deref().unwrap_or("default");
    let is_proxied = is_for_kube_proxy(&slice.metadata) && slice.address_type != "FQDN";
    let ports = slice.ports.iter().flatten().filter(|port| is_proxied && port.port.is_some());
    let ports = PortNames::new(ports.map(|port| (port.name.as_deref(), port.protocol.as_deref())));

    let endpoints = slice.endpoints.iter().map(|endpoint| {
        let conditions = endpoint.conditions.as_ref();
        let ready = conditions.and_then(|conditions| conditions.ready).unwrap_or(true);
        let serving = conditions.and_then(|conditions| conditions.serving).unwrap_or(false);
        let address = endpoint.addresses.iter().find_map(|address| parse_ip(address));
        Endpoint {
            node: endpoint.node_name.as_deref().map(Arc::from),
            usable: ready || serving,
            terminating: serving && !ready,
            family: address.map(Family::of),
            address,
            hash: None,
            ports: ports.clone(),
            hints: endpoint.hints.as_ref().map(|hints| {
                let nodes = hints.for_nodes.iter().flatten().map(|node| node.name.clone()).collect();
                let zones = hints.for_zones.iter().flatten().map(|zone| zone.name.clone()).collect();
                Arc::new(TopologyHints { nodes, zones })
            }),
        }
    });
    Some((ObjectKey::new(namespace, service.as_str()), endpoints.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminating_endpoints_that_still_serve_are_usable() {
        let slice: EndpointSlice = serde_yaml::from_str(
            "{metadata: {namespace: a, name: x, labels: {kubernetes.io/service-name: web}}, addressType: IPv4, endpoints: [\
               {addresses: [10.0.0.1]}, {addresses: [10.0.0.2], conditions: {ready: false}}, \
               {addresses: [10.0.0.3], conditions: {ready: false, serving: true, terminating: true}}]}",
        )
        .unwrap();
        let (key, endpoints) = project_endpoints(&slice).unwrap();
        assert_eq!(key, ObjectKey::new("a", "web"));
        assert_eq!(endpoints.iter().map(|e| e.usable).collect::<Vec<_>>(), [true, false, true]);
    }

    #[test]
    fn an_endpoint_in_two_slices_is_one_and_ready_if_it_is_ready_in_one() {
        let read = |endpoints: &str| {
            let text = format!(
                "{{metadata: {{name: x, labels: {{kubernetes.io/service-name: web}}}}, addressType: IPv4, endpoints: [{endpoints}]}}"
            );
            project_endpoints(&serde_yaml::from_str(&text).unwrap()).unwrap().1
        };
        let mut all = read("{addresses: [10.0.0.1], conditions: {ready: false}}, {addresses: [10.0.0.2]}");
        merge_endpoints(&mut all, &read("{addresses: [10.0.0.1]}, {addresses: [10.0.0.3]}"));
        assert_eq!(all.iter().map(|endpoint| endpoint.usable).collect::<Vec<_>>(), [true; 3]);
    }

    #[test]
    fn an_endpoint_serves_the_ports_of_all_its_slices_that_kube_proxy_reads() {
        let mut all = Vec::new();
        for (label, ports) in [
            ("a", "{port: 80}, {name: open}"),
            ("b", "{name: dns, protocol: UDP, port: 53}"),
            ("service.kubernetes.io/headless", "{name: dns, port: 53}"),
        ] {
            let text = format!(
                "{{metadata: {{labels: {{kubernetes.io/service-name: web, {label}: ''}}}}, addressType: IPv4, \
                 ports: [{ports}], endpoints: [{{addresses: [10.0.0.1]}}]}}"
            );
            merge_endpoints(&mut all, &project_endpoints(&serde_yaml::from_str(&text).unwrap()).unwrap().1);
        }
        assert_eq!(
            ["/TCP", "dns/UDP", "dns/TCP", "open/TCP"].map(|port| all[0].serves(port)),
            [true, true, false, false]
        );
    }
}
