//! Dumps of BGP: messages as they are sent and received, and the Adj-RIB-Out or Adj-RIB-In of several peers.

use std::sync::Arc;
use std::time::SystemTime;

use ferrolb_bgp::dissect::{TablePeer, Tables};
use ferrolb_bgp::driver::{MessageRecord, RibHandle};
use ferrolb_bgp::rib::PeerName;
use ferrolb_bgp::session::Session;
use ferrolb_bgp::wire::Attributes;
use ipnet::IpNet;
use tokio::sync::mpsc;

use super::drivers::BgpSpeaker;
use super::status::{advertised_row, received_row};
use crate::admin::{BgpTables, Direction, Reply};
use crate::node::{Node, Sessions};
use crate::plan::withheld_routes;

/// Capacity of a client's queue: 2 MB of ordinary messages. More are dropped and counted.
const CAPACITY: usize = 512;
const NO_PEERS: &str = "this node has no BGP peer";

// === impl BgpSpeaker ===

impl BgpSpeaker {
    /// Starts to record the messages of a peer, or of all; returns their names.
    pub(in crate::run) async fn record(
        &self,
        sessions: &Sessions,
        peer: Option<&str>,
    ) -> Result<(Vec<String>, mpsc::Receiver<MessageRecord>), String> {
        let names = select_peers(sessions, peer)?;
        let handle = self.handle().ok_or(NO_PEERS)?;
        let (to, recording) = mpsc::channel(CAPACITY);
        for name in &names {
            handle.record(name, to.clone()).await.map_err(|error| format!("{name}: {error}"))?;
        }
        Ok((names.iter().map(ToString::to_string).collect(), recording))
    }

    /// The Adj-RIB-Out or Adj-RIB-In of a peer, as a list of [`BgpRoute`](crate::admin::BgpRoute).
    pub(in crate::run) fn adjacent_routes(
        &self,
        sessions: &Sessions,
        peer: &str,
        direction: Direction,
    ) -> Result<Reply, String> {
        select_peers(sessions, Some(peer))?;
        let (rib, peer) = (self.rib().ok_or(NO_PEERS)?, PeerName::from(peer));
        Ok(match direction {
            Direction::Advertised => {
                Reply::list(move || rib.advertised(&peer).into_iter().flatten().map(|route| advertised_row(&route)))
            }
            Direction::Received => {
                Reply::list(move || rib.received(&peer).into_iter().flatten().map(|route| received_row(&route)))
            }
        })
    }

    /// The routes that a node does not advertise to a peer.
    pub(in crate::run) fn withheld_routes(node: &Node, peer: String) -> Result<Reply, String> {
        select_peers(node.sessions(), Some(&peer))?;
        let (snapshot, plan) = (node.snapshot().clone(), Arc::clone(node.plan()));
        Ok(Reply::deferred(move || withheld_routes(&snapshot, &plan, &peer)))
    }

    /// The Adj-RIB-Out or Adj-RIB-In of a peer, or of all with an Established session, as [`BgpTables`].
    pub(in crate::run) fn tables(
        &self,
        sessions: &Sessions,
        peer: Option<&str>,
        direction: Direction,
    ) -> Result<Reply, String> {
        let names = select_peers(sessions, peer)?;
        let (rib, node) = (self.rib().ok_or(NO_PEERS)?, self.node.clone());
        let status = sessions.status();
        let session = |name: &PeerName| status.peers.get(name)?.session.session.clone();
        let up: Vec<(PeerName, Arc<Session>)> =
            names.into_iter().filter_map(|name| session(&name).map(|session| (name, session))).collect();
        Ok(Reply::deferred(move || mrt(&rib, &node, &up, direction)))
    }
}

/// The tables of these peers as an MRT file (RFC 6396).
fn mrt(rib: &RibHandle, node: &str, up: &[(PeerName, Arc<Session>)], direction: Direction) -> BgpTables {
    let mut routes: Vec<(IpNet, u16, Arc<Attributes>)> = Vec::new();
    for (number, (name, _)) in (0_u16..).zip(up) {
        match direction {
            Direction::Advertised => routes.extend(
                rib.advertised(name).into_iter().flatten().map(|route| (route.prefix, number, route.attributes)),
            ),
            Direction::Received => routes
                .extend(rib.received(name).into_iter().flatten().map(|route| (route.prefix, number, route.attributes))),
        }
    }
    routes.sort_by_key(|(prefix, ..)| *prefix);
    let peers: Vec<TablePeer> = up.iter().map(|(_, session)| table_peer(session)).collect();
    let own = up.first().map_or(std::net::Ipv4Addr::UNSPECIFIED, |(_, session)| session.sent.router_id);
    #[expect(clippy::disallowed_methods, reason = "an MRT file has the time of day")]
    let (mut tables, mut prefixes) = (Tables::new(SystemTime::now(), own, node, &peers), 0);
    for entries in routes.chunk_by(|one, other| one.0 == other.0) {
        let Some((prefix, ..)) = entries.first() else { continue };
        tables.prefix(*prefix, entries.iter().map(|(_, peer, attributes)| (*peer, attributes.as_ref())));
        prefixes += 1;
    }
    BgpTables {
        peers: up.iter().map(|(name, _)| name.to_string()).collect(),
        prefixes,
        mrt: hex::encode(tables.finish()),
    }
}

/// The peer of this name, or all peers.
fn select_peers(sessions: &Sessions, peer: Option<&str>) -> Result<Vec<PeerName>, String> {
    let all = sessions.peers().iter().map(|config| config.name.clone());
    match peer {
        None => Ok(all.collect()),
        Some(peer) => {
            let found: Vec<PeerName> = all.filter(|name| name.as_str() == peer).collect();
            if found.is_empty() { Err(no_peer(sessions, peer)) } else { Ok(found) }
        }
    }
}

/// The error message for a peer that does not exist.
pub(super) fn no_peer(sessions: &Sessions, peer: &str) -> String {
    if sessions.is_disabled(peer) {
        return format!("the BGP peer {peer:?} has no session, because its BGPPeerOptions have disabled: true");
    }
    let known: Vec<&str> = sessions.peers().iter().map(|config| config.name.as_str()).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    format!("this node has no BGP peer {peer:?}; it has: {known}")
}

fn table_peer(session: &Session) -> TablePeer {
    TablePeer {
        router_id: session.received.router_id,
        address: session.endpoints.remote.ip(),
        asn: session.received.asn,
    }
}
