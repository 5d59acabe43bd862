//! Decoding of messages (RFC 4271 section 4).
//!
//! A message without the marker, of an unknown type or of a wrong length ends the session with the NOTIFICATION of RFC 4271
//! section 6.1. So a receiver never searches the stream for the next message.

use super::cursor::Cursor;
use super::header::{HEADER_LEN, MAX_EXTENDED_MESSAGE, MAX_MESSAGE, message_type};
use super::notification::{Notification, header};
use super::{Open, Parameters, RouteRefresh, Update};

/// A received message. An UPDATE borrows from the received bytes.
#[derive(Debug, Clone)]
pub enum Message<'a> {
    /// OPEN, type 1.
    Open(Open),
    /// UPDATE, type 2, with the error handling of RFC 7606 applied.
    Update(Update<'a>),
    /// NOTIFICATION, type 3.
    Notification(Notification),
    /// KEEPALIVE, type 4.
    KeepAlive,
    /// ROUTE-REFRESH, type 5.
    RouteRefresh(RouteRefresh),
}

/// Decodes the first message of the received bytes, and returns its length; `None` while the message is incomplete.
///
/// An UPDATE without errors allocates nothing. Before the negotiation `parameters` are [`Parameters::default`].
///
/// # Errors
///
/// The NOTIFICATION to end the session with; the bytes after the message must not be decoded.
pub fn decode<'a>(received: &'a [u8], parameters: &Parameters) -> Result<Option<(Message<'a>, usize)>, Notification> {
    let mut cursor = Cursor::new(received);
    let (Some(marker), Some(length), Some(kind)) = (cursor.array(), cursor.u16(), cursor.u8()) else { return Ok(None) };
    if u128::from_be_bytes(marker) != u128::MAX {
        return Err(Notification::header(header::NOT_SYNCHRONIZED, &[]));
    }
    let (shortest, longest) = match kind {
        message_type::OPEN => (29, MAX_MESSAGE),
        message_type::UPDATE => (23, MAX_EXTENDED_MESSAGE),
        message_type::NOTIFICATION => (21, MAX_EXTENDED_MESSAGE),
        message_type::KEEPALIVE => (HEADER_LEN, HEADER_LEN),
        // A ROUTE-REFRESH that is too short has an error code of its own (RFC 7313 section 5). A message of unknown type is
        // refused for its type, unless its length is impossible.
        _ => (HEADER_LEN, MAX_EXTENDED_MESSAGE),
    };
    let octets = usize::from(length);
    if octets < shortest || octets > longest.min(parameters.max_receive) {
        return Err(Notification::header(header::BAD_LENGTH, &length.to_be_bytes()));
    }
    if !(message_type::OPEN..=message_type::ROUTE_REFRESH).contains(&kind) {
        return Err(Notification::header(header::BAD_TYPE, &[kind]));
    }
    let Some(body) = cursor.take(octets - HEADER_LEN) else { return Ok(None) };
    let message = match kind {
        message_type::OPEN => Message::Open(Open::decode(body)?),
        message_type::UPDATE => Message::Update(Update::decode(body, parameters)?),
        message_type::NOTIFICATION => Message::Notification(Notification::decode(body)),
        message_type::ROUTE_REFRESH => {
            Message::RouteRefresh(RouteRefresh::decode(received.get(..octets).unwrap_or(body), body)?)
        }
        _ => Message::KeepAlive,
    };
    Ok(Some((message, octets)))
}
