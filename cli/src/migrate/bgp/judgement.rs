//! The one judgement that a node has moved: after a move, after an interruption, at the end, and in a rollback.
//!
//! A node must advertise all its planned routes. Only evidence excuses it, so whatever is unknown is a failure.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_config::{Config, PeerEndpoint};
use ipnet::IpNet;

use crate::migrate::baseline::SessionBaseline;

/// Prefixes, each with the name of the BGPPeer that receives it.
pub(super) type Routes = BTreeSet<(String, IpNet)>;

/// The state of a product's speaker on a node.
#[derive(Debug, Clone)]
pub(super) enum Observation {
    /// The node has no such pod.
    Absent,
    /// The speaker cannot be asked, for this reason.
    Unknown(String),
    /// By name of the BGPPeer: the advertised prefixes, or the reason why there is no session.
    Sessions(BTreeMap<String, Result<BTreeSet<IpNet>, String>>),
}

/// What a node has to advertise.
pub(super) struct Expectation<'a> {
    pub(super) node: &'a str,
    pub(super) planned: Routes,
    pub(super) baseline: &'a SessionBaseline,
    /// Unlike MetalLB, ferrolb withdraws from a draining node what other nodes advertise.
    pub(super) is_draining: bool,
}

impl Observation {
    /// The routes that are known to be advertised.
    pub(super) fn routes(&self) -> Routes {
        let mut routes = Routes::new();
        if let Self::Sessions(sessions) = self {
            for (peer, session) in sessions {
                routes.extend(session.iter().flatten().map(|prefix| (peer.clone(), *prefix)));
            }
        }
        routes
    }
}

impl Expectation<'_> {
    /// One sentence for each peer that lacks a route; empty: the node has moved.
    pub(super) fn missing(&self, now: &Observation) -> Vec<String> {
        let mut required = self.planned.iter().filter(|(peer, _)| !self.baseline.excuses(self.node, peer));
        let sessions = match now {
            Observation::Sessions(sessions) => sessions,
            Observation::Unknown(reason) => return vec![reason.clone()],
            Observation::Absent if required.next().is_none() => return Vec::new(),
            Observation::Absent => {
                return vec![
                    "its pod is missing; compare the node selectors and tolerations of the DaemonSets".to_owned(),
                ];
            }
        };

        let mut missing = BTreeMap::new();
        for (peer, prefix) in required {
            let sentence = match sessions.get(peer) {
                Some(Ok(prefixes)) if self.is_draining || prefixes.contains(prefix) => continue,
                Some(Ok(_)) => format!("{prefix} is not advertised to BGPPeer {peer}"),
                Some(Err(reason)) => format!("no session with BGPPeer {peer}: {reason}"),
                None => format!("no session with BGPPeer {peer}: the speaker has not started one"),
            };
            missing.entry(peer).or_insert(sentence);
        }
        missing.into_values().collect()
    }

    /// The planned routes that no evidence excuses.
    pub(super) fn required(&self) -> Routes {
        self.planned.iter().filter(|(peer, _)| !self.baseline.excuses(self.node, peer)).cloned().collect()
    }

    /// The routes that routers may lose while the node moves.
    pub(super) fn at_risk(&self, now: &Observation) -> Routes {
        if let Observation::Unknown(_) = now {
            return self.required();
        }
        now.routes()
    }
}

/// Removes the routes that the same router also gets from another node. Each node may have a BGPPeer of its own for that router.
pub(super) fn remove_second_paths(routes: &mut Routes, other: &Routes, config: &Config) {
    let second: BTreeSet<_> = other.iter().map(|(peer, prefix)| (router(config, peer), *prefix)).collect();
    routes.retain(|(peer, prefix)| !second.contains(&(router(config, peer), *prefix)));
}

/// The router that a BGPPeer means.
pub(super) fn router<'a>(config: &'a Config, peer: &str) -> Option<(&'a PeerEndpoint, &'a Option<String>)> {
    config.peers.get(peer).map(|peer| (&peer.endpoint, &peer.vrf))
}

#[cfg(test)]
mod tests {
    use ferrolb_config::Peer;
    use serde_json::{Value, json};

    use super::*;

    fn route(peer: &str) -> Routes {
        [(peer.to_owned(), "198.51.100.1/32".parse().unwrap())].into()
    }

    fn advertising_to(peer: &str) -> Observation {
        Observation::Sessions(route(peer).into_iter().map(|(peer, prefix)| (peer, Ok([prefix].into()))).collect())
    }

    fn has_moved(baseline: &Value, is_draining: bool, now: &Observation) -> bool {
        let baseline = &serde_json::from_value(baseline.clone()).unwrap();
        Expectation { node: "a", planned: route("tor"), baseline, is_draining }.missing(now).is_empty()
    }

    #[test]
    fn only_a_session_that_metallb_is_known_to_have_lacked_may_be_missing() {
        let refused = Observation::Sessions([("tor".to_owned(), Err("refused".to_owned()))].into());
        for (baseline, is_excused) in [
            (json!({}), false),
            (json!({ "a": { "tor": true } }), false),
            (json!({ "a": { "other": true } }), false),
            (json!({ "a": { "tor": false }, "b": { "tor": false } }), false),
            (json!({ "a": { "tor": false }, "b": { "tor": true } }), true),
            (json!({ "a": null }), true),
        ] {
            assert!(has_moved(&baseline, false, &advertising_to("tor")));
            assert!(!has_moved(&baseline, false, &Observation::Unknown("no answer".to_owned())));
            for now in [&refused, &advertising_to("other"), &Observation::Absent] {
                assert_eq!(has_moved(&baseline, true, now), is_excused, "{baseline}: {now:?}");
            }
        }
    }

    #[test]
    fn only_a_draining_node_may_have_a_session_without_routes() {
        let now = Observation::Sessions([("tor".to_owned(), Ok(BTreeSet::new()))].into());
        assert!(has_moved(&json!({}), true, &now) && !has_moved(&json!({}), false, &now));
    }

    #[test]
    fn a_silent_speaker_may_have_the_last_path_and_a_second_path_leads_to_the_same_router() {
        let mut config = Config::default();
        for (name, host) in [("tor", 1), ("tor-for-b", 1), ("other", 2)] {
            config.peers.insert(name.to_owned(), Peer::for_pod_routes([192, 0, 2, host].into(), 179, 1, 2).into());
        }
        let silent = Observation::Unknown("no answer".to_owned());
        let baseline = &SessionBaseline::default();
        let mut routes =
            Expectation { node: "a", planned: route("tor"), baseline, is_draining: false }.at_risk(&silent);

        for (other, left) in [(silent, 1), (advertising_to("other"), 1), (advertising_to("tor-for-b"), 0)] {
            remove_second_paths(&mut routes, &other.routes(), &config);
            assert_eq!(routes.len(), left, "{other:?}");
        }
    }
}
