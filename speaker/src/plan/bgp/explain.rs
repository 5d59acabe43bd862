//! Explains what this node advertises of one Service to which peer, by the same facts and functions as the plan.

use std::collections::BTreeSet;

use ferrolb_config::{Bfd, Config, Password, Peer};
use ferrolb_source::{ObjectKey, Service};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::super::{Reason, Snapshot};
use super::update_groups::AddressFamilies;
use super::{Advertiser, BgpPlan};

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
    /// Every configured peer, in order of name.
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
    /// The advertised prefixes.
    pub prefixes: Vec<IpNet>,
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

// === impl PeerVerdict ===

impl PeerVerdict {
    /// [`code`](Self::code): advertised.
    pub const ANNOUNCED: &str = "announced";
    /// The nodeSelectors of the BGPPeer select other nodes.
    pub const OTHER_NODES: &str = "peerNotOnThisNode";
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

/// Explains a Service; `None`: its pool has no BGPAdvertisement.
pub(crate) fn explain(
    snapshot: &Snapshot,
    config: &Config,
    plan: &BgpPlan,
    key: &ObjectKey,
    service: &Service,
) -> Option<BgpExplanation> {
    let mut advertiser = Advertiser::new(snapshot, config);
    let reason = advertiser.evaluate(key, service)?;
    let used: BTreeSet<usize> = advertiser.contributions.iter().map(|each| each.advertisement).collect();
    let ads: Vec<_> = used.into_iter().filter_map(|ad| config.bgp_advertisements.get(ad)).collect();
    let verdict = |peer: &Peer| {
        let own = || ads.iter().filter(|ad| ad.peers.contains(&peer.name));
        let not_advertised = || {
            let why = "no BGPAdvertisement of the service is for this peer";
            own().next().is_none().then(|| (PeerVerdict::NOT_ADVERTISED, why.to_owned()))
        };
        let blocker = no_session(snapshot, peer)
            .or_else(|| (!reason.announces()).then(|| (reason.code(), reason.to_string())))
            .or_else(not_advertised)
            .or_else(|| other_family(peer, service));
        let announced = blocker.is_none();
        let (code, why) = blocker.unwrap_or_else(|| {
            if reason == Reason::Eligible {
                (PeerVerdict::ANNOUNCED, "advertised".to_owned())
            } else {
                (reason.code(), reason.to_string())
            }
        });
        let routes = plan.sessions.get(&*peer.name).map(|session| &session.routes).filter(|_| announced);
        let prefixes = own().flat_map(|ad| service.ingress.iter().map(|address| ad.route(*address)));
        let prefixes: BTreeSet<IpNet> =
            prefixes.filter(|prefix| routes.is_some_and(|routes| routes.get(prefix).is_some())).collect();
        PeerVerdict {
            peer: peer.name.clone(),
            announced,
            code: code.to_owned(),
            reason: why,
            prefixes: prefixes.into_iter().collect(),
            session: None,
        }
    };
    let mut explanation = BgpExplanation {
        node: snapshot.me.to_string(),
        announce: reason.announces(),
        code: reason.code().to_owned(),
        reason: reason.to_string(),
        summary: String::new(),
        advertisements: ads.iter().map(|ad| ad.name.clone()).collect(),
        peers: config.peers.values().map(|peer| verdict(peer)).collect(),
    };
    explanation.summarise();
    Some(explanation)
}

/// Reason why this node has no session with a peer.
fn no_session(snapshot: &Snapshot, peer: &Peer) -> Option<(&'static str, String)> {
    let Some(me) = snapshot.node(&snapshot.me) else {
        return Some((Reason::NodeUnknown.code(), Reason::NodeUnknown.to_string()));
    };
    if !peer.covers_node(&me.labels) {
        return Some((PeerVerdict::OTHER_NODES, "no session: the peer's nodeSelectors select other nodes".to_owned()));
    }
    let missing = match (&peer.password, &peer.bfd) {
        (Password::Missing(name), _) => format!("no session before there is a Secret {name:?} with a password"),
        (_, Bfd::Missing(name)) => format!("no session before there is a BFDProfile {name:?}"),
        _ => return None,
    };
    Some((PeerVerdict::INCOMPLETE, missing))
}

/// Reason why no address of a Service can be advertised to a peer.
fn other_family(peer: &Peer, service: &Service) -> Option<(&'static str, String)> {
    let carried = AddressFamilies::of_session(peer);
    let family = if carried.ipv4 { "IPv4" } else { "IPv6" };
    (!carried.intersects(AddressFamilies::of(&service.ingress))).then(|| {
        let why = format!(
            "its session carries {family} only, and the service has no such address; see dualStackAddressFamily"
        );
        (PeerVerdict::OTHER_FAMILY, why)
    })
}
