//! `lab cluster bench`: what a client sees of a cluster whose nodes crash and whose programs are replaced, and what the
//! programs cost there without and with many Services. MetalLB can follow ferrolb on the same cluster.

mod connections;
mod cost;
mod crashes;
mod failures;
mod installation;
mod memory;
mod services;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;

use self::failures::{Costs, FailureOptions};
use self::installation::{Installation, Product, install_ferrolb};
use super::Outages;
use crate::cluster::{Cluster, MAX_NODES, MetalLbMode, Options, ProxyMode};
use crate::error::Error;
use crate::layout::Router;
use crate::probe::ProbeOptions;
use crate::report::Report;
use crate::table::Table;

/// Connections that are opened while programs are replaced, one after the other at this pace, and the bound of a hang.
const CONNECTIONS: u64 = 30_000;
const PACE: Duration = Duration::from_millis(5);
const LONGEST: Duration = Duration::from_secs(290);
/// For how long all must have been well before and after.
const STEADY: Duration = Duration::from_secs(1);
/// The Service whose address is watched.
const SERVICE: &str = "web";
/// Room for as many Services as can be asked for.
const VALUES: &str = "\
configInline:
  address-pools:
  - {name: default, protocol: layer2, addresses: [10.10.128.0/17]}
";

/// A part of the bench.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum ClusterPart {
    /// The owner crashes, with an endpoint on every node.
    Crashes,
    /// Crashes, maintenance and defects of a node, in layer 2 and BGP.
    Failures,
    /// A node crashes with an endpoint on it, which `nodeFailure.failEndpoints` takes out.
    NodeFailures,
    /// The owner crashes with an endpoint on it, while the API server is frozen.
    DeadPods,
    /// Open and new connections during an upgrade and a drain.
    Connections,
    /// Memory with one Service, and with many Services that kube-proxy ignores.
    Memory,
    /// What a node pays for its speaker: processor time, memory, packets and transactions.
    Cost,
    /// Controllers and speakers are replaced.
    Updates,
    /// Memory and processor time with one Service, and with many.
    Services,
}

/// The flags of `lab cluster bench`.
#[derive(Debug, clap::Args)]
pub(crate) struct ClusterBench {
    /// Measurements to run.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "crashes,node-failures,updates,services")]
    parts: Vec<ClusterPart>,
    /// Also measure MetalLB, in the parts failures, crashes, connections, memory and cost.
    #[arg(long)]
    metallb: bool,
    /// Number of worker nodes. Crashes need at least three.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=MAX_NODES))]
    nodes: u8,
    /// Mode of kube-proxy.
    #[arg(long, value_enum, default_value_t)]
    proxy: ProxyMode,
    /// Archive with the image of ferrolb; default: made of the binaries where `lab` is.
    #[arg(long)]
    image: Option<PathBuf>,
    /// Number of crashes of the owner.
    #[arg(long, default_value_t = 10)]
    crashes: usize,
    /// Number of crashes in each case of the part node-failures.
    #[arg(long, default_value_t = 3)]
    failures: usize,
    /// Number of Services.
    #[arg(long, default_value_t = 1_000, value_parser = RangedU64ValueParser::<usize>::new().range(1..=20_000))]
    services: usize,
    /// Number of Services of other types in the part cost, each with ten endpoints.
    #[arg(long, default_value_t = 5_000, value_parser = RangedU64ValueParser::<usize>::new().range(1..=50_000))]
    unrelated: usize,
    #[command(flatten)]
    failure_options: FailureOptions,
}

/// Measures and prints; whether the bounds were kept.
pub(crate) fn cluster(options: &ClusterBench) -> Result<bool, Error> {
    let mut report = Report::new();
    let products: &[Product] =
        if options.metallb { &[Product::Ferrolb, Product::MetalLb] } else { &[Product::Ferrolb] };
    let has_failures = options.parts.contains(&ClusterPart::Failures);
    let mode = if has_failures { MetalLbMode::FrrK8s } else { MetalLbMode::Native };
    let setup = Options {
        nodes: options.nodes,
        proxy: options.proxy,
        image: options.image.clone(),
        metallb: options.metallb.then_some(mode),
        routers: if has_failures { vec![Router::Frr] } else { Vec::new() },
        ..Options::default()
    };
    let cluster = Cluster::up(&setup)?;
    // MetalLB distributes no routes to pods, so no load balancer does here.
    cluster.network_plugin(true)?;

    let mut costs = Costs::default();
    let mut kept = true;
    if options.parts.iter().any(|part| !matches!(part, ClusterPart::Memory | ClusterPart::Cost)) {
        kept &= with_traffic(&mut report, &cluster, products, options, &mut costs)?;
    }
    if options.parts.contains(&ClusterPart::Memory) {
        memory::measure(&mut report, &cluster, products, options.services)?;
    }
    let mut node_costs = Vec::new();
    if options.parts.contains(&ClusterPart::Cost) {
        node_costs = cost::measure(&mut report, &cluster, products, options.unrelated)?;
    }
    cluster.down()?;
    if !node_costs.is_empty() {
        kept &= cost::finish(&mut report, &node_costs)?;
    }

    if has_failures && options.failure_options.needs_flannel() {
        let cluster = Cluster::up(&Options { flannel: true, ..setup })?;
        for product in products {
            costs.measure(&mut report, &Installation::new(&cluster, *product)?, &options.failure_options, true)?;
            product.uninstall(&cluster)?;
        }
        cluster.down()?;
    }
    costs.print()?;
    Ok(kept)
}

/// Installs each product in turn, and runs the parts that need a Service with pods.
fn with_traffic(
    report: &mut Report,
    cluster: &Cluster,
    products: &[Product],
    options: &ClusterBench,
    costs: &mut Costs,
) -> Result<bool, Error> {
    let mut outages = Outages::new();
    let mut failures = Outages::new();
    let mut moves = Outages::new();
    let mut broken = Table::new(connections::HEADINGS);

    let mut kept = true;
    for product in products {
        let installation = Installation::new(cluster, *product)?;
        let is_ferrolb = *product == Product::Ferrolb;

        if options.parts.contains(&ClusterPart::Failures) {
            costs.measure(report, &installation, &options.failure_options, false)?;
        }
        if options.parts.contains(&ClusterPart::Connections) {
            connections::measure(report, &installation, &mut broken)?;
        }
        if options.parts.contains(&ClusterPart::Crashes) {
            kept &= crashes::by_default(report, &installation, options.crashes, &mut outages, &mut moves)?;
        }
        if is_ferrolb && options.parts.contains(&ClusterPart::DeadPods) {
            kept &= crashes::without_api_server(report, &installation, options.crashes, &mut failures)?;
        }
        if is_ferrolb && options.parts.contains(&ClusterPart::NodeFailures) {
            kept &= crashes::with_fail_endpoints(report, &installation, options.failures, &mut failures)?;
        }
        if is_ferrolb && options.parts.contains(&ClusterPart::Updates) {
            kept &= update(report, cluster, installation.address)?;
        }
        if is_ferrolb && options.parts.contains(&ClusterPart::Services) {
            // Earlier parts have changed the settings.
            product.install(cluster)?;
            services::measure(report, cluster, options.services)?;
        }
        product.uninstall(cluster)?;
    }

    outages.print("crashes")?;
    moves.print("moves")?;
    failures.print("dead-pods")?;
    broken.print("connections")?;
    Ok(kept)
}

fn update(report: &mut Report, cluster: &Cluster, address: IpAddr) -> Result<bool, Error> {
    report
        .step(&format!("Every controller and speaker is replaced, again and again, for {CONNECTIONS} connections"))?;
    let options = ProbeOptions { duration: LONGEST, every: PACE, ..ProbeOptions::new((address, 80)) };
    let probe = cluster.lab().probe(&options)?;
    probe.wait_until_steady(STEADY)?;
    let mut rounds = 0;
    while probe.progress()?.attempts < CONNECTIONS {
        rounds += 1;
        let annotation = |who: &str| format!("{who}.podAnnotations.round=r{rounds}");
        install_ferrolb(cluster, &["--set", &annotation("speaker"), "--set", &annotation("controller")])?;
    }
    probe.wait_until_steady(STEADY)?;
    let seen = probe.finish()?;
    report.say(&seen.connections().to_string())?;
    let said = format!("{} of {} connections lost in {rounds} updates", seen.failures, seen.attempts);
    report.check("rolling updates lose no new connection", said, seen.failures == 0)
}
