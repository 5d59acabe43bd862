//! The removal of MetalLB. It deletes what `helm uninstall` would, except for the objects that must outlive MetalLB.

use k8s_openapi::api::core::v1::{ConfigMap, ServiceAccount};
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use serde_json::Value;

use super::backup;
use super::inventory::{Inventory, WEBHOOK_CONFIGURATION, WEBHOOK_SERVICE};
use super::label::Product;
use super::moves;
use super::objects::{Change, Verb, display_name, get, is_same, kind, list, resource, text};
use super::plan::{Options, Plan, has_no_node, is_kept};
use super::release::{Release, has_policy};
use super::workloads::is_of;
use crate::output::Failure;

/// Name of the ConfigMap with the interfaces that MetalLB's speakers ignore. In the manifests it has no labels.
const EXCLUDED_INTERFACES: &str = "metallb-excludel2";

/// The changes that protect the configuration again if necessary, and then those that remove MetalLB.
pub(super) async fn plan(client: &Client, inventory: &Inventory, options: &Options<'_>) -> Result<Plan, Failure> {
    let mut plan = moves::forward(inventory, options)?;
    if inventory.metallb.any().is_none() {
        return Ok(plan);
    }
    let has_moved = has_no_node(inventory) && inventory.nodes.iter().all(|node| Product::of(node) == Product::Ferrolb);
    if inventory.ferrolb.speaker.is_none() || !has_moved || inventory.restriction().is_some() {
        plan.changes.clear();
        plan.problems.push(
            "--uninstall: MetalLB's speakers are not stopped on all nodes; first run this command without it"
                .to_owned(),
        );
        plan.next = options.command("--apply");
        return Ok(plan);
    }

    let mut objects = match &inventory.release {
        Some(release) => of_release(release, inventory)?,
        None => of_manifests(client, &inventory.namespace).await?,
    };
    // A repeated run finds MetalLB by its workloads, so they go last.
    objects.retain(|object| !inventory.metallb.both().any(|workload| is_same(workload, object)));
    objects.extend(inventory.metallb.both().cloned());
    match &inventory.release {
        Some(release) if release.is_of_metallb() => objects.extend_from_slice(&release.records),
        Some(release) => {
            let name = |object: &Value| object.pointer("/metadata/name").and_then(Value::as_str).map(str::to_owned);
            let is_webhook = |object: &Value| {
                name(object).is_some_and(|name| [WEBHOOK_SERVICE, WEBHOOK_CONFIGURATION].contains(&name.as_str()))
            };
            let patch = release.disown(is_webhook, |object| is_kept(object, inventory)).map_err(Failure::Failed)?;
            let what = "take the webhooks out of the release: they are ferrolb's";
            plan.changes.push(Change::new(&release.secret, what, Verb::Merge(patch)));
            plan.notes.push(format!(
                "Helm release {} is that of a parent chart, and stays; remove MetalLB from the chart before its next upgrade",
                release.description()
            ));
        }
        None => {}
    }

    if let Some(frr) = inventory.metallb.frr.as_ref().filter(|frr| !objects.iter().any(|object| is_same(frr, object))) {
        plan.notes.push(format!("{} has no pods and stays; remove FRR-K8s as you installed it", display_name(frr)));
    }

    let first = plan.changes.len();
    plan.changes.extend(objects.iter().map(|object| Change::new(object, "delete", Verb::Delete)));
    plan.removals = first..plan.changes.len();
    plan.next = backup::deletion_command();
    Ok(plan)
}

/// The objects of a release that go with MetalLB.
fn of_release(release: &Release, inventory: &Inventory) -> Result<Vec<DynamicObject>, Failure> {
    let of_ferrolb = inventory.objects_of_ferrolb()?;
    let mut objects = Vec::new();
    for object in release.objects().map_err(Failure::Failed)? {
        let document = serde_json::to_value(&object).unwrap_or_default();
        let is_needed = is_kept(&document, inventory) || of_ferrolb.iter().any(|other| is_same(other, &object));
        if !is_needed && !has_policy(&document) && (release.is_of_metallb() || is_of("metallb", &object)) {
            objects.push(object);
        }
    }
    Ok(objects)
}

/// The objects of an installation without Helm, except for its workloads.
async fn of_manifests(client: &Client, namespace: &str) -> Result<Vec<DynamicObject>, Failure> {
    let all = ListParams::default();
    let mut objects = Vec::new();
    for resource in [resource::<ServiceAccount>(), resource::<Role>(), resource::<RoleBinding>()] {
        objects.extend(list(client, &resource, Some(namespace), &all).await?);
    }

    // A MetalLB in another namespace has the same labels.
    let mut bindings = list(client, &resource::<ClusterRoleBinding>(), None, &all).await?;
    let others: Vec<_> = bindings.extract_if(.., |binding| !binds_only(binding, namespace)).collect();
    for role in list(client, &resource::<ClusterRole>(), None, &all).await? {
        let binds = |binding: &DynamicObject| {
            text(binding, "/roleRef/kind") == kind(&role) && text(binding, "/roleRef/name") == role.name_any()
        };
        if bindings.iter().any(binds) && !others.iter().any(binds) {
            objects.push(role);
        }
    }
    objects.extend(bindings);

    objects.retain(|object| is_of("metallb", object));
    objects.extend(get(client, &resource::<ConfigMap>(), Some(namespace), EXCLUDED_INTERFACES).await?);
    Ok(objects)
}

/// Whether all subjects of a binding are in a namespace.
fn binds_only(binding: &DynamicObject, namespace: &str) -> bool {
    let subjects = binding.data.get("subjects").and_then(Value::as_array);
    subjects.is_some_and(|all| all.iter().all(|subject| subject.get("namespace").is_some_and(|it| it == namespace)))
}
