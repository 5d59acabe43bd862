//! Speakers that a command asks: the one at the admin socket of this node, or those of a cluster through the API server, all at
//! once, by `ferrolb ... --output json` in their pods.
//!
//! Each request has a deadline, so a node that does not answer loses only its own row.

mod down_nodes;
mod exec;
mod pods;

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use down_nodes::DownNodePoller;
pub(crate) use exec::{ExecError, MAX_ANSWER, Relay, exec, exec_program, follow};
use ferrolb_source::kubernetes;
use ferrolb_speaker::admin::{Direction, DownNodes, Request};
use futures::StreamExt;
use futures::future::{Either, select};
use kube::Client;
pub(crate) use pods::{COMPONENT, Speaker, controller_pods, find, is_ready, is_speaker, speaker, unavailable};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::admin_socket;
use crate::api_server::{ApiServerArgs, block_on};
use crate::output::{Failure, Format, Printer, table};

/// Maximum number of nodes that are asked at once: each takes a connection to the API server, and one from there to the kubelet.
pub(crate) const CONCURRENCY: usize = 32;
/// The default time for a node to answer.
pub(crate) const TIMEOUT_SECONDS: u64 = 15;

/// Options of commands that ask speakers through the API server.
#[derive(Debug, Clone, Args)]
pub struct SpeakerArgs {
    #[command(flatten)]
    pub(crate) api_server: ApiServerArgs,
    /// Ask the speaker of this node only.
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) node: Option<String>,
    /// Label selector of the speakers' pods [default: the chart's labels].
    #[arg(long, short = 'l', global = true, value_name = "LABELS")]
    pub(crate) selector: Option<String>,
    /// Time that each node has to answer, such as 5s or 1m; a bare number means seconds.
    #[arg(long, global = true, value_name = "DURATION", default_value_t = TIMEOUT_SECONDS, value_parser = seconds)]
    pub(crate) timeout: u64,
}

/// Options of the command line that select speakers, in addition to [`SpeakerArgs`].
#[derive(Debug, Clone)]
pub struct Invocation {
    /// Admin socket of the speaker of this node.
    pub socket: PathBuf,
    /// Whether `--socket` or its variable is given.
    pub socket_given: bool,
    /// Whether `--kubeconfig` is given on the command line.
    pub kubeconfig_given: bool,
    /// The namespace from the command line only: in a speaker's pod the environment always has one.
    pub namespace: Option<String>,
    /// Whether this is `kubectl ferrolb`.
    pub kubectl: bool,
}

/// The speakers that a command asks.
#[derive(Debug, Clone, Copy)]
pub enum Speakers<'a> {
    /// The speaker of this node, at its admin socket.
    Local(&'a Path),
    /// The speakers of a cluster, in one namespace or in any.
    Cluster(&'a SpeakerArgs, Option<&'a str>),
}

/// The answer of one speaker.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Answer<T = Value> {
    pub(crate) speaker: Speaker,
    pub(crate) result: Result<T, ExecError>,
}

/// Answers of all speakers that were asked, in order of node.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Answers<T = Value> {
    pub(crate) all: Vec<Answer<T>>,
    /// Whether the answers come from a cluster; then tables name the node of each row.
    pub(crate) cluster: bool,
    /// The nodes that other speakers consider down.
    pub(crate) down: DownNodes,
}

/// An [`Answer`] in JSON and YAML output.
#[derive(Serialize)]
pub(crate) struct AnswerLine<'a> {
    node: &'a str,
    namespace: &'a str,
    pod: &'a str,
    /// The faults of the whole cluster, in the first line of `status`. The output is a list, and so has no other place for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) faults: Option<Value>,
    /// The same for its remarks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remarks: Option<Value>,
    /// The other nodes, in the same line, if only some were asked.
    #[serde(skip_serializing_if = "Option::is_none", rename = "notAsked")]
    pub(crate) not_asked: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<&'a Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

/// The part of a response that names the speaker. Lists have none.
#[derive(Deserialize)]
struct Responder {
    node: String,
}

// === impl SpeakerArgs ===

impl SpeakerArgs {
    /// Time for each node to answer.
    pub(crate) fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    /// Whether every speaker of the cluster is asked.
    pub(crate) const fn selects_all(&self) -> bool {
        self.node.is_none() && self.selector.is_none()
    }

    /// A client of the API server, and the speakers that it knows, or the one of `--node`.
    pub(crate) async fn find(&self, namespace: Option<&str>) -> Result<(Client, Vec<Speaker>), Failure> {
        let client = self.api_server.client().await?;
        let all = find(&client, namespace, self.selector.as_deref()).await?;
        Ok((client, on_node(all, self.node.as_deref())?))
    }
}

/// Parses `--timeout`.
fn seconds(text: &str) -> Result<u64, String> {
    let duration = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => ferrolb_config::duration::parse(text).map_err(|error| error.to_string())?,
    };
    match duration.as_secs() {
        seconds @ 1..=600 if duration.subsec_nanos() == 0 => Ok(seconds),
        _ => Err("must be whole seconds, from 1s to 10m".to_owned()),
    }
}

/// The speakers on `node`; all where that is `None`.
fn on_node(all: Vec<Speaker>, node: Option<&str>) -> Result<Vec<Speaker>, Failure> {
    let Some(node) = node else { return Ok(all) };
    let (chosen, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|speaker| speaker.node == node);
    if chosen.is_empty() {
        let nodes: Vec<String> = others.into_iter().map(|speaker| speaker.node).collect();
        let nodes = nodes.join(", ");
        return Err(Failure::BadInput(format!("no speaker is on node {node:?}; speakers run on: {nodes}")));
    }
    Ok(chosen)
}

// === impl Speakers ===

impl<'a> Speakers<'a> {
    /// The speakers that the command line selects; by default the local one, on a node with an admin socket or in a pod.
    pub fn new(args: &'a SpeakerArgs, invocation: &'a Invocation) -> Self {
        let Invocation { socket, socket_given, kubeconfig_given, namespace, kubectl } = invocation;
        let cluster = *kubeconfig_given
            || args.api_server.context.is_some()
            || args.node.is_some()
            || args.selector.is_some()
            || namespace.is_some()
            || *kubectl;
        // A socket that cannot be inspected counts as existing. With neither socket nor kubeconfig, the error is about the socket.
        let local =
            || socket.try_exists().unwrap_or(true) || kubernetes::own_namespace().is_some() || !has_kubeconfig();
        if *socket_given || (!cluster && local()) {
            Self::Local(socket)
        } else {
            Self::Cluster(args, namespace.as_deref())
        }
    }

    /// Sends the request to each speaker.
    pub(crate) fn ask(self, request: &Request) -> Result<Answers, Failure> {
        match self {
            Self::Local(socket) => {
                let value = admin_socket::request(socket, request)?;
                let speaker = Speaker {
                    node: Responder::deserialize(&value).map_or_default(|responder| responder.node),
                    ..Speaker::default()
                };
                Ok(Answers {
                    all: vec![Answer { speaker, result: Ok(value) }],
                    cluster: false,
                    down: DownNodes::default(),
                })
            }
            Self::Cluster(args, namespace) => block_on(async {
                let client = args.api_server.client().await?;
                let speakers = find(&client, namespace, args.selector.as_deref()).await?;
                let poller = DownNodePoller::among(&speakers);
                let speakers = on_node(speakers, args.node.as_deref())?;

                let [request, down_nodes] = [request, &Request::DownNodes].map(command);
                let answers = pin!(ask_unless_down(&client, speakers, &request, args.timeout(), &poller));
                let verdicts = pin!(poller.poll(&client, &down_nodes, args.timeout()));
                let Either::Left((all, _)) = select(answers, verdicts).await;
                Ok(Answers { all, cluster: true, down: poller.down() })
            }),
        }
    }
}

/// Whether there is a kubeconfig where kubectl would look.
fn has_kubeconfig() -> bool {
    let named = std::env::var_os("KUBECONFIG").is_some_and(|paths| !paths.is_empty());
    named || std::env::home_dir().is_some_and(|home| home.join(".kube/config").exists())
}

/// The arguments with which `ferrolb` in a speaker's pod sends the same request and prints the response. Those of dumps depend on
/// more than the request: see [`DumpArgs`](crate::bgp::DumpArgs).
pub(crate) fn command(request: &Request) -> Vec<String> {
    let words: &[&str] = match request {
        Request::Status | Request::Overview { .. } => &["status"],
        Request::Moves => &["moves"],
        Request::WithheldRoutes { peer } => &["bgp", "routes", "--not-advertised", peer],
        Request::Members => &["members"],
        Request::DownNodes => &["down-nodes"],
        Request::KernelState => &["kernel-state"],
        Request::Layer2 => &["l2"],
        Request::Bgp => &["bgp", "summary"],
        Request::BgpRoutes { peer, direction: Direction::Advertised } => &["bgp", "routes", "--advertised", peer],
        Request::BgpRoutes { peer, direction: Direction::Received } => &["bgp", "routes", "--received", peer],
        Request::BgpDump { .. } | Request::BgpTables { .. } => &["bgp", "dump"],
        Request::BgpReset { peer, soft: false } => &["bgp", "reset", peer],
        Request::BgpReset { peer, soft: true } => &["bgp", "reset", "--soft", peer],
        Request::KernelRoutes => &["bgp", "fib"],
        Request::Drain { reset: false } => &["drain-status"],
        Request::Drain { reset: true } => &["drain-status", "--reset"],
        Request::Takeover => &["bgp", "takeover"],
        Request::ExplainRoute { destination } => &["explain-route", destination],
        Request::Explain { service } => &["explain", service],
    };
    words.iter().map(|&word| word.to_owned()).collect()
}

/// Runs the same command in the pod of each speaker.
pub(crate) async fn ask_each(
    client: &Client,
    speakers: Vec<Speaker>,
    command: &[String],
    timeout: Duration,
) -> Vec<Answer> {
    ask_unless_down(client, speakers, command, timeout, &DownNodePoller::default()).await
}

async fn ask_unless_down(
    client: &Client,
    speakers: Vec<Speaker>,
    command: &[String],
    timeout: Duration,
    poller: &DownNodePoller,
) -> Vec<Answer> {
    let ask = |speaker: Speaker| async move {
        let result = poller.unless_down(&speaker.node, exec(client, &speaker, command, timeout)).await;
        Answer { speaker, result }
    };
    let answers = futures::stream::iter(speakers).map(ask).buffer_unordered(CONCURRENCY);
    let mut answers: Vec<Answer> = answers.collect().await;
    answers.sort_by(|a, b| a.speaker.cmp(&b.speaker));
    answers
}

// === impl Answers ===

impl Answers {
    /// The answers as their type. An answer of another form counts as no answer.
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Answers<T> {
        let mut all = Vec::new();
        for Answer { speaker, result } in &self.all {
            let result = result.as_ref().map_err(Clone::clone).and_then(|value| Ok(T::deserialize(value)?));
            all.push(Answer { speaker: speaker.clone(), result });
        }
        Answers { all, cluster: self.cluster, down: self.down.clone() }
    }

    /// Prints the answers, and fails if a node did not answer. `view` makes the tables. JSON and YAML show the answers as they came, with
    /// the fields of later versions.
    pub(crate) fn print<T: DeserializeOwned>(
        &self,
        printer: Printer,
        view: impl FnOnce(&Answers<T>, Printer) -> String,
    ) -> Result<(), Failure> {
        if printer.format != Format::Table {
            if self.cluster {
                printer.print(&self.lines(), |_| String::new())?;
            } else if let Some((_, value)) = self.iter().next() {
                printer.print(value, |_| String::new())?;
            }
            return self.outcome();
        }

        let answers = self.parse();
        let outcome = answers.outcome();
        // If all nodes give the same refusal, the error states it once.
        if !matches!(outcome, Err(Failure::BadInput(_))) {
            printer.print(&(), |printer| view(&answers, printer) + &answers.failures(printer))?;
        }
        outcome
    }

    /// The answers of a cluster for JSON and YAML output.
    pub(crate) fn lines(&self) -> Vec<AnswerLine<'_>> {
        let lines = self.all.iter().map(|Answer { speaker, result }| AnswerLine {
            node: &speaker.node,
            namespace: &speaker.namespace,
            pod: &speaker.pod,
            faults: None,
            remarks: None,
            not_asked: None,
            answer: result.as_ref().ok(),
            error: result.as_ref().err().map(ExecError::message),
        });
        lines.collect()
    }
}

impl<T> Answers<T> {
    /// The answers of speakers of a cluster.
    pub(crate) fn of_cluster(all: Vec<Answer<T>>) -> Self {
        Self { all, cluster: true, down: DownNodes::default() }
    }

    /// Each node that answered, with its answer.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.all.iter().filter_map(|answer| Some((answer.speaker.name(), answer.result.as_ref().ok()?)))
    }

    /// The elements of one list of every answer, each with its node.
    pub(crate) fn rows<'a, R: 'a>(&'a self, list: fn(&T) -> &[R]) -> impl Iterator<Item = (&'a str, &'a R)> {
        self.iter().flat_map(move |(node, answer)| list(answer).iter().map(move |row| (node, row)))
    }

    /// A table with the rows of every node; in a cluster the first column is the node. `None` if there are no rows.
    pub(crate) fn table<'t, R: 't>(
        &self,
        headings: &[&str],
        rows: impl IntoIterator<Item = (&'t str, &'t R)>,
        cells: impl Fn(&R) -> Vec<String>,
    ) -> Option<String> {
        let node = |node: &str| self.cluster.then(|| node.to_owned());
        let rows: Vec<Vec<String>> =
            rows.into_iter().map(|(name, row)| node(name).into_iter().chain(cells(row)).collect()).collect();
        let headings: Vec<&str> = self.cluster.then_some("NODE").into_iter().chain(headings.iter().copied()).collect();
        (!rows.is_empty()).then(|| table(&headings, &rows))
    }

    /// A table of the nodes that did not answer; empty where all did.
    pub(crate) fn failures(&self, printer: Printer) -> String {
        let row = |answer: &Answer<T>| {
            let error = answer.result.as_ref().err()?;
            Some(vec![answer.speaker.name().to_owned(), printer.mark(false, error.message())])
        };
        let rows: Vec<_> = self.all.iter().filter_map(row).collect();
        if rows.is_empty() { String::new() } else { "\n".to_owned() + &table(&["NODE", "NO ANSWER"], &rows) }
    }

    /// The result of the command: bad input if every speaker refuses the request, a failure if a node did not answer, else success. Some
    /// refusals are no error, since only some nodes may have a BGP peer.
    pub(crate) fn outcome(&self) -> Result<(), Failure> {
        let errors: Vec<&ExecError> = self.all.iter().filter_map(|answer| answer.result.as_ref().err()).collect();
        let refused = errors.len() == self.all.len() && errors.iter().all(|e| matches!(e, ExecError::Refused(_)));
        let failed = errors.iter().filter(|error| matches!(error, ExecError::Failed(_))).count();
        match errors.first() {
            Some(first) if refused => Err(Failure::BadInput(first.message().to_owned())),
            Some(_) if failed > 0 => {
                Err(Failure::Failed(format!("{failed} of {} nodes did not answer", self.all.len())))
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Answers of the speakers of a cluster.
    pub(crate) fn cluster<T: DeserializeOwned, const N: usize>(
        answers: [(&str, Result<Value, ExecError>); N],
    ) -> Answers<T> {
        let answer = |(node, result): (&str, _)| {
            let (namespace, pod) = ("lb".to_owned(), format!("speaker-{node}"));
            Answer { speaker: Speaker { node: node.to_owned(), namespace, pod, ..Speaker::default() }, result }
        };
        Answers::of_cluster(answers.map(answer).into()).parse()
    }

    /// Rows of a text with one space between words.
    pub(crate) fn rows(text: &str) -> Vec<String> {
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    #[test]
    fn a_node_that_does_not_answer_fails_the_command_and_an_unknown_service_is_bad_input() {
        let cluster = cluster::<Value, 2>;
        let failed = || Err(ExecError::Failed("no answer within 1 s".to_owned()));
        let refused = || Err(ExecError::Refused("there is no service a/b".to_owned()));
        assert!(cluster([("a", Ok(Value::Null)), ("b", Ok(Value::Null))]).outcome().is_ok());
        let one = cluster([("a", Ok(Value::Null)), ("b", failed())]).outcome().unwrap_err();
        assert_eq!((one.code(), one.to_string().as_str()), (1, "1 of 2 nodes did not answer"));
        assert!(cluster([("a", Ok(Value::Null)), ("b", refused())]).outcome().is_ok(), "b has no such peer");
        assert_eq!(cluster([("a", refused()), ("b", refused())]).outcome().unwrap_err().code(), 2);
        assert_eq!(cluster([("a", refused()), ("b", failed())]).outcome().unwrap_err().code(), 1);
    }

    #[test]
    fn an_answer_of_another_form_is_no_answer() {
        let answers: Answers<u8> = cluster([("a", Ok(Value::from(1))), ("b", Ok(Value::from("one")))]);
        assert_eq!(answers.outcome().unwrap_err().to_string(), "1 of 2 nodes did not answer");
    }

    #[test]
    fn a_node_without_a_speaker_is_refused_with_the_nodes_that_have_one() {
        let speakers = || {
            cluster::<Value, 2>([("a", Ok(Value::Null)), ("b", Ok(Value::Null))])
                .all
                .into_iter()
                .map(|a| a.speaker)
                .collect()
        };
        assert_eq!(on_node(speakers(), None).unwrap().len(), 2);
        assert_eq!(on_node(speakers(), Some("b")).unwrap()[0].node, "b");
        let missing = on_node(speakers(), Some("c")).unwrap_err();
        assert_eq!(missing.to_string(), "no speaker is on node \"c\"; speakers run on: a, b");
    }
}
