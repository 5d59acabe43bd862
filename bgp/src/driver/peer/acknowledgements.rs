//! What the peer's TCP acknowledges: whether the session carries anything, and which password the peer has.

use std::time::Duration;

use super::super::now;
use super::super::transport::Password;
use super::Task;
use crate::session::{ConnectionId, Input};

/// Interval in which the kernel is asked whether the peer acknowledges TCP keepalives.
const TCP_CHECK: Duration = Duration::from_secs(2);
/// The same during a change of the key, which has to see each keepalive.
const KEY_CHECK: Duration = Duration::from_millis(400);
/// Number of unacknowledged segments in a row that chance does not explain.
const UNACKNOWLEDGED: u8 = 4;

impl Task {
    /// Reports a session whose segments the peer does not acknowledge, and advances a change of its key.
    pub(super) fn check_tcp(&mut self) {
        if self.tcp_check.take_if(|due| *due <= now()).is_none() {
            return;
        }
        let Some((id, _)) = self.machine.established() else { return };
        let Some(connection) = self.connections.get_mut(&id) else { return };

        let unacknowledged = connection.check_acknowledgements();
        self.tcp_check = now().checked_add(if connection.has_former_key() { KEY_CHECK } else { TCP_CHECK });
        if unacknowledged < UNACKNOWLEDGED {
            self.unacknowledged_since = None;
        } else {
            self.unacknowledged_since.get_or_insert_with(now);
            self.input(Input::Unacknowledged);
        }
    }

    /// Changes the TCP MD5 key of all connections.
    pub(super) fn change_key(&mut self, former: &Password, new: &Password) {
        for connection in self.connections.values_mut() {
            if self.config.tcp_keepalive {
                connection.begin_key_change(former, new);
            } else {
                connection.replace_key(new);
            }
        }
        self.tcp_check = Some(now());

        // An attempt with the former key would only fail later.
        let connecting: Vec<ConnectionId> = self.connecting.keys().copied().collect();
        for connection in connecting {
            self.connecting.remove(&connection);
            self.input(Input::ConnectFailed { connection, error: "the password was changed".to_owned() });
        }
        // The peer may have the new key already, so no pause is needed.
        if self.session.is_none() {
            self.input(Input::CarrierRestored);
        }
    }

    /// Whether the peer acknowledges the session, and does so with a key that is no longer configured.
    pub(super) fn has_former_key(&self) -> bool {
        let connection = self.session.as_ref().and_then(|(session, _)| self.connections.get(&session.connection));
        self.unacknowledged_since.is_none() && connection.is_some_and(super::Connection::has_former_key)
    }

    /// The error of a session that the peer does not acknowledge.
    pub(super) fn silence(&self) -> String {
        let hint = if self.config.transport.password.is_some() { ", so it may have another password" } else { "" };
        format!("the peer acknowledges no TCP segment{hint}")
    }
}
