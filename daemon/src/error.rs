//! Formatting of errors, and messages on stderr.

use std::error::Error;

use crate::logging;

/// Formats an error and its chain of sources, separated by colons.
pub fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        let inner_text = inner.to_string();
        // An error that is `#[error(transparent)]` has the text of its cause.
        if !text.ends_with(&inner_text) {
            text.push_str(": ");
            text.push_str(&inner_text);
        }
        cause = inner.source();
    }
    text
}

/// Prints on stderr the error with which the program `name` fails, and a line for each detail.
pub fn print_error(name: &str, error: &dyn Error, details: impl IntoIterator<Item = String>) {
    let mut text = format!("{name}: {}", error_chain(error));
    for detail in details {
        text.push_str("\n  ");
        text.push_str(&detail);
    }
    text.push('\n');
    logging::print(&text);
}

/// Prints remarks on stderr, one per line.
pub fn print_remarks(remarks: impl IntoIterator<Item = String>) {
    let text: String = remarks.into_iter().map(|remark| remark + "\n").collect();
    logging::print(&text);
}
