//! Peers and the parameters of their sessions.

use std::fmt;
use std::net::IpAddr;

use crate::session::Config;

/// Remote end of a BFD session. Sessions with the same address are distinct if source, interface or VRF differ.
///
/// The peer decides whether a session is single-hop (RFC 5881) or multihop (RFC 5883). Routers have different rules:
/// BIRD and Junos go by the link, FRR by the TTL of the BGP session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// Address of the peer. A link-local one (fe80::/10) needs the interface.
    pub address: IpAddr,
    /// Local address, of the same family: source of packets sent, destination of packets received. `None`: any; the
    /// routing table selects the source.
    pub source: Option<IpAddr>,
    /// Name of the interface. `None`: any; the routing table selects it.
    pub interface: Option<String>,
    /// VRF, by the name of its device. `None`: the default VRF.
    pub vrf: Option<String>,
}

impl Peer {
    /// The peer with this address, from any address and through any interface.
    pub fn new(address: IpAddr) -> Self {
        Self { address, source: None, interface: None, vrf: None }
    }

    /// The peer with the local address `source`.
    #[must_use]
    pub fn from(self, source: IpAddr) -> Self {
        Self { source: Some(source), ..self }
    }

    /// The peer on this interface.
    #[must_use]
    pub fn on(self, interface: impl Into<String>) -> Self {
        Self { interface: Some(interface.into()), ..self }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.address)?;
        if let Some(interface) = &self.interface {
            write!(f, "%{interface}")?;
        }
        if let Some(vrf) = &self.vrf {
            write!(f, " vrf {vrf}")?;
        }
        if let Some(source) = &self.source {
            write!(f, " from {source}")?;
        }
        Ok(())
    }
}

/// Parameters of a session. A change takes effect while the session is up, without a flap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parameters {
    /// Intervals, multiplier, passive mode.
    pub session: Config,
    /// Lowest accepted TTL or hop limit of received packets in a multihop session, 1 to 255. Default 254: one router in between.
    /// Single-hop sessions ignore it and accept 255 only.
    pub minimum_ttl: u8,
}

impl Default for Parameters {
    fn default() -> Self {
        Self { session: Config::default(), minimum_ttl: 254 }
    }
}
