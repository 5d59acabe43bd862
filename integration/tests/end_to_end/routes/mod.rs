//! Pods reach pods of other nodes by routes that speakers distribute and install, and no other program.

mod configuration;
mod next_hops;
mod node_objects;
mod outages;
mod pods;
mod reports;
mod trust;

use ferrolb_lab::{Family, Lab, Options, Ping, RouteMode, Router};

use self::configuration::SECRET;
use self::pods::{edit, flush, has_bird, kernel, pods, remove_ipv6_internal_ips};
pub(crate) use self::pods::{reaches, reaches_address};
use self::reports::{has_sessions, says};
use crate::common::{ferrolb, kill_process, lab_with, run};

fn lab(routes: RouteMode) -> Option<Lab> {
    lab_with(Options { family: Family::Dual, routes: Some(routes), ..Options::default() }).map(|(lab, _)| lab)
}

#[test]
fn pods_reach_pods_while_speakers_die_and_are_updated_and_a_dead_nodes_routes_go() {
    let Some(lab) = lab(RouteMode::Mesh) else { return };
    for (from, number) in [("pod-1", 2), ("pod-1", 3), ("pod-2", 3)] {
        reaches(&lab, from, number);
    }
    assert_eq!(kernel(&lab, "node-1").len(), 6, "two of each node: {:?}", kernel(&lab, "node-1"));
    says(
        &lab,
        "node-1",
        &["explain-route", "10.244.2.7"],
        &["10.244.2.0/24: via 10.10.0.12 dev eth0, advertised by node-2"],
    );
    // The routes from the Node objects are there before the sessions.
    for node in ["node-1", "node-2", "node-3"] {
        has_sessions(&lab, node, 2);
    }

    let pings: Vec<Ping> = [("pod-1", &pods(2)[0]), ("pod-1", &pods(3)[1]), ("pod-2", &pods(3)[0])]
        .map(|(from, to)| lab.ping(from, to, &[]).unwrap())
        .into();
    kill_process(&lab, "speaker-node-2");
    lab.wait_for("the lab saw it end", |lab| lab.start("node-2").ok()).unwrap();
    reaches(&lab, "pod-1", 2);
    assert_eq!(lab.stop("node-3").unwrap().code, Some(0));
    assert_eq!(kernel(&lab, "node-3").len(), 6, "the routes stay without a speaker");
    lab.start("node-3").unwrap();
    for node in ["node-1", "node-2", "node-3"] {
        has_sessions(&lab, node, 2);
    }
    for ping in pings {
        let packets = ping.finish().unwrap();
        assert!(packets.sent > 0 && packets.lost == 0, "{packets:?}");
    }

    let between_others = lab.ping("pod-1", &pods(3)[0], &[]).unwrap();
    lab.kill("node-2").unwrap();
    let gone = |lab: &Lab| {
        (!kernel(lab, "node-1").iter().any(|route| route.contains("244.2") || route.contains("244:2"))).then_some(())
    };
    lab.wait_for("the routes to the dead node's pods are gone", gone).unwrap();
    lab.heal("node-2").unwrap();
    reaches(&lab, "pod-1", 2);
    assert_eq!(between_others.finish().unwrap().lost, 0, "between two other nodes");

    // An orderly shutdown: the speaker ends first, so its routes are stale when the machine goes.
    reaches(&lab, "pod-1", 3);
    lab.stop("node-3").unwrap();
    lab.kill("node-3").unwrap();
    let gone = |lab: &Lab| (kernel(lab, "node-1").len() == 4).then_some(());
    lab.wait_for("the stale routes of the node are gone, long before the restart time is over", gone).unwrap();
}

#[test]
fn nodes_on_one_link_reach_each_others_pods_without_bgp_and_all_routes_go_when_it_is_turned_off() {
    let Some(lab) = lab(RouteMode::HostGw) else { return };
    reaches(&lab, "pod-1", 2);
    reaches(&lab, "pod-3", 1);
    assert!(ferrolb(&lab, "node-1", &["bgp", "summary"]).unwrap().contains("No BGP peer is configured"));
    // A route of another program is left alone.
    run(&lab, "node-1", &["ip", "route", "add", "10.99.0.0/24", "via", "10.10.0.12"]);
    run(&lab, "node-1", &["ip", "route", "add", "10.244.2.0/24", "via", "10.10.0.13", "proto", "static"]);
    let in_the_way = "overridden by 10.244.2.0/24 via 10.10.0.13 dev eth0 proto static metric 0";
    for command in [["bgp", "fib"], ["explain-route", "10.244.2.7"]] {
        let text = ferrolb(&lab, "node-1", &command).unwrap();
        assert_eq!(text.matches(in_the_way).count(), 1, "{text}");
    }
    let explanation = ferrolb(&lab, "node-1", &["explain-route", "10.99.0.1"]).unwrap();
    assert!(explanation.contains("the kernel uses 10.99.0.0/24 via 10.10.0.12 dev eth0"), "{explanation}");
    let values = lab.read("values.yaml").unwrap().unwrap();
    assert!(values.contains("enabled: true"), "{values}");
    lab.apply("values.yaml", &values.replacen("enabled: true", "enabled: false", 1)).unwrap();
    lab.wait_for("all routes are gone", |lab| kernel(lab, "node-1").is_empty().then_some(())).unwrap();
    assert!(run(&lab, "node-1", &["ip", "route"]).1.contains("10.99.0.0/24 via 10.10.0.12"));
}

#[test]
fn a_route_reflector_is_the_only_peer_of_the_other_nodes() {
    let Some(lab) = lab(RouteMode::Reflector) else { return };
    reaches(&lab, "pod-2", 3);
    reaches(&lab, "pod-1", 3);
    has_sessions(&lab, "node-1", 2);
    has_sessions(&lab, "node-2", 1);
    says(
        &lab,
        "node-2",
        &["explain-route", "10.244.3.2"],
        &["10.244.3.0/24: via 10.10.0.13 dev eth0, advertised by node-1"],
    );

    let ping = lab.ping("pod-2", &pods(3)[0], &[]).unwrap();
    kill_process(&lab, "speaker-node-1");
    lab.wait_for("the lab saw it end", |lab| lab.start("node-1").ok()).unwrap();
    for node in ["node-2", "node-3"] {
        let is_fresh = |lab: &Lab| {
            let routes = ferrolb(lab, node, &["bgp", "routes", "--received", "10.10.0.11"]).ok()?;
            (routes.matches("best").count() == 4 && !routes.contains("stale")).then_some(())
        };
        lab.wait_for("the reflector has advertised all routes again", is_fresh).unwrap();
    }
    assert_eq!(ping.finish().unwrap().lost, 0, "while the reflector restarted");
}

#[test]
fn a_router_reaches_the_pods_of_every_node_on_request_and_its_graceful_shutdown_leaves_the_kernels_routes() {
    if !has_bird() {
        return;
    }
    let options = Options { routers: vec![Router::Bird], routes: Some(RouteMode::Mesh), ..Options::default() };
    let Some((lab, _)) = lab_with(options) else { return };
    has_sessions(&lab, "node-1", 3);
    assert_eq!(run(&lab, "tor-1", &["ip", "route", "show", "root", "10.244.0.0/16"]).1, "", "it has not asked");

    let request =
        "{apiVersion: ferrolb.io/v1alpha1, kind: BGPPeerOptions, metadata: {name: pods, namespace: ferrolb-system},
        spec: {peers: [peer1], advertisePodNetworks: true}}";
    lab.apply("options.yaml", request).unwrap();
    for number in 1..=3 {
        let (network, node) = (format!("10.244.{number}.0/24"), format!("10.10.0.1{number}"));
        lab.wait_for(&format!("the router has {network}"), |lab| {
            run(lab, "tor-1", &["ip", "route", "show", &network]).1.contains(&format!("via {node}")).then_some(())
        })
        .unwrap();
        reaches_address(&lab, "tor-1", &pods(number)[0]);
    }
    let all = |lab: &Lab| Some(kernel(lab, "node-3")).filter(|routes| routes.len() == 3);
    let before = lab.wait_for("node-3 has all routes", all).unwrap();
    assert_eq!(lab.stop("node-3").unwrap().code, Some(0));
    assert_eq!(kernel(&lab, "node-3"), before);
}

#[test]
fn a_speaker_that_ends_with_an_error_leaves_the_kernels_routes() {
    let Some(lab) = lab(RouteMode::Mesh) else { return };
    let all = |lab: &Lab| Some(kernel(lab, "node-3")).filter(|routes| routes.len() == 6);
    let before = lab.wait_for("node-3 has all routes", all).unwrap();
    // The node is renumbered within its network, so that the kernel keeps the next hops.
    let renumber = "ip address add 10.10.0.23/25 dev eth0 && ip address flush dev eth0 to 10.10.0.13";
    assert_eq!(run(&lab, "node-3", &["sh", "-c", renumber]).0, Some(0));
    let nodes = lab.read("nodes.yaml").unwrap().unwrap();
    lab.apply("nodes.yaml", &nodes.replace("10.10.0.13", "10.10.0.23")).unwrap();
    let ended = |lab: &Lab| {
        lab.state()
            .ok()?
            .processes
            .into_iter()
            .find(|process| process.name == "speaker-node-3" && process.pid.is_none())
    };
    lab.wait_for("the speaker ends", ended).unwrap();
    let log = lab.logs("speaker-node-3").unwrap().unwrap();
    assert!(log.lines().any(|line| line.starts_with("ferrolb-speaker") && line.contains("10.10.0.23")), "{log}");
    assert_eq!(kernel(&lab, "node-3"), before);
}

#[test]
fn a_mesh_with_a_password_carries_both_families_over_ipv4_addresses_and_survives_the_loss_of_its_secret() {
    let Some(lab) = lab(RouteMode::Mesh) else { return };
    lab.apply("secret.yaml", SECRET).unwrap();
    for node in ["node-1", "node-2", "node-3"] {
        lab.stop(node).unwrap();
        flush(&lab, node);
    }
    remove_ipv6_internal_ips(&lab);
    edit(&lab, "values.yaml", "enabled: true", "enabled: true, passwordSecret: mesh");
    for node in ["node-1", "node-2"] {
        lab.start(node).unwrap();
    }
    reaches(&lab, "pod-1", 2);
    let is_up = |lab: &Lab| ferrolb(lab, "node-1", &["bgp", "summary"]).unwrap().contains("Established");
    lab.wait_for("the speaker reports the session", |lab| is_up(lab).then_some(())).unwrap();

    lab.remove("secret.yaml").unwrap();
    let reports_it = |lab: &Lab| ferrolb(lab, "node-1", &["status"]).ok()?.contains("no Secret").then_some(());
    lab.wait_for("the speaker reports the missing Secret", reports_it).unwrap();
    assert!(is_up(&lab));
    // Without its speaker, nothing tells the IPv6 next hop of node-3.
    assert_eq!(kernel(&lab, "node-1").len(), 5, "{:?}", kernel(&lab, "node-1"));
}
