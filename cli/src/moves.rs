//! `ferrolb moves`: the layer 2 addresses that speakers have taken over, with the cause and the gap of each move.

use ferrolb_speaker::admin::{Move, Request};
use ferrolb_speaker::node::MoveCause;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::earlier_moves;
use crate::output::{Failure, Printer, list_cell, remark, table};
use crate::speakers::{Answers, Speakers};

/// The meaning of a gap.
pub(crate) const GAP_DEFINITION: &str =
    "The gap estimates the time without an owner. After a crash, it begins at the last contact with the failed node.";

/// Prints the journals of all speakers as one table, oldest move first.
///
/// # Errors
/// The API server or a speaker does not answer.
pub fn moves(speakers: Speakers<'_>, printer: Printer) -> Result<(), Failure> {
    let mut answers = speakers.ask(&Request::Moves)?;
    if let Speakers::Cluster(args, _) = speakers {
        match earlier_moves::read(args) {
            Ok(earlier) => add_earlier(&mut answers, &earlier),
            Err(failure) => {
                remark(format_args!("warning: moves from before a speaker's restart are missing: {failure}"));
            }
        }
    }
    answers.print(printer, |answers, _| view(answers))
}

/// Puts the moves that are older than a journal before it.
fn add_earlier(answers: &mut Answers<Value>, earlier: &[Move]) {
    let mut latest = None;
    for answer in &mut answers.all {
        let Ok(Value::Array(journal)) = &mut answer.result else { continue };
        // Events have whole seconds.
        let begin = journal
            .first()
            .and_then(|first| Move::deserialize(first).ok())
            .map_or(i64::MAX, |first| first.first_frame.as_second());
        let older =
            earlier.iter().filter(|moved| moved.to == answer.speaker.node && moved.first_frame.as_second() < begin);
        latest = latest.max(older.clone().map(|moved| moved.first_frame).max());
        journal.splice(..0, older.map(|moved| json!(moved)));
    }
    if let Some(time) = latest {
        remark(format_args!("note: moves up to {time} may come from events, in which a partition looks like a crash"));
    }
}

/// The gap of a move for people.
pub(crate) fn gap(moved: &Move) -> String {
    match (moved.gap_seconds, moved.cause) {
        (Some(seconds), _) => format!("{seconds:.2} s"),
        (
            None,
            MoveCause::Drain | MoveCause::Update | MoveCause::Preference | MoveCause::Balance | MoveCause::Terminating,
        ) => "none".to_owned(),
        (None, _) => "unknown".to_owned(),
    }
}

fn view(answers: &Answers<Vec<Move>>) -> String {
    let mut moves: Vec<&Move> = answers.iter().flat_map(|(_, moves)| moves).collect();
    if moves.is_empty() {
        let target = if answers.cluster { "the speakers that answered since they" } else { "this speaker since it" };
        return format!("No address has moved to {target} started.\n");
    }
    moves.sort_by_key(|moved| (moved.first_frame, moved.address));

    let mut rows = Vec::new();
    for moved in moves {
        rows.push(vec![
            format!("{:.3}", moved.first_frame),
            moved.address.to_string(),
            list_cell(&moved.services),
            moved.from.clone(),
            moved.to.clone(),
            moved.cause.name().to_owned(),
            gap(moved),
        ]);
    }
    table(&["TIME", "ADDRESS", "SERVICES", "FROM", "TO", "CAUSE", "GAP"], &rows) + "\n" + GAP_DEFINITION + "\n"
}
