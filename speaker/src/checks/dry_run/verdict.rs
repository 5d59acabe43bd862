//! The meaning of one trace. Translation and filters are judged apart, and a step that the packet has not reached has no result.

use std::net::IpAddr;
use std::time::Instant;

use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};

use super::targets::Target;
use crate::checks::report::Failure;

/// The result of one step; `None`: there is none.
pub(super) type Verdict = Option<Result<(), Failure>>;

/// Whether kube-proxy has chosen an endpoint. `former` are those that it may still use.
pub(super) fn translation(packet: Packet, trace: Trace, target: &Target, former: &[(IpAddr, Instant)]) -> Verdict {
    let Target::Service(_, endpoints) = target else { return None };
    let chosen = trace.destination;
    let is_endpoint = endpoints.iter().any(|endpoint| endpoint.usable && endpoint.address == Some(chosen));

    if trace.stage == Stage::Arrived {
        None
    } else if is_endpoint || former.iter().any(|(address, _)| *address == chosen) {
        Some(Ok(()))
    } else if chosen == packet.destination {
        Some(Err(Failure::NotTranslated))
    } else {
        Some(Err(Failure::NoEndpoint(chosen)))
    }
}

/// Whether the filters have passed the packet.
pub(super) const fn filter(trace: Trace) -> Verdict {
    match trace.stage {
        Stage::Arrived | Stage::Routed => Some(Err(Failure::Filtered(trace.destination))),
        // The packet has ended there, or has no route.
        Stage::Translated => None,
        Stage::Passed => Some(Ok(())),
    }
}
