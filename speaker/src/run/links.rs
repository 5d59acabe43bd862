//! Passes the state of links, gateways, and ARP and NDP to the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_fib::routes::Gateway;
use ferrolb_l2::{Family, Interface, MacAddr, SysctlWarning};
use ferrolb_source::KernelSetting;

use super::clock::now;
use super::host::is_strict;
use super::speaker::Speaker;
use crate::faults::ReturnRoutes;
use crate::node::Observation;

// === impl Speaker ===

impl Speaker {
    pub(super) fn observe_links(&mut self) {
        let links = Arc::clone(&self.links.borrow_and_update());
        self.node.observe(now(), Observation::Links(links));
        self.check_kernel();
    }

    pub(super) fn observe_gateways(&mut self) {
        let gateways = Arc::clone(&self.gateways.borrow_and_update());
        self.l2.gateways(gateways.iter().map(gateway).collect());
        self.node.observe(now(), Observation::Gateways(gateways));
    }

    pub(super) fn observe_layer2(&mut self) {
        let status = Arc::clone(&self.l2_status.borrow_and_update());
        self.metrics.observed(&status);
        // The remedy for a conflict depends on kernel settings, which may have changed since the last check.
        if status.in_use != self.node.links().layer2().in_use {
            self.observe_kernel(&self.watched_families());
        }
        self.node.observe(now(), Observation::Layer2(status));
    }

    /// Checks for kernel settings that prevent or misdirect traffic, if the interfaces or address families have changed since the last
    /// check.
    pub(super) fn check_kernel(&mut self) {
        let interfaces: Vec<Interface> = self.node.links().usable().cloned().collect();
        let families = self.watched_families();
        if self.last.checked == (interfaces.clone(), families.clone()) {
            return;
        }
        self.observe_kernel(&families);
        self.last.checked = (interfaces, families);
    }

    fn watched_families(&self) -> BTreeSet<Family> {
        // The settings concern packets for pods.
        if self.endpoint.is_some() {
            return BTreeSet::new();
        }
        self.node.plan().watched.iter().map(|vip| Family::of(*vip)).collect()
    }

    fn observe_kernel(&mut self, families: &BTreeSet<Family>) {
        let mut settings = Vec::new();
        // VRF by VRF: replies do not leave their VRF, so an interface of another one is no second path to a client.
        for interfaces in self.node.links().usable_by_vrf().values() {
            for SysctlWarning { interface, kind, message } in ferrolb_l2::driver::sysctl_warnings(interfaces, families)
            {
                settings.push(KernelSetting { interface, kind: kind.to_string(), message });
            }
        }

        if let Some(config) = &self.node.snapshot().config {
            let problems = ReturnRoutes::of(&self.node).problems(config, self.node.links().all(), is_strict);
            // Both checks find a strict `rp_filter`.
            settings.retain(|known| problems.iter().all(|it| it.interface != known.interface || it.kind != known.kind));
            settings.extend(problems);
        }
        self.node.observe(now(), Observation::KernelSettings(settings));
    }
}

/// A default gateway for ARP and NDP, which update it directly: routers keep ARP entries for hours.
fn gateway(gateway: &Gateway) -> ferrolb_l2::Gateway {
    ferrolb_l2::Gateway { index: gateway.index, address: gateway.address, mac: gateway.mac.map(MacAddr::from) }
}
