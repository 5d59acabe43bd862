//! Finds out whether the node's data plane suits rings and the avoidance of endpoints. Both need one that keeps its connections in the host's conntrack.

use std::io;
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::links::{Link, Links};
use ferrolb_l2::IPVS_DEVICE;
use ferrolb_netfilter::driver::{has_chain, has_legacy_chain};
use tokio::sync::watch;

use crate::network::{LocalNode, Obstacle};
use crate::plan::Options;
use crate::run::host::{has_net_admin, read_sysctls, spawn_thread};

/// The interfaces of data planes that serve Services themselves, with their names.
const OTHER_PROXIES: [(&str, &str); 2] = [("kube-dummy-if", "kube-router"), ("ovn-k8s-mp0", "OVN-Kubernetes")];
/// Interfaces of Cilium, and of Calico's eBPF data plane. Either may also run beside kube-proxy.
const EBPF: [&str; 2] = ["cilium_host", "bpfin.cali"];
/// The default port of kube-proxy's metrics.
const KUBE_PROXY_PORT: u16 = 10249;
const TIMEOUT: Duration = Duration::from_millis(100);
/// Interval in which the data plane and ferrolb's devices are checked. kube-proxy may start after the speaker.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// Whether kube-proxy's rules see the packets of clients.
pub(super) type DataPlaneState = watch::Receiver<Result<(), Obstacle>>;

/// What was seen of the node's data plane. It stays set while kube-proxy restarts.
#[derive(Debug)]
struct DataPlane {
    gossip: IpAddr,
    /// Whether the node has had kube-proxy's rules.
    is_known: bool,
    /// Whether kube-proxy has listened.
    has_kube_proxy: bool,
}

/// Follows the data plane until all receivers are gone. That takes a thread, since reading the rules of iptables-legacy is slow.
pub(super) fn follow(
    options: &Options,
    gossip: IpAddr,
    mut links: watch::Receiver<Arc<Links>>,
) -> io::Result<DataPlaneState> {
    // Without the capability, kube-proxy's rules cannot be seen.
    if options.control_plane.is_some() || !has_net_admin() {
        return Ok(watch::channel(Ok(())).1);
    }

    let (published, state) = watch::channel(Err(Obstacle::Starting));
    let mut data_plane = DataPlane { gossip, is_known: false, has_kube_proxy: false };
    spawn_thread("data-plane", async move {
        links.wait_for(|links| !links.is_empty()).await.ok();
        loop {
            let current = Arc::clone(&links.borrow_and_update());
            let found = data_plane.uses_conntrack(&current);
            published.send_if_modified(|before| std::mem::replace(before, found.clone()) != found);
            tokio::time::sleep(INTERVAL).await;

            // Once kube-proxy is found, only another interface can change the result.
            let awaits_kube_proxy = matches!(found, Err(Obstacle::UnknownDataPlane | Obstacle::Ebpf(_)));
            if published.is_closed() || !awaits_kube_proxy && links.changed().await.is_err() {
                return;
            }
        }
    })?;
    Ok(state)
}

/// The obstacle to packet rules. Where they may be of no use, they do no harm.
pub(super) fn permits_rules(data_plane: &Result<(), Obstacle>) -> Result<(), Obstacle> {
    if matches!(data_plane, Err(Obstacle::PerhapsEbpf(_))) { Ok(()) } else { data_plane.clone() }
}

/// Whether a proxy of Services has turned on the host's conntrack; `None`: that is not known yet.
pub(super) const fn has_proxy(data_plane: &Result<(), Obstacle>) -> Option<bool> {
    match data_plane {
        Err(Obstacle::Starting) => None,
        Err(Obstacle::Ebpf(_) | Obstacle::UnknownDataPlane) => Some(false),
        Ok(()) | Err(_) => Some(true),
    }
}

impl DataPlane {
    fn uses_conntrack(&mut self, links: &Links) -> Result<(), Obstacle> {
        if links.by_name(IPVS_DEVICE).is_some() {
            return Err(Obstacle::Ipvs);
        }
        for (interface, name) in OTHER_PROXIES {
            if links.by_name(interface).is_some() {
                return Err(Obstacle::OtherProxy { name, interface });
            }
        }
        // Rules prove nothing here: they stay when kube-proxy is removed.
        if let Some(interface) = EBPF.into_iter().find(|interface| links.by_name(interface).is_some()) {
            return Err(if self.finds_kube_proxy() {
                Obstacle::PerhapsEbpf(interface)
            } else {
                Obstacle::Ebpf(interface)
            });
        }

        // A cluster without IPv4 may lack the chains.
        self.is_known = self.is_known || has_kube_proxy_rules() || self.finds_kube_proxy();
        if !self.is_known {
            return Err(Obstacle::UnknownDataPlane);
        }
        Ok(())
    }

    fn finds_kube_proxy(&mut self) -> bool {
        let listens =
            |address: &IpAddr| TcpStream::connect_timeout(&(*address, KUBE_PROXY_PORT).into(), TIMEOUT).is_ok();
        self.has_kube_proxy = self.has_kube_proxy || listens(&Ipv4Addr::LOCALHOST.into()) || listens(&self.gossip);
        self.has_kube_proxy
    }
}

/// Whether the kernel accepts the packets that other nodes pass on.
pub(super) fn check_reverse_path(links: &Links, local: &LocalNode) -> Result<(), Obstacle> {
    // With several uplinks, the route to a client may have another one than the packets of other nodes.
    let has_ipv4_subnet = |link: &&Link| link.addresses.iter().any(|net| net.addr().is_ipv4() && net.prefix_len() < 32);
    let uplinks: Vec<&Link> =
        local.uplinks.iter().filter_map(|name| links.by_name(name)).filter(has_ipv4_subnet).collect();
    let to_nodes = uplinks.iter().find(|link| link.addresses.iter().any(|net| local.addresses.contains(&net.addr())));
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
