//! ferrolb with its default values beside the real Flannel in VXLAN mode, on a cluster of its own.

use ferrolb_lab::cluster::{Cluster, Options};
use ferrolb_lab::{Family, apiserver};

use crate::common::{Stage, VALUES, can_run, heavy_load};
use crate::pods::{in_pod, wait_until_pods_reach_each_other, wait_until_webhook_answers};
use crate::routes::{self, shell};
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

    let newest = upgrade::released().and_then(|mut releases| releases.pop());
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
