//! The three kinds of resources that configure BGP. Each only adds to the [`Router`], and nothing outside of this module asks which is in
//! force.
//!
//! | source | neighbours | origins |
//! | --- | --- | --- |
//! | [`metallb`] | `BGPPeer`s | Services, by `BGPAdvertisement`s; the InternalIP of this Node, by `BGPPeerOptions` |
//! | [`mesh`] | other nodes, by `routeDistribution` | the pod networks of this Node |
//! | [`calico`] | Calico's mesh and `BGPPeer`s | blocks, service ranges, connected and kernel routes |

pub(super) mod calico;
mod mesh;
mod metallb;

use std::net::IpAddr;

use ferrolb_config::{Config, Problem, RouteDistribution};
use ferrolb_fib::plan::{KernelPlan, Owner};
use ferrolb_source::{Family, ObjectKey, Service};

pub(super) use self::mesh::reflectors;
pub(super) use self::metallb::{Evaluation, OtherNodes, preferred_source};
use super::router::{Router, choose_router_id};
use super::{PodNetworks, Snapshot};

/// The router of this node, and why BGPAdvertisements advertise each of `services` or do not.
pub(super) fn router<'a>(
    snapshot: &'a Snapshot,
    config: &'a Config,
    pods: &'a PodNetworks,
    services: impl Iterator<Item = (&'a ObjectKey, &'a Service)>,
) -> (Router<'a>, Evaluation) {
    let mut router = Router::default();
    router.identity.router_id = choose_router_id(snapshot);
    router.local_networks.extend(&snapshot.host.networks);

    // MetalLB's resources come first: a neighbour that two sources name has the name and the timers of its BGPPeer.
    let need_pods = config.calico.is_some() || mesh::has_node_behind_router(snapshot, pods);
    let evaluation = metallb::add(&mut router, snapshot, config, need_pods, services);
    if let Some(distribution) = &config.route_distribution {
        mesh::add_networks(&mut router, pods);
        if config.calico.is_none() {
            mesh::add_neighbors(&mut router, snapshot, distribution, pods);
        }
    }
    if let Some(calico) = &config.calico {
        calico::add(&mut router, snapshot, calico);
    }

    router.finish(snapshot.me.as_str());
    (router, evaluation)
}

/// The pod networks that this node needs routes to, and its own.
pub(super) fn pod_networks(snapshot: &Snapshot, config: &Config) -> PodNetworks {
    match (&config.route_distribution, &config.calico) {
        (Some(_), _) => PodNetworks::new(snapshot),
        (None, Some(calico)) => calico::pod_networks(snapshot, calico),
        (None, None) => PodNetworks::default(),
    }
}

/// What the kernel of this node should hold.
pub(super) fn kernel_plan(snapshot: &Snapshot, config: &Config, pods: &PodNetworks) -> KernelPlan {
    if let Some(calico) = &config.calico {
        return calico::kernel_plan(snapshot, calico, pods);
    }

    match &config.route_distribution {
        Some(distribution) => KernelPlan {
            owner: Owner::Ferrolb,
            static_routes: mesh::static_routes(snapshot, distribution.mode, pods),
            ..KernelPlan::default()
        },
        None if config.routes_disabled => KernelPlan { owner: Owner::Nobody, ..KernelPlan::default() },
        None => KernelPlan::default(),
    }
}

/// The address in a family from which a node speaks BGP, unless a session has its own.
pub(super) fn address_of(snapshot: &Snapshot, name: &str, family: Family) -> Option<IpAddr> {
    let node = snapshot.cluster.nodes.get(name)?;
    let in_force = snapshot.routing().is_some_and(|config| config.calico.is_some());
    let of_calico = node.calico.as_deref().filter(|_| in_force).into_iter().flat_map(calico::addresses);
    of_calico.chain(node.internal_ips.iter().copied()).find(|address| Family::of(*address) == family)
}

/// Whether any source has a `BGPPeer`.
pub fn has_peers(config: &Config) -> bool {
    !config.peers.is_empty() || config.calico.as_ref().is_some_and(|calico| !calico.peers.is_empty())
}

/// Whether any source distributes routes to pods.
pub const fn distributes_routes(config: &Config) -> bool {
    config.route_distribution.is_some() || config.calico.is_some()
}

/// Whether a mesh has no sessions only because the Secret with its password is missing.
pub(crate) fn lacks_mesh_password(config: &Config) -> bool {
    match &config.calico {
        Some(calico) => calico.is_mesh_enabled() && calico.mesh.is_none(),
        None => config.route_distribution.as_ref().is_some_and(RouteDistribution::lacks_password),
    }
}

/// Whether a session is missing whose routes no Node object replaces.
pub(crate) fn lacks_needed_sessions(config: &Config) -> bool {
    config.calico.as_ref().is_some_and(|calico| calico.is_incomplete())
}

/// A sentence about the release that is assumed for a source whose version is unknown or not supported.
pub fn assumed_release(snapshot: &Snapshot) -> Option<String> {
    snapshot.routing()?.calico.as_ref()?.assumed_release()
}

/// The pools from which another product assigns addresses to the Services of ferrolb.
pub fn competing_pools(snapshot: &Snapshot) -> &[Problem] {
    match snapshot.routing().and_then(|config| config.calico.as_ref()) {
        Some(calico) if snapshot.options.class.is_none() => &calico.load_balancer_pools,
        Some(_) | None => &[],
    }
}

/// A sentence about a source that is in force, and cannot apply to this node.
pub fn unused_source(snapshot: &Snapshot) -> Option<String> {
    let Snapshot { cluster, me, .. } = snapshot;
    let has_address = cluster.nodes.get(me.as_str()).is_some_and(|node| node.calico.is_some());
    if !cluster.resources.calico || has_address {
        return None;
    }
    Some(format!(
        "Calico's resources do not apply to {me}: it has no annotation projectcalico.org/IPv4Address or IPv6Address on a Node"
    ))
}
