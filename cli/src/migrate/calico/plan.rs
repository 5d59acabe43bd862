//! The next steps of a migration from Calico's BIRD or back, derived only from the objects of the cluster.

use ferrolb_api::labels::{BGP_DAEMON, DAEMON_BIRD, DAEMON_FERROLB};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use serde_json::json;

use super::baseline::{ANNOTATION, Baseline};
use super::inventory::{Compat, Inventory, has_left_bird, label};
use super::resources::Configuration;
use crate::migrate::objects::{Change, Verb, display_name, is_node_ready, reference};
use crate::migrate::plan::Plan;

const AGAIN: &str = "ferrolb migrate calico --apply";
const FINISHED: &str = "nothing: no node has BIRD";

/// The steps of one run, in the order of the fields.
#[derive(Debug, Default)]
pub(super) struct Steps {
    pub(super) before: Vec<Change>,
    /// The nodes that change their daemon, one after the other.
    pub(super) nodes: Vec<String>,
    /// Changes that wait until all of Calico's agents have started.
    pub(super) after: Vec<Change>,
    pub(super) problems: Vec<String>,
    pub(super) notes: Vec<String>,
    pub(super) next: String,
}

// === impl Steps ===

impl Steps {
    /// The next steps towards ferrolb, for one node or for all.
    pub(super) fn forward(inventory: &Inventory, configuration: &Configuration, only: Option<&str>) -> Self {
        let agent = &inventory.agent;
        let mut steps = Self::new(inventory, only);
        if !agent.runs_bird() && !agent.is_paused() {
            steps.after_last_step(inventory);
            if only.is_some() && !steps.before.is_empty() {
                steps.problems.push("--node: the last step changes the agent of all nodes; leave it out".to_owned());
            }
            return steps;
        }

        steps.check_calico(inventory, configuration);
        let mut remaining = Vec::new();
        for node in inventory.nodes.iter().filter(|node| label(node) != Some(DAEMON_FERROLB)) {
            if is_node_ready(node) {
                remaining.push(node.name_any());
            } else {
                steps.notes.push(format!(
                    "{} is not ready, so it keeps BIRD until it is, or until the last step",
                    node.name_any()
                ));
            }
        }

        let compat = inventory.compat();
        let has_begun = agent.is_prepared() || inventory.nodes.iter().any(has_left_bird);
        if remaining.is_empty() && has_begun && compat == Compat::AllNodes && only.is_none() {
            steps.last_step(inventory);
            return steps;
        }

        if compat == Compat::AllNodes && !remaining.is_empty() {
            steps.notes.push(
                "a node that reboots may move unchecked; keep routeDistribution.labelledNodesOnly=true while nodes have BIRD".to_owned(),
            );
        }
        steps.before = agent.prepare();
        if !has_begun && only.is_none() {
            steps.next = if compat == Compat::Nowhere {
                upgrade(true)
            } else {
                format!("{AGAIN}, preferably with --node for one node first")
            };
        } else if compat == Compat::Nowhere {
            steps.problems.push(format!("the speakers do not follow Calico's resources yet: {}", upgrade(true)));
        } else {
            steps.before.extend_from_slice(&configuration.secrets);
            steps.nodes = remaining.extract_if(.., |node| only.is_none_or(|only| only == node)).collect();
            let is_last_node = remaining.is_empty() && compat == Compat::LabelledNodes;
            steps.next = if is_last_node { upgrade(false) } else { AGAIN.to_owned() };
        }
        steps
    }

    /// The step that gives the speakers the passwords, and moves no node.
    pub(super) fn copy_secrets(inventory: &Inventory, configuration: &Configuration) -> Self {
        let mut problems = [&configuration.problems[..], &configuration.differing_secrets].concat();
        if inventory.speaker.is_none() {
            problems.push("the Secrets go to ferrolb's namespace; install ferrolb first".to_owned());
        }
        Self {
            before: configuration.secrets.clone(),
            problems,
            next: "ferrolb migrate calico".to_owned(),
            ..Self::default()
        }
    }

    /// The steps back to BIRD, for one node or for all.
    pub(super) fn rollback(inventory: &Inventory, only: Option<&str>) -> Self {
        let agent = &inventory.agent;
        let mut steps = Self::new(inventory, only);
        let has_moved = agent.is_paused() || inventory.nodes.iter().any(has_left_bird);
        if !agent.runs_bird() && !has_moved && inventory.compat() == Compat::Nowhere {
            steps.problems.push(
                "Calico runs without BIRD, and no node has moved to ferrolb: there is nothing to roll back".to_owned(),
            );
            return steps;
        }

        let for_bird = inventory.label_for_bird();
        for node in &inventory.nodes {
            // The label is all that a repeated run knows of a node that has joined after the migration.
            let has_joined = !agent.runs_bird() && !has_left_bird(node);
            if has_joined {
                steps.before.push(set_label(node, Some(DAEMON_FERROLB), "label it: it has no BIRD"));
            }
            if only.is_some_and(|only| only != node.name_any()) {
                continue;
            }
            if has_joined || has_left_bird(node) || Baseline::of(node).is_some() {
                steps.nodes.push(node.name_any());
            } else if label(node) == Some(DAEMON_BIRD) && for_bird.is_none() {
                steps.before.push(set_label(node, None, "remove the label"));
            }
        }

        if !steps.nodes.is_empty() {
            // Without the copy, the pods that run now have no BIRD, and each is replaced when its node returns.
            steps.before.extend(if agent.is_prepared() { agent.prepare() } else { agent.pause() });
            steps.before.extend(inventory.installation.as_ref().and_then(|installation| installation.set_bgp(true)));
            steps.before.extend(agent.set_bird(true));
        }
        let is_off = inventory.compat() == Compat::Nowhere;
        if is_off && !steps.nodes.is_empty() {
            steps.notes.push(
                "no speaker hands its routes over, and BIRD cannot replace them; afterwards run `ip route flush proto 179` and \
                 `ip -6 route flush proto 179` on these nodes"
                    .to_owned(),
            );
        }
        if only.is_some() {
            steps.next = format!("ferrolb migrate calico --rollback --apply for all other nodes, or {AGAIN} to go on");
            return steps;
        }

        steps.after = agent.restore();
        if agent.is_paused() || !steps.nodes.is_empty() {
            steps.after.push(agent.resume());
        }
        if !agent.runs_bird() {
            steps.notes.push("turn BIRD on again in your copy of Calico's manifest or Installation".to_owned());
        }
        let next = if is_off {
            "nothing: all nodes have BIRD"
        } else {
            "helm upgrade of ferrolb with routeDistribution.enabled=false"
        };
        next.clone_into(&mut steps.next);
        steps
    }

    /// The steps as they are printed. `what` says what happens to each node.
    pub(super) fn plan(&self, inventory: &Inventory, configuration: Option<&Configuration>, what: &str) -> Plan {
        let mut changes = self.before.clone();
        changes
            .extend(self.nodes.iter().filter_map(|name| inventory.node(name)).map(|node| set_label(node, None, what)));
        changes.extend_from_slice(&self.after);
        Plan {
            found: found(inventory, configuration),
            changes,
            moves: self.before.len()..self.before.len() + self.nodes.len(),
            joint_move: 0..0,
            removals: 0..0,
            first_restore: None,
            problems: self.problems.clone(),
            notes: self.notes.clone(),
            next: self.next.clone(),
        }
    }

    fn new(inventory: &Inventory, only: Option<&str>) -> Self {
        let mut problems = Vec::from_iter(inventory.agent.problem());
        if let Some(name) = only {
            match inventory.node(name) {
                None => problems.push(format!("there is no node {name} with Calico's agent")),
                Some(node) if !is_node_ready(node) => {
                    problems.push(format!("{name} is not ready, so its move cannot be verified"));
                }
                Some(_) => {}
            }
        }
        Self { problems, ..Self::default() }
    }

    fn check_calico(&mut self, inventory: &Inventory, configuration: &Configuration) {
        self.problems.extend_from_slice(&configuration.problems);
        self.problems.extend_from_slice(&configuration.differing_secrets);
        if !inventory.has_class() {
            self.problems.extend(configuration.calico.load_balancer_pools.iter().map(ToString::to_string));
        }
        if let Some(installation) = &inventory.installation {
            self.problems.extend(installation.without_bgp(configuration.calico.release()).err().unwrap_or_default());
            self.notes.extend(installation.note());
        }
    }

    fn last_step(&mut self, inventory: &Inventory) {
        let agent = &inventory.agent;
        for node in inventory.nodes.iter().filter(|node| label(node) != Some(DAEMON_FERROLB)) {
            self.before.push(set_label(node, Some(DAEMON_FERROLB), "it is not ready, and will come back without BIRD"));
        }

        // No pod may start between the changes of template and ConfigMap.
        self.before.extend(agent.pause());
        self.before.extend(inventory.installation.as_ref().and_then(|installation| installation.set_bgp(false)));
        self.before.extend(agent.set_bird(false));
        self.before.extend(agent.restore());
        if agent.is_prepared() {
            self.after.push(agent.resume());
        } else {
            // An unedited manifest has brought BIRD back, and its pods are never ready beside a speaker.
            self.before.push(agent.resume());
        }
        self.notes.extend(agent.manifest_edits());
        FINISHED.clone_into(&mut self.next);
    }

    fn after_last_step(&mut self, inventory: &Inventory) {
        FINISHED.clone_into(&mut self.next);
        if !inventory.nodes.iter().any(has_left_bird) {
            return;
        }

        // Version 0.2 has left a value in the place of the reference to the ConfigMap.
        self.before = inventory.agent.set_bird(false);
        self.before.reverse();
        self.before.extend(inventory.agent.restore());
        self.notes.extend(inventory.agent.manifest_edits());
        if inventory.compat() != Compat::AllNodes {
            self.problems
                .push(format!("no node has BIRD, and the speakers do not serve all nodes: {}", upgrade(false)));
        }
    }
}

/// The change that sets or removes the label of a node, and ends any move of it.
pub(super) fn set_label(node: &Node, daemon: Option<&str>, what: &str) -> Change {
    let fields = json!({ "metadata": { "labels": { BGP_DAEMON: daemon }, "annotations": { ANNOTATION: null } } });
    Change::new(&reference(node), what, Verb::Merge(fields))
}

fn upgrade(labelled_only: bool) -> String {
    format!(
        "helm upgrade of ferrolb with routeDistribution.enabled=true, routeDistribution.compat=calico and \
         routeDistribution.labelledNodesOnly={labelled_only}, then again: {AGAIN}"
    )
}

fn found(inventory: &Inventory, configuration: Option<&Configuration>) -> Vec<(&'static str, String)> {
    let mut found = vec![("Calico's agent", display_name(&reference(&inventory.agent.daemon_set)))];
    if let Some(Configuration { calico, .. }) = configuration {
        found.push((
            "Calico's version",
            calico.version.map_or_else(|| "unknown".to_owned(), |version| version.to_string()),
        ));
        let by = match inventory.installation.as_ref().map(|installation| installation.without_bgp(calico.release())) {
            None => "its manifest".to_owned(),
            Some(Ok(reason)) => format!("the operator, which accepts bgp: Disabled: {reason}"),
            Some(Err(_)) => "the operator, which rejects bgp: Disabled".to_owned(),
        };
        found.push(("Calico is installed by", by));
    }

    let compat = match inventory.compat() {
        Compat::Nowhere => "not by Calico's resources",
        Compat::LabelledNodes => "by Calico's resources on labelled nodes",
        Compat::AllNodes => "by Calico's resources on all nodes",
    };
    let speakers = inventory.speaker.as_ref().map(|speaker| format!("{}, {compat}", display_name(&reference(speaker))));
    found.push(("ferrolb's speakers", speakers.unwrap_or_else(|| "not installed".to_owned())));

    for group in ["nodes with BIRD", "nodes with ferrolb", "nodes that are moving", "nodes without BGP"] {
        let nodes = inventory.nodes.iter().filter(|node| group_of(inventory, node) == group);
        let names: Vec<String> = nodes.map(ResourceExt::name_any).collect();
        found.push((group, if names.is_empty() { "none".to_owned() } else { names.join(" ") }));
    }
    found
}

fn group_of(inventory: &Inventory, node: &Node) -> &'static str {
    match (label(node), inventory.compat()) {
        _ if Baseline::of(node).is_some() => "nodes that are moving",
        _ if inventory.agent.runs_bird() && !has_left_bird(node) => "nodes with BIRD",
        (Some(DAEMON_FERROLB), Compat::LabelledNodes | Compat::AllNodes) | (None, Compat::AllNodes) => {
            "nodes with ferrolb"
        }
        _ => "nodes without BGP",
    }
}
