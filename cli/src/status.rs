//! `ferrolb status`: the faults, the state of speakers, and the node that announces each address.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_source::Protocol;
use ferrolb_speaker::admin::{AddressStatus, FaultCode, Request, Status};
use serde_json::{Value, json};

use crate::checks::Checks;
use crate::fault_view::Coverage;
use crate::faults::{self, ClusterFault};
use crate::node_state::NodeState;
use crate::output::{Failure, Printer, list_cell, table};
use crate::pending::PendingReasons;
use crate::speakers::{Answers, Speakers};
use crate::unannounced::Unannounced;
use crate::{connections, fault_view};

/// Prints the faults, the state of every speaker and what it announces; for the local speaker also the other nodes as it sees them.
///
/// # Errors
/// The API server or a speaker does not answer; with `check`, also if there is a fault.
pub fn status(speakers: Speakers<'_>, check: bool, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::Status)?;
    let statuses = answers.parse();
    let (faults, checks) = all_faults(speakers, &statuses);
    let remarks = checks.remarks_with(statuses.iter().map(|(_, status)| status));
    let coverage = match speakers {
        Speakers::Cluster(args, _) if args.selects_all() => Coverage::Cluster,
        Speakers::Cluster(..) | Speakers::Local(_) => {
            let asked = statuses.all.iter().map(|answer| answer.speaker.name());
            Coverage::of_nodes(asked, statuses.iter().map(|(_, status)| status))
        }
    };
    let not_asked = coverage.not_asked().map(|nodes| json!(nodes));
    let render = |printer| view(&statuses, &faults, &remarks, &coverage, printer);

    if answers.cluster {
        let mut lines = answers.lines();
        if let Some(first) = lines.first_mut() {
            first.faults = Some(json!(faults));
            first.remarks = Some(json!(remarks));
            first.not_asked = not_asked;
        }
        printer.print(&lines, render)?;
    } else if let Some((_, Value::Object(status))) = answers.iter().next() {
        let mut status = status.clone();
        status.insert("faults".to_owned(), json!(faults));
        status.extend(not_asked.map(|nodes| ("notAsked".to_owned(), nodes)));
        printer.print(&status, render)?;
    }
    statuses.outcome()?;

    match fault_view::by_cause(&faults).len() {
        1 if check => Err(Failure::Failed("there is 1 fault".to_owned())),
        count @ 2.. if check => Err(Failure::Failed(format!("there are {count} faults"))),
        _ => Ok(()),
    }
}

/// The faults that the speakers report, with those that the API server shows, and the reasons for pending Services.
fn all_faults(speakers: Speakers<'_>, answers: &Answers<Status>) -> (Vec<ClusterFault>, Checks) {
    let (mut faults, mut checks) = match (speakers, answers.all.first()) {
        (Speakers::Cluster(args, _), Some(first)) => {
            let checks = Checks::of_api_server(args, &first.speaker.namespace, &faults::down_nodes(answers));
            (faults::merge(answers, args.selects_all()), checks)
        }
        _ => (faults::merge(answers, false), Checks::default()),
    };
    if faults.iter().any(|each| each.fault.code == FaultCode::Pending) {
        checks.pending = Some(PendingReasons::read(speakers));
    }
    checks.add_to(&mut faults);
    (faults, checks)
}

fn view(
    answers: &Answers<Status>,
    faults: &[ClusterFault],
    remarks: &[ClusterFault],
    coverage: &Coverage,
    printer: Printer,
) -> String {
    let with_remarks = [faults, remarks].concat();
    let assigned = answers.rows(|status| &status.services).map(|(_, it)| (it.service.as_str(), it.address));
    let mut first = fault_view::faults(faults, coverage, printer);
    if let Some(sentence) = Unannounced::new(assigned, &with_remarks).sentence() {
        let sentence = printer.mark(false, &(sentence + "."));
        first = if faults.is_empty() {
            format!("{} {sentence}\n", first.trim_end())
        } else {
            format!("{sentence}\n{first}")
        };
    }

    let mut parts = vec![
        first,
        fault_view::remedies(faults),
        fault_view::remarks(remarks),
        nodes(answers, faults, coverage, printer),
        services(answers, &with_remarks, printer),
    ];
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// A table of the nodes. The faults say why one has not answered.
fn nodes(answers: &Answers<Status>, faults: &[ClusterFault], coverage: &Coverage, printer: Printer) -> String {
    let down = faults::down_nodes(answers);
    let row = |name: &str, status, cells: [&str; 4]| {
        let state = NodeState::of(name, status, faults, &down);
        let state = printer.mark(state > NodeState::Impaired, state.name());
        [name, &state].into_iter().chain(cells).map(str::to_owned).collect::<Vec<_>>()
    };

    let mut rows = BTreeMap::new();
    for each in faults.iter().filter(|each| [FaultCode::NoAnswer, FaultCode::NoSpeaker].contains(&each.fault.code)) {
        if let Some(name) = each.fault.name_of("Node") {
            rows.insert(name, row(name, None, ["-", "-", "-", ""]));
        }
    }
    for (name, status) in answers.iter() {
        let is_not_asked = |name| coverage.not_asked().is_some_and(|nodes| nodes.contains::<String>(name));
        for member in status.members.iter().filter(|member| is_not_asked(&member.name)) {
            rows.insert(&member.name, row(&member.name, None, [&list_cell(&member.version), "-", "-", "not asked"]));
        }

        let announced = status.services.iter().filter(|service| service.announce).count();
        let stale = status.config_stale.then(|| "the newest configuration is not active".to_owned());
        let remarks: Vec<String> = stale.into_iter().chain(connections::remark(status, announced)).collect();
        let members = status.members.len().to_string();
        rows.insert(
            name,
            row(name, Some(status), [&status.version, &members, &announced.to_string(), &remarks.join("; ")]),
        );
    }
    table(&["NODE", "STATE", "VERSION", "MEMBERS", "ANNOUNCES", "REMARK"], &rows.into_values().collect::<Vec<_>>())
}

fn joined<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}

/// A table of the addresses, with the nodes that announce each, or the reason why it is not served.
fn services(answers: &Answers<Status>, faults: &[ClusterFault], printer: Printer) -> String {
    let mut addresses: BTreeMap<(String, String), Vec<(&str, &AddressStatus)>> = BTreeMap::new();
    for (node, status) in answers.iter() {
        for verdict in &status.services {
            let key = (verdict.service.clone(), verdict.address.to_string());
            addresses.entry(key).or_default().push((node, verdict));
        }
    }
    if addresses.is_empty() {
        // A speaker that is not ready may not have read the Services.
        let is_known = answers.iter().any(|(_, status)| status.ready);
        return if is_known { "No Service has an address yet.\n".to_owned() } else { String::new() };
    }
    let mut unannounced = BTreeMap::new();
    let mut outages = BTreeMap::new();
    let mut stale_routes = BTreeMap::new();
    let codes = [FaultCode::NotAnnounced, FaultCode::NoEndpoints, FaultCode::AnnouncedElsewhere, FaultCode::NotChecked];
    for ClusterFault { fault, .. } in faults {
        let Some(service) = fault.name_of("Service") else { continue };
        match fault.address {
            Some(address) if codes.contains(&fault.code) => unannounced.insert((service, address.to_string()), fault),
            Some(address) if fault.code == FaultCode::StaleRoute => {
                stale_routes.insert((service, address.to_string()), fault)
            }
            None if fault.code == FaultCode::EndpointsDown => outages.insert(service, fault),
            _ => None,
        };
    }

    let mut rows = Vec::new();
    for ((service, address), verdicts) in &addresses {
        // A node's verdict for BGP says what it would advertise, whatever the state of its sessions.
        let (by, mut remark) = match unannounced.get(&(service.as_str(), address.clone())) {
            Some(fault) if fault.code.is_fault() => (printer.mark(false, "none"), fault.message.clone()),
            Some(fault) if verdicts.iter().all(|(_, it)| !it.announce) => ("-".to_owned(), fault.message.clone()),
            _ => announcers(answers, verdicts, printer),
        };
        let stale_route = stale_routes.get(&(service.as_str(), address.clone())).filter(|_| remark.is_empty());
        if let Some(fault) = outages.get(service.as_str()).or(stale_route) {
            remark = printer.mark(false, &fault.message);
        }
        rows.push(vec![service.clone(), address.clone(), by, remark]);
    }
    table(&["SERVICE", "ADDRESS", "ANNOUNCED BY", "REMARK"], &rows)
}

/// The nodes that announce an address, and the reason if none does.
fn announcers(answers: &Answers<Status>, verdicts: &[(&str, &AddressStatus)], printer: Printer) -> (String, String) {
    let mut in_layer_2 = BTreeSet::new();
    let mut over_bgp = BTreeSet::new();
    for &(node, verdict) in verdicts {
        match (verdict.protocol, verdict.announce, verdict.owner.as_deref()) {
            (Protocol::Bgp, true, _) => over_bgp.insert(node),
            (Protocol::Layer2, true, _) => in_layer_2.insert(node),
            // The claim stands in for the answer of an owner.
            (_, false, Some(owner)) if answers.iter().all(|(other, _)| other != owner) => in_layer_2.insert(owner),
            _ => false,
        };
    }

    // An address without an owner has the fault `notAnnounced` if no router has its route.
    if !in_layer_2.is_empty() {
        for (node, _) in answers.iter().filter(|(_, status)| status.routers_down) {
            over_bgp.remove(node);
        }
    }

    let mut parts = Vec::new();
    if !in_layer_2.is_empty() {
        parts.push(printer.mark(in_layer_2.len() == 1, &joined(in_layer_2)));
    }
    if !over_bgp.is_empty() {
        parts.push(printer.mark(true, &joined(over_bgp)) + " (BGP)");
    }
    if !parts.is_empty() {
        let harm = verdicts.iter().find_map(|(node, verdict)| verdict.harm(node));
        return (parts.join("; "), harm.map_or_default(|text| printer.mark(false, &text)));
    }

    // Of the nodes that do not announce the address, the owner knows the reason best.
    let owner = verdicts.iter().find(|(node, verdict)| verdict.owner.as_deref() == Some(node));
    let reason = owner.or(verdicts.first()).map_or_default(|(node, verdict)| verdict.sentence(node));
    let by = if answers.cluster || owner.is_some() { printer.mark(false, "none") } else { "not this node".to_owned() };
    (by, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;
    use crate::speakers::ExecError;
    use crate::speakers::tests::{cluster, rows};

    fn verdict(owner: &str, announce: bool, reason: &str) -> Value {
        json!({"service": "default/web", "address": "192.0.2.1", "protocol": "layer2", "owner": owner, "announce": announce, "reason": reason})
    }

    fn node(services: &[Value]) -> Value {
        json!({"ready": true, "version": "0.2.0", "members": [{}, {}], "services": services})
    }

    #[test]
    fn one_row_for_each_node_and_one_for_each_address() {
        let answers = cluster([
            ("node-1", Ok(node(&[verdict("node-1", true, "owner: this node is the owner")]))),
            ("node-2", Ok(node(&[verdict("node-1", false, "notOwner: node-1 has it")]))),
            ("node-3", Err(ExecError::Failed("no answer within 15 s".to_owned()))),
        ]);
        let printer = Printer::new(Format::Table);
        let rows = rows(
            &(nodes(&answers, &faults::merge(&answers, true), &Coverage::Cluster, printer)
                + &services(&answers, &[], printer)),
        );
        assert_eq!(rows[1..4], ["node-1 ready 0.2.0 2 1", "node-2 ready 0.2.0 2 0", "node-3 unknown - - -"]);
        assert_eq!(rows[5], "default/web 192.0.2.1 node-1");
        assert_eq!(rows.len(), 6, "{rows:?}");
    }

    #[test]
    fn the_headline_counts_the_addresses_that_no_node_announces() {
        let headline = |reported: &[(&str, &str, u8)]| {
            let assigned = [("a", 1), ("b", 1), ("c", 2), ("d", 3)].map(|(name, host)| {
                json!({"service": name, "address": format!("192.0.2.{host}"), "protocol": "layer2", "announce": false, "reason": ""})
            });
            let answers = cluster([("a", Ok(node(&assigned)))]);
            let all = reported.iter().map(|(code, name, host)| {
                let fault = json!({"code": code, "object": format!("Service {name}"), "address": format!("192.0.2.{host}"), "message": ""});
                ClusterFault { fault: serde_json::from_value(fault).unwrap(), nodes: BTreeSet::new() }
            });
            let (faults, remarks): (Vec<_>, Vec<_>) = all.partition(|each| each.fault.code.is_fault());
            rows(&view(&answers, &faults, &remarks, &Coverage::Cluster, Printer::new(Format::Table))).remove(0)
        };
        assert_eq!(headline(&[("noEndpoints", "c", 2)]), "No faults. 1 of 3 addresses is not announced.");
        assert_eq!(
            headline(&[("noEndpoints", "c", 2), ("addressInUse", "d", 3)]),
            "2 of 3 addresses are not announced."
        );
        assert_eq!(
            headline(&[("notAnnounced", "a", 1), ("noEndpoints", "b", 1)]),
            "1 of 3 addresses is not announced."
        );
        assert_eq!(headline(&[("noEndpoints", "a", 1), ("announcedElsewhere", "d", 3)]), "No faults.");
    }

    #[test]
    fn an_address_of_both_protocols_has_one_owner() {
        let over_bgp = json!({"service": "default/web", "address": "192.0.2.1", "protocol": "bgp", "announce": true, "reason": ""});
        let mut status = node(&[verdict("a", true, "owner: it is"), over_bgp]);
        let answers = cluster([("a", Ok(status.clone()))]);
        assert_eq!(rows(&services(&answers, &[], Printer::new(Format::Table)))[1], "default/web 192.0.2.1 a; a (BGP)");

        status["routersDown"] = json!(true);
        let answers = cluster([("a", Ok(status))]);
        assert_eq!(rows(&services(&answers, &[], Printer::new(Format::Table)))[1], "default/web 192.0.2.1 a");
    }

    #[test]
    fn an_address_with_a_stale_route_does_not_look_healthy() {
        let over_bgp = json!({"service": "default/web", "address": "192.0.2.1", "protocol": "bgp", "announce": true, "reason": ""});
        let mut status = node(&[over_bgp]);
        status["faults"] = json!([{"code": "staleRoute", "object": "Service default/web", "address": "192.0.2.1", "message": "stale"}]);
        let answers = cluster([("a", Ok(status))]);
        let table = services(&answers, &faults::merge(&answers, true), Printer::new(Format::Table));
        assert_eq!(rows(&table)[1], "default/web 192.0.2.1 a (BGP) stale");
    }

    #[test]
    fn an_address_that_two_nodes_announce_or_none_is_seen() {
        let printer = Printer::new(Format::Table);
        let both = cluster(["a", "b"].map(|name| (name, Ok(node(&[verdict(name, true, "owner: it is")])))));
        assert!(services(&both, &[], printer).contains("a, b"), "{}", services(&both, &[], printer));
        let mut none = cluster(
            [("a", "notOwner: b has it"), ("b", "inUse: a host has it")]
                .map(|(name, reason)| (name, Ok(node(&[verdict("b", false, reason)])))),
        );
        assert_eq!(rows(&services(&none, &[], printer))[1], "default/web 192.0.2.1 none a host has it");
        none.all.pop();
        assert_eq!(rows(&services(&none, &[], printer))[1], "default/web 192.0.2.1 b", "b was not asked");
        assert_eq!(services(&cluster([("a", Ok(node(&[])))]), &[], printer), "No Service has an address yet.\n");
    }
}
