//! The ranking of a node for an address. The election, BGP's draining, explanations and the journal all read it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_gossip::{ImpairmentCause, NodeName, Scope};

use super::causes::Causes;
use super::subnets::ServiceSubnets;
use super::{Reason, Snapshot, Strategy};

/// The priority of an eligible node; the smallest wins. Among nodes of equal priority rank and load decide.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Priority {
    /// Number of the Service's addresses that are outside the node's subnets, and inside those of another member.
    pub(super) outside: u8,
    /// The causes of confirmed impairments.
    pub(super) impaired: Causes,
    /// The causes of all impairments, confirmed or not.
    pub(super) held_down: Causes,
    pub(super) draining: bool,
    /// The node was declared down repeatedly in the last minutes.
    pub(super) flapping: bool,
    /// All endpoints on the node are terminating, with `externalTrafficPolicy: Local`.
    pub(super) terminating: bool,
    /// The sum of the weights of all preferences for the node.
    pub(super) preference: Reverse<i32>,
    /// The checks that fail on some member, and have no result on this one.
    pub(super) unchecked: Causes,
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
    /// The node is cordoned or tainted.
    Draining,
    /// The node was declared down repeatedly.
    Flapping,
    /// All endpoints on the node are terminating.
    Terminating,
}

/// Scopes in which members are impaired, with the causes. Services in the same scopes share their priorities.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scopes(BTreeSet<(Scope, ImpairmentCause)>);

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

    let impairments = snapshot.impairments(name).iter().filter(|found| scopes.0.contains(&(found.scope, found.cause)));
    let held_down: Causes = impairments.clone().map(|impairment| impairment.cause).collect();
    let unchecked: Causes =
        scopes.0.iter().map(|(_, cause)| *cause).filter(|cause| !snapshot.is_checked(name, *cause)).collect();
    let mut priority = Priority {
        impaired: impairments.filter(|impairment| impairment.is_confirmed).map(|impairment| impairment.cause).collect(),
        held_down,
        unchecked: unchecked.without(held_down),
        ..Priority::default()
    };

    if snapshot.options.strategy == Strategy::Balanced {
        priority.outside = subnets.missing_at(&snapshot.view, name).count().try_into().unwrap_or(u8::MAX);
        priority.draining = snapshot.is_draining(name, node);
        priority.flapping = snapshot.view.flapping.contains(name);
    }
    Ok(priority)
}

// === impl Priority ===

impl Priority {
    /// The gravest reason why the node ranks below others.
    pub(super) fn demotion(self) -> Option<Demotion> {
        let by_gravity = [
            (self.outside > 0).then_some(Demotion::OutsideSubnet),
            self.impaired.gravest().map(Demotion::Impaired),
            self.held_down.gravest().map(Demotion::HeldDown),
            self.draining.then_some(Demotion::Draining),
            self.flapping.then_some(Demotion::Flapping),
            self.terminating.then_some(Demotion::Terminating),
        ];
        by_gravity.into_iter().flatten().next()
    }

    /// The deciding reason why a node that announces an address leaves it to `other`; `None`: the node keeps the address.
    pub(super) fn yields_to(self, other: Self) -> Option<Demotion> {
        if self.outside != other.outside {
            return (self.outside > other.outside).then_some(Demotion::OutsideSubnet);
        }

        // A hold-down begins before its impairment is confirmed, and ends later. So a fault of both nodes moves nothing, although they
        // notice it at different times.
        let own = self.held_down | self.unchecked;
        let others = other.held_down | other.unchecked;
        if let Some(cause) = self.impaired.without(others).gravest()
            && others.without(own) < Causes::of(cause)
        {
            return Some(Demotion::Impaired(cause));
        }

        // Every move lowers that set or leaves a draining node, so there is no circle, and some node yields to no other.
        let is_no_worse = others.is_subset(own) && other.impaired.is_subset(self.impaired | self.unchecked);
        (is_no_worse && self.draining && !other.draining).then_some(Demotion::Draining)
    }

    /// The priority of a node for an address that two Services share.
    pub(super) fn worst(self, other: Self) -> Self {
        Self {
            outside: self.outside.max(other.outside),
            impaired: self.impaired | other.impaired,
            held_down: self.held_down | other.held_down,
            unchecked: self.unchecked | other.unchecked,
            terminating: self.terminating || other.terminating,
            preference: self.preference.max(other.preference),
            ..self
        }
    }
}

// === impl Scopes ===

impl Scopes {
    /// The scopes that count. While a member does not know impairments, it would take the addresses back. Only the readiness of API servers
    /// counts then, which such a member knows by another name.
    pub(super) fn of_members(snapshot: &Snapshot) -> Self {
        // Every release publishes facts. A member without any has just joined, which must not undo a hand-over.
        let is_understood = snapshot.view.facts.values().all(|facts| facts.impairments.is_some());
        let do_all_count = is_understood && snapshot.options.strategy == Strategy::Balanced;

        let mut scopes = Self::default();
        for impairment in snapshot.view.members.keys().flat_map(|name| snapshot.impairments(name)) {
            if do_all_count || impairment.cause == ImpairmentCause::API_SERVER_NOT_READY {
                scopes.0.insert((impairment.scope, impairment.cause));
            }
        }
        scopes
    }

    /// The scopes that contain one of the addresses.
    pub(super) fn containing(&self, addresses: &[IpAddr]) -> Self {
        let mut found = Self::default();
        for address in addresses {
            found.0.extend(self.0.iter().filter(|(scope, _)| scope.contains(*address)));
        }
        found
    }
}
