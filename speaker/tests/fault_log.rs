//! The log lines of faults. The test is a program of its own, since a process has one subscriber.

#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]
#[expect(dead_code, reason = "the test needs only a snapshot")]
#[path = "decisions/world.rs"]
mod world;

use std::io::read_to_string;
use std::time::Duration;

use ferrolb_speaker::admin::{Fault, FaultCode};
use ferrolb_speaker::faults::FaultList;
use ferrolb_speaker::node::Time;

#[test]
fn a_session_that_fails_for_changing_reasons_is_logged_in_time_and_ends_once() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().without_time().with_target(false).with_ansi(false);
    subscriber.with_writer(log.reopen().unwrap()).init();

    let snapshot = world::World::new().snapshot("node-a");
    let mut list = FaultList::default();
    let mut lines = Vec::new();
    for second in 0..150 {
        let fault = Fault::new(FaultCode::SessionDown, "BGPPeer", "tor", format!("reason {}", second / 20));
        let faults = if second < 90 { vec![fault] } else { Vec::new() };
        list.update(Time::default() + Duration::from_secs(second), faults, &snapshot);
        lines.extend(read_to_string(&log).unwrap().lines().map(|line| format!("{second}{line}")));
    }

    assert_eq!(
        lines,
        [
            r#"30 WARN reason 1 fault=sessionDown object="BGPPeer tor""#,
            r#"70 WARN reason 3 fault=sessionDown object="BGPPeer tor""#,
            r#"90 INFO a fault has ended fault=sessionDown object="BGPPeer tor""#,
        ]
    );
}
