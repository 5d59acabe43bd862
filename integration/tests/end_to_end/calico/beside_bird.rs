//! Speakers that follow Calico's resources on all nodes, while BIRD still runs.

use ferrolb_lab::{Family, Lab, Options, RouteMode};
use serde_json::Value;

use super::{
    RESOURCES, VALUES, bird, blocks, felix, has_bird, has_routes, kill_bird, nodes, shell, start_bird, version,
};
use crate::common::{ferrolb, lab_with};
use crate::routes::reaches;

/// Waits until the comparison with BIRD on node-1 has so many problems, each of them with this text.
fn differs(lab: &Lab, text: &str, count: usize) {
    let ask = |lab: &Lab| ferrolb(lab, "node-1", &["bgp", "takeover", "--output", "json"]);
    let found = lab.wait_for(&format!("{count} problems say {text:?}"), |lab| {
        let state: Value = serde_json::from_str(&ask(lab).ok()?).ok()?;
        let problems = state["problems"].as_array()?;
        let are_expected = problems.len() == count && problems.iter().all(|problem| problem.to_string().contains(text));
        (state["daemon"] == "bird" && are_expected).then_some(())
    });
    found.unwrap_or_else(|error| panic!("{error}: {:?}", ask(lab)));
}

#[test]
fn a_speaker_leaves_bird_alone_names_each_difference_and_takes_over_when_bird_ends() {
    if !has_bird() {
        return;
    }
    let speaker_flags = vec!["--compat=calico".to_owned()];
    let options = Options { family: Family::Dual, routes: Some(RouteMode::Mesh), speaker_flags, ..Options::default() };
    let Some((lab, _)) = lab_with(options) else { return };
    felix::program(&lab, 3);
    let configure = |release, from, to| {
        lab.apply("calico.yaml", &(RESOURCES.replacen::<&str>(from, to, 1) + &blocks(3) + &version(release))).unwrap();
    };
    lab.apply("values.yaml", VALUES).unwrap();
    configure("v3.32.1", "", "");
    for number in 1..=3 {
        start_bird(&lab, number, &bird(number));
    }
    for number in 1..=3 {
        has_routes(&lab, number, "bird");
    }
    reaches(&lab, "pod-1", 2);
    let pings = ["10.244.2.2", "fd00:10:244:2::2"].map(|address| lab.ping("pod-1", address, &[]).unwrap());
    let connections = || {
        shell(
            &lab,
            "node-1",
            "ss -Htn state established '( sport = :179 or dport = :179 )' | grep -o '[^ ]*:[0-9]*' | sort",
        )
    };
    let before = connections();

    // With its address on the Node, a speaker has all that it needs for its sessions.
    lab.apply("nodes.yaml", &nodes(&lab, &[Some("ferrolb"), None, None])).unwrap();
    differs(&lab, "", 0);
    assert!(ferrolb(&lab, "node-1", &["status"]).unwrap().contains("otherDaemon"));

    for (release, from, to, problem, count) in [
        ("v3.31.7", "", "", "the metric and LOCAL_PREF of another version", 2),
        ("v3.32.1", "ipipMode: Never", "ipipMode: Always", "would use IP-in-IP", 2),
        ("v3.32.1", "asNumber: 64512", "programClusterRoutes: Disabled", "would install no route", 4),
        ("v3.32.1", "asNumber: 64512", "nodeToNodeMeshEnabled: false", "the speaker would have none", 4),
        ("v3.32.1", "", "", "", 0),
    ] {
        configure(release, from, to);
        differs(&lab, problem, count);
    }
    crate::bgp::service(&lab, "Local", &["node-1".to_owned()]);
    lab.apply("api.yaml", &lab.read("api.yaml").unwrap().unwrap().replace("true", "false")).unwrap();
    for (node, expected) in [("node-1", Value::from("default/api")), ("node-2", Value::Null)] {
        let is_expected = |lab: &Lab| {
            let state: Value =
                serde_json::from_str(&ferrolb(lab, node, &["bgp", "takeover", "--output", "json"]).ok()?).ok()?;
            (state["unready"]["10.96.0.77/32"] == expected).then_some(())
        };
        lab.wait_for("only the node of an unready pod names its Service", is_expected).unwrap();
    }

    assert_eq!(connections(), before);
    has_routes(&lab, 1, "bird");

    kill_bird(&lab, 1);
    has_routes(&lab, 1, "179");
    super::has_sessions(&lab, 1);
    for ping in pings {
        let packets = ping.finish().unwrap();
        assert!(packets.sent > 0 && packets.lost == 0, "{packets:?}");
    }
}

#[test]
fn a_speaker_that_has_lost_its_values_on_a_moved_node_is_not_ready() {
    let Some((lab, _)) = lab_with(Options { nodes: 1, ..Options::default() }) else { return };
    for label in [None, Some("ferrolb"), None] {
        lab.apply("nodes.yaml", &nodes(&lab, &[label])).unwrap();
        lab.wait_for(&format!("the status follows the label {label:?}"), |lab| {
            let text = ferrolb(lab, "node-1", &["status", "--output", "json"]).ok()?;
            let status: Value = serde_json::from_str(&text).ok()?;
            (status["ready"] == label.is_none() && text.contains("noDaemon") == label.is_some()).then_some(())
        })
        .unwrap();
    }
}
