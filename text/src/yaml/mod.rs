//! Documents of YAML and JSON, from files and from texts in objects.
//!
//! A text is parsed twice. The first pass checks the `limits` without building values, and the `reader` then builds one part at a time.

mod error;
mod events;
mod limits;
mod reader;

use std::mem;
use std::path::Path;

use serde_json::Value;
use serde_json::map::Entry;

pub use self::error::YamlError;
use self::error::indentation_error;
use self::reader::Reader;
use crate::Confusable;

/// Maximum number of objects in one text or directory. In a text, documents and the entries of lists in them count.
pub const MAX_OBJECTS: usize = 50_000;
/// Maximum number of keys and values in one object, with aliases written out. An API server stores at most 1.5 MiB of an object, which is
/// about half as many.
pub const MAX_VALUES: usize = 250_000;
/// Maximum nesting depth of lists and mappings.
const MAX_DEPTH: usize = 128;

/// The key of YAML 1.1 that includes other mappings. Helm and kubectl know it.
const MERGE_KEY: &str = "<<";

/// Extensions of the names of files with YAML or JSON.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// A document, or a part of one that is a long list: a sequence, or a `List` of Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// Number of the document, from 0.
    pub document: usize,
    /// Number of the items of the list that came before this part.
    pub item: usize,
    /// The document; of a long list, a list of the same form with some of its items.
    pub value: Value,
}

/// The documents of a text, one after the other; a long list comes in several parts. The caller must stop at the first error.
pub fn parts(text: &str) -> impl Iterator<Item = Result<Part, YamlError>> {
    // A ConfigMap that was made from a file still has the byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let (reader, refusal) = match limits::check(text) {
        Ok(long_lists) => (Some(Reader::new(text, long_lists)), None),
        Err(error) => (None, Some(Err(error))),
    };

    let is_ascii = text.is_ascii();
    let may_merge = text.contains(MERGE_KEY);
    reader.into_iter().flatten().chain(refusal).map(move |part| {
        let mut part = part?;
        if may_merge {
            merge(&mut part.value);
        }
        if !is_ascii && let Some(key) = invisible_key(&part.value) {
            return Err(indentation_error(text, key));
        }
        Ok(part)
    })
}

/// The values of the [`parts`] of a text.
pub fn documents(text: &str) -> impl Iterator<Item = Result<Value, YamlError>> {
    parts(text).map(|part| Ok(part?.value))
}

/// Replaces each [`MERGE_KEY`] by the entries of its mappings. A mapping's own keys win, then those of the first that it includes.
fn merge(value: &mut Value) {
    if let Value::Array(list) = value {
        list.iter_mut().for_each(merge);
    }
    let Value::Object(map) = value else { return };
    map.values_mut().for_each(merge);

    let Entry::Occupied(mut entry) = map.entry(MERGE_KEY) else { return };
    let included = match entry.get_mut() {
        Value::Array(list) if list.iter().all(Value::is_object) => mem::take(list),
        single @ Value::Object(_) => vec![single.take()],
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => return,
    };
    entry.remove();

    for other in included {
        let Value::Object(other) = other else { continue };
        for (key, value) in other {
            map.entry(key).or_insert(value);
        }
    }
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
/// The text is not valid YAML, has several documents, or is a long list.
pub fn document(text: &str) -> Result<Value, YamlError> {
    let mut parts = parts(text);
    let first = parts.next().transpose()?.map_or_default(|part| part.value);
    match parts.next().transpose()? {
        Some(next) if next.document == 0 => Err(YamlError("is a long list; it must be a mapping".to_owned())),
        Some(next) if !next.value.is_null() => {
            Err(YamlError("has several documents; keep only one, without ---".to_owned()))
        }
        Some(_) | None => Ok(first),
    }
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
    fn merge_keys_include_other_mappings() {
        let text = "- &a {x: 1, y: 1}\n- &b {<<: *a, y: 2}\n- {<<: [*b, *a, {z: 3}]}\n- {<<: text}";
        let merged = serde_json::json!([{"x": 1, "y": 1}, {"x": 1, "y": 2}, {"x": 1, "y": 2, "z": 3}, {"<<": "text"}]);
        assert_eq!(document(text).unwrap(), merged);
    }

    #[test]
    fn text_of_users_stays_as_it_is() {
        let text = "# 10–20\na: “10–20”\nb: |\n  \u{a0}y\n  \tx\n";
        assert_eq!(document(text).unwrap(), serde_json::json!({"a": "“10–20”", "b": "\u{a0}y\n\tx\n"}));
        assert!(!refused("# 10–20\na: [\n").contains("U+"), "{}", refused("# 10–20\na: [\n"));
    }

    #[test]
    fn stored_text_keeps_its_value() {
        for text in ["12e3456", "0X1F", "010", "1_000", "yes", "off", "65000:100", "12:30", "2024-01-02"] {
            assert_eq!(document(&format!("a: {text}")).unwrap()["a"], text);
        }
        // Parsers of YAML 1.2 refuse these, or read other values.
        for (text, value) in [
            ("a: |\n  no final line break", "no final line break"),
            ("a: '{\n  \"b\": 1\n}'\n", "{ \"b\": 1 }"),
            ("a: \"b\"#comment\n", "b"),
            ("a: 'b\u{2028}  c'\n", "b\u{2028}c"),
        ] {
            assert_eq!(document(text).unwrap()["a"], value);
            let after_long_list = format!("{}---\n{text}", "- {a: 1}\n".repeat(40_000));
            assert_eq!(documents(&after_long_list).last().unwrap().unwrap()["a"], value);
        }
        assert_eq!(document("a: [\n\t1\n]\n").unwrap(), serde_json::json!({"a": [1]}));
    }

    #[test]
    fn no_error_shows_a_value() {
        let long_list = "- {a: 1}\n".repeat(30_000);
        for value in ["7777777777777777777777", "-7777777777777777777777", "@777", "*777", "!777", "'777", "777: a"] {
            for before in ["", &long_list] {
                let message = refused(&format!("{before}- password: {value}\n"));
                assert!(!message.contains("777") && !message.contains('@'), "{message}");
            }
        }
        let message = refused("a: 1\npassword: !!int hunter2\n");
        assert!(message.contains("tag (!!) at line 2") && !message.contains("hunter"), "{message}");
        let message = refused("a: 1\npassword: !hunter2\n");
        assert!(
            message.contains("tags (!)") && message.ends_with("line 2") && !message.contains("hunter"),
            "{message}"
        );
    }

    #[test]
    fn a_text_beyond_a_limit_is_refused_before_it_is_parsed() {
        let objects = |count| "- {a: {b: 1}}\n".repeat(count);
        for (head, count) in [("", MAX_OBJECTS), ("apiVersion: v1\nkind: List\nitems:\n", MAX_OBJECTS - 1)] {
            assert!(limits::check(&(head.to_owned() + &objects(count))).is_ok());
            assert!(refused(&(head.to_owned() + &objects(count + 1))).contains("more than 50000 objects"));
        }
        assert!(refused(&"---\na: {b: {c: 1}}\n".repeat(MAX_OBJECTS + 1)).contains("more than 50000 objects"));
        for depth in [1_000, 1_000_000] {
            assert!(refused(&"[".repeat(depth)).contains("more than 128 levels"), "{depth}");
        }
        let block: String = (0..1_000).map(|depth| " ".repeat(depth) + "a:\n").collect();
        assert!(refused(&block).contains("more than 128 levels"));
    }

    #[test]
    fn no_shape_of_text_escapes_the_limits() {
        let many = |entry: &str| entry.repeat(MAX_VALUES + 1);
        for (text, cause) in [
            ("- a\n".repeat(MAX_OBJECTS + 1), "more than 50000 objects"),
            ("--- a\n".repeat(MAX_OBJECTS + 1), "more than 50000 objects"),
            (format!("a: [{}]", many("1,")), "more than 250000 keys and values"),
            (format!("items: [[{}]]", many("1,")), "more than 250000 keys and values"),
            (
                format!("items: [{}]", "[1,1,1,1,1,1,1,1,1],".repeat(MAX_VALUES / 10)),
                "more than 250000 keys and values",
            ),
            (format!("a: &a {}\nb: [{}]", "x".repeat(4_000), "*a,".repeat(1_000)), "aliases"),
            (format!("a: &a [{}]\nb: [{}]", "1,".repeat(1_000), "*a,".repeat(1_000)), "aliases"),
            (format!("x: 'a'#b\na: &a {}\nb: [{}]", "x".repeat(20_000), "*a,".repeat(1_000)), "aliases"),
            ("a: &a [*a]".to_owned(), "more than 128 levels"),
            (format!("a: &a {0}{1}\nb: {0}*a{1}", "[".repeat(100), "]".repeat(100)), "more than 128 levels"),
            (format!("a: {}\n```\n", "x".repeat(1 << 20)), "line 2 has a Markdown fence"),
        ] {
            let message = refused(&text);
            assert!(message.contains(cause), "{}: {message}", text.chars().take(40).collect::<String>());
        }
    }

    #[test]
    fn a_long_list_is_read_item_by_item() {
        let items: Vec<String> = (1..5_000).map(|number| format!("- {{a: {number}, b: *shared}}\n")).collect();
        let items = format!("- {{a: 0, b: &shared [c]}}\n{}", items.concat());
        let item = |number: usize| serde_json::json!([{ "a": number, "b": ["c"] }]);
        let list = format!("apiVersion: v1\nitems:\n{items}kind: List\nmetadata: {{}}\n");

        let text = format!("first: 1\n---\n{list}---\n{items}---\nlast: 1\n");
        let mut expected = vec![Part { document: 0, item: 0, value: serde_json::json!({ "first": 1 }) }];
        for number in 0..5_000 {
            let value = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": item(number) });
            expected.push(Part { document: 1, item: number, value });
        }
        expected.extend((0..5_000).map(|number| Part { document: 2, item: number, value: item(number) }));
        expected.push(Part { document: 3, item: 0, value: serde_json::json!({ "last": 1 }) });
        assert!(parts(&text).map(Result::unwrap).eq(expected));

        assert!(refused(&list.repeat(2)).contains("--- between them"));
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
