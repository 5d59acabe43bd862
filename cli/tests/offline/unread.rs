//! What the commands read, and what they say about the rest.

use super::*;

#[test]
fn a_single_file_is_read_whatever_its_name_and_without_its_neighbours() {
    let all = format!("{VALUES}---{CLUSTER}");
    let wrong = VALUES.replace("/24", "/33");
    let folder = folder(&[("values.yaml", VALUES), ("all.txt", &all), ("wrong.yaml", &wrong)]);
    let output = ferrolb(&["validate"], &folder.path().join("values.yaml"));
    assert_eq!(stdout_of(&output), "valid: 1 pool, 1 L2 advertisement, 0 services, 0 nodes\n");
    let output = ferrolb(&["plan", "--node", "node-b", "--output", "json"], &folder.path().join("all.txt"));
    assert_eq!(json_of(&output)["services"][0]["announce"], true);
    let output = ferrolb(&["validate", "--output", "json"], &folder.path().join("wrong.yaml"));
    assert_eq!((output.status.code(), &json_of(&output)[0]["name"]), (Some(2), &json!("wrong.yaml")));
}

#[test]
fn what_has_nothing_to_check_is_not_valid() {
    let foreign = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\n---\n\
                   apiVersion: v1\nkind: Namespace\nmetadata: {name: shop}\n";
    let elsewhere = "apiVersion: metallb.io/v1beta1\nkind: L2Advertisement\nmetadata: {name: l, namespace: other}\n";
    for files in
        [&[][..], &[("a.yaml", "# later\n")], &[("a.yaml", foreign)], &[("a.yaml", elsewhere)], &[("a.txt", VALUES)]]
    {
        let folder = folder(files);
        for arguments in [&["validate", "-n", "lb"][..], &["plan", "-n", "lb", "--node", "a"]] {
            let output = ferrolb(arguments, folder.path());
            assert_eq!((output.status.code(), stdout_of(&output).as_str()), (Some(2), ""), "{files:?}");
            assert!(stderr_of(&output).contains("has nothing to check"), "{}", stderr_of(&output));
        }
    }
}

const CALICO_VALUES: &str = "routeDistribution: {enabled: true, compat: calico}\n";
const CALICO_NODE: &str = "apiVersion: v1\nkind: Node\nmetadata: {name: a, labels: {rack: '1'}, \
                           annotations: {projectcalico.org/IPv4Address: 192.0.2.1/24}}\n";

fn of_calico(kind: &str, name: &str, spec: &str) -> String {
    format!("---\napiVersion: projectcalico.org/v3\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

#[test]
fn wrong_resources_of_calico_are_refused_whether_or_not_they_are_in_force() {
    for wrong in [
        of_calico("BGPFilter", "wrong", "exportV4: [{action: Reject, cidr: 10.1.0.0/16}]"),
        of_calico("BGPPeer", "wrong", "peerIp: 192.0.2.9"),
        of_calico("BGPPeer", "wrong", "peerIP: nowhere"),
        of_calico("BgpPeer", "wrong", "peerIP: 192.0.2.9"),
        of_calico("IPPool", "wrong", "cidr: 10.1.0.0/33"),
    ] {
        for (values, flag) in [(CALICO_VALUES, None), ("", Some("--compat=calico")), ("", None)] {
            let folder = folder(&[("calico.yaml", &wrong), ("values.yaml", values)]);
            let arguments: Vec<&str> = ["validate", "--output", "json"].into_iter().chain(flag).collect();
            let output = ferrolb(&arguments, folder.path());
            assert_eq!((output.status.code(), &json_of(&output)[0]["name"]), (Some(2), &json!("wrong")), "{wrong}");
            let is_in_force = !values.is_empty() || flag.is_some();
            assert_eq!(stderr_of(&output).contains("--compat calico"), !is_in_force);

            let arguments: Vec<&str> = ["plan", "--node", "a"].into_iter().chain(flag).collect();
            assert_eq!(ferrolb(&arguments, folder.path()).status.success(), !is_in_force, "{wrong}");
        }
    }
}

#[test]
fn a_plan_follows_the_values_to_calico_or_says_what_it_left_out() {
    let manifests = CALICO_NODE.to_owned() + &of_calico("BGPPeer", "tor", "peerIP: 192.0.2.9, asNumber: 65000");
    let version = of_calico("ClusterInformation", "default", "calicoVersion: v3.32.1");
    let with_values =
        folder(&[("calico.yaml", &manifests), ("version.yaml", &version), ("values.yaml", CALICO_VALUES)]);
    let output = ferrolb(&["plan", "--node", "a", "--output", "json"], with_values.path());
    assert_eq!((&json_of(&output)["peers"][0]["name"], stderr_of(&output).as_str()), (&json!("192.0.2.9"), ""));

    let output = ferrolb(&["plan", "--node", "a"], &with_values.path().join("calico.yaml"));
    assert!(stderr_of(&output).contains("1 resources of Calico: they apply only with --compat calico"));
    assert!(stdout_of(&output).starts_with("the plan of a is empty"), "{}", stdout_of(&output));
}

#[test]
fn what_applies_to_no_node_is_a_warning() {
    let metallb = |kind: &str, spec: &str| {
        format!(
            "---\napiVersion: metallb.io/v1beta1\nkind: {kind}\nmetadata: {{name: x}}\n\
             spec: {{nodeSelectors: [{{matchLabels: {{rack: '2'}}}}], {spec}}}\n"
        )
    };
    for (resource, warning) in [
        (of_calico("BGPConfiguration", "global", ""), "global: applies to no node"),
        (of_calico("BGPConfiguration", "node.b", ""), "node.b: applies to no node"),
        (of_calico("BGPPeer", "x", "peerSelector: has(rr)"), "peerSelector = has(rr): matches no node"),
        (of_calico("BGPPeer", "x", "nodeSelector: has(rr), peerIP: 192.0.2.9"), "nodeSelector = has(rr): matches no"),
        (of_calico("BGPPeer", "x", "node: b, peerIP: 192.0.2.9"), "node = b: has no effect"),
        (metallb("L2Advertisement", ""), "nodeSelectors: matches no node"),
        (metallb("BGPAdvertisement", ""), "nodeSelectors: matches no node"),
        (metallb("BGPPeer", "myASN: 1, peerASN: 2, peerAddress: 192.0.2.9"), "nodeSelectors: matches no node"),
    ] {
        let folder = folder(&[("all.yaml", &(CALICO_NODE.to_owned() + &resource))]);
        for arguments in [&["validate", "--compat=calico"][..], &["plan", "--compat=calico", "--node", "a"]] {
            let output = ferrolb(arguments, folder.path());
            assert!(output.status.success() && stderr_of(&output).contains(warning), "{}", stderr_of(&output));
        }
    }
}

#[test]
fn an_unknown_node_is_refused_with_the_names_that_are_near() {
    let names = ["a1", "a2", "a3", "a4", "a5", "a6", "db-17", "web-1.example.org"];
    let nodes = names.map(|name| format!("---\n{{apiVersion: v1, kind: Node, metadata: {{name: {name}}}}}\n"));
    let folder = folder(&[("nodes.yaml", &nodes.concat())]);
    for (node, meant) in [("web-1", "web-1.example.org"), ("DB17", "db-17"), ("db-17.example.org", "db-17")] {
        let output = ferrolb(&["plan", "--node", node], folder.path());
        assert_eq!((output.status.code(), stdout_of(&output).as_str()), (Some(2), ""));
        assert!(stderr_of(&output).contains(&format!("nearest names are {meant}, ")), "{}", stderr_of(&output));
    }
    let output = ferrolb(&["plan", "--node", "a1", "--members", "a1,web-1"], folder.path());
    assert!(stderr_of(&output).contains("--members: there is no Node \"web-1\""), "{}", stderr_of(&output));
}

#[test]
fn an_empty_plan_says_why() {
    let pending = CLUSTER.replace("  status: {loadBalancer: {ingress: [{ip: 10.0.0.1}]}}\n", "");
    for (cluster, flag, reason) in [
        (pending.as_str(), "--strategy=balanced", "1 Services have no address yet, such as default/web"),
        (CLUSTER, "--lb-class=other", "no Service of type LoadBalancer has loadBalancerClass \"other\""),
        (pending.as_str(), "--compat=calico", "no annotation projectcalico.org/IPv4Address"),
    ] {
        let folder = folder(&[("values.yaml", VALUES), ("cluster.yaml", cluster)]);
        let output = ferrolb(&["plan", "--node", "node-a", flag], folder.path());
        assert!(output.status.success() && stdout_of(&output).contains(reason), "{}", stdout_of(&output));
        let output = ferrolb(&["plan", "--node", "node-a", flag, "--output", "json"], folder.path());
        assert!(json_of(&output)["services"] == json!([]) && stderr_of(&output).contains(reason));
    }
}

#[test]
fn an_annotation_without_effect_is_named_with_the_one_to_write() {
    let cluster = CLUSTER.replace("{name: web, ", "{name: web, annotations: {metallb.io/pool-name: p}, ");
    let output = ferrolb(&["validate"], folder(&[("cluster.yaml", &cluster)]).path());
    let warning =
        "warning: Service default/web: annotation metallb.io/pool-name has no effect; use metallb.io/address-pool\n";
    assert_eq!((output.status.code(), stderr_of(&output).as_str()), (Some(0), warning));
}

#[test]
fn an_unknown_value_of_the_annotation_for_udp_is_named() {
    let cluster = CLUSTER.replace("{name: web, ", "{name: web, annotations: {ferrolb.io/keep-udp-flows: 'no'}, ");
    let output = ferrolb(&["validate"], folder(&[("cluster.yaml", &cluster)]).path());
    assert!(stderr_of(&output).contains("\"no\" is ignored"), "{}", stderr_of(&output));
}

#[test]
fn a_conversion_says_that_route_distribution_stays_in_the_values() {
    let values = format!("{VALUES}routeDistribution: {{enabled: true, passwordSecret: mesh}}\n");
    let map = config_map("config", "one", "10.1.0.0/24") + "  routeDistribution: 'enabled: true'\n";
    for text in [values, map] {
        let output = ferrolb(&["convert"], &folder(&[("a.yaml", &text)]).path().join("a.yaml"));
        let stderr = stderr_of(&output);
        assert!(output.status.success() && stderr.contains("left out: routeDistribution"), "{stderr}");
    }
}

/// Validates files beside a valid configuration, and checks the exit code and a part of the output.
fn validates(files: &[(&str, &str)], code: i32, expected: &str) {
    let output = ferrolb(&["validate"], folder(&[files, &[("pools.yaml", VALUES)]].concat()).path());
    let printed = stdout_of(&output) + &stderr_of(&output);
    assert!(output.status.code() == Some(code) && printed.contains(expected), "{files:?}: {printed}");
}

#[test]
fn the_values_of_a_release_are_read_or_it_is_not_valid() {
    let object = |kind: &str, spec: &str| {
        format!("{{apiVersion: x/v1, kind: {kind}, metadata: {{name: lb}}, spec: {{{spec}}}}}")
    };
    let argo = |helm: &str| {
        object("Application", &format!("sources: [{{path: pools}}, {{chart: ferrolb, helm: {{{helm}}}}}]"))
    };
    for text in [
        argo("valuesObject: VALUES"),
        argo("values: 'VALUES'"),
        argo("parameters: [{name: speaker.checks, value: MODE}, {name: controller.replicas, value: '3'}]"),
        object("Application", "source: {repoURL: 'oci://example/ferrolb', path: ., helm: {valuesObject: VALUES}}"),
        object("ApplicationSet", "template: {spec: {source: {path: charts/ferrolb/, helm: {valuesObject: VALUES}}}}"),
        object("HelmRelease", "chartRef: {name: ferrolb-chart}, values: VALUES"),
        object("HelmRelease", "chartRef: {name: lb}, values: VALUES"),
        object("HelmChart", "chart: 'https://example/ferrolb-0.5.0.tgz', valuesContent: 'VALUES'"),
        "{apiVersion: x/v1, kind: Kustomization, helmCharts: [{name: ferrolb, valuesInline: VALUES}]}".to_owned(),
        "ferrolb: VALUES".to_owned(),
    ] {
        let text = text.replace("VALUES", "{speaker: {checks: MODE}}");
        validates(&[("a.yaml", &text.replace("MODE", "report"))], 0, "0 nodes\n");
        validates(&[("a.yaml", &text.replace("MODE", "reprot"))], 2, "speaker.checks");
    }

    for (text, code, expected) in [
        (argo("valueFiles: [$values/pools.yaml]"), 0, "0 nodes\n"),
        (argo("valueFiles: [$values/elsewhere/pools.yaml]"), 2, "were not read"),
        (argo("parameters: [{name: 'bgpPeers[0].name', value: tor}]"), 2, "were not read"),
        (argo("values: '{'"), 2, "values"),
        (
            object("HelmRelease", "chartRef: {name: ferrolb}, valuesFrom: [{kind: Secret, name: lb}]"),
            2,
            "were not read",
        ),
        (argo("valuesObject: {pools: []}").replace("ferrolb", "ferrolb-config"), 0, "1 left out"),
        ("{speaker: {}, replicas: 2}".to_owned(), 2, "replicas"),
        ("ipAdressPools: []".to_owned(), 2, "ipAdressPools"),
    ] {
        validates(&[("a.yaml", &text)], code, expected);
    }
}

#[test]
fn the_secret_of_a_password_is_checked_only_if_it_can_be_read() {
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: bgp}\ntype: Opaque\n";
    for values in [
        "bgpPeers: [{name: tor, myASN: 1, peerASN: 2, peerAddress: 192.0.2.1, passwordSecret: {name: bgp}}]",
        "routeDistribution: {enabled: true, passwordSecret: bgp}",
    ] {
        validates(&[("a.yaml", values)], 0, "was not checked");
        validates(&[("a.yaml", values), ("b.yaml", &format!("{secret}sops: {{}}"))], 0, "was not checked");
        validates(&[("a.yaml", values), ("b.yaml", secret)], 2, "Opaque");
    }
}

#[test]
fn requests_that_no_pool_serves_and_pools_that_nothing_advertises_are_named() {
    for (request, reason) in
        [("loadBalancerIPs: 192.0.2.1", "[\"192.0.2.1\"] is not"), ("address-pool: x", "unknown pool")]
    {
        let cluster = CLUSTER.replace("{name: web, ", &format!("{{name: web, annotations: {{metallb.io/{request}}}, "));
        validates(&[("a.yaml", &cluster)], 0, &format!("Service default/web cannot be served: {reason}"));
    }
    validates(
        &[("a.yaml", "ipAddressPools: [{name: idle, addresses: [192.0.2.0/24]}]")],
        0,
        "pool idle is not advertised",
    );
}

#[test]
fn a_family_that_no_session_carries_is_named() {
    for (peer, family) in [("192.0.2.1", "IPv6"), ("2001:db8::1", "IPv4")] {
        let values = format!(
            "ipAddressPools: [{{name: both, addresses: [198.51.100.0/24, '2001:db8:1::/120']}}]
bgpAdvertisements: [{{name: all}}]
bgpPeers: [{{name: tor, myASN: 64512, peerASN: 64601, peerAddress: '{peer}'}}]"
        );
        validates(
            &[("values.yaml", &values)],
            0,
            &format!("{family} addresses of pool both; set dualStackAddressFamily"),
        );
    }
}
