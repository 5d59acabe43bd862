//! Addresses of API servers, as their [marked](crate::wire::mark) frames show them. No Service is announced at such an address,
//! whichever came first: a cluster without its API server cannot even be repaired.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::Announcer;
use super::frame::Frame;
use super::io::AddressInUse;

/// Time for which a marked frame reserves its address. After a longer outage, the first probe reserves it again.
pub(super) const RESERVED_FOR: Duration = Duration::from_secs(300);

/// An address of an API server.
#[derive(Debug)]
pub(super) struct Reservation {
    pub(super) in_use: AddressInUse,
    pub(super) until: Instant,
}

impl Announcer {
    /// The addresses of API servers, among those that are or were announced or watched.
    pub fn control_plane_addresses(&self) -> Vec<IpAddr> {
        self.reservations.keys().copied().collect()
    }

    /// Reserves the address that a marked frame uses or probes.
    pub(super) fn reserve(&mut self, now: Instant, index: u32, frame: &Frame) {
        let Some(interface) = self.interfaces.get(&index).map(|state| &state.interface) else { return };
        let Some(vip) = frame.claim().map(|(vip, _)| vip).or_else(|| frame.requested(interface.mac)) else { return };
        if !self.vips.contains_key(&vip) && !self.watched.contains(&vip) && !self.reservations.contains_key(&vip) {
            return;
        }

        let in_use = AddressInUse { vip, mac: frame.source(), interface: interface.name.clone() };
        let until = now + RESERVED_FOR;
        if let Some(known) = self.reservations.get_mut(&vip) {
            known.until = until;
        } else {
            self.reservations.insert(vip, Reservation { in_use, until });
            self.revision += 1;
            self.reconcile(now);
        }
    }

    pub(super) fn expire_reservations(&mut self, now: Instant) {
        let before = self.reservations.len();
        self.reservations.retain(|_, reservation| now < reservation.until);
        if self.reservations.len() != before {
            self.revision += 1;
            self.reconcile(now);
        }
    }
}
