//! Single packets through the rules of a node and of a member. The client is at the member's end of the cable.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fs::File;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_netfilter::driver::ProbeSocket;
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::reset::ack;
use ferrolb_netfilter::ring::{
    DROPPED_CHAIN, DatagramRing, Duplication, MAX_MEMBERS, NextHop, PASSED_CHAIN, RATE_LIMIT, Ring, Rules,
};
use ferrolb_netfilter::statement::{Statement, octets};
use ferrolb_netfilter::table::Family;
use nix::errno::Errno;
use nix::sched::{CloneFlags, setns};
use socket2::{Domain, Protocol, Socket, Type};

use crate::{DEADLINE, Writer, enter, ip, on_link, sh};

/// The Service's address, the node's, the member's and the client's, in each family.
pub(crate) const ADDRESSES: [[&str; 4]; 2] =
    [["192.0.2.1", "10.0.0.1", "10.0.0.2", "10.0.0.3"], ["2001:db8::1", "fd00::1", "fd00::2", "fd00::3"]];
pub(crate) const PORT: u16 = 443;
const MTU: u16 = 1_500;
const RST: u8 = 0x04;

/// Three namespaces on one link. The thread ends up in the node's.
pub(crate) struct Network {
    pub(crate) node: Writer,
    pub(crate) member: Writer,
    client: File,
    at_member: File,
    here: File,
}

fn namespace() -> File {
    File::open("/proc/thread-self/ns/net").unwrap()
}

fn configure(host: u8, link: &str) {
    sh(&format!(
        "sysctl net.ipv6.conf.{link}.accept_dad=0 net.ipv4.conf.all.rp_filter=1
         ip link set {link} address 02:00:00:00:00:0{host} up
         ip address add 10.0.0.{host}/24 dev {link}
         ip address add fd00::{host}/64 dev {link} nodad
         for n in 1 2 3; do
             ip neighbour replace 10.0.0.$n lladdr 02:00:00:00:00:0$n dev {link}
             ip neighbour replace fd00::$n lladdr 02:00:00:00:00:0$n dev {link}
         done"
    ));
    wait_until_local(&format!("fd00::{host}"));
}

fn add_service_addresses() {
    sh("ip address add 192.0.2.1 dev lo; ip address add 2001:db8::1 dev lo nodad");
    wait_until_local("2001:db8::1");
}

/// Even with `nodad`, a worker of the kernel adds the local route of an IPv6 address, some time after `ip` has ended.
fn wait_until_local(address: &str) {
    sh(&format!(
        "for try in $(seq 600); do ip -6 route show table local {address} | grep . && exit; sleep 0.1; done; false"
    ));
}

/// The rules of a host whose ring has the other host in each of its places.
pub(crate) fn rules(host: usize, other: u8) -> Rules {
    let mut rules =
        Rules { uplinks: ["eth0".to_owned()].into(), reset_delay: Duration::from_secs(1), ..Rules::default() };
    for addresses in ADDRESSES {
        let next_hop = on_link(addresses.get(usize::from(other)).unwrap());
        rules.local_addresses.push(ip(addresses.get(host).unwrap()));
        rules.rings.insert(ip(addresses[0]), Arc::new(Ring { members: vec![next_hop; MAX_MEMBERS - 1], last: None }));
        rules.datagram_rings.insert(ip(addresses[0]), datagram_ring(vec![Some(next_hop); MAX_MEMBERS - 1]));
        rules.senders.insert(([2, 0, 0, 0, 0, other], next_hop));
    }
    rules
}

pub(crate) fn datagram_ring(places: Vec<Option<NextHop>>) -> DatagramRing {
    DatagramRing { ports: [PORT].into(), places, awaits_member: false }
}

impl Network {
    pub(crate) fn new(duplication: Duplication) -> Option<Self> {
        let mut node = enter()?;
        let here = namespace();
        let path = |file: &File| format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
        enter()?;
        let client = namespace();

        let mut member = enter()?;
        sh(&format!("ip link add eth0 type veth peer name eth0 netns {}", path(&here)));
        sh(&format!("ip link add link eth0 name eth1 netns {} type macvlan", path(&client)));
        configure(2, "eth0");
        let at_member = namespace();
        member.write(rules(2, 1).tables(duplication, None)).unwrap();

        setns(&client, CloneFlags::CLONE_NEWNET).unwrap();
        configure(3, "eth1");
        sh("ip route add default via 10.0.0.1; ip route add default via fd00::1");

        setns(&here, CloneFlags::CLONE_NEWNET).unwrap();
        configure(1, "eth0");
        add_service_addresses();
        node.write(rules(1, 2).tables(duplication, None)).unwrap();

        let network = Self { node, member, client, at_member, here };
        // A link carries packets only some time after it was set up.
        for [service, _, member, _] in ADDRESSES {
            sh(&format!("ping -c 1 -w 60 {member}"));
            network.on_client(|| sh(&format!("for n in $(seq 60); do ping -c 1 -W 1 {service} && exit; done; false")));
        }
        Some(network)
    }

    pub(crate) fn on_client<T>(&self, action: impl FnOnce() -> T) -> T {
        setns(&self.client, CloneFlags::CLONE_NEWNET).unwrap();
        let result = action();
        setns(&self.here, CloneFlags::CLONE_NEWNET).unwrap();
        result
    }

    /// Sends the first datagram of a flow, from a port that no other flow has had.
    pub(crate) fn send(&self, [service, .., client]: [&str; 4], port: u16, ttl: u32) {
        let socket = self.on_client(|| UdpSocket::bind((client, port)).unwrap());
        socket.set_ttl(ttl).unwrap();
        socket2::SockRef::from(&socket).set_unicast_hops_v6(ttl).ok();
        socket.send_to(b"", (service, PORT)).unwrap();
    }

    fn send_raw(&self, service: &str, protocol: Protocol, message: &[u8]) {
        let target = SocketAddr::new(ip(service), 0);
        let socket = self.on_client(|| Socket::new(Domain::for_address(target), Type::RAW, Some(protocol)).unwrap());
        socket.send_to(message, &target.into()).unwrap();
    }

    pub(crate) fn crossings(&self) -> u64 {
        self.node.packets(PASSED_CHAIN).unwrap() + self.member.packets(PASSED_CHAIN).unwrap()
    }
}

pub(crate) fn server() -> UdpSocket {
    let server = UdpSocket::bind(("::", PORT)).unwrap();
    server.set_read_timeout(Some(DEADLINE)).unwrap();
    server
}

pub(crate) fn next_client(server: &UdpSocket) -> SocketAddr {
    server.recv_from(&mut []).unwrap().1
}

#[tokio::test]
async fn a_packet_visits_each_member_once_and_returns_whatever_its_ttl_by_dup_and_by_tee() {
    for duplication in [Duplication::Dup, Duplication::Tee] {
        let Some(network) = Network::new(duplication) else { return };
        let server = server();
        for addresses in ADDRESSES {
            for (ttl, crossings) in [(1, 0), (9, 0), (10, 30), (64, 30), (128, 30), (150, 0), (162, 2), (255, 30)] {
                let before = network.crossings();
                network.send(addresses, 2_000 + ttl, ttl.into());
                assert_eq!(next_client(&server).port(), 2_000 + ttl);
                assert_eq!(network.crossings() - before, crossings, "{duplication:?}, {addresses:?}, TTL {ttl}");
            }
        }
    }
}

#[tokio::test]
async fn packet_too_big_reaches_the_member_that_has_the_connection() {
    let Some(network) = Network::new(Duplication::Dup) else { return };
    setns(&network.at_member, CloneFlags::CLONE_NEWNET).unwrap();
    add_service_addresses();
    let servers = ADDRESSES.map(|[service, ..]| UdpSocket::bind((service, PORT)).unwrap());

    for (server, [service, .., client]) in servers.iter().zip(ADDRESSES) {
        server.connect((client, 2_000)).unwrap();
        server.set_read_timeout(Some(DEADLINE)).unwrap();
        server.send(b"").unwrap();

        // An MTU of 1,300, and the header of the server's datagram up to its addresses.
        let family = Family::of(ip(service));
        let mut message = family.select(
            vec![3, 4, 0, 0, 0, 0, 5, 20, 0x45, 0, 5, 220, 0, 0, 0x40, 0, 64, 17, 0, 0],
            vec![2, 0, 0, 0, 0, 0, 5, 20, 0x60, 0, 0, 0, 5, 180, 17, 64],
        );
        message.extend([service, client].map(ip).map(octets).concat());
        message.extend([PORT, 2_000, 1_460, 0].map(u16::to_be_bytes).concat());
        let checksum = pnet_packet::util::checksum(&message, 1);
        message[2..4].copy_from_slice(&checksum.to_be_bytes());
        network.send_raw(service, family.select(Protocol::ICMPV4, Protocol::ICMPV6), &message);

        assert_eq!(server.recv(&mut []).unwrap_err().raw_os_error(), Some(Errno::EMSGSIZE as i32));
    }
}

#[tokio::test]
async fn an_old_entry_with_the_same_ports_captures_a_packet_only_with_liberal_tracking() {
    for (liberal, is_passed_on) in [(0, true), (1, false)] {
        let Some(network) = Network::new(Duplication::Dup) else { return };
        sh(&format!(
            "sysctl net.netfilter.nf_conntrack_checksum=0 net.netfilter.nf_conntrack_tcp_be_liberal={liberal}"
        ));
        let [service, ..] = ADDRESSES[0];
        let _listener = TcpListener::bind((service, PORT)).unwrap();
        let old = network.on_client(|| TcpStream::connect((service, PORT)).unwrap());

        // Some of these sequence numbers are far ahead of the old connection's.
        for quarter in [0x00, 0x40, 0x80, 0xc0] {
            let mut ack = [old.local_addr().unwrap().port(), PORT].map(u16::to_be_bytes).concat();
            ack.extend([quarter, 0, 0, 0, quarter, 0, 0, 1, 0x50, 0x10, 1, 0, 0, 0, 0, 0]);
            network.send_raw(service, Protocol::TCP, &ack);
        }
        network.on_client(|| sh(&format!("ping -c 1 -w 60 {service}")));
        assert_eq!(network.crossings() > 0, is_passed_on, "nf_conntrack_tcp_be_liberal={liberal}");
    }
}

#[tokio::test]
async fn a_member_that_cannot_return_a_packet_delays_its_reset_too() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    let [service, _, member, client] = ADDRESSES[0];
    let mut one_way = rules(1, 2);
    one_way.rings.insert(ip(service), Arc::new(Ring { members: Vec::new(), last: Some(on_link(member)) }));
    network.node.write(one_way.tables(Duplication::Dup, None)).unwrap();

    let packet = ack((ip(client), 2_000).into(), (ip(service), PORT).into());
    network.send_raw(service, Protocol::TCP, &packet[20..]);
    setns(&network.at_member, CloneFlags::CLONE_NEWNET).unwrap();
    sh("for try in $(seq 600); do nft list set ip t seen-even | grep ' . 2000' && exit; sleep 0.1; done; false");
    assert_eq!(network.crossings(), 1);
}

#[tokio::test]
async fn after_the_lease_nothing_is_passed_on() {
    let Some(network) = Network::new(Duplication::Dup) else { return };
    let server = server();
    sh("nft flush set ip t uplinks");
    network.send(ADDRESSES[0], 2_000, 64);
    assert_eq!((next_client(&server).port(), network.crossings()), (2_000, 0));
}

#[tokio::test]
async fn a_flood_is_passed_on_only_up_to_the_rate_limit_and_the_drops_are_counted() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    // A limit that a slow machine reaches: 10 in a second.
    let mut tables = rules(1, 2).tables(Duplication::Dup, None);
    let limit = &mut tables.get_mut(&Family::Ipv4).unwrap().chains.get_mut(PASSED_CHAIN).unwrap().rules[0][0];
    assert_eq!(std::mem::replace(limit, Statement::RateOver(10)), Statement::RateOver(RATE_LIMIT));
    network.node.write(tables).unwrap();

    let began = tokio::time::Instant::now();
    for port in 2_000..4_000 {
        network.send(ADDRESSES[0], port, 64);
    }
    let passed = network.node.packets(PASSED_CHAIN).unwrap();
    assert!((1..=10 * (began.elapsed().as_secs() + 2)).contains(&passed), "{passed}");
    assert!(network.node.packets(DROPPED_CHAIN).unwrap() > 0);
}

#[tokio::test]
async fn only_a_kernel_with_rules_answers_a_probe_and_says_whether_it_knows_the_sender() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    let unknown = Rules { senders: [].into(), ..rules(2, 1) };
    for [_, node, member, _] in ADDRESSES {
        let mut socket = ProbeSocket::open(0, "").unwrap();

        network.member.write(BTreeMap::new()).unwrap();
        socket.send(ip(node), on_link(member), MTU).unwrap();
        sh(&format!("ping -c 1 -w 60 {member}"));

        for (rules, expected) in [(&unknown, Answer::OneWay), (&rules(2, 1), Answer::TwoWay)] {
            network.member.write(rules.tables(Duplication::Dup, None)).unwrap();
            assert_eq!(answer(&mut socket, node, member).await, expected);
        }
    }
    assert_eq!(network.crossings(), 0);
}

#[tokio::test]
async fn a_probe_is_lost_where_the_packets_of_clients_would_be() {
    let firewall = |hook: &str, rules: &str| {
        let chain = format!("type filter hook {hook}; meta l4proto {{ icmp, icmpv6 }} accept; {rules}");
        format!("nft 'table inet firewall {{ chain c {{ {chain}; }}; }}'")
    };
    let obstacles = [
        firewall("output priority 0", "ct state { new, established } accept; drop"),
        firewall("output priority 0", "ip daddr != 10.0.0.0/24 drop; ip6 daddr != fd00::/64 drop"),
        firewall("prerouting priority -400", "ip saddr != 10.0.0.0/24 drop; ip6 saddr != fd00::/64 drop"),
        "ip link set eth0 mtu 1400".to_owned(),
    ];

    for obstacle in obstacles {
        for is_at_member in [false, true] {
            let Some(network) = Network::new(Duplication::Dup) else { return };
            setns(if is_at_member { &network.at_member } else { &network.here }, CloneFlags::CLONE_NEWNET).unwrap();
            sh(&obstacle);
            setns(&network.here, CloneFlags::CLONE_NEWNET).unwrap();

            for [_, node, member, _] in ADDRESSES {
                let mut socket = ProbeSocket::open(0, "").unwrap();
                assert_eq!(
                    answer(&mut socket, node, member).await,
                    Answer::Lost,
                    "{member}, {is_at_member}: {obstacle}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_probe_is_answered_although_its_first_reply_is_read_late() {
    let Some(_network) = Network::new(Duplication::Dup) else { return };
    let [_, node, member, _] = ADDRESSES[0];
    let mut socket = ProbeSocket::open(0, "").unwrap();
    socket.send(ip(node), on_link(member), MTU).unwrap();

    // The stall itself, and no wait for an event.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert_eq!(tokio::time::timeout(DEADLINE, socket.receive()).await.unwrap().0, on_link(member));
}

/// The best answer to 20 probes. A speaker sends as many, since an echo request can overtake its segment.
async fn answer(socket: &mut ProbeSocket, node: &str, member: &str) -> Answer {
    for _ in 0..20 {
        socket.send(ip(node), on_link(member), MTU).unwrap();
        let (from, answer) = tokio::time::timeout(DEADLINE, socket.receive()).await.unwrap();
        assert_eq!(from, on_link(member));
        if answer != Answer::Lost {
            return answer;
        }
    }
    Answer::Lost
}

#[tokio::test]
async fn a_settled_node_resets_an_unknown_connection_at_its_first_packet() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    network.node.write(Rules { is_settled: true, ..rules(1, 2) }.tables(Duplication::Dup, None)).unwrap();
    let [service, .., client] = ADDRESSES[0];
    let replies = network.on_client(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)).unwrap());
    replies.set_read_timeout(Some(DEADLINE)).unwrap();

    network.send_raw(service, Protocol::TCP, &ack((ip(client), 2_000).into(), (ip(service), PORT).into())[20..]);
    let mut reply = [0; 40];
    UdpSocket::from(replies).recv(&mut reply).unwrap();
    assert_eq!((reply[33], network.crossings()), (RST, 30));
}

#[tokio::test]
async fn a_packet_that_another_host_than_a_member_has_sent_back_causes_no_reset_at_once() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    network.node.write(Rules { is_settled: true, ..rules(1, 2) }.tables(Duplication::Dup, None)).unwrap();
    let socket = network.on_client(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)).unwrap());

    // As from a router, after the last place of the ring.
    socket.set_ttl_v4(160).unwrap();
    send_ack(&socket, 2_000);
    sh("for try in $(seq 600); do nft list set ip t delayed | grep ' . 2000' && exit; sleep 0.1; done; false");
}

#[tokio::test]
async fn no_packet_skips_its_ring_while_the_ring_changes_or_a_new_process_replaces_the_table() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    let [service, .., client] = ADDRESSES[0];
    // These members keep every packet.
    sh("for n in 4 5; do ip neighbour add 10.0.0.$n lladdr 02:00:00:00:00:0$n dev eth0; done");
    sh("nft 'table ip proxy { chain c { type filter hook prerouting priority -100; udp dport 443 counter drop; }; }'");
    let tables = |round: u32, is_starting| {
        let ring = datagram_ring(vec![Some(on_link(&format!("10.0.0.{}", 4 + round % 2)))]);
        let datagram_rings = [(ip(service), ring)].into();
        Rules { datagram_rings, is_starting, local_addresses: vec![ip("10.0.0.1")], ..rules(1, 2) }
            .tables(Duplication::Dup, None)
    };
    network.node.write(tables(1, false)).unwrap();

    let socket = Arc::new(network.on_client(|| UdpSocket::bind((client, 2_000)).unwrap()));
    socket.connect((service, PORT)).unwrap();
    socket.send(b"").unwrap();
    let flooding = Arc::downgrade(&socket);
    let flood = std::thread::spawn(move || {
        while let Some(socket) = flooding.upgrade() {
            socket.send(b"").unwrap();
        }
    });

    let skipped = || Writer::new("proxy").packets("c").unwrap();
    for round in 0..400 {
        network.node.write(tables(round, false)).unwrap();
    }
    let at_changes = skipped();
    assert!(network.crossings() > 0);

    for round in 0..60 {
        let mut writer = Writer::new("t");
        writer.write(tables(round, true)).unwrap();
        writer.write(tables(round, false)).unwrap();
    }
    drop(socket);
    flood.join().unwrap();
    assert_eq!((at_changes, skipped() - at_changes), (0, 0));
}

#[tokio::test]
async fn resets_are_delayed_at_an_uplink_whose_new_name_the_rules_lack_but_not_after_the_lease() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    let uplinks = ["old0".to_owned()].into();
    network.node.write(Rules { uplinks, is_settled: true, ..rules(1, 2) }.tables(Duplication::Dup, None)).unwrap();
    let [service, .., client] = ADDRESSES[0];
    let replies = network.on_client(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)).unwrap());
    replies.set_read_timeout(Some(DEADLINE)).unwrap();

    network.send_raw(service, Protocol::TCP, &ack((ip(client), 2_000).into(), (ip(service), PORT).into())[20..]);
    sh("for try in $(seq 600); do nft list set ip t seen-even | grep ' . 2000' && exit; sleep 0.1; done; false");
    sh("nft flush set ip t link-types");
    network.send_raw(service, Protocol::TCP, &ack((ip(client), 2_001).into(), (ip(service), PORT).into())[20..]);

    let mut reply = [0; 40];
    UdpSocket::from(replies).recv(&mut reply).unwrap();
    assert_eq!((reply[33], u16::from_be_bytes([reply[22], reply[23]])), (RST, 2_001));
}

/// Rules under which every connection is unknown, and has its reset delayed.
fn delaying(seconds: u64, delay_generation: u64) -> Rules {
    let [service, node, ..] = ADDRESSES[0];
    Rules {
        rings: [(ip(service), Arc::default())].into(),
        local_addresses: vec![ip(node)],
        reset_delay: Duration::from_secs(seconds),
        delay_generation,
        ..rules(1, 2)
    }
}

fn send_ack(socket: &Socket, port: u16) {
    let [service, .., client] = ADDRESSES[0];
    let packet = ack((ip(client), port).into(), (ip(service), PORT).into());
    socket.send_to(packet.get(20..).unwrap(), &SocketAddr::new(ip(service), 0).into()).unwrap();
}

#[tokio::test]
async fn a_connection_that_appears_while_the_delay_grows_gets_the_longer_delay_and_the_table_still_loads() {
    let Some(network) = Network::new(Duplication::Dup) else { return };
    let socket = network.on_client(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)).unwrap());
    let ports = 2_000..2_500;

    for _ in 0..10 {
        let mut writer = Writer::new("t");
        writer.write(delaying(59, 0).tables(Duplication::Dup, None)).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for port in ports.clone() {
                    send_ack(&socket, port);
                    #[expect(clippy::disallowed_methods, reason = "spreads the connections over the transaction")]
                    std::thread::sleep(Duration::from_micros(10));
                }
            });
            writer.write(delaying(119, 1).tables(Duplication::Dup, None)).unwrap();
        });

        let deadline = tokio::time::Instant::now() + DEADLINE;
        let mut prolonged = 0;
        while prolonged < ports.len() {
            assert!(tokio::time::Instant::now() < deadline, "only {prolonged} connections have the longer delay");
            ports.clone().for_each(|port| send_ack(&socket, port));
            prolonged = sh("nft list set ip t delayed").matches("expires 1m").count();
        }
        sh("nft list table ip t | sed '1s/ t / saved /' | nft --check --file -");
    }
}

#[tokio::test]
async fn no_packet_of_a_delayed_connection_passes_while_the_delay_is_granted_again() {
    // As the first node, at a renamed uplink, and as a member that cannot return packets, which delays even when it is settled.
    for (uplink, ttl, may_settle) in [("eth0", 64, false), ("old0", 64, false), ("eth0", 9, true)] {
        let Some(mut network) = Network::new(Duplication::Dup) else { return };
        sh(
            "nft 'table ip proxy { chain c { type filter hook prerouting priority -100; tcp dport 443 counter drop; }; }'",
        );
        let tables = |round: u64| {
            let is_settled = may_settle && round % 2 == 1;
            Rules { uplinks: [uplink.to_owned()].into(), is_settled, ..delaying(100 + round % 2, round) }
                .tables(Duplication::Dup, None)
        };
        network.node.write(tables(0)).unwrap();

        let socket = Arc::new(network.on_client(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)).unwrap()));
        socket.set_ttl_v4(ttl).unwrap();
        let flooding = Arc::downgrade(&socket);
        let flood = std::thread::spawn(move || {
            while let Some(socket) = flooding.upgrade() {
                send_ack(&socket, 2_000);
            }
        });
        sh("for try in $(seq 600); do nft list set ip t delayed | grep ' . 2000' && exit; sleep 0.1; done; false");

        for round in 1..400 {
            network.node.write(tables(round)).unwrap();
        }
        drop(socket);
        flood.join().unwrap();
        assert_eq!(Writer::new("proxy").packets("c").unwrap(), 0, "{uplink}, TTL {ttl}");
    }
}

#[tokio::test]
async fn a_flood_of_addresses_fills_a_set_only_up_to_the_limit_of_the_kernel() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    network.node.write(delaying(119, 0).tables(Duplication::Dup, None)).unwrap();
    // A set that states its size reserves memory for it. The kernel shows its own limit only once a rule adds to the set.
    assert!(!sh("nft list set ip t seen-odd").contains("size"));

    let [service, ..] = ADDRESSES[0];
    let socket =
        network.on_client(|| Socket::new(Domain::IPV4, Type::RAW, Some(nix::libc::IPPROTO_RAW.into())).unwrap());
    for source in (0x0b00_0000..).map(std::net::Ipv4Addr::from_bits).take(100_000) {
        let packet = ack((source, 2_000).into(), (ip(service), PORT).into());
        socket.send_to(&packet, &SocketAddr::new(ip(service), 0).into()).unwrap();
    }

    // A dump may repeat elements while the kernel resizes the set.
    let listed = sh("nft list set ip t delayed");
    let elements = listed.split_whitespace().filter(|word| word.starts_with("11.")).collect::<BTreeSet<_>>().len();
    assert!((30_000..=65_535).contains(&elements), "{elements}");
}
