//! `routeDistribution.podNetwork` in the lab. The cluster's tests have the container runtime and the API server.

use ferrolb_lab::{Family, Lab, Options, RouteMode};

use crate::common::{ferrolb, lab_with, run, shell};

const FILE: &str = "/run/lab/cni/node-1/99-ferrolb.conflist";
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
    succeeds(&lab, &format!("test ! -e {FILE} && ! nft list tables | grep masquerade"));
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
    status(&lab, "not forwarded; set sysctl net.ipv6.conf.all.forwarding=1", true);

    let remedy =
        "nft add rule inet wall through iifname cni0 accept; nft add rule inet wall through oifname cni0 accept";
    status(&lab, remedy, true);
    shell(&lab, "node-1", remedy);
    status(&lab, "wall", false);

    shell(&lab, "node-1", &format!("test ! -e {FILE}; rm {other}; ip link set eth0 mtu 1400"));
    succeeds(&lab, &format!("grep '\"mtu\": 1400' {FILE}"));
}
