//! The metrics of dead endpoints.

use ferrolb_daemon::metrics::Registerer;
use prometheus::{IntCounter, IntGauge};

/// The metrics that the thread of the avoidance sets.
#[derive(Debug, Clone)]
pub struct AvoidanceMetrics {
    /// `ferrolb_endpoints_avoided`.
    pub avoided: IntGauge,
    /// `ferrolb_repeats_sent_total`.
    pub sent: IntCounter,
    /// `ferrolb_repeats_arrived_total`.
    pub arrived: IntCounter,
    /// `ferrolb_connections_reset_total`.
    pub reset: IntCounter,
}

impl AvoidanceMetrics {
    pub(super) fn new(registry: &impl Registerer) -> prometheus::Result<Self> {
        let metrics = Self {
            avoided: IntGauge::new("ferrolb_endpoints_avoided", "Endpoints of dead nodes that new connections avoid")?,
            sent: IntCounter::new("ferrolb_repeats_sent_total", "Packets for dead endpoints returned to kube-proxy")?,
            arrived: IntCounter::new("ferrolb_repeats_arrived_total", "Repeated packets that arrived")?,
            reset: IntCounter::new(
                "ferrolb_connections_reset_total",
                "Connections and UDP flows that the speaker ended",
            )?,
        };
        registry.register(Box::new(metrics.avoided.clone()))?;
        for counter in [&metrics.sent, &metrics.arrived, &metrics.reset] {
            registry.register(Box::new(counter.clone()))?;
        }
        Ok(metrics)
    }
}
