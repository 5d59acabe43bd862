//! Facts: what a node reports about itself to all others, like memberlist's node metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::identity::truncate;
use crate::impairment::{Check, Impairment, ImpairmentCause, Scope};
use crate::ring_facts::RingFacts;
use crate::tlv;

/// Tag of an interface: 6 bytes of MAC address, then the name. One item for each interface.
const INTERFACE: u8 = 1;

/// Tag of the drain state: one byte, 1 when the node is draining. Absent when it is not.
const DRAINING: u8 = 2;

/// Tag of the program's version: UTF-8.
const VERSION: u8 = 3;

/// Tag of a BGP peer: one byte for the address families, bit 0 for IPv4 and bit 1 for IPv6, then the name. One item for
/// each peer.
const BGP_PEER: u8 = 4;

/// Tag of the [`MeshState`]: one byte, 1 for `Down` and 2 for `Off`. Absent for `Up`.
const MESH: u8 = 5;

/// Tag of the [`RingFacts`], which are items themselves.
const RING: u8 = 6;

/// Tag of the subnets: one item, also for none. Each is a byte for the IP version, the prefix length, and the octets that this covers.
const SUBNETS: u8 = 7;

/// Tag of the impairments: one item, also for none. Each is an item itself, whose tag is the cause: a byte of flags, with bit 0 for
/// "confirmed", then the scope. That is a prefix as in [`SUBNETS`], or a zero byte for all addresses, or 1 for TCP or 2 for UDP with two
/// bytes of the port and a host prefix.
const IMPAIRMENTS: u8 = 8;
// Release 0.5.0 still sends tag 9, so that number must get no other meaning.
/// Tags of the node's own addresses, and of those that other hosts use: host prefixes as in [`SUBNETS`].
const ADDRESSES: u8 = 10;
const IN_USE: u8 = 11;
/// Tag of the API server's addresses, in the same form.
const CONTROL_PLANE: u8 = 12;
/// Tag of all impairments but that of an API server, in the form of [`IMPAIRMENTS`].
const MORE_IMPAIRMENTS: u8 = 13;
/// Tag of the passes: one item, also for none. They have the form of impairments, without the flags.
const PASSES: u8 = 14;
/// Tag of the routes to pods, as in [`SUBNETS`].
const POD_ROUTES: u8 = 15;
/// Tag of the wait for Felix: an empty item.
const AWAITS_FELIX: u8 = 16;
/// Tag of the boot ID: four bytes.
const BOOT_ID: u8 = 17;
/// Tag of a BGP advertisement that would not survive a restart: an empty item.
const KEEPS_ADVERTISEMENT: u8 = 18;
/// Tag of the tunnel addresses, as in [`ADDRESSES`].
const TUNNEL_ADDRESSES: u8 = 19;
/// Tag of the unreachable pods, as in [`SUBNETS`].
const UNREACHABLE_PODS: u8 = 20;
/// Tag of a node that is flapping: an empty item.
const FLAPPING: u8 = 21;
/// Tag of the sick nodes, as in [`SUBNETS`].
const SICK_NODES: u8 = 22;

/// The state of a node's BGP sessions with other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MeshState {
    /// At least one is established.
    #[default]
    Up,
    /// The node should have some, and has none.
    Down,
    /// The node's configuration has none.
    Off,
}

/// Address families in which a node advertises routes to a BGP peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BgpFamilies {
    /// IPv4 unicast.
    pub ipv4: bool,
    /// IPv6 unicast.
    pub ipv6: bool,
}

/// Facts of a node: its own report to all others. Valid until the node restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent of each other")]
pub struct Facts {
    /// MAC addresses of the interfaces on which the node can announce now, by name. At most [`Facts::MAX_INTERFACES`],
    /// with names of at most [`Facts::MAX_NAME_LEN`] bytes; others are left out.
    pub interfaces: BTreeMap<String, [u8; 6]>,
    /// The node is draining: addresses should move away from it.
    pub draining: bool,
    /// Whether members have told the node that it is flapping. Those that started later have not counted its failures.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub flapping: bool,
    /// BGP peers with an established session, by name. At most [`Facts::MAX_PEERS`], with names of at most
    /// [`Facts::MAX_PEER_LEN`] bytes; others are left out.
    #[serde(default, rename = "heard", skip_serializing_if = "BTreeMap::is_empty")]
    pub established: BTreeMap<String, BgpFamilies>,
    /// The state of the BGP sessions with other nodes.
    #[serde(default, skip_serializing_if = "MeshState::is_up")]
    pub mesh: MeshState,
    /// `None`: the node keeps no connections when addresses move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ring: Option<RingFacts>,
    /// The subnets of the interfaces, at most [`Facts::MAX_SUBNETS`]; `None`: the node has more, or does not know them yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subnets: Option<BTreeSet<IpNet>>,
    /// The impairments, at most [`Facts::MAX_IMPAIRMENTS`]; `None`: a record of a release up to 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impairments: Option<BTreeSet<Impairment>>,
    /// The checks that pass, at most [`Facts::MAX_IMPAIRMENTS`]; `None`: a record of a release up to 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passes: Option<BTreeSet<Check>>,
    /// Some of the node's routes to the pods of other nodes; at most [`Facts::MAX_ADDRESSES`].
    #[serde(default, rename = "podRoutes", skip_serializing_if = "BTreeSet::is_empty")]
    pub pod_routes: BTreeSet<IpNet>,
    /// The node's addresses in the tunnels of its network plugin; at most [`Facts::MAX_ADDRESSES`].
    #[serde(default, rename = "tunnelAddresses", skip_serializing_if = "BTreeSet::is_empty")]
    pub tunnel_addresses: BTreeSet<IpAddr>,
    /// The pods that the node avoids although their nodes run; at most [`Facts::MAX_ADDRESSES`] prefixes. An address of a node stands for
    /// all its pods in that family.
    #[serde(default, rename = "unreachablePods", skip_serializing_if = "BTreeSet::is_empty")]
    pub unreachable_pods: BTreeSet<IpNet>,
    /// Those of the prefixes that are avoided because of an impairment of their node, and no longer than that lasts.
    #[serde(default, rename = "sickNodes", skip_serializing_if = "BTreeSet::is_empty")]
    pub sick_nodes: BTreeSet<IpNet>,
    /// Whether the node withholds the routes to its pods until Calico's Felix has programmed it.
    #[serde(default, rename = "awaitsFelix", skip_serializing_if = "std::ops::Not::not")]
    pub awaits_felix: bool,
    /// A number that changes when the machine boots, and not when only its speaker restarts; `None`: the node does not say.
    #[serde(default, rename = "bootId", skip_serializing_if = "Option::is_none")]
    pub boot_id: Option<u32>,
    /// Whether the node keeps the last complete state of a BGP advertisement whose Community is missing. A restart loses its routes.
    #[serde(default, rename = "keepsAdvertisement", skip_serializing_if = "std::ops::Not::not")]
    pub keeps_advertisement: bool,
    /// The node's addresses, by which other members check their links; at most [`Facts::MAX_ADDRESSES`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub addresses: BTreeSet<IpAddr>,
    /// The addresses that the node owns and leaves to a host outside the cluster; at most [`Facts::MAX_ADDRESSES`].
    #[serde(default, rename = "inUse", skip_serializing_if = "BTreeSet::is_empty")]
    pub in_use: BTreeSet<IpAddr>,
    /// The addresses of the API server that the node was given; empty for a speaker of Services.
    #[serde(default, rename = "controlPlane", skip_serializing_if = "BTreeSet::is_empty")]
    pub control_plane: BTreeSet<IpAddr>,
    /// Version of the program, truncated to [`Facts::MAX_VERSION_LEN`] bytes.
    pub version: String,
}

// === impl MeshState ===

impl MeshState {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn is_up(&self) -> bool {
        *self == Self::Up
    }
}

// === impl Facts ===

impl Facts {
    /// Maximum number of interfaces in the facts of a node; the first ones by name are kept.
    pub const MAX_INTERFACES: usize = 64;

    /// Longest name of an interface in bytes: the limit of Linux.
    pub const MAX_NAME_LEN: usize = 15;

    /// Maximum number of BGP peers in the facts of a node; the first ones by name are kept.
    pub const MAX_PEERS: usize = 16;

    /// Longest name of a BGP peer in bytes.
    pub const MAX_PEER_LEN: usize = 63;

    /// Maximum number of subnets in the facts of a node.
    pub const MAX_SUBNETS: usize = 16;

    /// Maximum number of impairments in the facts of a node; the first ones by cause and scope are kept.
    pub const MAX_IMPAIRMENTS: usize = 80;
    /// Maximum number of addresses in each list; the lowest ones are kept.
    pub const MAX_ADDRESSES: usize = 16;

    /// Longest encoding in bytes, with some room in the fragments for later versions.
    const MAX_LEN: usize = 3_980;
    /// Longest version in bytes.
    pub const MAX_VERSION_LEN: usize = 64;

    /// Whether `interfaces` is certainly complete: at [`Facts::MAX_INTERFACES`] some may have been left out.
    pub fn lists_all_interfaces(&self) -> bool {
        self.interfaces.len() < Self::MAX_INTERFACES
    }

    /// Truncates the facts to their limits.
    pub(crate) fn bounded(mut self) -> Self {
        self.interfaces = first_by_name(self.interfaces, Self::MAX_INTERFACES, Self::MAX_NAME_LEN);
        self.established = first_by_name(self.established, Self::MAX_PEERS, Self::MAX_PEER_LEN);
        self.ring = self.ring.map(RingFacts::bounded);
        self.subnets = self.subnets.filter(|subnets| subnets.len() <= Self::MAX_SUBNETS);
        self.impairments = self.impairments.map(|all| all.into_iter().take(Self::MAX_IMPAIRMENTS).collect());
        self.passes = self.passes.map(|all| all.into_iter().take(Self::MAX_IMPAIRMENTS).collect());
        self.pod_routes = self.pod_routes.into_iter().take(Self::MAX_ADDRESSES).collect();
        self.tunnel_addresses = self.tunnel_addresses.into_iter().take(Self::MAX_ADDRESSES).collect();
        self.unreachable_pods = self.unreachable_pods.into_iter().take(Self::MAX_ADDRESSES).collect();
        self.sick_nodes = self.sick_nodes.into_iter().take(Self::MAX_ADDRESSES).collect();
        self.addresses = self.addresses.into_iter().take(Self::MAX_ADDRESSES).collect();
        self.in_use = self.in_use.into_iter().take(Self::MAX_ADDRESSES).collect();
        self.control_plane = self.control_plane.into_iter().take(Self::MAX_ADDRESSES).collect();
        self.version.truncate(truncate(&self.version, Self::MAX_VERSION_LEN).len());

        // Released versions accept no more than this, and the other facts can fill it.
        if self.encode().len() > Self::MAX_LEN {
            self.passes.iter_mut().for_each(|all| all.retain(|(_, scope)| !scope.is_port()));
            self.impairments.iter_mut().for_each(|all| all.retain(|found| !found.scope.is_port()));
        }
        if self.encode().len() > Self::MAX_LEN {
            self.passes.iter_mut().for_each(BTreeSet::clear);
            self.impairments = self.impairments.map(|all| all.into_iter().take(Self::MAX_ADDRESSES / 2).collect());
            self.pod_routes.clear();
            self.tunnel_addresses.clear();
            self.unreachable_pods.clear();
            self.sick_nodes.clear();
            self.addresses.clear();
            self.in_use.clear();
            self.control_plane.clear();
        }
        self
    }

    /// Encodes the facts as TLV items.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (name, mac) in &self.interfaces {
            tlv::write(&mut out, INTERFACE, &[mac.as_slice(), name.as_bytes()].concat());
        }
        if self.draining {
            tlv::write(&mut out, DRAINING, &[1]);
        }
        for (name, BgpFamilies { ipv4, ipv6 }) in &self.established {
            let families = u8::from(*ipv4) | (u8::from(*ipv6) << 1);
            tlv::write(&mut out, BGP_PEER, &[&[families], name.as_bytes()].concat());
        }
        match self.mesh {
            MeshState::Up => {}
            MeshState::Down => tlv::write(&mut out, MESH, &[1]),
            MeshState::Off => tlv::write(&mut out, MESH, &[2]),
        }
        if let Some(ring) = &self.ring {
            tlv::write(&mut out, RING, &ring.encode());
        }
        if let Some(subnets) = &self.subnets {
            tlv::write(&mut out, SUBNETS, &encode_subnets(subnets));
        }
        if let Some(impairments) = &self.impairments {
            let is_for_all = |found: &&Impairment| found.cause == ImpairmentCause::API_SERVER_NOT_READY;
            let (for_all, more): (Vec<_>, Vec<_>) = impairments.iter().partition(is_for_all);
            tlv::write(&mut out, IMPAIRMENTS, &encode_impairments(&for_all));
            if !more.is_empty() {
                tlv::write(&mut out, MORE_IMPAIRMENTS, &encode_impairments(&more));
            }
        }
        if let Some(passes) = &self.passes {
            let mut item = Vec::new();
            for (cause, scope) in passes {
                tlv::write(&mut item, cause.0, &encode_scope(*scope));
            }
            tlv::write(&mut out, PASSES, &item);
        }
        for (tag, prefixes) in
            [(POD_ROUTES, &self.pod_routes), (UNREACHABLE_PODS, &self.unreachable_pods), (SICK_NODES, &self.sick_nodes)]
        {
            if !prefixes.is_empty() {
                tlv::write(&mut out, tag, &encode_subnets(prefixes));
            }
        }
        if self.awaits_felix {
            tlv::write(&mut out, AWAITS_FELIX, &[]);
        }
        if let Some(boot_id) = self.boot_id {
            tlv::write(&mut out, BOOT_ID, &boot_id.to_be_bytes());
        }
        if self.flapping {
            tlv::write(&mut out, FLAPPING, &[]);
        }
        if self.keeps_advertisement {
            tlv::write(&mut out, KEEPS_ADVERTISEMENT, &[]);
        }
        for (tag, addresses) in [
            (ADDRESSES, &self.addresses),
            (IN_USE, &self.in_use),
            (CONTROL_PLANE, &self.control_plane),
            (TUNNEL_ADDRESSES, &self.tunnel_addresses),
        ] {
            if !addresses.is_empty() {
                tlv::write(&mut out, tag, &encode_subnets(&addresses.iter().copied().map(IpNet::from).collect()));
            }
        }
        if !self.version.is_empty() {
            tlv::write(&mut out, VERSION, self.version.as_bytes());
        }
        out
    }

    /// Decodes facts from TLV items. Unknown tags and invalid items are ignored.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let mut facts = Self::default();
        let text = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(str::to_owned);
        for (tag, item) in tlv::items(bytes) {
            match tag {
                INTERFACE => {
                    let interface = item.split_first_chunk().and_then(|(mac, name)| Some((text(name)?, *mac)));
                    facts.interfaces.extend(interface);
                }
                DRAINING => facts.draining = item.first().is_some_and(|byte| *byte != 0),
                BGP_PEER => {
                    let families = |bits| BgpFamilies { ipv4: bits & 1 != 0, ipv6: bits & 2 != 0 };
                    let peer = item.split_first().and_then(|(bits, name)| Some((text(name)?, families(*bits))));
                    facts.established.extend(peer);
                }
                MESH if item.first() == Some(&1) => facts.mesh = MeshState::Down,
                MESH if item.first() == Some(&2) => facts.mesh = MeshState::Off,
                RING => facts.ring = Some(RingFacts::decode(item)),
                SUBNETS => facts.subnets = decode_subnets(item),
                IMPAIRMENTS | MORE_IMPAIRMENTS => {
                    facts.impairments.get_or_insert_default().extend(tlv::items(item).filter_map(decode_impairment));
                }
                PASSES => facts.passes = Some(tlv::items(item).filter_map(decode_check).collect()),
                POD_ROUTES => facts.pod_routes = decode_subnets(item).unwrap_or_default(),
                UNREACHABLE_PODS => facts.unreachable_pods = decode_subnets(item).unwrap_or_default(),
                TUNNEL_ADDRESSES => facts.tunnel_addresses = decode_addresses(item),
                AWAITS_FELIX => facts.awaits_felix = true,
                BOOT_ID => facts.boot_id = item.first_chunk().copied().map(u32::from_be_bytes),
                SICK_NODES => facts.sick_nodes = decode_subnets(item).unwrap_or_default(),
                FLAPPING => facts.flapping = true,
                KEEPS_ADVERTISEMENT => facts.keeps_advertisement = true,
                ADDRESSES => facts.addresses = decode_addresses(item),
                IN_USE => facts.in_use = decode_addresses(item),
                CONTROL_PLANE => facts.control_plane = decode_addresses(item),
                VERSION => facts.version = String::from_utf8_lossy(item).into_owned(),
                _ => {}
            }
        }
        facts.bounded()
    }
}

fn encode_subnets(subnets: &BTreeSet<IpNet>) -> Vec<u8> {
    subnets.iter().flat_map(encode_prefix).collect()
}

/// `None`: the item is invalid. A part of the subnets would be a wrong fact.
fn decode_subnets(mut item: &[u8]) -> Option<BTreeSet<IpNet>> {
    let mut subnets = BTreeSet::new();
    while !item.is_empty() {
        let (subnet, rest) = decode_prefix(item)?;
        subnets.insert(subnet);
        item = rest;
    }
    Some(subnets)
}

fn decode_addresses(item: &[u8]) -> BTreeSet<IpAddr> {
    decode_subnets(item).iter().flatten().map(IpNet::addr).collect()
}

fn encode_impairments(impairments: &[Impairment]) -> Vec<u8> {
    let mut out = Vec::new();
    for impairment in impairments {
        let value = [vec![u8::from(impairment.is_confirmed)], encode_scope(impairment.scope)].concat();
        tlv::write(&mut out, impairment.cause.0, &value);
    }
    out
}

fn decode_impairment((cause, value): (u8, &[u8])) -> Option<Impairment> {
    let (flags, scope) = value.split_first()?;
    let (cause, scope) = decode_check((cause, scope))?;
    Some(Impairment { cause, scope, is_confirmed: flags & 1 != 0 })
}

fn encode_scope(scope: Scope) -> Vec<u8> {
    match scope {
        Scope::All => vec![0],
        Scope::Tcp(address, port) => [&[1], &port.to_be_bytes()[..], &encode_prefix(&address.into())].concat(),
        Scope::Udp(address, port) => [&[2], &port.to_be_bytes()[..], &encode_prefix(&address.into())].concat(),
        Scope::Prefix(prefix) => encode_prefix(&prefix),
    }
}

/// `None`: the item is invalid, or has a kind of scope that this version does not know.
fn decode_check((cause, scope): (u8, &[u8])) -> Option<Check> {
    let scope = match scope {
        [0, ..] => Scope::All,
        [1, high, low, host @ ..] => Scope::Tcp(decode_prefix(host)?.0.addr(), u16::from_be_bytes([*high, *low])),
        [2, high, low, host @ ..] => Scope::Udp(decode_prefix(host)?.0.addr(), u16::from_be_bytes([*high, *low])),
        _ => Scope::Prefix(decode_prefix(scope)?.0),
    };
    Some((ImpairmentCause(cause), scope))
}

fn encode_prefix(prefix: &IpNet) -> Vec<u8> {
    let (version, octets) = match prefix.network() {
        IpAddr::V4(address) => (4, address.octets().to_vec()),
        IpAddr::V6(address) => (6, address.octets().to_vec()),
    };
    let mut out = vec![version, prefix.prefix_len()];
    out.extend(octets.iter().take(prefix.prefix_len().div_ceil(8).into()));
    out
}

/// The prefix at the start of `bytes`, and the bytes that follow.
fn decode_prefix(bytes: &[u8]) -> Option<(IpNet, &[u8])> {
    let (&[version, len], rest) = bytes.split_first_chunk()?;
    let (prefix, rest) = rest.split_at_checked(len.div_ceil(8).into())?;
    let mut octets = [0; 16];
    octets.get_mut(..prefix.len())?.copy_from_slice(prefix);

    let address = match version {
        4 => IpAddr::from(*octets.first_chunk::<4>()?),
        6 => IpAddr::from(octets),
        _ => return None,
    };
    Some((IpNet::new(address, len).ok()?.trunc(), rest))
}

/// The first `max` entries whose names have 1 to `max_len` bytes.
fn first_by_name<T>(entries: BTreeMap<String, T>, max: usize, max_len: usize) -> BTreeMap<String, T> {
    entries.into_iter().filter(|(name, _)| (1..=max_len).contains(&name.len())).take(max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts_table::MAX_LEN;
    use crate::testing::cases;
    use proptest::prelude::*;

    fn facts() -> Facts {
        Facts {
            interfaces: [("eth0".to_owned(), [2, 0, 0, 0, 0, 1]), ("bond0.100".to_owned(), [2, 0, 0, 0, 0, 2])].into(),
            draining: true,
            established: [
                ("tor-1".to_owned(), BgpFamilies { ipv4: false, ipv6: true }),
                ("tor-2".to_owned(), BgpFamilies::default()),
            ]
            .into(),
            mesh: MeshState::Off,
            ring: Some(RingFacts::default()),
            subnets: Some(BTreeSet::new()),
            impairments: Some(BTreeSet::new()),
            passes: Some([(ImpairmentCause::FILTERED, Scope::Udp([10, 0, 0, 4].into(), 53))].into()),
            pod_routes: ["10.244.1.0/24".parse().unwrap()].into(),
            tunnel_addresses: [[10, 244, 0, 0].into()].into(),
            unreachable_pods: ["10.244.2.0/26".parse().unwrap()].into(),
            sick_nodes: ["10.0.0.2/32".parse().unwrap()].into(),
            awaits_felix: true,
            boot_id: Some(7),
            flapping: true,
            keeps_advertisement: true,
            addresses: [[10, 0, 0, 1].into(), [1_u8; 16].into()].into(),
            in_use: [[10, 0, 0, 2].into()].into(),
            control_plane: [[10, 0, 0, 3].into()].into(),
            version: "0.1.0".to_owned(),
        }
    }

    /// An impairment; for a port or all addresses if the length is too large for a prefix.
    fn impairment((cause, address, len, is_confirmed): (u8, IpAddr, u8, bool)) -> Impairment {
        let other = [Scope::All, Scope::Tcp(address, len.into()), Scope::Udp(address, 443)][usize::from(len % 3)];
        let scope = IpNet::new(address, len).map_or(other, |prefix| Scope::Prefix(prefix.trunc()));
        Impairment { cause: ImpairmentCause(cause), scope, is_confirmed }
    }

    #[test]
    fn an_impairment_of_a_later_version_counts_unless_its_scope_is_unknown() {
        let unknown_scope = [2, 0, 3, 1, 9, 0];
        let unknown_cause_flags_and_end = [200, 0, 5, 0xff, 4, 8, 10, 77];
        let bytes = [[8, 0, 14].as_slice(), &unknown_scope, &unknown_cause_flags_and_end].concat();
        assert_eq!(Facts::decode(&bytes).impairments, Some([impairment((200, [10, 0, 0, 0].into(), 8, true))].into()));
    }

    #[test]
    fn facts_are_read_as_they_were_written() {
        assert_eq!(Facts::decode(&facts().encode()), facts());
        assert_eq!(Facts::decode(&[]), Facts::default());
    }

    #[test]
    fn items_of_later_versions_are_skipped() {
        let mut bytes = Vec::new();
        tlv::write(&mut bytes, 77, b"a later field");
        bytes.extend(facts().encode());
        tlv::write(&mut bytes, 78, b"");
        assert_eq!(Facts::decode(&bytes), facts());
    }

    #[test]
    fn the_largest_facts_fit_their_fragments() {
        let ipv6 = [1_u8; 16].into();
        let name = |number: usize| format!("{number:0width$}", width = Facts::MAX_NAME_LEN);
        let facts = Facts {
            interfaces: (0..100).map(|number| (name(number), [2; 6])).collect(),
            draining: true,
            established: (0..100)
                .map(|number| {
                    (format!("{number:0width$}", width = Facts::MAX_PEER_LEN), BgpFamilies { ipv4: true, ipv6: true })
                })
                .collect(),
            mesh: MeshState::Down,
            ring: Some(RingFacts {
                reaches_all: true,
                addresses: vec![ipv6; 100],
                mac: Some([2; 6]),
                tunnel_port: Some(1),
                ranges: vec![(ipv6, ipv6); 100],
                udp_flows: crate::UdpFlows::Uncounted,
            }),
            subnets: Some((0..16_u8).map(|number| IpNet::new_assert([number; 16].into(), 127).trunc()).collect()),
            impairments: Some((0..100).map(|cause| impairment((cause, ipv6, 128, true))).collect()),
            passes: Some((0..100).map(|cause| impairment((cause, ipv6, 128, true)).check()).collect()),
            pod_routes: (0..100_u8).map(|number| IpAddr::from([number; 16]).into()).collect(),
            unreachable_pods: (0..100_u8).map(|number| IpAddr::from([number; 16]).into()).collect(),
            sick_nodes: (0..100_u8).map(|number| IpAddr::from([number; 16]).into()).collect(),
            tunnel_addresses: (0..100_u8).map(|number| [number; 16].into()).collect(),
            awaits_felix: true,
            boot_id: Some(7),
            flapping: true,
            keeps_advertisement: true,
            control_plane: [ipv6].into(),
            addresses: (0..100_u8).map(|number| [number; 16].into()).collect(),
            in_use: (0..100_u8).map(|number| [number; 16].into()).collect(),
            version: "v".repeat(100),
        };
        let bounded = facts.bounded();
        assert_eq!(bounded.interfaces.len(), Facts::MAX_INTERFACES);
        assert_eq!(bounded.established.len(), Facts::MAX_PEERS);
        assert_eq!(bounded.version.len(), Facts::MAX_VERSION_LEN);
        assert!(bounded.encode().len() <= MAX_LEN - 20, "later versions need room too");
        assert_eq!(Facts::decode(&bounded.encode()), bounded);
    }

    #[test]
    fn names_that_are_too_long_or_empty_are_left_out() {
        let facts = Facts {
            interfaces: [(String::new(), [1; 6]), ("sixteen-letters!".to_owned(), [2; 6]), ("lan".to_owned(), [3; 6])]
                .into(),
            established: [String::new(), "p".repeat(64), "tor".to_owned()]
                .map(|name| (name, BgpFamilies::default()))
                .into(),
            ..Facts::default()
        };
        let bounded = facts.bounded();
        assert_eq!(bounded.interfaces, [("lan".to_owned(), [3; 6])].into());
        assert_eq!(bounded.established, [("tor".to_owned(), BgpFamilies::default())].into());
    }

    proptest! {
        #![proptest_config(cases())]

        #[test]
        fn subnets_are_read_whole_or_not_at_all(all in prop::collection::vec((any::<IpAddr>(), 0..=128_u8), 0..40)) {
            let subnets: BTreeSet<IpNet> =
                all.into_iter().filter_map(|(address, len)| Some(IpNet::new(address, len).ok()?.trunc())).collect();
            let facts = Facts { subnets: Some(subnets.clone()), ..Facts::default() };
            prop_assert_eq!(Facts::decode(&facts.encode()).subnets, facts.subnets.filter(|_| subnets.len() <= 16));

            if let Some((_, truncated)) = encode_subnets(&subnets).split_last() {
                prop_assert_eq!(decode_subnets(truncated), None);
            }
        }

        #[test]
        fn fuzz_any_subnets_are_written_as_they_were_read(item in prop::collection::vec(prop_oneof![Just(4), Just(6), any::<u8>()], 0..24)) {
            if let Some(subnets) = decode_subnets(&item) {
                prop_assert_eq!(decode_subnets(&encode_subnets(&subnets)), Some(subnets));
            }
        }

        #[test]
        fn impairments_are_read_as_they_were_written(all in prop::collection::vec(any::<(u8, IpAddr, u8, bool)>(), 0..24)) {
            let facts = Facts { impairments: Some(all.into_iter().map(impairment).collect()), ..facts() };
            prop_assert_eq!(Facts::decode(&facts.encode()), facts.bounded());
        }

        #[test]
        fn fuzz_any_impairment_is_written_as_it_was_read(cause: u8, value in prop::collection::vec(prop_oneof![0..7_u8, any::<u8>()], 0..24)) {
            let facts = Facts { impairments: Some(decode_impairment((cause, &value)).into_iter().collect()), ..facts() };
            prop_assert_eq!(Facts::decode(&facts.encode()), facts);
        }

        #[test]
        fn arbitrary_bytes_give_facts_within_bounds(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let facts = Facts::decode(&bytes);
            prop_assert_eq!(facts.clone().bounded(), facts);
        }
    }
}
