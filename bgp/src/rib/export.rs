//! Export policy: the path attributes that a session sends (RFC 4271 section 5.1), and for learned routes whether they may be re-advertised
//! (section 9.1.3, RFC 4456).

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use super::peer::is_global;
use super::{NextHopMode, Policy, Route, RouteSet, Session};
use crate::policy::Subject;
use crate::wire::{
    AddPath, AsPath, AsSegment, Attributes, Community, ExtendedCommunity, Family, NextHop, Parameters, PerFamily, Role,
    SegmentKind,
};

/// Path identifier of advertised routes with ADD-PATH: each prefix has one path, so that it never changes.
pub(super) const PATH_ID: u32 = 1;

/// Upper bound in octets of an UPDATE with one prefix and empty attribute lists: header and lengths 23, ORIGIN 4, AS_PATH and AS4_PATH with
/// one AS 20, MED 7, LOCAL_PREF 7, MP_REACH_NLRI with two next hops 41, OTC 7, prefix and path identifier 21, headers of lists 12.
const EMPTY_UPDATE: usize = 160;

/// Reason why a route is not advertised to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ExportRejection {
    /// The address family was not negotiated.
    NotNegotiated,
    /// An IPv4 route on an IPv6 session, without an IPv4 address on the interface and without RFC 8950.
    NoIpv4NextHop,
    /// An IPv6 route on an IPv4 session, without an IPv6 address on the interface.
    NoIpv6NextHop,
    /// The route has a next hop of the other IP version, and RFC 8950 was not negotiated for that.
    ForeignNextHop,
    /// The attributes do not fit into a message.
    TooLong,
    /// There is no such learned route, or no session with the peer.
    NoRoute,
    /// The peer itself advertises the route (split horizon).
    Source,
    /// A well-known community keeps the route in this router or in the AS (RFC 1997).
    Community,
    /// The routes of its source are re-advertised to no peer ([`Policy::no_advertise`]).
    NoAdvertise,
    /// The route is long-lived stale (RFC 9494 section 4.3).
    LongLivedStale,
    /// Both peers are in this router's AS, and neither is a client of this reflector (RFC 4456 section 6).
    Internal,
    /// Only To Customer keeps the route from providers and peers (RFC 9234 section 5).
    OnlyToCustomer,
    /// The export filter rejects the route.
    Policy,
}

/// Export parameters of a session. Peers with equal ones are an update group: they are sent the same octets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Export {
    /// The negotiated parameters, as far as they concern what is sent.
    pub(super) parameters: Parameters,
    /// BoRR and EoRR are sent around a refresh (RFC 7313).
    pub(super) enhanced_refresh: bool,
    /// Learned routes are advertised after the local ones, so End-of-RIB or EoRR has to wait for them.
    pub(super) readvertises: bool,
    asn: u32,
    role: Option<Role>,
    local_next_hop: PerFamily<Result<NextHop, ExportRejection>>,
}

// === impl Export ===

impl Export {
    pub(super) fn new(session: &Session, readvertises: bool) -> Self {
        let mut parameters = session.parameters.clone();
        // Parameters for receiving do not matter for update groups.
        parameters.max_receive = parameters.max_send;
        parameters.add_path.ipv4.receive = false;
        parameters.add_path.ipv6.receive = false;
        Self {
            enhanced_refresh: session.enhanced_refresh,
            readvertises,
            asn: session.asn,
            role: session.role,
            local_next_hop: PerFamily::from_fn(|family| local_next_hop(session, family)),
            parameters,
        }
    }

    /// The same parameters with re-advertisement of learned routes.
    pub(super) fn with_learned_routes(&self) -> Self {
        Self { readvertises: true, ..self.clone() }
    }

    /// Rewrites the routes that were advertised with these parameters for comparison under `other`: where the local next hop of a family
    /// differs, the routes get the old one as their explicit next hop.
    pub(super) fn pin_next_hops(&self, advertised: &RouteSet, other: &Self) -> RouteSet {
        let mut known = BTreeMap::<(Family, *const Route), Option<Arc<Route>>>::new();
        let routes = advertised.iter().filter_map(|(prefix, route)| {
            let family = Family::of(&prefix);
            let pinned = known.entry((family, Arc::as_ptr(route))).or_insert_with(|| {
                self.check(route, family).ok()?;
                if self.local_next_hop.get(family) == other.local_next_hop.get(family) {
                    return Some(Arc::clone(route));
                }
                Some(Arc::new(Route { next_hop: self.next_hop(route, family).ok(), ..Route::clone(route) }))
            });
            Some((prefix, Arc::clone(pinned.as_ref()?)))
        });
        routes.collect()
    }

    /// Whether the family was negotiated.
    pub(super) fn carries(&self, family: Family) -> bool {
        *self.parameters.families.get(family)
    }

    /// Path identifier of advertised routes; 0 without ADD-PATH.
    pub(super) fn path_id(&self, family: Family) -> u32 {
        let AddPath { send, .. } = *self.parameters.add_path.get(family);
        if send { PATH_ID } else { 0 }
    }

    /// Next hop of a local route for prefixes of a family.
    fn next_hop(&self, route: &Route, family: Family) -> Result<NextHop, ExportRejection> {
        if !self.carries(family) {
            return Err(ExportRejection::NotNegotiated);
        }
        let Some(next_hop) = route.next_hop else { return *self.local_next_hop.get(family) };
        let ipv4 = matches!(next_hop, NextHop::Address(IpAddr::V4(_)));
        let native = ipv4 == (family == Family::Ipv4);
        // RFC 8950 defines IPv4 routes over IPv6 next hops only.
        let extended = family == Family::Ipv4 && *self.parameters.extended_next_hop.get(family);
        if native || extended { Ok(next_hop) } else { Err(ExportRejection::ForeignNextHop) }
    }

    /// Whether a local route can be advertised for prefixes of a family.
    pub(super) fn check(&self, route: &Route, family: Family) -> Result<(), ExportRejection> {
        self.next_hop(route, family)?;
        let lists = [
            route.communities.len().saturating_mul(4),
            route.extended_communities.len().saturating_add(1).saturating_mul(8),
            route.large_communities.len().saturating_mul(12),
            // Twice, for AS4_PATH.
            usize::from(route.prepend).saturating_add(route.as_path_prefix.len()).saturating_mul(8),
        ];
        let length = lists.into_iter().fold(EMPTY_UPDATE, usize::saturating_add);
        if length <= self.parameters.max_send { Ok(()) } else { Err(ExportRejection::TooLong) }
    }

    /// The attributes of a local route for prefixes of a family.
    pub(super) fn attributes(&self, route: &Route, family: Family) -> Result<Attributes, ExportRejection> {
        let next_hop = self.next_hop(route, family)?;
        let external = self.parameters.external;
        let mut asns = route.as_path_prefix.clone();
        if external {
            // RFC 4271 section 5.1.2 b: this router's AS, and the configured number of prepends.
            asns.extend(std::iter::repeat_n(self.asn, usize::from(route.prepend).saturating_add(1)));
        }
        let segment = (!asns.is_empty()).then_some(AsSegment { kind: SegmentKind::Sequence, asns });
        let as_path = AsPath(segment.into_iter().collect());
        let mut extended_communities = route.extended_communities.clone();
        extended_communities.extend(route.bandwidth.map(|bandwidth| bandwidth.community(self.asn)));
        Ok(Attributes {
            origin: route.origin,
            as_path,
            next_hop,
            med: route.med,
            // RFC 4271 section 5.1.5.
            local_pref: (!external).then(|| route.local_pref.unwrap_or(Route::LOCAL_PREF)),
            atomic_aggregate: false,
            aggregator: None,
            communities: sorted(&route.communities),
            originator_id: None,
            cluster_list: Vec::new(),
            extended_communities: sorted(&extended_communities),
            large_communities: sorted(&route.large_communities),
            otc: (external && marks_only_to_customer(self.role)).then_some(self.asn),
            unknown: Vec::new(),
        })
    }
}

/// The attributes with which a route learned from `from` is advertised to `to`, under the policy of `to`. `cluster_id` is set if one of the
/// two is a client of this route reflector; `None`: no reflection between them.
pub(super) fn learned(
    route: &Attributes,
    subject: &Subject<'_>,
    from: &Session,
    to: &Session,
    cluster_id: Option<Ipv4Addr>,
    policy: &Policy,
) -> Result<Attributes, ExportRejection> {
    let external = to.parameters.external;
    let has = |community| route.communities.contains(&community);
    // RFC 1997. There are no confederations here, so that NO_EXPORT_SUBCONFED is NO_EXPORT.
    if has(Community::NO_ADVERTISE) || external && (has(Community::NO_EXPORT) || has(Community::NO_EXPORT_SUBCONFED)) {
        return Err(ExportRejection::Community);
    }
    // RFC 9494 section 4.3: not to peers without the LLGR capability. This speaker advertises such a route to no peer.
    if has(Community::LLGR_STALE) {
        return Err(ExportRejection::LongLivedStale);
    }
    let mut attributes = route.clone();
    if external {
        // RFC 9234 section 5, egress rules 2 and 1.
        if attributes.otc.is_some() && matches!(to.role, Some(Role::Customer | Role::Peer | Role::RouteServerClient)) {
            return Err(ExportRejection::OnlyToCustomer);
        }
        if marks_only_to_customer(to.role) {
            attributes.otc.get_or_insert(to.asn);
        }
        // RFC 4271 section 5.1.2 b. AS numbers that a filter prepends come before the local AS, as in BIRD.
        attributes.as_path.prepend(to.asn, 1);
    } else if !from.parameters.external {
        // RFC 4456 sections 6 and 8.
        let cluster_id = cluster_id.ok_or(ExportRejection::Internal)?;
        attributes.originator_id.get_or_insert(from.peer_router_id);
        attributes.cluster_list.insert(0, cluster_id);
    }
    attributes.local_pref.get_or_insert(Route::LOCAL_PREF);
    if let Some(filter) = &policy.export {
        attributes = filter.apply(subject, &attributes).ok_or(ExportRejection::Policy)?.into_owned();
    }
    if external {
        strip_for_ebgp(&mut attributes);
    }
    match policy.next_hop {
        NextHopMode::Auto if external => attributes.next_hop = local_next_hop(to, Family::of(&subject.prefix))?,
        NextHopMode::Own => attributes.next_hop = local_next_hop(to, Family::of(&subject.prefix))?,
        NextHopMode::Auto | NextHopMode::Keep => {
            attributes.next_hop = match kept_next_hop(attributes.next_hop, from, to) {
                Some(next_hop) => next_hop,
                None => local_next_hop(to, Family::of(&subject.prefix))?,
            };
        }
    }
    Ok(attributes)
}

/// The part of a received next hop that another peer can use: a link-local address stays on its link (RFC 2545 section 3).
fn kept_next_hop(next_hop: NextHop, from: &Session, to: &Session) -> Option<NextHop> {
    let link = |session: &Session| session.addresses.link_local.map(|_| session.addresses.interface);
    let same_link = link(from).is_some() && link(from) == link(to);
    let global = match next_hop {
        _ if same_link => return Some(next_hop),
        NextHop::Address(IpAddr::V4(_)) => return Some(next_hop),
        NextHop::Address(IpAddr::V6(global)) | NextHop::LinkLocal { global, .. } => global,
    };
    is_global(global).then_some(NextHop::Address(global.into()))
}

/// Removes the attributes of a learned route that must not leave the AS.
fn strip_for_ebgp(attributes: &mut Attributes) {
    // RFC 4271 sections 5.1.5 and 5.1.4 (a received MED is not propagated, even if it arrived over iBGP), RFC 4456 section 8.
    attributes.local_pref = None;
    attributes.med = None;
    attributes.originator_id = None;
    attributes.cluster_list.clear();
    // RFC 4360 section 6: communities that are not transitive stay in the AS.
    attributes.extended_communities.retain(|ExtendedCommunity([kind, ..])| kind & 0x40 == 0);
}

/// Whether routes get Only To Customer towards a peer: a customer, a peer or a client of a route server must not pass them to a provider
/// (RFC 9234 section 5, egress rule 1). That applies to local routes too.
fn marks_only_to_customer(role: Option<Role>) -> bool {
    matches!(role, Some(Role::Provider | Role::Peer | Role::RouteServer))
}

/// The local address that a session advertises as next hop (next-hop-self).
fn local_next_hop(session: &Session, family: Family) -> Result<NextHop, ExportRejection> {
    if !session.parameters.families.get(family) {
        return Err(ExportRejection::NotNegotiated);
    }
    let addresses = &session.addresses;
    match (family, addresses.local.to_canonical()) {
        (Family::Ipv4, IpAddr::V4(local)) => Ok(NextHop::Address(local.into())),
        (Family::Ipv4, IpAddr::V6(local)) => {
            // Where the peer accepts it (RFC 8950), the address that the session is known to work with comes first: an IPv4 address of the
            // interface may be one that the peer has no route to.
            if session.parameters.extended_next_hop.ipv4 {
                Ok(ipv6_next_hop(local, session))
            } else {
                addresses.ipv4.map(|address| NextHop::Address(address.into())).ok_or(ExportRejection::NoIpv4NextHop)
            }
        }
        (Family::Ipv6, IpAddr::V6(local)) => Ok(ipv6_next_hop(local, session)),
        (Family::Ipv6, IpAddr::V4(_)) => match addresses.ipv6 {
            Some(global) => Ok(with_link_local(global, addresses.link_local)),
            None => Err(ExportRejection::NoIpv6NextHop),
        },
    }
}

/// The local IPv6 address of a session as next hop.
fn ipv6_next_hop(local: Ipv6Addr, session: &Session) -> NextHop {
    if local.is_unicast_link_local() {
        // RFC 2545 section 3 requires a global address beside the link-local one. Deviation: where the interface has none the link-local
        // address fills both fields, as in FRR; every peer on the link can use it.
        NextHop::LinkLocal { global: session.addresses.ipv6.unwrap_or(local), link_local: local }
    } else {
        with_link_local(local, session.addresses.link_local)
    }
}

/// A global address, and the link-local one where the peer is on the link (RFC 2545 section 3).
fn with_link_local(global: Ipv6Addr, link_local: Option<Ipv6Addr>) -> NextHop {
    match link_local {
        Some(link_local) => NextHop::LinkLocal { global, link_local },
        None => NextHop::Address(global.into()),
    }
}

fn sorted<T: Copy + Ord>(values: &[T]) -> Vec<T> {
    let mut values = values.to_vec();
    values.sort_unstable();
    values.dedup();
    values
}

// === impl ExportRejection ===

impl fmt::Display for ExportRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotNegotiated => "the peer does not carry this address family",
            Self::NoIpv4NextHop => {
                "no IPv4 next hop: the session runs over IPv6, the interface has no IPv4 address, and the peer does not accept \
                 IPv6 next hops for IPv4 (RFC 8950)"
            }
            Self::NoIpv6NextHop => "no IPv6 next hop: the session runs over IPv4, and the interface has no IPv6 address",
            Self::ForeignNextHop => {
                "its next hop is of the other IP version, which the peer does not accept for this family (RFC 8950)"
            }
            Self::TooLong => "its communities and prepended AS numbers do not fit into one message",
            Self::NoRoute => "there is no such route, or the session is down",
            Self::Source => "the peer itself advertises it",
            Self::Community => "it has the community NO_ADVERTISE, NO_EXPORT or NO_EXPORT_SUBCONFED",
            Self::NoAdvertise => "routes from its source are not re-advertised",
            Self::LongLivedStale => "it is long-lived stale",
            Self::Internal => "both peers are internal, and neither is a client of this route reflector",
            Self::OnlyToCustomer => "it has Only To Customer, and the peer is not a customer",
            Self::Policy => "the export filter rejects it",
        })
    }
}
