//! What pods need of their node, and only its administrator can change. Each problem is a sentence with its remedy.

use std::fs;
use std::path::Path;

use ferrolb_fib::links::Links;

use ferrolb_netfilter::table::Family;
use ipnet::IpNet;

use crate::cni::port_mtus;
use crate::plan::PodNetwork;

/// containerd runs the plugin `loopback` for each pod unless it has `use_internal_loopback` (`cniLoadOptions`). CRI-O needs none.
pub(super) fn loopback(pods: &PodNetwork, folder: &Path) -> Option<String> {
    if pods.has_containerd { plugins(folder, &["loopback"]).err() } else { None }
}

pub(super) fn plugins(folder: &Path, names: &[&str]) -> Result<(), String> {
    // The target of a symbolic link may be outside the speaker's volume.
    let missing: Vec<&str> =
        names.iter().copied().filter(|name| folder.join(name).symlink_metadata().is_err()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{} lacks the CNI plugins {}; install the standard CNI plugins there, or set routeDistribution.podNetwork.cniBinDir to the \
         container runtime's directory",
        folder.display(),
        missing.join(", ")
    ))
}

pub(super) fn mtu(pods: &PodNetwork, links: &Links) -> Option<String> {
    let link = links.iter().find(|link| link.subnets().any(|own| pods.node_addresses.contains(&own.addr())))?;
    let remedy = format!("set routeDistribution.podNetwork.mtu to at most {}", link.mtu);
    (u32::from(pods.mtu?) > link.mtu).then(|| format!("the largest packets of pods do not fit {}; {remedy}", link.name))
}

pub(super) fn mixed_mtus(bridge: &str, links: &Links) -> Option<String> {
    let mut mtus = port_mtus(bridge, links);
    let smallest = mtus.pop_first()?;
    let largest = mtus.pop_last()?;
    Some(format!(
        "its pods have the MTUs {smallest} and {largest}, so {bridge} drops large packets between them; restart the older pods"
    ))
}

/// The problems of the kernel with the pods of one podCIDR.
pub(super) fn kernel(network: IpNet, bridge: &str, links: &Links) -> Vec<String> {
    let family = Family::of(network.addr());
    let iptables = family.select("iptables", "ip6tables");
    let mut problems = Vec::new();

    let bridged = format!("net.bridge.bridge-nf-call-{iptables}");
    if !is_on(&bridged) {
        problems.push(format!(
            "pods cannot reach Services with pods on the same node; load the module br_netfilter, and set sysctl {bridged}=1"
        ));
    }

    if let Some(link) = links.by_name(bridge).filter(|link| links.iter().any(|port| port.master == Some(link.index)))
        && (!link.up || link.subnets().all(|subnet| Family::of(subnet.addr()) != family))
    {
        problems.push(format!(
            "{bridge} is down or has lost its address in {network}; start a pod on this node, which repairs it"
        ));
    }

    // The plugin `bridge` refuses a second IPv4 address.
    let mut on_bridge = links.by_name(bridge).into_iter().flat_map(|link| &link.addresses);
    if family == Family::Ipv4
        && let Some(old) = on_bridge.find(|net| net.addr().is_ipv4() && net.trunc() != network)
    {
        problems.push(format!(
            "no pod can start, since {bridge} has {old} and the podCIDR is {network}; drain the node, and reboot it"
        ));
    }
    problems
}

fn is_on(sysctl: &str) -> bool {
    fs::read_to_string(Path::new("/proc/sys").join(sysctl.replace('.', "/"))).is_ok_and(|value| value.trim() != "0")
}
