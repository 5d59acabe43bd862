//! The address is a local address of its owner: listeners, other programs' NAT and the host's firewall treat it as one.

use std::io::Read as _;
use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;

use ferrolb_lab::control_plane::{ADDRESSES, ControlPlane, PORT};
use ferrolb_lab::{HostVariant, missing_for_host, missing_rewriting};

use super::{answers_ping, up};
use crate::common::{can_run, start_firewall};

/// The addresses of `node-1`.
fn own_addresses() -> [IpAddr; 2] {
    ["10.10.0.11", "fd00:10:10::11"].map(|text| text.parse().unwrap())
}

fn wildcards() -> [IpAddr; 2] {
    [[0; 4].into(), [0_u8; 16].into()]
}

/// Starts a server at each address, which answers with the output of a command.
fn serve(plane: &ControlPlane, node: &str, protocol: &str, addresses: [IpAddr; 2], port: u16, command: &str) {
    let [ipv4, ipv6] = addresses;
    let mode = if protocol == "TCP" { "LISTEN" } else { "RECVFROM" };
    for (version, bind) in [(4, ipv4.to_string()), (6, format!("[{ipv6}],ipv6only"))] {
        let line =
            format!("socat -t 60 '{protocol}{version}-{mode}:{port},fork,ip-freebind,bind={bind}' 'SYSTEM:{command}'");
        plane.spawn(node, &format!("{protocol}{version}-{port}"), &line).unwrap();
    }
}

fn serve_name(plane: &ControlPlane, node: &str, protocol: &str, addresses: [IpAddr; 2], port: u16) {
    serve(plane, node, protocol, addresses, port, &format!("read line; echo {node}"));
}

/// The answer of a server, or nothing.
fn ask(plane: &ControlPlane, host: &str, protocol: &str, server: SocketAddr) -> String {
    plane.shell(host, &format!("echo | socat -t 2 - '{protocol}:{server},connect-timeout=2'")).unwrap_or_default()
}

#[track_caller]
fn reaches(plane: &ControlPlane, host: &str, protocol: &str, port: u16, node: &str) {
    for address in ADDRESSES {
        let is_answered = || (ask(plane, host, protocol, (address, port).into()).trim() == node).then_some(());
        plane.wait_for(&format!("{host} reaches {node} at {address}, {protocol} port {port}"), is_answered).unwrap();
    }
}

#[test]
fn listeners_and_the_nat_of_other_programs_answer_at_the_address() {
    let Some(plane) = up(1) else { return };
    let [ipv4, ipv6] = ADDRESSES;
    // A hostPort or NodePort, and an external IP.
    let rules = format!(
        "fib daddr type local tcp dport 2004 redirect to :2001; ip daddr {ipv4} tcp dport 2005 redirect to :2001; \
         ip6 daddr {ipv6} tcp dport 2005 redirect to :2001;"
    );
    plane
        .shell(
            "node-1",
            &format!("nft 'table inet other {{ chain c {{ type nat hook prerouting priority -100; {rules} }}; }}'"),
        )
        .unwrap();
    plane.shell("node-1", "sysctl net.ipv4.conf.all.rp_filter=1").unwrap();
    plane.start_speaker("node-1", "").unwrap();

    for (port, addresses) in [(2001, wildcards()), (2002, own_addresses()), (2003, ADDRESSES)] {
        for protocol in ["TCP", "UDP"] {
            serve_name(&plane, "node-1", protocol, addresses, port);
            reaches(&plane, "client", protocol, port, "node-1");
        }
        reaches(&plane, "node-1", "TCP", port, "node-1");
    }
    for port in [2004, 2005] {
        reaches(&plane, "client", "TCP", port, "node-1");
    }

    // The replies of a translated port pass a router with a smaller MTU.
    serve(&plane, "node-1", "TCP", own_addresses(), 2006, "read line; head -c 100000 /dev/zero");
    let [client, gateway] = ["client", "gateway"].map(|host| &plane.lab.layout().host(host).unwrap().addresses);
    plane.shell("gateway", "sysctl net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1").unwrap();
    plane.shell("node-1", "sysctl net.ipv4.conf.all.accept_redirects=0 net.ipv6.conf.eth0.accept_redirects=0").unwrap();
    for ((address, client), gateway) in ADDRESSES.into_iter().zip(client).zip(gateway) {
        plane.shell("gateway", &format!("ip route add {client} dev eth0 mtu lock 1300")).unwrap();
        plane.shell("node-1", &format!("ip route add {client} via {gateway}")).unwrap();
        let is_whole = || (ask(&plane, "client", "TCP", (address, 2006).into()).len() == 100_000).then_some(());
        plane.wait_for("a long answer arrives", is_whole).unwrap();
        assert!(plane.shell("node-1", &format!("ip route get {client}")).unwrap().contains("mtu 1300"));
    }
}

#[test]
fn firewalld_judges_the_address_and_lets_idle_connections_be_reset() {
    judges_the_address(HostVariant::Firewalld, "firewall-cmd --add-port={6443,2001,2002,7947}/tcp --add-port=7947/udp");
}

#[test]
fn ufw_judges_the_address_and_lets_idle_connections_be_reset() {
    let [ipv4, ipv6] = ADDRESSES;
    let rules = format!(
        "ufw allow 6443,2002/tcp; ufw allow 7947; ufw allow to {ipv4} port 2001; ufw allow to {ipv6} port 2001"
    );
    judges_the_address(HostVariant::Ufw, &rules);
}

fn judges_the_address(firewall: HostVariant, rules: &str) {
    if !can_run(missing_rewriting().or_else(|| missing_for_host(firewall))) {
        return;
    }
    let Some(plane) = up(2) else { return };
    start_firewall(&plane.lab, "node-1", firewall, rules);
    for (port, addresses) in
        [(10250, wildcards()), (2379, own_addresses()), (2001, wildcards()), (2002, own_addresses())]
    {
        serve_name(&plane, "node-1", "TCP", addresses, port);
    }

    // The former owner has idle connections. It answers no `/readyz`, and so is as unready as its successor.
    serve(&plane, "node-2", "TCP", wildcards(), PORT, "echo; cat >/dev/null");
    plane.start_speaker("node-2", "").unwrap();
    plane.owner_among(&["node-2"]).unwrap();
    let mut clients = Vec::new();
    for (host, address) in ["client", "node-1"].into_iter().flat_map(|host| ADDRESSES.map(|address| (host, address))) {
        let server = format!("TCP:{},retry=60", SocketAddr::new(address, PORT));
        let mut client =
            plane.lab.command(host, &["socat", "-u", &server, "-"]).unwrap().stdout(Stdio::piped()).spawn().unwrap();
        client.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        clients.push(client);
    }
    plane.start_speaker("node-1", "").unwrap();
    plane.lab.wait_for_members().unwrap();
    // As after a crash, no packet comes back from the former owner.
    plane.shell("node-2", "sysctl net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0").unwrap();
    plane.stop("node-2", "speaker", "TERM").unwrap();
    for mut client in clients {
        plane.wait_for("an idle connection is reset", || client.try_wait().unwrap()).unwrap();
    }

    for port in [2001, 2002] {
        reaches(&plane, "client", "TCP", port, "node-1");
    }
    for port in [10250, 2379] {
        reaches(&plane, "node-1", "TCP", port, "node-1");
        for address in [own_addresses(), ADDRESSES].concat() {
            assert_eq!(ask(&plane, "client", "TCP", (address, port).into()), "", "{address}, port {port}");
        }
    }

    // Discovery passes the firewall too.
    plane.start_speaker("node-2", "").unwrap();
    plane.lab.wait_for_members().unwrap();
}

#[test]
fn neither_a_killed_speaker_nor_a_saved_ruleset_keeps_the_address() {
    let Some(plane) = up(2) else { return };
    for node in ["node-1", "node-2"] {
        serve_name(&plane, node, "TCP", wildcards(), PORT);
    }
    plane.start_speaker("node-1", "").unwrap();
    reaches(&plane, "node-1", "TCP", PORT, "node-1");
    plane.shell("node-1", "nft flush ruleset").unwrap();
    let save = || plane.shell("node-1", "nft list ruleset >saved; grep 'table arp' saved").ok();
    plane.wait_for("the tables are restored", save).unwrap();

    plane.stop("node-1", "speaker", "KILL").unwrap();
    assert!(plane.lab.answerers("client", &ADDRESSES).unwrap().values().all(std::collections::BTreeSet::is_empty));
    plane.start_speaker("node-2", "").unwrap();
    reaches(&plane, "node-1", "TCP", PORT, "node-2");

    // Without its timeouts, the copy is as it would be right after a boot.
    let load = "nft flush ruleset; sed '/timeout/d; /gc-interval/d; s/ expires [0-9a-z]*//' saved | nft --file -";
    plane.shell("node-1", load).unwrap();
    reaches(&plane, "node-1", "TCP", PORT, "node-2");
    answers_ping(&plane, ADDRESSES[0]);

    plane.stop("node-2", "speaker", "TERM").unwrap();
    let left = plane.shell("node-2", "nft list tables; ip link; ip route show table all").unwrap();
    assert!(!left.contains("ferrolb") && !left.contains("metric 179"), "{left}");
}
