//! The ranking of a node for an address. The election, BGP's draining, explanations and the journal all read it.
//!
//! Two questions have separate answers. [`Priority::yields_to`] says whether an owner gives its address up to another node, which needs
//! a confirmed failure or a drain. The order of [`Priority`] then chooses among the nodes that may take an address, and prefers a node for
//! any small reason.
//!
//! Where a move would end sessions, only a node that cannot serve gives an address up. The flag [`Priority::resets`] marks those moves.

use std::cmp::Reverse;
use std::fmt;

use ferrolb_gossip::{ImpairmentCause, NodeName};

use super::causes::{Causes, Evidence};
use super::living_choices::BestChoice;
use super::scopes::Scopes;
use super::subnets::ServiceSubnets;
use super::{Reason, SilentNode, Snapshot, Strategy};

/// The priority of an eligible node as a successor. The fields are compared in their order, and the smallest priority wins. Among nodes of
/// equal priority, rank and load decide.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "each is a criterion of its own")]
pub(super) struct Priority {
    /// Number of the Service's addresses that are outside the node's subnets, and inside those of another member.
    pub(super) outside: u8,
    /// The failed checks that prove that the node cannot serve.
    pub(super) proofs: Failures,
    /// The best that the node's kube-proxy can choose for the Service.
    pub(super) choice: BestChoice,
    /// The node is cordoned or tainted.
    pub(super) draining: bool,
    /// The node was declared down repeatedly in the last minutes.
    pub(super) flapping: bool,
    /// All endpoints on the node are terminating, with `externalTrafficPolicy: Local`.
    pub(super) terminating: bool,
    /// The failed checks that only suggest a defect.
    pub(super) hints: Failures,
    /// The sum of the weights of all preferences for the node.
    pub(super) preference: Reverse<i32>,
    /// The checks that fail on some member, and have no result on this one.
    pub(super) unchecked: Causes,
    /// A move to or from the node would end sessions. This and the next fields are no part of the [ranking](Self::ranking).
    pub(super) resets: bool,
    /// Such a move is made only if it must be. With `--move-after=0`, only terminating endpoints do not cause one.
    pub(super) avoids_resets: bool,
    /// The node is an owner that gossip has just lost.
    pub(super) is_silent: bool,
}

/// The impairments of one weight.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Failures {
    /// The checks that have failed for long enough to move addresses.
    confirmed: Causes,
    /// The same, and those in their hold-down: they have only just begun to fail, or have only just recovered.
    pub(super) all: Causes,
}

/// The reason why an eligible node ranks below others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Demotion {
    /// The node has no address in the subnet.
    OutsideSubnet,
    /// A check fails on the node.
    Impaired(ImpairmentCause),
    /// A check has just begun to fail on the node, or has just recovered.
    HeldDown(ImpairmentCause),
    /// The node's kube-proxy chooses only pods that are dead or out of reach.
    NoLivingEndpoint,
    /// The node is cordoned or tainted.
    Draining,
    /// The node was declared down repeatedly.
    Flapping,
    /// All endpoints on the node are terminating.
    Terminating,
}

/// The priority of a member for addresses in these subnets and scopes, or what prevents it from announcing any address. Layer 2 adds what
/// only its advertisements and endpoints tell.
pub(super) fn priority(
    snapshot: &Snapshot,
    name: &NodeName,
    subnets: &ServiceSubnets,
    scopes: &Scopes,
) -> Result<Priority, Reason> {
    let node = snapshot.node(name).ok_or(Reason::NodeUnknown)?;
    if node.network_unavailable {
        return Err(Reason::NodeNetworkUnavailable);
    }
    if snapshot.is_excluded(node) {
        return Err(Reason::NodeLabeledExcludeBalancers);
    }

    let mut priority = Priority { avoids_resets: !snapshot.options.move_after.is_zero(), ..Priority::default() };
    for found in snapshot.impairments(name).iter().filter(|found| scopes.checks.contains(&found.check())) {
        let is_proof = Evidence::of(found.cause) == Evidence::Proof;
        let failures = if is_proof { &mut priority.proofs } else { &mut priority.hints };

        let all = Causes::of(found.cause);
        let confirmed = if found.is_confirmed { all } else { Causes::default() };
        *failures = failures.union(Failures { confirmed, all });
    }
    for (cause, _) in scopes.checks.iter().filter(|check| !snapshot.has_passed(name, **check)) {
        priority.unchecked = priority.unchecked | Causes::of(*cause).without(priority.all_impairments());
    }

    if snapshot.options.strategy == Strategy::Balanced {
        priority.choice = BestChoice::of(snapshot, name, &scopes.without_choice);
        priority.outside = subnets.missing_at(&snapshot.view, name).count().try_into().unwrap_or(u8::MAX);
        priority.draining = snapshot.is_draining(name, node);
        // Two flapping nodes that each knew only of itself would leave a vacant address to each other.
        priority.flapping =
            snapshot.view.flapping.contains(name) || snapshot.view.facts.get(name).is_some_and(|facts| facts.flapping);
    }
    Ok(priority)
}

/// A clause about the node.
impl fmt::Display for Demotion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutsideSubnet => f.write_str("it has no address in the subnet"),
            Self::Impaired(cause) => cause.fmt(f),
            Self::HeldDown(cause) => write!(f, "it has recently reported that {cause}"),
            Self::NoLivingEndpoint => f.write_str("its kube-proxy chooses only pods that are dead or out of reach"),
            Self::Draining => f.write_str("it is draining"),
            Self::Flapping => f.write_str("it was declared down repeatedly"),
            Self::Terminating => f.write_str("its endpoints are terminating"),
        }
    }
}

impl Failures {
    fn union(self, other: Self) -> Self {
        Self { confirmed: self.confirmed | other.confirmed, all: self.all | other.all }
    }
}

// === impl Priority ===

impl Priority {
    /// The priority of an owner that is awaited, by what it reported before its silence.
    pub(super) fn of_silent(node: &SilentNode) -> Self {
        Self { resets: !node.keeps_connections, avoids_resets: true, is_silent: true, ..Self::default() }
    }

    /// The part that orders successors. Nodes learn at different times whose rings work, and must still agree on that order.
    pub(super) const fn ranking(self) -> Self {
        Self { resets: false, avoids_resets: false, ..self }
    }

    /// Whether a move from this node to `other` would end sessions, and is therefore made only if it must be.
    pub(super) const fn avoids_move_to(self, other: Self) -> bool {
        self.avoids_resets && (self.resets || other.resets)
    }

    /// Whether `other` may claim an address of this node.
    pub(super) fn is_replaced_by(self, other: Self) -> bool {
        if self.is_silent { !self.avoids_move_to(other) } else { self.yields_to(other).is_some() }
    }

    /// The reason why this node would leave an address to `other` if the move were harmless.
    pub(super) fn would_yield_to(self, other: Self) -> Option<Demotion> {
        self.ranking().yields_to(other.ranking())
    }

    /// The causes of confirmed impairments.
    pub(super) fn impaired(self) -> Causes {
        self.proofs.confirmed | self.hints.confirmed
    }

    /// The causes of all impairments, confirmed or not.
    pub(super) fn all_impairments(self) -> Causes {
        self.proofs.all | self.hints.all
    }

    /// The checks that the node does not pass: they fail, are held down or have no result. A check that fails on no member is left out.
    pub(super) fn not_passed(self) -> Causes {
        self.all_impairments() | self.unchecked
    }

    /// The priority as if the node had passed these hints.
    pub(super) const fn without(self, hints: Causes) -> Self {
        let unchecked = self.unchecked.without(hints);
        let hints = Failures { confirmed: self.hints.confirmed.without(hints), all: self.hints.all.without(hints) };
        Self { hints, unchecked, ..self }
    }

    /// The gravest reason why the node ranks below others.
    pub(super) fn demotion(self) -> Option<Demotion> {
        let by_gravity = [
            (self.outside > 0).then_some(Demotion::OutsideSubnet),
            self.impaired().gravest().map(Demotion::Impaired),
            self.all_impairments().gravest().map(Demotion::HeldDown),
            (self.choice == BestChoice::Dead).then_some(Demotion::NoLivingEndpoint),
            self.draining.then_some(Demotion::Draining),
            self.flapping.then_some(Demotion::Flapping),
            self.terminating.then_some(Demotion::Terminating),
        ];
        by_gravity.into_iter().flatten().next()
    }

    /// The deciding reason why a node that announces an address leaves it to `other`; `None`: the node keeps the address.
    ///
    /// No address can move in a circle: each move goes to a node that passes a graver check, or leaves a node that drains, or whose pods
    /// are dead or terminate, for one that passes no fewer checks. So some node always keeps the address.
    pub(super) fn yields_to(self, other: Self) -> Option<Demotion> {
        if self.outside != other.outside {
            return (self.outside > other.outside).then_some(Demotion::OutsideSubnet);
        }

        // Only a proof moves an address to a node that has no living pod or is about to stop serving, or at the cost of its sessions.
        let is_avoided = self.avoids_move_to(other);
        let loses_pods = (self.choice, other.choice) == (BestChoice::Living, BestChoice::Dead);
        let needs_proof = loses_pods || other.draining || other.terminating || is_avoided;
        let confirmed = if needs_proof { self.proofs.confirmed } else { self.impaired() };

        // The failure must be confirmed here, and the other node must pass that check and be out of its hold-down. A hold-down begins
        // before the confirmation and ends after the repair. So a fault of both nodes moves nothing, even if one notices it later.
        let passed_only_here = other.not_passed().without(self.not_passed());
        if let Some(cause) = confirmed.without(other.not_passed()).gravest()
            && passed_only_here.are_all_milder_than(cause)
        {
            return Some(Demotion::Impaired(cause));
        }

        // Without a failure to escape from, an address moves only to a node whose checks are at least as good.
        if other.choice == BestChoice::Dead && self.choice != BestChoice::Dead {
            return None;
        }
        if (self.choice, other.choice) == (BestChoice::Dead, BestChoice::Living) {
            // The crash may have taken an API server too. The nodes notice that at different times, and go on serving.
            let stale = Causes::of(ImpairmentCause::API_SERVER_UNREACHABLE);
            let is_gain = other.without(stale).checks_as_well_as(self.without(stale));
            return (is_gain && !is_avoided).then_some(Demotion::NoLivingEndpoint);
        }
        let is_no_worse = other.checks_as_well_as(self);
        if self.draining != other.draining {
            return (is_no_worse && self.draining && !is_avoided).then_some(Demotion::Draining);
        }

        // Terminating pods still serve their open connections, so the address stays if a move would reset those.
        let keeps_connections = !self.resets && !other.resets;
        (is_no_worse && keeps_connections && self.terminating && !other.terminating).then_some(Demotion::Terminating)
    }

    /// Whether this node passes every check that `other` passes, and fails none that is known to work there.
    fn checks_as_well_as(self, other: Self) -> bool {
        self.not_passed().is_subset(other.not_passed()) && self.impaired().is_subset(other.impaired() | other.unchecked)
    }

    /// The priority of a node for an address that two Services share.
    pub(super) fn worst(self, other: Self) -> Self {
        Self {
            outside: self.outside.max(other.outside),
            proofs: self.proofs.union(other.proofs),
            choice: self.choice.max(other.choice),
            hints: self.hints.union(other.hints),
            unchecked: self.unchecked | other.unchecked,
            terminating: self.terminating || other.terminating,
            resets: self.resets || other.resets,
            preference: self.preference.max(other.preference),
            ..self
        }
    }
}
