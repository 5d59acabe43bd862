//! Encoding of path attributes: in ascending order (RFC 4271 section 5), without those that do not leave an AS.

use std::net::IpAddr;

use bytes::{BufMut, BytesMut};

use crate::wire::attribute_code::{self as code, flag};
use crate::wire::attributes::two_octets;
use crate::wire::{Aggregator, AsPath, Attributes, NextHop, Parameters, SegmentKind};

/// Maximum number of AS numbers in one segment: their count has one octet.
const MAX_SEGMENT: usize = 255;

/// Appends all attributes except MP_REACH_NLRI. NEXT_HOP is for prefixes in the NLRI field.
pub(super) fn encode(attributes: &Attributes, in_nlri_field: bool, parameters: &Parameters, out: &mut BytesMut) {
    let (internal, four_octet_as) = (!parameters.external, parameters.four_octet_as);
    put(out, code::ORIGIN, &[attributes.origin as u8]);
    put(out, code::AS_PATH, &as_path(&attributes.as_path, four_octet_as));
    if let (true, NextHop::Address(IpAddr::V4(address))) = (in_nlri_field, attributes.next_hop) {
        put(out, code::NEXT_HOP, &address.octets());
    }
    if let Some(med) = attributes.med {
        put(out, code::MED, &med.to_be_bytes());
    }
    if let Some(local_pref) = attributes.local_pref.filter(|_| internal) {
        put(out, code::LOCAL_PREF, &local_pref.to_be_bytes());
    }
    if attributes.atomic_aggregate {
        put(out, code::ATOMIC_AGGREGATE, &[]);
    }
    if let Some(aggregator) = attributes.aggregator {
        put(out, code::AGGREGATOR, &encode_aggregator(aggregator, four_octet_as));
    }
    put_list(out, code::COMMUNITIES, &attributes.communities, |community, out| out.put_u32(community.0));
    if internal {
        if let Some(originator) = attributes.originator_id {
            put(out, code::ORIGINATOR_ID, &originator.octets());
        }
        put_list(out, code::CLUSTER_LIST, &attributes.cluster_list, |id, out| out.put_slice(&id.octets()));
    }
    put_list(out, code::EXTENDED_COMMUNITIES, &attributes.extended_communities, |community, out| {
        out.put_slice(&community.0);
    });
    if !four_octet_as {
        put_as4(attributes, out);
    }
    let mut unknown = attributes.unknown.iter().filter(|attribute| attribute.flags & flag::TRANSITIVE != 0).peekable();
    let mut put_unknown_below = |limit: u16, out: &mut BytesMut| {
        while let Some(attribute) = unknown.next_if(|attribute| u16::from(attribute.code) < limit) {
            // RFC 4271 section 5: a speaker that passes on an unrecognized attribute sets the Partial flag.
            let flags = flag::OPTIONAL | flag::TRANSITIVE | flag::PARTIAL;
            put_with_flags(out, flags, attribute.code, &attribute.value);
        }
    };
    put_unknown_below(code::LARGE_COMMUNITIES.into(), out);
    put_list(out, code::LARGE_COMMUNITIES, &attributes.large_communities, |community, out| {
        out.put_u32(community.global);
        out.put_u32(community.local1);
        out.put_u32(community.local2);
    });
    put_unknown_below(code::ONLY_TO_CUSTOMER.into(), out);
    if let Some(otc) = attributes.otc {
        put(out, code::ONLY_TO_CUSTOMER, &otc.to_be_bytes());
    }
    put_unknown_below(256, out);
}

/// Appends the attributes of a RIB entry of an MRT file (RFC 6396 section 4.3.4): all of them, with four-octet AS numbers;
/// MP_REACH_NLRI holds the next hop alone.
#[cfg(feature = "dissect")]
pub(crate) fn encode_table_attributes(attributes: &Attributes, out: &mut BytesMut) {
    let parameters = Parameters { four_octet_as: true, external: false, ..Parameters::default() };
    encode(attributes, true, &parameters, out);
    if !attributes.next_hop.is_ipv4() {
        let mut next_hop = Vec::new();
        attributes.next_hop.encode(&mut next_hop);
        put(out, code::MP_REACH_NLRI, &next_hop);
    }
}

/// RFC 6793 section 4.2.2: AS4_PATH and AS4_AGGREGATOR carry AS numbers that do not fit into two octets, and are sent only if there are
/// any. Confederation segments are omitted.
fn put_as4(attributes: &Attributes, out: &mut BytesMut) {
    let is_long = |asn: u32| u16::try_from(asn).is_err();
    if attributes.as_path.0.iter().flat_map(|segment| &segment.asns).any(|asn| is_long(*asn)) {
        let mut path = attributes.as_path.clone();
        path.0.retain(|segment| matches!(segment.kind, SegmentKind::Set | SegmentKind::Sequence));
        if !path.0.is_empty() {
            put(out, code::AS4_PATH, &as_path(&path, true));
        }
    }
    if let Some(aggregator) = attributes.aggregator.filter(|aggregator| is_long(aggregator.asn)) {
        put(out, code::AS4_AGGREGATOR, &encode_aggregator(aggregator, true));
    }
}

fn encode_aggregator(aggregator: Aggregator, four_octet_as: bool) -> Vec<u8> {
    let mut value = Vec::with_capacity(8);
    put_asn(&mut value, aggregator.asn, four_octet_as);
    value.put_slice(&aggregator.router_id.octets());
    value
}

/// Encodes a path. A segment that is too long is split (RFC 4271 section 5.1.2).
fn as_path(path: &AsPath, four_octet_as: bool) -> Vec<u8> {
    let mut value = Vec::new();
    for segment in &path.0 {
        for asns in segment.asns.chunks(MAX_SEGMENT) {
            value.put_u8(segment.kind as u8);
            value.put_u8(u8::try_from(asns.len()).unwrap_or(u8::MAX));
            for asn in asns {
                put_asn(&mut value, *asn, four_octet_as);
            }
        }
    }
    value
}

fn put_asn(out: &mut Vec<u8>, asn: u32, four_octet_as: bool) {
    if four_octet_as { out.put_u32(asn) } else { out.put_u16(two_octets(asn)) }
}

fn put_list<T>(out: &mut BytesMut, code: u8, entries: &[T], mut entry: impl FnMut(&T, &mut BytesMut)) {
    if entries.is_empty() {
        return;
    }
    let mut value = BytesMut::new();
    for one in entries {
        entry(one, &mut value);
    }
    put(out, code, &value);
}

/// Appends an attribute with the flags of the registry.
fn put(out: &mut BytesMut, code: u8, value: &[u8]) {
    put_with_flags(out, code::flags(code).unwrap_or(flag::OPTIONAL | flag::TRANSITIVE), code, value);
}

fn put_with_flags(out: &mut BytesMut, flags: u8, code: u8, value: &[u8]) {
    if let Ok(length) = u8::try_from(value.len()) {
        out.put_slice(&[flags, code, length]);
    } else {
        out.put_slice(&[flags | flag::EXTENDED_LENGTH, code]);
        // A longer value does not fit into a message, so `Template::new` fails.
        out.put_u16(u16::try_from(value.len()).unwrap_or(u16::MAX));
    }
    out.put_slice(value);
}
