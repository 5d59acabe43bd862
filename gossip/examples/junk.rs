//! Processor time of a datagram that is dropped, by the reason, and of a valid one: `cargo run --release -p
//! ferrolb-gossip --example junk`. No dropped datagram may take more than a valid one.

#![expect(
    clippy::print_stdout,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a bench"
)]

use std::net::SocketAddr;
use std::time::Instant;

use ferrolb_gossip::{Config, Counters, Facts, Gossip, Input, Key, Output, Profile};

/// Datagrams of each kind.
const COUNT: usize = 20_000;

/// Rounds, of which the fastest counts: the host has other work too.
const ROUNDS: usize = 5;

fn addr(last: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 7946))
}

fn machine(last: u8, key: u8, cluster_id: &str, now: Instant) -> Gossip {
    let config = Config {
        name: format!("n{last}").into(),
        advertise: addr(last),
        profile: Profile::default(),
        cluster_id: cluster_id.to_owned(),
        keys: Key::from_bytes([key; 32]).into(),
        boot: 1_700_000_000_000,
        session: [last; 16],
        seed: 1,
    };
    Gossip::new(config, now)
}

/// Delivers the datagrams between two machines until neither sends any more.
fn exchange(target: &mut Gossip, peer: &mut Gossip, now: Instant) {
    loop {
        let mut quiet = true;
        for (to_peer, from) in [(true, addr(1)), (false, addr(2))] {
            let (sender, receiver) = if to_peer { (&mut *target, &mut *peer) } else { (&mut *peer, &mut *target) };
            while let Some(output) = sender.poll() {
                if let Output::Send { bytes, .. } = output {
                    quiet = false;
                    receiver.handle(now, Input::Datagram { from, bytes: &bytes });
                }
            }
        }
        if quiet {
            return;
        }
    }
}

/// A machine with one member, and datagrams of that member.
fn prepare(now: Instant) -> (Gossip, Vec<Vec<u8>>) {
    let (mut target, mut peer) = (machine(1, 1, "bench", now), machine(2, 1, "bench", now));
    peer.handle(now, Input::Seeds(vec![addr(1)]));
    exchange(&mut target, &mut peer, now);
    assert_eq!((target.view().members.len(), peer.view().members.len()), (2, 2));
    let mut datagrams = Vec::new();
    for number in 0..COUNT {
        peer.handle(now, Input::Publish(Facts { version: number.to_string(), ..Facts::default() }));
        while let Some(output) = peer.poll() {
            if let Output::Send { bytes, .. } = output {
                datagrams.push(bytes);
            }
        }
    }
    (target, datagrams)
}

/// Announcements of a machine with another key or cluster id.
fn foreign(key: u8, cluster_id: &str, now: Instant) -> Vec<Vec<u8>> {
    let mut other = machine(3, key, cluster_id, now);
    other.handle(now, Input::Seeds(vec![addr(1)]));
    let Some(Output::Send { bytes, .. }) = other.poll() else { return Vec::new() };
    vec![bytes; COUNT]
}

fn damaged(datagrams: &[Vec<u8>], at: impl Fn(&[u8]) -> usize) -> Vec<Vec<u8>> {
    let change = |mut bytes: Vec<u8>| {
        let at = at(&bytes);
        bytes[at] ^= 0x40;
        bytes
    };
    datagrams.iter().cloned().map(change).collect()
}

/// Nanoseconds for each datagram in the fastest round.
fn measure(now: Instant, datagrams: impl Fn(&[Vec<u8>]) -> Vec<Vec<u8>>, twice: bool) -> (u128, Counters) {
    let round = || {
        let (mut target, valid) = prepare(now);
        let datagrams = datagrams(&valid);
        if twice {
            deliver(&mut target, now, &datagrams);
        }
        let begin = Instant::now();
        deliver(&mut target, now, &datagrams);
        (begin.elapsed().as_nanos() / datagrams.len().max(1) as u128, target.counters())
    };
    (0..ROUNDS).map(|_| round()).min_by_key(|(time, _)| *time).unwrap()
}

fn deliver(target: &mut Gossip, now: Instant, datagrams: &[Vec<u8>]) {
    for bytes in datagrams {
        target.handle(now, Input::Datagram { from: addr(2), bytes });
        while target.poll().is_some() {}
    }
}

fn main() {
    type Make = Box<dyn Fn(&[Vec<u8>]) -> Vec<Vec<u8>>>;
    type Count = fn(&Counters) -> u64;
    let now = Instant::now();
    let rows: [(&str, Make, bool, Count); 7] = [
        ("valid: new facts", Box::new(<[Vec<u8>]>::to_vec), false, |counters| counters.received),
        ("too short", Box::new(|_| vec![vec![1; 40]; COUNT]), false, |counters| counters.malformed),
        ("another key", Box::new(move |_| foreign(9, "bench", now)), false, |counters| counters.foreign_key),
        ("another cluster", Box::new(move |_| foreign(1, "other", now)), false, |counters| counters.foreign_key),
        ("replayed", Box::new(<[Vec<u8>]>::to_vec), true, |counters| counters.replayed),
        ("forged, known session", Box::new(|valid| damaged(valid, |bytes| bytes.len() - 1)), false, |c| c.forged),
        ("forged, unknown session", Box::new(|valid| damaged(valid, |_| 5)), false, |counters| counters.forged),
    ];
    println!("| datagram | ns |\n| --- | --- |");
    for (name, make, twice, count) in rows {
        let (time, counters) = measure(now, make, twice);
        assert!(count(&counters) >= COUNT as u64, "{name}: {counters:?}");
        println!("| {name} | {time} |");
    }
}
