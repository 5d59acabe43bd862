//! Probes nodes that have left gossip. Routes to the pods of unreachable nodes are removed at once; with `--fail-endpoints` the nodes are
//! also reported to the controller.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_api::v1alpha1::UnreachableNode;
use ferrolb_gossip::{NodeName, View};
use ferrolb_source::Writer;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::clock::{now, sleep_until};
use crate::reachability::{Probe, ProbeResult, Prober, Unreachable};

/// Time until a report that could not be written is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// The unreachable nodes.
pub(super) type UnreachableNodes = BTreeMap<NodeName, Unreachable>;

/// Probes the members of gossip until gossip stops.
pub(super) fn watch(view: watch::Receiver<Arc<View>>, tasks: &TaskTracker) -> watch::Receiver<UnreachableNodes> {
    let (publish, unreachable) = watch::channel(BTreeMap::new());
    tasks.spawn(probe_all(view, publish));
    unreachable
}

/// Probes the members of gossip and reports unreachable ones until `cancel`.
pub(super) fn follow(
    node: &str,
    view: watch::Receiver<Arc<View>>,
    writer: Writer,
    tasks: &TaskTracker,
    cancel: &CancellationToken,
) -> watch::Receiver<UnreachableNodes> {
    let (publish, unreachable) = watch::channel(BTreeMap::new());
    tasks.spawn(cancel.clone().run_until_cancelled_owned(probe_all(view, publish)));
    tasks.spawn(cancel.clone().run_until_cancelled_owned(report(node.to_owned(), writer, unreachable.clone())));
    unreachable
}

async fn probe_all(mut view: watch::Receiver<Arc<View>>, publish: watch::Sender<UnreachableNodes>) {
    let mut prober = Prober::default();
    let mut probes = JoinSet::new();
    view.mark_changed();
    loop {
        while let Some(next) = prober.poll(now()) {
            probes.spawn(async move { (probe(&next).await, next) });
        }
        let deadline = prober.next_deadline();
        tokio::select! {
            changed = view.changed() => {
                // The process ends with gossip.
                if changed.is_err() { return }
                let view = Arc::clone(&view.borrow_and_update());
                prober.members(now(), &view);
            }
            Some(Ok((result, probe))) = probes.join_next() => {
                tracing::debug!(node = %probe.node, ip = %probe.address.ip(), ?result, "probed");
                prober.result(now(), &probe, result);
            }
            () = sleep_until(deadline), if deadline.is_some() => {}
        }
        let unreachable = prober.unreachable();
        publish.send_if_modified(|published| {
            let changed = *published != unreachable;
            *published = unreachable;
            changed
        });
    }
}

/// Sends a probe, and waits for the first answer or for its timeout.
pub(super) async fn probe(probe: &Probe) -> ProbeResult {
    let ip = probe.address.ip();
    let is_member = probe.is_member;
    let mut pending = JoinSet::new();
    // Where this node may not ping, the ports decide.
    pending.spawn(async move { echo(ip, is_member).await.map_err(|_unknown| ErrorKind::TimedOut.into()) });
    for port in probe.tcp_ports() {
        pending.spawn(send_syn(SocketAddr::new(ip, *port)));
    }
    if let Some(port) = probe.udp_port() {
        pending.spawn(send_datagram(SocketAddr::new(ip, port)));
    }

    // A firewall may reject one port as if the host were unreachable, so only an answer ends the wait.
    let deadline = now() + probe.timeout();
    let mut result = ProbeResult::Silent;
    while let Ok(Some(Ok(outcome))) = tokio::time::timeout_at(deadline.into(), pending.join_next()).await {
        match outcome.map_or_else(|error| classify_error(error.kind()), |()| ProbeResult::Answered) {
            ProbeResult::Answered => return ProbeResult::Answered,
            ProbeResult::Failed => result = ProbeResult::Failed,
            ProbeResult::Silent => {}
        }
    }
    result
}

/// Waits for the answer to a SYN, and resets the connection before a listener can accept and log it.
async fn send_syn(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
    // Linux then delays the last ACK of the handshake by 200 ms (`tcp_rcv_synsent_state_process` in net/ipv4/tcp_input.c).
    socket.set_tcp_quickack(false)?;
    // Closing then sends a reset (`__tcp_close` in net/ipv4/tcp.c).
    socket.set_linger(Some(Duration::ZERO))?;
    TcpSocket::from_std_stream(socket.into()).connect(address).await.map(drop)
}

/// Sends an empty datagram, and waits for the error that an ICMP message causes (`udp(7)`, "Error handling").
async fn send_datagram(address: SocketAddr) -> io::Result<()> {
    let any = if address.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { IpAddr::from(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    socket.send(&[]).await?;

    socket.ready(Interest::ERROR).await?;
    Err(socket.take_error()?.unwrap_or_else(|| ErrorKind::TimedOut.into()))
}

/// Sends an ICMP echo request (RFC 792, RFC 4443 section 4.1), and waits for an ICMP message from the address. Needs `CAP_NET_RAW`.
///
/// Any message proves life, but only a reply shows that pings are answered: a member sends echo requests of its own.
async fn echo(ip: IpAddr, needs_reply: bool) -> io::Result<()> {
    // Identifier and sequence number are 0. The kernel fills in the checksum of ICMPv6.
    let (domain, protocol, request) = match ip {
        IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4, [8, 0, 0xf7, 0xff, 0, 0, 0, 0]),
        IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6, [128, 0, 0, 0, 0, 0, 0, 0]),
    };
    let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(protocol))?;
    socket.connect(&SocketAddr::new(ip, 0).into())?;
    let socket = std::net::UdpSocket::from(socket);
    // Until it was connected, the socket received the messages of all hosts.
    while socket.recv(&mut [0]).is_ok() {}

    let socket = UdpSocket::from_std(socket)?;
    socket.send(&request).await?;
    loop {
        // Only a raw socket of IPv4 delivers the IP header (`raw(7)`, RFC 3542 section 3). Replies have no options.
        let mut packet = [0; 21];
        socket.recv(&mut packet).await?;
        let is_reply = if ip.is_ipv4() { matches!(packet, [0x45, .., 0]) } else { matches!(packet, [129, ..]) };
        if is_reply || !needs_reply {
            return Ok(());
        }
    }
}

fn classify_error(error: ErrorKind) -> ProbeResult {
    if matches!(error, ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) {
        ProbeResult::Answered
    } else if matches!(error, ErrorKind::HostUnreachable | ErrorKind::TimedOut) {
        ProbeResult::Silent
    } else {
        // No route, no permission or no descriptor: this says nothing about the other node.
        ProbeResult::Failed
    }
}

/// Writes a report at each change, and an empty one at first, so that the controller counts this node.
async fn report(node: String, writer: Writer, mut nodes: watch::Receiver<UnreachableNodes>) {
    let mut broken = false;
    loop {
        let unreachable = nodes.borrow_and_update().clone();
        match writer.node_health(&node, &entries(&unreachable, now(), Timestamp::now())).await {
            Ok(()) => {
                broken = false;
                if nodes.changed().await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if !std::mem::replace(&mut broken, true) {
                    tracing::warn!(
                        error = ferrolb_daemon::error_chain(&error),
                        "the report of unreachable nodes could not be written; trying again"
                    );
                }
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// The entries of a report. `now` and `time` are the same instant.
fn entries(unreachable: &UnreachableNodes, now: Instant, time: Timestamp) -> Vec<UnreachableNode> {
    let at = |instant: Instant| {
        let ago = SignedDuration::try_from(now.duration_since(instant)).unwrap_or_default();
        MicroTime(time.checked_sub(ago).unwrap_or(time))
    };
    let entry = |(node, unreachable): (&NodeName, &Unreachable)| UnreachableNode {
        node: node.to_string(),
        since: at(unreachable.since),
        checked: at(unreachable.checked),
    };
    unreachable.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_living_kernel_answers_without_a_listener() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        for outcome in [send_syn(address).await, send_datagram(address).await] {
            assert_eq!(classify_error(outcome.unwrap_err().kind()), ProbeResult::Answered);
        }
    }

    #[tokio::test]
    async fn a_listener_answers_and_gets_no_connection() {
        // A stall of this thread lets the handshake end, so one of several attempts has to do.
        for _ in 0..20 {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            send_syn(address).await.unwrap();

            let client = std::net::TcpStream::connect(address).unwrap();
            if listener.accept().unwrap().1 == client.local_addr().unwrap() {
                return;
            }
        }
        panic!("every probe was accepted");
    }

    #[test]
    fn a_local_error_says_nothing_about_the_other_node() {
        assert_eq!(classify_error(ErrorKind::HostUnreachable), ProbeResult::Silent);
        for here in [ErrorKind::NetworkUnreachable, ErrorKind::PermissionDenied, ErrorKind::AddrNotAvailable] {
            assert_eq!(classify_error(here), ProbeResult::Failed, "{here}");
        }
    }

    #[test]
    fn times_are_those_of_the_wall_clock() {
        let (since, time) = (now(), Timestamp::from_second(1_700_000_000).unwrap());
        let (checked, now) = (since + Duration::from_secs(5), since + Duration::from_secs(7));
        let nodes = BTreeMap::from([("n1".into(), Unreachable { address: [192, 0, 2, 1].into(), since, checked })]);
        let reported = entries(&nodes, now, time);
        let seconds = |time: &MicroTime| time.0.as_second() - 1_700_000_000;
        assert_eq!((seconds(&reported[0].since), seconds(&reported[0].checked)), (-7, -2));
        assert_eq!(reported[0].node, "n1");
    }
}
