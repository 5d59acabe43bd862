//! The return of the configuration from the backup. An object that exists is newer than the backup, and stays as it is.

use std::time::Duration;

use kube::Client;
use kube::api::DynamicObject;

use super::backup;
use super::inventory::Inventory;
use super::objects::{Change, Verb, display_name, is_same, kind, restorable};
use super::plan::{Options, Plan, deletions_under_way, hand_over, next, repairs, webhook_deletions};
use super::wait::wait_until;
use crate::output::{Failure, remark};

const CRD: &str = "CustomResourceDefinition";
const WEBHOOKS: &str = "ValidatingWebhookConfiguration";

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

    let mut plan = Plan::new(inventory, deletions_under_way(inventory), changes, next(inventory, options));
    if inventory.metallb.any().is_some() {
        "ferrolb migrate metallb".clone_into(&mut plan.next);
    } else if inventory.ferrolb.any().is_some() {
        plan.next = format!("ferrolb status, and if that shows no fault: {}", backup::deletion_command());
    }
    Ok(plan)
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
