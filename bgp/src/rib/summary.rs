//! Route counts of a peer, for status and metrics.

use super::ExportRejection;
use crate::wire::PerFamily;

/// Route counts of a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    /// Prefixes that were advertised to the peer (Adj-RIB-Out).
    pub sent: PerFamily<usize>,
    /// Prefixes that should be advertised to the peer.
    pub desired: PerFamily<usize>,
    /// Messages wait to be written.
    pub pending: bool,
    /// Why desired routes of a family are not advertised, if some are not.
    pub unsent: PerFamily<Option<ExportRejection>>,
    /// Prefixes that the peer advertises, rejected ones included (Adj-RIB-In).
    pub received: PerFamily<PrefixCount>,
    /// Received prefixes that take part in the selection of the best path.
    pub accepted: PerFamily<usize>,
    /// The peer has advertised all of its routes since the session came up (End-of-RIB).
    pub complete: bool,
    /// Received prefixes that are stale.
    pub stale: PerFamily<usize>,
    /// UPDATE messages written since the peer was added, in all its sessions.
    pub updates_sent: u64,
}

/// A count of prefixes that may be capped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PrefixCount {
    /// Number of prefixes counted.
    pub number: usize,
    /// The count is capped: while the import is closed, counting stops at 10,000, or just above a higher prefix limit.
    pub more: bool,
}
