//! The failures of `docs/control-plane.md`, with real API servers and both address families.

mod host;

use std::io::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_lab::control_plane::{ADDRESSES, ControlPlane, NODES, PORT};
use ferrolb_lab::releases::Release;
use ferrolb_lab::{apiserver, missing_requirements, skip};

use crate::common::binary;

/// kubectl notices a dead connection by itself after 30 s. `lab bench` has the exact time.
const BEFORE_KEEPALIVE: Duration = Duration::from_secs(20);

fn up(nodes: u8) -> Option<ControlPlane> {
    if let Some(what) = missing_requirements().first() {
        skip(what);
        return None;
    }
    apiserver::available().unwrap()?;
    // No node is declared down because the machine is busy.
    Some(ControlPlane::up(nodes, "relaxed").unwrap())
}

fn beside(owner: &str) -> Vec<&'static str> {
    NODES.into_iter().filter(|node| *node != owner).collect()
}

/// Waits until one of these nodes answers alone, and serves kubectl of the client and of itself. Returns that node.
#[track_caller]
fn served_by(plane: &ControlPlane, nodes: &[&str]) -> String {
    let owner = plane.owner_among(nodes).unwrap();
    for (host, address) in [("client", ADDRESSES[0]), ("client", ADDRESSES[1]), (&owner, ADDRESSES[0])] {
        let get = ["get", "--raw", "/api/v1/namespaces/default", "--request-timeout=10s"];
        let is_served =
            || plane.kubectl(host, address).unwrap().args(get).output().unwrap().status.success().then_some(());
        plane.wait_for(&format!("{host} is served at {address}"), is_served).unwrap();
    }
    owner
}

#[track_caller]
fn says(plane: &ControlPlane, node: &str, text: &str) {
    let said = plane.wait_for(text, || plane.status(node).to_string().contains(text).then_some(()));
    said.unwrap_or_else(|error| panic!("{error}\n{}", plane.status(node)));
}

/// Waits until the client's ping is answered. With a deadline, `ping` itself would end at the first ICMP error.
#[track_caller]
fn answers_ping(plane: &ControlPlane, address: IpAddr) {
    let is_answered = || plane.shell("client", &format!("ping -c 1 -W 1 {address}")).ok();
    plane.wait_for(&format!("{address} answers ping"), is_answered).unwrap();
}

fn close_gossip_port(plane: &ControlPlane, node: &str) {
    // As with a usual firewall, the node can still send.
    let chain = "chain input { type filter hook input priority 0; udp dport 7947 drop; };";
    plane.shell(node, &format!("nft 'table inet closed {{ {chain} }}'")).unwrap();
}

fn claims(plane: &ControlPlane) -> String {
    plane.shell("control", "grep --count claiming *.speaker.log").unwrap()
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_address_follows_the_ready_api_servers_and_idle_watches_end() {
    let Some(plane) = up(3) else { return };
    plane.start(&NODES).unwrap();

    for signal in ["TERM", "KILL"] {
        let owner = plane.settled(&NODES).unwrap();
        plane.stop(&owner, "speaker", signal).unwrap();
        served_by(&plane, &beside(&owner));
        plane.start_speaker(&owner, "").unwrap();
    }

    let first = plane.settled(&NODES).unwrap();
    let hosts = [beside(&first), vec!["client"]].concat();
    let took = plane.watches_end(&hosts, || plane.lab.kill(&first)).unwrap();
    assert!(took < BEFORE_KEEPALIVE, "{took:?}");
    let second = served_by(&plane, &beside(&first));
    says(&plane, &second, "noSpeaker");

    plane.stop(&second, "kube-apiserver", "KILL").unwrap();
    let last: Vec<&str> = beside(&first).into_iter().filter(|node| *node != second).collect();
    served_by(&plane, &last);
    says(&plane, &second, "nothing listens");

    // One of two nodes dies.
    plane.lab.kill(&second).unwrap();
    plane.settled(&last).unwrap();
    served_by(&plane, &last);
}

#[test]
fn the_first_node_announces_without_an_api_server_and_nodes_that_cannot_join_stay_silent() {
    let Some(plane) = up(3) else { return };
    plane.start_speaker("node-1", "").unwrap();
    plane.owner_among(&["node-1"]).unwrap();
    plane.shell("node-1", "nft flush ruleset").unwrap();
    for address in ADDRESSES {
        answers_ping(&plane, address);
    }

    plane.shell("node-2", "head -c 32 /dev/urandom | base64 >other.key").unwrap();
    plane.start_speaker("node-2", "--gossip-key-file other.key").unwrap();
    close_gossip_port(&plane, "node-3");
    plane.start_speaker("node-3", "").unwrap();
    says(&plane, "node-2", "has a different gossip key");
    for node in ["node-2", "node-3"] {
        says(&plane, node, "addressInUse");
    }
    plane.owner_among(&["node-1"]).unwrap();
}

#[test]
fn a_lost_second_family_a_name_given_twice_and_an_owner_that_receives_no_gossip_are_noticed() {
    let Some(plane) = up(3) else { return };
    plane.start_speaker("node-1", "").unwrap();
    plane.owner_among(&["node-1"]).unwrap();

    plane.shell("node-1", "ip address delete fd00:10:10::11/64 dev eth0").unwrap();
    says(&plane, "node-1", "has no address in the subnet of fd00:");
    answers_ping(&plane, ADDRESSES[0]);
    plane.shell("node-1", "ip address add fd00:10:10::77/64 dev eth0 nodad").unwrap();
    answers_ping(&plane, ADDRESSES[1]);

    plane.start_speaker("node-2", "--node-name node-1").unwrap();
    says(&plane, "node-2", "different host names");
    plane.stop("node-2", "speaker", "TERM").unwrap();

    for node in beside("node-1") {
        plane.start_speaker(node, "").unwrap();
    }
    plane.lab.wait_for_members().unwrap();
    let owner = plane.owner_among(&NODES).unwrap();
    close_gossip_port(&plane, &owner);
    plane.owner_among(&beside(&owner)).unwrap();
}

#[test]
#[ignore = "takes minutes: make soak"]
fn stalls_and_partitions_leave_one_owner_and_a_slow_etcd_moves_nothing() {
    let Some(plane) = up(3) else { return };
    plane.start(&NODES).unwrap();

    for program in ["speaker", "kube-apiserver"] {
        let owner = plane.settled(&NODES).unwrap();
        plane.signal(&owner, program, "STOP").unwrap();
        served_by(&plane, &beside(&owner));
        plane.signal(&owner, program, "CONT").unwrap();
    }

    let owner = plane.settled(&NODES).unwrap();
    let before = claims(&plane);
    plane.signal("control", "etcd", "STOP").unwrap();
    says(&plane, &owner, "its API server is not ready: ");
    plane.shell("control", "sleep 12").unwrap();
    plane.signal("control", "etcd", "CONT").unwrap();
    assert_eq!((plane.settled(&NODES).unwrap(), claims(&plane)), (owner.clone(), before));

    let majority = [beside(&owner), vec!["client", "control"]].concat();
    plane.lab.partition(&[majority, vec![&owner, "gateway"]]).unwrap();
    served_by(&plane, &beside(&owner));
    says(&plane, &owner, "noQuorum");
    assert!(plane.lab.answerers("gateway", &ADDRESSES).unwrap().values().all(std::collections::BTreeSet::is_empty));
    plane.lab.heal_all().unwrap();

    // Its answers to ARP must not keep the others from taking over.
    let owner = plane.settled(&NODES).unwrap();
    close_gossip_port(&plane, &owner);
    says(&plane, &owner, "noSpeaker");
    plane.stop(&owner, "kube-apiserver", "KILL").unwrap();
    served_by(&plane, &beside(&owner));
}

#[test]
#[ignore = "takes minutes: make soak"]
fn all_nodes_are_replaced_one_by_one_without_a_list_of_peers() {
    let Some(plane) = up(6) else { return };
    let mut nodes = NODES.to_vec();
    plane.start(&nodes).unwrap();

    // One successor comes first, and the old node's manifest is removed. The other two nodes are switched off first.
    plane.start(&["node-4"]).unwrap();
    nodes.push("node-4");
    plane.settled(&nodes).unwrap();
    plane.stop(nodes.remove(0), "speaker", "TERM").unwrap();
    for new in ["node-5", "node-6"] {
        plane.settled(&nodes).unwrap();
        let old = nodes.remove(0);
        plane.signal(old, "kube-apiserver", "TERM").unwrap();
        served_by(&plane, &nodes);
        plane.lab.kill(old).unwrap();
        plane.settled(&nodes).unwrap();
        plane.start(&[new]).unwrap();
        nodes.push(new);
    }
    plane.settled(&nodes).unwrap();
    let owner = served_by(&plane, &nodes);
    assert_eq!(plane.status(&owner)["faults"], serde_json::json!([]));
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_server_that_refuses_anonymous_requests_is_checked_once_there_is_a_kubeconfig() {
    let Some(plane) = up(1) else { return };
    plane.start_api_server("node-1", "--anonymous-auth=false").unwrap();
    plane.start_speaker("node-1", "--readyz-kubeconfig later").unwrap();
    says(&plane, "node-1", "--readyz-kubeconfig");
    served_by(&plane, &["node-1"]);

    plane.shell("node-1", "cp admin.kubeconfig later").unwrap();
    says(&plane, "node-1", r#""faults":[]"#);
    plane.signal("control", "etcd", "STOP").unwrap();
    says(&plane, "node-1", "its API server is not ready: ");
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_address_moves_from_keepalived_node_by_node_and_back() {
    let Some(plane) = up(3) else { return };
    let [ipv4, ipv6] = ADDRESSES;
    let configuration = format!(
        "vrrp_instance api {{\n interface eth0\n virtual_router_id 5\n nopreempt\n virtual_ipaddress {{\n {ipv4}\n }}\n \
         virtual_ipaddress_excluded {{\n {ipv6}\n }}\n }}"
    );
    plane.shell("control", &format!("echo '{configuration}' >keepalived.conf")).unwrap();
    let keepalived = |node: &str| {
        let line =
            format!("keepalived -nlP -f $PWD/keepalived.conf --pid $PWD/{node}.main --vrrp_pid $PWD/{node}.vrrp");
        plane.spawn(node, "keepalived", &line)
    };
    for node in NODES {
        plane.start_api_server(node, "").unwrap();
        keepalived(node).unwrap();
    }
    let holder = served_by(&plane, &NODES);
    let others = beside(&holder);

    for node in &others {
        plane.stop(node, "keepalived", "TERM").unwrap();
        plane.start_speaker(node, "").unwrap();
        says(&plane, node, "addressInUse");
    }
    plane.start_speaker(&holder, "").unwrap();
    says(&plane, &holder, "to be removed from the interface eth0");
    plane.owner_among(&[&holder]).unwrap();

    let over = plane.lab.gap((ipv4, PORT), |_| plane.stop(&holder, "keepalived", "TERM")).unwrap().longest_gap();
    plane.settled(&NODES).unwrap();
    let owner = served_by(&plane, &NODES);

    // The way back: the last speaker ends when the address appears on its interface.
    for node in beside(&owner) {
        plane.stop(node, "speaker", "TERM").unwrap();
    }
    let back = plane.lab.gap((ipv4, PORT), |_| {
        keepalived(&owner)?;
        plane.wait_for("the speaker ends", || plane.status(&owner).is_null().then_some(()))
    });
    served_by(&plane, &[&owner]);
    writeln!(std::io::stderr(), "gap from keepalived: {over:?}; back: {:?}", back.unwrap().longest_gap()).unwrap();
}

#[test]
fn the_check_needs_neither_a_trust_store_nor_the_files_that_a_kubeconfig_names() {
    let Some(plane) = up(2) else { return };
    plane.start_speaker("node-1", "").unwrap();
    plane.owner_among(&["node-1"]).unwrap();
    plane.start(&["node-2"]).unwrap();
    served_by(&plane, &["node-2"]);

    let kubeconfig = "{current-context: c, contexts: [{name: c, context: {cluster: c}}], \
        clusters: [{name: c, cluster: {server: \"https://api\", certificate-authority: /not/mounted}}]}";
    plane.shell("node-2", &format!("echo '{kubeconfig}' >of-host")).unwrap();
    plane.stop("node-2", "speaker", "TERM").unwrap();
    plane.start_speaker("node-2", "--readyz-kubeconfig of-host").unwrap();
    served_by(&plane, &["node-2"]);
}

#[test]
fn owners_that_started_apart_find_each_other() {
    let Some(plane) = up(2) else { return };
    plane.lab.partition(&[vec!["node-1", "client"], vec!["node-2", "gateway"]]).unwrap();
    for node in ["node-1", "node-2"] {
        plane.start_speaker(node, "").unwrap();
    }
    for node in ["node-1", "node-2"] {
        says(&plane, node, r#""since":"2"#);
    }
    // An owner would yield to the other during its first probes.
    plane.shell("client", &format!("ping -c 3 -w 60 {}", ADDRESSES[0])).unwrap();

    plane.lab.heal_all().unwrap();
    plane.lab.wait_for_members().unwrap();
    plane.owner_among(&NODES).unwrap();
}

#[test]
fn speakers_of_the_previous_release_and_of_this_version_share_the_address() {
    let Some(release) = Release::previous() else { return };
    let Some(plane) = up(2) else { return };
    let folder = tempfile::tempdir().unwrap();
    let old = release.speaker(folder.path()).unwrap();
    plane.start_speaker_from(&old, "node-1", "").unwrap();
    plane.owner_among(&["node-1"]).unwrap();

    // Each version finds the other through the address, and takes over from it.
    for (owner, next, program) in [("node-1", "node-2", binary("ferrolb-speaker")), ("node-2", "node-1", old)] {
        plane.start_speaker_from(&program, next, "").unwrap();
        plane.lab.wait_for_members().unwrap();
        plane.owner_among(&NODES).unwrap();

        plane.stop(owner, "speaker", "TERM").unwrap();
        plane.owner_among(&[next]).unwrap();
        for address in ADDRESSES {
            answers_ping(&plane, address);
        }
    }
}
