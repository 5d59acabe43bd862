//! Applies `BGPPeerOptions` and `BGPAdvertisementOptions` to the objects that they name. At most one options object applies to each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrolb_api::v1alpha1::{BGPAdvertisementOptionsSpec, BGPPeerOptionsSpec};

use super::advertisements::BgpAdvertisement;
use super::peers::Peer;
use super::{advertisement_options, peer_options};
use crate::problem::Problem;
use crate::resource::{Origin, Resource, unique};
use crate::selection::{not_found, without_duplicates};
use crate::selectors::Selector;

/// Applies options to the peers that they name. `known` are the names of all peers, invalid ones included.
pub(crate) fn apply_to_peers(
    resources: &[Resource<BGPPeerOptionsSpec>],
    known: &BTreeSet<&str>,
    peers: &mut BTreeMap<String, Arc<Peer>>,
    problems: &mut Vec<Problem>,
) {
    let mut targets = Targets::new("BGPPeer", "peers", known);
    for resource in unique(resources, problems) {
        let mut found = Vec::new();
        let options = peer_options::parse(resource, &mut found);
        for name in targets.claim(resource, &resource.spec.peers, &mut found) {
            // An invalid peer is not in the map.
            if let Some(peer) = peers.get_mut(name) {
                check_fit(resource, peer, &mut found);
                Arc::make_mut(peer).options = options.clone();
            }
        }
        let named = resource.spec.peers.iter().filter_map(|name| peers.get(name));
        let nodes = union(named.map(|peer| peer.node_selectors.as_slice()));
        problems.extend(found.into_iter().map(|problem| problem.on_nodes(nodes.clone())));
    }
}

/// Applies options to the advertisements that they name. `known` are the names of all advertisements, invalid ones included.
pub(crate) fn apply_to_advertisements(
    resources: &[Resource<BGPAdvertisementOptionsSpec>],
    known: &BTreeSet<&str>,
    advertisements: &mut [BgpAdvertisement],
    problems: &mut Vec<Problem>,
) {
    let mut targets = Targets::new("BGPAdvertisement", "advertisements", known);
    for resource in unique(resources, problems) {
        let mut found = Vec::new();
        let options = advertisement_options::parse(resource, &mut found);
        let names = &resource.spec.advertisements;
        let claimed = targets.claim(resource, names, &mut found);
        for advertisement in advertisements.iter_mut().filter(|ad| claimed.contains(&ad.name.as_str())) {
            advertisement.options = options.clone();
        }
        let named = advertisements.iter().filter(|ad| names.contains(&ad.name));
        let nodes = union(named.map(|ad| ad.node_selectors.as_slice()));
        problems.extend(found.into_iter().map(|problem| problem.on_nodes(nodes.clone())));
    }
}

/// Checks that options are compatible with a peer that they name.
fn check_fit(resource: &Resource<BGPPeerOptionsSpec>, peer: &Peer, problems: &mut Vec<Problem>) {
    let (origin, spec, name) = (&resource.origin, &resource.spec, &peer.name);
    if let Some(role) = spec.role
        && peer.is_internal()
    {
        let message = format!(
            "BGPPeer {name:?} is an iBGP peer, and roles apply to eBGP only (RFC 9234); remove the role, \
             or the peer"
        );
        problems.push(origin.problem("role", format!("{role:?}"), message));
    }
    let restarts =
        [("gracefulRestartTime", &spec.graceful_restart_time), ("longLivedStaleTime", &spec.long_lived_stale_time)];
    for (field, time) in restarts {
        if let Some(time) = time.as_ref().filter(|_| !peer.graceful_restart && !spec.advertise_node_address) {
            let message =
                format!("has no effect on BGPPeer {name:?}, which does not set enableGracefulRestart; set it there");
            problems.push(origin.problem(field, time, message).without_effect());
        }
    }
}

/// The objects that options can name, and the options object that has claimed each.
struct Targets<'a> {
    kind: &'static str,
    /// The field of the options that lists the targets; also their plural in messages.
    field: &'static str,
    known: &'a BTreeSet<&'a str>,
    claimed: BTreeMap<&'a str, &'a Origin>,
}

// === impl Targets ===

impl<'a> Targets<'a> {
    fn new(kind: &'static str, field: &'static str, known: &'a BTreeSet<&'a str>) -> Self {
        Self { kind, field, known, claimed: BTreeMap::new() }
    }

    /// Claims the named objects for `resource`. Returns the names of those that exist and had no options yet.
    fn claim<S>(
        &mut self,
        resource: &'a Resource<S>,
        names: &'a [String],
        problems: &mut Vec<Problem>,
    ) -> Vec<&'a str> {
        let (origin, kind, field) = (&resource.origin, self.kind, self.field);
        if names.is_empty() {
            let message = format!("is empty: name the {kind}s that these options are for");
            problems.push(origin.problem(field, "", message));
        }
        let mut claimed = Vec::with_capacity(names.len());
        for (index, name) in without_duplicates(origin, field, names, problems) {
            let place = format!("{field}[{index}]");
            if !self.known.contains(name) {
                problems.push(not_found(origin, &place, name, kind, field, self.known));
            } else if let Some(first) = self.claimed.get(name) {
                let message = format!(
                    "{kind} {name:?} has two options objects, {first} and {origin}; remove it from one of them"
                );
                problems.push(origin.problem(&place, name, message));
            } else {
                self.claimed.insert(name, origin);
                claimed.push(name);
            }
        }
        claimed
    }
}

/// The nodes that any of several lists of selectors covers; an empty list covers all nodes.
fn union<'a>(lists: impl Iterator<Item = &'a [Selector]>) -> Vec<Selector> {
    let all: Vec<&[Selector]> = lists.collect();
    if all.iter().any(|selectors| selectors.is_empty()) { Vec::new() } else { all.concat() }
}
