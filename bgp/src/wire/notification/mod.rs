//! NOTIFICATION (RFC 4271 sections 4.5 and 6).

mod codes;

use std::fmt::{self, Write as _};

use bytes::{BufMut, BytesMut};
use smallvec::SmallVec;

use super::cursor::Cursor;
use super::header::{HEADER_LEN, MAX_MESSAGE, message_type, put_message};
use super::{Capability, Family};

pub use codes::{cease, code, header, open, refresh, state_machine, update};

/// Longest data that is sent, in octets: the message stays within the length that every peer can receive.
const MAX_DATA: usize = MAX_MESSAGE - HEADER_LEN - 2;

/// Maximum number of capabilities that the text of an error lists.
const MAX_CAPABILITIES: usize = 4;

/// A NOTIFICATION message: the error that ends a session.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Notification {
    /// Error code.
    pub code: u8,
    /// Error subcode.
    pub subcode: u8,
    /// Data, as the error code defines it.
    pub data: SmallVec<u8, 16>,
}

// === impl Notification ===

impl Notification {
    /// Any NOTIFICATION. Data that does not fit into a message of 4,096 octets is cut.
    pub fn new(code: u8, subcode: u8, data: &[u8]) -> Self {
        Self { code, subcode, data: SmallVec::from(data.get(..MAX_DATA).unwrap_or(data)) }
    }

    /// Message Header Error (RFC 4271 section 6.1).
    pub fn header(subcode: u8, data: &[u8]) -> Self {
        Self::new(code::HEADER, subcode, data)
    }

    /// OPEN Message Error (RFC 4271 section 6.2).
    pub fn open(subcode: u8, data: &[u8]) -> Self {
        Self::new(code::OPEN, subcode, data)
    }

    /// Unsupported Capability: the peer lacks these (RFC 5492 section 3). Capabilities that cannot be encoded are left out.
    pub fn unsupported_capabilities(missing: &[Capability]) -> Self {
        let mut data = BytesMut::new();
        for capability in missing {
            capability.encode(&mut data).ok();
        }
        Self::open(open::CAPABILITY, &data)
    }

    /// UPDATE Message Error (RFC 4271 section 6.3).
    pub fn update(subcode: u8, data: &[u8]) -> Self {
        Self::new(code::UPDATE, subcode, data)
    }

    /// Hold Timer Expired (RFC 4271 section 6.5).
    pub fn hold_timer_expired() -> Self {
        Self::new(code::HOLD_TIMER, 0, &[])
    }

    /// Send Hold Timer Expired (RFC 9687).
    pub fn send_hold_timer_expired() -> Self {
        Self::new(code::SEND_HOLD_TIMER, 0, &[])
    }

    /// Finite State Machine Error: the state, a subcode of [`state_machine`], does not allow a message of this type (RFC 6608
    /// section 3).
    pub fn state_machine(subcode: u8, message_type: u8) -> Self {
        Self::new(code::STATE_MACHINE, subcode, &[message_type])
    }

    /// Cease without data; the subcode is one of [`cease`].
    pub fn cease(subcode: u8) -> Self {
        Self::new(code::CEASE, subcode, &[])
    }

    /// Administrative Shutdown or Reset with a Shutdown Communication, cut at 255 octets (RFC 9003 section 2).
    pub fn cease_with(subcode: u8, communication: &str) -> Self {
        let end = (0..=communication.len().min(255)).rev().find(|&at| communication.is_char_boundary(at));
        let text = communication.get(..end.unwrap_or(0)).unwrap_or_default();
        match u8::try_from(text.len()) {
            Ok(length @ 1..) => Self::new(code::CEASE, subcode, &[&[length], text.as_bytes()].concat()),
            _ => Self::cease(subcode),
        }
    }

    /// Maximum Number of Prefixes Reached, with the address family and the limit (RFC 4486 section 4).
    pub fn max_prefixes(family: Family, limit: u32) -> Self {
        let mut data = Vec::new();
        family.afi_safi().encode(&mut data);
        data.put_u32(limit);
        Self::new(code::CEASE, cease::MAX_PREFIXES, &data)
    }

    /// Hard Reset around this NOTIFICATION: the session ends without graceful restart (RFC 8538 section 3.1).
    #[must_use]
    pub fn hard_reset(&self) -> Self {
        Self::new(code::CEASE, cease::HARD_RESET, &[&[self.code, self.subcode], &*self.data].concat())
    }

    /// Whether this is a Hard Reset.
    pub fn is_hard_reset(&self) -> bool {
        (self.code, self.subcode) == (code::CEASE, cease::HARD_RESET)
    }

    /// The NOTIFICATION inside a Hard Reset; `None` for an empty Hard Reset and for other errors.
    pub fn inner(&self) -> Option<Self> {
        match &*self.data {
            [code, subcode, data @ ..] if self.is_hard_reset() => Some(Self::new(*code, *subcode, data)),
            _ => None,
        }
    }

    /// Shutdown Communication: the text of the operator who shut the session down or reset it (RFC 9003). For a Hard Reset it is in
    /// [`Self::inner`].
    ///
    /// Control characters are replaced, so that a peer neither moves a terminal's cursor nor begins a line of a log. A malformed
    /// text (no UTF-8, or shorter than its length says) is given in hexadecimal.
    pub fn communication(&self) -> Option<String> {
        let (length, text) = self.data.split_first().filter(|(length, _)| **length > 0)?;
        if self.code != code::CEASE || !matches!(self.subcode, cease::SHUTDOWN | cease::RESET) {
            return None;
        }
        let text = text.get(..usize::from(*length)).and_then(|text| std::str::from_utf8(text).ok());
        Some(match text {
            Some(text) => text.replace(char::is_control, "\u{fffd}"),
            None => self.data.iter().fold("0x".to_owned(), |mut text, octet| {
                write!(text, "{octet:02x}").ok();
                text
            }),
        })
    }

    /// The capabilities that an Unsupported Capability names (RFC 5492 section 3), as far as they can be read.
    fn capabilities(&self) -> impl Iterator<Item = Capability> {
        let named = (self.code, self.subcode) == (code::OPEN, open::CAPABILITY);
        let mut data = Cursor::new(if named { &self.data } else { &[] });
        std::iter::from_fn(move || Capability::decode(&mut data))
    }

    /// Decodes the body of a message, which has at least two octets.
    pub(super) fn decode(body: &[u8]) -> Self {
        let mut cursor = Cursor::new(body);
        let (code, subcode) = (cursor.u8().unwrap_or(0), cursor.u8().unwrap_or(0));
        Self { code, subcode, data: SmallVec::from(cursor.rest()) }
    }

    /// Appends the message.
    pub fn encode(&self, out: &mut BytesMut) {
        put_message(out, message_type::NOTIFICATION, |out| {
            out.put_slice(&[self.code, self.subcode]);
            out.put_slice(self.data.get(..MAX_DATA).unwrap_or(&self.data));
        });
    }
}

impl fmt::Display for Notification {
    /// Such as `6/2 (Administrative Shutdown), "maintenance"`, or `2/7 (Unsupported Capability): IPv6 unicast`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = codes::subcode_name(self.code, self.subcode).or_else(|| code::name(self.code)).unwrap_or("unknown");
        write!(f, "{}/{} ({name})", self.code, self.subcode)?;
        for (number, capability) in self.capabilities().take(MAX_CAPABILITIES).enumerate() {
            write!(f, "{}{capability}", if number == 0 { ": " } else { ", " })?;
        }
        match (self.inner(), self.communication()) {
            // A Hard Reset inside another one is not unwrapped: a peer could nest them a thousand times.
            (Some(inner), _) if !inner.is_hard_reset() => write!(f, ": {inner}"),
            (None, Some(communication)) => write!(f, ", \"{communication}\""),
            _ => Ok(()),
        }
    }
}

impl std::error::Error for Notification {}
