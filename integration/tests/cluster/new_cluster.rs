//! The kubeadm part of `docs/new-cluster.md`, run from its text on kind's bare nodes.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use std::net::{IpAddr, Ipv4Addr};

use ferrolb_lab::cluster::{Cluster, KindMode, Options, web};

use crate::common::{Stage, export_logs_at_failures, kind, say};
use crate::pods::in_pod;

const PAGE: &str = include_str!("../../../docs/new-cluster.md");
/// The address of the API server. It is the first of the pool, so the first Service would get it.
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 10, 52, 0));
const MACHINES: [&str; 4] = ["control", "node-1", "node-2", "node-3"];

/// What a reader replaces.
const REPLACEMENTS: [(&str, &str); 7] = [
    ("192.0.2.5", "10.10.52.0"),
    ("192.0.2.10-192.0.2.99", "10.10.52.0/24"),
    ("cp-1", "kind-control-plane"),
    ("cp-2", "kind-worker"),
    ("cp-3", "kind-worker2"),
    ("worker-1", "kind-worker3"),
    ("/opt/cni/bin", "/usr/lib/cni"),
];

/// Stands for ssh. A node of kind must load no module.
const WORKSTATION: &str = r#"
ssh() { node=${1#root@}; shift; docker exec --interactive $node sh -ec "modprobe() { :; }; $*"; }
ferrolb() { kubectl ferrolb "$@"; }
mkdir /run/lab/workstation; ln -s $PWD/charts /run/lab/workstation; cd /run/lab/workstation
"#;

/// Installs the plugin `bridge`, as the page requires. kind's own node image lacks it, and has the others in `/opt/cni/bin`
/// (`images/base/Dockerfile` of kind 0.33).
const PLUGINS: &str = "
for node in $(docker ps --quiet); do
  if ! docker exec $node test -e /usr/lib/cni; then
    docker exec --interactive $node sh -ec 'ln -s /opt/cni/bin /usr/lib/cni; install /dev/stdin /opt/cni/bin/bridge' </usr/lib/cni/bridge
  fi
done
";

/// Adds to kubeadm's flags what every node of kind needs. The checks of preflight would pull images, and kube-proxy must leave the size
/// of the machine's conntrack table alone.
const KUBEADM: &str = r#"#!/bin/sh -e
mkdir -p /kind/patches
printf '%s\n' 'cgroupRoot: /kubelet' 'failSwapOn: false' >/kind/patches/kubeletconfiguration.yaml
[ $1 != join ] || exec /usr/bin/kubeadm "$@" --patches /kind/patches --skip-phases preflight
[ $1 = init ] || exec /usr/bin/kubeadm "$@"
/usr/bin/kubeadm "$@" --patches /kind/patches --skip-phases preflight,addon --kubernetes-version $(cat /kind/version)
kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system get configmap kubeadm-config -o 'jsonpath={.data.*}' >/kind/kubeadm.conf
printf '%s\n' --- 'apiVersion: kubeproxy.config.k8s.io/v1alpha1' 'kind: KubeProxyConfiguration' 'conntrack: {maxPerCore: 0}' >>/kind/kubeadm.conf
/usr/bin/kubeadm init phase addon kube-proxy --config /kind/kubeadm.conf
"#;

fn follow_the_page(cluster: &Cluster) {
    for machine in MACHINES {
        cluster.in_container(machine, &["install", "/dev/stdin", "/usr/local/bin/kubeadm"], KUBEADM).unwrap();
    }
    cluster.paste(PLUGINS).unwrap();

    let (kubeadm, _) = PAGE.split_once("\n## k0s").unwrap();
    let mut script: String = kubeadm.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    for (shown, real) in REPLACEMENTS {
        script = script.replace(shown, real);
    }
    say(cluster.paste(&format!("{WORKSTATION}\n{{\n{script}\n}} </dev/null")).unwrap().lines().last().unwrap());
}

/// The output of kubectl through the address, once it succeeds.
fn kubectl(cluster: &Cluster, line: &str, input: &str) -> String {
    let line = format!("--kubeconfig /run/lab/workstation/kubeconfig --request-timeout 20s {line}");
    cluster.wait_for(&line, |cluster| cluster.kubectl_with(&line.split(' ').collect::<Vec<_>>(), input).ok()).unwrap()
}

/// Starts a pod on each of these nodes behind a new Service, which takes the API server, the kubelets, the pod network and kube-proxy.
fn a_new_service_answers(stage: &Stage, name: &str, nodes: &[&str]) {
    let cluster = &stage.cluster;
    kubectl(cluster, "apply -f -", &web(name, "", ""));
    let get = format!("get service {name} -o jsonpath={{.status.loadBalancer.ingress[0].ip}}");
    let address: IpAddr =
        cluster.wait_for("the Service has an address", |cluster| kubectl(cluster, &get, "").parse().ok()).unwrap();
    assert_ne!(address, ADDRESS);

    for node in nodes {
        let answers = |_: &_| stage.ask(address).starts_with(&format!("{node}/{name}-")).then_some(());
        cluster.wait_for(&format!("the pod of {name} on {node} answers"), answers).unwrap();
    }
    say(&format!("{name} answers at {address} from {nodes:?}"));
}

fn pods_reach_pods_and_a_host_outside(stage: &Stage) {
    let client = stage.cluster.lab().layout().host("client").unwrap().address();
    let reaches_all = |cluster: &Cluster| {
        let pods = kubectl(cluster, "get pods --selector app=web -o jsonpath={.items[*].status.podIP}", "");
        let pings =
            format!("for to in {pods} {client}; do {} ping -c 1 -w 5 $to; done", in_pod(stage, "node-3").join(" "));
        let is_reached = cluster.lab().exec("node-3", &["sh", "-ec", &pings]).unwrap().status.success();
        (is_reached && pods.split(' ').count() == MACHINES.len()).then_some(())
    };
    stage.cluster.wait_for("a pod reaches all pods and the client", reaches_all).unwrap();
}

/// Waits until the static pods, which have only the image's files, see every API server ready.
fn static_pods_have_no_fault(cluster: &Cluster) {
    for machine in MACHINES.iter().take(3) {
        let status = format!("exec --namespace kube-system ferrolb-control-plane-{machine} -- ferrolb status");
        cluster
            .wait_for(&format!("{machine} has no fault"), |cluster| kubectl(cluster, &status, "").find("No faults on"))
            .unwrap();
    }
}

fn the_address_leaves_an_api_server_that_stops_alone(stage: &Stage) {
    let cluster = &stage.cluster;
    let manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml";
    static_pods_have_no_fault(cluster);

    let owner = stage.owner(ADDRESS);
    cluster.in_container(&owner, &["mv", manifest, "/root"], "").unwrap();
    cluster.wait_for("the address moves", |_| (stage.owner(ADDRESS) != owner).then_some(())).unwrap();
    kubectl(cluster, "get nodes", "");

    cluster.in_container(&owner, &["mv", "/root/kube-apiserver.yaml", manifest], "").unwrap();
    static_pods_have_no_fault(cluster);
}

#[test]
#[ignore = "needs kind: make kind"]
fn bare_machines_become_a_cluster_that_survives_a_crash_and_a_power_cut() {
    let image = kind().filter(|archive| !archive.as_os_str().is_empty());
    let stage = Stage::new(Cluster::up(&Options { kind: Some(KindMode::Bare), image, ..Options::default() }).unwrap());
    let cluster = &stage.cluster;
    export_logs_at_failures(cluster);

    follow_the_page(cluster);
    kubectl(cluster, "delete deployment,service web", "");
    kubectl(cluster, "taint nodes control node-1 node-2 node-role.kubernetes.io/control-plane-", "");
    kubectl(cluster, "label nodes --all web=yes", "");
    a_new_service_answers(&stage, "web", &MACHINES);
    pods_reach_pods_and_a_host_outside(&stage);
    the_address_leaves_an_api_server_that_stops_alone(&stage);

    let owner = stage.owner(ADDRESS);
    let gap = cluster.lab().gap((ADDRESS, 6443), |lab| lab.kill(&owner)).unwrap().longest_gap();
    say(&format!("{owner} crashed; the API server's address was away for {gap:?}"));
    a_new_service_answers(
        &stage,
        "after-crash",
        &MACHINES.into_iter().filter(|node| *node != owner).collect::<Vec<_>>(),
    );

    for machine in MACHINES.into_iter().filter(|node| *node != owner) {
        cluster.lab().kill(machine).unwrap();
    }
    cluster.lab().heal_all().unwrap();
    a_new_service_answers(&stage, "after-power-cut", &MACHINES);
    pods_reach_pods_and_a_host_outside(&stage);

    cluster.uninstall().unwrap();
    for machine in MACHINES {
        // The static pods still run, with their tables.
        let list = "ls -A /etc/cni/net.d; ip route; nft list tables | grep -v -e ferrolb-control-plane -e ferrolb-dry-run-7947";
        let left = cluster.in_container(machine, &["sh", "-ec", list], "").unwrap();
        assert!(!left.contains("ferrolb") && !left.contains("proto 179"), "{machine}: {left}");
    }
}
