//! FNV-1a, a hash that is the same in every build.

use std::hash::Hasher as _;

/// The hash of a text.
pub(crate) fn fnv1a(text: &str) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(text.as_bytes());
    hasher.finish()
}
