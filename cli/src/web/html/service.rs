//! One Service, as `ferrolb explain` shows it.

use ferrolb_speaker::admin::{Request, ServiceStatus};
use ferrolb_speaker::plan::{Explanation, PeerVerdict};
use futures::future::join_all;
use maud::{Html, html};

use super::parts::{answered, badge, node_link, panel, properties, service_link, table};
use super::tables::{address_table, fault_panel, move_table};
use crate::connections;
use crate::explain::{best, summary, warnings};
use crate::output::{counted, list_cell};
use crate::speakers::{Answer, Answers, ExecError, Speaker};
use crate::web::collector::Collector;
use crate::web::model::{Health, Model};
use crate::web::now;
use crate::web::page::Page;
use crate::web::source::Source;

/// Maximum number of running speakers that are asked: each computes its whole plan for the answer.
const MAX_ASKED: usize = 20;

/// Asks the speakers, first those that announce the Service.
pub(super) async fn ask(collector: &Collector, service: &str) -> Answers<ServiceStatus> {
    let mut nodes = Vec::new();
    for (name, node) in collector.state.lock().current(now()) {
        let announces = node.addresses.iter().any(|address| address.announce && address.service == service);
        nodes.push((!announces, name.clone()));
    }
    nodes.sort();
    if !matches!(collector.source, Source::Bundle(_)) {
        nodes.truncate(MAX_ASKED);
    }

    let request = &Request::Explain { service: service.to_owned() };
    let answers = nodes.into_iter().map(|(_, node)| async move {
        Answer { result: collector.ask(&node, request).await, speaker: Speaker { node, ..Speaker::default() } }
    });
    Answers::of_cluster(join_all(answers).await)
}

pub(super) fn view(model: &Model<'_>, name: &str, answers: &Answers<ServiceStatus>) -> Html {
    let all: Vec<(&str, &Explanation)> = answers.iter().map(|(node, status)| (node, &status.explanation)).collect();
    let error = answers.all.iter().find_map(|answer| answer.result.as_ref().err()).cloned();
    let best = best(&all).ok_or_else(|| error.unwrap_or(ExecError::Failed("no speaker answers".to_owned())));
    let name = best.as_ref().map_or(name, |(_, explanation)| &explanation.service);

    html! {
        (fault_panel(model, &|each| each.fault.name_of("Service") == Some(name)))
        (panel("Explanation", &answered(&best, |(_, explanation)| facts(explanation, &all, answers))))
        (panel("Addresses", &address_table(model, &|address| address.service == name)))
        @if let Ok((_, explanation)) = best {
            @if !explanation.nodes.is_empty() { (panel("Layer 2", &layer2(explanation))) }
            @if explanation.bgp.is_some() { (panel("BGP", &bgp(&all))) }
        }
        (panel("Moves", &move_table(model, &|moved| moved.services.iter().any(|service| service == name))))
    }
}

fn facts(explanation: &Explanation, all: &[(&str, &Explanation)], answers: &Answers<ServiceStatus>) -> Html {
    let summary = summary(explanation, all);
    let mut facts = vec![("Summary", html! { (summary) })];
    for warning in warnings(explanation, &summary, all) {
        facts.push(("Warning", badge(Health::Degraded, &warning)));
    }
    for (node, other) in all.iter().filter(|(_, other)| other.owner != explanation.owner) {
        facts.push(("Disagrees", html! { (node_link(node)) ": " (other.summary) }));
    }

    let (usable, endpoints) = explanation.endpoints;
    facts.extend([
        ("Pool", html! { (list_cell(&explanation.pool)) }),
        ("L2Advertisements", html! { (list_cell(&explanation.advertisements)) }),
        ("BGPAdvertisements", html! { (list_cell(explanation.bgp.iter().flat_map(|bgp| &bgp.advertisements))) }),
        ("Endpoints", html! { (usable) " of " (endpoints) " can serve" }),
    ]);
    for other in &explanation.shared_with {
        facts.push(("Shared with", service_link(other)));
    }

    for (node, status) in answers.iter() {
        if let Some(held @ 1..) = status.connections.held {
            facts.push(("Connections", html! { (node_link(node)) " still carries " (held) }));
        }
    }
    let effects = answers.iter().find(|(_, status)| status.explanation == *explanation);
    for effect in effects.iter().flat_map(|(_, status)| &status.moves) {
        for cause in &effect.causes {
            facts
                .push(("Connections", html! { "A move of " (effect.address) " would end sessions: " (cause.message) }));
        }
    }
    for limit in connections::limits(answers).lines() {
        facts.push(("Connections", html! { (limit) }));
    }
    facts.push(("Answers", html! { "from " (counted(all.len(), "speaker", "speakers")) }));
    properties(&facts)
}

fn layer2(explanation: &Explanation) -> Html {
    table(&["Node", "May announce", "Why"], &explanation.nodes, |verdict| {
        html! { tr { td { (node_link(&verdict.node)) } td { (yes_or_no(verdict.eligible)) } td .text { (verdict.reason) } } }
    })
}

fn bgp(all: &[(&str, &Explanation)]) -> Html {
    let mut rows = Vec::new();
    for (node, explanation) in all {
        let peers = explanation.bgp.iter().flat_map(|bgp| &bgp.peers);
        // A mesh would fill the table with a row for each pair of nodes.
        rows.extend(
            peers.filter(|peer| peer.node.is_none() || peer.code != PeerVerdict::COVERED).map(|peer| (node, peer)),
        );
    }
    rows.sort_by_key(|(_, peer)| peer.session.is_none());

    table(&["Session", "Advertised", "Prefixes", "Why"], rows, |(node, peer)| {
        html! {
            tr {
                td { a href=[peer.session.as_ref().map(|_| Page::session(node, &peer.peer))] { (node) " – " (peer.peer) } }
                td { (yes_or_no(peer.announced)) }
                td .mono { (list_cell(&peer.prefixes)) }
                td .text { (peer.reason) }
            }
        }
    })
}

fn yes_or_no(yes: bool) -> Html {
    if yes { badge(Health::Up, "yes") } else { badge(Health::Down, "no") }
}
