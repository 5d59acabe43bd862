//! Every table as the host's `nft` lists it, saves it and loads it.

use std::collections::BTreeMap;

use ferrolb_netfilter::control_plane::{self, Port};
use ferrolb_netfilter::dead_endpoints::{self, Repeater};
use ferrolb_netfilter::driver::{duplication, has_arp_family, translation};
use ferrolb_netfilter::ring::Duplication;
use ferrolb_netfilter::table::{Family, Table, Translation};
use ferrolb_netfilter::{dry_run, loops, masquerade, ping, reset, return_path};

use crate::{enter, host_tools, ip, rules, sh, tables};

const VERSIONS: [&str; 3] = ["0.9.8", "1.0.6", "1.1.3"];

fn control_plane(translation: Translation) -> BTreeMap<Family, Table> {
    let ipv4 = control_plane::Rules {
        address: ip("192.0.2.5"),
        is_announced: true,
        node: ip("192.0.2.11"),
        ports: [Port::Tcp(7947), Port::Udp(53)].into(),
        own_ports: [Port::Tcp(6443)].into(),
        api_server_port: 6443,
        zone: 7947,
    };
    let ipv6 = control_plane::Rules { address: ip("2001:db8::5"), node: ip("2001:db8::11"), ..ipv4.clone() };
    BTreeMap::from([
        (Family::Ipv4, ipv4.table(translation)),
        (Family::Ipv6, ipv6.table(translation)),
        (Family::Arp, ipv4.arp_table(translation)),
    ])
}

/// IPv4 for external clients, and IPv6 for all.
fn dead_endpoints() -> BTreeMap<Family, Table> {
    let repeater =
        Repeater { duplication: Duplication::Dup, output: "ferrolb-out".into(), index: 7, input: "ferrolb-in".into() };
    let ipv4 = dead_endpoints::Rules {
        avoided: [ip("10.244.3.2")].into(),
        abandoned: [(Some(ip("192.0.2.1")), ip("10.244.3.2"))].into(),
        spared: [(ip("192.0.2.1"), ip("10.244.3.2"))].into(),
        silent: [ip("10.244.3.2")].into(),
        interfaces: [(2, "bond0".to_owned())].into(),
        addresses: Some([ip("192.0.2.1")].into()),
        return_path: Some((0xf0, vec![0x10, 0x30])),
    };
    let ipv6 = dead_endpoints::Rules {
        avoided: [ip("fd00:3::2")].into(),
        abandoned: [(None, ip("fd00:3::2"))].into(),
        spared: [(ip("2001:db8::1"), ip("fd00:3::2"))].into(),
        silent: [ip("fd00:3::2")].into(),
        interfaces: [(2, "bond0".to_owned()), (70_000, "cali1".to_owned())].into(),
        addresses: None,
        return_path: None,
    };
    [ipv4, ipv6].iter().flat_map(|rules| rules.tables(&repeater)).collect()
}

fn every_table(translation: Translation) -> [(&'static str, BTreeMap<Family, Table>); 11] {
    let networks =
        ["10.244.1.0/24", "fd00:1::/64", "10.244.0.0/24", "192.168.0.0/16"].map(|text| text.parse().unwrap());
    let addresses = [ip("192.0.2.1"), ip("2001:db8::1")].into();
    let node = ferrolb_netfilter::node_address::NodeAddress {
        addresses: vec![ip("10.0.0.1"), ip("fd00::1")],
        uplinks: vec!["up1".to_owned(), "up2".to_owned()],
        link_addresses: vec![ip("10.0.1.1"), ip("fd00:2::1")],
    };
    let pools = [ip("192.0.2.10")..=ip("192.0.2.99"), ip("2001:db8::10")..=ip("2001:db8::99")];
    let gateways =
        [ip("192.0.2.1"), ip("fe80::1")].map(|gateway| [(gateway, "bond0", 0x10), (gateway, "eth1.7", 0x30)]);
    [
        ("ring", tables(&rules())),
        ("ring_ingress", rules().ingress_table(None).map(|table| (Family::Netdev, table)).into_iter().collect()),
        ("control_plane", control_plane(translation)),
        ("dead_endpoints", dead_endpoints()),
        (
            "dry_run",
            Family::ALL.map(|family| (family, dry_run::table(family, "ferrolb-in", dry_run::Detail::Full))).into(),
        ),
        ("reset", reset::tables([Family::Ipv4])),
        ("masquerade", masquerade::tables(&networks[..2], &networks, &node)),
        ("node_address", node.tables()),
        (
            "loops",
            loops::tables(&[ip("192.0.2.1").into(), networks[0], networks[1]], &["bond0".to_owned()].into(), true),
        ),
        ("ping", ping::tables(&addresses, &[ip("fd00::1"), ip("10.0.0.1")], translation)),
        ("return_path", return_path::tables(&gateways.concat(), 0xf0, &pools)),
    ]
}

/// `BLESS=1` writes the files.
#[tokio::test]
async fn nft_lists_the_same_tables_as_those_that_it_makes_from_their_text() {
    // To a rule that sets the sequence number, nft adds a match of the ICMP types that have one.
    let list = || sh("nft --stateless list ruleset | sed 's/ring-[0-9a-f]*/ring-1/; s/icmp[v6]* type { echo[^}]*} //'");
    for (name, tables) in every_table(Translation::Stateless) {
        let Some(mut nftables) = enter() else { return };
        let file = format!("tests/netns/{name}.nft");
        nftables.write(tables).unwrap();
        let written = list();
        if std::env::var_os("BLESS").is_some() {
            std::fs::write(&file, &written).unwrap();
        }

        nftables.write(BTreeMap::new()).unwrap();
        assert_eq!(
            (duplication(), translation(), has_arp_family()),
            (Some(Duplication::Dup), Translation::Stateless, true)
        );
        assert_eq!(list(), "");

        sh(&format!("nft --file {file}"));
        assert_eq!(written, list());
    }
}

#[tokio::test]
async fn old_and_new_nft_list_every_table_as_json_and_load_it_before_any_interface_exists() {
    if !crate::namespaces::are_permitted() {
        return;
    }
    let Ok(tools) = host_tools::folder("nft").map_err(crate::skip::skip) else { return };
    for (name, tables) in [Translation::Stateless, Translation::Dnat].into_iter().flat_map(every_table) {
        let Some(mut nftables) = enter() else { return };
        sh("ip link add ferrolb0 index 7 type bridge; ip link add bond0 type bridge");
        nftables.write(tables).unwrap();
        let chains = sh("nft list chains");

        for (position, version) in VERSIONS.iter().enumerate() {
            for what in ["tables", "ruleset"] {
                let json = sh(&format!("{tools}/nft-{version} --json list {what} 2>&1"));
                assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok(), "{name}, {version}: {json}");
            }
            // The host may be upgraded before its next boot.
            for loader in &VERSIONS[position..] {
                let boot = format!("unshare --net sh -ec '{tools}/nft-{loader} --file -; nft list chains'");
                assert_eq!(sh(&format!("{tools}/nft-{version} list ruleset 2>&1 | {boot}")), chains, "{name}");
            }
        }
    }
}
