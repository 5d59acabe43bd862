//! Path attributes (RFC 4271 section 5 and later documents), decoded.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bytes::BufMut;

use super::{Community, ExtendedCommunity, LargeCommunity};

/// Stands in for an AS number that does not fit into two octets (RFC 6793 section 9).
pub const AS_TRANS: u32 = 23_456;

/// The path attributes of a route. Lists whose order is irrelevant are sorted and deduplicated, so that equal routes have equal attributes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Attributes {
    /// ORIGIN, code 1.
    pub origin: Origin,
    /// AS_PATH, code 2, completed from AS4_PATH, code 17.
    pub as_path: AsPath,
    /// NEXT_HOP, code 3, or the next hop of MP_REACH_NLRI, code 14.
    pub next_hop: NextHop,
    /// MULTI_EXIT_DISC, code 4.
    pub med: Option<u32>,
    /// LOCAL_PREF, code 5; within an AS only.
    pub local_pref: Option<u32>,
    /// ATOMIC_AGGREGATE, code 6.
    pub atomic_aggregate: bool,
    /// AGGREGATOR, code 7, completed from AS4_AGGREGATOR, code 18.
    pub aggregator: Option<Aggregator>,
    /// COMMUNITIES, code 8.
    pub communities: Vec<Community>,
    /// ORIGINATOR_ID, code 9 (RFC 4456).
    pub originator_id: Option<Ipv4Addr>,
    /// CLUSTER_LIST, code 10 (RFC 4456), in the received order.
    pub cluster_list: Vec<Ipv4Addr>,
    /// EXTENDED COMMUNITIES, code 16.
    pub extended_communities: Vec<ExtendedCommunity>,
    /// LARGE_COMMUNITY, code 32.
    pub large_communities: Vec<LargeCommunity>,
    /// Only To Customer, code 35 (RFC 9234).
    pub otc: Option<u32>,
    /// Unrecognized transitive attributes, by code; they are passed on with the Partial bit.
    pub unknown: Vec<UnknownAttribute>,
}

/// ORIGIN: how the route came into BGP.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    /// From an interior protocol of the originating AS.
    #[default]
    Igp = 0,
    /// From the EGP protocol.
    Egp = 1,
    /// By other means.
    Incomplete = 2,
}

/// AS_PATH: the ASes that the route has passed, the latest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AsPath(pub Vec<AsSegment>);

/// A segment of an AS_PATH.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AsSegment {
    /// Segment type.
    pub kind: SegmentKind,
    /// AS numbers, at least one. More than 255 are sent as several segments.
    pub asns: Vec<u32>,
}

/// Segment types (RFC 4271 section 4.3, RFC 5065).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SegmentKind {
    /// AS_SET: unordered.
    Set = 1,
    /// AS_SEQUENCE: ordered.
    Sequence = 2,
    /// AS_CONFED_SEQUENCE: ordered, within a confederation.
    ConfedSequence = 3,
    /// AS_CONFED_SET: unordered, within a confederation.
    ConfedSet = 4,
}

/// Next hop of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NextHop {
    /// One address.
    Address(IpAddr),
    /// A global and a link-local IPv6 address (RFC 2545 section 3).
    LinkLocal {
        /// Global address; the link-local one again, or `::`, where the sender has none.
        global: Ipv6Addr,
        /// Link-local address.
        link_local: Ipv6Addr,
    },
}

/// AGGREGATOR: the speaker that formed an aggregate route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Aggregator {
    /// AS number of the speaker.
    pub asn: u32,
    /// BGP Identifier of the speaker.
    pub router_id: Ipv4Addr,
}

/// An unrecognized attribute.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnknownAttribute {
    /// Attribute flags.
    pub flags: u8,
    /// Attribute type code.
    pub code: u8,
    /// Attribute value.
    pub value: Vec<u8>,
}

// === impl Attributes ===

impl Attributes {
    /// The attributes of a route that originates here: ORIGIN IGP, an empty AS_PATH and the next hop.
    pub fn new(next_hop: NextHop) -> Self {
        Self {
            origin: Origin::Igp,
            as_path: AsPath::default(),
            next_hop,
            med: None,
            local_pref: None,
            atomic_aggregate: false,
            aggregator: None,
            communities: Vec::new(),
            originator_id: None,
            cluster_list: Vec::new(),
            extended_communities: Vec::new(),
            large_communities: Vec::new(),
            otc: None,
            unknown: Vec::new(),
        }
    }
}

// === impl AsPath ===

impl AsPath {
    /// Length of the path in the decision process: a set counts as one AS, segments of a confederation as none (RFC 4271
    /// section 9.1.2.2, RFC 5065 section 5.3).
    pub fn hops(&self) -> usize {
        let hops = |segment: &AsSegment| match segment.kind {
            SegmentKind::Sequence => segment.asns.len(),
            SegmentKind::Set => 1,
            SegmentKind::ConfedSequence | SegmentKind::ConfedSet => 0,
        };
        self.0.iter().map(hops).sum()
    }

    /// How often an AS is in the path.
    pub fn count(&self, asn: u32) -> usize {
        self.0.iter().flat_map(|segment| &segment.asns).filter(|other| **other == asn).count()
    }

    /// The neighbouring AS: the first of the path; `None` for an empty path and for one that begins with a set.
    pub fn first(&self) -> Option<u32> {
        match self.0.first()? {
            AsSegment { kind: SegmentKind::Sequence, asns } => asns.first().copied(),
            _ => None,
        }
    }

    /// Prepends an AS `times` times (RFC 4271 section 5.1.2).
    pub fn prepend(&mut self, asn: u32, times: usize) {
        if times == 0 {
            return;
        }
        let asns = std::iter::repeat_n(asn, times);
        match self.0.first_mut() {
            Some(AsSegment { kind: SegmentKind::Sequence, asns: first }) => {
                first.splice(0..0, asns);
            }
            _ => self.0.insert(0, AsSegment { kind: SegmentKind::Sequence, asns: asns.collect() }),
        }
    }
}

impl fmt::Display for AsPath {
    /// `64500 64501 {64502,64503}`, as routers print it: segments of a confederation in parentheses or brackets, `local` for an
    /// empty path.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("local");
        }
        for (index, segment) in self.0.iter().enumerate() {
            let (open, separator, close) = match segment.kind {
                SegmentKind::Set => ("{", ",", "}"),
                SegmentKind::Sequence => ("", " ", ""),
                SegmentKind::ConfedSequence => ("(", " ", ")"),
                SegmentKind::ConfedSet => ("[", ",", "]"),
            };
            let asns: Vec<String> = segment.asns.iter().map(ToString::to_string).collect();
            write!(f, "{}{open}{}{close}", if index == 0 { "" } else { " " }, asns.join(separator))?;
        }
        Ok(())
    }
}

/// An AS number for a two-octet field: AS_TRANS where it does not fit.
pub(crate) fn two_octets(asn: u32) -> u16 {
    const { assert!(AS_TRANS == 23_456) };
    u16::try_from(asn).unwrap_or(23_456)
}

// === impl Origin ===

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Igp => "IGP",
            Self::Egp => "EGP",
            Self::Incomplete => "incomplete",
        })
    }
}

// === impl NextHop ===

impl NextHop {
    /// Whether this is an IPv4 address.
    pub(super) fn is_ipv4(&self) -> bool {
        matches!(self, Self::Address(IpAddr::V4(_)))
    }

    /// Appends length and addresses as in MP_REACH_NLRI.
    pub(super) fn encode(&self, out: &mut impl BufMut) {
        match self {
            Self::Address(IpAddr::V4(address)) => {
                out.put_u8(4);
                out.put_slice(&address.octets());
            }
            Self::Address(IpAddr::V6(address)) => {
                out.put_u8(16);
                out.put_slice(&address.octets());
            }
            Self::LinkLocal { global, link_local } => {
                out.put_u8(32);
                out.put_slice(&global.octets());
                out.put_slice(&link_local.octets());
            }
        }
    }
}

impl fmt::Display for NextHop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::LinkLocal { global, link_local } if global.is_unspecified() || global == link_local => {
                link_local.fmt(f)
            }
            Self::LinkLocal { global, link_local } => write!(f, "{global} ({link_local})"),
        }
    }
}
