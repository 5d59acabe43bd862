//! Errors of a lab, as sentences for the terminal.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use crate::missing::Missing;

/// Error of starting, reaching or querying a lab.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The machine lacks something; nothing was started.
    #[error(transparent)]
    Missing(#[from] Missing),
    /// A lab of that name is up already; it was left alone.
    #[error("a lab named {name} is already up: `cargo lab down` ends it, `--name` makes another one")]
    AlreadyUp {
        /// The name.
        name: String,
    },
    /// No lab of that name is up.
    #[error("no lab named {name} is up: start one with `cargo lab up`")]
    NotUp {
        /// The name.
        name: String,
    },
    /// A system call failed.
    #[error("{what}")]
    System {
        /// The operation that failed.
        what: String,
        /// The operating system's answer.
        #[source]
        source: io::Error,
    },
    /// A command that sets up or reads the network failed.
    #[error("`{command}` failed: {message}")]
    Command {
        /// The command line.
        command: String,
        /// Its standard error.
        message: String,
    },
    /// The API server refused, or was not reached.
    #[error("{what}")]
    Api {
        /// The request.
        what: String,
        /// The answer.
        #[source]
        source: Box<kube::Error>,
    },
    /// A process exited unexpectedly.
    #[error("{process} ended with {status}; the end of its log:\n{log}")]
    Exited {
        /// The process.
        process: String,
        /// Its exit status.
        status: ExitStatus,
        /// The last lines of its log.
        log: String,
    },
    /// The lab refused a request; its state is unchanged.
    #[error("{reason}")]
    Refused {
        /// The reason.
        reason: String,
    },
    /// The lab ended during a request, or before it was ready.
    #[error("the lab ended: {reason}")]
    Ended {
        /// Its last message.
        reason: String,
    },
    /// The other side speaks another version of the protocol.
    #[error("the lab's answer cannot be read (was it started by an older build?)")]
    Protocol(#[from] serde_json::Error),
    /// An invariant of [`consistency`](crate::consistency) was violated.
    #[error("SEED={seed}: {violation}\nlog lines of the controllers about it:\n{logs}")]
    Violated {
        /// The seed of the run.
        seed: u64,
        /// The invariant, and the history that violated it.
        violation: String,
        /// Lines of the controllers' logs.
        logs: String,
    },
    /// An expected event did not happen in time.
    #[error("timed out after {after:?} waiting until {what}")]
    TimedOut {
        /// The expected event.
        what: String,
        /// The timeout.
        after: Duration,
    },
}

/// Wraps an error of the operating system, with the operation that failed.
pub(crate) fn system<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> Error {
    let what = what.into();
    move |source| Error::System { what, source: source.into() }
}

/// Wraps an error of the API server, with the request that failed.
pub(crate) fn api(what: impl Into<String>) -> impl FnOnce(kube::Error) -> Error {
    let what = what.into();
    move |source| Error::Api { what, source: Box::new(source) }
}

/// Turns an error and its causes into [`Error::Refused`].
pub(crate) fn refused(what: &str, error: &dyn std::error::Error) -> Error {
    Error::Refused { reason: format!("{what}: {}", chain(error)) }
}

/// The error and all its causes, as one line.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(source) = cause {
        text.push_str(": ");
        text.push_str(&source.to_string());
        cause = source.source();
    }
    text
}
