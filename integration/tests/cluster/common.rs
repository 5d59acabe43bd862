//! The cluster that all tests share.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use ferrolb_lab::apiserver;
pub(crate) use ferrolb_lab::cluster::NAMESPACE;
use ferrolb_lab::cluster::{Cluster, KindMode, Options, export_logs, missing_requirements, web};
use ferrolb_lab::{Family, ProbeOptions, ProbeReport, Router, missing_routers, ordinary};
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use crate::inventory::Inventory;

/// A pool of the lab's network in each family, in the legacy form.
pub(crate) const VALUES: &str = "\
configInline:
  address-pools:
  - name: default
    protocol: layer2
    addresses: [10.10.52.0/24, fd00:10:10::52:0/112]
";
/// Removes the guarded values that tests set.
const REMOVALS: &str = "--set-json=ipAddressPools=[],l2Advertisements=[],bgpAdvertisements=[],bgpPeers=[],bgpPeerOptions=[],\
    speaker.affinity={},speaker.nodeSelector={},routeDistribution.passwordSecret=\"\"";
/// The Service of every test.
pub(crate) const WEB: &str = "default/web";
/// Maximum duration and interval of a probe: longer than any change under load, and no source port is used twice.
const LOAD: Duration = Duration::from_secs(240);
const PACE: Duration = Duration::from_millis(5);
/// Time for which connections must have succeeded.
const STEADY: Duration = Duration::from_secs(1);

/// The shared cluster, with helpers for tests.
#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) cluster: Cluster,
    /// What Helm prints for a release with `VALUES` alone.
    usual_values: OnceLock<String>,
}

/// A cluster that tests use one after the other.
#[derive(Debug)]
struct Shared {
    stage: Stage,
    /// The objects that the first test found.
    clean: Inventory,
    last_test: String,
}

/// A shared cluster, for one test alone until this is dropped. If that test fails, the next one gets a new cluster.
#[derive(Debug)]
pub(crate) struct StageGuard(MutexGuard<'static, Option<Shared>>);

/// The shared cluster, clean and with the chart installed; `None` where no cluster can run.
pub(crate) fn stage() -> Option<StageGuard> {
    static SHARED: Mutex<Option<Shared>> = Mutex::new(None);
    // Each test asks, so that each reports its own skip.
    can_run().then(|| StageGuard::new(&SHARED, KindMode::Cluster))
}

/// Like [`stage`], with speakers that make the routes between pods. On kind that is a second cluster, without the network plugin.
pub(crate) fn stage_with_routes() -> Option<StageGuard> {
    static ON_KIND: Mutex<Option<Shared>> = Mutex::new(None);
    if kind().is_none() {
        return stage();
    }
    can_run().then(|| StageGuard::new(&ON_KIND, KindMode::NoNetworkPlugin))
}

/// Waits until no other test that loads the machine heavily runs: two of them starve each other's kubelets. Call it before [`stage`].
pub(crate) fn heavy_load() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock()
}

/// The archive of ferrolb's image, where `make kind` asks for the tests to run on kind. Empty: the image is made of the programs
/// of this build.
pub(crate) fn kind() -> Option<PathBuf> {
    std::env::var_os("FERROLB_KIND").map(PathBuf::from)
}

/// The minor version of the cluster's Kubernetes, which `KUBERNETES` selects.
pub(crate) fn minor_version() -> u32 {
    apiserver::minor_version(&apiserver::cluster_programs().unwrap().unwrap()).unwrap()
}

/// Whether tests take their long form.
pub(crate) fn is_soak() -> bool {
    std::env::var_os("FERROLB_SOAK").is_some()
}

/// Makes every test that fails from now on export the logs of this cluster on kind, before its handle is dropped.
pub(crate) fn export_logs_at_failures(cluster: &Cluster) {
    let lab = cluster.lab().name().to_owned();
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        let test = std::thread::current().name().unwrap_or("test").replace("::", "-");
        if let Ok(folder) = export_logs(&lab, &test) {
            say(&format!("the logs are in {folder}"));
        }
    }));
}

/// Whether a cluster can run here; says why not.
pub(crate) fn can_run() -> bool {
    let missing = missing_requirements();
    for what in &missing {
        ferrolb_lab::skip(what);
    }
    let programs = || apiserver::cluster_programs().unwrap().is_some() && apiserver::helm().unwrap().is_some();
    missing.is_empty() && programs()
}

/// Prints to standard error directly: the test harness hides what goes through `eprintln`.
pub(crate) fn say(text: &str) {
    writeln!(std::io::stderr().lock(), "cluster: {text}").unwrap();
}

/// Writes the CNI configuration of a node on kind. It connects the node's pods with the node, and makes no route between nodes.
fn connect_pods(cluster: &Cluster, node: &str) {
    let pod_cidrs = |cluster: &Cluster| cluster.get(&["node", node]).ok()?["spec"]["podCIDRs"].as_array().cloned();
    let pod_cidrs = cluster.wait_for(&format!("{node} has podCIDRs"), pod_cidrs).unwrap();
    let ranges: Vec<Value> = pod_cidrs.iter().map(|cidr| json!([{ "subnet": cidr }])).collect();
    let ipam = json!({ "type": "host-local", "ranges": ranges, "routes": [{ "dst": "0.0.0.0/0" }, { "dst": "::/0" }] });
    let configuration = json!({ "cniVersion": "0.3.1", "name": "pods", "plugins": [{ "type": "ptp", "ipam": ipam }] });

    let write = "mkdir -p /etc/cni/net.d && cd /etc/cni/net.d && cat > new && mv new 10-pods.conflist";
    cluster.in_container(node, &["sh", "-c", write], &configuration.to_string()).unwrap();
}

// === impl Shared ===

impl Shared {
    /// Undoes what the last test has left; `None`: something remains.
    #[expect(clippy::print_stdout, reason = "the harness shows it if the test fails")]
    fn cleaned(self) -> Option<Self> {
        let Self { stage, clean, last_test } = &self;
        println!("the last test on this cluster was {last_test}");
        stage.heal();
        let remains = if clean.delete_others(&stage.cluster) {
            stage.settle();
            clean.differences(&Inventory::read(&stage.cluster))
        } else {
            vec!["objects that cannot be deleted".to_owned()]
        };

        if !remains.is_empty() {
            say(&format!("the cluster is replaced, because {last_test} has left: {}", remains.join("; ")));
        }
        remains.is_empty().then_some(self)
    }
}

// === impl StageGuard ===

impl StageGuard {
    fn new(shared: &'static Mutex<Option<Shared>>, mode: KindMode) -> Self {
        let mut guard = shared.lock();
        let (stage, clean) = if let Some(Shared { stage, clean, .. }) = guard.take().and_then(Shared::cleaned) {
            (stage, clean)
        } else {
            let stage = Stage::up(mode);
            stage.settle();
            let clean = Inventory::read(&stage.cluster);
            (stage, clean)
        };
        *guard = Some(Shared { stage, clean, last_test: std::thread::current().name().unwrap_or_default().to_owned() });
        Self(guard)
    }
}

impl Deref for StageGuard {
    type Target = Stage;

    fn deref(&self) -> &Stage {
        &self.0.as_ref().unwrap().stage
    }
}

impl Drop for StageGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            *self.0 = None;
        }
    }
}

// === impl Stage ===

impl Stage {
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self { cluster, usual_values: OnceLock::new() }
    }

    /// Starts a cluster; `mode` counts on kind only.
    fn up(mode: KindMode) -> Self {
        let mut routers = vec![Router::Frr, Router::Bird];
        for what in missing_routers(&routers) {
            say(&format!("without routers: {what}"));
            routers.clear();
        }
        say("starting a cluster of three nodes ...");
        let image = kind().filter(|archive| !archive.as_os_str().is_empty());
        let kind = kind().map(|_| mode);
        let cluster =
            Cluster::up(&Options { family: Family::Dual, routers, image, kind, ..Options::default() }).unwrap();
        if kind.is_some() {
            export_logs_at_failures(&cluster);
        }
        if kind == Some(KindMode::NoNetworkPlugin) {
            for node in cluster.speaker_nodes() {
                connect_pods(&cluster, &node);
            }
        }
        cluster.kubectl(&["label", "nodes", "--all", "web=yes"]).unwrap();
        Self::new(cluster)
    }

    /// Repairs every fault, and waits until the API server answers; returns whether the chart is installed.
    pub(crate) fn heal(&self) -> bool {
        self.cluster.lab().heal_all().unwrap();
        self.cluster.wait_for("the API server answers", |cluster| cluster.get(&["nodes"]).ok()).unwrap();
        let installed = self.cluster.helm(&["list", "--short", "--namespace", NAMESPACE], "").unwrap();
        !installed.trim().is_empty()
    }

    /// Installs the chart with `VALUES`, and waits until all is well. With the values that an earlier test left, the next
    /// `helm upgrade` would change more than it asks for.
    fn settle(&self) {
        let values = || self.cluster.helm(&["get", "values", "ferrolb", "--namespace", NAMESPACE], "").unwrap();
        if !self.heal() || self.usual_values.get() != Some(&values()) {
            self.cluster.install(VALUES, &[REMOVALS]).unwrap();
            self.usual_values.get_or_init(values);
        }

        self.cluster.network_plugin(false).unwrap();
        self.cluster.apply(&web("web", "", "  ipFamilyPolicy: RequireDualStack\n")).unwrap();
        if self.cluster.get(&["service", "local", "--namespace", ordinary::NAMESPACE]).is_err() {
            // `web` has the first addresses.
            self.addresses(WEB);
            self.cluster.apply(&ordinary::with_pods(self.cluster.lab().layout())).unwrap();
        }
        self.web_on(&self.nodes());
        self.speakers_are_whole();
        assert_eq!(self.addresses(WEB).len(), 2);
        self.forget_connections();
    }

    /// Deletes the client's entries in the nodes' conntrack. A connection that an earlier test has broken stays there for days, and
    /// `wait` counts it.
    fn forget_connections(&self) {
        let lab = self.cluster.lab();
        for node in self.nodes() {
            for client in &lab.layout().host("client").unwrap().addresses {
                let deleted_all = |_: &Cluster| {
                    let output = lab.exec(&node, &["conntrack", "--delete", "--src", &client.to_string()]).unwrap();
                    let message = String::from_utf8_lossy(&output.stderr);

                    // conntrack 1.4.7 lists the entries first, and stops at one that has expired since.
                    if message.contains("such conntrack doesn't exist") {
                        return None;
                    }

                    // The exit status is 1 if there was no entry.
                    assert!(message.contains("have been deleted"), "{output:?}");
                    Some(())
                };
                self.cluster.wait_for("the client's connections are deleted", deleted_all).unwrap();
            }
        }
    }

    pub(crate) fn nodes(&self) -> Vec<String> {
        self.cluster.lab().layout().nodes().map(|node| node.name.clone()).collect()
    }

    /// All nodes except `node`.
    pub(crate) fn others(&self, node: &str) -> Vec<String> {
        self.nodes().into_iter().filter(|other| other != node).collect()
    }

    /// Puts the pods of all Services on these nodes, and waits until the endpoints of `web` are there.
    pub(crate) fn web_on(&self, nodes: &[String]) {
        self.cluster.serve_from(&["web"], nodes).unwrap();
    }

    /// Waits until every node's speaker is ready and counts all of them as members.
    pub(crate) fn speakers_are_whole(&self) {
        let nodes = self.cluster.speaker_nodes();
        self.cluster
            .wait_for("every speaker is a member", |cluster| {
                let pods = cluster.get(&["daemonset", "ferrolb-speaker", "--namespace", NAMESPACE]).ok()?;
                let ready = pods["status"]["numberReady"] == nodes.len();
                let observed = pods["status"]["observedGeneration"] == pods["metadata"]["generation"];
                let updated = observed && pods["status"]["updatedNumberScheduled"] == nodes.len();
                let whole = || -> Option<bool> {
                    let members = cluster.members().ok()?;
                    Some(members.len() == nodes.len() && members.values().all(|seen| seen.len() == nodes.len()))
                };
                (ready && updated && whole()?).then_some(())
            })
            .unwrap();
    }

    /// Waits until the controller and every speaker report a valid configuration.
    pub(crate) fn configuration_is_reported(&self) {
        self.cluster
            .wait_for("the controller and the speakers report their configuration", |cluster| {
                let states = cluster.get(&["configurationstates", "--namespace", NAMESPACE]).ok()?;
                let valid = states["items"].as_array()?.iter().filter(|state| state["status"]["result"] == "Valid");
                (valid.count() == cluster.speaker_nodes().len() + 1).then_some(())
            })
            .unwrap();
    }

    /// The addresses of a Service, once it has one.
    pub(crate) fn addresses(&self, service: &str) -> Vec<IpAddr> {
        let (namespace, name) = service.split_once('/').unwrap();
        self.cluster.addresses(namespace, name).unwrap()
    }

    /// The first address of a Service.
    pub(crate) fn address(&self, service: &str) -> IpAddr {
        *self.addresses(service).first().unwrap()
    }

    /// The node that answers for an address, once one does.
    pub(crate) fn owner(&self, address: IpAddr) -> String {
        self.cluster.wait_for("a node answers", |cluster| cluster.lab().owner(address).ok()?).unwrap()
    }

    /// The gossip identity of a node: its boot stamp and its number of rejoins. A node that was declared down has another afterwards; after
    /// a long stall that is a new boot stamp without any rejoin.
    pub(crate) fn identity(&self, node: &str) -> (String, u64) {
        let reported = |cluster: &Cluster| {
            let members = cluster.speakers(&["members", "--node", node]).ok()?.remove(node)?;
            let me = members.as_array()?.iter().find(|member| member["me"] == true)?;
            Some((me["started"].as_str()?.to_owned(), me["rejoins"].as_u64()?))
        };
        self.cluster.wait_for("its speaker knows", reported).unwrap()
    }

    /// Waits until another node than that answers.
    pub(crate) fn owner_beside(&self, address: IpAddr, before: &str) -> String {
        let another = |cluster: &Cluster| cluster.lab().owner(address).ok()?.filter(|owner| owner != before);
        self.cluster.wait_for(&format!("another node than {before} answers"), another).unwrap()
    }

    /// Waits until no node answers for an address.
    pub(crate) fn no_node_answers(&self, address: IpAddr) {
        let unanswered = |cluster: &Cluster| cluster.lab().owner(address).ok()?.is_none().then_some(());
        self.cluster.wait_for("no node answers for the address", unanswered).unwrap();
    }

    /// Response that the client receives.
    pub(crate) fn ask(&self, address: IpAddr) -> String {
        let url = format!("http://{}", SocketAddr::new(address, 80));
        let output =
            self.cluster.lab().exec("client", &["curl", "--no-progress-meter", "--max-time", "5", &url]).unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { text(&output.stdout) } else { text(&output.stderr) }
    }

    /// Probes while something is done, and a little before and after; a connection is lost when it is not there after a
    /// second.
    pub(crate) fn under_load(&self, address: IpAddr, change: impl FnOnce(&Self)) -> ProbeReport {
        self.under_load_of(&ProbeOptions::new(SocketAddr::new(address, 80)), change)
    }

    /// Probes during a change, with the given options.
    pub(crate) fn under_load_of(&self, options: &ProbeOptions, change: impl FnOnce(&Self)) -> ProbeReport {
        let options = ProbeOptions { duration: LOAD, every: PACE, ..options.clone() };
        self.cluster.proxies_have(options.target.ip()).unwrap();
        let probe = self.cluster.lab().probe(&options).unwrap();
        probe.wait_until_steady(STEADY).unwrap();
        change(self);
        probe.wait_until_steady(STEADY).unwrap();
        probe.finish().unwrap()
    }
}
