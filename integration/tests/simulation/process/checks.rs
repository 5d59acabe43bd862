//! The results of a speaker's checks. Those of its link are measured by the real announcer; the others follow from its defect.

use std::sync::Arc;

use ferrolb_gossip::{Facts, ImpairmentCause, Input, Scope};
use ferrolb_l2::InterfaceCounters;
use ferrolb_l2::driver::{InterfaceStatus, ObservedState};
use ferrolb_speaker::control_plane::LocalState;
use ferrolb_speaker::dry_run::Report;
use ferrolb_speaker::node::Observation;
use ferrolb_speaker::plan::CheckMode;

use super::Process;
use crate::kubernetes::{Defect, KubernetesState};
use crate::machine::{INTERFACE, INTERFACE_NAME};

impl Process {
    /// The checks find a defect, or none.
    pub(crate) fn check(&mut self, defect: Option<Defect>, kubernetes: &KubernetesState) {
        let mut report = Report::default();
        let results = if defect == Some(Defect::DryRunFails) { &mut report.failures } else { &mut report.passes };
        results.insert((ImpairmentCause::NOT_TRANSLATED, Scope::All));
        self.checks = vec![Observation::DryRuns(Arc::new(report))];

        if kubernetes.control_plane.is_some() {
            let is_stopped = defect == Some(Defect::ApiServerStopped);
            let is_ready = !is_stopped && defect != Some(Defect::ApiServerUnready);
            self.checks.push(Observation::ControlPlane(LocalState { is_ready, is_stopped, is_served: true }));
        } else {
            let family = if let Some(Defect::ForwardingOff(family)) = defect { Some(family) } else { None };
            self.checks.push(Observation::ForwardingOff(family.into_iter().collect()));
            self.checks
                .push(Observation::ApiServerFailure((defect == Some(Defect::ApiServerUnreachable)).then(String::new)));
        }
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

    /// A speaker without checks stands for one of release 0.3.0, which publishes none of their facts.
    pub(super) fn in_own_version(&self, mut input: Input<'static>) -> Input<'static> {
        if let Input::Publish(Facts { impairments, passes, unchecked, addresses, .. }) = &mut input
            && self.node.snapshot().options.checks == CheckMode::Off
        {
            *impairments = None;
            *passes = None;
            unchecked.clear();
            addresses.clear();
        }
        input
    }
}
