//! The checks that no speaker can make, because they need more of the API server than a speaker reads.

use ferrolb_speaker::admin::{Fault, FaultCode};
use serde::{Deserialize, Serialize};

use crate::faults::ClusterFault;
use crate::pending::PendingReasons;
use crate::speakers::SpeakerArgs;
use crate::{controllers, external_ips, network_policies};

/// The results of the checks.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Checks {
    pub(crate) faults: Vec<Fault>,
    #[serde(default)]
    pub(crate) remarks: Vec<Fault>,
    /// `None`: not read.
    pub(crate) pending: Option<PendingReasons>,
}

impl Checks {
    /// Checks `externalIPs`, and the controllers in a namespace. A check that fails is a fault too, or the cluster would look healthy.
    pub(crate) fn of_api_server(args: &SpeakerArgs, namespace: &str) -> Self {
        let mut faults = external_ips::faults(args).unwrap_or_else(|failure| {
            vec![Fault::new(FaultCode::NotChecked, "Field", "spec.externalIPs", failure.to_string())]
        });

        // Speakers with other labels than the chart's say nothing about the labels of the controllers.
        if args.selector.is_none() {
            faults.extend(controllers::fault(args, namespace).unwrap_or_else(|failure| {
                let message = format!("cannot determine whether a controller is the leader: {failure}");
                Some(Fault::new(FaultCode::NotChecked, "Namespace", namespace, message))
            }));
        }
        Self { faults, remarks: network_policies::remarks(args, namespace), pending: None }
    }

    /// Adds the results to the faults that the speakers report.
    pub(crate) fn add_to(&self, faults: &mut Vec<ClusterFault>) {
        faults.extend(self.faults.iter().cloned().map(ClusterFault::from));
        faults.sort();

        let Some(reasons) = &self.pending else { return };
        for ClusterFault { fault, .. } in faults.iter_mut().filter(|each| each.fault.code == FaultCode::Pending) {
            fault.message = format!("no address: {}", reasons.of(fault.name_of("Service").unwrap_or_default()));
        }
    }
}
