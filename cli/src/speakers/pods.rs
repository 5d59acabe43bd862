//! Finds the pods of speakers and controllers by the chart's labels, in one namespace or in all.

use std::collections::BTreeSet;

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_api::labels::LEFT_TO_METALLB;
use k8s_openapi::api::core::v1::{Container, Node, Pod};
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt};

use crate::api_server::{failed_to, list_all};
use crate::output::Failure;
use crate::paused;

/// Label of the speakers' pods, whatever the release is called.
pub(crate) const COMPONENT: &str = "app.kubernetes.io/component=speaker";
/// Label of the controllers' pods.
const CONTROLLER_COMPONENT: &str = "app.kubernetes.io/component=controller";
/// Label with the name of the chart, unless `nameOverride` is set.
const NAME_LABEL: &str = "app.kubernetes.io/name";
/// The product, as its labels, images and programs name it.
const PRODUCT: &str = "ferrolb";
/// The container of a speaker's pod.
pub(crate) const CONTAINER: &str = "speaker";
/// The end of the error if the API server does not answer.
const WITHOUT_API_SERVER: &str =
    "; check the API server with `kubectl cluster-info`. Running speakers go on announcing without it";

/// A speaker's pod.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Speaker {
    /// The node; empty before the pod is scheduled.
    pub(crate) node: String,
    pub(crate) namespace: String,
    pub(crate) pod: String,
    /// The speaker's container.
    pub(crate) container: String,
    /// Path of the admin socket; `None`: the default.
    pub(crate) socket: Option<String>,
    /// Reason why the pod cannot run a command.
    pub(crate) unavailable: Option<String>,
    /// Whether Kubernetes considers the node not ready, so that its kubelet probably does not answer.
    pub(crate) node_not_ready: bool,
}

// === impl Speaker ===

impl Speaker {
    /// The node, or the pod before it is scheduled.
    pub(crate) fn name(&self) -> &str {
        if self.node.is_empty() { &self.pod } else { &self.node }
    }
}

/// The speakers in `namespace`; `None`: wherever they are. In order of node.
///
/// # Errors
/// The API server refuses the request, there is no speaker, or there are several installations.
pub(crate) async fn find(
    client: &Client,
    namespace: Option<&str>,
    selector: Option<&str>,
) -> Result<Vec<Speaker>, Failure> {
    let pods = list(client, namespace, selector.unwrap_or(COMPONENT)).await?;
    let ours = |pod: &&Pod| selector.is_some() || is_ours(pod);
    let mut speakers: Vec<Speaker> = pods.iter().filter(ours).map(speaker).collect();
    speakers.sort();
    let namespaces: BTreeSet<&str> = speakers.iter().map(|speaker| speaker.namespace.as_str()).collect();
    let place = namespace.map_or("any namespace".to_owned(), |namespace| format!("namespace {namespace}"));
    match namespaces.len() {
        1 => Ok(speakers),
        0 if !paused::advertisements(client).await.is_empty() => Err(Failure::Failed(paused::MESSAGE.to_owned())),
        0 if awaits_migration(client).await => Err(Failure::Failed(
            "the nodes are left to MetalLB, so ferrolb has no speaker yet; `kubectl ferrolb migrate metallb` prints the next step"
                .to_owned(),
        )),
        0 => Err(Failure::Failed(format!(
            "there is no speaker pod in {place} (labels {}); install ferrolb with its Helm chart, or locate its speakers with \
             --namespace and --selector. If it is installed, `kubectl describe daemonset` in its namespace says why there are no pods",
            selector.unwrap_or("app.kubernetes.io/name=ferrolb,app.kubernetes.io/component=speaker"),
        ))),
        _ => {
            let names = namespaces.into_iter().collect::<Vec<_>>().join(" and ");
            Err(Failure::BadInput(format!("speakers run in namespaces {names}; choose one with --namespace")))
        }
    }
}

/// Whether a migration keeps ferrolb's speakers off all nodes.
async fn awaits_migration(client: &Client) -> bool {
    let nodes = Api::<Node>::all(client.clone());
    let count = async |selector: &str| {
        nodes.list_metadata(&ListParams::default().labels(selector).limit(1)).await.map(|list| list.items.len()).ok()
    };
    count(LEFT_TO_METALLB).await == Some(1) && count(&format!("!{LEFT_TO_METALLB}")).await == Some(0)
}

/// Lists pods. Without a namespace: in all namespaces if that is allowed, else in those where speakers usually are.
async fn list(client: &Client, namespace: Option<&str>, selector: &str) -> Result<Vec<Pod>, Failure> {
    let failed = |error: kube::Error| {
        let remedy = if matches!(error, kube::Error::Service(_)) { WITHOUT_API_SERVER } else { "" };
        Failure::Failed(failed_to("list pods", &error) + remedy)
    };
    if let Some(namespace) = namespace {
        return pages(&Api::namespaced(client.clone(), namespace), selector).await.map_err(failed);
    }
    match pages(&Api::all(client.clone()), selector).await {
        Err(kube::Error::Api(status)) if status.code == 403 => {
            let mut found = Vec::new();
            let mut allowed = false;
            for namespace in BTreeSet::from([DEFAULT_NAMESPACE, client.default_namespace()]) {
                match pages(&Api::namespaced(client.clone(), namespace), selector).await {
                    Ok(pods) => {
                        allowed = true;
                        found.extend(pods);
                    }
                    Err(kube::Error::Api(status)) if status.code == 403 => {}
                    Err(error) => return Err(failed(error)),
                }
            }
            if allowed { Ok(found) } else { Err(failed(kube::Error::Api(status))) }
        }
        pods => pods.map_err(failed),
    }
}

async fn pages(pods: &Api<Pod>, selector: &str) -> kube::Result<Vec<Pod>> {
    list_all(pods, ListParams::default().labels(selector)).await
}

/// The pods of the controllers in a namespace.
///
/// # Errors
/// The API server refuses the request.
pub(crate) async fn controller_pods(client: &Client, namespace: &str) -> Result<Vec<Pod>, Failure> {
    let mut pods = list(client, Some(namespace), CONTROLLER_COMPONENT).await?;
    pods.retain(is_ours);
    Ok(pods)
}

/// Whether a pod is one that [`find`] returns without a selector.
pub(crate) fn is_speaker(pod: &Pod) -> bool {
    is_ours(pod) && pod.labels().iter().any(|(key, value)| COMPONENT.split_once('=') == Some((key, value)))
}

pub(crate) fn is_ready(pod: &Pod) -> bool {
    condition(pod, "Ready") == Some(true)
}

/// Whether a condition of a pod is true; `None`: the pod does not have it.
fn condition(pod: &Pod, kind: &str) -> Option<bool> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|condition| condition.type_ == kind).map(|condition| condition.status == "True")
}

/// The state of a pod that cannot run a command, to follow "the pod"; `None`: it can.
pub(crate) fn unavailable(pod: &Pod) -> Option<String> {
    let status = pod.status.clone().unwrap_or_default();
    let phase = status.phase.as_deref().unwrap_or("Pending");
    if phase != "Running" && pod.metadata.deletion_timestamp.is_some() {
        return Some("is being deleted".to_owned());
    }

    let name = main_container(pod).map(|container| &container.name);
    let container = status.container_statuses.iter().flatten().find(|container| Some(&container.name) == name);
    if let Some(reason) = container.and_then(|container| container.state.as_ref()?.waiting.as_ref()?.reason.as_ref()) {
        // A migration deletes such a pod before anyone can look at it.
        let last_words =
            container.and_then(|container| container.last_state.as_ref()?.terminated.as_ref()?.message.as_ref());
        return Some(match last_words.and_then(|message| message.lines().next_back()) {
            Some(line) => format!("is in {reason}: {line}"),
            None => format!("is in {reason}"),
        });
    }

    let mut conditions = status.conditions.iter().flatten();
    let unscheduled = conditions.find(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
    if let Some(message) = unscheduled.and_then(|condition| condition.message.as_ref()) {
        return Some(format!("is not scheduled: {message}"));
    }
    (phase != "Running").then(|| format!("is {phase}"))
}

/// Whether a pod with a component label is ferrolb's: MetalLB's pods have the same label.
fn is_ours(pod: &Pod) -> bool {
    let named = pod.labels().get(NAME_LABEL).is_some_and(|name| name == PRODUCT);
    let runs = |container: &Container| {
        let command = container.command.iter().flatten();
        command.chain(&container.image).any(|text| text.contains(PRODUCT))
    };
    named || pod.spec.as_ref().is_some_and(|spec| spec.containers.iter().any(runs))
}

/// The container of the daemon, which may have sidecars.
fn main_container(pod: &Pod) -> Option<&Container> {
    let containers = &pod.spec.as_ref()?.containers;
    containers
        .iter()
        .find(|container| [CONTAINER, "controller"].contains(&container.name.as_str()))
        .or(containers.first())
}

/// A pod of ferrolb as the place to run a command in.
pub(crate) fn speaker(pod: &Pod) -> Speaker {
    let container = main_container(pod);
    let arguments = container.and_then(|container| container.args.as_deref()).unwrap_or_default();
    Speaker {
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default(),
        namespace: pod.namespace().unwrap_or_default(),
        pod: pod.name_any(),
        container: container.map_or(CONTAINER.to_owned(), |container| container.name.clone()),
        socket: socket(arguments),
        unavailable: unavailable(pod).map(|state| format!("its pod {state}")),
        // The node lifecycle controller changes only the condition Ready (`MarkPodsNotReady` in Kubernetes 1.34,
        // pkg/controller/util/node/controller_utils.go); a kubelet changes both.
        node_not_ready: condition(pod, "Ready") == Some(false) && condition(pod, "ContainersReady") == Some(true),
    }
}

/// Value of the last `--admin-socket` among `arguments`, written with one dash or two.
fn socket(arguments: &[String]) -> Option<String> {
    let mut socket = None;
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let Some(flag) = argument.strip_prefix('-').map(|flag| flag.strip_prefix('-').unwrap_or(flag)) else {
            continue;
        };
        match flag.split_once('=') {
            Some(("admin-socket", path)) => socket = Some(path.to_owned()),
            None if flag == "admin-socket" => socket = arguments.next().cloned(),
            _ => {}
        }
    }
    socket
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(value: &serde_json::Value) -> Pod {
        serde_json::from_value(value.clone()).unwrap()
    }

    #[test]
    fn speakers_of_metallb_are_not_ours_and_ours_are_under_any_name() {
        let labelled = |name: &str, image: &str, command: &[&str]| {
            is_ours(&pod(&json!({
                "metadata": {"labels": {"app.kubernetes.io/name": name}},
                "spec": {"containers": [{"name": "speaker", "image": image, "command": command}]},
            })))
        };
        assert!(!labelled("metallb", "metallb/speaker:v0.16.1", &["/speaker"]));
        assert!(labelled("ferrolb", "registry.example/lb:1", &["/lb"]));
        assert!(labelled("metallb", "registry.example/lb:1", &["/usr/local/bin/ferrolb-speaker"]));
        assert!(labelled("metallb", "ferrolb:0.2.0", &[]));
    }

    #[test]
    fn the_last_admin_socket_flag_wins() {
        let socket_of = |arguments: &[&str]| socket(&arguments.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(socket_of(&["--port=9120"]), None);
        assert_eq!(socket_of(&["--admin-socket=/a", "-admin-socket=/b"]).as_deref(), Some("/b"));
        assert_eq!(socket_of(&["--admin-socket", "/c", "--port=1"]).as_deref(), Some("/c"));
    }

    #[test]
    fn a_pod_that_does_not_run_says_so() {
        let state = |status: serde_json::Value| speaker(&pod(&json!({"metadata": {}, "status": status}))).unavailable;
        assert_eq!(state(json!({"phase": "Running"})), None);
        assert_eq!(state(json!({})).as_deref(), Some("its pod is Pending"));
        assert_eq!(state(json!({"phase": "Failed"})).as_deref(), Some("its pod is Failed"));

        let last = json!({"terminated": {"exitCode": 128, "message": "starting\nno such file\n"}});
        let waiting =
            json!({"name": "speaker", "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": last});
        let crashing = pod(&json!({
            "metadata": {}, "spec": {"containers": [{"name": "speaker"}]},
            "status": {"phase": "Running", "containerStatuses": [waiting]},
        }));
        assert_eq!(speaker(&crashing).unavailable.as_deref(), Some("its pod is in CrashLoopBackOff: no such file"));
    }
}
