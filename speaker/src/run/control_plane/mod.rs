//! Connects the speaker of the [control plane](crate::control_plane) to its API server, the kernel and the other nodes.

mod addresses;
mod args;
mod delivery;
mod discovery;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_gossip::{NodeName, View};
use ferrolb_source::kubernetes::readyz::Readyz;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;

pub(super) use self::addresses::follow_addresses;
pub use self::args::{ControlPlaneError, defaults_of_source};
use self::delivery::Delivery;
use self::discovery::Discovery;
use self::tasks::{Findings, Tasks};
use super::keys::Keys;
use super::tables::TableThread;
use crate::control_plane::{ControlPlane, ControlPlaneArgs, LocalState, Obstacle};
use crate::faults::ControlPlaneState;
use crate::node::Node;

/// Number of failures of discovery in a row that are a fault. A move causes one or two.
const DISCOVERY_FAILURES: u32 = 5;

/// The delivery and the tasks. They end when this is dropped.
pub(super) struct Endpoint {
    control_plane: ControlPlane,
    /// The node's own address for each address of the control plane. The second may be missing.
    own: Vec<IpAddr>,
    delivery: Delivery,
    announces: watch::Sender<bool>,
    findings: watch::Receiver<Findings>,
    state: LocalState,
    /// The gossip addresses of the members, and of those that were declared down.
    known: BTreeMap<NodeName, SocketAddr>,
    socket_error: Option<String>,
    _tasks: JoinSet<()>,
}

/// The parts of a speaker that its endpoint uses.
pub(super) struct Handles {
    pub(super) keys: watch::Receiver<Keys>,
    pub(super) view: watch::Receiver<Arc<View>>,
    pub(super) links: watch::Receiver<Arc<Links>>,
    pub(super) tables: TableThread,
    pub(super) io: TaskTracker,
}

// === impl Endpoint ===

impl Endpoint {
    pub(super) async fn start(
        args: ControlPlaneArgs,
        Handles { keys, view, links, tables, io }: Handles,
        control_plane: ControlPlane,
        own: Vec<IpAddr>,
        cluster_id: String,
    ) -> Result<Self, ControlPlaneError> {
        let ControlPlaneArgs { api_server_port, readyz_kubeconfig, .. } = args;
        let address = view.borrow().me.addr;
        let port = address.port();
        let listener = TcpListener::bind(address).await.map_err(|error| ControlPlaneError::Listen(port, error))?;
        let shared = SocketAddr::new(control_plane.first(), port);
        let solicitations = discovery::bind_shared(shared).map_err(|error| ControlPlaneError::Listen(port, error))?;
        // After the ports, which a second speaker on the node would not get.
        let mut delivery = Delivery::new(&control_plane.addresses, port, api_server_port, tables)?;
        delivery.set(&[], &own, &BTreeSet::new()).await?;

        let announces = watch::Sender::new(false);
        let tasks = Tasks { announces: announces.subscribe(), findings: watch::Sender::default() };
        let findings = tasks.findings.subscribe();
        let readyz = Readyz::new((address.ip(), api_server_port).into(), readyz_kubeconfig, io);
        let discovery =
            Arc::new(Discovery { keys, view, links, solicitations, cluster_id, api_server_port, clients: None.into() });

        let mut running = JoinSet::new();
        running.spawn(tasks.clone().check(readyz));
        running.spawn(tasks.clone().discover(Arc::clone(&discovery), shared));
        running.spawn(tasks.clone().list_listeners(own.iter().map(|own| (*own, api_server_port).into()).collect()));
        running.spawn(tasks.reset_clients(control_plane.addresses.clone(), api_server_port));
        running.spawn(discovery.serve(listener));

        Ok(Self {
            delivery,
            state: LocalState::default(),
            known: BTreeMap::new(),
            _tasks: running,
            socket_error: discovery::clients_of(api_server_port).err().map(|error| error.to_string()),
            control_plane,
            own,
            announces,
            findings,
        })
    }

    /// Delivers the addresses of the plan, unless another host has them. This comes before their first frame.
    pub(super) async fn deliver(&mut self, node: &Node) -> Result<(), ControlPlaneError> {
        let status = node.links().layer2();
        let is_answered = |address: &IpAddr| status.vips.get(address).is_some_and(|vip| !vip.interfaces.is_empty());

        let mut planned: Vec<IpAddr> = node.plan().l2.iter().map(|announcement| announcement.vip).collect();
        planned.retain(|address| is_answered(address) || status.in_use.iter().all(|other| other.vip != *address));
        let listeners = Arc::clone(&self.findings.borrow().listeners);
        self.delivery.set(&planned, &self.own, &listeners).await?;

        let announces = planned.iter().any(is_answered);
        self.announces.send_if_modified(|before| std::mem::replace(before, announces) != announces);
        Ok(())
    }

    /// The addresses at which the API server should be reached on this node, each after the virtual address that it stands for.
    pub(super) fn destinations(&self, node: &Node) -> Vec<(IpAddr, IpAddr)> {
        let mut destinations = Vec::new();
        for (&address, &own) in self.control_plane.addresses.iter().zip(&self.own) {
            let is_announced = node.links().layer2().vips.get(&address).is_some_and(|vip| !vip.interfaces.is_empty());
            destinations.push((address, own));
            destinations.extend(is_announced.then_some((address, address)));
        }
        destinations
    }

    /// The state for the node.
    pub(super) fn state(&mut self, view: &View) -> LocalState {
        self.state.is_ready = self.findings.borrow_and_update().health.is_ready;
        self.state.is_stopped = self.findings.borrow().health.is_stopped;
        self.state.is_served |= self.is_answered_by_member(view);
        self.state
    }

    /// Follows the node's addresses, and returns the first. An address that is merely gone may come back.
    pub(super) fn follow_links(&mut self, links: &Links) -> Result<Option<IpAddr>, ControlPlaneError> {
        match self.control_plane.node_addresses(links, &self.own) {
            Ok(found) => self.own = found,
            Err(Obstacle::NoSubnet(..)) => return Ok(None),
            Err(obstacle) => return Err(ControlPlaneError::Obstacle(obstacle)),
        }
        self.delivery.links_changed();
        Ok(self.own.first().copied())
    }

    /// The observations of the speaker with this gossip address.
    pub(super) fn observed(&self, me: SocketAddr) -> ControlPlaneState {
        let findings = self.findings.borrow();
        let discovery_error = findings.discovery_error.as_ref().filter(|(_, count)| *count >= DISCOVERY_FAILURES);
        ControlPlaneState {
            failure: findings.health.failure.clone(),
            is_refused: findings.health.is_refused,
            socket_error: self.socket_error.clone(),
            lacks_arp_guard: self.delivery.lacks_arp_guard(),
            has_limited_listener: self.delivery.has_limited_listener(),
            unserved: self.control_plane.addresses.get(self.own.len()).copied(),
            is_uncounted: !*self.announces.borrow()
                && findings.recent_answer().is_some_and(|answer| !answer.members.contains(&me)),
            discovery_error: discovery_error.map(|(error, _)| (error.kind(), error.to_string())),
        }
    }

    /// Whether the owner has answered, and gossip passes both ways. A firewall may pass only TCP, or only what this node sends.
    fn is_answered_by_member(&self, view: &View) -> bool {
        view.members.len() > 1
            && self.findings.borrow().recent_answer().is_some_and(|answer| answer.members.contains(&view.me.addr))
    }

    /// The members that the owner has named, and those that this node has seen. The latter join again after a partition.
    pub(super) fn seeds(&mut self, view: &View) -> BTreeSet<SocketAddr> {
        self.known.retain(|name, _| view.lost.contains_key(name));
        self.known.extend(view.members.values().map(|member| (member.name.clone(), member.addr)));

        let findings = self.findings.borrow();
        let named = findings.recent_answer().into_iter().flat_map(|answer| &answer.members);
        named.chain(self.known.values()).copied().collect()
    }
}

/// Waits for new findings; for ever in a speaker that announces Services.
pub(super) async fn changed(endpoint: &mut Option<Endpoint>) {
    if let Some(endpoint) = endpoint
        && endpoint.findings.changed().await.is_ok()
    {
        return;
    }
    std::future::pending::<()>().await;
}
