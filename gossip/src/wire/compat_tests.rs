//! Compatibility with earlier versions in both directions: a rolling update mixes versions. The types here are what the
//! version before facts understood of a datagram, kept as they were.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use foca::{Codec, Header, Member, PostcardCodec, State};
use serde::Deserialize;

use super::{FACTS_DIGEST, Message};
use crate::channel::{Channel, Decryption};
use crate::claim::Claim;
use crate::config::Config;
use crate::counters::Counters;
use crate::facts::Facts;
use crate::identity::Identity;
use crate::key::Key;
use crate::machine::{Gossip, Input, Output};
use crate::profile::Profile;
use crate::swim::Broadcast;
use crate::testing::origin;
use crate::tlv;

#[derive(Debug, PartialEq, Deserialize)]
enum Cursor {
    Start,
    Member(SocketAddr),
    Claim(IpAddr),
}

#[derive(Debug, PartialEq, Deserialize)]
struct Digest {
    value: [u8; 16],
    answer: bool,
}

type Record = (Claim, u32);
type Page = (Cursor, Option<Cursor>, Vec<Member<Identity>>, Vec<Record>);

/// Custom broadcast on a datagram of foca.
#[derive(Debug, PartialEq, Deserialize)]
struct Item(u8, Claim);

/// Whether that version decodes a message; `None` when it ignores the kind as unknown.
fn decodes(message: &[u8]) -> Option<bool> {
    fn reads<'a, T: Deserialize<'a>>(body: &'a [u8]) -> bool {
        postcard::take_from_bytes::<T>(body).is_ok()
    }
    let (kind, body) = message.split_first()?;
    match kind {
        0 => Some(PostcardCodec.decode_header(body).is_ok_and(|_: Header<Identity>| true)),
        1 => Some(reads::<(Identity, Member<Identity>)>(body)),
        2 => Some(reads::<Vec<Member<Identity>>>(body)),
        3 => Some(reads::<Identity>(body)),
        4 | 8 => Some(reads::<Vec<Claim>>(body)),
        5 => Some(reads::<Digest>(body)),
        6 => Some(reads::<Cursor>(body)),
        7 => Some(reads::<Page>(body)),
        _ => None,
    }
}

/// Decrypts the datagrams of a recording, as the node that received them.
fn recorded(text: &str) -> Vec<Vec<u8>> {
    let byte = |digits: &[u8]| u8::from_str_radix(std::str::from_utf8(digits).unwrap(), 16).unwrap();
    let unhex = |text: &str| text.as_bytes().chunks(2).map(byte).collect::<Vec<u8>>();
    let session = text.lines().find_map(|line| line.strip_prefix("session ")).unwrap();
    let config = config(0, unhex(session).try_into().unwrap());
    let (start, mut counters) = (origin(), Counters::default());
    let mut channel = Channel::new(&config, start);
    let mut messages = Vec::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let ["datagram", at, from, bytes] = words[..] else { continue };
        let now = start + Duration::from_micros(at.parse().unwrap());
        if let Decryption::Message(message) = channel.open(now, from.parse().unwrap(), &unhex(bytes), &mut counters) {
            messages.push(message);
        }
    }
    messages
}

fn config(number: u8, session: [u8; 16]) -> Config {
    Config {
        name: format!("node-{number}").into(),
        advertise: SocketAddr::from(([10, 0, 0, number + 1], 7946)),
        profile: Profile::default(),
        cluster_id: "test".to_owned(),
        keys: Key::from_bytes([42; 32]).into(),
        boot: 1_700_000_000_000,
        session,
        seed: number.into(),
    }
}

/// Messages of this build that the first of three nodes receives while they join, publish facts, claim, are cut off
/// from one, claim the same address, resolve the conflict, declare the first down and leave. Latency is a millisecond.
fn sent_by_this_build() -> Vec<Vec<u8>> {
    let (start, ms) = (origin(), Duration::from_millis);
    let configs = [0, 1, 2].map(|number| config(number, [number; 16]));
    let addresses = [0, 1, 2].map(|number: usize| configs[number].advertise);
    let mut channel = Channel::new(&configs[0], start);
    let mut nodes: BTreeMap<SocketAddr, Gossip> =
        configs.into_iter().map(|config| (config.advertise, Gossip::new(config, start))).collect();
    let vip = |last| IpAddr::from([198, 18, 0, last]);
    let facts = || Facts { version: "this".to_owned(), ..Facts::default() };
    let mut script = vec![
        (ms(3_400), 2, Input::Leave),
        (ms(1_900), 2, Input::Claim { vips: vec![vip(2)], view: None }),
        (ms(1_900), 1, Input::Claim { vips: vec![vip(2)], view: None }),
        (ms(1_000), 1, Input::Publish(facts())),
        (ms(900), 1, Input::Claim { vips: vec![vip(1)], view: None }),
    ];
    for (number, address) in addresses.iter().enumerate() {
        let others = addresses.iter().filter(|other| *other != address).copied().collect();
        script.push((ms(0), number, Input::Seeds(others)));
    }
    let (mut messages, mut counters) = (Vec::new(), Counters::default());
    let mut in_flight: BTreeMap<(Duration, u64), (SocketAddr, SocketAddr, Vec<u8>)> = BTreeMap::new();
    let mut sent = 0;
    for now in (0..4_000).map(ms) {
        let at = start + now;
        while let Some((_, number, input)) = script.pop_if(|(due, ..)| *due <= now) {
            nodes.get_mut(&addresses[number]).unwrap().handle(at, input);
        }
        while let Some(entry) = in_flight.first_entry().filter(|entry| entry.key().0 <= now) {
            let (from, to, bytes) = entry.remove();
            nodes.get_mut(&to).unwrap().handle(at, Input::Datagram { from, bytes: &bytes });
            if to == addresses[0]
                && let Decryption::Message(message) = channel.open(at, from, &bytes, &mut counters)
            {
                messages.push(message);
            }
        }
        for (from, node) in &mut nodes {
            if node.next_deadline().is_some_and(|due| due <= at) {
                node.handle_deadline(at);
            }
            while let Some(output) = node.poll() {
                let Output::Send { to, bytes } = output else { continue };
                let cut_off = (*from == addresses[2] || to == addresses[2]) && (ms(1_200)..ms(2_100)).contains(&now);
                // The others no longer receive datagrams from the first node, and it learns that it was declared down.
                let muted = *from == addresses[0] && (ms(2_500)..ms(2_850)).contains(&now);
                if !cut_off && !muted {
                    sent += 1;
                    in_flight.insert((now + ms(1), sent), (*from, to, bytes));
                }
            }
        }
    }
    assert_eq!(
        nodes[&addresses[0]].view().claims[&vip(1)].claim.owner,
        "node-1".into(),
        "all of them received the claim"
    );
    messages
}

const BEFORE_FACTS: &str = include_str!("../../tests/data/wire-1.txt");
const WITH_FACTS: &str = include_str!("../../tests/data/wire-2.txt");
const WITH_COMPACT_HEADERS: &str = include_str!("../../tests/data/wire-3.txt");

#[test]
fn later_recordings_are_decoded_or_ignored_by_the_version_before_facts() {
    for text in [WITH_FACTS, WITH_COMPACT_HEADERS] {
        let messages = recorded(text);
        let unknown = messages.iter().filter(|message| decodes(message).is_none()).count();
        assert!(unknown > 0, "some kinds are new");
        assert!(messages.len() - unknown > 50, "most are old");
        for message in &messages {
            assert_ne!(decodes(message), Some(false), "{message:?}");
        }
    }
}

#[test]
fn recordings_of_all_versions_are_decoded_by_this_one() {
    for text in [BEFORE_FACTS, WITH_FACTS, WITH_COMPACT_HEADERS] {
        let mut kinds = [false; 13];
        for message in recorded(text) {
            assert!(Message::decode(&message).is_ok(), "{message:?}");
            kinds[usize::from(message[0])] = true;
        }
        assert!([0, 2, 4, 5, 7].iter().all(|kind| kinds[*kind]), "all of the usual kinds: {kinds:?}");
        assert_eq!(kinds[9], text != BEFORE_FACTS, "facts");
        assert_eq!(kinds[12], text == WITH_COMPACT_HEADERS, "compact headers");
    }
}

#[test]
fn messages_of_this_build_are_decoded_or_ignored_by_the_version_before_facts() {
    let mut messages = sent_by_this_build();
    // Whether a probe of SWIM fails before the heartbeat ring detects the silence is a matter of chance.
    let accuser = Identity::new("node-1", "192.0.2.1:7946".parse().unwrap(), 1);
    let suspect = Member::new(accuser.clone(), 0, State::Suspect);
    messages.push(Message::Suspicion { accuser, suspect }.encode().unwrap());
    let sent = |kind: u8| messages.iter().any(|message| message[0] == kind);
    let missing: Vec<u8> = [0, 1, 2, 4, 5, 6, 7, 9, 11, 12].into_iter().filter(|kind| !sent(*kind)).collect();
    assert!(missing.is_empty(), "kinds that were not sent: {missing:?}");
    for message in &messages {
        assert_ne!(decodes(message), Some(false), "{message:?}");
    }
}

#[test]
fn items_after_a_digest_are_ignored_by_the_version_before() {
    let digest = super::Digest { state: [7; 16], answer: true, facts: Some(9) };
    let mut message = Message::Digest(digest.clone()).encode().unwrap();
    let (old, rest) = postcard::take_from_bytes::<Digest>(&message[1..]).unwrap();
    assert_eq!(old, Digest { value: [7; 16], answer: true });
    assert_eq!(tlv::items(rest).map(|(tag, _)| tag).collect::<Vec<_>>(), [FACTS_DIGEST]);
    // And this version ignores what a later one adds, wherever it stands.
    tlv::write(&mut message, 250, b"later");
    assert_eq!(Message::decode(&message), Ok(Message::Digest(digest)));
}

#[test]
fn the_version_before_does_not_decode_piggybacked_facts_as_claims() {
    for text in [BEFORE_FACTS, WITH_FACTS, WITH_COMPACT_HEADERS] {
        for message in recorded(text) {
            let Ok(Message::Facts(fragments)) = Message::decode(&message) else { continue };
            for fragment in fragments {
                let item = Broadcast::Facts(fragment).encode().unwrap();
                let claim = postcard::take_from_bytes::<Item>(&item).is_ok_and(|(item, _)| item.0 == 1);
                assert!(!claim);
            }
        }
    }
}
