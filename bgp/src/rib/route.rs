//! A route that this node originates, without the attributes that depend on the session: [`Export`](super::export::Export) adds
//! AS_PATH, the local next hop, and LOCAL_PREF where it is sent.

use crate::wire::{Community, ExtendedCommunity, LargeCommunity, LinkBandwidth, NextHop, Origin, two_octets};

const OCTETS_IN_A_MEGABIT: f32 = 125_000.0;

/// Attributes of a local route. Prefixes with equal ones travel in the same UPDATE: share one `Arc` among them.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Route {
    /// ORIGIN.
    pub origin: Origin,
    /// NEXT_HOP; `None`: the local address of the session.
    pub next_hop: Option<NextHop>,
    /// LOCAL_PREF, sent to internal peers only; `None`: 100 (RFC 4271 section 5.1.5 requires one in each UPDATE).
    pub local_pref: Option<u32>,
    /// MULTI_EXIT_DISC, sent to internal and external peers.
    pub med: Option<u32>,
    /// Additional copies of this router's AS in the AS_PATH that external peers see; 0 to 255. Internal peers see
    /// none, since a path with their own AS is a loop to them.
    pub prepend: u8,
    /// AS numbers that a filter has prepended to the AS_PATH. Internal peers see them, too.
    pub as_path_prefix: Vec<u32>,
    /// COMMUNITIES; order and repetitions do not matter.
    pub communities: Vec<Community>,
    /// EXTENDED COMMUNITIES; order and repetitions do not matter.
    pub extended_communities: Vec<ExtendedCommunity>,
    /// LARGE_COMMUNITY; order and repetitions do not matter.
    pub large_communities: Vec<LargeCommunity>,
    /// Link bandwidth: this node's share of the traffic among the nodes that advertise the same prefix; sent as an extended community with
    /// this router's AS.
    pub bandwidth: Option<RouteBandwidth>,
}

/// Link bandwidth of a route (RFC 10005). Only its proportion to that of other routes counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RouteBandwidth {
    /// Megabits a second.
    pub megabits: u16,
    /// Whether the community is transitive: see [`LinkBandwidth::transitive`](crate::wire::LinkBandwidth::transitive).
    pub transitive: bool,
}

// === impl Route ===

impl Route {
    /// Default LOCAL_PREF, as in FRR and BIRD.
    pub const LOCAL_PREF: u32 = 100;
}

// === impl RouteBandwidth ===

impl RouteBandwidth {
    /// The link bandwidth extended community with this AS number.
    pub(super) fn community(self, asn: u32) -> ExtendedCommunity {
        ExtendedCommunity::link_bandwidth(LinkBandwidth {
            transitive: self.transitive,
            asn: two_octets(asn),
            bytes_per_second: f32::from(self.megabits) * OCTETS_IN_A_MEGABIT,
        })
    }
}
