//! Messages inside encrypted datagrams.
//!
//! A message is a postcard record whose first byte is its kind: the index of the variant of [`Message`]. Kind 0 is a
//! datagram of foca as it is, with [custom broadcasts](crate::swim::Broadcast) after its updates; kind 12 is one with a
//! [compact header](compact). [TLV items](crate::tlv) may follow the other records. A reader ignores kinds, broadcasts
//! and tags that it does not know, so that later versions can add to each. Nothing that exists ever changes: kinds,
//! fields and tags keep their place and their meaning.

mod batch;
mod compact;

use std::net::{IpAddr, SocketAddr};

use foca::Member;
use serde::{Deserialize, Serialize};

use crate::channel::MAX_BODY;
use crate::claim::Claim;
use crate::facts_table::FactsFragment;
use crate::identity::Identity;
use crate::tlv;

pub(crate) use self::batch::{Batch, batches};
pub(crate) use self::compact::{BootTag, CompactSwim, announce_compact_support};

/// TLV tag after a digest: [`Digest::facts`].
const FACTS_DIGEST: u8 = 1;

/// TLV tag after a page: [`Page::lost_nodes`].
const LOST_NODES: u8 = 1;

/// TLV tag after the updates of [`Message::Members`].
const CONTACT_AGE: u8 = 1;

/// Message of one node to another. The order of the variants and of their fields is the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Kind 0: a datagram of foca.
    Swim(#[serde(skip)] Vec<u8>),
    /// Kind 1: the sender suspects the receiver, which should refute at once.
    Suspicion {
        /// The sender.
        accuser: Identity,
        /// The receiver, as the sender knows it.
        suspect: Member<Identity>,
    },
    /// Kind 2: updates about members, sent directly because they are urgent. A sender that declares a member down adds the
    /// milliseconds since its last contact with it, as a TLV item.
    Members(Vec<Member<Identity>>, #[serde(skip)] Option<u32>),
    /// Kind 3: a newer identity than the receiver's is known at its address: its clock was set back before it
    /// restarted.
    StaleIdentity(Identity),
    /// Kind 4: claims, sent directly.
    Claims(Vec<Claim>),
    /// Kind 5: digest of the sender's whole state.
    Digest(Digest),
    /// Kind 6: request for the page of the state after the cursor.
    Pull(Cursor),
    /// Kind 7: one page of the state.
    Page(Page),
    /// Kind 8: claims of the sender that lost to claims of the receiver.
    LostClaims(Vec<Claim>),
    /// Kind 9: facts of nodes.
    Facts(Vec<FactsFragment>),
    /// Kind 10: the facts that the sender knows.
    FactsInventory(FactsInventory),
    /// Kind 11: heartbeats and probes in the heartbeat ring.
    Probe(Probe),
    /// Kind 12: a datagram of foca with a compact header.
    CompactSwim(CompactSwim),
    /// Kind 13: request for [`Message::LostNodes`].
    LostNodesRequest,
    /// Kind 14: last facts of nodes that were declared down.
    LostNodes(Vec<FactsFragment>),
    /// Kind 15: the sender counts the receiver as flapping, for so many more seconds.
    Flapping(u16),
}

/// Number of message kinds that this version knows.
const KINDS: u8 = 16;

/// Reason why a message is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecodeError {
    /// This version does not know the kind.
    UnknownKind,
    /// The content is malformed.
    Malformed,
}

/// Heartbeats and probes between neighbours in the heartbeat ring, and the members that probe indirectly for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Probe {
    /// The sender is alive. Sent to the predecessor.
    Heartbeat,
    /// Request for an [`Probe::Ack`].
    Ping {
        /// The member that asked for an indirect probe, if the sender does not probe for itself.
        origin: Option<SocketAddr>,
    },
    /// Request for an indirect probe. The receiver answers with a heartbeat of its own.
    PingReq {
        /// The member to probe.
        target: SocketAddr,
    },
    /// A member is alive.
    Ack {
        /// The member.
        member: SocketAddr,
        /// The member that asked for the probe, if the receiver did not.
        origin: Option<SocketAddr>,
    },
}

/// Digest of the members that are alive, their claims and their facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Digest {
    /// Hash of members and claims.
    pub(crate) state: [u8; 16],
    /// The receiver should answer with its own digest when it differs.
    pub(crate) answer: bool,
    /// Hash of all facts. Travels as a TLV item; an answer has none.
    #[serde(skip)]
    pub(crate) facts: Option<u64>,
}

/// The facts that the sender knows, by their hashes, within a range of hashes. The receiver answers with the facts that
/// the sender lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FactsInventory {
    /// First hash of the range.
    pub(crate) first: u64,
    /// Last hash of the range.
    pub(crate) last: u64,
    /// Hashes in the range, in order and big-endian.
    pub(crate) hashes: Vec<[u8; 8]>,
    /// The receiver should answer with its own inventory when it lacks some of these.
    pub(crate) answer: bool,
}

/// Position in the state of a node, whose order is: members by address, then claims by address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Cursor {
    /// The beginning.
    Start,
    /// After this member.
    Member(SocketAddr),
    /// After the claim to this address.
    Claim(IpAddr),
}

/// Part of the state of a node that fits one datagram.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Page {
    /// The cursor of the request.
    pub(crate) after: Cursor,
    /// The cursor for the next page; `None` on the last one.
    pub(crate) next: Option<Cursor>,
    pub(crate) members: Vec<Member<Identity>>,
    /// Claims, each with the seconds for which its address has had no living owner.
    pub(crate) claims: Vec<(Claim, u32)>,
    /// On the last page, the number of nodes that were declared down and whose facts the sender has. Travels as a TLV item.
    #[serde(skip)]
    pub(crate) lost_nodes: u16,
}

// === impl Cursor ===

impl Cursor {
    /// Whether the member at this address comes after the cursor. Members come in order of address, and before claims.
    pub(crate) fn precedes(self, member: SocketAddr) -> bool {
        match self {
            Self::Start => true,
            Self::Member(last) => member > last,
            Self::Claim(_) => false,
        }
    }
}

// === impl Message ===

impl Message {
    /// Encodes the message; `None` when it does not fit a datagram.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let mut bytes = postcard::to_allocvec(self).ok()?;
        if let Self::Swim(rest) | Self::CompactSwim(CompactSwim { rest, .. }) = self {
            bytes.extend_from_slice(rest);
        } else if let Self::Digest(Digest { facts: Some(facts), .. }) = self {
            tlv::write(&mut bytes, FACTS_DIGEST, &facts.to_be_bytes());
        } else if let Self::Page(Page { lost_nodes: lost_nodes @ 1.., .. }) = self {
            tlv::write(&mut bytes, LOST_NODES, &lost_nodes.to_be_bytes());
        } else if let Self::Members(_, Some(age_ms)) = self {
            tlv::write(&mut bytes, CONTACT_AGE, &age_ms.to_be_bytes());
        }
        (bytes.len() <= 1 + MAX_BODY).then_some(bytes)
    }

    /// Decodes a message.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.first().is_none_or(|kind| *kind >= KINDS) {
            return Err(DecodeError::UnknownKind);
        }
        let (mut message, trailer) = postcard::take_from_bytes(bytes).or(Err(DecodeError::Malformed))?;
        if let Self::Swim(rest) | Self::CompactSwim(CompactSwim { rest, .. }) = &mut message {
            *rest = trailer.to_vec();
        } else if let Self::Digest(digest) = &mut message {
            let facts = tlv::items(trailer).find(|(tag, _)| *tag == FACTS_DIGEST);
            digest.facts = facts.and_then(|(_, item)| item.first_chunk()).map(|hash| u64::from_be_bytes(*hash));
        } else if let Self::Page(page) = &mut message {
            let lost_nodes = tlv::items(trailer).find(|(tag, _)| *tag == LOST_NODES);
            let count = lost_nodes.and_then(|(_, item)| item.first_chunk());
            page.lost_nodes = count.map_or(0, |count| u16::from_be_bytes(*count));
        } else if let Self::Members(_, age_ms) = &mut message {
            let age = tlv::items(trailer).find(|(tag, _)| *tag == CONTACT_AGE);
            *age_ms = age.and_then(|(_, item)| item.first_chunk()).map(|age| u32::from_be_bytes(*age));
        }
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cases, claim};
    use foca::State;
    use proptest::prelude::*;

    #[test]
    fn each_message_is_decoded_as_it_was_encoded() {
        let me = Identity::new("node-a", "192.0.2.1:7946".parse().unwrap(), 5);
        let member = Member::new(me.clone(), 3, State::Suspect);
        for (kind, message) in [
            (0, Message::Swim(vec![1, 2, 3])),
            (1, Message::Suspicion { accuser: me.clone(), suspect: member.clone() }),
            (2, Message::Members(vec![member.clone()], None)),
            (2, Message::Members(vec![member.clone()], Some(310))),
            (3, Message::StaleIdentity(me.clone())),
            (4, Message::Claims(vec![claim(1, "a"), claim(2, "b")])),
            (8, Message::LostClaims(vec![claim(1, "a")])),
            (5, Message::Digest(Digest { state: [7; 16], answer: true, facts: Some(1 << 40) })),
            (5, Message::Digest(Digest { state: [7; 16], answer: false, facts: None })),
            (11, Message::Probe(Probe::Heartbeat)),
            (11, Message::Probe(Probe::Ack { member: me.addr, origin: Some(me.addr) })),
            (9, Message::Facts(FactsFragment::split(&me.name, 5, 1, &crate::Facts::default()))),
            (
                10,
                Message::FactsInventory(FactsInventory {
                    first: 0,
                    last: u64::MAX,
                    hashes: vec![[1; 8]],
                    answer: true,
                }),
            ),
            (6, Message::Pull(Cursor::Member(me.addr))),
            (
                7,
                Message::Page(Page {
                    after: Cursor::Start,
                    next: Some(Cursor::Claim("2001:db8::1".parse().unwrap())),
                    members: vec![member],
                    claims: vec![(claim(9, "c"), 70)],
                    lost_nodes: 300,
                }),
            ),
            (13, Message::LostNodesRequest),
            (15, Message::Flapping(600)),
            (14, Message::LostNodes(FactsFragment::split(&me.name, 5, 1, &crate::Facts::default()))),
        ] {
            let mut bytes = message.encode().unwrap();
            assert_eq!(bytes[0], kind);
            assert_eq!(Message::decode(&bytes), Ok(message.clone()));
            if kind != 0 {
                tlv::write(&mut bytes, 99, b"what a later version appends");
                assert_eq!(Message::decode(&bytes), Ok(message));
            }
        }
    }

    #[test]
    fn an_unknown_kind_differs_from_malformed_content() {
        assert_eq!(Message::decode(&[KINDS, 1]), Err(DecodeError::UnknownKind));
        assert_eq!(Message::decode(&[99, 1]), Err(DecodeError::UnknownKind));
        assert_eq!(Message::decode(&[4, 200]), Err(DecodeError::Malformed));
    }

    proptest! {
        #![proptest_config(cases())]

        #[test]
        fn decoding_arbitrary_bytes_never_panics(kind in 0..=KINDS, body in prop::collection::vec(any::<u8>(), 0..300)) {
            if let Ok(message) = Message::decode(&[&[kind], body.as_slice()].concat()) {
                // What was decoded can be encoded again or is refused.
                if let Some(bytes) = message.encode() {
                    prop_assert_eq!(Message::decode(&bytes), Ok(message));
                }
            }
        }
    }
}
