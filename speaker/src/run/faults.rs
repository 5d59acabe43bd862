//! Gathers what the drivers have observed, and keeps the list of faults up to date.

use std::time::Duration;

use ferrolb_l2::IPVS_DEVICE;

use super::clock::now;
use super::daemon_set::DaemonSet;
use super::host::{has_net_admin, read_sysctls};
use super::pod_network::PodNetworkThread;
use super::speaker::Speaker;
use crate::faults::{self, DriverState, ReturnRoutes, Sysctls};
use crate::node::{Observation, Report};

/// Least ratio of the pause after an update to its duration, which grows with the Services; and the longest pause.
const PAUSE_RATIO: u32 = 200;
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

impl Speaker {
    /// Reads the host's settings, whose changes the kernel does not report. Updates the list if that is due, or `is_requested`.
    pub(super) fn update_faults(&mut self, is_requested: bool) {
        // All nodes have to notice a common impairment at about the same time.
        let sysctls = self.sysctls();
        self.node.observe(now(), Observation::ForwardingOff(faults::forwarding_off(&self.node, &sysctls)));
        self.node.observe(now(), Observation::FailedSettings(faults::failed_settings(&self.node, &sysctls)));
        let began = now();
        if !is_requested && self.last.faults_due > Some(began) {
            return;
        }

        let drivers = self.driver_state(sysctls);
        self.node.observe(began, Observation::KernelSettings(faults::kernel_settings(&self.node, &drivers)));

        let time = self.node.time(began);
        let found = faults::of_node(time, &self.node, &drivers);
        for event in self.faults.update(time, found, self.node.snapshot()) {
            self.reports.push(Report::Event(event));
        }
        self.metrics.faults(&self.faults, self.node.waits_for().is_none());
        self.last.faults_due = Some(began + LONGEST_PAUSE.min((now() - began) * PAUSE_RATIO));
    }

    fn sysctls(&self) -> Sysctls {
        let links = self.node.links();
        let return_routes = ReturnRoutes::of(&self.node);
        let others = links.all().iter().filter(|link| {
            link.name == IPVS_DEVICE
                || self.node.network().uplinks.to_peers.contains(&link.index)
                || return_routes.gateways_on(link).next().is_some()
        });
        let interfaces = links.usable().map(|interface| &*interface.name).chain(others.map(|link| &*link.name));
        read_sysctls(interfaces)
    }

    fn driver_state(&self, sysctls: Sysctls) -> DriverState {
        let keys = self.keys.borrow();
        let rings = self.rings.certain_state();

        DriverState {
            has_net_admin: has_net_admin(),
            has_compat: self.args.compat.is_some(),
            sysctls,
            bgp: self.bgp.describe(self.node.sessions()),
            has_key: keys.ring.is_some(),
            key_error: keys.error.clone(),
            watch_error: self.source.current_failure(),
            write_errors: self.reports.errors(),
            socket_error: self.last.sockets.error.as_ref().map(ToString::to_string),
            refused_tables: self.tables.refused.borrow().clone(),
            ring_obstacle: rings.clone().err().or_else(|| self.rings.failure.borrow().clone()),
            rings: rings.ok(),
            avoidance: self.avoidance.state.borrow().clone(),
            pod_network: self.pod_network.as_ref().map(PodNetworkThread::problems),
            has_cni_file: self.pod_network.as_ref().is_some_and(PodNetworkThread::has_cni_file),
            leftovers: self.leftovers.found.borrow().clone(),
            unselected_nodes: self.daemon_set.as_ref().map_or_default(DaemonSet::unselected_nodes),
            control_plane: self.endpoint.as_ref().map(|endpoint| endpoint.observed(self.address)),
        }
    }
}
