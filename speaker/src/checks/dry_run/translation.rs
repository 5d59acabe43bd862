//! The first step of a dry run: whether kube-proxy translates the packet to an endpoint.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};
use ferrolb_source::Endpoint;

use super::targets::Target;
use crate::checks::report::Failure;

/// Time for kube-proxy to follow a change, and for a firewall to reload. kube-proxy's default `minSyncPeriod` is 1 s.
pub(super) const SETTLES_IN: Duration = Duration::from_millis(2500);

/// The result of one step of a dry run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepResult {
    /// The step was not tried, or its outcome says nothing about this node.
    Unknown,
    /// The step would serve a client.
    Passed,
    /// The step would not serve a client.
    Failed(Failure),
}

impl StepResult {
    pub(super) const fn has_failed(self) -> bool {
        matches!(self, Self::Failed(_))
    }
}

/// The endpoints that a target has lost within [`SETTLES_IN`], each with the end of that time. kube-proxy may still choose them.
#[derive(Debug, Default)]
pub(super) struct FormerEndpoints(Vec<(IpAddr, Instant)>);

impl FormerEndpoints {
    pub(super) fn follow(&mut self, now: Instant, before: &Target, after: &Target) {
        self.expire(now);
        let remaining: BTreeSet<IpAddr> = usable(after.endpoints()).collect();
        for address in usable(before.endpoints()).filter(|address| !remaining.contains(address)) {
            self.0.push((address, now + SETTLES_IN));
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|(_, until)| now < *until);
    }

    /// Time from which kube-proxy must choose none of these endpoints.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.last().map(|(_, until)| *until)
    }

    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }
}

/// The result of the translation that one trace shows. Any usable endpoint passes, also one that hints rule out: it serves the client,
/// and kube-proxy's treatment of hints depends on its version and feature gates.
pub(super) fn judge(packet: Packet, trace: Trace, target: &Target, former: &FormerEndpoints) -> StepResult {
    let Target::Service(_, endpoints) = target else { return StepResult::Unknown };
    let chosen = trace.destination;
    let mut allowed = usable(endpoints).chain(former.0.iter().map(|(address, _)| *address));

    if trace.stage == Stage::Arrived {
        StepResult::Unknown
    } else if allowed.any(|address| address == chosen) {
        StepResult::Passed
    } else if chosen == packet.destination {
        StepResult::Failed(Failure::NotTranslated)
    } else {
        StepResult::Failed(Failure::NoEndpoint(chosen))
    }
}

fn usable(endpoints: &[Endpoint]) -> impl Iterator<Item = IpAddr> {
    endpoints.iter().filter(|endpoint| endpoint.usable).filter_map(|endpoint| endpoint.address)
}
