//! `BGPFilter`: each condition and operation, in both directions and families.

use serde_json::{Value, json};

use super::{Cluster, NORMAL_PREF, all, entry, prefixes, sent};

const ROUTER: &str = "192.0.2.1";

/// The mesh, and a router in another AS with a filter in both families.
fn filtered(rules: &str) -> Cluster {
    Cluster::plain()
        .pool("")
        .with("BGPFilter", "edge", rules)
        .with("BGPPeer", "tor", "peerIP: 192.0.2.1, asNumber: 65001, filters: [edge]")
        .with("BGPPeer", "tor-v6", "peerIP: 'fd09::1', asNumber: 65001, filters: [edge]")
}

fn is_accepted(plan: &Value, prefix: &str) -> bool {
    entry(plan, "received", prefix).get("accepted").unwrap() == true
}

#[test]
fn operators_and_lengths_match_alike_in_both_directions_and_families() {
    // A shorter prefix, the network, three longer prefixes, and another network.
    let ipv4 = ["10.8.0.0/15", "10.8.0.0/16", "10.8.0.0/20", "10.8.0.0/24", "10.8.0.0/25", "10.7.0.0/20"];
    let ipv6 = ["fd08::/15", "fd08::/16", "fd08::/20", "fd08::/24", "fd08::/25", "fd07::/20"];
    for (condition, expected) in [
        ("Equal", [0, 1, 0, 0, 0, 0]),
        ("NotEqual", [1, 0, 1, 1, 1, 1]),
        ("In", [0, 1, 1, 1, 1, 0]),
        ("NotIn", [1, 0, 0, 0, 0, 1]),
        ("In, prefixLength: {min: 24}", [0, 0, 0, 1, 1, 0]),
        ("In, prefixLength: {max: 20}", [0, 1, 1, 0, 0, 0]),
        ("In, prefixLength: {min: 8, max: 24}", [0, 1, 1, 1, 0, 0]),
        ("NotIn, prefixLength: {min: 20, max: 24}", [1, 1, 0, 0, 1, 1]),
    ] {
        for (family, peer, tried) in [("V4", ROUTER, ipv4), ("V6", "fd09::1", ipv6)] {
            let rules =
                format!("[{{action: Accept, cidr: '{}', matchOperator: {condition}}}, {{action: Reject}}]", tried[1]);
            let cluster = filtered(&format!("import{family}: {rules}, export{family}: {rules}"));
            let plan = |from: &str| {
                let routes = tried.map(|prefix| json!({"prefix": prefix, "from": from, "interface": "eth1"}));
                cluster.plan_with("a", &json!(routes).to_string())
            };
            let (import, export) = (plan(peer), prefixes(&plan("kernel"), peer));
            assert_eq!(
                tried.map(|prefix| u8::from(is_accepted(&import, prefix))),
                expected,
                "import{family} {condition}"
            );
            assert_eq!(
                tried.map(|prefix| u8::from(export.contains(&prefix.to_owned()))),
                expected,
                "export{family} {condition}"
            );
        }
    }
}

#[test]
fn source_and_interface_must_both_match() {
    let routes = "
- {prefix: 10.1.2.0/26, from: 172.16.0.2, interface: eth0}
- {prefix: 10.1.3.0/26, from: 172.16.0.3, interface: bond0}
- {prefix: 10.1.4.0/26, from: kernel, interface: eth0}
";
    let plan = filtered("exportV4: [{action: Reject, source: RemotePeers, interface: 'eth*'}]").plan_with("a", routes);
    assert_eq!(prefixes(&plan, ROUTER), ["10.1.1.0/26", "10.1.3.0/26", "10.1.4.0/26"]);
}

#[test]
fn filters_apply_in_their_order_to_their_peer_direction_and_family_only() {
    let routes = "
- {prefix: 10.2.0.0/24, from: 172.16.0.2}
- {prefix: 10.3.0.0/24, from: 172.16.0.2}
- {prefix: 10.4.0.0/24, from: 172.16.0.3}
- {prefix: 'fd02::/64', from: 'fd01::2'}
";
    let plan = |filters: &str| {
        Cluster::of([("", ""), ("", "edge: ''"), ("", "")])
            .with("BGPFilter", "some", "importV4: [{action: Accept, matchOperator: In, cidr: 10.2.0.0/16}]")
            .with("BGPFilter", "nothing", "importV4: [{action: Reject}]")
            .with("BGPPeer", "edge", &format!("peerSelector: has(edge), filters: [{filters}]"))
            .plan_with("a", routes)
    };
    let accepted = |plan: Value| {
        ["10.2.0.0/24", "10.3.0.0/24", "10.4.0.0/24", "fd02::/64"].map(|prefix| is_accepted(&plan, prefix))
    };
    assert_eq!(accepted(plan("some, nothing")), [true, false, true, true]);
    assert_eq!(accepted(plan("nothing, some")), [false, false, true, true]);
    assert_eq!(prefixes(&plan("nothing"), "172.16.0.2"), ["10.1.1.0/26"]);
}

#[test]
fn the_first_matching_as_path_or_community_sets_the_priority() {
    let rules = "importV4: [\
        {action: Accept, asPathPrefix: [65001, 7], operations: [{setPriority: {value: 70}}]}, \
        {action: Accept, asPathPrefix: [65001, 7, 8], operations: [{setPriority: {value: 80}}]}, \
        {action: Accept, communities: {values: ['1:2:3']}, operations: [{setPriority: {value: 90}}]}, {action: Reject}]";
    let routes = "
- {prefix: 10.2.0.0/24, from: 192.0.2.1, asPath: [65001, 7, 8]}
- {prefix: 10.3.0.0/24, from: 192.0.2.1, asPath: [65001, 8, 7], communities: ['1:2']}
- {prefix: 10.4.0.0/24, from: 192.0.2.1, communities: ['large:1:2:3']}
";
    assert_eq!(all(&filtered(rules).plan_with("a", routes), "kernel", "metric"), ["0", "70", "90"]);
}

#[test]
fn the_priority_of_a_migrated_machine_crosses_ebgp_as_a_community() {
    let rules = "exportV4: [{action: Reject, peerType: iBGP}, \
        {action: Accept, peerType: eBGP, priority: 300, operations: [{addCommunity: {value: '9:300'}}]}, {action: Reject}], \
        importV4: [{action: Accept, communities: {values: ['9:300']}, operations: [{setPriority: {value: 300}}]}]";
    let routes = "
- {prefix: 10.1.1.5/32, from: kernel, interface: cali1, metric: 300}
- {prefix: 10.1.1.6/32, from: kernel, interface: cali2}
- {prefix: 10.1.1.6/32, from: 192.0.2.1, communities: ['9:300']}
";
    let plan = filtered(rules).plan_with("a", routes);
    assert_eq!(prefixes(&plan, ROUTER), ["10.1.1.5/32"]);
    let to_router = plan["routes"].as_array().unwrap().iter().find(|route| route["peer"] == ROUTER).unwrap();
    assert_eq!(to_router["communities"], json!(["9:300"]));
    assert_eq!(entry(&plan, "kernel", "10.1.1.6/32")["metric"], 300);
    assert_eq!(
        sent(&plan, "172.16.0.2")[2],
        format!("10.1.1.6/32 via 192.0.2.1 path [65001] pref {}", NORMAL_PREF + 724)
    );
}

#[test]
fn the_tables_name_the_rule_that_rejects_a_route() {
    let rules = "importV4: [{action: Accept, asPathPrefix: [1]}, {action: Reject, interface: eth0}], exportV4: [\
        {action: Reject, source: RemotePeers, asPathPrefix: [64512]}, {action: Reject, matchOperator: Equal, cidr: 10.1.1.0/26}]";
    let routes = "
- {prefix: 10.2.0.0/24, from: 192.0.2.1, interface: eth0, communities: ['7:7']}
- {prefix: 10.1.2.0/26, from: 172.16.0.2}
- {prefix: 10.1.1.5/32, from: kernel, interface: cali1}
- {prefix: 10.5.0.0/24, from: kernel, interface: eth1}
- {prefix: 10.1.9.0/24, from: interface, interface: kube-ipvs0}
";
    let cluster = filtered(rules).with("BGPPeer", "near", "peerIP: 192.0.2.2, ttlSecurity: 1, nextHopMode: Self");
    let tables = String::from_utf8(cluster.run("a", routes, "table").stdout).unwrap();
    let words = tables.split_whitespace().collect::<Vec<_>>().join(" ");
    for row in [
        "a 64512 172.16.0.1 0.0.0.0:179",
        "192.0.2.2 64512 64512 172.16.0.1 - ttlSecurity=1 nextHopMode=Self",
        "192.0.2.1 10.2.0.0/24 no 65001 7:7 100 importV4[1] of BGPFilter \"edge\" rejects it",
        "10.1.2.0/26 192.0.2.1 exportV4[0] of BGPFilter \"edge\" rejects it",
        "10.1.1.0/26 192.0.2.1 exportV4[1] of BGPFilter \"edge\" rejects it",
        "10.1.1.5/32 192.0.2.1 it is aggregated into the block 10.1.1.0/26",
        "10.5.0.0/24 192.0.2.1 it is in no IPPool",
        "10.1.9.0/24 192.0.2.1 the networks of its interface are ignored",
    ] {
        assert!(words.contains(row), "{row}\n{tables}");
    }
}
