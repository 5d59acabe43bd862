//! Annotations on Services that users set and that ferrolb sets, with their deprecated `metallb.universe.tf` names.

use crate::SmallMap;

/// Pool that the Service requests its addresses from.
pub const ADDRESS_POOL: &str = "metallb.io/address-pool";
/// Addresses that the Service requests: one, or two of different families, separated by a comma.
pub const LOAD_BALANCER_IPS: &str = "metallb.io/loadBalancerIPs";
/// Sharing key: Services with the same one may share an address.
pub const ALLOW_SHARED_IP: &str = "metallb.io/allow-shared-ip";
/// With the value `true`, the Service's UDP flows survive a move of its addresses, as TCP connections do.
pub const KEEP_UDP_FLOWS: &str = "ferrolb.io/keep-udp-flows";
/// Written by the controller: the pool that the addresses came from.
pub const ALLOCATED_FROM_POOL: &str = "metallb.io/ip-allocated-from-pool";
/// Written by the controller: the addresses that the Service had before, and may get back.
pub const PREVIOUS_IPS: &str = "ferrolb.io/previous-ips";
/// Written on an Event: the facts of its message, as JSON.
pub const EVENT_DETAILS: &str = "ferrolb.io/details";

/// Prefix of the deprecated annotations, which still apply where the new one is absent.
pub const LEGACY_PREFIX: &str = "metallb.universe.tf/";

const PREFIX: &str = "metallb.io/";

/// Names of load balancers that read these annotations, including common misspellings.
const PRODUCTS: [&str; 4] = ["metallb", "metalb", "metal-lb", "ferrolb"];

/// All annotations that exist. The last two are the controller's.
const ALL: [&str; 6] =
    [ADDRESS_POOL, LOAD_BALANCER_IPS, ALLOW_SHARED_IP, KEEP_UDP_FLOWS, ALLOCATED_FROM_POOL, PREVIOUS_IPS];

/// Annotations by which users request something from other load balancers, each with the one that does so here. Those that
/// the products write only to report, such as `kube-vip.io/vipHost` and `purelb.io/allocated-from`, request nothing.
const OF_OTHERS: [(&str, &[&str]); 15] = [
    // Cilium, pkg/annotation/k8s.go.
    ("lbipam.cilium.io/ips", &[LOAD_BALANCER_IPS]),
    ("io.cilium/lb-ipam-ips", &[LOAD_BALANCER_IPS]),
    ("lbipam.cilium.io/sharing-key", &[ALLOW_SHARED_IP]),
    ("io.cilium/lb-ipam-sharing-key", &[ALLOW_SHARED_IP]),
    ("lbipam.cilium.io/sharing-cross-namespace", &[ALLOW_SHARED_IP]),
    ("io.cilium/lb-ipam-sharing-cross-namespace", &[ALLOW_SHARED_IP]),
    // kube-vip, pkg/kubevip/annotations.go.
    ("kube-vip.io/loadbalancerIPs", &[LOAD_BALANCER_IPS]),
    // PureLB, pkg/apis/purelb/v2/annotations.go.
    ("purelb.io/addresses", &[LOAD_BALANCER_IPS]),
    ("purelb.io/service-group", &[ADDRESS_POOL]),
    ("purelb.io/allow-shared-ip", &[ALLOW_SHARED_IP]),
    // Calico, the load balancer controller of kube-controllers.
    ("projectcalico.org/loadBalancerIPs", &[LOAD_BALANCER_IPS]),
    ("projectcalico.org/ipv4pools", &[ADDRESS_POOL]),
    ("projectcalico.org/ipv6pools", &[ADDRESS_POOL]),
    // Antrea.
    ("service.antrea.io/external-ip-pool", &[ADDRESS_POOL]),
    ("service.antrea.io/allow-shared-load-balancer-ip", &[ALLOW_SHARED_IP]),
];

/// The annotations that do here what `key` does in another load balancer; `None`: `key` is not known as one of those.
fn equivalent(key: &str) -> Option<&'static [&'static str]> {
    OF_OTHERS.iter().find(|(other, _)| other.eq_ignore_ascii_case(key)).map(|(_, own)| *own)
}

/// Whether an annotation requests something from another load balancer, such as Cilium, kube-vip or PureLB.
pub fn is_of_another_product(key: &str) -> bool {
    equivalent(key).is_some()
}

/// Whether an annotation has the prefix of ferrolb or MetalLB, or requests something from another load balancer. The
/// annotation itself may be unknown.
pub fn is_for_load_balancer(key: &str) -> bool {
    let prefix = key.split_once('/').map_or(key, |(prefix, _)| prefix);
    let is_name = |label: &str| PRODUCTS.iter().any(|name| label.eq_ignore_ascii_case(name));
    prefix.split('.').any(is_name) || is_of_another_product(key)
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

/// The annotations for a load balancer that have no effect, in order of name. One of another load balancer is left out if the
/// Service has its equivalent, too: manifests may be written for several.
pub fn unknown(annotations: &SmallMap) -> impl Iterator<Item = &str> {
    let exists = |key: &str| ALL.contains(&key) || renamed(key).is_some();
    let is_replaced = |key: &str| equivalent(key).into_iter().flatten().any(|own| get(annotations, own).is_some());
    annotations.keys().filter(move |key| is_for_load_balancer(key) && !exists(key) && !is_replaced(key))
}

/// The labels that are meant to be annotations, in order of name.
pub fn among_labels(labels: &SmallMap) -> impl Iterator<Item = &str> {
    labels.keys().filter(|key| ALL.contains(key) || renamed(key).is_some())
}

/// Suggestions for an unknown annotation: its equivalent, else the one that it resembles, else all that request an address.
pub fn meant(key: &str) -> &'static [&'static str] {
    if let Some(own) = equivalent(key) {
        return own;
    }

    let name = key.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    let ends = |words: &[&str]| words.iter().any(|word| name.ends_with(word));
    if name.contains("shar") {
        &[ALLOW_SHARED_IP]
    } else if name.contains("udp") {
        &[KEEP_UDP_FLOWS]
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
    fn an_annotation_of_another_load_balancer_is_not_reported_beside_its_equivalent() {
        let cilium = ("lbipam.cilium.io/ips", "192.0.2.1");
        for (own, reported) in [(LOAD_BALANCER_IPS, 0), ("metallb.universe.tf/loadBalancerIPs", 0), (ADDRESS_POOL, 1)] {
            assert_eq!(unknown(&annotations(&[cilium, (own, "x")])).count(), reported, "{own}");
        }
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
            ("lbipam.cilium.io/ips", LOAD_BALANCER_IPS),
            ("io.cilium/lb-ipam-sharing-key", ALLOW_SHARED_IP),
            ("kube-vip.io/loadbalancerIPs", LOAD_BALANCER_IPS),
            ("kube-vip.io/loadBalancerIPs", LOAD_BALANCER_IPS),
            ("purelb.io/service-group", ADDRESS_POOL),
        ] {
            assert_eq!(unknown(&annotations(&[(key, "x")])).collect::<Vec<_>>(), [key]);
            assert_eq!(meant(key), [right], "{key}");
        }
        assert_eq!(meant("metallb.io/description").len(), 3);
        for key in [
            ADDRESS_POOL,
            ALLOCATED_FROM_POOL,
            "metallb.universe.tf/ip-allocated-from-pool",
            "kube-vip.io/vipHost",
            "kube-vip.io/requestedIP",
            "purelb.io/allocated-from",
            "service.cilium.io/global",
            "metal3.io/address-pool",
            "metalblog.example/address-pool",
            "address-pool",
        ] {
            assert_eq!(unknown(&annotations(&[(key, "x")])).count(), 0, "{key}");
        }
    }
}
