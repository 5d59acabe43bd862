//! `BGPPeerOptions`: session settings that `BGPPeer` has no field for.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Additional session settings for the named `BGPPeer`s.
#[derive(CustomResource, JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[kube(
    group = "ferrolb.io",
    version = "v1alpha1",
    kind = "BGPPeerOptions",
    doc = "Additional session settings for the named `BGPPeer`s.",
    plural = "bgppeeroptions",
    singular = "bgppeeroptions",
    namespaced,
    derive = "PartialEq",
    printcolumn(name = "Peers", type_ = "string", json_path = ".spec.peers"),
    printcolumn(name = "Connection Mode", type_ = "string", json_path = ".spec.connectionMode"),
    printcolumn(name = "Role", type_ = "string", json_path = ".spec.role"),
    printcolumn(name = "Drain", type_ = "boolean", json_path = ".spec.drain"),
    printcolumn(name = "Disabled", type_ = "boolean", json_path = ".spec.disabled")
)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of the resource")]
pub struct BGPPeerOptionsSpec {
    /// Names of the `BGPPeer`s that these options apply to. A name may appear in only one options object.
    #[schemars(length(min = 1))]
    pub peers: Vec<String>,
    /// The side that opens the TCP connection; absent: the speaker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection_mode: Option<ConnectionMode>,
    /// GTSM (RFC 5082): maximum number of hops that the router's packets may have travelled, 1 to 254; 1 is a directly connected
    /// router. The router has to send with TTL 255 (`ttl-security` on most routers). Replaces `ebgpMultiHop`.
    #[schemars(range(min = 1, max = 254))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_security_hops: Option<u8>,
    /// BGP role of the nodes towards the router (RFC 9234); absent: no role is advertised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<BGPRole>,
    /// Whether to reject a router that advertises no role (strict mode).
    #[serde(default)]
    pub strict_role: bool,
    /// Maximum number of prefixes of an address family that the router may advertise. Above it the session ends (Cease, subcode
    /// 1) and is tried again after 5 minutes.
    #[schemars(range(min = 1))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maximum_prefixes: Option<u32>,
    /// Networks within which the nodes install routes received from the router, such as `10.0.0.0/8`; `0.0.0.0/0` and `::/0`
    /// allow all. Absent: none are installed. For `routeDistribution`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_prefixes: Vec<String>,
    /// Number of times that the nodes' own AS number may occur in the AS path of an installed route (`allowas-in` on other
    /// routers), for racks that share an AS number. For `allowedPrefixes`.
    #[serde(default, rename = "allowedLocalASNumbers", skip_serializing_if = "is_zero")]
    pub allowed_local_as_numbers: u8,
    /// Whether the router receives the networks of pods, with `routeDistribution`; absent: only while some Node lies behind a router,
    /// or with Calico's resources. With `false` it receives only the routes to Services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_pod_networks: Option<bool>,
    /// Communities and prepends of the networks of pods, with `routeDistribution`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_network_attributes: Option<BGPRouteAttributes>,
    /// Whether the router receives a host route to the Node's InternalIP, for an address on `lo`. Learned routes and masqueraded
    /// connections then have that source, and the session has graceful restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub advertise_node_address: bool,
    /// Communities and prepends of that route. For `advertiseNodeAddress`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_address_attributes: Option<BGPRouteAttributes>,
    /// Whether traffic is to avoid the router: it receives all routes with GRACEFUL_SHUTDOWN (RFC 8326), and its own routes are
    /// the last choice. The session stays up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drain: bool,
    /// Whether the nodes have no session with the router (`neighbor shutdown` on other routers).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    /// Restart time (RFC 4724): how long the router keeps the routes while a speaker restarts, `1s` to `4095s`; absent: `120s`.
    /// For peers with `enableGracefulRestart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub graceful_restart_time: Option<String>,
    /// Long-lived stale time (RFC 9494): how long after the restart time the router keeps the routes as a last resort, `1s` to
    /// `16777215s`. For peers with `enableGracefulRestart`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub long_lived_stale_time: Option<String>,
    /// Whether to send a path identifier with each route (ADD-PATH, RFC 7911), for route reflectors that ask for it.
    #[serde(default)]
    pub add_path: bool,
}

/// Path attributes by which routers classify a route.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BGPRouteAttributes {
    /// Standard communities such as `64512:100`, and large ones such as `large:64512:1:100`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub communities: Vec<String>,
    /// Number of times that the nodes' AS number is prepended to the AS_PATH, in addition to what eBGP adds, 1 to 10; absent: none.
    #[schemars(range(min = 1, max = 10))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_path_prepend: Option<u8>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u8) -> bool {
    *number == 0
}

/// The side that opens the TCP connection: `Active` (the speaker, the default), `Passive` (the router) or `Both`. For the last
/// two speakers listen on port 179, which needs `speaker.bgp.listen` of the chart.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConnectionMode {
    /// The speaker connects.
    #[default]
    Active,
    /// The router connects.
    Passive,
    /// Either side connects.
    Both,
}

/// BGP role of the nodes towards an eBGP peer (RFC 9234), usually `Customer`. The router has to have the matching role, or none.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum BGPRole {
    /// The nodes receive transit from the router.
    Customer,
    /// The nodes provide transit to the router.
    Provider,
    /// Lateral peer: both advertise their own routes and those of their customers.
    Peer,
    /// A route server.
    RouteServer,
    /// A client of a route server.
    RouteServerClient,
}
