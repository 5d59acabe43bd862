//! Custom resources that ferrolb reads and writes, as types, and their CRDs, generated from these types.
//!
//! Strings stay strings here until `ferrolb-config` has checked them.
//!
//! | Noun | What it is | From |
//! | --- | --- | --- |
//! | [`v1beta1`], [`v1beta2`] | `metallb.io`: kinds field by field as in `MetalLB`, so that its manifests apply unchanged | `MetalLB` |
//! | [`v1alpha1`] | `ferrolb.io`: options and status that ferrolb adds | |
//! | [`calico`] | `crd.projectcalico.org`: read only, without CRDs | Calico |
//! | [`conversion`] | `BGPPeer` from one version to another | conversion webhooks |
//! | [`annotations`], [`labels`] | keys on Services and on status objects | `MetalLB` |
//! | [`EventReason`], [`ConditionType`], [`ConditionReason`] | names in events and conditions | Kubernetes, `MetalLB` |
//! | [`SmallMap`] | labels or annotations in little memory | |

pub mod annotations;
pub mod calico;
pub mod conversion;
pub mod crds;
pub mod labels;
mod reasons;
mod small_map;
pub mod v1alpha1;
pub mod v1beta1;
pub mod v1beta2;

pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
pub use reasons::{ConditionReason, ConditionType, EventReason};
pub use small_map::SmallMap;

/// API group of the resources that are shared with `MetalLB`.
pub const GROUP: &str = "metallb.io";

/// Default namespace of ferrolb and its configuration.
pub const DEFAULT_NAMESPACE: &str = "ferrolb-system";

/// Label of the nodes of the control plane.
pub const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";
/// Label of nodes that announce nothing, unless `--ignore-exclude-lb` is set.
pub const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// The name of the controller, as the source of its events and as the field manager of its writes.
pub const CONTROLLER: &str = "ferrolb-controller";

/// The time after which a program that has overwritten the status of a Service counts as gone. While it goes on, the controller repeats
/// the event `StatusOverwritten` twice in that time.
pub const OVERWRITES_LAST: std::time::Duration = std::time::Duration::from_secs(600);
