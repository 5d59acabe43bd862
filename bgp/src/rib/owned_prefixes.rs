//! Origin validation by next hop: the import policy towards a route reflector, which must not redirect the traffic of others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

/// Prefixes, each with the addresses of the node that owns the prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct OwnedPrefixes {
    owners: BTreeMap<IpNet, Arc<[IpAddr]>>,
    /// The addresses of all nodes, with or without prefixes.
    addresses: BTreeSet<IpAddr>,
}

// === impl OwnedPrefixes ===

impl OwnedPrefixes {
    /// Adds the prefixes and the addresses of one node. A prefix that is added twice belongs to the later node.
    pub fn add(&mut self, prefixes: &[IpNet], addresses: &[IpAddr]) {
        let owner = Arc::<[IpAddr]>::from(addresses);
        for prefix in prefixes {
            self.owners.insert(prefix.trunc(), Arc::clone(&owner));
        }
        self.addresses.extend(addresses);
    }

    /// Whether a next hop is the owner of exactly this prefix; `None`: the prefix has no owner.
    pub(super) fn is_via_owner(&self, prefix: &IpNet, next_hop: IpAddr) -> Option<bool> {
        let owner = self.owners.get(prefix)?;
        if owner.contains(&next_hop) {
            return Some(true);
        }

        // An owner without a known address in the prefix's family advertises an address of its interface.
        let has_known_address = owner.iter().any(|address| address.is_ipv4() == prefix.addr().is_ipv4());
        Some(!has_known_address && !self.addresses.contains(&next_hop))
    }
}
