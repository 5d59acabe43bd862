//! `ferrolb`, also installable as `kubectl-ferrolb`.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;
use ferrolb_cli::bgp::BgpCommand;
use ferrolb_cli::{
    ApiServerArgs, Failure, Format, Invocation, Output, OutputParser, Printer, SpeakerArgs, Speakers, bgp, bundle,
    completions, control_plane, convert, examples, explain, layer2, members, metrics, migrate, moves, offline, plan,
    pools, relay, remark, remove_routes, replay, routes, status, wait, web,
};
use ferrolb_speaker::admin::{DEFAULT_PATH, Request};
use ferrolb_speaker::plan::{Compat, Options};
use ferrolb_speaker::{PartitionPolicy, Strategy};
use serde_json::json;

/// Inspect ferrolb, validate its configuration, and migrate to it.
#[derive(Debug, Parser)]
#[command(version, name = "ferrolb", propagate_version = true)]
struct Cli {
    /// Format of the output [default: table].
    #[arg(long, short, global = true, value_name = "FORMAT", value_parser = OutputParser)]
    output: Option<Output>,
    /// Namespace of the configuration objects and the speakers [default: the one where speakers are found].
    #[arg(long, short, global = true, env = "FERROLB_NAMESPACE")]
    namespace: Option<String>,
    /// Admin socket of the speaker to ask.
    #[arg(long, global = true, env = "FERROLB_ADMIN_SOCKET", default_value = DEFAULT_PATH)]
    socket: PathBuf,
    #[command(subcommand)]
    command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
enum Command {
    /// Faults, speaker state and announced addresses, for this node or for all nodes.
    Status {
        #[command(flatten)]
        speakers: SpeakerArgs,
        /// Exit with 1 if there is a fault. Remarks do not count.
        #[arg(long)]
        check: bool,
    },
    /// Members of the gossip cluster that are alive, with their interfaces.
    Members(SpeakerArgs),
    /// Addresses that are announced by ARP and NDP, with counters, interfaces and address conflicts.
    L2(SpeakerArgs),
    /// Layer 2 addresses that moved to another node, with the cause and the gap of each move.
    Moves(SpeakerArgs),
    /// Wait until a reboot of a drained node would break no connection to a load balancer; exit status 1 at the deadline.
    Wait(wait::WaitArgs),
    /// What a reboot of this node would break, for `wait`.
    #[command(hide = true)]
    DrainStatus {
        /// End the connections.
        #[arg(long)]
        reset: bool,
    },
    /// The nodes that are down, for commands that would wait for them.
    #[command(hide = true)]
    DownNodes,
    /// The tables, routes and settings of this node's kernel, for `support-bundle`.
    #[command(hide = true)]
    KernelState,
    /// Serve a live, read-only page on this machine: faults, owners, BGP sessions and moves.
    ///
    /// --socket shows one host, or all speakers whose sockets are in a directory as NODE.sock.
    Web(web::WebArgs),
    /// Pass requests from standard input to the admin socket, for `web`.
    #[command(hide = true)]
    Relay,
    /// BGP sessions with routers, and the routes that are advertised to them.
    Bgp {
        #[command(subcommand)]
        command: BgpCommand,
        #[command(flatten)]
        speakers: SpeakerArgs,
    },
    /// Nodes that announce a Service, and why the other nodes do not.
    Explain {
        /// NAMESPACE/NAME, a name (with --namespace if several namespaces have it), or an address of the Service.
        #[arg(value_name = "SERVICE")]
        service: String,
        #[command(flatten)]
        speakers: SpeakerArgs,
    },
    /// The route that packets to a pod take, and all other routes to it.
    ExplainRoute {
        /// An address or a network, such as 10.244.2.7 or 10.244.2.0/24.
        #[arg(value_name = "DESTINATION")]
        destination: String,
        #[command(flatten)]
        speakers: SpeakerArgs,
    },
    /// Turn routeDistribution off, and wait until the routes to pods are removed from all kernels: otherwise they outlive the speakers.
    ///
    /// `helm uninstall` does this by itself. On a terminal the command asks first.
    #[command(mut_arg("node", |node| node.hide(true)))]
    RemoveRoutes(remove_routes::RemoveRoutesArgs),
    /// Metrics of the speaker or controller in this pod or on this host, without a token.
    Metrics {
        /// The daemon's --port.
        #[arg(long, default_value_t = 9120)]
        port: u16,
    },
    /// Used and available addresses of every pool; for one pool, the Services that have its addresses.
    Pools {
        /// Name of the pool [default: all pools].
        name: Option<String>,
        /// Source of the configuration: the API server (kube) or a directory of manifests (dir=PATH).
        #[arg(long, env = "FERROLB_SOURCE", value_name = "kube|dir=PATH", default_value = "kube")]
        source: String,
        #[command(flatten)]
        api_server: ApiServerArgs,
    },
    /// Collect diagnostic data into one file, with passwords, keys and tokens removed.
    ///
    /// missing.txt in the file lists the parts that could not be read, with the reasons.
    SupportBundle {
        /// File to write; --output FILE means the same [default: ferrolb-support-TIME.tar.gz].
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        /// Source of the configuration: the API server (kube) or a directory of manifests (dir=PATH).
        #[arg(long, env = "FERROLB_SOURCE", value_name = "kube|dir=PATH", default_value = "kube")]
        source: String,
        #[command(flatten)]
        speakers: SpeakerArgs,
    },
    /// Check manifests or Helm values; exit status 2 if there are problems.
    Validate {
        /// Directories and files. Values files are merged in this order, as by Helm.
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<PathBuf>,
        /// Check with the BGP resources of another product enabled [default: from the Helm values].
        #[arg(long, value_name = "PRODUCT")]
        compat: Option<Compat>,
    },
    /// Addresses and routes that the speaker of a node would announce, from manifests or Helm values.
    Plan {
        /// A directory, or one file.
        path: PathBuf,
        /// Name of the node.
        #[arg(long)]
        node: String,
        /// Nodes that are alive, separated by commas [default: every Node object].
        #[arg(long, value_delimiter = ',')]
        members: Option<Vec<String>>,
        /// Strategy that elects the owner of an address: balanced or metallb.
        #[arg(long, default_value_t = Strategy::Balanced)]
        strategy: Strategy,
        /// Policy for a partition, when not all nodes are members: available or quorum.
        #[arg(long, default_value_t = PartitionPolicy::Available)]
        partition_policy: PartitionPolicy,
        /// Services of this loadBalancerClass only [default: those without one].
        #[arg(long, default_value = "", hide_default_value = true)]
        lb_class: String,
        /// Also announce from nodes labelled node.kubernetes.io/exclude-from-external-load-balancers.
        #[arg(long)]
        ignore_exclude_lb: bool,
        /// Plan from the BGP resources of another product [default: from the Helm values].
        #[arg(long, value_name = "PRODUCT")]
        compat: Option<Compat>,
        /// File with hypothetical routes of peers, interfaces and the kernel, to see how they would be imported and exported.
        #[arg(long, value_name = "FILE")]
        routes: Option<PathBuf>,
    },
    /// Replay the record of a speaker that ran with --record; exit status 1 if this build decides differently.
    Replay {
        /// The directory that contains the record.
        path: PathBuf,
        /// Print only the steps after which this build decides differently.
        #[arg(long)]
        differences: bool,
    },
    /// Convert legacy configuration (Helm values with configInline, or a ConfigMap) to custom resources.
    Convert {
        /// The file.
        file: PathBuf,
    },
    /// Print the static pod or systemd unit that gives the API server a virtual IP address. All control plane nodes get the same file.
    ControlPlane(control_plane::ManifestArgs),
    /// Replace another load balancer without changing any address.
    #[command(subcommand)]
    Migrate(migrate::Migrate),
    /// Print the version of this program. `status` shows those of the speakers.
    Version,
    /// Print the completion script for a shell.
    Completions {
        /// The shell.
        shell: Shell,
    },
}

fn main() -> ExitCode {
    let name = std::env::args_os().next().unwrap_or_default();
    let name = Path::new(&name).file_name().unwrap_or_default();
    match run(name) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            remark(format_args!("ferrolb: {failure}"));
            ExitCode::from(failure.code())
        }
    }
}

/// The command line parser for the program's name, and whether that name is the kubectl plugin's, `kubectl-ferrolb`.
fn command(name: &OsStr) -> (clap::Command, bool) {
    let kubectl = name.to_string_lossy().starts_with("kubectl-ferrolb");
    let command = examples::add(Cli::command(), if kubectl { "kubectl ferrolb" } else { "ferrolb" });
    (if kubectl { command.bin_name("kubectl ferrolb") } else { command }, kubectl)
}

fn run(name: &OsStr) -> Result<(), Failure> {
    if name == completions::KUBECTL_NAME {
        return completions::words(Cli::command(), std::env::args_os().skip(1));
    }
    let (mut command, kubectl) = command(name);
    let matches = command.get_matches_mut();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let invocation = Invocation {
        socket: cli.socket.clone(),
        socket_given: !matches!(matches.value_source("socket"), None | Some(ValueSource::DefaultValue)),
        kubeconfig_given: is_on_command_line(&matches, "kubeconfig"),
        namespace: cli.namespace.clone().filter(|_| is_on_command_line(&matches, "namespace")),
        kubectl,
    };
    let Cli { output, namespace, command: selected, .. } = cli;
    for flag in ignored_flags(&selected, &invocation) {
        if is_on_command_line(&matches, flag) {
            let name = matches.subcommand_name().unwrap_or_default();
            return Err(Failure::BadInput(format!(
                "nothing was changed: {name} would ignore --{flag} here; leave it out"
            )));
        }
    }
    if let Command::SupportBundle { file, source, speakers } = &selected {
        let file = file.as_deref().or_else(|| output.as_ref().map(|output| Path::new(&output.0)));
        return bundle::support_bundle(source, speakers, &invocation, file);
    }
    if let Command::Bgp { command: BgpCommand::Dump(args), speakers } = &selected {
        return bgp::dump(Speakers::new(speakers, &invocation), args, output.as_ref());
    }
    let format = match output {
        Some(output) => output.format(&mut command).unwrap_or_else(|error| error.exit()),
        None => Format::Table,
    };
    dispatch(selected, namespace, &invocation, Printer::new(format))
}

/// The global flags that a command which changes something would ignore.
fn ignored_flags(command: &Command, invocation: &Invocation) -> &'static [&'static str] {
    if let Command::Wait(args) = command
        && args.resets()
        && invocation.socket_given
    {
        &["kubeconfig", "context", "namespace", "selector"]
    } else if matches!(command, Command::Bgp { command: BgpCommand::Reset(_), .. }) && invocation.socket_given {
        &["kubeconfig", "context", "namespace", "selector", "node"]
    } else if matches!(command, Command::RemoveRoutes(_)) {
        &["socket", "output"]
    } else if matches!(command, Command::Migrate(_)) {
        &["socket"]
    } else {
        &[]
    }
}

/// Whether an argument was given on the command line, not by an environment variable or default.
fn is_on_command_line(matches: &ArgMatches, argument: &str) -> bool {
    let is_given = |matches: &ArgMatches| {
        // `value_source` panics for an argument that the command does not have.
        matches.try_contains_id(argument).unwrap_or(false)
            && matches.value_source(argument) == Some(ValueSource::CommandLine)
    };
    is_given(matches) || matches.subcommand().is_some_and(|(_, matches)| is_on_command_line(matches, argument))
}

fn dispatch(
    command: Command,
    namespace: Option<String>,
    invocation: &Invocation,
    printer: Printer,
) -> Result<(), Failure> {
    let namespace = ferrolb_source::configured_namespace(namespace);
    match command {
        Command::Status { speakers, check } => status::status(Speakers::new(&speakers, invocation), check, printer),
        Command::Members(args) => members::members(Speakers::new(&args, invocation), printer),
        Command::L2(args) => layer2::l2(Speakers::new(&args, invocation), printer),
        Command::Moves(args) => moves::moves(Speakers::new(&args, invocation), printer),
        Command::Web(args) => web::web(&args, invocation),
        Command::Wait(args) => wait::wait(&args, invocation, printer),
        Command::DrainStatus { reset } => relay::answer(&invocation.socket, &Request::Drain { reset }, printer),
        Command::DownNodes => relay::answer(&invocation.socket, &Request::DownNodes, printer),
        Command::KernelState => relay::answer(&invocation.socket, &Request::KernelState, printer),
        Command::Version => {
            printer.print(&json!({ "version": env!("CARGO_PKG_VERSION") }), |_| Cli::command().render_version())
        }
        Command::Relay => relay::relay(&invocation.socket),
        Command::Explain { service, speakers } => explain::explain(&speakers, invocation, &service, printer),
        Command::ExplainRoute { destination, speakers } => {
            routes::explain_route(Speakers::new(&speakers, invocation), &destination, printer)
        }
        Command::RemoveRoutes(args) => remove_routes::remove_routes(&args, invocation.namespace.as_deref()),
        Command::ControlPlane(args) => control_plane::control_plane(&args),
        Command::Metrics { port } => metrics::metrics(port, printer),
        Command::Bgp { command, speakers: args } => {
            let speakers = Speakers::new(&args, invocation);
            match command {
                BgpCommand::Summary => bgp::summary(speakers, printer),
                BgpCommand::Peers { name } => bgp::peers(speakers, name.as_deref(), printer),
                BgpCommand::Routes(args) => bgp::routes(speakers, &args, printer),
                BgpCommand::Reset(args) => bgp::reset(speakers, &args, printer),
                BgpCommand::Takeover => bgp::takeover(speakers, printer),
                BgpCommand::Fib => routes::fib(speakers, printer),
                BgpCommand::Dump(args) => bgp::dump(speakers, &args, None),
            }
        }
        Command::Pools { name, source, api_server } => {
            pools::pools(&source, &api_server, namespace, name.as_deref(), printer)
        }
        Command::SupportBundle { file, source, speakers } => {
            bundle::support_bundle(&source, &speakers, invocation, file.as_deref())
        }
        Command::Validate { paths, compat } => offline::validate(&paths, namespace.as_deref(), compat, printer),
        Command::Plan {
            path,
            node,
            members,
            strategy,
            partition_policy,
            lb_class,
            ignore_exclude_lb,
            compat,
            routes,
        } => {
            let class = Some(lb_class).filter(|class| !class.is_empty());
            let options = Options {
                class,
                ignore_exclude_label: ignore_exclude_lb,
                strategy,
                partition_policy,
                ..Options::default()
            };
            let args = plan::PlanArgs { node: &node, members: members.as_deref(), options, compat, routes };
            plan::plan(&path, namespace.as_deref(), args, printer)
        }
        Command::Replay { path, differences } => replay::replay(&path, differences, printer),
        Command::Convert { file } => convert::convert(&file, namespace.as_deref(), printer),
        Command::Migrate(product) => migrate::migrate(&product, namespace.as_deref(), printer),
        Command::Completions { shell } => completions::script(shell, Cli::command()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the examples of a command and of its subcommands; `path` is what a user types to run the command.
    fn check_examples(command: &clap::Command, path: &str) {
        let help = command.get_after_help().unwrap().to_string();
        let lines = help.lines().skip(1).map(str::trim);
        let examples: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        assert!(!examples.is_empty(), "{path} has no example");
        for example in examples {
            assert!(example.starts_with(path), "{path}: {example}");
            let parsed = Cli::try_parse_from(example.trim_start_matches("kubectl ").split(' '));
            assert!(parsed.is_ok(), "{example}: {parsed:?}");
        }
        for subcommand in command.get_subcommands() {
            check_examples(subcommand, &format!("{path} {}", subcommand.get_name()));
        }
    }

    #[test]
    fn every_command_has_examples_that_parse() {
        check_examples(&command(OsStr::new("ferrolb")).0, "ferrolb");
        check_examples(&command(OsStr::new("kubectl-ferrolb")).0, "kubectl ferrolb");
    }
}
