//! Adapter to foca: its configuration, its runtime, and the custom broadcasts on its datagrams.

use std::convert::Infallible;
use std::num::{NonZeroU8, NonZeroUsize};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use foca::{BroadcastHandler, Foca, Header, Invalidates, Member, PeriodicParams, PostcardCodec};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};

use crate::channel::MAX_BODY;
use crate::claim::Claim;
use crate::facts_table::FactsFragment;
use crate::identity::Identity;
use crate::profile::Profile;

/// foca with the types of this crate.
pub(crate) type Swim = Foca<Identity, PostcardCodec, StdRng, BroadcastInbox>;

/// Number of members that are asked for an indirect probe.
pub(crate) const INDIRECT_PROBES: NonZeroUsize = NonZeroUsize::MIN.saturating_add(2);

/// Number of members that receive each round of gossip.
const GOSSIP_FANOUT: NonZeroUsize = NonZeroUsize::MIN.saturating_add(2);

/// Number of times that each node passes on an update. Below 10, small clusters lose updates at a few percent of loss.
const MAX_TRANSMISSIONS: NonZeroU8 = NonZeroU8::MIN.saturating_add(9);

/// Time for which a member that is down is remembered, so that old updates cannot bring it back.
const REMOVE_DOWN_AFTER: Duration = Duration::from_secs(3600);

/// Interval at which a random member is asked for its list of members. Push-pull makes that almost unnecessary, and in
/// a large cluster each answer is as long as a datagram may be.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(30);

/// Interval at which members that are down are asked to rejoin, in case they are back and know no member.
const ANNOUNCE_TO_DOWN_INTERVAL: Duration = Duration::from_secs(5);

/// Capacity of the inbox: more broadcasts than one datagram of 1184 bytes can hold, and the inbox is emptied after
/// each. Broadcasts that do not fit are lost, and repaired by push-pull.
const INBOX: usize = 256;

/// Longest broadcast in bytes: it leaves room in a datagram for the longest header of foca, with two names of 253
/// bytes.
const MAX_BROADCAST: usize = 512;

/// Custom broadcast, piggybacked on foca's datagrams. The index of the variant is the tag on the wire; broadcasts with
/// another tag are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Broadcast {
    /// Tag 0 is not in use.
    Reserved,
    /// A claim.
    Claim(Claim),
    /// A fragment of a node's facts.
    Facts(FactsFragment),
    /// The sender decodes [compact headers](crate::wire::CompactSwim).
    CompactSupported,
}

/// foca's handler of custom broadcasts: passes those of accepted datagrams on to the state machine, which decides
/// whether they are new.
pub(crate) struct BroadcastInbox(SyncSender<Broadcast>);

/// Creates an instance of foca, and the receiver of the custom broadcasts on its datagrams.
pub(crate) fn new_swim(me: Identity, profile: &Profile, seed: u64) -> (Swim, Receiver<Broadcast>) {
    let periodic = |frequency, num_members| Some(PeriodicParams { frequency, num_members });
    let config = foca::Config {
        probe_period: profile.probe_period * 2,
        probe_rtt: profile.probe_rtt,
        num_indirect_probes: INDIRECT_PROBES,
        max_transmissions: MAX_TRANSMISSIONS,
        suspect_to_down_after: profile.suspect,
        remove_down_after: Some(REMOVE_DOWN_AFTER),
        max_packet_size: NonZeroUsize::MIN.saturating_add(MAX_BODY - 1),
        notify_down_members: true,
        periodic_announce: periodic(ANNOUNCE_INTERVAL, NonZeroUsize::MIN),
        periodic_announce_to_down_members: periodic(ANNOUNCE_TO_DOWN_INTERVAL, NonZeroUsize::MIN.saturating_add(1)),
        periodic_gossip: periodic(profile.gossip_interval, GOSSIP_FANOUT),
    };
    let (inbox, broadcasts) = sync_channel(INBOX);
    let rng = StdRng::seed_from_u64(seed);
    (Swim::with_custom_broadcast(me, config, rng, PostcardCodec, BroadcastInbox(inbox)), broadcasts)
}

/// Splits a datagram of foca into its header and the updates and broadcasts that follow.
pub(crate) fn split_header(datagram: &[u8]) -> Option<(Header<Identity>, &[u8])> {
    postcard::take_from_bytes(datagram).ok()
}

/// A datagram of foca without the updates about members for which `is_stale` holds; `None`: there are none.
pub(crate) fn without_updates(datagram: &[u8], is_stale: impl Fn(&Member<Identity>) -> bool) -> Option<Vec<u8>> {
    let (header, behind) = split_header(datagram)?;
    let (count, mut rest) = behind.split_first_chunk().filter(|_| header.message != foca::Message::Broadcast)?;
    let (mut kept, mut updates) = (0_u16, Vec::new());
    let count = u16::from_be_bytes(*count);
    for _ in 0..count {
        let (member, behind): (Member<Identity>, _) = postcard::take_from_bytes(rest).ok()?;
        if !is_stale(&member) {
            kept = kept.saturating_add(1);
            updates.extend_from_slice(rest.strip_suffix(behind)?);
        }
        rest = behind;
    }
    let header = datagram.strip_suffix(behind)?;
    (kept < count).then(|| [header, &kept.to_be_bytes(), &updates, rest].concat())
}

// === impl Broadcast ===

impl Broadcast {
    /// Encodes the broadcast; `None` when it is too long to be piggybacked.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        postcard::to_allocvec(self).ok().filter(|bytes| bytes.len() <= MAX_BROADCAST)
    }
}

impl Invalidates for Broadcast {
    /// Newer claims to an address and newer facts of a node replace older ones.
    fn invalidates(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Claim(new), Self::Claim(old)) => new.vip == old.vip,
            (Self::Facts(new), Self::Facts(old)) => (&new.node, new.index) == (&old.node, old.index),
            _ => false,
        }
    }
}

// === impl BroadcastInbox ===

impl BroadcastHandler<Identity> for BroadcastInbox {
    type Key = Broadcast;
    type Error = Infallible;

    fn receive_item(&mut self, data: &[u8], sender: Option<&Identity>) -> Result<Option<Broadcast>, Infallible> {
        let broadcast = postcard::take_from_bytes(data).ok().map(|(broadcast, _rest)| broadcast);
        if sender.is_none() {
            // Added by the state machine itself.
            return Ok(broadcast);
        }
        if let Some(broadcast) = broadcast {
            // When the inbox is full, the broadcast is lost and repaired by push-pull.
            self.0.try_send(broadcast).ok();
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn updates_are_left_out_one_by_one_and_broadcasts_stay() {
        let member = |last: u8| Identity::new(format!("n{last}"), ([10, 0, 0, last], 7946).into(), 1);
        let header = Header { src: member(1), src_incarnation: 0, dst: member(2), message: foca::Message::Gossip };
        let datagram = |updates: &[u8]| {
            let mut bytes = postcard::to_allocvec(&header).unwrap();
            bytes.extend(u16::try_from(updates.len()).unwrap().to_be_bytes());
            for last in updates {
                bytes.extend(postcard::to_allocvec(&Member::alive(member(*last))).unwrap());
            }
            bytes.extend(b"broadcasts");
            bytes
        };
        let without = |last: u8| without_updates(&datagram(&[3, 4, 5]), |update| *update.id() == member(last));
        assert_eq!(without(3), Some(datagram(&[4, 5])));
        assert_eq!(without(4), Some(datagram(&[3, 5])));
        assert_eq!(without(6), None);
        assert_eq!(without_updates(&datagram(&[3]), |_| true), Some(datagram(&[])));
    }
}
