//! BGP between the chart's speakers and real routers beside the nodes: `tor-1` runs FRR, `tor-2` BIRD.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

mod resources;
mod restarts;
mod routes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_lab::cluster::{Cluster, web};
use serde_json::Value;

use crate::common::{NAMESPACE, Stage, StageGuard, VALUES, stage};

const ROUTERS: [&str; 2] = ["tor-1", "tor-2"];
/// The Service whose addresses go to the routers.
const API: &str = "default/api";
/// The Service's pool, without `autoAssign`.
const POOL: &str = "
ipAddressPools:
- {name: routed, autoAssign: false, addresses: [10.20.0.0/24, \"fd00:10:20::/112\"]}
bgpAdvertisements:
- {name: routed, ipAddressPools: [routed]}
";

/// The shared cluster with its routers and without the Service; `None` where cluster or routers cannot run.
fn routed() -> Option<StageGuard> {
    let stage = stage()?;
    if stage.cluster.lab().layout().routers().next().is_none() {
        ferrolb_lab::skip("BGP, without routers");
        return None;
    }
    Some(stage)
}

/// Values with the pool, and `more` (`bgpPeers` and the like).
fn values(more: &str) -> String {
    format!("{VALUES}{POOL}{more}")
}

/// The Service in both families, with a pod on every node.
fn serve(stage: &Stage, policy: &str) {
    let more = format!("  ipFamilyPolicy: RequireDualStack\n  externalTrafficPolicy: {policy}\n");
    stage.cluster.apply(&web("api", "metallb.io/address-pool: routed", &more)).unwrap();
    stage.cluster.serve_from(&["api"], &stage.nodes()).unwrap();
    for address in stage.addresses(API) {
        stage.cluster.proxies_have(address).unwrap();
    }
}

/// Removes the Service, and waits until no router has a route to it.
fn remove(stage: &Stage, addresses: &[IpAddr]) {
    stage.cluster.kubectl(&["delete", "service,daemonset", "api"]).unwrap();
    routed_to(stage, addresses, &[]);
}

/// Waits until every router's kernel sends to exactly these nodes.
fn routed_to(stage: &Stage, addresses: &[IpAddr], nodes: &[String]) {
    let expected: BTreeSet<String> = nodes.iter().cloned().collect();
    for (router, address) in ROUTERS.iter().flat_map(|router| addresses.iter().map(move |address| (router, *address))) {
        let what = format!("{router} has {address} by {expected:?}");
        let there = |hops: BTreeSet<String>| (hops == expected).then_some(());
        stage.cluster.wait_for(&what, |cluster| there(cluster.lab().next_hops(router, address).ok()?)).unwrap();
    }
}

/// BGP sessions with routers of every node's speaker, by node, once all speakers answer. Without `control`, which announces no Service.
fn sessions(stage: &Stage) -> BTreeMap<String, Vec<Value>> {
    let all_peers = |cluster: &Cluster| {
        let summaries = cluster.speakers(&["bgp", "summary"]).ok()?;
        let is_router = |peer: &&Value| peer["node"].is_null();
        let peers = |(node, summary): (&String, &Value)| {
            let routers = summary["peers"].as_array()?.iter().filter(is_router).cloned().collect();
            Some((node.clone(), routers))
        };
        let all: BTreeMap<_, _> = summaries.iter().filter(|(node, _)| *node != "control").filter_map(peers).collect();
        stage.nodes().iter().all(|node| all.contains_key(node)).then_some(all)
    };
    stage.cluster.wait_for("every speaker answers", all_peers).unwrap()
}

/// Waits until every node has exactly `number` sessions, and each satisfies `matches`.
pub(crate) fn all_sessions(stage: &Stage, what: &str, number: usize, matches: impl Fn(&Value) -> bool) {
    let well = |peers: &Vec<Value>| peers.len() == number && peers.iter().all(&matches);
    stage.cluster.wait_for(what, |_| sessions(stage).values().all(well).then_some(())).unwrap();
}

/// Output of a command on a router.
fn on_router(stage: &Stage, router: &str, command: &[&str]) -> String {
    let output = stage.cluster.lab().exec(router, command).unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{command:?}: {}{}", text(&output.stdout), text(&output.stderr));
    text(&output.stdout)
}

/// Output of `vtysh` on `tor-1`.
fn vtysh(stage: &Stage, commands: &[&str]) -> String {
    let mut line = vec!["vtysh", "--vty_socket", "/run/lab/tor-1", "--config_dir", "/run/lab/tor-1"];
    line.extend(commands.iter().flat_map(|command| ["-c", *command]));
    on_router(stage, "tor-1", &line)
}

/// The objects of a kind in the namespace of the installation.
fn listed(stage: &Stage, kind: &str, more: &[&str]) -> Vec<Value> {
    let list = stage.cluster.get(&[&[kind, "--namespace", NAMESPACE][..], more].concat()).unwrap();
    list.get("items").unwrap().as_array().unwrap().clone()
}
