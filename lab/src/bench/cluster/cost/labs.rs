//! The costs that are measured in labs without Kubernetes.

use std::time::Duration;

use super::WINDOW;
use super::speakers::Window;
use crate::clock;
use crate::error::Error;
use crate::lab::Lab;
use crate::options::Options;

/// Time until the members have probed each other. The pods of a node that has never answered are avoided only for a minute.
const PROBED_AFTER: Duration = Duration::from_secs(15);
/// Time from a crash until only renewals change the tables: the former owner stays in rings for a minute.
const AVOIDS_STEADILY_AFTER: Duration = Duration::from_secs(75);
/// The window that follows a common start: its beginning and its length.
const SETTLING_FROM: Duration = Duration::from_secs(20);
pub(super) const SETTLING: Duration = Duration::from_secs(120);

/// What a speaker uses after a common start, and at rest afterwards.
pub(super) struct Start {
    pub(super) settling: Window,
    pub(super) at_rest: Window,
}

/// What a speaker uses while it avoids the pod of a crashed node.
pub(super) fn while_avoiding() -> Result<Window, Error> {
    let lab = Lab::up(Options { speaker_flags: vec!["--port=9120".to_owned()], ..Options::default() })?;
    lab.wait_for_members()?;
    clock::pause(PROBED_AFTER);
    lab.kill("node-3")?;
    clock::pause(AVOIDS_STEADILY_AFTER);
    let window = Window::measure(&lab, WINDOW)?;

    for node in ["node-1", "node-2"] {
        let metrics = lab.ferrolb(node, &["metrics"])?;
        if !metrics.lines().any(|line| line == "ferrolb_endpoints_avoided 1") {
            return Err(Error::Refused { reason: format!("{node} does not avoid the pod of the crashed node") });
        }
    }
    lab.down()?;
    Ok(window)
}

/// Starts 40 nodes and 200 Services together. So many speakers need the profile `safe` to share two cores.
pub(super) fn common_start() -> Result<Start, Error> {
    let lab = Lab::up(Options { nodes: 40, services: 200, profile: Some("safe".to_owned()), ..Options::default() })?;
    clock::pause(SETTLING_FROM);
    let start = Start { settling: Window::measure(&lab, SETTLING)?, at_rest: Window::measure(&lab, WINDOW / 2)? };
    lab.down()?;
    Ok(start)
}
