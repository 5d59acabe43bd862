//! Malformed path attributes and their consequences (RFC 7606).

use std::fmt;

use thiserror::Error;

use crate::wire::attribute_code as code;
use crate::wire::notification::{Notification, update};

/// Consequence of a malformed attribute (RFC 7606 section 2), the mildest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Disposition {
    /// Attribute discard: the routes are used without the attribute.
    Discard,
    /// Treat-as-withdraw: the routes of the UPDATE count as withdrawn.
    TreatAsWithdraw,
    /// Session reset.
    Reset,
}

/// A malformed or unexpected attribute of an UPDATE.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AttributeError {
    /// Attribute type code.
    pub attribute: u8,
    /// The error.
    pub kind: AttributeErrorKind,
    /// The consequence.
    pub disposition: Disposition,
}

/// Errors of attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Error)]
#[non_exhaustive]
pub enum AttributeErrorKind {
    /// Attribute flags that the attribute must not have (RFC 7606 section 3c).
    #[error("invalid attribute flags {0:#04x}")]
    Flags(u8),
    /// Attribute length in octets that the attribute cannot have.
    #[error("invalid length of {0} octets")]
    Length(usize),
    /// An attribute that is longer than the rest of the attribute list (RFC 7606 section 4).
    #[error("attribute exceeds the attribute list")]
    Overrun,
    /// A second attribute of the same type (RFC 7606 section 3g).
    #[error("attribute appears more than once")]
    Repeated,
    /// An unrecognized attribute with the flags of a well-known one.
    #[error("unrecognized well-known attribute")]
    UnrecognizedWellKnown,
    /// A missing mandatory attribute (RFC 7606 section 3d).
    #[error("missing mandatory attribute")]
    Missing,
    /// Undefined value of ORIGIN.
    #[error("invalid origin {0}")]
    Origin(u8),
    /// Undefined segment type in an AS path.
    #[error("invalid AS path segment type {0}")]
    SegmentType(u8),
    /// Segment without AS numbers.
    #[error("empty AS path segment")]
    EmptySegment,
    /// Segment that is longer than the rest of the AS path.
    #[error("AS path segment exceeds the attribute")]
    SegmentOverrun,
    /// Confederation segment from an external peer (RFC 5065 section 5).
    #[error("confederation segment from an external peer")]
    Confederation,
    /// AS 0 (RFC 7607; RFC 9234 for Only To Customer).
    #[error("AS 0 is reserved")]
    AsZero,
    /// Next hop that is not a unicast address of a host, or that the session does not allow.
    #[error("invalid next hop")]
    NextHop,
    /// Next hop length in octets that the address family does not have. The prefixes after the next hop cannot be found then.
    #[error("invalid next hop length of {0} octets")]
    NextHopLength(usize),
    /// Prefix that is longer than an address or than the rest of the attribute.
    #[error("invalid prefix length")]
    Prefixes,
    /// An iBGP-only attribute from an external peer.
    #[error("attribute of internal sessions from an external peer")]
    Internal,
    /// AS4_PATH or AS4_AGGREGATOR on a session with four-octet AS numbers (RFC 6793 section 4.1).
    #[error("not expected on a session with four-octet AS numbers")]
    FourOctetAs,
    /// Malformed TLVs inside the attribute.
    #[error("malformed attribute value")]
    Value,
    /// Recognized attribute that is not used and must not be passed on.
    #[error("attribute is not supported")]
    Unsupported,
}

// === impl AttributeErrorKind ===

impl AttributeErrorKind {
    fn subcode(self) -> u8 {
        match self {
            Self::Flags(_) => update::FLAGS,
            Self::Length(_) => update::LENGTH,
            Self::Overrun | Self::Repeated => update::ATTRIBUTE_LIST,
            Self::UnrecognizedWellKnown => update::UNRECOGNIZED,
            Self::Missing => update::MISSING,
            Self::Origin(_) => update::ORIGIN,
            Self::SegmentType(_) | Self::EmptySegment | Self::SegmentOverrun | Self::Confederation => update::AS_PATH,
            Self::NextHop => update::NEXT_HOP,
            Self::AsZero
            | Self::NextHopLength(_)
            | Self::Prefixes
            | Self::Internal
            | Self::FourOctetAs
            | Self::Value
            | Self::Unsupported => update::OPTIONAL,
        }
    }
}

// === impl AttributeError ===

impl AttributeError {
    pub(super) fn new(attribute: u8, kind: AttributeErrorKind) -> Self {
        use AttributeErrorKind as Kind;
        let discard = match (kind, attribute) {
            (Kind::Missing | Kind::NextHop | Kind::Overrun | Kind::UnrecognizedWellKnown, _) => false,
            (Kind::Repeated | Kind::Internal | Kind::FourOctetAs | Kind::Unsupported, _) => true,
            // RFC 7311 section 4, RFC 9552 section 6.3.2, RFC 8669 section 6. An unrecognized attribute does not affect the route.
            (Kind::Flags(_), _) => {
                matches!(attribute, code::AIGP | code::LINK_STATE | code::PREFIX_SID)
                    || code::flags(attribute).is_none()
            }
            // RFC 7606 sections 7.6 and 7.7, RFC 6793 section 6 (whatever RFC 7606 says of AS_PATH), RFC 8669 section 6.
            _ => matches!(
                attribute,
                code::ATOMIC_AGGREGATE | code::AGGREGATOR | code::AS4_PATH | code::AS4_AGGREGATOR | code::PREFIX_SID
            ),
        };
        let disposition = match attribute {
            // The prefixes cannot be found, so that they cannot be withdrawn (RFC 7606 sections 3c, 3g, 4 and 5.3).
            code::MP_REACH_NLRI | code::MP_UNREACH_NLRI if kind != Kind::NextHop => Disposition::Reset,
            _ if discard => Disposition::Discard,
            _ => Disposition::TreatAsWithdraw,
        };
        Self { attribute, kind, disposition }
    }

    /// Subcode of UPDATE Message Error for the error (RFC 4271 section 6.3).
    pub fn subcode(&self) -> u8 {
        match self.kind.subcode() {
            update::OPTIONAL if self.attribute == code::AS_PATH => update::AS_PATH,
            subcode => subcode,
        }
    }

    /// UPDATE Message Error for the error (RFC 4271 section 6.3). `octets` is the whole attribute.
    pub(super) fn notification(&self, octets: &[u8]) -> Notification {
        match self.subcode() {
            // Without data for a malformed list and a malformed path.
            subcode @ (update::ATTRIBUTE_LIST | update::AS_PATH) => Notification::update(subcode, &[]),
            subcode => Notification::update(subcode, octets),
        }
    }
}

impl fmt::Display for AttributeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match code::name(self.attribute) {
            Some(name) => write!(f, "{name}: {}", self.kind),
            None => write!(f, "attribute {}: {}", self.attribute, self.kind),
        }
    }
}
