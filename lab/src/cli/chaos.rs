//! `lab chaos`: flags, and what is printed.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use crate::chaos::{self, ClusterTarget, LabTarget, Limit, Plan, Target};
use crate::cluster::{self, Cluster, KindMode};
use crate::error::Error;
use crate::fabric::{Event, Site};
use crate::lab::Lab;
use crate::layout::{Fabric, Family, MAX_NODES, Router};
use crate::options::{Api, Options};
use crate::report::print;
use crate::requirements::{missing_for_host, missing_rewriting};
use crate::variant::HostVariant;

/// Number of faults with `--short`.
const SHORT_FAULTS: usize = 10;
/// Default number of faults.
const DEFAULT_FAULTS: usize = 100;

/// Arguments of `lab chaos`.
#[derive(Debug, Args)]
pub(super) struct ChaosArguments {
    /// Seed of the sequence of faults; default: random. It is printed.
    #[arg(long, env = "SEED")]
    seed: Option<u64>,
    /// Number of faults.
    #[arg(long, conflicts_with_all = ["minutes", "short"])]
    faults: Option<usize>,
    /// Run for that many minutes.
    #[arg(long, conflicts_with = "short")]
    minutes: Option<u64>,
    /// Inject only a few faults, as in a test.
    #[arg(long)]
    short: bool,
    /// Kinds of faults to leave out: `drain,loss`. Another sequence is drawn then.
    #[arg(long, value_delimiter = ',', value_name = "KINDS")]
    without: Vec<String>,
    /// Number of nodes.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(2..=i64::from(MAX_NODES)))]
    nodes: u8,
    /// Number of services.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=100))]
    services: u16,
    /// Number of networks, as for `lab up`; default: 2 for an even seed, 1 for an odd one.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=2))]
    networks: Option<u8>,
    /// Kinds of host, as for `lab up`; default: drawn from the seed.
    #[arg(long = "host", value_enum, value_delimiter = ',', value_name = "KIND")]
    hosts: Vec<HostVariant>,
    /// Put the nodes behind two leaves, as for `lab up`, and draw the events of that network in place of the usual faults.
    #[arg(long, value_enum, conflicts_with_all = ["networks", "hosts", "without"])]
    fabric: Option<Fabric>,
    /// Address families.
    #[arg(long, value_enum, default_value_t)]
    family: Family,
    /// Gossip profile of the speakers; default: the speakers' own default.
    #[arg(long)]
    profile: Option<String>,
    /// Source of the objects: a directory of manifests, or a real API server.
    #[arg(long, value_enum, default_value_t)]
    api: Api,
}

/// Arguments of `lab cluster chaos`.
#[derive(Debug, Args)]
pub(super) struct ClusterChaosArguments {
    /// Seed of the sequence of faults; default: random. It is printed.
    #[arg(long, env = "SEED")]
    seed: Option<u64>,
    /// Number of faults.
    #[arg(long, default_value_t = DEFAULT_FAULTS)]
    faults: usize,
    /// Put the nodes behind two leaves, and draw the events of that network.
    #[arg(long, value_enum, conflicts_with = "kind")]
    fabric: Option<Fabric>,
    /// Let kind make the cluster. A failure exports its logs to target/kind/logs.
    #[arg(long)]
    kind: bool,
    /// Archive with the image of ferrolb, as `make image` writes it; default: made of the binaries where `lab` is.
    #[arg(long)]
    image: Option<PathBuf>,
}

impl ChaosArguments {
    fn limit(&self) -> Limit {
        match (self.faults, self.minutes) {
            (Some(count), _) => Limit::Faults(count),
            (None, Some(minutes)) => Limit::Time(Duration::from_secs(minutes.saturating_mul(60))),
            (None, None) if self.short => Limit::Faults(SHORT_FAULTS),
            (None, None) => Limit::Faults(DEFAULT_FAULTS),
        }
    }
}

/// Runs the chaos test in a new lab; returns the exit code.
pub(super) fn run(arguments: &ChaosArguments) -> Result<u8, Error> {
    let seed = arguments.seed.unwrap_or_else(rand::random);
    print(&format!("SEED={seed}\n"))?;
    let mut options = Options {
        hosts: arguments.hosts.clone(),
        networks: arguments.networks.unwrap_or(if seed.is_multiple_of(2) { 2 } else { 1 }),
        nodes: arguments.nodes,
        services: arguments.services,
        family: arguments.family,
        profile: arguments.profile.clone(),
        api: arguments.api,
        ..Options::default()
    };

    if let Some(fabric) = arguments.fabric {
        let lab = Lab::up(Options { fabric: Some(fabric), networks: 1, ..options })?;
        let code = in_fabric(Site::in_lab(&lab)?, fabric, arguments.nodes, seed, arguments.limit())?;
        return lab.down().map(|()| code);
    }
    if options.hosts.is_empty() {
        for variant in chaos::draw_hosts(seed, &options) {
            match missing_for_host(variant) {
                Some(missing) => print(&format!("skipped: --host {variant}: {missing}\n"))?,
                None => options.hosts.push(variant),
            }
        }
    }
    let kinds: Vec<String> = options.hosts.iter().map(ToString::to_string).collect();
    print(&format!("--host {}\n", if kinds.is_empty() { HostVariant::Plain.to_string() } else { kinds.join(",") }))?;

    let lab = Lab::up(options)?;
    if let Some(missing) = missing_rewriting() {
        print(&format!("skipped: {missing}\n"))?;
    }
    let target = LabTarget::with_ordinary_services(&lab, arguments.services)?;
    let without = arguments.without.iter().cloned().collect();
    let code = run_plan(&target, &Plan { seed, limit: arguments.limit(), without })?;
    lab.down()?;
    Ok(code)
}

/// Runs the chaos test on a new cluster with a router; returns the exit code.
pub(super) fn on_cluster(arguments: ClusterChaosArguments) -> Result<u8, Error> {
    let seed = arguments.seed.unwrap_or_else(rand::random);
    print(&format!("SEED={seed}\n"))?;
    if let Some(fabric) = arguments.fabric {
        let options = cluster::Options { fabric: Some(fabric), image: arguments.image, ..cluster::Options::default() };
        let cluster = Cluster::up(&options)?;
        let code =
            in_fabric(Site::in_cluster(&cluster)?, fabric, options.nodes, seed, Limit::Faults(arguments.faults))?;
        return cluster.down().map(|()| code);
    }
    let cluster = Cluster::up(&cluster::Options {
        family: Family::Dual,
        routers: vec![Router::Frr],
        image: arguments.image,
        kind: arguments.kind.then_some(KindMode::Cluster),
        echo: true,
        ..cluster::Options::default()
    })?;

    let without = ClusterTarget::WITHOUT.map(str::to_owned).into();
    let plan = Plan { seed, limit: Limit::Faults(arguments.faults), without };
    let code = ClusterTarget::with_router(&cluster).and_then(|target| run_plan(&target, &plan));
    if arguments.kind && !matches!(code, Ok(0)) {
        let folder = cluster::export_logs(cluster.lab().name(), "chaos")?;
        print(&format!("The logs are in {folder}\n"))?;
    }

    cluster.down()?;
    code
}

/// Draws events of a fabric until one costs too much; returns the exit code.
fn in_fabric(mut site: Site<'_>, fabric: Fabric, nodes: u8, seed: u64, limit: Limit) -> Result<u8, Error> {
    let (mut rng, began) = (StdRng::seed_from_u64(seed), crate::clock::now());
    let mut done = 0;
    while match limit {
        Limit::Faults(count) => done < count,
        Limit::Time(time) => began.elapsed() < time,
    } {
        let outcome = site.observe(Event::draw(&mut rng, fabric, nodes))?;
        done += 1;
        print(&format!("{done:>3}  {outcome}\n"))?;
        if !outcome.is_within_bounds() {
            return print(&format!("VIOLATED: that is too much\nSEED={seed} does the same again\n")).map(|()| 1);
        }
    }
    print(&format!("{done} events of SEED={seed} broke no rule\n")).map(|()| 0)
}

/// Runs the plan and prints the report; returns the exit code.
fn run_plan(target: &impl Target, plan: &Plan) -> Result<u8, Error> {
    let report = chaos::run(target, plan, |line| print(&format!("{line}\n")))?;
    print(&format!("\n{report}\n"))?;
    if let Some(violation) = &report.violation {
        print(&format!("VIOLATED: {violation}\nSEED={} does the same again\n", plan.seed))?;
    } else {
        print(&format!("{} faults of SEED={} broke no rule\n", report.outcomes.len(), plan.seed))?;
    }
    Ok(u8::from(report.violation.is_some()))
}
