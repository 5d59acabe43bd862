//! [`Rules`] as a table of nftables. `tests/netns/ring.nft` shows one.
//!
//! A packet that is under way during a transaction may find a chain empty, or miss an element of a map (Linux's `nft_do_chain` reads
//! the generation once, and each lookup reads it again). Such a packet is dropped, since kube-proxy would reset its connection.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::net::IpAddr;
use std::time::Duration;

use super::{DNS_PORT, DatagramRing, Duplication, LEASE, MAX_MEMBERS, NextHop, RATE_LIMIT, Ring, Rules, TunnelDevice};
use crate::numbers::{BEFORE_CONNTRACK, RINGS, RINGS_AT_START};
use crate::probe::{self, Answer};
use crate::repeat::is_repeated;
use crate::statement::Field::{
    ConntrackState, ConntrackStatus, Destination, DestinationPort, FragmentOffset, InputInterface, InputType, Protocol,
    Source, SourceMac, SourcePort, Ttl,
};
use crate::statement::Operator::{Above, AtLeast, AtMost, Equal, NotEqual};
use crate::statement::Statement::{self, Compare, CompareBits, In, NotIn, VerdictMap};
use crate::statement::{
    ACCEPT, CONFIRMED, DROP, Field, ICMP_TYPE, TCP, UDP, Verdict, goto, has_bit, interface, is, is_no_syn, jump, octets,
};
use crate::table::{Family, Hook, Set, SetKind, Table};

/// The chain that counts the packets that are passed on or returned.
pub const PASSED_CHAIN: &str = "passed";
/// The chain that counts the packets above [`RATE_LIMIT`].
pub const DROPPED_CHAIN: &str = "over-limit";

/// TTL of a packet that enters its ring. Each crossing lowers it by one, down to 160. Clients start at 64, 128 or 255, so their packets
/// do not arrive with these values.
const FIRST_TTL: u8 = 190;
/// Mask and value of the odd TTLs from 161 to 191, with which a packet arrives at a member.
const AT_MEMBER: (u8, u8) = (0xe1, 0xa1);
/// A TTL above this and below [`FIRST_TTL`] is never raised, so a packet that a wrong route brings back cannot circle.
const CLIENT_TTL: u8 = 128;
/// TTL of a packet that has been round: enough for the way to a pod.
const FINAL_TTL: u8 = 8;
const DONT_FRAGMENT: u16 = 0x4000;
/// TTL with which a packet arrives at a member that cannot return it. That member delays the reset in place of the first node.
const AT_LAST_MEMBER: u8 = FINAL_TTL + 1;

/// Time in which the reset of a connection is delayed only once: longer than TCP's longest retransmission timeout of 120 s.
const DELAYED_ONCE_IN: Duration = Duration::from_secs(150);

/// Time for which the segment of a probe is noted.
const SEGMENT_NOTED: Duration = Duration::from_secs(1);

/// `NF_CT_STATE_UNTRACKED_BIT` and `ARPHRD_ETHER`.
const UNTRACKED: u32 = 1 << 6;
const ETHERNET: u16 = 1;

const CLIENT: &[Field] = &[Source, SourcePort];
const SERVICE_PORT: &[Field] = &[Destination, DestinationPort];

/// The table of one family, while it is made.
struct Builder<'a> {
    rules: &'a Rules,
    family: Family,
    duplication: Duplication,
    tunnel: Option<&'a TunnelDevice>,
    table: Table,
}

// === impl Rules ===

impl Rules {
    /// The tables of the families in which this node has an address.
    pub fn tables(&self, duplication: Duplication, tunnel: Option<&TunnelDevice>) -> BTreeMap<Family, Table> {
        let mut tables = BTreeMap::new();
        for family in Family::ALL {
            let mut builder = Builder { rules: self, family, duplication, tunnel, table: Table::default() };
            if let Some(local) = self.local_addresses.iter().find(|address| Family::of(**address) == family) {
                builder.stray_packets();
                builder.rings();
                builder.datagram_rings();
                builder.senders();
                builder.reset_delay();
                builder.probe_segments();
                builder.probe_answers(*local);
            }
            builder.tunnel_filter();

            if !builder.table.chains.is_empty() {
                tables.insert(family, builder.table);
            }
        }
        tables
    }
}

// === impl Builder ===

impl Builder<'_> {
    fn stray_packets(&mut self) {
        self.base_chain("prerouting", RINGS);
        // A packet may pass the new base chain just before a table is replaced, and the old one just after. Both are empty then.
        if self.rules.is_starting {
            self.base_chain("prerouting-again", RINGS_AT_START);
        }

        self.rule("stray", [Compare(Ttl, AtMost, vec![FINAL_TTL]), ACCEPT]);
        // The original of a repeated packet has been round.
        self.rule("stray", [is_repeated(), ACCEPT]);
        // Also after the lease: other nodes need a moment to notice its end.
        self.rule("stray", [is_at_member(), goto("to-sender")]);
        self.rule("stray", [NotIn(&[InputInterface], "uplinks"), goto("other-link")]);
        self.rule("stray", [is(Ttl, [AT_LAST_MEMBER]), jump("unknown")]);
        self.rule("stray", [is(Ttl, [AT_LAST_MEMBER]), DROP]);
        self.rule("stray", [Compare(Ttl, AtMost, vec![CLIENT_TTL]), set_ttl(FIRST_TTL)]);
        self.rule("stray", [Compare(Ttl, Above, vec![FIRST_TTL]), set_ttl(FIRST_TTL)]);
        self.rule("stray", [is(Protocol, [UDP]), VerdictMap(Destination, "datagram-rings")]);
        self.rule("stray", [Compare(Protocol, NotEqual, vec![UDP]), VerdictMap(Destination, "rings")]);
        self.rule("stray", [DROP]);

        self.rule(PASSED_CHAIN, [Statement::RateOver(RATE_LIMIT), goto(DROPPED_CHAIN)]);
        self.rule(DROPPED_CHAIN, [Statement::Counter, DROP]);
        self.rule(PASSED_CHAIN, [Statement::Counter]);

        let uplinks = self.rules.uplinks.iter().chain(self.tunnel.map(|tunnel| &tunnel.name));
        let uplinks = uplinks.map(|name| interface(name));
        let uplinks = Set::new(&[InputInterface], SetKind::Lease(LEASE), uplinks);
        self.table.sets.insert("uplinks", uplinks);
        self.address_set("addresses", self.rules.rings.keys());
    }

    /// Adds a base chain that finds the stray packets.
    fn base_chain(&mut self, name: &str, priority: i32) {
        self.table.hook(name, Hook::Prerouting, priority);
        self.rule(name, [has_bit(ConntrackStatus, CONFIRMED), ACCEPT]);
        self.rule(name, [NotIn(&[Destination], "addresses"), ACCEPT]);
        self.rule(name, [has_bit(ConntrackState, UNTRACKED), ACCEPT]);
        self.rule(name, [is(Protocol, [TCP]), is_no_syn(), goto("stray")]);
        self.rule(name, [is(Protocol, [UDP]), In(SERVICE_PORT, "udp-ports"), goto("stray")]);
        // A member returns a datagram whatever its own ring is. Without a speaker, that is the empty ring of the former owner.
        self.rule(name, [&[is(Protocol, [UDP]), is_at_member()][..], &is_from_node(), &[goto("stray")]].concat());

        // Destination unreachable, packet too big and time exceeded.
        for kind in self.family.select::<&[u8]>(&[3, 11], &[1, 2, 3]) {
            self.rule(name, [self.family.is_icmp(), is(ICMP_TYPE, [*kind]), goto("stray")]);
        }
    }

    fn rings(&mut self) {
        let mut rings = Set::new(&[Destination], SetKind::VerdictMap, []);
        for (address, ring) in &self.rules.rings {
            if self.has_family(*address) {
                rings.elements.insert(octets(*address), Some(self.ring(ring)));
            }
        }
        self.table.sets.insert("rings", rings);
    }

    /// Adds the chain of a ring, which all addresses with the same members share.
    fn ring(&mut self, ring: &Ring) -> Verdict {
        if ring.next_hops().next().is_none() {
            return Verdict::Jump("unknown".to_owned());
        }

        let name = ring_name(ring);
        if self.table.chains.contains_key(&name) {
            return Verdict::Jump(name);
        }

        for (member, ttl) in ring.members.iter().zip(ttls()) {
            let pass = Statement::Verdict(self.next_hop(*member));
            self.rule(&name, [is(Ttl, [ttl]), pass]);
        }
        if let Some(last) = ring.last {
            let pass = Statement::Verdict(self.next_hop(last));
            self.rule(&name, [set_ttl(AT_LAST_MEMBER + 1), pass]);
        } else {
            self.rule(&name, [goto("unknown")]);
        }
        Verdict::Jump(name)
    }

    fn datagram_rings(&mut self) {
        let mut rings = Set::new(&[Destination], SetKind::VerdictMap, []);
        let mut ports = Set::new(SERVICE_PORT, SetKind::Plain, []);
        for (address, ring) in &self.rules.datagram_rings {
            if self.has_family(*address) && !ring.is_empty() {
                rings.elements.insert(octets(*address), Some(self.datagram_ring(ring)));
                for port in &ring.ports {
                    ports.elements.insert([&octets(*address)[..], &port.to_be_bytes(), &[0, 0]].concat(), None);
                }
            }
        }
        self.table.sets.insert("datagram-rings", rings);
        self.table.sets.insert("udp-ports", ports);

        if self.family == Family::Ipv4 && self.rules.datagram_rings.keys().any(IpAddr::is_ipv4) {
            self.table.hook("arrival", Hook::Prerouting, BEFORE_CONNTRACK);
            self.rule("arrival", permit_fragments());
        }
    }

    /// Adds the chain of a ring of datagrams, which all addresses with the same places share.
    fn datagram_ring(&mut self, ring: &DatagramRing) -> Verdict {
        let name = format!("datagram-{}", ring_name((&ring.places, ring.awaits_member)));
        if self.table.chains.contains_key(&name) {
            return Verdict::Jump(name);
        }

        for (place, ttl) in ring.places.iter().zip(ttls()) {
            if let Some(member) = place {
                let pass = Statement::Verdict(self.next_hop(*member));
                self.rule(&name, [Compare(Ttl, AtLeast, vec![ttl]), set_ttl(ttl), pass]);
            }
        }
        if ring.awaits_member {
            self.rule(
                &name,
                [is(Protocol, [UDP]), Compare(DestinationPort, NotEqual, DNS_PORT.to_be_bytes().into()), DROP],
            );
        }
        self.rule(&name, [set_ttl(FINAL_TTL), ACCEPT]);
        Verdict::Jump(name)
    }

    /// Adds the chain that sends packets to another node.
    fn next_hop(&mut self, NextHop { address, in_tunnel }: NextHop) -> Verdict {
        let name = format!("{}-{address}", if in_tunnel { "tunnel" } else { "link" }).replace(':', "_");
        if self.table.chains.contains_key(&name) {
            return Verdict::Jump(name);
        }

        let device = self.tunnel.filter(|_| in_tunnel);
        let duplicate = self.duplication.to(address, device.map(|device| (device.name.as_str(), device.index)));
        // Probes are neither counted nor limited, or a flood would take members out of the rings.
        let is_no_probe = Compare(Ttl, Above, vec![probe::SEGMENT_TTL]);
        self.rule(&name, [is_no_probe, jump(PASSED_CHAIN)]);
        // The copy is untracked, and the drop frees the unconfirmed entry of the original.
        self.rule(&name, [duplicate, DROP]);
        Verdict::Jump(name)
    }

    fn senders(&mut self) {
        let mut senders = Set::new(&[SourceMac], SetKind::VerdictMap, []);
        for (mac, next_hop) in &self.rules.senders {
            if self.has_family(next_hop.address) {
                senders.elements.insert(mac.into(), Some(self.next_hop(*next_hop)));
            }
        }
        // Before Linux 6.5 a rule cannot ask whether a map has a key.
        self.table.sets.insert("nodes", Set::new(&[SourceMac], SetKind::Plain, senders.elements.keys().cloned()));
        self.table.sets.insert("senders", senders);

        self.rule("to-sender", [is_ethernet(), VerdictMap(SourceMac, "senders")]);
        self.rule("to-sender", [DROP]);
    }

    fn reset_delay(&mut self) {
        // Only a member's word counts. A node that has lost its route to the link passes packets to its router, which sends them back.
        if self.rules.is_settled {
            let reset = [set_ttl(FINAL_TTL), ACCEPT];
            self.rule("unknown", [&[is(Ttl, [FIRST_TTL])][..], &reset].concat());
            self.rule("unknown", [&[is_passed_on()][..], &is_from_node(), &reset].concat());
        }

        self.rule("unknown", [set_ttl(FINAL_TTL), jump("delay")]);
        self.rule("unknown", [DROP]);

        // The link may be an uplink that has just got another name. The set only ends the delay with the lease.
        self.rule("other-link", [NotIn(&[InputType], "link-types"), ACCEPT]);
        self.rule("other-link", [jump("delay")]);
        self.rule("other-link", [DROP]);
        let link_types = Set::new(&[InputType], SetKind::Lease(LEASE), [ETHERNET.to_ne_bytes().into()]);
        self.table.sets.insert("link-types", link_types);

        // Two sets take turns, because a flush misses what the old rule adds before the transaction ends (Linux's `nft_set_flush`).
        let seen = if self.rules.delay_generation.is_multiple_of(2) { "seen-even" } else { "seen-odd" };
        let remember = Statement::Update(CLIENT, seen, DELAYED_ONCE_IN);
        // An element keeps its first timeout, and Linux refuses to load a saved one that expires later than that.
        let create = Statement::Update(CLIENT, "delayed", DELAYED_ONCE_IN);
        let delay = Statement::Update(CLIENT, "delayed", self.rules.reset_delay);
        self.rule("delay", [is(Protocol, [TCP]), NotIn(CLIENT, seen), remember, create, delay]);
        self.rule("delay", [is(Protocol, [TCP]), In(CLIENT, "delayed"), DROP]);
        self.rule("delay", [ACCEPT]);

        // The connections that do not fit are reset at once.
        let clients = Set::new(CLIENT, SetKind::Dynamic, []);
        for name in ["seen-even", "seen-odd"] {
            self.table.sets.insert(name, Set { generation: self.rules.delay_generation, ..clients.clone() });
        }
        // Never flushed: a packet may be between the two rules.
        self.table.sets.insert("delayed", clients);
    }

    /// Returns the segments of other nodes' probes, and notes those that have arrived or returned.
    fn probe_segments(&mut self) {
        let [source, destination] = probe::foreign_addresses(self.family).map(octets);
        let is_segment = [
            is(Destination, destination.clone()),
            is(Protocol, [TCP]),
            is(DestinationPort, self.rules.instance.to_be_bytes()),
        ];
        self.table.hook("output", Hook::Output, BEFORE_CONNTRACK);
        self.rule("output", [&is_segment[..], &[Statement::Notrack]].concat());
        self.table.hook("arrival", Hook::Prerouting, BEFORE_CONNTRACK);
        self.rule("arrival", [&is_segment[..], &[In(&[InputInterface], "uplinks"), goto("segment")]].concat());

        // Both at once: nft 1.0.9 and later refuse to load a rule that puts raw octets into `ip saddr` or into a set of addresses.
        self.rule("segment", [Statement::SetFrom(Field::Addresses, probe::ends(self.family))]);
        let note_sender = Statement::Update(&[Source], "arrived", SEGMENT_NOTED);
        let restore = [Statement::Set(Source, source), Statement::Set(Destination, destination)];
        self.rule(
            "segment",
            [&[is(Ttl, [probe::SEGMENT_TTL]), note_sender][..], &restore, &[goto("to-sender")]].concat(),
        );
        let note_receiver = Statement::Update(&[Destination], "returned", SEGMENT_NOTED);
        self.rule("segment", [is(Ttl, [probe::SEGMENT_TTL - 1]), note_receiver]);
        self.rule("segment", [DROP]);

        for name in ["arrived", "returned"] {
            self.table.sets.insert(name, Set::new(&[Source], SetKind::Dynamic, []));
        }
    }

    /// Writes the fate of a probe's segment into its echo request and reply.
    fn probe_answers(&mut self, local: IpAddr) {
        let has_signature = is(probe::SIGNATURE, probe::signature(self.rules.instance));
        let [is_request, is_reply] = [probe::echo_request(self.family), probe::echo_reply(self.family)].map(|kind| {
            [is(Destination, octets(local)), self.family.is_icmp(), is(ICMP_TYPE, [kind]), has_signature.clone()]
        });
        let is_from_link = [is(Ttl, [probe::TTL]), In(&[InputInterface], "uplinks")];
        self.rule("arrival", [&is_request[..], &is_from_link, &[goto("probe-request")]].concat());
        // Before the tunnel's filter: Linux sends a reply of ICMPv6 through the interface of the request.
        self.rule("arrival", [&is_reply[..], &[goto("probe-reply")]].concat());

        let answer = |answer: Answer| Statement::Set(probe::SEQUENCE, vec![0, answer as u8]);
        self.rule("probe-request", [self.family.is_icmp(), answer(Answer::OneWay)]);
        self.rule(
            "probe-request",
            [is_ethernet(), In(&[SourceMac], "nodes"), self.family.is_icmp(), answer(Answer::TwoWay)],
        );
        self.rule("probe-request", [NotIn(&[Source], "arrived"), self.family.is_icmp(), answer(Answer::Lost)]);

        let is_two_way = is(probe::SEQUENCE, [0, Answer::TwoWay as u8]);
        self.rule(
            "probe-reply",
            [NotIn(&[Source], "returned"), self.family.is_icmp(), is_two_way, answer(Answer::Lost)],
        );
    }

    /// Lets only other nodes use the tunnel, and only for Services. It carries both families, whichever the node has.
    fn tunnel_filter(&mut self) {
        let Some(tunnel) = self.tunnel else { return };
        if !self.table.sets.contains_key("addresses") {
            self.address_set("addresses", []);
        }
        self.table.hook("arrival", Hook::Prerouting, BEFORE_CONNTRACK);
        let is_from_tunnel = is(InputInterface, interface(&tunnel.name));
        self.rule("arrival", [is_from_tunnel, NotIn(&[Destination], "addresses"), DROP]);

        self.address_set("remotes", &tunnel.remotes);
        self.table.hook("input", Hook::Input, RINGS);
        let is_for_tunnel = is(DestinationPort, tunnel.port.to_be_bytes());
        self.rule("input", [is(Protocol, [UDP]), is_for_tunnel, NotIn(&[Source], "remotes"), DROP]);
    }

    fn address_set<'a>(&mut self, name: &'static str, addresses: impl IntoIterator<Item = &'a IpAddr>) {
        let keys = addresses.into_iter().copied().filter(|address| self.has_family(*address)).map(octets);
        self.table.sets.insert(name, Set::new(&[Destination], SetKind::Plain, keys));
    }

    fn rule(&mut self, chain: &str, statements: impl Into<Vec<Statement>>) {
        self.table.rule(chain, statements);
    }

    fn has_family(&self, address: IpAddr) -> bool {
        Family::of(address) == self.family
    }
}

/// Matches a packet that another node has passed on or returned.
pub(crate) fn is_passed_on() -> Statement {
    CompareBits(Ttl, vec![AT_MEMBER.0 & !1], Equal, vec![AT_MEMBER.1 & !1])
}

/// The rule that clears "don't fragment" in passed datagrams, in a table with the set `addresses`.
pub(super) fn permit_fragments() -> [Statement; 5] {
    [
        is_passed_on(),
        is(Protocol, [UDP]),
        In(&[Destination], "addresses"),
        is(FragmentOffset, DONT_FRAGMENT.to_be_bytes()),
        Statement::Set(FragmentOffset, vec![0; 2]),
    ]
}

/// Matches a packet that another node has passed on.
fn is_at_member() -> Statement {
    CompareBits(Ttl, vec![AT_MEMBER.0], Equal, vec![AT_MEMBER.1])
}

fn is_from_node() -> [Statement; 2] {
    [is_ethernet(), In(&[SourceMac], "nodes")]
}

/// The TTL with which a packet leaves for each place of a ring.
fn ttls() -> impl Iterator<Item = u8> {
    (0..=FIRST_TTL).rev().step_by(2).take(MAX_MEMBERS - 1)
}

fn ring_name(ring: impl Hash) -> String {
    format!("ring-{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(ring))
}

fn is_ethernet() -> Statement {
    is(InputType, ETHERNET.to_ne_bytes())
}

fn set_ttl(ttl: u8) -> Statement {
    Statement::Set(Ttl, vec![ttl])
}
