//! The faults that are drawn at random.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::defect::Defect;
use crate::layout::Mac;

/// A fault that is injected into a target, or the repair of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// The node loses power: link and everything on it.
    Kill(String),
    /// The node's link drops all frames, while its carrier stays up.
    Cut(String),
    /// The same for that time, which must break no connection.
    Silence(String, Duration),
    /// The node half-dies, and is healed next.
    Impair(String, Defect),
    /// The node loses its carrier.
    Unplug(String),
    /// The node loses its carrier for a moment.
    Flap(String),
    /// The node's speaker is frozen (SIGSTOP).
    Pause(String),
    /// The node's speaker is frozen for that duration.
    Stall(String, Duration),
    /// The node's speaker is killed (SIGKILL) and restarted at once.
    Crash(String),
    /// The speaker is shut down (SIGTERM) and not restarted.
    Stop(String),
    /// The speaker is shut down and started again.
    Restart(String),
    /// One speaker after the other is shut down and started again.
    Rolling(Vec<String>),
    /// The node is cordoned and tainted.
    Drain(String),
    /// The node is uncordoned and its taint removed.
    Undrain(String),
    /// The node's interface gets another name.
    Rename(String, String),
    /// The node's interface gets another MAC address.
    ChangeMac(String, Mac),
    /// The node's own IP addresses are removed, and come back after that time.
    LoseAddress(String, Duration),
    /// The node's link to the second network loses its carrier for that time.
    UnplugSecond(String, Duration),
    /// The pipe of the speaker's log is full and no longer read.
    FillLog(String),
    /// Incoming gossip is dropped at the node; outgoing gossip passes.
    BlockGossip(String),
    /// The gossip encryption key is replaced on one node after the other, with that pause in between.
    ReplaceKey(u8, Duration),
    /// The node lists its addresses in the other order of families, and its speaker is shut down and started again.
    ReorderFamilies(String),
    /// The first set of nodes and the client are cut off from the second set and the gateway.
    Partition(BTreeSet<String>, BTreeSet<String>),
    /// All hosts reach each other again.
    Reunite,
    /// That percentage of all frames is dropped.
    Lose(u8),
    /// No frame is lost any more.
    LoseNothing,
    /// The node loses power, its Node is deleted, and a node with a new name boots in its place.
    Replace(String, Addresses),
    /// All faults of the node are repaired.
    Heal(String),
    /// The controller is killed and started again.
    RestartController,
}

/// The addresses of a node that replaces another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addresses {
    /// Those of the former node.
    Old,
    /// Others on the same LAN.
    New,
}

// === impl Fault ===

impl Fault {
    /// The name of the fault's kind, as in the report and in `--without`.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::Cut(_) => "cut",
            Self::Silence(..) => "silence",
            Self::Impair(..) => "impair",
            Self::Unplug(_) => "unplug",
            Self::Flap(_) => "flap",
            Self::Pause(_) => "pause",
            Self::Stall(..) => "stall",
            Self::Crash(_) => "crash of a speaker",
            Self::Stop(_) => "stop",
            Self::Restart(_) => "restart",
            Self::Rolling(_) => "rolling",
            Self::Drain(_) => "drain",
            Self::Undrain(_) => "undrain",
            Self::Rename(..) => "rename",
            Self::ChangeMac(..) => "mac",
            Self::LoseAddress(..) => "address",
            Self::UnplugSecond(..) => "second-link",
            Self::FillLog(_) => "log",
            Self::BlockGossip(_) => "gossip",
            Self::ReplaceKey(..) => "key",
            Self::ReorderFamilies(_) => "families",
            Self::Partition(..) => "partition",
            Self::Reunite => "reunite",
            Self::Lose(_) => "loss",
            Self::LoseNothing => "no loss",
            Self::Replace(..) => "replace",
            Self::Heal(_) => "heal",
            Self::RestartController => "controller",
        }
    }

    /// The affected node, if the fault affects exactly one.
    pub fn node(&self) -> Option<&str> {
        if let Self::Kill(node)
        | Self::Cut(node)
        | Self::Silence(node, _)
        | Self::Impair(node, _)
        | Self::Unplug(node)
        | Self::Flap(node)
        | Self::Pause(node)
        | Self::Stall(node, _)
        | Self::Crash(node)
        | Self::Stop(node)
        | Self::Restart(node)
        | Self::Drain(node)
        | Self::Undrain(node)
        | Self::Rename(node, _)
        | Self::ChangeMac(node, _)
        | Self::LoseAddress(node, _)
        | Self::UnplugSecond(node, _)
        | Self::FillLog(node)
        | Self::BlockGossip(node)
        | Self::ReorderFamilies(node)
        | Self::Replace(node, _)
        | Self::Heal(node) = self
        {
            return Some(node);
        }
        None
    }

    /// Whether the fault is a planned operation, during which no connection may be lost.
    pub fn is_planned(&self) -> bool {
        matches!(
            self,
            Self::Stop(_)
                | Self::Restart(_)
                | Self::Rolling(_)
                | Self::Drain(_)
                | Self::Undrain(_)
                | Self::ReplaceKey(..)
                | Self::ReorderFamilies(_)
                | Self::RestartController
        )
    }

    /// The longest gap that clients may see; generous enough for a slow machine.
    pub(super) fn bound(&self) -> Duration {
        if matches!(self, Self::Impair(_, Defect::Lossy)) {
            Duration::from_secs(20)
        } else if matches!(self, Self::Impair(_, Defect::Mtu | Defect::Overlay)) {
            // Up to 12 s by design: 3 s until the next probe of the pod network, five misses, and 4 s to confirm them.
            Duration::from_secs(15)
        } else if matches!(self, Self::Impair(..)) {
            Duration::from_secs(10)
        } else if self.is_planned() {
            Duration::from_secs(2)
        } else {
            Duration::from_secs(6)
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &BTreeSet<String>| nodes.iter().cloned().collect::<Vec<_>>().join(",");
        f.write_str(self.kind())?;
        match self {
            Self::Silence(node, time)
            | Self::Stall(node, time)
            | Self::LoseAddress(node, time)
            | Self::UnplugSecond(node, time) => {
                write!(f, " {node} for {time:?}")
            }
            Self::Impair(node, defect) => write!(f, " {node} {defect}"),
            Self::Replace(node, Addresses::Old) => write!(f, " {node} at its address"),
            Self::Replace(node, Addresses::New) => write!(f, " {node} at a new address"),
            Self::ReplaceKey(_, pause) => write!(f, " every {pause:?}"),
            Self::Rename(node, name) => write!(f, " {node} to {name}"),
            Self::ChangeMac(node, mac) => write!(f, " {node} to {mac}"),
            Self::Rolling(nodes) => write!(f, " {}", nodes.join(",")),
            Self::Partition(ours, theirs) => write!(f, " client,{} | gateway,{}", list(ours), list(theirs)),
            Self::Lose(percent) => write!(f, " {percent} %"),
            Self::Kill(_)
            | Self::Cut(_)
            | Self::Unplug(_)
            | Self::Flap(_)
            | Self::Pause(_)
            | Self::Crash(_)
            | Self::Stop(_)
            | Self::Restart(_)
            | Self::Drain(_)
            | Self::Undrain(_)
            | Self::FillLog(_)
            | Self::BlockGossip(_)
            | Self::ReorderFamilies(_)
            | Self::Heal(_) => write!(f, " {}", self.node().unwrap_or_default()),
            Self::Reunite | Self::LoseNothing | Self::RestartController => Ok(()),
        }
    }
}
