//! Decides what to answer, what to announce when, and what the kernel's filters accept. Reads no clock and owns no socket:
//! time comes in with every call, frames go out by [`Announcer::poll`].
//!
//! Per interface and family:
//!
//! ```text
//!              up                    Socket(Open)
//!   Closed ──────────> Opening ─────────────────> Open: answers, announces
//!    ^     Filter       ^  │                       │
//!    │                  │  └── down: Close ──┐     │ Socket(Closed): everything announced there starts anew
//!    │                  └────────────────────┼─────┤ once it is open again
//!    └───────────────────────────────────────┴─────┘ down: Close
//! ```

mod checks;
mod conflict_detection;
mod control_plane;
mod defence;
mod emit;
mod frame;
mod interface_state;
mod io;
mod rate_limit;
mod receive;
mod reconcile;
mod schedule;
mod siblings;
mod timers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use rand::SeedableRng as _;
use rand::rngs::StdRng;

pub use self::io::{
    AddressClaim, AddressInUse, Announcement, Checks, Config, Counters, Input, InterfaceCounters, Output, Peers,
    Purpose, SocketEvent, Transmit, VipStatus, Yielding,
};

use self::control_plane::Reservation;
use self::interface_state::{InterfaceState, SocketState};
use self::io::Vip;
use crate::interface::{Gateway, Interface, InterfaceNames};
use crate::wire::Family;
use crate::wire::mark::{CONTROL_PLANE, CUT_OFF, mark};

/// State machine that answers for addresses and announces them, on all interfaces of a node.
#[derive(Debug)]
pub struct Announcer {
    config: Config,
    rng: StdRng,
    interfaces: BTreeMap<u32, InterfaceState>,
    vips: BTreeMap<IpAddr, Vip>,
    watched: Arc<BTreeSet<IpAddr>>,
    reservations: BTreeMap<IpAddr, Reservation>,
    peers: Peers,
    /// Time at which this node, which had lost all members, has met one.
    rejoined: Option<Instant>,
    checks: Checks,
    /// Earliest time of the next request to a witness.
    next_request: Option<Instant>,
    /// Addresses that this node announced when it stalled. They do not count as fresh: no other host had them before.
    announced_before_stall: BTreeSet<IpAddr>,
    gateways: BTreeMap<u32, Vec<Gateway>>,
    /// Whether all announcements are suspended: between [`Input::Stalled`] and [`Input::Confirmed`].
    silent: bool,
    outputs: VecDeque<Output>,
    revision: u64,
    activity: u64,
}

impl Announcer {
    /// An announcer without interfaces and addresses.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            rng: StdRng::seed_from_u64(config.seed),
            interfaces: BTreeMap::new(),
            vips: BTreeMap::new(),
            watched: Arc::default(),
            reservations: BTreeMap::new(),
            peers: Peers::default(),
            rejoined: None,
            checks: Checks::default(),
            next_request: None,
            announced_before_stall: BTreeSet::new(),
            gateways: BTreeMap::new(),
            silent: false,
            outputs: VecDeque::new(),
            revision: 0,
            activity: 0,
        }
    }

    /// Handles `input`; [`poll`](Self::poll) returns the resulting outputs.
    pub fn handle(&mut self, now: Instant, input: Input<'_>) {
        match input {
            Input::Interfaces(interfaces) => self.set_interfaces(now, interfaces),
            Input::Announce(announcements) => self.announce(announcements),
            Input::Watch(watched) => {
                self.announced_before_stall.retain(|vip| watched.contains(vip));
                self.watched = watched;
            }
            Input::Peers(peers) => {
                if self.peers == peers {
                    return;
                }
                self.set_peers(now, peers);
            }
            Input::Checks(checks) => {
                self.checks = checks;
                self.revision += 1;
            }
            Input::Gateways(gateways) => return self.set_gateways(gateways),
            Input::Frame { index, bytes } => return self.receive(now, index, bytes),
            Input::Socket { index, family, event } => {
                if !self.socket(index, family, event) {
                    return;
                }
            }
            Input::Stalled => {
                self.silent = true;
                self.revision += 1;
                let states = self.interfaces.values();
                let announced = |vip: &&IpAddr| states.clone().any(|state| state.schedule.contains(**vip));
                self.announced_before_stall.extend(self.vips.keys().filter(announced));
                for state in self.interfaces.values_mut() {
                    state.retain(|_| false);
                }
            }
            Input::Confirmed => {
                self.silent = false;
                self.revision += 1;
            }
            Input::Sent(transmit) | Input::Dropped(transmit) if transmit.purpose == Purpose::Check => return,
            Input::Sent(transmit) => return self.sent(now, transmit),
            Input::Dropped(transmit) => {
                self.activity += 1;
                if let Some(vip) = self.vips.get_mut(&transmit.vip) {
                    vip.counters().dropped += 1;
                }
                return;
            }
        }
        self.reconcile(now);
        self.handle_deadline(now);
    }

    /// Sends what is due. An early call is harmless.
    pub fn handle_deadline(&mut self, now: Instant) {
        self.check_reservations(now);
        self.run_checks(now);
        self.emit(now);
    }

    /// Time of the next [`handle_deadline`](Self::handle_deadline); `None`: not before the next input.
    pub fn next_deadline(&self) -> Option<Instant> {
        let of = |state: &InterfaceState| {
            let InterfaceState { schedule, detection, defences, limits, .. } = state;
            [schedule.next_deadline(limits), detection.next_deadline(limits), defences.next_deadline()]
        };
        let reservations = self.reservations.values().map(Reservation::next_deadline);
        self.interfaces.values().flat_map(of).flatten().chain(reservations).chain(self.checks_deadline()).min()
    }

    /// The next request to the driver, until `None`.
    pub fn poll(&mut self) -> Option<Output> {
        let mut output = self.outputs.pop_front()?;
        if let Output::Send(transmit) = &mut output
            && transmit.purpose != Purpose::Check
        {
            match (self.config.is_control_plane, self.yields()) {
                (true, true) => mark(&mut transmit.frame, &[CONTROL_PLANE, CUT_OFF]),
                (true, false) => mark(&mut transmit.frame, &[CONTROL_PLANE]),
                (false, true) => mark(&mut transmit.frame, &[CUT_OFF]),
                (false, false) => {}
            }
        }
        Some(output)
    }

    /// Status of every announced address. There may be thousands: the status of an address that has not changed since the
    /// last call is shared with the one returned then.
    pub fn status(&mut self) -> BTreeMap<IpAddr, Arc<VipStatus>> {
        let names: Vec<(Arc<str>, &InterfaceState)> =
            self.interfaces.values().map(|state| (state.interface.name.as_str().into(), state)).collect();
        let mut status = Vec::with_capacity(self.vips.len());
        for (vip, desired) in self.vips.iter_mut().filter(|(_, desired)| !desired.expected) {
            let here = names.iter().filter(|(_, state)| state.schedule.is_announced(*vip));
            let interfaces: InterfaceNames = here.map(|(name, _)| Arc::clone(name)).collect();
            if desired.status.interfaces != interfaces {
                Arc::make_mut(&mut desired.status).interfaces = interfaces;
            }
            status.push((*vip, Arc::clone(&desired.status)));
        }
        status.into_iter().collect()
    }

    /// Addresses that other hosts use.
    pub fn in_use(&self) -> Vec<AddressInUse> {
        let of = |state: &InterfaceState| {
            let in_use = |(vip, mac)| AddressInUse { vip, mac, interface: state.interface.name.clone() };
            state.detection.in_use().map(in_use).collect::<Vec<_>>()
        };
        let reserved = self.reservations.values().filter(|it| it.is_confirmed).map(|it| it.in_use.clone());
        let reserved = reserved.filter(|other| self.vips.contains_key(&other.vip));
        self.interfaces.values().flat_map(of).chain(reserved).collect()
    }

    /// Counters of each interface, by index.
    pub fn interface_counters(&self) -> BTreeMap<u32, InterfaceCounters> {
        self.interfaces.iter().map(|(index, state)| (*index, state.counters)).collect()
    }

    /// Number that changes whenever [`in_use`](Self::in_use) changes, or [`status`](Self::status) in more than its counters.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Number that changes whenever a counter changes.
    pub fn activity(&self) -> u64 {
        self.activity
    }

    /// Whether `vip` is announced on the interface `index` at present.
    pub fn announces(&self, index: u32, vip: IpAddr) -> bool {
        self.interfaces.get(&index).is_some_and(|state| state.schedule.contains(vip))
    }

    /// Whether a queued frame should still be sent.
    pub fn is_current(&self, transmit: &Transmit) -> bool {
        let Transmit { index, vip, purpose, .. } = transmit;
        match purpose {
            Purpose::Check => true,
            Purpose::Sibling => self.interfaces.get(index).is_some_and(|state| self.is_repeated(state, *vip)),
            Purpose::Probe => self.interfaces.get(index).is_some_and(|state| state.detection.is_probing(*vip)),
            Purpose::Answer | Purpose::Announce | Purpose::GratuitousReply | Purpose::Gateway | Purpose::Defence => {
                self.announces(*index, *vip)
            }
        }
    }

    // === inputs ===

    fn set_interfaces(&mut self, now: Instant, interfaces: Vec<Interface>) {
        let desired: BTreeMap<u32, Interface> =
            interfaces.into_iter().map(|interface| (interface.index, interface)).collect();
        let Self { interfaces, outputs, revision, .. } = self;
        interfaces.retain(|&index, state| {
            let keep = desired.contains_key(&index);
            let open = |family: &Family| !keep && state.socket(*family).state != SocketState::Closed;
            outputs.extend(Family::BOTH.into_iter().filter(open).map(|family| Output::Close { index, family }));
            keep
        });
        let macs: BTreeSet<_> =
            desired.values().filter(|interface| interface.up).map(|interface| interface.mac).collect();
        for (index, interface) in desired {
            let state = interfaces.entry(index).or_insert_with(|| InterfaceState::new(interface.clone(), &self.config));
            if state.interface.mac != interface.mac {
                state.schedule.restart(now);
                state.check = None;
            }
            state.same_segment.retain(|mac| macs.contains(mac));
            state.interface = interface;
        }
        *revision += 1;
    }

    fn announce(&mut self, announcements: Vec<Announcement>) {
        let mut desired: BTreeMap<IpAddr, Announcement> = BTreeMap::new();
        for announcement in announcements {
            match desired.get_mut(&announcement.vip) {
                Some(known) => {
                    known.interfaces.merge(&announcement.interfaces);
                    known.reasserted = known.reasserted.wrapping_add(announcement.reasserted);
                    // An entry that knows of an earlier owner takes precedence.
                    known.fresh &= announcement.fresh;
                    known.expected &= announcement.expected;
                    known.handing_over &= announcement.handing_over;
                }
                None => drop(desired.insert(announcement.vip, announcement)),
            }
        }
        let known = self.vips.len();
        self.vips.retain(|vip, _| desired.contains_key(vip));
        let mut changed = self.vips.len() != known;
        let mut new = Vec::new();
        for (vip, Announcement { interfaces, reasserted, fresh, expected, handing_over, .. }) in desired {
            let fresh = fresh && !self.announced_before_stall.contains(&vip);
            let with = |status| Vip { interfaces, reasserted, fresh, expected, handing_over, status };
            match self.vips.get_mut(&vip) {
                Some(known) => {
                    changed |= known.expected != expected;
                    *known = with(Arc::clone(&known.status));
                }
                None => new.push((vip, with(Arc::default()))),
            }
        }
        changed |= !new.is_empty();
        // Added in bulk: sorted insertion leaves the nodes of a B-tree half empty.
        self.vips.append(&mut new.into_iter().collect());
        self.revision += u64::from(changed);
    }

    fn set_peers(&mut self, now: Instant, peers: Peers) {
        let has_lost = !peers.lost.is_subset(&self.peers.lost);
        if (has_lost || peers.members.is_empty() != self.peers.members.is_empty())
            && let Some(index) = self.checks.gossip_link
            && let Some(check) = self.interfaces.get_mut(&index).and_then(|state| state.check.as_mut())
        {
            check.restart();
            self.revision += 1;
        }

        if self.peers.members.is_empty() && !self.peers.lost.is_disjoint(&peers.members) {
            self.rejoined = Some(now);
        }
        self.peers = peers;
        let mut changed = false;
        for state in self.interfaces.values_mut() {
            changed |= state.detection.update_peers(now, &self.peers);
        }
        self.revision += u64::from(changed);
    }

    fn set_gateways(&mut self, gateways: Vec<Gateway>) {
        self.gateways.clear();
        for gateway in gateways.into_iter().collect::<BTreeSet<_>>() {
            self.gateways.entry(gateway.index).or_default().push(gateway);
        }
    }

    /// Handles a socket event. Returns whether it changes anything; the driver also reports `Open` after each filter
    /// change.
    fn socket(&mut self, index: u32, family: Family, event: SocketEvent) -> bool {
        let Some(state) = self.interfaces.get_mut(&index) else { return false };
        let socket = state.socket(family);
        match (event, socket.state) {
            (_, SocketState::Closed) | (SocketEvent::Open, SocketState::Open) => return false,
            (SocketEvent::Open, SocketState::Opening) => socket.state = SocketState::Open,
            (SocketEvent::Closed, SocketState::Opening | SocketState::Open) => {
                socket.state = SocketState::Opening;
                self.revision += u64::from(state.retain(|vip| Family::of(vip) != family));
            }
            (SocketEvent::FilterRefused, SocketState::Opening | SocketState::Open) => socket.shrink_filter(family),
        }
        true
    }

    fn sent(&mut self, now: Instant, transmit: &Transmit) {
        self.activity += 1;
        if let Some(vip) = self.vips.get_mut(&transmit.vip) {
            let counters = vip.counters();
            let counter = match transmit.purpose {
                Purpose::Answer => &mut counters.responses_sent,
                Purpose::Announce | Purpose::GratuitousReply => &mut counters.gratuitous_sent,
                Purpose::Check | Purpose::Sibling => return,
                Purpose::Gateway => &mut counters.gateway_sent,
                Purpose::Probe => &mut counters.probes_sent,
                Purpose::Defence => {
                    counters.defences_sent += 1;
                    &mut counters.gratuitous_sent
                }
            };
            *counter += 1;
            if transmit.purpose == Purpose::Announce {
                Arc::make_mut(&mut vip.status).first_frame.get_or_insert(now);
            }
        }
        if transmit.purpose == Purpose::Announce
            && let Some(state) = self.interfaces.get_mut(&transmit.index)
        {
            self.revision += u64::from(state.schedule.confirm(transmit.vip));
        }
    }
}

#[cfg(test)]
mod tests;
