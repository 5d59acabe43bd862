//! Routers and reflectors that advertise what is not theirs.

use ferrolb_lab::{Lab, RouteMode};

use super::pods::{
    Pings, add_values, block, has_bird, keeps_reaching, kernel, options, reaches, reboot, set_reflector, settled,
    start_bird,
};
use super::reports::{counts_nodes_without_route, output_is, says};
use crate::common::shell;

/// BIRD's static protocols with these prefixes.
fn static_protocols(ipv4: &[&str], ipv6: &[&str]) -> String {
    let mut lines = Vec::new();
    for (family, prefixes) in [("ipv4", ipv4), ("ipv6", ipv6)] {
        lines.push(format!("protocol static {{ {family};"));
        lines.extend(prefixes.iter().map(|prefix| format!("route {prefix} blackhole;")));
        lines.push("}".to_owned());
    }
    lines.join("\n")
}

/// Makes the client a router of node-1 that may advertise all private networks. It forwards nothing.
fn peer_with_the_client(lab: &Lab, protocols: &str, ipv4_options: &str) {
    let session = "local as 64512; passive; error wait time 1, 2; neighbor";
    let configuration = format!(
        "router id 10.10.0.100;
        {protocols}
        protocol bgp {{ {session} 10.10.0.11 as 64512; ipv4 {{ import none; export all; {ipv4_options} }}; }}
        protocol bgp {{ {session} fd00:10:10::11 as 64512; ipv6 {{ import none; export all; }}; }}"
    );
    start_bird(lab, "client", &configuration);

    let peer = "myASN: 64512, peerASN: 64512, connectTime: 1s, \
                nodeSelectors: [{matchLabels: {kubernetes.io/hostname: node-1}}]";
    let values = format!(
        "bgpPeers:\n\
         - {{name: ipv4, peerAddress: 10.10.0.100, {peer}}}\n\
         - {{name: ipv6, peerAddress: 'fd00:10:10::100', {peer}}}\n\
         bgpPeerOptions: [{{name: private, peers: [ipv4, ipv6], allowedPrefixes: [10.0.0.0/8, 'fd00::/8']}}]"
    );
    add_values(lab, &values);
}

/// Waits until node-1 has a route that begins with this text.
#[track_caller]
fn installs(lab: &Lab, text: &str) {
    let result = lab.wait_for(text, |lab| kernel(lab, "node-1").into_iter().find(|route| route.starts_with(text)));
    assert!(result.is_ok(), "no route `{text}`: {:#?}", kernel(lab, "node-1"));
}

#[test]
fn a_router_takes_neither_pods_nor_a_part_of_the_lan() {
    if !has_bird() {
        return;
    }
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    let pings = Pings::start(&lab, &[(1, 2), (1, 3)]);

    let ipv4 = ["10.244.2.0/25", "10.244.3.0/24", "10.244.1.2/32", "10.10.0.0/24", "10.10.0.12/32", "10.200.0.0/24"];
    let ipv6 = ["fd00:10:244:2::/65", "fd00:10:244:3::/64", "fd00:10:10::/112", "fd00:200::/64"];
    peer_with_the_client(&lab, &static_protocols(&ipv4, &ipv6), "");
    says(&lab, "node-1", &["bgp", "routes", "--received", "ipv4"], &ipv4);
    says(&lab, "node-1", &["bgp", "routes", "--received", "ipv6"], &ipv6);
    installs(&lab, "10.200.0.0/24 via 10.10.0.100");
    installs(&lab, "fd00:200::/64 via fd00:10:10::100");
    keeps_reaching(&lab, 1, 2, 20);
    assert_eq!(kernel(&lab, "node-1").len(), 8, "{:#?}", kernel(&lab, "node-1"));

    pings.none_is_lost("beside the router");
    counts_nodes_without_route(&lab, "node-1", 0);

    // The router's path does not count where it is the only one, either.
    lab.stop("node-3").unwrap();
    reboot(&lab, "node-1");
    installs(&lab, "10.200.0.0/24 via 10.10.0.100");
    installs(&lab, "fd00:200::/64 via fd00:10:10::100");
    reaches(&lab, "pod-1", 3);
    keeps_reaching(&lab, 1, 3, 20);
}

#[test]
fn a_route_that_covers_its_own_next_hop_does_not_keep_an_old_gateway() {
    if !has_bird() {
        return;
    }
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    let protocols = static_protocols(&["10.254.0.0/24", "10.255.0.0/24"], &[]);
    peer_with_the_client(&lab, &protocols, "next hop address 10.255.0.1;");
    says(&lab, "node-1", &["bgp", "routes", "--received", "ipv4"], &["10.254.0.0/24", "10.255.0.0/24"]);

    for gateway in ["10.10.0.2", "10.10.0.1"] {
        shell(&lab, "node-1", &format!("ip route replace default via {gateway}"));
        installs(&lab, &format!("10.254.0.0/24 via {gateway} "));
    }
}

#[test]
fn a_node_that_labels_itself_reflector_takes_no_pods_of_other_nodes() {
    if !has_bird() {
        return;
    }
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    let pings = Pings::start(&lab, &[(1, 2)]);

    // BIRD takes the place of the speaker, and packets that it attracts are lost.
    lab.stop("node-3").unwrap();
    block(&lab, "node-3", "forward", "iifname eth0");
    let ipv4 = ["10.244.2.0/24", "10.244.2.0/25", "10.244.2.128/25"];
    let ipv6 = ["fd00:10:244:2::/64", "fd00:10:244:2::/65"];
    let configuration = format!(
        "router id 10.10.0.13;
        {}
        protocol bgp {{
            local as 64512; neighbor 10.10.0.11 as 64512; connect delay time 1; connect retry time 1; error wait time 1, 2;
            ipv4 {{ import none; export all; }};
            ipv6 {{ import none; export all; next hop address fd00:10:10::13; }};
        }}",
        static_protocols(&ipv4, &ipv6)
    );
    start_bird(&lab, "node-3", &configuration);
    set_reflector(&lab, "node-3", true);

    output_is(&lab, "node-1", &["bgp", "summary"], "has only the reflector", |summary| !summary.contains("10.10.0.12"));
    says(&lab, "node-1", &["bgp", "routes", "--received", "10.10.0.13"], &[&ipv4[..], &ipv6].concat());
    keeps_reaching(&lab, 1, 2, 40);
    pings.none_is_lost("with the false reflector");

    let names_it = |message: &str| message.contains("reflector") && message.contains("node-3");
    lab.wait_for("an event names the new reflector", |lab| {
        lab.events().ok()?.into_iter().find(|event| event["message"].as_str().is_some_and(names_it))
    })
    .unwrap();
}
