//! The rule that no healthy node has a fault.
//!
//! A fault may outlast its cause. So a repaired node counts as healthy from the first sample in which no speaker blames it.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::layout::host_of;

/// The faults that tell of the last ten minutes, and so of every fault of a run.
const OF_THE_PAST: [&str; 2] = ["flapping", "addressConflict"];

/// The part of a speaker's status that counts.
#[derive(Debug, Default, Deserialize)]
pub struct Status {
    faults: Vec<ReportedFault>,
}

#[derive(Debug, Deserialize)]
struct ReportedFault {
    code: String,
    object: String,
    message: String,
}

impl Status {
    /// Whether the speaker finds nothing wrong at present.
    pub fn is_clean(&self) -> bool {
        self.present().next().is_none()
    }

    /// Whether a fault is about this Node, also one that tells of the past.
    pub(super) fn blames(&self, node_name: &str) -> bool {
        self.faults.iter().any(|fault| fault.object.strip_prefix("Node ") == Some(node_name))
    }

    fn present(&self) -> impl Iterator<Item = &ReportedFault> {
        self.faults.iter().filter(|fault| !OF_THE_PAST.contains(&fault.code.as_str()))
    }
}

/// The nodes that may still have a fault.
#[derive(Debug, Default)]
pub(super) struct Blame {
    pub(super) suspects: BTreeSet<String>,
}

impl Blame {
    /// Judges the statuses of the nodes that are repaired or never had a fault. Returns the violation.
    pub(super) fn sample(&mut self, statuses: &[(String, Status)]) -> Option<String> {
        let mut remaining = self.suspects.clone();
        remaining.retain(|suspect| statuses.iter().all(|(reporter, _)| reporter != suspect));

        for (reporter, status) in statuses {
            for ReportedFault { code, object, message } in status.present() {
                let mut causes = self.suspects.clone();
                // A Service may have lost any node.
                if !object.starts_with("Service ") {
                    causes.retain(|suspect| {
                        suspect == reporter || object.strip_prefix("Node ").map(host_of) == Some(suspect)
                    });
                }
                if causes.is_empty() {
                    return Some(format!("{reporter} has the fault {code} for {object} without a cause: {message}"));
                }
                remaining.append(&mut causes);
            }
        }
        self.suspects = remaining;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_a_violation_once_its_node_was_seen_without() {
        let statuses = |objects: &[&str]| {
            let fault = |object: &&str| ReportedFault {
                code: "linkFailed".into(),
                object: (*object).into(),
                message: String::new(),
            };
            [
                ("a".to_owned(), Status { faults: objects.iter().map(fault).collect() }),
                ("b".to_owned(), Status::default()),
            ]
        };
        let mut blame = Blame { suspects: ["b".to_owned()].into() };

        assert_eq!(blame.sample(&statuses(&["Node b", "Service default/web"])), None);
        assert!(blame.sample(&statuses(&["Node a"])).is_some());
        assert_eq!(blame.sample(&statuses(&[])), None);
        for object in ["Node b", "Service default/web", "Setting rp_filter"] {
            assert!(blame.sample(&statuses(&[object])).is_some(), "{object}");
        }
    }
}
