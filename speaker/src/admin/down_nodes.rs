//! The nodes that are down, and the words for them.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The nodes that have left gossip and stopped answering probes, each with the time of its last contact.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownNodes(pub BTreeMap<String, Timestamp>);

impl DownNodes {
    /// The nodes that any speaker considers down, each with the earliest time.
    pub fn merge<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut merged = BTreeMap::new();
        for (name, &since) in all.into_iter().flat_map(|down| &down.0) {
            let earliest = merged.entry(name.clone()).or_insert(since);
            *earliest = since.min(*earliest);
        }
        Self(merged)
    }

    /// Whether a node is down.
    pub fn contains(&self, node: &str) -> bool {
        self.0.contains_key(node)
    }

    /// The sentence that a node is down; `None`: it is not.
    pub fn sentence(&self, node: &str) -> Option<String> {
        let since = self.0.get(node)?;
        Some(format!("{node} is down since {}", since.strftime("%T UTC on %F")))
    }
}
