//! Passes the state of links, gateways, and ARP and NDP to the node.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_config::PeerEndpoint;
use ferrolb_fib::driver::{NetlinkKernel, secondary_macs};
use ferrolb_fib::links::Link;
use ferrolb_fib::routes::Gateway;
use ferrolb_l2::MacAddr;

use super::clock::now;
use super::speaker::Speaker;
use crate::network::peers;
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

    /// Asks the kernel for the way to the peers that no subnet shows: behind a router, or at the end of a tunnel.
    pub(super) fn observe_links_to_peers(&mut self) {
        let mut links = BTreeSet::new();
        for peer in peers(self.node.snapshot()) {
            if let PeerEndpoint::Address(address) = peer
                && self.node.links().all().iter().all(|link| !link.is_on_link(address))
                && let Ok(Some(route)) = NetlinkKernel::default().look_up_route(address)
            {
                links.extend(route.links);
            }
        }
        self.node.observe(now(), Observation::LinksToPeers(links));
    }

    /// Reads the macvlans of pods, of which the kernel sends no notification. Only a node with a macvlan of its own can answer them.
    pub(super) fn observe_macvlans(&mut self) {
        if self.node.links().all().iter().any(Link::is_own_macvlan)
            && let Ok(macvlans) = secondary_macs()
        {
            self.node.observe(now(), Observation::Macvlans(macvlans));
        }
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
