//! The outages of other nodes, from the verdicts on their machines and from the pings to their pods.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferrolb_gossip::{Facts, NodeName, Scope};
use ferrolb_source::Family;
use ipnet::IpNet;

use super::Node;
use crate::checks::Loss;
use crate::plan::{Outage, reset_after};

/// Time for which a dead node's idle clients wait for an API server. Kubernetes would have given the node up by then.
const WITHOUT_API_SERVER: Duration = Duration::from_secs(60);

/// The outages as far as the plan depends on them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LostPods {
    /// See [`HostState::silent_nodes`](crate::plan::HostState::silent_nodes).
    pub(super) silent_nodes: BTreeSet<NodeName>,
    /// See [`Facts::unreachable_pods`].
    pub(super) unreachable: BTreeSet<IpNet>,
    /// See [`Facts::sick_nodes`].
    pub(super) sick_nodes: BTreeSet<IpNet>,
}

impl Node {
    /// The nodes whose pods may not serve.
    pub fn outages(&self) -> BTreeMap<NodeName, Outage> {
        let mut dead = BTreeMap::new();
        for (name, _, outage) in self.prober.outages().filter(|(name, address, _)| self.has_address(name, *address)) {
            dead.insert(name.clone(), self.abandonment(name).unwrap_or(outage));
        }
        let Some(report) = self.checks.report.as_ref().filter(|_| self.snapshot.options.checks.is_move()) else {
            return dead;
        };

        // More than a third of the nodes probably share a cause, and their load would be too much for the rest.
        let members = &self.snapshot.view.members;
        let nodes = members.len() + dead.keys().filter(|name| !members.contains_key(*name)).count();
        let limit = (nodes / 3).max(1);

        let mut all = dead.clone();
        for (name, scopes) in &report.sick_nodes {
            all.entry(name.clone()).or_insert(match scopes.first() {
                Some(Scope::All) => Outage::Lossy,
                Some(Scope::Prefix(family)) if scopes.len() == 1 => Outage::Sick(Some(Family::of(family.addr()))),
                _ => Outage::Sick(None),
            });
        }
        if all.len() > limit {
            return dead;
        }

        // Each namespace is counted by itself, since a tenant may list any address as a pod of any node.
        let mut unrouted = BTreeMap::<_, BTreeSet<_>>::new();
        for of_namespace in report.unrouted_pods.values() {
            let further = of_namespace.iter().filter(|(name, _)| !all.contains_key(*name));
            if all.len() + further.clone().count() <= limit {
                for (name, pods) in further {
                    unrouted.entry(name.clone()).or_default().extend(pods);
                }
            }
        }
        all.extend(unrouted.into_iter().map(|(name, pods)| (name, Outage::Unrouted(pods))));

        // The nodes of a rack may lose their sessions together, and one of two racks is half of the nodes.
        let mut lost = BTreeMap::new();
        for (name, losses) in report.lost_at_routers.iter().filter(|(name, _)| !all.contains_key(*name)) {
            let families: Vec<&Scope> =
                losses.iter().filter(|(_, loss)| **loss == Loss::NoSession).map(|(it, _)| it).collect();
            match families[..] {
                [] => None,
                [Scope::Prefix(family)] => lost.insert(name.clone(), Outage::Sick(Some(Family::of(family.addr())))),
                _ => lost.insert(name.clone(), Outage::Sick(None)),
            };
        }
        if (all.len() + lost.len()) * 2 <= nodes {
            all.extend(lost);
        }
        all
    }

    /// The pods that are certain enough to be lost that addresses may move for them.
    pub(super) fn find_lost_pods(&self) -> LostPods {
        let mut silent_nodes = BTreeSet::new();
        let mut unreachable = Vec::new();
        let mut sick_nodes = BTreeSet::new();
        let has_no_route =
            |name: &NodeName| self.checks.report.as_ref().is_some_and(|it| it.unrouted_nodes.contains(name.as_str()));
        for (name, outage) in self.outages() {
            let addresses = self.snapshot.node(&name).into_iter().flat_map(ferrolb_source::Node::addresses);
            match outage {
                Outage::Suspected | Outage::Lossy => {}
                Outage::Silent | Outage::Abandoned | Outage::GivenUp | Outage::Booting => {
                    silent_nodes.insert(name);
                }
                Outage::Sick(family) => {
                    let of_family = addresses.filter(|it| family.is_none_or(|family| family == Family::of(*it)));
                    let prefixes: Vec<IpNet> = of_family.map(IpNet::from).collect();
                    // Otherwise the routers have lost its pods.
                    if self.checks.report.as_ref().is_some_and(|report| report.sick_nodes.contains_key(&name)) {
                        sick_nodes.extend(&prefixes);
                    }
                    unreachable.extend(prefixes);
                }
                Outage::Unrouted(pods) if has_no_route(&name) => {
                    let of_family = addresses.filter(|own| pods.iter().any(|pod| pod.is_ipv4() == own.is_ipv4()));
                    unreachable.extend(of_family.map(IpNet::from));
                }
                // Their block would not do, since other nodes may have borrowed from it.
                Outage::Unrouted(pods) => {
                    unreachable.extend(IpNet::aggregate(&pods.into_iter().map(IpNet::from).collect()));
                }
            }
        }

        // The other members must judge this node by the same prefixes as it does itself.
        let unreachable: BTreeSet<IpNet> = unreachable.into_iter().take(Facts::MAX_ADDRESSES).collect();
        LostPods { silent_nodes, sick_nodes: &sick_nodes & &unreachable, unreachable }
    }

    /// The outage of a node that has been dead for so long that its clients are reset.
    fn abandonment(&self, name: &NodeName) -> Option<Outage> {
        let setting = self.snapshot.options.reset_after;
        let downtime = self.prober.downtime(name.as_str())?;
        if downtime.total < reset_after(setting)? {
            return None;
        }

        let is_not_ready = self.snapshot.node(name).is_some_and(|object| object.ready == Some(false));
        if setting.is_some() || is_not_ready || downtime.without_api_server >= WITHOUT_API_SERVER {
            Some(Outage::GivenUp)
        } else {
            Some(Outage::Abandoned)
        }
    }
}
