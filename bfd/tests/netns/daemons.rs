//! FRR's bfdd and BIRD: what is tried with each of them, cell by cell of the table in `docs/interop.md`.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::panic::catch_unwind;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use ferrolb_bfd::driver::{Parameters, Peer};
use ferrolb_bfd::{Config, DownCause, State};
use nix::sys::signal::Signal;

use crate::lab::{BFDD, BIRD, Bfdd, Bird, Driver, Host, Lab, can_run, config, run};

/// ferrolb as a peer in bfdd's configuration.
const FERROLB_PEER: &str = "peer 192.0.2.2 local-address 192.0.2.1 interface eth0";

fn peer() -> Peer {
    Peer::new(IpAddr::from([192, 0, 2, 1])).from(IpAddr::from([192, 0, 2, 2]))
}

/// A BFD implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Frr,
    Bird,
}

/// A running daemon with a session to ferrolb.
enum Daemon {
    Frr(Bfdd),
    Bird(Bird),
}

/// A row of the table.
struct Feature {
    what: &'static str,
    /// Reason why the feature cannot be tested with a daemon.
    cannot: fn(Kind) -> Option<&'static str>,
    run: fn(Kind),
}

/// All rows, in the order of the table.
const FEATURES: &[Feature] = &[
    row("The session comes up", up),
    row("Passive role of ferrolb", passive),
    row("A directly connected router uses multihop BFD: ferrolb does too", multihop),
    row("Intervals of ferrolb changed while the session is up (Poll Sequence): no flap", local_intervals_changed),
    row("Intervals of the router changed while the session is up: no flap", remote_intervals_changed),
    row("`sourceAddress` is set to the address in use, and removed again: no flap", source_named),
    row("The router is suspended: down; resumed: up again", suspended),
    row("The router is killed: down; restarted: up again", restarted),
    row("Packets of ferrolb are lost: the router signals Down; up again after that", lost),
    row("Session removed from ferrolb: AdminDown at the router", session_removed),
    Feature { what: "The router signals AdminDown: no failure", cannot: cannot_hold_down, run: held_down },
];

/// The columns of the table, as in the part about BGP; none: it has no BFD.
const COLUMNS: [(&str, Option<Kind>); 5] =
    [("FRR", Some(Kind::Frr)), ("BIRD", Some(Kind::Bird)), ("GoBGP", None), ("ExaBGP", None), ("OpenBGPD", None)];

/// Cells that are tried at the same time. They mostly wait.
const AT_ONCE: usize = 4;

const NO_BFD: &str = "The daemon does not support BFD";

const fn row(what: &'static str, run: fn(Kind)) -> Feature {
    Feature { what, cannot: |_| None, run }
}

impl Daemon {
    fn start(kind: Kind, host: &Host, interval: u64) -> Self {
        match kind {
            Kind::Frr => Self::Frr(host.bfdd(&format!(
                "{FERROLB_PEER}\nreceive-interval {interval}\ntransmit-interval {interval}\ndetect-multiplier 20\nno shutdown"
            ))),
            Kind::Bird => Self::Bird(host.bird(&bird(interval))),
        }
    }

    async fn wait_up(&self) {
        match self {
            Self::Frr(bfdd) => bfdd.shows("Status: up").await,
            Self::Bird(bird) => bird.shows("Up").await,
        }
    }

    async fn wait_down(&self) {
        match self {
            Self::Frr(bfdd) => bfdd.shows("Status: down").await,
            Self::Bird(bird) => bird.shows("Down").await,
        }
    }

    /// Changes the interval of both directions.
    fn change(&self, interval: u64) {
        match self {
            Self::Frr(bfdd) => {
                bfdd.configure(FERROLB_PEER, &format!("transmit-interval {interval}"));
                bfdd.configure(FERROLB_PEER, &format!("receive-interval {interval}"));
            }
            Self::Bird(daemon) => daemon.configure(&bird(interval)),
        }
    }

    fn signal(&self, signal: Signal) {
        match self {
            Self::Frr(bfdd) => bfdd.signal(signal),
            Self::Bird(bird) => bird.signal(signal),
        }
    }

    fn crash(&mut self) {
        match self {
            Self::Frr(bfdd) => bfdd.crash(),
            Self::Bird(bird) => bird.crash(),
        }
    }

    fn start_again(&mut self) {
        match self {
            Self::Frr(bfdd) => bfdd.start(),
            Self::Bird(bird) => bird.start(),
        }
    }
}

fn bird(interval: u64) -> String {
    format!(
        "interface \"eth0\" {{ interval {interval} ms; idle tx interval 1 s; multiplier 20; }};\nneighbor 192.0.2.2 dev \"eth0\" local 192.0.2.1;"
    )
}

fn needs(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Frr => BFDD,
        Kind::Bird => BIRD,
    }
}

/// ferrolb and a daemon, both of which report their session up at 100 ms.
struct Setup {
    daemon: Daemon,
    ours: Driver,
    host: Host,
    _lab: Lab,
}

async fn setup(kind: Kind) -> Setup {
    let (lab, host, router) = Lab::pair();
    let daemon = Daemon::start(kind, &router, 100);
    let ours = host.ours();
    ours.watch(&peer(), 100);
    ours.agreed(&peer(), 100, 100).await;
    daemon.wait_up().await;
    Setup { daemon, ours, host, _lab: lab }
}

fn up(kind: Kind) {
    run(needs(kind), async { drop(setup(kind).await) });
}

fn passive(kind: Kind) {
    run(needs(kind), async {
        let (_lab, ours, router) = Lab::pair();
        let ours = ours.ours();
        ours.set(&peer(), Config { passive: true, ..config(100) });
        let waiting = ours.session(&peer(), "there", |_| true).await.status;
        assert_eq!(waiting.counters.sent, 0);
        let daemon = Daemon::start(kind, &router, 100);
        ours.up(&peer()).await;
        daemon.wait_up().await;
    });
}

/// A multihop session on the link, as FRR uses with `ttl-security` and `ebgp-multihop`, and BIRD within an AS.
fn multihop(kind: Kind) {
    run(needs(kind), async {
        let (_lab, host, router) = Lab::pair();
        let daemon = match kind {
            Kind::Frr => Daemon::Frr(router.bfdd(
                "peer 192.0.2.2 multihop local-address 192.0.2.1\nreceive-interval 100\ntransmit-interval 100\n\
                 detect-multiplier 20\nno shutdown",
            )),
            Kind::Bird => Daemon::Bird(router.bird(
                "multihop { interval 100 ms; multiplier 20; };\nneighbor 192.0.2.2 local 192.0.2.1 multihop yes;",
            )),
        };
        let ours = host.ours();
        // BIRD sends with the system's TTL of 64.
        ours.handle.set([(peer(), Parameters { session: config(100), minimum_ttl: 64 })].into());
        assert!(ours.up(&peer()).await.multihop);
        daemon.wait_up().await;
        daemon.signal(Signal::SIGSTOP);
        ours.failed(&peer(), 1).await;
        daemon.signal(Signal::SIGCONT);
        ours.up(&peer()).await;
    });
}

fn local_intervals_changed(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon, ours, .. } = &setup(kind).await;
        // Slower, one way only, faster.
        ours.watch(&peer(), 250);
        ours.agreed(&peer(), 250, 250).await;
        ours.set(&peer(), Config { transmit_interval: config(400).transmit_interval, ..config(250) });
        ours.agreed(&peer(), 400, 250).await;
        ours.watch(&peer(), 100);
        let status = ours.agreed(&peer(), 100, 100).await.status;
        assert_eq!((status.counters.downs, status.counters.ups), (0, 1));
        daemon.wait_up().await;
    });
}

fn remote_intervals_changed(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon, ours, .. } = &setup(kind).await;
        for interval in [400, 200] {
            daemon.change(interval);
            let status = ours.agreed(&peer(), interval, interval).await.status;
            assert_eq!((status.counters.downs, status.counters.ups), (0, 1));
        }
        if let Daemon::Frr(bfdd) = daemon {
            assert!(!bfdd.log().contains("up -> down"), "nor did bfdd see one");
        }
    });
}

fn source_named(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon, ours, .. } = &setup(kind).await;
        let before = ours.up(&peer()).await.status;
        // The new interval shows that packets still pass in both directions.
        for (peer, interval) in [(Peer::new(peer().address), 150), (peer(), 100)] {
            ours.watch(&peer, interval);
            let status = ours.agreed(&peer, interval, interval).await.status;
            assert_eq!((status.discriminator, status.since), (before.discriminator, before.since));
        }
        daemon.wait_up().await;
    });
}

fn suspended(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon, ours, .. } = &setup(kind).await;
        daemon.signal(Signal::SIGSTOP);
        let failed = ours.failed(&peer(), 1).await.status;
        assert_eq!(failed.cause, Some(DownCause::DetectionTimeExpired));
        daemon.signal(Signal::SIGCONT);
        ours.up(&peer()).await;
        daemon.wait_up().await;
    });
}

fn restarted(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon, ours, .. } = &mut setup(kind).await;
        daemon.crash();
        let failed = ours.failed(&peer(), 1).await.status;
        assert_eq!(failed.cause, Some(DownCause::DetectionTimeExpired));
        daemon.start_again();
        ours.up(&peer()).await;
        daemon.wait_up().await;
    });
}

fn lost(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon, ours, host, .. } = &setup(kind).await;
        // A host may by default drop packets from a source to which it has no route (`rp_filter`).
        for place in ["all", "eth0"] {
            host.sysctl(&format!("net.ipv4.conf.{place}.rp_filter=0"));
        }
        host.ip("route add blackhole 192.0.2.1/32");
        let failed = ours.failed(&peer(), 1).await.status;
        assert_eq!(failed.cause, Some(DownCause::NeighborSignaled), "the router's own packets still come");
        daemon.wait_down().await;
        host.ip("route del blackhole 192.0.2.1/32");
        ours.up(&peer()).await;
        daemon.wait_up().await;
    });
}

fn session_removed(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon, ours, host: _host, _lab } = setup(kind).await;
        let receives = async || match &daemon {
            Daemon::Frr(bfdd) => bfdd.shows("Remote diagnostics: administratively down").await,
            Daemon::Bird(bird) => bird.shows("Down").await,
        };
        ours.handle.set([].into());
        receives().await;
        ours.watch(&peer(), 100);
        ours.up(&peer()).await;
        daemon.wait_up().await;
        // A shutdown of the driver is signalled in the same way.
        ours.handle.shutdown().await;
        receives().await;
    });
}

fn cannot_hold_down(kind: Kind) -> Option<&'static str> {
    (kind == Kind::Bird)
        .then_some("BIRD 2.0.12 has no command for AdminDown: a session lasts as long as a protocol uses it")
}

fn held_down(kind: Kind) {
    run(needs(kind), async {
        let Setup { daemon: Daemon::Frr(bfdd), ours, .. } = &setup(kind).await else {
            panic!("BIRD has no command for AdminDown")
        };
        bfdd.configure(FERROLB_PEER, "shutdown");
        let down = ours.session(&peer(), "held down", |session| session.status.cause.is_some()).await.status;
        assert_eq!((down.cause, down.counters.failures), (Some(DownCause::NeighborAdminDown), 0));
        assert_eq!(down.remote_state, Some(State::AdminDown));
        bfdd.configure(FERROLB_PEER, "no shutdown");
        ours.up(&peer()).await;
        bfdd.shows("Status: up").await;
    });
}

#[test]
fn every_feature_of_bfd_works_with_every_router_that_has_it() {
    if !can_run(&[BFDD, BIRD].concat()) {
        return;
    }
    let cells = FEATURES.iter().flat_map(|feature| [Kind::Frr, Kind::Bird].map(|kind| (feature, kind)));
    let cells: Vec<_> = cells.filter(|(feature, kind)| (feature.cannot)(*kind).is_none()).collect();
    let next = AtomicUsize::new(0);
    let try_some = || {
        let rest = std::iter::from_fn(|| cells.get(next.fetch_add(1, Ordering::Relaxed)));
        let failed = |(feature, kind): &&(&Feature, Kind)| catch_unwind(|| (feature.run)(*kind)).is_err();
        rest.filter(failed).map(|(feature, kind)| format!("{} with {kind:?}", feature.what)).collect::<Vec<_>>()
    };
    let failed: Vec<String> = thread::scope(|scope| {
        let at_once: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(try_some)).collect();
        at_once.into_iter().flat_map(|some| some.join().expect("what panics is caught")).collect()
    });
    assert!(failed.is_empty(), "these do not work: {failed:#?}");
    compare(&write());
}

/// Text of the part about BFD.
fn write() -> String {
    let mut text = String::from(
        "## BFD\n\n\
         BFD is tested against the same daemons, with 100 ms intervals. Each cell runs in its own two network namespaces. `make test` compares the result with\n\
         this part of the page, which `BLESS=1 cargo test -p ferrolb-bfd --test netns` writes.\n\n\
         | Feature |",
    );
    for (name, _) in COLUMNS {
        write!(text, " {name} |").expect("text");
    }
    writeln!(text, "\n| --- |{}", " :---: |".repeat(COLUMNS.len())).expect("text");
    let mut notes = vec![NO_BFD];
    for feature in FEATURES {
        write!(text, "| {} |", feature.what).expect("text");
        for (_, kind) in COLUMNS {
            let why = kind.map_or(Some(NO_BFD), feature.cannot);
            let Some(why) = why else {
                text.push_str(" yes |");
                continue;
            };
            let number = notes.iter().position(|note| *note == why).unwrap_or_else(|| {
                notes.push(why);
                notes.len() - 1
            });
            write!(text, " ({}) |", number + 1).expect("text");
        }
        text.push('\n');
    }
    text.push_str("\nWhy a feature cannot be tested:\n\n");
    for (number, note) in notes.iter().enumerate() {
        writeln!(text, "{}. {note}.", number + 1).expect("text");
    }
    text
}

/// Compares the part about BFD of the page with `text`, or writes it. The rest of the page belongs to other tests.
fn compare(text: &str) {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/interop.md");
    let there = std::fs::read_to_string(&page).expect("the page");
    let (before, behind) = there.split_once("\n## BFD\n").unwrap_or((&there, ""));
    let behind = behind.find("\n## ").and_then(|at| behind.get(at..)).unwrap_or_default();
    let new = format!("{before}\n{text}{behind}");
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&page, new).expect("the page can be written");
        return;
    }
    assert!(there == new, "docs/interop.md differs from the result of the tests of BFD; BLESS=1 writes it");
}
