//! The state of BGP and BFD for the admin socket.

use std::fmt::Write as _;
use std::time::Instant;

use ferrolb_bfd::EchoState;
use ferrolb_bfd::driver::SessionStatus;
use ferrolb_bgp::driver::{PeerConfig, PeerStatus};
use ferrolb_bgp::rib::{AdvertisedRoute, ImportRejection, ReceivedRoute};
use ferrolb_bgp::session::{RemoteAs, Session};
use ferrolb_bgp::wire::{AsPath, Attributes, Capability, Family, NextHop, Origin, SegmentKind};
use jiff::{SignedDuration, Timestamp};

use super::drivers::{BgpSpeaker, label};
use crate::admin::{self, BfdSession, BgpFamily, BgpListener, BgpPeer, BgpRoute, BgpSession};
use crate::node::Sessions;
use crate::run::clock::now;

// === impl BgpSpeaker ===

impl BgpSpeaker {
    /// The state of all sessions.
    pub(in crate::run) fn describe(&self, sessions: &Sessions) -> admin::Bgp {
        let (status, clock) = (sessions.status(), Clock::now());
        let peer = |config: &PeerConfig| peer(sessions, config, clock);
        let listener = |listener: &ferrolb_bgp::driver::ListenerStatus| BgpListener {
            port: listener.port,
            device: listener.device.clone(),
            error: listener.error.as_ref().map(ToString::to_string),
        };
        admin::Bgp {
            node: self.node.clone(),
            peers: sessions.peers().iter().map(peer).collect(),
            listeners: status.listeners.iter().map(listener).collect(),
            waits: Vec::new(),
            disabled: Vec::new(),
            unknown_sources: status.unknown_sources,
        }
    }

    /// Resets the session with a peer, and returns its state from before.
    pub(in crate::run) async fn reset(&self, sessions: &Sessions, name: &str, soft: bool) -> Result<BgpPeer, String> {
        let config = sessions.peers().iter().find(|config| config.name.as_str() == name);
        let (config, handle) = config.zip(self.handle()).ok_or_else(|| super::dump::no_peer(sessions, name))?;
        let before = peer(sessions, config, Clock::now());

        tracing::info!(peer = name, soft, "resetting a BGP session on request");
        let result = if soft {
            handle.soft_reset(&config.name).await
        } else {
            handle.reset(&config.name, &format!("reset by an operator of {}", self.node)).await
        };
        result.map(|()| before).map_err(|error| format!("{name}: {error}"))
    }
}

/// Converts instants of the monotonic clock to the time of day.
#[derive(Debug, Clone, Copy)]
pub(in crate::run) struct Clock(Instant, Timestamp);

impl Clock {
    pub(in crate::run) fn now() -> Self {
        Self(now(), Timestamp::now())
    }

    /// The time to the second, RFC 3339.
    pub(in crate::run) fn text(self, instant: Instant) -> String {
        self.time(instant).to_string()
    }

    /// The time to the second.
    pub(in crate::run) fn time(self, instant: Instant) -> Timestamp {
        let ago = SignedDuration::try_from(self.0.saturating_duration_since(instant)).unwrap_or_default();
        let time = self.1.checked_sub(ago).unwrap_or(self.1);
        Timestamp::from_second(time.as_second()).unwrap_or(time)
    }

    /// The current time, to the second.
    pub(in crate::run) fn to_second(self) -> Timestamp {
        self.time(self.0)
    }
}

fn peer(sessions: &Sessions, config: &PeerConfig, clock: Clock) -> BgpPeer {
    let of = sessions.status().peers.get(&config.name);
    let configured = match config.session.remote_as {
        RemoteAs::Exactly(asn) => Some(asn),
        RemoteAs::Internal => Some(config.session.own_asn()),
        RemoteAs::External => None,
    };
    let session = of.and_then(|peer| peer.session.session.as_ref());
    let last = of.and_then(|peer| peer.session.last_error.as_ref());
    let bfd_status = sessions.bfd_status_of(&config.name);
    let error = sessions.last_error(config);
    BgpPeer {
        name: config.name.to_string(),
        node: sessions.node_of(&config.name).map(ToString::to_string),
        peer_type: sessions.type_of(&config.name).map_or_default(|peer_type| peer_type.to_string()),
        remote: label(config),
        asn: session.map(|session| session.received.asn).or(configured),
        local_asn: config.session.own_asn(),
        connection_mode: format!("{:?}", config.session.mode),
        state: of.map_or_default(|peer| peer.session.state).to_string(),
        since: of.and_then(|peer| peer.session.since).map(|since| clock.text(since)),
        established: of.map_or(0, |peer| peer.session.established),
        last_error: error.as_ref().map(ToString::to_string),
        error,
        last_error_at: last.map(|error| clock.text(error.at)),
        problem: of.and_then(|peer| peer.problem.as_ref()).map(ToString::to_string),
        has_former_password: of.is_some_and(|peer| peer.problem == Some(ferrolb_bgp::driver::Problem::FormerPassword)),
        drained: sessions.is_drained(&config.name),
        drain_obstacle: sessions.drain_obstacle(&config.name),
        reset_awaits: sessions.awaited_by(&config.name).map(ToString::to_string),
        session: session.map(|session| negotiated(session)),
        families: of.map_or_default(|peer| families(config, peer)),
        messages: of.map_or_default(messages),
        bfd: bfd_status.map(|status| bfd(status, clock)),
    }
}

fn negotiated(session: &Session) -> BgpSession {
    BgpSession {
        local: session.endpoints.local.to_string(),
        remote: session.endpoints.remote.to_string(),
        router_id: session.sent.router_id.to_string(),
        peer_router_id: session.received.router_id.to_string(),
        host: session.peer_host.clone(),
        hold_time: session.hold_time.as_secs(),
        stale_time: stale_time(session),
        capabilities: capabilities(session),
    }
}

/// The Restart Time and the Long-lived Stale Time that a helper has received, in seconds.
fn stale_time(session: &Session) -> u64 {
    if session.peer_helps.iter().all(|(_, helps)| !helps) {
        return 0;
    }

    let mut seconds = 0;
    for capability in &session.sent.capabilities {
        if let Capability::GracefulRestart(graceful) = capability {
            seconds += u64::from(graceful.restart_time);
        } else if let Capability::LongLivedGracefulRestart(families) = capability {
            seconds += families.iter().map(|family| u64::from(family.stale_time)).max().unwrap_or(0);
        }
    }
    seconds
}

/// The capabilities of both ends, in the words of other BGP daemons.
fn capabilities(session: &Session) -> Vec<String> {
    let parameters = &session.parameters;
    let mut words = Vec::new();
    for (family, carried) in parameters.families.iter() {
        if *carried {
            words.push(format!("{} unicast", family_name(family)));
        }
    }
    let mut add = |negotiated: bool, word: &str| {
        if negotiated {
            words.push(word.to_owned());
        }
    };
    add(parameters.four_octet_as, "4-octet AS");
    add(session.route_refresh, "route refresh");
    add(session.enhanced_refresh, "enhanced route refresh");
    add(parameters.extended_next_hop.ipv4, "IPv6 next hops for IPv4");
    add(parameters.max_receive > ferrolb_bgp::wire::MAX_MESSAGE, "extended messages");
    add(parameters.add_path.iter().any(|(_, add_path)| add_path.send || add_path.receive), "several paths");
    add(session.peer_helps.iter().any(|(_, helps)| *helps), "graceful restart");
    add(session.notification_restart, "graceful restart after NOTIFICATION");
    let role = |capability: &Capability| {
        let Capability::Role(role) = capability else { return None };
        Some(format!("role {role:?}"))
    };
    words.extend(session.received.capabilities.iter().find_map(role));
    words
}

pub(super) fn family_name(family: Family) -> &'static str {
    match family {
        Family::Ipv4 => "ipv4",
        Family::Ipv6 => "ipv6",
    }
}

fn families(config: &PeerConfig, peer: &PeerStatus) -> Vec<BgpFamily> {
    let of = |family: Family| {
        let routes = &peer.routes;
        BgpFamily {
            family: family_name(family).to_owned(),
            desired: *routes.desired.get(family),
            sent: *routes.sent.get(family),
            received: routes.received.get(family).number,
            unsent: routes.unsent.get(family).map(|unsent| unsent.to_string()),
        }
    };
    let enabled = config.session.families.iter().filter(|(_, family)| family.enabled);
    enabled.map(|(family, _)| of(family)).collect()
}

/// The number of messages of all types, sent and received.
fn messages(peer: &PeerStatus) -> (u64, u64) {
    let counters = &peer.session.counters;
    let sent = [
        counters.opens_sent,
        counters.keepalives_sent,
        counters.notifications_sent,
        counters.route_refresh_sent,
        peer.routes.updates_sent,
    ];
    let received = [
        counters.opens_received,
        counters.keepalives_received,
        counters.notifications_received,
        counters.route_refresh_received,
        counters.updates_received,
    ];
    (sent.iter().sum(), received.iter().sum())
}

fn bfd(session: &SessionStatus, clock: Clock) -> BfdSession {
    let status = &session.status;
    let returns = |echo| (echo != EchoState::Unused).then_some(echo == EchoState::Active);
    let millis = |timers: ferrolb_bfd::Timers| u64::try_from(timers.detection_time.as_millis()).ok();
    BfdSession {
        state: status.state.to_string(),
        since: clock.text(status.since),
        cause: (status.diagnostic != ferrolb_bfd::Diagnostic::None).then(|| status.diagnostic.to_string()),
        detection_ms: status.negotiated.and_then(millis),
        echo_returns: returns(status.echo),
        peer_echo_returns: returns(status.remote_echo),
        problem: session.problem.as_ref().map(|problem| ferrolb_daemon::error_chain(problem.as_ref())),
    }
}

pub(super) fn advertised_row(route: &AdvertisedRoute) -> BgpRoute {
    row(&route.prefix.to_string(), route.path_id, &route.attributes, Vec::new())
}

pub(in crate::run) fn received_row(route: &ReceivedRoute) -> BgpRoute {
    let mut remarks = Vec::new();
    if route.best {
        remarks.push("best".to_owned());
    }
    if route.stale {
        remarks.push("stale".to_owned());
    }
    remarks.extend(route.failure.map(|failure| format!("last choice: {failure}")));
    remarks.extend(route.lost_by.map(|step| format!("not best: {step}")));
    match (route.rejected, &route.rule) {
        (Some(_), Some(rule)) => remarks.push(format!("rejected: {rule}")),
        (Some(why @ ImportRejection::AsLoop), None) => remarks.push(format!("{why}; see allowedLocalASNumbers")),
        (Some(why), None) => remarks.push(why.to_string()),
        (None, _) => {}
    }
    row(&route.prefix.to_string(), route.path_id, &route.attributes, remarks)
}

fn row(prefix: &str, path_id: u32, attributes: &Attributes, remarks: Vec<String>) -> BgpRoute {
    let communities = attributes.communities.iter().map(ToString::to_string);
    let extended = attributes.extended_communities.iter().map(ToString::to_string);
    let large = attributes.large_communities.iter().map(ToString::to_string);
    BgpRoute {
        prefix: prefix.to_owned(),
        path_id,
        next_hop: match attributes.next_hop {
            NextHop::Address(address) => address.to_string(),
            NextHop::LinkLocal { global, link_local } if global.is_unspecified() => link_local.to_string(),
            NextHop::LinkLocal { global, link_local } => format!("{global} {link_local}"),
        },
        as_path: path(&attributes.as_path),
        origin: match attributes.origin {
            Origin::Igp => "igp",
            Origin::Egp => "egp",
            Origin::Incomplete => "incomplete",
        }
        .to_owned(),
        local_pref: attributes.local_pref,
        med: attributes.med,
        communities: communities.chain(extended).chain(large).collect(),
        remarks,
    }
}

/// An AS_PATH as routers print it: sets in braces, confederations in parentheses.
fn path(path: &AsPath) -> String {
    let mut text = String::new();
    for segment in &path.0 {
        let (open, close) = match segment.kind {
            SegmentKind::Sequence => ("", ""),
            SegmentKind::Set => ("{", "}"),
            SegmentKind::ConfedSequence => ("(", ")"),
            SegmentKind::ConfedSet => ("[", "]"),
        };
        let asns: Vec<String> = segment.asns.iter().map(ToString::to_string).collect();
        let space = if text.is_empty() { "" } else { " " };
        write!(text, "{space}{open}{}{close}", asns.join(" ")).ok();
    }
    text
}
