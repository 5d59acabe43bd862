//! The output of `ferrolb plan`, as JSON and as tables.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ferrolb_bgp::rib::NextHopMode;
use ferrolb_bgp::session::GracefulRestart;
use ferrolb_bgp::wire::{Attributes, NextHop};
use ferrolb_config::{Community, ExtendedCommunity, Password, PeerEndpoint, RemoteAsn};
use ferrolb_fib::plan::{NotInstalled, Owner, StaticRoute, Tunnel};
use ferrolb_speaker::plan::{Identity, RouteAttributes, Session, Trial, Verdict, Weight};
use ferrolb_speaker::{NodePlan, Snapshot, bgp_route};
use ipnet::IpNet;
use serde::Serialize;

use super::hypothetical::Hypothetical;
use super::reasons::{not_accepted, not_advertised};
use crate::output::{Printer, table};

/// Output of `ferrolb plan`.
#[derive(Serialize)]
pub(super) struct PlanOutput<'a> {
    node: &'a str,
    services: &'a [Verdict],
    bgp: Speaker,
    peers: Vec<Peer<'a>>,
    routes: Vec<Route<'a>>,
    received: Vec<ReceivedRow<'a>>,
    kernel: Vec<KernelRoute>,
    /// Routes that are not advertised to a peer, or not installed, with the reason.
    #[serde(skip)]
    unused: Vec<[String; 3]>,
}

/// The identity of the node as a BGP speaker.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Speaker {
    /// `null`: the node has no session, or several AS numbers.
    asn: Option<u32>,
    router_id: Ipv4Addr,
    /// The IPv4 listen address; `null`: all.
    listen_address: Option<IpAddr>,
    /// `null`: the node does not listen.
    listen_port: Option<u16>,
}

/// A BGP session.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Peer<'a> {
    name: &'a str,
    /// `null`: an unnumbered peer.
    address: Option<IpAddr>,
    port: u16,
    /// `null`: any external AS.
    asn: Option<u32>,
    local_asn: u32,
    source_address: Option<IpAddr>,
    password: Option<SecretKey<'a>>,
    ttl_security: Option<u8>,
    keepalive_time: Option<u64>,
    restart_time: u64,
    next_hop_mode: &'static str,
    allowed_local_asns: u8,
    cluster_id: Option<Ipv4Addr>,
}

/// A reference to a key of a Secret.
#[derive(Serialize)]
struct SecretKey<'a> {
    secret: &'a str,
    key: &'a str,
}

/// A route in the Adj-RIB-Out of a peer.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Route<'a> {
    peer: &'a str,
    prefix: IpNet,
    /// `null`: known only once the session is connected.
    next_hop: Option<IpAddr>,
    as_path: Vec<u32>,
    communities: BTreeSet<Community>,
    /// LOCAL_PREF; 0: not configured, or not sent.
    local_pref: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    as_path_prepend: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    med: Option<u32>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    extended_communities: BTreeSet<ExtendedCommunity>,
    /// Weight for unequal-cost multipath: the number of endpoints.
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<Weight>,
    /// The node is draining: the route has the community GRACEFUL_SHUTDOWN (RFC 8326) and is withdrawn later.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    graceful_shutdown: bool,
}

/// A route in the Adj-RIB-In of a peer.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReceivedRow<'a> {
    peer: &'a str,
    prefix: IpNet,
    accepted: bool,
    as_path: Vec<u32>,
    communities: BTreeSet<Community>,
    local_pref: u32,
    /// Reason why the route is not accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// A route that ferrolb installs in the kernel.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KernelRoute {
    prefix: IpNet,
    #[serde(rename = "type")]
    kind: &'static str,
    next_hops: Vec<IpAddr>,
    metric: u32,
    tunnel: Option<&'static str>,
}

// === impl PlanOutput ===

impl<'a> PlanOutput<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        plan: &'a NodePlan,
        trial: &mut Trial,
        hypothetical: &'a Hypothetical,
    ) -> Self {
        let received = hypothetical.received.iter().filter_map(|route| {
            let found = trial.received(&route.peer, &route.prefix)?;
            let reason = not_accepted(&found);
            Some(ReceivedRow {
                peer: &route.peer,
                prefix: route.prefix,
                accepted: reason.is_none(),
                as_path: as_path(&found.attributes),
                communities: communities(&found.attributes),
                local_pref: found.attributes.local_pref.unwrap_or_default(),
                reason,
            })
        });
        let received = received.collect();
        let routes = routes(plan, trial);
        let (kernel, mut unused) = kernel(snapshot, plan, trial);
        unused.extend(not_advertised(plan, trial, hypothetical));
        // The RIB does not keep such routes, so `received` has no row for them.
        for route in hypothetical.received.iter().filter(|route| trial.received(&route.peer, &route.prefix).is_none()) {
            let reason =
                format!("discarded on receipt; check allowedPrefixes and the address families of {}", route.peer);
            unused.push([route.prefix.to_string(), "the kernel".to_owned(), reason]);
        }
        unused.sort();
        Self {
            node: snapshot.me.as_str(),
            services: &plan.verdicts,
            bgp: Speaker::new(&plan.bgp.identity),
            peers: plan.bgp.sessions.iter().map(|(name, session)| Peer::new(name, session)).collect(),
            routes,
            received,
            kernel,
            unused,
        }
    }

    /// Whether no table has a row.
    pub(super) fn is_empty(&self) -> bool {
        // Routes are sent and received only where there are peers.
        self.services.is_empty() && self.peers.is_empty() && self.kernel.is_empty() && self.unused.is_empty()
    }

    /// The tables that have rows.
    pub(super) fn tables(&self, printer: Printer) -> String {
        let row = |verdict: &Verdict| {
            let announce = printer.mark(verdict.announce, if verdict.announce { "yes" } else { "no" });
            vec![
                verdict.service.to_string(),
                verdict.address.to_string(),
                verdict.protocol.name().to_owned(),
                announce,
                verdict.reason.to_string(),
            ]
        };
        let services: Vec<_> = self.services.iter().map(row).collect();
        let received = |route: &ReceivedRow<'_>| {
            let accepted = printer.mark(route.accepted, if route.accepted { "yes" } else { "no" });
            vec![
                route.peer.to_owned(),
                route.prefix.to_string(),
                accepted,
                cell(joined(&route.as_path)),
                cell(joined(&route.communities)),
                route.local_pref.to_string(),
                route.reason.clone().unwrap_or_default(),
            ]
        };
        let Speaker { asn, router_id, listen_address, listen_port } = self.bgp;
        let listener =
            listen_port.map(|port| format!("{}:{port}", listen_address.unwrap_or(Ipv4Addr::UNSPECIFIED.into())));
        let node = vec![self.node.to_owned(), cell(asn), router_id.to_string(), cell(listener)];
        let all: [(&[&str], Vec<Vec<String>>); 7] = [
            (&["SERVICE", "ADDRESS", "PROTOCOL", "ANNOUNCE", "REASON"], services),
            (&["NODE", "AS", "ROUTER ID", "LISTENS ON"], if self.peers.is_empty() { Vec::new() } else { vec![node] }),
            (
                &["PEER", "AS", "LOCAL AS", "SOURCE", "REFLECTOR CLIENT", "OPTIONS"],
                self.peers.iter().map(Peer::row).collect(),
            ),
            (
                &["PEER", "PREFIX", "NEXT HOP", "AS PATH", "COMMUNITIES", "LOCAL PREF", "PREPEND", "MED", "WEIGHT"],
                self.routes.iter().map(Route::row).collect(),
            ),
            (
                &["RECEIVED FROM", "PREFIX", "ACCEPTED", "AS PATH", "COMMUNITIES", "LOCAL PREF", "REASON"],
                self.received.iter().map(received).collect(),
            ),
            (&["KERNEL", "TYPE", "NEXT HOPS", "METRIC"], self.kernel.iter().map(KernelRoute::row).collect()),
            (&["NOT USED", "FOR", "REASON"], self.unused.iter().map(|row| row.to_vec()).collect()),
        ];
        let tables = all.into_iter().filter(|(_, rows)| !rows.is_empty());
        tables.map(|(headings, rows)| table(headings, &rows)).collect::<Vec<_>>().join("\n")
    }
}

/// The routes advertised to each peer: those of Services with their configured attributes, all others as they are sent.
fn routes<'a>(plan: &'a NodePlan, trial: &Trial) -> Vec<Route<'a>> {
    let mut routes = Vec::new();
    let mut configured: BTreeMap<(&str, IpNet), &Arc<RouteAttributes>> =
        plan.bgp.advertised().map(|(peer, prefix, attributes)| ((peer, prefix), attributes)).collect();
    // Pod networks have no configured attributes.
    let is_network = |prefix: &IpNet| plan.kernel.static_routes.get(prefix) == Some(&StaticRoute::Blackhole);
    for name in plan.bgp.sessions.keys() {
        for sent in trial.advertised(name) {
            let configured = configured.remove(&(&**name, sent.prefix)).filter(|_| !is_network(&sent.prefix));
            routes.push(Route::new(name, sent.prefix, Some(&sent.attributes), configured));
        }
    }
    // Configured routes that no session can carry at present.
    routes.extend(
        configured.into_iter().map(|((peer, prefix), attributes)| Route::new(peer, prefix, None, Some(attributes))),
    );
    routes.sort_by(|a, b| (a.peer, a.prefix).cmp(&(b.peer, b.prefix)));
    routes
}

/// The routes that ferrolb installs, and the learned ones that it does not, with the reason.
fn kernel(snapshot: &Snapshot, plan: &NodePlan, trial: &mut Trial) -> (Vec<KernelRoute>, Vec<[String; 3]>) {
    if plan.kernel.owner != Owner::Ferrolb {
        return (Vec::new(), Vec::new());
    }

    let mut learned = BTreeMap::new();
    let mut unused = Vec::new();
    for route in trial.learned() {
        let (prefix, route) = bgp_route(route);
        let is_foreign = snapshot.host.foreign_routes.iter().any(|route| route.prefix == prefix);
        let reason = match plan.kernel.installation(&prefix, &route) {
            Ok((metric, tunnel)) if !is_foreign => {
                let next_hops = route.next_hops.iter().map(|hop| hop.address).collect();
                let tunnel = (tunnel == Tunnel::Ipip).then_some("ipip");
                learned.insert(prefix, KernelRoute { prefix, kind: "unicast", next_hops, metric, tunnel });
                continue;
            }
            Err(NotInstalled::OtherProgram) if !is_foreign => "it is for Calico's agent or kube-proxy",
            Ok(_) | Err(_) => "this node has a route to it",
        };
        unused.push([prefix.to_string(), "the kernel".to_owned(), reason.to_owned()]);
    }

    let mut routes = Vec::new();
    for (prefix, route) in plan.kernel.static_routes.iter().filter(|(prefix, _)| !learned.contains_key(prefix)) {
        let (kind, next_hops) = match route.address() {
            Some(address) => ("unicast", vec![address]),
            None if *route == StaticRoute::Blackhole => ("blackhole", Vec::new()),
            None => continue,
        };
        // The output has the metric of learned routes only.
        routes.push(KernelRoute { prefix: *prefix, kind, next_hops, metric: 0, tunnel: None });
    }
    routes.extend(learned.into_values());
    (routes, unused)
}

fn as_path(attributes: &Attributes) -> Vec<u32> {
    attributes.as_path.0.iter().flat_map(|segment| segment.asns.iter().copied()).collect()
}

fn communities(attributes: &Attributes) -> BTreeSet<Community> {
    let standard = attributes.communities.iter().map(|community| {
        let (asn, value) = community.parts();
        Community::Standard(asn, value)
    });
    let large = attributes.large_communities.iter();
    standard.chain(large.map(|large| Community::Large(large.global, large.local1, large.local2))).collect()
}

fn cell<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn joined<T: ToString>(values: impl IntoIterator<Item = T>) -> Option<String> {
    let values: Vec<String> = values.into_iter().map(|value| value.to_string()).collect();
    (!values.is_empty()).then(|| values.join(" "))
}

// === impl Speaker ===

impl Speaker {
    fn new(identity: &Identity) -> Self {
        Self {
            asn: identity.asn,
            router_id: identity.router_id.address(),
            listen_address: identity.listen_addresses.iter().copied().find(IpAddr::is_ipv4),
            listen_port: identity.listen_port,
        }
    }
}

// === impl Peer ===

impl<'a> Peer<'a> {
    fn new(name: &'a str, session: &'a Session) -> Self {
        let (peer, policy) = (&*session.peer, &session.policy);
        let restart_time =
            peer.options.graceful_restart_time.unwrap_or_else(|| GracefulRestart::default().restart_time);
        let keepalive = Some(peer.timers.keepalive).filter(|time| *time != peer.timers.hold / 3);
        Self {
            name,
            address: match peer.endpoint {
                PeerEndpoint::Address(address) => Some(address),
                PeerEndpoint::Interface(_) => None,
            },
            port: peer.port,
            asn: match peer.remote_asn {
                RemoteAsn::Fixed(asn) => Some(asn),
                RemoteAsn::Internal => Some(peer.local_asn.unwrap_or(peer.my_asn)),
                RemoteAsn::External => None,
            },
            local_asn: peer.local_asn.unwrap_or(peer.my_asn),
            source_address: peer.source_address,
            password: match &peer.password {
                Password::Secret { name, key, .. } => Some(SecretKey { secret: name, key }),
                Password::None | Password::Inline(_) | Password::Missing(_) => None,
            },
            ttl_security: peer.options.ttl_security_hops,
            keepalive_time: keepalive.map(|time| time.as_secs()),
            restart_time: restart_time.as_secs(),
            next_hop_mode: match policy.next_hop {
                NextHopMode::Auto => "Auto",
                NextHopMode::Own => "Self",
                NextHopMode::Keep => "Keep",
            },
            allowed_local_asns: policy.allowed_local_asns,
            cluster_id: policy.cluster_id.filter(|_| policy.reflector_client),
        }
    }

    fn row(&self) -> Vec<String> {
        let usual_restart_time = GracefulRestart::default().restart_time.as_secs();
        let options = [
            self.password.as_ref().map(|SecretKey { secret, key }| format!("password={secret}/{key}")),
            self.ttl_security.map(|hops| format!("ttlSecurity={hops}")),
            self.keepalive_time.map(|time| format!("keepaliveTime={time}s")),
            (self.restart_time != usual_restart_time).then(|| format!("restartTime={}s", self.restart_time)),
            (self.next_hop_mode != "Auto").then(|| format!("nextHopMode={}", self.next_hop_mode)),
            (self.allowed_local_asns > 0).then(|| format!("allowedLocalAsns={}", self.allowed_local_asns)),
        ];
        vec![
            self.name.to_owned(),
            cell(self.asn),
            self.local_asn.to_string(),
            cell(self.source_address),
            cell(self.cluster_id.map(|id| format!("of cluster {id}"))),
            cell(joined(options.into_iter().flatten())),
        ]
    }
}

// === impl Route ===

impl<'a> Route<'a> {
    /// A route as it is sent; for the route of a Service, with its `configured` attributes.
    fn new(peer: &'a str, prefix: IpNet, sent: Option<&Attributes>, configured: Option<&Arc<RouteAttributes>>) -> Self {
        let next_hop = sent.map(|sent| match sent.next_hop {
            NextHop::Address(address) => address,
            NextHop::LinkLocal { global, .. } => global.into(),
        });
        let plain = Self {
            peer,
            prefix,
            next_hop: next_hop.filter(|address| !address.is_unspecified()),
            as_path: sent.map_or_default(as_path),
            communities: sent.map_or_default(communities),
            local_pref: sent.and_then(|sent| sent.local_pref).unwrap_or_default(),
            as_path_prepend: None,
            med: sent.and_then(|sent| sent.med),
            extended_communities: BTreeSet::new(),
            weight: None,
            graceful_shutdown: false,
        };
        let Some(configured) = configured else { return plain };
        Self {
            communities: configured.communities.clone(),
            local_pref: configured.local_pref.unwrap_or_default(),
            as_path_prepend: Some(configured.as_path_prepend).filter(|times| *times > 0),
            med: configured.med,
            extended_communities: configured.extended_communities.clone(),
            weight: configured.weight,
            graceful_shutdown: configured.graceful_shutdown,
            ..plain
        }
    }

    fn row(&self) -> Vec<String> {
        let mut communities: Vec<String> = self.communities.iter().map(ToString::to_string).collect();
        communities.extend(self.extended_communities.iter().map(ToString::to_string));
        communities.extend(self.graceful_shutdown.then(|| "graceful-shutdown".to_owned()));
        vec![
            self.peer.to_owned(),
            self.prefix.to_string(),
            cell(self.next_hop),
            cell(joined(&self.as_path)),
            cell(joined(communities)),
            cell(Some(self.local_pref).filter(|preference| *preference > 0)),
            cell(self.as_path_prepend),
            cell(self.med),
            cell(self.weight.map(|weight| weight.endpoints)),
        ]
    }
}

// === impl KernelRoute ===

impl KernelRoute {
    fn row(&self) -> Vec<String> {
        let through = self.tunnel.map(|tunnel| format!("through {tunnel}"));
        let next_hops = joined(self.next_hops.iter().map(ToString::to_string).chain(through));
        vec![self.prefix.to_string(), self.kind.to_owned(), cell(next_hops), self.metric.to_string()]
    }
}
