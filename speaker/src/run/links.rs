//! Passes the state of links, gateways, and ARP and NDP to the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_fib::routes::Gateway;
use ferrolb_l2::{Family, Interface, MacAddr, SysctlWarning};
use ferrolb_source::KernelSetting;

use super::now;
use super::speaker::Speaker;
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
        self.node.observe(now(), Observation::Layer2(status));
    }

    /// Checks for kernel settings that prevent or misdirect traffic, if the interfaces or address families have changed since the last
    /// check.
    pub(super) fn check_kernel(&mut self) {
        let interfaces: Vec<Interface> = self.node.links().usable().cloned().collect();
        let families: BTreeSet<Family> = self.node.plan().watched.iter().map(|vip| Family::of(*vip)).collect();
        if self.last.checked == (interfaces.clone(), families.clone()) {
            return;
        }
        let warnings = ferrolb_l2::driver::sysctl_warnings(&interfaces, &families).into_iter();
        let settings = warnings.map(|SysctlWarning { interface, kind, message }| KernelSetting {
            interface,
            kind: kind.to_string(),
            message,
        });
        self.node.observe(now(), Observation::KernelSettings(settings.collect()));
        self.last.checked = (interfaces, families);
    }
}

/// A default gateway for ARP and NDP, which update it directly: routers keep ARP entries for hours.
fn gateway(gateway: &Gateway) -> ferrolb_l2::Gateway {
    ferrolb_l2::Gateway { index: gateway.index, address: gateway.address, mac: gateway.mac.map(MacAddr::from) }
}
