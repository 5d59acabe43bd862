//! Speakers, reflectors and nodes that are away.

use ferrolb_lab::{Carrier, Family, Lab, Options, RouteMode};

use super::pods::{
    Pings, block, edit, flush, keeps_reaching, kernel, options, reaches, reboot, remove_ipv6_internal_ips,
    set_reflector, settled, unblock,
};
use super::reports::{becomes_ready, counts_nodes_without_route, has_sessions, is_ready, output_is, says};
use crate::common::{nodes, shell, wait_for_members};

/// Number of pings in a minute, for [`keeps_reaching`].
const MINUTE: u32 = 1200;

/// Waits until a node has no path from a peer any more, not even a stale one.
#[track_caller]
fn has_no_paths_from(lab: &Lab, node: &str, peer: &str) {
    output_is(lab, node, &["bgp", "routes", "--received", peer], "has no path", |paths| !paths.contains("244"));
}

/// Waits until `node` has removed its routes to the pods of node-2.
#[track_caller]
fn takes_node_2_for_dead(lab: &Lab, node: &str) {
    let is_to_node_2 = |route: &String| route.starts_with("10.244.2.") || route.starts_with("fd00:10:244:2:");
    let are_gone = |lab: &Lab| (!kernel(lab, node).iter().any(is_to_node_2)).then_some(());
    lab.wait_for(&format!("{node} has no route to the pods of node-2"), are_gone).unwrap();
}

#[test]
fn the_pods_of_a_node_without_a_speaker_are_reached_without_any_path_of_bgp() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    has_sessions(&lab, "node-1", 2);
    let pings = Pings::start(&lab, &[(1, 2)]);

    // A reflector that comes and goes deletes the session, so the stale paths go as they do at the end of the restart time.
    lab.stop("node-2").unwrap();
    set_reflector(&lab, "node-3", true);
    output_is(&lab, "node-1", &["bgp", "summary"], "lacks node-2", |summary| !summary.contains("10.10.0.12"));
    set_reflector(&lab, "node-3", false);
    has_no_paths_from(&lab, "node-1", "10.10.0.12");
    output_is(&lab, "node-1", &["bgp", "routes", "--received", "10.10.0.13"], "reflects nothing", |paths| {
        paths.contains("10.244.3.0/24") && !paths.contains("10.244.2.0/24")
    });
    keeps_reaching(&lab, 1, 2, 20);
    pings.none_is_lost("without the paths of node-2");
    counts_nodes_without_route(&lab, "node-1", 0);
    says(&lab, "node-1", &["explain-route", "10.244.2.7"], &["via 10.10.0.12", "node-2"]);

    // A node that boots has never had such a path, and does not wait for a speaker that is no member.
    reboot(&lab, "node-1");
    reaches(&lab, "pod-1", 2);
    becomes_ready(&lab, "node-1");

    flush(&lab, "node-1");
    reaches(&lab, "pod-1", 2);
}

#[test]
fn in_a_pair_the_pods_of_a_node_without_a_speaker_are_reached_again_after_a_cut() {
    let Some(lab) = settled(Options { nodes: 2, ..options(RouteMode::Mesh) }) else { return };
    has_sessions(&lab, "node-1", 1);
    keeps_reaching(&lab, 1, 2, 20);

    lab.stop("node-2").unwrap();
    lab.cut("node-2").unwrap();
    says(&lab, "node-1", &["explain-route", "10.244.2.2"], &["does not answer"]);
    lab.uncut("node-2").unwrap();
    reaches(&lab, "pod-1", 2);

    // The node may have booted meanwhile, and then it would have no routes back.
    says(&lab, "node-1", &["status"], &["node-2", "no speaker"]);
    counts_nodes_without_route(&lab, "node-1", 1);
    lab.start("node-2").unwrap();
    counts_nodes_without_route(&lab, "node-1", 0);
}

#[test]
fn a_node_that_was_cut_off_has_its_routes_although_its_speaker_stopped_meanwhile() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    has_sessions(&lab, "node-2", 2);

    lab.cut("node-2").unwrap();
    for pod in ["10.244.1.2", "10.244.3.2"] {
        says(&lab, "node-2", &["explain-route", pod], &["via 10.10.0.1", "does not answer"]);
    }
    lab.stop("node-2").unwrap();
    lab.uncut("node-2").unwrap();
    reaches(&lab, "pod-2", 1);
    reaches(&lab, "pod-2", 3);
}

#[test]
fn a_node_without_a_speaker_is_not_dead_because_it_has_a_new_address() {
    let Some(lab) = settled(Options { family: Family::Ipv4, ..options(RouteMode::Mesh) }) else { return };
    has_sessions(&lab, "node-2", 2);
    lab.stop("node-2").unwrap();
    shell(&lab, "node-2", "sysctl -qw net.ipv4.conf.eth0.promote_secondaries=1; ip address add 10.10.0.42/16 dev eth0");
    edit(&lab, "nodes.yaml", "10.10.0.12", "10.10.0.42");
    for node in ["node-1", "node-3"] {
        says(&lab, node, &["explain-route", "10.244.2.2"], &["via 10.10.0.42"]);
    }

    shell(&lab, "node-2", "ip address del 10.10.0.12/16 dev eth0");
    // Long enough for two probes of the old address.
    let summary = shell(&lab, "pod-1", "ping -q -c 140 -i 0.05 -W 10 10.244.2.2");
    assert!(summary.contains(" 0% packet loss"), "{summary}");
}

#[test]
fn closed_ports_do_not_make_a_restart_look_like_a_dead_node() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    has_sessions(&lab, "node-2", 2);
    let pings = Pings::start(&lab, &[(1, 2), (3, 2)]);

    block(&lab, "node-2", "input", "tcp dport { 179, 10250 }");
    lab.stop("node-2").unwrap();
    wait_for_members(&lab, "node-1", 2);
    // Long enough for two probes of the machine.
    keeps_reaching(&lab, 1, 2, 140);
    unblock(&lab, "node-2");
    lab.start("node-2").unwrap();
    has_sessions(&lab, "node-2", 2);
    pings.none_is_lost("while the speaker restarted");
}

#[test]
fn a_new_speaker_is_not_ready_without_its_sessions_and_its_pods_are_still_reached() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    has_sessions(&lab, "node-2", 2);
    let pings = Pings::start(&lab, &[(1, 2), (3, 2)]);

    // Established connections go on, so only a new speaker meets the fault.
    for node in nodes(&lab) {
        block(&lab, &node, "input", "tcp dport 179 tcp flags & (syn | ack) == syn");
    }
    lab.stop("node-2").unwrap();
    lab.start("node-2").unwrap();
    lab.wait_for("the new speaker sees all members", |lab| {
        assert!(!is_ready(lab, "node-2"), "ready before it knows the members");
        lab.members("node-2").filter(|members| members.len() == 3)
    })
    .unwrap();
    for _ in 0..6 {
        keeps_reaching(&lab, 1, 2, 10);
        assert!(!is_ready(&lab, "node-2"), "ready without a session");
    }
    says(&lab, "node-2", &["status"], &["not ready", "node-1"]);
    assert!(is_ready(&lab, "node-1"), "a running speaker stays ready");

    for node in nodes(&lab) {
        unblock(&lab, &node);
    }
    becomes_ready(&lab, "node-2");
    has_sessions(&lab, "node-2", 2);
    pings.none_is_lost("without sessions");
}

#[test]
fn a_node_that_was_cut_off_has_its_routes_and_sessions_again() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    has_sessions(&lab, "node-2", 2);
    let pings = Pings::start(&lab, &[(1, 3)]);

    lab.cut("node-2").unwrap();
    for node in ["node-1", "node-3"] {
        takes_node_2_for_dead(&lab, node);
    }
    says(&lab, "node-1", &["explain-route", "10.244.2.7"], &["node-2"]);
    output_is(&lab, "node-1", &["bgp", "summary"], "has one session, and blames no BFD", |summary| {
        summary.matches("Established").count() == 1 && !summary.contains("BFD session down")
    });

    // The routes do not wait for BGP, however long its next attempt takes.
    block(&lab, "node-2", "input", "tcp dport 179");
    block(&lab, "node-2", "output", "tcp dport 179");
    lab.uncut("node-2").unwrap();
    reaches(&lab, "pod-1", 2);
    reaches(&lab, "pod-3", 2);
    unblock(&lab, "node-2");
    has_sessions(&lab, "node-1", 2);
    has_sessions(&lab, "node-3", 2);
    pings.none_is_lost("between the other nodes");
}

/// Kills the only reflector, and then restarts a speaker: no ping between the other nodes may be lost.
fn lose_the_reflector(lab: &Lab) {
    has_sessions(lab, "node-1", 2);
    let pings = Pings::start(lab, &[(2, 3)]);

    lab.kill("node-1").unwrap();
    for node in ["node-2", "node-3"] {
        has_sessions(lab, node, 0);
    }
    keeps_reaching(lab, 2, 3, 20);

    lab.stop("node-2").unwrap();
    lab.start("node-2").unwrap();
    becomes_ready(lab, "node-2");
    keeps_reaching(lab, 2, 3, 40);
    pings.none_is_lost("without a reflector");
}

#[test]
fn pods_reach_pods_when_the_last_reflector_is_dead() {
    let Some(lab) = settled(options(RouteMode::Reflector)) else { return };
    lose_the_reflector(&lab);

    reboot(&lab, "node-3");
    reaches(&lab, "pod-2", 3);
}

#[test]
fn dual_stack_pods_of_nodes_with_one_internal_ip_reach_each_other_when_the_last_reflector_is_dead() {
    let Some(lab) = settled(options(RouteMode::Reflector)) else { return };
    for node in nodes(&lab) {
        lab.stop(&node).unwrap();
        flush(&lab, &node);
    }
    remove_ipv6_internal_ips(&lab);
    for node in nodes(&lab) {
        lab.start(&node).unwrap();
    }
    lab.wait_for_members().unwrap();

    lose_the_reflector(&lab);
}

#[test]
#[ignore = "waits for minutes: make soak"]
fn pods_are_reached_after_the_restart_time_of_a_stopped_and_of_a_frozen_speaker() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    has_sessions(&lab, "node-1", 2);
    let pings = Pings::start(&lab, &[(1, 2), (1, 3), (2, 3)]);

    lab.stop("node-2").unwrap();
    lab.pause("node-3").unwrap();
    // The hold time of 90 s, and then the restart time of 120 s.
    keeps_reaching(&lab, 1, 2, 7 * MINUTE / 2);
    has_no_paths_from(&lab, "node-1", "10.10.0.12");
    has_no_paths_from(&lab, "node-1", "10.10.0.13");
    keeps_reaching(&lab, 1, 3, 20);
    pings.none_is_lost("after the restart time");
    counts_nodes_without_route(&lab, "node-1", 0);
}

#[test]
#[ignore = "waits for minutes: make soak"]
fn pods_are_reached_after_the_restart_time_of_the_only_reflector() {
    let Some(lab) = settled(options(RouteMode::Reflector)) else { return };
    has_sessions(&lab, "node-1", 2);
    let pings = Pings::start(&lab, &[(2, 1), (2, 3)]);

    // A new speaker removes the routes that no peer has advertised after 2 minutes, too.
    lab.stop("node-1").unwrap();
    lab.stop("node-3").unwrap();
    lab.start("node-3").unwrap();
    keeps_reaching(&lab, 2, 3, 5 * MINUTE / 2);
    has_no_paths_from(&lab, "node-2", "10.10.0.11");
    pings.none_is_lost("after the restart time");
}

#[test]
#[ignore = "waits for minutes: make soak"]
fn nodes_that_were_away_for_minutes_have_their_routes_and_sessions_again() {
    let Some(lab) = settled(Options { nodes: 5, ..options(RouteMode::Mesh) }) else { return };
    has_sessions(&lab, "node-1", 4);

    lab.cut("node-2").unwrap();
    lab.carrier("node-4", Carrier::Down).unwrap();
    keeps_reaching(&lab, 1, 3, 5 * MINUTE);
    lab.heal_all().unwrap();
    for pod in ["pod-1", "pod-3", "pod-5"] {
        reaches(&lab, pod, 2);
        reaches(&lab, pod, 4);
    }
    for node in nodes(&lab) {
        has_sessions(&lab, &node, 4);
    }
}
