//! The configuration through edits, losses and the removal of MetalLB.

use super::{Fixture, NAMESPACE, changed, custom, definition, object, pool, with_spec};
use crate::ask::{ask, may_create, path};
use crate::common::{apply, printed};
use crate::polling::eventually;
use ferrolb_lab::apiserver::{self};
use serde_json::{Value, json};
use std::path::PathBuf;
use tempfile::TempDir;

#[tokio::test]
async fn edits_during_a_migration_are_named_and_bar_the_way_back_only_if_metallb_rejects_them() {
    let Some(fixture) = Fixture::empty(apiserver::helm().unwrap()).await else { return };
    let chart = apiserver::metallb_chart().unwrap();
    fixture.helm(&["install", "metallb", &chart, "--create-namespace", "--set=frrk8s.enabled=false"]).await.unwrap();
    fixture.kubectl(&["delete", "validatingwebhookconfigurations", "--all"]).await;
    let mut peer =
        custom("BGPPeer", "router", json!({ "myASN": 64512, "peerASN": 64513, "peerAddress": "203.0.113.1" }));
    eventually("no webhook is called", async || may_create(&fixture.client, &peer).await.object()).await;
    printed(&apply(&fixture.cluster, &peer.to_string()).await);
    fixture.migrated(&["--apply"]).await;

    peer["spec"]["dualStackAddressFamily"] = json!(true);
    printed(&apply(&fixture.cluster, &peer.to_string()).await);
    let (code, plan, _) = fixture.migrate(&["--rollback", "--apply"]).await;
    assert!(code == 2 && plan["problems"].to_string().contains("dualStackAddressFamily of BGPPeer router"), "{plan:#}");

    peer["spec"]["dualStackAddressFamily"] = json!(false);
    printed(&apply(&fixture.cluster, &peer.to_string()).await);
    let plan = fixture.migrated(&["--rollback", "--apply"]).await;
    assert!(plan["notes"].to_string().contains("BGPPeer router was changed"), "{plan:#}");
}

/// A pool, and a peer with a password in its resource and one with a password in a Secret.
fn configuration() -> Vec<Value> {
    let mut pool = pool();
    pool["metadata"]["labels"] = json!({ "team": "net" });
    let mut secret = object("v1", "Secret", "password");
    secret["type"] = "kubernetes.io/basic-auth".into();
    secret["data"] = json!({ "password": "c2VjcmV0" });
    let first = json!({ "myASN": 1, "peerASN": 2, "peerAddress": "203.0.113.1", "password": "inline" });
    let second =
        json!({ "myASN": 1, "peerASN": 2, "peerAddress": "203.0.113.2", "passwordSecret": { "name": "password" } });
    let advertisement = custom("L2Advertisement", "all", json!({}));
    vec![pool, advertisement, secret, custom("BGPPeer", "first", first), custom("BGPPeer", "second", second)]
}

/// MetalLB's release with [`configuration`].
async fn configured(helm: Option<PathBuf>) -> Option<Fixture> {
    let fixture = Fixture::empty(helm).await?;
    fixture.helm(&["install", "metallb", &apiserver::metallb_chart().unwrap(), "--create-namespace"]).await.unwrap();
    fixture.configure(&configuration()).await;
    Some(fixture)
}

#[tokio::test]
async fn a_backup_that_was_deleted_too_early_is_not_restored_from_its_successor() {
    let Some(fixture) = configured(apiserver::helm().unwrap()).await else { return };
    fixture.migrated(&["--apply"]).await;
    fixture
        .kubectl(&["delete", "secret", "--all-namespaces", "--field-selector=metadata.name=ferrolb-migration"])
        .await;
    fixture.migrated(&["--apply"]).await;

    let (code, plan, _) = fixture.migrate(&["--rollback", "--apply"]).await;
    assert!(code == 2 && plan["problems"].to_string().contains("made after the migration had begun"), "{plan:#}");
}

#[tokio::test]
async fn one_command_restores_the_newest_configuration_after_helm_has_deleted_the_crds() {
    let Some(fixture) = configured(apiserver::helm().unwrap()).await else { return };
    let retired = custom("IPAddressPool", "retired", json!({ "addresses": ["198.51.100.0/24"] }));
    fixture.configure(std::slice::from_ref(&retired)).await;
    fixture.replace_speakers().await;
    let shared = fixture.shared_objects().await;

    let mut objects = configuration();
    objects[0]["spec"]["addresses"] = json!(["192.0.2.10-192.0.2.99"]);
    fixture.configure(&objects).await;
    fixture.kubectl(&["delete", "ipaddresspool", "retired", "--namespace", NAMESPACE]).await;
    fixture.migrated(&["--apply"]).await;
    let before = fixture.written(&objects).await;

    fixture.helm(&["upgrade", "metallb", &apiserver::metallb_chart().unwrap()]).await.unwrap();
    fixture.helm(&["uninstall", "metallb"]).await.unwrap();
    fixture.await_deletion_of_definitions().await;

    let plan = fixture.migrated(&["--apply"]).await;
    assert!(plan["next"].as_str().unwrap().contains("--restore --apply"), "{plan:#}");
    let plan = fixture.plans(&["--restore"]).await;
    assert!(!plan.to_string().contains("inline"), "{plan:#}");
    fixture.migrated(&["--restore", "--apply"]).await;
    assert_eq!(fixture.written(&objects).await, before);
    assert_eq!(fixture.shared_objects().await, shared);
    assert!(!fixture.is_there(&retired).await, "the user has deleted it");
    assert_eq!(changed(&fixture.migrated(&["--restore"]).await), [""; 0]);

    // An object that exists is newer than the backup.
    objects[0]["spec"]["autoAssign"] = false.into();
    fixture.configure(&objects).await;
    fixture.migrated(&["--restore", "--apply"]).await;
    assert_eq!(fixture.get(&pool()).await["spec"]["autoAssign"], false);
    fixture.helm(&["upgrade", "ferrolb", concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/ferrolb")]).await.unwrap();
}

/// A real stall is rare, and needs an API server that is short of processor time. So a finalizer imitates it.
#[tokio::test]
async fn a_restore_awaits_a_crd_whose_deletion_goes_on_only_when_it_changes() {
    let Some(fixture) = configured(apiserver::helm().unwrap()).await else { return };
    fixture.migrated(&["--apply"]).await;
    let before = fixture.written(&configuration()).await;
    let pools = definition("ipaddresspools");
    let set_finalizers = async |finalizers: Value| {
        let patch = json!({ "metadata": { "finalizers": finalizers } });
        ask(&fixture.client, "PATCH", &path(&pools), &patch).await.object().unwrap();
    };
    set_finalizers(json!(["example.com/stall"])).await;
    let annotations = fixture.get(&pools).await["metadata"]["annotations"].take();
    fixture.kubectl(&["delete", "crd", "ipaddresspools.metallb.io", "--wait=false"]).await;

    let (code, plan, _) = fixture.migrate(&["--restore"]).await;
    assert!(code == 2 && plan["problems"].to_string().contains("is being deleted"), "{plan:#}");
    let finalizer = async {
        eventually("the CRD is changed", async || {
            let metadata = fixture.get(&pools).await["metadata"].take();
            let is_cleaned_up = metadata["finalizers"] == json!(["example.com/stall"]);
            if is_cleaned_up && metadata["annotations"] != annotations { Ok(()) } else { Err(metadata.to_string()) }
        })
        .await;
        set_finalizers(Value::Null).await;
    };
    tokio::join!(fixture.migrated(&["--restore", "--apply"]), finalizer);
    assert_eq!(fixture.written(&configuration()).await, before);
    assert_eq!(fixture.get(&pools).await["metadata"]["annotations"], annotations);
}

#[tokio::test]
async fn a_lost_resource_stops_every_step_that_would_change_the_backup() {
    let Some(fixture) = configured(apiserver::helm().unwrap()).await else { return };
    fixture.migrated(&["--apply"]).await;
    let before = fixture.written(&configuration()).await;
    fixture.kubectl(&["delete", "crd", "bgppeers.metallb.io"]).await;
    fixture.helm(&["upgrade", "metallb", &apiserver::metallb_chart().unwrap()]).await.unwrap();
    fixture.kubectl(&["wait", "--for=condition=Established", "crd/bgppeers.metallb.io"]).await;

    for arguments in [&["--apply"][..], &["--rollback", "--apply"]] {
        let (code, plan, _) = fixture.migrate(arguments).await;
        assert!(
            code == 2 && plan["problems"][0].as_str().unwrap().contains("BGPPeer metallb-system/first"),
            "{plan:#}"
        );
    }
    fixture.migrated(&["--restore", "--apply"]).await;
    assert_eq!(fixture.written(&configuration()).await, before);
    fixture.migrated(&["--rollback", "--apply"]).await;
    let secrets = fixture.cluster.kubectl(&["get", "secrets", "--all-namespaces"], "").await.unwrap();
    assert!(!printed(&secrets).contains("ferrolb-migration"));
}

#[tokio::test]
async fn the_removal_keeps_the_configuration_after_an_upgrade_of_metallb() {
    remove_after(apiserver::helm().unwrap(), &["upgrade", "metallb", &apiserver::metallb_chart().unwrap()]).await;
}

#[tokio::test]
async fn the_removal_keeps_the_configuration_after_a_rollback_by_helm_4() {
    remove_after(apiserver::helm4().unwrap(), &["rollback", "metallb", "1", "--force-conflicts"]).await;
}

async fn remove_after(helm: Option<PathBuf>, interference: &[&str]) {
    let Some(fixture) = configured(helm).await else { return };
    fixture.helm(&["upgrade", "metallb", &apiserver::metallb_chart().unwrap()]).await.unwrap();
    let (code, plan, _) = fixture.migrate(&["--uninstall", "--apply"]).await;
    assert!(code == 2 && plan["problems"].to_string().contains("not stopped on all nodes"), "{plan:#}");
    fixture.replace_speakers().await;
    let (before, shared) = (fixture.written(&configuration()).await, fixture.shared_objects().await);

    fixture.helm(interference).await.unwrap();
    assert_ne!(fixture.shared_objects().await, shared);
    let (code, plan, _) = fixture.migrate(&["--uninstall", "--apply", "--release=other"]).await;
    assert!(code == 2 && plan["problems"].to_string().contains("pass --release ferrolb"), "{plan:#}");
    let speakers = fixture.get(&super::daemon_set("metallb-speaker")).await;
    assert!(speakers["spec"].to_string().contains("left-to-metallb"), "MetalLB's speakers stay off the nodes");
    fixture.plans(&["--uninstall"]).await;
    fixture.migrated(&["--uninstall", "--apply"]).await;

    assert_eq!(fixture.written(&configuration()).await, before);
    assert_eq!(fixture.shared_objects().await, shared);
    assert_eq!(fixture.helm(&["list", "--short"]).await.unwrap(), "ferrolb\n");
    assert_eq!(objects_of_metallb(&fixture).await, "");
    assert_eq!(changed(&fixture.migrated(&["--uninstall", "--apply"]).await), [""; 0]);
    fixture.helm(&["upgrade", "ferrolb", concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/ferrolb")]).await.unwrap();
}

#[tokio::test]
async fn the_removal_leaves_the_other_objects_of_a_parent_chart() {
    let Some(fixture) = Fixture::empty(apiserver::helm().unwrap()).await else { return };
    let parent = TempDir::new().unwrap();
    let (chart, subchart) = (parent.path().to_str().unwrap(), parent.path().join("charts/metallb"));
    let own = object("v1", "ConfigMap", "own");
    for folder in ["charts", "templates"] {
        std::fs::create_dir(parent.path().join(folder)).unwrap();
    }
    std::fs::write(parent.path().join("Chart.yaml"), "{apiVersion: v2, name: platform, version: 1.0.0}").unwrap();
    std::fs::write(parent.path().join("templates/own.yaml"), own.to_string()).unwrap();
    std::os::unix::fs::symlink(apiserver::metallb_chart().unwrap(), &subchart).unwrap();
    fixture.helm(&["install", "platform", chart, "--create-namespace"]).await.unwrap();
    fixture.configure(&configuration()).await;
    fixture.replace_speakers().await;
    let (before, shared) = (fixture.written(&configuration()).await, fixture.shared_objects().await);

    fixture.migrated(&["--uninstall", "--apply"]).await;
    assert_eq!(objects_of_metallb(&fixture).await, "");
    assert!(fixture.is_there(&own).await);

    std::fs::remove_file(subchart).unwrap();
    fixture.helm(&["upgrade", "platform", chart]).await.unwrap();
    assert_eq!(fixture.written(&configuration()).await, before);
    assert_eq!(fixture.shared_objects().await, shared);
}

async fn objects_of_metallb(fixture: &Fixture) -> String {
    let kinds = "deployments,daemonsets,serviceaccounts,roles,rolebindings,clusterroles,clusterrolebindings";
    let arguments = ["get", kinds, "--all-namespaces", "--selector=app.kubernetes.io/name=metallb", "--output=name"];
    printed(&fixture.cluster.kubectl(&arguments, "").await.unwrap())
}

/// MetalLB from manifests with [`configuration`], and those manifests.
async fn configured_from_manifests() -> Option<(Fixture, String)> {
    let fixture = Fixture::empty(apiserver::helm().unwrap()).await?;
    let chart = apiserver::metallb_chart().unwrap();
    let manifests = fixture.helm(&["template", "metallb", &chart, "--set", "frrk8s.enabled=false"]).await.unwrap();
    fixture.kubectl(&["create", "namespace", NAMESPACE]).await;
    printed(&apply(&fixture.cluster, &manifests).await);
    fixture.configure(&configuration()).await;
    Some((fixture, manifests))
}

#[tokio::test]
async fn the_removal_keeps_the_configuration_after_the_manifests_were_applied_again() {
    let Some((fixture, manifests)) = configured_from_manifests().await else { return };
    fixture.replace_speakers().await;
    let (before, shared) = (fixture.written(&configuration()).await, fixture.shared_objects().await);

    assert!(apply(&fixture.cluster, &manifests).await.status.success());
    assert_ne!(fixture.shared_objects().await, shared);
    assert_ne!(objects_of_metallb(&fixture).await, "");
    fixture.migrated(&["--uninstall", "--apply"]).await;
    assert_eq!(objects_of_metallb(&fixture).await, "");
    assert_eq!(fixture.written(&configuration()).await, before);
    assert_eq!(fixture.shared_objects().await, shared);
}

#[tokio::test]
async fn the_configuration_outlives_its_namespace() {
    let Some((fixture, manifests)) = configured_from_manifests().await else { return };
    fixture.migrated(&["--apply"]).await;
    let before = fixture.written(&configuration()).await;

    // In place of kube-controller-manager.
    let delete = ["delete", "--ignore-not-found", "--wait=false", "--filename=-"];
    printed(&fixture.cluster.kubectl(&delete, &manifests).await.unwrap());
    fixture.kubectl(&["delete", "secrets", "--all", "--namespace", NAMESPACE]).await;
    fixture.kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"]).await;
    let (code, plan, _) = fixture.migrate(&["--restore", "--apply"]).await;
    assert!(code == 2 && plan["problems"].to_string().contains("is being deleted"), "{plan:#}");
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
    let finalize = format!("/api/v1/namespaces/{NAMESPACE}/finalize");
    let finalize = ["replace", "--raw", &finalize, "--filename=-"];
    printed(&fixture.cluster.kubectl(&finalize, &namespace.to_string()).await.unwrap());
    fixture.await_deletion(&namespace).await;

    fixture.migrated(&["--restore", "--apply"]).await;
    assert_eq!(fixture.written(&configuration()).await, before);
    fixture.install_ferrolb().await;
}

#[tokio::test]
async fn legacy_objects_that_metallb_ignores_stop_the_migration() {
    let Some(fixture) = configured(apiserver::helm().unwrap()).await else { return };
    let map = |name: &str, text: &str| {
        let mut map = object("v1", "ConfigMap", name);
        map["data"] = json!({ "config": text });
        map
    };
    let pools = "address-pools: [{name: old, protocol: layer2, addresses: [198.51.100.0/24]}]";
    let peers = "peers: [{my-asn: 1, peer-asn: 2, peer-address: 203.0.113.9}]";
    for (name, text) in [("config", pools), ("config", peers), ("config-backup", pools)] {
        fixture.configure(&[map(name, text)]).await;
        let (code, plan, _) = fixture.migrate(&["--apply"]).await;
        let problem = format!("ConfigMap {NAMESPACE}/{name} has legacy configuration that MetalLB ignores");
        assert!(code == 2 && plan["problems"][0].as_str().unwrap().starts_with(&problem), "{plan:#}");
        fixture.kubectl(&["delete", "configmap", name, "--namespace", NAMESPACE]).await;
    }
    for text in ["", "address-pools: []", "log: debug"] {
        fixture.configure(&[map("config", text)]).await;
        fixture.migrated(&[]).await;
    }
    fixture.kubectl(&["delete", "configmap", "config", "--namespace", NAMESPACE]).await;

    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    let spec = json!({
        "group": "metallb.io", "scope": "Namespaced", "names": { "kind": "AddressPool", "plural": "addresspools" },
        "versions": [{ "name": "v1beta1", "served": true, "storage": true, "schema": schema }],
    });
    let old = custom("AddressPool", "old", json!({ "protocol": "layer2", "addresses": ["198.51.100.0/24"] }));
    fixture.configure(&[with_spec(definition("addresspools"), spec), old]).await;
    let (code, plan, _) = fixture.migrate(&[]).await;
    assert!(
        code == 2 && plan["problems"][0].as_str().unwrap().starts_with("AddressPool metallb-system/old"),
        "{plan:#}"
    );

    // MetalLB 0.13 reads it.
    let mut role = object("rbac.authorization.k8s.io/v1", "Role", "controller");
    role["metadata"]["labels"] = json!({ "app": "metallb" });
    role["rules"] = json!([{ "apiGroups": ["metallb.io"], "resources": ["addresspools"], "verbs": ["list"] }]);
    fixture.configure(&[role]).await;
    fixture.migrated(&["--apply"]).await;

    // The ConfigMap of ferrolb's own values is no leftover.
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/ferrolb");
    let inline = r#"configInline={"address-pools":[{"name":"new","protocol":"layer2","addresses":["10.9.0.0/24"]}]}"#;
    fixture.helm(&["install", "ferrolb", chart, "--set-json", inline]).await.unwrap();
    fixture.controller_is_available().await;
    fixture.migrated(&[]).await;
}
