//! The state of BGP and BFD as the admin socket reports it.

use std::time::SystemTime;

use ferrolb_bgp::driver::{self, MessageRecord};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::node::SessionError;

/// One of the two tables of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Direction {
    /// Adj-RIB-Out: the routes that the peer receives.
    Advertised,
    /// Adj-RIB-In: the routes that the peer has sent.
    Received,
}

/// BGP and BFD of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bgp {
    /// The node.
    pub node: String,
    /// Every configured peer of the node.
    pub peers: Vec<BgpPeer>,
    /// The listening sockets, and those that could not be opened.
    pub listeners: Vec<BgpListener>,
    /// Sentences about the sessions that are left to another BGP daemon on the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<String>,
    /// The names of the node's BGPPeers that are disabled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disabled: Vec<String>,
    /// Number of connections from addresses of no peer; they were closed.
    pub unknown_sources: u64,
}

/// A BGP peer and the session with it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpPeer {
    /// Name of the BGPPeer.
    pub name: String,
    /// Name of the node that the peer is; `None` for a router.
    #[serde(default)]
    pub node: Option<String>,
    /// Type of the peering: `node-to-node mesh`, `node specific` or `global`.
    #[serde(default)]
    pub peer_type: String,
    /// `ADDRESS:PORT`, or `INTERFACE:PORT` of an unnumbered peer.
    pub remote: String,
    /// AS number of the peer, from its OPEN or else from the configuration.
    pub asn: Option<u32>,
    /// Own AS number in this session.
    pub local_asn: u32,
    /// `Active` (the speaker opens the connection), `Passive` (the peer does) or `Both`.
    #[serde(default)]
    pub connection_mode: String,
    /// Idle, Connect, Active, OpenSent, OpenConfirm or Established.
    pub state: String,
    /// Time of the last change of state, RFC 3339.
    pub since: Option<String>,
    /// Number of times that the session was Established.
    pub established: u64,
    /// The last error, also while the session is up again.
    pub last_error: Option<String>,
    /// The parts of `last_error`, for the speaker's own faults.
    #[serde(skip)]
    pub error: Option<SessionError>,
    /// Time of the last error, RFC 3339.
    pub last_error_at: Option<String>,
    /// Error that prevents the session at present.
    pub problem: Option<String>,
    /// Whether that error is a password that the peer does not have yet.
    #[serde(skip)]
    pub has_former_password: bool,
    /// Whether the BGPPeerOptions drain the peer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drained: bool,
    /// The reason why it still carries traffic then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_obstacle: Option<String>,
    /// The peer whose session must be back before a change resets this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset_awaits: Option<String>,
    /// The parameters of the session while it is Established.
    pub session: Option<BgpSession>,
    /// Routes by address family.
    pub families: Vec<BgpFamily>,
    /// Number of messages since the start of the speaker, sent and received.
    pub messages: (u64, u64),
    /// The BFD session with the peer.
    pub bfd: Option<BfdSession>,
}

/// A route that the speaker installs in the kernel's main table.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KernelRoute {
    /// The prefix.
    pub prefix: String,
    /// `unicast` or `blackhole`.
    pub kind: String,
    /// The next hops of a unicast route.
    pub next_hops: Vec<KernelNextHop>,
    /// The metric.
    pub metric: u32,
    /// `installed`, `stale` (from before a restart), or why the kernel refuses the route; with another program's route that is in the way.
    pub state: String,
}

/// The route of packets to an address, and the paths to choose from.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RouteExplanation {
    /// The explanation in one sentence.
    pub summary: String,
    /// The route of this speaker with the longest prefix that contains the address.
    pub kernel: Option<KernelRoute>,
    /// The paths to the longest prefix that contains the address and is installed or advertised.
    pub paths: Vec<RoutePath>,
    /// The Node whose pod network contains the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The state of the BGP session with that Node, with its last error; `None`: there is no such session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// The reason why the pods of that Node have no working route, as in the metric `ferrolb_nodes_without_route`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

/// A path that a peer advertises.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RoutePath {
    /// Name of the peer.
    pub peer: String,
    /// Name of the node that the peer is; `None` for a router.
    pub node: Option<String>,
    /// The route.
    pub route: BgpRoute,
}

/// A next hop of a route of the kernel.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KernelNextHop {
    /// Address of the router.
    pub gateway: String,
    /// Name of the interface.
    pub interface: String,
    /// Share of the traffic.
    pub weight: u16,
}

/// The negotiated parameters of a session.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpSession {
    /// Own end of the connection, `ADDRESS:PORT`.
    pub local: String,
    /// The peer's end of the connection.
    pub remote: String,
    /// Own BGP Identifier.
    pub router_id: String,
    /// BGP Identifier of the peer.
    pub peer_router_id: String,
    /// Host name that the peer reports.
    pub host: Option<String>,
    /// Hold time in seconds; 0: none.
    pub hold_time: u64,
    /// Seconds for which the peer may keep this node's routes after the session, by graceful restart.
    #[serde(default)]
    pub stale_time: u64,
    /// Capabilities of both ends.
    pub capabilities: Vec<String>,
}

/// The routes of one address family in a session.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpFamily {
    /// `ipv4` or `ipv6`.
    pub family: String,
    /// Number of prefixes to advertise.
    pub desired: usize,
    /// Number of prefixes that were advertised.
    pub sent: usize,
    /// Number of prefixes that were received.
    pub received: usize,
    /// Reasons why prefixes are not advertised.
    pub unsent: Option<String>,
}

/// A BFD session.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BfdSession {
    /// Up, Down, Init or AdminDown.
    pub state: String,
    /// Time of the last change of state, RFC 3339.
    pub since: String,
    /// The diagnostic: why the session is down, or was the last time.
    pub cause: Option<String>,
    /// Detection time in milliseconds; `None`: not negotiated.
    pub detection_ms: Option<u64>,
    /// Whether the node's echo packets return; `None`: it sends none, or has just begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub echo_returns: Option<bool>,
    /// The same for the peer's echo packets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_echo_returns: Option<bool>,
    /// Error that prevents sending or receiving.
    pub problem: Option<String>,
}

/// A listening socket.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpListener {
    /// The TCP port.
    pub port: u16,
    /// The VRF that the socket is bound to.
    pub device: Option<String>,
    /// Error of the last attempt to open the socket. More attempts follow.
    pub error: Option<String>,
}

/// A route of the Adj-RIB-Out or Adj-RIB-In.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpRoute {
    /// The prefix.
    pub prefix: String,
    /// Path identifier (RFC 7911); 0 without.
    pub path_id: u32,
    /// NEXT_HOP.
    pub next_hop: String,
    /// AS_PATH, the last AS first.
    pub as_path: String,
    /// `igp`, `egp` or `incomplete`.
    pub origin: String,
    /// LOCAL_PREF; `None`: not in the message.
    pub local_pref: Option<u32>,
    /// MULTI_EXIT_DISC; `None`: not in the message.
    pub med: Option<u32>,
    /// Standard, extended and large communities.
    pub communities: Vec<String>,
    /// `best`, `stale`, or why the route is rejected.
    pub remarks: Vec<String>,
}

/// A message of a session as it was sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpMessage {
    /// Time to the microsecond.
    pub at: Timestamp,
    /// Name of the BGPPeer.
    pub peer: String,
    /// Whether the speaker sent the message; otherwise the peer did.
    pub sent: bool,
    /// Own end of the connection, `ADDRESS:PORT`.
    pub local: String,
    /// The peer's end of the connection.
    pub remote: String,
    /// Own AS number.
    pub local_asn: u32,
    /// AS number of the peer; 0 before its OPEN.
    pub remote_asn: u32,
    /// Whether AS numbers in the message have four octets.
    pub four_octet_as: bool,
    /// Whether NLRI in the message have path identifiers.
    pub add_path: bool,
    /// The message with its header, in hexadecimal.
    pub message: String,
    /// Number of messages before this one that were dropped because the client was too slow.
    pub missed: u64,
}

/// The Adj-RIB-Out or Adj-RIB-In of several peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BgpTables {
    /// Names of the peers.
    pub peers: Vec<String>,
    /// Number of prefixes.
    pub prefixes: usize,
    /// Records of an MRT file (TABLE_DUMP_V2, RFC 6396), in hexadecimal.
    pub mrt: String,
}

// === impl BgpPeer ===

impl BgpPeer {
    /// Whether the session is Established.
    pub fn is_established(&self) -> bool {
        self.state == "Established"
    }

    /// Sentences about a drain of the peer, and about a change that the session does not have yet.
    pub fn maintenance(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if let Some(obstacle) = self.drain_obstacle.as_ref().filter(|_| self.is_established()) {
            sentences.push(format!("it has drain: true, but is still needed: {obstacle}"));
        } else if self.drained {
            sentences.push("it is drained by its BGPPeerOptions".to_owned());
        }
        if let Some(other) = &self.reset_awaits {
            sentences.push(format!("a change that resets the session waits until the session with {other} is back"));
        }
        sentences
    }
}

// === impl BgpMessage ===

impl From<&MessageRecord> for BgpMessage {
    fn from(recorded: &MessageRecord) -> Self {
        let since = recorded.at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let micros = i64::try_from(since.as_micros()).unwrap_or(i64::MAX);
        Self {
            at: Timestamp::from_microsecond(micros).unwrap_or(Timestamp::MAX),
            peer: recorded.peer.to_string(),
            sent: recorded.direction == driver::Direction::Sent,
            local: recorded.local.to_string(),
            remote: recorded.remote.to_string(),
            local_asn: recorded.local_asn,
            remote_asn: recorded.remote_asn,
            four_octet_as: recorded.four_octet_as,
            add_path: recorded.add_path,
            message: hex::encode(&recorded.message),
            missed: recorded.missed,
        }
    }
}

impl BgpMessage {
    /// The message for `ferrolb_bgp::dissect`; `None`: a field is invalid.
    pub fn to_recorded(&self) -> Option<MessageRecord> {
        Some(MessageRecord {
            peer: self.peer.as_str().into(),
            at: self.at.into(),
            direction: if self.sent { driver::Direction::Sent } else { driver::Direction::Received },
            local: self.local.parse().ok()?,
            remote: self.remote.parse().ok()?,
            local_asn: self.local_asn,
            remote_asn: self.remote_asn,
            four_octet_as: self.four_octet_as,
            add_path: self.add_path,
            message: hex::decode(&self.message).ok()?.into(),
            missed: self.missed,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_message_survives_the_socket() {
        let recorded = MessageRecord {
            peer: "tor-1".into(),
            at: SystemTime::UNIX_EPOCH + Duration::from_micros(1_700_000_000_000_042),
            direction: driver::Direction::Received,
            local: "[2001:db8::1]:40000".parse().unwrap(),
            remote: "[fe80::2%3]:179".parse().unwrap(),
            local_asn: 4_200_000_001,
            remote_asn: 0,
            four_octet_as: true,
            add_path: false,
            message: (0..=255).collect::<Vec<u8>>().into(),
            missed: 7,
        };
        let line = serde_json::to_string(&BgpMessage::from(&recorded)).unwrap();
        let read: BgpMessage = serde_json::from_str(&line).unwrap();
        assert_eq!(read.to_recorded(), Some(recorded));
        let broken = BgpMessage { message: "0g".to_owned(), ..read };
        assert_eq!(broken.to_recorded(), None);
    }
}
