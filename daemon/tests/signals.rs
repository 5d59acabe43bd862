//! SIGTERM, in a process of its own.

use ferrolb_daemon::{RuntimeError, Threads, run};
use nix::sys::signal::{Signal, raise};

#[test]
fn a_signal_before_the_first_await_stops_the_daemon_cleanly() {
    let ended = run(Threads::One, |_tasks, shutdown| async move {
        // Without a handler by now, this is the end of the process.
        raise(Signal::SIGTERM).unwrap();
        shutdown.cancelled().await;
        Ok::<(), RuntimeError>(())
    });
    assert!(ended.is_ok());
}
