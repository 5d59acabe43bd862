//! The recipes of `docs/services.md`, run from its text.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::net::IpAddr;

use ferrolb_lab::cluster::Cluster;

use crate::common::{NAMESPACE, Stage, stage};
use crate::text::{block, read};

const PAGE: &str = "docs/services.md";

/// The text with the lab's addresses and pods.
fn for_lab(text: &str) -> String {
    let text = text.replace("192.0.2.", "10.10.57.").replace("port: 80}", "port: 80, targetPort: 8080}");
    text.replace("expose deployment", "expose --target-port 8080 service")
}

fn create(stage: &Stage, name: &str, annotations: &str, spec: &str) {
    let metadata = format!("{{name: {name}, annotations: {annotations}}}");
    let spec = format!("{{{spec}, selector: {{app: web}}, ports: [{{port: 80}}]}}");
    stage
        .cluster
        .apply(&for_lab(&format!("apiVersion: v1\nkind: Service\nmetadata: {metadata}\nspec: {spec}")))
        .unwrap();
}

#[track_caller]
fn answers_at(stage: &Stage, service: &str, host: u8) {
    let address = IpAddr::from([10, 10, 57, host]);
    assert_eq!(stage.address(&format!("default/{service}")), address);
    stage.cluster.wait_for("the Service answers", |_| stage.ask(address).starts_with("node-").then_some(())).unwrap();
}

#[track_caller]
fn has_event(stage: &Stage, service: &str, text: &str) {
    let events = ["events", "--for", &format!("service/{service}")];
    stage.cluster.wait_for(text, |cluster| cluster.kubectl(&events).ok().filter(|all| all.contains(text))).unwrap();
}

#[test]
fn the_recipes_for_fixed_addresses_work() {
    let Some(stage) = stage() else { return };
    let cluster = &stage.cluster;
    let run = |beginning| cluster.paste(&for_lab(&block(PAGE, beginning))).unwrap();
    let advertisement = format!("metadata: {{name: all, namespace: {NAMESPACE}}}");
    cluster.apply(&format!("apiVersion: metallb.io/v1beta1\nkind: L2Advertisement\n{advertisement}")).unwrap();

    for _ in 0..2 {
        run("kubectl apply --filename - <<END    # a pool of");
        answers_at(&stage, "portal", 100);
        cluster.kubectl(&["delete", "service", "portal"]).unwrap();
    }

    run("kubectl apply --filename - <<END    # a pool for");
    let counters = ["ipaddresspool", "mail", "--namespace", NAMESPACE];
    let is_in_force = |cluster: &Cluster| (cluster.get(&counters).ok()?["status"]["availableIPv4"] == 1).then_some(());
    cluster.wait_for("the pool is in force", is_in_force).unwrap();
    create(&stage, "other", "{metallb.io/loadBalancerIPs: 192.0.2.110}", "type: LoadBalancer");
    has_event(&stage, "other", "AllocationFailed");
    run("kubectl expose");
    answers_at(&stage, "mail", 110);

    let legacy = IpAddr::from([10, 10, 57, 101]);
    let route = |verb| cluster.paste(&format!("ip -netns client route {verb} {legacy} via 10.10.0.11")).unwrap();
    create(&stage, "legacy", "{}", "externalIPs: [192.0.2.101]");
    route("add");
    cluster.wait_for("it answers", |_| stage.ask(legacy).starts_with("node-").then_some(())).unwrap();
    let mut flows = cluster.lab().flows().unwrap();
    flows.open(&[(legacy, 80).into()], &[ferrolb_lab::Traffic::Busy]).unwrap();
    run("kubectl patch");
    assert!(flows.check().unwrap()[0].works());
    route("delete");
    answers_at(&stage, "legacy", 101);

    // The Services that a controller makes of the page's Gateway, and of one with `spec.addresses`.
    let page = read(PAGE);
    let annotations = page.lines().find_map(|line| line.strip_prefix("    annotations: ")).unwrap();
    create(&stage, "public", annotations, "type: LoadBalancer");
    answers_at(&stage, "public", 102);
    create(&stage, "listed", "{}", "type: LoadBalancer, externalIPs: [192.0.2.103]");
    has_event(&stage, "listed", "ExternalIPInPool");

    cluster.kubectl(&["delete", "service", "other", "mail", "legacy", "public", "listed"]).unwrap();
    let objects = ["l2advertisement/all", "ipaddresspool/fixed", "ipaddresspool/mail"];
    cluster.kubectl(&[&["delete", "--namespace", NAMESPACE], &objects[..]].concat()).unwrap();
}
