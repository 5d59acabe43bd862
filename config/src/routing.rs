//! The part of the configuration that routes to pods depend on. It is checked by itself, so that a wrong pool cuts off no pod.

use std::sync::Arc;

use crate::kinds::Kind;
use crate::problem::{Class, Problem};
use crate::resources::Resources;
use crate::{Config, bgp, calico, names, route_distribution};

/// A configuration with the valid peers, the `routeDistribution`, and Calico's resources if all of these are valid. `refused` are the
/// problems of the whole configuration, with those of objects that could not be read.
pub(crate) fn parse(resources: &Resources, refused: &[Problem]) -> Config {
    let resources = &*resources.numbered();
    let refused_kinds = || refused.iter().filter_map(|problem| problem.object.known_kind());

    // These problems are reported with the whole configuration.
    let mut reported = Vec::new();
    let bfd_profiles = bgp::parse_bfd_profiles(&resources.bfd_profiles, &mut reported);
    let bfd_names = names(&resources.bfd_profiles);
    let references =
        bgp::References { bfd_profiles: &bfd_profiles, bfd_names: &bfd_names, secrets: &resources.secrets };
    let mut peers = bgp::parse_peers(&resources.bgp_peers, references, &mut reported);
    let route_distribution = route_distribution::parse(resources, &mut reported);

    // Options and filters protect sessions, so there is no session without them.
    let mut of_options = Vec::new();
    bgp::apply_to_peers(&resources.bgp_peer_options, &names(&resources.bgp_peers), &mut peers, &mut of_options);
    if has_invalid(&of_options) || refused_kinds().any(|kind| kind == Kind::BgpPeerOptions) {
        peers.clear();
    }
    let mut of_calico = Vec::new();
    let mut calico = calico::parse(resources, &peers, &mut of_calico).map(Arc::new);
    if has_invalid(&of_calico) || refused_kinds().any(Kind::is_calico) {
        calico = None;
    }

    let routes_disabled = resources.routes_disabled && route_distribution.is_none();
    Config { peers, bfd_profiles, route_distribution, routes_disabled, calico, ..Config::default() }
}

fn has_invalid(problems: &[Problem]) -> bool {
    problems.iter().any(|problem| problem.class == Class::Invalid)
}
