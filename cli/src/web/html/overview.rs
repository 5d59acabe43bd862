//! The first page: summary, faults, topology, addresses and moves.

use maud::{Html, html};

use super::parts::panel;
use super::tables::{address_table, fault_table, move_table, object_link, remark_panel};
use super::{headline, matrix, moves, topology};
use crate::fault_view::{by_cause, seen_on};
use crate::output::counted;
use crate::web::model::Model;
use crate::web::page::Page;

/// Maximum number of faults below the summary.
const MAX_FAULTS: usize = 4;
/// Maximum number of nodes that are drawn with lines.
const MAX_DRAWN_NODES: usize = 40;

pub(super) fn view(model: &Model<'_>) -> Html {
    let health = headline::health(model);
    let picture = if model.nodes.len() > MAX_DRAWN_NODES { matrix::grid(model) } else { topology::drawing(model) };

    html! {
        div #summary .(health.class()) {
            h1 aria-live="polite" {
                span .badge .(health.class()) {
                    span aria-hidden="true" { (health.symbol()) " " }
                    @if model.faults.is_empty() { (model.coverage.no_faults()) } @else { (counted(model.fault_rows, "fault.", "faults.")) }
                }
                " " (headline::summary(model))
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
pub(super) fn all_faults(model: &Model<'_>) -> Html {
    html! {
        @if model.faults.is_empty() { p { (model.coverage.no_faults()) } }
        @for first in model.faults.chunk_by(|a, b| a.fault.code == b.fault.code).filter_map(<[_]>::first) {
            (panel(&first.fault.code.to_string(), &fault_table(model, &|each| each.fault.code == first.fault.code)))
        }
        (remark_panel(model, &|_| true))
    }
}

/// The first faults: one of each kind before a second one of any kind.
fn first_faults(model: &Model<'_>) -> Html {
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
