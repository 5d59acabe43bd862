//! Communities: standard (RFC 1997), extended (RFC 4360, RFC 5668) and large (RFC 8092).
//!
//! | kind | text |
//! | --- | --- |
//! | standard | `65000:100` |
//! | large | `large:65000:1:2` |
//! | extended | `rt:65000:100`, `soo:192.0.2.1:1`, `bandwidth:65000:12500000` (octets a second), `bandwidth-transitive:65000:12500000`, or the octets: `0x030c000000000008` |

use std::fmt;
use std::net::Ipv4Addr;

/// A standard community: 65535:666 is `0xffff_029a`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Community(pub u32);

/// An extended community as its eight octets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExtendedCommunity(pub [u8; 8]);

/// A large community.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LargeCommunity {
    /// Global Administrator.
    pub global: u32,
    /// Local Data Part 1.
    pub local1: u32,
    /// Local Data Part 2.
    pub local2: u32,
}

/// Link Bandwidth Extended Community (RFC 10005): the weight of a next hop.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LinkBandwidth {
    /// The community leaves the AS that attached it. Many receivers require that on external sessions.
    pub transitive: bool,
    /// AS that attached the community; AS_TRANS for a number of four octets.
    pub asn: u16,
    /// Octets a second.
    pub bytes_per_second: f32,
}

/// Types of extended communities: the form of their first number.
mod kind {
    pub(super) const TWO_OCTET_AS: u8 = 0;
    pub(super) const ADDRESS: u8 = 1;
    pub(super) const FOUR_OCTET_AS: u8 = 2;
    pub(super) const NON_TRANSITIVE: u8 = 0x40;
}

/// Subtypes of extended communities (registry "Transitive Two-Octet AS-Specific Extended Community Sub-Types").
mod subtype {
    pub(super) const ROUTE_TARGET: u8 = 2;
    pub(super) const ROUTE_ORIGIN: u8 = 3;
    pub(super) const LINK_BANDWIDTH: u8 = 4;
}

// === impl Community ===

impl Community {
    /// 65535:0 (RFC 8326).
    pub const GRACEFUL_SHUTDOWN: Self = Self(0xffff_0000);
    /// 65535:6 (RFC 9494).
    pub const LLGR_STALE: Self = Self(0xffff_0006);
    /// 65535:7 (RFC 9494).
    pub const NO_LLGR: Self = Self(0xffff_0007);
    /// 65535:65281 (RFC 1997).
    pub const NO_EXPORT: Self = Self(0xffff_ff01);
    /// 65535:65282 (RFC 1997).
    pub const NO_ADVERTISE: Self = Self(0xffff_ff02);
    /// 65535:65283 (RFC 1997).
    pub const NO_EXPORT_SUBCONFED: Self = Self(0xffff_ff03);

    /// The community `asn:value`.
    pub fn new(asn: u16, value: u16) -> Self {
        Self(u32::from(asn) << 16 | u32::from(value))
    }

    /// The AS number and the value in that AS.
    pub fn parts(self) -> (u16, u16) {
        let [a, b, c, d] = self.0.to_be_bytes();
        (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]))
    }
}

impl fmt::Display for Community {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (asn, value) = self.parts();
        write!(f, "{asn}:{value}")
    }
}

// === impl LargeCommunity ===

impl fmt::Display for LargeCommunity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "large:{}:{}:{}", self.global, self.local1, self.local2)
    }
}

// === impl ExtendedCommunity ===

impl ExtendedCommunity {
    /// Encodes a link bandwidth.
    pub fn link_bandwidth(bandwidth: LinkBandwidth) -> Self {
        let LinkBandwidth { transitive, asn, bytes_per_second } = bandwidth;
        let kind = if transitive { kind::TWO_OCTET_AS } else { kind::TWO_OCTET_AS | kind::NON_TRANSITIVE };
        let [high, low] = asn.to_be_bytes();
        let [a, b, c, d] = bytes_per_second.to_be_bytes();
        Self([kind, subtype::LINK_BANDWIDTH, high, low, a, b, c, d])
    }

    /// Decodes a link bandwidth; `None` for other communities, and for a bandwidth that is negative or not finite.
    pub fn as_link_bandwidth(&self) -> Option<LinkBandwidth> {
        let [kind, subtype, high, low, value @ ..] = self.0;
        let bytes_per_second = f32::from_be_bytes(value);
        let valid = kind & !kind::NON_TRANSITIVE == kind::TWO_OCTET_AS
            && subtype == subtype::LINK_BANDWIDTH
            && bytes_per_second.is_finite()
            && bytes_per_second.is_sign_positive();
        valid.then(|| LinkBandwidth {
            transitive: self.is_transitive(),
            asn: u16::from_be_bytes([high, low]),
            bytes_per_second,
        })
    }

    /// Whether the community leaves the AS that attached it (RFC 4360 section 2).
    pub fn is_transitive(&self) -> bool {
        let [kind, ..] = self.0;
        kind & kind::NON_TRANSITIVE == 0
    }
}

impl fmt::Display for ExtendedCommunity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(bandwidth) = self.as_link_bandwidth() {
            let name = if bandwidth.transitive { "bandwidth-transitive" } else { "bandwidth" };
            return write!(f, "{name}:{}:{}", bandwidth.asn, bandwidth.bytes_per_second);
        }
        let octets = u64::from_be_bytes(self.0);
        let [kind, subtype, administrator @ .., high, low] = self.0;
        let name = match subtype {
            subtype::ROUTE_TARGET => "rt",
            subtype::ROUTE_ORIGIN => "soo",
            _ => return write!(f, "{octets:#018x}"),
        };
        let (administrator, value) = (u32::from_be_bytes(administrator), u16::from_be_bytes([high, low]));
        match kind {
            kind::TWO_OCTET_AS => write!(f, "{name}:{}:{}", administrator >> 16, octets & 0xffff_ffff),
            // An AS number below 65,536 would read as one of two octets.
            kind::FOUR_OCTET_AS if administrator > 0xffff => write!(f, "{name}:{administrator}:{value}"),
            kind::ADDRESS => write!(f, "{name}:{}:{value}", Ipv4Addr::from(administrator)),
            _ => write!(f, "{octets:#018x}"),
        }
    }
}
