//! The decision of a node: [`plan()`] makes a [`NodePlan`] from a [`Snapshot`], with a [`Reason`] for every Service.
//!
//! BGP takes one path, whichever resources configure it:
//!
//! ```text
//! sources::metallb ─┐                                        ┌─> sessions and their routes
//! sources::mesh    ─┼─> Router ─> update groups ─> export ───┼─> verdicts, explanations, events
//! sources::calico  ─┘                                        └─> reasons for routes that are not advertised
//! ```

mod avoidance;
mod avoidance_scope;
mod bgp;
mod causes;
mod check_mode;
mod common_hints;
mod control_plane;
mod election;
mod eligibility;
mod explain;
mod former_routes;
mod groups;
mod kept_connections;
mod living_choices;
mod lookup;
mod other_daemon;
mod outage;
mod packet_rules;
mod pod_networks;
mod priority;
mod reason;
mod resets;
mod router;
mod scopes;
mod service_parts;
mod session;
mod snapshot;
mod sources;
mod strategy;
pub(crate) mod subnets;
mod succession;
mod trial;
mod unannounced;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::{Config, Interfaces};
use ferrolb_fib::plan::KernelPlan;
use ferrolb_gossip::{Claim, Facts, ImpairmentCause, NodeName, View, WinningClaim};
use ferrolb_l2::{MacAddr, Peers};
use ferrolb_source::{Cluster, ObjectKey, Protocol, Service};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

pub use avoidance::Avoidance;
pub use avoidance_scope::AvoidanceScope;
pub use bgp::{
    AdvertisedService, AttributeValue, BgpExplanation, BgpPlan, PeerSession, PeerVerdict, RouteAttributes,
    RouteConflict, Weight, WithheldRoute, withheld_routes,
};
pub(crate) use causes::{Evidence, POD_CAUSES, PROBE_CAUSES, confirm_after};
pub use check_mode::CheckMode;
pub(crate) use control_plane::appears_draining;
pub use election::{Cause, Preemption};
pub use explain::{Explanation, NodeVerdict, explain, explain_control_plane};
pub use ferrolb_config::PartitionPolicy;
pub(crate) use former_routes::former_routes;
pub use kept_connections::{Destinations, FailedProofs};
pub(crate) use kept_connections::{NotKept, port_that_resets};
pub use lookup::find_service;
pub use outage::Outage;
pub(crate) use packet_rules::{DEFAULT_INSTANCE, KEEP_CONNECTIONS, RETURN_PATH, node_address, table_name};
pub use packet_rules::{Ping, PodNetwork, PodNetworkPlan, TablePlan};
pub use pod_networks::{NodeFault, PodNetworks, PodNode};
pub use priority::Demotion;
pub use reason::{CoveringRoute, Reason, UndefinedCommunity};
pub(crate) use resets::reset_after;
pub(crate) use router::AddressFamilies;
pub use router::{DrainPhase, Identity, NetworkKind, RouterId};
pub use session::{PeerType, Session};
pub use snapshot::{
    ForeignOrigin, ForeignRoute, HostState, Liveness, Options, OtherSocket, SilentNode, Snapshot, TimerState,
};
pub use sources::calico::{Compat, is_superseded};
pub(crate) use sources::calico::{
    TUNNELS, all_blocks, awaits_felix, is_given_to_speaker, is_taking_over, lacks_daemon, without_bird,
};
pub use sources::{assumed_release, competing_pools, distributes_routes, has_peers, unused_source};
pub(crate) use sources::{lacks_mesh_password, lacks_needed_sessions};
pub use strategy::Strategy;
pub use succession::Ranks;
pub use trial::Trial;
pub use unannounced::{UnannouncedAddress, unannounced_addresses};
pub use wait::Wait;

use election::{Election, Eligible, elect};
use eligibility::{Eligibility, EligibilityCache};
use groups::{Group, Groups};
use kept_connections::kept_connections;
use service_parts::ServiceParts;

/// Whether this node announces one address of one Service over one protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// The Service.
    pub service: ObjectKey,
    /// The address.
    pub address: IpAddr,
    /// The protocol.
    pub protocol: Protocol,
    /// Whether this node announces the address.
    pub announce: bool,
    /// Reason why the address is announced or is not.
    pub reason: Reason,
    /// The node that announces the address by L2; always `None` for BGP, where every eligible node announces.
    pub owner: Option<NodeName>,
}

/// An address to announce by ARP or NDP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The address.
    pub vip: IpAddr,
    /// The address that is claimed in gossip for this one: the first address of the Service, or of its group.
    pub claim: IpAddr,
    /// The interfaces to announce on.
    pub interfaces: Interfaces,
    /// A number that changes when neighbours have to be updated again.
    pub reasserted: u32,
    /// Whether another host may be using the address: no node has owned it before, or the last owner has found one.
    pub fresh: bool,
    /// Another node is about to announce the address in place of this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub handing_over: bool,
    /// The Services with this address, in order; rarely more than one.
    pub services: SmallVec<ObjectKey, 1>,
}

/// An address that a node keeps only because a move would end sessions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stay {
    /// The address.
    pub address: IpAddr,
    /// The owner in layer 2, or this node with BGP.
    pub node: NodeName,
    /// The reason why the address would move otherwise.
    pub despite: Demotion,
}

/// Everything that this node should announce and claim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodePlan {
    /// One verdict for each address of each Service and each protocol of its pool, or for L2 where the pool has none; in order.
    pub verdicts: Vec<Verdict>,
    /// The addresses to announce by L2, in order.
    pub l2: Vec<Announcement>,
    /// The addresses to announce by L2 once their pending claim succeeds and kube-proxy serves them; sorted. They are new, so conflicts
    /// with other hosts can be detected meanwhile.
    pub expected: Vec<Announcement>,
    /// The addresses to claim now, in order.
    pub claims: Vec<IpAddr>,
    /// The addresses among `claims` whose owner is still eligible, with the reason why that node yields.
    pub demotions: BTreeMap<IpAddr, Demotion>,
    /// The addresses to release: no Service has them any more, this node has lost its interfaces, or they move for balance.
    pub releases: Vec<IpAddr>,
    /// Addresses without an owner, and the first nodes that may claim them, best first.
    pub vacant: BTreeMap<IpAddr, Vec<NodeName>>,
    /// Addresses without an owner that no node may claim, in order.
    pub unclaimable: Vec<IpAddr>,
    /// All nodes that may claim each vacant address, in order of name.
    pub candidates: BTreeMap<IpAddr, Arc<[NodeName]>>,
    /// The node that announces each claimed address.
    pub owners: BTreeMap<IpAddr, NodeName>,
    /// Addresses that will move although their owner is still eligible.
    pub preemptions: BTreeMap<IpAddr, Preemption>,
    /// Addresses that stay on a node for the sake of their sessions, once for each Service and protocol.
    pub stays: Vec<Stay>,
    /// The addresses that this node announces or may have to announce.
    pub watched: Arc<BTreeSet<IpAddr>>,
    /// Services that this node owns although it is outside the subnet of an address, with the reason as a sentence.
    pub outside_subnet: BTreeMap<ObjectKey, String>,
    /// BGP sessions and routes.
    pub bgp: BgpPlan,
    /// The route reflectors of the mesh; `None`: there is no mesh.
    pub reflectors: Option<BTreeSet<String>>,
    /// The pod networks of all Nodes; empty where routes are not distributed.
    pub pod_networks: Arc<PodNetworks>,
    /// The routes and policy rules that the kernel should hold.
    pub kernel: Arc<KernelPlan>,
    /// The nftables tables.
    pub tables: Arc<TablePlan>,
    /// The destinations whose connections survive a move.
    pub kept_connections: Arc<Destinations>,
    /// The proofs that members fail.
    pub failed_proofs: FailedProofs,
    /// The network of this node's pods.
    pub pod_network: PodNetworkPlan,
}

/// The unit of the election: addresses, and the nodes that may announce them.
#[derive(Debug)]
struct AddressSet<'a> {
    key: &'a ObjectKey,
    addresses: &'a [IpAddr],
    /// The Service, or one of its [`ServiceParts`]; `None`: the addresses are those of the API server.
    service: Option<&'a Service>,
    eligibility: Arc<Eligibility>,
}

/// Makes the plan. The same snapshot always gives the same plan.
pub fn plan(snapshot: &Snapshot) -> NodePlan {
    replan(snapshot, &mut Ranks::default())
}

/// Makes the plan, reusing the ranks that the last plan cached.
pub fn replan(snapshot: &Snapshot, ranks: &mut Ranks) -> NodePlan {
    let Some(config) = snapshot.routing() else {
        return NodePlan::without_config(&snapshot.options, &snapshot.cluster);
    };
    let parts = ServiceParts::of(config, snapshot.cluster.services.iter().map(|(key, service)| (key, &**service)));
    let sets = if snapshot.config.is_some() { address_sets(snapshot, config, &parts) } else { Vec::new() };
    let groups = Groups::of(&sets);
    let eligible: Eligible = groups.by_claim.iter().map(|(vip, group)| (*vip, group.eligible())).collect();
    let elections = elect(snapshot, &eligible, ranks);
    let releases = unused_claims(snapshot, &eligible);
    drop(eligible);
    let mut plan = NodePlan {
        releases,
        owners: elections.iter().filter_map(|(vip, election)| Some((*vip, election.announcer()?.clone()))).collect(),
        // Usually one verdict for each Service.
        verdicts: Vec::with_capacity(sets.len()),
        ..NodePlan::default()
    };
    for (vip, group) in &groups.by_claim {
        if let Some(election) = elections.get(vip) {
            plan.claim(snapshot, *vip, group, election);
        }
    }
    let mut watched = Vec::new();
    plan.pod_networks = Arc::new(sources::pod_networks(snapshot, config));
    let services = sets.iter().filter_map(|set| Some((set.key, set.service?)));
    let (router, evaluation) = sources::router(snapshot, config, &plan.pod_networks, services);
    let (draining, staying) = (evaluation.draining, evaluation.staying);
    plan.bgp = BgpPlan { draining, staying, waits: router.waits.clone(), ..bgp::export(&router) };
    drop(router);
    let mut bgp_reasons = evaluation.reasons.into_iter();
    for set in &sets {
        let by_advertisement = set.service.and_then(|_| bgp_reasons.next()?);
        let Some(claim) = set.addresses.first().map(|first| groups.claim_of(*first)) else { continue };
        let election = elections.get(&claim);
        let reason = l2_reason(snapshot, set, claim, election);
        for address in set.service.map_or(set.addresses, |part| &part.ingress) {
            let over_bgp = plan.bgp.reason(set.key, *address, by_advertisement.as_ref());
            let verdict = |protocol, reason: &Reason, owner| Verdict {
                service: set.key.clone(),
                address: *address,
                protocol,
                announce: reason.announces(),
                reason: reason.clone(),
                owner,
            };
            if over_bgp.is_none() || has_l2(config, set) {
                let owner = election.and_then(Election::announcer).cloned();
                plan.verdicts.push(verdict(Protocol::Layer2, &reason, owner));
            }
            if let Some(reason) = &over_bgp {
                plan.verdicts.push(verdict(Protocol::Bgp, reason, None));
            }
            plan.add_stays(snapshot, set.key, *address, election);
            if reason.announces() {
                let handing_over = matches!(reason, Reason::HandingOver { .. });
                plan.l2.push(Announcement { handing_over, ..announcement(snapshot, config, set, *address, claim) });
            } else if reason == Reason::WaitingForProxy
                || plan.claims.binary_search(&claim).is_ok() && !snapshot.view.claims.contains_key(&claim)
            {
                plan.expected.push(announcement(snapshot, config, set, *address, claim));
            }
            if set.eligibility.nodes.get(&snapshot.me).is_some_and(Result::is_ok) {
                watched.push(*address);
            }
        }
        if reason == Reason::Owner
            && let Some(sentence) = set.eligibility.outside_subnet(&snapshot.view, &snapshot.me)
        {
            plan.outside_subnet.insert(set.key.clone(), sentence);
        }
    }
    merge_by_address(&mut plan.l2);
    merge_by_address(&mut plan.expected);
    // Another Service may share a new address, and be served already.
    plan.expected.retain(|expected| plan.l2.binary_search_by_key(&expected.vip, |it| it.vip).is_err());
    plan.watched = Arc::new(watched.into_iter().collect());
    plan.reflectors = sources::reflectors(snapshot, config);
    plan.add_kernel_state(snapshot, config);
    plan
}

/// The plan after every vacant address was claimed by its expected owner.
pub fn first_election(mut snapshot: Snapshot) -> (Snapshot, NodePlan) {
    let mut view = (*snapshot.view).clone();
    for (vip, successors) in plan(&snapshot).vacant {
        let Some(owner) = successors.into_iter().next() else { continue };
        let claim = Claim { vip, epoch: 1, owner, boot: 1, released: false };
        view.claims.insert(vip, Arc::new(WinningClaim { claim, reasserted: 0 }));
    }
    snapshot.view = Arc::new(view);
    let plan = plan(&snapshot);
    (snapshot, plan)
}

/// Whether a Service with a BGP verdict also has an L2 verdict.
fn has_l2(config: &Config, set: &AddressSet<'_>) -> bool {
    match set.eligibility.nowhere {
        Some(Reason::NotAdvertised { .. }) => false,
        Some(Reason::IpNotAllowed) => !config.l2_advertisements.is_empty(),
        _ => true,
    }
}

fn address_sets<'a>(snapshot: &'a Snapshot, config: &Arc<Config>, parts: &'a ServiceParts) -> Vec<AddressSet<'a>> {
    let class = snapshot.options.class.as_deref();
    let mut assessor = EligibilityCache::new(snapshot, config);
    let ours = snapshot.cluster.services.iter().filter(|(_, service)| service.is_ours(class));
    let mut sets = Vec::new();
    for (key, service) in ours.filter(|(_, service)| !service.ingress.is_empty()) {
        for part in parts.get(key, service) {
            let eligibility = assessor.assess(key, part);
            sets.push(AddressSet { key, addresses: &service.ingress, service: Some(part), eligibility });
        }

        // The addresses of a Service have one owner, unless their pools are for different nodes.
        if let [.., first, second] = &mut *sets
            && first.key == second.key
            && first.eligibility.excludes(&second.eligibility)
        {
            (first.addresses, second.addresses) = service.ingress.split_at(1);
        }
    }
    sets.extend(control_plane::address_set(snapshot));
    sets
}

/// The other announcers of the cluster, for ARP and NDP.
pub fn l2_peers(view: &View) -> Peers {
    let macs = |facts: &Arc<Facts>| facts.interfaces.values().copied().map(MacAddr::from).collect::<Vec<_>>();
    let others = view.facts.iter().filter(|(node, _)| **node != view.me.name);
    let older = view.lost.values().filter(|lost| lost.boot < view.me.boot);
    Peers {
        members: others.flat_map(|(_, facts)| macs(facts)).collect(),
        lost: view.lost.values().flat_map(|lost| macs(&lost.facts)).collect(),
        older: older.flat_map(|lost| macs(&lost.facts)).collect(),
    }
}

// === impl NodePlan ===

impl NodePlan {
    /// The addresses whose use by other hosts matters: the watched ones, and those in the node's subnets that BGP advertises. Any of them
    /// may turn out to be the API server's.
    pub fn on_link(&self, host: &HostState) -> Arc<BTreeSet<IpAddr>> {
        let mut addresses = Arc::clone(&self.watched);
        for Verdict { address, .. } in self.verdicts.iter().filter(|verdict| verdict.protocol == Protocol::Bgp) {
            if host.subnets.iter().any(|(_, subnet)| subnet.contains(address)) && !addresses.contains(address) {
                Arc::make_mut(&mut addresses).insert(*address);
            }
        }
        addresses
    }

    /// Adds the routes and packet rules, which follow from the verdicts.
    fn add_kernel_state(&mut self, snapshot: &Snapshot, config: &Config) {
        self.kernel = Arc::new(KernelPlan {
            return_path: snapshot.config.as_deref().and_then(|config| packet_rules::return_path(snapshot, config)),
            preferred_source: sources::preferred_source(snapshot, config),
            ..sources::kernel_plan(snapshot, config, &self.pod_networks)
        });
        self.tables = Arc::new(TablePlan::new(snapshot, self));
        self.kept_connections = Arc::new(kept_connections(&snapshot.options, Some(config), &snapshot.cluster));
        self.failed_proofs = FailedProofs::of_members(snapshot);
        self.pod_network = packet_rules::pod_network(snapshot, config, &self.pod_networks);
    }

    /// The plan of a node without a configuration.
    pub(crate) fn without_config(options: &Options, cluster: &Cluster) -> Self {
        Self { kept_connections: Arc::new(kept_connections(options, None, cluster)), ..Self::default() }
    }

    /// The announcements for ARP and NDP.
    pub fn announcements(&self) -> Vec<ferrolb_l2::Announcement> {
        let announcement = |expected| {
            move |announcement: &Announcement| ferrolb_l2::Announcement {
                vip: announcement.vip,
                interfaces: match &announcement.interfaces {
                    Interfaces::All => ferrolb_l2::Interfaces::All,
                    Interfaces::AllAnd(names) => ferrolb_l2::Interfaces::AllAnd(Arc::clone(names)),
                    Interfaces::Named(names) => ferrolb_l2::Interfaces::Named(Arc::clone(names)),
                },
                reasserted: announcement.reasserted,
                fresh: announcement.fresh,
                expected,
                handing_over: announcement.handing_over,
            }
        };
        self.l2.iter().map(announcement(false)).chain(self.expected.iter().map(announcement(true))).collect()
    }

    /// Notes where an address of a Service stays for the sake of its sessions.
    fn add_stays(&mut self, snapshot: &Snapshot, key: &ObjectKey, address: IpAddr, election: Option<&Election>) {
        if let Some(Election { owner: Some(owner), stays_despite: Some(despite), .. }) = election {
            self.stays.push(Stay { address, node: owner.clone(), despite: *despite });
        }
        if let Some(despite) = self.bgp.staying.get(key) {
            self.stays.push(Stay { address, node: snapshot.me.clone(), despite: *despite });
        }
    }

    /// Adds what this node claims and releases after an election.
    fn claim(&mut self, snapshot: &Snapshot, vip: IpAddr, group: &Group<'_>, election: &Election) {
        let Election { owner, outgoing, demotion, successors, candidates, preemption, .. } = election;
        let me = Some(&snapshot.me);
        if outgoing.as_ref() == me && group.lacks_interface(&snapshot.me) {
            self.releases.push(vip);
        }
        let mut failed = snapshot.host.failed_checks.iter().flatten();
        let is_stale = snapshot.options.checks.is_move()
            && failed.any(|check| check.cause == ImpairmentCause::API_SERVER_UNREACHABLE);
        let may_claim = snapshot.is_ready()
            && !snapshot.host.gossip_address_gone
            && group.has_quorum()
            && !group.awaits_proxy(snapshot, vip);
        if owner.is_none() && group.has_quorum() && !successors.is_empty() {
            let disputed = outgoing.is_some() && snapshot.timers.disputed.contains(&vip);
            // Only the API server can show that a live owner has become ineligible.
            let may_be_wrong = is_stale && demotion.is_none() && snapshot.view.owner(vip).is_some();
            if may_claim && successors.first() == me && !disputed && !may_be_wrong {
                self.claims.push(vip);
                self.demotions.extend(demotion.map(|demotion| (vip, demotion)));
            }
            self.vacant.insert(vip, successors.clone());
            self.candidates.insert(vip, Arc::clone(candidates));
        } else if owner.is_none() {
            self.unclaimable.push(vip);
        }
        if let Some(preemption) = preemption {
            let due = match preemption.cause {
                Cause::Preference(_) => snapshot.timers.preference_due.contains(&vip),
                Cause::Balance => snapshot.timers.rebalance_due,
            };
            if may_claim && due && preemption.to == snapshot.me && !is_stale {
                self.claims.push(vip);
            }
            // The other nodes elect the next owner. This node announces the address until the new owner has claimed it.
            let releases = preemption.cause == Cause::Balance && snapshot.timers.releasable.contains(&vip);
            if may_claim && releases && owner.as_ref() == me {
                self.releases.push(vip);
            }
            self.preemptions.insert(vip, (**preemption).clone());
        }
    }
}

/// Whether this node announces a Service by L2, and why.
fn l2_reason(snapshot: &Snapshot, set: &AddressSet<'_>, claim: IpAddr, election: Option<&Election>) -> Reason {
    if let Some(reason) = &set.eligibility.nowhere {
        return reason.clone();
    }
    if snapshot.host.gossip_address_gone {
        return Reason::GossipAddressGone;
    }
    let blocker = set.eligibility.blocker(&snapshot.me);
    let Some(election) = election else { return blocker.unwrap_or(Reason::NotAMember) };
    if !snapshot.is_ready() {
        return Reason::NotReady;
    }
    if let Some(reason) = &set.eligibility.no_quorum {
        return reason.clone();
    }
    if let Some(owner) = &election.awaited {
        return blocker.unwrap_or(Reason::AwaitingOwner { owner: owner.clone() });
    }
    let successor = election.successors.first();
    let may_serve = blocker.is_none() && snapshot.view.owner(claim).is_some();
    let has_clients = may_serve || !snapshot.timers.idle.contains(&claim);
    match &election.owner {
        Some(owner) if *owner == snapshot.me && snapshot.timers.new_services.contains(set.key) => {
            Reason::WaitingForProxy
        }
        Some(owner) if *owner == snapshot.me => Reason::Owner,
        Some(owner) if snapshot.timers.handing_over.get(&claim) == Some(owner) => {
            Reason::HandingOver { to: owner.clone() }
        }
        Some(owner) => blocker.unwrap_or(Reason::OwnedBy { owner: owner.clone() }),
        None => match (&election.outgoing, successor, blocker) {
            // The old owner keeps announcing until a successor has claimed. It does not begin anew with an address that was idle.
            (Some(outgoing), Some(to), _) if *outgoing == snapshot.me && has_clients => {
                Reason::HandingOver { to: to.clone() }
            }
            (_, _, Some(reason)) => reason,
            (Some(owner), _, None) if snapshot.timers.disputed.contains(&claim) => {
                Reason::Disputed { owner: owner.clone() }
            }
            (_, Some(expected), None) => Reason::Vacant { expected: expected.clone() },
            (_, None, None) => Reason::NoEligibleNode,
        },
    }
}

/// The announcement of an address for one Service.
fn announcement(
    snapshot: &Snapshot,
    config: &Config,
    set: &AddressSet<'_>,
    address: IpAddr,
    claim: IpAddr,
) -> Announcement {
    let (reasserted, fresh) = match (snapshot.options.strategy, snapshot.view.claims.get(&claim)) {
        (Strategy::Balanced, Some(held)) => (held.reasserted, held.claim.epoch == 1),
        (Strategy::Balanced, None) => (0, true),
        (Strategy::Metallb, _) => (snapshot.timers.joins, false),
    };
    let (interfaces, fresh) = match set.service {
        Some(service) => (eligibility::interfaces(snapshot, config, service), fresh),
        None => (control_plane::interfaces(snapshot), !snapshot.control_plane().is_served),
    };
    Announcement {
        vip: address,
        claim,
        interfaces,
        reasserted,
        fresh: fresh || [address, claim].iter().any(|it| snapshot.timers.in_use.contains(it)),
        handing_over: false,
        services: [set.key.clone()].into(),
    }
}

/// Sorts announcements by address, and merges those of Services that share an address.
fn merge_by_address(announcements: &mut Vec<Announcement>) {
    // Unstable, since a stable sort doubles the memory.
    announcements.sort_unstable_by(|a, b| (a.vip, &a.services).cmp(&(b.vip, &b.services)));
    announcements.dedup_by(|next, first| {
        if next.vip != first.vip {
            return false;
        }
        // They come in order, and a Service may list an address twice.
        first.services.extend(next.services.drain(..));
        first.services.dedup();
        first.interfaces.add(&next.interfaces);
        true
    });
    announcements.shrink_to_fit();
}

/// Addresses that this node owns and no Service has any more.
fn unused_claims(snapshot: &Snapshot, eligible: &Eligible) -> Vec<IpAddr> {
    let mine = snapshot.view.claims.keys().filter(|vip| snapshot.view.owner(**vip) == Some(&snapshot.me));
    mine.filter(|vip| !eligible.contains_key(vip)).copied().collect()
}
