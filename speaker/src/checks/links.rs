//! The check of the links that this node depends on. `ferrolb_l2` sends ARP or NDP requests to *witnesses*: the link's gateway and a few
//! other nodes. This module chooses them, and turns the [`LinkHealth`] of all links into passes and failures.
//!
//! The links share the node's rate of requests. So each further link delays a result by up to 2 s, and a second speaker on the node, for
//! the API server's address, doubles the time. All nodes share the gateway's rate, so finding a silent gateway takes about 0.7 s for each
//! node on the link.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_fib::links::Link;
use ferrolb_gossip::{Check, Impairment, ImpairmentCause, Scope};
use ferrolb_l2::{CheckResult, CheckedLink, LinkHealth};

use crate::network::Uplinks;
use crate::plan::Snapshot;

/// Number of nodes that are witnesses on one link.
const WITNESSES: usize = 3;
/// Requests a second to one gateway: from all speakers of Services, and from all those of the control plane. Routers police ARP.
const GATEWAY_RATES: (u32, u32) = (7, 3);

/// A link that this node depends on, with its results.
#[derive(Debug)]
pub(crate) struct Uplink<'a> {
    pub(crate) link: &'a Link,
    /// `None`: the link has no witness, or no carrier.
    pub(crate) check: Option<&'a CheckedLink>,
    pub(crate) health: LinkHealth,
    pub(crate) is_for_gossip: bool,
    /// The addresses whose clients use the link.
    pub(crate) scopes: &'a BTreeSet<Scope>,
}

/// The witnesses of a link; `None`: it has none. They are asked by ARP, unless only IPv6 has a gateway or witnesses.
pub(crate) fn check(uplinks: &Uplinks, link: &Link, snapshot: &Snapshot) -> Option<CheckedLink> {
    let checks = own_addresses(link, snapshot).into_iter().map(|source| check_from(uplinks, source, link, snapshot));
    let checks = checks.filter(|check| check.gateway.is_some() || !check.nodes.is_empty());
    checks.min_by_key(|check| check.gateway.is_none())
}

fn check_from(uplinks: &Uplinks, source: IpAddr, link: &Link, snapshot: &Snapshot) -> CheckedLink {
    let Snapshot { me, view, .. } = snapshot;
    let is_neighbour = |address: &IpAddr| {
        let is_link_local = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
        address.is_ipv4() == source.is_ipv4()
            && (is_link_local || link.is_on_link(*address))
            && link.addresses.iter().all(|own| own.addr() != *address)
    };

    let mut members = Vec::new();
    let mut failed_nodes = 0;
    let mut lossy_nodes = BTreeSet::new();
    for (name, member) in view.members.iter().filter(|(name, _)| *name != me) {
        let published = view.facts.get(name).into_iter().flat_map(|facts| facts.addresses.iter().copied());
        let Some(address) = published.chain([member.addr.ip()]).find(is_neighbour) else { continue };
        let has = |cause| snapshot.impairments(name).iter().any(|found| found.is_confirmed && found.cause == cause);
        lossy_nodes.extend(has(ImpairmentCause::LINK_LOSSY).then_some(address));
        let silences = [ImpairmentCause::LINK_DEAD, ImpairmentCause::GATEWAY_SILENT];
        failed_nodes += usize::from(snapshot.impairments(name).iter().any(|found| silences.contains(&found.cause)));
        members.push((has(ImpairmentCause::LINK_DEAD), name < me, address));
    }
    // Each node asks the nodes that follow it by name, which spreads the requests evenly.
    members.sort_by_key(|(is_dead, precedes, _)| (*is_dead, *precedes));
    let mut nodes: Vec<IpAddr> = members.into_iter().map(|(.., address)| address).collect();

    // A node that has lost all members asks their kernels, to find out whether its link is dead or only their speakers are gone.
    let lost = view.lost.values().filter_map(|lost| lost.facts.addresses.iter().copied().find(is_neighbour));
    let mut askers = nodes.len() + lost.clone().count() + 1;
    if view.members.len() <= 1 {
        askers = askers.max(snapshot.cluster.nodes.len());
        nodes.extend(lost.filter(|_| uplinks.gossip == Some(link.index)));
    }

    let routers = uplinks.routers.iter().filter(|(index, _)| *index == link.index);
    let gateway = routers.map(|(_, address)| *address).find(is_neighbour);
    let rate = if snapshot.options.control_plane.is_some() { GATEWAY_RATES.1 } else { GATEWAY_RATES.0 };
    CheckedLink {
        source,
        gateway,
        gateway_interval: Duration::from_secs(askers as u64) / rate,
        nodes: nodes.into_iter().filter(|node| Some(*node) != gateway).take(WITNESSES).collect(),
        lossy_nodes,
        failed_nodes,
    }
}

/// One address of the node on a link for each family, IPv4 first.
pub(crate) fn own_addresses(link: &Link, snapshot: &Snapshot) -> Vec<IpAddr> {
    let internal = snapshot.node(&snapshot.me).map_or_default(|node| node.internal_ips.as_slice());
    let mut addresses: Vec<IpAddr> = link.subnets().map(|subnet| subnet.addr()).collect();
    addresses.sort_by_key(|address| {
        (address.is_ipv6(), *address != snapshot.view.me.addr.ip(), !internal.contains(address))
    });
    addresses.dedup_by_key(|address| address.is_ipv6());
    addresses
}

/// Adds the failures of single links. Returns the checks that pass on every link where they run and do not fail.
pub(crate) fn link_results(uplinks: &[Uplink<'_>], failed: &mut BTreeSet<Impairment>) -> BTreeSet<Check> {
    let all = [Scope::All].into();
    let mut passes = BTreeSet::new();
    for cause in [ImpairmentCause::LINK_DEAD, ImpairmentCause::GATEWAY_SILENT, ImpairmentCause::LINK_LOSSY] {
        let mut results = Vec::new();
        for Uplink { link, check, health, is_for_gossip, scopes } in uplinks {
            // The link to the other nodes carries the traffic of every address to the pods.
            let with_pods = if *is_for_gossip { &all } else { *scopes };
            let (result, scopes, is_asked) = match cause {
                ImpairmentCause::LINK_DEAD => (health.answers, with_pods, check.is_some()),
                ImpairmentCause::GATEWAY_SILENT => {
                    (health.gateway, *scopes, check.is_some_and(|check| check.gateway.is_some()))
                }
                _ => (health.losses, with_pods, check.is_some_and(|check| !check.lossy_nodes.is_empty())),
            };

            if result == CheckResult::Bad {
                failed.extend(scopes.iter().map(|&scope| Impairment { cause, scope, is_confirmed: !link.carrier }));
            } else if is_asked && !scopes.is_empty() {
                results.push(result);
            }
        }
        if !results.is_empty() && !results.contains(&CheckResult::Unknown) {
            passes.insert((cause, Scope::All));
        }
    }
    passes
}
