//! MetalLB on a cluster that was started with [`Options::metallb`](super::Options::metallb).

use super::Cluster;
use crate::apiserver;
use crate::error::Error;

/// Namespace in which MetalLB is installed.
pub const METALLB_NAMESPACE: &str = "metallb-system";
/// Label of MetalLB's controller.
const CONTROLLER: &str = "app.kubernetes.io/component=controller";
/// Values of MetalLB's chart: the lab's images, and no FRR, which layer 2 does not need.
const VALUES: &str = "\
controller: {image: {repository: metallb-controller, tag: test, pullPolicy: Never}, command: /usr/local/bin/controller}
speaker:
  image: {repository: metallb-speaker, tag: test, pullPolicy: Never}
  command: /usr/local/bin/speaker
  securityContext: {runAsUser: 0}
frrk8s: {enabled: false}
";

impl Cluster {
    /// Installs [`apiserver::metallb_chart`] as the release `metallb`, waits for its pods, and applies its custom resources.
    ///
    /// # Errors
    /// As [`helm`](Self::helm), and as [`apply`](Self::apply) when MetalLB's webhook does not accept the resources in time.
    pub fn install_metallb(&self, resources: &str) -> Result<(), Error> {
        let chart = apiserver::metallb_chart()?;
        let mut arguments = vec!["install", "metallb", &chart, "--namespace", METALLB_NAMESPACE];
        arguments.extend(["--create-namespace", "--wait", "--timeout=5m", "--values", "-"]);
        self.helm(&arguments, VALUES)?;

        // The controller can be ready before it has written its certificate into the Secret. The kubelet then mounts it 60 to 90 s later,
        // and the controller looks for it with a backoff of up to two more minutes (`ensureCertsMounted` in cert-controller 0.15.0).
        // A changed annotation makes the kubelet mount it at once.
        let annotate = ["annotate", "--overwrite", "pods", "--namespace", METALLB_NAMESPACE, "--selector", CONTROLLER];
        let mut round = 0;
        let mut refusal = None;
        let accepted = self.wait_for("MetalLB's webhook accepts the resources", |cluster| {
            round += 1;
            let annotated = cluster.kubectl(&[&annotate[..], &[&format!("round={round}")]].concat());
            refusal = annotated.and_then(|_| cluster.apply(resources)).err();
            refusal.is_none().then_some(())
        });
        match refusal {
            Some(error) => Err(error),
            None => accepted,
        }
    }
}
