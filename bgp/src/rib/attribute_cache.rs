//! One copy of the attributes that many routes share.

use std::collections::HashSet;
use std::sync::Arc;

use crate::wire::Attributes;

/// Interned attributes of received routes. Unused entries are removed when the cache has doubled since the last sweep.
#[derive(Debug, Default)]
pub(super) struct AttributeCache {
    known: HashSet<Arc<Attributes>, foldhash::fast::RandomState>,
    sweep_at: usize,
}

// === impl AttributeCache ===

impl AttributeCache {
    pub(super) fn intern(&mut self, attributes: Attributes) -> Arc<Attributes> {
        if let Some(known) = self.known.get(&attributes) {
            return Arc::clone(known);
        }
        if self.known.len() >= self.sweep_at {
            self.known.retain(|attributes| Arc::strong_count(attributes) > 1);
            self.sweep_at = self.known.len().saturating_mul(2).max(64);
        }
        let attributes = Arc::new(attributes);
        self.known.insert(Arc::clone(&attributes));
        attributes
    }
}
