//! Inventory of what a migration depends on: MetalLB, ferrolb beside it, and their objects.

use std::net::IpAddr;

use ferrolb_api::GROUP;
use ferrolb_config::{CONFIG_MAP, Kind, OPERATOR_KIND};
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::gvk::GroupVersionKind;
use kube::{Client, ResourceExt};
use serde_json::Value;

use super::backup::Backup;
use super::baseline::Baseline;
use super::configuration::Configuration;
use super::objects::{display_name, flag, get, list, resource, restorable, text};
use super::release::Release;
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
    pub(super) metallb: Workloads,
    pub(super) ferrolb: Workloads,
    /// Name of MetalLB's Helm release.
    pub(super) release_name: Option<String>,
    /// The newest record of that release.
    pub(super) release: Option<Release>,
    /// Service and configuration of the webhooks, of either product.
    pub(super) webhooks: Vec<DynamicObject>,
    /// CRDs of MetalLB's API group.
    pub(super) definitions: Vec<DynamicObject>,
    pub(super) configuration: Configuration,
    /// The state that must not change, as it is now.
    pub(super) baseline: Baseline,
    /// `ConfigurationState` of the controller and of every speaker.
    pub(super) states: Vec<DynamicObject>,
    /// The backup that was written before the first change.
    pub(super) backup: Option<Backup>,
}

/// Deployment of the controller and DaemonSet of the speakers of a product.
#[derive(Debug, Default)]
pub(super) struct Workloads {
    pub(super) controller: Option<DynamicObject>,
    pub(super) speaker: Option<DynamicObject>,
}

// === impl Inventory ===

impl Inventory {
    /// Reads the cluster and changes nothing.
    ///
    /// # Errors
    /// MetalLB is not installed, or several times, or the API server refuses a request.
    pub(super) async fn read(client: &Client, namespace: Option<&str>) -> Result<Self, Failure> {
        let all = ListParams::default();
        let deployments = list(client, &resource::<Deployment>(), None, &all).await?;
        let daemon_sets = list(client, &resource::<DaemonSet>(), None, &all).await?;
        let ferrolb = Workloads::of("ferrolb", None, &deployments, &daemon_sets)?;
        let metallb = Workloads::of("metallb", namespace, &deployments, &daemon_sets)?;
        let namespace_of = |workloads: &Workloads| workloads.any().and_then(ResourceExt::namespace);
        // ferrolb has the same namespace, and stays there when MetalLB is uninstalled.
        let Some(namespace) = namespace_of(&metallb).or_else(|| namespace_of(&ferrolb)) else {
            let place = namespace.map_or_else(|| "the cluster".to_owned(), |name| format!("namespace {name}"));
            return Err(Failure::BadInput(format!(
                "there is no MetalLB in {place}: neither a Deployment nor a DaemonSet"
            )));
        };
        let owner = |workload: &DynamicObject| workload.annotations().get("meta.helm.sh/release-name").cloned();
        let release_name = metallb.any().and_then(owner);
        let release = match &release_name {
            Some(name) => {
                let labels = ListParams::default().labels(&format!("owner=helm,name={name}"));
                let records = list(client, &resource::<Secret>(), Some(&namespace), &labels).await?;
                Release::newest(records).map_err(Failure::Failed)?
            }
            None => None,
        };
        let service = get(client, &resource::<Service>(), Some(&namespace), WEBHOOK_SERVICE).await?;
        let webhooks = resource::<ValidatingWebhookConfiguration>();
        let webhooks = get(client, &webhooks, None, WEBHOOK_CONFIGURATION).await?;
        let mut definitions = list(client, &resource::<CustomResourceDefinition>(), None, &all).await?;
        definitions.retain(|definition| text(definition, "/spec/group") == GROUP);
        let mut inventory = Self {
            metallb,
            ferrolb,
            release_name,
            release,
            webhooks: service.into_iter().chain(webhooks).collect(),
            definitions,
            configuration: Configuration::default(),
            baseline: Baseline::default(),
            states: Vec::new(),
            backup: Backup::read(client, &namespace).await?,
            namespace,
        };
        inventory.read_custom_resources(client).await?;
        for map in list(client, &resource::<ConfigMap>(), Some(&inventory.namespace), &all).await? {
            let is_read_by_metallb = inventory.metallb_config_map() == Some(&map.name_any());
            inventory.configuration.add_config_map(&map, is_read_by_metallb);
        }
        inventory.read_services(client).await?;
        Ok(inventory)
    }

    async fn read_custom_resources(&mut self, client: &Client) -> Result<(), Failure> {
        for resource in resources_to_read(&self.definitions) {
            let objects = list(client, &resource, Some(&self.namespace), &ListParams::default()).await?;
            // Match by group and kind only: an unknown version is a configuration problem, not another kind.
            let kind = Kind::referred(&format!("{}.{GROUP}", resource.kind));
            match kind {
                Some(Kind::ConfigurationState) => self.states = objects,
                Some(Kind::ServiceL2Status) => {
                    let service = |object: &DynamicObject| {
                        format!("{}/{}", text(object, "/status/serviceNamespace"), text(object, "/status/serviceName"))
                    };
                    self.baseline.announced = objects.iter().map(service).collect();
                }
                Some(kind) if kind.info().read_for.is_none() => {}
                Some(_) | None => {
                    for object in &objects {
                        let version =
                            (object.uid().unwrap_or_default(), object.metadata.generation.unwrap_or_default());
                        self.baseline.resources.insert(format!("{} {}", resource.kind, object.name_any()), version);
                        self.configuration.add_custom_resource(object);
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads the addresses of Services.
    async fn read_services(&mut self, client: &Client) -> Result<(), Failure> {
        for service in list(client, &resource::<Service>(), None, &ListParams::default()).await? {
            let is_load_balancer = text(&service, "/spec/type") == "LoadBalancer";
            if !is_load_balancer || text(&service, "/spec/loadBalancerClass") != self.class() {
                continue;
            }
            let ingress = service.data.pointer("/status/loadBalancer/ingress").and_then(Value::as_array);
            let address = |ingress: &Value| ingress.get("ip")?.as_str()?.parse().ok();
            let addresses: Vec<IpAddr> = ingress.into_iter().flatten().filter_map(address).collect();
            if !addresses.is_empty() {
                let key = format!("{}/{}", service.namespace().unwrap_or_default(), service.name_any());
                self.baseline.addresses.insert(key, addresses);
            }
        }
        Ok(())
    }

    /// A backup of all objects that the migration changes, as they are now.
    pub(super) fn new_backup(&self) -> Backup {
        let record = self.release.as_ref().map(|release| &release.secret);
        let objects = self.definitions.iter().chain(self.metallb_webhooks()).chain(record).chain(self.metallb.both());
        Backup { baseline: self.baseline.clone(), objects: objects.map(restorable).collect() }
    }

    /// Service and configuration of the webhooks, unless they are ferrolb's.
    pub(super) fn metallb_webhooks(&self) -> impl Iterator<Item = &DynamicObject> {
        self.webhooks.iter().filter(|object| !is_of("ferrolb", object))
    }

    /// The loadBalancerClass that MetalLB serves, and that ferrolb takes over.
    pub(super) fn class(&self) -> &str {
        self.metallb.class().or_else(|| self.ferrolb.class()).unwrap_or_default()
    }

    /// Name of the ConfigMap that MetalLB reads. Since 0.13, which has CRDs, it reads one only where `--config` names it.
    fn metallb_config_map(&self) -> Option<&str> {
        let named = flag(self.metallb.controller.as_ref()?, "config");
        named.or(self.definitions.is_empty().then_some(CONFIG_MAP))
    }
}

// === impl Workloads ===

impl Workloads {
    /// The workloads of a product, in `namespace` or in the whole cluster.
    fn of(
        product: &str,
        namespace: Option<&str>,
        deployments: &[DynamicObject],
        daemon_sets: &[DynamicObject],
    ) -> Result<Self, Failure> {
        let one = |all: &[DynamicObject], component: &str| {
            let matches = |object: &&DynamicObject| {
                namespace.is_none_or(|name| object.namespace().as_deref() == Some(name))
                    && is_of(product, object)
                    && self::component(object) == component
            };
            let found: Vec<DynamicObject> = all.iter().filter(matches).cloned().collect();
            if found.len() > 1 {
                let names: Vec<String> = found.iter().map(display_name).collect();
                let message =
                    format!("{product} is installed several times: {}; choose one with --namespace", names.join(", "));
                return Err(Failure::BadInput(message));
            }
            Ok(found.into_iter().next())
        };
        Ok(Self { controller: one(deployments, "controller")?, speaker: one(daemon_sets, "speaker")? })
    }

    /// The controller, else the speakers; `None`: the product is not installed.
    pub(super) fn any(&self) -> Option<&DynamicObject> {
        self.controller.as_ref().or(self.speaker.as_ref())
    }

    /// The workloads that exist.
    pub(super) fn both(&self) -> impl Iterator<Item = &DynamicObject> {
        self.controller.iter().chain(&self.speaker)
    }

    /// The loadBalancerClass that the product serves; `None`: it is not installed.
    pub(super) fn class(&self) -> Option<&str> {
        self.any().map(|workload| flag(workload, "lb-class").unwrap_or_default())
    }
}

/// Whether an object belongs to a product, by the label of its chart, else by the labels of its manifests. A chart can be installed
/// under another name.
pub(super) fn is_of(product: &str, object: &DynamicObject) -> bool {
    let labels = object.labels();
    if let Some(chart) = labels.get("helm.sh/chart") {
        return chart.strip_prefix(product).is_some_and(|version| version.starts_with('-'));
    }
    let has_label = |name: &str| labels.get(name).is_some_and(|value| value == product);
    has_label("app.kubernetes.io/name") || has_label("app")
}

fn component(object: &DynamicObject) -> &str {
    let labels = object.labels();
    labels.get("app.kubernetes.io/component").or_else(|| labels.get("component")).map_or("", String::as_str)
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

    fn labelled(labels: &Value) -> DynamicObject {
        let object = json!({ "metadata": { "name": "speaker", "namespace": "lb", "labels": labels } });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn a_product_is_known_by_the_labels_of_its_chart_or_its_manifests() {
        for labels in [
            json!({ "app.kubernetes.io/name": "metallb" }),
            json!({ "app": "metallb" }),
            json!({ "app.kubernetes.io/name": "renamed", "helm.sh/chart": "metallb-0.16.1" }),
        ] {
            assert!(is_of("metallb", &labelled(&labels)) && !is_of("ferrolb", &labelled(&labels)), "{labels}");
        }
        assert!(!is_of("metallb", &labelled(&json!({ "helm.sh/chart": "metallbish-1" }))));
        let renamed = json!({ "app.kubernetes.io/name": "metallb", "helm.sh/chart": "ferrolb-0.1.0" });
        assert!(!is_of("metallb", &labelled(&renamed)) && is_of("ferrolb", &labelled(&renamed)));
    }

    #[test]
    fn the_object_of_the_operator_is_not_read_and_an_unknown_kind_is() {
        let definitions = ["MetalLB", "AddressRange"].map(|kind| {
            let spec = json!({ "names": { "kind": kind }, "versions": [{ "name": "v1beta1", "storage": true }] });
            serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap()
        });
        let kinds: Vec<String> = resources_to_read(&definitions).into_iter().map(|resource| resource.kind).collect();
        assert_eq!(kinds, ["AddressRange"]);
    }

    #[test]
    fn two_installations_are_distinguished_by_their_namespace_only() {
        let one = |namespace: &str| {
            let mut object = labelled(&json!({ "app": "metallb", "component": "speaker" }));
            object.metadata.namespace = Some(namespace.to_owned());
            object
        };
        let both = [one("a"), one("b")];
        let refused = Workloads::of("metallb", None, &[], &both).unwrap_err().to_string();
        assert!(refused.contains("several times") && refused.ends_with("with --namespace"), "{refused}");
        let found = Workloads::of("metallb", Some("b"), &[], &both).unwrap();
        assert_eq!(found.any().and_then(ResourceExt::namespace).as_deref(), Some("b"));
    }
}
