//! `nodeFailure.failEndpoints`: connections to the pods of a node that dies, and of one whose speaker alone does.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::net::SocketAddr;

use ferrolb_lab::Traffic;
use ferrolb_lab::cluster::Cluster;

use crate::common::{NAMESPACE, Stage, VALUES, WEB, say, stage};

/// Nodes with ready endpoints of the Service, by any of its slices.
fn ready_on(cluster: &Cluster) -> Option<Vec<String>> {
    let slices = cluster.get(&["endpointslices", "--selector", "kubernetes.io/service-name=web"]).ok()?;
    let endpoints = slices["items"].as_array()?.iter().flat_map(|slice| slice["endpoints"].as_array().unwrap());
    let ready = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true);
    let mut nodes: Vec<String> = ready.map(|endpoint| endpoint["nodeName"].as_str().unwrap().to_owned()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    Some(nodes)
}

/// Events of that reason.
fn events_with_reason(stage: &Stage, reason: &str) -> Vec<String> {
    let selector = format!("involvedObject.kind=Node,reason={reason}");
    let events = stage.cluster.get(&["events", "--namespace", "default", "--field-selector", &selector]).unwrap();
    let events = events["items"].as_array().unwrap().iter();
    events.map(|event| event["involvedObject"]["name"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_dead_node_gets_no_new_connections_before_kubernetes_has_noticed_and_a_dead_speaker_changes_nothing() {
    let Some(stage) = stage() else { return };
    // The speakers' own avoidance would hide endpoints that stay in use.
    stage
        .cluster
        .install(&format!("{VALUES}nodeFailure: {{failEndpoints: true, avoidEndpoints: none}}\n"), &[])
        .unwrap();
    stage.speakers_are_whole();
    let nodes = stage.cluster.speaker_nodes();
    let reports = |cluster: &Cluster| {
        let reports = cluster.get(&["nodehealthreports", "--namespace", NAMESPACE]).ok()?;
        (reports["items"].as_array()?.len() == nodes.len()).then_some(())
    };
    stage.cluster.wait_for("every speaker reports", reports).unwrap();
    stage.cluster.wait_for_node_leases().unwrap();

    a_speaker_dies_alone(&stage);
    a_node_dies(&stage);
}

/// Freezes a speaker, so that its kernel keeps answering and no other node takes over.
fn a_speaker_dies_alone(stage: &Stage) {
    let nodes = stage.nodes();
    let (lone, others) = nodes.split_last().unwrap();
    stage.cluster.signal_speaker(lone, "STOP").unwrap();
    let missed = |cluster: &Cluster| {
        let seen = cluster.members().ok()?;
        others.iter().all(|node| seen.get(node).is_some_and(|members| !members.contains(lone))).then_some(())
    };
    stage.cluster.wait_for("its speaker is missed", missed).unwrap();
    stage.cluster.wait_for_lease_renewal().unwrap();
    assert_eq!(ready_on(&stage.cluster).unwrap(), nodes);
    assert_eq!(
        (events_with_reason(stage, "EndpointsFailed"), events_with_reason(stage, "EndpointsNotFailed")),
        (vec![], vec![])
    );
    stage.cluster.signal_speaker(lone, "CONT").unwrap();
    stage.speakers_are_whole();
}

/// Crashes the leader's node: another controller acts in its place.
fn a_node_dies(stage: &Stage) {
    let address = stage.address(WEB);
    let dead = stage.cluster.leader_node().unwrap();
    stage.cluster.wait_for_node_leases().unwrap();
    let others = stage.others(&dead);
    let explained = |cluster: &Cluster| {
        let explained = cluster.ferrolb(&["explain", WEB, "--node", &others[0]]).ok()?;
        String::from_utf8_lossy(&explained.stdout).contains("so that its endpoints fail").then_some(())
    };
    let report = stage
        .cluster
        .lab()
        .gap(SocketAddr::new(address, 80), |lab| {
            lab.kill(&dead)?;
            stage.cluster.wait_for("no ready endpoint is on the dead node", |cluster| {
                (ready_on(cluster)? == others).then_some(())
            })?;
            stage.cluster.proxies_follow(&["web"])?;
            stage.owner_beside(address, &dead);

            // A repeated SYN would go to the same pod.
            let mut flows = lab.flows()?;
            flows.open(&[SocketAddr::new(address, 80)], &[Traffic::Idle; 30])?;
            let opened = flows.check()?;
            assert_eq!(opened.iter().filter(|flow| flow.works()).count(), 30, "{opened:?}");

            let node = stage.cluster.get(&["node", &dead])?;
            let conditions = node["status"]["conditions"].as_array().unwrap();
            let ready = conditions.iter().find(|condition| condition["type"] == "Ready").unwrap();
            assert_eq!(ready["status"], "True", "Kubernetes has not noticed yet");
            stage.cluster.wait_for("it is explained", explained)
        })
        .unwrap();
    say(&format!(
        "with failEndpoints, a node crashed with a pod and the leader on it: gap {:?}; some of {} connections failed for {:?} ({} of them)",
        report.longest_gap(),
        report.attempts,
        report.failing.map_or_default(|failing| failing.duration),
        report.failures,
    ));
    stage.cluster.wait_for("the event is written", |_| events_with_reason(stage, "EndpointsFailed").pop()).unwrap();
    assert_eq!(
        (events_with_reason(stage, "EndpointsFailed"), events_with_reason(stage, "EndpointsNotFailed")),
        (vec![dead.clone()], vec![])
    );

    stage.cluster.lab().heal(&dead).unwrap();
    stage.speakers_are_whole();
    let all = stage.nodes();
    let back = |cluster: &Cluster| (ready_on(cluster)? == all).then_some(());
    stage.cluster.wait_for("its kubelet makes its pods ready again", back).unwrap();
}
