//! Received frames.

use std::net::IpAddr;
use std::time::Instant;

use pnet_base::MacAddr;

use super::Announcer;
use super::frame::Frame;
use super::io::{AddressClaim, Output, Purpose, Transmit};
use crate::wire::mark::{CONTROL_PLANE, CUT_OFF, is_marked};

impl Announcer {
    pub(super) fn receive(&mut self, now: Instant, index: u32, bytes: &[u8]) {
        let parsed = Frame::parse(bytes);
        let own = parsed.is_some_and(|frame| self.interfaces.values().any(|state| frame.is_from(state.interface.mac)));
        if let Some(frame) = parsed {
            if self.answer_sibling(index, &frame) {
                return;
            }
            if own {
                self.receive_own(now, index, frame.source());
            } else if self.is_for_check(now, index, &frame) {
                return;
            }
        }

        self.activity += 1;
        let Some(state) = self.interfaces.get_mut(&index) else { return };
        state.counters.frames_received += 1;
        let frame = match parsed {
            None => return state.counters.malformed += 1,
            Some(frame) if own || !state.socket(frame.family()).is_open() => return state.counters.ignored += 1,
            Some(frame) => frame,
        };

        let is_cut_off = is_marked(frame.family(), bytes, CUT_OFF);
        let is_marked = is_marked(frame.family(), bytes, CONTROL_PLANE);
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
            if self.peers.members.contains(&frame.source()) || self.peers.lost.contains(&frame.source()) {
                state.defences.answered(now, vip, frame.source());
            }
            let frame = frame.answer(state.interface.mac);
            if let Some(vip) = self.vips.get_mut(&vip) {
                vip.counters().requests_received += 1;
            }
            self.outputs.push_back(Output::Send(Transmit { index, vip, purpose: Purpose::Answer, frame }));
        }
        if let Some((vip, mac)) = claim {
            let answer = frame.is_unicast_to(state.interface.mac);
            if !self.settle_by_links(now, index, (vip, mac), is_cut_off, answer) {
                self.claim(now, index, (vip, mac), answer);
            }
        }
    }

    /// Handles a frame of this node's interface `mac`. If that is another one, both are on one segment.
    fn receive_own(&mut self, now: Instant, index: u32, mac: MacAddr) {
        let is_own = self.interfaces.values().any(|state| state.interface.mac == mac);
        let Some(state) = self.interfaces.get_mut(&index) else { return };
        if !is_own || mac == state.interface.mac || !state.same_segment.insert(mac) {
            return;
        }

        // Neighbours may have learned the wrong interface, and the other one has to receive a frame of this one.
        self.reconcile(now);
        for state in self.interfaces.values_mut() {
            if state.interface.index == index || state.interface.mac == mac {
                state.schedule.restart(now);
            }
        }
    }

    /// Passes another host's frame to the check of the link. Returns whether it concerns nothing else.
    fn is_for_check(&mut self, now: Instant, index: u32, frame: &Frame) -> bool {
        let Some(state) = self.interfaces.get_mut(&index) else { return false };
        let Some(check) = &mut state.check else { return false };
        check.receives = true;

        let Some((address, mac)) = frame.claim().filter(|_| frame.is_answer_to(state.interface.mac)) else {
            return false;
        };
        self.witness_answered(now, index, address, mac);
        !self.vips.contains_key(&address)
            && !self.watched.contains(&address)
            && !self.reservations.contains_key(&address)
    }

    /// Settles a claim of a lost node if exactly one of the two nodes is cut off: the other one gets the address. Returns whether it has.
    fn settle_by_links(
        &mut self,
        now: Instant,
        index: u32,
        (vip, mac): (IpAddr, MacAddr),
        is_cut_off: bool,
        answer: bool,
    ) -> bool {
        let is_lost = self.peers.lost.contains(&mac) && !self.peers.members.contains(&mac);
        let is_settled =
            is_lost && !self.silent && if is_cut_off { self.overrides() } else { self.yields() && !answer };
        let Some(desired) = self.vips.get(&vip).filter(|desired| is_settled && !desired.expected) else { return false };
        let Some(state) = self.interfaces.get_mut(&index) else { return false };

        if !is_cut_off {
            if state.schedule.contains(vip) {
                state.schedule.remove(vip);
                state.detection.yield_to(now, (vip, desired.reasserted), mac, &mut self.rng);
            }
        } else if state.detection.take_from(vip, mac) {
            state.schedule.add(now, vip, desired.reasserted);
        } else if !answer {
            state.defences.node_announced(now, vip, mac, false);
        }
        self.revision += 1;
        true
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
            if !answer {
                state.defences.node_announced(now, vip, mac, member);
            }
            // A node that was declared down, and that started after this one, yields as soon as it receives a frame
            // from this node.
            let yields = member || self.peers.older.contains(&mac);
            defended = !yields && !detecting && state.defences.request(now, vip);
            if lost && !yields && !answer {
                state.defences.younger_node_announced(vip, mac);
            }
        }
        // After a stall the other host is the owner, unless the claims of this node are confirmed.
        let conflict = match self.vips.get(&vip) {
            _ if self.silent => false,
            // The address belongs on another interface.
            _ if !announced && !detecting => false,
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
