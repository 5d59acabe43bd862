//! The controller's metrics, under the names that dashboards for MetalLB query.

use std::collections::BTreeSet;

use ferrolb_daemon::metrics::Registerer;
use ferrolb_source::Family;
use prometheus::core::Collector;
use prometheus::{GaugeVec, IntCounter, IntCounterVec, IntGauge, Opts};

use crate::allocator::Allocator;

/// All metrics of the controller.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// `metallb_k8s_client_updates_total`: states of the source that were reconciled.
    pub updates: IntCounter,
    /// `metallb_k8s_client_update_errors_total`: statuses or events that could not be written.
    pub update_errors: IntCounter,
    /// `metallb_k8s_client_config_loaded_bool`: whether a configuration is in force.
    pub config_loaded: IntGauge,
    /// `metallb_k8s_client_config_stale_bool`: whether the newest configuration was refused.
    pub config_stale: IntGauge,
    /// `ferrolb_status_refused_total`: status updates that the API server refused for a persistent reason.
    pub status_refused: IntCounter,
    services_refused: IntGauge,
    services_pending: IntGauge,
    /// `ferrolb_controller_leader`: whether this controller is the one that assigns addresses.
    pub leader: IntGauge,
    /// `ferrolb_webhook_requests_total`: reviews of the API server, by kind and verdict.
    pub webhook_requests: IntCounterVec,
    total: [GaugeVec; 3],
    in_use: [GaugeVec; 3],
    services: GaugeVec,
    pools: BTreeSet<String>,
}

/// The metrics that exist only with `--fail-endpoints`.
#[derive(Debug)]
pub struct FailureMetrics {
    pub(crate) failures: IntCounter,
    pub(crate) prevented: IntCounterVec,
}

// === impl Metrics ===

impl Metrics {
    /// Registers all metrics.
    ///
    /// # Errors
    /// A metric name is already registered.
    pub fn new(registry: &impl Registerer) -> prometheus::Result<Self> {
        let counter = |name: &str, help: &str| register(registry, IntCounter::new(name, help));
        let gauge = |name: &str, help: &str| register(registry, IntGauge::new(name, help));
        let of_pools = |name: &str, help: &str| {
            register(registry, GaugeVec::new(Opts::new(format!("metallb_allocator_{name}"), help), &["pool"]))
        };
        let of_families = |kind: &str, help: &str| -> prometheus::Result<[GaugeVec; 3]> {
            let of = |family: &str| of_pools(&format!("{family}addresses_{kind}"), help);
            Ok([of("")?, of("ipv4_")?, of("ipv6_")?])
        };
        let requests =
            Opts::new("ferrolb_webhook_requests_total", "Admission and conversion reviews from the API server");
        Ok(Self {
            updates: counter("metallb_k8s_client_updates_total", "Updates from the source that were processed")?,
            update_errors: counter("metallb_k8s_client_update_errors_total", "Writes that failed")?,
            config_loaded: gauge("metallb_k8s_client_config_loaded_bool", "1 if a configuration is active")?,
            config_stale: gauge("metallb_k8s_client_config_stale_bool", "1 if the newest configuration was rejected")?,
            status_refused: counter("ferrolb_status_refused_total", "Service status updates that were rejected")?,
            services_refused: gauge("ferrolb_services_refused", "Services whose status update is currently rejected")?,
            services_pending: gauge(
                "ferrolb_services_pending",
                "Services without an address; reported by the leader only",
            )?,
            leader: gauge("ferrolb_controller_leader", "1 if this controller assigns addresses")?,
            webhook_requests: register(registry, IntCounterVec::new(requests, &["kind", "verdict"]))?,
            total: of_families("total", "Addresses of the pool")?,
            in_use: of_families("in_use_total", "Distinct addresses of the pool that are in use")?,
            services: of_pools("services_allocated_total", "Services that hold an address of the pool")?,
            pools: BTreeSet::new(),
        })
    }

    /// Sets the number of Services whose status is refused.
    pub fn refused(&self, services: usize) {
        self.services_refused.set(i64::try_from(services).unwrap_or(i64::MAX));
    }

    /// Sets the number of served Services whose status has no address.
    pub fn pending(&self, services: usize) {
        self.services_pending.set(i64::try_from(services).unwrap_or(i64::MAX));
    }

    /// Sets the counters of every pool, and removes those of pools that are gone.
    pub fn pools(&mut self, allocator: &Allocator) {
        let now: BTreeSet<String> = allocator.pool_names().map(str::to_owned).collect();
        for gone in self.pools.difference(&now) {
            for gauge in self.total.iter().chain(&self.in_use).chain([&self.services]) {
                // The only error is that the series does not exist.
                drop(gauge.remove_label_values(&[gone]));
            }
        }
        for pool in &now {
            let count = |family| allocator.count(pool, family).unwrap_or_default();
            let (v4, v6) = (count(Family::V4), count(Family::V6));
            let (total_v4, total_v6) = (v4.assignable(), v6.assignable());
            let total = [total_v4.saturating_add(total_v6), total_v4, total_v6];
            let used = [v4.used + v6.used, v4.used, v6.used];
            for (gauge, count) in self.total.iter().zip(total).chain(self.in_use.iter().zip(used)) {
                gauge.with_label_values(&[pool]).set(approximate(count));
            }
            let services = u128::try_from(allocator.services(pool)).unwrap_or(u128::MAX);
            self.services.with_label_values(&[pool]).set(approximate(services));
        }
        self.pools = now;
    }
}

// === impl FailureMetrics ===

impl FailureMetrics {
    /// Registers the metrics.
    ///
    /// # Errors
    /// A metric name is already registered.
    pub fn new(registry: &impl Registerer) -> prometheus::Result<Self> {
        let help = "Nodes whose endpoints were failed";
        let failures = register(registry, IntCounter::new("ferrolb_node_failures_total", help))?;

        let help = "Failed nodes whose endpoints were left to Kubernetes";
        let prevented = Opts::new("ferrolb_node_failures_refused_total", help);
        let prevented = register(registry, IntCounterVec::new(prevented, &["guard"]))?;

        Ok(Self { failures, prevented })
    }
}

/// Registers a metric.
fn register<M: Collector + Clone + 'static>(
    registry: &impl Registerer,
    metric: prometheus::Result<M>,
) -> prometheus::Result<M> {
    let metric = metric?;
    registry.register(Box::new(metric.clone()))?;
    Ok(metric)
}

/// Converts a count to a gauge value; beyond 2^53 the last digits are rounded.
#[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
fn approximate(n: u128) -> f64 {
    n as f64
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ferrolb_config::{Labels, Origin, Resource, Resources, parse};
    use ferrolb_source::ObjectKey;
    use prometheus::Registry;

    use super::*;
    use crate::allocator::Requester;

    fn allocator(names: &[&str]) -> Allocator {
        let pool = |(index, name): (usize, &&str)| Resource {
            origin: Origin::resource("IPAddressPool", "lb", name),
            name: (*name).to_owned(),
            labels: Labels::new(),
            spec: serde_json::from_value(serde_json::json!({
                "addresses": [format!("10.0.{index}.0/24"), format!("fd0{index}::/16"), format!("fd1{index}::/16")],
                "avoidBuggyIPs": true,
            }))
            .unwrap(),
        };
        let parsed = parse(&Resources { pools: names.iter().enumerate().map(pool).collect(), ..Resources::default() });
        Allocator::new(parsed.strict().unwrap().pools.values())
    }

    fn gathered(registry: &Registry) -> Vec<(String, Vec<(String, f64)>)> {
        let value = |metric: &prometheus::proto::Metric| {
            let label = metric.get_label().iter().map(|label| label.value().to_owned()).collect();
            (label, metric.get_gauge().get_value() + metric.get_counter().get_value())
        };
        let family = |family: &prometheus::proto::MetricFamily| {
            (family.name().to_owned(), family.get_metric().iter().map(value).collect())
        };
        registry.gather().iter().map(family).collect()
    }

    #[test]
    fn names_and_values_are_those_that_dashboards_look_for() {
        let registry = Registry::new();
        let mut metrics = Metrics::new(&registry).unwrap();
        let mut of_two = allocator(&["a", "b"]);
        let labels = Labels::new();
        for name in ["x", "y"] {
            let key = Arc::new(ObjectKey::new("default", name));
            let requester =
                Requester { key: &key, labels: &labels, namespace_labels: &labels, sharing: None, ports: &[] };
            let pool = of_two.pool("a").unwrap();
            let ips = [Family::V4, Family::V6]
                .map(|family| of_two.offer(&requester, pool, family, crate::allocator::Supply::All).unwrap());
            of_two.assign(&requester, &ips).unwrap();
        }
        metrics.pools(&of_two);
        metrics.updates.inc();
        let per_pool = |a: f64, b: f64| vec![("a".to_owned(), a), ("b".to_owned(), b)];
        let (v4, v6) = (254.0, 2.0_f64.powi(113));
        let plain = |value: f64| vec![(String::new(), value)];
        let expected = [
            ("ferrolb_controller_leader", plain(0.0)),
            ("ferrolb_services_pending", plain(0.0)),
            ("ferrolb_services_refused", plain(0.0)),
            ("ferrolb_status_refused_total", plain(0.0)),
            ("metallb_allocator_addresses_in_use_total", per_pool(4.0, 0.0)),
            ("metallb_allocator_addresses_total", per_pool(v4 + v6, v4 + v6)),
            ("metallb_allocator_ipv4_addresses_in_use_total", per_pool(2.0, 0.0)),
            ("metallb_allocator_ipv4_addresses_total", per_pool(v4, v4)),
            ("metallb_allocator_ipv6_addresses_in_use_total", per_pool(2.0, 0.0)),
            ("metallb_allocator_ipv6_addresses_total", per_pool(v6, v6)),
            ("metallb_allocator_services_allocated_total", per_pool(2.0, 0.0)),
            ("metallb_k8s_client_config_loaded_bool", plain(0.0)),
            ("metallb_k8s_client_config_stale_bool", plain(0.0)),
            ("metallb_k8s_client_update_errors_total", plain(0.0)),
            ("metallb_k8s_client_updates_total", plain(1.0)),
        ];
        let expected: Vec<_> = expected.into_iter().map(|(name, values)| (name.to_owned(), values)).collect();
        assert_eq!(gathered(&registry), expected);

        metrics.pools(&allocator(&["b"]));
        let gone = gathered(&registry).into_iter().all(|(_, values)| values.iter().all(|(pool, _)| pool != "a"));
        assert!(gone, "a pool that is gone is not shown");
    }
}
