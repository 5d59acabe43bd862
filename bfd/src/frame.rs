//! Ethernet frames with single-hop BFD over IPv4 (RFC 5881 section 4).
//!
//! An echo packet has its sender's address as source and destination, as in FRR 8.4 (`ptm_bfd_echo_fp_snd`). Linux would neither send it
//! to the peer nor accept it back, so it travels through a packet socket.

use std::net::Ipv4Addr;

use pnet_packet::ip::IpNextHeaderProtocols;
use pnet_packet::ipv4::Ipv4Packet;
use pnet_packet::udp::UdpPacket;
use pnet_packet::util::{checksum, ipv4_checksum};

use crate::wire::{ECHO_PORT, TTL};

const IPV4: [u8; 2] = [0x08, 0x00];
const IP_HEADER_LEN: u8 = 20;
const UDP_HEADER_LEN: u8 = 8;
/// The payload is a local matter. This one has FRR's length.
const ECHO_LEN: u8 = 24;

/// The fields of a frame that tell its session and its direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frame {
    /// Hardware address of the receiver.
    pub destination_mac: [u8; 6],
    /// Hardware address of the sender.
    pub source_mac: [u8; 6],
    /// IP source.
    pub source: Ipv4Addr,
    /// IP destination.
    pub destination: Ipv4Addr,
    /// Time to live.
    pub ttl: u8,
    /// UDP destination port.
    pub port: u16,
    /// Your Discriminator of a control packet, and the same bytes of an echo packet; zero if the payload is shorter.
    pub discriminator: u32,
}

impl Frame {
    /// Reads a frame, or its beginning; `None`: not UDP over IPv4.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (&destination_mac, rest) = bytes.split_first_chunk()?;
        let (&source_mac, rest) = rest.split_first_chunk()?;
        let packet = rest.strip_prefix(&IPV4)?;
        let ip = Ipv4Packet::new(packet)?;
        if ip.get_next_level_protocol() != IpNextHeaderProtocols::Udp || ip.get_fragment_offset() != 0 {
            return None;
        }

        let datagram = packet.get(usize::from(ip.get_header_length()) * 4..)?;
        let discriminator = datagram.get(usize::from(UDP_HEADER_LEN) + 8..).and_then(<[u8]>::first_chunk);
        Some(Self {
            destination_mac,
            source_mac,
            source: ip.get_source(),
            destination: ip.get_destination(),
            ttl: ip.get_ttl(),
            port: UdpPacket::new(datagram)?.get_destination(),
            discriminator: discriminator.copied().map_or(0, u32::from_be_bytes),
        })
    }

    /// The echo packet of the session that has received this control packet.
    pub fn echo(&self) -> Vec<u8> {
        let own = self.destination;
        let port = ECHO_PORT.to_be_bytes();
        let udp_len = UDP_HEADER_LEN + ECHO_LEN;
        let protocol = IpNextHeaderProtocols::Udp;

        let mut udp = [&port[..], &port, &[0, udp_len, 0, 0], &[0; 8], &self.discriminator.to_be_bytes()].concat();
        udp.resize(udp_len.into(), 0);
        let sum = ipv4_checksum(&udp, 3, &[], &own, &own, protocol);
        udp.splice(6..8, sum.to_be_bytes());

        // DSCP CS6, and Don't Fragment.
        let fixed = [0x45, 0xc0, 0, IP_HEADER_LEN + udp_len, 0, 0, 0x40, 0, TTL, protocol.0, 0, 0];
        let mut ip = [&fixed[..], &own.octets(), &own.octets()].concat();
        let sum = checksum(&ip, 5);
        ip.splice(10..12, sum.to_be_bytes());

        [&self.source_mac[..], &self.destination_mac, &IPV4, &ip, &udp].concat()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_echo_packet_goes_to_the_peers_hardware_and_the_own_address(
            destination_mac: [u8; 6], source_mac: [u8; 6], source: Ipv4Addr, destination: Ipv4Addr, discriminator: u32
        ) {
            let control = Frame { destination_mac, source_mac, source, destination, ttl: TTL, port: 3784, discriminator };
            let echo = Frame { destination_mac: source_mac, source_mac: destination_mac, source: destination, port: ECHO_PORT, ..control };
            prop_assert_eq!(Frame::decode(&control.echo()), Some(echo));
        }
    }
}
