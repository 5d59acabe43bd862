//! `lab cluster`: a real Kubernetes cluster in namespaces.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::chaos;
use super::common::{check, exec, options_of_program};
use crate::bench::{self, ClusterBench};
use crate::cluster::{self, ProxyMode, helm, kubectl};
use crate::demo;
use crate::error::Error;
use crate::lab::Lab;
use crate::layout::SWITCH;
use crate::options::Options;
use crate::report::print;
use crate::up::{self, UpOptions};

/// Default name of a cluster.
pub(super) const DEFAULT_NAME: &str = "cluster";
/// Commands of Docker that would stop or start a machine behind the lab's back.
const DOCKER_LIFECYCLE: [&str; 6] = ["kill", "pause", "restart", "rm", "start", "stop"];

/// Subcommands of `lab cluster`.
#[derive(Debug, Subcommand)]
pub(super) enum ClusterVerb {
    /// Start a cluster and hold it; Ctrl-C ends it.
    Up(ClusterUpArguments),
    /// Run kubectl.
    Kubectl {
        /// Arguments for kubectl.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        arguments: Vec<String>,
    },
    /// Run helm.
    Helm {
        /// Arguments for helm.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        arguments: Vec<String>,
    },
    /// Run docker, with the engine of a cluster on kind.
    Docker {
        /// Arguments for docker.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        arguments: Vec<String>,
    },
    /// Crash a node, or `control`: link down, every process and pod on it killed.
    Crash {
        /// The node.
        node: String,
    },
    /// Boot a crashed node again; its disk is kept.
    Restore {
        /// The node.
        node: String,
    },
    /// Drop every frame on a host's cable, both ways, while its carrier stays.
    Cut {
        /// The host.
        host: String,
    },
    /// Undo `cut`: let frames pass again.
    Heal {
        /// The host.
        host: String,
    },
    /// Take a cluster down, and remove the leftovers of a killed one.
    Down,
    /// A tour: installation by helm, an address, the owner's crash, an upgrade under load, removal. Exits with 0 only if all
    /// checks pass.
    Demo {
        /// Mode of kube-proxy.
        #[arg(long, value_enum, default_value_t)]
        proxy: ProxyMode,
        /// Archive with the image of ferrolb; default: made of the binaries where `lab` is.
        #[arg(long)]
        image: Option<PathBuf>,
    },
    /// Inject random faults into a new cluster, and check invariants from outside after each.
    Chaos(chaos::ClusterChaosArguments),
    /// Measure on a cluster of its own: gaps at crashes, updates under load, memory and processor time with many Services.
    Bench(ClusterBench),
    /// Say what this machine lacks to run a cluster.
    Check,
}

/// Arguments of `lab cluster up`.
#[derive(Debug, Args)]
pub(super) struct ClusterUpArguments {
    #[command(flatten)]
    options: cluster::Options,
    /// Driven by a program: options as JSON on the first line of standard input, events as JSON lines, ends with standard
    /// input.
    #[arg(long, hide = true)]
    managed: bool,
}

/// Runs a subcommand on the cluster called `name`; returns the exit code.
pub(super) fn run(name: &str, verb: ClusterVerb) -> Result<u8, Error> {
    match verb {
        ClusterVerb::Up(arguments) => return up(name, arguments),
        ClusterVerb::Kubectl { arguments } => return tool(name, &kubectl(), arguments),
        ClusterVerb::Helm { arguments } => return tool(name, &helm(), arguments),
        ClusterVerb::Docker { arguments } => return docker(name, arguments),
        ClusterVerb::Crash { node } => Lab::attach(name)?.kill(&node)?,
        ClusterVerb::Restore { node } => Lab::attach(name)?.heal(&node)?,
        ClusterVerb::Cut { host } => Lab::attach(name)?.cut(&host)?,
        ClusterVerb::Heal { host } => Lab::attach(name)?.uncut(&host)?,
        ClusterVerb::Down => {
            let attached = Lab::attach(name);
            let swept = cluster::sweep(name);
            match attached {
                Err(Error::NotUp { .. }) if swept > 0 => {
                    print("removed the control groups of a cluster that was killed\n")?;
                }
                attached => attached?.down()?,
            }
        }
        ClusterVerb::Demo { proxy, image } => return Ok(u8::from(!demo::cluster::demo(proxy, image)?)),
        ClusterVerb::Chaos(arguments) => return chaos::on_cluster(arguments),
        ClusterVerb::Bench(options) => return Ok(u8::from(!bench::cluster(&options)?)),
        ClusterVerb::Check => return check(&cluster::missing_requirements(), "a cluster"),
    }
    Ok(0)
}

fn up(name: &str, ClusterUpArguments { mut options, managed }: ClusterUpArguments) -> Result<u8, Error> {
    if managed {
        options = options_of_program()?;
    }
    // Controller and speakers run in pods.
    let hosts = Options {
        nodes: options.nodes,
        networks: options.networks,
        family: options.family,
        routers: options.routers.clone(),
        fabric: options.fabric,
        binaries: options.binaries.clone(),
        no_daemons: true,
        ..Options::default()
    };
    up::up(&UpOptions { name: name.to_owned(), options: hosts, cluster: Some(options), managed })
}

fn docker(name: &str, arguments: Vec<String>) -> Result<u8, Error> {
    let command = arguments.iter().find(|word| *word != "container");
    if let Some(command) = command.filter(|command| DOCKER_LIFECYCLE.contains(&command.as_str())) {
        let reason =
            format!("the lab would lose the node after `docker {command}`: use `cluster crash` and `cluster restore`");
        return Err(Error::Refused { reason });
    }

    let processes = Lab::attach(name)?.state()?.processes;
    if !processes.iter().any(|process| process.name == cluster::kind::ENGINE) {
        let reason = format!("{name} is not on kind: start a cluster with `cargo lab cluster up --kind`");
        return Err(Error::Refused { reason });
    }
    tool(name, &cluster::kind::docker(), arguments)
}

fn tool(name: &str, command: &[String], arguments: Vec<String>) -> Result<u8, Error> {
    if Lab::attach(name)?.state()?.api_server.is_none() {
        return Err(Error::Refused { reason: format!("{name} is no cluster: start one with `cargo lab cluster up`") });
    }
    let command: Vec<String> = command.iter().cloned().chain(arguments).collect();
    exec(name, SWITCH, &command)
}
