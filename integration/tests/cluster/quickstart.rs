//! Test of the first steps, the upgrade and the first diagnosis, with the commands of the manual.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use crate::common::{Stage, WEB, stage};
use crate::routes;
use crate::text::block;

/// Prefix of the page's example addresses, and the lab's prefix that replaces it.
const ADDRESSES: [&str; 2] = ["192.0.2.", "10.10.54."];
const VALUES: [&str; 2] = ["values.yaml", "/run/lab/cluster/values.yaml"];

#[test]
fn the_first_steps_lead_to_an_answer_from_the_network_of_the_nodes() {
    let Some(stage) = stage() else { return };
    // The README names the last step in the sentence after its block.
    let steps = block("README.md", "make image") + "curl http://192.0.2.10\n";
    let steps = steps.replace(ADDRESSES[0], ADDRESSES[1]).replace(VALUES[0], VALUES[1]);
    // Nodes of this cluster come with the image.
    let (_make_image, steps) = steps.split_once('\n').unwrap();

    stage.cluster.kubectl(&["delete", "service,daemonset", "web"]).unwrap();
    stage.cluster.kubectl(&["delete", "services", "--all", "--namespace", ferrolb_lab::ordinary::NAMESPACE]).unwrap();
    stage.cluster.uninstall().unwrap();
    // As in a cluster whose network plugin makes the routes between pods.
    stage.cluster.network_plugin(true).unwrap();
    let printed = stage.cluster.paste(steps).unwrap();
    assert_eq!(stage.address(WEB).to_string(), "10.10.54.10", "{printed}");
    assert!(printed.ends_with("web\n"), "the last step prints what the pod answers: {printed}");

    stage.speakers_are_whole();
    stage.configuration_is_reported();
    let address = stage.address(WEB);
    let owner = stage.owner(address);
    let printed = stage.cluster.paste(&block("docs/install.md", "kubectl -n ferrolb-system get")).unwrap();
    assert!(printed.contains("speaker-node-1") && printed.contains("Valid"), "{printed}");
    assert_eq!(printed.matches(&format!("announced from {owner}")).count(), 2, "{printed}");

    let printed = stage.cluster.paste(&block("docs/troubleshooting.md", "kubectl ferrolb status")).unwrap();
    assert!(printed.contains(&format!("announced from {owner}")), "{printed}");

    stage.cluster.paste(&block("docs/install.md", "helm upgrade").replace("values.yaml", VALUES[1])).unwrap();
    assert!(stage.ask(address).ends_with("web"));

    stage.cluster.uninstall().unwrap();
    if stage.cluster.lab().layout().has_learned_routes() {
        install_and_remove_by_kubectl(&stage);
    }
    stage.cluster.kubectl(&["delete", "service,deployment", "web"]).unwrap();
}

/// The installation without a Helm release, with routes. It follows the first steps, whose values and Service it needs.
fn install_and_remove_by_kubectl(stage: &Stage) {
    let cluster = &stage.cluster;
    cluster.network_plugin(false).unwrap();
    cluster.paste(&format!("echo 'routeDistribution: {{enabled: true}}' >> {}", VALUES[1])).unwrap();

    let steps = block("docs/install.md", "kubectl create namespace").replace("values.yaml", VALUES[1]);
    let (_namespace_exists, steps) = steps.split_once('\n').unwrap();
    let printed = cluster.paste(steps).unwrap();
    assert!(!printed.contains("remove-routes"), "{printed}");
    stage.speakers_are_whole();
    routes::wait_until_installed(stage);
    let address = stage.address(WEB);
    cluster.wait_for("the Service answers", |_| stage.ask(address).ends_with("web").then_some(())).unwrap();

    // A server-side apply brings the routes back, also where `remove-routes` had to create the ConfigMap.
    for first in ["", "kubectl -n ferrolb-system delete configmap config"] {
        cluster.paste(&format!("{first}\nkubectl ferrolb remove-routes")).unwrap();
        assert_eq!(routes::installed(stage), "");
        cluster.paste(steps).unwrap();
        routes::wait_until_installed(stage);
    }

    cluster
        .paste(&block("docs/install.md", "kubectl ferrolb remove-routes").replace("values.yaml", VALUES[1]))
        .unwrap();
    assert_eq!(routes::installed(stage), "");
    cluster.wait_until_pods_are_gone().unwrap();
    cluster.kubectl(&["get", "customresourcedefinition", "ipaddresspools.metallb.io"]).unwrap();
}
