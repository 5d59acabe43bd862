//! The [defects](Defect) of nodes, and the faults by which speakers name them.

use serde_json::{Value, json};

use super::Lab;
use crate::defect::{Defect, TAKEN_FILE, taken_address};
use crate::error::Error;
use crate::layout::BACKEND_PORT;
use crate::protocol::{Fault, Request};

impl Lab {
    /// Gives a node a defect, until it is healed.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no node, and for a defect that this lab cannot have.
    pub fn impair(&self, node: &str, defect: Defect) -> Result<(), Error> {
        let speaker = format!("speaker-{node}");
        let restarts =
            defect == Defect::LateProxy && self.state()?.processes.iter().any(|process| process.name == speaker);
        if restarts {
            self.stop(node)?;
        }

        self.done(&Request::Fault(Fault::Impair { node: node.to_owned(), defect }))?;
        if restarts {
            self.start(node)?;
        }

        if defect == Defect::ForeignHost {
            self.apply_taken(&[node.to_owned()])?;
            self.wait_for_fault(&[node], defect.fault_code())?;
            self.apply_taken(&self.layout().node_names())?;
            self.kill(node)?;
        }
        Ok(())
    }

    /// Waits until the speaker of one of these nodes has a fault with this code, and returns its message.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when none has.
    pub fn wait_for_fault<S: AsRef<str>>(&self, nodes: &[S], code: &str) -> Result<String, Error> {
        let message = |node: &S| {
            let status: Value =
                serde_json::from_str(&self.ferrolb(node.as_ref(), &["status", "--output=json"]).ok()?).ok()?;
            let fault =
                status.get("faults")?.as_array()?.iter().find(|fault| fault.get("code") == Some(&json!(code)))?;
            Some(fault.get("message")?.as_str()?.to_owned())
        };
        self.wait_for(&format!("the status has the fault {code}"), |_| nodes.iter().find_map(message))
    }

    /// Applies the Service `default/taken`, which only these nodes may announce.
    fn apply_taken(&self, nodes: &[String]) -> Result<(), Error> {
        let address = taken_address(self.layout());
        let family = if address.contains(':') { "IPv6" } else { "IPv4" };
        let mut endpoints = Vec::new();
        for node in self.layout().nodes().filter(|node| nodes.contains(&node.name)) {
            let pod = node.pod.as_ref().and_then(|pod| pod.addresses.first());
            endpoints.push(json!({ "addresses": [pod], "nodeName": node.name }));
        }

        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": "taken", "namespace": "default" },
            "spec": {
                "type": "LoadBalancer", "loadBalancerIP": address, "ipFamilies": [family], "externalTrafficPolicy": "Local",
                "ports": [{ "name": "http", "port": 80 }],
            },
        });
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": { "name": "taken", "namespace": "default", "labels": { "kubernetes.io/service-name": "taken" } },
            "addressType": family, "ports": [{ "name": "http", "port": BACKEND_PORT }], "endpoints": endpoints,
        });
        self.apply(TAKEN_FILE, &format!("{service}\n---\n{slice}\n"))
    }
}
