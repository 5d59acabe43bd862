//! Answers to requests, and claims of other hosts.

use super::*;

const OTHER: MacAddr = MacAddr(2, 0, 0, 0, 0, 0xee);

#[test]
fn request_for_an_announced_address_is_answered() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.take();
    fixture.frame(ETH0, &request(vip(1)));
    assert_eq!(fixture.sent.len(), 1);
    assert_eq!(fixture.sent[0].purpose, Purpose::Answer);
    assert_eq!(fixture.sent[0].arp(), arp::reply(&request(vip(1)), mac(ETH0)));
    let counters = fixture.status(vip(1)).counters;
    assert_eq!((counters.requests_received, counters.responses_sent, counters.conflicts), (1, 1, 0));
    assert_eq!(fixture.claims, []);
}

#[test]
fn probe_is_answered() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.take();
    fixture.frame(ETH0, &ArpFrame { sender_ip: Ipv4Addr::UNSPECIFIED, ..request(vip(1)) });
    assert_eq!(fixture.sent.len(), 1);
    assert_eq!(fixture.sent[0].arp().target_mac, CLIENT_MAC);
}

#[test]
fn requests_for_other_addresses_or_stations_are_not_answered() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0), interface(ETH1)]));
    let elsewhere = Interfaces::Named(Arc::new(BTreeSet::from(["eth1".to_owned()])));
    fixture.handle(Input::Announce(vec![
        everywhere(vip(1)),
        Announcement { interfaces: elsewhere, ..everywhere(vip(2)) },
    ]));
    fixture.handle(Input::Watch(BTreeSet::from([vip(3)]).into()));
    fixture.take();
    for (name, index, frame) in [
        ("an address that is not announced", ETH0, request(vip(9))),
        ("an address announced on another interface", ETH0, request(vip(2))),
        ("an address only watched", ETH0, request(vip(3))),
        ("sent to another station", ETH0, ArpFrame { destination: OTHER, ..request(vip(1)) }),
        ("our own, reflected", ETH0, ArpFrame { sender_mac: mac(ETH0), source: mac(ETH0), ..request(vip(1)) }),
        ("our own, from the other interface", ETH0, ArpFrame { sender_mac: mac(ETH1), ..request(vip(1)) }),
        ("a reply", ETH0, ArpFrame { operation: ArpOperations::Reply, ..request(vip(1)) }),
        ("an unknown interface", 77, request(vip(1))),
    ] {
        fixture.frame(index, &frame);
        assert_eq!(fixture.sent, [], "{name}");
    }
    assert_eq!(fixture.claims, []);
    let counters = fixture.announcer.interface_counters()[&ETH0];
    assert_eq!((counters.frames_received, counters.ignored), (7, 7));
}

#[test]
fn address_that_was_lost_is_not_answered_for() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.announce([]);
    fixture.take();
    fixture.frame(ETH0, &request(vip(1)));
    assert_eq!(fixture.sent, []);
}

#[test]
fn garbage_is_counted() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.handle(Input::Frame { index: ETH0, bytes: &[0; 20] });
    assert_eq!(fixture.announcer.interface_counters()[&ETH0].malformed, 1);
}

#[test]
fn foreign_claim_is_reported_and_defended_once_in_ten_seconds() {
    let mut fixture = Fixture::announcing([vip(1), vip(2)]);
    fixture.run_until(20_000 * MS);
    fixture.take();
    for second in 20..45 {
        fixture.run_until(second * 1_000 * MS);
        for _ in 0..3 {
            fixture.frame(ETH0, &claim(OTHER, vip(1), vip(1)));
        }
    }
    assert_eq!(fixture.times(vip(1), Purpose::Defence), [20_350, 30_350, 40_350]);
    assert_eq!(fixture.sent.len(), 3, "nothing but the defence");
    let IpAddr::V4(address) = vip(1) else { panic!("IPv4") };
    assert_eq!(fixture.sent[0].arp(), arp::announcement(mac(ETH0), address));
    assert_eq!(fixture.claims.len(), 75);
    assert!(fixture.claims.iter().all(|claim| claim.announced && claim.mac == OTHER && claim.interface == "eth0"));
    assert_eq!(fixture.claims.iter().filter(|claim| claim.defended).count(), 3);
    assert_eq!(fixture.status(vip(1)).counters.conflicts, 75);
    assert_eq!(fixture.status(vip(2)).counters.conflicts, 0);
}

#[test]
fn each_address_is_defended_for_itself() {
    let mut fixture = Fixture::announcing([vip(1), vip(2)]);
    fixture.run_until(20_000 * MS);
    for n in [1, 2, 1, 2] {
        fixture.frame(ETH0, &claim(OTHER, vip(n), vip(n)));
    }
    fixture.run_until(21_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Defence).len(), 1);
    assert_eq!(fixture.times(vip(2), Purpose::Defence).len(), 1);
}

#[test]
fn address_that_is_given_up_in_a_moment_is_not_defended() {
    let mut fixture = Fixture::announcing([vip(1), vip(2)]);
    fixture.run_until(20_000 * MS);
    for n in [1, 2] {
        fixture.frame(ETH0, &claim(OTHER, vip(n), vip(n)));
    }
    fixture.run_until(20_100 * MS);
    fixture.announce([vip(2)]);
    fixture.run_until(21_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Defence), [] as [u128; 0]);
    assert_eq!(fixture.times(vip(2), Purpose::Defence), [20_350]);
}

#[test]
fn claim_of_a_peer_is_reported_and_not_defended() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.handle(Input::Peers(member(OTHER)));
    fixture.take();
    fixture.frame(ETH0, &claim(OTHER, vip(1), vip(1)));
    assert_eq!(fixture.sent, []);
    assert!(fixture.claims[0].announced && !fixture.claims[0].defended);
    assert_eq!(fixture.status(vip(1)).counters.conflicts, 1);
}

#[test]
fn gratuitous_request_of_another_owner_is_reported_and_not_answered() {
    let mut fixture = Fixture::announcing([]);
    fixture.handle(Input::Watch(BTreeSet::from([vip(5)]).into()));
    fixture.frame(ETH0, &ArpFrame { operation: ArpOperations::Request, ..claim(OTHER, vip(5), vip(5)) });
    assert_eq!(fixture.sent, []);
    assert_eq!(
        fixture.claims,
        [AddressClaim { vip: vip(5), mac: OTHER, interface: "eth0".into(), announced: false, defended: false }]
    );
    fixture.announce([vip(5)]);
    fixture.handle(Input::Peers(member(OTHER)));
    fixture.take();
    fixture.frame(ETH0, &ArpFrame { operation: ArpOperations::Request, ..claim(OTHER, vip(5), vip(5)) });
    assert_eq!(fixture.sent, [], "an announcement is no request");
}

#[test]
fn own_frames_are_no_claims() {
    let mut fixture = Fixture::announcing([vip(1)]);
    for event in fixture.take() {
        fixture.frame(ETH0, &event.arp());
    }
    assert_eq!(fixture.claims, []);
    assert_eq!(fixture.status(vip(1)).counters.conflicts, 0);
}

#[test]
fn address_that_is_handed_over_is_answered_for_but_not_to_the_next_owner_that_probes_it() {
    for vip in [vip(1), vip6(1)] {
        let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
        fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
        fixture.handle(Input::Announce(vec![Announcement { handing_over: true, ..everywhere(vip) }]));
        let probe = match vip {
            IpAddr::V4(vip) => arp::probe(CLIENT_MAC, vip).encode(),
            IpAddr::V6(vip) => crate::wire::ndp::probe(CLIENT_MAC, vip).encode(),
        };
        fixture.handle(Input::Frame { index: ETH0, bytes: &probe });
        assert_eq!(fixture.times(vip, Purpose::Answer), []);
        fixture.announce([vip]);
        fixture.handle(Input::Frame { index: ETH0, bytes: &probe });
        assert_eq!(fixture.times(vip, Purpose::Answer).len(), 1);
    }
}
