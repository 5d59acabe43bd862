//! The answers and announcements that a macvlan of the node repeats for its [`Siblings`]. It has no schedule of its own: it follows its
//! parent, and so is silent for an address that is in use. Other hosts must not learn its hardware address, so it sends no broadcast.

use std::net::IpAddr;

use pnet_base::MacAddr;

use super::Announcer;
use super::emit::announcement;
use super::frame::Frame;
use super::interface_state::InterfaceState;
use super::io::{Output, Purpose, Transmit};
use crate::interface::Siblings;

impl Announcer {
    /// Answers a sibling's request that has arrived at an interface. Returns whether the interface has nothing else to do with the frame.
    pub(super) fn answer_sibling(&mut self, index: u32, frame: &Frame) -> bool {
        let Some(state) = self.interfaces.get(&index) else { return false };
        let Some(Siblings { macs, are_only_neighbours, .. }) = &state.interface.siblings else { return false };

        if let Some(vip) = frame.requested(state.interface.mac)
            && macs.contains(&frame.source())
            && self.is_repeated(state, vip)
        {
            let frame = frame.answer(state.interface.mac);
            self.outputs.push_back(Output::Send(Transmit { index, vip, purpose: Purpose::Sibling, frame }));
        }
        *are_only_neighbours
    }

    /// Repeats the announcement that the interface with this index has made of an address.
    pub(super) fn announce_to_siblings(&mut self, parent: u32, vip: IpAddr) {
        for (&index, state) in &self.interfaces {
            let Some(siblings) = state.interface.siblings.as_ref().filter(|it| it.parent == parent) else { continue };
            if !self.is_repeated(state, vip) {
                continue;
            }

            let to_all = announcement(&state.interface, vip);
            for sibling in &siblings.macs {
                let frame = with_destination(&to_all, *sibling);
                self.outputs.push_back(Output::Send(Transmit { index, vip, purpose: Purpose::Sibling, frame }));
            }
        }
    }

    /// Whether a macvlan repeats its parent for an address. One that the address lists announces by itself.
    pub(super) fn is_repeated(&self, macvlan: &InterfaceState, vip: IpAddr) -> bool {
        let Some(Siblings { parent, .. }) = &macvlan.interface.siblings else { return false };
        let Some(interfaces) = self.vips.get(&vip).map(|desired| &desired.interfaces) else { return false };
        !interfaces.lists(&macvlan.interface)
            && self.interfaces.get(parent).is_some_and(|parent| parent.schedule.contains(vip))
    }
}

/// A frame with another Ethernet destination. A multicast packet of IPv6 may be sent so too (RFC 6085).
fn with_destination(frame: &[u8], destination: MacAddr) -> Vec<u8> {
    let octets = destination.octets();
    octets.into_iter().chain(frame.iter().copied().skip(octets.len())).collect()
}
