//! The faults that `ferrolb status` shows on a plain host.

use std::io::Write;
use std::process::Stdio;

use ferrolb_lab::Lab;

use crate::common::{binary, ferrolb, lab, run, settled_owner, speaker};

const PENDING: &str = "
apiVersion: v1
kind: Service
metadata: {name: misspelt, namespace: default, annotations: {metallb.io/address-pool: defualt}}
spec: {type: LoadBalancer, clusterIP: 10.96.1.1, ports: [{port: 80}]}
";
/// An API server at a port of the client's own loopback interface, where nothing listens.
const KUBECONFIG: &str = "
current-context: c
clusters: [{name: c, cluster: {server: 'http://127.0.0.1:6443'}}]
contexts: [{name: c, context: {cluster: c}}]
";

/// Waits until the first table of a node's status has a row with all these texts.
fn status_names(lab: &Lab, node: &str, texts: &[&str]) {
    let named = |lab: &Lab| {
        let status = ferrolb(lab, node, &["status"]).ok()?;
        let mut rows = status.lines().take_while(|line| !line.is_empty());
        rows.any(|row| texts.iter().all(|text| row.contains(text))).then_some(())
    };
    assert!(lab.wait_for("status names it", named).is_ok(), "{texts:?}: {:?}", ferrolb(lab, node, &["status"]));
}

#[test]
fn a_pending_service_has_its_reason_and_a_dead_node_is_named() {
    let Some((lab, vip)) = lab() else { return };
    settled_owner(&lab, vip);
    status_names(&lab, "node-1", &["No faults."]);

    lab.apply("misspelt.yaml", PENDING).unwrap();
    status_names(&lab, "node-1", &["pending", "Service default/misspelt", "defualt"]);
    assert!(ferrolb(&lab, "node-1", &["explain", "misspelt", "-n", "default"]).unwrap().contains("defualt"));

    lab.kill("node-3").unwrap();
    status_names(&lab, "node-1", &["noSpeaker", "Node node-3"]);
}

#[test]
fn a_table_for_ping_that_the_kernel_rejects_is_a_fault_until_it_is_written() {
    let Some((lab, _)) = lab() else { return };
    lab.wait_for_members().unwrap();
    lab.stop("node-1").unwrap();
    let table = |lab: &Lab| run(lab, "node-1", &["nft", "list", "table", "ip", "ferrolb-ping"]).1;

    // Only the owner of a table may change it, and the table ends with its owner.
    let mut owner = lab.command("node-1", &["nft", "--interactive"]).unwrap().stdin(Stdio::piped()).spawn().unwrap();
    owner.stdin.as_ref().unwrap().write_all(b"add table ip ferrolb-ping { flags owner; }\n").unwrap();
    lab.wait_for("nft owns the table", |lab| table(lab).find("flags owner")).unwrap();
    lab.start("node-1").unwrap();
    status_names(&lab, "node-1", &["kernelSetting", "rejects the nftables table ferrolb-ping"]);

    owner.wait().unwrap();
    status_names(&lab, "node-1", &["No faults."]);
    lab.wait_for("the speaker has written the table", |lab| table(lab).find("chain")).unwrap();
}

#[test]
fn a_speaker_without_its_api_server_says_what_it_waits_for_and_counts_the_failures() {
    let Some((lab, _)) = lab() else { return };
    let script = format!(
        "printf %s \"$0\" > /run/lab/kubeconfig && exec {} --kubeconfig /run/lab/kubeconfig --node-name client \
         --gossip-key-file /run/lab/gossip.key --admin-socket /run/lab/client.sock",
        speaker()
    );
    let mut speaker =
        lab.command("client", &["sh", "-c", &script, KUBECONFIG]).unwrap().stderr(Stdio::null()).spawn().unwrap();

    status_names(&lab, "client", &["waiting", "Node client", "API server", "Connection refused"]);
    let refusal = ferrolb(&lab, "client", &["members"]).unwrap_err();
    assert!(refusal.contains("the speaker waits for the first list"), "{refusal}");
    let (_, readiness) = run(&lab, "client", &["curl", "--silent", "http://127.0.0.1:17472/readyz"]);
    assert!(readiness.starts_with("not ready: waits for the first list"), "{readiness}");
    let metrics = ferrolb(&lab, "client", &["metrics"]).unwrap();
    assert!(
        metrics.contains("\nferrolb_watch_failures_total ") && !metrics.contains("\nferrolb_watch_failures_total 0\n")
    );

    let as_nobody =
        format!("cp {} /run/lab/cli && setpriv --reuid 65534 /run/lab/cli metrics", binary("ferrolb").display());
    let (code, refusal) = run(&lab, "client", &["sh", "-c", &as_nobody]);
    assert!(code != Some(0) && !refusal.contains("ferrolb_watch"), "{refusal}");

    speaker.kill().unwrap();
    speaker.wait().unwrap();
}
