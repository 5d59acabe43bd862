//! Graceful restart of peers, its long-lived form, and enhanced route refresh, as the receiving side.

use super::*;
use crate::wire::{AsPath, AsSegment, NextHop, SegmentKind, encode_end_of_rib};

const PREFIX: &str = "192.0.2.0/24";
const OTHER: &str = "198.51.100.0/24";

/// A peer that has advertised two prefixes of IPv4 and one of IPv6.
struct Harness {
    rib: Rib,
    peer: PeerId,
    session: Session,
    sender: Sender,
    now: Instant,
}

fn route(communities: &[Community]) -> Attributes {
    let as_path = AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns: vec![64_513] }]);
    let communities = communities.to_vec();
    Attributes { as_path, communities, ..Attributes::new(NextHop::Address(parse("10.0.0.2"))) }
}

fn stale(restart: u64, long_lived: u64) -> PerFamily<Retention> {
    PerFamily::from_fn(|_| Retention::Stale {
        restart_time: Duration::from_secs(restart),
        long_lived: Duration::from_secs(long_lived),
    })
}

// === impl Harness ===

impl Harness {
    fn new(communities: &[Community]) -> Self {
        let mut session = session();
        session.keeps_stale = PerFamily { ipv4: true, ipv6: true };
        let (mut rib, now) = (Rib::new(), start());
        let peer = rib.add(Policy { import: Import::Everything, ..Policy::default() });
        rib.established(now, peer, session.clone());
        let sender = Sender::new(&session);
        let mut harness = Self { rib, peer, session, sender, now };
        harness.announce(PREFIX, communities);
        harness.announce(OTHER, &[]);
        harness.announce("2001:db8:1::/48", &[]);
        harness
    }

    fn announce(&mut self, prefix: &str, communities: &[Community]) {
        let mut attributes = route(communities);
        if prefix.contains(':') {
            attributes.next_hop = NextHop::Address(parse("2001:db8::2"));
        }
        let octets = self.sender.announces(&[(prefix, 0)], &attributes);
        receive(&mut self.rib, self.peer, &self.session, &octets).unwrap();
    }

    fn end(&mut self, family: Family) {
        let mut octets = BytesMut::new();
        encode_end_of_rib(family, &mut octets);
        receive(&mut self.rib, self.peer, &self.session, &octets).unwrap();
        assert_eq!(*self.rib.summary(self.peer).stale.get(family), 0);
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        while let Some(due) = self.rib.next_deadline().filter(|due| *due <= self.now) {
            self.rib.handle_deadline(due);
        }
    }

    fn up(&mut self) {
        self.rib.established(self.now, self.peer, self.session.clone());
    }

    fn down(&mut self, keep: PerFamily<Retention>) {
        self.rib.down(self.now, self.peer, keep);
    }

    /// Prefixes that have a best path, with a star where it is stale.
    fn best(&self) -> Vec<String> {
        let known = self.rib.received(self.peer).into_iter().filter(|learned| learned.best);
        known.map(|learned| format!("{}{}", learned.prefix, if learned.stale { "*" } else { "" })).collect()
    }
}

#[test]
fn without_graceful_restart_all_routes_are_removed_with_the_session() {
    let mut harness = Harness::new(&[]);
    harness.down(PerFamily::default());
    assert_eq!(harness.best(), Vec::<String>::new());
    assert_eq!(harness.rib.next_deadline(), None);
}

#[test]
fn stale_routes_stay_best_until_the_restart_time_is_over() {
    let mut harness = Harness::new(&[]);
    harness.down(stale(120, 0));
    assert_eq!(harness.best(), ["192.0.2.0/24*", "198.51.100.0/24*", "2001:db8:1::/48*"]);
    assert_eq!(harness.rib.summary(harness.peer).stale, PerFamily { ipv4: 2, ipv6: 1 });
    outputs(&mut harness.rib);
    harness.pass(Duration::from_secs(119));
    assert_eq!(harness.best().len(), 3);
    harness.pass(Duration::from_secs(1));
    assert_eq!(harness.best().len(), 0);
    let swept = |family, routes| Output::Swept { peer: harness.peer, family, routes };
    assert_eq!(outputs(&mut harness.rib)[..2], [swept(Family::Ipv4, 2), swept(Family::Ipv6, 1)]);
    assert_eq!(harness.rib.next_deadline(), None);
}

#[test]
fn end_of_rib_removes_the_stale_routes_of_its_family() {
    let mut harness = Harness::new(&[]);
    harness.down(stale(120, 0));
    harness.pass(MINUTE);
    harness.up();
    harness.announce(OTHER, &[]);
    assert_eq!(harness.best(), ["192.0.2.0/24*", "198.51.100.0/24", "2001:db8:1::/48*"]);
    harness.pass(3 * MINUTE);
    assert_eq!(harness.best().len(), 3, "the restart time ends with the session that comes up");
    harness.end(Family::Ipv4);
    assert_eq!(harness.best(), ["198.51.100.0/24", "2001:db8:1::/48*"]);
    harness.end(Family::Ipv6);
    assert_eq!(harness.best(), ["198.51.100.0/24"]);
    assert_eq!(harness.rib.next_deadline(), None);
}

#[test]
fn a_peer_that_never_sends_end_of_rib_does_not_keep_stale_routes_for_ever() {
    let mut harness = Harness::new(&[]);
    harness.down(stale(120, 0));
    harness.up();
    harness.announce(OTHER, &[]);
    harness.pass(6 * MINUTE);
    assert_eq!(harness.best(), ["198.51.100.0/24"]);
}

#[test]
fn families_whose_forwarding_state_is_lost_are_dropped_when_the_session_comes_up() {
    let mut harness = Harness::new(&[]);
    harness.down(stale(120, 0));
    harness.session.keeps_stale.ipv4 = false;
    harness.up();
    assert_eq!(harness.best(), ["2001:db8:1::/48*"]);
}

#[test]
fn a_session_that_replaces_one_whose_end_was_not_reported_begins_without_routes() {
    let mut harness = Harness::new(&[]);
    harness.up();
    assert_eq!(harness.best(), Vec::<String>::new());
}

#[test]
fn stale_routes_do_not_survive_a_second_restart() {
    let mut harness = Harness::new(&[]);
    harness.down(stale(120, 0));
    harness.up();
    harness.announce(OTHER, &[]);
    harness.down(stale(120, 0));
    assert_eq!(harness.best(), ["198.51.100.0/24*"]);
}

#[test]
fn with_the_n_bit_stale_routes_survive_sessions_without_end_of_rib_for_six_minutes() {
    let mut harness = Harness::new(&[]);
    harness.session.notification_restart = true;
    harness.down(stale(120, 0));
    for minute in 1..=6 {
        harness.pass(Duration::from_secs(60));
        harness.up();
        harness.announce(OTHER, &[]);
        harness.down(stale(120, 0));
        assert_eq!(harness.best().len(), if minute < 6 { 3 } else { 1 }, "minute {minute}");
    }
}

#[test]
fn stale_routes_survive_sessions_without_a_route_for_six_minutes() {
    for n_bit in [false, true] {
        let mut harness = Harness::new(&[]);
        harness.session.notification_restart = n_bit;
        harness.down(stale(120, 0));
        for minute in 1..=6 {
            harness.pass(MINUTE);
            harness.up();
            harness.down(stale(120, 0));
            assert_eq!(harness.best().len(), if minute < 6 { 3 } else { 0 }, "N bit {n_bit}, minute {minute}");
        }
    }
}

#[test]
fn long_lived_stale_routes_are_marked_and_come_last_and_some_ask_not_to_be_kept() {
    let mut harness = Harness::new(&[Community::NO_LLGR]);
    let backup = harness.rib.add(Policy { import: Import::Everything, ..Policy::default() });
    let session = Session { peer_router_id: parse("10.0.0.9"), ..harness.session.clone() };
    harness.rib.established(harness.now, backup, session.clone());
    let mut worse = route(&[]);
    worse.as_path.prepend(64_513, 5);
    receive(&mut harness.rib, backup, &session, &harness.sender.announces(&[(OTHER, 0)], &worse)).unwrap();
    let best = |harness: &Harness| harness.rib.best_path(&parse(OTHER)).map(|best| best.peer);
    assert_eq!(best(&harness), Some(harness.peer));

    harness.down(stale(120, 3600));
    assert_eq!(best(&harness), Some(harness.peer), "stale routes are as good as before (RFC 4724)");
    harness.pass(2 * MINUTE);
    assert_eq!(best(&harness), Some(backup), "long-lived stale ones are not (RFC 9494)");
    let learned = harness.rib.received(harness.peer);
    assert_eq!(
        learned.iter().map(|learned| learned.prefix.to_string()).collect::<Vec<_>>(),
        [OTHER, "2001:db8:1::/48"]
    );
    assert!(learned.iter().all(|learned| learned.attributes.communities == [Community::LLGR_STALE]));
    harness.pass(59 * MINUTE);
    assert_eq!(harness.rib.received(harness.peer).len(), 2);
    harness.pass(MINUTE);
    assert_eq!(harness.rib.received(harness.peer).len(), 0);
    assert_eq!(best(&harness), Some(backup));
}

#[test]
fn the_long_lived_stale_time_runs_on_until_end_of_rib() {
    let mut harness = Harness::new(&[]);
    harness.down(stale(0, 3600));
    assert_eq!(harness.best().len(), 3, "a restart time of zero begins the long-lived one");
    harness.pass(30 * MINUTE);
    harness.up();
    harness.announce(OTHER, &[]);
    harness.down(stale(0, 3600));
    assert_eq!(harness.best(), ["192.0.2.0/24*", "198.51.100.0/24*", "2001:db8:1::/48*"], "nothing is lost in between");
    harness.pass(29 * MINUTE);
    assert_eq!(harness.best().len(), 3);
    harness.pass(MINUTE);
    assert_eq!(harness.best().len(), 0, "and nothing is kept for longer");
    // After End-of-RIB the timer starts again.
    harness.up();
    harness.announce(OTHER, &[]);
    harness.end(Family::Ipv4);
    harness.down(stale(0, 3600));
    harness.pass(59 * MINUTE);
    assert_eq!(harness.best(), ["198.51.100.0/24*"]);
}

#[test]
fn an_enhanced_refresh_removes_the_routes_that_did_not_come_again() {
    let mut harness = Harness::new(&[]);
    harness.rib.refresh_begins(harness.now, harness.peer, Family::Ipv4);
    assert_eq!(harness.best(), ["192.0.2.0/24*", "198.51.100.0/24*", "2001:db8:1::/48"]);
    harness.announce(PREFIX, &[]);
    harness.rib.refresh_ends(harness.peer, Family::Ipv4);
    assert_eq!(harness.best(), ["192.0.2.0/24", "2001:db8:1::/48"]);
    // A refresh whose EoRR never comes.
    harness.rib.refresh_begins(harness.now, harness.peer, Family::Ipv4);
    harness.pass(6 * MINUTE);
    assert_eq!(harness.best(), ["2001:db8:1::/48"]);
}

#[test]
fn a_session_that_fails_in_the_middle_of_a_refresh_leaves_all_its_routes_stale() {
    let mut harness = Harness::new(&[]);
    harness.rib.refresh_begins(harness.now, harness.peer, Family::Ipv4);
    harness.announce(OTHER, &[]);
    harness.down(stale(120, 0));
    assert_eq!(harness.best(), ["192.0.2.0/24*", "198.51.100.0/24*", "2001:db8:1::/48*"]);
    harness.pass(2 * MINUTE);
    assert_eq!(harness.best(), Vec::<String>::new());
}

#[test]
fn stale_routes_do_not_count_towards_the_limit() {
    let mut harness = Harness::new(&[]);
    let limit = Some(PrefixLimit { max: 2, warning: 100, close: true });
    let limits = PerFamily { ipv4: limit, ipv6: None };
    harness.rib.set_policy(harness.peer, Policy { import: Import::Everything, limits, ..Policy::default() });
    harness.down(stale(120, 0));
    harness.up();
    harness.announce("203.0.113.0/24", &[]);
    harness.announce("203.0.112.0/24", &[]);
    assert_eq!(harness.best().len(), 5);
}
