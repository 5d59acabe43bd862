//! Custom resources beside the values, as the API server's own calls to the webhooks see them.

use ferrolb_lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::common::{NAMESPACE, VALUES, WEB, stage};

/// A custom resource in the namespace of the installation.
fn resource(version: &str, kind: &str, name: &str, spec: &Value) -> String {
    json!({
        "apiVersion": format!("metallb.io/{version}"),
        "kind": kind,
        "metadata": { "name": name, "namespace": NAMESPACE },
        "spec": spec,
    })
    .to_string()
}

#[test]
fn the_api_server_calls_the_validating_webhook_through_its_service() {
    let Some(stage) = stage() else { return };
    let overlapping = resource("v1beta1", "IPAddressPool", "twice", &json!({ "addresses": ["10.10.52.8/30"] }));
    let refused = stage.cluster.kubectl_with(&["apply", "--filename", "-"], &overlapping).unwrap_err().to_string();
    assert!(refused.contains("denied the request") && refused.contains("10.10.52.8/30"), "{refused}");

    let good = resource("v1beta1", "IPAddressPool", "more", &json!({ "addresses": ["10.10.53.0/24"] }));
    stage.cluster.apply(&good).unwrap();
    let annotations = json!({ "metallb.io/address-pool": "more" });
    let user = json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "user", "annotations": annotations },
        "spec": { "type": "LoadBalancer", "ports": [{ "port": 80 }] } });
    stage.cluster.apply(&user.to_string()).unwrap();
    stage.cluster.wait_for("it has an address", |_| stage.addresses("default/user").pop()).unwrap();
    let delete = ["delete", "ipaddresspools.metallb.io", "more", "--namespace", NAMESPACE];
    // Either replica answers, from what its watches have shown so far.
    let warning = stage.cluster.wait_for("a dry run warns", |cluster| {
        let only_asked = cluster.try_kubectl(&[&delete[..], &["--dry-run=server"]].concat(), "").unwrap();
        String::from_utf8(only_asked.stderr).ok().filter(|warning| warning.contains("Warning"))
    });
    let warning = warning.unwrap();
    assert!(warning.contains("Warning: 1 service loses its address") && warning.contains("default/user"), "{warning}");

    let edit = |annotation: &str| {
        let output =
            stage.cluster.try_kubectl(&["annotate", "service", "user", annotation, "--dry-run=server"], "").unwrap();
        String::from_utf8(output.stderr).unwrap()
    };
    let warns =
        |_: &_| edit("metallb.io/loadBalancerIPs=10.9.9.9").find("Warning: Service default/user loses 10.10.53.0");
    stage.cluster.wait_for("an edit that costs the address gets a warning", warns).unwrap();
    assert_eq!(edit("metallb.io/loadBalancerIPs=10.10.53.7"), "");
    stage.cluster.kubectl(&["delete", "service", "user"]).unwrap();
    stage.cluster.kubectl(&delete).unwrap();
}

#[test]
fn a_pool_leaves_the_values_and_is_split_under_a_new_leader_without_a_failed_connection() {
    let Some(stage) = stage() else { return };
    let cluster = &stage.cluster;
    let run =
        |line: &str| cluster.kubectl(&line.split(' ').chain(["--namespace", NAMESPACE]).collect::<Vec<_>>()).unwrap();
    let addresses = || run("get services --all-namespaces --output=jsonpath={.items[*].status.loadBalancer}");
    let create = |name: &str, ranges: &[&str]| {
        let pool = resource("v1beta1", "IPAddressPool", name, &json!({ "addresses": ranges }));
        cluster.wait_for("the webhook has seen the deletion", |cluster| cluster.apply(&pool).ok()).unwrap();
    };
    let is_from = |pools: &str| {
        let has_pools = |cluster: &Cluster| {
            let service = cluster.get(&["service", "web"]).ok()?;
            (service.pointer("/metadata/annotations/metallb.io~1ip-allocated-from-pool")? == pools).then_some(())
        };
        cluster.wait_for(&format!("the addresses are from {pools}"), has_pools).unwrap();
    };
    let (v4, v6) = ("10.10.52.0/24", "fd00:10:10::52:0/112");
    let before = addresses();

    let report = stage.under_load(stage.addresses(WEB).pop().unwrap(), |_| {
        let refusal = cluster.install("{}", &[]).unwrap_err().to_string();
        assert!(refusal.contains("configInline.address-pools") && refusal.contains("--reuse-values"), "{refusal}");
        create("default", &[v4, v6]);
        create("public", &["10.10.53.0/24", "fd00:10:10::53:0/112"]);
        cluster.apply(&resource("v1beta1", "L2Advertisement", "all", &json!({}))).unwrap();
        cluster.install("{}", &[]).unwrap();

        run("delete ipaddresspool default");
        let leader = || run("get lease ferrolb-controller --output=jsonpath={.spec.holderIdentity}");
        let first = leader();
        run(&format!("delete pod {first} --wait=false"));
        cluster
            .wait_for("another controller leads", |_| Some(leader()).filter(|it| !it.is_empty() && *it != first))
            .unwrap();
        create("ipv4", &[v4]);
        create("ipv6", &[v6]);
        is_from("ipv4,ipv6");
        for address in stage.addresses(WEB) {
            stage.owner(address);
        }

        run("delete ipaddresspool ipv4 ipv6");
        cluster.install(VALUES, &[]).unwrap();
        is_from("default");
        run("delete ipaddresspool/public l2advertisement/all");
    });
    assert_eq!((addresses(), report.failures), (before, 0), "{report:?}");
}

#[test]
fn the_api_server_has_peers_converted_between_their_versions() {
    let Some(stage) = stage() else { return };
    let peer = json!({ "myASN": 64512, "peerASN": 64513, "peerAddress": "10.10.0.1", "holdTime": "30s" });
    stage.cluster.apply(&resource("v1beta2", "BGPPeer", "router", &peer)).unwrap();
    let old = ["get", "bgppeers.v1beta1.metallb.io", "router", "--namespace", NAMESPACE, "--output=json"];
    let old: Value = serde_json::from_str(&stage.cluster.kubectl(&old).unwrap()).unwrap();
    stage.cluster.kubectl(&["delete", "bgppeers.metallb.io", "router", "--namespace", NAMESPACE]).unwrap();
    assert_eq!(old.pointer("/apiVersion"), Some(&json!("metallb.io/v1beta1")));
    assert_eq!(old.pointer("/spec/peerAddress"), Some(&json!("10.10.0.1")));
    assert_eq!(old.pointer("/spec/holdTime"), Some(&json!("30s")));
}

#[test]
fn status_and_events_say_where_an_address_is_and_the_tool_in_the_pod_says_why() {
    let Some(stage) = stage() else { return };
    let address = stage.address(WEB);
    let owner = stage.owner(address);
    let has = |what: &str, list: &[&str], matches: &dyn Fn(&Value) -> bool| {
        let found = |cluster: &Cluster| cluster.get(list).ok()?.get("items")?.as_array()?.iter().position(matches);
        stage.cluster.wait_for(what, found).unwrap();
    };
    has("the status names the owner", &["servicel2statuses", "--namespace", NAMESPACE], &|status| {
        status["status"]["serviceName"] == "web" && status["status"]["node"] == owner
    });
    has("the Service has an event", &["events", "--field-selector", "involvedObject.name=web"], &|event| {
        event["reason"] == "nodeAssigned"
    });
    let in_a_pod = ["exec", "--namespace", NAMESPACE, "daemonset/ferrolb-speaker", "--", "ferrolb", "explain", WEB];
    let explained = |cluster: &Cluster| cluster.kubectl(&in_a_pod).unwrap().find(&format!("announced from {owner}"));
    stage.cluster.wait_for("a speaker names the owner", explained).unwrap();
}
