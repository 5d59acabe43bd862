//! Finds running pods that have lost their network. Only a new sandbox gets a new address, and the speaker may not delete pods.
//!
//! The alias of a pod's port notes the subnets that the bridge had. It outlasts these, the bridge and the speaker, and ends with the pod.

use std::collections::BTreeMap;

use ferrolb_fib::driver::{alias, set_alias};
use ferrolb_fib::links::{Kind, Link, Links};
use ipnet::IpNet;

use crate::cni::is_outside;

const PREFIX: &str = "CNI pod in ";

/// Notes these subnets on each port of the bridge that has no alias yet.
pub(super) fn note(bridge: &Link, subnets: &[IpNet], links: &Links) {
    if subnets.is_empty() {
        return;
    }

    let subnets: Vec<String> = subnets.iter().map(|subnet| subnet.trunc().to_string()).collect();
    for port in veths(links).filter(|port| port.master == Some(bridge.index)) {
        if alias(port.index).is_none()
            && let Err(error) = set_alias(port.index, format!("{PREFIX}{}", subnets.join(" ")))
        {
            tracing::debug!(%error, port = port.name, "the port's alias could not be set");
        }
    }
}

/// The problems of pods that are outside of these podCIDRs, or on no bridge.
pub(super) fn problems(networks: &[IpNet], links: &Links) -> Vec<String> {
    let mut counts = BTreeMap::<String, usize>::new();
    for port in veths(links) {
        let alias = alias(port.index).unwrap_or_default();
        let Some(noted) = alias.strip_prefix(PREFIX) else { continue };

        let mut subnets = noted.split(' ').filter_map(|subnet| subnet.parse().ok());
        let cause = match subnets.find(|subnet| is_outside(*subnet, networks)) {
            Some(subnet) => format!("have an address in {subnet}, which is not the Node's podCIDR"),
            None if port.master.is_none() => "started before their bridge was deleted".to_owned(),
            None => continue,
        };
        *counts.entry(cause).or_default() += 1;
    }

    let problem = |(cause, count)| {
        format!(
            "the network is gone for {count} of its pods; delete those that {cause} (see `kubectl get pods -A -o wide`), or reboot the node"
        )
    };
    counts.into_iter().map(problem).collect()
}

fn veths(links: &Links) -> impl Iterator<Item = &Link> {
    links.iter().filter(|link| matches!(&link.kind, Kind::Other(kind) if kind == "veth"))
}
