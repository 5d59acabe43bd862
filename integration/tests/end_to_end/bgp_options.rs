//! Tests of BGPPeerOptions and BGPAdvertisementOptions with real routers.

use std::collections::BTreeMap;

use ferrolb_lab::{Lab, Options};
use serde_json::Value;

use crate::bgp::{lab_without_bfd, times_established, vtysh};
use crate::common::ferrolb;

const VIP: &str = "10.20.0.0/32";

const PLAIN: &str = "
ipAddressPools:
- {name: default, addresses: [10.10.52.0/24]}
- {name: routed, addresses: [10.20.0.0/24], autoAssign: false}
l2Advertisements:
- {name: lan, ipAddressPools: [default]}
bgpAdvertisements:
- {name: routed, ipAddressPools: [routed]}
bgpPeers:
- {name: one, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4}
- {name: two, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5}
";

const OPTIONS: &str = "
apiVersion: ferrolb.io/v1alpha1
kind: BGPPeerOptions
metadata: {name: dialled, namespace: ferrolb-system}
spec: {peers: [one], connectionMode: Passive}
---
apiVersion: ferrolb.io/v1alpha1
kind: BGPAdvertisementOptions
metadata: {name: weighted, namespace: ferrolb-system}
spec: {advertisements: [routed], med: 50, extendedCommunities: ['rt:64512:7'], linkBandwidth: Transitive}
";

/// A Service with `externalTrafficPolicy: Local` and so many endpoints on each node.
fn service(lab: &Lab, endpoints: &[(&str, u8)]) {
    let each = endpoints.iter().flat_map(|(node, count)| (1..=*count).map(move |number| (node, number)));
    let endpoints: Vec<String> = each
        .enumerate()
        .map(|(index, (node, _))| {
            format!("{{addresses: [10.244.9.{index}], nodeName: {node}, conditions: {{ready: true}}}}")
        })
        .collect();
    let text = format!(
        "apiVersion: v1\n\
         kind: Service\n\
         metadata: {{name: api, namespace: default, annotations: {{metallb.io/address-pool: routed}}}}\n\
         spec: {{type: LoadBalancer, externalTrafficPolicy: Local, clusterIP: 10.96.0.77, ports: [{{port: 80}}]}}\n\
         ---\n\
         apiVersion: discovery.k8s.io/v1\n\
         kind: EndpointSlice\n\
         metadata: {{name: api-v4, namespace: default, labels: {{kubernetes.io/service-name: api}}}}\n\
         addressType: IPv4\n\
         ports: [{{port: 8080, protocol: TCP}}]\n\
         endpoints: [{}]\n",
        endpoints.join(", ")
    );
    lab.apply("api.yaml", &text).unwrap();
}

/// The weights of the next hops in the kernel of FRR's router, by the node that has the address.
fn weights(lab: &Lab) -> BTreeMap<String, u64> {
    let output = lab.exec("tor-1", &["ip", "-json", "route", "show", VIP]).unwrap();
    let routes: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let hops = routes[0]["nexthops"].as_array().cloned().unwrap_or_default();
    let of = |hop: &Value| {
        let gateway = hop["gateway"].as_str()?.parse().ok()?;
        let node = lab.layout().nodes().find(|node| node.addresses.contains(&gateway))?;
        Some((node.name.clone(), hop["weight"].as_u64()?))
    };
    hops.iter().filter_map(of).collect()
}

#[test]
fn routers_connect_to_a_passive_speaker_and_give_each_node_its_share() {
    let Some(lab) = lab_without_bfd(Options { nodes: 2, values: Some(PLAIN.to_owned()), ..Options::default() }) else {
        return;
    };
    service(&lab, &[("node-1", 3), ("node-2", 1)]);
    let both = |first: u64, second: u64| BTreeMap::from([("node-1".to_owned(), first), ("node-2".to_owned(), second)]);
    lab.wait_for("the nodes are next hops alike", |lab| (weights(lab) == both(1, 1)).then_some(())).unwrap();
    let counts = || ["node-1", "node-2"].map(|node| (node, times_established(&lab, node)));
    let established = counts();

    lab.apply("options.yaml", OPTIONS).unwrap();
    // FRR 8.4 scales the weights to a sum of 100, and 10.3 to a maximum of 254.
    let three_to_one = [both(75, 25), both(254, 84)];
    lab.wait_for("connections go by the number of endpoints", |lab| three_to_one.contains(&weights(lab)).then_some(()))
        .unwrap();
    let at_frr = vtysh(&lab, &["show bgp ipv4 unicast 10.20.0.0/32 json"]);
    let route: Value = serde_json::from_str(&at_frr).unwrap();
    let paths = route["paths"].as_array().unwrap();
    assert!(paths.len() == 2 && paths.iter().all(|path| path["metric"] == 50), "{at_frr}");
    assert!(at_frr.contains("RT:64512:7") && at_frr.contains("LB:64512:375000 (3.000 Mbps)"), "{at_frr}");
    lab.wait_for("BIRD has MED and communities, too", |lab| {
        let command = ["birdc", "-s", "/run/lab/tor-2/bird.ctl", "show route all 10.20.0.0/32"];
        let shown = String::from_utf8(lab.exec("tor-2", &command).unwrap().stdout).unwrap();
        (shown.matches("BGP.med: 50").count() == 2 && shown.matches("(rt, 64512, 7)").count() == 2).then_some(())
    })
    .unwrap();
    assert_eq!(counts(), established, "no option of these ends a session");

    // From now on the router opens the connection.
    vtysh(&lab, &["configure terminal", "router bgp 64601", "no neighbor nodes passive"]);
    vtysh(&lab, &["clear bgp *"]);
    for (node, before) in established {
        let once_more = format!("established {} times", before["one"] + 1);
        lab.wait_for(&format!("the router has connected to {node}"), |lab| {
            let details = ferrolb(lab, node, &["bgp", "peers", "one"]).ok()?;
            (details.contains(":179 - 10.10.0.4:") && details.contains(&once_more)).then_some(())
        })
        .unwrap();
        assert_eq!(times_established(&lab, node)["two"], before["two"], "{node}");
    }
    lab.wait_for("the shares are as before", |lab| three_to_one.contains(&weights(lab)).then_some(())).unwrap();
}
