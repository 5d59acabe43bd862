//! Calico's pools with IP-in-IP, on real tunnel devices. The test does Felix's part: it sets up `tunl0`.

use ferrolb_lab::{Lab, Options, RouteMode};

use super::{ask, sh, wait_for};
use crate::calico::{RESOURCES, VALUES, blocks, felix, nodes, version};
use crate::common::run;

const NODES: [&str; 2] = ["node-1", "node-2"];

/// Sets Calico's version, and `ipipMode` of the IPv4 pool.
fn configure(lab: &Lab, release: &str, ipip_mode: &str) {
    let resources = RESOURCES.replacen("ipipMode: Never", &format!("ipipMode: {ipip_mode}"), 1);
    lab.apply("calico.yaml", &(resources + &blocks(2) + &version(release))).unwrap();
}

/// Drops the packets between the nodes that match an expression of nftables, and no others.
fn drop_on_the_wire(lab: &Lab, expression: &str) {
    let script = format!(
        "nft 'table netdev wire; delete table netdev wire; table netdev wire {{ chain in {{
             type filter hook ingress device eth0 priority 0; {expression} drop; }}; }}'"
    );
    for node in NODES {
        sh(lab, node, &script);
    }
}

fn pods_reach_each_other(lab: &Lab) -> bool {
    run(lab, "pod-1", &["ping", "-c", "1", "-W", "3", "10.244.2.2"]).0 == Some(0)
}

/// Checks that a change gives the route from node-1 to the pods of node-2 this protocol and metric, and costs no packet.
fn changes_route(lab: &Lab, attributes: &str, change: impl FnOnce()) {
    let ping = lab.ping("pod-1", "10.244.2.2", &[]).unwrap();
    change();
    let expected = format!("10.244.2.0/24 via 10.10.0.12 dev tunl0 {attributes} onlink");
    wait_for(lab, &expected, || (sh(lab, "node-1", "ip route show 10.244.2.0/24").trim() == expected).then_some(()));

    let packets = ping.finish().unwrap();
    let logs = || NODES.map(|node| lab.logs(&format!("speaker-{node}")).unwrap().unwrap_or_default()).join("\n");
    assert!(packets.sent > 0 && packets.lost == 0, "{attributes}: {packets:?}\n{}", logs());
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn pods_are_reached_through_tunl0_which_is_left_out_of_layer_2() {
    let options = Options {
        nodes: 2,
        routes: Some(RouteMode::Mesh),
        values: Some(VALUES.to_owned()),
        speaker_flags: vec!["--compat=calico".to_owned()],
        profile: Some("safe".to_owned()),
        ..Options::default()
    };
    let lab = Lab::up(options).unwrap();
    felix::program(&lab, 2);
    lab.apply("nodes.yaml", &nodes(&lab, &[None; 2]).replace("projectcalico.org/IPv6", "example.org/IPv6")).unwrap();

    // The nodes share a subnet, so CrossSubnet needs no tunnel.
    drop_on_the_wire(&lab, "ip protocol 4");
    configure(&lab, "v3.31.7", "CrossSubnet");
    wait_for(&lab, "pods reach each other without encapsulation", || pods_reach_each_other(&lab).then_some(()));

    // The speakers have learned the routes before Felix has made the device.
    drop_on_the_wire(&lab, "ip daddr 10.244.0.0/16");
    configure(&lab, "v3.31.7", "Always");
    assert!(!pods_reach_each_other(&lab));

    // The first device of this kind loads the module, which creates tunl0 in every network namespace.
    sh(&lab, "node-1", "ip link add office up type ipip local 10.10.0.11 remote 10.10.0.1");
    for (node, address) in NODES.into_iter().zip(["10.244.1.254", "10.244.2.254"]) {
        sh(&lab, node, &format!("ip link set tunl0 up; ip address add {address}/32 dev tunl0"));
    }
    wait_for(&lab, "pods reach each other through the tunnel", || pods_reach_each_other(&lab).then_some(()));

    for (device, reason) in [("tunl0", "it is excluded by configuration"), ("office", "it cannot broadcast")] {
        wait_for(&lab, &format!("{device} is left out because {reason}"), || {
            let status = ask(&lab, "node-1", &["l2"]);
            let interface = status["interfaces"].as_array()?.iter().find(|interface| interface["name"] == device)?;
            (interface["announces"] == false && interface["reason"] == reason).then_some(())
        });
    }

    // The kernel removes the routes of a device that goes down.
    sh(&lab, "node-1", "ip link set tunl0 down; ip link set tunl0 up");
    wait_for(&lab, "the tunnel's routes are back", || pods_reach_each_other(&lab).then_some(()));

    // The routes go to BIRD and come back, Calico is upgraded twice, and then Felix makes them.
    let unlabelled = lab.read("nodes.yaml").unwrap().unwrap();
    changes_route(&lab, "proto bird", || lab.apply("nodes.yaml", &nodes(&lab, &[Some("bird"), None])).unwrap());
    changes_route(&lab, "proto 179", || lab.apply("nodes.yaml", &unlabelled).unwrap());
    changes_route(&lab, "proto 179 metric 1024", || configure(&lab, "v3.32.1", "Always"));
    changes_route(&lab, "proto 80", || {
        configure(&lab, "v3.33.0", "Always");
        wait_for(&lab, "the blackhole is left to Felix", || {
            sh(&lab, "node-1", "ip route show type blackhole").is_empty().then_some(())
        });
        sh(&lab, "node-1", "ip route replace 10.244.2.0/24 via 10.10.0.12 dev tunl0 proto 80 onlink");
    });
}
