//! MetalLB's pools from before `IPAddressPool`, which include their own advertisements: objects of kind `AddressPool`, and
//! `address-pools` of the legacy configuration.

use std::collections::BTreeSet;

use ferrolb_api::v1beta1::{AddressPoolSpec, BGPAdvertisementSpec, IPAddressPoolSpec, L2AdvertisementSpec};

use crate::addresses::AddressRange;
use crate::kinds::{CONFIG_MAP, Kind};
use crate::problem::{ObjectRef, Problem};
use crate::resource::Resource;
use crate::resources::{Resources, generated_name};
use crate::selection::selects;
use crate::selectors::Labels;

/// Whether an object has a form that MetalLB used before `IPAddressPool` and no longer reads. The chart's ConfigMap does not count as one.
pub fn is_older_form(object: &ObjectRef) -> bool {
    let kind = object.known_kind();
    kind == Some(Kind::AddressPool) || (kind == Some(Kind::ConfigMap) && &*object.name != CONFIG_MAP)
}

/// Objects of older forms that newer resources have replaced completely. A leftover object must not conflict with its
/// replacement, and a partly replaced object must stay in force.
pub(crate) fn replaced(resources: &Resources) -> Vec<ObjectRef> {
    let objects = resources.pools.iter().map(|pool| &pool.origin.object);
    let older: BTreeSet<&ObjectRef> = objects.filter(|object| is_older_form(object)).collect();
    older.into_iter().filter(|object| is_replaced(resources, object)).cloned().collect()
}

/// The ConfigMaps and `AddressPool` objects whose legacy configuration is in force beside the resources of another object.
pub fn legacy_beside_resources(resources: &Resources) -> BTreeSet<&ObjectRef> {
    let origins = resources.pools.iter().map(|it| &it.origin);
    let origins = origins.chain(resources.l2_advertisements.iter().map(|it| &it.origin));
    let origins = origins.chain(resources.bgp_advertisements.iter().map(|it| &it.origin));
    let origins = origins.chain(resources.bgp_peers.iter().map(|it| &it.origin));

    let mut legacy = BTreeSet::new();
    let mut current = BTreeSet::new();
    for origin in origins {
        if !origin.is_legacy() {
            current.insert(&origin.object);
        } else if matches!(origin.object.known_kind(), Some(Kind::ConfigMap | Kind::AddressPool)) {
            legacy.insert(&origin.object);
        }
    }
    legacy.retain(|object| {
        current.iter().any(|other| other != object) && !(is_older_form(object) && is_replaced(resources, object))
    });
    legacy
}

/// Whether the newer pools of `resources` have every address of the pools of `older`.
pub fn covers(resources: &Resources, older: &Resources) -> bool {
    replacing(resources, older.pools.iter()).is_some()
}

/// Names and labels of the newer pools that have the addresses of the `older` pools; `None`: they lack an address.
fn replacing<'a>(
    resources: &'a Resources,
    mut older: impl Iterator<Item = &'a Resource<IPAddressPoolSpec>>,
) -> Option<BTreeSet<(&'a str, &'a Labels)>> {
    let mut replacing = BTreeSet::new();
    let mut is_covered = |text: &String| {
        // An invalid range is refused later, and does not count as replaced.
        let Ok(range) = AddressRange::parse(text) else { return false };
        let mut common: u128 = 0;
        for pool in newer(&resources.pools) {
            let ranges = pool.spec.addresses.iter().filter_map(|text| AddressRange::parse(text).ok());
            let size = ranges
                .filter_map(|newer| range.intersection(&newer))
                .map(|common| common.size())
                .fold(0, u128::saturating_add);
            if size > 0 {
                replacing.insert((&*pool.name, &pool.labels));
            }
            common = common.saturating_add(size);
        }
        common >= range.size()
    };
    let covered = older.all(|pool| !pool.spec.addresses.is_empty() && pool.spec.addresses.iter().all(&mut is_covered));
    covered.then_some(replacing)
}

fn is_replaced(resources: &Resources, object: &ObjectRef) -> bool {
    let Some(replacing) = replacing(resources, of(&resources.pools, object)) else { return false };
    let all = |is_advertised: &dyn Fn(&str, &Labels) -> bool| {
        replacing.iter().all(|(pool, labels)| is_advertised(pool, labels))
    };
    let by_l2 = |pool: &str, labels: &Labels| {
        newer(&resources.l2_advertisements).any(|Resource { origin, spec, .. }| {
            selects(origin, spec.ip_address_pools.as_deref(), spec.ip_address_pool_selectors.as_ref(), (pool, labels))
        })
    };
    let by_bgp = |pool: &str, labels: &Labels| {
        newer(&resources.bgp_advertisements).any(|Resource { origin, spec, .. }| {
            selects(origin, spec.ip_address_pools.as_deref(), spec.ip_address_pool_selectors.as_ref(), (pool, labels))
        })
    };
    (of(&resources.l2_advertisements, object).next().is_none() || all(&by_l2))
        && (of(&resources.bgp_advertisements, object).next().is_none() || all(&by_bgp))
        && of(&resources.bgp_peers, object)
            .all(|old| newer(&resources.bgp_peers).any(|new| new.spec.peer_address == old.spec.peer_address))
        && of(&resources.bfd_profiles, object).all(|old| newer(&resources.bfd_profiles).any(|new| new.name == old.name))
        && of(&resources.communities, object).flat_map(|old| old.spec.communities.iter().flatten()).all(|old| {
            newer(&resources.communities)
                .flat_map(|new| new.spec.communities.iter().flatten())
                .any(|new| new.name == old.name)
        })
}

/// The resources that were read from `object`.
fn of<'a, S>(list: &'a [Resource<S>], object: &'a ObjectRef) -> impl Iterator<Item = &'a Resource<S>> {
    list.iter().filter(move |resource| resource.origin.object == *object)
}

/// The resources that were not read from objects of an older form.
fn newer<S>(list: &[Resource<S>]) -> impl Iterator<Item = &Resource<S>> {
    list.iter().filter(|resource| !is_older_form(&resource.origin.object))
}

/// Adds the pool, and the advertisements that its `protocol` asks for, to the resources.
pub(crate) fn add(pool: Resource<AddressPoolSpec>, resources: &mut Resources, problems: &mut Vec<Problem>) {
    let Resource { origin, name, labels, spec } = pool;
    let AddressPoolSpec { protocol, addresses, auto_assign, avoid_buggy_ips, bgp_advertisements } = spec;
    let ip_address_pools = Some(vec![name.clone()]);
    match protocol.as_str() {
        "layer2" => {
            if !bgp_advertisements.is_empty() {
                let message = "applies only to protocol bgp; remove it from this layer2 pool";
                problems.push(origin.problem("bgpAdvertisements", "", message).announcement());
            }
            let spec = L2AdvertisementSpec { ip_address_pools, ..Default::default() };
            let name = generated_name(Kind::L2Advertisement, 1);
            let advertisement = Resource { origin: origin.implied(""), name, labels: Labels::new(), spec };
            resources.l2_advertisements.push(advertisement);
        }
        "bgp" => {
            let every = BGPAdvertisementSpec { ip_address_pools, ..Default::default() };
            let mut add = |place: &str, spec| {
                let (origin, name) = (origin.implied(place), generated_name(Kind::BgpAdvertisement, 1));
                resources.bgp_advertisements.push(Resource { origin, name, labels: Labels::new(), spec });
            };
            // Without `bgpAdvertisements` host routes go to every peer.
            if bgp_advertisements.is_empty() {
                add("", every.clone());
            }
            for (index, legacy) in bgp_advertisements.into_iter().enumerate() {
                let spec = BGPAdvertisementSpec {
                    aggregation_length: legacy.aggregation_length.unwrap_or(every.aggregation_length),
                    aggregation_length_v6: legacy.aggregation_length_v6.unwrap_or(every.aggregation_length_v6),
                    local_pref: legacy.local_pref,
                    communities: Some(legacy.communities).filter(|communities| !communities.is_empty()),
                    ..every.clone()
                };
                add(&format!("bgpAdvertisements[{index}]"), spec);
            }
        }
        other => problems.push(origin.problem("protocol", other, "must be layer2 or bgp")),
    }
    let auto_assign = auto_assign.unwrap_or(true);
    let spec = IPAddressPoolSpec { addresses, auto_assign, avoid_buggy_ips, service_allocation: None };
    resources.pools.push(Resource { origin, name, labels, spec });
}
