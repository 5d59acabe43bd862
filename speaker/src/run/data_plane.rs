//! Finds out whether the node's data plane suits rings and the avoidance of endpoints. Both need one that keeps its connections in the host's conntrack.

use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::time::Duration;

use ferrolb_fib::links::{Link, Links};
use ferrolb_l2::IPVS_DEVICE;
use ferrolb_netfilter::driver::{has_chain, has_legacy_chain};

use crate::rings::{LocalNode, Obstacle};
use crate::run::host::read_sysctls;

/// The interfaces of data planes that serve Services themselves, with their names.
const OTHER_PROXIES: [(&str, &str); 2] = [("kube-dummy-if", "kube-router"), ("ovn-k8s-mp0", "OVN-Kubernetes")];
/// Interfaces of Cilium, and of Calico's eBPF data plane. Either may also run beside kube-proxy.
const EBPF: [&str; 2] = ["cilium_host", "bpfin.cali"];
/// The default port of kube-proxy's metrics.
const KUBE_PROXY_PORT: u16 = 10249;
const TIMEOUT: Duration = Duration::from_millis(100);

/// What was seen of the node's data plane. It stays set while kube-proxy restarts.
#[derive(Debug)]
pub(super) struct DataPlane {
    /// Whether the host is no Kubernetes node, or has had kube-proxy's rules.
    is_known: bool,
    /// Whether kube-proxy has listened.
    has_kube_proxy: bool,
}

impl DataPlane {
    pub(super) const fn new(is_plain_host: bool) -> Self {
        Self { is_known: is_plain_host, has_kube_proxy: false }
    }

    pub(super) fn uses_conntrack(&mut self, links: &Links, local: &LocalNode) -> Result<(), Obstacle> {
        if links.by_name(IPVS_DEVICE).is_some() {
            return Err(Obstacle::Ipvs);
        }
        for (interface, name) in OTHER_PROXIES {
            if links.by_name(interface).is_some() {
                return Err(Obstacle::OtherProxy { name, interface });
            }
        }
        // Rules prove nothing here: they stay when kube-proxy is removed.
        for interface in EBPF {
            if links.by_name(interface).is_some() && !self.finds_kube_proxy(local) {
                return Err(Obstacle::Ebpf(interface));
            }
        }

        // A cluster without IPv4 may lack the chains.
        self.is_known = self.is_known || has_kube_proxy_rules() || self.finds_kube_proxy(local);
        if !self.is_known {
            return Err(Obstacle::UnknownDataPlane);
        }
        Ok(())
    }

    pub(super) fn suits_rings(&mut self, links: &Links, local: &LocalNode) -> Result<(), Obstacle> {
        self.uses_conntrack(links, local)?;

        // With several uplinks, the route to a client may have another one than the packets of other nodes.
        let has_ipv4_subnet =
            |link: &&Link| link.addresses.iter().any(|net| net.addr().is_ipv4() && net.prefix_len() < 32);
        let uplinks: Vec<&Link> =
            local.uplinks.iter().filter_map(|name| links.by_name(name)).filter(has_ipv4_subnet).collect();
        let to_nodes =
            uplinks.iter().find(|link| link.addresses.iter().any(|net| local.addresses.contains(&net.addr())));
        let leads_elsewhere = |other: &&Link| {
            !links.is_container_bridge(other)
                && other.subnets().any(|net| net.addr().is_ipv4() && !local.subnets.contains(&net.trunc()))
        };
        match to_nodes {
            Some(link)
                if uplinks.iter().any(leads_elsewhere)
                    && local.tunnel_port.is_none()
                    && read_sysctls([&*link.name]).is_strict(&link.name) =>
            {
                Err(Obstacle::ReversePath(link.name.clone()))
            }
            _ => Ok(()),
        }
    }

    fn finds_kube_proxy(&mut self, local: &LocalNode) -> bool {
        let listens =
            |address: &IpAddr| TcpStream::connect_timeout(&(*address, KUBE_PROXY_PORT).into(), TIMEOUT).is_ok();
        self.has_kube_proxy =
            self.has_kube_proxy || listens(&Ipv4Addr::LOCALHOST.into()) || local.addresses.iter().any(listens);
        self.has_kube_proxy
    }
}

/// Whether the chain of Services exists, of the mode `iptables` or `nftables` (`pkg/proxy` of Kubernetes 1.34).
fn has_kube_proxy_rules() -> bool {
    has_chain("nat", "KUBE-SERVICES").unwrap_or_default()
        || has_chain("kube-proxy", "services").unwrap_or_default()
        || has_legacy_chain("nat", "KUBE-SERVICES").unwrap_or_default()
}

/// Whether a program has its chain for NetworkPolicies: Calico in either mode, kube-router as in k3s, or Weave Net.
pub(super) fn has_network_policies() -> bool {
    let exists =
        |chain| has_chain("filter", chain).unwrap_or_default() || has_legacy_chain("filter", chain).unwrap_or_default();
    has_chain("calico", "filter-cali-to-wl-dispatch").unwrap_or_default()
        || ["cali-to-wl-dispatch", "KUBE-ROUTER-FORWARD", "WEAVE-NPC"].into_iter().any(exists)
}
