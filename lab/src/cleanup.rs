//! Processes that remove what is outside of every namespace (folders, control groups) when the process that made it ends.
//!
//! A destructor does not run when a process is killed, nor for a `static`. So a child process holds the reading end of a pipe
//! whose writing end only its parent has: the end of the pipe is the end of the parent.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::binaries;
use crate::clock;
use crate::error::{Error, system};

/// Number of attempts to remove a folder or control group, and the pause between two: processes that were just killed may be
/// ending.
const TRIES: u32 = 600;
const PAUSE: Duration = Duration::from_millis(50);

/// The cleanup process; dropping this value triggers the removal and waits for it.
#[derive(Debug)]
pub(crate) struct Cleanup(Child);

impl Cleanup {
    /// Starts `lab VERB ARGUMENT`, a hidden verb that calls [`after_stdin`].
    pub(crate) fn start(verb: &str, argument: impl AsRef<OsStr>) -> Result<Self, Error> {
        let child = Command::new(binaries::lab()?)
            .arg(verb)
            .arg(argument)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Ctrl-C ends the parent; the removal comes after that.
            .process_group(0)
            .spawn();
        child.map(Self).map_err(system(format!("start `lab {verb}`")))
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        // If the child was killed, there is no error to handle.
        self.0.wait().ok();
    }
}

/// Waits for the end of standard input, then tries until `remove` succeeds.
pub(crate) fn after_stdin(remove: impl Fn() -> io::Result<()>) -> Result<u8, Error> {
    // A read error counts as the end of input.
    while io::stdin().read(&mut [0; 64]).is_ok_and(|count| count > 0) {}
    for _try in 1..TRIES {
        if remove().is_ok() {
            return Ok(0);
        }
        clock::pause(PAUSE);
    }
    remove().map_err(system("remove what a lab has left"))?;
    Ok(0)
}
