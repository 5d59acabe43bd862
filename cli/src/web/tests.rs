//! The merging of answers, and URLs.

use std::time::{Duration, Instant};

use ferrolb_source::Protocol;
use ferrolb_speaker::admin::{AddressStatus, Details, Fault, FaultCode, Member, Overview, Status};
use jiff::Timestamp;
use proptest::prelude::*;

use super::link::Link;
use super::model::{Health, Model};
use super::now;
use super::page::Page;
use super::state::{SpeakerState, State};
use crate::api_server::block_on;
use crate::bundle::SavedBundle;
use crate::speakers::ExecError;

fn state(nodes: &[&str]) -> State {
    State { nodes: nodes.iter().map(|&node| (node.to_owned(), SpeakerState::default())).collect(), ..State::default() }
}

/// Records the answer of a speaker that sees an owner, and no gossip from some nodes.
fn answer(state: &mut State, now: Instant, node: &str, (owner, epoch): (&str, u64), missing: &[&str]) {
    let faults = missing.iter().map(|node| Fault::new(FaultCode::NoSpeaker, "Node", node, "no gossip")).collect();
    let address = AddressStatus {
        service: "default/web".to_owned(),
        address: [192, 0, 2, 1].into(),
        protocol: Protocol::Layer2,
        announce: node == owner,
        reason: String::new(),
        owner: Some(owner.to_owned()),
        since: None,
        epoch: Some(epoch),
        impairment: None,
    };
    let status = Status { ready: true, faults: Some(faults), ..Status::default() };
    let details = Some(Details { addresses: vec![address], moves: Vec::new() });
    state.record(now, node, true, Ok(Overview { status, details, ..Overview::default() }));
}

fn shown(state: &State, now: Instant) -> (Health, String, Vec<FaultCode>) {
    let model = Model::new(state, true, now, Timestamp::UNIX_EPOCH);
    (
        model.addresses[0].health,
        model.addresses[0].owners.join(" "),
        model.faults.iter().map(|each| each.fault.code).collect(),
    )
}

#[test]
fn answers_of_different_moments_show_no_false_fault_and_a_partition_shows_both_owners() {
    let now = now();
    let mut state = state(&["a", "b"]);
    answer(&mut state, now, "a", ("a", 1), &[]);
    answer(&mut state, now, "b", ("b", 2), &[]);
    assert_eq!(shown(&state, now), (Health::Up, "b".to_owned(), vec![]));

    answer(&mut state, now, "b", ("b", 2), &["a"]);
    assert_eq!(shown(&state, now), (Health::Up, "b".to_owned(), vec![FaultCode::NoAnswer]));

    answer(&mut state, now, "a", ("a", 1), &["b"]);
    answer(&mut state, now, "b", ("b", 2), &["a"]);
    assert_eq!(shown(&state, now), (Health::Degraded, "a b".to_owned(), vec![FaultCode::GossipBlocked; 2]));
}

#[test]
fn an_address_with_a_stale_route_is_degraded() {
    let now = now();
    let mut state = state(&["a"]);
    answer(&mut state, now, "a", ("a", 1), &[]);
    let fault = Fault::new(FaultCode::StaleRoute, "Service", "default/web", "stale");
    state.nodes.get_mut("a").unwrap().overview.status.faults =
        Some(vec![Fault { address: Some([192, 0, 2, 1].into()), ..fault }]);
    assert_eq!(shown(&state, now), (Health::Degraded, "a".to_owned(), vec![FaultCode::StaleRoute]));
}

#[test]
fn the_address_of_an_owner_that_does_not_answer_is_unknown_and_the_next_node_lists_all() {
    let now = now();
    let mut state = state(&["a", "b", "c"]);
    for node in ["a", "b", "c"] {
        answer(&mut state, now, node, ("a", 1), &[]);
    }
    state.nodes.get_mut("a").unwrap().asked = Some(now);
    assert_eq!((shown(&state, now).0, state.lists_all(now, "c")), (Health::Up, false));

    let later = now + Duration::from_secs(3);
    assert_eq!(shown(&state, later), (Health::Unknown, "a".to_owned(), vec![FaultCode::NoAnswer]));
    assert!(state.lists_all(later, "c"));
}

#[test]
fn an_address_stays_on_the_page_when_all_nodes_that_list_it_fail_at_once() {
    let now = now();
    let mut state = state(&["a", "b"]);
    answer(&mut state, now, "a", ("a", 1), &[]);
    let status = Status { ready: true, faults: Some(Vec::new()), ..Status::default() };
    state.record(now, "b", false, Ok(Overview { status, details: Some(Details::default()), ..Overview::default() }));
    state.record(now, "a", true, Err(ExecError::Failed("gone".to_owned())));
    assert_eq!(shown(&state, now), (Health::Unknown, "a".to_owned(), vec![FaultCode::NoAnswer]));
}

#[test]
fn only_the_answers_of_all_members_show_that_the_cluster_has_no_fault() {
    let now = now();
    let headline = |nodes: &[&str], is_whole| {
        let mut state = state(nodes);
        for node in nodes {
            let members = ["a", "b"].map(|name| Member { name: name.to_owned(), ..Member::default() }).into();
            let status = Status { members, ..Status::default() };
            state.record(now, node, false, Ok(Overview { status, ..Overview::default() }));
        }
        Model::new(&state, is_whole, now, Timestamp::UNIX_EPOCH).coverage.no_faults()
    };
    assert_eq!(headline(&["a", "b"], true), "No faults.");
    assert_eq!(headline(&["a", "b"], false), "No faults on a, b.");
    for is_whole in [true, false] {
        assert_eq!(headline(&["a"], is_whole), "No faults on a; 1 node was not asked.");
    }
}

#[test]
fn nodes_are_sorted_by_the_numbers_in_their_names() {
    let state = state(&["node-10", "node-2", "edge"]);
    let model = Model::new(&state, true, now(), Timestamp::UNIX_EPOCH);
    assert_eq!(model.nodes.iter().map(|node| node.name).collect::<Vec<_>>(), ["edge", "node-2", "node-10"]);
}

proptest! {
    #[test]
    fn fuzz_any_name_survives_its_url(node in any::<String>(), peer in any::<String>(), id: u64, address: std::net::IpAddr) {
        let session = Page::Session { node: node.clone(), peer: peer.clone(), filter: peer.clone() };
        for page in [session, Page::Service(peer), Page::Move { node, id, address }] {
            let uri: http::Uri = page.to_string().parse().unwrap();
            prop_assert_eq!(Page::parse(uri.path(), uri.query().unwrap()), Some(page));
        }
    }

    #[test]
    fn fuzz_a_node_whose_last_request_failed_never_looks_healthy(steps in prop::collection::vec((0..3_usize, 0..4_usize, 0..2_usize), 1..30)) {
        const NODES: [&str; 3] = ["a", "b", "c"];
        let now = now();
        let mut state = state(&NODES);
        let mut failed = [true; 3];
        for (epoch, (node, owner, missing)) in (1..).zip(steps) {
            failed[node] = owner == NODES.len();
            match NODES.get(owner) {
                Some(owner) => answer(&mut state, now, NODES[node], (owner, epoch), &NODES[..missing]),
                None => state.record(now, NODES[node], true, Err(ExecError::Failed("gone".to_owned()))),
            }

            let model = Model::new(&state, true, now, Timestamp::UNIX_EPOCH);
            for (name, _) in NODES.into_iter().zip(failed).filter(|(_, failed)| *failed) {
                prop_assert_ne!(model.node(name).unwrap().health, Health::Up);
                prop_assert!(model.faults.iter().any(|each| each.fault.name_of("Node") == Some(name)));
                prop_assert!(model.addresses.iter().all(|it| it.health != Health::Up || it.owners != [name]));
            }
        }
    }
}

#[test]
fn a_damaged_file_of_a_bundle_is_a_fault_that_names_the_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut archive = tar::Builder::new(file.as_file());
    for (name, text) in [
        ("speakers/a/status.yaml", "{node: a, ready: true, faults: []}"),
        ("speakers/a/moves.yaml", "a word"),
        ("checks.yaml", "faults: ["),
    ] {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, format!("support/{name}"), text.as_bytes()).unwrap();
    }
    archive.finish().unwrap();

    let bundle = SavedBundle::open(file.path()).unwrap();
    let mut faults = bundle.checks().faults;
    let link = Link::Bundle { bundle: bundle.into(), folder: "a".to_owned() };
    let overview = block_on(async { Ok(link.overview(String::new(), true, Duration::from_secs(60)).await.unwrap()) });
    faults.extend(overview.unwrap().status.faults.unwrap());

    let files: Vec<_> = faults.iter().filter_map(|fault| fault.message.split(':').next()).collect();
    assert_eq!(files, ["checks.yaml", "speakers/a/moves.yaml"]);
}
