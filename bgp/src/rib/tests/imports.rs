//! Import of the routes that peers advertise.

use super::*;
use crate::rib::import::apply;
use crate::wire::{AsPath, AsSegment, NextHop, Role, SegmentKind};

fn route(asns: &[u32]) -> Attributes {
    let mut attributes = Attributes::new(NextHop::Address(parse("10.0.0.2")));
    if !asns.is_empty() {
        attributes.as_path = AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns: asns.to_vec() }]);
    }
    attributes
}

/// A RIB with one peer whose session is up.
fn importing(import: Import, session: &Session, limit: Option<PrefixLimit>) -> (Rib, PeerId, Sender) {
    let mut rib = Rib::new();
    let limits = PerFamily { ipv4: limit, ipv6: None };
    let peer = rib.add(Policy { import, limits, ..Policy::default() });
    rib.established(start(), peer, session.clone());
    drain(&mut rib, peer, 65_536);
    outputs(&mut rib);
    (rib, peer, Sender::new(session))
}

#[test]
fn loops_and_foreign_paths_are_rejected_with_their_reason() {
    let (external, internal) = (session(), internal());
    let local_as = Session { asn: 65_000, ..external.clone() };
    let with = |mut attributes: Attributes, change: fn(&mut Attributes)| {
        change(&mut attributes);
        attributes
    };
    for (name, session, mut attributes, expected) in [
        ("a neighbour", &external, route(&[64_513, 1]), None),
        ("own AS at the end", &external, route(&[64_513, 1, 64_512]), Some(ImportRejection::AsLoop)),
        ("own AS behind a local AS", &local_as, route(&[64_513, 64_512]), Some(ImportRejection::AsLoop)),
        ("local AS", &local_as, route(&[64_513, 65_000]), Some(ImportRejection::AsLoop)),
        ("another first AS", &external, route(&[1, 64_513]), Some(ImportRejection::FirstAs)),
        ("no path at all", &external, route(&[]), Some(ImportRejection::FirstAs)),
        (
            "own next hop",
            &external,
            with(route(&[64_513]), |route| {
                route.next_hop = NextHop::Address(parse("10.0.0.1"));
            }),
            Some(ImportRejection::OwnNextHop),
        ),
        (
            "own IPv6 next hop",
            &external,
            with(route(&[64_513]), |route| {
                route.next_hop = NextHop::Address(parse("2001:db8::1"));
            }),
            Some(ImportRejection::OwnNextHop),
        ),
        (
            "own link-local next hop",
            &external,
            with(route(&[64_513]), |route| {
                route.next_hop = NextHop::LinkLocal { global: parse("2001:db8::9"), link_local: parse("fe80::1") };
            }),
            Some(ImportRejection::OwnNextHop),
        ),
        ("within the AS", &internal, route(&[]), None),
        ("own AS within the AS", &internal, route(&[64_512]), Some(ImportRejection::AsLoop)),
        (
            "own route reflected",
            &internal,
            with(route(&[]), |route| {
                route.originator_id = Some(parse("10.0.0.1"));
            }),
            Some(ImportRejection::OriginatorLoop),
        ),
        (
            "other route reflected",
            &internal,
            with(route(&[]), |route| {
                route.originator_id = Some(parse("10.0.0.7"));
                route.cluster_list = vec![parse("10.0.0.8")];
            }),
            None,
        ),
        (
            "own cluster",
            &internal,
            with(route(&[]), |route| {
                route.cluster_list = vec![parse("10.0.0.8"), parse("10.0.0.1")];
            }),
            Some(ImportRejection::ClusterLoop),
        ),
    ] {
        assert_eq!(apply(&mut attributes, session, &Policy::default(), &own_identifiers()), expected, "{name}");
    }
}

#[test]
fn the_rules_of_only_to_customer_hold() {
    // Local role, received OTC, and the resulting OTC or why the route is rejected (RFC 9234 section 5).
    for (role, otc, expected) in [
        (None, None, Ok(None)),
        (None, Some(7), Ok(Some(7))),
        (Some(Role::Provider), None, Ok(None)),
        (Some(Role::Provider), Some(64_513), Err(ImportRejection::RouteLeak)),
        (Some(Role::RouteServer), Some(64_513), Err(ImportRejection::RouteLeak)),
        (Some(Role::RouteServer), None, Ok(None)),
        (Some(Role::Peer), None, Ok(Some(64_513))),
        (Some(Role::Peer), Some(64_513), Ok(Some(64_513))),
        (Some(Role::Peer), Some(7), Err(ImportRejection::RouteLeak)),
        (Some(Role::Customer), None, Ok(Some(64_513))),
        (Some(Role::Customer), Some(7), Ok(Some(7))),
        (Some(Role::RouteServerClient), None, Ok(Some(64_513))),
        (Some(Role::RouteServerClient), Some(7), Ok(Some(7))),
    ] {
        let session = Session { role, ..session() };
        let mut attributes = Attributes { otc, ..route(&[64_513]) };
        let found =
            apply(&mut attributes, &session, &Policy::default(), &own_identifiers()).map_or(Ok(attributes.otc), Err);
        assert_eq!(found, expected, "{role:?} {otc:?}");
    }
    let session = Session { role: Some(Role::RouteServerClient), ..session() };
    assert_eq!(
        apply(&mut route(&[1]), &session, &Policy::default(), &own_identifiers()),
        None,
        "a route server is not in the path"
    );
}

#[test]
fn local_pref_is_set_for_external_peers_and_kept_within_the_as() {
    let imported_local_pref = |session: &Session, local_pref, communities: &[Community]| {
        let mut attributes = Attributes { local_pref, communities: communities.to_vec(), ..route(&[]) };
        if session.parameters.external {
            attributes.as_path = route(&[session.peer_asn]).as_path;
        }
        assert_eq!(apply(&mut attributes, session, &Policy::default(), &own_identifiers()), None);
        attributes.local_pref
    };
    let graceful_shutdown = [Community::GRACEFUL_SHUTDOWN];
    assert_eq!(imported_local_pref(&session(), Some(900), &[]), Some(100));
    assert_eq!(imported_local_pref(&session(), None, &graceful_shutdown), Some(0), "RFC 8326");
    assert_eq!(imported_local_pref(&internal(), Some(900), &[]), Some(900));
    assert_eq!(imported_local_pref(&internal(), None, &[]), Some(100));
    assert_eq!(imported_local_pref(&internal(), Some(0), &graceful_shutdown), Some(0));
}

#[test]
fn with_the_import_closed_prefixes_are_counted_and_nothing_is_kept() {
    let session = session();
    let (mut rib, peer, sender) = importing(Import::Nothing, &session, None);
    let announce = sender.announces(&[("192.0.2.0/24", 0), ("198.51.100.0/24", 0)], &route(&[64_513]));
    receive(&mut rib, peer, &session, &announce).unwrap();
    receive(&mut rib, peer, &session, &announce).unwrap();
    assert_eq!(rib.summary(peer).received.ipv4, PrefixCount { number: 2, more: false }, "sent twice, counted once");
    receive(&mut rib, peer, &session, &sender.withdraws(&[("192.0.2.0/24", 0), ("203.0.113.0/24", 0)])).unwrap();
    let summary = rib.summary(peer);
    assert_eq!(summary.received.ipv4, PrefixCount { number: 1, more: false });
    assert_eq!(summary.accepted.ipv4, 0);
    assert_eq!(rib.received(peer), []);
    assert_eq!(rib.best_path(&parse("198.51.100.0/24")), None);
    assert_eq!(outputs(&mut rib), []);
}

#[test]
fn opening_the_import_asks_for_a_refresh_and_closing_it_removes_the_routes() {
    let session = session();
    let (mut rib, peer, sender) = importing(Import::Nothing, &session, None);
    let announce = sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513]));
    receive(&mut rib, peer, &session, &announce).unwrap();
    let open = Policy { import: Import::Everything, ..Policy::default() };
    assert!(rib.set_policy(peer, open.clone()));
    assert!(!rib.set_policy(peer, open), "it is open already");
    receive(&mut rib, peer, &session, &announce).unwrap();
    assert_eq!(rib.best_path(&parse("192.0.2.0/24")).unwrap().peer, peer);
    assert!(!rib.set_policy(peer, Policy::default()));
    assert_eq!(rib.best_path(&parse("192.0.2.0/24")), None);
    assert_eq!(rib.summary(peer).received.ipv4.number, 1, "it is still counted");
    assert_eq!(changed(&mut rib), [parse("192.0.2.0/24")]);
}

#[test]
fn the_best_path_follows_announcements_withdrawals_and_peers_that_leave() {
    let session = session();
    let other = Session { peer_router_id: parse("10.0.0.3"), peer_address: parse("10.0.0.3"), ..session.clone() };
    let (mut rib, first, sender) = importing(Import::Everything, &session, None);
    let second = rib.add(Policy { import: Import::Everything, ..Policy::default() });
    rib.established(start(), second, other.clone());
    outputs(&mut rib);
    let prefix: IpNet = parse("192.0.2.0/24");
    let long = sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513, 1]));
    let short = sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513]));
    let best = |rib: &Rib| rib.best_path(&prefix).map(|best| best.peer);

    receive(&mut rib, first, &session, &long).unwrap();
    assert_eq!(best(&rib), Some(first));
    assert_eq!(changed(&mut rib), [prefix]);
    receive(&mut rib, second, &other, &long).unwrap();
    assert_eq!((best(&rib), outputs(&mut rib)), (Some(first), vec![]), "the lower identifier, and no change");
    receive(&mut rib, second, &other, &short).unwrap();
    assert_eq!((best(&rib), changed(&mut rib)), (Some(second), vec![prefix]));
    assert!(rib.received(second)[0].best && !rib.received(first)[0].best);
    receive(&mut rib, second, &other, &sender.withdraws(&[("192.0.2.0/24", 0)])).unwrap();
    assert_eq!((best(&rib), changed(&mut rib)), (Some(first), vec![prefix]));
    rib.down(start(), first, PerFamily::default());
    assert_eq!((best(&rib), changed(&mut rib)), (None, vec![prefix]));
    receive(&mut rib, second, &other, &short).unwrap();
    rib.remove(second);
    assert_eq!(best(&rib), None);
}

#[test]
fn a_path_with_an_unresolvable_next_hop_is_the_last_choice() {
    let mut session = session();
    session.parameters.add_path.ipv4.receive = true;
    let (mut rib, peer, sender) = importing(Import::Everything, &session, None);
    let short = Attributes { next_hop: NextHop::Address(parse("203.0.113.1")), ..route(&[64_513]) };
    for (id, route) in [(1, short), (2, route(&[64_513, 1]))] {
        receive(&mut rib, peer, &session, &sender.announces(&[("192.0.2.0/24", id)], &route)).unwrap();
    }
    let prefix = parse("192.0.2.0/24");
    let paths =
        |rib: &Rib| rib.received_to(peer, &prefix).iter().map(|path| (path.best, path.lost_by)).collect::<Vec<_>>();
    assert!(rib.set_unresolvable([parse("203.0.113.1")].into()));
    assert_eq!(paths(&rib), [(false, Some("unresolvable next hop")), (true, None)]);
    assert!(rib.set_unresolvable([].into()));
    assert_eq!(paths(&rib), [(true, None), (false, Some("AS_PATH length"))]);
}

#[test]
fn a_rejected_route_is_seen_but_not_chosen() {
    let session = session();
    let (mut rib, peer, sender) = importing(Import::Everything, &session, None);
    let announce = sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513, 64_512]));
    receive(&mut rib, peer, &session, &announce).unwrap();
    assert_eq!(rib.received(peer)[0].rejected, Some(ImportRejection::AsLoop));
    let summary = rib.summary(peer);
    assert_eq!((summary.received.ipv4.number, summary.accepted.ipv4), (1, 0));
    assert_eq!(rib.best_path(&parse("192.0.2.0/24")), None);
}

#[test]
fn a_best_path_that_becomes_a_loop_is_replaced() {
    let session = session();
    let (mut rib, peer, sender) = importing(Import::Everything, &session, None);
    receive(&mut rib, peer, &session, &sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513]))).unwrap();
    assert!(rib.best_path(&parse("192.0.2.0/24")).is_some());
    receive(&mut rib, peer, &session, &sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513, 64_512]))).unwrap();
    assert_eq!(rib.best_path(&parse("192.0.2.0/24")), None);
}

#[test]
fn several_paths_of_a_prefix_are_kept_apart_by_their_identifiers() {
    let mut session = session();
    session.parameters.add_path.ipv4.receive = true;
    let (mut rib, peer, sender) = importing(Import::Everything, &session, None);
    receive(&mut rib, peer, &session, &sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513, 1]))).unwrap();
    receive(&mut rib, peer, &session, &sender.announces(&[("192.0.2.0/24", u32::MAX)], &route(&[64_513]))).unwrap();
    assert_eq!(rib.best_path(&parse("192.0.2.0/24")).unwrap().path_id, u32::MAX);
    assert_eq!(rib.summary(peer).received.ipv4.number, 2);
    receive(&mut rib, peer, &session, &sender.withdraws(&[("192.0.2.0/24", u32::MAX)])).unwrap();
    assert_eq!(rib.best_path(&parse("192.0.2.0/24")).unwrap().path_id, 0);
}

#[test]
fn a_limit_warns_once_each_time_and_then_closes_the_session() {
    let limit = PrefixLimit { max: 4, warning: 75, close: true };
    for import in [Import::Nothing, Import::Everything] {
        let session = session();
        let (mut rib, peer, sender) = importing(import.clone(), &session, Some(limit));
        let announce = |rib: &mut Rib, prefix: &str| {
            let octets = sender.announces(&[(prefix, 0)], &route(&[64_513]));
            receive(rib, peer, &session, &octets).map(|warnings| warnings.ipv4)
        };
        assert_eq!(announce(&mut rib, "192.0.2.1/32"), Ok(false));
        assert_eq!(announce(&mut rib, "192.0.2.2/32"), Ok(false));
        assert_eq!(announce(&mut rib, "192.0.2.3/32"), Ok(true), "three of four are 75 %");
        assert_eq!(announce(&mut rib, "192.0.2.4/32"), Ok(false), "once");
        assert_eq!(announce(&mut rib, "192.0.2.4/32"), Ok(false), "the same again is no more");
        for host in [3, 4] {
            let octets = sender.withdraws(&[(&format!("192.0.2.{host}/32"), 0)]);
            receive(&mut rib, peer, &session, &octets).unwrap();
        }
        assert_eq!(announce(&mut rib, "192.0.2.3/32"), Ok(true), "it was below in between");
        assert_eq!(announce(&mut rib, "192.0.2.4/32"), Ok(false));
        assert_eq!(announce(&mut rib, "192.0.2.5/32"), Err(TooManyPrefixes { family: Family::Ipv4, max: 4 }));
        rib.down(start(), peer, PerFamily::default());
        assert_eq!(rib.summary(peer).received.ipv4.number, 0, "{import:?}");
    }
}

#[test]
fn a_limit_that_closes_nothing_only_warns() {
    let session = session();
    let limit = PrefixLimit { max: 2, warning: 50, close: false };
    let (mut rib, peer, sender) = importing(Import::Everything, &session, Some(limit));
    let warned = [1, 2, 3, 4].map(|host| {
        let announce = sender.announces(&[(&format!("192.0.2.{host}/32"), 0)], &route(&[64_513]));
        receive(&mut rib, peer, &session, &announce).unwrap().ipv4
    });
    assert_eq!(warned, [true, false, true, false], "at half, and when it is passed");
    assert_eq!(rib.summary(peer).received.ipv4.number, 4);
}

#[test]
fn counting_with_the_import_closed_is_bounded() {
    let session = session();
    let (mut rib, peer, sender) = importing(Import::Nothing, &session, None);
    for block in 0..60 {
        let prefixes = (0..200).map(|host| (format!("10.{block}.{host}.0/24"), 0)).collect::<Vec<_>>();
        let prefixes = prefixes.iter().map(|(prefix, path_id)| (prefix.as_str(), *path_id)).collect::<Vec<_>>();
        receive(&mut rib, peer, &session, &sender.announces(&prefixes, &route(&[64_513]))).unwrap();
    }
    assert_eq!(rib.summary(peer).received.ipv4, PrefixCount { number: 10_000, more: true });
}

#[test]
fn updates_of_a_peer_that_is_down_or_unknown_are_ignored() {
    let session = session();
    let (mut rib, peer, sender) = importing(Import::Everything, &session, None);
    let announce = sender.announces(&[("192.0.2.0/24", 0)], &route(&[64_513]));
    rib.down(start(), peer, PerFamily::default());
    assert_eq!(receive(&mut rib, peer, &session, &announce), Ok(PerFamily::default()));
    rib.remove(peer);
    assert_eq!(receive(&mut rib, peer, &session, &announce), Ok(PerFamily::default()));
    assert_eq!(rib.summary(peer), Summary::default());
}

#[test]
fn a_policy_of_prefixes_keeps_other_routes_out_of_use_until_it_allows_them() {
    let session = session();
    let within = |prefixes: &[&str]| Import::Within(prefixes.iter().map(|prefix| parse(prefix)).collect());
    let (mut rib, peer, sender) = importing(within(&["10.244.1.0/24"]), &session, None);
    let all = ["10.244.1.0/24", "10.244.1.128/25", "10.244.0.0/16", "0.0.0.0/0"];
    receive(&mut rib, peer, &session, &sender.announces(&all.map(|prefix| (prefix, 0)), &route(&[64_513]))).unwrap();
    let used = |rib: &Rib| all.map(|prefix| rib.best_path(&parse(prefix)).is_some());
    assert_eq!(used(&rib), [true, true, false, false]);
    assert_eq!((rib.summary(peer).received.ipv4.number, rib.summary(peer).accepted.ipv4), (4, 2));
    let rejected = rib.received(peer).iter().filter(|route| route.rejected == Some(ImportRejection::Policy)).count();
    assert_eq!(rejected, 2);
    changed(&mut rib);
    // The routes are known, so the peer need not send them again.
    let policy = Policy { import: within(&["10.244.0.0/16"]), ..Policy::default() };
    assert!(!rib.set_policy(peer, policy));
    assert_eq!((used(&rib), changed(&mut rib)), ([true, true, true, false], vec![parse("10.244.0.0/16")]));
    assert_eq!(rib.summary(peer).accepted.ipv4, 3);
}

/// The policy towards a route reflector, from the prefixes and addresses of each node.
fn owned(nodes: &[(&[&str], &[&str])]) -> Import {
    let mut owned = OwnedPrefixes::default();
    for (prefixes, addresses) in nodes {
        let prefixes: Vec<IpNet> = prefixes.iter().map(|prefix| parse(prefix)).collect();
        let addresses: Vec<IpAddr> = addresses.iter().map(|address| parse(address)).collect();
        owned.add(&prefixes, &addresses);
    }
    Import::Owned(Arc::new(owned))
}

#[test]
fn a_reflector_cannot_redirect_the_prefix_of_another_node() {
    use ImportRejection::{NoOwner, NotViaOwner};
    let import = owned(&[
        (&["10.244.2.0/24", "fd00:2::/64"], &["10.0.0.2", "2001:db8::2"]),
        (&["10.244.3.0/24", "fd00:3::/64"], &["10.0.0.3", "2001:db8::3"]),
        (&["10.244.4.0/24", "fd00:4::/64"], &["10.0.0.4"]),
        (&["10.244.5.0/24"], &["2001:db8::5"]),
        (&[], &["2001:db8::6"]),
    ]);
    let mut session = internal();
    session.parameters.extended_next_hop.ipv4 = true;
    let (mut rib, peer, sender) = importing(import, &session, None);

    for (prefix, next_hop, expected) in [
        ("10.244.3.0/24", "10.0.0.3", None),
        ("10.244.3.0/24", "2001:db8::3", None),
        ("fd00:3::/64", "2001:db8::3", None),
        ("10.244.3.0/24", "10.0.0.2", Some(NotViaOwner)),
        ("10.244.3.0/24", "10.0.0.99", Some(NotViaOwner)),
        ("10.244.3.0/24", "2001:db8::99", Some(NotViaOwner)),
        ("fd00:3::/64", "2001:db8::2", Some(NotViaOwner)),
        ("10.244.3.0/25", "10.0.0.3", Some(NoOwner)),
        ("10.244.2.0/23", "10.0.0.2", Some(NoOwner)),
        ("0.0.0.0/0", "10.0.0.2", Some(NoOwner)),
        // The owner has no known address in the family of the prefix.
        ("fd00:4::/64", "2001:db8::99", None),
        ("fd00:4::/64", "2001:db8::2", Some(NotViaOwner)),
        ("fd00:4::/64", "2001:db8::6", Some(NotViaOwner)),
        ("10.244.5.0/24", "2001:db8::5", None),
        ("10.244.5.0/24", "10.0.0.99", None),
        ("10.244.5.0/24", "10.0.0.2", Some(NotViaOwner)),
    ] {
        let attributes = Attributes::new(NextHop::Address(parse(next_hop)));
        receive(&mut rib, peer, &session, &sender.announces(&[(prefix, 0)], &attributes)).unwrap();
        assert_eq!(rib.received_to(peer, &parse(prefix))[0].rejected, expected, "{prefix} via {next_hop}");
        assert_eq!(rib.best_path(&parse(prefix)).is_some(), expected.is_none(), "{prefix} via {next_hop}");
    }
}

#[test]
fn a_reflected_route_is_checked_again_when_its_owner_changes() {
    let session = internal();
    let prefix = "10.244.3.0/24";
    let (mut rib, peer, sender) = importing(owned(&[]), &session, None);
    let attributes = Attributes::new(NextHop::Address(parse("10.0.0.3")));
    receive(&mut rib, peer, &session, &sender.announces(&[(prefix, 0)], &attributes)).unwrap();

    for (address, accepted) in [("10.0.0.3", true), ("10.0.0.4", false), ("10.0.0.3", true)] {
        let policy = Policy { import: owned(&[(&[prefix], &[address])]), ..Policy::default() };
        assert!(!rib.set_policy(peer, policy), "the route is known, so no refresh is needed");
        assert_eq!(rib.best_path(&parse(prefix)).is_some(), accepted, "owner at {address}");
    }
}

#[test]
fn learned_routes_have_the_weighted_next_hops_of_all_equal_cost_paths() {
    let (mut rib, prefix) = (Rib::new(), "192.0.2.0/24");
    let mut peers = Vec::new();
    for number in 2..5_u8 {
        let session =
            Session { peer_router_id: [10, 0, 0, number].into(), peer_address: [10, 0, 0, number].into(), ..session() };
        let peer = rib.add(Policy { import: Import::Everything, ..Policy::default() });
        rib.established(start(), peer, session.clone());
        peers.push((peer, session, number));
    }
    let announce = |rib: &mut Rib, index: usize, megabits: Option<u16>, asns: &[u32]| {
        let (peer, session, number) = &peers[index];
        let bandwidth = megabits.map(|megabits| RouteBandwidth { megabits, transitive: true }.community(64_513));
        let attributes = Attributes {
            next_hop: NextHop::Address([10, 0, 0, *number].into()),
            extended_communities: bandwidth.into_iter().collect(),
            ..route(asns)
        };
        receive(rib, *peer, session, &Sender::new(session).announces(&[(prefix, 0)], &attributes)).unwrap();
        let routes = rib.changed_routes(10);
        let [LearnedRoute { next_hops, .. }] = &*routes else { panic!("{routes:?}") };
        next_hops.iter().map(|next_hop| (next_hop.address.to_string(), next_hop.weight)).collect::<Vec<_>>()
    };
    let hop = |last: u8, weight: u16| (format!("10.0.0.{last}"), weight);
    assert_eq!(announce(&mut rib, 0, Some(1), &[64_513]), [hop(2, 1)]);
    assert_eq!(announce(&mut rib, 1, Some(4), &[64_513]), [hop(2, 64), hop(3, 256)]);
    assert_eq!(announce(&mut rib, 2, None, &[64_513]), [hop(2, 1), hop(3, 1), hop(4, 1)], "one has no bandwidth");
    assert_eq!(announce(&mut rib, 2, None, &[64_513, 7]), [hop(2, 64), hop(3, 256)], "a longer path is not as good");
    rib.down(start(), peers[1].0, PerFamily::default());
    rib.down(start(), peers[0].0, PerFamily::default());
    let routes = rib.changed_routes(10);
    assert_eq!(routes.len(), 1, "a prefix that changed twice comes once");
    assert_eq!(routes[0].next_hops.len(), 1);
    rib.remove(peers[2].0);
    assert_eq!(rib.changed_routes(10), [LearnedRoute { prefix: parse(prefix), next_hops: Vec::new(), local_pref: 0 }]);
    assert!(!rib.has_changed_routes());
}

#[test]
fn the_routes_of_a_lost_peer_are_removed_in_batches() {
    let count = 25_000;
    let local = Ipv4Addr::new(10, 0, 0, 2);
    let addresses = LocalAddresses { local: local.into(), ipv4: Some(local), ..session().addresses };
    let (mut remote_rib, from, _) = with_peer(&Session { asn: 64_513, peer_asn: 64_512, addresses, ..session() });
    remote_rib.set_routes(from, hosts(count, &plain()));
    let octets = drain(&mut remote_rib, from, usize::MAX);
    let mut rib = Rib::new();
    let peer = rib.add(Policy { import: Import::Everything, ..Policy::default() });
    rib.established(start(), peer, session());
    let mut rest = &octets[..];
    while let Some((Message::Update(update), length)) = decode(rest, &session().parameters).unwrap() {
        rib.receive(peer, &update).unwrap();
        rest = &rest[length..];
    }
    let used =
        |rib: &mut Rib| rib.changed_routes(usize::MAX).iter().filter(|route| !route.next_hops.is_empty()).count();
    assert_eq!((used(&mut rib), rib.is_selecting()), (25_000, false));
    rib.down(start(), peer, PerFamily::default());
    let mut steps = 0;
    while rib.is_selecting() {
        rib.select_next();
        steps += 1;
    }
    assert_eq!((steps, rib.changed_routes(usize::MAX).len(), used(&mut rib)), (3, 25_000, 0));
    assert_eq!((rib.summary(peer).received.ipv4.number, rib.received(peer).len()), (0, 0));
}

/// The BGP Identifier of [`session`].
fn own_identifiers() -> BTreeSet<Ipv4Addr> {
    [session().router_id].into()
}

#[test]
fn a_route_that_comes_back_by_another_session_is_a_loop_whatever_identifier_that_one_has() {
    let (mut rib, peer, sender) = importing(Import::Everything, &internal(), None);
    let second = rib.add(Policy { import: Import::Everything, ..Policy::default() });
    let other = Ipv4Addr::new(10, 0, 0, 9);
    rib.established(start(), second, Session { router_id: other, ..internal() });
    let attributes = Attributes { originator_id: Some(other), ..route(&[]) };
    receive(&mut rib, peer, &internal(), &sender.announces(&[("198.51.100.0/24", 0)], &attributes)).unwrap();
    assert_eq!(rib.received(peer)[0].rejected, Some(ImportRejection::OriginatorLoop));
}
