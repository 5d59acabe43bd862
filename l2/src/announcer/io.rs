//! Inputs, outputs and status of an [`Announcer`](super::Announcer).

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use pnet_base::MacAddr;

use crate::filter::BpfInstruction;
use crate::interface::{Gateway, Interface, InterfaceNames, Interfaces};
use crate::link_check::CheckedLink;
use crate::wire::Family;

/// Settings that stay the same while an announcer runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// Mean time between two refreshes of an announcement after its burst, each ±10 %; zero = none. Default 60 s, well
    /// below the 300 s after which a switch ages out a MAC address (IEEE 802.1Q §8.8.3). With more than 1,500 addresses
    /// on an interface the limit of 50 frames a second stretches it.
    pub refresh: Duration,
    /// Seed of the jitter; any number that differs from node to node. Default 0.
    pub seed: u64,
    /// Whether a [fresh](Announcement::fresh) address is announced although another host uses it. The conflict is reported
    /// all the same. Default false.
    pub announce_in_use: bool,
    /// Longest stall of this process after which it certainly still owns its addresses: the time that gossip needs to
    /// declare a silent node down. After a longer one the driver reports [`Input::Stalled`]. Default `None`: stalls are
    /// ignored.
    pub stall_tolerance: Option<Duration>,
    /// Whether the addresses are those of an API server. Every frame then has the [mark](crate::wire::mark), to which other
    /// announcers yield. Default false.
    pub is_control_plane: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            refresh: Duration::from_secs(60),
            seed: 0,
            announce_in_use: false,
            stall_tolerance: None,
            is_control_plane: false,
        }
    }
}

/// An address that this node answers for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    /// The address.
    pub vip: IpAddr,
    /// Interfaces on which the address is announced.
    pub interfaces: Interfaces,
    /// Any number; a change restarts the burst after a moment, and probes an address in use again at once. For instance when a partition
    /// healed and others may have announced the address meanwhile.
    pub reasserted: u32,
    /// Whether no node of this cluster is known to have had the address. It is probed before it is announced, and
    /// announced a millisecond later unless a host other than a peer answers (see [`AddressInUse`]). A change has no
    /// effect on an address that is announced already.
    pub fresh: bool,
    /// Whether the address is not announced yet, but probably will be in a moment. A [fresh](Self::fresh) address is
    /// probed in advance, which saves the millisecond of waiting later.
    pub expected: bool,
    /// Whether the address is announced only until another node does. That node may probe it first, and gets no answer.
    pub handing_over: bool,
}

impl Announcement {
    /// `vip` on every interface, as an address that a node of this cluster had before.
    pub fn everywhere(vip: IpAddr) -> Self {
        Self { vip, interfaces: Interfaces::All, reasserted: 0, fresh: false, expected: false, handing_over: false }
    }
}

/// Hardware addresses of the other announcers of this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Peers {
    /// Hardware addresses of the members. Their claims are reported like any others, but no address is defended against
    /// them: gossip decides which node yields.
    pub members: BTreeSet<MacAddr>,
    /// Hardware addresses of lost nodes, which gossip has declared down. A lost node that still uses an address is
    /// running although gossip does not reach it: it keeps the address. As long as there are such nodes, each address
    /// is probed before it is announced.
    pub lost: BTreeSet<MacAddr>,
    /// The subset of `lost` whose process started before this one. Such a node keeps an address that this node
    /// announces too.
    pub older: BTreeSet<MacAddr>,
}

/// The links to check, and what the announcer may conclude.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Checks {
    /// The links, by index. Each has a witness.
    pub links: BTreeMap<u32, CheckedLink>,
    /// Index of the link to the other nodes.
    pub gossip_link: Option<u32>,
    /// Whether that link has lost its carrier.
    pub lacks_carrier: bool,
    /// Number of other speakers on the node, which share its rate of requests.
    pub other_speakers: u32,
    /// When the node leaves its addresses to lost nodes.
    pub yielding: Yielding,
    /// Whether at least half of the nodes have never been members. They may have another gossip key, and announce any address.
    pub has_unknown_nodes: bool,
}

/// The case in which a node leaves its addresses to nodes that gossip does not reach.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Yielding {
    /// Checks do not change what is announced.
    #[default]
    Never,
    /// Its link to the other nodes is dead.
    IfCutOff,
    /// It cannot serve, and has no member to hand over to.
    Always,
}

/// Input of an announcer. Interfaces, announcements, watched addresses, peers and gateways are full states: repeating one
/// changes nothing, and what it no longer contains is withdrawn.
#[derive(Debug)]
pub enum Input<'a> {
    /// The interfaces on which addresses may be announced. An interface that comes up, or has a new hardware address or
    /// index, gets a new burst for everything announced on it.
    Interfaces(Vec<Interface>),
    /// The addresses to announce; several entries for one address are merged. An address that is no longer listed is
    /// withdrawn silently: from now on requests for it get no answer.
    Announce(Vec<Announcement>),
    /// Addresses whose use by other hosts is reported, announced here or not.
    Watch(Arc<BTreeSet<IpAddr>>),
    /// The other announcers of this cluster.
    Peers(Peers),
    /// The links to check.
    Checks(Checks),
    /// Routers that get a frame of their own in each round of announcements.
    Gateways(Vec<Gateway>),
    /// The process stalled for longer than [`Config::stall_tolerance`]: its addresses may have another owner by now.
    /// Nothing is announced or answered until [`Input::Confirmed`].
    Stalled,
    /// Gossip has confirmed after a stall that this node still owns its addresses: all are announced again.
    Confirmed,
    /// A frame was received.
    Frame {
        /// Index of the interface.
        index: u32,
        /// The frame, from its Ethernet header on.
        bytes: &'a [u8],
    },
    /// A socket changed its state.
    Socket {
        /// Index of the interface.
        index: u32,
        /// Family of the socket.
        family: Family,
        /// The event.
        event: SocketEvent,
    },
    /// The kernel accepted a frame of [`Output::Send`].
    Sent(&'a Transmit),
    /// A frame of [`Output::Send`] was refused by the kernel, or was outdated before it could be sent.
    Dropped(&'a Transmit),
}

/// Event of a packet socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SocketEvent {
    /// The socket is bound and its filter attached: frames can be sent and received.
    Open,
    /// The socket failed. Nothing is announced there until it is open again, then everything is announced again.
    Closed,
    /// The kernel does not have enough memory for the filter; the previous one, if any, is still in place. A smaller
    /// one follows unless it was the smallest.
    FilterRefused,
}

/// Request of an announcer to its driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a frame, and report with [`Input::Sent`] or [`Input::Dropped`].
    Send(Transmit),
    /// Attach this filter to a socket, after opening the socket if there is none, and report with [`Input::Socket`].
    Filter {
        /// Index of the interface.
        index: u32,
        /// Family of the socket.
        family: Family,
        /// The program.
        program: Vec<BpfInstruction>,
    },
    /// Be a member of exactly these groups, for the network card and for switches that forward groups only to members
    /// (RFC 4541 §3); no report.
    Groups {
        /// Index of the interface.
        index: u32,
        /// Solicited-node groups.
        groups: BTreeSet<Ipv6Addr>,
    },
    /// Close a socket and leave its groups; no report.
    Close {
        /// Index of the interface.
        index: u32,
        /// Family of the socket.
        family: Family,
    },
    /// Another host uses an address that is announced or watched.
    Claim(AddressClaim),
}

/// A frame to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transmit {
    /// Index of the interface.
    pub index: u32,
    /// Address that the frame is about.
    pub vip: IpAddr,
    /// Reason for the frame.
    pub purpose: Purpose,
    /// The frame, from its Ethernet header on.
    pub frame: Vec<u8>,
}

/// Reason for a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Answer to a request, a solicitation or a probe.
    Answer,
    /// First frame of a round: an ARP Announcement or an unsolicited advertisement.
    Announce,
    /// Gratuitous reply of a round, for IPv4.
    GratuitousReply,
    /// Request or advertisement of a round to a gateway.
    Gateway,
    /// ARP Announcement or unsolicited advertisement against the claim of another host (RFC 5227 §2.4).
    Defence,
    /// Probe whether another host uses the address.
    Probe,
    /// Answer or announcement that a macvlan repeats for another one.
    Sibling,
    /// Request to a witness of the link.
    Check,
}

/// A conflict that probing found: another host uses an address that was to be announced for the first time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("address {vip} is in use by {mac} on interface {interface}")]
pub struct AddressInUse {
    /// The address.
    pub vip: IpAddr,
    /// Hardware address of the host that answered last.
    pub mac: MacAddr,
    /// Name of the interface on which it answered.
    pub interface: String,
}

/// An ARP packet or Neighbor Advertisement in which another host uses an announced or watched address as its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressClaim {
    /// The address.
    pub vip: IpAddr,
    /// Hardware address of the other host.
    pub mac: MacAddr,
    /// Name of the interface on which the packet arrived.
    pub interface: String,
    /// Whether this node announces the address on that interface too: a conflict, unless one of the two is about to
    /// yield.
    pub announced: bool,
    /// Whether a defence follows in a moment, unless the address is given up before.
    pub defended: bool,
}

/// Counters of one address since it was announced.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Requests and solicitations for the address, probes included.
    pub requests_received: u64,
    /// Answers sent.
    pub responses_sent: u64,
    /// Gratuitous frames sent: two per round and interface for IPv4, one for IPv6, one per defence.
    pub gratuitous_sent: u64,
    /// Requests and advertisements sent to gateways.
    pub gateway_sent: u64,
    /// Frames that could not be sent.
    pub dropped: u64,
    /// Packets in which another host used the address as its own, on interfaces where it is announced.
    pub conflicts: u64,
    /// Defences sent, at most one per interface in 10 s. Also counted as gratuitous.
    pub defences_sent: u64,
    /// Probes sent.
    pub probes_sent: u64,
}

/// Counters of one interface since it was first seen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InterfaceCounters {
    /// Frames that the filter accepted.
    pub frames_received: u64,
    /// Accepted frames that are not valid ARP or NDP.
    pub malformed: u64,
    /// Accepted frames that concern no address announced on the interface or watched, and this node's own frames.
    pub ignored: u64,
}

/// Status of an announced address.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VipStatus {
    /// Interfaces on which requests for the address are answered and its first gratuitous frame has been sent.
    pub interfaces: InterfaceNames,
    /// Time of the first gratuitous frame on any interface, also if that was held back on a link that receives nothing.
    pub first_frame: Option<Instant>,
    /// Counters.
    pub counters: Counters,
}

/// An [`Announcement`] with its status.
#[derive(Debug)]
pub(super) struct Vip {
    pub(super) interfaces: Interfaces,
    pub(super) reasserted: u32,
    pub(super) fresh: bool,
    pub(super) expected: bool,
    pub(super) handing_over: bool,
    /// Shared with readers until it changes. The interfaces are brought up to date when a reader asks.
    pub(super) status: Arc<VipStatus>,
}

impl Vip {
    pub(super) fn counters(&mut self) -> &mut Counters {
        &mut Arc::make_mut(&mut self.status).counters
    }
}
