//! The end of all sessions when the speaker stops.
//!
//! Graceful restart helpers lose the connection without a NOTIFICATION. Other peers, and all peers of a drained node, receive the routes
//! with GRACEFUL_SHUTDOWN (RFC 8326) and then a NOTIFICATION (Cease 6/2). A node that advertises its own address must stay reachable
//! however, so its helpers lose only the routes to Services.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_bgp::session::Stop;

use super::{BgpCommand, Resets, Sessions, keeps_routes};
use crate::node::Output;
use crate::node::time::Time;
use crate::plan::BgpPlan;

/// Time between the last change of the routes and the end of the sessions.
const SHUTDOWN_NOTICE: Duration = Duration::from_millis(500);

impl Sessions {
    /// Starts to close all sessions.
    pub(in crate::node) fn shut_down(&mut self, now: Time, drained: bool, plan: &BgpPlan) {
        if self.peers.is_empty() {
            return;
        }
        self.resets = Resets::default();
        let has_own_address = self.planned.values().any(|session| session.peer.options.advertise_node_address);
        let ends_all_routes = drained && !has_own_address;

        let mut notice = false;
        for peer in &mut self.peers {
            let status = self.status.peers.get(&peer.name).filter(|status| status.session.session.is_some());
            let (Some(status), Some(session)) = (status, self.planned.get_mut(peer.name.as_str())) else { continue };
            if ends_all_routes || !keeps_routes(status) {
                peer.policy.graceful_shutdown = true;
                notice = true;
            } else if drained || !session.peer.graceful_restart {
                // Without `enableGracefulRestart`, the session has graceful restart only for the sake of the node's address.
                let services = plan.service_prefixes();
                let others = session.routes.iter().filter(|(prefix, _)| !services.contains(prefix));
                session.routes = Arc::new(others.map(|(prefix, route)| (prefix, Arc::clone(route))).collect());
                notice = true;
            }
        }

        let node = &self.node.name;
        let stop = if ends_all_routes {
            Stop::Drained { text: format!("{node} is drained") }
        } else {
            Stop::Shutdown { text: format!("ferrolb-speaker of {node} ends") }
        };
        if notice {
            self.push_config();
            self.ends = Some((now + SHUTDOWN_NOTICE, stop));
        } else {
            self.outputs.push(Output::Bgp(BgpCommand::End(stop)));
        }
    }

    /// Time at which the sessions close; `None`: no shutdown is pending.
    pub(in crate::node) fn ends_at(&self) -> Option<Time> {
        self.ends.as_ref().map(|(at, _)| *at)
    }
}
