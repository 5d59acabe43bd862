//! Pairs of channels, with valid, replayed and forged datagrams.

use proptest::prelude::*;

use super::*;
use crate::key::Key;
use crate::profile::Profile;
use crate::testing::{cases, origin};

const BOOT: u64 = 1_700_000_000_000;
const KIND: u8 = 3;

fn addr(last: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 7946))
}

fn config(last: u8, session: u8, boot: u64) -> Config {
    Config {
        name: format!("n{last}").into(),
        advertise: addr(last),
        profile: Profile::default(),
        cluster_id: "test".to_owned(),
        keys: Key::from_bytes([5; 32]).into(),
        boot,
        session: [session; 16],
        seed: 0,
    }
}

/// A channel with its address and counters.
struct End {
    channel: Channel,
    addr: SocketAddr,
    counters: Counters,
}

impl End {
    fn new(last: u8, session: u8, boot: u64, now: Instant) -> Self {
        let channel = Channel::new(&config(last, session, boot), now);
        Self { channel, addr: addr(last), counters: Counters::default() }
    }

    fn seal(&mut self, to: &Self, body: &[u8]) -> Vec<u8> {
        self.channel.seal(to.addr, &[&[KIND], body].concat()).unwrap()
    }

    fn open(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) -> Decryption {
        self.channel.open(now, from, datagram, &mut self.counters)
    }
}

fn message(body: &[u8]) -> Decryption {
    Decryption::Message([&[KIND], body].concat())
}

#[test]
fn nodes_that_start_together_admit_each_other_at_once() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT + 59_000, now));
    let datagram = a.seal(&b, b"hello");
    assert_eq!(b.open(now, a.addr, &datagram), message(b"hello"));
    let datagram = b.seal(&a, b"hello yourself");
    assert_eq!(a.open(now, b.addr, &datagram), message(b"hello yourself"));
    assert_eq!((a.counters.sessions, a.counters.received, a.counters.challenges), (1, 1, 0));
}

#[test]
fn a_session_with_an_old_boot_stamp_has_to_echo_a_challenge() {
    let now = origin();
    // B has run for an hour when A starts.
    let mut b = End::new(2, 2, BOOT - 3_600_000, now);
    let mut a = End::new(1, 1, BOOT, now);
    let early = b.seal(&a, b"lost");
    let Decryption::Reply(challenge) = a.open(now, b.addr, &early) else { panic!("a challenge") };
    assert_eq!(a.counters.unknown_session, 1);
    // B does not admit A at once either: by its clock, A's boot stamp is an hour off.
    let Decryption::Reply(echo) = b.open(now, a.addr, &challenge) else { panic!("an echo") };
    assert_eq!(a.open(now, b.addr, &echo), Decryption::Admitted);
    let next = b.seal(&a, b"reply");
    assert_eq!(a.open(now, b.addr, &next), message(b"reply"));
    assert_eq!(a.open(now, b.addr, &early), Decryption::Dropped, "datagrams from before the echo are dropped");
    assert_eq!(a.counters.replayed, 1);
    assert_eq!(a.open(now, b.addr, &echo), Decryption::Dropped, "an echo counts once");
}

#[test]
fn a_challenge_is_as_long_as_a_datagram_with_a_body_of_16_bytes() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, 0, now));
    let datagram = b.seal(&a, &[0; 16]);
    let Decryption::Reply(challenge) = a.open(now, b.addr, &datagram) else { panic!("a challenge") };
    assert_eq!(challenge.len(), datagram.len());
}

#[test]
fn an_echo_that_is_late_or_from_another_address_admits_nothing() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, 0, now));
    let datagram = b.seal(&a, b"?");
    let Decryption::Reply(challenge) = a.open(now, b.addr, &datagram) else { panic!("a challenge") };
    let Decryption::Reply(echo) = b.open(now, a.addr, &challenge) else { panic!("an echo") };
    assert_eq!(a.open(now, addr(9), &echo), Decryption::Dropped);
    assert_eq!(a.open(now + Duration::from_secs(2), b.addr, &echo), Decryption::Dropped);
    assert_eq!(a.counters.sessions, 0);
    assert_eq!(a.open(now + Duration::from_secs(1), b.addr, &echo), Decryption::Admitted);
}

#[test]
fn a_restarted_peer_is_admitted_at_once_and_its_old_session_is_over() {
    let now = origin();
    let (mut a, mut old) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT, now));
    let first = old.seal(&a, b"1");
    let unseen = old.seal(&a, b"2");
    assert_eq!(a.open(now, old.addr, &first), message(b"1"));
    let later = now + Duration::from_secs(600);
    let mut new = End::new(2, 3, BOOT + 600_000, later);
    let hello = new.seal(&a, b"again");
    assert_eq!(a.open(later, new.addr, &hello), message(b"again"));
    assert!(matches!(a.open(later, new.addr, &unseen), Decryption::Reply(_)), "the old session is unknown");
    let next = new.seal(&a, b"still here");
    assert_eq!(a.open(later, new.addr, &next), message(b"still here"));
}

#[test]
fn replayed_datagrams_neither_replace_a_session_nor_are_accepted_twice() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT, now));
    let datagrams: Vec<_> = (0..50_u8).map(|n| b.seal(&a, &[n])).collect();
    for (n, datagram) in (0..50).zip(&datagrams) {
        assert_eq!(a.open(now, b.addr, datagram), message(&[n]));
    }
    for datagram in &datagrams {
        assert_eq!(a.open(now, b.addr, datagram), Decryption::Dropped);
    }
    assert_eq!(a.counters.replayed, 50);
    // Nor from another source address, where their session is unknown.
    assert!(matches!(a.open(now, addr(7), &datagrams[0]), Decryption::Reply(_)));
    assert_eq!(a.counters.sessions, 1);
}

#[test]
fn a_replay_of_an_earlier_session_replaces_no_other() {
    let now = origin();
    let mut a = End::new(1, 1, BOOT, now);
    let (mut first, mut second) = (End::new(2, 2, BOOT + 1_000, now), End::new(2, 3, BOOT + 2_000, now));
    let third = &mut End::new(3, 4, BOOT, now);
    let recorded = first.seal(&a, b"1");
    assert_eq!(a.open(now, first.addr, &recorded), message(b"1"));
    for end in [&mut second, third] {
        let hello = end.seal(&a, b"2");
        assert_eq!(a.open(now, end.addr, &hello), message(b"2"));
    }
    assert!(matches!(a.open(now, third.addr, &recorded), Decryption::Reply(_)));
    let next = third.seal(&a, b"3");
    assert_eq!(a.open(now, third.addr, &next), message(b"3"));
    // After a restart of the receiver, that session is unknown to it.
    let mut again = End::new(1, 5, BOOT + 3_000, now);
    let hello = third.seal(&again, b"4");
    assert_eq!(again.open(now, third.addr, &hello), message(b"4"));
    assert!(matches!(again.open(now, third.addr, &recorded), Decryption::Reply(_)));
}

#[test]
fn datagrams_may_be_reordered_within_the_window() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT, now));
    let datagrams: Vec<_> = (0..=replay_window::SIZE).map(|_| b.seal(&a, b"x")).collect();
    let newest = datagrams.last().unwrap();
    assert_eq!(a.open(now, b.addr, newest), message(b"x"));
    assert_eq!(a.open(now, b.addr, &datagrams[1]), message(b"x"));
    assert_eq!(a.open(now, b.addr, &datagrams[0]), Decryption::Dropped, "behind the window");
}

#[test]
fn only_challenges_of_the_right_length_are_echoed() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, 0, now));
    for (length, answered) in [(0, false), (15, false), (16, true), (17, false), (1000, false)] {
        let challenge = b.channel.seal(a.addr, &[vec![CHALLENGE], vec![1; length]].concat()).unwrap();
        assert_eq!(matches!(a.open(now, b.addr, &challenge), Decryption::Reply(_)), answered, "{length}");
    }
}

#[test]
fn the_number_of_sessions_is_bounded_and_the_oldest_last_contact_goes_first() {
    let now = origin();
    let mut a = End::new(1, 1, BOOT, now);
    let from = |n: usize| SocketAddr::from(([10, 0, 0, 1], u16::try_from(n).unwrap()));
    for n in 0..=MAX_PEERS {
        let mut config = config(2, 0, BOOT);
        config.session[..8].copy_from_slice(&(n as u64 + 1).to_be_bytes());
        let mut peer = Channel::new(&config, now);
        let datagram = peer.seal(a.addr, &[KIND]).unwrap();
        let at = now + Duration::from_millis(n as u64);
        assert_eq!(a.open(at, from(n), &datagram), message(b""));
    }
    assert_eq!(a.channel.peers.len(), MAX_PEERS);
    assert!(!a.channel.peers.contains_key(&from(0)));
    assert!(a.channel.peers.contains_key(&from(MAX_PEERS)));
}

#[test]
fn a_message_that_does_not_fit_a_datagram_is_not_sealed() {
    let mut a = End::new(1, 1, BOOT, origin());
    assert_eq!(a.channel.seal(addr(2), &[0; 1 + MAX_BODY]).unwrap().len(), MAX_DATAGRAM);
    assert!(a.channel.seal(addr(2), &[0; 2 + MAX_BODY]).is_none());
}

#[test]
fn no_two_datagrams_use_the_same_counter() {
    let mut a = End::new(1, 1, BOOT, origin());
    let counters: Vec<_> =
        (0..10).map(|_| envelope::split(&a.channel.seal(addr(2), &[KIND]).unwrap()).unwrap().0.counter).collect();
    assert_eq!(counters, (0..10).collect::<Vec<_>>());
    a.channel.next_counter = MAX_COUNTER;
    assert!(a.channel.seal(addr(2), &[KIND]).is_some());
    assert!(a.channel.seal(addr(2), &[KIND]).is_none(), "the session is used up");
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn arbitrary_bytes_are_dropped(bytes in prop::collection::vec(any::<u8>(), 0..1400), ours in any::<bool>()) {
        let now = origin();
        let mut a = End::new(1, 1, BOOT, now);
        let mut bytes = bytes;
        if ours && bytes.len() > 3 {
            // Right version and key id, so that the later checks run.
            bytes[0] = envelope::VERSION;
            bytes[1..3].copy_from_slice(&a.channel.keys[0].id);
        }
        prop_assert_eq!(a.open(now, addr(2), &bytes), Decryption::Dropped);
        let counted = a.counters.malformed + a.counters.foreign_key + a.counters.forged;
        prop_assert_eq!(counted, 1);
    }

    #[test]
    fn a_datagram_with_a_flipped_bit_is_dropped(byte in 0..80_usize, bit in 0..8_u32, known in any::<bool>()) {
        let now = origin();
        let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT, now));
        if known {
            let datagram = b.seal(&a, b"hello");
            prop_assert_eq!(a.open(now, b.addr, &datagram), message(b"hello"));
        }
        let mut datagram = b.seal(&a, &[7; 32]);
        prop_assert_eq!(datagram.len(), 80);
        datagram[byte] ^= 1 << bit;
        prop_assert_eq!(a.open(now, b.addr, &datagram), Decryption::Dropped);
    }
}

fn ring(keys: &[u8]) -> KeyRing {
    KeyRing::new(keys.iter().map(|key| Key::from_bytes([*key; 32])).collect()).unwrap()
}

#[test]
fn a_session_goes_on_under_another_key_and_nothing_is_received_twice() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT, now));
    let old = a.seal(&b, b"old");
    assert_eq!(b.open(now, a.addr, &old), message(b"old"));
    a.channel.set_keys(now, ring(&[6]));
    let kept = a.seal(&b, b"kept");
    assert_eq!(b.open(now, a.addr, &kept), message(b"kept"), "b may not have the new key yet");
    let second_step = now + KeyRing::STEP;
    a.channel.rotate(second_step);
    let new = a.seal(&b, b"new");
    assert_eq!(b.open(now, a.addr, &new), Decryption::Dropped, "b still does not have it");
    assert_eq!(b.counters.foreign_key, 1);
    b.channel.set_keys(now, ring(&[6]));
    assert_eq!(b.open(now, a.addr, &new), message(b"new"));
    assert_eq!((b.counters.other_key, b.counters.sessions), (1, 1));
    for replay in [&old, &new] {
        assert_eq!(b.open(now, a.addr, replay), Decryption::Dropped);
    }
    assert_eq!(b.counters.replayed, 2);
    b.channel.rotate(second_step);
    let mut c = End::new(3, 3, BOOT, now);
    let late = c.seal(&b, b"late");
    assert_eq!(b.open(now, c.addr, &late), message(b"late"), "c does not have the new key yet");
    b.channel.rotate(second_step + KeyRing::STEP);
    assert_eq!(b.open(now, a.addr, &old), Decryption::Dropped, "the old key is gone");
    assert_eq!(b.counters.foreign_key, 2);
    let last = a.seal(&b, b"last");
    assert_eq!(b.open(now, a.addr, &last), message(b"last"));
}

#[test]
fn a_node_that_knows_the_new_key_alone_is_answered_with_it() {
    let now = origin();
    let (mut a, mut b, mut c) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT, now), End::new(3, 3, BOOT, now));
    b.channel = Channel::new(&Config { keys: ring(&[6]), ..config(2, 2, BOOT) }, now);
    a.channel.set_keys(now, ring(&[6]));
    let hello = b.seal(&a, b"hello");
    assert_eq!(a.open(now, b.addr, &hello), message(b"hello"));
    let answer = a.seal(&b, b"answer");
    assert_eq!(b.open(now, a.addr, &answer), message(b"answer"));
    let others = a.seal(&c, b"others");
    assert_eq!(c.open(now, a.addr, &others), message(b"others"), "c has the old key alone");
}

#[test]
fn an_unknown_session_is_admitted_under_any_key_of_the_ring() {
    let now = origin();
    let (mut a, mut b) = (End::new(1, 1, BOOT, now), End::new(2, 2, BOOT, now));
    b.channel.set_keys(now, ring(&[7, 6, 5]));
    let sealed = a.seal(&b, b"hello");
    assert_eq!(b.open(now, a.addr, &sealed), message(b"hello"));
    assert_eq!(b.counters.sessions, 1);
}
