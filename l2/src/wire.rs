//! Wire formats: bytes in, values out, and back. Nothing here decides anything.

use std::net::IpAddr;

pub mod arp;
pub mod mark;
pub mod ndp;

/// Length in bytes of an Ethernet header.
pub(crate) const ETHERNET_LEN: usize = 14;

/// Address family, and with it the protocol that resolves addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// ARP.
    Ipv4,
    /// NDP.
    Ipv6,
}

impl Family {
    /// Both families.
    pub const BOTH: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    /// Family of `address`.
    pub fn of(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(_) => Self::Ipv4,
            IpAddr::V6(_) => Self::Ipv6,
        }
    }
}
