//! Single datagrams through the rings of a node and of a member.

use std::net::UdpSocket;

use ferrolb_netfilter::driver::has_ingress_by_name;
use ferrolb_netfilter::ring::{DNS_PORT, DatagramRing, Duplication, Rules};
use ferrolb_netfilter::table::Family;

use crate::packets::{ADDRESSES, Network, PORT, datagram_ring, next_client, rules, server};
use crate::{DEADLINE, Writer, ip, on_link, sh};

fn with_empty_rings(host: usize, other: u8) -> Rules {
    let datagram_rings = ADDRESSES.map(|[service, ..]| (ip(service), datagram_ring(vec![None]))).into();
    Rules { datagram_rings, ..rules(host, other) }
}

#[tokio::test]
async fn without_a_ring_a_datagram_keeps_its_ttl_whatever_that_is() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    network.node.write(with_empty_rings(1, 2).tables(Duplication::Dup, None)).unwrap();
    sh("nft 'table ip seen { chain c { type filter hook input priority 0; udp dport 443 ip ttl > 8 counter; }; }'");
    let server = server();

    for addresses in ADDRESSES {
        for ttl in [64, 161, 170, 191, 255] {
            network.send(addresses, 2_000 + ttl, ttl.into());
            assert_eq!(next_client(&server).port(), 2_000 + ttl);
        }
    }
    assert_eq!((network.crossings(), Writer::new("seen").packets("c").unwrap()), (0, 5));
}

#[tokio::test]
async fn a_member_without_a_ring_returns_datagrams_and_free_places_are_skipped() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    network.member.write(with_empty_rings(2, 1).tables(Duplication::Dup, None)).unwrap();
    let server = server();

    for addresses @ [service, _, member, _] in ADDRESSES {
        let ring = datagram_ring(vec![None, Some(on_link(member)), None, None, Some(on_link(member)), None]);
        let rules = Rules { datagram_rings: [(ip(service), ring)].into(), ..rules(1, 2) };
        network.node.write(rules.tables(Duplication::Dup, None)).unwrap();

        let before = network.crossings();
        network.send(addresses, 2_000, 64);
        assert_eq!((next_client(&server).port(), network.crossings() - before), (2_000, 4));
    }
}

#[tokio::test]
async fn while_a_member_is_awaited_only_known_flows_and_dns_pass() {
    let Some(mut network) = Network::new(Duplication::Dup) else { return };
    let (server, dns) = (server(), UdpSocket::bind(("::", DNS_PORT)).unwrap());
    dns.set_read_timeout(Some(DEADLINE)).unwrap();

    for addresses @ [service, .., client] in ADDRESSES {
        network.node.write(with_empty_rings(1, 2).tables(Duplication::Dup, None)).unwrap();
        network.send(addresses, 2_000, 64);
        assert_eq!(next_client(&server).port(), 2_000);

        let ring = DatagramRing { ports: [DNS_PORT, PORT].into(), places: vec![None], awaits_member: true };
        let rules = Rules { datagram_rings: [(ip(service), ring)].into(), ..rules(1, 2) };
        network.node.write(rules.tables(Duplication::Dup, None)).unwrap();
        network.send(addresses, 2_001, 64);
        network.on_client(|| UdpSocket::bind((client, 2_002)).unwrap()).send_to(b"", (service, DNS_PORT)).unwrap();
        assert_eq!(next_client(&dns).port(), 2_002);
        network.send(addresses, 2_000, 64);
        assert_eq!(next_client(&server).port(), 2_000);
    }
}

#[tokio::test]
async fn a_datagram_that_was_passed_on_may_be_fragmented_on_the_way_to_its_pod() {
    for duplication in [Duplication::Dup, Duplication::Tee] {
        let Some(mut network) = Network::new(duplication) else { return };
        let mut tables = rules(1, 2).tables(duplication, None);
        if has_ingress_by_name() {
            tables.insert(Family::Netdev, rules(1, 2).ingress_table(None).unwrap());
        }
        network.node.write(tables).unwrap();
        sh(
            "nft 'table ip seen { chain c { type filter hook input priority 0; udp dport 443 ip frag-off 0 counter; }; }'",
        );
        let server = server();
        network.send(ADDRESSES[0], 2_000, 64);
        assert_eq!((next_client(&server).port(), Writer::new("seen").packets("c").unwrap()), (2_000, 1));
    }
}
