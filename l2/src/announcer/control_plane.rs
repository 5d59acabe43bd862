//! Addresses of API servers, as their [marked](crate::wire::mark) frames show them. No Service is announced at such an address,
//! whichever came first: a cluster without its API server cannot even be repaired.
//!
//! The first marked frame only makes this node probe the sender, and the second one reserves the address. The reservation lasts while such
//! frames go on arriving: announcements, or else answers to probes.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::Announcer;
use super::emit::unicast_probe;
use super::frame::Frame;
use super::io::{AddressInUse, Output, Purpose, Transmit};

/// Time for which a reservation outlasts the last marked frame.
pub(super) const RESERVED_FOR: Duration = Duration::from_secs(10);
/// Silence after which the sender is probed. A speaker of the control plane announces every 3 s.
const SILENCE: Duration = Duration::from_secs(4);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// An address that a marked frame has used or probed.
#[derive(Debug)]
pub(super) struct Reservation {
    /// The sender of the last frame.
    pub(super) in_use: AddressInUse,
    /// Whether a second frame has arrived. Only then is the address reserved.
    pub(super) is_confirmed: bool,
    /// The interface of the last frame.
    index: u32,
    probe_at: Instant,
    until: Instant,
}

impl Reservation {
    pub(super) fn next_deadline(&self) -> Instant {
        self.probe_at.min(self.until)
    }
}

impl Announcer {
    /// The addresses of API servers, among those that are or were announced or watched.
    pub fn control_plane_addresses(&self) -> Vec<IpAddr> {
        self.reservations.iter().filter(|(_, reservation)| reservation.is_confirmed).map(|(vip, _)| *vip).collect()
    }

    /// Notes the address that a marked frame uses or probes.
    pub(super) fn reserve(&mut self, now: Instant, index: u32, frame: &Frame) {
        let Some(state) = self.interfaces.get_mut(&index) else { return };
        let Some(vip) = frame.claim().map(|(vip, _)| vip).or_else(|| frame.requested(state.interface.mac)) else {
            return;
        };
        let in_use = AddressInUse { vip, mac: frame.source(), interface: state.interface.name.clone() };
        let first = Reservation { in_use, is_confirmed: false, index, probe_at: now, until: now + RESERVED_FOR };

        match self.reservations.get(&vip).map(|known| (known.is_confirmed, known.index)) {
            None if self.vips.contains_key(&vip) || self.watched.contains(&vip) => {
                // An address that is still being probed waits for the second frame.
                state.detection.conflict(now, vip, frame.source(), &mut self.rng);
                self.reservations.insert(vip, first);
            }
            // Two interfaces on one segment receive the same frame.
            Some((was_confirmed, known)) if was_confirmed || known == index => {
                self.reservations.insert(vip, Reservation { is_confirmed: true, probe_at: now + SILENCE, ..first });
                if !was_confirmed {
                    self.revision += 1;
                    self.reconcile(now);
                }
            }
            None | Some(_) => {}
        }
    }

    /// Ends the reservations whose senders are silent, and sends the probes that are due.
    pub(super) fn check_reservations(&mut self, now: Instant) {
        let before = self.reservations.len();
        self.reservations.retain(|_, reservation| now < reservation.until);
        if self.reservations.len() != before {
            self.revision += 1;
            self.reconcile(now);
        }

        for (&vip, reservation) in self.reservations.iter_mut().filter(|(_, it)| it.probe_at <= now) {
            reservation.probe_at = now + PROBE_INTERVAL;
            if let Some(state) = self.interfaces.get(&reservation.index) {
                let frame = unicast_probe(&state.interface, vip, reservation.in_use.mac);
                let index = reservation.index;
                self.outputs.push_back(Output::Send(Transmit { index, vip, purpose: Purpose::Probe, frame }));
            }
        }
    }
}
