//! `ferrolb explain`: where a Service is announced, by which nodes, and why (not).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ferrolb_config::addresses::parse_ip;
use ferrolb_speaker::admin::{Request, ServiceStatus};
use ferrolb_speaker::plan::{BgpExplanation, Explanation, NodeVerdict, PeerVerdict};
use serde::Deserialize as _;
use serde_json::json;

use crate::api_server::block_on;
use crate::connections;
use crate::faults::Relevance;
use crate::output::{Failure, Printer, table};
use crate::pending::PendingReasons;
use crate::speakers::{Answers, Invocation, SpeakerArgs, Speakers, find};
use crate::{checks, external_ips};

/// Prints where a Service is announced and why, as every speaker sees it. `service` is `NAMESPACE/NAME`, a name, or an address.
///
/// # Errors
/// The API server or a speaker does not answer, or there is no such Service.
pub fn explain(args: &SpeakerArgs, invocation: &Invocation, service: &str, printer: Printer) -> Result<(), Failure> {
    let mut invocation = invocation.clone();
    let mut service = service.to_owned();
    if let Some(namespace) = invocation.namespace.clone()
        && !has_speakers(Speakers::new(args, &invocation), &namespace)
    {
        // As with kubectl, --namespace then is that of the Service.
        invocation.namespace = None;
        if let Some(name) = bare_name(&service) {
            service = format!("{namespace}/{name}");
        }
    }

    let speakers = Speakers::new(args, &invocation);
    let mut answers = speakers.ask(&Request::Explain { service })?;
    add_pending_reason(speakers, &mut answers);
    answers.print(printer, |answers, printer| view(answers, &diversions(speakers, answers), printer))
}

/// Warnings of other Services that list an address in `spec.externalIPs`. `status` says if the Services cannot be listed.
fn diversions(speakers: Speakers<'_>, answers: &Answers<ServiceStatus>) -> Vec<String> {
    let (Speakers::Cluster(args, _), Some((_, status))) = (speakers, answers.iter().next()) else {
        return Vec::new();
    };
    let mut faults = external_ips::diverted(&checks::services(args).unwrap_or_default());
    faults.retain(|fault| fault.name_of("Service") == Some(&status.explanation.service));
    faults.into_iter().map(|fault| fault.message).collect()
}

/// The name of a Service that is given without its namespace.
fn bare_name(service: &str) -> Option<&str> {
    let name = ["svc/", "service/", "services/"].iter().find_map(|kind| service.strip_prefix(kind)).unwrap_or(service);
    (!name.contains('/') && parse_ip(name).is_none()).then_some(name)
}

/// Whether speakers run in a namespace.
fn has_speakers(speakers: Speakers<'_>, namespace: &str) -> bool {
    let Speakers::Cluster(args, _) = speakers else { return false };
    block_on(async { find(&args.api_server.client().await?, Some(namespace), args.selector.as_deref()).await }).is_ok()
}

/// Adds the controller's reason to the summary of a Service without an address.
fn add_pending_reason(speakers: Speakers<'_>, answers: &mut Answers) {
    let mut reasons = None;
    for answer in answers.all.iter_mut().filter_map(|answer| answer.result.as_mut().ok()) {
        let Ok(mut status) = ServiceStatus::deserialize(&*answer) else { continue };
        if status.explanation.pending {
            let reason = reasons.get_or_insert_with(|| PendingReasons::read(speakers)).of(&status.explanation.service);
            status.explanation.summary = format!("{}: {reason}", Explanation::PENDING);
            *answer = json!(status);
        }
    }
}

/// The explanation of the node that knows best.
pub(crate) fn best<'a>(all: &[(&'a str, &'a Explanation)]) -> Option<(&'a str, &'a Explanation)> {
    all.iter().copied().min_by_key(|(node, explanation)| {
        let is_owner = explanation.owner.as_deref() == Some(node);
        let over_bgp = explanation.bgp.as_ref().map(|bgp| Relevance::of(bgp.announce, &bgp.code));
        // A speaker without a configuration knows no pool, and nothing else of use.
        Reverse((is_owner, explanation.pool.is_some(), over_bgp))
    })
}

/// Formats the owner's explanation and the nodes that disagree with it; for BGP, the peers of every node.
fn view(answers: &Answers<ServiceStatus>, more_warnings: &[String], printer: Printer) -> String {
    let all: Vec<(&str, &Explanation)> = answers.iter().map(|(node, status)| (node, &status.explanation)).collect();
    let Some((node, explanation)) = best(&all) else { return String::new() };

    let summary = summary(explanation, &all);
    let mut text = headline(explanation, &summary, printer);
    for warning in warnings(explanation, &summary, &all).iter().chain(more_warnings) {
        text = text + &printer.mark(false, "Warning: ") + warning + "\n";
    }
    text += &layer2(explanation, printer);
    if !explanation.shared_with.is_empty() {
        text = text + "\nThe address is shared with " + &explanation.shared_with.join(", ") + ".\n";
    }
    if explanation.pool.is_some() {
        text += &connections::of_service(answers, node);
    }
    let other = |(node, other): &(&str, &Explanation)| {
        let differs = (&other.owner, &other.addresses) != (&explanation.owner, &explanation.addresses);
        differs.then(|| vec![(*node).to_owned(), printer.mark(false, &other.summary)])
    };
    let others: Vec<_> = all.iter().filter_map(other).collect();
    if !others.is_empty() {
        text =
            text + "\nThis is how " + node + " sees it. Other nodes differ:\n" + &table(&["NODE", "SUMMARY"], &others);
    }
    if let Some(bgp) = explanation.bgp.as_ref().filter(|_| !answers.cluster) {
        text = text + "\n" + &bgp_summary(bgp, printer);
    }
    let peers = |(node, explanation): &'_ (&'_ str, &'_ Explanation)| -> Vec<(String, PeerVerdict)> {
        let peers = explanation.bgp.iter().flat_map(|bgp| &bgp.peers);
        peers.map(|peer| ((*node).to_owned(), peer.clone())).collect()
    };
    let mut peers: Vec<(String, PeerVerdict)> = all.iter().flat_map(peers).collect();
    // A mesh would fill the table with a row for each pair of nodes.
    let count = peers.len();
    peers.retain(|(_, peer)| peer.node.is_none() || peer.code != PeerVerdict::COVERED);
    if peers.len() < count {
        let count = count - peers.len();
        let line = format!("\nSessions between nodes that carry a route too: {count}; --output json lists them.\n");
        text.push_str(&line);
    }
    let headings = ["PEER", "ANNOUNCED", "SESSION", "SINCE", "PREFIXES", "WHY"];
    let rows = peers.iter().map(|(node, peer)| (node.as_str(), peer));
    text + &answers
        .table(&headings, rows, |peer| peer_cells(peer, printer))
        .map_or_default(|peers| "\n".to_owned() + &peers)
}

/// The warnings of all speakers, and the addresses that every speaker considers unannounced unless the summary has the reason.
pub(crate) fn warnings(explanation: &Explanation, summary: &str, all: &[(&str, &Explanation)]) -> BTreeSet<String> {
    let mut warnings: BTreeSet<String> = all.iter().flat_map(|(_, other)| other.warnings.clone()).collect();
    let cause = explanation.cause.as_ref().filter(|_| summary == explanation.summary);
    for (address, reason) in &explanation.unannounced {
        let is_agreed = all.iter().all(|(_, other)| other.pool.is_none() || other.unannounced.contains_key(address));
        if is_agreed && cause != Some(reason) {
            warnings.insert(format!("no node announces {address}: {reason}"));
        }
    }
    warnings
}

fn headline(explanation: &Explanation, summary: &str, printer: Printer) -> String {
    let announced = explanation.owner.is_some() || explanation.bgp.as_ref().is_some_and(is_announced);
    format!(
        "{}: {}\n",
        explanation.service,
        printer.mark(announced && !matches!(explanation.endpoints, (0, 1..)), summary)
    )
}

fn is_announced(bgp: &BgpExplanation) -> bool {
    // A peer may also have a route for the sake of another Service.
    bgp.announce && bgp.peers.iter().any(|peer| peer.announced)
}

/// The result in one sentence; for a Service that is announced only over BGP, a summary of all nodes.
pub(crate) fn summary(explanation: &Explanation, all: &[(&str, &Explanation)]) -> String {
    match &explanation.bgp {
        Some(bgp) if all.len() > 1 && explanation.summary == bgp.summary => {
            match all.iter().filter(|(_, of_node)| of_node.bgp.as_ref().is_some_and(is_announced)).count() {
                0 => "not announced over BGP from any node".to_owned(),
                nodes => format!("announced over BGP from {nodes} of {} nodes", all.len()),
            }
        }
        _ => explanation.summary.clone(),
    }
}

fn layer2(explanation: &Explanation, printer: Printer) -> String {
    let Explanation { addresses, pool, advertisements, endpoints: (usable, all), nodes, .. } = explanation;
    let or_none = |text: String| if text.is_empty() { "none".to_owned() } else { text };
    let addresses = or_none(addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "));
    let only_node = match &explanation.only_node {
        Some(node) if *usable > 0 => {
            format!(", only on {node}: if that node fails, the Service is down until a pod is replaced")
        }
        _ => String::new(),
    };
    // Only the address of the API server has nodes without a pool.
    let text = if pool.is_none() && !nodes.is_empty() {
        format!("\naddress {addresses}\n")
    } else {
        format!(
            "\naddress         {addresses}\npool            {}\nL2Advertisement {}\nendpoints       {usable} of {all} can serve{only_node}\n",
            or_none(pool.clone().unwrap_or_default()),
            or_none(advertisements.join(", ")),
        )
    };
    let row = |NodeVerdict { node, eligible, reason }: &NodeVerdict| {
        vec![node.clone(), printer.mark(*eligible, if *eligible { "yes" } else { "no" }), reason.clone()]
    };
    let rows: Vec<_> = nodes.iter().map(row).collect();
    if rows.is_empty() { text } else { text + "\n" + &table(&["NODE", "MAY ANNOUNCE", "WHY"], &rows) }
}

fn bgp_summary(bgp: &BgpExplanation, printer: Printer) -> String {
    let advertisements = if bgp.advertisements.is_empty() { "none".to_owned() } else { bgp.advertisements.join(", ") };
    let summary = printer.mark(is_announced(bgp), &bgp.summary);
    let text = format!("BGP              {summary}\nBGPAdvertisement {advertisements}\n");
    if bgp.peers.is_empty() { text + "no BGPPeer is configured\n" } else { text }
}

fn peer_cells(peer: &PeerVerdict, printer: Printer) -> Vec<String> {
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    let prefixes: Vec<String> = peer.prefixes.iter().map(ToString::to_string).collect();
    let (state, since) = match &peer.session {
        Some(session) => (session.state.as_str(), session.since.as_deref().unwrap_or_default()),
        None => ("", ""),
    };
    vec![
        peer.peer.clone(),
        printer.mark(peer.announced, if peer.announced { "yes" } else { "no" }),
        or_dash(state),
        or_dash(since),
        or_dash(&prefixes.join(" ")),
        peer.reason.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::output::Format;
    use crate::speakers::tests::{cluster, rows};

    fn explanation(owner: Option<&str>, summary: &str) -> Value {
        json!({
            "service": "default/web", "addresses": ["192.0.2.1"], "pool": "p", "advertisements": ["a"],
            "endpoints": [1, 1], "owner": owner, "epoch": 1, "summary": summary, "nodes": [],
        })
    }

    #[test]
    fn the_owner_explains_and_nodes_that_differ_are_named() {
        let printer = Printer::new(Format::Table);
        let agreed = cluster(["a", "b"].map(|node| (node, Ok(explanation(Some("b"), "b announces it")))));
        let text = view(&agreed, &[], printer);
        assert!(text.starts_with("default/web: b announces it\n") && !text.contains("differ"), "{text}");
        let split = cluster([
            ("a", Ok(explanation(Some("c"), "c announces it"))),
            ("b", Ok(explanation(Some("b"), "b announces it"))),
        ]);
        let text = view(&split, &[], printer);
        assert!(text.starts_with("default/web: b announces it\n"), "{text}");
        assert!(text.contains("This is how b sees it") && text.contains("c announces it"), "{text}");
    }

    #[test]
    fn an_address_that_no_speaker_sees_announced_is_named_below_the_summary() {
        let printer = Printer::new(Format::Table);
        let mut half = explanation(None, "announced over BGP");
        half["unannounced"] = json!({"fd00::1": "no session carries IPv6"});
        let mut waiting = explanation(None, "no configuration");
        waiting["pool"] = Value::Null;
        let text = rows(&view(&cluster([("a", Ok(waiting)), ("b", Ok(half.clone()))]), &[], printer));
        assert_eq!(
            text[..2],
            ["default/web: announced over BGP", "Warning: no node announces fd00::1: no session carries IPv6"]
        );

        let text = view(&cluster([("a", Ok(half)), ("b", Ok(explanation(None, "announced over BGP")))]), &[], printer);
        assert!(!text.contains("Warning"), "{text}");
    }

    #[test]
    fn the_cause_of_the_summary_is_no_warning_in_any_wording() {
        let mut answer = explanation(None, "it lacks pods");
        answer["cause"] = json!("no endpoints");
        answer["unannounced"] = json!({"192.0.2.1": "no endpoints", "fd00::1": "no session"});
        let text = rows(&view(&cluster([("a", Ok(answer))]), &[], Printer::new(Format::Table)));
        assert_eq!(text[..2], ["default/web: it lacks pods", "Warning: no node announces fd00::1: no session"]);
    }

    #[test]
    fn the_reason_for_an_unannounced_address_is_that_of_the_node_that_got_furthest() {
        let says = |announce: bool, code: &str| {
            let mut explanation = explanation(None, "not announced");
            explanation["unannounced"] = json!({"192.0.2.1": code});
            explanation["bgp"] = json!({
                "node": "", "announce": announce, "code": code, "reason": "", "summary": "", "advertisements": [], "peers": [],
            });
            Ok(explanation)
        };
        for (announce, code) in [(true, "eligible"), (false, "notSelected")] {
            let control = says(false, "nodeLabeledExcludeBalancers");
            let answers = cluster([("a", control), ("b", says(false, "notSelected")), ("c", says(announce, code))]);
            let text = rows(&view(&answers, &[], Printer::new(Format::Table)));
            assert_eq!(text[1], format!("Warning: no node announces 192.0.2.1: {code}"));
        }
    }

    #[test]
    fn over_bgp_every_node_reports_what_it_advertises_to_each_peer() {
        let over_bgp = |node: &str, announced: bool, reason: &str| {
            let mut explanation = explanation(None, "as one node sees it");
            let session = json!({"state": if announced { "Established" } else { "Active" }});
            explanation["bgp"] = json!({
                "node": node, "announce": true, "code": "eligible", "reason": "may", "summary": "as one node sees it",
                "advertisements": ["all"],
                "peers": [{"peer": "tor", "announced": announced, "code": "x", "reason": reason, "prefixes": [], "session": session}],
            });
            Ok(explanation)
        };
        let printer = Printer::new(Format::Table);
        let mut answers =
            cluster([("a", over_bgp("a", true, "sent")), ("b", over_bgp("b", false, "its session is Active"))]);
        let text = rows(&view(&answers, &[], printer));
        assert_eq!(text[0], "default/web: announced over BGP from 1 of 2 nodes");
        for line in ["a tor yes Established - - sent", "b tor no Active - - its session is Active"] {
            assert!(text.iter().any(|known| known == line), "{text:?}");
        }
        answers.all.remove(0);
        answers.cluster = false;
        let text = rows(&view(&answers, &[], printer));
        assert_eq!(text[0], "default/web: as one node sees it");
        assert!(text.iter().any(|line| line == "tor no Active - - its session is Active"), "{text:?}");
    }
}
