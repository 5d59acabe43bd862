//! The lines of a record.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_config::{CopyOnWrite, Resources};
use ferrolb_gossip::NodeName;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::inputs::{Baseline, ClusterDelta, RecordedInput, ViewDelta};
use super::outputs::{PlanDelta, RecordedOutputs, RecordedPlan};
use crate::node::{Checkpoint, Node, Time, Timers};
use crate::plan::{HostState, NodePlan, Options};

/// The version of the format. Incremented with every change that an older program would misread.
pub const FORMAT: u32 = 3;
/// The oldest version that this build reads, that of the first release.
pub(super) const OLDEST_FORMAT: u32 = 2;

/// The first line of a file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// [`FORMAT`] of the program.
    pub format: u32,
    /// Name of the program.
    pub program: String,
    /// Version of the program.
    pub version: String,
    /// The node.
    pub node: NodeName,
    /// The start of the program in milliseconds since the Unix epoch, which identifies the run.
    pub run: u64,
    /// Time at which the file begins, by the clock of the node.
    pub time: Timestamp,
    /// [`time`](Self::time) in the time of the node.
    pub at: Time,
    /// The flags that decisions depend on.
    pub options: Options,
    /// Other flags that matter for what is announced.
    pub flags: BTreeMap<String, String>,
    /// The steps that are missing before the file.
    #[serde(default, rename = "lost", skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
}

/// Steps that are missing in a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Number of steps.
    pub steps: u64,
    /// Reason why they could not be written.
    pub why: String,
}

/// Any line after the header.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Line {
    /// The second line of a file.
    Start(Box<Start>),
    Step(Box<Step>),
    /// The program shut down cleanly.
    End,
}

/// An input and the outputs that followed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) at: Time,
    #[serde(rename = "told")]
    pub(super) input: RecordedInput,
    #[serde(rename = "decided")]
    pub(super) outputs: RecordedOutputs,
}

/// The configuration in force.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum InForce {
    Nothing,
    Newest,
    Older(CopyOnWrite<Resources>),
}

/// The state of a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Start {
    cluster: ClusterDelta,
    in_force: InForce,
    view: ViewDelta,
    #[serde(rename = "ground")]
    host: HostState,
    stale: bool,
    timers: Option<Timers>,
    decided: Option<Time>,
    pub(super) plan: PlanDelta,
    next: Option<Time>,
}

// === impl Start ===

impl Start {
    pub(super) fn new(checkpoint: &Checkpoint, plan: &NodePlan, next: Option<Time>) -> Self {
        let Checkpoint { me: _, options: _, cluster, in_force, view, host, stale, timers, decided } = checkpoint;
        let empty = Baseline::default();
        Self {
            cluster: ClusterDelta::between(&empty.cluster, cluster),
            in_force: match in_force {
                None => InForce::Nothing,
                Some(resources) if *resources == cluster.resources => InForce::Newest,
                Some(resources) => InForce::Older(resources.clone()),
            },
            view: ViewDelta::between(&empty.view, view),
            host: host.clone(),
            stale: *stale,
            timers: timers.clone(),
            decided: *decided,
            plan: PlanDelta::between(&RecordedPlan::default(), &RecordedPlan::from(plan)),
            next,
        }
    }

    /// Restores the node, as if its first input had arrived at `origin`.
    pub(super) fn restore(self, header: &Header, origin: Instant) -> (Node, Baseline) {
        let empty = Baseline::default();
        let cluster = Arc::new(self.cluster.apply((*empty.cluster).clone()));
        let view = Arc::new(self.view.apply((*empty.view).clone()));
        let in_force = match self.in_force {
            InForce::Nothing => None,
            InForce::Newest => Some(cluster.resources.clone()),
            InForce::Older(resources) => Some(resources),
        };
        let baseline = Baseline { cluster: Arc::clone(&cluster), view: Arc::clone(&view) };
        let checkpoint = Checkpoint {
            me: header.node.clone(),
            options: header.options.clone(),
            cluster,
            in_force,
            view,
            host: self.host,
            stale: self.stale,
            timers: self.timers,
            decided: self.decided,
        };
        (Node::restore(checkpoint, origin), baseline)
    }
}

/// Encodes a line, with its line break.
pub(super) fn encode(line: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut text = serde_json::to_vec(line)?;
    text.push(b'\n');
    Ok(text)
}
