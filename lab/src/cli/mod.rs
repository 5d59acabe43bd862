//! The command line of `lab`.

mod answers;
mod chaos;
mod cluster;
mod common;
mod internal;
mod probe;
mod status;
mod verbs;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use self::answers::AnswersArguments;
use self::chaos::ChaosArguments;
use self::cluster::ClusterVerb;
use self::internal::Internal;
use self::probe::ProbeArguments;
use crate::apibench::ApiBenchOptions;
use crate::bench::{BenchOptions, PageOptions};
use crate::chaos::compare::CompareOptions;
use crate::error::{Error, chain};
use crate::options::{Api, Options};
use crate::protocol::Fault;
use crate::report::Format;

/// Default name of a lab.
const DEFAULT_NAME: &str = "lab";

/// Nodes, a client and a gateway as network namespaces, with real ferrolb processes in them.
#[derive(Debug, Parser)]
#[command(name = "lab", version, max_term_width = 120)]
struct Cli {
    /// Name of the lab; labs with different names can run at the same time. Default: `lab`, and `cluster` for a cluster.
    /// Chaos runs, demos and benchmarks name their own labs.
    #[arg(long, global = true, env = "FERROLB_LAB", value_parser = lab_name)]
    name: Option<String>,
    #[command(subcommand)]
    verb: Verb,
}

/// Subcommands of `lab`.
#[derive(Debug, Subcommand)]
enum Verb {
    /// Start a lab and hold it; Ctrl-C ends it.
    Up(UpArguments),
    /// Show hosts, processes, services, who announces, and where the client sends.
    Status {
        /// Format of the output.
        #[arg(long, value_enum, default_value_t)]
        output: Format,
    },
    /// Serve the live page of the lab's speakers on this machine, and print its URL. Not for a cluster.
    Web {
        /// TCP port on 127.0.0.1; 0 chooses a free port.
        #[arg(long, default_value_t = 0)]
        port: u16,
    },
    #[command(flatten)]
    Fault(Fault),
    /// Choose the nodes that have endpoints of default/web; none for no endpoints at all.
    Endpoints {
        /// The nodes.
        nodes: Vec<String>,
    },
    /// Write a manifest into the lab's directory, or replace it; on an API server, apply it.
    Apply {
        /// The file; `-` for standard input.
        file: PathBuf,
        /// Name of the manifest in the directory; default: the file's name.
        #[arg(long = "as")]
        called: Option<String>,
    },
    /// Remove a manifest from the lab's directory; on an API server, delete its objects.
    Remove {
        /// Name of the manifest.
        manifest: String,
    },
    /// Run a command on a host (gateway, control, node-N, client) or in the switch.
    Exec {
        /// Name of the host, or `switch`.
        place: String,
        /// The command and its arguments.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        command: Vec<String>,
    },
    /// Run kubectl, in a lab with an API server.
    Kubectl {
        /// Arguments for kubectl.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        arguments: Vec<String>,
    },
    /// Open a new TCP connection every few milliseconds from the client; report the longest time without success.
    Probe(ProbeArguments),
    /// Send ARP or NDP requests for an address and list every host that answers, not only the first.
    Answers(AnswersArguments),
    /// Print the log of a process.
    Logs {
        /// The process: controller, speaker-node-1, backend-node-1.
        process: String,
        /// Keep printing new lines.
        #[arg(long, short)]
        follow: bool,
    },
    /// Print the events that the daemons wrote.
    Events {
        /// Keep printing new events.
        #[arg(long, short)]
        follow: bool,
    },
    /// End a lab.
    Down,
    /// A tour: assignment, owner, the owner's crash and the gap a client sees, return. Exits with 0 only if all checks pass.
    Demo {
        /// Source of the objects: a directory of manifests, or a real API server.
        #[arg(long, value_enum, default_value_t)]
        api: Api,
    },
    /// Measure what clients see of crashes (compared with keepalived) and of planned moves, how fast new addresses are
    /// announced, and the cost of taking over many.
    Bench(BenchOptions),
    /// Run the benchmarks and write their tables into docs/benchmarks.md. `make bench` builds what this needs, and runs it.
    BenchPage(PageOptions),
    /// Inject random faults and check from outside, after each, that exactly one node answers for each address, that clients
    /// are served, and that planned moves lose no new connection. Exits with 0 only if all checks pass.
    Chaos(ChaosArguments),
    /// Run the same events with ferrolb and with MetalLB's speakers, and print what clients lose. Exits with 0 only if ferrolb loses
    /// no more, beyond chance and the prices in docs/metallb.md.
    Compare(CompareOptions),
    /// Measure the controller on a real API server, beside a program that only patches. Exits with 0 only if all targets
    /// were met.
    Apibench(ApiBenchOptions),
    /// Check every change of a Service while clients modify Services and controllers and API server are killed: no address may
    /// be assigned twice, lost or changed without cause. Needs no lab, and no root. About half an hour.
    Churn {
        /// Seed of the workload and the faults; default: random. It is printed.
        #[arg(long, env = "SEED")]
        seed: Option<u64>,
        /// Inject only a few faults, as in a test.
        #[arg(long)]
        short: bool,
    },
    /// A real Kubernetes cluster in namespaces: kubelets, containers, kube-proxy. The other verbs (exec, probe, logs,
    /// partition, ...) work there, too, with `--name`.
    Cluster {
        #[command(subcommand)]
        verb: ClusterVerb,
    },
    /// Say what this machine lacks to run a lab.
    Check,
    #[command(flatten)]
    Internal(Internal),
}

/// Arguments of `lab up`.
#[derive(Debug, Args)]
struct UpArguments {
    #[command(flatten)]
    options: Options,
    /// Driven by a program: options as JSON on the first line of standard input, events as JSON lines, ends with standard
    /// input.
    #[arg(long, hide = true)]
    managed: bool,
}

/// Entry point of `lab`.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    let default = if matches!(cli.verb, Verb::Cluster { .. }) { cluster::DEFAULT_NAME } else { DEFAULT_NAME };
    match verbs::run(cli.name.as_deref().unwrap_or(default), cli.verb) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            print_error(&error);
            ExitCode::FAILURE
        }
    }
}

/// Prints an error, except for a broken pipe (`lab status | head`).
fn print_error(error: &Error) {
    if let Error::System { source, .. } = error
        && source.kind() == io::ErrorKind::BrokenPipe
    {
        return;
    }
    // When standard error is gone too, there is no reader.
    writeln!(io::stderr().lock(), "lab: {}", chain(error)).ok();
}

/// A name that can stand in a socket's address and on a command line.
fn lab_name(text: &str) -> Result<String, String> {
    let harmless = text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
    if text.is_empty() || text.len() > 40 || text.starts_with('-') || !harmless {
        return Err("a name has 1 to 40 lower-case letters, digits and dashes".to_owned());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_command_for_exec_keeps_its_own_flags() {
        let cli = Cli::parse_from(["lab", "exec", "client", "curl", "--name", "x", "-s", "http://10.10.52.0"]);
        assert_eq!(cli.name, None);
        assert!(
            matches!(cli.verb, Verb::Exec { command, .. } if command == ["curl", "--name", "x", "-s", "http://10.10.52.0"])
        );
    }

    #[test]
    fn the_name_may_stand_before_and_after_the_verb() {
        for line in [["lab", "--name", "two", "down"], ["lab", "down", "--name", "two"]] {
            assert_eq!(Cli::parse_from(line).name.as_deref(), Some("two"));
        }
        for wrong in ["", "-x", "Ä", "a b", "a/b"] {
            assert!(lab_name(wrong).is_err(), "{wrong}");
        }
    }
}
