//! The rows of the table: what happens to the node that owns the layer 2 address, or to the router.

use std::time::Duration;

use crate::bench::cluster::SERVICE;
use crate::bench::cluster::installation::Installation;
use crate::clock;
use crate::defect::Defect;
use crate::error::Error;
use crate::pools::ROUTER;
use crate::protocol::Carrier;

/// Time for which a node is off during a reboot.
const POWERED_OFF: Duration = Duration::from_secs(20);
/// Time for which the router is off.
const ROUTER_OFF: Duration = Duration::from_secs(60);
/// Duration of [`Failure::Silence`].
const SILENT_FOR: Duration = Duration::from_secs(3);

/// A fault of a node or of the router, or planned maintenance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    Crash,
    PulledCable,
    CrashWithoutApiServer,
    CrashBehindIngress,
    Silence,
    Upgrade,
    Reboot,
    RouterReboot,
    Defect(Defect),
    CrashWithBfd,
}

/// The failures with their labels. With one network, [`Defect::PodLink`] is a pulled cable, and [`Defect::ForeignHost`] is a crash.
pub(super) const ROWS: [(Failure, &str); 21] = [
    (Failure::Crash, "Crash"),
    (Failure::PulledCable, "Pulled cable"),
    (Failure::CrashWithoutApiServer, "Crash without the API server"),
    (Failure::Silence, "The owner is silent for 3 s"),
    (Failure::Upgrade, "Upgrade"),
    (Failure::Reboot, "Drain and reboot"),
    (Failure::RouterReboot, "The router reboots (off for 60 s)"),
    (Failure::Defect(Defect::Deaf), "Link receives nothing"),
    (Failure::Defect(Defect::Vlan), "Clients' VLAN is missing"),
    (Failure::Defect(Defect::Lossy), "Link loses 30 % of frames"),
    (Failure::Defect(Defect::Mtu), "Switch port has MTU 1400"),
    (Failure::Defect(Defect::ApiServer), "Node loses the API server"),
    (Failure::Defect(Defect::StaleProxy), "kube-proxy is stuck"),
    (Failure::Defect(Defect::LateProxy), "kube-proxy has no rules"),
    (Failure::Defect(Defect::Flush), "Firewall is flushed"),
    (Failure::Defect(Defect::ForwardDrop), "Firewall drops forwarding"),
    (Failure::Defect(Defect::PodRoutes), "Routes to pods are gone"),
    (Failure::Defect(Defect::Forwarding), "IP forwarding is off"),
    (Failure::Defect(Defect::Overlay), "The overlay's port is closed"),
    // The last row of each cluster, because its settings stay.
    (Failure::CrashBehindIngress, "Crash, behind an ingress"),
    (Failure::CrashWithBfd, "Crash with BFD (not default)"),
];

impl Failure {
    /// Whether this is maintenance or a short fault.
    pub(super) fn ends_by_itself(self) -> bool {
        matches!(self, Self::Upgrade | Self::Reboot | Self::Silence)
    }

    /// Whether the row runs on the cluster with Flannel.
    pub(super) fn needs_flannel(self) -> bool {
        matches!(self, Self::CrashBehindIngress | Self::Defect(Defect::Overlay))
    }

    /// Begins a fault, or carries out maintenance to its end. The caller freezes the API server.
    pub(super) fn inject(self, installation: &Installation<'_>, node: &str) -> Result<(), Error> {
        let lab = installation.cluster.lab();
        match self {
            Self::Crash | Self::CrashWithoutApiServer | Self::CrashWithBfd | Self::CrashBehindIngress => lab.kill(node),
            Self::Silence => {
                lab.cut(node)?;
                clock::pause(SILENT_FOR);
                lab.uncut(node)
            }
            Self::PulledCable => lab.carrier(node, Carrier::Down),
            Self::Upgrade => installation.replace_pods(),
            Self::Reboot => reboot(installation, node),
            Self::RouterReboot => {
                lab.kill(ROUTER)?;
                clock::pause(ROUTER_OFF);
                lab.heal(ROUTER)
            }
            // Stale rules do no harm until an endpoint changes.
            Self::Defect(defect @ (Defect::ApiServer | Defect::StaleProxy)) => {
                lab.impair(node, defect)?;
                let other = installation.nodes.iter().find(|other| *other != node);
                delete_pod(installation, other.map_or(node, String::as_str))
            }
            Self::Defect(defect) => lab.impair(node, defect),
        }
    }
}

/// Drains a node, shuts it down, boots it, and uncordons it.
fn reboot(installation: &Installation<'_>, node: &str) -> Result<(), Error> {
    let cluster = installation.cluster;
    installation.drain(node)?;
    // A drain would evict the pod if it did not belong to a DaemonSet.
    cluster.kubectl(&["label", "node", node, "web-"])?;
    delete_pod(installation, node)?;

    cluster.shut_down(node, installation.product.speaker())?;
    clock::pause(POWERED_OFF);
    cluster.heal(node)?;
    cluster.serve_from(&[SERVICE], &installation.nodes)?;
    installation.wait_for_return(node)
}

/// Deletes the Service's pod on a node, and waits for its end.
fn delete_pod(installation: &Installation<'_>, node: &str) -> Result<(), Error> {
    let of_service = format!("--selector=app={SERVICE}");
    let on_node = format!("--field-selector=spec.nodeName={node}");
    installation.cluster.kubectl(&["delete", "pod", &of_service, &on_node]).map(drop)
}
