//! Established connections survive moves, judged by the client's own sockets.

mod dead_endpoints;
mod networks;
mod obstacles;
mod tunnel;
mod udp;
mod wait;

use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use ferrolb_lab::releases::Release;
use ferrolb_lab::{Carrier, Family, Flows, Lab, Options, Traffic, missing_rewriting};
use serde_json::Value;

use crate::common::{WEB, can_run, ferrolb, lab_with, nodes, settled_owner, shell, signal_process, target};

/// A dual-stack lab whose speakers keep connections, and a client that holds some.
struct Scene {
    flows: Flows,
    lab: Lab,
    vip: IpAddr,
    targets: Vec<SocketAddr>,
}

impl Scene {
    fn new(nodes: u8, flags: &[&str]) -> Option<Self> {
        Self::with(Options { nodes, ..Options::default() }, flags)
    }

    fn with(options: Options, flags: &[&str]) -> Option<Self> {
        if !can_run(missing_rewriting()) {
            return None;
        }

        let speaker_flags = ["--port=9120"].iter().chain(flags).map(ToString::to_string).collect();
        // No node is declared down because the machine is busy.
        let profile = Some("relaxed".to_owned());
        let (lab, vip) = lab_with(Options { family: Family::Dual, speaker_flags, profile, ..options })?;
        lab.wait_for_members().unwrap();
        let targets = lab.service_addresses(WEB).unwrap().into_iter().map(target).collect();

        let scene = Self { flows: lab.flows().unwrap(), lab, vip, targets };
        scene.rings_are_whole();
        // The first owner's kube-proxy may be late. The address then moves, and that must be over before a test places its pods.
        for node in nodes(&scene.lab) {
            let translates =
                |lab: &Lab| ferrolb(lab, &node, &["status"]).ok().filter(|it| !it.contains("dryRunFailed"));
            scene.lab.wait_for("no test packet fails", translates).unwrap();
        }
        for node in nodes(&scene.lab).iter().filter(|_| scene.lab.layout().firewall().is_some()) {
            scene.says(node, &["l2"], "fd00:10:30::1");
        }
        Some(scene)
    }

    fn rings_are_whole(&self) {
        for node in nodes(&self.lab) {
            self.wait_for(&node, "has no limits", |connections| connections["limits"].as_array().unwrap().is_empty());
        }
    }

    /// Waits until the `connections` in a node's status are as `what` describes.
    #[track_caller]
    fn wait_for(&self, node: &str, what: &str, is_right: impl Fn(&Value) -> bool) {
        let mut last = Value::Null;
        let result = self.lab.wait_for(what, |lab| {
            let status = ferrolb(lab, node, &["status", "--output", "json"]).ok()?;
            last = serde_json::from_str::<Value>(&status).unwrap()["connections"].take();
            (last["kept"].is_boolean() && status.contains("\"me\"") && is_right(&last)).then_some(())
        });
        assert!(result.is_ok(), "{node} {what}: {last}");
    }

    /// Waits until a command on a node prints this text.
    #[track_caller]
    fn says(&self, node: &str, command: &[&str], text: &str) {
        let mut last = String::new();
        let result = self.lab.wait_for(text, |lab| {
            last = ferrolb(lab, node, command).ok()?;
            last.contains(text).then_some(())
        });
        assert!(result.is_ok(), "{node} does not say {text:?}:\n{last}");
    }

    /// Opens flows of these kinds in both families, and returns the owner that carries them.
    #[track_caller]
    fn open(&mut self, kinds: &[Traffic]) -> String {
        let owner = self.owner_beside("");
        self.flows.open(&self.targets, kinds).unwrap();
        self.all_work("the start");
        owner
    }

    /// Waits until one node, and not this one, announces both addresses and gets the client's packets.
    fn owner_beside(&self, before: &str) -> String {
        let has_moved = |lab: &Lab| {
            let owner = settled_owner(lab, self.vip);
            let is_used = |target: &SocketAddr| {
                if let Some(router) = lab.layout().firewall() {
                    let entry = shell(lab, &router.name, &format!("ip neighbour show {}", target.ip()));
                    let mac = lab.layout().node(&owner).unwrap().second_mac();
                    return !entry.contains("lladdr") || entry.contains(&mac.to_string());
                }
                lab.client_arp(target.ip()).unwrap().is_none_or(|mac| Some(mac) == lab.mac_of(&owner))
            };
            (owner != before && self.targets.iter().all(is_used)).then_some(owner)
        };
        self.lab.wait_for("another node owns the addresses", has_moved).unwrap()
    }

    /// Waits until the owner knows the UDP port, and passes no datagram on. If the address has moved while the lab started, its former
    /// owner is in the ring for a minute.
    fn datagram_ring_is_empty(&self, owner: &str) {
        let is_empty = |lab: &Lab| {
            let tables = shell(lab, owner, "nft list table ip ferrolb-rings; nft list set ip6 ferrolb-rings udp-ports");
            (tables.contains("chain arrival") && !tables.contains(" . 80")).then_some(())
        };
        self.lab.wait_a_minute_for("the owner's ring of datagrams is empty", is_empty).unwrap();
    }

    fn drain(&self, owner: &str) -> String {
        self.lab.drain(owner).unwrap();
        self.owner_beside(owner)
    }

    #[track_caller]
    fn all_work(&mut self, after: &str) {
        let mut flows = self.flows.check().unwrap();
        assert!(!flows.is_empty());
        flows.retain(|flow| !flow.works());
        assert_eq!(flows, [], "after {after}");
    }

    /// Checks that the client is told about the end of every connection, and none hangs.
    #[track_caller]
    fn all_are_reset(&mut self) {
        let flows = self.flows.check().unwrap();
        assert!(!flows.is_empty() && flows.iter().all(|flow| flow.error.is_some()), "{flows:#?}");
        self.flows.close(&flows).unwrap();
    }

    /// Makes the nodes notice a change of the network now, and not in 30 s. A probe that has just returned would count for another second.
    fn probe_again(&self) {
        for node in nodes(&self.lab) {
            let returned = "for family in ip ip6; do nft list set $family ferrolb-rings returned; done";
            let is_forgotten = |lab: &Lab| (!shell(lab, &node, returned).contains("elements")).then_some(());
            self.lab.wait_for("the last probes are forgotten", is_forgotten).unwrap();
        }
        self.lab.rolling().unwrap();
    }

    /// Waits for this number of established connections. Unlike a check of the flows, that makes no idle client send.
    fn wait_until_client_has(&self, count: usize) {
        let open = |lab: &Lab| shell(lab, "client", "ss --no-header --tcp --numeric state established").lines().count();
        self.lab
            .wait_for(&format!("the client has {count} connections"), |lab| (open(lab) == count).then_some(()))
            .unwrap();
    }

    fn wait_for_tables(&self, node: &str, count: usize) {
        let tables = |lab: &Lab| shell(lab, node, "nft list tables").matches("ferrolb-rings").count();
        self.lab.wait_for(&format!("{node} has {count} tables"), |lab| (tables(lab) == count).then_some(())).unwrap();
    }
}

#[test]
fn connections_survive_moves_in_a_row_and_an_update_and_a_drained_node_says_when_it_is_free() {
    let Some(mut scene) = Scene::new(3, &[]) else { return };
    let first = scene.open(&Traffic::TCP);
    let second = scene.drain(&first);
    scene.all_work("a move");
    scene.says(&first, &["status"], "drained: still carries 8 connections");
    scene.says(&first, &["metrics"], "ferrolb_ring_connections_held 8\n");
    scene.says(&first, &["explain", WEB], "PASSES PACKETS TO");
    let has_passed =
        |lab: &Lab| (!ferrolb(lab, &second, &["metrics"]).ok()?.contains("passed_total 0\n")).then_some(());
    scene.lab.wait_for("the packets are counted", has_passed).unwrap();

    scene.open(&Traffic::TCP);
    scene.drain(&second);
    scene.all_work("a second move");
    scene.lab.rolling().unwrap();
    scene.all_work("an update");

    let all = scene.flows.check().unwrap();
    scene.flows.close(&all).unwrap();
    scene.says(&first, &["status"], "drained: carries no connections");
}

#[test]
fn nodes_without_a_speaker_keep_their_connections_and_harm_no_newer_ones() {
    let Some(mut scene) = Scene::new(4, &[]) else { return };
    for _ in 0..3 {
        let owner = scene.open(&[Traffic::Idle, Traffic::Busy]);
        scene.lab.stop(&owner).unwrap();
        scene.owner_beside(&owner);
        scene.all_work("the end of a speaker");
    }

    // The new speaker has never seen the others in gossip.
    let last = scene.owner_beside("");
    scene.lab.stop(&last).unwrap();
    scene.lab.start(&last).unwrap();
    scene.wait_for(&last, "finds the others", |connections| connections["ring"].as_array().unwrap().len() == 3);
    scene.all_work("a restart of the last speaker");
}

#[test]
fn a_crash_resets_the_connections_of_its_node_and_no_others() {
    let Some(mut scene) = Scene::new(3, &[]) else { return };
    let first = scene.open(&[Traffic::Busy; 8]);
    let second = scene.drain(&first);
    scene.open(&[Traffic::Busy; 8]);
    let before = scene.flows.check().unwrap();
    scene.flows.close(before.iter().filter(|flow| flow.backend.as_ref().unwrap().0 == second)).unwrap();
    scene.lab.endpoints_off(&second).unwrap();

    // The clients of a slow backend have nothing to retransmit: its kernel has acknowledged their requests.
    let slow = format!("backend-{first}");
    signal_process(&scene.lab, &slow, "STOP");
    scene.flows.check_within(Duration::from_secs(1)).unwrap();
    scene.lab.kill(&second).unwrap();
    signal_process(&scene.lab, &slow, "CONT");

    let after = scene.flows.check().unwrap();
    for flow in &after {
        let was_carried = scene.flows.carriers(flow).unwrap().contains(&second);
        assert_eq!((flow.error.is_some(), flow.is_stalled), (was_carried, false), "{flow:?}");
    }
    assert!(after.iter().any(|flow| flow.error.is_some()) && after.iter().any(|flow| flow.error.is_none()));
}

#[test]
fn connections_survive_a_short_silence_of_their_owner() {
    let Some(mut scene) = Scene::new(3, &[]) else { return };
    let owner = scene.open(&[Traffic::Idle; 10]);
    for node in nodes(&scene.lab) {
        let has_started =
            |lab: &Lab| (!shell(lab, &node, "nft list chains").contains("prerouting-again")).then_some(());
        scene.lab.wait_for("the start delays no reset any more", has_started).unwrap();
    }

    scene.lab.cut(&owner).unwrap();
    let has_moved = |lab: &Lab| lab.client_arp(scene.vip).unwrap().filter(|mac| Some(*mac) != lab.mac_of(&owner));
    scene.lab.wait_for("the address moves", has_moved).unwrap();
    // Each client sends to the successor, and retransmits three times.
    scene.flows.check_within(Duration::from_secs(2)).unwrap();
    scene.lab.uncut(&owner).unwrap();
    scene.all_work("the silence");
}

#[test]
fn a_node_whose_addresses_return_one_by_one_resets_no_connection_of_another() {
    let Some(mut scene) = Scene::new(3, &[]) else { return };
    let first = scene.open(&[Traffic::Busy; 8]);
    let second = scene.drain(&first);
    let flows = scene.flows.check().unwrap();
    scene.flows.close(flows.iter().filter(|flow| flow.backend.as_ref().unwrap().0 == second)).unwrap();

    // The client misses the announcements of the next move.
    let mac = scene.lab.mac_of(&second).unwrap();
    for target in &scene.targets {
        shell(&scene.lab, "client", &format!("ip neighbour replace {} dev eth0 lladdr {mac}", target.ip()));
    }

    let ipv4 = shell(&scene.lab, &second, "ip -4 -brief address show eth0 | awk '{ print $3 }'");
    // Until the speaker reacts, the default route takes the ring's packets to the router. Settled rings reset at the first packet.
    let is_settled = |lab: &Lab| shell(lab, &second, "nft list chain ip6 ferrolb-rings unknown").contains("accept");
    scene.lab.wait_for("the rings have settled", |lab| is_settled(lab).then_some(())).unwrap();
    shell(&scene.lab, &second, "ip address flush dev eth0 scope global");
    scene.flows.check_within(Duration::from_millis(400)).unwrap();
    shell(&scene.lab, &second, &format!("ip address add dev eth0 {ipv4}"));
    // DHCPv6 may take longer than a lost member is awaited. The fifth retransmission comes after that time.
    scene.flows.check_within(Duration::from_secs(7)).unwrap();
    scene.lab.carrier(&second, Carrier::Up).unwrap();
    scene.all_work("the return of the addresses");
}

#[test]
fn with_the_policy_local_a_node_gives_up_the_connections_of_an_endpoint_that_has_moved_with_its_address() {
    let Some(mut scene) = Scene::new(2, &[]) else { return };
    scene.lab.endpoints_on(&["node-1"]).unwrap();
    let service = scene.lab.read("web.yaml").unwrap().unwrap();
    scene.lab.apply("web.yaml", &service.replace("Policy: Cluster", "Policy: Local")).unwrap();
    scene.owner_beside("node-2");
    let is_local = |lab: &Lab| !shell(lab, "node-1", "nft list table ip6 kube-proxy").contains("mark set");
    scene.lab.wait_for("the source is kept", |lab| is_local(lab).then_some(())).unwrap();
    scene.open(&[Traffic::Idle]);
    let entries = |lab: &Lab| shell(lab, "node-1", "conntrack --dump --proto tcp --dport 80").matches("ESTAB").count();
    assert!(entries(&scene.lab) > 0);

    let endpoints = scene.lab.read("web-endpoints.yaml").unwrap().unwrap();
    scene.lab.apply("web-endpoints.yaml", &endpoints.replace("node-1", "node-2")).unwrap();
    scene.lab.wait_for("the entries are gone", |lab| (entries(lab) == 0).then_some(())).unwrap();
}

#[test]
fn a_strict_firewall_does_no_harm_and_deleted_tables_come_back() {
    let Some(mut scene) = Scene::new(2, &[]) else { return };
    let strict = "sysctl net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.eth0.rp_filter=1
        nft 'table inet strict { chain forward { type filter hook forward priority 0; policy drop; ct status dnat accept; }; }'
        nft 'table inet strict { chain input { type filter hook input priority 0; ct state invalid drop; }; }'
        nft 'delete table ip ferrolb-rings; delete table ip6 ferrolb-rings'";
    for node in nodes(&scene.lab) {
        shell(&scene.lab, &node, strict);
        scene.wait_for_tables(&node, 2);
    }
    scene.lab.rolling().unwrap();
    scene.rings_are_whole();

    let owner = scene.open(&Traffic::TCP);
    scene.drain(&owner);
    scene.all_work("a move");
}

#[test]
fn a_node_without_rules_gets_no_probe_that_it_would_pass_to_its_router() {
    let Some(Scene { lab, .. }) = &Scene::new(2, &[]) else { return };
    lab.stop("node-2").unwrap();
    shell(lab, "node-2", "nft 'delete table ip ferrolb-rings; delete table ip6 ferrolb-rings'");

    // 0x666c6272 is the start of a probe's payload.
    let counters = "nft 'table inet seen { counter segments {}; counter requests {}
        chain c { type filter hook prerouting priority -500
            ip saddr 192.0.0.8 counter name segments; ip6 saddr 100::1 counter name segments
            meta l4proto { icmp, icmpv6 } @th,64,32 0x666c6272 counter name requests
        }; }'";
    let packets = |host: &str, counter: &str| -> u32 {
        let text = shell(lab, host, &format!("nft list counter inet seen {counter}"));
        text.split_whitespace().skip_while(|word| *word != "packets").nth(1).unwrap().parse().unwrap()
    };
    // The first wait outlasts a probe that began while the node had rules.
    for (host, more) in [("node-2", 6), ("gateway", 20)] {
        shell(lab, host, counters);
        let enough = packets("node-2", "requests") + more;
        lab.wait_for("the node is probed", |_| (packets("node-2", "requests") >= enough).then_some(())).unwrap();
    }
    assert_eq!(packets("gateway", "segments"), 0);
}

#[test]
fn connections_survive_moves_to_and_from_a_speaker_of_the_previous_release() {
    let Some(release) = Release::previous() else { return };
    let Some(mut scene) = Scene::new(2, &[]) else { return };
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let script = format!(
        "exec {} --source dir=/run/lab/source --node-name node-2 --keep-connections --cluster-id lab --gossip-profile relaxed \
         --gossip-key-file /run/lab/gossip.key --admin-socket /run/lab/node-2.sock",
        release.speaker(folder.path()).unwrap().display()
    );
    scene.lab.stop("node-2").unwrap();
    shell(&scene.lab, "node-2", "nft 'delete table ip ferrolb-rings; delete table ip6 ferrolb-rings'");
    scene.wait_for("node-1", "has no ring", |connections| connections["ring"].as_array().unwrap().is_empty());
    let mut speaker =
        scene.lab.command("node-2", &["sh", "-c", &script]).unwrap().stderr(Stdio::null()).spawn().unwrap();
    scene.rings_are_whole();

    for _ in 0..2 {
        let owner = scene.open(&Traffic::TCP);
        scene.drain(&owner);
        scene.all_work("a move");
        scene.lab.undrain(&owner).unwrap();
    }
    speaker.kill().unwrap();
    speaker.wait().unwrap();
}

#[test]
fn speakers_that_restart_go_on_returning_the_packets_of_an_owner_without_gossip() {
    let Some(mut scene) = Scene::new(3, &[]) else { return };
    let first = scene.open(&[Traffic::Busy]);
    let second = scene.drain(&first);
    scene.open(&[Traffic::Busy]);
    let owner = scene.drain(&second);

    for hook in ["input", "output"] {
        let chain = format!("chain c-{hook} {{ type filter hook {hook} priority 0; udp dport 7946 drop; }}");
        shell(&scene.lab, &owner, &format!("nft 'table inet wall {{ {chain}; }}'"));
    }
    scene.lab.wait_for("the owner is alone", |lab| lab.members(&owner).filter(|members| members.len() == 1)).unwrap();

    for node in [first, second] {
        let handle = |lab: &Lab| shell(lab, &node, "nft --handle list table ip ferrolb-rings | sed --quiet 1p");
        let before = handle(&scene.lab);
        scene.lab.stop(&node).unwrap();
        scene.lab.start(&node).unwrap();
        scene.lab.wait_for("the new speaker has its own rules", |lab| (handle(lab) != before).then_some(())).unwrap();
    }
    scene.all_work("the restarts");
}

#[test]
fn the_last_speaker_resets_no_moved_connection_while_it_lacks_its_own_address() {
    let Some(mut scene) = Scene::new(2, &[]) else { return };
    let first = scene.owner_beside("");
    scene.lab.endpoints_on(std::slice::from_ref(&first)).unwrap();
    scene.open(&[Traffic::Busy]);
    scene.lab.stop(&first).unwrap();
    let owner = scene.owner_beside(&first);

    // IPv6 keeps its default route, by which a reset would reach the client.
    shell(&scene.lab, &owner, "ip -4 address flush dev eth0; ip -6 address flush dev eth0 scope global");
    // The length of the fault: several retransmissions after the last probe has failed.
    scene.flows.check_within(Duration::from_secs(8)).unwrap();

    // IPv6 first: a gossip link without an address of a family has no rings for it.
    let ipv6 = scene.lab.layout().node(&owner).unwrap().addresses[1];
    shell(&scene.lab, &owner, &format!("ip address add {ipv6}/64 dev eth0 nodad"));
    scene.lab.carrier(&owner, Carrier::Up).unwrap();
    scene.all_work("the return of the address");
}
