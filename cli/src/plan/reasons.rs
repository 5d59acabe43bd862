//! Reasons why a route is not accepted or not advertised.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_bgp::policy::Subject;
use ferrolb_bgp::rib::{ExportRejection, ReceivedRoute};
use ferrolb_bgp::wire::{Attributes, NextHop};
use ferrolb_speaker::NodePlan;
use ferrolb_speaker::plan::{Session, Trial};
use ipnet::IpNet;

use super::hypothetical::Hypothetical;

/// The reason why a received route is not accepted; `None`: it is accepted.
pub(super) fn not_accepted(route: &ReceivedRoute) -> Option<String> {
    let rejection = route.rejected?;
    Some(route.rule.as_deref().map_or_else(|| rejection.to_string(), str::to_owned))
}

/// Prefix, peer and reason for each route of the node or of the file that is not advertised. Leaves out routes that the node does not
/// accept.
pub(super) fn not_advertised(plan: &NodePlan, trial: &Trial, hypothetical: &Hypothetical) -> Vec<[String; 3]> {
    let received = hypothetical.received.iter().map(|route| route.prefix);
    let mut prefixes: BTreeSet<IpNet> = received.filter(|prefix| trial.best_path(prefix).is_some()).collect();
    prefixes.extend(hypothetical.foreign.iter().map(|route| route.prefix));
    let mut rows = Vec::new();
    for (name, session) in &plan.bgp.sessions {
        let otherwise = if session.policy.export.is_some() {
            "the networks of its interface are ignored"
        } else {
            "routes of other programs are not advertised"
        };
        let sent: BTreeSet<IpNet> = trial.advertised(name).into_iter().map(|route| route.prefix).collect();
        let rejected: BTreeMap<_, _> = plan.bgp.rejected(name).iter().cloned().collect();
        let mut prefixes = prefixes.clone();
        prefixes.extend(rejected.keys());
        for prefix in prefixes.difference(&sent).filter(|prefix| carries(session, prefix)) {
            let reason = match rejected.get(prefix) {
                Some(reason) => reason.to_string(),
                None => not_passed_on(*prefix, session, trial, hypothetical).unwrap_or_else(|| otherwise.to_owned()),
            };
            rows.push([prefix.to_string(), name.to_string(), reason]);
        }
    }
    rows
}

/// The reason why the best learned route to a prefix is not advertised in a session; `None`: no route was learned.
fn not_passed_on(prefix: IpNet, session: &Session, trial: &Trial, hypothetical: &Hypothetical) -> Option<String> {
    let mut attributes = Attributes::clone(&trial.best_path(&prefix)?.attributes);
    let rejection = trial.rejection(&prefix, &session.peer.name);
    if !session.policy.readvertise && rejection != Some(ExportRejection::Source) {
        return Some("only route reflectors pass routes on".to_owned());
    }
    let subject = subject(prefix, &attributes, session, hypothetical);
    if subject.external {
        attributes.as_path.prepend(session.peer.local_asn.unwrap_or(session.peer.my_asn), 1);
    }
    let filter = session.policy.export.as_ref().filter(|_| rejection == Some(ExportRejection::Policy));
    let of_rule = filter.and_then(|filter| filter.rejection(&subject, &attributes));
    of_rule.map(str::to_owned).or_else(|| Some(rejection?.to_string()))
}

/// A learned route as input to the filters of a session.
fn subject<'a>(prefix: IpNet, route: &Attributes, session: &Session, hypothetical: &'a Hypothetical) -> Subject<'a> {
    let interface = match route.next_hop {
        NextHop::Address(address) => hypothetical.interfaces.get(&IpNet::from(address)).map(|name| &**name),
        NextHop::LinkLocal { .. } => None,
    };
    Subject { prefix, learned: true, external: !session.peer.is_internal(), interface }
}

fn carries(session: &Session, prefix: &IpNet) -> bool {
    if prefix.addr().is_ipv4() { session.peer.carries_ipv4() } else { session.peer.carries_ipv6() }
}
