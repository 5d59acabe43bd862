//! Paths of peers whose BFD session, link or machine has failed.

use super::*;
use crate::wire::{NextHop, encode_end_of_rib};

const RESTART: PerFamily<Retention> = {
    let stale = Retention::Stale { restart_time: Duration::from_secs(120), long_lived: Duration::ZERO };
    PerFamily { ipv4: stale, ipv6: stale }
};

fn session_with(host: u8) -> Session {
    let address = Ipv4Addr::new(10, 0, 0, host);
    let keeps_stale = PerFamily { ipv4: true, ipv6: true };
    Session { peer_router_id: address, peer_address: address.into(), keeps_stale, ..internal() }
}

/// Adds the internal peer 10.0.0.`host`, with a session that is up.
fn add_peer(rib: &mut Rib, host: u8, policy: &Policy) -> PeerId {
    let peer = rib.add(Policy { import: Import::Everything, ..policy.clone() });
    rib.established(start(), peer, session_with(host));
    peer
}

fn via(next_hop: &str) -> Attributes {
    Attributes::new(NextHop::Address(parse(next_hop)))
}

fn announce(rib: &mut Rib, peer: PeerId, prefix: &str, attributes: &Attributes) {
    let octets = Sender::new(&internal()).announces(&[(prefix, 0)], attributes);
    receive(rib, peer, &internal(), &octets).unwrap();
}

fn end_of_rib(rib: &mut Rib, peer: PeerId) {
    for family in Family::ALL {
        let mut octets = BytesMut::new();
        encode_end_of_rib(family, &mut octets);
        receive(rib, peer, &internal(), &octets).unwrap();
    }
}

/// The changes for the kernel: each prefix with its next hops.
fn kernel_changes(rib: &mut Rib) -> Vec<String> {
    let mut lines = Vec::new();
    for route in rib.changed_routes(usize::MAX) {
        let next_hops: Vec<String> = route.next_hops.iter().map(|next_hop| next_hop.address.to_string()).collect();
        lines.push(format!("{} [{}]", route.prefix, next_hops.join(" ")));
    }
    lines.sort();
    lines
}

#[test]
fn a_failed_peer_leaves_ecmp_and_is_used_where_no_other_has_a_path() {
    for failure in [PeerFailure::Bfd, PeerFailure::Carrier] {
        let mut rib = Rib::new();
        let first = add_peer(&mut rib, 2, &Policy::default());
        let second = add_peer(&mut rib, 3, &Policy::default());
        for prefix in ["192.0.2.0/24", "203.0.113.0/24"] {
            announce(&mut rib, first, prefix, &via("10.0.0.2"));
        }
        announce(&mut rib, first, "198.51.100.0/24", &Attributes { local_pref: Some(200), ..via("10.0.0.2") });
        for prefix in ["192.0.2.0/24", "198.51.100.0/24"] {
            announce(&mut rib, second, prefix, &via("10.0.0.3"));
        }
        kernel_changes(&mut rib);

        rib.set_failure(first, Some(failure));
        rib.down(start(), first, RESTART);
        assert_eq!(kernel_changes(&mut rib), ["192.0.2.0/24 [10.0.0.3]", "198.51.100.0/24 [10.0.0.3]"]);
        let path = rib.received_to(first, &parse("192.0.2.0/24")).remove(0);
        assert_eq!((path.failure, path.lost_by, path.stale), (Some(failure), Some("failed peer"), true));
        assert!(rib.best_path(&parse("203.0.113.0/24")).is_some());

        rib.set_failure(first, None);
        assert_eq!(kernel_changes(&mut rib), ["192.0.2.0/24 [10.0.0.2 10.0.0.3]", "198.51.100.0/24 [10.0.0.2]"]);
    }
}

#[test]
fn a_dead_reflector_takes_only_the_routes_through_its_own_machine_with_it() {
    // The speaker may have ended before its machine did.
    for session_ends_first in [false, true] {
        let mut rib = Rib::new();
        let reflector = add_peer(&mut rib, 2, &Policy::default());
        let reflected = |next_hop| Attributes { originator_id: Some(parse("10.0.0.3")), ..via(next_hop) };
        announce(&mut rib, reflector, "10.244.2.0/24", &via("10.0.0.2"));
        announce(&mut rib, reflector, "fd00:2::/64", &via("2001:db8::2"));
        announce(&mut rib, reflector, "10.244.3.0/24", &reflected("10.0.0.3"));
        announce(&mut rib, reflector, "fd00:3::/64", &reflected("2001:db8::3"));
        // Reflected with next-hop-self.
        announce(&mut rib, reflector, "10.244.4.0/24", &reflected("10.0.0.2"));
        announce(&mut rib, reflector, "fd00:4::/64", &reflected("2001:db8::2"));
        kernel_changes(&mut rib);

        let now = start();
        if session_ends_first {
            rib.down(now, reflector, RESTART);
        }
        rib.set_failure(reflector, Some(PeerFailure::Unreachable));
        if !session_ends_first {
            rib.down(now, reflector, RESTART);
        }
        let gone = ["10.244.2.0/24 []", "10.244.4.0/24 []", "fd00:2::/64 []", "fd00:4::/64 []"];
        assert_eq!(kernel_changes(&mut rib), gone);

        rib.handle_deadline(now + 2 * MINUTE);
        assert_eq!(kernel_changes(&mut rib), ["10.244.3.0/24 []", "fd00:3::/64 []"], "the restart time is over");
    }
}

#[test]
fn a_reflector_that_was_cut_off_sends_end_of_rib_once_all_clients_are_back() {
    let mut rib = Rib::new();
    let client = Policy { reflector_client: true, readvertise: true, ..Policy::default() };
    let clients = [2, 3].map(|host| add_peer(&mut rib, host, &client));
    for client in clients {
        end_of_rib(&mut rib, client);
    }
    for client in clients {
        rib.set_failure(client, Some(PeerFailure::Unreachable));
        rib.down(start(), client, RESTART);
    }

    let mut receiver = Receiver::new(&internal());
    rib.established(start(), clients[0], session_with(2));
    end_of_rib(&mut rib, clients[0]);
    receiver.read(&drain(&mut rib, clients[0], 4096));
    assert_eq!(receiver.ends.ipv4, 0, "the client would remove its route to the other one");

    rib.established(start(), clients[1], session_with(3));
    announce(&mut rib, clients[1], "10.244.3.0/24", &via("10.0.0.3"));
    end_of_rib(&mut rib, clients[1]);
    receiver.read(&drain(&mut rib, clients[0], 4096));
    assert_eq!((receiver.known.len(), receiver.ends.ipv4), (1, 1));
}
