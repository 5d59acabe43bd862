//! Whether a controller assigns addresses.

use std::time::Duration;

use ferrolb_speaker::admin::{DownNodes, Fault, FaultCode};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt};

use crate::api_server::block_on;
use crate::metrics;
use crate::output::Failure;
use crate::speakers::{SpeakerArgs, controller_pods, is_ready, speaker, unavailable};

/// The line of the metrics by which a controller says that it leads. The Lease would need a further permission, and a right clock here.
const LEADING: &str = "ferrolb_controller_leader 1";
/// Name of the container's port with the metrics.
const METRICS_PORT: &str = "metricshttps";

/// The fault of the controllers in a namespace; `None`: one of them leads.
///
/// # Errors
/// The pods cannot be listed, or a ready one does not say whether it leads.
pub(crate) fn fault(args: &SpeakerArgs, namespace: &str, down: &DownNodes) -> Result<Option<Fault>, Failure> {
    block_on(async {
        let client = args.api_server.client().await?;
        let pods = controller_pods(&client, namespace).await?;
        let ready: Vec<&Pod> = pods.iter().filter(|pod| is_ready(pod) && !down.contains(&speaker(pod).node)).collect();

        let (code, message) = if ready.is_empty() {
            (
                FaultCode::NoController,
                format!("no controller is ready, so no address is assigned: {}", state(&pods, down)),
            )
        } else if has_leader(&client, &ready, args.timeout()).await? {
            return Ok(None);
        } else if pods.iter().any(|pod| is_ready(pod) && !ready.contains(&pod)) {
            let message =
                "a controller is on a node that is down; no address is assigned until another has taken the Lease";
            (FaultCode::NoLeader, message.to_owned())
        } else {
            (
                FaultCode::NoLeader,
                "no running controller holds the Lease, so no address is assigned; that of a former one expires within 15 s".to_owned(),
            )
        };
        Ok(Some(Fault::new(code, "Namespace", namespace, message)))
    })
}

/// The state of the first of some pods that are not ready.
fn state(pods: &[Pod], down: &DownNodes) -> String {
    let Some(pod) = pods.first() else { return "there is no controller pod".to_owned() };
    let node = speaker(pod).node;
    if down.contains(&node) {
        return format!("pod {} is on {node}, which is down", pod.name_any());
    }

    let state = unavailable(pod).unwrap_or_else(|| "is not ready; see its log".to_owned());
    format!("pod {} {state}", pod.name_any())
}

async fn has_leader(client: &Client, pods: &[&Pod], timeout: Duration) -> Result<bool, Failure> {
    let mut answers: FuturesUnordered<_> = pods.iter().map(|pod| leads(client, pod, timeout)).collect();
    let mut result = Ok(false);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(true) => return Ok(true),
            Ok(false) => {}
            Err(failure) => result = Err(failure),
        }
    }
    result
}

async fn leads(client: &Client, pod: &Pod, timeout: Duration) -> Result<bool, Failure> {
    let failed = |why: &str| Failure::Failed(format!("pod {}: {why}", pod.name_any()));
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let mut ports = containers.flat_map(|container| container.ports.iter().flatten());
    let port =
        ports.find(|port| port.name.as_deref() == Some(METRICS_PORT)).ok_or_else(|| failed("it serves no metrics"))?;

    let text = metrics::of_pod(client, &speaker(pod), port.container_port, timeout).await;
    Ok(text.map_err(|why| failed(&why))?.lines().any(|line| line == LEADING))
}
