//! Flows that last through many faults: `lab flows-here`, which takes a [`Request`] in each line and answers with the state of all flows.

mod arrivals;
mod socket;
mod traffic;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use self::arrivals::ARRIVAL_INTERVAL;
use self::traffic::Client;
use crate::clock;
use crate::error::{Error, system};
use crate::report::print;

/// Interval in which a check looks at the flows.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The default pause between two exchanges of a flow.
const PAUSE: Duration = Duration::from_millis(20);

/// What a flow sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Traffic {
    /// Nothing, except during a check.
    Idle,
    /// A byte in each direction, 50 times a second.
    Busy,
    /// 32 KiB in each direction, 50 times a second.
    Bulk,
    /// Only the backend sends.
    Download,
    /// A UDP datagram of two fragments, 50 times a second. The flow breaks if the backend or the translation changes.
    Datagrams,
    /// A short UDP datagram, 50 times a second. The flow breaks if the backend changes, or the address or port that the backend sees.
    Session,
    /// A new TCP connection 20 times a second. One without a handshake counts as a failure.
    NewConnections,
    /// A new UDP flow of one datagram 20 times a second. One without an answer counts as a failure.
    NewFlows,
    /// 32 KiB in each direction, as often as possible.
    Flood,
    /// One short connection after the other, as fast as possible.
    Requests,
    /// One UDP datagram to each of 50,000 ports, to fill conntrack.
    Scan,
}

/// A TCP connection or a UDP flow of the client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flow {
    /// A number that rises with each flow.
    pub id: u32,
    /// The address of the Service.
    pub target: SocketAddr,
    /// What the flow sends.
    pub traffic: Traffic,
    /// The node of the backend, and the source address that the backend sees; `None`: it has not answered yet.
    pub backend: Option<(String, IpAddr)>,
    /// Number of exchanges so far.
    pub exchanges: u64,
    /// Number of new connections or flows that have failed so far.
    pub failures: u64,
    /// Whether the flow got no new answers during the last check.
    pub is_stalled: bool,
    /// The error that has ended the flow.
    pub error: Option<String>,
}

/// A line for `lab flows-here`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// The target, the traffic and the source port of each new flow.
    Open(Vec<(SocketAddr, Traffic, u16)>),
    Close(Vec<u32>),
    /// The pause between two exchanges, for the flows that are opened from now on.
    Pace(Duration),
    /// Wait at most this long until every flow has got new answers or has ended.
    Check(Duration),
}

// === impl Traffic ===

impl Traffic {
    /// The kinds of long-lived TCP connections.
    pub const TCP: [Self; 4] = [Self::Idle, Self::Busy, Self::Bulk, Self::Download];
    /// Octets in each direction of an exchange of [`Self::Bulk`] and [`Self::Flood`].
    pub(crate) const BLOCK: u16 = 32 * 1024;
}

// === impl Flow ===

impl Flow {
    /// Whether the flow worked at the last check.
    pub const fn works(&self) -> bool {
        !self.is_stalled && self.error.is_none()
    }
}

/// The hidden verb `flows-here`: runs until its standard input ends.
pub(crate) fn here() -> Result<u8, Error> {
    let mut clients = BTreeMap::new();
    let mut ids = 0..;
    let mut pause = PAUSE;
    for line in std::io::stdin().lines() {
        let request = line.and_then(|line| Ok(serde_json::from_str(&line)?)).map_err(system("read a request"))?;
        match request {
            Request::Open(flows) => {
                for ((target, traffic, port), id) in flows.into_iter().zip(&mut ids) {
                    clients.insert(id, Client::start(id, target, traffic, port, pause));
                }
            }
            Request::Close(closed) => clients.retain(|id, _| !closed.contains(id)),
            Request::Pace(new) => pause = new,
            Request::Check(timeout) => {
                clients.values().for_each(Client::begin_check);
                let all_are_checked = || clients.values().all(|client| !client.flow().is_stalled).then_some(());
                // The flows that are still stalled are part of the answer.
                clock::until("all flows are checked", timeout, POLL_INTERVAL, all_are_checked).ok();
            }
        }

        let flows: Vec<Flow> = clients.values().map(Client::flow).collect();
        print(&format!("{}\n", serde_json::json!(flows)))?;
    }
    Ok(0)
}
