//! The check of one link: requests by ARP or NDP to its *witnesses*, which are its gateway and a few other nodes. Their kernels answer, so
//! the check needs no speaker there, and passes host firewalls. Linux's bonding judges links in the same way (`arp_ip_target`).
//!
//! Requests are counted, so a stall of the process is no loss. A result turns from good to unknown long before it turns bad, and returns
//! late. A node at rest asks seldom, so it asks quickly when another one reports a failure, and learns in time whether it shares that.

mod losses;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use pnet_base::MacAddr;
use rand::RngExt as _;
use rand::rngs::StdRng;

use self::losses::Losses;

/// Time after which a request counts as unanswered. Also the interval of all requests of a node, at most five a second.
pub(crate) const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
/// Least interval of a node's requests while all are answered. Switches limit the ARP frames of a port, which may have many nodes.
const REST_INTERVAL: Duration = Duration::from_secs(1);
/// The range of the random factor of both intervals. Without one, a router that polices ARP would always starve the same nodes.
const JITTER: Range<f64> = 1.0..1.1;
/// Requests that follow quickly after a miss.
const QUICK_REQUESTS: u32 = 30;

/// Misses in a row after which a link or a witness is silent, and after which a link is dead.
const SILENT_AFTER: u32 = 3;
const DEAD_AFTER: u32 = 8;
/// Misses in a row that are an outage, and no random loss.
const OUTAGE: u32 = 6;
/// Misses in a row after which a gateway is unknown; and those after which it is bad.
const GATEWAY_UNKNOWN_AFTER: u32 = 2;
const GATEWAY_BAD_AFTER: u32 = 5;
/// Answers in a row after which a result is good again.
const GOOD_AFTER: u32 = 3;

/// A link to check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedLink {
    /// This node's address on the link. All witnesses have its family.
    pub source: IpAddr,
    /// The gateway.
    pub gateway: Option<IpAddr>,
    /// Least time between two requests to the gateway, which all nodes on the link share.
    pub gateway_interval: Duration,
    /// The nodes to ask.
    pub nodes: BTreeSet<IpAddr>,
    /// The addresses of the members that report losses, witnesses or not.
    pub lossy_nodes: BTreeSet<IpAddr>,
    /// Number of the members on the link that report a dead link or a silent gateway.
    pub failed_nodes: usize,
}

/// The result of a check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CheckResult {
    /// The check passes.
    Good,
    /// There is too little evidence.
    #[default]
    Unknown,
    /// The check fails.
    Bad,
}

/// The results for one link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkHealth {
    /// Whether any witness answers.
    pub answers: CheckResult,
    /// Whether the gateway answers, while others do.
    pub gateway: CheckResult,
    /// Whether the link is free of losses. Good only while another node reports some.
    pub losses: CheckResult,
}

/// A request to send.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    pub(crate) witness: IpAddr,
    /// `None`: the request is broadcast.
    pub(crate) mac: Option<MacAddr>,
}

/// The state machine.
#[derive(Debug)]
pub(crate) struct LinkCheck {
    pub(crate) link: CheckedLink,
    pub(crate) health: LinkHealth,
    witnesses: BTreeMap<IpAddr, Witness>,
    losses: Losses,
    /// Misses since the last answer of any witness.
    unanswered: u32,
    /// Answers that are missing until the link is good again.
    probation: u32,
    quick_requests: u32,
    last: Option<(Instant, Request)>,
    /// The factor of the interval after the last request.
    jitter: f64,
    /// Whether the last request is neither answered nor missed yet.
    is_waiting: bool,
    /// Whether a request has been answered since the last [`restart`](Self::restart).
    pub(crate) is_confirmed: bool,
    /// Whether a frame of any host has arrived since the link became silent.
    pub(crate) receives: bool,
}

#[derive(Debug, Default)]
struct Witness {
    mac: Option<MacAddr>,
    asked: Option<Instant>,
    /// Requests since the last answer.
    unanswered: u32,
    probation: u32,
    /// Whether the witness is silent although another one has answered.
    is_down: bool,
}

impl LinkCheck {
    pub(crate) fn new(link: CheckedLink) -> Self {
        let mut check = Self {
            link: link.clone(),
            health: LinkHealth::default(),
            witnesses: BTreeMap::new(),
            losses: Losses::default(),
            unanswered: 0,
            probation: 1,
            quick_requests: 0,
            last: None,
            jitter: 1.0,
            is_waiting: false,
            is_confirmed: false,
            receives: false,
        };
        check.update(link);
        check
    }

    pub(crate) fn update(&mut self, link: CheckedLink) {
        self.witnesses.retain(|address, _| link.nodes.contains(address) || link.gateway == Some(*address));
        for address in link.nodes.iter().chain(&link.gateway) {
            self.witnesses.entry(*address).or_insert(Witness { probation: 1, ..Witness::default() });
        }

        if link.failed_nodes > self.link.failed_nodes {
            self.quick_requests = self.quick_requests.max(SILENT_AFTER);
        }
        self.losses.compare_with(&link.lossy_nodes);
        self.health.losses = self.losses.result();
        self.link = link;
    }

    /// Forgets the present silence, and asks quickly. The members have changed, so the link may have too.
    pub(crate) fn restart(&mut self) {
        self.end_outage();
        self.unanswered = 0;
        self.is_waiting = false;
        self.is_confirmed = false;
        self.quick_requests = SILENT_AFTER;
        if self.health.answers == CheckResult::Bad {
            self.health.answers = CheckResult::Unknown;
        }
    }

    /// Whether the last requests to all witnesses were missed.
    pub(crate) fn is_silent(&self) -> bool {
        let witnesses = u32::try_from(self.witnesses.len()).unwrap_or(u32::MAX);
        self.unanswered >= SILENT_AFTER.max(witnesses)
    }

    /// Whether nothing arrives on the link, although its gateway is not known to be down.
    pub(crate) fn is_deaf(&self) -> bool {
        self.is_silent() && !self.receives && self.gateway().is_some_and(|gateway| !gateway.is_down)
    }

    /// Whether the link has neither answered nor fallen silent since the last [`restart`](Self::restart), and its gateway will tell.
    pub(crate) fn is_undecided(&self) -> bool {
        !self.is_confirmed && !self.is_silent() && self.gateway().is_some_and(|gateway| !gateway.is_down)
    }

    /// Whether nothing calls for quick requests.
    fn is_at_rest(&self) -> bool {
        self.quick_requests == 0 && !self.losses.needs_requests()
    }

    /// Time from which the next request is due, on a node whose speakers make so many `checks`; `None`: at once.
    pub(crate) fn request_at(&self, checks: u32) -> Option<Instant> {
        let interval = if self.is_at_rest() { REST_INTERVAL * checks } else { REQUEST_INTERVAL };
        let at = self.last?.0 + interval.mul_f64(self.jitter);
        Some(at).max(self.gateway_at().filter(|_| self.link.nodes.is_empty()))
    }

    /// Time at which to call [`expire`](Self::expire).
    pub(crate) fn miss_at(&self) -> Option<Instant> {
        self.last.filter(|_| self.is_waiting).map(|(at, _)| at + REQUEST_INTERVAL)
    }

    /// The next request: to the gateway and to the nodes in turn.
    pub(crate) fn request(&mut self, now: Instant, rng: &mut StdRng) -> Option<Request> {
        let node = self.link.nodes.iter().copied().min_by_key(|node| self.witnesses.get(node).map(|node| node.asked));
        let was_gateway = self.last.map(|(_, last)| last.witness) == self.link.gateway;
        let is_gateway_due = !was_gateway && self.gateway_at() <= Some(now);
        let address = self.link.gateway.filter(|_| is_gateway_due || node.is_none()).or(node)?;

        let witness = self.witnesses.get_mut(&address)?;
        // A silent witness may have another hardware address by now.
        let mac = witness.mac.filter(|_| witness.unanswered < GATEWAY_UNKNOWN_AFTER);
        witness.asked = Some(now);
        witness.unanswered = witness.unanswered.saturating_add(1);

        let request = Request { witness: address, mac };
        self.quick_requests = self.quick_requests.saturating_sub(1);
        self.last = Some((now, request));
        self.jitter = rng.random_range(JITTER);
        self.is_waiting = true;
        Some(request)
    }

    /// Counts the last request as missed, if its time is over.
    pub(crate) fn expire(&mut self, now: Instant) {
        let Some((_, request)) = self.last.filter(|_| self.miss_at().is_some_and(|at| at <= now)) else { return };
        self.is_waiting = false;

        let is_expected = self.witnesses.get(&request.witness).is_some_and(|witness| witness.is_down);
        if !is_expected || self.witnesses.values().all(|witness| witness.is_down) {
            self.unanswered = self.unanswered.saturating_add(1);
            self.losses.missed(request.witness);
        }

        let is_silent = self.is_silent();
        let Some(witness) = self.witnesses.get_mut(&request.witness) else { return };
        if witness.unanswered >= GATEWAY_UNKNOWN_AFTER {
            witness.probation = GOOD_AFTER;
        }

        // A witness that stays down does not keep the rate up.
        if is_silent || witness.unanswered <= QUICK_REQUESTS {
            self.quick_requests = QUICK_REQUESTS;
        }

        if is_silent {
            self.probation = GOOD_AFTER;
        } else {
            self.receives = false;
        }
        self.judge();
    }

    /// Handles an answer. A late one counts too.
    pub(crate) fn answered(&mut self, address: IpAddr, mac: MacAddr) {
        let outage = OUTAGE * self.patience();
        let was_outage = self.unanswered >= outage;
        let last = self.last.map(|(_, last)| last).filter(|last| last.witness == address);
        let Some(witness) = self.witnesses.get_mut(&address) else { return };
        if witness.unanswered == 0 {
            // The kernel has asked, or the witness answers on two interfaces.
            return;
        }

        // Misses count as losses only now: a witness that has crashed says nothing about this link.
        let missed = std::mem::take(&mut witness.unanswered).saturating_sub(1);
        self.losses.answered(address, if was_outage || missed >= outage { 0 } else { missed });
        witness.mac = Some(mac);
        witness.probation = witness.probation.saturating_sub(1);

        if was_outage {
            self.end_outage();
        }
        for witness in self.witnesses.values_mut() {
            witness.is_down = witness.unanswered >= SILENT_AFTER;
        }

        self.unanswered = 0;
        self.probation = self.probation.saturating_sub(1);
        self.is_waiting &= last.is_none();
        self.is_confirmed = true;
        self.judge();
    }

    /// Forgets the misses that a dead link has caused.
    fn end_outage(&mut self) {
        for witness in self.witnesses.values_mut().filter(|witness| !witness.is_down) {
            witness.unanswered = 0;
        }
    }

    /// The factor for runs of misses. Where frames get lost, long ones happen by chance.
    fn patience(&self) -> u32 {
        if self.losses.has_some() || self.losses.has_recent() { 2 } else { 1 }
    }

    fn judge(&mut self) {
        let factor = self.patience();
        let has_losses = factor > 1;
        let result = |is_bad, probation| match (is_bad, probation) {
            (true, _) => CheckResult::Bad,
            (false, 0) if !has_losses => CheckResult::Good,
            (false, _) => CheckResult::Unknown,
        };

        self.health.answers = result(self.unanswered >= DEAD_AFTER * factor, self.probation);
        self.health.gateway = self.gateway().map_or(CheckResult::Unknown, |gateway| {
            result(gateway.is_down && gateway.unanswered >= GATEWAY_BAD_AFTER * factor, gateway.probation)
        });

        self.health.losses = self.losses.result();
    }

    fn gateway(&self) -> Option<&Witness> {
        self.witnesses.get(&self.link.gateway?)
    }

    fn gateway_at(&self) -> Option<Instant> {
        Some(self.gateway()?.asked? + self.link.gateway_interval)
    }
}
