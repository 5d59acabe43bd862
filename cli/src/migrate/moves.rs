//! The order in which nodes go to the other product, in a migration and in its rollback.
//!
//! A node that only speaks BGP moves alone, while the routers use the others. The nodes that own layer 2 addresses move together.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;

use super::advertisements::{Restriction, lift};
use super::inventory::Inventory;
use super::label::Product;
use super::plan::{Options, Plan};
use crate::output::Failure;

/// The next changes towards ferrolb.
pub(super) fn forward(inventory: &Inventory, options: &Options<'_>) -> Result<Plan, Failure> {
    let mut plan = Plan::forward(inventory, options)?;
    let nodes = plan.prepare_nodes(inventory, options);
    if inventory.ferrolb.speaker.is_some() {
        add(&mut plan, inventory, &nodes, Product::Ferrolb);
    }
    Ok(plan)
}

/// Adds the changes that give these nodes to a product.
pub(super) fn add(plan: &mut Plan, inventory: &Inventory, nodes: &[&Node], to: Product) {
    let from = to.other();
    let restriction = inventory.restriction();
    let (alone, together): (Vec<&Node>, Vec<&Node>) = nodes.iter().partition(|node| moves_alone(inventory, node, to));
    let advertisements = &inventory.l2_advertisements;

    if !alone.is_empty() && inventory.uses_layer_2() && restriction.is_none() {
        plan.changes.extend(advertisements.iter().map(|object| Restriction::To(from).impose(object)));
    }
    let what = format!("{}'s speaker stops, and {}'s advertises the same routes", from.name(), to.name());
    let first = plan.changes.len();
    plan.changes.extend(alone.iter().map(|node| to.take(node, &what)));
    plan.moves = first..plan.changes.len();

    if restriction == Some(Restriction::To(to)) {
        plan.changes.extend(advertisements.iter().map(lift));
    } else if !together.is_empty() || restriction.is_some() {
        let what = format!("{}'s speaker stops, and {}'s starts", from.name(), to.name());
        let first = plan.changes.len();
        plan.changes.extend(advertisements.iter().map(|object| Restriction::Paused.impose(object)));
        plan.changes.extend(together.iter().map(|node| to.take(node, &what)));
        plan.changes.extend(advertisements.iter().map(lift));
        plan.joint_move = first..plan.changes.len();
    }
}

fn moves_alone(inventory: &Inventory, node: &Node, to: Product) -> bool {
    let restriction = inventory.restriction();
    if restriction == Some(Restriction::To(to)) {
        return true;
    }
    if restriction == Some(Restriction::Paused) || !inventory.advertises() {
        return false;
    }
    if inventory.workloads(to.other()).speaker.is_none() {
        return false;
    }

    // MetalLB before 0.14.4 does not say which nodes own addresses.
    let owners = &inventory.owners;
    !inventory.uses_layer_2() || (inventory.can_pause() && !owners.is_empty() && !owners.contains(&node.name_any()))
}
