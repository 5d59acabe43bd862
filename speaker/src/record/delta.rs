//! Deltas of maps, so that ten thousand Services are not written again for a change of one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The difference between two maps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "K: Ord + Deserialize<'de>, V: Deserialize<'de>"))]
pub(super) struct MapDelta<K: Ord, V> {
    #[serde(default = "BTreeMap::new", skip_serializing_if = "BTreeMap::is_empty")]
    set: BTreeMap<K, V>,
    #[serde(default = "BTreeSet::new", skip_serializing_if = "BTreeSet::is_empty")]
    gone: BTreeSet<K>,
}

// === impl MapDelta ===

impl<K: Ord, V> Default for MapDelta<K, V> {
    fn default() -> Self {
        Self { set: BTreeMap::new(), gone: BTreeSet::new() }
    }
}

impl<K: Ord + Clone, V: Clone> MapDelta<K, V> {
    /// The delta that leads from `before` to `after`; `same` compares values.
    pub(super) fn between(before: &BTreeMap<K, V>, after: &BTreeMap<K, V>, same: impl Fn(&V, &V) -> bool) -> Self {
        let differs = |(key, value): &(&K, &V)| before.get(*key).is_none_or(|before| !same(before, value));
        let set = after.iter().filter(differs).map(|(key, value)| (key.clone(), value.clone())).collect();
        let gone = before.keys().filter(|key| !after.contains_key(*key)).cloned().collect();
        Self { set, gone }
    }

    /// The delta that has these new values; `None`: the key is gone.
    pub(super) fn of<'a>(changes: impl Iterator<Item = (&'a K, Option<&'a V>)>) -> Self
    where
        K: 'a,
        V: 'a,
    {
        let mut delta = Self::default();
        for (key, value) in changes {
            match value {
                Some(value) => drop(delta.set.insert(key.clone(), value.clone())),
                None => drop(delta.gone.insert(key.clone())),
            }
        }
        delta
    }

    /// The keys that are gone, and the new and changed entries.
    pub(super) fn into_parts(self) -> (BTreeSet<K>, BTreeMap<K, V>) {
        (self.gone, self.set)
    }

    pub(super) fn apply(self, map: &mut BTreeMap<K, V>) {
        map.retain(|key, _| !self.gone.contains(key));
        map.extend(self.set);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.set.is_empty() && self.gone.is_empty()
    }

    /// A summary for display: `+new`, `~changed`, `-gone`; `known` distinguishes changed keys from new ones.
    pub(super) fn summary(&self, known: impl Fn(&K) -> bool, name: impl Fn(&K) -> String) -> Vec<String> {
        let set = self.set.keys().map(|key| (if known(key) { '~' } else { '+' }, key));
        let gone = self.gone.iter().map(|key| ('-', key));
        set.chain(gone).map(|(sign, key)| format!("{sign}{}", name(key))).collect()
    }

    /// The new and changed entries.
    pub(super) fn set(&self) -> &BTreeMap<K, V> {
        &self.set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(entries: &[(&'static str, u8)]) -> BTreeMap<&'static str, u8> {
        entries.iter().copied().collect()
    }

    #[test]
    fn a_delta_leads_from_one_map_to_the_other() {
        let maps = [map(&[]), map(&[("a", 1), ("b", 2)]), map(&[("b", 3), ("c", 4)]), map(&[("c", 4)])];
        for before in &maps {
            for after in &maps {
                let delta = MapDelta::between(before, after, PartialEq::eq);
                assert_eq!(delta.is_empty(), before == after);
                let text = serde_json::to_string(&delta).unwrap();
                let delta: MapDelta<&str, u8> = serde_json::from_str(&text).unwrap();
                let mut map = before.clone();
                delta.apply(&mut map);
                assert_eq!(map, *after);
            }
        }
    }

    #[test]
    fn a_summary_lists_new_changed_and_removed_keys() {
        let (before, after) = (map(&[("a", 1), ("b", 2)]), map(&[("b", 3), ("c", 4)]));
        let delta = MapDelta::between(&before, &after, PartialEq::eq);
        let summary = delta.summary(|key| before.contains_key(key), ToString::to_string);
        assert_eq!(summary, ["~b", "+c", "-a"]);
    }
}
