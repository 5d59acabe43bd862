//! The way back to MetalLB: first its speakers return, and once ferrolb is uninstalled, all objects of the backup.

use k8s_openapi::api::apps::v1::ControllerRevision;
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

use super::inventory::Inventory;
use super::label::{LABEL, Product, confine, confined_affinity, is_confined, is_stopped};
use super::moves;
use super::objects::{Change, Verb, is_same, kind, list, number, reference, resource};
use super::plan::{Options, Plan, loss};
use crate::output::Failure;

/// Label by which a DaemonSet knows the template of a pod.
const REVISION: &str = "controller-revision-hash";

/// A backup that was deleted too early is written anew, with the objects as the migration has left them. Restoring those would stop all
/// speakers.
const LATE_BACKUP: &str = "the backup was made after the migration had begun, so it cannot restore MetalLB's controller and webhooks; \
                           when ferrolb is uninstalled, run `helm upgrade --force --take-ownership` for MetalLB's release, or \
                           `kubectl replace` for its manifests";

/// The next changes towards the state before the migration.
///
/// # Errors
/// There is no backup.
pub(super) fn plan(inventory: &Inventory, options: &Options<'_>) -> Result<Plan, Failure> {
    let Inventory { namespace, metallb, ferrolb, .. } = inventory;
    let backup = inventory.required_backup()?;
    let again = options.command("--rollback --apply");
    let mut plan = Plan::new(inventory, Vec::new(), Vec::new(), format!("{again}, for the other nodes"));
    if metallb.any().is_none() {
        plan.problems.extend(loss(inventory, options));
        plan.problems.push("MetalLB is not installed; install it again".to_owned());
        return Ok(plan);
    }

    let has_left = ferrolb.speaker.is_some() || metallb.daemon_sets().any(|all| is_confined(all) || is_stopped(all));
    let mut remaining: Vec<_> =
        inventory.nodes.iter().filter(|node| has_left && Product::of(node) == Product::Ferrolb).collect();
    let moving: Vec<_> = remaining.extract_if(.., |node| options.selects(node)).collect();
    plan.changes.extend(metallb.daemon_sets().filter(|object| is_stopped(object)).map(confine));
    moves::add(&mut plan, inventory, &moving, Product::Metallb);
    let is_late = are_migrated(&backup.objects);
    if ferrolb.any().is_some() {
        plan.notes.extend(is_late.then(|| LATE_BACKUP.to_owned()));
        if remaining.is_empty() {
            plan.next =
                format!("helm uninstall {} --namespace {namespace} --wait, then again: {again}", options.release);
        }
        return Ok(plan);
    }

    if is_late {
        plan.problems.push(LATE_BACKUP.to_owned());
        return Ok(plan);
    }

    // The rollback deletes the backup.
    plan.problems.extend(loss(inventory, options));
    let restore = |object: &DynamicObject| Change::new(object, "restore from the backup", Verb::Put);
    let (daemon_sets, others): (Vec<_>, Vec<_>) = backup.objects.iter().partition(|object| kind(object) == "DaemonSet");
    plan.first_restore = Some(plan.changes.len());
    plan.changes.extend(others.into_iter().map(restore));
    plan.changes.extend(daemon_sets.into_iter().map(restore));
    let labelled = inventory.nodes.iter().filter(|node| has_left || Product::of(node) == Product::Metallb);
    plan.changes.extend(labelled.map(|node| Product::Ferrolb.take(node, &format!("remove the label {LABEL}"))));
    plan.changes.extend(backup.changes(namespace, "delete the backup", &Verb::Delete)?);

    let controller = metallb.controller.as_ref().map_or_default(ResourceExt::name_any);
    plan.next = format!("kubectl --namespace {namespace} rollout status deployment/{controller}");
    Ok(plan)
}

/// Whether a migration has changed these objects of MetalLB. A user may have stopped the controller too, but has left the webhooks.
fn are_migrated(objects: &[DynamicObject]) -> bool {
    let of_kind = |name| objects.iter().filter(move |object| kind(object) == name);
    let has_webhooks = of_kind("ValidatingWebhookConfiguration").next().is_some();
    let has_stopped_controller = of_kind("Deployment").any(|controller| number(controller, "/spec/replicas") == 0);
    (has_stopped_controller && !has_webhooks) || of_kind("DaemonSet").any(|all| is_confined(all) || is_stopped(all))
}

/// Marks the pods that MetalLB has started during the migration as pods of the original templates, so that no rolling update restarts
/// them. They are the same, since a DaemonSet replaces the node affinity of each pod by its node's name.
pub(super) async fn keep_pods(client: &Client, inventory: &Inventory) -> Result<(), Failure> {
    let originals = &inventory.required_backup()?.objects;
    for current in inventory.metallb.daemon_sets() {
        let Some(original) = originals.iter().find(|original| is_same(original, current)) else { continue };
        let mut confined = template(original);
        if let Some(spec) = confined.get_mut("spec").and_then(Value::as_object_mut) {
            spec.insert("affinity".to_owned(), confined_affinity(original));
        }
        if confined != template(current) {
            continue;
        }

        let namespace = current.namespace();
        let revisions = resource::<ControllerRevision>();
        let revisions = list(client, &revisions, namespace.as_deref(), &ListParams::default()).await?;
        let (Some(old), Some(new)) = (hash(&revisions, current), hash(&revisions, original)) else { continue };
        let relabel = Verb::Merge(json!({ "metadata": { "labels": { REVISION: new } } }));
        for pod in inventory.metallb.pods.iter().filter(|pod| pod.labels().get(REVISION) == Some(old)) {
            Change::new(&reference(pod), "", relabel.clone()).apply(client).await?;
        }
    }
    Ok(())
}

fn template(daemon_set: &DynamicObject) -> Value {
    daemon_set.data.pointer("/spec/template").cloned().unwrap_or_default()
}

/// The hash of the revision that has a DaemonSet's template. A revision has it as a patch (`getPatch` in Kubernetes 1.37).
fn hash<'a>(revisions: &'a [DynamicObject], daemon_set: &DynamicObject) -> Option<&'a String> {
    let mut patch = template(daemon_set);
    patch.as_object_mut()?.insert("$patch".to_owned(), "replace".into());
    let revision = revisions.iter().find(|revision| revision.data.pointer("/data/spec/template") == Some(&patch))?;
    revision.labels().get(REVISION)
}
