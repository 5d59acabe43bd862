//! Observations: the state of a node's kernel and of the drivers that carry out its outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_bfd::driver::ObservedState as BfdStatus;
use ferrolb_bgp::driver::Status;
use ferrolb_config::any_or_none;
use ferrolb_fib::links::Links;
use ferrolb_fib::reconciler;
use ferrolb_fib::routes::{Gateway, OtherRoute};
use ferrolb_gossip::{Departure, Impairment, RingFacts, View};
use ferrolb_l2::driver::ObservedState as Layer2Status;
use ferrolb_l2::{AddressClaim, MacAddr};
use ferrolb_source::{Family, KernelSetting};

use super::hand_over::HAND_OVER_WITHIN;
use super::journal::JournalEntry;
use super::reports::{Report, SessionStatuses};
use super::time::Time;
use super::{Input, Node, Output, Phase};
use crate::checks;
use crate::control_plane::LocalState;
use crate::plan::{OtherSocket, l2_peers};

/// A state of the kernel or of a driver.
#[derive(Debug, Clone)]
pub enum Observation {
    /// The links of this node, with their addresses.
    Links(Arc<Links>),
    /// The default gateways of this node.
    Gateways(Arc<Vec<Gateway>>),
    /// The indexes of the links by which the kernel reaches BGP peers outside its subnets.
    LinksToPeers(BTreeSet<u32>),
    /// The hardware addresses of the macvlans in all network namespaces, each with the index of its parent.
    Macvlans(BTreeSet<(u32, [u8; 6])>),
    /// The kernel routes that ferrolb did not install.
    OtherRoutes(Arc<BTreeSet<OtherRoute>>),
    /// The sockets of other processes on BGP ports.
    OtherSockets(BTreeSet<OtherSocket>),
    /// Whether the rules of Calico's Felix have been seen.
    FelixRules(bool),
    /// Kernel settings that prevent or misdirect traffic.
    KernelSettings(Vec<KernelSetting>),
    /// The families in which the kernel does not forward packets, whether or not it has to.
    ForwardingOff(BTreeSet<Family>),
    /// The settings of single links that drop the requests of clients.
    FailedSettings(BTreeSet<Impairment>),
    /// The results of the dry runs.
    CheckReport(Arc<checks::CheckReport>),
    /// The reason why the API server is not reached; `None`: it is.
    ApiServerFailure(Option<String>),
    /// The number of other speakers on this node that check their links.
    OtherSpeakers(u32),
    /// The status of ARP and NDP.
    Layer2(Arc<Layer2Status>),
    /// Whether the thread of ARP and NDP hangs.
    Layer2Hangs(bool),
    /// Another host announces an address of this node: its next owner, or a conflict.
    AddressSeen(AddressClaim),
    /// The status of BGP.
    Bgp(Arc<Status>),
    /// The status of BFD.
    Bfd(Arc<BfdStatus>),
    /// The statuses of BGP sessions by name of the router, with the time of day.
    SessionStatuses(SessionStatuses),
    /// The state of the routes that this node installs.
    KernelRoutes(Arc<reconciler::Report>),
    /// The facts of the rings; `None`: the node keeps no connections.
    Rings(Option<RingFacts>),
    /// The state of the control plane, for the speaker that announces its address.
    ControlPlane(LocalState),
    /// The addresses of the API server, which another speaker on this node announces.
    ControlPlaneAddresses(Vec<IpAddr>),
    /// Reports that could not be written.
    Unwritten(Vec<Report>),
}

/// Changes that are not reported yet.
#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    /// The state of the source has changed.
    pub(super) cluster: bool,
    /// The plan has changed.
    pub(super) plan: bool,
    /// The moves that were completed.
    pub(super) moves: Vec<Arc<JournalEntry>>,
}

// === impl Node ===

impl Node {
    /// Handles an observation.
    pub fn observe(&mut self, now: Instant, observation: Observation) {
        let now = self.begin(now);
        if let Observation::OtherSockets(sockets) = &observation {
            self.observe_other_sockets(now, sockets);
        }
        if self.links.observe(&observation) || self.checks.observe(&observation) {
            if matches!(
                observation,
                Observation::Links(_)
                    | Observation::Gateways(_)
                    | Observation::LinksToPeers(_)
                    | Observation::Macvlans(_)
                    | Observation::OtherSpeakers(_)
            ) {
                self.follow_uplinks();
                self.follow_witnesses();
            }
            if matches!(observation, Observation::CheckReport(_)) {
                self.lost_pods = self.find_lost_pods();
            }
            self.follow_links();
        }
        self.sessions.observe(now, &observation);
        self.outputs.extend(self.sessions.take_outputs());
        self.observe_kernel(now, &observation);
        if let Observation::AddressSeen(AddressClaim { vip, mac, interface, .. }) = &observation {
            tracing::debug!(%vip, %mac, interface, "address announced by another host");
            self.outputs.push_back(Output::Handle(Input::AddressSeen { vip: *vip, mac: mac.octets() }));
        }
        if self.phase != Phase::Working {
            return;
        }
        if matches!(observation, Observation::Bgp(_) | Observation::KernelRoutes(_)) {
            self.follow_mesh();
            self.publish();
        }
        if let Observation::Rings(facts) = &observation {
            self.ring.clone_from(facts);
            self.publish();
        }
        if let Observation::ApiServerFailure(_) = &observation {
            self.publish_node_names();
        }
        if let Observation::Layer2(_) = &observation {
            self.follow_first_frames();
        }
        self.report(now, observation);
    }

    /// Derives an input from the departures of a new view, whose instants a record cannot hold.
    pub(super) fn follow_departures(&mut self, view: &View) {
        self.journal.follow_members(view);
        if view.departures == self.snapshot.view.departures {
            return;
        }

        let mut departures = BTreeMap::new();
        for (node, &Departure { boot, left, last_contact, down }) in &view.departures {
            let last_contact = last_contact.map(|at| self.time(at));
            departures.insert(node.clone(), Departure { boot, left, last_contact, down: self.time(down) });
        }
        self.outputs.push_back(Output::Handle(Input::Departures(departures)));
    }

    /// Derives an input from the first frames that moves wait for.
    pub(super) fn follow_first_frames(&mut self) {
        let mut frames = BTreeMap::new();
        for address in self.journal.unsent() {
            if let Some(at) = self.links.layer2().vips.get(&address).and_then(|status| status.first_frame) {
                frames.insert(address, self.time(at));
            }
        }
        if !frames.is_empty() {
            self.outputs.push_back(Output::Handle(Input::FirstFrames(frames)));
        }
    }

    /// Derives inputs from the state of the links.
    pub(super) fn follow_links(&mut self) {
        if let Some(stall) = self.links.next_stall() {
            self.outputs.push_back(Output::Handle(Input::Stalled(stall)));
        }
        let before = &self.snapshot.host;
        let mut host = self.links.state(before);
        host.is_unplugged = self.network.local.as_ref().is_some_and(|local| local.is_unplugged);
        self.add_results(&mut host);
        host.silent_nodes.clone_from(&self.lost_pods.silent_nodes);
        host.unreachable_pods.clone_from(&self.lost_pods.unreachable);
        host.sick_nodes.clone_from(&self.lost_pods.sick_nodes);
        if *before != host {
            if host.gossip_address_gone && !before.gossip_address_gone {
                let address = self.links.address.ip();
                tracing::error!(%address, "the gossip address is no longer on any interface of this node");
            }
            self.outputs.push_back(Output::Handle(Input::Host(host)));
        }
    }

    /// Whether a hardware address may be that of a member, or of a node that is handing over its addresses.
    fn may_be_speaker(&self, now: Time, mac: MacAddr) -> bool {
        let view = &self.snapshot.view;

        // A node's facts go when it leaves, before its last announcements. Those may wait in a busy node's socket.
        for departure in view.departures.values() {
            if departure.left && now < self.time(departure.down) + HAND_OVER_WITHIN * 3 {
                return true;
            }
        }

        // A member that does not report all of its interfaces may have any hardware address.
        let reports_all = |node| view.facts.get(node).is_some_and(|facts| facts.lists_all_interfaces());
        let known = view.members.keys().all(|node| *node == view.me.name || reports_all(node));
        !known || l2_peers(view).members.contains(&mac)
    }

    /// Reports an observation.
    fn report(&mut self, now: Time, observation: Observation) {
        let Self { links, reports, .. } = self;
        match observation {
            Observation::Links(_) | Observation::Gateways(_) | Observation::ControlPlaneAddresses(_) => {
                reports.network(now, links.network());
            }
            Observation::KernelSettings(settings) => reports.kernel(now, settings),
            Observation::Layer2(_) => {
                if !links.all().is_empty() {
                    reports.network(now, links.network());
                }
            }
            Observation::AddressSeen(seen) => {
                if seen.announced && !self.may_be_speaker(now, seen.mac) {
                    self.conflicts.announced(now, seen.vip, seen.mac);
                }
            }
            Observation::SessionStatuses(statuses) => reports.sessions(now, statuses),
            Observation::Unwritten(unwritten) => reports.unwritten(now, unwritten),
            Observation::OtherRoutes(_)
            | Observation::LinksToPeers(_)
            | Observation::Macvlans(_)
            | Observation::OtherSockets(_)
            | Observation::FelixRules(_)
            | Observation::ForwardingOff(_)
            | Observation::CheckReport(_)
            | Observation::ApiServerFailure(_)
            | Observation::FailedSettings(_)
            | Observation::OtherSpeakers(_)
            | Observation::Layer2Hangs(_)
            | Observation::Bgp(_)
            | Observation::Bfd(_)
            | Observation::Rings(_)
            | Observation::ControlPlane(_)
            | Observation::KernelRoutes(_) => {}
        }
    }

    /// The next report. Plans and configurations are reported after all other outputs.
    pub(super) fn poll_report(&mut self) -> Option<Output> {
        if self.phase == Phase::Working
            && let Some(now) = self.decided
        {
            let Self { snapshot, plan, conflicts, reports, unreported, configuration, journal, .. } = self;
            let PendingChanges { cluster: cluster_changed, plan: plan_changed, moves } = std::mem::take(unreported);
            if cluster_changed {
                let labels = snapshot.cluster.nodes.get(snapshot.me.as_str()).map(|node| node.labels.clone());
                let labels = labels.unwrap_or_default();
                reports.set_namespace(&snapshot.cluster.namespace);
                let problems = configuration.problems().unwrap_or_default();
                reports.problems(problems, |problem| any_or_none(&problem.nodes, &labels));
            }
            if plan_changed {
                conflicts.retain(|vip| plan.l2.binary_search_by_key(&vip, |announcement| announcement.vip).is_ok());
                reports.plan(plan);
                reports.reflectors(plan.reflectors.as_ref(), snapshot.is_first_member());
            }
            if cluster_changed || plan_changed || !moves.is_empty() {
                reports.moves(journal.unsent(), &moves);
                reports.flush(now);
            }
        }
        self.reports.poll().map(Output::Report)
    }
}
