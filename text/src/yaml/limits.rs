//! The limits of a text, checked without building values. libyaml has none: aliases multiply without end, and its time grows with the
//! square of the depth.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::error::{YamlError, duplicate_key, too_deep};
use super::events::{Anchor, Event, Parser, Properties, Scalar};
use super::{MAX_DEPTH, MAX_OBJECTS, MAX_VALUES};
use crate::MAX_SIZE;

/// Number of values from which a list is read item by item.
const LONG_LIST: usize = 20_000;
/// Bytes that aliases may add to any text.
const ALIAS_ALLOWANCE: usize = 1 << 20;
/// Bytes that aliases may add for each byte of the text, beyond [`ALIAS_ALLOWANCE`].
const ALIAS_FACTOR: usize = 10;
/// Bytes that count for a value besides its text: about those of its punctuation.
const VALUE_SIZE: usize = 4;

/// A document that is a long list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LongList {
    /// A sequence.
    Sequence,
    /// A list of Kubernetes, with `items`.
    Items { api_version: String, kind: String },
}

/// The documents that are long lists, by their number from 0.
pub(super) type LongLists = BTreeMap<usize, LongList>;

/// Checks the limits, and finds the documents that are long lists.
pub(super) fn check(text: &str) -> Result<LongLists, YamlError> {
    let largest = usize::try_from(MAX_SIZE).unwrap_or(usize::MAX);
    let mut check =
        Check { alias_budget: largest.min(ALIAS_ALLOWANCE + ALIAS_FACTOR * text.len()), ..Check::default() };
    let mut parser = Parser::new(text);
    loop {
        let event = parser.event()?;
        if event == Event::StreamEnd {
            return Ok(check.long_lists);
        }
        check.event(&event, parser.line)?;
    }
}

/// The extent of a node, with its aliases written out.
#[derive(Debug, Clone, Copy)]
struct Size {
    values: usize,
    bytes: usize,
    /// Levels of lists and mappings.
    levels: usize,
}

/// A list or mapping that has not ended yet.
#[derive(Debug)]
struct Collection {
    anchor: Option<Anchor>,
    is_list: bool,
    /// Whether this is the document, or the `items` of the document, as a list.
    has_items: bool,
    children: usize,
    size: Size,
}

/// State of the check of a text.
#[derive(Debug, Default)]
struct Check {
    objects: usize,
    /// Bytes that aliases may still add.
    alias_budget: usize,
    /// Number of the documents that have ended.
    documents: usize,
    document: Document,
    long_lists: LongLists,
}

/// State of the check of a document.
#[derive(Debug, Default)]
struct Document {
    open: Vec<Collection>,
    anchors: HashMap<Anchor, Size>,
    /// Values below anchors. A reader keeps them to the end of the document.
    anchored_values: usize,
    /// Values outside of the items.
    own_values: usize,
    /// Values of all items.
    items_values: usize,
    /// Values of the last item.
    item_values: usize,
    is_sequence: bool,
    /// The top-level keys, the last of them, and the first that was repeated, with its line.
    keys: BTreeSet<String>,
    last_key: String,
    repeated_key: Option<(String, usize)>,
    api_version: Option<String>,
    kind: String,
}

// === impl Check ===

impl Check {
    fn event(&mut self, event: &Event, line: usize) -> Result<(), YamlError> {
        match event {
            Event::Scalar(Scalar { text, .. }, Properties { anchor, .. }) => {
                let is_empty_document = self.document.open.is_empty() && ["", "~"].contains(&&**text);
                if !is_empty_document {
                    self.count_object(false)?;
                }
                self.document.top_level_scalar(text, line);
                self.document.count_values(1, line)?;
                self.document.end_node(*anchor, Size { values: 1, bytes: VALUE_SIZE + text.len(), levels: 0 }, line)
            }
            Event::Alias(anchor) => {
                // An alias inside of its own anchor never ends.
                let size = *self.document.anchors.get(anchor).ok_or_else(|| too_deep(line))?;
                self.alias_budget = self.alias_budget.checked_sub(size.bytes).ok_or_else(|| too_many_aliases(line))?;
                self.count_object(false)?;
                self.document.count_values(size.values, line)?;
                self.document.end_node(None, size, line)
            }
            Event::SequenceStart(Properties { anchor, .. }) | Event::MappingStart(Properties { anchor, .. }) => {
                if self.document.open.len() >= MAX_DEPTH {
                    return Err(too_deep(line));
                }
                let is_list = matches!(event, Event::SequenceStart(..));
                // Of a document that is a list, the items count.
                if !(is_list && self.document.open.is_empty()) {
                    self.count_object(!is_list)?;
                }
                self.document.count_values(1, line)?;
                self.document.open(*anchor, is_list);
                Ok(())
            }
            Event::CollectionEnd => match self.document.open.pop() {
                Some(collection) => self.document.end_node(collection.anchor, collection.size, line),
                None => Ok(()),
            },
            Event::DocumentEnd => {
                if let Some(list) = std::mem::take(&mut self.document).end(line)? {
                    self.long_lists.insert(self.documents, list);
                }
                self.documents += 1;
                Ok(())
            }
            Event::DocumentStart | Event::StreamEnd => Ok(()),
        }
    }

    /// Counts the node that begins if it is an object: a document, an item, or a mapping in a list of Helm values.
    fn count_object(&mut self, is_mapping: bool) -> Result<(), YamlError> {
        let is_object = match self.document.open.as_slice() {
            [] => true,
            [list] | [_, list] => list.has_items || (list.is_list && is_mapping),
            _ => false,
        };
        self.objects += usize::from(is_object);
        if self.objects > MAX_OBJECTS {
            return Err(YamlError(format!("has more than {MAX_OBJECTS} objects; split it into several files")));
        }
        Ok(())
    }
}

// === impl Document ===

impl Document {
    fn open(&mut self, anchor: Option<Anchor>, is_list: bool) {
        let is_root = self.open.is_empty();
        let is_items = self.open.len() == 1 && self.last_key == "items";
        self.is_sequence |= is_root && is_list;
        let size = Size { values: 1, bytes: VALUE_SIZE, levels: 1 };
        self.open.push(Collection { anchor, is_list, has_items: is_list && (is_root || is_items), children: 0, size });
    }

    /// Notes the keys of a document that is a mapping, and the values that tell a list of Kubernetes.
    fn top_level_scalar(&mut self, text: &str, line: usize) {
        let [Collection { is_list: false, children, .. }] = self.open.as_slice() else { return };
        if children.is_multiple_of(2) {
            text.clone_into(&mut self.last_key);
            if !self.keys.insert(text.to_owned()) {
                self.repeated_key.get_or_insert((text.to_owned(), line));
            }
        } else if self.last_key == "apiVersion" {
            self.api_version = Some(text.to_owned());
        } else if self.last_key == "kind" {
            text.clone_into(&mut self.kind);
        }
    }

    /// Counts the values of the node that begins, for the item that it is in or else for the document.
    fn count_values(&mut self, values: usize, line: usize) -> Result<(), YamlError> {
        if self.open.last().is_some_and(|parent| parent.has_items) {
            self.item_values = 0;
        }
        if self.open.iter().take(2).any(|collection| collection.has_items) {
            self.item_values += values;
            self.items_values += values;
        } else {
            self.own_values += values;
        }

        if self.item_values.max(self.own_values) > MAX_VALUES {
            return Err(too_many_values(line));
        }
        Ok(())
    }

    /// Adds a complete node to its parent.
    fn end_node(&mut self, anchor: Option<Anchor>, size: Size, line: usize) -> Result<(), YamlError> {
        if self.open.len() + size.levels > MAX_DEPTH {
            return Err(too_deep(line));
        }
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, size);
            self.anchored_values += size.values;
            if self.anchored_values > MAX_VALUES {
                return Err(too_many_aliases(line));
            }
        }

        if let Some(parent) = self.open.last_mut() {
            parent.children += 1;
            parent.size.values += size.values;
            parent.size.bytes += size.bytes;
            parent.size.levels = parent.size.levels.max(size.levels + 1);
        }
        Ok(())
    }

    /// Returns the list if the document is a long one.
    fn end(self, line: usize) -> Result<Option<LongList>, YamlError> {
        if self.items_values < LONG_LIST {
            return Ok(None);
        }
        if let Some((key, line)) = self.repeated_key {
            return Err(duplicate_key(&key, line));
        }

        match self.api_version {
            _ if self.is_sequence => Ok(Some(LongList::Sequence)),
            Some(api_version) if self.kind.ends_with("List") => {
                Ok(Some(LongList::Items { api_version, kind: self.kind }))
            }
            _ if self.own_values + self.items_values > MAX_VALUES => Err(too_many_values(line)),
            _ => Ok(None),
        }
    }
}

fn too_many_values(line: usize) -> YamlError {
    YamlError(format!("has an object with more than {MAX_VALUES} keys and values at line {line}; split the object"))
}

fn too_many_aliases(line: usize) -> YamlError {
    YamlError(format!(
        "expands to too many values through anchors (&) and aliases (*) at line {line}; write the values out"
    ))
}
