//! The rounds of a node: which targets it has, and what the dry runs and the routes add up to. The driver only sends the packets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{ImpairmentCause, Scope, View};
use ferrolb_netfilter::dry_run::{Packet, Trace};
use ferrolb_netfilter::echo::Echo;
use ferrolb_netfilter::table::Family;
use ferrolb_source::TrafficPolicy;
use ipnet::IpNet;

use super::dry_run::targets::{self, Targets};
use super::dry_run::{BATCHES, DryRuns, TraceContext};
use super::inputs::RoundInputs;
use super::pod_network::{Echoes, PodProbe};
use super::report::Report;
use super::routes::Routes;
use super::sick_nodes::SickNodes;
use crate::network::Obstacle;
use crate::plan::Options;

/// Time for the watches to resume after the API server has returned, without that in which a failure is confirmed.
const WATCHES_WITHIN: Duration = Duration::from_secs(3);
/// Unseen rounds after which the node counts as not checked. A table or device that another program removes is back sooner.
const BLIND_AFTER: u32 = 4;

/// The state machine.
#[derive(Debug, Default)]
pub struct Rounds {
    runs: DryRuns,
    routes: Routes,
    /// The probe of each announced family.
    probes: BTreeMap<Scope, PodProbe>,
    sick_nodes: SickNodes,
    /// The families of all addresses, tried or not.
    announced: BTreeSet<Scope>,
    /// The families that have had a target.
    families: BTreeSet<Family>,
    /// For each family, the rounds in a row whose packets the table has not seen.
    unseen: BTreeMap<Family, u32>,
    /// The number of batches in this round.
    batches: usize,
    tries_services: bool,
    /// Whether a result was compared with the other members' since the speaker or kube-proxy has started.
    has_compared: bool,
    stale_until: Option<Instant>,
}

impl Rounds {
    /// Replaces the targets by `others` and, with `tries_services`, those of the Services.
    pub fn set_targets(
        &mut self,
        now: Instant,
        options: &Options,
        node: RoundInputs<'_>,
        tries_services: bool,
        others: Targets,
    ) {
        if self.tries_services != tries_services {
            self.tries_services = tries_services;
            self.runs = DryRuns::default();
            self.has_compared &= !tries_services;
        }

        let me = node.view.me.name.as_str();
        let class = options.class.as_deref();
        let mut targets = Targets::new();
        if tries_services {
            targets = targets::of_services(node.cluster, class, me);
            // A plain host serves the addresses on its interfaces itself.
            let local: BTreeSet<IpAddr> = node.links.iter().flat_map(|link| &link.addresses).map(IpNet::addr).collect();
            targets.retain(|packet, _| !local.contains(&packet.destination));
        }
        targets.extend(others);
        self.families.extend(targets.keys().map(|packet| Family::of(packet.destination)));
        self.runs.set_targets(now, targets);

        let services = node.cluster.services.values().filter(|service| service.is_ours(class));
        let of_control_plane = options.control_plane.iter().flat_map(|own| &own.addresses);
        let addresses = services.flat_map(|service| &service.ingress).chain(of_control_plane);
        self.announced = addresses.copied().map(Scope::family_of).collect();
        self.probes.retain(|family, _| tries_services && self.announced.contains(family));
        self.routes.set_cluster(me, node.cluster, node.links, node.look_up);
    }

    /// The families that need a table.
    pub const fn families(&self) -> &BTreeSet<Family> {
        &self.families
    }

    /// Begins a round.
    pub fn begin(&mut self, now: Instant, view: &View, lacks_api_server: bool) {
        if lacks_api_server {
            self.stale_until = Some(now + WATCHES_WITHIN);
        }
        self.batches = 0;
        self.runs.begin_round(now, view);
    }

    /// The next packets; `None`: the round is over.
    pub fn batch(&mut self, has_policies: bool) -> Option<Vec<Packet>> {
        self.batches += 1;
        let packets = self.runs.batch(has_policies);
        (self.batches <= BATCHES && !packets.is_empty()).then_some(packets)
    }

    /// Handles the traces of a batch.
    pub fn handle(&mut self, now: Instant, traces: &[(Packet, Option<Trace>)], has_policies: bool) {
        let is_seen: BTreeMap<Family, bool> =
            traces.iter().map(|(packet, trace)| (Family::of(packet.destination), trace.is_some())).collect();
        for (family, is_seen) in is_seen {
            let rounds = self.unseen.entry(family).or_default();
            *rounds = if is_seen { 0 } else { rounds.saturating_add((self.batches == 1).into()) };
        }

        let may_be_stale = Some(now) < self.stale_until;
        self.runs.handle(now, traces, TraceContext { has_policies, may_be_stale });
    }

    /// The echo requests to send after a round, in this order. Another data plane than kube-proxy's may treat them in any way.
    pub fn echoes(&mut self, now: Instant, node: RoundInputs<'_>) -> Vec<Echo> {
        if !self.tries_services {
            return Vec::new();
        }

        let mut requests = self.sick_nodes.begin(now, node, &self.routes);
        for &family in &self.announced {
            requests.extend(self.probes.entry(family).or_default().begin(now, family, node, &self.routes));
        }
        requests
    }

    /// Handles the results of those requests.
    pub fn handle_echoes(&mut self, now: Instant, node: RoundInputs<'_>, echoes: &Echoes) {
        self.sick_nodes.handle(echoes);
        for (&family, probe) in &mut self.probes {
            probe.handle(family, node, echoes, Some(now) < self.stale_until);
        }
    }

    /// A family whose packets vanish before the first rule. It must not look as if they had passed.
    pub fn unseen_family(&self) -> Option<Family> {
        self.unseen.iter().find(|(_, rounds)| **rounds >= BLIND_AFTER).map(|(family, _)| *family)
    }

    /// All results. Dry runs that have met an `obstacle` have none.
    pub fn report(
        &mut self,
        now: Instant,
        node: RoundInputs<'_>,
        data_plane: Result<(), Obstacle>,
        obstacle: Option<Obstacle>,
    ) -> Report {
        let mut report = Report { is_first: !self.has_compared, ..Report::default() };
        self.has_compared |= node.view.ready;
        if self.tries_services || data_plane == Err(Obstacle::UnknownDataPlane) {
            report.compare((ImpairmentCause::NO_PROXY, Scope::All), self.tries_services, node.view);
        }

        self.routes.refresh(node.cluster, node.links, node.look_up);
        self.routes.report(&self.announced, node.view, node.look_up, &mut report);
        if obstacle.is_none() {
            self.runs.report(now, node.view, &mut report);
        }
        for key in self.runs.newly_translated(now) {
            if node.cluster.services.get(key).is_some_and(|service| service.traffic_policy == TrafficPolicy::Local) {
                report.newly_translated.insert(key.clone());
            }
        }

        for (&family, probe) in &self.probes {
            probe.report(family, &mut report);
        }
        self.sick_nodes.report(node.view, &mut report);
        Report { obstacle: data_plane.err().or(obstacle), ..report }
    }
}
