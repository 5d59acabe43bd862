//! The directory source as scripts and people rely on it.

#![expect(clippy::unwrap_used, clippy::panic, reason = "a helper of tests may fail the test")]

mod following;
mod pasted;

use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::ObjectRef;
use ferrolb_source::Component;
use ferrolb_source::{Cluster, Event, EventType, ObjectKey, Version, Writer, directory, open_directory};
use proptest::prelude::*;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

const POOL: &str = "apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\n\
                    metadata: {name: default, namespace: lb}\nspec: {addresses: [10.10.52.0/24]}\n";
const WEB: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: web}\n\
                   spec: {type: LoadBalancer, clusterIP: 10.96.0.10, ports: [{port: 80}]}\n";

fn directory(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        write(folder.path(), name, text);
    }
    folder
}

fn write(folder: &Path, name: &str, text: &str) {
    let path = folder.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn load(folder: &TempDir) -> Cluster {
    directory::load(folder.path(), None).unwrap()
}

fn problem_texts(cluster: &Cluster) -> Vec<String> {
    cluster.problems.iter().map(ToString::to_string).collect()
}

fn assigned(ips: &[std::net::IpAddr], pool: Option<&str>) -> ferrolb_source::ServiceStatus {
    ferrolb_source::ServiceStatus { ips: ips.into(), pool: pool.map(Into::into), ..Default::default() }
}

fn web() -> ObjectKey {
    ObjectKey::new("default", "web")
}

#[test]
fn route_distribution_is_read_from_values_whose_pools_cannot_be() {
    let values = "routeDistribution: {enabled: true}\nconfigInline: {address-pools: [{name: a, protocoll: layer2}]}\n";
    let cluster = load(&directory(&[("values.yaml", values)]));
    assert_eq!(cluster.resources.route_distribution.len(), 1);
    assert!(!cluster.is_complete_for_allocation());
}

#[test]
fn manifests_lists_and_values_are_read_and_the_rest_is_named() {
    let list = format!(
        "apiVersion: v1\nkind: List\nitems:\n- {{apiVersion: v1, kind: Node, metadata: {{name: n1, labels: {{zone: a}}}}, \
         status: {{addresses: [{{type: InternalIP, address: 192.0.2.1}}]}}}}\n---\n{WEB}"
    );
    let folder = directory(&[
        ("a.yaml", &list),
        ("deep/values.yml", "configInline: {address-pools: [{name: old, protocol: layer2, addresses: [10.0.0.0/24]}]}"),
        (
            "pool.json",
            r#"{"apiVersion":"metallb.io/v1beta1","kind":"IPAddressPool","metadata":{"name":"p"},"spec":{"addresses":["10.1.0.0/24"]}}"#,
        ),
        ("deploy.yaml", "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: d}\n---\nfoo: bar\n---\ny: no\n"),
        ("notes.txt", "not yaml: ["),
        (".hidden.yaml", "not yaml: ["),
    ]);
    let cluster = load(&folder);
    assert_eq!(problem_texts(&cluster), Vec::<String>::new());
    assert_eq!(cluster.nodes.keys().collect::<Vec<_>>(), ["n1"]);
    assert!(cluster.services.contains_key(&web()));
    let mut pools: Vec<&str> = cluster.resources.pools.iter().map(|pool| pool.name.as_str()).collect();
    pools.sort_unstable();
    assert_eq!(pools, ["old", "p"]);
    assert_eq!(cluster.skipped.len(), 3, "{:?}", cluster.skipped);
    assert_eq!(cluster.namespace, "ferrolb-system");
}

#[test]
fn what_is_wrong_names_place_and_field() {
    for (text, expected) in [
        ("a: [", "File bad.yaml: is not valid YAML"),
        ("a: 1\na: 2", "File bad.yaml: is not valid YAML"),
        (
            "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {ports: [{port: http}]}",
            "spec.ports[0].port = http",
        ),
        ("apiVersion: v1\nkind: Service\nmetadata: {name: ../web}", "metadata.name = ../web: must be a DNS name"),
        (
            "apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\nmetadata: {name: p}\nspec: {adresses: []}",
            "missing field `addresses`",
        ),
        (
            "apiVersion: metallb.io/v1beta1\nkind: IPAddressPool\nmetadata: {name: p}\nspec: {addresses: [], autoAsign: no}",
            "spec.autoAsign: unknown field",
        ),
        ("configInline: {}\nspeakers: {}", "unknown key \"speakers\""),
    ] {
        let cluster = load(&directory(&[("bad.yaml", text)]));
        let found = problem_texts(&cluster);
        assert!(found.iter().any(|sentence| sentence.contains(expected)), "{text}: {found:?}");
    }
}

#[test]
fn objects_that_are_not_for_us_are_skipped_whatever_their_names() {
    let cluster = load(&directory(&[
        ("kustomization.yaml", "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\nresources: [a.yaml]"),
        ("role.yaml", "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: 'lb:controller'}"),
        ("Chart.yaml", "apiVersion: v2\nname: chart"),
        ("job.yaml", "apiVersion: batch/v1\nkind: Job\nmetadata: {generateName: x-}"),
        ("empty.yaml", "apiVersion: v1\nkind: List\nitems: []"),
    ]));
    assert_eq!(problem_texts(&cluster), Vec::<String>::new());
    assert_eq!(cluster.skipped.len(), 4);
}

/// A manifest that resembles configuration counts as unknown, with a hint at the right form, so that no address is taken away.
#[test]
fn configuration_in_any_form_is_read_or_refused_and_never_left_out() {
    let object = |version: &str, kind: &str, spec: &str| {
        format!("apiVersion: {version}\nkind: {kind}\nmetadata: {{name: a, namespace: lb}}\nspec: {spec}\n")
    };
    let of_old = "{protocol: layer2, addresses: [10.0.0.0/24]}";
    let legacy = "address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24]}]";
    let map = |name: &str| {
        format!(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, namespace: lb}}\ndata: {{config: '{legacy}'}}\n"
        )
    };
    for text in [
        object("metallb.io/v1beta1", "AddressPool", of_old),
        object("metallb.io/v1alpha1", "AddressPool", of_old),
        map("config"),
        map("metallb"),
        map("metallb").replace("'address", "'  address"),
        map("metallb").replace(legacy, &format!("{{ \"peers\": [], {legacy} }}")),
        legacy.to_owned(),
        format!("configInline: {{{legacy}}}"),
    ] {
        let cluster = load(&directory(&[("a.yaml", &text)]));
        assert_eq!((problem_texts(&cluster), cluster.resources.pools.len()), (Vec::new(), 1), "{text}");
        assert_eq!((cluster.resources.l2_advertisements.len(), cluster.skipped.len()), (1, 0), "{text}");
    }
    for (text, instead) in [
        (object("metallb.io/v1beta3", "IPAddressPool", "{}"), "IPAddressPool lb/a: apiVersion = metallb.io/v1beta3"),
        (
            object("metallb.io/v1beta1", "ipaddresspool", "{}"),
            "write apiVersion: metallb.io/v1beta1 and kind: IPAddressPool",
        ),
        (object("metallb.universe.tf/v1beta1", "IPAddressPool", "{}"), "write apiVersion: metallb.io/v1beta1"),
        (object("metalb.io/v1beta1", "IPAddressPool", "{}"), "write apiVersion: metallb.io/v1beta1"),
        (format!("{legacy}\npears: []"), "unknown key \"pears\""),
        (legacy.replace("address-", "adress-"), "did you mean address-pools?"),
        (object("metallb.io/v1beta1", "Pool", "{}"), "does not know this kind, only IPAddressPool"),
        (
            "kind: IPAddressPool\nmetadata: {name: a}\nspec: {addresses: []}".to_owned(),
            "write apiVersion: metallb.io/v1beta1",
        ),
        (object("v1beta1", "service", "{}"), "write apiVersion: v1 and kind: Service"),
    ] {
        let cluster = load(&directory(&[("a.yaml", &text)]));
        assert!(
            problem_texts(&cluster).iter().any(|sentence| sentence.contains(instead)),
            "{:?}",
            problem_texts(&cluster)
        );
        assert!(!cluster.is_complete_for_allocation(), "{text}");
    }
    let operator = load(&directory(&[("a.yaml", &object("metallb.io/v1beta1", "MetalLB", "{}"))]));
    assert_eq!((problem_texts(&operator).len(), operator.skipped.len()), (0, 1), "it says nothing of addresses");
}

#[test]
fn leftovers_of_metallb_do_not_determine_the_namespace() {
    let left = POOL.replace("IPAddressPool", "AddressPool").replace("lb}", "metallb-system}");
    let cluster = load(&directory(&[("new.yaml", POOL), ("old.yaml", &left.replace("{addr", "{protocol: bgp, addr"))]));
    assert_eq!((problem_texts(&cluster), cluster.namespace.as_str()), (Vec::new(), "lb"));
    assert!(cluster.skipped[0].reason.contains("read from namespace lb"), "{:?}", cluster.skipped);
}

#[test]
fn an_older_pool_in_another_namespace_is_refused_unless_newer_pools_have_its_addresses() {
    let pool = "apiVersion: metallb.io/v1beta1\nkind: AddressPool\nmetadata: {name: old, namespace: old}\n\
                spec: {protocol: layer2, addresses: [10.10.52.0/23]}\n";
    let map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: old, namespace: old}\n\
               data: {config: 'address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24]}]'}\n";
    for older in [pool, map] {
        let folder = directory(&[("new.yaml", POOL), ("old.yaml", older)]);
        let found = problem_texts(&load(&folder)).concat();
        assert!(found.contains("old/old: metadata.namespace = old: has addresses that no pool"), "{found}");
        assert_eq!(directory::load(folder.path(), Some("lb")).unwrap().problems, []);
    }
}

#[test]
fn missing_or_invalid_names_are_reported_with_their_position() {
    for (metadata, expected) in [
        ("{}", "metadata.name: is missing (in x.yaml)"),
        ("{name: 123}", "metadata.name = 123: must be a DNS name"),
        ("{name: a, namespace: A_B}", "metadata.namespace = A_B: must be a DNS name"),
    ] {
        let cluster = load(&directory(&[("x.yaml", &format!("apiVersion: v1\nkind: Service\nmetadata: {metadata}"))]));
        assert!(problem_texts(&cluster)[0].contains(expected), "{:?}", problem_texts(&cluster));
    }
}

#[test]
fn odd_files_are_read_as_their_owners_mean_them() {
    let folder = directory(&[("bom.yaml", &format!("\u{feff}{WEB}")), ("crlf.yaml", &POOL.replace('\n', "\r\n"))]);
    std::os::unix::fs::symlink(".", folder.path().join("loop")).unwrap();
    let cluster = load(&folder);
    assert_eq!(problem_texts(&cluster), Vec::<String>::new());
    assert!(cluster.services.contains_key(&web()) && cluster.resources.pools.len() == 1);
}

#[test]
fn the_same_object_twice_names_both_places() {
    let cluster = load(&directory(&[("a.yaml", WEB), ("b.yaml", WEB)]));
    assert_eq!(
        problem_texts(&cluster),
        ["Service default/web: metadata.name = web: is defined in a.yaml and again in b.yaml; remove one of the two"]
    );
}

#[test]
fn configuration_of_several_namespaces_needs_a_choice() {
    let other = POOL.replace("name: default, namespace: lb", "name: other, namespace: lb2");
    let folder = directory(&[("a.yaml", POOL), ("b.yaml", &other)]);
    assert!(problem_texts(&load(&folder))[0].contains("several namespaces (lb, lb2)"));
    let chosen = directory::load(folder.path(), Some("lb2")).unwrap();
    assert!(chosen.problems.is_empty());
    assert_eq!(chosen.resources.pools.len(), 1);
    assert!(chosen.skipped[0].reason.contains("read from namespace lb2"));
}

#[tokio::test]
async fn a_written_status_wins_over_the_manifest_and_survives() {
    let with_status = format!("{WEB}status: {{loadBalancer: {{ingress: [{{ip: 10.10.52.9}}]}}}}\n");
    let folder = directory(&[("web.yaml", &with_status), ("pool.yaml", POOL)]);
    assert_eq!(*load(&folder).services[&web()].ingress, ["10.10.52.9".parse::<std::net::IpAddr>().unwrap()]);

    let writer = Writer::directory(folder.path());
    writer
        .service_status(&web(), &Version::default(), &assigned(&["10.10.52.0".parse().unwrap()], Some("default")))
        .await
        .unwrap();
    let service = Arc::clone(&load(&folder).services[&web()]);
    assert_eq!(*service.ingress, ["10.10.52.0".parse::<std::net::IpAddr>().unwrap()]);
    assert_eq!(service.annotations.get("metallb.io/ip-allocated-from-pool"), Some("default"));

    writer.service_status(&web(), &Version::default(), &assigned(&[], None)).await.unwrap();
    assert!(load(&folder).services[&web()].ingress.is_empty());

    writer.retain_services(Duration::ZERO, &|_| false).unwrap();
    assert!(!folder.path().join("status/services/default/web.yaml").exists());
}

#[tokio::test]
async fn status_files_are_as_the_contract_says() {
    let folder = directory(&[]);
    let writer = Writer::directory(folder.path());
    writer
        .service_status(&web(), &Version::default(), &assigned(&["10.10.52.0".parse().unwrap()], Some("default")))
        .await
        .unwrap();
    let text = fs::read_to_string(folder.path().join("status/services/default/web.yaml")).unwrap();
    let value: serde_json::Value = serde_yaml::from_str(&text).unwrap();
    assert_eq!(
        value,
        serde_json::json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "web", "namespace": "default",
                         "annotations": {"metallb.io/ip-allocated-from-pool": "default"}},
            "status": {"loadBalancer": {"ingress": [{"ip": "10.10.52.0"}]}}
        })
    );
    let counters = IPAddressPoolStatus { assigned_ipv4: 1, available_ipv4: 255, ..Default::default() };
    writer.pool_status(&ObjectKey::new("lb", "default"), counters).await.unwrap();
    let text = fs::read_to_string(folder.path().join("status/ipaddresspools/lb/default.yaml")).unwrap();
    let value: serde_json::Value = serde_yaml::from_str(&text).unwrap();
    assert_eq!(value["status"]["availableIPv4"], 255);

    let object = ObjectRef::new("Service", "default", "web");
    let event = Event {
        event_type: EventType::Normal,
        reason: ferrolb_api::EventReason::IpAllocated,
        message: "Assigned IP [\"10.10.52.0\"]".into(),
        object,
        source: "test",
        details: None,
    };
    writer.event(&event).unwrap();
    writer.event(&Event { message: "eth\u{1b}[2J\n".to_owned(), ..event }).unwrap();
    let lines = fs::read_to_string(folder.path().join("status/events.jsonl")).unwrap();
    assert_eq!(lines.lines().count(), 2);
    assert!(lines.contains(r"eth\\u{1b}[2J\\n"), "control characters become text: {lines}");
    let line: serde_json::Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!((&line["type"], &line["reason"]), (&"Normal".into(), &"IPAllocated".into()));
    assert_eq!(line["object"], serde_json::json!({"kind": "Service", "namespace": "default", "name": "web"}));
}

#[test]
fn two_controllers_never_work_on_one_directory() {
    let folder = directory(&[]);
    let first = Writer::directory(folder.path());
    first.become_controller().unwrap();
    let error = Writer::directory(folder.path()).become_controller().unwrap_err();
    let source = std::error::Error::source(&error).unwrap().to_string();
    assert!(source.contains("another controller works on this directory"), "{source}");
    drop(first);
    Writer::directory(folder.path()).become_controller().unwrap();
}

fn manifest_like() -> impl Strategy<Value = String> {
    let line = prop_oneof![
        Just("apiVersion: v1".to_owned()),
        Just("apiVersion: metallb.io/v1beta1".to_owned()),
        Just("apiVersion: discovery.k8s.io/v1".to_owned()),
        "kind: (Service|IPAddressPool|L2Advertisement|EndpointSlice|Node|List|ConfigMap|[A-Z]{0,5})",
        "(metadata|spec|status|items|data|configInline|  address-pools|  loadBalancer): ?(\\{|\\[|~|[a-z]{0,3})",
        "  {0,4}(- )?(name|namespace|addresses|ports|ingress|type): ?[ -~]{0,12}",
        Just("---".to_owned()),
        "\\PC{0,20}",
    ];
    prop::collection::vec(line, 0..14).prop_map(|lines| lines.join("\n"))
}

proptest! {
    #[test]
    fn arbitrary_files_never_panic(text in manifest_like(), bytes in prop::collection::vec(any::<u8>(), 0..40)) {
        let folder = directory(&[("a.yaml", &text)]);
        fs::write(folder.path().join("b.json"), bytes).unwrap();
        let _cluster = load(&folder);
    }
}

const PEER: &str = "apiVersion: metallb.io/v1beta2\nkind: BGPPeer\nmetadata: {name: router, namespace: lb}\n\
                    spec: {myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.1, passwordSecret: {name: session}}\n";
const SESSION: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: session, namespace: lb}\n\
                       type: kubernetes.io/basic-auth\nstringData: {password: hunter2}\n";

#[test]
fn every_kind_of_configuration_is_read_and_kinds_of_status_are_not() {
    let object = |kind: &str, name: &str, spec: &str| {
        format!(
            "---\napiVersion: metallb.io/v1beta1\nkind: {kind}\nmetadata: {{name: {name}, namespace: lb}}\nspec: {spec}\n"
        )
    };
    let all = POOL.to_owned()
        + "---\n"
        + PEER
        + "---\n"
        + SESSION
        + &object("BGPPeer", "old", "{myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.2}")
        + &object("L2Advertisement", "l2", "{}")
        + &object("BGPAdvertisement", "bgp", "{communities: [backup]}")
        + &object("Community", "names", "{communities: [{name: backup, value: '64512:1'}]}")
        + &object("BFDProfile", "fast", "{}")
        + &object("ServiceL2Status", "s", "{}")
        + &object("ServiceBGPStatus", "s", "{}")
        + "---\napiVersion: metallb.io/v1beta1\nkind: ConfigurationState\nmetadata: {name: controller, namespace: lb}\n"
        + "---\napiVersion: ferrolb.io/v1alpha1\nkind: BGPSessionStatus\nmetadata: {name: n1.router, namespace: lb}\n"
        + "---\napiVersion: v1\nkind: Node\nmetadata: {name: n1, labels: {rack: a}}\n";
    let cluster = load(&directory(&[("all.yaml", &all), ("again/all.yaml", &object("ServiceL2Status", "s", "{}"))]));
    assert_eq!((problem_texts(&cluster), cluster.skipped.len()), (Vec::new(), 0), "{:?}", cluster.skipped);
    let resources = &cluster.resources;
    assert_eq!(
        (resources.pools.len(), resources.l2_advertisements.len(), resources.bgp_advertisements.len()),
        (1, 1, 1)
    );
    assert_eq!((resources.bgp_peers.len(), resources.communities.len(), resources.bfd_profiles.len()), (2, 1, 1));
    assert!(resources.secrets["session"].has_password);
    assert_eq!(resources.nodes["n1"].get("rack"), Some("a"));
    let parsed = ferrolb_config::parse(resources);
    assert_eq!(parsed.problems, []);
    assert!(!format!("{cluster:?}").contains("hunter2"), "a password never shows");
}

#[test]
fn secrets_count_in_the_namespace_of_the_configuration_only_and_do_not_choose_it() {
    let elsewhere = SESSION.replace("namespace: lb", "namespace: shop");
    let cluster = load(&directory(&[("peer.yaml", PEER), ("secret.yaml", &elsewhere)]));
    assert_eq!((problem_texts(&cluster), cluster.namespace.as_str()), (Vec::new(), "lb"));
    assert!(cluster.resources.secrets.is_empty());
    let problems = ferrolb_config::parse(&cluster.resources).problems;
    assert_eq!(problems[0].field, "spec.passwordSecret.name");
    assert!(load(&directory(&[("secret.yaml", SESSION)])).resources.secrets.is_empty(), "nothing names that namespace");
}

#[test]
fn all_problems_of_one_object_are_reported() {
    let wrong = PEER.replace("myASN: 64512, ", "holdtime: 3s, multiHop: true, myASN: 1, ");
    let cluster = load(&directory(&[("peer.yaml", &wrong)]));
    let all: Vec<String> =
        cluster.problems.iter().chain(&cluster.resources.problems).map(|problem| problem.field.clone()).collect();
    assert_eq!(all, ["spec.holdtime", "spec.multiHop"]);
    assert!(cluster.is_complete_for_allocation(), "peers are the speakers' matter");
}
