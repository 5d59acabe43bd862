//! Nodes that crash and cables that are cut.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::net::SocketAddr;
use std::time::Duration;

use ferrolb_lab::cluster::web;
use ferrolb_lab::{Flows, Traffic};

use crate::common::{Stage, WEB, say, stage};
use crate::plugin::{self, Installation};

/// Flows to each target.
pub(crate) const FLOWS: usize = 30;
/// Time in which a flow must be answered: shorter than that after which Kubernetes or a reset would help.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// Opens flows to each target, and returns the number of those that get no answer.
pub(crate) fn failures(mut flows: Flows, targets: &[SocketAddr], traffic: Traffic) -> usize {
    flows.open(targets, &[traffic; FLOWS]).unwrap();
    flows.check_within(ANSWER_WITHIN).unwrap().iter().filter(|flow| !flow.works()).count()
}

#[test]
fn the_addresses_of_a_crashed_node_move_and_its_return_loses_no_connection() {
    let Some(stage) = stage() else { return };
    crash_and_boot(&stage);
}

/// Crashes the owner of [`WEB`] with its pod, and boots it before Kubernetes notices, while the client connects.
pub(crate) fn crash_and_boot(stage: &Stage) {
    let address = stage.address(WEB);
    let first = stage.owner(address);
    stage.web_on(&stage.nodes());
    let lab = stage.cluster.lab();
    let report = lab.gap(SocketAddr::new(address, 80), |lab| lab.kill(&first)).unwrap();
    say(&format!(
        "failures after the owner's crash: {:?} ({} of {} lost)",
        report.failing_for(),
        report.failures,
        report.attempts
    ));
    let second = stage.owner_beside(address, &first);
    let identity = stage.identity(&second);
    let targets: Vec<_> = stage.addresses(WEB).into_iter().map(|address| (address, 80).into()).collect();
    assert_eq!(failures(lab.flows().unwrap(), &targets, Traffic::Idle), 0);

    let report = stage.under_load(address, |stage| {
        stage.cluster.lab().heal(&first).unwrap();
        stage.speakers_are_whole();
    });
    assert_eq!(report.failures, 0, "a return loses nothing: {report:?}");
    // A machine that boots can stall others on the same processors; a node that is declared down has lost its addresses
    // rightly.
    let last = stage.owner(address);
    if last == second || stage.identity(&second) != identity {
        return;
    }

    // The address has had its owner for less than 3 minutes, so it is rebalanced if that node owns more than its share.
    let cause = stage.cluster.wait_for("the move is in the journal", |cluster| {
        let moves = cluster.speakers(&["moves", "--node", &last]).ok()?.remove(&last)?;
        let newest = moves.as_array()?.iter().rfind(|it| it["address"] == address.to_string())?;
        Some(newest["cause"].clone())
    });
    assert_eq!(cause.unwrap(), "balance", "the return of {first} moved the address from {second} to {last}");
}

#[test]
fn a_node_that_is_cut_off_loses_its_addresses_and_has_none_twice_when_it_is_back() {
    let Some(stage) = stage() else { return };
    let address = stage.address(WEB);
    let first = stage.owner(address);
    stage.web_on(&stage.others(&first));
    let lab = stage.cluster.lab();
    let report = lab.gap(SocketAddr::new(address, 80), |lab| lab.cut(&first)).unwrap();
    say(&format!("gap when the owner is cut off: {:?}", report.longest_gap()));
    stage.owner_beside(address, &first);
    lab.uncut(&first).unwrap();
    stage.speakers_are_whole();
    stage
        .cluster
        .wait_for("exactly one node answers", |cluster| {
            let service = WEB.to_owned();
            let nodes = cluster.speaker_nodes();
            plugin::check(&Installation { nodes, service, address }, |asked| cluster.ferrolb(asked)).ok()
        })
        .unwrap();
}

#[test]
fn a_service_that_is_deleted_while_its_owner_dies_is_announced_by_no_node() {
    let Some(stage) = stage() else { return };
    stage.cluster.apply(&web("doomed", "", "")).unwrap();
    let address = stage.address("default/doomed");
    let owner = stage.owner(address);
    stage.cluster.lab().kill(&owner).unwrap();
    stage.cluster.kubectl(&["delete", "service,daemonset", "doomed", "--wait=false"]).unwrap();
    stage.no_node_answers(address);
    stage.cluster.lab().heal(&owner).unwrap();
    stage.speakers_are_whole();
    stage.no_node_answers(address);
}

#[test]
fn an_address_follows_its_pods_where_traffic_must_stay_on_the_node() {
    let Some(stage) = stage() else { return };
    let nodes = stage.nodes();
    stage.web_on(&nodes[1..2]);
    stage.cluster.apply(&web("local", "", "  externalTrafficPolicy: Local\n")).unwrap();
    let address = stage.address("default/local");
    for node in &nodes[1..] {
        stage.web_on(std::slice::from_ref(node));
        let there = |owner: &String| owner == node;
        stage
            .cluster
            .wait_for("the address is where its pod is", |cluster| cluster.lab().owner(address).ok()?.filter(there))
            .unwrap();
        let answered = |answer: &String| answer.starts_with(&format!("{node}/local-"));
        stage.cluster.wait_for("the pod there answers", |_| Some(stage.ask(address)).filter(answered)).unwrap();
    }
    // Without a ready pod, no node announces it.
    stage.cluster.kubectl(&["delete", "daemonset", "local"]).unwrap();
    stage.no_node_answers(address);
    stage.cluster.kubectl(&["delete", "service", "local"]).unwrap();
}
