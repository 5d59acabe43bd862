//! Corrects the explanation of a Service by the state of the BGP sessions.

use crate::admin::BgpPeer;
use crate::plan::{Explanation, PeerSession, PeerVerdict};

/// Marks the peers whose session does not carry the routes of the plan.
pub(in crate::run) fn with_sessions(explanation: &mut Explanation, peers: &[BgpPeer]) {
    let Some(over_bgp) = &mut explanation.bgp else { return };
    for verdict in &mut over_bgp.peers {
        if let Some(peer) = peers.iter().find(|peer| peer.name == verdict.peer) {
            apply_session_state(verdict, peer);
        }
    }
    let bgp_only = explanation.summary == over_bgp.summary;
    over_bgp.summarise();
    if bgp_only {
        explanation.summary.clone_from(&over_bgp.summary);
    }
}

fn apply_session_state(verdict: &mut PeerVerdict, peer: &BgpPeer) {
    let error = peer.problem.as_ref().or(peer.last_error.as_ref());
    verdict.session =
        Some(PeerSession { state: peer.state.clone(), since: peer.since.clone(), last_error: error.cloned() });
    if !verdict.announced {
        return;
    }
    let mut refuse = |code: &str, reason: String| {
        verdict.announced = false;
        code.clone_into(&mut verdict.code);
        verdict.reason = reason;
    };
    if peer.session.is_none() {
        let why = error.map_or_default(|error| format!(": {error}"));
        refuse(PeerVerdict::SESSION_DOWN, format!("its session is {}{why}", peer.state));
        return verdict.prefixes.clear();
    }
    let mut reasons: Vec<String> = Vec::new();
    for (name, family, is_ipv4) in [("IPv4", "ipv4", true), ("IPv6", "ipv6", false)] {
        let known = peer.families.iter().find(|known| known.family == family);
        let Some(why) = known.and_then(|known| known.unsent.as_ref()) else { continue };
        let before = verdict.prefixes.len();
        verdict.prefixes.retain(|prefix| prefix.addr().is_ipv4() != is_ipv4);
        if verdict.prefixes.len() < before {
            reasons.push(format!("{name} is not carried: {why}"));
        }
    }
    if reasons.is_empty() {
        return;
    }
    let reasons = reasons.join("; ");
    if verdict.prefixes.is_empty() {
        verdict.announced = false;
        PeerVerdict::NOT_AGREED.clone_into(&mut verdict.code);
        verdict.reason = reasons;
    } else {
        verdict.reason = format!("{}; {reasons}", verdict.reason);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{BgpFamily, BgpSession};
    use crate::plan::BgpExplanation;

    fn explanation(prefixes: &[&str]) -> Explanation {
        let peer = PeerVerdict {
            peer: "tor".to_owned(),
            announced: true,
            code: PeerVerdict::ANNOUNCED.to_owned(),
            reason: "advertised".to_owned(),
            prefixes: prefixes.iter().map(|prefix| prefix.parse().unwrap()).collect(),
            node: None,
            session: None,
        };
        let over_bgp = BgpExplanation {
            node: "node-a".to_owned(),
            announce: true,
            code: "eligible".to_owned(),
            reason: String::new(),
            summary: "as planned".to_owned(),
            advertisements: Vec::new(),
            peers: vec![peer],
        };
        Explanation {
            service: "default/web".to_owned(),
            endpoints: (1, 1),
            summary: "as planned".to_owned(),
            bgp: Some(over_bgp),
            ..Explanation::default()
        }
    }

    fn verdict(mut explanation: Explanation, peer: &BgpPeer) -> (String, PeerVerdict) {
        with_sessions(&mut explanation, &[BgpPeer { name: "tor".to_owned(), ..peer.clone() }]);
        (explanation.summary, explanation.bgp.unwrap().peers.remove(0))
    }

    #[test]
    fn nothing_is_advertised_without_an_established_session_and_its_last_error_is_the_reason() {
        let down = BgpPeer {
            state: "Active".to_owned(),
            last_error: Some("the peer sent NOTIFICATION 2/2 (Bad Peer AS)".to_owned()),
            ..BgpPeer::default()
        };
        let (summary, found) = verdict(explanation(&["192.0.2.1/32"]), &down);
        assert_eq!(summary, "announced over BGP from node-a to none of 1 peers");
        assert_eq!((found.announced, found.code.as_str(), found.prefixes.len()), (false, "sessionDown", 0));
        assert_eq!(found.reason, "its session is Active: the peer sent NOTIFICATION 2/2 (Bad Peer AS)");
        assert_eq!(found.session.unwrap().state, "Active");
        // A current problem takes precedence over the last error.
        let blocked = BgpPeer { problem: Some("no source address".to_owned()), ..down };
        assert_eq!(
            verdict(explanation(&["192.0.2.1/32"]), &blocked).1.reason,
            "its session is Active: no source address"
        );
    }

    #[test]
    fn an_address_family_that_is_not_negotiated_removes_its_prefixes_only() {
        let family = |family: &str, unsent: Option<&str>| BgpFamily {
            family: family.to_owned(),
            unsent: unsent.map(str::to_owned),
            ..BgpFamily::default()
        };
        let up = BgpPeer {
            state: "Established".to_owned(),
            session: Some(BgpSession::default()),
            families: vec![family("ipv4", None), family("ipv6", Some("not agreed on"))],
            ..BgpPeer::default()
        };
        let (summary, found) = verdict(explanation(&["192.0.2.1/32"]), &up);
        assert_eq!(
            (summary.as_str(), found.reason.as_str()),
            ("announced over BGP from node-a to 1 of 1 peers", "advertised")
        );
        let (_, found) = verdict(explanation(&["192.0.2.1/32", "2001:db8::1/128"]), &up);
        assert_eq!((found.announced, found.prefixes.len()), (true, 1));
        assert_eq!(found.reason, "advertised; IPv6 is not carried: not agreed on");
        let (_, found) = verdict(explanation(&["2001:db8::1/128"]), &up);
        assert_eq!((found.announced, found.code.as_str()), (false, "familyNotNegotiated"));
    }
}
