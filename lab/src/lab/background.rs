//! A child process that prints JSON lines, read by a thread of its own.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::{Condvar, Mutex, MutexGuard};
use serde::de::DeserializeOwned;

use crate::error::{Error, system};

/// A running child process and the state built from its output. It ends when its standard input closes; dropping it kills it.
#[derive(Debug)]
pub(super) struct Background<S> {
    process: Child,
    stdin: Option<ChildStdin>,
    state: Arc<(Mutex<Output<S>>, Condvar)>,
    /// Reads continuously, so that the process never blocks on its output.
    reader: Option<JoinHandle<()>>,
}

/// The state that a background process has reported so far.
#[derive(Debug, Default)]
struct Output<S> {
    state: S,
    /// Whether the process has closed its standard output.
    over: bool,
}

// === impl Background ===

impl<S: Default + Send + 'static> Background<S> {
    /// Starts a command, writes `input` to its standard input, and hands every line to `update`.
    pub(super) fn start<L: DeserializeOwned>(
        mut command: Command,
        input: &str,
        update: impl Fn(&mut S, L) + Send + 'static,
    ) -> Result<Self, Error> {
        let name = || format!("start `{}`", command.get_program().to_string_lossy());
        let failed = system(name());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed)?;
        let (stdin, stdout) = (process.stdin.take(), process.stdout.take());
        let mut child = Self { process, stdin, state: Arc::default(), reader: None };
        if let Some(stdin) = &mut child.stdin {
            stdin.write_all(input.as_bytes()).map_err(system("write to a process of the lab"))?;
        }
        let state = Arc::clone(&child.state);
        let reader = std::thread::Builder::new().name("lab-output".to_owned()).spawn(move || {
            for line in stdout.into_iter().flat_map(|stdout| BufReader::new(stdout).lines()).map_while(Result::ok) {
                // A line that cannot be read is from another build.
                if let Ok(line) = serde_json::from_str(&line) {
                    update(&mut state.0.lock().state, line);
                    state.1.notify_all();
                }
            }
            state.0.lock().over = true;
            state.1.notify_all();
        });
        child.reader = Some(reader.map_err(system("start the thread that reads a process"))?);
        Ok(child)
    }

    /// Waits until `find` finds something in the state.
    ///
    /// # Errors
    /// [`Error::Ended`] when the process has ended before.
    pub(super) fn wait_for<T>(&self, mut find: impl FnMut(&mut S) -> Option<T>) -> Result<T, Error> {
        let mut output = self.state.0.lock();
        loop {
            if let Some(found) = find(&mut output.state) {
                return Ok(found);
            }
            if output.over {
                return Err(Error::Ended { reason: "its process has no more output".to_owned() });
            }
            self.state.1.wait(&mut output);
        }
    }

    /// Reads the current state.
    pub(super) fn read<T>(&self, read: impl FnOnce(&S) -> T) -> T {
        let output: MutexGuard<'_, Output<S>> = self.state.0.lock();
        read(&output.state)
    }
}

impl<S> Background<S> {
    /// Closes the standard input.
    pub(super) fn close(&mut self) {
        self.stdin = None;
    }

    /// Closes the standard input and waits for the end.
    pub(super) fn end(&mut self) -> Result<ExitStatus, Error> {
        self.close();
        let status = self.process.wait().map_err(system("wait for the end of a process of the lab"));
        if let Some(reader) = self.reader.take() {
            // A reader that panicked has read what it could.
            reader.join().ok();
        }
        status
    }
}

impl<S> Drop for Background<S> {
    fn drop(&mut self) {
        // Killing fails if the process has exited; it still has to be reaped.
        self.process.kill().ok();
        self.end().ok();
    }
}
