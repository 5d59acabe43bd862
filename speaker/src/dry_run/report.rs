//! The results of the dry runs.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use ferrolb_gossip::{Impairment, ImpairmentCause, Scope};
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::client;
use ferrolb_netfilter::table::Family;
use ferrolb_source::ObjectKey;
use ipnet::IpNet;
use thiserror::Error;

use crate::rings::Obstacle;

/// Number of failed addresses above which all addresses count as failed.
pub(super) const MAX_FAILED: usize = 8;

/// The results at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The reason why Services are not tried.
    pub obstacle: Option<Obstacle>,
    /// The first failure of each address, for at most nine addresses.
    pub failed: Vec<FailedRun>,
    /// Whether more may fail than is known.
    pub is_incomplete: bool,
    /// The podCIDRs that the firewall closes.
    pub filtered_pods: Vec<IpNet>,
}

/// A target that fails. Prints as its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedRun {
    /// The Service.
    pub service: ObjectKey,
    /// Its address.
    pub address: IpAddr,
    /// Its port.
    pub port: Port,
    /// The failure.
    pub failure: Failure,
    /// Whether the target has ever passed.
    pub has_passed: bool,
    /// Whether it has failed since the speaker's start, so that the node has no clients to keep.
    pub is_from_start: bool,
}

/// The fate of a packet that would not be served. The text completes "a packet to the Service".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Failure {
    /// kube-proxy has no rule for it.
    #[error("is not translated; restart the node's kube-proxy, which is stuck or has lost its rules")]
    NotTranslated,
    /// kube-proxy chooses this address.
    #[error("goes to {0}, which is no ready endpoint; restart the node's kube-proxy")]
    NoEndpoint(IpAddr),
    /// The kernel does not route to this endpoint.
    #[error("is not routed to its endpoint {0}; check IP forwarding, and the routes of the network plugin")]
    NotRouted(IpAddr),
    /// The route to this endpoint is missing.
    #[error("takes the default route to its endpoint {0}; check the routes of the network plugin")]
    DefaultRoute(IpAddr),
    /// The node has lost its default route.
    #[error(
        "cannot be answered beyond the node's subnets; restore the default route, or restart the speaker if it needs none"
    )]
    NoDefaultRoute,
    /// A rule drops it on its way to this address, or conntrack is full.
    #[error("is dropped on its way to {0}; check that the node's firewall admits clients and the dry run's source {from}, \
         and that its conntrack table is not full", from = client(Family::of(*.0)))]
    Filtered(IpAddr),
}

impl Report {
    /// The failures, for the hold-down.
    pub fn failed_checks(&self) -> BTreeSet<Impairment> {
        let mut checks = BTreeSet::new();
        for (number, run) in self.failed.iter().enumerate() {
            let scope = if number < MAX_FAILED { Scope::Prefix(run.address.into()) } else { Scope::All };
            checks.insert(Impairment { cause: ImpairmentCause::DRY_RUN_FAILS, scope, is_confirmed: run.is_from_start });
        }
        checks
    }
}

impl fmt::Display for FailedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Port::Tcp(port) | Port::Udp(port)) = self.port;
        write!(f, "{} ({})", self.service, std::net::SocketAddr::new(self.address, port))
    }
}
