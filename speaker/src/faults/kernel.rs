//! The faults of the node's kernel: its settings, the rules that it refuses, and those that no speaker maintains.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use ferrolb_fib::links::Link;
use ferrolb_fib::numbers::{LOOP_TABLE, TUNNEL_TABLES};
use ferrolb_fib::plan::Owner;
use ferrolb_gossip::{Impairment, ImpairmentCause, Scope};
use ferrolb_l2::{IPVS_DEVICE, SysctlKind, SysctlWarning, sysctl_warnings};
use ferrolb_netfilter::{masquerade, ring};
use ferrolb_source::{Family, KernelSetting, Protocol};
use ipnet::IpNet;

use super::control_plane;
use super::driver_state::{DriverState, Feature, Sysctls};
use super::return_path::ReturnRoutes;
use crate::admin::{Connections, Fault, FaultCode};
use crate::checks::links::Uplink;
use crate::network::Obstacle;
use crate::node::Node;
use crate::plan::PodNetworkPlan;

/// `EOPNOTSUPP` and `EAFNOSUPPORT`: the kernel has no IPv6.
const NO_IPV6: [i32; 2] = [95, 97];

pub(super) fn check(node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    for setting in node.kernel_settings() {
        faults.push(Fault::new(FaultCode::KernelSetting, "Setting", &setting.kind, setting.to_string()));
    }

    let failures = ring_failures(node, drivers);
    let mut connections = match (&drivers.rings, &drivers.ring_obstacle) {
        (Some(status), _) => Connections::of(Ok(status), None).with_vrfs(node, None),
        (None, None | Some(Obstacle::Starting)) => Connections::default(),
        (None, Some(obstacle)) => Connections::of(Err(obstacle), None),
    };
    connections.limits.retain(|limit| !failures.contains(limit));
    faults.extend(connections.remarks(node.snapshot().me.as_str()));

    let mut add = |code, message| faults.push(Fault::new(code, "Node", &node.snapshot().me, message));
    if let Some(error) = drivers.refused_tables.get(masquerade::TABLE) {
        add(FaultCode::PodNetwork, refused_table(masquerade::TABLE, error));
    }
    for failure in failures {
        add(FaultCode::ConnectionsNotKept, format!("a move can reset connections: {failure}"));
    }

    // A configuration that is refused may have the values. The speaker of the control plane never has any.
    if node.snapshot().config.is_some() && drivers.control_plane.is_none() {
        for message in drivers.leftovers.iter().filter_map(|feature| leftover(*feature, node, drivers)) {
            add(FaultCode::NotMaintained, message);
        }
    }
}

/// The families in which the kernel does not forward what arrives at the node's address.
pub fn forwarding_off(node: &Node, sysctls: &Sysctls) -> BTreeSet<Family> {
    let own = node.snapshot().view.me.addr.ip();
    let link = node.links().all().iter().find(|link| link.subnets().any(|subnet| subnet.addr() == own));
    let of_link = link.and_then(|link| sysctls.get(&format!("ipv4/conf/{}/forwarding", link.name)));

    // In IPv6, only the value for `all` takes effect.
    let values = [
        (Family::V4, of_link.or(sysctls.get("ipv4/conf/all/forwarding"))),
        (Family::V6, sysctls.get("ipv6/conf/all/forwarding")),
    ];
    values.into_iter().filter(|(_, value)| *value == Some(0)).map(|(family, _)| family).collect()
}

/// The IPv4 settings of single links that drop the requests for their subnets. No dry run arrives at those links.
pub fn failed_settings(node: &Node, sysctls: &Sysctls) -> BTreeSet<Impairment> {
    let mut failed = BTreeSet::new();
    let return_routes = ReturnRoutes::of(node);
    let forwards = !forwarding_off(node, sysctls).contains(&Family::V4);
    for Uplink { link, .. } in node.uplinks() {
        let needs_return_path =
            link.default_metric().is_none() && return_routes.gateways_on(link).any(|gateway| gateway.is_ipv4());
        let cause = if forwards && sysctls.get(&format!("ipv4/conf/{}/forwarding", link.name)) == Some(0) {
            ImpairmentCause::FORWARDING_OFF
        } else if needs_return_path && sysctls.is_strict(&link.name) {
            ImpairmentCause::REVERSE_PATH
        } else {
            continue;
        };

        for subnet in link.on_link().into_keys().filter(|subnet| subnet.addr().is_ipv4()) {
            failed.insert(Impairment { cause, scope: Scope::Prefix(subnet), is_confirmed: false });
        }
    }
    failed
}

/// The faults with the code `kernelSetting`, in the form that the node's condition needs.
pub fn kernel_settings(node: &Node, drivers: &DriverState) -> Vec<KernelSetting> {
    let mut settings = Vec::new();
    let mut add =
        |kind: &str, message| settings.push(KernelSetting { interface: "all".into(), kind: kind.into(), message });
    for (table, error) in &drivers.refused_tables {
        // These two have codes of their own.
        if table != masquerade::TABLE && !table.starts_with(ring::TABLE) {
            add("Nftables", refused_table(table, error));
        }
    }
    if let Some(error) = node.kernel_report().and_then(|report| report.refused_tables.get(&LOOP_TABLE))
        && !NO_IPV6.contains(error)
    {
        let error = io::Error::from_raw_os_error(*error);
        add(
            "PolicyRouting",
            format!("the kernel rejects table {LOOP_TABLE}, which prevents loops, or its rules: {error}"),
        );
    }

    // The other settings concern packets for pods.
    if let Some(state) = &drivers.control_plane {
        for message in control_plane::missing_features(state) {
            add("MissingFeature", message);
        }
        return settings;
    }

    let return_routes = ReturnRoutes::of(node);
    if let Some(config) = &node.snapshot().config {
        settings.extend(return_routes.problems(config, node.links().all(), &drivers.sysctls));
    }
    let of_uplinks = super::uplinks::reverse_path(node, &drivers.sysctls);
    for family in [Family::V4, Family::V6] {
        for SysctlWarning { interface, kind, message } in
            harmful_sysctls(node, &drivers.sysctls, family, &return_routes)
        {
            let kind = kind.to_string();
            if !of_uplinks.iter().any(|known| known.interface == interface && known.kind == kind) {
                settings.push(KernelSetting { interface, kind, message });
            }
        }
    }
    settings.extend(of_uplinks);
    settings
}

/// The settings that harm what this node does in a family: layer 2, BGP, or routes to its pods.
fn harmful_sysctls(node: &Node, sysctls: &Sysctls, family: Family, return_routes: &ReturnRoutes) -> Vec<SysctlWarning> {
    let families = [if family == Family::V4 { ferrolb_l2::Family::Ipv4 } else { ferrolb_l2::Family::Ipv6 }].into();
    let mut warnings = Vec::new();
    // VRF by VRF: replies do not leave their VRF, so an interface of another one is no second path to a client.
    for interfaces in node.links().usable_by_vrf().values() {
        warnings.extend(sysctl_warnings(interfaces, &families, |path| sysctls.get(path)));
    }
    if warnings.is_empty() {
        return warnings;
    }

    let plan = node.plan();
    let links = node.links().all();
    let has_family = |address: &IpAddr| Family::of(*address) == family;
    let in_layer2 = plan.watched.iter().copied().filter(has_family);
    // A node that has withdrawn a Service because it does not forward still has the fault.
    let verdicts =
        plan.verdicts.iter().filter(|verdict| verdict.announce || plan.bgp.draining.contains_key(&verdict.service));
    let over_bgp =
        verdicts.filter(|verdict| verdict.protocol == Protocol::Bgp).map(|verdict| verdict.address).filter(has_family);

    // A plain host has the addresses on an interface, and forwards nothing.
    let local = links.iter().filter(|link| link.name != IPVS_DEVICE).flat_map(|link| &link.addresses);
    let local: BTreeSet<IpAddr> = local.map(IpNet::addr).collect();
    let forwarded = in_layer2.clone().filter(|address| !local.contains(address));
    let forwards_routed = over_bgp.clone().any(|address| !local.contains(&address))
        || plan.pod_networks.own().iter().any(|network| has_family(&network.addr()));
    let has_layer2 = in_layer2.clone().count() > 0;
    let has_bgp = over_bgp.clone().count() > 0;
    let is_off = forwarding_off(node, sysctls).contains(&family);

    warnings.retain(|warning| {
        let Some(link) = links.by_name(&warning.interface) else { return false };
        let leads_to_router = has_bgp && node.network().uplinks.to_peers.contains(&link.index);
        let has_default_route = node.snapshot().host.gateways.iter().any(|gateway| link.is_on_link(*gateway));
        match warning.kind {
            SysctlKind::Forwarding => {
                forwarded.clone().any(|address| may_arrive(node, link, address))
                    || forwards_routed && (is_off || leads_to_router)
            }
            SysctlKind::ReversePath if return_routes.gateways_on(link).any(|gateway| gateway.is_ipv4()) => false,
            SysctlKind::ReversePath => has_layer2 || leads_to_router && !has_default_route,
            SysctlKind::Ipv6Disabled => has_layer2 || leads_to_router,
            SysctlKind::StrictArp | SysctlKind::ProxyArp | SysctlKind::ReturnPath => has_layer2,
        }
    });

    // On a plain host, forwarding would end the fault and serve no client.
    let mut addresses = in_layer2.chain(over_bgp);
    if let Some(present) = addresses.clone().find(|address| local.contains(address))
        && let Some(missing) = addresses.find(|address| !local.contains(address))
    {
        let remedy = format!(
            "; the node has {present} on an interface, so it counts as a plain host and keeps its addresses: if it is one, add \
             {missing} there instead"
        );
        for warning in warnings.iter_mut().filter(|warning| warning.kind == SysctlKind::Forwarding) {
            warning.message += &remedy;
        }
    }
    warnings
}

/// Whether clients of a layer 2 address may use a link. They do not if the link is in another subnet, and the node also in theirs.
fn may_arrive(node: &Node, link: &Link, address: IpAddr) -> bool {
    let is_known = node.snapshot().host.subnets.iter().any(|(_, subnet)| subnet.contains(&address));
    !is_known || link.is_on_link(address) || link.subnets().next().is_none()
}

fn refused_table(table: &str, error: &str) -> String {
    format!(
        "the kernel rejects the nftables table {table}: {error}; it needs NET_ADMIN and the modules in docs/kernels.md"
    )
}

/// A network or data plane that does not suit rings is only a remark: it serves as well as without them.
fn ring_failures(node: &Node, drivers: &DriverState) -> Vec<String> {
    let mut failures = Vec::new();
    if let Some(failure @ Obstacle::Failed(..)) = &drivers.ring_obstacle {
        failures.push(failure.to_string());
    } else if let Some((table, error)) = drivers.refused_tables.iter().find(|(table, _)| table.starts_with(ring::TABLE))
    {
        failures.push(refused_table(table, error));
    }

    if let Some(status) = &drivers.rings
        && status.facts.tunnel_port.is_some()
        && !status.unusable.is_empty()
    {
        failures.extend(Connections::of(Ok(status), None).limits);
    }
    for (_, error) in node.kernel_report().iter().flat_map(|report| report.refused_tables.range(TUNNEL_TABLES..)) {
        failures.push(format!(
            "the kernel rejects the tunnel's policy rule or route: {}",
            io::Error::from_raw_os_error(*error)
        ));
    }
    failures
}

/// The message about a leftover that the plan neither maintains nor removes.
fn leftover(feature: Feature, node: &Node, drivers: &DriverState) -> Option<String> {
    let plan = node.plan();
    let (what, is_handled) = match feature {
        Feature::Routes => ("routes to pods", plan.kernel.owner != Owner::Unknown || drivers.has_compat),
        Feature::PodNetwork => (
            "CNI file and masquerading rules",
            plan.pod_network == PodNetworkPlan::Absent && drivers.pod_network.is_some(),
        ),
        Feature::ReturnPath => ("rules for replies", plan.kernel.return_path.is_some()),
    };
    if feature.is_in_plan(plan) || is_handled && drivers.has_net_admin {
        return None;
    }

    Some(format!(
        "its {what} are left in place, but no speaker updates them or restores them after a reboot; restore the values of {} with \
         enabled: true, and to remove them set enabled: false afterwards",
        feature.key()
    ))
}
