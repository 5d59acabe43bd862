//! Groups of Services that share addresses. All addresses of a group have one owner, so that no address is ever announced by two
//! nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use smallvec::SmallVec;

use super::eligibility::EligibleNodes;
use super::priority::Failures;
use super::{AddressSet, Reason, Snapshot};

/// Services with common addresses, in order; rarely more than one.
#[derive(Debug)]
pub(super) struct Group<'a>(pub(super) SmallVec<&'a AddressSet<'a>, 1>);

/// All groups.
#[derive(Debug, Default)]
pub(super) struct Groups<'a> {
    /// Groups by the address that is claimed in gossip for all of their addresses: the first address of the Service, as MetalLB
    /// elects; of several Services the smallest of those.
    pub(super) by_claim: BTreeMap<IpAddr, Group<'a>>,
    /// Union-find links from an address to the claimed address of its group. A claimed address may have no entry.
    parents: BTreeMap<IpAddr, IpAddr>,
}

// === impl Groups ===

impl<'a> Groups<'a> {
    pub(super) fn of(sets: &'a [AddressSet<'a>]) -> Self {
        // Services with several addresses first, so that most of those with one address need no entry.
        let mut parents: BTreeMap<IpAddr, IpAddr> = BTreeMap::new();
        let (several, one): (Vec<_>, Vec<_>) = sets.iter().partition(|set| set.addresses.len() > 1);
        for set in several.into_iter().chain(one) {
            let Some(first) = set.addresses.first() else { continue };
            if set.addresses.len() == 1 && !parents.contains_key(first) {
                continue;
            }
            let roots = set.addresses.iter().filter(|ip| parents.contains_key(ip));
            let mut roots: Vec<IpAddr> = roots.map(|ip| root(&parents, *ip)).collect();
            roots.push(*first);
            let smallest = roots.iter().min().copied().unwrap_or(*first);
            for ip in roots.iter().chain(set.addresses) {
                parents.insert(*ip, smallest);
            }
        }
        let claim = |set: &'a AddressSet<'a>| Some((root(&parents, *set.addresses.first()?), set));
        let mut members: Vec<(IpAddr, &AddressSet<'_>)> = sets.iter().filter_map(claim).collect();
        members.sort_by_key(|(claim, _)| *claim);
        let group = |members: &[(IpAddr, &'a AddressSet<'a>)]| {
            let (claim, _) = members.first()?;
            Some((*claim, Group(members.iter().map(|(_, set)| *set).collect())))
        };
        // Collected at once: sorted insertion would leave the nodes of the map half empty.
        let by_claim = members.chunk_by(|(a, _), (b, _)| a == b).filter_map(group).collect();
        Self { by_claim, parents }
    }

    /// The address that is claimed for `address`.
    pub(super) fn claim_of(&self, address: IpAddr) -> IpAddr {
        root(&self.parents, address)
    }
}

fn root(parents: &BTreeMap<IpAddr, IpAddr>, address: IpAddr) -> IpAddr {
    let mut at = address;
    while let Some(next) = parents.get(&at).filter(|next| **next != at) {
        at = *next;
    }
    at
}

// === impl Group ===

impl Group<'_> {
    /// The nodes that are eligible for every announceable Service of the group, each with its worst priority; if there are none, those of
    /// the first such Service.
    pub(super) fn eligible(&self) -> Arc<EligibleNodes> {
        let lists = self.0.iter().map(|set| &set.eligibility.eligible);
        let mut lists = lists.filter(|list| !list.is_empty());
        let Some(first) = lists.next() else { return Arc::default() };
        let ignores_hints = self.0.iter().any(|set| set.eligibility.ignores_hints);
        let mut common = Arc::clone(first);
        for list in lists.filter(|list| !Arc::ptr_eq(first, list)) {
            Arc::make_mut(&mut common).retain(|node, priority| {
                let Some(other) = list.get(node) else { return false };
                *priority = priority.worst(*other);
                if ignores_hints {
                    priority.hints = Failures::default();
                }
                true
            });
        }
        if common.is_empty() { Arc::clone(first) } else { common }
    }

    /// Whether no Service of the group lacks a quorum.
    pub(super) fn has_quorum(&self) -> bool {
        self.0.iter().all(|set| set.eligibility.no_quorum.is_none())
    }

    /// Whether this node's kube-proxy may not know a Service yet that the last owner of `vip` still serves.
    pub(super) fn awaits_proxy(&self, snapshot: &Snapshot, vip: IpAddr) -> bool {
        let Snapshot { me, view, cluster, .. } = snapshot;
        for set in self.0.iter().filter(|set| snapshot.awaits_proxy(me.as_str(), set.key)) {
            let Some(owner) = view.claims.get(&vip).map(|held| &held.claim.owner) else { return false };
            let mut usable = cluster.endpoints_of(set.key).iter().filter(|endpoint| endpoint.usable);
            if !view.lost.contains_key(owner)
                && !snapshot.awaits_proxy(owner.as_str(), set.key)
                && usable.any(|endpoint| endpoint.node.as_deref() == Some(owner.as_str()))
            {
                return true;
            }
        }
        false
    }

    /// Whether a node lacks an interface for a Service of the group.
    pub(super) fn lacks_interface(&self, node: &ferrolb_gossip::NodeName) -> bool {
        let lacks = |verdict: &Result<_, Reason>| matches!(verdict, Err(Reason::NoUsableInterface { .. }));
        self.0.iter().any(|set| set.eligibility.nodes.get(node).is_some_and(lacks))
    }
}
