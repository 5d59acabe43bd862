//! The tables that several pages show.

use ferrolb_speaker::admin::{Fault, Move};
use maud::{Html, html};

use super::parts::{badge, clock, node_link, panel, service_link, table, with_code};
use crate::fault_view::{by_cause, remedies, seen_on};
use crate::faults::ClusterFault;
use crate::moves::gap;
use crate::output::counted;
use crate::web::model::{Address, Health, Model, Session};
use crate::web::page::Page;

pub(super) fn address_table(model: &Model<'_>, keep: &dyn Fn(&Address<'_>) -> bool) -> Html {
    let headings = ["Address", "Service", "Announced by", "Since", "Moves", "State"];
    table(&headings, model.addresses.iter().filter(|address| keep(address)), |address| {
        html! {
            tr .(address.health.class()) data-key={ (address.ip) " " (address.service) } {
                td .mono { (address.ip) }
                td .name { (service_link(address.service)) }
                @let has_node = !address.owners.is_empty() || !address.advertisers.is_empty();
                @if has_node {
                    td .owner .name {
                        @for owner in &address.owners { (node_link(owner)) " " }
                        @if !address.advertisers.is_empty() { (counted(address.advertisers.len(), "node", "nodes")) " (BGP)" }
                    }
                    td { @if let Some(since) = address.since { (clock(since, model.time)) } }
                    td { @if address.since.is_some() || address.moves > 0 { (address.moves) } }
                }
                td .text colspan=[(!has_node).then_some(4)] { (badge(address.health, &address.state)) }
            }
        }
    })
}

pub(super) fn move_table(model: &Model<'_>, keep: &dyn Fn(&Move) -> bool) -> Html {
    let headings = ["Time", "Address", "Service", "From", "To", "Cause", "Gap"];
    table(&headings, model.moves.iter().filter(|moved| keep(moved)), |moved| {
        let page = Page::Move { node: moved.to.clone(), id: moved.id, address: moved.address };
        html! {
            tr data-key=(page) {
                td { a href=(page) { (clock(moved.first_frame, model.time)) } }
                td .mono { (moved.address) }
                td .name { @for service in &moved.services { (service_link(service)) " " } }
                td .name { (node_link(&moved.from)) }
                td .name { (node_link(&moved.to)) }
                td { (moved.cause.name()) }
                td .gap .measured[moved.gap_seconds.is_some()] { (gap(moved)) }
            }
        }
    })
}

pub(super) fn session_table(model: &Model<'_>, keep: &dyn Fn(&Session<'_>) -> bool) -> Html {
    let mut sessions: Vec<Session<'_>> = model.sessions().filter(keep).collect();
    sessions.sort_by_key(|session| session.health);

    let headings =
        ["Session", "Router's address", "State", "Up since", "Routes to router", "Routes from router", "BFD", "Error"];
    table(&headings, sessions, |session @ Session { node, peer, health }| {
        let page = Page::session(node, &peer.name);
        let since = peer.since.as_ref().filter(|_| peer.is_established()).and_then(|since| since.parse().ok());
        let error = peer.problem.as_ref().or(peer.last_error.as_ref()).filter(|_| !peer.is_established());
        html! {
            tr .(health.class()) data-key=(page) {
                td .name { a href=(page) { (node) " – " (peer.name) } }
                td .mono { (peer.remote) }
                td { (badge(health, &session_state(&session))) }
                @if health == Health::Unknown {
                    td .text colspan="5" { "its speaker does not answer" }
                } @else {
                    td { @if let Some(since) = since { (clock(since, model.time)) } }
                    td { (peer.families.iter().map(|family| family.sent).sum::<usize>()) }
                    td { (peer.families.iter().map(|family| family.received).sum::<usize>()) }
                    td { @if let Some(bfd) = &peer.bfd { (bfd.state) } }
                    td .text { @if let Some(error) = error { (error) } }
                }
            }
        }
    })
}

pub(super) fn session_state(session: &Session<'_>) -> String {
    let state = &session.peer.state;
    match session.health {
        Health::Up => state.clone(),
        Health::Degraded => format!("{state}, BFD is down"),
        Health::Down => format!("down ({state})"),
        Health::Unknown => format!("unknown, was {state}"),
    }
}

/// The panels with some faults and remarks; nothing if there are none.
pub(super) fn fault_panel(model: &Model<'_>, keep: &dyn Fn(&ClusterFault) -> bool) -> Html {
    html! {
        @if model.faults.iter().any(keep) { (panel("Faults", &fault_table(model, keep))) }
        (remark_panel(model, keep))
    }
}

pub(super) fn remark_panel(model: &Model<'_>, keep: &dyn Fn(&ClusterFault) -> bool) -> Html {
    let rows = table(
        &["Remark", "Object", "Message"],
        by_cause(model.remarks.iter().filter(|each| keep(each))),
        |each| {
            html! { tr { td { (each.fault.code) } td .name { (object_link(&each.fault)) } td .text { (each.fault.message) } } }
        },
    );
    html! { @if model.remarks.iter().any(keep) { (panel("Remarks", &rows)) } }
}

pub(super) fn fault_table(model: &Model<'_>, keep: &dyn Fn(&ClusterFault) -> bool) -> Html {
    let faults = by_cause(model.faults.iter().filter(|each| keep(each)));
    let rows = table(&["Fault", "Object", "Message"], &faults, |each| {
        html! {
            tr {
                td { (badge(Health::Down, &each.fault.code.to_string())) }
                td .name { (object_link(&each.fault)) }
                td .text { (each.fault.message) (seen_on(&each.nodes)) }
            }
        }
    });
    html! { (rows) @for line in remedies(&faults).lines() { p { (with_code(line)) } } }
}

/// The object of a fault, as a link if it has a page.
pub(super) fn object_link(fault: &Fault) -> Html {
    let page = match ["Service", "Node", "BGPPeer"].map(|kind| fault.name_of(kind)) {
        [Some(name), ..] => Page::Service(name.to_owned()),
        [_, Some(name), _] => Page::Node(name.to_owned()),
        // With a namespace it is the resource, which may have no session.
        [.., Some(name)] if !name.contains('/') => Page::Router(name.to_owned()),
        _ => return html! { (fault.object) },
    };
    html! { a href=(page) { (fault.object) } }
}
