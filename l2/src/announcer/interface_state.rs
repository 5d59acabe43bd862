//! State of one interface: a packet socket for each family, and the addresses that are announced there.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use pnet_base::MacAddr;

use super::conflict_detection::ConflictDetection;
use super::defence::Defences;
use super::io::{Config, InterfaceCounters};
use super::rate_limit::RateLimits;
use super::schedule::Schedule;
use crate::filter::{BpfInstruction, Filter, MAX_INSTRUCTIONS};
use crate::interface::Interface;
use crate::link_check::LinkCheck;
use crate::wire::Family;

/// State of one interface.
#[derive(Debug)]
pub(super) struct InterfaceState {
    pub(super) interface: Interface,
    pub(super) schedule: Schedule,
    pub(super) detection: ConflictDetection,
    pub(super) defences: Defences,
    pub(super) limits: RateLimits,
    pub(super) check: Option<LinkCheck>,
    /// Hardware addresses of this node's other interfaces whose frames have arrived here.
    pub(super) same_segment: BTreeSet<MacAddr>,
    pub(super) counters: InterfaceCounters,
    pub(super) arp: Socket,
    pub(super) ndp: Socket,
    /// Multicast groups that the driver was last given.
    pub(super) groups: BTreeSet<Ipv6Addr>,
}

impl InterfaceState {
    pub(super) fn new(interface: Interface, config: &Config) -> Self {
        Self {
            interface,
            schedule: Schedule::new(config),
            detection: ConflictDetection::new(config.announce_in_use),
            defences: Defences::default(),
            limits: RateLimits::new(),
            check: None,
            same_segment: BTreeSet::new(),
            counters: InterfaceCounters::default(),
            arp: Socket::default(),
            ndp: Socket::default(),
            groups: BTreeSet::new(),
        }
    }

    pub(super) fn socket(&mut self, family: Family) -> &mut Socket {
        match family {
            Family::Ipv4 => &mut self.arp,
            Family::Ipv6 => &mut self.ndp,
        }
    }

    /// Withdraws all addresses but those of `keep`. Returns whether there were any.
    pub(super) fn retain(&mut self, keep: impl Fn(IpAddr) -> bool) -> bool {
        let in_use = self.detection.retain(&keep);
        self.defences.retain(&keep);
        self.schedule.retain(&keep) || in_use
    }
}

/// Whether a socket can send and receive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SocketState {
    /// There is no socket: the interface is down, or the family is not needed.
    Closed,
    /// The driver was asked to open the socket.
    Opening,
    /// The driver has opened the socket.
    Open,
}

/// The packet socket of one family.
#[derive(Debug)]
pub(super) struct Socket {
    pub(super) state: SocketState,
    /// Filter in place.
    filter: Option<Filter>,
    /// Maximum number of filter instructions. Lowered when the kernel has no memory for a filter.
    budget: usize,
}

impl Default for Socket {
    fn default() -> Self {
        Self { state: SocketState::Closed, filter: None, budget: MAX_INSTRUCTIONS }
    }
}

impl Socket {
    pub(super) fn is_open(&self) -> bool {
        self.state == SocketState::Open
    }

    /// Replaces the filter. Returns the program to attach if that changes anything.
    pub(super) fn set_filter(&mut self, filter: Filter) -> Option<Vec<BpfInstruction>> {
        if self.filter.as_ref() == Some(&filter) {
            return None;
        }
        Some(self.filter.insert(filter).program(self.budget))
    }

    /// Forces the next filter to be attached even if it is unchanged.
    pub(super) fn forget_filter(&mut self) {
        self.filter = None;
    }

    /// Halves the budget after the kernel refused the filter. A smaller filter is attached next, unless the budget was
    /// already at its minimum.
    pub(super) fn shrink_filter(&mut self, family: Family) {
        let smaller = (self.budget / 2).max(Filter::min_budget(family));
        if smaller < self.budget {
            self.forget_filter();
        }
        self.budget = smaller;
    }
}
