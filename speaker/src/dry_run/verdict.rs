//! The meaning of one trace.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};
use ferrolb_netfilter::table::Family;
use ferrolb_source::Endpoint;

use super::report::Failure;
use super::targets::Target;

/// What a trace does not show.
pub trait Host {
    /// Whether packets to an address take a default route.
    fn takes_default_route(&self, address: IpAddr) -> bool;
    /// Whether the node has a route for its replies to distant clients.
    fn reaches_other_networks(&self, family: Family) -> bool;
    /// Whether a program enforces NetworkPolicies in netfilter. It may refuse the invented client at a pod's own node, and only there.
    fn has_network_policies(&self) -> bool;
    /// Whether this is the name of this node.
    fn is_me(&self, node: &str) -> bool;
    /// Whether a node is down. No node reaches its pods, and network plugins remove the routes to them.
    fn is_down(&self, node: &str) -> bool;
    /// Whether a member is draining. One that waits for Felix appears so, and withholds the routes to its pods.
    fn is_draining(&self, node: &str) -> bool;
    /// Whether the node has booted so recently that the routes to pods may still be missing.
    fn is_booting(&self) -> bool;
    /// Whether kube-proxy may know newer endpoints than the speaker.
    fn may_be_stale(&self) -> bool;
}

/// The routes that the node has had. Only their loss is a failure: in some networks the routers know the pods, and some have no router.
#[derive(Debug, Default)]
pub(super) struct KnownRoutes {
    /// The nodes whose pods have had a route of their own.
    to_pods: BTreeSet<(Arc<str>, Family)>,
    to_clients: BTreeSet<Family>,
}

impl KnownRoutes {
    /// The failure of the replies to a packet.
    pub(super) fn judge_reply(&mut self, packet: Packet, target: &Target, host: &impl Host) -> Option<Failure> {
        let family = Family::of(packet.destination);
        if host.reaches_other_networks(family) {
            self.to_clients.insert(family);
            return None;
        }
        (self.to_clients.contains(&family) && !matches!(target, Target::Pods(_))).then_some(Failure::NoDefaultRoute)
    }

    /// The failure that a trace shows. `former` are the endpoints that kube-proxy may still use.
    pub(super) fn judge(
        &mut self,
        packet: Packet,
        target: &Target,
        former: &[IpAddr],
        trace: Trace,
        host: &impl Host,
    ) -> Option<Failure> {
        let Trace { stage, destination } = trace;
        let filtered = Failure::Filtered(destination);
        let endpoints = match target {
            Target::Service(_, endpoints) => endpoints,
            Target::ApiServer(_) => return (stage != Stage::Passed).then_some(filtered),
            // A reverse path filter may drop this packet earlier, which comes from the wrong interface.
            Target::Pods(_) => return (stage == Stage::Routed && !host.has_network_policies()).then_some(filtered),
        };

        if stage == Stage::Arrived {
            return Some(filtered);
        }
        match endpoints.iter().find(|endpoint| endpoint.usable && endpoint.address == Some(destination)) {
            Some(endpoint) => self.judge_way(endpoint, trace, host),
            None if destination == packet.destination => Some(Failure::NotTranslated),
            None if former.contains(&destination) || host.may_be_stale() => None,
            None => Some(Failure::NoEndpoint(destination)),
        }
    }

    fn judge_way(
        &mut self,
        endpoint: &Endpoint,
        Trace { stage, destination }: Trace,
        host: &impl Host,
    ) -> Option<Failure> {
        let route = endpoint.node.clone().map(|node| (node, Family::of(destination)));
        let is_local = endpoint.node.as_deref().is_some_and(|node| host.is_me(node));
        let lacks_route = || !is_local && (stage < Stage::Routed || host.takes_default_route(destination));
        if let Some(route) = &route
            && (host.is_down(&route.0) || host.is_draining(&route.0) && lacks_route())
        {
            self.to_pods.remove(route);
            // A firewall that closes altogether makes all other nodes look down.
            return (stage == Stage::Routed && !lacks_route()).then_some(Failure::Filtered(destination));
        }
        // The interface of a pod goes before its endpoint does.
        if endpoint.terminating {
            return None;
        }

        match stage {
            Stage::Arrived | Stage::Translated => Some(Failure::NotRouted(destination)),
            Stage::Routed if is_local && host.has_network_policies() => None,
            Stage::Routed => Some(Failure::Filtered(destination)),
            Stage::Passed if host.takes_default_route(destination) => {
                (self.to_pods.contains(&route?) || host.is_booting()).then_some(Failure::DefaultRoute(destination))
            }
            Stage::Passed => {
                self.to_pods.extend(route);
                None
            }
        }
    }
}
