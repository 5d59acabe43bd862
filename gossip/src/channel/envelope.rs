//! Envelope: the header and tag around the ciphertext of a datagram.
//!
//! ```text
//! version 1 | key id 2 | session 16 | counter 6 | ciphertext | tag 16
//! ```
//!
//! All numbers are big-endian. Authenticated but not sent: destination (16 bytes of IPv6 or IPv4-mapped address, 2
//! bytes of port) and cluster id. The plaintext is `boot stamp 6 | kind 1 | body`; stamps are milliseconds since the
//! Unix epoch.

use std::net::{IpAddr, SocketAddr};

use crate::crypto::{NONCE_LEN, TAG_LEN};

/// Version of the envelope.
pub(super) const VERSION: u8 = 1;

/// Length of the header in bytes.
pub(super) const HEADER_LEN: usize = 1 + 2 + SESSION_LEN + COUNTER_LEN;

/// Bytes that a datagram adds to its message.
pub(super) const OVERHEAD: usize = HEADER_LEN + STAMP_LEN + TAG_LEN;

/// Largest datagram in bytes: the minimum MTU of IPv6 (RFC 8200 section 5) minus 40 bytes of IPv6 and 8 bytes of UDP
/// header, so that nothing is fragmented.
pub(crate) const MAX_DATAGRAM: usize = 1280 - 40 - 8;

/// Longest body of a message in bytes, its kind not included.
pub(crate) const MAX_BODY: usize = MAX_DATAGRAM - OVERHEAD - 1;

/// Largest counter; a session ends there (after 8 900 years at 1 000 datagrams a second).
pub(super) const MAX_COUNTER: u64 = (1 << (8 * COUNTER_LEN)) - 1;

const SESSION_LEN: usize = 16;
const COUNTER_LEN: usize = 6;
const STAMP_LEN: usize = 6;

/// Clear-text header of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) key_id: [u8; 2],
    pub(super) session: [u8; SESSION_LEN],
    pub(super) counter: u64,
}

/// Splits a datagram into header and ciphertext; `None` when its length or version is invalid.
pub(super) fn split(datagram: &[u8]) -> Option<(Header, &[u8])> {
    if datagram.len() > MAX_DATAGRAM || datagram.len() <= OVERHEAD {
        return None;
    }
    let (&version, rest) = datagram.split_first()?;
    let (&key_id, rest) = rest.split_first_chunk()?;
    let (&session, rest) = rest.split_first_chunk()?;
    let (counter, sealed) = rest.split_first_chunk()?;
    (version == VERSION).then_some((Header { key_id, session, counter: read_u48(*counter) }, sealed))
}

/// Associated data (RFC 5116): what a datagram authenticates in addition to its plaintext.
pub(super) fn associated_data(header: &Header, destination: SocketAddr, cluster_id: &[u8]) -> Vec<u8> {
    let mut data = Vec::with_capacity(HEADER_LEN + 18 + cluster_id.len());
    header.write(&mut data);
    let ip = match destination.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    data.extend_from_slice(&ip.octets());
    data.extend_from_slice(&destination.port().to_be_bytes());
    data.extend_from_slice(cluster_id);
    data
}

/// Splits a plaintext into boot stamp and message.
pub(super) fn split_plaintext(plaintext: &[u8]) -> Option<(u64, &[u8])> {
    plaintext.split_first_chunk().map(|(stamp, message)| (read_u48(*stamp), message))
}

/// Writes the lower 48 bits.
pub(super) fn write_u48(value: u64, out: &mut Vec<u8>) {
    let [_, _, bytes @ ..] = value.to_be_bytes();
    out.extend_from_slice(&bytes);
}

fn read_u48(bytes: [u8; 6]) -> u64 {
    bytes.iter().fold(0, |value, byte| (value << 8) | u64::from(*byte))
}

// === impl Header ===

impl Header {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        out.extend_from_slice(&self.key_id);
        out.extend_from_slice(&self.session);
        write_u48(self.counter, out);
    }

    /// The counter as a nonce: unique within the session, and no other session has the same key.
    pub(super) fn nonce(&self) -> [u8; NONCE_LEN] {
        let mut nonce = [0; NONCE_LEN];
        for (to, byte) in nonce.iter_mut().rev().zip(self.counter.to_le_bytes()) {
            *to = byte;
        }
        nonce
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_decoded_as_it_was_encoded() {
        let header = Header { key_id: [1, 2], session: [3; 16], counter: 0x0102_0304_0506 };
        let mut bytes = Vec::new();
        header.write(&mut bytes);
        assert_eq!(bytes.len(), HEADER_LEN);
        bytes.extend_from_slice(&[9; OVERHEAD + 1 - HEADER_LEN]);
        assert_eq!(split(&bytes), Some((header, [9; OVERHEAD + 1 - HEADER_LEN].as_slice())));
    }

    #[test]
    fn other_versions_and_lengths_are_refused() {
        let mut bytes = vec![0; OVERHEAD + 1];
        assert_eq!(split(&bytes), None, "version 0");
        bytes[0] = VERSION;
        assert!(split(&bytes).is_some());
        assert_eq!(split(&bytes[..bytes.len() - 1]), None, "too short");
        bytes.resize(MAX_DATAGRAM, 0);
        assert!(split(&bytes).is_some());
        bytes.push(0);
        assert_eq!(split(&bytes), None, "too long");
    }

    #[test]
    fn the_envelope_costs_41_bytes_and_the_boot_stamp_6() {
        assert_eq!((HEADER_LEN + TAG_LEN, OVERHEAD), (41, 47));
        assert_eq!(MAX_BODY, 1184);
    }
}
