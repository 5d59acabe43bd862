//! What the checks of a round share: their inputs and their intervals.

use std::net::IpAddr;
use std::time::Duration;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::View;
use ferrolb_source::Cluster;

/// Interval of the rounds.
pub const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Interval in which a check repeats a packet that a filter may drop, since filters log such packets.
pub(super) const FILTER_INTERVAL: Duration = Duration::from_secs(60);

/// The kernel's choice of a route to an address.
pub(super) type LookUp<'a> = &'a dyn Fn(IpAddr) -> Option<MatchedRoute>;

/// The state of the node and the cluster during a round.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it holds functions")]
pub struct RoundInputs<'a> {
    /// The Services, endpoints and Nodes.
    pub cluster: &'a Cluster,
    /// The links of this node.
    pub links: &'a Links,
    /// The members of gossip, with the results of their checks.
    pub view: &'a View,
    /// The kernel's choice of a route.
    pub look_up: LookUp<'a>,
    /// The number of packets that the link with an index has received.
    pub received_packets: &'a dyn Fn(u32) -> Option<u64>,
}
