//! `routeDistribution` in Helm values and in the chart's ConfigMap.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Reader;
use super::reader::Part;
use crate::addresses::{parse_ip, parse_net};
use crate::problem::ObjectRef;
use crate::resources::Resources;
use crate::route_distribution_spec::{
    DEFAULT_ASN, DEFAULT_PORT, KEY, PodNetworkSpec, RouteDistributionSpec, RouteMode,
};

/// The `routeDistribution` at `path` of an object that cannot be read as a whole; empty if it is invalid itself.
pub(super) fn alone(object: ObjectRef, path: &str, value: &Value) -> Resources {
    let mut reader = Reader::new(object);
    reader.route_distribution(path, value);
    reader.finish().unwrap_or_default()
}

// === impl Reader ===

impl Reader {
    /// Reads the `routeDistribution` at `path`.
    pub(crate) fn route_distribution(&mut self, path: &str, value: &Value) {
        let known = [
            "enabled",
            "mode",
            "asNumber",
            "port",
            "passwordSecret",
            "reflectorNodeSelector",
            "podNetwork",
            "compat",
            "labelledNodesOnly",
            "removeOnUninstall",
        ];
        let Some(part) = self.part(path, value, &known) else { return };
        let enabled = self.flag(part, "enabled");
        self.resources.routes_disabled |= enabled == Some(false);
        let enabled = enabled.unwrap_or_default();
        let mode = match self.text(part, "mode", "mesh").as_deref() {
            None | Some("mesh") => RouteMode::Mesh,
            Some("host-gw") => RouteMode::HostGateway,
            Some(other) => {
                let message = "must be mesh (BGP between all nodes) or host-gw (for nodes on one link)";
                self.refuse(&part.field("mode"), &Value::from(other), message);
                return;
            }
        };
        let as_number = self.number::<u32>(part, "asNumber", u32::MAX.into());
        let port = self.number::<u16>(part, "port", u16::MAX.into());
        for (key, _) in
            [("asNumber", as_number), ("port", port.map(u32::from))].iter().filter(|(_, value)| *value == Some(0))
        {
            self.refuse(&part.field(key), &Value::from(0), "must be at least 1");
        }
        let password_secret = self.text(part, "passwordSecret", "mesh-password").unwrap_or_default();
        let spec = RouteDistributionSpec {
            mode,
            as_number: as_number.unwrap_or(DEFAULT_ASN),
            port: port.unwrap_or(DEFAULT_PORT),
            password_secret,
            reflector_node_selector: self.node_selector(part, "reflectorNodeSelector"),
            pod_network: self.pod_network(part),
            pod_network_disabled: value.pointer("/podNetwork/enabled") == Some(&Value::Bool(false)),
            compat_disabled: part.get("compat").is_some_and(|compat| compat == ""),
        };
        // With `compat`, the other product's resources hold the remaining settings; a flag of the speaker enables them.
        let compat = self.text(part, "compat", "calico").unwrap_or_default();
        if !["", "calico"].contains(&&*compat) {
            self.refuse(&part.field("compat"), &Value::from(&*compat), "must be calico, or empty");
        }
        if spec.pod_network.is_some() && (part.get("enabled").is_none() || !compat.is_empty()) {
            let message = "needs routeDistribution.enabled, and no compat";
            self.refuse(&part.field("podNetwork.enabled"), &Value::from(true), message);
        }
        // Only validated here: the chart uses these keys, for the speaker's flags and for itself.
        self.flag(part, "labelledNodesOnly");
        self.flag(part, "removeOnUninstall");
        self.resources.calico_in_values |= enabled && compat == "calico";
        if enabled && compat.is_empty() {
            let resource = self.entry_resource(path, KEY, spec);
            self.resources.route_distribution.push(resource);
        }
    }

    fn pod_network(&mut self, routes: Part<'_>) -> Option<PodNetworkSpec> {
        // The chart uses the last three, for the speakers' DaemonSet.
        let known = [
            "enabled",
            "mtu",
            "masquerade",
            "masqueradeExceptions",
            "cniConfDir",
            "cniBinDir",
            "acceptUnenforcedPolicies",
        ];
        let path = routes.field("podNetwork");
        let part = self.part(&path, routes.get("podNetwork")?, &known)?;

        let mtu = self.number::<u16>(part, "mtu", u16::MAX.into()).filter(|mtu| *mtu != 0);
        // The minimum of IPv6 (RFC 8200 section 5).
        if let Some(mtu @ ..1280) = mtu {
            self.refuse(
                &part.field("mtu"),
                &Value::from(mtu),
                "must be at least 1280, or 0 for the MTU of the node's link",
            );
        }

        let mut masquerade_exceptions = Vec::new();
        for (path, value) in self.list(part, "masqueradeExceptions", "[10.0.0.0/8]") {
            let text = value.as_str().unwrap_or_default().trim();
            match parse_net(text).or(parse_ip(text).map(Into::into)) {
                Some(network) => masquerade_exceptions.push(network),
                None => self.refuse(&path, value, "must be an address or a network, such as 10.0.0.0/8"),
            }
        }

        let masquerade = self.flag(part, "masquerade").unwrap_or(true);
        self.flag(part, "enabled")?.then_some(PodNetworkSpec { mtu, masquerade, masquerade_exceptions })
    }

    /// The labels under a key, as in the `nodeSelector` of a pod.
    fn node_selector(&mut self, part: Part<'_>, key: &str) -> BTreeMap<String, String> {
        let Some(value) = part.get(key) else { return BTreeMap::new() };
        let Ok(labels) = serde_json::from_value(value.clone()) else {
            let message =
                "must map labels to strings, such as {node-restriction.kubernetes.io/route-reflector: \"true\"}";
            self.refuse(&part.field(key), value, message);
            return BTreeMap::new();
        };
        labels
    }
}
