//! Kernel settings (`sysctl(8)`) with which an announced address is not reached, or is announced by the wrong node.

use std::collections::BTreeSet;
use std::fmt;

use crate::interface::Interface;
use crate::wire::Family;

/// Device on which kube-proxy in IPVS mode keeps the addresses of all Services, on every node.
pub const IPVS_DEVICE: &str = "kube-ipvs0";

/// A kernel setting that an operator should change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SysctlWarning {
    /// Name of the interface that the setting is for.
    pub interface: String,
    /// Kind of the problem.
    pub kind: SysctlKind,
    /// The effect, and the remedy.
    pub message: String,
}

/// Kind of a [`SysctlWarning`]. The names of the variants are shown to operators and must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SysctlKind {
    /// The kernel answers ARP for addresses of Services on every node: kube-proxy's IPVS mode without strict ARP.
    StrictArp,
    /// The kernel answers ARP for every address it has a route to (`proxy_arp`).
    ProxyArp,
    /// Strict reverse path filtering is on, and there are several interfaces (`rp_filter`, RFC 3704 §2.2).
    ReversePath,
    /// Replies cannot leave by the gateway of their request. The owner of those routes reports this.
    ReturnPath,
    /// Packets for pods are not forwarded.
    Forwarding,
    /// IPv6 is disabled on the interface (`disable_ipv6`).
    Ipv6Disabled,
}

impl fmt::Display for SysctlKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Warnings for addresses of `families` on `interfaces`, which are those of one VRF, in order. `number` returns the value of a file under
/// `/proc/sys/net`, for example `ipv4/conf/all/arp_ignore`; a setting that cannot be read gets no warning.
pub fn sysctl_warnings(
    interfaces: &[Interface],
    families: &BTreeSet<Family>,
    number: impl Fn(&str) -> Option<u32>,
) -> Vec<SysctlWarning> {
    let ipvs = number(&format!("ipv4/conf/{IPVS_DEVICE}/arp_ignore")).is_some();
    // Two interfaces in one subnet are one way to the clients, and a spare port is none.
    let subnets: BTreeSet<_> = interfaces
        .iter()
        .filter_map(|interface| interface.routes.keys().rfind(|prefix| prefix.addr().is_ipv4()))
        .collect();
    let several = subnets.len() > 1;
    let mut found = BTreeSet::new();
    for Interface { name, .. } in interfaces {
        let mut warn = |kind, message| {
            found.insert(SysctlWarning { interface: name.clone(), kind, message });
        };
        if families.contains(&Family::Ipv4) {
            ipv4(name, several, ipvs, &number, &mut warn);
        }
        if families.contains(&Family::Ipv6) {
            ipv6(name, &number, &mut warn);
        }
    }
    found.into_iter().collect()
}

fn ipv4(
    name: &str,
    several: bool,
    ipvs: bool,
    number: &dyn Fn(&str) -> Option<u32>,
    warn: &mut dyn FnMut(SysctlKind, String),
) {
    // For most settings the kernel uses the greater of the value for `all` and that for the interface (Linux
    // `Documentation/networking/ip-sysctl.rst`).
    let greater = |setting: &str| {
        let of = |device: &str| number(&format!("ipv4/conf/{device}/{setting}"));
        of("all").max(of(name))
    };
    if let (true, Some(ignore), Some(announce)) = (ipvs, greater("arp_ignore"), greater("arp_announce"))
        && (ignore < 1 || announce < 2)
    {
        warn(
            SysctlKind::StrictArp,
            format!(
                "the kernel answers ARP for the addresses on {IPVS_DEVICE} on every node, not only on the one that \
                 announces them (arp_ignore {ignore}, arp_announce {announce}): set ipvs.strictARP: true in kube-proxy's \
                 configuration, or sysctl net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2"
            ),
        );
    }
    if greater("proxy_arp").is_some_and(|set| set > 0) {
        warn(
            SysctlKind::ProxyArp,
            format!(
                "the kernel answers ARP for every address that it routes through another interface, including addresses that other nodes \
                 announce: set sysctl net.ipv4.conf.all.proxy_arp=0 net.ipv4.conf.{name}.proxy_arp=0"
            ),
        );
    }
    if several && greater("rp_filter") == Some(1) {
        warn(
            SysctlKind::ReversePath,
            format!(
                "packets of clients that are reached over another interface are dropped (rp_filter 1, and several \
                 interfaces announce): set sysctl net.ipv4.conf.{name}.rp_filter=2"
            ),
        );
    }
    if number(&format!("ipv4/conf/{name}/forwarding")) == Some(0) {
        warn(
            SysctlKind::Forwarding,
            format!(
                "packets that arrive here are not forwarded to pods: set sysctl net.ipv4.ip_forward=1 (and \
                 net.ipv4.conf.{name}.forwarding=1)"
            ),
        );
    }
}

fn ipv6(name: &str, number: &dyn Fn(&str) -> Option<u32>, warn: &mut dyn FnMut(SysctlKind, String)) {
    if number(&format!("ipv6/conf/{name}/disable_ipv6")).is_some_and(|set| set != 0) {
        warn(
            SysctlKind::Ipv6Disabled,
            format!(
                "the kernel drops IPv6 packets that arrive here: set sysctl net.ipv6.conf.{name}.disable_ipv6=0, or \
                 announce only IPv4 addresses on it"
            ),
        );
    }
    // Only the value for `all` takes effect.
    if number("ipv6/conf/all/forwarding") == Some(0) {
        warn(
            SysctlKind::Forwarding,
            "IPv6 packets that arrive here are not forwarded to pods: set sysctl net.ipv6.conf.all.forwarding=1"
                .to_owned(),
        );
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use pnet_base::MacAddr;

    use super::*;

    fn interface(name: &str) -> Interface {
        let subnet = ipnet::IpNet::new_assert([10, name.bytes().last().unwrap(), 0, 0].into(), 16);
        Interface {
            name: name.into(),
            index: 2,
            mac: MacAddr(2, 0, 0, 0, 0, 1),
            up: true,
            link_local: None,
            routes: [(subnet, 0)].into(),
            needs_listing: false,
            siblings: None,
        }
    }

    /// Warnings for eth0, and for eth1 if there is one, when `changed` has another value than recommended.
    fn found(names: &[&str], changed: &[(&str, &str)]) -> Vec<(String, SysctlKind)> {
        let good = [
            ("ipv4/conf/all/arp_ignore", "0\n"),
            ("ipv4/conf/all/arp_announce", "0\n"),
            ("ipv4/conf/all/rp_filter", "0\n"),
            ("ipv4/conf/all/proxy_arp", "0\n"),
            ("ipv4/conf/eth0/proxy_arp", "0\n"),
            ("ipv4/conf/eth0/arp_ignore", "0\n"),
            ("ipv4/conf/eth0/forwarding", "1\n"),
            ("ipv6/conf/all/forwarding", "1\n"),
            ("ipv6/conf/eth0/disable_ipv6", "0\n"),
        ];
        let files: BTreeMap<&str, &str> = good.into_iter().chain(changed.iter().copied()).collect();
        let interfaces: Vec<Interface> = names.iter().map(|name| interface(name)).collect();
        let read = |path: &str| files.get(path)?.trim().parse().ok();
        let found = sysctl_warnings(&interfaces, &Family::BOTH.into(), read);
        assert!(found.iter().all(|warning| warning.message.contains(": set ")), "a remedy: {found:?}");
        found.into_iter().map(|warning| (warning.interface, warning.kind)).collect()
    }

    fn eth0(kind: SysctlKind) -> Vec<(String, SysctlKind)> {
        vec![("eth0".to_owned(), kind)]
    }

    #[test]
    fn node_with_kube_proxy_in_iptables_mode_has_nothing_to_change() {
        assert_eq!(found(&["eth0"], &[]), []);
    }

    #[test]
    fn ipvs_needs_both_settings_for_all_or_for_the_interface() {
        let ipvs = ("ipv4/conf/kube-ipvs0/arp_ignore", "0\n");
        let (ignore, announce) = (("ipv4/conf/all/arp_ignore", "1\n"), ("ipv4/conf/all/arp_announce", "2\n"));
        assert_eq!(found(&["eth0"], &[ipvs]), eth0(SysctlKind::StrictArp));
        assert_eq!(found(&["eth0"], &[ipvs, ignore]), eth0(SysctlKind::StrictArp));
        assert_eq!(found(&["eth0"], &[ipvs, announce]), eth0(SysctlKind::StrictArp));
        assert_eq!(found(&["eth0"], &[ipvs, ignore, announce]), []);
        assert_eq!(found(&["eth0"], &[ipvs, ("ipv4/conf/eth0/arp_ignore", "1\n"), announce]), []);
    }

    #[test]
    fn strict_reverse_path_matters_where_there_are_several_interfaces() {
        let strict = ("ipv4/conf/all/rp_filter", "1\n");
        assert_eq!(found(&["eth0"], &[strict]), []);
        let both = [("eth0".to_owned(), SysctlKind::ReversePath), ("eth1".to_owned(), SysctlKind::ReversePath)];
        assert_eq!(found(&["eth0", "eth1"], &[strict]), both);
        let loose = ("ipv4/conf/eth0/rp_filter", "2\n");
        assert_eq!(found(&["eth0", "eth1"], &[strict, loose]), both[1..], "the greater counts");
    }

    #[test]
    fn other_settings_are_found() {
        for (path, value, kind) in [
            ("ipv4/conf/eth0/proxy_arp", "1\n", SysctlKind::ProxyArp),
            ("ipv4/conf/eth0/forwarding", "0\n", SysctlKind::Forwarding),
            ("ipv6/conf/all/forwarding", "0\n", SysctlKind::Forwarding),
            ("ipv6/conf/eth0/disable_ipv6", "1\n", SysctlKind::Ipv6Disabled),
        ] {
            assert_eq!(found(&["eth0"], &[(path, value)]), eth0(kind), "{path}");
        }
    }

    #[test]
    fn unreadable_settings_and_unused_families_are_skipped() {
        assert_eq!(sysctl_warnings(&[interface("eth0")], &Family::BOTH.into(), |_| None), []);
        let zero = |_: &str| Some(0);
        let only = |family| {
            let found = sysctl_warnings(&[interface("eth0")], &BTreeSet::from([family]), zero);
            found.into_iter().map(|warning| warning.kind).collect::<Vec<_>>()
        };
        assert_eq!(only(Family::Ipv4), [SysctlKind::StrictArp, SysctlKind::Forwarding]);
        assert_eq!(only(Family::Ipv6), [SysctlKind::Forwarding]);
    }
}
