//! The BGP sessions that former members had with routers. A router keeps their routes until it notices that the node has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_bgp::session::GracefulRestart;
use ferrolb_config::{Bfd, Peer, Timers};
use ferrolb_fib::return_path::Gateways;
use ferrolb_gossip::{NodeName, View};

use super::{Node, Time};
use crate::plan::{HostState, Snapshot, TimerState};

/// The sessions of a node at the time when it left gossip.
#[derive(Debug)]
pub(crate) struct FormerSessions {
    /// What the node knew then.
    pub(crate) snapshot: Snapshot,
    /// Time of the last contact.
    pub(crate) since: Time,
    /// The sessions by name of the peer, as configured.
    pub(crate) peers: BTreeMap<String, Retention>,
    /// Whether the speaker or its kernel has closed the sessions.
    pub(crate) are_closed: bool,
}

/// The parameters of a session that decide how long the router keeps its routes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retention {
    /// Zero: the session never expires.
    pub(crate) hold_time: Duration,
    /// The time of graceful restart, which follows the end of the session.
    pub(crate) stale_time: Duration,
    pub(crate) has_bfd: bool,
}

// === impl Retention ===

impl Retention {
    /// `None`: a peer of Calico's resources that this node does not have.
    fn of(peer: Option<&Peer>) -> Self {
        let restart_time = GracefulRestart::default().restart_time;
        let Some(peer) = peer else {
            return Self { hold_time: Timers::default().hold, stale_time: restart_time, has_bfd: false };
        };

        let mut stale_time = Duration::ZERO;
        if peer.has_graceful_restart() {
            stale_time += peer.options.graceful_restart_time.unwrap_or(restart_time);
            stale_time += peer.options.long_lived_stale_time.unwrap_or_default();
        }
        Self { hold_time: peer.timers.hold, stale_time, has_bfd: peer.bfd != Bfd::Off }
    }

    /// Longest time for which the router keeps the routes; [`Duration::MAX`]: it has no limit.
    pub(crate) fn time(self, is_closed: bool) -> Duration {
        if is_closed {
            self.stale_time
        } else if self.has_bfd {
            Duration::ZERO
        } else if self.hold_time.is_zero() {
            Duration::MAX
        } else {
            self.hold_time + self.stale_time
        }
    }
}

// === impl Node ===

impl Node {
    /// The sessions of the nodes that are dead, or have shown no sign of life since gossip lost them.
    pub(crate) fn sessions_of_failed_nodes(&self) -> impl Iterator<Item = (&NodeName, &FormerSessions)> {
        self.former_sessions.iter().filter(|(name, sessions)| {
            let is_failed = !sessions.are_closed || self.down_nodes().any(|(down, _)| down == *name);
            is_failed && !self.snapshot.host.is_isolated
        })
    }

    /// Notes the sessions of the members that a new view lacks. Their routes are derived only for faults, so that no failover waits.
    pub(super) fn follow_former_sessions(&mut self, now: Time, view: &View) {
        self.former_sessions.retain(|name, _| !view.members.contains_key(name));

        let Snapshot { me, options, config, cluster, view: before, .. } = &self.snapshot;
        for (name, facts) in &before.facts {
            if name == me || view.members.contains_key(name) || facts.established.is_empty() {
                continue;
            }

            let mut peers = BTreeMap::new();
            for peer in facts.established.keys() {
                let planned = self.plan.bgp.sessions.get(peer.as_str()).map(|session| &session.peer);
                let configured = config.as_ref().and_then(|config| config.peers.get(peer));
                peers.insert(peer.clone(), Retention::of(configured.or(planned).map(Arc::as_ref)));
            }
            let snapshot = Snapshot {
                me: name.clone(),
                options: options.clone(),
                config: config.clone(),
                routing_only: None,
                return_gateways: Gateways::new(),
                cluster: Arc::clone(cluster),
                view: Arc::clone(before),
                host: HostState::default(),
                timers: TimerState::default(),
            };
            let last_contact = view.departures.get(name).and_then(|departure| departure.last_contact);
            let since = last_contact.map_or(now, |at| self.time(at));
            self.former_sessions.insert(name.clone(), FormerSessions { snapshot, since, peers, are_closed: false });
        }
    }

    /// Notes the sessions whose speaker has left in order, or whose kernel has outlived the speaker.
    pub(super) fn follow_closed_sessions(&mut self) {
        for (name, sessions) in &mut self.former_sessions {
            let has_left = self.snapshot.view.departures.get(name).is_some_and(|departure| departure.left);
            sessions.are_closed |= has_left || self.prober.last_answer(name.as_str()).is_some();
        }
    }

    /// Drops the sessions whose routes have expired even if BFD has not worked.
    pub(super) fn expire_former_sessions(&mut self, now: Time) {
        self.former_sessions.retain(|_, FormerSessions { since, peers, are_closed, .. }| {
            peers.values().any(|peer| now < *since + Retention { has_bfd: false, ..*peer }.time(*are_closed))
        });
    }
}
