//! The resets that a change of the configuration causes, one router after the other.
//!
//! A session that waits for its turn keeps the parameters that it has. It waits for as long as the session before it is down, so a mistake
//! in the change leaves the node its other routers. The last session also waits for a router that is down or disabled. A session that is
//! down has nothing to lose, and gets the change at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_bgp::driver::{PeerConfig, Status};
use ferrolb_bgp::rib::PeerName;

use super::keeps_routes;
use crate::node::time::Time;

/// Time for the network to follow GRACEFUL_SHUTDOWN before a reset, and to follow the routes of the new session after it.
const CONVERGENCE: Duration = Duration::from_secs(3);
/// Time after which a reset no longer counts as part of the same change, unless another session waits for it.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// The resets that are under way, and those that wait.
#[derive(Debug, Default)]
pub(super) struct Resets {
    turns: BTreeMap<PeerName, Turn>,
    /// The peers that wait, each with the one that it waits for.
    waiting: BTreeMap<PeerName, PeerName>,
}

/// The phase of one session's reset.
#[derive(Debug, Clone, Copy)]
enum Turn {
    /// The router would drop the routes, so it first receives them with GRACEFUL_SHUTDOWN.
    Draining { until: Time },
    /// The session has the new parameters. It had been established so many times before.
    Reconnecting { established: u64, forgotten_at: Option<Time> },
    /// The new session is established.
    Converging { until: Time },
}

/// The session with a router, as far as its reset depends on it.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
struct RouterSession {
    name: PeerName,
    is_disabled: bool,
    is_up: bool,
    /// Number of times that the session was established.
    established: u64,
    /// Whether the desired configuration resets the session.
    needs_reset: bool,
    /// Whether the router keeps the routes after a NOTIFICATION (RFC 8538).
    survives_reset: bool,
}

impl Resets {
    /// Gives the `routers` whose reset is not due the parameters that they are `running` with.
    pub(super) fn delay(
        &mut self,
        now: Time,
        routers: Vec<&mut PeerConfig>,
        disabled: &BTreeSet<String>,
        running: &[PeerConfig],
        status: &Status,
    ) {
        let disabled = disabled.iter().map(|name| RouterSession::down(name.as_str().into()));
        let mut sessions: Vec<_> = disabled.map(|session| RouterSession { is_disabled: true, ..session }).collect();
        let mut configs = Vec::new();
        for router in routers {
            let before = running.iter().find(|before| before.name == router.name);
            let Some((before, peer)) = before.zip(status.peers.get(&router.name)) else {
                sessions.push(RouterSession::down(router.name.clone()));
                continue;
            };
            let session = peer.session.session.as_ref();
            sessions.push(RouterSession {
                name: router.name.clone(),
                is_disabled: false,
                is_up: session.is_some(),
                established: peer.session.established,
                needs_reset: before.is_reset_by(router, session.map(|session| session.endpoints.local.ip())),
                survives_reset: keeps_routes(peer) && session.is_some_and(|session| session.notification_restart),
            });
            configs.push((router, before));
        }

        self.step(now, sessions);
        for (router, before) in configs.into_iter().filter(|(router, _)| self.is_delayed(&router.name)) {
            router.policy.graceful_shutdown |= !self.waiting.contains_key(&router.name);
            router.transport = before.transport.clone();
            router.session = Arc::clone(&before.session);
        }
    }

    /// Ends the turns that are over, and begins those that are due.
    fn step(&mut self, now: Time, mut sessions: Vec<RouterSession>) {
        let has_waiting = !std::mem::take(&mut self.waiting).is_empty();
        for (name, turn) in std::mem::take(&mut self.turns) {
            let next = sessions.iter().find(|it| it.name == name).and_then(|it| turn.next(now, it, has_waiting));
            self.turns.extend(next.map(|turn| (name, turn)));
        }

        let has_several_up = sessions.iter().filter(|session| session.is_up).count() > 1;
        // A router that has never answered is no second path, so nothing waits for it.
        let absent = sessions.iter().find(|it| !it.is_up && (it.is_disabled || it.established > 0));
        if let Some(absent) = absent.filter(|_| !has_several_up && sessions.iter().any(|it| it.is_up && it.needs_reset))
        {
            let turn = Turn::Reconnecting { established: absent.established, forgotten_at: None };
            self.turns.entry(absent.name.clone()).or_insert(turn);
        }
        sessions.retain(|session| session.needs_reset && session.established > 0);
        sessions.sort_by_key(|session| session.is_up);
        for RouterSession { name, is_up, established, survives_reset, .. } in sessions {
            let drained_at = match self.turns.remove(&name) {
                Some(Turn::Draining { until }) => until,
                _ if has_several_up && !survives_reset => now + CONVERGENCE,
                _ => now,
            };
            if is_up && let Some(awaited) = self.turns.keys().next() {
                self.waiting.insert(name, awaited.clone());
            } else if is_up && now < drained_at {
                self.turns.insert(name, Turn::Draining { until: drained_at });
            } else {
                self.turns.insert(name, Turn::Reconnecting { established, forgotten_at: Some(now + FORGOTTEN_AFTER) });
            }
        }
    }

    fn is_delayed(&self, peer: &PeerName) -> bool {
        self.waiting.contains_key(peer) || matches!(self.turns.get(peer), Some(Turn::Draining { .. }))
    }

    /// Whether a reset is under way, so that the status of the sessions and the time matter.
    pub(super) fn is_active(&self) -> bool {
        !self.turns.is_empty() || !self.waiting.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        let deadline = |turn: &Turn| match *turn {
            Turn::Draining { until } | Turn::Converging { until } => Some(until),
            Turn::Reconnecting { forgotten_at, .. } => forgotten_at,
        };
        self.turns.values().filter_map(deadline).min()
    }

    /// The peer whose session must be back before that of `peer` is reset.
    pub(super) fn awaited_by(&self, peer: &PeerName) -> Option<&PeerName> {
        self.waiting.get(peer)
    }
}

impl RouterSession {
    /// A session that has never been established.
    const fn down(name: PeerName) -> Self {
        Self { name, is_disabled: false, is_up: false, established: 0, needs_reset: false, survives_reset: false }
    }
}

impl Turn {
    /// The phase that follows at this time; `None`: the turn is over.
    fn next(self, now: Time, session: &RouterSession, is_awaited: bool) -> Option<Self> {
        match self {
            // The change may have been taken back.
            Self::Draining { .. } => session.needs_reset.then_some(self),
            Self::Reconnecting { established, .. } if session.is_up && session.established > established => {
                Some(Self::Converging { until: now + CONVERGENCE })
            }
            Self::Reconnecting { forgotten_at: Some(at), .. } if now < at => Some(self),
            Self::Reconnecting { established, .. } => {
                (is_awaited && !session.is_up).then_some(Self::Reconnecting { established, forgotten_at: None })
            }
            Self::Converging { until } => (now < until).then_some(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Runs for two minutes. Each router gets its change at some second, and needs some seconds to come back; `None`: it never does.
    /// Returns the sessions at the end, and the most that were down at once.
    fn run(routers: &[(u64, Option<u64>, bool)]) -> (Vec<RouterSession>, usize) {
        let session = |(number, (.., survives_reset)): (usize, &(_, _, bool))| RouterSession {
            name: format!("tor-{number}").as_str().into(),
            is_disabled: false,
            is_up: true,
            established: 1,
            needs_reset: false,
            survives_reset: *survives_reset,
        };
        let mut sessions: Vec<RouterSession> = routers.iter().enumerate().map(session).collect();
        let mut back_at = vec![None; routers.len()];
        let (mut resets, mut most_down) = (Resets::default(), 0);

        for second in 0..120 {
            for ((session, (changes_at, ..)), back_at) in sessions.iter_mut().zip(routers).zip(&back_at) {
                session.needs_reset |= second == *changes_at;
                if *back_at == Some(second) {
                    (session.is_up, session.established) = (true, 2);
                }
            }
            resets.step(Time::default() + Duration::from_secs(second), sessions.clone());
            for ((session, (_, takes, _)), back_at) in sessions.iter_mut().zip(routers).zip(&mut back_at) {
                if session.needs_reset && !resets.is_delayed(&session.name) {
                    (session.is_up, session.needs_reset) = (false, false);
                    *back_at = takes.map(|takes| second + takes);
                }
            }
            most_down = most_down.max(sessions.iter().filter(|session| !session.is_up).count());
        }
        (sessions, most_down)
    }

    proptest! {
        #[test]
        fn fuzz_one_session_is_down_at_a_time_and_all_get_the_change_unless_one_stays_down(
            routers in prop::collection::vec((0..20_u64, prop::option::weighted(0.8, 1..15_u64), any::<bool>()), 1..=4),
        ) {
            let (sessions, most_down) = run(&routers);
            prop_assert_eq!(most_down, 1);
            if routers.iter().all(|(_, takes, _)| takes.is_some()) {
                prop_assert!(sessions.iter().all(|session| session.is_up && session.established == 2));
            }
        }
    }
}
