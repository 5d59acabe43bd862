//! Brings sockets, filters, groups and schedules in line with interfaces and addresses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Instant;

use super::Announcer;
use super::interface_state::{InterfaceState, SocketState};
use super::io::{Output, Peers, Vip};
use crate::filter::{Filter, ranges};
use crate::wire::Family;
use crate::wire::ndp::solicited_node;

impl Announcer {
    /// Reconciles all interfaces. Filters come first, so that what is announced can also be answered.
    pub(super) fn reconcile(&mut self, now: Instant) {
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
        let Self { interfaces, vips, outputs, revision, silent, peers, reservations, .. } = self;
        for (&index, state) in interfaces {
            for family in Family::BOTH {
                let needed = family == Family::Ipv4 || !groups.is_empty();
                *revision += u64::from(open_or_close(index, state, family, needed, outputs));
            }
            let here = vips.iter().filter(|(_, vip)| !*silent && vip.interfaces.contains(&state.interface.name));
            let here = here.filter(|(vip, _)| !reservations.contains_key(vip));
            let desired: BTreeMap<IpAddr, &Vip> = here.map(|(vip, desired)| (*vip, desired)).collect();
            for (family, senders) in &senders {
                let socket = state.socket(*family);
                let targets = ranges(*family, desired.keys().copied());
                if socket.state != SocketState::Closed
                    && let Some(program) =
                        socket.set_filter(Filter { index, family: *family, targets, senders: senders.clone() })
                {
                    outputs.push_back(Output::Filter { index, family: *family, program });
                }
            }
            if state.ndp.state != SocketState::Closed && state.groups != groups {
                state.groups.clone_from(&groups);
                outputs.push_back(Output::Groups { index, groups: groups.clone() });
            }
            *revision += u64::from(assign(now, state, desired, peers));
        }
    }
}

/// Announces the desired addresses as far as possible and permitted. Returns whether anything changed.
fn assign(now: Instant, state: &mut InterfaceState, mut desired: BTreeMap<IpAddr, &Vip>, peers: &Peers) -> bool {
    desired.retain(|vip, _| state.socket(Family::of(*vip)).is_open());
    let InterfaceState { schedule, detection, defences, .. } = state;
    let probed = detection.assign(now, &desired, peers, |vip| schedule.contains(vip));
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
