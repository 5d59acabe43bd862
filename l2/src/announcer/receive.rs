//! Received frames.

use std::net::IpAddr;
use std::time::Instant;

use pnet_base::MacAddr;

use super::Announcer;
use super::frame::Frame;
use super::io::{AddressClaim, Output, Purpose, Transmit};
use crate::wire::control_plane::is_marked;

impl Announcer {
    pub(super) fn receive(&mut self, now: Instant, index: u32, bytes: &[u8]) {
        self.activity += 1;
        let parsed = Frame::parse(bytes);
        let own = parsed.is_some_and(|frame| self.interfaces.values().any(|state| frame.is_from(state.interface.mac)));
        let Some(state) = self.interfaces.get_mut(&index) else { return };
        state.counters.frames_received += 1;
        let frame = match parsed {
            None => return state.counters.malformed += 1,
            Some(frame) if own || !state.socket(frame.family()).is_open() => return state.counters.ignored += 1,
            Some(frame) => frame,
        };
        let is_marked = is_marked(frame.family(), bytes);
        if is_marked && !self.config.is_control_plane {
            return self.reserve(now, index, &frame);
        }

        let answers = |vip: &IpAddr| {
            let hands_over = self.vips.get(vip).is_some_and(|announced| announced.handing_over);
            state.schedule.contains(*vip) && !(hands_over && frame.is_probe())
        };
        let requested = frame.requested(state.interface.mac).filter(answers);
        let claim = frame.claim().filter(|(vip, _)| self.vips.contains_key(vip) || self.watched.contains(vip));
        state.counters.ignored += u64::from(requested.is_none() && claim.is_none());
        // The sender may announce Services. All nodes of its cluster have to see the mark, also those that would take over from it.
        if self.config.is_control_plane
            && !is_marked
            && let Some(vip) = requested.filter(|_| frame.is_probe()).or(claim.map(|(vip, _)| vip))
            && !self.peers.lost.contains(&frame.source())
            && !state.detection.contains(vip)
        {
            state.defences.show_mark(now, vip);
        }
        // A node that was declared down but probes for an address is running, and may announce the address too.
        if let Some(vip) = requested
            && frame.is_probe()
            && self.peers.older.contains(&frame.source())
            && !state.detection.contains(vip)
            && let Some(desired) = self.vips.get(&vip)
        {
            let host = (frame.source(), true);
            state.detection.lost_node(now, (vip, desired.reasserted), host, false, &mut self.rng);
        }
        if let Some(vip) = requested {
            let frame = frame.answer(state.interface.mac);
            if let Some(vip) = self.vips.get_mut(&vip) {
                vip.counters().requests_received += 1;
            }
            self.outputs.push_back(Output::Send(Transmit { index, vip, purpose: Purpose::Answer, frame }));
        }
        if let Some((vip, mac)) = claim {
            let answer = frame.is_unicast_to(state.interface.mac);
            self.claim(now, index, (vip, mac), answer);
        }
    }

    /// Handles a frame in which the host `mac` uses `vip`, an announced or watched address, as its own. `answer`: the
    /// frame was unicast to this node.
    fn claim(&mut self, now: Instant, index: u32, (vip, mac): (IpAddr, MacAddr), answer: bool) {
        let Some(state) = self.interfaces.get_mut(&index) else { return };
        let announced = state.schedule.contains(vip);
        let member = self.peers.members.contains(&mac);
        let lost = !member && self.peers.lost.contains(&mac);
        let detecting = state.detection.contains(vip);
        let mut defended = false;
        if announced && let Some(desired) = self.vips.get_mut(&vip) {
            desired.counters().conflicts += 1;
            // A node that was declared down, and that started after this one, yields as soon as it receives a frame
            // from this node.
            let yields = member || self.peers.older.contains(&mac);
            defended = !yields && !detecting && state.defences.request(now, vip);
        }
        // After a stall the other host is the owner, unless the claims of this node are confirmed.
        let conflict = match self.vips.get(&vip) {
            _ if self.silent => false,
            Some(desired) if lost => {
                let older = self.peers.older.contains(&mac);
                state.detection.lost_node(now, (vip, desired.reasserted), (mac, older), answer, &mut self.rng)
            }
            _ => !member && state.detection.conflict(now, vip, mac, &mut self.rng),
        };
        if conflict {
            self.revision += 1;
            if !state.detection.permits(vip) {
                state.schedule.remove(vip);
            } else if let Some(desired) = self.vips.get(&vip) {
                state.schedule.add(now, vip, desired.reasserted);
            }
        }
        let interface = state.interface.name.clone();
        self.outputs.push_back(Output::Claim(AddressClaim { vip, mac, interface, announced, defended }));
    }
}
