//! The faults that `ferrolb status` shows on a plain host.

use std::io::Write;
use std::process::Stdio;

use ferrolb_lab::{Lab, Options};

use crate::common::{binary, client_is_served, ferrolb, lab, lab_with, run, settled_owner, shell, speaker};
use crate::process::says;

const PENDING: &str = "
apiVersion: v1
kind: Service
metadata: {name: misspelt, namespace: default, annotations: {metallb.io/address-pool: defualt}}
spec: {type: LoadBalancer, clusterIP: 10.96.1.1, ports: [{port: 80}]}
";
/// An API server at a port of the client's own loopback interface, where nothing listens.
const KUBECONFIG: &str = "
current-context: c
clusters: [{name: c, cluster: {server: 'http://127.0.0.1:6443'}}]
contexts: [{name: c, context: {cluster: c}}]
";

/// Waits until the first table of a node's status has a row with all these texts.
fn status_names(lab: &Lab, node: &str, texts: &[&str]) {
    let named = |lab: &Lab| {
        let status = ferrolb(lab, node, &["status"]).ok()?;
        let mut rows = status.lines().take_while(|line| !line.is_empty());
        rows.any(|row| texts.iter().all(|text| row.contains(text))).then_some(())
    };
    assert!(lab.wait_for("status names it", named).is_ok(), "{texts:?}: {:?}", ferrolb(lab, node, &["status"]));
}

#[test]
fn a_pending_service_has_its_reason_and_a_dead_node_is_named() {
    let Some((lab, vip)) = lab() else { return };
    settled_owner(&lab, vip);
    status_names(&lab, "node-1", &["No faults on node-1; 2 nodes were not asked."]);

    lab.apply("misspelt.yaml", PENDING).unwrap();
    status_names(&lab, "node-1", &["pending", "Service default/misspelt", "defualt"]);
    assert!(ferrolb(&lab, "node-1", &["explain", "misspelt", "-n", "default"]).unwrap().contains("defualt"));

    lab.endpoints_on(&["node-3"]).unwrap();
    lab.kill("node-3").unwrap();
    status_names(&lab, "node-1", &["noSpeaker", "node-3 is down since"]);
    status_names(&lab, "node-1", &["endpointsDown", "Service default/web", "its only pod is on node-3, which is down"]);
    prints(&lab, "node-1", &["explain", "web"], "default/web: its only pod is on node-3, which is down");
    prints(&lab, "node-1", &["explain", "web"], "0 of 1 can serve");
}

#[test]
fn an_address_that_stays_on_an_impaired_node_does_not_look_healthy() {
    let Some((lab, vip)) = monitored(1) else { return };
    settled_owner(&lab, vip);
    assert!(!ferrolb(&lab, "node-1", &["status"]).unwrap().contains("may fail"));

    shell(&lab, "node-1", "sysctl net.ipv4.ip_forward=0");
    prints(&lab, "node-1", &["status"], "node-1   impaired");
    for command in [&["status"][..], &["explain", "web"]] {
        prints(&lab, "node-1", command, "clients may fail at node-1: its IP forwarding is off");
    }
}

#[test]
fn a_support_bundle_has_the_state_of_the_kernel_without_its_keys() {
    let Some((lab, vip)) = lab() else { return };
    settled_owner(&lab, vip);
    shell(&lab, "node-1", "ip route add blackhole 198.51.100.0/24 table 77; ip rule add priority 4321 table 77");
    shell(&lab, "node-1", "echo 5ec2:e75e::1 >/proc/sys/net/ipv6/conf/eth0/stable_secret");

    let has_tables = |lab: &Lab| {
        ferrolb(lab, "node-1", &["support-bundle", "--source=dir=/run/lab/source", "--file=/run/lab/bundle.tar.gz"])
            .unwrap();
        let files = shell(lab, "node-1", "tar --extract --to-stdout --file /run/lab/bundle.tar.gz");
        files.contains("rules in the kernel").then_some(files)
    };
    let files = lab.wait_for("the bundle has a table", has_tables).unwrap();
    for text in ["198.51.100.0/24 blackhole", "Priority(4321)", "eth0/rp_filter: '", "nf_conntrack_count: '"] {
        assert!(files.contains(text), "{text}: {files}");
    }
    let key = shell(&lab, "node-1", "cat /run/lab/gossip.key");
    assert!(!files.contains("5ec2:e75e") && !files.contains(key.trim()));
}

/// A lab whose speakers serve metrics, and do not count as flapping on a busy machine.
fn monitored(nodes: u8) -> Option<(Lab, std::net::IpAddr)> {
    let speaker_flags = vec!["--port=9120".to_owned()];
    lab_with(Options { nodes, speaker_flags, profile: Some("relaxed".to_owned()), ..Options::default() })
}

/// Waits until a command on a node succeeds, and prints a text.
#[track_caller]
fn prints(lab: &Lab, node: &str, command: &[&str], text: &str) {
    let found = lab.wait_for(text, |lab| ferrolb(lab, node, command).ok()?.find(text));
    assert!(found.is_ok(), "{text}: {:?}", ferrolb(lab, node, &["status"]));
}

#[test]
fn forwarding_that_is_off_moves_the_address_and_reaches_every_channel_unasked() {
    let Some((lab, vip)) = monitored(2) else { return };
    lab.wait_for_members().unwrap();
    let first = settled_owner(&lab, vip);
    shell(&lab, &first, "sysctl net.ipv4.ip_forward=0");

    prints(&lab, &first, &["metrics"], "ferrolb_faults{code=\"kernelSetting\"} 1");
    lab.wait_for("the log has it", |lab| (says(lab, &first, "net.ipv4.ip_forward=1") > 0).then_some(())).unwrap();
    lab.wait_for("the address moves", |lab| lab.owner(vip).unwrap().filter(|owner| *owner != first)).unwrap();
    client_is_served(&lab, vip);
    let socket = format!("/run/lab/{first}.sock");
    assert_eq!(
        run(&lab, &first, &[binary("ferrolb").to_str().unwrap(), "status", "--check", "--socket", &socket]).0,
        Some(1)
    );

    let management = "ip link add mgmt0 up type veth peer name cable netns switch; ip -netns switch link set cable up
        ip address add 192.168.77.1/24 dev mgmt0; sysctl net.ipv4.ip_forward=1 net.ipv4.conf.mgmt0.forwarding=0";
    shell(&lab, &first, management);
    prints(&lab, &first, &["members"], "mgmt0");
    prints(&lab, &first, &["metrics"], "ferrolb_faults{code=\"kernelSetting\"} 0");
    prints(&lab, &first, &["status", "--check"], "No faults on");
}

#[test]
fn a_plain_host_is_told_the_address_that_it_lacks() {
    let Some((lab, _)) = lab_with(Options { nodes: 1, services: 2, ..Options::default() }) else { return };
    shell(
        &lab,
        "node-1",
        "ip address add 10.10.52.0/32 dev lo; sysctl net.ipv4.ip_forward=0 net.ipv4.conf.all.arp_ignore=1",
    );
    status_names(&lab, "node-1", &["kernelSetting", "add 10.10.52.1 there"]);

    shell(&lab, "node-1", "ip address add 10.10.52.1/32 dev lo");
    status_names(&lab, "node-1", &["No faults on"]);
}

#[test]
fn with_bgp_alone_forwarding_is_checked_too() {
    let Some((lab, _)) = monitored(1) else { return };
    let values = "
apiVersion: v1
kind: List
items:
- {apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: p, namespace: lb}, spec: {addresses: [10.10.52.0/24]}}
- {apiVersion: metallb.io/v1beta1, kind: BGPAdvertisement, metadata: {name: a, namespace: lb}, spec: {}}
- {apiVersion: metallb.io/v1beta2, kind: BGPPeer, metadata: {name: r, namespace: lb}, spec: {myASN: 1, peerASN: 2, peerAddress: 10.10.0.1}}
";
    lab.apply("values.yaml", values).unwrap();
    status_names(&lab, "node-1", &["sessionDown"]);
    shell(&lab, "node-1", "sysctl net.ipv4.ip_forward=0");
    status_names(&lab, "node-1", &["kernelSetting", "net.ipv4.ip_forward=1"]);
}

#[test]
fn a_gossip_key_that_has_become_invalid_is_a_fault() {
    let Some((lab, _)) = monitored(1) else { return };
    status_names(&lab, "node-1", &["No faults on"]);
    shell(&lab, "node-1", "cd /run/lab; cp node-1.key saved.key; echo wrong >node-1.key");
    status_names(&lab, "node-1", &["gossipKey", "node-1.key"]);
    shell(&lab, "node-1", "cd /run/lab; cp saved.key node-1.key");
    status_names(&lab, "node-1", &["No faults on"]);
}

#[test]
fn a_pool_with_an_on_link_route_and_a_service_without_endpoints_are_remarks() {
    let Some((lab, _)) = monitored(2) else { return };
    lab.wait_for_members().unwrap();
    lab.apply("values.yaml", &lab.read("values.yaml").unwrap().unwrap().replace("10.10.52.", "10.77.52.")).unwrap();
    let vip = [10, 77, 52, 0].into();
    let find_owner = |lab: &Lab| lab.announcers(vip).unwrap().pop();
    let owner = lab.wait_for("the new address has an owner", find_owner).unwrap();
    status_names(&lab, &owner, &["poolOutsideSubnet"]);

    shell(&lab, "client", "ip route add 10.77.52.0/24 dev eth0");
    client_is_served(&lab, vip);
    prints(&lab, &owner, &["status", "--check"], "onLinkPool");
    for node in ["node-1", "node-2"] {
        prints(&lab, node, &["status", "--check"], "No faults on");
    }

    lab.apply("values.yaml", &lab.read("values.yaml").unwrap().unwrap().replace("10.77.52.", "10.10.52.")).unwrap();
    lab.apply("web-endpoints.yaml", "").unwrap();
    prints(&lab, "node-1", &["status", "--check"], "noEndpoints");
}

#[test]
fn a_table_for_ping_that_the_kernel_rejects_is_a_fault_until_it_is_written() {
    let Some((lab, _)) = lab() else { return };
    lab.wait_for_members().unwrap();
    lab.stop("node-1").unwrap();
    let table = |lab: &Lab| run(lab, "node-1", &["nft", "list", "table", "ip", "ferrolb-ping"]).1;

    // Only the owner of a table may change it, and the table ends with its owner.
    let mut owner = lab.command("node-1", &["nft", "--interactive"]).unwrap().stdin(Stdio::piped()).spawn().unwrap();
    owner.stdin.as_ref().unwrap().write_all(b"add table ip ferrolb-ping { flags owner; }\n").unwrap();
    lab.wait_for("nft owns the table", |lab| table(lab).find("flags owner")).unwrap();
    lab.start("node-1").unwrap();
    status_names(&lab, "node-1", &["kernelSetting", "rejects the nftables table ferrolb-ping"]);

    owner.wait().unwrap();
    status_names(&lab, "node-1", &["No faults on"]);
    lab.wait_for("the speaker has written the table", |lab| table(lab).find("chain")).unwrap();
}

#[test]
fn a_speaker_without_its_api_server_says_what_it_waits_for_and_counts_the_failures() {
    let Some((lab, _)) = lab() else { return };
    let script = format!(
        "printf %s \"$0\" > /run/lab/kubeconfig && exec {} --kubeconfig /run/lab/kubeconfig --node-name client \
         --gossip-key-file /run/lab/gossip.key --admin-socket /run/lab/client.sock",
        speaker()
    );
    let mut speaker =
        lab.command("client", &["sh", "-c", &script, KUBECONFIG]).unwrap().stderr(Stdio::null()).spawn().unwrap();

    status_names(&lab, "client", &["waiting", "Node client", "API server", "Connection refused"]);
    let refusal = ferrolb(&lab, "client", &["members"]).unwrap_err();
    assert!(refusal.contains("the speaker waits for the first list"), "{refusal}");
    let (_, readiness) = run(&lab, "client", &["curl", "--silent", "http://127.0.0.1:17472/readyz"]);
    assert!(readiness.starts_with("not ready: waits for the first list"), "{readiness}");
    let metrics = ferrolb(&lab, "client", &["metrics"]).unwrap();
    assert!(
        metrics.contains("\nferrolb_watch_failures_total ") && !metrics.contains("\nferrolb_watch_failures_total 0\n")
    );

    let as_nobody =
        format!("cp {} /run/lab/cli && setpriv --reuid 65534 /run/lab/cli metrics", binary("ferrolb").display());
    let (code, refusal) = run(&lab, "client", &["sh", "-c", &as_nobody]);
    assert!(code != Some(0) && !refusal.contains("ferrolb_watch"), "{refusal}");

    speaker.kill().unwrap();
    speaker.wait().unwrap();
}

mod with_kubernetes {
    use ferrolb_lab::{Api, Options, apiserver};

    use super::{lab_with, status_names};

    #[test]
    fn a_node_health_report_that_cannot_be_written_is_a_fault() {
        let Some(_) = apiserver::available().unwrap() else { return };
        // The lab grants only the rights of the default values.
        let speaker_flags = vec!["--fail-endpoints".to_owned()];
        let Some((lab, _)) = lab_with(Options { nodes: 1, api: Api::Kube, speaker_flags, ..Options::default() }) else {
            return;
        };
        status_names(&lab, "node-1", &["writeFailed", "nodehealthreports"]);
    }
}
