//! `CalicoNodeStatus`: a request for the status of a node, which the node answers in the object's status.

use kube::CustomResource;
use serde::{Deserialize, Serialize};

/// A request for the status of a node.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[kube(
    group = "crd.projectcalico.org",
    version = "v1",
    kind = "CalicoNodeStatus",
    doc = "A request for the status of a node.",
    plural = "caliconodestatuses",
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct CalicoNodeStatusSpec {
    /// The requested parts of the status: `Agent`, `BGP`, `Routes`.
    #[serde(default)]
    pub classes: Vec<String>,
    /// Name of the node.
    #[serde(default)]
    pub node: String,
    /// Interval of status updates in seconds; 0: none; absent: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update_period_seconds: Option<u32>,
}
