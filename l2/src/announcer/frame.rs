//! Received frames of either family, as far as they matter to an announcer.

use std::net::IpAddr;

use pnet_base::MacAddr;
use pnet_packet::arp::ArpOperations;

use crate::wire::Family;
use crate::wire::arp::{self, ArpFrame};
use crate::wire::ndp::{self, Message, NdpFrame};

/// A frame of either family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Frame {
    Arp(ArpFrame),
    Ndp(NdpFrame),
}

impl Frame {
    /// Reads a frame of either family; `None` if it is malformed.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        ArpFrame::parse(bytes).map(Self::Arp).ok().or_else(|| NdpFrame::parse(bytes).map(Self::Ndp).ok())
    }

    pub(super) fn family(&self) -> Family {
        match self {
            Self::Arp(_) => Family::Ipv4,
            Self::Ndp(_) => Family::Ipv6,
        }
    }

    /// Whether the frame names `mac` as its sender.
    pub(super) fn is_from(&self, mac: MacAddr) -> bool {
        match self {
            Self::Arp(frame) => frame.source == mac || frame.sender_mac == mac,
            Self::Ndp(frame) => frame.source == mac || frame.link_layer == Some(mac),
        }
    }

    /// Ethernet source address.
    pub(super) fn source(&self) -> MacAddr {
        match self {
            Self::Arp(frame) => frame.source,
            Self::Ndp(frame) => frame.source,
        }
    }

    /// Address that the sender uses as its own, and the sender's hardware address. A probe claims no address (RFC 5227
    /// §1.1, RFC 4862 §5.4.2).
    pub(super) fn claim(&self) -> Option<(IpAddr, MacAddr)> {
        match self {
            Self::Arp(frame) => {
                (!frame.sender_ip.is_unspecified()).then_some((IpAddr::V4(frame.sender_ip), frame.sender_mac))
            }
            Self::Ndp(frame) => match frame.message {
                Message::Solicitation => None,
                Message::Advertisement { .. } => {
                    Some((IpAddr::V6(frame.target), frame.link_layer.unwrap_or(frame.source)))
                }
            },
        }
    }

    /// Whether the sender asks if another host uses an address that it is about to use itself (RFC 5227 §1.1, RFC 4862 §5.4.2).
    pub(super) fn is_probe(&self) -> bool {
        match self {
            Self::Arp(frame) => frame.operation == ArpOperations::Request && frame.sender_ip.is_unspecified(),
            Self::Ndp(frame) => frame.is_probe(),
        }
    }

    /// Whether the frame was sent to `mac` by unicast: answers are, announcements are not.
    pub(super) fn is_unicast_to(&self, mac: MacAddr) -> bool {
        match self {
            Self::Arp(frame) => frame.destination == mac,
            Self::Ndp(frame) => frame.destination == mac,
        }
    }

    /// Whether the frame answers a request of `mac`.
    pub(super) fn is_answer_to(&self, mac: MacAddr) -> bool {
        let is_answer = match self {
            Self::Arp(frame) => frame.operation == ArpOperations::Reply,
            Self::Ndp(frame) => matches!(frame.message, Message::Advertisement { solicited: true, .. }),
        };
        is_answer && self.is_unicast_to(mac)
    }

    /// Target address of a request or solicitation that was sent by broadcast, by multicast or to `mac`. A probe
    /// counts: its answer defends the address (RFC 5227 §2.1.1, RFC 4862 §5.4.3). An ARP Announcement has the form of a
    /// request but does not count (RFC 5227 §2.3).
    pub(super) fn requested(&self, mac: MacAddr) -> Option<IpAddr> {
        match self {
            Self::Arp(frame) => {
                let to_us = frame.destination.is_broadcast() || frame.destination == mac;
                let request = frame.operation == ArpOperations::Request && to_us && !frame.is_announcement();
                request.then_some(IpAddr::V4(frame.target_ip))
            }
            Self::Ndp(frame) => {
                let to_us = frame.destination.is_multicast() || frame.destination == mac;
                (frame.message == Message::Solicitation && to_us).then_some(IpAddr::V6(frame.target))
            }
        }
    }

    /// Builds the answer with the hardware address `mac`.
    pub(super) fn answer(&self, mac: MacAddr) -> Vec<u8> {
        match self {
            Self::Arp(frame) => arp::reply(frame, mac).encode(),
            Self::Ndp(frame) => ndp::advertisement(frame, mac).encode(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use pnet_packet::arp::ArpOperation;

    use super::*;

    const OWN: MacAddr = MacAddr(2, 0, 0, 0, 0, 1);
    const OTHER: MacAddr = MacAddr(2, 0, 0, 0, 0, 2);
    const VIP: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 100);
    const CLIENT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 3);
    const VIP6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x64);
    const CLIENT6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 3);

    #[test]
    fn arp_is_classified_by_operation_destination_and_addresses() {
        let all = MacAddr::broadcast();
        let group = MacAddr(1, 0, 0x5e, 0, 0, 1);
        let zero = Ipv4Addr::UNSPECIFIED;
        for (name, operation, destination, sender_ip, claims, requests) in [
            ("request to all", ArpOperations::Request, all, CLIENT, true, true),
            ("request to us", ArpOperations::Request, OWN, CLIENT, true, true),
            ("request to another station", ArpOperations::Request, OTHER, CLIENT, true, false),
            ("request to a group", ArpOperations::Request, group, CLIENT, true, false),
            ("probe", ArpOperations::Request, all, zero, false, true),
            ("announcement", ArpOperations::Request, all, VIP, true, false),
            ("gratuitous reply", ArpOperations::Reply, all, VIP, true, false),
            ("reply to us", ArpOperations::Reply, OWN, CLIENT, true, false),
            ("other operation", ArpOperation(8), OWN, CLIENT, true, false),
        ] {
            let frame = Frame::Arp(ArpFrame {
                source: OTHER,
                destination,
                operation,
                sender_mac: OTHER,
                sender_ip,
                target_mac: MacAddr::zero(),
                target_ip: VIP,
            });
            assert_eq!(frame.claim(), claims.then_some((sender_ip.into(), OTHER)), "{name}");
            assert_eq!(frame.requested(OWN), requests.then_some(IpAddr::V4(VIP)), "{name}");
        }
    }

    #[test]
    fn ndp_is_classified_by_message_and_destination() {
        let probe = ndp::probe(OTHER, VIP6);
        let solicitation = NdpFrame { source_ip: CLIENT6, link_layer: Some(OTHER), ..probe };
        let announcement = ndp::unsolicited_advertisement(OTHER, CLIENT6, VIP6);
        for (name, frame, claims, requests) in [
            ("solicitation to the group", solicitation, false, true),
            ("request to us", NdpFrame { destination: OWN, ..solicitation }, false, true),
            ("request to another station", NdpFrame { destination: OTHER, ..solicitation }, false, false),
            ("probe", probe, false, true),
            ("announcement", announcement, true, false),
            ("announcement without its option", NdpFrame { link_layer: None, ..announcement }, true, false),
            ("answer to us", NdpFrame { destination: OWN, ..ndp::advertisement(&solicitation, OTHER) }, true, false),
        ] {
            assert_eq!(Frame::Ndp(frame).claim(), claims.then_some((VIP6.into(), OTHER)), "{name}");
            assert_eq!(Frame::Ndp(frame).requested(OWN), requests.then_some(IpAddr::V6(VIP6)), "{name}");
        }
    }
}
