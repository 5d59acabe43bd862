//! The verdict on open connections and UDP flows. ferrolb may be worse than MetalLB only by a closed list of prices:
//!
//! 1. A client that sends to a pod whose node has been silent for 10 s is reset.
//! 2. A proof moves an address also where that ends sessions.
//! 3. A speaker sends more packets at rest. The simulation does not count those.
//! 4. When a node that carries UDP sessions fails, new flows of that address are lost for up to 5 s.

use std::time::Duration;

use super::Twins;
use super::clients::{Client, End, Kind, are_sessions_kept, has_sessions};
use super::run::TICK;
use super::scenario::{Condition, Step};
use crate::kubernetes::Connections;
use crate::service::LoadBalancer;

/// The times of the prices 1 and 4.
const RESET_AFTER: Duration = Duration::from_secs(10);
const FLOWS_LOST_FOR: Duration = Duration::from_secs(5);
/// Time that the profile of the twins takes to lose a node. A ring passes new flows to it until then.
const DETECTION: Duration = Duration::from_millis(1_200);

impl Twins {
    pub(super) fn judge_clients(&self) -> Result<(), String> {
        let worse: Vec<&Client> = self.run.clients.all.iter().filter(|client| self.is_worse_off(client)).collect();
        if let Some(first) = worse.first() {
            return Err(format!("{} clients lose their connection without need, such as {first}", worse.len()));
        }

        for (key, (_, longest)) in &self.run.clients.dropped_flows {
            let is_kept = self.is_kept(&self.scenario.kubernetes.services[key], Kind::Session);
            if *longest > if is_kept { DETECTION + FLOWS_LOST_FOR } else { Duration::ZERO } {
                return Err(format!("new UDP flows to {key} are dropped for {longest:?}"));
            }
        }
        Ok(())
    }

    fn is_worse_off(&self, client: &Client) -> bool {
        let Some((end, _)) = client.end else { return false };
        let is_kept = self.is_kept(&self.scenario.kubernetes.services[&client.service], client.kind);
        if client.ends_with_metallb {
            // So that doing as MetalLB does is not enough.
            return is_kept && self.do_all_machines_serve();
        }

        match end {
            End::GivenUp(in_vain) => client.kind == Kind::Idle || in_vain + TICK * 2 < RESET_AFTER,
            End::Moved(_) | End::Hangs if is_kept && client.kind != Kind::Session => true,
            // MetalLB's fail-back saves an idle connection, and ends one that was opened in the meantime. That is a draw.
            End::Moved(_) | End::Hangs => !self.has_proof(client.node()) && !client.has_moved_with_metallb,
        }
    }

    /// Whether nothing happens but to speakers, and cordons.
    fn do_all_machines_serve(&self) -> bool {
        self.scenario.steps.iter().all(|step| {
            matches!(step, Step::Begin(Condition::Drained, _)) || !matches!(step, Step::Begin(..) | Step::Disconnect(_))
        })
    }

    /// Whether the manual promises that such a client survives a move.
    fn is_kept(&self, service: &LoadBalancer, kind: Kind) -> bool {
        self.scenario.kubernetes.connections == Connections::Kept
            && (kind != Kind::Session || are_sessions_kept(service))
    }

    /// Whether a move of a Service's address ends any client.
    pub(super) fn move_ends_sessions(&self, service: &LoadBalancer) -> bool {
        !self.is_kept(service, if has_sessions(service) { Kind::Session } else { Kind::Busy })
    }
}
