//! Reasons why an address cannot be given to a Service.

use std::fmt;

use ferrolb_api::annotations::ALLOW_SHARED_IP;
use ferrolb_source::ObjectKey;
use ipnet::IpNet;

/// Reason why two Services may not share an address. It has no value of either Service: the other one may be another tenant's,
/// whose sharing key is all that guards its address.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum SharingConflict {
    /// The annotation `allow-shared-ip` is missing on one Service or on both.
    NoKey {
        /// Whether the requesting Service has the annotation.
        here: bool,
        /// Whether the Service that holds the address has the annotation.
        there: bool,
    },
    /// The annotations differ.
    OtherKey,
    /// Only one of the two has `externalTrafficPolicy: Local`.
    OtherPolicy {
        /// Whether that is the requesting Service.
        is_local_here: bool,
    },
    /// Both have `externalTrafficPolicy: Local`, and different selectors.
    OtherSelector,
}

impl fmt::Display for SharingConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoKey { here: true, .. } => write!(f, "it has no annotation {ALLOW_SHARED_IP}"),
            Self::NoKey { there: true, .. } => write!(f, "this Service has no annotation {ALLOW_SHARED_IP}"),
            Self::NoKey { .. } => write!(f, "Services that share an address must have the same {ALLOW_SHARED_IP}"),
            Self::OtherKey => write!(f, "the two Services have different values of {ALLOW_SHARED_IP}"),
            Self::OtherPolicy { is_local_here } => {
                let (local, other) = if *is_local_here { ("this", "that") } else { ("that", "this") };
                write!(f, "{local} Service has externalTrafficPolicy Local and {other} Service does not; use the same policy for both")
            }
            Self::OtherSelector => f.write_str(
                "with externalTrafficPolicy Local both need the same selector; use the same selector, or externalTrafficPolicy Cluster",
            ),
        }
    }
}

/// Reason why an address would not work as the address of a Service.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Unusable {
    /// The address of a Node. Announcing it from another node would cut that Node off the network.
    NodeAddress(String),
    /// The address of the only Node. A Service may request it, because no other node can take it over.
    OnlyNodeAddress(String),
    /// The address of the API server, as a Node reports it.
    ControlPlane(String),
    /// The default gateway of a Node.
    Gateway(String),
    /// The network address of an IPv4 subnet, which hosts treat as a broadcast address (RFC 1122 section 3.3.6).
    NetworkAddress(IpNet),
    /// The broadcast address of an IPv4 subnet (RFC 919).
    BroadcastAddress(IpNet),
    /// The Subnet-Router anycast address of an IPv6 subnet, for which each router answers (RFC 4291 section 2.6.1).
    SubnetRouterAnycast(IpNet),
    /// The address of a Service that has vanished from a directory, and may return. Another Service may request it.
    Vanished(ObjectKey),
}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeAddress(node) => write!(f, "the address of Node {node}"),
            Self::OnlyNodeAddress(node) => {
                write!(f, "the address of Node {node}, which a Service must request explicitly")
            }
            Self::ControlPlane(node) => write!(f, "the address of the API server, according to Node {node}"),
            Self::Gateway(node) => write!(f, "the default gateway of Node {node}"),
            Self::NetworkAddress(net) => write!(f, "the network address of {net}"),
            Self::BroadcastAddress(net) => write!(f, "the broadcast address of {net}"),
            Self::SubnetRouterAnycast(net) => write!(f, "the Subnet-Router anycast address of {net}"),
            Self::Vanished(key) => write!(
                f,
                "kept for an hour for the missing Service {key} (to free it, delete status/services/{key}.yaml)"
            ),
        }
    }
}
