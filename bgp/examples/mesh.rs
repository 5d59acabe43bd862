//! Convergence of a full mesh of speakers in one process, over TCP on the loopback interface:
//! `cargo run --release -p ferrolb-bgp --example mesh -- SPEAKERS`. The process needs SPEAKERS² file descriptors (`ulimit -n`).

#![expect(clippy::print_stdout, clippy::unwrap_used, clippy::disallowed_methods, reason = "a bench")]

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_bgp::driver::{self, Config, Handle, PeerConfig, Remote, Transport};
use ferrolb_bgp::rib::{Import, PeerName, Policy, Route, RouteSet};
use ferrolb_bgp::session::{self, Mode, RemoteAs};
use ferrolb_bgp::wire::NextHop;
use ipnet::IpNet;

/// Prefixes that each speaker advertises.
const BLOCKS: u32 = 4;
const PORT: u16 = 11_179;
const DEADLINE: Duration = Duration::from_secs(120);

/// The address of a speaker's sessions.
fn address(speaker: u32) -> IpAddr {
    Ipv4Addr::from_bits(0x7f01_0001 + speaker).into()
}

/// Starts a speaker. It connects to those that were started before, and waits for the others.
async fn start(speaker: u32, speakers: u32) -> Handle {
    // A loopback address is no valid next hop.
    let router_id = Ipv4Addr::from_bits(0x0a00_0001 + speaker);
    let route = Arc::new(Route { next_hop: Some(NextHop::Address(router_id.into())), ..Route::default() });
    let block = |number: u32| Ipv4Addr::from_bits(0x6440_0000 + ((speaker * BLOCKS + number) << 6));
    let own = (0..BLOCKS).map(|number| (IpNet::new(block(number).into(), 26).unwrap(), Arc::clone(&route)));
    let own = Arc::new(own.collect::<RouteSet>());
    let peer = |other: u32| {
        let mut session = session::Config::new(64_512, RemoteAs::Internal, router_id);
        session.mode = if other < speaker { Mode::Active } else { Mode::Passive };
        let transport =
            Transport { port: PORT, source: Some(address(speaker)), ..Transport::new(Remote::Address(address(other))) };
        let policy = Policy { import: Import::Everything, ..Policy::default() };
        PeerConfig { policy, ..PeerConfig::new(PeerName::from(other.to_string()), transport, session) }
    };
    let peers: Vec<PeerConfig> = (0..speakers).filter(|other| *other != speaker).map(peer).collect();
    let routes = peers.iter().map(|peer| (peer.name.clone(), Arc::clone(&own))).collect();
    let config = Config { listen_port: PORT, listen_addresses: vec![address(speaker)], ..Config::default() };
    let handle = driver::spawn(config).unwrap();
    handle.set(peers, routes);
    if speaker + 1 < speakers {
        handle
            .status()
            .wait_for(|status| status.listeners.iter().any(|listener| listener.error.is_none()))
            .await
            .unwrap();
    }
    handle
}

async fn converge(speakers: u32) {
    let (begin, mut handles) = (Instant::now(), Vec::new());
    for speaker in 0..speakers {
        handles.push(start(speaker, speakers).await);
    }
    let started = begin.elapsed();
    for rib in handles.iter().map(Handle::rib) {
        let mut learned = BTreeSet::new();
        while learned.len() < usize::try_from((speakers - 1) * BLOCKS).unwrap() {
            rib.changed().await;
            learned.extend(rib.take(usize::MAX).into_iter().map(|route| route.prefix));
        }
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let memory = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap().trim();
    println!(
        "{speakers} speakers: all started after {started:?}, all have all routes after {:?}; {memory}",
        begin.elapsed()
    );
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let speakers = std::env::args().nth(1).map_or(125, |speakers| speakers.parse().unwrap());
    tokio::time::timeout(DEADLINE, converge(speakers)).await.unwrap();
}
