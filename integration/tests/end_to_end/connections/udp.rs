//! UDP sessions: the client notices if its datagrams reach another pod, or theirs from another address.

use ferrolb_lab::{Lab, Options, RouteMode, Traffic};

use super::Scene;
use crate::common::{binary, nodes, run, shell};

/// A scene whose Service has a UDP port, and no endpoint on its owner.
fn with_udp(count: u8, networks: u8) -> Option<Scene> {
    // A backend in its node's network would answer datagrams from the node's address.
    let with_pods = Options { nodes: count, networks, routes: Some(RouteMode::HostGw), ..Options::default() };
    let scene = Scene::with(with_pods, &[])?;
    scene.lab.endpoints_off(&scene.owner_beside("")).unwrap();
    for file in ["web-endpoints.yaml", "web.yaml"] {
        scene.lab.apply(file, &scene.lab.read(file).unwrap().unwrap().replace("TCP", "UDP")).unwrap();
    }

    let owner = scene.owner_beside("");
    for node in nodes(&scene.lab) {
        lists(&scene.lab, &node, "table ip6 kube-proxy", "to_udp_", true);
        if node == owner {
            scene.datagram_ring_is_empty(&node);
        } else {
            lists(&scene.lab, &node, "set ip6 ferrolb-rings udp-ports", " . 80", true);
        }
    }
    Some(scene)
}

#[track_caller]
fn lists(lab: &Lab, node: &str, object: &str, text: &str, is_listed: bool) {
    let is_right = |lab: &Lab| shell(lab, node, &format!("nft list {object}")).contains(text) == is_listed;
    lab.wait_for(&format!("{text:?} in {object} of {node}: {is_listed}"), |lab| is_right(lab).then_some(())).unwrap();
}

fn annotate(lab: &Lab, service: &str, value: &str) {
    let annotation = format!("metadata:\n  annotations: {{ferrolb.io/keep-udp-flows: '{value}'}}\n");
    lab.apply("web.yaml", &service.replace("metadata:\n", &annotation)).unwrap();
}

#[test]
fn sessions_survive_a_move_and_are_awaited_only_with_the_annotation() {
    // In a second network, the reply to a flow's first datagram needs the return path, although a ring has returned that datagram.
    for networks in [1, 2] {
        let Some(mut scene) = with_udp(2, networks) else { return };
        let first = scene.open(&[Traffic::Datagrams]);
        scene.drain(&first);
        scene.all_work("a move");
        scene.open(&[Traffic::Datagrams]);

        let socket = format!("/run/lab/{first}.sock");
        let program = binary("ferrolb").display().to_string();
        let wait = || run(&scene.lab, &first, &[&program, "--socket", &socket, "wait", &first, "--timeout", "0"]);
        let (status, output) = wait();
        assert!(status == Some(0) && output.contains("UDP sessions that it carries: 2 of default/web"), "{output}");

        let service = scene.lab.read("web.yaml").unwrap().unwrap();
        annotate(&scene.lab, &service, "please");
        scene.says("node-1", &["status"], "\"please\" is ignored");
        annotate(&scene.lab, &service, "True");
        scene.lab.wait_for("the sessions are awaited", |_| wait().1.contains("still carries").then_some(())).unwrap();
    }
}

#[test]
fn sessions_change_at_a_move_if_the_annotation_says_so() {
    let Some(mut scene) = with_udp(2, 1) else { return };
    annotate(&scene.lab, &scene.lab.read("web.yaml").unwrap().unwrap(), "false");
    for node in nodes(&scene.lab) {
        lists(&scene.lab, &node, "set ip6 ferrolb-rings udp-ports", " . 80", false);
    }
    let first = scene.open(&[Traffic::Datagrams]);
    scene.lab.stop(&first).unwrap();
    scene.owner_beside(&first);
    scene.all_are_reset();
}

#[test]
fn an_owner_that_fails_a_proof_gives_its_sessions_up() {
    let Some(mut scene) = with_udp(2, 1) else { return };
    let first = scene.open(&[Traffic::Datagrams]);
    let entries =
        |lab: &Lab| shell(lab, &first, "conntrack --dump --proto udp --dport 80").matches("dport=80 ").count();
    assert!(entries(&scene.lab) > 0);

    shell(&scene.lab, &first, "sysctl net.ipv4.conf.all.forwarding=0 net.ipv6.conf.all.forwarding=0");
    scene.owner_beside(&first);
    scene.lab.wait_for("the entries are gone", |lab| (entries(lab) == 0).then_some(())).unwrap();
    scene.all_are_reset();
}
