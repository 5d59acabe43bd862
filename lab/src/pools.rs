//! The configuration that ferrolb and MetalLB both get where they are compared.

use crate::layout::{NODES_ASN, router_asn};

/// The peer of [`routed_pool`].
pub(crate) const ROUTER: &str = "tor-1";

/// The pool `default`, which is announced in layer 2.
pub(crate) fn layer_2_pool(namespace: &str, addresses: &str) -> String {
    format!(
        "apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {{name: default, namespace: {namespace}}}
spec: {{addresses: [{addresses}]}}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {{name: default, namespace: {namespace}}}
spec: {{ipAddressPools: [default]}}
"
    )
}

/// The pool `routed`, which is announced by BGP. Beside the required fields, its peer has the manual's hold time.
pub(crate) fn routed_pool(namespace: &str, addresses: &str) -> String {
    let asn = router_asn(ROUTER);
    format!(
        "apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {{name: routed, namespace: {namespace}}}
spec: {{addresses: [{addresses}]}}
---
apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {{name: routed, namespace: {namespace}}}
spec: {{ipAddressPools: [routed]}}
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {{name: {ROUTER}, namespace: {namespace}}}
spec: {{myASN: {NODES_ASN}, peerASN: {asn}, peerAddress: 10.10.0.4, holdTime: 9s}}
"
    )
}
