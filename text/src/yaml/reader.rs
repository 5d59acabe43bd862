//! The values of a text. A long list, such as `kubectl get -o yaml` prints, is read one item at a time.

use std::collections::HashMap;

use serde_json::{Map, Value, json};

use super::Part;
use super::error::{YamlError, duplicate_key};
use super::events::{Anchor, Event, Parser, Properties, Scalar};
use super::limits::{LongList, LongLists};

/// The prefix that `!!` stands for, and the tags with it whose values are no text.
const CORE_TAG: &str = "tag:yaml.org,2002:";
const TYPE_TAGS: [&str; 4] = ["null", "bool", "int", "float"];

/// Iterator over the parts of a text that is within the limits.
pub(super) struct Reader<'t> {
    parser: Parser<'t>,
    long_lists: LongLists,
    /// Number of the documents that have begun.
    documents: usize,
    /// The long list that is being read, and the number of its next item.
    list: Option<(LongList, usize)>,
    anchors: HashMap<Anchor, Value>,
}

// === impl Reader ===

impl<'t> Reader<'t> {
    pub(super) fn new(text: &'t str, long_lists: LongLists) -> Self {
        Self { parser: Parser::new(text), long_lists, documents: 0, list: None, anchors: HashMap::new() }
    }

    fn part(&mut self) -> Result<Option<Part>, YamlError> {
        loop {
            if let Some(item) = self.item()? {
                return Ok(Some(item));
            }

            let event = self.parser.event()?;
            if event == Event::StreamEnd {
                return Ok(None);
            }
            // This also skips what follows the items of a list.
            if event != Event::DocumentStart {
                continue;
            }
            let document = self.documents;
            self.documents += 1;
            self.anchors.clear();

            let root = self.parser.event()?;
            let Some(list) = self.long_lists.remove(&document) else {
                return Ok(Some(Part { document, item: 0, value: self.value(root)? }));
            };
            if list != LongList::Sequence {
                self.skip_to_items()?;
            }
            self.list = Some((list, 0));
        }
    }

    /// The next item of a long list, as a list of the same form.
    fn item(&mut self) -> Result<Option<Part>, YamlError> {
        let Some((list, item)) = self.list.take() else { return Ok(None) };
        let event = self.parser.event()?;
        if event == Event::CollectionEnd {
            return Ok(None);
        }

        let items = Value::Array(vec![self.value(event)?]);
        let value = match &list {
            LongList::Sequence => items,
            LongList::Items { api_version, kind } => Value::Object(Map::from_iter([
                ("apiVersion".to_owned(), json!(api_version)),
                ("kind".to_owned(), json!(kind)),
                ("items".to_owned(), items),
            ])),
        };
        self.list = Some((list, item + 1));
        Ok(Some(Part { document: self.documents - 1, item, value }))
    }

    fn skip_to_items(&mut self) -> Result<(), YamlError> {
        loop {
            let event = self.parser.event()?;
            let key = self.key(event)?;
            let event = self.parser.event()?;
            if key == "items" {
                return Ok(());
            }
            // Read for its anchors.
            self.value(event)?;
        }
    }

    /// The node that begins with `event`.
    fn value(&mut self, event: Event) -> Result<Value, YamlError> {
        let (value, anchor) = match event {
            Event::Scalar(_, node) | Event::SequenceStart(node) | Event::MappingStart(node) if has_local_tag(&node) => {
                return Err(self.parser.error("tags (!) are not supported; write text in quotes"));
            }
            Event::Scalar(scalar, node) => (self.scalar(scalar, node.tag.as_deref())?, node.anchor),
            Event::SequenceStart(node) => (self.sequence()?, node.anchor),
            Event::MappingStart(node) => (self.mapping()?, node.anchor),
            Event::Alias(anchor) => (self.anchors.get(&anchor).cloned().unwrap_or_default(), None),
            Event::DocumentStart | Event::DocumentEnd | Event::CollectionEnd | Event::StreamEnd => {
                return Err(self.parser.error("a value is missing"));
            }
        };
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, value.clone());
        }
        Ok(value)
    }

    fn sequence(&mut self) -> Result<Value, YamlError> {
        let mut list = Vec::new();
        loop {
            let event = self.parser.event()?;
            if event == Event::CollectionEnd {
                return Ok(Value::Array(list));
            }
            list.push(self.value(event)?);
        }
    }

    fn mapping(&mut self) -> Result<Value, YamlError> {
        let mut map = Map::new();
        loop {
            let event = self.parser.event()?;
            if event == Event::CollectionEnd {
                return Ok(Value::Object(map));
            }
            let key = self.key(event)?;
            if map.contains_key(&key) {
                return Err(duplicate_key(&key, self.parser.line));
            }
            let event = self.parser.event()?;
            map.insert(key, self.value(event)?);
        }
    }

    fn key(&mut self, mut event: Event) -> Result<String, YamlError> {
        if let Event::Scalar(_, node) = &mut event
            && has_local_tag(node)
        {
            node.tag = None;
        }
        match self.value(event)? {
            Value::String(key) => Ok(key),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
                Err(self.parser.error("a key must be a string; write it in quotes"))
            }
        }
    }

    /// The value of a scalar. `serde_yaml` decides what is a number, so that what it writes is read back. Its errors would show the text,
    /// which may be a password.
    fn scalar(&self, Scalar { text, is_plain }: Scalar, tag: Option<&str>) -> Result<Value, YamlError> {
        let (typed, cause) = match tag.map(|tag| tag.strip_prefix(CORE_TAG)) {
            None if is_plain && may_be_other_than_text(&text) => (text, "a number is too large; write text in quotes"),
            Some(Some(name)) if TYPE_TAGS.contains(&name) => {
                (format!("!!{name} {}", json!(text)), "a value does not fit its tag (!!)")
            }
            None | Some(_) => return Ok(Value::String(text)),
        };
        let value = serde_yaml::from_str::<serde_yaml::Value>(&typed).and_then(serde_yaml::from_value);
        value.ok().ok_or_else(|| self.parser.error(cause))
    }
}

impl Iterator for Reader<'_> {
    type Item = Result<Part, YamlError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.part().transpose()
    }
}

/// Whether a node has a tag with one `!`. At a value, that is usually the start of a password without quotes. At a key, it is ignored.
fn has_local_tag(node: &Properties) -> bool {
    node.tag.as_ref().is_some_and(|tag| tag.starts_with('!'))
}

/// Whether a plain scalar may be null, a boolean or a number (YAML 1.2.2, section 10.3.2).
fn may_be_other_than_text(text: &str) -> bool {
    let is_word = ["", "~", "null", "true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word));
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let is_number = digits.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        && digits.chars().all(|c| c.is_ascii_alphanumeric() || "+-._".contains(c))
        && digits.matches('.').count() <= 1;
    is_word || is_number
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::yaml::{document, merge};

    fn read(text: &str) -> Option<Value> {
        document(text).ok()
    }

    /// The value that `serde_yaml` reads, as the releases up to 0.5.0 did.
    fn expected(text: &str) -> Option<Value> {
        let mut value = serde_yaml::from_str::<serde_yaml::Value>(text).and_then(serde_yaml::from_value).ok()?;
        merge(&mut value);
        Some(value)
    }

    fn values() -> impl Strategy<Value = Value> {
        let text = "[-+.0-9a-fxo_~:# \n'\"]{0,6}|null|True|yes|.{0,8}";
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            text.prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 32, 4, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map("[a-z0-9./-]{1,5}", inner, 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    #[test]
    fn tags_aliases_and_keys_mean_the_same_as_in_serde_yaml() {
        for text in [
            "a: !!str 5\nb: !!int '5'\nc:\nd: ''\n",
            "a: &x {b: [1, &y c]}\nd: *x\ne: *y\n<<: *x\n",
            "a: |\n  x\n   y\nb: >-\n  x\n  y\n",
            "a: !other b\n",
            "a: !other [b]\n",
            "!other a: b\n",
            "a: 1\na: 2\n",
            "1: a\n",
            "[a]: b\n",
        ] {
            assert_eq!(read(text), expected(text), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_value_means_the_same_as_in_serde_yaml(value in values()) {
            let value = json!({ "a": value });
            for text in [serde_yaml::to_string(&value).unwrap(), value.to_string()] {
                if let Some(expected) = expected(&text) {
                    prop_assert_eq!(read(&text), Some(expected), "{}", text);
                }
            }
        }

        #[test]
        fn any_text_means_the_same_as_in_serde_yaml(
            text in "([a1]|b: |: |- |\n|\n  |[ \t,'\"\\[\\]{}|>#\\\\]|&a |\\*a|!!(str|int|null) |\u{2028}){1,12}",
        ) {
            prop_assert_eq!(read(&text), expected(&text), "{}", text);
        }

        #[test]
        fn a_plain_scalar_means_the_same_as_in_serde_yaml(
            scalar in "[-+]?[.0-9][-+.0-9_abeEox]{0,5}|[-+]?\\.(inf|Inf|nan|NaN)|[nN](ull|ULL|uLL)|[tT](rue|RUE)|no|off|[0-9]{18,22}",
        ) {
            let text = format!("a: {scalar}\n");
            prop_assert_eq!(read(&text), expected(&text), "{}", text);
        }
    }
}
