//! Runs a speaker: connects the [`Node`] to gossip, links, ARP and NDP, BGP, the API server and the admin socket.

mod args;
mod avoidance;
mod bgp;
mod calico_status;
mod check_thread;
mod checks;
mod clock;
mod control_plane;
mod daemon_set;
mod data_plane;
mod drain;
mod dry_runner;
mod endpoint;
mod faults;
mod felix;
mod fib;
mod host;
mod ignored;
mod kernel_state;
mod keys;
mod leftovers;
mod links;
mod other_daemon;
mod other_speakers;
mod ping;
mod pod_network;
mod priority;
mod reachability;
mod reports;
mod resets;
mod responses;
mod rings;
mod routes;
mod sessions;
mod shutdown;
mod speaker;
mod stall;
mod startup;
mod status;
mod tables;
mod ticker;
mod veth_pair;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

pub use args::{RunError, SpeakerArgs};
use avoidance::AvoidanceThread;
use bgp::BgpSpeaker;
use check_thread::CheckThread;
pub use control_plane::{ControlPlaneError, defaults_of_source};
use daemon_set::DaemonSet;
use ferrolb_daemon::metrics::WATCH_FAILURES;
use ferrolb_daemon::{Access, Probes, Watchdog, observable_counter};
use ferrolb_gossip::{self as gossip, NodeName, Profile};
use ferrolb_source::kubernetes::{self, Identity, OwnDaemonSet};
use ferrolb_source::permission::{Permission, Permissions};
use ferrolb_source::{Location, Source, SourceError, configured_namespace};
pub use ignored::IgnoredArgs;
pub use keys::KeysError;
use keys::{KeySource, Keys};
use leftovers::Leftovers;
use other_speakers::Registration;
use pod_network::PodNetworkThread;
use prometheus::Registry;
use reports::Queue;
use rings::RingThread;
use routes::Routes;
use speaker::{LastValues, Speaker};
use startup::Startup;
use tables::TableThread;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use veth_pair::VethKeeper;

use crate::admin;
use crate::control_plane::{ControlPlane, NAME};
use crate::excluded_interfaces::ExcludedInterfaces;
pub use crate::excluded_interfaces::ExclusionError;
use crate::faults::FaultList;
use crate::metrics::Metrics;
use crate::node::{COMPONENT, Node};
use crate::plan::CheckMode;

/// Timeout of the last status writes at shutdown, so that a disk that hangs does not delay the exit.
const LAST_WRITES_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a speaker until `shutdown`, then hands its addresses over and returns.
///
/// # Errors
/// The speaker cannot start, or a part of it has failed permanently.
pub async fn run(args: &SpeakerArgs, tasks: &TaskTracker, shutdown: CancellationToken) -> Result<(), RunError> {
    log_ignored_flags(args);
    let mut key_source = KeySource::new(args.gossip_key_file.as_ref(), args.ml_secret_key_path.as_ref())?;
    let profile = args.profile()?;
    let excluded = ExcludedInterfaces::read(args.interface_exclude_file.as_deref(), &args.interface_exclude)?;
    // I/O tasks, which keep running after `shutdown` until the addresses are handed over.
    let (end, io) = (CancellationToken::new(), TaskTracker::new());
    let registry = Registry::new();
    let (metrics, probes) = (Metrics::new(&registry)?, Probes { watchdog: Watchdog::start()?, ..Probes::default() });
    let mut requests = admin::listen(&args.admin_socket, tasks, shutdown.clone()).await?;
    let (source, daemon_set, api_server_failure) =
        open(args, &mut key_source, &io, &end, registry.clone(), &probes, (tasks, &shutdown)).await?;
    registry.register(observable_counter(WATCH_FAILURES, "Failures to read the source", source.failure_count())?)?;
    other_daemon::load_modules().await;
    let felix_rules = felix::follow(args, &io, end.clone()).await;
    let (node, ready) = (args.node_name.as_str(), &probes.ready);
    let mut startup = Startup { node, source: &source, ready, requests: &mut requests, shutdown: &shutdown };
    let Some(cluster_id) = startup.wait(args.cluster_id()).await else { return Ok(()) };
    let first = args.allowed_part(&source.cluster.borrow());
    let keys = match key_source.read() {
        // The controller creates the key, and as a pod it needs the routes of this speaker first.
        Err(error) if !args.starts_without_keys(&first) => return Err(error.into()),
        reading => Keys::default().after(reading),
    };
    let links = ferrolb_fib::driver::follow_links(&io, end.clone());
    let Some(own) = startup.wait_for_links(args, links.clone()).await else { return Ok(()) };
    let address = own.first().map_or_else(|| args.gossip_address(&first), |ip| Ok((*ip, args.ml_bindport).into()))?;
    let api_addresses = control_plane::follow_addresses(node, source.cluster.clone(), tasks, shutdown.clone()).await;
    let data_plane = data_plane::follow(&args.options(), address.ip(), links.clone()).map_err(RunError::Thread)?;
    let settings = rings::Settings::new(args, data_plane.clone(), metrics.rings.clone());
    let routes = Routes::spawn(links.clone()).map_err(RunError::Thread)?;
    let tables = TableThread::spawn(address.port(), data_plane.clone()).map_err(RunError::Thread)?;
    let writers = rings::Writers::new(address.port(), tables.clone(), routes.tunnel.clone());
    let rings = RingThread::spawn(settings, writers).map_err(RunError::Thread)?;
    rings.load(args, address, first, excluded.clone(), links.clone()).await;
    let ((l2, addresses_seen), gossip) = spawn_real_time(args, address, &cluster_id, profile, &keys)?;
    let handles = check_thread::Handles::new(&source, &gossip, &links, &tables);
    let (avoidance, check_thread) = spawn_veth_users(args, address, data_plane, handles, &metrics)?;
    let mut speaker = Speaker {
        avoidance,
        check_thread,
        api_server_failure,
        registration: Registration::new().filter(|_| args.checks != CheckMode::Off),
        node: new_node(args, &gossip).with_address(address).with_excluded_interfaces(excluded),
        recorder: args.recorder(&metrics)?,
        bgp: BgpSpeaker::new(&args.node_name, &args.admin_socket),
        bgp_end: None,
        routes,
        rings,
        daemon_set: daemon_set.map(|own| DaemonSet::follow(own, node, source.cluster.clone(), &gossip.view, &io)),
        endpoint: None,
        api_addresses,
        pod_network: PodNetworkThread::spawn(args, &source, links.clone(), &tables, &io).map_err(RunError::Thread)?,
        tables,
        leftovers: Leftovers::follow(&io),
        other_routes: args.compat.map(|_| ferrolb_fib::driver::follow_other_routes(&io, end.clone())),
        felix_rules,
        l2_status: l2.observed(),
        gateways: ferrolb_fib::driver::follow_gateways(&io, end.clone()),
        links,
        reports: Queue::new(&args.node_name, &source.writer, args.fail_endpoints, &io),
        keys: key_source.follow(keys, &io, end.clone()),
        args: args.clone(),
        io: io.clone(),
        source,
        gossip,
        address,
        l2,
        addresses_seen,
        requests,
        probes: JoinSet::new(),
        metrics,
        ready: probes.ready,
        watchdog: probes.watchdog,
        faults: FaultList::default(),
        last: LastValues::default(),
    };
    if let Some(control_plane) = args.control_plane()? {
        speaker.endpoint = Some(speaker.start_endpoint(control_plane, own, cluster_id).await?);
    }
    Box::pin(run_to_end(speaker, &shutdown, &end)).await
}

/// The announcer, with the claims of other hosts that it receives.
type Announcer = (ferrolb_l2::driver::Handle, mpsc::Receiver<ferrolb_l2::AddressClaim>);

/// Starts the threads that have real-time priority.
fn spawn_real_time(
    args: &SpeakerArgs,
    address: SocketAddr,
    cluster_id: &str,
    profile: Profile,
    keys: &Keys,
) -> Result<(Announcer, gossip::Handle), RunError> {
    let l2_config = l2_config(args, &profile);
    let start =
        || (ferrolb_l2::driver::spawn(l2_config), spawn_gossip(args, address, cluster_id.to_owned(), profile, keys));
    let (l2, gossip) = priority::in_real_time(start).map_err(ferrolb_l2::driver::SpawnError::Thread)?;
    Ok((l2?, gossip?))
}

/// Starts the two threads that share the veth pair.
fn spawn_veth_users(
    args: &SpeakerArgs,
    address: SocketAddr,
    data_plane: data_plane::DataPlaneState,
    handles: check_thread::Handles,
    metrics: &Metrics,
) -> Result<(AvoidanceThread, CheckThread), RunError> {
    let veth = VethKeeper::new(args, address, data_plane);
    let tables = handles.tables.clone();
    let avoidance = AvoidanceThread::spawn(args, address, tables, metrics.avoidance.clone(), veth.state.subscribe());
    let check_thread = CheckThread::spawn(args.options(), handles, veth);
    Ok((avoidance.map_err(RunError::Thread)?, check_thread.map_err(RunError::Thread)?))
}

fn log_ignored_flags(args: &SpeakerArgs) {
    for (name, value) in args.ignored.given() {
        tracing::info!(name, value, "MetalLB flag accepted and ignored");
    }
}

fn new_node(args: &SpeakerArgs, gossip: &gossip::Handle) -> Node {
    let view = Arc::clone(&gossip.view.borrow());

    let node = Node::new(NodeName::from(args.node_name.as_str()), args.options(), view).with_uptime(host::uptime());
    let node = node.with_boot_id(host::boot_id()).with_return_gateways(ferrolb_fib::driver::read_return_gateways());
    let node = if args.fail_endpoints { node.with_health_reports() } else { node };
    if matches!(args.source.parse(), Ok(Location::Kubernetes)) { node.with_shared_statuses() } else { node }
}

/// Runs the main loop until `shutdown`, hands the addresses over, and then cancels `end`.
async fn run_to_end(
    mut speaker: Speaker,
    shutdown: &CancellationToken,
    end: &CancellationToken,
) -> Result<(), RunError> {
    let io = speaker.io.clone();
    let result = speaker.run(shutdown).await;
    shutdown.cancel();
    let orderly = result.is_ok() && speaker.hand_over().await;
    Box::pin(speaker.end()).await;
    end.cancel();
    io.close();
    if orderly && tokio::time::timeout(LAST_WRITES_TIMEOUT, io.wait()).await.is_err() {
        tracing::warn!("the last status could not be written; is its disk stuck?");
    }
    result
}

/// Opens the source, and serves health and metrics. The API server, if it is the source, authorizes readers of metrics. Also returns
/// the DaemonSet of `--daemon-set`, and the check of the API server. On an API server, `keys` gets the Secret of `--gossip-secret`.
async fn open(
    args: &SpeakerArgs,
    keys: &mut KeySource,
    io: &TaskTracker,
    end: &CancellationToken,
    registry: Registry,
    probes: &Probes,
    (tasks, shutdown): (&TaskTracker, &CancellationToken),
) -> Result<(Source, Option<OwnDaemonSet>, watch::Receiver<Option<String>>), RunError> {
    let (failure_tx, failure) = watch::channel(None);
    if let Some(ControlPlane { addresses, .. }) = args.control_plane()? {
        ferrolb_daemon::serve(&args.daemon, registry, Probes { addresses, ..probes.clone() }, tasks, shutdown).await?;
        return Ok((Source::empty(&NAME.namespace, io, end.clone()), None, failure));
    }

    routes::use_link_addresses(args.ml_bindport);
    let namespace = configured_namespace(args.namespace.clone());
    match args.source.parse()? {
        Location::Directory(path) => {
            let source = ferrolb_source::open_directory(&path, namespace, args.component(), io, end.clone())?;
            ferrolb_daemon::serve(&args.daemon, registry, probes.clone(), tasks, shutdown).await?;
            Ok((source, None, failure))
        }
        Location::Kubernetes => {
            let (client, contact) =
                kubernetes::monitored_client(args.kubeconfig.as_deref(), args.checks != CheckMode::Off)
                    .await
                    .map_err(SourceError::from)?;
            let permissions = Permissions::new(client.clone());
            let ask = move |token, path| {
                let asked = permissions.clone().may_get(token, path);
                async move { asked.await.map(access) }
            };
            let serving = ferrolb_daemon::secure_serving(&args.secure_serving, &args.tls, ask, tasks, shutdown)?;
            let health = IpAddr::V4(Ipv4Addr::LOCALHOST);
            ferrolb_daemon::serve_secure(&args.daemon, serving, health, registry, probes.clone(), tasks, shutdown)
                .await?;
            let (pod, node) = (args.pod_name.clone(), args.node_name.clone());
            let (no_service_bgp_status, node_summaries) = (!args.service_bgp_statuses, args.node_summaries);
            let identity =
                Identity { component: COMPONENT.to_owned(), pod, node, no_service_bgp_status, node_summaries };
            let namespace = kubernetes::namespace(namespace);
            if let Some(name) = &args.gossip_secret {
                let content = kubernetes::follow_secret(&client, &namespace, name, keys.entry(), io, end.clone());
                keys.secret = Some(keys::Secret { name: name.clone(), content });
            }
            let daemon_set = args.daemon_set.as_ref().map(|name| OwnDaemonSet::new(&client, &namespace, name));
            let source =
                ferrolb_source::open_kubernetes(&client, args.component(), identity, namespace, io, end.clone());
            if let Some(contact) = contact {
                io.spawn(end.clone().run_until_cancelled_owned(contact.check(client, source.clone(), failure_tx)));
            }
            Ok((source, daemon_set, failure))
        }
    }
}

fn access(permission: Permission) -> Access {
    match permission {
        Permission::Granted => Access::Granted,
        Permission::Unauthenticated => Access::Unauthenticated,
        Permission::Forbidden => Access::Forbidden,
    }
}

fn l2_config(args: &SpeakerArgs, profile: &Profile) -> ferrolb_l2::Config {
    ferrolb_l2::Config {
        refresh: Duration::from_secs(args.gratuitous_arp_interval),
        seed: host::seed(&args.node_name),
        announce_in_use: args.announce_in_use,
        stall_tolerance: Some(profile.stall_tolerance()),
        is_control_plane: args.options().control_plane.is_some(),
    }
}

fn spawn_gossip(
    args: &SpeakerArgs,
    address: SocketAddr,
    cluster_id: String,
    profile: Profile,
    keys: &Keys,
) -> Result<gossip::Handle, gossip::Error> {
    let name = NodeName::from(args.node_name.as_str());
    match &keys.ring {
        Some(ring) => gossip::spawn(gossip::Config::new(name, address, profile, cluster_id, ring.clone())?),
        None => gossip::driver::spawn_without_keys(name, address, profile, cluster_id),
    }
}
