//! Inventory of what a migration depends on: MetalLB, ferrolb beside it, and their objects.

use std::collections::BTreeSet;

use ferrolb_api::GROUP;
use ferrolb_config::{CONFIG_MAP, Kind, OPERATOR_KIND, SecretInfo, parse};
use ferrolb_source::{Age, ByKey, ClusterIps, ObjectKey};
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Node, Pod, Secret, Service};
use k8s_openapi::api::rbac::v1::Role;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kube::core::gvk::GroupVersionKind;
use kube::{Client, ResourceExt};
use serde_json::Value;

use super::advertisements::{Restriction, unrestricted};
use super::backup::{self, Backup, Snapshot};
use super::baseline::Baseline;
use super::configuration::Configuration;
use super::label::Product;
use super::objects::{display_name, flag, get, is_same, kind, list, list_typed, resource, restorable, text, variable};
use super::release::Release;
use super::workloads::{Workloads, component, is_of, is_pod_of, target_node};
use crate::output::Failure;

/// Name of the webhook Service, the same in MetalLB and ferrolb.
pub(super) const WEBHOOK_SERVICE: &str = "metallb-webhook-service";
/// Name of the `ValidatingWebhookConfiguration`, the same in MetalLB and ferrolb.
pub(super) const WEBHOOK_CONFIGURATION: &str = "metallb-webhook-configuration";

/// Everything in the cluster that a migration depends on.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// Namespace of MetalLB and of its custom resources.
    pub(super) namespace: String,
    /// `None`: the namespace was deleted.
    pub(super) namespace_object: Option<DynamicObject>,
    pub(super) metallb: Workloads,
    pub(super) ferrolb: Workloads,
    /// Name of MetalLB's Helm release.
    pub(super) release_name: Option<String>,
    /// The newest record of that release.
    pub(super) release: Option<Release>,
    /// The deployed record of ferrolb's Helm release.
    pub(super) ferrolb_release: Option<Release>,
    /// Legacy objects that MetalLB ignores, and that ferrolb would put into force.
    pub(super) leftovers: Vec<String>,
    /// Service and configuration of the webhooks, of either product.
    pub(super) webhooks: Vec<DynamicObject>,
    /// CRDs of MetalLB's API group.
    pub(super) definitions: Vec<DynamicObject>,
    pub(super) configuration: Configuration,
    /// The state that must not change, as it is now.
    pub(super) baseline: Baseline,
    /// The names of the Services that should have an address.
    pub(super) load_balancers: BTreeSet<String>,
    /// `ConfigurationState` of the controller and of every speaker.
    pub(super) states: Vec<DynamicObject>,
    /// `ServiceBGPStatus` objects, of either product.
    pub(super) bgp_statuses: Vec<DynamicObject>,
    /// The Services that have an address.
    pub(super) services: ByKey<ferrolb_source::Service>,
    pub(super) nodes: Vec<Node>,
    /// The nodes that announce an address in layer 2, by the `ServiceL2Status` objects of either product.
    pub(super) owners: BTreeSet<String>,
    /// The L2Advertisements, with any restriction. `configuration` has them without it.
    pub(super) l2_advertisements: Vec<DynamicObject>,
    /// The DaemonSets of k3s's ServiceLB.
    pub(super) service_lb: Vec<String>,
    /// The backup that was written before the first change.
    pub(super) backup: Option<Backup>,
}

// === impl Inventory ===

impl Inventory {
    /// Reads the cluster and changes nothing.
    ///
    /// # Errors
    /// MetalLB is not installed, or several times, or the API server refuses a request.
    pub(super) async fn read(client: &Client, namespace: Option<&str>) -> Result<Self, Failure> {
        // The future holds many whole objects.
        Box::pin(Self::read_objects(client, namespace)).await
    }

    async fn read_objects(client: &Client, namespace: Option<&str>) -> Result<Self, Failure> {
        let all = ListParams::default();
        let deployments = list(client, &resource::<Deployment>(), None, &all).await?;
        let daemon_sets = list(client, &resource::<DaemonSet>(), None, &all).await?;
        let ferrolb = Workloads::of("ferrolb", None, &deployments, &daemon_sets)?;
        let metallb = Workloads::of("metallb", namespace, &deployments, &daemon_sets)?;
        let namespace_of = |workloads: &Workloads| workloads.any().and_then(ResourceExt::namespace);
        // ferrolb has the same namespace, and stays there when MetalLB is uninstalled.
        let of_ferrolb = namespace_of(&ferrolb).filter(|found| namespace.is_none_or(|wanted| wanted == found));
        let namespace = match namespace_of(&metallb).or(of_ferrolb) {
            Some(namespace) => namespace,
            None => namespace_of_backup(client, namespace).await?,
        };
        let release_name = metallb.release_name().cloned();
        let release = read_release(client, &namespace, metallb.release_name(), "owner=helm").await?;
        let ferrolb_release =
            read_release(client, &namespace, ferrolb.release_name(), "owner=helm,status=deployed").await?;
        let service = get(client, &resource::<Service>(), Some(&namespace), WEBHOOK_SERVICE).await?;
        let webhooks = resource::<ValidatingWebhookConfiguration>();
        let webhooks = get(client, &webhooks, None, WEBHOOK_CONFIGURATION).await?;
        let definitions = read_definitions(client).await?;
        let mut inventory = Self {
            metallb,
            ferrolb,
            release_name,
            release,
            ferrolb_release,
            namespace_object: get(client, &resource::<Namespace>(), None, &namespace).await?,
            webhooks: service.into_iter().chain(webhooks).collect(),
            definitions,
            service_lb: daemon_sets.iter().filter(|it| it.name_any().starts_with("svclb-")).map(display_name).collect(),
            backup: Backup::read(client, &namespace).await?,
            namespace,
            ..Self::default()
        };
        if let Some(backup) = &inventory.backup {
            inventory.baseline.sessions.clone_from(&backup.baseline.sessions);
        }
        inventory.read_custom_resources(client).await?;
        for map in list(client, &resource::<ConfigMap>(), Some(&inventory.namespace), &all).await? {
            let is_read_by_metallb = inventory.metallb_config_map() == Some(&map.name_any());
            inventory.configuration.add_config_map(&map, is_read_by_metallb);
        }
        let passwords = ListParams::default().fields(&format!("type={}", SecretInfo::BASIC_AUTH));
        for secret in list(client, &resource::<Secret>(), Some(&inventory.namespace), &passwords).await? {
            inventory.configuration.add_custom_resource(&secret);
        }
        if inventory.metallb.controller.is_some() {
            inventory.leftovers = inventory.read_leftovers(client).await?;
        }
        inventory.read_services(client).await?;
        if !inventory.configuration.resources.bgp_peers.is_empty() {
            inventory.find_frr(daemon_sets);
        }
        inventory.read_nodes_and_pods(client).await?;
        Ok(inventory)
    }

    async fn read_leftovers(&self, client: &Client) -> Result<Vec<String>, Failure> {
        let is_ignored =
            |map: &&DynamicObject| !is_of("ferrolb", map) && self.metallb_config_map() != Some(&map.name_any());
        let mut leftovers: Vec<_> =
            self.configuration.legacy_config_maps().filter(is_ignored).map(display_name).collect();

        // Before 0.13, the operator copies AddressPools into the ConfigMap. A later MetalLB reads them if it has the permission.
        let pools = self.configuration.objects.iter().filter(|object| kind(object) == Kind::AddressPool.info().kind);
        let pools: Vec<_> = pools.map(display_name).collect();
        if !pools.is_empty() && self.metallb_config_map().is_none() {
            let roles = list(client, &resource::<Role>(), Some(&self.namespace), &ListParams::default()).await?;
            if !roles.iter().any(|role| is_of("metallb", role) && names_resource(role, "addresspools")) {
                leftovers.extend(pools);
            }
        }
        Ok(leftovers)
    }

    fn find_frr(&mut self, daemon_sets: Vec<DynamicObject>) {
        if let Some(speaker) = &self.metallb.speaker
            && variable(speaker, "METALLB_BGP_TYPE") == Some("frr-k8s")
        {
            let namespace =
                flag(speaker, "frrk8s-namespace").or(variable(speaker, "FRRK8S_NAMESPACE")).unwrap_or(&self.namespace);
            let is_frr = |object: &DynamicObject| {
                (component(object) == "frr-k8s" || object.name_any() == "frr-k8s")
                    && object.namespace().as_deref() == Some(namespace)
            };
            self.metallb.frr = daemon_sets.into_iter().find(is_frr);
        }
    }

    /// Reads what changes while nodes move.
    pub(super) async fn read_nodes_and_pods(&mut self, client: &Client) -> Result<(), Failure> {
        self.nodes = list_typed(Api::all(client.clone()), &ListParams::default()).await?;
        self.metallb.read_pods(client).await?;
        self.ferrolb.read_pods(client).await
    }

    async fn read_custom_resources(&mut self, client: &Client) -> Result<(), Failure> {
        for resource in resources_to_read(&self.definitions) {
            let objects = list(client, &resource, Some(&self.namespace), &ListParams::default()).await?;
            // Match by group and kind only: an unknown version is a configuration problem, not another kind.
            let kind = Kind::referred(&format!("{}.{GROUP}", resource.kind));
            match kind {
                Some(Kind::ConfigurationState) => self.states = objects,
                Some(Kind::ServiceBgpStatus) => self.bgp_statuses = objects,
                Some(Kind::ServiceL2Status) => {
                    let service = |object: &DynamicObject| {
                        format!("{}/{}", text(object, "/status/serviceNamespace"), text(object, "/status/serviceName"))
                    };
                    self.baseline.announced = objects.iter().map(service).collect();
                    self.owners = objects.iter().map(|object| text(object, "/status/node").to_owned()).collect();
                }
                Some(kind) if kind.info().read_for.is_none() => {}
                Some(_) | None => {
                    for object in &objects {
                        let version =
                            (object.uid().unwrap_or_default(), object.metadata.generation.unwrap_or_default());
                        self.baseline.resources.insert(format!("{} {}", resource.kind, object.name_any()), version);
                        self.configuration.add_custom_resource(&unrestricted(object));
                    }
                    if kind == Some(Kind::L2Advertisement) {
                        self.l2_advertisements = objects;
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads the addresses of Services.
    async fn read_services(&mut self, client: &Client) -> Result<(), Failure> {
        for object in list_typed(Api::<Service>::all(client.clone()), &ListParams::default()).await? {
            let service = ferrolb_source::Service::project(&object, Age::default(), ClusterIps::AsWritten);
            if !service.is_ours(Some(self.class()).filter(|class| !class.is_empty())) {
                continue;
            }

            let key = ObjectKey::new(object.namespace().unwrap_or_default(), object.name_any());
            self.load_balancers.insert(key.to_string());
            if !service.ingress.is_empty() {
                self.baseline.addresses.insert(key.to_string(), service.ingress.to_vec());
                self.services.insert(key, service.into());
            }
        }
        Ok(())
    }

    /// Whether some Service is announced over BGP, and whether some is in layer 2.
    fn protocols(&self) -> (bool, bool) {
        let config = parse(&self.configuration.resources).config;
        let pools = self.services.values().filter_map(|service| config.pool_of(&service.ingress));
        let used: BTreeSet<String> = pools.map(|pool| pool.name.clone()).collect();
        let bgp = config.bgp_advertisements.iter().any(|advertisement| !advertisement.pools.is_disjoint(&used));
        let layer2 = config.l2_advertisements.iter().any(|advertisement| !advertisement.pools.is_disjoint(&used));
        (bgp && !config.peers.is_empty(), layer2)
    }

    /// Whether routers have routes to Services.
    pub(super) fn advertises(&self) -> bool {
        self.protocols().0
    }

    /// Whether some Service is announced by ARP or NDP.
    pub(super) fn uses_layer_2(&self) -> bool {
        self.protocols().1
    }

    /// Whether every node can move alone. In layer 2, each product would elect an owner of its own.
    pub(super) fn moves_by_node(&self) -> bool {
        self.protocols() == (true, false) && self.restriction().is_none()
    }

    /// Whether L2Advertisements are all that makes MetalLB announce in layer 2, as they are without legacy configuration.
    pub(super) fn can_pause(&self) -> bool {
        let is_legacy = |object: &DynamicObject| kind(object) == Kind::AddressPool.info().kind;
        !self.uses_layer_2()
            || (self.metallb_config_map().is_none() && !self.configuration.objects.iter().any(is_legacy))
    }

    /// The restriction that an earlier run has left on the L2Advertisements. If that run was interrupted, a pause counts most.
    pub(super) fn restriction(&self) -> Option<Restriction> {
        let all = self.l2_advertisements.iter().filter_map(Restriction::of);
        all.max_by_key(|restriction| *restriction == Restriction::Paused)
    }

    pub(super) const fn workloads(&self, product: Product) -> &Workloads {
        match product {
            Product::Metallb => &self.metallb,
            Product::Ferrolb => &self.ferrolb,
        }
    }

    /// The pods of a product on a node, the speaker first.
    pub(super) fn pods_on(&self, node: &str, product: Product) -> Vec<&Pod> {
        self.workloads(product).pods.iter().filter(|pod| target_node(pod) == Some(node)).collect()
    }

    /// The pod of a product's speaker on a node.
    pub(super) fn speaker_on(&self, node: &str, product: Product) -> Option<&Pod> {
        let daemon_set = self.workloads(product).speaker.as_ref()?;
        self.pods_on(node, product).into_iter().find(|pod| is_pod_of(pod, daemon_set))
    }

    /// Whether a speaker of ferrolb is scheduled on a node. One of MetalLB may be waiting for its ports.
    pub(super) fn runs_ferrolb(&self, node: &str) -> bool {
        let pods = self.pods_on(node, Product::Ferrolb);
        pods.iter().any(|pod| pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_some()))
    }

    /// A backup of all objects that the migration changes, as they are now.
    pub(super) fn new_backup(&self) -> Backup {
        let record = self.release.as_ref().map(|release| &release.secret);
        let objects = self.definitions.iter().chain(self.metallb_webhooks()).chain(record).chain(self.metallb.both());
        let objects = objects.chain(&self.metallb.frr).map(restorable).collect();
        Backup { baseline: self.baseline.clone(), objects, snapshot: Some(self.snapshot()) }
    }

    /// The backup with the sessions and the configuration as they are now. After a loss, it keeps the configuration that it has.
    pub(super) fn updated_backup(&self) -> Option<Backup> {
        let mut backup = self.backup.clone()?;
        backup.baseline.sessions.clone_from(&self.baseline.sessions);
        if self.lost().is_empty() {
            backup.snapshot = Some(self.snapshot());
        }
        Some(backup)
    }

    /// The backup.
    ///
    /// # Errors
    /// There is none.
    pub(super) fn required_backup(&self) -> Result<&Backup, Failure> {
        let message = || format!("there is nothing to restore: no Secret {}/{}", self.namespace, backup::NAME);
        self.backup.as_ref().ok_or_else(|| Failure::BadInput(message()))
    }

    fn stored(&self) -> Option<&Snapshot> {
        self.backup.as_ref()?.snapshot.as_ref()
    }

    fn snapshot(&self) -> Snapshot {
        let mut objects = Vec::new();
        for object in &self.configuration.objects {
            if is_of("ferrolb", object) && ["ConfigMap", "Secret"].contains(&kind(object)) {
                // ferrolb's release has the values. If it has adopted an object, MetalLB needs the original.
                let mut stored = self.stored().into_iter().flat_map(|snapshot| &snapshot.objects);
                objects.extend(stored.find(|stored| is_same(stored, object)).cloned());
            } else {
                objects.push(object.clone());
            }
        }
        Snapshot { namespace: self.namespace_object.clone(), definitions: self.definitions.clone(), objects }
    }

    /// The configuration objects of the backup that do not exist.
    pub(super) fn missing(&self) -> Vec<&DynamicObject> {
        let stored = self.stored().into_iter().flat_map(|snapshot| &snapshot.objects);
        stored.filter(|stored| !self.configuration.objects.iter().any(|object| is_same(object, stored))).collect()
    }

    /// The missing objects, if they may have gone with MetalLB, a CRD or the namespace, or if the last pool is among them. Otherwise
    /// the user has deleted them on purpose.
    pub(super) fn lost(&self) -> Vec<&DynamicObject> {
        let Some(stored) = self.stored() else { return Vec::new() };
        let missing = self.missing();
        let containers: BTreeSet<_> =
            self.definitions.iter().chain(&self.namespace_object).map(ResourceExt::uid).collect();
        let is_container_gone = |container: &DynamicObject| {
            let held = |object: &&DynamicObject| [kind(object), ""].contains(&text(container, "/spec/names/kind"));
            !containers.contains(&container.uid()) && missing.iter().any(held)
        };
        let has_pools = |object: &&DynamicObject| ["IPAddressPool", "AddressPool", "ConfigMap"].contains(&kind(object));
        let is_loss = self.metallb.any().is_none()
            || stored.definitions.iter().chain(&stored.namespace).any(is_container_gone)
            || (self.configuration.resources.pools.is_empty() && missing.iter().any(has_pools));
        if is_loss { missing } else { Vec::new() }
    }

    /// The custom resources that are gone, and of which a backup of an earlier release has only the names.
    pub(super) fn unrestorable(&self) -> Vec<String> {
        let Some(Backup { baseline, snapshot: None, .. }) = &self.backup else { return Vec::new() };
        baseline.resources.keys().filter(|name| !self.baseline.resources.contains_key(*name)).cloned().collect()
    }

    /// The objects of ferrolb's Helm release, as its chart has rendered them.
    pub(super) fn objects_of_ferrolb(&self) -> Result<Vec<DynamicObject>, Failure> {
        self.ferrolb_release.as_ref().map_or(Ok(Vec::new()), Release::objects).map_err(Failure::Failed)
    }

    /// Service and configuration of the webhooks, unless they are ferrolb's.
    pub(super) fn metallb_webhooks(&self) -> impl Iterator<Item = &DynamicObject> {
        self.webhooks.iter().filter(|object| !is_of("ferrolb", object))
    }

    /// The loadBalancerClass that MetalLB serves, and that ferrolb takes over.
    pub(super) fn class(&self) -> &str {
        self.metallb.class().or_else(|| self.ferrolb.class()).unwrap_or_default()
    }

    /// Name of the ConfigMap that MetalLB reads. Since 0.13, which has IPAddressPools, it reads one only where `--config` names it.
    fn metallb_config_map(&self) -> Option<&str> {
        let named = flag(self.metallb.controller.as_ref()?, "config");
        // ferrolb's installation brings that CRD too.
        let originals = self.backup.as_ref().map_or(&self.definitions, |backup| &backup.objects);
        let has_pools = originals.iter().any(|object| text(object, "/spec/names/kind") == "IPAddressPool");
        named.or((!has_pools).then_some(CONFIG_MAP))
    }
}

/// The namespace of a migration of which only the backup is left.
async fn namespace_of_backup(client: &Client, wanted: Option<&str>) -> Result<String, Failure> {
    let mut namespaces = Backup::namespaces(client).await?;
    namespaces.retain(|namespace| wanted.is_none_or(|wanted| wanted == namespace));
    let place = wanted.map_or_else(|| "the cluster".to_owned(), |name| format!("namespace {name}"));
    let message = match Vec::from_iter(namespaces).as_slice() {
        [namespace] => return Ok(namespace.clone()),
        [] => format!("there is no MetalLB in {place}: neither a Deployment nor a DaemonSet"),
        several => format!("namespaces {} have a backup; choose one with --namespace", several.join(" and ")),
    };
    Err(Failure::BadInput(message))
}

/// The newest record of a Helm release that has these labels.
async fn read_release(
    client: &Client,
    namespace: &str,
    name: Option<&String>,
    labels: &str,
) -> Result<Option<Release>, Failure> {
    let Some(name) = name else { return Ok(None) };
    let labels = ListParams::default().labels(&format!("{labels},name={name}"));
    Release::newest(list(client, &resource::<Secret>(), Some(namespace), &labels).await?).map_err(Failure::Failed)
}

/// Whether a rule of a Role names a resource.
fn names_resource(role: &DynamicObject, plural: &str) -> bool {
    let rules = role.data.get("rules").and_then(Value::as_array).into_iter().flatten();
    rules.filter_map(|rule| rule.get("resources")?.as_array()).flatten().any(|resource| resource == plural)
}

/// The CRDs of MetalLB's API group.
pub(super) async fn read_definitions(client: &Client) -> Result<Vec<DynamicObject>, Failure> {
    let mut definitions = list(client, &resource::<CustomResourceDefinition>(), None, &ListParams::default()).await?;
    definitions.retain(|definition| text(definition, "/spec/group") == GROUP);
    Ok(definitions)
}

/// The resources of the CRDs, except that of MetalLB's operator.
fn resources_to_read(definitions: &[DynamicObject]) -> Vec<ApiResource> {
    definitions.iter().filter_map(stored_version).filter(|resource| resource.kind != OPERATOR_KIND).collect()
}

/// The resource of a CRD in its stored version, so that reading needs no conversion webhook.
fn stored_version(definition: &DynamicObject) -> Option<ApiResource> {
    let versions = definition.data.pointer("/spec/versions")?.as_array()?;
    let version = versions.iter().find(|version| version.get("storage") == Some(&Value::Bool(true)))?;
    let gvk = GroupVersionKind::gvk(GROUP, version.get("name")?.as_str()?, text(definition, "/spec/names/kind"));
    Some(ApiResource::from_gvk_with_plural(&gvk, text(definition, "/spec/names/plural")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_object_of_the_operator_is_not_read_and_an_unknown_kind_is() {
        let definitions = ["MetalLB", "AddressRange"].map(|kind| {
            let spec = json!({ "names": { "kind": kind }, "versions": [{ "name": "v1beta1", "storage": true }] });
            serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap()
        });
        let kinds: Vec<String> = resources_to_read(&definitions).into_iter().map(|resource| resource.kind).collect();
        assert_eq!(kinds, ["AddressRange"]);
    }
}
