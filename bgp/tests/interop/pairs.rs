//! Two drivers against each other, for behaviour that cannot be tested with a router.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_bgp::driver::{self, Handle, Password, PeerConfig, Remote};
use ferrolb_bgp::rib::{PeerName, Route, RouteSet};
use ferrolb_bgp::session::{Mode, RemoteAs, State};
use ferrolb_bgp::wire::{Capability, Family, Open, encode_keepalive};
use ipnet::IpNet;

use crate::interfaces::interfaces;
use crate::namespaces;
use crate::net::{Cable, OURS, OURS6, THEIRS, THEIRS6, eventually};
use crate::speaker::{OUR_ROUTE, peer, set, spawn, with};

/// One end: a session with a key over IPv4, and one without over IPv6.
fn peers(near: bool, key: &str) -> Vec<PeerConfig> {
    let session = |name: &str, address: &str| {
        let mut config = with(peer(), |session| {
            session.asn = if near { 65001 } else { 65000 };
            session.remote_as = RemoteAs::External;
            session.mode = if near { Mode::Active } else { Mode::Passive };
            session.router_id = if near { OURS } else { THEIRS }.parse().expect("an address");
        });
        config.name = PeerName::from(name);
        config.transport.remote = Remote::Address(address.parse().expect("an address"));
        config
    };
    let mut keyed = session("keyed", if near { THEIRS } else { OURS });
    keyed.transport.password = Some(Password::new(key.as_bytes()).expect("a password"));
    vec![keyed, session("plain", if near { THEIRS6 } else { OURS6 })]
}

fn routes(set: &Arc<RouteSet>) -> BTreeMap<PeerName, Arc<RouteSet>> {
    ["keyed", "plain"].map(|name| (PeerName::from(name), Arc::clone(set))).into()
}

/// Both ends, without routes.
fn pair(key: &str) -> (Cable, Handle, Handle) {
    let cable = Cable::new();
    let spawn = || spawn(driver::Config::default());
    let (near, far) = (cable.a().inside(spawn), cable.b().inside(spawn));
    let nothing = set(&[], &Route::default());
    far.set(peers(false, key), routes(&nothing));
    near.set(peers(true, key), routes(&nothing));
    (cable, near, far)
}

fn times_up(handle: &Handle, name: &str) -> Option<u64> {
    let status = handle.status();
    let status = status.borrow();
    let session = &status.peers.get(&PeerName::from(name))?.session;
    (session.state == State::Established).then_some(session.established)
}

#[test]
fn key_changes_on_both_sides_end_no_session() {
    if !namespaces::are_permitted() {
        return;
    }
    let (_cable, near, far) = pair("old");
    let nothing = set(&[], &Route::default());
    let both_up = || ["keyed", "plain"].iter().all(|name| times_up(&near, name) == Some(1));
    eventually("both sessions are up", both_up).expect("sessions");
    near.set(peers(true, "new"), routes(&nothing));
    far.set(peers(false, "new"), routes(&nothing));
    // This route is signed with the new key, and arrives.
    near.set(peers(true, "new"), routes(&set(&[OUR_ROUTE], &Route::default())));
    let arrived = || far.rib().received(&PeerName::from("keyed")).is_some_and(|learned| learned.len() == 1);
    eventually("a route arrives", arrived).expect("a route");
    assert!(both_up(), "neither session began anew");
    // And the listener takes connections with the new key only.
    let name = PeerName::from("keyed");
    crate::speaker::block_on(near.reset(&name, "once more")).expect("the peer is there");
    eventually("up again with the new key", || times_up(&near, "keyed") == Some(2)).expect("a session");
    assert_eq!(times_up(&near, "plain"), Some(1));
}

/// Any device can stand in for a VRF, which few kernels of test machines have: sockets are bound to both in the same way.
#[test]
fn sessions_and_listeners_follow_a_device_that_is_deleted_and_created_again() {
    if !namespaces::are_permitted() {
        return;
    }
    let cable = Cable::new();
    let start = || spawn(driver::Config::default());
    let (near, far) = (cable.a().inside(start), cable.b().inside(start));
    for (handle, is_near) in [(&far, false), (&near, true)] {
        let mut peers = peers(is_near, "key");
        for peer in &mut peers {
            peer.transport.device = Some("eth0".to_owned());
            // Without a hold timer, only the loss of the device can end a session.
            Arc::make_mut(&mut peer.session).hold_time = Duration::ZERO;
        }
        handle.set(peers, BTreeMap::new());
    }
    let report_interfaces = || {
        near.set_interfaces(cable.a().inside(interfaces));
        far.set_interfaces(cable.b().inside(interfaces));
    };
    let all_sessions = |expected: Option<u64>| {
        ["keyed", "plain"].iter().all(|name| times_up(&near, name) == expected && times_up(&far, name) == expected)
    };
    eventually("the sessions are up", || all_sessions(Some(1))).expect("sessions");

    cable.a().ip("link del eth0");
    report_interfaces();
    eventually("the sessions are down", || all_sessions(None)).expect("no session");
    let listener_failed = || far.status().borrow().listeners.iter().any(|listener| listener.error.is_some());
    eventually("the listener reports an error", listener_failed).expect("an error");

    cable.plug();
    report_interfaces();
    eventually("the sessions are up again", || all_sessions(Some(2))).expect("sessions");

    // This time the drivers never see the device missing.
    cable.a().ip("link del eth0");
    cable.plug();
    report_interfaces();
    eventually("the sessions are up on the third device", || all_sessions(Some(3))).expect("sessions");
}

#[test]
fn a_recording_that_is_not_read_delays_no_session_and_counts_what_it_missed() {
    if !namespaces::are_permitted() {
        return;
    }
    let (_cable, near, far) = pair("key");
    let name = PeerName::from("keyed");
    eventually("the session is up", || times_up(&near, "keyed") == Some(1)).expect("a session");
    let (to, mut recording) = tokio::sync::mpsc::channel(8);
    // The ROUTE-REFRESH that follows shows that the recording has begun.
    crate::speaker::block_on(near.record(&name, to)).expect("the peer is there");
    crate::speaker::block_on(near.refresh(&name, Family::Ipv4)).expect("the peer is there");
    recording.blocking_recv().expect("a message");
    let route = Arc::new(Route::default());
    let hosts = (0x0a00_0001_u32..).take(20_000).map(|host| IpNet::from(IpAddr::from(host.to_be_bytes())));
    near.set(peers(true, "key"), routes(&Arc::new(hosts.map(|host| (host, Arc::clone(&route))).collect())));
    eventually("all arrive", || far.rib().received(&name).is_some_and(|learned| learned.len() == 20_000))
        .expect("routes");
    let kept: Vec<_> = std::iter::from_fn(|| recording.try_recv().ok()).collect();
    assert!(kept.iter().all(|recorded| recorded.message.is_unique()), "none keeps others in memory");
    assert!(kept.iter().any(|recorded| recorded.message.len() > 4000), "some are of the table");
    crate::speaker::block_on(near.refresh(&name, Family::Ipv4)).expect("the peer is there");
    let next = recording.blocking_recv().expect("a message");
    assert!(kept.iter().chain([&next]).any(|recorded| recorded.missed > 0));
}

#[test]
fn a_port_that_is_in_use_is_in_the_status_and_does_not_affect_active_sessions() {
    if !namespaces::are_permitted() {
        return;
    }
    let cable = Cable::new();
    let taken = cable.a().inside(|| std::net::TcpListener::bind("[::]:179").expect("the port"));
    let spawn = || spawn(driver::Config::default());
    let (near, far) = (cable.a().inside(spawn), cable.b().inside(spawn));
    let nothing = set(&[], &Route::default());
    let listening = |mode: Mode, near: bool| {
        let change = |config: PeerConfig| with(config, |session| session.mode = mode);
        peers(near, "key").into_iter().map(change).collect::<Vec<_>>()
    };
    far.set(listening(Mode::Passive, false), routes(&nothing));
    near.set(listening(Mode::Both, true), routes(&nothing));
    eventually("both sessions are up", || ["keyed", "plain"].iter().all(|name| times_up(&near, name) == Some(1)))
        .expect("sessions");
    let failed = |handle: &Handle| {
        let status = handle.status();
        let status = status.borrow();
        status.listeners.iter().any(|listener| listener.error.is_some())
    };
    assert!(failed(&near), "the status says that the port is taken");
    drop(taken);
    eventually("it listens when the port is free", || !failed(&near)).expect("a listener");
    assert_eq!(times_up(&near, "plain"), Some(1));
}

#[test]
fn a_connection_from_an_unknown_address_is_refused_and_counted() {
    if !namespaces::are_permitted() {
        return;
    }
    let cable = Cable::new();
    cable.b().ip("addr add 192.0.2.9/24 dev eth0");
    let near = cable.a().inside(|| spawn(driver::Config::default()));
    let passive = peers(false, "key").into_iter().map(|mut config| {
        config.transport.remote = Remote::Address(THEIRS6.parse().expect("an address"));
        config.transport.password = None;
        config
    });
    near.set(passive.take(1).collect(), BTreeMap::new());
    let listens = || near.status().borrow().listeners.iter().any(|listener| listener.error.is_none());
    eventually("the port is open", listens).expect("a listener");
    let connection = cable.b().inside(|| std::net::TcpStream::connect((OURS, 179)).expect("a connection"));
    eventually("it is counted", || near.status().borrow().unknown_sources == 1).expect("a count");
    let mut octet = [0; 1];
    let read = std::io::Read::read(&mut &connection, &mut octet);
    assert!(matches!(read, Ok(0) | Err(_)), "it was closed: {read:?}");
}

#[test]
fn an_unsigned_connection_gets_no_session_with_an_unnumbered_peer_that_has_a_password() {
    if !namespaces::are_permitted() {
        return;
    }
    let cable = Cable::new();
    let link_local = || cable.a().ip("-6 -o addr show dev eth0 scope link");
    eventually("the kernel has added a link-local address", || link_local().contains("/64")).expect("an address");
    let near = cable.a().inside(|| spawn(driver::Config::default()));
    let mut unnumbered = peers(false, "key").remove(0);
    unnumbered.transport.remote = Remote::Interface("eth0".to_owned());
    near.set(vec![unnumbered], BTreeMap::new());
    // No router has advertised itself there, so that the kernel has no address for which to require a signature.
    let shown = link_local();
    let address = shown.split_whitespace().find_map(|word| word.strip_suffix("/64")).expect("an address").to_owned();
    let number = cable.b().ip("-o link show eth0");
    let scope = number.split(':').next().expect("a number").parse().expect("a number");
    let to = std::net::SocketAddrV6::new(address.parse().expect("an address"), 179, 0, scope);
    let mut connection = None;
    eventually("we can be reached", || {
        connection = cable.b().inside(|| std::net::TcpStream::connect(to).ok());
        connection.is_some()
    })
    .expect("a connection");
    eventually("it is counted", || near.status().borrow().unknown_sources == 1).expect("a count");
}

/// A router that sends OPEN and then KEEPALIVE each second, and never reads, until its connection is closed.
fn stuck(listener: &std::net::TcpListener) {
    let (mut stream, _) = listener.accept().expect("a connection");
    let open = Open {
        asn: 65000,
        hold_time: 9,
        router_id: THEIRS.parse().expect("an address"),
        capabilities: vec![Capability::MultiProtocol(Family::Ipv4.afi_safi()), Capability::FourOctetAs(65000)],
    };
    let mut octets = bytes::BytesMut::new();
    open.encode(&mut octets).expect("a message");
    while std::io::Write::write_all(&mut stream, &octets).is_ok() {
        octets.clear();
        encode_keepalive(&mut octets);
        #[expect(clippy::disallowed_methods, reason = "a KEEPALIVE each second")]
        std::thread::sleep(Duration::from_secs(1));
    }
}

#[test]
fn a_peer_that_does_not_read_delays_no_other_and_is_closed_in_time() {
    if !namespaces::are_permitted() {
        return;
    }
    let _processor = crate::PROCESSOR.lock();
    let cable = Cable::new();
    // Small buffers, so that a table of ordinary size does not fit into them.
    for (end, option) in [(cable.a(), "tcp_wmem"), (cable.b(), "tcp_rmem")] {
        let setting = format!("net.ipv4.{option}=4096 16384 65536");
        assert!(end.command("sysctl").args(["-qw", &setting]).status().is_ok_and(|status| status.success()));
    }
    let listener = cable.b().inside(|| std::net::TcpListener::bind((THEIRS, 1179)).expect("a listener"));
    let spawn = || spawn(driver::Config::default());
    let (near, far) = (cable.a().inside(spawn), cable.b().inside(spawn));
    let mut speaker = peers(true, "key");
    speaker[0].transport.password = None;
    speaker[0].transport.port = 1179;
    Arc::make_mut(&mut speaker[0].session).send_hold_time = Some(Duration::from_secs(9));
    far.set(peers(false, "key"), routes(&set(&[], &Route::default())));
    let route = Arc::new(Route::default());
    let many = |count: u32| -> Arc<RouteSet> {
        let prefix = |number: u32| IpNet::from(IpAddr::from((0x0a00_0000 + number).to_be_bytes()));
        Arc::new((0..count).map(|number| (prefix(number), Arc::clone(&route))).collect())
    };
    near.set(speaker.clone(), routes(&many(200_000)));
    let stuck = std::thread::spawn(move || stuck(&listener));
    let plain = PeerName::from("plain");
    let arrived = |count: usize| {
        far.status().borrow().peers.get(&plain).is_some_and(|peer| peer.routes.received.ipv4.number == count)
    };
    // While one reads nothing, the other gets all routes, and the next change.
    eventually("the other has all", || arrived(200_000)).expect("routes");
    near.set(speaker, routes(&many(100_000)));
    eventually("the other has the change", || arrived(100_000)).expect("routes");
    // By the send hold timer (RFC 9687), or by TCP for the same reason (TCP_USER_TIMEOUT).
    let closed = || {
        let status = near.status();
        let status = status.borrow();
        let session = status.peers.get(&PeerName::from("keyed")).map(|peer| &peer.session);
        session.is_some_and(|session| session.established == 1 && session.state != State::Established)
    };
    eventually("the other session ends", closed).expect("an end");
    assert_eq!(times_up(&near, "plain"), Some(1));
    stuck.join().expect("it ends with its connection");
}
