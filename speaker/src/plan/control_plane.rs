//! Which nodes may announce the address of the API server: every member, and first those whose API server is ready.

use std::cmp::Reverse;
use std::sync::Arc;

use ferrolb_config::Interfaces;
use ferrolb_gossip::NodeName;

use super::eligibility::Eligibility;
use super::priority::{Priority, priority};
use super::scopes::Scopes;
use super::subnets::{MemberSubnets, ServiceSubnets};
use super::{AddressSet, Reason, Snapshot};
use crate::control_plane::{NAME, NOT_READY};

/// The addresses and their eligible nodes; `None`: this speaker announces Services.
pub(super) fn address_set(snapshot: &Snapshot) -> Option<AddressSet<'_>> {
    let addresses = &snapshot.options.control_plane.as_ref()?.addresses;
    let allowed = interfaces(snapshot);
    let subnets = MemberSubnets::new(snapshot).of_service(addresses, &[]);
    let scopes = Scopes::of_members(snapshot).containing(addresses);

    let mut verdicts = Vec::new();
    for name in snapshot.view.members.keys() {
        // The interfaces of other nodes may have other names.
        let needed = if *name == snapshot.me { &allowed } else { &Interfaces::All };
        let verdict = if snapshot.can_announce_on(name, needed) {
            // A ready API server counts for more than the second address family.
            let preference = Reverse(subnets.missing_at(&snapshot.view, name).next().is_none().into());
            let priority = priority(snapshot, name, &ServiceSubnets::default(), &scopes);
            // The fact `draining` only repeats the impairment here.
            priority.map(|priority| Priority { preference, draining: false, ..priority })
        } else {
            Err(Reason::NoUsableInterface { allowed: needed.clone() })
        };
        verdicts.push((name.clone(), verdict));
    }

    let eligibility = Eligibility { no_quorum: minority(snapshot), ..verdicts.into_iter().collect() };
    Some(AddressSet { key: &NAME, addresses, service: None, eligibility: Arc::new(eligibility) })
}

pub(super) fn interfaces(snapshot: &Snapshot) -> Interfaces {
    let name = snapshot.options.control_plane.as_ref().and_then(|control_plane| control_plane.interface.clone());
    name.map_or(Interfaces::All, |name| Interfaces::Named(Arc::new([name].into())))
}

/// Whether a member of the control plane is unready in its present role. It then publishes the fact `draining` too.
pub(crate) fn appears_draining(snapshot: &Snapshot, name: &NodeName) -> bool {
    let Some(control_plane) = &snapshot.options.control_plane else { return false };
    let is_owner = snapshot.view.owner(control_plane.first()) == Some(name);
    let mut unready = snapshot.impairments(name).iter().filter(|impairment| impairment.cause == NOT_READY.cause);
    unready.any(|impairment| impairment.is_confirmed || !is_owner)
}

/// Whether this partition has to be silent. If only gossip is cut, its answers to ARP would keep the ready nodes from taking over.
fn minority(snapshot: &Snapshot) -> Option<Reason> {
    let members = &snapshot.view.members;
    let of = snapshot.timers.expected_members;
    let can_serve = members.keys().any(|name| !appears_draining(snapshot, name));
    (!can_serve && members.len() * 2 <= of).then_some(Reason::Minority { seen: members.len(), of })
}
