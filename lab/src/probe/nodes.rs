//! Nodes as the client sees them: those that did not answer pings had died or lost their network.

use std::fmt;
use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::str::FromStr;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use rtnetlink::Handle;
use rtnetlink::packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourMessage};
use socket2::{Domain, Protocol, Socket, Type};

use crate::error::{Error, system};
use crate::layout::Mac;

/// Interval between two pings of a node.
pub(super) const PING_EVERY: Duration = Duration::from_millis(10);
/// Number of unanswered pings in a row after which a node counts as unreachable.
const UNANSWERED: u32 = 5;
/// Time after a node was unreachable within which a reset is attributed to that: other nodes have taken its addresses over by then.
const AFTERMATH: Duration = Duration::from_secs(5);

/// A node that may own addresses and have backends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeAddress {
    /// Name of the node.
    pub name: String,
    /// The node's hardware address.
    pub mac: Mac,
    /// One of the node's own IP addresses.
    pub address: IpAddr,
}

/// The nodes, and when each was last unreachable.
#[derive(Debug)]
pub(super) struct Nodes(Vec<Node>);

/// A probed node.
#[derive(Debug)]
struct Node {
    name: String,
    socket: Socket,
    unanswered: u32,
    /// The last time at which the node was unreachable.
    unreachable_at: Option<Instant>,
}

// === impl NodeAddress ===

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{},{}", self.name, self.mac, self.address)
    }
}

impl FromStr for NodeAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split(',');
        let mut next = || parts.next().ok_or("must be NAME,MAC,IP");
        let name = next()?.to_owned();
        let mac = next()?.parse().map_err(|_bad| "the second part must be a hardware address")?;
        let address = next()?.parse().map_err(|_bad| "the third part must be an IP address")?;
        Ok(Self { name, mac, address })
    }
}

// === impl Nodes ===

impl Nodes {
    pub(super) fn new(nodes: &[NodeAddress]) -> Result<Self, Error> {
        let node = |node: &NodeAddress| -> io::Result<Node> {
            let protocol = if node.address.is_ipv4() { Protocol::ICMPV4 } else { Protocol::ICMPV6 };
            let address = SocketAddr::new(node.address, 0);
            let socket = Socket::new(Domain::for_address(address), Type::RAW, Some(protocol))?;
            socket.set_nonblocking(true)?;
            socket.connect(&address.into())?;
            Ok(Node { name: node.name.clone(), socket, unanswered: 0, unreachable_at: None })
        };
        Ok(Self(nodes.iter().map(node).collect::<io::Result<_>>().map_err(system("make sockets for pings"))?))
    }

    /// Reads the replies since the last call, and pings all nodes again.
    pub(super) fn ping(&mut self, now: Instant) {
        for node in &mut self.0 {
            node.unanswered += 1;
            // Any packet from the node counts as a reply.
            while node.socket.recv(&mut [MaybeUninit::uninit(); 64]).is_ok() {
                node.unanswered = 0;
            }
            if node.unanswered > UNANSWERED {
                node.unreachable_at = Some(now);
            }
            // A ping that cannot be sent counts as unanswered.
            node.socket.send(echo_request(&node.socket)).ok();
        }
    }

    /// Whether the owner or the backend's node was unreachable while a connection was open, shortly before it broke. Without an
    /// owner, every node counts: routers send to all of them.
    pub(super) fn were_unreachable(
        &self,
        owner: Option<&str>,
        backend: &str,
        (opened, broken): (Instant, Instant),
    ) -> bool {
        let since = broken.checked_sub(AFTERMATH).map_or(opened, |recent| recent.max(opened));
        let concerned = |node: &&Node| owner.is_none_or(|owner| owner == node.name) || backend == node.name;
        self.0
            .iter()
            .filter(concerned)
            .any(|node| node.unreachable_at.is_some_and(|unreachable_at| unreachable_at >= since))
    }
}

/// An echo request (RFC 792, RFC 4443) with identifier and sequence number 0. The kernel writes the checksum of IPv6.
fn echo_request(socket: &Socket) -> &'static [u8] {
    match socket.protocol() {
        Ok(Some(Protocol::ICMPV6)) => &[128, 0, 0, 0, 0, 0, 0, 0],
        Ok(_) | Err(_) => &[8, 0, 0xf7, 0xff, 0, 0, 0, 0],
    }
}

/// The node that this host sends packets for `address` to; none where it is no neighbour.
pub(super) async fn owner(kernel: &Handle, address: IpAddr, nodes: &[NodeAddress]) -> Option<String> {
    let mut neighbours = pin!(kernel.neighbour().dump().execute());
    while let Some(Ok(neighbour)) = neighbours.next().await {
        if let Some((ip, mac)) = entry(&neighbour)
            && ip == address
        {
            return nodes.iter().find(|node| node.mac == mac).map(|node| node.name.clone());
        }
    }
    None
}

/// The addresses of a neighbour, if its hardware address is known.
fn entry(neighbour: &NeighbourMessage) -> Option<(IpAddr, Mac)> {
    let (mut ip, mut mac) = (None, None);
    for attribute in &neighbour.attributes {
        if let NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) = attribute {
            ip = Some(IpAddr::V4(*address));
        } else if let NeighbourAttribute::Destination(NeighbourAddress::Inet6(address)) = attribute {
            ip = Some(IpAddr::V6(*address));
        } else if let NeighbourAttribute::LinkLayerAddress(address) = attribute {
            mac = address.as_slice().try_into().ok().map(Mac);
        }
    }
    ip.zip(mac)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    #[test]
    fn a_node_survives_the_command_line() {
        let node = NodeAddress {
            name: "node-1".to_owned(),
            mac: Mac([2, 0, 0, 0, 0, 1]),
            address: "fd00:10:10::11".parse().unwrap(),
        };
        assert_eq!(node.to_string().parse(), Ok(node));
        for wrong in ["", "node-1", "node-1,x,10.10.0.11", "node-1,02:00:00:00:00:01,x"] {
            assert!(wrong.parse::<NodeAddress>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_reset_is_unavoidable_if_owner_or_backend_was_unreachable_meanwhile() {
        let begin = clock::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let node = |name: &str, unreachable_at| Node {
            name: name.to_owned(),
            socket: Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap(),
            unanswered: 0,
            unreachable_at,
        };
        let nodes = Nodes(vec![node("a", Some(at(20))), node("b", None), node("c", None)]);
        assert!(nodes.were_unreachable(Some("a"), "b", (begin, at(21))));
        assert!(nodes.were_unreachable(Some("b"), "a", (begin, at(21))));
        assert!(nodes.were_unreachable(None, "b", (begin, at(21))), "routers lead to all nodes");
        assert!(!nodes.were_unreachable(Some("b"), "c", (begin, at(21))), "neither was away");
        assert!(
            !nodes.were_unreachable(Some("a"), "b", (at(21), at(22))),
            "it was back before the connection was opened"
        );
        assert!(!nodes.were_unreachable(Some("a"), "b", (begin, at(26))), "the connection has outlived that");
    }
}
