//! Defence of announced addresses against other hosts on one interface (RFC 5227 §2.4 (b)): one announcement, then none
//! for [`DEFEND_INTERVAL`], so that two hosts that both defend an address do not flood the network.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use pnet_base::MacAddr;

/// Shortest time between two defences of an address (`DEFEND_INTERVAL`, RFC 5227 §1.1).
const DEFEND_INTERVAL: Duration = Duration::from_secs(10);

/// Time from a conflict to the defence. When an address moves within the cluster, the new owner's announcement may
/// arrive before its claim does by gossip: with the claim this node withdraws the address, and sends no defence. If the
/// other host repeats its announcement as this crate does (after 200 and 500 ms), the defence falls between two of
/// them, so that neighbours do not overwrite it at once.
const DEFEND_DELAY: Duration = Duration::from_millis(350);

/// Longest time from a node's probe to the announcement that follows it.
const PROBE_TO_ANNOUNCEMENT: Duration = Duration::from_millis(250);
/// Time from the announcement of a lost node that receives nothing to the defence: after the rest of its round, and before its next.
const REPEAT_DELAY: Duration = Duration::from_millis(20);

/// Defences on one interface: recent ones and pending ones.
#[derive(Debug, Default)]
pub(super) struct Defences {
    /// For each address, the time of the last conflict that led to a defence.
    last: BTreeMap<IpAddr, Instant>,
    /// For each address to defend, the time at which the defence is sent.
    due: BTreeMap<IpAddr, Instant>,
    /// For each address, the last request of another node that was answered.
    answered: BTreeMap<IpAddr, (MacAddr, Instant)>,
    /// For each address, the younger lost node that has announced it since the last defence.
    overwritten_by: BTreeMap<IpAddr, MacAddr>,
}

impl Defences {
    /// Schedules a defence of `vip`. Returns false, and schedules none, within [`DEFEND_INTERVAL`] of the last one.
    pub(super) fn request(&mut self, now: Instant, vip: IpAddr) -> bool {
        let last = self.last.get(&vip);
        let permitted = last.is_none_or(|last| now.saturating_duration_since(*last) >= DEFEND_INTERVAL);
        if permitted {
            self.last.insert(vip, now);
            self.due.entry(vip).or_insert(now + DEFEND_DELAY);
        }
        permitted
    }

    /// Schedules a defence of an API server's address.
    ///
    /// Deviation: this ignores [`DEFEND_INTERVAL`], which would leave the address to a Service. The other host yields or observes that
    /// interval itself, so there is no flood.
    pub(super) fn show_mark(&mut self, now: Instant, vip: IpAddr) {
        self.due.entry(vip).or_insert(now + DEFEND_DELAY);
    }

    /// Notes that a request of the node `mac` for `vip` was answered.
    pub(super) fn answered(&mut self, now: Instant, vip: IpAddr, mac: MacAddr) {
        self.answered.insert(vip, (mac, now));
        if self.overwritten_by.get(&vip) == Some(&mac) {
            self.due.entry(vip).or_insert(now + REPEAT_DELAY);
        }
    }

    /// Notes an announcement of a node that yields once its probe is answered. A defence follows that answer, since a router would keep the
    /// other node's hardware address for hours.
    pub(super) fn younger_node_announced(&mut self, vip: IpAddr, mac: MacAddr) {
        self.overwritten_by.insert(vip, mac);
    }

    /// Handles an announcement of the node `mac`. If that has ignored the answer to its probe, it receives nothing, and must not have the
    /// last word.
    ///
    /// Deviation: this ignores [`DEFEND_INTERVAL`]. No probe precedes a defence, so one never causes another.
    pub(super) fn node_announced(&mut self, now: Instant, vip: IpAddr, mac: MacAddr, is_member: bool) {
        if self.answered.remove(&vip).is_some_and(|(node, at)| node == mac && now < at + PROBE_TO_ANNOUNCEMENT) {
            // A member may be the new owner, whose claim is under way.
            let at = now + if is_member { DEFEND_DELAY } else { REPEAT_DELAY };
            let due = self.due.entry(vip).or_insert(at);
            *due = at.min(*due);
        }
    }

    /// Removes and returns an address whose defence is due.
    pub(super) fn next(&mut self, now: Instant) -> Option<IpAddr> {
        let (&vip, _) = self.due.iter().find(|(_, due)| **due <= now)?;
        self.due.remove(&vip);
        self.overwritten_by.remove(&vip);
        Some(vip)
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.due.values().min().copied()
    }

    /// Removes the addresses for which `keep` returns false.
    pub(super) fn retain(&mut self, keep: impl Fn(IpAddr) -> bool) {
        self.last.retain(|vip, _| keep(*vip));
        self.answered.retain(|vip, _| keep(*vip));
        self.overwritten_by.retain(|vip, _| keep(*vip));
        self.due.retain(|vip, _| keep(*vip));
    }
}
