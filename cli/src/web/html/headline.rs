//! The headline of the first page: the state of the cluster in one line.

use std::collections::BTreeMap;

use ferrolb_speaker::admin::{FaultCode, Move};
use ferrolb_speaker::node::MoveCause;
use jiff::SignedDuration;
use maud::{Html, html};

use super::parts::clock;
use super::search;
use crate::fault_view::by_cause;
use crate::moves::gap;
use crate::output::counted;
use crate::web::model::{Health, Model, Router};
use crate::web::page::Page;

/// The causes of moves that clients may have noticed.
const FAILURES: [MoveCause; 3] = [MoveCause::Crash, MoveCause::Impaired, MoveCause::Ineligible];
/// Time within which the moves from one node belong to one failover.
const FAILOVER_TIME: SignedDuration = SignedDuration::from_secs(10);

pub(super) fn health(model: &Model<'_>) -> Health {
    if !model.has_ready_speaker() || model.addresses.iter().any(|address| address.health == Health::Down) {
        Health::Down
    } else if !model.faults.is_empty() || !model.unannounced.addresses.is_empty() {
        Health::Degraded
    } else {
        model.addresses.iter().find(|address| !address.is_left_out).map_or(Health::Up, |worst| worst.health)
    }
}

pub(super) fn summary(model: &Model<'_>) -> Html {
    if !model.has_ready_speaker() {
        return html! { "No ready speaker answers." };
    }

    // An address that Services share counts once, with the health of its best Service.
    let mut served = BTreeMap::new();
    for address in model.addresses.iter().filter(|address| !address.is_left_out) {
        if !model.unannounced.addresses.contains(&address.ip) {
            served.insert(address.ip, address.health);
        }
    }
    let with = |health| served.values().filter(|it| **it == health).count();

    let mut parts = Vec::new();
    for (health, text) in [(Health::Down, "without a living pod"), (Health::Unknown, "in an unknown state")] {
        if let count @ 1.. = with(health) {
            parts.push(format!("{} {text}", counted(count, "address is", "addresses are")));
        }
    }
    if let count @ 1.. = with(Health::Degraded) {
        parts.push(format!("clients of {} may fail", counted(count, "address", "addresses")));
    }
    if !model.remarks.is_empty() {
        parts.push(counted(by_cause(&model.remarks).len(), "remark", "remarks"));
    }
    if let count @ 1.. = model.faults.iter().filter(|each| each.fault.code == FaultCode::Pending).count() {
        parts.push(counted(count, "Service has no address", "Services have no address"));
    }
    parts.extend(sessions(model));
    parts.extend(last_move(model));

    html! {
        @if let Some(sentence) = model.unannounced.sentence() {
            a href=(Page::Search(search::UNANNOUNCED.to_owned())) { (sentence) }
        } @else {
            (announced(model, served.len(), with(Health::Up) + with(Health::Degraded)))
        }
        @for part in parts { "; " (part) }
        "."
    }
}

/// The number of addresses that are known to be announced, of `all` that the speakers should announce.
fn announced(model: &Model<'_>, all: usize, count: usize) -> String {
    match all {
        0 if model.addresses.is_empty() => "No Service has an address".to_owned(),
        0 => "Another program announces all addresses".to_owned(),
        _ if count < all => format!("{count} of {} served", counted(all, "address is", "addresses are")),
        1 => "The address is announced".to_owned(),
        2 => "Both addresses are announced".to_owned(),
        _ => format!("All {all} addresses are announced"),
    }
}

fn sessions(model: &Model<'_>) -> Option<String> {
    let all = model.sessions().count();
    if all == 0 {
        return None;
    }

    let established: usize = model.routers.iter().map(Router::established).sum();
    let mut parts = vec![format!("{established} of {all} sessions up")];
    if let count @ 1.. = model.sessions().filter(|session| session.health == Health::Unknown).count() {
        parts.push(format!("{count} unknown"));
    }
    if let count @ 1.. = model.nodes_without_answer().count() {
        parts.push(format!("those of {} unknown", counted(count, "more node", "more nodes")));
    }
    Some(parts.join(", "))
}

/// The last failover with its longest gap, which later planned moves do not hide; without one, the last planned move.
fn last_move(model: &Model<'_>) -> Option<String> {
    let Some(last) = model.moves.iter().find(|moved| FAILURES.contains(&moved.cause)) else {
        // In a conflict, the address usually stays with its owner.
        let last = model.moves.iter().find(|moved| moved.cause != MoveCause::Conflict)?;
        return Some(format!("last move {} ({})", clock(last.first_frame, model.time), last.cause.name()));
    };

    let is_part = |moved: &Move| {
        (&moved.from, moved.cause) == (&last.from, last.cause)
            && last.first_frame.duration_since(moved.first_frame) < FAILOVER_TIME
    };
    let mut longest = *last;
    for moved in model.moves.iter().filter(|moved| is_part(moved)) {
        if moved.gap_seconds > longest.gap_seconds {
            longest = moved;
        }
    }

    let text = format!("last failover {} ({})", clock(longest.first_frame, model.time), longest.cause.name());
    Some(if longest.gap_seconds.is_some() { format!("{text}, {}", gap(longest)) } else { text })
}
