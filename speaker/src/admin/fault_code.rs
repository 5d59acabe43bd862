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
    /// The text of the manual, in one line: what the code means.
    pub meaning: &'static str,
    /// The text of the manual, in one line: what to do.
    pub remedy: &'static str,
}

/// Each row is `Code: severity, delay in seconds[, sender(event reason)];`, below its meaning and its remedy for the manual.
macro_rules! fault_codes {
    (@event) => { None };
    (@event $sender:ident $reason:ident) => { Some((Sender::$sender, EventReason::$reason)) };
    ($(
        $(#[doc = $doc:literal])+ Remedy: $(#[doc = $remedy:literal])+
        $code:ident: $severity:ident, $delay:literal $(, $sender:ident($reason:ident))?;
    )*) => {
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
                        remedy: concat!($($remedy),+),
                    },)*
                    Self::Other => Definition {
                        name: "Other", severity: Severity::Fault, delay: Duration::ZERO, event: None, meaning: "", remedy: "",
                    },
                }
            }
        }
    };
}

fault_codes! {
    /// A speaker does not answer: its node is down, its pod is not running, or its kubelet is unreachable.
    Remedy:
    /// Start a node that is down, or [remove it](nodes.md#remove-a-node). If it runs, check its speaker's pod and its kubelet.
    NoAnswer: Fault, 0;
    /// A Node is down, or has no speaker although it should have one.
    Remedy:
    /// Start the node or [its speaker](troubleshooting.md#speakers-do-not-start). If both run, check the gossip port and key.
    /// If the node is gone for good, [remove it](nodes.md#remove-a-node). If MetalLB still serves it,
    /// [finish the migration](migration.md#step-by-step) or roll it back.
    NoSpeaker: Fault, 30;
    /// A Service cannot answer, because all its pods are on nodes that are down.
    Remedy:
    /// Start the node, or have the pod replaced with `kubectl delete pod --wait=false`. Run two pods on different nodes.
    EndpointsDown: Fault, 3;
    /// A router may still send clients to a failed node, until its [hold time](bgp.md#without-bfd) and any restart time have ended.
    Remedy:
    /// Wait, or clear that node's session on the router. [BFD](bfd.md) or a lower `holdTime` shortens the next outage.
    StaleRoute: Fault, 3;
    /// A link of a node [is dead, loses frames, or does not reach its gateway](failures.md#links).
    Remedy:
    /// Check the cable, switch port and VLAN of the link in the message, and whether the gateway answers ARP or NDP.
    LinkFailed: Fault, 0, First(NodeFault);
    /// A [kernel setting](troubleshooting.md#settings-of-the-kernel) blocks or misdirects traffic, or the kernel rejects an nftables
    /// table or a policy rule.
    Remedy:
    /// Change the setting that the message names, also in `/etc/sysctl.d`, or load the missing [module](kernels.md).
    KernelSetting: Fault, 0, Each(KernelSettings);
    /// Only small packets of a node [reach the pods of other nodes](failures.md#a-node-cannot-serve).
    Remedy:
    /// Raise the MTU of the switch ports, or lower that of the interface. `ping -M do -s SIZE` on the node shows what passes.
    MtuMismatch: Fault, 3, First(NodeFault);
    /// A [test packet](failures.md#test-packets) shows that a node's kube-proxy or firewall would not serve a client, or the node
    /// [lacks routes](failures.md#a-node-cannot-serve) that others have.
    Remedy:
    /// Restart the node's kube-proxy if the packet is not translated or goes to no ready endpoint. If routes are missing,
    /// check the network plugin. If the packet is dropped, [open the firewall](network.md#host-firewalls) and wait a minute. If clients
    /// are served and the rule is intended, restart the speaker.
    DryRunFailed: Fault, 0, First(NodeFault);
    /// No controller pod is ready, so no address is assigned.
    Remedy:
    /// The message has the pods' state. Read their events with `kubectl describe pod`, and their logs.
    NoController: Fault, 0;
    /// Controllers are ready, but none holds the Lease, so no address is assigned.
    Remedy:
    /// If it lasts, read the controllers' logs. They must reach the API server, and be allowed to update the Lease.
    NoLeader: Fault, 0;
    /// A speaker is not ready. The message and `/readyz` say what the speaker is waiting for.
    Remedy:
    /// Restore what the message names, such as the API server, a Secret, a BFDProfile or Calico's Felix.
    Waiting: Fault, 10;
    /// A speaker has failed to read from the API server within the last minute. If packets are silently dropped, the fault appears
    /// after about 20 s.
    Remedy:
    /// Restore the node's connection to the API server. If the request was forbidden, apply this release's roles.
    WatchFailed: Fault, 10;
    /// A speaker's [gossip key](operations.md#keys-and-rotation) has become invalid or was deleted. The speaker keeps its last key, but
    /// would have none after a restart.
    Remedy:
    /// Restore a [valid key](operations.md#keys-and-rotation) in the Secret or file before a speaker restarts.
    GossipKey: Fault, 3, Each(NodeFault);
    /// A node [does not reach the API server](failures.md#a-node-cannot-serve), so it may send clients to pods that are gone.
    Remedy:
    /// Check the node's route and firewall towards the API server, and the speaker's right to list endpoint slices.
    ApiServerUnreachable: Fault, 0, First(NodeFault);
    /// A speaker runs, but other speakers receive no [gossip](operations.md#gossip) from it.
    Remedy:
    /// Open the [gossip port](network.md#ports-and-protocols) between the nodes. Give all nodes the same key and cluster ID, and
    /// different names.
    GossipBlocked: Fault, 10;
    /// The API server of a control plane node fails its [health check](control-plane.md#the-health-check).
    Remedy:
    /// Read the logs of kube-apiserver and etcd on that node.
    ApiServerNotReady: Fault, 0;
    /// A configuration object is invalid, or refers to an object that does not exist.
    Remedy:
    /// Correct the field that the message names, or create the missing object. `ferrolb validate` checks the manifests.
    Configuration: Fault, 0;
    /// A speaker cannot write a status object or its [NodeHealthReport](ingress.md#marking-pods-as-not-ready).
    Remedy:
    /// Read the API server's error in the message. Apply this release's CRDs and roles if one is missing.
    WriteFailed: Fault, 0;
    /// A Node's InternalIP or podCIDR is missing, or [contradicts](routes.md#mistakes-in-node-objects) another Node or the network.
    Remedy:
    /// Delete a Node that is left over. Correct an address with the kubelet's `--node-ip`. For another podCIDR, remove the node
    /// and add it again.
    NodeObject: Fault, 3, First(PodsUnreachable);
    /// Another BGP daemon on the node holds the BGP port or the session with a router, so [the speaker
    /// waits](troubleshooting.md#port-179-is-taken).
    Remedy:
    /// Stop that daemon, or peer with another router or from another `sourceAddress`.
    OtherDaemon: Fault, 0;
    /// A node should use [Calico's BIRD](calico.md), but BIRD is not running there. Also reported for a migrated node whose speaker
    /// lacks `compat: calico`.
    Remedy:
    /// Check the node's calico-node pod. If the values have lost `compat: calico`, restore them with `helm rollback`.
    NoDaemon: Fault, 30, Each(NodeFault);
    /// A BGP session with a router or another node is down.
    Remedy:
    /// Check that the peer runs, and that the node reaches its BGP port. The peer must know the node's address, and both sides need the
    /// same AS numbers and password. The manual has [the cause of each error](troubleshooting.md#a-bgp-session-is-not-up).
    SessionDown: Fault, 30;
    /// A session still has its former password, so it would not come up again.
    Remedy:
    /// Give the router the [new password](racks.md#passwords), or take the change back.
    FormerPassword: Fault, 30;
    /// A router that receives the node's address does not keep it while the speaker restarts.
    Remedy:
    /// Enable graceful restart on the router, [as a helper](racks.md#two-leaves).
    WithoutGracefulRestart: Fault, 30;
    /// A speaker cannot send or receive ARP and NDP on an interface.
    Remedy:
    /// The message has the kernel's error. Grant `NET_RAW` if it is missing, or leave the interface out of the advertisement's
    /// `interfaces`.
    InterfaceFailed: Fault, 3, Each(NodeFault);
    /// Another program keeps [replacing the status](troubleshooting.md#an-address-keeps-changing) of a Service. The fault ends ten minutes
    /// after the controller's last event about it.
    Remedy:
    /// Turn off the load balancer that the message names, or make it leave the Service out. On k3s, disable `servicelb`.
    StatusOverwritten: Fault, 0;
    /// A Service has had no address for 3 s, or none in a family that it needs. The message is the controller's newest warning event.
    Remedy:
    /// Add or extend a pool, or correct the Service, [as the event says](troubleshooting.md#a-service-has-no-address).
    Pending: Fault, 30;
    /// An address of a Service with endpoints has no layer 2 owner, and no established BGP session carries it.
    Remedy:
    /// Run `ferrolb explain` for each node's reason. Add an advertisement for the pool, widen its selectors, or bring a session
    /// up.
    NotAnnounced: Fault, 3, First(AnnounceFailed);
    /// Another host answers for an address, so ferrolb does not announce the address.
    Remedy:
    /// Find the host by the MAC address in the message, and give it or the Service another address. Keep pools out of DHCP
    /// ranges.
    AddressInUse: Fault, 0, Each(AddressInUse);
    /// Another host has used an announced address within the last ten minutes. A host that only answers requests is [not
    /// detected](l2.md#address-conflicts).
    Remedy:
    /// As for `addressInUse`. The fault ends ten minutes after the last conflict.
    AddressConflict: Fault, 0, Each(AddressConflict);
    /// An address is also configured on a node that does not own it, and that node's kernel answers for it.
    Remedy:
    /// Remove the address from that interface. For IPv4 on a loopback interface, `net.ipv4.conf.all.arp_ignore=1` is enough.
    AddressOnInterface: Fault, 3, Each(AddressConflict);
    /// Another Service lists an assigned address in `spec.externalIPs`, so kube-proxy may send the traffic there.
    Remedy:
    /// Remove the address from the other Service's `spec.externalIPs`.
    ExternalIp: Fault, 0;
    /// A layer 2 pool is outside the subnets of the eligible nodes, and no host has asked the owner for its addresses.
    Remedy:
    /// Use addresses of the nodes' subnet, or BGP. If your router has an on-link route, give the pool the label
    /// `ferrolb.io/on-link: "true"`.
    PoolOutsideSubnet: Fault, 30;
    /// For a Service: the owner is [outside the address's subnet](several-networks.md), because no node in that subnet is eligible. For
    /// a Node: the node has lost its own address in that subnet.
    Remedy:
    /// Make a node in that subnet eligible; `ferrolb explain` says why none is. For a Node, restore its address, and check its
    /// DHCP lease.
    OutsideSubnet: Fault, 3, Each(OutsideSubnet);
    /// A node does not meet a [requirement of the pod network](pod-network.md#requirements), another program's CNI file is active, or
    /// [pods have lost their network](pod-network.md#a-new-podcidr).
    Remedy:
    /// Meet the requirement that the message names, or remove the other CNI file. Delete pods that have lost their network.
    PodNetwork: Fault, 10, Each(NodeFault);
    /// The pod network is ferrolb's, and no known program [enforces NetworkPolicies](pod-network.md#networkpolicies), on one node or on all.
    Remedy:
    /// Run kube-router as a firewall on every node. To do without, set `routeDistribution.podNetwork.acceptUnenforcedPolicies`.
    PolicyNotEnforced: Fault, 0;
    /// A node has routes, masquerading or a return path whose [values were forgotten](install.md#forgotten-values).
    Remedy:
    /// Restore the values with `enabled: true` before a node reboots. To remove the feature, set `enabled: false` afterwards.
    NotMaintained: Fault, 30, Each(NodeFault);
    /// There is [no working route](routes.md#when-pods-are-not-reached) to the pods of a node, a kernel rejects routes to pods, a
    /// [router lacks them](racks.md#what-the-checks-find), [a tunnel of Calico](calico.md#after-a-boot) is missing, or [probes through the pod network](failures.md#a-node-cannot-serve) get lost.
    Remedy:
    /// If packets get lost, open the network plugin's port between the nodes. If a route or a tunnel is missing, check that
    /// plugin's pod on the node. If ferrolb distributes the routes, `ferrolb explain-route` and `ferrolb bgp fib` have the cause.
    /// If a router lacks the route, check its import filter.
    PodsUnreachable: Fault, 3, Each(PodsUnreachable);
    /// A BFD session is down although its BGP session is established.
    Remedy:
    /// Configure BFD for this node on the router, and open UDP port 3784 (4784 for multihop).
    BfdDown: Fault, 30;
    /// A node [cannot keep connections](failures.md#when-a-move-resets-connections), because its kernel rejects a request or its tunnel
    /// does not work.
    Remedy:
    /// Load the missing [module](kernels.md). For the tunnel, choose a free UDP port, and allow it and fragments between the
    /// nodes.
    ConnectionsNotKept: Fault, 3, Each(NodeFault);
    /// `nodeFailure.avoidEndpoints` is set, and a node [cannot avoid dead endpoints](limits.md).
    Remedy:
    /// Load the module, open the firewall or add the route that the message names. With IPVS or eBPF, unset the value and use
    /// `nodeFailure.failEndpoints`.
    EndpointsNotAvoided: Fault, 10, Each(NodeFault);
    /// With `failEndpoints`: a node answers no probe, so its crash would [not be reported](ingress.md#marking-pods-as-not-ready).
    Remedy:
    /// Allow ICMP echo or TCP port 10250 between the nodes.
    Unverifiable: Fault, 30, Each(NodeFault);
    /// A node was declared down three times in ten minutes.
    Remedy:
    /// Check the node for packet loss and overloaded CPUs. Remove a CPU limit from the speaker, or choose a slower
    /// [profile](operations.md#profiles).
    Flapping: Fault, 0;
    /// A check could not run, for example because a permission is missing. Also reported for support bundles older than 0.3.0, which have no
    /// faults.
    Remedy:
    /// Supply what the message names: a permission, the module `tcp_diag`, or `--readyz-kubeconfig`. Finish an upgrade or a
    /// migration that is under way.
    NotChecked: Fault, 0;

    /// A Node has no speaker on purpose: it runs Windows, or the speakers' DaemonSet does not select it.
    Remedy:
    /// If a Linux node should have a speaker, compare its taints and labels with `speaker.tolerations` and
    /// `speaker.nodeSelector`.
    WithoutSpeaker: Remark, 30;
    /// A Service has no ready endpoint, so it is not announced.
    Remedy:
    /// Check the Service's selector, and the readiness of its pods.
    NoEndpoints: Remark, 30;
    /// A Service has ready pods, but kube-proxy leads none of its ports to one, so clients get no answer.
    Remedy:
    /// Make each named `targetPort` match the name of a container's port.
    NoTargetPort: Remark, 30;
    /// A Service requests or uses one of ferrolb's addresses or pools, but has a `loadBalancerClass` that ferrolb does not serve.
    Remedy:
    /// Unless another load balancer serves it, create the Service again with
    /// [ferrolb's class](services.md#running-alongside-another-load-balancer).
    OtherClass: Remark, 0;
    /// A Service has an address, but [not what it requests](services.md#mistakes), so it might get none if it were created again.
    Remedy:
    /// Correct the request or the pools. The Service's events have the reason.
    RequestNotServed: Remark, 10;
    /// Calico's BIRD or another program announces an address. Declare the latter with the pool's label `ferrolb.io/announced-by`, whose
    /// value names the program.
    Remedy:
    /// To let ferrolb announce it, [move the nodes from BIRD](calico.md), or add an advertisement and remove the label.
    AnnouncedElsewhere: Remark, 0;
    /// A layer 2 pool is outside the nodes' subnets, and hosts ask for its addresses all the same.
    Remedy:
    /// Keep the router's on-link route, and declare it with the pool's label `ferrolb.io/on-link: "true"`.
    OnLinkPool: Remark, 0;
    /// Only BGP announces an address inside a subnet of the nodes. Clients in that subnet ask for it by ARP or NDP, and get no answer.
    Remedy:
    /// If there are [such clients](routers.md#clients-in-the-nodes-subnet), add an L2Advertisement for the pool.
    BgpPoolInSubnet: Remark, 3;
    /// The network or the data plane of a node is one where [a move resets connections](failures.md#when-a-move-resets-connections).
    Remedy:
    /// Apply the [remedy of that case](limits.md). If it has none, drain nodes and update speakers when clients can reconnect.
    ConnectionsLimited: Remark, 10;
    /// New connections [avoid the endpoints](failures.md#a-node-crashes) of a node. The node does not answer, its speaker has not returned
    /// since, or its pods are [out of reach](failures.md#a-node-cannot-serve).
    Remedy:
    /// Bring the node and its speaker back, or mend its fault. The remark ends by itself.
    EndpointsAvoided: Remark, 0;
    /// `nodeFailure.avoidEndpoints` is unset, and a node [cannot avoid dead endpoints](failures.md#a-node-crashes).
    /// Also reported if the pods of too many nodes are out of reach.
    Remedy:
    /// Apply the [remedy of that case](limits.md), or use `nodeFailure.failEndpoints`.
    AvoidanceLimited: Remark, 10;
    /// A node [sends no test packets](failures.md#what-works-with-which-data-plane), or its firewall drops them and
    /// [may do so on purpose](failures.md#test-packets). Also reported if the
    /// [probe through the pod network](failures.md#a-node-cannot-serve) was never answered, or is filtered.
    Remedy:
    /// Grant `NET_ADMIN`, or admit the [test packets](security.md#test-packets) in the firewall. With IPVS or eBPF, monitor the
    /// Services from outside.
    ChecksLimited: Remark, 10;
    /// A node's kube-proxy does not serve a [test packet](failures.md#test-packets) after an outage of the API server.
    Remedy:
    /// Wait. 90 s after the outage, this becomes `dryRunFailed`.
    ProxyCatchingUp: Remark, 0;
    /// A session that carries Services has no [BFD](bfd.md). Unless its own link goes down, the router uses a crashed node until the hold
    /// timer expires. Graceful restart adds its restart time.
    Remedy:
    /// Set the peer's `bfdProfile`, and enable BFD on the router. If the router has no BFD, set
    /// [`holdTime: 9s`](bgp.md#without-bfd), and leave graceful restart off.
    WithoutBfd: Remark, 10;
    /// A peer is [drained or disabled](racks.md#maintenance), or its reset waits for another session.
    Remedy:
    /// After the maintenance, remove `drain` or `disabled` from the peer's BGPPeerOptions. If a reset waits, bring the other session up.
    PeerMaintenance: Remark, 0;
    /// A node has several uplinks, and Linux ends a masqueraded connection when its route changes from one to another.
    Remedy:
    /// Let the routers receive [the node's address](racks.md#two-leaves).
    Masquerading: Remark, 10;
    /// The pod network is ferrolb's, and `status` cannot tell whether [NetworkPolicies are enforced](pod-network.md#networkpolicies).
    Remedy:
    /// Run it with the permission to list NetworkPolicies, DaemonSets, pods and Nodes in the whole cluster.
    PolicyNotChecked: Remark, 0;
    /// Routes to pods lead through a router, and the node advertises its pods to none. Pods are cut apart unless the routers have
    /// [static routes](pod-network.md#requirements).
    Remedy:
    /// Give the routers a static route to each podCIDR, or make them BGP peers.
    PodsBehindRouter: Remark, 30;
    /// A kernel rejects learned routes that do not lead to pods, such as a second default route.
    Remedy:
    /// `ferrolb bgp fib` lists the routes with the reasons. Filter them on the router that sends them.
    RouteRejected: Remark, 3;
    /// A ConfigMap or an `AddressPool` with [legacy configuration](metallb.md#legacy-configuration) is in force beside current resources.
    Remedy:
    /// If it is a leftover, delete it, or remove `configInline` from Helm's values. Otherwise, turn it into resources with `ferrolb convert`.
    LegacyConfiguration: Remark, 30;
    /// Calico's version is unknown or not supported, so the speakers assume [another](calico.md).
    Remedy:
    /// Run a supported version of Calico, or upgrade ferrolb to a version that supports yours.
    AssumedRelease: Remark, 0;
    /// Without `failEndpoints`: a node answers no probe, so speakers cannot tell its crash from the end of its speaker.
    Remedy:
    /// Allow ICMP echo or TCP port 10250 between the nodes.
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
