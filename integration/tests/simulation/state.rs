//! The state of the simulated cluster, as one sees it from outside.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_gossip::View;
use ferrolb_speaker::node::Phase;
use ipnet::IpNet;

use super::cluster::Simulation;
use super::kubernetes::ROUTER;
use super::node::Node;
use super::process::Process;

/// Time from when the router answers until a node must have a BGP session. BFD, which may depend on BGP or hold it up, takes up to 5 s.
const ESTABLISHED_WITHIN: Duration = Duration::from_secs(12);

// === impl Simulation ===

impl Simulation {
    /// The processes that exist, stopped ones included.
    pub(crate) fn processes(&self) -> BTreeSet<Node> {
        self.processes.keys().copied().collect()
    }

    /// The processes that run at this moment.
    pub(crate) fn running(&self) -> BTreeSet<Node> {
        self.processes.iter().filter(|(_, process)| !process.is_paused()).map(|(node, _)| *node).collect()
    }

    /// The processes that run and are not shutting down.
    pub(crate) fn working(&self) -> BTreeSet<Node> {
        let works = |process: &Process| !process.is_paused() && process.phase() == Phase::Working;
        self.processes.iter().filter(|(_, process)| works(process)).map(|(node, _)| *node).collect()
    }

    /// The latest view that a process has published.
    pub(crate) fn view(&self, node: Node) -> Option<Arc<View>> {
        self.processes.get(&node).map(Process::view)
    }

    /// Whether a node answers for an address at this moment; one that is stopped does not.
    pub(crate) fn answers(&self, node: Node, address: IpAddr) -> bool {
        self.processes.get(&node).is_some_and(|process| !process.is_paused() && process.answers(address))
    }

    /// The nodes that answer for an address at this moment.
    pub(crate) fn answering(&self, address: IpAddr) -> BTreeSet<Node> {
        self.processes.keys().copied().filter(|node| self.answers(*node, address)).collect()
    }

    /// The addresses for which a node would answer if it is not stopped.
    pub(crate) fn answered_by(&self, node: Node) -> BTreeSet<IpAddr> {
        self.processes.get(&node).map_or_default(Process::answered)
    }

    /// The nodes with an Established BGP session.
    pub(crate) fn connected(&self) -> BTreeSet<Node> {
        let connected = self.processes.iter().filter(|(_, process)| has_session(process));
        connected.map(|(node, _)| *node).collect()
    }

    /// The working nodes that should have a BGP session and have none, or have one although BFD has failed.
    pub(crate) fn wrongly_connected(&self) -> BTreeSet<Node> {
        let wrong = |node: &Node| {
            let Some(process) = self.processes.get(node) else { return false };
            if has_session(process) {
                return process.routers().has_failed(self.now());
            }
            self.kubernetes.control_plane.is_none()
                && self.now().saturating_duration_since(process.routers().reachable_from()) > ESTABLISHED_WITHIN
        };
        self.working().into_iter().filter(wrong).collect()
    }

    /// The working nodes whose Services have other statuses than they should.
    pub(crate) fn wrongly_reported(&self) -> BTreeSet<Node> {
        let wrong = |node: &Node| self.processes.get(node).is_some_and(|process| !process.reports_truly(self.now()));
        self.working().into_iter().filter(wrong).collect()
    }

    /// The nodes that advertise an address to the router.
    pub(crate) fn next_hops(&self, address: IpAddr) -> BTreeSet<Node> {
        let advertises = |node: &Node| self.processes[node].bgp().advertised(&ROUTER.into()).contains(&address.into());
        self.processes.keys().copied().filter(advertises).collect()
    }

    /// The addresses that a node advertises to the router.
    pub(crate) fn advertised_by(&self, node: Node) -> BTreeSet<IpAddr> {
        let prefixes = self.processes.get(&node).map(|process| process.bgp().advertised(&ROUTER.into()));
        prefixes.iter().flatten().map(IpNet::addr).collect()
    }

    /// The addresses that the router can reach.
    pub(crate) fn routed(&self) -> BTreeSet<IpAddr> {
        self.processes.keys().flat_map(|node| self.advertised_by(*node)).collect()
    }
}

/// Whether a process has an Established session with the router.
fn has_session(process: &Process) -> bool {
    process.bgp().established().any(|peer| peer.name.as_str() == ROUTER)
}
