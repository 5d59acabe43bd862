//! Connects the speaker of the [control plane](crate::control_plane) to its API server, the kernel and the other nodes.

mod addresses;
mod args;
mod delivery;
mod discovery;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ferrolb_gossip::{NodeName, View};
use ferrolb_source::kubernetes::readyz::Readyz;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(super) use self::addresses::follow_addresses;
pub use self::args::{ControlPlaneError, defaults_of_source};
use self::delivery::Delivery;
use self::discovery::Discovery;
use self::tasks::{Findings, REFUSED, Tasks};
use super::speaker::Speaker;
use super::{RunError, now};
use crate::admin::{Fault, FaultCode};
use crate::control_plane::{ControlPlane, ControlPlaneArgs, LocalState, Obstacle};
use crate::node::Observation;

/// Number of failures of discovery in a row that are a fault. A move causes one or two.
const DISCOVERY_FAILURES: u32 = 5;

/// The delivery and the tasks. They end when this is dropped.
pub(super) struct Endpoint {
    control_plane: ControlPlane,
    /// The node's own address for each address of the control plane. The second may be missing.
    own: Vec<IpAddr>,
    port: u16,
    delivery: Delivery,
    announces: watch::Sender<bool>,
    findings: watch::Receiver<Findings>,
    state: LocalState,
    /// The gossip addresses of the members, and of those that were declared down.
    known: BTreeMap<NodeName, SocketAddr>,
    kernel_problem: Option<String>,
    _tasks: JoinSet<()>,
}

// === impl Endpoint ===

impl Endpoint {
    pub(super) async fn start(
        speaker: &Speaker,
        control_plane: ControlPlane,
        own: Vec<IpAddr>,
        cluster_id: String,
    ) -> Result<Self, ControlPlaneError> {
        let ControlPlaneArgs { api_server_port, readyz_kubeconfig, .. } = speaker.args.control_plane.clone();
        let port = speaker.address.port();
        let listener =
            TcpListener::bind(speaker.address).await.map_err(|error| ControlPlaneError::Listen(port, error))?;
        let shared = SocketAddr::new(control_plane.first(), port);
        let solicitations = discovery::bind_shared(shared).map_err(|error| ControlPlaneError::Listen(port, error))?;
        // After the ports, which a second speaker on the node would not get.
        let mut delivery = Delivery::new(&control_plane.addresses, port, api_server_port)?;
        delivery.set(&[], &own, &BTreeSet::new())?;

        let kernel_problem = unlisted_clients(api_server_port);
        if let Some(problem) = &kernel_problem {
            tracing::warn!("{problem}");
        }

        let announces = watch::Sender::new(false);
        let tasks = Tasks { announces: announces.subscribe(), findings: watch::Sender::default() };
        let findings = tasks.findings.subscribe();
        let readyz = Readyz::new((speaker.address.ip(), api_server_port).into(), readyz_kubeconfig, speaker.io.clone());
        let discovery = Arc::new(Discovery {
            keys: speaker.keys.clone(),
            view: speaker.gossip.view.clone(),
            links: speaker.links.clone(),
            solicitations,
            cluster_id,
            api_server_port,
            clients: None.into(),
        });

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
            kernel_problem,
            control_plane,
            own,
            port,
            announces,
            findings,
        })
    }

    /// Whether the owner has answered, and gossip passes both ways. A firewall may pass only TCP, or only what this node sends.
    fn is_answered_by_member(&self, view: &View) -> bool {
        view.members.len() > 1
            && self.findings.borrow().recent_answer().is_some_and(|answer| answer.members.contains(&view.me.addr))
    }

    /// The members that the owner has named, and those that this node has seen. The latter join again after a partition.
    fn seeds(&mut self, view: &View) -> BTreeSet<SocketAddr> {
        self.known.retain(|name, _| view.lost.contains_key(name));
        self.known.extend(view.members.values().map(|member| (member.name.clone(), member.addr)));

        let findings = self.findings.borrow();
        let named = findings.recent_answer().into_iter().flat_map(|answer| &answer.members);
        named.chain(self.known.values()).copied().collect()
    }
}

/// The problem and its remedy, if the kernel does not list the clients of the API server.
fn unlisted_clients(port: u16) -> Option<String> {
    let error = discovery::clients_of(port).err()?;
    Some(format!(
        "idle watches are not reset after a move, and other listeners on the node's address are not reached, since sockets cannot be listed: {error}; load the kernel module tcp_diag and restart the speaker"
    ))
}

/// Waits for new findings, or for another program's change of the tables; for ever in a speaker that announces Services.
pub(super) async fn changed(endpoint: &mut Option<Endpoint>) {
    let Some(endpoint) = endpoint else { return std::future::pending().await };
    tokio::select! {
        Ok(()) = endpoint.findings.changed() => {}
        () = endpoint.delivery.tables.changed() => {}
    }
}

// === impl Speaker ===

impl Speaker {
    /// Delivers the addresses of the plan, unless another host has them. This comes before their first frame.
    pub(super) fn deliver_addresses(&mut self) -> Result<(), RunError> {
        let Some(endpoint) = &mut self.endpoint else { return Ok(()) };
        let status = self.node.links().layer2();
        let is_answered = |address: &IpAddr| status.vips.get(address).is_some_and(|vip| !vip.interfaces.is_empty());

        let mut planned: Vec<IpAddr> = self.node.plan().l2.iter().map(|announcement| announcement.vip).collect();
        planned.retain(|address| is_answered(address) || status.in_use.iter().all(|other| other.vip != *address));
        let listeners = Arc::clone(&endpoint.findings.borrow().listeners);
        endpoint.delivery.set(&planned, &endpoint.own, &listeners)?;

        let announces = planned.iter().any(is_answered);
        endpoint.announces.send_if_modified(|before| std::mem::replace(before, announces) != announces);
        Ok(())
    }

    /// Passes the findings to the kernel, the node and gossip.
    pub(super) async fn observe_control_plane(&mut self) -> Result<(), RunError> {
        self.deliver_addresses()?;

        let Some(endpoint) = &mut self.endpoint else { return Ok(()) };
        endpoint.state.is_ready = endpoint.findings.borrow_and_update().health.is_ready;
        endpoint.state.is_served |= endpoint.is_answered_by_member(&self.node.snapshot().view);
        self.node.observe(now(), Observation::ControlPlane(endpoint.state));

        let snapshot = self.node.snapshot();
        let mut seeds = endpoint.seeds(&snapshot.view);
        seeds.extend(self.args.seeds(&snapshot.cluster, self.address));
        self.set_seeds(seeds.into_iter().collect()).await
    }

    /// Follows the node's addresses, and fails if only a restart helps. An address that is merely gone may come back.
    pub(super) fn check_control_plane_links(&mut self) -> Result<(), RunError> {
        let Some(Endpoint { control_plane, own, delivery, .. }) = &mut self.endpoint else { return Ok(()) };
        match control_plane.node_addresses(self.node.links().all(), own) {
            Ok(found) => {
                if let Some((&before, &now)) = own.first().zip(found.first()).filter(|(before, now)| before != now) {
                    return Err(RunError::Renumbered { before, now });
                }
                *own = found;
                delivery.links_changed();
                self.deliver_addresses()
            }
            Err(Obstacle::NoSubnet(..)) => Ok(()),
            Err(obstacle) => Err(ControlPlaneError::Obstacle(obstacle).into()),
        }
    }

    pub(super) fn control_plane_faults(&self) -> Vec<Fault> {
        let Some(endpoint) = &self.endpoint else { return Vec::new() };
        let findings = endpoint.findings.borrow();
        let Findings { health, discovery_error, .. } = &*findings;
        let snapshot = self.node.snapshot();

        let mut faults = Vec::new();
        for name in snapshot.view.members.keys().filter(|name| !snapshot.has_ready_api_server(name)) {
            let mut message = "its API server is not ready".to_owned();
            if *name == snapshot.me && !health.failure.is_empty() {
                message = format!("{message}: {}", health.failure);
            }
            faults.push(Fault::new(FaultCode::ApiServerNotReady, "Node", name, message));
        }
        for problem in endpoint.kernel_problem.as_deref().into_iter().chain(endpoint.delivery.kernel_problems()) {
            faults.push(Fault::new(FaultCode::KernelSetting, "Node", &snapshot.me, problem));
        }
        if let Some(address) = endpoint.control_plane.addresses.get(endpoint.own.len()) {
            let message = format!("it has no address in the subnet of {address}, and cannot serve that address");
            faults.push(Fault::new(FaultCode::OutsideSubnet, "Node", &snapshot.me, message));
        }
        if !*endpoint.announces.borrow()
            && findings.recent_answer().is_some_and(|answer| !answer.members.contains(&self.address))
        {
            let remedy =
                format!("open UDP port {} between the nodes, and give them different host names", endpoint.port);
            let message = format!("the owner does not count it among the members; {remedy}");
            faults.push(Fault::new(FaultCode::GossipBlocked, "Node", &snapshot.me, message));
        }
        if health.is_refused {
            faults.push(Fault::new(FaultCode::NotChecked, "Node", &snapshot.me, REFUSED));
        }
        if let Some((error, DISCOVERY_FAILURES..)) = discovery_error {
            let remedy = if error.kind() == ErrorKind::InvalidData {
                "copy the same key file to all nodes".to_owned()
            } else {
                format!("open TCP port {} between the nodes, unless another program has the address", endpoint.port)
            };
            let message =
                format!("the members cannot be found through {}: {error}; {remedy}", endpoint.control_plane.first());
            faults.push(Fault::new(FaultCode::GossipBlocked, "Node", &snapshot.me, message));
        }
        faults
    }
}
