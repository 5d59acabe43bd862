//! The machines of the simulated cluster: power, links, defects, TCP between their daemons, and BIRD.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_bgp::driver::PORT;
use ferrolb_fib::links::{Change as LinkChange, Link, Links};
use ferrolb_fib::routes::RouteEntry;
use ferrolb_source::Family;
use rand::RngExt;

use super::{Change, Event, Simulation};
use crate::Node;
use crate::bird::Bird;
use crate::checker::Violation;
use crate::kubernetes::Defect;
use crate::machine::{INTERFACE, Machine, links};
use crate::network::KUBELET_PORT;
use crate::tables::MemoryTables;
use crate::tcp::{Call, Daemon, Socket};

// === impl Simulation ===

impl Simulation {
    /// Gives a node power, unless it has some. The kernel has no routes to pods.
    pub(crate) fn boot(&mut self, node: Node, uptime: Duration) {
        if !self.machines.contains_key(&node) {
            self.log_of(node, || "boots".to_owned());
            self.machines.insert(node, Machine::new(self.now, uptime, node, &self.kubernetes));
            self.changes.push(Change::Routing(node));
        }
    }

    /// Crashes a node, as by a power loss.
    pub(crate) fn crash(&mut self, node: Node) {
        self.machines.remove(&node);
        self.tcp.power_off(node);
        if self.processes.remove(&node).is_some() {
            self.log_of(node, || "crashes".to_owned());
            self.changes.push(Change::Answers(node));
        }
    }

    /// Ends a speaker at once (SIGKILL). Its kernel closes the connections and keeps the routes.
    pub(crate) fn kill(&mut self, node: Node) {
        if self.processes.remove(&node).is_some() {
            self.log_of(node, || "is killed".to_owned());
            self.execute(node, Daemon::Speaker, self.tcp.exit(node, Daemon::Speaker));
            self.changes.push(Change::Answers(node));
        }
    }

    /// Takes the gossip address from a node, or gives it back.
    pub(crate) fn set_address(&mut self, node: Node, present: bool) {
        self.network.set_address(node, present);
        self.log_of(node, || (if present { "has its address again" } else { "loses its address" }).to_owned());
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.kernel.set_links(links(node, &self.kubernetes, present));
        }
        if let Some(process) = self.processes.get_mut(&node) {
            process.set_address(present);
            self.wake_task(node);
        }
    }

    /// Gives a machine one more defect, or repairs all.
    pub(crate) fn set_defect(&mut self, node: Node, defect: Option<Defect>) {
        let defects = self.defects.entry(node).or_default();
        match defect {
            Some(defect) => defects.push(defect),
            None => defects.clear(),
        }

        if let Some(Machine { data_plane, .. }) = self.machines.get_mut(&node) {
            data_plane.has_rules = !defects.contains(&Defect::FlushedProxy);
            data_plane.forwards = !defects.contains(&Defect::ForwardingOff(Family::V4));
        }
        if let Some(process) = self.processes.get_mut(&node) {
            process.check(defects, &self.kubernetes);
            self.wake_task(node);
        }
    }

    /// Takes the carrier from a node's link, or gives it back. The [`Network`](crate::Network) decides whether frames pass.
    pub(crate) fn set_carrier(&mut self, node: Node, carrier: bool) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        let mut links = Links::clone(machine.kernel.links());
        links.apply(LinkChange::Link(Link { carrier, ..links.get(INTERFACE).unwrap().clone() }));
        machine.kernel.set_links(links.into());
        if let Some(process) = self.processes.get_mut(&node) {
            process.set_address(process.has_address());
            self.wake_task(node);
        }
    }

    /// Removes routes from a kernel, as another program does.
    pub(crate) fn flush(&mut self, node: Node, which: impl Fn(&RouteEntry) -> bool) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        machine.kernel.remove(which);
        self.changes.push(Change::Routing(node));
        self.wake_task(node);
        self.run_bird(node);
    }

    /// Changes the nftables of a machine, as another program or the kernel does.
    pub(crate) fn disturb_tables(&mut self, node: Node, change: impl FnOnce(&mut MemoryTables)) {
        if let Some(machine) = self.machines.get_mut(&node) {
            change(&mut machine.tables);
            self.wake_task(node);
        }
    }

    /// Lets the running speakers lose so many probes to each node before one passes.
    pub(crate) fn lose_probes(&mut self, losses: u32) {
        for process in self.processes.values_mut() {
            process.probes.losses = losses;
        }
    }

    /// Checks the rules that each speaker's tables and verdicts have to keep.
    pub(crate) fn check_speakers(&self) -> Result<(), Violation> {
        for (node, process) in &self.processes {
            if let Some((invariant, what)) = &process.violation {
                return Err(Violation {
                    at: self.elapsed(),
                    invariant: *invariant,
                    what: format!("on {node}, {what}"),
                });
            }
        }
        Ok(())
    }

    /// Starts or ends BIRD on a machine. It ends without a NOTIFICATION, and leaves its routes in the kernel.
    pub(crate) fn set_bird(&mut self, node: Node, runs: bool) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        if machine.bird.is_some() == runs {
            return;
        }
        if runs {
            machine.bird = Some(Bird::new(self.now, self.rng.random(), node, &self.kubernetes));
            self.log_of(node, || "BIRD starts".to_owned());
            self.run_bird(node);
        } else {
            machine.bird = None;
            self.log_of(node, || "BIRD ends".to_owned());
            self.execute(node, Daemon::Bird, self.tcp.exit(node, Daemon::Bird));
        }
    }

    pub(super) fn run_bird(&mut self, node: Node) {
        let now = self.now;
        let Some(Machine { kernel, bird: Some(bird), .. }) = self.machines.get_mut(&node) else { return };
        bird.run(now, kernel);
        let calls = std::iter::from_fn(|| bird.bgp.poll()).collect();

        if let Some(at) = bird.next_deadline().map(|at| at.max(now))
            && bird.runs_at.is_none_or(|planned| at < planned)
        {
            bird.runs_at = Some(at);
            self.schedule(at, Event::Bird(node));
        }
        self.execute(node, Daemon::Bird, calls);
        self.changes.push(Change::Routing(node));
    }

    /// Executes the system calls of a daemon.
    pub(super) fn execute(&mut self, node: Node, daemon: Daemon, calls: Vec<Call>) {
        for call in calls {
            if let Some(socket) = self.tcp.call(node, daemon, call) {
                let latency = crate::network::latency(&mut self.rng);
                self.schedule(self.after(latency), Event::Segments(socket));
            }
        }
    }

    /// Carries what a socket has queued to the other end.
    pub(super) fn transmit(&mut self, socket: Socket) {
        let Some(from) = Node::at(socket.local.ip()) else { return };
        let passes = Node::at(socket.remote.ip()).is_some_and(|to| {
            self.connects(from, to, socket.remote.port()) && self.connects(to, from, socket.local.port())
        });
        let transmission = self.tcp.transmit(socket, passes);
        if let Some(timeout) = transmission.retry {
            self.schedule(self.after(timeout), Event::Segments(socket));
        }
        if transmission.recovered {
            self.changes.push(Change::Routing(from));
        }

        for (daemon, socket, event) in transmission.events {
            let Some(node) = Node::at(socket.local.ip()) else { continue };
            let now = self.now;
            if daemon == Daemon::Bird {
                if let Some(bird) = self.machines.get_mut(&node).and_then(|machine| machine.bird.as_mut()) {
                    bird.bgp.handle(now, socket, event);
                    self.run_bird(node);
                }
            } else if let Some(process) = self.processes.get_mut(&node) {
                process.receive_event(socket, event);
                self.wake_task(node);
            }
        }
    }

    /// Whether two machines run and exchange packets.
    pub(crate) fn are_connected(&self, one: Node, other: Node) -> bool {
        self.machines.contains_key(&one)
            && self.machines.contains_key(&other)
            && self.network.passes_frames(one, other)
            && self.network.passes_frames(other, one)
    }

    /// Whether a connection from one machine to a TCP port of another is answered.
    pub(crate) fn connects(&self, from: Node, to: Node, port: u16) -> bool {
        self.are_connected(from, to) && !self.network.blocks(to, port)
    }

    /// The ports of other machines that answer a probe of a node.
    pub(crate) fn answering_ports(&self, node: Node) -> BTreeSet<(Node, u16)> {
        let source = self.kubernetes.gossip_address(node);
        let mut ports = BTreeSet::new();
        for other in self.machines.keys().copied().filter(|other| self.are_connected(node, *other)) {
            for port in [KUBELET_PORT, PORT] {
                if !self.network.blocks(other, port) && !self.tcp.expects_signature(other, port, source.ip()) {
                    ports.insert((other, port));
                }
            }
            // A kernel reports a UDP port as unreachable only if no socket is bound to it.
            if self.network.reaches(node, other) && !self.processes.contains_key(&other) {
                ports.insert((other, source.port()));
            }
        }
        ports
    }
}
