//! Nodes that half-die, judged by the client, in both families.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_lab::{Defect, Family, Lab, Options, RouteMode, missing_rewriting};

use crate::common::{WEB, beside, can_run, client_is_served, lab_with, nodes, settled_owner, shell};

/// A lab whose only pod is not on the owner, with the Service's addresses and that owner.
fn scene(options: Options) -> Option<(Lab, Vec<IpAddr>, String)> {
    let options = Options { family: Family::Dual, profile: Some("relaxed".to_owned()), ..options };
    let (lab, address) = can_run(missing_rewriting()).then(|| lab_with(options))??;
    lab.wait_for_members().unwrap();
    let owner = settled_owner(&lab, address);
    lab.endpoints_on(&beside(&lab, &owner)[..1]).unwrap();

    let addresses = lab.service_addresses(WEB).unwrap();
    for address in &addresses {
        client_is_served(&lab, *address);
    }
    let pod = format!("10.244.{}.2", beside(&lab, &owner)[0].trim_start_matches("node-"));
    let passed = "nft list set ip ferrolb-dry-run passed || true";
    let source_ports = |lab: &Lab| -> BTreeSet<u16> {
        let notes = shell(lab, &owner, passed);
        notes.split(&format!(" . {pod}")).filter_map(|note| note.split_whitespace().last()?.parse().ok()).collect()
    };
    let first =
        lab.wait_for("a dry run has passed", |lab| Some(source_ports(lab)).filter(|ports| !ports.is_empty())).unwrap();
    // The speaker has noted the pass once the next round begins.
    let is_later = |lab: &Lab| Some(source_ports(lab)).filter(|ports| !ports.is_empty() && ports.is_disjoint(&first));
    lab.wait_for("a later dry run has passed", is_later).unwrap();
    Some((lab, addresses, owner))
}

fn leaves_the_owner(defect: Defect, networks: u8, cause: &str) {
    let Some((lab, addresses, owner)) = scene(Options { networks, ..Options::default() }) else { return };
    lab.impair(&owner, defect).unwrap();
    if defect == Defect::StaleProxy {
        lab.endpoints_on(&beside(&lab, &owner)[1..]).unwrap();
    }

    has_left(&lab, &addresses, &owner, defect.fault_code(), cause);
}

fn has_left(lab: &Lab, addresses: &[IpAddr], owner: &str, code: &str, cause: &str) {
    let names_it = |lab: &Lab| lab.wait_for_fault(&[owner], code).unwrap().find(cause);
    lab.wait_for(cause, names_it).unwrap();
    let asker = if lab.layout().firewall().is_none() { "client" } else { "firewall" };
    let has_moved = |lab: &Lab| {
        let answerers = lab.answerers(asker, addresses).unwrap();
        answerers.values().all(|nodes| nodes.len() == 1 && !nodes.contains(owner)).then_some(())
    };
    lab.wait_for("another node answers", has_moved).unwrap();
    for address in addresses {
        client_is_served(lab, *address);
    }
}

#[test]
fn an_address_leaves_a_node_whose_link_fails() {
    leaves_the_owner(Defect::Deaf, 1, "no neighbour answers");
    leaves_the_owner(Defect::Vlan, 1, "its gateway does not answer");
    leaves_the_owner(Defect::PodLink, 2, "on eth0");
    leaves_the_owner(Defect::Vlan, 2, "on eth1");
}

#[test]
fn an_address_leaves_a_node_whose_kernel_would_not_serve() {
    leaves_the_owner(Defect::Flush, 1, "is not translated");
    leaves_the_owner(Defect::StaleProxy, 1, "no ready endpoint");
    leaves_the_owner(Defect::LateProxy, 1, "kube-proxy has no rules");
    leaves_the_owner(Defect::ForwardDrop, 1, "is dropped");
    leaves_the_owner(Defect::PodRoutes, 1, "no route to the pods of other nodes");
}

#[test]
fn an_address_leaves_a_node_that_loses_its_default_route_or_closes_its_firewall_to_gossip_too() {
    let close = "for hook in input forward; do
        nft \"table inet closed { chain $hook { type filter hook $hook priority 0; iif != lo drop; }; }\"; done";
    for (script, cause) in
        [("ip route delete default", "affects IPv4; restore the default route"), (close, "is dropped")]
    {
        let Some((lab, addresses, owner)) = scene(Options::default()) else { return };
        shell(&lab, &owner, script);
        has_left(&lab, &addresses, &owner, "dryRunFailed", cause);
    }
}

#[test]
fn a_conflict_outlives_the_owner() {
    let Some((lab, _, owner)) = scene(Options::default()) else { return };
    lab.impair(&owner, Defect::ForeignHost).unwrap();
    lab.wait_for_fault(&beside(&lab, &owner), Defect::ForeignHost.fault_code()).unwrap();
    let answerers = lab.answerers("client", &[[10, 10, 52, 250].into()]).unwrap();
    assert_eq!(answerers.into_values().flatten().collect::<Vec<_>>(), ["control"]);
}

#[test]
fn a_check_that_only_reports_moves_nothing_and_no_dry_run_leaves_a_node() {
    let speaker_flags = vec!["--checks=report".to_owned()];
    let Some((lab, addresses, owner)) =
        scene(Options { nodes: 2, speaker_flags, routes: Some(RouteMode::HostGw), ..Options::default() })
    else {
        return;
    };
    // "flbdryrn" after a TCP header.
    let count = "nft 'table inet seen { chain runs { type filter hook prerouting priority -500; @th,160,64 0x666c62647279726e counter; }; }'";
    let hosts = ["gateway", "pod-1", "pod-2"];
    for host in hosts {
        shell(&lab, host, count);
    }
    // On the speaker's processor, nft cannot delete the table while a packet is between its first hook and its last.
    let delete = "cpu=$(taskset -cp $$ | sed 's/.*[ ,-]//'); taskset -cp $cpu $$
        taskset -acp $cpu $(pgrep --newest --exact --ns $$ --nslist net ferrolb-speaker)
        for i in $(seq 40); do nft delete table ip ferrolb-dry-run || true; sleep 0.05; done";
    for node in nodes(&lab) {
        shell(&lab, &node, delete);
    }

    lab.impair(&owner, Defect::Flush).unwrap();
    lab.wait_for_fault(&[&owner], Defect::Flush.fault_code()).unwrap();
    assert_eq!(settled_owner(&lab, addresses[0]), owner);
    for host in hosts {
        assert!(shell(&lab, host, "nft list table inet seen").contains("packets 0 "), "{host}");
    }
}

#[test]
fn a_dry_run_that_never_arrives_does_not_count_as_passed() {
    let Some((lab, _, owner)) = scene(Options { nodes: 2, ..Options::default() }) else { return };
    shell(&lab, &owner, "sysctl net.ipv6.conf.ferrolb-in.disable_ipv6=1");
    let says_so =
        |lab: &Lab| lab.ferrolb(&owner, &["status", "--output=json"]).ok()?.find("IPv6 is disabled on ferrolb-in");
    lab.wait_for("the status has a remark", says_so).unwrap();
}
