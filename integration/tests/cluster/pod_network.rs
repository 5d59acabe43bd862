//! The pod network outlasts bad updates, bad values and power cuts: in namespaces, and on kind without its network plugin.
//!
//! With `FERROLB_SOAK` set, as by `make soak` and `make kind`, the tests take their long form.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_lab::cluster::Cluster;
use ferrolb_lab::releases::Release;
use serde_json::Value;

use crate::common::{NAMESPACE, Stage, VALUES, is_soak, stage_with_routes};
use crate::pods::{wait_until_pods_reach_each_other, wait_until_webhook_answers, without_loss};
use crate::{routes, upgrade};

/// The label of the speakers' pods.
const SPEAKERS: &str = "app.kubernetes.io/component=speaker";
/// Time for which a fault lasts: several readiness probes, after which an update would go on.
const SHORT: Duration = Duration::from_secs(6);
/// The same in the long form: far beyond the restart time of BGP, 120 s.
const LONG: Duration = Duration::from_secs(600);

/// Rules on every node that drop new connections to port 179, until the value is dropped.
struct ClosedPort<'a>(&'a Stage);

impl<'a> ClosedPort<'a> {
    fn new(stage: &'a Stage) -> Self {
        let rules = "nft 'table inet closed { chain input { type filter hook input priority -200; \
                     tcp dport 179 tcp flags & (syn | ack) == syn drop; }; }'";
        for node in stage.cluster.speaker_nodes() {
            routes::shell(stage, &node, rules);
        }
        Self(stage)
    }
}

impl Drop for ClosedPort<'_> {
    fn drop(&mut self) {
        for node in self.0.cluster.speaker_nodes() {
            self.0.cluster.lab().exec(&node, &["nft", "delete", "table", "inet", "closed"]).ok();
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the time for which a fault lasts is part of the fault")]
fn let_fault_last(time: Duration) {
    std::thread::sleep(time);
}

fn speaker_pods(cluster: &Cluster) -> Vec<Value> {
    let pods = cluster.get(&["pods", "--namespace", NAMESPACE, "--selector", SPEAKERS]).unwrap();
    pods["items"].as_array().unwrap().clone()
}

fn node_of(pod: &Value) -> String {
    pod["spec"]["nodeName"].as_str().unwrap_or_default().to_owned()
}

/// The nodes whose speaker cannot start because its image does not exist.
fn nodes_without_image(cluster: &Cluster) -> BTreeSet<String> {
    let lacks_image =
        |pod: &&Value| pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "ErrImageNeverPull";
    speaker_pods(cluster).iter().filter(lacks_image).map(node_of).collect()
}

/// Waits until the `ConfigurationState` of every speaker has this text.
fn wait_until_speakers_report(stage: &Stage, text: &str) {
    let of_speakers =
        ["configurationstates", "--namespace", NAMESPACE, "--selector", "metallb.io/component-type=speaker"];
    let reported = |cluster: &Cluster| {
        let states = cluster.get(&of_speakers).ok()?;
        let states = states["items"].as_array()?.iter().filter(|state| state["status"].to_string().contains(text));
        (states.count() == cluster.speaker_nodes().len()).then_some(())
    };
    stage.cluster.wait_for(&format!("every speaker reports {text}"), reported).unwrap();
}

#[test]
fn a_wrong_image_tag_stops_at_the_first_node_and_costs_no_packet() {
    let Some(stage) = stage_with_routes() else { return };
    let cluster = &stage.cluster;

    without_loss(&stage, "a wrong image tag", &stage.nodes(), || {
        cluster.install(VALUES, &["--set", "speaker.image.tag=missing", "--wait=false"]).unwrap();
        let first = |cluster: &Cluster| nodes_without_image(cluster).pop_first();
        let first = cluster.wait_for("a speaker lacks its image", first).unwrap();

        // The update may have begun at the control plane, whose pods do not ping.
        let delete = ["delete", "pods", "--namespace", NAMESPACE, "--selector", SPEAKERS];
        cluster.kubectl(&[&delete[..], &["--field-selector=spec.nodeName=node-2"]].concat()).unwrap();
        let away = BTreeSet::from([first, "node-2".to_owned()]);
        let are_away = |cluster: &Cluster| (nodes_without_image(cluster) == away).then_some(());
        cluster.wait_for("node-2 has no speaker", are_away).unwrap();

        let_fault_last(if is_soak() { LONG } else { SHORT });
        assert_eq!(nodes_without_image(cluster), away, "the update goes no further");
        wait_until_webhook_answers(&stage);

        cluster.install(VALUES, &[]).unwrap();
        stage.speakers_are_whole();
    });
}

#[test]
fn after_a_power_cut_pods_reach_pods_although_pools_overlap_and_the_gossip_key_is_gone() {
    let Some(stage) = stage_with_routes() else { return };
    let cluster = &stage.cluster;
    let lab = cluster.lab();

    // The webhook does not see the values, as when no controller runs. Helm puts it back after the ConfigMap.
    cluster.kubectl(&["delete", "validatingwebhookconfigurations", "--all"]).unwrap();
    let overlapping = format!("{VALUES}ipAddressPools: [{{name: overlapping, addresses: [10.10.52.128/25]}}]\n");
    without_loss(&stage, "pools overlap", &stage.nodes(), || {
        cluster.install(&overlapping, &[]).unwrap();
        wait_until_speakers_report(&stage, "10.10.52.128/25");
    });

    // The Secret goes after the nodes, since a running controller would restore it.
    for node in stage.nodes() {
        lab.kill(&node).unwrap();
    }
    cluster.kubectl(&["delete", "secret", "ferrolb-gossip", "--namespace", NAMESPACE]).unwrap();
    lab.kill("control").unwrap();

    let first = stage.others("node-3");
    lab.heal("control").unwrap();
    for node in &first {
        lab.heal(node).unwrap();
    }
    without_loss(&stage, "the last node boots after a power cut, and the pools are mended", &first, || {
        lab.heal("node-3").unwrap();
        wait_until_pods_reach_each_other(&stage, &stage.nodes());

        cluster.install(VALUES, &[]).unwrap();
        stage.speakers_are_whole();
    });
    stage.configuration_is_reported();
    wait_until_webhook_answers(&stage);
}

#[test]
fn a_password_secret_that_does_not_exist_costs_no_packet() {
    let Some(stage) = stage_with_routes() else { return };
    let cluster = &stage.cluster;

    without_loss(&stage, "a passwordSecret that does not exist", &stage.nodes(), || {
        cluster.install(VALUES, &["--set", "routeDistribution.passwordSecret=misnamed"]).unwrap();
        wait_until_speakers_report(&stage, "misnamed");

        // The next speaker of this node has never had a session.
        let delete = ["delete", "pods", "--namespace", NAMESPACE, "--selector", SPEAKERS];
        cluster.kubectl(&[&delete[..], &["--field-selector=spec.nodeName=node-2"]].concat()).unwrap();
        cluster.wait_for_members().unwrap();
        let_fault_last(SHORT);

        cluster.install(VALUES, &["--set=routeDistribution.passwordSecret="]).unwrap();
        stage.speakers_are_whole();
        stage.configuration_is_reported();
    });
}

#[test]
fn an_update_stops_at_the_first_speaker_that_gets_no_sessions() {
    let Some(stage) = stage_with_routes() else { return };
    let cluster = &stage.cluster;
    let before: Vec<Value> = speaker_pods(cluster).iter().map(|pod| pod["metadata"]["uid"].clone()).collect();
    let updated = |cluster: &Cluster| {
        let mut pods = speaker_pods(cluster);
        pods.retain(|pod| !before.contains(&pod["metadata"]["uid"]));
        pods
    };

    without_loss(&stage, "an update while port 179 is closed", &stage.nodes(), || {
        let closed = ClosedPort::new(&stage);
        cluster.kubectl(&["rollout", "restart", "daemonset/ferrolb-speaker", "--namespace", NAMESPACE]).unwrap();
        let running = |cluster: &Cluster| updated(cluster).into_iter().find(|pod| pod["status"]["phase"] == "Running");
        let first = node_of(&cluster.wait_for("the first new speaker runs", running).unwrap());
        cluster.wait_for_members().unwrap();

        let_fault_last(SHORT);
        assert_eq!(updated(cluster).iter().map(node_of).collect::<Vec<_>>(), [first.as_str()]);
        let status = |cluster: &Cluster| cluster.speakers(&["status", "--node", &first]).ok()?.remove(&first);
        let status = cluster.wait_for("the new speaker answers", status).unwrap();
        let waiting = status["faults"].as_array().unwrap().iter().find(|fault| fault["code"] == "waiting");
        assert!(status["ready"] == false && waiting.unwrap().to_string().contains("session"), "{status}");

        drop(closed);
        stage.speakers_are_whole();
    });
}

#[test]
fn changing_to_a_release_and_back_costs_no_packet() {
    let Some(release) = Release::previous() else { return };
    let Some(stage) = stage_with_routes() else { return };
    let cluster = &stage.cluster;
    let current = upgrade::versions(cluster);

    cluster.load_image(&release.image).unwrap();
    let change = |what: &str, is_current: bool, helm: &dyn Fn()| {
        without_loss(&stage, what, &stage.nodes(), || {
            helm();
            stage.speakers_are_whole();
        });
        assert_eq!(upgrade::versions(cluster).is_disjoint(&current), !is_current, "{what}");
    };
    let upgrade = || drop(cluster.install(VALUES, &[]).unwrap());

    let chart = release.chart.to_str().unwrap();
    change("back to the release", false, &|| {
        cluster.install_chart(chart, VALUES, &["--set", "routeDistribution.enabled=true"]).unwrap();
    });
    change("an upgrade from the release", true, &upgrade);
    if is_soak() {
        change("helm rollback to the release", false, &|| {
            cluster.helm(&["rollback", "ferrolb", "--namespace", NAMESPACE, "--wait"], "").unwrap();
        });
        change("a second upgrade", true, &upgrade);
    }
}
