//! Annotations on Services that users set and that ferrolb sets, with their deprecated `metallb.universe.tf` names.

use crate::SmallMap;

/// Pool that the Service requests its addresses from.
pub const ADDRESS_POOL: &str = "metallb.io/address-pool";
/// Addresses that the Service requests: one, or two of different families, separated by a comma.
pub const LOAD_BALANCER_IPS: &str = "metallb.io/loadBalancerIPs";
/// Sharing key: Services with the same one may share an address.
pub const ALLOW_SHARED_IP: &str = "metallb.io/allow-shared-ip";
/// Written by the controller: the pool that the addresses came from.
pub const ALLOCATED_FROM_POOL: &str = "metallb.io/ip-allocated-from-pool";

/// Prefix of the deprecated annotations, which still apply where the new one is absent.
pub const LEGACY_PREFIX: &str = "metallb.universe.tf/";

const PREFIX: &str = "metallb.io/";

/// Names of load balancers that read these annotations, including common misspellings.
const PRODUCTS: [&str; 4] = ["metallb", "metalb", "metal-lb", "ferrolb"];

/// All annotations that exist. The last one is the controller's.
const ALL: [&str; 4] = [ADDRESS_POOL, LOAD_BALANCER_IPS, ALLOW_SHARED_IP, ALLOCATED_FROM_POOL];

/// Whether an annotation has the prefix of a load balancer such as ferrolb or MetalLB. The annotation itself may be unknown.
pub fn is_for_load_balancer(key: &str) -> bool {
    let prefix = key.split_once('/').map_or(key, |(prefix, _)| prefix);
    let is_name = |label: &str| PRODUCTS.iter().any(|name| label.eq_ignore_ascii_case(name));
    prefix.split('.').any(is_name)
}

/// The value of annotation `key` (one of this module's), read from its legacy name where the new one is absent.
/// A new one that is present but empty wins over the legacy one.
pub fn get<'a>(annotations: &'a SmallMap, key: &str) -> Option<&'a str> {
    let legacy = key.strip_prefix(PREFIX).map(|name| format!("{LEGACY_PREFIX}{name}"));
    annotations.get(key).or_else(|| annotations.get(legacy.as_deref()?))
}

/// The present name of an annotation with the legacy prefix.
fn renamed(key: &str) -> Option<&'static str> {
    let name = key.strip_prefix(LEGACY_PREFIX)?;
    ALL.into_iter().find(|known| known.strip_prefix(PREFIX) == Some(name))
}

/// The legacy annotations that are present, in order of name.
pub fn deprecated(annotations: &SmallMap) -> impl Iterator<Item = &str> {
    annotations.keys().filter(|key| renamed(key).is_some())
}

/// The unknown annotations with a load balancer's prefix, in order of name.
pub fn unknown(annotations: &SmallMap) -> impl Iterator<Item = &str> {
    let exists = |key: &str| ALL.contains(&key) || renamed(key).is_some();
    annotations.keys().filter(move |key| is_for_load_balancer(key) && !exists(key))
}

/// The labels that are meant to be annotations, in order of name.
pub fn among_labels(labels: &SmallMap) -> impl Iterator<Item = &str> {
    labels.keys().filter(|key| ALL.contains(key) || renamed(key).is_some())
}

/// Suggestions for an unknown annotation: the one that it resembles, else all that users can set.
pub fn meant(key: &str) -> &'static [&'static str] {
    let name = key.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    let ends = |words: &[&str]| words.iter().any(|word| name.ends_with(word));
    if name.contains("shar") {
        &[ALLOW_SHARED_IP]
    } else if name.contains("pool") {
        &[ADDRESS_POOL]
    } else if ends(&["ip", "ips", "address", "addresses"]) {
        &[LOAD_BALANCER_IPS]
    } else {
        &[ADDRESS_POOL, LOAD_BALANCER_IPS, ALLOW_SHARED_IP]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn annotations(pairs: &[(&str, &str)]) -> SmallMap {
        pairs.iter().copied().collect()
    }

    #[test]
    fn the_legacy_name_counts_only_where_the_new_one_is_absent() {
        let old = ("metallb.universe.tf/address-pool", "old");
        assert_eq!(get(&annotations(&[old]), ADDRESS_POOL), Some("old"));
        assert_eq!(get(&annotations(&[old, (ADDRESS_POOL, "new")]), ADDRESS_POOL), Some("new"));
        assert_eq!(get(&annotations(&[old, (ADDRESS_POOL, "")]), ADDRESS_POOL), Some(""));
        assert_eq!(get(&annotations(&[]), ADDRESS_POOL), None);
    }

    #[test]
    fn deprecated_annotations_are_listed() {
        let both = annotations(&[("metallb.universe.tf/allow-shared-ip", "x"), (ALLOW_SHARED_IP, "x")]);
        assert_eq!(deprecated(&both).collect::<Vec<_>>(), ["metallb.universe.tf/allow-shared-ip"]);
    }

    #[test]
    fn unknown_annotations_are_distinguished_from_known_and_foreign_ones() {
        for (key, right) in [
            ("metallb.io/pool-name", ADDRESS_POOL),
            ("metallb.io/Address-Pool", ADDRESS_POOL),
            ("metalb.io/address-pool", ADDRESS_POOL),
            ("ferrolb.io/address-pool", ADDRESS_POOL),
            ("metallb.universe.tf/allow-shared", ALLOW_SHARED_IP),
            ("metallb.io/sharing-key", ALLOW_SHARED_IP),
            ("metallb.io/loadBalancerIP", LOAD_BALANCER_IPS),
            ("metallb.io/loadbalancerips", LOAD_BALANCER_IPS),
            ("metallb.universe.tf/ip-address", LOAD_BALANCER_IPS),
        ] {
            assert_eq!(unknown(&annotations(&[(key, "x")])).collect::<Vec<_>>(), [key]);
            assert_eq!(meant(key), [right], "{key}");
        }
        assert_eq!(meant("metallb.io/description").len(), 3);
        for key in [
            ADDRESS_POOL,
            ALLOCATED_FROM_POOL,
            "metallb.universe.tf/ip-allocated-from-pool",
            "kube-vip.io/loadbalancerIPs",
            "metal3.io/address-pool",
            "metalblog.example/address-pool",
            "address-pool",
        ] {
            assert_eq!(unknown(&annotations(&[(key, "x")])).count(), 0, "{key}");
        }
    }
}
