//! Older kernels, and the VLANs, bonds, VRFs, IP-in-IP and IPVS that many kernels lack. `make test-kernel` runs these tests on Debian's
//! kernels under QEMU. Emulation is slow: they check behaviour, never times.

mod features;
mod ipip;
mod ipvs;
mod rings;

use std::fs;
use std::net::IpAddr;

use ferrolb_lab::{Family, Lab, Options, Router};
use serde_json::Value;

use crate::common::{WEB, ferrolb, nodes, run, target};

/// The addresses of the lab's Service, in a network that only these tests create.
const V4: &str = "10.30.0.100";
const V6: &str = "fd00:30::100";

/// Stops a test that would change the modules of a real machine.
fn assert_in_guest() {
    // Only the guest of lab/kernel/run.sh has this file.
    assert!(fs::exists("/run/command").unwrap(), "run this test by make test-kernel");
}

/// A lab with one node, both families and these values.
fn one_node(values: &str, routers: &[Router]) -> Lab {
    let options = Options {
        nodes: 1,
        family: Family::Dual,
        routers: routers.to_vec(),
        values: Some(values.to_owned()),
        profile: Some("safe".to_owned()),
        ..Options::default()
    };
    Lab::up(options).unwrap()
}

/// A lab with two nodes and both families.
fn two_nodes(options: Options) -> Lab {
    Lab::up(Options { nodes: 2, family: Family::Dual, profile: Some("safe".to_owned()), ..options }).unwrap()
}

/// Values with a pool of the two addresses.
fn pool() -> String {
    format!("ipAddressPools: [{{name: default, addresses: [{V4}/32, \"{V6}/128\"]}}]\n")
}

/// Adds an L2Advertisement for these interfaces to the pool.
fn announce_on(lab: &Lab, interfaces: &str) {
    let values = format!("{}l2Advertisements: [{{name: lan, interfaces: [{interfaces}]}}]\n", pool());
    lab.apply("values.yaml", &values).unwrap();
}

/// Runs a script that must succeed on a host, and returns what it prints.
fn sh(lab: &Lab, host: &str, script: &str) -> String {
    let (code, output) = run(lab, host, &["sh", "-ec", script]);
    assert_eq!(code, Some(0), "{host}: {script}\n{output}");
    output
}

/// As [`Lab::wait_for`], with ten times its deadline.
fn wait_for<T>(lab: &Lab, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    for _ in 0..10 {
        if let Ok(value) = lab.wait_for(what, |_| condition()) {
            return value;
        }
    }

    for node in nodes(lab) {
        let log = lab.logs(&format!("speaker-{node}")).unwrap().unwrap_or_default();
        println!("{node}: {}\n{log}", ask(lab, &node, &["status"]));
    }
    panic!("did not happen: {what}");
}

/// A JSON answer of a node's speaker; null while it does not answer.
fn ask(lab: &Lab, node: &str, command: &[&str]) -> Value {
    let answer = ferrolb(lab, node, &[command, &["--output", "json"]].concat());
    answer.map_or(Value::Null, |text| serde_json::from_str(&text).unwrap())
}

/// The addresses of a Service, once it has one of each family.
fn wait_for_addresses(lab: &Lab, service: &str) -> [IpAddr; 2] {
    wait_for(lab, &format!("{service} has its addresses"), || lab.service_addresses(service).ok()?.try_into().ok())
}

/// Waits until node-1 announces both addresses on `count` interfaces.
fn wait_for_announcements(lab: &Lab, count: usize) {
    wait_for(lab, "both addresses are announced", || {
        let status = ask(lab, "node-1", &["l2"]);
        let addresses = status["addresses"].as_array()?;
        let complete = addresses.iter().filter(|address| address["interfaces"].as_array().unwrap().len() == count);
        (complete.count() == 2).then_some(())
    });
}

/// The messages of the events with this reason.
fn events(lab: &Lab, reason: &str) -> Vec<String> {
    let mut messages = Vec::new();
    for event in lab.events().unwrap() {
        if event["reason"] == reason {
            messages.push(event["message"].as_str().unwrap().to_owned());
        }
    }
    messages
}

/// Checks that the client gets answers by ARP and by NDP on an interface.
fn assert_answered(lab: &Lab, interface: &str) {
    sh(lab, "client", &format!("arping -f -w 60 -I {interface} {V4}; ndisc6 --single --retry 60 {V6} {interface}"));
}

/// Waits until the backend of `node` answers the client at an address of the Service.
fn wait_until_served(lab: &Lab, address: IpAddr, node: &str) {
    let url = format!("http://{}", target(address));
    wait_for(lab, &format!("{node} answers at {url}"), || {
        let (_, answer) = run(lab, "client", &["curl", "--no-progress-meter", "--max-time", "5", &url]);
        answer.starts_with(node).then_some(())
    });
}

/// Waits until a host's ping is answered from the address that it asked.
fn wait_for_ping(lab: &Lab, host: &str, address: IpAddr) {
    wait_for(lab, &format!("{address} answers the ping of {host}"), || {
        let (_, output) = run(lab, host, &["ping", "-n", "-c", "1", "-W", "3", &address.to_string()]);
        output.contains(&format!("bytes from {address}:")).then_some(())
    });
}

/// Lets a host announce both addresses as its own on an interface.
fn claim(lab: &Lab, host: &str, interface: &str) {
    let script = format!(
        "echo 1 >/proc/sys/net/ipv6/conf/{interface}/ndisc_notify
         ip address add {V4}/32 dev {interface}
         ip address add {V6}/128 dev {interface}
         arping -U -c 1 -I {interface} {V4}"
    );
    sh(lab, host, &script);
}

/// Talos lacks `dup`. This test runs first, since the module cannot be unloaded while the namespace of an earlier test lingers.
#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn a_drain_keeps_connections_by_tee_where_dup_is_missing() {
    const BLOCKED: &str = "/run/modprobe.d/no-dup.conf";

    assert_in_guest();
    assert!(!fs::exists("/sys/module/nft_dup_ipv4").unwrap(), "the name of this test must sort before all others");
    fs::create_dir_all("/run/modprobe.d").unwrap();
    fs::write(BLOCKED, "install nft_dup_ipv4 /bin/false\n").unwrap();

    let lab = two_nodes(Options::default());
    let [_, owner] = rings::drain_under_traffic(&lab);
    let rules = sh(&lab, owner, "nft --debug netlink list table ip ferrolb-rings");
    assert!(rules.contains("target name TEE"), "{rules}");

    fs::remove_file(BLOCKED).unwrap();
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn frames_of_a_vlan_are_not_those_of_the_card_or_bond_below_it() {
    /// The client's hardware address in VLAN 200, where nothing is announced.
    const FOREIGN: &str = "02:00:00:00:02:00";

    let lab = one_node(&pool(), &[]);
    let bond = "ip link add bond0 type bond mode active-backup
                ip link add eth1 type veth peer name eth1 netns client
                ip link set eth1 master bond0
                ip link set bond0 up";
    sh(&lab, "node-1", bond);
    sh(&lab, "client", "ip link set eth1 up; ip address add 10.30.0.1/32 dev eth1");
    for (at_node, at_client) in [("eth0", "eth0"), ("bond0", "eth1")] {
        let vlans = format!(
            "ip link add link {at_node} name {at_node}.200 up type vlan id 200
             ip link add link {at_node} name {at_node}.300 up type vlan id 300"
        );
        sh(&lab, "node-1", &vlans);
        // The counter sees every frame for VLAN 200's hardware address, with or without a tag.
        let vlans = format!(
            "ip link add link {at_client} name {at_client}.200 address {FOREIGN} up type vlan id 200
             ip link add link {at_client} name {at_client}.300 up type vlan id 300
             ip address add 10.30.0.2/32 dev {at_client}.200
             ip address add 10.30.0.3/32 dev {at_client}.300
             nft 'table netdev {at_client} {{ chain answers {{
                 type filter hook ingress device {at_client} priority 0; ether daddr {FOREIGN} counter; }}; }}'"
        );
        sh(&lab, "client", &vlans);
    }
    announce_on(&lab, "eth0, eth0.300, bond0, bond0.300");
    wait_for_announcements(&lab, 4);

    for parent in ["eth0", "eth1"] {
        let unanswered = format!(
            "arping -c 1 -I {parent}.200 {V4} | grep 'Sent 1 probes'
             ndisc6 --retry 1 {V6} {parent}.200 | grep 'No response'"
        );
        sh(&lab, "client", &unanswered);
        assert_answered(&lab, parent);
        assert_answered(&lab, &format!("{parent}.300"));
        let counter = sh(&lab, "client", &format!("nft list table netdev {parent}"));
        assert!(counter.contains("counter packets 0 "), "a request of VLAN 200 was answered: {counter}");
    }

    // The gateway's claims are conflicts. They come last, so the others have been handled when they are reported.
    claim(&lab, "client", "eth0.200");
    claim(&lab, "client", "eth1.200");
    claim(&lab, "gateway", "eth0");
    let conflicts =
        wait_for(&lab, "two conflicts", || Some(events(&lab, "AddressConflict")).filter(|all| all.len() >= 2));
    let gateway = lab.mac_of("gateway").unwrap().to_string();
    assert!(conflicts.iter().all(|message| message.contains(&gateway)), "{conflicts:#?}");
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn clients_in_a_vlan_on_a_bond_are_served_after_its_active_link_fails() {
    let lab = one_node(&pool(), &[]);
    let cables = "ip link add first master br0 up type veth peer name eth1 netns node-1
                  ip link add second master br0 up type veth peer name eth2 netns node-1";
    sh(&lab, "switch", cables);
    // The bond takes the hardware address of its active link, so the client has to learn another one.
    let bond = "ip link add bond0 type bond mode active-backup miimon 100 fail_over_mac active
                ip link set eth1 master bond0
                ip link set eth2 master bond0
                ip link set bond0 up
                ip link set bond0 type bond active_slave eth1
                ip link add link bond0 name bond0.300 up type vlan id 300
                ip address add 10.30.0.11/24 dev bond0.300
                ip address add fd00:30::11/64 dev bond0.300 nodad";
    sh(&lab, "node-1", bond);
    let vlan = "ip link add link eth0 name eth0.300 up type vlan id 300
                ip address add 10.30.0.1/24 dev eth0.300
                ip address add fd00:30::1/64 dev eth0.300 nodad";
    sh(&lab, "client", vlan);

    announce_on(&lab, "bond0.300, eth1, eth2");
    wait_for_announcements(&lab, 1);
    for address in [V4, V6] {
        wait_until_served(&lab, address.parse().unwrap(), "node-1");
    }

    // The client sends nothing, so only announcements can correct its entries.
    sh(&lab, "switch", "ip link set first down");
    let backup = sh(&lab, "node-1", "ip -brief link show eth2");
    let backup = backup.split_whitespace().nth(2).unwrap();
    wait_for(&lab, "the client has the hardware address of the second link", || {
        let entries = sh(&lab, "client", &format!("ip neighbour show {V4}; ip neighbour show {V6}"));
        (entries.matches(backup).count() == 2).then_some(())
    });
    for address in [V4, V6] {
        wait_until_served(&lab, address.parse().unwrap(), "node-1");
    }
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn the_node_in_a_vlan_on_a_bond_owns_its_addresses_and_replies_there() {
    let lab = two_nodes(Options { networks: 2, ..Options::default() });
    let addresses = wait_for_addresses(&lab, WEB);
    let outside =
        wait_for(&lab, "they have an owner", || lab.answerers("client", &addresses).ok()?.pop_first()?.1.pop_first());
    let inside = if outside == "node-1" { "node-2" } else { "node-1" };
    lab.endpoints_on(&[&outside]).unwrap();

    sh(&lab, &outside, "ip link delete eth1");
    for (host, number) in [(inside, 20), ("firewall", 1)] {
        let vlan = format!(
            "ip address flush eth1; ip link set eth1 down
             ip link add bond0 up type bond mode active-backup miimon 100; ip link set eth1 master bond0
             ip link add link bond0 name bond0.300 up type vlan id 300
             ip address add 10.30.0.{number}/24 dev bond0.300; ip address add fd00:10:30::{number}/64 dev bond0.300 nodad"
        );
        sh(&lab, host, &vlan);
    }
    for address in addresses {
        wait_until_served(&lab, address, &outside);
        wait_for_ping(&lab, "client", address);
    }
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn a_member_of_a_vrf_probes_announces_and_answers() {
    const MEMBER: &str = "02:00:00:00:03:00";

    let lab = one_node(&pool(), &[]);
    let vrf = format!(
        "ip link add red up type vrf table 10
         ip link add eth1 address {MEMBER} master red up type veth peer name eth1 netns client
         ip address add 10.30.0.11/24 dev eth1
         ip address add fd00:30::11/64 dev eth1 nodad
         echo 1 >/proc/sys/net/ipv4/conf/eth1/proxy_arp"
    );
    sh(&lab, "node-1", &vrf);
    let in_use = format!(
        "ip address add 10.30.0.1/24 dev eth1
         ip address add {V4}/32 dev eth1
         ip address add {V6}/128 dev eth1 nodad
         ip link set eth1 up"
    );
    sh(&lab, "client", &in_use);
    // Only an address that no node has had is probed, so the advertisement comes last.
    wait_for(&lab, "the member waits to be listed", || {
        let status = ask(&lab, "node-1", &["l2"]);
        let member = status["interfaces"].as_array()?.iter().find(|interface| interface["name"] == "eth1")?;
        (member["reason"] == "it is in a VRF, and no advertisement lists it").then_some(())
    });
    announce_on(&lab, "eth1");
    let status = wait_for(&lab, "the client's addresses are found in use", || {
        let status = ask(&lab, "node-1", &["l2"]);
        (status["inUse"].as_array()?.len() == 2).then_some(status)
    });
    assert_eq!(
        (&status["conditions"][0]["interface"], &status["conditions"][0]["kind"]),
        (&"eth1".into(), &"ProxyArp".into())
    );

    // The client sends nothing, so only announcements can correct its entries.
    let give_up = format!(
        "ip address del {V4}/32 dev eth1
         ip address del {V6}/128 dev eth1
         ip neighbour replace {V4} lladdr 02:00:00:00:00:99 nud stale dev eth1
         ip neighbour replace {V6} lladdr 02:00:00:00:00:99 nud stale dev eth1"
    );
    sh(&lab, "node-1", "echo 0 >/proc/sys/net/ipv4/conf/eth1/proxy_arp");
    sh(&lab, "client", &give_up);
    wait_for(&lab, "announcements correct the client's entries", || {
        let entries = sh(&lab, "client", &format!("ip neighbour show {V4}; ip neighbour show {V6}"));
        (entries.matches(MEMBER).count() == 2).then_some(())
    });
    assert_answered(&lab, "eth1");

    wait_for(&lab, "the member's networks are the node's", || {
        let network = lab.read("status/nodenetworks/ferrolb-system/node-1.yaml").unwrap()?;
        (network.contains("10.30.0.11/24") && network.contains("fd00:30::11/64")).then_some(())
    });
}

/// BIRD as a peer in both families, in the default VRF and in `red`.
const PEERS: &str = "
ipAddressPools: [{name: routed, addresses: [10.20.0.0/24, \"fd00:10:20::/112\"]}]
bgpAdvertisements: [{name: routed}]
bfdProfiles: [{name: slow, receiveInterval: 2000, transmitInterval: 2000}]
bgpPeers:
- {name: default-4, myASN: 64512, peerASN: 64601, bfdProfile: slow, peerAddress: 10.10.0.4}
- {name: default-6, myASN: 64512, peerASN: 64601, bfdProfile: slow, peerAddress: \"fd00:10:10::4\"}
- {name: red-4, myASN: 64512, peerASN: 64601, bfdProfile: slow, peerAddress: 10.10.0.4, vrf: red, connectTime: 2s}
- {name: red-6, myASN: 64512, peerASN: 64601, bfdProfile: slow, peerAddress: \"fd00:10:10::4\", vrf: red, connectTime: 2s}
";

const CREATE_RED: &str = "ip link add red up type vrf table 10
                          ip link set eth1 master red up
                          ip address replace 10.10.0.99/16 dev eth1
                          ip address replace fd00:10:10::99/64 dev eth1 nodad";

/// Waits until BGP and BFD are up with all four peers, at both ends, and BIRD has the routes over each session.
fn wait_for_sessions(lab: &Lab) {
    wait_for(lab, "BGP and BFD are up", || {
        let summary = ask(lab, "node-1", &["bgp", "summary"]);
        let peers = summary["peers"].as_array()?;
        let up = peers.iter().filter(|peer| peer["state"] == "Established" && peer["bfd"]["state"] == "Up");
        if up.count() < 4 {
            return None;
        }
        let bird =
            sh(lab, "tor-1", "for what in 'bfd sessions' route; do birdc -s /run/lab/tor-1/bird.ctl show $what; done");
        (bird.matches(" Up ").count() == 4 && bird.matches("[AS64512i]").count() == 4).then_some(())
    });
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn bgp_and_bfd_in_a_vrf_report_its_deletion_and_return_with_it() {
    let lab = one_node(PEERS, &[Router::Bird]);
    sh(&lab, "switch", "ip link add second master br0 up type veth peer name eth1 netns node-1");
    sh(&lab, "node-1", CREATE_RED);
    wait_for_sessions(&lab);

    wait_for(&lab, "the VRF is named as a limit", || {
        ask(&lab, "node-1", &["status"])["remarks"].to_string().find("the VRF red")
    });

    sh(&lab, "node-1", "ip link del red");
    wait_for(&lab, "BGP and BFD are down, and name the device", || {
        let summary = ask(&lab, "node-1", &["bgp", "summary"]);
        let names_red = |text: &Value| text.as_str().is_some_and(|text| text.contains(" red"));
        let down = summary["peers"].as_array()?.iter().filter(|peer| {
            let bgp = peer["state"] != "Established" && names_red(&peer["lastError"]);
            bgp && peer["bfd"]["state"] == "Down" && names_red(&peer["bfd"]["problem"])
        });
        (down.count() == 2).then_some(())
    });

    sh(&lab, "node-1", CREATE_RED);
    wait_for_sessions(&lab);
}
