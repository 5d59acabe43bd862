//! The difference of two sets of routes as a session sees it: the prefixes to withdraw and those to announce.

use std::collections::HashMap;
use std::sync::Arc;

use ipnet::IpNet;

use super::RouteSet;
use super::export::Export;
use crate::wire::{Family, PerFamily};

/// The prefixes to withdraw and to announce, as indices into their sets: four octets each.
#[derive(Debug, Default)]
pub(super) struct Delta {
    /// Indices into the base set, ascending.
    pub(super) withdrawn: PerFamily<Vec<u32>>,
    /// Indices into the next set, grouped by route and ascending within a group.
    pub(super) announced: PerFamily<Vec<Announcement>>,
}

/// An index into the next set, and whether the peer has the prefix already, with other attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Announcement(u32);

// === impl Delta ===

impl Delta {
    /// The difference from `base` to `next`. Routes that the session cannot advertise count as absent.
    pub(super) fn between(base: &RouteSet, next: &RouteSet, export: &Export) -> Self {
        let mut delta = Self::default();
        for family in Family::ALL.into_iter().filter(|family| export.carries(*family)) {
            let (before, after) = (exportable(base, export, family), exportable(next, export, family));
            // Cached comparisons by pair of route numbers. Adjacent prefixes mostly have the same pair.
            let mut compared = HashMap::<(u32, u32), bool, foldhash::fast::RandomState>::default();
            let mut last = None;
            let mut same = |pair: (u32, u32)| {
                if let Some((last, same)) = last
                    && last == pair
                {
                    return same;
                }
                let (Some(old), Some(new)) = (base.route(pair.0), next.route(pair.1)) else { return false };
                let same_attributes = || old == new || export.attributes(old, family) == export.attributes(new, family);
                let same = Arc::ptr_eq(old, new) || *compared.entry(pair).or_insert_with(same_attributes);
                last = Some((pair, same));
                same
            };
            let (withdrawn, mut announced) = match family {
                Family::Ipv4 => diff(base.ipv4(), next.ipv4(), &before, &after, &mut same),
                Family::Ipv6 => diff(base.ipv6(), next.ipv6(), &before, &after, &mut same),
            };
            sort_by_route(&mut announced, next, family);
            *delta.withdrawn.get_mut(family) = withdrawn;
            *delta.announced.get_mut(family) = announced;
        }
        delta
    }

    /// The prefixes that are withdrawn or announced.
    pub(super) fn prefixes(&self, base: &RouteSet, next: &RouteSet) -> Vec<IpNet> {
        let mut prefixes = Vec::new();
        for family in Family::ALL {
            let index = |index: &u32| usize::try_from(*index).unwrap_or(usize::MAX);
            let withdrawn = self.withdrawn.get(family).iter().filter_map(|at| base.at(family, index(at)));
            let announced = self.announced.get(family).iter().filter_map(|at| next.at(family, at.index()));
            prefixes.extend(withdrawn.chain(announced).map(|(prefix, _)| prefix));
        }
        prefixes
    }

    /// The announcements of a route refresh: all routes of one family, which the peer has already.
    pub(super) fn refresh(set: &RouteSet, family: Family, export: &Export) -> Self {
        let mut delta = Self::default();
        let all = std::mem::take(Self::between(&RouteSet::default(), set, export).announced.get_mut(family));
        *delta.announced.get_mut(family) =
            all.into_iter().map(|announcement| Announcement::new(announcement.index(), true)).collect();
        delta
    }

    /// The routes that a peer has after only the first `withdrawn` withdrawals and `announced` announcements of each family.
    pub(super) fn apply_part(
        &self,
        base: &RouteSet,
        next: &RouteSet,
        withdrawn: PerFamily<usize>,
        announced: PerFamily<usize>,
    ) -> RouteSet {
        let mut routes = base.routes().to_vec();
        routes.extend_from_slice(next.routes());
        let offset = u32::try_from(base.routes().len()).unwrap_or(u32::MAX);
        let part = |family: Family| {
            let withdrawn = self.withdrawn.get(family).get(..*withdrawn.get(family)).unwrap_or_default();
            let announced = self.announced.get(family).get(..*announced.get(family)).unwrap_or_default();
            (withdrawn, announced)
        };
        let ipv4 = apply(base.ipv4(), next.ipv4(), offset, part(Family::Ipv4));
        let ipv6 = apply(base.ipv6(), next.ipv6(), offset, part(Family::Ipv6));
        RouteSet::canonical(&routes, ipv4, ipv6)
    }
}

// === impl Announcement ===

impl Announcement {
    /// The top bit: indices are below 2^31.
    const KNOWN: u32 = 1 << 31;

    fn new(index: usize, known: bool) -> Self {
        let index = u32::try_from(index).unwrap_or(u32::MAX) & !Self::KNOWN;
        Self(if known { index | Self::KNOWN } else { index })
    }

    pub(super) fn index(self) -> usize {
        usize::try_from(self.0 & !Self::KNOWN).unwrap_or(usize::MAX)
    }

    /// Whether the peer has the prefix already.
    pub(super) fn is_known(self) -> bool {
        self.0 & Self::KNOWN != 0
    }
}

/// For each route number, whether the session can advertise it for this family.
fn exportable(set: &RouteSet, export: &Export, family: Family) -> Vec<bool> {
    set.routes().iter().map(|route| export.check(route, family).is_ok()).collect()
}

/// Groups the prefixes by route; the sort is stable.
fn sort_by_route(announced: &mut Vec<Announcement>, next: &RouteSet, family: Family) {
    let number = |announced: &Announcement| {
        next.at(family, announced.index()).and_then(|(_, number)| usize::try_from(number).ok()).unwrap_or_default()
    };
    if next.routes().len() < 2 || announced.is_sorted_by_key(number) {
        return;
    }
    // A counting sort, as route numbers are small and dense. First compute the start offset of each route.
    let mut offsets = vec![0_usize; next.routes().len().saturating_add(1)];
    for announcement in announced.iter() {
        if let Some(count) = offsets.get_mut(number(announcement).saturating_add(1)) {
            *count = count.saturating_add(1);
        }
    }
    let mut sum = 0_usize;
    for begin in &mut offsets {
        sum = sum.saturating_add(*begin);
        *begin = sum;
    }
    let mut sorted = announced.clone();
    for announcement in announced.iter() {
        let Some(at) = offsets.get_mut(number(announcement)) else { continue };
        if let Some(slot) = sorted.get_mut(*at) {
            *slot = *announcement;
        }
        *at = at.saturating_add(1);
    }
    *announced = sorted;
}

/// Compares two sorted lists of prefixes with route numbers. `before` and `after` mark the routes of `base` and `next` that can be
/// advertised.
fn diff<P: Copy + Ord>(
    base: &[(P, u32)],
    next: &[(P, u32)],
    before: &[bool],
    after: &[bool],
    same: &mut impl FnMut((u32, u32)) -> bool,
) -> (Vec<u32>, Vec<Announcement>) {
    let (mut withdrawn, mut announced) = (Vec::new(), Vec::new());
    if base.is_empty() {
        announced.reserve_exact(next.len());
    } else if next.is_empty() {
        withdrawn.reserve_exact(base.len());
    }
    let flag = |flags: &[bool], number: u32| {
        usize::try_from(number).ok().and_then(|at| flags.get(at)).copied().unwrap_or_default()
    };
    let index = |at: usize| u32::try_from(at).unwrap_or(u32::MAX);
    let (mut base_entries, mut next_entries) = (base.iter().enumerate().peekable(), next.iter().enumerate().peekable());
    loop {
        match (base_entries.peek(), next_entries.peek()) {
            (None, None) => break,
            (Some((_, old)), Some((_, new))) if old.0 == new.0 => {
                let (Some((old_index, old)), Some((new_index, new))) = (base_entries.next(), next_entries.next())
                else {
                    break;
                };
                match (flag(before, old.1), flag(after, new.1)) {
                    (true, true) if same((old.1, new.1)) => {}
                    (known, true) => announced.push(Announcement::new(new_index, known)),
                    (true, false) => withdrawn.push(index(old_index)),
                    (false, false) => {}
                }
            }
            (Some((_, old)), new) if new.is_none_or(|(_, new)| old.0 < new.0) => {
                let Some((old_index, old)) = base_entries.next() else { break };
                if flag(before, old.1) {
                    withdrawn.push(index(old_index));
                }
            }
            _ => {
                let Some((new_index, new)) = next_entries.next() else { break };
                if flag(after, new.1) {
                    announced.push(Announcement::new(new_index, false));
                }
            }
        }
    }
    (withdrawn, announced)
}

/// The sorted list after withdrawals and announcements. The route numbers of `next` are shifted by `offset`, to follow those of `base`.
fn apply<P: Copy + Ord>(
    base: &[(P, u32)],
    next: &[(P, u32)],
    offset: u32,
    (withdrawn, announced): (&[u32], &[Announcement]),
) -> Vec<(P, u32)> {
    let mut next_entries = announced.iter().filter_map(|announced| next.get(announced.index())).collect::<Vec<_>>();
    next_entries.sort_unstable_by_key(|(prefix, _)| *prefix);
    let mut next_entries =
        next_entries.into_iter().map(|(prefix, number)| (*prefix, number.saturating_add(offset))).peekable();
    let mut withdrawn = withdrawn.iter().filter_map(|index| usize::try_from(*index).ok()).peekable();
    let mut result = Vec::with_capacity(base.len().saturating_add(announced.len()));
    for (index, entry) in base.iter().enumerate() {
        while let Some(new) = next_entries.next_if(|(prefix, _)| *prefix < entry.0) {
            result.push(new);
        }
        let gone = withdrawn.next_if(|withdrawn| *withdrawn == index).is_some();
        if let Some(new) = next_entries.next_if(|(prefix, _)| *prefix == entry.0) {
            result.push(new);
        } else if !gone {
            result.push(*entry);
        }
    }
    result.extend(next_entries);
    result
}
