//! Runs `ferrolb` in a speaker's pod through `pods/exec`, with limits on time and size.

use std::pin::pin;
use std::time::Duration;

use futures::future::{BoxFuture, Either, join, select};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Status;
use kube::Client;
use kube::api::{Api, AttachParams, AttachedProcess};
use serde_json::Value;
use tokio::io::{
    AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, SimplexStream, WriteHalf,
};

use super::pods::Speaker;
use crate::api_server::{failed_to, with_causes};

/// Longest answer in octets; the status of a node with 100,000 Services is below it.
pub(crate) const MAX_ANSWER: u64 = 64 << 20;
/// Longest error message in octets.
const MAX_MESSAGE: u64 = 16 << 10;
/// Size of the buffer between the connection and the reader, in octets.
const BUFFER: usize = 64 << 10;
/// Time for the kubelet of a node that is not ready to accept a command.
const NOT_READY_TIMEOUT: Duration = Duration::from_secs(2);
/// Exit code of `ferrolb` for a request that the speaker refuses, such as one about an unknown Service.
const BAD_INPUT: &str = "2";

/// Reason why a speaker did not answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ExecError {
    /// The speaker refuses the request.
    Refused(String),
    /// The command could not be run, or failed.
    Failed(String),
}

/// A running `ferrolb relay` in a speaker's pod.
pub(crate) struct Relay {
    process: AttachedProcess,
    requests: WriteHalf<SimplexStream>,
    responses: BufReader<ReadHalf<SimplexStream>>,
    ended: BoxFuture<'static, Option<Status>>,
}

// === impl Relay ===

impl Relay {
    pub(crate) async fn open(client: &Client, speaker: &Speaker) -> Result<Self, ExecError> {
        if let Some(reason) = &speaker.unavailable {
            return Err(ExecError::Failed(reason.clone()));
        }
        let command = ["relay".to_owned()];
        let params = AttachParams::default().stdin(true).max_stderr_buf_size(BUFFER);
        let mut process = start(client, speaker, &ferrolb(speaker, &command), params).await?;
        let (Some(requests), Some(responses)) = (process.stdin(), process.stdout()) else {
            return Err(ExecError::Failed("the API server has opened no streams".to_owned()));
        };
        let ended = Box::pin(wait_for_status(process.take_status()));
        Ok(Self { process, requests, responses: BufReader::new(responses), ended })
    }

    /// Sends a line and returns the next line, with the relay for further use.
    pub(crate) async fn exchange(mut self, request: &str) -> Result<(Self, String), ExecError> {
        let mut line = String::new();
        let exchange = async {
            self.requests.write_all(request.as_bytes()).await?;
            (&mut self.responses).take(MAX_ANSWER).read_line(&mut line).await
        };
        let ended = match select(pin!(exchange), &mut self.ended).await {
            Either::Left(_) => None,
            Either::Right((status, _)) => Some(status),
        };
        let status = match ended {
            None if line.ends_with('\n') => return Ok((self, line)),
            None if !line.is_empty() => return Err(ExecError::incomplete(&line)),
            None => self.ended.await,
            Some(status) => status,
        };

        let stderr = self.process.stderr();
        let status = exit_status(status, self.process, "answer").await?;
        succeeded(&status, &read_limited(stderr, MAX_MESSAGE).await)?;
        Err(ExecError::incomplete(&line))
    }
}

// === impl ExecError ===

impl From<serde_json::Error> for ExecError {
    fn from(error: serde_json::Error) -> Self {
        Self::Failed(format!("cannot parse its answer: {error}"))
    }
}

impl ExecError {
    pub(crate) fn timed_out(timeout: Duration) -> Self {
        Self::Failed(format!("no answer within {} s", timeout.as_secs()))
    }

    /// The error for a line without its end.
    pub(crate) fn incomplete(line: &str) -> Self {
        if line.len() as u64 >= MAX_ANSWER {
            return Self::Failed(format!("its answer is longer than {} MiB", MAX_ANSWER >> 20));
        }
        Self::Failed("the connection ended before the answer".to_owned())
    }

    /// The message.
    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Refused(message) | Self::Failed(message) => message,
        }
    }
}

/// Runs a command (`status`, or `explain default/web`) in the pod of a speaker and returns its output.
pub(crate) async fn exec(
    client: &Client,
    speaker: &Speaker,
    command: &[String],
    timeout: Duration,
) -> Result<Value, ExecError> {
    let (status, answer, stderr) = run_within(client, speaker, &ferrolb(speaker, command), timeout).await?;
    parse(&status, &answer, &stderr)
}

/// Runs any program in the container that `target` names, and returns its output.
pub(crate) async fn exec_program(
    client: &Client,
    target: &Speaker,
    command: &[&str],
    timeout: Duration,
) -> Result<String, ExecError> {
    let (status, answer, stderr) = run_within(client, target, command, timeout).await?;
    succeeded(&status, &stderr)?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// The exit status of a command, its standard output and its standard error.
type Output = (Status, Vec<u8>, Vec<u8>);

/// The command line that asks a speaker in its pod.
fn ferrolb<'a>(speaker: &'a Speaker, command: &'a [String]) -> Vec<&'a str> {
    let socket = speaker.socket.iter().flat_map(|socket| ["--socket", socket]);
    let words = command.iter().map(String::as_str).chain(["--output", "json"]).chain(socket);
    std::iter::once("ferrolb").chain(words).collect()
}

async fn run_within(
    client: &Client,
    speaker: &Speaker,
    command: &[&str],
    timeout: Duration,
) -> Result<Output, ExecError> {
    if let Some(reason) = &speaker.unavailable {
        return Err(ExecError::Failed(reason.clone()));
    }
    let answer = tokio::time::timeout(timeout, run(client, speaker, command)).await;
    answer.unwrap_or_else(|_elapsed| Err(ExecError::timed_out(timeout)))
}

async fn run(client: &Client, speaker: &Speaker, command: &[&str]) -> Result<Output, ExecError> {
    let mut process = start(client, speaker, command, AttachParams::default()).await?;
    let status = process.take_status();
    let (stdout, stderr) = (process.stdout(), process.stderr());
    // Both at once: a stream that is not read blocks the other.
    let outputs = pin!(join(read_limited(stdout, MAX_ANSWER), read_limited(stderr, MAX_MESSAGE)));
    let ended = pin!(wait_for_status(status));
    // kube does not close the output streams of a broken connection.
    let ((answer, stderr), status) = match select(outputs, ended).await {
        Either::Left((outputs, ended)) => (outputs, ended.await),
        Either::Right((Some(status), outputs)) => (outputs.await, Some(status)),
        Either::Right((None, _)) => ((Vec::new(), Vec::new()), None),
    };
    let status = exit_status(status, process, "answer").await?;
    Ok((status, answer, stderr))
}

/// Runs a command that prints lines until it ends, and passes each to `on_line` while that returns `true`. `timeout` applies to the
/// connection. The command's standard input closes with this process: that is its only sign that the client is gone.
pub(crate) async fn follow<F: Future<Output = bool>>(
    client: &Client,
    speaker: &Speaker,
    command: &[String],
    timeout: Duration,
    mut on_line: impl FnMut(String) -> F,
) -> Result<(), ExecError> {
    if let Some(reason) = &speaker.unavailable {
        return Err(ExecError::Failed(reason.clone()));
    }
    let params = AttachParams::default().stdin(true);
    let started = tokio::time::timeout(timeout, start(client, speaker, &ferrolb(speaker, command), params)).await;
    let mut process = started.unwrap_or_else(|_elapsed| Err(ExecError::timed_out(timeout)))?;
    let _open = process.stdin();
    let status = process.take_status();
    let (stdout, stderr) = (process.stdout(), process.stderr());
    let lines = async {
        let Some(stdout) = stdout else { return true };
        let mut lines = BufReader::new(stdout).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            if !on_line(line).await {
                return false;
            }
        }
        true
    };
    let outputs = pin!(join(lines, read_limited(stderr, MAX_MESSAGE)));
    let ended = pin!(wait_for_status(status));
    let ((more, stderr), status) = match select(outputs, ended).await {
        Either::Left(((false, _), _)) => return Ok(()),
        Either::Left((outputs, ended)) => (outputs, ended.await),
        Either::Right((Some(status), outputs)) => (outputs.await, Some(status)),
        Either::Right((None, _)) => ((true, Vec::new()), None),
    };
    if !more {
        return Ok(());
    }
    succeeded(&exit_status(status, process, "end").await?, &stderr)
}

/// Starts the command in the speaker's pod.
async fn start(
    client: &Client,
    speaker: &Speaker,
    command: &[&str],
    params: AttachParams,
) -> Result<AttachedProcess, ExecError> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), &speaker.namespace);
    let params =
        AttachParams { container: Some(speaker.container.clone()), max_stdout_buf_size: Some(BUFFER), ..params };
    let failed = |error: kube::Error| ExecError::Failed(refusal(&error));
    let started = pods.exec(&speaker.pod, command.to_vec(), &params);
    if !speaker.node_not_ready {
        return started.await.map_err(failed);
    }

    // A node whose network plugin fails is not ready either, and its kubelet answers.
    match tokio::time::timeout(NOT_READY_TIMEOUT, started).await {
        Ok(Ok(process)) => Ok(process),
        Ok(Err(error)) => Err(ExecError::Failed(format!("the node is not ready: {}", refusal(&error)))),
        Err(_elapsed) => Err(ExecError::Failed("the node is not ready, and its kubelet does not answer".to_owned())),
    }
}

async fn wait_for_status(status: Option<impl Future<Output = Option<Status>>>) -> Option<Status> {
    match status {
        Some(status) => status.await,
        None => None,
    }
}

/// Exit status of the command, or why it is not known.
async fn exit_status(status: Option<Status>, process: AttachedProcess, before: &str) -> Result<Status, ExecError> {
    if let Some(status) = status {
        return Ok(status);
    }
    let why = process.join().await.err().map_or_default(|error| format!(": {}", with_causes(&error)));
    Err(ExecError::Failed(format!("the connection ended before the {before}{why}")))
}

/// Reason why a connection failed, with the message of the API server if there is one.
fn refusal(error: &kube::Error) -> String {
    let (code, message) = if let kube::Error::Api(status) = error {
        (status.code, status.message.trim())
    } else if let kube::Error::UpgradeConnection(kube::client::UpgradeConnectionError::ProtocolSwitch(code)) = error {
        (code.as_u16(), "")
    } else {
        return failed_to("exec in its pod", error);
    };
    let reason = match code {
        401 | 403 => "may not exec in its pod; the permissions to get and create pods/exec are needed".to_owned(),
        404 => "its pod or node is gone".to_owned(),
        500..=599 => format!("the API server cannot reach its kubelet ({code})"),
        _ => format!("the API server refuses to exec in its pod ({code})"),
    };
    if message.is_empty() { reason } else { format!("{reason}: {message}") }
}

/// Reads to the end or the limit. Errors are ignored: the exit status reports them.
async fn read_limited(stream: Option<impl AsyncRead + Unpin>, limit: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(stream) = stream {
        let mut bounded = stream.take(limit);
        drop(bounded.read_to_end(&mut bytes).await);
        // Drain the rest, so that it does not block the other streams.
        let mut rest = bounded.into_inner();
        drop(tokio::io::copy(&mut rest, &mut tokio::io::sink()).await);
    }
    bytes
}

fn parse(status: &Status, answer: &[u8], stderr: &[u8]) -> Result<Value, ExecError> {
    succeeded(status, stderr)?;
    Ok(serde_json::from_slice(answer)?)
}

/// Checks the exit status of the command.
fn succeeded(status: &Status, stderr: &[u8]) -> Result<(), ExecError> {
    let stderr = String::from_utf8_lossy(stderr);
    let stderr = stderr.trim().strip_prefix("ferrolb: ").unwrap_or(stderr.trim());
    if status.status.as_deref() != Some("Success") {
        let causes = status.details.iter().flat_map(|details| details.causes.iter().flatten());
        let mut codes = causes.filter(|cause| cause.reason.as_deref() == Some("ExitCode"));
        let refused = codes.any(|cause| cause.message.as_deref() == Some(BAD_INPUT));
        let message = match (stderr, status.message.as_deref()) {
            ("", Some(message)) => message.to_owned(),
            ("", None) => "the command failed without an error message".to_owned(),
            (stderr, _) => stderr.to_owned(),
        };
        return Err(if refused { ExecError::Refused(message) } else { ExecError::Failed(message) });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ended(status: Value, answer: &str, message: &str) -> Result<Value, ExecError> {
        let status = serde_json::from_value(status).unwrap();
        parse(&status, answer.as_bytes(), message.as_bytes())
    }

    fn exit(code: &str) -> Value {
        json!({
            "status": "Failure", "reason": "NonZeroExitCode", "message": "command terminated with non-zero exit code",
            "details": {"causes": [{"reason": "ExitCode", "message": code}]},
        })
    }

    #[test]
    fn an_answer_counts_when_the_command_succeeded() {
        assert_eq!(ended(json!({"status": "Success"}), "{\"a\":1}", ""), Ok(json!({"a": 1})));
        let cut = ended(json!({"status": "Success"}), "{\"a\":", "").unwrap_err();
        assert!(cut.message().starts_with("cannot parse its answer"), "{cut:?}");
    }

    #[test]
    fn a_command_that_failed_says_why_in_its_own_words() {
        let unknown = ended(exit("2"), "", "ferrolb: there is no service default/none\n");
        assert_eq!(unknown, Err(ExecError::Refused("there is no service default/none".to_owned())));
        let failed = ended(exit("1"), "", "ferrolb: no speaker listens\n");
        assert_eq!(failed, Err(ExecError::Failed("no speaker listens".to_owned())));
        let silent = ended(exit("137"), "", "");
        assert_eq!(silent, Err(ExecError::Failed("command terminated with non-zero exit code".to_owned())));
    }
}
