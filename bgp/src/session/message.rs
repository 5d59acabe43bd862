//! The messages that the state machine sends and receives: all but UPDATE.

use bytes::BytesMut;

use crate::wire::{EncodeError, Notification, Open, RouteRefresh, encode_keepalive};

/// A message other than UPDATE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// OPEN, type 1.
    Open(Open),
    /// NOTIFICATION, type 3.
    Notification(Notification),
    /// KEEPALIVE, type 4.
    Keepalive,
    /// ROUTE-REFRESH, type 5.
    RouteRefresh(RouteRefresh),
}

impl Message {
    /// Appends the message.
    ///
    /// # Errors
    /// The capabilities do not fit into an OPEN; nothing is appended then.
    pub fn encode(&self, out: &mut BytesMut) -> Result<(), EncodeError> {
        match self {
            Self::Open(open) => return open.encode(out),
            Self::Notification(notification) => notification.encode(out),
            Self::Keepalive => encode_keepalive(out),
            Self::RouteRefresh(refresh) => refresh.encode(out),
        }
        Ok(())
    }
}
