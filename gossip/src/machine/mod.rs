//! The state machine: takes inputs and deadlines, returns datagrams and views.
//!
//! * [`membership`]: SWIM, seeds and the list of members;
//! * [`heartbeat`]: the heartbeat ring, which detects a crash before SWIM's random probes do;
//! * [`suspicion`]: suspicions and their refutation;
//! * [`partition`]: whether this node lost contact with the larger part of the cluster;
//! * [`restart`]: rejoin, fresh start and leave;
//! * [`readiness`]: whether this node knows enough to claim addresses;
//! * [`contacts`]: the last contact with each member;
//! * [`flapping`]: members that go down again and again;
//! * [`former`]: members that are gone for good;
//! * [`claims`] and [`facts`]: claims and facts of all members;
//! * [`push_pull`]: digests and transfers of the whole state;
//! * [`compact`]: members that decode compact headers;
//! * [`timers`]: tasks and their deadlines.

mod claims;
mod compact;
mod contacts;
mod facts;
mod flapping;
mod former;
mod heartbeat;
mod membership;
mod partition;
mod push_pull;
mod readiness;
mod restart;
mod suspicion;
mod timers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use foca::AccumulatingRuntime;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::claims::LostClaim;
use self::compact::CompactPeers;
use self::contacts::Contacts;
use self::flapping::FlapDetector;
use self::former::FormerMembers;
use self::heartbeat::HeartbeatRing;
use self::partition::PartitionDetector;
use self::push_pull::Pulls;
use self::readiness::Readiness;
use self::suspicion::SuspectContacts;
use self::timers::{Task, Timers};
use crate::channel::{Channel, Decryption};
use crate::claim_table::ClaimTable;
use crate::config::Config;
use crate::counters::Counters;
use crate::facts::Facts;
use crate::facts_table::FactsTable;
use crate::identity::{Identity, NodeName, canonical};
use crate::key::KeyRing;
use crate::profile::Profile;
use crate::swim::{Broadcast, Swim, new_swim};
use crate::view::View;
use crate::wire::{DecodeError, Message};

/// Interval at which old claims and facts are removed.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum number of custom broadcasts that foca disseminates at the same time. It sorts them for each datagram, so
/// thousands would keep it busy. Push-pull repairs what exceeds this, a second later.
const MAX_BROADCASTS: usize = 512;

/// Input of the state machine [`Gossip`].
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "inputs are handled one at a time")]
pub enum Input<'a> {
    /// A datagram was received. `from` must be the address that the sender advertises.
    Datagram {
        /// Source address and port.
        from: SocketAddr,
        /// Content.
        bytes: &'a [u8],
    },
    /// Addresses of the other nodes that should be members. Replaces the previous set.
    Seeds(Vec<SocketAddr>),
    /// Names of the nodes that exist; `None`, as at the start: they are not known. Any other node is forgotten once it has been no member
    /// for 10 s.
    Nodes(Option<BTreeSet<NodeName>>),
    /// Claims addresses for this node. Those that it owns already are left as they are.
    Claim {
        /// The addresses.
        vips: Vec<IpAddr>,
        /// The view on which the claims are based. An address with a newer claim than the view has is left out, and so are all after a
        /// restart or a stall that the view does not show. `None`: no address is left out.
        view: Option<Arc<View>>,
    },
    /// Releases these addresses. Those that this node does not own are ignored.
    Release(Vec<IpAddr>),
    /// Publishes these facts about this node, in place of the previous ones.
    Publish(Facts),
    /// Replaces the gossip encryption keys, in two steps of [`KeyRing::STEP`]: until both are over, the keys that this
    /// ring lacks are accepted.
    Keys(KeyRing),
    /// This host's monotonic clock stopped for this long while other hosts kept running, as during a suspend.
    Suspended(Duration),
    /// Whether this node's own network is up: the link, and the advertised address. When a cluster splits into two
    /// halves, the node whose network was down is the one that was cut off. Up at the start.
    Network {
        /// Whether the network is up.
        up: bool,
    },
    /// Asks the other members whether they still consider this node alive: another part of its process stalled, and
    /// gossip may not have noticed. The view is not [ready](View::ready) until they have answered; then
    /// [`View::confirmed`] becomes this number.
    Confirm(u64),
    /// Leaves the cluster: all members learn of it at once. This node never claims again, but its view keeps following
    /// the claims of the others.
    Leave,
}

/// Output of the state machine [`Gossip`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a datagram from the advertised address.
    Send {
        /// Destination address and port.
        to: SocketAddr,
        /// Content, at most 1232 bytes.
        bytes: Vec<u8>,
    },
    /// The view changed.
    View(Arc<View>),
}

/// Membership, claims and facts of one node, as a pure state machine.
///
/// Call [`handle`](Self::handle) for each input and [`handle_deadline`](Self::handle_deadline) when
/// [`next_deadline`](Self::next_deadline) is reached, and [`poll`](Self::poll) after each until it returns `None`. When
/// both datagrams and a deadline are waiting, datagrams come first: they may refute a suspicion that the deadline would
/// end.
///
/// Additions to foca, all of them ordinary traffic to members of other versions:
/// * foca does not see the timeout of a suspicion that was refuted in time;
/// * a suspect is notified directly, several times, and refutes directly;
/// * each node is monitored by two others in the heartbeat ring, which detect its failure at once;
/// * updates that a member is down, has started or leaves go to all members directly;
/// * each second one member compares digests with a random other, and they exchange state when those differ;
/// * an isolated node, which receives nothing, does not spread its suspicions;
/// * this node announces itself to seeds until they are members;
/// * a node that stalled for longer than others tolerate is not ready until they have confirmed that it is alive.
pub struct Gossip {
    profile: Profile,
    started: Instant,
    /// Wall clock at `started`, in milliseconds since the Unix epoch.
    started_ms: u64,
    /// Time at which the state machine last ran.
    last_run: Instant,
    me: Identity,
    left: bool,
    swim: Swim,
    /// Datagrams, timers and notifications of foca.
    effects: AccumulatingRuntime<Identity>,
    /// Custom broadcasts on foca's datagrams.
    broadcasts: Receiver<Broadcast>,
    channel: Channel,
    timers: Timers,
    rng: StdRng,
    seeds: BTreeSet<SocketAddr>,
    /// Members that are alive, this node included until it leaves.
    members: BTreeMap<NodeName, Identity>,
    /// Members that went down lately, and when.
    recently_down: VecDeque<(SocketAddr, Instant)>,
    /// Members that went down and have not come back, with the boot stamp that they had.
    down: BTreeMap<SocketAddr, u64>,
    /// The members of `down` that went down while this node was isolated, so this node may have been the one that was
    /// cut off. Their state is not gossiped, and they are alive again as soon as another member reports them alive.
    unconfirmed_down: BTreeMap<SocketAddr, Identity>,
    /// Time of the last authentic datagram.
    last_contact: Instant,
    /// Time before which this node, while it is alone, does not announce itself to seeds.
    quiet_until: Instant,
    contacts: Contacts,
    suspects: SuspectContacts,
    ring: HeartbeatRing,
    partition: PartitionDetector,
    flaps: FlapDetector,
    former: FormerMembers,
    readiness: Readiness,
    /// Numbers of the last [`Input::Confirm`], and of the last one that was answered.
    confirm: u64,
    confirmed: u64,
    compact_peers: CompactPeers,
    claims: ClaimTable,
    /// Claims of this node that lost lately.
    lost_claims: Vec<LostClaim>,
    facts: FactsTable,
    /// Facts of this node, and how often it has published any.
    own_facts: Option<Facts>,
    own_facts_number: u64,
    pulls: Pulls,
    /// Hash of members and claims; `None` after a change.
    digest: Option<[u8; 16]>,
    /// Hash of all facts; `None` after a change.
    facts_digest: Option<u64>,
    outputs: VecDeque<Output>,
    /// Messages to many members, each with its remaining recipients. Each is encrypted when its turn comes: thousands
    /// of claims to a thousand members would keep this node busy for too long.
    multicasts: VecDeque<(Vec<u8>, std::vec::IntoIter<SocketAddr>)>,
    view: Arc<View>,
    view_changed: bool,
    counters: Counters,
}

// === impl Gossip ===

impl Gossip {
    /// Creates a machine. It has no other members until it gets [`Input::Seeds`] or another node announces itself.
    pub fn new(config: Config, now: Instant) -> Self {
        let me = Identity::new(config.name.clone(), config.advertise, config.boot);
        let mut rng = StdRng::seed_from_u64(config.seed);
        let channel = Channel::new(&config, now);
        let profile = config.profile;
        let (swim, broadcasts) = new_swim(me.clone(), &profile, rng.random());
        let mut gossip = Self {
            swim,
            started: now,
            started_ms: config.boot,
            last_run: now,
            members: BTreeMap::from([(me.name.clone(), me.clone())]),
            view: Arc::new(View::new(me.clone())),
            me,
            left: false,
            effects: AccumulatingRuntime::new(),
            broadcasts,
            channel,
            timers: Timers::default(),
            rng,
            seeds: BTreeSet::new(),
            recently_down: VecDeque::new(),
            down: BTreeMap::new(),
            unconfirmed_down: BTreeMap::new(),
            last_contact: now,
            quiet_until: now,
            contacts: Contacts::default(),
            suspects: SuspectContacts::default(),
            ring: HeartbeatRing::new(),
            partition: PartitionDetector::default(),
            flaps: FlapDetector::default(),
            former: FormerMembers::default(),
            readiness: Readiness::new(now),
            confirm: 0,
            confirmed: 0,
            compact_peers: CompactPeers::default(),
            claims: ClaimTable::default(),
            lost_claims: Vec::new(),
            facts: FactsTable::default(),
            own_facts: None,
            own_facts_number: 0,
            pulls: Pulls::default(),
            digest: None,
            facts_digest: None,
            outputs: VecDeque::new(),
            multicasts: VecDeque::new(),
            view_changed: false,
            counters: Counters::default(),
            profile,
        };
        gossip.start_timers(now);
        gossip
    }

    /// Handles an input.
    pub fn handle(&mut self, now: Instant, input: Input<'_>) {
        self.detect_stall(now);
        match input {
            Input::Datagram { from, bytes } => self.receive(now, canonical(from), bytes),
            Input::Seeds(seeds) => self.set_seeds(now, seeds),
            Input::Nodes(nodes) => self.set_nodes(now, nodes),
            Input::Claim { vips, view } => self.claim(now, vips, view.as_deref()),
            Input::Release(vips) => self.release(now, &vips),
            Input::Keys(keys) => {
                self.channel.set_keys(now, keys);
                self.schedule(now, KeyRing::STEP, Task::RotateKeys);
                self.schedule(now, KeyRing::STEP * 2, Task::RotateKeys);
            }
            Input::Suspended(time) => self.stalled(now, time),
            Input::Network { up } => self.update_network(now, up),
            Input::Publish(facts) => self.publish(now, facts),
            Input::Confirm(number) => self.confirm(now, number),
            Input::Leave => self.leave(now),
        }
        self.apply_effects(now);
    }

    /// Runs the tasks that are due.
    pub fn handle_deadline(&mut self, now: Instant) {
        self.detect_stall(now);
        while let Some(task) = self.timers.pop(now) {
            self.run(now, task);
        }
        if !self.left {
            self.probe_overdue(now);
        }
        self.apply_effects(now);
    }

    /// Time at which [`handle_deadline`](Self::handle_deadline) must be called next.
    pub fn next_deadline(&self) -> Option<Instant> {
        // Not a timer: every heartbeat that arrives postpones it.
        let missed_heartbeat = self.ring.next_due().filter(|_| !self.left);
        self.timers.next_deadline().into_iter().chain(missed_heartbeat).min()
    }

    /// The next output, or `None`. A new view comes before the datagrams of the same moment: the node can act on it
    /// while all members are written to. Messages to many members come last, so that they delay no answer to a probe.
    ///
    /// There may be a hundred thousand datagrams. Keep calling [`handle`](Self::handle) and
    /// [`handle_deadline`](Self::handle_deadline) between them, or the time that they take counts as a stall.
    pub fn poll(&mut self) -> Option<Output> {
        if !std::mem::take(&mut self.view_changed) {
            return self.outputs.pop_front().or_else(|| self.next_multicast_datagram());
        }
        self.view = Arc::new(View {
            me: self.me.clone(),
            members: self.members.clone(),
            claims: self.claims.snapshot(),
            facts: self.member_facts(),
            lost: self.facts.lost(),
            departures: self.contacts.departures().clone(),
            flapping: self.flaps.flapping().clone(),
            ready: self.readiness.is_ready(),
            confirmed: self.confirmed,
            version: self.view.version.wrapping_add(1),
        });
        Some(Output::View(Arc::clone(&self.view)))
    }

    /// The view that [`poll`](Self::poll) returned last; at the start one with only this node in it.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.view)
    }

    /// Counters since the start.
    pub const fn counters(&self) -> Counters {
        self.counters
    }

    fn start_timers(&mut self, now: Instant) {
        // Nodes that start together must not stay in step.
        let sync = self.jitter(push_pull::DIGEST_INTERVAL);
        let seed = self.jitter(membership::SEED_INTERVAL);
        self.schedule(now, sync, Task::CompareDigests);
        self.schedule(now, seed, Task::AnnounceToSeeds);
        self.timers.add(self.next_beat(now), Task::Heartbeat);
        self.schedule(now, CLEANUP_INTERVAL, Task::Cleanup);
        self.schedule(now, readiness::ALONE_TIMEOUT, Task::CheckReadiness);
    }

    fn run(&mut self, now: Instant, task: Task) {
        if self.left && !matches!(task, Task::FollowClaims | Task::RetryPull { .. }) {
            return;
        }
        match task {
            Task::Swim(timer) => self.handle_swim_timer(now, timer),
            Task::RemindSuspect { suspect, left } => self.remind_suspect(now, suspect, left),
            Task::Heartbeat => self.send_heartbeat(now),
            Task::Ping { member, since, sent } => self.ping(now, member, since, sent),
            Task::RotateKeys => self.channel.rotate(now),
            Task::CompareDigests => self.compare_digests(now),
            Task::AnnounceToSeeds => self.announce_to_seeds(now),
            Task::RetryPull { peer, serial } => self.retry_pull(now, peer, serial),
            Task::CheckReadiness => self.check_readiness(now),
            Task::Cleanup => self.clean_up(now),
            Task::ReportLostClaims { pause } => self.report_lost_claims(now, pause),
            Task::SpreadVerdict => self.spread_verdict(now),
            Task::CheckFlapping => self.check_flapping(now),
            Task::ForgetFormerMembers => self.forget_former_members(now),
            Task::FollowClaims => self.follow_claims(now),
        }
    }

    fn receive(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        match self.channel.open(now, from, datagram, &mut self.counters) {
            Decryption::Message(message) => {
                self.last_contact = now;
                self.record_contact(now, from);
                match Message::decode(&message) {
                    Ok(message) => self.handle_message(now, from, message),
                    Err(DecodeError::UnknownKind) => self.counters.unknown_kind += 1,
                    Err(DecodeError::Malformed) => self.counters.unreadable += 1,
                }
            }
            Decryption::Admitted => {
                self.last_contact = now;
                self.record_contact(now, from);
                // What the peer sent before was dropped, so ask again.
                if !self.is_member(from) {
                    self.announce(now, from);
                }
                self.request_page(now, from);
            }
            Decryption::Reply(datagram) => self.transmit(from, datagram),
            Decryption::Dropped => {}
        }
    }

    fn handle_message(&mut self, now: Instant, from: SocketAddr, message: Message) {
        match message {
            Message::Claims(claims) => self.receive_claims(now, from, claims.into_iter().map(|claim| (claim, 0)), true),
            Message::LostClaims(claims) => self.receive_lost_claims(now, from, claims),
            Message::Page(page) => self.receive_page(now, from, page),
            // A node that left takes no part in membership: an update about its own departure must not revive it.
            _ if self.left => {}
            Message::Swim(datagram) => self.receive_swim(now, from, &datagram),
            Message::CompactSwim(compact) => self.receive_compact_swim(now, from, compact),
            Message::Probe(probe) => self.receive_probe(now, from, probe),
            Message::Suspicion { accuser, suspect } => self.refute(now, accuser, suspect),
            Message::Members(updates, contact_age) => self.receive_members(now, from, updates, contact_age),
            Message::StaleIdentity(newest) => self.replace_stale_identity(now, &newest),
            Message::Digest(digest) => self.receive_digest(now, from, &digest),
            Message::Pull(after) => self.send_page(now, from, after),
            Message::Facts(fragments) => fragments.into_iter().for_each(|fragment| self.receive_facts(fragment)),
            Message::FactsInventory(inventory) => self.receive_inventory(from, &inventory),
            Message::LostNodesRequest => self.send_lost_nodes(from),
            Message::LostNodes(fragments) => self.receive_lost_nodes(now, fragments),
            Message::Flapping(seconds) => self.receive_flapping(now, seconds),
        }
    }

    /// Removes claims, facts and peers of nodes that are gone.
    fn clean_up(&mut self, now: Instant) {
        self.schedule(now, CLEANUP_INTERVAL, Task::Cleanup);
        if self.claims.remove_unowned(now) {
            self.state_changed();
        }
        self.facts.retain(|node| self.members.contains_key(node));
        self.facts_digest = None;
        let members: BTreeSet<SocketAddr> = self.other_members().into_iter().collect();
        self.compact_peers.retain(|addr| members.contains(&addr));
    }

    /// Piggybacks a broadcast on foca's datagrams until all members have it: repairs the loss of direct messages.
    fn broadcast(&mut self, broadcast: &Broadcast) {
        if self.left || self.swim.custom_broadcast_backlog() >= MAX_BROADCASTS {
            return;
        }
        if let Some(bytes) = broadcast.encode() {
            self.call_swim(|swim, _| swim.add_broadcast(&bytes).map(|_added| ()));
        }
    }

    /// Calls foca, which refuses malformed and misdirected datagrams with an error. That changes nothing and is
    /// counted.
    fn call_swim(
        &mut self,
        call: impl FnOnce(&mut Swim, &mut AccumulatingRuntime<Identity>) -> Result<(), foca::Error>,
    ) {
        self.counters.unreadable += u64::from(call(&mut self.swim, &mut self.effects).is_err());
    }

    fn send(&mut self, to: SocketAddr, message: &Message) {
        self.send_to_each(&[to], message);
    }

    /// Sends a message to each of the addresses but this node's own. Messages are built to fit a datagram.
    fn send_to_each(&mut self, to: &[SocketAddr], message: &Message) {
        let Some(message) = message.encode() else { return };
        let to: Vec<SocketAddr> = to.iter().copied().filter(|to| *to != self.me.addr).collect();
        if let [to] = *to {
            if let Some(datagram) = self.channel.seal(to, &message) {
                self.transmit(to, datagram);
            }
        } else {
            self.multicasts.push_back((message, to.into_iter()));
        }
    }

    fn next_multicast_datagram(&mut self) -> Option<Output> {
        loop {
            let (message, to) = self.multicasts.front_mut()?;
            let Some(to) = to.next() else {
                self.multicasts.pop_front();
                continue;
            };
            if let Some(datagram) = self.channel.seal(to, message) {
                return Some(self.datagram(to, datagram));
            }
        }
    }

    fn transmit(&mut self, to: SocketAddr, bytes: Vec<u8>) {
        let output = self.datagram(to, bytes);
        self.outputs.push_back(output);
    }

    /// Counts a datagram that is about to be sent.
    fn datagram(&mut self, to: SocketAddr, bytes: Vec<u8>) -> Output {
        self.counters.sent += 1;
        self.counters.sent_bytes = self.counters.sent_bytes.saturating_add(bytes.len() as u64);
        Output::Send { to, bytes }
    }

    fn schedule(&mut self, now: Instant, after: Duration, task: Task) {
        self.timers.add(now.checked_add(after).unwrap_or(now), task);
    }

    fn schedule_on_beat(&mut self, now: Instant, after: Duration, task: Task) {
        self.timers.add(self.nearest_beat(now.checked_add(after).unwrap_or(now)), task);
    }

    /// A random fraction of an interval.
    fn jitter(&mut self, interval: Duration) -> Duration {
        interval.mul_f64(self.rng.random_range(0.0..1.0))
    }

    /// Random element of the addresses.
    fn pick(&mut self, addresses: &[SocketAddr]) -> Option<SocketAddr> {
        if addresses.is_empty() {
            return None;
        }
        addresses.get(self.rng.random_range(0..addresses.len())).copied()
    }

    /// Addresses of the other members.
    fn other_members(&self) -> Vec<SocketAddr> {
        self.swim.iter_members().map(|member| member.id().addr).collect()
    }

    fn is_member(&self, addr: SocketAddr) -> bool {
        self.swim.iter_members().any(|member| member.id().addr == addr)
    }

    /// Notes that members, claims or facts changed, and with them the view.
    const fn state_changed(&mut self) {
        self.digest = None;
        self.facts_digest = None;
        self.view_changed = true;
    }
}

impl std::fmt::Debug for Gossip {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gossip")
            .field("me", &self.me)
            .field("members", &self.members.len())
            .field("left", &self.left)
            .finish_non_exhaustive()
    }
}

/// Whether the node is alive and has not restarted since it had this boot stamp.
fn is_alive(members: &BTreeMap<NodeName, Identity>, node: &NodeName, boot: u64) -> bool {
    members.get(node).is_some_and(|member| member.boot == boot)
}

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;
