//! Sends [dry runs](crate::dry_run), and reads their notes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use netlink_packet_core::{NLA_HEADER_SIZE, NlasIterator};
use netlink_packet_netfilter::nftables::NfTablesMessage;
use nix::sys::socket::{LinkAddr, MsgFlags, sendto};
use socket2::{Domain, Socket, Type};
use tokio::time::Instant;

use super::messages;
use super::netlink::Netlink;
use crate::dry_run::{NOTED_FOR, Packet, Stage, Trace};
use crate::table::Family;

/// Length of `nlmsghdr` and `nfgenmsg`.
const HEADERS_LEN: usize = 20;
// From `linux/netfilter/nf_tables.h`.
const NFTA_SET_ELEM_LIST_ELEMENTS: u16 = 3;
const NFTA_LIST_ELEM: u16 = 1;
const NFTA_SET_ELEM_KEY: u16 = 1;
const NFTA_DATA_VALUE: u16 = 1;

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
    fn read(&self, packets: &[Packet], stages: &[Stage]) -> io::Result<BTreeMap<u16, Trace>> {
        let netlink = Netlink::open()?;
        let mut traces = BTreeMap::new();
        for family in Family::ALL {
            if packets.iter().all(|packet| Family::of(packet.destination) != family) {
                continue;
            }
            for &stage in stages {
                let request = NfTablesMessage::GetSetElement(messages::elements(&self.table, stage.set(), Vec::new()));
                let mut found = Vec::new();
                netlink.dump(family.into(), request)?;
                while netlink.receive_encoded(|message| found.extend(notes(message)))? {}
                for (port, destination) in found {
                    traces.insert(port, Trace { stage, destination });
                }
            }
        }
        Ok(traces)
    }
}

/// The source ports and destinations in one message of a set's dump.
///
/// The decoder of netlink-packet-netfilter formats the whole list as text for each element, which takes quadratic time.
fn notes(message: &[u8]) -> impl Iterator<Item = (u16, IpAddr)> {
    let lists = attributes(message.get(HEADERS_LEN..).unwrap_or_default(), NFTA_SET_ELEM_LIST_ELEMENTS);
    lists.flat_map(|list| attributes(list, NFTA_LIST_ELEM)).filter_map(note)
}

/// The values of the attributes of one kind.
fn attributes(octets: &[u8], kind: u16) -> impl Iterator<Item = &[u8]> {
    let all = NlasIterator::new(octets).map_while(Result::ok);
    all.filter(move |attribute| attribute.kind() == kind).filter_map(|attribute| {
        let end = usize::from(attribute.length());
        attribute.into_inner().get(NLA_HEADER_SIZE..end)
    })
}

fn note(element: &[u8]) -> Option<(u16, IpAddr)> {
    let key = attributes(attributes(element, NFTA_SET_ELEM_KEY).next()?, NFTA_DATA_VALUE).next()?;
    let (&[high, low, _, _], address) = key.split_first_chunk()?;
    let ipv6 = address.first_chunk::<16>().copied().map(IpAddr::from);
    let ipv4 = address.first_chunk::<4>().copied().map(IpAddr::from);
    Some((u16::from_be_bytes([high, low]), ipv6.or(ipv4)?))
}

#[cfg(test)]
mod tests {
    use netlink_packet_core::{DefaultNla, Emitable as _};
    use proptest::prelude::*;

    use super::*;

    fn attribute(kind: u16, value: Vec<u8>) -> Vec<u8> {
        let attribute = DefaultNla::new(kind, value);
        let mut octets = vec![0; attribute.buffer_len()];
        attribute.emit(&mut octets);
        octets
    }

    proptest! {
        #[test]
        fn all_notes_are_read_whatever_follows_them(expected: Vec<(u16, [u8; 4])>, noise: Vec<u8>) {
            let key = |(port, address): &(u16, [u8; 4])| [&port.to_be_bytes()[..], &[0; 2], address].concat();
            let list = expected.iter().flat_map(|note| attribute(1, attribute(1, attribute(1, key(note))))).collect();
            let found: Vec<_> = notes(&[vec![0; HEADERS_LEN], attribute(3, list), noise].concat()).collect();
            let expected: Vec<_> = expected.into_iter().map(|(port, address)| (port, IpAddr::from(address))).collect();
            prop_assert!(found.starts_with(&expected));
        }
    }
}
