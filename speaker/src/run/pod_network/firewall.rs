//! Lets the pods of a node that has booted wait for the program that enforces NetworkPolicies.
//!
//! As a pod network, kube-router installs no routes before it runs. As a firewall beside ferrolb it has no such hold on the traffic, so
//! the [marker](super::marker) waits for its rules. An empty file beside the CNI configuration says that the node had them before.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use super::folder::HAD_FIREWALL;

/// Longest wait. The program may have been removed on purpose.
const LONGEST_WAIT: Duration = Duration::from_secs(120);

/// The wait for the rules.
#[derive(Debug, Default)]
pub(super) struct Firewall {
    awaited_since: Option<Instant>,
}

impl Firewall {
    /// Notes that the node has a firewall. Fails with the reason while new pods have to wait for it.
    pub(super) fn check(
        &mut self,
        folder: &Path,
        has_network_policies: fn() -> bool,
        do_pods_start: bool,
        now: Instant,
    ) -> Result<(), String> {
        let note = folder.join(HAD_FIREWALL);
        if !note.exists() {
            // A folder that cannot be written is reported with the CNI configuration.
            if has_network_policies() {
                File::create(&note).and_then(|file| file.sync_all()).ok();
            }
        } else if !do_pods_start && !has_network_policies() {
            if now < *self.awaited_since.get_or_insert(now) + LONGEST_WAIT {
                return Err(format!(
                    "pods wait up to {} s for the rules of NetworkPolicies that the node had before its boot; start kube-router, or if \
                     it is gone, delete {}",
                    LONGEST_WAIT.as_secs(),
                    note.display()
                ));
            }
            tracing::warn!(
                "no program has restored the rules of NetworkPolicies since the boot; pods start without them"
            );
            fs::remove_file(&note).ok();
        }
        self.awaited_since = None;
        Ok(())
    }

    pub(super) const fn is_awaited(&self) -> bool {
        self.awaited_since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::clock::now;

    #[test]
    fn pods_wait_two_minutes_for_rules_that_do_not_return_and_only_after_one_boot() {
        let (folder, boot) = (tempfile::tempdir().unwrap(), now());
        let after = |seconds| boot + Duration::from_secs(seconds);
        Firewall::default().check(folder.path(), || true, true, boot).unwrap();

        let mut firewall = Firewall::default();
        for seconds in [0, 119] {
            let reason = firewall.check(folder.path(), || false, false, after(seconds)).unwrap_err();
            assert!(reason.contains(HAD_FIREWALL) && firewall.is_awaited(), "{reason}");
        }
        firewall.check(folder.path(), || false, false, after(120)).unwrap();
        assert!(!firewall.is_awaited());
        Firewall::default().check(folder.path(), || false, false, after(3600)).unwrap();
    }

    #[test]
    fn rules_that_vanish_on_a_running_node_hold_no_pod_back() {
        let (folder, mut firewall) = (tempfile::tempdir().unwrap(), Firewall::default());
        firewall.check(folder.path(), || true, true, now()).unwrap();
        firewall.check(folder.path(), || false, true, now()).unwrap();
        assert!(!firewall.is_awaited());
    }
}
