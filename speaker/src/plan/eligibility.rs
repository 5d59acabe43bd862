//! Which nodes may announce a Service by L2, and what prevents the others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_api::annotations::{self, ALLOW_SHARED_IP};
use ferrolb_config::{Config, Interfaces, L2Advertisement, PartitionPolicy, Pool, Preference, Selector};
use ferrolb_gossip::{NodeName, View};
use ferrolb_source::{ObjectKey, Service, TrafficPolicy};

use super::common_hints::common_hints;
use super::kept_connections::port_that_resets;
use super::living_choices::LivingChoices;
use super::priority::{Priority, priority};
use super::scopes::Scopes;
use super::subnets::{MemberSubnets, ServiceSubnets};
use super::{AddressFamilies, Reason, Snapshot, Strategy};

/// The nodes that may announce, with their priorities.
pub(super) type EligibleNodes = BTreeMap<NodeName, Priority>;

/// Nodes that may announce a Service.
#[derive(Debug, Clone, Default)]
pub(super) struct Eligibility {
    /// Reason that keeps every node from announcing the Service.
    pub(super) nowhere: Option<Reason>,
    /// For every living member its priority, or what prevents it from announcing.
    pub(super) nodes: NodeVerdicts,
    /// The nodes that may announce.
    pub(super) eligible: Arc<EligibleNodes>,
    /// Reason why nothing is announced in this partition of the cluster.
    pub(super) no_quorum: Option<Reason>,
    pub(super) subnets: ServiceSubnets,
    /// See [`Scopes::ignores_hints`]. It holds for the Services that share the address too.
    pub(super) ignores_hints: bool,
}

/// Priorities of nodes, or what prevents them from announcing.
type VerdictsByNode = BTreeMap<NodeName, Result<Priority, Reason>>;

/// The verdict of every living member for a Service. Each layer overrides the one before, and only the last is a Service's own: a copy of
/// all members for each Service would take a gigabyte in a large cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeVerdicts {
    /// All members, as if no advertisement selected them.
    members: Arc<VerdictsByNode>,
    /// The members that the advertisements select; with `externalTrafficPolicy: Local`, as if they had no endpoints.
    selected: Arc<VerdictsByNode>,
    /// The selected members that have endpoints, with `externalTrafficPolicy: Local`.
    local: VerdictsByNode,
}

// === impl NodeVerdicts ===

impl NodeVerdicts {
    /// The verdict of a node; `None`: it is not a member.
    pub(super) fn get(&self, node: &NodeName) -> Option<&Result<Priority, Reason>> {
        self.local.get(node).or_else(|| self.selected.get(node)).or_else(|| self.members.get(node))
    }

    /// All members with their verdicts, in order of name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&NodeName, &Result<Priority, Reason>)> {
        self.members.keys().filter_map(|node| Some((node, self.get(node)?)))
    }
}

// === impl Eligibility ===

impl FromIterator<(NodeName, Result<Priority, Reason>)> for Eligibility {
    fn from_iter<T: IntoIterator<Item = (NodeName, Result<Priority, Reason>)>>(verdicts: T) -> Self {
        let members = Arc::new(verdicts.into_iter().collect());
        Self {
            eligible: eligible(&members),
            nodes: NodeVerdicts { members, ..NodeVerdicts::default() },
            ..Self::default()
        }
    }
}

impl Eligibility {
    /// Whether any node may announce. If none may, the claim of the last owner remains, but that node does not announce.
    pub(super) fn has_announcer(&self) -> bool {
        !self.eligible.is_empty() && self.no_quorum.is_none()
    }

    /// Whether both have eligible nodes, but none in common.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        self.has_announcer()
            && other.has_announcer()
            && self.eligible.keys().all(|node| !other.eligible.contains_key(node))
    }

    /// A sentence about an owner that is outside the subnet of an address, with the reason why a node inside does not announce.
    pub(super) fn outside_subnet(&self, view: &View, owner: &NodeName) -> Option<String> {
        if self.eligible.get(owner).is_some_and(|priority| priority.outside == 0) {
            return None;
        }
        let subnet = self.subnets.missing_at(view, owner).next()?;
        let is_inside = |node: &&NodeName| self.subnets.missing_at(view, node).all(|missing| missing != subnet);
        let inside = view.members.keys().find(is_inside)?;

        let reason = match (self.blocker(inside), self.subnets.missing_at(view, inside).next()) {
            (Some(reason), _) => format!("may not announce: {reason}"),
            (None, Some(other)) => format!("has none in {other}"),
            (None, None) => "may not announce another Service that shares the address".to_owned(),
        };
        Some(format!(
            "the owner {owner} has no working link in {subnet}, so clients may not reach it; {inside} has one, but {reason}"
        ))
    }

    /// Reason that prevents a node from announcing.
    pub(super) fn blocker(&self, node: &NodeName) -> Option<Reason> {
        match self.nodes.get(node) {
            Some(verdict) => verdict.as_ref().err().cloned(),
            None => Some(Reason::NotAMember),
        }
    }
}

/// Determines which nodes may announce each Service. Caches the result, which most of thousands of Services share.
#[derive(Debug)]
pub(super) struct EligibilityCache<'a> {
    snapshot: &'a Snapshot,
    config: &'a Config,
    subnets: MemberSubnets,
    scopes: Scopes,
    choices: LivingChoices,
    /// The first layer of all [`NodeVerdicts`]; `None`: no Service has needed it yet.
    members: Option<Arc<VerdictsByNode>>,
    cache: BTreeMap<CacheKey<'a>, Arc<Eligibility>>,
}

/// Properties of a Service on which the eligibility of nodes depends.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct CacheKey<'a> {
    /// What the Service's advertisements say about nodes. Not their names: pools often have an advertisement each, all alike.
    advertisements: Vec<(&'a [Selector], &'a Interfaces, &'a [Preference])>,
    /// The partition policy of the pool, or else of the speaker.
    policy: PartitionPolicy,
    /// The nodes with endpoints, and whether each has a ready one; `None`: `externalTrafficPolicy` is Cluster, so any node qualifies.
    local: Option<BTreeMap<&'a str, bool>>,
    /// The families that a node's rings must serve for a move to be harmless; `None`: the Service has a port that no ring carries.
    kept: Option<AddressFamilies>,
    subnets: ServiceSubnets,
    scopes: Scopes,
    ignores_hints: bool,
}

// === impl EligibilityCache ===

impl<'a> EligibilityCache<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, config: &'a Config) -> Self {
        Self {
            snapshot,
            config,
            subnets: MemberSubnets::new(snapshot),
            scopes: Scopes::of_members(snapshot),
            choices: LivingChoices::new(snapshot),
            members: None,
            cache: BTreeMap::new(),
        }
    }

    pub(super) fn assess(&mut self, key: &ObjectKey, service: &Service) -> Arc<Eligibility> {
        let nowhere = |reason| Arc::new(Eligibility { nowhere: Some(reason), ..Eligibility::default() });
        let (pool, advertisements) = match advertisements(self.config, service) {
            Ok(found) => found,
            Err(reason) => return nowhere(reason),
        };
        let endpoints = self.snapshot.cluster.endpoints_of(key);
        let mut usable = endpoints.iter().filter(|endpoint| endpoint.usable).peekable();
        if usable.peek().is_none() {
            return nowhere(Reason::NoEndpoints);
        }
        let local = (service.traffic_policy == TrafficPolicy::Local).then(|| {
            let mut nodes = BTreeMap::new();
            for endpoint in usable {
                if let Some(node) = endpoint.node.as_deref() {
                    *nodes.entry(node).or_default() |= !endpoint.terminating;
                }
            }
            nodes
        });
        let kept = port_that_resets(self.config, service).is_none().then(|| AddressFamilies::of(&service.ingress));
        let policy = pool.partition_policy.unwrap_or(self.snapshot.options.partition_policy);
        let about_nodes = advertisements.iter().map(|ad| (&*ad.node_selectors, &ad.interfaces, &*ad.preferences));
        let subnets = self.subnets.of_service(&service.ingress, &advertisements);
        let scopes = self.scopes.of_service(self.snapshot, &self.choices, service, endpoints);
        let ignores_hints = self.scopes.ignores_hints(self.snapshot, service, endpoints);
        let key =
            CacheKey { advertisements: about_nodes.collect(), policy, local, kept, subnets, scopes, ignores_hints };
        self.eligibility(&advertisements, key)
    }

    fn eligibility(&mut self, advertisements: &[&L2Advertisement], key: CacheKey<'a>) -> Arc<Eligibility> {
        if let Some(cached) = self.cache.get(&key) {
            return Arc::clone(cached);
        }

        let eligibility = match &key.local {
            Some(local) if !local.is_empty() => {
                let without_endpoints = CacheKey { local: Some(BTreeMap::new()), ..key.clone() };
                let without_endpoints = self.eligibility(advertisements, without_endpoints);
                self.with_endpoints(&without_endpoints, advertisements, &key, local)
            }
            Some(_) | None => self.evaluate_members(advertisements, &key),
        };
        let eligibility = Arc::new(eligibility);
        self.cache.insert(key, Arc::clone(&eligibility));
        eligibility
    }

    fn evaluate_members(&mut self, advertisements: &[&L2Advertisement], key: &CacheKey<'_>) -> Eligibility {
        let snapshot = self.snapshot;
        let members = self.members.get_or_insert_with(|| {
            let names = snapshot.view.members.keys();
            Arc::new(names.map(|name| (name.clone(), verdict(snapshot, name, &[], key))).collect())
        });

        let mut selected = Vec::new();
        for (name, unselected) in members.iter() {
            let verdict = verdict(snapshot, name, advertisements, key);
            if verdict != *unselected {
                selected.push((name.clone(), verdict));
            }
        }
        let selected = Arc::new(selected.into_iter().collect());

        Eligibility {
            nowhere: None,
            eligible: eligible(&selected),
            nodes: NodeVerdicts { members: Arc::clone(members), selected, local: BTreeMap::new() },
            no_quorum: no_quorum(snapshot, advertisements, key.policy),
            subnets: key.subnets.clone(),
            ignores_hints: key.ignores_hints,
        }
    }

    /// The eligibility for a Service with `externalTrafficPolicy: Local` that has endpoints on the nodes in `local`.
    fn with_endpoints(
        &self,
        without_endpoints: &Eligibility,
        advertisements: &[&L2Advertisement],
        key: &CacheKey<'_>,
        local: &BTreeMap<&str, bool>,
    ) -> Eligibility {
        let mut eligibility = without_endpoints.clone();
        for name in local.keys() {
            if let Some((name, _)) = without_endpoints.nodes.selected.get_key_value(*name) {
                eligibility.nodes.local.insert(name.clone(), verdict(self.snapshot, name, advertisements, key));
            }
        }
        eligibility.eligible = eligible(&eligibility.nodes.local);
        eligibility
    }
}

fn eligible(verdicts: &VerdictsByNode) -> Arc<EligibleNodes> {
    let eligible = verdicts.iter().filter_map(|(node, verdict)| Some((node, *verdict.as_ref().ok()?)));
    let common = common_hints(&eligible.clone().map(|(_, priority)| priority));
    Arc::new(eligible.map(|(node, priority)| (node.clone(), priority.without(common))).collect())
}

/// The priority of a node for a Service, or what prevents the node from announcing it.
fn verdict(
    snapshot: &Snapshot,
    name: &NodeName,
    advertisements: &[&L2Advertisement],
    key: &CacheKey<'_>,
) -> Result<Priority, Reason> {
    let priority = priority(snapshot, name, &key.subnets, &key.scopes)?;
    let node = snapshot.node(name).ok_or(Reason::NodeUnknown)?;
    let covering: Vec<_> = advertisements.iter().filter(|ad| ad.covers_node(&node.labels)).collect();
    if covering.is_empty() {
        return Err(Reason::NodeNotSelected);
    }
    let ready = match &key.local {
        Some(nodes) => *nodes.get(name.as_str()).ok_or(Reason::NoLocalEndpoints)?,
        None => true,
    };
    if key.local.is_none() && *name == snapshot.me && snapshot.host.pods_unreachable {
        return Err(Reason::PodsUnreachable);
    }
    let allowed = union(covering.iter().map(|ad| &ad.interfaces));
    if !snapshot.can_announce_on(name, &allowed) {
        return Err(Reason::NoUsableInterface { allowed });
    }
    let weight: i32 = covering.iter().map(|ad| ad.weight(&node.labels)).sum();
    let is_balanced = snapshot.options.strategy == Strategy::Balanced;
    Ok(Priority {
        // A preferred node was chosen, wherever it is.
        outside: if weight > 0 { 0 } else { priority.outside },
        terminating: !ready && is_balanced,
        resets: !key.kept.is_some_and(|families| snapshot.keeps_connections(name.as_str(), families)),
        preference: Reverse(weight),
        ..priority
    })
}

/// Whether this partition of the cluster lacks a quorum for the addresses of some advertisements, see [`PartitionPolicy`].
///
/// A partition has a quorum if its members are more than half of the nodes that labels and selectors allow to announce, as the source knows
/// them. Conditions and endpoints do not count: they change during a partition, and two partitions that count differently could both reach
/// a majority. Of two halves, the one with the first node by name has the quorum. So with two nodes the first survives the loss of the
/// second but not the other way round: surviving the loss of any node takes three.
fn no_quorum(snapshot: &Snapshot, advertisements: &[&L2Advertisement], policy: PartitionPolicy) -> Option<Reason> {
    if policy == PartitionPolicy::Available {
        return None;
    }
    let nodes = snapshot.cluster.nodes.iter();
    let possible = nodes.filter(|(_, node)| {
        !snapshot.is_excluded(node) && advertisements.iter().any(|ad| ad.covers_node(&node.labels))
    });
    let alive: Vec<bool> = possible.map(|(name, _)| snapshot.view.members.contains_key(name.as_str())).collect();
    let (seen, of) = (alive.iter().filter(|alive| **alive).count(), alive.len());
    let has_first = alive.first().copied().unwrap_or(false);
    let quorum = seen * 2 > of || (seen * 2 == of && has_first);
    (!quorum).then_some(Reason::NoQuorum { seen, of })
}

/// The pool of a Service's addresses, and its advertisements.
fn advertisements<'a>(config: &'a Config, service: &Service) -> Result<(&'a Pool, Vec<&'a L2Advertisement>), Reason> {
    let pool = config.pool_of(&service.ingress).ok_or(Reason::IpNotAllowed)?;
    let mut of_pool = config.l2_advertisements.iter().filter(|ad| ad.pools.contains(&pool.name)).peekable();
    if of_pool.peek().is_none() {
        return Err(Reason::NotAdvertised { pool: pool.name.clone() });
    }
    let advertisements: Vec<_> = of_pool.filter(|ad| ad.matches_service(&service.labels)).collect();
    if advertisements.is_empty() {
        return Err(Reason::NoMatchingAdvertisement);
    }
    let shares = annotations::get(&service.annotations, ALLOW_SHARED_IP).is_some();
    if shares && advertisements.iter().any(|ad| !ad.service_selectors.is_empty()) {
        return Err(Reason::SharedIpWithServiceSelector);
    }
    Ok((pool, advertisements))
}

/// The interfaces on which this node announces a Service: those of all advertisements that select the node.
pub(super) fn interfaces(snapshot: &Snapshot, config: &Config, service: &Service) -> Interfaces {
    let labels = snapshot.node(&snapshot.me).map(|node| &node.labels);
    let advertisements = advertisements(config, service).map_or_default(|(_, found)| found);
    let covers = |ad: &&L2Advertisement| labels.is_none_or(|labels| ad.covers_node(labels));
    let interfaces = union(advertisements.iter().copied().filter(covers).map(|ad| &ad.interfaces));
    // A node that is handing over may no longer be selected by any advertisement: it uses the interfaces of its successors.
    let none = matches!(&interfaces, Interfaces::Named(names) if names.is_empty());
    if none { union(advertisements.iter().map(|ad| &ad.interfaces)) } else { interfaces }
}

fn union<'a>(mut all: impl Iterator<Item = &'a Interfaces>) -> Interfaces {
    let mut union = all.next().cloned().unwrap_or_else(|| Interfaces::Named(Arc::default()));
    for interfaces in all {
        union.add(interfaces);
    }
    union
}
