//! Where rings cannot work, an address moves only when it must, that move resets connections as it does without them, and the speakers say why.

use std::process::Stdio;
use std::time::Duration;

use ferrolb_lab::Traffic;

use super::Scene;
use crate::common::{WEB, beside, binary, nodes, shell};

/// Makes every node drop the frames of other nodes that have a source address of neither a node nor a pod, as a hypervisor would.
pub(super) fn filter_source_addresses(scene: &Scene) {
    for node in nodes(&scene.lab) {
        let others: Vec<String> =
            beside(&scene.lab, &node).iter().map(|other| scene.lab.mac_of(other).unwrap().to_string()).collect();
        let rules = format!(
            "table inet filter {{ chain frames {{ type filter hook prerouting priority -500
                ether saddr != {{ {} }} accept
                ip saddr != {{ 10.10.0.11-10.10.0.19, 10.244.0.0/16 }} drop
                ip6 saddr != {{ fd00:10:10::11-fd00:10:10::19, fd00:10:244::/48, fe80::/64 }} drop
            }}; }}",
            others.join(", ")
        );
        shell(&scene.lab, &node, &format!("nft '{rules}'"));
    }
    scene.probe_again();
}

#[test]
fn behind_a_filter_of_source_addresses_an_address_stays_until_its_speaker_stops_and_the_drain_ends() {
    let Some(mut scene) = Scene::new(2, &[]) else { return };
    filter_source_addresses(&scene);
    for node in nodes(&scene.lab) {
        scene.says(&node, &["explain", WEB], "probes are dropped on the way");
        scene.says(&node, &["status"], "probes are dropped on the way");
        scene.says(&node, &["status", "--output", "json"], "connectionsLimited");
        scene.says(&node, &["metrics"], "ferrolb_ring_nodes_unusable 1\n");
    }

    let owner = scene.owner_beside("");
    scene.lab.endpoints_on(&[&owner]).unwrap();
    scene.open(&[Traffic::Idle, Traffic::Busy]);
    scene.says(&owner, &["explain", WEB, "--output", "json"], "\"sourceFilter\"");
    scene.lab.drain(&owner).unwrap();
    scene.says(&owner, &["explain", WEB], &format!("It stays on {owner}, although it is draining."));
    let wait = ["wait", &owner, "--timeout=0", "--ignore-endpoints", "--reset"];
    scene.says(&owner, &wait, &format!("A reboot ends the sessions at {}, fd00:", scene.vip));
    scene.all_work("the drain");

    // The pause outlasts what gossip tolerates, and ends with a fresh start.
    scene.lab.pause_for(&owner, Duration::from_secs(2)).unwrap();
    scene.lab.wait_for_members().unwrap();
    assert_eq!(scene.owner_beside(""), owner);
    scene.all_work("a pause of the owner");

    scene.lab.stop(&owner).unwrap();
    scene.owner_beside(&owner);
    scene.all_are_reset();
}

#[test]
fn behind_a_firewall_that_sends_only_tracked_packets_no_connection_hangs() {
    let Some(mut scene) = Scene::new(2, &["--move-after=0"]) else { return };
    let firewall = "nft 'table inet firewall { chain output { type filter hook output priority 0
        meta l4proto tcp ct state untracked drop; }; }'";
    shell(&scene.lab, "node-2", firewall);
    scene.probe_again();
    for node in nodes(&scene.lab) {
        scene.says(&node, &["status"], "firewalls must accept untracked packets");
    }

    let owner = scene.owner_beside("");
    scene.lab.endpoints_on(&[&owner]).unwrap();
    scene.open(&[Traffic::Idle, Traffic::Busy]);
    scene.drain(&owner);
    scene.all_are_reset();
}

#[test]
fn a_speaker_removes_its_rules_on_another_data_plane_and_brings_them_back() {
    let Some(scene) = Scene::new(2, &[]) else { return };
    let strict =
        "ip address add 10.77.0.1/24 dev eth1; sysctl net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=1";
    for (link, more, reason) in [
        ("kube-ipvs0", "", "IPVS mode"),
        ("cilium_host", "", "eBPF"),
        ("kube-dummy-if", "", "kube-router"),
        ("ovn-k8s-mp0", "", "OVN-Kubernetes"),
        ("eth1", strict, "rp_filter is strict on eth0"),
    ] {
        shell(&scene.lab, "node-1", &format!("ip link add {link} type veth; {more}"));
        scene.says("node-1", &["status"], reason);
        scene.wait_for_tables("node-1", 0);
        scene.wait_for("node-2", "has no ring", |connections| connections["ring"].as_array().unwrap().is_empty());
        shell(&scene.lab, "node-1", &format!("ip link delete {link}"));
    }
    scene.wait_for_tables("node-1", 2);
    scene.rings_are_whole();
}

#[test]
fn a_speaker_without_net_admin_announces_and_says_why_it_keeps_no_connections() {
    let Some(mut scene) = Scene::new(2, &["--move-after=0"]) else { return };
    scene.lab.stop("node-2").unwrap();
    shell(&scene.lab, "node-2", "nft 'delete table ip ferrolb-rings; delete table ip6 ferrolb-rings'");
    let script = format!(
        "exec setpriv --bounding-set=-net_admin --inh-caps=-net_admin {} --source dir=/run/lab/source --node-name node-2 \
         --keep-connections --move-after=0 --cluster-id lab --gossip-profile relaxed --gossip-key-file /run/lab/gossip.key --admin-socket /run/lab/node-2.sock",
        binary("ferrolb-speaker").display()
    );
    let mut speaker =
        scene.lab.command("node-2", &["sh", "-c", &script]).unwrap().stderr(Stdio::null()).spawn().unwrap();
    scene.says("node-2", &["status"], "lacks the capability NET_ADMIN");
    scene.wait_for("node-1", "has no ring", |connections| connections["ring"].as_array().unwrap().is_empty());

    scene.drain("node-1");
    scene.open(&[Traffic::Busy]);
    // `ls` fails if a descriptor is closed while it lists them.
    let sockets = "ls -l /proc/$(pgrep --exact --ns $$ --nslist net ferrolb-speaker)/fd || true";
    let sockets = shell(&scene.lab, "node-2", sockets);
    let of_netfilter = shell(&scene.lab, "node-2", "awk '$2 == 12 { print $NF }' /proc/net/netlink");
    assert!(sockets.contains("socket:") && of_netfilter.lines().all(|inode| !sockets.contains(&format!("[{inode}]"))));
    speaker.kill().unwrap();
    speaker.wait().unwrap();
}

#[test]
fn moved_connections_survive_a_reading_of_conntrack_that_fails() {
    let Some(mut scene) = Scene::new(2, &[]) else { return };
    let first = scene.open(&Traffic::TCP);
    scene.drain(&first);
    scene.says(&first, &["status"], "drained: still carries");

    // Each reading opens a socket. The speaker keeps the files that it has, and gets no further one.
    let pid = "pid=$(pgrep --exact --ns $$ --nslist net ferrolb-speaker)";
    let limit =
        format!("{pid}; n=0; while [ -L /proc/$pid/fd/$n ]; do n=$((n + 1)); done; prlimit --pid $pid --nofile=$n:");
    let has_failed = scene.lab.wait_for("the reading fails", |lab| {
        shell(lab, &first, &limit);
        (crate::process::says(lab, &first, "cannot read conntrack") > 0).then_some(())
    });
    has_failed.unwrap();
    scene.all_work("the failure");
    assert_eq!(shell(&scene.lab, &first, "nft list tables").matches("ferrolb-rings").count(), 2);

    shell(&scene.lab, &first, &format!("{pid}; prlimit --pid $pid --nofile=1024:"));
    scene.says(&first, &["status"], "No faults on");
}

mod with_kubernetes {
    use ferrolb_lab::{Api, Options, apiserver};

    use crate::common::{client_is_served, ferrolb, lab_with, shell};

    #[test]
    fn a_node_of_a_cluster_has_rings_only_with_evidence_of_kube_proxy() {
        let Some(_) = apiserver::available().unwrap() else { return };
        let Some((lab, address)) = lab_with(Options { nodes: 1, api: Api::Kube, ..Options::default() }) else { return };
        let has_rings = |expected| {
            let is_so =
                |lab: &_| (shell(lab, "node-1", "nft list tables").contains("ferrolb-rings") == expected).then_some(());
            lab.wait_for(&format!("the node has rings: {expected}"), is_so).unwrap();
        };
        client_is_served(&lab, address);
        has_rings(true);

        lab.stop("node-1").unwrap();
        shell(&lab, "node-1", "nft 'delete table ip kube-proxy; delete table ip6 kube-proxy'");
        lab.start("node-1").unwrap();
        has_rings(false);
        let is_remark =
            |status: &String| status.contains("the data plane is unknown") && status.contains("No faults on");
        lab.wait_for("status says why", |lab| ferrolb(lab, "node-1", &["status"]).ok().filter(is_remark)).unwrap();

        shell(&lab, "node-1", "nft 'table ip nat { chain KUBE-SERVICES { counter; }; }'");
        has_rings(true);
    }
}
