//! Invalid content inside authentic datagrams: a member that has the key may be broken, or of a later version.

use foca::{Member, State};
use proptest::prelude::*;

use super::*;
use crate::channel::MAX_DATAGRAM;
use crate::claim::Claim;
use crate::facts_table::FactsFragment;
use crate::key::Key;
use crate::testing::{cases, origin};
use crate::wire::{CompactSwim, Cursor, Digest, FactsInventory, Page, Probe, announce_compact_support};

fn addr(last: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 7946))
}

fn config(last: u8) -> Config {
    Config {
        name: format!("n{last}").into(),
        advertise: addr(last),
        profile: Profile::default(),
        cluster_id: "test".to_owned(),
        keys: Key::from_bytes([5; 32]).into(),
        boot: 1_700_000_000_000,
        session: [last; 16],
        seed: 1,
    }
}

/// A machine with one member and one claim, and the channel of that member.
fn machine(now: Instant) -> (Gossip, Channel) {
    let mut gossip = Gossip::new(config(1), now);
    gossip.handle(now, Input::Seeds(vec![addr(2)]));
    gossip.handle(now, Input::Claim { vips: vec![IpAddr::from([198, 18, 0, 1])], view: None });
    let mut peer = Channel::new(&config(2), now);
    let member = Identity::new("n2", addr(2), 1_700_000_000_000);
    send(now, &mut gossip, &mut peer, &Message::Members(vec![Member::alive(member)], None));
    assert_eq!(drain(&mut gossip).members.len(), 2);
    (gossip, peer)
}

fn send(now: Instant, gossip: &mut Gossip, peer: &mut Channel, message: &Message) {
    if let Some(message) = message.encode() {
        let bytes = peer.seal(addr(1), &message).unwrap();
        gossip.handle(now, Input::Datagram { from: addr(2), bytes: &bytes });
    }
}

/// Takes all outputs, which must be of a size that can be sent.
fn drain(gossip: &mut Gossip) -> Arc<View> {
    for _ in 0..100_000 {
        match gossip.poll() {
            Some(Output::Send { bytes, .. }) => assert!(bytes.len() <= MAX_DATAGRAM),
            Some(Output::View(view)) => assert!(!view.members.is_empty() || gossip.left),
            None => return gossip.view(),
        }
    }
    panic!("the outputs never end");
}

/// Runs the state machine for two seconds.
fn run_on(gossip: &mut Gossip, from: Instant) {
    let end = from + Duration::from_secs(2);
    let mut steps = 0;
    while let Some(due) = gossip.next_deadline().filter(|due| *due <= end) {
        gossip.handle_deadline(due.max(from));
        drain(gossip);
        steps += 1;
        assert!(steps < 10_000, "the deadlines never end");
    }
}

fn names() -> impl Strategy<Value = NodeName> {
    prop_oneof![Just("n1".into()), Just("n2".into()), Just("".into()), "[a-z]{0,300}".prop_map(NodeName::from)]
}

fn addresses() -> impl Strategy<Value = SocketAddr> {
    prop_oneof![
        (0..4_u8).prop_map(addr),
        Just("0.0.0.0:0".parse().unwrap()),
        Just("[::ffff:192.0.2.1]:7946".parse().unwrap()),
        (any::<u128>(), any::<u16>()).prop_map(|(ip, port)| SocketAddr::new(IpAddr::from(ip.to_be_bytes()), port)),
    ]
}

fn numbers() -> impl Strategy<Value = u64> {
    prop_oneof![Just(0), Just(1_700_000_000_000), Just(u64::MAX), any::<u64>()]
}

fn identities() -> impl Strategy<Value = Identity> {
    let rejoins = prop_oneof![Just(0), Just(1), Just(u32::MAX)];
    (names(), addresses(), numbers(), rejoins).prop_map(|(name, addr, boot, rejoins)| Identity {
        name,
        addr,
        boot,
        rejoins,
    })
}

fn members() -> impl Strategy<Value = Member<Identity>> {
    let incarnation = prop_oneof![Just(0), Just(1), Just(u16::MAX)];
    let state = prop_oneof![Just(State::Alive), Just(State::Suspect), Just(State::Down)];
    let ids = prop_oneof![
        Just(Identity::new("n1", addr(1), 1_700_000_000_000)),
        Just(Identity::new("n2", addr(2), 1_700_000_000_000)),
        identities(),
    ];
    (ids, incarnation, state).prop_map(|(id, incarnation, state)| Member::new(id, incarnation, state))
}

fn claims() -> impl Strategy<Value = Claim> {
    (0..3_u8, numbers(), names(), numbers(), any::<bool>()).prop_map(|(last, epoch, owner, boot, released)| Claim {
        vip: IpAddr::from([198, 18, 0, last]),
        epoch,
        owner,
        boot,
        released,
    })
}

fn cursors() -> impl Strategy<Value = Cursor> {
    prop_oneof![
        Just(Cursor::Start),
        addresses().prop_map(Cursor::Member),
        any::<u128>().prop_map(|ip| Cursor::Claim(IpAddr::from(ip.to_be_bytes()))),
    ]
}

fn fragments() -> impl Strategy<Value = FactsFragment> {
    let bytes = prop::collection::vec(any::<u8>(), 0..60);
    (names(), numbers(), numbers(), 0..3_u8, 0..4_u8, bytes)
        .prop_map(|(node, boot, number, index, count, bytes)| FactsFragment { node, boot, number, index, count, bytes })
}

fn probes() -> impl Strategy<Value = Probe> {
    let origin = || prop::option::of(addresses());
    prop_oneof![
        Just(Probe::Heartbeat),
        origin().prop_map(|origin| Probe::Ping { origin }),
        addresses().prop_map(|target| Probe::PingReq { target }),
        (addresses(), origin()).prop_map(|(member, origin)| Probe::Ack { member, origin }),
    ]
}

fn messages() -> impl Strategy<Value = Message> {
    let page = (
        cursors(),
        prop::option::of(cursors()),
        prop::collection::vec(members(), 0..5),
        prop::collection::vec((claims(), any::<u32>()), 0..5),
        any::<u16>(),
    )
        .prop_map(|(after, next, members, claims, lost_nodes)| Page { after, next, members, claims, lost_nodes })
        .prop_map(Message::Page);
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..200).prop_map(Message::Swim),
        (identities(), members()).prop_map(|(accuser, suspect)| Message::Suspicion { accuser, suspect }),
        (prop::collection::vec(members(), 0..5), any::<Option<u32>>())
            .prop_map(|(updates, age)| Message::Members(updates, age)),
        identities().prop_map(Message::StaleIdentity),
        prop::collection::vec(claims(), 0..5).prop_map(Message::Claims),
        prop::collection::vec(claims(), 0..5).prop_map(Message::LostClaims),
        (any::<[u8; 16]>(), any::<bool>(), any::<Option<u64>>())
            .prop_map(|(state, answer, facts)| Message::Digest(Digest { state, answer, facts })),
        prop::collection::vec(fragments(), 0..4).prop_map(Message::Facts),
        prop::collection::vec(fragments(), 0..4).prop_map(Message::LostNodes),
        Just(Message::LostNodesRequest),
        (numbers(), numbers(), prop::collection::vec(any::<[u8; 8]>(), 0..5), any::<bool>())
            .prop_map(|(first, last, hashes, answer)| FactsInventory { first, last, hashes, answer })
            .prop_map(Message::FactsInventory),
        cursors().prop_map(Message::Pull),
        probes().prop_map(Message::Probe),
        page,
    ]
}

/// Datagrams of foca, with full or compact headers that are addressed to the state machine, and arbitrary bytes behind.
fn swim() -> impl Strategy<Value = Message> {
    let kind = prop_oneof![
        Just(foca::Message::Ping(1)),
        Just(foca::Message::Announce),
        Just(foca::Message::Feed),
        Just(foca::Message::Gossip),
        Just(foca::Message::Broadcast),
        Just(foca::Message::TurnUndead),
        identities().prop_map(|target| foca::Message::PingReq { target, probe_number: 1 }),
        identities().prop_map(|origin| foca::Message::IndirectPing { origin, probe_number: 1 }),
        identities().prop_map(|target| foca::Message::IndirectAck { target, probe_number: 1 }),
    ];
    let source = prop_oneof![Just(Identity::new("n2", addr(2), 1_700_000_000_000)), identities()];
    (kind, source, prop::collection::vec(any::<u8>(), 0..100), any::<bool>()).prop_map(
        |(message, src, rest, compact)| {
            let dst = Identity::new("n1", addr(1), 1_700_000_000_000);
            let header = foca::Header { src: src.clone(), src_incarnation: 0, dst: dst.clone(), message };
            let mut bytes = postcard::to_allocvec(&header).unwrap();
            bytes.extend_from_slice(&rest);
            let compact = if compact { CompactSwim::new(&bytes, &src, &dst) } else { None };
            compact.map_or(Message::Swim(bytes), Message::CompactSwim)
        },
    )
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn authentic_messages_with_invalid_content_do_no_harm(messages in prop::collection::vec(prop_oneof![3 => messages(), 2 => swim()], 1..12), leave in any::<bool>()) {
        let now = origin();
        let (mut gossip, mut peer) = machine(now);
        if leave {
            gossip.handle(now, Input::Leave);
        }
        for message in &messages {
            send(now, &mut gossip, &mut peer, message);
            drain(&mut gossip);
        }
        run_on(&mut gossip, now);
        let view = drain(&mut gossip);
        prop_assert_eq!(view.members.contains_key("n1"), !leave, "the node is a member unless it left");
    }

    #[test]
    fn authentic_bytes_of_any_kind_do_no_harm(kind in any::<u8>(), body in prop::collection::vec(any::<u8>(), 0..400)) {
        let now = origin();
        let (mut gossip, mut peer) = machine(now);
        let bytes = peer.seal(addr(1), &[&[kind], body.as_slice()].concat()).unwrap();
        gossip.handle(now, Input::Datagram { from: addr(2), bytes: &bytes });
        drain(&mut gossip);
        run_on(&mut gossip, now);
    }
}

#[test]
fn unknown_kinds_are_ignored_and_counted() {
    let now = origin();
    let (mut gossip, mut peer) = machine(now);
    let version = gossip.view().version;
    let bytes = peer.seal(addr(1), &[200, 1, 2, 3]).unwrap();
    gossip.handle(now, Input::Datagram { from: addr(2), bytes: &bytes });
    assert_eq!(gossip.poll(), None);
    assert_eq!(gossip.counters().unknown_kind, 1);
    assert_eq!(gossip.view().version, version);
}

/// Messages that the state machine sends its member; `peer` is that member's channel.
fn sent(now: Instant, gossip: &mut Gossip, peer: &mut Channel) -> Vec<Message> {
    let mut counters = Counters::default();
    std::iter::from_fn(|| gossip.poll())
        .filter_map(|output| match output {
            Output::Send { to, bytes } if to == addr(2) => Some(peer.open(now, addr(1), &bytes, &mut counters)),
            Output::Send { .. } | Output::View(_) => None,
        })
        .filter_map(|opened| match opened {
            Decryption::Message(message) => Message::decode(&message).ok(),
            Decryption::Admitted | Decryption::Reply(_) | Decryption::Dropped => None,
        })
        .collect()
}

/// Ping of the member, with updates and broadcasts behind.
fn ping(dst: &Identity, rest: &[u8]) -> Vec<u8> {
    let src = Identity::new("n2", addr(2), 1_700_000_000_000);
    let header = foca::Header { src, src_incarnation: 0, dst: dst.clone(), message: foca::Message::Ping(1) };
    [postcard::to_allocvec(&header).unwrap().as_slice(), rest].concat()
}

#[test]
fn only_members_that_announce_support_get_compact_headers() {
    let now = origin();
    let (mut gossip, mut peer) = machine(now);
    let me = gossip.me.clone();
    // Pings alone announce no support, however many a member sends.
    for _ in 0..3 {
        send(now, &mut gossip, &mut peer, &Message::Swim(ping(&me, &[0, 0])));
        let messages = sent(now, &mut gossip, &mut peer);
        assert!(messages.iter().any(|message| matches!(message, Message::Swim(_))), "{messages:?}");
        assert!(!messages.iter().any(|message| matches!(message, Message::CompactSwim(_))), "{messages:?}");
    }
    // Nor does a member get compact headers if it announces support to an earlier identity of this node.
    let before = Identity { boot: 1, ..me.clone() };
    send(now, &mut gossip, &mut peer, &Message::Swim(announce_compact_support(&ping(&before, &[0, 0]))));
    send(now, &mut gossip, &mut peer, &Message::Swim(ping(&me, &[0, 0])));
    assert!(!sent(now, &mut gossip, &mut peer).iter().any(|message| matches!(message, Message::CompactSwim(_))));
    send(now, &mut gossip, &mut peer, &Message::Swim(announce_compact_support(&ping(&me, &[0, 0]))));
    send(now, &mut gossip, &mut peer, &Message::Swim(ping(&me, &[0, 0])));
    let messages = sent(now, &mut gossip, &mut peer);
    assert!(messages.iter().any(|message| matches!(message, Message::CompactSwim(_))), "{messages:?}");
}

#[test]
fn a_compact_ping_is_answered_if_its_sender_is_known_and_with_an_announcement_if_not() {
    let now = origin();
    let (mut gossip, mut peer) = machine(now);
    sent(now, &mut gossip, &mut peer);
    let me = gossip.me.clone();
    let src = Identity::new("n2", addr(2), 1_700_000_000_000);
    let compact = Message::CompactSwim(CompactSwim::new(&ping(&me, &[0, 0]), &src, &me).unwrap());
    send(now, &mut gossip, &mut peer, &compact);
    let answers = sent(now, &mut gossip, &mut peer);
    assert!(matches!(answers[..], [Message::CompactSwim(_)]), "{answers:?}");

    let unknown = Identity { rejoins: 1, ..src };
    let header =
        foca::Header { src: unknown.clone(), src_incarnation: 0, dst: me.clone(), message: foca::Message::Ping(2) };
    let compact = CompactSwim::new(&postcard::to_allocvec(&header).unwrap(), &unknown, &me).unwrap();
    send(now, &mut gossip, &mut peer, &Message::CompactSwim(compact));
    let answers = sent(now, &mut gossip, &mut peer);
    let [Message::Swim(announcement)] = &answers[..] else { panic!("{answers:?}") };
    let (header, _): (foca::Header<Identity>, _) = postcard::take_from_bytes(announcement).unwrap();
    assert_eq!(header.message, foca::Message::Announce);

    // A compact ping to an earlier identity of this node is ignored.
    let past = Identity { boot: 1, ..me };
    let compact = CompactSwim::new(&ping(&past, &[]), &Identity { rejoins: 0, ..unknown }, &past).unwrap();
    send(now, &mut gossip, &mut peer, &Message::CompactSwim(compact));
    assert_eq!(sent(now, &mut gossip, &mut peer), []);
}

#[test]
fn a_suspicion_is_refuted_at_once() {
    let now = origin();
    let (mut gossip, mut peer) = machine(now);
    let accuser = Identity::new("n2", addr(2), 1_700_000_000_000);
    let suspect = Member::new(gossip.me.clone(), 0, State::Suspect);
    send(now, &mut gossip, &mut peer, &Message::Suspicion { accuser, suspect });
    let answers = std::iter::from_fn(|| gossip.poll())
        .filter(|output| matches!(output, Output::Send { to, .. } if *to == addr(2)))
        .count();
    assert!(answers >= 1);
    assert_eq!(gossip.counters().suspicions_refuted, 1);
}

#[test]
fn a_fresh_start_takes_a_boot_stamp_after_the_newest_known() {
    let now = origin();
    let (mut gossip, mut peer) = machine(now);
    let later = Identity::new("n1", addr(1), 1_800_000_000_000);
    send(now, &mut gossip, &mut peer, &Message::StaleIdentity(later));
    let view = drain(&mut gossip);
    assert_eq!(view.me.boot, 1_800_000_000_001);
    assert_eq!(view.owner(IpAddr::from([198, 18, 0, 1])), None, "old claims are void");
}

#[test]
fn at_rest_nodes_whose_clocks_agree_wake_only_on_the_same_beats() {
    let start = origin();
    let mut nodes = Vec::new();
    for last in 1..=3 {
        let delay = 17 * u64::from(last);
        let now = start + Duration::from_millis(delay);
        let mut gossip = Gossip::new(Config { boot: config(last).boot + delay, seed: delay, ..config(last) }, now);
        gossip.handle(now, Input::Seeds((1..=3).map(addr).collect()));
        nodes.push(gossip);
    }

    let mut wake_ups = BTreeSet::new();
    let mut now = start + Duration::from_millis(60);
    while now < start + Duration::from_secs(25) {
        let mut datagrams = Vec::new();
        for node in &mut nodes {
            if node.next_deadline().is_some_and(|at| at <= now) {
                node.handle_deadline(now);
                wake_ups.insert((now - start).as_millis());
            }
            while let Some(output) = node.poll() {
                if let Output::Send { to, bytes } = output {
                    datagrams.push((node.me.addr, to, bytes));
                }
            }
        }
        if datagrams.is_empty() {
            now = nodes.iter().filter_map(Gossip::next_deadline).min().unwrap();
        }
        for (from, to, bytes) in datagrams {
            let node = nodes.iter_mut().find(|node| node.me.addr == to).unwrap();
            node.handle(now, Input::Datagram { from, bytes: &bytes });
        }
    }

    assert!(nodes.iter().all(|node| node.view().members.len() == 3));
    let (on_beat, between): (Vec<u128>, Vec<u128>) = wake_ups.range(15_000..25_000).partition(|at| *at % 50 == 0);
    assert_eq!(on_beat.len(), 200);
    // Only rare tasks have times of their own.
    assert!(between.len() <= 15, "{between:?}");
}
