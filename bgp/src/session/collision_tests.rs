//! Connection collisions (RFC 4271 section 6.8).

use std::time::Duration;

use super::collision::surviving_direction;
use super::connection::Direction;
use super::testing::*;
use super::timers::OPEN_ANSWER;
use super::{CloseMode, Config, ConnectionId, DownReason, GracefulRestart, Input, Message, Mode, Output, State};
use crate::wire::{Capability, Notification, Open, PerFamily};

const S: fn(u64) -> Duration = Duration::from_secs;

fn open(config: &Config) -> Message {
    Message::Open(open_of(config))
}

#[test]
fn the_connection_of_the_higher_identifier_survives_and_of_the_higher_as_among_equals() {
    let open = |router_id: [u8; 4], asn| Open { asn, router_id: router_id.into(), ..open_of(&speaker(1)) };
    for (low, high) in [
        (open([10, 0, 0, 1], 9), open([10, 0, 0, 2], 1)),
        (open([10, 0, 0, 1], 9), open([200, 0, 0, 1], 9)), // as unsigned numbers
        (open([10, 0, 0, 1], 1), open([10, 0, 0, 1], 4_200_000_000)),
    ] {
        assert_eq!(surviving_direction(&high, &low), Direction::Outgoing);
        assert_eq!(surviving_direction(&low, &high), Direction::Incoming);
    }
}

#[test]
fn the_connection_of_the_higher_identifier_stays_whichever_open_comes_first() {
    for own in [1, 3] {
        for incoming_first in [false, true] {
            let mut harness = Harness::new(speaker_both(own));
            let outgoing = harness.connect();
            harness.advance(OPEN_ANSWER);
            let (incoming, _) = harness.accept();
            let (first, second) = if incoming_first { (incoming, outgoing) } else { (outgoing, incoming) };
            let mut outputs = harness.receive(first, open(&speaker(2)));
            outputs.extend(harness.receive(second, open(&speaker(2))));
            let (winner, loser) = if own == 3 { (outgoing, incoming) } else { (incoming, outgoing) };
            assert_eq!(closed(&outputs), [loser], "own {own}, incoming first {incoming_first}");
            assert_eq!(notifications(&outputs), [(6, 7)]);
            assert!(!outputs.contains(&Output::Send { connection: loser, message: Message::Keepalive }));
            assert_eq!(harness.peer.summary().counters.collisions, 1);
            assert_eq!(harness.state(), State::OpenConfirm);
            let outputs = harness.receive(winner, Message::Keepalive);
            assert!(matches!(outputs[0], Output::Established { connection, .. } if connection == winner));
            assert_eq!(harness.peer.summary().failures, 0, "a collision is no failure");
        }
    }
}

/// A speaker that has begun to connect, and has then received an OPEN on a connection of the peer.
fn overtaken(own: u8) -> (Harness, ConnectionId, ConnectionId) {
    let mut harness = Harness::new(speaker_both(own));
    let outgoing = connecting(&harness.outputs()).unwrap();
    let (incoming, mut outputs) = harness.accept();
    outputs.extend(harness.receive(incoming, open(&speaker(2))));
    assert_eq!(messages(&outputs), [], "the peer may not have accepted the outgoing connection yet");
    (harness, outgoing, incoming)
}

#[test]
fn a_new_outgoing_connection_becomes_the_session_if_the_peer_answers_there() {
    for own in [1, 3] {
        let (mut harness, outgoing, incoming) = overtaken(own);
        let mut outputs = harness.handle(Input::Connected { connection: outgoing, endpoints: endpoints() });
        assert_eq!(closed(&outputs).len(), usize::from(own == 3), "of two speakers, one does not wait");

        outputs.extend(harness.receive(outgoing, open(&speaker(2))));
        outputs.extend(harness.receive(outgoing, Message::Keepalive));
        assert_eq!(closed(&outputs), [incoming]);
        assert_eq!(harness.peer.established().map(|(id, _)| id), Some(outgoing));
    }
}

#[test]
fn the_peers_connection_becomes_the_session_if_the_outgoing_one_fails_or_is_silent_for_a_second() {
    for is_silent in [false, true] {
        let (mut harness, outgoing, incoming) = overtaken(3);
        let outputs = if is_silent {
            harness.advance(S(1))
        } else {
            harness.handle(Input::ConnectFailed { connection: outgoing, error: "refused".to_owned() })
        };
        assert!(matches!(messages(&outputs)[..], [Message::Open(_), Message::Keepalive]), "{outputs:?}");

        harness.receive(incoming, Message::Keepalive);
        assert_eq!(harness.peer.established().map(|(id, _)| id), Some(incoming));
    }
}

#[test]
fn a_connection_whose_open_has_long_had_no_answer_loses() {
    let mut harness = Harness::new(speaker_both(3));
    let unanswered = harness.connect();
    harness.advance(S(5));
    let (incoming, _) = harness.accept();
    assert_eq!(closed(&harness.receive(incoming, open(&speaker(2)))), [unanswered]);
    assert_eq!(harness.state(), State::OpenConfirm);
}

/// A speaker that has sent its KEEPALIVE on one connection, and has then received an OPEN on one that would win the collision.
fn confirming() -> (Harness, ConnectionId, ConnectionId) {
    let mut harness = Harness::new(speaker_both(1));
    let confirmed = harness.connect();
    harness.receive(confirmed, open(&speaker(2)));

    let (waiting, outputs) = harness.accept();
    assert_eq!(outputs, []);
    assert_eq!(harness.receive(waiting, open(&speaker(2))), []);
    (harness, confirmed, waiting)
}

#[test]
fn a_connection_in_open_confirm_becomes_the_session_if_the_peer_confirms_it() {
    let (mut harness, confirmed, waiting) = confirming();
    assert_eq!(closed(&harness.receive(confirmed, Message::Keepalive)), [waiting]);
    assert_eq!(harness.peer.established().map(|(id, _)| id), Some(confirmed));
    assert_eq!(harness.peer.summary().counters.collisions, 1);
}

#[test]
fn the_waiting_connection_becomes_the_session_if_the_peer_closes_the_other_or_is_silent_there() {
    for is_silent in [false, true] {
        let (mut harness, confirmed, waiting) = confirming();
        let outputs = if is_silent {
            harness.advance(speaker(1).hold_time)
        } else {
            harness.receive(confirmed, Message::Notification(Notification::cease_with(7, "")))
        };
        assert_eq!(closed(&outputs), [confirmed]);
        assert!(matches!(messages(&outputs)[..], [.., Message::Open(_), Message::Keepalive]), "{outputs:?}");

        harness.receive(waiting, Message::Keepalive);
        assert_eq!(harness.peer.established().map(|(id, _)| id), Some(waiting));
    }
}

#[test]
fn an_established_session_survives_a_collision_without_sending_another_open() {
    let (mut harness, up) = Harness::established(speaker_both(1), &speaker(2));
    let (second, outputs) = harness.accept();
    assert_eq!(outputs, [], "the peer has to send its OPEN first");
    let outputs = harness.receive(second, open(&speaker(2)));
    assert!(matches!(messages(&outputs)[..], [Message::Notification(_)]), "{outputs:?}");
    assert_eq!(notifications(&outputs), [(6, 7)]);
    assert_eq!(closed(&outputs), [second]);
    assert_eq!(harness.peer.established().map(|(id, _)| id), Some(up));
}

#[test]
fn a_second_connection_without_an_open_is_closed_after_ten_seconds() {
    let (mut harness, _) = Harness::established(speaker_both(1), &speaker(2));
    let (second, _) = harness.accept();
    assert_eq!(closed(&harness.advance(S(10))), [second]);
    assert!(harness.peer.is_established());
}

#[test]
fn a_second_connection_replaces_a_session_that_ends() {
    let (mut harness, up) = Harness::established(speaker_both(1), &speaker(2));
    let (second, _) = harness.accept();
    harness.handle(Input::Closed { connection: up, error: None });
    harness.establish(second, &speaker(2));
}

#[test]
fn the_other_connection_is_closed_when_one_is_up() {
    let mut harness = Harness::new(speaker_both(1));
    let attempt = connecting(&harness.outputs()).unwrap();
    harness.advance(OPEN_ANSWER);
    let (incoming, _) = harness.accept();
    harness.receive(incoming, open(&speaker(2)));
    let outputs = harness.receive(incoming, Message::Keepalive);
    assert_eq!(closed(&outputs), [attempt]);
    assert_eq!(notifications(&outputs), [], "TCP is not established yet");
    assert_eq!(harness.handle(Input::Connected { connection: attempt, endpoints: endpoints() }), []);
    assert!(connecting(&harness.advance(S(80))).is_none(), "no attempt to connect beside a session");
}

#[test]
fn a_new_connection_of_the_peer_replaces_its_earlier_one_without_a_session() {
    let mut harness = Harness::new(Config { mode: Mode::Passive, ..speaker(1) });
    let (first, _) = harness.accept();
    let (second, outputs) = harness.accept();
    assert_eq!(closed(&outputs), [first]);
    harness.establish(second, &speaker(2));
}

#[test]
fn this_side_does_not_connect_while_the_peer_has_just_connected() {
    let mut harness = Harness::new(speaker_both(1));
    let connection = connecting(&harness.outputs()).unwrap();
    harness.handle(Input::ConnectFailed { connection, error: "refused".to_owned() });
    harness.accept();
    assert!(connecting(&harness.advance(S(4))).is_none());
    assert!(connecting(&harness.advance(S(2))).is_some(), "unless the peer sends no OPEN");
}

#[test]
fn a_connection_lost_to_a_collision_is_no_failure() {
    let mut harness = Harness::new(speaker_both(3));
    let outgoing = harness.connect();
    let notification = Notification::cease_with(7, "");
    let outputs = harness.receive(outgoing, Message::Notification(notification));
    assert_eq!(logged(&outputs), []);
    let summary = harness.peer.summary();
    assert_eq!((summary.failures, summary.last_error), (0, None));
    assert!(connecting(&harness.advance(S(1))).is_some(), "it connects again soon if the other connection is lost too");
}

// --- A peer that has restarted (RFC 4724 section 4.2) ---

fn restarting(config: &Config, restarted: bool) -> Message {
    let mut open: Open = open_of(config);
    for capability in &mut open.capabilities {
        if let Capability::GracefulRestart(graceful) = capability {
            graceful.restarting = restarted;
        }
    }
    Message::Open(open)
}

fn with_restart(config: Config) -> Config {
    let families = PerFamily { ipv4: true, ipv6: true };
    Config { graceful_restart: Some(GracefulRestart { families, ..GracefulRestart::default() }), ..config }
}

#[test]
fn a_restarted_peer_replaces_its_old_session() {
    let peer = with_restart(speaker(2));
    let (mut harness, old) = Harness::established(speaker_both(1), &peer);
    let (new, _) = harness.accept();
    let outputs = harness.receive(new, restarting(&peer, true));
    let close = outputs.iter().position(|output| *output == Output::Close { connection: old, how: CloseMode::Flush });
    let send = outputs.iter().position(
        |output| matches!(output, Output::Send { connection, message: Message::Keepalive } if *connection == new),
    );
    assert!(close < send && close.is_some(), "{outputs:?}");
    assert_eq!(notifications(&outputs), [], "a NOTIFICATION would end the restart");
    let (reason, keep) = down(&outputs).unwrap();
    assert_eq!(reason, DownReason::Replaced);
    assert!(matches!(keep.ipv4, crate::rib::Retention::Stale { .. }));
    let outputs = harness.receive(new, Message::Keepalive);
    assert!(
        matches!(&outputs[0], Output::Established { session, .. } if session.peer_restarted && session.keeps_stale.ipv4)
    );
}

#[test]
fn the_second_connection_of_one_restart_is_a_collision() {
    let peer = with_restart(speaker(2));
    let mut harness = Harness::new(speaker_both(1));
    let first = harness.connect();
    harness.receive(first, restarting(&peer, true));
    harness.receive(first, Message::Keepalive);

    let (second, _) = harness.accept();
    assert_eq!(closed(&harness.receive(second, restarting(&peer, true))), [second]);

    harness.advance(S(30));
    let (next_restart, _) = harness.accept();
    assert_eq!(closed(&harness.receive(next_restart, restarting(&peer, true))), [first]);
}

#[test]
fn a_peer_that_lost_its_connection_replaces_the_session_once_a_collision_is_impossible() {
    let peer = with_restart(speaker(2));
    let (mut harness, old) = Harness::established(speaker_both(1), &peer);
    let (new, _) = harness.accept();
    assert_eq!(closed(&harness.receive(new, restarting(&peer, false))), [new]);
    harness.advance(S(30));
    let (new, _) = harness.accept();
    assert_eq!(closed(&harness.receive(new, restarting(&peer, false))), [old]);
}

#[test]
fn without_graceful_restart_the_old_session_stays() {
    let (mut harness, _) = Harness::established(speaker_both(1), &speaker(2));
    harness.advance(S(60));
    let (new, _) = harness.accept();
    assert_eq!(closed(&harness.receive(new, restarting(&speaker(2), true))), [new]);
}
