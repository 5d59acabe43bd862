//! Passes the state of links, gateways, and ARP and NDP to the node.

use std::sync::Arc;

use ferrolb_fib::routes::Gateway;
use ferrolb_l2::MacAddr;

use super::clock::now;
use super::speaker::Speaker;
use crate::node::Observation;

// === impl Speaker ===

impl Speaker {
    pub(super) fn observe_links(&mut self) {
        let links = Arc::clone(&self.links.borrow_and_update());
        self.node.observe(now(), Observation::Links(links));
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
}

/// A default gateway for ARP and NDP, which update it directly: routers keep ARP entries for hours.
fn gateway(gateway: &Gateway) -> ferrolb_l2::Gateway {
    ferrolb_l2::Gateway { index: gateway.index, address: gateway.address, mac: gateway.mac.map(MacAddr::from) }
}
