//! The checks make nothing worse, judged by the nodes at which a client's packets arrive. With BGP, every node that may serve gets some.

use std::net::IpAddr;
use std::time::Duration;

use ferrolb_lab::{Api, Defect, Flow, Lab, Options, ProbeOptions, Router, Traffic, missing_rewriting};
use serde_json::Value;

use crate::common::{can_run, lab_with, nodes, publish, shell, target};

const VALUES: &str = "
ipAddressPools: [{name: routed, addresses: [10.20.0.0/24]}]
bgpAdvertisements: [{name: all}]
bgpPeers: [{name: tor, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4}]";
const LOCAL: &str = "externalTrafficPolicy: Local";
const SPARE_PORT: &str = "ports: [{name: http, port: 80}, {name: metrics, port: 9100, targetPort: metrics}]";
/// Felix's chain, which shows that a program enforces policies.
const CALICO: &str = "nft 'table ip calico { chain filter-cali-to-wl-dispatch { drop; }; }'";
/// Seconds within which any check but that of losses moves an address.
const REACTION: usize = 11;

struct Scene {
    lab: Lab,
    web: IpAddr,
}

impl Scene {
    fn new(nodes: u8, api: Api) -> Option<Self> {
        let profile = Some("safe".to_owned());
        let values = Some(VALUES.to_owned());
        let options = Options { nodes, api, profile, values, routers: vec![Router::Bird], ..Options::default() };
        let (lab, web) = can_run(missing_rewriting()).then(|| lab_with(options))??;
        lab.wait_for_members().unwrap();

        let set = "set ports { type ifname; flags dynamic; }";
        let rule =
            "type filter hook forward priority 0; iifname tor-1 tcp dport 80 tcp flags syn add @ports { oifname }";
        shell(&lab, "switch", &format!("nft 'table bridge seen {{ {set}; chain c {{ {rule}; }}; }}'"));
        let scene = Self { lab, web };
        scene.arrives_at(web, "12345".get(..nodes.into()).unwrap());
        Some(scene)
    }

    fn on(&self, numbers: &str, script: &str) {
        for number in numbers.chars() {
            shell(&self.lab, &format!("node-{number}"), script);
        }
    }

    /// Admits only the lab's networks at a hook, and counts the rest.
    fn admit_by_source(&self, numbers: &str, hook: &str) {
        let rule = format!("type filter hook {hook} priority -150; iifname != lo ip saddr != 10.0.0.0/8 counter drop");
        self.on(numbers, &format!("nft 'table ip wall {{ chain c {{ {rule}; }}; }}'"));
    }

    /// Waits until new connections arrive at exactly the nodes with these numbers.
    #[track_caller]
    fn arrives_at(&self, address: IpAddr, numbers: &str) {
        let [duration, every] = [400, 10].map(Duration::from_millis);
        let options = ProbeOptions { duration, every, timeout: duration, ..ProbeOptions::new(target(address)) };
        let mut seen = String::new();
        let waited = self.lab.wait_for("the connections arrive", |lab| {
            shell(lab, "switch", "nft flush set bridge seen ports");
            let report = lab.probe(&options).unwrap().wait().unwrap();
            let ports = shell(lab, "switch", "nft list set bridge seen ports");
            seen = "12345".chars().filter(|number| ports.contains(&format!("node-{number}"))).collect();
            (seen == numbers && report.successes > 0 && lab.next_hops("tor-1", address).unwrap().len() == seen.len())
                .then_some(())
        });
        assert!(waited.is_ok(), "{address} arrives at {seen}, not at {numbers}: {:?}", self.faults());
    }

    /// Checks that the router never takes these nodes out of the paths while a check could react, and then where connections arrive.
    #[track_caller]
    fn stays_at(&self, expected: &[(IpAddr, &str)]) {
        let script = format!("for _ in $(seq {}); do echo sample; ip -oneline route; sleep 0.25; done", REACTION * 4);
        let samples = shell(&self.lab, "tor-1", &script);
        assert_eq!(samples.matches("sample").count(), REACTION * 4, "{samples}");
        for (address, numbers) in expected {
            for sample in samples.split("sample").skip(1) {
                // The router has no route at all while all nodes withdraw.
                let route = sample.lines().find(|route| route.starts_with(&format!("{address} "))).unwrap_or_default();
                let has_all = numbers.chars().all(|number| route.contains(&format!("10.10.0.1{number} ")));
                assert!(has_all, "the route to {address}, {route:?}, lacks one of {numbers}: {:?}", self.faults());
            }
            self.arrives_at(*address, numbers);
        }
    }

    /// The code and the object of each fault that any node reports.
    fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        for node in nodes(&self.lab) {
            let status = self.lab.ferrolb(&node, &["status", "--output=json"]).unwrap();
            for fault in serde_json::from_str::<Value>(&status).unwrap()["faults"].as_array().unwrap() {
                faults.push(format!("{} {}", fault["code"], fault["object"]).replace('"', ""));
            }
        }
        faults.sort();
        faults.dedup();
        faults
    }

    #[track_caller]
    fn has_faults(&self, expected: &[&str]) {
        let waited = self.lab.wait_for("the faults are right", |_| (self.faults() == expected).then_some(()));
        assert!(waited.is_ok(), "{:?}", self.faults());
    }
}

#[test]
fn the_unused_ports_of_a_tenant_blame_no_node_and_hide_no_failure() {
    let Some(scene) = Scene::new(3, Api::Directory) else { return };
    let Scene { lab, web } = &scene;
    for number in 0..9 {
        publish(lab, &format!("tenant/local-{number}"), &format!("{LOCAL}, {SPARE_PORT}"), "1 2");
    }
    let odd = publish(lab, "tenant/odd", SPARE_PORT, "1 2 3");
    let closed = publish(lab, "default/closed", "loadBalancerSourceRanges: [10.0.0.0/8]", "1 2 3");
    scene.stays_at(&[(*web, "123")]);
    scene.has_faults(&[]);
    assert!(lab.ferrolb("node-1", &["explain", "tenant/odd"]).unwrap().contains("TCP/9100 has no endpoint"));

    lab.impair("node-2", Defect::LateProxy).unwrap();
    lab.impair("node-3", Defect::Flush).unwrap();
    scene.has_faults(&["dryRunFailed Node node-2", "dryRunFailed Node node-3"]);
    for address in [*web, odd, closed] {
        scene.arrives_at(address, "1");
    }
}

#[test]
fn a_pod_in_the_hosts_network_may_be_behind_the_default_route_and_a_route_to_it_is_none_to_pods() {
    let Some(scene) = Scene::new(3, Api::Directory) else { return };
    scene.on("3", "ip address add 10.50.0.13/24 dev eth0");
    shell(&scene.lab, "gateway", "ip address add 10.50.0.1/24 dev eth0");
    let ingress = publish(&scene.lab, "default/ingress", "", "3=10.50.0.13");
    scene.arrives_at(ingress, "123");
    scene.stays_at(&[(ingress, "123")]);
    scene.has_faults(&[]);

    scene.on("1", "ip route add 10.50.0.0/24 via 10.10.0.1");
    scene.lab.impair("node-1", Defect::PodRoutes).unwrap();
    scene.arrives_at(scene.web, "23");
}

#[test]
fn a_node_whose_pods_have_no_route_is_named_and_attracts_nothing() {
    let Some(scene) = Scene::new(3, Api::Directory) else { return };
    scene.on("23", "ip route delete 10.244.1.0/24");
    scene.stays_at(&[(scene.web, "123")]);
    scene.has_faults(&["podsUnreachable Node node-1"]);
}

#[test]
fn a_node_that_starts_without_routes_to_pods_draws_no_traffic_until_it_has_them() {
    let Some(scene) = Scene::new(3, Api::Directory) else { return };
    let Scene { lab, web } = &scene;
    // Calico's blocks are not the podCIDRs.
    lab.apply("nodes.yaml", &lab.read("nodes.yaml").unwrap().unwrap().replace("10.244.", "10.245.")).unwrap();
    let local = publish(lab, "default/local", LOCAL, "1 2");
    publish(lab, "tenant/forged", "", "2=10.10.0.99 3=10.244.1.2");

    lab.stop("node-1").unwrap();
    lab.impair("node-1", Defect::PodRoutes).unwrap();
    scene.on("23", "ip route delete 10.244.1.0/24");
    lab.start("node-1").unwrap();
    lab.wait_for_members().unwrap();
    scene.stays_at(&[(*web, "23"), (local, "2")]);
    scene.has_faults(&["dryRunFailed Node node-1", "podsUnreachable Node node-1"]);

    lab.heal("node-1").unwrap();
    scene.arrives_at(*web, "123");
}

#[test]
fn a_rollout_behind_a_firewall_that_admits_by_source_keeps_the_ready_pods_path_and_the_log_quiet() {
    let Some(scene) = Scene::new(3, Api::Directory) else { return };
    scene.admit_by_source("123", "prerouting");
    let ingress = publish(&scene.lab, "default/ingress", LOCAL, "1 2");
    scene.arrives_at(ingress, "12");
    scene.stays_at(&[(ingress, "12"), (scene.web, "123")]);

    scene.on("2", "nft flush chain ip wall c; nft add rule ip wall c ip saddr 192.0.0.8 counter drop");
    publish(&scene.lab, "default/ingress", LOCAL, "1t 2 3t");
    scene.arrives_at(ingress, "2");
    scene.stays_at(&[(ingress, "2")]);
    let rule = shell(&scene.lab, "node-2", "nft list chain ip wall c");
    assert!(rule.contains("packets 0 ") || rule.contains("packets 1 "), "{rule}");
}

#[test]
fn new_connections_leave_a_terminating_pod_and_open_ones_stay() {
    let Some(scene) = Scene::new(2, Api::Directory) else { return };
    let ingress = publish(&scene.lab, "default/ingress", LOCAL, "1");
    scene.arrives_at(ingress, "1");
    let mut flows = scene.lab.flows().unwrap();
    flows.open(&[target(ingress)], &[Traffic::Idle; 10]).unwrap();
    assert!(flows.check().unwrap().iter().all(Flow::works));

    publish(&scene.lab, "default/ingress", LOCAL, "1t 2");
    scene.arrives_at(ingress, "2");
    assert!(flows.check().unwrap().iter().all(Flow::works));
}

#[test]
fn a_host_policy_sends_no_client_to_the_node_without_it() {
    let Some(scene) = Scene::new(2, Api::Directory) else { return };
    scene.on("12", CALICO);
    scene.admit_by_source("2", "prerouting");
    scene.stays_at(&[(scene.web, "12")]);
    scene.lab.drain("node-1").unwrap();
    scene.arrives_at(scene.web, "2");
    scene.has_faults(&[]);
}

#[test]
fn a_host_policy_on_all_nodes_moves_nothing_and_a_broken_kube_proxy_still_does() {
    let Some(scene) = Scene::new(3, Api::Directory) else { return };
    scene.lab.endpoints_on(&["node-1"]).unwrap();
    scene.on("123", CALICO);
    scene.admit_by_source("123", "forward");
    scene.stays_at(&[(scene.web, "123")]);
    scene.has_faults(&[]);

    scene.lab.impair("node-1", Defect::StaleProxy).unwrap();
    scene.on("1", "nft flush chain ip kube-proxy services");
    scene.arrives_at(scene.web, "23");
    let rule = shell(&scene.lab, "node-2", "nft list chain ip wall c");
    assert!(rule.contains("packets 1 "), "{rule}");
}

mod with_kubernetes {
    use super::*;

    #[test]
    fn one_crashed_api_server_moves_nothing() {
        let Some(scene) = Scene::new(2, Api::Kube) else { return };
        // The open connection, and every third new one.
        let crash = r"port=$(ss -Htn state established dst 10.10.0.3 | awk '{ sub(/.*:/, x, $3); print $3 }' | paste -sd,)
            nft 'table ip crash { chain c { type filter hook output priority 0; ip daddr != 10.10.0.3 accept; }; }'
            nft add rule ip crash c ct state new ct mark set numgen inc mod 3
            nft add rule ip crash c ct mark 1 drop
            nft add rule ip crash c tcp sport { $port } drop";
        scene.on("1", crash);
        scene.stays_at(&[(scene.web, "12")]);
        scene.arrives_at(publish(&scene.lab, "default/later", "", "1"), "12");
    }

    #[test]
    fn routes_return_when_most_nodes_lose_the_api_server() {
        let Some(scene) = Scene::new(3, Api::Kube) else { return };
        scene.lab.impair("node-1", Defect::ApiServer).unwrap();
        scene.arrives_at(scene.web, "23");

        scene.lab.impair("node-2", Defect::ApiServer).unwrap();
        scene.arrives_at(scene.web, "123");
        let is_one_fault = |_: &Lab| {
            let faults = scene.faults().into_iter().filter(|fault| fault.starts_with("apiServer"));
            faults.eq(["apiServerUnreachable Cluster nodes"]).then_some(())
        };
        scene.lab.wait_for("the cluster has one fault", is_one_fault).unwrap();
        scene.arrives_at(scene.web, "123");
    }
}
