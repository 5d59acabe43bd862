//! Nodes leave Calico's agent, which runs BIRD here and nothing else, by `ferrolb migrate calico`, and return to it.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use std::path::Path;

use crate::common::{Stage, VALUES, stage};

/// Calico's CRDs. That of `CalicoNodeStatus` has no schema here and, as in older releases, no status subresource.
const DEFINITIONS: [&str; 6] = [
    include_str!("../../../api/tests/crds/calico/bgpconfigurations.yaml"),
    include_str!("../../../api/tests/crds/calico/bgppeers.yaml"),
    include_str!("../../../api/tests/crds/calico/bgpfilters.yaml"),
    include_str!("../../../api/tests/crds/calico/ippools.yaml"),
    include_str!("../../../api/tests/crds/calico/blockaffinities.yaml"),
    "apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: caliconodestatuses.crd.projectcalico.org}
spec:
  group: crd.projectcalico.org
  scope: Cluster
  names: {kind: CalicoNodeStatus, plural: caliconodestatuses}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
",
];

/// The Node whose pods are in `10.244.NUMBER.0/24`.
fn node(number: usize) -> String {
    if number == 0 { "control".to_owned() } else { format!("node-{number}") }
}

/// Calico's resources for nodes with a block each.
fn resources() -> String {
    let object = |kind: &str, name: &str, spec: &str| {
        format!(
            "---\napiVersion: crd.projectcalico.org/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
        )
    };
    let block = |number| {
        let node = node(number);
        let spec = format!("node: {node}, cidr: 10.244.{number}.0/24, state: confirmed, deleted: 'false'");
        object("BlockAffinity", &format!("block-{number}"), &spec)
    };
    let pool = object("IPPool", "pods", "cidr: 10.244.0.0/16, ipipMode: Never, vxlanMode: Never");
    let request =
        object("CalicoNodeStatus", "node-2", "node: node-2, classes: [Agent, BGP, Routes], updatePeriodSeconds: 1");
    pool + &request + &(0..=3).map(block).collect::<String>()
}

/// The agent: BIRD of the machine, unless its variable says that there is none.
const AGENT: &str = r#"
apiVersion: v1
kind: ConfigMap
metadata: {name: bird, namespace: kube-system}
data:
  run: |
    [ "$CALICO_NETWORKING_BACKEND" = vxlan ] && exec /usr/bin/sleep infinity
    [ "$NODENAME" = control ] && number=0 || number=${NODENAME#node-}
    address() { [ $1 = 0 ] && echo 10.10.0.2 || echo 10.10.0.1$1; }
    {
      echo "router id $(address $number); protocol device { scan time 2; }"
      echo 'protocol direct { ipv4; interface "eth0"; }'
      echo "protocol static { ipv4; route 10.244.$number.0/24 blackhole; }"
      echo 'protocol kernel { learn; persist; scan time 2; metric 0; graceful restart; ipv4 { import all;'
      echo ' export filter { if source = RTS_BGP then { krt_metric = 1024; accept; } reject; }; }; }'
      for other in 0 1 2 3; do
        [ $other = $number ] || echo "protocol bgp mesh$other { local $(address $number) as 64512; neighbor $(address $other) as 64512;
          multihop; graceful restart on; connect delay time 1; connect retry time 2; ipv4 { import all; gateway recursive;
          export filter { if source = RTS_STATIC then { bgp_local_pref = 2147482623; accept; } reject; }; }; }"
      done
    } > /tmp/bird.conf
    exec /usr/sbin/bird -f -c /tmp/bird.conf -s /tmp/bird.ctl
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: calico-node, namespace: kube-system, labels: {k8s-app: calico-node}}
spec:
  selector: {matchLabels: {k8s-app: calico-node}}
  template:
    metadata: {labels: {k8s-app: calico-node}}
    spec:
      hostNetwork: true
      terminationGracePeriodSeconds: 0
      tolerations: [{operator: Exists}]
      containers:
      - name: calico-node
        image: ferrolb-lab:latest
        imagePullPolicy: Never
        command: [/usr/bin/sh, /bird/run]
        securityContext: {runAsUser: 0, capabilities: {add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE]}}
        env:
        - {name: CALICO_NETWORKING_BACKEND, value: bird}
        - {name: NODENAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        readinessProbe: {periodSeconds: 1, timeoutSeconds: 10, exec: {command: [/usr/bin/sh, -c, 'test "$1" != -bird-ready || test -S /tmp/bird.ctl', sh, -bird-ready]}}
        volumeMounts:
        - {name: usr, mountPath: /usr}
        - {name: lib, mountPath: /lib}
        - {name: lib64, mountPath: /lib64}
        - {name: tmp, mountPath: /tmp}
        - {name: bird, mountPath: /bird}
      volumes:
      - {name: usr, hostPath: {path: /usr}}
      - {name: lib, hostPath: {path: /usr/lib}}
      - {name: lib64, hostPath: {path: /usr/lib64}}
      - {name: tmp, emptyDir: {}}
      - {name: bird, configMap: {name: bird}}
"#;

/// Waits until a node has routes to the pods of the three others, all by this daemon.
fn has_routes(stage: &Stage, number: usize, protocol: &str) {
    let node = node(number);
    let seen = |stage: &ferrolb_lab::cluster::Cluster| {
        let routes = stage.lab().exec(&node, &["ip", "route"]).unwrap().stdout;
        let routes = String::from_utf8(routes).unwrap();
        let to_pods = routes.lines().filter(|route| route.starts_with("10.244.") && route.contains(" via "));
        let by = |route: &str| route.contains(&format!("proto {protocol} ")) && route.contains("metric 1024");
        (to_pods.clone().count() == 3 && to_pods.clone().all(by)).then_some(())
    };
    stage.cluster.wait_for(&format!("{node} has its routes by {protocol}"), seen).unwrap();
}

fn migrate(stage: &Stage, arguments: &[&str]) {
    let output = stage.cluster.ferrolb(&[&["migrate", "calico"], arguments].concat()).unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{arguments:?}: {}{}", text(&output.stderr), text(&output.stdout));
}

#[test]
fn nodes_leave_calicos_bird_by_one_command_and_return_to_it() {
    let Some(stage) = stage() else { return };
    if !Path::new("/usr/sbin/bird").is_file() || !stage.cluster.lab().layout().has_learned_routes() {
        return ferrolb_lab::skip(
            "BIRD (Debian package bird2), or the routes of this cluster are its network plugin's",
        );
    }
    let objects = resources();
    stage.cluster.apply(&DEFINITIONS.join("---\n")).unwrap();
    stage.cluster.wait_for("Calico's kinds are served", |cluster| cluster.apply(&objects).ok()).unwrap();
    for node in stage.cluster.speaker_nodes() {
        let address = stage.cluster.lab().layout().host(&node).unwrap().address();
        let address = format!("projectcalico.org/IPv4Address={address}/16");
        stage.cluster.kubectl(&["annotate", "node", &node, &address]).unwrap();
    }
    let compat = |labelled: bool| {
        let labelled = format!("routeDistribution.labelledNodesOnly={labelled}");
        stage.cluster.install(VALUES, &["--set", "routeDistribution.compat=calico", "--set", &labelled]).unwrap();
    };
    compat(true);
    stage.cluster.apply(AGENT).unwrap();
    let all = |protocol| (0..=3).for_each(|number| has_routes(&stage, number, protocol));
    all("bird");
    crate::manual::plan_from_calicos_resources(&stage);

    migrate(&stage, &["--apply"]);
    let ping = |from: &str, to: u8| {
        let (source, to) = (format!("10.244.{}.1", from.replace("node-", "")), format!("10.244.{to}.1"));
        stage.cluster.lab().ping(from, &to, &["-I", &source]).unwrap()
    };
    let undisturbed = |arguments: &[&str]| {
        let ping = ping("node-1", 3);
        migrate(&stage, arguments);
        let packets = ping.finish().unwrap();
        assert!(packets.sent > 0 && packets.lost == 0, "{arguments:?}: {packets:?}");
    };
    undisturbed(&["--apply", "--node", "node-2"]);
    has_routes(&stage, 2, "179");
    has_routes(&stage, 1, "bird");
    let answered = |cluster: &ferrolb_lab::cluster::Cluster| {
        let status = cluster.get(&["caliconodestatus", "node-2"]).ok()?["status"].clone();
        (status["bgp"]["numberEstablishedV4"] == 3 && status["routes"]["routesV4"].as_array()?.len() == 4).then_some(())
    };
    stage.cluster.wait_for("its CalicoNodeStatus is answered", answered).unwrap();
    migrate(&stage, &["--apply"]);
    all("179");

    undisturbed(&["--rollback", "--apply", "--node", "node-2"]);
    has_routes(&stage, 2, "bird");
    migrate(&stage, &["--apply"]);
    compat(false);
    migrate(&stage, &["--apply"]);
    all("179");
    let agents = stage.cluster.get(&["daemonsets", "--namespace", "kube-system"]).unwrap();
    assert!(!agents.to_string().contains("calico-node-without-bird"), "{agents}");

    stage.cluster.kubectl(&["delete", "daemonset", "calico-node", "--namespace", "kube-system"]).unwrap();
    stage.cluster.kubectl(&["label", "nodes", "--all", "ferrolb.io/bgp-daemon-"]).unwrap();
    stage.cluster.kubectl(&["annotate", "nodes", "--all", "projectcalico.org/IPv4Address-"]).unwrap();
    stage.cluster.install(VALUES, &["--set", "routeDistribution.compat="]).unwrap();
}
