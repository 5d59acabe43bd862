//! The worker's loop with a fake clock, one iteration at a time.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};

use nix::poll::{PollTimeout, poll};
use nix::sys::eventfd::EfdFlags;

use super::*;
use crate::session::{Config, DownCause};
use crate::wire::{Diagnostic, Packet};

const PEER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

struct Fixture {
    worker: Worker,
    desired: watch::Sender<Spec>,
    observed: watch::Receiver<Arc<ObservedState>>,
    /// Milliseconds.
    time: Arc<AtomicU64>,
    /// Socket of the peer, and address of the worker.
    peer: UdpSocket,
    ours: SocketAddr,
    /// Address of the worker for multihop sessions.
    ours_multihop: SocketAddr,
}

impl Fixture {
    fn new() -> Self {
        // Two ports that are free.
        let free = [(); 2].map(|()| UdpSocket::bind("0.0.0.0:0").expect("a socket"));
        let [port, multihop_port] = free.map(|socket| socket.local_addr().expect("an address").port());
        let time = Arc::new(AtomicU64::new(0));
        let (base, shared) = (crate::driver::spawn::now(), Arc::clone(&time));
        let clock = Box::new(move || base + Duration::from_millis(shared.load(Ordering::Relaxed)));
        let waker = EventFd::from_flags(EfdFlags::EFD_NONBLOCK).expect("a descriptor");
        let (desired, desired_rx) = watch::channel(Spec::default());
        let (observed_tx, observed) = watch::channel(Arc::default());
        let log = Log::start().expect("a thread");
        let worker = Worker::new(clock, Arc::new(waker), desired_rx, observed_tx, log);
        let worker = Worker { single_hop_port: port, multihop_port, ..worker };
        let peer = UdpSocket::bind((PEER, 0)).expect("a socket");
        peer.set_ttl(255).expect("an option");
        Self {
            worker,
            desired,
            observed,
            time,
            peer,
            ours: (Ipv4Addr::LOCALHOST, port).into(),
            ours_multihop: (Ipv4Addr::LOCALHOST, multihop_port).into(),
        }
    }

    /// Sends a packet of a peer that sends every 100 ms and requests no packets, so that only its own packets are in
    /// the sockets.
    fn send(&self, state: State) {
        self.send_to(state, self.ours);
    }

    fn send_to(&self, state: State, ours: SocketAddr) {
        let packet = Packet {
            diagnostic: Diagnostic::None,
            state,
            poll: false,
            is_final: false,
            control_plane_independent: false,
            demand: false,
            detect_multiplier: 3,
            my_discriminator: 5,
            your_discriminator: self.status().map_or(0, |session| session.status.discriminator),
            desired_min_tx: 100_000,
            required_min_rx: 0,
            required_min_echo_rx: 0,
        };
        self.peer.send_to(&packet.encode(), ours).expect("it is sent");
        let open = self.worker.receivers.values().filter_map(|receiver| receiver.as_ref().ok());
        let mut waiting: Vec<PollFd<'_>> = open.map(|open| PollFd::new(open.as_fd(), PollFlags::POLLIN)).collect();
        assert_eq!(poll(&mut waiting, PollTimeout::from(60_000_u16)), Ok(1), "it arrives");
    }

    fn status(&self) -> Option<SessionStatus> {
        self.observed.borrow().sessions.values().next().cloned()
    }

    fn state(&self) -> Option<State> {
        self.status().map(|session| session.status.state)
    }

    fn pass(&self, ms: u64) {
        self.time.fetch_add(ms, Ordering::Relaxed);
    }

    fn up() -> Self {
        let mut fixture = Self::waiting();
        fixture.send(State::Init);
        assert!(fixture.worker.turn());
        assert_eq!(fixture.state(), Some(State::Up));
        fixture
    }

    /// A fixture with a session that waits for the first packet.
    fn waiting() -> Self {
        let mut fixture = Self::new();
        let session = Config { passive: true, ..Config::default() };
        let parameters = Parameters { session, ..Parameters::default() };
        let peer = Peer::new(IpAddr::V4(PEER));
        fixture.desired.send_modify(|desired| desired.sessions = Arc::new([(peer, parameters)].into()));
        assert!(fixture.worker.turn());
        fixture
    }
}

#[test]
fn session_is_multihop_if_the_peer_is_and_stays_so_while_up() {
    let mut fixture = Fixture::waiting();
    fixture.send_to(State::Init, fixture.ours_multihop);
    assert!(fixture.worker.turn());
    let seen = |fixture: &Fixture| fixture.status().map(|session| (session.status.state, session.multihop));
    assert_eq!(seen(&fixture), Some((State::Up, true)));
    fixture.send(State::Down);
    assert!(fixture.worker.turn());
    assert_eq!((seen(&fixture), fixture.worker.discarded.mismatched), (Some((State::Up, true)), 1));
    // The peer is silent, and comes back as a single hop.
    fixture.pass(10_000);
    assert!(fixture.worker.turn());
    assert_eq!(fixture.state(), Some(State::Down));
    fixture.send(State::Init);
    assert!(fixture.worker.turn());
    assert_eq!(seen(&fixture), Some((State::Up, false)));
}

#[test]
fn stalled_thread_reads_queued_packets_before_it_declares_a_peer_down() {
    let mut fixture = Fixture::up();
    // The thread plans to wake up in time, but stalls.
    fixture.worker.wake_at = fixture.worker.next_deadline();
    fixture.send(State::Up);
    fixture.pass(10_000);
    assert!(fixture.worker.turn());
    assert_eq!(fixture.state(), Some(State::Up));
    assert_eq!(fixture.observed.borrow().stalls, 1);
    // Now nothing waits: it is the peer that is silent.
    fixture.pass(10_000);
    assert!(fixture.worker.turn());
    let status = fixture.status().expect("a session").status;
    assert_eq!((status.state, status.cause), (State::Down, Some(DownCause::DetectionTimeExpired)));
    assert_eq!(status.counters.failures, 1);
}

#[test]
fn detection_time_is_kept_to_the_millisecond() {
    let mut fixture = Fixture::up();
    // The worker accepts a packet in 300 ms, so that the peer's multiplier of 3 gives 900 ms.
    fixture.pass(899);
    assert!(fixture.worker.turn());
    assert_eq!(fixture.state(), Some(State::Up));
    fixture.pass(1);
    assert!(fixture.worker.turn());
    assert_eq!(fixture.state(), Some(State::Down));
}

#[test]
fn stop_ends_at_once_without_a_peer_to_signal() {
    let mut fixture = Fixture::up();
    fixture.desired.send_modify(|desired| desired.stop = true);
    assert!(!fixture.worker.turn(), "a peer that wants no packets gets none");
}

#[test]
fn session_continues_with_new_counters_only_if_its_source_address_stays_the_same() {
    for (source, continues) in [(Ipv4Addr::LOCALHOST, true), (Ipv4Addr::new(127, 0, 0, 3), false)] {
        let mut fixture = Fixture::up();
        for state in [State::Down, State::Init] {
            fixture.send(state);
            assert!(fixture.worker.turn());
        }
        let before = fixture.status().expect("a session").status;
        assert_eq!((before.state, before.counters.failures), (State::Up, 1));

        let peer = Peer::new(PEER.into()).from(source.into());
        fixture.desired.send_modify(|desired| {
            desired.sessions = Arc::new(desired.sessions.values().map(|same| (peer.clone(), *same)).collect());
        });
        assert!(fixture.worker.turn());

        let after = fixture.observed.borrow().sessions[&peer].status;
        assert_eq!(after.state == State::Up, continues, "{source}");
        assert_eq!(after.discriminator == before.discriminator, continues, "{source}");
        assert_eq!(after.counters.failures, 0, "BGP would take an old failure for a new one");
    }
}
