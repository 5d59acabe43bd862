//! The raw sockets that answer [ping](crate::ping) in IPv4.

use std::io::{self, IoSlice};
use std::net::SocketAddrV4;
use std::os::fd::AsRawFd as _;

use nix::libc::{in_addr, in_pktinfo};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrIn, sendmsg};
use socket2::SockFilter;
use tokio::net::UdpSocket;

use super::probe_socket::{JUMP_IF_EQUAL, RETURN, raw_socket};
use crate::ping::{ACCEPTED_TTL, Reply, reply};
use crate::table::Family;

/// The instruction of classic BPF that loads an octet.
const LOAD_OCTET: u16 = 0x30;
const TTL_OFFSET: u32 = 8;

/// The socket that receives the requests which the firewall has accepted.
#[derive(Debug)]
pub struct PingSocket(UdpSocket);

impl PingSocket {
    /// Opens the socket, within a runtime of tokio.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_RAW`.
    pub fn open() -> io::Result<Self> {
        let socket = raw_socket(Family::Ipv4)?;
        socket.attach_filter(&[
            SockFilter::new(LOAD_OCTET, 0, 0, TTL_OFFSET),
            SockFilter::new(JUMP_IF_EQUAL, 0, 1, ACCEPTED_TTL.into()),
            SockFilter::new(RETURN, 0, 0, u32::MAX),
            SockFilter::new(RETURN, 0, 0, 0),
        ])?;
        UdpSocket::from_std(socket.into()).map(Self)
    }

    /// The reply to the next packet, if it deserves one. May be cancelled.
    pub async fn receive(&self) -> Option<Reply> {
        self.0.readable().await.ok()?;
        let mut packet = vec![0; u16::MAX.into()];
        let len = self.0.try_recv(&mut packet).ok()?;
        reply(packet.get(..len)?)
    }

    /// Sends a reply, unless the host answers no ping at all.
    ///
    /// # Errors
    /// The node has no route to the client, or its firewall drops the reply.
    pub fn send(reply: &Reply) -> io::Result<()> {
        if std::fs::read("/proc/sys/net/ipv4/icmp_echo_ignore_all").is_ok_and(|value| value != b"0\n") {
            return Ok(());
        }

        let socket = raw_socket(Family::Ipv4)?;
        socket.set_ip_transparent_v4(true)?;
        // Before Linux 5.17, a raw socket cannot be bound to an address that is not local.
        let source = in_addr { s_addr: u32::from_ne_bytes(reply.source.octets()) };
        let info = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: source, ipi_addr: source };
        let client = SockaddrIn::from(SocketAddrV4::new(reply.destination, 0));
        let message = [IoSlice::new(&reply.message)];
        sendmsg(
            socket.as_raw_fd(),
            &message,
            &[ControlMessage::Ipv4PacketInfo(&info)],
            MsgFlags::empty(),
            Some(&client),
        )?;
        Ok(())
    }
}
