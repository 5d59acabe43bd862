//! The tunnel between nodes.

use ferrolb_lab::{Lab, Traffic};

use super::Scene;
use super::obstacles::filter_source_addresses;
use crate::common::{WEB, nodes, run, shell};

const TUNNEL: &str = "--tunnel-port=7948";

#[test]
fn connections_survive_where_a_router_is_between_the_nodes_and_after_the_device_was_deleted() {
    let Some(mut scene) = Scene::new(2, &[TUNNEL]) else { return };
    // The gateway forwards between the nodes' IPv4 addresses, and nothing with a client's address passes between them directly.
    let gateway = scene.lab.layout().gateways()[0];
    shell(&scene.lab, "gateway", "cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects");
    shell(&scene.lab, "node-1", &format!("ip route add 10.10.0.12 via {gateway}"));
    shell(&scene.lab, "node-2", &format!("ip route add 10.10.0.11 via {gateway}"));
    for node in nodes(&scene.lab) {
        shell(
            &scene.lab,
            &node,
            "sysctl net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.default.rp_filter=1; ip link delete ferrolb0",
        );
        let is_back = |lab: &Lab| {
            run(lab, &node, &["ip", "neighbour", "show", "dev", "ferrolb0"]).1.contains("PERMANENT").then_some(())
        };
        scene.lab.wait_for("the device is back", is_back).unwrap();
    }
    shell(&scene.lab, "node-1", "ip rule delete oif ferrolb0");
    let is_back = |lab: &Lab| shell(lab, "node-1", "ip rule").contains("ferrolb0").then_some(());
    scene.lab.wait_for("the policy rule is back", is_back).unwrap();
    filter_source_addresses(&scene);
    scene.rings_are_whole();

    let owner = scene.open(&Traffic::TCP);
    scene.drain(&owner);
    scene.all_work("a move");
    scene.lab.restart(&owner).unwrap();
    scene.all_work("a restart of the speaker");
}

#[test]
fn the_tunnel_takes_only_packets_for_services_and_only_from_nodes() {
    let Some(scene) = Scene::new(2, &[TUNNEL]) else { return };
    let Scene { lab, vip, .. } = &scene;
    let record = "table ip record { set seen { type ipv4_addr . ipv4_addr; flags dynamic; }
        chain arrived { type filter hook prerouting priority -305; iifname ferrolb0 meta length 333 add @seen { ip saddr . ip daddr }; }; }";
    shell(lab, "node-1", &format!("nft '{record}'"));
    let link = shell(lab, "node-1", "ip -brief link show ferrolb0");
    let mac = link.split_whitespace().nth(2).unwrap();

    let device = "ip link add ferrolb0 up type vxlan id 179 remote 10.10.0.11 dstport 7948";
    shell(lab, "client", device);
    let send = |host: &str, address: &str| {
        let neighbour = format!("ip neighbour replace {address} lladdr {mac} dev ferrolb0");
        shell(lab, host, &format!("{neighbour}; ping -c 1 -W 0.2 -s 305 -I ferrolb0 {address} || true"));
    };
    let seen = lab.wait_for("a node's packet for the Service arrives", |lab| {
        send("client", &vip.to_string());
        for address in ["10.10.0.11", "10.244.1.2", &vip.to_string()] {
            send("node-2", address);
        }
        Some(shell(lab, "node-1", "nft list set ip record seen")).filter(|seen| seen.contains("elements"))
    });

    let seen = seen.unwrap();
    assert!(seen.contains(&format!(" . {vip} }}")) && !seen.split_once("elements").unwrap().1.contains(','), "{seen}");
}

#[test]
fn nodes_with_gossip_addresses_in_different_subnets_need_the_tunnel() {
    for flags in [&[][..], &[TUNNEL]] {
        let Some(mut scene) = Scene::new(2, flags) else { return };
        let gateway = scene.lab.layout().gateways()[0];
        let forward = "cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects";
        shell(&scene.lab, "gateway", forward);
        // Each node keeps its address, in a subnet of its own.
        for (node, address) in [("node-1", "10.10.0.11"), ("node-2", "10.10.0.12")] {
            let script = format!(
                "before=$(ip -4 -brief address show eth0 | awk '{{ print $3 }}')
                 ip address add {address}/32 dev eth0; ip address delete $before dev eth0
                 ip route replace default via {gateway} dev eth0 onlink"
            );
            shell(&scene.lab, node, &script);
        }

        if flags.is_empty() {
            scene.says("node-1", &["explain", WEB], "set speaker.tunnel.enabled");
        } else {
            scene.rings_are_whole();
            let owner = scene.open(&Traffic::TCP);
            scene.drain(&owner);
            scene.all_work("a move");
        }
    }
}

#[test]
fn a_tunnel_whose_port_is_closed_or_whose_fragments_are_dropped_is_a_fault() {
    for (packets, reason) in [("udp dport 7948", "get no answer"), ("ip frag-off & 0x3fff != 0", "are dropped")] {
        let Some(scene) = Scene::new(2, &[TUNNEL]) else { return };
        let chain = format!("type filter hook prerouting priority -500; {packets} drop");
        shell(&scene.lab, "node-2", &format!("nft 'table inet closed {{ chain c {{ {chain}; }}; }}'"));
        scene.probe_again();
        scene.says("node-1", &["status", "--output", "json"], "connectionsNotKept");
        scene.says("node-1", &["status"], reason);
    }
}

#[test]
fn a_node_whose_tunnel_port_is_taken_uses_the_direct_paths() {
    let Some(mut scene) = Scene::new(2, &[TUNNEL]) else { return };
    scene.lab.stop("node-1").unwrap();
    shell(
        &scene.lab,
        "node-1",
        "nft delete table ip ferrolb-rings; ip link delete ferrolb0; ip link add other up type vxlan external dstport 7948",
    );
    scene.lab.start("node-1").unwrap();
    scene.lab.wait_for_members().unwrap();
    scene.says("node-1", &["status"], "speaker.tunnel.port");
    for node in nodes(&scene.lab) {
        let chains = "nft list chains | grep --count 'chain link-' || true";
        scene
            .lab
            .wait_for("both families take the link", |lab| (shell(lab, &node, chains).trim() == "2").then_some(()))
            .unwrap();
    }

    let owner = scene.open(&Traffic::TCP);
    scene.drain(&owner);
    scene.all_work("a move");
    shell(&scene.lab, "node-1", "ip link delete other");
    scene.says("node-1", &["status"], "No faults");
}
