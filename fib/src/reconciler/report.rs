//! What the reconciler says about the kernel's routes.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use crate::links::Links;
use crate::plan::KernelPlan;
use crate::routes::{Installation, RouteCounts, RouteEntry};

/// The state of the kernel's routes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The plan that the kernel was compared with. Nothing is known of a static route that only a later plan has.
    pub plan: Arc<KernelPlan>,
    /// Numbers of the routes.
    pub counts: RouteCounts,
    /// Whether the kernel had routes of an earlier process.
    pub inherited: bool,
    /// The prefixes of the static and expected routes that do not work.
    pub failures: BTreeMap<IpNet, Failure>,
    /// Number of the refused routes that lead to pods.
    pub refused_to_pods: usize,
    /// The tables of policy routing for which the kernel refuses a route or a rule, with its error numbers.
    pub refused_tables: BTreeMap<u32, i32>,
}

/// Reason why packets to the prefix of a static route do not go where they should.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The node has no address of the family, BGP has no route, and the kernel had none.
    NoAddress,
    /// No route that BGP has learned covers an expected prefix, or none can be installed.
    NotLearned,
    /// The kernel has no route to this next hop.
    Unresolvable(IpAddr),
    /// The route to this next hop would be the route itself, or one that depends on it.
    Loop(IpAddr),
    /// This next hop has to be on a link of this node, and is behind a router.
    NotOnLink(IpAddr),
    /// No interface of the route has a carrier. This is the index of the first.
    NoCarrier(u32),
    /// The kernel refuses the route, with this error number.
    Refused(i32),
    /// This route of another program, to the same prefix or a part of it, wins and leads elsewhere.
    Overridden(RouteEntry),
}

// === impl Failure ===

impl Failure {
    /// The reason as a clause. `links` name the interfaces.
    pub fn describe(&self, links: &Links) -> String {
        match self {
            Self::NoAddress => "the node has no address of this family, and no route is learned".to_owned(),
            Self::NotLearned => "no peer advertises a route that can be installed".to_owned(),
            Self::Unresolvable(address) => format!("the kernel has no route to the next hop {address}"),
            Self::Loop(address) => format!("the next hop {address} would be reached through the route itself"),
            Self::NotOnLink(address) => format!("the next hop {address} is on no link of this node"),
            Self::NoCarrier(interface) => format!("interface {} has no carrier", links.name(*interface)),
            Self::Refused(error) => Installation::Refused(*error).to_string(),
            Self::Overridden(route) => format!("overridden by {}", route.describe(links)),
        }
    }
}

/// Interfaces are named by their indices.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(&Links::default()))
    }
}
