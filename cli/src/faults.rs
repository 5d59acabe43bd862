//! The faults of a cluster: those that its speakers report, merged, and those that only the API server shows.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_source::Protocol;
use ferrolb_speaker::admin::{ConfigurationProblem, DownNodes, Fault, FaultCode, Status};
use ferrolb_speaker::plan::Reason;
use serde::Serialize;

use crate::speakers::{Answer, Answers};

/// A fault, and the nodes that have it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct ClusterFault {
    #[serde(flatten)]
    pub(crate) fault: Fault,
    /// The nodes that report the fault; empty if it is the same from every node.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) nodes: BTreeSet<String>,
}

impl From<Fault> for ClusterFault {
    fn from(fault: Fault) -> Self {
        Self { fault, nodes: BTreeSet::new() }
    }
}

/// The weight of a node's reason for an address that no node announces, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relevance {
    /// The node is not meant to announce anything, like most control plane nodes.
    Excluded,
    Ineligible,
    /// The node tries to announce the address.
    Eligible,
}

impl Relevance {
    /// The weight of a verdict, by the code of its reason.
    pub(crate) fn of(announce: bool, code: &str) -> Self {
        if announce {
            Self::Eligible
        } else if code == Reason::NodeLabeledExcludeBalancers.code() {
            Self::Excluded
        } else {
            Self::Ineligible
        }
    }
}

/// The nodes that a speaker considers down, and that have not answered.
pub(crate) fn down_nodes(answers: &Answers<Status>) -> DownNodes {
    let mut down = DownNodes::merge(answers.iter().map(|(_, status)| &status.down).chain([&answers.down]));
    for (node, _) in answers.iter() {
        down.0.remove(node);
    }
    down
}

/// Each fault of the answers to `status` once, in order. `is_whole` says that every speaker of a cluster was asked.
pub(crate) fn merge(answers: &Answers<Status>, is_whole: bool) -> Vec<ClusterFault> {
    let mut reporters: BTreeMap<Fault, BTreeSet<String>> = BTreeMap::new();
    for answer in &answers.all {
        for fault in faults_of(answer) {
            reporters.entry(fault).or_default().insert(answer.speaker.name().to_owned());
        }
    }

    let mut merged = unannounced_everywhere(answers, &reporters);
    let outvoted = outvoted(&reporters);
    let cut_off = missing_only_living_nodes(answers);
    let down = down_nodes(answers);
    let answered = answers.iter().count();
    for (mut fault, mut nodes) in reporters {
        // To a node that is cut off, the pods of all others seem down.
        let is_of_minority = fault.code == FaultCode::EndpointsDown && nodes.len() * 2 < answered;
        let is_of_cut_off =
            fault.code == FaultCode::StaleRoute && nodes.iter().all(|node| cut_off.contains(node.as_str()));
        let is_refuted =
            is_of_minority || is_of_cut_off || outvoted.contains(&fault) || is_used_by_speaker(answers, &fault, &nodes);
        if fault.code == FaultCode::NotAnnounced || is_refuted {
            continue;
        }
        if fault.code == FaultCode::NoSpeaker && is_whole {
            let Some(cause) = missing_member(answers, fault) else { continue };
            fault = cause;
        }

        if let (FaultCode::NoAnswer | FaultCode::NoSpeaker, Some(node)) = (fault.code, fault.name_of("Node"))
            && let Some(sentence) = down.sentence(node)
        {
            fault.message = sentence;
        }

        let is_of_reporter = nodes.iter().map(String::as_str).eq(fault.name_of("Node"));
        let is_seen_by_all =
            [FaultCode::Pending, FaultCode::NoSpeaker, FaultCode::EndpointsDown, FaultCode::StaleRoute]
                .contains(&fault.code);
        if !answers.cluster || is_of_reporter || is_seen_by_all {
            nodes.clear();
        }
        merged.push(ClusterFault { fault, nodes });
    }
    merged.sort();
    merged.dedup();
    without_summaries(merged)
}

/// Removes what other nodes know about a node's fault from gossip, if the node itself reports it with details.
fn without_summaries(mut faults: Vec<ClusterFault>) -> Vec<ClusterFault> {
    let mut summaries = BTreeSet::new();
    for ClusterFault { fault, .. } in faults.iter().filter(|each| each.nodes.is_empty()) {
        summaries.extend(fault.summary.clone().map(|summary| (fault.code, fault.object.clone(), summary)));
    }
    faults.retain(|ClusterFault { fault, .. }| {
        fault.summary.is_some() || !summaries.contains(&(fault.code, fault.object.clone(), fault.message.clone()))
    });
    faults
}

/// Each remark of the answers once, in order.
pub(crate) fn remarks<'a>(statuses: impl Iterator<Item = &'a Status>, of_checks: &[Fault]) -> Vec<ClusterFault> {
    let mut remarks: BTreeSet<Fault> = of_checks.iter().cloned().collect();
    for status in statuses {
        remarks.extend(status.remarks.iter().cloned());
        // That release keeps connections, and has no remarks.
        if status.version.starts_with("0.3.") {
            remarks.extend(status.connections.remarks(&status.node));
        }
    }
    remarks.into_iter().map(ClusterFault::from).collect()
}

fn faults_of(answer: &Answer<Status>) -> Vec<Fault> {
    let node = answer.speaker.name();
    let status = match &answer.result {
        Ok(status) => status,
        Err(error) => return vec![Fault::new(FaultCode::NoAnswer, "Node", node, error.message())],
    };
    if let Some(faults) = &status.faults {
        return faults.clone();
    }

    let mut faults = Vec::new();
    for ConfigurationProblem { object, field, message, .. } in &status.problems {
        let name = format!("{}/{}", object.namespace, object.name);
        faults.push(Fault::new(FaultCode::Configuration, &object.kind, name, format!("{field}: {message}")));
    }
    let message = "this version does not report faults; see the tables below and `ferrolb bgp summary`";
    faults.push(Fault::new(FaultCode::NotChecked, "Speaker", &status.version, message));
    faults
}

/// The addresses that every ready speaker considers unannounced. One alone may be cut off from the gossip of the node that announces.
fn unannounced_everywhere(
    answers: &Answers<Status>,
    reporters: &BTreeMap<Fault, BTreeSet<String>>,
) -> Vec<ClusterFault> {
    let mut relevance = BTreeMap::new();
    for (node, verdict) in answers.rows(|status| &status.services) {
        let highest = relevance.entry((node, Some(verdict.address))).or_insert(Relevance::Excluded);
        *highest = Relevance::of(verdict.announce, verdict.code()).max(*highest);
    }

    // The reason may differ from node to node.
    let mut by_address = BTreeMap::new();
    for (fault, nodes) in reporters.iter().filter(|(fault, _)| fault.code == FaultCode::NotAnnounced) {
        let weight = nodes.iter().filter_map(|node| relevance.get(&(node.as_str(), fault.address))).max();
        let (kept, highest, count) = by_address.entry((&fault.object, fault.address)).or_insert((fault, weight, 0));
        if weight > *highest {
            (*kept, *highest) = (fault, weight);
        }
        *count += nodes.len();
    }

    let ready = answers.iter().filter(|(_, status)| status.ready && status.faults.is_some()).count();
    by_address.into_values().filter(|(.., count)| *count >= ready).map(|(fault, ..)| fault.clone().into()).collect()
}

/// Whether a speaker announces the address that the reporters of a fault find in use. They are cut off from its gossip, which is the fault.
fn is_used_by_speaker(answers: &Answers<Status>, fault: &Fault, reporters: &BTreeSet<String>) -> bool {
    fault.code == FaultCode::AddressInUse
        && answers.rows(|status| &status.services).any(|(node, verdict)| {
            let is_announced = verdict.announce && verdict.protocol == Protocol::Layer2;
            is_announced && fault.address == Some(verdict.address) && !reporters.contains(node)
        })
}

/// The speakers that miss some nodes in gossip, all of which have answered.
fn missing_only_living_nodes(answers: &Answers<Status>) -> BTreeSet<&str> {
    let living: BTreeSet<&str> = answers.iter().map(|(node, _)| node).collect();
    let mut speakers = BTreeSet::new();
    for (node, status) in answers.iter() {
        let of_gossip = status.faults.iter().flatten().filter(|fault| fault.code == FaultCode::NoSpeaker);
        let missing: BTreeSet<&str> = of_gossip.filter_map(|fault| fault.name_of("Node")).collect();
        if !missing.is_empty() && missing.is_subset(&living) {
            speakers.insert(node);
        }
    }
    speakers
}

/// The gossip faults whose reporters are all blamed for the same by more nodes. A node with a bad cable sees every other node fail.
fn outvoted(reporters: &BTreeMap<Fault, BTreeSet<String>>) -> BTreeSet<Fault> {
    let of_gossip =
        reporters.iter().filter(|(fault, _)| [FaultCode::NoSpeaker, FaultCode::Flapping].contains(&fault.code));
    let mut votes: BTreeMap<_, usize> = BTreeMap::new();
    for (fault, nodes) in of_gossip.clone() {
        *votes.entry((fault.code, fault.name_of("Node"))).or_default() += nodes.len();
    }

    let mut outvoted = BTreeSet::new();
    for (fault, nodes) in of_gossip {
        let against = |node| votes.get(&(fault.code, node));
        if nodes.iter().all(|node| against(Some(node)) > against(fault.name_of("Node"))) {
            outvoted.insert(fault.clone());
        }
    }
    outvoted
}

/// The cause of a Node that is no gossip member, by the state of its speaker's pod; `None`: the speaker has a fault of its own.
fn missing_member(answers: &Answers<Status>, fault: Fault) -> Option<Fault> {
    let Some(answer) = answers.all.iter().find(|answer| Some(answer.speaker.name()) == fault.name_of("Node")) else {
        let message = "it has no speaker pod, so it announces nothing and gets no routes from ferrolb; \
            compare its taints and labels with speaker.tolerations and speaker.nodeSelector";
        return Some(Fault { message: message.to_owned(), ..fault });
    };

    let is_ready = answer.result.as_ref().is_ok_and(|status| status.ready);
    let message = "its speaker runs, but no gossip arrives from it; check its link, open the gossip port (7946/udp by default) between the nodes, and give all nodes the same key";
    is_ready.then(|| Fault { code: FaultCode::GossipBlocked, message: message.to_owned(), ..fault })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fault_view::{self, Coverage, MAX_ROWS};
    use crate::output::{Format, Printer};
    use crate::speakers::ExecError;
    use crate::speakers::tests::{cluster, rows};

    #[expect(clippy::unnecessary_wraps, reason = "the form of an answer")]
    fn ready(faults: &[Value]) -> Result<Value, ExecError> {
        Ok(json!({"ready": true, "faults": faults}))
    }

    fn fault(code: &str, object: &str, message: &str) -> Value {
        json!({"code": code, "object": object, "message": message})
    }

    fn refused(node: &str, wording: &str) -> Value {
        let mut fault = fault("sessionDown", "BGPPeer tor", &format!("refused{wording} fd00::{node}"));
        fault["summary"] = json!("refused");
        fault["sources"] = json!([format!("fd00::{node}")]);
        fault
    }

    fn lines(answers: &Answers<Status>) -> Vec<String> {
        let table = fault_view::faults(&merge(answers, true), &Coverage::Cluster, Printer::new(Format::Table));
        rows(&table).into_iter().skip(1).collect()
    }

    #[test]
    fn a_fault_of_many_nodes_is_one_row_and_causes_come_first() {
        let faults = [fault("pending", "Service a/b", "no address"), fault("sessionDown", "BGPPeer tor", "down")];
        let answers = cluster(["a", "b", "c", "d", "e"].map(|node| (node, ready(&faults))));
        assert_eq!(
            lines(&answers),
            ["sessionDown BGPPeer tor down (seen on a, b, c and 2 more)", "pending Service a/b no address"]
        );
    }

    #[test]
    fn a_cause_that_all_nodes_share_has_one_row() {
        let answers = cluster(["a", "b"].map(|node| {
            let session = refused(node, "; the node connects from");
            (node, ready(&[session, fault("kernelSetting", &format!("Node {node}"), "forwarding is off")]))
        }));
        assert_eq!(
            lines(&answers),
            [
                "kernelSetting Nodes a, b forwarding is off",
                "sessionDown BGPPeer tor refused; the nodes connect from fd00::a, fd00::b (seen on a, b)"
            ]
        );
        assert_eq!(merge(&answers, true).len(), 4, "JSON has a fault for each node");
    }

    #[test]
    fn a_node_is_down_since_the_first_verdict_unless_it_answers() {
        let sees = |time: &str| {
            let down = json!({"c": format!("2026-03-01T{time}Z")});
            Ok(json!({"ready": true, "faults": [fault("noSpeaker", "Node c", "it is down")], "down": down}))
        };
        let with = |answer| lines(&cluster([("a", sees("01:53:02")), ("b", sees("01:53:01")), ("c", answer)]));
        let refused = Err(ExecError::Failed("no route to host".to_owned()));
        assert_eq!(with(refused), ["noAnswer Node c c is down since 01:53:01 UTC on 2026-03-01"]);
        assert!(with(ready(&[]))[0].starts_with("gossipBlocked Node c"));
    }

    #[test]
    fn a_node_that_is_cut_off_does_not_call_a_service_down() {
        let says = || ready(&[fault("endpointsDown", "Service a/b", "down")]);
        assert_eq!(merge(&cluster([("a", says()), ("b", ready(&[])), ("c", ready(&[]))]), true), []);
        assert_eq!(
            lines(&cluster([("a", says()), ("b", says()), ("c", ready(&[]))])),
            ["endpointsDown Service a/b down"]
        );
    }

    #[test]
    fn one_speaker_is_enough_for_a_stale_route_unless_the_failed_node_answers() {
        let has_fault = |of_c| {
            let knows = ready(&[fault("staleRoute", "Service a/b", "stale"), fault("noSpeaker", "Node c", "?")]);
            let answers = cluster([("a", knows), ("b", ready(&[])), ("c", of_c), ("d", ready(&[]))]);
            lines(&answers).contains(&"staleRoute Service a/b stale".to_owned())
        };
        assert!(has_fault(Err(ExecError::Failed("no answer".to_owned()))));
        assert!(!has_fault(ready(&[])));
    }

    #[test]
    fn the_limits_of_a_speaker_without_remarks_are_remarks() {
        let old = json!({"node": "a", "version": "0.3.0", "connections": {"kept": false, "ring": [], "limits": ["no rules"]}});
        let old: Status = serde_json::from_value(old).unwrap();
        assert_eq!(
            rows(&fault_view::remarks(&remarks([&old].into_iter(), &[])))[1..],
            ["connectionsLimited Node a a move can reset connections: no rules"]
        );
    }

    #[test]
    fn an_address_is_unannounced_only_if_every_ready_speaker_says_so() {
        let unannounced = |why: &str| ready(&[fault("notAnnounced", "Service a/b", why)]);
        assert_eq!(merge(&cluster([("a", unannounced("x")), ("b", ready(&[]))]), true), []);
        let waiting = Ok(json!({"ready": false, "faults": []}));
        let answers = cluster([("a", unannounced("x")), ("b", unannounced("y")), ("c", waiting)]);
        assert_eq!(lines(&answers), ["notAnnounced Service a/b x"]);
    }

    #[test]
    fn the_reason_for_an_unannounced_address_is_that_of_an_eligible_node() {
        let status = |announce: bool, why: &str| {
            let fault =
                json!({"code": "notAnnounced", "object": "Service a/b", "address": "192.0.2.1", "message": why});
            let verdict = json!({"service": "a/b", "address": "192.0.2.1", "protocol": "bgp", "announce": announce, "reason": why});
            Ok(json!({"ready": true, "faults": [fault], "services": [verdict]}))
        };
        let answers = cluster([("a", status(false, "excluded")), ("b", status(true, "no session"))]);
        assert_eq!(lines(&answers), ["notAnnounced Service a/b no session"]);

        let labelled = status(false, "nodeLabeledExcludeBalancers: the label");
        let answers = cluster([("a", labelled), ("b", status(false, "notSelected: the selector"))]);
        assert_eq!(lines(&answers), ["notAnnounced Service a/b notSelected: the selector"]);
    }

    #[test]
    fn an_address_that_another_speaker_announces_is_not_in_use_by_another_host() {
        let fault =
            json!({"code": "addressInUse", "object": "Service a/b", "address": "192.0.2.1", "message": "in use"});
        let status = |announce: bool, faults: &[Value]| {
            let verdict = json!({"service": "a/b", "address": "192.0.2.1", "protocol": "layer2", "announce": announce, "reason": ""});
            Ok(json!({"ready": true, "faults": faults, "services": [verdict]}))
        };
        let with =
            |other| merge(&cluster([("a", status(false, std::slice::from_ref(&fault))), ("b", other)]), true).len();
        assert_eq!(with(status(true, &[])), 0);
        assert_eq!(with(status(false, &[])), 1);
        assert_eq!(with(status(true, std::slice::from_ref(&fault))), 1, "the API server's address");
    }

    #[test]
    fn a_failed_check_has_one_row_with_the_details_in_any_wording_if_the_node_answers() {
        let gossip = || ready(&[fault("linkFailed", "Node a", "dead")]);
        for message in ["dead: eth0", "eth0 has no carrier"] {
            let own = json!({"code": "linkFailed", "object": "Node a", "message": message, "summary": "dead"});
            let answers = cluster([("a", ready(&[own])), ("b", gossip())]);
            assert_eq!(lines(&answers), [format!("linkFailed Node a {message}")]);
        }
        assert_eq!(lines(&cluster([("b", gossip())])), ["linkFailed Node a dead (seen on b)"]);
    }

    #[test]
    fn the_wording_of_a_message_does_not_change_its_group() {
        let answers = cluster([("a", ready(&[refused("a", ", from")])), ("b", ready(&[refused("b", " for")]))]);
        let row = "sessionDown BGPPeer tor refused; the nodes connect from fd00::a, fd00::b (seen on a, b)";
        assert_eq!(lines(&answers), [row]);
    }

    #[test]
    fn different_details_of_one_check_have_a_row_each() {
        let answers = cluster(["a", "b"].map(|node| {
            let mut own = fault("linkFailed", &format!("Node {node}"), &format!("dead: eth-{node}"));
            own["summary"] = json!("dead");
            (node, ready(&[own]))
        }));
        assert_eq!(lines(&answers), ["linkFailed Node a dead: eth-a", "linkFailed Node b dead: eth-b"]);
    }

    #[test]
    fn faults_without_a_summary_are_shown_whole() {
        let session = fault("sessionDown", "BGPPeer tor", "refused; the node connects from fd00::a");
        let older = ready(&[session, fault("linkFailed", "Node a", "dead: eth0")]);
        let newer = ready(&[refused("b", "; the node connects from"), fault("linkFailed", "Node a", "dead")]);
        assert_eq!(
            lines(&cluster([("a", older), ("b", newer)])),
            [
                "linkFailed Node a dead (seen on b)",
                "linkFailed Node a dead: eth0",
                "sessionDown BGPPeer tor refused; the node connects from fd00::a (seen on a)",
                "sessionDown BGPPeer tor refused; the node connects from fd00::b (seen on b)"
            ]
        );
    }

    #[test]
    fn a_node_that_is_no_member_has_one_row_with_its_cause() {
        let missing = ["blocked", "dead", "tainted"].map(|node| fault("noSpeaker", &format!("Node {node}"), "?"));
        let dead = Err(ExecError::Failed("no answer within 2 s".to_owned()));
        let lines = lines(&cluster([("a", ready(&missing)), ("blocked", ready(&[])), ("dead", dead)]));
        assert_eq!(lines.len(), 3, "{lines:?}");
        assert_eq!(lines[0], "noAnswer Node dead no answer within 2 s");
        assert!(lines[1].starts_with("noSpeaker Node tainted it has no speaker pod"), "{lines:?}");
        assert!(lines[2].starts_with("gossipBlocked Node blocked its speaker runs"), "{lines:?}");
    }

    #[test]
    fn a_node_that_is_cut_off_does_not_blame_the_others() {
        for code in ["noSpeaker", "flapping"] {
            let blames = |nodes: &[&str]| {
                ready(&nodes.iter().map(|node| fault(code, &format!("Node {node}"), "?")).collect::<Vec<_>>())
            };
            let faults =
                merge(&cluster([("a", blames(&["b", "c"])), ("b", blames(&["a"])), ("c", blames(&["a"]))]), true);
            assert_eq!(faults.iter().map(|each| &each.fault.object).collect::<Vec<_>>(), ["Node a"]);
            assert_eq!(merge(&cluster([("a", blames(&["b"])), ("b", blames(&["a"]))]), true).len(), 2, "a tie");
        }
    }

    #[test]
    fn speakers_of_other_versions_do_not_look_healthy() {
        let problem = json!({"kind": "BGPPeer", "namespace": "lb", "name": "p", "field": "spec.myASN", "value": "", "message": "bad"});
        let older = Ok(json!({"ready": true, "version": "0.2.0", "problems": [problem]}));
        let lines = lines(&cluster([("a", older), ("b", ready(&[fault("ofTomorrow", "Node c", "new")]))]));
        assert_eq!(lines[0], "configuration BGPPeer lb/p spec.myASN: bad (seen on a)");
        assert!(lines[1].starts_with("notChecked Speaker 0.2.0"), "{lines:?}");
        assert_eq!(lines[2], "other Node c new (seen on b)");
    }

    #[test]
    fn many_faults_of_one_kind_do_not_hide_the_others_and_escape_sequences_stay_text() {
        let mut faults: Vec<Value> = (0..25).map(|n| fault("pending", &format!("Service a/s{n}"), "")).collect();
        faults.push(fault("bfdDown", "BGPPeer tor", "\u{1b}[2J\n"));
        let lines = lines(&cluster([("a", ready(&faults))]));
        assert_eq!(
            lines[MAX_ROWS..],
            ["pending 15 more --output json lists all", r"bfdDown BGPPeer tor \u{1b}[2J\n (seen on a)"]
        );
    }
}
