//! Routers behind two route reflectors have the same tables, whether the nodes run BIRD or ferrolb.
//!
//! `tables.txt` has a line for each path. BIRD has to produce it first, so the file cannot drift from BIRD's behaviour. tor-3 is in the
//! nodes' AS, where it also sees LOCAL_PREF, ORIGINATOR_ID and CLUSTER_LIST.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use ferrolb_lab::{Family, Lab, Options, RouteMode, Router};

use super::{VALUES, blocks, felix, has_bird, kill_bird, nodes, object, shell, start_bird};
use crate::common::lab_with;

const REFLECTORS: [u8; 2] = [1, 2];
/// Number, AS number and `nextHopMode` of each router.
const ROUTERS: [(u8, u32, &str); 3] = [(1, 64_601, "Auto"), (2, 64_602, "Keep"), (3, 64_512, "Auto")];
/// BIRD's name of each family, and the addresses of the LAN without the number of the host.
const FAMILIES: [(&str, &str); 2] = [("ipv4", "10.10.0."), ("ipv6", "fd00:10:10::")];

fn resources() -> String {
    let mut text = include_str!("resources.yaml").to_owned() + &blocks(4);
    for (number, asn, mode) in ROUTERS {
        for (family, lan) in FAMILIES {
            let spec = format!(
                "nodeSelector: has(reflector), peerIP: '{lan}{}', asNumber: {asn}, nextHopMode: {mode}, filters: [tor-{number}]",
                number + 3
            );
            text += &object("BGPPeer", &format!("tor-{number}-{family}"), &spec);
        }
    }
    text
}

fn node_configuration(number: u8) -> String {
    let mut text = include_str!("node.conf").replace('@', &number.to_string());
    if number == 3 {
        text += "protocol static { ipv4; route 10.96.3.3/32 blackhole; route 203.0.113.3/32 blackhole; }\n";
    }
    let reflects = REFLECTORS.contains(&number);
    let nodes = (1..=4).filter(|other| *other != number && (reflects || REFLECTORS.contains(other)));
    let nodes = nodes.map(|other| (other + 10, 64_512, "Auto", "node".to_owned()));
    let routers = ROUTERS.map(|(router, asn, mode)| (router + 3, asn, mode, format!("tor{router}")));
    for (host, asn, mode, filter) in nodes.chain(routers.into_iter().filter(|_| reflects)) {
        let client =
            if reflects && asn == 64_512 { format!("rr client; rr cluster id 1.0.0.{number};") } else { String::new() };
        let next_hop = if mode == "Keep" { "next hop keep;" } else { "" };
        for (family, lan) in FAMILIES {
            writeln!(
                text,
                "protocol bgp from peer {{ local {lan}1{number} as 64512; neighbor {lan}{host} as {asn}; {client} {family} {{ \
                 import filter from_{filter}; export filter to_{filter}; gateway recursive; add paths on; {next_hop} }}; }}"
            )
            .unwrap();
        }
    }
    text
}

fn configure_router(lab: &Lab, number: u8, asn: u32) {
    let mut text = include_str!("router.conf").replace('@', &number.to_string());
    for node in REFLECTORS {
        for (family, lan) in FAMILIES {
            writeln!(
                text,
                "protocol bgp node{node}_{family} from peer {{ local as {asn}; neighbor {lan}1{node} as 64512; \
                 {family} {{ import all; export filter own; }}; }}"
            )
            .unwrap();
        }
    }
    let router = format!("tor-{number}");
    let configure =
        format!("birdc -s /run/lab/{router}/bird.ctl 'configure \"/run/lab/{router}/fabric.conf\"' || true");
    shell(lab, &router, &format!("cat > /run/lab/{router}/fabric.conf <<'END'\n{text}END"));
    let configured = |lab: &Lab| shell(lab, &router, &configure).contains("Reconfigur").then_some(());
    lab.wait_for("the router has its configuration", configured).unwrap();
}

/// The paths that a router has received: prefix, node and every attribute.
fn table(lab: &Lab, router: &str) -> Vec<String> {
    let shown =
        shell(lab, router, &format!("birdc -s /run/lab/{router}/bird.ctl show route all where source = RTS_BGP"));
    let (mut paths, mut prefix) = (Vec::<String>::new(), "");
    for line in shown.lines() {
        if let Some(attribute) = line.trim().strip_prefix("BGP.") {
            write!(paths.last_mut().unwrap(), " | {attribute}").unwrap();
        } else if let Some((head, session)) = line.split_once('[') {
            // Only the first path to a prefix names the prefix.
            prefix = head.split(' ').next().filter(|word| !word.is_empty()).unwrap_or(prefix);
            paths.push(format!("{router} {prefix} from {}", session.split('_').next().unwrap()));
        }
    }
    paths
}

fn routers_have(lab: &Lab, what: &str, expected: &str) {
    let expected: BTreeSet<String> = expected.lines().map(str::to_owned).collect();
    let mut found = BTreeSet::new();
    let equal = lab.wait_for(&format!("the routers have {what}"), |lab| {
        found = ROUTERS.iter().flat_map(|(number, ..)| table(lab, &format!("tor-{number}"))).collect();
        (found == expected).then_some(())
    });
    equal.unwrap_or_else(|error| {
        panic!("{error}\nmissing: {:#?}\nunexpected: {:#?}", &expected - &found, &found - &expected)
    });
}

#[test]
fn routers_behind_two_reflectors_get_the_same_attributes_from_ferrolb_as_from_bird() {
    if !has_bird() {
        return;
    }
    let options = Options {
        nodes: 4,
        family: Family::Dual,
        routers: vec![Router::Bird; 3],
        routes: Some(RouteMode::Mesh),
        values: Some(VALUES.to_owned()),
        speaker_flags: ["--compat=calico", "--compat-labelled-nodes-only"].map(str::to_owned).into(),
        ..Options::default()
    };
    let Some((lab, _)) = lab_with(options) else { return };
    felix::program(&lab, 4);
    for (number, asn, _) in ROUTERS {
        configure_router(&lab, number, asn);
    }
    // As Felix would: a Pod in the node's block, a migrated one, a borrowed address, and one of the pool without export.
    for (address, metric) in [("10.244.4.7", 1024), ("10.244.4.8", 512), ("10.244.3.9", 1024), ("10.245.0.1", 1024)] {
        shell(&lab, "node-4", &format!("ip route add {address} dev pod0 metric {metric}"));
    }
    lab.apply("calico.yaml", &resources()).unwrap();

    for number in 1..=4 {
        start_bird(&lab, number, &node_configuration(number));
    }
    routers_have(&lab, "BIRD's routes", include_str!("tables.txt"));
    for number in 1..=4 {
        kill_bird(&lab, number);
    }
    routers_have(&lab, "no routes", "");

    let mut nodes = nodes(&lab, &[Some("ferrolb"); 4]);
    for number in REFLECTORS {
        let (address, label) = (format!("10.10.0.1{number}/16"), format!("hostname: node-{number}"));
        nodes = nodes
            .replace(&address, &format!("{address}, projectcalico.org/RouteReflectorClusterID: 1.0.0.{number}"))
            .replace(&label, &format!("{label}, reflector: ''"));
    }
    lab.apply("nodes.yaml", &nodes).unwrap();
    routers_have(&lab, "ferrolb's routes", include_str!("tables.txt"));
}
