//! OPEN (RFC 4271 section 4.2; optional parameters over 255 octets by RFC 9072).

use std::net::Ipv4Addr;

use bytes::{BufMut, BytesMut};

use super::attributes::two_octets;
use super::cursor::Cursor;
use super::header::{MAX_MESSAGE, message_type, put_message};
use super::notification::{Notification, open};
use super::{Capability, EncodeError};

/// BGP version.
const VERSION: u8 = 4;

/// Optional parameter type: capabilities (RFC 5492).
const CAPABILITIES: u8 = 2;

/// Parameter type, and length, that announce lengths of two octets (RFC 9072 section 2).
const EXTENDED: u8 = 255;

/// Length of the message without optional parameters, in octets.
const FIXED_LEN: usize = 29;

/// An OPEN message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Open {
    /// AS number: from the Four-octet AS capability, else from My Autonomous System.
    pub asn: u32,
    /// Hold Time in seconds: 0, or 3 and more.
    pub hold_time: u16,
    /// BGP Identifier: any except 0 (RFC 6286).
    pub router_id: Ipv4Addr,
    /// Capabilities in the received order.
    pub capabilities: Vec<Capability>,
}

// === impl Open ===

impl Open {
    /// Decodes the body of a message, and checks what does not depend on the configuration of the peer (RFC 4271 section 6.2).
    pub(super) fn decode(body: &[u8]) -> Result<Self, Notification> {
        let malformed = || Notification::open(open::UNSPECIFIC, &[]);
        let mut cursor = Cursor::new(body);
        if cursor.u8().ok_or_else(malformed)? != VERSION {
            return Err(Notification::open(open::VERSION, &u16::from(VERSION).to_be_bytes()));
        }
        let my_as = cursor.u16().ok_or_else(malformed)?;
        let hold_time = cursor.u16().ok_or_else(malformed)?;
        let router_id = Ipv4Addr::from(cursor.array().ok_or_else(malformed)?);
        let capabilities = decode_parameters(cursor)?;
        let four_octet_as = capabilities
            .iter()
            .find_map(|capability| if let Capability::FourOctetAs(asn) = capability { Some(*asn) } else { None });
        let asn = four_octet_as.unwrap_or(my_as.into());
        // RFC 7607 section 2, for either field.
        if asn == 0 || my_as == 0 {
            return Err(Notification::open(open::PEER_AS, &[]));
        }
        if hold_time == 1 || hold_time == 2 {
            return Err(Notification::open(open::HOLD_TIME, &[]));
        }
        // RFC 6286 section 2.2.
        if router_id.is_unspecified() {
            return Err(Notification::open(open::IDENTIFIER, &[]));
        }
        Ok(Self { asn, hold_time, router_id, capabilities })
    }

    /// Appends the message. All capabilities are in one optional parameter, encoded by RFC 9072 where they exceed 253 octets.
    ///
    /// # Errors
    ///
    /// The capabilities do not fit into a message; nothing is appended then.
    pub fn encode(&self, out: &mut BytesMut) -> Result<(), EncodeError> {
        let mut capabilities = BytesMut::new();
        for capability in &self.capabilities {
            capability.encode(&mut capabilities)?;
        }
        let length = capabilities.len();
        // Type 255, a length, the type of the parameter and its length.
        if length > MAX_MESSAGE - FIXED_LEN - 6 {
            return Err(EncodeError::OpenTooLong { octets: length });
        }
        put_message(out, message_type::OPEN, |out| {
            out.put_u8(VERSION);
            out.put_u16(two_octets(self.asn));
            out.put_u16(self.hold_time);
            out.put_slice(&self.router_id.octets());
            match (u8::try_from(length), u8::try_from(length + 2), u16::try_from(length)) {
                (Ok(0), ..) => out.put_u8(0),
                (Ok(short), Ok(all), _) => out.put_slice(&[all, CAPABILITIES, short]),
                (_, _, long) => {
                    let long = long.unwrap_or(u16::MAX);
                    out.put_slice(&[EXTENDED, EXTENDED]);
                    out.put_u16(long.saturating_add(3));
                    out.put_u8(CAPABILITIES);
                    out.put_u16(long);
                }
            }
            out.put_slice(&capabilities);
        });
        Ok(())
    }
}

/// Decodes the optional parameters; their length must be that of the rest of the message.
fn decode_parameters(mut cursor: Cursor<'_>) -> Result<Vec<Capability>, Notification> {
    let malformed = || Notification::open(open::UNSPECIFIC, &[]);
    let length = cursor.u8().ok_or_else(malformed)?;
    // RFC 9072 section 2: the first parameter type shows the extended format. A receiver must not rely on the length.
    let extended = length != 0 && cursor.rest().first() == Some(&EXTENDED);
    let parameters = if extended {
        cursor.u8().ok_or_else(malformed)?;
        cursor.value_u16()
    } else {
        cursor.take(length.into())
    };
    if !cursor.is_empty() {
        return Err(malformed());
    }
    let mut parameters = Cursor::new(parameters.ok_or_else(malformed)?);
    let mut capabilities = Vec::new();
    while let Some(parameter_type) = parameters.u8() {
        let value = if extended { parameters.value_u16() } else { parameters.value_u8() };
        let mut value = Cursor::new(value.ok_or_else(malformed)?);
        if parameter_type != CAPABILITIES {
            return Err(Notification::open(open::PARAMETER, &[]));
        }
        while !value.is_empty() {
            capabilities.push(Capability::decode(&mut value).ok_or_else(malformed)?);
        }
    }
    Ok(capabilities)
}
