//! The faults of addresses that no node announces, or that other hosts answer for.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_api::EXCLUDE_LABEL;
use ferrolb_api::labels::ANNOUNCED_BY;
use ferrolb_fib::links::Link;
use ferrolb_l2::IPVS_DEVICE;
use ferrolb_source::Protocol;

use super::driver_state::{DriverState, Sysctls};
use crate::admin::{Fault, FaultCode};
use crate::control_plane::CONFLICTING_HOST;
use crate::node::{Node, Time};
use crate::plan::{Reason, UnannouncedAddress, Verdict, unannounced_addresses};

pub(super) fn check(now: Time, node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    for found in unannounced_addresses(snapshot, node.plan(), node.established()) {
        faults.push(unannounced(node, &found));
    }

    let local = answered_by_kernel(node, &drivers.sysctls);
    let me = &snapshot.me;
    for verdict in &node.plan().verdicts {
        let Verdict { service, address, owner, .. } = verdict;
        let mut add = |code, message| {
            faults.push(Fault { address: Some(*address), ..Fault::new(code, "Service", service, message) });
        };

        // Every node reports this: the one that also has the API server's address does not receive its own frames.
        if snapshot.host.control_plane_addresses.contains(address) {
            add(FaultCode::AddressInUse, format!("{address} belongs to {CONFLICTING_HOST}"));
        }
        if let Some((link, owner)) = local.get(address).zip(owner.as_ref())
            && owner != me
        {
            let place = format!("interface {} of {me}", link.name);
            let message =
                format!("{owner} owns {address}, but the address is also on {place}, so clients may reach either node");
            let remedy =
                if address.is_ipv4() && link.loopback { ", or set sysctl net.ipv4.conf.all.arp_ignore=1" } else { "" };
            add(FaultCode::AddressOnInterface, format!("{message}; remove it there{remedy}"));
        }

        if verdict.reason == Reason::LeftToBird {
            add(
                FaultCode::AnnouncedElsewhere,
                format!("Calico's BIRD advertises {address} from the nodes that are left to it"),
            );
        }

        // An isolated node has left its addresses to the others, and names its link.
        if verdict.protocol != Protocol::Layer2 || !verdict.announce || snapshot.host.is_isolated {
            continue;
        }
        if let Some(reason) = in_use(node, *address) {
            add(FaultCode::AddressInUse, format!("{address} is not announced: {reason}"));
        } else if let Some(mac) = node.conflicting_host(now, *address) {
            let host = node.links().host(*address, mac, snapshot);
            add(
                FaultCode::AddressConflict,
                format!(
                    "clients may reach another host: within the last ten minutes, {address} was also used by {host}"
                ),
            );
        }
    }
}

fn unannounced(
    node: &Node,
    UnannouncedAddress { service, address, has_endpoints, is_announced_for_other, reason }: &UnannouncedAddress,
) -> Fault {
    let pool = node.snapshot().config.as_ref().and_then(|config| config.pool_of(&[*address]));
    let message = if *is_announced_for_other {
        format!("{address} is announced only for another Service: {reason}")
    } else {
        format!("no node announces {address}: {reason}")
    };
    let (code, message) = match pool.and_then(|pool| pool.labels.get(ANNOUNCED_BY)) {
        Some(program) => (
            FaultCode::AnnouncedElsewhere,
            format!("the label {ANNOUNCED_BY} of its pool leaves {address} to {program:?}"),
        ),
        None if *has_endpoints && node.snapshot().are_all_nodes_excluded() => (
            FaultCode::NotAnnounced,
            format!(
                "no node announces {address}: all nodes are excluded, as control plane nodes are; to let them announce, run: \
                 kubectl label nodes --all {EXCLUDE_LABEL}-"
            ),
        ),
        None if *has_endpoints => (FaultCode::NotAnnounced, message),
        None => (FaultCode::NoEndpoints, message),
    };
    Fault { address: Some(*address), ..Fault::new(code, "Service", service, message) }
}

/// The reason why this node does not announce an address that it owns, if another host uses the address.
pub(crate) fn in_use(node: &Node, address: IpAddr) -> Option<Reason> {
    let status = node.links().layer2();
    let other = status.in_use.iter().find(|other| other.vip == address)?;
    let is_announced = status.vips.get(&address).is_some_and(|vip| !vip.interfaces.is_empty());
    (!is_announced).then(|| Reason::InUse { by: node.links().host(address, other.mac, node.snapshot()).into() })
}

/// The addresses on this node's interfaces for which its kernel answers ARP or NDP. The check of kernel settings covers IPVS.
fn answered_by_kernel<'a>(node: &'a Node, sysctls: &Sysctls) -> BTreeMap<IpAddr, &'a Link> {
    let links = node.links().all();
    let usable = node.links().usable().filter_map(|interface| links.get(interface.index));
    let usable: Vec<(&Link, u32)> = usable.map(|link| (link, sysctls.greater(&link.name, "arp_ignore"))).collect();

    let mut answered = BTreeMap::new();
    for link in links.iter().filter(|link| link.name != IPVS_DEVICE) {
        for address in link.addresses.iter().map(ipnet::IpNet::addr) {
            // Linux answers NDP only on the interface that has the address.
            let answers_ndp = address.is_ipv6() && link.arp && !link.loopback;
            if answers_ndp || address.is_ipv4() && answers_arp(address, link, &usable) {
                answered.insert(address, link);
            }
        }
    }
    answered
}

/// Whether requests for an address of `holder` are answered where they arrive: in its subnet, or else on any of the `usable` links, which
/// come with their `arp_ignore` (Linux `arp_ignore` in `net/ipv4/arp.c`).
fn answers_arp(address: IpAddr, holder: &Link, usable: &[(&Link, u32)]) -> bool {
    let has_subnet = |link: &Link| link.subnets().any(|subnet| subnet.contains(&address));
    let is_on_link = usable.iter().any(|(link, _)| has_subnet(link));
    usable.iter().filter(|(link, _)| !is_on_link || has_subnet(link)).any(|(link, arp_ignore)| match arp_ignore {
        1 | 2 => link.index == holder.index,
        8 => false,
        _ => true,
    })
}
