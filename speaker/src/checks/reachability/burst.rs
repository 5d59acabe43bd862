//! Bursts: up to three probes of one node, which end at the first answer.
//!
//! The probes overlap, so that a burst tolerates both two lost probes and a round trip of nearly its whole duration.
//!
//! ```text
//! 0 ms       100        200        300
//! ping ─────────────────────────────┤
//!            ping, ports ───────────┤
//!                       ping, ports ┤
//! ```
//!
//! A connection to the kubelet's port is reset before its handshake ends, so the kubelet logs nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::NodeName;

/// The kubelet's port, which a firewall that drops pings is the most likely to allow. No listener is needed.
const KUBELET_PORT: u16 = 10250;
/// Number of probes of a burst.
const PROBES: u8 = 3;
/// Time between two probes, and after the last: longer than a round trip in a cluster.
const SPACING: Duration = Duration::from_millis(100);
/// Least time between the bursts to two nodes if each may take an ARP request, whose rate switches limit.
pub(super) const ARP_PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of concurrent bursts of former members; each takes up to nine sockets. Further bursts wait.
const MAX_CONCURRENT: usize = 16;

/// An ICMP echo request to a node, and one packet to each of some ports. An answer to any of them counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// Name of the node.
    pub node: NodeName,
    /// Its gossip address.
    pub address: SocketAddr,
    /// Whether the node is a member. Its speaker then sends packets by itself, which are no answers.
    pub is_member: bool,
    /// Number of the burst, and of the probe within it.
    burst: u64,
    attempt: u8,
}

/// The result of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeResult {
    /// The kernel replied, accepted or refused: the machine is up.
    Answered,
    /// No answer, but a former member has sent a request of its own: the machine is up, and may receive nothing.
    OneWay,
    /// No answer in time, or the neighbours report the host as unreachable.
    Silent,
    /// The probe could not be sent.
    Failed,
}

/// The running bursts, at most one of each node.
#[derive(Debug, Clone, Default)]
pub(super) struct Bursts {
    running: BTreeMap<NodeName, Burst>,
    started: u64,
}

#[derive(Debug, Clone)]
struct Burst {
    /// The next probe, and its time; `None`: all are sent.
    probe: Probe,
    due: Option<Instant>,
    /// The attempts that have ended without an answer.
    unanswered: BTreeSet<u8>,
    has_failed: bool,
    is_one_way: bool,
}

// === impl Probe ===

impl Probe {
    /// The TCP ports to send a SYN to. A firewall may have changed since a node's last burst as a member, so a former member is also
    /// probed at the ports that its speaker has used.
    pub const fn tcp_ports(&self) -> &'static [u16] {
        match (self.attempt, self.is_member) {
            (0, _) => &[],
            (_, true) => &[KUBELET_PORT],
            (_, false) => &[KUBELET_PORT, ferrolb_bgp::driver::PORT],
        }
    }

    /// The UDP port to send an empty datagram to, which a kernel without a speaker refuses by ICMP.
    pub const fn udp_port(&self) -> Option<u16> {
        if self.attempt == 0 || self.is_member { None } else { Some(self.address.port()) }
    }

    /// Time to wait for an answer.
    pub fn timeout(&self) -> Duration {
        SPACING * u32::from(PROBES - self.attempt)
    }
}

// === impl Bursts ===

impl Bursts {
    /// Whether the burst of another former member may start. Those of members are limited by their rate.
    pub(super) fn has_room(&self) -> bool {
        self.running.values().filter(|burst| !burst.probe.is_member).count() < MAX_CONCURRENT
    }

    pub(super) fn start(&mut self, now: Instant, node: NodeName, address: SocketAddr, is_member: bool) {
        self.started += 1;
        let probe = Probe { node: node.clone(), address, is_member, burst: self.started, attempt: 0 };
        self.running.insert(
            node,
            Burst { probe, due: Some(now), unanswered: BTreeSet::new(), has_failed: false, is_one_way: false },
        );
    }

    /// Ends a node's burst. The results of its probes are then ignored.
    pub(super) fn cancel(&mut self, node: &NodeName) {
        self.running.remove(node);
    }

    pub(super) fn poll(&mut self, now: Instant) -> Option<Probe> {
        let burst = self.running.values_mut().find(|burst| burst.due.is_some_and(|at| at <= now))?;
        let probe = burst.probe.clone();
        burst.probe.attempt += 1;
        burst.due = (burst.probe.attempt < PROBES).then_some(now + SPACING);
        Some(probe)
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.running.values().filter_map(|burst| burst.due).min()
    }

    /// Handles the result of a probe. Returns that of its burst, if the burst ends with it.
    pub(super) fn result(&mut self, probe: &Probe, mut result: ProbeResult) -> Option<ProbeResult> {
        let burst = self.running.get_mut(&probe.node).filter(|burst| burst.probe.burst == probe.burst)?;
        if result != ProbeResult::Answered {
            burst.has_failed |= result == ProbeResult::Failed;
            burst.is_one_way |= result == ProbeResult::OneWay;
            burst.unanswered.insert(probe.attempt);
            if burst.unanswered.len() < PROBES.into() {
                return None;
            }
            if burst.is_one_way {
                result = ProbeResult::OneWay;
            } else if burst.has_failed {
                result = ProbeResult::Failed;
            }
        }

        self.cancel(&probe.node);
        Some(result)
    }
}
