//! The end of a session: whether the routes of the peer are kept, and the NOTIFICATION for it (RFC 4724, RFC 8538, RFC 5882
//! section 4.3, RFC 9494).

use super::{DownReason, Session, Stop};
use crate::rib::Retention;
use crate::wire::notification::cease;
use crate::wire::{Notification, PerFamily};

/// How long the routes of the peer are kept after the session.
pub(super) fn retention(session: &Session, reason: &DownReason) -> PerFamily<Retention> {
    if is_restart(session, reason) { session.retention } else { PerFamily::default() }
}

/// Whether the end of a session counts as a restart of the peer or of this speaker.
fn is_restart(session: &Session, reason: &DownReason) -> bool {
    match reason {
        DownReason::Closed(_) | DownReason::Replaced | DownReason::NoCarrier => true,
        // RFC 4724 section 4: a NOTIFICATION ends graceful restart. RFC 8538 section 4: only a Hard Reset does.
        DownReason::Received(notification) | DownReason::Sent(notification) => {
            session.notification_restart && !notification.is_hard_reset()
        }
        DownReason::HoldTimer
        | DownReason::SendHoldTimer
        | DownReason::Configuration
        | DownReason::Stopped(Stop::Reset { .. } | Stop::Reconfigured) => session.notification_restart,
        // RFC 5882 section 4.3: without the C bit BFD goes down when the control plane of the peer restarts.
        DownReason::Bfd(failure) => !failure.is_of_path(),
        DownReason::Stopped(Stop::Shutdown { .. } | Stop::Disabled { .. } | Stop::Drained { .. } | Stop::Deleted)
        | DownReason::PrefixLimit(_)
        | DownReason::ConnectFailed(_) => false,
    }
}

/// The NOTIFICATION that ends a session, or a connection without one. `None`: TCP is closed without a NOTIFICATION, so that the peer keeps
/// the routes.
pub(super) fn stop_notification(session: Option<&Session>, stop: &Stop) -> Option<Notification> {
    let last = |notification| final_notification(session, notification);
    match stop {
        Stop::Shutdown { .. } if session.is_some_and(peer_helps) => None,
        Stop::Shutdown { text } => Some(Notification::cease_with(cease::SHUTDOWN, text)),
        Stop::Disabled { text } | Stop::Drained { text } => Some(last(Notification::cease_with(cease::SHUTDOWN, text))),
        Stop::Deleted => Some(last(Notification::cease(cease::DECONFIGURED))),
        Stop::Reset { text } => Some(Notification::cease_with(cease::RESET, text)),
        Stop::Reconfigured => Some(Notification::cease(cease::CONFIGURATION)),
    }
}

/// The NOTIFICATION for a peer whose machine seems to be down; `None`: it would end graceful restart. A peer that receives it was only cut
/// off for a moment, and still needs the routes of this speaker.
pub(super) fn unreachable_notification(session: &Session) -> Option<Notification> {
    if peer_helps(session) && !session.notification_restart {
        return None;
    }
    Some(Notification::cease_with(cease::RESET, "your address did not answer probes"))
}

/// Whether the peer keeps routes of this speaker during a restart.
fn peer_helps(session: &Session) -> bool {
    session.peer_helps.iter().any(|(_, helps)| *helps)
}

/// The NOTIFICATION after which the peer keeps no route of this speaker: a Hard Reset where both speakers support it (RFC 8538 section 5.1,
/// FRR `bgp_notify_send_hard_reset`). Any other one ends graceful restart by itself (RFC 4724 section 4).
pub(super) fn final_notification(session: Option<&Session>, notification: Notification) -> Notification {
    match session {
        Some(session) if session.notification_restart => notification.hard_reset(),
        Some(_) | None => notification,
    }
}

#[cfg(test)]
#[path = "graceful_tests.rs"]
mod tests;
