//! NetworkPolicies in a cluster whose pod network is ferrolb's, which enforces none.

use std::collections::BTreeSet;

use ferrolb_speaker::admin::{DownNodes, Fault, FaultCode};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Container, Node, Pod, PodSpec};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, Client, ResourceExt};

use crate::api_server::{block_on, failed_to, list_all};
use crate::speakers::{COMPONENT, SpeakerArgs, is_ready};

/// Parts of the names of DaemonSets, or of their images, that enforce policies. The chart's notes have the same list.
const FIREWALLS: [&str; 6] = ["kube-router", "kube-network-policies", "calico-node", "canal", "cilium", "antrea-agent"];
/// The annotation of the speakers' DaemonSet for `acceptUnenforcedPolicies`.
const UNENFORCED_POLICIES: &str = "ferrolb.io/unenforced-policies";
/// The annotation in which k3s lists its arguments, including those from its configuration file.
const K3S_ARGUMENTS: &str = "k3s.io/node-args";
/// Age until which a firewall's pod need not be ready, so that a rolling update is no fault.
const STARTS_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// The firewall that is built into k3s, and has no pod.
#[derive(Debug, PartialEq, Eq)]
enum K3sFirewall {
    Enabled,
    /// Disabled, or the cluster is no k3s.
    Absent,
    /// The servers decide, and none of them has a Node.
    Unknown,
}

/// The faults of policies that no known program enforces, or a remark if the reader cannot know.
pub(crate) fn check(args: &SpeakerArgs, namespace: &str, down: &DownNodes) -> Vec<Fault> {
    let read = block_on(async { Ok(unenforced(&args.api_server.client().await?, namespace, down).await) });
    match read {
        Ok(Ok(faults)) => faults,
        Ok(Err(error)) => {
            let is_forbidden = matches!(&error, kube::Error::Api(status) if status.code == 403);
            let code = if is_forbidden { FaultCode::PolicyNotChecked } else { FaultCode::NotChecked };
            vec![Fault::new(code, "NetworkPolicy", "*", failed_to("check whether policies are enforced", &error))]
        }
        // The other checks report that there is no API server.
        Err(_) => Vec::new(),
    }
}

async fn unenforced(client: &Client, namespace: &str, down: &DownNodes) -> kube::Result<Vec<Fault>> {
    let speakers =
        list_all(&Api::namespaced(client.clone(), namespace), ListParams::default().labels(COMPONENT)).await?;
    let with_pod_network: BTreeSet<&str> =
        speakers.iter().filter(|pod| has_pod_network(pod)).filter_map(node_name).collect();
    if with_pod_network.is_empty() {
        return Ok(Vec::new());
    }
    let policies = list_all(&Api::<NetworkPolicy>::all(client.clone()), ListParams::default()).await?;
    if policies.is_empty() {
        return Ok(Vec::new());
    }
    let daemon_sets = list_all(&Api::<DaemonSet>::all(client.clone()), ListParams::default()).await?;
    if daemon_sets.iter().any(|daemon_set| accepts_unenforced(daemon_set, namespace)) {
        return Ok(Vec::new());
    }

    let mut nodes = list_all(&Api::<Node>::all(client.clone()), ListParams::default()).await?;
    let firewalls = firewall_pods(client, &daemon_sets).await?;
    match (k3s_firewall(&nodes), firewalls.is_empty()) {
        (K3sFirewall::Enabled, _) => return Ok(Vec::new()),
        (K3sFirewall::Unknown, true) => {
            let message =
                "k3s enforces policies unless its servers have --disable-network-policy, and no server has a Node";
            return Ok(vec![Fault::new(FaultCode::PolicyNotChecked, "NetworkPolicy", "*", message)]);
        }
        (K3sFirewall::Absent, true) => return Ok(policies.iter().map(policy_fault).collect()),
        (K3sFirewall::Absent | K3sFirewall::Unknown, false) => {}
    }

    // A node that is down has a fault of its own.
    nodes.retain(|node| {
        let name = node.name_any();
        with_pod_network.contains(name.as_str()) && !down.contains(&name) && is_node_ready(node)
    });
    let mut faults = Vec::new();
    for node in &nodes {
        if let Some(message) = problem(node, &firewalls, Timestamp::now())
            && (is_schedulable(node) || has_pods(client, node).await?)
        {
            faults.push(Fault::new(FaultCode::PolicyNotEnforced, "Node", node.name_any(), message));
        }
    }
    Ok(faults)
}

fn policy_fault(policy: &NetworkPolicy) -> Fault {
    let name = format!("{}/{}", policy.namespace().unwrap_or_default(), policy.name_any());
    let message = "it has no effect: ferrolb's pod network does not enforce it, and no known firewall runs";
    Fault::new(FaultCode::PolicyNotEnforced, "NetworkPolicy", name, message)
}

/// The reason why policies do not hold on a node; `None`: they do.
fn problem(node: &Node, firewalls: &[Pod], now: Timestamp) -> Option<String> {
    let name = node.name_any();
    let mut problem = "no firewall's pod runs on it, so NetworkPolicies do not apply to its pods".to_owned();
    for pod in firewalls.iter().filter(|pod| node_name(pod) == Some(&name)) {
        let pod_name = format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any());
        let is_starting = pod.creation_timestamp().is_some_and(|time| now.duration_since(time.0) < STARTS_WITHIN);
        let is_ending = pod.metadata.deletion_timestamp.as_ref().is_some_and(|deadline| now < deadline.0);

        if !is_ready(pod) && !is_starting && !is_ending {
            problem = format!("pod {pod_name} is not ready, so NetworkPolicies do not apply to new pods; see its log");
        } else {
            let flag = missing_family(pod, node)?;
            problem =
                format!("pod {pod_name} lacks {flag}=true, so NetworkPolicies do not apply to that address family");
        }
    }
    Some(problem)
}

/// The flag that a kube-router lacks for a family of the node's podCIDRs.
fn missing_family(pod: &Pod, node: &Node) -> Option<&'static str> {
    let spec = pod.spec.as_ref()?;
    if !is_program(&pod.name_any(), spec, "kube-router") {
        return None;
    }
    for cidr in node.spec.as_ref()?.pod_cidrs.as_ref()? {
        let (flag, default) = if cidr.contains(':') { ("--enable-ipv6", false) } else { ("--enable-ipv4", true) };
        if !boolean_flag(spec, flag).unwrap_or(default) {
            return Some(flag);
        }
    }
    None
}

/// The pods of all known firewalls. A pod's own arguments count, as it may be older than its DaemonSet's.
async fn firewall_pods(client: &Client, daemon_sets: &[DaemonSet]) -> kube::Result<Vec<Pod>> {
    let mut pods = Vec::new();
    for daemon_set in daemon_sets {
        let Some(spec) = &daemon_set.spec else { continue };
        let Some(template) = &spec.template.spec else { continue };
        let Ok(selector) = Selector::try_from(spec.selector.clone()) else { continue };
        if FIREWALLS.iter().any(|program| is_program(&daemon_set.name_any(), template, program)) {
            let api = Api::<Pod>::namespaced(client.clone(), &daemon_set.namespace().unwrap_or_default());
            pods.extend(list_all(&api, ListParams::default().labels_from(&selector)).await?);
        }
    }
    pods.retain(runs_firewall);
    Ok(pods)
}

fn is_program(name: &str, spec: &PodSpec, program: &str) -> bool {
    name.contains(program)
        || spec.containers.iter().flat_map(|container| &container.image).any(|image| image.contains(program))
}

fn runs_firewall(pod: &Pod) -> bool {
    pod.spec.as_ref().is_some_and(|spec| boolean_flag(spec, "--run-firewall").unwrap_or(true))
}

/// The last value of a flag of a Go program, also within a shell's command; `None`: it is not given.
fn boolean_flag(spec: &PodSpec, flag: &str) -> Option<bool> {
    let line =
        |container: &Container| [container.command.clone(), container.args.clone()].into_iter().flatten().flatten();
    let mut value = None;
    for argument in spec.containers.iter().flat_map(line) {
        for word in argument.split_whitespace() {
            let (name, text) = word.split_once('=').unwrap_or((word, "true"));
            if name == flag {
                value = Some(!is_false(text));
            }
        }
    }
    value
}

fn is_false(text: &str) -> bool {
    ["0", "f", "false"].contains(&text.to_lowercase().as_str())
}

fn k3s_firewall(nodes: &[Node]) -> K3sFirewall {
    let mut firewall = K3sFirewall::Absent;
    for text in nodes.iter().filter_map(|node| node.annotations().get(K3S_ARGUMENTS)) {
        let arguments: Vec<String> = serde_json::from_str(text).unwrap_or_default();
        if !arguments.iter().any(|argument| argument == "server") {
            firewall = K3sFirewall::Unknown;
            continue;
        }

        // All servers must agree on this flag. k3s lists `--flag=value` as two arguments.
        let Some(flag) = arguments.iter().rposition(|argument| argument == "--disable-network-policy") else {
            return K3sFirewall::Enabled;
        };
        let is_enabled = arguments.get(flag + 1).is_some_and(|value| is_false(value));
        return if is_enabled { K3sFirewall::Enabled } else { K3sFirewall::Absent };
    }
    firewall
}

fn accepts_unenforced(daemon_set: &DaemonSet, namespace: &str) -> bool {
    daemon_set.metadata.namespace.as_deref() == Some(namespace)
        && daemon_set.annotations().get(UNENFORCED_POLICIES).is_some_and(|value| value == "accepted")
}

fn has_pod_network(speaker: &Pod) -> bool {
    let containers = speaker.spec.iter().flat_map(|spec| &spec.containers);
    containers.flat_map(|container| &container.env).flatten().any(|variable| variable.name == "FERROLB_CNI_CONF_DIR")
}

fn node_name(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

fn is_node_ready(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions).flatten();
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Whether the scheduler puts ordinary pods on a node.
fn is_schedulable(node: &Node) -> bool {
    node.spec.iter().flat_map(|spec| &spec.taints).flatten().all(|taint| taint.effect == "PreferNoSchedule")
}

/// Whether a node runs pods to which policies could apply.
async fn has_pods(client: &Client, node: &Node) -> kube::Result<bool> {
    let fields = format!("spec.nodeName={},spec.hostNetwork=false,status.phase=Running", node.name_any());
    Ok(!list_all(&Api::<Pod>::all(client.clone()), ListParams::default().fields(&fields)).await?.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn kube_router(node: &str, arguments: &[&str], ready: &str) -> Pod {
        let container = json!({ "image": "cloudnativelabs/kube-router", "args": arguments });
        from_value(json!({
            "metadata": { "name": "firewall-a", "creationTimestamp": "1970-01-01T00:00:00Z" },
            "spec": { "nodeName": node, "containers": [container] },
            "status": { "conditions": [{ "type": "Ready", "status": ready }] },
        }))
        .unwrap()
    }

    #[test]
    fn the_last_argument_decides_whether_kube_router_is_a_firewall() {
        for (arguments, expected) in [
            (&[][..], true),
            (&["--run-firewall=false"], false),
            (&["--run-firewall=false", "--run-firewall"], true),
            (&["--run-firewall=true", "--run-firewall=False"], false),
            (&["-c", "exec kube-router --run-firewall=0"], false),
        ] {
            assert_eq!(runs_firewall(&kube_router("a", arguments, "True")), expected, "{arguments:?}");
        }
    }

    #[test]
    fn a_node_needs_a_ready_firewall_for_each_of_its_families() {
        let (ipv4, dual) = (&["10.244.0.0/24"][..], &["10.244.0.0/24", "fd00::/64"][..]);
        for (cidrs, pod, age, expected) in [
            (ipv4, kube_router("a", &[], "True"), 60, None),
            (ipv4, kube_router("b", &[], "True"), 60, Some("no firewall")),
            (ipv4, kube_router("a", &[], "False"), 60, Some("is not ready")),
            (ipv4, kube_router("a", &[], "False"), 10, None),
            (dual, kube_router("a", &[], "True"), 60, Some("lacks --enable-ipv6")),
            (dual, kube_router("a", &["--enable-ipv6"], "True"), 60, None),
        ] {
            let node = from_value(json!({ "metadata": { "name": "a" }, "spec": { "podCIDRs": cidrs } })).unwrap();
            match (problem(&node, &[pod], Timestamp::from_second(age).unwrap()), expected) {
                (Some(problem), Some(part)) => assert!(problem.contains(part), "{problem}"),
                (problem, _) => assert_eq!(problem.as_deref(), expected),
            }
        }
    }

    #[test]
    fn the_servers_of_k3s_decide_about_its_firewall() {
        let agent = r#"["agent", "--server", "https://a:6443"]"#;
        for (arguments, expected) in [
            (&[][..], K3sFirewall::Absent),
            (&[agent], K3sFirewall::Unknown),
            (&[agent, r#"["server", "--flannel-backend", "none"]"#], K3sFirewall::Enabled),
            (&[agent, r#"["server", "--disable-network-policy"]"#], K3sFirewall::Absent),
            (&[r#"["server", "--disable-network-policy", "true"]"#, agent], K3sFirewall::Absent),
            (&[r#"["server", "--disable-network-policy", "false"]"#], K3sFirewall::Enabled),
        ] {
            let node = |text| from_value(json!({ "metadata": { "annotations": { K3S_ARGUMENTS: text } } })).unwrap();
            assert_eq!(k3s_firewall(&arguments.iter().map(node).collect::<Vec<Node>>()), expected, "{arguments:?}");
        }
    }
}
