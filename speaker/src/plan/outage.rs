//! The outages of other nodes, from which the [`Avoidance`](super::Avoidance) follows.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_source::Family;

/// The reason to doubt that the pods of another node serve. It needs less evidence than the verdict that its machine is dead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outage {
    /// Gossip has lost the node, and its first burst of probes has not ended.
    Suspected,
    /// The node answers no probe.
    Silent,
    /// The node has been dead for so long that the clients that send to its pods are reset.
    Abandoned,
    /// The same, and idle clients are reset too.
    GivenUp,
    /// The node answers again, and its speaker is not back, has only just come back, or waits for Felix. After a reboot its pods may not run yet.
    Booting,
    /// The node is a member, and its link loses frames.
    Lossy,
    /// The node is a member, and it or a router passes nothing to its pods in this family; `None`: in both. The host's network is not affected.
    Sick(Option<Family>),
    /// This node has no route to these pods of the node, and they miss its pings.
    Unrouted(BTreeSet<IpAddr>),
}
