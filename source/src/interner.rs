//! String interning: kinds, namespaces and node names occur in many objects, and are kept in memory once.

use std::collections::HashSet;
use std::sync::Arc;

use crate::endpoint::Endpoint;

/// Number of interned strings below which unused ones are not removed.
const MIN_SWEEP: usize = 1000;

/// Set of shared strings. Unused strings are removed whenever the set has doubled.
#[derive(Debug, Default)]
pub(crate) struct Interner {
    strings: HashSet<Arc<str>>,
    /// Number of strings that were left when unused ones were last removed.
    used: usize,
}

// === impl Interner ===

impl Interner {
    /// Returns the shared copy of `text`.
    pub(crate) fn intern(&mut self, text: &str) -> Arc<str> {
        if let Some(known) = self.strings.get(text) {
            return Arc::clone(known);
        }
        if self.strings.len() >= MIN_SWEEP.max(2 * self.used) {
            self.strings.retain(|text| Arc::strong_count(text) > 1);
            self.used = self.strings.len();
        }
        let new = Arc::from(text);
        self.strings.insert(Arc::clone(&new));
        new
    }

    /// Replaces the names of nodes and ports by their shared copies.
    pub(crate) fn intern_names(&mut self, endpoints: &mut [Endpoint]) {
        for endpoint in endpoints {
            endpoint.ports.0 = self.intern(&endpoint.ports.0);
            if let Some(node) = &mut endpoint.node {
                *node = self.intern(node);
            }
        }
    }
}
