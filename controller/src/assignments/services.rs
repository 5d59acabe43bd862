//! Which Services changed since the last state of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_source::{ObjectKey, Service};

use super::entry::ServiceRef;

/// The difference between two states.
#[derive(Debug, Default)]
pub(super) struct Difference {
    pub(super) removed: Vec<ServiceRef>,
    /// New and changed Services in order of key.
    pub(super) changed: Vec<ServiceRef>,
}

/// Updates `known`, which is sorted by key, to the state `now` in one pass over both.
pub(super) fn update(known: &mut Vec<ServiceRef>, now: &BTreeMap<ObjectKey, Arc<Service>>) -> Difference {
    let mut difference = Difference::default();
    if update_same_keys(known, now, &mut difference.changed) {
        return difference;
    }
    difference.changed.clear();
    let mut before = std::mem::take(known).into_iter().peekable();
    known.reserve(now.len());
    for (key, service) in now {
        while let Some(removed) = before.next_if(|old| old.key.as_ref() < key) {
            difference.removed.push(removed);
        }
        let old = before.next_if(|old| old.key.as_ref() == key);
        let is_same = old.as_ref().is_some_and(|old| Arc::ptr_eq(&old.service, service) || old.service == *service);
        let key = old.map_or_else(|| Arc::new(key.clone()), |old| old.key);
        known.push(ServiceRef { key, service: Arc::clone(service) });
        if !is_same {
            difference.changed.extend(known.last().cloned());
        }
    }
    difference.removed.extend(before);
    difference
}

/// Fast path of [`update`] for the common case that no Service was added or removed. Returns `false`, and changes nothing, if the
/// keys differ.
fn update_same_keys(
    known: &mut [ServiceRef],
    now: &BTreeMap<ObjectKey, Arc<Service>>,
    changed: &mut Vec<ServiceRef>,
) -> bool {
    // Equality is cheaper than ordering: keys that share their text compare by pointer.
    if known.len() != now.len() || known.iter().zip(now.keys()).any(|(old, key)| old.key.as_ref() != key) {
        return false;
    }
    for (known, service) in known.iter_mut().zip(now.values()) {
        if Arc::ptr_eq(&known.service, service) {
            continue;
        }
        let is_same = known.service == *service;
        known.service = Arc::clone(service);
        if !is_same {
            changed.push(known.clone());
        }
    }
    true
}
