//! Progress of writing the status of an object.

use std::time::Instant;

/// Progress of writing the status of an object.
///
/// ```text
/// Settled ── object changed ──> Due ──> InFlight ── written ──> Settled
///                                ^          │
///                                │          ├── refused ──> Refused(until) ── backoff ended ──┐
///                                │          └── failed ───> Failed ── backoff ended ──> Retry <┘
///                                └── object changed ── Refused, Failed              Retry ──> InFlight
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum WriteState {
    /// Ready to be written.
    Due,
    /// Ready to be retried, after all that are [`Due`](Self::Due): an object that keeps failing delays no other.
    Retry,
    /// Waiting for the backoff that all failed writes share.
    Failed,
    /// Backing off until this time: the API server refused the status, or another program keeps overwriting it.
    Refused(Instant),
    /// Being written.
    InFlight {
        /// Whether the object has changed since the write began.
        changed: bool,
    },
    /// The observed status equals the desired one.
    #[default]
    Settled,
}

// === impl WriteState ===

impl WriteState {
    /// The state after a change of the object or of its desired status.
    #[must_use]
    pub(crate) fn changed(self) -> Self {
        match self {
            Self::InFlight { .. } => Self::InFlight { changed: true },
            Self::Retry => Self::Retry,
            Self::Due | Self::Failed | Self::Refused(_) | Self::Settled => Self::Due,
        }
    }

    /// The state after a write that succeeded.
    #[must_use]
    pub(crate) fn written(self) -> Self {
        match self {
            Self::InFlight { changed: true } => Self::Due,
            Self::InFlight { changed: false } => Self::Settled,
            Self::Due | Self::Retry | Self::Failed | Self::Refused(_) | Self::Settled => self,
        }
    }

    /// The state after a write that failed. An object that has changed since is written again at once.
    #[must_use]
    pub(crate) fn failed(self) -> Self {
        match self {
            Self::InFlight { changed: true } => Self::Retry,
            Self::InFlight { changed: false } => Self::Failed,
            Self::Due | Self::Retry | Self::Failed | Self::Refused(_) | Self::Settled => self,
        }
    }

    /// The state after the shared backoff has expired.
    #[must_use]
    pub(crate) fn retried(self) -> Self {
        if self == Self::Failed { Self::Retry } else { self }
    }

    /// Whether a write may begin.
    pub(crate) fn is_due(self) -> bool {
        matches!(self, Self::Due | Self::Retry)
    }
}
