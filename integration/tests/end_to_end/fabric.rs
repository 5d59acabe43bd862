//! Nodes behind leaves, with the configuration of `docs/racks.md`. `tor-1` is FRR, and `tor-2` is BIRD.

use std::time::Duration;

use ferrolb_lab::fabric::{Event, Site};
use ferrolb_lab::{Fabric, Family, Lab, Options, ProbeOptions, missing_rewriting, throughout};
use serde_json::{Value, json};

use crate::common::{can_run, kill_process, shell, target, up};

fn fabric(fabric: Fabric, family: Family, nodes: u8) -> Option<Lab> {
    can_run(missing_rewriting()).then(|| up(Options { fabric: Some(fabric), family, nodes, ..Options::default() }))?
}

fn frr(lab: &Lab, commands: &[&str]) -> String {
    let commands: Vec<String> = commands.iter().map(|command| format!("-c '{command}'")).collect();
    shell(lab, "tor-1", &format!("cd /run/lab/tor-1; vtysh --vty_socket . --config_dir . {}", commands.join(" ")))
}

/// Waits until the output of a command for a node has all these texts.
fn wait_for_text(lab: &Lab, node: &str, arguments: &[&str], texts: &[&str]) {
    let mut last = String::new();
    let found = lab.wait_a_minute_for("the speaker says so", |lab| {
        last = lab.ferrolb(node, arguments).ok()?;
        texts.iter().all(|text| last.contains(text)).then_some(())
    });
    assert!(found.is_ok(), "{texts:?} on {node}:\n{last}");
}

fn wait_until_all_are_served(lab: &Lab, site: &Site<'_>) {
    for address in &site.addresses {
        let options = ProbeOptions {
            duration: Duration::from_secs(60),
            every: Duration::from_millis(10),
            ..ProbeOptions::new(target(*address))
        };
        lab.probe(&options).unwrap().wait_until_none_fails(Duration::from_secs(3)).unwrap();
    }
}

fn assert_within_bounds(site: &mut Site<'_>, events: &[Event]) {
    let mut too_costly = Vec::new();
    for event in events {
        let outcome = site.observe(*event).unwrap();
        println!("{outcome}");
        too_costly.extend((!outcome.is_within_bounds()).then(|| format!("{outcome}: {:?}", outcome.broken)));
    }
    assert!(too_costly.is_empty(), "{too_costly:#?}");
}

#[test]
fn pods_that_a_leaf_has_no_route_to_are_a_fault_and_those_without_a_session_are_avoided() {
    let Some(lab) = fabric(Fabric::Racks, Family::Dual, 4) else { return };
    let mut site = Site::in_lab(&lab).unwrap();
    // A policy that drops pings changes nothing.
    for pod in ["pod-1", "pod-3"] {
        shell(&lab, pod, "sysctl -w net.ipv4.icmp_echo_ignore_all=1 net.ipv6.icmp.echo_ignore_all=1");
    }

    let filter = "ip prefix-list from-nodes seq 1 deny 10.244.0.0/16 le 24";
    frr(&lab, &["configure", filter, "end", "clear bgp * soft in"]);
    let texts = ["podsUnreachable", "do not deliver to its pods in 10.244.1.0/24", "10.244.2.0/24", "import filter"];
    wait_for_text(&lab, "node-3", &["status"], &texts);
    let status = lab.ferrolb("node-3", &["status"]).unwrap();
    assert!(!status.contains("fd00:10:244"), "IPv6 has its routes:\n{status}");
    assert!(lab.ferrolb("node-1", &["status", "--check"]).is_ok(), "the first rack reaches all pods");

    frr(&lab, &["configure", &format!("no {filter}")]);
    for node in ["node-1", "node-2"] {
        site.ferrolb(node, &["bgp", "reset", "tor-1", "--soft"]).unwrap();
    }
    site.wait_until_whole().unwrap();

    frr(&lab, &["configure", "router bgp", "neighbor 10.11.1.11 shutdown"]);
    wait_for_text(&lab, "node-4", &["status"], &["it has no session with a router", "fd00:10:244:1::/64"]);
    wait_until_all_are_served(&lab, &site);
    frr(&lab, &["configure", "router bgp", "no neighbor 10.11.1.11 shutdown"]);
    site.wait_until_whole().unwrap();

    // BIRD must drop the routes, although it takes the end of BFD for a restart.
    site.values.set_option(2, "disabled", json!(true));
    site.apply().unwrap();
    wait_for_text(&lab, "node-1", &["status"], &["it has no session with a router", "10.244.3.0/24", "10.244.4.0/24"]);
    wait_until_all_are_served(&lab, &site);
}

#[test]
fn the_nodes_address_has_its_attributes_and_outlasts_a_drain_and_the_speaker() {
    let Some(lab) = fabric(Fabric::Numbered, Family::Ipv4, 2) else { return };
    let mut site = Site::in_lab(&lab).unwrap();
    for destination in ["10.10.0.100", "10.11.0.12", "10.244.2.2"] {
        let route = shell(&lab, "node-1", &format!("ip route get {destination}"));
        assert!(route.contains("src 10.11.0.11"), "{route}");
    }

    site.values.set_option(1, "nodeAddressAttributes", json!({ "communities": ["64512:11"] }));
    site.values.set_option(1, "podNetworkAttributes", json!({ "communities": ["large:1:2:3"], "asPathPrepend": 2 }));
    site.apply().unwrap();
    let has = |prefix: &str, texts: &[&str]| {
        let route = frr(&lab, &[&format!("show bgp ipv4 {prefix}")]);
        texts.iter().all(|text| route.contains(text)).then_some(())
    };
    lab.wait_for("the address has its community", |_| has("10.11.0.11/32", &["Community: 64512:11"])).unwrap();
    lab.wait_for("the pods have theirs", |_| has("10.244.1.0/24", &["64512 64512 64512", "Community: 1:2:3"])).unwrap();

    let service = site.addresses[0];
    let wait_for_paths = |leaf, count| {
        let has_them = |lab: &Lab| (lab.next_hops(leaf, service).unwrap().len() == count).then_some(());
        lab.wait_for("the leaf has so many paths to the Service", has_them).unwrap();
    };
    // The Service outlasts the speaker only where the peer asks for that.
    site.values.set_peer(2, "enableGracefulRestart", Value::Null);
    site.values.set_option(2, "drain", json!(true));
    site.apply().unwrap();
    site.wait_for_sessions("the speakers have the change", &[2], |peer| peer["drained"] == true).unwrap();
    lab.stop("node-1").unwrap();
    wait_for_paths("tor-2", 1);
    wait_for_paths("tor-1", 2);

    lab.start("node-1").unwrap();
    site.wait_for_sessions("the sessions are back", &[1, 2], |peer| peer["state"] == "Established").unwrap();
    lab.drain("node-1").unwrap();
    wait_for_text(&lab, "node-1", &["explain", "default/web"], &["has withdrawn the address"]);
    lab.stop("node-1").unwrap();
    wait_for_paths("tor-1", 1);
    throughout(Duration::from_secs(3), || {
        for leaf in ["tor-1", "tor-2"] {
            let routes = shell(&lab, leaf, "ip route");
            if !routes.contains("10.11.0.11 ") || !routes.contains("10.244.1.0/24") {
                return Err(format!("{leaf}: {routes}"));
            }
        }
        Ok(())
    })
    .unwrap();
    shell(&lab, "pod-2", "ping -c 1 -W 5 10.244.1.2");
}

#[test]
fn a_node_whose_address_the_leaves_have_dropped_still_reaches_the_api_server() {
    let Some(lab) = fabric(Fabric::Numbered, Family::Ipv4, 2) else { return };
    let mut site = Site::in_lab(&lab).unwrap();
    for leaf in [1, 2] {
        site.values.set_option(leaf, "gracefulRestartTime", json!("1s"));
    }
    site.apply().unwrap();
    site.wait_for_sessions("the leaves have the restart time", &[1, 2], |peer| peer["session"]["staleTime"] == 1)
        .unwrap();
    // kube-proxy marks the node's connections to the cluster IP of the API server.
    shell(
        &lab,
        "node-1",
        "nft 'table ip proxy { chain c { type route hook output priority 0; ip daddr 10.10.0.2 meta mark set 0x4000; }; }'",
    );
    let is_reached_without_address = || {
        let is_dropped = |lab: &Lab| lab.next_hops("gateway", [10, 11, 0, 11].into()).unwrap().is_empty().then_some(());
        lab.wait_for("the leaves have dropped the address", is_dropped).unwrap();
        let ping = |lab: &Lab| {
            lab.exec("node-1", &["ping", "-c1", "-W1", "10.10.0.2"]).unwrap().status.success().then_some(())
        };
        lab.wait_for("the control plane answers", ping).unwrap();
    };

    lab.stop("node-1").unwrap();
    is_reached_without_address();
    lab.start("node-1").unwrap();
    site.wait_until_whole().unwrap();

    // The next speaker has no configuration, as if it waited for the API server.
    kill_process(&lab, "speaker-node-1");
    lab.remove("values.yaml").unwrap();
    lab.remove("nodes.yaml").unwrap();
    lab.wait_for("the speaker starts", |lab| lab.start("node-1").ok()).unwrap();
    is_reached_without_address();
}

#[test]
fn a_mistake_in_both_peers_takes_down_one_session_and_errors_name_what_arrived() {
    let Some(lab) = fabric(Fabric::Numbered, Family::Ipv4, 2) else { return };
    let mut site = Site::in_lab(&lab).unwrap();
    let right = site.values.clone();
    let summary = |texts: &[&str]| wait_for_text(&lab, "node-1", &["bgp", "summary"], texts);
    let was_never_reset = |peer: &Value| peer["state"] == "Established" && peer["established"] == 1;

    site.values.set_peer(1, "peerASN", json!(64_999));
    site.values.set_peer(2, "peerASN", json!(64_999));
    site.apply().unwrap();
    summary(&["the peer is in AS 64601, not in AS 64999", "waits until the session with tor-1 is back"]);
    wait_until_all_are_served(&lab, &site);
    site.values = right.clone();
    site.apply().unwrap();
    site.wait_until_whole().unwrap();

    site.values.set_option(1, "drain", json!(true));
    site.values.set_option(2, "advertisePodNetworks", json!(false));
    site.apply().unwrap();
    summary(&["but is still needed: no other router receives 10.244.1.0/24"]);

    site.values = right.clone();
    site.values.set_option(1, "disabled", json!(true));
    site.values.set_peer(2, "holdTime", json!("20s"));
    site.values.set_option(2, "allowedPrefixes", json!(["192.0.2.0/24"]));
    site.apply().unwrap();
    summary(&["tor-1 is disabled", "waits until the session with tor-1 is back"]);
    let refusal = site.ferrolb("node-1", &["bgp", "reset", "tor-1"]).unwrap_err().to_string();
    assert!(refusal.contains("disabled: true"), "{refusal}");
    wait_for_text(&lab, "node-1", &["bgp", "routes", "--received", "tor-2"], &["not within allowedPrefixes"]);
    lab.wait_for("the leaf has dropped the routes", |lab| {
        (!shell(lab, "tor-1", "ip route").contains("10.11.0.11 ")).then_some(())
    })
    .unwrap();

    site.values = right;
    site.values.set_peer(1, "password", json!("wrong"));
    site.apply().unwrap();
    summary(&["probably the password"]);
    site.ferrolb("node-1", &["bgp", "reset", "tor-2", "--soft"]).unwrap();
    site.wait_for_sessions("the second leaf has kept its sessions", &[2], was_never_reset).unwrap();
    site.ferrolb("node-1", &["bgp", "reset", "tor-2"]).unwrap();
    wait_for_text(&lab, "node-1", &["bgp", "peers", "tor-2"], &["established 2 times"]);
}

#[test]
fn unnumbered_links_report_rp_filter_and_masquerading_and_keep_connections() {
    let Some(lab) = fabric(Fabric::Unnumbered, Family::Ipv4, 2) else { return };
    let mut site = Site::in_lab(&lab).unwrap();
    assert!(!lab.ferrolb("node-1", &["status"]).unwrap().contains("masquerad"));
    let outcome = site.observe(Event::Maintenance(1)).unwrap();
    assert_eq!(outcome.broken, [], "{outcome}");

    shell(&lab, "node-1", "sysctl -w net.ipv4.conf.all.rp_filter=2");
    wait_for_text(&lab, "node-1", &["status"], &["kernelSetting", "net.ipv4.conf.up2.rp_filter=0"]);

    for leaf in [1, 2] {
        site.values.set_option(leaf, "advertiseNodeAddress", Value::Null);
    }
    site.apply().unwrap();
    wait_for_text(&lab, "node-1", &["status"], &["masquerading", "between up1 and up2", "advertiseNodeAddress"]);

    site.values.set_option(1, "advertiseNodeAddress", json!(true));
    frr(&lab, &["configure", "ip prefix-list from-nodes seq 1 deny 10.11.0.0/24 le 32"]);
    site.apply().unwrap();
    wait_for_text(&lab, "node-1", &["status"], &["import filters accept the host routes of all nodes"]);
}

#[test]
fn events_in_racks_cost_no_more_than_the_manual_says() {
    let Some(lab) = fabric(Fabric::Racks, Family::Ipv4, 4) else { return };
    let passwords =
        [Event::Password(1), Event::Password(2), Event::PasswordOnRouterFirst(1), Event::PasswordOnRouterFirst(2)];
    assert_within_bounds(
        &mut Site::in_lab(&lab).unwrap(),
        &[&passwords[..], &[Event::HoldTime(30), Event::Update]].concat(),
    );
}

#[test]
fn events_with_two_unnumbered_leaves_cost_no_more_than_the_manual_says() {
    let Some(lab) = fabric(Fabric::Unnumbered, Family::Dual, 3) else { return };
    let further = [
        Event::PasswordOnRouterFirst(1),
        Event::PasswordOnRouterFirst(2),
        Event::Disable(2),
        Event::Reset(1),
        Event::Boot(2),
    ];
    assert_within_bounds(&mut Site::in_lab(&lab).unwrap(), &[&Event::DAY_TWO[..], &Event::FAILURES, &further].concat());
}
