//! Requests through the real Traefik on Flannel's VXLAN, set up as the manual says. The application's pods back no LoadBalancer.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ferrolb_lab::cluster::{Cluster, Options, web};
use ferrolb_lab::{Defect, Probe, ProbeOptions, ProbeReport, Router, Traffic, apiserver};

use crate::common::{Stage, WEB, can_run, heavy_load, say};
use crate::failover::failures;
use crate::pods::in_pod;
use crate::routes::shell;

const VALUES: &str = "
ipAddressPools: [{name: local, addresses: [10.10.52.0/24]}, {name: routed, addresses: [10.20.0.0/24], autoAssign: false}]
l2Advertisements: [{name: local, ipAddressPools: [local]}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bfdProfiles: [{name: default}]
bgpPeers: [{name: tor-1, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, bfdProfile: default}]
";
const ROUTED: &str =
    "{apiVersion: v1, kind: Service, metadata: {name: routed, annotations: {metallb.io/address-pool: routed}},
  spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}";
const SERVICES: [&str; 2] = ["web", "routed"];
const SYSTEM_SERVICES: &str = "
apiVersion: v1
kind: Service
metadata: {name: dns}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080, protocol: UDP}]}
---
apiVersion: v1
kind: Service
metadata: {name: servers}
spec: {ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: servers, labels: {kubernetes.io/service-name: servers}}
addressType: IPv4
ports: [{port: 8080}]
";

fn requests(stage: &Stage, address: IpAddr, seconds: u64) -> Probe {
    let options = ProbeOptions {
        duration: Duration::from_secs(seconds),
        every: Duration::from_millis(20),
        request_bytes: Some(64),
        ..ProbeOptions::new((address, 80))
    };
    stage.cluster.lab().probe(&options).unwrap()
}

/// The requests in layer 2 and with BGP during a change, from a time at which all succeed to the next.
fn during(stage: &Stage, what: &str, change: impl FnOnce()) -> [ProbeReport; 2] {
    let addresses = [WEB, "default/routed"].map(|service| stage.address(service));
    let succeed = |_: &Cluster| {
        let probes = addresses.map(|address| requests(stage, address, 2));
        probes.into_iter().all(|probe| probe.wait().unwrap().failures == 0).then_some(())
    };

    stage.cluster.wait_for(&format!("all requests succeed before {what}"), succeed).unwrap();
    let probes = addresses.map(|address| requests(stage, address, 240));
    for probe in &probes {
        probe.wait_until_steady(Duration::from_secs(1)).unwrap();
    }
    change();
    stage.cluster.wait_for(&format!("all requests succeed after {what}"), succeed).unwrap();

    let reports = probes.map(|probe| probe.finish().unwrap());
    for ProbeReport { target, failures_by_kind, attempts, outages, .. } in &reports {
        say(&format!("{what}, {target}: {failures_by_kind:?} of {attempts} requests failed, for {outages:?}"));
    }
    reports
}

/// Replaces Traefik's pods. The owner of the layer 2 address loses its pod for good.
fn rolling_update(stage: &Stage, policy: &str) {
    let cluster = &stage.cluster;
    for service in SERVICES {
        cluster
            .kubectl(&["patch", "service", service, &format!("--patch=spec: {{externalTrafficPolicy: {policy}}}")])
            .unwrap();
    }

    let reports = during(stage, &format!("a rolling update with policy {policy}"), || {
        let owner = stage.owner(stage.address(WEB));
        let term = format!("{{matchFields: [{{key: metadata.name, operator: NotIn, values: [{owner}]}}]}}");
        let affinity = format!(
            "{{nodeAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: {{nodeSelectorTerms: [{term}]}}}}}}"
        );
        let patch = format!("--patch=spec: {{template: {{spec: {{affinity: {affinity}}}}}}}");
        cluster.kubectl(&["patch", "deployment", "traefik", &patch]).unwrap();

        let mut nodes = cluster.wait_for_ingress().unwrap();
        nodes.sort();
        assert_eq!(nodes, stage.others(&owner));
    });
    for report in reports {
        assert!(!report.failures_by_kind.contains_key("connection refused"), "{report:?}");
    }
}

/// Creates Services like the cluster's DNS and like `kubernetes.default`, whose slice names no nodes. Returns their ClusterIPs.
fn add_system_services(stage: &Stage) -> [SocketAddr; 2] {
    let cluster = &stage.cluster;
    let servers = web("servers", "", "").replace("containers:", "hostNetwork: true\n      containers:");
    cluster.apply(servers.split_once("---").unwrap().0).unwrap();
    cluster.kubectl(&["rollout", "status", "daemonset", "servers", "--timeout=2m"]).unwrap();

    let mut endpoints = Vec::new();
    for node in stage.nodes() {
        endpoints.push(format!("{{addresses: {:?}}}", cluster.lab().layout().node(&node).unwrap().addresses));
    }
    cluster.apply(&format!("{SYSTEM_SERVICES}endpoints: [{}]", endpoints.join(", "))).unwrap();

    ["dns", "servers"].map(|name| {
        let address = cluster.kubectl(&["get", "service", name, "--output=jsonpath={.spec.clusterIP}"]).unwrap();
        SocketAddr::new(address.parse().unwrap(), 80)
    })
}

#[test]
fn requests_are_served_through_rolling_updates_a_closed_port_and_a_crash() {
    if !can_run() || apiserver::flannel().unwrap().is_none() || apiserver::traefik().unwrap().is_none() {
        return;
    }
    let _load = heavy_load();
    let options = Options { flannel: true, routers: vec![Router::Bird], ..Options::default() };
    let stage = &Stage::new(Cluster::up(&options).unwrap());
    let cluster = &stage.cluster;
    cluster.install(VALUES, &[]).unwrap();
    cluster.apply(&format!("{}---\n{ROUTED}", web("web", "", ""))).unwrap();
    stage.web_on(&stage.nodes());
    cluster.add_ingress(&SERVICES, true).unwrap();
    let [dns, servers] = add_system_services(stage);
    stage.speakers_are_whole();

    for policy in ["Cluster", "Local", "Local"] {
        rolling_update(stage, policy);
    }

    let owner = stage.owner(stage.address(WEB));
    during(stage, "a closed port", || cluster.lab().impair(&owner, Defect::Overlay).unwrap());
    let status = String::from_utf8(cluster.ferrolb(&["status"]).unwrap().stdout).unwrap();
    assert!(
        status.lines().any(|line| line.contains(&format!("Node {owner}")) && line.contains("UDP 8472")),
        "{status}"
    );
    cluster.lab().heal(&owner).unwrap();
    for node in stage.others(&owner) {
        let is_over = |_: &Cluster| (!shell(stage, &node, "nft list tables").contains("dead-endpoints")).then_some(());
        cluster.wait_for("no pod is avoided", is_over).unwrap();
    }

    // Kubernetes cannot be what ends the outage.
    let owner = stage.owner(stage.address(WEB));
    shell(stage, "control", "pkill -STOP --ns $$ --nslist net kube-controller");
    during(stage, "a crash", || cluster.lab().kill(&owner).unwrap());

    for node in stage.others(&owner) {
        let [nsenter, namespace] = in_pod(stage, &node);
        // The datagrams are fragmented, so their copies get lost. Even many such losses must not pass for a firewall's.
        for (targets, traffic) in [(&[dns; 8][..], Traffic::Datagrams), (&[servers], Traffic::Idle)] {
            let pod = cluster.lab().flows_from(&node, &[&nsenter, &namespace]).unwrap();
            assert_eq!(failures(pod, targets, traffic), 0, "{traffic:?} from {node}");
        }
    }
}
