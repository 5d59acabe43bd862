//! The metrics of the speaker. Names with `metallb_` are MetalLB's, so that its dashboards work; others begin with `ferrolb_`.

mod addresses;
mod avoidance;
mod bgp;
mod rings;

use std::sync::Arc;

use ferrolb_bgp::driver::PeerConfig;
use ferrolb_daemon::metrics::Registerer;
use ferrolb_gossip::{Counters, View};
use prometheus::{Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};

use self::addresses::Addresses;
pub use self::avoidance::AvoidanceMetrics;
use self::bgp::Sessions;
pub use self::rings::RingMetrics;
use crate::admin::FaultCode;
use crate::faults::FaultList;
use crate::node::{Cause, JournalEntry, MoveCause, NodeWithoutRoute};
use crate::plan::{DrainPhase, NodePlan};

/// Upper bounds in seconds of the buckets of gaps; most are near the gap of the default gossip profile.
const GAP_BUCKETS: [f64; 12] = [0.1, 0.2, 0.25, 0.3, 0.35, 0.4, 0.5, 0.75, 1.0, 2.0, 5.0, 10.0];

/// All metrics of the speaker.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// `metallb_k8s_client_updates_total`: states of the source that were processed.
    pub updates: IntCounter,
    /// `metallb_k8s_client_update_errors_total`: statuses or events that could not be written.
    pub update_errors: IntCounter,
    /// The metrics of dead endpoints.
    pub avoidance: AvoidanceMetrics,
    /// The metrics of rings.
    pub rings: RingMetrics,
    config_loaded: IntGauge,
    config_stale: IntGauge,
    addresses: Addresses,
    sessions: Sessions,
    draining: IntGaugeVec,
    faults: IntGaugeVec,
    unannounced: IntGaugeVec,
    mesh: IntGaugeVec,
    kernel_routes: IntGaugeVec,
    without_route: IntGaugeVec,
    members: IntGauge,
    owned: IntGauge,
    takeovers: IntCounter,
    gaps: Histogram,
    conflicts: IntCounter,
    in_use: IntGauge,
    stalls: IntCounter,
    flapping: IntGauge,
    gossip_datagrams: IntCounterVec,
    gossip_bytes: IntCounterVec,
    gossip_events: IntCounterVec,
    recorded: IntCounterVec,
}

fn gaps(registry: &impl Registerer) -> prometheus::Result<Histogram> {
    let help = "Time from the last contact with a failed owner to this node's first frame, for each address";
    let gaps =
        Histogram::with_opts(HistogramOpts::new("ferrolb_l2_move_gap_seconds", help).buckets(GAP_BUCKETS.into()))?;
    registry.register(Box::new(gaps.clone()))?;
    Ok(gaps)
}

// === impl Metrics ===

impl Metrics {
    /// Registers all metrics.
    ///
    /// # Errors
    /// The registry has a metric of the same name.
    pub fn new(registry: &impl Registerer) -> prometheus::Result<Self> {
        let counter = |name: &str, help: &str| -> prometheus::Result<IntCounter> {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            Ok(counter)
        };
        let gauge = |name: &str, help: &str| -> prometheus::Result<IntGauge> {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok(gauge)
        };
        let by = |name: &str, help: &str, label: &str| -> prometheus::Result<IntCounterVec> {
            let counter = IntCounterVec::new(Opts::new(name, help), &[label])?;
            registry.register(Box::new(counter.clone()))?;
            Ok(counter)
        };
        let gauges = |name: &str, help: &str, label: &str| -> prometheus::Result<IntGaugeVec> {
            let gauge = IntGaugeVec::new(Opts::new(name, help), &[label])?;
            registry.register(Box::new(gauge.clone()))?;
            Ok(gauge)
        };
        let (addresses, sessions) = (Addresses::new()?, Sessions::new()?);
        registry.register(Box::new(addresses.clone()))?;
        registry.register(Box::new(sessions.clone()))?;
        Ok(Self {
            updates: counter("metallb_k8s_client_updates_total", "Updates from the source that were processed")?,
            update_errors: counter("metallb_k8s_client_update_errors_total", "Writes that failed")?,
            config_loaded: gauge("metallb_k8s_client_config_loaded_bool", "1 if a configuration is active")?,
            config_stale: gauge("metallb_k8s_client_config_stale_bool", "1 if the newest configuration was rejected")?,
            avoidance: AvoidanceMetrics::new(registry)?,
            rings: RingMetrics::new(registry)?,
            addresses,
            sessions,
            draining: gauges(
                "ferrolb_bgp_services_leaving",
                "Services that other nodes advertise too while this one is draining, by phase",
                "phase",
            )?,
            faults: gauges("ferrolb_faults", "Faults that this speaker sees, by code", "code")?,
            unannounced: gauges(
                "ferrolb_addresses_unannounced",
                "Addresses of Services that no node announces, as this speaker sees the cluster",
                "has_endpoints",
            )?,
            without_route: gauges(
                "ferrolb_nodes_without_route",
                "Nodes whose pods have no working route from this node, by reason",
                "reason",
            )?,
            gaps: gaps(registry)?,
            mesh: gauges("ferrolb_mesh_sessions", "BGP sessions with other nodes, by state", "state")?,
            kernel_routes: gauges(
                "ferrolb_kernel_routes",
                "Routes that this speaker installs in the kernel, by state",
                "state",
            )?,
            members: gauge("ferrolb_members", "Live gossip members, this node included")?,
            owned: gauge("ferrolb_l2_addresses_owned", "Addresses announced by ARP or NDP from here")?,
            takeovers: counter("ferrolb_l2_takeovers_total", "Addresses that this node began to announce")?,
            conflicts: counter(
                "ferrolb_l2_conflicts_total",
                "Frames from other hosts for addresses announced from here",
            )?,
            in_use: gauge(
                "ferrolb_l2_addresses_in_use",
                "Addresses that are not announced because other hosts use them",
            )?,
            stalls: counter(
                "ferrolb_l2_standstills_total",
                "Stalls of the process, after which nothing was announced until gossip confirmed the claims",
            )?,
            flapping: gauge(
                "ferrolb_members_flapping",
                "Nodes that were declared down repeatedly in the last minutes",
            )?,
            gossip_datagrams: by("ferrolb_gossip_datagrams_total", "Datagrams by result", "result")?,
            gossip_bytes: by("ferrolb_gossip_bytes_total", "Bytes of valid datagrams", "direction")?,
            gossip_events: by("ferrolb_gossip_events_total", "Events of members and claims", "event")?,
            recorded: by("ferrolb_record_steps_total", "Steps of --record by result", "result")?,
        })
    }

    /// The counter of recorded steps with this `result`: `written` or `lost`.
    pub fn recorded(&self, result: &str) -> IntCounter {
        self.recorded.with_label_values(&[result])
    }

    /// Sets the metrics of a plan and of the configuration.
    pub fn plan(&self, node: &str, plan: &Arc<NodePlan>, config_loaded: bool, config_stale: bool) {
        self.config_loaded.set(i64::from(config_loaded));
        self.config_stale.set(i64::from(config_stale));
        self.takeovers.inc_by(u64::try_from(self.addresses.plan(node, plan)).unwrap_or_default());
        self.owned.set(i64::try_from(plan.l2.len()).unwrap_or(i64::MAX));
        for (phase, word) in [(DrainPhase::GracefulShutdown, "asking"), (DrainPhase::Withdrawn, "withdrawn")] {
            let count = plan.bgp.draining.values().filter(|known| **known == phase).count();
            self.draining.with_label_values(&[word]).set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }

    /// Sets the numbers of faults. A speaker that is not ready does not know which addresses no node announces.
    pub fn faults(&self, list: &FaultList, is_ready: bool) {
        let count = |code| i64::try_from(list.iter().filter(|fault| fault.code == code).count()).unwrap_or(i64::MAX);
        for &code in FaultCode::ALL.iter().filter(|code| code.is_fault()) {
            self.faults.with_label_values(&[code.to_string()]).set(count(code));
        }

        if !is_ready {
            return self.unannounced.reset();
        }
        self.unannounced.with_label_values(&["true"]).set(count(FaultCode::NotAnnounced));
        self.unannounced.with_label_values(&["false"]).set(count(FaultCode::NoEndpoints));
    }

    /// Sets the metrics of BGP and BFD sessions. `label` returns the label of a peer.
    pub fn bgp(&self, sessions: &crate::node::Sessions, label: impl Fn(&PeerConfig) -> String) {
        self.sessions.set(sessions, label);
    }

    /// Sets the numbers of routes by state, and of BGP sessions with other nodes. Called only where routes are distributed.
    pub fn routes(&self, routes: [(&str, usize); 3], (established, down): (usize, usize)) {
        let set = |gauge: &IntGaugeVec, state: &str, count: usize| {
            gauge.with_label_values(&[state]).set(i64::try_from(count).unwrap_or(i64::MAX));
        };
        for (state, count) in routes {
            set(&self.kernel_routes, state, count);
        }
        set(&self.mesh, "established", established);
        set(&self.mesh, "down", down);
    }

    /// Sets the numbers of Nodes whose pods have no working route. Called only where routes are distributed.
    pub fn nodes_without_route(&self, nodes: &[NodeWithoutRoute]) {
        for cause in Cause::ALL {
            let count = nodes.iter().filter(|node| node.cause == cause).count();
            self.without_route.with_label_values(&[cause.code()]).set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }

    /// Adds the gap of a move after a crash.
    pub fn moved(&self, entry: &JournalEntry) {
        if let Some(gap) = entry.gap().filter(|_| entry.cause == MoveCause::Crash) {
            self.gaps.observe(gap.as_secs_f64());
        }
    }

    /// Sets the metrics of members.
    pub fn view(&self, view: &View) {
        self.members.set(i64::try_from(view.members.len()).unwrap_or(i64::MAX));
        self.flapping.set(i64::try_from(view.flapping.len()).unwrap_or(i64::MAX));
    }

    /// Sets the counters of gossip since the start.
    pub fn gossip(&self, counters: &Counters) {
        let raise = |counter: &IntCounterVec, label: &str, now: u64| {
            let counter = counter.with_label_values(&[label]);
            counter.inc_by(now.saturating_sub(counter.get()));
        };
        for (result, now) in [
            ("sent", counters.sent),
            ("received", counters.received),
            ("malformed", counters.malformed),
            ("foreign_key", counters.foreign_key),
            ("other_key", counters.other_key),
            ("forged", counters.forged),
            ("replayed", counters.replayed),
            ("unknown_session", counters.unknown_session),
            ("reflected", counters.reflected),
            ("unreadable", counters.unreadable),
            ("send_error", counters.send_errors),
            ("receive_error", counters.receive_errors),
        ] {
            raise(&self.gossip_datagrams, result, now);
        }
        raise(&self.gossip_bytes, "sent", counters.sent_bytes);
        raise(&self.gossip_bytes, "received", counters.received_bytes);
        for (event, now) in [
            ("probe_failed", counters.probes_failed),
            ("suspicion_refuted", counters.suspicions_refuted),
            ("member_down", counters.members_down),
            ("member_restarted", counters.members_restarted),
            ("rejoined", counters.rejoins),
            ("fresh_start", counters.fresh_starts),
            ("conflict_won", counters.conflicts_won),
            ("conflict_lost", counters.conflicts_lost),
            ("claim_refused", counters.claims_refused),
        ] {
            raise(&self.gossip_events, event, now);
        }
    }

    /// Sets the metrics of ARP and NDP.
    pub fn observed(&self, observed: &Arc<ferrolb_l2::driver::ObservedState>) {
        self.in_use.set(i64::try_from(observed.in_use.len()).unwrap_or(i64::MAX));
        self.stalls.inc_by(observed.stalls.saturating_sub(self.stalls.get()));
        self.conflicts.inc_by(self.addresses.observed(observed));
    }
}
