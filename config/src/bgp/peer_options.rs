//! `BGPPeerOptions`: capabilities of a session that `BGPPeer` has no field for.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::{BGPPeerOptionsSpec, BGPRole, BGPRouteAttributes, ConnectionMode};
use ipnet::IpNet;

use super::communities::Community;
use crate::addresses::parse_net;
use crate::duration;
use crate::problem::Problem;
use crate::resource::Resource;

/// A checked `BGPPeerOptions`, as part of a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of the resource")]
pub struct PeerOptions {
    /// Side that opens the TCP connection.
    pub connection_mode: ConnectionMode,
    /// Highest number of hops of received packets, 1 to 254 (GTSM, RFC 5082); `None`: the TTL is not checked.
    pub ttl_security_hops: Option<u8>,
    /// BGP role of the nodes towards the peer (RFC 9234); only for eBGP.
    pub role: Option<BGPRole>,
    /// Whether a peer without a role is refused; only with `role`.
    pub strict_role: bool,
    /// Maximum number of received prefixes of an address family, at least 1.
    pub maximum_prefixes: Option<u32>,
    /// Networks within which routes received from the peer are installed.
    pub allowed_prefixes: Arc<[IpNet]>,
    /// Number of times that the nodes' AS number may occur in the AS_PATH of an installed route (`allowas-in`).
    pub allowed_local_asns: u8,
    /// Whether the peer receives the networks of pods; `None`: only where pods need that.
    pub advertise_pod_networks: Option<bool>,
    /// Attributes of the routes to those networks.
    pub pod_network_attributes: OriginAttributes,
    /// Whether the peer receives a host route to the node's InternalIP.
    pub advertise_node_address: bool,
    /// Attributes of that route.
    pub node_address_attributes: OriginAttributes,
    /// Whether traffic is to avoid the peer (RFC 8326).
    pub drain: bool,
    /// Whether there is to be no session.
    pub disabled: bool,
    /// Restart time of graceful restart (RFC 4724): 1 to 4,095 s.
    pub graceful_restart_time: Option<Duration>,
    /// Stale time of long-lived graceful restart (RFC 9494): 1 to 16,777,215 s.
    pub long_lived_stale_time: Option<Duration>,
    /// Whether routes have path identifiers (ADD-PATH, RFC 7911).
    pub add_path: bool,
    /// Whether the peer may advertise several paths to a prefix (RFC 7911). Only sessions of Calico's resources allow that.
    pub add_path_receive: bool,
}

/// The attributes of a route that a node originates without a `BGPAdvertisement`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OriginAttributes {
    /// Standard and large communities.
    pub communities: BTreeSet<Community>,
    /// Number of extra copies of the local AS number in AS_PATH, at most 10.
    pub as_path_prepend: u8,
}

impl PeerOptions {
    /// Whether the networks of pods are kept from the peer in any case.
    pub fn withholds_pod_networks(&self) -> bool {
        self.advertise_pod_networks == Some(false)
    }
}

/// Longest restart time: 12 bits of seconds (RFC 4724 section 3).
const LONGEST_RESTART: u64 = 4095;
/// Longest stale time: 24 bits of seconds (RFC 9494 section 3).
const LONGEST_STALE: u64 = 16_777_215;

/// Checks one `BGPPeerOptions` by itself.
pub(super) fn parse(resource: &Resource<BGPPeerOptionsSpec>, problems: &mut Vec<Problem>) -> PeerOptions {
    Reader { resource, problems }.options()
}

/// Reader of one `BGPPeerOptions`, with the problems found so far.
struct Reader<'a> {
    resource: &'a Resource<BGPPeerOptionsSpec>,
    problems: &'a mut Vec<Problem>,
}

// === impl Reader ===

impl Reader<'_> {
    fn invalid(&mut self, field: &str, value: &impl ToString, message: impl Into<String>) {
        self.problems.push(self.resource.origin.problem(field, value.to_string(), message));
    }

    fn options(&mut self) -> PeerOptions {
        let spec = &self.resource.spec;
        if let Some(hops @ (0 | u8::MAX)) = spec.ttl_security_hops {
            self.invalid("ttlSecurityHops", &hops, "must be between 1 (a router on the link) and 254");
        }
        if spec.strict_role && spec.role.is_none() {
            let message = "has no meaning while role is not set; set the nodes' role towards the router, such \
                           as role: Customer";
            self.invalid("strictRole", &true, message);
        }
        if spec.maximum_prefixes == Some(0) {
            let message = "must be at least 1; to receive no routes, configure the router to advertise none";
            self.invalid("maximumPrefixes", &0, message);
        }
        if spec.node_address_attributes.is_some() && !spec.advertise_node_address {
            let message = "has no effect without advertiseNodeAddress: true";
            self.problems.push(self.resource.origin.problem("nodeAddressAttributes", "", message).without_effect());
        }
        if spec.pod_network_attributes.is_some() && spec.advertise_pod_networks == Some(false) {
            let message = "has no effect with advertisePodNetworks: false";
            self.problems.push(self.resource.origin.problem("podNetworkAttributes", "", message).without_effect());
        }
        PeerOptions {
            connection_mode: spec.connection_mode.unwrap_or_default(),
            ttl_security_hops: spec.ttl_security_hops,
            role: spec.role,
            strict_role: spec.strict_role,
            maximum_prefixes: spec.maximum_prefixes,
            allowed_prefixes: self.prefixes(),
            allowed_local_asns: spec.allowed_local_as_numbers,
            advertise_pod_networks: spec.advertise_pod_networks,
            pod_network_attributes: self.attributes("podNetworkAttributes", spec.pod_network_attributes.as_ref()),
            advertise_node_address: spec.advertise_node_address,
            node_address_attributes: self.attributes("nodeAddressAttributes", spec.node_address_attributes.as_ref()),
            drain: spec.drain,
            disabled: spec.disabled,
            graceful_restart_time: self.seconds(
                "gracefulRestartTime",
                spec.graceful_restart_time.as_deref(),
                LONGEST_RESTART,
            ),
            long_lived_stale_time: self.seconds(
                "longLivedStaleTime",
                spec.long_lived_stale_time.as_deref(),
                LONGEST_STALE,
            ),
            add_path: spec.add_path,
            add_path_receive: false,
        }
    }

    fn attributes(&mut self, field: &str, spec: Option<&BGPRouteAttributes>) -> OriginAttributes {
        let mut attributes = OriginAttributes::default();
        let Some(spec) = spec else { return attributes };
        for (index, text) in spec.communities.iter().enumerate() {
            match Community::parse(text.trim()) {
                Ok(community) => drop(attributes.communities.insert(community)),
                Err(error) => self.invalid(&format!("{field}.communities[{index}]"), text, error.to_string()),
            }
        }
        match spec.as_path_prepend {
            Some(times @ 1..=10) => attributes.as_path_prepend = times,
            Some(times) => {
                self.invalid(&format!("{field}.asPathPrepend"), &times, "the local AS may be prepended 1 to 10 times");
            }
            None => {}
        }
        attributes
    }

    fn prefixes(&mut self) -> Arc<[IpNet]> {
        let mut prefixes = Vec::new();
        for text in &self.resource.spec.allowed_prefixes {
            match parse_net(text.trim()) {
                Some(prefix) => prefixes.push(prefix.trunc()),
                None => {
                    self.invalid("allowedPrefixes", text, "must be a prefix such as 10.0.0.0/8, or 0.0.0.0/0 for all");
                }
            }
        }
        prefixes.into()
    }

    fn seconds(&mut self, field: &str, text: Option<&str>, max: u64) -> Option<Duration> {
        let text = text.filter(|text| !text.is_empty())?;
        let message = match duration::parse(text) {
            Ok(time) if time.subsec_nanos() == 0 && (1..=max).contains(&time.as_secs()) => return Some(time),
            Ok(_) => format!("must be a number of whole seconds from 1s to {max}s"),
            Err(error) => error.to_string(),
        };
        self.invalid(field, &text, message);
        None
    }
}
