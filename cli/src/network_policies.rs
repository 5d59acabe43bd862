//! NetworkPolicies in a cluster whose pod network is ferrolb's, which enforces none.

use ferrolb_speaker::admin::{Fault, FaultCode};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

use crate::api_server::{block_on, failed_to, list_all};
use crate::speakers::{COMPONENT, SpeakerArgs};

/// Parts of the names of DaemonSets that enforce policies. The chart's notes have the same list.
const ENFORCERS: [&str; 6] = ["kube-router", "kube-network-policies", "calico-node", "canal", "cilium", "antrea-agent"];

/// A remark for each policy that no known program enforces. It is no fault, since k3s, for one, enforces policies without a pod.
pub(crate) fn remarks(args: &SpeakerArgs, namespace: &str) -> Vec<Fault> {
    let read = block_on(async {
        let client = args.api_server.client().await?;
        Ok(if has_pod_network(&client, namespace).await { unenforced(&client).await } else { Ok(Vec::new()) })
    });

    let remark = |name: String, message: &str| Fault::new(FaultCode::PolicyNotEnforced, "NetworkPolicy", name, message);
    match read {
        Ok(Ok(names)) => {
            let message = "ferrolb's pod network does not enforce it, and no known DaemonSet does; run kube-router as a firewall (pod-network.md)";
            names.into_iter().map(|name| remark(name, message)).collect()
        }
        Ok(Err(error)) => vec![remark("*".to_owned(), &failed_to("check whether policies are enforced", &error))],
        // The other checks report that there is no API server.
        Err(_) => Vec::new(),
    }
}

async fn has_pod_network(client: &Client, namespace: &str) -> bool {
    let pods =
        Api::<Pod>::namespaced(client.clone(), namespace).list(&ListParams::default().labels(COMPONENT).limit(1)).await;
    let containers = pods.into_iter().flatten().filter_map(|pod| pod.spec).flat_map(|spec| spec.containers);
    containers.filter_map(|container| container.env).flatten().any(|variable| variable.name == "FERROLB_CNI_CONF_DIR")
}

async fn unenforced(client: &Client) -> kube::Result<Vec<String>> {
    let policies = list_all(&Api::<NetworkPolicy>::all(client.clone()), ListParams::default()).await?;
    if policies.is_empty() || list_all(&Api::all(client.clone()), ListParams::default()).await?.iter().any(enforces) {
        return Ok(Vec::new());
    }
    Ok(policies
        .iter()
        .map(|policy| format!("{}/{}", policy.namespace().unwrap_or_default(), policy.name_any()))
        .collect())
}

fn enforces(daemon_set: &DaemonSet) -> bool {
    let containers = daemon_set.spec.iter().flat_map(|spec| &spec.template.spec).flat_map(|pod| &pod.containers);
    let mut arguments = containers.flat_map(|container| &container.args).flatten();
    ENFORCERS.iter().any(|name| daemon_set.name_any().contains(name))
        && daemon_set.status.as_ref().is_some_and(|status| status.number_ready > 0)
        && arguments.all(|argument| argument != "--run-firewall=false")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_running_firewall_enforces_policies() {
        for (name, flag, ready, expected) in [
            ("kube-router", true, 1, true),
            ("kube-router", false, 1, false),
            ("kube-router", true, 0, false),
            ("kube-proxy", true, 1, false),
        ] {
            let pod = json!({ "containers": [{ "args": [format!("--run-firewall={flag}")] }] });
            let object = json!({ "metadata": { "name": name }, "spec": { "template": { "spec": pod } }, "status": { "numberReady": ready } });
            assert_eq!(enforces(&serde_json::from_value(object).unwrap()), expected, "{name} {flag} {ready}");
        }
    }
}
