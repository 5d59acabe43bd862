//! Next hops, MP_REACH_NLRI and MP_UNREACH_NLRI (RFC 4760 sections 3 and 4, RFC 2545, RFC 8950).

use std::net::{IpAddr, Ipv6Addr};

use super::attribute_list::RawAttribute;
use super::error::AttributeErrorKind;
use super::validation::is_usable;
use super::{Nlri, Update};
use crate::wire::cursor::Cursor;
use crate::wire::{AfiSafi, Family, NextHop, Parameters, Prefixes};

// === impl Update ===

impl<'a> Update<'a> {
    pub(super) fn decode_next_hop(&mut self, value: &[u8]) -> Result<(), AttributeErrorKind> {
        self.nlri.next_hop = next_hop(value).ok_or(AttributeErrorKind::Length(value.len()))?;
        // NEXT_HOP is ignored without routes in the NLRI field (RFC 4760 section 3).
        let usable = self.nlri.prefixes.is_empty() || is_usable(&self.nlri.next_hop);
        if usable { Ok(()) } else { Err(AttributeErrorKind::NextHop) }
    }

    pub(super) fn decode_reach(&mut self, value: &'a [u8], parameters: &Parameters) -> Result<(), AttributeErrorKind> {
        let mut cursor = Cursor::new(value);
        // The octet after the next hop is reserved, and ignored.
        let (Some(afi_safi), Some(octets), Some(_reserved)) =
            (AfiSafi::decode(&mut cursor), cursor.value_u8(), cursor.u8())
        else {
            return Err(AttributeErrorKind::Length(value.len()));
        };
        self.has_nlri |= !cursor.is_empty();
        let Some(family) = afi_safi.family() else {
            self.ignored_family = Some(afi_safi);
            return Ok(());
        };
        let next_hop = next_hop(octets)
            .filter(|next_hop| family == Family::Ipv4 || !next_hop.is_ipv4())
            .ok_or(AttributeErrorKind::NextHopLength(octets.len()))?;
        let prefixes = Prefixes::decode(family, parameters.add_path.get(family).receive, cursor.rest())
            .ok_or(AttributeErrorKind::Prefixes)?;
        if *parameters.families.get(family) {
            self.reach = Nlri { family, next_hop, prefixes };
        } else {
            self.ignored_family = Some(afi_safi);
        }
        let native = next_hop.is_ipv4() == (family == Family::Ipv4);
        let usable = is_usable(&next_hop) && (native || parameters.extended_next_hop.ipv4);
        if usable { Ok(()) } else { Err(AttributeErrorKind::NextHop) }
    }

    pub(super) fn decode_unreach(
        &mut self,
        attribute: &RawAttribute<'a>,
        parameters: &Parameters,
    ) -> Result<(), AttributeErrorKind> {
        let mut cursor = Cursor::new(attribute.value);
        let afi_safi = AfiSafi::decode(&mut cursor).ok_or(AttributeErrorKind::Length(attribute.value.len()))?;
        if let Some(family) = afi_safi.family() {
            let prefixes = Prefixes::decode(family, parameters.add_path.get(family).receive, cursor.rest())
                .ok_or(AttributeErrorKind::Prefixes)?;
            // RFC 4724 section 2: an UPDATE with nothing but an MP_UNREACH_NLRI without prefixes.
            let alone = attribute.octets.len() == self.attributes.len();
            if alone && prefixes.is_empty() && self.withdrawn.is_empty() && !self.has_nlri {
                self.end_of_rib = Some(family);
            }
            if *parameters.families.get(family) {
                self.unreach = prefixes;
                return Ok(());
            }
        }
        self.ignored_family.get_or_insert(afi_safi);
        Ok(())
    }
}

/// Decodes a next hop of 4, 16 or 32 octets (RFC 4760 section 3, RFC 2545 section 3, RFC 8950 section 3).
fn next_hop(octets: &[u8]) -> Option<NextHop> {
    let mut cursor = Cursor::new(octets);
    let mut ipv6 = || cursor.array::<16>().map(Ipv6Addr::from);
    match octets.len() {
        4 => cursor.array::<4>().map(|octets| NextHop::Address(IpAddr::from(octets))),
        16 => ipv6().map(|address| NextHop::Address(IpAddr::V6(address))),
        32 => {
            let (global, link_local) = (ipv6()?, ipv6()?);
            // Some routers send another address in the second field; the global one is usable without it.
            let on_link = link_local.is_unicast_link_local();
            Some(if on_link { NextHop::LinkLocal { global, link_local } } else { NextHop::Address(global.into()) })
        }
        _ => None,
    }
}
