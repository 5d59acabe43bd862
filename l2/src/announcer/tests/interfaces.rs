//! Interfaces come, go and change; filters follow.

use super::*;

fn named(vip: IpAddr, names: &[&str]) -> Announcement {
    let names = Arc::new(names.iter().map(ToString::to_string).collect());
    Announcement { interfaces: Interfaces::Named(names), ..everywhere(vip) }
}

fn names(status: &VipStatus) -> Vec<&str> {
    status.interfaces.names().collect()
}

#[test]
fn announcement_uses_the_interfaces_it_names() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0), interface(ETH1)]));
    fixture.handle(Input::Announce(vec![named(vip(1), &["eth1", "eth7"]), everywhere(vip(2)), named(vip(3), &[])]));
    fixture.run_until(10_000 * MS);
    assert_eq!(names(&fixture.status(vip(1))), ["eth1"]);
    assert_eq!(names(&fixture.status(vip(2))), ["eth0", "eth1"]);
    assert_eq!(names(&fixture.status(vip(3))), Vec::<&str>::new());
    assert!(fixture.sent.iter().all(|event| event.vip != vip(1) || event.index == ETH1));
    assert_eq!(fixture.status(vip(2)).counters.gratuitous_sent, 28);
}

#[test]
fn entries_for_one_address_are_merged() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0), interface(ETH1)]));
    fixture.handle(Input::Announce(vec![named(vip(1), &["eth0"]), named(vip(1), &["eth1"])]));
    assert_eq!(names(&fixture.status(vip(1))), ["eth0", "eth1"]);
}

#[test]
fn interface_that_is_down_is_left_alone_until_it_comes_up() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![Interface { up: false, ..interface(ETH0) }]));
    fixture.announce([vip(1)]);
    fixture.run_until(1_000 * MS);
    assert_eq!((fixture.sent.len(), fixture.filters.len()), (0, 0));
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.run_until(20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce)[..2], [1_000, 1_050]);
}

#[test]
fn interface_that_goes_down_and_up_gets_a_new_burst() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.handle(Input::Interfaces(vec![Interface { up: false, ..interface(ETH0) }]));
    assert_eq!(names(&fixture.status(vip(1))), Vec::<&str>::new());
    fixture.take();
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.run_until(20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce).len(), 7);
}

#[test]
fn a_member_of_a_vrf_announces_only_the_addresses_that_list_it() {
    let listing = |vip| named(vip, &["eth1"]);
    let mut fixture = Fixture::announcing([]);
    fixture.handle(Input::Interfaces(vec![interface(ETH0), Interface { needs_listing: true, ..interface(ETH1) }]));
    fixture.handle(Input::Announce(vec![everywhere(vip(1)), listing(vip(2)), everywhere(vip(3)), listing(vip(3))]));
    fixture.run_until(10_000 * MS);

    assert_eq!(names(&fixture.status(vip(1))), ["eth0"]);
    assert_eq!(names(&fixture.status(vip(2))), ["eth1"]);
    assert_eq!(names(&fixture.status(vip(3))), ["eth0", "eth1"]);
}

#[test]
fn new_hardware_address_is_announced_in_a_new_burst() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.take();
    fixture.handle(Input::Interfaces(vec![Interface { mac: mac(0x77), ..interface(ETH0) }]));
    fixture.run_until(20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce).len(), 7);
    assert!(fixture.sent.iter().all(|event| event.arp().sender_mac == mac(0x77) && event.arp().source == mac(0x77)));
}

#[test]
fn interface_of_the_same_name_with_a_new_index_gets_a_new_burst() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.take();
    fixture.handle(Input::Interfaces(vec![Interface { index: 9, ..interface(ETH0) }]));
    fixture.run_until(20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce).len(), 7);
    assert!(fixture.sent.iter().all(|event| event.index == 9));
}

#[test]
fn renamed_interface_is_matched_by_its_new_name() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.handle(Input::Announce(vec![named(vip(1), &["uplink"])]));
    assert_eq!(fixture.sent, []);
    fixture.handle(Input::Interfaces(vec![Interface { name: "uplink".into(), ..interface(ETH0) }]));
    assert_eq!(names(&fixture.status(vip(1))), ["uplink"]);
}

#[test]
fn socket_that_fails_withdraws_and_announces_again_when_it_is_back() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.run_until(10_000 * MS);
    fixture.handle(Input::Socket { index: ETH0, family: Family::Ipv4, event: SocketEvent::Closed });
    assert_eq!(names(&fixture.status(vip(1))), Vec::<&str>::new());
    assert!(!fixture.announcer.announces(ETH0, vip(1)));
    fixture.take();
    fixture.frame(ETH0, &request(vip(1)));
    fixture.run_until(11_000 * MS);
    assert_eq!(fixture.sent, []);
    fixture.handle(Input::Socket { index: ETH0, family: Family::Ipv4, event: SocketEvent::Open });
    fixture.run_until(30_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce).len(), 7);
}

#[test]
fn socket_that_cannot_be_opened_announces_nothing() {
    let mut fixture = Fixture::new(Config::default());
    fixture.broken.insert(ETH0);
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.announce([vip(1)]);
    assert_eq!(fixture.sent, []);
    assert_eq!(fixture.status(vip(1)), VipStatus::default());
}

#[test]
fn unsent_first_frame_does_not_count_as_announced() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    let now = fixture.now;
    fixture.announcer.handle(now, Input::Announce(vec![everywhere(vip(1))]));
    while let Some(output) = fixture.announcer.poll() {
        if let Output::Send(transmit) = output
            && transmit.purpose == Purpose::Announce
        {
            fixture.announcer.handle(now, Input::Dropped(&transmit));
        }
    }
    assert_eq!(fixture.status(vip(1)).counters.dropped, 1);
    assert_eq!(names(&fixture.status(vip(1))), Vec::<&str>::new());
    fixture.run_until(60 * MS);
    assert_eq!(names(&fixture.status(vip(1))), ["eth0"], "the second round does it");
}

#[test]
fn filter_is_set_before_the_first_frame_and_only_when_it_changes() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    let now = fixture.now;
    fixture.announcer.handle(now, Input::Interfaces(vec![interface(ETH0)]));
    assert!(matches!(fixture.announcer.poll(), Some(Output::Filter { index: ETH0, .. })));
    fixture.announcer.handle(now, Input::Socket { index: ETH0, family: Family::Ipv4, event: SocketEvent::Open });
    fixture.announcer.handle(now, Input::Announce(vec![everywhere(vip(1))]));
    assert!(matches!(fixture.announcer.poll(), Some(Output::Filter { index: ETH0, .. })));
    assert!(matches!(fixture.announcer.poll(), Some(Output::Send(_))));
    while fixture.announcer.poll().is_some() {}
    let reasserted = Announcement { reasserted: 1, ..everywhere(vip(1)) };
    fixture.announcer.handle(now, Input::Announce(vec![reasserted]));
    fixture.announcer.handle(now, Input::Watch(BTreeSet::from([vip(1)]).into()));
    assert!(!std::iter::from_fn(|| fixture.announcer.poll()).any(|output| matches!(output, Output::Filter { .. })));
    fixture.announcer.handle(now, Input::Watch(BTreeSet::from([vip(5)]).into()));
    assert!(matches!(fixture.announcer.poll(), Some(Output::Filter { index: ETH0, .. })));
}

#[test]
fn filter_shrinks_until_the_kernel_has_memory_for_it() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.filter_memory = 100;
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.announce((0..400).map(|n| vip(2 * n)));
    let len = fixture.filters[&(ETH0, Family::Ipv4)].len();
    assert!((50..=100).contains(&len), "{len} instructions");
    assert!(fixture.announcer.announces(ETH0, vip(0)));
}

#[test]
fn a_macvlan_repeats_its_parent_for_its_siblings_alone_unless_an_address_lists_it() {
    let pod = MacAddr(2, 0, 0, 0, 0, 0x77);
    let siblings = Some(crate::Siblings { parent: ETH0, macs: [pod].into(), are_only_neighbours: false });
    let mut fixture = Fixture::announcing([]);
    fixture.handle(Input::Interfaces(vec![
        interface(ETH0),
        Interface { needs_listing: true, siblings, ..interface(ETH1) },
    ]));
    let expected = Announcement { expected: true, ..everywhere(vip(4)) };
    fixture.handle(Input::Announce(vec![
        everywhere(vip(1)),
        named(vip(2), &["eth0"]),
        named(vip(3), &["eth1"]),
        expected,
    ]));
    fixture.run_until(10_000 * MS);

    let destinations = |sent: &[Event], vip| -> BTreeSet<MacAddr> {
        sent.iter().filter(|it| it.index == ETH1 && it.vip == vip).map(|it| it.arp().destination).collect()
    };
    let announced = [1, 2, 3, 4].map(|number| destinations(&fixture.sent, vip(number)));
    assert_eq!(announced, [[pod].into(), [pod].into(), [MacAddr::broadcast()].into(), [].into()]);

    fixture.take();
    for number in 1..=4 {
        fixture.frame(ETH1, &request(vip(number)));
        fixture.frame(ETH1, &ArpFrame { source: pod, sender_mac: pod, ..request(vip(number)) });
    }
    let answered = [1, 2, 3, 4].map(|number| destinations(&fixture.sent, vip(number)));
    assert_eq!(answered, [[pod].into(), [pod].into(), [pod, CLIENT_MAC].into(), [].into()]);
}
