//! What speakers assume about the real kube-proxy: the endpoints that it chooses among, and the time from which it serves a Service.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_lab::cluster::{Cluster, Options, ProxyMode};
use ferrolb_lab::{ProbeOptions, Traffic};
use ferrolb_source::{Family, KubeProxy, TrafficPolicy, project_endpoints};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::bgp::all_sessions;
use crate::common::{NAMESPACE, Stage, VALUES, can_run, heavy_load, say, stage};
use crate::failover::failures;

const ZONE: &str = "topology.kubernetes.io/zone";
/// Both routers, between which the client spreads its connections.
const WITH_BFD: &str = "
ipAddressPools: [{name: routed, addresses: [10.20.0.0/24]}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bfdProfiles: [{name: fast, receiveInterval: 200, transmitInterval: 200}]
bgpPeers:
- {name: frr, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, bfdProfile: fast}
- {name: bird, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, bfdProfile: fast}
";
/// The label of the objects that these tests make.
const OWN: &str = "test=kube-proxy";

/// A Service with the pods of `web`, and further fields of its metadata and spec.
fn service(name: &str, metadata: &str, spec: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: Service, metadata: {{name: {name}, labels: {{test: kube-proxy}}, {metadata}}}, \
         spec: {{ports: [{{port: 80, targetPort: 8080}}], {spec}}}}}"
    )
}

fn clean_up(cluster: &Cluster) {
    cluster.kubectl(&["delete", "services,endpointslices", "--selector", OWN]).unwrap();
    cluster.kubectl(&["label", "nodes", "--all", &format!("{ZONE}-")]).unwrap();
}

/// A slice of up to four endpoints in any state, most of them with hints.
fn random_slice(rng: &mut StdRng, service: &str, number: u8) -> Value {
    let nodes = ["node-1", "node-2", "node-3"];
    let has_node_hints = rng.random_ratio(1, 3);
    let mut endpoints = Vec::new();
    for host in 0..rng.random_range(1..=4) {
        let (ready, serving, terminating) =
            *[(true, true, false), (true, true, false), (false, true, true), (false, false, true)].choose(rng).unwrap();
        let mut endpoint = json!({
            "addresses": [format!("198.51.100.{}", 10 * number + host + 1)], "nodeName": nodes.choose(rng),
            "conditions": {"ready": ready, "serving": serving, "terminating": terminating},
        });
        if rng.random_ratio(7, 8) {
            endpoint["hints"]["forZones"] = json!([{"name": (["a", "b", "c"].choose(rng))}]);
        }
        if has_node_hints && rng.random_ratio(7, 8) {
            endpoint["hints"]["forNodes"] = json!([{"name": nodes.choose(rng)}]);
        }
        endpoints.push(endpoint);
    }

    let port = if number == 0 || rng.random() { "" } else { "other" };
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": format!("{service}-{number}"), "labels": {"kubernetes.io/service-name": service, "test": "kube-proxy"}},
        "ports": [{"name": port, "port": 8080}], "endpoints": endpoints,
    })
}

/// Compares the choices with kube-proxy's rules for random Services, on two nodes in zones and one without.
fn choices_are_those_of_the_rules(cluster: &Cluster) {
    let mut known = ferrolb_source::Cluster::default();
    for (node, zone) in [("node-1", "a"), ("node-2", "b")] {
        cluster.kubectl(&["label", "--overwrite", "node", node, &format!("{ZONE}={zone}")]).unwrap();
        let labels = [(ZONE.to_owned(), zone.to_owned())].into_iter().collect();
        known.nodes.insert(node.to_owned(), Arc::new(ferrolb_source::Node { labels, ..Default::default() }));
    }

    let rng = &mut StdRng::seed_from_u64(98);
    let mut manifests = Vec::new();
    let mut expected = BTreeMap::new();
    for name in (0..60).map(|number| format!("choice-{number}")) {
        let policy = if rng.random_ratio(1, 4) { TrafficPolicy::Local } else { TrafficPolicy::Cluster };
        manifests.push(service(&name, "", &format!("ipFamilies: [IPv4], internalTrafficPolicy: {policy:?}")));
        let mut endpoints = Vec::new();
        for number in 0..rng.random_range(1..=2) {
            let slice = random_slice(rng, &name, number);
            manifests.push(slice.to_string());
            endpoints.extend(project_endpoints(&serde_json::from_value(slice).unwrap()).unwrap().1);
        }

        for node in ["node-1", "node-2", "node-3"] {
            let choices = KubeProxy::on(&known, node).choices(&endpoints, policy);
            let chosen = choices.get(&(Family::V4, "/TCP")).into_iter().flatten();
            let chosen: BTreeSet<String> = chosen.map(|endpoint| endpoint.address.unwrap().to_string()).collect();
            expected.insert((name.clone(), node.to_owned()), chosen);
        }
    }
    cluster.apply(&format!("---\n{}", manifests.join("\n---\n"))).unwrap();

    let services: BTreeSet<&str> = expected.keys().map(|(service, _)| service.as_str()).collect();
    let mut differences = Vec::new();
    let agreed = cluster.wait_for("the rules have the expected endpoints", |cluster| {
        let found = cluster.proxy_destinations(&services).ok()?;
        differences = expected
            .iter()
            .filter(|(key, chosen)| found.get(*key) != Some(chosen))
            .map(|(key, chosen)| format!("{key:?}: {:?}, not {chosen:?}", found.get(key)))
            .collect();
        differences.is_empty().then_some(())
    });
    clean_up(cluster);
    assert!(agreed.is_ok(), "{differences:#?}");
}

#[test]
fn the_choices_are_those_of_the_rules_of_iptables() {
    let Some(stage) = stage() else { return };
    choices_are_those_of_the_rules(&stage.cluster);
}

#[test]
fn the_choices_are_those_of_the_rules_of_nftables() {
    if can_run() {
        choices_are_those_of_the_rules(
            &Cluster::up(&Options { proxy: ProxyMode::Nftables, ..Options::default() }).unwrap(),
        );
    }
}

/// This needs a kube-proxy that writes its rules before the client gives up, so it does not run in CI or beside a heavy test.
#[test]
fn each_of_a_hundred_new_services_answers_its_first_connection() {
    let _load = heavy_load();
    let Some(stage) = stage() else { return };
    let stage = &*stage;
    let first_answer = |number: usize| {
        let name = format!("first-{number}");
        let family = ["IPv4", "IPv6"][number % 2];
        let policy = ["Cluster", "Cluster", "Local"][number % 3];
        let spec = format!(
            "type: LoadBalancer, selector: {{app: web}}, ipFamilies: [{family}], externalTrafficPolicy: {policy}"
        );
        stage.cluster.apply(&service(&name, "", &spec)).unwrap();
        (stage.ask(stage.address(&format!("default/{name}"))), name)
    };

    let mut answers = Vec::new();
    std::thread::scope(|scope| {
        let clients = [0, 1, 2, 3]
            .map(|first| scope.spawn(move || (first..100).step_by(4).map(first_answer).collect::<Vec<_>>()));
        answers.extend(clients.into_iter().flat_map(|client| client.join().unwrap()));
    });
    let speakers = "--selector=app.kubernetes.io/component=speaker";
    let logs = stage.cluster.kubectl(&["logs", "--namespace", NAMESPACE, speakers, "--tail=-1"]).unwrap();
    let expired: Vec<&str> = logs.lines().filter(|line| line.contains("no longer awaited")).collect();
    clean_up(&stage.cluster);

    assert_eq!(answers.len(), 100);
    answers.retain(|(answer, _)| !answer.contains("/web-"));
    assert!(answers.is_empty(), "{} first connections fail: {answers:#?}\nexpired waits: {expired:#?}", answers.len());
}

/// Gives the Service `zoned` a pod on `near`, in a zone with `client_side`, and one on the third node in another zone.
fn spread_over_zones(stage: &Stage, client_side: &str, near: &str) {
    let cluster = &stage.cluster;
    stage.web_on(&stage.others(client_side));
    for node in stage.nodes() {
        let zone = if node == client_side || node == near { "a" } else { "b" };
        cluster.kubectl(&["label", "--overwrite", "node", &node, &format!("{ZONE}={zone}")]).unwrap();
    }
    cluster.kubectl(&["patch", "service", "zoned", "--patch", "spec: {trafficDistribution: PreferSameZone}"]).unwrap();
    let has_one_choice = |cluster: &Cluster| {
        cluster.proxy_destinations(&["zoned"].into()).ok()?.values().all(|it| it.len() == 1).then_some(())
    };
    cluster.wait_for("each node chooses the pod of its zone", has_one_choice).unwrap();
}

/// Crashes a node. Clients must be served while Kubernetes still lists its pod.
fn crash(stage: &Stage, address: IpAddr, node: &str, what: &str) {
    let lab = stage.cluster.lab();
    let target = SocketAddr::new(address, 80);
    let crashed = || {
        let probe =
            lab.probe(&ProbeOptions { duration: Duration::from_secs(90), ..ProbeOptions::new(target) }).unwrap();
        probe.wait_until_steady(Duration::from_secs(1)).unwrap();
        lab.kill(node).unwrap();
        let recovery = probe.wait_until_none_fails(Duration::from_secs(5));
        let report = probe.finish().unwrap();
        say(&format!("{what}: new connections fail for {:?}", report.failing_for()));
        (recovery.is_ok(), failures(lab.flows().unwrap(), &[target], Traffic::Idle))
    };
    assert_eq!(stage.cluster.without_api_server(crashed).unwrap(), (true, 0), "{what}");
}

#[test]
fn an_address_leaves_a_zone_whose_only_pod_has_crashed() {
    let Some(stage) = stage() else { return };
    clean_up(&stage.cluster);
    stage.cluster.apply(&service("zoned", "", "type: LoadBalancer, selector: {app: web}")).unwrap();
    let address = stage.address("default/zoned");
    let owner = stage.owner(address);
    let [near, far] = &stage.others(&owner)[..] else { panic!("three nodes") };
    spread_over_zones(&stage, &owner, near);

    crash(&stage, address, near, "two zones, layer 2");
    assert_eq!(&stage.owner(address), far);
    stage.heal();
    clean_up(&stage.cluster);
}

#[test]
fn a_zone_whose_only_pod_has_crashed_withdraws_its_routes() {
    let Some(stage) = stage() else { return };
    let values = format!("{VALUES}{WITH_BFD}");
    stage.cluster.install(&values, &[]).unwrap();
    stage.speakers_are_whole();
    let annotations = "annotations: {metallb.io/address-pool: routed}";
    clean_up(&stage.cluster);
    stage.cluster.apply(&service("zoned", annotations, "type: LoadBalancer, selector: {app: web}")).unwrap();
    let address = stage.address("default/zoned");
    spread_over_zones(&stage, "node-1", "node-2");
    let next_hops = || stage.cluster.lab().next_hops("tor-1", address).unwrap();
    stage.cluster.wait_for("all nodes advertise", |_| (next_hops().len() == 3).then_some(())).unwrap();
    // FRR begins with BFD some seconds after the session is up.
    all_sessions(&stage, "BFD watches every session", 2, |peer| peer["bfd"]["state"] == "Up");

    crash(&stage, address, "node-2", "two zones, BGP with BFD");
    assert_eq!(next_hops().into_iter().collect::<Vec<_>>(), ["node-3"]);
    stage.heal();
    stage.cluster.wait_for("all nodes advertise again", |_| (next_hops().len() == 3).then_some(())).unwrap();
    clean_up(&stage.cluster);
}
