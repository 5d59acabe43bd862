//! Metrics of BGP and BFD sessions by peer, made at each scrape from the last status.
//!
//! A peer is named `ADDRESS:PORT`, as MetalLB names it (BFD: `ADDRESS`); peers in a VRF have the label `vrf`.

use std::collections::HashMap;
use std::sync::Arc;

use ferrolb_bfd::driver::{ObservedState, Peer, SessionStatus};
use ferrolb_bgp::driver::{PeerConfig, PeerStatus, Status};
use ferrolb_bgp::rib::PeerName;
use ferrolb_bgp::session::State;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType};

use super::addresses::{family, label};
use crate::node;

/// A metric of a BGP session: name, help, type and value.
type BgpMetric = (&'static str, &'static str, MetricType, fn(&PeerStatus) -> u64);
/// A metric of a BFD session: name, help, type and value.
type BfdMetric = (&'static str, &'static str, MetricType, fn(&SessionStatus) -> u64);

const BGP_METRICS: [BgpMetric; 19] = [
    ("metallb_bgp_session_up", "1 if the session is up", MetricType::GAUGE, |peer| {
        u64::from(peer.session.state == State::Established)
    }),
    ("metallb_bgp_announced_prefixes_total", "Prefixes advertised to the peer", MetricType::GAUGE, |peer| {
        sum(peer.routes.sent.iter().map(|(_, sent)| *sent))
    }),
    (
        "metallb_bgp_pending_prefixes_total",
        "Prefixes that are still to be advertised to the peer",
        MetricType::GAUGE,
        |peer| {
            let (desired, sent) = (&peer.routes.desired, &peer.routes.sent);
            sum(desired.iter().map(|(family, desired)| desired.saturating_sub(*sent.get(family))))
        },
    ),
    ("metallb_bgp_received_prefixes_total", "Prefixes received from the peer", MetricType::GAUGE, |peer| {
        sum(peer.routes.received.iter().map(|(_, count)| count.number))
    }),
    ("metallb_bgp_updates_total", "UPDATE messages sent", MetricType::COUNTER, |peer| peer.routes.updates_sent),
    ("metallb_bgp_updates_total_received", "UPDATE messages received", MetricType::COUNTER, |peer| {
        peer.session.counters.updates_received
    }),
    ("metallb_bgp_opens_sent", "OPEN messages sent", MetricType::COUNTER, |peer| peer.session.counters.opens_sent),
    ("metallb_bgp_opens_received", "OPEN messages received", MetricType::COUNTER, |peer| {
        peer.session.counters.opens_received
    }),
    ("metallb_bgp_notifications_sent", "NOTIFICATION messages sent", MetricType::COUNTER, |peer| {
        peer.session.counters.notifications_sent
    }),
    ("ferrolb_bgp_notifications_received_total", "NOTIFICATION messages received", MetricType::COUNTER, |peer| {
        peer.session.counters.notifications_received
    }),
    ("metallb_bgp_keepalives_sent", "KEEPALIVE messages sent", MetricType::COUNTER, |peer| {
        peer.session.counters.keepalives_sent
    }),
    ("metallb_bgp_keepalives_received", "KEEPALIVE messages received", MetricType::COUNTER, |peer| {
        peer.session.counters.keepalives_received
    }),
    ("metallb_bgp_route_refresh_sent", "ROUTE-REFRESH messages sent", MetricType::COUNTER, |peer| {
        peer.session.counters.route_refresh_sent
    }),
    ("metallb_bgp_total_sent", "Messages sent", MetricType::COUNTER, |peer| {
        let counters = &peer.session.counters;
        counters.opens_sent
            + counters.keepalives_sent
            + counters.notifications_sent
            + counters.route_refresh_sent
            + peer.routes.updates_sent
    }),
    ("metallb_bgp_total_received", "Messages received", MetricType::COUNTER, |peer| {
        let counters = &peer.session.counters;
        counters.opens_received
            + counters.keepalives_received
            + counters.notifications_received
            + counters.route_refresh_received
            + counters.updates_received
    }),
    ("ferrolb_bgp_sessions_established_total", "Times the session came up", MetricType::COUNTER, |peer| {
        peer.session.established
    }),
    (
        "ferrolb_bgp_connections_refused_total",
        "Connections from the peer that were refused",
        MetricType::COUNTER,
        |peer| peer.session.counters.refused,
    ),
    (
        "ferrolb_bgp_malformed_attributes_withdrawn_total",
        "Malformed attributes received whose routes were treated as withdrawn (RFC 7606)",
        MetricType::COUNTER,
        |peer| peer.malformed.withdrawn,
    ),
    (
        "ferrolb_bgp_malformed_attributes_discarded_total",
        "Malformed attributes received that were discarded while their routes were kept (RFC 7606)",
        MetricType::COUNTER,
        |peer| peer.malformed.discarded,
    ),
];

const BFD_METRICS: [BfdMetric; 8] = [
    ("metallb_bfd_session_up", "1 if the BFD session is up", MetricType::GAUGE, |session| {
        u64::from(session.status.state == ferrolb_bfd::State::Up)
    }),
    ("metallb_bfd_control_packet_input", "BFD control packets received", MetricType::COUNTER, |session| {
        session.status.counters.received
    }),
    ("metallb_bfd_control_packet_output", "BFD control packets sent", MetricType::COUNTER, |session| {
        session.status.counters.sent
    }),
    ("metallb_bfd_echo_packet_input", "BFD echo packets that have returned", MetricType::COUNTER, |session| {
        session.status.counters.echo_received
    }),
    ("metallb_bfd_echo_packet_output", "BFD echo packets sent", MetricType::COUNTER, |session| {
        session.status.counters.echo_sent
    }),
    ("metallb_bfd_session_up_events", "Times the BFD session came up", MetricType::COUNTER, |session| {
        session.status.counters.ups
    }),
    ("metallb_bfd_session_down_events", "Times the BFD session went down", MetricType::COUNTER, |session| {
        session.status.counters.downs
    }),
    ("ferrolb_bfd_late_packets_total", "BFD packets that this host sent too late", MetricType::COUNTER, |session| {
        session.status.counters.late
    }),
];

const REALTIME: (&str, &str) = ("ferrolb_bfd_realtime", "1 if the BFD thread has real-time priority");
const UNKNOWN_SOURCES: (&str, &str) =
    ("ferrolb_bgp_unknown_sources_total", "BGP connections that were closed because they match no peer");

/// A peer and its labels.
#[derive(Debug, Clone)]
struct Row {
    name: PeerName,
    /// `ADDRESS:PORT`.
    peer: String,
    vrf: Option<String>,
    /// The BFD session with the peer.
    bfd: Option<Peer>,
}

/// Input from which the metrics are computed.
#[derive(Debug, Default)]
struct Latest {
    rows: Vec<Row>,
    status: Option<Arc<Status>>,
    observed: Option<Arc<ObservedState>>,
}

/// The collector. Clones share their state.
#[derive(Debug, Clone)]
pub(super) struct Sessions {
    latest: Arc<Mutex<Latest>>,
    descs: Arc<[Desc]>,
}

fn sum(counts: impl Iterator<Item = usize>) -> u64 {
    u64::try_from(counts.sum::<usize>()).unwrap_or(u64::MAX)
}

// === impl Sessions ===

impl Sessions {
    pub(super) fn new() -> prometheus::Result<Self> {
        let bgp_metrics = BGP_METRICS.iter().map(|(name, help, _, _)| (*name, *help));
        let bfd_metrics = BFD_METRICS.iter().map(|(name, help, _, _)| (*name, *help));
        let desc = |(name, help): (&str, &str)| Desc::new(name.to_owned(), help.to_owned(), Vec::new(), HashMap::new());
        let descs =
            bgp_metrics.chain(bfd_metrics).chain([REALTIME, UNKNOWN_SOURCES]).map(desc).collect::<Result<_, _>>()?;
        Ok(Self { latest: Arc::default(), descs })
    }

    /// Sets the routers and the state of their sessions. `label` returns the label of a peer.
    pub(super) fn set(&self, sessions: &node::Sessions, label: impl Fn(&PeerConfig) -> String) {
        let row = |peer: &PeerConfig| Row {
            name: peer.name.clone(),
            peer: label(peer),
            vrf: peer.transport.device.clone(),
            bfd: sessions.bfd_session(&peer.name).cloned(),
        };
        *self.latest.lock() = Latest {
            rows: sessions.routers().map(row).collect(),
            status: Some(Arc::clone(sessions.status())),
            observed: sessions.bfd_status().cloned(),
        };
    }
}

impl Collector for Sessions {
    fn desc(&self) -> Vec<&Desc> {
        self.descs.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let latest = self.latest.lock();
        let mut families = Vec::new();
        if let Some(status) = &latest.status {
            for (name, help, kind, value) in BGP_METRICS {
                let of = |row: &Row| {
                    let peer = status.peers.get(&row.name)?;
                    Some(metric(labels(&row.peer, row), kind, value(peer)))
                };
                families.push(family((name, help), kind, latest.rows.iter().filter_map(of).collect()));
            }
            families.push(family(
                UNKNOWN_SOURCES,
                MetricType::COUNTER,
                vec![metric(Vec::new(), MetricType::COUNTER, status.unknown_sources)],
            ));
        }
        if let Some(observed) = &latest.observed {
            for (name, help, kind, value) in BFD_METRICS {
                let of = |row: &Row| {
                    let bfd = row.bfd.as_ref()?;
                    let session = observed.sessions.get(bfd)?;
                    Some(metric(labels(&bfd.address.to_string(), row), kind, value(session)))
                };
                families.push(family((name, help), kind, latest.rows.iter().filter_map(of).collect()));
            }
            families.push(family(
                REALTIME,
                MetricType::GAUGE,
                vec![metric(Vec::new(), MetricType::GAUGE, u64::from(observed.realtime))],
            ));
        }
        families
    }
}

fn labels(peer: &str, row: &Row) -> Vec<LabelPair> {
    let vrf = row.vrf.as_deref().map(|vrf| label(("vrf", vrf)));
    [label(("peer", peer))].into_iter().chain(vrf).collect()
}

fn metric(labels: Vec<LabelPair>, kind: MetricType, value: u64) -> Metric {
    let mut metric = Metric::from_label(labels);
    #[expect(clippy::cast_precision_loss, reason = "exact up to 2^53")]
    let value = value as f64;
    if kind == MetricType::COUNTER {
        let mut counter = Counter::default();
        counter.set_value(value);
        metric.set_counter(counter);
    } else {
        let mut gauge = Gauge::default();
        gauge.set_value(value);
        metric.set_gauge(gauge);
    }
    metric
}
