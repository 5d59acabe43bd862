//! Logs on stderr: one line per event, as text on a terminal, else as JSON. A thread writes them, so that a blocked stderr delays nothing
//! else.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write, stderr};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use clap::ValueEnum;
use parking_lot::{Condvar, Mutex};
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use crate::log_limit::LimitedLines;

/// Longest time for which the end of the process waits for the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Capacity of the queue in lines: about 1 MiB of usual ones. Lines that do not fit are lost and counted.
const CAPACITY: usize = 6000;
/// Entry of the queue that ends a [`flush`], and is not written.
const FLUSH_MARK: &[u8] = b"\0";

/// Lines for stderr, once logging has started. The guard is never dropped: with a full queue it would print on stdout, which may block too.
static QUEUE: OnceLock<(NonBlocking, WorkerGuard)> = OnceLock::new();
/// Number of flush marks that have not reached [`Output`].
static PENDING_FLUSHES: Mutex<usize> = Mutex::new(0);
static FLUSHED: Condvar = Condvar::new();

/// Stderr, as the end of the queue.
struct Output;

impl Write for Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if line != FLUSH_MARK {
            return stderr().write(line);
        }
        *PENDING_FLUSHES.lock() -= 1;
        FLUSHED.notify_all();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Log level, with the names of MetalLB's flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// Everything, packets included.
    All,
    /// Decisions and their reasons.
    Debug,
    /// Changes that users cause or see.
    Info,
    /// Faults that ferrolb handles itself.
    Warn,
    /// Faults that need an operator.
    Error,
    /// Nothing.
    None,
}

impl std::fmt::Display for LogLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

/// Starts logging with a line that has name and version. A second call has no effect.
pub fn init(level: LogLevel, name: &str, version: &str) {
    let default = match level {
        LogLevel::All => LevelFilter::TRACE,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::None => LevelFilter::OFF,
    };
    let (queue, _) = QUEUE.get_or_init(start_writer);
    let filter = EnvFilter::builder().with_default_directive(default.into()).from_env_lossy();
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(move || LimitedLines(queue.clone()));
    let started = if stderr().is_terminal() {
        builder.with_target(false).try_init()
    } else {
        builder.json().flatten_event(true).with_ansi(false).try_init()
    };
    if started.is_ok() {
        tracing::info!(name, version, "started");
    }
}

/// Starts the thread that writes to stderr, and sends the messages of panics through its queue.
fn start_writer() -> (NonBlocking, WorkerGuard) {
    let queue = NonBlockingBuilder::default().buffered_lines_limit(CAPACITY).thread_name("log").finish(Output);
    std::panic::set_hook(Box::new(|panic| {
        let (thread, backtrace) = (thread::current(), Backtrace::capture());
        let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or_default());
        if backtrace.status() == BacktraceStatus::Captured {
            text += &backtrace.to_string();
        }
        print(&text);
    }));
    queue
}

/// Writes whole lines to stderr, after any queued log lines. Returns after 500 ms if stderr is blocked.
pub(crate) fn print(text: &str) {
    // If stderr is closed, the text is lost.
    drop(match QUEUE.get() {
        Some((queue, _)) => queue.clone().write_all(text.as_bytes()),
        None => stderr().write_all(text.as_bytes()),
    });
    flush();
}

/// Waits until all lines of the log are written, at most for 500 ms. Call it before the process exits.
pub(crate) fn flush() {
    let Some((queue, _)) = QUEUE.get() else { return };
    let mut pending = PENDING_FLUSHES.lock();
    *pending += 1;
    // If the queue is full, the mark is lost, and the wait takes the whole time.
    drop(queue.clone().write_all(FLUSH_MARK));
    FLUSHED.wait_while_for(&mut pending, |pending| *pending > 0, FLUSH_TIMEOUT);
}

/// Number of log lines that were lost because stderr was not read in time.
pub(crate) fn lost() -> u64 {
    QUEUE.get().map_or(0, |(queue, _)| queue.error_counter().dropped_lines() as u64)
}
