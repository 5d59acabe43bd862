//! kube-proxy in IPVS mode, which puts the addresses of Services on the device `kube-ipvs0` of every node.

use std::net::IpAddr;
use std::process::Child;

use ferrolb_lab::{Api, Lab, Options, apiserver};
use tempfile::NamedTempFile;

use super::{ask, events, sh, two_nodes, wait_for, wait_for_addresses, wait_until_served};
use crate::common::{WEB, kill_process, lab_with};

const NODES: [&str; 2] = ["node-1", "node-2"];
/// The kernel's defaults. The lab's nodes start with the values of `strictARP`.
const DEFAULT_ARP: &str = "sysctl net.ipv4.conf.all.arp_ignore=0 net.ipv4.conf.all.arp_announce=0";

/// The real kube-proxy on a node. Dropping it kills the process; its rules stay.
struct KubeProxy {
    process: Child,
    /// Printed if the test fails.
    log: NamedTempFile,
}

impl KubeProxy {
    fn start(lab: &Lab, node: &str, strict_arp: bool) -> Self {
        // The size of the conntrack table cannot be set from a network namespace.
        let configuration = format!(
            "apiVersion: kubeproxy.config.k8s.io/v1alpha1\n\
             kind: KubeProxyConfiguration\n\
             clientConnection: {{kubeconfig: /run/lab/kubeconfig}}\n\
             hostnameOverride: {node}\n\
             clusterCIDR: 10.244.0.0/16,fd00:10:244::/48\n\
             conntrack: {{maxPerCore: 0}}\n\
             mode: ipvs\n\
             ipvs: {{strictARP: {strict_arp}}}\n"
        );
        let file = format!("/run/lab/kube-proxy-{node}.yaml");
        sh(lab, node, &format!("echo '{configuration}' >{file}"));

        let programs = apiserver::cluster_programs().unwrap().expect("kube-proxy is missing: make kubernetes");
        let program = programs.join("kube-proxy");
        let mut command = lab.command(node, &[program.to_str().unwrap(), "--config", &file]).unwrap();
        let log = NamedTempFile::new().unwrap();
        let process = command.stderr(log.reopen().unwrap()).spawn().unwrap();
        Self { process, log }
    }
}

impl Drop for KubeProxy {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
        if std::thread::panicking() {
            println!("kube-proxy:\n{}", std::fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}

/// The node that announces `vip`, and the other node, once both agree.
fn owner_and_other(lab: &Lab, vip: IpAddr) -> (&'static str, &'static str) {
    wait_for(lab, "both nodes are members, and agree on the owner", || {
        let joined = lab.members("node-1")?.len() == 2 && lab.members("node-2")?.len() == 2;
        let announcers = lab.announcers(vip).unwrap();
        let (owner, other) = if announcers == ["node-1"] { ("node-1", "node-2") } else { ("node-2", "node-1") };
        let agreed = announcers == [owner] && ask(lab, other, &["explain", WEB])["owner"] == owner;
        (joined && agreed).then_some((owner, other))
    })
}

/// Waits until exactly these nodes answer the client's ARP or NDP request for `vip`.
fn wait_for_answers(lab: &Lab, vip: IpAddr, nodes: &[&str]) {
    wait_for(lab, &format!("exactly {nodes:?} answer for {vip}"), || {
        let answerers = lab.answerers("client", &[vip]).unwrap().remove(&vip)?;
        answerers.iter().eq(nodes).then_some(())
    });
}

/// Waits until a node's speaker reports `StrictArp`, or does not.
fn wait_for_warning(lab: &Lab, node: &str, reported: bool) {
    wait_for(lab, &format!("{node} reports StrictArp: {reported}"), || {
        let status = ask(lab, node, &["l2"]);
        status["addresses"].as_array()?;
        (status["conditions"].to_string().contains("StrictArp") == reported).then_some(())
    });
}

/// Kills the owner's speaker. Its kernel goes on answering ARP, which the other node must report with the right remedy.
fn kill_speaker_and_expect_the_remedy(lab: &Lab, owner: &str) {
    kill_process(lab, &format!("speaker-{owner}"));
    let message = wait_for(lab, "the address is reported as in use", || events(lab, "AddressInUse").pop());
    assert!(message.contains(&format!("uses the address: node {owner} ")), "{message}");
    assert!(message.contains("set ipvs.strictARP: true") && !message.contains("UDP"), "{message}");
}

/// Removes the lab's stand-in for kube-proxy. It loads its rules again only when a Service changes.
fn remove_stand_in(lab: &Lab, node: &str, vips: [IpAddr; 2]) {
    wait_for(lab, "the stand-in has loaded its rules", || {
        let rules = sh(lab, node, "nft list ruleset");
        vips.iter().all(|vip| rules.contains(&format!("{vip} "))).then_some(())
    });
    sh(lab, node, "nft 'delete table ip kube-proxy; delete table ip6 kube-proxy'");
}

/// Waits until the client has had an answer from each node's backend at each address.
fn wait_until_balanced(lab: &Lab, vips: [IpAddr; 2]) {
    for vip in vips {
        for node in NODES {
            wait_until_served(lab, vip, node);
        }
    }
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn with_kube_proxy_every_node_answers_arp_and_is_reported_until_strict_arp_is_set() {
    let lab = two_nodes(Options { api: Api::Kube, ..Options::default() });
    let vips = wait_for_addresses(&lab, WEB);
    let [v4, v6] = vips;
    for node in NODES {
        remove_stand_in(&lab, node, vips);
        sh(&lab, node, DEFAULT_ARP);
    }

    // Without strictARP both kernels answer ARP. Linux answers NDP only for the addresses of the interface that was asked.
    let proxies = NODES.map(|node| KubeProxy::start(&lab, node, false));
    wait_for_answers(&lab, v4, &NODES);
    for node in NODES {
        wait_for_warning(&lab, node, true);
    }
    wait_until_balanced(&lab, vips);
    let (owner, other) = owner_and_other(&lab, v4);
    wait_for_answers(&lab, v6, &[owner]);
    kill_speaker_and_expect_the_remedy(&lab, owner);

    // The remedy works without a restart of the speaker.
    drop(proxies);
    let _proxies = NODES.map(|node| KubeProxy::start(&lab, node, true));
    for vip in vips {
        wait_for_answers(&lab, vip, &[other]);
    }
    wait_for_warning(&lab, other, false);

    // With strictARP the addresses move when a speaker dies.
    wait_for(&lab, "the speaker starts again", || lab.start(owner).ok());
    let (owner, other) = owner_and_other(&lab, v4);
    wait_for_answers(&lab, v4, &[owner]);
    kill_process(&lab, &format!("speaker-{owner}"));
    for vip in vips {
        wait_for_answers(&lab, vip, &[other]);
    }
    wait_until_balanced(&lab, vips);

    for node in NODES {
        let tables = sh(&lab, node, "nft list tables");
        assert!(!tables.contains("ferrolb-rings"), "speakers keep no connections under IPVS: {tables}");
        assert!(!tables.contains("kube-proxy"), "the stand-in may have served the client: {tables}");
    }
}

/// Every kernel of a lab has bridges, and answers for their addresses as for those of kube-proxy's dummy device.
#[test]
fn an_address_on_a_bridge_called_kube_ipvs0_is_reported_with_strict_arp_as_the_remedy() {
    let Some((lab, vip)) = lab_with(Options { nodes: 2, ..Options::default() }) else { return };
    let (owner, other) = owner_and_other(&lab, vip);
    let device = format!("ip link add kube-ipvs0 type bridge; ip address add {vip}/32 dev kube-ipvs0; {DEFAULT_ARP}");
    for node in NODES {
        sh(&lab, node, &device);
    }
    kill_speaker_and_expect_the_remedy(&lab, owner);

    for node in NODES {
        sh(&lab, node, "sysctl net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2");
    }
    wait_for_answers(&lab, vip, &[other]);
}
