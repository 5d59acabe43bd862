//! The identity of a node as a BGP speaker.

use std::net::{IpAddr, Ipv4Addr};

use ferrolb_fib::links::{Kind, Links};

use crate::plan::{Liveness, Snapshot};

/// The identity of a node as a BGP speaker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// AS number; `None`: the node has no session, or several AS numbers.
    pub asn: Option<u32>,
    /// BGP Identifier for peers without a `routerID`.
    pub router_id: RouterId,
    /// The addresses to listen on; empty: all.
    pub listen_addresses: Vec<IpAddr>,
    /// TCP listen port; `None`: the node listens only for passive peers.
    pub listen_port: Option<u16>,
}

/// A BGP Identifier, and how firmly a speaker holds to it. RFC 6286 section 2.1 only requires that it is unique in the AS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouterId {
    /// An identifier by which other nodes know this one. The speaker follows each change.
    Assigned(Ipv4Addr),
    /// An identifier that follows from the Node objects. The speaker keeps the first, since a new one would reset every session.
    Derived(Ipv4Addr),
    /// As `Derived`, but the speaker prefers an IPv4 address of its links, as MetalLB does.
    Fallback(Ipv4Addr),
}

/// The BGP Identifier of this node: its first IPv4 InternalIP that no other Node has, else a hash of its name.
pub(in crate::plan) fn choose_router_id(snapshot: &Snapshot) -> RouterId {
    let hash = hashed(snapshot.me.as_str());
    let mut id = RouterId::Fallback(hash);
    let Some(me) = snapshot.node(&snapshot.me) else { return id };

    for address in &me.internal_ips {
        let IpAddr::V4(ipv4) = address else { continue };
        let mut others = snapshot.cluster.nodes.iter().filter(|(name, _)| *name != snapshot.me.as_str());
        // Machines behind Vagrant's NAT all have one address. The Node that an earlier installation of this machine has left does not
        // count, but while this node is not ready either, as after a power cut, the other may be just as live.
        let is_shared = others.any(|(name, node)| {
            node.internal_ips.contains(address)
                && (me.ready != Some(true) || snapshot.liveness(name) != Liveness::NotReady)
        });
        if !is_shared {
            return RouterId::Derived(*ipv4);
        }
        // A link would give the shared address again.
        id = RouterId::Derived(hash);
    }
    id
}

/// The CRC-32 of a node's name, as in MetalLB, but below 224.0.0.0: some routers refuse a multicast or reserved address.
fn hashed(name: &str) -> Ipv4Addr {
    // 0.0.0.0 is not a valid identifier.
    let [first, second, third, fourth] = crc32fast::hash(name.as_bytes()).max(1).to_le_bytes();
    Ipv4Addr::new(if first >= 224 { first - 32 } else { first }, second, third, fourth)
}

// === impl RouterId ===

impl RouterId {
    /// The identifier, as far as it is known without the links of the node.
    pub const fn address(self) -> Ipv4Addr {
        match self {
            Self::Assigned(address) | Self::Derived(address) | Self::Fallback(address) => address,
        }
    }

    /// The identifier that a speaker uses when this one is planned, and it has used `before` so far.
    pub(crate) fn in_use(self, before: Option<Self>, links: &Links, internal_ips: &[IpAddr]) -> Self {
        match (self, before) {
            // The plan also falls back while the Node object is gone.
            (Self::Derived(_) | Self::Fallback(_), Some(before @ Self::Derived(_)))
            | (Self::Fallback(_), Some(before @ Self::Fallback(_))) => before,
            (Self::Fallback(hash), _) => Self::Fallback(link_address(links, internal_ips).unwrap_or(hash)),
            (Self::Assigned(_) | Self::Derived(_), _) => self,
        }
    }
}

impl Default for RouterId {
    /// The identifier of a plan without sessions.
    fn default() -> Self {
        Self::Fallback(Ipv4Addr::UNSPECIFIED)
    }
}

/// The first IPv4 address of a link that is likely to differ between nodes.
fn link_address(links: &Links, internal_ips: &[IpAddr]) -> Option<Ipv4Addr> {
    for link in links.iter().filter(|link| !link.loopback) {
        // Bridges such as `docker0`, and dummies such as `kube-ipvs0`, have the same address on every node.
        let is_host_only = link.kind == Kind::Bridge || matches!(&link.kind, Kind::Other(kind) if kind == "dummy");
        if is_host_only && !link.addresses.iter().any(|network| internal_ips.contains(&network.addr())) {
            continue;
        }
        for network in &link.addresses {
            if let IpAddr::V4(address) = network.addr()
                && !address.is_link_local()
            {
                return Some(address);
            }
        }
    }
    None
}
