//! The verdict on a change of the configuration, and the limits of a review.

use ferrolb_config::{Class, Problem};
use ferrolb_text::{LONGEST_MESSAGE, excerpt};
use serde_json::Value;

/// Maximum number of entries in all lists of an object. Any client can send a review, and each invalid entry costs a message.
pub(super) const ENTRIES_MAX: usize = 4_000;
/// Maximum number of problems in a response.
const PROBLEMS_MAX: usize = 50;

/// Result of the admission of a change.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// Reason to deny the change; `None`: it is allowed.
    pub(super) denial: Option<String>,
    /// Warnings for the client.
    pub(super) warnings: Vec<String>,
}

/// Number of entries of all lists in a value.
pub(super) fn entries(value: &Value) -> usize {
    match value {
        Value::Array(list) => list.len() + list.iter().map(entries).sum::<usize>(),
        Value::Object(fields) => fields.values().map(entries).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn sentence(problem: &Problem) -> String {
    excerpt(&problem.to_string(), LONGEST_MESSAGE).into_owned()
}

impl From<&[Problem]> for Verdict {
    fn from(problems: &[Problem]) -> Self {
        let (errors, warnings): (Vec<&Problem>, Vec<&Problem>) =
            problems.iter().partition(|problem| problem.class == Class::Invalid);
        let sentences = |problems: Vec<&Problem>| {
            let more = problems.len().saturating_sub(PROBLEMS_MAX);
            let more = (more > 0).then(|| format!("and {more} more like these"));
            problems.into_iter().take(PROBLEMS_MAX).map(sentence).chain(more).collect::<Vec<_>>()
        };
        let denial = (!errors.is_empty()).then(|| sentences(errors).join("\n"));
        Self { denial, warnings: sentences(warnings) }
    }
}
