//! What this node publishes through gossip.

use ferrolb_gossip::{self as gossip, Facts};

use super::{Node, Output};
use crate::plan::{Snapshot, appears_draining, awaits_felix};

impl Node {
    /// Sends gossip the connectivity of this node and its facts for the other members, if they have changed.
    pub(super) fn publish(&mut self) {
        let connected = self.snapshot.host.is_connected() && !self.is_behind_dead_port();
        if self.connected.replace(connected) != Some(connected) {
            self.outputs.push_back(Output::Gossip(gossip::Input::Network { up: connected }));
        }
        let Some(interfaces) = self.snapshot.host.with_macs() else { return };
        let facts = Facts {
            interfaces,
            // The other speakers rank a draining node last for layer 2.
            draining: self.snapshot.is_drained()
                || awaits_felix(&self.snapshot)
                || appears_draining(&self.snapshot, &self.snapshot.me),
            flapping: self.snapshot.view.flapping.contains(&self.snapshot.me),
            impairments: Some(self.snapshot.impairments(&self.snapshot.me).clone()),
            passes: Some(self.snapshot.host.passes.clone()),
            pod_routes: self.snapshot.host.pod_routes.clone(),
            tunnel_addresses: self.snapshot.host.tunnel_addresses.clone(),
            unreachable_pods: self.snapshot.host.unreachable_pods.clone(),
            sick_nodes: self.snapshot.host.sick_nodes.clone(),
            awaits_felix: awaits_felix(&self.snapshot),
            boot_id: self.boot_id,
            keeps_advertisement: self.configuration.config().is_some_and(|config| config.keeps_advertisement),
            addresses: self.snapshot.host.witness_addresses.clone(),
            in_use: self.snapshot.host.in_use.clone(),
            control_plane: self.snapshot.options.control_plane.iter().flat_map(|own| &own.addresses).copied().collect(),
            established: self.established.clone(),
            mesh: self.mesh_state(),
            ring: self.ring.clone(),
            subnets: self.timers.as_ref().map(|timers| timers.subnets.published(&self.snapshot)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        if self.facts.as_ref() != Some(&facts) {
            self.facts = Some(facts.clone());
            self.outputs.push_back(Output::Gossip(gossip::Input::Publish(facts)));
        }
    }

    /// Whether the router and several nodes have fallen silent together, although the link has a carrier. The addresses that this node
    /// takes over meanwhile reach no client, so gossip must void its claims when it is back, whichever member it meets first.
    fn is_behind_dead_port(&self) -> bool {
        let Snapshot { host, view, options, .. } = &self.snapshot;
        let uplinks = &self.network.uplinks;
        let has_router = uplinks.routers.iter().any(|(index, _)| Some(*index) == uplinks.gossip);
        host.is_isolated && has_router && view.lost.len() > 1 && !options.move_after.is_zero()
    }
}
