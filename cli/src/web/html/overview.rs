//! The first page: summary, faults, topology, addresses and moves.

use std::collections::BTreeMap;

use ferrolb_speaker::admin::FaultCode;
use ferrolb_speaker::node::MoveCause;
use maud::{Markup, html};

use super::parts::{clock, panel};
use super::tables::{address_table, fault_table, move_table, object_link, remark_panel};
use super::{matrix, moves, topology};
use crate::fault_view::{by_cause, seen_on};
use crate::moves::gap;
use crate::output::counted;
use crate::web::model::{Health, Model, Router};
use crate::web::page::Page;

/// Maximum number of faults below the summary.
const MAX_FAULTS: usize = 4;
/// Maximum number of nodes that are drawn with lines.
const MAX_DRAWN_NODES: usize = 40;

pub(super) fn view(model: &Model<'_>) -> Markup {
    let health = if !model.has_ready_speaker() || model.addresses.iter().any(|address| address.health == Health::Down) {
        Health::Down
    } else if !model.faults.is_empty() {
        Health::Degraded
    } else {
        model.addresses.iter().find(|address| !address.is_left_out).map_or(Health::Up, |worst| worst.health)
    };
    let picture = if model.nodes.len() > MAX_DRAWN_NODES { matrix::grid(model) } else { topology::drawing(model) };

    html! {
        div #summary .(health.class()) {
            h1 aria-live="polite" {
                span .badge .(health.class()) {
                    span aria-hidden="true" { (health.symbol()) " " }
                    @if model.faults.is_empty() { (model.coverage.no_faults()) } @else { (counted(model.faults.len(), "fault.", "faults.")) }
                }
                " " (summary(model))
            }
            (first_faults(model))
            @if model.coverage.not_asked().is_some() {
                div { "Not all speakers are asked. Other nodes, their sessions and faults, and moves to them may be missing." }
            }
        }
        (panel("Topology", &picture))
        (panel("Addresses", &address_table(model, &|_| true)))
        (panel("Moves", &html! { (moves::timeline(model)) (move_table(model, &|_| true)) }))
    }
}

/// One table for each kind of fault, so that thousands of one kind hide no other.
pub(super) fn all_faults(model: &Model<'_>) -> Markup {
    html! {
        @if model.faults.is_empty() { p { (model.coverage.no_faults()) } }
        @for first in model.faults.chunk_by(|a, b| a.fault.code == b.fault.code).filter_map(<[_]>::first) {
            (panel(&first.fault.code.to_string(), &fault_table(model, &|each| each.fault.code == first.fault.code)))
        }
        (remark_panel(model, &|_| true))
    }
}

fn summary(model: &Model<'_>) -> String {
    // An address that Services share counts once, and is announced if it is for one of them.
    let wanted = model.addresses.iter().filter(|address| !address.is_left_out);
    let addresses: BTreeMap<_, _> = wanted.map(|address| (address.ip, address.health)).collect();
    let with = |health| addresses.values().filter(|it| **it == health).count();

    let mut parts = vec![match (addresses.len(), with(Health::Down), with(Health::Unknown)) {
        _ if !model.has_ready_speaker() => return "No ready speaker answers.".to_owned(),
        (0, ..) if model.addresses.is_empty() => "No Service has an address".to_owned(),
        (0, ..) => "No address has to be announced".to_owned(),
        (1, 0, 0) => "The address is announced".to_owned(),
        (2, 0, 0) => "Both addresses are announced".to_owned(),
        (all, 0, 0) => format!("All {all} addresses are announced"),
        (all, 0, unknown) => format!("{} of {all} addresses are announced, {unknown} unknown", all - unknown),
        (all, down, _) => format!("{down} of {all} addresses {} not served", if down == 1 { "is" } else { "are" }),
    }];

    if let count @ 1.. = with(Health::Degraded) {
        parts.push(format!("clients of {} may fail", counted(count, "address", "addresses")));
    }
    if !model.remarks.is_empty() {
        parts.push(counted(model.remarks.len(), "remark", "remarks"));
    }

    let pending = model.faults.iter().filter(|each| each.fault.code == FaultCode::Pending).count();
    if pending > 0 {
        parts.push(counted(pending, "Service has no address", "Services have no address"));
    }

    let sessions = model.sessions().count();
    if sessions > 0 {
        let established: usize = model.routers.iter().map(Router::established).sum();
        parts.push(format!("{established} of {sessions} sessions up"));
    }
    // In a conflict, the address usually stays with its owner.
    if let Some(last) = model.moves.iter().find(|moved| moved.cause != MoveCause::Conflict) {
        let cost = if last.gap_seconds.is_some() { gap(last) } else { last.cause.name().to_owned() };
        parts.push(format!("last move {}, {cost}", clock(last.first_frame, model.time)));
    }
    parts.join("; ") + "."
}

/// The first faults: one of each kind before a second one of any kind.
fn first_faults(model: &Model<'_>) -> Markup {
    let causes = by_cause(&model.faults);
    let kinds = causes.chunk_by(|a, b| a.fault.code == b.fault.code);
    let mut first: Vec<_> = kinds.flat_map(|kind| kind.iter().enumerate().take(MAX_FAULTS)).collect();
    first.sort();
    first.truncate(MAX_FAULTS);
    first.sort_by_key(|(_, each)| *each);

    html! {
        @if !first.is_empty() {
            ul {
                @for (_, each) in &first {
                    li {
                        strong { (object_link(&each.fault)) } ": " (each.fault.message) (seen_on(&each.nodes))
                        ". " a href=(Page::Faults) { "Remedy" }
                    }
                }
                @if causes.len() > first.len() {
                    li { a href=(Page::Faults) { (counted(causes.len() - first.len(), "more fault", "more faults")) } }
                }
            }
        }
    }
}
