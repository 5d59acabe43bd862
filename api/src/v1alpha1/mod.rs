//! Kinds of `ferrolb.io/v1alpha1`, which ferrolb adds to those of `MetalLB`. Users write the options; ferrolb writes the other kinds.

#![expect(clippy::duplicated_attributes, reason = "printcolumn is given once for each column")]

/// API group of the kinds that ferrolb adds to those of `MetalLB`.
pub const GROUP: &str = "ferrolb.io";

mod bgp_advertisement_options;
mod bgp_peer_options;
mod bgp_session_status;
mod node_bgp_status;
mod node_health_report;
mod node_network;
mod node_summary;

pub use bgp_advertisement_options::{BGPAdvertisementOptions, BGPAdvertisementOptionsSpec, LinkBandwidth};
pub use bgp_peer_options::{BGPPeerOptions, BGPPeerOptionsSpec, BGPRole, BGPRouteAttributes, ConnectionMode};
pub use bgp_session_status::{BGPSessionFamily, BGPSessionStatus, BGPSessionStatusSpec, BGPSessionStatusStatus};
pub use node_bgp_status::{NodeBGPStatus, NodeBGPStatusSpec, NodeBGPStatusStatus, ServiceGroup};
pub use node_health_report::{NodeHealthReport, NodeHealthReportSpec, UnreachableNode};
pub use node_network::{NodeNetwork, NodeNetworkSpec};
pub use node_summary::{NodeSummary, NodeSummarySpec};
