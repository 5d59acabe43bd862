//! ferrolb beside the real Flannel in VXLAN mode, and in its place, on clusters of their own.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use ferrolb_lab::cluster::{Cluster, Options, web};
use ferrolb_lab::releases::Release;
use ferrolb_lab::{Family, apiserver};

use crate::cni::POD_NETWORK;
use crate::common::{Stage, VALUES, can_run, heavy_load};
use crate::pods::{
    in_pod, on_each_node, wait_until_pod_reaches, wait_until_pods_reach_each_other, wait_until_webhook_answers,
    without_loss_of,
};
use crate::routes::{self, shell};
use crate::text::find_block;
use crate::{connections, failover, faults, upgrade};

/// Rules that drop what leaves a node for a pod without encapsulation, and count what leaves in Flannel's VXLAN.
const ONLY_VXLAN: &str = "table inet wire {
  counter over_ipv4 {}
  counter over_ipv6 {}
  chain leaving {
    type filter hook postrouting priority 500
    oifname eth0 ip daddr 10.244.0.0/16 drop
    oifname eth0 ip6 daddr fd00:10:244::/48 drop
    oifname eth0 meta nfproto ipv4 udp dport 8472 counter name over_ipv4
    oifname eth0 meta nfproto ipv6 udp dport 8472 counter name over_ipv6
  }
}";

/// Checks that pods reach each other through VXLAN. From then on, a node has no other way to them until it boots.
fn pods_use_vxlan(stage: &Stage) {
    for node in stage.nodes() {
        shell(stage, &node, &format!("nft 'table inet wire; delete table inet wire; {ONLY_VXLAN}'"));
    }
    wait_until_pods_reach_each_other(stage, &stage.nodes());

    for node in stage.nodes() {
        let counters = shell(stage, &node, "nft list counters table inet wire");
        assert!(counters.contains("packets") && !counters.contains("packets 0 "), "{node}: {counters}");

        // Flannel's CNI plugin leaves room for the header.
        let link = shell(stage, &node, &format!("{} ip link show eth0", in_pod(stage, &node).join(" ")));
        assert!(link.contains("mtu 1450"), "{node}: {link}");
    }
    assert_eq!(routes::installed(stage), "");
}

#[test]
fn services_survive_an_upgrade_moves_and_a_crash_beside_flannels_vxlan() {
    if !can_run() || apiserver::flannel().unwrap().is_none() {
        return;
    }
    let _load = heavy_load();
    let options = Options { family: Family::Dual, flannel: true, ..Options::default() };
    let stage = Stage::new(Cluster::up(&options).unwrap());

    let newest = Release::previous();
    if let Some(release) = &newest {
        stage.cluster.load_image(&release.image).unwrap();
        stage.cluster.install_chart(release.chart.to_str().unwrap(), VALUES, &[]).unwrap();
    } else {
        stage.cluster.install(VALUES, &[]).unwrap();
    }
    upgrade::create_services(&stage);
    pods_use_vxlan(&stage);

    if newest.is_some() {
        upgrade::keeps_connections(&stage, &[]);
    }
    upgrade::delete_more_services(&stage);
    wait_until_webhook_answers(&stage);
    connections::survive_moves(&stage);
    faults::status_has_none(&stage);

    failover::crash_and_boot(&stage);
    stage.web_on(&stage.nodes());
    pods_use_vxlan(&stage);
}

/// Signals a node's flanneld. A stopped one stands for a deleted pod, and a killed one starts again.
fn signal_flanneld(stage: &Stage, node: &str, signal: &str) {
    shell(stage, node, &format!("kill -{signal} $(pgrep --full '^[^ ]*flanneld .*/{node}/')"));
}

fn replace_flannel(stage: &Stage) {
    let cluster = &stage.cluster;
    cluster.install(&[VALUES, POD_NETWORK].concat(), &["--set=routeDistribution.enabled=true"]).unwrap();
    stage.speakers_are_whole();
    for node in cluster.speaker_nodes() {
        let is_prepared = |cluster: &Cluster| {
            cluster
                .speakers(&["status", "--node", &node])
                .ok()?
                .remove(&node)?
                .to_string()
                .find("running pods keep their addresses")
        };
        cluster.wait_for("the speaker waits beside Flannel", is_prepared).unwrap();
        shell(stage, &node, &format!("cp {}/10-flannel.conflist /run/lab", Cluster::cni_folder(&node).display()));
        signal_flanneld(stage, &node, "STOP");
    }
    on_each_node(stage, "rm /etc/cni/net.d/10-flannel");
    on_each_node(stage, "ip link delete flannel.1");
    faults::status_has_none(stage);
}

fn return_to_flannel(stage: &Stage, backend: &str) {
    let cluster = &stage.cluster;
    cluster.paste(&find_block("docs/pod-network.md", "kubectl annotate")).unwrap();
    on_each_node(stage, "for family");
    for node in cluster.speaker_nodes() {
        let file = format!("$(pgrep --list-full flanneld | grep -o '[^=]*/{node}/etc/flannel.json')");
        shell(
            stage,
            &node,
            &format!(
                "sed -i s/vxlan/{backend}/ {file}; cp /run/lab/10-flannel.conflist {}",
                Cluster::cni_folder(&node).display()
            ),
        );
        signal_flanneld(stage, &node, "KILL");
        let has_lease =
            format!(r"--for=jsonpath={{.metadata.annotations.flannel\.alpha\.coreos\.com/backend-type}}={backend}");
        cluster.kubectl(&["wait", "node", &node, &has_lease, "--timeout=3m"]).unwrap();
    }

    let off = "--set=routeDistribution.enabled=false,routeDistribution.podNetwork.enabled=false";
    cluster.install(VALUES, &[off]).unwrap();
    cluster.wait_for("ferrolb's routes are gone", |_| routes::installed(stage).is_empty().then_some(())).unwrap();
    assert_eq!(shell(stage, "node-1", "ip route").contains("flannel.1"), backend == "vxlan");
}

#[test]
#[ignore = "takes four minutes: make soak"]
fn no_ping_is_lost_from_flannels_vxlan_to_the_pod_network_and_back_to_either_backend() {
    if !can_run() || apiserver::flannel().unwrap().is_none() {
        return;
    }
    let _load = heavy_load();
    let options = Options { nodes: 2, family: Family::Dual, flannel: true, ..Options::default() };
    let stage = &Stage::new(Cluster::up(&options).unwrap());
    let cluster = &stage.cluster;
    cluster.apply(&web("web", "", "")).unwrap();
    stage.web_on(&stage.nodes());
    // Flannel subtracts 50 bytes in both families (`encapOverhead`), but VXLAN over IPv6 takes 70.
    let without_loss =
        |what, change: &dyn Fn()| without_loss_of(stage, what, &stage.nodes(), &[[84, 104], [1450, 1430]], change);

    without_loss("from VXLAN", &|| replace_flannel(stage));
    cluster.apply(&web("new", "", "")).unwrap();
    for node in stage.nodes() {
        wait_until_pod_reaches(stage, "node-1", "new", &node);
    }
    for address in cluster
        .kubectl(&["get", "pods", "--selector=app=new", "--output=jsonpath={..podIPs[*].ip}"])
        .unwrap()
        .split_whitespace()
    {
        shell(stage, "node-1", &format!("{} ping -c 1 -W 30 -s 3000 {address}", in_pod(stage, "node-1").join(" ")));
    }

    without_loss("back to VXLAN", &|| return_to_flannel(stage, "vxlan"));
    without_loss("from VXLAN again", &|| replace_flannel(stage));
    without_loss("back to host-gw", &|| return_to_flannel(stage, "host-gw"));
}
