//! Documents of YAML and JSON, from files and from texts in objects.
//!
//! An error names the character at fault where people do not see it: a tab, a typographic dash, a Markdown fence.

use std::path::Path;

use granit_parser::{ErrorKind, Event, Parser, options};
use serde::Deserialize as _;
use serde_json::Value;
use thiserror::Error;

use crate::Confusable;

/// Maximum number of objects in one text or directory. In a text, documents and the entries of lists in them count.
pub const MAX_OBJECTS: usize = 50_000;
/// Maximum nesting depth of lists and mappings; `serde_yaml` has the same limit.
const MAX_DEPTH: usize = 128;
/// Length in bytes up to which the limits are not checked beforehand: such a text is within them, or the parser refuses it as fast.
const UNCHECKED_SIZE: usize = 16 << 10;

/// Extensions of the names of files with YAML or JSON.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Reason why a text is refused, to be read after the name of its file or field.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct YamlError(String);

/// The documents of a text, one after the other. The caller must stop at the first error.
pub fn documents(text: &str) -> impl Iterator<Item = Result<Value, YamlError>> {
    // A ConfigMap that was made from a file still has the byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let limit_error = if text.len() > UNCHECKED_SIZE { limit_exceeded(text) } else { None };
    let documents = limit_error.is_none().then(|| serde_yaml::Deserializer::from_str(text));
    let is_ascii = text.is_ascii();
    let read = move |document: serde_yaml::Deserializer<'_>| {
        // Through YAML's own value first: it refuses duplicate keys.
        let value = serde_yaml::Value::deserialize(document).and_then(serde_yaml::from_value::<Value>);
        let value = value.map_err(|error| syntax_error(text, &error))?;
        match if is_ascii { None } else { invisible_key(&value) } {
            Some(key) => Err(indentation_error(text, key)),
            None => Ok(value),
        }
    };
    limit_error.map(Err).into_iter().chain(documents.into_iter().flatten().map(read))
}

/// Whether a file has a YAML or JSON extension, as in `pool.yaml` or `POOL.YML`.
pub fn is_named(path: &Path) -> bool {
    path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)))
}

/// Whether a file name has a YAML or JSON extension followed by other text, as in `pool.yaml.txt`, which Windows shows as `pool.yaml`.
pub fn has_misplaced_extension(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let mut parts = name.split('.').skip(1).map(|part| part.trim_end_matches(|c: char| !c.is_ascii_alphabetic()));
    !is_named(path) && parts.any(|part| EXTENSIONS.contains(&part))
}

/// The only document of a text; null where it is empty.
///
/// # Errors
/// The text is not valid YAML, or has several documents.
pub fn document(text: &str) -> Result<Value, YamlError> {
    let mut documents = documents(text);
    let first = documents.next().transpose()?.unwrap_or_default();
    match documents.next() {
        None | Some(Ok(Value::Null)) => Ok(first),
        Some(Ok(_)) => Err(YamlError("has several documents; leave one, without ---".to_owned())),
        Some(Err(error)) => Err(error),
    }
}

/// The error for an exceeded limit, found without building values: `serde_yaml` takes a hundred times the memory of a text, and time that
/// grows with the square of the depth.
fn limit_exceeded(text: &str) -> Option<YamlError> {
    let options = options! { flow_nesting_limit: MAX_DEPTH, block_nesting_limit: MAX_DEPTH, emit_comments: false };
    // An object is a document, or an entry of a list at most one level below it: `items`, or a list of Helm values.
    let (mut objects, mut depth, mut list) = (0_usize, 0_usize, 0_usize);
    for event in Parser::new_from_str_with_options(text, options) {
        match event {
            Ok((Event::MappingStart(..), _)) => {
                depth += 1;
                objects += usize::from(depth == list + 1);
            }
            Ok((Event::SequenceStart(..), _)) => {
                depth += 1;
                list = if depth <= 2 { depth } else { list };
            }
            Ok((Event::SequenceEnd | Event::MappingEnd, _)) => {
                depth = depth.saturating_sub(1);
                list = if depth < list { 0 } else { list };
            }
            Ok(_) => {}
            Err(error) if *error.kind() == ErrorKind::RecursionLimitExceeded => {
                return Some(too_deep(error.marker().line()));
            }
            // `serde_yaml` reports the syntax error with its cause later.
            Err(_) => return None,
        }
        if objects > MAX_OBJECTS {
            return Some(YamlError(format!("has more than {MAX_OBJECTS} objects; split it into several files")));
        }
    }
    None
}

fn too_deep(line: usize) -> YamlError {
    YamlError(format!("has more than {MAX_DEPTH} levels of nested lists and mappings at line {line}"))
}

/// The error of a key that begins with what looks like indentation.
fn indentation_error(text: &str, key: &str) -> YamlError {
    let line = text.lines().position(|line| line.contains(key)).unwrap_or_default() + 1;
    let cause = Confusable::first_in(key).map(|found| found.to_string()).unwrap_or_default();
    YamlError(format!("is not valid YAML: line {line} has {cause}"))
}

fn syntax_error(text: &str, error: &serde_yaml::Error) -> YamlError {
    let line = error.location().map_or(1, |location| location.line());
    let message = error.to_string();
    if message.starts_with("recursion limit exceeded") {
        return too_deep(line);
    }
    if message.starts_with(r#"duplicate entry with key "apiVersion""#) {
        return YamlError(format!("is not valid YAML: two objects need a line with --- between them ({message})"));
    }
    // The parser notices some faulty characters only several lines later.
    let before: Vec<&str> = text.lines().take(line).collect();
    let mut document = before.iter().enumerate().rev().take_while(|(index, text)| index + 2 >= line || **text != "---");
    let cause = document.find_map(|(index, text)| Some((index + 1, hidden_fault(text)?)));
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

/// A key that begins with a character which looks like indentation or the hyphen of a list, but is plain text to YAML.
fn invisible_key(value: &Value) -> Option<&str> {
    let is_invisible = |key: &&String| {
        let first = key.trim_start_matches(['-', ' ']).chars().next();
        first.and_then(Confusable::of).is_some_and(Confusable::is_structure)
    };
    match value {
        Value::Object(map) => {
            map.keys().find(is_invisible).map(String::as_str).or_else(|| map.values().find_map(invisible_key))
        }
        Value::Array(list) => list.iter().find_map(invisible_key),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn refused(text: &str) -> String {
        documents(text).find_map(Result::err).unwrap_or_else(|| panic!("{text} is read")).to_string()
    }

    #[test]
    fn documents_are_read_one_after_the_other() {
        let all: Vec<Value> = documents("\u{feff}a: 1\n---\n---\n[b]\n").map(Result::unwrap).collect();
        assert_eq!(all, [serde_json::json!({"a": 1}), Value::Null, serde_json::json!(["b"])]);
        assert_eq!(document("").unwrap(), Value::Null);
        assert!(document("a: 1\n---\nb: 1\n").unwrap_err().to_string().contains("several documents"));
        assert!(refused("a: 1\na: 2\n").contains("duplicate entry"));
        assert!(refused("apiVersion: v1\nkind: A\napiVersion: v1\n").contains("--- between them"));
    }

    #[test]
    fn characters_that_people_do_not_see_are_named_with_their_line() {
        for (text, line, cause) in [
            ("spec:\n  addresses:\n\t- 192.0.2.1/32\n", 3, "a tab"),
            ("spec:\n-\ta: 1\n  b: 1\n", 2, "a tab"),
            ("```yaml\na: 1\n```\n", 1, "a Markdown fence"),
            ("cat <<EOF | kubectl apply -f -\na: 1\nEOF\n", 1, "a part of a shell command"),
            ("a: 1\nEOF\n", 2, "a part of a shell command"),
            ("a: 1\n```\n", 2, "a Markdown fence"),
            ("{\n  // text\n  \"a\": 1}\n", 2, "a comment that YAML does not support"),
            ("a: 1\nspec:\n\u{a0}\u{a0}type: LoadBalancer\n", 3, "U+00A0, no-break space"),
            ("metadata:\n  name:\u{a0}lan\n  namespace: lb\n", 2, "U+00A0, no-break space"),
            ("metadata：\n  name: lan\n", 1, "U+FF1A, full-width character"),
            ("a: “b” c: d\n", 1, "U+201C"),
            ("a: 1\n\u{200b}b: 1\n", 2, "U+200B, zero width space"),
            ("ports:\n— port: 80\n", 2, "U+2014, em dash"),
            ("ports:\n-\u{a0}port: 80\n", 2, "U+00A0, no-break space"),
        ] {
            let message = refused(text);
            assert!(message.contains(&format!("line {line} has {cause}")), "{text}: {message}");
        }
    }

    #[test]
    fn text_of_users_stays_as_it_is() {
        let text = "# 10–20\na: “10–20”\nb: |\n  \u{a0}y\n  \tx\n";
        assert_eq!(document(text).unwrap(), serde_json::json!({"a": "“10–20”", "b": "\u{a0}y\n\tx\n"}));
        assert!(!refused("# 10–20\na: [\n").contains("U+"), "{}", refused("# 10–20\na: [\n"));
    }

    #[test]
    fn a_text_beyond_a_limit_is_refused_before_it_is_parsed() {
        let objects = |count| "- {a: {b: 1}}\n".repeat(count);
        for (head, count) in [("", MAX_OBJECTS), ("items:\n", MAX_OBJECTS - 1)] {
            assert_eq!(limit_exceeded(&(head.to_owned() + &objects(count))), None);
            assert!(refused(&(head.to_owned() + &objects(count + 1))).contains("more than 50000 objects"));
        }
        assert!(refused(&"---\na: {b: {c: 1}}\n".repeat(MAX_OBJECTS + 1)).contains("more than 50000 objects"));
        for depth in [1_000, 1_000_000] {
            assert!(refused(&"[".repeat(depth)).contains("more than 128 levels"), "{depth}");
        }
        let block: String = (0..1_000).map(|depth| " ".repeat(depth) + "a:\n").collect();
        assert!(refused(&block).contains("more than 128 levels"));
    }

    proptest! {
        #[test]
        fn arbitrary_text_never_panics(text in "([a-z]: ?|[-{}\\[\\]`\t\n \u{a0}–#&*!|>'\"]|.){0,60}") {
            for read in documents(&text) {
                if read.is_err() {
                    break;
                }
            }
        }
    }
}
