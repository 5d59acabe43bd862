//! Log of a simulation: virtual time, node and event, as text.

use std::fmt;
use std::time::Duration;

use super::Node;

/// Log of a simulation, which stays empty unless it is enabled.
#[derive(Clone, Debug, Default)]
pub(crate) struct Log {
    enabled: bool,
    lines: Vec<Line>,
}

/// Event in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    /// Virtual time since the start.
    pub(crate) at: Duration,
    /// The node; `None` for the whole cluster.
    pub(crate) node: Option<Node>,
    /// Description of the event.
    pub(crate) what: String,
}

// === impl Log ===

impl Log {
    /// A log that keeps lines if `enabled`.
    pub(crate) const fn new(enabled: bool) -> Self {
        Self { enabled, lines: Vec::new() }
    }

    /// Whether lines are kept.
    pub(crate) const fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Adds a line; `what` is called only if the log is enabled.
    pub(crate) fn add(&mut self, at: Duration, node: Option<Node>, what: impl FnOnce() -> String) {
        if self.enabled {
            self.lines.push(Line { at, node, what: what() });
        }
    }

    /// All lines so far.
    pub(crate) fn lines(&self) -> &[Line] {
        &self.lines
    }
}

// === impl Line ===

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node.map_or_default(|node| node.to_string());
        write!(f, "{:>10.4}  {node:8}  {}", self.at.as_secs_f64(), self.what)
    }
}
