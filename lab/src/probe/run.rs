//! The probe's main loop, with its sockets and timers.

use std::future::Future;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use socket2::Socket;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep_until, timeout_at};

use super::connections::LongLived;
use super::sockets::{SourcePorts, connect, socket};
use super::tally::Tally;
use super::{ProbeLine, ProbeOptions, ProbeReport, Progress};
use crate::clock;
use crate::error::Error;

/// The longest answer that is read.
const ANSWER_LIMIT: usize = 4096;
const REQUEST_LINE: &str = "GET / HTTP/1.0\r\n";

/// Result of one connection.
struct Outcome {
    /// Start time of the connection.
    begun: Instant,
    /// Time of the complete handshake, or the cause of its failure.
    handshake: Result<Instant, String>,
    /// Backend that answered.
    backend: Option<String>,
}

/// Probes until the time is over or `stop` returns; `emit` receives progress and, last, the report. Returns the number of
/// source ports used, beginning with `first_port`.
pub(crate) async fn run(
    options: ProbeOptions,
    first_port: u16,
    progress_every: Option<Duration>,
    stop: impl Future<Output = ()>,
    mut emit: impl FnMut(ProbeLine) -> Result<(), Error>,
) -> Result<u32, Error> {
    let began = clock::now();
    let mut tally = Tally::new(began);
    let mut ticks = interval(options.every.max(Duration::from_micros(1)));
    // After a stall the missed attempts are made up for: their number is part of the result.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut reports = interval(progress_every.unwrap_or(options.duration).max(Duration::from_millis(1)));
    reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
    reports.reset();
    let mut ports = SourcePorts { next: first_port, used: 0 };
    let mut long_lived = LongLived::new(&options, began, &mut ports)?;
    let mut attempts = JoinSet::new();
    tokio::pin!(stop);
    let end = sleep_until((began + options.duration).into());
    tokio::pin!(end);
    loop {
        tokio::select! {
            biased;
            () = &mut stop => break,
            () = &mut end => break,
            Some(Ok(outcome)) = attempts.join_next() => count(&mut tally, outcome, began, &mut emit)?,
            change = long_lived.changed() => long_lived.follow(change, &mut ports)?,
            _ = reports.tick(), if progress_every.is_some() => {
                let [open, resets] = long_lived.counts();
                let progress = Progress { open, resets, ..tally.progress(clock::now()) };
                emit(ProbeLine::Progress(progress))?;
            }
            // Last: on a starved machine an attempt is always overdue, and no report would get its turn.
            _ = ticks.tick() => {
                let socket = socket(options.target, &mut ports)?;
                let now = clock::now();
                tally.attempt(now);
                attempts.spawn(attempt(socket, options.target, (now, now + options.timeout), options.answers, options.request_bytes));
                // Otherwise overdue attempts are started faster than tokio polls tasks, and the long-lived connections wait behind a
                // queue that only grows.
                tokio::task::yield_now().await;
            }
        }
    }
    let ended = clock::now();
    // Each pending attempt has its own deadline.
    while let Some(outcome) = attempts.join_next().await {
        if let Ok(outcome) = outcome {
            count(&mut tally, outcome, began, &mut emit)?;
        }
    }
    let (kept, resets) = long_lived.finish().await;
    let report = ProbeReport { kept, resets, ..tally.report(options.target, ended) };
    emit(ProbeLine::Report(Box::new(report)))?;
    Ok(ports.used)
}

fn count(
    tally: &mut Tally,
    outcome: Outcome,
    began: Instant,
    emit: &mut impl FnMut(ProbeLine) -> Result<(), Error>,
) -> Result<(), Error> {
    if let Some(name) = outcome.backend {
        tally.backend(name);
    }
    match outcome.handshake {
        Err(kind) => tally.failure(kind, outcome.begun),
        Ok(at) => {
            if tally.success(at) {
                emit(ProbeLine::Running { at: at.saturating_duration_since(began) })?;
            }
        }
    }
    Ok(())
}

async fn attempt(
    socket: Socket,
    target: SocketAddr,
    (begun, deadline): (Instant, Instant),
    answers: bool,
    request_bytes: Option<u16>,
) -> Outcome {
    match connect(socket, target, deadline).await {
        Ok(stream) => {
            let mut outcome = Outcome { begun, handshake: Ok(clock::now()), backend: None };
            if answers || request_bytes.is_some() {
                outcome.backend =
                    timeout_at(deadline.into(), ask(stream, &request(request_bytes))).await.ok().flatten();
            }
            if request_bytes.is_some() && outcome.backend.is_none() {
                outcome.handshake = Err("no answer".to_owned());
            }
            outcome
        }
        // A reset that a connect ends with came after the SYN-ACK; one in answer to the SYN is a refusal (RFC 9293,
        // 3.10.7.3). The handshake was complete, and what breaks the connection then is not the announcement: when the
        // address has moved meanwhile, it is conntrack on the new node.
        Err(error) if error.kind() == ErrorKind::ConnectionReset && request_bytes.is_none() => {
            Outcome { begun, handshake: Ok(clock::now()), backend: None }
        }
        Err(error) if error.kind() == ErrorKind::TimedOut => {
            Outcome { begun, handshake: Err("timeout".to_owned()), backend: None }
        }
        Err(error) => Outcome { begun, handshake: Err(error.kind().to_string()), backend: None },
    }
}

/// An HTTP request, which a header pads to `bytes`.
fn request(bytes: Option<u16>) -> String {
    let Some(bytes) = bytes else { return format!("{REQUEST_LINE}\r\n") };
    let head = format!("{REQUEST_LINE}X-Padding: ");
    format!("{head:x<width$}\r\n\r\n", width = usize::from(bytes.saturating_sub(4)))
}

/// The body of the backend's answer.
async fn ask(mut stream: TcpStream, request: &str) -> Option<String> {
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut answer = Vec::new();
    let limit = u64::try_from(ANSWER_LIMIT).unwrap_or(u64::MAX);
    (&mut stream).take(limit).read_to_end(&mut answer).await.ok()?;
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n")?;
    // An ingress controller answers also if its backend does not.
    (head.split(' ').nth(1) == Some("200")).then(|| body.trim().to_owned())
}
