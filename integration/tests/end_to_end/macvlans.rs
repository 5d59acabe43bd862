//! Pods on a macvlan, which reach their own node only by a macvlan of that node.

use std::net::IpAddr;
use std::time::Duration;

use ferrolb_lab::{Family, Lab, Options};

use crate::common::{WEB, beside, client_is_served, lab_with, nodes, run, settled_owner, shell, target};

/// Gives a node a macvlan of its own, and the pod `guest` on another one. The pod keeps its neighbours for hours.
const SET_UP: &str = "ip link add shim0 link eth0 address 02:00:00:00:70:0$N up type macvlan mode bridge
    ip address add 10.10.71.$N dev shim0; ip route add 10.10.70.$N dev shim0
    ip address add fd00:10:10::71:$N dev shim0 nodad; ip route add fd00:10:10::70:$N dev shim0
    ip netns add guest-$N; ip link add net1 link eth0 netns guest-$N type macvlan mode bridge
    nsenter --net=/run/netns/guest-$N sh -ec \"ip link set net1 up; ip address add 10.10.70.$N/16 dev net1
      ip address add fd00:10:10::70:$N/64 dev net1 nodad
      for cache in arp_cache ndisc_cache; do ip ntable change name \\$cache dev net1 base_reachable 36000000; done\"";

fn scene(values: Option<&str>) -> Option<(Lab, Vec<IpAddr>)> {
    let options = Options {
        nodes: 2,
        family: Family::Dual,
        values: values.map(str::to_owned),
        profile: Some("relaxed".to_owned()),
        ..Options::default()
    };
    let (lab, _) = lab_with(options)?;
    for node in nodes(&lab) {
        shell(&lab, &node, &format!("set -e; N={}; {SET_UP}", node.trim_start_matches("node-")));
    }
    let addresses = lab.service_addresses(WEB).unwrap();
    Some((lab, addresses))
}

fn guest_is_served(lab: &Lab, node: &str, addresses: &[IpAddr]) {
    let namespace = format!("--net=/run/netns/guest-{}", node.trim_start_matches("node-"));
    for address in addresses {
        let url = format!("http://{}", target(*address));
        let is_served = |lab: &Lab| {
            run(lab, node, &["nsenter", &namespace, "curl", "-gs", "-m", "2", &url])
                .1
                .starts_with("node-")
                .then_some(())
        };
        lab.wait_for(&format!("the pod on {node} reaches {address}"), is_served).unwrap();
    }
}

/// The hardware addresses with which the client's requests are answered.
fn answers(lab: &Lab, addresses: &[IpAddr]) -> Vec<String> {
    let answers = lab.answers("client", addresses, Duration::from_secs(1)).unwrap();
    let mut macs: Vec<String> = answers.values().flatten().map(|answer| answer.mac.to_string()).collect();
    macs.dedup();
    macs
}

#[test]
fn a_pod_reaches_the_services_of_its_own_node_also_after_a_move_and_other_hosts_see_no_macvlan() {
    let Some((lab, addresses)) = scene(None) else { return };
    lab.wait_for_members().unwrap();
    let owner = settled_owner(&lab, addresses[0]);
    let other = beside(&lab, &owner).remove(0);
    for node in [&owner, &other] {
        guest_is_served(&lab, node, &addresses);
    }
    assert_eq!(answers(&lab, &addresses), [lab.mac_of(&owner).unwrap().to_string()]);

    lab.kill(&owner).unwrap();
    guest_is_served(&lab, &other, &addresses);
    assert_eq!(answers(&lab, &addresses), [lab.mac_of(&other).unwrap().to_string()]);
    for address in addresses {
        client_is_served(&lab, address);
        assert_eq!(lab.client_arp(address).unwrap(), lab.mac_of(&other));
    }
}

#[test]
fn a_listed_macvlan_announces_in_place_of_its_parent() {
    let values = "ipAddressPools: [{name: lan, addresses: [10.10.52.0/24, 'fd00:10:10::52:0/112']}]\n\
                  l2Advertisements: [{name: lan, interfaces: [shim0]}]\n";
    let Some((lab, addresses)) = scene(Some(values)) else { return };
    for node in nodes(&lab) {
        guest_is_served(&lab, &node, &addresses);
    }
    for &address in &addresses {
        client_is_served(&lab, address);
    }
    let is_of_macvlan =
        |lab: &Lab| matches!(&answers(lab, &addresses)[..], [mac] if mac.starts_with("02:00:00:00:70:")).then_some(());
    lab.wait_for("one macvlan answers", is_of_macvlan).unwrap();
    for node in nodes(&lab) {
        let status = lab.ferrolb(&node, &["status"]).unwrap();
        assert!(!status.contains("IPAddressPool"), "{status}");
    }
}
