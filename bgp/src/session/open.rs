//! The OPEN of this speaker, and validation of the peer's (RFC 4271 section 6.2).

use super::{Config, FamilyConfig, RemoteAs};
use crate::wire::notification::open;
use crate::wire::{
    AfiSafi, Capability, Family, GracefulRestart, LongLived, MAX_RESTART_TIME, MAX_STALE_TIME, Notification, Open,
    PerFamily, Role, capability_code,
};

/// Capabilities that an OPEN offers. A peer that refuses some is offered fewer (RFC 5492 section 3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum CapabilitySet {
    #[default]
    All,
    /// Address families and the four-octet AS number, without which there are no IPv6 routes and no AS numbers above 65535. Routers that
    /// know these may refuse newer ones.
    Basic,
    Empty,
}

// === impl CapabilitySet ===

impl CapabilitySet {
    /// The set that an OPEN offered.
    pub(super) fn of(sent: &Open) -> Self {
        let sets = [Self::Empty, Self::Basic, Self::All];
        sets.into_iter().find(|set| sent.capabilities.iter().all(|one| set.contains(one))).unwrap_or_default()
    }

    /// The next set to offer to a peer with this configuration after an OPEN Message Error with this subcode; all capabilities again when
    /// fewer did not help. An OPEN without capabilities means IPv4 unicast, so only an IPv4-only peer gets one.
    pub(super) fn after(self, subcode: u8, config: &Config) -> Self {
        let ipv4_only = !config.families.ipv6.enabled;
        match (self, subcode) {
            // The peer knows no capabilities at all.
            (Self::All | Self::Basic, open::PARAMETER) | (Self::Basic, open::UNSPECIFIC) if ipv4_only => Self::Empty,
            // The peer lacks a family, or refuses whatever it does not know (FRR `strict-capability-match`).
            (Self::All, open::UNSPECIFIC | open::CAPABILITY) => Self::Basic,
            _ => Self::All,
        }
    }

    fn contains(self, capability: &Capability) -> bool {
        match self {
            Self::All => true,
            Self::Basic => matches!(capability, Capability::MultiProtocol(_) | Capability::FourOctetAs(_)),
            Self::Empty => false,
        }
    }
}

// === impl Config ===

impl Config {
    /// The OPEN of this speaker. `restarting` sets the R bit (RFC 4724 section 3).
    pub(super) fn open(&self, set: CapabilitySet, restarting: bool) -> Open {
        Open {
            asn: self.own_asn(),
            hold_time: seconds(self.hold_time),
            router_id: self.router_id,
            capabilities: self.capabilities(restarting).into_iter().filter(|one| set.contains(one)).collect(),
        }
    }

    fn capabilities(&self, restarting: bool) -> Vec<Capability> {
        let enabled: Vec<(Family, &FamilyConfig)> = self.families.iter().filter(|(_, family)| family.enabled).collect();
        let mut capabilities: Vec<_> =
            enabled.iter().map(|(family, _)| Capability::MultiProtocol(family.afi_safi())).collect();
        capabilities.push(Capability::RouteRefresh);
        let next_hops: Vec<_> = enabled
            .iter()
            .filter(|(_, config)| config.extended_next_hop)
            .map(|(family, _)| (family.afi_safi(), other_afi(*family)))
            .collect();
        if !next_hops.is_empty() {
            capabilities.push(Capability::ExtendedNextHop(next_hops));
        }
        if self.extended_messages {
            capabilities.push(Capability::ExtendedMessage);
        }
        capabilities.extend(self.own_role().map(Capability::Role));
        if let Some(graceful) = &self.graceful_restart {
            let families = enabled.iter().filter(|(family, _)| *graceful.families.get(*family));
            capabilities.push(Capability::GracefulRestart(GracefulRestart {
                restarting,
                notification: graceful.notification,
                restart_time: seconds(graceful.restart_time).min(MAX_RESTART_TIME),
                families: families.map(|(family, _)| (family.afi_safi(), graceful.forwarding)).collect(),
            }));
        }
        capabilities.push(Capability::FourOctetAs(self.own_asn()));
        let add_path: Vec<_> =
            enabled.iter().filter_map(|(family, config)| Some((family.afi_safi(), config.add_path?))).collect();
        if !add_path.is_empty() {
            capabilities.push(Capability::AddPath(add_path));
        }
        capabilities.push(Capability::EnhancedRouteRefresh);
        if let Some(graceful) = &self.graceful_restart {
            let long_lived = |(family, _): &(Family, &FamilyConfig)| {
                let stale_time = graceful.long_lived.get(*family).as_ref()?.stale_time.as_secs();
                let stale_time = u32::try_from(stale_time).unwrap_or(u32::MAX).min(MAX_STALE_TIME);
                Some(LongLived { family: family.afi_safi(), forwarding: graceful.forwarding, stale_time })
            };
            let families: Vec<_> = enabled.iter().filter_map(long_lived).collect();
            if !families.is_empty() {
                capabilities.push(Capability::LongLivedGracefulRestart(families));
            }
        }
        if let Some(host) = &self.host {
            capabilities.push(Capability::Fqdn { host: host.clone(), domain: String::new() });
        }
        capabilities
    }

    /// Checks the OPEN of the peer against the configuration. Decoding has checked what is invalid for any peer.
    ///
    /// # Errors
    /// The NOTIFICATION that refuses the OPEN.
    pub(super) fn check_open(&self, peer: &Open) -> Result<(), Notification> {
        if !self.accepts(peer.asn) {
            // RFC 4271 defines no data for this error. FRR and BIRD send the number that they have received.
            return Err(Notification::open(open::PEER_AS, &peer.asn.to_be_bytes()));
        }
        if peer.asn != self.own_asn() {
            self.check_role(peer)?;
        } else if peer.router_id == self.router_id {
            // RFC 6286 section 2.2: an equal identifier is an error of internal peers only.
            return Err(Notification::open(open::IDENTIFIER, &[]));
        }
        self.check_families(peer)
    }

    /// Refuses a session that could carry no route, as FRR does, with the families that the peer lacks (RFC 5492 section 3).
    fn check_families(&self, peer: &Open) -> Result<(), Notification> {
        let offered = families(peer);
        let enabled = || self.families.iter().filter(|(_, family)| family.enabled).map(|(family, _)| family);
        if enabled().any(|family| *offered.get(family)) {
            return Ok(());
        }
        let missing: Vec<_> = enabled().map(|family| Capability::MultiProtocol(family.afi_safi())).collect();
        Err(Notification::unsupported_capabilities(&missing))
    }

    /// RFC 9234 section 4.2.
    fn check_role(&self, peer: &Open) -> Result<(), Notification> {
        let Some(counterpart) = self.own_role().map(Role::counterpart) else { return Ok(()) };
        let is_role = |capability: &&Capability| capability.code() == capability_code::ROLE;
        let mut roles = peer.capabilities.iter().filter(is_role).peekable();
        let missing = roles.peek().is_none() && self.strict_role;
        // All of several roles have to correspond, so that two different ones never do.
        if missing || !roles.all(|role| *role == Capability::Role(counterpart)) {
            return Err(Notification::open(open::ROLE, &[]));
        }
        Ok(())
    }

    /// Whether the peer may have this AS number.
    pub(super) fn accepts(&self, asn: u32) -> bool {
        match self.remote_as {
            RemoteAs::Exactly(expected) => asn == expected,
            RemoteAs::External => asn != self.own_asn(),
            RemoteAs::Internal => asn == self.own_asn(),
        }
    }

    /// The role that the OPEN offers. Internal sessions have none (RFC 9234 section 4.1).
    pub(super) fn own_role(&self) -> Option<Role> {
        let internal = match self.remote_as {
            RemoteAs::Exactly(asn) => asn == self.own_asn(),
            RemoteAs::External => false,
            RemoteAs::Internal => true,
        };
        if internal { None } else { self.role }
    }
}

/// AFI of next hops of the other IP version.
pub(super) fn other_afi(family: Family) -> u16 {
    match family {
        Family::Ipv4 => Family::Ipv6.afi_safi().afi,
        Family::Ipv6 => Family::Ipv4.afi_safi().afi,
    }
}

/// Address families that an OPEN offers. None at all means IPv4 unicast (RFC 4760 section 8).
pub(super) fn families(open: &Open) -> PerFamily<bool> {
    let offered: Vec<AfiSafi> = open
        .capabilities
        .iter()
        .filter_map(|capability| if let Capability::MultiProtocol(family) = capability { Some(*family) } else { None })
        .collect();
    PerFamily::from_fn(
        |family| {
            if offered.is_empty() { family == Family::Ipv4 } else { offered.contains(&family.afi_safi()) }
        },
    )
}

fn seconds(time: std::time::Duration) -> u16 {
    u16::try_from(time.as_secs()).unwrap_or(u16::MAX)
}

#[cfg(test)]
#[path = "open_tests.rs"]
mod tests;
