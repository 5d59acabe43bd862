//! The rings of a node: for each address, the other nodes that may have a connection to it. Uses no clock and no sockets.
//!
//! ```text
//! plan, gossip ──> Spec ─┬─> peers, and probes to each ─────┬─> members of each address ──> Rules, for the kernel
//!                        ├─> present and former owners ─────┘
//! conntrack ─────────────┴─> addresses that this node holds ──> RingFacts, for gossip
//! ```
//!
//! [`ferrolb_netfilter::ring`] describes the way of a packet. The machine runs beside the [`Node`](crate::Node), so no takeover waits for it.

mod datagrams;
mod doubt;
mod full_reach;
mod holdings;
mod members;
mod path;
mod peers;
mod spec;
mod stale;

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::tunnel::Tunnel;
use ferrolb_gossip::{NodeName, RingFacts};
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::{NextHop, Rules};

use self::datagrams::Datagrams;
pub use self::doubt::RESET_DELAY;
use self::doubt::{Doubt, History};
use self::full_reach::FullReach;
pub use self::holdings::Entries;
use self::holdings::Holdings;
use self::members::Owners;
pub use self::members::{Member, Members, Role};
use self::peers::Peers;
pub use self::peers::{Reach, tunnel_mac};
pub use self::spec::Spec;
pub use self::stale::StaleEntries;

/// Time for the first probes, during which the rules of an earlier process stay.
const FIRST_PROBES: Duration = Duration::from_millis(100);

/// An event that the rings handle.
#[derive(Debug, Clone)]
pub enum Input {
    /// What the speaker knows now.
    Spec(Box<Spec>),
    /// The answer to a probe.
    Answer(NextHop, Answer),
    /// The hardware address of a node that has answered, from the kernel's neighbour table.
    Neighbour(NextHop, [u8; 6]),
    /// The result of [`Output::ReadConntrack`]: the entries of each address, and the time that the reading took.
    Connections(BTreeMap<IpAddr, Entries>, Duration),
}

/// An action for the driver.
#[derive(Debug, Clone)]
pub enum Output {
    /// Give the kernel these rules and this tunnel.
    Kernel(Arc<Rules>, Option<Tunnel>),
    /// Send a probe from this address.
    Probe(IpAddr, NextHop),
    /// Count the connections for which [`Spec::counts`] holds, but delete the [`StaleEntries`] among them.
    ReadConntrack,
    /// Publish and show this state.
    Status(Arc<Status>),
}

/// The state of the rings of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// The facts for the other nodes.
    pub facts: RingFacts,
    /// The other members of each address's ring.
    pub members: BTreeMap<IpAddr, Arc<Members>>,
    /// The nodes that take part in rings, but that this node cannot use in some address family.
    pub unusable: BTreeMap<NodeName, Reach>,
    /// The connections to addresses that this node no longer announces; `None`: they are being counted.
    pub held: Option<BTreeMap<IpAddr, u64>>,
}

/// The state machine.
#[derive(Debug)]
pub struct Rings {
    spec: Spec,
    peers: Peers,
    owners: Owners,
    holdings: Holdings,
    datagrams: Datagrams,
    /// Whether the kernel has the rules of an earlier process, which stay until this one knows as much.
    has_inherited: bool,
    history: History,
    full_reach: FullReach,
    /// Time of the last input or deadline.
    now: Instant,
    /// Whether rules and status have to be computed again.
    is_dirty: bool,
    kernel: Option<(Arc<Rules>, Option<Tunnel>)>,
    outputs: VecDeque<Output>,
}

// === impl Rings ===

impl Rings {
    /// The rings of a speaker that starts. `has_inherited`: the kernel has the rules of an earlier process.
    pub fn new(now: Instant, spec: Spec, has_inherited: bool) -> Self {
        let mut rings = Self {
            peers: Peers::new(now),
            owners: Owners::default(),
            holdings: Holdings::new(now, &spec),
            datagrams: Datagrams::default(),
            spec: spec.clone(),
            has_inherited,
            history: History::default(),
            full_reach: FullReach::Untried,
            now,
            is_dirty: true,
            kernel: None,
            outputs: VecDeque::new(),
        };
        rings.set_spec(now, spec);
        rings
    }

    /// The last spec.
    pub const fn spec(&self) -> &Spec {
        &self.spec
    }

    /// Handles an input.
    pub fn handle(&mut self, now: Instant, input: Input) {
        self.advance(now);
        match input {
            Input::Spec(spec) => self.set_spec(now, *spec),
            Input::Answer(next_hop, answer) => {
                if self.peers.answered(now, next_hop, answer) {
                    self.unsettle();
                }
            }
            Input::Neighbour(next_hop, mac) => self.is_dirty |= self.peers.set_neighbour(next_hop, mac),
            Input::Connections(counts, took) => self.is_dirty |= self.holdings.counted(now, &counts, took),
        }
    }

    /// Handles the expiry of [`Rings::next_deadline`].
    pub fn handle_deadline(&mut self, now: Instant) {
        self.advance(now);
        if self.holdings.start_reading(now) {
            self.outputs.push_back(Output::ReadConntrack);
        }

        let mut due = Vec::new();
        if self.peers.expire(now, &mut due) {
            self.unsettle();
        }
        self.is_dirty |= self.owners.expire(now);
        for next_hop in due {
            let source = self.spec.local.address_like(next_hop.address);
            self.outputs.extend(source.map(|source| Output::Probe(source, next_hop)));
        }
    }

    /// Time at which to call [`Rings::handle_deadline`].
    pub fn next_deadline(&self) -> Option<Instant> {
        let deadlines =
            [self.next_phase(), self.peers.next_deadline(), self.owners.next_deadline(), self.holdings.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// The next output. Rules come before the probes that need them.
    pub fn poll(&mut self) -> Option<Output> {
        if std::mem::take(&mut self.is_dirty) {
            self.decide();
        }
        self.outputs.pop_front()
    }

    fn advance(&mut self, now: Instant) {
        self.is_dirty |= self.next_phase().is_some_and(|at| at <= now);
        self.now = now;
    }

    fn unsettle(&mut self) {
        self.history.changed = Some(self.now);
        self.peers.shorten_turn(self.now);
        self.is_dirty = true;
    }

    /// The next time at which a phase of the start ends, the rings settle, or datagrams stop waiting.
    fn next_phase(&self) -> Option<Instant> {
        let deadlines = self.history.deadlines().chain(self.datagrams.next_deadline);
        deadlines.chain([self.history.ready? + FIRST_PROBES]).filter(|at| *at > self.now).min()
    }

    fn set_spec(&mut self, now: Instant, spec: Spec) {
        if spec.view.ready && self.history.ready.is_none() {
            self.history.ready = Some(now);
            self.peers.add_nodes(now, &spec);
        }
        self.peers.follow(now, &spec);
        // The node's own network may be back.
        if spec.local != self.spec.local || spec.routers > self.spec.routers {
            self.peers.probe_all(now);
            self.unsettle();
        }
        if spec.view.members != self.spec.view.members || spec.announced != self.spec.announced {
            self.unsettle();
        }

        self.history.follow_members(now, &self.spec, &spec);
        self.owners.follow(now, &self.spec, &spec);
        self.holdings.follow(now, &self.spec, &spec);
        self.spec = spec;
        self.is_dirty = true;
    }

    fn decide(&mut self) {
        let members = members::of_addresses(&self.spec, &self.peers, &self.owners);
        self.peers.set_in_use(self.now, &members::in_use(&self.spec, &members));

        if !self.has_inherited || self.history.ready.is_some_and(|at| at + FIRST_PROBES <= self.now) {
            let may_skip_member = self.kernel.as_ref().is_some_and(|(before, _)| may_skip_member(before, &members));
            if may_skip_member {
                self.history.changed = Some(self.now);
            }

            let datagram_rings = self.datagrams.follow(self.now, &self.spec, &self.peers, &self.history, &members);
            let rules = Rules { datagram_rings, ..self.rules(&members, may_skip_member) };
            let kernel = (Arc::new(rules), self.peers.tunnel(&self.spec));
            if self.kernel.as_ref() != Some(&kernel) {
                self.outputs.push_front(Output::Kernel(Arc::clone(&kernel.0), kernel.1.clone()));
                self.kernel = Some(kernel);
            }
        }

        let local = &self.spec.local;
        let unusable = self.peers.unusable(local);
        self.full_reach = self.full_reach.next(self.now, &self.spec.view, &self.peers, &unusable);

        let facts = RingFacts {
            reaches_all: self.full_reach.keeps_connections(),
            addresses: local.addresses.clone(),
            mac: local.mac,
            tunnel_port: local.tunnel_port,
            ranges: RingFacts::ranges_of(&self.holdings.published(&self.spec)),
            udp_flows: self.holdings.udp_flows(&self.spec),
        };
        let status = Status { facts, members, unusable, held: self.holdings.held() };
        self.outputs.push_back(Output::Status(Arc::new(status)));
    }

    fn rules(&self, members: &BTreeMap<IpAddr, Arc<Members>>, may_skip_member: bool) -> Rules {
        let doubt = self.history.doubt(self.now, &self.spec);
        let reset_delay = doubt.map_or(RESET_DELAY, Doubt::reset_delay);

        let mut rules = Rules {
            instance: self.spec.instance(),
            local_addresses: self.spec.local.addresses.clone(),
            rings: members.iter().map(|(address, members)| (*address, Arc::clone(&members.ring))).collect(),
            datagram_rings: BTreeMap::new(),
            senders: self.peers.senders(&self.spec),
            uplinks: self.spec.local.uplinks.clone(),
            reset_delay,
            is_settled: doubt.is_none(),
            is_starting: doubt == Some(Doubt::Starting) || self.kernel.is_none(),
            delay_generation: 0,
        };
        // A connection that has used up its delay while a member was missing will need it again the next time.
        if let Some((before, _)) = &self.kernel {
            let delays_again = may_skip_member || reset_delay > before.reset_delay;
            rules.delay_generation = before.delay_generation + u64::from(delays_again);

            // A family without an address has no table, so nothing would delay its resets.
            let is_awaited = |address: &&IpAddr| doubt.is_some() && self.spec.local.address_like(**address).is_none();
            rules.local_addresses.extend(before.local_addresses.iter().filter(is_awaited));
        }
        rules
    }
}

/// Whether a ring has a member that is new, or has moved forward. A packet that is under way continues at the position that its TTL
/// names, so it may miss that member.
fn may_skip_member(before: &Rules, after: &BTreeMap<IpAddr, Arc<Members>>) -> bool {
    for (address, members) in after {
        let Some(known) = before.rings.get(address).filter(|known| **known != members.ring) else { continue };
        for (position, member) in members.ring.next_hops().enumerate() {
            if known.next_hops().take(position + 1).all(|other| other != member) {
                return true;
            }
        }
    }
    false
}
