//! The nodes that have just booted. Each speaker publishes the boot ID of its machine, so a new ID is a boot.
//!
//! After a boot, a node's pods are used again `BOOT_GRACE` after its speaker is back. If no speaker starts, they are used a minute after
//! the node has returned. The pods of a node that has not booted are used as soon as its speaker is heard.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Facts, NodeName};

/// How long a node still counts as booting when its speaker is back. The kubelet starts the speaker beside the other pods, and kube-proxy
/// may learn only afterwards that their former addresses are gone.
pub(super) const BOOT_GRACE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Default)]
pub(super) struct Boots {
    /// The last boot ID of each member and former member.
    ids: BTreeMap<NodeName, u32>,
    /// The booting nodes, each with its address. A grace that has begun runs on: a booting node is busy, and its speaker may stall.
    booting: BTreeMap<NodeName, (IpAddr, Grace)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Grace {
    /// The node is back from an outage, and has not said whether it has booted. The grace ends at this time, or with its old boot ID.
    Provisional(Instant),
    /// The grace ends at this time.
    Until(Instant),
    /// The grace begins when Felix has programmed the node.
    AwaitsFelix,
}

impl Boots {
    /// Notes that a node has joined after an outage. Its facts follow a moment later.
    pub(super) fn returned(&mut self, now: Instant, name: &NodeName, address: IpAddr) {
        self.booting.entry(name.clone()).or_insert((address, Grace::Provisional(now + BOOT_GRACE)));
    }

    /// Reads the facts of a member.
    pub(super) fn read(&mut self, now: Instant, name: &NodeName, address: IpAddr, facts: &Facts) {
        let before = self.ids.get(name).copied();
        if let Some(id) = facts.boot_id.filter(|id| Some(*id) != before) {
            self.ids.insert(name.clone(), id);
        }

        let grace = match (self.booting.get(name), before.zip(facts.boot_id)) {
            _ if facts.awaits_felix => Grace::AwaitsFelix,
            (Some((_, Grace::AwaitsFelix)), _) => Grace::Until(now + BOOT_GRACE),
            (_, Some((old, new))) if old != new => Grace::Until(now + BOOT_GRACE),
            (Some((_, Grace::Provisional(_))), Some(_)) => {
                self.booting.remove(name);
                return;
            }
            // There are no two IDs to compare, as when this speaker has started during the outage.
            (Some((_, Grace::Provisional(end))), None) => Grace::Until(*end),
            (Some((_, Grace::Until(_))) | None, _) => return,
        };
        self.booting.insert(name.clone(), (address, grace));
    }

    /// Notes that a member has left. Returns whether it was waiting for Felix.
    pub(super) fn left(&mut self, name: &NodeName) -> bool {
        let awaited_felix = matches!(self.booting.get(name), Some((_, Grace::AwaitsFelix)));
        if awaited_felix {
            self.booting.remove(name);
        }
        awaited_felix
    }

    pub(super) fn forget(&mut self, name: &NodeName) {
        self.ids.remove(name);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.booting.retain(|_, (_, grace)| grace.end().is_none_or(|end| now < end));
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.booting.values().filter_map(|(_, grace)| grace.end()).min()
    }

    pub(super) fn booting(&self) -> impl Iterator<Item = (&NodeName, IpAddr)> {
        self.booting.iter().map(|(name, (address, _))| (name, *address))
    }
}

impl Grace {
    const fn end(self) -> Option<Instant> {
        match self {
            Self::Provisional(end) | Self::Until(end) => Some(end),
            Self::AwaitsFelix => None,
        }
    }
}
