//! `lab cluster demo`: from `helm install` to `helm uninstall` on a real Kubernetes cluster, through a crash of the owner, routes
//! at routers and an upgrade under load.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::pods::{self, Target};
use super::{client_sends_to, control_plane, routers};
use crate::cluster::{Cluster, Options, ProxyMode, web};
use crate::error::Error;
use crate::layout::Router;
use crate::probe::{ProbeOptions, ProbeReport};
use crate::report::Report;
use crate::requirements::missing_routers;

/// Typical values of MetalLB's chart, and a pool of the lab's network as a custom resource.
const VALUES: &str = "\
configInline:
  address-pools:
  - name: default
    protocol: layer2
    addresses: [192.168.1.240-192.168.1.250]
l2Advertisements:
- name: lan
  ipAddressPools: [lan]
ipAddressPools:
- name: lan
  addresses: [10.10.52.0/24]
";
/// Additional values for a lab with routers: a pool to announce over BGP, and the peers.
const FOR_ROUTERS: &str = "\
- name: routed
  autoAssign: false
  addresses: [10.20.0.0/24]
bgpAdvertisements:
- name: routed
  ipAddressPools: [routed]
bgpPeers:
- {name: tor-1, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, enableGracefulRestart: true}
- {name: tor-2, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, enableGracefulRestart: true}
bgpPeerOptions:
- {name: racks, peers: [tor-1, tor-2], advertisePodNetworks: true}
";
/// The demo's Service, and the annotation that selects its pool.
const SERVICE: &str = "web";
const ASKS_FOR_LAN: &str = "metallb.universe.tf/address-pool: lan";
/// Time for which connections must have succeeded before a change.
const STEADY: Duration = Duration::from_secs(1);
/// Maximum duration of the probe during an upgrade, and its interval.
const UPGRADE: Duration = Duration::from_secs(240);
const UPGRADE_PACE: Duration = Duration::from_millis(5);

/// Runs the demo; returns whether all checks passed.
pub(crate) fn demo(proxy: ProxyMode, image: Option<PathBuf>) -> Result<bool, Error> {
    let mut report = Report::new();
    report.step("A cluster comes up: three nodes with kubelet, containerd and kube-proxy, and a control plane")?;
    let mut daemons = vec![Router::Frr, Router::Bird];
    for what in missing_routers(&daemons) {
        report.say(&format!("BGP is left out: {what}"))?;
        daemons.clear();
    }
    let values = if daemons.is_empty() { VALUES.to_owned() } else { format!("{VALUES}{FOR_ROUTERS}") };
    let cluster = Cluster::up(&Options { proxy, routers: daemons, image, ..Options::default() })?;
    report.say("$ kubectl get nodes")?;
    report.quote(&cluster.kubectl(&["get", "nodes"])?)?;

    report.step("ferrolb is installed, with the values that people have")?;
    report.quote(&values)?;
    report.say("$ helm install ferrolb charts/ferrolb --namespace ferrolb-system --values values.yaml --wait")?;
    cluster.install(&values, &[])?;
    wait_for_speakers(&cluster)?;
    report.say("$ kubectl get pods --namespace ferrolb-system")?;
    let pods = cluster.kubectl(&["get", "pods", "--namespace", "ferrolb-system"])?;
    report.quote(&pods)?;
    report.check("controllers and speakers are ready", ready(&pods), ready(&pods) == "6 of 6")?;

    report.step("A Service of type LoadBalancer gets an address, and a client on the LAN an answer")?;
    cluster.kubectl(&["label", "nodes", "--all", "web=yes"])?;
    cluster.apply(&web(SERVICE, ASKS_FOR_LAN, ""))?;
    let vip = address(&cluster)?;
    cluster.kubectl(&["rollout", "status", "daemonset/web", "--timeout", "2m"])?;
    report.say("$ kubectl get service web")?;
    report.quote(&cluster.kubectl(&["get", "service", SERVICE])?)?;
    let expected: IpAddr = [10, 10, 52, 0].into();
    report.check("EXTERNAL-IP is the first address of the pool", vip.to_string(), vip == expected)?;
    let first = owner(&cluster, vip)?;
    reach(&mut report, &cluster, vip)?;
    explain(&mut report, &cluster)?;

    crash(&mut report, &cluster, vip, &first)?;
    let at_routers = if values == VALUES { None } else { Some(over_bgp(&mut report, &cluster)?) };
    upgrade(&mut report, &cluster, vip, &values)?;
    if let Some(vip) = at_routers {
        routers::check_routes(&mut report, cluster.lab(), vip, "the routers kept all nodes", &nodes(&cluster))?;
    }
    wait_for_speakers(&cluster)?;
    between_pods(&mut report, &cluster)?;
    remove(&mut report, &cluster, vip)?;
    cluster.down()?;

    control_plane::crash(&mut report)?;
    report.summary()
}

fn crash(report: &mut Report, cluster: &Cluster, vip: IpAddr, first: &str) -> Result<(), Error> {
    report.step(&format!("{first}, the owner, crashes: link down, every process and pod on it killed"))?;
    report.say("Every node has a pod of the Service. Kubernetes needs most of a minute to notice the dead one.")?;
    let nodes = cluster.lab().layout().node_names();
    cluster.serve_from(&[SERVICE], &nodes)?;
    super::crash(report, cluster.lab(), vip, first)?;
    let second = owner(cluster, vip)?;
    let arp = client_sends_to(cluster.lab(), vip)?;
    let seen = format!("{first} -> {second}, {vip} is at {arp}");
    report.check("another node owns the address, and the client knows", seen, second != first && arp == second)?;
    explain(report, cluster)?;

    report.step(&format!("{first} boots again"))?;
    let probed = under_load(report, cluster, vip, |cluster| {
        cluster.lab().heal(first)?;
        cluster.wait_for_members()
    })?;
    let stayed = owner(cluster, vip)?;
    let seen = format!("{stayed} keeps it, {}", probed.losses());
    report.check(
        "a return moves nothing and loses no new connection",
        seen,
        stayed == second && probed.failures == 0,
    )?;
    cluster.serve_from(&[SERVICE], &nodes)
}

/// Creates a second Service, whose address is advertised to the routers.
fn over_bgp(report: &mut Report, cluster: &Cluster) -> Result<IpAddr, Error> {
    report.step("The same speakers announce over BGP, to a router that runs FRR and one that runs BIRD")?;
    report.say("A second Service asks for the pool `routed`, which the client reaches through the routers only.")?;
    cluster.apply(&web("api", "metallb.io/address-pool: routed", ""))?;
    cluster.kubectl(&["rollout", "status", "daemonset/api", "--timeout", "2m"])?;
    let vip = cluster.addresses("default", "api")?.first().copied();
    let vip = vip.ok_or_else(|| Error::Refused { reason: "the Service api has no address".to_owned() })?;
    routers::wait_for_routes(cluster.lab(), vip, &nodes(cluster))?;
    report.say("$ kubectl ferrolb bgp summary")?;
    report.quote(&String::from_utf8_lossy(&cluster.ferrolb(&["bgp", "summary"])?.stdout))?;
    cluster.proxies_have(vip)?;
    cluster.wait_for("the first answer", |cluster| answers(cluster, vip))?;
    routers::at_routers(report, cluster.lab(), vip, &nodes(cluster))?;
    Ok(vip)
}

/// Pings a pod of the second node from the pod network of the first.
fn between_pods(report: &mut Report, cluster: &Cluster) -> Result<(), Error> {
    let pods = cluster.get(&["pods", "--selector", &format!("app={SERVICE}")])?;
    let mut pods = pods.pointer("/items").and_then(serde_json::Value::as_array).into_iter().flatten();
    let text = |pod: &serde_json::Value, field: &str| pod.pointer(field)?.as_str().map(str::to_owned);
    let pod = pods.find(|pod| text(pod, "/spec/nodeName").as_deref() == Some("node-2"));
    let address = &pod.and_then(|pod| text(pod, "/status/podIP")).unwrap_or_default();
    let target =
        Target { from: ("node-1", "10.244.1.1"), node: "node-2", address, network: "10.244.2.0/24", other: "node-3" };
    pods::demo(report, cluster.lab(), &target)?;
    cluster.lab().heal(target.node)?;
    cluster.wait_for_members()
}

/// The names of all nodes.
fn nodes(cluster: &Cluster) -> BTreeSet<String> {
    cluster.lab().layout().node_names().into_iter().collect()
}

fn upgrade(report: &mut Report, cluster: &Cluster, vip: IpAddr, values: &str) -> Result<(), Error> {
    report.step("helm upgrade under load: every controller and speaker is replaced, one after the other")?;
    report.say(
        "$ helm upgrade ferrolb charts/ferrolb --namespace ferrolb-system --values values.yaml \
         --set speaker.logLevel=debug --set controller.logLevel=debug --wait",
    )?;
    let new = ["--set", "speaker.logLevel=debug", "--set", "controller.logLevel=debug"];
    let probed = under_load(report, cluster, vip, |cluster| cluster.install(values, &new).map(drop))?;
    let seen = probed.losses();
    report.check("an upgrade loses no new connection", seen, probed.failures == 0)?;
    report.say("$ helm rollback ferrolb --namespace ferrolb-system --wait")?;
    let back = ["rollback", "ferrolb", "--namespace", "ferrolb-system", "--wait", "--timeout", "3m"];
    let probed = under_load(report, cluster, vip, |cluster| cluster.helm(&back, "").map(drop))?;
    let seen = probed.losses();
    report.check("a rollback loses no new connection", seen, probed.failures == 0)?;
    let kept = address(cluster)?;
    report.check("the address is still the same", kept.to_string(), kept == vip).map(drop)
}

fn remove(report: &mut Report, cluster: &Cluster, vip: IpAddr) -> Result<(), Error> {
    report.step("helm uninstall")?;
    report.say("$ helm uninstall ferrolb --namespace ferrolb-system")?;
    cluster.uninstall()?;
    let answers = cluster.lab().owner(vip)?;
    let seen = answers.clone().unwrap_or_else(|| "nobody".to_owned());
    report.check("no node answers for the address any more", seen, answers.is_none())?;
    let definitions = cluster.kubectl(&["get", "customresourcedefinitions", "--output", "name"])?;
    let kept = definitions.lines().filter(|line| line.ends_with(".metallb.io")).count();
    report.check("the custom resource definitions are kept", kept.to_string(), kept == 9).map(drop)
}

/// The number of ready pods in kubectl's list, as `6 of 6`.
fn ready(pods: &str) -> String {
    let lines: Vec<&str> = pods.lines().skip(1).collect();
    let ready = lines.iter().filter(|line| line.split_whitespace().nth(1) == Some("1/1")).count();
    format!("{ready} of {}", lines.len())
}

fn address(cluster: &Cluster) -> Result<IpAddr, Error> {
    let addresses = cluster.addresses("default", SERVICE)?;
    addresses.first().copied().ok_or_else(|| Error::Refused { reason: format!("{SERVICE} has no address") })
}

fn owner(cluster: &Cluster, vip: IpAddr) -> Result<String, Error> {
    cluster.wait_for("a node answers for the address", |cluster| cluster.lab().owner(vip).ok()?)
}

fn explain(report: &mut Report, cluster: &Cluster) -> Result<(), Error> {
    report.say("$ kubectl ferrolb explain default/web")?;
    // The exit code is ignored: it also reports that the crashed node did not answer.
    report.quote(&String::from_utf8_lossy(&cluster.ferrolb(&["explain", "default/web"])?.stdout))
}

/// Probes while `change` is made, and a little before and after.
fn under_load(
    report: &Report,
    cluster: &Cluster,
    vip: IpAddr,
    change: impl FnOnce(&Cluster) -> Result<(), Error>,
) -> Result<ProbeReport, Error> {
    let options = ProbeOptions { duration: UPGRADE, every: UPGRADE_PACE, ..ProbeOptions::new((vip, 80)) };
    let probe = cluster.lab().probe(&options)?;
    probe.wait_until_steady(STEADY)?;
    change(cluster)?;
    probe.wait_until_steady(STEADY)?;
    let probed = probe.finish()?;
    report.say(&probed.connections().to_string())?;
    Ok(probed)
}

/// Waits for all speakers: Helm does not wait for the `maxUnavailable` pods of a DaemonSet.
fn wait_for_speakers(cluster: &Cluster) -> Result<(), Error> {
    let rollout =
        ["rollout", "status", "daemonset/ferrolb-speaker", "--namespace", "ferrolb-system", "--timeout", "2m"];
    cluster.kubectl(&rollout)?;
    cluster.wait_for_members()
}

/// Whether the client has an answer within a second.
fn answers(cluster: &Cluster, vip: IpAddr) -> Option<()> {
    let url = format!("http://{vip}");
    let output = cluster.lab().exec("client", &["curl", "--silent", "--max-time", "1", &url]).ok()?;
    output.status.success().then_some(())
}

/// Fetches the address a few times from the client.
fn reach(report: &mut Report, cluster: &Cluster, vip: IpAddr) -> Result<(), Error> {
    let url = format!("http://{vip}");
    // kube-proxy has its rules a moment after the address is announced.
    cluster.wait_for("the first answer", |cluster| answers(cluster, vip))?;
    let mut answers = Vec::new();
    for _ in 0..6 {
        let output = cluster.lab().exec("client", &["curl", "--no-progress-meter", "--max-time", "5", &url])?;
        answers.push(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    report.say(&format!("$ curl {url}        (six times, on the client)"))?;
    report.quote(&answers.join("\n"))?;
    let answered = answers.iter().filter(|answer| answer.starts_with("node-")).count();
    report.check("pods on the nodes answer", format!("{answered} of 6"), answered == 6).map(drop)
}
