//! Common faults, as the first lines of `kubectl ferrolb status` name them, and the commands that follow at night.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use ferrolb_lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::common::{NAMESPACE, Stage, WEB, stage};

/// A pool outside the nodes' subnet, a pool without an advertisement, a router that does not listen, a Node that the speakers' node
/// selector leaves out, and Services for them.
const MISTAKES: &str = "
apiVersion: v1
kind: List
items:
- apiVersion: metallb.io/v1beta1
  kind: IPAddressPool
  metadata: {name: elsewhere, namespace: ferrolb-system}
  spec: {addresses: [192.0.2.10-192.0.2.99], autoAssign: false}
- apiVersion: metallb.io/v1beta1
  kind: L2Advertisement
  metadata: {name: elsewhere, namespace: ferrolb-system}
  spec: {ipAddressPools: [elsewhere]}
- apiVersion: metallb.io/v1beta1
  kind: IPAddressPool
  metadata: {name: silent, namespace: ferrolb-system}
  spec: {addresses: [10.10.55.0/24], autoAssign: false}
- apiVersion: metallb.io/v1beta2
  kind: BGPPeer
  metadata: {name: deaf, namespace: ferrolb-system}
  spec: {myASN: 64512, peerASN: 64513, peerAddress: 10.10.0.1}
- apiVersion: v1
  kind: Node
  metadata: {name: gpu-1}
  spec: {taints: [{key: dedicated, value: gpu, effect: NoSchedule}]}
- apiVersion: v1
  kind: Service
  metadata: {name: misspelt, annotations: {metallb.io/address-pool: silnet}}
  spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
- apiVersion: v1
  kind: Service
  metadata: {name: silent, annotations: {metallb.io/address-pool: silent}}
  spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
";

pub(crate) fn printed(stage: &Stage, arguments: &[&str]) -> String {
    let output = stage.cluster.ferrolb(arguments).unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Waits until, for each entry, a row of the first table of `status` has all its texts.
pub(crate) fn status_names(stage: &Stage, faults: &[&[&str]]) {
    let mut last = String::new();
    let named = stage.cluster.wait_for("status names the faults", |_| {
        last = printed(stage, &["status"]);
        let rows: Vec<&str> = last.lines().take_while(|line| !line.is_empty()).collect();
        faults.iter().all(|texts| rows.iter().any(|row| texts.iter().all(|text| row.contains(text)))).then_some(())
    });
    assert!(named.is_ok(), "{faults:?}:\n{last}");
}

/// Waits until `status` has none of these texts. Other faults may be left: nodes that earlier tests have crashed count as flapping for minutes.
fn status_drops(stage: &Stage, texts: &[&str]) {
    let is_clear = |_: &_| {
        let status = printed(stage, &["status"]);
        (status.contains("ANNOUNCED BY") && !texts.iter().any(|text| status.contains(text))).then_some(())
    };
    assert!(stage.cluster.wait_for("the faults are gone", is_clear).is_ok(), "{}", printed(stage, &["status"]));
}

/// Waits until `status` has no fault. Nodes may count as flapping: a busy machine stalls their speakers.
pub(crate) fn status_has_none(stage: &Stage) {
    let mut last = String::new();
    let healthy = stage.cluster.wait_for("status has no fault", |_| {
        last = printed(stage, &["status"]);
        let paragraph = last.lines().take_while(|line| !line.is_empty());
        let mut faults = paragraph.skip_while(|line| !line.starts_with("FAULT")).skip(1);
        (last.contains("ANNOUNCED BY") && faults.all(|row| row.contains("declared down repeatedly"))).then_some(())
    });
    assert!(healthy.is_ok(), "{last}");
}

fn change_address(stage: &Stage, node: &str, verb: &str, address: &str) {
    let changed = stage.cluster.lab().exec(node, &["ip", "address", verb, address, "dev", "eth0"]).unwrap();
    assert!(changed.status.success(), "{changed:?}");
}

#[test]
fn status_begins_with_each_fault_until_it_is_mended() {
    let Some(stage) = stage() else { return };
    let address = stage.address(WEB);
    let other = stage.others(&stage.owner(address)).remove(0);
    stage.cluster.apply(MISTAKES).unwrap();
    let diverting = format!(
        "{{apiVersion: v1, kind: Service, metadata: {{name: ext}}, spec: {{externalIPs: [{address}], ports: [{{port: 81}}]}}}}"
    );
    stage.cluster.apply(&format!("---\n{diverting}")).unwrap();
    change_address(&stage, &other, "add", &format!("{address}/32"));

    status_names(
        &stage,
        &[
            &["pending", "Service default/misspelt", "silnet"],
            &["notAnnounced", "Service default/silent", "10.10.55.", "no L2Advertisement and no BGPAdvertisement"],
            &["poolOutsideSubnet", "IPAddressPool elsewhere", "192.0.2.10", "node-1, node-2, node-3"],
            &["sessionDown", "BGPPeer deaf", "10.10.0.1", "the nodes connect from 10.10.0.11", "node-1"],
            &["externalIp", "Service default/web", "default/ext"],
            &["addressOnInterface", "Service default/web", &format!("eth0 of {other}")],
        ],
    );
    let is_remark = |row: &str| {
        row.starts_with("withoutSpeaker") && row.contains("Node gpu-1") && row.contains("speaker.tolerations")
    };
    let has_remark = |_: &_| printed(&stage, &["status"]).lines().any(is_remark).then_some(());
    assert!(
        stage.cluster.wait_for("a tainted Node is a remark", has_remark).is_ok(),
        "{}",
        printed(&stage, &["status"])
    );

    let lines: Value = serde_json::from_str(&printed(&stage, &["status", "--output", "json"])).unwrap();
    let session = lines[0]["faults"].as_array().unwrap().iter().find(|fault| fault["code"] == "sessionDown");
    assert_eq!(session.unwrap()["object"], "BGPPeer deaf");
    assert!(printed(&stage, &["explain", "misspelt"]).lines().next().unwrap().contains("silnet"));
    let explained = printed(&stage, &["explain", WEB]);
    assert!(explained.contains(&format!("eth0 of {other}")) && explained.contains("default/ext"), "{explained}");

    change_address(&stage, &other, "delete", &format!("{address}/32"));
    stage.cluster.kubectl(&["delete", "service", "ext"]).unwrap();
    stage.cluster.kubectl_with(&["delete", "--filename", "-"], MISTAKES).unwrap();
    status_drops(&stage, &["misspelt", "silent", "elsewhere", "deaf", "gpu-1", "externalIp", "addressOnInterface"]);
}

#[test]
fn controllers_that_are_ready_and_cannot_lead_are_a_fault() {
    let Some(stage) = stage() else { return };
    // Another holder keeps the Lease for as long as it changes.
    let hold = |round: u32| {
        let spec = json!({ "spec": { "holderIdentity": "another", "leaseTransitions": round } }).to_string();
        stage.cluster.kubectl(&[
            "patch",
            "lease",
            "ferrolb-controller",
            "--namespace",
            NAMESPACE,
            "--type=merge",
            "--patch",
            &spec,
        ])
    };
    let mut round = 1_000;
    let named = stage.cluster.wait_for("status names the missing leader", |_| {
        round += 1;
        hold(round).unwrap();
        printed(&stage, &["status"]).contains("noLeader").then_some(())
    });
    named.unwrap();
    status_drops(&stage, &["noLeader", "notChecked"]);
}

#[test]
fn pools_names_a_missing_permission() {
    let Some(stage) = stage() else { return };
    let commands =
        "kubectl config view --raw --output json | sed 's/\"user\": {/&\"as\": \"nobody\",/' > /run/lab/nobody
        ! kubectl ferrolb pools --namespace ferrolb-system --kubeconfig /run/lab/nobody 2>&1";
    let text = stage.cluster.paste(commands).unwrap();
    assert!(text.contains("403") && text.contains("nobody"), "{text}");
}

#[test]
fn explain_takes_an_address_a_name_and_either_namespace() {
    let Some(stage) = stage() else { return };
    let addresses = stage.addresses(WEB);
    let [ipv4, ipv6] = [addresses[0], addresses[1]].map(|address| address.to_string());
    for arguments in [
        &[ipv4.as_str()][..],
        &[&ipv6],
        &["web"],
        &["web", "-n", "default"],
        &["svc/web", "-n", "default"],
        &["web", "-n", NAMESPACE],
        &[WEB, "-n", NAMESPACE],
    ] {
        let text = printed(&stage, &[&["explain"], arguments].concat());
        assert!(text.starts_with("default/web: "), "{arguments:?}: {text}");
    }

    let text = printed(&stage, &["explain", "web", "-n", "shop"]);
    assert_eq!(text, "ferrolb: there is no Service shop/web of type LoadBalancer; there is default/web\n");
    let text = printed(&stage, &["l2"]);
    assert!(!text.contains("veth") && text.contains("Interfaces of pods"), "{text}");
}

#[test]
fn a_support_bundle_has_the_metrics_of_every_pod() {
    let Some(stage) = stage() else { return };
    let commands = "kubectl ferrolb support-bundle --file /run/lab/bundle.tar.gz >&2
        tar --extract --to-stdout --wildcards --file /run/lab/bundle.tar.gz '*/metrics/*' | grep -c '^process_cpu_seconds_total'";
    // Pods may still be starting or ending after an earlier test.
    let has_all = |cluster: &Cluster| {
        let pods = cluster.get(&["pods", "--namespace", NAMESPACE]).ok()?["items"].as_array()?.len();
        cluster.paste(commands).ok().filter(|count| count.trim() == pods.to_string())
    };
    stage.cluster.wait_for("the bundle has the metrics of speakers and controllers", has_all).unwrap();
}

#[test]
fn remove_routes_changes_nothing_in_a_dry_run_or_when_the_user_declines() {
    let Some(stage) = stage() else { return };
    let configuration =
        || stage.cluster.get(&["configmap", "config", "--namespace", NAMESPACE]).unwrap()["data"].clone();
    let before = configuration();
    assert!(before["routeDistribution"].is_string(), "{before}");

    let text = printed(&stage, &["remove-routes", "--dry-run"]);
    assert!(text.contains("ROUTES TO REMOVE") && text.contains("node-3"), "{text}");
    // `script` gives the command a terminal.
    let declined = "echo n | script --quiet --command '/run/lab/kubectl-ferrolb remove-routes --kubeconfig /run/lab/kubeconfig' /dev/null";
    let text = stage.cluster.paste(declined).unwrap();
    assert!(text.contains("[y/N]") && text.contains("nothing was changed"), "{text}");
    assert_eq!(configuration(), before);
}

#[test]
fn status_names_the_program_that_keeps_overwriting_a_status() {
    let Some(stage) = stage() else { return };
    let service =
        "{apiVersion: v1, kind: Service, metadata: {name: contested}, spec: {type: LoadBalancer, ports: [{port: 80}]}}";
    stage.cluster.apply(&format!("---\n{service}")).unwrap();
    let address = stage.address("default/contested");

    let status = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": "10.10.0.11" }] } } }).to_string();
    let patch =
        ["patch", "service/contested", "--subresource=status", "--field-manager=k3s", "--type=merge", "--patch"];
    for _ in 0..5 {
        stage.cluster.kubectl(&[&patch[..], &[&status]].concat()).unwrap();
        let is_repaired = |_: &_| (stage.addresses("default/contested") == [address]).then_some(());
        stage.cluster.wait_for("the status is repaired", is_repaired).unwrap();
    }
    status_names(&stage, &[&["statusOverwritten", "default/contested", "\"k3s\"", "servicelb"]]);
    stage.cluster.kubectl(&["delete", "service", "contested"]).unwrap();
    status_drops(&stage, &["statusOverwritten"]);
}
