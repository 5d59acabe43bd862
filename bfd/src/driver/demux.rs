//! Demultiplexing of received packets (RFC 5880 section 6.8.6, RFC 5881 sections 3 and 5, RFC 5883 section 4).

use std::net::IpAddr;
use std::sync::Arc;

use super::observed::DiscardCounters;
use super::peer::{Parameters, Peer};
use crate::wire::{Packet, PacketError, TTL};

/// Addressing of a received datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PacketInfo<'a> {
    pub(super) source: IpAddr,
    pub(super) destination: Option<IpAddr>,
    /// Kernel index of the interface.
    pub(super) interface: u32,
    pub(super) ttl: Option<u8>,
    pub(super) multihop: bool,
    pub(super) vrf: Option<&'a str>,
}

/// Reason to discard a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Discard {
    Invalid(PacketError),
    UnknownPeer,
    UnknownDiscriminator,
    Mismatched,
    Ttl,
}

impl DiscardCounters {
    pub(super) fn count(&mut self, reason: Discard) {
        let counter = match reason {
            Discard::Invalid(PacketError::Authentication) => &mut self.authentication,
            Discard::Invalid(_) => &mut self.invalid,
            Discard::UnknownPeer => &mut self.unknown_peer,
            Discard::UnknownDiscriminator => &mut self.unknown_discriminator,
            Discard::Mismatched => &mut self.mismatched,
            Discard::Ttl => &mut self.ttl,
        };
        *counter += 1;
    }
}

/// The part of a session that packets are matched against.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) peer: Arc<Peer>,
    pub(super) parameters: Parameters,
    /// Kernel index of the peer's interface, if it names one that exists.
    pub(super) interface: Option<u32>,
}

impl Endpoint {
    fn matches(&self, info: &PacketInfo<'_>) -> bool {
        let peer = &self.peer;
        peer.address == info.source
            && peer.vrf.as_deref() == info.vrf
            && peer.source.is_none_or(|source| info.destination.is_none_or(|destination| source == destination))
            && (peer.interface.is_none() || self.interface == Some(info.interface))
    }
}

/// Reads the packet of a datagram, and finds its session. Returns the discriminator of the session. `by_discriminator` looks
/// up one session, `all` iterates over all.
pub(super) fn find<'a>(
    bytes: &[u8],
    info: &PacketInfo<'_>,
    by_discriminator: impl FnOnce(u32) -> Option<&'a Endpoint>,
    all: impl Iterator<Item = (u32, &'a Endpoint)>,
) -> Result<(u32, Packet), Discard> {
    // The cheapest check first: a packet from beyond the link is not even decoded (RFC 5881 section 5).
    if !info.multihop && info.ttl != Some(TTL) {
        return Err(Discard::Ttl);
    }
    let packet = Packet::decode(bytes).map_err(Discard::Invalid)?;
    let (discriminator, endpoint) = if packet.your_discriminator == 0 {
        // The most specific session wins.
        let specific = |peer: &Peer| (peer.interface.is_some(), peer.source.is_some());
        all.filter(|(_, endpoint)| endpoint.matches(info))
            .max_by_key(|(_, endpoint)| specific(&endpoint.peer))
            .ok_or(Discard::UnknownPeer)?
    } else {
        let endpoint = by_discriminator(packet.your_discriminator).ok_or(Discard::UnknownDiscriminator)?;
        // Deviation: the RFC accepts the packet without further checks. A discriminator can be guessed.
        if !endpoint.matches(info) {
            return Err(Discard::Mismatched);
        }
        (packet.your_discriminator, endpoint)
    };
    if info.multihop && info.ttl.is_none_or(|ttl| ttl < endpoint.parameters.minimum_ttl) {
        return Err(Discard::Ttl);
    }
    Ok((discriminator, packet))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::wire::{Diagnostic, State};

    const PEER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
    const OWN: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));
    const INFO: PacketInfo<'_> =
        PacketInfo { source: PEER, destination: Some(OWN), interface: 7, ttl: Some(255), multihop: false, vrf: None };

    fn endpoint(peer: Peer, interface: Option<u32>) -> Endpoint {
        Endpoint {
            peer: Arc::new(peer),
            parameters: Parameters { minimum_ttl: 250, ..Parameters::default() },
            interface,
        }
    }

    fn packet(your_discriminator: u32) -> Vec<u8> {
        let packet = Packet {
            diagnostic: Diagnostic::None,
            state: State::Down,
            poll: false,
            is_final: false,
            control_plane_independent: false,
            demand: false,
            detect_multiplier: 3,
            my_discriminator: 99,
            your_discriminator,
            desired_min_tx: 1,
            required_min_rx: 1,
            required_min_echo_rx: 0,
        };
        packet.encode().to_vec()
    }

    /// Among sessions with the discriminators 1, 2, ...
    fn found(known: &[Endpoint], bytes: &[u8], info: &PacketInfo<'_>) -> Result<u32, Discard> {
        let all = || (1_u32..).zip(known);
        let by = |discriminator| all().find(|(number, _)| *number == discriminator).map(|(_, endpoint)| endpoint);
        find(bytes, info, by, all()).map(|(discriminator, _)| discriminator)
    }

    #[test]
    fn first_packet_is_found_by_its_sender_and_the_most_specific_session_wins() {
        let peer = || Peer::new(PEER);
        let known = [endpoint(peer(), None), endpoint(peer().from(OWN), None), endpoint(peer().on("eth0"), Some(7))];
        assert_eq!(found(&known, &packet(0), &INFO), Ok(3));
        assert_eq!(found(&known, &packet(0), &PacketInfo { interface: 8, ..INFO }), Ok(2));
        assert_eq!(found(&known, &packet(0), &PacketInfo { interface: 8, destination: Some(PEER), ..INFO }), Ok(1));
        assert_eq!(found(&known, &packet(0), &PacketInfo { source: OWN, ..INFO }), Err(Discard::UnknownPeer));
        assert_eq!(found(&known, &packet(0), &PacketInfo { vrf: Some("red"), ..INFO }), Err(Discard::UnknownPeer));
    }

    #[test]
    fn discriminator_decides_and_the_sender_must_agree() {
        let known = [endpoint(Peer::new(PEER), None), endpoint(Peer::new(OWN), None)];
        assert_eq!(found(&known, &packet(1), &INFO), Ok(1));
        assert_eq!(found(&known, &packet(2), &INFO), Err(Discard::Mismatched));
        assert_eq!(found(&known, &packet(3), &INFO), Err(Discard::UnknownDiscriminator));
    }

    #[test]
    fn interface_that_does_not_exist_matches_nothing() {
        let known = [endpoint(Peer::new(PEER).on("eth0"), None)];
        assert_eq!(found(&known, &packet(0), &INFO), Err(Discard::UnknownPeer));
    }

    #[test]
    fn single_hop_must_come_with_255_and_several_with_the_minimum_at_least() {
        let known = [endpoint(Peer::new(PEER), None)];
        for ttl in [Some(254), Some(1), None] {
            assert_eq!(found(&known, &packet(0), &PacketInfo { ttl, ..INFO }), Err(Discard::Ttl));
        }
        let multihop = |ttl| PacketInfo { ttl, multihop: true, ..INFO };
        assert_eq!(found(&known, &packet(0), &multihop(Some(250))), Ok(1));
        for ttl in [Some(249), None] {
            assert_eq!(found(&known, &packet(1), &multihop(ttl)), Err(Discard::Ttl));
        }
    }

    #[test]
    fn each_reason_has_its_counter() {
        let mut counters = DiscardCounters::default();
        for reason in [
            Discard::Invalid(PacketError::Short),
            Discard::Invalid(PacketError::Authentication),
            Discard::UnknownPeer,
            Discard::UnknownDiscriminator,
            Discard::Mismatched,
            Discard::Ttl,
        ] {
            counters.count(reason);
        }
        let once = DiscardCounters {
            invalid: 1,
            authentication: 1,
            unknown_peer: 1,
            unknown_discriminator: 1,
            mismatched: 1,
            ttl: 1,
        };
        assert_eq!(counters, once);
    }
}
