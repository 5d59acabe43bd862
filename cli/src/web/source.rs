//! The speakers that the page shows.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferrolb_speaker::admin::{DownNodes, Request, Status};
use kube::Client;

use super::link::Link;
use crate::bundle::SavedBundle;
use crate::checks::Checks;
use crate::output::Failure;
use crate::pending::PendingReasons;
use crate::speakers::{SpeakerArgs, Speakers, find};

/// The place where speakers are found.
pub(super) enum Source {
    Cluster {
        client: Client,
        args: SpeakerArgs,
        namespace: String,
    },
    Host {
        node: String,
        socket: PathBuf,
    },
    /// A directory with the admin sockets of all nodes, each as `NODE.sock`.
    Directory(PathBuf),
    Bundle(Arc<SavedBundle>),
}

impl Source {
    pub(super) async fn of(speakers: Speakers<'_>) -> Result<Self, Failure> {
        match speakers {
            Speakers::Local(path) if path.is_dir() => Ok(Self::Directory(path.to_owned())),
            Speakers::Local(socket) => {
                let answers = speakers.ask(&Request::Status)?.parse::<Status>();
                answers.outcome()?;
                Ok(Self::Host { node: answers.iter().map(|(node, _)| node).collect(), socket: socket.to_owned() })
            }
            Speakers::Cluster(args, namespace) => {
                let (client, found) = args.find(namespace).await?;
                let namespace = found.first().map_or_default(|speaker| speaker.namespace.clone());
                Ok(Self::Cluster { client, args: args.clone(), namespace })
            }
        }
    }

    /// The source in the header of the page.
    pub(super) fn title(&self) -> String {
        match self {
            Self::Cluster { args, namespace, .. } => match &args.api_server.context {
                Some(context) => format!("context {context}, namespace {namespace}"),
                None => format!("namespace {namespace}"),
            },
            Self::Host { node, .. } => format!("as {node} sees it"),
            Self::Directory(path) => path.display().to_string(),
            Self::Bundle(_) => "support bundle".to_owned(),
        }
    }

    /// Whether every speaker is asked.
    pub(super) fn is_whole(&self) -> bool {
        match self {
            Self::Cluster { args, .. } => args.selects_all(),
            Self::Host { .. } => false,
            Self::Directory(_) => true,
            Self::Bundle(bundle) => bundle.is_of_cluster(),
        }
    }

    /// The speakers by name of their node.
    pub(super) async fn links(&self) -> Result<BTreeMap<String, Link>, Failure> {
        let mut links = BTreeMap::new();
        match self {
            Self::Cluster { client, args, namespace } => {
                let mut speakers = find(client, Some(namespace), args.selector.as_deref()).await?;
                speakers.retain(|speaker| args.node.as_ref().is_none_or(|node| *node == speaker.node));
                // Of two pods on a node, the one that runs is inserted last.
                speakers.sort_by_key(|speaker| speaker.unavailable.is_none());
                for speaker in speakers {
                    let name = speaker.name().to_owned();
                    links.insert(
                        name,
                        Link::Pod { client: client.clone(), speaker: speaker.into(), relay: Box::default() },
                    );
                }
            }
            Self::Host { node, socket } => drop(links.insert(node.clone(), Link::Socket(socket.clone()))),
            Self::Directory(path) => {
                links.extend(sockets(path)?.into_iter().map(|(node, socket)| (node, Link::Socket(socket))));
            }
            Self::Bundle(bundle) => {
                for (node, folder) in bundle.nodes() {
                    links.insert(node, Link::Bundle { bundle: Arc::clone(bundle), folder });
                }
            }
        }
        Ok(links)
    }

    /// Makes the checks, and blocks meanwhile. `reporter` is a node that reports Services without an address.
    pub(super) fn checks(&self, reporter: Option<&str>, down: &DownNodes) -> Checks {
        let local = |socket: &Path| PendingReasons::read(Speakers::Local(socket));
        let pending = match self {
            Self::Bundle(bundle) => return bundle.checks(),
            Self::Cluster { args, namespace, .. } => {
                let pending = reporter.map(|_| PendingReasons::read(Speakers::Cluster(args, None)));
                return Checks { pending, ..Checks::of_api_server(args, namespace, down) };
            }
            Self::Host { socket, .. } => reporter.map(|_| local(socket)),
            Self::Directory(path) => reporter.map(|node| local(&path.join(format!("{node}.sock")))),
        };
        Checks { pending, ..Checks::default() }
    }
}

fn sockets(directory: &Path) -> Result<BTreeMap<String, PathBuf>, Failure> {
    let failed = |why: String| Failure::Failed(format!("--socket {}: {why}", directory.display()));
    let mut sockets = BTreeMap::new();
    for entry in directory.read_dir().map_err(|error| failed(error.to_string()))?.flatten() {
        if let Some(node) = entry.file_name().to_string_lossy().strip_suffix(".sock") {
            sockets.insert(node.to_owned(), entry.path());
        }
    }
    if sockets.is_empty() { Err(failed("the directory has no socket named NODE.sock".to_owned())) } else { Ok(sockets) }
}
