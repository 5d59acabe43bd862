//! Packet sockets that send echo packets, and see those of both ends in both directions: one on each link with a session.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::os::fd::{AsFd as _, BorrowedFd};

use socket2::{Domain, SockFilter, Socket, Type};

use super::log::Log;
use super::sys::bind_to_link;
use crate::frame::Frame;
use crate::wire::{ECHO_PORT, SINGLE_HOP_PORT};

/// Bytes of a frame that are read: more than the longest headers and the discriminators.
const SNAP_LEN: u8 = 128;
/// Maximum number of frames read from one socket per iteration: more than its buffer holds.
const READ_LIMIT: usize = 1024;

/// The sockets by the index of their link; `None`: it cannot be opened.
#[derive(Debug, Default)]
pub(super) struct EchoSockets(BTreeMap<u32, Option<Socket>>);

impl EchoSockets {
    /// Opens the sockets of these links, and closes the others.
    pub(super) fn set_links(&mut self, links: &BTreeSet<u32>, log: &mut Log) {
        let unused: Vec<u32> = self.0.keys().copied().filter(|link| !links.contains(link)).collect();
        for socket in unused.iter().filter_map(|link| self.0.remove(link)) {
            // Closing a packet socket blocks for longer than a short detection time.
            log.log(move || drop(socket));
        }

        for &link in links {
            self.0.entry(link).or_insert_with(|| match open(link) {
                Ok(socket) => Some(socket),
                Err(error) => {
                    log.log(
                        move || tracing::info!(link, %error, "BFD runs without echo packets, which need CAP_NET_RAW"),
                    );
                    None
                }
            });
        }
    }

    pub(super) fn descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.0.values().flatten().map(Socket::as_fd)
    }

    /// The queued frames, each with its link.
    pub(super) fn receive(&mut self) -> Vec<(u32, Frame)> {
        let mut frames = Vec::new();
        let mut buffer = [0; SNAP_LEN as usize];
        for (link, socket) in &mut self.0 {
            let Some(socket) = socket else { continue };
            for _ in 0..READ_LIMIT {
                let Ok(len) = socket.read(&mut buffer) else { break };
                frames.extend(buffer.get(..len).and_then(Frame::decode).map(|frame| (*link, frame)));
            }
        }
        frames
    }

    /// Sends a frame. One that cannot be sent does not return, which its session notices.
    pub(super) fn send(&self, link: u32, frame: &[u8]) {
        if let Some(Some(socket)) = self.0.get(&link) {
            socket.send(frame).ok();
        }
    }
}

fn open(link: u32) -> io::Result<Socket> {
    const LOAD_HALF: u16 = 0x28;
    const LOAD_BYTE: u16 = 0x30;
    const LOAD_HEADER_LEN: u16 = 0xb1;
    const LOAD_HALF_AFTER_HEADER: u16 = 0x48;
    const IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;

    // "ip and udp and dst port (3784 or 3785)"
    let filter = [
        SockFilter::new(LOAD_HALF, 0, 0, 12),
        SockFilter::new(IF_EQUAL, 0, 7, 0x0800),
        SockFilter::new(LOAD_BYTE, 0, 0, 23),
        SockFilter::new(IF_EQUAL, 0, 5, 17),
        SockFilter::new(LOAD_HEADER_LEN, 0, 0, 14),
        SockFilter::new(LOAD_HALF_AFTER_HEADER, 0, 0, 16),
        SockFilter::new(IF_EQUAL, 1, 0, SINGLE_HOP_PORT.into()),
        SockFilter::new(IF_EQUAL, 0, 1, ECHO_PORT.into()),
        SockFilter::new(RETURN, 0, 0, SNAP_LEN.into()),
        SockFilter::new(RETURN, 0, 0, 0),
    ];
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking().cloexec(), None)?;
    socket.attach_filter(&filter)?;
    bind_to_link(&socket, link)?;
    Ok(socket)
}
