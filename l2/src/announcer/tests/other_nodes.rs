//! Nodes that receive nothing, or that have another gossip key.

use super::*;
use crate::link_check::CheckedLink;

const NODE: MacAddr = MacAddr(2, 0, 0, 0, 0, 0x77);

#[test]
fn the_owner_has_the_last_word_after_each_announcement_of_a_node_that_ignores_its_answers() {
    let IpAddr::V4(address) = vip(1) else { panic!() };
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.handle(Input::Peers(Peers { lost: [NODE].into(), older: [NODE].into(), ..Peers::default() }));
    for (at, has_probed) in [(10_000, true), (10_200, true), (10_400, false)] {
        fixture.run_until(MS * at);
        if has_probed {
            fixture.frame(ETH0, &arp::probe(NODE, address));
        }
        fixture.frame(ETH0, &arp::announcement(NODE, address));
    }

    fixture.run_until(MS * 20_000);
    assert_eq!(fixture.times(vip(1), Purpose::Defence), [10_020, 10_220]);
}

#[test]
fn a_node_that_has_met_no_other_waits_for_the_slow_answer_of_a_speaker() {
    let IpAddr::V4(address) = vip(1) else { panic!() };
    let mut fixture = Fixture::announcing([]);
    fixture.handle(Input::Checks(Checks { has_unknown_nodes: true, ..Checks::default() }));
    fixture.announce([vip(1), vip(2)]);
    for at in [150, 240] {
        fixture.run_until(MS * at);
        fixture.frame(ETH0, &arp::reply(&arp::probe(mac(ETH0), address), NODE));
    }

    fixture.run_until(MS * 1_000);
    assert_eq!(fixture.all_times(Purpose::Announce).into_keys().collect::<Vec<_>>(), [vip(2)]);
}

#[test]
fn the_owner_has_the_last_word_after_a_younger_node_has_yielded() {
    let IpAddr::V4(address) = vip(1) else { panic!() };
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.handle(Input::Peers(Peers { lost: [NODE].into(), ..Peers::default() }));
    for at in [10_000, 10_200, 10_500] {
        fixture.run_until(MS * at);
        fixture.frame(ETH0, &arp::announcement(NODE, address));
    }
    for at in [11_000, 12_000, 13_000] {
        fixture.run_until(MS * at);
        fixture.frame(ETH0, &arp::probe(NODE, address));
    }

    fixture.run_until(MS * 20_000);
    assert_eq!(fixture.times(vip(1), Purpose::Defence), [10_350, 11_020]);
}

#[test]
fn a_lost_node_causes_no_announcement_on_an_interface_without_the_address() {
    let IpAddr::V4(address) = vip(1) else { panic!() };
    let mut fixture = Fixture::announcing([]);
    fixture.handle(Input::Interfaces(vec![interface(ETH0), interface(ETH0 + 1)]));
    fixture.handle(Input::Peers(Peers { lost: [NODE].into(), ..Peers::default() }));
    let interfaces = Interfaces::Named(Arc::new(["eth0".to_owned()].into()));
    fixture.handle(Input::Announce([Announcement { interfaces, ..everywhere(vip(1)) }].into_iter().collect()));
    fixture.run_until(MS * 10_000);
    fixture.take();

    fixture.frame(ETH0 + 1, &arp::announcement(NODE, address));
    fixture.run_until(MS * 20_000);
    assert_eq!(fixture.take(), []);
}

/// The times of the announcements of a node that loses its only member, and takes an address over. `event` follows after 100 ms.
fn announcements_of_a_lone_node(event: fn(&mut Fixture)) -> Vec<u128> {
    let link = CheckedLink {
        source: [192, 0, 2, 10].into(),
        gateway: Some(CLIENT.into()),
        gateway_interval: Duration::ZERO,
        nodes: BTreeSet::new(),
        lossy_nodes: BTreeSet::new(),
        failed_nodes: 0,
    };
    let (links, yielding) = ([(ETH0, link)].into(), Yielding::IfCutOff);
    let mut fixture = Fixture::announcing([]);
    fixture.handle(Input::Peers(Peers { lost: [NODE].into(), ..Peers::default() }));
    fixture.handle(Input::Checks(Checks { links, gossip_link: Some(ETH0), yielding, ..Checks::default() }));
    fixture.announce([vip(1)]);
    for at in 1..=600 {
        fixture.now += MS;
        fixture.announcer.handle_deadline(fixture.now);
        fixture.settle();
        if at == 100 {
            event(&mut fixture);
        }
    }
    fixture.times(vip(1), Purpose::Announce)
}

fn gateway_answers(fixture: &mut Fixture) {
    let request = arp::gateway_request(mac(ETH0), [192, 0, 2, 10].into(), CLIENT, None);
    fixture.frame(ETH0, &arp::reply(&request, CLIENT_MAC));
}

#[test]
fn a_lone_node_repeats_its_announcement_only_once_its_link_has_worked() {
    assert_eq!(announcements_of_a_lone_node(|_| {}), [5]);
    assert_eq!(announcements_of_a_lone_node(gateway_answers), [5, 205, 505]);
}

#[test]
fn a_node_repeats_no_announcement_while_gossip_settles_its_return_or_while_it_hands_over() {
    assert_eq!(announcements_of_a_lone_node(|fixture| fixture.handle(Input::Peers(member(NODE)))), [5, 505]);
    let hand_over = |fixture: &mut Fixture| {
        gateway_answers(fixture);
        fixture.handle(Input::Announce(vec![Announcement { handing_over: true, ..everywhere(vip(1)) }]));
    };
    assert_eq!(announcements_of_a_lone_node(hand_over), [5]);
}
