//! The events of libyaml, the one parser that reads YAML. kubectl and Helm use a port of it, so a file means the same to them.
//!
//! `serde_yaml` wraps the same parser, but keeps all events of a document before it looks at one. So it cannot refuse a text early.
#![expect(unsafe_code, reason = "libyaml has no safe interface to its events")]
#![expect(clippy::multiple_unsafe_ops_per_block, reason = "the calls of one block share their conditions")]

use std::collections::HashMap;
use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::ptr::NonNull;

use libyaml_rs as sys;

use super::error::{YamlError, invalid};

/// The number of a node that has an anchor, within its document.
pub(super) type Anchor = usize;

/// An event of the parser.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    DocumentStart,
    DocumentEnd,
    Scalar(Scalar, Properties),
    Alias(Anchor),
    SequenceStart(Properties),
    MappingStart(Properties),
    /// The end of a sequence or mapping.
    CollectionEnd,
    StreamEnd,
}

/// A scalar as it is written.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Scalar {
    pub(super) text: String,
    pub(super) is_plain: bool,
}

/// The properties of a node (YAML 1.2.2, section 6.9).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Properties {
    pub(super) anchor: Option<Anchor>,
    pub(super) tag: Option<String>,
}

/// The parser of one text.
pub(super) struct Parser<'t> {
    text: &'t str,
    /// A leaked `Box`, since libyaml's state points to itself.
    state: NonNull<sys::yaml_parser_t>,
    /// The last node with each name of an anchor, and the number of all such nodes.
    anchors: HashMap<String, Anchor>,
    anchored: usize,
    /// Line of the last event, from 1.
    pub(super) line: usize,
}

impl<'t> Parser<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        let state = NonNull::from(Box::leak(Box::<sys::yaml_parser_t>::new_uninit())).cast();
        // SAFETY: the first call initialises the state, and cannot fail. `self` borrows the text for as long as the state exists.
        unsafe {
            _ = sys::yaml_parser_initialize(state.as_ptr());
            sys::yaml_parser_set_encoding(state.as_ptr(), sys::YAML_UTF8_ENCODING);
            sys::yaml_parser_set_input_string(state.as_ptr(), text.as_ptr(), text.len() as u64);
        }
        Self { text, state, anchors: HashMap::new(), anchored: 0, line: 1 }
    }

    /// The next event. After the end of the text or an error, that is [`Event::StreamEnd`].
    pub(super) fn event(&mut self) -> Result<Event, YamlError> {
        let mut raw = MaybeUninit::uninit();
        // SAFETY: the state is initialised. A successful call initialises the event, which is deleted once it has been copied.
        let event = unsafe {
            if sys::yaml_parser_parse(self.state.as_ptr(), raw.as_mut_ptr()).fail {
                return Err(self.syntax_error());
            }
            let event = self.copy(raw.assume_init_ref());
            sys::yaml_event_delete(raw.as_mut_ptr());
            event
        };
        event?.map_or_else(|| self.event(), Ok)
    }

    /// An error at the last event.
    pub(super) fn error(&self, message: &str) -> YamlError {
        invalid(self.text, self.line, &format!("{message} at line {}", self.line))
    }

    /// The copy of an event; `None`: it is the start of the text.
    ///
    /// # Safety
    /// The event comes from libyaml, so that its type says which field of its union is valid.
    unsafe fn copy(&mut self, raw: &sys::yaml_event_t) -> Result<Option<Event>, YamlError> {
        self.line = usize::try_from(raw.start_mark.line).unwrap_or_default() + 1;
        // SAFETY: each arm reads the field of its type. Anchors and tags are null or C strings, and a value has its length.
        let event = unsafe {
            #[expect(clippy::wildcard_enum_match_arm, reason = "no other event follows the end of the text")]
            match raw.type_ {
                sys::YAML_STREAM_START_EVENT => return Ok(None),
                sys::YAML_DOCUMENT_START_EVENT => {
                    self.anchors.clear();
                    Event::DocumentStart
                }
                sys::YAML_DOCUMENT_END_EVENT => Event::DocumentEnd,
                sys::YAML_ALIAS_EVENT => {
                    let name = string(raw.data.alias.anchor).unwrap_or_default();
                    Event::Alias(*self.anchors.get(&name).ok_or_else(|| self.error("unknown anchor"))?)
                }
                sys::YAML_SCALAR_EVENT => {
                    let data = raw.data.scalar;
                    let bytes = std::slice::from_raw_parts(data.value, data.length.try_into().unwrap_or_default());
                    let text = String::from_utf8_lossy(bytes).into_owned();
                    let is_plain = data.style == sys::YAML_PLAIN_SCALAR_STYLE;
                    Event::Scalar(Scalar { text, is_plain }, self.properties(string(data.anchor), string(data.tag)))
                }
                sys::YAML_SEQUENCE_START_EVENT => {
                    let data = raw.data.sequence_start;
                    Event::SequenceStart(self.properties(string(data.anchor), string(data.tag)))
                }
                sys::YAML_MAPPING_START_EVENT => {
                    let data = raw.data.mapping_start;
                    Event::MappingStart(self.properties(string(data.anchor), string(data.tag)))
                }
                sys::YAML_SEQUENCE_END_EVENT | sys::YAML_MAPPING_END_EVENT => Event::CollectionEnd,
                _ => Event::StreamEnd,
            }
        };
        Ok(Some(event))
    }

    /// The properties of the node that begins. Its anchor gets the next number.
    fn properties(&mut self, anchor: Option<String>, tag: Option<String>) -> Properties {
        let Some(name) = anchor else { return Properties { anchor: None, tag } };
        self.anchored += 1;
        self.anchors.insert(name, self.anchored);
        Properties { anchor: Some(self.anchored), tag }
    }

    fn syntax_error(&self) -> YamlError {
        // SAFETY: the state is initialised, and its messages are null or C strings.
        let (state, problem, context) = unsafe {
            let state = self.state.as_ref();
            (state, string(state.problem.cast()).unwrap_or_default(), string(state.context.cast()))
        };
        if state.error == sys::YAML_READER_ERROR {
            let before = self.text.bytes().take(state.problem_offset.try_into().unwrap_or_default());
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            return invalid(self.text, line, &format!("{problem} at line {line}"));
        }

        let place = |mark: sys::yaml_mark_t| format!("at line {} column {}", mark.line + 1, mark.column + 1);
        let context = match context {
            Some(context) if state.context_mark.index == state.problem_mark.index => format!(", {context}"),
            Some(context) => format!(", {context} {}", place(state.context_mark)),
            None => String::new(),
        };
        let line = usize::try_from(state.problem_mark.line).unwrap_or_default() + 1;
        invalid(self.text, line, &format!("{problem} {}{context}", place(state.problem_mark)))
    }
}

impl Drop for Parser<'_> {
    fn drop(&mut self) {
        // SAFETY: the state is initialised, comes from a `Box`, and is not used again.
        unsafe {
            sys::yaml_parser_delete(self.state.as_ptr());
            drop(Box::from_raw(self.state.as_ptr().cast::<MaybeUninit<sys::yaml_parser_t>>()));
        }
    }
}

/// The copy of a C string; `None`: the pointer is null.
///
/// # Safety
/// The pointer is null, or points to a C string.
unsafe fn string(pointer: *const u8) -> Option<String> {
    // SAFETY: the caller guarantees it.
    (!pointer.is_null()).then(|| unsafe { CStr::from_ptr(pointer.cast()) }.to_string_lossy().into_owned())
}
