//! The members whose pods are out of reach.
//!
//! An impairment alone does not show that: a firewall may drop only dry runs, and a router may stand in for lost routes. So the pods of
//! an impaired member are pinged, and stay in use if they answer. Silence alone shows nothing either, since policies drop pings.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use ferrolb_gossip::{Check, Facts, Impairment, ImpairmentCause, NodeName, Scope, View};
use ferrolb_netfilter::echo::{Echo, EchoResult};

use super::dry_run::FILTER_INTERVAL;
use super::inputs::RoundInputs;
use super::pod_network::{Echoes, INTERVAL};
use super::pods::pods_of;
use super::report::Report;
use super::routes::Routes;

/// The checks whose failure in a whole family may cut off a node's pods.
const CAUSES: [ImpairmentCause; 5] = [
    ImpairmentCause::FORWARDING_OFF,
    ImpairmentCause::FILTERED,
    ImpairmentCause::NO_POD_ROUTES,
    ImpairmentCause::POD_NETWORK,
    ImpairmentCause::SMALL_MTU,
];
/// Losses on the link of gossip. Some pings would pass, so none is sent.
const LOSSY: Check = (ImpairmentCause::LINK_LOSSY, Scope::All);
/// Pings that a silent pod has missed.
const PINGS: u8 = 3;
/// Number of the suspects that are pinged in one round.
const CONCURRENT: usize = 4;

/// The state machine.
#[derive(Debug, Default)]
pub(super) struct SickNodes(BTreeMap<(NodeName, Check), Suspect>);

/// An impairment of another member, until its hold-down ends.
#[derive(Debug, Default)]
struct Suspect {
    /// Whether it was confirmed while this node passed the check.
    is_to_blame: bool,
    is_confirmed: bool,
    is_silent: bool,
    due: Option<Instant>,
    /// The pods that have missed all pings of the running series, and the number of those pings.
    pods: Vec<IpAddr>,
    pings: u8,
}

impl SickNodes {
    /// Follows the impairments, and adds the sick nodes to a report.
    pub(super) fn report(&mut self, view: &View, report: &mut Report) {
        let mut before = std::mem::take(&mut self.0);
        let Some(own) = view.facts.get(&view.me.name) else { return };

        for (name, facts) in &view.facts {
            for found in facts.impairments.iter().flatten().filter(|found| is_suspicious(found, own)) {
                let key = (name.clone(), found.check());
                let mut suspect = before.remove(&key).unwrap_or_default();
                // The pods may have answered between two failures.
                if found.is_confirmed && !suspect.is_confirmed && !suspect.is_silent {
                    suspect.due = None;
                }
                suspect.is_confirmed = found.is_confirmed;

                let mut passes = own.passes.iter().flatten();
                suspect.is_to_blame |= found.is_confirmed
                    && passes.any(|check| [found.check(), (found.cause, Scope::All)].contains(check));

                if suspect.is_to_blame && (suspect.is_silent || found.check() == LOSSY) {
                    report.sick_nodes.entry(name.clone()).or_default().insert(found.scope);
                }
                self.0.insert(key, suspect);
            }
        }
    }

    /// The pings that are due.
    pub(super) fn begin(&mut self, now: Instant, node: RoundInputs<'_>, routes: &Routes) -> Vec<Echo> {
        let mut requests = Vec::new();
        let due = self.0.iter_mut().filter(|((_, check), suspect)| *check != LOSSY && suspect.is_due(now));
        for ((name, (_, family)), suspect) in due.take(CONCURRENT) {
            if suspect.pings == 0 {
                // Where routers know the pods, only the slices say which are the node's.
                let prefixes = routes.to_pods(*family).remove(name.as_str());
                suspect.pods = pods_of(node.cluster, name.as_str(), |pod| match &prefixes {
                    Some(prefixes) => prefixes.iter().any(|prefix| prefix.contains(&pod)),
                    None => family.contains(pod),
                });
            }
            suspect.pings += 1;
            suspect.due = Some(now + if suspect.pings < PINGS { INTERVAL } else { FILTER_INTERVAL });
            requests.extend(suspect.pods.iter().copied().map(ping));
        }
        requests
    }

    /// Handles the results of a round. One silent pod is enough, since another namespace may list any address that answers.
    pub(super) fn handle(&mut self, echoes: &Echoes) {
        for suspect in self.0.values_mut() {
            suspect.pods.retain(|pod| echoes.get(&ping(*pod)) != Some(&EchoResult::Reply));
            if suspect.pings >= PINGS {
                suspect.is_silent = !suspect.pods.is_empty();
                suspect.pings = 0;
            }
        }
    }
}

impl Suspect {
    /// Whether a ping is due. The last result stands during the hold-down.
    fn is_due(&self, now: Instant) -> bool {
        self.due <= Some(now) && (self.is_confirmed || !self.is_to_blame)
    }
}

/// Whether an impairment may concern pods, and is not among this node's `own`.
fn is_suspicious(found: &Impairment, own: &Facts) -> bool {
    let is_of_family = matches!(found.scope, Scope::Prefix(prefix) if prefix.prefix_len() == 0);
    (found.check() == LOSSY || is_of_family && CAUSES.contains(&found.cause))
        && own.impairments.iter().flatten().all(|own| own.check() != found.check())
}

const fn ping(destination: IpAddr) -> Echo {
    Echo { destination, expires: false, is_large: true }
}
