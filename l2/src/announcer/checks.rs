//! Runs the [checks of links](crate::link_check), and concludes whether this node is cut off from the others.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use pnet_base::MacAddr;

use super::Announcer;
use super::interface_state::InterfaceState;
use super::io::{Output, Purpose, Transmit, Yielding};
use crate::link_check::{CheckResult, CheckedLink, LinkCheck, LinkHealth, REQUEST_INTERVAL, Request};
use crate::wire::{arp, ndp};

impl Announcer {
    /// The results of the checks, by index.
    pub fn link_health(&self) -> BTreeMap<u32, LinkHealth> {
        let mut all = BTreeMap::new();
        for (&index, state) in &self.interfaces {
            let Some(mut health) = state.check.as_ref().map(|check| check.health) else { continue };
            // No member could learn of this before it is over.
            if self.checks.gossip_link == Some(index)
                && self.peers.members.is_empty()
                && health.answers == CheckResult::Bad
            {
                health.answers = CheckResult::Unknown;
            }
            all.insert(index, health);
        }
        all
    }

    /// Whether the link to the other nodes is dead.
    pub fn is_cut_off(&self) -> bool {
        let is_silent = self.gossip_check().is_some_and(|check| check.is_silent() && !has_only_one_node(check));
        self.checks.lacks_carrier || is_silent && self.peers.members.is_empty()
    }

    /// Whether this node leaves its addresses to lost nodes.
    pub(super) fn yields(&self) -> bool {
        match self.checks.yielding {
            Yielding::Never => false,
            Yielding::IfCutOff => self.is_cut_off(),
            Yielding::Always => true,
        }
    }

    /// Whether this node takes the addresses of a node that is cut off: its own link has worked since it lost that node.
    pub(super) fn overrides(&self) -> bool {
        let works = |check: &LinkCheck| if check.is_silent() { has_only_one_node(check) } else { check.is_confirmed };
        self.checks.yielding == Yielding::IfCutOff && !self.is_cut_off() && self.gossip_check().is_some_and(works)
    }

    /// Starts, updates and ends the checks.
    pub(super) fn reconcile_checks(&mut self, now: Instant) {
        for (index, state) in &mut self.interfaces {
            match (self.checks.links.get(index).filter(|_| state.interface.up), &mut state.check) {
                (Some(link), Some(check)) if check.link == *link => continue,
                (Some(link), Some(check)) if check.link.source == link.source => check.update(link.clone()),
                (None, None) => continue,
                (link, check) => *check = link.cloned().map(LinkCheck::new),
            }
            self.revision += 1;
            self.next_request.get_or_insert(now);
        }
    }

    /// Counts misses, and sends the request that has been due for the longest time.
    pub(super) fn run_checks(&mut self, now: Instant) {
        if self.checks_deadline().is_none_or(|at| at > now) {
            return;
        }

        let before = self.conclusions();
        for check in self.interfaces.values_mut().filter_map(|state| state.check.as_mut()) {
            check.expire(now);
        }
        self.conclude(now, &before);

        if let Some((_, index)) = self.next_link().filter(|(at, _)| self.next_request.max(*at) <= Some(now))
            && let Some(InterfaceState { interface, check: Some(check), .. }) = self.interfaces.get_mut(&index)
        {
            self.next_request = Some(now + REQUEST_INTERVAL * (self.checks.other_speakers + 1));
            if let Some(request) = check.request(now, &mut self.rng)
                && let Some(frame) = frame(interface.mac, &check.link, request)
            {
                let transmit = Transmit { index, vip: request.witness, purpose: Purpose::Check, frame };
                self.outputs.push_back(Output::Send(transmit));
            }
        }
    }

    pub(super) fn checks_deadline(&self) -> Option<Instant> {
        let misses = self.interfaces.values().filter_map(|state| state.check.as_ref()?.miss_at());
        misses.chain(self.next_link().and_then(|(at, _)| at.max(self.next_request))).min()
    }

    /// Handles an answer to this node, which may be that of a witness.
    pub(super) fn witness_answered(&mut self, now: Instant, index: u32, address: IpAddr, mac: MacAddr) {
        let before = self.conclusions();
        if let Some(check) = self.interfaces.get_mut(&index).and_then(|state| state.check.as_mut()) {
            check.answered(address, mac);
        }
        self.conclude(now, &before);
    }

    fn conclusions(&self) -> Conclusions {
        Conclusions { links: self.link_health(), is_cut_off: self.is_cut_off(), overrides: self.overrides() }
    }

    fn conclude(&mut self, now: Instant, before: &Conclusions) {
        let after = self.conclusions();
        self.revision += u64::from(after.links != before.links || after.is_cut_off != before.is_cut_off);
        if after.overrides && !before.overrides {
            for state in self.interfaces.values_mut() {
                state.detection.probe_lost_nodes(now);
            }
        }
    }

    /// The link whose request is due first.
    fn next_link(&self) -> Option<(Option<Instant>, u32)> {
        let checks = u32::try_from(self.checks.links.len()).ok()? * (self.checks.other_speakers + 1);
        let mut due = Vec::new();
        for (&index, state) in &self.interfaces {
            let Some(check) = &state.check else { continue };
            let socket = if check.link.source.is_ipv4() { &state.arp } else { &state.ndp };
            due.extend(socket.is_open().then(|| (check.request_at(checks), index)));
        }
        due.into_iter().min()
    }

    fn gossip_check(&self) -> Option<&LinkCheck> {
        self.interfaces.get(&self.checks.gossip_link?)?.check.as_ref()
    }
}

/// What follows from all checks at one moment.
struct Conclusions {
    links: BTreeMap<u32, LinkHealth>,
    is_cut_off: bool,
    overrides: bool,
}

/// Whether the only witness is another node, whose silence says nothing about this one.
fn has_only_one_node(check: &LinkCheck) -> bool {
    check.link.gateway.is_none() && check.link.nodes.len() == 1
}

/// A request like those by which the kernel confirms a neighbour (RFC 1122 §2.3.2.1, RFC 4861 §7.3.3).
fn frame(mac: MacAddr, link: &CheckedLink, request: Request) -> Option<Vec<u8>> {
    Some(match (link.source, request.witness) {
        (IpAddr::V4(source), IpAddr::V4(witness)) => arp::gateway_request(mac, source, witness, request.mac).encode(),
        (IpAddr::V6(source), IpAddr::V6(witness)) => {
            let mut solicitation = ndp::solicitation(mac, source, witness);
            if let Some(destination) = request.mac {
                solicitation.destination = destination;
                solicitation.destination_ip = witness;
            }
            solicitation.encode()
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return None,
    })
}
