//! The connections of conntrack, read in slices, and their deletion.
#![expect(clippy::wildcard_enum_match_arm, reason = "enums of netlink grow with the kernel")]

use std::io::{self, ErrorKind};
use std::time::Duration;

use netlink_packet_netfilter::conntrack::{
    ConntrackAttribute, ConntrackMessage, IPTuple, ProtoInfo, ProtoInfoTCP, ProtoTuple, Protocol, Status, Tuple,
};
use netlink_packet_netfilter::{NetfilterMessageInner, NetfilterProtoFamily};

use super::netlink::Netlink;
use crate::connection::Connection;
use crate::table::Family;

/// The states from `TCP_CONNTRACK_SYN_SENT` to `TCP_CONNTRACK_CLOSE_WAIT`, in which at least one side may still send.
const OPEN: std::ops::RangeInclusive<u8> = 1..=5;

/// A running dump.
#[derive(Debug)]
pub struct Conntrack(Netlink);

// === impl Conntrack ===

impl Conntrack {
    /// Starts a dump of both families.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub fn dump() -> io::Result<Self> {
        let netlink = Netlink::open()?;
        netlink.dump(NetfilterProtoFamily::Unspec, ConntrackMessage::Get(Vec::new()))?;
        Ok(Self(netlink))
    }

    /// Hands the connections among the next hundred or so entries to `take`. Returns whether more follow.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_ADMIN`, or the kernel `CONFIG_NF_CT_NETLINK`.
    pub fn read_slice(&mut self, mut take: impl FnMut(Connection)) -> io::Result<bool> {
        self.0.receive(|object| {
            if let NetfilterMessageInner::Conntrack(ConntrackMessage::New(attributes)) = object
                && let Some(connection) = connection(&attributes)
            {
                take(connection);
            }
        })
    }

    /// Deletes the entries of connections. One that is gone already is no error.
    ///
    /// # Errors
    /// As for reading.
    pub fn delete(connections: &[Connection]) -> io::Result<()> {
        if connections.is_empty() {
            return Ok(());
        }

        let netlink = Netlink::open()?;
        for Connection { is_tcp, source, destination, .. } in connections {
            let addresses = vec![IPTuple::SourceAddress(source.ip()), IPTuple::DestinationAddress(destination.ip())];
            let ports = vec![
                ProtoTuple::Protocol(if *is_tcp { Protocol::Tcp } else { Protocol::Udp }),
                ProtoTuple::SourcePort(source.port()),
                ProtoTuple::DestinationPort(destination.port()),
            ];
            let tuple = ConntrackAttribute::CtaTupleOrig(vec![Tuple::Ip(addresses), Tuple::Proto(ports)]);

            // Only errors are answered.
            if let Err(error) = netlink.request(Family::of(source.ip()), ConntrackMessage::Delete(vec![tuple]))
                && !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotFound)
            {
                return Err(error);
            }
        }
        Ok(())
    }
}

fn connection(attributes: &[ConntrackAttribute]) -> Option<Connection> {
    // The order is that of `ctnetlink_fill_info` in Linux.
    let [ConntrackAttribute::CtaTupleOrig(original), ConntrackAttribute::CtaTupleReply(reply), others @ ..] =
        attributes
    else {
        return None;
    };
    let mut connection = of_tuple(original)?;
    let reply = of_tuple(reply)?;

    let mut is_open = !connection.is_tcp;
    for attribute in others {
        match attribute {
            ConntrackAttribute::CtaStatus(status) => {
                connection.has_reply = status.contains(Status::SeenReply);
                connection.endpoint = status.contains(Status::DstNat).then_some(reply.source.ip());
                connection.masqueraded = status.contains(Status::SrcNat).then_some((reply.destination, reply.source));
            }
            ConntrackAttribute::CtaTimeout(seconds) => connection.timeout = Duration::from_secs((*seconds).into()),
            ConntrackAttribute::CtaMark(mark) => connection.mark = *mark,
            ConntrackAttribute::CtaProtoInfo(info) => {
                let [ProtoInfo::TCP(tcp)] = &info[..] else { return None };
                is_open = tcp.iter().any(|each| matches!(each, ProtoInfoTCP::State(state) if OPEN.contains(state)));
            }
            _ => {}
        }
    }
    is_open.then_some(connection)
}

fn of_tuple(tuple: &[Tuple]) -> Option<Connection> {
    // The order is that of `ctnetlink_dump_tuples` in Linux.
    let [Tuple::Ip(addresses), Tuple::Proto(ports), ..] = tuple else { return None };
    let [IPTuple::SourceAddress(source), IPTuple::DestinationAddress(destination)] = addresses[..] else { return None };
    let [ProtoTuple::Protocol(protocol), ProtoTuple::SourcePort(from), ProtoTuple::DestinationPort(to)] = &ports[..]
    else {
        return None;
    };

    matches!(protocol, Protocol::Tcp | Protocol::Udp).then(|| Connection {
        is_tcp: *protocol == Protocol::Tcp,
        source: (source, *from).into(),
        destination: (destination, *to).into(),
        endpoint: None,
        masqueraded: None,
        has_reply: false,
        timeout: Duration::ZERO,
        mark: 0,
    })
}
