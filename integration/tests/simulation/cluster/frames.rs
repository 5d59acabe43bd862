//! ARP and NDP between the announcers, the kernels of their nodes, and the gateway.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_l2::wire::arp::{self, ArpFrame};
use ferrolb_l2::wire::ndp::{self, Message, NdpFrame};

use super::{Change, Event, Simulation};
use crate::Node;
use crate::machine::GATEWAY;

impl Simulation {
    /// Runs the announcer of a node, and carries its frames: a broadcast to all others.
    pub(super) fn run_announcer(&mut self, node: Node) {
        let now = self.now;
        let Some(process) = self.processes.get_mut(&node).filter(|process| !process.is_paused()) else { return };
        let before = process.answered();
        let frames = process.run_announcer(now);
        let (after, seen) = (
            process.answered(),
            process.has_seen_addresses() || process.has_sent_first_frames() || process.has_new_link_health(),
        );
        if before != after {
            self.log_of(node, || format!("answers for {after:?}"));
            self.changes.push(Change::Answers(node));
        }
        let others: Vec<Node> = self.processes.keys().copied().filter(|other| *other != node).collect();
        for frame in frames {
            if self.is_answered_by_kernel(node, &frame) {
                continue;
            }
            let bytes: Arc<[u8]> = frame.into();
            for to in others.iter().copied().filter(|to| to.receives(&bytes)) {
                if let Some(latency) = self.network.carry_frame(&mut self.rng, node, to) {
                    let at = self.after(latency);
                    self.schedule(at, Event::Frame { to, bytes: Arc::clone(&bytes) });
                }
            }
        }
        if seen {
            self.wake_task(node);
        }
        self.plan_announcer(node);
    }

    pub(super) fn plan_announcer(&mut self, node: Node) {
        let now = self.now;
        let Some(process) = self.processes.get_mut(&node) else { return };
        let Some(at) = process.announcer_due().map(|at| at.max(now)) else { return };
        if process.announcer_at.is_none_or(|planned| at < planned) {
            process.announcer_at = Some(at);
            let start_number = process.start_number;
            self.schedule(at, Event::Announcer { node, start_number });
        }
    }

    /// Lets the gateway learn from an announcement, or a kernel answer a request for its own address. Returns whether it is such a request.
    fn is_answered_by_kernel(&mut self, node: Node, frame: &[u8]) -> bool {
        let arp = ArpFrame::parse(frame).ok();
        let ndp = NdpFrame::parse(frame).ok();
        let Some(target) = arp.map(|arp| IpAddr::from(arp.target_ip)).or(ndp.map(|ndp| ndp.target.into())) else {
            return false;
        };

        let Some(witness) = Node::at(target) else {
            let announces = arp.is_some_and(|arp| arp.is_announcement())
                || ndp.is_some_and(|ndp| ndp.message != Message::Solicitation);
            if announces
                && self.kubernetes.has_data_plane
                && GATEWAY.receives(frame)
                && self.network.carry_frame(&mut self.rng, node, GATEWAY).is_some()
            {
                self.neighbours.insert(target, node);
            }
            return false;
        };

        let is_up = witness == GATEWAY || self.machines.contains_key(&witness) && self.network.has_address(witness);
        let there = self.network.carry_frame(&mut self.rng, node, witness).filter(|_| is_up);
        let back = self.network.carry_frame(&mut self.rng, witness, node);
        let answer = arp
            .map(|arp| arp::reply(&arp, witness.mac()).encode())
            .or(ndp.map(|ndp| ndp::advertisement(&ndp, witness.mac()).encode()));
        if let (Some(there), Some(back), Some(answer)) = (there, back, answer) {
            self.schedule(self.after(there + back), Event::Frame { to: node, bytes: answer.into() });
        }
        true
    }
}
