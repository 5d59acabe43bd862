//! Dumps of BGP: messages as they are sent and received, and the Adj-RIB-Out or Adj-RIB-In of several peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use ferrolb_bgp::dissect::{TablePeer, Tables};
use ferrolb_bgp::driver::MessageRecord;
use ferrolb_bgp::rib::PeerName;
use ferrolb_bgp::session::Session;
use ferrolb_bgp::wire::Attributes;
use ipnet::IpNet;
use tokio::sync::mpsc;

use super::BgpSpeaker;
use crate::admin::{BgpTables, Direction};
use crate::node::Sessions;

/// Capacity of a client's queue: 2 MB of ordinary messages. More are dropped and counted.
const CAPACITY: usize = 512;

// === impl BgpSpeaker ===

impl BgpSpeaker {
    /// Starts to record the messages of a peer, or of all; returns their names.
    pub(in crate::run) async fn record(
        &self,
        sessions: &Sessions,
        peer: Option<&str>,
    ) -> Result<(Vec<String>, mpsc::Receiver<MessageRecord>), String> {
        let names = select_peers(sessions, peer)?;
        let handle = self.handle().ok_or("this node has no BGP peer")?;
        let (to, recording) = mpsc::channel(CAPACITY);
        for name in &names {
            handle.record(name, to.clone()).await.map_err(|error| format!("{name}: {error}"))?;
        }
        Ok((names.iter().map(ToString::to_string).collect(), recording))
    }

    /// The Adj-RIB-Out or Adj-RIB-In of a peer, or of all with an Established session.
    pub(in crate::run) fn tables(
        &self,
        sessions: &Sessions,
        peer: Option<&str>,
        direction: Direction,
    ) -> Result<BgpTables, String> {
        let names = select_peers(sessions, peer)?;
        let handle = self.handle().ok_or("this node has no BGP peer")?;
        let status = sessions.status();
        let session = |name: &PeerName| status.peers.get(name)?.session.session.clone();
        let up: Vec<(PeerName, Arc<Session>)> =
            names.into_iter().filter_map(|name| session(&name).map(|session| (name, session))).collect();
        let mut routes = BTreeMap::<IpNet, Vec<(u16, Arc<Attributes>)>>::new();
        for (number, (name, _)) in (0_u16..).zip(&up) {
            let mut add = |prefix, attributes| routes.entry(prefix).or_default().push((number, attributes));
            match direction {
                Direction::Advertised => handle
                    .advertised(name)
                    .unwrap_or_default()
                    .into_iter()
                    .for_each(|route| add(route.prefix, route.attributes)),
                Direction::Received => handle
                    .received(name)
                    .unwrap_or_default()
                    .into_iter()
                    .for_each(|route| add(route.prefix, route.attributes)),
            }
        }
        let peers: Vec<TablePeer> = up.iter().map(|(_, session)| table_peer(session)).collect();
        let own = up.first().map_or(std::net::Ipv4Addr::UNSPECIFIED, |(_, session)| session.sent.router_id);
        #[expect(clippy::disallowed_methods, reason = "an MRT file has the time of day")]
        let mut tables = Tables::new(SystemTime::now(), own, &self.node, &peers);
        for (prefix, entries) in &routes {
            tables.prefix(*prefix, entries.iter().map(|(peer, attributes)| (*peer, attributes.as_ref())));
        }
        Ok(BgpTables {
            peers: up.iter().map(|(name, _)| name.to_string()).collect(),
            prefixes: routes.len(),
            mrt: hex::encode(tables.finish()),
        })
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
pub(in crate::run) fn no_peer(sessions: &Sessions, peer: &str) -> String {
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
