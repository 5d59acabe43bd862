//! An ordered map from prefixes to small values, in sorted arrays without padding.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

/// Number of entries at which a page splits. A change moves at most this many, however large the map is.
const PAGE_SIZE: usize = 256;
/// Number of entries by which the capacity of a page grows and shrinks.
const CAPACITY_STEP: usize = 16;

/// The octets of a network address, and the prefix length.
type Key<const N: usize> = ([u8; N], u8);

/// Values by prefix.
#[derive(Debug, Clone, Default)]
pub(crate) struct PrefixMap<V> {
    ipv4: Pages<4, V>,
    ipv6: Pages<16, V>,
    len: usize,
}

/// The entries of one address family: sorted arrays, each keyed by the lower bound of its range. No page is empty.
#[derive(Debug, Clone, Default)]
struct Pages<const N: usize, V>(BTreeMap<Key<N>, Vec<(Key<N>, V)>>);

// === impl PrefixMap ===

impl<V: Copy> PrefixMap<V> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, prefix: &IpNet) -> Option<V> {
        match prefix.network() {
            IpAddr::V4(address) => self.ipv4.get((address.octets(), prefix.prefix_len())),
            IpAddr::V6(address) => self.ipv6.get((address.octets(), prefix.prefix_len())),
        }
    }

    pub(crate) fn insert(&mut self, prefix: IpNet, value: V) -> Option<V> {
        let previous = match prefix.network() {
            IpAddr::V4(address) => self.ipv4.insert((address.octets(), prefix.prefix_len()), value),
            IpAddr::V6(address) => self.ipv6.insert((address.octets(), prefix.prefix_len()), value),
        };
        self.len += usize::from(previous.is_none());
        previous
    }

    pub(crate) fn remove(&mut self, prefix: &IpNet) -> Option<V> {
        let previous = match prefix.network() {
            IpAddr::V4(address) => self.ipv4.remove((address.octets(), prefix.prefix_len())),
            IpAddr::V6(address) => self.ipv6.remove((address.octets(), prefix.prefix_len())),
        };
        self.len -= usize::from(previous.is_some());
        previous
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (IpNet, V)> {
        self.ipv4.iter().chain(self.ipv6.iter())
    }
}

// === impl Pages ===

impl<const N: usize, V: Copy> Pages<N, V>
where
    IpAddr: From<[u8; N]>,
{
    fn get(&self, key: Key<N>) -> Option<V> {
        let (_, page) = self.0.range(..=key).next_back()?;
        page.get(Self::search(page, key).ok()?).map(|(_, value)| *value)
    }

    fn insert(&mut self, key: Key<N>, value: V) -> Option<V> {
        let Some((_, page)) = self.0.range_mut(..=key).next_back() else {
            self.0.insert(([0; N], 0), vec![(key, value)]);
            return None;
        };
        let index = match Self::search(page, key) {
            Ok(index) => return page.get_mut(index).map(|(_, previous)| std::mem::replace(previous, value)),
            Err(index) => index,
        };
        if page.len() == page.capacity() {
            page.reserve_exact(CAPACITY_STEP.min(page.len()));
        }
        page.insert(index, (key, value));
        if page.len() == PAGE_SIZE
            && let Some(&(middle, _)) = page.get(PAGE_SIZE / 2)
        {
            let upper = page.split_off(PAGE_SIZE / 2);
            page.shrink_to_fit();
            self.0.insert(middle, upper);
        }
        None
    }

    fn remove(&mut self, key: Key<N>) -> Option<V> {
        let (&lower_bound, page) = self.0.range_mut(..=key).next_back()?;
        let (_, value) = page.remove(Self::search(page, key).ok()?);
        if page.is_empty() {
            self.0.remove(&lower_bound);
        } else if page.capacity() - page.len() > CAPACITY_STEP {
            page.shrink_to_fit();
        }
        Some(value)
    }

    fn iter(&self) -> impl Iterator<Item = (IpNet, V)> {
        let entries = self.0.values().flatten();
        entries.filter_map(|&((address, length), value)| Some((IpNet::new(address.into(), length).ok()?, value)))
    }

    fn search(page: &[(Key<N>, V)], key: Key<N>) -> Result<usize, usize> {
        page.binary_search_by(|(other, _)| other.cmp(&key))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;

    use super::*;

    fn host(number: u32) -> IpNet {
        IpAddr::V4(Ipv4Addr::from_bits(number)).into()
    }

    #[test]
    fn prefixes_take_little_more_than_their_octets_in_any_order() {
        for factor in [1, u32::MAX, 2_654_435_761] {
            let prefixes = || (0..20_000_u32).map(|number| host(number.wrapping_mul(factor)));
            let octets = |map: &PrefixMap<[u8; 4]>| -> usize {
                map.ipv4.0.values().map(|page| size_of_val(page) + page.capacity() * size_of_val(&page[0])).sum()
            };
            let mut map = PrefixMap::default();
            assert!(prefixes().all(|prefix| map.insert(prefix, [0; 4]).is_none()));
            assert!(octets(&map) <= 10 * 20_000, "{factor}: {}", octets(&map));
            assert!(prefixes().step_by(2).all(|prefix| map.remove(&prefix).is_some()));
            assert!(octets(&map) <= 12 * 10_000, "{factor}: {}", octets(&map));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Each step changes a run of prefixes, so that pages split and become empty.
        #[test]
        fn a_prefix_map_is_an_ordered_map(
            steps in prop::collection::vec((0..1500_u32, 0..600_u32, -2..=3_i32, any::<Option<u8>>()), 0..20),
        ) {
            let (mut map, mut model) = (PrefixMap::default(), BTreeMap::new());
            for (mut number, count, stride, value) in steps {
                for _ in 0..count {
                    let prefix = host(number);
                    let (previous, expected) = match value {
                        Some(value) => (map.insert(prefix, value), model.insert(prefix, value)),
                        None => (map.remove(&prefix), model.remove(&prefix)),
                    };
                    prop_assert_eq!(previous, expected);
                    prop_assert_eq!(map.get(&prefix), value);
                    number = number.wrapping_add_signed(stride);
                }
                prop_assert_eq!(map.len(), model.len());
                prop_assert!(map.iter().eq(model.clone()));
                prop_assert!(map.ipv4.0.values().all(|page| (1..PAGE_SIZE).contains(&page.len())));
            }
        }
    }
}
