//! Tells an update from an uninstallation. The chart annotates the DaemonSet for each kind of packet rules that outlives a speaker.

use std::time::Duration;

use ferrolb_source::kubernetes::OwnDaemonSet;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::plan::{KEEP_CONNECTIONS, RETURN_PATH};

const FEATURES: [&str; 2] = [KEEP_CONNECTIONS, RETURN_PATH];
/// Timeout for the API server's answer at shutdown, and again for the removal of the rules.
pub(super) const END_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval in which the DaemonSet is read until it has an annotation.
const RETRY: Duration = Duration::from_secs(10);

/// The speaker's DaemonSet.
pub(super) struct DaemonSet {
    object: OwnDaemonSet,
    /// A task that ends when the object has been seen with an annotation. Only then does a refusal mean anything.
    first_reading: AbortOnDropHandle<()>,
}

impl DaemonSet {
    pub(super) fn follow(object: OwnDaemonSet, tasks: &TaskTracker) -> Self {
        Self { first_reading: AbortOnDropHandle::new(tasks.spawn(annotated(object.clone()))), object }
    }

    /// The features that no later speaker will have: the DaemonSet is certainly gone, or lacks their annotations.
    pub(super) async fn uninstalled(&self) -> Vec<&'static str> {
        if !self.first_reading.is_finished() {
            return Vec::new();
        }
        let missing = tokio::time::timeout(END_TIMEOUT, self.object.missing_annotations(&FEATURES)).await;
        missing.ok().flatten().unwrap_or_default()
    }
}

async fn annotated(object: OwnDaemonSet) {
    let mut has_warned = false;
    while object.missing_annotations(&FEATURES).await.is_none_or(|missing| missing == FEATURES) {
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                "the speaker cannot get its DaemonSet, or the DaemonSet has neither the annotation {KEEP_CONNECTIONS} nor {RETURN_PATH}; an \
                 uninstallation would leave the packet rules in the kernel"
            );
        }
        tokio::time::sleep(RETRY).await;
    }
}
