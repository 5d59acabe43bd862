//! BGP with one router that is also the nodes' gateway and a stateful firewall.

use std::net::IpAddr;

use ferrolb_lab::{Family, Lab, Options, Router, Traffic};
use serde_json::Value;

use crate::bgp::{service, sessions, times_established, vtysh, wait_for_frr};
use crate::common::{beside, client_is_served, failed_flows, ferrolb, nodes, publish, run, shell, target, up};

const ROUTER: &str = "tor-1";
const MANUAL: &str = include_str!("../../../docs/routers.md");
/// The hold timer does not expire within a test.
const VALUES: &str = "
ipAddressPools: [{name: routed, addresses: [10.20.0.0/24, 'fd00:10:20::/112']}]
bgpAdvertisements: [{name: all}]
bgpPeers:
- {name: four, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, holdTime: 180s}
- {name: six, myASN: 64512, peerASN: 64601, peerAddress: 'fd00:10:10::4', holdTime: 180s}
";
const STATEFUL: &str =
    "nft 'table inet firewall { chain forward { type filter hook forward priority 0; ct state invalid drop; }; }'";

/// A lab with two nodes, and the addresses of its Service, once the router has both paths.
fn lab(router: Router, values: &str) -> Option<(Lab, Vec<IpAddr>)> {
    let values = Some(values.to_owned());
    let profile = Some("relaxed".to_owned());
    let lab =
        up(Options { nodes: 2, family: Family::Dual, routers: vec![router], values, profile, ..Options::default() })?;
    if router == Router::Frr {
        wait_for_frr(&lab);
        let pools = [
            "ip prefix-list pool permit 10.10.60.0/24 le 32",
            "ipv6 prefix-list pool permit fd00:10:10::60:0/112 le 128",
        ];
        vtysh(&lab, &["configure terminal", pools[0], pools[1], "router bgp 64601", "no neighbor nodes bfd"]);
        shell(&lab, ROUTER, "sed -i /bfd/d /run/lab/tor-1/bgpd.conf");
    }
    for node in nodes(&lab) {
        shell(&lab, &node, "ip route replace default via 10.10.0.4; ip route replace ::/0 via fd00:10:10::4");
    }

    let addresses = addresses(&lab, "default/web");
    is_served_by(&lab, &addresses, &nodes(&lab), ROUTER);
    Some((lab, addresses))
}

fn addresses(lab: &Lab, service: &str) -> Vec<IpAddr> {
    lab.wait_for_address(service).unwrap();
    lab.service_addresses(service).unwrap()
}

/// Waits until the router has paths through exactly these nodes, and a host gets answers.
fn is_served_by(lab: &Lab, addresses: &[IpAddr], nodes: &[String], host: &str) {
    for address in addresses {
        lab.wait_for(&format!("{host} reaches {address} through {nodes:?}"), |lab| {
            (lab.next_hops(ROUTER, *address).unwrap().iter().eq(nodes) && answers(lab, host, *address)).then_some(())
        })
        .unwrap();
    }
}

fn answers(lab: &Lab, host: &str, address: IpAddr) -> bool {
    run(lab, host, &["curl", "--max-time", "2", &format!("http://{}", target(address))]).0 == Some(0)
}

fn status_has(lab: &Lab, text: &str) -> bool {
    ferrolb(lab, "node-1", &["status"]).unwrap().contains(text)
}

fn wait_for_status(lab: &Lab, text: &str) {
    lab.wait_for(text, |lab| status_has(lab, text).then_some(())).unwrap();
}

/// The first block of code below a heading of the manual.
fn block(heading: &str) -> &'static str {
    MANUAL.split_once(heading).unwrap().1.split("```").nth(1).unwrap()
}

// --- The router is away ---

#[test]
fn the_files_of_small_routers_give_ecmp_after_a_reboot() {
    let Some((lab, addresses)) = lab(Router::Frr, VALUES) else { return };
    for file in [
        block("### UniFi"),
        include_str!("../../routers/opnsense.conf"),
        include_str!("../../routers/pfsense.conf"),
        include_str!("../../routers/vyos.conf"),
    ] {
        let load = format!(
            "cd /run/lab/tor-1; cat >bgpd.conf <<'END'\n{file}END\nvtysh --config_dir . --dryrun --inputfile bgpd.conf"
        );
        shell(&lab, ROUTER, &load);
        lab.kill(ROUTER).unwrap();
        lab.heal(ROUTER).unwrap();
        is_served_by(&lab, &addresses[..1], &nodes(&lab), "client");
    }
}

#[test]
fn a_session_outlasts_a_cut_and_is_replaced_after_a_reboot_that_no_reset_reveals() {
    for router in [Router::Frr, Router::Bird] {
        let Some((lab, addresses)) = lab(router, VALUES) else { return };
        let before = times_established(&lab, "node-1");
        let wait_for_sockets = |state: &str, count: usize| {
            let list = format!("ss --no-header --tcp state {state} dport 179");
            lab.wait_for(&list, |lab| (shell(lab, "node-1", &list).lines().count() == count).then_some(())).unwrap();
        };

        lab.cut(ROUTER).unwrap();
        wait_for_sockets("syn-sent", 2);
        lab.uncut(ROUTER).unwrap();
        wait_for_sockets("syn-sent", 0);
        wait_for_sockets("established", 2);
        assert_eq!(times_established(&lab, "node-1"), before);

        for node in nodes(&lab) {
            shell(
                &lab,
                &node,
                "nft 'table inet silent { chain in { type filter hook input priority 0; tcp flags rst drop; }; }'",
            );
        }
        lab.kill(ROUTER).unwrap();
        lab.heal(ROUTER).unwrap();
        is_served_by(&lab, &addresses, &nodes(&lab), "client");
    }
}

#[test]
fn a_node_with_a_slaac_address_uses_the_address_that_the_router_knows_also_for_bfd() {
    const SLAAC: &str = "fd00:10:10::ff:fe00:1";
    let values = VALUES.replace("name: six", "name: six, bfdProfile: slow")
        + "bfdProfiles: [{name: slow, detectMultiplier: 20}]";
    let Some((lab, _)) = lab(Router::Frr, &values) else { return };
    let configure = |lines: &[&str]| vtysh(&lab, &[&["configure terminal", "router bgp 64601"], lines].concat());
    let wait_for_bfd = |address: &str| {
        configure(&[&format!("neighbor {address} bfd")]);
        lab.wait_for("BFD is up", |lab| vtysh(lab, &["show bfd peers"]).find("Status: up")).unwrap();
    };

    // BFD of a running session does not follow the kernel's new choice.
    shell(&lab, "node-1", &format!("ip address add {SLAAC}/64 dev eth0 nodad valid_lft 86400 preferred_lft 14400"));
    wait_for_bfd("fd00:10:10::11");

    let mut known = "fd00:10:10::11";
    for address in [known, SLAAC] {
        configure(&[&format!("no neighbor {known}")]);
        wait_for_status(&lab, &format!("connects from {SLAAC} or fd00:10:10::11"));

        known = address;
        configure(&[&format!("neighbor {known} peer-group nodes")]);
        let is_from_there = |peer: &Value| peer["session"]["local"].as_str().is_some_and(|local| local.contains(known));
        lab.wait_for("BGP is up", |lab| sessions(lab, "node-1").into_iter().find(is_from_there)).unwrap();
        wait_for_bfd(known);
    }

    configure(&["bgp minimum-holdtime 200", "do clear bgp *"]);
    wait_for_status(&lab, "raise holdTime above 180s");
}

#[test]
fn a_wrong_as_number_is_named_with_its_field() {
    let values = VALUES
        .replace("four, myASN: 64512", "four, localASN: 64999, myASN: 64512")
        .replace("64601, peerAddress: 'fd00", "64998, peerAddress: 'fd00");
    let options = Options {
        nodes: 1,
        family: Family::Dual,
        routers: vec![Router::Frr],
        values: Some(values),
        ..Options::default()
    };
    let Some(lab) = up(options) else { return };
    wait_for_frr(&lab);
    lab.wait_for_members().unwrap();

    wait_for_status(&lab, "the peer does not expect AS 64999: correct localASN");
    wait_for_status(&lab, "the peer is in AS 64601, not in AS 64998: correct peerASN");
}

// --- Clients in the nodes' subnet ---

/// A lab with the manual's hold time, a stateful router, and Linux's defaults for redirects.
fn lab_with_defaults(values: &str) -> Option<(Lab, Vec<IpAddr>)> {
    let (lab, addresses) = lab(Router::Frr, &values.replace("180s", "9s"))?;
    shell(&lab, ROUTER, &format!("{STATEFUL}; echo 1 | tee /proc/sys/net/ipv4/conf/*/send_redirects"));
    shell(&lab, "client", "echo 1 | tee /proc/sys/net/ipv?/conf/*/accept_redirects");
    // Hosts know an IPv6 router by its link-local address, and accept redirects only from there.
    shell(&lab, ROUTER, "ip address flush dev eth0 scope link; ip address add fe80::4/64 dev eth0");
    shell(&lab, "client", "ip route replace fd00:10:20::/112 via fe80::4 dev eth0");
    Some((lab, addresses))
}

/// Whether pings make the router redirect the client. Without the delay of a cable, TCP ignores a redirect.
fn is_redirected(lab: &Lab, address: IpAddr) -> bool {
    let ping = format!("for to in 10.10.0.11 10.10.0.12 {address}; do ping -c 3 -i 0.1 -W 1 $to || true; done");
    let route = shell(lab, "client", &format!("{ping} >/dev/null; ip route get {address}"));
    route.contains("redirected") || route.contains("via fe80::ff:")
}

fn client_outlives_a_crash(lab: &Lab, addresses: &[IpAddr], node: &str) {
    is_served_by(lab, addresses, &nodes(lab), "client");
    assert!(!addresses.iter().any(|address| is_redirected(lab, *address)));

    lab.kill(node).unwrap();
    lab.endpoints_off(node).unwrap();
    is_served_by(lab, addresses, &beside(lab, node), "client");
    assert!(failed_flows(lab, addresses, Traffic::Idle).is_empty());
}

#[test]
fn clients_are_served_from_a_subnet_of_their_own() {
    let Some((lab, addresses)) = lab_with_defaults(VALUES) else { return };
    let client = lab.layout().host("client").unwrap().addresses[0].to_string();
    for (host, remote, number) in [(ROUTER, &*client, 1), ("client", "10.10.0.4", 2)] {
        let link = format!("ip link add vlan up type vxlan id 7 remote {remote} dstport 4789");
        shell(
            &lab,
            host,
            &format!("{link}; ip address add 10.77.0.{number}/24 dev vlan; ip address add fd77::{number}/64 dev vlan"),
        );
    }
    shell(
        &lab,
        "client",
        "ip route replace 10.20.0.0/24 via 10.77.0.1; ip route replace fd00:10:20::/112 via fd77::1 src fd77::2",
    );

    wait_for_status(&lab, "for up to 9 s;");
    assert!(!status_has(&lab, "bgpPoolInSubnet"));
    client_outlives_a_crash(&lab, &addresses, "node-2");
}

#[test]
fn clients_beside_the_nodes_need_an_l2_advertisement_for_a_pool_in_their_subnet() {
    let values = VALUES.replace("10.20.0.0", "10.10.60.0").replace("fd00:10:20::", "fd00:10:10::60:0");
    let Some((lab, addresses)) = lab_with_defaults(&values) else { return };
    for subnet in ["10.10.0.0/16", "fd00:10:10::/64"] {
        wait_for_status(&lab, &format!("only BGP announces addresses of this pool in the nodes' subnet {subnet}"));
    }
    assert!(!answers(&lab, "client", addresses[0]));

    let advertisement =
        "{apiVersion: metallb.io/v1beta1, kind: L2Advertisement, metadata: {name: all, namespace: ferrolb-system}}";
    lab.apply("l2.yaml", advertisement).unwrap();
    lab.wait_for("the remark ends", |lab| (!status_has(lab, "bgpPoolInSubnet")).then_some(())).unwrap();
    let owner = lab.wait_for("a node answers ARP", |lab| lab.owner(addresses[0]).unwrap()).unwrap();
    client_outlives_a_crash(&lab, &addresses, &owner);
}

#[test]
fn clients_beside_the_nodes_need_the_manuals_rules_on_the_router() {
    let Some((lab, web)) = lab_with_defaults(VALUES) else { return };
    for address in web {
        lab.wait_for(&format!("{address} is redirected"), |lab| is_redirected(lab, address).then_some(())).unwrap();
    }

    service(&lab, "Local", &nodes(&lab));
    let api = addresses(&lab, "default/api");
    is_served_by(&lab, &api, &nodes(&lab), ROUTER);
    let rules = block("## Clients in the nodes' subnet");
    shell(&lab, ROUTER, &format!("nft '{rules}'; nft flush chain inet pool prerouting"));
    assert!(!answers(&lab, "client", api[1]), "the firewall drops the request");

    shell(&lab, ROUTER, &format!("nft '{rules}'"));
    client_outlives_a_crash(&lab, &api, "node-2");
}

// --- Aggregates and loops ---

#[test]
fn an_aggregate_neither_draws_the_clients_of_a_local_service_nor_lets_packets_circle() {
    let Some((lab, web)) = lab(Router::Frr, VALUES) else { return };
    let count = "table inet count { chain in { type filter hook prerouting priority -400; udp dport 443 counter; }; }";
    let passes_once = |address: &str| {
        lab.wait_for(&format!("each datagram for {address} passes the router once"), |lab| {
            shell(lab, ROUTER, &format!("nft flush ruleset; nft '{count}'"));
            shell(lab, "client", &format!("for _ in $(seq 20); do bash -c 'echo >/dev/udp/{address}/443'; done"));
            shell(lab, ROUTER, "nft list ruleset").find("packets 20 ")
        })
        .unwrap();
    };
    for address in &web {
        passes_once(&address.to_string());
    }

    lab.apply(
        "values.yaml",
        &VALUES.replace("name: all", "name: all, aggregationLength: 24, aggregationLengthV6: 112"),
    )
    .unwrap();
    is_served_by(&lab, &web, &[], "client");
    passes_once("10.20.0.99");
    passes_once("fd00:10:20::99");

    // A pod behind any device still reaches another host inside the aggregate.
    shell(&lab, ROUTER, "ip address add 10.20.0.200/32 dev lo; ip route add 10.78.0.0/24 via 10.10.0.11");
    for (host, remote, number) in [("node-1", "10.10.0.100", 1), ("client", "10.10.0.11", 2)] {
        let link = format!("ip link add kube-bridge up type vxlan id 7 remote {remote} dstport 4789");
        shell(&lab, host, &format!("{link}; ip address add 10.78.0.{number}/24 dev kube-bridge"));
    }
    shell(&lab, "client", "ip route add 10.20.0.200 via 10.78.0.1; ping -c 3 -w 20 10.20.0.200");

    service(&lab, "Local", &nodes(&lab)[..1]);
    let local = addresses(&lab, "default/api");
    is_served_by(&lab, &local, &nodes(&lab)[..1], "client");
    assert!(failed_flows(&lab, &local, Traffic::Idle).is_empty());

    client_is_served(&lab, publish(&lab, "default/sticky", "sessionAffinity: ClientIP", "1 2"));
    let warns = |name| ferrolb(&lab, "node-1", &["explain", name]).unwrap().contains("sessionAffinity");
    lab.wait_for("explain warns", |_| warns("default/sticky").then_some(())).unwrap();
    assert!(!warns("default/web"));
}
