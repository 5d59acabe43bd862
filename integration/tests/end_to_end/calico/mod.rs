//! Nodes leave BIRD, configured as Calico configures it, for ferrolb one after the other, and go back, while pods of the others reach each
//! other.

mod beside_bird;
mod changes;
mod fabric;
pub(crate) mod felix;
mod reflector;

use std::path::Path;

use ferrolb_lab::{Family, Lab, Options, RouteMode, Router, skip};

use crate::common::{ferrolb, lab_with, run};
use crate::routes::reaches;

/// Calico's resources, for nodes with a block each.
pub(crate) const RESOURCES: &str = "\
apiVersion: crd.projectcalico.org/v1
kind: BGPConfiguration
metadata: {name: default}
spec: {asNumber: 64512}
---
apiVersion: crd.projectcalico.org/v1
kind: IPPool
metadata: {name: pods}
spec: {cidr: 10.244.0.0/16, ipipMode: Never, vxlanMode: Never}
---
apiVersion: crd.projectcalico.org/v1
kind: IPPool
metadata: {name: pods-v6}
spec: {cidr: 'fd00:10:244::/48', ipipMode: Never, vxlanMode: Never}
";

/// Values without any BGP peer of MetalLB's.
pub(crate) const VALUES: &str = "\
routeDistribution: {enabled: true, compat: calico}
configInline: {address-pools: [{name: default, protocol: layer2, addresses: [10.10.52.0/24, 'fd00:10:10::52:0/112']}]}
";

/// The lab's values for two routers, with 30 s of BFD in both directions: no session ends because the machine is busy.
const TWO_ROUTERS: &str = "
routeDistribution: {enabled: true, compat: calico}
configInline:
  address-pools:
  - {name: default, protocol: layer2, addresses: [10.10.52.0/24]}
  - {name: routed, protocol: bgp, auto-assign: false, addresses: [10.20.0.0/24]}
  bfd-profiles:
  - {name: patient, receive-interval: 10000, transmit-interval: 1000, detect-multiplier: 30}
  peers:
  - {my-asn: 64512, peer-asn: 64601, peer-address: 10.10.0.4, bfd-profile: patient}
  - {my-asn: 64512, peer-asn: 64602, peer-address: 10.10.0.5, bfd-profile: patient}
";

/// A resource of Calico as a YAML document.
fn object(kind: &str, name: &str, spec: &str) -> String {
    format!("---\napiVersion: crd.projectcalico.org/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

/// The object in which Calico states its version.
pub(crate) fn version(version: &str) -> String {
    object("ClusterInformation", "default", &format!("calicoVersion: {version}"))
}

/// A block of each family for this many nodes.
pub(crate) fn blocks(nodes: u8) -> String {
    let of_node = |number| {
        [("", format!("10.244.{number}.0/24")), ("-v6", format!("fd00:10:244:{number}::/64"))].map(|(suffix, cidr)| {
            let spec = format!("node: node-{number}, cidr: '{cidr}', state: confirmed, deleted: 'false'");
            object("BlockAffinity", &format!("block-{number}{suffix}"), &spec)
        })
    };
    (1..=nodes).flat_map(of_node).collect()
}

/// The output of a script that has to succeed.
fn shell(lab: &Lab, host: &str, script: &str) -> String {
    let (code, output) = run(lab, host, &["sh", "-c", script]);
    assert_eq!(code, Some(0), "{script}: {output}");
    output
}

/// The Node objects as the lab writes them, with what Calico adds, and who speaks BGP on each.
pub(crate) fn nodes(lab: &Lab, daemons: &[Option<&str>]) -> String {
    let mut text = lab.read("nodes.yaml").unwrap().unwrap();
    if !text.contains("annotations") {
        for number in 1..=daemons.len() {
            let address = format!(
                "  name: node-{number}\n  annotations: {{projectcalico.org/IPv4Address: 10.10.0.1{number}/16, \
                 projectcalico.org/IPv6Address: 'fd00:10:10::1{number}/64'}}\n"
            );
            text = text.replace(&format!("  name: node-{number}\n"), &address);
        }
    }
    for (number, daemon) in (1..).zip(daemons) {
        for known in ["", ", ferrolb.io/bgp-daemon: ferrolb", ", ferrolb.io/bgp-daemon: none"] {
            let label = daemon.map_or_default(|daemon| format!(", ferrolb.io/bgp-daemon: {daemon}"));
            let of = |label: &str| format!("hostname: node-{number}, kubernetes.io/os: linux{label}}}");
            text = text.replace(&of(known), &of(&label));
        }
    }
    text
}

/// BIRD's configuration on a node, with the templates and filters of Calico: LOCAL_PREF is what the metric leaves of 2147483647.
fn bird(number: u8) -> String {
    let others = (1..=3).filter(|other| *other != number);
    let peer = |other: u8, family: &str, host: &str| {
        // Of two nodes the one with the lower address connects.
        let passive = if other > number { "on" } else { "off" };
        format!(
            "protocol bgp Mesh_{family}_{other} {{ local {host}{number} as 64512; neighbor {host}{other} as 64512; multihop; \
             passive {passive}; connect delay time 2; connect retry time 5; graceful restart on; \
             {family} {{ import all; export filter calico_export; gateway recursive; add paths on; }}; }}\n"
        )
    };
    let sessions: String =
        others.map(|other| peer(other, "ipv4", "10.10.0.1") + &peer(other, "ipv6", "fd00:10:10::1")).collect();
    let kernel = |family: &str| {
        format!(
            "protocol kernel {{ learn; persist; scan time 2; metric 0; merge paths on; graceful restart; \
             {family} {{ import all; export filter calico_kernel; }}; }}\n"
        )
    };
    format!(
        "router id 10.10.0.1{number};\n\
         filter calico_export {{ if source = RTS_STATIC then {{ bgp_local_pref = 2147482623; accept; }} reject; }}\n\
         filter calico_kernel {{ if source = RTS_BGP then {{ krt_metric = 1024; accept; }} reject; }}\n\
         protocol device {{ scan time 2; }}\n\
         protocol direct {{ ipv4; ipv6; interface -\"pod*\", -\"kube-ipvs*\", \"*\"; }}\n\
         protocol static {{ ipv4; route 10.244.{number}.0/24 blackhole; }}\n\
         protocol static {{ ipv6; route fd00:10:244:{number}::/64 blackhole; }}\n{}{}{sessions}",
        kernel("ipv4"),
        kernel("ipv6")
    )
}

fn start_bird(lab: &Lab, number: u8, configuration: &str) {
    let script = format!(
        "cat > /run/lab/bird-{number}.conf <<'END'\n{configuration}END\nbird -c /run/lab/bird-{number}.conf -s /run/lab/bird-{number}.ctl \
         -P /run/lab/bird-{number}.pid 2>&1"
    );
    let node = format!("node-{number}");
    assert_eq!(run(lab, &node, &["sh", "-c", &script]), (Some(0), String::new()));
}

/// Kills BIRD as the end of a container does: without a NOTIFICATION to the peers.
fn kill_bird(lab: &Lab, number: u8) {
    let script = format!("kill -9 $(cat /run/lab/bird-{number}.pid)");
    assert_eq!(run(lab, &format!("node-{number}"), &["sh", "-c", &script]).0, Some(0));
}

/// Waits until a node has the routes to the pods of both others, by this daemon alone.
fn has_routes(lab: &Lab, number: u8, protocol: &str) {
    let node = format!("node-{number}");
    lab.wait_for(&format!("{node} has its routes by {protocol}"), |lab| {
        let count = |protocol: &str| {
            let of = |ip: &str| run(lab, &node, &["ip", ip, "route", "show", "proto", protocol]).1;
            (of("-4") + &of("-6")).lines().filter(|route| !route.starts_with("blackhole")).count()
        };
        let other = if protocol == "bird" { "179" } else { "bird" };
        (count(protocol) == 4 && count(other) == 0).then_some(())
    })
    .unwrap_or_else(|error| {
        let routes = ["-4", "-6"].map(|ip| run(lab, &node, &["ip", ip, "route"]).1);
        panic!("{error}: {routes:#?}\n{}", lab.logs(&format!("speaker-{node}")).unwrap().unwrap_or_default())
    });
}

/// Waits until every node that ferrolb serves has its sessions: one for each family and other node.
fn has_sessions(lab: &Lab, number: u8) {
    lab.wait_for(&format!("the sessions of node-{number} are up"), |lab| {
        let summary = ferrolb(lab, &format!("node-{number}"), &["bgp", "summary"]).ok()?;
        (summary.matches("Established").count() == 4).then_some(())
    })
    .unwrap();
}

fn has_bird() -> bool {
    let there = ["/usr/sbin/bird", "/sbin/bird"].iter().any(|program| Path::new(program).is_file());
    if !there {
        skip("BIRD is not installed: run `sudo lab/setup.sh bgp`");
    }
    there
}

/// The numbers of routes and of withdrawals that a router has received in its session, repeated ones included.
fn received(lab: &Lab, router: &str) -> [u32; 2] {
    let protocols = shell(lab, router, &format!("birdc -s /run/lab/{router}/bird.ctl show protocols all"));
    let session = protocols.split_once("Established").unwrap_or_default().1;
    ["Import updates:", "Import withdraws:"].map(|label| {
        let counts = session.split_once(label).unwrap_or_default().1;
        counts.split_whitespace().next().map_or(0, |count| count.parse().unwrap())
    })
}

/// The node's address and port in a router's BGP connection.
fn connection(lab: &Lab, router: &str) -> Option<String> {
    let sockets = shell(lab, router, "ss --no-header --tcp --numeric state established sport = :179");
    sockets.split_whitespace().nth(3).map(str::to_owned)
}

#[test]
fn a_change_of_a_filter_or_a_peer_costs_the_sessions_with_other_routers_no_message() {
    if !has_bird() {
        return;
    }
    let options = Options {
        nodes: 1,
        routers: vec![Router::Bird; 2],
        values: Some(VALUES.to_owned()),
        routes: Some(RouteMode::Mesh),
        speaker_flags: vec!["--compat=calico".to_owned()],
        ..Options::default()
    };
    let Some((lab, _)) = lab_with(options) else { return };
    felix::program(&lab, 1);
    // The first sessions start with the whole configuration, so that the routers count nothing of an earlier one.
    lab.stop("node-1").unwrap();
    lab.apply("values.yaml", TWO_ROUTERS).unwrap();
    lab.apply("nodes.yaml", &nodes(&lab, &[None])).unwrap();
    let resources = |actions: [&str; 2]| {
        let of_router = |(number, action): (u8, &str)| {
            format!(
                "---\napiVersion: crd.projectcalico.org/v1\nkind: BGPPeer\nmetadata: {{name: tor-{number}}}\n\
                 spec: {{peerIP: 10.10.0.{host}, asNumber: 6460{number}, filters: [to-{number}]}}\n\
                 ---\napiVersion: crd.projectcalico.org/v1\nkind: BGPFilter\nmetadata: {{name: to-{number}}}\n\
                 spec: {{exportV4: [{{matchOperator: In, cidr: 10.244.0.0/16, action: {action}}}]}}\n",
                host = number + 3
            )
        };
        let services = "{asNumber: 64512, serviceClusterIPs: [{cidr: 10.96.0.0/12}]}";
        RESOURCES.replace("{asNumber: 64512}", services) + &(1..).zip(actions).map(of_router).collect::<String>()
    };
    let has_route = |router: &str| shell(&lab, router, "ip route show 10.244.1.0/24").contains("via 10.10.0.11");
    // The routers count, not the speaker: its metrics trail its messages.
    let has_received = |router: &str, expected: [u32; 2], reaches_pods: bool| {
        lab.wait_for(&format!("{router} has received {expected:?}"), |lab| {
            (received(lab, router) == expected && has_route(router) == reaches_pods).then_some(())
        })
        .unwrap_or_else(|error| panic!("{error}: {:?}", received(&lab, router)));
        connection(&lab, router).unwrap()
    };
    // The second route is the network of Services, which shows that Calico's resources are in force.
    lab.apply("calico.yaml", &resources(["Accept", "Accept"])).unwrap();
    lab.start("node-1").unwrap();
    let [first, second] = ["tor-1", "tor-2"].map(|router| has_received(router, [2, 0], true));
    lab.apply("calico.yaml", &resources(["Reject", "Accept"])).unwrap();
    assert_eq!(has_received("tor-1", [2, 1], false), first, "a filter costs one withdrawal, and no session");
    lab.apply("calico.yaml", &resources(["Reject", "Accept"]).replace("filters: [to-1]", "maxRestartTime: 30s"))
        .unwrap();
    // BIRD keeps its counters if it accepts the new connection before it has read the NOTIFICATION on the old one.
    let has_new_session = |lab: &Lab| (connection(lab, "tor-1")? != first && has_route("tor-1")).then_some(());
    lab.wait_for("a new session has the restart time in its OPEN", has_new_session).unwrap();
    let logs = || ["speaker-node-1", "bird-tor-2"].map(|name| lab.logs(name).unwrap().unwrap_or_default()).concat();
    assert_eq!((received(&lab, "tor-2"), connection(&lab, "tor-2")), ([2, 0], Some(second)), "{}", logs());

    // The network of Services is advertised, too. What a router sends to an address without one does not go back.
    let from_router = |address: &str| {
        run(&lab, "node-1", &["ip", "route", "get", address, "from", "10.10.0.4", "iif", "eth0"]).0 == Some(0)
    };
    let advertised = ferrolb(&lab, "node-1", &["bgp", "routes", "--advertised", "peer2"]).unwrap();
    assert!(advertised.contains("10.96.0.0/12"), "{advertised}");
    lab.wait_for("the node drops it", |_| (!from_router("10.96.7.7")).then_some(())).unwrap();
    assert!(from_router("10.244.1.2"));
}

#[test]
fn nodes_leave_calicos_bird_one_by_one_and_go_back_without_a_lost_packet_between_the_others() {
    if !has_bird() {
        return;
    }
    let speaker_flags = vec!["--compat=calico".to_owned(), "--compat-labelled-nodes-only".to_owned()];
    let options = Options { family: Family::Dual, routes: Some(RouteMode::Mesh), speaker_flags, ..Options::default() };
    let Some((lab, _)) = lab_with(options) else { return };
    felix::program(&lab, 3);
    let values = lab.read("values.yaml").unwrap().unwrap();
    lab.apply("values.yaml", &values.replacen("mode: mesh", "compat: calico", 1)).unwrap();
    lab.apply("calico.yaml", &(RESOURCES.to_owned() + &blocks(3))).unwrap();
    let mut daemons = [None; 3];
    lab.apply("nodes.yaml", &nodes(&lab, &daemons)).unwrap();
    for number in 1..=3 {
        start_bird(&lab, number, &bird(number));
    }
    for number in 1..=3 {
        has_routes(&lab, number, "bird");
    }

    reaches(&lab, "pod-1", 2);
    reaches(&lab, "pod-2", 3);
    let pods = [(1, 2, 3), (2, 3, 1), (3, 1, 2)];
    for to_ferrolb in [true, false] {
        for (moved, from, to) in pods {
            let addresses = [format!("10.244.{to}.2"), format!("fd00:10:244:{to}::2")];
            let pings = addresses.map(|address| lab.ping(&format!("pod-{from}"), &address, &[]).unwrap());
            let mut set = |daemon| {
                daemons[moved - 1] = daemon;
                lab.apply("nodes.yaml", &nodes(&lab, &daemons)).unwrap();
            };
            let number = u8::try_from(moved).unwrap();
            if to_ferrolb {
                set(Some("none"));
                kill_bird(&lab, number);
                set(Some("ferrolb"));
                has_routes(&lab, number, "179");
                has_sessions(&lab, number);
                let peers = ferrolb(&lab, &format!("node-{number}"), &["bgp", "peers"]).unwrap();
                assert_eq!(peers.matches("several paths").count(), 2 * (3 - moved), "ADD-PATH from BIRD: {peers}");
            } else {
                set(None);
                has_routes(&lab, number, "bird");
                let listeners = |lab: &Lab| shell(lab, &format!("node-{number}"), "ss -Htln sport = :179");
                lab.wait_for("BIRD's port is free", |lab| listeners(lab).is_empty().then_some(())).unwrap();
                start_bird(&lab, number, &bird(number));
                lab.wait_for("BIRD's sessions are up", |lab| {
                    let status = ["birdc", "-s", &format!("/run/lab/bird-{number}.ctl"), "show", "protocols"];
                    (run(lab, &format!("node-{number}"), &status).1.matches("Established").count() == 4).then_some(())
                })
                .unwrap();
            }
            for ping in pings {
                let packets = ping.finish().unwrap();
                assert!(packets.sent > 0 && packets.lost == 0, "node-{moved}, to ferrolb: {to_ferrolb}: {packets:?}");
            }
        }
    }
}
