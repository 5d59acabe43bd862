//! The cluster as the page shows it: the answers of all speakers, merged.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_source::Protocol;
use ferrolb_speaker::admin::{AddressStatus, BgpPeer, DownNodes, Fault, FaultCode, Move, Overview};
use ferrolb_speaker::node::MoveCause;
use jiff::Timestamp;

use super::state::{SpeakerState, State};
use crate::fault_view::{Coverage, by_cause};
use crate::faults::{self, ClusterFault};
use crate::node_state::NodeState;
use crate::speakers::{Answer, Answers, ExecError, Speaker};
use crate::unannounced::Unannounced;

/// The state of a node, a session or an address, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Down,
    Degraded,
    Unknown,
    Up,
}

/// The cluster at one moment.
pub(super) struct Model<'a> {
    /// The time of day; for a bundle, the time of its creation.
    pub(super) time: Timestamp,
    pub(super) coverage: Coverage,
    pub(super) faults: Vec<ClusterFault>,
    /// Number of rows that show the faults: a cause that several nodes share has one.
    pub(super) fault_rows: usize,
    pub(super) remarks: Vec<ClusterFault>,
    pub(super) unannounced: Unannounced,
    /// By name.
    pub(super) nodes: Vec<Node<'a>>,
    /// By name.
    pub(super) routers: Vec<Router<'a>>,
    /// By health, then by address.
    pub(super) addresses: Vec<Address<'a>>,
    /// Newest first.
    pub(super) moves: Vec<&'a Move>,
}

pub(super) struct Node<'a> {
    pub(super) name: &'a str,
    pub(super) health: Health,
    /// The state in one or two words.
    pub(super) state: &'static str,
    /// The last answer.
    pub(super) overview: Option<&'a Overview>,
    /// Age of the last answer, if it is stale.
    pub(super) age: Option<Duration>,
}

pub(super) struct Router<'a> {
    pub(super) name: &'a str,
    pub(super) sessions: Vec<Session<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Session<'a> {
    pub(super) node: &'a str,
    pub(super) peer: &'a BgpPeer,
    pub(super) health: Health,
}

/// One address of one Service.
pub(super) struct Address<'a> {
    pub(super) ip: IpAddr,
    pub(super) service: &'a str,
    pub(super) health: Health,
    /// The state in words.
    pub(super) state: String,
    /// The owner in layer 2; several while they disagree.
    pub(super) owners: Vec<&'a str>,
    /// The nodes that advertise the address over an Established session.
    pub(super) advertisers: Vec<&'a str>,
    pub(super) since: Option<Timestamp>,
    /// Number of moves in the journals, without conflicts.
    pub(super) moves: u64,
    /// Whether no speaker announces the address on purpose: it has no endpoints, or another program announces it.
    pub(super) is_left_out: bool,
}

/// The verdict of one speaker for an address.
struct Verdict<'a> {
    node: &'a str,
    speaker: &'a SpeakerState,
    is_current: bool,
    status: &'a AddressStatus,
}

// === impl Health ===

impl Health {
    pub(super) fn of_session(peer: &BgpPeer) -> Self {
        if !peer.is_established() {
            Self::Down
        } else if peer.bfd.as_ref().is_some_and(|bfd| bfd.state != "Up") {
            Self::Degraded
        } else {
            Self::Up
        }
    }
}

// === impl Model ===

impl<'a> Model<'a> {
    pub(super) fn new(state: &'a State, is_whole: bool, now: Instant, time: Timestamp) -> Self {
        let missing: BTreeSet<&str> = state.current(now).flat_map(|(_, node)| node.missing_members()).collect();
        let faults = merged_faults(state, &missing, is_whole, now);
        let remarks = state.checks.remarks_with(state.current(now).map(|(_, node)| &node.overview.status));
        let with_remarks = [&faults[..], &remarks].concat();
        let addresses = addresses(state, &with_remarks, &missing, now);
        let unannounced = Unannounced::new(addresses.iter().map(|it| (it.service, it.ip)), &with_remarks);

        let mut names: BTreeSet<&str> = state.nodes.keys().map(String::as_str).collect();
        names.extend(&missing);
        names.extend(addresses.iter().flat_map(|address| &address.owners));
        let down = state.down(now);
        let mut nodes = Vec::new();
        for name in names {
            nodes.push(Node::new(name, state.nodes.get(name), &faults, &down, now));
        }
        nodes.sort_by_cached_key(|node| natural_order(node.name));

        let mut moves: Vec<&Move> = state.moves.values().collect();
        moves.sort_by_key(|moved| (Reverse(moved.first_frame), moved.address));

        // A directory or a bundle may lack some speakers.
        let statuses = state.current(now).map(|(_, node)| &node.overview.status);
        let mut coverage = Coverage::of_nodes(state.nodes.keys().map(String::as_str), statuses);
        if is_whole && coverage.not_asked().is_none_or(BTreeSet::is_empty) {
            coverage = Coverage::Cluster;
        }
        let fault_rows = by_cause(&faults).len();
        let routers = routers(&nodes);
        Self { time, coverage, faults, fault_rows, remarks, unannounced, nodes, routers, addresses, moves }
    }

    pub(super) fn node(&self, name: &str) -> Option<&Node<'a>> {
        self.nodes.iter().find(|node| node.name == name)
    }

    pub(super) fn has_ready_speaker(&self) -> bool {
        self.nodes.iter().any(|node| node.age.is_none() && node.overview.is_some_and(|overview| overview.status.ready))
    }

    /// The nodes whose speakers have never answered, so that not even the number of their sessions is known.
    pub(super) fn nodes_without_answer(&self) -> impl Iterator<Item = &Node<'a>> {
        self.nodes.iter().filter(|node| node.overview.is_none())
    }

    pub(super) fn sessions(&self) -> impl Iterator<Item = Session<'a>> {
        self.routers.iter().flat_map(|router| router.sessions.iter().copied())
    }
}

fn merged_faults(state: &State, missing: &BTreeSet<&str>, is_whole: bool, now: Instant) -> Vec<ClusterFault> {
    let mut all = Vec::new();
    for (name, node) in &state.nodes {
        let result = match node.staleness(now) {
            None => Ok(node.overview.status.clone()),
            Some(reason) if missing.contains(name.as_str()) => {
                Err(ExecError::Failed(format!("other nodes receive no gossip from it; {reason}")))
            }
            Some(reason) => Err(ExecError::Failed(reason.to_owned())),
        };
        all.push(Answer { speaker: Speaker { node: name.clone(), ..Speaker::default() }, result });
    }

    let mut faults = faults::merge(&Answers { cluster: all.len() > 1, ..Answers::of_cluster(all) }, is_whole);
    if let Some(error) = &state.list_error {
        faults.push(Fault::new(FaultCode::NotChecked, "List", "of speakers", error).into());
    }
    state.checks.add_to(&mut faults);
    faults
}

fn routers<'a>(nodes: &[Node<'a>]) -> Vec<Router<'a>> {
    let mut by_name: BTreeMap<&str, Vec<Session<'_>>> = BTreeMap::new();
    for node in nodes {
        for peer in node.overview.into_iter().flat_map(|overview| &overview.routers) {
            let health = if node.age.is_some() { Health::Unknown } else { Health::of_session(peer) };
            by_name.entry(&peer.name).or_default().push(Session { node: node.name, peer, health });
        }
    }

    let mut routers: Vec<_> = by_name.into_iter().map(|(name, sessions)| Router { name, sessions }).collect();
    routers.sort_by_cached_key(|router| natural_order(router.name));
    routers
}

fn addresses<'a>(
    state: &'a State,
    faults: &[ClusterFault],
    missing: &BTreeSet<&str>,
    now: Instant,
) -> Vec<Address<'a>> {
    // Stale lists may name Services that are gone, so they count only while there is no other full list.
    let has_current = state.current(now).any(|(_, node)| node.overview.status.ready && !node.is_partial);
    let mut verdicts: BTreeMap<(IpAddr, &str), Vec<Verdict<'_>>> = BTreeMap::new();
    for (node, speaker) in &state.nodes {
        let is_current = speaker.staleness(now).is_none();
        for status in speaker.addresses.iter().filter(|_| is_current || !has_current) {
            verdicts.entry((status.address, &status.service)).or_default().push(Verdict {
                node,
                speaker,
                is_current,
                status,
            });
        }
    }

    let mut of_services: BTreeMap<&str, Vec<&Fault>> = BTreeMap::new();
    for ClusterFault { fault, .. } in faults {
        if let Some(service) = fault.name_of("Service") {
            of_services.entry(service).or_default().push(fault);
        }
    }
    let mut moves: BTreeMap<IpAddr, u64> = BTreeMap::new();
    for moved in state.moves.values().filter(|moved| moved.cause != MoveCause::Conflict) {
        *moves.entry(moved.address).or_default() += 1;
    }

    let mut addresses = Vec::new();
    for ((ip, service), mut verdicts) in verdicts {
        if verdicts.iter().any(|verdict| verdict.is_current) {
            verdicts.retain(|verdict| verdict.is_current);
        }
        let mut address = Address::new(ip, service, &verdicts, missing);
        address.assess(&verdicts, state, now);
        address.moves = moves.get(&ip).copied().unwrap_or(0);
        for fault in
            of_services.get(service).into_iter().flatten().filter(|fault| fault.address.is_none_or(|it| it == ip))
        {
            address.add_fault(fault);
        }
        addresses.push(address);
    }
    addresses.sort_by_key(|address| address.health);
    addresses
}

/// A key by which `node-2` comes before `node-10`.
fn natural_order(name: &str) -> Vec<(usize, &[u8])> {
    let runs = name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    runs.map(|run| (run.iter().filter(|octet| octet.is_ascii_digit()).count(), run)).collect()
}

// === impl Node ===

impl<'a> Node<'a> {
    fn new(
        name: &'a str,
        speaker: Option<&'a SpeakerState>,
        faults: &[ClusterFault],
        down: &DownNodes,
        now: Instant,
    ) -> Self {
        let is_stale = speaker.is_some_and(|speaker| speaker.staleness(now).is_some());
        let status = speaker.filter(|_| !is_stale).map(|speaker| &speaker.overview.status);
        let state = NodeState::of(name, status, faults, down);
        let health = match state {
            NodeState::Down | NodeState::NoSpeaker => Health::Down,
            NodeState::NotReady | NodeState::Impaired => Health::Degraded,
            NodeState::Unknown => Health::Unknown,
            NodeState::Draining | NodeState::Alive | NodeState::Ready => Health::Up,
        };

        let answered = speaker.and_then(|speaker| speaker.answered);
        let age = answered.filter(|_| is_stale).map(|at| now.saturating_duration_since(at));
        Self {
            name,
            health,
            state: state.name(),
            overview: answered.and(speaker).map(|speaker| &speaker.overview),
            age,
        }
    }
}

// === impl Router ===

impl Router<'_> {
    pub(super) fn established(&self) -> usize {
        self.sessions.iter().filter(|session| matches!(session.health, Health::Up | Health::Degraded)).count()
    }

    /// A node that does not answer is no fault of the router.
    pub(super) fn health(&self) -> Health {
        let has_fault = self.sessions.iter().any(|session| session.health < Health::Unknown);
        match (has_fault, self.established()) {
            (true, 0) => Health::Down,
            (true, _) => Health::Degraded,
            (false, 0) => Health::Unknown,
            (false, _) => Health::Up,
        }
    }
}

// === impl Address ===

impl<'a> Address<'a> {
    fn new(ip: IpAddr, service: &'a str, verdicts: &[Verdict<'a>], missing: &BTreeSet<&str>) -> Self {
        let announcing =
            |protocol| verdicts.iter().filter(move |it| it.status.announce && it.status.protocol == protocol);
        let newest = announcing(Protocol::Layer2).max_by_key(|verdict| (verdict.status.epoch, verdict.status.since));

        // Answers are of different moments, so two nodes may report an address that has just moved. Without gossip, both do announce it.
        let is_owner = |node: &&str| missing.contains(node) || newest.is_some_and(|newest| newest.node == *node);
        let carries = |verdict: &&Verdict<'_>| {
            let Overview { routers, mesh_established, .. } = &verdict.speaker.overview;
            routers.iter().any(BgpPeer::is_established) || routers.is_empty() && *mesh_established > 0
        };
        Self {
            ip,
            service,
            health: Health::Up,
            state: "announced".to_owned(),
            owners: announcing(Protocol::Layer2).map(|verdict| verdict.node).filter(is_owner).collect(),
            advertisers: announcing(Protocol::Bgp).filter(carries).map(|verdict| verdict.node).collect(),
            since: newest.and_then(|verdict| verdict.status.since),
            moves: 0,
            is_left_out: false,
        }
    }

    /// Sets the health of an address that not exactly one owner or some advertiser currently reports.
    fn assess(&mut self, verdicts: &[Verdict<'a>], state: &State, now: Instant) {
        let Some(first) = verdicts.first() else { return };
        let is_reported = !self.owners.is_empty() || !self.advertisers.is_empty();
        if self.owners.is_empty() {
            self.owners.extend(verdicts.iter().find_map(|verdict| verdict.status.owner.as_deref()));
        }

        (self.health, self.state) = match self.owners.as_slice() {
            _ if !first.is_current => (Health::Unknown, "its speakers do not answer".to_owned()),
            [_, _, ..] => (Health::Degraded, "several nodes announce it".to_owned()),
            _ if is_reported => match verdicts.iter().find_map(|verdict| verdict.status.harm(verdict.node)) {
                Some(harm) => (Health::Degraded, harm),
                None => return,
            },
            [owner] => match state.nodes.get(*owner) {
                None => (Health::Unknown, "claimed; its owner is not asked".to_owned()),
                Some(node) if node.staleness(now).is_some() => {
                    (Health::Unknown, "its owner does not answer".to_owned())
                }
                Some(_) => (Health::Unknown, "its owner has not confirmed it".to_owned()),
            },
            [] if first.status.announce => (Health::Unknown, "no answer shows an established session".to_owned()),
            [] => (Health::Unknown, first.status.sentence(first.node)),
        };
    }

    fn add_fault(&mut self, fault: &Fault) {
        if !fault.code.is_fault() {
            let is_chosen = [FaultCode::NoEndpoints, FaultCode::AnnouncedElsewhere].contains(&fault.code);
            if self.health == Health::Unknown && is_chosen {
                self.is_left_out = true;
                if fault.code == FaultCode::NoEndpoints {
                    self.health = Health::Degraded;
                }
                self.owners.clear();
                self.state.clone_from(&fault.message);
            } else if self.health == Health::Down && fault.code == FaultCode::NoEndpoints {
                self.owners.clear();
            }
            return;
        }

        // During a partition, the owner on one side finds the address in use by the owner on the other side.
        let is_down = fault.code == FaultCode::NotAnnounced
            || fault.code == FaultCode::AddressInUse && self.health == Health::Unknown;
        if is_down {
            self.owners.clear();
            self.advertisers.clear();
        }

        let health = if is_down || fault.code == FaultCode::EndpointsDown { Health::Down } else { Health::Degraded };
        // The first fault is the cause.
        if self.health == Health::Up || health == Health::Down && self.health != Health::Down {
            self.health = health;
            self.state.clone_from(&fault.message);
        }
    }
}
