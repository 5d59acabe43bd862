//! TCP segments and UDP datagrams, as IP packets.

use std::net::SocketAddr;

use pnet_packet::util::checksum;

use crate::statement::{ACK, SYN, TCP, UDP, octets};

/// Length of the TCP header.
pub(crate) const HEADER: u8 = 20;
const DEFAULT_TTL: u8 = 64;

/// An ACK whose sequence numbers are 0.
pub(crate) fn ack(source: SocketAddr, destination: SocketAddr, ttl: u8, payload: &[u8]) -> Vec<u8> {
    packet(source, destination, [0, 0, ttl, TCP], &tcp_fields(ACK), payload)
}

/// A SYN with this [`Tag`](crate::statement::Field::Tag).
pub(crate) fn syn(source: SocketAddr, destination: SocketAddr, [high, low]: [u8; 2], payload: &[u8]) -> Vec<u8> {
    packet(source, destination, [high, low, DEFAULT_TTL, TCP], &tcp_fields(SYN), payload)
}

/// A datagram with this tag. It has zeros up to the position at which a segment has its `payload`.
pub(crate) fn datagram(source: SocketAddr, destination: SocketAddr, [high, low]: [u8; 2], payload: &[u8]) -> Vec<u8> {
    packet(source, destination, [high, low, DEFAULT_TTL, UDP], &length(HEADER, payload), payload)
}

const fn tcp_fields(flags: u8) -> [u8; 12] {
    [0, 0, 0, 0, 0, 0, 0, 0, (HEADER / 4) << 4, flags, 4, 0]
}

fn length(headers: u8, payload: &[u8]) -> [u8; 2] {
    u16::try_from(usize::from(headers) + payload.len()).unwrap_or(u16::MAX).to_be_bytes()
}

/// `fields` are those between the ports and the checksum.
fn packet(
    source: SocketAddr,
    destination: SocketAddr,
    [tag_high, tag_low, ttl, protocol]: [u8; 4],
    fields: &[u8],
    payload: &[u8],
) -> Vec<u8> {
    let [high, low] = length(HEADER, payload);
    let addresses = [octets(source.ip()), octets(destination.ip())].concat();
    let mut transport = [&source.port().to_be_bytes(), &destination.port().to_be_bytes(), fields].concat();

    // The pseudo-headers of both families have this sum. The first word stands for the checksum. In UDP, 0 would mean none.
    let sum = checksum(&[&[0, 0, 0, protocol, high, low], &addresses[..], &transport, payload].concat(), 0);
    transport.extend(if sum == 0 && protocol == UDP { u16::MAX } else { sum }.to_be_bytes());
    transport.resize(HEADER.into(), 0);

    let mut header = vec![0x60, 0, tag_high, tag_low, high, low, protocol, ttl];
    if source.is_ipv4() {
        let [high, low] = length(20 + HEADER, payload);
        header = vec![0x45, 0, high, low, tag_high, tag_low, 0x40, 0, ttl, protocol];
        header.extend(checksum(&[&[0, 0], &header[..], &addresses].concat(), 0).to_be_bytes());
    }
    [&header, &addresses, &transport, payload].concat()
}
