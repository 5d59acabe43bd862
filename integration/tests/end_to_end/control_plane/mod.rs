//! The address of the API server.

mod with_kubernetes;

use std::net::IpAddr;
use std::process::Command;

use ferrolb_lab::{Family, Lab, Options, missing_command};
use serde_json::Value;

use crate::common::{WEB, beside, binary, can_run, client_is_served, ferrolb, lab_with, run, shell, speaker, up};

fn control_plane(flags: &[&str]) -> Result<String, String> {
    let output = Command::new(binary("ferrolb")).arg("control-plane").args(flags).output().unwrap();
    match output.status.code() {
        Some(0) => Ok(String::from_utf8(output.stdout).unwrap()),
        Some(2) if output.stdout.is_empty() => Err(String::from_utf8(output.stderr).unwrap()),
        _ => panic!("{output:?}"),
    }
}

#[test]
fn a_wrong_flag_prints_no_file_and_says_what_would_be_right() {
    for (flags, remedy) in [
        ("--address 192.0.2.5:6443", "without port"),
        ("--address 192.0.2.5/24", "prefix length"),
        ("--address 127.0.0.1", "free address"),
        ("--address 192.0.2.5,192.0.2.6", "at most one IPv4"),
        ("--address 192.0.2.5 --gossip-key-file key", "absolute path"),
        ("--address 192.0.2.5 --gossip-profile quick", "relaxed"),
    ] {
        let error = control_plane(&flags.split(' ').collect::<Vec<_>>()).unwrap_err();
        assert!(error.contains(remedy), "{flags}: {error}");
    }
}

#[test]
fn a_path_stays_text_in_the_pod_and_in_the_unit() {
    let flags = ["--address=192.0.2.5", "--readyz-kubeconfig=/a: b/$(c)%d\"\n"];
    let pod: Value = serde_yaml::from_str(&control_plane(&flags).unwrap()).unwrap();
    assert_eq!(pod["spec"]["containers"][0]["args"][4], "--readyz-kubeconfig=/a: b/$$(c)%d\"\n");
    assert_eq!(pod["spec"]["volumes"][0]["hostPath"]["path"], "/a: b");
    assert_eq!(pod["spec"]["securityContext"]["seLinuxOptions"]["type"], "spc_t");

    let unit = control_plane(&[&flags[..], &["--as=systemd"]].concat()).unwrap();
    assert!(unit.contains(r#" "--readyz-kubeconfig=/a: b/$$(c)%%d\"\n""#), "{unit}");
}

#[test]
fn the_units_command_runs_beside_a_speaker_and_no_service_gets_its_address() {
    let Some((lab, _)) = lab_with(Options { nodes: 1, ..Options::default() }) else { return };
    let flags = ["--as=systemd", "--address=10.10.52.1", "--gossip-key-file=/run/lab/gossip.key"];
    let unit = control_plane(&flags).unwrap();
    let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=ferrolb-speaker")).unwrap();
    shell(
        &lab,
        "node-1",
        &format!("setsid --fork {} {line} --admin-socket /run/lab/api.sock >/dev/null 2>&1", speaker()),
    );
    lab.wait_for("the address is announced", |lab| lab.owner([10, 10, 52, 1].into()).unwrap()).unwrap();

    let node =
        "{apiVersion: v1, kind: Node, metadata: {name: node-1, labels: {node-role.kubernetes.io/control-plane: ''}},
        status: {addresses: [{type: InternalIP, address: 10.10.0.11}]}}";
    lab.apply("nodes.yaml", node).unwrap();
    let networks = "cat /run/lab/source/status/nodenetworks/*/node-1.yaml";
    lab.wait_for("it is reported", |lab| {
        run(lab, "node-1", &["sh", "-c", networks]).1.contains("10.10.52.1/32").then_some(())
    })
    .unwrap();

    let service =
        "{apiVersion: v1, kind: Service, metadata: {name: next}, spec: {type: LoadBalancer, ports: [{port: 80}]}}";
    lab.apply("next.yaml", service).unwrap();
    assert_eq!(lab.wait_for_address("default/next").unwrap().to_string(), "10.10.52.2");
}

/// Starts the speaker of a control plane on `control`, which is no Node, and waits until it answers alone.
fn start_outside_the_cluster(lab: &Lab, address: IpAddr) {
    let flags = "--node-name control --gossip-key-file /run/lab/gossip.key --admin-socket /run/lab/api.sock";
    let speaker = format!("{} --source control-plane={address} {flags}", speaker());
    shell(lab, "control", &format!("setsid {speaker} >/dev/null 2>&1 & echo $! >/run/lab/api.pid"));
    wait_for_answers(lab, address, &["control"]);
}

fn start_on_node(lab: &Lab, node: &str, addresses: &str) {
    let flags = format!("--node-name {node} --gossip-key-file /run/lab/gossip.key --admin-socket /run/lab/{node}.sock");
    shell(
        lab,
        node,
        &format!("setsid --fork {} --source control-plane={addresses} {flags} >/dev/null 2>&1", speaker()),
    );
}

fn wait_for_answers(lab: &Lab, address: IpAddr, hosts: &[&str]) {
    let answer = |lab: &Lab| {
        lab.answerers("client", &[address]).unwrap().into_values().flatten().eq(hosts.iter().copied()).then_some(())
    };
    lab.wait_for(&format!("{hosts:?} answer for {address}"), answer).unwrap();
}

#[test]
fn a_new_service_gets_another_address_although_the_control_plane_is_no_node() {
    let Some((lab, address)) = lab_with(Options { nodes: 2, ..Options::default() }) else { return };
    lab.wait_for_owner(address).unwrap();
    start_outside_the_cluster(&lab, address);

    let other = |lab: &Lab| lab.service_address(WEB).unwrap().filter(|other| *other != address);
    client_is_served(&lab, lab.wait_for("the Service has another address", other).unwrap());
}

#[test]
fn a_service_that_keeps_the_address_is_not_announced_even_while_the_control_plane_is_away() {
    let Some((lab, address)) = lab_with(Options { nodes: 2, family: Family::Ipv6, ..Options::default() }) else {
        return;
    };
    lab.wait_for_members().unwrap();
    // A new controller takes the assignment for an old one.
    lab.restart_controller().unwrap();
    let owner = lab.wait_for_owner(address).unwrap();
    start_outside_the_cluster(&lab, address);
    let reports = format!("grep --files-without-match {address}/128 /run/lab/source/status/nodenetworks/*/*.yaml");
    lab.wait_for("all nodes report it", |lab| run(lab, "control", &["sh", "-c", &reports]).1.is_empty().then_some(()))
        .unwrap();

    let successor = &beside(&lab, &owner)[0];
    let names_it =
        |lab: &Lab| ferrolb(lab, successor, &["status"]).ok()?.find("belongs to the speaker of an API server");
    lab.wait_for("a standby names the fault", names_it).unwrap();

    shell(&lab, "control", "kill $(cat /run/lab/api.pid)");
    lab.stop(&owner).unwrap();
    let names_it = |lab: &Lab| ferrolb(lab, successor, &["status"]).ok()?.find("is not announced");
    lab.wait_for("the next owner names the fault", names_it).unwrap();
    wait_for_answers(&lab, address, &[]);
    assert_eq!(lab.service_address(WEB).unwrap(), Some(address));
}

/// OpenSSL stands for the API server: it answers every request with 200, and has a certificate that no host trusts.
#[test]
fn without_a_trust_store_the_address_follows_the_server_that_is_ready() {
    if !can_run(missing_command("openssl", "openssl")) {
        return;
    }
    let Some(lab) = up(Options { nodes: 2, no_daemons: true, ..Options::default() }) else { return };
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout /run/lab/tls.key";
    shell(&lab, "control", &format!("openssl req -config /dev/null -x509 -subj /CN=api {key} -out /run/lab/tls.crt"));
    for node in ["node-1", "node-2"] {
        start_on_node(&lab, node, "10.10.52.5");
    }
    lab.wait_for_members().unwrap();

    for node in ["node-1", "node-2"] {
        let server = "openssl s_server -www -accept 0.0.0.0:6443 -cert /run/lab/tls.crt -key /run/lab/tls.key";
        let pid = shell(&lab, node, &format!("setsid {server} >/dev/null 2>&1 & echo $!"));
        let curl = ["curl", "--insecure", "--fail", "--max-time", "2", "https://10.10.52.5:6443"];
        let is_served = |lab: &Lab| (run(lab, "client", &curl).0 == Some(0)).then_some(());
        lab.wait_for(&format!("the client reaches the server of {node}"), is_served).unwrap();
        shell(&lab, node, &format!("kill -KILL {pid}"));
    }
}

#[test]
fn the_address_leaves_a_node_whose_firewall_closes_the_port() {
    if !can_run(ferrolb_lab::missing_rewriting()) {
        return;
    }
    let Some(lab) = up(Options { nodes: 2, no_daemons: true, ..Options::default() }) else { return };
    for node in ["node-1", "node-2"] {
        start_on_node(&lab, node, "10.10.52.5");
    }
    lab.wait_for_members().unwrap();

    let address = [10, 10, 52, 5].into();
    let owner = lab.wait_for("the address is announced", |lab| lab.owner(address).unwrap()).unwrap();
    shell(
        &lab,
        &owner,
        "nft 'table inet wall { chain input { type filter hook input priority 0; iifname != lo tcp dport 6443 drop; }; }'",
    );
    lab.wait_for_fault(&[&owner], "dryRunFailed").unwrap();
    wait_for_answers(&lab, address, &[&beside(&lab, &owner)[0]]);
}

#[test]
fn a_node_that_lacks_one_of_the_addresses_is_named() {
    let Some(lab) = up(Options { nodes: 2, family: Family::Dual, no_daemons: true, ..Options::default() }) else {
        return;
    };
    start_on_node(&lab, "node-1", "10.10.52.5,fd00:10:10::52:5");
    start_on_node(&lab, "node-2", "10.10.52.5");

    // No API server runs here.
    for (command, text) in [("status", "its --address lacks fd00:10:10::52:5"), ("members", "impaired")] {
        lab.wait_for(text, |lab| ferrolb(lab, "node-1", &[command]).ok()?.find(text)).unwrap();
    }
}
