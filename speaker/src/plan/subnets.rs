//! The subnets of the members. Clients ask for an address by ARP or NDP only in its subnet, so the nodes there are elected first.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_config::{Interfaces, L2Advertisement};
use ferrolb_gossip::{NodeName, View};
use ipnet::IpNet;

use super::snapshot::Snapshot;
use super::strategy::Strategy;

/// The subnets of all members; empty where they do not count in elections.
#[derive(Debug, Default)]
pub(super) struct MemberSubnets {
    all: BTreeSet<IpNet>,
    lengths: BTreeSet<u8>,
}

/// For each address of a Service, the subnets of members that contain it. An address without any is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServiceSubnets(Vec<Vec<IpNet>>);

/// The subnets of all members; `None`: a member does not publish its own.
pub(crate) fn of_members(view: &View) -> Option<BTreeSet<IpNet>> {
    let mut all = BTreeSet::new();
    for name in view.members.keys() {
        all.extend(of_member(view, name)?);
    }
    Some(all)
}

/// The subnets that count in elections. None do until all members publish theirs.
pub(crate) fn in_elections(snapshot: &Snapshot) -> BTreeSet<IpNet> {
    of_members(&snapshot.view).filter(|_| snapshot.options.strategy == Strategy::Balanced).unwrap_or_default()
}

/// Whether subnets count for an advertisement. They do not if it names interfaces.
pub(crate) fn count_for(advertisement: &L2Advertisement) -> bool {
    advertisement.interfaces == Interfaces::All
}

fn of_member<'a>(view: &'a View, name: &NodeName) -> Option<&'a BTreeSet<IpNet>> {
    view.facts.get(name)?.subnets.as_ref()
}

// === impl MemberSubnets ===

impl MemberSubnets {
    pub(super) fn new(snapshot: &Snapshot) -> Self {
        let all = in_elections(snapshot);
        Self { lengths: all.iter().map(IpNet::prefix_len).collect(), all }
    }

    pub(super) fn of_service(&self, addresses: &[IpAddr], advertisements: &[&L2Advertisement]) -> ServiceSubnets {
        let mut found = ServiceSubnets::default();
        if !advertisements.iter().all(|ad| count_for(ad)) {
            return found;
        }

        for address in addresses {
            let possible = self.lengths.iter().filter_map(|len| Some(IpNet::new(*address, *len).ok()?.trunc()));
            let subnets: Vec<IpNet> = possible.filter(|subnet| self.all.contains(subnet)).collect();
            if !subnets.is_empty() {
                found.0.push(subnets);
            }
        }
        found
    }
}

// === impl ServiceSubnets ===

impl ServiceSubnets {
    /// One subnet for each address that a member is outside of.
    pub(super) fn missing_at(&self, view: &View, name: &NodeName) -> impl Iterator<Item = IpNet> {
        let own = of_member(view, name);
        let is_own = move |subnet| own.is_some_and(|own| own.contains(subnet));
        self.0.iter().filter(move |subnets| !subnets.iter().any(is_own)).filter_map(|subnets| subnets.last().copied())
    }
}
