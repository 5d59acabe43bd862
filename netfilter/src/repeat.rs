//! The header of a repeated packet. Its TTL tells it from a client's, and its tag names the interface at which the original arrived.
//!
//! The packet's mark could carry neither: Linux 5.10 clears it in every veth (`____dev_forward_skb`).

use crate::statement::Field::Ttl;
use crate::statement::Operator::Equal;
use crate::statement::Statement::{self, CompareBits};
use crate::table::Family;

/// The lowest of the four TTLs with which a copy arrives. Clients start at 64, 128 or 255, and rings use 160 to 191.
pub(crate) const FIRST_TTL: u8 = 140;
const TTL_MASK: u8 = 0xfc;

/// Matches a copy before it is forwarded.
pub(crate) fn is_repeated() -> Statement {
    CompareBits(Ttl, vec![TTL_MASK], Equal, vec![FIRST_TTL])
}

/// The tag of the interface with this index: its low bits.
pub const fn tag(index: u32) -> u16 {
    let [.., high, low] = index.to_be_bytes();
    u16::from_be_bytes([high, low])
}

/// The words of the IP header by which a copy for this interface is known: offset, mask and value.
pub fn header_words(family: Family, index: u32) -> Vec<(u8, u32, u32)> {
    let (tag, ttl_mask, ttl) = (u32::from(tag(index)), u32::from(TTL_MASK), u32::from(FIRST_TTL));
    if family == Family::Ipv6 {
        vec![(0, 0xf000_ffff, 0x6000_0000 | tag), (4, ttl_mask, ttl)]
    } else {
        vec![(0, 0xf000_0000, 0x4000_0000), (4, 0xffff_0000, tag << 16), (8, ttl_mask << 24, ttl << 24)]
    }
}
