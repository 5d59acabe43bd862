//! The three kinds of resources that configure BGP. Each only adds to the [`Router`], and nothing outside of this module asks which is in
//! force.
//!
//! | source | neighbours | origins |
//! | --- | --- | --- |
//! | [`metallb`] | `BGPPeer`s | Services, by `BGPAdvertisement`s |
//! | [`mesh`] | other nodes, by `routeDistribution` | the pod networks of this Node |
//! | [`calico`] | Calico's mesh and `BGPPeer`s | blocks, service ranges, connected and kernel routes |

pub mod calico;
mod mesh;
mod metallb;

use ferrolb_config::Config;
use ferrolb_source::{ObjectKey, Service};

pub(super) use self::metallb::{Evaluation, OtherNodes};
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
    router.local_networks.extend(&snapshot.links.networks);

    // MetalLB's resources come first: a neighbour that two sources name has the name and the timers of its BGPPeer.
    let evaluation = metallb::add(&mut router, snapshot, config, services);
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
