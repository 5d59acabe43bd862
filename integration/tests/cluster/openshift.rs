//! OpenShift's restrictions of pods, as admission policies. Its plugin OwnerReferencesPermissionEnforcement is on in all tests.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use ferrolb_lab::cluster::Cluster;

use crate::common::{NAMESPACE, kind, minor_version};

/// Arguments of helm for OpenShift.
pub(crate) const ENABLED: [&str; 2] = ["--set", "openshift.enabled=true"];
const POLICIES: &str = include_str!("openshift.yaml");

/// The restrictions of new pods in ferrolb's namespace, until the value is dropped.
pub(crate) struct Restrictions<'a>(&'a Cluster);

impl<'a> Restrictions<'a> {
    /// Applies the policies, and waits until both are in force. `None`: the API server has no mutating policies.
    pub(crate) fn apply(cluster: &'a Cluster) -> Option<Self> {
        if kind().is_some() || minor_version() < 34 {
            return None;
        }
        cluster.apply(POLICIES).unwrap();
        let restrictions = Self(cluster);
        let in_force =
            |_: &Cluster| (!restrictions.user(false)?.is_empty() && restrictions.user(true).is_none()).then_some(());
        cluster.wait_for("a pod gets a user and not the node's network", in_force).unwrap();
        Some(restrictions)
    }

    /// The user that a new pod would get, empty for that of its image; `None`: it is refused.
    fn user(&self, host_network: bool) -> Option<String> {
        let run = ["run", "trial", "--image=none", "--dry-run=server", "--namespace", NAMESPACE];
        let overrides = format!(r#"--overrides={{"spec":{{"hostNetwork":{host_network}}}}}"#);
        let more = [overrides.as_str(), "--output=jsonpath={.spec.securityContext.runAsUser}"];
        self.0.kubectl(&[&run[..], &more].concat()).ok()
    }
}

impl Drop for Restrictions<'_> {
    fn drop(&mut self) {
        drop(self.0.kubectl_with(&["delete", "--filename", "-"], POLICIES));
        drop(self.0.wait_for("pods are not restricted", |_| self.user(true).filter(String::is_empty)));
    }
}
