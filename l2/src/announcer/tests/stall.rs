//! The announcer after a stall.

use super::*;

#[test]
fn nothing_is_sent_after_a_stall_until_ownership_is_confirmed() {
    let mut fixture = Fixture::announcing([vip(1), vip6(1)]);
    fixture.run_until(30 * MS);
    fixture.take();
    let revision = fixture.announcer.revision();
    fixture.handle(Input::Stalled);
    assert!(fixture.announcer.revision() > revision);
    fixture.frame(ETH0, &request(vip(1)));
    // Frames that arrive meanwhile are no confirmation.
    fixture.announce([vip(1), vip6(1), vip(2)]);
    fixture.handle(Input::Interfaces(vec![interface(ETH0), interface(ETH1)]));
    fixture.run_until(60_000 * MS);
    assert_eq!(fixture.sent, []);
    assert!(fixture.status(vip(1)).interfaces.is_empty());
    fixture.handle(Input::Confirmed);
    assert_eq!(fixture.status(vip(1)).interfaces.names().len(), 2);
    fixture.frame(ETH0, &request(vip(1)));
    fixture.run_until(90_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce).len(), 14, "a burst on each interface");
    assert_eq!(fixture.times(vip6(1), Purpose::Announce).len(), 14);
    assert_eq!(fixture.times(vip(1), Purpose::Answer), [60_000]);
}

#[test]
fn claims_are_reported_while_silent() {
    let mut fixture = Fixture::announcing([vip(1)]);
    fixture.handle(Input::Stalled);
    fixture.frame(ETH0, &claim(CLIENT_MAC, vip(1), vip(1)));
    assert_eq!(fixture.claims.len(), 1);
    assert!(!fixture.claims[0].announced && !fixture.claims[0].defended);
}

#[test]
fn address_given_up_before_the_confirmation_is_not_announced() {
    let mut fixture = Fixture::announcing([vip(1), vip(2)]);
    fixture.handle(Input::Stalled);
    fixture.take();
    fixture.announce([vip(2)]);
    fixture.handle(Input::Confirmed);
    fixture.run_until(20_000 * MS);
    assert_eq!(fixture.times(vip(1), Purpose::Announce), []);
    assert_eq!(fixture.times(vip(2), Purpose::Announce).len(), 7);
}

#[test]
fn an_announcement_of_a_lost_node_does_not_end_the_silence() {
    for older in [false, true] {
        let mut fixture = Fixture::announcing([vip(1)]);
        fixture.run_until(30 * MS);
        fixture.handle(Input::Stalled);
        fixture.take();
        let lost = || [CLIENT_MAC].into_iter().collect();
        fixture.handle(Input::Peers(Peers {
            lost: lost(),
            older: if older { lost() } else { BTreeSet::default() },
            ..Peers::default()
        }));
        fixture.frame(ETH0, &claim(CLIENT_MAC, vip(1), vip(1)));
        fixture.run_until(30_000 * MS);
        assert_eq!(fixture.sent, [], "older: {older}");
    }
}
