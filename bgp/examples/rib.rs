//! Cost of working out and encoding the routes that peers are sent: `cargo run --release -p ferrolb-bgp --example rib`. Without
//! sockets; processor time is that of this thread, medians of `RUNS` (9). Each row has the pulls of 64 KiB that a socket asks for.

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    reason = "a bench"
)]

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use ferrolb_bgp::rib::{Import, LocalAddresses, PeerId, Policy, Rib, Route, RouteSet, Session};
use ferrolb_bgp::wire::{Community, Message, Parameters, PerFamily, decode};
use ipnet::IpNet;

fn session() -> Session {
    let peer = Ipv4Addr::new(10, 0, 0, 2);
    Session {
        parameters: Parameters {
            four_octet_as: true,
            families: PerFamily { ipv4: true, ipv6: true },
            ..Parameters::default()
        },
        enhanced_refresh: true,
        asn: 64_512,
        router_asn: 64_512,
        router_id: Ipv4Addr::new(10, 0, 0, 1),
        peer_asn: 64_513,
        peer_router_id: peer,
        peer_address: peer.into(),
        role: None,
        addresses: LocalAddresses {
            local: Ipv4Addr::new(10, 0, 0, 1).into(),
            ipv4: None,
            ipv6: Some(Ipv6Addr::from_bits(0x2001_0db8_u128 << 96 | 1)),
            link_local: None,
            interface: None,
        },
        keeps_stale: PerFamily::default(),
        notification_restart: false,
    }
}

/// A set of `count` addresses with `attributes` different routes.
fn routes(count: u32, attributes: u32, ipv6: bool) -> Arc<RouteSet> {
    let routes = (0..attributes).map(|number| {
        Arc::new(Route { communities: vec![Community(64_512 << 16 | number), Community(7)], ..Route::default() })
    });
    let routes = routes.collect::<Vec<_>>();
    let prefix = |number: u32| {
        IpNet::from(if ipv6 {
            IpAddr::V6(Ipv6Addr::from_bits(0x2001_0db8_u128 << 96 | u128::from(number) << 8))
        } else {
            IpAddr::V4(Ipv4Addr::from_bits(0x0a00_0000 + number))
        })
    };
    let route = |number: u32| Arc::clone(routes.get(usize::try_from(number % attributes).unwrap()).unwrap());
    Arc::new((0..count).map(|number| (prefix(number), route(number))).collect())
}

/// Processor time of this thread.
fn processor() -> Duration {
    nix::time::clock_gettime(nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap().into()
}

/// A line of this process's status in KiB.
fn memory(line: &str) -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap();
    text.lines().find_map(|it| it.strip_prefix(line)).unwrap().split_whitespace().next().unwrap().parse().unwrap()
}

/// Writes all waiting messages of the peers. Returns octets and messages.
fn pull(rib: &mut Rib, peers: &[PeerId]) -> (usize, usize) {
    let (mut octets, mut messages) = (0, 0);
    let mut out = BytesMut::with_capacity(65_536);
    for peer in peers {
        loop {
            let more = rib.pull(*peer, &mut out, 65_536);
            octets += out.len();
            let mut rest = &out[..];
            while let Some((header, _)) = rest.split_first_chunk::<19>() {
                messages += 1;
                rest = &rest[usize::from(u16::from_be_bytes([header[16], header[17]]))..];
            }
            out.clear();
            if !more {
                break;
            }
        }
    }
    (octets, messages)
}

#[derive(Default)]
struct Row {
    wall: Vec<Duration>,
    processor: Vec<Duration>,
    octets: usize,
    messages: usize,
}

impl Row {
    fn measure(&mut self, work: impl FnOnce() -> (usize, usize)) {
        let (wall, before) = (Instant::now(), processor());
        (self.octets, self.messages) = work();
        self.wall.push(wall.elapsed());
        self.processor.push(processor().saturating_sub(before));
    }

    fn print(mut self, name: &str) {
        let median = |times: &mut Vec<Duration>| {
            times.sort();
            times[times.len() / 2].as_secs_f64() * 1000.0
        };
        let (wall, processor) = (median(&mut self.wall), median(&mut self.processor));
        println!("| {name} | {wall:.2} | {processor:.2} | {} | {} |", self.messages, self.octets);
    }
}

fn main() {
    let runs = std::env::var("RUNS").map_or(9, |runs| runs.parse().unwrap());
    memories();
    println!("\n| what | ms | ms of processor | messages | octets |\n| --- | --- | --- | --- | --- |");
    for (name, count, peers, attributes, ipv6) in [
        ("10k IPv4", 10_000, 1, 1, false),
        ("100k IPv4", 100_000, 1, 1, false),
        ("100k IPv4, 100 attribute sets", 100_000, 1, 100, false),
        ("100k IPv4, each its own", 100_000, 1, 100_000, false),
        ("100k IPv6", 100_000, 1, 1, true),
        ("10k IPv4, 20 peers", 10_000, 20, 1, false),
        ("100k IPv4, 20 peers", 100_000, 20, 1, false),
    ] {
        rows(name, runs, count, peers, attributes, ipv6);
    }
    peer_loss();
    mesh();
}

/// Hands the waiting messages for a peer to its RIB, where this router is `sender`.
fn deliver(from: &mut Rib, to_peer: PeerId, to: &mut Rib, sender: PeerId) {
    let mut out = BytesMut::new();
    loop {
        let more = from.pull(to_peer, &mut out, 65_536);
        while let Ok(Some((message, length))) = decode(&out, &session().parameters) {
            if let Message::Update(update) = message {
                to.receive(sender, &update).unwrap();
            }
            drop(out.split_to(length));
        }
        if !more {
            return;
        }
    }
}

/// Prints how long a full mesh of speakers works until each has the blocks of all.
fn mesh() {
    const SPEAKERS: u32 = 250;
    const BLOCKS: u32 = 4;
    let address = |speaker: u32| Ipv4Addr::from_bits(0x0a00_0001 + speaker);
    let block = |speaker: u32, block: u32| {
        IpNet::new(Ipv4Addr::from_bits(0x6440_0000 + ((speaker * BLOCKS + block) << 6)).into(), 26).unwrap()
    };
    let (begin, now) = (Instant::now(), Instant::now());
    let mut ribs: Vec<Rib> = (0..SPEAKERS).map(|_| Rib::new()).collect();
    // Every RIB knows the other speakers in the same order: the peer at a place is the speaker of that number, without itself.
    let mut peers: Vec<Vec<PeerId>> = Vec::new();
    for (speaker, rib) in (0..).zip(&mut ribs) {
        let own = (0..BLOCKS).map(|number| (block(speaker, number), Arc::new(Route::default())));
        let own = Arc::new(own.collect::<RouteSet>());
        let others = (0..SPEAKERS).map(|other| {
            let peer = rib.add(Policy { import: Import::Everything, ..Policy::default() });
            if other != speaker {
                let addresses = LocalAddresses { local: address(speaker).into(), ..session().addresses };
                let (peer_address, router_id) = (address(other).into(), address(speaker));
                let peer_asn = session().asn;
                let peer_router_id = address(other);
                let parameters = Parameters { external: false, ..session().parameters };
                let session =
                    Session { parameters, addresses, peer_address, peer_asn, peer_router_id, router_id, ..session() };
                rib.set_routes(peer, Arc::clone(&own));
                rib.established(now, peer, session);
            }
            peer
        });
        peers.push(others.collect());
    }
    for (from, others) in peers.iter().enumerate() {
        for (to, peer) in others.iter().enumerate().filter(|(to, _)| *to != from) {
            let [sender, receiver] = ribs.get_disjoint_mut([from, to]).unwrap();
            deliver(sender, *peer, receiver, peers[to][from]);
        }
    }
    let routes: usize = ribs.iter_mut().map(|rib| rib.changed_routes(usize::MAX).len()).sum();
    assert_eq!(routes, usize::try_from((SPEAKERS - 1) * BLOCKS * SPEAKERS).unwrap());
    println!("a mesh of {SPEAKERS} speakers with {BLOCKS} blocks each: {:?} of work for all together", begin.elapsed());
}

/// Prints the longest time for which a router that goes with all of its routes keeps others from the RIB.
fn peer_loss() {
    let count = 1_000_000;
    let (mut router, mut rib) = (Rib::new(), Rib::new());
    let (from, to) =
        (router.add(Policy::default()), rib.add(Policy { import: Import::Everything, ..Policy::default() }));
    let addresses = LocalAddresses { local: Ipv4Addr::new(10, 0, 0, 2).into(), ..session().addresses };
    let there = Session { asn: 64_513, router_asn: 64_513, peer_asn: 64_512, addresses, ..session() };
    router.set_routes(from, routes(count, 10_000, false));
    router.established(Instant::now(), from, there);
    rib.established(Instant::now(), to, session());
    let (mut out, mut longest, begin) = (BytesMut::new(), Duration::ZERO, Instant::now());
    loop {
        let more = router.pull(from, &mut out, 65_536);
        while let Ok(Some((message, length))) = decode(&out, &session().parameters) {
            if let Message::Update(update) = message {
                rib.receive(to, &update).unwrap();
            }
            drop(out.split_to(length));
        }
        if !more {
            break;
        }
    }
    drop((router, out));
    println!("\n{count} routes are received in {:?}, resident KiB: {}", begin.elapsed(), memory("VmRSS:"));
    let begin = Instant::now();
    while rib.has_changed_routes() {
        rib.changed_routes(1000);
    }
    println!("and taken for the kernel in {:?}, resident KiB: {}", begin.elapsed(), memory("VmRSS:"));
    let begin = Instant::now();
    rib.down(Instant::now(), to, PerFamily::default());
    println!("their router goes: {:?} for the first step", begin.elapsed());
    while rib.is_selecting() {
        let step = Instant::now();
        rib.select_next();
        longest = longest.max(step.elapsed());
    }
    println!("at most {longest:?} for each other, {:?} for all", begin.elapsed());
}

fn rows(name: &str, runs: usize, count: u32, peers: usize, attributes: u32, ipv6: bool) {
    let [mut collect, mut sync, mut add, mut one, mut shut, mut withdraw] = std::array::from_fn(|_| Row::default());
    let full = routes(count, attributes, ipv6);
    let mut changed = full.iter().map(|(prefix, route)| (prefix, Arc::clone(route))).collect::<Vec<_>>();
    changed[usize::try_from(count / 2).unwrap()].1 = Arc::new(Route { med: Some(1), ..Route::default() });
    let changed = Arc::new(changed.into_iter().collect::<RouteSet>());
    let list = full.iter().map(|(prefix, route)| (prefix, Arc::clone(route))).collect::<Vec<_>>();
    for _ in 0..runs {
        let mut rib = Rib::new();
        let peers = (0..peers).map(|_| rib.add(Policy::default())).collect::<Vec<_>>();
        let set = |rib: &mut Rib, routes: &Arc<RouteSet>| {
            for peer in &peers {
                rib.set_routes(*peer, Arc::clone(routes));
            }
        };
        collect.measure(|| {
            let made = list.iter().cloned().collect::<RouteSet>();
            (0, usize::from(made.is_empty()))
        });
        set(&mut rib, &full);
        sync.measure(|| {
            for peer in &peers {
                rib.established(Instant::now(), *peer, session());
            }
            pull(&mut rib, &peers)
        });
        set(&mut rib, &Arc::default());
        pull(&mut rib, &peers);
        add.measure(|| {
            set(&mut rib, &full);
            pull(&mut rib, &peers)
        });
        one.measure(|| {
            set(&mut rib, &changed);
            pull(&mut rib, &peers)
        });
        shut.measure(|| {
            let policy = Policy { graceful_shutdown: true, ..Policy::default() };
            for peer in &peers {
                assert!(!rib.set_policy(*peer, policy.clone()));
            }
            pull(&mut rib, &peers)
        });
        withdraw.measure(|| {
            set(&mut rib, &Arc::default());
            pull(&mut rib, &peers)
        });
    }
    collect.print(&format!("{name}: the set is made"));
    sync.print(&format!("{name}: first table"));
    add.print(&format!("{name}: added live"));
    one.print(&format!("{name}: one of them changes"));
    shut.print(&format!("{name}: graceful shutdown"));
    withdraw.print(&format!("{name}: withdrawn"));
}

/// Prints how much memory stays resident.
fn memories() {
    let mut rib = Rib::new();
    let peers = (0..20).map(|_| rib.add(Policy::default())).collect::<Vec<_>>();
    println!("| 100k IPv4, 20 peers | resident KiB | most so far |\n| --- | --- | --- |");
    let say = |name: &str| println!("| {name} | {} | {} |", memory("VmRSS:"), memory("VmHWM:"));
    say("nothing yet");
    let full = routes(100_000, 1, false);
    say("the set");
    for (number, peer) in peers.iter().enumerate() {
        rib.established(Instant::now(), *peer, session());
        rib.set_routes(*peer, Arc::clone(&full));
        pull(&mut rib, &[*peer]);
        if number == 0 {
            say("sent to one peer");
        }
    }
    say("sent to all");
    for peer in &peers {
        rib.set_routes(*peer, routes(100_000, 100, false));
    }
    pull(&mut rib, &peers);
    drop(full);
    say("all sent anew with 100 attribute sets");
}
