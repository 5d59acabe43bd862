//! Small parts that all pages use.

use std::time::Duration;

use jiff::Timestamp;
use maud::{Html, html};

use crate::speakers::ExecError;
use crate::web::model::{Health, Node};
use crate::web::page::Page;

/// Maximum number of rows of a table.
pub(super) const MAX_ROWS: usize = 200;

impl Health {
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Degraded => "degraded",
            Self::Unknown => "unknown",
            Self::Up => "up",
        }
    }

    /// The sign that goes with the colour.
    pub(super) const fn symbol(self) -> &'static str {
        match self {
            Self::Down => "✕",
            Self::Degraded => "▲",
            Self::Unknown => "?",
            Self::Up => "✓",
        }
    }
}

pub(super) fn badge(health: Health, text: &str) -> Html {
    html! { span .badge .(health.class()) { span aria-hidden="true" { (health.symbol()) " " } (text) } }
}

/// The state of a node, with the age of stale data.
pub(super) fn node_state(node: &Node<'_>) -> String {
    match node.age {
        Some(age) => format!("{}, data {} old", node.state, duration(age)),
        None => node.state.to_owned(),
    }
}

pub(super) fn node_link(name: &str) -> Html {
    html! { a href=(Page::Node(name.to_owned())) { (name) } }
}

pub(super) fn service_link(name: &str) -> Html {
    html! { a href=(Page::Service(name.to_owned())) { @for part in name.split_inclusive('/') { (part) wbr; } } }
}

/// A text of the manual, in which backticks enclose code.
pub(super) fn with_code(text: &str) -> Html {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// A box with a heading, whose content scrolls. Its identifier lets the script keep focus and scroll position.
pub(super) fn panel(heading: &str, content: &Html) -> Html {
    html! {
        section id=(heading.to_lowercase().replace(' ', "-")) {
            h2 { (heading) }
            div .scroll tabindex="0" role="group" aria-label=(heading) { (content) }
        }
    }
}

/// A table of the first [`MAX_ROWS`] items; `row` returns a `tr`.
pub(super) fn table<T>(headings: &[&str], items: impl IntoIterator<Item = T>, row: impl Fn(T) -> Html) -> Html {
    let mut items = items.into_iter();
    let rows: Vec<Html> = items.by_ref().take(MAX_ROWS).map(row).collect();
    frame(headings, &rows, items.count())
}

fn frame(headings: &[&str], rows: &[Html], more: usize) -> Html {
    html! {
        @if more > 0 { p .note { "The first " (MAX_ROWS) " of " (MAX_ROWS + more) " are shown." } }
        @if rows.is_empty() {
            p .note { "None." }
        } @else {
            table {
                thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
                tbody { @for row in rows { (row) } }
            }
        }
    }
}

/// A list of names and values.
pub(super) fn properties(pairs: &[(&str, Html)]) -> Html {
    html! { dl { @for (name, value) in pairs { dt { (name) } dd { (value) } } } }
}

/// The view of an answer, or the reason why there is none.
pub(super) fn answered<T>(answer: &Result<T, ExecError>, view: impl FnOnce(&T) -> Html) -> Html {
    match answer {
        Ok(answer) => view(answer),
        Err(error) => html! { p { (badge(Health::Unknown, error.message())) } },
    }
}

/// A time of day, with its date unless that is the date of `now`.
pub(super) fn clock(time: Timestamp, now: Timestamp) -> String {
    const DAY: i64 = 24 * 60 * 60;
    let is_today = time.as_second() / DAY == now.as_second() / DAY;
    time.strftime(if is_today { "%T" } else { "%F %T" }).to_string()
}

pub(super) fn duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
