//! Controller and speaker as pods: what they may, how they are found, and that their programs take the flags they get.

use clap::Parser;
use ferrolb_controller::run::ControllerArgs;
use ferrolb_daemon::flags::try_parse;
use ferrolb_speaker::run::SpeakerArgs;
use serde_json::{Value, json};

use crate::helm::{GOOD, Rendered, documents, helm, helm4, repository, values_file};

#[derive(Debug, Parser)]
struct Controller {
    #[command(flatten)]
    args: ControllerArgs,
}

#[derive(Debug, Parser)]
struct Speaker {
    #[command(flatten)]
    args: SpeakerArgs,
}

#[test]
fn the_programs_take_the_flags_that_they_get() {
    let Some(helm) = helm() else { return };
    for files in GOOD {
        let rendered = helm.template(files, &[]).unwrap();
        let line = |component| std::iter::once("program").chain(rendered.arguments(component));
        try_parse::<Controller>(line("controller")).unwrap_or_else(|error| panic!("{files:?}: {error}"));
        let named = line("speaker").chain(["--node-name=n1"]);
        try_parse::<Speaker>(named).unwrap_or_else(|error| panic!("{files:?}: {error}"));
    }
}

#[test]
fn the_flags_say_what_the_values_say() {
    let Some(helm) = helm() else { return };
    let rendered = helm.template(&["everything"], &[]).unwrap();
    let Speaker { args } =
        try_parse(["speaker", "--node-name=n1"].into_iter().chain(rendered.arguments("speaker"))).unwrap();
    assert_eq!((args.strategy.to_string(), args.partition_policy.to_string()), ("metallb".into(), "quorum".into()));
    assert_eq!((args.ml_bindport, args.ml_bindaddr), (7947, Some("2001:db8::1".parse().unwrap())));
    assert_eq!((args.gratuitous_arp_interval, args.cluster_id.as_deref()), (1_000_000, Some("berlin")));
    assert_eq!((args.gossip_profile.as_deref(), args.lb_class.as_str()), (Some("relaxed"), "ferrolb.io/lan"));
    let switches = [args.rebalance, args.announce_in_use, args.ignore_exclude_lb, args.ml_wan_config];
    assert_eq!(switches, [true; 4]);
    assert_eq!(args.daemon.log_level, ferrolb_daemon::LogLevel::Info, "the user's own flag counts last");
    // Every file that a flag names is mounted.
    for component in ["controller", "speaker"] {
        let container = rendered.container(component);
        let mounts = container["volumeMounts"].as_array().unwrap();
        for argument in rendered.arguments(component) {
            let Some((flag, path)) = argument.split_once('=').filter(|(_, path)| path.starts_with('/')) else {
                continue;
            };
            let mounted = |mount: &Value| path.starts_with(mount["mountPath"].as_str().unwrap());
            assert!(mounts.iter().any(mounted), "{flag} names {path}, which is not mounted");
        }
        let volumes = rendered.pod(component)["spec"]["volumes"].as_array().unwrap();
        let names = |list: &[Value]| list.iter().map(|entry| entry["name"].clone()).collect::<Vec<_>>();
        assert_eq!(names(mounts), names(volumes), "{component}");
    }
}

#[test]
fn tls_keys_of_metallbs_older_charts_reach_the_controller() {
    let Some(helm) = helm() else { return };
    let suite = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
    let suites = format!("controller.tlsCipherSuites={suite}");
    let suites_flag = format!("--tls-cipher-suites={suite}");
    let [tls12, tls13] = ["--tls-min-version=VersionTLS12", "--tls-min-version=VersionTLS13"];
    for (sets, expected) in [
        (&["controller.tlsMinVersion=VersionTLS12"][..], &[tls12][..]),
        (&["controller.tlsMinVersion=VersionTLS10"], &[tls12]),
        (&[&suites], &[tls12, &suites_flag]),
        (&[&format!("{suites}\\,TLS_RSA_WITH_AES_128_GCM_SHA256")], &[tls12, &suites_flag]),
        (&["controller.tlsMinVersion=VersionTLS13", &suites], &[tls13]),
        (&["controller.tlsMinVersion=VersionTLS12", &suites, "tls.minVersion=VersionTLS13"], &[tls13]),
    ] {
        let rendered = helm.template(&[], sets).unwrap();
        let mut flags = rendered.arguments("controller");
        flags.retain(|flag| flag.starts_with("--tls"));
        assert_eq!(flags, expected, "{sets:?}");
    }
}

#[test]
fn the_commands_of_metallbs_images_stand_for_ferrolbs() {
    let Some(helm) = helm() else { return };
    let rendered = helm.template(&["metallb-older"], &[]).unwrap();
    for component in ["controller", "speaker"] {
        assert_eq!(rendered.container(component)["command"], json!([format!("/usr/local/bin/ferrolb-{component}")]));
    }
}

#[test]
fn a_request_is_never_above_its_limit() {
    let Some(helm) = helm() else { return };
    for (component, limits, cpu, memory) in [
        ("speaker", "{cpu: 50m, memory: 100Mi}", json!("50m"), "32Mi"),
        ("speaker", "{cpu: 0.05, memory: 30M}", json!(0.05), "30M"),
        ("speaker", "{cpu: 1, memory: 1Gi}", json!("100m"), "32Mi"),
        ("speaker", "{cpu: null, memory: 100000000}", json!("100m"), "32Mi"),
        ("controller", "{cpu: 10m, memory: 20Mi}", json!("10m"), "20Mi"),
    ] {
        let limits: Value = serde_yaml::from_str(limits).unwrap();
        let set = format!("{component}.resources.limits={limits}");
        let chart = repository("charts/ferrolb");
        let printed = helm.run(&["template", chart.to_str().unwrap(), "--set-json", &set]).unwrap();
        let rendered = Rendered(documents(&printed));
        let requests = &rendered.container(component)["resources"]["requests"];
        assert_eq!(*requests, json!({ "cpu": cpu, "memory": memory }), "{set}");
    }
}

#[test]
fn a_rendered_chart_has_no_hook_since_kubectl_would_run_it() {
    for helm in [helm(), helm4()].into_iter().flatten() {
        let rendered = helm.template(&[], &["routeDistribution.enabled=true"]).unwrap();
        assert!(rendered.one("ConfigMap", "config")["data"]["routeDistribution"].is_string());
        for object in &rendered.0 {
            let metadata = &object["metadata"];
            assert!(metadata["annotations"]["helm.sh/hook"].is_null(), "{} {}", object["kind"], metadata["name"]);
        }
    }
}

#[test]
fn the_key_of_an_installation_of_metallb_is_mounted_where_its_flag_says() {
    let Some(helm) = helm() else { return };
    let rendered = helm.template(&[], &["speaker.secretName=metallb-memberlist"]).unwrap();
    assert!(rendered.arguments("speaker").contains(&"--ml-secret-key-path=/etc/ml_secret_key"));
    let volumes = &rendered.pod("speaker")["spec"]["volumes"];
    assert_eq!(volumes[1]["secret"]["secretName"], "metallb-memberlist");
    assert_eq!(rendered.container("speaker")["volumeMounts"][1]["mountPath"], "/etc/ml_secret_key");
    assert!(rendered.arguments("controller").contains(&"--ml-secret-name=metallb-memberlist"));
}

#[test]
fn a_copy_of_metallbs_values_gives_the_defaults() {
    let Some(helm) = helm() else { return };
    let values = format!("{}/values.yaml", ferrolb_lab::apiserver::metallb_chart().unwrap());
    let chart = repository("charts/ferrolb");
    let render = |more: &[&str]| helm.run(&[&["template", "ferrolb", chart.to_str().unwrap()], more].concat()).unwrap();
    let copy = ["--values", &values, "--set=controller.image.repository=,speaker.image.repository="];
    assert_eq!(render(&copy), render(&[]));

    let edited =
        render(&[&copy[..], &["--set=speaker.gratuitousARPInterval=0,speaker.priorityClassName=own"]].concat());
    assert!(edited.contains("--gratuitous-arp-interval=0") && edited.contains("priorityClassName: own"));
}

#[test]
fn speakers_that_keep_no_connections_have_net_raw_alone() {
    let Some(helm) = helm() else { return };
    let rendered = helm.template(&[], &["speaker.keepConnections=false"]).unwrap();
    let speaker = rendered.container("speaker");
    assert_eq!(speaker["securityContext"]["capabilities"]["add"], json!(["NET_RAW"]));
    let turned_off = json!({ "name": "FERROLB_KEEP_CONNECTIONS", "value": "false" });
    assert!(speaker["env"].as_array().unwrap().contains(&turned_off));
}

#[test]
fn ping_the_return_path_and_avoided_endpoints_grant_net_admin() {
    let Some(helm) = helm() else { return };
    for value in ["speaker.ping=true", "nodeFailure.avoidEndpoints=external", "returnPath.enabled=true"] {
        let rendered = helm.template(&[], &["speaker.keepConnections=false", value]).unwrap();
        assert_eq!(
            rendered.container("speaker")["securityContext"]["capabilities"]["add"],
            json!(["NET_RAW", "NET_ADMIN"])
        );
    }
}

#[test]
fn a_wrong_return_path_is_refused() {
    for helm in [helm(), helm4()].into_iter().flatten() {
        let render = |value| helm.template(&[], &["returnPath.enabled=true", &format!("returnPath.{value}")]).err();
        for value in ["gateways={192.0.2.1,FD00::1,fe80::1%eth1}", "mask=0xF0000000", "mask=240"] {
            assert_eq!(render(value), None);
        }
        for value in ["gateways={fe80::1}", "gateways={10.0.0.256}", "gateways={10.0.0.1/8}", "mask=0xf000", "mask=255"]
        {
            assert!(render(value).unwrap().contains(" must "), "{value}");
        }
    }
}

#[test]
fn host_paths_and_the_right_to_a_nodes_status_come_only_with_the_pod_network() {
    let Some(helm) = helm() else { return };
    let chart = repository("charts/ferrolb");
    let render = |version: &str, routes: bool, pods: bool| {
        let set = format!("routeDistribution.enabled={routes},routeDistribution.podNetwork.enabled={pods}");
        helm.run(&["template", chart.to_str().unwrap(), "--kube-version", version, "--set", &set])
    };

    for is_enabled in [false, true] {
        let printed = render("1.30.0", true, is_enabled).unwrap();
        for text in ["hostPath", "type: spc_t", "nodes/status", "ValidatingAdmissionPolicyBinding"] {
            assert_eq!(printed.contains(text), is_enabled, "{text}");
        }
    }
    assert!(render("1.29.0", true, true).unwrap_err().contains("needs Kubernetes 1.30"));
    assert!(render("1.30.0", false, true).unwrap_err().contains("needs routeDistribution.enabled"));
}

#[test]
fn pods_may_do_what_they_need_and_no_more() {
    let Some(helm) = helm() else { return };
    for files in GOOD {
        let rendered = helm.template(files, &[]).unwrap();
        let speaker = &rendered.pod("speaker")["spec"];
        assert_eq!(speaker["hostNetwork"], true);
        assert_eq!(speaker["securityContext"]["seccompProfile"]["type"], "RuntimeDefault", "{files:?}");
        let all = ["NET_RAW", "SYS_NICE", "NET_ADMIN", "NET_BIND_SERVICE"];
        let capabilities = if files.contains(&"everything") { &all[..] } else { &["NET_RAW", "NET_ADMIN"] };
        let expected = json!({
            "runAsUser": 0, "runAsGroup": 0, "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"], "add": capabilities },
        });
        assert_eq!(rendered.container("speaker")["securityContext"], expected);
        let controller = &rendered.pod("controller")["spec"];
        assert!(controller.get("hostNetwork").is_none());
        let context = &controller["securityContext"];
        assert_eq!((&context["runAsNonRoot"], &context["runAsUser"]), (&json!(true), &json!(65534)), "{files:?}");
        assert_eq!(context["seccompProfile"]["type"], "RuntimeDefault", "{files:?}");
        let expected = json!({
            "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] },
        });
        assert_eq!(rendered.container("controller")["securityContext"], expected);
        for component in ["controller", "speaker"] {
            let volumes = rendered.pod(component)["spec"]["volumes"].as_array().cloned().unwrap_or_default();
            assert!(volumes.iter().all(|volume| volume.get("hostPath").is_none()), "{component}");
        }
    }
}

#[test]
fn tools_find_pods_containers_and_ports_by_the_names_they_look_for() {
    let Some(helm) = helm() else { return };
    for (release, namespace, name) in
        [("ferrolb", "ferrolb-system", "ferrolb"), ("metallb", "metallb-system", "metallb-ferrolb")]
    {
        let rendered = helm.template_as(release, namespace, &[], &[]).unwrap();
        for (component, kind) in [("controller", "Deployment"), ("speaker", "DaemonSet")] {
            let workload = rendered.one(kind, &format!("{name}-{component}"));
            let labels = &rendered.pod(component)["metadata"]["labels"];
            assert_eq!(labels["app.kubernetes.io/component"], component);
            assert_eq!(workload["spec"]["selector"]["matchLabels"], *labels, "nothing else in the selector");
            let ports = rendered.container(component)["ports"].as_array().unwrap();
            let metrics = ports.iter().find(|port| port["name"] == "metricshttps").unwrap();
            assert_eq!(metrics["containerPort"], 9120);
        }
        for object in &rendered.0 {
            let metadata = &object["metadata"];
            let cluster_wide = ["ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition"];
            let kind = object["kind"].as_str().unwrap();
            let wide = cluster_wide.contains(&kind) || kind == "ValidatingWebhookConfiguration";
            assert_eq!(metadata.get("namespace").is_none(), wide, "{kind} {}", metadata["name"]);
            assert_eq!(metadata["labels"]["app.kubernetes.io/instance"], release, "{kind} {}", metadata["name"]);
        }
    }
}

#[test]
fn a_speaker_is_gone_in_seconds_and_stays_off_nodes_with_unknown_taints() {
    let Some(helm) = helm() else { return };
    let rendered = helm.defaults();
    let spec = &rendered.pod("speaker")["spec"];
    assert_eq!(spec["terminationGracePeriodSeconds"], 5);
    let tolerations = spec["tolerations"].as_array().unwrap();
    let keys: Vec<&str> = tolerations.iter().map(|toleration| toleration["key"].as_str().unwrap()).collect();
    assert_eq!(keys, ["node-role.kubernetes.io/master", "node-role.kubernetes.io/control-plane"]);
    let bare = helm.template(&[], &["speaker.tolerateMaster=false"]).unwrap();
    assert!(bare.pod("speaker")["spec"].get("tolerations").is_none());
}

#[test]
fn speakers_that_distribute_routes_tolerate_every_taint_whatever_the_values_say() {
    let Some(helm) = helm() else { return };
    for set in ["speaker.tolerateMaster=true", "speaker.tolerations[0].key=dedicated", "speaker.tolerateMaster=false"] {
        let rendered = helm.template(&[], &["routeDistribution.enabled=true", set]).unwrap();
        assert_eq!(rendered.pod("speaker")["spec"]["tolerations"], json!([{ "operator": "Exists" }]), "{set}");
    }
}

#[test]
fn speakers_that_distribute_routes_start_without_their_secrets_and_know_that_of_the_key() {
    let Some(helm) = helm() else { return };
    for (set, expected) in [
        ("routeDistribution.enabled=true", Some("ferrolb-gossip")),
        ("routeDistribution.compat=calico", Some("ferrolb-gossip")),
        ("speaker.gossip.existingSecret=own", Some("own")),
        ("speaker.secretName=memberlist", Some("memberlist")),
        ("speaker.extraArgs[0]=--gossip-key-file=/injected/key", None),
        ("routeDistribution.enabled=false", None),
    ] {
        let sets = ["routeDistribution.enabled=true,tls.speakerMetricsTLSSecret=metrics", set];
        let rendered = helm.template(&[], &sets).unwrap();
        let variables = rendered.container("speaker")["env"].as_array().unwrap();
        let secret = variables.iter().find(|variable| variable["name"] == "FERROLB_GOSSIP_SECRET");
        assert_eq!(secret.map(|variable| variable["value"].as_str().unwrap()), expected, "{set}");

        let volumes = rendered.pod("speaker")["spec"]["volumes"].as_array().unwrap();
        let secrets = volumes.iter().filter_map(|volume| volume.get("secret"));
        let optional: Vec<bool> = secrets.map(|secret| secret["optional"] == true).collect();
        assert_eq!(optional, [!set.ends_with("=false"); 2], "{set}");
    }
}

#[test]
fn one_of_several_controllers_is_left_when_a_node_is_drained() {
    let Some(helm) = helm() else { return };
    let rendered = helm.defaults();
    assert_eq!(rendered.one("Deployment", "ferrolb-controller")["spec"]["replicas"], 2);
    let spread = &rendered.pod("controller")["spec"]["topologySpreadConstraints"][0];
    assert_eq!(spread["topologyKey"], "kubernetes.io/hostname");
    // Without a cluster to ask, the two taints of control plane nodes come first.
    let tolerations = &rendered.pod("controller")["spec"]["tolerations"];
    assert_eq!(tolerations[1]["key"], "node-role.kubernetes.io/control-plane");
    assert_eq!(tolerations[2]["tolerationSeconds"], 15);
    let zones = helm.template(&["everything"], &[]).unwrap();
    let spread = &zones.pod("controller")["spec"]["topologySpreadConstraints"];
    assert_eq!(spread.as_array().unwrap().len(), 1, "the user's own replace ours");
    assert_eq!(spread[0]["topologyKey"], "topology.kubernetes.io/zone");
    let selector = &zones.one("Deployment", "lb-controller")["spec"]["selector"];
    assert_eq!(spread[0]["labelSelector"], *selector, "which pods are meant need not be said");
    let budgets = |sets: &[&str]| helm.template(&[], sets).unwrap().all("PodDisruptionBudget").len();
    assert_eq!(budgets(&["controller.podDisruptionBudget.enabled=true"]), 1);
    assert_eq!(budgets(&[]), 0, "it would keep the only node for controllers from being drained");
    assert_eq!(budgets(&["controller.podDisruptionBudget.enabled=true,controller.replicas=1"]), 0, "and any node");
}

#[test]
fn optional_objects_are_absent_by_default() {
    let Some(helm) = helm() else { return };
    let rendered = helm.defaults();
    let controller = rendered.container("controller");
    assert!(controller.get("volumeMounts").is_none(), "it keeps nothing");
    let volumes = rendered.pod("speaker")["spec"]["volumes"].as_array().unwrap();
    let names: Vec<&str> = volumes.iter().map(|volume| volume["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["run", "gossip-keys"]);
    for component in ["controller", "speaker"] {
        assert!(rendered.arguments(component).iter().all(|argument| !argument.contains("/etc/metrics")));
    }
    for kind in ["NetworkPolicy", "PrometheusRule", "ServiceMonitor", "PodMonitor", "ConfigMap"] {
        assert!(rendered.all(kind).is_empty(), "{kind}");
    }
    nothing_is_null(&rendered);
}

/// No object has a key without a value: a value that is missing would be printed so.
fn nothing_is_null(rendered: &Rendered) {
    for object in rendered.0.iter().filter(|object| object["kind"] != "CustomResourceDefinition") {
        let text = object.to_string();
        assert!(!text.contains("<no value>") && !text.contains(":null"), "{text}");
    }
}

#[test]
fn keys_that_are_left_without_a_value_are_as_if_they_were_not_there() {
    let Some(helm) = helm() else { return };
    let rendered = helm.template(&["nulls"], &[]).unwrap();
    nothing_is_null(&rendered);
    assert_eq!(rendered.arguments("speaker"), helm.defaults().arguments("speaker"));
    assert_eq!(rendered.container("controller")["image"], concat!("ferrolb:", env!("CARGO_PKG_VERSION")));
    let error = helm.template(&[], &["speaker.memberlist=null"]).unwrap_err();
    assert!(error.contains("at '/speaker': missing property 'memberlist'"), "{error}");
}

#[test]
fn on_openshift_the_cluster_chooses_the_controllers_user_and_lets_speakers_in() {
    let Some(helm) = helm() else { return };
    let rendered = helm.template(&[], &["openshift.enabled=true"]).unwrap();
    let context = &rendered.pod("controller")["spec"]["securityContext"];
    assert_eq!(*context, serde_json::json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } }));
    let rule = &rendered.one("Role", "ferrolb-speaker-scc")["rules"][0];
    assert_eq!((&rule["resourceNames"][0], &rule["verbs"][0]), (&"privileged".into(), &"use".into()));
    let subject = &rendered.one("RoleBinding", "ferrolb-speaker-scc")["subjects"][0];
    assert_eq!(subject["name"], rendered.pod("speaker")["spec"]["serviceAccountName"]);
}

#[test]
fn what_is_switched_off_is_not_there() {
    let Some(helm) = helm() else { return };
    let rendered = helm.template(&[], &["speaker.enabled=false", "crds.enabled=false", "rbac.create=false"]).unwrap();
    let mut kinds: Vec<&str> = rendered.0.iter().map(|object| object["kind"].as_str().unwrap()).collect();
    kinds.sort_unstable();
    let expected = ["Deployment", "Service", "ServiceAccount", "ValidatingWebhookConfiguration"];
    assert_eq!(kinds, expected);
    let rendered = helm.template(&[], &["speaker.bgp.serviceStatuses=false"]).unwrap();
    assert!(rendered.arguments("speaker").contains(&"--service-bgp-statuses=false"));
    let rendered = helm.template(&[], &["controller.enabled=false"]).unwrap();
    assert!(rendered.all("Deployment").is_empty() && rendered.all("ValidatingWebhookConfiguration").is_empty());
    let off = ["controller.webhookMode=disabled", "prometheus.metricsPort=0", "controller.livenessProbe.enabled=false"];
    let rendered = helm.template(&[], &off).unwrap();
    assert!(rendered.all("ValidatingWebhookConfiguration").is_empty() && rendered.all("Service").is_empty());
    let container = rendered.container("controller");
    assert!(container.get("livenessProbe").is_none() && container.get("readinessProbe").is_some());
    assert!(rendered.arguments("controller").contains(&"--port=0"));
    let ports = container["ports"].as_array().unwrap();
    assert_eq!(ports.iter().map(|port| port["name"].as_str().unwrap()).collect::<Vec<_>>(), ["probes"]);
}

#[test]
fn helm_finds_nothing_to_complain_of() {
    let Some(helm) = helm() else { return };
    let chart = repository("charts/ferrolb");
    for files in GOOD {
        let files: Vec<_> = files.iter().map(|name| values_file(name)).collect();
        let mut arguments = vec!["lint", "--strict", chart.to_str().unwrap()];
        arguments.extend(files.iter().flat_map(|file| ["--values", file.to_str().unwrap()]));
        helm.run(&arguments).unwrap_or_else(|error| panic!("{files:?}: {error}"));
    }
}
