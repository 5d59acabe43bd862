//! Owners crash, leave, stop and come back.

use ferrolb_lab::{Family, Lab, Options};

use crate::common::{
    WEB, beside, client_is_served, ferrolb, kill_process, lab, lab_with, nodes, settled_owner, shell, target,
    wait_for_members,
};

#[test]
fn the_owner_crashes_another_serves_and_a_return_moves_nothing() {
    let Some((lab, vip)) = lab() else { return };
    assert_eq!(vip.to_string(), "10.10.52.0");
    client_is_served(&lab, vip);
    let first = settled_owner(&lab, vip);
    assert_eq!(lab.owner(vip).unwrap().as_deref(), Some(&*first), "only the reported owner answers ARP");

    lab.endpoints_on(&beside(&lab, &first)).unwrap();
    let report = lab.gap(target(vip), |lab| lab.kill(&first)).unwrap();
    assert!(report.successes > 0 && report.failures < report.attempts);
    let second = settled_owner(&lab, vip);
    assert_ne!(second, first);
    assert_eq!(lab.owner(vip).unwrap().as_deref(), Some(&*second));
    assert_eq!(lab.client_arp(vip).unwrap(), lab.mac_of(&second));

    let report = lab
        .gap(target(vip), |lab| {
            lab.heal(&first)?;
            wait_for_members(lab, &second, 3);
            Ok(())
        })
        .unwrap();
    assert_eq!(report.failures, 0, "{report:?}");
    assert_eq!(settled_owner(&lab, vip), second);
    let explanation = ferrolb(&lab, &first, &["explain", WEB]).unwrap();
    assert!(explanation.contains(&format!("announced from {second}")), "{explanation}");
    assert!(explanation.contains("stands by"), "{explanation}");
}

#[test]
fn sigterm_of_the_owners_speaker_loses_no_connection() {
    let Some((lab, vip)) = lab() else { return };
    for _ in 0..3 {
        let owner = settled_owner(&lab, vip);
        for node in nodes(&lab) {
            wait_for_members(&lab, &node, 3);
        }
        let mut ended = None;
        let report = lab
            .gap(target(vip), |lab| {
                ended = lab.stop(&owner)?.code;
                Ok(())
            })
            .unwrap();
        assert_eq!((report.failures, ended), (0, Some(0)), "{report:?}");
        assert_ne!(settled_owner(&lab, vip), owner);
        lab.start(&owner).unwrap();
    }
}

#[test]
fn a_killed_speaker_is_replaced_and_takes_nothing_back() {
    let Some((lab, vip)) = lab() else { return };
    let first = settled_owner(&lab, vip);
    kill_process(&lab, &format!("speaker-{first}"));
    let second = settled_owner(&lab, vip);
    assert_ne!(second, first);
    client_is_served(&lab, vip);
    lab.start(&first).unwrap();
    wait_for_members(&lab, &second, 3);
    wait_for_members(&lab, &first, 3);
    assert_eq!(settled_owner(&lab, vip), second);
}

#[test]
fn a_speaker_that_is_killed_and_started_at_once_leaves_exactly_one_owner() {
    let Some((lab, vip)) = lab() else { return };
    for _ in 0..5 {
        let owner = settled_owner(&lab, vip);
        let process = format!("speaker-{owner}");
        kill_process(&lab, &process);
        // As soon as the lab knows that it is gone: well before the others could have noticed.
        lab.wait_for("the lab saw it end", |lab| lab.start(&owner).ok()).unwrap();
        for node in nodes(&lab) {
            wait_for_members(&lab, &node, 3);
        }
        let now = settled_owner(&lab, vip);
        assert_eq!(lab.owner(vip).unwrap(), Some(now));
        client_is_served(&lab, vip);
    }
}

#[test]
fn the_last_node_left_serves_alone() {
    let Some((lab, vip)) = lab() else { return };
    let (first, others) = (settled_owner(&lab, vip), nodes(&lab));
    let last = others.iter().find(|node| **node != first).unwrap();
    lab.endpoints_on(&[last]).unwrap();
    for node in others.iter().filter(|node| *node != last) {
        lab.kill(node).unwrap();
    }
    assert_eq!(settled_owner(&lab, vip), *last);
    client_is_served(&lab, vip);
    for node in others.iter().filter(|node| *node != last) {
        lab.heal(node).unwrap();
    }
    wait_for_members(&lab, last, 3);
    assert_eq!(settled_owner(&lab, vip), *last);
}

#[test]
fn a_crash_is_reported_behind_a_firewall_that_closes_the_kubelets_port() {
    for family in [Family::Ipv4, Family::Ipv6] {
        a_crash_is_reported(family, "tcp dport { 179, 10250 } drop");
    }
}

#[test]
fn a_crash_is_reported_behind_a_firewall_that_drops_pings() {
    a_crash_is_reported(Family::Ipv4, "icmp type echo-request drop");
}

fn a_crash_is_reported(family: Family, rule: &str) {
    let speaker_flags = ["--fail-endpoints", "--log-level=debug"].map(String::from).into();
    let profile = Some("relaxed".to_owned());
    let Some((lab, _)) = lab_with(Options { nodes: 2, family, speaker_flags, profile, ..Options::default() }) else {
        return;
    };
    let answers = |lab: &Lab| {
        let log = lab.logs("speaker-node-1").unwrap().unwrap();
        log.lines().filter(|line| line.contains("probed") && line.contains("Answered")).count()
    };

    // The new speaker has never seen the node without its firewall.
    lab.stop("node-1").unwrap();
    shell(
        &lab,
        "node-2",
        &format!("nft 'table inet closed {{ chain c {{ type filter hook input priority 0; {rule}; }}; }}'"),
    );
    let before = answers(&lab);
    lab.start("node-1").unwrap();
    lab.wait_for("the member answers a probe", |lab| (answers(lab) > before).then_some(())).unwrap();

    lab.kill("node-2").unwrap();
    let is_reported =
        |lab: &Lab| ferrolb(lab, "node-1", &["explain", WEB]).ok().filter(|text| text.contains("is down since"));
    lab.wait_for("the crash is reported", is_reported).unwrap();
}

#[test]
fn a_switch_that_answers_from_its_cache_keeps_no_address_for_a_dead_owner() {
    for family in [Family::Ipv4, Family::Ipv6] {
        let Some((lab, vip)) = lab_with(Options { family, ..Options::default() }) else { return };
        let first = settled_owner(&lab, vip);
        let mac = lab.mac_of(&first).unwrap();
        shell(
            &lab,
            "switch",
            &format!(
                "ip neighbour replace {vip} lladdr {mac} dev br0 nud stale
                 bridge fdb replace {mac} dev {first} master static
                 bridge link set dev {first} neigh_suppress on"
            ),
        );

        lab.cut(&first).unwrap();
        let is_replaced = |lab: &Lab| lab.owner(vip).ok()?.filter(|owner| *owner != first);
        lab.wait_for("another node answers", is_replaced).unwrap();
    }
}

#[test]
fn an_address_that_no_service_had_for_a_moment_is_probed_again() {
    let Some((lab, vip)) = lab() else { return };
    // Then another node than the last owner gets the address.
    lab.restart(&settled_owner(&lab, vip)).unwrap();
    settled_owner(&lab, vip);
    let manifest = lab.read("web.yaml").unwrap().unwrap();
    lab.remove("web.yaml").unwrap();
    for node in nodes(&lab) {
        let is_gone = |lab: &Lab| ferrolb(lab, &node, &["explain", WEB]).err();
        lab.wait_for("the speaker has forgotten the Service", is_gone).unwrap();
    }
    lab.wait_for("no node answers", |lab| lab.owner(vip).unwrap().is_none().then_some(())).unwrap();

    shell(&lab, "switch", &format!("ip address add {vip}/32 dev br0; ip route replace default dev br0"));
    lab.apply("web.yaml", &manifest).unwrap();
    let is_reported = |lab: &Lab| lab.read("status/events.jsonl").unwrap().filter(|text| text.contains("AddressInUse"));
    lab.wait_for("the other host is reported", is_reported).unwrap();
}
