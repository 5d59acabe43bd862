//! What the other traffic of a node pays for its speaker.

use ferrolb_lab::{Family, Lab, Options, Router, missing_rewriting, missing_routers};

use crate::common::{can_run, client_is_served, lab_with, shell};

const VALUES: &str = "
ipAddressPools: [{name: default, addresses: [10.20.0.0/24, 'fd00:10:20::/112']}]
bgpAdvertisements: [{name: all}]
bgpPeers:
- {name: ipv4, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4}
- {name: ipv6, myASN: 64512, peerASN: 64601, peerAddress: 'fd00:10:10::4'}
";

/// The number of new conntrack entries after a datagram of each family on the node's loopback interface.
fn new_entries(lab: &Lab, port: u16) -> usize {
    shell(lab, "node-1", &format!("bash -c 'echo >/dev/udp/127.0.0.1/{port}; echo >/dev/udp/::1/{port}'"));
    let list = |family| format!("conntrack -L -f {family} -p udp --dport {port} 2>/dev/null");
    shell(lab, "node-1", &format!("{}; {}", list("ipv4"), list("ipv6"))).lines().count()
}

/// A node loses kube-proxy and runs `script`. Then its speaker starts again with these flags, and announces by BGP.
fn conntrack_stays_off(flags: &[&str], script: &str) {
    if !can_run(missing_routers(&[Router::Bird]).into_iter().chain(missing_rewriting())) {
        return;
    }
    let options = Options {
        nodes: 1,
        family: Family::Dual,
        routers: vec![Router::Bird],
        values: Some(VALUES.to_owned()),
        speaker_flags: flags.iter().copied().map(str::to_owned).collect(),
        ..Options::default()
    };
    let Some((lab, address)) = lab_with(options) else { return };
    let has_loop_tables = |lab: &Lab| {
        let tables = shell(lab, "node-1", "nft list tables");
        (tables.matches("ferrolb-loops").count() == 2).then_some(())
    };
    client_is_served(&lab, address);
    lab.wait_for("the node has its tables beside kube-proxy", has_loop_tables).unwrap();
    assert!(shell(&lab, "node-1", "nft list table ip ferrolb-loops").contains("ct status dnat"));
    assert_eq!(new_entries(&lab, 7001), 2);

    lab.stop("node-1").unwrap();
    shell(&lab, "node-1", &format!("nft flush ruleset; {script}"));
    lab.start("node-1").unwrap();
    lab.wait_for("the node has its tables without kube-proxy", has_loop_tables).unwrap();
    assert_eq!(new_entries(&lab, 7002), 0, "{}", shell(&lab, "node-1", "nft list ruleset"));
}

#[test]
fn conntrack_stays_off_with_the_flags_of_the_manual() {
    let page = include_str!("../../../docs/plain-hosts.md");
    let flags = page.split("SPEAKER_FLAGS=\"").nth(1).unwrap().split('"').next().unwrap();
    conntrack_stays_off(&flags.split(' ').collect::<Vec<_>>(), "true");
}

#[test]
fn conntrack_stays_off_without_ping_where_ebpf_replaces_kube_proxy() {
    conntrack_stays_off(&["--ping=false"], "ip link add cilium_host type bridge");
}

#[test]
fn a_forwarded_packet_passes_six_chains_until_a_dry_run_is_dropped() {
    if !can_run(missing_rewriting()) {
        return;
    }
    let Some((lab, _)) = lab_with(Options { nodes: 1, ..Options::default() }) else { return };
    let has_chains = |count: usize| {
        let list = "for name in dry-run rings ping; do nft list table ip ferrolb-$name || true; done";
        lab.wait_a_minute_for(&format!("a forwarded packet passes {count} chains"), |lab| {
            let tables = shell(lab, "node-1", list);
            let hooks = ["hook prerouting", "hook forward", "hook postrouting"].map(|it| tables.matches(it).count());
            let has_passed = tables.split("set passed").nth(1)?.split("set routed").next()?.contains("elements");
            let is_complete = tables.matches("table ip").count() == 3 && !tables.contains("prerouting-again");
            (is_complete && hooks.iter().sum::<usize>() == count && (has_passed || count > 6)).then_some(())
        })
        .unwrap();
    };

    has_chains(6);
    shell(
        &lab,
        "node-1",
        "nft 'table ip wall { chain c { type filter hook prerouting priority 0; iifname ferrolb-in drop; }; }'",
    );
    has_chains(8);

    shell(&lab, "node-1", "ip link add cilium_host type bridge");
    let is_gone = |lab: &Lab| (!shell(lab, "node-1", "nft list tables").contains("ferrolb-dry-run")).then_some(());
    lab.wait_for("a node that makes no dry runs has no table for them", is_gone).unwrap();
    shell(&lab, "node-1", "nft delete table ip wall; ip link delete cilium_host");
    lab.wait_for("the table is back", |lab| is_gone(lab).is_none().then_some(())).unwrap();
}
