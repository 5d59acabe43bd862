//! `ferrolb migrate metallb` beside MetalLB: a release that Helm has installed from [`apiserver::metallb_chart`], and MetalLB's own
//! controller assigning addresses. No pod runs here: how speakers change places is seen on a real cluster.

mod backup;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use ferrolb_lab::apiserver::{self, AuditEntry, ControlPlane, Process};
use kube::Client;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::ask::{ask, get, may_create, path};
use crate::common::{apply, audit_log, own_control_plane, printed};
use crate::installation::{address_of, free_port, program, service};
use crate::polling::eventually;

/// Namespace of MetalLB, in which ferrolb is installed.
const NAMESPACE: &str = "metallb-system";
/// Name of the pod of MetalLB's controller.
const POD: &str = "metallb-controller-0";
/// A controller ends well within this.
const END: Duration = Duration::from_secs(15);

/// A control plane with MetalLB on it, two Services that it gave addresses to, and a second revision of its release.
struct Fixture {
    cluster: ControlPlane,
    client: Client,
    /// The program `helm`, and its home.
    helm: PathBuf,
    home: TempDir,
    metallb: Option<Process>,
}

fn object(version: &str, kind: &str, name: &str) -> Value {
    let mut object = json!({ "apiVersion": version, "kind": kind, "metadata": { "name": name } });
    if kind != "ValidatingWebhookConfiguration" && kind != "CustomResourceDefinition" {
        object["metadata"]["namespace"] = NAMESPACE.into();
    }
    object
}

fn with_spec(mut object: Value, spec: Value) -> Value {
    object["spec"] = spec;
    object
}

fn deployment(name: &str) -> Value {
    object("apps/v1", "Deployment", name)
}

fn daemon_set(name: &str) -> Value {
    object("apps/v1", "DaemonSet", name)
}

fn definition(plural: &str) -> Value {
    object("apiextensions.k8s.io/v1", "CustomResourceDefinition", &format!("{plural}.metallb.io"))
}

fn webhooks() -> Value {
    object("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "metallb-webhook-configuration")
}

fn webhook_service() -> Value {
    object("v1", "Service", "metallb-webhook-service")
}

fn custom(kind: &str, name: &str, spec: Value) -> Value {
    let version = if kind == "BGPPeer" { "metallb.io/v1beta2" } else { "metallb.io/v1beta1" };
    with_spec(object(version, kind, name), spec)
}

fn pool() -> Value {
    custom("IPAddressPool", "pool", json!({ "addresses": ["192.0.2.10-192.0.2.20"] }))
}

/// Two Services: one gets any address, the other requests one by a legacy annotation.
fn services() -> [Value; 2] {
    let mut second = service("second");
    second["metadata"]["annotations"] = json!({ "metallb.universe.tf/loadBalancerIPs": "192.0.2.15" });
    [service("first"), second]
}

/// The part of an object that an operator writes, without server-set metadata and status.
fn written(object: &Value) -> Value {
    let mut metadata = ["labels", "annotations"].map(|field| object["metadata"][field].clone());
    if let Some(annotations) = metadata[1].as_object_mut() {
        // The API server counts there how often the template of a DaemonSet was changed.
        annotations.remove("deprecated.daemonset.template.generation");
    }
    json!({ "metadata": metadata, "spec": object["spec"], "webhooks": object["webhooks"] })
}

// === impl Stage ===

impl Fixture {
    /// A control plane without MetalLB.
    async fn empty(helm: Option<PathBuf>) -> Option<Self> {
        let helm = helm?;
        let cluster = own_control_plane().await?;
        let client = cluster.client().await.unwrap();
        Some(Self { cluster, client, helm, home: TempDir::new().unwrap(), metallb: None })
    }

    async fn up(helm: Option<PathBuf>) -> Option<Self> {
        let metallb = apiserver::metallb().unwrap()?;
        let mut fixture = Self::empty(helm).await?;
        let chart = apiserver::metallb_chart().unwrap();
        fixture.helm(&["install", "metallb", &chart, "--create-namespace"]).await.unwrap();
        // No webhook server runs here. The upgrade below creates the webhooks again.
        fixture.kubectl(&["delete", "validatingwebhookconfigurations", "--all"]).await;
        eventually("no webhook is called", async || may_create(&fixture.client, &pool()).await.object()).await;
        let pod = with_spec(
            object("v1", "Pod", POD),
            json!({
                "serviceAccountName": "metallb-controller", "automountServiceAccountToken": false,
                "containers": [{ "name": "controller", "image": "metallb" }],
            }),
        );
        let mut objects = vec![pod, pool(), custom("L2Advertisement", "all", json!({}))];
        objects.extend(services());
        for object in &objects {
            printed(&apply(&fixture.cluster, &object.to_string()).await);
        }
        fixture.metallb = Some(fixture.controller(&metallb.join("controller")));
        let [first, second] = fixture.addresses().await;
        assert_eq!([first.as_str(), second.as_str()], ["192.0.2.10", "192.0.2.15"]);
        fixture.helm(&["upgrade", "metallb", &chart]).await.unwrap();
        Some(fixture)
    }

    fn controller(&self, program: &Path) -> Process {
        let metrics = format!("--port={}", free_port());
        let arguments = ["--webhook-mode=disabled", "--disable-cert-rotation", "--health-probe-port=0", &metrics];
        let kubeconfig = self.cluster.admin_kubeconfig().to_str().unwrap();
        let environment = [("KUBECONFIG", kubeconfig), ("METALLB_NAMESPACE", NAMESPACE), ("METALLB_POD_NAME", POD)];
        Process::start("metallb", program, arguments, &environment, self.cluster.folder()).unwrap()
    }

    async fn helm(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(&self.helm);
        let kubeconfig = self.cluster.admin_kubeconfig();
        command.args(arguments).args(["--namespace", NAMESPACE]).env("KUBECONFIG", kubeconfig).kill_on_drop(true);
        for kind in ["CACHE", "CONFIG", "DATA"] {
            command.env(format!("HELM_{kind}_HOME"), self.home.path());
        }
        let output = command.output().await.unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    async fn kubectl(&self, arguments: &[&str]) {
        let output = self.cluster.kubectl(arguments, "").await.unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    async fn install_ferrolb(&self) {
        let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/ferrolb");
        self.helm(&["install", "ferrolb", chart]).await.unwrap();
    }

    /// Runs `ferrolb migrate metallb`; returns its exit code, output and error output.
    async fn migrate(&self, arguments: &[&str]) -> (i32, Value, String) {
        // A restore waits until new CRDs are served.
        let timeout = if arguments.contains(&"--restore") { "60" } else { "1" };
        let mut command = Command::new(program("ferrolb"));
        command.args(["migrate", "metallb", "--output", "json", "--timeout", timeout]).args(arguments);
        command.arg("--kubeconfig").arg(self.cluster.admin_kubeconfig()).env_remove("FERROLB_NAMESPACE");
        let Output { status, stdout, stderr } = command.kill_on_drop(true).output().await.unwrap();
        let complaint = String::from_utf8_lossy(&stderr).into_owned();
        (status.code().unwrap(), serde_json::from_slice(&stdout).unwrap_or_default(), complaint)
    }

    /// Runs a migration that must succeed.
    async fn migrated(&self, arguments: &[&str]) -> Value {
        let (code, plan, complaint) = self.migrate(arguments).await;
        assert_eq!(code, 0, "{complaint} {plan:#}");
        plan
    }

    /// Runs a migration that must only read from the API server.
    async fn plans(&self, arguments: &[&str]) -> Value {
        let before = audit_log(&self.cluster).await.len();
        let plan = self.migrated(arguments).await;
        let asked = self.cluster.audit_log().unwrap().split_off(before);
        // MetalLB's controller has the same user name, and so the same rights.
        let ours =
            |entry: &&AuditEntry| !entry.user.starts_with("system:") && !entry.user_agent.starts_with("controller");
        let verbs: BTreeSet<&str> = asked.iter().filter(ours).map(|entry| entry.verb.as_str()).collect();
        assert_eq!(verbs, BTreeSet::from(["get", "list"]));
        plan
    }

    async fn addresses(&self) -> [String; 2] {
        let [first, second] = services();
        let address = async |service: &Value| {
            eventually("it has an address", async || address_of(&self.client, service).await).await
        };
        [address(&first).await, address(&second).await]
    }

    async fn get(&self, object: &Value) -> Value {
        // Reads fail while the API server reloads a CRD that was just changed.
        eventually("it can be read", async || get(&self.client, object).await).await
    }

    async fn is_there(&self, object: &Value) -> bool {
        ask(&self.client, "GET", &path(object), &Value::Null).await.code == 200
    }

    /// State that the migration must not change: UIDs of custom resources and Services, and the Services' addresses.
    async fn preserved_state(&self) -> Vec<Value> {
        let mut preserved_state = Vec::new();
        for object in [pool(), custom("L2Advertisement", "all", json!({}))].iter().chain(&services()) {
            let object = self.get(object).await;
            let fields = ["uid", "generation", "annotations"].map(|field| object["metadata"][field].clone());
            preserved_state.push(json!([fields, object["spec"], object["status"]["loadBalancer"]]));
        }
        preserved_state
    }

    /// Marks ferrolb's controller as available, in place of the missing kubelets and kube-controller-manager.
    async fn controller_is_available(&self) {
        let available = json!({ "status": { "replicas": 2, "readyReplicas": 2, "availableReplicas": 2 } });
        let status = format!("{}/status", path(&deployment("ferrolb-controller")));
        ask(&self.client, "PATCH", &status, &available).await.object().unwrap();
    }

    /// Marks ferrolb's speakers as ready.
    async fn speakers_are_ready(&self) {
        let ready = json!({ "status": { "desiredNumberScheduled": 1, "numberReady": 1 } });
        let status = format!("{}/status", path(&daemon_set("ferrolb-speaker")));
        ask(&self.client, "PATCH", &status, &ready).await.object().unwrap();
    }

    /// Applies objects. No webhook server runs here, so this deletes the webhooks.
    async fn configure(&self, objects: &[Value]) {
        self.kubectl(&["delete", "validatingwebhookconfigurations", "--all"]).await;
        for object in objects {
            eventually("no webhook is called", async || {
                let output = apply(&self.cluster, &object.to_string()).await;
                if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
            })
            .await;
        }
    }

    /// Steps 2 to 5 of the documentation.
    async fn replace_speakers(&self) {
        self.migrated(&["--apply"]).await;
        self.install_ferrolb().await;
        self.controller_is_available().await;
        self.speakers_are_ready().await;
        self.migrated(&["--apply"]).await;
    }

    async fn written(&self, objects: &[Value]) -> Vec<Value> {
        let mut all = Vec::new();
        for object in objects {
            let object = self.get(object).await;
            all.push(json!([written(&object), object["data"]]));
        }
        all
    }

    /// What ferrolb needs of the objects whose names MetalLB uses too.
    async fn shared_objects(&self) -> [Value; 3] {
        [
            self.get(&webhook_service()).await["spec"]["selector"].take(),
            self.get(&webhooks()).await["webhooks"].take(),
            self.get(&definition("bgppeers")).await["spec"].take(),
        ]
    }

    async fn await_deletion(&self, object: &Value) {
        let is_gone = async || if self.is_there(object).await { Err(format!("{object} exists")) } else { Ok(()) };
        eventually("it is deleted", is_gone).await;
    }

    /// Waits until MetalLB's CRDs are gone. The API server may forget a deletion that has failed once, until the CRD changes; see
    /// `await_deletions` of the CLI.
    async fn await_deletion_of_definitions(&self) {
        let is_gone = async || {
            let all = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
            let mut left = ask(&self.client, "GET", all, &Value::Null).await.object()?["items"].take();
            let left = left.as_array_mut().unwrap();
            left.retain(|crd| crd["spec"]["group"].as_str().unwrap().ends_with("metallb.io"));
            for crd in left.iter().filter(|crd| crd["status"].to_string().contains("InstanceDeletionFailed")) {
                let patch = json!({ "metadata": { "annotations": { "retry": crd["metadata"]["resourceVersion"] } } });
                let path = format!("{all}/{}", crd["metadata"]["name"].as_str().unwrap());
                ask(&self.client, "PATCH", &path, &patch).await;
            }
            left.first().map_or(Ok(()), |crd| Err(format!("{}: {}", crd["metadata"]["name"], crd["status"])))
        };
        eventually("the CRDs are deleted", is_gone).await;
    }
}

fn changed(plan: &Value) -> Vec<&str> {
    plan["changes"].as_array().unwrap().iter().map(|change| change["object"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn metallb_is_replaced_with_no_address_changed_and_no_resource_lost() {
    let Some(mut fixture) = Fixture::up(apiserver::helm().unwrap()).await else { return };
    let preserved_state = fixture.preserved_state().await;

    // A plan changes nothing.
    let plan = fixture.plans(&[]).await;
    assert_eq!(
        changed(&plan).len(),
        15,
        "two backups, controller, record, webhooks, Service, nine definitions: {plan:#}"
    );

    // k3s's own load balancer would take the Services, so nothing is changed.
    let labels = json!({ "app": "svclb" });
    let pod = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "name": "lb", "image": "lb" }] } });
    let service_lb =
        with_spec(daemon_set("svclb-first-1a2b"), json!({ "selector": { "matchLabels": labels }, "template": pod }));
    printed(&apply(&fixture.cluster, &service_lb.to_string()).await);
    let (code, plan, complaint) = fixture.migrate(&["--apply", "--allow-gaps"]).await;
    assert_eq!((code, complaint.as_str()), (2, "ferrolb: nothing was changed: there are problems\n"), "{plan:#}");
    assert!(plan["problems"][0].as_str().unwrap().contains("--disable=servicelb"), "{plan:#}");
    fixture.kubectl(&["delete", "daemonset", "svclb-first-1a2b", "--namespace", NAMESPACE]).await;

    // BGP beside layer 2 needs no flag.
    let peer = json!({ "myASN": 64512, "peerASN": 64513, "peerAddress": "203.0.113.1" });
    fixture.configure(&[custom("BGPPeer", "router", peer), custom("BGPAdvertisement", "router", json!({}))]).await;
    assert_eq!(fixture.migrated(&[]).await["problems"], json!([]));
    fixture.kubectl(&["delete", "bgppeers,bgpadvertisements", "router", "--namespace", NAMESPACE]).await;

    // The first half: MetalLB's controller is stopped, and Helm will keep the objects that must stay.
    fixture.migrated(&["--apply"]).await;
    assert_eq!(fixture.get(&deployment("metallb-controller")).await["spec"]["replicas"], 0);
    assert_eq!(changed(&fixture.migrated(&[]).await), [""; 0], "doing it twice is doing it once");
    fixture.metallb.take().unwrap().terminate(END).await.unwrap();
    fixture.install_ferrolb().await;
    let conversion =
        fixture.get(&definition("bgppeers")).await["spec"]["conversion"]["webhook"]["clientConfig"].clone();
    assert_eq!(conversion["service"]["path"], "/convert");

    // The second half waits for ferrolb's controller, and then stops MetalLB's speakers.
    let (code, plan, _) = fixture.migrate(&["--apply"]).await;
    assert_eq!(code, 2, "{plan:#}");
    assert!(plan["problems"][0].as_str().unwrap().contains("is not available yet"), "{plan:#}");
    fixture.controller_is_available().await;
    assert_eq!(changed(&fixture.migrated(&[]).await), ["DaemonSet metallb-system/metallb-speaker"]);
    let (code, _, complaint) = fixture.migrate(&["--apply"]).await;
    assert_eq!(code, 1, "no speaker runs here, and it says so: {complaint}");
    assert!(complaint.contains("DaemonSet metallb-system/ferrolb-speaker: 0 of 0 are ready"), "{complaint}");
    assert_eq!(changed(&fixture.migrated(&[]).await), [""; 0]);

    // ferrolb goes on where MetalLB stopped.
    let (metrics, health) = (format!("--port={}", free_port()), format!("--health-probe-port={}", free_port()));
    let kubeconfig = fixture.cluster.admin_kubeconfig().to_str().unwrap();
    let flags = ["--kubeconfig", kubeconfig, "--namespace", NAMESPACE, "--webhook-mode=disabled", &metrics, &health];
    let program = program("ferrolb-controller");
    let ferrolb = Process::start("ferrolb", &program, flags, &[], fixture.cluster.folder()).unwrap();
    let third = service("third");
    printed(&apply(&fixture.cluster, &third.to_string()).await);
    let address = eventually("a new Service is served", async || address_of(&fixture.client, &third).await).await;
    assert_eq!(address, "192.0.2.11");
    assert_eq!(fixture.preserved_state().await, preserved_state);

    // The removal of MetalLB's release removes MetalLB, and nothing else.
    fixture.helm(&["uninstall", "metallb"]).await.unwrap();
    assert!(!fixture.is_there(&daemon_set("metallb-speaker")).await);
    assert!(fixture.is_there(&webhooks()).await && fixture.is_there(&webhook_service()).await);
    for plural in ["ipaddresspools", "bgppeers", "servicel2statuses"] {
        assert!(fixture.is_there(&definition(plural)).await, "{plural}");
    }
    let others = fixture.cluster.kubectl(&["get", "customresourcedefinitions", "--output", "name"], "").await.unwrap();
    assert!(printed(&others).contains("frrk8s.metallb.io"), "definitions of the chart's other parts stay, too");
    assert_eq!(fixture.preserved_state().await, preserved_state);
    let plan = fixture.migrated(&[]).await;
    assert_eq!(plan["next"], "kubectl delete secret --all-namespaces --field-selector metadata.name=ferrolb-migration");
    ferrolb.terminate(END).await.unwrap();
}

#[tokio::test]
async fn everything_can_be_put_back_and_helm_owns_metallb_again() {
    migrate_and_roll_back(apiserver::helm().unwrap()).await;
}

#[tokio::test]
async fn everything_can_be_put_back_and_helm_4_owns_metallb_again() {
    migrate_and_roll_back(apiserver::helm4().unwrap()).await;
}

async fn migrate_and_roll_back(helm: Option<PathBuf>) {
    let Some(fixture) = Fixture::up(helm).await else { return };
    let preserved_state = fixture.preserved_state().await;
    let touched = [
        deployment("metallb-controller"),
        daemon_set("metallb-speaker"),
        definition("bgppeers"),
        definition("ipaddresspools"),
        webhooks(),
    ];
    let check = async || {
        let mut all = Vec::new();
        for object in &touched {
            all.push(written(&fixture.get(object).await));
        }
        all
    };
    let before = check().await;
    let (code, _, complaint) = fixture.migrate(&["--rollback", "--apply"]).await;
    assert_eq!(code, 2);
    assert!(complaint.contains("there is nothing to restore"), "{complaint}");

    fixture.migrated(&["--apply"]).await;
    fixture.install_ferrolb().await;
    fixture.controller_is_available().await;
    assert_eq!(fixture.migrate(&["--apply"]).await.0, 1, "MetalLB's speakers are stopped, and none of ours run here");
    assert_ne!(check().await, before);

    let plan = fixture.migrated(&["--rollback"]).await;
    assert!(plan["next"].as_str().unwrap().starts_with("helm uninstall ferrolb"), "{plan:#}");
    fixture.helm(&["uninstall", "ferrolb"]).await.unwrap();
    fixture.plans(&["--rollback"]).await;
    fixture.migrated(&["--rollback", "--apply"]).await;
    assert_eq!(check().await, before);
    assert!(fixture.is_there(&webhook_service()).await);
    assert_eq!(fixture.preserved_state().await, preserved_state);
    assert!(!fixture.is_there(&object("v1", "Secret", "ferrolb-migration")).await);

    // Helm can continue with its release as if there had been no migration.
    let chart = apiserver::metallb_chart().unwrap();
    fixture.helm(&["upgrade", "metallb", &chart]).await.unwrap();
    fixture.helm(&["uninstall", "metallb"]).await.unwrap();
    fixture.await_deletion_of_definitions().await;
}

#[tokio::test]
async fn helm_4_takes_over_the_crds_that_kubectl_has_applied_and_a_rollback_returns_them() {
    let Some(fixture) = Fixture::empty(apiserver::helm4().unwrap()).await else { return };
    let chart = apiserver::metallb_chart().unwrap();
    let template = ["template", "metallb", &chart, "--set", "frrk8s.enabled=false"];
    let manifests = fixture.helm(&template).await.unwrap();
    fixture.kubectl(&["create", "namespace", NAMESPACE]).await;
    printed(&fixture.cluster.kubectl(&["apply", "--filename", "-"], &manifests).await.unwrap());
    let before = fixture.get(&definition("bgppeers")).await;

    fixture.migrated(&["--apply"]).await;
    fixture.install_ferrolb().await;
    assert_ne!(fixture.get(&definition("bgppeers")).await["spec"], before["spec"]);

    fixture.helm(&["uninstall", "ferrolb"]).await.unwrap();
    fixture.migrated(&["--rollback", "--apply"]).await;
    let after = fixture.get(&definition("bgppeers")).await;
    assert_eq!(written(&after), written(&before));
    assert_eq!(after["metadata"]["managedFields"], before["metadata"]["managedFields"]);
}

#[tokio::test]
async fn metallb_of_manifests_with_a_legacy_config_map_is_found_and_handed_over() {
    let Some(fixture) = Fixture::empty(apiserver::helm().unwrap()).await else { return };
    let Fixture { cluster, client, .. } = &fixture;
    let workload = |kind: &str, component: &str| {
        let labels = json!({ "app": "metallb", "component": component });
        let container = json!({ "name": component, "image": "metallb", "args": ["--port=7472"] });
        let mut object = with_spec(
            object("apps/v1", kind, component),
            json!({
                "selector": { "matchLabels": labels },
                "template": { "metadata": { "labels": labels }, "spec": { "containers": [container] } },
            }),
        );
        object["metadata"]["labels"] = labels;
        object
    };
    let mut map = object("v1", "ConfigMap", "config");
    let pools = "address-pools: [{name: default, protocol: layer2, addresses: [192.0.2.10-192.0.2.20]}]";
    map["data"] = json!({ "config": pools });
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
    let first = service("first");
    for object in [&namespace, &workload("Deployment", "controller"), &workload("DaemonSet", "speaker"), &map, &first] {
        printed(&apply(cluster, &object.to_string()).await);
    }
    let hold = async |address: &str| {
        let status = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": address }] } } });
        ask(client, "PATCH", &format!("{}/status", path(&first)), &status).await.object().unwrap();
    };
    hold("192.0.2.99").await;

    let (code, plan, _) = fixture.migrate(&[]).await;
    assert_eq!(code, 2, "{plan:#}");
    let problem = "Service default/first has 192.0.2.99, which is in no pool: it would get another address";
    assert_eq!(plan["problems"], json!([problem]));
    hold("192.0.2.12").await;
    let plan = fixture.migrated(&["--apply"]).await;
    assert_eq!(
        changed(&plan),
        [
            "Secret kube-system/ferrolb-migration",
            "Secret metallb-system/ferrolb-migration",
            "Deployment metallb-system/controller"
        ]
    );
    assert_eq!(fixture.get(&deployment("controller")).await["spec"]["replicas"], 0);
    fixture.install_ferrolb().await;
    fixture.controller_is_available().await;
    let plan = fixture.migrated(&["--namespace", NAMESPACE]).await;
    assert_eq!(changed(&plan), ["DaemonSet metallb-system/speaker"]);
    assert_eq!(address_of(client, &first).await.unwrap(), "192.0.2.12");

    fixture.kubectl(&["delete", "service", "first"]).await;
    let (_, _, complaint) = fixture.migrate(&["--apply"]).await;
    assert!(complaint.contains("0 of 0 are ready") && !complaint.contains("default/first"), "{complaint}");
}

/// There are no pods here. `cluster/migration.rs` moves nodes that have some.
#[tokio::test]
async fn the_daemon_set_of_frr_k8s_gives_up_each_node_with_the_speakers_and_its_own_configuration_is_named() {
    let Some(fixture) = Fixture::empty(apiserver::helm().unwrap()).await else { return };
    fixture.helm(&["install", "metallb", &apiserver::metallb_chart().unwrap(), "--create-namespace"]).await.unwrap();
    fixture.kubectl(&["delete", "validatingwebhookconfigurations", "--all"]).await;
    let frr = daemon_set("metallb-frr-k8s");
    let node = |name| json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name } });
    let configuration = |name| {
        let spec = json!({ "nodeSelector": { "matchLabels": { "kubernetes.io/hostname": "a" } } });
        with_spec(object("frrk8s.metallb.io/v1beta1", "FRRConfiguration", name), spec)
    };
    let peer = custom("BGPPeer", "router", json!({ "myASN": 64512, "peerASN": 64513, "peerAddress": "203.0.113.1" }));
    eventually("no webhook is called", async || may_create(&fixture.client, &peer).await.object()).await;
    let advertisement = custom("BGPAdvertisement", "all", json!({}));
    for object in [node("a"), node("b"), pool(), peer, advertisement, configuration("metallb-a"), configuration("own")]
    {
        printed(&apply(&fixture.cluster, &object.to_string()).await);
    }
    let web = service("web");
    printed(&apply(&fixture.cluster, &web.to_string()).await);
    let status = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": "192.0.2.10" }] } } });
    ask(&fixture.client, "PATCH", &format!("{}/status", path(&web)), &status).await.object().unwrap();
    let before = written(&fixture.get(&frr).await);

    let (code, plan, _) = fixture.migrate(&["--apply"]).await;
    assert_eq!((code, plan["problems"].as_array().unwrap().len()), (2, 1), "{plan:#}");
    assert!(plan["problems"][0].as_str().unwrap().starts_with("FRRConfiguration metallb-system/own"), "{plan:#}");
    fixture.kubectl(&["delete", "frrconfiguration", "own", "--namespace", NAMESPACE]).await;

    fixture.migrated(&["--apply"]).await;
    fixture.install_ferrolb().await;
    fixture.controller_is_available().await;
    let plan = fixture.migrated(&["--apply", "--node=a"]).await;
    assert_eq!(
        changed(&plan),
        ["DaemonSet metallb-system/metallb-speaker", "DaemonSet metallb-system/metallb-frr-k8s", "Node a"]
    );
    assert_eq!(changed(&fixture.migrated(&[]).await), ["Node b"]);
    for daemons in [&frr, &daemon_set("metallb-speaker")] {
        let pod = fixture.get(daemons).await["spec"]["template"]["spec"].take();
        assert!(pod["affinity"].to_string().contains("ferrolb.io/left-to-metallb"), "{pod}");
    }
    let selected = fixture
        .cluster
        .kubectl(&["get", "nodes", "--selector=ferrolb.io/left-to-metallb=true", "--output=name"], "")
        .await;
    assert_eq!(printed(&selected.unwrap()), "node/b\n");

    assert_eq!(changed(&fixture.migrated(&["--rollback", "--apply"]).await), ["Node a"]);
    fixture.helm(&["uninstall", "ferrolb"]).await.unwrap();
    fixture.migrated(&["--rollback", "--apply"]).await;
    assert_eq!(written(&fixture.get(&frr).await), before);
}
