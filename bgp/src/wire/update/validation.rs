//! Validation of path attributes (RFC 7606 section 7 and the documents of newer attributes).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::Update;
use super::attribute_list::RawAttribute;
use super::error::AttributeErrorKind;
use crate::wire::NextHop;
use crate::wire::attribute_code::{self as code, flag};
use crate::wire::cursor::Cursor;

// === impl Update ===

impl Update<'_> {
    /// Checks flags and value of an attribute. The values of MP_REACH_NLRI and MP_UNREACH_NLRI are checked when they are decoded.
    #[inline]
    pub(super) fn validate(&self, attribute: &RawAttribute<'_>) -> Result<(), AttributeErrorKind> {
        check_flags(attribute)?;
        let value = attribute.value;
        let length = AttributeErrorKind::Length(value.len());
        match attribute.code {
            code::ORIGIN => match *value {
                [0..=2] => Ok(()),
                [other] => Err(AttributeErrorKind::Origin(other)),
                _ => Err(length),
            },
            code::AS_PATH => check_as_path(value, self.four_octet_as, self.external),
            code::LOCAL_PREF | code::ORIGINATOR_ID | code::CLUSTER_LIST if self.external => {
                Err(AttributeErrorKind::Internal)
            }
            code::NEXT_HOP | code::MED | code::LOCAL_PREF | code::ORIGINATOR_ID if value.len() != 4 => Err(length),
            code::ATOMIC_AGGREGATE if !value.is_empty() => Err(length),
            code::AGGREGATOR => check_aggregator(value, self.four_octet_as),
            code::COMMUNITIES | code::CLUSTER_LIST => check_list(value, 4),
            code::EXTENDED_COMMUNITIES => check_list(value, 8),
            code::LARGE_COMMUNITIES => check_list(value, 12),
            code::IPV6_EXTENDED_COMMUNITIES => check_list(value, 20),
            code::AS4_PATH | code::AS4_AGGREGATOR if self.four_octet_as => Err(AttributeErrorKind::FourOctetAs),
            // Confederation segments are left out when the paths are merged.
            code::AS4_PATH => check_as_path(value, true, false),
            code::AS4_AGGREGATOR => check_aggregator(value, true),
            code::ONLY_TO_CUSTOMER => match *value {
                [0, 0, 0, 0] => Err(AttributeErrorKind::AsZero),
                [_, _, _, _] => Ok(()),
                _ => Err(length),
            },
            // RFC 7311 section 3: dropped on sessions that are not enabled for it. RFC 9552 is for another address family.
            code::AIGP | code::LINK_STATE => Err(AttributeErrorKind::Unsupported),
            code::PMSI_TUNNEL => check_pmsi_tunnel(value),
            code::TUNNEL_ENCAPSULATION => check_tunnels(value).ok_or(AttributeErrorKind::Value),
            code::PREFIX_SID => check_prefix_sid(value).ok_or(AttributeErrorKind::Value),
            _ => Ok(()),
        }
    }
}

/// RFC 7606 section 3c. The Partial flag is for optional transitive attributes only (RFC 4271 section 4.3).
#[inline]
fn check_flags(attribute: &RawAttribute<'_>) -> Result<(), AttributeErrorKind> {
    const KIND: u8 = flag::OPTIONAL | flag::TRANSITIVE;
    let RawAttribute { flags, code, .. } = *attribute;
    let partial = flags & flag::PARTIAL != 0 && flags & KIND != KIND;
    match code::flags(code) {
        Some(expected) if flags & KIND != expected => Err(AttributeErrorKind::Flags(flags)),
        None if flags & flag::OPTIONAL == 0 => Err(AttributeErrorKind::UnrecognizedWellKnown),
        _ if partial => Err(AttributeErrorKind::Flags(flags)),
        _ => Ok(()),
    }
}

/// One or more entries of `octets` octets (RFC 7606 section 7.8 and others).
fn check_list(value: &[u8], octets: usize) -> Result<(), AttributeErrorKind> {
    let valid = !value.is_empty() && value.len().is_multiple_of(octets);
    if valid { Ok(()) } else { Err(AttributeErrorKind::Length(value.len())) }
}

/// RFC 7606 section 7.7, RFC 7607 section 2.
fn check_aggregator(value: &[u8], four_octet_as: bool) -> Result<(), AttributeErrorKind> {
    match (value, four_octet_as) {
        ([0, 0, _, _, _, _], false) | ([0, 0, 0, 0, _, _, _, _], true) => Err(AttributeErrorKind::AsZero),
        ([_, _, _, _, _, _], false) | ([_, _, _, _, _, _, _, _], true) => Ok(()),
        _ => Err(AttributeErrorKind::Length(value.len())),
    }
}

/// RFC 7606 section 7.2, RFC 7607 section 2, RFC 5065 section 5.
///
/// Deviation: AS_SETs are accepted, contrary to RFC 9774 section 3: routers that aggregate still send them, and whether such a route is
/// used is a matter of import policy.
fn check_as_path(value: &[u8], four_octet_as: bool, external: bool) -> Result<(), AttributeErrorKind> {
    let mut cursor = Cursor::new(value);
    while let Some(kind) = cursor.u8() {
        match kind {
            3 | 4 if external => return Err(AttributeErrorKind::Confederation),
            1..=4 => {}
            other => return Err(AttributeErrorKind::SegmentType(other)),
        }
        let count = cursor.u8().ok_or(AttributeErrorKind::SegmentOverrun)?;
        if count == 0 {
            return Err(AttributeErrorKind::EmptySegment);
        }
        let width = if four_octet_as { 4 } else { 2 };
        let asns = cursor.take(usize::from(count) * width).ok_or(AttributeErrorKind::SegmentOverrun)?;
        let zero = if four_octet_as {
            asns.as_chunks::<4>().0.contains(&[0; 4])
        } else {
            asns.as_chunks::<2>().0.contains(&[0; 2])
        };
        if zero {
            return Err(AttributeErrorKind::AsZero);
        }
    }
    Ok(())
}

/// RFC 6514 section 5: flags, type, label and, for ingress replication, one address.
fn check_pmsi_tunnel(value: &[u8]) -> Result<(), AttributeErrorKind> {
    const INGRESS_REPLICATION: u8 = 6;
    match *value {
        [_, INGRESS_REPLICATION, _, _, _, ref endpoint @ ..] if !matches!(endpoint.len(), 4 | 16) => {
            Err(AttributeErrorKind::Value)
        }
        [_, _, _, _, _, ..] => Ok(()),
        _ => Err(AttributeErrorKind::Length(value.len())),
    }
}

/// RFC 9012 section 2: tunnels, each with its sub-TLVs; those from type 128 on have a length of two octets.
fn check_tunnels(value: &[u8]) -> Option<()> {
    let mut tunnels = Cursor::new(value);
    while !tunnels.is_empty() {
        let _tunnel_type = tunnels.u16()?;
        let mut sub_tlvs = Cursor::new(tunnels.value_u16()?);
        while let Some(kind) = sub_tlvs.u8() {
            if kind < 128 {
                sub_tlvs.value_u8()?
            } else {
                sub_tlvs.value_u16()?
            };
        }
    }
    Some(())
}

/// RFC 8669 section 3: TLVs; a Label-Index has seven octets.
fn check_prefix_sid(value: &[u8]) -> Option<()> {
    const LABEL_INDEX: u8 = 1;
    let mut tlvs = Cursor::new(value);
    while let Some(kind) = tlvs.u8() {
        if tlvs.value_u16()?.len() != 7 && kind == LABEL_INDEX {
            return None;
        }
    }
    Some(())
}

/// Whether packets can be sent to a next hop (RFC 4271 section 6.3).
pub(super) fn is_usable(next_hop: &NextHop) -> bool {
    match *next_hop {
        NextHop::Address(IpAddr::V4(address)) => is_host_v4(address),
        NextHop::Address(IpAddr::V6(address)) => is_host_v6(address),
        NextHop::LinkLocal { global, .. } => global.is_unspecified() || is_host_v6(global),
    }
}

fn is_host_v4(address: Ipv4Addr) -> bool {
    let [first, ..] = address.octets();
    !(first == 0 || address.is_loopback() || address.is_multicast() || address.is_broadcast())
}

fn is_host_v6(address: Ipv6Addr) -> bool {
    !(address.is_unspecified() || address.is_loopback() || address.is_multicast())
}
