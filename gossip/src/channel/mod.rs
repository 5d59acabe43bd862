//! Encrypted and authenticated datagrams between members.
//!
//! **Key schedule.** Each start of a process draws a random session of 16 bytes. Its key is HKDF-SHA256 (RFC 5869) of a
//! gossip encryption key with the session as salt, and protocol name and cluster id as info. Nonces are a counter from
//! 0 under that key, so none can repeat and no state has to survive a restart.
//!
//! **Rotation.** A node may have several gossip encryption keys: it encrypts with the first and decrypts with any. The
//! key id in each header identifies the key; it is derived from key and cluster id. Counter and replay window belong to
//! the session, not to a key, so nothing can be replayed by way of another key.
//!
//! A new key ring reaches the nodes at different times, so it takes effect in steps of [`KeyRing::STEP`]. During the
//! first step the old key still encrypts, even if the new ring lacks it. A peer that encrypts with another of this
//! node's keys is answered with that key: it may have started with the new ring and know no other. During the second
//! step the first key of the new ring encrypts, and the removed keys still decrypt. Then they are dropped.
//!
//! **Freshness.** Within a session by counter and replay window (RFC 6479). A new session is admitted when its boot
//! stamp is newer than the last one from that address and within a minute of this node's clock; otherwise after it has
//! echoed a challenge. The only reply to an unknown session is a challenge or an echo, 64 bytes each.

mod envelope;
mod replay_window;

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

pub(crate) use self::envelope::MAX_BODY;
#[cfg(test)]
pub(crate) use self::envelope::MAX_DATAGRAM;
use self::envelope::{Header, MAX_COUNTER};
use self::replay_window::ReplayWindow;
use crate::config::Config;
use crate::counters::Counters;
use crate::crypto::{self, SessionKey};
use crate::identity::canonical;
use crate::key::{Key, KeyRing};

/// Kind of a message that asks a session to echo its body. This kind and all higher ones are reserved for the channel.
const CHALLENGE: u8 = 0xf0;

/// Kind of the answer to a challenge.
const ECHO: u8 = 0xf1;

/// Maximum number of peer sessions; the one with the oldest last contact is evicted first.
const MAX_PEERS: usize = 2048;

/// Largest difference between a fresh boot stamp and this node's clock, in milliseconds.
const STAMP_TOLERANCE_MS: u64 = 60_000;

/// Time for which a session is remembered after another one replaced it: twice the tolerance of stamps.
const REPLACED_FOR: Duration = Duration::from_millis(2 * STAMP_TOLERANCE_MS);

/// Time slot of a challenge, which may be answered within its slot and the next.
const CHALLENGE_SLOT: Duration = Duration::from_secs(1);

/// Protocol name in every key derivation.
const PROTOCOL: &[u8] = b"ferrolb-gossip/1";

/// Encrypts and decrypts the datagrams of one process.
pub(crate) struct Channel {
    /// The first key encrypts, all of them decrypt.
    keys: Vec<GroupKey>,
    /// The keys in force.
    ring: KeyRing,
    rotation: Option<Rotation>,
    cluster_id: Vec<u8>,
    me: SocketAddr,
    boot: u64,
    started: Instant,
    session: [u8; 16],
    next_counter: u64,
    challenge_secret: [u8; 32],
    peers: HashMap<SocketAddr, Peer>,
    /// Recently replaced sessions, each with the time of its replacement. Their replay windows are gone, so their
    /// replayed datagrams would look new.
    replaced: VecDeque<([u8; 16], Instant)>,
}

/// Gossip encryption key with the values derived from it.
struct GroupKey {
    bytes: [u8; 32],
    /// Key id, in clear text in front of each datagram, so that receivers need not try one key after the other.
    id: [u8; 2],
    /// Key of this node's own session.
    session_key: SessionKey,
}

/// Rotation of the gossip encryption keys to a new ring.
struct Rotation {
    ring: KeyRing,
    /// Start of the second step.
    encrypts_at: Instant,
    /// The second step has begun.
    encrypts: bool,
    /// End of the second step.
    ends_at: Instant,
}

/// Result of decrypting a datagram.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decryption {
    /// A fresh message of a known session: its kind, then its body.
    Message(Vec<u8>),
    /// The session of the sender was admitted after a challenge. What it sent before was dropped.
    Admitted,
    /// No message; the caller sends this datagram back.
    Reply(Vec<u8>),
    /// No message; the counters say why.
    Dropped,
}

/// Session of the process at one address.
struct Peer {
    session: [u8; 16],
    /// Key id of the last datagram.
    key_id: [u8; 2],
    /// Keys of the session by gossip encryption key. They share the replay window, as they share the counter.
    keys: Vec<([u8; 32], SessionKey)>,
    window: ReplayWindow,
    boot: u64,
    last_contact: Instant,
}

// === impl Channel ===

impl Channel {
    pub(crate) fn new(config: &Config, now: Instant) -> Self {
        let cluster_id = config.cluster_id.as_bytes().to_vec();
        let keys = group_keys(&config.keys, &config.session, &cluster_id);
        let secret = keys.first().map_or([0; 32], |first| first.bytes);
        Self {
            keys,
            ring: config.keys.clone(),
            rotation: None,
            me: canonical(config.advertise),
            boot: config.boot,
            started: now,
            session: config.session,
            next_counter: 0,
            challenge_secret: crypto::derive(&secret, &config.session, &[PROTOCOL, b" challenge"]),
            peers: HashMap::new(),
            replaced: VecDeque::new(),
            cluster_id,
        }
    }

    /// Starts a rotation of the gossip encryption keys. Call [`rotate`](Self::rotate) after one [`KeyRing::STEP`] and
    /// again after two. Sessions and their replay windows stay.
    pub(crate) fn set_keys(&mut self, now: Instant, ring: KeyRing) {
        let encrypts_at = now.checked_add(KeyRing::STEP).unwrap_or(now);
        let ends_at = encrypts_at.checked_add(KeyRing::STEP).unwrap_or(now);
        let first = if ring.contains_primary_of(&self.ring) { ring.first() } else { self.ring.first() };
        self.put_in_force(first.with(&ring).with(&self.ring));
        self.rotation = Some(Rotation { ring, encrypts_at, encrypts: false, ends_at });
    }

    /// Takes the next step of a rotation, if it is due.
    pub(crate) fn rotate(&mut self, now: Instant) {
        let Some(mut rotation) = self.rotation.take_if(|rotation| now >= rotation.encrypts_at) else { return };
        if now >= rotation.ends_at {
            self.put_in_force(rotation.ring);
        } else {
            self.put_in_force(rotation.ring.clone().with(&self.ring));
            rotation.encrypts = true;
            self.rotation = Some(rotation);
        }
    }

    fn put_in_force(&mut self, ring: KeyRing) {
        self.keys = group_keys(&ring, &self.session, &self.cluster_id);
        self.ring = ring;
        for peer in self.peers.values_mut() {
            peer.keys.retain(|(bytes, _)| self.keys.iter().any(|key| key.bytes == *bytes));
        }
    }

    /// The key that encrypts datagrams to `to`.
    fn key_for(&self, to: SocketAddr) -> Option<&GroupKey> {
        let first_step = self.rotation.as_ref().is_some_and(|rotation| !rotation.encrypts);
        let peer_key_id = self.peers.get(&to).filter(|_| first_step).map(|peer| peer.key_id);
        self.keys.iter().find(|key| peer_key_id == Some(key.id)).or(self.keys.first())
    }

    /// Encrypts a message (kind and body) for `to`; `None` when it is longer than a datagram holds.
    pub(crate) fn seal(&mut self, to: SocketAddr, message: &[u8]) -> Option<Vec<u8>> {
        if message.len() > 1 + MAX_BODY || self.next_counter > MAX_COUNTER {
            return None;
        }
        let counter = self.next_counter;
        self.next_counter = counter.saturating_add(1);
        let key = self.key_for(canonical(to))?;
        let header = Header { key_id: key.id, session: self.session, counter };
        let mut datagram = Vec::with_capacity(envelope::OVERHEAD.saturating_add(message.len()));
        header.write(&mut datagram);
        envelope::write_u48(self.boot, &mut datagram);
        datagram.extend_from_slice(message);
        let aad = envelope::associated_data(&header, canonical(to), &self.cluster_id);
        key.session_key.seal(header.nonce(), &aad, &mut datagram, envelope::HEADER_LEN).then_some(datagram)
    }

    /// Decrypts a datagram that came from `from`. Cheap checks come before decryption.
    pub(crate) fn open(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        counters: &mut Counters,
    ) -> Decryption {
        let Some((header, sealed)) = envelope::split(datagram) else {
            counters.malformed += 1;
            return Decryption::Dropped;
        };
        let has_id = |key: &&GroupKey| key.id == header.key_id;
        if !self.keys.iter().any(|key| has_id(&key)) {
            counters.foreign_key += 1;
            return Decryption::Dropped;
        }
        if header.session == self.session {
            counters.reflected += 1;
            return Decryption::Dropped;
        }
        let mut unknown = None;
        let peer = match self.peers.get_mut(&from).filter(|peer| peer.session == header.session) {
            Some(peer) if !peer.window.is_fresh(header.counter) => {
                counters.replayed += 1;
                return Decryption::Dropped;
            }
            Some(peer) => peer,
            None => unknown.insert(Peer::new(&header, now)),
        };
        let aad = envelope::associated_data(&header, self.me, &self.cluster_id);
        let plaintext = self.keys.iter().filter(has_id).find_map(|key| {
            let key = peer.session_key(key, &self.cluster_id)?;
            key.open(header.nonce(), &aad, sealed.to_vec())
        });
        let Some((boot, message)) = plaintext.as_deref().and_then(envelope::split_plaintext) else {
            counters.forged += 1;
            return Decryption::Dropped;
        };
        peer.window.mark(header.counter);
        peer.last_contact = now;
        peer.key_id = header.key_id;
        if let Some(peer) = unknown {
            return self.open_unknown(now, from, Peer { boot, ..peer }, &header, message, counters);
        }
        counters.other_key += u64::from(self.keys.first().is_some_and(|first| !has_id(&first)));
        self.receive(from, message, counters)
    }

    /// Handles an authentic message of a session that is not known at this address.
    fn open_unknown(
        &mut self,
        now: Instant,
        from: SocketAddr,
        peer: Peer,
        header: &Header,
        message: &[u8],
        counters: &mut Counters,
    ) -> Decryption {
        let session = header.session;
        if let Some((&ECHO, echo)) = message.split_first()
            && self.is_own_challenge(now, from, &session, echo)
        {
            // Earlier datagrams of this session may be replays of datagrams that were sent to an earlier session of
            // this node.
            self.admit(now, from, Peer { window: ReplayWindow::after(header.counter), ..peer });
            counters.sessions += 1;
            return Decryption::Admitted;
        }
        // A later start replaces an earlier one, unless the datagram may be a replay of one that was sent to an earlier
        // session of this node.
        let newer = self.peers.get(&from).is_none_or(|known| peer.boot > known.boot && peer.boot >= self.boot);
        // A session that is known at another address has its replay window there, which a copy from here would evade.
        let seen_before = self.peers.values().any(|known| known.session == session)
            || self.replaced.iter().any(|(known, _)| *known == session);
        if newer && !seen_before && peer.boot.abs_diff(self.wall_clock(now)) <= STAMP_TOLERANCE_MS {
            self.admit(now, from, peer);
            counters.sessions += 1;
            return self.receive(from, message, counters);
        }
        if let Some((&CHALLENGE, body)) = message.split_first() {
            // Two nodes with clocks far apart challenge each other: one has to answer an unknown session.
            return self.echo(from, body);
        }
        counters.unknown_session += 1;
        let challenge = self.challenge(self.slot(now), from, &session);
        match self.seal(from, &[&[CHALLENGE], challenge.as_slice()].concat()) {
            Some(sealed) if message.first() != Some(&ECHO) => {
                counters.challenges += 1;
                Decryption::Reply(sealed)
            }
            Some(_) | None => Decryption::Dropped,
        }
    }

    /// Handles a fresh message of a known session.
    fn receive(&mut self, from: SocketAddr, message: &[u8], counters: &mut Counters) -> Decryption {
        counters.received += 1;
        let length = envelope::OVERHEAD.saturating_add(message.len());
        counters.received_bytes = counters.received_bytes.saturating_add(length as u64);
        match message.split_first() {
            Some((&CHALLENGE, body)) => self.echo(from, body),
            Some((&ECHO, _)) => Decryption::Dropped,
            Some(_) | None => Decryption::Message(message.to_vec()),
        }
    }

    fn admit(&mut self, now: Instant, from: SocketAddr, peer: Peer) {
        if self.peers.len() >= MAX_PEERS && !self.peers.contains_key(&from) {
            let oldest = self.peers.iter().min_by_key(|(addr, peer)| (peer.last_contact, std::cmp::Reverse(**addr)));
            if let Some(addr) = oldest.map(|(addr, _)| *addr) {
                self.peers.remove(&addr);
            }
        }
        if let Some(previous) = self.peers.insert(from, peer) {
            // After that time, its stamp is too old to count as fresh.
            self.replaced.retain(|(_, since)| now.saturating_duration_since(*since) <= REPLACED_FOR);
            self.replaced.truncate(MAX_PEERS - 1);
            self.replaced.push_front((previous.session, now));
        }
    }

    fn echo(&mut self, from: SocketAddr, body: &[u8]) -> Decryption {
        // Echo only a body of the exact length of a challenge, so that no peer can choose length and content of what
        // this node encrypts.
        let Ok(challenge) = <&[u8; 16]>::try_from(body) else { return Decryption::Dropped };
        self.seal(from, &[&[ECHO], challenge.as_slice()].concat()).map_or(Decryption::Dropped, Decryption::Reply)
    }

    /// Challenge for a session at an address in one time slot. It is derived from a secret, so there is no state that a
    /// flood could exhaust.
    fn challenge(&self, slot: u64, from: SocketAddr, session: &[u8; 16]) -> [u8; 16] {
        let address = from.to_string();
        let full = crypto::mac(&self.challenge_secret, &[&slot.to_be_bytes(), session, address.as_bytes()]);
        full.first_chunk().copied().unwrap_or_default()
    }

    fn is_own_challenge(&self, now: Instant, from: SocketAddr, session: &[u8; 16], echo: &[u8]) -> bool {
        let current = self.slot(now);
        // No need for constant time: only holders of the gossip encryption key get this far.
        [Some(current), current.checked_sub(1)]
            .into_iter()
            .flatten()
            .any(|slot| self.challenge(slot, from, session) == echo)
    }

    fn slot(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.started).as_secs() / CHALLENGE_SLOT.as_secs().max(1)
    }

    /// Milliseconds since the Unix epoch, from the clock at the start and the time that has passed since.
    fn wall_clock(&self, now: Instant) -> u64 {
        let passed = now.saturating_duration_since(self.started).as_millis();
        self.boot.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX))
    }
}

// === impl Peer ===

impl Peer {
    fn new(header: &Header, now: Instant) -> Self {
        let window = ReplayWindow::around(header.counter);
        let Header { key_id, session, .. } = *header;
        Self { session, key_id, keys: Vec::new(), window, boot: 0, last_contact: now }
    }

    /// The key of this session under a gossip encryption key.
    fn session_key(&mut self, key: &GroupKey, cluster_id: &[u8]) -> Option<&SessionKey> {
        let index = self.keys.iter().position(|(bytes, _)| *bytes == key.bytes).unwrap_or_else(|| {
            self.keys.push((key.bytes, session_key(&key.bytes, &self.session, cluster_id)));
            self.keys.len().saturating_sub(1)
        });
        self.keys.get(index).map(|(_, key)| key)
    }
}

fn group_keys(keys: &KeyRing, session: &[u8; 16], cluster_id: &[u8]) -> Vec<GroupKey> {
    let group_key = |key: &Key| {
        let bytes = *key.as_bytes();
        let [a, b, ..] = crypto::mac(&bytes, &[PROTOCOL, b" key id ", cluster_id]);
        GroupKey { bytes, id: [a, b], session_key: session_key(&bytes, session, cluster_id) }
    };
    keys.iter().map(group_key).collect()
}

fn session_key(key: &[u8; 32], session: &[u8; 16], cluster_id: &[u8]) -> SessionKey {
    SessionKey::new(&crypto::derive(key, session, &[PROTOCOL, b"|", cluster_id]))
}

#[cfg(test)]
mod tests;
