//! The defects of `lab impair`: ways in which a node half-dies while its speaker runs.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::layout::{Family, Layout};

/// Time after which a speaker names a defect of its kernel or a dead link.
pub const FAULTS_SHOW_WITHIN: Duration = Duration::from_secs(8);
/// A defect of a node. `heal` repairs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Defect {
    /// It sends, and receives nothing.
    Deaf,
    /// Its link for gossip and pods drops all frames. A second network stays.
    PodLink,
    /// It does not reach the API server.
    ApiServer,
    /// `nft flush ruleset`.
    Flush,
    /// The clients' VLAN is missing: it reaches only other nodes, or nothing in the second network.
    Vlan,
    /// Its kube-proxy follows no change.
    StaleProxy,
    /// Its speaker starts again, and kube-proxy has no rules yet.
    LateProxy,
    /// Its FORWARD chain drops all packets.
    ForwardDrop,
    /// The static routes to the pods of other nodes are gone.
    PodRoutes,
    /// IP forwarding is off.
    Forwarding,
    /// Its link loses 30 % of the frames in each direction.
    Lossy,
    /// Its switch port has the MTU 1400.
    Mtu,
    /// Its firewall closes the VXLAN ports of Flannel and Calico. Without an overlay, its switch port drops the packets for pods.
    Overlay,
    /// It crashes while it owns the address of default/taken, which another host uses.
    ForeignHost,
}

impl Defect {
    /// What a lab lacks for the defect.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most defects need nothing")]
    pub(crate) fn requirement(self, layout: &Layout, has_api_server: bool) -> Option<&'static str> {
        match self {
            Self::ApiServer if !has_api_server => Some("an API server: start the lab with --api kube"),
            Self::PodRoutes if layout.has_learned_routes() => Some("static routes: start the lab without --routes"),
            Self::ForeignHost if layout.firewall().is_some() => Some("a lab with one network"),
            _ => None,
        }
    }

    /// The code of the fault in the status of the node, or of its successor.
    pub const fn fault_code(self) -> &'static str {
        match self {
            Self::Deaf | Self::PodLink | Self::Vlan | Self::Lossy => "linkFailed",
            Self::ApiServer => "apiServerUnreachable",
            Self::Flush | Self::StaleProxy | Self::LateProxy | Self::ForwardDrop | Self::PodRoutes => "dryRunFailed",
            Self::Forwarding => "kernelSetting",
            Self::Mtu => "mtuMismatch",
            Self::Overlay => "podsUnreachable",
            Self::ForeignHost => "addressInUse",
        }
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

/// The address of [`Defect::ForeignHost`], in the default pool.
pub(crate) fn taken_address(layout: &Layout) -> &'static str {
    if layout.family() == Family::Ipv6 { "fd00:10:10::52:fa" } else { "10.10.52.250" }
}

/// The manifest of its Service.
pub(crate) const TAKEN_FILE: &str = "taken.yaml";
