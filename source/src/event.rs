//! Kubernetes events, and errors of writing statuses and events.

use std::time::Duration;

use ferrolb_api::EventReason;
use ferrolb_config::ObjectRef;
use serde::Serialize;
use thiserror::Error;

/// An event of an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Event {
    /// Type.
    #[serde(rename = "type")]
    pub event_type: EventType,
    /// Machine-readable reason.
    pub reason: EventReason,
    /// Sentence for users.
    pub message: String,
    /// The object.
    pub object: ObjectRef,
    /// Component that reports it, such as `ferrolb-controller`.
    pub source: &'static str,
    /// The facts of the message as JSON, which the API server stores as an annotation.
    #[serde(skip)]
    pub details: Option<Box<str>>,
}

/// Kubernetes' two types of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum EventType {
    /// Information.
    Normal,
    /// A problem that a user should look at.
    Warning,
}

/// Class of a [`WriteError`]: whether to try again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteErrorClass {
    /// The object has changed. It is reconciled again when its new version arrives.
    Conflict,
    /// The object is deleted.
    Gone,
    /// The API server refused the write. A retry helps only after something else has changed.
    Refused,
    /// Any other failure; worth a retry.
    Failed,
}

/// Error of writing a status or an event. The previous status is unchanged.
#[derive(Debug, Error)]
#[error("cannot write {what}")]
pub struct WriteError {
    /// The status, or the file.
    pub what: String,
    /// Whether to try again.
    pub class: WriteErrorClass,
    /// Pause that a busy API server asks for, at most 30 s.
    pub retry_after: Option<Duration>,
    /// Cause.
    #[source]
    pub source: Box<dyn std::error::Error + Send + Sync>,
}

impl WriteError {
    pub(crate) fn io(what: impl Into<String>, source: std::io::Error) -> Self {
        Self { what: what.into(), class: WriteErrorClass::Failed, retry_after: None, source: Box::new(source) }
    }
}
