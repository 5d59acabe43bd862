//! Extended communities (RFC 4360, RFC 5668): route targets as `rt:N:N`, sites of origin as `soo:N:N`, all others as `0x` and 16
//! hexadecimal digits.

use std::borrow::Cow;
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use thiserror::Error;

use super::communities::number;

/// BGP extended community, eight octets long (RFC 4360).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ExtendedCommunity {
    /// `rt:...`: selects the routers or VRFs that import the route (RFC 4360 section 4).
    RouteTarget(Administrator),
    /// `soo:...`: the site that the route was learned from (RFC 4360 section 5).
    SiteOfOrigin(Administrator),
    /// `0x...`: any extended community, as its octets.
    Raw([u8; 8]),
}

/// Global Administrator and Local Administrator fields: an AS or an IPv4 address, and a number that its owner assigns (RFC 4360
/// section 3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Administrator {
    /// Two-octet AS number and four-octet value.
    As(u16, u32),
    /// Four-octet AS number and two-octet value (RFC 5668).
    As4(u32, u16),
    /// IPv4 address and two-octet value.
    Address(Ipv4Addr, u16),
}

/// Error for a text that is not an extended community.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "invalid extended community {0:?}: write a route target (rt:64512:100), a site of origin (soo:192.0.2.1:7), or 0x and 16 \
     hexadecimal digits; after an IPv4 address or an AS number above 65535, the last number is at most 65535"
)]
pub struct ExtendedCommunityError(String);

// === impl ExtendedCommunity ===

impl ExtendedCommunity {
    /// The octets on the wire (RFC 4360 section 2).
    pub fn octets(self) -> [u8; 8] {
        let (subtype, administrator) = match self {
            Self::RouteTarget(administrator) => (2, administrator),
            Self::SiteOfOrigin(administrator) => (3, administrator),
            Self::Raw(octets) => return octets,
        };
        let (kind, value): (u8, u64) = match administrator {
            Administrator::As(asn, value) => (0, u64::from(asn) << 32 | u64::from(value)),
            Administrator::Address(address, value) => (1, u64::from(u32::from(address)) << 16 | u64::from(value)),
            Administrator::As4(asn, value) => (2, u64::from(asn) << 16 | u64::from(value)),
        };
        (u64::from(kind) << 56 | subtype << 48 | value).to_be_bytes()
    }
}

impl FromStr for ExtendedCommunity {
    type Err = ExtendedCommunityError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let raw = |digits: &str| {
            let hexadecimal = digits.len() == 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
            let octets = u64::from_str_radix(digits, 16).ok().filter(|_| hexadecimal);
            octets.map(|octets| Self::Raw(octets.to_be_bytes()))
        };
        let named = || {
            let (name, rest) = text.split_once(':')?;
            let administrator = Administrator::parse(rest)?;
            match name {
                "rt" => Some(Self::RouteTarget(administrator)),
                "soo" => Some(Self::SiteOfOrigin(administrator)),
                _ => None,
            }
        };
        let community = text.strip_prefix("0x").map_or_else(named, raw);
        community.ok_or_else(|| ExtendedCommunityError(text.to_owned()))
    }
}

impl fmt::Display for ExtendedCommunity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RouteTarget(administrator) => write!(f, "rt:{administrator}"),
            Self::SiteOfOrigin(administrator) => write!(f, "soo:{administrator}"),
            Self::Raw(octets) => write!(f, "{:#018x}", u64::from_be_bytes(*octets)),
        }
    }
}

/// Serialises the text of [`Display`](fmt::Display).
impl Serialize for ExtendedCommunity {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ExtendedCommunity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Cow::<str>::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

// === impl Administrator ===

impl Administrator {
    fn parse(text: &str) -> Option<Self> {
        let (administrator, value) = text.split_once(':')?;
        if let Some(asn) = number(administrator) {
            return number(value).map(|value| Self::As(asn, value));
        }
        let value = number(value)?;
        let wide = number(administrator).map(|asn| Self::As4(asn, value));
        wide.or_else(|| Some(Self::Address(administrator.parse().ok()?, value)))
    }
}

impl fmt::Display for Administrator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::As(asn, value) => write!(f, "{asn}:{value}"),
            Self::As4(asn, value) => write!(f, "{asn}:{value}"),
            Self::Address(address, value) => write!(f, "{address}:{value}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extended_communities_are_read_printed_and_sent() {
        for (text, octets) in [
            ("rt:64512:100", 0x0002_fc00_0000_0064_u64),
            ("rt:4200000001:7", 0x0202_fa56_ea01_0007),
            ("soo:192.0.2.1:65535", 0x0103_c000_0201_ffff),
            ("0x030c000000000008", 0x030c_0000_0000_0008),
        ] {
            let community: ExtendedCommunity = text.parse().unwrap();
            assert_eq!(u64::from_be_bytes(community.octets()), octets, "{text}");
            assert_eq!(community.to_string(), text);
        }
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        for text in [
            "",
            "rt",
            "rt:1",
            "rt:1:2:3",
            "rt:-1:1",
            "rt:1:4294967296",
            "rt:65536:65536",
            "rt:192.0.2.1:65536",
            "ro:1:2",
            "1:2",
            "0x1",
            "0x030c00000000000g",
            "0x+30c000000000008",
            "rt:fd00::1:1",
        ] {
            assert!(text.parse::<ExtendedCommunity>().is_err(), "{text}");
        }
    }
}
