//! Sets of prefixes.

use ipnet::IpNet;

use crate::map::PrefixMap;

/// An ordered set of prefixes.
#[derive(Debug, Clone, Default)]
pub struct PrefixSet(PrefixMap<()>);

// === impl PrefixSet ===

impl PrefixSet {
    /// Number of prefixes.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set has no prefix.
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the set has exactly this prefix.
    pub fn contains(&self, prefix: &IpNet) -> bool {
        self.0.get(prefix).is_some()
    }

    /// All prefixes, in order.
    pub fn iter(&self) -> impl Iterator<Item = IpNet> {
        self.0.iter().map(|(prefix, ())| prefix)
    }

    /// Adds a prefix.
    pub fn insert(&mut self, prefix: IpNet) {
        self.0.insert(prefix, ());
    }

    /// Removes a prefix. Returns whether the set had it.
    pub fn remove(&mut self, prefix: &IpNet) -> bool {
        self.0.remove(prefix).is_some()
    }

    /// Removes and returns up to `at_most` prefixes, the lowest first.
    pub fn take(&mut self, at_most: usize) -> Vec<IpNet> {
        let first: Vec<IpNet> = self.iter().take(at_most).collect();
        if first.len() == self.len() {
            *self = Self::default();
        } else {
            for prefix in first.iter().rev() {
                self.remove(prefix);
            }
        }
        first
    }
}

impl Extend<IpNet> for PrefixSet {
    fn extend<I: IntoIterator<Item = IpNet>>(&mut self, prefixes: I) {
        for prefix in prefixes {
            self.insert(prefix);
        }
    }
}

impl FromIterator<IpNet> for PrefixSet {
    fn from_iter<I: IntoIterator<Item = IpNet>>(prefixes: I) -> Self {
        let mut set = Self::default();
        set.extend(prefixes);
        set
    }
}
