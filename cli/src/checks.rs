//! The checks that no speaker can make, because they need more of the API server than a speaker reads.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_source::{Age, ClusterIps, Service};
use ferrolb_speaker::admin::{DownNodes, Fault, FaultCode, Status};
use k8s_openapi::api::core::v1 as core;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde::{Deserialize, Serialize};

use crate::api_server::{block_on, failed_to, list_all};
use crate::faults::{self, ClusterFault};
use crate::output::Failure;
use crate::pending::PendingReasons;
use crate::speakers::SpeakerArgs;
use crate::{controllers, external_ips, migrate, network_policies, overwrites, paused};

/// The results of the checks.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Checks {
    pub(crate) faults: Vec<Fault>,
    #[serde(default)]
    pub(crate) remarks: Vec<Fault>,
    /// `None`: not read.
    pub(crate) pending: Option<PendingReasons>,
    /// Nodes that a migration has not moved yet.
    #[serde(default, rename = "nodesOfMetallb")]
    pub(crate) nodes_of_metallb: BTreeSet<String>,
}

impl Checks {
    /// Checks the Services, and the controllers in a namespace. A check that fails is a fault too, or the cluster would look healthy.
    pub(crate) fn of_api_server(args: &SpeakerArgs, namespace: &str, down: &DownNodes) -> Self {
        let mut faults = Vec::new();
        match services(args) {
            Ok(services) => {
                faults.extend(external_ips::diverted(&services));
                faults.extend(overwrites::faults(args, &services).unwrap_or_else(|failure| {
                    vec![Fault::new(FaultCode::NotChecked, "Field", "status.loadBalancer", failure.to_string())]
                }));
            }
            Err(failure) => {
                faults.push(Fault::new(FaultCode::NotChecked, "Field", "spec.externalIPs", failure.to_string()));
            }
        }

        // Speakers with other labels than the chart's say nothing about the labels of the controllers.
        if args.selector.is_none() {
            faults.extend(controllers::fault(args, namespace, down).unwrap_or_else(|failure| {
                let message = format!("cannot determine whether a controller is the leader: {failure}");
                Some(Fault::new(FaultCode::NotChecked, "Namespace", namespace, message))
            }));
        }

        let (of_policies, remarks): (Vec<Fault>, _) =
            network_policies::check(args, namespace, down).into_iter().partition(|each| each.code.is_fault());
        faults.extend(of_policies);

        let names = block_on(async { Ok(paused::advertisements(&args.api_server.client().await?).await) });
        for name in names.unwrap_or_default() {
            faults.push(Fault::new(FaultCode::Configuration, "L2Advertisement", name, paused::MESSAGE));
        }

        // Without the list, such nodes are still reported as having no speaker.
        let nodes_of_metallb = migrate::nodes_of_metallb(&args.api_server).unwrap_or_default();
        Self { faults, remarks, pending: None, nodes_of_metallb }
    }

    /// Adds the results to the faults that the speakers report.
    pub(crate) fn add_to(&self, faults: &mut Vec<ClusterFault>) {
        faults.extend(self.faults.iter().cloned().map(ClusterFault::from));
        for each in faults.iter_mut() {
            self.allow_for_metallb(&mut each.fault);
        }
        faults.sort();

        let Some(reasons) = &self.pending else { return };
        for ClusterFault { fault, .. } in faults.iter_mut().filter(|each| each.fault.code == FaultCode::Pending) {
            fault.message = format!("no address: {}", reasons.of(fault.name_of("Service").unwrap_or_default()));
        }
    }

    /// The remarks of the speakers and of the checks.
    pub(crate) fn remarks_with<'a>(&self, statuses: impl Iterator<Item = &'a Status>) -> Vec<ClusterFault> {
        let mut remarks = faults::remarks(statuses, &self.remarks);
        for each in &mut remarks {
            self.allow_for_metallb(&mut each.fault);
        }

        // MetalLB's native mode would reject the BFDProfile that this remark asks for.
        remarks.retain(|each| each.fault.code != FaultCode::WithoutBfd || self.nodes_of_metallb.is_empty());
        remarks
    }

    /// Speakers know nothing of what MetalLB does on the nodes that it still has.
    fn allow_for_metallb(&self, fault: &mut Fault) {
        let is_of_metallb = fault.name_of("Node").is_some_and(|node| self.nodes_of_metallb.contains(node));
        if is_of_metallb && [FaultCode::NoSpeaker, FaultCode::WithoutSpeaker].contains(&fault.code) {
            "it is left to MetalLB: finish the migration or its rollback with `kubectl ferrolb migrate metallb`"
                .clone_into(&mut fault.message);
        } else if fault.code == FaultCode::NotAnnounced && !self.nodes_of_metallb.is_empty() {
            fault.code = FaultCode::NotChecked;
            fault.message.insert_str(0, "MetalLB's nodes may announce it; among ferrolb's, ");
        }
    }
}

/// The Services of every type, by `namespace/name`.
pub(crate) fn services(args: &SpeakerArgs) -> Result<BTreeMap<String, Service>, Failure> {
    let listed = block_on(async {
        let api: Api<core::Service> = Api::all(args.api_server.client().await?);
        list_all(&api, ListParams::default()).await.map_err(|error| Failure::Failed(failed_to("list services", &error)))
    })?;

    let mut services = BTreeMap::new();
    for service in listed {
        let name = format!("{}/{}", service.namespace().unwrap_or_default(), service.name_any());
        services.insert(name, Service::project(&service, Age::default(), ClusterIps::AsWritten));
    }
    Ok(services)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_not_called_unannounced_while_metallb_has_nodes() {
        for (node, code) in [(None, FaultCode::NotAnnounced), (Some("b".to_owned()), FaultCode::NotChecked)] {
            let mut faults = vec![Fault::new(FaultCode::NotAnnounced, "Service", "a/b", "no node announces it").into()];
            Checks { nodes_of_metallb: node.into_iter().collect(), ..Checks::default() }.add_to(&mut faults);
            assert_eq!(faults[0].fault.code, code);
        }
    }
}
