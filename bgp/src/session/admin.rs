//! Administrative events: start, stop, configuration, prefix limits and route refresh.

use std::sync::Arc;
use std::time::Instant;

use super::open::CapabilitySet;
use super::peer::AdminState;
use super::{Change, CloseMode, Config, DownReason, Message, Mode, Peer, Session, State, Stop, graceful};
use crate::wire::notification::cease;
use crate::wire::{Family, Notification, RefreshKind, RouteRefresh};

// === impl Peer ===

impl Peer {
    /// The start events 1 and 3 to 7 of RFC 4271 section 8.1.2.
    pub(super) fn start(&mut self, now: Instant) {
        if self.admin != AdminState::Stopped {
            return;
        }
        self.admin = AdminState::Started;
        if std::mem::take(&mut self.restarted) {
            self.restarting_until = self.config.graceful_restart.map(|graceful| now + graceful.restart_time);
        }
        self.connect(now);
    }

    /// ManualStop and AutomaticStop (events 2 and 8).
    pub(super) fn stop(&mut self, now: Instant, stop: &Stop) {
        let closed = self
            .end_all(now, |session| (DownReason::Stopped(stop.clone()), graceful::stop_notification(session, stop)));
        match stop {
            Stop::Shutdown { .. } | Stop::Disabled { .. } | Stop::Drained { .. } | Stop::Deleted => {
                self.admin = AdminState::Stopped;
            }
            Stop::Reset { .. } | Stop::Reconfigured => {
                if self.admin != AdminState::Stopped {
                    self.admin = AdminState::Started;
                    self.reconnect(now, closed);
                }
            }
        }
    }

    pub(super) fn configure(&mut self, now: Instant, config: Arc<Config>) {
        let change = self.config.change(&config);
        if change == Change::Nothing || config.validate().is_err() {
            return;
        }
        let old = std::mem::replace(&mut self.config, config);
        if let AdminState::PrefixLimit { until } = &mut self.admin
            && old.prefix_limit_restart != self.config.prefix_limit_restart
        {
            *until = self.config.prefix_limit_restart.map(|pause| now + pause);
        }
        if change == Change::Reset {
            let notification = Notification::cease(cease::CONFIGURATION);
            let closed = self.end_all(now, |_| (DownReason::Configuration, Some(notification.clone())));
            self.capabilities = CapabilitySet::All;
            self.reconnect(now, closed);
            return;
        }
        if old.mode != self.config.mode {
            if self.config.mode == Mode::Passive {
                let connecting = self.connections.iter().find(|connection| !connection.is_connected());
                if let Some(id) = connecting.map(|connection| connection.id) {
                    self.close(id, None, CloseMode::Abort);
                }
            } else {
                self.connect(now);
            }
        }
        if old.keepalive != self.config.keepalive {
            let ids: Vec<_> = self.connections.iter().map(|connection| connection.id).collect();
            for id in ids {
                self.restart_keepalive_timer(now, id);
            }
        }
    }

    /// RFC 4486 section 4: the session ends, and stays down as configured.
    pub(super) fn prefix_limit(&mut self, now: Instant, family: Family, max: u32) {
        let Some((id, session)) = self.established() else { return };
        let notification = graceful::final_notification(Some(session), Notification::max_prefixes(family, max));
        self.end(now, id, DownReason::PrefixLimit(family), Some(notification));
        self.end_all(now, |_| (DownReason::PrefixLimit(family), Some(Notification::cease(cease::REJECTED))));
        self.admin = AdminState::PrefixLimit { until: self.config.prefix_limit_restart.map(|pause| now + pause) };
    }

    /// Sends a ROUTE-REFRESH (RFC 2918), if the peer supports it.
    pub(super) fn request_routes(&mut self, family: Family) {
        let Some((id, session)) = self.established() else { return };
        if session.route_refresh && *session.parameters.families.get(family) {
            let (family, kind) = (family.afi_safi(), RefreshKind::Request);
            self.send(id, Message::RouteRefresh(RouteRefresh { family, kind }));
        }
    }

    /// Ends all connections, with the reason and the NOTIFICATION for the established session or for a connection without one. Returns
    /// whether TCP was established on any.
    fn end_all(
        &mut self,
        now: Instant,
        reason: impl Fn(Option<&Session>) -> (DownReason, Option<Notification>),
    ) -> bool {
        let mut connected = false;
        while let Some(connection) = self.connections.first() {
            connected |= connection.is_connected();
            let id = connection.id;
            if connection.is_established() {
                let (reason, notification) = reason(connection.session().map(AsRef::as_ref));
                self.end(now, id, reason, notification);
            } else {
                self.close(id, reason(None).1, CloseMode::Flush);
            }
        }
        self.summary.failures = 0;
        self.connect_retry_timer = None;
        connected
    }

    /// Connects at once, or after the usual pause where the peer has just received a NOTIFICATION.
    fn reconnect(&mut self, now: Instant, closed: bool) {
        self.pause_state = State::Active;
        if closed { self.start_connect_retry_timer(now) } else { self.connect(now) }
    }
}

#[cfg(test)]
#[path = "admin_tests.rs"]
mod tests;
