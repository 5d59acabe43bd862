//! The checks with Calico's addressing: several blocks for a node, a borrowed address, a tunnel address apart, and pods that drop pings.

use std::net::IpAddr;

use ferrolb_lab::{Defect, Family, HostVariant, Lab, Options, Traffic, missing_rewriting, throughout};

use crate::common::{
    WEB, beside, can_run, failed_flows, lab_with, nodes, publish, settled_owner, shell, wait_until_avoided,
};
use crate::sick_nodes::{is_served_by, nothing_is_avoided};

/// Counts the answers to probes, which come from tunnel addresses.
const COUNT: &str = "nft 'table inet seen { chain probes { type filter hook input priority 5; iifname vxlan.calico jump answers; }
    chain answers { icmp type { time-exceeded, echo-reply } counter; icmpv6 type { time-exceeded, echo-reply } counter; }; }'";
/// A policy with `preDNAT` that admits no ICMP from the pod network.
const FILTER: &str = "nft 'table inet host { chain pre-dnat { type filter hook prerouting priority -150
    ct state established,related accept; iifname vxlan.calico meta l4proto { icmp, icmpv6 } drop; }; }'";

/// A lab with the Service's addresses and their owner.
fn scene(nodes: u8) -> Option<(Lab, Vec<IpAddr>, String)> {
    let options = Options {
        nodes,
        hosts: vec![HostVariant::Calico],
        family: Family::Dual,
        profile: Some("safe".to_owned()),
        ..Options::default()
    };
    let (lab, address) = can_run(missing_rewriting()).then(|| lab_with(options))??;
    lab.wait_for_members().unwrap();
    let addresses = lab.service_addresses(WEB).unwrap();
    let owner = settled_owner(&lab, address);
    Some((lab, addresses, owner))
}

/// Waits until the probes of every node have been answered for two attempts.
fn wait_until_probes_pass(lab: &Lab) {
    for node in nodes(lab) {
        shell(lab, &node, COUNT);
    }
    let has_passed = |node: &String| {
        let counters = shell(lab, node, "nft list table inet seen");
        (0..4).all(|count| !counters.contains(&format!("packets {count} ")))
    };
    lab.wait_for("the probes pass", |lab| nodes(lab).iter().all(has_passed).then_some(())).unwrap();
}

/// The address of a node's pod in its second block.
fn second_address(node: &str) -> String {
    format!("10.244.{}.66", node.trim_start_matches("node-"))
}

/// Publishes a Service with the second addresses of these nodes' pods.
fn publish_second(lab: &Lab, nodes: &[String]) -> IpAddr {
    let endpoints: Vec<String> =
        nodes.iter().map(|node| format!("{}={}", node.trim_start_matches("node-"), second_address(node))).collect();
    publish(lab, "default/second", "", &endpoints.join(" "))
}

#[test]
fn a_closed_port_is_found_although_one_of_three_nodes_has_no_pod() {
    let Some((lab, addresses, owner)) = scene(3) else { return };
    let other = beside(&lab, &owner).remove(0);
    lab.endpoints_on(&[&owner, &other]).unwrap();
    wait_until_probes_pass(&lab);

    lab.impair(&owner, Defect::Overlay).unwrap();
    lab.wait_for_fault(&[&owner], "podsUnreachable").unwrap();
    is_served_by(&lab, &addresses, &[other]);
}

#[test]
fn an_address_leaves_a_node_whose_tunnel_address_the_others_have_no_route_to() {
    let Some((lab, addresses, owner)) = scene(3) else { return };
    wait_until_probes_pass(&lab);
    let number = owner.trim_start_matches("node-");
    for node in beside(&lab, &owner) {
        shell(
            &lab,
            &node,
            &format!("ip route delete 10.244.{number}.128/26; ip route delete fd00:10:244:{number}::80/122"),
        );
    }

    lab.wait_for_fault(&[&owner], "podsUnreachable").unwrap();
    lab.wait_for("the address moves", |lab| lab.owner(addresses[0]).ok()?.filter(|now| *now != owner)).unwrap();
    let is_served = |lab: &Lab| failed_flows(lab, &addresses, Traffic::Idle).is_empty().then_some(());
    lab.wait_for("all clients are served", is_served).unwrap();
}

#[test]
fn a_pod_that_starts_on_a_sick_node_is_avoided() {
    let Some((lab, addresses, owner)) = scene(3) else { return };
    let sick = beside(&lab, &owner).remove(0);
    lab.endpoints_off(&sick).unwrap();
    wait_until_probes_pass(&lab);
    lab.impair(&sick, Defect::PodRoutes).unwrap();
    lab.wait_for_fault(&[&sick], "dryRunFailed").unwrap();

    lab.endpoints_on(&nodes(&lab)).unwrap();
    wait_until_avoided(&lab, &owner, &sick);
    is_served_by(&lab, &addresses, &beside(&lab, &sick));
}

#[test]
fn a_missing_block_is_reported_and_avoided_until_its_route_returns() {
    let Some((lab, _, _)) = scene(3) else { return };
    let address = publish_second(&lab, &nodes(&lab));
    let owner = lab.wait_for_owner(address).unwrap();
    let other = beside(&lab, &owner).remove(0);
    let block = second_address(&other).replace(".66", ".64/26");
    shell(&lab, &owner, &format!("ip route delete {block}"));

    is_served_by(&lab, &[address], &beside(&lab, &other));
    let fault = format!("it has no route to the pod {} on {other}", second_address(&other));
    lab.wait_for(&fault, |lab| lab.ferrolb(&owner, &["status"]).ok()?.find(&fault)).unwrap();
    let explanation = lab.ferrolb(&owner, &["explain", "second"]).unwrap();
    assert!(
        explanation.contains(&format!("avoid the IPv4 endpoints on {other} to which {owner} has no route")),
        "{explanation}"
    );

    // The address leaves only when the owner reaches no pod of it.
    assert_eq!(lab.wait_for_owner(address).unwrap(), owner);
    publish_second(&lab, std::slice::from_ref(&other));
    lab.wait_for("the address moves", |lab| lab.owner(address).ok()?.filter(|now| *now != owner)).unwrap();
    is_served_by(&lab, &[address], &[other]);

    lab.heal(&owner).unwrap();
    lab.wait_for("the fault ends", |lab| (!lab.ferrolb(&owner, &["status"]).ok()?.contains(&fault)).then_some(()))
        .unwrap();
}

#[test]
fn a_policy_that_drops_icmp_from_pods_makes_no_node_sick() {
    let Some((lab, addresses, owner)) = scene(5) else { return };
    wait_until_probes_pass(&lab);
    let all = nodes(&lab);
    let (most, last) = all.split_at(4);

    for filtering in [most, last] {
        for node in filtering {
            shell(&lab, node, FILTER);
        }
        nothing_is_avoided(&lab, &addresses, &owner);
        let has_no_fault = |node: &String| {
            let status = lab.ferrolb(node, &["status", "--output=json"]).unwrap();
            if status.contains("podsUnreachable") { Err(status) } else { Ok(()) }
        };
        throughout(ferrolb_lab::FAULTS_SHOW_WITHIN, || all.iter().try_for_each(has_no_fault)).unwrap();
    }
}
