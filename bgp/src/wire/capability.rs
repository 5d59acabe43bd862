//! Capabilities (RFC 5492): optional features that a speaker advertises in its OPEN.

use std::fmt;

use bytes::{BufMut, BytesMut};

use super::cursor::Cursor;
use super::{AfiSafi, EncodeError};

/// A capability. One that is unknown, or malformed in itself, is kept as `Unknown`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Capability {
    /// Code 1: an address family (RFC 4760).
    MultiProtocol(AfiSafi),
    /// Code 2 (RFC 2918).
    RouteRefresh,
    /// Code 5: address families, each with a next hop AFI that its routes may use (RFC 8950).
    ExtendedNextHop(Vec<(AfiSafi, u16)>),
    /// Code 6: messages of up to 65,535 octets (RFC 8654).
    ExtendedMessage,
    /// Code 9 (RFC 9234).
    Role(Role),
    /// Code 64 (RFC 4724, RFC 8538).
    GracefulRestart(GracefulRestart),
    /// Code 65: the AS number in four octets (RFC 6793).
    FourOctetAs(u32),
    /// Code 69 (RFC 7911).
    AddPath(Vec<(AfiSafi, AddPathMode)>),
    /// Code 70 (RFC 7313).
    EnhancedRouteRefresh,
    /// Code 71 (RFC 9494).
    LongLivedGracefulRestart(Vec<LongLived>),
    /// Code 73: name of the speaker (draft-walton-bgp-hostname-capability).
    Fqdn {
        /// Host name.
        host: String,
        /// Domain name, often empty.
        domain: String,
    },
    /// Any other capability.
    Unknown {
        /// Capability code.
        code: u8,
        /// Capability value.
        value: Vec<u8>,
    },
}

/// Value of the Graceful Restart Capability (RFC 4724 section 3).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GracefulRestart {
    /// R bit: the speaker has restarted.
    pub restarting: bool,
    /// N bit: graceful restart applies to NOTIFICATION and to an expired hold timer as well (RFC 8538).
    pub notification: bool,
    /// Restart Time in seconds, 0 to 4,095.
    pub restart_time: u16,
    /// Address families, each with its F bit: forwarding state was preserved over the restart.
    pub families: Vec<(AfiSafi, bool)>,
}

/// An address family of the Long-Lived Graceful Restart Capability (RFC 9494 section 3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LongLived {
    /// Address family.
    pub family: AfiSafi,
    /// F bit: forwarding state was preserved.
    pub forwarding: bool,
    /// Long-lived Stale Time in seconds, 24 bits.
    pub stale_time: u32,
}

/// Send/Receive field of ADD-PATH: the directions in which the speaker handles several paths to a prefix (RFC 7911 section 4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum AddPathMode {
    /// Able to receive several paths.
    Receive = 1,
    /// Able to send several paths.
    Send = 2,
    /// Able to do both.
    Both = 3,
}

/// BGP Role: what the sender's AS is to the receiver's (RFC 9234 section 4.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// Transit provider of a customer.
    Provider = 0,
    /// Route server of an Internet exchange.
    RouteServer = 1,
    /// Client of a route server.
    RouteServerClient = 2,
    /// Customer of a transit provider.
    Customer = 3,
    /// Lateral peer: both exchange the routes of their customers.
    Peer = 4,
}

/// Capability codes (registry "Capability Codes").
pub(crate) mod code {
    pub(super) const MULTI_PROTOCOL: u8 = 1;
    pub(super) const ROUTE_REFRESH: u8 = 2;
    pub(super) const EXTENDED_NEXT_HOP: u8 = 5;
    pub(super) const EXTENDED_MESSAGE: u8 = 6;
    pub(crate) const ROLE: u8 = 9;
    pub(super) const GRACEFUL_RESTART: u8 = 64;
    pub(super) const FOUR_OCTET_AS: u8 = 65;
    pub(super) const ADD_PATH: u8 = 69;
    pub(super) const ENHANCED_ROUTE_REFRESH: u8 = 70;
    pub(super) const LONG_LIVED_GRACEFUL_RESTART: u8 = 71;
    pub(super) const FQDN: u8 = 73;
}

/// Flags in front of the Restart Time (RFC 4724 section 3, RFC 8538 section 2).
const RESTARTING: u16 = 0x8000;
const NOTIFICATION: u16 = 0x4000;
/// Longest Restart Time in seconds: 12 bits (RFC 4724 section 3).
pub(crate) const MAX_RESTART_TIME: u16 = 0x0fff;
/// F bit of an address family, in both restart capabilities.
const FORWARDING: u8 = 0x80;
/// Longest Long-lived Stale Time in seconds: 24 bits (RFC 9494 section 3).
pub(crate) const MAX_STALE_TIME: u32 = 0x00ff_ffff;

// === impl Capability ===

impl Capability {
    /// Capability code.
    pub fn code(&self) -> u8 {
        match self {
            Self::MultiProtocol(_) => code::MULTI_PROTOCOL,
            Self::RouteRefresh => code::ROUTE_REFRESH,
            Self::ExtendedNextHop(_) => code::EXTENDED_NEXT_HOP,
            Self::ExtendedMessage => code::EXTENDED_MESSAGE,
            Self::Role(_) => code::ROLE,
            Self::GracefulRestart(_) => code::GRACEFUL_RESTART,
            Self::FourOctetAs(_) => code::FOUR_OCTET_AS,
            Self::AddPath(_) => code::ADD_PATH,
            Self::EnhancedRouteRefresh => code::ENHANCED_ROUTE_REFRESH,
            Self::LongLivedGracefulRestart(_) => code::LONG_LIVED_GRACEFUL_RESTART,
            Self::Fqdn { .. } => code::FQDN,
            Self::Unknown { code, .. } => *code,
        }
    }

    /// Decodes the next capability; `None` if it is truncated.
    pub(super) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let (code, value) = (cursor.u8()?, cursor.value_u8()?);
        Some(Self::decode_value(code, value).unwrap_or_else(|| Self::Unknown { code, value: value.to_vec() }))
    }

    /// Decodes the value of a known capability; `None` if the code is unknown or the value malformed.
    fn decode_value(code: u8, value: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(value);
        let capability = match code {
            code::MULTI_PROTOCOL => {
                let (afi, _reserved, safi) = (cursor.u16()?, cursor.u8()?, cursor.u8()?);
                Self::MultiProtocol(AfiSafi { afi, safi })
            }
            code::ROUTE_REFRESH => Self::RouteRefresh,
            code::EXTENDED_NEXT_HOP => Self::ExtendedNextHop(entries(&mut cursor, |cursor| {
                // The SAFI has two octets here (RFC 8950 section 4).
                let (afi, safi) = (cursor.u16()?, u8::try_from(cursor.u16()?).ok()?);
                Some((AfiSafi { afi, safi }, cursor.u16()?))
            })?),
            code::EXTENDED_MESSAGE => Self::ExtendedMessage,
            code::ROLE => Self::Role(Role::decode(cursor.u8()?)?),
            code::GRACEFUL_RESTART => {
                let head = cursor.u16()?;
                Self::GracefulRestart(GracefulRestart {
                    restarting: head & RESTARTING != 0,
                    notification: head & NOTIFICATION != 0,
                    restart_time: head & MAX_RESTART_TIME,
                    families: entries(&mut cursor, |cursor| {
                        Some((AfiSafi::decode(cursor)?, cursor.u8()? & FORWARDING != 0))
                    })?,
                })
            }
            code::FOUR_OCTET_AS => Self::FourOctetAs(cursor.u32()?),
            code::ADD_PATH => {
                let modes = entries(&mut cursor, |cursor| {
                    let (family, mode) = (AfiSafi::decode(cursor)?, cursor.u8()?);
                    Some(AddPathMode::decode(mode).map(|mode| (family, mode)))
                })?;
                // Deviation: RFC 7911 section 4 ignores the whole capability if one mode is undefined. The peer would still send path
                // identifiers for the other families, and they would be read as prefixes.
                Self::AddPath(modes.into_iter().flatten().collect())
            }
            code::ENHANCED_ROUTE_REFRESH => Self::EnhancedRouteRefresh,
            code::LONG_LIVED_GRACEFUL_RESTART => Self::LongLivedGracefulRestart(entries(&mut cursor, |cursor| {
                let (family, [flags, high, middle, low]) = (AfiSafi::decode(cursor)?, cursor.array()?);
                let stale_time = u32::from_be_bytes([0, high, middle, low]);
                Some(LongLived { family, forwarding: flags & FORWARDING != 0, stale_time })
            })?),
            code::FQDN => {
                let host = std::str::from_utf8(cursor.value_u8()?).ok()?.to_owned();
                let domain = if cursor.is_empty() { &[] } else { cursor.value_u8()? };
                Self::Fqdn { host, domain: std::str::from_utf8(domain).ok()?.to_owned() }
            }
            _ => return None,
        };
        cursor.is_empty().then_some(capability)
    }

    /// Appends the capability with its code and length.
    pub(super) fn encode(&self, out: &mut BytesMut) -> Result<(), EncodeError> {
        let start = out.len();
        out.put_slice(&[self.code(), 0]);
        match self {
            Self::RouteRefresh | Self::ExtendedMessage | Self::EnhancedRouteRefresh => {}
            Self::MultiProtocol(AfiSafi { afi, safi }) => {
                out.put_u16(*afi);
                out.put_slice(&[0, *safi]);
            }
            Self::ExtendedNextHop(entries) => {
                for (AfiSafi { afi, safi }, next_hop_afi) in entries {
                    out.put_u16(*afi);
                    out.put_u16((*safi).into());
                    out.put_u16(*next_hop_afi);
                }
            }
            Self::Role(role) => out.put_u8(*role as u8),
            Self::GracefulRestart(restart) => {
                let restarting = if restart.restarting { RESTARTING } else { 0 };
                let notification = if restart.notification { NOTIFICATION } else { 0 };
                out.put_u16(restarting | notification | restart.restart_time.min(MAX_RESTART_TIME));
                for (family, forwarding) in &restart.families {
                    family.encode(out);
                    out.put_u8(if *forwarding { FORWARDING } else { 0 });
                }
            }
            Self::FourOctetAs(asn) => out.put_u32(*asn),
            Self::AddPath(entries) => {
                for (family, mode) in entries {
                    family.encode(out);
                    out.put_u8(*mode as u8);
                }
            }
            Self::LongLivedGracefulRestart(families) => {
                for LongLived { family, forwarding, stale_time } in families {
                    family.encode(out);
                    let flags = if *forwarding { u32::from(FORWARDING) << 24 } else { 0 };
                    out.put_u32(flags | (*stale_time).min(MAX_STALE_TIME));
                }
            }
            Self::Fqdn { host, domain } => {
                for name in [host, domain] {
                    // A longer name makes the capability too long, which is refused below.
                    out.put_u8(u8::try_from(name.len()).unwrap_or(u8::MAX));
                    out.put_slice(name.as_bytes());
                }
            }
            Self::Unknown { value, .. } => out.put_slice(value),
        }
        let octets = out.len() - start - 2;
        let too_long = EncodeError::CapabilityTooLong { code: self.code(), octets };
        let length = u8::try_from(octets).ok().ok_or(too_long)?;
        if let Some(placeholder) = out.get_mut(start + 1) {
            *placeholder = length;
        }
        Ok(())
    }
}

impl fmt::Display for Capability {
    /// Such as `IPv4 unicast` or `graceful restart 120 s N`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MultiProtocol(family) => write!(f, "{family}"),
            Self::RouteRefresh => f.write_str("route refresh"),
            Self::ExtendedNextHop(pairs) => {
                f.write_str("extended next hop")?;
                pairs.iter().try_for_each(|(family, afi)| write!(f, " {family} by AFI {afi}"))
            }
            Self::ExtendedMessage => f.write_str("extended messages"),
            Self::Role(role) => write!(f, "role {role:?}"),
            Self::GracefulRestart(restart) => {
                write!(f, "graceful restart {} s", restart.restart_time)?;
                f.write_str(if restart.restarting { " R" } else { "" })?;
                f.write_str(if restart.notification { " N" } else { "" })?;
                let mut families = restart.families.iter();
                families.try_for_each(|(family, kept)| write!(f, " {family}{}", if *kept { " F" } else { "" }))
            }
            Self::FourOctetAs(asn) => write!(f, "4-octet AS {asn}"),
            Self::AddPath(families) => {
                f.write_str("add-path")?;
                families.iter().try_for_each(|(family, mode)| write!(f, " {family} {mode:?}"))
            }
            Self::EnhancedRouteRefresh => f.write_str("enhanced route refresh"),
            Self::LongLivedGracefulRestart(families) => {
                f.write_str("long-lived graceful restart")?;
                families.iter().try_for_each(|entry| write!(f, " {} {} s", entry.family, entry.stale_time))
            }
            // Control characters of a peer must not reach the terminal.
            Self::Fqdn { host, .. } => write!(f, "host {}", host.escape_debug()),
            Self::Unknown { code, .. } => write!(f, "code {code}"),
        }
    }
}

/// Decodes entries up to the end; `None` if the last one is truncated.
fn entries<'a, T>(cursor: &mut Cursor<'a>, mut entry: impl FnMut(&mut Cursor<'a>) -> Option<T>) -> Option<Vec<T>> {
    let mut entries = Vec::new();
    while !cursor.is_empty() {
        entries.push(entry(cursor)?);
    }
    Some(entries)
}

// === impl AddPathMode ===

impl AddPathMode {
    fn decode(octet: u8) -> Option<Self> {
        [Self::Receive, Self::Send, Self::Both].into_iter().find(|mode| *mode as u8 == octet)
    }

    /// Whether the speaker can receive several paths.
    pub fn receives(self) -> bool {
        matches!(self, Self::Receive | Self::Both)
    }

    /// Whether the speaker can send several paths.
    pub fn sends(self) -> bool {
        matches!(self, Self::Send | Self::Both)
    }
}

// === impl Role ===

impl Role {
    fn decode(octet: u8) -> Option<Self> {
        [Self::Provider, Self::RouteServer, Self::RouteServerClient, Self::Customer, Self::Peer]
            .into_iter()
            .find(|role| *role as u8 == octet)
    }

    /// The role that the other speaker must have (RFC 9234 section 4.2).
    #[must_use]
    pub fn counterpart(self) -> Self {
        match self {
            Self::Provider => Self::Customer,
            Self::Customer => Self::Provider,
            Self::RouteServer => Self::RouteServerClient,
            Self::RouteServerClient => Self::RouteServer,
            Self::Peer => Self::Peer,
        }
    }
}
