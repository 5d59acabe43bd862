//! Reviews of the API server and their answers, over real TLS.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests")]

use std::net::SocketAddr;
use std::sync::Arc;

use crate::support::{NAMESPACE, ask, object, pool, review};
use ferrolb_config::{ConfigMapData, ObjectRef, UnknownFields, read};
use ferrolb_controller::metrics::Metrics;
use ferrolb_controller::webhook::Webhooks;
use ferrolb_controller::webhook::certificate::{SecretData, ServiceName, ca};
use ferrolb_controller::webhook::handler::{CONVERT, LARGEST_REVIEW, validation_paths};
use ferrolb_daemon::server::{Handle, Limits, Server};
use ferrolb_daemon::tls::{Identity, TlsArgs};
use ferrolb_source::{Age, Cluster, ClusterIps, ObjectKey, Service};
use hyper::{Request, StatusCode};
use jiff::Timestamp;
use prometheus::{IntCounterVec, Registry};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

const POOL: &str = "/validate-metallb-io-v1beta1-ipaddresspool";
const PEER: &str = "/validate-metallb-io-v1beta2-bgppeer";
const BFD: &str = "/validate-metallb-io-v1beta1-bfdprofile";

/// A server of webhooks, and the state of the cluster that it reviews changes against.
struct Running {
    address: SocketAddr,
    ca: Vec<u8>,
    cluster: watch::Sender<Arc<Cluster>>,
    requests: IntCounterVec,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

async fn start(objects: &[Value]) -> Running {
    let (cluster, state) = watch::channel(Arc::new(state(objects)));
    let service = ServiceName::new("metallb-webhook-service", NAMESPACE);
    let secret = ca::create(&SecretData::default(), &service, Timestamp::now()).unwrap();
    let identity = Identity::from_pem(secret.certificate.as_ref().unwrap(), secret.key.as_ref().unwrap()).unwrap();
    let config = TlsArgs::default().server_config(watch::channel(Some(identity)).1).unwrap();
    let requests = Metrics::new(&Registry::new()).unwrap().webhook_requests;
    let webhooks = Webhooks::new(NAMESPACE, None, state, requests.clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
    let server = Server::new(Arc::new(webhooks), Limits::default()).over_tls(config);
    tasks.spawn(server.run(listener, tasks.clone(), shutdown.clone()));
    Running { address, ca: secret.ca.unwrap(), cluster, requests, tasks, shutdown }
}

fn state(objects: &[Value]) -> Cluster {
    let mut cluster = Cluster { namespace: NAMESPACE.to_owned(), ..Cluster::default() };
    for object in objects {
        let kind = object["kind"].as_str().unwrap();
        cluster.resources.extend(read(kind, object, UnknownFields::Ignore).unwrap());
    }
    cluster
}

impl Running {
    async fn ask(&self, path: &str, body: Vec<u8>) -> (StatusCode, String) {
        let name = format!("metallb-webhook-service.{NAMESPACE}.svc");
        let (status, body) = ask(self.address, &self.ca, &name, path, body).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    /// Whether it is allowed, the message, the warnings.
    async fn review(&self, path: &str, body: Vec<u8>) -> (bool, String, Vec<String>) {
        let (status, answer) = self.ask(path, body).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
        let answer: Value = serde_json::from_str(&answer).unwrap();
        assert_eq!(answer["apiVersion"], "admission.k8s.io/v1");
        assert_eq!(answer["kind"], "AdmissionReview");
        let response = &answer["response"];
        assert_eq!(response["uid"], "705ab4f5-6393-11e8-b7cc-42010a800002");
        let warnings = response["warnings"].as_array().into_iter().flatten();
        let warnings = warnings.map(|warning| warning.as_str().unwrap().to_owned()).collect();
        let message = response["status"]["message"].as_str().unwrap_or_default().to_owned();
        (response["allowed"].as_bool().unwrap(), message, warnings)
    }

    async fn create(&self, path: &str, object: &Value) -> (bool, String, Vec<String>) {
        self.review(path, review("CREATE", NAMESPACE, object, &Value::Null)).await
    }

    async fn update(&self, path: &str, old: &Value, new: &Value) -> (bool, String, Vec<String>) {
        self.review(path, review("UPDATE", NAMESPACE, new, old)).await
    }

    async fn end(self) {
        self.shutdown.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

fn peer(name: &str, spec: &Value) -> Value {
    object("v1beta2", "BGPPeer", name, spec)
}

#[tokio::test]
async fn a_valid_change_is_allowed_and_an_invalid_one_denied_with_the_problem() {
    let webhooks = start(&[pool("first", &["192.0.2.0/28"])]).await;
    let (allowed, message, warnings) = webhooks.create(POOL, &pool("second", &["192.0.2.16/28"])).await;
    assert_eq!((allowed, &*message, warnings.len()), (true, "", 0));
    let (allowed, message, _) = webhooks.create(POOL, &pool("second", &["192.0.2.8/29", "nonsense"])).await;
    assert!(!allowed);
    let lines: Vec<&str> = message.lines().collect();
    assert_eq!(lines.len(), 2, "{message}");
    assert!(
        lines[0].starts_with("IPAddressPool metallb-system/second: spec.addresses[0] = 192.0.2.8/29:"),
        "{message}"
    );
    assert!(lines[0].contains("overlaps with already defined CIDR"), "{message}");
    assert!(lines[1].contains("spec.addresses[1] = nonsense"), "{message}");
    webhooks.end().await;
}

#[tokio::test]
async fn a_change_of_a_pool_that_takes_addresses_away_is_allowed_with_a_warning() {
    let mut first = pool("first", &["192.0.2.0/28"]);
    first["metadata"]["uid"] = json!("of-first");
    let webhooks = start(std::slice::from_ref(&first)).await;
    let mut cluster = state(std::slice::from_ref(&first));
    cluster.uids.insert(ObjectRef::new("IPAddressPool", NAMESPACE, "first"), "of-first".to_owned());
    for (name, class, ip) in
        [("db", "null", "192.0.2.9"), ("web", "null", "192.0.2.1"), ("other", "cloud", "192.0.2.2")]
    {
        let service = format!(
            "{{metadata: {{name: {name}}}, spec: {{type: LoadBalancer, clusterIP: 10.96.0.1, loadBalancerClass: {class}}}, \
             status: {{loadBalancer: {{ingress: [{{ip: {ip}}}]}}}}}}"
        );
        let service = Service::project(&serde_yaml::from_str(&service).unwrap(), Age::default(), ClusterIps::AsWritten);
        cluster.services.insert(ObjectKey::new("default", name), Arc::new(service));
    }
    webhooks.cluster.send_replace(Arc::new(cluster));
    let (allowed, _, warnings) = webhooks.update(POOL, &first, &pool("first", &["192.0.2.0/29"])).await;
    let advice =
        "to rename, split or merge pools without a loss, delete the old ones and apply the new ones within 60 s";
    let one = "1 service loses its address, which no pool has any more: default/db (192.0.2.9)";
    assert_eq!((allowed, warnings), (true, vec![one.to_owned(), advice.to_owned()]));
    let (allowed, _, warnings) = webhooks.review(POOL, review("DELETE", NAMESPACE, &Value::Null, &first)).await;
    let both =
        "2 services lose their addresses, which no pool has any more: default/db (192.0.2.9), default/web (192.0.2.1)";
    assert_eq!((allowed, warnings), (true, vec![both.to_owned(), advice.to_owned()]));
    let mut closed = first.clone();
    closed["spec"]["serviceAllocation"] = json!({ "namespaces": ["other"] });
    let moved = "this change moves default/db from 192.0.2.9 to no address; default/web from 192.0.2.1 to no address";
    assert_eq!(webhooks.update(POOL, &first, &closed).await.2, [moved]);
    let (_, _, warnings) = webhooks.update(POOL, &first, &pool("first", &["192.0.2.0/27"])).await;
    assert_eq!(warnings, Vec::<String>::new());

    // A caller that does not know the pool learns no name and no address.
    for uid in [Value::Null, json!("guessed")] {
        first["metadata"]["uid"] = uid;
        let (_, _, warnings) = webhooks.review(POOL, review("DELETE", NAMESPACE, &Value::Null, &first)).await;
        assert_eq!(warnings, ["2 services lose their addresses, which no pool has any more", advice]);
        assert_eq!(webhooks.update(POOL, &first, &closed).await.2, ["this change moves 2 of the services"]);
    }
    webhooks.end().await;
}

#[tokio::test]
async fn a_change_that_leaves_addresses_in_use_without_an_advertisement_has_a_warning() {
    const L2: &str = "/validate-metallb-io-v1beta1-l2advertisement";
    let advertisement = |pool: &str| object("v1beta1", "L2Advertisement", "lan", &json!({ "ipAddressPools": [pool] }));
    let (old, idle) = (advertisement("old"), pool("idle", &["198.51.100.0/28"]));
    let in_use = |objects: &[Value]| {
        let service = "{metadata: {name: web}, spec: {type: LoadBalancer, clusterIP: 10.96.0.1}, \
                       status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}";
        let service = Service::project(&serde_yaml::from_str(service).unwrap(), Age::default(), ClusterIps::AsWritten);
        let mut cluster = state(objects);
        cluster.services.insert(ObjectKey::new("default", "web"), Arc::new(service));
        Arc::new(cluster)
    };
    let warning = |pool: &str| {
        format!(
            "no advertisement selects pool {pool}, so 1 service is not announced; add the pool to an L2Advertisement or a BGPAdvertisement"
        )
    };

    let webhooks = start(&[]).await;
    webhooks.cluster.send_replace(in_use(std::slice::from_ref(&old)));
    assert_eq!(webhooks.create(POOL, &pool("new", &["192.0.2.0/28"])).await.2, [warning("new")]);
    assert!(webhooks.create(POOL, &pool("old", &["192.0.2.0/28"])).await.2.is_empty());
    assert!(webhooks.create(POOL, &idle).await.2.is_empty());

    webhooks.cluster.send_replace(in_use(&[old.clone(), pool("old", &["192.0.2.0/28"]), idle]));
    assert_eq!(webhooks.update(L2, &old, &advertisement("idle")).await.2, [warning("old")]);
    webhooks.end().await;
}

#[tokio::test]
async fn an_answer_closes_the_connection_so_that_none_outlives_the_controllers_node() {
    let (_cluster, state) = watch::channel(Arc::new(state(&[])));
    let webhooks = Webhooks::new(NAMESPACE, None, state, Metrics::new(&Registry::new()).unwrap().webhook_requests);
    let body = review("CREATE", NAMESPACE, &pool("first", &["192.0.2.0/28"]), &Value::Null);

    let response = webhooks.handle(Request::post(POOL).body(body.into()).unwrap()).await;
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(response.headers()["connection"], "close");
}

#[tokio::test]
async fn the_latest_state_of_the_cluster_counts() {
    let webhooks = start(&[]).await;
    let candidate = pool("second", &["192.0.2.8/29"]);
    assert!(webhooks.create(POOL, &candidate).await.0);
    webhooks.cluster.send_replace(Arc::new(state(&[pool("first", &["192.0.2.0/28"])])));
    assert!(!webhooks.create(POOL, &candidate).await.0);
    webhooks.end().await;
}

#[tokio::test]
async fn an_update_takes_the_place_of_what_was_there() {
    let old = pool("first", &["192.0.2.0/28"]);
    let webhooks = start(&[old.clone(), pool("second", &["192.0.2.32/28"])]).await;
    assert!(webhooks.update(POOL, &old, &pool("first", &["192.0.2.0/27"])).await.0);
    let (allowed, message, _) = webhooks.update(POOL, &old, &pool("first", &["192.0.2.0/26"])).await;
    assert!(!allowed);
    assert!(message.contains("overlaps"), "{message}");
    webhooks.end().await;
}

#[tokio::test]
async fn existing_problems_can_be_fixed_step_by_step() {
    let old = pool("first", &["nonsense", "rubbish"]);
    let webhooks = start(std::slice::from_ref(&old)).await;
    assert!(webhooks.update(POOL, &old, &pool("first", &["nonsense"])).await.0);
    assert!(!webhooks.update(POOL, &old, &pool("first", &["nonsense", "more"])).await.0);
    assert!(!webhooks.create(POOL, &old).await.0, "new, it is as wrong as any");
    webhooks.end().await;
}

#[tokio::test]
async fn a_reference_to_what_may_still_come_is_a_warning() {
    let webhooks = start(&[]).await;
    let spec = json!({"myASN": 64500, "peerASN": 64501, "peerAddress": "192.0.2.1", "bfdProfile": "fast"});
    let (allowed, _, warnings) = webhooks.create(PEER, &peer("router", &spec)).await;
    assert!(allowed);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("fast"), "{warnings:?}");
    webhooks.end().await;
}

#[tokio::test]
async fn what_has_no_effect_is_admitted_with_a_warning() {
    let webhooks = start(&[]).await;
    let pool = object("v1beta1", "IPAddressPool", "odd", &json!({"addresses": ["203.0.113.1/24"]}));
    let (allowed, _, warnings) = webhooks.create(POOL, &pool).await;
    assert!(allowed);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("= 203.0.113.1/24: means "), "{warnings:?}");
    webhooks.end().await;
}

#[tokio::test]
async fn nothing_is_created_outside_of_the_namespace() {
    let webhooks = start(&[]).await;
    for (path, kind) in validation_paths() {
        let mut object = object("v1beta1", kind.info().kind, "a", &json!({"disableMP": true}));
        object["apiVersion"] = json!(kind.api_version());
        object["metadata"]["namespace"] = json!("default");
        let body = |operation, old| review(operation, "default", &object, old);
        let (allowed, message, _) = webhooks.review(&path, body("CREATE", &Value::Null)).await;
        assert!(!allowed);
        assert_eq!(message, "resource must be created in metallb-system namespace");
        let (allowed, _, warnings) = webhooks.review(&path, body("UPDATE", &object)).await;
        assert!(allowed, "finalizers have to come off");
        assert!(warnings.last().unwrap().contains("no effect"), "{warnings:?}");
    }
    webhooks.end().await;
}

#[tokio::test]
async fn disable_mp_is_warned_of_and_checked_like_any_other_peer() {
    let webhooks = start(&[]).await;
    let deprecated = "disable mp is deprecated and has no effect since it's the default behavior now";
    let right = json!({"myASN": 64500, "peerASN": 64501, "peerAddress": "192.0.2.1", "disableMP": true});
    let (allowed, _, warnings) = webhooks.create(PEER, &peer("router", &right)).await;
    assert!(allowed);
    assert_eq!(warnings, [deprecated]);
    let wrong = json!({"myASN": 64500, "peerASN": 64501, "peerAddress": "nowhere", "disableMP": true});
    let (allowed, message, warnings) = webhooks.create(PEER, &peer("router", &wrong)).await;
    assert!(!allowed);
    assert!(message.contains("nowhere"), "{message}");
    assert_eq!(warnings, [deprecated]);
    webhooks.end().await;
}

#[tokio::test]
async fn a_bfd_profile_that_a_peer_uses_is_not_deleted() {
    let profile = |name| object("v1beta1", "BFDProfile", name, &json!({}));
    let spec = json!({"myASN": 64500, "peerASN": 64501, "peerAddress": "192.0.2.1", "bfdProfile": "fast"});
    let webhooks = start(&[profile("fast"), profile("slow"), peer("router", &spec)]).await;
    let delete = |name| review("DELETE", NAMESPACE, &Value::Null, &profile(name));
    let (allowed, message, _) = webhooks.review(BFD, delete("fast")).await;
    assert!(!allowed);
    assert!(message.contains("failed to delete BFDProfile fast, used by BGPPeer router"), "{message}");
    assert!(webhooks.review(BFD, delete("slow")).await.0);
    let mut of_collection: Value = serde_json::from_slice(&delete("fast")).unwrap();
    of_collection["request"]["name"] = json!("");
    assert!(!webhooks.review(BFD, of_collection.to_string().into_bytes()).await.0);
    webhooks.end().await;
}

#[tokio::test]
async fn no_change_is_reviewed_before_the_cluster_was_read() {
    let webhooks = start(&[]).await;
    webhooks.cluster.send_replace(Arc::new(Cluster { reading: true, ..Cluster::default() }));
    let body = review("CREATE", NAMESPACE, &pool("first", &["192.0.2.0/28"]), &Value::Null);
    let (status, sentence) = webhooks.ask(POOL, body).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(sentence.contains("has not been read yet"), "{sentence}");
    webhooks.end().await;
}

#[tokio::test]
async fn a_malformed_review_is_refused_with_a_sentence() {
    let webhooks = start(&[]).await;
    let right = review("CREATE", NAMESPACE, &pool("first", &["192.0.2.0/28"]), &Value::Null);
    let without = |pointer: &str| {
        let mut body: Value = serde_json::from_slice(&right).unwrap();
        let (parent, key) = pointer.rsplit_once('/').unwrap();
        body.pointer_mut(parent).unwrap().as_object_mut().unwrap().remove(key);
        serde_json::to_vec(&body).unwrap()
    };
    let deep = "[".repeat(100_000).into_bytes();
    let conversion = br#"{"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview"}"#.to_vec();
    for (path, body, expected) in [
        (POOL, b"hello".to_vec(), "this is not a valid AdmissionReview"),
        (POOL, Vec::new(), "this is not a valid AdmissionReview"),
        (POOL, b"[]".to_vec(), "only AdmissionReview is answered here"),
        (POOL, deep, "recursion limit"),
        (POOL, without("/request"), "this AdmissionReview has no request"),
        (POOL, without("/request/uid"), "missing field `uid`"),
        (POOL, without("/request/object"), "request has no object"),
        (POOL, conversion.clone(), "only AdmissionReview is answered here"),
        (PEER, right.clone(), "it is for BGPPeer"),
        (CONVERT, right.clone(), "only ConversionReview is answered here"),
        (CONVERT, conversion, "this ConversionReview has no request"),
    ] {
        let (status, sentence) = webhooks.ask(path, body).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{sentence}");
        assert!(sentence.contains(expected), "{sentence} should say {expected}");
    }
    let (status, _) = webhooks.ask("/elsewhere", right).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    webhooks.end().await;
}

#[tokio::test]
async fn very_many_problems_are_named_in_few_words() {
    let webhooks = start(&[]).await;
    let (allowed, message, _) = webhooks.create(POOL, &pool("a", &vec!["x"; 4_000])).await;
    assert!(!allowed);
    assert_eq!(message.lines().count(), 51);
    assert!(message.ends_with("and 3950 more like these"), "{message}");
    for many in [vec!["x"; 4_001], vec!["192.0.2.1/32"; 100_000]] {
        let (allowed, message, _) = webhooks.update(POOL, &pool("a", &many), &pool("a", &many)).await;
        assert!(!allowed && message.contains("lists of more than 4000 entries in total"), "{message}");
    }
    webhooks.end().await;
}

#[tokio::test]
async fn a_body_that_is_too_large_is_refused() {
    let webhooks = start(&[]).await;
    let large = vec![b' '; usize::try_from(LARGEST_REVIEW).unwrap() + 1];
    assert_eq!(webhooks.ask(POOL, large).await.0, StatusCode::PAYLOAD_TOO_LARGE);
    webhooks.end().await;
}

#[tokio::test]
async fn peers_are_converted_in_their_order_in_both_versions_of_the_review() {
    let webhooks = start(&[]).await;
    let spec = json!({"myASN": 64500, "peerASN": 64501, "peerAddress": "192.0.2.1"});
    let objects = [object("v1beta1", "BGPPeer", "a", &spec), peer("b", &spec)];
    for version in ["apiextensions.k8s.io/v1", "apiextensions.k8s.io/v1beta1"] {
        let request = json!({"uid": "u", "desiredAPIVersion": "metallb.io/v1beta2", "objects": objects});
        let body = json!({"apiVersion": version, "kind": "ConversionReview", "request": request});
        let (status, answer) = webhooks.ask(CONVERT, serde_json::to_vec(&body).unwrap()).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
        let answer: Value = serde_json::from_str(&answer).unwrap();
        assert_eq!(answer["apiVersion"], version);
        assert_eq!(answer["response"]["uid"], "u");
        assert_eq!(answer["response"]["result"]["status"], "Success");
        let converted = answer["response"]["convertedObjects"].as_array().unwrap();
        let names: Vec<_> = converted.iter().map(|object| &object["metadata"]["name"]).collect();
        assert_eq!(names, ["a", "b"]);
        assert!(converted.iter().all(|object| object["apiVersion"] == "metallb.io/v1beta2"));
    }
    webhooks.end().await;
}

#[tokio::test]
async fn an_object_that_cannot_be_converted_is_named() {
    let webhooks = start(&[]).await;
    let request = json!({"uid": "u", "desiredAPIVersion": "metallb.io/v9", "objects": [peer("a", &json!({}))]});
    let body = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview", "request": request});
    let (status, answer) = webhooks.ask(CONVERT, serde_json::to_vec(&body).unwrap()).await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    let answer: Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(answer["response"]["result"]["status"], "Failure");
    let message = answer["response"]["result"]["message"].as_str().unwrap();
    assert!(message.contains("metallb.io/v9"), "{message}");
    assert_eq!(answer["response"]["convertedObjects"], json!([]));
    webhooks.end().await;
}

#[tokio::test]
async fn reviews_are_counted_by_kind_and_verdict() {
    let webhooks = start(&[pool("first", &["192.0.2.0/28"])]).await;
    webhooks.create(POOL, &pool("second", &["192.0.2.16/28"])).await;
    webhooks.create(POOL, &pool("third", &["198.51.100.0/28"])).await;
    webhooks.create(POOL, &pool("second", &["192.0.2.8/29"])).await;
    webhooks.ask(PEER, b"nonsense".to_vec()).await;
    let conversion = |object: &Value| {
        serde_json::to_vec(&json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview",
            "request": { "uid": "1", "desiredAPIVersion": "metallb.io/v1beta2", "objects": [object] },
        }))
        .unwrap()
    };
    let old = object("v1beta1", "BGPPeer", "a", &json!({ "myASN": 1, "peerASN": 2, "peerAddress": "192.0.2.1" }));
    webhooks.ask(CONVERT, conversion(&old)).await;
    webhooks.ask(CONVERT, conversion(&object("v1beta9", "BGPPeer", "a", &json!({})))).await;
    webhooks.cluster.send_replace(Arc::new(Cluster { reading: true, ..Cluster::default() }));
    webhooks.ask(POOL, review("CREATE", NAMESPACE, &pool("late", &["192.0.2.32/28"]), &Value::Null)).await;
    for (kind, verdict, times) in [
        ("IPAddressPool", "allowed", 2),
        ("IPAddressPool", "denied", 1),
        ("IPAddressPool", "not_yet", 1),
        ("BGPPeer", "not_understood", 1),
        ("BGPPeer", "converted", 1),
        ("BGPPeer", "not_converted", 1),
    ] {
        assert_eq!(webhooks.requests.with_label_values(&[kind, verdict]).get(), times, "{kind} {verdict}");
    }
    webhooks.end().await;
}

#[tokio::test]
async fn an_edit_that_costs_a_service_its_address_is_allowed_with_a_warning() {
    let service = |name: &str, port: u16, address: &str| {
        let annotations = json!({ "metallb.io/allow-shared-ip": "key", "metallb.io/loadBalancerIPs": address });
        json!({
                        "apiVersion": "v1", "kind": "Service",
                        "metadata": { "name": name, "namespace": "default", "uid": name, "annotations": annotations },
                        "spec": { "type": "LoadBalancer", "clusterIP": "10.96.0.9", "ports": [{ "port": port }] },
                        "status": { "loadBalancer": { "ingress": [{ "ip": "192.0.2.1" }] } },
        })
    };
    let pools = [pool("first", &["192.0.2.0/28"])];
    let webhooks = start(&pools).await;
    let mut cluster = state(&pools);
    for (name, port) in [("web", 80), ("db", 81)] {
        let object = serde_json::from_value(service(name, port, "192.0.2.1")).unwrap();
        cluster.services.insert(
            ObjectKey::new("default", name),
            Service::project(&object, Age::default(), ClusterIps::AsWritten).into(),
        );
    }
    webhooks.cluster.send_replace(Arc::new(cluster));

    let old = service("web", 80, "192.0.2.1");
    for (port, address, warns) in [
        (82, "192.0.2.1", false),
        (81, "192.0.2.2", false),
        (81, "192.0.2.1", true),
        (80, "10.9.9.9", true),
        (80, "junk", false),
    ] {
        let (allowed, _, warnings) =
            webhooks.update("/validate-v1-service", &old, &service("web", port, address)).await;
        assert_eq!(
            (allowed, warnings.concat().contains("default/web loses 192.0.2.1")),
            (true, warns),
            "{port} {address}"
        );
    }
    webhooks.end().await;
}

#[tokio::test]
async fn the_values_and_the_copy_of_their_hook_are_judged_as_resources_are() {
    let webhooks = start(&[pool("first", &["192.0.2.0/28"])]).await;
    let ask = async |name: &str, version: &str, values: &str| {
        let key = if name == "next-config" { "next.values" } else { "values" };
        let metadata = json!({"name": name, "namespace": NAMESPACE, "labels": {"app.kubernetes.io/version": version}});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {key: values}});
        let (allowed, _, warnings) = webhooks.create("/validate-v1-configmap", &map).await;
        (allowed, warnings.len())
    };
    let version = env!("CARGO_PKG_VERSION");
    let overlapping = "ipAddressPools: [{name: second, addresses: [192.0.2.8/29]}]";
    let misspelt = "l2Advertisements: [{name: lan, ipAddressPools: [frist]}]";
    let unknown = "ipAddressPools: [{name: second, addresses: [192.0.2.16/29], ofTomorrow: 1}]";
    for (name, version, values, expected) in [
        ("config", version, overlapping, (false, 0)),
        ("next-config", "9.0.0", overlapping, (false, 0)),
        ("dashboards", version, overlapping, (true, 0)),
        ("config", version, misspelt, (true, 1)),
        ("next-config", version, misspelt, (true, 0)),
        ("config", version, unknown, (false, 0)),
        ("config", "9.0.0", unknown, (true, 1)),
    ] {
        assert_eq!(ask(name, version, values).await, expected, "{name} of {version}: {values}");
    }

    // They have got in while no controller ran. An upgrade that repeats them would restart the speakers.
    let twice = "ipAddressPools: [{name: a, addresses: [192.0.2.16/28]}, {name: b, addresses: [192.0.2.24/29]}]";
    let stored = ConfigMapData::of("config", |key| (key == "values").then_some(twice));
    let mut cluster = state(&[]);
    cluster.resources.extend(stored.read(&ObjectRef::new("ConfigMap", NAMESPACE, "config")).unwrap());
    webhooks.cluster.send_replace(Arc::new(cluster));
    assert_eq!(ask("next-config", version, twice).await, (false, 0));
    assert_eq!(ask("next-config", version, overlapping).await, (true, 0));
    webhooks.end().await;
}
