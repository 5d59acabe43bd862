//! Learned routes towards other peers.

use super::*;
use crate::rib::export;
use crate::wire::{AsPath, AsSegment, ExtendedCommunity, NextHop, Role, SegmentKind};

fn path(asns: &[u32]) -> AsPath {
    if asns.is_empty() {
        return AsPath::default();
    }
    AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns: asns.to_vec() }])
}

fn learned() -> Attributes {
    Attributes {
        as_path: path(&[64_513]),
        med: Some(5),
        local_pref: Some(100),
        ..Attributes::new(NextHop::Address(parse("10.0.0.2")))
    }
}

/// Exports a route between two sessions; each comes with whether its peer is a client of this route reflector.
fn exported(
    attributes: &Attributes,
    (from, from_client): (&Session, bool),
    (to, to_client): (&Session, bool),
) -> Result<Attributes, ExportRejection> {
    let cluster_id = (from_client || to_client).then_some(to.router_id);
    let external = to.parameters.external;
    let subject = Subject { prefix: parse("198.51.100.0/24"), learned: true, external, interface: None };
    export::learned(attributes, &subject, from, to, cluster_id, &Policy::default())
}

#[test]
fn ebgp_export_sets_the_local_as_and_next_hop_and_strips_internal_attributes() {
    let (external, internal) = (session(), internal());
    let other = Session { asn: 65_000, ..session() };
    let expected =
        Attributes { as_path: path(&[65_000, 64_513]), ..Attributes::new(NextHop::Address(parse("10.0.0.1"))) };
    assert_eq!(exported(&learned(), (&external, false), (&other, false)), Ok(expected.clone()), "MED goes no further");
    let bandwidth = |kind| ExtendedCommunity([kind, 4, 0, 0, 0, 0, 0, 1]);
    let reflected = Attributes {
        originator_id: Some(parse("1.1.1.1")),
        cluster_list: vec![parse("2.2.2.2")],
        extended_communities: vec![bandwidth(0), bandwidth(0x40)],
        ..learned()
    };
    let expected = Attributes { extended_communities: vec![bandwidth(0)], ..expected };
    assert_eq!(exported(&reflected, (&internal, false), (&other, false)), Ok(expected));
}

#[test]
fn within_the_as_external_routes_are_unchanged() {
    let (external, internal) = (session(), internal());
    assert_eq!(exported(&learned(), (&external, false), (&internal, false)), Ok(learned()));
}

#[test]
fn between_internal_peers_only_a_route_reflector_advertises() {
    let internal = internal();
    let reflected = |list: &[&str]| Attributes {
        originator_id: Some(internal.peer_router_id),
        cluster_list: list.iter().map(|id| parse(id)).collect(),
        ..learned()
    };
    let known = reflected(&["9.9.9.9"]);
    for (from, to, expected) in [
        (false, false, Err(ExportRejection::Internal)),
        (true, false, Ok(reflected(&["10.0.0.1", "9.9.9.9"]))),
        (false, true, Ok(reflected(&["10.0.0.1", "9.9.9.9"]))),
        (true, true, Ok(reflected(&["10.0.0.1", "9.9.9.9"]))),
    ] {
        assert_eq!(exported(&known, (&internal, from), (&internal, to)), expected, "{from} {to}");
    }
    let first = exported(&learned(), (&internal, true), (&internal, false)).unwrap();
    assert_eq!(first, reflected(&["10.0.0.1"]), "the reflector that is the first names the originator");
}

#[test]
fn well_known_communities_and_llgr_stale_prevent_export() {
    let (external, internal) = (session(), internal());
    for (community, inside, outside) in [
        (Community::NO_ADVERTISE, Err(ExportRejection::Community), Err(ExportRejection::Community)),
        (Community::NO_EXPORT, Ok(()), Err(ExportRejection::Community)),
        (Community::NO_EXPORT_SUBCONFED, Ok(()), Err(ExportRejection::Community)),
        (Community::LLGR_STALE, Err(ExportRejection::LongLivedStale), Err(ExportRejection::LongLivedStale)),
        (Community::NO_LLGR, Ok(()), Ok(())),
        (Community(1), Ok(()), Ok(())),
    ] {
        let route = Attributes { communities: vec![community], ..learned() };
        assert_eq!(exported(&route, (&external, false), (&internal, false)).map(drop), inside, "{community:?}");
        assert_eq!(exported(&route, (&external, false), (&external, false)).map(drop), outside, "{community:?}");
    }
}

#[test]
fn only_to_customer_keeps_a_route_from_providers_and_peers() {
    let from = session();
    for (role, marked, expected) in [
        (None, Some(7), Ok(Some(7))),
        (Some(Role::Customer), Some(7), Err(ExportRejection::OnlyToCustomer)),
        (Some(Role::Peer), Some(7), Err(ExportRejection::OnlyToCustomer)),
        (Some(Role::RouteServerClient), Some(7), Err(ExportRejection::OnlyToCustomer)),
        (Some(Role::Customer), None, Ok(None)),
        (Some(Role::Peer), None, Ok(Some(64_512))),
        (Some(Role::Provider), None, Ok(Some(64_512))),
        (Some(Role::Provider), Some(7), Ok(Some(7))),
        (Some(Role::RouteServer), None, Ok(Some(64_512))),
    ] {
        let to = Session { role, ..session() };
        let route = Attributes { otc: marked, ..learned() };
        let found = exported(&route, (&from, false), (&to, false)).map(|route| route.otc);
        assert_eq!(found, expected, "{role:?} {marked:?}");
    }
}

#[test]
fn the_best_path_goes_to_all_peers_but_its_source() {
    let session = session();
    let mut rib = Rib::new();
    let policy = Policy { import: Import::Everything, ..Policy::default() };
    let [source, other] = [(); 2].map(|()| rib.add(policy.clone()));
    rib.established(start(), source, session.clone());
    let update = Sender::new(&session).announces(&[("192.0.2.0/24", 0)], &learned());
    receive(&mut rib, source, &session, &update).unwrap();
    let prefix = parse("192.0.2.0/24");
    assert_eq!(rib.export(&prefix, source), Err(ExportRejection::Source));
    assert_eq!(rib.export(&prefix, other), Err(ExportRejection::NoRoute), "its session is down");
    rib.established(start(), other, session.clone());
    assert_eq!(rib.export(&prefix, other).unwrap().as_path, path(&[64_512, 64_513]));
    assert_eq!(rib.export(&parse("192.0.3.0/24"), other), Err(ExportRejection::NoRoute));
}
