//! The supervisor: builds the network, starts the processes, serves the control socket.
//!
//! It runs as pid 2 of the lab, in the network namespace of the switch; see `namespaces` for how it gets there. It
//! ends on request (`lab down`) or when `lab up` closes its stream; the end of the supervisor is the end of the lab.

mod apiserver;
mod blocks;
mod cables;
mod cluster;
mod command;
mod daemons;
mod defaults;
mod defects;
mod events;
mod fabric;
mod faults;
mod kind;
mod leaves;
mod manifests;
mod metallb;
mod neighbours;
mod network_plugin;
mod processes;
mod proxy;
mod routers;
mod speakers;
mod store;
mod sysctls;
mod topology;
mod variants;

use std::collections::BTreeSet;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nix::unistd::geteuid;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::OwnedReadHalf;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::apiserver::ApiServer;
use self::command::Runner;
use self::daemons::admin_socket;
use self::events::Events;
use self::faults::ActiveFaults;
use self::manifests::Manifests;
use self::processes::{Processes, Spec};
use self::proxy::{LoadedRules, Objects, Proxy};
use self::store::ObjectStore;
use self::topology::Uplink;
use crate::error::{Error, chain, system};
use crate::layout::{BACKEND_PORT, BGP_PORT, Layout, RouteMode, SWITCH};
use crate::namespaces::{SOURCE_FOLDER, stream_to_lab_up};
use crate::protocol::{Event, Fault, HostState, Reply, Request, Setup, State};

/// Timeout until every node's rules match new endpoints; only a hang reaches it.
const RULES_DEADLINE: Duration = Duration::from_secs(20);

/// State of a running lab.
struct Supervisor {
    setup: Setup,
    init_pid: u32,
    layout: Layout,
    runner: Runner,
    events: Arc<Events>,
    processes: Processes,
    store: ObjectStore,
    /// Objects that the proxy has read last.
    objects: Arc<Mutex<Objects>>,
    /// Objects from which every node's proxy rules were made.
    applied: watch::Receiver<Objects>,
    /// The proxy's rules of every node.
    proxy_rules: LoadedRules,
    /// Whether the stand-in for a network plugin is on.
    network_plugin: AtomicBool,
    /// Held while a fault is injected.
    one_fault: tokio::sync::Mutex<()>,
    /// The faults that are not repaired yet.
    active: Mutex<ActiveFaults>,
    end: CancellationToken,
}

/// The hidden verb `supervise`.
pub(crate) fn supervise(init_pid: u32) -> Result<u8, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(system("start the asynchronous runtime"))?;
    runtime.block_on(serve(init_pid))
}

async fn serve(init_pid: u32) -> Result<u8, Error> {
    let listener = io::stdin().as_fd().try_clone_to_owned().map_err(system("take over the control socket"))?;
    let listener = std::os::unix::net::UnixListener::from(listener);
    listener.set_nonblocking(true).map_err(system("prepare the control socket"))?;
    let listener = UnixListener::from_std(listener).map_err(system("prepare the control socket"))?;
    let stream = stream_to_lab_up()?;
    stream.set_nonblocking(true).map_err(system("prepare the stream to `lab up`"))?;
    let (reader, writer) = UnixStream::from_std(stream).map_err(system("prepare the stream to `lab up`"))?.into_split();
    let events = Arc::new(Events::new(writer));
    let mut reader = BufReader::new(reader);
    let mut line = String::new();
    reader.read_line(&mut line).await.map_err(system("read the setup from `lab up`"))?;
    let setup: Setup = serde_json::from_str(&line)?;

    let result = tokio::select! {
        biased;
        () = lab_up_ended(reader) => return Ok(0),
        result = run(setup, init_pid, listener, Arc::clone(&events)) => result,
    };
    match result {
        Ok(()) => Ok(0),
        Err(error) => {
            events.emit(Event::Failed { reason: chain(&error) }).await;
            Ok(1)
        }
    }
}

/// Returns when `lab up` closes its stream, on which it sends nothing after the setup.
async fn lab_up_ended(mut stream: BufReader<OwnedReadHalf>) {
    let mut line = String::new();
    while stream.read_line(&mut line).await.is_ok_and(|count| count > 0) {
        line.clear();
    }
}

async fn run(setup: Setup, init_pid: u32, listener: UnixListener, events: Arc<Events>) -> Result<(), Error> {
    let options = &setup.options;
    let layout = match &setup.cluster {
        None => Layout::new(options.nodes, options.family),
        Some(cluster) if cluster.kind.is_some() => Layout::for_kind(options.nodes, options.family),
        Some(_) => Layout::for_cluster(options.nodes, options.family),
    };
    let layout = layout.with_routers(options.routers()).with_networks(options.networks).with_variants(&options.hosts);
    let layout = layout.with_fabric(options.fabric);
    // MetalLB's speakers do not distribute pod routes.
    let layout = layout.with_learned_routes(match &setup.cluster {
        None => options.routes.or(options.fabric.map(|_| RouteMode::Mesh)),
        Some(cluster) if cluster.kind.as_ref().is_some_and(|kind| kind.mode.has_network_plugin()) => None,
        Some(cluster) if cluster.flannel.is_some() => None,
        Some(cluster) => cluster.metallb.is_none().then_some(RouteMode::Mesh),
    });
    let runner = Runner::new(&setup.lab);
    let store = build(&setup, &layout, &runner, &events).await?;
    let objects = Arc::<Mutex<Objects>>::default();
    // In a cluster the rules are kube-proxy's own.
    let served = if setup.cluster.is_some() { Layout::new(0, options.family) } else { layout.clone() };
    let proxy = Proxy::new(runner.clone(), Arc::clone(&events), served, store.source(), Arc::clone(&objects));
    let supervisor = Arc::new(Supervisor {
        processes: Processes::new(runner.clone(), Arc::clone(&events)),
        store,
        objects,
        applied: proxy.applied(),
        proxy_rules: proxy.loaded(),
        network_plugin: AtomicBool::new(false),
        one_fault: tokio::sync::Mutex::new(()),
        active: Mutex::default(),
        end: CancellationToken::new(),
        init_pid,
        layout,
        runner,
        events,
        setup,
    });
    tokio::select! {
        biased;
        () = supervisor.end.cancelled() => Ok(()),
        result = accept(Arc::clone(&supervisor), listener) => result,
        result = proxy.run() => result.map(|never| match never {}),
        result = supervisor.store.follow_events() => result.map(|never| match never {}),
        result = supervisor.start_everything() => result,
    }
}

/// Builds the network, starts the API server if requested, and applies the initial objects.
async fn build(setup: &Setup, layout: &Layout, runner: &Runner, events: &Events) -> Result<ObjectStore, Error> {
    events.progress(&format!("connecting {} nodes, a gateway and a client", setup.options.nodes)).await;
    let uplink = if setup.kubernetes.is_some() || setup.cluster.is_some() { Uplink::ApiServer } else { Uplink::None };
    let mut hosts = layout.hosts().to_vec();
    if setup.is_on_kind() {
        // Docker makes their namespaces and cables.
        hosts.retain(|host| !crate::cluster::kind::is_container(host));
    }
    let in_namespaces = Layout::of(layout.family(), hosts, layout.learned_routes()).with_fabric(layout.fabric());
    topology::build(runner, &in_namespaces, uplink).await?;
    let manifests = Manifests::new(Path::new(SOURCE_FOLDER));
    if let Some(cluster) = &setup.cluster {
        return Ok(ObjectStore::ApiServer(Box::new(cluster::prepare(cluster, layout, manifests).await?)));
    }
    let store = match &setup.kubernetes {
        None => ObjectStore::Directory(manifests),
        Some(programs) => {
            events.progress("starting etcd and kube-apiserver").await;
            let server = ApiServer::start(programs, manifests, layout).await?;
            events.progress(&format!("the API server at {} has the CRDs and the roles", server.address())).await;
            ObjectStore::ApiServer(Box::new(server))
        }
    };
    let values = setup.options.values_or_default();
    for (name, text) in defaults::all(layout, setup.options.services, &values) {
        store.apply(name, &text).await?;
    }
    daemons::write_gossip_key(layout).map_err(system("write the gossip key"))?;
    Ok(store)
}

/// Serves the control socket; requests run concurrently.
async fn accept(supervisor: Arc<Supervisor>, listener: UnixListener) -> Result<(), Error> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (stream, _) = accepted.map_err(system("accept a control connection"))?;
                // The address is open to every user of the machine.
                if stream.peer_cred().is_ok_and(|peer| peer.uid() == geteuid().as_raw()) {
                    connections.spawn(serve_connection(Arc::clone(&supervisor), stream));
                }
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// One request, one reply. A caller that hangs up early gets none; what it asked for is done all the same.
async fn serve_connection(supervisor: Arc<Supervisor>, stream: UnixStream) {
    let (reader, mut writer) = stream.into_split();
    let mut line = String::new();
    if !BufReader::new(reader).read_line(&mut line).await.is_ok_and(|count| count > 0) {
        return;
    }
    let reply = match serde_json::from_str::<Request>(&line) {
        Ok(request) => {
            supervisor.answer(request).await.unwrap_or_else(|error| Reply::Refused { reason: chain(&error) })
        }
        Err(error) => Reply::Refused { reason: format!("the request cannot be read: {error}") },
    };
    let ends = matches!(serde_json::from_str(&line), Ok(Request::Down));
    if let Ok(text) = serde_json::to_string(&reply) {
        writer.write_all((text + "\n").as_bytes()).await.ok();
    }
    if ends {
        supervisor.end.cancel();
    }
}

// === impl Supervisor ===

impl Supervisor {
    /// Starts the processes and emits [`Event::Ready`]; returns only on failure.
    async fn start_everything(&self) -> Result<(), Error> {
        self.start_network_plugin().await?;
        for spec in routers::specs(&self.layout)? {
            self.processes.start(spec).await?;
        }
        // A speaker that waits 5 s for BGP starts BFD first, and FRR 8.4 then resets the BGP session once (FRRouting/frr#17344).
        for router in self.layout.routers() {
            self.until(&format!("{} listens", router.name), || self.listens(&router.name, BGP_PORT)).await?;
        }

        if let Some(cluster) = &self.setup.cluster {
            match &cluster.kind {
                Some(kind) => self.start_kind(cluster, kind).await?,
                None => self.start_cluster(cluster).await?,
            }
            self.events.emit(Event::Ready { layout: self.layout.clone() }).await;
            return std::future::pending().await;
        }
        self.events.progress("starting processes").await;
        let backends = daemons::backends(&self.setup.lab, &self.layout);
        for spec in backends.iter().cloned().chain(self.prepare_daemons().await?) {
            self.processes.start(spec).await?;
        }
        for backend in &backends {
            self.until(&format!("{} listens", backend.name), || self.listens(&backend.place, BACKEND_PORT)).await?;
        }
        self.events.emit(Event::Ready { layout: self.layout.clone() }).await;
        std::future::pending().await
    }

    /// Returns the specifications of the controller and of the present nodes' speakers, and applies the objects that they need.
    async fn prepare_daemons(&self) -> Result<Vec<Spec>, Error> {
        let Some(binaries) = &self.setup.binaries else { return Ok(Vec::new()) };
        let (layout, origin) = (self.current_layout(), self.store.origin().await?);
        let options = &self.setup.options;
        let mut more = options.speaker_flags.clone();
        // The chart gives this flag for the manual's values.
        more.extend(options.fabric.map(|_| "--tunnel-port=7948".to_owned()));
        let mut specs =
            daemons::daemons(&self.setup.lab, binaries, &layout, &origin, options.profile.as_deref(), &more);

        if let Some(program) = &self.setup.metallb_speaker {
            self.store.apply(metallb::PODS_FILE, &metallb::pods(&layout)).await?;
            specs.retain(|spec| spec.name == daemons::CONTROLLER);
            specs.extend(layout.nodes().map(|node| metallb::speaker(program, node)));
        }
        Ok(specs)
    }

    async fn listens(&self, place: &str, port: u16) -> Result<(), String> {
        let mut ss = self.runner.command_in(place);
        ss.args(["ss", "--no-header", "--tcp", "--listening", "--numeric", &format!("sport = :{port}")]);
        let sockets = command::run(&mut ss, None).await.map_err(|error| chain(&error))?;
        if sockets.trim().is_empty() { Err("no socket".to_owned()) } else { Ok(()) }
    }

    async fn answer(&self, request: Request) -> Result<Reply, Error> {
        match request {
            Request::State => return Ok(Reply::State { state: Box::new(self.state().await?) }),
            Request::Enter { place } => {
                let places = self.layout.places();
                if !places.contains(&place) {
                    let reason = format!("there is no place {place}: choose one of {}", places.join(", "));
                    return Err(Error::Refused { reason });
                }
                return Ok(Reply::Pid { pid: self.init_pid });
            }
            Request::Apply { name, text } => self.store.apply(&name, &text).await?,
            Request::Remove { name } => self.store.remove(&name).await?,
            Request::Read { path } => return Ok(Reply::Text { text: self.store.read(&path).await? }),
            Request::Get { path } => return Ok(Reply::Text { text: Some(self.get(&path).await?) }),
            Request::Logs { name } => return Ok(Reply::Text { text: self.log(&name)? }),
            Request::EndpointsOn { nodes } => self.endpoints_on(&nodes).await?,
            Request::NetworkPlugin { enabled } => self.set_network_plugin(enabled).await?,
            Request::AddSpareNode => self.add_spare_node().await?,
            Request::RemoveSpareNode => self.remove_spare_node().await?,
            Request::Fault(fault) => return self.inject(fault).await,
            Request::ClientArp { address } => {
                return Ok(Reply::Mac { mac: neighbours::entry(&self.runner, "client", address).await? });
            }
            // Asked by the gateway: the client's own table stays as it is.
            Request::Owner { address } => {
                return Ok(Reply::Mac { mac: neighbours::resolve(&self.runner, "gateway", address).await? });
            }
            Request::Announcements => {
                let binaries = self.setup.binaries.as_ref();
                let announcements = match binaries {
                    Some(binaries) => speakers::announcements(&binaries.cli, &self.layout).await,
                    None => Vec::new(),
                };
                return Ok(Reply::Announcements { announcements });
            }
            Request::Down => self.events.progress("going down").await,
        }
        Ok(Reply::Done)
    }

    async fn inject(&self, fault: Fault) -> Result<Reply, Error> {
        match fault {
            Fault::Kill { node } => self.kill_node(&node).await?,
            Fault::Heal { node: Some(node) } => self.heal_node(&node).await?,
            Fault::Heal { node: None } => self.heal_all().await?,
            Fault::Impair { node, defect } => self.impair(&node, defect).await?,
            Fault::Cut { host } => self.cut(&host, true).await?,
            Fault::Uncut { host } => self.cut(&host, false).await?,
            Fault::Partition { groups } => self.partition(groups.0).await?,
            Fault::Loss { percent, host } => self.lose(percent, host.as_deref()).await?,
            Fault::Pause { node, duration: _ } => self.pause_speaker(&node, true).await?,
            Fault::Resume { node } => self.pause_speaker(&node, false).await?,
            Fault::Carrier { host, carrier } => self.carrier(&host, carrier).await?,
            Fault::Rename { node, interface } => self.rename(&node, &interface).await?,
            Fault::Mac { node, mac } => self.change_mac(&node, mac).await?,
            Fault::Drain { node } => self.drain(&node, true).await?,
            Fault::Undrain { node } => self.drain(&node, false).await?,
            Fault::Stop { node } => return Ok(Reply::Exited { exit: self.stop_speaker(&node).await? }),
            Fault::Start { node } => self.start_speaker(&node).await?,
            Fault::Replace { node, new_address } => self.replace_node(&node, new_address).await?,
            Fault::RestartController => self.restart_controller().await?,
            Fault::Rolling => {
                return Err(Error::Refused { reason: "a rolling update is made of stops and starts".to_owned() });
            }
        }
        Ok(Reply::Done)
    }

    /// Moves the endpoints of the initial Services, and waits until every node's rules match.
    async fn endpoints_on(&self, nodes: &[String]) -> Result<(), Error> {
        self.needs_own_objects()?;
        let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
        let (name, text) = defaults::endpoints_on(&self.current_layout(), self.setup.options.services, &names)?;
        self.store.apply(name, &text).await?;
        let desired: BTreeSet<String> = nodes.iter().cloned().collect();
        let mut applied = self.applied.clone();
        let followed = applied.wait_for(|objects| {
            defaults::service_keys(self.setup.options.services)
                .all(|key| proxy::endpoints_are_on(objects, &key, &desired))
        });
        let waited = timeout(RULES_DEADLINE, followed).await;
        let what = || "every node's rules follow from the endpoints".to_owned();
        // The proxy lives as long as this does.
        waited.map(drop).map_err(|_elapsed| Error::TimedOut { what: what(), after: RULES_DEADLINE })
    }

    /// Refuses an operation in a cluster, where Nodes and endpoints are not the lab's own manifests.
    fn needs_own_objects(&self) -> Result<(), Error> {
        match self.setup.cluster {
            None => Ok(()),
            Some(_) => Err(Error::Refused { reason: "in a cluster that is done by kubectl".to_owned() }),
        }
    }

    /// Output of a process; `None` when there is no such process.
    fn log(&self, process: &str) -> Result<Option<String>, Error> {
        let elsewhere = match &self.setup.cluster {
            Some(_) => cluster::has_log(process, &self.layout),
            None => self.store.api_server().is_some_and(|server| server.runs(process)),
        };
        if elsewhere {
            return processes::read_log(process).map(Some);
        }
        self.processes.log(process)
    }

    async fn state(&self) -> Result<State, Error> {
        let links = self.runner.ip_json(SWITCH, &["link", "show"]).await?;
        let links = links.as_array().map_or_default(Vec::as_slice);
        let is_up = |name: &str| {
            let port = links.iter().find(|link| link.get("ifname").is_some_and(|port| port == name));
            port.and_then(|link| link.get("operstate")).is_some_and(|state| state == "UP")
        };
        let active = self.active.lock();
        let host = |host: &crate::layout::Host| HostState {
            host: active.host(host),
            link_up: is_up(&host.name),
            faults: active.at(&host.name),
        };
        Ok(State {
            name: self.setup.name.clone(),
            holder_pid: self.setup.holder_pid,
            init_pid: self.init_pid,
            family: self.layout.family(),
            learned_routes: self.layout.learned_routes(),
            fabric: self.layout.fabric(),
            hosts: self.layout.hosts().iter().map(host).collect(),
            processes: self.processes.states(),
            api_server: self.store.api_server().map(ApiServer::address),
            services: proxy::service_states(&self.objects.lock()),
        })
    }
}
