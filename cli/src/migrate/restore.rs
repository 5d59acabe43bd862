//! The return of the configuration from the backup. An object that exists is newer than the backup, and stays as it is.

use std::time::Duration;

use kube::Client;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::backup;
use super::inventory::{Inventory, read_definitions};
use super::objects::{Change, Verb, display_name, is_same, kind, restorable};
use super::plan::{Options, Plan, deletions_under_way, hand_over, next, repairs, webhook_deletions};
use super::wait::wait_until;
use crate::output::{Failure, remark};

const CRD: &str = "CustomResourceDefinition";
const WEBHOOKS: &str = "ValidatingWebhookConfiguration";
/// The annotation that makes the API server retry the deletion of a CRD.
const RETRY: &str = "ferrolb.io/retry-deletion";

/// The changes that create the missing configuration, with its namespace, CRDs and webhooks.
///
/// # Errors
/// There is no backup.
pub(super) fn plan(inventory: &Inventory, options: &Options<'_>) -> Result<Plan, Failure> {
    let backup = inventory.required_backup()?;
    let snapshot = backup.snapshot.clone().unwrap_or_default();
    let mut changes = Vec::new();
    if inventory.namespace_object.is_none() {
        changes.extend(snapshot.namespace.iter().map(create));
    }
    if !inventory.metallb.has_running_controller() {
        changes.extend(webhook_deletions(inventory));
    }

    // The webhooks return last: they admit nothing until the controller has given them its certificate.
    let mut repairs = repairs(inventory, options)?;
    let webhooks: Vec<_> =
        repairs.extract_if(.., |change| kind(&change.object) == WEBHOOKS && change.verb != Verb::Delete).collect();
    changes.append(&mut repairs);
    for definition in snapshot.definitions.iter().chain(&backup.objects).filter(|object| kind(object) == CRD) {
        let mut present = inventory.definitions.iter().chain(changes.iter().map(|change| &change.object));
        if !present.any(|object| is_same(object, definition)) {
            changes.push(create(definition));
            changes.extend(hand_over(definition, &inventory.namespace, options));
        }
    }
    changes.extend(inventory.missing().into_iter().map(create));
    changes.extend(webhooks);

    let mut plan = Plan::new(inventory, deletions_under_way(inventory, options), changes, next(inventory, options));
    if inventory.metallb.any().is_some() {
        options.command("").trim_end().clone_into(&mut plan.next);
    } else if inventory.ferrolb.any().is_some() {
        plan.next = format!("ferrolb status, and if that shows no fault: {}", backup::deletion_command());
    }
    Ok(plan)
}

/// Waits at most `limit` until the CRDs that are being deleted are gone, since only then can they be created again. The plan names those
/// that remain.
///
/// The first attempt of the API server's CRD finalizer usually fails, because the storage of the kind is not ready. If its retry meets a
/// stale cache, the finalizer forgets the CRD for five minutes, or until the CRD changes (`crd_finalizer.go` in Kubernetes 1.35). So this
/// annotates each CRD that the finalizer is not working on.
///
/// # Errors
/// The CRDs cannot be listed.
pub(super) async fn await_deletions(client: &Client, limit: Duration) -> Result<(), Failure> {
    let is_being_deleted = |definition: &DynamicObject| definition.metadata.deletion_timestamp.is_some();
    if !read_definitions(client).await?.iter().any(is_being_deleted) {
        return Ok(());
    }

    remark(format_args!("waiting until the API server has deleted the CRDs"));
    let check = async || {
        let mut remaining = Vec::new();
        for definition in read_definitions(client).await?.into_iter().filter(is_being_deleted) {
            if !is_deleting_instances(&definition) {
                let patch = json!({ "metadata": { "annotations": { RETRY: definition.metadata.resource_version } } });
                Change::new(&definition, "retry the deletion", Verb::Merge(patch)).apply(client).await?;
            }
            remaining.push(display_name(&definition));
        }
        Ok(remaining)
    };
    drop(wait_until(limit, check).await);
    Ok(())
}

fn is_deleting_instances(definition: &DynamicObject) -> bool {
    let conditions = definition.data.pointer("/status/conditions").and_then(Value::as_array);
    let mut reasons = conditions.into_iter().flatten().filter_map(|condition| condition.get("reason"));
    reasons.any(|reason| reason == "InstanceDeletionInProgress")
}

fn create(object: &DynamicObject) -> Change {
    let mut object = restorable(object);
    // An owner may be gone too, and the garbage collector would delete the object again.
    object.metadata.owner_references = None;
    (object.metadata.deletion_timestamp, object.metadata.deletion_grace_period_seconds) = (None, None);
    Change::new(&object, "restore from the backup", Verb::Put)
}

/// Applies the changes, and repeats those that fail until `limit`: a new CRD is not served at once. One object that is refused does
/// not hold up the other configuration.
pub(super) async fn apply(client: &Client, changes: &[Change], limit: Duration) -> Result<(), Failure> {
    let mut pending: Vec<&Change> = changes.iter().collect();
    let attempt = async || {
        let mut failures = Vec::new();
        let mut refused: Vec<&Change> = Vec::new();
        for change in pending.clone() {
            let is_webhooks = kind(&change.object) == WEBHOOKS && change.verb != Verb::Delete;
            if refused.iter().any(|earlier| is_webhooks || is_same(&earlier.object, &change.object)) {
                refused.push(change);
            } else if let Err(failure) = change.apply(client).await {
                failures.push(failure.to_string());
                refused.push(change);
            } else {
                remark(format_args!("{}: done", display_name(&change.object)));
            }
        }
        pending = refused;
        Ok(failures)
    };
    let applied = wait_until(limit, attempt).await;
    applied.map_err(|failures| {
        Failure::Failed(format!("not everything is restored:{failures}\nmend that and repeat this command"))
    })
}
