//! Checkpoints: a node that is restored from a checkpoint behaves like the original.

use std::sync::Arc;
use std::time::Instant;

use ferrolb_config::{CopyOnWrite, Resources};
use ferrolb_fib::return_path::Gateways;
use ferrolb_gossip::{NodeName, View};
use ferrolb_source::Cluster;

use super::Node;
use super::time::Time;
use super::timers::Timers;
use crate::plan::{HostState, Options, Snapshot, TimerState, plan};

/// The state of a [`Node`] without derived data such as the plan. Large parts are shared.
#[derive(Debug, Clone)]
pub struct Checkpoint {
    /// Name of the node.
    pub me: NodeName,
    /// The flags.
    pub options: Options,
    /// The newest state of the source.
    pub cluster: Arc<Cluster>,
    /// The resources of the configuration in force; `None`: there is none.
    pub in_force: Option<CopyOnWrite<Resources>>,
    /// Members and claims.
    pub view: Arc<View>,
    /// The state of the host.
    pub host: HostState,
    /// Whether the newest configuration is not in force.
    pub stale: bool,
    /// The timers; `None` before the first input.
    pub timers: Option<Timers>,
    /// The time of the last decision.
    pub decided: Option<Time>,
}

// === impl Node ===

impl Node {
    /// Takes a checkpoint of this node.
    pub fn checkpoint(&self) -> Checkpoint {
        let Snapshot { me, options, cluster, view, host, config: _, routing_only: _, timers: _, return_gateways: _ } =
            &self.snapshot;
        Checkpoint {
            me: me.clone(),
            options: options.clone(),
            cluster: Arc::clone(cluster),
            in_force: self.configuration.resources().cloned(),
            view: Arc::clone(view),
            host: host.clone(),
            stale: self.is_stale(),
            timers: self.timers.clone(),
            decided: self.decided,
        }
    }

    /// Restores a node from a checkpoint, as if its first input had arrived at `origin`.
    pub fn restore(checkpoint: Checkpoint, origin: Instant) -> Self {
        let Checkpoint { me, options, cluster, in_force, view, host, stale, timers, decided } = checkpoint;
        let state = match (&timers, decided) {
            (Some(timers), Some(decided)) => timers.state(decided),
            (None, _) | (_, None) => TimerState::default(),
        };
        let mut node = Self::of(Snapshot {
            me,
            options,
            config: None,
            routing_only: None,
            return_gateways: Gateways::new(),
            cluster,
            view,
            host,
            timers: state,
        });
        // Before the first state of the source, there was no configuration at all.
        let configured = stale || in_force.is_some();
        if let Some(resources) = in_force {
            node.configuration.offer(&resources, &[], |_| false);
            node.configuration.commit();
        }
        if configured {
            node.offer_configuration();
            node.configuration.commit_routing();
        }
        node.follow_configuration();
        // A node has an empty plan until its first decision.
        if decided.is_some() {
            node.plan = Arc::new(plan(&node.snapshot));
        }
        Self { boot: Some(node.snapshot.view.me.boot), origin: Some(origin), timers, decided, ..node }
    }
}
