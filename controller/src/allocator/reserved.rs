//! Addresses that are excluded from allocation because they are in the status of Services of other classes.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_source::{Addresses, ObjectKey};
use foldhash::HashMap;
use smallvec::SmallVec;

use super::error::some_of;
use super::{Allocator, AssignError};

/// The reserved addresses, and the Services that have them in their status.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    by_key: HashMap<Arc<ObjectKey>, Addresses>,
    by_address: HashMap<IpAddr, SmallVec<Arc<ObjectKey>, 1>>,
}

// === impl Reservations ===

impl Reservations {
    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        !self.by_address.is_empty() && self.by_address.contains_key(&ip)
    }

    pub(super) fn admits(&self, ip: IpAddr) -> Result<(), AssignError> {
        self.by_address.get(&ip).map_or(Ok(()), |keys| Err(AssignError::Reserved { ip, others: names(keys) }))
    }

    /// Each reserved address with the names of the Services that reserve it, unordered.
    pub(super) fn all(&self) -> impl Iterator<Item = (IpAddr, String)> {
        self.by_address.iter().map(|(ip, keys)| (*ip, names(keys)))
    }
}

fn names(keys: &[Arc<ObjectKey>]) -> String {
    some_of(keys.iter().map(ToString::to_string), 0, ", ")
}

impl Allocator {
    /// Replaces the reservations of `key` by the addresses of `ips` that are in a pool. A Service that already holds such an
    /// address keeps it.
    pub fn reserve(&mut self, key: &Arc<ObjectKey>, ips: &[IpAddr]) {
        self.unreserve(key);
        let ips: Addresses = ips.iter().copied().filter(|ip| self.locate(*ip).is_some()).collect();
        for ip in &ips {
            self.withhold(*ip);
            let keys = self.reserved.by_address.entry(*ip).or_default();
            if !keys.contains(key) {
                keys.push(Arc::clone(key));
            }
        }
        if !ips.is_empty() {
            self.reserved.by_key.insert(Arc::clone(key), ips);
        }
    }

    /// Ends the reservations of `key`. Returns whether there was any.
    pub fn unreserve(&mut self, key: &ObjectKey) -> bool {
        let Some(ips) = self.reserved.by_key.remove(key) else { return false };
        for ip in ips {
            let Some(keys) = self.reserved.by_address.get_mut(&ip) else { continue };
            keys.retain(|other| other.as_ref() != key);
            if !keys.is_empty() {
                continue;
            }
            self.reserved.by_address.remove(&ip);
            self.end_withholding(ip);
        }
        true
    }

    /// The addresses that a Service reserves.
    pub fn reserves(&self, key: &ObjectKey) -> &[IpAddr] {
        self.reserved.by_key.get(key).map_or(&[], AsRef::as_ref)
    }

    /// The Services that reserve an address.
    pub fn reserved_by(&self, ip: IpAddr) -> &[Arc<ObjectKey>] {
        self.reserved.by_address.get(&ip).map_or(&[], AsRef::as_ref)
    }

    /// The Services that hold an address.
    pub fn holders(&self, ip: IpAddr) -> &[Arc<ObjectKey>] {
        self.users.get(&ip).map_or(&[], super::Users::holders)
    }
}
