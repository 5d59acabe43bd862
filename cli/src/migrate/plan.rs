//! The next changes of a migration, and the problems that block them, derived only from the state of the cluster.

use std::ops::Range;

use ferrolb_api::GROUP;
use ferrolb_config::{CONFIG_MAP, SecretInfo, parse};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::backup;
use super::inventory::{Inventory, WEBHOOK_CONFIGURATION, WEBHOOK_SERVICE};
use super::label::{LABEL, Product, confine, is_confined, is_stopped};
use super::objects::{Change, Verb, display_name, flag, is_same, kind, number, text};
use super::release::managed_by_helm;
use super::workloads::Workloads;
use crate::output::{Failure, Printer, table};

/// Name of the Secret with the webhook certificate, the same in MetalLB and ferrolb.
const WEBHOOK_SECRET: &str = "metallb-webhook-cert";

/// Options of the command line that a plan depends on.
#[derive(Debug, Clone)]
pub(super) struct Options<'a> {
    /// Name of ferrolb's Helm release.
    pub(super) release: &'a str,
    /// The only node to move.
    pub(super) node: Option<&'a str>,
}

/// State of the cluster, the next changes, and the problems that block them.
#[derive(Debug, Serialize)]
pub(super) struct Plan {
    #[serde(serialize_with = "as_map")]
    pub(super) found: Vec<(&'static str, String)>,
    pub(super) changes: Vec<Change>,
    /// The indexes of the changes that replace a node's speaker. Each is verified before the next one.
    #[serde(skip)]
    pub(super) moves: Range<usize>,
    /// The indexes of the changes that replace the speakers of several nodes together, while layer 2 pauses.
    #[serde(skip)]
    pub(super) joint_move: Range<usize>,
    /// The indexes of the changes that remove MetalLB. ferrolb is verified before the first one.
    #[serde(skip)]
    pub(super) removals: Range<usize>,
    /// The index of the first change that restores an object from the backup. MetalLB's pods are marked as current before it.
    #[serde(skip)]
    pub(super) first_restore: Option<usize>,
    pub(super) problems: Vec<String>,
    /// Remarks that block nothing.
    pub(super) notes: Vec<String>,
    /// The user's next step after the changes.
    pub(super) next: String,
}

impl Options<'_> {
    pub(super) fn selects(&self, node: &Node) -> bool {
        self.node.is_none_or(|only| only == node.name_any())
    }

    /// The command line of a further step, as the user types it.
    pub(super) fn command(&self, flags: &str) -> String {
        let release = if self.release == "ferrolb" { String::new() } else { format!(" --release {}", self.release) };
        format!("kubectl ferrolb migrate metallb{release} {flags}")
    }
}

// === impl Plan ===

impl Plan {
    /// The next changes towards ferrolb, without those of the nodes.
    pub(super) fn forward(inventory: &Inventory, options: &Options<'_>) -> Result<Self, Failure> {
        let changes = changes(inventory, options)?;
        let mut plan = Self::new(inventory, problems(inventory, options), changes, next(inventory, options));
        if inventory.metallb.any().is_some() {
            plan.problems.splice(..0, loss(inventory, options));
        } else if !inventory.lost().is_empty() {
            plan.notes.extend(loss(inventory, options));
            plan.next = options.command("--restore --apply, unless you have deleted those objects on purpose");
        }
        Ok(plan)
    }

    /// Adds the changes that prepare the nodes, and returns those that move to ferrolb now.
    pub(super) fn prepare_nodes<'a>(&mut self, inventory: &'a Inventory, options: &Options<'_>) -> Vec<&'a Node> {
        let Inventory { metallb, ferrolb, nodes, .. } = inventory;
        let is_running = metallb.speaker.as_ref().is_some_and(|speaker| !is_stopped(speaker));
        let is_whole = is_running && !metallb.daemon_sets().any(is_confined);
        // An upgrade of MetalLB can undo the confinement of its speakers. A node that has moved stays with ferrolb.
        let has_moved = |node: &Node| inventory.runs_ferrolb(&node.name_any());
        if is_whole {
            let unmoved: Vec<Node> = nodes.iter().filter(|node| !has_moved(node)).cloned().collect();
            self.changes.extend(
                Product::Metallb.take_all(&unmoved, &format!("label with {LABEL}, so that ferrolb's speaker waits")),
            );
        }
        if ferrolb.speaker.is_none() {
            return Vec::new();
        }

        if is_running {
            self.changes.extend(metallb.daemon_sets().filter(|object| !is_confined(object)).map(confine));
        }
        let mut remaining: Vec<_> = nodes
            .iter()
            .filter(|node| (is_whole && !has_moved(node)) || Product::of(node) == Product::Metallb)
            .collect();
        let moving: Vec<_> = remaining.extract_if(.., |node| options.selects(node)).collect();
        if !remaining.is_empty() {
            self.next = options.command("--apply, for the other nodes");
        }
        moving
    }

    pub(super) fn new(inventory: &Inventory, problems: Vec<String>, changes: Vec<Change>, next: String) -> Self {
        Self {
            found: overview(inventory),
            changes,
            moves: 0..0,
            joint_move: 0..0,
            removals: 0..0,
            first_restore: None,
            problems,
            notes: Vec::new(),
            next,
        }
    }

    /// The names of the nodes that move together.
    pub(super) fn joint_nodes(&self) -> Vec<String> {
        let objects = self.changes.get(self.joint_move.clone()).into_iter().flatten().map(|change| &change.object);
        objects.filter(|object| kind(object) == "Node").map(ResourceExt::name_any).collect()
    }

    /// The plan as tables.
    pub(super) fn tables(&self, printer: Printer) -> String {
        let found = self.found.iter().map(|(subject, state)| vec![(*subject).to_owned(), state.clone()]);
        let mut text = table(&["FOUND", ""], &found.collect::<Vec<_>>());
        let change = |change: &Change| vec![display_name(&change.object), change.what.clone()];
        let changes: Vec<_> = self.changes.iter().map(change).collect();
        if !changes.is_empty() {
            text = text + "\n" + &table(&["OBJECT", "CHANGE"], &changes);
        }
        let notes: Vec<_> = self.notes.iter().map(|note| vec![note.clone()]).collect();
        if !notes.is_empty() {
            text = text + "\n" + &table(&["NOTES"], &notes);
        }
        let problems: Vec<_> = self.problems.iter().map(|problem| vec![printer.mark(false, problem)]).collect();
        if !problems.is_empty() {
            text = text + "\n" + &table(&["PROBLEMS"], &problems);
        }
        text
    }
}

fn as_map<S: Serializer>(pairs: &[(&str, String)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(subject, state)| (subject, state)))
}

fn overview(inventory: &Inventory) -> Vec<(&'static str, String)> {
    let state = |workload: Option<&DynamicObject>, desired: &str, ready: &str| match workload {
        Some(workload) => {
            let (ready, desired) = (number(workload, ready), number(workload, desired));
            format!("{}, {ready} of {desired} ready", display_name(workload))
        }
        None => "not installed".to_owned(),
    };
    let controller = |of: &Workloads| state(of.controller.as_ref(), "/spec/replicas", "/status/readyReplicas");
    let speaker = |of: &Workloads| state(of.speaker.as_ref(), "/status/desiredNumberScheduled", "/status/numberReady");
    let release = match (&inventory.release, &inventory.release_name) {
        (Some(release), _) => release.description(),
        (None, Some(name)) => format!("{name}, without a record"),
        (None, None) => "none".to_owned(),
    };
    let Inventory { namespace, metallb, ferrolb, baseline, .. } = inventory;
    let addresses = baseline.addresses.values().map(Vec::len).sum::<usize>();
    let order = match (inventory.advertises(), inventory.moves_by_node()) {
        (_, true) => "one at a time",
        (true, false) => "one at a time, then the owners of layer 2 addresses together",
        (false, false) => "all at once",
    };
    vec![
        ("namespace", namespace.clone()),
        ("MetalLB's Helm release", release),
        ("MetalLB's controller", controller(metallb)),
        ("MetalLB's speakers", speaker(metallb)),
        ("ferrolb's controller", controller(ferrolb)),
        ("ferrolb's speakers", speaker(ferrolb)),
        ("nodes move", order.to_owned()),
        ("custom resources", baseline.resources.len().to_string()),
        ("addresses", format!("{addresses} of {} Services", baseline.addresses.len())),
    ]
}

/// The sentence about configuration that only the backup still has.
pub(super) fn loss(inventory: &Inventory, options: &Options<'_>) -> Option<String> {
    let lost: Vec<String> = inventory.lost().into_iter().map(display_name).collect();
    let restore = options.command("--restore --apply");
    (!lost.is_empty()).then(|| format!("only the backup still has {}; restore that with: {restore}", lost.join(", ")))
}

/// A problem for the namespace and for each CRD that is being deleted, and takes the configuration with it.
pub(super) fn deletions_under_way(inventory: &Inventory, options: &Options<'_>) -> Vec<String> {
    let restore = options.command("--restore --apply");
    let containers = inventory.namespace_object.iter().chain(&inventory.definitions);
    containers
        .filter(|object| object.metadata.deletion_timestamp.is_some())
        .map(|object| format!("{} is being deleted; when it is gone, run: {restore}", display_name(object)))
        .collect()
}

fn problems(inventory: &Inventory, options: &Options<'_>) -> Vec<String> {
    let mut problems = deletions_under_way(inventory, options);
    if let Some(daemon_set) = inventory.service_lb.first() {
        problems.push(format!(
            "{daemon_set} shows that k3s's ServiceLB runs, which overwrites the addresses of Services; start each k3s server with \
             --disable=servicelb, and delete any DaemonSet svclb-* that remains"
        ));
    }
    for object in &inventory.leftovers {
        problems.push(format!(
            "{object} has legacy configuration that MetalLB ignores, and ferrolb would use it; delete it, after \
             `ferrolb convert` if you need any of it"
        ));
    }
    problems.extend(inventory.configuration.problems.iter().map(ToString::to_string));
    let parsed = parse(&inventory.configuration.resources);
    problems.extend(parsed.strict().err().unwrap_or_default().iter().map(ToString::to_string));
    for (service, addresses) in &inventory.baseline.addresses {
        if parsed.config.pool_of(addresses).is_none() {
            let list = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            problems.push(format!("Service {service} has {list}, which is in no pool: it would get another address"));
        }
    }
    if let (Some(name), None) = (&inventory.release_name, &inventory.release) {
        problems.push(format!(
            "Helm release {name} has no record in a Secret of namespace {}: `helm uninstall` would delete the CRDs, and with them \
             every custom resource",
            inventory.namespace
        ));
    }
    problems.extend(inventory.ferrolb.both().filter_map(|workload| mismatch(inventory, workload)));
    let is_unavailable = |controller: &&DynamicObject| number(controller, "/status/availableReplicas") == 0;
    if let Some(controller) = inventory.ferrolb.controller.as_ref().filter(is_unavailable) {
        problems.push(format!(
            "{} is not available yet; if that lasts, `kubectl --namespace {} describe pods` says why",
            display_name(controller),
            inventory.namespace
        ));
    }
    problems
}

/// Reason why ferrolb, as installed, cannot replace MetalLB; `None`: it can.
fn mismatch(inventory: &Inventory, workload: &DynamicObject) -> Option<String> {
    let (name, namespace) = (display_name(workload), &inventory.namespace);
    if workload.namespace().as_ref() != Some(namespace) {
        return Some(format!("{name} cannot see the custom resources: install ferrolb in namespace {namespace}"));
    }
    let class_of = |workload: &DynamicObject| flag(workload, "lb-class").unwrap_or_default().to_owned();
    let class = class_of(inventory.metallb.any()?);
    (class != class_of(workload))
        .then(|| format!("{name} serves other Services than MetalLB: install ferrolb with loadBalancerClass {class:?}"))
}

/// The changes before the speakers are replaced, in order.
fn changes(inventory: &Inventory, options: &Options<'_>) -> Result<Vec<Change>, Failure> {
    let mut changes = Vec::new();
    let Inventory { namespace, metallb, .. } = inventory;
    if metallb.any().is_none() {
        return Ok(changes);
    }
    if inventory.backup.is_none() {
        let what = "back up the configuration, and every object that is changed below";
        changes.extend(inventory.new_backup().changes(namespace, what, &Verb::Put)?);
    }
    if let Some(controller) = metallb.controller.as_ref().filter(|_| metallb.has_running_controller()) {
        let none = Verb::Merge(json!({ "spec": { "replicas": 0 } }));
        changes.push(Change::new(controller, "scale to 0: two controllers would assign the same address twice", none));
    }
    if let Some(release) = &inventory.release
        && let Some(patch) = release.keep(|object| is_kept(object, inventory)).map_err(Failure::Failed)?
    {
        let what = "mark CRDs, webhooks and configuration as kept, so that `helm uninstall` leaves them";
        changes.push(Change::new(&release.secret, what, Verb::Merge(patch)));
    }
    changes.extend(webhook_deletions(inventory));
    changes.extend(inventory.definitions.iter().filter_map(|definition| hand_over(definition, namespace, options)));
    changes.extend(repairs(inventory, options)?);
    Ok(changes)
}

pub(super) fn webhook_deletions(inventory: &Inventory) -> impl Iterator<Item = Change> {
    inventory.metallb_webhooks().map(|object| Change::new(object, "delete: ferrolb installs its own", Verb::Delete))
}

/// The change that gives a CRD to ferrolb's release; `None`: the release has it.
pub(super) fn hand_over(definition: &DynamicObject, namespace: &str, options: &Options<'_>) -> Option<Change> {
    let mut owned = definition.clone();
    set_owner(&mut owned, namespace, options);
    owned.annotations_mut().insert("helm.sh/resource-policy".to_owned(), "keep".to_owned());
    if owned.metadata == definition.metadata {
        return None;
    }

    let what = format!("hand over to Helm release {}", options.release);
    let managers = managed_by_helm(definition);
    let metadata = json!({ "labels": owned.labels(), "annotations": owned.annotations(), "managedFields": managers });
    Some(Change::new(definition, what, Verb::Merge(json!({ "metadata": metadata }))))
}

/// Adds the label and the annotations by which Helm knows an object of ferrolb's release.
fn set_owner(object: &mut DynamicObject, namespace: &str, options: &Options<'_>) {
    object.labels_mut().insert("app.kubernetes.io/managed-by".to_owned(), "Helm".to_owned());
    object.annotations_mut().insert("meta.helm.sh/release-name".to_owned(), options.release.to_owned());
    object.annotations_mut().insert("meta.helm.sh/release-namespace".to_owned(), namespace.to_owned());
}

/// The changes that give ferrolb its CRDs and webhooks back. MetalLB has objects of the same names, so its upgrade, rollback or
/// uninstallation overwrites or deletes them.
pub(super) fn repairs(inventory: &Inventory, options: &Options<'_>) -> Result<Vec<Change>, Failure> {
    let mut changes = Vec::new();
    for mut desired in inventory.objects_of_ferrolb()? {
        let is_webhook = [("Service", WEBHOOK_SERVICE), ("ValidatingWebhookConfiguration", WEBHOOK_CONFIGURATION)]
            .contains(&(kind(&desired), desired.name_any().as_str()));
        if !is_webhook && text(&desired, "/spec/group") != GROUP {
            continue;
        }

        let found = inventory.webhooks.iter().chain(&inventory.definitions).find(|found| is_same(found, &desired));
        // The webhooks that have MetalLB's labels are deleted by then.
        if let Some(found) = found.filter(|found| !inventory.metallb_webhooks().any(|other| is_same(other, found))) {
            let selector = "/spec/selector";
            if contains(&found.data, &desired.data) && found.data.pointer(selector) == desired.data.pointer(selector) {
                continue;
            }
            if is_webhook {
                changes.push(Change::new(found, "delete: it was overwritten", Verb::Delete));
            }
        }
        set_owner(&mut desired, &inventory.namespace, options);
        changes.push(Change::new(&desired, format!("restore from Helm release {}", options.release), Verb::Apply));
    }
    Ok(changes)
}

/// Whether an object of MetalLB's release must outlive it: CRDs, configuration, and objects that are ferrolb's by then.
pub(super) fn is_kept(object: &Value, inventory: &Inventory) -> bool {
    let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let name = text("/metadata/name");
    match text("/kind") {
        "CustomResourceDefinition" | "Namespace" => true,
        "Service" => name == WEBHOOK_SERVICE,
        "ValidatingWebhookConfiguration" => name == WEBHOOK_CONFIGURATION,
        // Passwords of BGP peers have a type of their own.
        "Secret" => name == WEBHOOK_SECRET || text("/type") == SecretInfo::BASIC_AUTH,
        "ConfigMap" => name == CONFIG_MAP || inventory.configuration.config_maps.contains(name),
        // A parent chart of MetalLB's may contain custom resources.
        _ => text("/apiVersion").split('/').next() == Some(GROUP),
    }
}

/// Whether `whole` has every field of `part`, also in the entries of lists.
fn contains(whole: &Value, part: &Value) -> bool {
    if let Value::Object(fields) = part {
        return fields.iter().all(|(name, value)| contains(whole.get(name).unwrap_or(&Value::Null), value));
    }
    if let (Value::Array(whole), Value::Array(part)) = (whole, part) {
        return whole.len() == part.len() && whole.iter().zip(part).all(|(whole, part)| contains(whole, part));
    }
    whole == part
}

/// Whether MetalLB's speakers may run on no node.
pub(super) fn has_no_node(inventory: &Inventory) -> bool {
    let is_unlabelled = inventory.nodes.iter().all(|node| Product::of(node) == Product::Ferrolb);
    inventory
        .metallb
        .speaker
        .as_ref()
        .is_none_or(|speaker| is_stopped(speaker) || (is_confined(speaker) && is_unlabelled))
}

pub(super) fn next(inventory: &Inventory, options: &Options<'_>) -> String {
    let (namespace, release) = (&inventory.namespace, options.release);
    if inventory.ferrolb.any().is_none() {
        let class = Some(inventory.class()).filter(|class| !class.is_empty());
        let class = class.map_or_default(|class| format!(" --set loadBalancerClass={class}"));
        return format!(
            "helm upgrade --install {release} charts/ferrolb --namespace {namespace} --values values.yaml{class} --wait, \
             then again: {}",
            options.command("--apply")
        );
    }
    match (inventory.metallb.any(), &inventory.backup) {
        (Some(_), _) => options.command("--uninstall --apply"),
        (None, Some(_)) => backup::deletion_command(),
        (None, None) => "nothing: MetalLB is uninstalled".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configuration_and_objects_of_ferrolb_outlive_the_release_of_metallb() {
        let mut inventory = Inventory::default();
        inventory.configuration.config_maps.insert("metallb".to_owned());
        let outlives = |api_version: &str, kind: &str, name: &str, secret_type: &str| {
            let metadata = json!({ "name": name });
            let object = json!({ "apiVersion": api_version, "kind": kind, "metadata": metadata, "type": secret_type });
            is_kept(&object, &inventory)
        };
        for (api_version, kind, name, secret_type) in [
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition", "bgppeers.metallb.io", ""),
            ("metallb.io/v1beta1", "IPAddressPool", "pool", ""),
            ("metallb.io/v9", "IPAddressPool", "pool", ""),
            ("v1", "ConfigMap", "metallb", ""),
            ("v1", "Secret", "password-of-a-peer", SecretInfo::BASIC_AUTH),
        ] {
            assert!(outlives(api_version, kind, name, secret_type), "{kind} {name}");
        }
        for (api_version, kind, name) in [
            ("apps/v1", "DaemonSet", "metallb-speaker"),
            ("v1", "ConfigMap", "metallb-excludel2"),
            ("v1", "Secret", "metallb-memberlist"),
            ("v1", "Service", "metallb-metrics"),
        ] {
            assert!(!outlives(api_version, kind, name, "Opaque"), "{kind} {name}");
        }
    }
}
