use super::super::testing::*;
use super::super::{Config, Event, Input, State, Stop};
use super::*;
use crate::rib::Retention;
use crate::wire::notification::open as open_error;
use crate::wire::{RefreshKind, RouteRefresh};

const S: fn(u64) -> Duration = Duration::from_secs;

fn refresh() -> Message {
    Message::RouteRefresh(RouteRefresh { family: crate::wire::Family::Ipv4.afi_safi(), kind: RefreshKind::Request })
}

#[test]
fn an_active_peer_goes_through_all_states() {
    let mut harness = Harness::new(speaker(1));
    assert_eq!(harness.state(), State::Connect);
    let outputs = harness.outputs();
    let connection = connecting(&outputs).expect("it connects at once");
    assert_eq!(outputs[1], Output::State { from: State::Idle, to: State::Connect });

    let outputs = harness.handle(Input::Connected { connection, endpoints: endpoints() });
    assert_eq!(messages(&outputs), [Message::Open(open_of(&speaker(1)))]);
    assert_eq!(harness.state(), State::OpenSent);

    let outputs = harness.receive(connection, Message::Open(open_of(&speaker(2))));
    assert_eq!(messages(&outputs), [Message::Keepalive]);
    assert_eq!(harness.state(), State::OpenConfirm);
    assert!(!harness.peer.is_established());

    let outputs = harness.receive(connection, Message::Keepalive);
    assert!(matches!(&outputs[0], Output::Established { connection: up, .. } if *up == connection), "{outputs:?}");
    assert_eq!(outputs[1], Output::State { from: State::OpenConfirm, to: State::Established });
    assert!(harness.peer.is_established());
    let summary = harness.peer.summary();
    assert_eq!((summary.established, summary.failures, summary.last_error), (1, 0, None));
    let counters = summary.counters;
    assert_eq!((counters.opens_sent, counters.opens_received), (1, 1));
    assert_eq!((counters.keepalives_sent, counters.keepalives_received), (1, 1));
}

#[test]
fn a_passive_peer_accepts_connections_and_never_connects() {
    let mut harness = Harness::new(Config { mode: Mode::Passive, ..speaker(1) });
    let outputs = harness.advance(S(1000));
    assert_eq!(outputs, [Output::State { from: State::Idle, to: State::Active }], "it never connects");
    let (connection, outputs) = harness.accept();
    assert_eq!(messages(&outputs), [Message::Open(open_of(&speaker(1)))]);
    harness.establish(connection, &speaker(2));
}

#[test]
fn an_active_peer_refuses_connections_and_logs_that_once() {
    let mut harness = Harness::new(speaker(1));
    let (connection, outputs) = harness.accept();
    assert_eq!(notifications(&outputs), [(6, 5)]);
    assert_eq!(closed(&outputs), [connection]);
    assert_eq!(logged(&outputs), [Event::Refused { suppressed: 0 }]);
    assert!(logged(&harness.accept().1).is_empty());
    assert_eq!(harness.peer.summary().counters.refused, 2);
}

#[test]
fn a_stopped_peer_refuses_connections() {
    let mut harness = Harness::new(speaker_both(1));
    harness.stop(Stop::Disabled { text: String::new() });
    assert_eq!(harness.state(), State::Idle);
    assert_eq!(notifications(&harness.accept().1), [(6, 5)]);
    assert_eq!(harness.peer.next_deadline(), None);
}

#[test]
fn unexpected_messages_are_errors_of_their_state() {
    let open = || Message::Open(open_of(&speaker(2)));
    let sent: [(Message, u8); 2] = [(Message::Keepalive, 4), (refresh(), 5)];
    for (message, kind) in sent {
        let mut harness = Harness::new(speaker(1));
        let connection = harness.connect();
        let outputs = harness.receive(connection, message);
        assert_eq!(notification(&outputs), Some(Notification::state_machine(1, kind)));
        assert_eq!(closed(&outputs), [connection]);
        assert_eq!(harness.state(), State::Idle);
    }
    for (message, kind) in [(open(), 1), (refresh(), 5)] {
        let mut harness = Harness::new(speaker(1));
        let connection = harness.connect();
        harness.receive(connection, open());
        let outputs = harness.receive(connection, message);
        assert_eq!(notification(&outputs), Some(Notification::state_machine(2, kind)));
    }
    let (mut harness, connection) = Harness::established(speaker(1), &speaker(2));
    let outputs = harness.receive(connection, open());
    assert_eq!(notification(&outputs), Some(Notification::state_machine(3, 1)));
    assert!(down(&outputs).is_some());
}

#[test]
fn an_update_before_the_session_is_up_is_an_error() {
    let mut harness = Harness::new(speaker(1));
    let connection = harness.connect();
    assert_eq!(notification(&harness.handle(Input::Update { connection })), Some(Notification::state_machine(1, 2)));
    let connection = harness.connect();
    harness.receive(connection, Message::Open(open_of(&speaker(2))));
    assert_eq!(notification(&harness.handle(Input::Update { connection })), Some(Notification::state_machine(2, 2)));
    assert_eq!(harness.peer.summary().counters.updates_received, 0);
}

#[test]
fn an_open_that_is_not_acceptable_is_answered() {
    let mut harness = Harness::new(Config { remote_as: super::super::RemoteAs::Exactly(64_777), ..speaker(1) });
    let connection = harness.connect();
    let outputs = harness.receive(connection, Message::Open(open_of(&speaker(2))));
    assert_eq!(notifications(&outputs), [(2, 2)]);
    assert!(matches!(&logged(&outputs)[..], [Event::Failed { reason: DownReason::Sent(_), suppressed: 0 }]));
    assert!(matches!(harness.peer.summary().last_error, Some(error) if matches!(error.reason, DownReason::Sent(_))));
}

#[test]
fn a_malformed_message_is_answered_with_its_notification() {
    let (mut harness, connection) = Harness::established(speaker(1), &speaker(2));
    let notification = Notification::header(2, &[0, 18]);
    let outputs = harness.handle(Input::Malformed { connection, notification: notification.clone() });
    assert_eq!(messages(&outputs), [Message::Notification(notification.clone())]);
    assert_eq!(down(&outputs).map(|down| down.0), Some(DownReason::Sent(notification)));
}

#[test]
fn a_notification_ends_the_connection_without_an_answer() {
    let (mut harness, connection) = Harness::established(speaker(1), &speaker(2));
    let notification = Notification::cease_with(cease::SHUTDOWN, "maintenance");
    let outputs = harness.receive(connection, Message::Notification(notification.clone()));
    assert!(messages(&outputs).is_empty());
    assert_eq!(closed(&outputs), [connection]);
    let (reason, keep) = down(&outputs).expect("down");
    assert_eq!(reason, DownReason::Received(notification));
    assert_eq!(reason.to_string(), "the peer sent NOTIFICATION 6/2 (Administrative Shutdown), \"maintenance\"");
    assert_eq!(keep.ipv4, Retention::Drop);
}

#[test]
fn events_of_a_closed_connection_are_ignored() {
    let (mut harness, connection) = Harness::established(speaker(1), &speaker(2));
    harness.handle(Input::Closed { connection, error: None });
    assert!(!harness.peer.is_established());
    for input in [
        Input::Connected { connection, endpoints: endpoints() },
        Input::ConnectFailed { connection, error: String::new() },
        Input::Message { connection, message: Message::Keepalive },
        Input::Update { connection },
        Input::Malformed { connection, notification: Notification::header(2, &[]) },
        Input::Closed { connection, error: None },
        Input::Pending { connection },
        Input::Progress { connection, pending: true },
    ] {
        assert_eq!(harness.handle(input), []);
    }
}

// --- Timers ---

#[test]
fn the_hold_timer_before_the_open_is_four_minutes() {
    let mut harness = Harness::new(speaker(1));
    harness.connect();
    assert_eq!(harness.advance(S(239)), []);
    let outputs = harness.advance(S(1));
    assert_eq!(notifications(&outputs), [(4, 0)]);
}

#[test]
fn keepalives_come_at_three_quarters_to_all_of_a_third_of_the_hold_time() {
    let (mut harness, connection) = Harness::established(speaker(1), &speaker(2));
    let mut times = vec![harness.now];
    let mut sent = 1;
    for _ in 0..2000 {
        for output in harness.advance(Duration::from_millis(500)) {
            assert_eq!(output, Output::Send { connection, message: Message::Keepalive });
            times.push(harness.now);
            sent += 1;
        }
        harness.receive(connection, Message::Keepalive);
    }
    let gaps: Vec<_> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps.iter().all(|gap| S(22) <= *gap && *gap <= S(31)), "{gaps:?}");
    assert!(gaps.iter().any(|gap| *gap < S(26)), "no jitter: {gaps:?}");
    assert_eq!(harness.peer.summary().counters.keepalives_sent, sent);
}

#[test]
fn the_session_ends_when_no_message_arrives_within_the_smaller_hold_time() {
    let (mut harness, connection) = Harness::established(speaker(1), &Config { hold_time: S(9), ..speaker(2) });
    assert!(down(&harness.advance(S(8))).is_none());
    harness.handle(Input::Update { connection });
    assert!(down(&harness.advance(S(8))).is_none(), "an UPDATE counts");
    harness.receive(connection, refresh());
    assert!(down(&harness.advance(S(8))).is_none(), "as does any message");
    let outputs = harness.advance(S(1));
    assert_eq!(down(&outputs).map(|down| down.0), Some(DownReason::HoldTimer));
    assert_eq!(notifications(&outputs), [(4, 0)]);
}

#[test]
fn without_a_hold_time_nothing_is_sent_and_nothing_expires() {
    let (mut harness, connection) = Harness::established(speaker(1), &Config { hold_time: S(0), ..speaker(2) });
    harness.handle(Input::Pending { connection });
    assert_eq!(harness.peer.next_deadline(), None);
    assert_eq!(harness.advance(S(100_000)), []);
}

#[test]
fn the_session_ends_when_the_peer_reads_nothing_for_the_send_hold_time() {
    let (mut harness, connection) = Harness::established(speaker(1), &speaker(2));
    let mut outputs = Vec::new();
    let mut pass = |harness: &mut Harness, seconds| {
        for _ in 0..seconds {
            harness.handle(Input::Update { connection });
            outputs.extend(harness.advance(S(1)));
        }
        down(&outputs).map(|down| down.0)
    };
    harness.handle(Input::Pending { connection });
    assert_eq!(pass(&mut harness, 400), None);
    harness.handle(Input::Pending { connection });
    assert_eq!(pass(&mut harness, 79), None);
    harness.handle(Input::Progress { connection, pending: true });
    assert_eq!(pass(&mut harness, 479), None, "it reads little, but something");
    harness.handle(Input::Progress { connection, pending: false });
    assert_eq!(pass(&mut harness, 1000), None, "nothing is unsent");
    harness.handle(Input::Pending { connection });
    assert_eq!(pass(&mut harness, 480), Some(DownReason::SendHoldTimer));
    assert_eq!(notifications(&outputs), [(8, 0)]);
    assert!(outputs.contains(&Output::Close { connection, how: CloseMode::Abort }));
}

#[test]
fn attempts_to_connect_back_off_and_are_logged_once() {
    let mut harness = Harness::new(speaker(1));
    let (mut attempts, mut events) = (Vec::new(), Vec::new());
    let start = harness.now;
    let mut outputs = harness.outputs();
    for _ in 0..600 {
        if let Some(connection) = connecting(&outputs) {
            attempts.push(harness.now - start);
            let error = "connection refused".to_owned();
            events.extend(logged(&harness.handle(Input::ConnectFailed { connection, error })));
            assert_eq!(harness.state(), State::Active);
        }
        outputs = harness.advance(S(1));
    }
    let gaps: Vec<_> = attempts.windows(2).map(|pair| pair[1].as_secs() - pair[0].as_secs()).collect();
    assert!(gaps[..2] == [1, 2] && gaps[2..].iter().all(|gap| (2..=3).contains(gap)), "{gaps:?}");
    assert_eq!(events.len(), 1, "{events:?}");
}

#[test]
fn a_tcp_handshake_without_an_answer_fails_after_ten_seconds() {
    let mut harness = Harness::new(speaker(1));
    let connection = connecting(&harness.outputs()).unwrap();
    let outputs = harness.advance(S(10));
    assert_eq!(closed(&outputs), [connection]);
    assert!(
        matches!(&logged(&outputs)[..], [Event::Failed { reason: DownReason::ConnectFailed(error), .. }] if error.starts_with("no answer in 10 s"))
    );
    assert!(connecting(&outputs).is_some(), "the handshake has outlasted the pause");
}

#[test]
fn only_repeated_errors_lengthen_the_pause_beyond_three_seconds() {
    let mut harness = Harness::new(speaker(1));
    let mut pause_after = |times, notification: Notification| {
        for _ in 0..times {
            let connection = harness.connect();
            harness.receive(connection, Message::Notification(notification.clone()));
        }
        harness.peer.summary().next_attempt.unwrap() - harness.now
    };

    let bad_peer_as = Notification::new(code::OPEN, 2, &[]);
    assert!(pause_after(20, Notification::cease(cease::REJECTED)) <= S(3));
    assert!(pause_after(1, bad_peer_as.clone()) <= S(1));
    assert!(pause_after(7, bad_peer_as) >= S(90));
    assert!(pause_after(1, Notification::cease(cease::MAX_PREFIXES).hard_reset()) >= S(90));
    assert!(pause_after(1, Notification::cease(cease::SHUTDOWN).hard_reset()) <= S(3));
}

#[test]
fn a_session_of_a_minute_restarts_the_backoff_and_a_shorter_one_does_not() {
    let mut harness = Harness::new(speaker(1));
    let mut failures = |up: u64| {
        let connection = harness.connect();
        harness.establish(connection, &speaker(2));
        for _ in 0..up {
            harness.handle(Input::Update { connection });
            harness.advance(S(1));
        }
        harness.handle(Input::Closed { connection, error: None });
        assert_eq!(harness.state(), State::Idle);
        harness.peer.summary().failures
    };
    assert_eq!([failures(1), failures(59), failures(0), failures(60), failures(5)], [1, 2, 3, 1, 2]);
}

// --- DelayOpen ---

#[test]
fn delay_open_waits_for_the_open_of_the_peer() {
    let config = || Config { mode: Mode::Passive, delay_open: Some(S(20)), ..speaker(1) };
    let mut harness = Harness::new(config());
    let (connection, outputs) = harness.accept();
    assert_eq!(messages(&outputs), []);
    assert_eq!(harness.state(), State::Active);
    let outputs = harness.receive(connection, Message::Open(open_of(&speaker(2))));
    assert_eq!(messages(&outputs), [Message::Open(open_of(&speaker(1))), Message::Keepalive]);
    assert_eq!(harness.state(), State::OpenConfirm);

    let mut harness = Harness::new(config());
    harness.accept();
    assert_eq!(messages(&harness.advance(S(19))), []);
    assert_eq!(messages(&harness.advance(S(1))), [Message::Open(open_of(&speaker(1)))], "the delay is over");

    let mut harness = Harness::new(config());
    let (connection, _) = harness.accept();
    let outputs = harness.receive(connection, Message::Keepalive);
    assert_eq!(notification(&outputs), Some(Notification::state_machine(0, 4)));
}

// --- Capabilities refused ---

/// Advances the time until the next attempt to connect.
fn next_attempt(harness: &mut Harness) -> ConnectionId {
    connecting(&harness.outputs())
        .or_else(|| (0..200).find_map(|_| connecting(&harness.advance(S(1)))))
        .expect("it connects")
}

#[test]
fn a_peer_that_refuses_an_open_is_offered_fewer_capabilities_but_always_the_families_that_it_is_for() {
    // Numbers of capabilities: basic ones are the families and the AS number.
    let (all, basic) = (|config: &Config| open_of(config).capabilities.len(), |families: usize| families + 1);
    let mut ipv4 = speaker(1);
    ipv4.families.ipv6.enabled = false;
    let mut ipv6 = speaker(1);
    ipv6.families.ipv4.enabled = false;
    let (both, one) = (all(&speaker(1)), all(&ipv4));
    // The capabilities of each OPEN, and the subcode that refuses it.
    let cases = [
        (
            speaker(1),
            [(both, 7), (basic(2), 7), (both, 4), (both, 0), (basic(2), 0), (both, 7), (basic(2), 4), (both, 2)],
        ),
        (ipv6, [(one, 7), (basic(1), 7), (one, 4), (one, 0), (basic(1), 0), (one, 7), (basic(1), 4), (one, 2)]),
        (ipv4, [(one, 7), (basic(1), 7), (one, 4), (0, 4), (one, 0), (basic(1), 0), (0, 7), (one, 2)]),
    ];
    for (config, opens) in cases {
        let mut harness = Harness::new(config);
        for (expected, subcode) in opens {
            let connection = next_attempt(&mut harness);
            let outputs = harness.handle(Input::Connected { connection, endpoints: endpoints() });
            let [Message::Open(open)] = &messages(&outputs)[..] else { panic!("{outputs:?}") };
            assert_eq!(open.capabilities.len(), expected, "{opens:?}");
            // The peer has sent its own OPEN already.
            harness.receive(connection, Message::Open(open_of(&speaker(2))));
            harness.receive(connection, Message::Notification(Notification::open(subcode, &[70, 0])));
        }
    }
}

#[test]
fn a_collision_with_an_unknown_session_of_the_peer_is_the_last_error() {
    let mut harness = Harness::new(speaker(1));
    let refused = Notification::cease(cease::COLLISION);
    for _ in 0..20 {
        let connection = connecting(&harness.outputs())
            .or_else(|| connecting(&harness.advance(S(4))))
            .expect("it connects every 4 s");
        harness.handle(Input::Connected { connection, endpoints: endpoints() });
        harness.receive(connection, Message::Notification(refused.clone()));
        let error = harness.peer.summary().last_error.unwrap();
        assert_eq!(error.reason, DownReason::Received(refused.clone()));
    }
}

#[test]
fn a_received_notification_stays_the_last_error_for_ten_minutes() {
    let mut harness = Harness::new(speaker(1));
    let refused = Notification::open(open_error::PEER_AS, &[]);
    let connection = harness.connect();
    harness.receive(connection, Message::Notification(refused.clone()));
    let reason = |harness: &Harness| harness.peer.summary().last_error.unwrap().reason;
    for _ in 0..3 {
        let connection = next_attempt(&mut harness);
        harness.handle(Input::Connected { connection, endpoints: endpoints() });
        harness.handle(Input::Closed { connection, error: None });
        assert_eq!(reason(&harness), DownReason::Received(refused.clone()));
    }
    harness.advance(S(600));
    let connection = next_attempt(&mut harness);
    harness.handle(Input::Connected { connection, endpoints: endpoints() });
    harness.handle(Input::Closed { connection, error: None });
    assert!(matches!(reason(&harness), DownReason::Closed(_)));
}
