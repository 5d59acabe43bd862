//! Identity of the writing component.

/// Identity of the writing component.
#[derive(Debug, Clone, Default)]
pub struct Identity {
    /// For example `ferrolb-controller`; the `fieldManager` of what it writes.
    pub component: String,
    /// Name of this pod, which owns the status objects; empty outside a pod.
    pub pod: String,
    /// Node of a speaker; empty for other components.
    pub node: String,
    /// Whether a speaker writes one `NodeBGPStatus` in place of a `ServiceBGPStatus` for each Service.
    pub no_service_bgp_status: bool,
    /// Whether the controller writes a `NodeSummary` of each Node, and a speaker reads them.
    pub node_summaries: bool,
}
