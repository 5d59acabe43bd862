//! Gossip counters of one node.

/// Counters since the start of the state machine. They only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes of these datagrams, without IP and UDP headers.
    pub sent_bytes: u64,
    /// Datagrams received that were decrypted and belong to a known session.
    pub received: u64,
    /// Bytes of these datagrams, without IP and UDP headers.
    pub received_bytes: u64,
    /// Datagrams dropped: too short, too long or of another envelope version.
    pub malformed: u64,
    /// Datagrams dropped: encrypted with another key or by another cluster (no key of the ring has their key id).
    pub foreign_key: u64,
    /// Datagrams decrypted with a key of the ring that is not the first: a member still encrypts with an old key, or
    /// already with a new one. While this rises, no key may be removed.
    pub other_key: u64,
    /// Datagrams dropped: authentication failed. Forged, damaged, or encrypted for another destination than the address
    /// that this node advertises, as happens with address translation between the nodes.
    pub forged: u64,
    /// Datagrams dropped: received before, or older than the replay window of their session.
    pub replayed: u64,
    /// Datagrams dropped: authentic, but of a session that is not proven to be fresh yet; the sender was challenged.
    pub unknown_session: u64,
    /// Datagrams dropped: sent by this node itself.
    pub reflected: u64,
    /// Authentic messages ignored: of a kind that this version does not know.
    pub unknown_kind: u64,
    /// Authentic messages ignored: malformed, or refused by foca.
    pub unreadable: u64,
    /// Datagrams that the socket refused to send. Counted by the driver.
    pub send_errors: u64,
    /// Errors of the socket while receiving. Counted by the driver.
    pub receive_errors: u64,
    /// Challenges sent to unknown sessions.
    pub challenges: u64,
    /// Sessions of other nodes that were admitted.
    pub sessions: u64,
    /// Probes of a member that missed a heartbeat, or that another member no longer lists.
    pub checks: u64,
    /// Those of the probes that failed: the member was declared down.
    pub checks_failed: u64,
    /// SWIM's probes that failed, each of which starts a suspicion.
    pub probes_failed: u64,
    /// Suspicions against this node that it refuted.
    pub suspicions_refuted: u64,
    /// Suspicions raised by this node that were refuted before their timeout.
    pub stale_suspicions: u64,
    /// Members that were declared down, by this node or by others. Includes those that left.
    pub members_down: u64,
    /// Members that restarted before they were declared down.
    pub members_restarted: u64,
    /// Rejoins of this node after it was declared down.
    pub rejoins: u64,
    /// Fresh starts: this node voided its claims because it stalled, or came back from the smaller part of a partition.
    pub fresh_starts: u64,
    /// Conflicts about an address that a claim of this node won.
    pub conflicts_won: u64,
    /// Conflicts about an address, and planned moves, in which another node's claim replaced that of this node.
    pub conflicts_lost: u64,
    /// Claims refused because the claim table is full.
    pub claims_refused: u64,
}
