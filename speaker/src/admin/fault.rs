//! Faults, the first part of `ferrolb status`.

use std::net::IpAddr;

use ferrolb_config::Problem;
use serde::{Deserialize, Serialize};

/// A condition that keeps clients from a Service or pods from each other, or that will at the next failure.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    /// The kind of fault.
    pub code: FaultCode,
    /// The object that has the fault, as kind and name: `Service default/web`, `Node node-1`.
    pub object: String,
    /// The address of the Service, if the fault concerns one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The fault and its remedy, as a sentence. Speakers that see the same fault use the same words.
    pub message: String,
}

/// The kinds of fault. Causes come before their effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FaultCode {
    /// No controller is ready, so no address is assigned.
    NoController,
    /// Controllers are ready, and none of them holds the Lease.
    NoLeader,
    /// The command line gets no answer from a speaker.
    NoAnswer,
    /// A speaker is not ready.
    Waiting,
    /// A speaker cannot read the API server.
    WatchFailed,
    /// The speaker of a Node is not a gossip member.
    NoSpeaker,
    /// A speaker runs, and other speakers receive no gossip from it.
    GossipBlocked,
    /// The API server of a control plane node is not ready.
    ApiServerNotReady,
    /// An object of the configuration is wrong or incomplete.
    Configuration,
    /// A Node's addresses or podCIDRs are missing, or contradict those of another Node or of the network.
    NodeObject,
    /// Another BGP daemon on the node has the port or a session that the speaker needs.
    OtherDaemon,
    /// Neither Calico's BIRD nor the speaker speaks BGP on a node.
    NoDaemon,
    /// A BGP session is down, or cannot be accepted.
    SessionDown,
    /// A Service has no address.
    Pending,
    /// No node announces an address.
    NotAnnounced,
    /// Another host answers for an address, so that its owner does not announce it.
    AddressInUse,
    /// Another host answers for an address that its owner announces.
    AddressConflict,
    /// An address is on an interface of a node that does not own it.
    AddressOnInterface,
    /// Another Service lists an address in `spec.externalIPs`.
    ExternalIp,
    /// A layer 2 pool is outside the subnets of a node that may announce it.
    PoolOutsideSubnet,
    /// The owner of an address is outside its subnet, and no node inside may announce it.
    OutsideSubnet,
    /// A node lacks a part of `routeDistribution.podNetwork`.
    PodNetwork,
    /// A node has routes, a pod network or a return path that the values no longer mention.
    NotMaintained,
    /// The pods of a node have no working route.
    PodsUnreachable,
    /// A BFD session is down while its BGP session is established.
    BfdDown,
    /// A kernel setting prevents or misdirects traffic.
    KernelSetting,
    /// The kernel refuses the rules that keep connections, or their tunnel does not work.
    ConnectionsNotKept,
    /// A node was declared down repeatedly.
    Flapping,
    /// A check could not be made, or a speaker is too old to report faults.
    NotChecked,
    /// A code of a later version.
    #[serde(other)]
    Other,
}

impl Fault {
    /// A fault that concerns no single address. `name` includes the namespace, if the object has one.
    pub fn new(code: FaultCode, kind: &str, name: impl std::fmt::Display, message: impl Into<String>) -> Self {
        Self { code, object: format!("{kind} {name}"), address: None, message: message.into() }
    }

    /// The name of the object, if it is of this kind.
    pub fn name_of(&self, kind: &str) -> Option<&str> {
        self.object.strip_prefix(kind)?.strip_prefix(' ')
    }
}

impl From<&Problem> for Fault {
    fn from(problem: &Problem) -> Self {
        let object = problem.object.to_string();
        let text = problem.to_string();
        let message = text.strip_prefix(&format!("{object}: ")).unwrap_or(&text).to_owned();
        Self { code: FaultCode::Configuration, object, address: None, message }
    }
}
