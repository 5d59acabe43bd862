//! The check for *sick* nodes: impaired members whose pods are out of reach. New connections avoid those pods.
//!
//! An impairment alone does not show that: a firewall may drop only dry runs, and a router may stand in for lost routes. So the pods of
//! an impaired member are pinged, and stay in use if they answer. Silence alone shows nothing either, since policies drop pings.

use std::collections::BTreeMap;
use std::time::Instant;

use ferrolb_gossip::{Check, Facts, Impairment, ImpairmentCause, NodeName, Scope, View};
use ferrolb_netfilter::echo::Echo;

use super::inputs::RoundInputs;
use super::ping_series::{CONCURRENT, PingSeries, Silence};
use super::pods::{Echoes, pods_of};
use super::report::CheckReport;
use super::routes::Routes;
use crate::plan::POD_CAUSES;

/// Losses on the link of gossip. They make a node sick without pings, some of which would get through.
const LOSSY: Check = (ImpairmentCause::LINK_LOSSY, Scope::All);

/// The impairments of other members that may concern their pods.
#[derive(Debug, Default)]
pub(super) struct SickNodes(BTreeMap<(NodeName, Check), Observed>);

/// An impairment of another member, with the pings to that member's pods.
#[derive(Debug, Default)]
struct Observed {
    phase: Phase,
    pings: PingSeries,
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
                if is_blamed && (observed.is_silent() || found.check() == LOSSY) {
                    report.sick_nodes.entry(name.clone()).or_default().insert(found.scope);
                }
                self.0.insert(key, observed);
            }
        }
    }

    /// The pings that are due.
    pub(super) fn begin(&mut self, now: Instant, inputs: RoundInputs<'_>, routes: &Routes) -> Vec<Echo> {
        let mut requests = Vec::new();
        for ((name, check @ (_, family)), observed) in &mut self.0 {
            if *check == LOSSY || observed.phase == Phase::Recovering || requests.len() == CONCURRENT {
                continue;
            }
            let pings = observed.pings.begin(now, || {
                // A tenant may list any address as a pod of that node, so the routes decide. Without routes, only the slices can tell.
                let prefixes = routes.to_pods(*family).remove(name.as_str());
                pods_of(inputs.cluster, name.as_str(), |pod| match &prefixes {
                    Some(prefixes) => prefixes.iter().any(|prefix| prefix.contains(&pod)),
                    None => family.contains(pod),
                })
            });
            requests.extend((!pings.is_empty()).then_some(pings));
        }
        requests.concat()
    }

    /// Handles the results of a round.
    pub(super) fn handle(&mut self, echoes: &Echoes) {
        for observed in self.0.values_mut() {
            observed.pings.handle(echoes);
        }
    }
}

impl Observed {
    /// Follows the impairment, and compares it with this node's `own` results.
    fn follow(&mut self, found: &Impairment, own: &Facts) {
        // The pods may have answered only because the defect had paused. So a confirmation repeats the pings at once.
        let was_confirmed = matches!(self.phase, Phase::Uncompared | Phase::Blamed);
        if found.is_confirmed && !was_confirmed && !self.is_silent() {
            self.pings.hurry();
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

    /// One silent pod is enough, since another namespace may list any address that answers.
    fn is_silent(&self) -> bool {
        self.pings.silence != Silence::None
    }
}

/// Whether an impairment may cut off pods, and is not among this node's `own`.
fn may_concern_pods(found: &Impairment, own: &Facts) -> bool {
    let is_of_family = matches!(found.scope, Scope::Prefix(prefix) if prefix.prefix_len() == 0);
    (found.check() == LOSSY || is_of_family && POD_CAUSES.contains(&found.cause))
        && own.impairments.iter().flatten().all(|own| own.check() != found.check())
}
