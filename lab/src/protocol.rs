//! The control protocol of a lab: one JSON object a line.
//!
//! * Control socket (abstract unix socket, in the network namespace of `lab up`): one connection, one
//!   [`Request`], one [`Reply`].
//! * Between `lab up` and its supervisor: [`Setup`] in, [`Event`]s out. `lab up --managed` hands the events on.

use std::convert::Infallible;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use ferrolb_config::duration;
use serde::{Deserialize, Serialize};

use crate::binaries::Binaries;
use crate::cluster;
use crate::defect::Defect;
use crate::layout::{Family, Host, Layout, Mac, RouteMode};
use crate::options::Options;

/// Settings that `lab up` sends to its supervisor once.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Setup {
    /// Name of the lab.
    pub(crate) name: String,
    /// Options of the lab.
    pub(crate) options: Options,
    /// The folder with etcd, kube-apiserver and kubectl; none for a lab on a directory of manifests.
    pub(crate) kubernetes: Option<PathBuf>,
    /// A whole Kubernetes on the hosts; none for a lab with daemons of its own.
    pub(crate) cluster: Option<cluster::Setup>,
    /// MetalLB's speaker, which runs in the place of ferrolb's; none for a lab with ferrolb's speakers.
    pub(crate) metallb_speaker: Option<PathBuf>,
    /// The binary `lab`.
    pub(crate) lab: PathBuf,
    /// The daemons to run; none for a lab without them.
    pub(crate) binaries: Option<Binaries>,
    /// Process id of `lab up`.
    pub(crate) holder_pid: u32,
}

impl Setup {
    /// Whether the control plane and the nodes are containers of kind.
    pub(crate) fn is_on_kind(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.kind.is_some())
    }
}

/// A request to a running lab.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(crate) enum Request {
    /// Get the state of the lab.
    State,
    /// Get the first process of the lab, whose namespaces lead to a place.
    Enter { place: String },
    /// Write a manifest.
    Apply { name: String, text: String },
    /// Remove a manifest.
    Remove { name: String },
    /// Read a file of the manifest directory.
    Read { path: String },
    /// Get a path of the API server.
    Get { path: String },
    /// Read what a process wrote.
    Logs { name: String },
    /// Choose the nodes that have ready endpoints of the default service.
    EndpointsOn { nodes: Vec<String> },
    /// Turn the stand-in for a network plugin on or off.
    NetworkPlugin { enabled: bool },
    /// Start a new machine for a cluster's spare node.
    AddSpareNode,
    /// Remove the spare node's machine.
    RemoveSpareNode,
    /// Inject or repair a fault.
    Fault(Fault),
    /// The client's neighbour entry for an address.
    ClientArp { address: IpAddr },
    /// Asks for the host that answers ARP for an address.
    Owner { address: IpAddr },
    /// The addresses that every node's speaker announces.
    Announcements,
    /// End the lab.
    Down,
}

/// A fault of a running lab, or its repair: the verbs of the command line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, clap::Subcommand)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// Crash a node: link down, every process on it killed.
    Kill {
        /// The node.
        node: String,
    },
    /// Repair all faults of a node: cable, link, drain, processes; without a node, all faults of the lab.
    Heal {
        /// The node; all when not given, and partition and loss end too.
        node: Option<String>,
    },
    /// Let a node half-die while its speaker runs.
    Impair {
        /// The node.
        node: String,
        /// The defect.
        defect: Defect,
    },
    /// End a node's speaker with SIGTERM and wait until it has ended.
    Stop {
        /// The node.
        node: String,
    },
    /// Start a node's speaker again.
    Start {
        /// The node.
        node: String,
    },
    /// Stop and start one speaker after the other, each after the one before it is a member again: a rolling update.
    Rolling,
    /// Cordon a node and taint it with NoExecute.
    Drain {
        /// The node.
        node: String,
    },
    /// Uncordon a node and remove its taint.
    Undrain {
        /// The node.
        node: String,
    },
    /// Freeze a node's speaker (SIGSTOP).
    Pause {
        /// The node.
        node: String,
        /// Resume the speaker after this time; default: not before `resume`.
        #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse)]
        duration: Option<Duration>,
    },
    /// Resume a paused speaker (SIGCONT).
    Resume {
        /// The node.
        node: String,
    },
    /// Drop every frame on a host's cable, both ways, while its carrier stays.
    Cut {
        /// The host.
        host: String,
    },
    /// Let the frames on a host's cable through again.
    Uncut {
        /// The host.
        host: String,
    },
    /// Drop every frame between groups of hosts: `partition node-1,client|node-2,gateway`; without groups, end it.
    Partition {
        /// Names separated by commas, groups by `|`; `switch` is the API server. A host in no group reaches all.
        #[arg(default_value = "")]
        groups: Groups,
    },
    /// Drop a percentage of all frames, or of those on one host's cable; 0 ends the loss.
    Loss {
        /// Percentage of frames to drop.
        #[arg(value_parser = clap::value_parser!(u8).range(0..=100))]
        percent: u8,
        /// The host.
        host: Option<String>,
    },
    /// Take a host's carrier away, or give it back.
    Carrier {
        /// The host.
        host: String,
        /// The desired state.
        carrier: Carrier,
    },
    /// Give a node's interface another name; it is down for that moment.
    Rename {
        /// The node.
        node: String,
        /// The new name.
        interface: String,
    },
    /// Give a node's interface another hardware address.
    Mac {
        /// The node.
        node: String,
        /// The new address: 02:00:00:00:01:03.
        mac: Mac,
    },
    /// Crash a node, delete its Node, and boot a node with a new name in its place. Commands keep using the host's name.
    Replace {
        /// The node.
        node: String,
        /// Give the new node other addresses on the LAN.
        #[arg(long)]
        new_address: bool,
    },
    /// Kill the controller with SIGKILL and start it again.
    RestartController,
}

/// Groups of hosts, written `a,b|c`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Groups(pub Vec<Vec<String>>);

impl FromStr for Groups {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        let names = |group: &str| -> Vec<String> {
            group.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
        };
        Ok(Self(text.split('|').map(names).filter(|group| !group.is_empty()).collect()))
    }
}

/// The answer to a [`Request`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "kebab-case")]
pub(crate) enum Reply {
    /// The request succeeded and has no result.
    Done,
    /// Reply to [`Request::State`].
    State { state: Box<State> },
    /// Reply to [`Request::Enter`].
    Pid { pid: u32 },
    /// Contents of a file, or the body of a response; none when the file is not there.
    Text { text: Option<String> },
    /// Reply to [`Request::ClientArp`] and [`Request::Owner`].
    Mac { mac: Option<Mac> },
    /// Reply to [`Request::Announcements`].
    Announcements { announcements: Vec<Announcements> },
    /// Reply to [`Fault::Stop`].
    Exited { exit: Exit },
    /// The request was refused.
    Refused { reason: String },
}

/// Whether a cable is plugged in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Carrier {
    /// The interface has a carrier.
    Up,
    /// The interface has no carrier.
    Down,
}

/// Result of stopping a process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The exit status, as text.
    pub status: String,
    /// The exit code; `None` when a signal ended the process.
    pub code: Option<i32>,
    /// Time from the signal to the exit.
    pub took: Duration,
}

/// The state of a lab: hosts, processes and Services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// Name of the lab.
    pub name: String,
    /// Process id of `lab up`, which holds the lab.
    pub holder_pid: u32,
    /// Process id of the lab's first process, as seen from outside; its namespaces are the lab's.
    pub init_pid: u32,
    /// Address families of hosts, pods and the first service.
    #[serde(default)]
    pub family: Family,
    /// How nodes learn the routes to the pods of others.
    #[serde(default)]
    pub learned_routes: Option<RouteMode>,
    /// The routed network of the nodes.
    #[serde(default)]
    pub fabric: Option<crate::layout::Fabric>,
    /// The hosts.
    pub hosts: Vec<HostState>,
    /// The processes that the lab runs, in order of their names.
    pub processes: Vec<ProcessState>,
    /// Address of the API server, in a lab that has one.
    #[serde(default)]
    pub api_server: Option<SocketAddr>,
    /// The services of type LoadBalancer.
    pub services: Vec<ServiceState>,
}

/// A host and whether it is connected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostState {
    /// The host, with the hardware address that it has now.
    pub host: Host,
    /// Whether the host's port at the switch is up.
    pub link_up: bool,
    /// The host's current faults, as text: `cut off`, `drained`, `loses 5 %`.
    #[serde(default)]
    pub faults: Vec<String>,
}

impl HostState {
    /// Whether the host has its carrier and is not cut off.
    pub(crate) fn is_connected(&self) -> bool {
        self.link_up && !self.faults.iter().any(|fault| fault == "cut off" || fault.starts_with("impaired"))
    }
}

/// A process that the lab runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessState {
    /// `speaker-node-1`, `backend-node-1`, `controller`.
    pub name: String,
    /// The host that the process runs on.
    pub place: String,
    /// Process id inside the lab; none when it does not run.
    pub pid: Option<u32>,
    /// `running`, `paused`, or how it ended.
    pub phase: String,
}

/// A service of type LoadBalancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceState {
    /// `namespace/name`.
    pub name: String,
    /// The addresses in the Service's status.
    pub addresses: Vec<IpAddr>,
    /// The Service's ports.
    pub ports: Vec<u16>,
    /// The Service's ready endpoints.
    pub endpoints: Vec<SocketAddr>,
}

/// The addresses that a node's speaker announces, by its own status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcements {
    pub(crate) node: String,
    /// The addresses, or why nothing is known.
    pub(crate) addresses: Result<Vec<IpAddr>, String>,
}

/// An event in a lab.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// A step of the start began.
    Progress {
        /// The step.
        text: String,
    },
    /// The lab is up: every process was started.
    Ready {
        /// The lab's hosts.
        layout: Layout,
    },
    /// A process was started.
    Started {
        /// Name of the process.
        process: String,
        /// Process ID inside the lab.
        pid: u32,
    },
    /// A process ended.
    Ended {
        /// Name of the process.
        process: String,
        /// Exit code or signal, in words.
        status: String,
        /// Whether the lab had stopped it.
        asked: bool,
    },
    /// The addresses of a service changed.
    Addresses {
        /// `namespace/name`.
        service: String,
        /// The Service's new addresses.
        addresses: Vec<IpAddr>,
    },
    /// A fault was injected or repaired.
    Fault {
        /// The fault or repair, as text.
        text: String,
    },
    /// A problem that does not end the lab.
    Warning {
        /// Description.
        text: String,
    },
    /// The lab cannot go on.
    Failed {
        /// The cause.
        reason: String,
    },
}

// === impl Event ===

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Progress { text } | Self::Fault { text } => f.write_str(text),
            Self::Ready { layout } => write!(f, "ready: {} nodes", layout.nodes().count()),
            Self::Started { process, pid } => write!(f, "{process} started (pid {pid})"),
            Self::Ended { process, status, asked: true } => write!(f, "{process} ended ({status})"),
            Self::Ended { process, status, asked: false } => {
                write!(f, "{process} DIED ({status}): see `cargo lab logs {process}`")
            }
            Self::Addresses { service, addresses } if addresses.is_empty() => {
                write!(f, "service {service} has no address")
            }
            Self::Addresses { service, addresses } => {
                let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
                write!(f, "service {service} has {}", addresses.join(", "))
            }
            Self::Warning { text } => write!(f, "warning: {text}"),
            Self::Failed { reason } => write!(f, "failed: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_events_survive_their_line() {
        let request = Request::Apply { name: "web.yaml".to_owned(), text: "a: |\n  b\n".to_owned() };
        let line = serde_json::to_string(&request).unwrap();
        assert!(!line.contains('\n'), "{line}");
        assert_eq!(serde_json::from_str::<Request>(&line).unwrap(), request);

        let event = Event::Ready { layout: Layout::new(2, Family::Dual) };
        let line = serde_json::to_string(&event).unwrap();
        assert_eq!(serde_json::from_str::<Event>(&line).unwrap(), event);
    }

    #[test]
    fn groups_are_read_as_they_are_written() {
        let groups = |text: &str| text.parse::<Groups>().unwrap().0;
        assert_eq!(groups("node-1,client|node-2, gateway"), [vec!["node-1", "client"], vec!["node-2", "gateway"]]);
        assert!(groups("").is_empty() && groups("|,").is_empty());
    }

    #[test]
    fn an_unexpected_end_says_where_to_look() {
        let died =
            Event::Ended { process: "speaker-node-1".to_owned(), status: "exit status: 1".to_owned(), asked: false };
        assert!(died.to_string().contains("logs speaker-node-1"), "{died}");
    }
}
