//! Marks, by which announcers that exchange no gossip learn something about each other's frames.
//!
//! Other hosts ignore them. In ARP they begin the padding. In NDP each is a Nonce option (RFC 3971 §5.3.2), as Linux has one in its own
//! probes (RFC 7527).

use super::arp::ARP_LEN;
use super::ndp::{IPV6_LEN, MESSAGE_LEN, NdpFrame};
use super::{ETHERNET_LEN, Family};

/// Type 14, a length of eight bytes, and the nonce.
pub type Mark = [u8; 8];

/// The frame is about the address of an API server, which the announcers of Services must leave alone.
pub const CONTROL_PLANE: Mark = *b"\x0e\x01flbapi";
/// The sender's link to the other nodes is dead, so it yields to a node whose link works.
pub const CUT_OFF: Mark = *b"\x0e\x01flbcut";

const ARP_PADDING: usize = ETHERNET_LEN + ARP_LEN;
const NDP_OPTIONS: usize = ETHERNET_LEN + IPV6_LEN + MESSAGE_LEN;

/// Gives a frame that this crate has built one mark or two.
pub fn mark(frame: &mut Vec<u8>, marks: &[Mark]) {
    let marks = marks.as_flattened();
    if let Ok(ndp) = NdpFrame::parse(frame) {
        *frame = ndp.encode_with(marks);
    } else if let Some(padding) = frame.get_mut(ARP_PADDING..ARP_PADDING + marks.len()) {
        padding.copy_from_slice(marks);
    }
}

/// Whether a valid frame of this family has a mark.
pub fn is_marked(family: Family, frame: &[u8], mark: Mark) -> bool {
    let start = if family == Family::Ipv4 { ARP_PADDING } else { NDP_OPTIONS };
    frame.get(start..).is_some_and(|rest| rest.as_chunks().0.contains(&mark))
}
