//! `routeDistribution` of the Helm values: how the nodes reach the pods of other nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::bgp::{Password, Peer, secret_password};
use crate::problem::{ObjectRef, Problem};
use crate::resource::unique;
use crate::resources::Resources;
use crate::route_distribution_spec::{PodNetworkSpec, RouteDistributionSpec, RouteMode};
use crate::selector_parser::{check_key, check_value};
use crate::selectors::Labels;

/// Label of the route reflectors, unless the values have a selector. Its value does not matter.
const REFLECTOR_LABEL: &str = "ferrolb.io/route-reflector";

/// Maximum number of prefixes of an address family that a node may advertise to another.
const MAX_PREFIXES: u32 = 10_000;

/// The checked `routeDistribution`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteDistribution {
    /// How routes are distributed.
    pub mode: RouteMode,
    /// The rest of the pod network; `None`: another program provides it.
    pub pod_network: Option<PodNetworkSpec>,
    /// Whether the values say `podNetwork.enabled: false`. Values that are missing remove no pod network.
    pub pod_network_disabled: bool,
    asn: u32,
    port: u16,
    password: Password,
    /// The labels that route reflectors have; empty: [`REFLECTOR_LABEL`].
    reflectors: BTreeMap<String, String>,
    /// The object with the values.
    pub(crate) object: ObjectRef,
}

// === impl RouteDistribution ===

impl RouteDistribution {
    /// The BGP peer for the node at `address`, as seen from this node at `source`; `dual_stack`: the session carries
    /// both families.
    pub fn peer(&self, address: IpAddr, source: IpAddr, dual_stack: bool) -> Peer {
        let mut peer = Peer::for_pod_routes(address, self.port, self.asn, self.asn);
        // The other node identifies this one by its source address.
        peer.source_address = Some(source);
        peer.connect_retry = Some(Peer::NODE_CONNECT_RETRY);
        peer.password = self.password.clone();
        peer.dual_stack = dual_stack;
        peer.options.maximum_prefixes = Some(MAX_PREFIXES);
        peer
    }

    /// Whether a node with these labels is a route reflector (RFC 4456).
    pub fn is_reflector(&self, labels: &Labels) -> bool {
        if self.reflectors.is_empty() {
            return labels.contains_key(REFLECTOR_LABEL);
        }
        self.reflectors.iter().all(|(key, value)| labels.get(key) == Some(value.as_str()))
    }

    /// TCP port on which the nodes accept each other's sessions.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Whether the nodes form a BGP mesh: the mode is `mesh`, and a configured password is available.
    pub fn has_mesh(&self) -> bool {
        self.mode == RouteMode::Mesh && !self.lacks_password()
    }

    /// Whether the mesh has no sessions only because its password is missing.
    pub fn lacks_password(&self) -> bool {
        self.mode == RouteMode::Mesh && matches!(self.password, Password::Missing(_))
    }

    /// Keeps the sessions of `before` as they are, with or without a password, while the Secret is missing.
    pub(crate) fn keep_password(&mut self, before: &Self) {
        if self.lacks_password() && before.has_mesh() {
            self.password = before.password.clone();
        }
    }

    /// Keeps the pod network of `before` while the values say nothing about it.
    pub(crate) fn keep_pod_network(&mut self, before: &Self) {
        if self.pod_network.is_none() && !self.pod_network_disabled {
            self.pod_network.clone_from(&before.pod_network);
        }
    }
}

/// Checks the `routeDistribution`, of which there may be only one.
pub(crate) fn parse(resources: &Resources, problems: &mut Vec<Problem>) -> Option<RouteDistribution> {
    let resource = *unique(&resources.route_distribution, problems).first()?;
    let RouteDistributionSpec {
        mode,
        as_number,
        port,
        ref password_secret,
        ref reflector_node_selector,
        ref pod_network,
        pod_network_disabled,
        ..
    } = resource.spec;
    for (key, value) in reflector_node_selector {
        let field = format!("reflectorNodeSelector[{key}]");
        check_key(&resource.origin, &field, key, problems);
        check_value(&resource.origin, &field, value, problems);
    }
    let reflectors = reflector_node_selector.clone();

    let password = match &**password_secret {
        "" => Password::None,
        name => secret_password(name, &resources.secrets).unwrap_or_else(|error| {
            let message = error.to_string();
            problems.push(resource.origin.problem("passwordSecret", name, &*message).missing_requirement(&*message));
            Password::Missing(name.to_owned())
        }),
    };
    Some(RouteDistribution {
        mode,
        pod_network: pod_network.clone(),
        pod_network_disabled,
        asn: as_number,
        port,
        password,
        reflectors,
        object: resource.origin.object.clone(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::legacy::from_values;

    fn parsed(values: &Value) -> (Option<RouteDistribution>, Vec<String>) {
        let resources = match from_values(values, "values.yaml") {
            Ok(resources) => resources,
            Err(problems) => return (None, problems.iter().map(ToString::to_string).collect()),
        };
        let crate::ParseResult { config, problems } = crate::parse(&resources);
        (config.route_distribution, problems.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn one_line_of_values_is_a_mesh_of_all_nodes() {
        let (found, problems) = parsed(&json!({ "routeDistribution": { "enabled": true } }));
        let found = found.unwrap();
        assert!(found.has_mesh() && problems.is_empty(), "{problems:?}");
        let peer = found.peer("10.0.0.2".parse().unwrap(), "10.0.0.1".parse().unwrap(), true);
        assert_eq!((&*peer.name, peer.my_asn, peer.port), ("10.0.0.2", 64_512, 179));
        assert!(peer.is_internal() && peer.carries_ipv4() && peer.carries_ipv6() && peer.graceful_restart);
        assert_eq!(parsed(&json!({ "routeDistribution": { "enabled": false, "mode": "mesh" } })), (None, vec![]));
        let other = json!({ "routeDistribution": { "enabled": true, "port": 1179, "asNumber": 4_200_000_000_u32 } });
        let peer = parsed(&other).0.unwrap().peer("fd00::2".parse().unwrap(), "fd00::1".parse().unwrap(), false);
        assert_eq!((&*peer.name, peer.my_asn), ("[fd00::2]:1179", 4_200_000_000));
    }

    #[test]
    fn what_is_wrong_is_named_with_what_would_be_right() {
        for (values, expected) in [
            (json!({ "enabled": true, "mode": "vxlan" }), "must be mesh"),
            (json!({ "enable": true }), "unknown key \"enable\""),
            (json!({ "enabled": true, "port": 0 }), "must be at least 1"),
            (json!({ "enabled": "yes" }), "must be true or false"),
            (json!({ "enabled": true, "asNumber": "64512" }), "must be a whole number"),
            (json!({ "enabled": true, "reflectorNodeSelector": { "matchLabels": {} } }), "must map labels to strings"),
            (json!({ "enabled": true, "reflectorNodeSelector": { "a b": "c" } }), "reflectorNodeSelector[a b]"),
            (json!({ "enabled": true, "podNetwork": true }), "must be a mapping"),
            (json!({ "enabled": true, "podNetwork": { "mtu": 150 } }), "at least 1280"),
            (json!({ "enabled": true, "podNetwork": { "masqueradeExceptions": ["lan"] } }), "such as 10.0.0.0/8"),
            (json!({ "enabled": true, "compat": "calico", "podNetwork": { "enabled": true } }), "no compat"),
            (json!({ "podNetwork": { "enabled": true } }), "needs routeDistribution.enabled"),
            (json!(true), "must be a mapping"),
        ] {
            let (_, problems) = parsed(&json!({ "routeDistribution": values }));
            assert!(problems.iter().any(|problem| problem.contains(expected)), "{values}: {problems:?}");
        }
    }

    #[test]
    fn without_its_password_there_is_no_session() {
        let values = json!({ "routeDistribution": { "enabled": true, "passwordSecret": "mesh" } });
        let (found, problems) = parsed(&values);
        assert!(!found.unwrap().has_mesh());
        assert!(problems[0].contains("there is no Secret \"mesh\""), "{problems:?}");
    }
}
