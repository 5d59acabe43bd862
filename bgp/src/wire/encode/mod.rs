//! Encoding of UPDATEs and KEEPALIVEs into a buffer of the caller.
//!
//! A [`Template`] holds the encoded path attributes of routes on a session. A [`Packer`] adds as many prefixes to them as a message holds,
//! and begins the next message. Neither allocates for a prefix.

mod attributes;
mod packer;
mod template;

use bytes::{BufMut, BytesMut};
use thiserror::Error;

#[cfg(feature = "dissect")]
pub(crate) use attributes::encode_table_attributes;
pub use packer::Packer;
pub use template::Template;

use super::header::{message_type, put_message};
use super::{Family, NextHop};

/// Reason why a message cannot be encoded. Nothing was written then.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// A capability is longer than its one-octet length field allows.
    #[error("capability {code}: {octets} octets do not fit into 255")]
    CapabilityTooLong {
        /// Capability code.
        code: u8,
        /// Length of the value in octets.
        octets: usize,
    },
    /// The capabilities are longer than an OPEN of 4,096 octets.
    #[error("capabilities of {octets} octets do not fit into an OPEN")]
    OpenTooLong {
        /// Length of the capabilities in octets.
        octets: usize,
    },
    /// The attributes leave no room for a prefix.
    #[error("attributes of {octets} octets leave no room for a prefix in a message of {longest}")]
    AttributesTooLong {
        /// Length of the attributes in octets.
        octets: usize,
        /// Longest message of the session in octets.
        longest: usize,
    },
    /// The session does not carry routes of the family with this next hop (RFC 8950 was not negotiated, or no encoding exists).
    #[error("next hop {next_hop} cannot be sent for {family} on this session")]
    NextHop {
        /// Family of the routes.
        family: Family,
        /// Next hop of the routes.
        next_hop: NextHop,
    },
}

/// Appends a KEEPALIVE.
pub fn encode_keepalive(out: &mut BytesMut) {
    put_message(out, message_type::KEEPALIVE, |_| {});
}

/// Appends the End-of-RIB marker of a family (RFC 4724 section 2).
pub fn encode_end_of_rib(family: Family, out: &mut BytesMut) {
    put_message(out, message_type::UPDATE, |out| {
        out.put_u16(0);
        match family {
            Family::Ipv4 => out.put_u16(0),
            Family::Ipv6 => out.put_slice(&[0, 6, 0x80, 15, 3, 0, 2, 1]),
        }
    });
}
