//! Layer 2 announcement: answers ARP requests and neighbor solicitations for the addresses that this node owns, and
//! notifies its neighbours when an address has moved here. No address is ever configured on the node: the kernel stays
//! silent about a VIP, and this crate answers for it.
//!
//! | noun | what it is | where it comes from |
//! | --- | --- | --- |
//! | [`Announcer`] | the state machine: what to answer, what to send when | |
//! | [`Announcement`] | an address that this node answers for, and announces by gratuitous ARP or NDP | RFC 5227 §2.3, RFC 4861 §7.2.6 |
//! | [`Interface`], [`Gateway`] | where addresses are announced, and the routers there | |
//! | probe | request that finds out whether another host uses an address | RFC 5227 §2.1, RFC 4862 §5.4 |
//! | [`AddressInUse`] | conflict that a probe found | RFC 5227 §2.1.1 |
//! | [`AddressClaim`] | packet in which another host uses an address as its own | RFC 5227 §2.4 |
//! | burst, round | the gratuitous frames for a new address: seven rounds within 5 s, then periodic refreshes | |
//! | lost node | a node that gossip has declared down; it may still announce its addresses | |
//! | defence | announcement against an [`AddressClaim`] | RFC 5227 §2.4 (b) |
//! | witness, [`LinkHealth`] | a neighbour whose answers show that a link works; the results | Linux bonding's `arp_ip_target` |
//! | [`BpfInstruction`] | part of a filter that drops frames about other addresses in the kernel | `SO_ATTACH_FILTER` |
//! | [`SysctlWarning`] | kernel setting with which an announced address is not reached | Linux `ip-sysctl.rst` |
//!
//! | layer | module |
//! | --- | --- |
//! | bytes | [`wire`]: ARP and NDP frames; `filter`: classic BPF programs |
//! | decisions | `announcer`, `link_check` |
//! | edges | `driver`: an `AF_PACKET` socket per interface and family, on a thread of its own |
//!
//! The first two never read a clock, open a socket or draw an unseeded random number; they build without the feature
//! `driver`.

mod announcer;
pub mod driver;
mod filter;
mod interface;
mod link_check;
mod sysctl;
pub mod wire;

pub use pnet_base::MacAddr;

pub use self::announcer::{
    AddressClaim, AddressInUse, Announcement, Announcer, Checks, Config, Counters, Input, InterfaceCounters, Output,
    Peers, Purpose, SocketEvent, Transmit, VipStatus, Yielding,
};
pub use self::filter::BpfInstruction;
pub use self::interface::{Gateway, Interface, InterfaceNames, Interfaces, Siblings};
pub use self::link_check::{CheckResult, CheckedLink, LinkHealth};
pub use self::sysctl::{IPVS_DEVICE, SysctlKind, SysctlWarning, sysctl_warnings};
pub use self::wire::Family;
