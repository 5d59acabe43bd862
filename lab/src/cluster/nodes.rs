//! The orderly shutdown of a node, and its return to the cluster.

use serde_json::Value;

use super::Cluster;
use crate::error::Error;

impl Cluster {
    /// Powers a node off after the program `speaker` has handled SIGTERM, as systemd does.
    pub(crate) fn shut_down(&self, node: &str, speaker: &str) -> Result<(), Error> {
        // The kubelet would start the speaker again.
        self.signal(node, "kubelet", "STOP")?;
        self.signal(node, speaker, "TERM")?;
        self.wait_for(&format!("{speaker} has ended on {node}"), |cluster| {
            cluster.try_signal(node, speaker, "0").ok().filter(|runs| !runs)
        })?;
        self.lab().kill(node)
    }

    /// Repairs and uncordons a node, and waits until Kubernetes uses it again.
    pub(crate) fn heal(&self, node: &str) -> Result<(), Error> {
        self.heal_with(node, || self.lab().heal(node))?;
        self.wait_until_in_use(node)
    }

    /// Runs `repair`, and uncordons the node. If the node was away, waits until Kubernetes uses it again.
    pub(crate) fn heal_with(&self, node: &str, repair: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let hosts = self.lab().state()?.hosts;
        let was_away = hosts.iter().any(|state| state.host.name == node && !state.is_connected());
        let lease = self.wait_for(&format!("{node} has a Lease"), |cluster| cluster.lease_renewed(node))?;

        repair()?;
        self.kubectl(&["uncordon", node])?;

        // Kubernetes taints a node that was away for 40 s, and the node's speaker drains it until that taint goes.
        if was_away {
            let renewed = |cluster: &Self| cluster.lease_renewed(node).filter(|now| *now != lease);
            self.wait_for(&format!("the kubelet of {node} is back"), renewed)?;
            self.wait_until_in_use(node)?;
        }
        Ok(())
    }

    /// Waits until a Node is ready and has no taint.
    fn wait_until_in_use(&self, node: &str) -> Result<(), Error> {
        self.wait_for(&format!("{node} is ready and has no taint"), |cluster| {
            let object = cluster.get(&["node", node]).ok()?;
            (is_ready(&object) && object.pointer("/spec/taints").is_none()).then_some(())
        })
    }
}

/// Whether a pod or a Node is ready.
pub(crate) fn is_ready(object: &Value) -> bool {
    let conditions = object.pointer("/status/conditions").and_then(Value::as_array);
    conditions.into_iter().flatten().any(|condition| {
        let field = |name: &str| condition.get(name).and_then(Value::as_str);
        field("type") == Some("Ready") && field("status") == Some("True")
    })
}
