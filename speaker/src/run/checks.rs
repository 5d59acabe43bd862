//! Connects the main loop to the checks that have drivers of their own.

use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::Packet;

use super::check_thread::CheckInputs;
use super::clock::now;
use super::speaker::Speaker;
use crate::checks::dry_run::targets::{self, Target, Targets};
use crate::node::Observation;
use crate::plan::PodNetworkPlan;

impl Speaker {
    /// Gives the dry runs their targets, and counts the other speakers.
    pub(super) fn update_checks(&mut self) {
        let mut targets = Targets::new();
        let port = Port::Tcp(self.args.control_plane.api_server_port);
        for (address, destination) in self.endpoint.iter().flat_map(|endpoint| endpoint.destinations(&self.node)) {
            targets.insert(Packet::of_client(destination, port), Target::ApiServer(address));
        }

        // Until the first pod has started, there is no bridge that a firewall rule could name.
        if let PodNetworkPlan::Present(pods) = &self.node.plan().pod_network {
            let links = self.node.links().all();
            let networks = pods.networks.iter().filter(|network| links.to_neighbour(network.addr()).is_some());
            targets.extend(networks.copied().filter_map(targets::of_pods));
        }
        self.check_thread.set(CheckInputs { targets, lacks_api_server: self.api_server_failure.borrow().is_some() });

        if let Some(registration) = &self.registration {
            self.node.observe(now(), Observation::OtherSpeakers(registration.others()));
        }
    }

    pub(super) fn observe_check_report(&mut self) {
        if let Some(report) = self.check_thread.report.borrow_and_update().clone() {
            self.node.observe(now(), Observation::CheckReport(report));
        }
    }

    pub(super) fn observe_api_server(&mut self) {
        let failure = self.api_server_failure.borrow_and_update().clone();
        self.node.observe(now(), Observation::ApiServerFailure(failure));
        self.update_checks();
    }
}
