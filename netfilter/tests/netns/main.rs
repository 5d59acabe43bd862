//! Tables and conntrack against a real kernel and `nft list`, each test in a network namespace of its own.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

#[path = "../../../lab/tests/namespaces/mod.rs"]
mod namespaces;
#[path = "../../../lab/src/skip.rs"]
pub mod skip;

#[path = "../../../lab/src/host_tools.rs"]
pub mod host_tools;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_netfilter::driver::{Connection, Conntrack};
use ferrolb_netfilter::ring::{DatagramRing, Duplication, NextHop, Ring, Rules, TunnelDevice};
use ferrolb_netfilter::statement::{Statement, Verdict};
use ferrolb_netfilter::table::{Family, Table};
use nix::sched::{CloneFlags, unshare};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

mod datagrams;
mod packets;
mod text;
mod writer;

use writer::Writer;

const DEADLINE: Duration = Duration::from_secs(60);

/// Moves this thread into a new network namespace, and opens the writer of the table `t` there.
fn enter() -> Option<Writer> {
    if !namespaces::are_permitted() {
        return None;
    }
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    if !ferrolb_netfilter::driver::can_rewrite() {
        skip::skip("the kernel lets no rule rewrite packets here: run the test outside a user namespace");
        return None;
    }
    sh("ip link set lo up");
    Some(Writer::new("t"))
}

#[track_caller]
fn sh(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The sets and chains of a table, without their order. A set shows its limit only once a rule has referred to it.
fn listed(table: &str) -> BTreeSet<String> {
    let text = sh(&format!("nft --stateless list table {table} | sed '1d; $d; /size 65535/d'"));
    text.split("\n\n").map(|block| block.trim().to_owned()).collect()
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn on_link(address: &str) -> NextHop {
    NextHop { address: ip(address), in_tunnel: false }
}

fn rules() -> Rules {
    let ring = |near, far, last| {
        let members = vec![on_link(near), NextHop { in_tunnel: true, ..on_link(far) }];
        Arc::new(Ring { members, last: Some(on_link(last)) })
    };
    let datagrams =
        |member| DatagramRing { ports: [443].into(), places: vec![None, Some(on_link(member))], awaits_member: true };
    Rules {
        instance: 7946,
        local_addresses: vec![ip("10.0.0.1"), ip("fd00::1")],
        rings: BTreeMap::from([
            (ip("192.0.2.1"), ring("10.0.0.2", "10.0.1.3", "10.0.0.4")),
            (ip("192.0.2.2"), Arc::default()),
            (ip("2001:db8::1"), ring("fd00::2", "fd01::3", "fd00::4")),
        ]),
        datagram_rings: [(ip("192.0.2.1"), datagrams("10.0.0.2")), (ip("2001:db8::1"), datagrams("fd00::2"))].into(),
        senders: [([2, 0, 0, 0, 0, 2], on_link("10.0.0.2")), ([2, 0, 0, 0, 0, 2], on_link("fd00::2"))].into(),
        uplinks: ["bond0".to_owned()].into(),
        reset_delay: Duration::from_millis(700),
        is_starting: true,
        ..Rules::default()
    }
}

fn tables(rules: &Rules) -> BTreeMap<Family, Table> {
    let tunnel = TunnelDevice { name: "ferrolb0".to_owned(), index: 7, port: 7947, remotes: [ip("10.0.1.3")].into() };
    rules.tables(Duplication::Dup, Some(&tunnel))
}

#[tokio::test]
async fn random_differences_give_the_same_table_as_a_new_one_and_do_not_replace_it() {
    let Some(mut nftables) = enter() else { return };
    let ring = vec(2..6_u8, 0..3).prop_map(|hosts| {
        let members = hosts.iter().map(|host| on_link(&format!("10.0.0.{host}"))).collect();
        Arc::new(Ring { members, last: None })
    });
    let address = (0..6_u8).prop_map(|host| IpAddr::from([192, 0, 2, host]));
    let strategy = (btree_map(address, ring, 0..6), 0..2_u64, 0..2_u64);
    let handle = || sh("nft --handle list table ip t | sed --quiet 1p");

    nftables.write(tables(&rules())).unwrap();
    let first = handle();
    let mut runner = TestRunner::deterministic();
    for _ in 0..30 {
        let (rings, delay, delay_generation) = strategy.new_tree(&mut runner).unwrap().current();
        let reset_delay = Duration::from_secs(delay + 1);
        let rules = Rules { rings, reset_delay, delay_generation, ..rules() };
        nftables.write(tables(&rules)).unwrap();
        Writer::new("new").write(tables(&rules)).unwrap();
        assert_eq!(listed("ip t"), listed("ip new"), "{rules:?}");
    }
    assert_eq!(handle(), first);
}

#[tokio::test]
async fn a_refused_transaction_changes_no_table() {
    let Some(mut nftables) = enter() else { return };
    nftables.write(tables(&rules())).unwrap();
    let before = [listed("ip t"), listed("ip6 t")];

    let mut wrong = tables(&Rules { rings: BTreeMap::new(), ..rules() });
    let chain = wrong.get_mut(&Family::Ipv6).unwrap().chains.get_mut("stray").unwrap();
    chain.rules.push(vec![Statement::Verdict(Verdict::Goto("nowhere".to_owned()))]);
    assert_eq!(nftables.write(wrong).unwrap_err(), std::io::ErrorKind::NotFound);
    assert_eq!([listed("ip t"), listed("ip6 t")], before);
}

#[tokio::test]
async fn each_change_of_another_program_is_undone_and_no_socket_listens_for_them() {
    let Some(mut nftables) = enter() else { return };
    nftables.write(tables(&rules())).unwrap();
    let before = listed("ip t");

    sh("nft add table ip other; nft add chain ip other c");
    assert!(nftables.is_intact());
    // Protocol 12 is netfilter, and the fourth column has the groups.
    sh("awk '$2 == 12 && $4 !~ /^0+$/ { exit 1 }' /proc/thread-self/net/netlink");

    let first_rule = "$(nft --handle list chain ip t stray | sed -n 's/.* handle //p' | sed -n 2p)";
    let base_chain = "$(nft list table ip t | awk '$1 == \"chain\" { name = $2 } / hook / { print name; exit }')";
    for change in [
        "nft flush ruleset",
        "nft flush map ip t rings",
        "nft add element ip t rings '{ 203.0.113.77 : drop }'",
        "nft flush chain ip t stray",
        &format!("nft replace rule ip t stray handle {first_rule} drop"),
        &format!("nft add chain ip t {base_chain} '{{ policy drop; }}'"),
        "nft add chain ip t more",
        "nft add table ip t '{ flags dormant; }'",
    ] {
        sh(change);
        assert!(nftables.is_damaged(), "{change}");
        nftables.write(tables(&rules())).unwrap();
        assert_eq!(listed("ip t"), before, "{change}");
    }
}

#[tokio::test]
async fn twenty_thousand_addresses_are_written_in_one_transaction() {
    let Some(mut nftables) = enter() else { return };
    let ring = Arc::new(Ring { members: vec![on_link("fd00::2")], last: None });
    let address = |host| Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, host).into();
    let rings = (0..20_000).map(|host| (address(host), Arc::clone(&ring))).collect();
    nftables.write(tables(&Rules { rings, ..rules() })).unwrap();
    assert_eq!(sh("nft list map ip6 t rings").matches("jump").count(), 20_000);
}

#[tokio::test]
async fn conntrack_is_read_in_slices_without_closed_connections_and_single_entries_are_deleted() {
    let Some(mut nftables) = enter() else { return };
    nftables.write(rules().tables(Duplication::Dup, None)).unwrap();
    let listener = TcpListener::bind("[::1]:80").unwrap();
    let _open = (TcpStream::connect("[::1]:80").unwrap(), listener.accept().unwrap());
    TcpStream::connect("[::1]:81").unwrap_err();
    let socket = UdpSocket::bind("127.0.0.2:0").unwrap();
    sh("sysctl net.netfilter.nf_conntrack_udp_timeout=600");
    for port in 1..=2_000 {
        socket.send_to(b"", ("127.0.0.3", port)).unwrap();
    }

    let mut conntrack = Conntrack::dump().unwrap();
    let mut connections = Vec::new();
    let mut slices = 0;
    while conntrack.read_slice(|connection| connections.push(connection)).unwrap() {
        slices += 1;
    }
    // A dump repeats an entry if its bucket changes between two slices.
    connections.sort_by_key(|connection| (!connection.is_tcp, connection.destination));
    connections.dedup_by_key(|connection| connection.destination);

    assert!(slices > 5, "{slices}");
    assert_eq!(connections.len(), 2_001);
    let summary = |it: &Connection| (it.is_tcp, it.source.ip(), it.destination.to_string(), it.has_reply, it.endpoint);
    assert_eq!(summary(&connections[0]), (true, ip("::1"), "[::1]:80".to_owned(), true, None));
    assert_eq!(summary(&connections[1]), (false, ip("127.0.0.2"), "127.0.0.3:1".to_owned(), false, None));

    // The second time, the entries are gone already.
    let kept = connections.pop().unwrap();
    for _ in 0..2 {
        Conntrack::delete(&connections).unwrap();
    }
    let mut conntrack = Conntrack::dump().unwrap();
    let mut left = Vec::new();
    while conntrack.read_slice(|connection| left.push(connection.destination)).unwrap() {}
    assert_eq!(left, [kept.destination]);
}
