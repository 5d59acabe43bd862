//! The mark in every frame about the address of an API server. It tells the announcers of Services to leave that address alone.
//!
//! Other hosts ignore the mark. In ARP it begins the padding. In NDP it is a Nonce option (RFC 3971 §5.3.2), as Linux has one in its own
//! probes (RFC 7527).

use super::arp::ARP_LEN;
use super::ndp::{IPV6_LEN, MESSAGE_LEN, NdpFrame};
use super::{ETHERNET_LEN, Family};

/// Type 14, a length of eight bytes, and the nonce.
const MARK: [u8; 8] = *b"\x0e\x01flbapi";
const ARP_PADDING: usize = ETHERNET_LEN + ARP_LEN;
const NDP_OPTIONS: usize = ETHERNET_LEN + IPV6_LEN + MESSAGE_LEN;

/// Marks a frame that this crate has built.
pub fn mark(frame: &mut Vec<u8>) {
    if let Ok(ndp) = NdpFrame::parse(frame) {
        *frame = ndp.encode_with(&MARK);
    } else if let Some(padding) = frame.get_mut(ARP_PADDING..).and_then(<[u8]>::first_chunk_mut) {
        *padding = MARK;
    }
}

/// Whether a valid frame of this family has the mark.
pub fn is_marked(family: Family, frame: &[u8]) -> bool {
    let start = if family == Family::Ipv4 { ARP_PADDING } else { NDP_OPTIONS };
    frame.get(start..).is_some_and(|rest| rest.as_chunks().0.contains(&MARK))
}
