//! MetalLB on a cluster that was started with [`Options::metallb`](super::Options::metallb).

use super::{Cluster, MetalLbMode};
use crate::apiserver;
use crate::error::Error;

/// Namespace in which MetalLB is installed.
pub const METALLB_NAMESPACE: &str = "metallb-system";
/// Label of the pods that serve the webhooks of MetalLB and of FRR-K8s.
const WEBHOOK_SERVERS: &str = "app.kubernetes.io/component in (controller,statuscleaner)";
/// Values of MetalLB's chart for the lab's images.
const VALUES: &str = "\
controller: {image: {repository: metallb-controller, tag: test, pullPolicy: Never}, command: /usr/local/bin/controller}
speaker:
  image: {repository: metallb-speaker, tag: test, pullPolicy: Never}
  command: /usr/local/bin/speaker
frr-k8s:
  frrk8s:
    image: {repository: frr-k8s, tag: test}
    frr: {image: {repository: frr-k8s, tag: test}}
";

impl Cluster {
    /// Installs or upgrades [`apiserver::metallb_chart`] as the release `metallb`, waits for its pods, and applies its custom resources.
    ///
    /// # Errors
    /// As [`helm`](Self::helm), and as [`apply`](Self::apply) when MetalLB's webhook does not accept the resources in time.
    pub fn install_metallb(&self, mode: MetalLbMode, resources: &str) -> Result<(), Error> {
        let chart = apiserver::metallb_chart()?;
        let mut arguments = vec!["upgrade", "--install", "metallb", &chart, "--namespace", METALLB_NAMESPACE];
        arguments.extend(["--create-namespace", "--values", "-"]);
        if mode == MetalLbMode::Native {
            arguments.push("--set=frrk8s.enabled=false");
        }
        self.helm(&arguments, VALUES)?;

        // A webhook server writes its certificate into a Secret. The kubelet mounts that 60 to 90 s later, and the server looks for it with
        // a backoff of up to two more minutes (`ensureCertsMounted` in cert-controller 0.16.0). A changed annotation makes the kubelet
        // mount it at once.
        let annotate =
            ["annotate", "--overwrite", "pods", "--namespace", METALLB_NAMESPACE, "--selector", WEBHOOK_SERVERS];
        let available = ["wait", "deployments", "--all", "--for=condition=Available", "--timeout=1s"];
        let mut round = 0;
        let mut refusal = None;
        let accepted = self.wait_for("MetalLB's webhook accepts the resources", |cluster| {
            round += 1;
            let annotated = cluster.kubectl(&[&annotate[..], &[&format!("round={round}")]].concat());
            let is_served = annotated.and_then(|_| cluster.kubectl(&in_namespace(&available)));
            refusal = is_served.and_then(|_| cluster.apply(resources)).err();
            refusal.is_none().then_some(())
        });
        if let Some(error) = refusal {
            return Err(error);
        }
        accepted?;
        self.kubectl(&in_namespace(&["rollout", "status", "daemonsets", "--timeout=5m"])).map(drop)
    }
}

fn in_namespace<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    [arguments, &["--namespace", METALLB_NAMESPACE]].concat()
}
