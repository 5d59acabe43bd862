//! BGP advertisements: which pools are announced to which peers, from which nodes, with which attributes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ferrolb_api::v1beta1::{BGPAdvertisementSpec, IPAddressPoolSpec};
use ipnet::IpNet;

use super::advertisement_options::AdvertisementOptions;
use super::communities::{Aliases, Community, Resolution};
use crate::pools::Pool;
use crate::problem::{Class, Problem};
use crate::resource::{Resource, unique};
use crate::selection::{not_found, select_pools, without_duplicates};
use crate::selector_parser;
use crate::selectors::{Labels, Selector, any_or_none};

/// A checked `BGPAdvertisement`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BgpAdvertisement {
    /// `metadata.name`.
    pub name: String,
    /// Names of the advertised pools; all of them exist.
    pub pools: BTreeSet<String>,
    /// Prefix length of IPv4 routes: 1 to 32, default 32.
    pub aggregation_length: u8,
    /// Prefix length of IPv6 routes: 0 to 128, default 128.
    pub aggregation_length_v6: u8,
    /// LOCAL_PREF (RFC 4271 section 5.1.5) for iBGP peers; `None`: the default.
    pub local_pref: Option<u32>,
    /// Number of extra copies of the local AS number in AS_PATH: 1 to 10; `None`: no prepending.
    pub as_path_prepend: Option<u8>,
    /// Communities of the routes.
    pub communities: BTreeSet<Community>,
    /// Names of communities that no `Community` object defines (yet).
    pub undefined: BTreeSet<String>,
    /// Peers that the routes are advertised to.
    pub peers: PeerSet,
    /// Selectors of the advertising nodes, of which any has to match; empty: all nodes.
    pub node_selectors: Vec<Selector>,
    /// Selectors of the advertised Services, of which any has to match; empty: all Services.
    pub service_selectors: Vec<Selector>,
    /// Attributes from `BGPAdvertisementOptions`.
    pub options: AdvertisementOptions,
}

/// Peers by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerSet {
    /// All peers.
    All,
    /// Peers of these names, which need not exist (yet).
    Named(BTreeSet<String>),
}

impl PeerSet {
    /// Whether the set contains the peer of this name.
    pub fn contains(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Named(names) => names.contains(name),
        }
    }

    /// Whether the two sets have a peer in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::All, _) | (_, Self::All) => true,
            (Self::Named(ours), Self::Named(theirs)) => !ours.is_disjoint(theirs),
        }
    }
}

/// An attribute for which two advertisements give the same route to a common peer different values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conflict {
    /// Two values of LOCAL_PREF.
    LocalPref,
    /// Two lengths of the AS path.
    AsPathPrepend,
    /// Two values of MULTI_EXIT_DISC.
    Med,
}

/// The name of the field in the custom resource.
impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LocalPref => "localPref",
            Self::AsPathPrepend => "asPathPrepend",
            Self::Med => "med",
        })
    }
}

// === impl BgpAdvertisement ===

impl BgpAdvertisement {
    /// Whether all communities are defined. Until then the routes should not be advertised: a missing community may be the one
    /// that limits their propagation, or that routers require to accept them.
    pub fn is_complete(&self) -> bool {
        self.undefined.is_empty()
    }

    /// Whether the advertisement is for a Service with these labels.
    pub fn matches_service(&self, labels: &Labels) -> bool {
        any_or_none(&self.service_selectors, labels)
    }

    /// Whether a node with these labels advertises the routes.
    pub fn covers_node(&self, labels: &Labels) -> bool {
        any_or_none(&self.node_selectors, labels)
    }

    /// The prefix that is advertised for an address, by the aggregation length.
    pub fn route(&self, address: std::net::IpAddr) -> IpNet {
        let length = if address.is_ipv4() { self.aggregation_length } else { self.aggregation_length_v6 };
        // Lengths are in range since they were checked.
        IpNet::new(address, length).map_or_else(|_| IpNet::from(address), |net| net.trunc())
    }

    /// Value of the attribute that a conflict is about. Unset fields count as 0, as in MetalLB. An unset MED conflicts with
    /// nothing, because options may be applied before or after those of other advertisements.
    pub fn value(&self, conflict: Conflict) -> Option<u32> {
        match conflict {
            Conflict::LocalPref => Some(self.local_pref.unwrap_or(0)),
            Conflict::AsPathPrepend => Some(self.as_path_prepend.unwrap_or(0).into()),
            Conflict::Med => self.options.med,
        }
    }

    /// The attribute in which the two advertisements conflict: they advertise the same routes of `pool` to a common peer with
    /// different values. The caller checks that they apply to a common node and Service.
    pub fn conflict(&self, other: &Self, pool: &Pool) -> Option<Conflict> {
        let v4 = pool.ranges.iter().any(|range| range.first().is_ipv4());
        let v6 = pool.ranges.iter().any(|range| range.first().is_ipv6());
        let same_routes = (v4 && self.aggregation_length == other.aggregation_length)
            || (v6 && self.aggregation_length_v6 == other.aggregation_length_v6);
        if !same_routes || !self.peers.overlaps(&other.peers) {
            return None;
        }
        let all = [Conflict::LocalPref, Conflict::AsPathPrepend, Conflict::Med];
        all.into_iter().find(|conflict| {
            self.value(*conflict).zip(other.value(*conflict)).is_some_and(|(ours, theirs)| ours != theirs)
        })
    }
}

/// Objects that advertisements refer to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'a> {
    /// The valid pools.
    pub(crate) pools: &'a BTreeMap<String, Pool>,
    /// All pools, invalid ones included.
    pub(crate) all_pools: &'a [Resource<IPAddressPoolSpec>],
    /// Names of all peers, invalid ones included.
    pub(crate) peers: &'a BTreeSet<&'a str>,
    pub(crate) aliases: &'a Aliases,
}

/// Checks every advertisement, and returns the valid ones.
pub(crate) fn parse(
    resources: &[Resource<BGPAdvertisementSpec>],
    context: Context<'_>,
    problems: &mut Vec<Problem>,
) -> Vec<BgpAdvertisement> {
    let mut advertisements = Vec::new();
    for resource in unique(resources, problems) {
        let mut own = Vec::new();
        let advertisement = Reader { resource, context, problems: &mut own }.advertisement();
        let nodes = if own.iter().any(|problem| problem.field.starts_with("spec.nodeSelectors")) {
            Vec::new()
        } else {
            advertisement.node_selectors.clone()
        };
        if own.iter().all(|problem| problem.class == Class::MissingReference) {
            advertisements.push(advertisement);
        }
        problems.extend(own.into_iter().map(|problem| problem.on_nodes(nodes.clone())));
    }
    advertisements
}

/// Reader of one advertisement.
struct Reader<'a> {
    resource: &'a Resource<BGPAdvertisementSpec>,
    context: Context<'a>,
    problems: &'a mut Vec<Problem>,
}

// === impl Reader ===

impl Reader<'_> {
    fn invalid(&mut self, field: &str, value: impl Into<String>, message: impl Into<String>) {
        self.problems.push(self.resource.origin.problem(field, value, message));
    }

    fn advertisement(&mut self) -> BgpAdvertisement {
        let (origin, spec) = (&self.resource.origin, &self.resource.spec);
        let pools = select_pools(
            origin,
            spec.ip_address_pools.as_deref(),
            spec.ip_address_pool_selectors.as_ref(),
            (self.context.pools, self.context.all_pools),
            self.problems,
        );
        let mut list = |field: &str, list| selector_parser::parse_list(origin, field, list, self.problems);
        let node_selectors = list("nodeSelectors", spec.node_selectors.as_ref());
        let service_selectors = list("serviceSelectors", spec.service_selectors.as_ref());
        let (communities, undefined) = self.communities();
        let advertisement = BgpAdvertisement {
            name: self.resource.name.clone(),
            pools,
            aggregation_length: self.length("aggregationLength", spec.aggregation_length, 1, 32),
            aggregation_length_v6: self.length("aggregationLengthV6", spec.aggregation_length_v6, 0, 128),
            local_pref: self.resource.spec.local_pref.filter(|preference| *preference > 0),
            as_path_prepend: self.as_path_prepend(),
            communities,
            undefined,
            peers: self.peers(),
            node_selectors,
            service_selectors,
            options: AdvertisementOptions::default(),
        };
        self.check_lengths(&advertisement);
        advertisement
    }

    fn length(&mut self, field: &str, length: i32, lowest: u8, longest: u8) -> u8 {
        let valid = u8::try_from(length).ok().filter(|length| (lowest..=longest).contains(length));
        if valid.is_none() {
            let message = format!("invalid aggregation length {length}: must be between {lowest} and {longest}");
            self.invalid(field, length.to_string(), message);
        }
        valid.unwrap_or(longest)
    }

    fn as_path_prepend(&mut self) -> Option<u8> {
        let times = self.resource.spec.as_path_prepend?;
        let valid = u8::try_from(times).ok().filter(|times| (1..=10).contains(times));
        if valid.is_none() {
            let message = format!("invalid asPathPrepend {times}: the local AS may be prepended 1 to 10 times");
            self.invalid("asPathPrepend", times.to_string(), message);
        }
        valid
    }

    /// The communities, and the names that are not defined.
    fn communities(&mut self) -> (BTreeSet<Community>, BTreeSet<String>) {
        let listed = self.resource.spec.communities.as_deref().unwrap_or_default();
        let (mut communities, mut undefined) = (BTreeSet::new(), BTreeSet::new());
        for (index, text) in without_duplicates(&self.resource.origin, "communities", listed, self.problems) {
            let field = format!("communities[{index}]");
            match self.context.aliases.resolve(text) {
                Resolution::Community(community) => {
                    communities.insert(community);
                }
                Resolution::Broken => {}
                Resolution::Unknown => {
                    let known = self.context.aliases.known();
                    let message = format!(
                        "invalid format of community {text:?} and no Community object defines that name ({known}); \
                         write N:N or large:N:N:N, or define it; until then, a speaker that starts or restarts lacks these routes"
                    );
                    let summary =
                        format!("invalid community format: {text}\ninvalid community {text:?} in BGP advertisement");
                    self.problems
                        .push(self.resource.origin.problem(&field, text, message).missing_requirement(summary));
                    undefined.insert(text.to_owned());
                }
                Resolution::Invalid(error) => self.invalid(&field, text, error.to_string()),
            }
        }
        (communities, undefined)
    }

    fn peers(&mut self) -> PeerSet {
        let listed = self.resource.spec.peers.as_deref().unwrap_or_default();
        if listed.is_empty() {
            return PeerSet::All;
        }
        let mut names = BTreeSet::new();
        for (index, name) in without_duplicates(&self.resource.origin, "peers", listed, self.problems) {
            names.insert(name.to_owned());
            if !self.context.peers.contains(name) {
                let (origin, field) = (&self.resource.origin, format!("peers[{index}]"));
                self.problems.push(not_found(origin, &field, name, "BGPPeer", "peers", self.context.peers));
            }
        }
        PeerSet::Named(names)
    }

    /// Checks the aggregation lengths against the Service selectors and the ranges of the pools.
    fn check_lengths(&mut self, advertisement: &BgpAdvertisement) {
        let (v4, v6) = (advertisement.aggregation_length, advertisement.aggregation_length_v6);
        if !advertisement.service_selectors.is_empty() && (v4, v6) != (32, 128) {
            let (field, value) = if v4 == 32 { ("aggregationLengthV6", v6) } else { ("aggregationLength", v4) };
            let message = "serviceSelectors and aggregationLength are mutually exclusive, can only be used together \
                           with default aggregationLength (32) and aggregationLengthV6 (128)";
            self.invalid(field, value.to_string(), message);
        }
        let pools = self.context.pools;
        for pool in advertisement.pools.iter().filter_map(|name| pools.get(name)) {
            for range in &pool.ranges {
                let (field, length) =
                    if range.first().is_ipv4() { ("aggregationLength", v4) } else { ("aggregationLengthV6", v6) };
                let shortest = range.cidrs().iter().map(IpNet::prefix_len).min().unwrap_or_default();
                if length < shortest {
                    let message = format!(
                        "invalid aggregation length {length}: prefix {shortest} in this pool is more specific than the \
                         aggregation length for addresses {range} of pool {:?}; use {shortest} or more",
                        pool.name
                    );
                    self.invalid(field, length.to_string(), message);
                }
            }
        }
    }
}
