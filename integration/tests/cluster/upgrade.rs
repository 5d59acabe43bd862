//! `helm upgrade --reuse-values` from the previous release, with every feature on.
//!
//! The new pods start under OpenShift's restrictions, which would take as long again in a test of their own.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use ferrolb_lab::cluster::{Cluster, web};
use ferrolb_lab::releases::Release;
use ferrolb_lab::{Flow, Flows, Traffic};
use serde_json::Value;

use crate::cni::POD_NETWORK;
use crate::common::{NAMESPACE, Stage, VALUES, WEB, heavy_load, is_soak, kind, minor_version, say, stage};
use crate::openshift::{self, Restrictions};
use crate::pods::without_loss;
use crate::{forgotten_values, routes};

/// Version of ferrolb after the upgrade.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Services beside [`WEB`], and their annotations.
const MORE: [(&str, &str); 2] = [("fixed", "metallb.universe.tf/loadBalancerIPs: 10.10.52.77"), ("shop", "")];
/// The features that are off by default, but for the pod network.
const FEATURES: &str = "
returnPath: {enabled: true, gateways: [10.10.0.1, 'fd00:10:10::1']}
speaker: {tunnel: {enabled: true}, nodeSummaries: true, rebalance: true, bgp: {listen: true}, bfd: {realtime: true}}
nodeFailure: {failEndpoints: true}
bfdProfiles: [{name: usual}]
bgpPeers: [{name: tor-1, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, bfdProfile: usual}]
bgpAdvertisements: [{name: all}]
";

/// The lab's own CNI configuration, out of force until the value is dropped.
struct HiddenCniFiles<'a>(&'a Cluster);

impl<'a> HiddenCniFiles<'a> {
    /// Hides each file once the node's speaker has written its own.
    fn new(cluster: &'a Cluster) -> Self {
        let files = Self(cluster);
        for node in cluster.speaker_nodes() {
            let hide = |_: &_| files.run(&node, "test -e 99-ferrolb.conflist; mv 10-lab.conflist hidden");
            cluster.wait_for("the speaker has written its CNI file", hide).unwrap();
        }
        files
    }

    fn run(&self, node: &str, script: &str) -> Option<()> {
        let script = format!("cd {}; {script}", Cluster::cni_folder(node).display());
        self.0.lab().exec(node, &["sh", "-ec", &script]).ok()?.status.success().then_some(())
    }
}

impl Drop for HiddenCniFiles<'_> {
    fn drop(&mut self) {
        for node in self.0.speaker_nodes() {
            self.run(&node, "mv hidden 10-lab.conflist");
        }
    }
}

/// The addresses of every Service of type `LoadBalancer`, as the API server has them now.
fn addresses(cluster: &Cluster) -> Option<BTreeMap<String, Vec<IpAddr>>> {
    let services = cluster.get(&["services"]).ok()?;
    let balancers = services["items"].as_array()?.iter().filter(|service| service["spec"]["type"] == "LoadBalancer");
    Some(balancers.map(name_and_addresses).collect())
}

fn name_and_addresses(service: &Value) -> (String, Vec<IpAddr>) {
    let ingress = service["status"]["loadBalancer"]["ingress"].as_array().cloned().unwrap_or_default();
    let addresses = ingress.iter().map(|one| one["ip"].as_str().unwrap().parse().unwrap()).collect();
    (service["metadata"]["name"].as_str().unwrap().to_owned(), addresses)
}

/// Every state that a Service has taken since this list of the Services was read.
fn states_since(cluster: &Cluster, list: &Value) -> Vec<Value> {
    let version = list["metadata"]["resourceVersion"].as_str().unwrap();
    let watch = format!("/api/v1/namespaces/default/services?watch=1&timeoutSeconds=1&resourceVersion={version}");

    // A last change shows that the history is complete.
    let mark = format!("after-{version}");
    cluster.kubectl(&["annotate", "--overwrite", "service", "web", &format!("history={mark}")]).unwrap();
    let history = |_: &_| cluster.kubectl(&["get", "--raw", &watch]).ok().filter(|events| events.contains(&mark));
    let events = cluster.wait_for("the API server replays the changes of Services", history).unwrap();
    cluster.kubectl(&["annotate", "service", "web", "history-"]).unwrap();

    events.lines().map(|event| serde_json::from_str::<Value>(event).unwrap()["object"].take()).collect()
}

/// The chart of the release and the images of its pods, but for pods that end: `ferrolb-0.5.0`, `ferrolb:0.5.0`.
pub(crate) fn versions(cluster: &Cluster) -> BTreeSet<String> {
    let releases = cluster.helm(&["list", "--namespace", NAMESPACE, "--output", "json"], "").unwrap();
    let releases: Value = serde_json::from_str(&releases).unwrap();
    let mut versions = BTreeSet::from([releases[0]["chart"].as_str().unwrap().to_owned()]);
    let pods = cluster.get(&["pods", "--namespace", NAMESPACE]).unwrap();
    for pod in pods["items"].as_array().unwrap().iter().filter(|pod| pod["metadata"]["deletionTimestamp"].is_null()) {
        let images = pod["status"]["containerStatuses"].as_array().unwrap().iter().map(|one| one["image"].as_str());
        versions.extend(images.map(|image| image.unwrap().rsplit('/').next().unwrap().to_owned()));
    }
    versions
}

#[test]
fn an_upgrade_from_the_last_release_with_every_feature_keeps_every_address_and_connection() {
    let Some(release) = Release::previous() else { return };
    if kind().is_some() {
        return ferrolb_lab::skip("the API server of kind has no mutating policies");
    }
    let _load = heavy_load();
    let Some(stage) = &stage() else { return };
    stage.cluster.uninstall().unwrap();

    let has_pod_network = minor_version() >= 30;
    let pod_network = if has_pod_network { POD_NETWORK.replace("host-gw", "mesh") } else { String::new() };
    install(stage, &release, &[VALUES, FEATURES, &pod_network].concat());
    let _files = has_pod_network.then(|| HiddenCniFiles::new(&stage.cluster));
    if has_pod_network {
        forgotten_values::are_refused_by_helm(stage);
    }

    let _restrictions = Restrictions::apply(&stage.cluster);
    keeps_connections(stage, &openshift::ENABLED);
    routes::wait_until_installed(stage);

    if is_soak() {
        forgotten_values::remove_nothing_without_helm(stage);
    }
    restart_and_uninstall(stage);
}

/// Upgrades with these flags of Helm while connections are open to each address, and fails if one breaks.
pub(crate) fn keeps_connections(stage: &Stage, flags: &[&str]) {
    let mut flows = open_connections(stage);
    upgrade(stage, flags);

    let connections = flows.check().unwrap();
    assert!(connections.iter().all(Flow::works), "{connections:#?}");
    say(&format!("all {} open connections have survived the upgrade", connections.len()));
}

/// Opens a connection of each kind to each address.
fn open_connections(stage: &Stage) -> Flows {
    let mut targets = Vec::new();
    for address in addresses(&stage.cluster).unwrap().into_values().flatten() {
        stage.cluster.proxies_have(address).unwrap();
        let answers = |_: &_| stage.ask(address).starts_with("node-").then_some(());
        stage.cluster.wait_for(&format!("{address} answers"), answers).unwrap();
        targets.push(SocketAddr::new(address, 80));
    }

    let mut flows = stage.cluster.lab().flows().unwrap();
    flows.open(&targets, &Traffic::TCP).unwrap();
    assert!(flows.check().unwrap().iter().all(Flow::works));
    flows
}

/// Installs a release, with route distribution, and the Services.
fn install(stage: &Stage, release: &Release, values: &str) {
    let cluster = &stage.cluster;
    let chart = release.chart.to_str().unwrap();
    // The CRDs of the release come with its chart.
    cluster.kubectl(&["delete", "crd", "--selector", "app.kubernetes.io/name=ferrolb"]).unwrap();
    cluster.load_image(&release.image).unwrap();

    cluster.network_plugin(true).unwrap();
    cluster.install_chart(chart, values, &["--set", "routeDistribution.enabled=true"]).unwrap();
    routes::wait_until_installed(stage);
    cluster.network_plugin(false).unwrap();
    create_services(stage);
}

/// Creates [`WEB`] and [`MORE`], with pods on all nodes.
pub(crate) fn create_services(stage: &Stage) {
    let cluster = &stage.cluster;
    cluster.apply(&web("web", "", "  ipFamilyPolicy: RequireDualStack\n")).unwrap();
    for (name, annotations) in MORE {
        cluster.apply(&web(name, annotations, "")).unwrap();
        stage.addresses(&format!("default/{name}"));
    }
    stage.web_on(&stage.nodes());
    stage.speakers_are_whole();
}

/// Deletes [`MORE`] and their pods.
pub(crate) fn delete_more_services(stage: &Stage) {
    for (name, _) in MORE {
        stage.cluster.kubectl(&["delete", "service,daemonset", name]).unwrap();
    }
}

fn upgrade(stage: &Stage, flags: &[&str]) {
    let cluster = &stage.cluster;
    let (address, before) = (stage.address(WEB), addresses(cluster).unwrap());
    assert_eq!(before.values().flatten().count(), 4, "{before:?}");
    let (old, new) = (versions(cluster), [format!("ferrolb-{VERSION}"), format!("ferrolb:{VERSION}")].into());
    assert!(old.is_disjoint(&new), "an upgrade to the same version proves nothing: {old:?}");

    let services = cluster.get(&["services"]).unwrap();
    let flags = [&["--reuse-values"][..], flags].concat();
    let install = || drop(cluster.install("", &flags).unwrap());
    let report = stage.under_load(address, |stage| without_loss(stage, "upgrade", &stage.nodes(), install));
    let (lost, attempts, gap) = (report.failures, report.attempts, report.longest_gap());
    say(&format!("upgrade from {old:?}: {lost} of {attempts} connections lost, longest gap {gap:?}"));

    for service in states_since(cluster, &services) {
        let (name, addresses) = name_and_addresses(&service);
        assert_eq!(Some(&addresses), before.get(&name), "the addresses of {name} never change");
    }
    stage.speakers_are_whole();
    assert_eq!(versions(cluster), new);
    assert_eq!(addresses(cluster).unwrap(), before);
}

fn restart_and_uninstall(stage: &Stage) {
    let cluster = &stage.cluster;
    let address = stage.address(WEB);
    delete_more_services(stage);

    let owner = stage.owner(address);
    cluster.signal_speaker(&owner, "KILL").unwrap();
    let restarts = [
        "get",
        "pods",
        "--namespace",
        NAMESPACE,
        "--field-selector",
        &format!("spec.nodeName={owner}"),
        "--output=jsonpath={..restartCount}",
    ];
    cluster
        .wait_for("the speaker is restarted", |cluster| {
            cluster.kubectl(&restarts).ok().filter(|counts| counts.contains('1'))
        })
        .unwrap();
    stage.speakers_are_whole();
    stage.owner(address);
    // The Job that removes the routes has to be admitted, too.
    cluster.uninstall().unwrap();
    assert_eq!(routes::installed(stage), "");
    for node in cluster.speaker_nodes() {
        let list = format!("ls {}; nft list tables", Cluster::cni_folder(&node).display());
        let is_clean = |_: &_| {
            let left = routes::shell(stage, &node, &list);
            ["99-ferrolb", "ferrolb-masquerade", "ferrolb-return-path"]
                .iter()
                .all(|name| !left.contains(name))
                .then_some(())
        };
        cluster.wait_for(&format!("{node} has no pod network and no return path"), is_clean).unwrap();
    }
}
