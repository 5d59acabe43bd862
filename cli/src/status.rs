//! `ferrolb status`: the faults, the state of speakers, and the node that announces each address.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_source::Protocol;
use ferrolb_speaker::admin::{AddressStatus, FaultCode, Request, Status};
use serde_json::{Value, json};

use crate::checks::Checks;
use crate::faults::{self, ClusterFault};
use crate::output::{Failure, Printer, table};
use crate::pending::PendingReasons;
use crate::speakers::{Answer, Answers, Speakers};
use crate::{connections, layer2, members};

/// Prints the faults, the state of every speaker and what it announces; for the local speaker also its members and interfaces.
///
/// # Errors
/// The API server or a speaker does not answer; with `check`, also if there is a fault.
pub fn status(speakers: Speakers<'_>, check: bool, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::Status)?;
    let statuses = answers.parse();
    let (faults, checks) = all_faults(speakers, &statuses);
    let remarks = checks.remarks_with(statuses.iter().map(|(_, status)| status));
    let render = |printer| view(&statuses, &faults, &remarks, printer);

    if answers.cluster {
        let mut lines = answers.lines();
        if let Some(first) = lines.first_mut() {
            first.faults = Some(json!(faults));
            first.remarks = Some(json!(remarks));
        }
        printer.print(&lines, render)?;
    } else if let Some((_, Value::Object(status))) = answers.iter().next() {
        let mut status = status.clone();
        status.insert("faults".to_owned(), json!(faults));
        printer.print(&status, render)?;
    }
    statuses.outcome()?;

    match faults.len() {
        1 if check => Err(Failure::Failed("there is 1 fault".to_owned())),
        count @ 2.. if check => Err(Failure::Failed(format!("there are {count} faults"))),
        _ => Ok(()),
    }
}

/// The faults that the speakers report, with those that the API server shows, and the reasons for pending Services.
fn all_faults(speakers: Speakers<'_>, answers: &Answers<Status>) -> (Vec<ClusterFault>, Checks) {
    let (mut faults, mut checks) = match (speakers, answers.all.first()) {
        (Speakers::Cluster(args, _), Some(first)) => {
            (faults::merge(answers, args.selects_all()), Checks::of_api_server(args, &first.speaker.namespace))
        }
        _ => (faults::merge(answers, false), Checks::default()),
    };
    if faults.iter().any(|each| each.fault.code == FaultCode::Pending) {
        checks.pending = Some(PendingReasons::read(speakers));
    }
    checks.add_to(&mut faults);
    (faults, checks)
}

fn view(answers: &Answers<Status>, faults: &[ClusterFault], remarks: &[ClusterFault], printer: Printer) -> String {
    let mut parts = vec![
        faults::view(faults, printer),
        faults::remark_view(remarks),
        nodes(answers, printer),
        services(answers, &[faults, remarks].concat(), printer),
    ];
    if let Some((_, status)) = answers.iter().next().filter(|_| !answers.cluster) {
        parts.push(members::view(status.members.iter().map(|member| ("", member)), &[], printer));
        parts.push(layer2::interfaces(answers, |status| &status.interfaces, printer));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

fn nodes(answers: &Answers<Status>, printer: Printer) -> String {
    let row = |Answer { speaker, result }: &Answer<Status>| {
        let name = speaker.name().to_owned();
        let status = match result {
            Ok(status) => status,
            Err(error) => {
                let unknown = || "-".to_owned();
                let message = error.message().to_owned();
                return vec![name, printer.mark(false, "unknown"), unknown(), unknown(), unknown(), message];
            }
        };
        let ready = status.ready;
        let announced = status.services.iter().filter(|service| service.announce).count();
        let stale = status.config_stale.then(|| "the newest configuration is not active".to_owned());
        let remarks: Vec<String> = stale.into_iter().chain(connections::remark(status, announced)).collect();
        vec![
            name,
            printer.mark(ready, if ready { "ready" } else { "not ready" }),
            status.version.clone(),
            status.members.len().to_string(),
            announced.to_string(),
            remarks.join("; "),
        ]
    };
    let rows: Vec<_> = answers.all.iter().map(row).collect();
    table(&["NODE", "STATE", "VERSION", "MEMBERS", "ANNOUNCES", "REMARK"], &rows)
}

fn joined<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}

/// A table of the addresses, with the owner of each and the nodes that report announcing it.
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
    let codes = [FaultCode::NotAnnounced, FaultCode::NoEndpoints, FaultCode::AnnouncedElsewhere];
    for ClusterFault { fault, .. } in faults.iter().filter(|each| codes.contains(&each.fault.code)) {
        if let (Some(service), Some(address)) = (fault.name_of("Service"), fault.address) {
            unannounced.insert((service.to_owned(), address.to_string()), fault);
        }
    }

    let row = |((service, address), verdicts): ((String, String), Vec<(&str, &AddressStatus)>)| {
        // A node's verdict for BGP says what it would advertise, whatever the state of its sessions.
        if let Some(fault) = unannounced.get(&(service.clone(), address.clone()))
            && (fault.code.is_fault() || verdicts.iter().all(|(_, verdict)| !verdict.announce))
        {
            let by = if fault.code.is_fault() { printer.mark(false, "none") } else { "-".to_owned() };
            return vec![service, address, "-".to_owned(), by, fault.message.clone()];
        }
        let announcing: Vec<_> = verdicts.iter().filter(|(_, verdict)| verdict.announce).collect();
        let by: BTreeSet<&str> = announcing.iter().map(|(node, _)| *node).collect();
        // Over BGP every eligible node announces, and the routers choose.
        let over_l2 = announcing.iter().filter(|(_, verdict)| verdict.protocol == Protocol::Layer2).count();
        let by = match (by.is_empty(), answers.cluster) {
            (false, _) => printer.mark(over_l2 <= 1, &joined(by)),
            (true, true) => printer.mark(false, "none"),
            // The other nodes were not asked.
            (true, false) => "-".to_owned(),
        };
        // Only layer 2 has owners.
        let has_layer_2 = verdicts.iter().any(|(_, verdict)| verdict.protocol == Protocol::Layer2);
        let with_owner = verdicts.iter().filter(|(_, verdict)| !has_layer_2 || verdict.protocol == Protocol::Layer2);
        let owners: BTreeSet<&str> = with_owner.map(|(_, verdict)| verdict.owner.as_deref().unwrap_or("-")).collect();
        // Of the nodes that do not announce the address, the owner knows the reason best.
        let owner = verdicts.iter().find(|(node, verdict)| verdict.owner.as_deref() == Some(node));
        let reason = announcing.first().copied().or(owner).or(verdicts.first());
        let reason = reason.map(|(node, verdict)| verdict.sentence(node)).unwrap_or_default();
        vec![service, address, joined(owners), by, reason]
    };
    let rows: Vec<_> = addresses.into_iter().map(row).collect();
    table(&["SERVICE", "ADDRESS", "OWNER", "ANNOUNCED BY", "WHY"], &rows)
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
        let rows = rows(&(nodes(&answers, printer) + &services(&answers, &[], printer)));
        assert_eq!(
            rows[1..4],
            ["node-1 ready 0.2.0 2 1", "node-2 ready 0.2.0 2 0", "node-3 unknown - - - no answer within 15 s"]
        );
        assert_eq!(rows[5], "default/web 192.0.2.1 node-1 node-1 node-1 is the owner");
        assert_eq!(rows.len(), 6, "{rows:?}");
    }

    #[test]
    fn an_address_of_both_protocols_has_one_owner() {
        let over_bgp = json!({"service": "default/web", "address": "192.0.2.1", "protocol": "bgp", "announce": true, "reason": ""});
        let answers = cluster([("a", Ok(node(&[verdict("a", true, "owner: it is"), over_bgp])))]);
        assert_eq!(rows(&services(&answers, &[], Printer::new(Format::Table)))[1], "default/web 192.0.2.1 a a it is");
    }

    #[test]
    fn an_address_that_two_nodes_announce_or_none_is_seen() {
        let printer = Printer::new(Format::Table);
        let both = cluster(["a", "b"].map(|name| (name, Ok(node(&[verdict(name, true, "owner: it is")])))));
        assert!(services(&both, &[], printer).contains("a, b"), "{}", services(&both, &[], printer));
        let mut none = cluster([("a", Ok(node(&[verdict("b", false, "notOwner: b has it")])))]);
        assert_eq!(rows(&services(&none, &[], printer))[1], "default/web 192.0.2.1 b none b has it");
        none.cluster = false;
        assert_eq!(rows(&services(&none, &[], printer))[1], "default/web 192.0.2.1 b - b has it", "b was not asked");
        assert_eq!(services(&cluster([("a", Ok(node(&[])))]), &[], printer), "No Service has an address yet.\n");
    }
}
