//! Sends [dry runs](crate::dry_run), and reads their notes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use netlink_packet_netfilter::nftables::{
    DataAttribute, ListAttribute, NfTablesMessage, SetElementAttribute, SetElementList,
};
use nix::sys::socket::{LinkAddr, MsgFlags, sendto};
use socket2::{Domain, Socket, Type};
use tokio::time::Instant;

use super::messages;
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
        Ok(Self { socket, device, table, ports: PORTS.cycle() })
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

        let mut traces = self.read(packets, &[Stage::Passed])?;
        if !ports.iter().all(|port| traces.contains_key(port)) {
            tokio::time::sleep(BACKLOG).await;
            traces = self.read(packets, &Stage::ALL)?;
        }

        if began.elapsed() + BACKLOG >= NOTED_FOR {
            return Err(ErrorKind::TimedOut.into());
        }
        Ok(ports.iter().map(|port| traces.get(port).copied()).collect())
    }

    /// The last of these stages for each source port.
    fn read(&self, packets: &[Packet], stages: &[Stage]) -> io::Result<BTreeMap<u16, Trace>> {
        let netlink = Netlink::open()?;
        let mut traces = BTreeMap::new();
        for family in Family::ALL {
            if packets.iter().all(|packet| Family::of(packet.destination) != family) {
                continue;
            }
            for &stage in stages {
                let request = NfTablesMessage::GetSetElement(messages::elements(&self.table, stage.set(), Vec::new()));
                for (port, destination) in notes(&netlink.list(family.into(), request)?) {
                    traces.insert(port, Trace { stage, destination });
                }
            }
        }
        Ok(traces)
    }
}

/// The source ports and destinations in the dump of a set.
fn notes(messages: &[NfTablesMessage]) -> Vec<(u16, IpAddr)> {
    let mut found = Vec::new();
    for message in messages {
        let NfTablesMessage::NewSetElement(message) = message else { continue };
        for attribute in &message.attributes {
            if let SetElementList::Elements(elements) = attribute {
                found.extend(elements.iter().filter_map(note));
            }
        }
    }
    found
}

fn note(element: &ListAttribute<SetElementAttribute>) -> Option<(u16, IpAddr)> {
    let ListAttribute::Element(attributes) = element else { return None };
    let SetElementAttribute::Key(DataAttribute::Value(key)) = attributes.first()? else { return None };
    let (&[high, low, _, _], address) = key.split_first_chunk()?;
    let ipv6 = address.first_chunk::<16>().copied().map(IpAddr::from);
    let ipv4 = address.first_chunk::<4>().copied().map(IpAddr::from);
    Some((u16::from_be_bytes([high, low]), ipv6.or(ipv4)?))
}
