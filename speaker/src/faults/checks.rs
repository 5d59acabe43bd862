//! The faults that the checks of nodes find. A node names the details; the others name the check, since that node may be out of reach.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_fib::plan::Owner;
use ferrolb_gossip::{ImpairmentCause, NodeName, Scope};
use ferrolb_l2::CheckResult;
use ipnet::IpNet;

use crate::admin::{Fault, FaultCode, listed};
use crate::checks::links::Uplink;
use crate::checks::{CheckReport, Loss};
use crate::network::Obstacle;
use crate::node::{Node, Time};
use crate::plan::{Evidence, Snapshot};

const OPEN_PORT: &str = "check that firewalls allow ICMP and the network plugin's traffic (Flannel: UDP 8472, Calico: UDP 4789 or IP-in-IP)";
const CATCHING_UP: &str =
    "kube-proxy has outdated rules on nodes that had lost the API server; it should catch up within 90 s";

pub(super) fn check(now: Time, node: &Node, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    let me = &snapshot.me;
    let are_routes_explained =
        faults.iter().any(|it| matches!(it.code, FaultCode::PodsUnreachable | FaultCode::Waiting));
    let mut own = BTreeSet::new();
    for (cause, mut names) in failing_nodes(node) {
        let Some((code, remedy)) = remedy(cause) else { continue };
        if cause == ImpairmentCause::NOT_TRANSLATED {
            let failing = names.len();
            names.retain(|name| !node.checks().reconnections.may_lag(now, name, snapshot.view.members.len()));
            if names.len() < failing {
                faults.push(Fault::new(FaultCode::ProxyCatchingUp, "Cluster", "nodes", CATCHING_UP));
            }
        }
        if is_common(node, cause, names.len()) {
            let names = listed(&names.iter().map(|name| name.as_str()).collect::<Vec<_>>());
            faults.push(Fault::new(
                code,
                "Cluster",
                "nodes",
                format!("each of {names} reports that {cause}; {remedy}"),
            ));
            continue;
        }

        for name in names {
            if name != me {
                faults.push(Fault::new(code, "Node", name, cause.to_string()));
            } else if code == FaultCode::LinkFailed {
                own.insert(cause);
            } else if cause != ImpairmentCause::NO_POD_ROUTES || !are_routes_explained {
                let details = details(node, cause).map_or_default(|text| text + "; ");
                faults.push(with_details(code, me, cause, &format!("{details}{remedy}")));
            }
        }
    }

    for uplink in node.uplinks() {
        faults.extend(of_link(node, &uplink, &own));
    }
    if let Some(report) = &node.checks().report {
        of_report(node, report, faults);
    }
}

/// The fault of a check that this node fails. Its summary is the message of the other nodes.
fn with_details(code: FaultCode, me: &NodeName, cause: ImpairmentCause, details: &str) -> Fault {
    Fault { summary: Some(cause.to_string()), ..Fault::new(code, "Node", me, format!("{cause}: {details}")) }
}

/// The members that fail each check by their own fault.
fn failing_nodes(node: &Node) -> BTreeMap<ImpairmentCause, BTreeSet<&NodeName>> {
    let snapshot = node.snapshot();
    let mut failures: Vec<_> = node.confirmed_failures().map(|found| (&snapshot.me, found)).collect();
    for name in snapshot.view.members.keys() {
        failures.extend(snapshot.impairments(name).iter().map(|found| (name, *found)));
    }

    let mut failing = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, found) in failures.into_iter().filter(|(name, found)| snapshot.is_fault_of(name, found)) {
        failing.entry(found.cause).or_default().insert(name);
    }
    failing
}

/// Whether a check that so many members fail is one fault of the cluster.
fn is_common(node: &Node, cause: ImpairmentCause, failing: usize) -> bool {
    let snapshot = node.snapshot();
    let members = &snapshot.view.members;
    if cause == ImpairmentCause::NOT_TRANSLATED {
        let mut passes = members.keys().filter_map(|name| snapshot.passes(name)).flatten();
        return failing > 1 && passes.all(|(passed, _)| *passed != cause);
    }
    Evidence::of(cause) != Evidence::Proof && failing > 1 && failing * 2 > members.len()
}

/// The code of a check and its remedy; `None`: it has a fault elsewhere.
const fn remedy(cause: ImpairmentCause) -> Option<(FaultCode, &'static str)> {
    use FaultCode::{ApiServerUnreachable, DryRunFailed, LinkFailed, MtuMismatch, PodsUnreachable};
    Some(match cause {
        ImpairmentCause::LINK_DEAD => (LinkFailed, "check the cable, the switch port and the VLAN"),
        ImpairmentCause::GATEWAY_SILENT => (LinkFailed, "check the router and the VLAN"),
        ImpairmentCause::LINK_LOSSY => (LinkFailed, "check the cable and the switch port"),
        ImpairmentCause::NO_PROXY => (DryRunFailed, "check the pod of kube-proxy"),
        ImpairmentCause::NOT_TRANSLATED => (DryRunFailed, "restart kube-proxy, which is stuck or has lost its rules"),
        ImpairmentCause::NO_POD_ROUTES => (DryRunFailed, "check the pod of the network plugin"),
        ImpairmentCause::FILTERED => (DryRunFailed, "check the firewall, and that the conntrack table is not full"),
        ImpairmentCause::POD_NETWORK => (PodsUnreachable, OPEN_PORT),
        ImpairmentCause::SMALL_MTU => (MtuMismatch, "use one MTU for all nodes and their switch ports"),
        ImpairmentCause::NO_DEFAULT_ROUTE => (DryRunFailed, "restore the default route, which other nodes have"),
        ImpairmentCause::API_SERVER_UNREACHABLE => (ApiServerUnreachable, "check the API server and the way to it"),
        _ => return None,
    })
}

fn details(node: &Node, cause: ImpairmentCause) -> Option<String> {
    if cause == ImpairmentCause::API_SERVER_UNREACHABLE {
        return node.checks().api_server_failure.clone();
    }
    if matches!(cause, ImpairmentCause::NO_DEFAULT_ROUTE | ImpairmentCause::NO_POD_ROUTES) {
        let mut families = Vec::new();
        for found in node.confirmed_failures().filter(|found| found.cause == cause) {
            families.push(if matches!(found.scope, Scope::Prefix(IpNet::V6(_))) { "IPv6" } else { "IPv4" });
        }
        return (!families.is_empty()).then(|| format!("this affects {}", families.join(" and ")));
    }

    let report = node.checks().report.as_ref()?;
    if let Some(names) = report.unreached_nodes.get(&cause) {
        return Some(format!("it has probed {}", listed(&names.iter().map(NodeName::as_str).collect::<Vec<_>>())));
    }

    let runs = report.failed_runs.iter().filter(|run| run.check().0 == cause);
    let more = if runs.clone().count() > 1 { ", and other ports fail too" } else { "" };
    let run = runs.min_by_key(|run| !node.snapshot().passes_somewhere(run.check()))?;
    Some(format!("{run}{more}"))
}

/// The gravest fault of a link. `own` are the confirmed failures that most nodes do not share.
fn of_link(
    node: &Node,
    Uplink { link, check, health, is_for_gossip, scopes }: &Uplink<'_>,
    own: &BTreeSet<ImpairmentCause>,
) -> Option<Fault> {
    let name = &link.name;
    let is_dead = health.answers == CheckResult::Bad || *is_for_gossip && node.links().layer2().is_cut_off;
    let (cause, details) = if is_dead && !link.carrier {
        (ImpairmentCause::LINK_DEAD, format!("{name} has no carrier"))
    } else if is_dead {
        let witnesses = check.iter().flat_map(|check| check.gateway.iter().chain(&check.nodes));
        let witnesses = witnesses.map(ToString::to_string).collect::<Vec<_>>().join(", ");
        (ImpairmentCause::LINK_DEAD, format!("it has asked {witnesses} on {name}"))
    } else if health.gateway == CheckResult::Bad && !scopes.is_empty() {
        let gateway = check.as_ref()?.gateway?;
        (ImpairmentCause::GATEWAY_SILENT, format!("other nodes answer on {name}, but {gateway} does not"))
    } else if health.losses == CheckResult::Bad {
        (ImpairmentCause::LINK_LOSSY, format!("several neighbours miss requests on {name}"))
    } else {
        return None;
    };
    let (code, remedy) = remedy(cause)?;
    (is_dead || own.contains(&cause))
        .then(|| with_details(code, &node.snapshot().me, cause, &format!("{details}; {remedy}")))
}

fn of_report(node: &Node, report: &CheckReport, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    let mut add = |code, message| faults.push(Fault::new(code, "Node", &snapshot.me, message));
    let lacks_proxy = report.failures.iter().any(|(cause, _)| *cause == ImpairmentCause::NO_PROXY);
    match &report.obstacle {
        // A plain host needs no kube-proxy.
        Some(Obstacle::UnknownDataPlane) if lacks_proxy || !snapshot.cluster.authoritative => {}
        Some(obstacle) => add(FaultCode::ChecksLimited, format!("it sends no test packets: {obstacle}")),
        None if report.is_refused => {
            let hint = "if clients are served, it admits them by source or interface";
            add(FaultCode::ChecksLimited, format!("its firewall drops test packets, and is not judged; {hint}"));
        }
        None => {}
    }

    if report.is_probe_unanswered {
        let message = "its probes through the pod network get no answer, and are not judged";
        add(FaultCode::ChecksLimited, format!("{message}; if the pods of other nodes are out of reach, {OPEN_PORT}"));
    }
    // One probed node is too few for an impairment.
    for (cause, names) in report.unreached_nodes.iter().filter(|(_, names)| names.len() == 1) {
        if let (Some((code, remedy)), Some(name)) = (remedy(*cause), names.first()) {
            let details = format!("it has probed only {name}, so the defect may be there; {remedy}");
            faults.push(with_details(code, &snapshot.me, *cause, &details));
        }
    }

    for network in &report.filtered_pods {
        let remedy = "accept the pods' traffic in its FORWARD chain, as docs/network.md shows";
        let message = format!("the firewall drops packets to the pods in {network}; {remedy}");
        faults.push(Fault::new(FaultCode::PodNetwork, "Node", &snapshot.me, message));
    }

    of_routers(node, report, faults);
    of_unrouted_pods(node, report, faults);

    // ferrolb knows the causes for its own routes. The pods of a node in another subnet may be known to the router.
    let has_silent_pods = |name: &str| report.unrouted_pods.values().any(|by_node| by_node.contains_key(name));
    for name in
        report.unrouted_nodes.iter().filter(|name| node.plan().kernel.owner != Owner::Ferrolb && !has_silent_pods(name))
    {
        let member = snapshot.view.members.get(&**name);
        if member.is_some_and(|member| node.links().all().to_neighbour(member.addr.ip()).is_some()) {
            let message = "the route to its pods is missing; check the pod of its network plugin";
            faults.push(Fault::new(FaultCode::PodsUnreachable, "Node", name, message));
        }
    }
}

/// Adds the results of the probe across routers.
fn of_routers(node: &Node, report: &CheckReport, faults: &mut Vec<Fault>) {
    const FILTER: &str =
        "check that the import filter of its leaf accepts the pod networks, and that the leaf passes them on";
    for (name, losses) in &report.lost_at_routers {
        for (family, loss) in losses {
            let networks = node.plan().pod_networks.get(name.as_str()).into_iter().flat_map(|it| &it.networks);
            let networks: Vec<String> =
                networks.filter(|it| family.contains(it.addr())).map(IpNet::to_string).collect();
            let pods = match &networks[..] {
                [] => "its pods".to_owned(),
                networks => format!("its pods in {}", listed(&networks.iter().map(String::as_str).collect::<Vec<_>>())),
            };

            let message = match loss {
                Loss::NoRoute => format!("it answers, but the routers do not deliver to {pods}; {FILTER}"),
                Loss::NoSession => format!("it has no session with a router, so other racks have no route to {pods}"),
            };
            faults.push(Fault::new(FaultCode::PodsUnreachable, "Node", name, message));
        }
    }
    for name in &report.silent_behind_routers {
        let message =
            format!("probes to its pods get no answer, and are not judged; if they are out of reach, {FILTER}");
        faults.push(Fault::new(FaultCode::ChecksLimited, "Node", name, message));
    }
}

/// Adds the missing routes to pods that miss pings. The fault is this node's, unless another member lacks the route too.
fn of_unrouted_pods(node: &Node, report: &CheckReport, faults: &mut Vec<Fault>) {
    let Snapshot { me, view, cluster, .. } = node.snapshot();
    let (of_whole_nodes, of_blocks): (Vec<_>, Vec<_>) =
        report.unrouted_pods.values().flatten().partition(|(name, _)| report.unrouted_nodes.contains(name.as_str()));
    // Each pod gives one fault, although a tenant may list it on another node too.
    let mut named = BTreeSet::new();
    let mut first_pods = BTreeMap::new();
    for (name, pods) in of_whole_nodes.into_iter().chain(of_blocks) {
        first_pods.extend(pods.difference(&named).next().map(|pod| (name, *pod)));
        named.extend(pods);
    }
    // ferrolb's own routes have faults that name the cause.
    first_pods.retain(|name, _| {
        let names_it =
            |fault: &Fault| fault.code == FaultCode::PodsUnreachable && fault.name_of("Node") == Some(name.as_str());
        view.members.contains_key(*name) && !faults.iter().any(names_it)
    });
    // A node that has no route to any pod has a fault of its own.
    if report.failures.iter().any(|(cause, _)| *cause == ImpairmentCause::NO_POD_ROUTES) {
        return;
    }

    for (name, pod) in first_pods {
        let others = view.facts.iter().filter(|(other, _)| *other != me);
        let is_for_pod = |prefix: &IpNet| prefix.contains(&pod) || cluster.is_address_of(name.as_str(), prefix.addr());
        let is_common = others.flat_map(|(_, facts)| &facts.unreachable_pods).any(is_for_pod);
        let (object, finding) = if is_common {
            (name, "the route to its pods is missing".to_owned())
        } else {
            (me, format!("it has no route to the pod {pod} on {name}"))
        };
        let message = format!("{finding}; check the pod of its network plugin");
        faults.push(Fault::new(FaultCode::PodsUnreachable, "Node", object, message));
    }
}
