//! The effect of a new configuration on a session.

use super::config::{Config, RemoteAs};
use super::open::CapabilitySet;

/// Effect of a changed configuration on the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// None: the configurations are equal.
    Nothing,
    /// The session stays up; the change applies at once or from the next session on.
    Live,
    /// The session has to be reset.
    Reset,
}

impl Config {
    /// Effect on the session when `new` replaces this configuration.
    ///
    /// The session is reset where the local OPEN would differ, where the peer's OPEN might be refused, and where the negotiated parameters
    /// would differ. The rest is live: timers change at once, the host name and limits with the next session.
    pub fn change(&self, new: &Self) -> Change {
        if self == new {
            return Change::Nothing;
        }
        // The host name, and the F bit of the next restart, are not worth a reset.
        let mut old = self.clone();
        old.host.clone_from(&new.host);
        if let (Some(old), Some(new)) = (&mut old.graceful_restart, &new.graceful_restart) {
            old.forwarding = new.forwarding;
        }
        let same = old.open(CapabilitySet::All, false) == new.open(CapabilitySet::All, false)
            && self.asn == new.asn
            && self.send_extended_messages == new.send_extended_messages
            && new.accepts_all_of(self)
            && (self.strict_role || !new.strict_role);
        if same { Change::Live } else { Change::Reset }
    }

    /// Whether this configuration accepts every AS number that `other` accepts.
    fn accepts_all_of(&self, other: &Self) -> bool {
        match other.remote_as {
            RemoteAs::Exactly(asn) => self.accepts(asn),
            RemoteAs::External | RemoteAs::Internal => self.remote_as == other.remote_as,
        }
    }
}
