//! `AddressPool`: addresses and how they are announced, in one object. `MetalLB` 0.12 and 0.13 had it; ferrolb reads it and
//! has no CRD of it.

use serde::{Deserialize, Serialize};

/// A pool with its advertisements, the predecessor of `IPAddressPool`. `v1alpha1` lacks `avoidBuggyIPs`.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AddressPoolSpec {
    /// `layer2` or `bgp`.
    pub protocol: String,
    /// CIDR prefixes or ranges.
    pub addresses: Vec<String>,
    /// Whether the pool is used for Services that request neither a pool nor an address; absent: yes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_assign: Option<bool>,
    /// Leave out IPv4 addresses that end in .0 or .255.
    #[serde(default, rename = "avoidBuggyIPs")]
    pub avoid_buggy_ips: bool,
    /// With protocol `bgp`: the routes of each address; none: its host route, to every peer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bgp_advertisements: Vec<LegacyBGPAdvertisement>,
}

/// A route of each address of an `AddressPool`.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LegacyBGPAdvertisement {
    /// Length of IPv4 prefixes; absent: 32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aggregation_length: Option<i32>,
    /// Length of IPv6 prefixes; absent: 128.
    #[serde(default, rename = "aggregationLengthV6", skip_serializing_if = "Option::is_none")]
    pub aggregation_length_v6: Option<i32>,
    /// `LOCAL_PREF`, for iBGP peers only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_pref: Option<u32>,
    /// Communities, as in a `BGPAdvertisement`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub communities: Vec<String>,
}
