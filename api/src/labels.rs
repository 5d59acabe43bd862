//! Labels on the objects that ferrolb writes its status to.

/// On `ServiceL2Status` and `ServiceBGPStatus`: the node that announces.
pub const NODE: &str = "metallb.io/node";
/// On `ServiceL2Status` and `ServiceBGPStatus`: name of the Service.
pub const SERVICE_NAME: &str = "metallb.io/service-name";
/// On `ServiceL2Status` and `ServiceBGPStatus`: namespace of the Service.
pub const SERVICE_NAMESPACE: &str = "metallb.io/service-namespace";

/// On `IPAddressPool`, set by users: `available` or `quorum`, for this pool instead of `--partition-policy`.
pub const PARTITION_POLICY: &str = "ferrolb.io/partition-policy";
/// On `IPAddressPool`, set by users: the name of another program that announces the pool.
pub const ANNOUNCED_BY: &str = "ferrolb.io/announced-by";
/// On `IPAddressPool`, set by users: `true` if routers ask for the pool by ARP or NDP although it is outside the nodes' subnets.
pub const ON_LINK: &str = "ferrolb.io/on-link";

/// On Nodes, during a migration from MetalLB or its rollback: the node runs MetalLB's speaker, and none of ferrolb.
pub const LEFT_TO_METALLB: &str = "ferrolb.io/left-to-metallb";

/// On no Node. L2Advertisements select it while a migration from MetalLB or its rollback pauses layer 2.
pub const PAUSED_BY_MIGRATION: &str = "ferrolb.io/paused-by-migration";

/// On Nodes, during a node-by-node migration from Calico's BIRD: the daemon that runs the sessions of Calico's resources.
pub const BGP_DAEMON: &str = "ferrolb.io/bgp-daemon";
/// Value of [`BGP_DAEMON`]: the speaker of ferrolb, as soon as BIRD has ended.
pub const DAEMON_FERROLB: &str = "ferrolb";
/// Value of [`BGP_DAEMON`]: the same, but the node may still return to BIRD, so the speaker keeps all routes that BIRD has left.
pub const DAEMON_TAKING_OVER: &str = "taking-over";
/// Value of [`BGP_DAEMON`]: BIRD, even if speakers follow Calico's resources on all nodes.
pub const DAEMON_BIRD: &str = "bird";
/// Value of [`BGP_DAEMON`]: neither. An interrupted migration of version 0.2 leaves it.
pub const DAEMON_NONE: &str = "none";

/// On `BGPSessionStatus`: the node.
pub const SESSION_NODE: &str = "ferrolb.io/node";
/// On `BGPSessionStatus`: name of the `BGPPeer`.
pub const SESSION_PEER: &str = "ferrolb.io/peer";

/// On `ConfigurationState`: the component that it describes, [`COMPONENT_CONTROLLER`] or [`COMPONENT_SPEAKER`].
pub const COMPONENT_TYPE: &str = "metallb.io/component-type";
/// On `ConfigurationState` of a speaker: its node.
pub const NODE_NAME: &str = "metallb.io/node-name";

/// Value of [`COMPONENT_TYPE`], and name of the controllers' `ConfigurationState`.
pub const COMPONENT_CONTROLLER: &str = "controller";
/// Value of [`COMPONENT_TYPE`]; the name of a speaker's `ConfigurationState` is this, `-` and its node's name.
pub const COMPONENT_SPEAKER: &str = "speaker";

/// Whether a value of [`BGP_DAEMON`] gives the node to the speaker.
pub fn names_speaker(daemon: &str) -> bool {
    matches!(daemon, DAEMON_FERROLB | DAEMON_TAKING_OVER)
}
