//! Brings sockets, filters, groups and schedules in line with interfaces and addresses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Instant;

use super::Announcer;
use super::conflict_detection::Neighbours;
use super::interface_state::{InterfaceState, SocketState};
use super::io::{Output, Vip};
use crate::filter::{Filter, ranges};
use crate::interface::Interface;
use crate::wire::Family;
use crate::wire::ndp::solicited_node;

impl Announcer {
    /// Reconciles all interfaces. Filters come first, so that what is announced can also be answered.
    pub(super) fn reconcile(&mut self, now: Instant) {
        self.reconcile_checks(now);
        let addresses: BTreeSet<IpAddr> =
            self.vips.keys().chain(&*self.watched).chain(self.reservations.keys()).copied().collect();
        let senders = Family::BOTH.map(|family| (family, ranges(family, addresses.iter().copied())));
        // Includes the groups of addresses that this node may announce later: since it has joined them already, the
        // switch forwards solicitations from the first moment.
        let groups: BTreeSet<Ipv6Addr> = addresses
            .into_iter()
            .filter_map(|address| match address {
                IpAddr::V4(_) => None,
                IpAddr::V6(address) => Some(solicited_node(address)),
            })
            .collect();
        let open = self.interfaces.values().filter(|state| state.interface.up && state.arp.is_open());
        let open = open.filter(|state| !state.interface.needs_listing);
        let open: Vec<Interface> = open.map(|state| state.interface.clone()).collect();
        let Self { interfaces, vips, outputs, revision, silent, peers, reservations, checks, .. } = self;
        let neighbours = Neighbours { peers, has_unknown_nodes: checks.has_unknown_nodes };
        for (&index, state) in interfaces {
            let checked = state.check.as_ref().map(|check| Family::of(check.link.source));
            for family in Family::BOTH {
                let needed = family == Family::Ipv4 || !groups.is_empty() || checked == Some(family);
                *revision += u64::from(open_or_close(index, state, family, needed, outputs));
            }
            let here = vips.iter().filter(|(_, vip)| !*silent && vip.interfaces.contains(&state.interface));
            let here =
                here.filter(|(vip, _)| reservations.get(vip).is_none_or(|reservation| !reservation.is_confirmed));
            let here = here.filter(|(vip, desired)| {
                desired.interfaces.lists(&state.interface) || is_first_on_segment(state, &open, **vip)
            });
            let desired: BTreeMap<IpAddr, &Vip> = here.map(|(vip, desired)| (*vip, desired)).collect();
            let has_siblings = state.interface.siblings.is_some();
            for (family, senders) in &senders {
                let socket = state.socket(*family);
                let targets = if has_siblings {
                    ranges(*family, vips.keys().copied())
                } else {
                    ranges(*family, desired.keys().copied())
                };
                if socket.state != SocketState::Closed
                    && let Some(program) = socket.set_filter(Filter {
                        index,
                        family: *family,
                        targets,
                        senders: senders.clone(),
                        answers: checked == Some(*family),
                    })
                {
                    outputs.push_back(Output::Filter { index, family: *family, program });
                }
            }
            if state.ndp.state != SocketState::Closed && state.groups != groups {
                state.groups.clone_from(&groups);
                outputs.push_back(Output::Groups { index, groups: groups.clone() });
            }
            *revision += u64::from(assign(now, state, desired, neighbours, &open));
        }
    }
}

/// Whether no better interface for `vip` is known on the same segment. Neighbours keep the last hardware address that they see.
fn is_first_on_segment(state: &InterfaceState, open: &[Interface], vip: IpAddr) -> bool {
    let order = |interface: &Interface| (interface.rank(vip), interface.index);
    !open.iter().any(|other| state.same_segment.contains(&other.mac) && order(other) < order(&state.interface))
}

/// Announces the desired addresses as far as possible and permitted. Returns whether anything changed.
fn assign(
    now: Instant,
    state: &mut InterfaceState,
    mut desired: BTreeMap<IpAddr, &Vip>,
    neighbours: Neighbours<'_>,
    open: &[Interface],
) -> bool {
    desired.retain(|vip, _| state.socket(Family::of(*vip)).is_open());
    let InterfaceState { interface, schedule, detection, defences, .. } = state;
    let is_second = |vip| open.iter().any(|other| other.mac != interface.mac && other.rank(vip) < interface.rank(vip));
    let probed = detection.assign(now, &desired, neighbours, is_second, |vip| schedule.contains(vip));
    desired.retain(|vip, desired| !desired.expected && detection.permits(*vip));
    defences.retain(|vip| desired.contains_key(&vip));
    let desired = desired.into_iter().map(|(vip, desired)| (vip, desired.reasserted)).collect();
    schedule.assign(now, &desired) || probed
}

/// Opens or closes the socket as `needed`. Returns whether addresses were withdrawn.
fn open_or_close(
    index: u32,
    state: &mut InterfaceState,
    family: Family,
    needed: bool,
    outputs: &mut VecDeque<Output>,
) -> bool {
    let up = state.interface.up && needed;
    let socket = state.socket(family);
    match (up, socket.state) {
        (true, SocketState::Closed) => {
            socket.state = SocketState::Opening;
            socket.forget_filter();
            false
        }
        (false, SocketState::Opening | SocketState::Open) => {
            socket.state = SocketState::Closed;
            if family == Family::Ipv6 {
                state.groups.clear();
            }
            outputs.push_back(Output::Close { index, family });
            state.retain(|vip| Family::of(vip) != family)
        }
        (true, SocketState::Opening | SocketState::Open) | (false, SocketState::Closed) => false,
    }
}
