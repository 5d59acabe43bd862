//! Routing table: a value for each prefix. The prefixes of one UPDATE have equal values, so a table keeps each value once.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use ipnet::IpNet;
use slab::Slab;

use crate::map::PrefixMap;

/// Index of a value: a `u32` without alignment.
type Index = [u8; 4];

/// Values by prefix.
#[derive(Debug, Clone)]
pub struct Table<T> {
    prefixes: PrefixMap<Index>,
    /// The values in use, and the number of prefixes with each.
    values: Slab<(Arc<T>, usize)>,
    indices: HashMap<Arc<T>, usize, foldhash::fast::RandomState>,
}

// === impl Table ===

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { prefixes: PrefixMap::default(), values: Slab::new(), indices: HashMap::default() }
    }
}

impl<T: Eq + Hash> Table<T> {
    /// Number of prefixes.
    pub const fn len(&self) -> usize {
        self.prefixes.len()
    }

    /// Whether the table has no prefix.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value of exactly this prefix.
    pub fn get(&self, prefix: &IpNet) -> Option<&T> {
        self.value(self.prefixes.get(prefix)?)
    }

    /// The longest prefix that contains a destination, and its value.
    pub fn longest_match(&self, destination: &IpNet) -> Option<(IpNet, &T)> {
        let mut covering = std::iter::successors(Some(destination.trunc()), IpNet::supernet);
        covering.find_map(|prefix| Some((prefix, self.get(&prefix)?)))
    }

    /// All entries, in the order of their prefixes.
    pub fn iter(&self) -> impl Iterator<Item = (IpNet, &T)> {
        self.prefixes.iter().filter_map(|(prefix, index)| Some((prefix, self.value(index)?)))
    }

    /// All prefixes, in order.
    pub fn prefixes(&self) -> impl Iterator<Item = IpNet> {
        self.prefixes.iter().map(|(prefix, _)| prefix)
    }

    /// Sets or removes the value of a prefix. Returns the previous value.
    pub fn set(&mut self, prefix: IpNet, value: Option<T>) -> Option<Arc<T>> {
        let previous = match value {
            Some(value) => {
                let index = self.intern(value);
                self.prefixes.insert(prefix, index)
            }
            None => self.prefixes.remove(&prefix),
        };
        self.release(previous?)
    }

    fn value(&self, index: Index) -> Option<&T> {
        self.values.get(u32::from_ne_bytes(index) as usize).map(|(value, _)| &**value)
    }

    /// Stores a value once and increments its reference count. Returns its index.
    #[expect(clippy::cast_possible_truncation, reason = "2^32 different values take more than 200 GiB")]
    fn intern(&mut self, value: T) -> Index {
        let index = self.indices.get(&value).copied().unwrap_or_else(|| {
            let value = Arc::new(value);
            let index = self.values.insert((Arc::clone(&value), 0));
            self.indices.insert(value, index);
            index
        });
        if let Some((_, count)) = self.values.get_mut(index) {
            *count += 1;
        }
        (index as u32).to_ne_bytes()
    }

    /// Decrements the reference count of a value and removes it at zero. Returns the value.
    fn release(&mut self, index: Index) -> Option<Arc<T>> {
        let index = u32::from_ne_bytes(index) as usize;
        let (value, count) = self.values.get_mut(index)?;
        *count -= 1;
        if *count > 0 {
            return Some(Arc::clone(value));
        }
        let (value, _) = self.values.remove(index);
        self.indices.remove(&value);
        // Slab and hash map keep their memory otherwise.
        if self.is_empty() {
            *self = Self::default();
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::net::IpAddr;

    use proptest::prelude::*;

    use super::*;
    use crate::PrefixSet;

    /// Prefixes that often contain each other, with host bits.
    fn prefix() -> impl Strategy<Value = IpNet> {
        let octet = || prop::sample::select(vec![0, 1, 128, 255_u8]);
        let ipv4 = (octet(), 0..=32_u8).prop_map(|(octet, length)| (IpAddr::from([octet; 4]), length));
        let ipv6 = (octet(), 0..=16_u8).prop_map(|(octet, length)| (IpAddr::from([octet; 16]), length * 8));
        prop_oneof![ipv4, ipv6].prop_map(|(address, length)| IpNet::new(address, length).unwrap())
    }

    proptest! {
        #[test]
        fn a_table_is_an_ordered_map_that_keeps_no_unused_value(
            steps in prop::collection::vec((prefix(), prop::option::of(0..40_u8)), 0..200),
        ) {
            let (mut table, mut queue, mut model) = (Table::default(), PrefixSet::default(), BTreeMap::new());
            for (prefix, value) in steps {
                let previous = model.insert(prefix.trunc(), value).flatten();
                prop_assert_eq!(table.set(prefix, value), previous.map(Arc::new));
                queue.insert(prefix);
                let longest = table.iter().filter(|(other, _)| other.contains(&prefix)).max_by_key(|(other, _)| other.prefix_len());
                prop_assert_eq!(table.longest_match(&prefix), longest);
                prop_assert_eq!(table.get(&prefix), value.as_ref());
            }
            prop_assert!(table.iter().eq(model.iter().filter_map(|(prefix, value)| Some((*prefix, value.as_ref()?)))));
            prop_assert_eq!(table.values.len(), model.values().flatten().collect::<BTreeSet<_>>().len());
            prop_assert_eq!(table.indices.len(), table.values.len());
            let taken = std::iter::from_fn(|| (!queue.is_empty()).then(|| queue.take(7)));
            prop_assert!(taken.flatten().eq(model.into_keys()));
        }
    }
}
