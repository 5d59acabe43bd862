//! The subnets that a node publishes. One outlasts its address for a while, so that a late renewal by DHCP moves nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_gossip::Facts;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::time::Time;
use crate::plan::{HostState, Snapshot};

/// Time for which a subnet outlasts its address.
const LINGER: Duration = Duration::from_secs(30);

/// The subnets whose addresses are gone, each with its interface and the time at which it ends.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct FormerSubnets(Vec<((String, IpNet), Time)>);

impl FormerSubnets {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn follow(&mut self, now: Time, before: &HostState, after: &HostState) {
        self.0.retain(|(subnet, _)| !after.subnets.contains(subnet));
        self.0.extend(before.subnets.difference(&after.subnets).map(|subnet| (subnet.clone(), now + LINGER)));
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|(_, until)| now < *until);
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.iter().map(|(_, until)| *until)
    }

    /// The present and former subnets of the interfaces that work. Those of a link without carrier end at once.
    pub(super) fn published(&self, snapshot: &Snapshot) -> BTreeSet<IpNet> {
        let links = &snapshot.host;
        let mut published = BTreeSet::new();
        for (interface, subnet) in links.subnets.iter().chain(self.0.iter().map(|(subnet, _)| subnet)) {
            if links.interfaces.as_ref().is_some_and(|working| working.contains(interface)) {
                published.insert(*subnet);
            }
        }
        if published.len() <= Facts::MAX_SUBNETS {
            return published;
        }

        let mut by_use = Vec::from_iter(published);
        by_use.sort_by_cached_key(|subnet| !is_used(subnet, snapshot));
        by_use.into_iter().take(Facts::MAX_SUBNETS).collect()
    }
}

/// Whether a subnet has addresses of a pool or of the API server, or a gateway of the return path.
fn is_used(subnet: &IpNet, snapshot: &Snapshot) -> bool {
    let mut ranges = snapshot.config.iter().flat_map(|config| config.pools.values()).flat_map(|pool| &pool.ranges);
    let mut gateways =
        snapshot.config.iter().flat_map(|config| &config.return_path).flat_map(|path| &path.spec.gateways);
    ranges.any(|range| subnet.contains(&range.first()) || range.contains(subnet.network()))
        || gateways.any(|(gateway, _)| subnet.contains(gateway))
        || snapshot.options.control_plane.iter().flat_map(|own| &own.addresses).any(|address| subnet.contains(address))
}
