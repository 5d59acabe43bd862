//! Objects of the API server and answers of the speakers, for a support bundle.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_config::{CONFIG_MAP, ConfigMapData};
use ferrolb_speaker::admin::{DownNodes, Request, Status};
use futures::StreamExt;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::answers::{explanation_file, file_name, next_requests};
use super::api_reader::{Reader, items, text};
use super::archive::Bundle;
use super::logs;
use crate::api_server::block_on;
use crate::output::Failure;
use crate::speakers::{CONCURRENCY, Invocation, Speaker, SpeakerArgs, command, exec, find};

/// Maximum number of Services to explain: each takes a command in a pod.
pub(super) const MAX_EXPLAINED: usize = 1_000;
/// The file with the version of the API server.
pub(super) const VERSION: &str = "kubernetes-version.yaml";
/// API groups of ferrolb's configuration and statuses.
const GROUPS: [&str; 2] = [ferrolb_api::GROUP, ferrolb_api::v1alpha1::GROUP];
/// Resources that are listed in the namespace of ferrolb.
const NAMESPACED: [(&str, &str); 6] = [
    ("/apis/apps/v1", "daemonsets"),
    ("/apis/apps/v1", "deployments"),
    ("/apis/coordination.k8s.io/v1", "leases"),
    ("/apis/networking.k8s.io/v1", "networkpolicies"),
    ("/apis/policy/v1", "poddisruptionbudgets"),
    ("/api/v1", "serviceaccounts"),
];
/// Namespaces and names of Services.
type Names = BTreeSet<(String, String)>;

/// Adds the objects of the API server and the answers of all speakers to the bundle. Returns the namespace of ferrolb; `None`: the API
/// server does not answer.
///
/// # Errors
/// `--kubeconfig` or `--context` is invalid.
pub(super) fn collect(
    args: &SpeakerArgs,
    invocation: &Invocation,
    down: &DownNodes,
    bundle: &mut Bundle,
) -> Result<Option<String>, Failure> {
    let work = async {
        let client = match args.api_server.client().await {
            Ok(client) => client,
            Err(failure) if invocation.kubeconfig_given || args.api_server.context.is_some() => return Err(failure),
            Err(failure) => {
                bundle.add_missing("all objects from the API server", failure.to_string());
                return Ok(None);
            }
        };
        let mut reader = Reader::new(client);
        match reader.value("/version").await {
            Ok(version) => bundle.add_data(VERSION, version),
            Err(why) => {
                bundle.add_missing("all objects from the API server", why);
                return Ok(None);
            }
        }
        Ok(Some(add_all(&mut reader, args, invocation, down, bundle).await))
    };
    block_on(work)
}

async fn add_all(
    reader: &mut Reader,
    args: &SpeakerArgs,
    invocation: &Invocation,
    down: &DownNodes,
    bundle: &mut Bundle,
) -> String {
    let found = find(reader.client(), invocation.namespace.as_deref(), args.selector.as_deref()).await;
    let mut found = found.unwrap_or_else(|failure| {
        bundle.add_missing("answers of the speakers", failure.to_string());
        Vec::new()
    });
    for speaker in found.iter_mut().filter(|speaker| down.contains(&speaker.node)) {
        speaker.unavailable = down.sentence(&speaker.node);
    }

    let namespace = invocation.namespace.clone().or_else(|| found.first().map(|speaker| speaker.namespace.clone()));
    if let Some(node) = &args.node {
        found.retain(|speaker| speaker.node == *node);
        let reason =
            if found.is_empty() { format!("no speaker is on node {node:?}") } else { format!("--node {node}") };
        bundle.add_missing("answers of the speakers of other nodes", reason);
    }
    let namespace = namespace.unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned());
    configuration(reader, &namespace, bundle).await;
    let services = services(reader, bundle).await;
    environment(reader, &namespace, &services, bundle).await;
    pods(reader, &namespace, args, down, bundle).await;
    let names = services.iter().map(|(namespace, name)| format!("{namespace}/{name}")).collect();
    answers(reader, found, names, args, bundle).await;
    namespace
}

/// Adds a file with the objects of a path for which `keep` returns true, and returns them.
async fn add_list(
    reader: &mut Reader,
    path: &str,
    name: &str,
    bundle: &mut Bundle,
    keep: impl FnMut(&mut Value) -> bool,
) -> Value {
    match reader.list(path, keep).await {
        Ok((list, incomplete)) => {
            if let Some(reason) = incomplete {
                bundle.add_missing(name, reason);
            }
            bundle.add_data(format!("resources/{name}.yaml"), list.clone());
            list
        }
        Err(why) => {
            bundle.add_missing(name, why);
            Value::Null
        }
    }
}

/// Adds every kind of [`GROUPS`] in the first version that is served, their CRDs, the webhooks, and ConfigMaps with configuration.
async fn configuration(reader: &mut Reader, namespace: &str, bundle: &mut Bundle) {
    for group in GROUPS {
        let mut seen = BTreeSet::new();
        let known = match reader.value(&format!("/apis/{group}")).await {
            Ok(known) => known,
            Err(why) => {
                bundle.add_missing(format!("API group {group}"), why);
                continue;
            }
        };
        let versions = known.get("versions").and_then(Value::as_array).cloned().unwrap_or_default();
        for version in &versions {
            let version = text(version, "/groupVersion").to_owned();
            let kinds = reader.value(&format!("/apis/{version}")).await.unwrap_or_default();
            for kind in kinds.get("resources").and_then(Value::as_array).into_iter().flatten() {
                let plural = text(kind, "/name");
                if !plural.contains('/') && seen.insert(plural.to_owned()) {
                    let path = format!("/apis/{version}/{plural}");
                    add_list(reader, &path, &format!("{plural}.{group}"), bundle, |_| true).await;
                }
            }
        }
    }
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let without_schema = |definition: &mut Value| {
        for version in definition.pointer_mut("/spec/versions").and_then(Value::as_array_mut).into_iter().flatten() {
            drop(version.as_object_mut().and_then(|version| version.remove("schema")));
        }
        GROUPS.contains(&text(definition, "/spec/group"))
    };
    add_list(reader, definitions, "customresourcedefinitions", bundle, without_schema).await;
    let webhooks = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    let is_ours = |webhook: &mut Value| text(webhook, "/metadata/name").starts_with("metallb-");
    add_list(reader, webhooks, "validatingwebhookconfigurations", bundle, is_ours).await;
    // Legacy configuration may have any name. Except for the chart's, all other ConfigMaps belong to other products.
    let config = |map: &mut Value| {
        let name = text(map, "/metadata/name");
        name == CONFIG_MAP
            || text(map, "/metadata/labels/helm.sh~1chart").starts_with("ferrolb-")
            || !ConfigMapData::of(name, |key| map.get("data")?.get(key)?.as_str()).is_empty()
    };
    let path = format!("/api/v1/namespaces/{namespace}/configmaps");
    add_list(reader, &path, "configmaps", bundle, config).await;
}

/// Adds Services of type LoadBalancer and their EndpointSlices.
async fn services(reader: &mut Reader, bundle: &mut Bundle) -> Names {
    let is_load_balancer = |service: &mut Value| text(service, "/spec/type") == "LoadBalancer";
    let list = add_list(reader, "/api/v1/services", "services", bundle, is_load_balancer).await;
    let name =
        |service: &Value| (text(service, "/metadata/namespace").to_owned(), text(service, "/metadata/name").to_owned());
    let names: Names = items(&list).iter().map(name).collect();
    let is_of_service = |slice: &mut Value| {
        let service = text(slice, "/metadata/labels/kubernetes.io~1service-name").to_owned();
        names.contains(&(text(slice, "/metadata/namespace").to_owned(), service))
    };
    let path = "/apis/discovery.k8s.io/v1/endpointslices";
    add_list(reader, path, "endpointslices", bundle, is_of_service).await;
    names
}

/// Adds Nodes, Namespaces, events, and the workloads of ferrolb.
async fn environment(reader: &mut Reader, namespace: &str, services: &Names, bundle: &mut Bundle) {
    let without_images = |node: &mut Value| {
        drop(node.pointer_mut("/status").and_then(Value::as_object_mut).and_then(|status| status.remove("images")));
        true
    };
    add_list(reader, "/api/v1/nodes", "nodes", bundle, without_images).await;
    add_list(reader, "/api/v1/namespaces", "namespaces", bundle, |_| true).await;
    let is_ours = |event: &mut Value| {
        let object = |field: &str| text(event, &format!("/involvedObject/{field}")).to_owned();
        let reporter = [text(event, "/source/component"), text(event, "/reportingComponent")];
        reporter.iter().any(|name| name.starts_with("ferrolb") || name.starts_with("metallb"))
            || text(event, "/metadata/namespace") == namespace
            || (object("kind") == "Service" && services.contains(&(object("namespace"), object("name"))))
    };
    add_list(reader, "/api/v1/events", "events", bundle, is_ours).await;
    for (group, plural) in NAMESPACED {
        let path = format!("{group}/namespaces/{namespace}/{plural}");
        add_list(reader, &path, plural, bundle, |_| true).await;
    }
}

/// Adds the pods of ferrolb with their logs and metrics.
async fn pods(reader: &mut Reader, namespace: &str, args: &SpeakerArgs, down: &DownNodes, bundle: &mut Bundle) {
    let is_ours = |pod: &mut Value| {
        let component = text(pod, "/metadata/labels/app.kubernetes.io~1component");
        ["controller", "speaker"].contains(&component) || text(pod, "/metadata/name").contains("ferrolb")
    };
    let list = add_list(reader, &format!("/api/v1/namespaces/{namespace}/pods"), "pods", bundle, is_ours).await;
    for pod in items(&list) {
        match down.sentence(text(pod, "/spec/nodeName")) {
            Some(reason) => bundle.add_missing(format!("logs and metrics of {}", text(pod, "/metadata/name")), reason),
            None => logs::collect(reader, pod, args.timeout(), bundle).await,
        }
    }
}

/// Adds the answers of all speakers, and for each Service the explanation from a node that announces it.
async fn answers(
    reader: &Reader,
    speakers: Vec<Speaker>,
    mut services: BTreeSet<String>,
    args: &SpeakerArgs,
    bundle: &mut Bundle,
) {
    let mut announced: BTreeMap<String, &Speaker> = BTreeMap::new();
    let mut answering: BTreeSet<&Speaker> = BTreeSet::new();
    // In rounds, so that a speaker that does not answer is asked only once.
    let mut requests: Vec<_> = speakers.iter().map(|speaker| (speaker, Request::Status)).collect();
    while !requests.is_empty() {
        let round = futures::stream::iter(std::mem::take(&mut requests)).map(|(speaker, request)| async move {
            (speaker, exec(reader.client(), speaker, &command(&request), args.timeout()).await, request)
        });
        let mut round = round.buffer_unordered(CONCURRENCY);
        while let Some((speaker, result, request)) = round.next().await {
            let name = file_name(speaker.name(), &request);
            let answer = match result {
                Ok(answer) => answer,
                Err(error) => {
                    bundle.add_missing(name, error.message());
                    continue;
                }
            };

            if request == Request::Status {
                answering.insert(speaker);
                for verdict in Status::deserialize(&answer).unwrap_or_default().services {
                    announced.extend(verdict.announce.then(|| (verdict.service.clone(), speaker)));
                    services.insert(verdict.service);
                }
            }
            requests.extend(next_requests(&request, &answer).into_iter().map(|request| (speaker, request)));
            bundle.add_data(name, answer);
        }
    }

    let Some(first) = answering.first() else {
        if !services.is_empty() {
            bundle.add_missing("explain", "no speaker answers");
        }
        return;
    };
    if services.len() > MAX_EXPLAINED {
        bundle.add_missing("explain", format!("only the first {MAX_EXPLAINED} of {} Services", services.len()));
    }
    let request = |service: &String| (service.clone(), Speaker::clone(announced.get(service).unwrap_or(first)));
    let requests: Vec<(String, Speaker)> = services.iter().take(MAX_EXPLAINED).map(request).collect();
    let explain = |(service, speaker): (String, Speaker)| async move {
        let answer = exec(reader.client(), &speaker, &["explain".to_owned(), service.clone()], args.timeout()).await;
        (service, speaker.node, answer)
    };
    let mut explained = futures::stream::iter(requests).map(explain).buffer_unordered(CONCURRENCY);
    while let Some((service, node, answer)) = explained.next().await {
        let name = explanation_file(&service);
        match answer {
            Ok(answer) => bundle.add_data(name, json!({ "asked": node, "answer": answer })),
            Err(error) => bundle.add_missing(name, error.message()),
        }
    }
}
