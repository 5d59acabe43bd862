//! Send queue of a connection.
//!
//! The queue holds control messages (OPEN, KEEPALIVE, NOTIFICATION, ROUTE-REFRESH), which are small, and one batch of UPDATEs from the RIB.
//! Control messages go first, at the next message boundary, so that a KEEPALIVE never waits for routes.

use std::io::IoSlice;

use bytes::{Buf as _, BytesMut};

use crate::wire::HEADER_LEN;

/// Position of the Length field in the message header (RFC 4271 section 4.1).
const LENGTH: std::ops::Range<usize> = 16..18;

/// Unsent messages. The first message of `routes` may be partly written.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    control: BytesMut,
    routes: BytesMut,
    /// Unsent octets of the partly written message in `routes`.
    partial: usize,
}

// === impl Outgoing ===

impl Outgoing {
    /// Appends a control message to the queue.
    pub(super) fn control(&mut self, message: &[u8]) {
        self.control.extend_from_slice(message);
    }

    /// The buffer for the next batch of UPDATEs; `None` while the previous batch is not written.
    pub(super) fn routes(&mut self) -> Option<&mut BytesMut> {
        self.routes.is_empty().then_some(&mut self.routes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.control.is_empty() && self.routes.is_empty()
    }

    /// Drops the queued UPDATEs at the end of a session, except a partly written one.
    pub(super) fn drop_routes(&mut self) {
        self.routes.truncate(self.partial);
    }

    /// The octets to write, in this order.
    pub(super) fn slices(&self) -> [IoSlice<'_>; 3] {
        let (partial, rest) = self.routes.split_at_checked(self.partial).unwrap_or((&self.routes, &[]));
        [IoSlice::new(partial), IoSlice::new(&self.control), IoSlice::new(rest)]
    }

    /// Removes the first `octets` of [`slices`](Self::slices) after they were written.
    pub(super) fn advance(&mut self, mut octets: usize) {
        let of_partial = octets.min(self.partial);
        self.routes.advance(of_partial);
        self.partial = self.partial.saturating_sub(of_partial);
        octets = octets.saturating_sub(of_partial);

        let of_control = octets.min(self.control.len());
        self.control.advance(of_control);
        octets = octets.saturating_sub(of_control).min(self.routes.len());

        // The write may have ended inside an UPDATE: find the end of that message.
        let mut at = 0;
        while at < octets {
            let length = message_length(self.routes.get(at..).unwrap_or_default());
            at = at.saturating_add(length);
        }
        if octets > 0 {
            self.partial = at.saturating_sub(octets).min(self.routes.len().saturating_sub(octets));
            self.routes.advance(octets);
        }
        if self.routes.is_empty() {
            // Advancing has used up the capacity. Free the allocation; the next batch allocates what it needs.
            self.routes = BytesMut::new();
        }
    }
}

fn message_length(message: &[u8]) -> usize {
    let length = message.get(LENGTH).and_then(|octets| <[u8; 2]>::try_from(octets).ok());
    length.map_or(HEADER_LEN, |octets| usize::from(u16::from_be_bytes(octets)).max(HEADER_LEN))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(kind: u8, length: usize) -> Vec<u8> {
        let mut octets = vec![0xff; 16];
        octets.extend_from_slice(&u16::try_from(length).unwrap().to_be_bytes());
        octets.resize(length, kind);
        octets
    }

    fn write(outgoing: &mut Outgoing, octets: usize, out: &mut Vec<u8>) {
        let all: Vec<u8> = outgoing.slices().iter().flat_map(|slice| slice.to_vec()).collect();
        let octets = octets.min(all.len());
        out.extend_from_slice(&all[..octets]);
        outgoing.advance(octets);
    }

    #[test]
    fn a_keepalive_goes_before_routes_but_not_into_a_message() {
        let mut outgoing = Outgoing::default();
        let (first, second, keepalive) = (message(2, 100), message(2, 60), message(4, 19));
        outgoing.routes().unwrap().extend_from_slice(&[first.clone(), second.clone()].concat());
        let mut out = Vec::new();
        write(&mut outgoing, 30, &mut out);
        outgoing.control(&keepalive);
        write(&mut outgoing, usize::MAX, &mut out);
        assert_eq!(out, [first, keepalive, second].concat());
        assert!(outgoing.is_empty());
    }

    #[test]
    fn the_end_of_the_session_leaves_only_the_partly_written_message_and_the_notification() {
        let mut outgoing = Outgoing::default();
        outgoing.routes().unwrap().extend_from_slice(&[message(2, 100), message(2, 60)].concat());
        let mut out = Vec::new();
        write(&mut outgoing, 1, &mut out);
        outgoing.drop_routes();
        outgoing.control(&message(3, 21));
        write(&mut outgoing, usize::MAX, &mut out);
        assert_eq!(out, [message(2, 100), message(3, 21)].concat());
    }

    proptest! {
        #[test]
        fn every_split_of_writes_gives_whole_messages_in_order(
            lengths in prop::collection::vec(19_usize..120, 1..12),
            writes in prop::collection::vec((1_usize..150, any::<bool>()), 0..20),
        ) {
            let mut outgoing = Outgoing::default();
            let routes: Vec<u8> = lengths.iter().flat_map(|length| message(2, *length)).collect();
            outgoing.routes().unwrap().extend_from_slice(&routes);
            let (mut out, mut keepalives) = (Vec::new(), 0);
            for (octets, keepalive) in writes {
                if keepalive {
                    outgoing.control(&message(4, 19));
                    keepalives += 1;
                }
                write(&mut outgoing, octets, &mut out);
            }
            write(&mut outgoing, usize::MAX, &mut out);
            let (mut at, mut updates, mut seen) = (0, Vec::new(), 0);
            while at < out.len() {
                let length = message_length(&out[at..]);
                match out[at + 18] {
                    2 => updates.extend_from_slice(&out[at..at + length]),
                    _ => seen += 1,
                }
                at += length;
            }
            prop_assert_eq!(at, out.len());
            prop_assert_eq!(updates, routes);
            prop_assert_eq!(seen, keepalives);
        }
    }
}
