//! Pods in Calico's blocks, and pings between them.

use std::net::Ipv4Addr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use ferrolb_lab::cluster::Cluster;

use super::fixture::{Calico, object};
use super::rewrites::{RouteMonitor, rewrites};
use super::router::ROUTER;
use crate::common::say;

/// A pod with its node's name. It passes by the scheduler, so taints do not matter.
fn pod(node: &str) -> String {
    format!(
        "---
apiVersion: v1
kind: Pod
metadata: {{name: {node}}}
spec:
  nodeName: {node}
  containers:
  - name: backend
    image: ferrolb-lab:latest
    imagePullPolicy: Never
    command: [/usr/local/bin/lab, backend, --listen, '[::]:8080', --answer, pod-on-{node}]
"
    )
}

impl Calico {
    /// Starts a pod on each of these nodes.
    pub(super) fn start_pods(&self, nodes: &[&str]) {
        self.cluster().apply(&nodes.iter().copied().map(pod).collect::<String>()).unwrap();
        for node in nodes {
            self.pod_address(node);
        }
    }

    /// The address of a node's pod, once that runs.
    fn pod_address(&self, node: &str) -> String {
        let running = |cluster: &Cluster| {
            let pod = cluster.get(&["pod", node]).ok().filter(|pod| pod["status"]["phase"] == "Running")?;
            pod["status"]["podIP"].as_str().map(str::to_owned)
        };
        self.cluster().wait_for(&format!("the pod of {node} runs"), running).unwrap()
    }

    /// The flag of `nsenter` for the network of a node's pod, or for that of the router.
    fn network_of(&self, host: &str) -> String {
        if host == ROUTER {
            return format!("--net=/run/netns/{ROUTER}");
        }
        let pid = self.shell(host, &format!("pgrep --full '[-]-answer pod-on-{host}'"));
        format!("--net=/proc/{}/ns/net", pid.trim())
    }

    /// The hosts that ping: these nodes, and the router if it has sessions.
    fn sources<'a>(&self, nodes: &[&'a str]) -> Vec<&'a str> {
        nodes.iter().copied().chain(self.peering.map(|_| ROUTER)).collect()
    }

    fn wait_until_reached(&self, from: &str, address: &str) {
        let ping = ["nsenter", &self.network_of(from), "ping", "-c", "1", "-W", "0.5", address];
        let answered = |cluster: &Cluster| cluster.lab().exec("switch", &ping).ok()?.status.success().then_some(());
        self.cluster().wait_for(&format!("{from} reaches {address}"), answered).unwrap();
    }

    /// Gives each of these nodes a new block, and its pod an address in it. Waits until the other pods and the router reach those.
    /// Old routes outlive their daemon, so only this shows that BGP works.
    pub(super) fn reach_new_blocks(&self, nodes: &[&str]) {
        let mut affinities = String::new();
        let mut addresses = Vec::new();
        for node in nodes {
            let number = self.added_blocks.replace(self.added_blocks.get() + 1);
            let host = |host: u8| format!("10.244.{}.{}", 192 + number / 4, number % 4 * 64 + host);
            let (block, address) = (host(0), host(2));

            let spec = format!("node: {node}, cidr: {block}/26, state: confirmed, deleted: 'false'");
            affinities += &object("BlockAffinity", &format!("added-{number}"), &spec);
            let veth = format!("$(ip route show {} | cut -d ' ' -f 3)", self.pod_address(node));
            let in_pod = format!("nsenter {} ip address add {address} dev eth0", self.network_of(node));
            self.shell(node, &format!("{in_pod}; ip route add {address} dev {veth}"));
            addresses.push(address);
        }

        self.cluster().apply(&affinities).unwrap();
        for from in self.sources(nodes) {
            for address in &addresses {
                self.wait_until_reached(from, address);
            }
        }
    }

    /// Runs `change` while the pods of these nodes and the router ping each other, and fails if a packet is lost. The one exception
    /// is a packet for each time that BIRD [rewrites](super::rewrites) a route to these pods.
    pub(super) fn without_loss(&self, what: &str, nodes: &[&str], change: impl FnOnce()) {
        let monitors: Vec<_> = nodes.iter().map(|node| RouteMonitor::start(self.cluster().lab(), node)).collect();
        let pods: Vec<Ipv4Addr> = nodes.iter().map(|node| self.pod_address(node).parse().unwrap()).collect();
        let mut pings = Vec::new();
        for (index, from) in self.sources(nodes).into_iter().enumerate() {
            let command = ["nsenter", &self.network_of(from), "ping"];
            // The replies take the routes of the other direction.
            for (to, address) in nodes[..index].iter().zip(&pods) {
                let address = address.to_string();
                self.wait_until_reached(from, &address);
                pings
                    .push((format!("{from} to {to}"), self.cluster().lab().ping_by(from, &command, &address).unwrap()));
            }
        }

        // The counts help to explain a failure, too.
        let outcome = catch_unwind(AssertUnwindSafe(change));

        let results: Vec<_> = pings.into_iter().map(|(path, ping)| (path, ping.finish().unwrap())).collect();
        let sent: u32 = results.iter().map(|(_, packets)| packets.sent).sum();
        let lost: u32 = results.iter().map(|(_, packets)| packets.lost).sum();
        let changes: Vec<_> = monitors.into_iter().map(RouteMonitor::finish).collect();
        let rewrites: u32 = changes.iter().map(|changes| rewrites(changes, &pods)).sum();
        say(&format!("{what}: {sent} pings, {lost} lost, {rewrites} routes rewritten by BIRD"));
        outcome.unwrap_or_else(|panic| resume_unwind(panic));

        let all_sent = results.iter().all(|(_, packets)| packets.sent > 0);
        let changes = changes.join("--\n");
        assert!(all_sent && lost <= rewrites, "{what}: {results:?}\nchanges of the routes of {nodes:?}:\n{changes}");
    }
}
