//! The routes that a speaker installs, beside those that BIRD's kernel protocol makes of the same UPDATEs.
//!
//! ```text
//!                     ┌─ node-3: BIRD  ─┐      node-1: speaker
//!   node-6: origin ───┼─ node-4: FRR   ─┼───<
//!                     └─ node-5: GoBGP ─┘      node-2: BIRD, for comparison
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use ferrolb_lab::{Family, Lab, Options, RouteMode, Router, missing_routers, skip};
use serde_json::Value;

use crate::common::{can_run, ferrolb, lab_with, run};

const NODES_ASN: u32 = 64_512;
/// Last octets of the addresses of the three daemons in the middle, and of the origin.
const MIDDLE: [u8; 3] = [13, 14, 15];
const ORIGIN: u8 = 16;

/// Gateways and their weights, by prefix.
type Routes = BTreeMap<String, BTreeSet<(String, u64)>>;

/// The address family of sessions and routes.
#[derive(Clone, Copy)]
struct AddressFamily {
    /// Name in the daemons' configurations.
    name: &'static str,
    /// Option of `ip`.
    option: &'static str,
    /// Address of a host, without its number.
    link: &'static str,
    /// The network that contains all prefixes.
    all: &'static str,
    /// The prefix of two numbers.
    prefix: fn(u8, u8) -> String,
}

const IPV4: AddressFamily = AddressFamily {
    name: "ipv4",
    option: "-4",
    link: "10.10.0.",
    all: "100.64.0.0/10",
    prefix: |a, b| format!("100.{a}.{b}.0/24"),
};
const IPV6: AddressFamily = AddressFamily {
    name: "ipv6",
    option: "-6",
    link: "fd00:10:10::",
    all: "2001:db8::/32",
    prefix: |a, b| format!("2001:db8:{a}:{b}::/64"),
};

/// Starts a daemon in the background; `$f` in its command is its configuration file.
fn start(lab: &Lab, host: u8, configuration: &str, command: &str) {
    let script = format!(
        "d=/run/lab/daemon-{host}; f=$d/conf; mkdir -m 777 $d; cat >$f <<'END'\n{configuration}\nEND\n{command} >$d/log 2>&1 </dev/null &"
    );
    assert_eq!(run(lab, &format!("node-{}", host - 10), &["sh", "-c", &script]), (Some(0), String::new()));
}

fn start_bird(lab: &Lab, host: u8, protocols: &str) {
    let text =
        format!("router id 10.10.0.{host};\nprotocol device {{}}\nprotocol direct {{ ipv4; ipv6; }}\n{protocols}");
    start(lab, host, &text, "bird -f -c $f -s $d/ctl");
}

fn bird_peer(link: &str, asn: u32, (peer, peer_asn): (u8, u32), options: &str) -> String {
    format!(
        "protocol bgp p{peer} {{ local as {asn}; neighbor {link}{peer} as {peer_asn}; connect delay time 1; connect retry time 1; \
         error wait time 1, 2; {options} }}\n"
    )
}

/// Starts the daemons in the middle. They reflect what they have from peers of their own AS.
fn start_middle(lab: &Lab, AddressFamily { name, link, .. }: AddressFamily, asn: u32) {
    let mut bird = String::new();
    let mut frr =
        format!("router bgp {asn}\n bgp router-id 10.10.0.14\n no bgp ebgp-requires-policy\n coalesce-time 0\n");
    let mut gobgp = format!("[global.config]\nas = {asn}\nrouter-id = '10.10.0.15'\n");
    for (peer, peer_asn) in [(11, NODES_ASN), (12, NODES_ASN), (ORIGIN, asn)] {
        let (address, client) = (format!("{link}{peer}"), peer_asn == asn);
        let role = if client { "rr client;" } else { "" };
        bird += &bird_peer(
            link,
            asn,
            (peer, peer_asn),
            &format!("passive; {role} {name} {{ import all; export where source = RTS_BGP; }};"),
        );
        writeln!(frr, " neighbor {address} remote-as {peer_asn}\n neighbor {address} passive").unwrap();
        writeln!(frr, " address-family {name} unicast\n neighbor {address} activate").unwrap();
        if client {
            writeln!(frr, " neighbor {address} route-reflector-client").unwrap();
        }
        frr += " exit-address-family\n";
        writeln!(
            gobgp,
            "[[neighbors]]\n[neighbors.config]\nneighbor-address = '{address}'\npeer-as = {peer_asn}\n[neighbors.transport.config]\n\
             passive-mode = true\n[neighbors.route-reflector.config]\nroute-reflector-client = {client}"
        )
        .unwrap();
    }
    start_bird(lab, 13, &bird);
    // bgpd refuses link-local next hops unless zebra has told it the interfaces.
    let options = "-z $d/zserv --vty_socket $d -P 0 --log stdout";
    let zebra = format!("/usr/lib/frr/zebra -d -f /dev/null -i $d/zebra.pid {options}");
    start(lab, 14, &frr, &format!("({zebra} && exec /usr/lib/frr/bgpd -f $f -i $d/pid {options})"));
    start(lab, 15, &gobgp, "gobgpd -t toml -f $f --api-hosts 127.0.0.1:50051 --pprof-disable");
}

/// Starts the origin. The daemon N gets the prefix (64, N) alone, (65, N) with the shortest AS_PATH, and (66, 0) as all others do.
fn start_origin(lab: &Lab, AddressFamily { name, link, prefix, .. }: AddressFamily, asn: u32) {
    let (common, longer) = (prefix(66, 0), MIDDLE.map(|peer| prefix(65, peer)).join(", "));
    let mut text = format!("protocol static {{ {name}; route {common} blackhole; }}\n");
    for peer in MIDDLE {
        let (alone, shortest) = (prefix(64, peer), prefix(65, peer));
        writeln!(text, "protocol static {{ {name}; route {alone} blackhole; route {shortest} blackhole; }}").unwrap();
        let options = format!(
            "{name} {{ import none; next hop address {link}1{peer}; export filter {{ \
             if net ~ [{alone}, {shortest}, {common}] then accept; \
             if net ~ [{longer}] then {{ bgp_path.prepend(65001); accept; }} reject; }}; }};"
        );
        text += &bird_peer(link, asn, (peer, asn), &options);
    }
    start_bird(lab, ORIGIN, &text);
}

fn kernel(lab: &Lab, family: AddressFamily, node: &str) -> Routes {
    let text = run(lab, node, &["ip", family.option, "-json", "route", "show", "root", family.all]).1;
    let text_of = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let route = |route: &Value| {
        let hops = route["nexthops"].as_array().map_or(std::slice::from_ref(route), Vec::as_slice).iter();
        (
            text_of(&route["dst"]),
            hops.map(|hop| (text_of(&hop["gateway"]), hop["weight"].as_u64().unwrap_or(1))).collect(),
        )
    };
    serde_json::from_str::<Vec<Value>>(&text).unwrap_or_default().iter().map(route).collect()
}

/// Waits until both kernels have the same routes, with these numbers of next hops.
fn kernels_agree(lab: &Lab, family: AddressFamily, next_hops: &[usize]) {
    let agree = |lab: &Lab| {
        let ours = kernel(lab, family, "node-1");
        (ours.values().map(BTreeSet::len).eq(next_hops.iter().copied()) && ours == kernel(lab, family, "node-2"))
            .then_some(())
    };
    lab.wait_for("the kernels agree", agree).unwrap_or_else(|error| {
        let logs = run(lab, "node-1", &["sh", "-c", "tail /run/lab/daemon-*/log"]).1;
        panic!(
            "{error}\nspeaker: {:?}\nBIRD: {:?}\n{logs}",
            kernel(lab, family, "node-1"),
            kernel(lab, family, "node-2")
        )
    });
}

/// Compares the kernels, with the daemons in the middle in this AS.
fn compare(family: AddressFamily, asn: u32) {
    let AddressFamily { name, link, all, prefix, .. } = family;
    if !["/usr/sbin/bird", "/usr/lib/frr/bgpd", "/usr/bin/gobgpd"].iter().all(|program| Path::new(program).is_file()) {
        skip("BIRD, FRR or GoBGP is not installed: run `sudo lab/setup.sh bgp`");
        return;
    }
    if !can_run(missing_routers(&[Router::Frr])) {
        return;
    }
    let options = Options { nodes: 6, family: Family::Dual, routes: Some(RouteMode::HostGw), ..Options::default() };
    let Some((lab, _)) = lab_with(options) else { return };
    for number in 2..=6 {
        lab.stop(&format!("node-{number}")).unwrap();
    }
    start_middle(&lab, family, asn);
    start_origin(&lab, family, asn);
    let channel = format!("{name} {{ import all; export none; }};");
    let peers = MIDDLE.map(|peer| bird_peer(link, NODES_ASN, (peer, asn), &channel)).concat();
    start_bird(
        &lab,
        12,
        &format!("{peers}protocol kernel {{ merge paths on; {name} {{ export where net ~ {all}; }}; }}"),
    );
    let peer = |peer| {
        format!("{{name: p{peer}, myASN: {NODES_ASN}, peerASN: {asn}, peerAddress: '{link}{peer}', connectTime: 1s}}")
    };
    let values = format!(
        "{}bgpPeers: [{}]\nbgpPeerOptions: [{{name: all, peers: [p13, p14, p15], allowedPrefixes: ['{all}']}}]\n",
        lab.read("values.yaml").unwrap().unwrap(),
        MIDDLE.map(peer).join(", ")
    );
    lab.apply("values.yaml", &values).unwrap();
    kernels_agree(&lab, family, &[1, 1, 1, 1, 1, 1, 3]);
    let explains = |lab: &Lab| {
        let text = ferrolb(lab, "node-1", &["explain-route", prefix(65, 13).split('/').next().unwrap()]).ok()?;
        (text.matches("not best: AS_PATH length").count() == 2).then_some(())
    };
    lab.wait_for("the speaker says why two paths lost", explains).unwrap();
    let are_up = |lab: &Lab| ferrolb(lab, "node-1", &["bgp", "summary"]).unwrap().matches("Established").count() == 3;
    lab.wait_for("the speaker reports its sessions", |lab| are_up(lab).then_some(())).unwrap();
    let mrt = ferrolb(&lab, "node-1", &["bgp", "dump", "--mrt", "--rib=received", "--output=json"]).unwrap();
    // FRR also sends the node's own network back.
    assert!(matches!(serde_json::from_str::<Value>(&mrt).unwrap()["prefixes"].as_u64(), Some(7 | 8)), "{mrt}");
    assert_eq!(run(&lab, "node-6", &["birdc", "-s", "/run/lab/daemon-16/ctl", "disable", "p14"]).0, Some(0));
    kernels_agree(&lab, family, &[1, 1, 1, 2, 1, 2]);
    if asn == NODES_ASN {
        // The best path to the prefix (65, 13) loses the route to its next hop, and the longer one takes its place.
        run(&lab, "node-1", &["ip", "route", "add", "unreachable", &format!("{link}113")]);
        let other = BTreeSet::from([(format!("{link}115"), 1)]);
        let replaced = |lab: &Lab| (kernel(lab, family, "node-1").get(&prefix(65, 13)) == Some(&other)).then_some(());
        lab.wait_for("the path with a resolvable next hop is installed", replaced).unwrap();
    }

    // The node's own routes win: a route into a pool is rejected, and both commands say so.
    let pool = prefix(65, 13);
    lab.apply("values.yaml", &format!("{values}ipAddressPools: [{{name: own, addresses: ['{pool}']}}]\n")).unwrap();
    let is_gone = |lab: &Lab| (!kernel(lab, family, "node-1").contains_key(&pool)).then_some(());
    lab.wait_for("the route into the pool is removed", is_gone).unwrap();
    let received = ferrolb(&lab, "node-1", &["bgp", "routes", "--received", "p13"]).unwrap();
    let explanation = ferrolb(&lab, "node-1", &["explain-route", pool.split('/').next().unwrap()]).unwrap();
    for text in [received, explanation] {
        assert!(text.lines().any(|line| line.contains(&pool) && line.contains("within a pool")), "{text}");
    }
}

#[test]
fn routes_of_three_routers_are_installed_as_bird_installs_them() {
    compare(IPV4, 64_600);
}

#[test]
fn routes_of_three_route_reflectors_are_installed_as_bird_installs_them() {
    compare(IPV4, NODES_ASN);
}

#[test]
fn ipv6_routes_of_three_routers_are_installed_as_bird_installs_them() {
    compare(IPV6, 64_600);
}

#[test]
fn ipv6_routes_of_three_route_reflectors_are_installed_as_bird_installs_them() {
    compare(IPV6, NODES_ASN);
}
