//! Configuration of MetalLB, as ferrolb reads it.

use std::collections::BTreeSet;

use ferrolb_config::{ConfigMapData, Kind, ObjectRef, Problem, Resources, UnknownFields, read};
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::objects::{kind, text};

/// Fields of a BGPPeer that MetalLB supports only with FRR (0.16.1: `DiscardFRROnly`).
const FRR_ONLY: [&str; 10] = [
    "bfdProfile",
    "keepaliveTime",
    "vrf",
    "connectTime",
    "enableGracefulRestart",
    "disableMP",
    "dualStackAddressFamily",
    "dynamicASN",
    "interface",
    "localASN",
];

/// Custom resources and ConfigMaps with configuration in MetalLB's namespace.
#[derive(Debug, Default)]
pub(super) struct Configuration {
    /// Resources that ferrolb understands.
    pub(super) resources: Resources,
    /// Problems of objects that ferrolb does not understand. Addresses may depend on them, so they stop a migration.
    pub(super) problems: Vec<Problem>,
    /// Names of the ConfigMaps with configuration.
    pub(super) config_maps: BTreeSet<String>,
    /// The objects that have the configuration, whole, and the Secrets with passwords.
    pub(super) objects: Vec<DynamicObject>,
    /// The BFDProfiles and the fields of BGPPeers that MetalLB supports only with FRR.
    pub(super) frr_only: Vec<String>,
}

// === impl Configuration ===

impl Configuration {
    /// Adds a custom resource or a Secret. An unknown kind or version is a problem.
    pub(super) fn add_custom_resource(&mut self, object: &DynamicObject) {
        let kind = kind(object);
        let document = serde_json::to_value(object).unwrap_or_default();
        self.add(read(kind, &document, UnknownFields::Ignore));
        self.objects.push(object.clone());

        let name = format!("{kind} {}", object.name_any());
        if kind == "BGPPeer" {
            let unset = [Value::Null, json!(false), json!(0), json!(""), json!("0s")];
            for field in FRR_ONLY {
                if document.pointer(&format!("/spec/{field}")).is_some_and(|value| !unset.contains(value)) {
                    self.frr_only.push(format!("{field} of {name}"));
                }
            }
        } else if kind == "BFDProfile" {
            self.frr_only.push(name);
        }
    }

    /// Adds a ConfigMap, unless it belongs to another product. One that MetalLB reads and ferrolb would not is a problem.
    pub(super) fn add_config_map(&mut self, map: &DynamicObject, is_read_by_metallb: bool) {
        let name = map.name_any();
        let object = ObjectRef::new(Kind::ConfigMap.info().kind, map.namespace().unwrap_or_default(), name.as_str());
        let text = |key: &str| map.data.get("data")?.get(key)?.as_str();
        let data = ConfigMapData::of(&name, text);
        let resources = if !data.is_empty() {
            data.read(&object)
        } else if is_read_by_metallb && text("config").is_some() {
            let message = "MetalLB reads this ConfigMap, and ferrolb would not: it has no address-pools";
            Err(vec![Problem::new(object, "data.config", "", message)])
        } else {
            return;
        };
        if resources.is_ok() || data.is_certain() || is_read_by_metallb {
            self.config_maps.insert(name);
            self.objects.push(map.clone());
            self.add(resources);
        }
    }

    /// The ConfigMaps from whose legacy configuration ferrolb reads anything.
    pub(super) fn legacy_config_maps(&self) -> impl Iterator<Item = &DynamicObject> {
        self.objects.iter().filter(|map| {
            let config = (kind(map) == Kind::ConfigMap.info().kind).then(|| text(map, "/data/config"));
            let object = ObjectRef::new(kind(map), "", map.name_any());
            ConfigMapData { config, ..ConfigMapData::default() }.read(&object) != Ok(Resources::default())
        })
    }

    fn add(&mut self, read: Result<Resources, Vec<Problem>>) {
        match read {
            Ok(resources) => self.resources.extend(resources),
            Err(problems) => self.problems.extend(problems),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(api_version: &str, kind: &str, name: &str, content: (&str, Value)) -> DynamicObject {
        let mut object = json!({
            "apiVersion": api_version, "kind": kind, "metadata": { "name": name, "namespace": "lb" },
        });
        object[content.0] = content.1;
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn custom_resources_of_every_version_are_read_or_named_as_a_problem() {
        let spec = || ("spec", json!({ "addresses": ["192.0.2.0/24"], "protocol": "layer2" }));
        let mut configuration = Configuration::default();
        configuration.add_custom_resource(&object("metallb.io/v1beta1", "AddressPool", "old", spec()));
        assert_eq!((configuration.resources.pools.len(), configuration.problems.len()), (1, 0));
        configuration.add_custom_resource(&object("metallb.io/v2", "IPAddressPool", "new", spec()));
        configuration.add_custom_resource(&object("metallb.io/v1", "AddressRange", "unknown", spec()));
        let problems: Vec<String> = configuration.problems.iter().map(ToString::to_string).collect();
        assert!(problems[0].starts_with("IPAddressPool lb/new: apiVersion = metallb.io/v2: "), "{problems:?}");
        assert!(problems[1].starts_with("AddressRange lb/unknown: "), "{problems:?}");
        assert_eq!((configuration.resources.pools.len(), problems.len()), (1, 2));
    }

    #[test]
    fn a_config_map_of_any_name_is_read_and_that_of_metallb_is_never_skipped() {
        let read = |name: &str, text: &str, is_read_by_metallb: bool| {
            let mut configuration = Configuration::default();
            let map = object("v1", "ConfigMap", name, ("data", json!({ "config": text })));
            configuration.add_config_map(&map, is_read_by_metallb);
            let Configuration { resources, problems, config_maps, .. } = configuration;
            (resources.pools.len(), problems.len(), config_maps.len())
        };
        let pools = "address-pools: [{name: a, protocol: layer2, addresses: [192.0.2.0/24]}]";
        assert_eq!(read("config", pools, false), (1, 0, 1));
        assert_eq!(read("metallb", pools, true), (1, 0, 1));
        assert_eq!(read("metallb", &format!("  {pools}"), true), (1, 0, 1));
        assert_eq!(read("metallb", "peers: []", true), (0, 1, 1), "ferrolb would not read it");
        for other in ["log: debug", "["] {
            assert_eq!(read("config", other, false), (0, 0, 0), "{other}: of another product");
            assert_eq!(read("config", other, true), (0, 1, 1), "{other}");
            assert_eq!(read("other", other, false), (0, 0, 0), "{other}");
        }
    }
}
