//! `ferrolb status`: the state of speakers, and the node that announces each address.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_source::Protocol;
use ferrolb_speaker::admin::Request;
use serde_json::Value;

use crate::fields::{cell, flag, list};
use crate::output::{Failure, Printer, table};
use crate::speakers::{Answer, Answers, Speakers};
use crate::{layer2, members};

/// Prints the state of every speaker and what it announces; for the local speaker also its members and interfaces.
///
/// # Errors
/// The API server or a speaker does not answer.
pub fn status(speakers: Speakers<'_>, printer: Printer) -> Result<(), Failure> {
    let answers = speakers.ask(&Request::Status)?;
    answers.print(printer, |printer| {
        let text = nodes(&answers, printer) + &problems(&answers, printer) + "\n" + &services(&answers, printer);
        match answers.iter().next().filter(|_| !answers.cluster) {
            Some((_, status)) => {
                let members = members::view(list(status, "members").iter().map(|member| ("", member)), &[], printer);
                text + "\n" + &members + "\n" + &layer2::interfaces(&answers, printer)
            }
            None => text,
        }
    })
}

fn nodes(answers: &Answers, printer: Printer) -> String {
    let row = |Answer { speaker, result }: &Answer| {
        let name = speaker.name().to_owned();
        let status = match result {
            Ok(status) => status,
            Err(error) => {
                let unknown = || "-".to_owned();
                let message = error.message().to_owned();
                return vec![name, printer.mark(false, "unknown"), unknown(), unknown(), unknown(), message];
            }
        };
        let ready = flag(status, "ready");
        let announced = list(status, "services").iter().filter(|service| flag(service, "announce")).count();
        let remark = if flag(status, "configStale") { "the newest configuration is not in force" } else { "" };
        vec![
            name,
            printer.mark(ready, if ready { "ready" } else { "not ready" }),
            cell(status, "version"),
            list(status, "members").len().to_string(),
            announced.to_string(),
            remark.to_owned(),
        ]
    };
    let rows: Vec<_> = answers.all.iter().map(row).collect();
    table(&["NODE", "STATE", "VERSION", "MEMBERS", "ANNOUNCES", "REMARK"], &rows)
}

/// Each problem of the configuration once; names the nodes that report it unless all do.
fn problems(answers: &Answers, printer: Printer) -> String {
    let mut found: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for (node, status) in answers.iter() {
        for problem in list(status, "problems") {
            let object = format!("{} {}/{}", cell(problem, "kind"), cell(problem, "namespace"), cell(problem, "name"));
            let text = [object, cell(problem, "field"), cell(problem, "message")].join(": ");
            found.entry(text).or_default().insert(node);
        }
    }
    let all = answers.iter().count();
    let line = |(text, nodes): (String, BTreeSet<&str>)| {
        let by = if nodes.len() == all { String::new() } else { format!(" (reported by {})", joined(nodes)) };
        printer.mark(false, &text) + &by + "\n"
    };
    let lines: String = found.into_iter().map(line).collect();
    if lines.is_empty() { lines } else { "\n".to_owned() + &lines }
}

fn joined<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}

/// A table of the addresses, with the owner of each and the nodes that report announcing it.
fn services(answers: &Answers, printer: Printer) -> String {
    let mut addresses: BTreeMap<(String, String), Vec<(&str, &Value)>> = BTreeMap::new();
    for (node, status) in answers.iter() {
        for verdict in list(status, "services") {
            let key = (cell(verdict, "service"), cell(verdict, "address"));
            addresses.entry(key).or_default().push((node, verdict));
        }
    }
    if addresses.is_empty() {
        return "No service has an address yet.\n".to_owned();
    }
    let row = |((service, address), verdicts): ((String, String), Vec<(&str, &Value)>)| {
        let announcing: Vec<_> = verdicts.iter().filter(|(_, verdict)| flag(verdict, "announce")).collect();
        let by: BTreeSet<&str> = announcing.iter().map(|(node, _)| *node).collect();
        // Over BGP every eligible node announces, and the routers choose.
        let over_l2 =
            announcing.iter().filter(|(_, verdict)| cell(verdict, "protocol") != Protocol::Bgp.name()).count();
        let by = match (by.is_empty(), answers.cluster) {
            (false, _) => printer.mark(over_l2 <= 1, &joined(by)),
            (true, true) => printer.mark(false, "none"),
            // The other nodes were not asked.
            (true, false) => "-".to_owned(),
        };
        let owners: BTreeSet<String> = verdicts.iter().map(|(_, verdict)| cell(verdict, "owner")).collect();
        // Of the nodes that do not announce the address, the owner knows the reason best.
        let owner = verdicts.iter().find(|(node, verdict)| cell(verdict, "owner") == *node);
        let reason = announcing.first().copied().or(owner).or(verdicts.first());
        let reason = reason.map(|(_, verdict)| cell(verdict, "reason")).unwrap_or_default();
        // Strip the reason code, which is for programs.
        let reason = reason.split_once(": ").map_or(reason.clone(), |(_, sentence)| sentence.to_owned());
        vec![service, address, joined(owners.iter().map(String::as_str)), by, reason]
    };
    let rows: Vec<_> = addresses.into_iter().map(row).collect();
    table(&["SERVICE", "ADDRESS", "OWNER", "ANNOUNCED BY", "WHY"], &rows)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::Format;
    use crate::speakers::ExecError;
    use crate::speakers::tests::{cluster, rows};

    fn verdict(owner: &str, announce: bool, reason: &str) -> Value {
        json!({"service": "default/web", "address": "192.0.2.1", "owner": owner, "announce": announce, "reason": reason})
    }

    fn node(services: &[Value]) -> Value {
        json!({"ready": true, "version": "0.2.0", "members": [{}, {}], "services": services})
    }

    #[test]
    fn one_row_for_each_node_and_one_for_each_address() {
        let answers = cluster([
            ("node-1", Ok(node(&[verdict("node-1", true, "owner: node-1 is the owner")]))),
            ("node-2", Ok(node(&[verdict("node-1", false, "notOwner: node-1 has it")]))),
            ("node-3", Err(ExecError::Failed("no answer within 15 s".to_owned()))),
        ]);
        let printer = Printer::new(Format::Table);
        let rows = rows(&(nodes(&answers, printer) + &services(&answers, printer)));
        assert_eq!(
            rows[1..4],
            ["node-1 ready 0.2.0 2 1", "node-2 ready 0.2.0 2 0", "node-3 unknown - - - no answer within 15 s"]
        );
        assert_eq!(rows[5], "default/web 192.0.2.1 node-1 node-1 node-1 is the owner");
        assert_eq!(rows.len(), 6, "{rows:?}");
    }

    #[test]
    fn an_address_that_two_nodes_announce_or_none_is_seen() {
        let printer = Printer::new(Format::Table);
        let both = cluster(["a", "b"].map(|name| (name, Ok(node(&[verdict(name, true, "owner: it is")])))));
        assert!(services(&both, printer).contains("a, b"), "{}", services(&both, printer));
        let mut none = cluster([("a", Ok(node(&[verdict("b", false, "notOwner: b has it")])))]);
        assert_eq!(rows(&services(&none, printer))[1], "default/web 192.0.2.1 b none b has it");
        none.cluster = false;
        assert_eq!(rows(&services(&none, printer))[1], "default/web 192.0.2.1 b - b has it", "b was not asked");
        assert_eq!(services(&cluster([]), printer), "No service has an address yet.\n");
    }

    #[test]
    fn a_problem_is_printed_once_with_the_nodes_that_report_it_where_not_all_do() {
        let printer = Printer::new(Format::Table);
        let problem =
            json!({"kind": "BGPPeer", "namespace": "lb", "name": "p", "field": "spec.myASN", "message": "bad"});
        let wrong = || Ok(json!({"problems": [problem]}));
        let all = cluster([("a", wrong()), ("b", wrong())]);
        assert_eq!(problems(&all, printer), "\nBGPPeer lb/p: spec.myASN: bad\n");
        let one = cluster([("a", wrong()), ("b", Ok(json!({})))]);
        assert_eq!(problems(&one, printer), "\nBGPPeer lb/p: spec.myASN: bad (reported by a)\n");
    }
}
