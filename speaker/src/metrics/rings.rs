//! The metrics of rings.

use ferrolb_daemon::metrics::Registerer;
use prometheus::{IntCounter, IntGauge};

use crate::rings::Status;

/// The metrics that the thread of the rings sets.
#[derive(Debug, Clone)]
pub struct RingMetrics {
    /// `ferrolb_ring_packets_passed_total`.
    pub passed: IntCounter,
    /// `ferrolb_ring_packets_dropped_total`.
    pub dropped: IntCounter,
    active: IntGauge,
    held: IntGauge,
    unusable: IntGauge,
}

impl RingMetrics {
    pub(super) fn new(registry: &impl Registerer) -> prometheus::Result<Self> {
        let metrics = Self {
            passed: IntCounter::new("ferrolb_ring_packets_passed_total", "Packets passed or returned to other nodes")?,
            dropped: IntCounter::new("ferrolb_ring_packets_dropped_total", "Packets above the rate limit of rings")?,
            active: IntGauge::new("ferrolb_ring_active", "1 if this node keeps connections when an address moves")?,
            held: IntGauge::new(
                "ferrolb_ring_connections_held",
                "Connections to addresses that this node no longer announces",
            )?,
            unusable: IntGauge::new("ferrolb_ring_nodes_unusable", "Nodes that this node cannot pass packets to")?,
        };
        registry.register(Box::new(metrics.passed.clone()))?;
        registry.register(Box::new(metrics.dropped.clone()))?;
        for gauge in [&metrics.active, &metrics.held, &metrics.unusable] {
            registry.register(Box::new(gauge.clone()))?;
        }
        Ok(metrics)
    }

    /// Sets the gauges; `None`: the node has no rings.
    pub fn set(&self, status: Option<&Status>) {
        self.active.set(status.is_some().into());
        self.unusable.set(status.map_or(0, |status| status.unusable.len()).try_into().unwrap_or(i64::MAX));
        match status.map(|status| &status.held) {
            Some(Some(held)) => self.held.set(held.values().sum::<u64>().try_into().unwrap_or(i64::MAX)),
            Some(None) => {}
            None => self.held.set(0),
        }
    }
}
