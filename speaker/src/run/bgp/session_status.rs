//! The status of each session for `BGPSessionStatus`. The states that a failing session cycles through are reported as one, so that the
//! status changes only when the session comes up or goes down.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_api::v1alpha1::{BGPSessionFamily, BGPSessionStatusStatus};
use ferrolb_bgp::driver::{PeerConfig, PeerStatus};
use ferrolb_bgp::session::State;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::drivers::{BgpSpeaker, StateChange, label};
use super::status::{Clock, family_name};
use crate::node::{SessionStatuses, Sessions};

impl StateChange {
    /// The last change of state: `before`, unless the state has changed since.
    fn new(before: Option<Self>, state: &'static str, peer: Option<&PeerStatus>, clock: Clock) -> Self {
        let established = peer.filter(|peer| peer.session.state == State::Established);
        let established = established.and_then(|peer| peer.session.since);
        let unchanged = before.filter(|before| before.state == state && before.established == established);
        unchanged.unwrap_or_else(|| {
            let at = established.map_or_else(|| clock.to_second(), |since| clock.time(since));
            Self { state, established, at }
        })
    }
}

fn state(peer: Option<&PeerStatus>) -> &'static str {
    match peer {
        Some(peer) if peer.session.state == State::Established => "Established",
        Some(peer) if peer.problem.is_some() => "Idle",
        _ => "Active",
    }
}

// === impl BgpSpeaker ===

impl BgpSpeaker {
    /// The status of every session.
    pub(in crate::run) fn session_statuses(&mut self, sessions: &Sessions) -> SessionStatuses {
        let (status, clock) = (sessions.status(), Clock::now());
        let (mut changes, mut statuses) = (BTreeMap::new(), SessionStatuses::new());
        // In a mesh each node has a session with each other one: too many objects for an API server.
        for config in sessions.routers() {
            let peer = status.peers.get(&config.name);
            let state = state(peer);
            let change = StateChange::new(self.state_changes.get(&config.name).copied(), state, peer, clock);
            changes.insert(config.name.clone(), change);
            let problem = peer.and_then(|peer| peer.problem.as_ref()).map(ToString::to_string);
            let session = BGPSessionStatusStatus {
                node: self.node.clone(),
                peer: config.name.to_string(),
                address: label(config),
                state: state.to_owned(),
                since: Some(Time(change.at)),
                last_error: problem.or_else(|| sessions.last_error(config).map(|error| error.to_string())),
                families: families(config, peer),
                bfd: sessions.bfd_status_of(&config.name).map(|bfd| bfd.status.state.to_string()),
            };
            statuses.insert(session.peer.clone(), Arc::new(session));
        }
        self.state_changes = changes;
        statuses
    }
}

fn families(config: &PeerConfig, peer: Option<&PeerStatus>) -> Vec<BGPSessionFamily> {
    let count = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
    let enabled = config.session.families.iter().filter(|(_, family)| family.enabled);
    let of = |family| BGPSessionFamily {
        family: family_name(family).to_owned(),
        sent: peer.map_or(0, |peer| count(*peer.routes.sent.get(family))),
        received: peer.map_or(0, |peer| count(peer.routes.received.get(family).number)),
    };
    enabled.map(|(family, _)| of(family)).collect()
}
