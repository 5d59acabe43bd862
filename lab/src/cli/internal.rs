//! Hidden subcommands, with which `lab` starts its own processes.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Subcommand;

use super::answers::{self, AskHere};
use super::probe::{self, ProbeArguments};
use crate::cluster::{self, Machine};
use crate::error::Error;
use crate::observer::Protocol;
use crate::{apiserver, backend, conntrack, flows, image_root, namespaces, requirements, supervisor};

/// Hidden subcommands, with which the lab starts its own processes.
#[derive(Debug, Subcommand)]
pub(super) enum Internal {
    /// Try to open a packet socket.
    #[command(hide = true)]
    TryPacketSocket,
    /// Make the namespaces of a lab and hold them.
    #[command(hide = true)]
    MakeNamespaces { program: PathBuf, arguments: Vec<String> },
    /// Be pid 1 of a lab.
    #[command(hide = true)]
    Init,
    /// Supervise a lab.
    #[command(hide = true)]
    Supervise {
        /// Process id of pid 1, as seen from outside.
        #[arg(long)]
        init_pid: u32,
    },
    /// Execute a command in a network namespace of the lab that this process is in.
    #[command(hide = true)]
    Inside {
        #[arg(long)]
        place: String,
        #[arg(long)]
        die_with_parent: bool,
        #[arg(last = true)]
        command: Vec<String>,
    },
    /// Execute a daemon in a root with only the files of the image.
    #[command(hide = true)]
    InImage { program: PathBuf, arguments: Vec<String> },
    /// Answer HTTP requests with a name.
    #[command(hide = true)]
    Backend {
        #[arg(long)]
        listen: SocketAddr,
        #[arg(long)]
        answer: String,
    },
    /// Probe from the client of the lab that this process is in.
    #[command(hide = true)]
    ProbeHere(ProbeArguments),
    /// Hold connections from the current network namespace, as standard input asks.
    #[command(hide = true)]
    FlowsHere,
    /// Send ARP and NDP requests from the current network namespace.
    #[command(hide = true)]
    AskHere(AskHere),
    /// Capture announcements in the current network namespace, until standard input ends.
    #[command(hide = true)]
    CaptureHere { protocol: Protocol },
    /// Keep the conntrack table of the current network namespace full.
    #[command(hide = true)]
    FillConntrack { seconds: u32 },
    /// Execute a command that is killed when the thread that started this process ends.
    #[command(hide = true)]
    Tethered {
        /// The process that starts this one.
        #[arg(long)]
        parent: u32,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Make the namespaces of a cluster's node and hold them.
    #[command(hide = true)]
    Machine(Machine),
    /// Be pid 1 of a cluster's node.
    #[command(hide = true)]
    FirstProcess(Machine),
    /// Hold the namespaces of a pod.
    #[command(hide = true)]
    HoldPod,
    /// Remove the control groups of a cluster when standard input ends.
    #[command(hide = true)]
    RemoveCgroups { name: String },
    /// Remove a temporary folder of ours when standard input ends.
    #[command(hide = true)]
    RemoveAfter { folder: PathBuf },
}

impl Internal {
    pub(super) fn run(self) -> Result<u8, Error> {
        match self {
            Self::TryPacketSocket => requirements::try_packet_socket(),
            Self::MakeNamespaces { program, arguments } => namespaces::make(&program, &arguments),
            Self::InImage { program, arguments } => image_root::exec(&program, &arguments),
            Self::Init => namespaces::init(),
            Self::Supervise { init_pid } => supervisor::supervise(init_pid),
            Self::Inside { place, die_with_parent, command } => namespaces::inside(&place, die_with_parent, &command),
            Self::Backend { listen, answer } => backend::serve(listen, &answer),
            Self::ProbeHere(arguments) => probe::here(&arguments),
            Self::FlowsHere => flows::here(),
            Self::AskHere(arguments) => answers::ask_here(&arguments),
            Self::CaptureHere { protocol } => answers::capture_here(protocol),
            Self::FillConntrack { seconds } => conntrack::fill(seconds),
            Self::Tethered { parent, command } => apiserver::become_tethered(parent, &command),
            Self::Machine(machine) => cluster::hold(&machine),
            Self::FirstProcess(machine) => cluster::be_first_process(&machine),
            Self::HoldPod => backend::hold_pod(),
            Self::RemoveCgroups { name } => cluster::remove_after_stdin(&name),
            Self::RemoveAfter { folder } => apiserver::remove_after_stdin(&folder),
        }
    }
}
