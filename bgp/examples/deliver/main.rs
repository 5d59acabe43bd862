//! How long a sender takes to advertise its routes to BIRD, and what that costs: ferrolb, a sender that only writes pre-encoded UPDATEs
//! ("packed", the lower bound), BIRD, FRR and GoBGP, in turn in one run, over a cable between two network namespaces. Needs root and bird2,
//! and for the others frr, gobgpd and python3-grpcio.
//!
//! `deliver [RUNS] [ROUTES,ROUTES...]` (5 and 10000,100000), each with one receiver, and then 20 receivers with 10,000 routes.
//!
//! - *new session*: the sender holds the routes; from Established at the receiver to the last route there. With several receivers, which
//!   connect at different times, from Established at the last one.
//! - *withdraw*, *add*: from just before the command to the sender until the last receiver has no route, or all routes.
//!
//! Processor time is that of the sender's threads. The receiver is asked every 2 ms how many routes it has, which costs it about a
//! tenth of a millisecond each time.

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::disallowed_methods,
    reason = "a bench"
)]

#[path = "../../tests/interop/interfaces.rs"]
mod interfaces;
#[path = "../../../lab/tests/namespaces/mod.rs"]
mod namespaces;
#[path = "../../tests/interop/net.rs"]
#[expect(dead_code, clippy::print_stderr, reason = "shared with the tests")]
mod net;
mod packed;
mod receiver;
mod sender;
#[path = "../../../lab/src/skip.rs"]
pub mod skip;
mod speaker;
mod tables;

use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use net::Cable;
use receiver::Receiver;
use sender::{Kind, Sender};
use tables::Row;

/// Timeout of each wait.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Addresses of receivers where there are several; the cable's net has room for them.
const FIRST_RECEIVER: u8 = 10;

/// Wall time and processor time of one phase.
#[derive(Debug, Clone, Copy)]
struct Phase {
    wall: Duration,
    processor: Duration,
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        // The program runs itself as the child process of these two senders.
        ["ferrolb", count, peers @ ..] => return speaker::run(count.parse().unwrap(), peers),
        ["packed", count, peers @ ..] => return packed::run(count.parse().unwrap(), peers.len()),
        _ => {}
    }
    if !namespaces::are_permitted() {
        return;
    }
    let runs: usize = words.first().map_or(5, |runs| runs.parse().expect("a number of runs"));
    let counts = words.get(1).copied().unwrap_or("10000,100000");
    let counts: Vec<usize> = counts.split(',').map(|count| count.parse().expect("numbers of routes")).collect();

    let mut rows = Vec::new();
    for count in counts {
        rows.extend(in_turn(runs, count, 1));
    }
    rows.extend(in_turn(runs, 10_000, 20));
    tables::print(&rows);
}

/// Runs the senders in rotation, so that load on the machine affects all alike.
fn in_turn(runs: usize, count: usize, receivers: u8) -> [Row; 5] {
    let mut rows = Kind::ALL.map(|kind| Row { kind, receivers, count, runs: Vec::new(), peak: 0 });
    for _ in 0..runs {
        for row in rows.iter_mut().filter(|row| row.kind.is_installed()) {
            println!("{}: {receivers} x {count} routes ...", row.kind.name());
            let (phases, peak) = once(row.kind, count, receivers);
            row.runs.push(phases);
            row.peak = row.peak.max(peak);
        }
    }
    rows
}

fn once(kind: Kind, count: usize, receivers: u8) -> (Vec<Phase>, u64) {
    let cable = Cable::new();
    let addresses: Vec<Ipv4Addr> = if receivers == 1 {
        vec![net::THEIRS.parse().expect("an address")]
    } else {
        (FIRST_RECEIVER..).take(receivers.into()).map(|host| Ipv4Addr::new(192, 0, 2, host)).collect()
    };
    for address in addresses.iter().filter(|_| receivers > 1) {
        cable.b().ip(&format!("addr add {address}/24 dev eth0"));
    }
    let mut sender = Sender::start(kind, &cable, count, &addresses);
    let mut all: Vec<Receiver> = addresses.iter().map(|address| Receiver::start(&cable, *address)).collect();
    let before = sender.processor();
    all.iter_mut().for_each(Receiver::enable);
    // Measure from when the last session is established.
    let begin = until(|| all.iter_mut().all(Receiver::is_up).then(Instant::now));
    let mut phases = vec![finish(&mut all, count, begin, before, &sender)];
    for (announce, expected) in [(false, 0), (true, count)] {
        sender.prepare(announce);
        thread::sleep(Duration::from_secs(1));
        let before = sender.processor();
        let begin = Instant::now();
        sender.change(announce);
        phases.push(finish(&mut all, expected, begin, before, &sender));
    }
    (phases, sender.peak())
}

/// Waits until each receiver has `expected` routes.
fn finish(all: &mut [Receiver], expected: usize, begin: Instant, before: Duration, sender: &Sender) -> Phase {
    let end = until(|| all.iter_mut().all(|receiver| receiver.routes() == expected).then(Instant::now));
    // The sender's work after the last route counts, too.
    thread::sleep(Duration::from_millis(300));
    Phase { wall: end.saturating_duration_since(begin), processor: sender.processor().saturating_sub(before) }
}

fn until<T>(mut condition: impl FnMut() -> Option<T>) -> T {
    let begin = Instant::now();
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(begin.elapsed() < TIMEOUT, "it takes too long");
        thread::sleep(Duration::from_millis(2));
    }
}
