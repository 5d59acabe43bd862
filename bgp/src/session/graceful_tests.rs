use std::sync::Arc;
use std::time::Duration;

use super::super::testing::*;
use super::super::{BfdFailure, Config, GracefulRestart, Input, Message, Output};
use super::*;
use crate::wire::{Capability, Family};

const S: fn(u64) -> Duration = Duration::from_secs;
const BOTH: PerFamily<bool> = PerFamily { ipv4: true, ipv6: true };

fn restarting(number: u8, notification: bool) -> Config {
    let graceful = GracefulRestart { families: BOTH, notification, ..GracefulRestart::default() };
    Config { graceful_restart: Some(graceful), ..speaker(number) }
}

/// A session with a peer whose routes are kept, with or without RFC 8538.
fn session(notification: bool) -> Arc<Session> {
    let (harness, _) = Harness::established(restarting(1, true), &restarting(2, notification));
    let (_, session) = harness.peer.established().unwrap();
    Arc::clone(session)
}

fn text() -> String {
    "bye".to_owned()
}

#[test]
fn routes_are_retained_after_a_restart_and_dropped_after_other_ends() {
    let hard = Notification::cease(cease::SHUTDOWN).hard_reset();
    let bfd = |control_plane_independent| DownReason::Bfd(BfdFailure::Session { control_plane_independent });
    // The end, whether routes are kept by RFC 4724, and with RFC 8538.
    let cases = [
        (DownReason::Closed(None), true, true),
        (DownReason::Closed(Some("connection reset by peer".to_owned())), true, true),
        (DownReason::Replaced, true, true),
        (DownReason::Received(Notification::cease(cease::SHUTDOWN)), false, true),
        (DownReason::Received(Notification::update(1, &[])), false, true),
        (DownReason::Received(hard.clone()), false, false),
        (DownReason::Sent(Notification::update(1, &[])), false, true),
        (DownReason::Sent(hard), false, false),
        (DownReason::HoldTimer, false, true),
        (DownReason::SendHoldTimer, false, true),
        (DownReason::Configuration, false, true),
        (DownReason::Stopped(Stop::Reset { text: text() }), false, true),
        (DownReason::Stopped(Stop::Reconfigured), false, true),
        (DownReason::Stopped(Stop::Disabled { text: text() }), false, false),
        (DownReason::Stopped(Stop::Drained { text: text() }), false, false),
        (DownReason::Stopped(Stop::Shutdown { text: text() }), false, false),
        (DownReason::Stopped(Stop::Deleted), false, false),
        (DownReason::PrefixLimit(Family::Ipv4), false, false),
        (bfd(false), true, true),
        (bfd(true), false, false),
        (DownReason::Bfd(BfdFailure::Unreachable), true, true),
        (DownReason::NoCarrier, true, true),
    ];
    let (plain, with) = (session(false), session(true));
    assert!(!plain.notification_restart && with.notification_restart);
    for (reason, by_4724, by_8538) in cases {
        let kept = |session: &Session| retention(session, &reason).ipv4 != Retention::Drop;
        assert_eq!((kept(&plain), kept(&with)), (by_4724, by_8538), "{reason:?}");
    }
}

#[test]
fn without_graceful_restart_no_route_is_retained() {
    let (mut harness, connection) = Harness::established(restarting(1, true), &speaker(2));
    let outputs = harness.handle(Input::Closed { connection, error: None });
    assert_eq!(down(&outputs), Some((DownReason::Closed(None), PerFamily::default())));
}

#[test]
fn a_shutdown_sends_no_notification_to_a_peer_that_keeps_the_routes() {
    let stop = || Stop::Shutdown { text: "upgrade".to_owned() };
    let (mut harness, connection) = Harness::established(restarting(1, true), &speaker(2));
    let outputs = harness.stop(stop());
    assert_eq!(messages(&outputs), []);
    assert_eq!(closed(&outputs), [connection]);

    for (own, peer) in
        [(speaker(1), restarting(2, true)), (restarting(1, true), Config { graceful_restart: None, ..speaker(2) })]
    {
        let (mut harness, _) = Harness::established(own, &peer);
        assert_eq!(notification(&harness.stop(stop())), Some(Notification::cease_with(cease::SHUTDOWN, "upgrade")));
    }
}

#[test]
fn each_stop_has_its_notification_and_only_a_final_one_is_a_hard_reset() {
    let notifications_of = |stop: Stop| {
        let sent = |session: &Session| stop_notification(Some(session), &stop).unwrap();
        (sent(&session(false)), sent(&session(true)))
    };
    let plain = |subcode| Notification::cease_with(subcode, "bye");
    assert_eq!(notifications_of(Stop::Disabled { text: text() }), (plain(2), plain(2).hard_reset()));
    assert_eq!(notifications_of(Stop::Drained { text: text() }), (plain(2), plain(2).hard_reset()));
    let deconfigured = Notification::cease(cease::DECONFIGURED);
    assert_eq!(notifications_of(Stop::Deleted), (deconfigured.clone(), deconfigured.hard_reset()));
    assert_eq!(notifications_of(Stop::Reset { text: text() }), (plain(4), plain(4)));
    assert_eq!(notifications_of(Stop::Reconfigured), (Notification::cease(6), Notification::cease(6)));
}

#[test]
fn after_a_bfd_failure_the_peer_keeps_no_route_whatever_is_retained_here() {
    let bfd_down = |by_8538, control_plane_independent| {
        let (mut harness, _) = Harness::established(restarting(1, true), &restarting(2, by_8538));
        let outputs = harness.handle(Input::BfdDown(BfdFailure::Session { control_plane_independent }));
        assert!(!harness.peer.is_established());
        (notification(&outputs), down(&outputs).unwrap().1.ipv6 != Retention::Drop)
    };
    let plain = Notification::cease(cease::BFD_DOWN);
    assert_eq!(bfd_down(false, true), (Some(plain.clone()), false));
    assert_eq!(bfd_down(true, true), (Some(plain.hard_reset()), false));
    assert_eq!(bfd_down(false, false), (Some(plain.clone()), true));
    assert_eq!(bfd_down(true, false), (Some(plain.hard_reset()), true));
}

#[test]
fn after_too_many_prefixes_the_peer_keeps_no_route() {
    let plain = Notification::max_prefixes(Family::Ipv4, 1000);
    for (by_8538, expected) in [(false, plain.clone()), (true, plain.hard_reset())] {
        let (mut harness, _) = Harness::established(restarting(1, true), &restarting(2, by_8538));
        let outputs = harness.handle(Input::PrefixLimit { family: Family::Ipv4, max: 1000 });
        assert_eq!(notification(&outputs), Some(expected));
    }
}

// --- Restart of this speaker ---

fn restarted_bit(outputs: &[Output]) -> Option<bool> {
    messages(outputs).into_iter().find_map(|message| {
        let Message::Open(open) = message else { return None };
        open.capabilities.into_iter().find_map(|capability| {
            if let Capability::GracefulRestart(graceful) = capability { Some(graceful.restarting) } else { None }
        })
    })
}

#[test]
fn the_first_session_after_a_restart_has_the_r_bit_and_later_ones_do_not() {
    let mut harness = Harness::restarted(restarting(1, true));
    let connection = connecting(&harness.outputs()).unwrap();
    let outputs = harness.handle(Input::Connected { connection, endpoints: endpoints() });
    assert_eq!(restarted_bit(&outputs), Some(true));
    harness.handle(Input::Closed { connection, error: None });
    let connection = connecting(&harness.advance(S(2))).unwrap();
    let outputs = harness.handle(Input::Connected { connection, endpoints: endpoints() });
    assert_eq!(restarted_bit(&outputs), Some(true), "none was established yet");
    harness.establish(connection, &speaker(2));
    harness.handle(Input::Closed { connection, error: None });
    let connection = connecting(&harness.advance(S(2))).unwrap();
    let outputs = harness.handle(Input::Connected { connection, endpoints: endpoints() });
    assert_eq!(restarted_bit(&outputs), Some(false));
}

#[test]
fn the_r_bit_is_not_set_after_the_restart_time() {
    let mut harness = Harness::restarted(restarting(1, true));
    let connection = connecting(&harness.outputs()).unwrap();
    harness.handle(Input::ConnectFailed { connection, error: String::new() });
    harness.now += S(121);
    harness.peer.handle_deadline(harness.now);
    let connection = connecting(&harness.outputs()).unwrap();
    let outputs = harness.handle(Input::Connected { connection, endpoints: endpoints() });
    assert_eq!(restarted_bit(&outputs), Some(false));
}
