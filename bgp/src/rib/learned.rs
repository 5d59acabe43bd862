//! Learned routes for the kernel: the next hops of the best path and of its equal-cost paths (ECMP).

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use super::adj_in::AdjRibIn;
use super::best_path::BestPath;
use super::peer::{PeerId, next_hop};
use crate::wire::{Attributes, ExtendedCommunity};

/// Largest weight of a next hop, as in Linux.
const MAX_WEIGHT: u16 = 256;

/// The selected route to a learned prefix, or its withdrawal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LearnedRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// All next hops, sorted and without duplicates; empty: there is no route to the prefix any more.
    pub next_hops: Vec<WeightedNextHop>,
    /// LOCAL_PREF of the best path; 0: it has none.
    pub local_pref: u32,
}

/// A next hop of a learned route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WeightedNextHop {
    /// Address of the next hop. An IPv4 route may have an IPv6 next hop (RFC 8950).
    pub address: IpAddr,
    /// Index of the interface, for a link-local address.
    pub interface: Option<u32>,
    /// Share of the traffic, 1 to 256: by link bandwidth where all paths have one (RFC 10005).
    pub weight: u16,
}

/// The next hops of a best path.
pub(super) fn next_hops(best: &BestPath, adj_in: &BTreeMap<PeerId, AdjRibIn>) -> Vec<WeightedNextHop> {
    let paths: Vec<&BestPath> = std::iter::once(best).chain(&best.multipath).collect();
    let bandwidths: Option<Vec<f32>> = paths.iter().map(|path| bandwidth(&path.attributes)).collect();
    let bandwidths = bandwidths.filter(|_| paths.len() > 1).unwrap_or_default();
    let max_bandwidth = bandwidths.iter().copied().fold(0.0, f32::max);
    let mut next_hops = Vec::with_capacity(paths.len());
    for (number, path) in paths.into_iter().enumerate() {
        let session = adj_in.get(&path.peer).and_then(|adj_in| adj_in.session.as_deref());
        let (address, interface) = next_hop(&path.attributes, session);
        let weight = bandwidths.get(number).map_or(1, |bandwidth| weight(*bandwidth, max_bandwidth));
        next_hops.push(WeightedNextHop { address, interface, weight });
    }
    next_hops.sort_unstable();
    next_hops.dedup_by_key(|next_hop| (next_hop.address, next_hop.interface));
    next_hops
}

fn bandwidth(attributes: &Attributes) -> Option<f32> {
    let mut bandwidths = attributes.extended_communities.iter().filter_map(ExtendedCommunity::as_link_bandwidth);
    bandwidths.next().map(|bandwidth| bandwidth.bytes_per_second)
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "between 1 and 256")]
fn weight(bandwidth: f32, max_bandwidth: f32) -> u16 {
    let share = if max_bandwidth > 0.0 { bandwidth / max_bandwidth } else { 1.0 };
    (share * f32::from(MAX_WEIGHT)).clamp(1.0, f32::from(MAX_WEIGHT)).round() as u16
}
