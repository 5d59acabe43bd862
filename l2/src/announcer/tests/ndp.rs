//! IPv6: the same schedule with other frames.

use super::*;
use crate::filter::{Filter, ranges};
use crate::wire::ndp::{self, Message};

const BURST: [u128; 7] = [0, 50, 200, 500, 1_100, 2_200, 5_000];
const OTHER: MacAddr = MacAddr(2, 0, 0, 0, 0, 0xee);
const CLIENT6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0xc, 3);

fn v6(address: IpAddr) -> Ipv6Addr {
    let IpAddr::V6(address) = address else { panic!("{address} is not IPv6") };
    address
}

fn solicitation(target: IpAddr) -> NdpFrame {
    NdpFrame { source_ip: CLIENT6, link_layer: Some(CLIENT_MAC), ..ndp::probe(CLIENT_MAC, v6(target)) }
}

fn advertisement(mac: MacAddr, target: IpAddr) -> NdpFrame {
    ndp::unsolicited_advertisement(mac, CLIENT6, v6(target))
}

fn receive(fixture: &mut Fixture, frame: &NdpFrame) {
    fixture.handle(Input::Frame { index: ETH0, bytes: &frame.encode() });
}

#[test]
fn gained_address_is_announced_by_seven_unsolicited_advertisements() {
    let mut fixture = Fixture::announcing([vip6(1)]);
    fixture.run_until(600_000 * MS);
    assert_eq!(fixture.times(vip6(1), Purpose::Announce), BURST);
    assert_eq!(fixture.sent.len(), 7, "one frame a round");
    let expected = ndp::unsolicited_advertisement(mac(ETH0), link_local(ETH0), v6(vip6(1)));
    assert!(fixture.sent.iter().all(|event| event.ndp() == expected));
    assert_eq!(fixture.status(vip6(1)).counters.gratuitous_sent, 7);
    assert_eq!(fixture.status(vip6(1)).interfaces.names().len(), 1);
}

#[test]
fn each_round_goes_to_the_gateways_whose_hardware_address_is_known() {
    let known = Gateway { index: ETH0, address: "fe80::9".parse().expect("an address"), mac: Some(mac(9)) };
    let unknown = Gateway { address: "fe80::8".parse().expect("an address"), mac: None, ..known };
    let other_family = Gateway { address: vip(254), ..known };
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Gateways(vec![known, unknown, other_family, Gateway { index: ETH1, ..known }]));
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.announce([vip6(1)]);
    fixture.run_until(10_000 * MS);
    assert_eq!(fixture.times(vip6(1), Purpose::Announce), BURST);
    assert_eq!(fixture.times(vip6(1), Purpose::Gateway), BURST);
    let expected = NdpFrame {
        destination: mac(9),
        destination_ip: v6(known.address),
        ..ndp::unsolicited_advertisement(mac(ETH0), link_local(ETH0), v6(vip6(1)))
    };
    assert!(fixture.sent.iter().filter(|event| event.purpose == Purpose::Gateway).all(|event| event.ndp() == expected));
    assert_eq!((fixture.sent.len(), fixture.status(vip6(1)).counters.gateway_sent), (14, 7));
}

#[test]
fn without_a_link_local_address_advertisements_come_from_the_address_itself() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![Interface { link_local: None, ..interface(ETH0) }]));
    fixture.announce([vip6(1)]);
    assert_eq!(fixture.sent[0].ndp().source_ip, v6(vip6(1)));
    fixture.take();
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.run_until(100 * MS);
    assert_eq!(fixture.sent[0].ndp().source_ip, link_local(ETH0));
    assert_eq!(fixture.times(vip6(1), Purpose::Announce), [50], "no new burst");
}

#[test]
fn solicitations_by_group_by_unicast_and_from_the_unspecified_address_are_answered() {
    let mut fixture = Fixture::announcing([vip6(1)]);
    fixture.run_until(10_000 * MS);
    let nud =
        NdpFrame { destination: mac(ETH0), destination_ip: v6(vip6(1)), link_layer: None, ..solicitation(vip6(1)) };
    let probe = ndp::probe(CLIENT_MAC, v6(vip6(1)));
    for (solicitation, to, to_ip, solicited) in [
        (solicitation(vip6(1)), CLIENT_MAC, CLIENT6, true),
        (nud, CLIENT_MAC, CLIENT6, true),
        (probe, ndp::group_mac(ndp::ALL_NODES), ndp::ALL_NODES, false),
    ] {
        fixture.take();
        receive(&mut fixture, &solicitation);
        assert_eq!(fixture.sent.len(), 1);
        let answer = fixture.sent[0].ndp();
        assert_eq!((fixture.sent[0].purpose, answer.destination, answer.destination_ip), (Purpose::Answer, to, to_ip));
        assert_eq!((answer.source_ip, answer.target), (v6(vip6(1)), v6(vip6(1))));
        assert_eq!(answer.message, Message::Advertisement { router: false, solicited, overriding: true });
        assert_eq!(answer.link_layer, Some(mac(ETH0)));
    }
    assert_eq!(fixture.status(vip6(1)).counters.requests_received, 3);
}

#[test]
fn solicitations_for_other_addresses_or_stations_are_not_answered() {
    let mut fixture = Fixture::announcing([vip6(1)]);
    fixture.handle(Input::Watch(BTreeSet::from([vip6(3)]).into()));
    fixture.take();
    for (name, frame) in [
        ("an address that is not announced", solicitation(vip6(9))),
        ("an address only watched", solicitation(vip6(3))),
        ("sent to another station", NdpFrame { destination: OTHER, ..solicitation(vip6(1)) }),
        ("our own, reflected", ndp::probe(mac(ETH0), v6(vip6(1)))),
    ] {
        receive(&mut fixture, &frame);
        assert_eq!(fixture.sent, [], "{name}");
    }
    assert_eq!(fixture.announcer.interface_counters()[&ETH0].ignored, 4);
}

#[test]
fn foreign_advertisement_is_reported_and_defended_against_and_that_of_a_peer_is_not() {
    let mut fixture = Fixture::announcing([vip6(1)]);
    fixture.handle(Input::Watch(BTreeSet::from([vip6(3)]).into()));
    fixture.run_until(20_000 * MS);
    fixture.take();
    receive(&mut fixture, &advertisement(OTHER, vip6(1)));
    receive(&mut fixture, &advertisement(OTHER, vip6(3)));
    receive(&mut fixture, &advertisement(OTHER, vip6(9)));
    fixture.run_until(21_000 * MS);
    let claims: Vec<_> = fixture.claims.iter().map(|claim| (claim.vip, claim.announced, claim.defended)).collect();
    assert_eq!(claims, [(vip6(1), true, true), (vip6(3), false, false)]);
    assert!(fixture.claims.iter().all(|claim| claim.mac == OTHER));
    assert_eq!(fixture.times(vip6(1), Purpose::Defence), [20_350]);
    assert_eq!(fixture.sent.len(), 1);
    assert_eq!(fixture.sent[0].ndp(), ndp::unsolicited_advertisement(mac(ETH0), link_local(ETH0), v6(vip6(1))));
    assert_eq!(fixture.status(vip6(1)).counters.defences_sent, 1);

    fixture.handle(Input::Peers(member(OTHER)));
    fixture.take();
    fixture.run_until(60_000 * MS);
    receive(&mut fixture, &advertisement(OTHER, vip6(1)));
    fixture.run_until(61_000 * MS);
    assert_eq!(fixture.sent, []);
}

#[test]
fn groups_of_announced_and_watched_addresses_are_joined_and_left() {
    let group = |n| ndp::solicited_node(v6(vip6(n)));
    let mut fixture = Fixture::announcing([vip(1)]);
    assert!(fixture.groups.is_empty(), "nothing to ask for");
    assert!(!fixture.filters.contains_key(&(ETH0, Family::Ipv6)), "no socket either");
    fixture.handle(Input::Watch(BTreeSet::from([vip6(1), vip6(2), vip(9)]).into()));
    assert_eq!(fixture.groups[&ETH0], BTreeSet::from([group(1), group(2)]), "ahead of ownership");
    fixture.announce([vip6(1), vip6(7)]);
    assert_eq!(fixture.groups[&ETH0], BTreeSet::from([group(1), group(2), group(7)]));
    fixture.handle(Input::Watch(BTreeSet::new().into()));
    assert_eq!(fixture.groups[&ETH0], BTreeSet::from([group(1), group(7)]));
    fixture.handle(Input::Interfaces(vec![Interface { up: false, ..interface(ETH0) }]));
    assert!(fixture.groups.is_empty());
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    assert_eq!(fixture.groups[&ETH0], BTreeSet::from([group(1), group(7)]));
    fixture.announce([]);
    assert!(fixture.groups.is_empty());
    assert!(!fixture.filters.contains_key(&(ETH0, Family::Ipv6)), "the socket is closed");
}

#[test]
fn filters_hold_what_is_announced_and_watched_of_their_family() {
    let mut fixture = Fixture::announcing([vip6(1), vip(1)]);
    fixture.handle(Input::Watch(BTreeSet::from([vip6(2)]).into()));
    let [targets, senders] = [&[vip6(1)][..], &[vip6(1), vip6(2)]].map(|set| ranges(Family::Ipv6, set.iter().copied()));
    let expected = Filter { index: ETH0, family: Family::Ipv6, targets, senders, answers: false };
    assert_eq!(fixture.filters[&(ETH0, Family::Ipv6)], expected.program(4096));
}

#[test]
fn socket_of_one_family_that_fails_leaves_the_other_alone() {
    let mut fixture = Fixture::announcing([vip(1), vip6(1)]);
    fixture.run_until(10_000 * MS);
    fixture.take();
    fixture.handle(Input::Socket { index: ETH0, family: Family::Ipv6, event: SocketEvent::Closed });
    assert!(fixture.announcer.announces(ETH0, vip(1)) && !fixture.announcer.announces(ETH0, vip6(1)));
    fixture.handle(Input::Socket { index: ETH0, family: Family::Ipv6, event: SocketEvent::Open });
    fixture.run_until(30_000 * MS);
    assert_eq!(fixture.times(vip6(1), Purpose::Announce).len(), 7);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
}

#[test]
fn two_thousand_addresses_of_both_families_get_their_first_frames_first() {
    let mut fixture = Fixture::announcing([]);
    // Addresses that this node may take over, so that both sockets are open.
    fixture.handle(Input::Watch(BTreeSet::from([vip(1), vip6(1)]).into()));
    fixture.announce((0..1_000).flat_map(|n| [vip(n), vip6(u16::try_from(n).expect("small"))]));
    fixture.run_until(20_000 * MS);
    let first: BTreeSet<IpAddr> = fixture.sent[..2_000].iter().map(|event| event.vip).collect();
    assert_eq!(first.len(), 2_000);
    assert!(fixture.sent[..1_000].iter().all(|event| event.at.is_zero()), "one reserve for both families");
    assert!(fixture.sent[1_999].at <= 510 * MS, "the rest at 2,000 a second: {:?}", fixture.sent[1_999].at);
}

#[test]
fn refreshes_of_both_families_share_fifty_frames_a_second() {
    let mut fixture = Fixture::new(Config { seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.announce((0..1_000).flat_map(|n| [vip(n), vip6(u16::try_from(n).expect("small"))]));
    fixture.run_until(120_000 * MS);
    fixture.take();
    fixture.run_until(130_000 * MS);
    assert!((450..=520).contains(&fixture.sent.len()), "seed {SEED}: {} in 10 s", fixture.sent.len());
}

#[test]
fn refresh_of_zero_ends_with_the_burst() {
    let mut fixture = Fixture::announcing([vip(1), vip6(1)]);
    fixture.run_until(6_000 * MS);
    assert_eq!(fixture.announcer.next_deadline(), None);
}
