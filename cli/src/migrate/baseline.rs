//! State that a migration must not change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Snapshot of the addresses of Services and the identities of custom resources.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Baseline {
    /// The addresses of each Service that has any.
    pub(super) addresses: BTreeMap<String, Vec<IpAddr>>,
    /// Services that a node announces.
    pub(super) announced: BTreeSet<String>,
    /// UID and generation of every custom resource, by `Kind name`. They change with the object and with its spec.
    pub(super) resources: BTreeMap<String, (String, i64)>,
    /// The BGP sessions of MetalLB.
    #[serde(default)]
    pub(super) sessions: SessionBaseline,
}

/// By node and BGPPeer, whether any run has seen MetalLB's session up. `None`: MetalLB had no speaker on the node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct SessionBaseline(pub(super) BTreeMap<String, Option<BTreeMap<String, bool>>>);

// === impl SessionBaseline ===

impl SessionBaseline {
    /// Whether a node needs no session with a peer. If MetalLB had no session at all, the routers were away, and that excuses nothing.
    pub(super) fn excuses(&self, node: &str, peer: &str) -> bool {
        let mut all = self.0.values().flatten().flat_map(BTreeMap::values);
        match self.0.get(node) {
            Some(Some(sessions)) => sessions.get(peer) == Some(&false) && all.any(|is_up| *is_up),
            Some(None) => true,
            None => false,
        }
    }
}

// === impl Baseline ===

impl Baseline {
    /// The differences of the state `now` from this one, as sentences. New Services and resources do not count.
    pub(super) fn differences(&self, now: &Self) -> Vec<String> {
        let mut differences = Vec::new();
        let list = |addresses: &[IpAddr]| addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        for (service, before) in &self.addresses {
            match now.addresses.get(service) {
                Some(after) if after == before => {}
                Some(after) => {
                    differences.push(format!("Service {service} had {}, and has {}", list(before), list(after)));
                }
                None => differences.push(format!("Service {service} had {}, and has none or is gone", list(before))),
            }
        }
        differences.extend(self.edits(now));
        differences
    }

    /// The differences of the custom resources alone.
    pub(super) fn edits(&self, now: &Self) -> Vec<String> {
        let mut differences = Vec::new();
        for (resource, (uid, generation)) in &self.resources {
            // The migration's own restrictions raise the generation of an L2Advertisement.
            let is_restrictable = resource.starts_with("L2Advertisement ");
            match now.resources.get(resource) {
                Some((same, unchanged)) if same == uid && (unchanged == generation || is_restrictable) => {}
                Some((same, _)) if same == uid => differences.push(format!("{resource} was changed")),
                Some(_) => differences.push(format!("{resource} was deleted and created again")),
                None => differences.push(format!("{resource} is gone")),
            }
        }
        differences
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_and_deleted_objects_are_named_and_new_ones_are_not() {
        let baseline = |address: &str, uid: &str, generation: i64| Baseline {
            addresses: [("default/web".to_owned(), vec![address.parse().unwrap()])].into(),
            resources: [("IPAddressPool p".to_owned(), (uid.to_owned(), generation))].into(),
            ..Baseline::default()
        };
        let before = baseline("192.0.2.1", "u", 1);
        assert_eq!(before.differences(&before), [""; 0]);
        assert_eq!(Baseline::default().differences(&before), [""; 0]);
        assert_eq!(
            before.differences(&baseline("192.0.2.2", "u", 2)),
            ["Service default/web had 192.0.2.1, and has 192.0.2.2", "IPAddressPool p was changed"]
        );
        let replaced = before.differences(&baseline("192.0.2.1", "v", 1));
        assert_eq!(replaced, ["IPAddressPool p was deleted and created again"]);
        let gone = ["Service default/web had 192.0.2.1, and has none or is gone", "IPAddressPool p is gone"];
        assert_eq!(before.differences(&Baseline::default()), gone);
    }
}
