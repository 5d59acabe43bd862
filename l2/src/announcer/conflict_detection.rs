//! Detection of other hosts that use an address before it is announced for the first time, for one interface: Address
//! Conflict Detection (RFC 5227 §2.1) for IPv4, Duplicate Address Detection (RFC 4862 §5.4) for IPv6.
//!
//! ```text
//!              1 ms                 600 ms
//!   probe ───────────> announce ─────────────> done
//!     │  0, 200, 400 ms  │
//!     │                  │
//!     └─ another host ───┴──> in use: silent ── about a second ──> three probes, still silent ── 600 ms ──> announce
//!                                ^                                     │
//!                                └──────────── another host ───────────┘
//! ```
//!
//! A host counts only once it has also answered a probe that was sent to its hardware address. A switch with ARP suppression
//! answers broadcasts from its cache, in the name of a host that may be dead, but passes unicast probes on (RFC 9161 §3.3).
//!
//! A lost node is one that gossip has declared down. While there are lost nodes, an address that another node had is
//! probed too, and announced after 5 ms unless a lost node answers. Such a node is running, and only its gossip does
//! not arrive: it keeps the address, which is probed again like any address in use.
//!
//! Two nodes that have declared each other down may both announce an address that neither had before. One second after
//! a node notices that, it probes the address, and yields if the other process is older. The older one may not even
//! know the other.
//!
//! An address that is expected to be announced soon is probed in advance; it is announced once probing has cleared it
//! and it is due.
//!
//! Deviation: RFC 5227 §2.1.1 waits for four to seven seconds before the first announcement. A neighbour on a LAN answers
//! within a millisecond. One that answers later makes the announcement stop, and one that answers after 600 ms is a
//! conflict like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use pnet_base::MacAddr;
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::io::{Peers, Vip};
use super::rate_limit::RateLimits;
use super::timers::Timers;

const MS: Duration = Duration::from_millis(1);

/// Mean time until an address in use is probed again (±10 %): the minimum, and the time per address, which applies
/// above 50 addresses.
const REPROBE_INTERVAL: (Duration, Duration) = (Duration::from_secs(1), MS.saturating_mul(20));

/// A step of the detection, the more urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// No other host has answered: the address may be announced.
    Clear,
    /// A probe is sent.
    Probe,
}

/// Steps for an address without a known conflict, with their times since the first one.
const FRESH_STEPS: &[(Duration, Step)] = &[
    (Duration::ZERO, Step::Probe),
    (MS, Step::Clear),
    (MS.saturating_mul(200), Step::Probe),
    (MS.saturating_mul(400), Step::Probe),
    (MS.saturating_mul(600), Step::Clear),
];

/// Steps for an address that a lost node may still have. A busy node may need a moment to answer. After the first
/// probe, one more precedes each round of announcements: if this node was the one cut off, others receive a probe from
/// it before any announcement.
const LOST_NODE_STEPS: &[(Duration, Step)] = &[
    (Duration::ZERO, Step::Probe),
    (MS.saturating_mul(5), Step::Clear),
    (MS.saturating_mul(30), Step::Probe),
    (MS.saturating_mul(180), Step::Probe),
    (MS.saturating_mul(480), Step::Probe),
    (MS.saturating_mul(1_080), Step::Probe),
    (MS.saturating_mul(2_180), Step::Probe),
    (MS.saturating_mul(4_980), Step::Probe),
    (MS.saturating_mul(5_180), Step::Clear),
];

/// Steps for an address that a node with another gossip key may have. Its speaker answers more slowly than a kernel.
const UNKNOWN_NODE_STEPS: &[(Duration, Step)] = &[
    (Duration::ZERO, Step::Probe),
    (MS.saturating_mul(100), Step::Probe),
    (MS.saturating_mul(250), Step::Clear),
    (MS.saturating_mul(400), Step::Probe),
    (MS.saturating_mul(600), Step::Clear),
];

/// Steps on an interface that is not the best one for the address. The probe shows whether both are on one segment.
const SECOND_INTERFACE_STEPS: &[(Duration, Step)] =
    &[(Duration::ZERO, Step::Probe), (MS.saturating_mul(20), Step::Clear)];

/// Steps before the refresh of an address that a lost node may still have.
const REFRESH_STEPS: &[(Duration, Step)] = &[(Duration::ZERO, Step::Probe), (MS.saturating_mul(200), Step::Clear)];

/// Steps for an address that both this node and a lost node announce. They start late, since the other node may be
/// about to yield.
const DUPLICATE_STEPS: &[(Duration, Step)] = &[
    (MS.saturating_mul(1_000), Step::Probe),
    (MS.saturating_mul(1_200), Step::Probe),
    (MS.saturating_mul(1_400), Step::Probe),
    (MS.saturating_mul(1_600), Step::Probe),
    (MS.saturating_mul(1_800), Step::Clear),
];

/// Steps for an address that another host used. Its answers may have been lost: more probes follow the announcement.
const REPROBE_STEPS: &[(Duration, Step)] = &[
    (Duration::ZERO, Step::Probe),
    (MS.saturating_mul(200), Step::Probe),
    (MS.saturating_mul(400), Step::Probe),
    (MS.saturating_mul(600), Step::Clear),
    (MS.saturating_mul(650), Step::Probe),
    (MS.saturating_mul(800), Step::Probe),
    (MS.saturating_mul(1_000), Step::Probe),
    (MS.saturating_mul(1_200), Step::Clear),
];

/// Steps after the first frame of a host. The probes go to that host alone.
const CONFIRMATION_STEPS: &[(Duration, Step)] = &[
    (Duration::ZERO, Step::Probe),
    (MS.saturating_mul(20), Step::Probe),
    (MS.saturating_mul(50), Step::Probe),
    (MS.saturating_mul(100), Step::Clear),
    (MS.saturating_mul(125), Step::Probe),
    (MS.saturating_mul(275), Step::Probe),
    (MS.saturating_mul(575), Step::Probe),
    (MS.saturating_mul(1_175), Step::Probe),
    (MS.saturating_mul(1_375), Step::Clear),
];

/// Maximum number of hosts that are probed for one address.
const MAX_UNCONFIRMED: usize = 4;

/// Time for gossip to resolve the conflict when a lost node that uses the address becomes a member again. Until then
/// that node answers.
pub(super) const RESOLUTION_TIME: Duration = Duration::from_millis(200);

/// Hosts whose answer to a probe counts as an address conflict, so that they keep the address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConflictingHosts {
    /// Any host that is not a member: no node of the cluster had the address.
    Any,
    /// Lost nodes: one of them may have the address.
    Lost,
    /// Lost nodes whose process is older than this one. This node announces the address too.
    Older,
}

/// The other nodes that may have an address.
#[derive(Debug, Clone, Copy)]
pub(super) struct Neighbours<'a> {
    pub(super) peers: &'a Peers,
    /// [`Checks::has_unknown_nodes`](super::Checks::has_unknown_nodes).
    pub(super) has_unknown_nodes: bool,
}

/// An address that is probed or in use.
#[derive(Debug)]
struct Entry {
    due: Instant,
    /// Steps left, the first at `due`. `None`: another host answered, and the address is probed again at `due`.
    steps: Option<&'static [(Duration, Step)]>,
    /// [`Announcement::reasserted`](super::Announcement::reasserted); an address in use is probed again when it changes.
    reasserted: u32,
    /// Whether the address must not be announced at present.
    silent: bool,
    /// Host that uses the address.
    owner: Option<MacAddr>,
    conflicting: ConflictingHosts,
    /// The hosts that have seemed to use the address during these steps, and get the probes. If empty, probes go to all hosts.
    unconfirmed: Vec<MacAddr>,
}

/// Addresses of one interface that are probed, are in use, or were found free and are not announced yet.
#[derive(Debug)]
pub(super) struct ConflictDetection {
    /// [`Config::announce_in_use`](super::Config::announce_in_use).
    announce_in_use: bool,
    /// Addresses that are probed or in use.
    addresses: Timers<Step, Entry>,
    /// Addresses found free. Each is removed once it is announced.
    free: BTreeSet<IpAddr>,
}

// === impl Entry ===

impl Entry {
    fn probing(
        due: Instant,
        steps: &'static [(Duration, Step)],
        reasserted: u32,
        conflicting: ConflictingHosts,
    ) -> Self {
        Self { due, steps: Some(steps), reasserted, silent: false, owner: None, conflicting, unconfirmed: Vec::new() }
    }

    fn of_lost_node(due: Instant, owner: MacAddr, reasserted: u32, conflicting: ConflictingHosts) -> Self {
        Self { due, steps: None, reasserted, silent: true, owner: Some(owner), conflicting, unconfirmed: Vec::new() }
    }

    /// Notes a frame of a host. Returns whether it counts; if not, the host is probed.
    fn confirm(&mut self, now: Instant, host: MacAddr) -> bool {
        if self.steps.is_none() || self.unconfirmed.contains(&host) {
            self.unconfirmed.clear();
            return true;
        }
        if self.unconfirmed.len() < MAX_UNCONFIRMED {
            self.unconfirmed.push(host);
            self.steps = Some(if self.owner.is_some() { REPROBE_STEPS } else { CONFIRMATION_STEPS });
            self.due = now;
        }
        false
    }

    fn timer(&self) -> Option<(Step, Instant)> {
        let step = self.steps.map_or(Some(Step::Probe), |steps| steps.first().map(|(_, step)| *step));
        step.map(|step| (step, self.due))
    }

    /// Marks the due step as done. Returns whether another follows; after the last one the address is free.
    fn advance(&mut self, now: Instant) -> bool {
        let Some(((offset, step), rest)) = self.steps.unwrap_or(REPROBE_STEPS).split_first() else { return false };
        if *step == Step::Clear {
            self.silent = false;
        }
        let Some((next, _)) = rest.first() else { return false };
        self.steps = Some(rest);
        // Counted from now, so that a delayed probe still gets its full time for an answer.
        self.due = now + next.saturating_sub(*offset);
        true
    }
}

impl ConflictDetection {
    pub(super) fn new(announce_in_use: bool) -> Self {
        Self { announce_in_use, addresses: Timers::new(Entry::timer), free: BTreeSet::new() }
    }

    /// Tracks exactly the addresses of `desired`: probes those that are not `announced` and may have an owner, and
    /// probes reasserted addresses in use again. Returns whether anything changed.
    pub(super) fn assign(
        &mut self,
        now: Instant,
        desired: &BTreeMap<IpAddr, &Vip>,
        Neighbours { peers, has_unknown_nodes }: Neighbours<'_>,
        is_second: impl Fn(IpAddr) -> bool,
        announced: impl Fn(IpAddr) -> bool,
    ) -> bool {
        let mut changed = self.retain(|vip| desired.contains_key(&vip));
        self.free.retain(|vip| !announced(*vip));
        for (&vip, &desired) in desired {
            let &Vip { reasserted, fresh, .. } = desired;
            let (steps, conflicting) = match self.addresses.get(vip) {
                None if announced(vip) || self.free.contains(&vip) => continue,
                None if has_unknown_nodes && (fresh || peers.members.is_empty()) => {
                    (UNKNOWN_NODE_STEPS, ConflictingHosts::Any)
                }
                None if fresh => (FRESH_STEPS, ConflictingHosts::Any),
                None if !peers.lost.is_empty() => (LOST_NODE_STEPS, ConflictingHosts::Lost),
                None if desired.interfaces.is_one_per_segment() && is_second(vip) => {
                    (SECOND_INTERFACE_STEPS, ConflictingHosts::Lost)
                }
                Some(entry) if entry.reasserted != reasserted && entry.steps.is_none() => {
                    (REPROBE_STEPS, entry.conflicting)
                }
                Some(_) => {
                    self.addresses.change(vip, |entry| entry.reasserted = reasserted);
                    continue;
                }
                None => continue,
            };
            let owner = self.addresses.get(vip).and_then(|entry| entry.owner);
            let silent = owner.is_none() || conflicting != ConflictingHosts::Any || !self.announce_in_use;
            self.addresses.insert(vip, Entry { silent, owner, ..Entry::probing(now, steps, reasserted, conflicting) });
            changed = true;
        }
        changed
    }

    /// Probes an announced address before it is refreshed, unless it is probed already: a lost node may have it.
    pub(super) fn before_refresh(&mut self, now: Instant, vip: IpAddr, reasserted: u32) {
        if !self.addresses.contains(vip) {
            self.addresses.insert(vip, Entry::probing(now, REFRESH_STEPS, reasserted, ConflictingHosts::Lost));
        }
    }

    /// Forgets that `vip` was found free: it is announced now.
    pub(super) fn announced(&mut self, vip: IpAddr) {
        self.free.remove(&vip);
    }

    /// Removes all addresses but those of `keep`. Returns whether one in use was removed.
    pub(super) fn retain(&mut self, keep: impl Fn(IpAddr) -> bool) -> bool {
        self.free.retain(|vip| keep(*vip));
        self.addresses.retain(keep).iter().any(|entry| entry.owner.is_some())
    }

    /// Whether `vip` may be announced.
    pub(super) fn permits(&self, vip: IpAddr) -> bool {
        self.addresses.get(vip).is_none_or(|entry| !entry.silent)
    }

    /// Whether `vip` is probed or in use, so that an answer of another host is no conflict with an announced address.
    pub(super) fn contains(&self, vip: IpAddr) -> bool {
        self.addresses.contains(vip)
    }

    /// Whether `vip` is being probed.
    pub(super) fn is_probing(&self, vip: IpAddr) -> bool {
        self.addresses.get(vip).is_some_and(|entry| entry.steps.is_some())
    }

    /// The hosts to which a probe for `vip` goes; none: it goes to all.
    pub(super) fn unconfirmed(&self, vip: IpAddr) -> &[MacAddr] {
        self.addresses.get(vip).map_or(&[], |entry| &entry.unconfirmed)
    }

    /// Addresses that other hosts use, with the hosts.
    pub(super) fn in_use(&self) -> impl Iterator<Item = (IpAddr, MacAddr)> {
        self.addresses.iter().filter_map(|(vip, entry)| entry.owner.map(|owner| (vip, owner)))
    }

    /// Applies a change of the peers. An address in use is probed again if its host turns out to be a member, and is
    /// free if its host was a lost node that turns out to have left. Returns whether any address was affected.
    pub(super) fn update_peers(&mut self, now: Instant, peers: &Peers) -> bool {
        let used = |of: &dyn Fn(&Entry, MacAddr) -> bool| -> BTreeSet<IpAddr> {
            let used = self.addresses.iter().filter(|(_, entry)| entry.owner.is_some_and(|owner| of(entry, owner)));
            used.map(|(vip, _)| vip).collect()
        };
        let by_members = used(&|_, owner| peers.members.contains(&owner));
        let left = used(&|entry, owner| {
            entry.conflicting != ConflictingHosts::Any
                && !peers.members.contains(&owner)
                && !peers.lost.contains(&owner)
        });
        for vip in &by_members {
            self.addresses.change(*vip, |entry| {
                let was_lost = entry.conflicting != ConflictingHosts::Any;
                let due = if was_lost { now + RESOLUTION_TIME } else { now };
                *entry =
                    Entry { silent: true, ..Entry::probing(due, FRESH_STEPS, entry.reasserted, ConflictingHosts::Any) };
            });
        }
        for vip in &left {
            self.addresses.remove(*vip);
            self.free.insert(*vip);
        }
        !by_members.is_empty() || !left.is_empty()
    }

    /// Notes that the host `mac` uses `vip`. Returns whether that changes anything.
    pub(super) fn conflict(&mut self, now: Instant, vip: IpAddr, mac: MacAddr, rng: &mut StdRng) -> bool {
        let silent = !self.announce_in_use;
        // Where another node had the address, a host outside the cluster counts only if that node yielded to it.
        if self
            .addresses
            .get(vip)
            .is_none_or(|entry| entry.conflicting != ConflictingHosts::Any && entry.owner.is_none())
        {
            return false;
        }
        let due = now + self.reprobe_interval(rng);
        let changed = self.addresses.change(vip, |entry| {
            if !entry.confirm(now, mac) {
                return false;
            }
            let changed = entry.steps.is_some() || entry.owner != Some(mac);
            entry.owner = Some(mac);
            entry.conflicting = ConflictingHosts::Any;
            if entry.steps.take().is_some() {
                entry.due = due;
                entry.silent = silent;
            }
            changed
        });
        changed.unwrap_or(false)
    }

    /// Notes that the lost node `mac` uses `vip`. `older`: its process started before this one; `answer`: the frame was
    /// a unicast answer to this node. Returns whether that changes anything.
    pub(super) fn lost_node(
        &mut self,
        now: Instant,
        (vip, reasserted): (IpAddr, u32),
        (mac, older): (MacAddr, bool),
        answer: bool,
        rng: &mut StdRng,
    ) -> bool {
        // The node defends an address that was taken from it because its answers were lost. It does so only once: probe anew.
        let was_taken =
            |entry: &Entry| !entry.silent && entry.owner == Some(mac) && entry.conflicting != ConflictingHosts::Any;
        if older && !answer && self.addresses.get(vip).is_some_and(was_taken) {
            self.addresses.remove(vip);
        }

        match self.addresses.get(vip).map(|entry| (entry.conflicting, entry.steps.is_some())) {
            None => {
                let first = DUPLICATE_STEPS.first().map_or(Duration::ZERO, |(first, _)| *first);
                self.addresses
                    .insert(vip, Entry::probing(now + first, DUPLICATE_STEPS, reasserted, ConflictingHosts::Older));
                true
            }
            Some((conflicting, true)) if answer && (conflicting != ConflictingHosts::Older || older) => {
                if self.addresses.change(vip, |entry| entry.confirm(now, mac)) != Some(true) {
                    return false;
                }
                let due = now + self.reprobe_interval(rng);
                self.free.remove(&vip);
                let conflicting = match conflicting {
                    ConflictingHosts::Any | ConflictingHosts::Lost => ConflictingHosts::Lost,
                    ConflictingHosts::Older => ConflictingHosts::Older,
                };
                self.addresses.insert(vip, Entry::of_lost_node(due, mac, reasserted, conflicting));
                true
            }
            Some((ConflictingHosts::Any, _)) => self.conflict(now, vip, mac, rng),
            Some((ConflictingHosts::Lost | ConflictingHosts::Older, _)) => false,
        }
    }

    /// Leaves `vip` to the lost node `mac`, for as long as that answers.
    pub(super) fn yield_to(&mut self, now: Instant, (vip, reasserted): (IpAddr, u32), mac: MacAddr, rng: &mut StdRng) {
        let due = now + self.reprobe_interval(rng);
        self.free.remove(&vip);
        self.addresses.insert(vip, Entry::of_lost_node(due, mac, reasserted, ConflictingHosts::Lost));
    }

    /// Ends the wait for the lost node `mac`, which yields `vip`. Returns whether this node has waited.
    pub(super) fn take_from(&mut self, vip: IpAddr, mac: MacAddr) -> bool {
        let has_waited = self.addresses.get(vip).is_some_and(|entry| entry.owner == Some(mac));
        if has_waited {
            self.addresses.remove(vip);
        }
        has_waited
    }

    /// Probes the addresses that lost nodes use again, now.
    pub(super) fn probe_lost_nodes(&mut self, now: Instant) {
        for (vip, _) in self.in_use().collect::<Vec<_>>() {
            self.addresses.change(vip, |entry| {
                if entry.steps.is_none() && entry.conflicting == ConflictingHosts::Lost {
                    entry.due = now;
                }
            });
        }
    }

    /// Time until an address that was found in use now is probed again.
    fn reprobe_interval(&self, rng: &mut StdRng) -> Duration {
        let (least, each) = REPROBE_INTERVAL;
        let all = u32::try_from(self.addresses.len()).unwrap_or(u32::MAX);
        least.max(each.saturating_mul(all)).mul_f64(rng.random_range(0.9..=1.1))
    }

    /// The step that is due now, if the rate limits allow it.
    pub(super) fn next(&mut self, now: Instant, limits: &mut RateLimits) -> Option<(IpAddr, Step)> {
        let (vip, step) = if let Some(vip) = self.addresses.expired(Step::Clear, now) {
            (vip, Step::Clear)
        } else {
            let vip = self.addresses.expired(Step::Probe, now)?;
            if !limits.take_probe(now) {
                return None;
            }
            (vip, Step::Probe)
        };
        if self.addresses.change(vip, |entry| entry.advance(now)) == Some(false) {
            self.addresses.remove(vip);
            self.free.insert(vip);
        }
        Some((vip, step))
    }

    /// Time at which [`next`](Self::next) returns something.
    pub(super) fn next_deadline(&self, limits: &RateLimits) -> Option<Instant> {
        let clear = self.addresses.first(Step::Clear).map(|(due, _)| due);
        let probe = self.addresses.first(Step::Probe).map(|(due, _)| limits.probe_at().map_or(due, |at| at.max(due)));
        clear.into_iter().chain(probe).min()
    }
}
