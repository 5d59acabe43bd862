//! Import policy: the attributes that a session sets on received routes, and the rules that keep a route out of the selection of the best
//! path.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use super::{Policy, Route, Session};
use crate::wire::{Attributes, Community, NextHop, Role};

/// Reason why a received route is excluded from the selection of the best path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ImportRejection {
    /// This router's AS is in the AS_PATH (RFC 4271 section 9.1.2).
    AsLoop,
    /// This router's BGP Identifier is the ORIGINATOR_ID (RFC 4456 section 8).
    OriginatorLoop,
    /// This router's CLUSTER_ID is in the CLUSTER_LIST (RFC 4456 section 8).
    ClusterLoop,
    /// The Only To Customer attribute shows a route leak (RFC 9234 section 5).
    RouteLeak,
    /// The AS_PATH of an external peer does not begin with the peer's AS (RFC 4271 section 6.3).
    FirstAs,
    /// The next hop is a local address (RFC 4271 section 5.1.3).
    OwnNextHop,
    /// The next hop is an IPv4-mapped IPv6 address, which needs MPLS (RFC 4798).
    MappedNextHop,
    /// The import policy does not accept the route.
    Policy,
    /// No node owns exactly this prefix ([`Import::Owned`](super::Import::Owned)).
    NoOwner,
    /// The next hop is not the node that owns the prefix ([`Import::Owned`](super::Import::Owned)).
    NotViaOwner,
}

/// Sets the attributes that depend on the session, and checks the route.
///
/// `identifiers` are the BGP Identifiers and cluster IDs of this router.
pub(super) fn apply(
    attributes: &mut Attributes,
    session: &Session,
    policy: &Policy,
    identifiers: &BTreeSet<Ipv4Addr>,
) -> Option<ImportRejection> {
    let rejected = check(attributes, session, policy, identifiers);
    if session.parameters.external {
        // RFC 4271 section 5.1.5: LOCAL_PREF of another AS means nothing here. RFC 8326 section 4.1: a route that is about to be
        // withdrawn gets the lowest one.
        let graceful_shutdown = attributes.communities.contains(&Community::GRACEFUL_SHUTDOWN);
        attributes.local_pref = Some(if graceful_shutdown { 0 } else { Route::LOCAL_PREF });
        // RFC 9234 section 5, ingress rule 3: a route of a provider, a peer or a route server must not go to another one.
        let marks = matches!(session.role, Some(Role::Customer | Role::Peer | Role::RouteServerClient));
        if rejected.is_none() && attributes.otc.is_none() && marks {
            attributes.otc = Some(session.peer_asn);
        }
    } else {
        attributes.local_pref.get_or_insert(Route::LOCAL_PREF);
    }
    rejected
}

fn check(
    attributes: &Attributes,
    session: &Session,
    policy: &Policy,
    identifiers: &BTreeSet<Ipv4Addr>,
) -> Option<ImportRejection> {
    // RFC 4271 section 9.1.2.
    let allowed = usize::from(policy.allowed_local_asns);
    if [session.asn, session.router_asn].iter().any(|asn| attributes.as_path.count(*asn) > allowed) {
        return Some(ImportRejection::AsLoop);
    }
    // RFC 4271 section 5.1.3.
    if is_local(&attributes.next_hop, session) {
        return Some(ImportRejection::OwnNextHop);
    }
    if matches!(attributes.next_hop, NextHop::Address(IpAddr::V6(address)) if address.to_ipv4_mapped().is_some()) {
        return Some(ImportRejection::MappedNextHop);
    }
    if session.parameters.external {
        // RFC 4271 section 6.3. A route server leaves itself out of the path (RFC 7947 section 2.2.2.1).
        let route_server = session.role == Some(Role::RouteServerClient);
        if !route_server && !policy.any_first_as && attributes.as_path.first() != Some(session.peer_asn) {
            return Some(ImportRejection::FirstAs);
        }
        return is_leaked(attributes, session).then_some(ImportRejection::RouteLeak);
    }
    // RFC 4456 section 8.
    if attributes.originator_id.is_some_and(|originator| identifiers.contains(&originator)) {
        return Some(ImportRejection::OriginatorLoop);
    }
    attributes.cluster_list.iter().any(|id| identifiers.contains(id)).then_some(ImportRejection::ClusterLoop)
}

/// RFC 9234 section 5, ingress rules 1 and 2.
fn is_leaked(attributes: &Attributes, session: &Session) -> bool {
    match (session.role, attributes.otc) {
        (Some(Role::Provider | Role::RouteServer), Some(_)) => true,
        (Some(Role::Peer), Some(marked)) => marked != session.peer_asn,
        _ => false,
    }
}

fn is_local(next_hop: &NextHop, session: &Session) -> bool {
    let addresses = &session.addresses;
    let is_local_address = |address: IpAddr| {
        address == addresses.local.to_canonical()
            || addresses.ipv4.is_some_and(|local| address == local)
            || addresses.ipv6.is_some_and(|local| address == local)
            || addresses.link_local.is_some_and(|local| address == local)
    };
    match next_hop {
        NextHop::Address(address) => is_local_address(*address),
        NextHop::LinkLocal { link_local, .. } => is_local_address((*link_local).into()),
    }
}

// === impl ImportRejection ===

impl ImportRejection {
    /// Whether the import policy is the cause, so that another policy may accept the route.
    pub(super) const fn is_by_policy(self) -> bool {
        matches!(self, Self::Policy | Self::NoOwner | Self::NotViaOwner)
    }
}

impl fmt::Display for ImportRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AsLoop => "the local AS is in its AS_PATH",
            Self::OriginatorLoop => "this router originated it (ORIGINATOR_ID)",
            Self::ClusterLoop => "this route reflector has reflected it already (CLUSTER_LIST)",
            Self::RouteLeak => "it is a route leak (Only To Customer, RFC 9234)",
            Self::FirstAs => "its AS_PATH does not begin with the AS of the peer",
            Self::OwnNextHop => "its next hop is an address of this node",
            Self::MappedNextHop => "its next hop is an IPv4-mapped address, which the kernel cannot use",
            Self::Policy => "the import policy does not accept it",
            Self::NoOwner => "it is not exactly the pod network of another node",
            Self::NotViaOwner => "its next hop is not the node that has this pod network",
        })
    }
}
