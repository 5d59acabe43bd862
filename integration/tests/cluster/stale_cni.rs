//! A node boots with the CNI configuration of its former podCIDR, on a cluster of its own.

use ferrolb_lab::Family;
use ferrolb_lab::cluster::{Cluster, Options, web};

use crate::cni::POD_NETWORK;
use crate::common::{Stage, VALUES, can_run};
use crate::pods::wait_until_pod_reaches;
use crate::routes::shell;

/// The new Node. It lacks the label of the speakers, so that other pods come first.
const NODE: &str = "
apiVersion: v1
kind: Node
metadata: {name: node-2, labels: {web: 'yes'}}
spec: {podCIDR: 10.244.9.0/24, podCIDRs: [10.244.9.0/24, 'fd00:10:244:9::/64']}
";

#[test]
#[ignore = "takes minutes: make soak"]
fn a_pod_that_comes_before_the_speaker_gets_an_address_of_the_new_pod_cidr() {
    if !can_run() {
        return;
    }
    let stage = Stage::new(Cluster::up(&Options { nodes: 2, family: Family::Dual, ..Options::default() }).unwrap());
    let cluster = &stage.cluster;
    let kubectl = |line: &str| cluster.kubectl(&line.split(' ').collect::<Vec<_>>()).unwrap();
    for node in cluster.speaker_nodes() {
        shell(&stage, &node, &format!("rm {}/10-lab.conflist", Cluster::cni_folder(&node).display()));
    }
    kubectl("label nodes --all speaker=here");
    cluster.install(&[VALUES, POD_NETWORK].concat(), &["--set=speaker.nodeSelector.speaker=here"]).unwrap();
    cluster.apply(&web("web", "", "")).unwrap();
    cluster.serve_from(&["web"], &stage.nodes()).unwrap();
    wait_until_pod_reaches(&stage, "node-1", "web", "node-2");

    cluster.lab().kill("node-2").unwrap();
    kubectl("delete node node-2");
    kubectl("delete pods --all-namespaces --field-selector=spec.nodeName=node-2 --force --grace-period=0");
    cluster.apply(NODE).unwrap();
    cluster.lab().heal("node-2").unwrap();
    let is_held_back = |_: &_| kubectl("get events --field-selector=reason=FailedCreatePodSandBox").find("ferrolb-pod");
    cluster.wait_for("the pod gets no address", is_held_back).unwrap();

    kubectl("label node node-2 speaker=here");
    wait_until_pod_reaches(&stage, "node-1", "web", "node-2");
}
