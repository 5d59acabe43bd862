//! Explains what this node advertises of one Service to which peer, by the same facts and functions as the plan.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_bgp::rib::RouteSet;
use ferrolb_config::{Bfd, Config, Password};
use ferrolb_source::{ObjectKey, Protocol, Service};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::BgpPlan;
use crate::plan::router::{AddressFamilies, Advertisements, InactivePeer, Inactivity, Neighbor};
use crate::plan::{NodePlan, Reason, ServiceParts, Snapshot, Wait, sources};

/// Whether and how a node advertises a Service over BGP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpExplanation {
    /// The node.
    pub node: String,
    /// Whether the node advertises the Service.
    pub announce: bool,
    /// The code of [`reason`](Self::reason), see [`Reason::code`].
    pub code: String,
    /// The reason as a sentence.
    pub reason: String,
    /// The result in one sentence.
    pub summary: String,
    /// The BGPAdvertisements of the Service on this node.
    pub advertisements: Vec<String>,
    /// Every router, and every other node that receives a route to the Service; in order of name.
    pub peers: Vec<PeerVerdict>,
}

/// Whether a node advertises a Service to one peer, with the prefixes and the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerVerdict {
    /// Name of the peer.
    pub peer: String,
    /// Whether the Service is advertised to the peer.
    pub announced: bool,
    /// The code of [`reason`](Self::reason): a [`Reason::code`], or one of the constants here.
    pub code: String,
    /// The reason as a sentence.
    pub reason: String,
    /// The prefixes that the peer receives and that cover an address of the Service.
    pub prefixes: Vec<IpNet>,
    /// The node behind the peer; `None`: the peer is a router.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The session with the peer; `None`: there is none, or no speaker was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<PeerSession>,
}

/// The state of a session, as far as it explains what is advertised.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerSession {
    /// Idle, Connect, Active, OpenSent, OpenConfirm or Established.
    pub state: String,
    /// Time of the last change of state, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Error that prevents the session at present, else its last error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// A route that a node does not advertise to a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithheldRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// The Service with this address, as `namespace/name`; `None`: the prefix is a network.
    pub service: Option<String>,
    /// The reason as a sentence.
    pub reason: String,
}

// === impl PeerVerdict ===

impl PeerVerdict {
    /// [`code`](Self::code): advertised.
    pub const ANNOUNCED: &str = "announced";
    /// Advertised by a route that is not there for this Service: a service range, or the aggregate or address of another Service.
    pub const COVERED: &str = "coveredByRoute";
    /// The export filter of the peer rejects the service range that covers the Service.
    pub const FILTERED: &str = "rejectedByFilter";
    /// The nodeSelectors of the BGPPeer select other nodes.
    pub const OTHER_NODES: &str = "peerNotOnThisNode";
    /// The BGPPeerOptions of the peer disable it.
    pub const DISABLED: &str = "peerDisabled";
    /// A Secret or a BFDProfile that the BGPPeer refers to is missing.
    pub const INCOMPLETE: &str = "peerIncomplete";
    /// No BGPAdvertisement of the Service is for this peer.
    pub const NOT_ADVERTISED: &str = "notAdvertisedToPeer";
    /// The session is configured for no address family of the Service.
    pub const OTHER_FAMILY: &str = "familyNotCarried";
    /// The session is not Established.
    pub const SESSION_DOWN: &str = "sessionDown";
    /// The session is Established without the address family.
    pub const NOT_AGREED: &str = "familyNotNegotiated";
}

// === impl BgpExplanation ===

impl BgpExplanation {
    /// Sets [`summary`](Self::summary) from the other fields.
    pub(crate) fn summarise(&mut self) {
        let (node, all) = (&self.node, self.peers.len());
        let receiving = self.peers.iter().filter(|peer| peer.announced).count();
        self.summary = match (self.announce, receiving) {
            (false, _) => format!("not announced over BGP from {node}: {}", self.reason),
            (true, 0) => format!("announced over BGP from {node} to none of {all} peers"),
            (true, receiving) => format!("announced over BGP from {node} to {receiving} of {all} peers"),
        };
    }
}

/// Explains a Service; `None`: it has no BGP verdict.
pub(crate) fn explain(
    snapshot: &Snapshot,
    config: &Config,
    plan: &NodePlan,
    key: &ObjectKey,
    service: &Service,
) -> Option<BgpExplanation> {
    let verdicts = plan.verdicts.iter().filter(|verdict| verdict.protocol == Protocol::Bgp && verdict.service == *key);
    let reason = &verdicts.min_by_key(|verdict| !verdict.announce)?.reason;
    let parts = ServiceParts::of(config, [(key, service)]);
    let parts = parts.get(key, service).iter().map(|part| (key, part));
    let (router, _) = sources::router(snapshot, config, &plan.pod_networks, parts);
    let advertisements = router.services.iter().flat_map(|routed| routed.advertisements.clone()).collect();
    let subject = Subject { addresses: &service.ingress, reason, advertisements: &advertisements, plan: &plan.bgp };

    let mut peers: Vec<PeerVerdict> = router.inactive.iter().map(inactive_verdict).collect();
    for neighbor in router.neighbors() {
        let verdict = subject.verdict(neighbor);
        // Other nodes are peers for the sake of pods, and there may be thousands.
        if verdict.announced || neighbor.node.is_none() || neighbor.exports.advertisements.is_some() {
            peers.push(verdict);
        }
    }
    peers.sort_by(|a, b| a.peer.cmp(&b.peer));

    let mut explanation = BgpExplanation {
        node: snapshot.me.to_string(),
        announce: reason.announces(),
        code: reason.code().to_owned(),
        reason: reason.to_string(),
        summary: String::new(),
        advertisements: selecting(snapshot, config, service),
        peers,
    };
    explanation.summarise();
    Some(explanation)
}

/// The names of the BGPAdvertisements that select a Service and this node, also while the node withholds the routes.
fn selecting(snapshot: &Snapshot, config: &Config, service: &Service) -> Vec<String> {
    let Some(node) = snapshot.node(&snapshot.me) else { return Vec::new() };
    let pools: Vec<_> = service.ingress.iter().filter_map(|ip| config.pool_of(&[*ip])).collect();

    let mut names = Vec::new();
    for ad in &config.bgp_advertisements {
        if pools.iter().any(|pool| ad.pools.contains(&pool.name))
            && ad.covers_node(&node.labels)
            && ad.matches_service(&service.labels)
        {
            names.push(ad.name.clone());
        }
    }
    names
}

/// The networks of this node and the addresses of Services that the plan does not advertise to a peer.
pub fn withheld_routes(snapshot: &Snapshot, plan: &NodePlan, peer: &str) -> Vec<WithheldRoute> {
    let mut withheld = Vec::new();
    for (prefix, reason) in plan.bgp.rejected(peer) {
        withheld.push(WithheldRoute { prefix: *prefix, service: None, reason: reason.to_string() });
    }

    let Some(config) = &snapshot.config else { return withheld };
    let mut services = BTreeMap::new();
    for verdict in &plan.verdicts {
        services.extend(snapshot.cluster.services.get(&verdict.service).map(|service| (&verdict.service, &**service)));
    }
    let parts = ServiceParts::of(config, services.clone());
    let parts = services.iter().flat_map(|(key, service)| parts.get(key, service).iter().map(|part| (*key, part)));
    let (router, _) = sources::router(snapshot, config, &plan.pod_networks, parts);
    let Some(neighbor) = router.neighbors().find(|neighbor| neighbor.peer.name == peer) else { return withheld };
    let mut routed = BTreeMap::new();
    for service in &router.services {
        routed.extend(service.addresses.iter().map(|ip| ((service.key, *ip), &service.advertisements)));
    }

    let none = Advertisements::default();
    // The verdict for BGP follows the verdict for layer 2.
    for verdict in
        plan.verdicts.chunk_by(|a, b| (a.address, &a.service) == (b.address, &b.service)).filter_map(<[_]>::last)
    {
        let advertisements = routed.get(&(&verdict.service, verdict.address)).copied().unwrap_or(&none);
        let subject =
            Subject { addresses: &[verdict.address], reason: &verdict.reason, advertisements, plan: &plan.bgp };
        let PeerVerdict { announced: false, code, reason, .. } = subject.verdict(neighbor) else { continue };
        let reason = match verdict.protocol {
            Protocol::Layer2 => "no BGPAdvertisement selects the pool of this address".to_owned(),
            Protocol::Bgp if code == PeerVerdict::OTHER_FAMILY => {
                "the session does not carry this address family; see dualStackAddressFamily".to_owned()
            }
            Protocol::Bgp => reason,
        };
        withheld.push(WithheldRoute {
            prefix: verdict.address.into(),
            service: Some(verdict.service.to_string()),
            reason,
        });
    }
    withheld
}

/// The Service that is explained.
struct Subject<'a> {
    addresses: &'a [IpAddr],
    reason: &'a Reason,
    /// The BGPAdvertisements that advertise the Service from this node.
    advertisements: &'a Advertisements,
    plan: &'a BgpPlan,
}

// === impl Subject ===

impl Subject<'_> {
    /// The verdict for a neighbour, from the routes that it receives.
    fn verdict(&self, neighbor: &Neighbor) -> PeerVerdict {
        let name = &neighbor.peer.name;
        let session = self.plan.sessions.get(name.as_str());
        let prefixes = session.map_or_default(|session| covering(&session.routes, self.addresses));
        let (code, reason) = if prefixes.is_empty() { self.why_not(neighbor) } else { self.why(neighbor) };
        PeerVerdict {
            peer: name.clone(),
            announced: !prefixes.is_empty(),
            code: code.to_owned(),
            reason,
            prefixes,
            node: neighbor.node.as_deref().map(str::to_owned),
            session: None,
        }
    }

    /// Code and reason for a neighbour that has a route to the Service.
    fn why(&self, neighbor: &Neighbor) -> (&'static str, String) {
        if !neighbor.exports.has_any(self.advertisements) {
            let why = "advertised by a route that covers the address, and not by a BGPAdvertisement of the Service";
            return (PeerVerdict::COVERED, why.to_owned());
        }
        if *self.reason == Reason::Eligible {
            return (PeerVerdict::ANNOUNCED, "advertised".to_owned());
        }
        (self.reason.code(), self.reason.to_string())
    }

    /// Code and reason for a neighbour that has no route to the Service.
    fn why_not(&self, neighbor: &Neighbor) -> (&'static str, String) {
        let carried = AddressFamilies::of_session(&neighbor.peer);
        if neighbor.exports.has_any(self.advertisements) {
            let family = if carried.ipv4 { "IPv4" } else { "IPv6" };
            let why = format!(
                "its session carries {family} only, and the Service has no such address; see dualStackAddressFamily"
            );
            return (PeerVerdict::OTHER_FAMILY, why);
        }

        let rejected = self.plan.rejected(&neighbor.peer.name);
        for address in self.addresses {
            if let Some(route) = self.plan.networks.service_range(*address)
                && let Some((prefix, why)) = rejected.iter().find(|(prefix, _)| *prefix == route.prefix)
            {
                return (PeerVerdict::FILTERED, format!("{prefix} is not advertised: {why}"));
            }
        }

        if !self.reason.announces() {
            return (self.reason.code(), self.reason.to_string());
        }
        let why = match neighbor.exports.advertisements {
            Some(_) => "no BGPAdvertisement of the Service applies to this peer",
            None => {
                "BGPAdvertisements apply only to BGPPeers of metallb.io: add one for this router, or add the pool to \
                 serviceLoadBalancerIPs of the BGPConfiguration"
            }
        };
        (PeerVerdict::NOT_ADVERTISED, why.to_owned())
    }
}

/// The prefixes of a set that cover one of the addresses, in order.
fn covering(routes: &RouteSet, addresses: &[IpAddr]) -> Vec<IpNet> {
    let mut found = Vec::new();
    for address in addresses {
        let prefixes = std::iter::successors(Some(IpNet::from(*address)), IpNet::supernet);
        found.extend(prefixes.filter(|prefix| routes.get(prefix).is_some()));
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// The verdict for a BGPPeer without a session.
fn inactive_verdict(inactive: &InactivePeer<'_>) -> PeerVerdict {
    let InactivePeer { peer, cause } = inactive;
    let (code, reason) = match cause {
        Inactivity::NodeUnknown => (Reason::NodeUnknown.code(), Reason::NodeUnknown.to_string()),
        Inactivity::NotAMember => (Reason::NotAMember.code(), Reason::NotAMember.to_string()),
        Inactivity::OtherDaemon(router) => ("otherDaemon", format!("no session: {}", Wait::Router(*router))),
        Inactivity::OtherNodes => {
            (PeerVerdict::OTHER_NODES, "no session: the peer's nodeSelectors select other nodes".to_owned())
        }
        Inactivity::Disabled => {
            (PeerVerdict::DISABLED, "no session: the peer's BGPPeerOptions have disabled: true".to_owned())
        }
        Inactivity::Incomplete => {
            let missing = match (&peer.password, &peer.bfd) {
                (Password::Missing(name), _) => format!("a Secret {name:?} with a password"),
                (_, Bfd::Missing(name)) => format!("a BFDProfile {name:?}"),
                _ => "the objects that the BGPPeer refers to".to_owned(),
            };
            (PeerVerdict::INCOMPLETE, format!("no session: waiting for {missing}"))
        }
    };
    PeerVerdict {
        peer: peer.name.clone(),
        announced: false,
        code: code.to_owned(),
        reason,
        prefixes: Vec::new(),
        node: None,
        session: None,
    }
}
