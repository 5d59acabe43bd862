//! The checks of this node. Their drivers measure; here the results become failed checks for the [hold-down](super::hold_down).
//!
//! ```text
//! Uplinks ─> the announcer ─> LinkHealth ─┐
//! CheckReport, the API server, sysctls ───┴─> HostState ─> HoldDown ─> impairments ─> gossip, the ranking, faults
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_config::Interfaces;
use ferrolb_fib::links::Link;
use ferrolb_gossip::{Facts, Impairment, ImpairmentCause, Scope};
use ferrolb_l2::{CheckResult, Checks, Yielding};
use ferrolb_source::ObjectKey;

use super::hold_down::HoldDown;
use super::reconnections::Reconnections;
use super::time::Time;
use super::{Node, Observation, Output};
use crate::checks::CheckReport;
use crate::checks::links::{self, Uplink, link_results, own_addresses};
use crate::network::{Network, Obstacle};
use crate::plan::{CheckMode, HostState, Reason, Snapshot, Strategy, l2_peers};

/// The checks that always have a result, so that they pass unless they fail.
const CERTAIN: [ImpairmentCause; 3] =
    [ImpairmentCause::FORWARDING_OFF, ImpairmentCause::REVERSE_PATH, ImpairmentCause::API_SERVER_UNREACHABLE];

/// What is checked, and the last results other than those of links.
#[derive(Debug, Default)]
pub(crate) struct LocalChecks {
    /// The links and witnesses that the announcer was last given.
    spec: Checks,
    other_speakers: u32,
    failed_settings: BTreeSet<Impairment>,
    /// The last results of the thread `checks`; `None`: there are none yet.
    pub(crate) report: Option<Arc<CheckReport>>,
    pub(crate) api_server_failure: Option<String>,
    pub(crate) reconnections: Reconnections,
}

impl LocalChecks {
    /// Applies an observation. Returns whether it concerns the checks.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most observations are no checks")]
    pub(super) fn observe(&mut self, observation: &Observation) -> bool {
        match observation {
            Observation::CheckReport(report) => self.report = Some(Arc::clone(report)),
            Observation::ApiServerFailure(failure) => self.api_server_failure.clone_from(failure),
            Observation::FailedSettings(failed) if *failed != self.failed_settings => {
                self.failed_settings.clone_from(failed);
            }
            Observation::OtherSpeakers(count) if *count != self.other_speakers => self.other_speakers = *count,
            _ => return false,
        }
        true
    }
}

impl Node {
    pub(crate) const fn checks(&self) -> &LocalChecks {
        &self.checks
    }

    /// The confirmed failures of this node, whether or not they may move addresses.
    pub(crate) fn confirmed_failures(&self) -> impl Iterator<Item = Impairment> {
        self.timers.iter().map(|timers| &timers.hold_down).flat_map(HoldDown::confirmed)
    }

    /// The Services for which this node waits until its kube-proxy serves them.
    pub fn awaited_services(&self) -> BTreeSet<ObjectKey> {
        let Snapshot { me, timers, .. } = &self.snapshot;
        let with_first_endpoint = timers.first_endpoints.iter().filter(|(_, nodes)| nodes.contains(me.as_str()));
        let mut services: BTreeSet<ObjectKey> = with_first_endpoint.map(|(key, _)| key.clone()).collect();
        if !timers.new_services.is_empty() {
            let waiting = self.plan.verdicts.iter().filter(|verdict| verdict.reason == Reason::WaitingForProxy);
            services.extend(waiting.map(|verdict| verdict.service.clone()));
        }
        services
    }

    /// Logs the new Services that this node is about to announce although its kube-proxy may not serve them.
    pub(super) fn log_expired_waits(&self, now: Time) {
        let expired = self.timers.as_ref().map_or_default(|timers| timers.new_services.expired(now));
        if expired.is_empty() {
            return;
        }
        for service in self.awaited_services().intersection(&expired) {
            tracing::info!(%service, "no test packet has shown that kube-proxy serves the new Service; it is no longer awaited");
        }
    }

    /// The links that this node depends on.
    pub(crate) fn uplinks(&self) -> Vec<Uplink<'_>> {
        let links = self.links.all();
        let mut uplinks = Vec::new();
        for (index, scopes) in &self.network.uplinks.scopes {
            let Some(link) = links.get(*index) else { continue };
            let check = self.checks.spec.links.get(index);
            let is_for_gossip = self.network.uplinks.gossip == Some(*index);
            let mut health = check.and(self.links.layer2().links.get(index).copied()).unwrap_or_default();

            // A link without carrier is dead if another interface shares its subnet. That interface would announce the addresses, but
            // Linux keeps the routes of the first link, so the replies to clients would never leave.
            let has_stand_in =
                || self.links.usable().any(|other| link.subnets().any(|own| other.routes.contains_key(&own.trunc())));
            if link.up
                && !link.carrier
                && !is_for_gossip
                && self.snapshot.options.checks != CheckMode::Off
                && has_stand_in()
            {
                health.answers = CheckResult::Bad;
            }
            uplinks.push(Uplink { link, check, health, is_for_gossip, scopes });
        }
        uplinks
    }

    /// Finds the uplinks again, after a change of the links or of the configuration.
    pub(super) fn follow_uplinks(&mut self) {
        self.network = Arc::new(Network::new(&self.snapshot, &self.links.host, &self.network));

        let advertisements = self.snapshot.config.iter().flat_map(|config| &config.l2_advertisements);
        let of_control_plane = self.snapshot.options.control_plane.as_ref().and_then(|it| it.interface.as_ref());
        let is_listed = |link: &Link| {
            of_control_plane == Some(&link.name)
                || advertisements
                    .clone()
                    .any(|ad| matches!(&ad.interfaces, Interfaces::Named(names) if names.contains(&link.name)))
        };
        if self.links.select_interfaces(is_listed, |link| self.network.uplinks.scopes.contains_key(&link.index)) {
            self.outputs.push_back(Output::Interfaces(self.links.for_announcer().cloned().collect()));
        }
    }

    /// Chooses the witnesses again. Returns whether anything has changed.
    pub(super) fn follow_witnesses(&mut self) -> bool {
        let snapshot = &self.snapshot;
        let uplinks = &self.network.uplinks;
        let has_unknown_nodes =
            snapshot.view.departures.is_empty() && snapshot.view.members.len() * 2 <= snapshot.cluster.nodes.len();
        let mut spec = Checks { has_unknown_nodes, ..Checks::default() };

        if snapshot.options.checks != CheckMode::Off {
            let links = self.links.all();
            for interface in self.links.usable().filter(|interface| uplinks.scopes.contains_key(&interface.index)) {
                let check = links.get(interface.index).and_then(|link| links::check(uplinks, link, snapshot));
                spec.links.extend(check.map(|check| (interface.index, check)));
            }
            spec.gossip_link = uplinks.gossip;
            spec.lacks_carrier = snapshot.view.members.len() <= 1
                && uplinks.gossip.and_then(|index| links.get(index)).is_some_and(|link| !link.carrier);
            spec.other_speakers = self.checks.other_speakers;
            spec.yielding = self.yielding();
        }

        if spec == self.checks.spec {
            return false;
        }
        self.checks.spec = spec.clone();
        // This goes before any queued plan, since the announcer's probes for that plan's addresses depend on the witnesses.
        self.outputs.push_front(Output::LinkChecks(spec));
        true
    }

    /// Follows the impairments of all members, and updates the announcer if they change when it yields.
    pub(super) fn follow_impairments(&mut self, now: Time) {
        self.checks.reconnections.follow(now, &self.snapshot);
        if self.yielding() != self.checks.spec.yielding && !self.links.all().is_empty() {
            self.follow_witnesses();
        }
    }

    /// The case in which this node leaves its addresses to nodes that gossip does not reach.
    fn yielding(&self) -> Yielding {
        let snapshot = &self.snapshot;
        let is_alone = snapshot.view.members.len() <= 1 && snapshot.options.strategy == Strategy::Balanced;
        if !snapshot.options.checks.is_move() {
            Yielding::Never
        } else if is_alone
            && self
                .confirmed_failures()
                .any(|failure| failure.scope.is_port() && snapshot.is_fault_of(&snapshot.me, &failure))
        {
            Yielding::Always
        } else {
            Yielding::IfCutOff
        }
    }

    /// Adds the failures and passes of all checks to the state of the host.
    pub(super) fn add_results(&self, state: &mut HostState) {
        let Self { snapshot, checks, .. } = self;
        let failed = state.failed_checks.get_or_insert_default();
        failed.extend(&checks.failed_settings);

        let uplinks = self.uplinks();
        state.passes = link_results(&uplinks, failed);
        state.witness_addresses = uplinks.iter().flat_map(|uplink| own_addresses(uplink.link, snapshot)).collect();

        if checks.api_server_failure.is_some() {
            failed.insert(Impairment {
                cause: ImpairmentCause::API_SERVER_UNREACHABLE,
                scope: Scope::All,
                is_confirmed: false,
            });
        }

        if let Some(report) = &checks.report {
            for &(cause, scope) in &report.failures {
                // The failure of a port is never confirmed at once: the other members must first try that port too.
                failed.insert(Impairment { cause, scope, is_confirmed: report.is_first && !scope.is_port() });
            }
            state.passes.extend(&report.passes);
            state.pod_routes.clone_from(&report.pod_routes);
            state.tunnel_addresses.clone_from(&report.tunnel_addresses);
            state.observes_proxy = matches!(report.obstacle, None | Some(Obstacle::Ipvs));
            state.newly_translated.clone_from(&report.newly_translated);
        }
        if snapshot.options.checks != CheckMode::Off {
            state.passes.extend(CERTAIN.map(|cause| (cause, Scope::All)));
        }

        if snapshot.options.checks.is_move() && snapshot.options.strategy == Strategy::Balanced {
            state.is_isolated = self.links.layer2().is_cut_off && snapshot.expects_members();
        }

        let in_use = &self.links.layer2().in_use;
        if !in_use.is_empty() {
            let peers = l2_peers(&snapshot.view);
            let foreign =
                in_use.iter().filter(|other| !peers.members.contains(&other.mac) && !peers.lost.contains(&other.mac));
            state.in_use = foreign.map(|other| other.vip).take(Facts::MAX_ADDRESSES).collect();
        }
    }
}
