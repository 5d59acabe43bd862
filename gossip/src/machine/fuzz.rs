//! Fuzzing by mutation: encrypted datagrams, and with the key the messages inside them.

use super::*;
use crate::channel::{MAX_BODY, MAX_DATAGRAM};
use crate::claim::Claim;
use crate::claim_table;
use crate::facts_table::{self, FactsFragment};
use crate::testing::origin;
use crate::wire::{CompactSwim, Cursor, Digest, FactsInventory, Page, Probe};

use foca::{Member, State};

/// Inputs of one machine before a new one takes its place.
const INPUTS: u64 = 5_000;

fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

fn addr(last: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 7946))
}

fn config(last: u8, session: u64) -> Config {
    let mut bytes = [last; 16];
    bytes[..8].copy_from_slice(&session.to_be_bytes());
    Config {
        name: format!("n{last}").into(),
        advertise: addr(last),
        profile: Profile::default(),
        cluster_id: "fuzz".to_owned(),
        keys: crate::key::Key::from_bytes([5; 32]).into(),
        boot: 1_700_000_000_000,
        session: bytes,
        seed: session,
    }
}

/// Corpus: at least one message of each kind.
fn corpus() -> Vec<Vec<u8>> {
    let me = Identity::new("n1", addr(1), 1_700_000_000_000);
    let peer = Identity::new("n2", addr(2), 1_700_000_000_000);
    let claim =
        Claim { vip: IpAddr::from([198, 18, 0, 1]), epoch: 2, owner: "n2".into(), boot: peer.boot, released: false };
    let page = Page {
        after: Cursor::Start,
        next: Some(Cursor::Claim(claim.vip)),
        members: vec![Member::alive(peer.clone())],
        claims: vec![(claim.clone(), 0)],
        lost_nodes: 1,
    };
    let facts = Facts {
        interfaces: [("eth0".to_owned(), [1; 6])].into(),
        draining: true,
        version: "1".to_owned(),
        ..Facts::default()
    };
    let swim = |message| {
        let header = foca::Header { src: peer.clone(), src_incarnation: 0, dst: me.clone(), message };
        let mut bytes = postcard::to_allocvec(&header).unwrap();
        bytes.extend(postcard::to_allocvec(&(1_u16, Member::new(peer.clone(), 1, State::Suspect))).unwrap());
        bytes
    };
    let compact = |message| Message::CompactSwim(CompactSwim::new(&swim(message), &peer, &me).unwrap());
    let messages = [
        Message::Swim(swim(foca::Message::Ping(1))),
        Message::Swim(swim(foca::Message::Gossip)),
        Message::Swim(swim(foca::Message::Feed)),
        Message::Swim(swim(foca::Message::Announce)),
        compact(foca::Message::Ping(1)),
        compact(foca::Message::PingReq { target: Identity::new("n3", addr(3), 1), probe_number: 1 }),
        Message::Suspicion { accuser: peer.clone(), suspect: Member::new(me.clone(), 0, State::Suspect) },
        Message::Members(vec![Member::down(me.clone()), Member::alive(peer.clone())], None),
        Message::Members(vec![Member::down(peer.clone())], Some(u32::MAX)),
        Message::StaleIdentity(me.clone()),
        Message::Claims(vec![claim.clone()]),
        Message::LostClaims(vec![claim]),
        Message::Digest(Digest { state: [1; 16], answer: true, facts: Some(1) }),
        Message::Pull(Cursor::Start),
        Message::Page(page),
        Message::Facts(FactsFragment::split(&peer.name, peer.boot, 1, &facts)),
        Message::FactsInventory(FactsInventory { first: 0, last: u64::MAX, hashes: vec![[1; 8]], answer: true }),
        Message::LostNodesRequest,
        Message::LostNodes(FactsFragment::split(&"n4".into(), 1, 1, &facts)),
        Message::Probe(Probe::Heartbeat),
        Message::Probe(Probe::Ping { origin: Some(addr(3)) }),
        Message::Probe(Probe::PingReq { target: addr(3) }),
        Message::Probe(Probe::Ack { member: addr(2), origin: Some(addr(3)) }),
    ];
    messages.iter().map(|message| message.encode().unwrap()).collect()
}

/// Changes some bytes, cuts, doubles or lengthens.
fn mutate(rng: &mut StdRng, bytes: &mut Vec<u8>, longest: usize) {
    for _ in 0..rng.random_range(1..6_u32) {
        let length = bytes.len();
        let at = if length == 0 { 0 } else { rng.random_range(0..length) };
        match rng.random_range(0..7_u32) {
            0 | 1 if length > 0 => bytes[at] = rng.random(),
            2 if length > 0 => bytes[at] ^= 1 << rng.random_range(0..8_u32),
            3 if length > 0 => bytes[at] = [0, 1, 0x7f, 0x80, 0xff][rng.random_range(0..5_usize)],
            4 => bytes.truncate(at),
            5 => bytes.insert(at, rng.random()),
            _ => {
                let part: Vec<u8> = bytes[at..].to_vec();
                bytes.extend(part);
            }
        }
    }
    bytes.truncate(longest);
}

/// A machine, and the channel of a member whose datagrams are mutated.
struct Target {
    gossip: Gossip,
    peer: Channel,
    now: Instant,
}

impl Target {
    fn new(session: u64, start: Instant) -> Self {
        let mut gossip = Gossip::new(config(1, session), start);
        gossip.handle(start, Input::Seeds(vec![addr(2), addr(3)]));
        gossip.handle(start, Input::Claim { vips: vec![IpAddr::from([198, 18, 0, 1])], view: None });
        gossip.handle(start, Input::Publish(Facts::default()));
        let peer = Channel::new(&config(2, session), start);
        let mut target = Self { gossip, peer, now: start };
        let members =
            vec![2, 3].into_iter().map(|last| Member::alive(Identity::new(format!("n{last}"), addr(last), 1)));
        let message = Message::Members(members.collect(), None).encode().unwrap();
        let bytes = target.peer.seal(addr(1), &message).unwrap();
        target.receive(&bytes);
        assert_eq!(target.gossip.view().members.len(), 3);
        target
    }

    fn receive(&mut self, datagram: &[u8]) {
        self.gossip.handle(self.now, Input::Datagram { from: addr(2), bytes: datagram });
        self.drain();
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        for _ in 0..1_000 {
            if self.gossip.next_deadline().is_none_or(|due| due > self.now) {
                return;
            }
            self.gossip.handle_deadline(self.now);
            self.drain();
        }
        panic!("the deadlines never end");
    }

    fn drain(&mut self) {
        for _ in 0..10_000 {
            match self.gossip.poll() {
                Some(Output::Send { bytes, .. }) => assert!(bytes.len() <= MAX_DATAGRAM),
                Some(Output::View(_)) => {}
                None => return,
            }
        }
        panic!("the outputs never end");
    }

    /// All memory that datagrams can fill is bounded.
    fn check(&self) {
        let gossip = &self.gossip;
        assert!(gossip.claims.snapshot().len() <= claim_table::CAPACITY);
        assert!(gossip.facts.len() <= facts_table::CAPACITY);
        assert!(gossip.swim.iter_membership_state().len() <= membership::MAX_KNOWN + 256);
        assert!(gossip.swim.custom_broadcast_backlog() <= MAX_BROADCASTS + 256);
        assert!(gossip.outputs.is_empty());
        assert!(gossip.timers.len() < 50_000, "{} timers", gossip.timers.len());
        assert!(gossip.members.contains_key("n1"), "a node is always a member of its own view");
    }
}

#[test]
fn mutated_datagrams_do_no_harm() {
    let (seed, iterations) = (from_environment("SEED", 1), from_environment("ITERATIONS", 30_000));
    let (begin, budget) = (origin(), Duration::from_secs(from_environment("FUZZ_SECONDS", 0)));
    println!("SEED={seed} ITERATIONS={iterations} FUZZ_SECONDS={}", budget.as_secs());
    let mut rng = StdRng::seed_from_u64(seed);
    let (corpus, start) = (corpus(), origin());
    let mut target = Target::new(seed, start);
    let mut executions = 0;
    for iteration in 0.. {
        let over = if budget.is_zero() { iteration >= iterations } else { origin().duration_since(begin) >= budget };
        if over {
            break;
        }
        executions += 1;
        if iteration % INPUTS == INPUTS - 1 {
            target.check();
            target = Target::new(seed.wrapping_add(iteration), start);
        }
        let mut message = corpus[rng.random_range(0..corpus.len())].clone();
        let inside = rng.random_bool(0.8);
        if inside {
            let mut body = message.split_off(1);
            mutate(&mut rng, &mut body, MAX_BODY);
            if rng.random_bool(0.05) {
                message = vec![rng.random()];
            }
            message.extend(body);
        }
        let mut datagram = target.peer.seal(addr(1), &message).unwrap();
        if !inside {
            mutate(&mut rng, &mut datagram, 2_048);
        }
        target.receive(&datagram);
        if rng.random_bool(0.1) {
            let time = Duration::from_micros(rng.random_range(0..400_000));
            target.pass(time);
        }
    }
    target.check();
    println!("{executions} executions in {:?}", origin().duration_since(begin));
}
