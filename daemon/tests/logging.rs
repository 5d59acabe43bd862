//! The log of a process that fails. Each test starts itself again as that process.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::process::{Child, Command, Stdio};
use std::{env, io, thread};

use ferrolb_daemon::{LogLevel, RuntimeError, Threads, init_logging, print_error, run};

const CHILD: &str = "FERROLB_LOGGING_CHILD";

/// Starts a process that logs `lines` lines and then prints an error. Returns `None` in that process.
fn failing_process(lines: usize) -> Option<Child> {
    if env::var_os(CHILD).is_none() {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", thread::current().name().unwrap()]).env(CHILD, "1").env_remove("RUST_LOG");
        return Some(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap());
    }

    init_logging(LogLevel::Info, "daemon", "1");
    let main = async move {
        for number in 0..lines {
            tracing::info!(number, "working");
        }
        Ok::<(), RuntimeError>(())
    };
    run(Threads::One, |_, _| main).unwrap();
    print_error("daemon", &io::Error::other("fatal"), []);
    None
}

#[test]
fn the_last_lines_and_the_error_are_written_in_order() {
    let Some(process) = failing_process(100) else { return };
    let log = String::from_utf8(process.wait_with_output().unwrap().stderr).unwrap();
    assert_eq!(log.matches("working").count(), 100, "{log}");
    assert!(log.ends_with("}\ndaemon: fatal\n") && !log.contains('\0'), "{log}");
}

#[test]
fn a_process_whose_log_is_not_read_ends() {
    // More than the pipe and the queue hold.
    let Some(mut process) = failing_process(20_000) else { return };
    assert!(process.wait().unwrap().success());
    assert!(io::read_to_string(process.stderr.unwrap()).unwrap().contains("working"));
}
