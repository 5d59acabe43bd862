//! Datagrams of foca with a compact header, between members that know each other.
//!
//! foca's header holds the identities of sender and receiver, node names included, which is most of a probe. The
//! compact header refers to both by their [boot](BootTag) only; the receiver completes it from its list of members.
//! Probes are most of what a node sends, so their length decides how much bandwidth gossip takes.
//!
//! A member that decodes compact headers signals that with the broadcast
//! [`CompactSupported`](crate::swim::Broadcast::CompactSupported) on its pings and acks. Other members, which skip that
//! broadcast as unknown, get full headers.

use foca::Header;
use serde::{Deserialize, Serialize};

use crate::channel::MAX_BODY;
use crate::identity::Identity;
use crate::swim;

/// The update count of a datagram without updates.
const NO_UPDATES: [u8; 2] = [0, 0];

/// The broadcast [`CompactSupported`](crate::swim::Broadcast::CompactSupported) as foca frames it: its length, then its
/// tag.
const COMPACT_SUPPORTED: [u8; 3] = [0, 1, 3];

/// Boot stamp and rejoins of a member whose name and address are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BootTag {
    /// Lower half of [`Identity::boot`]: the upper one differs only between starts that are weeks apart.
    boot: [u8; 4],
    /// [`Identity::rejoins`].
    rejoins: u32,
}

/// Datagram of foca with a compact header. The order of the fields is the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CompactSwim {
    pub(crate) src: BootTag,
    pub(crate) dst: BootTag,
    src_incarnation: u16,
    message: foca::Message<Identity>,
    /// Updates and broadcasts, unchanged. Empty when there are none.
    #[serde(skip)]
    pub(super) rest: Vec<u8>,
}

// === impl BootTag ===

impl BootTag {
    pub(crate) const fn of(identity: &Identity) -> Self {
        let [_, _, _, _, boot @ ..] = identity.boot.to_be_bytes();
        Self { boot, rejoins: identity.rejoins }
    }
}

// === impl CompactSwim ===

impl CompactSwim {
    /// Compacts a datagram of foca; `None` when it is not from `src` to `dst`, or may be the first that its receiver
    /// gets from this identity of the sender.
    pub(crate) fn new(datagram: &[u8], src: &Identity, dst: &Identity) -> Option<Self> {
        let (header, rest) = swim::split_header(datagram)?;
        let introduces =
            matches!(header.message, foca::Message::Announce | foca::Message::Feed | foca::Message::TurnUndead);
        if header.src != *src || header.dst != *dst || introduces {
            return None;
        }
        let rest = if *rest == NO_UPDATES { Vec::new() } else { rest.to_vec() };
        let Header { src_incarnation, message, .. } = header;
        Some(Self { src: BootTag::of(src), dst: BootTag::of(dst), src_incarnation, message, rest })
    }

    /// The datagram of foca with its full header.
    pub(crate) fn expand(self, src: Identity, dst: Identity) -> Option<Vec<u8>> {
        let header = Header { src, src_incarnation: self.src_incarnation, dst, message: self.message };
        let mut datagram = postcard::to_allocvec(&header).ok()?;
        datagram.extend_from_slice(&self.rest);
        Some(datagram)
    }
}

/// A datagram of foca with the broadcast "this member decodes compact headers", if the datagram is a ping or an ack and
/// has room.
pub(crate) fn announce_compact_support(datagram: &[u8]) -> Vec<u8> {
    let probe = swim::split_header(datagram)
        .filter(|(header, _)| matches!(header.message, foca::Message::Ping(_) | foca::Message::Ack(_)));
    let Some((_, updates)) = probe else { return datagram.to_vec() };
    let no_updates: &[u8] = if updates.is_empty() { &NO_UPDATES } else { &[] };
    let announced = [datagram, no_updates, &COMPACT_SUPPORTED].concat();
    if announced.len() <= MAX_BODY { announced } else { datagram.to_vec() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swim::Broadcast;
    use crate::wire::Message;

    fn node(last: u8) -> Identity {
        let name = format!("node-{last}.a-domain-of-usual-length.example.com");
        Identity::new(name, std::net::SocketAddr::from(([192, 0, 2, last], 7946)), 1_700_000_000_000)
    }

    fn datagram(message: foca::Message<Identity>, rest: &[u8]) -> Vec<u8> {
        let header = Header { src: node(1), src_incarnation: 5, dst: node(2), message };
        [postcard::to_allocvec(&header).unwrap().as_slice(), rest].concat()
    }

    #[test]
    fn a_compact_datagram_expands_to_the_whole_one() {
        let target = node(3);
        for message in [
            foca::Message::Ping(7),
            foca::Message::Ack(7),
            foca::Message::PingReq { target: target.clone(), probe_number: 1 },
            foca::Message::ForwardedAck { origin: target, probe_number: 1 },
            foca::Message::Gossip,
        ] {
            let whole = datagram(message, b"\x00\x00and what is piggybacked");
            let compact = Message::CompactSwim(CompactSwim::new(&whole, &node(1), &node(2)).unwrap());
            let Ok(Message::CompactSwim(compact)) = Message::decode(&compact.encode().unwrap()) else { panic!() };
            assert_eq!(compact.expand(node(1), node(2)), Some(whole));
        }
    }

    #[test]
    fn a_probe_without_updates_takes_13_bytes() {
        let whole = datagram(foca::Message::Ping(200), &NO_UPDATES);
        let compact = CompactSwim::new(&whole, &node(1), &node(2)).unwrap();
        assert_eq!(postcard::to_allocvec(&compact).unwrap().len(), 13);
        assert!(compact.rest.is_empty());
        assert!(whole.len() > 100);
    }

    #[test]
    fn a_datagram_that_introduces_its_sender_or_is_of_another_boot_keeps_its_header() {
        for message in [foca::Message::Announce, foca::Message::Feed, foca::Message::TurnUndead] {
            assert_eq!(CompactSwim::new(&datagram(message, b""), &node(1), &node(2)), None);
        }
        let whole = datagram(foca::Message::Ping(1), b"");
        assert_eq!(CompactSwim::new(&whole, &Identity { rejoins: 1, ..node(1) }, &node(2)), None);
        assert_eq!(CompactSwim::new(&whole, &node(1), &Identity { boot: 1, ..node(2) }), None);
        assert_ne!(BootTag::of(&node(1)), BootTag::of(&Identity { rejoins: 1, ..node(1) }));
        assert_ne!(BootTag::of(&node(1)), BootTag::of(&Identity { boot: node(1).boot + 1, ..node(1) }));
    }

    #[test]
    fn only_probes_with_room_announce_support_for_compact_headers() {
        assert_eq!(postcard::to_allocvec(&Broadcast::CompactSupported).unwrap(), COMPACT_SUPPORTED[2..]);
        let bare = datagram(foca::Message::Ping(1), b"");
        assert_eq!(announce_compact_support(&bare), [bare.as_slice(), &NO_UPDATES, &COMPACT_SUPPORTED].concat());
        let ack = datagram(foca::Message::Ack(1), &NO_UPDATES);
        assert_eq!(announce_compact_support(&ack), [ack.as_slice(), &COMPACT_SUPPORTED].concat());
        let gossip = datagram(foca::Message::Gossip, &NO_UPDATES);
        assert_eq!(announce_compact_support(&gossip), gossip);
        let full = datagram(foca::Message::Ping(1), &vec![0; MAX_BODY - bare.len() - 2]);
        assert_eq!(announce_compact_support(&full), full);
    }
}
