//! The only route reflector dies. With Calico's resources there is no route by the Node object to fall back on.

use ferrolb_lab::{Family, Lab, Options, RouteMode};

use super::{RESOURCES, VALUES, blocks, felix, nodes, object, shell};
use crate::common::{ferrolb, lab_with};
use crate::routes::reaches;

/// Waits until a node has this many routes to the pods of node-`number`.
fn has_routes_to(lab: &Lab, node: &str, number: u8, count: usize) {
    let show = format!("ip route show 10.244.{number}.0/24; ip -6 route show fd00:10:244:{number}::/64");
    let what = format!("{node} has {count} routes to the pods of node-{number}");
    lab.wait_for(&what, |lab| (shell(lab, node, &show).lines().count() == count).then_some(())).unwrap();
}

#[test]
fn clients_keep_their_routes_to_each_other_when_the_reflector_dies() {
    let options = Options {
        family: Family::Dual,
        routes: Some(RouteMode::Mesh),
        values: Some(VALUES.to_owned()),
        speaker_flags: vec!["--compat=calico".to_owned()],
        ..Options::default()
    };
    let Some((lab, _)) = lab_with(options) else { return };
    felix::program(&lab, 3);
    let configuration = RESOURCES.replace("asNumber: 64512", "nodeToNodeMeshEnabled: false");
    let peers = object("BGPPeer", "reflector", "peerSelector: \"kubernetes.io/hostname == 'node-1'\"");
    lab.apply("calico.yaml", &(configuration + &peers + &blocks(3))).unwrap();
    let reflects = "annotations: {projectcalico.org/RouteReflectorClusterID: 224.0.0.1, ";
    lab.apply("nodes.yaml", &nodes(&lab, &[None; 3]).replacen("annotations: {", reflects, 1)).unwrap();
    lab.wait_for_members().unwrap();
    for client in ["node-2", "node-3"] {
        has_routes_to(&lab, client, 1, 2);
    }
    reaches(&lab, "pod-2", 3);

    lab.kill("node-1").unwrap();
    for client in ["node-2", "node-3"] {
        has_routes_to(&lab, client, 1, 0);
    }

    reaches(&lab, "pod-2", 3);
    let explanation = ferrolb(&lab, "node-2", &["explain-route", "10.244.3.2"]).unwrap();
    assert!(explanation.contains("last choice: the peer is unreachable"), "{explanation}");
    lab.wait_for("the session says why it has ended", |lab| {
        lab.logs("speaker-node-2").unwrap()?.contains("its address does not answer probes").then_some(())
    })
    .unwrap();
}
