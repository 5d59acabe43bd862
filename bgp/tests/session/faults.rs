//! Effects of faults.

use std::time::Duration;

use ferrolb_bgp::session::{BfdFailure, Input, Stop};
use ferrolb_bgp::wire::Family;
use rand::RngExt as _;

use crate::node::Process;
use crate::rib::PeerRib;
use crate::scenario::Fault;
use crate::simulation::{Event, Simulation};
use crate::stream::TcpState;

impl Simulation {
    pub(crate) fn boot(&mut self, node: usize, generation: u64) {
        if self.nodes[node].generation != generation || self.nodes[node].process.is_some() {
            return;
        }
        let config = self.scenario.config(node, &mut self.random);
        self.log(&format!("node {node} starts, hold time {:?}, {:?}", config.hold_time, config.mode));
        let seed = self.random.random();
        let restarted = generation > 0;
        self.nodes[node].powered = true;
        self.nodes[node].generation += 1;
        let rib = PeerRib::new(&mut self.random);
        self.nodes[node].process = Some(Process::new(config, seed, restarted, self.now, rib));
        self.input(node, Input::Start);
    }

    pub(crate) fn fault(&mut self, fault: Fault) {
        self.log(&format!("fault: {fault:?}"));
        match fault {
            Fault::NetworkDown(time) => self.down_until = Some(self.now + time),
            Fault::CarrierLoss(node, time) => {
                self.down_until = Some(self.now + time);
                self.input(node, Input::CarrierLost);
                self.after(time, Event::CarrierRestored { node });
            }
            Fault::Reset => {
                for stream in 0..self.streams.len() {
                    if self.streams[stream].is_alive() {
                        let (one, other) = (self.latency(), self.latency());
                        self.after(one, Event::Reset { stream, at: 0 });
                        self.after(other, Event::Reset { stream, at: 1 });
                    }
                }
            }
            Fault::Crash(node, time) => self.crash(node, time),
            Fault::PowerLoss(node, time) => {
                self.nodes[node].powered = false;
                self.crash(node, time);
            }
            Fault::Upgrade(node, time) => {
                self.input(node, Input::Stop(Stop::Shutdown { text: "upgrade".to_owned() }));
                self.crash(node, time);
            }
            Fault::Stall(node, time) => self.nodes[node].stalled_until = Some(self.now + time),
            Fault::Stop(node, stop) => self.input(node, Input::Stop(stop)),
            Fault::Both(stop) => {
                for node in 0..2 {
                    self.input(node, Input::Stop(stop.clone()));
                }
            }
            Fault::Start(node) => self.input(node, Input::Start),
            Fault::Configure(node) => {
                let config = self.scenario.config(node, &mut self.random);
                self.input(node, Input::Configure(config));
            }
            Fault::Bfd(node, failure) => self.bfd(node, failure),
            Fault::PrefixLimit(node) => {
                self.input(node, Input::PrefixLimit { family: Family::Ipv4, max: 100 });
            }
            Fault::Refresh(node, family) => self.input(node, Input::Refresh { family }),
            Fault::Routes(node) => {
                if let Some(process) = &mut self.nodes[node].process {
                    process.rib.change(&mut self.random);
                }
                self.act(node);
            }
        }
    }

    pub(crate) fn bfd(&mut self, node: usize, failure: BfdFailure) {
        self.input(node, Input::BfdDown(failure));
        self.after(Duration::from_secs(1), Event::BfdUp { node });
    }

    /// Ends the process. Its kernel resets the open connections, unless the node has lost power.
    pub(crate) fn crash(&mut self, node: usize, time: Duration) {
        self.count();
        let Some(process) = self.nodes[node].process.take() else { return };
        let powered = self.nodes[node].powered;
        for stream in process.streams.into_values() {
            let state = self.streams[stream].ends[node].state;
            self.streams[stream].ends[node].vanish();
            if state == TcpState::Open && powered {
                let latency = self.latency();
                self.after(latency, Event::Reset { stream, at: 1 - node });
            }
        }
        let generation = self.nodes[node].generation;
        self.after(time, Event::Boot { node, generation });
    }
}
