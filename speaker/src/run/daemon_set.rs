//! Tells an update from an uninstallation, and a missing speaker from one that is not wanted.
//!
//! The chart annotates the DaemonSet for each kind of packet rules that outlives a speaker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::labels::LEFT_TO_METALLB;
use ferrolb_gossip::View;
use ferrolb_source::Cluster;
use ferrolb_source::kubernetes::OwnDaemonSet;
use tokio::sync::watch;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::plan::{KEEP_CONNECTIONS, RETURN_PATH};

const FEATURES: [&str; 2] = [KEEP_CONNECTIONS, RETURN_PATH];
/// Timeout for the API server's answer at shutdown, and again for the removal of the rules.
pub(super) const END_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval in which the DaemonSet is read until it has an annotation.
const RETRY: Duration = Duration::from_secs(10);
/// Interval in which Nodes and members are compared.
const COMPARE_EVERY: Duration = Duration::from_secs(2);

/// The speaker's DaemonSet.
pub(super) struct DaemonSet {
    object: OwnDaemonSet,
    /// A task that ends when the object has been seen with an annotation. Only then does a refusal mean anything.
    first_reading: AbortOnDropHandle<()>,
    unselected: watch::Receiver<BTreeSet<String>>,
    _follower: AbortOnDropHandle<()>,
    node_name: String,
    cluster: watch::Receiver<Arc<Cluster>>,
}

impl DaemonSet {
    pub(super) fn follow(
        object: OwnDaemonSet,
        node_name: &str,
        cluster: watch::Receiver<Arc<Cluster>>,
        view: &watch::Receiver<Arc<View>>,
        tasks: &TaskTracker,
    ) -> Self {
        let (sender, unselected) = watch::channel(BTreeSet::new());
        let follower = AbortOnDropHandle::new(tasks.spawn(follow_unselected(
            object.clone(),
            cluster.clone(),
            view.clone(),
            sender,
        )));
        Self {
            first_reading: AbortOnDropHandle::new(tasks.spawn(annotated(object.clone()))),
            object,
            unselected,
            _follower: follower,
            node_name: node_name.to_owned(),
            cluster,
        }
    }

    /// The Nodes that have no speaker on purpose.
    pub(super) fn unselected_nodes(&self) -> BTreeSet<String> {
        self.unselected.borrow().clone()
    }

    /// The features that no later speaker will have: the node returns to MetalLB, or the DaemonSet is certainly gone, or lacks their
    /// annotations.
    pub(super) async fn uninstalled(&self) -> Vec<&'static str> {
        if self
            .cluster
            .borrow()
            .nodes
            .get(&self.node_name)
            .is_some_and(|node| node.labels.get(LEFT_TO_METALLB).is_some())
        {
            return FEATURES.to_vec();
        }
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

/// Finds the ready Nodes that are no members although every pod that the DaemonSet wants is one. A Node that is not ready has taints that
/// the DaemonSet does not tolerate, so it is not counted either.
async fn follow_unselected(
    object: OwnDaemonSet,
    cluster: watch::Receiver<Arc<Cluster>>,
    view: watch::Receiver<Arc<View>>,
    unselected: watch::Sender<BTreeSet<String>>,
) {
    let mut before = BTreeSet::new();
    let mut rounds: u32 = 0;
    loop {
        tokio::time::sleep(COMPARE_EVERY).await;
        let view = Arc::clone(&view.borrow());
        let mut missing = BTreeSet::new();
        let mut ready_members = 0;
        for (name, _) in cluster.borrow().nodes.iter().filter(|(_, node)| node.ready != Some(false)) {
            if view.members.contains_key(name.as_str()) {
                ready_members += 1;
            } else {
                missing.insert(name.clone());
            }
        }
        unselected.send_modify(|nodes| nodes.retain(|name| !view.members.contains_key(name.as_str())));

        // All speakers ask, so they do so ever more rarely, and not while one of them merely restarts.
        rounds = if missing == before { rounds.saturating_add(1) } else { 0 };
        let is_due = rounds > 1 && (rounds.is_power_of_two() || rounds.is_multiple_of(256));
        if is_due
            && !missing.is_empty()
            && let Ok(Some(desired)) = tokio::time::timeout(RETRY, object.desired_pods()).await
        {
            if desired <= ready_members {
                unselected.send_replace(missing.clone());
            } else if missing.is_subset(&unselected.borrow()) {
                unselected.send_replace(BTreeSet::new());
            }
        }
        before = missing;
    }
}
