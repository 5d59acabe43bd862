//! System calls without a safe interface: binding packet sockets to an interface and protocol, their groups, and
//! registration with the event loop.
#![expect(
    unsafe_code,
    reason = "packet sockets have no safe interface, and AsyncFd trusts the descriptor that it gets"
)]

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use pnet_base::MacAddr;
use socket2::{SockAddr, SockAddrStorage, Socket};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Binds `socket` (`AF_PACKET`) to `protocol` (an ethertype, host byte order) on the interface of `index`: from now on it
/// receives what its filter lets through. See `packet(7)`.
pub(super) fn bind(socket: &Socket, protocol: u16, index: u32) -> io::Result<()> {
    let mut storage = SockAddrStorage::zeroed();
    // SAFETY: sockaddr_ll is a sockaddr type of this platform, smaller than the storage, and valid for any bytes.
    let address = unsafe { storage.view_as::<libc::sockaddr_ll>() };
    address.sll_family = libc::sa_family_t::try_from(libc::AF_PACKET).unwrap_or_default();
    address.sll_protocol = protocol.to_be();
    address.sll_ifindex = kernel_index(index)?;
    let len = libc::socklen_t::try_from(size_of::<libc::sockaddr_ll>()).unwrap_or_default();
    // SAFETY: the first `len` bytes of the storage are the sockaddr_ll just written.
    let address = unsafe { SockAddr::new(storage, len) };
    socket.bind(&address)
}

/// Joins or leaves the multicast group `mac` with `socket` (`AF_PACKET`) on the interface `index`, so that the network
/// card receives the group. See `packet(7)`.
pub(super) fn receive_group(socket: &Socket, index: u32, mac: MacAddr, member: bool) -> io::Result<()> {
    let mut mr_address = [0; 8];
    for (byte, octet) in mr_address.iter_mut().zip(mac.octets()) {
        *byte = octet;
    }
    let request = libc::packet_mreq {
        mr_ifindex: kernel_index(index)?,
        mr_type: libc::c_ushort::try_from(libc::PACKET_MR_MULTICAST).unwrap_or_default(),
        mr_alen: 6,
        mr_address,
    };
    let option = if member { libc::PACKET_ADD_MEMBERSHIP } else { libc::PACKET_DROP_MEMBERSHIP };
    let len = libc::socklen_t::try_from(size_of::<libc::packet_mreq>()).unwrap_or_default();
    // SAFETY: the descriptor is open while `socket` lives, and the value is a packet_mreq of `len` bytes.
    let result = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_PACKET, option, std::ptr::from_ref(&request).cast(), len)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Registers `file` with the event loop of the current thread. It must be in nonblocking mode.
pub(super) fn register<T: Into<OwnedFd> + AsRawFd>(file: T, interest: Interest) -> io::Result<AsyncFd<T>> {
    // SAFETY: sockets and files own their descriptor, which is what `Into<OwnedFd>` stands for, and name the same one
    // until they are dropped; nothing here takes them out of the `AsyncFd` or replaces them.
    let registered = unsafe { AsyncFd::register_with_interest(file, interest) };
    registered.map_err(|refused| refused.into_parts().1)
}

fn kernel_index(index: u32) -> io::Result<libc::c_int> {
    libc::c_int::try_from(index).map_err(|_out_of_range| io::Error::from_raw_os_error(libc::ENODEV))
}
