//! New connections avoid the pods of a sick node, and of no other. Every node has a pod, in both families.

use std::net::IpAddr;
use std::time::Duration;

use ferrolb_lab::{Defect, Family, Lab, Options, ProbeOptions, RouteMode, Traffic, missing_rewriting};

use crate::common::{WEB, beside, can_run, lab_with, nodes, settled_owner, shell, target, wait_until_avoided};

/// Counts the dry runs that have passed the firewall, and the answers to probes.
const COUNT: &str = "nft 'table inet seen {
    chain runs { type filter hook forward priority 5; ip saddr 192.0.0.8 counter; ip6 saddr 100::1 counter; }
    chain probes { type filter hook input priority 5; icmp type time-exceeded counter; icmpv6 type time-exceeded counter; }
}'";

/// A lab in which every check has passed, with the Service's addresses and their owner.
fn scene() -> Option<(Lab, Vec<IpAddr>, String)> {
    let options = Options {
        family: Family::Dual,
        routes: Some(RouteMode::HostGw),
        profile: Some("safe".to_owned()),
        ..Options::default()
    };
    let (lab, address) = can_run(missing_rewriting()).then(|| lab_with(options))??;
    lab.wait_for_members().unwrap();
    for node in nodes(&lab) {
        shell(&lab, &node, COUNT);
    }
    let has_passed = |node: &String| {
        let counters = shell(&lab, node, "nft list table inet seen");
        (0..3).all(|count| !counters.contains(&format!("packets {count} ")))
    };
    lab.wait_for("the checks pass", |lab| nodes(lab).iter().all(has_passed).then_some(())).unwrap();

    let addresses = lab.service_addresses(WEB).unwrap();
    let owner = settled_owner(&lab, address);
    Some((lab, addresses, owner))
}

/// Waits until all large requests are answered, by the pods of exactly these nodes.
pub(crate) fn is_served_by(lab: &Lab, addresses: &[IpAddr], nodes: &[String]) {
    for address in addresses {
        let [duration, every] = [600, 10].map(Duration::from_millis);
        let options =
            ProbeOptions { duration, every, request_bytes: Some(1_400), ..ProbeOptions::new(target(*address)) };
        let is_served = |lab: &Lab| {
            let seen = lab.probe(&options).unwrap().wait().unwrap();
            (seen.failures == 0 && seen.backends.keys().eq(nodes)).then_some(())
        };
        lab.wait_for(&format!("{nodes:?} answer all requests to {address}"), is_served).unwrap();
    }
}

fn outage_ends(defect: Defect) {
    let Some((lab, addresses, owner)) = scene() else { return };
    lab.impair(&owner, defect).unwrap();
    lab.wait_for_fault(&[&owner], defect.fault_code()).unwrap();
    is_served_by(&lab, &addresses, &beside(&lab, &owner));
}

#[test]
fn the_outage_of_a_closed_overlay_ends() {
    outage_ends(Defect::Overlay);
}

#[test]
fn a_service_whose_only_pod_is_sick_does_not_look_healthy() {
    let Some((lab, addresses, owner)) = scene() else { return };
    let sick = beside(&lab, &owner).remove(0);
    lab.impair(&sick, Defect::Overlay).unwrap();
    wait_until_avoided(&lab, &owner, &sick);
    is_served_by(&lab, &addresses, &beside(&lab, &sick));
    assert!(!lab.ferrolb(&owner, &["status"]).unwrap().contains("may fail"));

    lab.endpoints_on(&[&sick]).unwrap();
    let harm = format!("clients may fail at {owner}: all living pods of the Service are on {sick}, which is impaired");
    for command in [&["status"][..], &["explain", "web"]] {
        lab.wait_for(&harm, |lab| lab.ferrolb(&owner, command).ok()?.find(&harm)).unwrap();
    }
}

#[test]
fn the_outages_of_other_defects_end() {
    for defect in [Defect::ForwardDrop, Defect::Forwarding, Defect::Mtu, Defect::Lossy] {
        outage_ends(defect);
    }
}

#[test]
fn open_connections_stay_with_a_sick_pod_and_new_ones_return_after_the_repair() {
    let Some((lab, addresses, owner)) = scene() else { return };
    let mut flows = lab.flows().unwrap();
    flows.open(&addresses.iter().copied().map(target).collect::<Vec<_>>(), &[Traffic::Idle; 20]).unwrap();
    assert!(flows.check().unwrap().iter().all(ferrolb_lab::Flow::works));

    let sick = beside(&lab, &owner).remove(0);
    lab.impair(&sick, Defect::Mtu).unwrap();
    wait_until_avoided(&lab, &owner, &sick);
    is_served_by(&lab, &addresses, &beside(&lab, &sick));

    lab.heal(&sick).unwrap();
    is_served_by(&lab, &addresses, &nodes(&lab));
    assert!(flows.check().unwrap().iter().all(ferrolb_lab::Flow::works));
}

/// Checks that the owner avoids nothing for longer than a reaction takes.
pub(crate) fn nothing_is_avoided(lab: &Lab, addresses: &[IpAddr], owner: &str) {
    let tables = shell(lab, owner, "for _ in $(seq 32); do nft list tables; sleep 0.5; done");
    assert!(!tables.contains("dead-endpoints"), "{}", lab.ferrolb(owner, &["status", "--output=json"]).unwrap());
    is_served_by(lab, addresses, &nodes(lab));
}

#[test]
fn a_firewall_that_drops_only_dry_runs_and_the_answers_to_probes_takes_no_pod_out() {
    let Some((lab, addresses, owner)) = scene() else { return };
    let other = beside(&lab, &owner).remove(0);
    // Nor can the node ping the pods of the others.
    for node in beside(&lab, &other) {
        shell(&lab, &node, "nft 'add rule inet seen runs meta l4proto { icmp, icmpv6 } drop'");
    }
    shell(&lab, &other, &COUNT.replace("counter", "drop"));
    lab.wait_for_fault(&[&other], "dryRunFailed").unwrap();

    nothing_is_avoided(&lab, &addresses, &owner);
    assert!(!lab.ferrolb(&other, &["status", "--output=json"]).unwrap().contains("podsUnreachable"));
}

#[test]
fn harmless_defects_take_no_pod_out() {
    for defect in [Some(Defect::LateProxy), Some(Defect::Vlan), None] {
        let Some((lab, addresses, owner)) = scene() else { return };
        let other = beside(&lab, &owner).remove(0);
        if let Some(defect) = defect {
            lab.impair(&other, defect).unwrap();
            lab.wait_for_fault(&[&other], defect.fault_code()).unwrap();
        } else {
            shell(&lab, &other, "ip link set eth0 mtu 9000");
        }

        nothing_is_avoided(&lab, &addresses, &owner);
        assert!(!lab.ferrolb(&other, &["status", "--output=json"]).unwrap().contains("mtuMismatch"));
    }
}
