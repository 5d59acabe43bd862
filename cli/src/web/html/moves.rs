//! The moves on a time line, and the steps of one move.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_speaker::admin::Move;
use ferrolb_speaker::node::MoveCause;
use jiff::Timestamp;
use maud::{Html, html};

use super::parts::{clock, duration, node_link, panel, properties, service_link, table};
use super::tables::move_table;
use crate::moves::{GAP_DEFINITION, gap};
use crate::output::counted;
use crate::web::model::Model;
use crate::web::page::Page;

/// Lengths of the time line in seconds; the shortest one that holds all moves is drawn.
const SPANS: [i64; 5] = [600, 3600, 6 * 3600, 24 * 3600, 7 * 24 * 3600];
/// Number of places on the time line.
const SLOTS: i64 = 96;

pub(super) fn all_moves(model: &Model<'_>) -> Html {
    html! {
        p { (GAP_DEFINITION) " An address that is handed over has no gap." }
        (panel("Moves", &html! { (timeline(model)) (move_table(model, &|_| true)) }))
    }
}

pub(super) fn timeline(model: &Model<'_>) -> Html {
    let Some(oldest) = model.moves.last() else { return html! {} };
    let age = model.time.as_second() - oldest.first_frame.as_second();
    let [.., longest] = SPANS;
    let span = SPANS.into_iter().find(|span| *span > age).unwrap_or(longest);

    let slot = |time: Timestamp| time.as_second() * SLOTS / span;
    let mut slots: BTreeMap<i64, Vec<&Move>> = BTreeMap::new();
    for moved in &model.moves {
        // The clock of a node may be ahead of this machine's.
        slots.entry(SLOTS - (slot(model.time) - slot(moved.first_frame)).max(0)).or_default().push(moved);
    }

    html! {
        svg .timeline role="img" aria-label="The moves of the table on a time line" {
            line x1="2%" x2="98%" y1="22" y2="22" {}
            text .note x="2%" y="36" { "−" (duration(Duration::from_secs(span.unsigned_abs()))) }
            text .note x="50%" y="36" text-anchor="middle" { "tall: crash, short: other causes" }
            text .note x="98%" y="36" text-anchor="end" { "now" }
            @for (slot, moves) in slots.range(0..) {
                @let is_crash = moves.iter().any(|moved| moved.cause == MoveCause::Crash);
                @let x = format!("{}%", slot + 2);
                line .mark .down[is_crash] x1=(x) x2=(x) y1=(if is_crash { 2 } else { 13 }) y2="22" {
                    title {
                        @if let Some(newest) = moves.first() { (clock(newest.first_frame, model.time)) ": " }
                        (counted(moves.len(), "move", "moves"))
                    }
                }
            }
        }
    }
}

pub(super) fn one_move(model: &Model<'_>, node: &str, id: u64, address: IpAddr) -> Html {
    let Some(moved) =
        model.moves.iter().find(|moved| (moved.to.as_str(), moved.id, moved.address) == (node, id, address))
    else {
        return html! { p { "No journal has this move. " a href=(Page::Moves) { "List the moves." } } };
    };
    let Move { from, to, .. } = moved;

    let facts = [
        ("Services", html! { @for service in &moved.services { (service_link(service)) " " } }),
        ("From", html! { (node_link(from)) ", " (moved.cause.clause()) }),
        ("To", node_link(to)),
        ("Cause", html! { (moved.cause.name()) }),
        ("Epoch", html! { (moved.epoch) }),
        ("Gap", html! { strong { (gap(moved)) } @if moved.gap_seconds.is_some() { ". " (GAP_DEFINITION) } }),
    ];

    let mut steps = Vec::new();
    steps.extend(moved.last_contact.map(|time| (time, format!("Last contact with {from}"))));
    steps.extend(moved.down.map(|time| (time, format!("{from} is declared down"))));
    steps.extend(moved.vacated.map(|time| (time, "No node can take the address over".to_owned())));
    steps.push((moved.claim, format!("{to} claims the address")));
    steps.push((moved.first_frame, format!("{to} sends the first frame")));

    steps.sort_by_key(|(time, _)| *time);
    let begin = steps.first().map_or(moved.claim, |(time, _)| *time);
    let after = |time: Timestamp| time.duration_since(begin).as_millis_f64();
    let steps = table(&["Step", "Time", "After", "Progress"], steps, |(time, step)| {
        html! {
            tr {
                td { (step) }
                td { (time.strftime("%F %T%.3f")) }
                td { (format!("{:.1} ms", after(time))) }
                td .text { progress aria-label=(step) value=(after(time)) max=(after(moved.first_frame)) {} }
            }
        }
    });
    html! { (panel("Move", &properties(&facts))) (panel("Steps", &steps)) }
}
