//! The check for *sick* nodes: impaired members whose pods are out of reach. New connections avoid those pods.
//!
//! An impairment alone does not show that: a firewall may drop only dry runs, and a router may stand in for lost routes. So the pods of
//! an impaired member are pinged, and stay in use if they answer. Silence alone shows nothing either, since policies drop pings.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use ferrolb_gossip::{Check, Facts, Impairment, ImpairmentCause, NodeName, Scope, View};
use ferrolb_netfilter::echo::{Echo, EchoResult};

use super::inputs::{FILTER_INTERVAL, RoundInputs};
use super::pods::{ECHO_INTERVAL, Echoes, pods_of};
use super::report::CheckReport;
use super::routes::Routes;

/// The checks whose failure in a whole family may cut off a node's pods.
const CAUSES: [ImpairmentCause; 5] = [
    ImpairmentCause::FORWARDING_OFF,
    ImpairmentCause::FILTERED,
    ImpairmentCause::NO_POD_ROUTES,
    ImpairmentCause::POD_NETWORK,
    ImpairmentCause::SMALL_MTU,
];
/// Losses on the link of gossip. They make a node sick without pings, some of which would get through.
const LOSSY: Check = (ImpairmentCause::LINK_LOSSY, Scope::All);
/// Number of the pings in a series. A pod that misses all of them is silent.
const PINGS: u8 = 3;
/// Number of the impairments for which pings are sent in one round.
const CONCURRENT: usize = 4;

/// The impairments of other members that may concern their pods.
#[derive(Debug, Default)]
pub(super) struct SickNodes(BTreeMap<(NodeName, Check), Observed>);

/// An impairment of another member, with the pings to that member's pods.
#[derive(Debug, Default)]
struct Observed {
    phase: Phase,
    /// Whether a pod has missed all pings of the last series.
    is_silent: bool,
    /// Time of the next ping; `None`: at once.
    due: Option<Instant>,
    /// The pods that have missed all pings of the running series, and the number of those pings.
    pods: Vec<IpAddr>,
    pings: u8,
}

/// The phase of another member's impairment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// The member has not confirmed the failure. Pings begin already, so that their result is there in time.
    #[default]
    Unconfirmed,
    /// The failure is confirmed, but this node has not passed the same check. The silence of the pods may be this node's own fault.
    Uncompared,
    /// The failure is confirmed, and this node has passed the check. The member is sick if its pods are silent.
    Blamed,
    /// The failure has ended after that. No ping is sent, and the last result stands until the member's hold-down ends.
    Recovering,
}

impl SickNodes {
    /// Follows the impairments, and adds the sick nodes to a report.
    pub(super) fn report(&mut self, view: &View, report: &mut CheckReport) {
        let mut before = std::mem::take(&mut self.0);
        let Some(own) = view.facts.get(&view.me.name) else { return };

        for (name, facts) in &view.facts {
            for found in facts.impairments.iter().flatten().filter(|found| may_concern_pods(found, own)) {
                let key = (name.clone(), found.check());
                let mut observed = before.remove(&key).unwrap_or_default();
                observed.follow(found, own);

                let is_blamed = matches!(observed.phase, Phase::Blamed | Phase::Recovering);
                if is_blamed && (observed.is_silent || found.check() == LOSSY) {
                    report.sick_nodes.entry(name.clone()).or_default().insert(found.scope);
                }
                self.0.insert(key, observed);
            }
        }
    }

    /// The pings that are due.
    pub(super) fn begin(&mut self, now: Instant, inputs: RoundInputs<'_>, routes: &Routes) -> Vec<Echo> {
        let mut requests = Vec::new();
        let due = self.0.iter_mut().filter(|((_, check), observed)| *check != LOSSY && observed.is_due(now));
        for ((name, (_, family)), observed) in due.take(CONCURRENT) {
            if observed.pings == 0 {
                // A tenant may list any address as a pod of that node, so the routes decide. Without routes, only the slices can tell.
                let prefixes = routes.to_pods(*family).remove(name.as_str());
                observed.pods = pods_of(inputs.cluster, name.as_str(), |pod| match &prefixes {
                    Some(prefixes) => prefixes.iter().any(|prefix| prefix.contains(&pod)),
                    None => family.contains(pod),
                });
            }
            observed.pings += 1;
            observed.due = Some(now + if observed.pings < PINGS { ECHO_INTERVAL } else { FILTER_INTERVAL });
            requests.extend(observed.pods.iter().copied().map(ping));
        }
        requests
    }

    /// Handles the results of a round. One silent pod is enough, since another namespace may list any address that answers.
    pub(super) fn handle(&mut self, echoes: &Echoes) {
        for observed in self.0.values_mut() {
            observed.pods.retain(|pod| echoes.get(&ping(*pod)) != Some(&EchoResult::Reply));
            if observed.pings >= PINGS {
                observed.is_silent = !observed.pods.is_empty();
                observed.pings = 0;
            }
        }
    }
}

impl Observed {
    /// Follows the impairment, and compares it with this node's `own` results.
    fn follow(&mut self, found: &Impairment, own: &Facts) {
        // The pods may have answered only because the defect had paused. So a confirmation repeats the pings at once.
        let was_confirmed = matches!(self.phase, Phase::Uncompared | Phase::Blamed);
        if found.is_confirmed && !was_confirmed && !self.is_silent {
            self.due = None;
        }

        let mut passes = own.passes.iter().flatten();
        let passes_here = passes.any(|check| [found.check(), (found.cause, Scope::All)].contains(check));
        self.phase = match (self.phase, found.is_confirmed) {
            (Phase::Blamed | Phase::Recovering, true) => Phase::Blamed,
            (Phase::Blamed | Phase::Recovering, false) => Phase::Recovering,
            (Phase::Unconfirmed | Phase::Uncompared, true) if passes_here => Phase::Blamed,
            (Phase::Unconfirmed | Phase::Uncompared, true) => Phase::Uncompared,
            (Phase::Unconfirmed | Phase::Uncompared, false) => Phase::Unconfirmed,
        };
    }

    fn is_due(&self, now: Instant) -> bool {
        self.phase != Phase::Recovering && self.due.is_none_or(|due| due <= now)
    }
}

/// Whether an impairment may cut off pods, and is not among this node's `own`.
fn may_concern_pods(found: &Impairment, own: &Facts) -> bool {
    let is_of_family = matches!(found.scope, Scope::Prefix(prefix) if prefix.prefix_len() == 0);
    (found.check() == LOSSY || is_of_family && CAUSES.contains(&found.cause))
        && own.impairments.iter().flatten().all(|own| own.check() != found.check())
}

const fn ping(destination: IpAddr) -> Echo {
    Echo { destination, expires: false, is_large: true }
}
