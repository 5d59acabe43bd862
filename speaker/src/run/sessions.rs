//! Connects the node to the BGP and BFD drivers, and reports the state of the sessions.

use std::sync::Arc;

use super::args::RunError;
use super::bgp;
use super::clock::now;
use super::routes::RouteSpec;
use super::speaker::Speaker;
use crate::node::{BgpCommand, Observation};

// === impl Speaker ===

impl Speaker {
    /// Handles a new status of BGP or BFD.
    pub(super) fn sessions_changed(&mut self, observed: Observation) {
        self.node.observe(now(), observed);
        let sessions = self.node.sessions();
        self.bgp.mark(sessions.status());
        self.metrics.bgp(sessions, bgp::label);
        self.report_sessions();
    }

    /// Reports the state of the sessions.
    fn report_sessions(&mut self) {
        let statuses = self.bgp.session_statuses(self.node.sessions());
        self.node.observe(now(), Observation::SessionStatuses(statuses));
    }

    /// Sets the routes to install: those of the node, and those that BGP has learned.
    pub(super) fn set_routes(&mut self) {
        let mut desired = self.last.routes.clone();
        if self.leftovers.spares(desired.plan.return_path.as_ref()) {
            Arc::make_mut(&mut desired.plan).return_path = None;
        }
        self.routes.set(RouteSpec { desired, rib: self.bgp.rib() });
    }

    /// Carries out a command for BGP or BFD. Sessions close in the background while addresses are handed over.
    pub(super) fn change_bgp(&mut self, command: BgpCommand) -> Result<(), RunError> {
        match command {
            BgpCommand::Configure(config) => {
                self.bgp.configure(&config).map_err(RunError::Bgp)?;
                self.report_sessions();
                self.set_routes();
            }
            BgpCommand::SetBfd(sessions) => self.bgp.set_bfd(sessions),
            BgpCommand::Bfd(peer, bfd) => self.bgp.bfd(&peer, bfd),
            BgpCommand::End(stop) => self.bgp_end = Some(self.io.spawn(self.bgp.end(stop))),
        }
        Ok(())
    }
}
