//! The chart installed by Helm on a real API server: what it takes, what an upgrade, a rollback and an uninstallation
//! leave. No pods run there.

use std::path::Path;

use ferrolb_api::crds;
use ferrolb_lab::apiserver::{self, ControlPlane, Options};
use ferrolb_lab::releases::Release;
use serde_json::Value;

use crate::helm::{Helm, Rendered, documents, helm, helm4, repository, values_file};

/// A control plane and Helm; `None`, with the reason printed, where the machine lacks them.
async fn cluster(helm: Option<Helm>) -> Option<(ControlPlane, Helm)> {
    let helm = helm?;
    let programs = apiserver::available().unwrap()?;
    Some((ControlPlane::start(Options::new(programs)).await.unwrap(), helm))
}

/// Helm as administrator of the cluster.
fn administered(cluster: &ControlPlane, helm: &Helm, arguments: &[&str]) -> Result<String, String> {
    let kubeconfig = cluster.admin_kubeconfig().to_str().unwrap().to_owned();
    let mut all = vec!["--kubeconfig", &kubeconfig];
    all.extend(arguments);
    helm.run(&all)
}

/// Output of kubectl, if there are no warnings.
async fn kubectl(cluster: &ControlPlane, arguments: &[&str], stdin: &str) -> String {
    let output = cluster.kubectl(arguments, stdin).await.unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && complaint.is_empty(), "{arguments:?}: {complaint}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// An object; none where it does not exist.
async fn get(cluster: &ControlPlane, kind: &str, name: &str) -> Option<Value> {
    let arguments = ["get", kind, name, "-n", "lb", "-o", "json", "--ignore-not-found"];
    let text = kubectl(cluster, &arguments, "").await;
    if text.trim().is_empty() { None } else { Some(serde_json::from_str(&text).unwrap()) }
}

async fn keys(cluster: &ControlPlane) -> Option<String> {
    let secret = get(cluster, "secret", "ferrolb-gossip").await?;
    Some(secret["data"]["keys"].as_str().unwrap().to_owned())
}

#[tokio::test]
async fn a_release_comes_changes_goes_back_and_goes() {
    install_upgrade_roll_back_and_uninstall(helm()).await;
}

#[tokio::test]
async fn a_release_of_helm_4_comes_changes_goes_back_and_goes() {
    install_upgrade_roll_back_and_uninstall(helm4()).await;
}

async fn install_upgrade_roll_back_and_uninstall(helm: Option<Helm>) {
    let Some((cluster, helm)) = cluster(helm).await else { return };
    let chart = repository("charts/ferrolb");
    let chart = chart.to_str().unwrap();
    let run = |arguments: &[&str]| administered(&cluster, &helm, arguments);

    let first = run(&["install", "ferrolb", chart, "-n", "lb", "--create-namespace"]).unwrap();
    assert!(first.contains("values define no address pool") && !first.contains("are ignored"), "{first}");
    assert!(get(&cluster, "configmap", "config").await.is_none());

    // As the controller does.
    let secret = ["create", "secret", "generic", "ferrolb-gossip", "-n", "lb", "--from-literal=keys=first"];
    kubectl(&cluster, &secret, "").await;
    let own = keys(&cluster).await.unwrap();

    let everything: Vec<String> =
        ["inline-layer2", "lists"].iter().map(|name| values_file(name).to_str().unwrap().to_owned()).collect();
    let set = "ipAddressPools[0].name=other,ipAddressPools[0].addresses={203.0.113.0/24}";
    let second = run(&["upgrade", "ferrolb", chart, "-n", "lb", "-f", &everything[0], "--set", set]).unwrap();
    assert!(second.contains("generated from your values"), "{second}");
    assert_eq!(keys(&cluster).await.unwrap(), own, "an upgrade leaves the keys alone");
    let map = get(&cluster, "configmap", "config").await.unwrap();
    assert!(map["data"]["config"].as_str().unwrap().contains("10.10.52.0/24"));
    assert!(map["data"]["values"].as_str().unwrap().contains("203.0.113.0/24"));

    // An upgrade of the chart must keep the CA bundles that the controller writes into the webhooks.
    let authority = "Y2E=";
    let patch = format!(r#"[{{"op": "add", "path": "/webhooks/0/clientConfig/caBundle", "value": "{authority}"}}]"#);
    let webhooks = "validatingwebhookconfiguration";
    let name = "metallb-webhook-configuration";
    kubectl(&cluster, &["patch", webhooks, name, "--type=json", "-p", &patch], "").await;
    run(&["upgrade", "ferrolb", chart, "-n", "lb", "-f", &everything[1]]).unwrap();
    let configuration = get(&cluster, webhooks, name).await.unwrap();
    assert_eq!(configuration["webhooks"][0]["clientConfig"]["caBundle"], authority);
    let map = get(&cluster, "configmap", "config").await.unwrap();
    assert!(map["data"].get("config").is_none(), "what the values do not say any more is gone");

    run(&["rollback", "ferrolb", "1", "-n", "lb"]).unwrap();
    assert_eq!(keys(&cluster).await.unwrap(), own, "a rollback leaves the keys alone");
    assert!(get(&cluster, "configmap", "config").await.is_none());

    run(&["uninstall", "ferrolb", "-n", "lb"]).unwrap();
    for (kind, name) in [
        ("deployment", "ferrolb-controller"),
        ("daemonset", "ferrolb-speaker"),
        ("clusterrole", "ferrolb:speaker"),
        (webhooks, name),
        ("service", "metallb-webhook-service"),
    ] {
        assert!(get(&cluster, kind, name).await.is_none(), "{kind} {name}");
    }
    for crd in crds::all() {
        let name = crd.metadata.name.unwrap();
        assert!(get(&cluster, "crd", &name).await.is_some(), "{name} outlives the release, and its objects with it");
    }
    // Stored objects can be listed and deleted without the conversion webhook.
    let peer = r#"{"apiVersion": "metallb.io/v1beta2", "kind": "BGPPeer", "metadata": {"name": "left", "namespace": "lb"},
        "spec": {"myASN": 64512, "peerASN": 64513, "peerAddress": "192.0.2.1"}}"#;
    kubectl(&cluster, &["create", "-f", "-"], peer).await;
    assert!(get(&cluster, "bgppeers", "left").await.is_some());
    kubectl(&cluster, &["delete", "bgppeers", "left", "-n", "lb"], "").await;
    assert_eq!(keys(&cluster).await.unwrap(), own);

    // The same release comes back to what was left.
    run(&["install", "ferrolb", chart, "-n", "lb", "--set", "routeDistribution.enabled=true"]).unwrap();
    assert_eq!(keys(&cluster).await.unwrap(), own);

    let hooks = Rendered(documents(&run(&["get", "hooks", "ferrolb", "-n", "lb"]).unwrap()));
    let job = hooks.one("Job", "ferrolb-remove-routes");
    assert_eq!(job["metadata"]["annotations"]["helm.sh/hook"], "pre-delete");
    assert!(job["spec"]["activeDeadlineSeconds"].is_number());
    let pod = &job["spec"]["template"]["spec"];
    assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    assert_eq!(pod["nodeSelector"]["kubernetes.io/os"], "linux");

    // No pod runs here, so the Job never ends. The manual's way out leaves the name free for another installation.
    run(&["uninstall", "ferrolb", "-n", "lb", "--timeout", "1s"]).unwrap_err();
    run(&["uninstall", "ferrolb", "-n", "lb", "--no-hooks"]).unwrap();
    run(&["install", "ferrolb", chart, "-n", "lb"]).unwrap();
}

#[tokio::test]
async fn routes_are_turned_off_in_so_many_words_and_a_config_map_of_the_user_is_left_alone() {
    let Some((cluster, helm)) = cluster(helm()).await else { return };
    let chart = repository("charts/ferrolb");
    let upgrade = |more: &[&str]| {
        let line = ["upgrade", "--install", "ferrolb", chart.to_str().unwrap(), "-n", "lb", "--create-namespace"];
        // No pod runs here, so a Job would never end.
        administered(&cluster, &helm, &[&line[..], &["--reset-values", "--no-hooks"], more].concat()).unwrap()
    };
    let has_hook = || {
        let hooks = administered(&cluster, &helm, &["get", "hooks", "ferrolb", "-n", "lb"]).unwrap();
        hooks.split("\n---").any(|hook| hook.contains("kind: Job") && hook.contains("pre-upgrade"))
    };
    let routes = async || Some(get(&cluster, "configmap", "config").await?["data"]["routeDistribution"].clone());
    let turn_off = "--set=routeDistribution.enabled=false";
    let off = Some(Value::from("enabled: false\n"));

    let own = "speaker.tolerateMaster=false,speaker.nodeSelector.lb=yes,speaker.readinessProbe.enabled=false";
    let notes = upgrade(&["--set", "routeDistribution.enabled=true", "--set", own]);
    for words in ["Tainted nodes then announce", "tolerateMaster have no effect", "off some nodes", "will not stop"] {
        assert!(notes.contains(words), "{words}: {notes}");
    }
    upgrade(&[turn_off, "--set-json=speaker.tolerateMaster=true,speaker.nodeSelector={}"]);
    assert_eq!((routes().await, has_hook()), (off.clone(), true));

    // Running speakers keep their routes without the ConfigMap.
    let notes = upgrade(&["--set", "routeDistribution.enabled=true"]);
    assert!(!notes.contains("WARNING"), "{notes}");
    kubectl(&cluster, &["delete", "configmap", "config", "-n", "lb"], "").await;
    upgrade(&[turn_off]);
    assert_eq!((routes().await, has_hook()), (off.clone(), true));

    upgrade(&[turn_off, "--set", "l2Advertisements[0].name=all"]);
    assert_eq!((routes().await, has_hook()), (off, false));

    upgrade(&[]);
    kubectl(&cluster, &["create", "configmap", "config", "-n", "lb", "--from-literal=config=own"], "").await;
    upgrade(&[turn_off]);
    assert_eq!((routes().await, has_hook()), (Some(Value::Null), false));
}

#[tokio::test]
async fn an_upgrade_fails_without_any_value_that_pods_or_replies_depend_on() {
    const POD_NETWORK: &[&str] = &[
        "routeDistribution.enabled=true",
        "routeDistribution.podNetwork.enabled=true",
        "routeDistribution.podNetwork.cniConfDir=/var/cni",
        "routeDistribution.podNetwork.cniBinDir=/usr/cni",
        "returnPath.enabled=true",
        "returnPath.gateways={192.0.2.1}",
        "returnPath.mask=251658240",
        "routeDistribution.podNetwork.mtu=1400",
        "routeDistribution.podNetwork.masquerade=false",
        "routeDistribution.podNetwork.masqueradeExceptions={10.0.0.0/8}",
    ];
    const CALICO: &[&str] = &[
        "routeDistribution.enabled=true",
        "routeDistribution.compat=calico",
        "routeDistribution.labelledNodesOnly=true",
    ];

    let Some((cluster, helm)) = cluster(helm()).await else { return };
    let Some(helm4) = helm4() else { return };
    let chart = repository("charts/ferrolb");
    for (helm, values, in_daemon_set) in [(&helm, CALICO, 3), (&helm, POD_NETWORK, 5), (&helm4, POD_NETWORK, 5)] {
        let upgrade = |more: &[&str]| {
            let line = ["upgrade", "--install", "ferrolb", chart.to_str().unwrap(), "-n", "lb", "--create-namespace"];
            administered(&cluster, helm, &[&line[..], &["--no-hooks", "--set=crds.enabled=false"], more].concat())
        };
        let lacks = |more: &[&str], expected: &[&str]| {
            let error = upgrade(more).unwrap_err();
            assert_eq!(error.matches(" to keep it, or to ").count(), expected.len(), "{error}");
            for (key, _) in expected.iter().filter_map(|value| value.split_once('=')) {
                assert!(error.contains(&format!("- {key}: ")) && error.contains("--reuse-values"), "{key}: {error}");
            }
        };

        upgrade(&["--set", &values.join(",")]).unwrap();
        upgrade(&["--reuse-values"]).unwrap();
        lacks(&["--reset-values"], values);
        lacks(&["--set=routeDistribution=null,returnPath=null"], values);
        lacks(&["--set", &values[..2].join(",")], &values[2..]);

        // As `ferrolb remove-routes` leaves it.
        let removed = r#"--patch={"data": {"routeDistribution": "enabled: false"}}"#;
        kubectl(&cluster, &["patch", "configmap", "config", "-n", "lb", removed], "").await;
        upgrade(&["--set=returnPath.enabled=false", "--dry-run=server"]).unwrap();

        kubectl(&cluster, &["delete", "configmap", "config", "-n", "lb"], "").await;
        lacks(&["--reset-values"], values);
        kubectl(&cluster, &["delete", "secret", "ferrolb.values.ferrolb", "-n", "lb"], "").await;
        lacks(&["--reset-values"], &values[..in_daemon_set]);
        upgrade(&["--set=routeDistribution.enabled=false,returnPath.enabled=false"]).unwrap();
        upgrade(&[]).unwrap();
    }
}

#[tokio::test]
async fn an_api_server_takes_every_object_without_a_complaint() {
    let Some((cluster, helm)) = cluster(helm()).await else { return };
    kubectl(&cluster, &["create", "namespace", "ferrolb-system"], "").await;
    for (files, sets) in [
        (&["lists"][..], &[][..]),
        (&["nulls"], &["prometheus.prometheusRule.enabled=false"]),
        // The CRDs of the Prometheus operator are not there.
        (
            &["everything", "inline-bgp"],
            &["prometheus.serviceMonitor.enabled=false,prometheus.prometheusRule.enabled=false"],
        ),
        (&["metallb-defaults", "own-images"], &["networkpolicies.enabled=true"]),
    ] {
        let rendered = helm.template(files, sets).unwrap();
        let items = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": rendered.0 }).to_string();
        let apply = ["apply", "--server-side", "--force-conflicts", "--validate=strict", "-f", "-"];
        let printed = kubectl(&cluster, &apply, &items).await;
        assert_eq!(printed.lines().count(), rendered.0.len(), "{files:?}: {printed}");
    }
}

#[tokio::test]
async fn notes_name_what_has_no_meaning_and_what_keeps_speakers_away() {
    let Some((cluster, helm)) = cluster(helm()).await else { return };
    let chart = repository("charts/ferrolb");
    kubectl(&cluster, &["create", "namespace", "lb"], "").await;
    let label = "pod-security.kubernetes.io/enforce=baseline";
    kubectl(&cluster, &["label", "namespace", "lb", label], "").await;
    let files = ["metallb-defaults", "own-images"].map(|name| values_file(name).to_str().unwrap().to_owned());
    let arguments = ["install", "ferrolb", chart.to_str().unwrap(), "-n", "lb", "-f", &files[0], "-f", &files[1]];
    let suites = r"controller.tlsCipherSuites=TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305\,TLS_RSA_WITH_AES_128_CBC_SHA";
    let more = ["--set", "speaker.resources.limits.cpu=50m,controller.tlsMinVersion=VersionTLS11", "--set", suites];
    let arguments = [&arguments[..], &more].concat();
    let printed = administered(&cluster, &helm, &arguments).unwrap();
    for words in [
        "These values are ignored",
        "speaker.frr: there is no FRR",
        "speaker.reloader: ",
        "controller.tlsMinVersion: the oldest version that is served is TLS 1.2",
        "cipher suite TLS_RSA_WITH_AES_128_CBC_SHA: ",
        "WARNING: speaker.resources.limits.cpu is 50m",
        "frrk8s: there is no FRR",
        "WARNING: Pod Security admission enforces \"baseline\"",
        "kubectl label namespace lb --overwrite pod-security.kubernetes.io/enforce=privileged",
        "kubectl -n lb rollout status daemonset/ferrolb-speaker",
    ] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    assert!(!printed.contains("bgpDebounceTimeout") && !printed.contains("frr-k8s"), "they are not set: {printed}");
}

/// Keys of the values, by a short name.
const CONFIGURATION: [(&str, &str); 13] = [
    ("pool", "ipAddressPools: [{name: a, labels: {x: z}, addresses: [10.0.0.0/24, 'fd00::/64']}]"),
    ("ranges", "ipAddressPools: [{name: b, addresses: [10.0.0.9 - 10.0.0.10, 'fd00::9-fd00:0:0:0::1F']}]"),
    ("beside", "ipAddressPools: [{name: b, addresses: [10.0.0.0/24, 'fd00::20/123']}]"),
    ("no-pool", "ipAddressPools: []"),
    ("l2", "l2Advertisements: [{name: all}]"),
    (
        "by-label",
        "l2Advertisements: [{name: x, ipAddressPoolSelectors: [{matchExpressions: [{key: x, operator: Exists}]}]}]",
    ),
    ("no-l2", "l2Advertisements: []"),
    ("bgp", "bgpAdvertisements: [{name: all}]"),
    ("peer", "bgpPeers: [{name: tor, myASN: 1, peerASN: 2, peerAddress: 192.0.2.1}]"),
    ("inline", "configInline: {address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24, 'fd00::/64']}]}"),
    ("no-inline", "configInline: {}"),
    ("class", "loadBalancerClass: example.com/lb"),
    ("no-class", "loadBalancerClass: ''"),
];

#[tokio::test]
async fn an_upgrade_fails_only_if_it_forgets_what_a_service_depends_on() {
    for helm in [helm(), helm4()] {
        let Some((cluster, helm)) = cluster(helm).await else { return };
        let (chart, file) = (repository("charts/ferrolb"), cluster.folder().join("values.yaml"));
        let upgrade = |names: &str, flag: &str| {
            let keys = CONFIGURATION.iter().filter(|(name, _)| names.split(' ').any(|given| given == *name));
            std::fs::write(&file, keys.map(|(_, text)| *text).collect::<Vec<_>>().join("\n")).unwrap();
            let (chart, file) = (chart.to_str().unwrap(), file.to_str().unwrap());
            let line = ["upgrade", "-i", "ferrolb", chart, "-n", "lb", "--create-namespace", "-f", file, flag];
            administered(&cluster, &helm, &line)
        };
        let passes = |names| drop(upgrade(names, "--reset-values").unwrap());
        let lacks = |names, key: &str| {
            let error = upgrade(names, "--reset-values").unwrap_err();
            assert!(refused_paths(&error).contains(&key) && error.contains("--reuse-values"), "{error}");
        };
        let create = async |name: &str, class: &str| {
            let spec = format!("{{type: LoadBalancer, ports: [{{port: 80}}], loadBalancerClass: {class}}}");
            let service = format!("apiVersion: v1\nkind: Service\nmetadata: {{name: {name}}}\nspec: {spec}");
            kubectl(&cluster, &["create", "-f", "-"], &service).await;
            let status = r#"{"status": {"loadBalancer": {"ingress": [{"ip": "10.0.0.10"}, {"ip": "fd00::1f"}]}}}"#;
            kubectl(&cluster, &["patch", "service", name, "--subresource=status", "-p", status], "").await;
        };

        passes("pool l2 class");
        create("classy", "example.com/lb").await;
        lacks("pool l2", "loadBalancerClass");
        passes("pool l2 no-class");
        passes("");

        passes("inline");
        create("web", "null").await;
        for names in ["", "beside l2", "pool", "ranges by-label"] {
            lacks(names, "configInline.address-pools");
        }
        upgrade("", "--reuse-values").unwrap();
        passes("ranges l2");
        lacks("l2", "ipAddressPools");
        lacks("beside", "l2Advertisements");
        passes("pool bgp peer");
        lacks("pool bgp", "bgpPeers");
        lacks("pool peer", "bgpAdvertisements");
        for names in ["inline", "pool by-label", "pool no-l2", "no-pool", "inline", "no-inline", "pool l2"] {
            passes(names);
        }

        // No controller answers here.
        kubectl(&cluster, &["delete", "validatingwebhookconfigurations", "--all"], "").await;
        for (kind, spec, key) in [
            ("IPAddressPool", "addresses: [10.0.0.0/24, 'fd00::/64']", "ipAddressPools"),
            ("L2Advertisement", "", "l2Advertisements"),
        ] {
            lacks("", key);
            let resource =
                format!("apiVersion: metallb.io/v1beta1\nkind: {kind}\nmetadata: {{name: a}}\nspec: {{{spec}}}");
            kubectl(&cluster, &["create", "-n", "lb", "-f", "-"], &resource).await;
        }
        passes("");
    }
}

/// A guarded value: its path, a value of the user's, and the value that removes it on purpose.
type Guarded = (&'static str, &'static str, &'static str);

/// Values that the objects show only without route distribution, and those that need none.
const WITHOUT_ROUTES: &[Guarded] = &[
    ("speaker.ignoreExcludeLB", "true", "false"),
    ("speaker.partitionPolicy", "quorum", r#""available""#),
    ("speaker.excludeInterfaces.patterns", "[^mgmt]", "[]"),
    ("speaker.tolerateMaster", "false", "true"),
    ("speaker.tolerations", "[{operator: Exists}]", "[]"),
    ("speaker.nodeSelector", "{lb: here}", "{}"),
    ("speaker.affinity", AFFINITY, "{}"),
    ("speaker.gossip.existingSecret", "ring", r#""""#),
    ("controller.tolerations", "[{key: edge, operator: Exists}]", "[]"),
    ("controller.nodeSelector", "{lb: here}", "{}"),
    ("controller.affinity", AFFINITY, "{}"),
    ("networkpolicies.enabled", "true", "false"),
    ("bfdProfiles", "[{name: fast}]", "[]"),
    ("communities", "[{name: ours, communities: [{name: inner, value: '1:2'}]}]", "[]"),
    ("bgpPeerOptions", "[{name: tor, peers: [tor], ttlSecurityHops: 1}]", "[]"),
    ("bgpAdvertisementOptions", "[{name: all, advertisements: [all], med: 1}]", "[]"),
    ("bgpPeers[0].password", "hunter1", r#""""#),
];
const WITH_ROUTES: &[Guarded] = &[
    ("routeDistribution.passwordSecret", "mesh", r#""""#),
    ("routeDistribution.reflectorNodeSelector", "{reflector: here}", "{}"),
    ("speaker.secretName", "memberlist", r#""""#),
    ("networkpolicies.defaultDeny", "true", "false"),
    ("configInline.bfd-profiles", "[{name: Very_Fast}]", "[]"),
    ("configInline.bgp-communities", "{inner: '1:2'}", "{}"),
    ("configInline.peers[0].password", "hunter2", r#""""#),
];
const AFFINITY: &str = "{nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: \
    {nodeSelectorTerms: [{matchExpressions: [{key: away, operator: DoesNotExist}]}]}}}";
/// Files of values that use these.
const FILES: [(&str, &[Guarded]); 2] = [
    (
        "bgpPeers: [{name: tor, myASN: 1, peerASN: 2, peerAddress: 192.0.2.1, bfdProfile: fast}]
bgpAdvertisements: [{name: all, communities: [inner]}]",
        WITHOUT_ROUTES,
    ),
    (
        "routeDistribution: {enabled: true}
networkpolicies: {enabled: true}
configInline:
  peers: [{my-asn: 1, peer-asn: 2, peer-address: 192.0.2.1, bfd-profile: Very_Fast}]
  address-pools: [{name: a, protocol: bgp, addresses: [10.0.0.0/24], bgp-advertisements: [{communities: [inner]}]}]",
        WITH_ROUTES,
    ),
];

/// The flag that sets a value, which is given as YAML.
fn set_json(path: &str, yaml: &str) -> String {
    format!("--set-json={path}={}", serde_yaml::from_str::<Value>(yaml).unwrap())
}

/// The paths that a refusal names.
fn refused_paths(error: &str) -> Vec<&str> {
    error.lines().filter_map(|line| Some(line.strip_prefix("- ")?.split_once(": ")?.0)).collect()
}

/// The paths that the notes name as dropped.
fn dropped_paths(notes: &str) -> Vec<&str> {
    let lines = notes.lines().skip_while(|line| !line.contains("has dropped these values")).skip(1);
    lines.map_while(|line| line.strip_prefix("  ")).collect()
}

/// Installs a chart with all guarded values, and upgrades to today's without each of them.
async fn forget_and_remove_each_value(helm: Option<Helm>, installed: &Path) {
    let Some((cluster, helm)) = cluster(helm).await else { return };
    let (today, file) = (repository("charts/ferrolb"), cluster.folder().join("values.yaml"));
    let run = |arguments: &[&str]| administered(&cluster, &helm, &[arguments, &["-n", "lb", "--no-hooks"]].concat());
    let upgrade = |chart: &Path, flags: &[String]| {
        let (chart, file) = (chart.to_str().unwrap(), file.to_str().unwrap());
        let line = ["upgrade", "-i", "ferrolb", chart, "--create-namespace", "--set=crds.enabled=false", "-f", file];
        run(&line.into_iter().chain(flags.iter().map(String::as_str)).collect::<Vec<_>>())
    };

    for (values, guarded) in FILES {
        std::fs::write(&file, values).unwrap();
        let all: Vec<String> = guarded.iter().map(|(path, value, _)| set_json(path, value)).collect();
        let others = "--set=speaker.strategy=metallb,nodeFailure.avoidEndpoints=all".to_owned();
        upgrade(installed, &[&all[..], &[others]].concat()).unwrap();

        for (index, (path, _, removal)) in guarded.iter().enumerate() {
            let mut flags = [&all[..index], &all[index + 1..]].concat();
            let error = upgrade(&today, &flags).unwrap_err();
            assert_eq!(refused_paths(&error), [*path], "{error}");
            assert!(error.contains(&format!(" to {removal}")) && !error.contains("hunter"), "{error}");
            assert!(
                error.contains("values file") && !error.contains("--set-json"),
                "Helm 3.9 lacks that flag: {error}"
            );

            flags.extend([set_json(path, removal), "--dry-run=server".to_owned()]);
            upgrade(&today, &flags).unwrap_or_else(|error| panic!("{path}: {error}"));
        }

        for flag in ["--reuse-values", "--reset-then-reuse-values"] {
            let notes = run(&["upgrade", "ferrolb", today.to_str().unwrap(), flag]).unwrap();
            assert_eq!(dropped_paths(&notes), [""; 0], "{flag}");
            run(&["rollback", "ferrolb", "1"]).unwrap();
        }
        let notes = upgrade(&today, &all).unwrap();
        assert_eq!(dropped_paths(&notes), ["nodeFailure.avoidEndpoints", "speaker.strategy"], "{notes}");
        let visible = kubectl(&cluster, &["get", "configmaps,daemonsets,deployments", "-n", "lb", "-o=yaml"], "").await;
        assert!(!visible.contains("hunter") && !notes.contains("hunter"), "{visible}{notes}");

        // What was removed on purpose need not be repeated, until a rollback restores it.
        let removals: Vec<String> = guarded.iter().map(|(path, _, removal)| set_json(path, removal)).collect();
        upgrade(&today, &removals).unwrap();
        assert_eq!(dropped_paths(&upgrade(&today, &[]).unwrap()), [""; 0]);
        run(&["rollback", "ferrolb", "1"]).unwrap();
        assert_eq!(refused_paths(&upgrade(&today, &[]).unwrap_err()).len(), guarded.len());
        run(&["uninstall", "ferrolb"]).unwrap();
    }
}

#[tokio::test]
async fn each_guarded_value_is_refused_if_forgotten_and_removed_on_purpose() {
    for helm in [helm(), helm4()] {
        forget_and_remove_each_value(helm, &repository("charts/ferrolb")).await;
    }
}

#[tokio::test]
async fn each_guarded_value_of_a_release_without_a_record_is_refused_if_forgotten() {
    let Some(release) = Release::previous() else { return };
    for helm in [helm(), helm4()] {
        forget_and_remove_each_value(helm, &release.chart).await;
    }
}

#[tokio::test]
async fn values_that_are_unused_or_replaced_may_go_and_the_notes_name_them() {
    const PEER: &str = "myASN: 1, peerASN: 2, peerAddress: 192.0.2.1";

    for helm in [helm(), helm4()] {
        let Some((cluster, helm)) = cluster(helm).await else { return };
        let (chart, file) = (repository("charts/ferrolb"), cluster.folder().join("values.yaml"));
        let upgrade = |values: &str| {
            std::fs::write(&file, format!("controller: {{webhookMode: disabled}}\n{values}")).unwrap();
            let (chart, file) = (chart.to_str().unwrap(), file.to_str().unwrap());
            administered(
                &cluster,
                &helm,
                &["upgrade", "-i", "ferrolb", chart, "-n", "lb", "--create-namespace", "-f", file],
            )
        };
        let drops = |values: &str, paths: &[&str]| assert_eq!(dropped_paths(&upgrade(values).unwrap()), paths);
        let lacks = |values: &str, paths: &[&str]| assert_eq!(refused_paths(&upgrade(values).unwrap_err()), paths);
        let create = async |version: &str, kind: &str, spec: &str| {
            let resource = format!("{{apiVersion: {version}, kind: {kind}, metadata: {{name: a}}, spec: {{{spec}}}}}");
            kubectl(&cluster, &["create", "-n", "lb", "-f", "-"], &format!("---\n{resource}")).await;
        };

        drops(
            "bfdProfiles: [{name: a}]\ncommunities: [{name: a, communities: [{name: a, value: '1:2'}]}]
l2Advertisements: [{name: a, interfaces: [eth0]}, {name: b}]
speaker: {nodeSelector: {a: b, c: d}, podAnnotations: {token: hunter}, resources: {requests: {cpu: null}}}",
            &[],
        );
        let dropped = [
            "bfdProfiles",
            "communities",
            "l2Advertisements[a].interfaces",
            "l2Advertisements[b]",
            "speaker.nodeSelector.c",
            "speaker.podAnnotations.token",
            "speaker.resources.requests.cpu",
        ];
        drops("l2Advertisements: [{name: a}]\nspeaker: {nodeSelector: {a: b}}", &dropped);
        drops("speaker: {enabled: false}", &["l2Advertisements", "speaker.nodeSelector"]);

        // A password follows its peer to another name and form.
        upgrade(&format!("bgpPeers: [{{name: a, {PEER}, password: hunter}}]")).unwrap();
        lacks(&format!("bgpPeers: [{{name: b, {PEER}}}]"), &["bgpPeers[0].password"]);
        let inline = "configInline: {peers: [{my-asn: 1, peer-asn: 2, peer-address: 192.0.2.1}]}";
        lacks(inline, &["configInline.peers[0].password"]);
        drops(&format!("bgpPeers: [{{name: a, {PEER}, passwordSecret: {{name: ferrolb-peer-a}}}}]"), &[]);
        assert_eq!(get(&cluster, "secret", "ferrolb-peer-a").await.unwrap()["data"]["password"], "aHVudGVy");
        drops(&format!("bgpPeers: [{{name: a, {PEER}, passwordSecret: {{name: own}}}}]"), &[]);
        assert!(get(&cluster, "secret", "ferrolb-peer-a").await.is_none());
        lacks(&format!("bgpPeers: [{{name: a, {PEER}}}]"), &["bgpPeers[0].password"]);

        // Resources use values, and take their place.
        let rest = "bfdProfiles: [{name: a}]\nbgpPeerOptions: [{name: a, peers: [a]}]";
        upgrade(&format!("bgpPeers: [{{name: a, {PEER}, password: hunter}}]\n{rest}")).unwrap();
        let spec = format!("{PEER}, bfdProfile: a, passwordSecret: {{name: ferrolb-peer-a}}");
        create("metallb.io/v1beta2", "BGPPeer", &spec).await;
        lacks("", &["bfdProfiles", "bgpPeerOptions"]);
        create("metallb.io/v1beta1", "BFDProfile", "").await;
        create("ferrolb.io/v1alpha1", "BGPPeerOptions", "peers: [a]").await;
        drops("", &["bfdProfiles", "bgpPeerOptions", "bgpPeers"]);
        assert_eq!(get(&cluster, "secret", "ferrolb-peer-a").await.unwrap()["data"]["password"], "aHVudGVy");
    }
}
