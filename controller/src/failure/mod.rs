//! Fails the endpoints of nodes that are down before Kubernetes does: `--fail-endpoints`.
//!
//! Kubernetes considers the Pods of a dead node ready until the node's Lease has not been renewed for 40 to 50 s, and kube-proxy
//! sends them their share of new connections. Speakers detect the failure within a second ([`NodeHealthReport`]). When a majority
//! agrees, the leader (or a standby, if the leader died with the node) does early what the node lifecycle controller does late:
//! it sets the condition `Ready` of that node's Pods to `False`, and the EndpointSlice controller removes them. The kubelet owns
//! a Pod's status, and corrects it as soon as it can.
//!
//! A standby that acts for a dead leader does not take over the Lease of the controllers before that has expired. The
//! reports say that speakers cannot reach the leader's node, not that the leader has ended: it may still reach the API
//! server and assign addresses until its tenure is over, and two controllers could give one address to two Services.
//! Two controllers that make the same Pods not ready do no harm.
//!
//! [`Quorum`] decides, without I/O; `run` feeds it with Leases and reports, and acts on the decisions.
//!
//! [`NodeHealthReport`]: ferrolb_api::v1alpha1::NodeHealthReport

mod pods;
mod quorum;
mod replacement;
mod run;

pub use quorum::{Guard, Input, NodeFailure, Quorum};
pub use run::FailureArgs;
pub(crate) use run::{FailureContext, spawn};
