//! Negotiated parameters of a session.

use super::{MAX_MESSAGE, PerFamily};

/// The negotiated parameters that encoding and decoding depend on; constant once both OPENs are exchanged.
///
/// The default holds before the OPENs: an external peer, AS numbers of two octets, messages of 4,096 octets, IPv4 unicast only.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Parameters {
    /// AS numbers have four octets (RFC 6793). Otherwise AS_TRANS stands in for numbers above 65535, and AS4_PATH carries them.
    pub four_octet_as: bool,
    /// The peer is in another AS: no LOCAL_PREF, and its AS_PATH begins with its AS.
    pub external: bool,
    /// Longest message to send: 4,096 or 65,535 octets (RFC 8654).
    pub max_send: usize,
    /// Longest message to receive: 4,096 or 65,535 octets.
    pub max_receive: usize,
    /// Families that both speakers have enabled. Routes of other families are ignored.
    pub families: PerFamily<bool>,
    /// Path identifiers in NLRI (RFC 7911).
    pub add_path: PerFamily<AddPath>,
    /// Next hops of the other IP version (RFC 8950), in both directions.
    pub extended_next_hop: PerFamily<bool>,
}

/// Directions in which NLRI of a family carry path identifiers (RFC 7911).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AddPath {
    /// In received UPDATEs.
    pub receive: bool,
    /// In sent UPDATEs.
    pub send: bool,
}

// === impl Parameters ===

impl Default for Parameters {
    fn default() -> Self {
        Self {
            four_octet_as: false,
            external: true,
            max_send: MAX_MESSAGE,
            max_receive: MAX_MESSAGE,
            families: PerFamily { ipv4: true, ipv6: false },
            add_path: PerFamily::default(),
            extended_next_hop: PerFamily::default(),
        }
    }
}
