//! The rounds of the checks that share a thread. The thread only sends packets, and calls these methods in each round:
//!
//! 1. [`Rounds::set_targets`], if the cluster or the links have changed;
//! 2. [`Rounds::begin`], then [`Rounds::batch`] and [`Rounds::handle`] until the dry runs have no packet left;
//! 3. [`Rounds::report`], whose result goes to the [`Node`](crate::Node);
//! 4. [`Rounds::echoes`], and [`Rounds::handle_echoes`] at the end of the interval.
//!
//! While the node waits for kube-proxy, [`Rounds::begin_for_awaited`] begins further dry runs between the rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{ImpairmentCause, Scope, View};
use ferrolb_netfilter::dry_run::{Packet, Trace};
use ferrolb_netfilter::echo::Echo;
use ferrolb_netfilter::table::Family;
use ferrolb_source::ObjectKey;
use ipnet::IpNet;

use super::dry_run::targets::{self, Targets};
use super::dry_run::{BATCHES, DryRuns, TraceContext};
use super::inputs::RoundInputs;
use super::pod_network::PodProbe;
use super::pods::Echoes;
use super::report::CheckReport;
use super::routed_pods::RoutedProbe;
use super::routes::Routes;
use super::sick_nodes::SickNodes;
use super::unrouted_pods::UnroutedPods;
use crate::network::Obstacle;
use crate::plan::Options;

/// Time for which endpoints count as stale after the API server has returned. With the time in which a failure is confirmed, that is
/// enough for the watches to resume.
const WATCHES_WITHIN: Duration = Duration::from_secs(3);
/// Rounds in a row whose packets vanish, after which the dry runs have no result. A table or device that another program has removed is
/// repaired sooner.
const BLIND_AFTER: u32 = 4;

/// The state of the checks that run in rounds.
#[derive(Debug, Default)]
pub struct Rounds {
    dry_runs: DryRuns,
    routes: Routes,
    /// The probes of each announced family.
    probes: BTreeMap<Scope, (PodProbe, RoutedProbe)>,
    sick_nodes: SickNodes,
    unrouted_pods: UnroutedPods,
    /// The Services for which the node waits until kube-proxy serves them.
    awaited: BTreeSet<ObjectKey>,
    /// The families of all addresses that the cluster announces.
    announced: BTreeSet<Scope>,
    /// The families that have had a target.
    families: BTreeSet<Family>,
    /// For each family, the rounds in a row whose packets the table has not seen.
    unseen: BTreeMap<Family, u32>,
    /// The number of batches in this round.
    batches: usize,
    /// Whether the node has kube-proxy, and a veth pair for dry runs. Without them, no Service is tried and no echo request is sent.
    tries_services: bool,
    /// Whether a report was made with the results of the other members at hand, since the speaker or kube-proxy has started.
    has_compared: bool,
    /// Time until which the speaker may have missed changes of endpoints.
    stale_until: Option<Instant>,
}

impl Rounds {
    /// Replaces the targets by `others` and, with `tries_services`, those of the Services.
    pub fn set_targets(
        &mut self,
        now: Instant,
        options: &Options,
        inputs: RoundInputs<'_>,
        tries_services: bool,
        others: Targets,
    ) {
        if self.tries_services != tries_services {
            self.tries_services = tries_services;
            self.dry_runs = DryRuns::default();
            if tries_services {
                self.has_compared = false;
            }
        }

        let me = inputs.view.me.name.as_str();
        let class = options.class.as_deref();
        let mut targets = Targets::new();
        if tries_services {
            targets = targets::of_services(inputs.cluster, class, me);
            // A plain host serves the addresses on its interfaces itself.
            let local = local_addresses(inputs);
            targets.retain(|packet, _| !local.contains(&packet.destination));
        }
        targets.extend(others);
        self.families.extend(targets.keys().map(|packet| Family::of(packet.destination)));
        self.dry_runs.set_targets(now, targets);

        let services = inputs.cluster.services.values().filter(|service| service.is_ours(class));
        let of_control_plane = options.control_plane.iter().flat_map(|own| &own.addresses);
        let addresses = services.flat_map(|service| &service.ingress).chain(of_control_plane);
        self.announced = addresses.copied().map(Scope::family_of).collect();
        self.probes.retain(|family, _| tries_services && self.announced.contains(family));
        self.routes.set_cluster(inputs);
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
        self.dry_runs.begin_round(now, view);
    }

    /// Replaces the [awaited Services](crate::Node::awaited_services).
    pub fn set_awaited(&mut self, services: BTreeSet<ObjectKey>) {
        self.awaited = services;
    }

    /// Begins dry runs for the awaited Services alone. They continue the last round, since `BLIND_AFTER` counts rounds as time.
    pub fn begin_for_awaited(&mut self) {
        self.batches = 1;
        self.dry_runs.begin_for(&self.awaited);
    }

    /// The awaited Services that kube-proxy serves at all their addresses. With IPVS, it puts those on an interface.
    pub fn newly_translated(&self, inputs: RoundInputs<'_>) -> BTreeSet<ObjectKey> {
        let mut services = self.awaited.clone();
        if services.is_empty() {
            return services;
        }

        let translations = self.dry_runs.translations(&self.awaited);
        let local = local_addresses(inputs);
        services.retain(|key| {
            let is_served =
                |address: &IpAddr| local.contains(address) || translations.get(&(key, *address)) == Some(&true);
            inputs.cluster.services.get(key).is_some_and(|service| service.ingress.iter().all(is_served))
        });
        services
    }

    /// The next packets; `None`: the round is over.
    pub fn batch(&mut self, has_policies: bool) -> Option<Vec<Packet>> {
        self.batches += 1;
        let packets = self.dry_runs.batch(has_policies);
        (self.batches <= BATCHES && !packets.is_empty()).then_some(packets)
    }

    /// Handles the traces of a batch.
    pub fn handle(&mut self, now: Instant, traces: &[(Packet, Option<Trace>)], has_policies: bool) {
        let is_seen: BTreeMap<Family, bool> =
            traces.iter().map(|(packet, trace)| (Family::of(packet.destination), trace.is_some())).collect();
        for (family, is_seen) in is_seen {
            let rounds = self.unseen.entry(family).or_default();
            if is_seen {
                *rounds = 0;
            } else if self.batches == 1 {
                *rounds = rounds.saturating_add(1);
            }
        }

        let may_be_stale = self.may_be_stale(now);
        self.dry_runs.handle(now, traces, TraceContext { has_policies, may_be_stale });
    }

    /// The echo requests to send after a round, in this order. Without kube-proxy there are none, since it is unknown how another data
    /// plane treats them.
    pub fn echoes(&mut self, now: Instant, inputs: RoundInputs<'_>) -> Vec<Echo> {
        if !self.tries_services {
            return Vec::new();
        }

        let mut requests = self.sick_nodes.begin(now, inputs, &self.routes);
        requests.extend(self.unrouted_pods.begin(now));
        for &family in &self.announced {
            let (direct, routed) = self.probes.entry(family).or_default();
            requests.extend(direct.begin(now, family, inputs, &self.routes));
            requests.extend(routed.begin(now, family, inputs, &self.routes));
        }
        requests
    }

    /// Handles the results of those requests.
    pub fn handle_echoes(&mut self, now: Instant, inputs: RoundInputs<'_>, echoes: &Echoes) {
        self.sick_nodes.handle(echoes);
        self.unrouted_pods.handle(echoes);
        let may_be_stale = self.may_be_stale(now);
        for (&family, (direct, routed)) in &mut self.probes {
            direct.handle(family, inputs, &self.routes, echoes, may_be_stale);
            routed.handle(now, family, inputs, echoes, may_be_stale);
        }
    }

    fn may_be_stale(&self, now: Instant) -> bool {
        self.stale_until.is_some_and(|until| now < until)
    }

    /// A family whose dry runs vanish before they meet the first rule. Its last results must not stand, so that is an [`Obstacle`].
    pub fn unseen_family(&self) -> Option<Family> {
        self.unseen.iter().find(|(_, rounds)| **rounds >= BLIND_AFTER).map(|(family, _)| *family)
    }

    /// All results. `data_plane` says whether kube-proxy serves the node. Dry runs that have met an `obstacle` have no result.
    pub fn report(
        &mut self,
        now: Instant,
        inputs: RoundInputs<'_>,
        data_plane: Result<(), Obstacle>,
        obstacle: Option<Obstacle>,
    ) -> CheckReport {
        let mut report = CheckReport { is_first: !self.has_compared, ..CheckReport::default() };
        self.has_compared |= inputs.view.ready;
        if self.tries_services || data_plane == Err(Obstacle::UnknownDataPlane) {
            report.compare((ImpairmentCause::NO_PROXY, Scope::All), self.tries_services, inputs.view);
        }

        self.routes.refresh(inputs);
        self.routes.report(&self.announced, inputs, &mut report);
        if obstacle.is_none() {
            self.dry_runs.report(now, inputs.view, &mut report);
        }
        report.newly_translated = self.newly_translated(inputs);

        for (&family, (direct, routed)) in &self.probes {
            direct.report(family, &mut report);
            routed.report(family, inputs, &mut report);
        }
        self.sick_nodes.report(inputs.view, &mut report);
        self.unrouted_pods.report(self.routes.unrouted(&self.announced, inputs), &mut report);
        CheckReport { obstacle: data_plane.err().or(obstacle), ..report }
    }
}

fn local_addresses(inputs: RoundInputs<'_>) -> BTreeSet<IpAddr> {
    inputs.links.iter().flat_map(|link| &link.addresses).map(IpNet::addr).collect()
}
