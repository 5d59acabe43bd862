//! Helpers for system calls.

use std::io;

use nix::libc;
use nix::net::if_::if_nametoindex;
use socket2::{SockAddr, SockAddrStorage, Socket};

/// Current index of the named interface or VRF device; `None` without a name, or if no device has it.
pub(super) fn device_index(name: Option<&str>) -> Option<u32> {
    if_nametoindex(name?).ok()
}

pub(super) fn io_error(error: nix::Error) -> io::Error {
    io::Error::from(error)
}

/// Binds a packet socket to the frames that a link receives and sends. See `packet(7)`.
#[expect(unsafe_code, reason = "packet sockets have no safe interface")]
pub(super) fn bind_to_link(socket: &Socket, index: u32) -> io::Result<()> {
    let mut storage = SockAddrStorage::zeroed();
    let len = storage.size_of();
    // SAFETY: sockaddr_ll is a sockaddr type of this platform, smaller than the storage, and valid for any bytes.
    let link = unsafe { storage.view_as::<libc::sockaddr_ll>() };
    link.sll_family = libc::AF_PACKET.try_into().map_err(io::Error::other)?;
    link.sll_protocol = u16::try_from(libc::ETH_P_ALL).map_err(io::Error::other)?.to_be();
    link.sll_ifindex = index.try_into().map_err(io::Error::other)?;
    // SAFETY: the whole storage is initialised, and begins with that sockaddr_ll.
    socket.bind(&unsafe { SockAddr::new(storage, len) })
}
