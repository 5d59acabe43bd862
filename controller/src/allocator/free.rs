//! The free addresses of a pool as intervals.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ferrolb_config::addresses::{AddressRange, count_buggy, is_buggy};
use ferrolb_source::Family;

use super::families::PerFamily;

/// Position of an address in its pool: index of the range, and the address as a number. Addresses are allocated in order of position.
pub(super) type Position = (usize, u128);

/// The free addresses of one pool. No interval begins or ends with an address that `avoidBuggyIPs` skips, so the first free
/// address is found without a search.
#[derive(Debug)]
pub(super) struct FreeAddresses {
    ranges: Vec<Range>,
    avoid_buggy_ips: bool,
    /// Ranges with free addresses: full ranges are not searched.
    open: PerFamily<BTreeSet<usize>>,
}

/// An address range of a pool, with its free intervals.
#[derive(Debug)]
struct Range {
    span: AddressRange,
    family: Family,
    /// Free intervals, inclusive, as a map from last to first address: allocating the lowest address leaves the key unchanged.
    intervals: BTreeMap<u128, u128>,
}

// === impl FreeAddresses ===

impl FreeAddresses {
    pub(super) fn new(ranges: &[AddressRange], avoid_buggy_ips: bool) -> Self {
        let range = |span: &AddressRange| {
            let mut range = Range { span: *span, family: Family::of(span.first()), intervals: BTreeMap::new() };
            range.insert(number(span.first()), number(span.last()), avoid_buggy_ips);
            range
        };
        let ranges: Vec<Range> = ranges.iter().map(range).collect();
        let mut open = PerFamily::<BTreeSet<usize>>::default();
        for (index, range) in ranges.iter().enumerate().filter(|(_, range)| !range.intervals.is_empty()) {
            open.of_mut(range.family).insert(index);
        }
        Self { ranges, avoid_buggy_ips, open }
    }

    /// The first free address of a family, in order of the ranges.
    pub(super) fn first(&self, family: Family) -> Option<Position> {
        let index = *self.open.of(family).first()?;
        let (_, first) = self.ranges.get(index)?.intervals.first_key_value()?;
        Some((index, *first))
    }

    /// The address at a position.
    pub(super) fn address(&self, (index, number): Position) -> Option<IpAddr> {
        self.ranges.get(index).map(|range| address(number, range.family))
    }

    /// All addresses of a family, free or not, in order of position.
    pub(super) fn all(&self, family: Family) -> impl Iterator<Item = IpAddr> {
        let ranges = self.ranges.iter().filter(move |range| range.family == family);
        let all = ranges.flat_map(move |range| {
            (number(range.span.first())..=number(range.span.last())).map(move |number| address(number, family))
        });
        all.filter(|ip| !(self.avoid_buggy_ips && is_buggy(*ip)))
    }

    pub(super) fn take(&mut self, (index, number): Position) {
        let avoid = self.avoid_buggy_ips;
        let Some(range) = self.ranges.get_mut(index) else { return };
        range.take(number, avoid);
        if range.intervals.is_empty() {
            self.open.of_mut(range.family).remove(&index);
        }
    }

    pub(super) fn give_back(&mut self, (index, number): Position) {
        let avoid = self.avoid_buggy_ips;
        let Some(range) = self.ranges.get_mut(index) else { return };
        if range.intervals.is_empty() {
            self.open.of_mut(range.family).insert(index);
        }
        range.give_back(number, avoid);
    }

    /// Number of addresses of a family, free or not.
    pub(super) fn total(&self, family: Family) -> u128 {
        let size = |range: &Range| {
            let all = (number(range.span.last()) - number(range.span.first())).saturating_add(1);
            if self.avoid_buggy_ips { all - count_buggy(&range.span) } else { all }
        };
        self.ranges.iter().filter(|range| range.family == family).map(size).fold(0, u128::saturating_add)
    }
}

// === impl Range ===

impl Range {
    fn skipped(&self, number: u128, avoid: bool) -> bool {
        avoid && is_buggy(address(number, self.family))
    }

    /// Adds an interval, trimmed of skipped addresses at both ends. At most two skipped addresses are adjacent.
    fn insert(&mut self, mut first: u128, mut last: u128, avoid: bool) {
        while first < last && self.skipped(first, avoid) {
            first += 1;
        }
        while first < last && self.skipped(last, avoid) {
            last -= 1;
        }
        if !self.skipped(first, avoid) {
            self.intervals.insert(last, first);
        }
    }

    fn take(&mut self, number: u128, avoid: bool) {
        let Some((&last, &first)) = self.intervals.range(number..).next().filter(|(_, first)| **first <= number) else {
            return;
        };
        if number == last {
            self.intervals.remove(&last);
            if first < number {
                self.insert(first, number - 1, avoid);
            }
            return;
        }
        // The last address of an interval is never skipped, so the loop ends there at the latest.
        let mut above = number + 1;
        while self.skipped(above, avoid) {
            above += 1;
        }
        if let Some(start) = self.intervals.get_mut(&last) {
            *start = above;
        }
        if first < number {
            self.insert(first, number - 1, avoid);
        }
    }

    fn give_back(&mut self, given: u128, avoid: bool) {
        let (lowest, highest) = (number(self.span.first()), number(self.span.last()));
        // Skipped addresses may lie between this one and the free interval that it joins.
        let mut below = given;
        while below > lowest && self.skipped(below - 1, avoid) {
            below -= 1;
        }
        let joined = if below > lowest { self.intervals.remove(&(below - 1)) } else { None };
        let first = joined.unwrap_or(given);
        let mut above = given;
        while above < highest && self.skipped(above + 1, avoid) {
            above += 1;
        }
        let next = if above < highest { self.intervals.range_mut(above + 1..).next() } else { None };
        match next {
            Some((_, start)) if *start == above + 1 => *start = first,
            _ => {
                self.intervals.insert(given, first);
            }
        }
    }
}

pub(super) fn number(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => u128::from(u32::from(ip)),
        IpAddr::V6(ip) => u128::from(ip),
    }
}

fn address(number: u128, family: Family) -> IpAddr {
    match family {
        // Every number in here was made from an IPv4 address.
        Family::V4 => IpAddr::V4(Ipv4Addr::from(u32::try_from(number).unwrap_or(u32::MAX))),
        Family::V6 => IpAddr::V6(Ipv6Addr::from(number)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn free(ranges: &[&str], avoid: bool) -> FreeAddresses {
        let ranges: Vec<AddressRange> = ranges.iter().map(|text| AddressRange::parse(text).unwrap()).collect();
        FreeAddresses::new(&ranges, avoid)
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn ranges_come_in_the_order_of_the_pool() {
        let mut pool = free(&["10.0.1.0/31", "10.0.0.0/31"], false);
        for expected in ["10.0.1.0", "10.0.1.1", "10.0.0.0", "10.0.0.1"] {
            let first = pool.first(Family::V4).unwrap();
            assert_eq!(pool.address(first), Some(ip(expected)));
            pool.take(first);
        }
        assert_eq!(pool.first(Family::V4), None);
        assert_eq!(pool.first(Family::V6), None);
    }

    #[test]
    fn a_huge_pool_costs_one_entry() {
        let pool = free(&["10.0.0.0/8", "fd00::/16"], true);
        assert_eq!(pool.ranges.iter().map(|range| range.intervals.len()).sum::<usize>(), 2);
        assert_eq!(pool.total(Family::V4), (1 << 24) - 2 * (1 << 16));
        assert_eq!(free(&["::/0"], false).total(Family::V6), u128::MAX);
    }

    #[test]
    fn the_last_address_there_is_can_be_taken_and_given_back() {
        for (range, last) in
            [("255.255.255.254/31", "255.255.255.255"), ("ffff::/16", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff")]
        {
            let mut pool = free(&[range], false);
            pool.take((0, number(ip(last))));
            pool.give_back((0, number(ip(last))));
            assert_eq!(pool.ranges[0].intervals.len(), 1);
        }
    }

    proptest! {
        /// Compares each step with a `BTreeSet`.
        #[test]
        fn it_behaves_as_a_set_of_addresses(
            start in 0u32..600, length in 0u32..700, avoid: bool,
            steps in prop::collection::vec((any::<bool>(), any::<u32>()), 0..80),
        ) {
            let base = u32::from(Ipv4Addr::new(10, 0, 0, 0)) + start;
            let text = format!("{}-{}", Ipv4Addr::from(base), Ipv4Addr::from(base + length));
            let mut pool = free(&[&text], avoid);
            let all: BTreeSet<IpAddr> = (base..=base + length)
                .map(|n| IpAddr::V4(n.into()))
                .filter(|ip| !(avoid && is_buggy(*ip)))
                .collect();
            prop_assert_eq!(pool.total(Family::V4), all.len() as u128);
            prop_assert_eq!(&pool.all(Family::V4).collect::<BTreeSet<_>>(), &all);
            let all: BTreeSet<Position> = all.iter().map(|ip| (0, number(*ip))).collect();
            let mut naive = all.clone();
            for (take, n) in steps {
                if take {
                    prop_assert_eq!(pool.first(Family::V4), naive.first().copied());
                    if let Some(first) = naive.pop_first() {
                        pool.take(first);
                    }
                } else if !all.is_empty() {
                    let position = *all.iter().nth(n as usize % all.len()).unwrap();
                    if naive.insert(position) {
                        pool.give_back(position);
                    } else {
                        naive.remove(&position);
                        pool.take(position);
                    }
                }
                prop_assert_eq!(pool.first(Family::V4), naive.first().copied());
                // Adjacent intervals are merged, so memory is proportional to the addresses in use.
                prop_assert!(pool.ranges[0].intervals.len() <= all.len() - naive.len() + 1);
            }
        }
    }
}
