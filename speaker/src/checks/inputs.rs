//! The inputs of a round.

use ferrolb_fib::links::Links;
use ferrolb_gossip::View;
use ferrolb_source::Cluster;

use super::routes::LookUp;

/// What a round reads of its node.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it holds a function")]
pub struct RoundInputs<'a> {
    /// The objects.
    pub cluster: &'a Cluster,
    /// The links.
    pub links: &'a Links,
    /// The members, with their results.
    pub view: &'a View,
    /// The kernel's choice of a route.
    pub look_up: LookUp<'a>,
}
