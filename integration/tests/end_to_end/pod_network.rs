//! `routeDistribution.podNetwork` in the lab. The cluster's tests have the container runtime and the API server.

use std::path::Path;

use ferrolb_lab::{Family, Lab, Options, RouteMode, missing_rewriting, skip};
use serde_json::Value;

use crate::common::{can_run, ferrolb, lab_with, run, shell};
use crate::routes::reaches;

const FILE: &str = "/run/lab/cni/node-1/99-ferrolb.conflist";
const PLUGINS: &str = "/usr/lib/cni";
const POOL: &str = "ipAddressPools: [{name: default, addresses: [10.10.52.0/24, 'fd00:10:10::52:0/112']}]";

fn values(pod_network: &str) -> String {
    format!("{POOL}\nrouteDistribution: {{enabled: true, mode: host-gw, podNetwork: {{{pod_network}}}}}")
}

fn lab() -> Option<Lab> {
    let speaker_flags =
        ["--cni-conf-dir=/run/lab/cni/{node}", "--cni-bin-dir=/run/lab/cni/bin"].map(str::to_owned).into();
    let options = Options {
        nodes: 2,
        family: Family::Dual,
        routes: Some(RouteMode::HostGw),
        speaker_flags,
        ..Options::default()
    };
    let (lab, _) = lab_with(options)?;
    shell(&lab, "node-1", "mkdir /run/lab/cni; cd /run/lab/cni; mkdir node-1 node-2 bin; touch bin/bridge bin/portmap");
    lab.apply("values.yaml", &values("enabled: true")).unwrap();
    Some(lab)
}

#[track_caller]
fn succeeds(lab: &Lab, script: &str) {
    lab.wait_for(script, |lab| (run(lab, "node-1", &["sh", "-c", script]).0 == Some(0)).then_some(())).unwrap();
}

/// Waits until the status of node-1 has this text, or lacks it.
#[track_caller]
fn status(lab: &Lab, text: &str, is_there: bool) {
    let status = |lab: &Lab| ferrolb(lab, "node-1", &["status", "--output=json"]).ok();
    let found = lab.wait_for(text, |lab| status(lab).filter(|status| status.contains(text) == is_there));
    found.unwrap_or_else(|error| panic!("{error}: {:?}", status(lab)));
}

/// Waits until pings of pod-1 to an address of a host arrive there from this source.
#[track_caller]
fn arrives(lab: &Lab, host: &str, address: &str, source: &str) {
    let (ip, icmp) = if address.contains(':') { ("ip6", "icmpv6") } else { ("ip", "icmp") };
    let rule =
        format!("type filter hook prerouting priority -300; {ip} saddr {source} {icmp} type echo-request counter");
    shell(
        lab,
        host,
        &format!("nft 'table inet seen; delete table inet seen; table inet seen {{ chain pings {{ {rule}; }}; }}'"),
    );
    let has_arrived = |lab: &Lab| {
        run(lab, "pod-1", &["ping", "-c", "1", "-W", "0.2", address]);
        (!shell(lab, host, "nft list table inet seen").contains("packets 0")).then_some(())
    };
    lab.wait_for(&format!("{host} sees {source}"), has_arrived).unwrap();
}

#[test]
fn only_what_leaves_the_pod_networks_is_masqueraded_also_without_a_speaker() {
    let Some(lab) = lab() else { return };
    shell(&lab, "node-1", "touch /run/lab/cni/bin/host-local");
    succeeds(&lab, &format!("grep 10.244.1.0/24 {FILE} && nft delete table ip ferrolb-masquerade"));
    arrives(&lab, "gateway", "10.10.0.1", "10.10.0.11");

    succeeds(&lab, "ip route show proto 179 | grep 10.244.2.0/24");
    lab.stop("node-1").unwrap();
    arrives(&lab, "gateway", "10.10.0.1", "10.10.0.11");
    arrives(&lab, "gateway", "fd00:10:10::1", "fd00:10:10::11");
    arrives(&lab, "pod-2", "10.244.2.2", "10.244.1.2");
    lab.start("node-1").unwrap();

    lab.apply("values.yaml", &values("enabled: true, masqueradeExceptions: [10.10.0.1]")).unwrap();
    arrives(&lab, "gateway", "10.10.0.1", "10.244.1.2");
    arrives(&lab, "node-2", "10.10.0.12", "10.10.0.11");

    // Without its value the pod network stays, also under the next speaker.
    lab.apply("values.yaml", &values("")).unwrap();
    status(&lab, "to remove the pod network", true);
    lab.stop("node-1").unwrap();
    lab.start("node-1").unwrap();
    status(&lab, "masquerading rules are left in place", true);
    arrives(&lab, "node-2", "10.10.0.12", "10.10.0.11");
    succeeds(&lab, &format!("test -e {FILE}"));

    lab.apply("values.yaml", &values("enabled: false")).unwrap();
    succeeds(&lab, &format!("test ! -e {FILE} && ! nft list tables | grep masquerade && ! ip link | grep ferrolb-pod"));
}

#[test]
fn what_a_node_lacks_is_named_and_the_remedy_ends_the_fault() {
    let Some(lab) = lab() else { return };
    status(&lab, "lacks the CNI plugins host-local;", true);
    let other = "/run/lab/cni/node-1/10-calico.conflist";
    let faults = format!(
        "echo '{{}}' >{other}; sysctl net.ipv6.conf.all.forwarding=0
         nft 'table inet wall {{ chain through {{ type filter hook forward priority 0; policy drop; }}; }}'"
    );
    shell(&lab, "node-1", &faults);
    status(&lab, other, true);
    shell(&lab, "node-1", "touch /run/lab/cni/bin/host-local");
    status(&lab, "not forwarded to pods: set sysctl net.ipv6.conf.all.forwarding=1", true);

    if can_run(missing_rewriting()) {
        let closed = "the firewall drops packets to the pods in 10.244.1.0/24";
        status(&lab, closed, true);
        shell(&lab, "node-1", "nft add rule inet wall through ip daddr 10.244.0.0/16 accept");
        let is_open = |lab: &Lab| lab.ferrolb("node-1", &["status"]).ok().filter(|status| !status.contains(closed));
        lab.wait_a_minute_for("the fault ends", is_open).unwrap();
    }

    shell(&lab, "node-1", &format!("test ! -e {FILE}; rm {other}; ip link set eth0 mtu 1400"));
    succeeds(&lab, &format!("grep '\"mtu\": 1400' {FILE}"));
}

/// Starts a pod on node-1 with the real plugins, as a container runtime does. Returns whether they succeed.
fn start_pod(lab: &Lab, name: &str) -> bool {
    let file: Value = serde_json::from_str(&shell(lab, "node-1", &format!("cat {FILE}"))).unwrap();
    let mut plugin = file["plugins"][0].clone();
    plugin["name"] = file["name"].clone();
    plugin["cniVersion"] = file["cniVersion"].clone();
    plugin["ipam"]["dataDir"] = "/run/lab/cni/leases".into();

    let script = format!(
        "export CNI_PATH={PLUGINS} CNI_CONTAINERID={name} CNI_NETNS=/run/lab/cni/{name} CNI_IFNAME=eth0
         plugin() {{ echo '{plugin}' | CNI_COMMAND=$1 {PLUGINS}/bridge; }}
         unshare --net sh -c 'ln -s /proc/$$/ns/net $CNI_NETNS; exec sleep 600' >/dev/null 2>&1 &
         until [ -e $CNI_NETNS ]; do sleep 0.05; done
         plugin ADD || {{ plugin DEL; exit 1; }}"
    );
    run(lab, "node-1", &["sh", "-c", &script]).0 == Some(0)
}

/// Changes the number in the podCIDRs of node-1, starts its speaker, and checks that a new pod is reached in both families.
#[track_caller]
fn rejoins(lab: &Lab, before: u8, after: u8) {
    let mut nodes = lab.read("nodes.yaml").unwrap().unwrap();
    for pattern in ["244.#.0/", "244:#::/"] {
        nodes = nodes.replace(&pattern.replace('#', &before.to_string()), &pattern.replace('#', &after.to_string()));
    }
    lab.apply("nodes.yaml", &nodes).unwrap();
    lab.start("node-1").unwrap();

    succeeds(lab, &format!("grep 10.244.{after}.0/24 {FILE}"));
    assert!(start_pod(lab, &format!("in-{after}")), "a pod starts in the new podCIDR");
    reaches(lab, "pod-2", after);
}

#[test]
fn a_node_with_another_pod_cidr_starts_pods_in_it_and_reports_those_that_are_left_behind() {
    if !Path::new(PLUGINS).join("bridge").exists() {
        return skip("the CNI plugins are not installed: run `sudo lab/setup.sh hosts`");
    }
    let Some(lab) = lab() else { return };
    shell(&lab, "node-1", "touch /run/lab/cni/bin/host-local");
    lab.stop("node-1").unwrap();
    rejoins(&lab, 1, 7);

    lab.stop("node-1").unwrap();
    assert!(start_pod(&lab, "unattended"), "pods start while the speaker restarts");
    rejoins(&lab, 7, 8);
    lab.restart("node-1").unwrap();
    status(&lab, "2 of its pods; delete those that have an address in 10.244.7.0/24", true);
    assert!(!shell(&lab, "node-1", "ip address show cni0").contains("244:7:"));

    shell(
        &lab,
        "node-1",
        "ip link delete cni0; for pod in in-7 unattended; do nsenter --net=/run/lab/cni/$pod ip link delete eth0; done",
    );
    status(&lab, "1 of its pods; delete those that started before their bridge was deleted", true);
    status(&lab, "10.244.7.0/24", false);

    // A boot leaves the file, and neither pods nor bridges.
    lab.stop("node-1").unwrap();
    let boot = "nsenter --net=/run/lab/cni/in-8 ip link delete eth0
                ip -brief link show type bridge | while read -r name _; do ip link delete $name; done";
    shell(&lab, "node-1", boot);
    assert!(!start_pod(&lab, "early"), "no pod gets an address before the speaker has confirmed the podCIDR");
    rejoins(&lab, 8, 9);
    status(&lab, "of its pods", false);
}

#[test]
fn after_a_boot_pods_wait_for_the_firewall_that_the_node_had() {
    const RULES: &str = "nft 'table ip filter { chain KUBE-ROUTER-FORWARD { }; }'";
    const HAS_MARKER: &str = "ip link | grep ferrolb-pod";
    let Some(lab) = lab() else { return };
    shell(&lab, "node-1", "touch /run/lab/cni/bin/host-local");
    succeeds(&lab, &format!("test -e {FILE} && {HAS_MARKER}"));
    let boot = || {
        lab.stop("node-1").unwrap();
        let bridges = "ip -brief link show type bridge | while read -r name _; do ip link delete $name; done";
        shell(&lab, "node-1", &format!("{bridges}; nft 'table ip filter; delete table ip filter'"));
        lab.start("node-1").unwrap();
    };

    // Without a firewall nothing waits.
    boot();
    succeeds(&lab, HAS_MARKER);

    for remedy in [RULES, "rm /run/lab/cni/node-1/.ferrolb.firewall"] {
        shell(&lab, "node-1", RULES);
        succeeds(&lab, "test -e /run/lab/cni/node-1/.ferrolb.firewall");
        boot();
        status(&lab, "for the rules of NetworkPolicies", true);
        assert_ne!(run(&lab, "node-1", &["sh", "-c", HAS_MARKER]).0, Some(0));
        shell(&lab, "node-1", remedy);
        succeeds(&lab, HAS_MARKER);
        status(&lab, "for the rules of NetworkPolicies", false);
    }
}

#[test]
fn files_of_container_tools_are_not_taken_for_a_pod_network() {
    let Some(lab) = lab() else { return };
    let files = r#"cd /run/lab/cni/node-1
        echo '{"name": "podman", "type": "bridge", "bridge": "cni-podman0", "ipam": {"subnet": "10.88.0.0/16"}}' >87-podman.conf
        echo '{"name": "loopback", "plugins": [{"type": "loopback"}]}' >99-loopback.conflist"#;
    shell(&lab, "node-1", files);
    status(&lab, "87-podman.conf for pods, although it does not serve the podCIDR", true);
    shell(&lab, "node-1", "touch /run/lab/cni/bin/host-local; rm /run/lab/cni/node-1/87-podman.conf");
    succeeds(&lab, &format!("grep '\"cni0\"' {FILE}"));
    status(&lab, "/run/lab/cni", false);

    let nodes = lab.read("nodes.yaml").unwrap().unwrap();
    let runtime = "status:\n  nodeInfo: {containerRuntimeVersion: 'containerd://2.2.0'}\n";
    lab.apply("nodes.yaml", &nodes.replace("status:\n", runtime)).unwrap();
    status(&lab, "lacks the CNI plugins loopback;", true);
}
