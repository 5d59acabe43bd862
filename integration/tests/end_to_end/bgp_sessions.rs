//! Other kinds of sessions than the lab's default, through the whole speaker: iBGP, and unnumbered on an interface.

use ferrolb_lab::{Family, Lab, Options};
use serde_json::Value;

use crate::bgp::{lab, lab_without_bfd, service, sessions, times_established, vtysh};
use crate::common::{ferrolb, nodes, shell};

/// The routers' own configuration expects the nodes in AS 64512: the first peer stays down until FRR's configuration changes.
const INSIDE: &str = "
ipAddressPools:
- {name: default, addresses: [10.10.52.0/24]}
- {name: routed, addresses: [10.20.0.0/24, \"fd00:10:20::/112\"], autoAssign: false}
l2Advertisements:
- {name: lan, ipAddressPools: [default]}
bgpAdvertisements:
- {name: routed, ipAddressPools: [routed], localPref: 250}
bgpPeers:
- {name: inside, myASN: 64601, peerASN: 64601, peerAddress: 10.10.0.4}
";

const AT_INTERFACE: &str = "
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: neighbour, namespace: ferrolb-system}
spec: {myASN: 64512, dynamicASN: external, interface: eth0}
";

/// FRR uses multihop BFD for every peer with `ebgp-multihop`, whether directly connected or not.
const AS_IF_FAR: &str = "
apiVersion: metallb.io/v1beta1
kind: BFDProfile
metadata: {name: patient, namespace: ferrolb-system}
spec: {receiveInterval: 1000, transmitInterval: 1000}
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: far, namespace: ferrolb-system}
spec: {myASN: 64512, peerASN: 64601, peerAddress: \"fd00:10:10::4\", ebgpMultiHop: true, bfdProfile: patient}
";

fn paths(lab: &Lab, family: &str, prefix: &str) -> Vec<Value> {
    let route = vtysh(lab, &[&format!("show bgp {family} unicast {prefix} json")]);
    let route: Value = serde_json::from_str(&route).unwrap();
    route["paths"].as_array().cloned().unwrap_or_default()
}

#[test]
fn a_router_is_met_inside_the_as_at_an_interface_and_as_if_it_were_far_away() {
    let options = Options { nodes: 1, family: Family::Dual, values: Some(INSIDE.to_owned()), ..Options::default() };
    let Some(lab) = lab(options) else { return };
    let address = lab.layout().node("node-1").unwrap().addresses.iter().find(|address| address.is_ipv4()).unwrap();
    let neighbor = |words: &str| format!("neighbor {address} {words}");
    let expect = [
        "configure terminal",
        "router bgp 64601",
        &format!("no {}", neighbor("peer-group nodes")),
        &neighbor("remote-as 64601"),
        &neighbor("passive"),
        "address-family ipv4 unicast",
        &neighbor("activate"),
    ];
    lab.wait_for("FRR listens", |lab| {
        let bgpd = ["vtysh", "--vty_socket", "/run/lab/tor-1", "-d", "bgpd", "-c", "show bgp summary"];
        lab.exec("tor-1", &bgpd).unwrap().status.success().then_some(())
    })
    .unwrap();
    vtysh(&lab, &expect);
    service(&lab, "Cluster", &nodes(&lab));
    lab.wait_for("the router of our AS has the route as it is preferred", |lab| {
        let paths = paths(lab, "ipv4", "10.20.0.0/32");
        let [path] = paths.as_slice() else { return None };
        let inside = path["peer"]["type"] == "internal" && path["aspath"]["string"] == "Local";
        (inside && path["locPrf"] == 250).then_some(())
    })
    .unwrap();
    let established = times_established(&lab, "node-1")["inside"];

    let expect = [
        "configure terminal",
        "router bgp 64601",
        "no bgp ebgp-requires-policy",
        "neighbor eth0 interface remote-as external",
        "neighbor eth0 capability extended-nexthop",
        "address-family ipv4 unicast",
        "neighbor eth0 activate",
        "exit-address-family",
        "address-family ipv6 unicast",
        "neighbor eth0 activate",
    ];
    vtysh(&lab, &expect);
    lab.apply("neighbour.yaml", AT_INTERFACE).unwrap();
    lab.wait_for("the router at the interface has both routes", |lab| {
        let of = |family, prefix| {
            let mut paths = paths(lab, family, prefix).into_iter();
            paths.any(|path| {
                let hops = path["nexthops"].as_array().cloned().unwrap_or_default();
                let local = hops.iter().any(|hop| hop["scope"] == "link-local");
                path["peer"]["interface"] == "eth0" && path["aspath"]["string"] == "64512" && local
            })
        };
        (of("ipv4", "10.20.0.0/32") && of("ipv6", "fd00:10:20::/128")).then_some(())
    })
    .unwrap();
    let names_it = |lab: &Lab| ferrolb(lab, "node-1", &["bgp", "summary"]).unwrap().find("eth0:179");
    lab.wait_for("the summary names the interface", names_it).unwrap();

    let address = lab.layout().node("node-1").unwrap().addresses.iter().find(|address| address.is_ipv6()).unwrap();
    // Without it, FRR 10.3.0 starts no multihop BFD.
    let source = format!("neighbor {address} update-source fd00:10:10::4");
    vtysh(&lab, &["configure terminal", "router bgp 64601", &source, &format!("neighbor {address} ebgp-multihop 255")]);
    lab.apply("far.yaml", AS_IF_FAR).unwrap();
    let of = |name: &str| sessions(&lab, "node-1").into_iter().find(|peer| peer["name"] == name);
    lab.wait_for("BFD watches over several hops", |_| (of("far")?["bfd"]["state"] == "Up").then_some(())).unwrap();
    let inside = of("inside").unwrap();
    assert!(
        inside["state"] == "Established" && inside["established"] == established,
        "a new peer is no concern of it: {inside}"
    );
}

#[test]
fn a_router_two_hops_away_is_reached_if_only_the_local_asn_differs() {
    let values = INSIDE.replace("peerAddress: 10.10.0.4", "localASN: 64512, peerAddress: 10.99.0.4, connectTime: 1s");
    let Some(lab) = lab_without_bfd(Options { nodes: 1, values: Some(values), ..Options::default() }) else { return };
    shell(&lab, "tor-1", "ip address add 10.99.0.4/32 dev lo");
    shell(
        &lab,
        "gateway",
        "cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects; ip route add 10.99.0.4 via 10.10.0.4",
    );
    shell(&lab, "node-1", "ip route add 10.99.0.4 via 10.10.0.1");
    lab.wait_for("the session is established", |lab| {
        sessions(lab, "node-1").into_iter().find(|peer| peer["state"] == "Established")
    })
    .unwrap();
}
