//! BGP peers: the routers that speakers hold sessions with.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::ConnectionMode;
use ferrolb_api::v1beta2::{BGPPeerSpec, DynamicASN};
use thiserror::Error;

use super::bfd::BfdProfile;
use super::peer_options::PeerOptions;
use super::timers::{self, Timers};
use crate::addresses::parse_ip;
use crate::problem::{Class, ObjectRef, Problem};
use crate::resource::{Resource, unique};
use crate::resources::SecretInfo;
use crate::route_distribution_spec::DEFAULT_PORT;
use crate::secret_string::SecretString;
use crate::selector_parser;
use crate::selectors::{Labels, Selector, any_or_none};

/// A checked `BGPPeer`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// `metadata.name`.
    pub name: String,
    /// AS number of the nodes; never 0.
    pub my_asn: u32,
    /// AS number of the router.
    pub remote_asn: RemoteAsn,
    /// AS number that the nodes use towards this router instead of `my_asn`.
    pub local_asn: Option<u32>,
    /// Address or interface of the router.
    pub endpoint: PeerEndpoint,
    /// TCP port of the router: 1 to 16384, default 179.
    pub port: u16,
    /// Source address of the connection; `None`: the kernel chooses.
    pub source_address: Option<IpAddr>,
    /// Hold time and keepalive.
    pub timers: Timers,
    /// Connect retry time: 1 to 65535 s; `None`: the speaker's default.
    pub connect_retry: Option<Duration>,
    /// BGP identifier of the nodes; `None`: speakers choose.
    pub router_id: Option<Ipv4Addr>,
    /// Selectors of the nodes that have the session, of which any has to match; empty: all nodes.
    pub node_selectors: Vec<Selector>,
    /// Password of TCP MD5 signatures (RFC 2385).
    pub password: Password,
    /// BFD session that detects failures in addition to the hold timer.
    pub bfd: Bfd,
    /// Whether the router keeps our routes while the speaker restarts (RFC 4724).
    pub graceful_restart: bool,
    /// Whether the router may be more than one hop away although it is in another AS.
    pub ebgp_multi_hop: bool,
    /// The VRF that the session runs in; none: the default one.
    pub vrf: Option<String>,
    /// Whether the session carries routes of both families.
    pub dual_stack: bool,
    /// Capabilities from `BGPPeerOptions`.
    pub options: PeerOptions,
}

impl Peer {
    /// Longest time between two attempts to connect to another node. Its pods may be cut off until the session is back.
    pub const NODE_CONNECT_RETRY: Duration = Duration::from_secs(3);

    /// A peer that no `BGPPeer` of MetalLB names, with which routes to pods are exchanged. It is named by its address, as in
    /// `calicoctl node status`.
    pub fn for_pod_routes(address: IpAddr, port: u16, my_asn: u32, remote_asn: u32) -> Self {
        let name = if port == DEFAULT_PORT { address.to_string() } else { SocketAddr::new(address, port).to_string() };
        Self {
            name,
            my_asn,
            remote_asn: RemoteAsn::Fixed(remote_asn),
            local_asn: None,
            endpoint: PeerEndpoint::Address(address),
            port,
            source_address: None,
            timers: Timers::default(),
            connect_retry: None,
            router_id: None,
            node_selectors: Vec::new(),
            password: Password::None,
            bfd: Bfd::Off,
            // The kernel forwards while a speaker restarts.
            graceful_restart: true,
            ebgp_multi_hop: false,
            vrf: None,
            dual_stack: false,
            // Whichever side starts last connects at once.
            options: PeerOptions { connection_mode: ConnectionMode::Both, ..PeerOptions::default() },
        }
    }

    /// Whether a node with these labels has a session with this peer.
    pub fn covers_node(&self, labels: &Labels) -> bool {
        any_or_none(&self.node_selectors, labels)
    }

    /// Whether the router keeps routes while the speaker restarts. Without the one to its own address, a node would be cut off.
    pub const fn has_graceful_restart(&self) -> bool {
        self.graceful_restart || self.options.advertise_node_address
    }

    /// Whether the router may be several hops away.
    ///
    /// FRR takes the TTL from `remote-as`, and keeps it when `local-as` makes the session external. MetalLB 0.16.1 writes them in that
    /// order (`neighborsession.tmpl`), and refuses `ebgpMultiHop` for such a peer.
    pub fn is_multihop(&self) -> bool {
        self.ebgp_multi_hop || self.is_internal() || self.remote_asn == RemoteAsn::Fixed(self.my_asn)
    }

    /// Whether the session is iBGP: the router is in the AS that the nodes present to it.
    pub fn is_internal(&self) -> bool {
        match self.remote_asn {
            RemoteAsn::Internal => true,
            RemoteAsn::External => false,
            RemoteAsn::Fixed(asn) => asn == self.local_asn.unwrap_or(self.my_asn),
        }
    }

    /// Whether the session carries IPv4 routes: it runs over IPv4, is unnumbered, or is dual-stack.
    pub fn carries_ipv4(&self) -> bool {
        self.dual_stack || !matches!(self.endpoint, PeerEndpoint::Address(IpAddr::V6(_)))
    }

    /// Whether the session carries IPv6 routes: it runs over IPv6, is unnumbered, or is dual-stack.
    pub fn carries_ipv6(&self) -> bool {
        self.dual_stack || !matches!(self.endpoint, PeerEndpoint::Address(IpAddr::V4(_)))
    }

    /// Whether the session carries the family of an address.
    pub fn carries(&self, address: IpAddr) -> bool {
        if address.is_ipv4() { self.carries_ipv4() } else { self.carries_ipv6() }
    }

    /// Whether the peer's Secret and BFD profile exist. Until then there should be no session: it would lack the configured
    /// password or failure detection.
    pub fn is_complete(&self) -> bool {
        self.missing_object().is_none()
    }

    /// The kind and the name of an object that the peer waits for.
    pub fn missing_object(&self) -> Option<(&'static str, &str)> {
        match (&self.password, &self.bfd) {
            (Password::Missing(name), _) => Some(("Secret", name)),
            (_, Bfd::Missing(name)) => Some(("BFDProfile", name)),
            _ => None,
        }
    }
}

/// The AS of a router.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteAsn {
    /// Exactly this AS number; never 0.
    Fixed(u32),
    /// The same AS as the nodes: iBGP.
    Internal,
    /// Any AS other than that of the nodes: eBGP.
    External,
}

/// Address or interface of a router.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerEndpoint {
    /// The router at this address.
    Address(IpAddr),
    /// The router at the other end of this interface, by IPv6 link-local addresses (BGP unnumbered).
    Interface(String),
}

impl fmt::Display for PeerEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Interface(interface) => f.write_str(interface),
        }
    }
}

/// Password of TCP MD5 signatures.
#[derive(Clone, PartialEq, Eq)]
pub enum Password {
    /// No signatures.
    None,
    /// A password from the `BGPPeer` itself; never logged.
    Inline(String),
    /// A key of a Secret.
    Secret {
        /// The Secret's name.
        name: String,
        /// The key of the password.
        key: Cow<'static, str>,
        /// The password.
        text: SecretString,
    },
    /// The name of a Secret that is missing or unusable.
    Missing(String),
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("None"),
            Self::Inline(_) => f.write_str("Inline(..)"),
            Self::Secret { name, .. } => f.debug_tuple("Secret").field(name).finish(),
            Self::Missing(name) => f.debug_tuple("Missing").field(name).finish(),
        }
    }
}

/// BFD session of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bfd {
    /// No BFD.
    Off,
    /// A session with this profile.
    On(BfdProfile),
    /// A session with the profile of this name, which does not exist (yet).
    Missing(String),
}

/// The effect of a missing Secret or BFDProfile, which a running session hides.
const WITHOUT_SESSION: &str = "until then, a speaker that starts or restarts has no session with this peer";

/// Objects that peers refer to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct References<'a> {
    /// The valid profiles.
    pub(crate) bfd_profiles: &'a BTreeMap<String, BfdProfile>,
    /// The names of all profiles, invalid ones included.
    pub(crate) bfd_names: &'a BTreeSet<&'a str>,
    pub(crate) secrets: &'a BTreeMap<String, SecretInfo>,
}

/// Reason why a Secret gives no password.
#[derive(Debug, Error)]
pub(crate) enum SecretError {
    #[error(
        "there is no Secret {0:?} in the namespace of the configuration; create it with type {basic_auth:?} and the key \
         \"password\"",
        basic_auth = SecretInfo::BASIC_AUTH
    )]
    Missing(String),
    #[error(
        "secret type mismatch: Secret {0:?} is of type {1:?}, but type {basic_auth:?} is needed",
        basic_auth = SecretInfo::BASIC_AUTH
    )]
    Type(String, String),
    #[error("password not specified in the secret: Secret {0:?} has no key \"password\"")]
    NoPassword(String),
    #[error("Secret {0:?}: {1}")]
    TooLong(String, String),
    #[error("Secret {0:?}: the password has a zero byte, as UTF-16 without a byte order mark has; store it as UTF-8")]
    ZeroByte(String),
}

// === impl SecretError ===

impl SecretError {
    /// MetalLB's text for the Secret of a peer.
    fn error_summary(&self, ObjectRef { namespace, .. }: &ObjectRef, peer: &str) -> String {
        let why = match self {
            Self::Missing(_) => format!("secret ref not found for peer config {namespace:?}/{peer:?}"),
            Self::Type(name, _) => {
                format!(
                    "secret type mismatch on {namespace:?}/{name:?}, type {:?} is expected ",
                    SecretInfo::BASIC_AUTH
                )
            }
            Self::NoPassword(name) => format!("password not specified in the secret {namespace:?}/{name:?}"),
            Self::TooLong(..) | Self::ZeroByte(_) => self.to_string(),
        };
        format!("parsing peer {peer} {why}\nfailed to parse peer {peer} password secret")
    }
}

/// The password in a Secret. Secrets are not checked on admission and may be created or corrected later, so an error is not final.
pub(crate) fn secret_password(name: &str, secrets: &BTreeMap<String, SecretInfo>) -> Result<Password, SecretError> {
    let name = name.to_owned();
    match secrets.get(&name) {
        None => Err(SecretError::Missing(name)),
        Some(SecretInfo { secret_type, .. }) if secret_type != SecretInfo::BASIC_AUTH => {
            Err(SecretError::Type(name, secret_type.clone()))
        }
        Some(SecretInfo { has_password: false, .. }) => Err(SecretError::NoPassword(name)),
        Some(SecretInfo { password, .. }) if password.expose().contains('\0') => Err(SecretError::ZeroByte(name)),
        Some(SecretInfo { password, .. }) => match too_long(password.expose()) {
            Some(message) => Err(SecretError::TooLong(name, message)),
            None => Ok(Password::Secret { name, key: "password".into(), text: password.clone() }),
        },
    }
}

/// Checks every peer, and returns the valid ones.
pub(crate) fn parse(
    resources: &[Resource<BGPPeerSpec>],
    references: References<'_>,
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, Arc<Peer>> {
    let mut peers = BTreeMap::new();
    for resource in unique(resources, problems) {
        let mut reader = Reader { resource, problems: Vec::new() };
        let peer = reader.peer(references);
        let is_invalid = reader.problems.iter().any(|problem| problem.class == Class::Invalid);
        if let Some(peer) = peer.filter(|_| !is_invalid) {
            peers.insert(peer.name.clone(), Arc::new(peer));
        }
        problems.extend(reader.finish());
    }
    peers
}

/// Reader of one peer, with the problems found so far.
struct Reader<'a> {
    resource: &'a Resource<BGPPeerSpec>,
    problems: Vec<Problem>,
}

/// The text, unless it is empty, which is the same as absent.
fn non_empty(text: Option<&String>) -> Option<&str> {
    text.map(String::as_str).filter(|text| !text.is_empty())
}

// === impl Reader ===

impl Reader<'_> {
    fn invalid(&mut self, field: &str, value: &str, message: impl Into<String>) {
        self.problems.push(self.resource.origin.problem(field, value, message));
    }

    /// The problems, scoped to the nodes that would have the session.
    fn finish(self) -> impl Iterator<Item = Problem> {
        let Self { resource, problems } = self;
        let mut ignored = Vec::new();
        let nodes = resource.spec.node_selectors.as_ref();
        let nodes = selector_parser::parse_list(&resource.origin, "nodeSelectors", nodes, &mut ignored);
        let nodes = if ignored.is_empty() { nodes } else { Vec::new() };
        problems.into_iter().map(move |problem| problem.on_nodes(nodes.clone()))
    }

    fn peer(&mut self, references: References<'_>) -> Option<Peer> {
        let spec = &self.resource.spec;
        let my_asn = self.my_asn();
        let remote_asn = self.remote_asn();
        let endpoint = self.endpoint();
        self.multi_hop();
        let nodes = spec.node_selectors.as_ref();
        let node_selectors =
            selector_parser::parse_list(&self.resource.origin, "nodeSelectors", nodes, &mut self.problems);
        let peer = Peer {
            name: self.resource.name.clone(),
            my_asn: my_asn.unwrap_or_default(),
            // Placeholders: a peer that lacks these fields is discarded.
            remote_asn: remote_asn.unwrap_or(RemoteAsn::External),
            local_asn: self.local_asn(),
            endpoint: endpoint.unwrap_or(PeerEndpoint::Interface(String::new())),
            port: self.port(),
            source_address: self.source_address(),
            timers: self.timers(),
            connect_retry: self.connect_retry(),
            router_id: self.router_id(),
            node_selectors,
            password: self.password(references.secrets),
            bfd: self.bfd(references),
            graceful_restart: spec.enable_graceful_restart.unwrap_or(false),
            ebgp_multi_hop: spec.ebgp_multi_hop.unwrap_or(false),
            vrf: non_empty(spec.vrf.as_ref()).map(str::to_owned),
            dual_stack: spec.dual_stack_address_family,
            options: PeerOptions::default(),
        };
        (my_asn.is_some() && remote_asn.is_some()).then_some(peer)
    }

    fn my_asn(&mut self) -> Option<u32> {
        let asn = self.resource.spec.my_asn;
        if asn == 0 {
            self.invalid("myASN", "0", "missing local ASN; set the AS number of the nodes");
        }
        (asn != 0).then_some(asn)
    }

    fn local_asn(&mut self) -> Option<u32> {
        let asn = self.resource.spec.local_asn?;
        if asn == 0 {
            self.invalid("localASN", "0", "invalid localASN: an AS number here is between 1 and 4294967295");
        }
        Some(asn)
    }

    fn remote_asn(&mut self) -> Option<RemoteAsn> {
        let spec = &self.resource.spec;
        match (spec.peer_asn.filter(|asn| *asn != 0), spec.dynamic_asn) {
            (None, None) => {
                let message = "missing peer ASN and dynamicASN; set one of the two, for example peerASN: 64512";
                self.invalid("peerASN", "", message);
                None
            }
            (Some(_), Some(dynamic)) => {
                let dynamic = match dynamic {
                    DynamicASN::Internal => "internal",
                    DynamicASN::External => "external",
                };
                let message = "both peer ASN and dynamicASN specified; remove one of the two";
                self.invalid("dynamicASN", dynamic, message);
                None
            }
            (None, Some(DynamicASN::Internal)) => Some(RemoteAsn::Internal),
            (None, Some(DynamicASN::External)) => Some(RemoteAsn::External),
            (Some(asn), None) => Some(RemoteAsn::Fixed(asn)),
        }
    }

    fn multi_hop(&mut self) {
        let spec = &self.resource.spec;
        let is_internal = spec.peer_asn == Some(spec.my_asn) && spec.local_asn.is_none_or(|asn| asn == spec.my_asn);
        if spec.ebgp_multi_hop == Some(true) && is_internal && spec.my_asn != 0 {
            let message =
                "invalid ebgp-multihop parameter set for an ibgp peer; remove it: iBGP sessions are always multihop";
            self.invalid("ebgpMultiHop", "true", message);
        }
    }

    fn endpoint(&mut self) -> Option<PeerEndpoint> {
        let spec = &self.resource.spec;
        match (non_empty(spec.peer_address.as_ref()), non_empty(spec.interface.as_ref())) {
            (None, None) => {
                let message = "peer has no Address or Interface specified; set one of the two, for example \
                               peerAddress: 192.0.2.1";
                self.invalid("peerAddress", "", message);
                None
            }
            (Some(_), Some(interface)) => {
                let message = "peer has both Address and Interface specified; remove one of the two";
                self.invalid("interface", interface, message);
                None
            }
            (Some(text), None) => self.peer_address(text).map(PeerEndpoint::Address),
            (None, Some(interface)) => Some(PeerEndpoint::Interface(interface.to_owned())),
        }
    }

    fn peer_address(&mut self, text: &str) -> Option<IpAddr> {
        const UNNUMBERED: &str = "replace peerAddress with `interface`, or with a global address of the router";

        let Some(address) = parse_ip(text) else {
            let remedy = if text.contains('%') {
                UNNUMBERED
            } else {
                "write an address such as 192.0.2.1 or 2001:db8::1, without port and prefix length"
            };
            self.invalid("peerAddress", text, format!("invalid BGPPeer address {text:?}: {remedy}"));
            return None;
        };
        let message = match address {
            IpAddr::V6(ip) if ip.is_unicast_link_local() => {
                format!(
                    "a link-local address cannot be reached without its interface, so there is no session; {UNNUMBERED}"
                )
            }
            ip if ip.is_unspecified() || ip.is_multicast() => {
                "this is no address of a router, so there is no session; write the router's unicast address".to_owned()
            }
            IpAddr::V4(_) | IpAddr::V6(_) => return Some(address),
        };
        // MetalLB stores such a peer, so it must not keep the rest of a configuration out of force.
        let summary = format!("peer {}: {message}", self.resource.name);
        self.problems.push(self.resource.origin.problem("peerAddress", text, message).missing_requirement(summary));
        Some(address)
    }

    fn port(&mut self) -> u16 {
        let port = self.resource.spec.peer_port;
        if !(1..=16_384).contains(&port) {
            self.invalid("peerPort", &port.to_string(), "invalid peerPort: must be between 1 and 16384");
        }
        port
    }

    fn source_address(&mut self) -> Option<IpAddr> {
        let text = non_empty(self.resource.spec.source_address.as_ref())?;
        let address = parse_ip(text);
        if address.is_none() {
            let message = format!("invalid source IP {text:?}: write an address of the node, such as 192.0.2.10");
            self.invalid("sourceAddress", text, message);
        }
        address
    }

    /// Parses `routerID`: any four octets except zero (RFC 6286 section 2.1).
    fn router_id(&mut self) -> Option<Ipv4Addr> {
        let text = non_empty(self.resource.spec.router_id.as_ref())?;
        let id = text.parse().ok().filter(|id: &Ipv4Addr| !id.is_unspecified());
        if id.is_none() {
            let message = format!("invalid router ID {text:?}: write it like an IPv4 address, such as 192.0.2.10");
            self.invalid("routerID", text, message);
        }
        id
    }

    fn timers(&mut self) -> Timers {
        let spec = &self.resource.spec;
        let (hold, keepalive) = (non_empty(spec.hold_time.as_ref()), non_empty(spec.keepalive_time.as_ref()));
        match Timers::parse(hold, keepalive) {
            Ok(timers) => timers,
            Err(problem) => {
                let text = if problem.field == "holdTime" { hold } else { keepalive };
                self.invalid(problem.field, text.unwrap_or_default(), problem.message);
                Timers::default()
            }
        }
    }

    fn connect_retry(&mut self) -> Option<Duration> {
        let text = self.resource.spec.connect_time.as_deref()?;
        match timers::connect_retry(text) {
            Ok(retry) => Some(retry),
            Err(message) => {
                self.invalid("connectTime", text, message);
                None
            }
        }
    }

    fn password(&mut self, secrets: &BTreeMap<String, SecretInfo>) -> Password {
        let spec = &self.resource.spec;
        let inline = non_empty(spec.password.as_ref());
        let secret = spec.password_secret.as_ref().and_then(|reference| non_empty(reference.name.as_ref()));
        let name = match (inline, secret) {
            (None, None) => return Password::None,
            (Some(text), None) => {
                if let Some(message) = too_long(text) {
                    self.invalid("password", "", message);
                }
                return Password::Inline(text.to_owned());
            }
            (Some(_), Some(name)) => {
                let message = "both password and passwordSecret are set; remove one of the two";
                self.invalid("passwordSecret.name", name, message);
                return Password::None;
            }
            (None, Some(name)) => name,
        };
        secret_password(name, secrets).unwrap_or_else(|error| {
            let Resource { origin, name: peer, .. } = self.resource;
            let problem = origin.problem("passwordSecret.name", name, format!("{error}; {WITHOUT_SESSION}"));
            self.problems.push(problem.missing_requirement(error.error_summary(&origin.object, peer)));
            Password::Missing(name.to_owned())
        })
    }

    fn bfd(&mut self, references: References<'_>) -> Bfd {
        let Some(name) = non_empty(self.resource.spec.bfd_profile.as_ref()) else { return Bfd::Off };
        if let Some(profile) = references.bfd_profiles.get(name) {
            return Bfd::On(profile.clone());
        }
        if !references.bfd_names.contains(name) {
            let peer = &self.resource.name;
            let summary = format!("peer {peer} referencing non existing bfd profile {name}");
            let message = format!("{summary}; create the BFDProfile or remove the reference; {WITHOUT_SESSION}");
            self.problems.push(self.resource.origin.problem("bfdProfile", name, message).missing_requirement(summary));
        }
        Bfd::Missing(name.to_owned())
    }
}

/// The message for a password that is longer than the kernel accepts (`TCP_MD5SIG_MAXKEYLEN`).
fn too_long(password: &str) -> Option<String> {
    const LONGEST: usize = 80;
    let length = password.len();
    (length > LONGEST)
        .then(|| format!("the password is {length} octets long; TCP signatures take at most {LONGEST} (RFC 2385)"))
}
