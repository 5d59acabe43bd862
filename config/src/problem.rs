//! Problems of configuration objects: object, field, value, and what to write instead.

use std::fmt;
use std::sync::Arc;

use ferrolb_text::Confusable;
use serde::{Deserialize, Serialize};

use crate::addresses::octal;
use crate::kinds::{Kind, Scope};
use crate::selectors::{Labels, Selector, any_or_none};

/// Reference to an object: kind, namespace (empty where there is none), name. Copies share the text.
///
/// ```
/// use ferrolb_config::{Kind, ObjectRef};
///
/// let peer = ObjectRef::new(Kind::reference("metallb.io/v1beta2", "BGPPeer"), "lb", "tor");
/// assert_eq!((peer.to_string().as_str(), peer.known_kind()), ("BGPPeer lb/tor", Some(Kind::BgpPeer)));
/// ```
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectRef {
    /// Kind, for example `IPAddressPool`, qualified with the API group if it would be ambiguous; see [`Kind::reference`].
    /// `Values` for Helm values, `File` for a file that could not be read as an object.
    pub kind: Arc<str>,
    /// Empty for cluster-scoped objects and where none is given.
    pub namespace: Arc<str>,
    /// Name; for a file, its path relative to the directory.
    pub name: Arc<str>,
}

impl ObjectRef {
    /// An object reference from its parts.
    pub fn new(kind: impl Into<Arc<str>>, namespace: impl Into<Arc<str>>, name: impl Into<Arc<str>>) -> Self {
        Self { kind: kind.into(), namespace: namespace.into(), name: name.into() }
    }

    /// The kind, where ferrolb reads or writes it.
    pub fn known_kind(&self) -> Option<Kind> {
        Kind::referred(&self.kind)
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, namespace, name } = self;
        if namespace.is_empty() { write!(f, "{kind} {name}") } else { write!(f, "{kind} {namespace}/{name}") }
    }
}

/// Severity of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Class {
    /// The configuration is refused, and the last good one stays in force.
    Invalid,
    /// The object refers to one that does not exist. Objects may arrive in any order, so this is only reported: the rest is in
    /// force, and the missing object is used once it exists.
    MissingReference,
    /// The object asks for something that ferrolb does not do. The rest of it is in force; admitted with a warning.
    WithoutEffect,
}

/// A hint in parentheses at a mistake in `text` that is easy to overlook, to append to a message; empty if there is none.
///
/// ```
/// use ferrolb_config::overlooked;
///
/// assert_eq!(overlooked("192.0.2.1–192.0.2.9"), " (it has U+2013, en dash: write a hyphen)");
/// assert_eq!(overlooked("192.0.2.08"), " (08 has a leading zero, so some programs read it as octal: write 8)");
/// assert_eq!(overlooked("192.0.2.1"), "");
/// ```
pub fn overlooked(text: &str) -> String {
    if let Some(confusable) = Confusable::first_in(text) {
        return format!(" (it has {confusable})");
    }
    octal(text).map_or_else(String::new, |number| {
        let meant = Some(number.trim_start_matches('0')).filter(|rest| !rest.is_empty()).unwrap_or("0");
        format!(" ({number} has a leading zero, so some programs read it as octal: write {meant})")
    })
}

/// A problem of one field of one object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The object at fault.
    #[serde(flatten)]
    pub object: ObjectRef,
    /// Path of the field, for example `spec.addresses[0]`; empty where it is about the object as a whole.
    pub field: String,
    /// Value of the field; empty where it is absent.
    pub value: String,
    /// What is wrong, and what to write instead.
    pub message: String,
    /// Severity.
    #[serde(skip)]
    pub class: Class,
    /// Components that the problem affects.
    #[serde(skip)]
    pub scope: Scope,
    /// With [`Scope::Announcement`]: selectors of the nodes whose speakers are affected, of which any has to match; empty: all nodes.
    #[serde(skip)]
    pub nodes: Vec<Selector>,
    /// MetalLB's text for the `errorSummary` of a ConfigurationState; `None`: the configuration is still valid, or `message` is
    /// the reason for its refusal.
    #[serde(skip)]
    pub error_summary: Option<String>,
}

impl Problem {
    /// A problem that affects controller and speakers. The message gets a hint at what is easily [overlooked] in field and value.
    pub fn new(
        object: ObjectRef,
        field: impl Into<String>,
        value: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        let (field, mut value, mut message) = (field.into(), value.into(), message.into());
        // YAML appends a line `password x` that is indented too far to the value above it.
        if let Some(at) = value.to_ascii_lowercase().find(" password") {
            let line = value.split_off(at);
            let escaped = line.escape_debug().to_string();
            message = message.replace(&line, " password ...").replace(&escaped.replace("\\'", "'"), " password ...");
            value += " password ...";
        }

        let message = message + &overlooked(&field) + &overlooked(&value);
        Self {
            object,
            field,
            value,
            message,
            class: Class::Invalid,
            scope: Scope::Allocation,
            nodes: Vec::new(),
            error_summary: None,
        }
    }

    /// Whether the controller must not use a configuration with this problem. Advertisements affect only speakers, and a missing
    /// object may still be created.
    pub fn forbids_allocation(&self) -> bool {
        self.class == Class::Invalid && self.scope == Scope::Allocation
    }

    /// Whether the speaker on a node with these labels must not use a configuration with this problem. Invalid peers and BGP
    /// advertisements that select only other nodes are ignored. L2 advertisements count on every node, because all nodes have to
    /// elect the same owner.
    pub fn forbids_announcement(&self, node: &Labels) -> bool {
        self.class == Class::Invalid && any_or_none(&self.nodes, node)
    }

    /// The same problem, affecting only speakers.
    #[must_use]
    pub fn announcement(self) -> Self {
        Self { scope: Scope::Announcement, ..self }
    }

    /// The same problem, affecting only speakers on the selected nodes.
    #[must_use]
    pub(crate) fn on_nodes(self, nodes: Vec<Selector>) -> Self {
        Self { nodes, ..self }
    }

    /// The same problem, as a reference to an object that may still be created.
    #[must_use]
    pub fn missing_reference(self) -> Self {
        Self { class: Class::MissingReference, ..self }
    }

    /// The same problem, as a reference to an object without which a BGP session or a route is left out. `error_summary` is
    /// MetalLB's text for it.
    #[must_use]
    pub(crate) fn missing_requirement(self, error_summary: impl Into<String>) -> Self {
        Self { error_summary: Some(error_summary.into()), ..self.missing_reference() }
    }

    /// Whether the configuration is invalid for the components that it concerns: refused, or in force without a session or a
    /// route for which an object is missing.
    pub fn is_error(&self) -> bool {
        self.class == Class::Invalid || self.error_summary.is_some()
    }

    /// Whether the problem is a missing Secret with a password, or a missing key in it.
    pub fn is_missing_password(&self) -> bool {
        self.class == Class::MissingReference
            && (self.field.contains("passwordSecret") || self.field.contains("secretKeyRef"))
    }

    /// The field, its value and the message.
    pub fn without_object(&self) -> String {
        let Self { field, value, message, .. } = self;
        match (field.is_empty(), value.is_empty()) {
            (true, _) => message.clone(),
            (false, true) => format!("{field}: {message}"),
            (false, false) => format!("{field} = {value}: {message}"),
        }
    }

    /// The same problem, as a field that is valid and has no effect.
    #[must_use]
    pub(crate) fn without_effect(self) -> Self {
        Self { class: Class::WithoutEffect, ..self }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.object, self.without_object())
    }
}
