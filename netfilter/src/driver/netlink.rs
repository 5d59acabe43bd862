//! A netlink socket of netfilter. The kernel handles each request during the system call, so nothing here waits.

use std::io::{self, ErrorKind};

use netlink_packet_core::{DecodeError, NLM_F_DUMP, NLM_F_REQUEST, NetlinkBuffer, NetlinkMessage, NetlinkPayload};
use netlink_packet_netfilter::nftables::NfTablesMessage;
use netlink_packet_netfilter::none::ControlMessage;
use netlink_packet_netfilter::{NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily};
use netlink_sys::Socket;
use nix::libc::NETLINK_NETFILTER;
use nix::sys::socket::{setsockopt, sockopt};
use rustix::buffer::spare_capacity;
use rustix::net::{RecvFlags, recv};

use crate::table::Family;

/// Longest datagram of the kernel: that of a dump.
const DATAGRAM: usize = 1 << 16;
/// `NFNL_SUBSYS_NFTABLES`.
const NFTABLES: u16 = 10;

/// The socket.
#[derive(Debug)]
pub(super) struct Netlink {
    pub(super) socket: Socket,
}

/// The messages of one transaction of nftables.
#[derive(Debug)]
pub(super) struct Batch(Vec<u8>);

// === impl Netlink ===

impl Netlink {
    pub(super) fn open() -> io::Result<Self> {
        let socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.set_nonblocking(true)?;
        socket.set_cap_ack(true)?;
        Ok(Self { socket })
    }

    /// Commits a transaction: the kernel applies all of it or nothing.
    pub(super) fn commit(&self, mut batch: Batch) -> io::Result<()> {
        batch.delimit(ControlMessage::BatchEnd);
        // A transaction is one datagram. In a user namespace the size is limited by `net.core.wmem_max`.
        let size = batch.0.len().max(DATAGRAM);
        if setsockopt(&self.socket, sockopt::SndBufForce, &size).is_err() {
            setsockopt(&self.socket, sockopt::SndBuf, &size)?;
        }
        self.socket.send(&batch.0, 0)?;

        // Only errors are answered. The first one causes the others.
        let mut result = Ok(());
        loop {
            match self.receive(drop) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return result,
                Err(error) if result.as_ref().err().is_none_or(is_overflow) => result = Err(error),
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// All objects of nftables that a request selects in one family.
    pub(super) fn list(
        &self,
        family: NetfilterProtoFamily,
        request: NfTablesMessage,
    ) -> io::Result<Vec<NfTablesMessage>> {
        let mut objects = Vec::new();
        let mut take = |object| {
            if let NetfilterMessageInner::NfTables(object) = object {
                objects.push(object);
            }
        };
        self.dump(family, request)?;
        while self.receive(&mut take)? {}
        Ok(objects)
    }

    /// The object of nftables that a request names; `None`: it does not exist.
    pub(super) fn get(&self, family: Family, request: NfTablesMessage) -> io::Result<Option<NfTablesMessage>> {
        match self.request(family, request) {
            Ok(Some(NetfilterMessageInner::NfTables(object))) => Ok(Some(object)),
            Ok(_) => Err(ErrorKind::InvalidData.into()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a request, and returns its answer if that can be decoded. The error is `WouldBlock` if there is none.
    pub(super) fn request(
        &self,
        family: Family,
        request: impl Into<NetfilterMessageInner>,
    ) -> io::Result<Option<NetfilterMessageInner>> {
        let mut octets = Vec::new();
        encode(&mut octets, NetfilterMessage::new(header(family.into(), 0), request), 0);
        self.socket.send(&octets, 0)?;
        let mut answer = None;
        self.receive(|object| answer = Some(object))?;
        Ok(answer)
    }

    /// Requests a dump. [`receive`](Self::receive) reads it.
    pub(super) fn dump(
        &self,
        family: NetfilterProtoFamily,
        request: impl Into<NetfilterMessageInner>,
    ) -> io::Result<()> {
        let mut octets = Vec::new();
        encode(&mut octets, NetfilterMessage::new(header(family, 0), request), NLM_F_DUMP);
        self.socket.send(&octets, 0).map(drop)
    }

    /// Hands each object of the next datagram to `take`. Returns whether more follow.
    pub(super) fn receive(&self, mut take: impl FnMut(NetfilterMessageInner)) -> io::Result<bool> {
        self.receive_encoded(|octets| {
            // An object of a newer kernel that cannot be decoded does not hide the others.
            if let Ok(NetlinkPayload::InnerMessage(object)) = decode(octets) {
                take(object.inner);
            }
        })
    }

    /// Like [`receive`](Self::receive), but gives each object as its netlink message.
    pub(super) fn receive_encoded(&self, mut take: impl FnMut(&[u8])) -> io::Result<bool> {
        for octets in messages(&datagram(&self.socket)?) {
            if i32::from(NetlinkBuffer::new(octets).message_type()) >= nix::libc::NLMSG_MIN_TYPE {
                take(octets);
                continue;
            }
            match decode(octets) {
                Ok(NetlinkPayload::Error(error)) => return Err(error.to_io()),
                Ok(NetlinkPayload::Done(done)) if done.code != 0 => {
                    return Err(io::Error::from_raw_os_error(done.code.saturating_abs()));
                }
                Ok(_) => return Ok(false),
                Err(_) => {}
            }
        }
        Ok(true)
    }
}

fn decode(octets: &[u8]) -> Result<NetlinkPayload<NetfilterMessage>, DecodeError> {
    Ok(NetlinkMessage::deserialize(octets)?.payload)
}

// === impl Batch ===

impl Batch {
    pub(super) fn new() -> Self {
        let mut batch = Self(Vec::new());
        batch.delimit(ControlMessage::BatchBegin);
        batch
    }

    pub(super) fn push(&mut self, family: Family, message: impl Into<NetfilterMessageInner>, flags: u16) {
        encode(&mut self.0, NetfilterMessage::new(header(family.into(), 0), message), flags);
    }

    fn delimit(&mut self, message: ControlMessage) {
        encode(
            &mut self.0,
            NetfilterMessage::new(header(NetfilterProtoFamily::Unspec, NFTABLES), NetfilterMessageInner::None(message)),
            0,
        );
    }
}

/// Whether the kernel has dropped messages because the socket's buffer was full.
pub(super) fn is_overflow(error: &io::Error) -> bool {
    error.raw_os_error() == Some(nix::errno::Errno::ENOBUFS as i32)
}

fn datagram(socket: &Socket) -> io::Result<Vec<u8>> {
    let mut datagram = Vec::with_capacity(DATAGRAM);
    recv(socket, spare_capacity(&mut datagram), RecvFlags::empty())?;
    Ok(datagram)
}

/// The messages of a datagram.
fn messages(mut datagram: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = NetlinkBuffer::new_checked(datagram).ok()?.length() as usize;
        let message = datagram.get(..length)?;
        datagram = datagram.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    })
}

impl From<Family> for NetfilterProtoFamily {
    fn from(family: Family) -> Self {
        match family {
            Family::Ipv4 => Self::IPv4,
            Family::Ipv6 => Self::IPv6,
            Family::Arp => Self::ARP,
            Family::Netdev => Self::NetDev,
        }
    }
}

fn header(family: NetfilterProtoFamily, resource: u16) -> NetfilterHeader {
    NetfilterHeader::new(family, 0, resource)
}

fn encode(octets: &mut Vec<u8>, message: NetfilterMessage, flags: u16) {
    let mut message = NetlinkMessage::from(message);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();

    let mut encoded = vec![0; message.header.length as usize];
    message.serialize(&mut encoded);
    octets.extend(encoded);
}
