//! An address that no node of the cluster had is probed before and while it is first announced.

use super::*;
use crate::wire::ndp;

const OTHER: MacAddr = MacAddr(2, 0, 0, 0, 0, 0xee);
const BURST: [u128; 7] = [0, 50, 200, 500, 1_100, 2_200, 5_000];

fn fresh(vip: IpAddr) -> Announcement {
    Announcement { fresh: true, ..Announcement::everywhere(vip) }
}

/// Announces fresh addresses on eth0 from time zero on.
fn claiming(config: Config, vips: impl IntoIterator<Item = IpAddr>) -> Fixture {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..config });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.handle(Input::Announce(vips.into_iter().map(fresh).collect()));
    fixture
}

/// The host `mac` uses `vip`, and confirms that if it is asked.
fn conflict(fixture: &mut Fixture, mac: MacAddr, vip: IpAddr) {
    stray_frame(fixture, mac, vip);
    fixture.run_until(fixture.elapsed());
    if fixture.sent.pop_if(|event| is_probe_of(event, mac)).is_some() {
        stray_frame(fixture, mac, vip);
    }
}

fn is_probe_of(event: &Event, host: MacAddr) -> bool {
    event.purpose == Purpose::Probe && event.frame.is_unicast_to(host)
}

/// One frame in which the host `mac` uses `vip`.
fn stray_frame(fixture: &mut Fixture, mac: MacAddr, vip: IpAddr) {
    match vip {
        IpAddr::V4(_) => fixture.frame(ETH0, &claim(mac, vip, vip)),
        IpAddr::V6(vip) => {
            let frame = ndp::unsolicited_advertisement(mac, vip, vip).encode();
            fixture.handle(Input::Frame { index: ETH0, bytes: &frame });
        }
    }
}

fn in_use(vip: IpAddr) -> AddressInUse {
    AddressInUse { vip, mac: OTHER, interface: "eth0".into() }
}

#[test]
fn fresh_address_is_probed_three_times_and_announced_after_a_millisecond() {
    for vip in [vip(1), vip6(1)] {
        let mut fixture = claiming(Config::default(), [vip]);
        fixture.run_until(20_000 * MS);
        assert_eq!(fixture.times(vip, Purpose::Probe), [0, 200, 400]);
        assert_eq!(fixture.times(vip, Purpose::Announce), BURST.map(|at| at + 1));
        assert_eq!(fixture.announcer.in_use(), []);
        assert_eq!(fixture.status(vip).counters.probes_sent, 3);
        let frame = match vip {
            IpAddr::V4(vip) => Frame::Arp(arp::probe(mac(ETH0), vip)),
            IpAddr::V6(vip) => Frame::Ndp(ndp::probe(mac(ETH0), vip)),
        };
        assert_eq!(fixture.sent[0].frame, frame);
    }
}

#[test]
fn host_that_turns_out_to_be_a_peer_keeps_no_address_silent() {
    let mut fixture = claiming(Config::default(), [vip(1)]);
    conflict(&mut fixture, OTHER, vip(1));
    fixture.run_until(800 * MS);
    assert_eq!((fixture.announcer.in_use(), fixture.announcer.announces(ETH0, vip(1))), (vec![in_use(vip(1))], false));
    fixture.handle(Input::Peers(member(OTHER)));
    fixture.run_until(810 * MS);
    assert_eq!((fixture.announcer.in_use(), fixture.announcer.announces(ETH0, vip(1))), (vec![], true));
}

#[test]
fn address_announced_before_a_stall_is_not_fresh_afterwards() {
    let mut fixture = claiming(Config::default(), [vip(1)]);
    fixture.handle(Input::Watch([vip(1)].into_iter().collect::<BTreeSet<_>>().into()));
    fixture.run_until(2_000 * MS);
    fixture.handle(Input::Stalled);
    fixture.handle(Input::Announce(vec![]));
    fixture.handle(Input::Confirmed);
    fixture.handle(Input::Announce(vec![fresh(vip(1))]));
    fixture.run_until(2_100 * MS);
    // A node that was alone until now claims the address.
    conflict(&mut fixture, OTHER, vip(1));
    fixture.run_until(4_000 * MS);
    assert_eq!((fixture.announcer.in_use(), fixture.announcer.announces(ETH0, vip(1))), (vec![], true));
    assert_eq!(fixture.times(vip(1), Purpose::Defence), [2_450]);
}

fn expected(vip: IpAddr) -> Announcement {
    Announcement { expected: true, ..fresh(vip) }
}

#[test]
fn expected_address_is_probed_at_once_and_announced_when_it_is_due() {
    for (due, first) in [(Duration::ZERO, 1), (MS / 2, 1), (40 * MS, 40), (700 * MS, 700)] {
        let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
        fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
        fixture.handle(Input::Announce(vec![expected(vip(1))]));
        fixture.run_until(due);
        fixture.frame(ETH0, &request(vip(1)));
        assert!(fixture.announcer.status().is_empty());
        assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
        // The number changes with the claim in the cluster.
        fixture.handle(Input::Announce(vec![Announcement { reasserted: 1, ..fresh(vip(1)) }]));
        fixture.run_until(20_000 * MS);
        assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST.map(|at| at + first), "{due:?}");
        assert_eq!(fixture.times(vip(1), Purpose::Probe), [0, 200, 400]);
        assert_eq!(fixture.times(vip(1), Purpose::Answer), []);
    }
}

#[test]
fn expected_address_that_another_host_uses_is_not_announced_when_it_is_due() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.handle(Input::Announce(vec![expected(vip(1))]));
    conflict(&mut fixture, OTHER, vip(1));
    assert_eq!(fixture.announcer.in_use(), [in_use(vip(1))]);
    fixture.handle(Input::Announce(vec![fresh(vip(1))]));
    fixture.run_until(800 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
}

#[test]
fn expected_address_that_another_node_gets_is_forgotten() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.handle(Input::Announce(vec![expected(vip(1))]));
    fixture.handle(Input::Announce(Vec::new()));
    fixture.run_until(10_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
    assert_eq!(fixture.times(vip(1), Purpose::Probe), [0]);
}

#[test]
fn address_that_the_cluster_had_before_is_not_probed() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.handle(Input::Announce(vec![fresh(vip(1))]));
    fixture.run_until(10_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Probe), []);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST);
}

#[test]
fn request_within_the_first_millisecond_is_not_answered() {
    let mut fixture = claiming(Config::default(), [vip(1)]);
    fixture.frame(ETH0, &request(vip(1)));
    assert_eq!(fixture.times(vip(1), Purpose::Answer), []);
    fixture.run_until(MS);
    fixture.frame(ETH0, &request(vip(1)));
    assert_eq!(fixture.times(vip(1), Purpose::Answer), [1]);
}

#[test]
fn host_that_answers_at_once_keeps_the_address() {
    for vip in [vip(1), vip6(1)] {
        let mut fixture = claiming(Config::default(), [vip]);
        conflict(&mut fixture, OTHER, vip);
        fixture.run_until(800 * MS);
        assert_eq!(fixture.sent.len(), 1, "one probe and nothing else");
        assert_eq!(fixture.announcer.in_use(), [in_use(vip)]);
        assert!(fixture.status(vip).interfaces.is_empty());
        assert!(fixture.claims.iter().all(|claim| claim.mac == OTHER && !claim.announced));
    }
}

#[test]
fn host_that_answers_late_makes_the_announcement_stop() {
    for at in [2, 150, 399, 599] {
        let mut fixture = claiming(Config::default(), [vip(1)]);
        fixture.run_until(at * MS);
        assert!(fixture.announcer.announces(ETH0, vip(1)));
        fixture.take();
        conflict(&mut fixture, OTHER, vip(1));
        fixture.frame(ETH0, &request(vip(1)));
        fixture.run_until((at + 800) * MS);
        assert_eq!(fixture.sent, [], "{at}");
        assert_eq!(fixture.announcer.in_use(), [in_use(vip(1))]);
    }
}

#[test]
fn host_that_answers_after_the_last_step_is_defended_against() {
    let mut fixture = claiming(Config::default(), [vip(1)]);
    fixture.run_until(601 * MS);
    fixture.take();
    conflict(&mut fixture, OTHER, vip(1));
    fixture.run_until(2_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Defence), [951]);
    assert!(fixture.announcer.announces(ETH0, vip(1)));
    assert_eq!(fixture.announcer.in_use(), []);
}

#[test]
fn peer_that_claims_the_address_does_not_stop_the_announcement() {
    let mut fixture = claiming(Config::default(), [vip(1)]);
    fixture.handle(Input::Peers(member(OTHER)));
    conflict(&mut fixture, OTHER, vip(1));
    fixture.run_until(20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST.map(|at| at + 1));
    assert_eq!(fixture.claims.len(), 1);
}

#[test]
fn address_in_use_is_probed_every_second_and_announced_when_the_other_host_is_gone() {
    let mut fixture = claiming(Config::default(), [vip(1)]);
    conflict(&mut fixture, OTHER, vip(1));
    fixture.take();
    let mut probes = Vec::new();
    for _ in 0..10 {
        let deadline = fixture.announcer.next_deadline().expect("the next probe");
        let at = deadline - fixture.start;
        fixture.run_until(at);
        probes.push(at.as_millis());
        conflict(&mut fixture, OTHER, vip(1));
    }
    assert_eq!(fixture.times(vip(1), Purpose::Probe).len(), 10);
    assert_eq!(fixture.sent.len(), 10, "silent all the time");
    let gaps: Vec<u128> = probes.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps.iter().all(|gap| (900..=1_101).contains(gap)), "seed {SEED}: {gaps:?}");
    assert!(gaps.iter().max() > gaps.iter().min(), "seed {SEED}: jitter");

    fixture.take();
    let next = fixture.announcer.next_deadline().expect("the next probe") - fixture.start;
    fixture.run_until(next + 599 * MS);
    assert_eq!((fixture.times(vip(1), Purpose::Probe).len(), fixture.sent.len()), (3, 3));
    assert_eq!(fixture.announcer.in_use(), [in_use(vip(1))], "not before the last probe had its time");
    fixture.run_until(next + 20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce).len(), 7);
    assert_eq!(fixture.announcer.in_use(), []);
}

#[test]
fn reassertion_probes_an_address_in_use_at_once() {
    let mut fixture = claiming(Config::default(), [vip(1)]);
    conflict(&mut fixture, OTHER, vip(1));
    fixture.run_until(500 * MS);
    fixture.take();
    fixture.handle(Input::Announce(vec![Announcement { reasserted: 1, ..fresh(vip(1)) }]));
    fixture.run_until(1_099 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Probe), [500, 700, 900]);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
    fixture.run_until(20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST.map(|at| at + 1_100));
}

#[test]
fn address_in_use_is_announced_and_reported_if_so_configured() {
    let mut fixture = claiming(Config { announce_in_use: true, ..Config::default() }, [vip(1)]);
    conflict(&mut fixture, OTHER, vip(1));
    fixture.run_until(800 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST[..4]);
    assert_eq!(fixture.announcer.in_use(), [in_use(vip(1))]);
    // The other host leaves.
    fixture.run_until(100_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), BURST, "no new burst");
    assert_eq!(fixture.announcer.in_use(), []);
}

#[test]
fn address_that_is_given_up_is_probed_no_more() {
    let mut fixture = claiming(Config::default(), [vip(1), vip(2)]);
    conflict(&mut fixture, OTHER, vip(2));
    fixture.run_until(100 * MS);
    fixture.take();
    fixture.announce([]);
    fixture.run_until(300_000 * MS);
    assert_eq!(fixture.sent, []);
    assert_eq!(fixture.announcer.in_use(), []);
    assert_eq!(fixture.announcer.next_deadline(), None);
}

#[test]
fn conflict_on_one_interface_does_not_silence_the_others() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0), interface(ETH1)]));
    fixture.handle(Input::Announce(vec![fresh(vip(1))]));
    conflict(&mut fixture, OTHER, vip(1));
    fixture.run_until(800 * MS);
    assert!(!fixture.announcer.announces(ETH0, vip(1)) && fixture.announcer.announces(ETH1, vip(1)));
    assert_eq!(fixture.announcer.in_use(), [in_use(vip(1))]);
}

#[test]
fn thousand_fresh_addresses_are_probed_and_announced_at_once() {
    let mut fixture = claiming(Config::default(), (0..2_000).map(vip));
    fixture.run_until(20_000 * MS);
    for purpose in [Purpose::Probe, Purpose::Announce] {
        let early = fixture.sent.iter().filter(|event| event.purpose == purpose && event.at <= MS).count();
        assert!(early >= 1_000, "{purpose:?}: {early}");
    }
    let (probes, announced) = (fixture.all_times(Purpose::Probe), fixture.all_times(Purpose::Announce));
    for n in 0..2_000 {
        assert_eq!(probes[&vip(n)].len(), 3, "{n}");
        let first = announced[&vip(n)][0];
        assert!(first > probes[&vip(n)][0] && first <= 3_000, "{n}: {first}");
    }
}

#[test]
fn each_interface_defends_for_itself() {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0), interface(ETH1)]));
    fixture.announce([vip(1)]);
    fixture.run_until(20_000 * MS);
    fixture.take();
    for index in [ETH0, ETH1, ETH0, ETH1] {
        fixture.frame(index, &claim(OTHER, vip(1), vip(1)));
    }
    fixture.run_until(29_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Defence).len(), 2);
    assert_eq!(fixture.sent.iter().map(|event| event.index).collect::<Vec<_>>(), [ETH0, ETH1]);
    assert_eq!(fixture.status(vip(1)).counters.defences_sent, 2);
}

/// Announces an address of the lost node `OTHER` on eth0, from time zero on.
fn taking_over(vip: IpAddr) -> Fixture {
    let mut fixture = Fixture::new(Config { refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.handle(Input::Peers(lost(OTHER)));
    fixture.announce([vip]);
    fixture
}

fn lost(node: MacAddr) -> Peers {
    Peers { lost: BTreeSet::from([node]), ..Peers::default() }
}

/// `OTHER` answers a probe for `vip`, and the one that it then gets by unicast.
fn answer(fixture: &mut Fixture, vip: IpAddr) {
    answer_once(fixture, vip);
    fixture.run_until(fixture.elapsed());
    if fixture.sent.pop_if(|event| is_probe_of(event, OTHER)).is_some() {
        answer_once(fixture, vip);
    }
}

fn answer_once(fixture: &mut Fixture, vip: IpAddr) {
    match vip {
        IpAddr::V4(_) => fixture.frame(ETH0, &ArpFrame { destination: mac(ETH0), ..claim(OTHER, vip, vip) }),
        IpAddr::V6(vip) => {
            let probe = ndp::solicitation(mac(ETH0), link_local(ETH0), vip);
            fixture.handle(Input::Frame { index: ETH0, bytes: &ndp::advertisement(&probe, OTHER).encode() });
        }
    }
}

#[test]
fn address_of_a_lost_node_is_announced_after_five_milliseconds_unless_the_node_answers() {
    for vip in [vip(1), vip6(1)] {
        let mut fixture = taking_over(vip);
        conflict(&mut fixture, CLIENT_MAC, vip);
        fixture.run_until(20_000 * MS);
        assert_eq!(fixture.times(vip, Purpose::Probe), [0, 30, 180, 480, 1_080, 2_180, 4_980]);
        assert_eq!(
            fixture.times(vip, Purpose::Announce),
            BURST.map(|at| at + 5),
            "a host outside the cluster does not count"
        );
        let mut fixture = taking_over(vip);
        answer(&mut fixture, vip);
        fixture.run_until(800 * MS);
        assert_eq!(fixture.times(vip, Purpose::Announce), []);
        assert_eq!(fixture.announcer.in_use(), [in_use(vip)]);
    }
}

#[test]
fn address_that_a_lost_node_uses_is_announced_when_the_node_stops_answering() {
    let mut fixture = taking_over(vip(1));
    answer(&mut fixture, vip(1));
    for _ in 0..3 {
        fixture.run_until(fixture.elapsed() + 1_101 * MS);
        answer(&mut fixture, vip(1));
        assert!(!fixture.announcer.announces(ETH0, vip(1)), "it answered the first probe");
    }
    assert_eq!(fixture.times(vip(1), Purpose::Defence), []);
    fixture.run_until(fixture.elapsed() + 1_701 * MS);
    assert!(fixture.announcer.announces(ETH0, vip(1)), "three probes without an answer");
}

#[test]
fn of_two_nodes_that_lost_each_other_and_both_announce_an_address_the_younger_yields() {
    for older in [BTreeSet::new(), BTreeSet::from([OTHER])] {
        let yields = !older.is_empty();
        let mut fixture = Fixture::announcing([vip(1)]);
        fixture.handle(Input::Peers(Peers { older, ..lost(OTHER) }));
        fixture.run_until(100 * MS);
        conflict(&mut fixture, OTHER, vip(1));
        fixture.run_until(1_099 * MS);
        assert_eq!(fixture.times(vip(1), Purpose::Probe), [], "the other one may yield by itself");
        fixture.run_until(1_100 * MS);
        assert_eq!(fixture.times(vip(1), Purpose::Probe), [1_100]);
        answer(&mut fixture, vip(1));
        assert_eq!(fixture.announcer.announces(ETH0, vip(1)), !yields);
        fixture.run_until(1_900 * MS);
        assert_eq!(fixture.announcer.in_use().len(), usize::from(yields));
        assert_eq!(
            fixture.times(vip(1), Purpose::Defence).len(),
            usize::from(!yields),
            "so that the younger one notices the conflict"
        );
    }
}

#[test]
fn lost_node_that_is_a_member_again_is_a_peer() {
    let mut fixture = taking_over(vip(1));
    answer(&mut fixture, vip(1));
    fixture.handle(Input::Peers(member(OTHER)));
    fixture.run_until(199 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), [], "the cluster may decide that this node yields");
    fixture.run_until(210 * MS);
    assert_eq!((fixture.announcer.in_use(), fixture.announcer.announces(ETH0, vip(1))), (vec![], true));
}

#[test]
fn address_of_an_owner_that_turns_out_to_have_left_is_announced_at_once() {
    let mut fixture = taking_over(vip(1));
    answer(&mut fixture, vip(1));
    fixture.run_until(2 * MS);
    fixture.handle(Input::Peers(Peers::default()));
    assert_eq!(fixture.times(vip(1), Purpose::Announce), [2]);
}

#[test]
fn address_that_a_lost_node_has_lost_to_an_unknown_one_stays_silent() {
    let mut fixture = taking_over(vip(1));
    answer(&mut fixture, vip(1));
    fixture.run_until(1_101 * MS);
    conflict(&mut fixture, CLIENT_MAC, vip(1));
    fixture.handle(Input::Peers(Peers::default()));
    fixture.run_until(1_900 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
    assert_eq!(fixture.announcer.in_use()[0].mac, CLIENT_MAC);
}

#[test]
fn fresh_address_that_a_lost_node_uses_is_left_to_it_even_if_addresses_in_use_are_announced() {
    let mut fixture =
        Fixture::new(Config { announce_in_use: true, refresh: Duration::ZERO, seed: SEED, ..Config::default() });
    fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
    fixture.handle(Input::Peers(lost(OTHER)));
    fixture.handle(Input::Announce(vec![fresh(vip(1))]));
    answer(&mut fixture, vip(1));
    fixture.run_until(800 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
    assert_eq!(fixture.announcer.in_use(), [in_use(vip(1))]);
}

#[test]
fn a_refresh_waits_for_the_answer_of_a_node_that_may_have_the_address_again() {
    for answers in [false, true] {
        let refresh = Duration::from_secs(10);
        let mut fixture = Fixture::new(Config { refresh, seed: SEED, ..Config::default() });
        fixture.handle(Input::Interfaces(vec![interface(ETH0)]));
        fixture.announce([vip(1)]);
        fixture.run_until(6_000 * MS);
        let before = fixture.times(vip(1), Purpose::Announce).len();
        fixture.handle(Input::Peers(lost(OTHER)));
        while fixture.times(vip(1), Purpose::Probe).is_empty() {
            fixture.run_until(fixture.elapsed() + MS);
        }
        if answers {
            answer(&mut fixture, vip(1));
        }
        fixture.run_until(fixture.elapsed() + 30 * MS);
        assert_eq!(fixture.times(vip(1), Purpose::Announce).len() - before, usize::from(!answers));
        assert_eq!(fixture.announcer.announces(ETH0, vip(1)), !answers);
    }
}

/// Lets time pass, while a switch answers each probe in the name of `OTHER`, unless the probe is unicast.
fn run_behind_cache(fixture: &mut Fixture, vip: IpAddr, time: Duration) {
    let end = fixture.elapsed() + time;
    let mut seen = 0;
    while fixture.elapsed() < end {
        let new = fixture.sent[seen..].to_vec();
        seen = fixture.sent.len();
        for _ in new.iter().filter(|event| event.purpose == Purpose::Probe && !is_probe_of(event, OTHER)) {
            answer_once(fixture, vip);
        }
        fixture.run_until(fixture.elapsed() + MS);
    }
}

#[test]
fn the_cache_of_a_switch_holds_no_address_back() {
    for vip in [vip(1), vip6(1)] {
        for mut fixture in [taking_over(vip), claiming(Config::default(), [vip])] {
            run_behind_cache(&mut fixture, vip, 20_000 * MS);
            assert_eq!(fixture.times(vip, Purpose::Announce), BURST.map(|at| at + 100));
            assert_eq!(fixture.announcer.in_use(), []);
        }
    }
}

#[test]
fn the_cache_of_a_switch_does_not_keep_an_address_for_a_host_that_has_died_since() {
    for vip in [vip(1), vip6(1)] {
        for mut fixture in [taking_over(vip), claiming(Config::default(), [vip])] {
            answer(&mut fixture, vip);
            assert_eq!(fixture.announcer.in_use(), [in_use(vip)]);
            fixture.take();
            run_behind_cache(&mut fixture, vip, 1_710 * MS);
            assert!(fixture.announcer.announces(ETH0, vip));
        }
    }
}

#[test]
fn one_stray_frame_stops_no_announcement_and_hides_no_host() {
    for vip in [vip(1), vip6(1)] {
        let mut fixture = claiming(Config::default(), [vip]);
        fixture.run_until(10 * MS);
        stray_frame(&mut fixture, OTHER, vip);
        fixture.run_until(20_000 * MS);
        assert_eq!(fixture.times(vip, Purpose::Announce), BURST.map(|at| at + 1));

        let mut fixture = claiming(Config::default(), [vip]);
        stray_frame(&mut fixture, CLIENT_MAC, vip);
        stray_frame(&mut fixture, OTHER, vip);
        fixture.run_until(MS);
        assert!(fixture.sent.iter().any(|event| is_probe_of(event, OTHER)));
        stray_frame(&mut fixture, OTHER, vip);
        assert_eq!(fixture.announcer.in_use(), [in_use(vip)]);
    }
}
