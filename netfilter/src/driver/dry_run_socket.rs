//! Sends [dry runs](crate::dry_run), and reads their notes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use nix::sys::socket::{LinkAddr, MsgFlags, sendto};
use socket2::{Domain, Socket, Type};
use tokio::time::Instant;

use super::elements;
use super::netlink::Netlink;
use crate::dry_run::{NOTED_FOR, Packet, Stage, Trace};
use crate::table::Family;

/// The source ports, which tell the packets apart.
const PORTS: RangeInclusive<u16> = 32_768..=60_999;
/// Time for packets that the kernel has left to another thread. It handles most during the system call.
const BACKLOG: Duration = Duration::from_millis(20);

/// A packet socket at one end of a veth pair.
#[derive(Debug)]
pub struct DryRunSocket {
    socket: Socket,
    device: LinkAddr,
    table: String,
    netlink: Option<Netlink>,
    ports: std::iter::Cycle<RangeInclusive<u16>>,
}

impl DryRunSocket {
    /// Opens the socket at the device with this name, for the table with this name.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_RAW`, or the device is gone.
    pub fn open(output: &str, table: String) -> io::Result<Self> {
        let mut entries = nix::ifaddrs::getifaddrs()?.filter(|entry| entry.interface_name == output);
        let device = entries.find_map(|entry| entry.address?.as_link_addr().copied()).ok_or(ErrorKind::NotFound)?;
        let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None)?;
        Ok(Self { socket, device, table, netlink: None, ports: PORTS.cycle() })
    }

    /// Sends packets, and returns the trace of each; `None`: the table has not seen it.
    ///
    /// # Errors
    /// The device or the table is gone, or the process has stalled for so long that notes may have expired.
    pub async fn run(&mut self, packets: &[Packet]) -> io::Result<Vec<Option<Trace>>> {
        let began = Instant::now();
        let mut ports = Vec::new();
        for (packet, port) in packets.iter().zip(&mut self.ports) {
            let frame = packet.frame(self.device.addr().unwrap_or_default(), port);
            sendto(self.socket.as_raw_fd(), &frame, &self.device, MsgFlags::empty())?;
            ports.push(port);
        }

        let last_stages: BTreeSet<Stage> = packets.iter().map(|packet| packet.last_stage).collect();
        let mut traces = self.read(packets, &Vec::from_iter(last_stages))?;
        let has_ended = |(packet, port): (&Packet, _)| traces.get(port).is_some_and(|it| it.stage == packet.last_stage);
        if !packets.iter().zip(&ports).all(has_ended) {
            tokio::time::sleep(BACKLOG).await;
            traces = self.read(packets, &Stage::ALL)?;
        }

        if began.elapsed() + BACKLOG >= NOTED_FOR {
            return Err(ErrorKind::TimedOut.into());
        }
        Ok(ports.iter().map(|port| traces.get(port).copied()).collect())
    }

    /// The last of these stages for each source port.
    fn read(&mut self, packets: &[Packet], stages: &[Stage]) -> io::Result<BTreeMap<u16, Trace>> {
        // After an error the socket may hold the rest of a dump, so it is closed.
        let netlink = self.netlink.take().map_or_else(Netlink::open, Ok)?;
        let mut traces = BTreeMap::new();
        for family in Family::ALL {
            if packets.iter().all(|packet| Family::of(packet.destination) != family) {
                continue;
            }
            for &stage in stages {
                elements::read(&netlink, family, &self.table, stage.name(), |element| {
                    traces.extend(note(element.key).map(|(port, destination)| (port, Trace { stage, destination })));
                })?;
            }
        }
        self.netlink = Some(netlink);
        Ok(traces)
    }
}

/// The source port and the destination in the key of a note.
fn note(key: &[u8]) -> Option<(u16, IpAddr)> {
    let (&[high, low, _, _], address) = key.split_first_chunk()?;
    let ipv6 = address.first_chunk::<16>().copied().map(IpAddr::from);
    let ipv4 = address.first_chunk::<4>().copied().map(IpAddr::from);
    Some((u16::from_be_bytes([high, low]), ipv6.or(ipv4)?))
}
