//! The features of `docs/kernels.md`. `make test-kernel` runs these tests on each of its kernels.

use std::net::{IpAddr, SocketAddr};

use ferrolb_lab::control_plane::ADDRESSES;
use ferrolb_lab::{Lab, Options, RouteMode, Router, Traffic};

use super::rings::drain_under_traffic;
use super::{
    ask, assert_in_guest, one_node, pool, sh, two_nodes, wait_for, wait_for_addresses, wait_for_ping, wait_until_served,
};
use crate::common::{WEB, binary, failed_flows, nodes, wait_until_avoided};

/// A pool for layer 2, and one for BIRD, with BFD.
const POOLS: &str = "
ipAddressPools:
- {name: default, addresses: [10.10.52.0/24, 'fd00:10:10::52:0/112']}
- {name: routed, addresses: [10.20.0.0/24, 'fd00:10:20::/112'], autoAssign: false}
l2Advertisements: [{name: lan, ipAddressPools: [default]}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bfdProfiles: [{name: slow, receiveInterval: 2000, transmitInterval: 2000}]
bgpPeers:
- {name: ipv4, myASN: 64512, peerASN: 64601, bfdProfile: slow, peerAddress: 10.10.0.4}
- {name: ipv6, myASN: 64512, peerASN: 64601, bfdProfile: slow, peerAddress: 'fd00:10:10::4'}
";

fn wait_until_no_faults(lab: &Lab) {
    for node in nodes(lab) {
        wait_for(lab, &format!("{node} has no fault"), || {
            ask(lab, &node, &["status"])["faults"].as_array()?.is_empty().then_some(())
        });
    }
}

fn wait_for_next_hops(lab: &Lab, addresses: [IpAddr; 2], nodes: &[&str]) {
    for address in addresses {
        wait_for(lab, &format!("the router sends {address} to {nodes:?}"), || {
            lab.next_hops("tor-1", address).unwrap().iter().eq(nodes).then_some(())
        });
    }
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn services_answer_in_layer_2_and_by_bgp_after_a_drain_and_a_crash() {
    let lab = two_nodes(Options { routers: vec![Router::Bird], values: Some(POOLS.to_owned()), ..Options::default() });
    let on_link = wait_for_addresses(&lab, WEB);
    let [survivor, owner] = drain_under_traffic(&lab);
    let rules = sh(&lab, owner, "nft list table ip ferrolb-rings");
    assert!(rules.contains("dup to"), "{rules}");
    let delayed = sh(&lab, owner, "nft list set ip ferrolb-rings delayed");
    assert!(delayed.contains("size 65535"), "the kernel has given the set no limit: {delayed}");
    lab.undrain(survivor).unwrap();

    lab.endpoints_on(&[survivor]).unwrap();
    crate::bgp::service(&lab, "Cluster", &[survivor.to_owned()]);
    let routed = wait_for_addresses(&lab, "default/api");
    let all_answer = || {
        for address in [on_link, routed].concat() {
            wait_until_served(&lab, address, survivor);
            wait_for_ping(&lab, "client", address);
        }
    };
    wait_for_next_hops(&lab, routed, &["node-1", "node-2"]);
    all_answer();
    wait_for(&lab, "BFD is up", || {
        let sessions = sh(&lab, "tor-1", "birdc -s /run/lab/tor-1/bird.ctl show bfd sessions");
        (sessions.matches(" Up ").count() == 4).then_some(())
    });
    wait_until_no_faults(&lab);

    for address in on_link {
        assert_eq!(lab.client_arp(address).unwrap(), lab.mac_of(owner));
    }
    lab.kill(owner).unwrap();
    wait_for_next_hops(&lab, routed, &[survivor]);
    all_answer();
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn the_pod_network_the_return_path_and_the_tunnel_carry_packets_and_a_dead_pod_is_avoided() {
    assert_in_guest();
    let flags = ["--tunnel-port=7948", "--cni-conf-dir=/run/lab/cni/{node}", "--cni-bin-dir=/run/lab/cni"];
    let speaker_flags = flags.map(str::to_owned).into();
    let lab = two_nodes(Options { networks: 2, routes: Some(RouteMode::Mesh), speaker_flags, ..Options::default() });
    sh(&lab, "node-1", "modprobe br_netfilter");
    sh(&lab, "node-1", "mkdir -p /run/lab/cni; cd /run/lab/cni; mkdir node-1 node-2; touch bridge host-local portmap");
    let values = lab.read("values.yaml").unwrap().unwrap();
    lab.apply("values.yaml", &values.replace("mode: mesh", "mode: mesh, podNetwork: {enabled: true}")).unwrap();

    // The gateway has no route to pods, so its answers need masquerading.
    let pod = lab.layout().node("node-2").unwrap().pod.as_ref().unwrap();
    for address in pod.addresses.iter().chain(&lab.layout().host("gateway").unwrap().addresses) {
        wait_for_ping(&lab, "pod-1", *address);
    }

    // The client's router drops connections whose replies take another way.
    for address in wait_for_addresses(&lab, WEB) {
        wait_until_served(&lab, address, "node-");
    }
    wait_until_no_faults(&lab);

    // With a tunnel, rings use no other way.
    let [dead, owner] = drain_under_traffic(&lab);

    lab.endpoints_on(&nodes(&lab)).unwrap();
    lab.kill(dead).unwrap();
    wait_until_avoided(&lab, owner, dead);
    assert_eq!(failed_flows(&lab, &wait_for_addresses(&lab, WEB), Traffic::Idle), []);
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn a_node_port_of_ipvs_answers_at_the_address_of_the_api_server() {
    let lab = one_node(&pool(), &[]);
    let node = lab.layout().node("node-1").unwrap();
    for (own, pod) in node.addresses.iter().zip(&node.pod.as_ref().unwrap().addresses) {
        let [own, pod] = [SocketAddr::new(*own, 80), SocketAddr::new(*pod, 8080)];
        sh(
            &lab,
            "node-1",
            &format!("ipvsadm -A -t {own} -s rr; ipvsadm -a -t {own} -r {pod} -m; sysctl net.ipv4.vs.conntrack=1"),
        );
    }

    let [ipv4, ipv6] = ADDRESSES;
    let flags = "--gossip-profile safe --gossip-key-file /run/lab/gossip.key --admin-socket /run/lab/api.sock";
    let speaker = format!("{} --source control-plane={ipv4},{ipv6} {flags}", binary("ferrolb-speaker").display());
    sh(&lab, "node-1", &format!("setsid --fork {speaker} >/dev/null 2>&1"));
    for address in ADDRESSES {
        wait_until_served(&lab, address, "node-1");
    }
}
