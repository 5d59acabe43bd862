//! A BGP neighbour of this node, and how two descriptions of one neighbour become one.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_api::v1alpha1::ConnectionMode;
use ferrolb_bgp::rib::{Import, NextHopMode, Policy};
use ferrolb_config::{Bfd, Password, Peer, PeerEndpoint, PeerOptions};
use ipnet::IpNet;
use smallvec::SmallVec;

use crate::plan::PeerType;

/// Indices in [`Router::advertisements`](super::Router::advertisements), ascending.
pub(in crate::plan) type Advertisements = SmallVec<usize, 4>;

/// What tells neighbours apart. A router keeps only one of two sessions that have all of this in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NeighborKey {
    endpoint: PeerEndpoint,
    port: u16,
    vrf: Option<String>,
}

/// A router or another node that this node has a session with.
#[derive(Debug, Clone)]
pub(in crate::plan) struct Neighbor {
    /// The parameters of the session.
    pub(in crate::plan) peer: Arc<Peer>,
    /// Name of the neighbour's node; `None`: it is a router.
    pub(in crate::plan) node: Option<Arc<str>>,
    pub(in crate::plan) peer_type: PeerType,
    pub(in crate::plan) policy: Policy,
    /// The `allowedPrefixes` of each BGPPeer that has some. A received route has to be within all.
    pub(super) allowed: Vec<Arc<[IpNet]>>,
    pub(in crate::plan) exports: Exports,
}

/// The origins that are offered to a neighbour.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::plan) struct Exports {
    /// The BGPAdvertisements whose Services it receives; `None`: no BGPPeer that an advertisement could name is for the neighbour.
    pub(in crate::plan) advertisements: Option<Advertisements>,
    /// Whether it receives the pod networks of this Node.
    pub(in crate::plan) pod_networks: bool,
    /// The families in which it receives the other networks, as far as its export filter accepts them.
    pub(in crate::plan) networks: AddressFamilies,
}

/// A set of address families: those of a Service's addresses, or those that a session carries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AddressFamilies {
    pub(in crate::plan) ipv4: bool,
    pub(in crate::plan) ipv6: bool,
}

// === impl NeighborKey ===

impl NeighborKey {
    pub(super) fn of(peer: &Peer) -> Self {
        Self { endpoint: peer.endpoint.clone(), port: peer.port, vrf: peer.vrf.clone() }
    }
}

// === impl Neighbor ===

impl Neighbor {
    pub(in crate::plan) fn new(
        peer: Arc<Peer>,
        node: Option<&str>,
        peer_type: PeerType,
        policy: Policy,
        exports: Exports,
    ) -> Self {
        let options = peer.options.clone();
        let mut neighbor = Self { peer, node: node.map(Arc::from), peer_type, policy, allowed: Vec::new(), exports };
        neighbor.limit_by(&options);
        neighbor
    }

    /// Adds the limits that options set on received and advertised routes.
    pub(super) fn limit_by(&mut self, options: &PeerOptions) {
        if !options.allowed_prefixes.is_empty() {
            self.allowed.push(Arc::clone(&options.allowed_prefixes));
        }
        if options.withholds_pod_networks() && !self.peer.options.withholds_pod_networks() {
            Arc::make_mut(&mut self.peer).options.advertise_pod_networks = Some(false);
        }
    }

    /// Adds a second description of this neighbour. The session carries what both ask for, within the limits of both. Where it can have
    /// only one value, that of the first description holds.
    ///
    /// Every struct is taken apart without `..`, so that a new field does not compile until it has a rule.
    pub(super) fn merge(&mut self, second: Self) {
        let Self { peer, node, peer_type: _, policy, allowed, exports } = second;
        let Exports { advertisements, pod_networks, networks } = exports;

        merge_peer(Arc::make_mut(&mut self.peer), Arc::unwrap_or_clone(peer));
        self.node = self.node.take().or(node);
        merge_policy(&mut self.policy, policy);
        self.allowed.extend(allowed);

        if let Some(more) = advertisements {
            let all = self.exports.advertisements.get_or_insert_default();
            all.extend(more);
            all.sort_unstable();
            all.dedup();
        }
        self.exports.pod_networks |= pod_networks;
        self.exports.networks = self.exports.networks.union(networks);
    }
}

fn merge_peer(first: &mut Peer, second: Peer) {
    let Peer {
        // The key, which is equal.
        endpoint: _,
        port: _,
        vrf: _,
        // Those of the first. The configuration reports AS numbers that contradict each other.
        name: _,
        my_asn: _,
        remote_asn: _,
        local_asn: _,
        timers: _,
        node_selectors: _,
        source_address,
        connect_retry,
        router_id,
        password,
        bfd,
        graceful_restart,
        ebgp_multi_hop,
        dual_stack,
        options,
    } = second;

    first.source_address = first.source_address.or(source_address);
    first.connect_retry = first.connect_retry.or(connect_retry);
    first.router_id = first.router_id.or(router_id);
    if first.password == Password::None {
        first.password = password;
    }
    if first.bfd == Bfd::Off {
        first.bfd = bfd;
    }
    first.graceful_restart |= graceful_restart;
    first.ebgp_multi_hop |= ebgp_multi_hop;
    first.dual_stack |= dual_stack;
    merge_options(&mut first.options, &options);
}

fn merge_options(first: &mut PeerOptions, second: &PeerOptions) {
    let PeerOptions {
        connection_mode,
        ttl_security_hops,
        role,
        strict_role,
        maximum_prefixes,
        // These add up in `Neighbor::allowed`.
        allowed_prefixes: _,
        allowed_local_asns,
        advertise_pod_networks,
        // Only BGPPeerOptions have these, and MetalLB's resources come first.
        pod_network_attributes: _,
        advertise_node_address: _,
        node_address_attributes: _,
        drain: _,
        disabled: _,
        graceful_restart_time,
        long_lived_stale_time,
        add_path,
        add_path_receive,
    } = *second;

    if first.connection_mode != connection_mode {
        first.connection_mode = ConnectionMode::Both;
    }
    first.ttl_security_hops = first.ttl_security_hops.or(ttl_security_hops);
    first.role = first.role.or(role);
    first.strict_role |= strict_role;
    first.maximum_prefixes = first.maximum_prefixes.or(maximum_prefixes);
    first.allowed_local_asns = first.allowed_local_asns.max(allowed_local_asns);
    first.advertise_pod_networks = first.advertise_pod_networks.into_iter().chain(advertise_pod_networks).min();
    first.graceful_restart_time = first.graceful_restart_time.or(graceful_restart_time);
    first.long_lived_stale_time = first.long_lived_stale_time.or(long_lived_stale_time);
    first.add_path |= add_path;
    first.add_path_receive |= add_path_receive;
}

fn merge_policy(first: &mut Policy, second: Policy) {
    let Policy {
        import,
        // The sessions set these, after the plan.
        limits: _,
        graceful_shutdown,
        reflector_client,
        cluster_id,
        readvertise,
        no_advertise,
        export,
        next_hop,
        allowed_local_asns,
        any_first_as,
    } = second;

    // Only one source exchanges routes to pods, so at most one description has an import and an export filter of its own.
    if first.import == Import::Nothing {
        first.import = import;
    }
    first.export = first.export.take().or(export);

    first.reflector_client |= reflector_client;
    first.cluster_id = first.cluster_id.or(cluster_id);
    first.readvertise |= readvertise;
    first.no_advertise &= no_advertise;
    if first.next_hop == NextHopMode::Auto {
        first.next_hop = next_hop;
    }
    first.allowed_local_asns = first.allowed_local_asns.max(allowed_local_asns);
    first.any_first_as |= any_first_as;
    first.graceful_shutdown |= graceful_shutdown;
}

// === impl Exports ===

impl Exports {
    /// Whether the neighbour receives the Services of an advertisement.
    pub(in crate::plan) fn has(&self, advertisement: usize) -> bool {
        self.advertisements.as_ref().is_some_and(|all| all.contains(&advertisement))
    }

    /// Whether the neighbour receives a Service that has these advertisements.
    pub(in crate::plan) fn has_any(&self, advertisements: &Advertisements) -> bool {
        advertisements.iter().any(|advertisement| self.has(*advertisement))
    }
}

// === impl AddressFamilies ===

impl AddressFamilies {
    pub(in crate::plan) const ALL: Self = Self { ipv4: true, ipv6: true };

    pub(crate) fn of(addresses: &[IpAddr]) -> Self {
        Self { ipv4: addresses.iter().any(IpAddr::is_ipv4), ipv6: addresses.iter().any(IpAddr::is_ipv6) }
    }

    pub(in crate::plan) fn of_session(peer: &Peer) -> Self {
        Self { ipv4: peer.carries_ipv4(), ipv6: peer.carries_ipv6() }
    }

    pub(in crate::plan) fn union(self, other: Self) -> Self {
        Self { ipv4: self.ipv4 || other.ipv4, ipv6: self.ipv6 || other.ipv6 }
    }

    pub(in crate::plan) fn intersection(self, other: Self) -> Self {
        Self { ipv4: self.ipv4 && other.ipv4, ipv6: self.ipv6 && other.ipv6 }
    }

    pub(in crate::plan) fn intersects(self, other: Self) -> bool {
        self.intersection(other) != Self::default()
    }

    pub(in crate::plan) fn is_superset(self, other: Self) -> bool {
        self.union(other) == self
    }

    pub(in crate::plan) fn contains(self, address: IpAddr) -> bool {
        if address.is_ipv4() { self.ipv4 } else { self.ipv6 }
    }
}
