//! The endpoints that the kube-proxy of a node chooses among. This follows `CategorizeEndpoints` in Kubernetes' `pkg/proxy/topology.go`,
//! and a test on the cluster compares it with the rules of the real kube-proxy.

use std::collections::BTreeMap;

use crate::cluster::Cluster;
use crate::endpoint::{Endpoint, TopologyHints};
use crate::families::Family;
use crate::object::TrafficPolicy;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The endpoints that kube-proxy chooses among, by family and [name of the port](crate::PortNames). A port without any is left out.
pub type Choices<'a> = BTreeMap<(Family, &'a str), Vec<&'a Endpoint>>;

/// The kube-proxy of one node.
#[derive(Debug, Clone, Copy)]
pub struct KubeProxy<'a> {
    node: &'a str,
    zone: Option<&'a str>,
}

impl<'a> KubeProxy<'a> {
    /// The kube-proxy of the node with this name.
    pub fn on(cluster: &'a Cluster, node: &'a str) -> Self {
        Self { node, zone: cluster.nodes.get(node).and_then(|object| object.labels.get(ZONE_LABEL)) }
    }

    /// The choices among the endpoints of a Service, for traffic with this policy. The endpoints of a slice without ports count as
    /// those of a port with an empty name, which no Service has.
    pub fn choices(self, endpoints: &[Endpoint], policy: TrafficPolicy) -> Choices<'_> {
        let mut choices = Choices::new();
        for endpoint in endpoints.iter().filter(|endpoint| endpoint.usable) {
            let Some(family) = endpoint.family else { continue };
            if policy == TrafficPolicy::Cluster || endpoint.node.as_deref() == Some(self.node) {
                for port in endpoint.ports.iter().chain(endpoint.ports.is_empty().then_some("")) {
                    choices.entry((family, port)).or_default().push(endpoint);
                }
            }
        }

        for of_port in choices.values_mut() {
            // Terminating endpoints serve only where none is ready, and then their hints do not count.
            if of_port.iter().all(|endpoint| endpoint.terminating) {
                continue;
            }
            of_port.retain(|endpoint| !endpoint.terminating);

            if policy == TrafficPolicy::Cluster && !keep_hinted(of_port, |hints| &hints.nodes, Some(self.node)) {
                keep_hinted(of_port, |hints| &hints.zones, self.zone);
            }
        }
        choices
    }
}

/// Keeps the endpoints whose hints of one kind name `own`, and returns whether it has. Hints count only if every endpoint has some, and
/// one names `own`.
fn keep_hinted(ready: &mut Vec<&Endpoint>, kind: fn(&TopologyHints) -> &[String], own: Option<&str>) -> bool {
    let has_hints = |endpoint: &&Endpoint| endpoint.hints.as_deref().is_some_and(|hints| !kind(hints).is_empty());
    let is_own = |endpoint: &&Endpoint| {
        let names = endpoint.hints.as_deref().map_or_default(kind);
        names.iter().any(|name| Some(name.as_str()) == own)
    };

    let do_hints_count = ready.iter().all(has_hints) && ready.iter().any(is_own);
    if do_hints_count {
        ready.retain(is_own);
    }
    do_hints_count
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::project_endpoints;

    /// The positions of the endpoints that the node `a` in the zone `one` chooses among.
    fn chosen(endpoints: &[&str], policy: TrafficPolicy) -> Vec<usize> {
        let listed: Vec<String> =
            endpoints.iter().enumerate().map(|(at, more)| format!("{{addresses: [10.0.0.{at}], {more}}}")).collect();
        let text = format!(
            "{{metadata: {{labels: {{kubernetes.io/service-name: web}}}}, addressType: IPv4, ports: [{{port: 80}}], endpoints: [{}]}}",
            listed.join(",")
        );
        let (_, all) = project_endpoints(&serde_yaml::from_str(&text).unwrap()).unwrap();
        let choices = KubeProxy { node: "a", zone: Some("one") }.choices(&all, policy);
        let choices = choices.get(&(Family::V4, "/TCP")).cloned().unwrap_or_default();
        (0..all.len()).filter(|at| choices.contains(&&all[*at])).collect()
    }

    const NEAR: &str = "nodeName: b, hints: {forZones: [{name: one}], forNodes: [{name: b}]}";
    const FAR: &str = "nodeName: c, hints: {forZones: [{name: two}], forNodes: [{name: c}]}";
    const OWN: &str = "nodeName: a, hints: {forZones: [{name: one}], forNodes: [{name: a}]}";
    const TERMINATING: &str = "nodeName: a, conditions: {ready: false, serving: true, terminating: true}";

    #[test]
    fn hints_count_if_all_ready_endpoints_have_them_and_one_is_for_this_node_or_zone() {
        for (endpoints, expected) in [
            (&[NEAR, FAR, OWN][..], &[2][..]),
            (&[NEAR, FAR, TERMINATING], &[0]),
            (&[FAR, FAR], &[0, 1]),
            (&[NEAR, FAR, "nodeName: c"], &[0, 1, 2]),
            (&[TERMINATING, "conditions: {ready: false}"], &[0]),
        ] {
            assert_eq!(chosen(endpoints, TrafficPolicy::Cluster), expected, "{endpoints:?}");
        }
    }

    #[test]
    fn with_the_policy_local_a_terminating_pod_serves_while_the_node_has_no_ready_one() {
        for (endpoints, expected) in [(&[NEAR, TERMINATING][..], &[1][..]), (&[OWN, TERMINATING], &[0]), (&[NEAR], &[])]
        {
            assert_eq!(chosen(endpoints, TrafficPolicy::Local), expected, "{endpoints:?}");
        }
    }
}
