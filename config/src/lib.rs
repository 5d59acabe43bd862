//! The configuration: read from custom resources, Helm values and legacy forms, checked, and put into force.
//!
//! All parsing happens here: other crates parse no configuration strings and resolve no references.
//!
//! | Noun | What it is | From |
//! | --- | --- | --- |
//! | [`Kind`] | a row of the table of kinds: group, versions, plural, who needs it | Kubernetes API |
//! | [`Resource`], [`Resources`] | a configuration object as written, with its [`Origin`]; all of them | custom resources |
//! | [`Config`] | the checked configuration: what [`parse`] makes of resources | |
//! | [`Pool`] | addresses for Services | `IPAddressPool` |
//! | [`L2Advertisement`], [`BgpAdvertisement`] | which pools are announced, where, and with which attributes | the same kinds |
//! | [`Peer`], [`BfdProfile`], [`Community`] | BGP sessions, their BFD timers, named communities | `BGPPeer`, RFC 4271, 5880, 1997 |
//! | [`RouteDistribution`] | how the nodes reach the pods of other nodes | Calico's mesh, Flannel's host-gw |
//! | [`Calico`] | Calico's BGP resources, where they are in force | `crd.projectcalico.org` |
//! | [`Selector`] | a checked label selector | `LabelSelector` |
//! | [`Problem`] | what is wrong with which field of which object, and what to write instead | |
//! | [`InForce`] | the configuration in force and the candidate that may replace it | NETCONF, RFC 6241 |
//!
//! ```
//! use ferrolb_config::{Resources, legacy};
//!
//! let values = serde_json::json!({"configInline": {"address-pools": [
//!     {"name": "default", "protocol": "layer2", "addresses": ["10.10.52.0/24"]},
//! ]}});
//! let mut resources = Resources::default();
//! resources.extend(legacy::from_values(&values, "values.yaml").unwrap());
//! let parsed = ferrolb_config::parse(&resources);
//! assert!(parsed.problems.is_empty());
//! assert_eq!(parsed.config.pools.keys().collect::<Vec<_>>(), ["default"]);
//! ```

mod address_pool;
pub mod addresses;
mod bgp;
pub mod calico;
mod change;
mod copy_on_write;
pub mod duration;
mod in_force;
mod kinds;
mod l2;
pub mod legacy;
mod partition;
mod pools;
mod problem;
mod read;
pub mod recorded;
mod resource;
mod resources;
mod return_path;
mod route_distribution;
mod route_distribution_spec;
mod routing;
mod secret_references;
mod secret_string;
mod selection;
mod selector_parser;
mod selectors;
mod unmatched;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use address_pool::{covers, is_older_form, legacy_beside_resources};
pub use addresses::AddressRange;
pub use bgp::{
    Administrator, AdvertisementOptions, Bfd, BfdProfile, BgpAdvertisement, Community, CommunityError, Conflict,
    ExtendedCommunity, ExtendedCommunityError, OriginAttributes, Password, Peer, PeerEndpoint, PeerOptions, PeerSet,
    RemoteAsn, Timers, UncarriedFamily,
};
use calico::Calico;
pub use change::{check_deletion, new_problems};
pub use copy_on_write::CopyOnWrite;
pub use in_force::InForce;
pub use kinds::{CONFIG_MAP, Kind, KindInfo, KindOrigin, OPERATOR_KIND, Scope, resembles};
pub use l2::{Interfaces, L2Advertisement, Preference};
pub use legacy::ConfigMapData;
pub use partition::PartitionPolicy;
pub use pools::{Pool, ServiceAllocation};
pub use problem::{Class, ObjectRef, Problem, overlooked};
pub use read::{UnknownFields, from_value, is_configuration, not_understood, read, secret_texts, size_in_values};
pub use resource::{Origin, Resource};
pub use resources::{CalicoSecrets, Resources, SecretInfo};
pub use return_path::ReturnPathSpec;
pub use route_distribution::RouteDistribution;
pub use route_distribution_spec::{PodNetworkSpec, RouteMode};
pub use secret_string::SecretString;
pub use selectors::{Labels, Selector, any_matches, any_or_none};
pub use unmatched::unmatched_nodes;

/// The checked configuration of controller and speakers.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Config {
    /// Pools by name.
    pub pools: BTreeMap<String, Pool>,
    /// L2 advertisements in order of name.
    pub l2_advertisements: Vec<L2Advertisement>,
    /// BGP advertisements in order of name.
    pub bgp_advertisements: Vec<BgpAdvertisement>,
    /// BGP peers by name. Plans share them.
    pub peers: BTreeMap<String, Arc<Peer>>,
    /// BFD profiles by name; each peer has a copy of its profile.
    pub bfd_profiles: BTreeMap<String, BfdProfile>,
    /// BGP communities by the names that `Community` objects give them; advertisements have them resolved.
    pub communities: BTreeMap<String, Community>,
    /// Distribution of pod routes; `None`: another program installs them.
    pub route_distribution: Option<RouteDistribution>,
    /// Whether the values say `routeDistribution.enabled: false`. Only that removes the routes to pods; values that are missing do not.
    pub routes_disabled: bool,
    /// Whether a BGP advertisement is [kept](Self::keep_complete) as it was before its Community went missing.
    pub keeps_advertisement: bool,
    /// The gateways of replies; `None`: no values mention them.
    pub return_path: Option<Resource<ReturnPathSpec>>,
    /// Calico's resources, where they are in force.
    pub calico: Option<Arc<Calico>>,
}

impl Config {
    /// The family of a pool that none of the BGP sessions of its advertisements carries.
    pub fn uncarried_family<'a>(&'a self, pool: &'a Pool) -> Option<UncarriedFamily<'a>> {
        bgp::uncarried_family(pool, &self.bgp_advertisements, &self.peers)
    }

    /// The names of the pools that no advertisement selects, and that are not left to another program.
    pub fn unadvertised_pools(&self) -> BTreeSet<&str> {
        // Calico's BGPConfiguration advertises addresses by itself.
        if self.calico.is_some() {
            return BTreeSet::new();
        }

        let own = self.pools.values().filter(|pool| !pool.labels.contains_key(ferrolb_api::labels::ANNOUNCED_BY));
        let mut names: BTreeSet<&str> = own.map(|pool| pool.name.as_str()).collect();
        let over_l2 = self.l2_advertisements.iter().flat_map(|advertisement| &advertisement.pools);
        let over_bgp = self.bgp_advertisements.iter().flat_map(|advertisement| &advertisement.pools);
        for name in over_l2.chain(over_bgp) {
            names.remove(name.as_str());
        }
        names
    }

    /// The pool that holds all of `addresses`, which is how an assignment is traced back to its pool.
    pub fn pool_of(&self, addresses: &[std::net::IpAddr]) -> Option<&Pool> {
        self.pools.values().find(|pool| !addresses.is_empty() && addresses.iter().all(|ip| pool.contains(*ip)))
    }

    /// The problems of the gateways of the return path that are in none of the nodes' subnets.
    pub fn unused_gateways<'a>(&self, subnets: impl Iterator<Item = &'a ipnet::IpNet>) -> Vec<Problem> {
        let Some(Resource { origin, spec, .. }) = &self.return_path else { return Vec::new() };
        let mut unused: Vec<_> = spec.gateways.iter().filter(|(_, interface)| interface.is_none()).collect();
        for subnet in subnets {
            unused.retain(|(address, _)| !subnet.contains(address));
        }

        let message = "is in no subnet of any node, so no reply is routed through it; correct it, or check that an interface in its subnet has an address and a carrier";
        let problem = |address| Problem::new(origin.object.clone(), "returnPath.gateways", address, message);
        unused.into_iter().map(|(address, _)| problem(address.to_string()).without_effect()).collect()
    }
}

/// Result of [`parse`]: a configuration of all valid objects, and the problems of the others.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ParseResult {
    /// The configuration, to be used as far as `problems` allow: see [`ParseResult::unless`].
    pub config: Config,
    /// Problems in order of object and field.
    pub problems: Vec<Problem>,
}

impl ParseResult {
    /// The configuration, unless there is a problem that `forbids` it: see [`Problem::forbids_allocation`] and
    /// [`Problem::forbids_announcement`].
    ///
    /// # Errors
    /// The problems that forbid it.
    pub fn unless(&self, forbids: impl Fn(&Problem) -> bool) -> Result<&Config, Vec<Problem>> {
        let forbidding: Vec<Problem> = self.problems.iter().filter(|problem| forbids(problem)).cloned().collect();
        if forbidding.is_empty() { Ok(&self.config) } else { Err(forbidding) }
    }

    /// The configuration, unless anything is invalid or missing: for checks before objects are applied.
    ///
    /// # Errors
    /// All problems but those of [`Class::WithoutEffect`].
    pub fn strict(&self) -> Result<&Config, Vec<Problem>> {
        self.unless(|problem| problem.class != Class::WithoutEffect)
    }
}

/// Checks all resources together.
pub fn parse(resources: &Resources) -> ParseResult {
    let mut resources = Cow::Borrowed(resources);
    let mut problems = Vec::new();
    for object in address_pool::replaced(&resources) {
        resources.to_mut().remove(&object);
        let message = "has no effect: newer resources have its addresses; delete it";
        problems.push(Problem::new(object, "", "", message).without_effect());
    }
    let resources = &*resources.numbered();
    problems.extend_from_slice(&resources.problems);
    let pools = pools::parse(&resources.pools, &mut problems);
    // All further problems affect only speakers: addresses can still be assigned.
    let mut found = Vec::new();
    let l2_advertisements = l2::parse(&resources.l2_advertisements, &pools, &resources.pools, &mut found);
    let bfd_profiles = bgp::parse_bfd_profiles(&resources.bfd_profiles, &mut found);
    let aliases = bgp::parse_communities(&resources.communities, &mut found);
    let references = bgp::References {
        bfd_profiles: &bfd_profiles,
        bfd_names: &names(&resources.bfd_profiles),
        secrets: &resources.secrets,
    };
    let mut peers = bgp::parse_peers(&resources.bgp_peers, references, &mut found);
    let peer_names = names(&resources.bgp_peers);
    bgp::apply_to_peers(&resources.bgp_peer_options, &peer_names, &mut peers, &mut found);
    let advertisements = &resources.bgp_advertisements;
    let context = bgp::Context { pools: &pools, all_pools: &resources.pools, peers: &peer_names, aliases: &aliases };
    let mut bgp_advertisements = bgp::parse_advertisements(advertisements, context, &mut found);
    let options = &resources.bgp_advertisement_options;
    bgp::apply_to_advertisements(options, &names(advertisements), &mut bgp_advertisements, &mut found);
    bgp::check_conflicts(&bgp_advertisements, advertisements, options, &pools, &resources.nodes, &mut found);
    bgp::check_echo_mode(&peers, &resources.bgp_peers, &bgp_advertisements, &pools, &mut found);
    bgp::check_duplicate_peers(&peers, &resources.bgp_peers, &resources.nodes, &mut found);
    let route_distribution = route_distribution::parse(resources, &mut found);
    let return_path = resource::unique(&resources.return_path, &mut found).first().copied().cloned();
    let calico = calico::parse(resources, &peers, &mut found).map(Arc::new);
    problems.extend(found.into_iter().map(Problem::announcement));
    problems.sort_by(|a, b| (&a.object, &a.field, &a.message).cmp(&(&b.object, &b.field, &b.message)));
    problems.dedup();
    let communities = aliases.into_map();
    let config = Config {
        pools,
        l2_advertisements,
        bgp_advertisements,
        peers,
        bfd_profiles,
        communities,
        keeps_advertisement: false,
        routes_disabled: resources.routes_disabled && route_distribution.is_none(),
        route_distribution,
        return_path,
        calico,
    };
    ParseResult { config, problems }
}

fn names<S>(resources: &[Resource<S>]) -> BTreeSet<&str> {
    resources.iter().map(|resource| resource.name.as_str()).collect()
}
