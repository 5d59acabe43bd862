//! The results of a speaker's checks. The real announcer measures its link, and dry runs its data plane; the others follow from its defect.

use std::time::Instant;

use ferrolb_gossip::{Facts, Input};
use ferrolb_l2::InterfaceCounters;
use ferrolb_l2::driver::{InterfaceStatus, ObservedState};
use ferrolb_source::Family;
use ferrolb_speaker::control_plane::LocalState;
use ferrolb_speaker::node::Observation;
use ferrolb_speaker::plan::{Avoidance, CheckMode, Snapshot};

use super::Process;
use crate::kubernetes::{Defect, KubernetesState};
use crate::machine::{INTERFACE, INTERFACE_NAME, Machine};

impl Process {
    /// The checks find these defects.
    pub(crate) fn check(&mut self, defects: &[Defect], kubernetes: &KubernetesState) {
        if kubernetes.control_plane.is_some() {
            let is_stopped = defects.contains(&Defect::ApiServerStopped);
            let is_ready = !is_stopped && !defects.contains(&Defect::ApiServerUnready);
            self.checks = vec![Observation::ControlPlane(LocalState { is_ready, is_stopped, is_served: true })];
        } else if self.node.snapshot().options.checks != CheckMode::Off {
            let families =
                [Family::V4, Family::V6].into_iter().filter(|it| defects.contains(&Defect::ForwardingOff(*it)));
            let lacks_api_server = defects.contains(&Defect::ApiServerUnreachable);
            self.checks.extend([
                Observation::ForwardingOff(families.collect()),
                Observation::ApiServerFailure(lacks_api_server.then(String::new)),
            ]);
            if let Some(thread) = &mut self.check_thread {
                thread.lacks_api_server = lacks_api_server;
                if self.ring_thread.is_none() {
                    self.checks.push(Observation::Rings(None));
                }
            }
        }
    }

    /// Runs the thread of the dry runs. Returns whether the task still waits for the first result.
    pub(super) fn run_checks(&mut self, now: Instant, machine: &Machine) -> bool {
        let Some(thread) = &mut self.check_thread else { return false };
        let cluster = self.resources.as_ref().map_or(&self.node.snapshot().cluster, |(newer, _)| newer);
        self.checks.extend(thread.run(now, machine, cluster, &self.gossip.view()).map(Observation::CheckReport));
        thread.report.is_none()
    }

    /// Runs the thread that avoids endpoints.
    pub(super) fn run_avoidance(&mut self, now: Instant) {
        let Snapshot { me, options, cluster, .. } = self.node.snapshot();
        let avoidance = Avoidance::new(now, me, options, cluster, &self.node.outages(), &self.avoidance);
        if avoidance.ends_more_than(&self.avoidance) {
            self.endings.push(avoidance.clone());
        }
        self.avoidance = avoidance;
    }

    /// Whether the announcer has results that the task has not seen.
    pub(crate) fn has_new_link_health(&self) -> bool {
        let seen = self.node.links().layer2();
        seen.is_cut_off != self.announcer.is_cut_off() || seen.links != self.announcer.link_health()
    }

    /// The status of ARP and NDP as their driver has it.
    pub(super) fn layer2(&self) -> ObservedState {
        let interface =
            InterfaceStatus { index: INTERFACE, open: true, error: None, counters: InterfaceCounters::default() };
        ObservedState {
            interfaces: [(INTERFACE_NAME.to_owned(), interface)].into(),
            links: self.announcer.link_health(),
            is_cut_off: self.announcer.is_cut_off(),
            ..ObservedState::default()
        }
    }

    /// Removes the results of checks from the facts of a speaker without checks.
    pub(super) fn in_own_version(&self, mut input: Input<'static>) -> Input<'static> {
        if let Input::Publish(Facts { impairments, passes, addresses, .. }) = &mut input
            && self.node.snapshot().options.checks == CheckMode::Off
        {
            *impairments = None;
            *passes = None;
            addresses.clear();
        }
        input
    }
}
