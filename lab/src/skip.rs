//! How a test reports that it cannot run here. Crates that do not depend on the lab include this file in their tests.

use std::fmt::Display;
use std::io::{self, Write};
use std::thread;

/// Reports that the running test, or a part of it, is skipped. `integration/summary.awk` then counts the test as skipped.
///
/// Call this on the test's own thread, which has the test's name, and in every test that is affected: do not cache the decision.
pub fn skip(reason: impl Display) {
    let reason = reason.to_string().replace('\n', " ");
    let line = match thread::current().name() {
        None | Some("main") => format!("skipped: {reason}\n"),
        Some(test) => format!("skipped: {reason} [{test}]\n"),
    };

    // The test harness hides what `eprintln` prints in a test that passes. One write keeps the line whole among other output.
    drop(io::stderr().write_all(line.as_bytes()));
}
