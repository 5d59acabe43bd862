//! The faults that the checks of nodes find. A node names the details; the others name the check, since that node may be out of reach.

use ferrolb_gossip::{ImpairmentCause, Scope};
use ferrolb_l2::CheckResult;

use crate::admin::{Fault, FaultCode};
use crate::dry_run::{FailedRun, Failure, Report};
use crate::node::{Node, Uplink};
use crate::rings::Obstacle;

pub(super) fn check(node: &Node, faults: &mut Vec<Fault>) {
    of_others(node, faults);

    let mut add = |code, message| faults.push(Fault::new(code, "Node", &node.snapshot().me, message));
    for uplink in node.uplinks() {
        if let Some((code, message)) = of_link(node, &uplink) {
            add(code, message);
        }
    }

    let cause = ImpairmentCause::API_SERVER_UNREACHABLE;
    if let Some(failure) = &node.checks().api_server_failure
        && node.confirmed_failures().any(|found| found.cause == cause)
    {
        add(FaultCode::ApiServerUnreachable, format!("{cause}: {failure}"));
    }

    if let Some(report) = &node.checks().dry_runs {
        of_dry_runs(node, report, add);
    }
}

/// The checks that fail on other members, and not on all.
fn of_others(node: &Node, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    for name in snapshot.view.members.keys().filter(|name| **name != snapshot.me) {
        for cause in snapshot.impairments(name).iter().filter(|found| found.is_confirmed).map(|found| found.cause) {
            let code = match cause {
                ImpairmentCause::LINK_DEAD | ImpairmentCause::GATEWAY_SILENT | ImpairmentCause::LINK_LOSSY => {
                    FaultCode::LinkFailed
                }
                ImpairmentCause::DRY_RUN_FAILS => FaultCode::DryRunFailed,
                ImpairmentCause::API_SERVER_UNREACHABLE => FaultCode::ApiServerUnreachable,
                _ => continue,
            };
            if snapshot.is_checked(&snapshot.me, cause)
                && snapshot.timers.impairments.iter().all(|own| own.cause != cause)
            {
                faults.push(Fault::new(code, "Node", name, cause.to_string()));
            }
        }
    }
}

/// The gravest fault of a link.
fn of_link(
    node: &Node,
    Uplink { link, check, health, is_for_gossip, scopes }: &Uplink<'_>,
) -> Option<(FaultCode, String)> {
    let name = &link.name;
    let is_dead = health.answers == CheckResult::Bad || *is_for_gossip && node.links().layer2().is_cut_off;
    let (cause, details) = if is_dead && !link.carrier {
        (ImpairmentCause::LINK_DEAD, format!("{name} has no carrier"))
    } else if is_dead {
        let witnesses = check.iter().flat_map(|check| check.gateway.iter().chain(&check.nodes));
        let witnesses = witnesses.map(ToString::to_string).collect::<Vec<_>>().join(", ");
        (
            ImpairmentCause::LINK_DEAD,
            format!("it has asked {witnesses} on {name}; check the cable, the switch port and the VLAN"),
        )
    } else if health.gateway == CheckResult::Bad && !scopes.is_empty() {
        let gateway = check.as_ref()?.gateway?;
        (
            ImpairmentCause::GATEWAY_SILENT,
            format!("other nodes answer on {name}, but {gateway} does not; check the router and the VLAN"),
        )
    } else if health.losses == CheckResult::Bad {
        (
            ImpairmentCause::LINK_LOSSY,
            format!("several neighbours miss requests on {name}; check the cable and the switch port"),
        )
    } else {
        let message = format!(
            "no neighbour on {name} receives packets of {} bytes; use one MTU for the node, its switch port and its neighbours",
            link.mtu
        );
        return health.drops_large_frames.then_some((FaultCode::MtuMismatch, message));
    };
    Some((FaultCode::LinkFailed, format!("{cause}: {details}")))
}

fn of_dry_runs(node: &Node, report: &Report, mut add: impl FnMut(FaultCode, String)) {
    let cause = ImpairmentCause::DRY_RUN_FAILS;
    let confirmed = node.confirmed_failures().filter(|found| found.cause == cause);
    let confirmed: Vec<Scope> = confirmed.map(|found| found.scope).collect();

    match &report.obstacle {
        Some(Obstacle::UnknownDataPlane) if !confirmed.is_empty() => {
            add(FaultCode::DryRunFailed, format!("{cause}: kube-proxy has no rules on the node; check its pod"));
        }
        // A plain host needs no kube-proxy.
        Some(Obstacle::UnknownDataPlane) if !node.snapshot().cluster.authoritative => {}
        Some(obstacle) => add(FaultCode::ChecksLimited, format!("it makes no dry runs: {obstacle}")),
        None => {}
    }

    let failed = report.failed.iter().filter(|run| confirmed.iter().any(|scope| scope.contains(run.address)));
    let more = if failed.clone().count() > 1 { "; other addresses fail too" } else { "" };
    let is_doubtful = |run: &&FailedRun| !run.has_passed && matches!(run.failure, Failure::Filtered(_));
    match failed.min_by_key(is_doubtful) {
        Some(run) if is_doubtful(&run) && !node.snapshot().passes_elsewhere(cause) => {
            let hint = "if clients are served, a filter by source or interface is the cause";
            add(
                FaultCode::ChecksLimited,
                format!("the dry run to {run} has never passed the firewall, and passes on no other node; {hint}"),
            );
        }
        Some(run) => add(FaultCode::DryRunFailed, format!("{cause}: a packet to {run} {}{more}", run.failure)),
        None => {}
    }

    for network in &report.filtered_pods {
        let remedy = "accept the pods' traffic in its FORWARD chain, as docs/network.md shows";
        add(FaultCode::PodNetwork, format!("the firewall drops packets to the pods in {network}; {remedy}"));
    }
}
