//! Errors of texts. An error names the character at fault where people do not see it: a tab, a typographic dash, a Markdown fence.

use thiserror::Error;

use super::MAX_DEPTH;
use crate::Confusable;

/// Reason why a text is refused, to be read after the name of its file or field.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct YamlError(pub(super) String);

pub(super) fn too_deep(line: usize) -> YamlError {
    YamlError(format!("has more than {MAX_DEPTH} levels of nested lists and mappings at line {line}"))
}

/// The error of a key that begins with what looks like indentation.
pub(super) fn indentation_error(text: &str, key: &str) -> YamlError {
    let line = text.lines().position(|line| line.contains(key)).unwrap_or_default() + 1;
    let cause = Confusable::first_in(key).map_or_default(|found| found.to_string());
    YamlError(format!("is not valid YAML: line {line} has {cause}"))
}

pub(super) fn duplicate_key(key: &str, line: usize) -> YamlError {
    invalid("", line, &format!("duplicate entry with key {key:?} at line {line}"))
}

/// The error of a text that is refused at `line` with `message`.
pub(super) fn invalid(text: &str, line: usize, message: &str) -> YamlError {
    if message.starts_with(r#"duplicate entry with key "apiVersion""#) {
        return YamlError(format!("is not valid YAML: two objects need a line with --- between them ({message})"));
    }

    // The parser notices some faulty characters only several lines later.
    let mut cause = None;
    for (number, content) in (1..=line).zip(text.lines()) {
        if content == "---" && number + 1 < line {
            cause = None;
        } else if let Some(fault) = hidden_fault(content) {
            cause = Some((number, fault));
        }
    }
    YamlError(match cause {
        Some((line, cause)) => format!("is not valid YAML: line {line} has {cause} ({message})"),
        None => format!("is not valid YAML: {message}"),
    })
}

/// A fault in a line that people easily overlook, and its remedy.
fn hidden_fault(line: &str) -> Option<String> {
    if line.trim_start().starts_with("```") {
        return Some("a Markdown fence (```): delete the line".to_owned());
    }
    if line.trim_start().starts_with("//") {
        return Some("a comment that YAML does not support (//): write #".to_owned());
    }
    if line.trim_end() == "EOF" || ["$ ", "cat ", "kubectl "].iter().any(|start| line.starts_with(start)) {
        return Some("a part of a shell command: delete the line".to_owned());
    }
    if line.chars().take_while(|c| " \t-".contains(*c)).any(|c| c == '\t') {
        return Some("a tab before its text: write spaces".to_owned());
    }
    let code = line.split_once(" #").map_or(line, |(code, _comment)| code);
    Confusable::first_in(code).filter(|_| !code.starts_with('#')).map(|found| found.to_string())
}
