//! The plans of a migration on objects in memory, interrupted after any write. The cluster's tests run them on an API server.

use std::net::IpAddr;

use ferrolb_api::labels::DAEMON_FERROLB;
use ferrolb_config::{UnknownFields, parse, read};
use ferrolb_speaker::admin::{Takeover, TakeoverPeer, TakeoverRoute};
use ipnet::IpNet;
use kube::ResourceExt;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};

use super::agent::{AGENT, Agent, COPY};
use super::baseline::Baseline;
use super::inventory::{Compat, Inventory, has_left_bird};
use super::operator::Installation;
use super::plan::{Steps, set_label};
use super::resources::Configuration;
use crate::migrate::objects::{Change, Verb};

fn configuration(version: &str) -> Configuration {
    let information = json!({ "metadata": { "name": "default" }, "spec": { "calicoVersion": version } });
    let mut resources = read("ClusterInformation", &information, UnknownFields::Refuse).unwrap();
    resources.calico = true;
    Configuration {
        calico: parse(&resources).config.calico.unwrap(),
        secrets: Vec::new(),
        differing_secrets: Vec::new(),
        problems: Vec::new(),
    }
}

/// Two nodes with BIRD, installed by the manifest, whose probe has these flags.
fn cluster(flags: &[&str], has_affinity: bool) -> Inventory {
    let source = json!({ "configMapKeyRef": { "name": "calico-config", "key": "calico_backend" } });
    let env = json!([{ "name": "CALICO_NETWORKING_BACKEND", "valueFrom": source }]);
    let terms = json!({ "nodeSelectorTerms": [{ "matchExpressions": [{ "key": "rack", "operator": "Exists" }] }] });
    let pod = json!({
        "affinity": has_affinity.then(|| json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": terms } })),
        "initContainers": [{ "name": "upgrade-ipam", "env": env }],
        "containers": [{ "name": AGENT, "env": env, "readinessProbe": { "exec": { "command": flags } } }],
    });
    let strategy = json!({ "type": "RollingUpdate", "rollingUpdate": { "maxUnavailable": 2 } });
    let spec = json!({ "selector": {}, "updateStrategy": strategy, "template": { "spec": pod } });
    let agent = Agent {
        daemon_set: from_value(json!({ "metadata": { "name": AGENT, "annotations": {} }, "spec": spec })).unwrap(),
        copy: None,
        config_map: from_value(
            json!({ "metadata": { "name": "calico-config" }, "data": { "calico_backend": "bird" } }),
        )
        .unwrap(),
    };

    let ready = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
    let nodes = ["a", "b"].map(|name| from_value(json!({ "metadata": { "name": name }, "status": ready })).unwrap());
    let mut inventory = Inventory { agent, installation: None, speaker: None, nodes: nodes.into(), pods: Vec::new() };
    install_speakers(&mut inventory, &["--compat=calico", "--compat-labelled-nodes-only"]);
    inventory
}

fn install_speakers(inventory: &mut Inventory, args: &[&str]) {
    let template = json!({ "spec": { "containers": [{ "name": "speaker", "args": args }] } });
    inventory.speaker = from_value(json!({ "spec": { "selector": {}, "template": template } })).unwrap();
}

/// Merges as the API server does: `null` removes a field, and entries with a name are merged with their namesakes.
fn merge(into: &mut Value, patch: &Value) {
    if let Some(fields) = patch.as_object() {
        for (name, value) in fields {
            merge(&mut into[name], value);
            into.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        }
    } else if patch[0]["name"].is_string() {
        merge(
            into.as_array_mut().unwrap().iter_mut().find(|entry| entry["name"] == patch[0]["name"]).unwrap(),
            &patch[0],
        );
    } else {
        into.clone_from(patch);
    }
}

fn write<T: Serialize + DeserializeOwned>(object: &mut T, change: &Change) {
    let mut value = json!(object);
    match &change.verb {
        Verb::Put | Verb::Replace | Verb::Apply => value = json!(change.object),
        Verb::Delete => value = Value::Null,
        Verb::Merge(fields) | Verb::MergeByName(fields) => merge(&mut value, fields),
    }
    *object = from_value(value).unwrap();
}

/// Runs the command until it has made so many writes, and upgrades the speakers if it ends with that advice. Returns the number of writes
/// that were planned.
fn run(inventory: &mut Inventory, rollback: bool, writes: usize) -> usize {
    let steps = if rollback {
        Steps::rollback(inventory, None)
    } else {
        Steps::forward(inventory, &configuration("v3.32.1"), None)
    };
    assert_eq!(steps.problems, [""; 0]);
    let label = if rollback { inventory.label_for_bird() } else { Some(DAEMON_FERROLB) };
    let moves = steps.nodes.iter().map(|name| set_label(inventory.node(name).unwrap(), label, "")).collect();
    let changes = [steps.before, moves, steps.after].concat();

    for change in changes.iter().take(writes) {
        match change.object.name_any().as_str() {
            AGENT => write(&mut inventory.agent.daemon_set, change),
            COPY => write(&mut inventory.agent.copy, change),
            "calico-config" => write(&mut inventory.agent.config_map, change),
            name => write(inventory.nodes.iter_mut().find(|node| node.name_any() == name).unwrap(), change),
        }

        let agent = &inventory.agent;
        assert!(agent.runs_bird() || inventory.compat() == Compat::AllNodes, "a new node would have no daemon");
        assert!(agent.runs_bird() || inventory.nodes.iter().all(has_left_bird), "a node has no daemon");
        assert!(!agent.is_prepared() || agent.copy.is_some(), "labelled nodes have no agent");
        assert!(
            !agent.runs_bird() || agent.is_paused() || !inventory.nodes.iter().any(has_left_bird),
            "BIRD starts beside a speaker"
        );
    }
    if changes.len() <= writes && steps.next.contains("labelledNodesOnly=false") {
        install_speakers(inventory, &["--compat=calico"]);
    }
    changes.len()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn fuzz_runs_that_end_after_any_write_leave_a_daemon_on_each_node_and_both_ways_open(
        runs in prop::collection::vec((prop::bool::weighted(0.3), 0_usize..8), 0..12),
        flags in prop::sample::select(vec![vec!["-felix-ready", "-bird-ready"], vec!["--felix-ready", "--bird-ready", "--bird6-ready"]]),
        has_affinity: bool,
    ) {
        let original = cluster(&flags, has_affinity);
        let mut inventory = original.clone();
        for (rollback, writes) in runs {
            run(&mut inventory, rollback, writes);
        }

        let mut back = inventory.clone();
        run(&mut back, true, usize::MAX);
        prop_assert_eq!(back.agent, original.agent);
        prop_assert!(!back.nodes.iter().any(has_left_bird));

        let planned = [(); 4].map(|()| run(&mut inventory, false, usize::MAX));
        prop_assert_eq!(planned[3], 0);
        prop_assert!(!inventory.agent.runs_bird() && inventory.agent.copy.is_none());
        prop_assert_eq!(inventory.agent.daemon_set.spec, cluster(&flags[..1], has_affinity).agent.daemon_set.spec);
    }
}

#[test]
fn a_cluster_that_version_0_2_has_moved_gets_its_reference_back_or_returns_to_bird() {
    let mut moved = cluster(&["-felix-ready"], false);
    let edited_manifest = moved.agent.daemon_set.spec.clone();
    install_speakers(&mut moved, &["--compat=calico"]);
    let pod = moved.agent.daemon_set.spec.as_mut().unwrap().template.spec.as_mut().unwrap();
    pod.containers[0].env = from_value(json!([{ "name": "CALICO_NETWORKING_BACKEND", "value": "vxlan" }])).unwrap();
    for node in &mut moved.nodes {
        let change = set_label(node, Some(DAEMON_FERROLB), "");
        write(node, &change);
    }

    let mut repaired = moved.clone();
    run(&mut repaired, false, usize::MAX);
    assert!(!repaired.agent.runs_bird());
    assert_eq!(repaired.agent.daemon_set.spec, edited_manifest);

    run(&mut moved, true, usize::MAX);
    assert_eq!(moved.agent, cluster(&["-felix-ready", "-bird-ready"], false).agent);
}

#[test]
fn an_installation_can_move_where_the_operator_accepts_it_without_bgp() {
    let pool = |encapsulation: &str| json!([{ "cidr": "10.244.0.0/16", "encapsulation": encapsulation }]);
    for (version, network, can_move) in [
        ("v3.28.0", json!({ "ipPools": pool("VXLANCrossSubnet") }), true),
        ("v3.28.0", json!({ "ipPools": [{ "cidr": "10.244.0.0/16" }] }), false),
        ("v3.32.1", json!({ "ipPools": pool("IPIPCrossSubnet") }), false),
        ("v3.32.1", json!({ "ipPools": pool("None") }), false),
        ("v3.32.1", json!({ "ipPools": pool("None"), "clusterRoutingMode": "Felix" }), true),
        ("v3.32.1", json!({ "ipPools": [] }), true),
        ("v3.32.1", json!({ "ipPools": pool("VXLAN"), "linuxDataplane": "VPP" }), false),
        ("v3.33.0", json!({ "ipPools": pool("IPIP") }), true),
        ("v3.33.0", json!({ "ipPools": pool("IPIP"), "clusterRoutingMode": "BIRD" }), false),
        ("v3.33.0", json!({ "ipPools": [{ "cidr": "fd00::/48" }] }), false),
    ] {
        let object =
            from_value(json!({ "metadata": { "name": "default" }, "spec": { "calicoNetwork": network } })).unwrap();
        let verdict = Installation { object, overlay: None }.without_bgp(configuration(version).calico.release());
        assert_eq!(verdict.is_ok(), can_move, "{version} {network}: {verdict:?}");
    }
}

#[test]
fn a_move_needs_every_session_and_route_but_those_of_dead_machines() {
    let [node, other_node, router] = [2, 3, 254].map(|last| IpAddr::from([192, 0, 2, last]));
    let block: IpNet = "10.244.2.0/26".parse().unwrap();
    let mut state = Takeover::default();
    for (address, name) in [(node, Some("b")), (other_node, Some("c")), (router, None)] {
        state
            .peers
            .insert(address, TakeoverPeer { node: name.map(str::to_owned), up: true, ..TakeoverPeer::default() });
    }
    state.routes.insert(block, TakeoverRoute { gateway: Some(node), ..TakeoverRoute::default() });
    let baseline = Baseline::new(&state);
    assert_eq!(baseline.missing(&state), [""; 0]);

    state.routes.get_mut(&block).unwrap().stale = true;
    state.peers.get_mut(&router).unwrap().up = false;
    assert_eq!(baseline.missing(&state), ["no session with 192.0.2.254", "no peer advertises 10.244.2.0/26"]);

    state.routes.clear();
    state.peers.get_mut(&node).unwrap().up = false;
    state.peers.get_mut(&router).unwrap().unreachable = true;
    assert_eq!(baseline.missing(&state), ["no session with 192.0.2.2", "no route to 10.244.2.0/26"]);

    state.down.insert("b".to_owned(), vec![block]);
    assert_eq!(baseline.missing(&state), [""; 0]);
}
