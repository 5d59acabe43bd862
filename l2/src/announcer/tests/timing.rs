//! Tests of the times at which a single address is announced.

use super::*;

const BURST: [u128; 7] = [0, 50, 200, 500, 1_100, 2_200, 5_000];

#[test]
fn gained_address_is_announced_in_a_burst_of_seven_rounds() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(600_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST);
    assert_eq!(fixture.times(vip(1), Purpose::GratuitousReply), BURST);
    assert_eq!(fixture.sent.len(), 14);
    assert_eq!(fixture.status(vip(1)).counters.gratuitous_sent, 14);
    let IpAddr::V4(address) = vip(1) else { panic!("IPv4") };
    assert_eq!(fixture.sent[0].arp(), arp::announcement(mac(ETH0), address));
    assert_eq!(fixture.sent[1].arp(), arp::gratuitous_reply(mac(ETH0), address));
}

#[test]
fn repeating_the_desired_state_sends_nothing() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.take();
    fixture.announce([vip(1)]);
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.run_until(30_000 * MS);
    assert_eq!(fixture.sent, []);
}

#[test]
fn reassertion_restarts_the_burst_and_keeps_the_time_of_announcement() {
    let mut fixture = Fixture::announcing([vip(1), vip(2)]);
    fixture.run_until(10_000 * MS);
    let since = fixture.status(vip(1)).interfaces;
    assert_eq!(since.names().len(), 1);
    fixture.take();
    fixture.handle(Input::Announce(vec![Announcement { reasserted: 7, ..everywhere(vip(1)) }, everywhere(vip(2))]));
    fixture.run_until(30_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST.map(|at| at + 11_000));
    assert_eq!(fixture.times(vip(2), Purpose::Announce), []);
    assert_eq!(fixture.status(vip(1)).interfaces, since);
}

#[test]
fn reassertion_in_the_middle_of_a_burst_starts_it_from_the_beginning_and_a_second_one_does_not_postpone_it() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(300 * MS);
    fixture.take();
    fixture.handle(Input::Announce(vec![Announcement { reasserted: 1, ..everywhere(vip(1)) }]));
    fixture.run_until(400 * MS);
    fixture.handle(Input::Announce(vec![Announcement { reasserted: 2, ..everywhere(vip(1)) }]));
    fixture.run_until(30_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST.map(|at| at + 1_300));
}

#[test]
fn the_address_of_an_api_server_is_reasserted_at_once() {
    let mut fixture = Fixture::new(Config { is_control_plane: true, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.announce([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.take();
    fixture.handle(Input::Announce(vec![Announcement { reasserted: 1, ..everywhere(vip(1)) }]));
    assert_eq!(fixture.times(vip(1), Purpose::Announce).first(), Some(&10_000));
}

#[test]
fn withdrawn_address_is_no_longer_announced() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(100 * MS);
    fixture.take();
    fixture.announce([]);
    fixture.run_until(600_000 * MS);
    assert_eq!(fixture.sent, []);
    assert_eq!(fixture.announcer.next_deadline(), None);
    assert!(fixture.announcer.status().is_empty());
}

#[test]
fn regained_address_gets_a_new_burst() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.announce([]);
    fixture.take();
    fixture.announce([vip(1)]);
    fixture.run_until(30_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::GratuitousReply), BURST.map(|at| at + 10_000));
}

#[test]
fn announcement_is_refreshed_about_every_minute_after_the_burst() {
    let mut fixture = Fixture::new(Config { seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.announce([vip(1)]);
    fixture.run_until(3_600_000 * MS);
    let requests = fixture.times(vip(1), Purpose::Announce);
    assert_eq!(requests[..7], BURST);
    let gaps: Vec<u128> = requests[6..].windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps.iter().all(|gap| (54_000..=66_000).contains(gap)), "seed {SEED}: {gaps:?}");
    assert!(gaps.iter().max() > gaps.iter().min(), "seed {SEED}: jitter");
    assert!((54..=67).contains(&gaps.len()), "seed {SEED}: {} in an hour", gaps.len());
    assert_eq!(fixture.times(vip(1), Purpose::GratuitousReply), requests);
}

#[test]
fn each_round_goes_to_the_gateways_of_its_interface() {
    let known = Gateway { index: ETH0, address: vip(254), mac: Some(mac(9)) };
    let unknown = Gateway { index: ETH0, address: vip(253), mac: None };
    let other_family = Gateway { address: vip6(254), ..known };
    let elsewhere = Gateway { index: ETH1, ..known };
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Gateways(vec![known, unknown, elsewhere, known, other_family]));
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.announce([vip(1)]);
    fixture.run_until(10_000 * MS);
    let counters = fixture.status(vip(1)).counters;
    assert_eq!((counters.gateway_sent, counters.gratuitous_sent), (14, 14));
    let frames: Vec<&Event> = fixture.sent.iter().filter(|event| event.purpose == Purpose::Gateway).collect();
    assert_eq!(frames.len(), 2 * BURST.len());
    for pair in frames.chunks(2) {
        let target = |event: &Event| (IpAddr::V4(event.arp().target_ip), event.arp().destination);
        assert_eq!(target(pair[0]), (unknown.address, MacAddr::broadcast()));
        assert_eq!(target(pair[1]), (known.address, mac(9)));
        assert_eq!(IpAddr::V4(pair[0].arp().sender_ip), vip(1));
    }
}
