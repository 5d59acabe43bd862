//! The rule that a connection is reset only if a node that carried it was down.
//!
//! Connections are opened before each fault and last through several, so that addresses move more than once while they are open.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::error::Error;
use crate::flows::{Flow, Traffic};
use crate::lab::Flows;

/// Number of faults after which a connection is closed.
const LIFETIME: usize = 6;
/// Time for which a check waits while frames are lost on purpose. TCP may back off for minutes then, which is no violation.
const TIMEOUT_WITH_LOSS: Duration = Duration::from_secs(2);
/// The same otherwise. An earlier loss may have raised TCP's retransmission timeout to its limit of 120 s.
const TIMEOUT: Duration = Duration::from_secs(150);

/// The connections of a run.
pub(super) struct Survival {
    flows: Flows,
    targets: Vec<SocketAddr>,
    /// The connections that have to survive the current fault.
    open: Vec<Flow>,
}

impl Survival {
    pub(super) fn new(flows: Flows, addresses: impl Iterator<Item = IpAddr>) -> Self {
        Self { flows, targets: addresses.map(|address| (address, 80).into()).collect(), open: Vec::new() }
    }

    /// Opens connections before the fault with this number, and closes those that need any other node than `alive`.
    pub(super) fn prepare(&mut self, number: usize, alive: &[String]) -> Result<(), Error> {
        self.close_others(alive)?;
        let kinds = [Traffic::Busy, Traffic::Idle, Traffic::Busy, Traffic::Download];
        self.flows.open(&self.targets, kinds.get(number % kinds.len()).copied().as_slice())?;
        self.open = self.flows.check_within(TIMEOUT_WITH_LOSS)?;
        self.close_others(alive)
    }

    /// Closes the oldest connections, and those that need any other node than `alive`.
    pub(super) fn close_others(&mut self, alive: &[String]) -> Result<(), Error> {
        let surplus = self.open.len().saturating_sub(LIFETIME * self.targets.len());
        let mut closed: Vec<Flow> = self.open.drain(..surplus).collect();
        let is_safe =
            |flow: &Flow| self.flows.carriers(flow).is_some_and(|nodes| nodes.iter().all(|node| alive.contains(node)));
        closed.extend(self.open.extract_if(.., |flow| !is_safe(flow)));
        self.flows.close(&closed)
    }

    /// Checks the connections after a fault, and returns their number; the inner error is the violation.
    pub(super) fn check(&mut self, is_lossy: bool) -> Result<Result<usize, String>, Error> {
        self.open = self.flows.check_within(if is_lossy { TIMEOUT_WITH_LOSS } else { TIMEOUT })?;

        let mut broken = Vec::new();
        for flow in self.open.iter().filter(|flow| flow.error.is_some() || (flow.is_stalled && !is_lossy)) {
            let nodes = self.flows.carriers(flow).unwrap_or_default().join(" and ");
            let error = flow.error.as_deref().unwrap_or("no answer");
            broken.push(format!("through {nodes}: {error} ({flow:?})"));
        }
        if broken.is_empty() {
            return Ok(Ok(self.open.len()));
        }
        Ok(Err(format!("connections broke although their nodes were up: {}", broken.join("; "))))
    }
}
