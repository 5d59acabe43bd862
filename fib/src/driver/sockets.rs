//! The TCP sockets of other processes in this network namespace, by `sock_diag(7)`. Reading them needs no capability.
#![expect(clippy::wildcard_enum_match_arm, reason = "enums of netlink grow with the kernel")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::{fs, io};

use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, TCP_LISTEN};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags};
use rtnetlink::sys::Socket;

use super::netlink::{DATAGRAM, messages};

/// From Linux `include/uapi/linux/netlink.h`.
const NETLINK_SOCK_DIAG: i32 = 4;

/// A listener or an established connection. No address is IPv4-mapped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TcpSocket {
    /// The address on this node.
    pub local: SocketAddr,
    /// The other end; `None`: the socket listens.
    pub remote: Option<SocketAddr>,
}

/// The sockets of other processes that have one of these ports at either end.
///
/// # Errors
/// The kernel lacks `CONFIG_INET_TCP_DIAG`, or `/proc` is not mounted.
pub fn other_sockets(ports: &BTreeSet<u16>) -> io::Result<Vec<TcpSocket>> {
    let mut sockets = by_inode(ports)?;
    for entry in fs::read_dir("/proc/self/fd")? {
        // Another thread may have closed the descriptor.
        let Ok(target) = fs::read_link(entry?.path()) else { continue };
        let inode = target.to_str().and_then(|text| text.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok());
        if let Some(inode) = inode {
            sockets.remove(&inode);
        }
    }

    // A socket that has been closed since the first dump may have been this process's.
    if !sockets.is_empty() {
        let still_open = by_inode(ports)?;
        sockets.retain(|inode, _| still_open.contains_key(inode));
    }
    Ok(sockets.into_values().collect())
}

/// The addresses of all listening sockets.
///
/// # Errors
/// The kernel lacks `CONFIG_INET_TCP_DIAG`.
pub fn tcp_listeners() -> io::Result<Vec<SocketAddr>> {
    let netlink = Socket::new(NETLINK_SOCK_DIAG)?;
    let mut sockets = BTreeMap::new();
    dump(&netlink, AF_INET, StateFlags::LISTEN, SocketId::new_v4(), &mut sockets)?;
    dump(&netlink, AF_INET6, StateFlags::LISTEN, SocketId::new_v6(), &mut sockets)?;
    Ok(sockets.values().map(|socket| socket.local).collect())
}

fn by_inode(ports: &BTreeSet<u16>) -> io::Result<BTreeMap<u32, TcpSocket>> {
    let netlink = Socket::new(NETLINK_SOCK_DIAG)?;
    let mut sockets = BTreeMap::new();
    let states = || StateFlags::LISTEN | StateFlags::ESTABLISHED;
    for (family, any) in [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())] {
        // The kernel filters a dump by the ports of the request, so a node's other connections cost no message.
        for &port in ports {
            dump(&netlink, family, states(), SocketId { source_port: port, ..any.clone() }, &mut sockets)?;
            dump(&netlink, family, states(), SocketId { destination_port: port, ..any.clone() }, &mut sockets)?;
        }
    }

    // A connection that has not been accepted yet belongs to no process.
    sockets.remove(&0);
    Ok(sockets)
}

fn dump(
    netlink: &Socket,
    family: u8,
    states: StateFlags,
    socket_id: SocketId,
    sockets: &mut BTreeMap<u32, TcpSocket>,
) -> io::Result<()> {
    let request = InetRequest { family, protocol: IPPROTO_TCP, extensions: ExtensionFlags::empty(), states, socket_id };
    let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(request));
    request.header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    request.finalize();
    let mut octets = vec![0; request.buffer_len()];
    request.serialize(&mut octets);
    netlink.send(&octets, 0)?;

    let mut datagram = vec![0; DATAGRAM];
    loop {
        let length = netlink.recv(&mut datagram, 0)?;
        for octets in messages(&datagram, length) {
            match NetlinkMessage::deserialize(octets).map_err(io::Error::other)?.payload {
                NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(response)) => {
                    sockets.insert(response.header.inode, socket(&response.header));
                }
                NetlinkPayload::Error(error) => return Err(error.to_io()),
                NetlinkPayload::Done(done) if done.code != 0 => {
                    return Err(io::Error::from_raw_os_error(done.code.saturating_abs()));
                }
                _ => return Ok(()),
            }
        }
    }
}

fn socket(header: &InetResponseHeader) -> TcpSocket {
    let id = &header.socket_id;
    let remote = SocketAddr::new(id.destination_address.to_canonical(), id.destination_port);
    TcpSocket {
        local: SocketAddr::new(id.source_address.to_canonical(), id.source_port),
        remote: (header.state != TCP_LISTEN).then_some(remote),
    }
}
