//! Claims of this node and of others.
//!
//! **Two halves.** When a cluster splits into two halves, each takes over the addresses of the other, with higher
//! epochs. When the partition heals, an address belongs to its previous owner, provided that the owner has not
//! restarted and still claims it: as far as any node knows, it served the address all the time. The owner claims the
//! address again when it receives a claim from the other half, and the node that had taken over returns the address
//! when it receives the owner's claim. Either way the result is the same claim of the owner with the next epoch, which
//! members of all versions accept.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use super::timers::Task;
use super::{Gossip, is_alive};
use crate::claim::{Claim, precedence};
use crate::claim_table::Offer;
use crate::identity::{Identity, NodeName};
use crate::swim::Broadcast;
use crate::view::View;
use crate::wire::{Message, batches};

/// Pause between the first and the second report of a lost claim; each further pause is twice as long.
const REPORT_PAUSE: Duration = Duration::from_millis(100);

/// Time for which a lost claim is reported to the winner.
const REPORT_FOR: Duration = Duration::from_secs(5);

/// Maximum number of lost claims that are reported. Further ones rely on the winner's periodic announcement.
const MAX_LOST_CLAIMS: usize = 4096;

/// Number of new claims in one batch from which the claim table is packed.
const PACK_THRESHOLD: usize = 1_000;

/// Claim of this node that lost to another node's claim.
#[derive(Clone, Debug)]
pub(super) struct LostClaim {
    claim: Claim,
    pub(super) winner: NodeName,
    lost_at: Instant,
}

// === impl Gossip ===

impl Gossip {
    /// Claims each of the addresses that this node does not own yet.
    pub(super) fn claim(&mut self, now: Instant, mut vips: Vec<IpAddr>, view: Option<&View>) {
        if let Some(view) = view {
            // After a stall, others may have taken over without this node's knowledge.
            if !self.readiness.is_ready() || view.me.boot != self.me.boot {
                return;
            }
            let epoch = |claim: Option<&Claim>| claim.map_or(0, |claim| claim.epoch);
            let known = |vip: IpAddr| epoch(view.claims.get(&vip).map(|winning| &winning.claim));
            vips.retain(|vip| epoch(self.claims.get(vip.to_canonical())) <= known(vip.to_canonical()));
        }
        self.change_claims(now, &vips, false);
    }

    /// Releases each of the addresses that this node owns.
    pub(super) fn release(&mut self, now: Instant, vips: &[IpAddr]) {
        self.change_claims(now, vips, true);
    }

    /// Makes new claims, or releases, and sends them to all members at once.
    fn change_claims(&mut self, now: Instant, vips: &[IpAddr], released: bool) {
        if self.left {
            return;
        }
        let mut changed = Vec::new();
        for vip in vips.iter().map(IpAddr::to_canonical) {
            if self.claims.get(vip).is_some_and(|claim| self.is_own(claim)) != released {
                continue;
            }
            let epoch = self.claims.next_epoch(vip);
            let claim = Claim { vip, epoch, owner: self.me.name.clone(), boot: self.me.boot, released };
            match self.offer(now, claim.clone(), 0) {
                Offer::Won(_) => changed.push(claim),
                // Only when the epochs are used up, which a malicious member could bring about: the rank decides then.
                Offer::Ignored | Offer::Lost { .. } | Offer::Full => {}
            }
        }
        if changed.is_empty() {
            return;
        }
        if changed.len() >= PACK_THRESHOLD {
            self.claims.pack();
        }
        self.state_changed();
        if !self.is_isolated(now) {
            let recipients = self.claim_recipients(now);
            self.send_claims(&recipients, &changed);
        }
        for claim in changed {
            self.broadcast(&Broadcast::Claim(claim));
        }
    }

    /// Offers a claim to the claim table.
    fn offer(&mut self, now: Instant, claim: Claim, unowned_secs: u32) -> Offer {
        let unowned = Duration::from_secs(u64::from(unowned_secs));
        let offer = self.claims.offer(now, claim, unowned, |claim| is_alive(&self.members, &claim.owner, claim.boot));
        self.counters.claims_refused += u64::from(offer == Offer::Full);
        offer
    }

    /// Whether the claim belongs to this node, is valid and is not a release.
    fn is_own(&self, claim: &Claim) -> bool {
        claim.owner == self.me.name && !claim.released && is_alive(&self.members, &claim.owner, claim.boot)
    }

    /// The valid claims of this node.
    pub(super) fn own_claims(&self) -> Vec<Claim> {
        self.claims.claims().filter(|claim| self.is_own(claim)).cloned().collect()
    }

    /// Handles claims from a member, each with the seconds for which its address has had no living owner; `disseminate`
    /// gossips them on to other members.
    pub(super) fn receive_claims(
        &mut self,
        now: Instant,
        from: SocketAddr,
        claims: impl IntoIterator<Item = (Claim, u32)>,
        disseminate: bool,
    ) {
        for (loser, winners) in self.merge_claims(now, from, claims, disseminate) {
            self.send_claims(&[loser], &winners);
        }
    }

    /// Handles a member's report of claims that lost to this node's. This node then repeats its announcements.
    pub(super) fn receive_lost_claims(&mut self, now: Instant, from: SocketAddr, claims: Vec<Claim>) {
        // The member knows the winners already.
        self.merge_claims(now, from, claims.into_iter().map(|claim| (claim, 0)), true);
    }

    /// Merges received claims into the table. Returns the winning claims to send to each member whose claim lost.
    fn merge_claims(
        &mut self,
        now: Instant,
        from: SocketAddr,
        claims: impl IntoIterator<Item = (Claim, u32)>,
        disseminate: bool,
    ) -> BTreeMap<SocketAddr, Vec<Claim>> {
        let mut corrections: BTreeMap<SocketAddr, Vec<Claim>> = BTreeMap::new();
        let mut restored = Vec::new();
        for (claim, unowned_secs) in claims {
            let claim = Claim { vip: claim.vip.to_canonical(), ..claim };
            if let Some(claim) = self.restored_claim(now, from, &claim) {
                self.receive_claim(now, from, claim.clone(), 0, true);
                restored.push(claim);
            } else if let Some((loser, winner)) = self.receive_claim(now, from, claim, unowned_secs, disseminate) {
                corrections.entry(loser).or_default().push(winner);
            }
        }
        if !restored.is_empty() {
            let recipients = self.claim_recipients(now);
            self.send_claims(&recipients, &restored);
        }
        corrections
    }

    /// A new claim that restores the owner from before a split into two halves. `None` unless `claim` and this node's
    /// claim are from different halves and the wrong one would win.
    fn restored_claim(&self, now: Instant, from: SocketAddr, claim: &Claim) -> Option<Claim> {
        let own = self.claims.get(claim.vip).filter(|own| self.is_own(own))?;
        let member = self.members.get(&claim.owner).filter(|member| member.boot == claim.boot && !claim.released)?;
        let lost_at = self.partition.lost_at(now, member.addr)?;
        let won_at = self.claims.won_at(claim.vip)?;
        let taken_over =
            || self.partition.was_lost(member.addr, won_at) && self.claims.taken_over(claim.vip) == Some(claim);
        let owner = match precedence(claim, own) {
            Ordering::Greater if won_at < lost_at => own,
            // Others may repeat a claim that the member has released since.
            Ordering::Less if from == member.addr && taken_over() => claim,
            Ordering::Greater | Ordering::Equal | Ordering::Less => return None,
        };
        let epoch = self.claims.next_epoch(claim.vip).max(claim.epoch.saturating_add(1));
        Some(Claim { epoch, ..owner.clone() })
    }

    /// Whether this node took the address over from a member that it had lost together with half of the cluster.
    pub(super) fn took_over(&self, now: Instant, vip: IpAddr, member: &Identity) -> bool {
        let taken = |claim: &Claim| claim.owner == member.name && claim.boot == member.boot;
        let while_lost = |won_at| self.partition.was_lost(member.addr, won_at);
        self.partition.lost_at(now, member.addr).is_some()
            && self.claims.won_at(vip).is_some_and(while_lost)
            && self.claims.taken_over(vip).is_some_and(taken)
    }

    /// Merges one received claim. If it lost, returns the member to notify and the winning claim.
    fn receive_claim(
        &mut self,
        now: Instant,
        from: SocketAddr,
        claim: Claim,
        unowned_secs: u32,
        disseminate: bool,
    ) -> Option<(SocketAddr, Claim)> {
        match self.offer(now, claim.clone(), unowned_secs) {
            Offer::Ignored | Offer::Full => None,
            Offer::Won(previous) => {
                self.state_changed();
                match previous.filter(|previous| self.is_own(previous)) {
                    // The node that had taken over announced the address too.
                    Some(_) if claim.owner == self.me.name => self.claims.reassert(claim.vip),
                    Some(lost) => self.concede(now, lost, &claim.owner),
                    None => {}
                }
                if disseminate {
                    self.broadcast(&Broadcast::Claim(claim));
                }
                None
            }
            Offer::Lost { to, is_new } => {
                if claim.released || !is_alive(&self.members, &claim.owner, claim.boot) {
                    return None;
                }
                let loser = self.members.get(&claim.owner)?.addr;
                let conflict = is_new && self.is_own(&to);
                if conflict {
                    self.counters.conflicts_won += 1;
                    self.claims.reassert(to.vip);
                    self.view_changed = true;
                    self.broadcast(&Broadcast::Claim(to.clone()));
                }
                (conflict || from == loser).then_some((loser, to))
            }
        }
    }

    /// Gives up a claim of this node that lost. The winner has to know that this node announced the address too, so
    /// that it repeats its announcement.
    fn concede(&mut self, now: Instant, claim: Claim, winner: &NodeName) {
        self.counters.conflicts_lost += 1;
        if self.lost_claims.is_empty() {
            self.schedule(now, Duration::ZERO, Task::ReportLostClaims { pause: REPORT_PAUSE });
        }
        if self.lost_claims.len() < MAX_LOST_CLAIMS {
            self.lost_claims.push(LostClaim { claim, winner: winner.clone(), lost_at: now });
        }
    }

    /// Reports lost claims to the winners, more than once: while a partition heals, this node may still be down for a
    /// winner.
    pub(super) fn report_lost_claims(&mut self, now: Instant, pause: Duration) {
        self.lost_claims.retain(|lost| now.saturating_duration_since(lost.lost_at) <= REPORT_FOR);
        let mut reports: BTreeMap<SocketAddr, Vec<Claim>> = BTreeMap::new();
        for LostClaim { claim, winner, .. } in &self.lost_claims {
            if let Some(winner) = self.members.get(winner) {
                reports.entry(winner.addr).or_default().push(claim.clone());
            }
        }
        for (winner, claims) in reports {
            for batch in batches(&claims) {
                self.send(winner, &Message::LostClaims(batch));
            }
        }
        if !self.lost_claims.is_empty() {
            self.schedule(now, pause, Task::ReportLostClaims { pause: pause.saturating_mul(2) });
        }
    }

    /// Sends claims directly, in as few datagrams as possible.
    pub(super) fn send_claims(&mut self, to: &[SocketAddr], claims: &[Claim]) {
        for batch in batches(claims) {
            self.send_to_each(to, &Message::Claims(batch));
        }
    }
}
