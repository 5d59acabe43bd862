//! The table of all faults and remarks. Log, events, metrics, `status`, the page and the manual derive from it.

use std::fmt;
use std::time::Duration;

use ferrolb_api::EventReason;
use serde::{Deserialize, Serialize};

/// Whether a person has to act.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Clients are harmed or will be, and a person can mend the cause.
    Fault,
    /// The state works, or was chosen.
    Remark,
}

/// The speakers that send the event of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sender {
    /// Each one that sees the fault: for the Service, or else for its own Node.
    Each,
    /// All see the same, so the first member sends it for the fault's object. The speaker of a Node with the fault does too.
    First,
}

/// A row of the table.
#[derive(Debug, Clone, Copy)]
pub struct Definition {
    name: &'static str,
    /// The severity.
    pub severity: Severity,
    /// Time for which the fault must last before its log line and its event. Related objects are often created one after the other.
    pub delay: Duration,
    /// The event.
    pub event: Option<(Sender, EventReason)>,
    /// The text of the manual.
    pub meaning: &'static str,
}

/// Each row is `Code: severity, delay in seconds[, sender(event reason)];`, below its text for the manual.
macro_rules! fault_codes {
    (@event) => { None };
    (@event $sender:ident $reason:ident) => { Some((Sender::$sender, EventReason::$reason)) };
    ($($(#[doc = $doc:literal])+ $code:ident: $severity:ident, $delay:literal $(, $sender:ident($reason:ident))?;)*) => {
        /// The kinds of fault and remark. Causes come before their effects.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub enum FaultCode {
            $($(#[doc = $doc])+ $code,)*
            /// A code of a later version.
            #[serde(other)]
            Other,
        }

        impl FaultCode {
            /// The codes of this version.
            pub const ALL: &[Self] = &[$(Self::$code,)*];

            /// The row of the code.
            pub const fn definition(self) -> Definition {
                match self {
                    $(Self::$code => Definition {
                        name: stringify!($code),
                        severity: Severity::$severity,
                        delay: Duration::from_secs($delay),
                        event: fault_codes!(@event $($sender $reason)?),
                        meaning: concat!($($doc),+),
                    },)*
                    Self::Other => {
                        Definition { name: "Other", severity: Severity::Fault, delay: Duration::ZERO, event: None, meaning: "" }
                    }
                }
            }
        }
    };
}

fault_codes! {
    /// No controller pod is ready, so no address is assigned.
    NoController: Fault, 0;
    /// Controllers are ready, but none holds the Lease, so no address is assigned.
    NoLeader: Fault, 0;
    /// A speaker does not answer: its pod is not running, or its kubelet is unreachable.
    NoAnswer: Fault, 0;
    /// A speaker is not ready. The message and `/readyz` say what the speaker is waiting for.
    Waiting: Fault, 10;
    /// A speaker has failed to read from the API server within the last minute. If packets are silently dropped, the fault appears
    /// after about 20 s.
    WatchFailed: Fault, 10;
    /// A speaker cannot write a status object or its [NodeHealthReport](node-failure.md).
    WriteFailed: Fault, 0;
    /// A speaker's [gossip key](gossip.md) has become invalid or was deleted. The speaker keeps its last key, but would have none after
    /// a restart.
    GossipKey: Fault, 3, Each(NodeFault);
    /// A link of a node [is dead, loses frames, or does not reach its gateway](checks.md#the-link).
    LinkFailed: Fault, 0, First(NodeFault);
    /// A link of a node [drops frames of the size of its MTU](checks.md#the-link).
    MtuMismatch: Fault, 3, Each(NodeFault);
    /// A node [does not reach the API server](checks.md#the-api-server), so it may send clients to pods that are gone.
    ApiServerUnreachable: Fault, 0, First(NodeFault);
    /// A [dry run](checks.md#the-dry-run) shows that a node's kube-proxy, routes or firewall would not serve a client.
    DryRunFailed: Fault, 0, First(NodeFault);
    /// A Node that should have a speaker has none.
    NoSpeaker: Fault, 30;
    /// A speaker runs, but other speakers receive no [gossip](gossip.md) from it.
    GossipBlocked: Fault, 10;
    /// The API server of a control plane node fails its [health check](control-plane.md#the-health-check).
    ApiServerNotReady: Fault, 0;
    /// A configuration object is invalid, or refers to an object that does not exist.
    Configuration: Fault, 0;
    /// A Node's InternalIP or podCIDR is missing, or [contradicts](routes.md#mistakes-in-node-objects) another Node or the network.
    NodeObject: Fault, 3, First(PodsUnreachable);
    /// Another BGP daemon on the node holds the BGP port or the session with a router, so [the speaker
    /// waits](troubleshooting.md#port-179-is-taken).
    OtherDaemon: Fault, 0;
    /// A node should use [Calico's BIRD](calico.md), but BIRD is not running there. Also reported for a migrated node whose speaker
    /// lacks `compat: calico`.
    NoDaemon: Fault, 30, Each(NodeFault);
    /// A BGP session with a router or another node is down.
    SessionDown: Fault, 30;
    /// A speaker cannot send or receive ARP and NDP on an interface.
    InterfaceFailed: Fault, 3, Each(NodeFault);
    /// A Service has no address. The message is the controller's newest warning event.
    Pending: Fault, 30;
    /// An address of a Service with endpoints has no layer 2 owner, and no established BGP session carries it.
    NotAnnounced: Fault, 3, First(AnnounceFailed);
    /// Another host answers for an address, so ferrolb does not announce the address.
    AddressInUse: Fault, 0, Each(AddressInUse);
    /// Another host has used an announced address within the last ten minutes. A host that only answers requests is [not
    /// detected](l2.md#address-conflicts).
    AddressConflict: Fault, 0, Each(AddressConflict);
    /// An address is also configured on a node that does not own it, and that node's kernel answers for it.
    AddressOnInterface: Fault, 3, Each(AddressConflict);
    /// Another Service lists an assigned address in `spec.externalIPs`, so kube-proxy may send the traffic there.
    ExternalIp: Fault, 0;
    /// A layer 2 pool is outside the subnets of the eligible nodes, and no host has asked the owner for its addresses. If your router
    /// has an on-link route, give the pool the label `ferrolb.io/on-link: "true"`.
    PoolOutsideSubnet: Fault, 30;
    /// For a Service: the owner is [outside the address's subnet](several-networks.md), because no node in that subnet is eligible. For
    /// a Node: the node has lost its own address in that subnet.
    OutsideSubnet: Fault, 3, Each(OutsideSubnet);
    /// A node does not meet a [requirement of the pod network](pod-network.md#requirements), another program's CNI file is active, or
    /// [pods have lost their network](pod-network.md#a-new-podcidr).
    PodNetwork: Fault, 10, Each(NodeFault);
    /// A node has routes, masquerading or a return path whose [values were forgotten](install.md#forgotten-values).
    NotMaintained: Fault, 30, Each(NodeFault);
    /// There is [no working route](routes.md#when-pods-are-not-reached) to the pods of a node, a kernel rejects routes to pods, or [a
    /// tunnel of Calico](calico.md#after-a-boot) is missing.
    PodsUnreachable: Fault, 3, Each(PodsUnreachable);
    /// A BFD session is down although its BGP session is established.
    BfdDown: Fault, 30;
    /// A [kernel setting](troubleshooting.md#settings-of-the-kernel) blocks or misdirects traffic, or the kernel rejects an nftables
    /// table or a policy rule.
    KernelSetting: Fault, 0, Each(KernelSettings);
    /// A node [cannot keep connections](connections.md#where-it-does-not-work), because its kernel rejects a request or its tunnel does
    /// not work.
    ConnectionsNotKept: Fault, 3, Each(NodeFault);
    /// `nodeFailure.avoidEndpoints` is set, and a node [cannot avoid dead endpoints](node-failure.md#where-a-speaker-stands-back).
    EndpointsNotAvoided: Fault, 10, Each(NodeFault);
    /// With `failEndpoints`: a node answers no probe, so its crash would [not be reported](node-failure.md).
    Unverifiable: Fault, 30, Each(NodeFault);
    /// A node was declared down three times in ten minutes.
    Flapping: Fault, 0;
    /// A check could not run, for example because a permission is missing. Also reported for speakers older than 0.3.0, which report no
    /// faults.
    NotChecked: Fault, 0;

    /// A Node has no speaker on purpose: it runs Windows, or the speakers' DaemonSet does not select it.
    WithoutSpeaker: Remark, 30;
    /// A Service has no ready endpoint, so its address is not announced.
    NoEndpoints: Remark, 30;
    /// Calico's BIRD or another program announces an address. Declare the latter with the pool's label `ferrolb.io/announced-by`, whose value
    /// names the program.
    AnnouncedElsewhere: Remark, 0;
    /// A layer 2 pool is outside the nodes' subnets, and hosts ask for its addresses all the same.
    OnLinkPool: Remark, 0;
    /// The network or the data plane of a node is one where [a move resets connections](connections.md#where-it-does-not-work).
    ConnectionsLimited: Remark, 10;
    /// New connections [avoid the endpoints](node-failure.md) of a node that does not answer, or whose speaker has not returned since.
    EndpointsAvoided: Remark, 0;
    /// `nodeFailure.avoidEndpoints` is unset, and a node [cannot avoid dead endpoints](node-failure.md#where-a-speaker-stands-back).
    AvoidanceLimited: Remark, 10;
    /// A node [makes no dry runs](checks.md#where-a-check-stands-back), or a filter drops them on all nodes.
    ChecksLimited: Remark, 10;
    /// A session that carries Services has no [BFD](bfd.md). Unless its own link goes down, the router uses a crashed node until the hold
    /// timer expires.
    WithoutBfd: Remark, 10;
    /// The pod network is ferrolb's, and no known program [enforces a NetworkPolicy](pod-network.md#networkpolicies).
    PolicyNotEnforced: Remark, 0;
    /// Routes to pods lead through a router, and the node advertises its pods to none. Pods are cut apart unless the routers have
    /// [static routes](pod-network.md#requirements).
    PodsBehindRouter: Remark, 30;
    /// A kernel rejects learned routes that do not lead to pods, such as a second default route.
    RouteRejected: Remark, 3;
    /// Calico's version is unknown or not supported, so the speakers assume [another](calico.md).
    AssumedRelease: Remark, 0;
    /// Without `failEndpoints`: a node answers no probe, so speakers cannot tell its crash from the end of its speaker.
    Unprobed: Remark, 30;
}

impl FaultCode {
    /// Whether the code is that of a fault, and not of a remark.
    pub const fn is_fault(self) -> bool {
        matches!(self.definition().severity, Severity::Fault)
    }
}

/// The code as JSON spells it.
impl fmt::Display for FaultCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, rest) = self.definition().name.split_at(1);
        write!(f, "{}{rest}", first.to_lowercase())
    }
}
