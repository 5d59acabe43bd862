//! Counts the speakers on this node that check their links. A switch limits the ARP requests of a port, whichever process sends them.

use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Number of speakers that can be counted.
const PLACES: u32 = 4;

/// This speaker's abstract socket, by which the others count it.
pub(super) struct Registration {
    place: u32,
    _socket: UnixDatagram,
    /// The socket that connects to those of the others.
    probe: UnixDatagram,
}

impl Registration {
    /// `None`: all places are taken.
    pub(super) fn new() -> Option<Self> {
        let bind = |place| Some((place, UnixDatagram::bind_addr(&address(place).ok()?).ok()?));
        let (place, socket) = (0..PLACES).find_map(bind)?;
        Some(Self { place, _socket: socket, probe: UnixDatagram::unbound().ok()? })
    }

    pub(super) fn others(&self) -> u32 {
        let is_taken = |place| address(place).and_then(|address| self.probe.connect_addr(&address)).is_ok();
        (0..PLACES).map(|place| u32::from(place != self.place && is_taken(place))).sum()
    }
}

fn address(place: u32) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("ferrolb/link-check/{place}"))
}
